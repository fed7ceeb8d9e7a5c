"""Persistent subscriptions park only events that have failed, and lose none."""

import json
import uuid

from grpc_client import PERSISTENT, GrpcError
from kurrent_case import Calls, events_of, kind, next_event, pair, proposed
from test_grpc import GrpcCase
from test_kurrent_persistent import RETRY, PersistentCase, Subscription, revisions

STOP = 4


class DeliveryCase(PersistentCase):
    def until_done(self, subscription, revision):
        self.until(lambda: subscription.info().last_checkpointed_event_position == str(revision))

    def until_members(self, subscription, count):
        self.until(lambda: len(subscription.info().connections) == count)


class FailureTest(DeliveryCase):
    def test_disconnects_raise_the_retry_count_and_never_park(self):
        self.write(self.stream, 2)
        subscription = self.create(max_retry_count=0)
        for retry_count in range(3):
            member = subscription.join()
            self.assertEqual([event.retry_count for event in member.take(2)], [retry_count] * 2)
            member.call.cancel()
            self.until_members(subscription, 0)
        lost = subscription.join()
        lost.take(2)
        other = subscription.join()
        lost.call.cancel()
        other.ack(other.take(2))
        self.until_done(subscription, 1)
        self.assertEqual(subscription.info().parked_message_count, 0)

    def test_the_events_of_a_lost_member_keep_their_order(self):
        subscription = self.create(consumer_strategy="Pinned")
        members = [subscription.join(2), subscription.join(2)]
        self.write(self.stream, 6)
        info = self.until(lambda: (info := subscription.info()).total_in_flight_messages == 2 and info)
        members.pop([each.in_flight_messages for each in info.connections].index(2)).call.cancel()
        for revision in range(6):
            events = members[0].take()
            self.assertEqual(revisions(events), [revision])
            members[0].ack(events)

    def test_a_timeout_parks_only_when_the_client_is_running(self):
        subscription = self.create(max_retry_count=0, message_timeout_ms=1)
        frozen = self.channel()
        member = subscription.join(channel=frozen)
        Subscription(frozen, self.stream).info()  # after this, the client has nothing left to send
        self.write(self.stream)
        member.take()
        self.assertTrue(frozen.socket.recv(1))  # a ping, which gets no response
        self.assertEqual(subscription.info().parked_message_count, 0)
        frozen.close()
        self.assertEqual(revisions(subscription.join().take()), [0])
        self.until(lambda: subscription.info().parked_message_count == 1)

    def test_a_late_acknowledgment_settles_an_event_that_another_member_has(self):
        subscription = self.create(consumer_strategy="RoundRobin", message_timeout_ms=500)
        late, other = subscription.join(), subscription.join()
        self.write(self.stream)
        events = late.take()
        other.take()
        late.ack(events)
        self.until_done(subscription, 0)
        self.assertEqual(subscription.info().parked_message_count, 0)

    def test_a_nack_with_stop_parks_the_event_instead_of_retrying_it(self):
        self.write(self.stream, 2)
        subscription = self.create()
        member = subscription.join(1)
        member.nack(member.take(), STOP)
        self.assertEqual(revisions(member.take()), [1])
        self.assertEqual(subscription.info().parked_message_count, 1)

    def test_a_restart_of_the_subsystem_drops_the_members(self):
        subscription = self.create()
        member = subscription.join()
        subscription.channel.unary(PERSISTENT + "RestartSubsystem")
        self.assert_exception("persistent-subscription-dropped", "CANCELLED", list, member.call)


class RepeatedIdTest(DeliveryCase):
    def subscribe_to_twins(self, **settings):
        """Returns a subscription to two events with one ID. Their data are b"0" and b"1"."""
        self.grpc, self.event_id = self.channel(), str(uuid.uuid4())
        start = {"end": {}, "filter": {"stream_identifier": {"prefix": [self.category]}}}
        subscription = self.create("$all", self.category, start=start, **settings)
        for number in "01":
            Calls.write(self, self.category + number, [proposed(number.encode(), id=self.event_id)])
        return subscription

    def test_the_second_event_waits_for_the_response_to_the_first(self):
        member = self.subscribe_to_twins().join()
        member.nack(member.take(), RETRY)
        received = []
        for _ in range(2):
            (event,) = member.take()
            self.assertEqual((event.event.id.string, event.HasField("link")), (self.event_id, False))
            received.append(event.event.data)
            member.ack([event])
        self.assertEqual(sorted(received), [b"0", b"1"])

    def test_an_acknowledgment_never_settles_the_other_event(self):
        subscription = self.subscribe_to_twins(message_timeout_ms=1, max_retry_count=0)
        member = subscription.join()
        first, second = member.take(2)
        self.assertEqual((first.event.data, second.event.data, second.event.id.string), (b"0", b"1", self.event_id))
        self.assertNotEqual(second.link.id.string, self.event_id)
        member.ack([first])
        self.until(lambda: subscription.info().parked_message_count == 2)

    def test_an_acknowledgment_of_the_second_event_never_settles_the_first(self):
        subscription = self.subscribe_to_twins(message_timeout_ms=1, max_retry_count=4)
        member = subscription.join()
        while (event := member.take()[0]).event.data == b"0":
            pass
        member.call.send({"ack": {"ids": [{"string": self.event_id}]}})
        member.ack([event])
        self.until(
            lambda: subscription.info().last_checkpointed_event_position.startswith(f"C:{event.commit_position}/")
        )
        group = self.client.call("group_get", {"group": f"kurrent/$all::{self.category}"}, 60)
        (first,) = self.read(self.client, self.category + "0")["events"]
        self.assertEqual([each["position"] for each in group["parked_events"]], [first[0]])


class StartTest(DeliveryCase):
    def test_an_update_moves_the_start_back_until_there_is_a_checkpoint(self):
        self.write(self.stream, 3)
        subscription = self.create(start={"end": {}})
        self.assertEqual(subscription.info().last_checkpointed_event_position, "")
        subscription.put("Update", {"revision": 1})
        subscription.put("Update", {"end": {}})
        member = subscription.join(1)
        events = member.take()
        self.assertEqual(revisions(events), [1])
        member.ack(events)
        self.until_done(subscription, 1)
        subscription.put("Update", {"start": {}})
        self.assertEqual(revisions(subscription.join().take()), [2])

    def test_a_start_that_cannot_be_in_the_log_is_rejected(self):
        subscription = Subscription(self.channel(), "$all", self.category)
        for position in ({"commit_position": 2**40}, {"prepare_position": 1}):
            start = {"position": position}
            self.assert_exception("persistent-subscription-failed", "INTERNAL", subscription.put, start=start)


class CheckpointStreamTest(DeliveryCase):
    open, fetch, follow = Calls.open, Calls.fetch, Calls.follow

    def test_the_checkpoint_stream_reports_progress(self):
        self.grpc, name = self.channel(), f"$persistentsubscription-{self.stream}::g-checkpoint"
        following = self.follow(name)
        self.assertEqual(kind(following.receive()), "caught_up")
        self.write(self.stream, 3)
        member = self.create().join()
        events = member.take(3)
        member.ack(events[1:2])
        self.assertEqual(kind(self.fetch(name)[0]), "stream_not_found")
        for event, data in ((events[0], b'"1"'), (events[2], b'"2"')):
            member.ack([event])
            checkpoint = next_event(following).event
            self.assertEqual((pair(checkpoint, "type"), checkpoint.data), ("$SubscriptionCheckpoint", data))
        self.assertEqual([event.data for event in events_of(self.fetch(name, "end", backward=True))], [b'"2"'])


class PinningTest(DeliveryCase):
    def test_links_are_pinned_by_the_stream_of_their_target(self):
        subscription = self.create(consumer_strategy="PinnedByCorrelation")
        members = [subscription.join(100), subscription.join(100)]
        links = [
            {
                "type": "$>",
                "data": f"{n}@Target-{target}".encode(),
                "metadata": json.dumps({"$correlationId": n}).encode(),
            }
            for n in range(2)
            for target in range(40)
        ]
        self.append(self.client, self.stream, events=links)
        info = self.until(lambda: (info := subscription.info()).total_in_flight_messages == 80 and info)
        shares = [member.take(each.in_flight_messages) for member, each in zip(members, info.connections, strict=True)]
        targets = [len({event.event.data[2:] for event in share}) for share in shares]
        self.assertEqual(sum(targets), 40)
        self.assertNotIn(0, targets)


class FollowerTest(GrpcCase):
    def error_of(self, action):
        """Returns the error with which a follower rejects the action, once it knows its leader."""

        def attempt():
            with self.assertRaises(GrpcError) as caught:
                action(self.channel(self.cluster.followers()[0]))
            return "no leader" not in caught.exception.message and caught.exception

        return self.until(attempt)

    def test_a_follower_is_not_ready_to_describe_subscriptions(self):
        for action in (
            lambda channel: Subscription(channel, "Order-1").info(),
            lambda channel: channel.unary(PERSISTENT + "List"),
        ):
            error = self.error_of(action)
            self.assertEqual((error.status, error.message), ("UNAVAILABLE", "Server Is Not Ready"))

    def test_a_java_subscriber_is_redirected_with_a_status_that_it_understands(self):
        def subscribe(channel):
            call = channel.call(PERSISTENT + "Read", "GroupReadReq", headers={"user-agent": "grpc-java-netty/1.71.0"})
            call.send({"options": {"all": {}, "group_name": "g", "buffer_size": 1}})
            call.receive()

        error = self.error_of(subscribe)
        self.assertEqual(error.status, "UNAVAILABLE")
        self.assertIn("leader-endpoint-port", error.trailers)
