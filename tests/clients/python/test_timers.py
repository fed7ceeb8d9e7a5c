"""Timers with a due time, on one node. tests/timers adds faults and moves the clocks."""

import asyncio
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from unittest import mock
from uuid import uuid4, uuid5

from stores import Secure
from support import PATIENCE, NodeCase, in_thread

import annal
from annal import cancel_timer, new, query, set_timer, testing

PAST = datetime(2001, 1, 1, tzinfo=timezone.utc)
FUTURE = datetime(2999, 1, 1, 0, 0, 0, 5, tzinfo=timezone.utc)
DAY = timedelta(days=1)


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

    def await_firing(self, *names):
        self.until(lambda: {self.timer(name) for name in names} <= {event.stream for event in self.fired()})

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
        for option in "key", "start", "create", "delay_ms", "widen":
            self.assertRaises(TypeError, self.store.on_timer, "T", **{option: None})
        self.store.on_timer("T")(self.remind)
        self.assertRaises(ValueError, self.store.on_timer("T"), self.remind)
        self.assertEqual(list(self.store.consumer_status()), ["T-handler"])

    def test_the_helper_fires_only_pending_timers_that_are_due(self):
        self.store.on_timer(self.name)(lambda due: [self.remind(due), set_timer(due.stream, FUTURE)])
        self.store.append(set_timer(self.timer(name), FUTURE) for name in ("due", "moved", "canceled"))
        self.store.append(set_timer(self.timer("moved"), FUTURE + DAY), cancel_timer(self.timer("canceled")))
        self.start()
        self.fire(FUTURE)
        self.assertEqual(self.outputs(), ["due"])
        self.assertEqual(self.fired()[0].id, uuid5(next(self.store.read(self.timer("due"))).id, "annal.TimerDue"))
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

        self.store.append(set_timer(stream, PAST) for stream in changes)
        self.start()
        self.fire(PAST)
        self.assertEqual(self.outputs(), ["kept"])
        self.assertEqual([line for line in self.logged if "failed" in line], [])

    def test_the_handler_is_not_called_for_a_timer_that_was_canceled_or_erased_after_firing(self):
        calls = []
        self.store.on_timer(self.name)(lambda due: calls.append(due.stream))
        self.store.append(set_timer(self.timer(name), PAST) for name in "abc")
        self.await_firing(*"abc")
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
                self.store.append(set_timer(due.stream, PAST))
            raise annal.Park("no")

        def parked():
            events = self.store.group_get(f"{self.name}-handler").parked_events
            return [self.store.event(position=one.position).stream for one in events]

        self.store.append(set_timer(self.timer(name), PAST) for name in ("kept", "moved", "canceled", "racing"))
        self.start()
        self.until(lambda: self.outputs() == ["racing"] and len(parked()) == 3)
        self.store.append(set_timer(self.timer("moved"), PAST), cancel_timer(self.timer("canceled")))
        self.until(lambda: self.outputs() == ["moved", "racing"] and parked() == [self.timer("kept")])

    def test_a_batch_has_one_read_and_still_notices_cancellations_and_deletions(self):
        client, calls = self.store._client, []
        self.store.on_timer(self.name, batch=100)(lambda due: calls.append(due.stream))
        self.store.append(set_timer(self.timer(n), PAST) for n in range(61))
        self.await_firing(*range(61))
        self.store.append(cancel_timer(self.timer(n)) for n in range(1, 60, 2))
        self.store.stream_delete(self.timer(60))
        requests = self.enterContext(mock.patch.object(client, "_call", wraps=client._call))
        fetches = self.enterContext(mock.patch.object(client, "_fetch", wraps=client._fetch))
        self.start()
        testing.fire_timers(self.store, f"{self.name}-handler", timeout=PATIENCE)
        self.assertEqual(calls, [self.timer(n) for n in range(0, 60, 2)])
        reads = [call for call in requests.call_args_list if call.args[0] in ("read_all", "stream_info")]
        self.assertTrue(0 < len(reads) <= 2 * fetches.call_count, reads)  # a read's first page is short

    def test_a_conflict_on_another_stream_is_a_failed_attempt(self):
        self.store.on_timer(self.name, retry_ms=1)(
            lambda due: annal.Output(new(self.stream, "T", due.attempt), expect=7 if due.attempt == 1 else 0)
        )
        self.store.append(set_timer(self.timer(1), PAST))
        self.start()
        self.fire(PAST)
        self.assertEqual(self.outputs(), [2])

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
                    self.assertEqual([one.error for one in store.consumer_status().values()], [None])
                    await asyncio.sleep(0.05)
                await testing.fire_due_timers(store, "Reminder", FUTURE, timeout=PATIENCE)
                store.stop()
                await running
                return [event async for event in store.read("Visit-1")]

        events = asyncio.run(asyncio.wait_for(main(), 2 * PATIENCE))
        self.assertEqual([event.data for event in events], [Reminded("Reminder-1"), Reminded("Reminder-2")])
        self.assertEqual(events[0].metadata["correlation_id"], "request-7")
