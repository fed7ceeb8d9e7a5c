"""`annal backup -` and `backup_read`: a backup that comes over the network, from a node that writes no file."""

import json
import os
import subprocess
import time

from annal_rpc import RpcError
from cluster import program
from test_backup import BackupCase, annald, records_in

REFUSED, USAGE = 1, 2
PIPE_BYTES = 1024 * 1024


class FetchedBackupTest(BackupCase):
    one_for_all = True

    @classmethod
    def prepare(cls) -> None:
        cls().fill(cls.cluster.leader(), 24)

    def path(self, name: str = "backup") -> str:
        return super().path(f"{self._testMethodName}-{name}")

    def command(self, node) -> list[str]:
        return [program("annal"), "backup", "-", "--url", f"annal://{node.address}"]

    def verify(self, path: str) -> subprocess.CompletedProcess[str]:
        command = [program("annal"), "verify", path, "-o", "json"]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)

    def fetch(self, connection, limit: int = PIPE_BYTES) -> bytes:
        """All pieces, until the end is told."""
        whole = self.begin(connection, limit)
        while True:
            answer = connection.call("backup_read", {"offset": len(whole), "limit": limit}, 90)
            self.assertEqual(answer["end"], not answer["piece"])
            if answer["end"]:
                self.assertEqual(answer["reached"], answer["position"])
                return whole
            self.assertLessEqual(len(answer["piece"]), limit)
            whole += answer["piece"]

    def begin(self, connection, limit: int = PIPE_BYTES) -> bytes:
        """The first piece, as soon as the node has given up what it was sending to others that went away."""
        deadline = time.monotonic() + 60
        while True:
            try:
                return connection.call("backup_read", {"limit": limit}, 30)["piece"]
            except RpcError as error:
                if error.code != "OVERLOADED" or time.monotonic() > deadline:
                    raise
            time.sleep(0.05)

    def test_through_a_pipe_it_is_whole_and_restores(self) -> None:
        node = self.cluster.followers()[0]
        head, _ = self.cluster.wait_converged()
        with open(self.path(), "wb") as file:
            with subprocess.Popen(self.command(node), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as tool:
                subprocess.run(["cat"], stdin=tool.stdout, stdout=file, check=True)
                said = tool.stderr.read().decode()
        self.assertEqual(tool.returncode, 0, said)
        self.assertIn(f"complete; wrote {os.path.getsize(self.path())} bytes", said)
        report = self.verify(self.path())
        self.assertEqual(report.returncode, 0, report.stderr)
        self.assertGreaterEqual(json.loads(report.stdout)["position"], head)
        expected = self.cluster.read_all(node, system=True)
        self.assertEqual(records_in(self.path()), expected[: json.loads(report.stdout)["position"]])
        other = self.other_cluster()
        code, output = annald("restore", self.path(), "--data", other[1].data, "--config", other[1].conf)
        self.assertEqual(code, 0, output)
        other[1].restart()
        other.leader()
        self.assertEqual(other.read_all(other[1], system=True), expected[: len(records_in(self.path()))])

    def test_reader_that_goes_away(self) -> None:
        node = self.cluster.leader()
        with subprocess.Popen(self.command(node), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as tool:
            self.assertEqual(tool.stdout.read(8), b"ANNALBK1")
            tool.stdout.close()
            said = tool.stderr.read().decode()
        self.assertEqual(tool.returncode, REFUSED, said)
        self.assertIn("incomplete", said)
        with node.connect() as connection:
            self.assertTrue(self.begin(connection))

    def stands_still(self, node) -> bool:
        """In the middle of a backup."""
        before = node.call("stats")
        time.sleep(0.5)
        after = node.call("stats")
        self.assertLess(after["backup_position"], after["backup_wanted"])
        return before["backup_bytes"] == after["backup_bytes"]

    def test_slow_reader_gets_all_and_delays_nobody(self) -> None:
        node = self.cluster.leader()
        with node.connect() as connection:
            first = self.begin(connection)
            time.sleep(1)
            self.assert_error("OVERLOADED", self.connect(node), "backup_read", {}, reason="backup")
            self.assert_error("OVERLOADED", self.connect(node), "backup", {"path": self.path()}, reason="backup")
            self.until(lambda: self.stands_still(node), "it does not wait for its reader")
            self.fill(node, 1)
            wrong = self.assert_error("INVALID_ARGUMENT", connection, "backup_read", {"offset": 1})
            self.assertEqual(wrong["argument"], "offset")
            whole = first
            while piece := connection.call("backup_read", {"offset": len(whole), "limit": 300000}, 90)["piece"]:
                whole += piece
                time.sleep(0.01)
        with open(self.path(), "wb") as file:
            file.write(whole)
        self.assertEqual(self.verify(self.path()).returncode, 0)

    def test_pieces_of_any_size_make_the_same_file(self) -> None:
        node = self.cluster.followers()[0]
        position, _ = self.cluster.wait_converged()
        for limit in (PIPE_BYTES, 99999):
            with self.subTest(limit), node.connect() as connection:
                with open(self.path(), "wb") as file:
                    file.write(self.fetch(connection, limit))
                report = self.verify(self.path())
                self.assertEqual(report.returncode, 0, report.stderr)
                self.assertEqual(json.loads(report.stdout)["position"], position)

    def test_what_is_refused(self) -> None:
        connection = self.connect()
        for arguments in ({"offset": -1}, {"offset": "x"}, {"limit": 0}, {"limit": PIPE_BYTES + 1}):
            with self.subTest(arguments):
                self.assert_error("INVALID_ARGUMENT", connection, "backup_read", arguments)
        self.assert_error("NOT_FOUND", connection, "backup_read", {"offset": 88}, what="backup")

    def test_terminal_is_refused(self) -> None:
        leader, terminal = os.openpty()
        self.addCleanup(os.close, leader)
        command = self.command(self.cluster.leader())
        done = subprocess.run(command, stdout=terminal, stderr=subprocess.PIPE, text=True, check=False, timeout=60)
        os.close(terminal)
        self.assertEqual(done.returncode, USAGE)
        self.assertIn("terminal", done.stderr)

    def test_node_killed_in_the_middle(self) -> None:
        node = self.cluster.followers()[0]
        with subprocess.Popen(self.command(node), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as tool:
            got = tool.stdout.read(100000)
            node.kill()
            begin = time.monotonic()
            got += tool.stdout.read()
            said = tool.stderr.read().decode()
            self.assertLess(time.monotonic() - begin, 30, "it does not wait for a node that has gone")
        node.restart()
        self.assertNotEqual(tool.returncode, 0)
        self.assertIn("the backup is incomplete", said)
        with open(self.path(), "wb") as file:
            file.write(got)
        self.assertEqual(self.verify(self.path()).returncode, REFUSED)
        with node.connect() as connection:
            self.assertTrue(self.begin(connection))
