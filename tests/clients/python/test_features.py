"""Claims, required features and rejected handshakes, against a simulated node."""

import unittest

from simulated import Node, SimulatedIo, World

import annal
from annal import AsyncClient, new, query
from annal._connection._blocking import run


class ClaimingNode(Node):
    """Knows claims and checkpoint_wait, and answers a claim by a script."""

    def __init__(self, world, number):
        super().__init__(world, number)
        self.claims = []  # epochs to give; None: it is held
        self.asked = []
        self.released = []
        self.appended = []

    def hello(self, link, params):
        error, answer = super().hello(link, params)
        return error, {**answer, "features": ["claim", "checkpoint_wait"]}

    def claim(self, _link, params):
        self.asked.append((params["consumer"], params["holder"], self.world.now))
        epoch = self.claims.pop(0) if len(self.claims) > 1 else self.claims[0]
        if epoch is None:
            return self.refusal("CLAIM_HELD", holder="another", expires=0)
        return None, {"epoch": epoch, "position": 0, "expires": 0}

    def release(self, _link, params):
        self.released.append((params["consumer"], params["holder"]))
        return None, {}

    def checkpoint_get(self, _link, _params):
        return self.refusal("NOT_FOUND", what="checkpoint")

    def checkpoint_put(self, _link, params):
        return None, {"position": params["position"], "log_position": 0}

    def checkpoint_wait(self, _link, params):
        return None, {"position": params["position"] + 1, "head": 0}

    def append(self, link, params):
        self.appended.append(params)
        if "checkpoint" in params and params["checkpoint"]["epoch"] < self.epoch_now:
            return self.refusal("CHECKPOINT_CONFLICT", consumer="p", position=0, epoch=self.epoch_now)
        error, result = super().append(link, params)
        return error, result | {"checkpoint": params["checkpoint"]}

    epoch_now = 0


class FeaturesTest(unittest.TestCase):
    def client(self, kind):
        world = World(1, nodes=0)
        world.faulty = False
        node = world.leader = kind(world, 1)
        world.nodes = {node.address: node}
        url = "annal://" + node.address
        return world, node, AsyncClient(url, _io=lambda machine: SimulatedIo(world, machine))

    def process(self, store, inputs):
        """Until so many are handled."""
        handled = []

        @store.process("p", query())
        def handle(event):
            handled.append(event)
            if len(handled) == inputs:
                store.stop()
            return new("Out-1", "T")

        process = store._consumers["p"]
        process.begin()
        run(process.run())
        return handled

    def test_a_process_waits_for_its_claim_and_writes_with_its_epoch(self):
        world, node, store = self.client(ClaimingNode)
        node.claims = [None, None, 7]
        world.store(b"1" * 16)
        self.process(store, 1)
        self.assertEqual([consumer for consumer, _, _ in node.asked], ["p"] * 3)
        self.assertEqual(len({holder for _, holder, _ in node.asked}), 1)
        self.assertGreater(node.asked[2][2] - node.asked[0][2], 1)
        self.assertEqual(node.released, [node.asked[0][:2]])
        self.assertEqual(node.appended[0]["checkpoint"], {"consumer": "p", "position": 1, "epoch": 7, "if_position": 0})

    def test_fenced_by_a_later_claim_it_claims_anew(self):
        world, node, store = self.client(ClaimingNode)
        node.claims = [7, None, 9]
        node.epoch_now = 8
        world.store(b"1" * 16)
        self.process(store, 2)
        self.assertEqual([params["checkpoint"]["epoch"] for params in node.appended], [7, 9])

    def test_a_call_is_sent_only_if_the_node_lists_the_feature_that_it_needs(self):
        _, node, store = self.client(ClaimingNode)
        node.claims = [7]
        request = {"consumer": "p", "holder": "h"}
        with self.assertRaisesRegex(annal.Unsupported, "does not support 'telepathy', so the request was not sent"):
            run(store.call("claim", request, needs="telepathy"))
        self.assertEqual(node.asked, [])
        self.assertEqual(run(store.call("claim", request, needs="claim"))["epoch"], 7)

    def test_whom_nodes_do_not_let_in_is_told_at_once(self):
        class Closed(ClaimingNode):
            def hello(self, _link, _params):
                return self.refusal("ACCESS_DENIED")

        world, _, store = self.client(Closed)
        begun = world.now
        for call in (store.head(), store.follow().__anext__()):
            with self.assertRaises(annal.AnnalError) as refused:
                run(call)
            self.assertEqual(refused.exception.code, "ACCESS_DENIED")
        self.assertLess(world.now - begun, 0.5)

    def test_waiting_for_a_checkpoint_is_left_to_the_node(self):
        _, _, store = self.client(ClaimingNode)
        self.assertEqual(run(store.checkpoint_wait("report", 4)), 5)


if __name__ == "__main__":
    unittest.main()
