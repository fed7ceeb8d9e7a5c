"""Queues in which the conflicting decisions of one client take turns.

If N calls conflict and all retry at once, only one wins each round, which takes N * N / 2 attempts. So a call that has
lost a conflict joins a queue for the contended stream or query item, and new calls join that queue while it exists.
Each call then needs at most about two attempts. Calls that never conflict are never queued.

A queue admits one call at a time. Each call that ends without an append admits one more, so decisions that only read
still run in parallel.

A queue only saves attempts, so it must not make a call fail:

- The calls that a decision makes have their own queues, so they never wait for a turn that their caller holds or
  blocks.
- A decision can also depend on a waiting call in a way that is invisible here, such as through a lock or a worker. So a
  queue that stands still is dissolved, and its calls continue as if it had never existed.
- The wait does not count toward a call's timeout. A call that has waited that long proceeds out of turn.
"""

import asyncio
import os
import threading
from collections.abc import Awaitable, Iterable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field

from . import _clock
from ._connection._io import Io

# How long a queue may stand still. Both limits are twice those of the pause between two attempts.
STALL_SHARE = 0.2  # of the timeout
STALL_SECONDS_MAX = 2.0

_caller: ContextVar[object] = ContextVar("annal_decision", default=None)  # identifies the attempt that is running


@dataclass
class Queue:
    key: tuple[object, str]  # the caller, and the stream or query item
    moved_at: float  # when an attempt last began
    waiting: dict[Turn, None] = field(default_factory=dict)  # in order of arrival
    active: int = 0
    active_max: int = 1
    is_dissolved: bool = False


class Queues:
    """A client's queues. They belong to one process and one event loop, as the waiting calls do."""

    def __init__(self, owner: object = None) -> None:
        self.owner = owner
        self.lock = threading.RLock()
        self.by_key: dict[tuple[object, str], Queue] = {}

    def current(self, io: Io) -> Queues:
        """Return these queues, or new ones if the client was forked or has moved to another event loop."""
        owner = os.getpid(), asyncio.get_running_loop() if io.suspends else None
        return self if owner == self.owner else Queues(owner)


class Turn:
    """One call's place in a queue. Call end() in any case."""

    def __init__(self, queues: Queues, io: Io) -> None:
        self._queues = queues
        self._io = io
        self._caller = _caller.get()
        self._admitted: asyncio.Event | threading.Event
        self._queue: Queue | None = None

    def contended(self, keys: Iterable[str]) -> str | None:
        """Return the first of the keys that has a queue."""
        by_key = self._queues.by_key
        return next((key for key in keys if (self._caller, key) in by_key), None) if by_key else None

    @property
    def is_taken(self) -> bool:
        return self._queue is not None

    @property
    def is_held(self) -> bool:
        return self._queue is not None and not self._queue.is_dissolved

    async def take(self, key: str, timeout: float) -> None:
        """Wait until the call may proceed, but no longer than `timeout`."""
        now, patience = self._io.now(), min(timeout * STALL_SHARE, STALL_SECONDS_MAX)
        until = now + timeout
        self._admitted = asyncio.Event() if self._io.suspends else threading.Event()
        with self._queues.lock:
            scoped = self._caller, key
            queue = self._queue = self._queues.by_key.setdefault(scoped, Queue(scoped, now))
            queue.waiting[self] = None
            self._admit_next(queue)
        while not self._admitted.is_set():
            await self._wait(max(min(queue.moved_at + patience, until) - self._io.now(), 0))
            with self._queues.lock:
                if self not in queue.waiting:
                    return
                if self._io.now() >= queue.moved_at + patience:
                    queue.is_dissolved = True
                    del self._queues.by_key[queue.key]
                    self._admit_next(queue)
                elif self._io.now() >= until:
                    self._admit(queue)

    async def run[Result](self, attempt: Awaitable[Result]) -> Result:
        """Await an attempt, and give the calls that it makes their own queues."""
        if self._queue is not None:
            self._queue.moved_at = self._io.now()
        token = _caller.set(object())
        try:
            return await attempt
        finally:
            with suppress(ValueError):  # the garbage collector closes an abandoned task in another context
                _caller.reset(token)

    def end(self, has_appended: bool) -> None:
        queue = self._queue
        if queue is None:
            return
        with self._queues.lock:
            if queue.is_dissolved:
                return
            if self in queue.waiting:
                del queue.waiting[self]
            else:
                queue.active -= 1
                queue.active_max = 1 if has_appended else queue.active_max + 1
            self._admit_next(queue)
            if not queue.active:
                del self._queues.by_key[queue.key]

    async def _wait(self, seconds: float) -> None:
        admitted = self._admitted
        if isinstance(admitted, threading.Event):
            admitted.wait(seconds)
            return
        # asyncio.timeout() would follow a test's fake clock.
        waiter = asyncio.ensure_future(admitted.wait())
        timer = _clock.Timer(asyncio.get_running_loop(), seconds, waiter.cancel)
        try:
            await asyncio.wait([waiter])
        finally:
            timer.cancel()
            waiter.cancel()

    def _admit(self, queue: Queue) -> None:
        del queue.waiting[self]
        queue.active += 1
        self._admitted.set()

    @staticmethod
    def _admit_next(queue: Queue) -> None:
        while queue.waiting and (queue.is_dissolved or queue.active < queue.active_max):
            next(iter(queue.waiting))._admit(queue)
