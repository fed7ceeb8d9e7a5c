"""What the calls of a client need of whoever moves the bytes."""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any

from .._errors import AnnalError
from .._events import Batch
from ._machine import Machine
from ._node import Call
from ._subscription import Subscription


class Io:
    """With blocking sockets none of these ever suspends: run() gets through a coroutine in one step."""

    machine: Machine
    suspends = True

    def now(self) -> float:
        raise NotImplementedError

    async def call(self, call: Call) -> Any:
        """Start it and wait for its end: its result, or its error raised."""
        raise NotImplementedError

    async def call_all(self, calls: Sequence[Call]) -> None:
        """Run the calls, concurrently if possible, until each has its result or its error."""
        for call in calls:
            with suppress(AnnalError):
                await self.call(call)

    def abort(self, call: Call) -> None:
        """Make call() raise Closed. Safe to call from any thread and from signal handlers."""
        raise NotImplementedError

    def follow(self, what: Any, after: int, reader: str = "") -> Subscription:
        raise NotImplementedError

    def unfollow(self, subscription: Subscription) -> None:
        raise NotImplementedError

    def cancel(self, subscription: Subscription) -> None:
        """Have next() return None. From any thread, and from signal handlers."""
        raise NotImplementedError

    async def next(self, subscription: Subscription, until: float | None = None) -> Batch | None:
        """The next batch; None when it was cancelled or has ended without an error, or at that time."""
        raise NotImplementedError

    async def sleep(self, seconds: float) -> None:
        raise NotImplementedError

    async def finish(self, steps: Coroutine[Any, Any, None]) -> None:
        """Run it to its end, also when the task that waits for it is cancelled."""
        await steps

    async def together(self, tasks: Sequence[Callable[[], Awaitable[None]]], stop: Callable[[], None]) -> None:
        """Run the tasks concurrently until all have ended, then raise the first error. An interrupt, a cancellation or
        SystemExit calls stop() to end the other tasks."""
        raise NotImplementedError

    def repeat(self, step: Callable[[Io], Awaitable[float | None]], delay: float) -> Callable[[], None]:
        """Call step(io) in the background after `delay`, and again after each delay that it returns, even while the
        caller blocks. Returns a function that ends this."""
        raise NotImplementedError

    async def close(self) -> None:
        raise NotImplementedError
