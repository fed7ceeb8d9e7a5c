"""The slow tests of `annal tag add`, for `make check-long`.

TAG_SEEDS='7 8' chooses seeds, which do not fix the timing."""

import json
import os
import random
import subprocess
import time

import test_tag_random
from annal_rpc import TAGS, RpcError, event
from cluster import program
from tag_case import RULE, TagCase, add_batches, ask, by, head, read, sell


class SeedsTest(test_tag_random.RandomCase):
    """Has one test for each seed."""


for seed in map(int, os.environ.get("TAG_SEEDS", "").split() or random.sample(range(10**6), 5)):
    setattr(SeedsTest, f"test_seed_{seed}", lambda self, seed=seed: self.check(seed, 3, 300, True, seed % 2))


class CommonTagsTest(TagCase):
    def test_batches_keep_their_size_beside_millions_of_later_events(self):
        for user in range(300):
            sell(self.node, "S-1", 1, user % 8)
        events = [event("B", tags=[f"u:{user}" for user in range(8)]) for _ in range(10_000)]
        for _ in range(110):
            ask(self.node, "append", stream="S-2", events=[{**one, "id": None} for one in events])
        self.until(lambda: (stats := ask(self.node, "stats"))["durable_position"] == stats["head"], seconds=300)
        self.assert_exit(self.tag([RULE], "--yes"), 0, "later events")
        self.assertLessEqual(ask(self.node, "stream_info", stream="$taggings")["version"], 3)


class BesideRunTest(TagCase):
    def test_a_full_backup_and_a_long_erasure_that_start_during_a_run_succeed(self):
        for user in range(100):
            sell(self.node, "S-1", 1000, user)
        last = sell(self.node, "Person-1", 1)
        command = [program("annal"), "tag", "add", self.rules_file([RULE]), "--yes", "--batch", "1"]
        run = self.enterContext(subprocess.Popen(command, env=self.environment(), stdout=subprocess.DEVNULL))
        self.addCleanup(run.kill)
        self.until(lambda: head(self.node) > last)
        self.assertEqual(ask(self.node, "erase", query=[{"stream_prefix": "Pe"}], until=last)["events"], 1)
        backup, after = self.file(self.good("backup", "-").raw, "full.annal"), head(self.node)
        self.until(lambda: head(self.node) > after, "the run does not continue")
        run.kill()
        node, _ = self.restored(backup)
        tagged = sum(bool(found[TAGS]) for found in read(node))
        self.assertEqual(tagged, ask(node, "stream_info", stream="$taggings")["version"])


class LongListTest(TagCase):
    def append_tagged(self, thousands, tags):
        events = [{"type": "N", "data": b"", "tags": tags}] * 1000
        return [ask(self.node, "append", stream="N-1", events=events)["position"] for _ in range(thousands)][-1]

    def test_batches_change_a_list_while_a_scrub_copies_it(self):
        sell(self.node, "S-1", 1000)
        ask(self.node, "erase", positions=[self.append_tagged(1700, ["u:1"]) - 5])
        tagged, deadline = 0, time.monotonic() + 25
        while time.monotonic() < deadline and tagged < 1000:
            tagged += 1
            add_batches(self.node, tagged, until=tagged)
            time.sleep(0.01)
        self.wait_scrubbed(1)
        self.assertEqual(ask(self.node, "count", query=by("u:1"))["count"], 1699999 + tagged)
        self.stop_and_verify(self.node)

    def test_later_events_end_a_batch_and_too_many_are_rejected(self):
        # After its first 100 tags, a batch may take lists with another million later events.
        sell(self.node, "S-1", 100)
        first = sell(self.node, "S-1", 5, user=2)
        sell(self.node, "S-1", 5, user=3)
        last = self.append_tagged(600, ["u:1", "u:2", "u:3"])
        self.until(lambda: ask(self.node, "stats")["durable_position"] >= last)
        self.assertEqual(ask(self.node, "tag_add", rules=json.dumps([RULE]))["next"], first + 1)
        last = self.append_tagged(4401, ["u:3"])
        self.until(lambda: ask(self.node, "stats")["durable_position"] >= last)
        self.assert_exit(self.tag([RULE], "--dry-run"), 2, "restore --tags")
        self.assertRaises(RpcError, add_batches, self.node)
