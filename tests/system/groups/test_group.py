"""Consumer groups, through the protocol."""

import itertools
import socket
import threading

from annal_rpc import ConnectionLost, NoAnswer, RpcError, event
from case import OwnCase, SharedCase

_leases = itertools.count(1)


class GroupCalls:
    """Calls for the group `self.group`, which consumes the category `self.category`."""

    def name_group(self):
        self.group = self.new_stream("group")
        self.category = self.group.replace("-", "_")

    def put(self, **options):
        return self.call("group_put", query=[{"categories": [self.category]}], **options)

    def call(self, method, connection=None, **params):
        return (connection or self.client).call(method, {"group": self.group, "timeout_ms": 30000, **params}, 40)

    def write(self, stream, count=1, **fields):
        events = [event(**fields) for _ in range(count)]
        result, _ = self.append(self.client, f"{self.category}-{stream}", events=events)
        return list(range(result["first_position"], result["first_position"] + count))

    def fetch(self, connection=None, **params):
        lease = f"lease {next(_leases)}"
        result = self.call("group_fetch", connection, lease=lease, **params)
        self.last = result
        return lease, [delivered[0] for delivered in result["events"]]

    def ack(self, lease, positions=(), **params):
        return self.call("group_ack", lease=lease, positions=list(positions), **params)

    def output(self, lease, positions, sent=None):
        return {
            "stream": f"Out-{self.group}",
            "events": [sent or event()],
            "ack": {"group": self.group, "lease": lease, "positions": positions},
        }

    def rejected(self, code, method, fields=None, **params):
        return self.assert_error(code, self.client, method, {"group": self.group, **params}, **(fields or {}))


class GroupTest(GroupCalls, SharedCase):
    def setUp(self):
        super().setUp()
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()

    def test_keep_returns_the_other_keys_without_counting_an_attempt(self):
        a, b, c = self.write("a", 2), self.write("b", 2), self.write("c")
        self.put(lease_ms=600_000)
        first, _ = self.fetch()
        self.assertEqual(self.ack(first, b[:1], keep=a[:1]), {"stale": [], "held": 2})
        second, positions = self.fetch()
        self.assertEqual((positions, self.last["attempts"]), (b[1:] + c, [1, 1]))
        self.assertEqual(self.ack(first, keep=None)["held"], 2)
        self.assertEqual(self.ack(first, keep=c)["held"], 0)  # another lease holds that event
        self.assertEqual(self.ack(second, renew=True)["held"], 2)
        self.assertEqual(self.fetch()[1], a)
        self.rejected("INVALID_ARGUMENT", "group_ack", {"argument": "keep"}, lease=first, keep=[0])
        self.rejected("INVALID_ARGUMENT", "group_ack", {"argument": "stopped"}, lease=first, stopped="x" * 201)

    def test_a_key_is_with_one_lease_and_acknowledged_in_order(self):
        a, b = self.write("a", 3), self.write("b", 2)
        self.put()
        first, positions = self.fetch(limit=2)
        self.assertEqual((positions, self.last["attempts"], len(set(self.last["keys"]))), (a[:2], [1, 1], 1))
        second, positions = self.fetch()
        self.assertEqual(positions, b)
        self.assertEqual(self.fetch()[1], [])
        self.rejected("INVALID_ARGUMENT", "group_ack", {"argument": "positions"}, lease=first, positions=[a[1]])
        self.assertEqual(self.ack(first, [a[0], b[0]]), {"stale": [b[0]], "held": 1})
        self.assertEqual(self.ack(first, a[:2]), {"stale": [a[0]], "held": 0})
        self.ack(second, release=True)
        self.assertEqual((self.fetch()[1], self.last["attempts"]), ([a[2], *b], [1, 1, 1]))
        status = self.call("group_get")
        self.assertEqual((status["floor"], status["leased"], status["waiting"]), (a[1], 3, 0))

    def test_a_failing_event_is_retried_alone_and_then_parked(self):
        a, b = self.write("a", 2), self.write("b")
        self.put(max_attempts=2, retry_ms=0)
        lease, _ = self.fetch()
        self.assertEqual(self.ack(lease, failed=[{"position": a[0]}], release=True)["held"], 0)
        lease, positions = self.fetch()
        self.assertEqual((positions, self.last["attempts"]), ([a[0]], [2]))
        self.ack(lease, failed=[{"position": a[0], "reason": "KeyError"}])
        self.assertEqual(self.fetch()[1], b)
        parked = self.call("group_get")["parked_events"]
        self.assertEqual(parked, [{"position": a[0], "attempts": 2, "reason": "KeyError"}])
        self.assertEqual(self.call("group_unpark", positions=[a[0], b[0]], skip=True), {"count": 1})
        self.assertEqual(self.fetch()[1], [a[1]])

    def test_a_parked_stream_does_not_block_others_however_long_it_is(self):
        blocked = [*self.write("blocked", 10_000), *self.write("blocked", 10_000)]
        other = self.write("other")
        self.put()
        lease, _ = self.fetch(limit=1)
        self.ack(lease, failed=[{"position": blocked[0], "park": True}])
        lease, positions = self.fetch()
        self.assertEqual(positions, other)
        self.ack(lease, other)
        self.call("group_unpark")
        handled = []
        while (fetched := self.fetch(limit=1000))[1]:
            self.ack(*fetched)
            handled += fetched[1]
        self.assertEqual(handled, blocked)

    def test_an_expired_lease_counts_an_attempt_and_cannot_produce_output(self):
        a = self.write("a")
        self.put(lease_ms=100, retry_ms=0)
        expired, _ = self.fetch()
        self.assertEqual((self.fetch(wait_ms=10_000)[1], self.last["attempts"]), (a, [2]))
        self.assert_error("LEASE_LOST", self.client, "append", self.output(expired, a), lease=expired)
        self.assert_error("STREAM_NOT_FOUND", self.connect(), "read_stream", {"stream": f"Out-{self.group}"})

    def test_an_append_acknowledges_its_input_once(self):
        a = self.write("a", 2)
        self.put()
        lease, _ = self.fetch()
        self.assert_error(
            "INVALID_ARGUMENT", self.client, "append", self.output(lease, a[1:]), argument="ack.positions"
        )
        self.assert_error(
            "WRONG_EXPECTED_VERSION", self.client, "append", {**self.output(lease, a), "expected_version": 5}
        )
        sent = event()
        result = self.client.call("append", self.output(lease, a[:1], sent))
        self.assertEqual((result["duplicate"], "checkpoint" in result), (False, False))
        self.assertTrue(self.client.call("append", self.output(lease, a[:1], sent))["duplicate"])
        self.assert_error("LEASE_LOST", self.client, "append", self.output(lease, a[:1]))
        self.assertTrue(self.client.call("append", self.output(lease, a[1:], sent))["duplicate"])
        self.assertEqual(self.ack(lease), {"stale": [], "held": 0})

    def test_a_waiting_fetch_gets_new_events_and_ends_with_its_client(self):
        self.put()
        for node in (self.leader, self.cluster.followers()[0]):
            leaving = self.connect(node)
            params = {"group": self.group, "lease": "waits", "wait_ms": 10_000, "timeout_ms": 60_000}
            waiting = leaving.begin("group_fetch", params)
            leaving.call("group_get", {"group": self.group})
            leaving.socket.shutdown(socket.SHUT_WR)
            self.assertEqual(waiting.wait()["events"], [])
            a = self.write("a")
            lease, positions = self.fetch(wait_ms=10_000)
            self.assertEqual((positions, self.last["attempts"]), (a, [1]))
            self.ack(lease, a)

    def test_keys_by_tag_span_streams(self):
        first, second = self.write("a", tags=["x", "customer:1"]), self.write("b", tags=["customer:1"])
        untagged = self.write("a", 2)
        self.put(key={"tag": "customer:"})
        self.assertEqual([self.fetch(limit=1)[1] for _ in range(4)], [first, untagged[:1], untagged[1:], []])
        self.assertEqual(self.call("group_get")["floor"], first[0] - 1)
        self.assertLess(first, second)

    def test_deleted_events_are_dropped_and_erased_ones_arrive_empty(self):
        self.put()
        self.write("a")
        b = self.write("b", data=b"secret")
        self.client.call("stream_delete", {"stream": f"{self.category}-a"})
        self.client.call("erase", {"positions": b})
        self.assertEqual((self.fetch()[1], self.last["erased"], self.last["events"][0][6]), (b, b, b""))

    def test_put_changes_options_and_resets_only_on_request(self):
        a = self.write("a")
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "query"})
        self.rejected("NOT_FOUND", "group_fetch", {"what": "group"}, lease="x")
        created = self.put(after="end", if_revision=0)
        self.assertEqual((created["revision"], self.put()), (1, created))
        (violation,) = self.rejected("WRONG_EXPECTED_VERSION", "group_put", if_revision=0)["violations"]
        self.assertEqual((violation["expected"], violation["actual"]), (0, 1))
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "key"}, key="none")
        self.assertEqual((self.call("group_put", max_attempts=3)["revision"], self.fetch()[1]), (2, []))
        self.call("group_put", reset=True)
        self.assertEqual((self.fetch()[1], self.call("group_get")["max_attempts"]), (a, 3))
        listed = self.client.call("group_list", {"prefix": self.group})
        self.assertEqual([group["query"] for group in listed["groups"]], [[{"categories": [self.category]}]])
        consumers = self.client.call("checkpoint_list", {"consistency": "linearizable"})["checkpoints"]
        self.assertEqual([one for one in consumers if self.group in one["consumer"]], [])
        self.call("group_delete")
        self.rejected("NOT_FOUND", "group_get")
        self.assertEqual((self.put()["revision"], self.fetch()[1]), (1, a))

    def test_the_order_of_a_querys_items_and_names_does_not_matter(self):
        created = self.call("group_put", query=[{"types": ["A", "B"]}, {"stream_prefix": "x"}])
        reordered = [{"stream_prefix": "x"}, {"types": ["B", "A", "B"]}]
        self.assertEqual(self.call("group_put", query=reordered)["revision"], created["revision"])
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "key"}, query=reordered, key="none")
        for other in (
            "all",
            reordered[:1],
            [*reordered, {"tags": ["A"]}],
            [{"types": ["A"]}, {"stream_prefix": "x"}],
            [{"types": ["A", "B"]}, {"stream_prefix": "y"}],
        ):
            self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "query"}, query=other)


class GroupFailoverTest(GroupCalls, OwnCase):
    def setUp(self):
        super().setUp()
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()

    def work(self, node, is_done):
        """Turns each event into one output, until is_done is set."""
        connection = None
        while not is_done.is_set():
            lease = f"lease {next(_leases)}"
            try:
                connection = connection or node.connect(connect_timeout=1)
                fetched = self.call("group_fetch", connection, lease=lease, limit=5, wait_ms=100)
                for delivered in fetched["events"]:
                    connection.call("append", self.output(lease, [delivered[0]], event(data=b"%d" % delivered[0])))
            except RpcError:
                pass
            except (ConnectionLost, NoAnswer, OSError):
                if connection is not None:
                    connection.close()
                connection = None
        if connection is not None:
            connection.close()

    def test_leases_attempts_and_parked_events_survive_the_leader(self):
        a, b, c = self.write("a", 2), self.write("b"), self.write("c")
        self.put(retry_ms=3_600_000, lease_ms=3_600_000)
        lease, _ = self.fetch(member="worker")
        self.client.call("append", self.output(lease, a[:1]))
        self.ack(lease, failed=[{"position": b[0]}, {"position": c[0], "park": True, "reason": "bad"}])
        before = self.call("group_get")
        self.cluster.leader().kill()
        self.cluster.wait_writable()
        after = self.call("group_get")
        self.assertEqual({**after, "lag_ms": 0}, {**before, "lag_ms": 0})
        self.assertEqual((self.fetch()[1], self.last["attempts"]), (b, [2]))
        self.assertEqual(self.ack(lease, a), {"stale": a[:1], "held": 0})

    def test_a_fetch_names_the_position_of_the_last_output_also_after_a_new_leader(self):
        def take_turn():
            lease, positions = self.fetch(limit=1, wait_ms=10_000)
            return self.last["log_position"], self.client.call("append", self.output(lease, positions))["position"]

        self.write("a", 3)
        self.put(lease_ms=3_600_000)
        _, output = take_turn()
        unrelated = self.write("b")[0]
        needed, next_output = take_turn()
        self.assertTrue(output <= needed < unrelated, (output, needed, unrelated))
        self.cluster.leader().kill()
        self.cluster.wait_writable()
        self.call("group_get")
        self.assertGreaterEqual(take_turn()[0], next_output)

    def test_a_stop_reason_survives_the_leader_until_the_next_fetch(self):
        def reason_after_failover():
            self.cluster.leader().call("cluster_transfer")
            return self.call("group_get", details=True)["details"].get("stopped")

        self.put()
        self.ack("stopped", stopped="A" * 200)
        self.assertEqual(reason_after_failover(), "A" * 200)
        self.fetch()
        self.assertIsNone(reason_after_failover())

    def test_each_input_has_one_output_in_order_while_leaders_are_killed(self):
        inputs = {number: self.write(number, 150) for number in range(20)}
        self.put(lease_ms=500, retry_ms=0, max_attempts=0)
        self.append(self.client, f"Out-{self.group}", events=[event(data=b"0")])
        is_done = threading.Event()
        workers = [threading.Thread(target=self.work, args=(node, is_done)) for node in self.cluster.nodes.values()]
        for worker in workers:
            worker.start()
            self.addCleanup(worker.join)
        self.addCleanup(is_done.set)

        def outputs():
            events = self.read(self.connect(), f"Out-{self.group}", limit=10_000)["events"][1:]
            return [int(stored[6]) for stored in events]

        for count in (700, 2000):
            self.until(lambda count=count: len(outputs()) >= count, seconds=120)
            leader = self.cluster.leader()
            leader.kill()
            leader.restart()
        self.until(lambda: len(outputs()) >= 3000, seconds=120)
        handled = outputs()
        self.assertEqual(len(handled), 3000)
        for positions in inputs.values():
            self.assertEqual([position for position in handled if position in positions], positions)
        is_done.set()
        for node in self.cluster.nodes.values():
            node.stop()
        for node in self.cluster.nodes.values():
            node.restart()
        self.cluster.wait_writable()
        self.client = self.connect()
        self.assertEqual(self.fetch()[1], [])
