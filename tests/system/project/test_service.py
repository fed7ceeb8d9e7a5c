"""The installed programs work under the restrictions of the installed systemd units."""

import glob
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest

from annal_rpc import event
from case import Case
from cluster import SMALL_SEGMENTS, Cluster
from follower import files
from systemd_unit import Unit, restricted_command
from test_cluster_life import SMALL_LOG
from test_install import BUILT, install


@unittest.skipUnless(BUILT, "make install takes the programs in build/release")
class ServiceTest(Case):
    @classmethod
    def setUpClass(cls):
        cls.prefix = tempfile.mkdtemp(prefix="annal-service-")
        cls.addClassCleanup(shutil.rmtree, cls.prefix)
        install(f"PREFIX={cls.prefix}")
        cls.node_unit = os.path.join(cls.prefix, "lib/systemd/system/annald.service")

    def start_restricted_cluster(self):
        """Starts three nodes with TLS and authentication. Returns the socket on which they notify systemd."""
        programs = os.path.join(self.prefix, "restricted")
        os.mkdir(programs)
        os.symlink(os.path.join(self.prefix, "bin/annal"), os.path.join(programs, "annal"))
        annald = Unit(self.node_unit).commands("ExecStart", {})[0][0]
        with open(os.path.join(programs, "annald"), "w", encoding="utf-8") as script:
            script.write(f'#!/bin/sh\nexec {shlex.join(restricted_command(self.node_unit, annald))} "$@"\n')
            os.fchmod(script.fileno(), 0o755)
        manager = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        manager.bind(os.path.join(self.prefix, "notify"))
        manager.settimeout(60)
        self.cluster = Cluster(3, (*SMALL_SEGMENTS, *SMALL_LOG, "disk-free-bytes=1M"), secure=True)
        self.cluster.environment = os.environ | {"ANNAL_BIN_DIR": programs, "NOTIFY_SOCKET": manager.getsockname()}
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        return manager

    def start_backup_unit(self, name):
        """Starts a unit with the overrides that the manual describes. Returns its process and the backup directory."""
        path = os.path.join(self.prefix, "lib/systemd/system", f"{name}.service")
        unit = Unit(path)
        directory = os.path.join(self.prefix, name)
        environment = unit.environment() | {"ANNAL_BACKUPS": directory, "ANNAL_URL": self.cluster.url()}
        environment["ANNAL_EVERY"] = "100ms"
        our_ids = {"-o": str(os.getuid()), "-g": str(os.getgid())}  # The user `annal` does not exist here.
        for words in unit.commands("ExecStartPre", environment):
            command = [our_ids.get(before, word) for before, word in zip(["", *words], words, strict=False)]
            subprocess.run(command, check=True)
        (words,) = unit.commands("ExecStart", environment)
        command = restricted_command(path, *words)
        process = self.enterContext(subprocess.Popen(command, env=os.environ | environment, stdout=subprocess.DEVNULL))
        self.addCleanup(process.kill)
        return process, directory

    def call(self, method, **params):
        return self.cluster.leader().call(method, {"timeout_ms": 60000, **params}, 70)

    def is_scrubbed(self, erasure):
        return all(node["scrubbed"] for node in self.call("erasure_status", erasure=erasure)["erasures"][0]["nodes"])

    def test_the_restrictions_are_enforced(self):
        for code, status in {
            "import os; os.getpid()": 0,
            "import os; os.chroot('/')": -signal.SIGSYS,
            "import socket; socket.socket(socket.AF_PACKET)": -signal.SIGSYS,
            "import mmap; mmap.mmap(-1, 1, prot=mmap.PROT_WRITE | mmap.PROT_EXEC)": -signal.SIGSYS,
        }.items():
            with self.subTest(code):
                command = restricted_command(self.node_unit, sys.executable, "-c", code)
                self.assertEqual(subprocess.run(command, cwd=self.prefix, check=False).returncode, status)

    def test_a_cluster_runs_from_start_to_stop(self):
        manager = self.start_restricted_cluster()
        for _ in self.cluster.nodes:
            self.assertIn(b"READY=1", manager.recv(1024))

        self.call("user_put", user="anna", password="correct horse", grants=["writer:*"])
        anna = self.connect()
        anna.call("hello", {"user": "anna", "password": "correct horse", "timeout_ms": 60000}, 70)
        self.append(anna, "Customer-1", 3)

        # The others flush and truncate their logs meanwhile, so this node has to catch up from their databases.
        away, other = self.cluster.followers()
        away.stop()
        writer = self.connect()
        for _ in range(48):
            self.append(writer, "Filler-1", events=[event(data=os.urandom(4096)) for _ in range(64)])
        away.restart()
        self.cluster.wait_converged(120)
        self.assertIn(" catch_up ", away.log_text())

        by_name = {"peer_address": other.peer_address, "client_address": other.address}
        by_name = {key: address.replace("127.0.0.1", "localhost") for key, address in by_name.items()}
        self.call("cluster_move", id=other.number, **by_name)

        backup, directory = self.start_backup_unit("annal-backup")
        self.assertEqual((backup.wait(), len(glob.glob(os.path.join(directory, "*.annal")))), (0, 1))

        follower, directory = self.start_backup_unit("annal-backup-follow")
        self.until(lambda: follower.poll() is not None or files(directory), "there is no full backup", 300)
        self.append(self.connect(), "Filler-1")
        self.until(lambda: follower.poll() is not None or files(directory, "increment"), "there is no increment", 300)
        follower.terminate()
        self.assertEqual(follower.wait(), 0)

        erasure = self.call("erase", stream="Customer-1", versions=[1])["erasure"]
        self.until(lambda: self.is_scrubbed(erasure), "the erasure is not scrubbed", 300)

        self.assertEqual(len(self.cluster.running()), 3)
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            self.assertIn('msg="stopped"', node.log_text().splitlines()[-1])


if __name__ == "__main__":
    unittest.main()
