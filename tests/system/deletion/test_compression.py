"""Older records are compressed in place, and `annald verify --find` shows whether erased text is gone from them."""

import os
import pathlib
import subprocess
import tempfile
from typing import Any

from annal_rpc import event
from case import OwnCase
from cluster import Node, program
from stored import files_with
from test_backup import BackupCase

FOUND = 6
# The repetition keeps compressed data from containing the text literally.
SECRET = b"Anna Schmidt, Anna Schmidt, Anna Schmidt"


def annald(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([program("annald"), *arguments], capture_output=True, text=True, check=False)


def database(node: Node) -> pathlib.Path:
    return pathlib.Path(node.data, "store", "data.mdb")


class CompressionCase(OwnCase):
    nodes = 1

    def fill(self, batches: int) -> None:
        client = self.connect()
        for batch in range(batches):
            events = [event(data=b'{"item": %d, "state": "ordered"}' % number * 12) for number in range(100)]
            self.append(client, f"Order-{batch % 7}", events=events)

    def everything(self, node: Node) -> list[Any]:
        client = self.connect(node)
        return [self.read(client, f"Order-{number}", limit=4096)["events"] for number in range(7)]

    def wait_compressed(self, node: Node) -> None:
        def is_compressed() -> bool:
            stats = node.call("stats")
            return bool(stats["compressed_position"] == stats["compression_wanted"] == stats["head"] > 0)

        self.until(is_compressed, "the records are not compressed")

    def compact(self) -> None:
        subprocess.run([program("annal"), "compact", "--url", self.cluster.url()], capture_output=True, check=True)

    def restart_with(self, node: Node, name: str, value: str | None) -> None:
        node.configure("limits", name, value)
        node.restart()
        self.cluster.wait_writable()


class ConversionTest(CompressionCase):
    def test_an_idle_store_is_converted_and_compaction_returns_the_space(self) -> None:
        node = self.cluster[1]
        self.fill(100)
        before = self.everything(node)
        node.stop()
        self.assertNotIn("compressed", annald("verify", node.data).stdout)
        plain_bytes = database(node).stat().st_size
        self.restart_with(node, "uncompressed-bytes", "0")
        self.wait_compressed(node)
        self.assertEqual(self.everything(node), before)
        self.compact()
        self.assertLess(database(node).stat().st_size, plain_bytes / 3)
        self.restart_with(node, "uncompressed-bytes", None)
        self.assertEqual(self.everything(node), before)
        node.stop()
        verified = annald("verify", node.data)
        self.assertEqual((verified.returncode, "blocks are compressed" in verified.stdout), (0, True), verified)

    def test_a_compaction_first_compresses_what_is_due(self) -> None:
        node = self.cluster[1]
        self.fill(400)
        node.stop()
        plain_bytes = database(node).stat().st_size
        self.restart_with(node, "uncompressed-bytes", "0")
        self.compact()
        self.assertLess(database(node).stat().st_size, plain_bytes / 3)


class RestoreTest(CompressionCase, BackupCase):
    nodes = 1
    settings = ("uncompressed-bytes=0",)

    def test_a_backup_of_compressed_records_is_restored_compressed(self) -> None:
        node = self.cluster[1]
        self.fill(20)
        self.wait_compressed(node)
        before = self.everything(node)
        self.backup(node)
        node.stop()
        node.configure("limits", "uncompressed-bytes", "0")
        self.replace_data(node, self.path("backup"))
        self.assertIn("blocks are compressed", annald("verify", node.data).stdout)
        node.restart()
        self.cluster.wait_writable()
        self.assertEqual(self.everything(node), before)


class FindTest(CompressionCase):
    settings = ("uncompressed-bytes=0",)

    def find(self, node: Node) -> list[str]:
        """Returns the names of the files with the secret, on which annald and the tests' own search must agree."""
        node.stop()
        done = annald("verify", node.data, "--find", SECRET.decode())
        found = sorted(line.removeprefix("found in ") for line in done.stdout.splitlines() if "found in " in line)
        self.assertEqual(found, files_with(node.data, SECRET))
        self.assertEqual(done.returncode, FOUND if found else 0, done)
        return [os.path.basename(path) for path in found]

    def erasure_is(self, stage: str) -> bool:
        return bool(self.cluster[1].call("erasure_status", {"erasure": 1})["erasures"][0]["nodes"][0][stage])

    def test_erased_text_is_found_in_free_pages_until_the_scrub(self) -> None:
        node = self.cluster[1]
        # The secret is in many blocks, so that later commits cannot happen to overwrite all of their freed pages.
        for _ in range(20):
            self.append(self.connect(), "Customer-1", events=[event(data=SECRET * 10) for _ in range(5)])
            self.fill(12)
        self.wait_compressed(node)
        node.stop()
        self.assertEqual(annald("compact", node.data).returncode, 0)  # drops the pages of the plain blocks
        self.assertEqual([name[:4] for name in self.find(node)], ["wal-", "data"])
        self.assertFalse(any(SECRET in path.read_bytes() for path in pathlib.Path(node.data).glob("*/*.mdb")))

        # This reserve leaves room for writes, but not for the scrub's copy.
        disk = os.statvfs(tempfile.gettempdir())
        self.restart_with(node, "disk-free-bytes", str(disk.f_bavail * disk.f_frsize * 6 // 10))
        node.call("erase", {"stream": "Customer-1", "versions": list(range(1, 101))})
        self.until(lambda: "not enough disk space to make a copy" in node.log_text(), seconds=300)
        self.assertEqual((self.erasure_is("removed"), self.erasure_is("scrubbed")), (True, False))
        self.assertIn("data.mdb", self.find(node))
        self.assertNotIn(SECRET, database(node).read_bytes())

        self.restart_with(node, "disk-free-bytes", "1M")
        self.until(lambda: self.erasure_is("scrubbed"), seconds=300)
        self.assertEqual(self.find(node), [])

    def test_bad_arguments_are_rejected_and_links_are_followed(self) -> None:
        node = self.cluster[1]
        node.stop()
        for arguments in (["--find", ""], ["--find"], ["--find", "a", "--find", "b"]):
            self.assertEqual(annald("verify", node.data, *arguments).returncode, 1, arguments)
        # The text crosses a boundary between two steps of the search, in a file behind a symbolic link.
        elsewhere = pathlib.Path(node.folder, "elsewhere")
        elsewhere.write_bytes(bytes((16 << 20) - 5) + SECRET)
        pathlib.Path(node.data, "store", "link").symlink_to(elsewhere)
        self.assertEqual(self.find(node), ["link"])
