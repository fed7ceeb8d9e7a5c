"""SIGTERM and Ctrl-C while consumers run.

The first signal stops the consumers, so that they release their claims, and then ends the program. A second one ends it
immediately. A handler that the program has installed is left in place. A signal skips the program's exit hooks, so
whatever must not be lost is added to `before_end`. Those hooks get a few seconds, because a server may be down.
"""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

HOOK_SECONDS = 5  # shorter than the time after which container runtimes send SIGKILL

before_end: set[Callable[[], object]] = set()
_running: list[Callable[[], None]] = []  # by the main thread
_came = False


def _end(number: int, _frame: FrameType | None) -> None:
    global _came
    _came = True
    signal.signal(number, signal.SIG_DFL)
    for stop in list(_running):
        stop()


def _run_hooks() -> None:
    for hook in before_end:
        with suppress(Exception):
            hook()


def _leave_parent() -> None:
    """A forked child runs none of its parent's consumers, so SIGTERM must end it."""
    global _running, _came
    _running, _came = [], False
    if signal.getsignal(signal.SIGTERM) is _end:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_leave_parent)


@contextmanager
def ended_by_signal(stop: Callable[[], None]) -> Iterator[None]:
    """Only the main thread can hear signals: elsewhere this does nothing."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    if signal.getsignal(signal.SIGTERM) is signal.SIG_DFL and not _came:
        signal.signal(signal.SIGTERM, _end)
    running = _running  # a fork replaces it
    running.append(stop)
    try:
        yield
    finally:
        running.remove(stop)
        if not _running and signal.getsignal(signal.SIGTERM) is _end:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if not _running and _came:
            hooks = threading.Thread(target=_run_hooks, daemon=True)
            with suppress(RuntimeError):  # the process may be at its limit of threads
                hooks.start()
                hooks.join(HOOK_SECONDS)
            os.kill(os.getpid(), signal.SIGTERM)


@contextmanager
def deferred_interrupt(notify: Callable[[], object]) -> Iterator[None]:
    """Make the first Ctrl-C call `notify`, which must arrange for a KeyboardInterrupt at a safe point.

    Python's own handler raises it between any two instructions. In an event loop, that can drop a task's wake-up, so
    that the program never ends. asyncio.run() prevents this by itself, but run_until_complete() does not."""
    default = signal.default_int_handler
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGINT) is not default:
        yield
        return
    process = os.getpid()

    def handle(number: int, _frame: FrameType | None) -> None:
        signal.signal(number, default)
        if os.getpid() != process:  # a forked child runs none of the consumers
            raise KeyboardInterrupt
        notify()

    signal.signal(signal.SIGINT, handle)
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGINT) is handle:
            signal.signal(signal.SIGINT, default)
