"""A read model: a consumer that keeps its position in the application's database, in the application's transaction.

The bookmark is CLUSTER_ID:EPOCH:POSITION:QUERY. A new instance first writes its own epoch, so the next transaction of a
stalled predecessor fails before it changes anything. The checkpoint in annal only mirrors the bookmark, for monitoring
and for checkpoint_wait(). The query is left out if the application's column is too short for it.

The application's transactions are not trusted. Each one replaces the bookmark with UNFINISHED, changes the data, and
then replaces UNFINISHED with the new bookmark, both by compare-and-set. A later transaction reads the result:

    the new bookmark   it has committed, and only now may the checkpoint move
    the old bookmark   it has rolled back
    UNFINISHED         a part of it was committed, so every instance stops until the model is rebuilt
"""

from __future__ import annotations

import inspect
import json
import math
import re
import sys
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Callable, Protocol

from . import _errors as errors
from ._consumer import STORE_SECONDS, NeedsAsyncClient, OnError, Restart, SingleConsumer, describe, log
from ._database_errors import blames_database
from ._events import Batch, Event, Life
from ._query import Query, matches
from ._sql_models import SqlModel

if TYPE_CHECKING:
    from ._client import AsyncClient

METHODS = ("transaction", "load", "save", "apply", "forget", "reset")
BOOKMARK = re.compile(r"(\w*):\d+:(\d+)(?::(\[.*\]))?")  # older releases stored no query
UNFINISHED = "unfinished"
OPEN_SECONDS = 5.0  # after which an SQLite transaction that nothing writes to counts as left open
TURN_SECONDS = 0.005  # between checks while another transaction uses the model
POLL_SECONDS = 0.02  # between loads of the bookmark in wait_for_bookmark()

_own_turn: ContextVar[object] = ContextVar("annal transaction", default=None)


def _changed(bookmark: str) -> Restart:
    """An empty bookmark is the result of a rebuild, which needs no warning."""
    return Restart("its bookmark was changed by another instance") if bookmark else Restart()


class Unfinished(RuntimeError):
    """No failure policy applies, because the data no longer matches any position."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"a transaction of read model '{name}' was committed in part; make transaction() roll back after an error"
            f" (without autocommit), do not commit in the other methods, and then call rebuild({name!r})"
        )


class InvalidTable(TypeError):
    """No failure policy applies, because deletions and erasures could never succeed."""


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
        for method in ("apply", "forget", "reset"):
            function = getattr(model, method)
            if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError(f"{method}() of read model '{name}' is a generator, so it would never run")
        self._has_default_forget = False
        if isinstance(model, SqlModel):
            model._register(name)
            self._has_default_forget = model._inherits("forget")
        self.model = model
        self._query_text = json.dumps(query.items, separators=(",", ":"), sort_keys=True)
        self._suffix = ""  # the bookmark's last part: the query, if it fits
        self._bookmark: str | None = None  # as this instance last wrote it; None until it has taken over
        self._at_fault: Event | None = None  # the event that made the last transaction fail
        self._turns: deque[object] = deque()  # a fair lock that works for both threads and tasks

    # ---- the application's database ----

    @asynccontextmanager
    async def _transaction(self, deadline: float = math.inf) -> AsyncIterator[Any]:
        turn = object()
        self._turns.append(turn)
        outer = _own_turn.get()
        _own_turn.set(turn)
        try:
            while self._turns[0] is not turn:
                if self.io.now() >= deadline:
                    raise TimeoutError("another transaction is using the model")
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
        if saved == 1:
            return
        found = await self._load(tx)
        if saved and found == new:  # such as a row count of -1, which means "unknown"
            return
        if found != old:
            raise _changed(found)
        if old != new:  # some databases do not count a row whose value stays the same
            raise RuntimeError(
                f"save() of read model '{self.name}' did not replace the bookmark; check that the bookmark row exists"
            )

    async def _stored_bookmark(self, deadline: float = math.inf) -> str:
        async with self._transaction(deadline) as tx:
            return await self._load(tx)

    def _bookmark_at(self, position: int) -> str:
        return f"{self.cluster_id}:{self.epoch}:{position}{self._suffix}"

    async def _change(self, old: str | None, work: Callable[[Any], Awaitable[str]]) -> None:
        """In one transaction, replace the bookmark `old`, or else the current one, with the result of `work`."""
        async with self._transaction() as tx:
            old = await self._load(tx) if old is None else old
            await self._save(tx, old, UNFINISHED)
            new = await work(tx)
            try:
                await self._save(tx, UNFINISHED, new)
            except Restart:
                # The database has rolled back the start. If it committed the rest, it commits this mark too.
                await self._save(tx, old, UNFINISHED)
                raise RuntimeError(
                    f"a transaction of read model '{self.name}' was rolled back before its end; do not roll back or"
                    " catch database errors in the model's methods"
                ) from None
        # After a rebuild, the active instance may reach the old bookmark again at any time.
        if new not in (old, "") and await self._stored_bookmark() == old:
            raise self._not_committed()

    def _not_committed(self) -> RuntimeError:
        return RuntimeError(
            f"transaction() of read model '{self.name}' did not commit; it must commit at its end, and must not run"
            " inside another transaction"
        )

    async def _check_ends(self) -> None:
        """Raise an error if transaction() leaves its transaction open, where only its own connection sees the data."""
        ids = []
        for _ in range(2):
            async with self._transaction() as tx:
                driver = type(tx).__module__
                connection = getattr(tx, "connection", tx) if driver in ("psycopg", "sqlite3") else tx
                if driver == "psycopg":
                    cursor = await self._result_of(connection.execute("SELECT txid_current()"))
                    ids.append(await self._result_of(cursor.fetchone()))
        if ids and ids[0] == ids[-1]:
            raise self._not_committed()
        sqlite = sys.modules.get("sqlite3")
        if sqlite and isinstance(connection, sqlite.Connection):
            try:
                if getattr(connection, "autocommit", None) is False:  # such a connection is always in a transaction
                    return
                # Another model may have begun a transaction on the same connection.
                changes, until = connection.total_changes, self.io.now() + OPEN_SECONDS
                while connection.in_transaction and connection.total_changes == changes:
                    await self.io.sleep(TURN_SECONDS)
                    if self.io.now() > until:
                        raise self._not_committed()
            except sqlite.ProgrammingError:
                pass  # transaction() has closed the connection

    async def _check_tables(self, tx: Any) -> None:
        if not isinstance(self.model, SqlModel) or not self._has_default_forget:
            return
        for table in self.model.tables:
            try:
                await self._result_of(tx.execute(f"SELECT position, stream, version FROM {table} LIMIT 0"))
            except Exception as error:
                if await self._database_failed(tx, error):
                    raise
                raise InvalidTable(
                    f"table {table} of read model '{self.name}' must exist and have the columns position, stream and"
                    f" version, unless you define forget(): {error}"
                ) from error

    def _request_scrub(self) -> None:
        if isinstance(self.model, SqlModel):
            self.model._must_scrub = True

    # ---- taking over ----

    async def _work(self) -> None:
        try:
            await super()._work()
        except (Unfinished, InvalidTable) as error:
            await self._report(error, None)
            raise

    async def _resume(self, checkpoint: int) -> None:
        self._bookmark, self.stored, self.done = None, checkpoint, checkpoint
        attempt = 0
        while self._bookmark is None and not self.stopping:
            attempt += 1
            try:
                await self._take_over()
            except (Restart, Unfinished, InvalidTable, errors.AnnalError):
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
            await self._check_tables(tx)
            self._request_scrub()  # the previous instance may have left one pending
        if old == UNFINISHED:
            raise Unfinished(self.name)
        found = BOOKMARK.fullmatch(old)
        if old and not found:
            raise ValueError(f"read model '{self.name}' has the invalid bookmark {old!r}; call rebuild({self.name!r})")
        position = int(found[2]) if found else 0
        if found and (found[1] != self.cluster_id or position > await self.store.head()):
            raise errors.OtherStore(
                f"read model '{self.name}' was built from another store, or the store was restored; check the URL, "
                f"or call rebuild({self.name!r})"
            )
        if found and found[3] not in (None, self._query_text):
            await self._check_query(Query(tuple(json.loads(found[3]))), position)
        # If the claim is still current after the load, `old` cannot be the bookmark of a successor.
        if not await self.claim.is_current():
            raise Restart
        self._suffix = ""
        new = self._bookmark_at(position)
        async with self._transaction() as tx:
            await self._save(tx, old, new)
        await self._check_ends()
        if new != old and await self._stored_bookmark() == old:
            raise self._not_committed()
        if await self._add_query(new, position):
            self._suffix = f":{self._query_text}"
        else:
            log.warning("%s cannot store its query in its bookmark, so it will not notice a change of the query", self)
        self._bookmark, self.done = self._bookmark_at(position), position

    async def _add_query(self, short: str, position: int) -> bool:
        """Append the query to the stored bookmark. Returns False if it would not fit after every future position."""
        longest = f"{self.cluster_id}:{self.epoch}:{position:016}:{self._query_text}"
        try:
            async with self._transaction() as tx:
                await self._save(tx, short, longest)
                found = await self._load(tx)
                if not longest.startswith(found) or not found:  # some databases cut a long value without an error
                    raise _changed(found)
                await self._save(tx, found, f"{short}:{self._query_text}" if found == longest else short)
        except Exception as error:
            if isinstance(error, Restart) or blames_database(error, if_aborted=False):
                raise
            return False
        return found == longest

    async def _check_query(self, old: Query, position: int) -> None:
        """Raise an error if the query now matches an event that the model has passed over."""
        if not position:
            return
        async for event in self.store.read(self.query, to=position, consistency=position):
            if self.stopping:
                raise Restart
            if not matches(old, event.stream, event.stored_type, event.tags):
                raise ValueError(
                    f"the query of read model '{self.name}' has changed, and now matches earlier events, such as"
                    f" {describe(event)}; call rebuild({self.name!r}) to apply them"
                )

    async def _verify(self) -> None:
        """Also notice a rebuild, or a restore of the application's database, while no event arrives."""
        await super()._verify()
        if self._bookmark is None:
            return
        try:
            bookmark = await self._stored_bookmark()
        except Exception as error:  # the failure policy applies when there is something to write
            log.warning("consumer '%s' could not load its bookmark: %r", self.name, error)
            return
        if bookmark != self._bookmark:
            raise _changed(bookmark)

    def _moved(self, position: int) -> Restart:
        return super()._moved(position) if position else Restart()  # a rebuild sets the checkpoint to 0

    # ---- calls of the application ----

    async def wait_for_bookmark(self, position: int, deadline: float) -> None:
        """Wait until this program's database includes `position`. The checkpoint cannot tell: it may describe a
        database that was lost or restored, or that of another instance."""
        while position and not (self.running and self._subscription is not None and self.done >= position):
            try:
                found = BOOKMARK.fullmatch(await self._stored_bookmark(deadline))
            except Exception as error:
                problem = f"its bookmark cannot be loaded: {error!r}"
            else:
                reached = int(found[2]) if found and found[1] == self.io.machine.store else 0
                if reached >= position:
                    return
                problem = (
                    f"its database is at position {reached}; check that the active instance uses the same database"
                )
            if self.io.now() >= deadline:
                raise errors.Timeout(f"read model '{self.name}' did not reach position {position} in time: {problem}")
            await self.io.sleep(POLL_SECONDS)

    async def rebuild(self) -> None:
        if _own_turn.get() in tuple(self._turns):
            raise RuntimeError(f"rebuild({self.name!r}) cannot be called from a method of that read model")

        async def reset(tx: Any) -> str:
            await self._result_of(self.model.reset(tx))
            self._request_scrub()
            return ""

        while True:
            try:
                await self._change(None, reset)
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
        if batch.life is not None and batch.life.what == "erased" and self._has_default_forget:
            await self._replay_erased(batch.life, batch.position)
        elif batch.life is not None:
            await self._commit_by_policy(await self._undeleted(batch), batch.position, [batch.life])
        while self.done < batch.position and not self.stopping:
            events = [event for event in batch if event.position > self.done]
            try:
                await self._commit(events, batch.position)
            except (Restart, Unfinished):
                raise
            except Exception:  # find the event that fails, and keep the progress before it
                for event in events:
                    await self._commit_by_policy([event], event.position)
                await self._commit_by_policy([], batch.position)
            await self._tend()

    async def _replay_erased(self, erasure: Life, position: int) -> None:
        """Replace all rows of the affected streams, because a row can depend on earlier events of its stream."""
        # The erasure may have removed the tags by which an event matched.
        items = tuple({part: item[part] for part in item if part != "tags"} for item in self.query.items)
        untagged = Query(items if all(items) else ())
        found: dict[int, Event] = {}
        for one in erasure.positions:
            if self.stopping:
                return
            if one in found:
                continue
            await self._tend()
            async for erased in self.store.read(untagged, after=one - 1, to=one, consistency=position):
                stream = Query(({"streams": [erased.stream]},))
                async for event in self.store.read(stream, to=position, consistency=position):
                    found[event.position] = event
        events = [found[one] for one in sorted(found)]
        deletions = {event.stream: Life("deleted", event.stream, event.version) for event in events}
        events = [event for event in events if matches(self.query, event.stream, event.type, event.tags)]
        # The erasure comes last, because rows of later events can reference those of the erased ones.
        await self._commit_by_policy(events, position, [*deletions.values(), erasure])

    async def _undeleted(self, batch: Batch) -> list[Event]:
        """Return the earlier events that an undelete makes readable again."""
        if batch.life is None or batch.life.what != "undeleted":
            return []
        stream = self.store.read(batch.life.stream, to=batch.life.version, consistency=batch.position)
        return [event async for event in stream if matches(self.query, event.stream, event.type, event.tags)]

    async def _commit_by_policy(self, events: Sequence[Event], position: int, removals: Sequence[Life] = ()) -> None:
        attempt = 0
        # A notification about a count limit can have the position that the model has already reached.
        while (self.done < position or removals) and not self.stopping:
            await self._tend()
            attempt += 1
            try:
                return await self._commit(events, position, removals)
            except (Restart, Unfinished):
                raise
            except Exception as error:
                failed = self._at_fault
                if await self._failed(error, failed, attempt):
                    events, attempt = [event for event in events if event is not failed], 0

    async def _commit(self, events: Sequence[Event], position: int, removals: Sequence[Life] = ()) -> None:
        """Apply a notification or events in one transaction, which ends early on stop() and after about a second."""
        assert self._bookmark is not None
        self._at_fault = None
        result_of, apply, now = self._result_of, self.model.apply, self.io.now
        if self._has_default_forget:
            events = [event for event in events if not event.erased or event.data_bytes]

        async def work(tx: Any) -> str:
            nonlocal position
            for life in removals:
                await result_of(self.model.forget(tx, life))
                if life.what == "erased":
                    self._request_scrub()
            until = now() + STORE_SECONDS
            for event in events:
                try:
                    self.store._registry.check_known(event)
                    await result_of(apply(tx, event))
                except Exception as error:
                    self._at_fault = None if await self._database_failed(tx, error) else event
                    raise
                if not removals and (self.stopping or now() > until):
                    position = event.position
                    break
            return self._bookmark_at(position)

        try:
            await self._change(self._bookmark, work)
        except Restart:
            raise
        except Exception as error:
            await self._check_rolled_back(error)
            raise
        self._bookmark, self.done = self._bookmark_at(position), position

    async def _database_failed(self, tx: Any, error: Exception) -> bool:
        """Return whether apply() has failed because of the database, in which case its event must not be skipped."""
        blamed = blames_database(error, if_aborted=True)
        if blamed is not None:
            return blamed
        try:
            await self._load(tx)
        except Exception as probe:
            return blames_database(probe, if_aborted=False) is not False
        return False

    async def _check_rolled_back(self, error: Exception) -> None:
        try:
            bookmark = await self._stored_bookmark()
        except Exception:  # the compare-and-set of the next transaction finds out
            return
        if bookmark == UNFINISHED:
            raise Unfinished(self.name) from error
