"""An append does no work for subscriptions and waits that it does not concern, whatever their queries and options."""

import contextlib

from annal_rpc import event
from case import OwnCase
from grpc_client import STREAMS, Channel
from kurrent_case import read_options
from test_http2 import begin, read_until

IDLE, APPENDS = 200, 50
# The busy stream shares all but one part with each item.
ITEMS = {
    "streams": lambda number: {"streams": [f"Order-idle{number}"]},
    "prefix in the category": lambda number: {"stream_prefix": f"Order-idle{number}/"},
    "prefix and type": lambda number: {"stream_prefix": f"tenant{number}/", "types": ["Placed"]},
    "category and type": lambda number: {"categories": ["Order"], "types": [f"Type{number}"]},
    "type and category": lambda number: {"categories": [f"Other{number}"], "types": ["Placed"]},
    "stream and tag": lambda number: {"streams": ["Order-busy"], "tags": [f"tag{number}"]},
    "tags": lambda number: {"tags": ["shared", f"tag{number}"]},
}


class IdleTest(OwnCase):
    nodes = 1
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.until(lambda: self.stat("subscriptions") == 0)

    def stat(self, name):
        return self.client.call("stats")[name]

    def cost(self, name, stream="Order-busy"):
        """Returns how much the counter grows during the appends."""
        before = self.stat(name)
        for _ in range(APPENDS):
            self.append(self.client, stream, events=[{**event(), "type": "Placed", "tags": ["shared"]}])
        return self.stat(name) - before

    @contextlib.contextmanager
    def subscribed(self, item_of, **options):
        with self.cluster[1].connect() as connection:
            for number in range(IDLE):
                connection.call("subscribe", {"query": [item_of(number)], "after": "end", **options})
            self.assertEqual(self.stat("subscriptions_live"), IDLE)
            yield connection
        self.until(lambda: self.stat("subscriptions") == 0)

    def test_subscriptions_of_every_shape(self):
        for name, item_of in ITEMS.items():
            for options in ({}, {"life": True, "marks": True, "erased": "skip"}):
                with self.subTest(name, **options), self.subscribed(item_of, **options):
                    self.assertLessEqual(self.cost("subscription_checks"), 2 * APPENDS)

    def test_count_limits_and_deletions_of_other_streams(self):
        self.client.call("retention_put", {"stream": "Order-counted", "max_count": 2})
        with self.subscribed(ITEMS["streams"], life=True):
            self.assertEqual(self.cost("subscription_checks", "Order-counted"), 0)
            before = self.stat("subscription_checks")
            self.client.call("stream_delete", {"stream": "Order-counted"})
            self.assertEqual(self.stat("subscription_checks"), before)
            self.assertGreater(self.cost("subscription_checks", "Order-idle7"), 0)

    def test_grpc_subscriptions_and_event_streams(self):
        channel = Channel.to(self.cluster[1])
        self.addCleanup(channel.close)
        for number in range(IDLE):
            call = channel.call(STREAMS + "Read", "ReadReq", "ReadResp")
            call.send({"options": {**read_options(f"Order-idle{number}", "end"), "subscription": {}}}, last=True)
            call.receive()
            call = begin(channel, "GET", f"/v1/subscribe?stream=Order-idle{number}&life=true&after=end")
            read_until(call, lambda call=call: call.data)
        self.until(lambda: self.stat("subscriptions_live") == 2 * IDLE)
        self.assertEqual(self.cost("subscription_checks"), 0)

    def test_waits_for_stalled_and_missing_consumers(self):
        connection, last = self.connect(), self.append(self.client, "Order-busy")[0]["position"]
        consumers = [f"stalled{number}" for number in range(10)]
        for consumer in consumers:
            self.client.call("checkpoint_put", {"consumer": consumer, "position": last - 1, "epoch": 1})
        self.client.call("checkpoint_put", {"consumer": "ahead", "position": last, "epoch": 1})
        wanted = [(consumer, last) for consumer in [*consumers, "missing"]] + [("ahead", 10**9)]
        waits = [
            connection.begin("checkpoint_wait", {"consumer": consumer, "position": position, "timeout_ms": 600_000})
            for consumer, position in wanted * 20
        ]
        connection.call("ping")
        # Each consumer may still owe one read to its newest request.
        self.assertLessEqual(self.cost("checkpoint_wait_reads"), len(wanted))
        self.client.call("checkpoint_put", {"consumer": "stalled0", "position": last, "epoch": 1})
        for pending in waits[:: len(wanted)]:
            self.assertEqual(pending.wait()["position"], last)
        self.assertEqual(sum(pending.done.is_set() for pending in waits), 20)

    def test_an_idle_subscriber_is_told_of_a_deletion_elsewhere_so_that_a_wait_can_end(self):
        stream = self.new_stream()
        self.append(self.client, stream)
        subscription = self.connect().subscribe(query=[{"streams": ["Order-idle"]}], after="end")
        self.assertEqual(subscription.next()[0], "caught_up")
        self.client.call("stream_delete", {"stream": stream})
        method, params = subscription.next()
        self.assertEqual((method, params[-1]), ("checkpoint", self.client.call("ping")["head"]))
