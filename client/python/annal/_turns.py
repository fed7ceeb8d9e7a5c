"""Queues in which the conflicting decisions of one client take turns.

If N calls conflict and all retry at once, only one wins each round, which takes N * N / 2 attempts. So a call that has
lost a conflict joins a queue for the contended stream or query item, and new calls join that queue while it exists.
Each call then needs at most about two attempts. Calls that never conflict are never queued.

A queue admits one call at a time. Each call that ends without an append admits one more, so decisions that only read
still run in parallel. A waiting call also proceeds if the queue stands still, because the decision in front of it may
hang, or may itself be waiting for that call.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field

from ._io import Io


@dataclass
class Queue:
    key: str
    waiting: dict[Turn, None] = field(default_factory=dict)  # in order of arrival
    active: int = 0
    active_max: int = 1
    ended: int = 0


class Queues:
    """A client's queues. They belong to one process and one event loop, as the waiting calls do."""

    def __init__(self, owner: object = None) -> None:
        self.owner = owner
        self.lock = threading.RLock()
        self.by_key: dict[str, Queue] = {}

    def current(self, io: Io) -> Queues:
        """Return these queues, or new ones if the client was forked or has moved to another event loop."""
        owner = os.getpid(), asyncio.get_running_loop() if io.suspends else None
        return self if owner == self.owner else Queues(owner)


class Turn:
    """One call's place in a queue. Call end() in any case."""

    def __init__(self, queues: Queues, io: Io) -> None:
        self._queues = queues
        self._io = io
        self._admitted: asyncio.Event | threading.Event
        self._queue: Queue | None = None

    def contended(self, keys: Iterable[str]) -> str | None:
        """Return the first of the keys that has a queue."""
        by_key = self._queues.by_key
        return next((key for key in keys if key in by_key), None) if by_key else None

    @property
    def is_taken(self) -> bool:
        return self._queue is not None

    async def take(self, key: str, patience: float, until: float) -> bool:
        """Wait until the call is admitted, or no call has ended for `patience` seconds. Returns False at `until`."""
        self._admitted = asyncio.Event() if self._io.suspends else threading.Event()
        with self._queues.lock:
            queue = self._queue = self._queues.by_key.setdefault(key, Queue(key))
            queue.waiting[self] = None
            self._admit_next(queue)
        while not self._admitted.is_set():
            ended, left = queue.ended, until - self._io.now()
            if left <= 0:
                return False
            await self._wait(min(patience, left))
            with self._queues.lock:
                if queue.ended == ended and patience < left and self in queue.waiting:
                    self._admit(queue)
        return True

    def end(self, has_appended: bool) -> None:
        queue = self._queue
        if queue is None:
            return
        with self._queues.lock:
            if self in queue.waiting:
                del queue.waiting[self]
            else:
                queue.active, queue.ended = queue.active - 1, queue.ended + 1
                queue.active_max = 1 if has_appended else queue.active_max + 1
            self._admit_next(queue)
            if not queue.active:
                del self._queues.by_key[queue.key]

    async def _wait(self, seconds: float) -> None:
        admitted = self._admitted
        if isinstance(admitted, threading.Event):
            admitted.wait(seconds)
            return
        # Before Python 3.12, wait_for() can swallow a cancellation.
        waiter = asyncio.ensure_future(admitted.wait())
        try:
            await asyncio.wait([waiter], timeout=seconds)
        finally:
            waiter.cancel()

    def _admit(self, queue: Queue) -> None:
        del queue.waiting[self]
        queue.active += 1
        self._admitted.set()

    @staticmethod
    def _admit_next(queue: Queue) -> None:
        while queue.waiting and queue.active < queue.active_max:
            next(iter(queue.waiting))._admit(queue)
