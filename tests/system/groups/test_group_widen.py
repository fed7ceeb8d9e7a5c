"""Changing a group's query never skips events silently."""

import random
import threading
from unittest import mock

from annal_rpc import event
from case import OwnCase, SharedCase
from test_group import GroupCalls


class WideningCalls(GroupCalls):
    def of_types(self, *types):
        return [{"categories": [self.category], "types": list(types)}]

    def drain(self):
        """Acknowledges all events that the group delivers, and returns their positions."""
        delivered = []
        while True:
            lease, positions = self.fetch(limit=1000)
            if not positions:
                return delivered
            delivered += positions
            self.ack(lease, positions)

    def start(self, **options):
        self.call("group_put", query=self.of_types("Old"), lease_ms=600_000, **options)

    def widen(self, widen, types=("Old", "New"), **options):
        return self.call("group_put", query=self.of_types(*types), widen=widen, **options)


class WidenTest(WideningCalls, SharedCase):
    def setUp(self):
        super().setUp()
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()

    def test_a_wider_query_is_rejected_with_the_number_of_earlier_events(self):
        self.start()
        self.write("a", 3, type="New")
        self.write("a", 2, type="Other")
        old = self.write("a", type="Old")
        self.assertEqual(self.drain(), old)
        fields = {"argument": "query", "earlier_events": 3}
        self.rejected("INVALID_ARGUMENT", "group_put", fields, query=self.of_types("New", "Old"))
        self.assertEqual(self.call("group_get")["revision"], 1)

    def test_events_that_no_undelete_restores_are_not_earlier_events(self):
        self.start()
        truncated, recreated = {"stream": f"{self.category}-a"}, {"stream": f"{self.category}-b"}
        kept = self.write("a", 3, type="New")[2:]
        self.client.call("stream_truncate", {**truncated, "before": 3})
        self.write("b", 2, type="New")
        self.client.call("stream_delete", recreated)
        kept += self.write("b", type="New")
        for stream in truncated, recreated:
            self.client.call("stream_delete", stream)
        self.assertEqual(self.widen("deliver")["earlier_events"], len(kept))
        for stream in truncated, recreated:
            self.client.call("stream_undelete", stream)
        self.assertEqual(sorted(self.drain()), kept)

    def test_deliver_adds_the_earlier_events_and_repeats_none_that_is_done(self):
        self.start()
        (parked,) = self.write("p", type="Old")
        earlier = self.write("a", 2, type="New") + self.write("b", type="New")
        done, leased = self.write("a", 3, type="Old"), self.write("c", type="Old")
        lease, _ = self.fetch()
        self.ack(lease, done, failed=[{"position": parked, "park": True}])
        result = self.widen("deliver")
        self.assertEqual((result["earlier_events"], result.get("warning")), (3, None))
        later = self.write("a", type="New")
        self.assertEqual(sorted(self.drain()), [parked, *earlier, *leased, *later])
        self.assertEqual(self.widen("deliver")["revision"], result["revision"])
        self.assertEqual(self.drain(), [])

    def test_skip_warns_and_keeps_leases_and_parked_events(self):
        self.start()
        earlier = self.write("a", 2, type="New")
        (parked,), leased = self.write("p", type="Old"), self.write("b", type="Old")
        lease, _ = self.fetch()
        self.ack(lease, failed=[{"position": parked, "park": True}])
        result = self.widen("skip")
        self.assertEqual(result["earlier_events"], 2)
        self.assertIn(f"position {earlier[0]};", result["warning"])
        later = self.write("a", type="New")
        self.assertEqual((self.drain(), self.ack(lease, leased)["stale"]), (later, []))
        self.assertEqual(self.call("group_get")["parked"], 1)

    def test_a_pending_event_limits_the_number_of_widenings(self):
        self.start()
        pending, types = self.write("a", type="Old"), ["Old", *"ABCDEFGHIJKLMNOPQ"]
        for name in types[1:]:
            self.write("b", type=name)
        for count in range(2, len(types)):
            self.widen("skip", types[:count])
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "widen"}, query=self.of_types(*types), widen="skip")
        self.assertEqual(self.drain(), pending)
        self.assertEqual((self.widen("skip", types)["earlier_events"], self.drain()), (1, []))

    def test_a_query_that_the_journal_cannot_store_twice_is_rejected(self):
        types = [f"{number:0200}" for number in range(200)]
        self.write("a", type="New")
        self.call("group_put", query=self.of_types(*types), after="end")
        wider = self.of_types("New", *types)
        for widen in "deliver", "skip":
            self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "widen"}, query=wider, widen=widen)

    def test_without_earlier_events_deliver_keeps_the_leases(self):
        self.start()
        leased = self.write("a", type="Old")
        lease, _ = self.fetch()
        self.assertEqual(self.widen("deliver")["earlier_events"], 0)
        self.assertEqual(self.ack(lease, leased)["stale"], [])

    def test_a_reset_to_the_floor_warns_of_the_events_that_it_skips(self):
        self.start()
        earlier = self.write("a", 2, type="New")
        self.drain()
        floor = self.call("group_get")["floor"]
        later = self.write("a", type="New")
        result = self.call("group_put", query=self.of_types("New"), reset=True, after=floor)
        self.assertEqual((result["earlier_events"], self.drain()), (2, later))
        self.assertIn(f"after position {earlier[0] - 1}", result["warning"])
        self.assertNotIn("warning", self.call("group_put", reset=True, after=floor))

    def test_timers_that_are_not_due_are_not_earlier_events(self):
        self.start(delay_ms=3_600_000)
        pending = self.write("a", type="Old") + self.write("b", type="New")
        self.drain()
        self.assertEqual((self.widen("deliver")["earlier_events"], self.drain()), (0, []))
        self.call("group_put", fire=True)
        self.assertEqual(self.drain(), pending)

    def test_a_timer_that_is_not_due_fires_even_if_no_other_is_pending(self):
        for widen in "skip", "deliver":
            self.name_group()
            self.start(delay_ms=3_600_000)
            (parked,), done = self.write("p", type="Old"), self.write("a", type="Old")
            self.call("group_put", fire=True)
            lease, _ = self.fetch()
            self.ack(lease, done, failed=[{"position": parked, "park": True}])
            pending = self.write("b", type="New")
            self.drain()
            self.assertEqual((self.widen(widen)["earlier_events"], self.drain()), (0, []))
            self.call("group_put", fire=True)
            self.assertEqual((self.drain(), self.call("group_get")["parked"]), (pending, 1))

    def test_a_longer_delay_loses_no_timer_and_repeats_none(self):
        for is_done in True, False:
            self.name_group()
            self.start()
            new, old = self.write("a", type="New"), self.write("b", type="Old")
            lease, _ = self.fetch()
            self.ack(lease, old if is_done else [], release=True)
            self.call("group_put", delay_ms=3_600_000)
            self.assertEqual(self.widen("skip")["earlier_events"], 0)
            self.call("group_put", fire=True)
            self.assertEqual(self.drain(), new if is_done else new + old)

    def test_skip_spares_the_timers_of_a_delay_in_the_same_request(self):
        self.start()
        new = self.write("a", type="New")
        self.assertEqual((self.widen("skip", delay_ms=3_600_000)["earlier_events"], self.drain()), (0, []))
        self.call("group_put", fire=True)
        self.assertEqual(self.drain(), new)

    def test_deliver_keeps_the_pending_events_that_a_read_would_miss(self):
        self.client.call("retention_put", {"stream": f"{self.category}-limited", "max_count": 1})
        earlier = self.write("a", type="New", tags=["t"])
        self.call("group_put", query=[{**self.of_types("Old")[0], "tags": ["t"]}])
        self.drain()
        pending = self.write("limited", 4, type="Old", tags=["t"]) + self.write("b", type="Old", tags=["t"])
        self.until(lambda: self.call("group_get")["waiting"] == 5)
        self.client.call("erase", {"positions": pending[-1:], "fields": ["tags"]})
        earlier += self.write("a", type="Newer", tags=["t"])
        for types in ("Old", "New"), ("Old", "New", "Newer"):
            self.call("group_put", query=[{**self.of_types(*types)[0], "tags": ["t"]}], widen="deliver")
        self.assertEqual(sorted(self.drain()), sorted(earlier + pending))

    def test_a_deleted_event_counts_only_while_it_can_be_undeleted(self):
        self.start()
        deleted = self.write("a", type="New")
        self.write("b", type="New")
        self.client.call("stream_delete", {"stream": f"{self.category}-a"})
        self.client.call("stream_tombstone", {"stream": f"{self.category}-b"})
        self.drain()
        self.assertEqual((self.widen("deliver")["earlier_events"], self.drain()), (1, []))
        self.client.call("stream_undelete", {"stream": f"{self.category}-a"})
        self.until(lambda: self.drain() == deleted)

    def test_only_a_query_that_includes_the_old_one_keeps_the_progress(self):
        self.start()
        wider = self.of_types("Old", "New")
        for argument, params in [
            ("query", {"query": self.of_types("New"), "widen": "deliver"}),
            ("query", {"query": [{**wider[0], "tags": ["t"]}], "widen": "deliver"}),
            ("key", {"query": wider, "key": "none", "widen": "deliver"}),
            ("widen", {"query": wider, "widen": "deliver", "reset": True}),
            ("widen", {"query": wider, "widen": True}),
        ]:
            self.rejected("INVALID_ARGUMENT", "group_put", {"argument": argument}, **params)
        self.assertEqual(self.call("group_get")["revision"], 1)

    def test_generated_widenings_deliver_exactly_what_the_new_query_adds(self):
        draw = random.Random(1)
        for number in range(12):
            self.name_group()
            for _ in range(25):
                tags = draw.sample(["t", "u"], draw.randrange(3))
                self.write(draw.choice(["a", "ab", "b"]), type=draw.choice("ABC"), tags=tags)
            base = {"categories": [self.category]}
            parts = {"types": ["A"], "tags": ["t", "u"], "stream_prefix": f"{self.category}-ab"}
            looser = {"types": ["B", "A"], "tags": ["u"], "stream_prefix": f"{self.category}-a"}
            old = {name: parts[name] for name in draw.sample(sorted(parts), draw.randint(1, 3))}
            new = {name: draw.choice([old, looser])[name] for name in old if draw.random() < 0.8}
            query = [base | new, *[base | {"types": ["C"]}][: number % 2]]
            self.call("group_put", query=[base | old])
            done = self.drain()
            result = self.call("group_put", query=query, widen="deliver")
            page = self.client.call("read_all", {"query": query, "consistency": "linearizable"})
            added = [one[0] for one in page["events"] if one[0] not in done]
            self.assertEqual((result.get("earlier_events", 0), sorted(self.drain())), (len(added), added), (old, query))

    def test_each_event_is_delivered_once_if_the_query_widens_under_load(self):
        self.start()
        written, is_done = [], threading.Event()

        def write(connection):
            while not is_done.is_set():
                for type in "Old", "New", "Newer":
                    written.append(self.append(connection, f"{self.category}-a", events=[event(type)])[0]["position"])

        writer = threading.Thread(target=write, args=(self.connect(),))
        writer.start()
        delivered = []
        try:
            for types in ("Old", "New"), ("Old", "New", "Newer"):
                count = len(written)
                self.until(lambda count=count: len(written) > count + 30)
                lease, positions = self.fetch()
                self.ack(lease, positions)
                delivered += positions
                self.widen("deliver", types)
        finally:
            is_done.set()
            writer.join()
        self.assertEqual(sorted(delivered + self.drain()), written)


class WidenManyTest(WideningCalls, OwnCase):
    def test_more_earlier_events_than_fit_into_the_table_survive_the_leader(self):
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()
        self.start()
        earlier = []
        for _ in range(12):
            earlier += self.write("a", 1000, type="New")
            self.write("a", 10, type="Old")
        self.drain()
        self.assertEqual(self.widen("deliver"), {"revision": 2, "earlier_events": 12000, "log_position": mock.ANY})
        lease, delivered = self.fetch(limit=1000)
        self.ack(lease, delivered)
        self.cluster.leader().call("cluster_transfer")
        self.cluster.wait_writable()
        self.assertEqual(delivered + self.drain(), earlier)

    def test_a_new_leader_delivers_no_event_that_was_skipped_or_precedes_the_start(self):
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()
        earlier = [position for _ in range(9) for position in self.write("a", 1000, type="New")]
        earlier += self.write("a", type="Newer")
        self.write("a", type="Old")
        self.start(after="end")
        (parked,) = self.write("p", type="Old")
        self.ack(self.fetch()[0], failed=[{"position": parked, "park": True}])
        self.write("a", type="Skipped")
        self.widen("skip", ("Old", "Skipped"))
        self.widen("deliver", ("Old", "Skipped", "Newer"))
        self.widen("deliver", ("Old", "Skipped", "Newer", "New"))
        self.cluster.leader().call("cluster_transfer")
        self.cluster.wait_writable()
        self.assertEqual(set(self.drain()), {*earlier, parked})

    def test_a_new_leader_fires_no_timer_that_precedes_the_start(self):
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()
        pending = self.write("a", type="New")
        self.write("b", type="Old")
        self.start(after="end", delay_ms=3_600_000)
        pending += self.write("c", type="Old")
        self.widen("skip")
        self.cluster.leader().call("cluster_transfer")
        self.cluster.wait_writable()
        self.call("group_put", fire=True)
        self.assertEqual(self.drain(), pending)

    def test_skip_does_not_depend_on_how_the_backlog_is_stored(self):
        self.client = self.connect(self.cluster.followers()[0])

        def backlog(count):
            old = []
            for _ in range(10):
                self.write("a", type="New")
                old += self.write("a", count, type="Old")
            return old

        for stored in "in the log", "in a bookmark", "in entries that a bookmark replaces later":
            with self.subTest(stored):
                self.name_group()
                self.start()
                old = self.write("a", type="Old")
                self.ack(self.fetch()[0], failed=[{"position": old[0], "park": True}])
                old += backlog(1 if "entries" in stored else 900)
                if stored == "in a bookmark":
                    other = self.write("b", type="Old")
                    self.until(lambda other=other: self.drain() == other)
                self.assertEqual(self.widen("skip")["earlier_events"], 10)
                for _ in range(9 if "entries" in stored else 1):
                    old += self.write("a", 1000, type="New")
                self.write("c", type="Newer")
                self.assertEqual(self.widen("skip", ("Old", "New", "Newer"))["earlier_events"], 1)
                self.cluster.leader().call("cluster_transfer")
                self.cluster.wait_writable()
                other = self.write("b", type="New")
                self.until(lambda other=other: self.drain() == other)
                self.call("group_unpark")
                self.assertEqual(self.drain(), old)

    def test_a_bookmark_keeps_the_pending_events_that_a_read_would_miss(self):
        self.client = self.connect()
        self.name_group()
        self.call("group_put", query=[{"tags": ["old"]}], lease_ms=600_000)
        earlier = [position for _ in range(9) for position in self.write("a", 1000, tags=["new"])]
        other, pending = self.write("b", tags=["new"]), self.write("a", 3, tags=["old"])
        self.until(lambda: self.call("group_get")["waiting"] == 3)
        self.client.call("erase", {"positions": pending[1:], "fields": ["tags"]})
        self.call("group_put", query=[{"tags": ["old"]}, {"tags": ["new"]}], widen="deliver")
        self.ack(self.fetch(limit=1)[0], failed=[{"position": earlier[0], "park": True}])
        self.until(lambda: self.drain() == other)
        self.call("group_unpark")
        self.assertEqual(self.drain(), earlier + pending)

    def test_a_stream_that_is_bookmarked_after_the_scan_repeats_no_event_that_is_done(self):
        self.client = self.connect()
        self.name_group()
        self.start()
        unfinished, pending = self.write("b", type="Old"), self.write("a", 2, type="New")
        done = self.write("a", 3, type="Old")
        self.ack(self.fetch()[0], done, release=True)
        self.widen("deliver")
        self.ack(self.fetch()[0], unfinished, failed=[{"position": pending[0], "park": True}])
        self.until(lambda: self.call("group_get", details=True)["details"]["silent_ms"] > 1000)  # a tick has passed
        for _ in range(9):
            pending += self.write("a", 1000, type="Old")
        other = self.write("b", type="Old")
        self.until(lambda: self.drain() == other)
        self.call("group_unpark")
        self.assertEqual(self.drain(), pending)

    def test_a_blocked_stream_repeats_no_event_that_is_done(self):
        self.client = self.connect()
        self.name_group()
        self.start()
        earlier = []
        for _ in range(10):
            earlier += self.write("a", 1000, type="New")
            self.write("a", 10, type="Old")
        other = self.write("b", type="New")
        self.drain()
        self.widen("deliver")
        lease, _ = self.fetch(limit=1)
        self.ack(lease, failed=[{"position": earlier[0], "park": True}])
        self.until(lambda: self.drain() == other)  # only after the first stream has been bookmarked
        self.call("group_unpark")
        self.assertEqual(self.drain(), earlier)
