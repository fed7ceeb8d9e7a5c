"""A process: a consumer whose handler turns events into new events, exactly once.

The handler's result is appended atomically with the checkpoint, on the condition that the checkpoint has not moved. If
two instances handle the same event, only one append succeeds. IDs are derived from the handled event, so an append that
is retried, or repeated after a rewind, is stored once.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any, Callable, Literal
from uuid import uuid5

from . import _errors as errors
from ._consumer import Consumer, OnError, Restart
from ._events import Batch, Checkpoint, Event, NewEvent, event_list, with_defaults
from ._query import Query

if TYPE_CHECKING:
    from ._client import AsyncClient

Start = Literal["beginning", "end"]


def metadata_of(cause: Event) -> dict[str, Any]:
    """Return the metadata that links a new event to its cause."""
    try:
        known = cause.metadata
    except ValueError:
        known = None
    correlation = known.get("correlation_id") if isinstance(known, dict) else None
    return {"correlation_id": correlation or str(cause.id), "causation_id": str(cause.id)}


def derive(events: list[NewEvent], cause: Event, process: str) -> list[NewEvent]:
    """Return copies with derived IDs and metadata. The handler may return the same objects again."""
    copies = [copy.copy(event) for event in events]
    for index, event in enumerate(copies):
        event.id = event.id or uuid5(cause.id, f"{process}/{index}")
        event.metadata = with_defaults(event.metadata, metadata_of(cause))
    return copies


class Process(Consumer):
    handler: Callable[[Event], Any]

    def __init__(self, store: AsyncClient, name: str, query: Query, on_error: OnError, start: Start) -> None:
        super().__init__(store, name, query, on_error)
        if start not in ("beginning", "end"):
            raise ValueError(f"start is {start!r}: expected 'beginning' or 'end'")
        self.start = start

    async def _prepare(self) -> None:
        """A claim creates the checkpoint at position 0, so the end of the log must be stored first."""
        if self.start == "end" and await self.store.checkpoint_get(self.name, consistency="linearizable") is None:
            try:
                await self.store.checkpoint_put(self.name, await self.store.head(), if_position=0)
            except errors.CheckpointConflict:
                pass  # another instance was first

    async def _resume(self, checkpoint: int) -> None:
        if not self.stored <= checkpoint <= self.done:  # otherwise, keep the progress that is not stored yet
            self.done = checkpoint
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
        appending = False
        try:
            results = event_list(await self.store._result_of(self.handler(event)))
            if results:
                appending = True
                await self._append(results, event)
            else:
                self.done = event.position
        except Exception as error:
            if appending and isinstance(error, (Restart, errors.AccessDenied, errors.Unauthenticated)):
                raise  # not the event's fault, so it must not be skipped
            if await self._failed(error, event, attempt):
                self.done = event.position

    async def _append(self, results: list[NewEvent], cause: Event) -> None:
        events = derive(results, cause, self.name)
        while True:
            checkpoint = Checkpoint(self.name, cause.position, self.epoch, self.stored)
            try:
                appended = await self.store.append(events, checkpoint=checkpoint)
            except errors.Unavailable as error:
                if self.stopping:
                    return  # the next start finds out whether it was stored
                await self._rest(error)
                if self._is_other_store():
                    raise Restart("the store was restored or recreated") from None
                continue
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
