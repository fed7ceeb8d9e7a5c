"""The clock and the timers for all of the client's deadlines, which a test's fake date must not move.

freezegun replaces time.monotonic(), and every module attribute that refers to it. That also stops asyncio's timers.
"""

import asyncio
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import BuiltinFunctionType

# The partial object hides the function from freezegun. Both variants are real even if the date is already frozen.
now: Callable[[], float]
if sys.platform == "linux":
    now = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    now = partial(getattr(sys.modules.get("freezegun.api"), "real_monotonic", time.monotonic))


def _is_faked() -> bool:
    return not isinstance(time.monotonic, BuiltinFunctionType)


class Timer:
    """Calls a function in an event loop after some real seconds. While the loop's clock is fake, a thread waits."""

    def __init__(self, loop: asyncio.AbstractEventLoop, seconds: float, callback: Callable[[], object]) -> None:
        self._loop, self._due = loop, now() + seconds
        self._callback: Callable[[], object] | None = callback
        self._waiting: asyncio.TimerHandle | threading.Timer
        if _is_faked():
            self._wait_in_thread()
        else:
            self._waiting = loop.call_later(seconds, self._on_loop_timer)

    def cancel(self) -> None:
        self._callback = None
        self._waiting.cancel()

    def _on_loop_timer(self) -> None:
        if _is_faked():  # the loop's clock has jumped since this timer was set
            self._wait_in_thread()
        else:
            self._fire()

    def _wait_in_thread(self) -> None:
        def wake() -> None:
            with suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._fire)

        self._waiting = threading.Timer(min(self._due - now(), threading.TIMEOUT_MAX), wake)
        self._waiting.daemon = True
        self._waiting.start()

    def _fire(self) -> None:
        if self._callback is not None:
            self._callback()


async def sleep(seconds: float) -> None:
    """Like asyncio.sleep(), in real seconds."""
    elapsed = asyncio.Event()
    timer = Timer(asyncio.get_running_loop(), seconds, elapsed.set)
    try:
        await elapsed.wait()
    finally:
        timer.cancel()
