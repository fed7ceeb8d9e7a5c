"""KurrentDB's persistent subscriptions."""

import json
import resource
import ssl

from annal_rpc import RpcError
from case import OwnCase
from grpc_client import PERSISTENT, STREAMS, STREAMS_V2, Channel, GrpcError, encode, framed, respond_to_pings
from kurrent_case import events_of, kind, read_options
from test_grpc import GrpcCase
from test_kurrent_append import record

PARK, RETRY, SKIP = 1, 2, 3
SETTINGS = {"history_buffer_size": 500, "read_batch_size": 20, "max_retry_count": 100, "message_timeout_ms": 0}


def original(event):
    return event.link if event.HasField("link") else event.event


class Member:
    def __init__(self, channel, target, buffer_size):
        self.call = channel.call(PERSISTENT + "Read", "GroupReadReq", "GroupReadResp")
        self.call.send({"options": {**target, "buffer_size": buffer_size, "uuid_option": {"string": {}}}})
        self.id = self.call.receive().subscription_confirmation.subscription_id

    def take(self, count=1):
        return [self.call.receive().event for _ in range(count)]

    def ack(self, events):
        self.call.send({"ack": {"ids": [{"string": original(event).id.string} for event in events]}})

    def nack(self, events, action):
        ids = [{"string": original(event).id.string} for event in events]
        self.call.send({"nack": {"ids": ids, "action": action, "reason": "it is raining"}})


class Subscription:
    def __init__(self, channel, stream, group="g"):
        self.channel, self.stream, self.group = channel, stream, group
        source = {"all": {}} if stream == "$all" else {"stream_identifier": {"stream_name": stream}}
        self.target = {**source, "group_name": group}

    def put(self, method="Create", start=None, **settings):
        options = {"group_name": self.group, "settings": SETTINGS | settings}
        start = start or {"start": {}}
        if self.stream == "$all":
            options["all"] = start
        else:
            options["stream"] = {"stream_identifier": {"stream_name": self.stream}, **start}
        self.channel.unary(PERSISTENT + method, "GroupPutReq", {"options": options})
        return self

    def join(self, buffer_size=10, channel=None):
        return Member(channel or self.channel, self.target, buffer_size)

    def info(self):
        request = {"options": self.target}
        return self.channel.unary(PERSISTENT + "GetInfo", "GroupInfoReq", request, "GroupInfoResp").subscription_info

    def replay(self, **options):
        self.channel.unary(PERSISTENT + "ReplayParked", "GroupParkedReq", {"options": self.target | options})

    def truncate(self, **options):
        self.channel.unary(PERSISTENT + "TruncateParked", "GroupParkedReq", {"options": self.target | options})

    def delete(self):
        self.channel.unary(PERSISTENT + "Delete", "GroupDeleteReq", {"options": self.target})


def revisions(events):
    return [event.event.stream_revision for event in events]


class PersistentCase(GrpcCase):
    """A single node stays the leader, and long leases keep a stall from causing redeliveries."""

    nodes = 1
    secure = True

    def setUp(self):
        super().setUp()
        self.stream = self.new_stream()
        self.category = "C" + self.stream.replace("-", "")

    def create(self, stream=None, group="g", **options):
        subscription = Subscription(self.channel(), stream or self.stream, group).put(**options)
        self.addCleanup(self.discard, subscription)
        self.client.call("group_put", {"group": f"kurrent/{subscription.stream}::{group}", "lease_ms": 3_600_000}, 60)
        return subscription

    def discard(self, subscription):
        try:
            subscription.delete()
        except GrpcError as error:
            self.assertEqual(error.status, "NOT_FOUND")

    def write(self, stream, count=1, **fields):
        self.append(self.client, stream, events=[{"type": "T", "data": b"{}", **fields}] * count)

    def assert_exception(self, exception, status, action, *arguments, **options):
        error = self.assert_status(status, action, *arguments, **options)
        self.assertEqual(error.trailers["exception"], exception)


class ManagementTest(PersistentCase):
    def test_settings_are_stored_and_checked(self):
        subscription = self.create(start={"end": {}}, consumer_strategy="PinnedByCorrelation", max_retry_count=7)
        info = subscription.info()
        self.assertEqual(
            (info.event_source, info.start_from, info.named_consumer_strategy, info.max_retry_count),
            (self.stream, "-1", "PinnedByCorrelation", 7),
        )
        self.assert_exception("persistent-subscription-exists", "ALREADY_EXISTS", subscription.put)
        for wrong in ({"read_batch_size": 500}, {"consumer_strategy": "Random"}, {"max_retry_count": -1}):
            self.assert_exception("persistent-subscription-failed", "INTERNAL", subscription.put, "Update", **wrong)
        self.assert_status("INVALID_ARGUMENT", Subscription(self.channel(), "$bc-1").put)

    def test_the_group_shows_each_subscriber(self):
        subscription, group = self.create(), {"group": f"kurrent/{self.stream}::g", "details": True}
        hung = subscription.join(1, self.channel())
        self.write(self.stream)
        hung.take()
        subscription.join(1, self.channel())
        hung_name, idle_name = (getattr(one, "from") for one in subscription.info().connections)
        self.until(lambda: self.client.call("group_get", group)["details"]["fetching"] == [idle_name])
        status = self.client.call("group_get", group)
        self.assertEqual({one["member"]: one["leased"] for one in status["members"]}, {hung_name: 1, idle_name: 0})
        self.assertEqual(status["details"]["oldest"]["member"], hung_name)

    def test_the_group_lists_no_more_subscribers_than_released_clients_accept(self):
        limit = 2048
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        subscription = self.create()
        channels, tls = [], ssl.create_default_context(cafile=self.cluster.key)
        for _ in range(limit + 1):
            channels.append(self.channel(tls=tls))
            subscription.join(1, channels[-1])
            if len(channels) % 20 == 0:
                respond_to_pings([subscription.channel, *channels])
        self.write(self.stream)

        def leased():
            respond_to_pings([subscription.channel, *channels])
            members = self.client.call("group_get", {"group": f"kurrent/{self.stream}::g"})["members"]
            return sorted(member["leased"] for member in members)

        self.until(lambda: leased() == [0] * (limit - 1) + [1])

    def test_a_missing_subscription_is_reported_by_every_call(self):
        self.create(self.stream + "::a", "b")  # its consumer group has the same name
        for group in ("missing", "a::b"):
            missing = Subscription(self.channel(), self.stream, group)
            for action in (missing.info, missing.join, missing.replay, missing.delete):
                self.assert_exception("persistent-subscription-does-not-exist", "NOT_FOUND", action)
            self.assert_exception("persistent-subscription-does-not-exist", "NOT_FOUND", missing.put, "Update")

    def test_a_list_has_only_the_subscriptions_of_its_stream(self):
        for stream, group in ((self.stream, "a"), (self.stream, "b"), (self.stream + "x", "c")):
            channel = self.create(stream, group).channel
        request = {"options": {"list_for_stream": {"stream": {"stream_name": self.stream}}}}
        listed = channel.unary(PERSISTENT + "List", "GroupListReq", request, "GroupListResp").subscriptions
        self.assertEqual([info.group_name for info in listed], ["a", "b"])

    def test_update_keeps_a_delay(self):
        subscription = self.create()
        group = {"group": f"kurrent/{self.stream}::g"}
        self.client.call("group_put", {**group, "delay_ms": 3_600_000}, 60)
        self.write(self.stream)
        subscription.put("Update")
        member = subscription.join()
        self.until(lambda: self.client.call("group_get", group, 60)["next_due"])
        self.client.call("group_put", {**group, "delay_ms": 1}, 60)
        self.assertEqual(revisions(member.take()), [0])

    def test_update_and_delete_end_the_members_and_update_keeps_the_progress(self):
        self.write(self.stream, 2)
        subscription = self.create(max_subscriber_count=1)
        member = subscription.join()
        self.assertEqual(member.id, self.stream + "::g")
        self.assert_exception("maximum-subscribers-reached", "FAILED_PRECONDITION", subscription.join)
        member.ack(member.take(2)[:1])
        self.until(lambda: subscription.info().last_checkpointed_event_position == "0")
        self.assertEqual(subscription.info().last_known_event_position, "1")
        subscription.put("Update")
        self.assert_exception("persistent-subscription-dropped", "CANCELLED", list, member.call)
        member = subscription.join()
        self.assertEqual(revisions(member.take()), [1])
        subscription.delete()
        self.assert_exception("persistent-subscription-dropped", "CANCELLED", list, member.call)


class DeliveryTest(PersistentCase):
    def test_a_future_start_revision_is_included(self):
        member = self.create(start={"revision": 3}).join()
        self.write(self.stream, 5)
        self.assertEqual(revisions(member.take(2)), [3, 4])

    def test_a_filter_that_an_earlier_release_has_stored_keeps_its_syntax(self):
        def start(regex):
            return {"end": {}, "filter": {"event_type": {"regex": regex}}}

        accepted, pcre = f"^Q{self.category}EEE$", f"^\\Q{self.category}\\E$"
        self.assert_status("INVALID_ARGUMENT", self.create, "$all", self.category, start=start(pcre))
        subscription = self.create("$all", self.category, start=start(accepted))
        group = {"group": f"kurrent/$all::{self.category}"}
        metadata = self.client.call("group_get", group, 60)["metadata"].replace(accepted.encode(), pcre.encode())
        self.client.call("group_put", {**group, "metadata": metadata}, 60)
        self.write(self.stream)
        self.write(self.stream, type=self.category)
        self.assertEqual(revisions(subscription.join().take()), [1])

    def test_only_an_operator_drops_subscribers_with_a_restart(self):
        member = self.create().join()
        token = self.client.call("token_make", {"token": self.category, "grants": ["writer:*"]}, 60)["token"]
        self.channel(authorization="Bearer " + token).unary(PERSISTENT + "RestartSubsystem")
        self.write(self.stream)
        self.assertEqual(revisions(member.take()), [0])

    def test_a_filter_skips_other_events(self):
        start = {"end": {}, "filter": {"event_type": {"regex": f"^{self.category}$"}}}
        member = self.create("$all", self.category, start=start).join(1)
        self.write(self.stream, 50)
        self.write(self.stream, 2, type=self.category)
        for revision in (50, 51):
            events = member.take()
            self.assertEqual(revisions(events), [revision])
            member.ack(events)

    def test_links_are_resolved_and_acknowledged_by_their_own_id(self):
        self.write(self.category + "-1", 2)
        for revision in (0, 1):
            self.write(self.stream, type="$>", data=f"{revision}@{self.category}-1".encode())
        for stream in (self.stream, "$ce-" + self.category):
            member = self.create(stream, resolve_links=True).join(1)
            for revision in (0, 1):
                (event,) = member.take()
                self.assertEqual(event.link.stream_identifier.stream_name.decode(), stream)
                self.assertEqual(event.event.stream_identifier.stream_name.decode(), self.category + "-1")
                self.assertEqual(event.event.stream_revision, revision)
                member.ack([event])

    def test_failed_events_are_retried_parked_and_replayed(self):
        self.write(self.stream, 3)
        subscription = self.create(max_retry_count=3)
        member = subscription.join(1)
        for retry_count in range(4):
            events = member.take()
            self.assertEqual((revisions(events), events[0].retry_count), ([0], retry_count))
            member.nack(events, RETRY)
        member.nack(member.take(), PARK)
        member.nack(member.take(), SKIP)
        self.until(lambda: subscription.info().last_checkpointed_event_position == "2")
        self.assertEqual(subscription.info().parked_message_count, 2)
        subscription.replay(stop_at=1)
        self.assertEqual(revisions(member.take()), [0])
        self.assertEqual(subscription.info().parked_message_count, 1)

    def test_a_read_after_the_end_of_a_generated_stream_has_a_message(self):
        self.write(self.stream)
        member = self.create().join()
        member.nack(member.take(), PARK)
        self.client.call(
            "user_put",
            {"user": self.category.replace(".", ""), "password": "a long password", "grants": ["reader:x"]},
            60,
        )
        channel, prefix = self.channel(), f"$persistentsubscription-{self.stream}::g"

        def read(stream, start):
            call = channel.call(STREAMS + "Read", "ReadReq", "ReadResp")
            call.send(
                {"options": read_options(stream, start) | {"count": 100, "control_option": {"compatibility": 1}}},
                last=True,
            )
            return list(call)

        for stream in (prefix + "-parked", prefix + "-checkpoint", "$users"):
            last = self.until(lambda stream=stream: events_of(read(stream, "start")), stream)[-1].stream_revision
            (message,) = read(stream, last + 2)
            self.assertEqual((kind(message), message.last_stream_position), ("last_stream_position", last))

    def test_truncation_discards_the_oldest_parked_events(self):
        self.write(self.stream, 4)
        subscription = self.create()
        member = subscription.join()
        events = member.take(4)
        member.nack(events, PARK)
        self.until(lambda: subscription.info().parked_message_count == 4)
        self.assert_status("INVALID_ARGUMENT", subscription.truncate)
        subscription.truncate(stop_at=events[2].commit_position)  # its revision in the parked stream
        subscription.replay(stop_at=1)
        self.assertEqual(revisions(member.take()), [2])
        subscription.truncate(no_limit={})
        self.assertEqual(subscription.info().parked_message_count, 0)
        self.write(self.stream)
        self.assertEqual(revisions(member.take()), [4])

    def test_an_acknowledgment_that_arrives_with_a_cancellation_counts(self):
        self.write(self.stream, 2)
        subscription = self.create()
        member = subscription.join(1)
        (event,) = member.take()
        ack = framed(encode("GroupReadReq", {"ack": {"ids": [{"string": event.event.id.string}]}}))
        member.call.channel.http2.send_data(member.call.stream_id, ack)
        member.call.cancel()  # sends both frames at once
        self.until(lambda: subscription.info().last_checkpointed_event_position == "0")
        self.assertEqual(revisions(subscription.join(1).take()), [1])

    def test_an_acknowledgment_counts_while_its_connection_decodes_a_large_append(self):
        self.write(self.stream)
        subscription, channel = self.create(), self.channel()
        member = subscription.join(1, channel)
        events = member.take()
        numbers = encode("ListValue", {"values": [{"number_value": 1 / 7}]}) * 1000
        records = [record(self.new_stream(), properties=[{"key": "k", "value": {"list_value": numbers}}])] * 300
        append = channel.call(STREAMS_V2 + "AppendRecords", "AppendRecordsReq", "AppendRecordsResp")
        append.send({"records": records}, last=True)
        member.ack(events)
        member.call.cancel()
        self.until(lambda: subscription.info().last_checkpointed_event_position == "0")
        append.cancel()

    def test_an_event_times_out(self):
        self.write(self.stream)
        first, second = self.create(message_timeout_ms=1).join().take(2)
        self.assertEqual(first.event.id, second.event.id)
        self.assertGreater(second.retry_count, first.retry_count)

    def test_the_events_of_a_lost_member_go_to_another(self):
        subscription = self.create(named_consumer_strategy=1)
        channel = self.channel()
        lost, other = subscription.join(channel=channel), subscription.join()
        self.write(self.stream, 4)
        self.assertEqual((revisions(lost.take(2)), revisions(other.take(2))), ([0, 2], [1, 3]))
        channel.close()
        again = other.take(2)
        self.assertEqual(sorted(revisions(again)), [0, 2])
        self.assertTrue(all(event.retry_count > 0 for event in again))

    def test_the_last_member_keeps_its_acknowledgements_when_it_leaves(self):
        self.write(self.stream, 3)
        subscription = self.create()
        member = subscription.join()
        member.ack(member.take(3)[:2])
        member.call.finish()
        self.assertEqual(list(member.call), [])
        (event,) = subscription.join().take()
        self.assertEqual((event.event.stream_revision, event.retry_count), (2, 1))

    def test_an_event_whose_lease_expires_is_not_sent_twice(self):
        self.write(self.stream)
        subscription = self.create()
        group = {"group": f"kurrent/{self.stream}::g"}
        self.client.call("group_put", {**group, "lease_ms": 100}, 60)
        member = subscription.join()
        member.take()
        self.until(lambda: self.client.call("group_get", {**group, "details": True}, 60)["details"]["retrying"])
        self.write(self.stream)
        self.assertEqual(revisions(member.take()), [1])

    def test_dispatch_to_single_stays_with_a_member_until_it_is_full(self):
        subscription = self.create()
        first, second = subscription.join(3), subscription.join(3)
        self.write(self.stream, 4)
        events = first.take(3)
        self.assertEqual((revisions(events), revisions(second.take())), ([0, 1, 2], [3]))
        first.ack(events)
        self.until(lambda: subscription.info().total_in_flight_messages == 1)
        self.write(self.stream)
        self.assertEqual(revisions(second.take()), [4])

    def test_pinning_keeps_related_events_with_one_member(self):
        def stream_of(event):
            return event.event.stream_identifier.stream_name

        def correlation_of(event):
            return event.event.custom_metadata

        for strategy, key_of in (("Pinned", stream_of), ("PinnedByCorrelation", correlation_of)):
            category = self.category + strategy
            subscription = self.create("$ce-" + category, consumer_strategy=strategy, resolve_links=True)
            members = [subscription.join(100) for _ in range(3)]
            events = [
                {"type": "T", "data": b"", "metadata": json.dumps({"$correlationId": n}).encode()} for n in "abcdefgh"
            ]
            for number in range(8):
                self.append(self.client, f"{category}-{number}", events=events)
            info = self.until(lambda s=subscription: (info := s.info()).total_in_flight_messages == 64 and info)
            shares = [member.take(c.in_flight_messages) for member, c in zip(members, info.connections, strict=True)]
            self.assertEqual(sum(len({key_of(event) for event in share}) for share in shares), 8)

    def test_a_waiting_event_that_is_deleted_or_erased_is_not_revealed(self):
        first, deleted, erased = (f"{self.category}-{name}" for name in ("first", "deleted", "erased"))
        for stream in (first, deleted, erased):
            self.write(stream, data=b"secret", metadata=b'{"$correlationId": "1"}')
        # The idle member's free places make the dealer fetch events that then wait for the busy one.
        subscription = self.create("$ce-" + self.category, consumer_strategy="PinnedByCorrelation", resolve_links=True)
        members = [subscription.join(1), subscription.join(1)]
        group = {"group": f"kurrent/$ce-{self.category}::g"}
        self.until(lambda: self.client.call("group_get", group, 60)["leased"] >= 2)
        self.client.call("stream_delete", {"stream": deleted}, 60)
        self.client.call("erase", {"positions": [self.read(self.client, erased)["events"][0][0]]}, 60)
        info = self.until(lambda: (info := subscription.info()).total_in_flight_messages and info)
        busy = [c.in_flight_messages for c in info.connections].index(1)
        members[1 - busy].call.cancel()
        members[busy].ack(members[busy].take())
        (event,) = members[busy].take()
        self.assertEqual((event.event.stream_identifier.stream_name.decode(), event.event.data), (erased, b"{}"))

    def test_a_member_that_does_not_read_leaves_the_events_to_others(self):
        subscription = self.create()
        subscription.join(1000, self.channel())
        self.write(self.stream, 30, data=bytes(100_000))
        member = subscription.join(1000)
        while revisions(member.take()) != [29]:
            pass
        self.assertLess(subscription.info().connections[0].in_flight_messages, 20)


class PermissionTest(PersistentCase):
    def token(self, name, *grants):
        token = self.client.call("token_make", {"token": self.category + name, "grants": list(grants)}, 60)["token"]
        return self.channel(authorization="Bearer " + token)

    def test_a_member_receives_only_what_it_may_read(self):
        subscription = self.create(named_consumer_strategy=1)
        self.assert_status("PERMISSION_DENIED", subscription.join, channel=self.token("reader", "reader:*"))
        wide = subscription.join()
        narrow = subscription.join(channel=self.token("narrow", "checkpoint:*", "read:Other-*"))
        self.write(self.stream, 2)
        self.assert_exception("access-denied", "PERMISSION_DENIED", narrow.take)
        self.assertEqual(revisions(wide.take(2)), [0, 1])

    def test_a_revoked_member_ends_and_the_others_continue(self):
        subscription = self.create()
        revoked = subscription.join(channel=self.token("revoked", "writer:*"))
        other = subscription.join()
        self.client.call("token_revoke", {"token": self.category + "revoked"}, 60)
        self.write(self.stream, 2)
        with self.assertRaises(GrpcError) as caught:
            revoked.take()
        self.assertIn(caught.exception.status, ("PERMISSION_DENIED", "UNAUTHENTICATED"))
        self.assertEqual(sorted(revisions(other.take(2))), [0, 1])


class RedirectTest(GrpcCase):
    def test_a_follower_names_the_leader(self):
        def redirect():
            with self.assertRaises(GrpcError) as caught:
                Subscription(self.channel(self.cluster.followers()[0]), self.new_stream()).delete()
            return caught.exception.trailers.get("exception") == "not-leader" and caught.exception

        error = self.until(redirect)
        self.assertEqual((error.status, error.message), ("NOT_FOUND", "Leader info available"))
        address = "{leader-endpoint-host}:{leader-endpoint-port}".format(**error.trailers)
        self.assertIn(address, [node.address for node in self.cluster.nodes.values()])


class LeaderChangeTest(OwnCase):
    def on_leader(self, action):
        """Tries each node, and repeats the action if leadership moves meanwhile."""

        def attempt():
            for node in self.cluster.nodes.values():
                channel = Channel.to(node)
                self.addCleanup(channel.close)
                try:
                    return action(Subscription(channel, "Order-1"))
                except GrpcError as error:
                    if error.status == "ALREADY_EXISTS":
                        return True
                    if error.trailers.get("exception") != "not-leader":
                        self.assertIn(error.status, ("UNAVAILABLE", "DEADLINE_EXCEEDED"))
            return None

        return self.until(attempt)

    def test_unacknowledged_events_survive_a_change_of_leader(self):
        def consume(subscription):
            member, seen = subscription.join(), set()
            while seen != {0, 1}:
                seen.update(revisions(member.take()))
            return member

        def transfer():
            try:
                return self.connect().call("cluster_transfer", {"timeout_ms": 30000}, 40) == {}
            except RpcError:
                return False

        self.append(self.connect(), "Order-1", 2)
        self.on_leader(Subscription.put)
        member = self.on_leader(consume)
        self.until(transfer)
        with self.assertRaises(GrpcError) as caught:
            list(member.call)
        self.assertEqual(caught.exception.status, "UNAVAILABLE")
        self.on_leader(consume)
