"""Large events with many subscribers: those that read stay live, and those that do not cannot exhaust the memory."""

import os
import threading

import idle_subscribers
from annal_rpc import VERSION, event
from case import OwnCase

MIB = 1 << 20


class FanOutTest(OwnCase):
    nodes = 1
    segments = ()

    def test_deferred_subscribers_stay_live_and_get_what_a_count_limit_removes(self) -> None:
        node = self.cluster[1]
        writer = self.connect(node)
        for stream, is_limited in ("Plain-1", False), ("Limited-1", True):
            if is_limited:
                writer.call("retention_put", {"stream": stream, "max_count": 1})
            sources = [{"stream": stream}, {"query": [{"streams": [stream]}]}, {"query": "all"}]
            subscriptions = [self.connect(node).subscribe(after="end", **source) for source in sources * 8]
            for subscription in subscriptions:
                subscription.until_caught_up()
            for _ in range(2):
                self.append(writer, stream, events=[event(data=os.urandom(100_000)) for _ in range(15)])
            for subscription in subscriptions:
                versions: list[int] = []
                while len(versions) < 30:
                    method, params = subscription.next()
                    self.assertIn(method, ("events", "checkpoint"))
                    versions += [one[VERSION] for one in params[1]] if method == "events" else []
                self.assertEqual(versions, list(range(1, 31)))
                subscription.unsubscribe()
        self.assertEqual(writer.call("stats")["subscriptions_fell_behind"], 0)

    def test_deferred_subscribers_get_notices_but_no_truncated_events(self) -> None:
        node = self.cluster[1]
        writer = self.connect(node)
        writer.call("retention_put", {"stream": "News-1", "max_count": 100})
        query = [{"types": ["Published"]}]
        sources = [{"stream": "News-1"}, {"query": query}, {"query": query, "life": True}] * 8
        subscriptions = [self.connect(node).subscribe(after="end", window=1, **source) for source in sources]
        for subscription in subscriptions:
            subscription.until_caught_up()
        self.append(writer, "News-1", events=[event("Published", data) for data in (os.urandom(2 * MIB), b"", b"")])
        for subscription in subscriptions:
            subscription.events(1)
            self.assertEqual(subscription.next()[0], "fell_behind")
        writer.call("stream_truncate", {"stream": "News-1", "before": 3})
        for subscription, source in zip(subscriptions, sources):
            subscription.credit(10)
            versions, notices = [], []
            while (message := subscription.next())[0] != "caught_up":
                method, (_, content, *_) = message
                versions += [one[VERSION] for one in content] if method == "events" else []
                notices += [content["before"]] if method == "life" and "count_limit" not in content else []
            self.assertEqual((versions, notices), ([3], [3] if "life" in source else []))

    def test_subscribers_that_do_not_read_give_way_to_those_that_do(self) -> None:
        node, data = self.cluster[1], os.urandom(4_000_000)
        writer = self.connect(node)
        slow, received = self.enterContext(idle_subscribers.native(node, "Catalog-1")), bytearray()
        for subscribe in idle_subscribers.PROTOCOLS * 60:
            self.enterContext(subscribe(node, "Catalog-1", None))
        fast = self.connect(node).subscribe(stream="Catalog-1", after=0)
        small = self.connect(node).subscribe(stream="Order-1", after=0)
        small.until_caught_up()
        memory, done = [node.memory_bytes()], threading.Event()

        def read_slowly() -> None:
            while not done.wait(0.05):
                received.extend(slow.recv(2048))
                memory.append(node.memory_bytes())

        reader = threading.Thread(target=read_slowly)
        reader.start()
        try:
            self.append(writer, "Catalog-1", events=[event(data=data)])
            self.append(writer, "Order-1")
            small.events(1)
            self.assertIn(data, fast.events(1, timeout=120)[0])
            self.until(lambda: writer.call("stats")["connections_cut"] > 0)
        finally:
            done.set()
            reader.join()
        while data[-32:] not in received[-MIB:]:
            self.assertTrue(piece := slow.recv(MIB // 2), "the slow subscriber was disconnected")
            received += piece
        self.assertLess(max(memory) - memory[0], 640 * MIB)
