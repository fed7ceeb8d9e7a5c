"""A process: a consumer whose handler turns events into new events, exactly once.

The handler's result is appended atomically with the checkpoint, on the condition that the checkpoint has not moved. If
two instances handle the same event, only one append succeeds. IDs are derived from the handled event, so an append that
is retried, or repeated after a rewind, is stored once.

With `batch`, the handler runs ahead, and the results of several events share an append. If that append is rejected,
half as many are tried, until the event that is to blame stands alone. The handler is not called again for that.

A handler that holds the GIL stops the renewals of its claim. Its instance keeps the finished work, and stores it when
it has the claim again. Otherwise, two such instances would take the claim from each other forever.

When a stream is undeleted, a process handles the events that it may have missed; see _hidden.py.
"""

import math
from collections.abc import Callable, Sequence
from typing import Any

from .. import _errors as errors
from .._events import Batch, Checkpoint, Event, NewEvent
from .._group_types import Output, Widen
from .._query import Query, matches
from .._read_models._replay import events_of
from ._claim import Claim
from ._consumer import OnError, Restart, SingleConsumer, Start
from ._hidden import Hidden
from ._outputs import AppendTimeout, Handled, Outputs, check_batch, encode, writes_of
lazy from .._client import AsyncClient


class Process(SingleConsumer):
    handler: Callable[[Event], Any]
    wants_life = True
    stores_each_life = False

    def __init__(
        self,
        store: AsyncClient,
        name: str,
        query: Query,
        on_error: OnError,
        start: Start,
        batch: int,
        widen: Widen | None,
        narrow: bool,
    ) -> None:
        super().__init__(store, name, query, on_error, start)
        if widen not in (None, "deliver", "skip"):
            raise ValueError(f"invalid widen {widen!r}: expected 'deliver' or 'skip'")
        self.batch, self.widen, self.narrow = check_batch(batch), widen, narrow
        self._began_at = 0  # the position after which the current subscription has started
        self._known_at = 0  # the current subscription sees every change up to this position
        self._hidden = Hidden()
        self._results: dict[int, tuple[Event, Handled | Exception]] = {}  # by position, until they are stored
        self._batch_end = 0, 0  # the positions of the current batch's last event, and of the batch itself

    def _new_claim(self) -> Claim:
        return Claim(self.io, self.name, self.start == "end", self.query, self.widen, self.narrow)

    async def _prepare(self) -> None:
        """Start a run without a checkpoint at the end of the log. A claim would start it at an earlier deletion."""
        if self.start == "end" and not self.claim.epoch:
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
            self.done, self._results = checkpoint, {}
        self.stored = checkpoint
        self._hidden.resume(self.done, self.claim.hidden)
        self._began_at = self.done
        self._known_at = max(self.epoch, self.io.machine.position) * self.io.machine.address.session

    async def _take_undelete(self, stream: str, position: int) -> None:
        # After an earlier undelete, the subscription has delivered its own part of the events.
        to = position if position > self._known_at else self._began_at
        owed = await self._hidden.note_undelete(self.store, stream, position, to)
        if owed is None:
            return
        events = await events_of(self.store, self.query, [stream], position)
        for event in events:
            attempt, is_owed = 1, event.position <= owed.to or self._was_passed(event, before=position)
            while is_owed and owed.after < event.position and not self.stopping:
                await self._tend()
                if await self._handle(event, attempt):
                    owed = self._hidden.owed[stream] = owed._replace(after=event.position)
                attempt += 1
        if events and not self.stopping:
            del self._hidden.owed[stream]

    async def _store_hidden(self, wanted: list[int]) -> None:
        """Store the ranges before the checkpoint can pass an event in them."""
        while wanted != self._hidden.stored:
            request = {**Checkpoint(self.name, self.stored, self.epoch, self.stored).to_wire(), "hidden": wanted}
            try:
                await self.store._call("checkpoint_put", request, None, writes=True, store=self.cluster_id)
            except errors.CheckpointConflict as conflict:
                self._learn(conflict.position, conflict.epoch)
                continue
            except errors.OtherStore as error:
                raise Restart(str(error)) from None
            except errors.InvalidArgument as error:
                if error.argument != "hidden":  # otherwise, the cluster cannot store it yet
                    raise
            self._hidden.stored = wanted

    def _was_passed(self, event: Event, before: float = math.inf) -> bool:
        """Return whether a former query has passed the event, before that position, and the subscription skips it."""
        return any(
            event.position <= until < before and matches(former, event.stream, event.stored_type, event.tags)
            for former, until in self.claim.passed
        )

    async def _take(self, batch: Batch) -> None:
        life = batch.life
        if life and life.what == "undeleted":
            await self._take_undelete(life.stream, batch.position)
            if self.stopping:
                return
        is_deletion = life is not None and life.what == "deleted"
        await self._store_hidden(self._hidden.note_batch(batch.position, batch.live, is_deletion))
        if any(self.done < until for _, until in self.claim.passed):
            batch = Batch([event for event in batch if not self._was_passed(event)], batch.position, batch.live)
        size = self.batch
        self._batch_end = batch[-1].position if batch else 0, batch.position
        try:
            for index, event in enumerate(batch):
                attempt = 0
                while event.position > self.done:
                    await self._tend()
                    if self.stopping:
                        return
                    if size == 1:
                        attempt += 1
                        await self._handle(event, attempt)
                    elif not await self._handle_together(batch[index : index + size]):
                        size //= 2
                    elif event.position <= self.done:
                        size = min(2 * size, self.batch)
                size = max(size, min(2, self.batch))
            self.done = max(self.done, batch.position)
        finally:
            if self.io.now() < self.claim.held_until:
                self._results.clear()

    async def _result(self, event: Event) -> Handled | Exception:
        """Call the handler, unless its result for this event is known."""
        known = self._results.get(event.position)
        if known is not None and known[0] == event:
            return known[1]
        result: Handled | Exception
        try:
            if self.store._tracing:
                result = await self.store._tracing.handle(self, event, Output)
            else:
                made = self.handler(event)
                if type(made) is not NewEvent:  # the usual result needs no check for an awaitable
                    made = () if made is None else await self._result_of(made)
                result = encode(self.store, self.name, event, Output(made))
        except Exception as error:
            result = error
        self._results[event.position] = event, result
        return result

    async def _handle_together(self, events: Sequence[Event]) -> bool:
        """Handle the first events, up to one that fails. Returns False if none is done."""
        outputs, begun_at = Outputs(len(events)), self.io.now()
        for event in events:
            result = await self._result(event)
            if isinstance(result, Exception):
                break
            outputs.add(result, begun_at)
            if self.stopping or outputs.is_due(self.io.now()):
                break
        if not outputs.waiting:
            return False
        try:
            await self._append(outputs.waiting)
        except Restart, errors.Closed:
            raise
        except Exception:
            return False
        return True

    async def _handle(self, event: Event, attempt: int) -> bool:
        """Return False if the event is to be tried again."""
        result = await self._result(event)
        try:
            if isinstance(result, Exception):
                raise result
            await self._append([result])
        except Exception as error:
            if error is not result and isinstance(error, (Restart, errors.AccessDenied, errors.Unauthenticated)):
                raise  # not the event's fault, so it must not be skipped
            del self._results[event.position]
            if not await self._failed(error, event, attempt):
                return False
            self.done = max(self.done, event.position)
        return True

    async def _append(self, outputs: Sequence[Handled]) -> None:
        writes, position = writes_of(outputs), outputs[-1].cause.position
        if position == self._batch_end[0]:  # saves a second write for the records after the last event
            position = self._batch_end[1]
        position = max(position, self.done)  # an undeleted event lies before the checkpoint
        timeout = AppendTimeout(self.io.machine.address.timeout, writes)

        def is_expected(error: Exception) -> bool:
            if len(outputs) > 1:  # they are tried again in smaller appends
                return isinstance(error, errors.Refused)
            return isinstance(error, errors.CheckpointConflict) or (
                isinstance(error, errors.EventIdConflict) and not outputs[0].has_own_ids
            )

        while writes:
            checkpoint = Checkpoint(self.name, position, self.epoch, self.stored)
            try:
                appended = await self.store._write(
                    writes, (), None, checkpoint, timeout.seconds, self.cluster_id, None, is_expected
                )
            except errors.Unavailable as error:
                if self.stopping:
                    return  # the next start finds out whether it was stored
                timeout.note_failure(error)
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
                if len(outputs) > 1 or outputs[0].has_own_ids:
                    raise
                # The event was handled before, when the handler returned other events.
            else:
                self.done = position
                if appended.checkpoint is not None:  # a duplicate does not store its checkpoint
                    self._learn(appended.checkpoint.position, appended.checkpoint.epoch)
            break
        self.done = position
        for handled in outputs:
            del self._results[handled.cause.position]
