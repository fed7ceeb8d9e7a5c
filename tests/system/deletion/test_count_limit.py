"""A count limit applies to reads, and hides nothing from subscribers that have caught up."""

import uuid

from annal_rpc import VERSION
from kurrent_case import StreamsCase, next_event, proposed, until_caught_up
from test_kurrent_persistent import Subscription, original


class CountLimitTest(StreamsCase):
    def setUp(self):
        super().setUp()
        self.native("retention_put", stream=self.stream, max_count=1)
        self.query = [{"streams": [self.stream]}]

    def test_live_subscribers_receive_every_event(self):
        natives = [self.client.subscribe(stream=self.stream), self.client.subscribe(query=self.query)]
        calls = [self.follow(self.stream), self.follow(None, "end")]
        for subscription in natives:
            subscription.until_caught_up()
        for call in calls:
            until_caught_up(call)
        for _ in range(5):
            self.append(self.client, self.stream, 3)
        for subscription in natives:
            self.assertEqual([event[VERSION] for event in subscription.events(15)], list(range(1, 16)))
        for call in calls:
            self.assertEqual([next_event(call).event.stream_revision for _ in range(15)], list(range(15)))
        late = self.client.subscribe(stream=self.stream)
        self.assertEqual([event[VERSION] for event in late.events(1)], [15])

    def write_links(self, appends, count):
        target = self.new_stream()
        self.written(target, [proposed()])
        link = {"type": "$>", "data": f"0@{target}".encode()}
        for _ in range(appends):
            self.append(self.client, self.stream, events=[link] * count)

    def test_a_live_subscriber_that_resolves_links_receives_every_link(self):
        call = self.follow(self.stream, resolve_links=True)
        until_caught_up(call)
        self.write_links(4, 200)
        for revision in range(800):
            self.assertEqual(next_event(call).link.stream_revision, revision)

    def test_a_checkpoint_does_not_interrupt_a_subscriber_that_resolves_links(self):
        call = self.follow(self.stream, resolve_links=True)
        until_caught_up(call)
        target = self.new_stream()
        self.written(target, [proposed()])
        link = {"stream": self.stream, "events": [{"type": "$>", "data": f"0@{target}".encode()}]}
        # The core sends a `checkpoint` after so many other events, while the link is being resolved.
        others = {"stream": target, "events": [{"type": "T", "data": b""}] * 1100}
        for pending in [self.client.begin("append", {"writes": [link, others]}) for _ in range(30)]:
            pending.wait()
        for revision in range(30):
            self.assertEqual(next_event(call).link.stream_revision, revision)

    def test_events_that_wait_for_a_member_keep_their_order_and_retry_count(self):
        member = Subscription(self.grpc, self.stream).put(resolve_links=True).join()
        self.native("group_put", group=f"kurrent/{self.stream}::g", lease_ms=3_600_000)
        self.write_links(1, 1)
        member.ack(member.take())
        self.write_links(1, 5)
        received = [(original(each).stream_revision, each.retry_count) for each in member.take(5)]
        self.assertEqual(received, [(revision, 0) for revision in range(1, 6)])

    def lease(self, wait_ms):
        result = self.native("group_fetch", group=self.stream, lease=uuid.uuid4().hex, wait_ms=wait_ms)
        return [event[VERSION] for event in result["events"]]

    def start_group(self):
        self.native("group_put", group=self.stream, query=self.query)
        self.assertEqual(self.lease(0), [])

    def test_a_group_receives_every_event(self):
        self.start_group()
        self.append(self.client, self.stream, 3)
        self.assertEqual(self.lease(10000), [1, 2, 3])

    def test_a_group_receives_nothing_from_before_a_deletion(self):
        self.start_group()
        self.append(self.client, self.stream, 3)
        self.native("stream_delete", stream=self.stream)
        self.append(self.client, self.stream, 2)
        self.assertEqual(self.lease(10000), [4, 5])
