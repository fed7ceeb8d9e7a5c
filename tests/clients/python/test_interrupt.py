"""Ctrl-C ends a program with consumers cleanly, whichever function it interrupts."""

import subprocess
import sys

from support import PATIENCE, NodeCase, assert_claim_is_released

# Sends itself SIGINT at the given function call after its first event.
PROGRAM = """
import annal, annal._claim, asyncio, itertools, signal, sys
annal._claim.CLAIM_SECONDS = 600
signal.signal(signal.SIGINT, signal.default_int_handler)
url, name, at = sys.argv[1:]
calls = itertools.count()

def count(frame, what, argument):
    if what == "call" and next(calls) == int(at):
        sys.setprofile(None)
        signal.raise_signal(signal.SIGINT)

async def main():
    async with annal.AsyncClient(url) as store:
        @store.process(name, annal.query())
        async def handle(event):
            sys.setprofile(count)
        await store.run()

asyncio.run(main())
"""

STUCK = """
import annal, asyncio, signal, sys
signal.signal(signal.SIGINT, signal.default_int_handler)

async def main():
    async with annal.AsyncClient(sys.argv[1]) as store:
        @store.process("stuck", annal.query())
        async def handle(event):
            signal.raise_signal(signal.SIGINT)
            print("first")
            signal.raise_signal(signal.SIGINT)
            print("second")
        await store.run()

asyncio.run(main())
"""

# Receives SIGINT while it starts the consumer's thread, which already has the claim.
STARTING = """
import annal, annal._claim, signal, sys, threading
annal._claim.CLAIM_SECONDS = 600
signal.signal(signal.SIGINT, signal.default_int_handler)
store, handled = annal.connect(sys.argv[1]), threading.Event()
store.process("starting", annal.query())(lambda event: handled.set())

def watch(frame, what, argument):
    if what == "return" and frame.f_code is threading.Thread.start.__code__:
        sys.setprofile(None)
        handled.wait()
        signal.raise_signal(signal.SIGINT)

sys.setprofile(watch)
store.run()
"""


def run(program, *arguments):
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, text=True, capture_output=True, timeout=PATIENCE, check=False)


class InterruptTest(NodeCase):
    def setUp(self):
        super().setUp()
        self.append(1)

    def test_an_event_loop_ends_with_one_error_and_without_its_claim(self):
        for at in range(0, 144, 12):
            with self.subTest(at=at):
                errors = run(PROGRAM, self.url, f"c-{at}", str(at)).stderr
                self.assertTrue(errors.endswith("KeyboardInterrupt\n"), errors)
                self.assertNotIn("never retrieved", errors)
                assert_claim_is_released(self.store, f"c-{at}")

    def test_a_second_interrupt_reaches_a_handler_that_blocks_the_loop(self):
        ended = run(STUCK, self.url)
        self.assertEqual(ended.stdout, "first\n")
        self.assertIn("KeyboardInterrupt", ended.stderr)

    def test_a_blocking_client_waits_for_a_thread_that_it_was_starting(self):
        errors = run(STARTING, self.url).stderr
        self.assertTrue(errors.endswith("KeyboardInterrupt\n"), errors)
        assert_claim_is_released(self.store, "starting")
