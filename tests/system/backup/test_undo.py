"""`annald restore --undo`, and its runbook in docs/operations/backup-restore.md."""

import contextlib
import json
import os
import pathlib
import re
import sqlite3
import subprocess
import sys
import textwrap
import threading

from annal_rpc import ID, STREAM, event
from case import STEADY_LEADER, Case
from cluster import ROOT, Cluster, program, with_long_timeout
from follower import Follower, files, verify
from test_backup import DAMAGE, USAGE, annald
from test_backup_follow import DATA, FollowCase

sys.path.insert(0, os.path.join(ROOT, "client", "python"))

import annal


class UndoTest(FollowCase):
    def events(self):
        return self.cluster.read_all(self.cluster[1])

    def start_following(self):
        follower = self.follow()
        self.until(lambda: "up to date" in follower.said())
        return follower

    def restore_again(self):
        """Verifies the store, and replaces it with a backup of itself."""
        again = self.backup(self.cluster[1], f"again-{self.call('hello')['cluster_id']}")["path"]
        self.cluster[1].stop()
        self.assertEqual(annald("verify", self.cluster[1].data)[0], 0)
        self.restore(again)

    def test_only_the_named_mistakes_are_undone(self):
        for stream in ("Order-1", "Cart-1", "Cart-2", "Log-1", "Log-2", "Seat-1", "Customer-1"):
            self.add(stream, stream.encode(), 3)
        self.call("snapshot_put", stream="Cart-1", version=3, data=b"cart")
        self.call("stream_truncate", stream="Log-1", before=2)
        follower = self.start_following()
        wanted = [one for one in self.events() if one[STREAM] not in ("Cart-2", "Log-2", "Customer-1")]
        since = self.call("retention_put", category="Order", max_count=1)["position"]
        self.call("stream_tombstone", stream="Cart-1")
        self.call("stream_tombstone", stream="Cart-2")
        self.call("stream_truncate", stream="Log-1", before=4)
        self.call("stream_truncate", stream="Log-2", before=4)
        self.call("stream_delete", stream="Seat-1")
        self.call("stream_tombstone", stream="Customer-1")
        self.call("erase", query=[{"streams": ["Customer-1"]}], until=since)
        for stream in ("Order-1", "Order-1", "Seat-1", "Log-1"):
            wanted.append(self.call("read_event", position=self.add(stream))["event"])
        self.catch_up(follower)
        self.backup(self.cluster[1], "chain/after-the-mistake.annal")
        self.call("stream_truncate", stream="Log-1", before=5)  # the log ends with a mistake
        self.assertEqual(follower.stop(), 0)
        undo = ["--since", str(since)]
        for mistake in ("retention:Order", "deletion:Cart-1", "truncation:Log-1", "deletion:Seat", "deletion:Customer"):
            undo += ["--undo", mistake]

        code, output = annald("restore", follower.directory, *undo, "--dry-run", "--data", self.path("dry"))
        self.assertEqual((code, output.count("undo position"), os.path.exists(self.path("dry"))), (0, 6, False), output)
        for wrong in (["--undo", "deletion:Order"], ["--undo", "Order"], ["--join"]):
            self.assertEqual(annald("restore", follower.directory, *undo, *wrong, "--dry-run")[0], USAGE, wrong)
        too_late = ("--undo", "retention:Order", "--undo", "deletion:Cart", "--since", str(since + 1), "--dry-run")
        output = annald("restore", follower.directory, *too_late)[1]
        self.assertEqual(re.findall(r"keep position (\d+) .* --since (\d+)", output), [(str(since), str(since))])
        too_early = ("--undo", "deletion:*", "--since", "1", "--dry-run")
        code, output = annald("restore", follower.directory, *too_early)
        self.assertEqual(code, DAMAGE)
        earliest = int(re.findall(r"allows is --since (\d+)", output)[0])
        for value, wanted_code in ((earliest - 1, DAMAGE), (earliest, 0)):
            options = ("--undo", "deletion:*", "--since", str(value), "--dry-run")
            self.assertEqual(annald("restore", follower.directory, *options)[0], wanted_code)

        self.restore(follower.directory, *undo)
        self.assertEqual(self.data_of("Customer-1"), [b""] * 3)
        self.assertEqual(self.call("snapshot_get", stream="Cart-1")["data"], b"cart")
        added = self.cluster.add(2)  # it copies a log that ends with a hole
        member = {"id": 2, "peer_address": added.peer_address, "client_address": added.address, "role": "standby"}
        self.call("cluster_add", **member)
        self.until(lambda: "has caught up with the cluster that it joined" in added.log_text())
        self.until(lambda: self.cluster.read_all(added) == self.events())
        added.stop()
        for _ in range(2):  # the result can be backed up and restored in turn
            self.assertEqual([one for one in self.events() if one[STREAM] != "Customer-1"], wanted)
            self.restore_again()
        self.assertEqual(self.call("append", stream="Cart-1", expected_version=3, events=[event()])["version"], 4)

    def test_an_ordinary_undo_needs_no_option(self):
        self.call("tag_keep", rules='[{"field": "data.u", "prefix": "u:", "optional": true}]')
        self.add("Order-1", b'{"u": 1}', 2)
        follower = self.start_following()
        since = self.call("stream_delete", stream="Order-1")["position"]
        self.call("checkpoint_put", consumer="mail", position=self.add("Order-1", b'{"u": 1}'))
        self.assertEqual(follower.stop(), 0)
        undo = ("restore", follower.directory, "--undo", "deletion:Order", "--since", str(since))
        code, output = annald(*undo, "--data", self.path("undone"))
        self.assertEqual((code, "kept rules" in output), (0, False), output)
        for warning in "consumer mail may have skipped", "were appended while earlier events were hidden":
            self.assertIn(warning, output)

    def test_writes_that_conflict_with_restored_events_are_named(self):
        events = [event(), event()]
        again = self.call("append", stream="Order-1", events=events)["position"]
        for stream in ("Order-2", "Order-3"):
            self.add(stream)
        follower = self.start_following()
        since = self.call("stream_delete", stream="Order-1")["position"]
        self.call("stream_delete", stream="Order-2")
        self.call("stream_undelete", stream="Order-2")
        self.call("stream_delete", stream="Order-3")
        self.catch_up(follower)
        follower.stop()
        self.cluster[1].stop()
        self.cluster.shift_clocks(60 * 86400)  # the deleted events lose their IDs
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.add("Order-3")
        copy = self.call("append", stream="Order-1", events=events[1:])["position"]
        for stream in ("Order-2", "Order-1", "Order-1"):
            self.call("snapshot_put", stream=stream, version=3 if stream == "Order-1" else 1, data=b"state")
        follower.start()
        self.catch_up(follower)
        follower.stop()
        undo = (follower.directory, "--undo", "deletion:Order", "--since", str(since))
        preview = annald("restore", *undo, "--dry-run")[1]
        output = self.restore(*undo)
        self.assertEqual(re.findall(r"stream (\S+) was recreated", output), ["Order-1"])
        self.assert_error("NOT_FOUND", self.connect(self.cluster[1]), "snapshot_get", {"stream": "Order-1"})
        self.assertEqual(self.call("snapshot_get", stream="Order-2")["data"], b"state")
        for text in (preview, output):
            self.assertEqual(re.findall(r"(\d+) was appended again at position (\d+)", text), [(str(again), str(copy))])

    def test_a_snapshot_that_expired_through_the_mistake_returns(self):
        self.cluster.shift_clocks(0)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.add("Order-1", count=5)
        self.call("snapshot_put", stream="Order-1", version=2, data=b"state")
        self.call("stream_truncate", stream="Order-1", before=3)
        follower = self.start_following()
        since = self.call("stream_truncate", stream="Order-1", before=6)["position"]
        self.cluster.skip_time(1, 3600)
        self.until(lambda: not self.call("read_stream", stream="$snapshot-Order-1")["events"])
        self.catch_up(follower)
        follower.stop()
        self.restore(follower.directory, "--undo", "truncation:Order", "--since", str(since))
        for _ in range(2):
            self.assertEqual(self.call("load", stream="Order-1")["snapshot"]["data"], b"state")
            self.restore_again()

    def test_a_recreated_stream_keeps_the_snapshots_that_are_still_right(self):
        for stream in ("Order-1", "Order-2"):
            self.add(stream)
            self.call("snapshot_put", stream=stream, version=1, data=b"before")
        follower = self.start_following()
        since = self.call("ping")["head"] + 1
        for stream in ("Order-1", "Order-2"):
            self.call("stream_delete", stream=stream)
            self.add(stream, count=2)
            self.call("snapshot_put", stream=stream, version=3, data=b"after")
        self.call("stream_truncate", stream="Order-2", before=3)
        self.catch_up(follower)
        follower.stop()
        self.restore(follower.directory, "--undo", "deletion:Order", "--since", str(since))
        for _ in range(2):
            found = [self.call("snapshot_get", stream=stream)["data"] for stream in ("Order-1", "Order-2")]
            self.assertEqual(found, [b"before", b"after"])
            self.restore_again()

    def test_snapshots_that_are_the_only_state_of_a_stream_are_kept_and_named(self):
        self.call("retention_put", category="Counted", max_count=2)
        self.call("retention_put", category="Roomy", max_count=6)
        streams = ["Counted-1", "Limited-1", "Truncated-1", "Roomy-1"]
        follower = self.start_following()
        since = self.call("ping")["head"] + 1
        for stream in streams:
            self.add(stream)
            self.call("stream_delete", stream=stream)
            self.add(stream, count=5)
            self.call("snapshot_put", stream=stream, version=6, data=b"state")
        self.call("retention_put", stream="Limited-1", max_count=1)
        self.call("stream_truncate", stream="Truncated-1", before=6)
        self.catch_up(follower)
        follower.stop()
        output = self.restore(follower.directory, "--undo", "deletion:*", "--since", str(since))
        self.assertEqual(re.findall(r"snapshots of stream (\S+) omit", output), streams[:3])
        self.assertEqual([self.call("snapshot_get", stream=stream)["data"] for stream in streams[:3]], [b"state"] * 3)
        self.assertEqual(re.findall(r"stream (\S+) was recreated", output), ["Roomy-1"])
        self.assertEqual(len(self.data_of("Roomy-1")), 6)

    def test_a_dry_run_names_the_policies_that_an_undo_makes_stricter_or_unlisted(self):
        self.call("retention_put", category="Order", max_count=5)
        self.call("retention_put", category="Cart", max_age_s=86400)
        self.add("Log-1", count=3)
        follower = self.start_following()
        since = self.call("retention_put", stream="Order-1", max_count=1)["position"]
        self.call("retention_put", stream="Order-1")
        self.call("retention_put", stream="Order-2", max_count=6)
        self.call("retention_put", category="Cart")
        self.call("metadata_put", stream="Log-1", data=b'{"$tb":2}', truncate_before=3)
        self.call("metadata_put", stream="Log-1", data=b'{"$maxCount":50}', max_count=50)
        self.catch_up(follower)
        follower.stop()
        undo = ("--undo", "retention:Order", "--undo", "retention:Cart", "--undo", "truncation:Log")
        output = annald("restore", follower.directory, *undo, "--since", str(since), "--dry-run")[1]
        self.assertEqual(re.findall(r"policy of (\S+) had relaxed", output), ["Order-2", "Cart"])
        self.assertEqual(re.findall(r"stream (\S+) keeps a retention", output), ["Log-1"])

    def test_the_metadata_documents_that_caused_a_mistake_are_undone_with_it(self):
        streams = ("Order-1", "Order-2", "Order-3", "Order-4")
        for stream in streams:
            self.add(stream, count=3)
            self.call("metadata_put", stream=stream, data=b"{}")
        follower = self.start_following()
        document = self.call("metadata_put", stream="Order-1", data=b'{"$tb":2}', truncate_before=3)["position"]
        self.call("metadata_put", stream="Order-1", data=b'{"$tb":2,"a":1}', truncate_before=3)
        self.call("metadata_put", stream="Order-2", data=b'{"$maxCount":1}', max_count=1)
        self.call("metadata_put", stream="Order-3", data=b'{"a":1}')
        self.call("stream_truncate", stream="Order-3", before=3)
        last = self.call("metadata_put", stream="Order-4", data=b'{"$tb":1}', truncate_before=2)["position"]
        self.call("erase", query=[{"streams": ["Order-4"]}], until=last)
        self.catch_up(follower)
        follower.stop()
        output = self.restore(follower.directory, "--undo", "retention:Order", "--since", str(document + 1))
        self.assertEqual(re.findall(r"document of stream Order-(\d)", output), list("1124"))
        for _ in range(2):
            self.assertEqual([len(self.data_of(stream)) for stream in streams], [3] * 4)
            documents = [self.data_of(f"$${stream}") for stream in streams]
            self.assertEqual(documents, [[b"{}"], [b"{}"], [b"{}", b'{"a":1}'], [b""]])
            self.restore_again()
        self.assertEqual(self.call("metadata_put", stream="Order-1", data=b"{}", expected_version=1)["version"], 2)

    def test_expired_events_return_and_those_that_were_never_copied_are_named(self):
        self.add("Order-1", b"copied", 2)
        follower = self.start_following()
        follower.stop()
        self.add("Order-2", b"never copied", 2)
        since = self.call("retention_put", category="Order", max_age_s=1)["position"]
        self.cluster[1].stop()
        self.cluster.shift_clocks(7200)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.until(lambda: not self.events())
        number = self.call("erase", positions=[self.add("Tick")])["erasure"]  # forces a garbage collection
        self.until(lambda: self.call("erasure_status", erasure=number)["erasures"][0]["nodes"][0]["removed"])
        follower.start()
        self.catch_up(follower)
        follower.stop()
        too_late = ("--undo", "retention:Order", "--since", str(since + 1), "--data", self.path("too-late"))
        for mode in (["--dry-run"], []):
            output = annald("restore", follower.directory, *too_late, *mode)[1]
            self.assertIn(f"restore with --undo retention:Order --since {since} ", output)
        in_time = ("--undo", "retention:Order", "--since", str(since), "--dry-run")
        self.assertNotIn("age limit", annald("restore", follower.directory, *in_time)[1])
        output = self.restore(follower.directory, "--undo", "retention:Order", "--since", str(since))
        lost = 2 - len(self.data_of("Order-2"))
        self.assertEqual(re.findall(r"warning: versions (.*) were", output), [f"1 to {lost} of stream Order-2"])
        self.assertEqual(self.data_of("Order-1"), [b"copied"] * 2)

    def test_a_last_event_that_was_emptied_before_it_was_copied_is_named(self):
        self.add("Order-1", b"copied")
        follower = self.start_following()
        follower.stop()
        self.add("Order-2", b"never copied")
        self.add("Cart-1", b"never copied")
        erased = self.add("Order-3", b"erased")
        for stream in ("Order-1", "Order-2", "Order-3", "Cart-1"):
            self.call("stream_tombstone", stream=stream)
        self.cluster[1].stop()
        self.cluster.shift_clocks(7200)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.add("Tick")
        number = self.call("erase", positions=[erased])["erasure"]  # forces a garbage collection
        self.until(lambda: self.call("erasure_status", erasure=number)["erasures"][0]["nodes"][0]["removed"])
        follower.start()
        self.catch_up(follower)
        follower.stop()
        undo = (follower.directory, "--undo", "deletion:Order", "--since", str(erased + 1))
        outputs = [annald("restore", *undo, "--dry-run")[1], self.restore(*undo)]
        self.assertEqual([self.data_of(f"Order-{each}") for each in (1, 2, 3)], [[b"copied"], [b""], [b""]])
        for output in outputs:
            self.assertEqual(re.findall(r"event of stream (\S+) was emptied", output), ["Order-2"])

    def test_streams_whose_deleted_events_stay_truncated_are_named(self):
        self.call("retention_put", category="Counted", max_count=1)
        follower = self.start_following()
        since = self.call("ping")["head"] + 1
        streams = ("Counted-1", "Truncated-1", "Order-1")
        for stream in streams:
            self.add(stream, b"deleted")
            self.call("stream_delete", stream=stream)
            self.add(stream, b"later", 2)
        self.call("stream_truncate", stream="Truncated-1", before=3)
        self.catch_up(follower)
        follower.stop()
        output = self.restore(follower.directory, "--undo", "deletion:*", "--since", str(since))
        self.assertEqual([b"deleted" in self.data_of(stream) for stream in streams], [False, False, True])
        self.assertEqual(re.findall(r"deleted events of stream (\S+) do not", output), ["Counted-1", "Truncated-1"])

    def test_snapshots_stay_if_a_policy_will_remove_their_events(self):
        policies = {"Aged": {"max_age_s": 3600}, "Counted": {"max_count": 2}}
        follower = self.start_following()
        since = self.catch_up(follower) + 1
        for category, limits in policies.items():
            stream = f"{category}-1"
            self.add(stream, b"deleted", 3)
            self.call("stream_delete", stream=stream)
            self.add(stream, b"later", 3)
            self.call("snapshot_put", stream=stream, version=6, data=b"state")
            self.call("retention_put", category=category, **limits)
        self.catch_up(follower)
        follower.stop()
        output = self.restore(follower.directory, "--since", str(since), "--undo", "deletion:*")
        for category in policies:
            self.assertIn(f"snapshots of stream {category}-1 omit", output)
            self.assertEqual(self.call("snapshot_get", stream=f"{category}-1")["data"], b"state")

    def test_a_count_limit_that_removes_no_restored_event_causes_no_warning(self):
        self.call("retention_put", category="Order", max_count=5)
        streams = {"Order-1": 3, "Order-2": 4, "Order-recreated": 3}
        for stream in streams:
            self.add(stream, b"deleted", 8)
            if stream == "Order-recreated":
                self.call("stream_delete", stream=stream)
            else:
                self.call("stream_truncate", stream=stream, before=9)
            self.add(stream, b"deleted", 2)
        follower = self.start_following()
        since = self.call("retention_put", category="Order", max_count=1)["position"]
        for stream, later in streams.items():
            self.call("stream_delete", stream=stream)
            self.add(stream, b"later", later)
            self.call("snapshot_put", stream=stream, version=10 + later, data=b"state")
        self.catch_up(follower)
        follower.stop()
        undo = (follower.directory, "--since", str(since), "--undo", "retention:Order")
        self.assertNotIn("still removes", annald("restore", *undo, "--dry-run")[1])
        output = self.restore(*undo, "--undo", "deletion:Order")
        self.assertEqual([self.data_of(stream).count(b"deleted") for stream in streams], [2, 1, 2])
        self.assertEqual(re.findall(r"deleted events of stream (\S+) do not", output), ["Order-2"])
        self.assert_error("NOT_FOUND", self.connect(self.cluster[1]), "snapshot_get", {"stream": "Order-1"})
        self.assertEqual(self.call("snapshot_get", stream="Order-2")["data"], b"state")


class DependentRecordsTest(FollowCase):
    """Records that were written together with a mistake, or that depend on one."""

    def begin_mistake(self):
        self.follower = self.follow()
        self.since = self.catch_up(self.follower) + 1

    def undo_options(self, *mistakes):
        self.catch_up(self.follower)
        self.follower.stop()
        return (self.follower.directory, "--since", str(self.since), *(f"--undo={each}" for each in mistakes))

    def undo(self, *mistakes):
        return self.restore(*self.undo_options(*mistakes))

    def wait_hours(self, hours):
        """Restarts the node with a later clock, and brings the log's time up to it."""
        self.cluster[1].stop()
        self.cluster.shift_clocks(hours * 3600)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        return self.add("Tick")

    def collect_garbage(self):
        number = self.call("erase", positions=[self.add("Tick")])["erasure"]
        self.until(lambda: self.call("erasure_status", erasure=number)["erasures"][0]["nodes"][0]["removed"])

    def test_snapshots_from_a_shortened_stream_are_discarded(self):
        streams = ["Account-1", "Log-1", "Log-2"]
        for stream in streams:
            self.add(stream, count=3)
            self.call("snapshot_put", stream=stream, version=1, data=b"before")
        self.begin_mistake()
        self.call("retention_put", category="Account", max_count=1)
        self.call("stream_truncate", stream="Log-1", before=4)
        for stream in streams:
            self.add(stream, count=2)
            self.call("snapshot_put", stream=stream, version=5, data=b"after")
        output = self.undo("retention:*")
        found = [self.call("snapshot_get", stream=stream)["data"] for stream in streams]
        self.assertEqual(found, [b"before", b"before", b"after"])
        self.assertEqual(re.findall(r"stream (\S+) has snapshots", output), streams[:2])
        appended = re.findall(r"versions (\d) to (\d) of stream (\S+) were appended", output)
        self.assertEqual(appended, [("5", "5", "Account-1"), ("4", "5", "Log-1")])

    def test_an_undelete_stays_with_its_soft_delete(self):
        for stream in ("Cart-1", "Cart-2"):
            self.add(stream, b"early", 2)
            self.call("stream_delete", stream=stream)
        self.begin_mistake()
        self.call("stream_delete", stream="Cart-1")
        self.call("stream_undelete", stream="Cart-1")
        self.add("Cart-1", b"late")
        self.call("stream_delete", stream="Cart-1")
        self.call("stream_tombstone", stream="Cart-2")
        self.assertEqual(self.undo("deletion:Cart").count("undo position"), 2)
        self.assertEqual((self.data_of("Cart-1"), self.data_of("Cart-2")), ([b"early", b"early", b"late"], []))
        self.call("stream_undelete", stream="Cart-2")
        self.assertEqual(self.data_of("Cart-2"), [b"early"] * 2)

    def test_a_placeholder_is_undone_with_its_tombstone(self):
        self.add("Tick")
        self.begin_mistake()
        self.call("stream_tombstone", stream="Cart-1", unwritten=True)
        self.undo("deletion:Cart")
        self.assertEqual(self.call("append", stream="Cart-1", expected_version=0, events=[event()])["version"], 1)

    def test_the_restored_event_keeps_an_id_that_was_used_again(self):
        placed = event(data=b"placed")
        first = self.call("append", stream="Order-1", events=[placed])["position"]
        self.begin_mistake()
        self.call("stream_truncate", stream="Order-1", before=2)
        self.catch_up(self.follower)
        self.wait_hours(2)
        second = self.call("append", stream="Copy-1", events=[placed, event()])["first_position"]
        self.undo("truncation:Order")
        copy = self.call("read_event", position=second)["event"]
        self.assertEqual((copy[DATA], self.call("read_event", id=copy[ID])["event"]), (b"placed", copy))
        self.call("stream_tombstone", stream="Copy-1")
        self.wait_hours(4)
        self.collect_garbage()
        retry = self.call("append", stream="Order-1", events=[placed])
        self.assertEqual((retry["duplicate"], retry["position"]), (True, first))

    def test_consumers_that_passed_hidden_events_are_named_with_a_safe_position(self):
        def deliver(group):
            events = self.call("group_fetch", group=group, lease=os.urandom(8).hex(), wait_ms=10000)["events"]
            return [each[0] for each in events]

        handled, hidden = self.add("Cart-1"), self.add("Cart-2")
        for group, category in (("timers", "Cart"), ("other", "Tick")):
            self.call("group_put", group=group, query=[{"categories": [category]}], after=handled, delay_ms=3600_000)
        for consumer, position in (("lagging", handled), ("current", hidden), ("stopped", handled)):
            self.call("checkpoint_put", consumer=consumer, position=position)
        self.begin_mistake()
        self.call("stream_tombstone", stream="Cart-2")
        later, tick = self.add("Cart-3"), self.add("Tick")
        self.catch_up(self.follower)
        self.wait_hours(2)
        self.assertEqual((deliver("timers"), deliver("other")), ([later], [tick]))
        for consumer in ("lagging", "current"):
            self.call("checkpoint_put", consumer=consumer, position=later)
        commands = re.findall(r"run: annal (.*)", self.undo("deletion:Cart"))
        self.assertEqual(
            commands, [f"group reset --after {handled} timers", f"checkpoint put --force lagging {handled}"]
        )
        self.run_commands(commands)
        self.assertEqual(deliver("timers"), [hidden, later])

    def test_an_undo_fires_the_timers_that_it_revives(self):
        def set_timers(names, year):
            timer = {"type": "annal.TimerSet", "data": b"{}", "tags": [f"annal.due:{year}-03-01T09:00:00Z"]}
            self.call("append", writes=[{"stream": f"Alarm-{name}", "events": [timer]} for name in names])

        def has_cursor():
            return self.call("stream_list", prefix="$checkpoint-$timers-")["streams"]

        self.call("checkpoint_put", consumer="Alarm-annal.import", position=0)
        set_timers(["revived"], 2020)
        self.begin_mistake()
        self.call("stream_tombstone", stream="Alarm-revived")
        self.call("checkpoint_delete", consumer="Alarm-annal.import")
        set_timers(range(200), 2021)
        self.until(has_cursor)
        self.assertNotIn("run: annal", self.undo("deletion:Alarm"))
        self.until(lambda: self.call("stream_info", stream="Alarm-revived")["version"] == 2)

    def run_commands(self, commands):
        for command in commands:
            words = ["bash", "-c", f'"$0" --url "$1" {command}', program("annal"), self.cluster.url()]
            subprocess.run(words, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)

    def test_the_printed_rewind_works_for_a_claimed_consumer(self):
        def claim(consumer):
            epoch = self.call("claim", consumer=consumer, holder="a", ttl_ms=60000)["epoch"]
            self.call("checkpoint_put", consumer=consumer, position=self.call("ping")["head"], epoch=epoch)
            self.call("release", consumer=consumer, holder="a")
            return self.call("checkpoint_get", consumer=consumer)["position"]

        handled = {consumer: claim(consumer) for consumer in ("mails", "-it's odd", "zero\u200bwidth", "restarted")}
        self.add("Cart-1")
        self.begin_mistake()
        self.call("stream_tombstone", stream="Cart-1")
        for consumer in handled:
            claim(consumer)
        commands = re.findall(r"run: annal (.*)", self.undo("deletion:Cart"))
        claim("restarted")
        self.run_commands(commands)
        self.assertEqual({name: self.call("checkpoint_get", consumer=name)["position"] for name in handled}, handled)

    def test_a_group_that_was_widened_while_events_were_hidden_is_named(self):
        self.add("Cart-1")
        start = self.add("Order-1")
        for group in "carts", "other":
            self.call("group_put", group=group, query=[{"categories": ["Order"]}], after=start)
        self.begin_mistake()
        self.call("stream_tombstone", stream="Cart-1")
        for group, category in (("carts", "Cart"), ("other", "Tick")):
            self.call("group_put", group=group, query=[{"categories": ["Order", category]}], widen="deliver")
        self.assertEqual(re.findall(r"run: annal (.*)", self.undo("deletion:Cart")), ["group reset --after 0 carts"])

    def test_what_stays_of_a_metadata_request_is_named(self):
        self.add("Order-1", count=3)
        self.add("Order-2", count=3)
        self.call("retention_put", stream="Order-2", max_count=9)
        self.begin_mistake()
        self.call("metadata_put", stream="Order-1", max_count=1, delete=True)
        self.call("metadata_put", stream="Order-2", max_count=0, truncate_before=2)
        output = annald("restore", *self.undo_options("retention:Order-1", "truncation:Order-2"), "--dry-run")[1]
        named = re.findall(r"stream (\S+) keeps a (\w+)", output)
        self.assertEqual(named, [("Order-1", "deletion"), ("Order-2", "retention")])

    def test_events_that_a_restored_policy_removes_are_named(self):
        self.call("retention_put", category="Order", max_count=2)
        self.begin_mistake()
        self.call("retention_put", category="Order")
        self.add("Order-1", count=5)
        self.assertIn("versions 1 to 3 of stream Order-1 are readable now", self.undo("retention:Order"))

    def test_an_intended_truncation_that_the_backup_lacks_is_named(self):
        self.add("Log-1", count=5)
        self.begin_mistake()
        self.follower.stop()
        self.call("stream_truncate", stream="Log-1", before=2)
        self.since = self.call("stream_truncate", stream="Log-1", before=5)["position"]
        self.wait_hours(2)
        self.collect_garbage()
        self.follower.start()
        self.assertIn("some truncations of stream Log-1 were", self.undo("truncation:Log"))

    def test_the_last_snapshot_stays_if_the_backup_lacks_an_earlier_one(self):
        self.add("Log-1", count=8)
        self.call("snapshot_put", stream="Log-1", version=4, data=b"4")
        self.call("stream_truncate", stream="Log-1", before=5)
        self.begin_mistake()
        self.follower.stop()
        self.call("snapshot_put", stream="Log-1", version=5, data=b"5")
        self.since = self.call("stream_truncate", stream="Log-1", before=8)["position"]
        self.call("snapshot_put", stream="Log-1", version=8, data=b"8")
        self.wait_hours(2)
        self.cluster.skip_time(1, 3600)
        self.until(lambda: self.call("read_stream", stream="$snapshot-Log-1")["events"][0][1] == 3)
        self.wait_hours(4)
        self.collect_garbage()
        self.follower.start()
        self.assertIn("some snapshots of stream Log-1 were", self.undo("truncation:Log"))
        self.assertEqual(self.call("snapshot_get", stream="Log-1")["data"], b"8")


class CurrentTest(FollowCase):
    def check(self, path):
        command = [program("annal"), "verify", path, "--current", "--url", self.cluster.url()]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.returncode, re.findall(r"positions? (\d+).* missing", done.stderr)

    def test_a_backup_is_current_only_with_every_write_of_this_cluster(self):
        self.call("retention_put", category="Order", max_count=1)
        follower = self.follow()
        self.catch_up(follower)
        self.assertEqual((follower.stop(), self.check(follower.directory)), (0, (0, [])))
        hidden, readable = self.add("Order-1"), self.add("Order-1")
        self.assertEqual(self.check(follower.directory), (1, [str(hidden), str(readable)]))
        follower.start()
        self.catch_up(follower)
        self.assertEqual((follower.stop(), self.check(follower.directory)), (0, (0, [])))
        self.assertEqual(self.check(files(follower.directory)[0][1]), (2, []))
        self.restore(follower.directory)
        self.assertEqual(self.check(follower.directory), (1, []))

    def test_a_corrupt_backup_is_not_current(self):
        for _ in range(50):
            self.add("Order-1")
        follower = self.follow()
        self.catch_up(follower)
        self.assertEqual((follower.stop(), self.check(follower.directory)), (0, (0, [])))
        with open(files(follower.directory)[0][1], "r+b") as file:
            file.seek(file.seek(0, 2) // 2)
            file.write(b"damage")
        self.assertEqual(self.check(follower.directory), (1, []))


class Totals:
    """A read model of the orders."""

    def __init__(self):
        self.lock = threading.Lock()
        self.database = sqlite3.connect(":memory:", check_same_thread=False)
        self.database.executescript("CREATE TABLE paid (position, amount); CREATE TABLE bookmark AS SELECT '' AS value")

    @contextlib.contextmanager
    def transaction(self):
        with self.lock, self.database:
            yield self.database

    def load(self, tx):
        return tx.execute("SELECT value FROM bookmark").fetchone()[0]

    def save(self, tx, old, new):
        return tx.execute("UPDATE bookmark SET value = ? WHERE value = ?", (new, old)).rowcount == 1

    def apply(self, tx, paid):
        if not paid.erased:
            tx.execute("INSERT INTO paid VALUES (?, ?)", (paid.position, paid.data["amount"]))

    def forget(self, tx, life):
        if life.what == "erased":
            tx.executemany("DELETE FROM paid WHERE position = ?", [(position,) for position in life.positions])

    def reset(self, tx):
        tx.execute("DELETE FROM paid")

    def total(self):
        with self.transaction() as tx:
            return tx.execute("SELECT total(amount) FROM paid").fetchone()[0]


class RunbookTest(Case):
    """Runs each code block on the hosts that the sentence before it names. Only addresses and paths are replaced."""

    def setUp(self):
        self.cluster = Cluster(3, STEADY_LEADER, secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start().wait_writable()
        self.url = with_long_timeout(self.cluster.url())
        self.backups = os.path.join(self.cluster.parent, "annal-follow")
        self.follower = Follower(self.backups, self.cluster.url(), "--every", "100ms", "--timeout", "1m")
        self.addCleanup(self.follower.kill)
        page = pathlib.Path(ROOT, "docs", "operations", "backup-restore.md").read_text("utf-8")

        def steps_of(heading):
            parts = re.split(r"\n#+ ", page.split(f"\n## {heading}\n")[1])[0].split("```\n")
            return list(zip(parts[::2], (textwrap.dedent(block).strip() for block in parts[1::2]), strict=False))

        undo, restore = steps_of("Undo a mistaken deletion"), steps_of("Restore a cluster")
        self.steps = [*undo[:2], *restore[:2], undo[2], *restore[3:], *undo[3:]]
        self.variables = {"ANNAL_URL": self.url, "PATH": f"{os.path.dirname(program('annal'))}:{os.environ['PATH']}"}
        self.model, self.paid = Totals(), []

    def run_line(self, node, line):
        services = {
            "systemctl stop annald": node.stop,
            "systemctl start annald": node.restart,
            "systemctl stop annal-backup-follow": lambda: self.assertEqual(self.follower.stop(), 0),
            "systemctl start annal-backup-follow": self.follower.start,
        }
        if line in services:
            services[line]()
            return ""
        places = {
            "/var/lib/annal": node.data,
            "/etc/annal/annald.conf": node.conf,
            "/var/backups/annal-follow": self.backups,
        }
        for number, member in self.cluster.nodes.items():
            places |= {f"db{number}:7101": member.peer_address, f"db{number}:7001": member.address}
        for place, ours in places.items():
            line = line.replace(place, ours)
        script = f'{line}\nprintf %s "${{UNDO-}}" >{self.cluster.parent}/variable'
        done = subprocess.run(["bash", "-euc", script], env=self.variables, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, f"{line}\n{done.stdout}{done.stderr}")
        self.variables["UNDO"] = pathlib.Path(self.cluster.parent, "variable").read_text("ascii")
        return done.stdout

    def next_step(self):
        text, script = self.steps.pop(0)
        hosts = re.findall(r"\d", re.findall(r"On\s((?:`\w+`(?:,\s|\sand\s)?)+)", text)[-1])
        lines = script.replace("|\n", "|").splitlines()
        return "".join(self.run_line(self.cluster[int(host)], line) for host in hosts for line in lines)

    @contextlib.contextmanager
    def application(self, rebuilds=False):
        """Runs a writer, a read model and two group workers."""
        store, stopping = annal.connect(self.url), threading.Event()
        orders = annal.query(categories="Order", types="Paid")
        store.read_model("totals", orders, self.model)
        store.group("shipping", orders, concurrency=2)(lambda paid: annal.new("Shipment-1", "Shipped", str(paid.id)))
        if rebuilds:
            store.rebuild("totals")

        def write():
            while not stopping.wait(0.01):
                amount = len(self.paid) + 1
                store.append(annal.new(f"Order-{amount % 3}", "Paid", {"amount": amount}))
                self.paid.append(amount)

        writer, consumers = threading.Thread(target=write), threading.Thread(target=store.run)
        writer.start()
        consumers.start()
        try:
            yield store
            stopping.set()
            writer.join()
            if rebuilds:
                self.until(lambda: self.model.total() == sum(self.paid))
                self.until(lambda: len(self.stored("Shipment")) >= len(self.paid))
        finally:
            stopping.set()
            writer.join()
            store.stop()
            consumers.join()
            store.close()

    def stored(self, category, node=None):
        return [one for one in self.cluster.read_all(node or self.cluster.leader()) if one[STREAM].startswith(category)]

    def await_orders(self):
        wanted = len(self.paid) + 20
        self.until(lambda: len(self.paid) >= wanted)

    def test_a_mistake_is_undone_without_losing_or_repeating_anything(self):
        leader = self.cluster.leader()
        leader.call("token_make", {"token": "leaked", "grants": ["read:*"]})
        leader.call("append", {"stream": "Cart-7", "events": [event(data=b"<secret>"), event(data=b"kept")]})
        self.until(lambda: files(self.backups, "full") if os.path.exists(self.backups) else None)
        with self.application():
            self.await_orders()
            early = self.stored("Order")
            since = leader.call("retention_put", {"category": "Order", "max_count": 1})["position"]
            leader.call("stream_tombstone", {"stream": "Cart-7"})
            leader.call("token_revoke", {"token": "leaked"})
            head = leader.call("erase", {"stream": "Cart-7", "versions": [1]})["position"]
            self.await_orders()
            self.until(lambda: self.follower.position() >= head)
            self.variables |= {"SINCE": str(since), "POSITION": "0"}
            self.assertEqual(self.next_step().count("undo position"), 2)
        self.assertIn('"current"', self.next_step())
        while self.steps:
            self.next_step()
        with self.application(rebuilds=True):
            self.await_orders()

        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            orders = self.stored("Order", node)
            self.assertEqual(orders[: len(early)], early)
            self.assertEqual([json.loads(one[DATA])["amount"] for one in orders], self.paid)
            shipped = [json.loads(one[DATA]).replace("-", "") for one in self.stored("Shipment", node)]
            self.assertEqual(sorted(shipped), sorted(one[ID].hex() for one in orders))
            self.assertEqual([one[DATA] for one in self.stored("Cart", node)], [b"", b"kept"])
        self.assertEqual(self.cluster.leader().call("token_list")["tokens"], [])
        self.until(lambda: self.follower.position() > 0)
        self.assertEqual((self.follower.stop(), verify(self.backups)[0]), (0, 0))
