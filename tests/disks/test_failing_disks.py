"""A command that reports success has made its result durable, and a node reports the errors of its disk."""

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path

from disk_case import WAIT_SECONDS, Node, VolatileDiskCase, event, program
from file_systems import MKFS, run

EVENTS = 50


class FailingDiskTest(VolatileDiskCase):
    def start_source(self) -> Node:
        node = Node(self, 1, self.directory)
        node.start("--cluster-name", "orders")
        node.call("append", stream="Order-1", events=[event() for _ in range(EVENTS)])
        return node

    def successes(self, command: Callable[[Path], bool], old_text: str | None = None) -> Iterator[Path]:
        """Cuts the power at each flush of a command in turn, and then after it. Yields the path if it succeeded."""
        for kind in MKFS:
            disk = self.new_disk(kind)
            for flush in itertools.count(1):
                path = disk.path / f"output-{flush}"
                if old_text is not None:
                    path.write_text(old_text)
                run("sync", "--file-system", disk.path)
                self.control("cut", [disk], flush)
                has_succeeded, was_cut = command(path), self.power_is_cut()
                self.reboot(disk)
                self.assertTrue(has_succeeded or was_cut, self.logs())
                if has_succeeded:
                    yield path
                if not was_cut:
                    break

    def redirect(self, arguments: str) -> Callable[[Path], bool]:
        return lambda path: self.succeeds("sh", "-c", f'exec "$0" {arguments} >"$1"', program("annal"), path)

    def test_a_successful_export_is_durable(self) -> None:
        self.start_source()
        for command in (lambda path: self.succeeds(program("annal"), "export", path), self.redirect("export")):
            for path in self.successes(command, "last week\n"):
                self.assertEqual(len(path.read_text().splitlines()), EVENTS, path)

    def test_a_successful_backup_is_durable(self) -> None:
        self.start_source()
        for command in (lambda path: self.succeeds(program("annal"), "backup", path), self.redirect("backup -")):
            for path in self.successes(command):
                self.assertTrue(self.succeeds(program("annal"), "verify", path), self.logs())

    def test_new_certificates_are_durable(self) -> None:
        for path in self.successes(lambda path: self.succeeds(self.annald, "--make-certificate", path, "localhost")):
            self.assertEqual(["END CERTIFICATE" in file.read_text() for file in path.iterdir()], [True, True])

    def test_a_restored_cluster_keeps_its_name_and_events(self) -> None:
        source, backup = self.start_source(), self.directory / "backup"
        source.call("backup", path=str(backup))
        source.stop()
        for kind in MKFS:
            disk = self.new_disk(kind)
            node = Node(self, 1, disk.path)
            self.assertTrue(self.succeeds(self.annald, "restore", backup, "--data", node.data, *node.flags))
            self.reboot(disk)
            node.start()
            self.assertEqual(node.call("hello")["cluster"], "orders", kind)
            self.assertEqual(node.call("count", consistency="linearizable")["count"], EVENTS, kind)
            node.stop()

    def test_a_node_starts_without_a_free_byte(self) -> None:
        for kind in MKFS:
            disk = self.new_disk(kind)
            (node,) = self.start_nodes(disk.path)
            node.call("append", stream="Order-1", events=[event()])
            node.stop()
            disk.fill()
            node.start()
            self.assertEqual((node.is_full(), node.call("count")["count"]), (True, 1), kind)
            disk.free_up()
            node.write(4)
            node.stop()

    def test_a_read_error_is_logged_before_the_node_exits(self) -> None:
        disk = self.new_disk("ext4")
        node = Node(self, 1, disk.path)
        node.flags[node.flags.index("--uncompressed-bytes") + 1] = "1G"  # only the export reads old records
        node.start()
        node.write(4)
        node.stop()
        self.reboot(disk)
        node.start()
        node.call("count", consistency="linearizable")
        self.control("bad", [disk])
        self.spawn(self.directory / "export.log", program("annal"), "export", self.directory / "events")
        self.assertEqual(node.process.wait(WAIT_SECONDS), 71)
        self.assertIn("cannot read or write a mapped file", node.log.read_text())
