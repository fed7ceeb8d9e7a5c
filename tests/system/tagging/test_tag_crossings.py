"""Where a batch of tags meets restarts, catch-up, counts, backups, restores, erasures and a full disk."""

import os
import subprocess
import threading
from pathlib import Path

from annal_rpc import DATA, TAGS, RpcError, event, new_id
from cluster import program
from tag_case import RULE, SHORT_LOG, TagCase, add_batches, ask, by, head, pad, read, sell
from test_backup import annald


def append_unless(node, tag):
    ask(node, "append", stream="P-1", events=[event("Probe")], condition={"fail_if": by(tag), "after": 0})


def is_flushed(node):
    stats = ask(node, "stats")
    return stats["durable_position"] == stats["head"]


class OneNodeTest(TagCase):
    def collect(self, count):
        def is_collected():
            self.skip(1, 61)
            ask(self.node, "append", stream="Other-1", events=[event()])
            self.until(lambda: is_flushed(self.node))
            return ask(self.node, "stats")["removed_records"] >= count

        self.skip(0, 7200)
        self.until(is_collected, "nothing is collected")

    def test_a_restart_decides_an_earlier_condition_without_the_new_tags(self):
        last = sell(self.node, "S-1", 10)
        for prefix in "ab":
            self.until(lambda: is_flushed(self.node))
            append_unless(self.node, f"{prefix}1")
            add_batches(self.node, rule={**RULE, "prefix": prefix}, until=last)
            before = read(self.node)
            self.node.kill()
            self.node.restart()
            self.assertEqual(read(self.node), before)
        self.stop_and_verify(self.node)

    def test_a_cached_count_expires(self):
        sell(self.node, "S-1", 1000)
        sell(self.node, "Gone-1", 1)
        ask(self.node, "stream_delete", stream="Gone-1")
        for until in (300, 600, 900):
            add_batches(self.node, until=until)
            self.assertEqual(ask(self.node, "count", query=by("u:1"))["count"], until)

    def test_deleted_events_gain_tags_and_erased_ones_keep_only_earlier_tags(self):
        erased_before, erased_after, _ = (sell(self.node, stream, 1) for stream in ("S-1", "S-1", "Gone-1"))
        follower = self.follow()
        ask(self.node, "stream_delete", stream="Gone-1")
        ask(self.node, "erase", positions=[erased_before], fields=["metadata"])
        add_batches(self.node, allow_missed=True)
        ask(self.node, "erase", positions=[erased_after], fields=["data"])
        ask(self.node, "stream_undelete", stream="Gone-1")
        self.wait_backed_up(follower)
        for node in self.node, self.restored(follower.directory)[0]:
            self.assertEqual([found[TAGS] for found in read(node)], [[], ["u:1"], ["u:1"]])

    def test_an_erasure_by_an_added_tag_gives_the_same_warnings_as_by_the_stream(self):
        sell(self.node, "S-1", 3)
        ask(self.node, "snapshot_put", stream="S-1", version=3, data=b"state")
        ask(self.node, "stream_truncate", stream="S-1", before=3)
        ask(self.node, "append", stream="S-1", events=[event("A", b'{"u": 1, "name": "Anna"}')])
        add_batches(self.node)
        mask = {"fields": ["mask"], "replacement": b'{"data.name":0}', "until": head(self.node)}
        by_tag, by_stream = (
            ask(self.node, "erase", query=query, dry_run=True, **mask)["remains"]
            for query in (by("u:1"), [{"streams": ["S-1"]}])
        )
        self.assertEqual(by_tag, by_stream)
        self.assertTrue(by_tag["unmatched"] and by_tag["streams_losing_state"])

    def start_backup(self):
        """Returns a backup that stalls before the events that RULE covers, and its first bytes."""
        pad(self.node, 400)
        sell(self.node, "S-1", 10)
        command, pipe = [program("annal"), "backup", "-"], subprocess.PIPE
        backup = self.enterContext(subprocess.Popen(command, env=self.environment(), stdout=pipe, stderr=pipe))
        self.addCleanup(backup.kill)
        return backup, backup.stdout.read(100)

    def test_a_full_backup_that_overlaps_a_batch_fails(self):
        backup, _ = self.start_backup()
        add_batches(self.node)
        self.assertIn(b"tagged during the backup", backup.communicate()[1])
        self.assertNotEqual(backup.returncode, 0)

    def test_the_command_waits_for_a_full_backup(self):
        backup, data = self.start_backup()
        command = [program("annal"), "tag", "add", self.rules_file([RULE]), "--yes"]
        with subprocess.Popen(command, env=self.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as run:
            self.assertTrue(any(b"waiting for a backup" in line for line in run.stderr))
            data += backup.stdout.read()
            self.assertEqual((backup.wait(), run.wait()), (0, 0))
        self.assertEqual(read(self.restored(self.file(data, "full.annal"))[0], query=by("u:1")), [])

    def test_a_restore_erases_what_the_cluster_erased_by_the_tag(self):
        sell(self.node, "Gone-1", 50)
        ask(self.node, "stream_tombstone", stream="Gone-1")
        self.collect(50)  # from now on, erasures record their scope
        self.follow().stop()
        for user in range(60):
            last = sell(self.node, "S-1", 3, user)
            sell(self.node, "S-2", 1, user, tags=[f"u:{user}"])
            batch = threading.Timer([0, 0, 0, 0.001, 0.003, 0.05][user % 6], add_batches, [self.node, last - 2])
            batch.start()
            ask(self.node, "erase", query=by(f"u:{user}"), until=last + 1, id=new_id())
            batch.join()
        self.assertEqual(read(self.restored(self.follow().directory)[0]), read(self.node))

    def test_events_that_an_undo_brings_back_are_tagged_and_erased(self):
        sell(self.node, "Gone-1", 50)
        sell(self.node, "S-1", 5)
        follower = self.follow()
        since = ask(self.node, "stream_tombstone", stream="Gone-1")["position"]
        undo = (follower.directory, "--undo", "deletion:Gone-1", "--since", str(since))
        self.wait_backed_up(follower)
        self.collect(50)
        self.assert_exit(self.tag([RULE], "--yes"), 0)
        self.wait_backed_up(follower)
        node, _ = self.restored(*undo)
        self.assertEqual(len(read(node, query=by("u:1"))), 55)
        self.stop_and_verify(node)
        ask(self.node, "erase", query=by("u:1"), until=head(self.node))
        self.wait_backed_up(follower)
        events = read(self.restored(*undo)[0], query=[{"types": ["A"]}])
        self.assertEqual([(found[DATA], found[TAGS]) for found in events], [(b"", [])] * 55)

    def test_a_restore_before_a_tagging_stops_at_erasures_by_its_tags(self):
        sell(self.node, "Gone-1", 50)
        before = sell(self.node, "S-1", 5)
        follower = self.follow()
        ask(self.node, "stream_tombstone", stream="Gone-1")
        self.collect(50)
        self.assert_exit(self.tag([RULE], "--yes"), 0)
        ask(self.node, "erase", query=by("u:1"), until=head(self.node))
        self.wait_backed_up(follower)
        other = self.other_cluster(self.segments)
        other.stop()
        earlier = (follower.directory, "--until", str(before))
        code, output = annald("restore", *earlier, "--dry-run")
        self.assertEqual((code, "repeat those erasures" in output), (1, True), output)
        self.replace_data(other[1], *earlier, "--allow-unverified", "--accept-warnings")
        self.replace_data(other[1], follower.directory)

    def test_a_batch_does_not_use_the_reserve_of_a_full_disk(self):
        sell(self.node, "S-1", 10)
        flag, library = Path(f"{self.node.data}.full"), Path(program("annald")).parent / "mutant" / "full_disk.so"
        flag.touch()
        self.cluster.environment = {**os.environ, "LD_PRELOAD": str(library)}
        self.node.restart()
        self.until(lambda: "free space" in self.tag([RULE], "--yes", "--timeout", "1s").err)
        self.assertEqual(read(self.node, query=by("u:1")), [])
        flag.unlink()
        self.assert_exit(self.tag([RULE], "--yes"), 0)
        self.assertEqual(len(read(self.node, query=by("u:1"))), 10)


class ThreeNodesTest(TagCase):
    nodes = 3
    settings = SHORT_LOG

    def test_a_node_that_copies_tagged_events_does_not_decide_earlier_conditions_with_them(self):
        late = self.cluster.followers()[0]
        sell(self.node, "S-1", 10)
        head(late)
        late.stop()
        sell(self.node, "S-1", 10)
        for _ in range(3):
            pad(self.node, 30)
            self.until(lambda: is_flushed(self.node))
        append_unless(self.node, "u:1")
        add_batches(self.node, until=20)
        sell(self.node, "S-1", 5)
        late.restart()
        self.cluster.wait_converged()
        self.assertTrue(read(late) == read(self.node))
        self.assertIn("catch-up finished", late.log_text())

    def test_a_node_that_has_a_batchs_tags_but_not_its_record_is_backed_up_and_copied(self):
        sell(self.node, "S-1", 10)
        self.until(lambda: is_flushed(self.node))
        append_unless(self.node, "u:1")
        followers, position = self.cluster.followers(), add_batches(self.node)["log_position"]
        for node in self.node, *followers:
            node.kill()
        self.stop_and_verify(self.node)
        copy = self.copy(self.node)
        self.node.restart()
        try:
            self.assertGreaterEqual(self.node.call("backup", {"path": self.path()})["position"], position)
        except RpcError as error:
            self.assertEqual(error.code, "OVERLOADED")
        for node in followers:
            node.restart()
        self.assertEqual(len(read(self.node, query=by("u:1"))), 10)
        self.assertEqual(read(self.join(4, copy)), read(self.node))
        self.assert_exit(self.tag([RULE]), 0, "10 already tagged")
        self.backup(self.node, "later")
