"""In a consumer group, a parked, deleted or fatal event affects only its own key, and an undelete loses nothing."""

from annal_rpc import event
from case import OwnCase
from test_group import GroupCalls

LONG_MS = 3_600_000


class GroupIsolationCase(GroupCalls, OwnCase):
    nodes = 1
    segments = ()
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.name_group()

    def restart(self):
        self.cluster[1].stop()
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.client = self.connect()

    def write_each(self, streams):
        for first in range(0, len(streams), 1000):
            writes = [{"stream": f"{self.category}-{s}", "events": [event()]} for s in streams[first : first + 1000]]
            self.client.call("append", {"writes": writes})

    def change(self, action, stream):
        self.client.call(f"stream_{action}", {"stream": f"{self.category}-{stream}"})

    def park(self):
        lease, positions = self.fetch(limit=1000)
        self.ack(lease, failed=[{"position": position, "park": True, "reason": "bad"} for position in positions])
        return positions

    def drain(self):
        handled = []
        while (fetched := self.fetch(limit=1000))[1]:
            self.ack(*fetched)
            handled += fetched[1]
        return handled

    def counts(self):
        status = self.call("group_get")
        return status["parked"], status["waiting"]


class ParkedTest(GroupIsolationCase):
    def test_many_parked_streams_do_not_block_another(self):
        streams = [f"{number:0100}" for number in range(12_000)]
        self.put(max_parked=20_000, lease_ms=LONG_MS)
        self.write_each(streams)
        while self.park():
            pass
        self.write_each(streams)
        healthy = self.write("healthy")
        self.assertEqual(self.drain(), healthy)
        self.restart()
        self.assertEqual(self.call("group_unpark"), {"count": len(streams)})
        handled = self.drain()
        self.assertEqual((len(handled), len(set(handled))), (2 * len(streams),) * 2)

    def test_a_halted_group_reports_lag(self):
        self.put(max_parked=1)
        self.write("a")
        self.park()
        self.write("b")
        self.until(lambda: self.call("group_get")["lag_ms"] > 0)


class ParkedMemoryTest(GroupIsolationCase):
    def test_groups_halt_when_parked_events_fill_their_memory(self):
        self.write_each([f"{number:0980}" for number in range(30_000)])
        parked, names = 0, [f"{self.group}-{number}" for number in range(9)]
        for self.group in names:
            self.put(max_parked=50_000, lease_ms=LONG_MS)
            while positions := self.park():
                parked += len(positions)
        self.assertLess(parked * 1100, 256 << 20)
        self.assertTrue(self.call("group_get")["halted"])
        self.client.call("group_delete", {"group": names[0]})
        self.assertFalse(self.call("group_get")["halted"])
        self.assertTrue(self.fetch()[1])


class UndeleteTest(GroupIsolationCase):
    def test_parked_and_waiting_events_return_with_their_stream(self):
        self.put()
        placed = self.write("a")
        self.park()
        paid = self.write("a")
        self.change("delete", "a")
        self.assertEqual((self.drain(), self.counts()), ([], (0, 0)))
        self.restart()
        self.assertEqual((self.drain(), self.counts()), ([], (0, 0)))
        self.change("undelete", "a")
        packed = self.write("a")
        self.assertEqual(
            self.call("group_get")["parked_events"], [{"position": placed[0], "attempts": 1, "reason": "bad"}]
        )
        self.assertEqual(self.drain(), [])
        self.call("group_unpark")
        self.assertEqual(self.drain(), placed + paid + packed)

    def test_events_that_were_deleted_before_the_scan_return_and_block_nothing(self):
        deleted = [position for _ in range(3) for position in self.write("a", 10_000)]
        other = self.write("b")
        self.change("delete", "a")
        self.put()
        self.assertEqual(self.drain(), other)
        self.change("undelete", "a")
        self.assertEqual(self.drain(), deleted)

    def test_a_recreated_stream_delivers_only_its_new_events(self):
        self.put()
        self.write("a", 3)
        self.change("delete", "a")
        self.assertEqual(self.drain(), [])
        recreated = self.write("a")
        self.assertEqual(self.drain(), recreated)

    def test_a_deleted_stream_does_not_block_its_tag(self):
        self.put(key={"tag": "customer:"})
        deleted, other = self.write("a", 2, tags=["customer:1"]), self.write("b", tags=["customer:1"])
        self.change("delete", "a")
        self.assertEqual(self.drain(), other)
        self.restart()
        self.change("undelete", "a")
        self.assertEqual(self.until(self.drain), deleted)

    def test_the_events_that_were_deleted_last_are_kept_at_the_limit(self):
        self.write("first", 10_000)
        kept = self.write("second", 10_000) + self.write("third", 10_000)
        other = self.write("other")
        for stream in ("first", "second", "third"):
            self.change("delete", stream)
        self.put(key="none")
        self.assertEqual(self.drain(), other)
        for stream in ("first", "second", "third"):
            self.change("undelete", stream)
        self.assertEqual(sorted(self.drain()), kept)


class FatalEventTest(GroupIsolationCase):
    def run_worker(self, member, fatal):
        """Runs four handlers at once, and dies without a report if one of them gets the fatal event."""
        leases = [self.fetch(member=member, limit=1) for _ in range(4)]
        for lease, positions in leases if all(fatal not in positions for _, positions in leases) else ():
            self.ack(lease, positions)

    def test_an_event_that_kills_its_worker_is_parked_alone(self):
        for attempts in (1, 3):
            self.name_group()
            self.put(max_attempts=attempts, retry_ms=0, lease_ms=LONG_MS)
            fatal = [self.write(stream)[0] for stream in "abcd"][1]
            while self.counts()[1] > 0:
                self.put(lease_ms=LONG_MS)
                self.run_worker("worker", fatal)
                self.put(lease_ms=100)
                self.until(lambda: self.call("group_get")["leased"] == 0)
            self.assertEqual([parked["position"] for parked in self.call("group_get")["parked_events"]], [fatal])
