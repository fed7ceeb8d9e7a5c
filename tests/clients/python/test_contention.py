"""Concurrent decisions take about two attempts each, and queuing them makes no call fail or hang."""

import asyncio
import threading
from unittest import mock

from support import PATIENCE, NodeCase, in_thread

import annal
from annal import new, query

CALLS = 60
# On a busy machine, a queue would be dissolved, which takes more attempts.
WITHOUT_STALLS = mock.patch.multiple("annal._turns", STALL_SHARE=1000, STALL_SECONDS_MAX=1000)


class ContentionTest(NodeCase):
    def setUp(self):
        super().setUp()
        self.attempts = []

    def next_event(self, count):
        self.attempts.append(count)
        return new(self.stream, "T", count, tags=self.name)

    def update(self, store, decision=None, **options):
        return store.update(self.stream, lambda count, _: count + 1, decision or self.next_event, 0, **options)

    def decide(self, store, number=0):
        wanted = query(tags=f"own:{number}") | query(tags=self.name)
        return store.decide(wanted, lambda events: self.next_event(len(events)))

    def check(self, attempts_max=2 * CALLS):
        self.assertEqual([event.data for event in self.store.read(self.stream)], list(range(CALLS)))
        self.assertLessEqual(len(self.attempts), attempts_max)

    def gather(self, call, clients=1):
        async def run():
            stores = [annal.AsyncClient(self.url) for _ in range(clients)]
            try:
                return await asyncio.gather(*(call(stores[number % clients], number) for number in range(CALLS)))
            finally:
                self.assertFalse(any(store._queues.by_key for store in stores))
                await asyncio.gather(*(store.close() for store in stores))

        return asyncio.run(run())

    def in_threads(self, call):
        for future in [in_thread(lambda number=number: call(self.store, number)) for number in range(CALLS)]:
            future.result(PATIENCE)

    @WITHOUT_STALLS
    def test_updates_of_tasks(self):
        self.gather(lambda store, _: self.update(store))
        self.check()

    @WITHOUT_STALLS
    def test_updates_of_threads(self):
        self.in_threads(lambda store, _: self.update(store))
        self.check()

    @WITHOUT_STALLS
    def test_overlapping_decisions_of_tasks(self):
        self.gather(self.decide)
        self.check()

    @WITHOUT_STALLS
    def test_overlapping_decisions_of_threads(self):
        self.in_threads(self.decide)
        self.check()

    def test_separate_clients_back_off(self):
        self.gather(lambda store, _: self.update(store), clients=CALLS)
        self.check(attempts_max=CALLS * CALLS // 4)  # half of what it takes if all losers retry at once

    def test_decisions_that_only_read_run_in_parallel_again(self):
        running, most = 0, 0

        async def decision(count):
            nonlocal running, most
            if count == 0:
                return self.next_event(count)
            running += 1
            most = max(most, running)
            await asyncio.sleep(0.02)
            running -= 1

        self.gather(lambda store, _: self.update(store, decision))
        self.assertGreater(most, 1)

    def holding_the_turn(self, inside):
        """Runs inside() in a decision that has lost a conflict, and so has the stream's turn."""

        def decision(count):
            if count == 0:
                self.append(0)
                return self.next_event(count)
            return inside() if count == 1 else None

        return self.update(self.store, decision)

    def test_a_decision_can_wait_for_another_call_on_its_stream(self):
        inner = lambda: self.update(self.store, timeout=2) and None  # noqa: E731
        self.holding_the_turn(lambda: in_thread(inner).result(PATIENCE))
        self.assertEqual(self.store.count(self.query), 2)

    def test_a_call_whose_turn_does_not_come_still_gets_its_whole_timeout(self):
        def decision(count):
            if count == 1:
                self.append(1)
            return self.next_event(count)

        inner = lambda: self.update(self.store, decision, timeout=2) and None  # noqa: E731
        with WITHOUT_STALLS:
            self.holding_the_turn(lambda: in_thread(inner).result(PATIENCE))
        self.assertEqual(self.attempts, [0, 1, 2])
        self.assertFalse(self.store._client._queues.by_key)

    def transfer(self, store, number, reach=lambda call: call()):
        """Appends to one of two streams. Its decision reads both with update(), which it calls through reach()."""
        streams = [f"{self.stream}-{number % 2}", f"{self.stream}-{1 - number % 2}"]
        event = new(streams[0], "T", number, tags=self.name)

        def look(stream):
            return reach(lambda: store.update(stream, lambda *_: 0, lambda _: None, 0))

        def decision(_):
            for stream in streams:
                look(stream)
            return event

        async def async_decision(_):
            await asyncio.gather(*map(look, streams))
            return event

        is_async = isinstance(store, annal.AsyncClient)
        return store.update(streams[0], lambda *_: 0, async_decision if is_async else decision, 0)

    def test_nested_calls_of_tasks_and_threads_never_wait_for_their_callers(self):
        with WITHOUT_STALLS:
            self.gather(self.transfer)
            self.in_threads(self.transfer)
        self.assertEqual(self.store.count(query(tags=self.name)), 2 * CALLS)

    def test_decisions_can_wait_for_other_threads_that_call_each_others_streams(self):
        reach = lambda call: in_thread(call).result(PATIENCE)  # noqa: E731
        self.in_threads(lambda store, number: number < 10 and self.transfer(store, number, reach))
        self.assertEqual(self.store.count(query(tags=self.name)), 10)

    def test_the_calls_of_one_decision_take_turns(self):
        async def call(store, number):
            async def decision(count):
                await asyncio.gather(*(self.update(store) for _ in range(CALLS - count)))

            return number or await self.update(store, decision)

        self.gather(call)
        self.check()

    def test_a_canceled_or_failing_call_passes_its_turn_on(self):
        has_conflicted = threading.Event()

        async def call(store, number):
            def decision(count):
                if count:
                    has_conflicted.set()
                    if number % 3 == 1:
                        raise KeyError(number)
                return self.next_event(count)

            task = asyncio.ensure_future(self.update(store, decision))
            while number % 3 == 2 and not has_conflicted.is_set():
                await asyncio.sleep(0.001)
            if number % 3 == 2:
                task.cancel()
            return (await asyncio.gather(task, return_exceptions=True))[0]

        self.assertEqual({type(result) for result in self.gather(call)[::3]}, {annal.Appended})
