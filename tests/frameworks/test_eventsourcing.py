"""The suites that eventsourcing has for its own recorders, factories and applications, and what they leave out. Each
test has a store of its own, so that positions begin at 1."""

import contextlib
import io
import multiprocessing
import os
import subprocess
import sys
import tempfile
import threading
import unittest
from unittest import mock
from uuid import uuid4

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path[:0] = [os.path.join(ROOT, place) for place in ("client/python", "tests/system", "tests/clients", "examples")]

import bank  # noqa: E402
from cluster import Cluster  # noqa: E402
from eventsourcing.application import Application  # noqa: E402
from eventsourcing.dcb.tests import DCBRecorderTestCase  # noqa: E402
from eventsourcing.domain import Aggregate  # noqa: E402
from eventsourcing.persistence import (  # noqa: E402
    DatabaseError,
    DataError,
    InfrastructureFactoryError,
    IntegrityError,
    OperationalError,
    StoredEvent,
    Tracking,
)
from eventsourcing.system import MultiThreadedRunner, ProcessApplication, SingleThreadedRunner, System  # noqa: E402
from eventsourcing.tests import application as applications  # noqa: E402
from eventsourcing.tests import persistence as suites  # noqa: E402
from eventsourcing.tests import projection as projections  # noqa: E402
from eventsourcing.utils import Environment, get_topic  # noqa: E402
from proxy import Proxy  # noqa: E402

import annal.testing  # noqa: E402
from annal import eventsourcing as adapter  # noqa: E402
from annal import new, query  # noqa: E402

PATIENCE = "?timeout_ms=60000"  # the suites have a hundred threads, and machines other work


class WithStore(unittest.TestCase):
    """Applications find the store as users tell them to."""

    def setUp(self):
        url = self.enterContext(annal.testing.node()) + PATIENCE
        self.store = self.enterContext(annal.connect(url))
        settings = {"PERSISTENCE_MODULE": adapter.__name__, "ANNAL_URL": url}
        self.enterContext(mock.patch.dict(os.environ, settings))
        self.env = Environment("Shop", {**getattr(self, "env", {}), **settings})
        super().setUp()


class Aggregates(WithStore, suites.AggregateRecorderTestCase):
    def create_recorder(self):
        return adapter.AnnalAggregateRecorder(self.store, "Shop")


class Applications(WithStore, suites.ApplicationRecorderTestCase):
    def create_recorder(self):
        return adapter.AnnalApplicationRecorder(self.store, "Shop")

    def test_insert_subscribe(self):
        self.optional_test_insert_subscribe()


class ApplicationsWithTextIds(Applications):
    """Ids that are texts, and read like UUIDs."""

    def new_originator_id(self):
        return str(uuid4())


class NotificationsDoNotInterleave(WithStore, suites.NonInterleavingNotificationIDsBaseCase):
    def create_recorder(self):
        return adapter.AnnalApplicationRecorder(self.store, "Shop")


class Trackings(WithStore, suites.TrackingRecorderTestCase):
    def create_recorder(self):
        return adapter.AnnalTrackingRecorder(self.store, "Shop")


class Processes(WithStore, suites.ProcessRecorderTestCase):
    def create_recorder(self):
        return adapter.AnnalProcessRecorder(self.store, "Shop")


class OwnTrackingRecorder(adapter.AnnalTrackingRecorder):
    pass


class Factories(WithStore, suites.InfrastructureFactoryTestCase):
    def expected_factory_class(self):
        return adapter.AnnalFactory

    def expected_aggregate_recorder_class(self):
        return adapter.AnnalAggregateRecorder

    def expected_application_recorder_class(self):
        return adapter.AnnalApplicationRecorder

    def expected_tracking_recorder_class(self):
        return adapter.AnnalTrackingRecorder

    def tracking_recorder_subclass(self):
        return OwnTrackingRecorder

    def expected_process_recorder_class(self):
        return adapter.AnnalProcessRecorder


class ExampleApplication(WithStore, applications.ExampleApplicationTestCase):
    expected_factory_topic = get_topic(adapter.AnnalFactory)


class WholeApplications(WithStore, applications.ApplicationTestCase):
    pass


class Counters(adapter.AnnalTrackingRecorder, projections.EventCountersView):
    """A view that keeps its state in the store."""

    def count(self, kind):
        return self.store.count(query(categories=self.category, types=kind))

    def get_created_event_counter(self):
        return self.count("Created")

    def get_subsequent_event_counter(self):
        return self.count("Subsequent")

    def incr_created_event_counter(self, tracking):
        self.record([new(self.category, "Created")], tracking)

    def incr_subsequent_event_counter(self, tracking):
        self.record([new(self.category, "Subsequent")], tracking)


class Views(WithStore, projections.EventCountersViewTestCase):
    def construct_event_counters_view(self):
        return Counters(self.store, "Counters")


class ProjectionsToViews(WithStore, projections.AggregateEventCountersProjectionTestCase):
    view_class = Counters


class ProjectionsOfDecisions(WithStore, projections.TaggedDecisionCountersProjectionTestCase):
    view_class = Counters
    env = {"MAPPER_TOPIC": "eventsourcing.dcb.msgpack:MessagePackMapper"}


class Projections(WithStore, projections.EventSourcedProjectionTestCase):
    pass


class Boundaries(WithStore, DCBRecorderTestCase):
    def test_append_read(self):
        self._test_append_read(adapter.AnnalDCBRecorder(self.store, "School"))

    def test_append_subscribe(self):
        self._test_append_subscribe(adapter.AnnalDCBRecorder(self.store, "School"))


def stored(originator_id, version):
    return StoredEvent(originator_id, version, "Changed", b"state")


class WhatTheSuitesLeaveOut(WithStore):
    def recorder(self, name="Shop"):
        return adapter.AnnalProcessRecorder(self.store, name)

    def test_several_aggregates_are_stored_in_one_step_or_not_at_all(self):
        recorder, one, other = self.recorder(), uuid4(), uuid4()
        mixed = [stored(one, 1), stored(other, 0), stored(one, 2), stored(other, 1)]
        self.assertEqual(recorder.insert_events(mixed), [1, 2, 3, 4])
        self.assertEqual(recorder.select_notifications(None, 10)[2].originator_version, 2)
        with self.assertRaises(IntegrityError):
            recorder.insert_events([stored(one, 3), stored(other, 1)])
        self.assertEqual(recorder.select_events(one), [mixed[0], mixed[2]])
        self.assertEqual(recorder.select_events(other, lte=7, desc=True), [mixed[3], mixed[1]])

    def test_a_deleted_aggregate_can_be_created_again(self):
        recorder, snapshots, one = self.recorder(), adapter.AnnalSnapshotRecorder(self.store, "Shop"), uuid4()
        for count in (5, 2, 4):
            events = [stored(one, version) for version in range(1, count + 1)]
            for event in events:
                recorder.insert_events([event])
            self.assertRaises(IntegrityError, recorder.insert_events, [stored(one, 1)])
            self.assertEqual(recorder.select_events(one), events)
            self.assertEqual(recorder.select_events(one, gt=1), events[1:])
            self.assertEqual(recorder.select_events(one, lte=2, desc=True), events[1::-1])
            notified = [(one.originator_id, one.originator_version) for one in recorder.select_notifications(None, 9)]
            self.assertEqual(notified, [(one, version) for version in range(1, count + 1)])
            self.assertEqual(snapshots.select_events(one), [])
            snapshots.insert_events([events[1]])
            self.assertEqual(snapshots.select_events(one, lte=2), [events[1]])
            self.store.stream_delete(f"Shop-{one}")
            self.assertEqual(recorder.select_events(one), [])

    def test_versions_without_the_ones_before_are_refused(self):
        recorder, one = self.recorder(), uuid4()
        recorder.insert_events([stored(one, 1)])
        for wrong in ([stored(one, 3)], [stored(one, 2), stored(one, 4)], [stored(one, 0)]):
            with self.assertRaises(IntegrityError):
                recorder.insert_events(wrong)
        with self.assertRaises(DataError):
            recorder.insert_events([stored(uuid4(), -1)])
        self.assertEqual(recorder.max_notification_id(), 1)

    def test_of_two_programs_that_process_the_same_event_one_stores_what_it_made(self):
        first, second, tracking = self.recorder(), self.recorder(), Tracking("Orders", 7)
        self.assertIsNone(second.max_tracking_id("Orders"))
        first.insert_events([stored(uuid4(), 1)], tracking=tracking)
        with self.assertRaises(IntegrityError):
            second.insert_events([stored(uuid4(), 1)], tracking=tracking)
        second.insert_events([stored(uuid4(), 1)], tracking=Tracking("Orders", 8))
        first.insert_tracking(Tracking("Orders", 9))
        self.assertEqual(second.max_tracking_id("Orders"), 9)
        self.assertEqual(len(first.select_notifications(None, 10)), 2)

    def test_what_was_stored_is_not_stored_again_when_the_answer_is_lost(self):
        proxy = Proxy(os.environ["ANNAL_URL"].removeprefix("annal://").partition("?")[0])
        self.addCleanup(proxy.close)
        store = self.enterContext(annal.connect(f"annal://{proxy.address}?follow=off"))
        recorder, one = adapter.AnnalProcessRecorder(store, "Shop"), uuid4()
        recorder.insert_events([stored(one, 1)])
        proxy.lose_answers = 1
        self.assertEqual(recorder.insert_events([stored(one, 2)], tracking=Tracking("Orders", 7)), [2])
        self.assertEqual(proxy.lose_answers, 0)
        proxy.lose_answers = 1
        recorder.insert_tracking(Tracking("Orders", 8))
        self.assertEqual(proxy.lose_answers, 0)
        with self.assertRaises(IntegrityError):
            recorder.insert_tracking(Tracking("Orders", 8))
        self.assertEqual(len(recorder.select_notifications(None, 10)), 2)

    def test_a_tracking_that_was_set_back_is_gone_on_from(self):
        recorder = self.recorder()
        recorder.insert_tracking(Tracking("Orders", 7))
        self.store.checkpoint_put("Shop/Orders", 2, epoch=5)
        recorder.insert_tracking(Tracking("Orders", 3))
        self.assertEqual(recorder.max_tracking_id("Orders"), 3)

    def test_applications_see_their_own_events(self):
        names = ("Shop", "Shop-2", "Shop%2D2", "")
        one = uuid4()
        for version, name in enumerate(names):
            self.recorder(name).insert_events([stored(one, version)])
        for version, name in enumerate(names):
            found = self.recorder(name).select_notifications(None, 10)
            self.assertEqual([(event.originator_id, event.originator_version) for event in found], [(one, version)])

    def test_a_forked_child_can_iterate_a_subscription(self):
        application = Application()
        self.addCleanup(application.close)
        application.save(Aggregate())
        with application.recorder.subscribe(gt=0) as subscription:
            child = multiprocessing.get_context("fork").Process(target=next, args=[subscription])
            child.start()
            child.join()
        self.assertEqual(child.exitcode, 0)

    def test_a_long_history_of_decisions_is_read_up_to_its_head(self):
        recorder = adapter.AnnalDCBRecorder(self.store, "School")
        many = [adapter.DCBEvent("Enrolled", b"x" * 2000, ["course:1"]) for _ in range(3000)]
        recorder.append(many)
        response = recorder.read()
        self.assertEqual(response.head, 3000)
        recorder.append(many[:1])
        self.assertEqual([event.position for event in response], list(range(1, 3001)))
        self.assertEqual(len(list(recorder.read(limit=2500))), 2500)

    def test_a_system_of_applications_runs(self):
        class Printer(ProcessApplication):
            policy = bank.Receipts.policy

        for kind in (SingleThreadedRunner, MultiThreadedRunner):
            with kind(System([[bank.Bank, Printer]])) as runner:
                counter, printer = runner.get(bank.Bank), runner.get(Printer)
                before = len(printer.recorder.select_notifications(None, 100))
                ann, bob = counter.open("Ann", 30), counter.open("Bob", 0)
                for _ in range(10):
                    self.assertTrue(counter.transfer(ann, bob, 3))
                printer.recorder.wait("Bank", counter.recorder.max_notification_id(), timeout=60)
                self.assertEqual(len(printer.recorder.select_notifications(None, 100)), before + 10)

    def test_what_is_wrong_is_said_in_the_words_of_the_framework(self):
        with self.assertRaises(DataError):
            self.recorder().insert_events([StoredEvent(uuid4(), 1, "x" * 300, b"")])
        with self.assertRaises(InfrastructureFactoryError):
            adapter.AnnalFactory({"PROCESS_RECORDER_TOPIC": get_topic(adapter.AnnalDCBRecorder)}).process_recorder()
        nobody = annal.connect("annal://127.0.0.1:1?timeout_ms=100")
        with self.assertRaises(OperationalError):
            adapter.AnnalApplicationRecorder(nobody).max_notification_id()


class WithNarrowToken(unittest.TestCase):
    def test_nothing_is_tracked_or_decided_on_a_part_of_the_application(self):
        key = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "key")
        subprocess.run([annal.testing.find_program(), "--make-cluster-key", key], check=True, capture_output=True)
        url = self.enterContext(annal.testing.node({"cluster-key-file": key})) + "&timeout_ms=60000"
        admin = self.enterContext(annal.connect(url))
        token = admin.call("token_make", {"token": "part", "grants": ["read:Shop-a*"]}, write=True)["token"]
        store = self.enterContext(annal.connect(f"annals://{token}@{url.partition('@')[2]}"))
        recorder, decisions = adapter.AnnalApplicationRecorder(store, "Shop"), adapter.AnnalDCBRecorder(store, "Shop")
        for call in (
            lambda: recorder.select_notifications(None, 10),
            recorder.max_notification_id,
            lambda: next(recorder.subscribe()),
            decisions.read,
            lambda: next(decisions.subscribe()),
        ):
            with self.assertRaises(DatabaseError) as raised:
                call()
            self.assertIsInstance(raised.exception.__cause__, annal.AccessDenied)


class WithCluster(unittest.TestCase):
    def make_cluster(self):
        cluster = Cluster(3)
        self.addCleanup(cluster.close)
        return cluster, "annal://" + ",".join(node.address for node in cluster.nodes.values()) + PATIENCE

    def test_an_application_may_begin_before_its_cluster(self):
        cluster, url = self.make_cluster()
        starting = threading.Thread(target=cluster.start)
        starting.start()
        with annal.connect(url) as store:
            recorder = adapter.AnnalApplicationRecorder(store, "Shop")
            self.assertEqual(recorder.insert_events([stored(uuid4(), 1)]), [1])
        starting.join()

    def test_with_the_leader_killed_each_transfer_is_made_once_and_has_one_receipt(self):
        cluster, url = self.make_cluster()
        cluster.start()
        save, saved = bank.Bank.save, []

        def save_and_kill(application, *accounts):
            saved.append(accounts)
            if len(saved) == 12:
                cluster.leader().kill()
            return save(application, *accounts)

        printed = io.StringIO()
        with mock.patch.dict(os.environ, ANNAL_URL=url), mock.patch.object(bank.Bank, "save", save_and_kill):
            with contextlib.redirect_stdout(printed):
                bank.main()
        expected = ["paid: 33 refused: 7", "balances: [1, 99]", "receipts: 33"]
        self.assertEqual(printed.getvalue().splitlines(), expected)


if __name__ == "__main__":
    unittest.main()
