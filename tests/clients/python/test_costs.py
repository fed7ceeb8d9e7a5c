"""A read takes few round trips, and idle threads and subscriptions take no part in other calls."""

import threading
from unittest import mock

from simulated import World
from support import PATIENCE, NodeCase, in_thread

from annal import new
from annal._connection._machine import Machine
from annal._connection._subscription import Subscription


class CostTest(NodeCase):
    def test_a_long_read_takes_few_round_trips(self):
        for _ in range(5):
            self.store.append([new(self.stream, "T") for _ in range(10000)])
        with mock.patch.object(Machine, "start", autospec=True, side_effect=Machine.start) as start:
            self.assertEqual(sum(1 for _ in self.store.read(self.stream)), 50000)
        self.assertLessEqual(start.call_count, 8)

    def test_a_long_decision_takes_few_round_trips(self):
        for count in 10000, 4000:
            self.store.append([new(self.stream, "T") for _ in range(count)])
        seen = []

        def decision(events):
            seen.extend(event.version for event in events)
            return new(self.stream, "T")

        with mock.patch.object(self.store._client, "_read", wraps=self.store._client._read) as reads:
            self.store.decide(self.query, decision)
        self.assertEqual((seen, reads.call_count), ([*range(1, 14001)], 3))

    def test_pages_grow_only_as_far_as_earlier_pages_have_tried_the_link(self):
        self.store.append([new(self.stream, "T") for _ in range(1000)])
        self.store.append([new(self.stream, "T", "x" * 100_000) for _ in range(30)])
        client = self.store._client
        with mock.patch.object(client, "_events_on_demand", wraps=client._events_on_demand) as pages:
            self.assertEqual(sum(1 for _ in self.store.read(self.stream, timeout=3600)), 1030)
        self.assertEqual([len(call.args[0]["events"]) for call in pages.call_args_list], [1000, 2, 10, 18])

    def test_a_call_wakes_no_thread_that_waits_for_something_else(self):
        waiting = [in_thread(lambda: self.store.checkpoint_wait(self.name, 1)) for _ in range(30)]
        self.until(lambda: len(self.store._client._io._sleepers) >= 29)
        waits, wait = [], threading.Condition.wait

        def counted(condition, timeout=None):
            waits.append(condition)
            return wait(condition, timeout)

        with mock.patch.object(threading.Condition, "wait", counted):
            for number in range(50):
                self.append(number)
        self.assertLessEqual(len(waits), 100)
        self.store.checkpoint_put(self.name, 1)
        self.assertEqual([one.result(PATIENCE) for one in waiting], [1] * 30)

    def test_a_turn_does_not_visit_idle_subscriptions(self):
        world = World(1)
        world.faulty = False
        for _ in range(20):
            Subscription(world.machine, {"query": "all"}, 0)
        world.run(1)
        with mock.patch.object(Subscription, "work", autospec=True, side_effect=Subscription.work) as work:
            for _ in range(50):
                world.machine.work()
        self.assertLessEqual(work.call_count, 20)

    def test_a_learned_address_must_have_the_same_cluster_id(self):
        machine = World(1).machine
        machine.store = "first"
        hello = {"server": "annal", "protocol": 1, "cluster": "sim", "cluster_id": "second"}
        self.assertIn("second", machine.examine("127.0.0.9:7001", None, hello))
        self.assertEqual(machine.examine(machine.address.nodes[0], None, hello), "")
