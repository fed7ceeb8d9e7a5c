"""KurrentDB's Python client, the eventsourcing framework on top of it, and the guide's Python programs."""

import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import unittest
from uuid import uuid4

from eventsourcing.application import Application
from eventsourcing.domain import Aggregate
from eventsourcing.domain import event as domain_event
from eventsourcing.persistence import IntegrityError
from kurrentdbclient import KurrentDBClient, NewEvent, StreamState, exceptions
from servers import (
    PATIENT,
    ROOT,
    Cluster,
    ClusterCase,
    SecureCluster,
    connection_string,
    guide_program,
    make_certificate,
    migration_guide,
)

import annal

ANY, NO_STREAM = StreamState.ANY, StreamState.NO_STREAM
SECONDS = 120  # ends a subscription that would otherwise wait forever


def unique(prefix):
    return prefix + uuid4().hex


def events(*types):
    return [NewEvent(type, b"{}") for type in types]


def ids(some):
    return [event.id for event in some]


class ClientCase(ClusterCase):
    def setUp(self):
        self.client = self.enterContext(KurrentDBClient(self.url))
        self.category = unique("Order")
        self.stream = f"{self.category}-1"

    def append(self, stream, some, expected=ANY):
        return self.client.append_to_stream(stream, events=some, current_version=expected)


class Streams(ClientCase):
    def test_the_program_in_the_guide(self):
        self.assertEqual(self.output_of(sys.executable, "-c", guide_program("python", self.url)), "0 OrderPlaced\n")

    def test_the_subscriber_in_the_guide_links_each_event_once(self):
        customer, placed = unique("c"), []
        links = self.client.subscribe_to_stream(f"Customer-{customer}", resolve_links=True, timeout=SECONDS)
        self.addCleanup(links.stop)
        for loses_checkpoint in (False, True, False):
            placed.append(NewEvent("OrderPlaced", b'{"customer": "%s"}' % customer.encode()))
            self.append(self.stream, [placed[-1], *events("OrderPaid")])
            with subprocess.Popen([sys.executable, "-c", guide_program("python", self.url, 1)]) as subscriber:
                try:
                    self.assertEqual(next(links).id, placed[-1].id)
                finally:
                    subscriber.kill()
            if loses_checkpoint:
                self.client.delete_stream("CustomerLinks-checkpoints", current_version=ANY)
        self.assertEqual(ids(self.client.get_stream(f"Customer-{customer}", resolve_links=True)), ids(placed))

    def test_the_worker_in_the_guide_can_be_restarted(self):
        command = [sys.executable, "-c", guide_program("python", self.url, guide="kurrentdb-subscriptions")]
        for stream in (f"Order-{self.category}1", f"Order-{self.category}2"):
            self.append(stream, events("OrderPaid"))
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as worker:
                try:
                    self.assertIn(f"{stream} OrderPaid\n", worker.stdout)
                finally:
                    worker.kill()

    def test_a_repeated_append_is_stored_once(self):
        for number, expected in enumerate((NO_STREAM, ANY)):
            with self.subTest(expected=expected):
                stream, sent = f"{self.category}-{number}", events("A", "B")
                position = self.append(stream, sent, expected)
                self.append(stream, events("C"), 1)
                self.assertEqual(self.append(stream, sent, expected), position)
                self.assertEqual([event.type for event in self.client.get_stream(stream)], ["A", "B", "C"])

    def test_a_repeat_can_span_several_appends(self):
        first, second = events("A", "B")
        self.append(self.stream, first, NO_STREAM)
        position = self.append(self.stream, second, 0)
        self.assertEqual(self.append(self.stream, [first, second], NO_STREAM), position)
        self.assertEqual(ids(self.client.get_stream(self.stream)), [first.id, second.id])

    def test_a_partial_repeat_is_a_conflict(self):
        first, second = events("A", "B")
        self.append(self.stream, first, NO_STREAM)
        with self.assertRaises(exceptions.WrongCurrentVersionError):
            self.append(self.stream, [first, second], NO_STREAM)
        self.assertEqual(ids(self.client.get_stream(self.stream)), [first.id])

    def test_an_id_can_be_used_in_two_streams(self):
        sent, other = events("A"), f"{self.category}-2"
        self.append(self.stream, sent, NO_STREAM)
        position = self.append(other, sent, NO_STREAM)
        self.assertEqual(self.append(other, sent, NO_STREAM), position)
        self.assertEqual(ids(self.client.get_stream(self.stream)), ids(sent))
        self.assertEqual(ids(self.client.get_stream(other)), ids(sent))

    def test_both_apis_read_what_the_other_wrote(self):
        sent = NewEvent("Packed", b"\x00\xff", b"label", "application/octet-stream")
        with annal.connect(self.cluster.url() + "?timeout_ms=60000") as store:
            store.append(annal.new(self.stream, "Placed", {"total": 12}))
            position = self.append(self.stream, sent, 0)
            native = list(store.read(self.stream))
        placed, packed = self.client.get_stream(self.stream)
        self.assertEqual(
            (placed.id, placed.stream_position, placed.content_type), (native[0].id, 0, "application/json")
        )
        self.assertEqual((packed.data, packed.metadata, packed.content_type), (sent.data, b"label", sent.content_type))
        self.assertEqual((native[1].id, native[1].version, native[1].position), (sent.id, 2, position))

    def test_views_resolve_to_their_events(self):
        paid = unique("Paid")
        sent = events("Placed", paid, paid)
        self.append(self.stream, sent[:2])
        self.append(unique("Other-"), events("Placed"))
        self.append(f"{self.category}-2", sent[2:])
        self.assertEqual(ids(self.client.get_stream(f"$ce-{self.category}", resolve_links=True)), ids(sent))
        self.assertEqual(
            ids(self.client.get_stream(f"$et-{paid}", resolve_links=True, backwards=True)), ids(sent[:0:-1])
        )
        links = [(link.type, link.data.decode()) for link in self.client.get_stream(f"$et-{paid}")]
        self.assertEqual(links, [("$>", f"1@{self.stream}"), ("$>", f"0@{self.category}-2")])
        firsts = self.client.get_stream("$streams", resolve_links=True, backwards=True, limit=3)
        self.assertEqual(ids(firsts)[::2], [sent[2].id, sent[0].id])
        with self.assertRaises(exceptions.NotFoundError):
            self.client.get_stream(unique("$ce-"))

    def test_a_view_resumes_after_a_link_whose_event_was_deleted(self):
        view, later = f"$ce-{self.category}", events("B", "C")
        self.append(self.stream, events("A"))
        (link,) = self.client.get_stream(view)
        self.client.delete_stream(self.stream, current_version=0)
        self.append(f"{self.category}-2", later[0])
        options = {"stream_position": link.stream_position, "resolve_links": True, "timeout": SECONDS}
        with self.client.subscribe_to_stream(view, **options) as subscription:
            self.assertEqual(next(subscription).type, "$metadata")
            self.assertEqual(next(subscription).id, later[0].id)
            self.append(f"{self.category}-2", later[1])
            self.assertEqual(next(subscription).id, later[1].id)

    def test_filters_select_by_type_and_by_stream(self):
        start = self.append(unique("Other-"), events("Marker"))
        placed, paid, shipped = events("Placed", "Paid", "Shipped")
        self.append(self.stream, [placed, paid])
        self.append(unique("Other-"), shipped)
        for options, expected in (
            ({"filter_include": ["P.*d"]}, [placed, paid]),
            ({"filter_exclude": ["Marker", "Paid"]}, [placed, shipped]),
            ({"filter_include": ["Sh", "Pl"], "filter_by_prefix": True}, [placed, shipped]),
            (
                {"filter_include": [self.category], "filter_by_prefix": True, "filter_by_stream_name": True},
                [placed, paid],
            ),
            ({"filter_include": [r"Order\w+-\d"], "filter_by_stream_name": True}, [placed, paid]),
        ):
            with self.subTest(**options):
                self.assertEqual(ids(self.client.read_all(commit_position=start, **options)), ids(expected))

    def test_a_filtered_subscription_reports_progress_between_matches(self):
        start = self.append(self.stream, events("Marker"))
        self.append(self.stream, events(*["Skipped"] * 100))
        position = self.append(self.stream, events("Wanted"))
        options = {"filter_include": ["Wanted"], "include_checkpoints": True, "include_caught_up": True}
        options |= {"window_size": 10, "checkpoint_interval_multiplier": 1, "timeout": SECONDS}
        with self.client.subscribe_to_all(commit_position=start, **options) as subscription:
            received = list(itertools.takewhile(lambda event: not event.is_caught_up, subscription))
        self.assertEqual([event.commit_position for event in received if not event.is_checkpoint], [position])
        positions = [event.commit_position for event in received]
        self.assertEqual(positions, sorted(positions))
        self.assertTrue(start < positions[0] < position, positions)

    def test_a_persistent_subscription_replays_what_was_parked(self):
        good, bad = events("Good", "Bad")
        self.append(self.stream, [good, bad])
        self.client.create_subscription_to_stream("mail", self.stream, message_timeout=600)
        with self.client.read_subscription_to_stream("mail", self.stream, timeout=SECONDS) as subscription:
            first, second = next(subscription), next(subscription)
            self.assertEqual(ids([first, second]), [good.id, bad.id])
            subscription.ack(first)
            subscription.nack(second, "park")
            deadline = time.monotonic() + SECONDS
            while self.client.get_subscription_info("mail", self.stream).parked_message_count == 0:
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.05)
            self.client.replay_parked_events("mail", self.stream)
            self.assertEqual(next(subscription).id, bad.id)

    def test_an_eventsourcing_application(self):
        environment = {"PERSISTENCE_MODULE": "eventsourcing_kurrentdb", "KURRENTDB_URI": self.url}
        shop = Application(env={**environment, "IS_SNAPSHOTTING_ENABLED": "y"})
        self.addCleanup(shop.close)
        start = self.append(self.stream, events("Marker"))
        cart = Cart()
        cart.add("tea")
        shop.save(cart)
        shop.take_snapshot(cart.id)
        stale = shop.repository.get(cart.id)
        cart.add("milk")
        shop.save(cart)
        stale.add("coffee")
        with self.assertRaises(IntegrityError):
            shop.save(stale)
        self.assertEqual(shop.repository.get(cart.id).items, ["tea", "milk"])
        notifications = shop.recorder.select_notifications(start, 10, inclusive_of_start=False)
        self.assertEqual([one.originator_version for one in notifications], [0, 1, 2])
        with shop.recorder.subscribe(gt=notifications[1].id) as subscription:
            self.assertEqual(next(subscription).id, notifications[2].id)


class Cart(Aggregate):
    INITIAL_VERSION = 0

    def __init__(self):
        self.items = []

    @domain_event("Added")
    def add(self, item):
        self.items.append(item)


class Failover(ClientCase):
    size = 3
    settings = ("election-timeout-ms=2000",)

    def append_until_acknowledged(self, some, expected):
        deadline = time.monotonic() + SECONDS
        while True:
            try:
                return self.append(self.stream, some, expected)
            except (exceptions.GrpcError, exceptions.DeadlineExceededError, exceptions.DiscoveryFailedError):
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.1)

    def test_the_client_finds_the_new_leader_and_a_repeat_stays_idempotent(self):
        before, after = events("Before", "After")
        position = self.append_until_acknowledged([before], NO_STREAM)
        self.cluster.leader().kill()
        self.assertEqual(self.append_until_acknowledged([before], NO_STREAM), position)
        self.append_until_acknowledged([after], 0)
        self.assertEqual(ids(self.client.get_stream(self.stream)), [before.id, after.id])


class Secure(unittest.TestCase):
    def test_passwords_and_tokens_work_over_tls(self):
        directory = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "certificates")
        make_certificate(directory)
        cluster = SecureCluster(1, directory)
        self.addCleanup(cluster.close)
        url = f"kurrentdb://{{}}@{cluster[1].address}?tlsCaFile={directory}/ca.pem"
        Cluster.start(cluster)
        with KurrentDBClient(url.format(f"token:{cluster.token()}")) as client:
            client.append_to_stream("Order-1", events=events("Placed"), current_version=NO_STREAM)
        cluster.start()
        with KurrentDBClient(url.format("admin:changeit")) as client:
            self.assertEqual([event.type for event in client.get_stream("Order-1")], ["Placed"])
        with (
            KurrentDBClient(url.format("admin:mistyped")) as client,
            self.assertRaises(exceptions.UnauthenticatedError),
        ):
            client.get_stream("Order-1")


class Copy(ClientCase):
    def copy(self, what, target):
        script = os.path.join(ROOT, "examples", "copy_from_kurrentdb.py")
        environment = {**os.environ, "PYTHONPATH": os.path.join(ROOT, "client", "python")}
        return self.output_of(sys.executable, script, what, self.url, target, env=environment)

    def contents(self, client):
        return [
            (
                one.stream_name,
                one.stream_position,
                one.id,
                one.type,
                one.data,
                one.metadata,
                one.content_type,
                one.recorded_at,
            )
            for one in client.read_all(filter_exclude=())
        ]

    def test_the_example_resumes_and_preserves_events_and_metadata(self):
        cluster = Cluster(1, PATIENT)
        self.addCleanup(cluster.close)
        native = cluster.start().url() + "?timeout_ms=60000"
        target = self.enterContext(KurrentDBClient(connection_string(cluster)))
        shared = events("Shared")
        self.append("Truncated-1", events("A", "B", "C"))
        self.client.set_stream_metadata("Truncated-1", metadata={"$tb": 2, "owner": "sales"})
        self.append(
            "Odd-1", [NewEvent("Text", b"not JSON"), NewEvent("Bytes", b"{}", b"\0", "application/octet-stream")]
        )
        self.append("Odd-1", [NewEvent("$>", b"2@Truncated-1", content_type="application/octet-stream"), *shared])
        for stream in ("Deleted-1", "Tombstoned-1"):
            self.append(stream, events("A"))
        self.assertEqual(self.copy("events", native), "copied 7 events\n")

        self.append("Odd-2", shared)
        self.client.delete_stream("Deleted-1", current_version=0)
        self.client.tombstone_stream("Tombstoned-1", current_version=0)
        self.client.set_stream_metadata("Odd-1", metadata={"$tb": 1, "owner": "billing"})
        self.assertEqual(self.copy("events", native), "copied 1 events\n")
        self.copy("metadata", connection_string(cluster))

        self.assertEqual(self.contents(target), self.contents(self.client))
        for stream in ("Odd-1", "Truncated-1"):
            self.assertEqual(target.get_stream_metadata(stream)[0], self.client.get_stream_metadata(stream)[0])
        with self.assertRaises(exceptions.StreamIsDeletedError):
            target.get_stream("Tombstoned-1")


class CopyWithTags(ClientCase):
    def test_the_migration_guide_tags_the_events_up_to_the_cutover(self):
        preload = migration_guide.Preload(self)
        script, command = migration_guide.blocks("From KurrentDB")
        rule = json.loads(re.search(r"`(\{.*\})`", migration_guide.section("From KurrentDB"))[1])
        preload.rules.write_text(json.dumps([*json.loads(preload.rules.read_text()), rule]))
        (preload.directory / "copy.sh").write_text(script.replace("kurrentdb://old:2113?tls=false", self.url))
        (preload.directory / "examples").symlink_to(os.path.join(ROOT, "examples"))
        self.append("Order-1", [*events("Drafted"), NewEvent("OrderPlaced", b'{"customer": 7}'), *events("Paid")])
        preload.start(command, until="press Enter")
        self.append("Order-2", [NewEvent("OrderPlaced", b'{"customer": 8}', b'{"annal.tags": "seat:A1"}')])
        self.client.set_stream_metadata("Order-1", metadata={"$tb": 1})
        preload.finish("\n")
        expected = [("Order-1", ["customer:7"]), ("Order-1", []), ("Order-2", ["customer:8", "seat:A1"])]
        self.assertEqual(preload.stored_tags(), expected)


if __name__ == "__main__":
    unittest.main()
