"""A process: a consumer whose handler turns events into new events, exactly once.

The handler's result is appended atomically with the checkpoint, on the condition that the checkpoint has not moved. If
two instances handle the same event, only one append succeeds. IDs are derived from the handled event, so an append that
is retried, or repeated after a rewind, is stored once.

A handler that holds the GIL stops the renewals of its claim. Its instance keeps the finished work, and stores it when
it has the claim again. Otherwise, two such instances would take the claim from each other forever.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any, Callable
from uuid import uuid5

from . import _errors as errors
from ._consumer import OnError, Restart, SingleConsumer, Start
from ._events import Batch, Checkpoint, Event, NewEvent, event_list, with_defaults
from ._query import Query

if TYPE_CHECKING:
    from ._client import AsyncClient


def metadata_of(cause: Event) -> dict[str, Any]:
    """Return the metadata that links a new event to its cause."""
    try:
        known = cause.metadata
    except ValueError:
        known = None
    correlation = known.get("correlation_id") if isinstance(known, dict) else None
    return {"correlation_id": correlation or str(cause.id), "causation_id": str(cause.id)}


def derive(events: list[NewEvent], cause: Event, consumer: str) -> list[NewEvent]:
    """Return copies with derived IDs and metadata. The handler may return the same objects again."""
    copies = [copy.copy(event) for event in events]
    for index, event in enumerate(copies):
        event.id = event.id or uuid5(cause.id, f"{consumer}/{index}")
        event.metadata = with_defaults(event.metadata, metadata_of(cause))
    return copies


class Process(SingleConsumer):
    handler: Callable[[Event], Any]

    def __init__(self, store: AsyncClient, name: str, query: Query, on_error: OnError, start: Start) -> None:
        super().__init__(store, name, query, on_error, start)
        self._late: tuple[Event, list[NewEvent]] | None = None  # results from after the claim had expired

    async def _prepare(self) -> None:
        """On older nodes, a claim creates the checkpoint at position 0, so the end of the log must be stored first."""
        if self.start == "end" and not self.claim.places:
            await self._place(None)

    async def _place(self, timeout: float | None) -> None:
        # The head is read first. If there is no checkpoint after that, this client cannot have appended before it.
        head = await self.store.head(timeout=timeout)
        if await self.store.checkpoint_get(self.name, consistency="linearizable", timeout=timeout) is None:
            try:
                await self.store.checkpoint_put(self.name, head, if_position=0, timeout=timeout)
            except errors.CheckpointConflict:
                pass  # another instance was first
        self.store._unplaced.discard(self)

    async def _resume(self, checkpoint: int) -> None:
        if not self.stored <= checkpoint <= self.done:  # otherwise, keep the progress that is not stored yet
            self.done, self._late = checkpoint, None
        self.stored = checkpoint

    async def _take(self, batch: Batch) -> None:
        for event in batch:
            attempt = 0
            while event.position > self.done:
                await self._tend()
                if self.stopping:
                    return
                attempt += 1
                await self._handle(event, attempt)
        self.done = max(self.done, batch.position)

    async def _handle(self, event: Event, attempt: int) -> None:
        appending = expired = False
        try:
            late, self._late = self._late, None
            result = late[1] if late and late[0] == event else self.handler(event)
            results = [] if result is None else event_list(await self._result_of(result))
            if results:
                appending, expired = True, self.io.now() >= self.claim.held_until
                await self._append(results, event)
            else:
                self.done = event.position
        except Exception as error:
            if expired and isinstance(error, Restart):
                self._late = event, results
            if appending and isinstance(error, (Restart, errors.AccessDenied, errors.Unauthenticated)):
                raise  # not the event's fault, so it must not be skipped
            if await self._failed(error, event, attempt):
                self.done = event.position

    async def _append(self, results: list[NewEvent], cause: Event) -> None:
        events = derive(results, cause, self.name)
        while True:
            checkpoint = Checkpoint(self.name, cause.position, self.epoch, self.stored)
            try:
                appended = await self.store._append(events, None, None, checkpoint, None, self.cluster_id)
            except errors.Unavailable as error:
                if self.stopping:
                    return  # the next start finds out whether it was stored
                await self._rest(error)
                continue
            except errors.OtherStore as error:
                raise Restart(str(error)) from None
            except errors.CheckpointConflict as conflict:
                self._learn(conflict.position, conflict.epoch)
                if self.stored == checkpoint.if_position:
                    raise Restart from None
                continue
            except errors.EventIdConflict:
                if any(event.id is not None for event in results):
                    raise
                # The event was handled before, when the handler returned other events.
            else:
                self.done = cause.position
                if appended.checkpoint is not None:  # a duplicate does not store its checkpoint
                    self._learn(appended.checkpoint.position, appended.checkpoint.epoch)
                elif not appended.duplicate:
                    self.stored = cause.position
            self.done = cause.position
            return
