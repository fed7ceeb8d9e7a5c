"""process(): the failure policy, checkpoints, claims and rewinds."""

import asyncio
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
from unittest import mock

from support import PATIENCE, NodeCase, in_thread

import annal
from annal import new
from annal._connection._node import Call

FREEZES = """
import annal, annal._consumers._claim, signal, sys
annal._consumers._claim.CLAIM_SECONDS = 0.5
store = annal.connect(sys.argv[1])
@store.process(sys.argv[2], annal.query(streams="In-" + sys.argv[2]))
def handle(event):
    print(event.data, flush=True)
    if event.data == 1:
        signal.raise_signal(signal.SIGSTOP)
store.run()
"""

NO_THREADS = """
import annal, signal, sys, threading
store = annal.connect(sys.argv[1])
@store.process(sys.argv[2], annal.query(streams="In-" + sys.argv[2]))
def handle(event):
    threading.stack_size(1 << 60)
    signal.raise_signal(signal.SIGTERM)
store.run()
"""


class ConsumerCase(NodeCase):
    def start(self, handler, store=None, **options):
        store = store or self.store
        store.process(self.name, self.query, **options)(handler)
        return in_thread(store.run)

    def recorder(self, fail_at=None, times=1 << 30):
        """Return a list of the data of each call, and a handler that fills it."""
        calls = []

        def handler(event):
            calls.append(event.data)
            if event.data == fail_at and calls.count(fail_at) <= times:
                raise KeyError("to")

        return calls, handler

    def checkpoint(self):
        return self.store.checkpoint_get(self.name, consistency="linearizable")

    def move_checkpoint(self, position):
        self.store.checkpoint_put(self.name, position, epoch=self.checkpoint().epoch)


class FailureTest(ConsumerCase):
    def test_stop_keeps_the_progress_names_the_event_and_leaves_other_consumers_running(self):
        before, failing = self.append(1, 2), self.append(3)
        others = []
        self.store.process(f"other-{self.name}", self.query)(others.append)
        running = self.start(self.recorder(fail_at=3)[1])
        self.until(lambda: any(self.stream in line and f"position {failing}" in line for line in self.logged))
        self.assertEqual(self.checkpoint().position, before)
        self.store.checkpoint_wait(f"other-{self.name}", self.append(4))
        self.assertFalse(running.done())
        self.store.stop()
        self.assertIsInstance(running.exception(PATIENCE), KeyError)
        self.assertEqual(len(others), 4)

    def test_retry_and_skip(self):
        last = self.append(1, 2, 3)
        for action, expected in (("retry", [1, 2, 2, 2, 3]), ("skip", [1, 2, 3])):
            self.name += action
            calls, handler = self.recorder(fail_at=2, times=2)
            self.start(handler, self.connect(), on_error=action)
            self.store.checkpoint_wait(self.name, last)
            self.assertEqual(calls, expected)

    def test_a_function_chooses_the_action_also_for_a_result_that_is_rejected(self):
        self.store.append(new(f"Gone-{self.name}", "T"))
        self.store.stream_tombstone(f"Gone-{self.name}")
        results = {1: new(f"Gone-{self.name}", "T"), 2: new("Out-1", "T", object()), 3: "no event"}
        failures = []

        def policy(error, event, attempt):
            failures.append((type(error), event.data, attempt))
            return "retry" if event.data == 1 and attempt == 1 else "skip"

        self.start(lambda event: results[event.data], on_error=policy)
        self.store.checkpoint_wait(self.name, self.append(1, 2, 3))
        gone = annal.StreamDeleted
        self.assertEqual(failures, [(gone, 1, 1), (gone, 1, 2), (TypeError, 2, 1), (TypeError, 3, 1)])

    def test_a_retry_ends_when_the_checkpoint_is_moved_past_the_event_or_on_stop(self):
        self.short_claims()
        calls, handler = self.recorder(fail_at=1)
        failing = self.append(1)
        self.append(2, 1)
        running = self.start(handler, on_error="retry")
        self.until(lambda: calls)
        self.move_checkpoint(failing)
        self.until(lambda: 2 in calls and calls[-1] == 1)
        self.store.stop()
        running.result(PATIENCE)
        self.assertEqual(self.checkpoint().position, failing + 1)

    def test_the_leader_learns_where_a_consumer_runs_and_why_it_is_stuck(self):
        position = self.append(1)
        self.start(lambda event: {}["personal data"], on_error="retry")

        def claim():
            return self.store.call("claim_get", {"consumer": self.name})

        self.until(lambda: claim().get("failure") == {"position": position, "reason": "KeyError"})
        self.until(lambda: f":{os.getpid()}:" in claim().get("holder", ""))

    def test_with_asyncio_a_failure_stops_one_consumer(self):
        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.process(self.name, self.query)(lambda event: 1 / 0)
                store.process(f"other-{self.name}", self.query)(lambda event: asyncio.sleep(0))
                running = asyncio.create_task(store.run())
                self.append(1)
                while not self.logged:
                    await asyncio.sleep(0.01)
                await store.checkpoint_wait(f"other-{self.name}", self.append(2))
            await running

        self.assertRaises(ZeroDivisionError, asyncio.run, work())

    def test_a_handler_that_awaits_a_cancelled_task_has_failed(self):
        last = self.append(1, 2)

        async def handler(event):
            task = asyncio.create_task(asyncio.sleep(0))
            if event.data == 1:
                task.cancel()
            await task

        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.process(self.name, self.query, on_error="skip")(handler)
                running = asyncio.create_task(store.run())
                await store.checkpoint_wait(self.name, last)
            await running

        asyncio.run(work())
        self.assertEqual([self.stream in line for line in self.logged], [True])

    def test_an_exit_or_a_failing_policy_is_logged_and_keeps_the_progress(self):
        before = self.append(1)
        self.append(2)
        exiting = self.start(lambda event: sys.exit(3) if event.data == 2 else None, self.connect())
        self.assertIsInstance(exiting.exception(PATIENCE), SystemExit)
        self.assertIn(self.name, self.logged.pop())
        failing = self.start(self.recorder(fail_at=2)[1], on_error=lambda *_: 1 / 0)
        self.assertIsInstance(failing.exception(PATIENCE), ZeroDivisionError)
        self.assertIn(self.stream, self.logged[0])
        self.assertEqual(self.checkpoint().position, before)

    def test_of_two_simultaneous_runs_one_is_rejected_and_the_other_works(self):
        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.process(self.name, self.query)(lambda event: None)
                runs = asyncio.gather(store.run(), store.run(), return_exceptions=True)
                await store.checkpoint_wait(self.name, last)
            return [type(result) for result in await runs]

        last = self.append(1)
        self.assertEqual(asyncio.run(work()), [type(None), RuntimeError])

    def test_a_handler_can_terminate_its_child_process(self):
        context, codes = multiprocessing.get_context("fork"), []
        started = context.Event()

        @self.store.process(self.name, self.query)
        def handler(_event):
            child = context.Process(target=lambda: (started.set(), time.sleep(PATIENCE)))
            child.start()
            started.wait(PATIENCE)
            child.terminate()
            child.join()
            codes.append(child.exitcode)
            self.store.stop()

        self.append(1)
        self.addCleanup(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, signal.SIG_DFL))
        self.store.run()
        self.assertEqual(codes, [-signal.SIGTERM])

    def test_sigterm_ends_a_program_that_can_start_no_more_threads(self):
        self.append(1)
        done = subprocess.run([sys.executable, "-c", NO_THREADS, self.url, self.name], timeout=PATIENCE)
        self.assertEqual(done.returncode, -signal.SIGTERM)

    def test_invalid_options_are_rejected(self):
        for options in ({"on_error": "ignore"}, {"start": "now"}):
            self.assertRaises(ValueError, self.store.process, self.name, self.query, **options)


class ProgressTest(ConsumerCase):
    def test_nothing_is_repeated_after_stop_or_close(self):
        self.append(*range(30))
        calls, arrived = [], threading.Event()
        for how, at in (("stop", 9), ("close", 19), ("stop", 29)):
            store = self.connect()

            def handler(event, store=store, at=at):
                calls.append(event.data)
                if event.data == at:
                    arrived.set()
                    self.until(lambda: store._client._consumers[self.name].stopping)

            running = self.start(handler, store)
            self.assertTrue(arrived.wait(PATIENCE))
            arrived.clear()
            getattr(store, how)()
            running.result(PATIENCE)
        self.assertEqual(calls, list(range(30)))

    def test_a_cancelled_task_stores_its_progress(self):
        before = self.append(1, 2)
        self.append(3)

        async def work():
            async with annal.AsyncClient(self.url) as store:

                @store.process(self.name, self.query)
                async def handler(event):
                    if event.data == 3:
                        running.cancel()
                        await asyncio.sleep(PATIENCE)

                running = asyncio.create_task(store.run())
                await asyncio.wait([running])

        asyncio.run(work())
        self.assertEqual(self.checkpoint().position, before)

    def test_progress_is_stored_in_the_middle_of_a_batch(self):
        self.enterContext(mock.patch("annal._consumers._consumer.STORE_SECONDS", 0.1))
        last = self.append(*range(1000))
        self.start(lambda event: time.sleep(0.05))
        self.assertLess(self.store.checkpoint_wait(self.name, last - 999), last)

    def test_start_at_the_end_applies_only_without_a_checkpoint(self):
        self.append(1)
        calls, handler = self.recorder()
        running = self.start(handler, start="end")
        self.until(self.checkpoint)
        self.store.checkpoint_wait(self.name, self.append(2))
        self.store.stop()
        running.result(PATIENCE)
        last = self.append(3)
        in_thread(self.store.run)
        self.store.checkpoint_wait(self.name, last)
        self.assertEqual(calls, [2, 3])

    def test_start_at_the_end_replays_nothing_if_a_renewal_follows_the_checkpoints_deletion(self):
        self.short_claims()
        self.append(1)
        calls = []

        def handler(event):
            calls.append(event.data)
            if calls == [2]:
                self.store.checkpoint_delete(self.name)
                self.until(self.checkpoint)

        self.start(handler, start="end")
        self.until(self.checkpoint)
        self.store.checkpoint_wait(self.name, self.append(2))
        self.store.checkpoint_wait(self.name, self.append(3))
        self.assertNotIn(1, calls)
        self.assertIn(3, calls)

    def test_start_at_the_end_resumes_at_the_checkpoints_deletion(self):
        self.append(1)
        calls = []

        def handler(event):
            calls.append(event.data)
            if calls == [2]:
                self.store.checkpoint_delete(self.name)
                self.append(3)

        self.start(handler, start="end")
        self.until(self.checkpoint)
        self.append(2)
        self.until(lambda: any("checkpoint was deleted; resuming after position" in line for line in self.logged))
        self.store.checkpoint_wait(self.name, self.append(4))
        self.assertEqual(calls, [2, 3, 4])
        self.assertFalse([line for line in self.logged if "was moved" in line])

    def test_start_at_the_end_skips_what_followed_a_deletion_before_the_run(self):
        self.store.checkpoint_put(self.name, self.append(1))
        self.store.checkpoint_delete(self.name)
        self.append(2)
        calls, handler = self.recorder()
        self.start(handler, start="end")
        self.until(self.checkpoint)
        self.store.checkpoint_wait(self.name, self.append(3))
        self.assertEqual(calls, [3])

    def test_start_at_the_end_includes_what_the_client_appends_after_registering(self):
        self.append(1)
        calls, handler = self.recorder()
        self.store.process(self.name, self.query, start="end")(handler)
        self.append(2)
        in_thread(self.store.run)
        self.store.checkpoint_wait(self.name, self.append(3))
        self.assertEqual(calls, [2, 3])

    def test_the_blocking_client_rejects_an_async_handler_and_skips_nothing(self):
        async def handler(event):
            pass

        self.append(1)
        self.assertRaises(TypeError, self.store.process(self.name, self.query), handler)
        running = self.start(lambda event: handler(event), on_error="skip")
        self.assertIsInstance(running.exception(PATIENCE), TypeError)

    def test_an_idle_consumer_follows_a_rewind(self):
        self.short_claims()
        calls, handler = self.recorder()
        self.start(handler)
        self.store.checkpoint_wait(self.name, self.append(1, 2))
        self.move_checkpoint(0)
        self.until(lambda: calls == [1, 2, 1, 2])

    def test_a_reused_result_is_stored_for_each_event(self):
        result = new(f"Out-{self.name}", "Counted")
        self.start(lambda event: result)
        inputs = [new(self.stream, "T") for _ in range(3)]
        self.store.checkpoint_wait(self.name, self.store.append(inputs).position)
        causes = [event.metadata["causation_id"] for event in self.store.read(f"Out-{self.name}")]
        self.assertEqual(causes, [str(event.id) for event in inputs])
        self.assertEqual((result.id, result.metadata), (None, None))


class ClaimTest(ConsumerCase):
    def test_a_handler_that_blocks_longer_than_the_claim_keeps_it(self):
        """The client renews a short claim. The node is asked for a long one, so that no stall can make it expire."""
        self.short_claims()
        self.append(1)
        renewals = []

        def long_claim(method, params, _timeout, **options):
            return Call(method, {**params, "ttl_ms": 600_000} if method == "claim" else params, PATIENCE, **options)

        self.enterContext(mock.patch("annal._consumers._claim.Call", long_claim))

        def handler(_event):
            claim = store._consumers[self.name].claim
            expiry, stored_expiry = claim.held_until, self.store.call("claim_get", {"consumer": self.name})["expires"]
            self.until(lambda: not 0 < claim.held_until <= expiry + claim.seconds)  # this blocks the event loop
            renewals.append(claim.held_until > 0 and claim.epoch == self.checkpoint().epoch)
            renewals.append(self.store.call("claim_get", {"consumer": self.name})["expires"] > stored_expiry)
            store.stop()
            return new(f"Out-{self.name}", "T")

        store = annal.AsyncClient(self.url)
        store.process(self.name, self.query)(handler)

        async def work():
            async with store:
                await store.run()

        asyncio.run(work())
        self.assertEqual((renewals, len(list(self.store.read(f"Out-{self.name}")))), ([True, True], 1))

    def test_a_handler_that_loses_the_claim_each_time_still_makes_progress(self):
        self.short_claims()
        calls = []

        def handler(event):
            """Lose the claim, as a handler does that holds the GIL for long while another instance waits."""
            calls.append((event.data, self.checkpoint().position))
            claim = self.store._client._consumers[self.name].claim
            claim._end_renewals()
            claim.held_until = 0
            self.store.call("release", claim._names, write=True)
            self.store.call("claim", {"consumer": self.name, "holder": "other", "ttl_ms": 1}, write=True)
            return new(f"Out-{self.name}", "T") if event.data == 1 else None

        first, second, last = self.append(1), self.append(2), self.append(3)
        self.start(handler)
        self.store.checkpoint_wait(self.name, last)
        self.assertEqual(calls, [(1, 0), (2, first), (3, second)])
        self.assertEqual(len(list(self.store.read(f"Out-{self.name}"))), 1)

    def test_a_frozen_instance_loses_its_claim_and_does_not_continue_its_batch(self):
        self.short_claims()
        last = self.append(1, 2, 3)
        command = [sys.executable, "-c", FREEZES, self.url, self.name]
        with subprocess.Popen(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as frozen:
            try:
                self.assertEqual(frozen.stdout.readline(), "1\n")
                calls, handler = self.recorder()
                self.start(handler)
                self.store.checkpoint_wait(self.name, last)
                frozen.send_signal(signal.SIGCONT)
                self.assertIn(self.name, frozen.stderr.readline())
            finally:
                frozen.kill()
            self.assertEqual((calls, frozen.stdout.read()), ([1, 2, 3], ""))

    def test_removals_cost_at_most_one_checkpoint_per_second(self):
        last = self.append(*range(20))
        self.start(self.recorder()[1])
        self.store.checkpoint_wait(self.name, last)
        began, head = time.monotonic(), self.store.head()
        for before in range(2, 21):
            self.store.stream_truncate(self.stream, before)
        self.store.checkpoint_wait(self.name, head + 19)
        self.assertLessEqual(self.store.head() - head - 19, time.monotonic() - began + 3)

    def test_a_follow_loop_that_stores_only_events_and_empty_batches_reaches_the_end_of_an_append(self):
        batches = self.store.follow(annal.query(streams=f"In-{self.name}"))
        self.assertTrue(next(batch for batch in batches if batch.live).live)
        end = self.store.append(new(f"In-{self.name}", "T"), new(f"Other-{self.name}", "T")).position
        (event,) = next(batch for batch in batches if batch)
        self.store.checkpoint_put(self.name, event.position)
        self.assertGreaterEqual(in_thread(lambda: next(batches)).result(PATIENCE).position, end)

    def test_the_events_of_a_raw_fetch_count_for_the_session(self):
        self.store.group_put(self.name, annal.query(streams=f"In-{self.name}"))
        position, worker = self.append(1), self.connect()
        request = {"group": self.name, "lease": "raw", "wait_ms": 10_000}
        worker.call("group_fetch", request, write=True, timeout=PATIENCE)
        self.assertGreaterEqual(worker.position, position)
