"""
A process: events in, events out, each input handled exactly once.

What a handler returns is appended together with the checkpoint of the process, on condition that the checkpoint is
still where this instance found it. Of two instances that handle the same event one is refused, and goes on behind
what the other has done. Ids come from the event that was handled, so an append that is repeated, or made again on a
replay, is stored once.

    stored: the checkpoint as the store has it           done: the last event that this instance need not handle
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Callable
from uuid import uuid5

from . import _errors as errors
from ._events import Batch, Checkpoint, Event, NewEvent, event_list, new_id
from ._query import Query
from ._subscription import Subscription

if TYPE_CHECKING:
    from ._client import AsyncClient

IDLE_POSITIONS = 10_000  # without an output, in history; then the checkpoint is stored all the same
CLAIM_SECONDS = 10.0
UNCLAIMED_SECONDS = 60.0  # then nodes that know no claims may have become ones that do
RELEASE_SECONDS = 1.0
REST_SECONDS = 0.2  # after a call that no node answered

log = logging.getLogger("annal")


def metadata_of(cause: Event) -> dict[str, Any]:
    """What an event says of the one that caused it."""
    try:
        known = cause.metadata
    except ValueError:
        known = None
    correlation = known.get("correlation_id") if isinstance(known, dict) else None
    return {"correlation_id": correlation or str(cause.id), "causation_id": str(cause.id)}


def derive(events: list[NewEvent], cause: Event, process: str) -> bool:
    """Fill in ids and metadata. False when an id was given: then it is not certain where it comes from."""
    derived = True
    for place, event in enumerate(events):
        if event.id is None:
            event.id = uuid5(cause.id, f"{process}/{place}")
        else:
            derived = False
        if event.metadata is None or isinstance(event.metadata, dict):
            event.metadata = {**metadata_of(cause), **(event.metadata or {})}
    return derived


class Restart(Exception):
    """The checkpoint was set back: begin again from there."""


class Process:
    def __init__(self, store: AsyncClient, name: str, query: Query, handler: Callable[[Event], Any]) -> None:
        self.store = store
        self.name = name
        self.query = query
        self.handler = handler
        self.stopping = False
        self.stored = 0
        self.done = 0
        self.epoch = 0
        self.holder = str(new_id())
        self.claimed = False
        self.claim_at = 0.0  # when to claim it, or claim it again
        self.subscription: Subscription | None = None

    def begin(self) -> None:
        self.stopping = False

    def stop(self) -> None:
        self.stopping = True
        subscription = self.subscription
        if subscription is not None:
            self.store._io.cancel(subscription)

    async def run(self) -> None:
        try:
            while not self.stopping:
                await self._run_until_lost()
        finally:
            if self.claimed:
                await self.store._io.finish(self._release())

    async def _run_until_lost(self) -> None:
        try:
            await self._claim()
            await self._look()
            await self._follow()
        except (Restart, errors.OtherStore):
            log.warning("%s: its checkpoint was rewound: resuming from there", self.name)
        except errors.Unavailable as error:
            await self._rest(error)

    async def _rest(self, error: Exception) -> None:
        log.warning("%s: %s", self.name, error)
        await self.store._io.sleep(REST_SECONDS)

    async def _follow(self) -> None:
        io = self.store._io
        self.subscription = io.follow({"query": self.query.to_wire()}, self.stored)
        try:
            while not self.stopping:
                batch = await io.next(self.subscription, self.claim_at)
                if batch is not None:
                    await self._take(batch)
                elif self.subscription.ended:
                    return
                else:
                    await self._claim()
        finally:
            io.unfollow(self.subscription)
            self.subscription = None

    async def _take(self, batch: Batch) -> None:
        for event in batch:
            while event.position > self.done:
                await self._claim()
                if self.stopping:  # perhaps while another instance held the claim
                    return
                await self._handle(event)
        self.done = max(self.done, batch.position)
        if self.done > self.stored and (batch.live or self.done - self.stored >= IDLE_POSITIONS):
            await self._store()

    # ---- one event ----

    async def _handle(self, event: Event) -> None:
        made = event_list(await self.store._result_of(self.handler(event)))
        if not made:
            self.done = event.position
            return
        derived = derive(made, event, self.name)
        while True:
            checkpoint = Checkpoint(self.name, event.position, self.epoch, self.stored)
            try:
                appended = await self.store.append(made, checkpoint=checkpoint)
            except errors.Unavailable as error:
                if self.stopping:
                    return  # the next start finds out whether it was stored
                await self._rest(error)
                continue
            except errors.CheckpointConflict as error:
                self._learn(error)
                return
            except errors.EventIdConflict:
                if not derived:
                    raise
                # Handled before, when the handler returned other events.
            else:
                if appended.checkpoint is not None:
                    self.stored = appended.checkpoint.position
                elif not appended.duplicate:
                    self.stored = event.position
            self.done = event.position
            return

    # ---- the checkpoint ----

    async def _look(self) -> None:
        """What is stored now: by another instance, or by an earlier attempt of this one."""
        found = await self.store.checkpoint_get(self.name, consistency="linearizable")
        self.stored = self.done = found.position if found else 0
        self.epoch = max(self.epoch, found.epoch if found else 0)

    def _learn(self, conflict: errors.CheckpointConflict) -> None:
        """Another instance was ahead, or an earlier attempt of this one."""
        if conflict.position < self.stored:
            raise Restart
        if conflict.epoch > self.epoch:  # claimed by another one
            self.epoch, self.claim_at = conflict.epoch, 0.0
        self.stored = conflict.position
        self.done = max(self.done, self.stored)

    async def _store(self) -> None:
        """Without events."""
        try:
            await self.store.checkpoint_put(self.name, self.done, epoch=self.epoch, if_position=self.stored)
            self.stored = self.done
        except errors.CheckpointConflict as error:
            self._learn(error)

    # ---- one instance at a time, where nodes know claims ----

    async def _claim(self) -> None:
        """Become the holder, or stay it. Waits while another instance is."""
        io = self.store._io
        request = {"consumer": self.name, "holder": self.holder, "ttl_ms": int(CLAIM_SECONDS * 1000)}
        while not self.stopping and io.now() >= self.claim_at:
            try:
                answer = await self.store.call("claim", request, write=True, needs="claim")
            except errors.Unsupported:
                self.claim_at = io.now() + UNCLAIMED_SECONDS
            except errors.ClaimHeld:
                await io.sleep(CLAIM_SECONDS / 10)
            else:
                self.epoch = answer["epoch"]
                self.claim_at = io.now() + CLAIM_SECONDS / 3
                self.claimed = True

    async def _release(self) -> None:
        """Another instance need not wait until the claim has run out."""
        self.claimed, self.claim_at = False, 0.0
        request = {"consumer": self.name, "holder": self.holder}
        try:
            await self.store.call("release", request, timeout=RELEASE_SECONDS)
        except errors.AnnalError:
            pass  # then it does run out
