"""The rule for choosing a node, in virtual time. typescript/choice.test.js has the same cases."""

import itertools
import unittest

import simulated

from annal._connection._address import Address
from annal._connection._machine import Machine
from annal._connection._node import Call
from annal._connection._subscription import Subscription


class Node(simulated.Node):
    """Also has a path, which can be long or drop packets, and a state to report."""

    delay, mtu, state = 0.002, 1 << 20, None

    def status(self):
        members = [address for address in self.world.nodes if address != self.address]
        return super().hello(None, None)[1] | {"other_members": members} | (self.state or {})

    def hello(self, _link, _params):
        self.world.handshakes += 1
        return self.refusal("NO_LEADER") if self.world.leader is None else (None, self.status())

    def ping(self, _link, params):
        return None, self.status() | params

    def read(self, _link, _params):
        return None, {"node": self.number}

    def append(self, link, params):
        error, result = super().append(link, params)
        return error, result and result | {"node": self.number}


class World(simulated.World):
    def __init__(self, listed=(1, 2, 3), **options):
        super().__init__(1)
        self.faulty, self.handshakes, self.stuck, self.ids = False, 0, set(), itertools.count()
        self.at = {number: Node(self, number) for number in (1, 2, 3)}
        self.nodes, self.leader = {node.address: node for node in self.at.values()}, self.at[1]
        self.machine = Machine(Address(tuple(self.at[number].address for number in listed), **options))

    def connect(self, link):
        if (node := self.nodes[link.address]).mtu:
            self.after(node.delay, lambda: simulated.World.connect(self, link))

    def deliver(self, link, data):
        if len(data) > (node := self.nodes[link.address]).mtu:
            self.stuck.add(link)
        if link not in self.stuck:
            self.after(node.delay, lambda: simulated.World.deliver(self, link, data))

    def start(self, method, timeout=5):
        event = {"id": next(self.ids).to_bytes(16, "big"), "data": bytes(2000)}
        call = Call(method, {"writes": [{"events": [event]}]}, timeout, to_leader=method == "append")
        self.machine.now = self.now
        self.machine.start(call)
        return call

    def repeat(self, method, seconds):
        """Returns the duration and the node of each call."""
        end, durations, nodes = self.now + seconds, [], []
        while self.now < end:
            began, call = self.now, self.start(method)
            while not call.done:
                self.run(0.01)
            assert call.error is None, call.error
            durations.append(self.now - began)
            nodes.append(call.result["node"])
            self.run(0.1)
        return durations, nodes


class ChoiceTest(unittest.TestCase):
    def test_only_one_call_waits_for_an_unreachable_leader_which_is_used_again_later(self):
        for mtu, method in itertools.product((0, 1400), ("append", "read")):
            world = World()
            world.repeat(method, 1)
            world.leader.mtu = mtu
            (first, *later), _ = world.repeat(method, 40)
            self.assertLess(first, 2.5)
            self.assertLess(max(later), 0.05)
            del world.leader.mtu
            self.assertEqual(world.repeat(method, 6)[1][-1], 1)

    def test_a_client_that_reaches_one_follower_writes_through_it(self):
        world = World(listed=[2])
        world.at[1].mtu = world.at[3].mtu = 0
        (first, *later), _ = world.repeat("append", 20)
        self.assertLess(first, 0.4)
        self.assertLess(max(later), 0.05)

    def test_a_distant_leader_gets_every_read_and_the_later_writes(self):
        for method, since in ("read", 0), ("append", 4):
            world = World(listed=[2])
            world.leader.delay = 0.3
            self.assertEqual(set(world.repeat(method, 5)[1][since:]), {1})

    def test_pipelined_appends_keep_their_order_when_the_leader_returns(self):
        world = World(listed=[2])
        world.leader.mtu, world.at[2].delay, calls = 0, 0.1, []
        for step in range(600):
            world.leader.mtu = 0 if step < 300 else Node.mtu
            calls.append(world.start("append"))
            world.run(0.01)
        world.run(1)
        self.assertEqual((calls[0].result["node"], calls[-1].result["node"]), (2, 1))
        self.assertEqual([call.result["position"] for call in calls], list(range(1, 601)))

    def test_pipelined_appends_keep_their_order_while_the_leader_refuses_connections(self):
        world = World(listed=[2])
        world.at[1].down = world.at[3].down = True
        world.repeat("append", 2)
        world.at[2].delay, calls = 0.02, []
        for _ in range(600):
            calls.append(world.start("append"))
            world.run(0.01)
        world.run(1)
        positions = [call.result["position"] for call in calls]
        self.assertEqual(positions, sorted(positions))

    def test_readers_leave_a_node_without_new_events(self):
        for state in {"stalled": "no_leader"}, {"stalled": "behind"}, {"spare": True}:
            for read_from, follow in itertools.product(("leader", "follower", "any"), (True, False)):
                world = World(read_from=read_from, follow=follow)
                used = world.repeat("read", 1)[1][-1]
                world.at[used].state = state
                world.run(1)
                self.assertNotIn(used, world.repeat("read", 10)[1], (state, read_from))

    def test_a_second_connection_gets_past_a_stalled_node_behind_a_balancer(self):
        for follow in True, False:
            world = World(listed=[2], follow=follow)
            world.at[1].mtu = world.at[3].mtu = 0
            world.repeat("read", 1)
            balancer, first = world.at[2], world.machine.nodes[0].link
            balancer.state = {"stalled": "no_leader"}
            balancer.read = lambda link, _, first=first: (None, {"node": "stale" if link is first else "current"})
            self.assertEqual(set(world.repeat("read", 60)[1]), {"stale"})
            self.assertLess(world.handshakes, 45)
            balancer.state = {"node_id": 9}
            balancer.ping = lambda link, params, first=first: (
                None,
                params | {"stalled": link is first and "no_leader"},
            )
            world.repeat("read", 4)
            self.assertEqual(set(world.repeat("read", 10)[1]), {"current"})

    def test_a_second_connection_that_is_rejected_or_reaches_another_store_changes_nothing(self):
        for is_rejected in True, False:
            world = World(listed=[2], follow=False)
            balancer = world.at[2]
            balancer.state = {"cluster_id": "old", "stalled": "no_leader"}
            world.repeat("read", 1)
            handshakes = world.handshakes
            balancer.ping = lambda _, params: (None, params | {"stalled": "no_leader"})
            balancer.state = {"cluster_id": "restored", "node_id": 9}
            if is_rejected:
                world.leader, balancer.refusal = None, lambda _: ({"code": "UNAUTHENTICATED"}, None)
            world.repeat("read", 10)
            self.assertGreater(world.handshakes, handshakes)
            self.assertEqual(world.machine.store, "old")

    def test_a_passing_stall_leaves_one_connection_and_delays_no_call(self):
        for tenths, read_from in itertools.product(range(10, 30), ("leader", "any")):
            world = World(listed=[2], follow=False, read_from=read_from)
            world.at[2].delay, world.at[2].state = 0.1, {"stalled": "behind"}
            self.assertLess(max(world.repeat("read", tenths / 10)[0]), 0.4)
            world.at[2].state = None
            world.repeat("read", 3)
            handshakes = world.handshakes
            world.repeat("read", 5)
            self.assertEqual(world.handshakes, 1 if read_from == "any" else handshakes)
            self.assertEqual(sum(node.link is not None for node in world.machine.nodes), 1)

    def test_a_leader_is_found_again_through_the_second_connection(self):
        world = World(listed=[1])
        world.repeat("append", 1)
        first = world.machine.nodes[0]
        world.machine.add_twin(first)
        first.failed("a restart")
        first.twin.connect()
        world.run(1)
        first.twin.probe()
        world.run(1)
        for number in 2, 1:
            world.leader = world.at[number]
            world.machine.current = 1
            world.repeat("append", 2)
            self.assertEqual(world.repeat("read", 2)[1][-1], number)

    def test_local_reads_continue_while_no_node_has_a_leader(self):
        world = World()
        world.at[2].mtu = world.at[3].mtu = 0
        world.at[1].state = {"stalled": "no_leader", "role": "follower", "leader": None}
        hurried = world.start("read", timeout=0.2)
        (first, *later), _ = world.repeat("read", 20)
        self.assertEqual(hurried.result, {"node": 1})
        self.assertLess(first, 0.3)
        self.assertLess(max(later), 0.05)

    def test_a_stalled_node_serves_reads_that_the_others_reject(self):
        world = World()
        world.at[1].state = {"stalled": "no_leader"}
        world.at[2].read = world.at[3].read = lambda *_: world.at[2].refusal("NOT_READY")
        self.assertLess(max(world.repeat("read", 5)[0]), 0.2)

    def test_a_deposed_leader_is_not_asked_to_forward_during_the_election(self):
        world = World()
        world.repeat("append", 1)
        old, forwards = world.leader, []
        old.append = lambda _, params: forwards.append(params.get("forward")) or old.refusal("NOT_LEADER")
        for node in world.at[2], world.at[3]:
            node.append = lambda *_: old.refusal("NOT_LEADER", leader=old.address)
        world.start("append")
        world.run(1)
        self.assertEqual(forwards[:3], [False] * 3)

    def test_forgotten_connections_time_out_together(self):
        world = World()
        for node in world.at.values():
            world.leader = node
            world.repeat("append", 1)
        world.run(60)
        self.assertEqual(len(world.links), 3)
        world.stuck |= world.links
        self.assertLess(max(world.repeat("append", 5)[0]), 2.5)

    def test_handshakes_get_longer_when_all_nodes_are_slow_to_complete_them(self):
        world = World()
        deliver = world.deliver
        world.deliver = lambda link, data: world.after(4 * (b"hello" in data), lambda: deliver(link, data))
        call = world.start("append", 30)
        world.run(8)
        self.assertEqual((call.done, call.error), (True, None))

    def test_handshakes_back_off_in_an_outage_but_not_in_an_election(self):
        for seconds, recovery in (2, 0.9), (60, 3.6):
            world = World()
            world.leader, call = None, world.start("append", 100)
            Subscription(world.machine, {"query": "all"}, 0)
            world.run(seconds)
            world.leader = world.at[2]
            self.assertLess(world.handshakes, 150)
            world.run(recovery)
            self.assertEqual((call.done, call.error), (True, None))
