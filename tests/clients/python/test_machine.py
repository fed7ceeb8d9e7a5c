"""What must hold of calls and subscriptions whatever nodes and connections do; many seeds of a simulated cluster."""

import os
import unittest
from unittest import mock

import msgpack
from simulated import Node, World

from annal._connection._node import Call
from annal._connection._subscription import Subscription

SEEDS = int(os.environ.get("SEEDS", "60"))


def append(number, timeout):
    event = {"id": number.to_bytes(16, "big"), "type": "T", "data": b""}
    request = {"writes": [{"stream": "S", "events": [event]}]}
    return Call("append", request, timeout, to_leader=True, has_ids=True)


def spoil(dice, value, parts):
    """The same with another part somewhere in it."""
    if dice.random() < 0.2 or not isinstance(value, (list, dict)) or not value:
        return dice.choice(parts)
    place = dice.choice(list(value) if isinstance(value, dict) else range(len(value)))
    changed = value.copy()
    changed[place] = spoil(dice, value[place], parts)
    return changed


class RandomFaultsTest(unittest.TestCase):
    def play(self, world):
        """Appends and a follower while nodes are struck; then peace, and everything ends."""
        machine = world.machine
        subscription = Subscription(machine, {"query": "all"}, 0)
        followed, calls = [], []
        for number in range(1, 61):
            call = append(number, world.dice.choice((0.5, 3.0, 20.0)))
            call.wake = lambda call=call: setattr(call, "last_error", world.now)  # when it ended
            machine.now = world.now
            machine.start(call)
            calls.append(call)
            if world.dice.random() < 0.1:
                world.strike()
            world.run(world.dice.random() * 0.2)
            self.take(subscription, followed)
        world.faulty = False
        world.run(30)
        self.take(subscription, followed)
        return calls, followed

    def take(self, subscription, followed):
        while batch := subscription.take():
            followed += [event.id.bytes for event in batch]

    def check(self, seed):
        world = World(seed)
        calls, followed = self.play(world)
        for call in calls:
            self.assertTrue(call.done)
            self.assertLessEqual(call.last_error, call.deadline + 0.01, "ended by its deadline")
            stored = call.params["writes"][0]["events"][0]["id"] in world.log
            if call.error is None:
                self.assertTrue(stored, "confirmed is stored")
            elif not call.error.outcome_unknown:
                self.assertFalse(stored, f"refused for certain is not stored: {call.error!r}")
        self.assertEqual(followed, world.log, "every event once, in order")
        self.assertGreater(sum(call.error is None for call in calls), 10)

    def test_calls_end_once_and_tell_the_truth_and_followers_miss_nothing(self):
        for seed in range(SEEDS):
            with self.subTest(seed=seed):
                self.check(seed)


class CalmTest(unittest.TestCase):
    def start(self, world, call):
        world.machine.now = world.now
        world.machine.start(call)

    def calm(self, **options):
        world = World(1, **options)
        world.faulty = False
        return world

    def test_a_frozen_leader_is_left_after_two_seconds(self):
        world = self.calm()
        self.start(world, append(1, 5))
        world.run(0.1)
        world.leader.frozen = True
        call = append(2, 10)
        self.start(world, call)
        world.leader = list(world.nodes.values())[1]
        world.run(2.5)
        self.assertIsNone(call.error)
        self.assertEqual(len(world.log), 2)

    def test_whoever_looks_away_does_not_take_that_for_silence(self):
        world = self.calm(nodes=1)
        call = append(1, 5)
        self.start(world, call)
        world.run(0.009)
        world.now += 60  # the program did something else, and the answer came meanwhile
        world.run(0.1)
        self.assertTrue(call.done)
        self.assertIsNone(call.error)

    def test_whatever_bytes_a_node_sends_break_its_connection_at_most(self):
        event = [7, 1, 0, b"i" * 16, "S", "T", b"{}", b"", ["x:1"]]
        messages = (
            [1, 0, None, {"server": "annal", "protocol": 1, "cluster": "sim", "max_level": 21, "limits": {}}],
            [1, 2, None, {"head": 5, "position": 7, "events": [event], "end": True}],
            [1, 2, {"code": "NOT_LEADER", "leader": "10.0.0.2:7001", "events": [event], "retry_after_ms": 5}, None],
            [2, "events", [1, [event], 7]],
            [2, "caught_up", [1, 7]],
            [2, "dropped", [1, {"code": "SHUTTING_DOWN", "message": ""}, 7]],
            [2, "error", [{"code": "TOO_LARGE", "message": "bye"}]],
        )
        parts = (None, 0, -1, 1 << 63, "x", b"\xff", [], {}, [[]], {"code": 1}, 1.5, True)
        for seed in range(400):
            world = World(seed)
            world.faulty = False
            Subscription(world.machine, {"query": "all"}, 0)
            self.start(world, append(1, 1))
            world.run(world.dice.choice((0.003, 0.005, 0.05)))
            with self.subTest(seed=seed):
                message = spoil(world.dice, world.dice.choice(messages), parts)
                for link in list(world.links):
                    world.machine.received(link, msgpack.packb(message, use_bin_type=True))
                world.run(3)

    def test_a_write_of_any_method_asks_not_to_be_forwarded(self):
        for params, to_leader, expected in ({}, True, False), ({"forward": True}, True, True), ({}, False, None):
            world = self.calm(nodes=1)
            with mock.patch.object(Node, "newer_method", create=True, return_value=(None, {})) as handler:
                self.start(world, Call("newer_method", params, 5, to_leader=to_leader))
                world.run(1)
            self.assertIs(handler.call_args.args[1].get("forward"), expected)

    def test_a_message_that_is_none_ends_the_connection(self):
        world = self.calm(nodes=1)
        first, second = append(1, 5), append(2, 5)
        self.start(world, first)
        world.run(0.1)
        for garbage in (b"\x01", b"\x90", b"\x93\x01\x02\x03", b"\xc1", b"\xa3abc"):
            [link] = world.links
            world.machine.received(link, garbage)
            self.assertTrue(link.closed, garbage)
            world.run(1)
            self.start(world, call := append(3, 5))
            world.run(1)
            self.assertIsNone(call.error)
        self.start(world, second)
        world.run(1)
        self.assertIsNone(second.error)


if __name__ == "__main__":
    unittest.main()
