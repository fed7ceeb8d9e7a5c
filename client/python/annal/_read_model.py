"""A read model: a consumer that keeps its position in the application's database, in the application's transaction.

The bookmark, CLUSTER_ID:EPOCH:POSITION, is replaced by a compare-and-set at the start of each transaction. A new
instance first writes its own epoch, so the next transaction of a stalled predecessor fails before it changes anything.
The checkpoint in annal only mirrors the bookmark, for monitoring and for checkpoint_wait().
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Protocol

from . import _errors as errors
from ._consumer import STORE_SECONDS, NeedsAsyncClient, OnError, Restart, SingleConsumer, log
from ._events import Batch, Event, Life
from ._query import Query, matches

if TYPE_CHECKING:
    from ._client import AsyncClient

METHODS = ("transaction", "load", "save", "apply", "forget", "reset")
BOOKMARK = re.compile(r"(\w*):\d+:(\d+)")
TURN_SECONDS = 0.005  # between checks while another transaction uses the model

_own_turn: ContextVar[object] = ContextVar("annal transaction", default=None)


def _changed(bookmark: str) -> Restart:
    """An empty bookmark is the result of a rebuild, which needs no warning."""
    return Restart("its bookmark was changed by another instance") if bookmark else Restart()


class ReadModel(Protocol):
    """What read_model() needs from the application. With AsyncClient, each method can be asynchronous. Calls never
    overlap, but they can come from different threads."""

    def transaction(self) -> Any:
        """Return a context manager that commits, or rolls back on an error. Its value is passed on as `tx`."""

    def load(self, tx: Any, /) -> Any:
        """Return the stored bookmark, which is an empty string at first."""

    def save(self, tx: Any, old: str, new: str, /) -> Any:
        """Replace the bookmark if it equals `old`, and return whether it did."""

    def apply(self, tx: Any, event: Event, /) -> Any:
        """Update the data for an event."""

    def forget(self, tx: Any, life: Life, /) -> Any:
        """Remove the data of deleted or erased events. Treat "undeleted" as "deleted": the events are applied again."""

    def reset(self, tx: Any, /) -> Any:
        """Remove all data, for a rebuild."""


class Projection(SingleConsumer):
    wants_life = True
    follows_checkpoint = False

    def __init__(self, store: AsyncClient, name: str, query: Query, model: ReadModel, on_error: OnError) -> None:
        super().__init__(store, name, query, on_error)
        missing = [method for method in METHODS if not callable(getattr(model, method, None))]
        if missing:
            raise TypeError(
                f"read model '{name}' does not implement the methods {', '.join(missing)}: see annal.ReadModel"
            )
        for method in METHODS:
            self.check_callable(getattr(model, method), f"{method}()")
        self.model = model
        self._bookmark: str | None = None  # as this instance last wrote it; None until it has taken over
        self._applying: Event | None = None
        self._turns: deque[object] = deque()  # a fair lock that works for both threads and tasks

    # ---- the application's database ----

    @asynccontextmanager
    async def _transaction(self) -> AsyncIterator[Any]:
        turn = object()
        self._turns.append(turn)
        outer = _own_turn.get()
        _own_turn.set(turn)
        try:
            while self._turns[0] is not turn:
                await self.io.sleep(TURN_SECONDS)
            failure = None
            async with AsyncExitStack() as stack:
                tx = await self._begin(stack)
                try:
                    yield tx
                except BaseException as error:
                    failure = error
                    raise
            if failure is not None:  # the context manager has suppressed it
                raise failure
        finally:
            self._turns.remove(turn)
            _own_turn.set(outer)

    async def _begin(self, stack: AsyncExitStack) -> Any:
        manager = self.model.transaction()
        if not hasattr(manager, "__aenter__"):  # many are also awaitable, with another meaning
            manager = await self._result_of(manager)
        if hasattr(manager, "__aenter__"):
            if self.io.suspends:
                return await stack.enter_async_context(manager)
            if not hasattr(manager, "__enter__"):
                raise NeedsAsyncClient("an async transaction")
        return stack.enter_context(manager)

    async def _load(self, tx: Any) -> str:
        bookmark = await self._result_of(self.model.load(tx))
        if not isinstance(bookmark, str):
            raise TypeError(
                f"load() of read model '{self.name}' returned {bookmark!r}: expected the saved bookmark, or ''"
            )
        return bookmark

    async def _save(self, tx: Any, old: str, new: str) -> None:
        """Replace the bookmark. Raises Restart if another writer has changed it."""
        saved = await self._result_of(self.model.save(tx, old, new))
        if not isinstance(saved, int):
            raise TypeError(
                f"save() of read model '{self.name}' returned {saved!r}: expected True if it replaced the bookmark,"
                " or False"
            )
        if saved:
            return
        found = await self._load(tx)
        if found != old:
            raise _changed(found)
        if old != new:  # some databases do not count a row whose value stays the same
            raise RuntimeError(
                f"save() of read model '{self.name}' did not replace the bookmark; check that the bookmark row exists"
            )

    def _bookmark_at(self, position: int) -> str:
        return f"{self.cluster_id}:{self.epoch}:{position}"

    # ---- taking over ----

    async def _resume(self, checkpoint: int) -> None:
        self._bookmark, self.stored, self.done = None, checkpoint, checkpoint
        attempt = 0
        while self._bookmark is None and not self.stopping:
            attempt += 1
            try:
                await self._take_over()
            except (Restart, errors.AnnalError):
                raise
            except Exception as error:
                await self._failed(error, None, attempt)

    async def _take_over(self) -> None:
        if not self.cluster_id:  # the node had not joined its cluster when this client connected
            greeting = await self.store.call("hello", self.io.machine.greeting)
            self.io.machine.note_store(greeting["cluster_id"])
            raise Restart
        async with self._transaction() as tx:
            self.rebuilt = False
            old = await self._load(tx)
        found = BOOKMARK.fullmatch(old)
        if old and not found:
            raise ValueError(f"read model '{self.name}' has the invalid bookmark {old!r}; call rebuild({self.name!r})")
        position = int(found[2]) if found else 0
        if found and (found[1] != self.cluster_id or position > await self.store.head()):
            raise errors.OtherStore(
                f"read model '{self.name}' was built from another store, or the store was restored; check the URL, "
                f"or call rebuild({self.name!r})"
            )
        # If the claim is still current after the load, `old` cannot be the bookmark of a successor.
        if not await self.claim.is_current():
            raise Restart
        async with self._transaction() as tx:
            await self._save(tx, old, self._bookmark_at(position))
        self._bookmark, self.done = self._bookmark_at(position), position

    async def _verify(self) -> None:
        """Also notice a rebuild, or a restore of the application's database, while no event arrives."""
        await super()._verify()
        if self._bookmark is None:
            return
        try:
            async with self._transaction() as tx:
                bookmark = await self._load(tx)
        except Exception as error:  # the failure policy applies when there is something to write
            log.warning("consumer '%s' could not load its bookmark: %r", self.name, error)
            return
        if bookmark != self._bookmark:
            raise _changed(bookmark)

    def _moved(self, position: int) -> Restart:
        return super()._moved(position) if position else Restart()  # a rebuild sets the checkpoint to 0

    async def rebuild(self) -> None:
        if _own_turn.get() in tuple(self._turns):
            raise RuntimeError(f"rebuild({self.name!r}) cannot be called from a method of that read model")
        while True:
            try:
                async with self._transaction() as tx:
                    await self._save(tx, await self._load(tx), "")
                    await self._result_of(self.model.reset(tx))
                break
            except Restart:
                pass  # the active instance committed in between
        self.rebuilt = True
        try:
            await self._reset_checkpoint()
        except errors.AnnalError as error:  # the rebuild has succeeded, and the next instance corrects the checkpoint
            log.warning("consumer '%s' could not reset its checkpoint: %s", self.name, error)
        self._verify_at = 0.0  # an instance in this program need not wait for its next check

    async def _reset_checkpoint(self) -> None:
        while True:
            found = await self._read_checkpoint()
            try:
                if found.position:
                    await self.store.checkpoint_put(self.name, 0, epoch=found.epoch)
                return
            except errors.CheckpointConflict:
                pass  # it was claimed in between

    # ---- applying ----

    async def _take(self, batch: Batch) -> None:
        if batch.life is not None:
            await self._commit_by_policy(await self._undeleted(batch), batch.position, batch.life)
        while self.done < batch.position and not self.stopping:
            events = [event for event in batch if event.position > self.done]
            try:
                await self._commit(events, batch.position)
            except Restart:
                raise
            except Exception:  # find the event that fails, and keep the progress before it
                for event in events:
                    await self._commit_by_policy([event], event.position)
                await self._commit_by_policy([], batch.position)
            await self._tend()

    async def _undeleted(self, batch: Batch) -> list[Event]:
        """Return the earlier events that an undelete makes readable again."""
        if batch.life is None or batch.life.what != "undeleted":
            return []
        stream = self.store.read(batch.life.stream, to=batch.life.version, consistency=batch.position)
        return [event async for event in stream if matches(self.query, event.stream, event.type, event.tags)]

    async def _commit_by_policy(self, events: Sequence[Event], position: int, life: Life | None = None) -> None:
        attempt = 0
        while self.done < position and not self.stopping:
            await self._tend()
            attempt += 1
            try:
                await self._commit(events, position, life)
            except Restart:
                raise
            except Exception as error:
                failed = self._applying
                if await self._failed(error, failed, attempt):
                    events, attempt = [event for event in events if event is not failed], 0

    async def _commit(self, events: Sequence[Event], position: int, life: Life | None = None) -> None:
        """Apply a notification or events in one transaction, which ends early on stop() and after about a second."""
        assert self._bookmark is not None
        self._applying = None
        result_of, apply, now = self._result_of, self.model.apply, self.io.now
        async with self._transaction() as tx:
            await self._save(tx, self._bookmark, self._bookmark_at(position))
            if life is not None:
                await result_of(self.model.forget(tx, life))
            until = now() + STORE_SECONDS
            for event in events:
                self._applying = event
                await result_of(apply(tx, event))
                self._applying = None
                if life is None and (self.stopping or now() > until):
                    await self._save(tx, self._bookmark_at(position), self._bookmark_at(event.position))
                    position = event.position
                    break
        self._bookmark, self.done = self._bookmark_at(position), position
