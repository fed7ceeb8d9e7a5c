"""Appends through a node that is not the leader, while the leader is struck: with ids they have their answer from
the next leader, in order and once; without, their outcome is unknown."""

import time
import unittest

from annal_rpc import RpcError, event
from case import STEADY_LEADER, OwnCase

COUNT = 20
PATIENCE_MS = 30000  # more than an election takes on any machine


class ForwardTest(OwnCase):
    def setUp(self):
        super().setUp()
        self.cluster.wait_writable()
        self.leader = self.cluster.leader()
        self.follower = self.cluster.followers()[0]
        self.client = self.connect(self.follower)
        self.stream = self.new_stream()
        self.append(self.client, self.stream)  # the connection to the leader is there
        self.forwarded = self.follower.call("stats")["forwarded"]

    def begin(self, version, events):
        return self.client.begin(
            "append", {"stream": self.stream, "expected_version": version, "events": events,
                       "timeout_ms": PATIENCE_MS}
        )

    def begin_many(self):
        sent = [event(data=b"%d" % number) for number in range(COUNT)]
        return sent, [self.begin(1 + number, [one]) for number, one in enumerate(sent)]

    def assert_stored(self, sent, pending):
        """Each is answered as it was meant, and is there once."""
        answers = [one.wait(PATIENCE_MS / 1000 + 5) for one in pending]
        self.assertEqual([answer["version"] for answer in answers], list(range(2, COUNT + 2)))
        events = self.read(self.client, self.stream, consistency="linearizable")["events"]
        self.assertEqual([one[3] for one in events[1:]], [one["id"] for one in sent])

    def again(self):
        return self.follower.call("stats")["forwarded_again"]

    def wait_sent_on(self, count):
        """So many requests more than before are on their way to the leader."""
        self.until(lambda: self.follower.call("stats")["forwarded"] >= self.forwarded + count)

    def times_led(self):
        return self.follower.log_text().count("this node is the leader")

    def test_frozen_leader(self):
        led = self.times_led()
        self.leader.pause()
        self.addCleanup(self.leader.resume)
        sent, pending = self.begin_many()
        begun = time.monotonic()
        self.assert_stored(sent, pending)
        # It would have been waited for as long as the clients do.
        self.assertLess(time.monotonic() - begun, PATIENCE_MS / 1000 - 5)
        if self.times_led() == led:  # else it may have taken them itself
            self.assertGreater(self.again(), 0)
        self.leader.resume()
        self.cluster.wait_converged()
        self.assertEqual(self.read(self.client, self.stream)["version"], COUNT + 1)

    def test_killed_leader(self):
        sent, pending = self.begin_many()
        self.leader.kill()
        self.assert_stored(sent, pending)
        self.leader.restart()
        self.cluster.wait_converged()

    def test_leader_killed_while_it_is_frozen(self):
        """Sent for certain, and answered for certain not."""
        self.leader.pause()
        sent, pending = self.begin_many()
        self.wait_sent_on(COUNT)
        self.leader.kill()
        self.assert_stored(sent, pending)

    def test_a_leader_proposes_nothing_meant_for_another_term(self):
        """However late it reads it: whoever sent it may have asked the leader of a later term since."""
        term = self.leader.call("cluster_status")["term"]
        client = self.connect(self.leader)
        for meant, taken in ((term + 1, False), (term - 1, False), (term, True)):
            params = {"stream": self.stream, "events": [event()], "forward": False, "forward_turn": 0,
                      "forward_term": meant}
            if taken:
                self.assertEqual(client.call("append", params)["version"], 2)
            else:
                self.assert_error("NOT_LEADER", client, "append", params)

    def test_refusal_by_the_next_leader(self):
        self.leader.pause()
        self.addCleanup(self.leader.resume)
        first, refused = self.begin(1, [event()]), self.begin(7, [event()])
        self.assertEqual(first.wait(PATIENCE_MS / 1000 + 5)["version"], 2)
        with self.assertRaises(RpcError) as caught:
            refused.wait(PATIENCE_MS / 1000 + 5)
        self.assertEqual(caught.exception.code, "WRONG_EXPECTED_VERSION")
        self.assertEqual(caught.exception.fields["violations"][0]["actual"], 2)

    def test_without_ids_the_outcome_is_unknown(self):
        self.leader.pause()
        anonymous = self.begin(1, [{"type": "T", "data": b""}])
        named = self.begin("any", [event()])
        self.wait_sent_on(2)
        self.leader.kill()
        with self.assertRaises(RpcError) as caught:
            anonymous.wait(PATIENCE_MS / 1000 + 5)
        self.assertEqual(caught.exception.fields.get("outcome"), "unknown")
        self.assertIn(named.wait(60)["version"], (2, 3))


class ResentAppendTest(OwnCase):
    settings = (*STEADY_LEADER, "max-event=1K")

    def test_an_append_that_the_next_leader_finds_invalid_may_be_stored(self):
        """The previous leader may have had a later clock or a larger limit. One follower is elected, one forwards."""
        self.cluster.wait_writable()
        leader, followers = self.cluster.leader(), self.cluster.followers()
        clients = [self.connect(node) for node in followers]
        future = {"stream": "Order-1", "events": [event()], "created": time.time_ns() + 3600 * 10**9}
        large = {"stream": "Order-1", "events": [event(data=bytes(2000))]}
        for client in clients:
            self.append(client, "Order-1")
        before = {node: node.call("stats")["forwarded"] for node in followers}
        leader.pause()
        pending = [
            client.begin("append", {**params, "timeout_ms": PATIENCE_MS})
            for params in (future, large)
            for client in clients
        ]
        self.until(lambda: all(node.call("stats")["forwarded"] >= count + 2 for node, count in before.items()))
        leader.kill()
        for one in pending:
            with self.assertRaises(RpcError) as caught:
                one.wait(PATIENCE_MS / 1000 + 5)
            self.assertEqual((caught.exception.code, caught.exception.fields.get("outcome")), ("TIMEOUT", "unknown"))
        for client in clients:
            self.assert_error("INVALID_ARGUMENT", client, "append", {**future, "timeout_ms": PATIENCE_MS})
            self.assert_error("TOO_LARGE", client, "append", {**large, "timeout_ms": PATIENCE_MS})


if __name__ == "__main__":
    unittest.main()
