"""Nodes go on when what is around them fails them: idle clients, readers of the log that read no more, signals,
folders that are removed, files that belong to somebody else."""

import fcntl
import os
import resource
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import unittest
from typing import Any

from annal_rpc import Connection, event
from case import OwnCase
from cluster import free_base_port, program

MIB = 1 << 20
F_SETPIPE_SZ = 1031  # fcntl has a name for it, which type checkers do not know


class LoneNode:
    """A node that is a child of the test, in a folder of its own, started as the test says."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.data = os.path.join(folder, "data")
        self.log = os.path.join(folder, "log")
        self.port = free_base_port()
        self.address = f"127.0.0.1:{self.port + 1}"
        self.started: subprocess.Popen[bytes] | None = None

    def command(self, *settings: str) -> list[str]:
        peer = f"127.0.0.1:{self.port + 101}"
        own = ["--data-dir", self.data, "--client-listen", self.address, "--peer-listen", peer]
        return [program("annald"), *own, *settings]

    def run(self, command: list[str], **how: Any) -> None:
        """Start it by this command, which ends as the node does, and wait until it takes appends."""
        self.started = subprocess.Popen(command, stdin=subprocess.DEVNULL, **how)
        self.wait_writable()

    def start(self, *settings: str, before: tuple[str, ...] = ()) -> None:
        """`before`: a program, with its arguments, that runs the node."""
        with open(self.log, "ab") as log:
            self.run([*before, *self.command(*settings)], stdout=log, stderr=log)

    @property
    def process(self) -> subprocess.Popen[bytes]:
        assert self.started is not None
        return self.started

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(30)

    def wait_writable(self) -> None:
        deadline = time.monotonic() + 60
        while True:
            try:
                with Connection(self.address) as client:
                    client.call("append", {"stream": "Ready-1", "events": [event()]})
                return
            except Exception as error:
                if time.monotonic() > deadline:
                    raise AssertionError(f"the node takes no appends: {self.log_text()}") from error
                time.sleep(0.05)

    def log_text(self) -> str:
        if not os.path.exists(self.log):
            return "(its log went elsewhere)"
        with open(self.log, encoding="utf-8", errors="replace") as file:
            return file.read()

    def end(self) -> None:
        if self.started is not None:
            self.started.kill()
            self.started.wait()


class LoneCase(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.mkdtemp(prefix="annal-test-")
        self.addCleanup(shutil.rmtree, folder, ignore_errors=True)
        self.node = LoneNode(folder)
        self.addCleanup(self.node.end)


class LogTest(LoneCase):
    def test_a_node_goes_on_when_nobody_reads_its_log(self) -> None:
        reader, writer = os.pipe()
        self.addCleanup(os.close, reader)
        fcntl.fcntl(writer, F_SETPIPE_SZ, 4096)
        self.node.run(self.node.command(), stderr=writer)
        os.close(writer)
        with Connection(self.node.address) as client:
            for _ in range(100):  # each connection that ends by an error is a line, up to ten a second
                with socket.create_connection((client.address.split(":")[0], self.node.port + 1), timeout=60) as probe:
                    probe.sendall(b"\xc1")
                    while probe.recv(1000):
                        pass
                if client.call("stats")["log_lines_dropped"] > 0:
                    break
                time.sleep(0.1)
            self.assertGreater(client.call("stats")["log_lines_dropped"], 0)
            client.call("append", {"stream": "Ready-1", "events": [event()]})

    def test_a_node_without_standard_streams_keeps_its_log_out_of_its_data(self) -> None:
        closed = 'exec "$@" 0<&- 1>&- 2>&-'
        self.node.run(["sh", "-c", closed, "sh", *self.node.command("--log-level", "debug")])
        open_files = f"/proc/{self.node.process.pid}/fd"
        self.assertEqual([os.readlink(f"{open_files}/{number}") for number in range(3)], ["/dev/null"] * 3)
        self.assertEqual(self.node.stop(), 0)


class SignalTest(LoneCase):
    HARMLESS = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGXFSZ, signal.SIGALRM, signal.SIGPIPE)

    def test_signals_that_mean_nothing_change_nothing(self) -> None:
        self.node.start()
        for number in self.HARMLESS:
            self.node.process.send_signal(number)
        self.node.wait_writable()
        self.assertIn("no settings to reload", self.node.log_text())
        self.assertEqual(self.node.stop(), 0)

    def test_a_second_signal_ends_the_node_at_once(self) -> None:
        self.node.start()
        for number in (signal.SIGSTOP, signal.SIGTERM, signal.SIGINT, signal.SIGCONT):
            self.node.process.send_signal(number)
        self.assertEqual(self.node.process.wait(20), 130)

    def test_a_terminal_that_is_closed_stops_its_node(self) -> None:
        terminal, log = os.openpty()
        # The tests may run under nohup, which the node would inherit.
        self.node.run(["env", "--default-signal=HUP", *self.node.command()], stderr=log, start_new_session=True)
        os.close(log)
        os.close(terminal)
        for _ in range(2):
            self.node.process.send_signal(signal.SIGHUP)
        self.assertEqual(self.node.process.wait(20), 0)


class FolderTest(LoneCase):
    def test_a_node_whose_folder_is_removed_stops(self) -> None:
        self.node.start()
        while os.path.exists(self.node.data):  # it may make a file meanwhile
            shutil.rmtree(self.node.data, ignore_errors=True)
        self.assertEqual(self.node.process.wait(20), 4)
        self.assertIn("was removed or moved while the node was running", self.node.log_text())

    def verify(self) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [program("annald"), "verify", self.node.data], capture_output=True, text=True, check=False
        )

    def test_the_data_of_a_running_node_is_not_verified(self) -> None:
        self.node.start()
        verified = self.verify()
        self.assertEqual(verified.returncode, 3)
        self.assertIn(f"in use by another annald process (PID {self.node.process.pid})", verified.stderr)
        self.assertEqual(self.node.stop(), 0)
        verified = self.verify()
        self.assertEqual((verified.returncode, verified.stderr), (0, ""))

    def test_what_root_makes_in_the_folder_of_a_service_is_the_services(self) -> None:
        os.mkdir(self.node.data)
        try:
            os.chown(self.node.data, self.SERVICE, self.SERVICE)
        except OSError as error:
            self.skipTest(f"only root, among other users, can make files for them: {error}")
        os.chmod(self.node.folder, 0o755)
        self.node.start()
        self.assertEqual(self.node.stop(), 0)
        os.remove(os.path.join(self.node.data, "store", "lock.mdb"))
        self.assertEqual(self.verify().returncode, 0)
        self.assertEqual(self.owners(), {self.SERVICE})
        service = ("setpriv", f"--reuid={self.SERVICE}", f"--regid={self.SERVICE}", "--clear-groups")
        self.node.start(before=service)
        self.assertEqual(self.node.stop(), 0)

    SERVICE = 1  # "daemon", wherever there are users

    def owners(self) -> set[int]:
        found = {os.stat(self.node.data).st_uid}
        for folder, folders, files in os.walk(self.node.data):
            found |= {os.stat(os.path.join(folder, name)).st_uid for name in folders + files}
        return found

    def test_a_fresh_volume_is_a_new_folder(self) -> None:
        os.makedirs(os.path.join(self.node.data, "lost+found"))
        self.node.start()
        self.assertEqual(self.node.stop(), 0)


class NameTest(LoneCase):
    """In a view of the file system that has another /etc/hosts."""

    def names(self, hosts: str) -> tuple[str, ...]:
        path = os.path.join(self.node.folder, "hosts")
        with open(path, "w", encoding="ascii") as file:
            file.write(hosts)
        before = ("unshare", "-rm", "sh", "-c", f'mount --bind {path} /etc/hosts && exec "$@"', "sh")
        if subprocess.run([*before, "true"], stderr=subprocess.DEVNULL, check=False).returncode != 0:
            self.skipTest("a mount of its own cannot be had here")
        return before

    def listen_on(self, name: str) -> tuple[str, ...]:
        client, peer = f"{name}:{self.node.port + 1}", f"{name}:{self.node.port + 101}"
        return "--client-listen", client, "--peer-listen", peer, "--allow-plain=yes"

    def test_a_node_listens_on_all_addresses_of_a_name(self) -> None:
        before = self.names("127.0.0.1 both\n::1 both\n")
        self.node.start(*self.listen_on("both"), before=before)
        for address in ("127.0.0.1", "::1"):
            for of in (1, 101):
                socket.create_connection((address, self.node.port + of), timeout=60).close()

    def test_a_name_that_no_other_machine_can_reach_is_told(self) -> None:
        before = self.names("127.0.1.1 debian\n")
        self.node.address = f"127.0.1.1:{self.node.port + 1}"
        self.node.start(*self.listen_on("debian"), before=before)
        self.assertIn("resolves to a loopback address", self.node.log_text())
        self.assertIn("client-listen=debian", self.node.log_text())


class FewFilesTest(OwnCase):
    """Each node may open 256 files, and a client leaks more connections than that."""

    FILES, LEAKED = 256, 300
    settings = ("segment-bytes=10M",)

    def leak(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        for _ in range(self.LEAKED):
            one = socket.create_connection((host, int(port)), timeout=10)
            self.addCleanup(one.close)

    def test_idle_connections_leave_files_to_the_nodes(self) -> None:
        writer = self.connect()
        for node in self.cluster.nodes.values():
            resource.prlimit(node.pid(), resource.RLIMIT_NOFILE, (self.FILES, self.FILES))
            self.leak(node.address)
        for _ in range(40):  # several files of the raft log
            self.append(writer, "Large-1", events=[event(data=os.urandom(MIB))], timeout_ms=30000)
        self.assertEqual(len(self.cluster.running()), 3)
        for node in self.cluster.nodes.values():
            self.assertIn("the open file limit has been reached", node.log_text())


class FewFilesAtStartTest(LoneCase):
    WARNING = "the open file limit is too low for the configured max-connections"

    def test_the_start_says_that_fewer_connections_are_taken(self) -> None:
        self.node.start(before=("prlimit", "--nofile=256:256"))
        self.assertRegex(self.node.log_text(), f"{self.WARNING}.* connections=128 max-connections=4096 open-files=256")

    def test_nothing_is_said_where_files_are_enough(self) -> None:
        self.node.start("--max-connections", "100", before=("prlimit", "--nofile=256:256"))
        self.assertNotIn(self.WARNING, self.node.log_text())
