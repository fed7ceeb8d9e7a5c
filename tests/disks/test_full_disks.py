"""Every writer respects a node's reserve. tests/runbooks covers the way out of a full disk."""

from pathlib import Path

from disk_case import RESERVE_BYTES, DiskCase, Node, RpcError, event, program
from file_systems import MIB, mount_small_disk


class FullDiskTest(DiskCase):
    def setUp(self) -> None:
        super().setUp()
        self.disk = mount_small_disk(self.directory / "disk", 128)
        self.addCleanup(self.disk.unmount)

    def start_cluster(self) -> tuple[Node, Node]:
        """Returns a node with plenty of space, and the node on the small disk."""
        roomy, _, small = self.start_nodes(self.directory, self.directory, self.disk.path)
        return roomy, small

    def assert_catches_up_with_space(self, small: Node, roomy: Node) -> None:
        self.disk.free_up()
        digest = roomy.call("digest", consistency="linearizable")
        self.assertEqual(small.call("digest", position=digest["position"])["hash"], digest["hash"])

    def follow(self) -> Path:
        log = self.directory / "follow.log"
        self.spawn(log, program("annal"), "backup", "--follow", self.disk.path / "backups", "--every", "100ms")
        return log

    def test_a_full_follower_keeps_its_reserve_and_blames_no_majority(self) -> None:
        roomy, small = self.start_cluster()
        self.disk.fill(24 * MIB)
        self.until(small.is_full)
        roomy.write(12)
        self.until(lambda: "catch-up is paused" in small.log.read_text())
        small.stop()
        small.start()
        self.until(lambda: small.log.read_text().count("catch-up is paused") == 2)
        self.assertGreater(self.disk.free_bytes(), 18 * MIB)
        self.assertNotIn("a majority of the voting nodes no longer", small.log.read_text())
        self.assert_catches_up_with_space(small, roomy)

    def test_a_full_follower_gets_added_tags_once_it_has_space(self) -> None:
        roomy, small = self.start_cluster()
        for batch in range(10):
            sales = [event(data=b'{"u": %d}' % (500 * batch + number)) for number in range(500)]
            roomy.call("append", stream="Sale-1", events=sales)
        self.disk.fill(14 * MIB)
        self.until(small.is_full)
        result = {"next": 1, "end": False}
        while not result["end"]:
            result = roomy.call("tag_add", rules='[{"field": "data.u", "prefix": "u:"}]', **{"from": result["next"]})
        self.assert_catches_up_with_space(small, roomy)
        self.assertEqual(small.call("tag_digest", until=5000), roomy.call("tag_digest", until=5000))
        self.assertEqual(small.call("count", query=[{"tags": ["u:4999"]}])["count"], 1)

    def test_a_catch_up_that_does_not_fit_pauses(self) -> None:
        roomy, small = self.start_cluster()
        small.stop()
        roomy.write(48)
        self.disk.fill(RESERVE_BYTES + 6 * MIB)
        small.start()
        self.until(lambda: "catch-up is paused" in small.log.read_text())
        self.assertGreater(self.disk.free_bytes(), RESERVE_BYTES // 2)
        self.assert_catches_up_with_space(small, roomy)

    def test_a_paused_follower_lets_deletions_commit_when_another_node_is_lost(self) -> None:
        roomy, lost, small = self.start_nodes(self.directory, self.directory, self.disk.path)
        self.disk.fill(14 * MIB)
        self.until(small.is_full)
        roomy.write(16)
        self.until(lambda: "catch-up is paused" in small.log.read_text())
        lost.stop()
        roomy.call("stream_truncate", stream="Log-1", before=2)
        self.assert_catches_up_with_space(small, roomy)

    def test_a_follower_without_inodes_survives_the_leaders_snapshots(self) -> None:
        roomy, small = self.start_cluster()
        self.disk.use_up_inodes()
        self.until(small.is_full)
        roomy.write(8)
        self.assert_catches_up_with_space(small, roomy)

    def test_a_node_without_inodes_rejects_appends_until_it_has_some(self) -> None:
        (node,) = self.start_nodes(self.disk.path)
        self.disk.use_up_inodes()
        self.until(node.is_full)
        with self.assertRaises(RpcError) as raised:
            node.call_once("append", stream="Log-1", events=[event()])
        self.assertEqual(raised.exception.fields["reason"], "disk")
        self.until(lambda: "inodes" in node.log.read_text())
        self.disk.free_up()
        node.write(3)

    def test_a_first_continuous_backup_leaves_the_nodes_reserve(self) -> None:
        (node,) = self.start_nodes(self.disk.path)
        node.write(20)
        node.stop()  # flushes the database
        self.disk.fill(RESERVE_BYTES + 14 * MIB)
        node.start()
        node.call("count", consistency="linearizable")
        log = self.follow()
        self.until(log.read_text)
        self.assertIn("must keep 40 MiB free", log.read_text())
        self.assertNotIn("below disk-free-bytes", node.log.read_text())
        self.disk.free_up()
        self.until(lambda: "is up to date" in log.read_text())

    def test_increments_leave_half_of_the_nodes_reserve(self) -> None:
        small, roomy, _ = self.start_nodes(self.disk.path, self.directory, self.directory)
        small.write(1)
        log = self.follow()
        self.until(lambda: "is up to date" in log.read_text())
        self.disk.fill(20 * MIB)
        self.until(small.is_full)
        roomy.write(8)
        self.until(lambda: self.disk.free_bytes() < 15 * MIB or "must keep 16 MiB free" in log.read_text())
        self.assertGreater(self.disk.free_bytes(), 15 * MIB)

    def test_a_continuous_backup_leaves_no_reserve_for_a_node_on_another_disk(self) -> None:
        (node,) = self.start_nodes(self.directory)
        node.write(3)
        self.disk.fill(RESERVE_BYTES // 2)
        log = self.follow()
        self.until(lambda: "is up to date" in log.read_text())

    def test_a_full_backup_disk_is_no_internal_error(self) -> None:
        (node,) = self.start_nodes(self.directory)
        node.write(1)
        self.disk.fill()
        with self.assertRaises(RpcError) as raised:
            node.call("backup", path=str(self.disk.path / "backup"))
        self.assertEqual(raised.exception.code, "INVALID_ARGUMENT")
