"""Timers with a due time, on one node. tests/timers adds faults and moves the clocks."""

import asyncio
import threading
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from unittest import mock
from uuid import uuid4

from stores import Secure
from support import PATIENCE, NodeCase, in_thread

import annal
from annal import cancel_timer, new, query, set_timer, testing
from annal._timers import Timers

PAST = datetime(2001, 1, 1, tzinfo=timezone.utc)
FUTURE = datetime(2999, 1, 1, 0, 0, 0, 5, tzinfo=timezone.utc)
DAY = timedelta(days=1)
PAST_TAG = "annal.due:2001-01-01T00:00:00Z"


@dataclass
class Reminded:
    timer: str


def soon():
    return datetime.now(timezone.utc) + timedelta(seconds=1)


class TimerTest(NodeCase):
    def timer(self, name):
        return f"{self.name}-{name}"

    def remind(self, due):
        return new(self.stream, "Reminded", due.stream.partition("-")[2])

    def outputs(self):
        return sorted(event.data for event in self.store.read(self.stream))

    def fired(self):
        return list(self.store.read(query(categories=self.name, types="annal.TimerDue")))

    def start(self, *names):
        running = in_thread(lambda: self.store.run(*names))
        self.until(lambda: any(status.running for status in self.store.consumer_status().values()))
        self.addCleanup(running.result, PATIENCE)
        self.addCleanup(self.store.stop)

    def fire(self, until):
        testing.fire_due_timers(self.store, self.name, until, timeout=PATIENCE)

    def catch_up(self, position):
        self.store.checkpoint_wait(f"{self.name}-scheduler", position)

    def test_a_time_is_stored_in_utc_and_rounded_up(self):
        class OwnArithmetic(datetime):
            __sub__ = __rsub__ = None

        for at, text in (
            (OwnArithmetic(2027, 3, 1, tzinfo=timezone.utc), "2027-03-01T00:00:00Z"),
            (datetime(2027, 3, 1, 10, tzinfo=timezone(timedelta(hours=1))), "2027-03-01T09:00:00Z"),
            (datetime(9999, 12, 31, 23, 59, 58, 1, tzinfo=timezone.utc), "9999-12-31T23:59:59Z"),
        ):
            event = set_timer("T-1", at)
            self.assertEqual((event.type, event.data, event.tags), ("annal.TimerSet", {}, [f"annal.due:{text}"]))

    def test_bad_arguments_are_rejected_at_the_call(self):
        for at in 1.8e9, "2027-03-01T09:00:00Z", date(2027, 3, 1), DAY, None:
            self.assertRaises(TypeError, set_timer, "T-1", at)
        for at in PAST.replace(tzinfo=None), PAST.replace(year=1969), datetime.max.replace(tzinfo=timezone.utc):
            self.assertRaises(ValueError, set_timer, "T-1", at)
            self.assertRaises(ValueError, self.fire, at)
        self.assertRaises(TypeError, set_timer, None, PAST)
        self.assertRaises(ValueError, cancel_timer, "")
        for category in "", "T-1":
            self.assertRaises(ValueError, self.store.on_timer, category)
            self.assertRaises(ValueError, self.store.timer_scheduler, category)
        for option in "key", "start", "create", "delay_ms", "widen":
            self.assertRaises(TypeError, self.store.on_timer, "T", **{option: None})
        self.store.timer_scheduler("T")
        self.assertRaises(ValueError, self.store.on_timer("T"), self.remind)
        self.assertEqual(list(self.store.consumer_status()), ["T-scheduler"])

    def test_the_helper_fires_only_pending_timers_that_are_due(self):
        self.store.on_timer(self.name)(lambda due: [self.remind(due), set_timer(due.stream, FUTURE)])
        self.store.append(set_timer(self.timer(name), FUTURE) for name in ("due", "moved", "canceled"))
        self.store.append(set_timer(self.timer("moved"), FUTURE + DAY), cancel_timer(self.timer("canceled")))
        self.start()
        self.fire(FUTURE)
        self.assertEqual(self.outputs(), ["due"])
        self.fire(FUTURE + DAY)
        self.assertEqual(self.outputs(), ["due", "due", "moved"])

    def test_a_timer_that_changes_during_its_handler_has_no_output_and_no_failure(self):
        changes = {
            self.timer("canceled"): lambda stream: self.store.append(cancel_timer(stream)),
            self.timer("moved"): lambda stream: self.store.append(set_timer(stream, FUTURE)),
            self.timer("kept"): lambda _: None,
            self.timer("deleted"): self.store.stream_delete,
            self.timer("tombstoned"): self.store.stream_tombstone,
        }

        @self.store.on_timer(self.name, max_attempts=1, batch=8)
        def handle(due):
            changes[due.stream](due.stream)
            return annal.Output([self.remind(due), set_timer(due.stream, FUTURE)], expect={due.stream: "any"})

        self.store.retention_put(category=self.name, max_count=1)
        self.store.append(set_timer(stream, PAST) for stream in changes)
        self.start()
        self.fire(PAST)
        self.assertEqual(self.outputs(), ["kept"])
        self.assertEqual([line for line in self.logged if "failed" in line], [])

    def test_the_handler_is_not_called_for_a_timer_that_was_canceled_or_erased_after_firing(self):
        calls = []
        self.store.on_timer(self.name)(lambda due: calls.append(due.stream))
        self.start(f"{self.name}-scheduler")
        self.catch_up(self.store.append(set_timer(self.timer(name), PAST) for name in "abc").position)
        self.store.append(cancel_timer(self.timer("a")))
        self.store.erase(stream=self.timer("b"), versions=[2], fields=["metadata"])
        self.store.erase(stream=self.timer("c"), versions=[1, 2])
        self.start(f"{self.name}-handler")
        self.fire(PAST)
        self.assertEqual((len(self.fired()), calls), (3, [self.timer("b")]))

    def test_timers_with_ids_are_idempotent(self):
        first, second = uuid4(), uuid4()
        for is_repeat in False, True:
            events = set_timer(self.timer(1), FUTURE, id=first), cancel_timer(self.timer(2), id=second)
            self.assertEqual(self.store.append(events).duplicate, is_repeat)

    def test_a_parked_timer_is_skipped_once_it_is_canceled_or_set_again(self):
        @self.store.on_timer(self.name)
        def handle(due):
            if due.version > 2:
                return self.remind(due)
            if due.stream == self.timer("racing"):
                self.catch_up(self.store.append(set_timer(due.stream, PAST)).position)
            raise annal.Park("no")

        def parked():
            events = self.store.group_get(f"{self.name}-handler").parked_events
            return [self.store.event(position=one.position).stream for one in events]

        self.store.append(set_timer(self.timer(name), PAST) for name in ("kept", "moved", "canceled", "racing"))
        self.start()
        self.until(lambda: self.outputs() == ["racing"] and len(parked()) == 3)
        self.store.append(set_timer(self.timer("moved"), PAST), cancel_timer(self.timer("canceled")))
        self.until(lambda: self.outputs() == ["moved", "racing"] and parked() == [self.timer("kept")])

    def test_a_batch_has_one_linearizable_read_and_still_notices_cancellations(self):
        client, calls = self.store._client, []
        reads = self.enterContext(mock.patch.object(client, "_read", wraps=client._read))
        fetches = self.enterContext(mock.patch.object(client, "_fetch", wraps=client._fetch))
        self.store.on_timer(self.name, batch=100)(lambda due: calls.append(due.stream))
        self.start(f"{self.name}-scheduler")
        self.catch_up(self.store.append(set_timer(self.timer(n), PAST) for n in range(60)).position)
        self.store.append(cancel_timer(self.timer(n)) for n in range(1, 60, 2))
        self.start(f"{self.name}-handler")
        self.fire(PAST)
        self.assertEqual(calls, [self.timer(n) for n in range(0, 60, 2)])
        strong = [call for call in reads.call_args_list if call.args[::2] == ("stream_info", "linearizable")]
        self.assertTrue(0 < len(strong) <= fetches.call_count)

    def test_a_conflict_on_another_stream_is_a_failed_attempt(self):
        self.store.on_timer(self.name, retry_ms=1)(
            lambda due: annal.Output(new(self.stream, "T", due.attempt), expect=7 if due.attempt == 1 else 0)
        )
        self.store.append(set_timer(self.timer(1), PAST))
        self.start()
        self.fire(PAST)
        self.assertEqual(self.outputs(), [2])

    def test_a_stream_that_is_deleted_just_before_firing_stays_deleted(self):
        append, once = Timers._append, threading.Lock()

        async def delete_first(timers, ready):
            if once.acquire(blocking=False):
                self.store.stream_delete(self.timer("a"))
                self.store.stream_tombstone(self.timer("b"))
            await append(timers, ready)

        self.enterContext(mock.patch.object(Timers, "_append", delete_first))
        self.store.timer_scheduler(self.name)
        self.start()
        self.catch_up(self.store.append(set_timer(self.timer(name), PAST) for name in "abc").position)
        self.assertEqual([event.stream for event in self.fired()], [self.timer("c")])

    def test_malformed_timers_are_logged_and_block_no_other(self):
        times = (
            "",
            "2001-01-01T00:00:00+00:00",
            "2001-02-30T00:00:00Z",
            "2001-01-01T24:00:00Z",
            "0001-01-01T00:00:00Z",
        )
        tags = [[], [PAST_TAG, "annal.due:x"], *([f"annal.due:{text}"] for text in times)]
        odd = (b"\xff", b'{"correlation_id": "\\ud800"}', b'{"correlation_id": NaN}', b"[" * 5000 + b"]" * 5000)
        self.store.retention_put(category=self.name, max_age_s=86400, max_count=9)
        appended = self.store.append(
            [new(self.timer(f"bad{n}"), "annal.TimerSet", {}, some) for n, some in enumerate(tags)],
            [new(self.timer(f"other{n}"), "Other", {}, PAST_TAG) for n in range(2)],
            [new(self.timer(n), "annal.TimerSet", b"\xff", PAST_TAG, metadata=one) for n, one in enumerate(odd)],
        )
        self.store.timer_scheduler(self.name)
        self.start()
        self.catch_up(appended.position)
        self.assertEqual([event.stream for event in self.fired()], [self.timer(n) for n in range(len(odd))])
        self.assertIn("count limit", str(self.logged))
        for text, count in ("no valid due time", len(tags)), ("not a timer event", 1), ("retention policy", 1):
            self.assertEqual(len({line for line in self.logged if text in line}), count, self.logged)

    def test_an_unconfirmed_clock_that_is_ahead_fires_nothing_early(self):
        call, pong = self.store._client._call, {"time": 2**63 - 1, "role": "leader", "other_members": 2}

        async def unconfirmed(method, *arguments, **options):
            return pong if method == "ping" else await call(method, *arguments, **options)

        self.store._client._call = unconfirmed
        self.store.timer_scheduler(self.name)
        self.start()
        self.store.append(set_timer(self.timer("tomorrow"), soon() + DAY))
        self.catch_up(self.store.append(set_timer(self.timer("past"), PAST)).position)
        self.assertEqual([event.stream for event in self.fired()], [self.timer("past")])

    def test_many_timers_fire_despite_a_low_append_limit(self):
        url = self.enterContext(testing.node({"max-append": "32K", "max-event": "16K"}))
        self.store = self.connect(f"{url}?timeout_ms={PATIENCE}000")
        self.store.on_timer(self.name)(lambda _: None)
        self.store.append(set_timer(self.timer(n), FUTURE) for n in range(600))
        self.start()
        self.fire(FUTURE)
        self.assertEqual(len(self.fired()), 600)

    def test_a_rewound_scheduler_fires_what_it_has_missed_and_repeats_nothing(self):
        name = f"{self.name}-scheduler"
        self.store.checkpoint_put(name, self.store.append(set_timer(self.timer("missed"), PAST)).position)
        self.store.timer_scheduler(self.name)
        self.start()
        position = self.store.append(set_timer(self.timer("seen"), PAST)).position
        self.catch_up(position)
        self.store.checkpoint_put(name, 0, epoch=self.store.checkpoint_get(name).epoch)
        self.catch_up(position)
        self.assertEqual([event.stream for event in self.fired()], [self.timer("seen"), self.timer("missed")])

    def test_a_strict_async_client_needs_only_a_writer_grant(self):
        secure = Secure()
        self.addCleanup(secure.close)
        url = secure.account_url("clinic", ["writer:Reminder-*", "writer:Visit-*"], False)

        async def main():
            async with annal.AsyncClient(url, types=[Reminded], strict_types=True) as store:

                @store.on_timer("Reminder")
                async def remind(due):
                    return new("Visit-1", Reminded(due.stream))

                timers = [set_timer("Reminder-1", soon()), set_timer("Reminder-2", FUTURE)]
                timers[0].metadata = {"correlation_id": "request-7"}
                await store.update("Visit-1", lambda state, _: state, lambda _: timers, None)
                running = asyncio.create_task(store.run())
                while not await store.count(query(streams="Visit-1")):
                    self.assertEqual([one.error for one in store.consumer_status().values()], [None, None])
                    await asyncio.sleep(0.05)
                await testing.fire_due_timers(store, "Reminder", FUTURE, timeout=PATIENCE)
                store.stop()
                await running
                return [event async for event in store.read("Visit-1")]

        events = asyncio.run(asyncio.wait_for(main(), 2 * PATIENCE))
        self.assertEqual([event.data for event in events], [Reminded("Reminder-1"), Reminded("Reminder-2")])
        self.assertEqual(events[0].metadata["correlation_id"], "request-7")
