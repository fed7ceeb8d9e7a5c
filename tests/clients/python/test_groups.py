"""group(): what the shared cases in cases/groups.json do not cover."""

import asyncio
import dataclasses
import pickle
import signal
import socket
import subprocess
import sys
import threading
import time
from unittest import mock
from uuid import uuid5

from support import PATIENCE, NodeCase, in_thread

import annal
from annal import new, testing

LONG_MS = 600_000

WORKER = """
import annal, signal, sys, time
store = annal.connect(sys.argv[1])
@store.group(sys.argv[2], annal.query(streams="In-" + sys.argv[2]), concurrency=2)
def handle(event):
    print(event.data, flush=True)
    if event.data == 2:
        signal.raise_signal(signal.SIGTERM)  # goes to this thread, so it does not wake the main thread
        while not store._client._consumers[sys.argv[2]].stopping:
            time.sleep(0.01)
store.run()
"""


@dataclasses.dataclass
class Sold:
    total: int


class GroupCase(NodeCase):
    def setUp(self):
        super().setUp()
        self.output = f"Out-{self.name}"

    def start(self, handler, store=None, **options):
        store = store or self.store
        options = {"lease_ms": LONG_MS, "retry_ms": 0, **options}
        self.store.group_put(self.name, self.query)
        store.group(self.name, self.query, **options)(handler)
        return in_thread(store.run)

    def full_batches(self):
        """Make the second fetch take all events, however slow the machine is."""
        self.enterContext(mock.patch.multiple("annal._consumers._group", BATCH_SECONDS=1e6, BATCH_SECONDS_MAX=1e6))

    def until_done(self, position):
        self.until(lambda: self.store.group_get(self.name).floor >= position)

    def outputs(self):
        return [event.data for event in self.store.read(self.output)]


class HandlerTest(GroupCase):
    def test_outputs_for_several_streams_are_typed_and_get_derived_ids_and_metadata(self):
        store = self.connect(types=[Sold], metadata=lambda: {"host": "a"})
        last = store.append(new(self.stream, Sold(3)), new(self.stream, Sold(4))).position
        shared = new(f"Other-{self.name}", "T")
        self.start(lambda event: [new(self.output, Sold(event.data.total * 2)), shared], store)
        self.until_done(last)
        causes, results = list(store.read(self.stream)), list(store.read(self.output))
        self.assertEqual([event.data for event in results], [Sold(6), Sold(8)])
        others = [event.id for event in store.read(shared.stream)]
        self.assertEqual(others, [uuid5(cause.id, f"{self.name}/1") for cause in causes])
        links = {"correlation_id": str(causes[0].id), "causation_id": str(causes[0].id)}
        self.assertEqual(results[0].metadata, {"host": "a", **links})

    def test_a_failure_is_logged_with_its_event_and_only_park_reveals_its_message(self):
        self.query = annal.query(stream_prefix=self.stream)
        last = self.store.append([new(f"{self.stream}{number}", "T", number) for number in range(4)]).position
        self.store.append(new(self.output, "T"))

        def handler(event):
            if event.data < 2:
                raise (KeyError("ada@example.org"), annal.Park("€" * 100))[event.data]
            taken = annal.query(streams=self.output)
            return "no event" if event.data == 2 else annal.Output(new(self.output, "T"), condition=taken)

        self.start(handler, max_attempts=1, max_parked=4)
        self.until(lambda: any("halted" in line for line in self.logged))
        reasons = [parked.reason for parked in self.store.group_get(self.name).parked_events]
        self.assertEqual(reasons, ["KeyError", "€" * 66, "TypeError", "ConditionFailed"])
        self.assertTrue(any(f"position {last} (stream {self.stream}3" in line for line in self.logged), self.logged)

    def test_plain_acks_and_appends_mix_in_one_key_and_a_rejected_append_keeps_the_acks(self):
        self.full_batches()
        calls = []

        def handler(event):
            calls.append(event.data)
            if event.data == 5:  # long enough for the renewal thread to send the pending acks
                self.until_done(event.position - 1)
            if event.data % 2:
                stale = event.data == 7 and event.attempt == 1
                return annal.Output(new(self.output, "T", event.data), expect=0 if stale else "any")

        last = self.append(*range(10))
        self.start(handler)
        self.until_done(last)
        self.assertEqual(calls, [0, 1, 2, 3, 4, 5, 6, 7, 7, 8, 9])
        self.assertEqual(self.outputs(), [1, 3, 5, 7, 9])

    def test_after_a_reset_a_changed_handler_adds_nothing_to_an_earlier_output(self):
        last, results = self.append(1), [new(self.output, "T", "first")]
        self.start(lambda event: results, max_attempts=1)
        self.until_done(last)
        results.append(new(self.output, "T", "second"))
        self.store.group_put(self.name, reset=True)
        self.until_done(last)
        self.assertEqual(self.outputs(), ["first"])

    def test_a_batch_whose_lease_is_lost_is_abandoned(self):
        self.full_batches()
        calls = []

        def handler(event):
            calls.append(event.data)
            if event.data == 2:
                self.store.group_put(self.name, reset=True, after=last - 1)
            return new(self.output, "T", event.data)

        last = self.append(1, 2, 3, 4)
        self.start(handler)
        self.until(lambda: self.outputs() == [1, 4])
        self.assertEqual(calls, [1, 2, 4])
        self.assertTrue(any("lost its lease" in line for line in self.logged), self.logged)

    def test_threads_handle_different_streams_at_once(self):
        self.query = annal.query(stream_prefix=self.stream)
        last = self.store.append([new(f"{self.stream}{number}", "T") for number in range(3)]).position
        together = threading.Barrier(3, timeout=PATIENCE)

        def handler(event):
            together.wait()

        self.start(handler, concurrency=3, max_attempts=1)
        self.until_done(last)

    def test_start_at_the_end_includes_the_clients_next_append(self):
        self.append(1)
        calls = []
        self.store.group(self.name, self.query, start="end")(lambda event: calls.append(event.data))
        last = self.append(2)
        in_thread(self.store.run)
        self.until_done(last)
        self.assertEqual(calls[0], 2)


class RunTest(GroupCase):
    def test_a_worker_that_may_not_create_its_group_joins_an_existing_one(self):
        self.start(lambda event: None, create=False)
        self.until_done(self.store.append(new(self.stream, "T")).position)
        self.assertEqual(self.store.group_get(self.name).lease_ms, LONG_MS)

    def test_a_worker_that_may_not_create_its_group_leaves_it_deleted(self):
        self.store.group_put(self.name, self.query)
        self.store.group_delete(self.name)
        self.store.group(self.name, self.query, create=False, start="end")(lambda event: None)
        self.store.append(new(self.stream, "T"))
        with self.assertLogs("annal"), self.assertRaises(annal.NotFound):
            self.store.run()
        self.assertRaises(annal.NotFound, self.store.group_get, self.name)

    def test_sigterm_finishes_the_event_and_releases_the_rest(self):
        self.append(1, 2, 3)
        self.store.group_put(self.name, self.query, lease_ms=LONG_MS)
        done = subprocess.run([sys.executable, "-c", WORKER, self.url, self.name], capture_output=True, timeout=300)
        self.assertEqual((done.returncode, done.stdout.split()), (-signal.SIGTERM, [b"1", b"2"]), done.stderr)
        lease = self.store.group_fetch(self.name, wait_ms=10_000)
        self.assertEqual([(event.data, event.attempt) for event in lease.events], [(3, 1)])

    def test_a_wrong_address_is_logged_and_can_be_stopped(self):
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        store = self.connect(f"annal://{address}?timeout_ms=100")
        running = self.start(print, store)
        self.until(lambda: any(address in line and self.name in line for line in self.logged))
        store.stop()
        running.result(PATIENCE)

    def test_invalid_arguments_are_rejected_early(self):
        async def handler(event):
            pass

        self.assertRaises(ValueError, self.store.group, self.name, self.query, concurrency=0)
        self.assertRaises(ValueError, self.store.group, self.name, self.query, start="middle")
        self.assertRaises(TypeError, self.store.group, self.name, "Order-1")
        self.assertRaises(TypeError, self.store.group(self.name, self.query), handler)
        self.assertRaises(TypeError, self.store.group_ack, "lease")
        self.assertRaises(TypeError, self.store.group_ack, annal.Lease(self.name, "lease"), failed=[1])
        self.assertRaises(TypeError, self.store.append, new(self.output, "T"), ack=[1])

    def test_the_status_has_the_definition_and_all_groups_are_listed(self):
        wanted = self.query | annal.query(types=["A", "B"], tags="x:1")
        names = [f"{self.name}-{number:03}" for number in range(101)]
        for name in names:
            self.store.group_put(name, wanted, key={"tag": "x:"}, metadata=b"\xff")
        found = list(self.store.groups(self.name))
        self.assertEqual([status.name for status in found], names)
        self.assertEqual((found[0].query, found[0].key, found[0].metadata), (wanted, {"tag": "x:"}, b"\xff"))

    def test_an_event_keeps_its_attempt_when_it_is_pickled(self):
        self.assertEqual(pickle.loads(pickle.dumps(annal.Event.of("T", attempt=3))).attempt, 3)


class AsyncioTest(GroupCase):
    def run_async(self, handler, steps, **options):
        """Run the handler until steps(running) has returned."""

        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.group(self.name, self.query, **{"lease_ms": LONG_MS, "retry_ms": 0, **options})(handler)
                running = asyncio.create_task(store.run())
                await asyncio.wait_for(steps(running), 2 * PATIENCE)
            await asyncio.wait([running])
            self.assertTrue(running.cancelled() or running.result() is None)

        self.store.group_put(self.name, self.query)
        asyncio.run(work())

    def test_tasks_handle_streams_at_once_and_each_in_order(self):
        self.query = annal.query(stream_prefix=self.stream)
        last = self.store.append([new(f"{self.stream}{number % 3}", "T", number) for number in range(30)]).position
        begun = set()

        async def handler(event):
            begun.add(event.stream)
            while len(begun) < 3:
                await asyncio.sleep(0.01)
            if event.data % 7 == 6 and event.attempt == 1:
                raise KeyError
            return new(self.output, "T", event.data)

        self.run_async(handler, lambda _: asyncio.to_thread(self.until_done, last), concurrency=3)
        self.assertEqual(sorted(self.outputs(), key=lambda n: n % 3), sorted(range(30), key=lambda n: n % 3))

    def test_a_handler_that_blocks_the_loop_keeps_its_lease(self):
        def handler(event):
            time.sleep(1.5)
            return new(self.output, "T", event.data)

        last = self.append(1)
        self.run_async(handler, lambda _: asyncio.to_thread(self.until_done, last), lease_ms=1000, max_attempts=0)
        self.assertEqual(self.outputs(), [1])

    def test_a_handler_that_blocks_the_loop_holds_only_its_own_key(self):
        self.enterContext(mock.patch.multiple("annal._consumers._group", BATCH_SECONDS=1e6, BATCH_SECONDS_MAX=0.5))
        self.query = annal.query(stream_prefix=self.stream)
        last = self.store.append([new(f"{self.stream}{number}", "T", number) for number in range(4)]).position
        calls, returned = [], []

        def handler(event):
            calls.append(event.data)
            if event.data == 1:
                returned.append(self.store.group_fetch(self.name, wait_ms=10_000))
                self.store.group_ack(returned[0], [one.position for one in returned[0].events])

        self.run_async(handler, lambda _: asyncio.to_thread(self.until_done, last))
        self.assertEqual((calls, [event.data for event in returned[0].events]), ([0, 1], [2, 3]))

    def test_cancellation_acknowledges_what_is_done_and_counts_no_attempt(self):
        self.append(1, 2, 3, 4)
        waiting = []

        async def handler(event):
            if event.data == 3:
                waiting.append(event)
                await asyncio.Event().wait()

        async def cancel(running):
            await asyncio.to_thread(self.until, lambda: waiting)
            running.cancel()
            await asyncio.wait([running])

        self.run_async(handler, cancel, concurrency=2)
        lease = self.store.group_fetch(self.name, wait_ms=10_000)
        self.assertEqual([(event.data, event.attempt) for event in lease.events], [(3, 1), (4, 1)])


class TimersTest(GroupCase):
    def test_fire_timers_works_with_an_async_client(self):
        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.group(self.name, self.query, delay_ms=LONG_MS)(lambda event: new(self.output, "T", event.data))
                running = asyncio.create_task(store.run())
                await testing.fire_timers(store, self.name, timeout=PATIENCE)
            await running

        self.append(1)
        asyncio.run(work())
        self.assertEqual(self.outputs(), [1])

    def test_fire_timers_leaves_the_timers_that_its_handler_starts(self) -> None:
        self.store.group_put(self.name, self.query, delay_ms=LONG_MS)
        self.append(1, 10)
        self.start(lambda event: new(self.stream, "T", event.data + 1))
        for expected in ([1, 10, 2, 11], [1, 10, 2, 11, 3, 12]):
            testing.fire_timers(self.store, self.name, timeout=PATIENCE)
            self.assertEqual([event.data for event in self.store.read(self.stream)], expected)
        self.assertRaises(annal.InvalidArgument, self.store.retention_put, self.stream, max_age_s=LONG_MS // 1000)
