"""
SIGTERM while processes run: without this it would end the program at once, with its claims.

The first one stops all that runs, and ends the program when that has ended; a second one ends it at once. A program
that handles the signal itself is left to it. Python makes of Ctrl-C a KeyboardInterrupt, which needs nothing of this.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Callable

_running: list[Callable[[], None]] = []  # by the main thread
_came = False


def _end(number: int, _frame: FrameType | None) -> None:
    global _came
    _came = True
    signal.signal(number, signal.SIG_DFL)
    for stop in list(_running):
        stop()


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
            os.kill(os.getpid(), signal.SIGTERM)
