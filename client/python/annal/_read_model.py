"""A read model: a consumer that keeps its position in the application's database, in the application's transaction.

A new instance first writes its own epoch into the bookmark, so the next transaction of a stalled predecessor fails
before it changes anything. The checkpoint in annal only mirrors the bookmark, for monitoring and for checkpoint_wait().
The bookmark's scope is left out if the application's column is too short for it.

The application's transactions are not trusted. Each one replaces the bookmark with UNFINISHED, changes the data, and
then replaces UNFINISHED with the new bookmark, both by compare-and-set. A later transaction reads the result:

    the new bookmark   it has committed, and only now may the checkpoint move
    the old bookmark   it has rolled back
    UNFINISHED         a part of it was committed, so every instance stops until the model is rebuilt
"""

from __future__ import annotations

import inspect
import math
import sys
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Collection, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from contextvars import ContextVar
from functools import partial
from typing import TYPE_CHECKING, Any, Callable

from . import _errors as errors
from . import _replay
from ._bookmark import Bookmark, Scope, is_reset, parse
from ._consumer import STORE_SECONDS, Action, NeedsAsyncClient, OnError, Restart, SingleConsumer, current, describe, log
from ._database_errors import (
    InvalidTable,
    Locked,
    LostTables,
    MissingParent,
    UnusableTable,
    blames_database,
    is_type_mismatch,
    violates_foreign_key,
)
from ._events import Batch, Event, Life
from ._model_contract import METHODS, NeedsRebuild, OtherRelease, ReadModel, Unfinished
from ._query import Query, matches
from ._sql_models import Script, SqlModel, full_name
from ._threads import in_thread

if TYPE_CHECKING:
    from ._client import AsyncClient

__all__ = ["Projection", "ReadModel"]

UNFINISHED = "unfinished"
OPEN_SECONDS = 5.0  # after which an SQLite transaction that nothing writes to counts as left open
TURN_SECONDS = 0.005  # between checks while another transaction uses the model
LOCKED_SECONDS = 30.0  # between warnings about a database that stays locked
MIGRATION_RETRIES = 8  # about 25 seconds, for which the policy "stop" waits for a ready-made model's database
POLL_SECONDS = 0.02  # between loads of the bookmark in wait_for_bookmark()
REFILL_EVENTS = 1000  # that a refill holds in memory
PROGRESS_SECONDS = 30.0  # between messages about a long refill

Removal = Callable[[Any], Awaitable[bool]]
"""Removes data in a transaction, before events are applied again. Returns True to ask for a refill instead."""

_own_turn: ContextVar[object] = ContextVar("annal transaction", default=None)


def _changed(bookmark: str) -> Restart:
    """A rebuild needs no warning."""
    return Restart() if is_reset(bookmark) else Restart("its bookmark was changed by another instance")


async def _ask_for_refill(tx: Any) -> bool:
    return True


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
        self._sql = model if isinstance(model, SqlModel) else None
        self._has_default_forget = self._uses_threads = False
        if self._sql:
            self._sql._register(name, query)
            self._sql._prepare(may_wait=not self.io.suspends)
            self._has_default_forget = self._sql._inherits("forget")
            self._uses_threads = self.io.suspends and self._sql._uses_threads()
        self.model = model
        self._scope = Scope(query, (self._sql and self._sql._table_names()) or None)
        self._suffix = ""  # the bookmark's last part: the scope, if it fits
        self._covered = (self._scope, 0)  # up to this position, a model with this scope has missed no event
        self._is_set_up = False
        self._set_up_problem = ""
        self._bookmark: str | None = None  # as this instance last wrote it; None until it has taken over
        self._at_fault: Event | None = None  # the event that made the last transaction fail
        self._suspect: tuple[Event, Any] | None = None  # the event and statement of a type mismatch
        self._checks_each_event = False  # against deferred constraints, because one of them has failed
        self._turns: deque[object] = deque()  # a fair lock that works for both threads and tasks
        self._has_worked = False  # the model has applied events, so a problem of its database is likely to pass
        self._commits = 0  # of transactions with events
        self._clean_until = 0  # erasures up to here precede every event that the model has received
        self._purge_until = 0  # removals up to here may include erased events that could no longer be read

    # ---- the application's database ----

    async def _call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function that uses the database, and await its result if it is asynchronous."""
        if self._sql and self._uses_threads:
            return await self._result_of(await in_thread(partial(function, *arguments), self._sql._interrupt))
        return await self._result_of(function(*arguments))

    async def _run(self, tx: Any, script: Script[Any]) -> Any:
        assert self._sql
        return await self._call(self._sql._run, tx, script)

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
                tx = await self._begin_when_unlocked(stack, deadline)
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

    async def _begin_when_unlocked(self, stack: AsyncExitStack, deadline: float) -> Any:
        warn_at = self.io.now() + LOCKED_SECONDS
        while True:
            try:
                return await self._begin(stack)
            except Locked as error:
                await self.io.sleep(TURN_SECONDS)
                if self.stopping and current.get() is self:
                    raise Restart from None
                if self.io.now() >= deadline:
                    raise
                if self.io.now() >= warn_at:
                    warn_at += LOCKED_SECONDS
                    log.warning("%s is waiting: %s", self, error)

    async def _begin(self, stack: AsyncExitStack) -> Any:
        manager: Any = self.model.transaction()
        if not hasattr(manager, "__aenter__"):  # many are also awaitable, with another meaning
            manager = await self._result_of(manager)
        if hasattr(manager, "__aenter__"):
            if self.io.suspends:
                return await stack.enter_async_context(manager)
            if not hasattr(manager, "__enter__"):
                raise NeedsAsyncClient("an async transaction")
        if not (self._sql and self._uses_threads):
            return stack.enter_context(manager)
        blocking = ExitStack()  # it ends the transaction even if a cancellation discards the result of its start
        stack.push_async_exit(lambda *error: self._call(blocking.__exit__, *error))
        return await in_thread(partial(blocking.enter_context, manager), self._sql._interrupt)

    async def _load(self, tx: Any) -> str:
        bookmark = await self._call(self.model.load, tx)
        if not isinstance(bookmark, str):
            raise TypeError(
                f"load() of read model '{self.name}' returned {bookmark!r}: expected the saved bookmark, or ''"
            )
        return bookmark

    async def _save(self, tx: Any, old: str, new: str) -> None:
        """Replace the bookmark. Raises Restart if another writer has changed it."""
        saved = await self._call(self.model.save, tx, old, new)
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
        if new != old and not is_reset(new) and await self._stored_bookmark() == old:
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
                    cursor = await self._call(connection.execute, "SELECT txid_current()")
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

    # ---- taking over ----

    async def _work(self) -> None:
        try:
            await super()._work()
        except (Unfinished, InvalidTable, NeedsRebuild, OtherRelease) as error:
            await self._report(error, None)
            raise

    async def _stand_by(self, seconds: float) -> bool:
        """Run `schema`, which the first transaction does, because this program's queries may depend on it."""
        if self._sql and not self._is_set_up:
            try:
                await self._stored_bookmark()
                self._is_set_up = True
            except Restart:
                raise
            except Exception as error:  # the failure policy applies once this instance has the claim
                if repr(error) != self._set_up_problem:
                    self._set_up_problem = repr(error)
                    log.warning("%s could not run its schema, and keeps trying: %r", self, error)
        return await super()._stand_by(seconds)

    async def _choose(self, error: Exception, event: Event | None, attempt: int) -> Action:
        """Give a migration, a failover or a restart of the database time to end before the model stops."""
        if self._sql and self.on_error == "stop" and event is None and attempt <= MIGRATION_RETRIES:
            is_of_database = isinstance(error, UnusableTable) or blames_database(error, if_aborted=False)
            if isinstance(error, LostTables) or (is_of_database and self._has_worked):
                return "retry"
        return await super()._choose(error, event, attempt)

    async def _resume(self, checkpoint: int) -> None:
        self._bookmark, self.stored, self.done = None, checkpoint, checkpoint
        attempt = 0
        while self._bookmark is None and not self.stopping:
            attempt += 1
            try:
                await self._take_over()
            except UnusableTable as error:
                if not self._has_worked:
                    raise
                await self._failed(error, None, attempt)
            except (Restart, Unfinished, InvalidTable, NeedsRebuild, OtherRelease, errors.AnnalError):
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
            found = parse(old)
            position = found.position if found else 0
            self._has_worked |= position > 0
            if self._sql:
                await self._run(tx, self._sql._inspect())
        if old == UNFINISHED:
            raise Unfinished(self.name)
        if not found:
            raise NeedsRebuild(
                f"read model '{self.name}' has the invalid bookmark {old!r}; call rebuild({self.name!r})"
            )
        self._commits = self._purge_until = 0
        self._clean_until = 0 if position or not self.io.machine.address.session else self.io.machine.position
        if not is_reset(old) and (found.cluster_id != self.cluster_id or position > await self.store.head()):
            raise errors.OtherStore(
                f"read model '{self.name}' was built from another store, or the store was restored; check the URL, "
                f"or call rebuild({self.name!r})"
            )
        if is_reset(old) and found.scope not in (None, self._scope):
            raise OtherRelease(
                f"read model '{self.name}' is to be rebuilt with another query or other tables; run the release that"
                f" asked for that, or call rebuild({self.name!r}) in this one"
            )
        if not old and self._sql:
            await self._check_first_start(self._sql)
        if problem := await self._find_gap(found):
            raise NeedsRebuild(problem)
        # If the claim is still current after the load, `old` cannot be the bookmark of a successor.
        if not await self.claim.is_current():
            raise Restart
        fits = await self._fits(old, Bookmark(self.cluster_id, self.epoch, position, self._scope))
        self._suffix = f":{self._scope}" if fits else ""
        new = self._bookmark_at(position)
        async with self._transaction() as tx:
            await self._save(tx, old, new)
        await self._check_ends()
        if new != old and await self._stored_bookmark() == old:
            raise self._not_committed()
        if not fits:
            log.warning("%s cannot store its query in its bookmark, so it will not notice a change of the query", self)
        self._bookmark, self.done = new, position

    async def _check_first_start(self, sql: SqlModel) -> None:
        """Look for rows that events may have written before the bookmark was lost."""
        async with self._transaction() as tx:
            streams = await self._run(tx, sql._streams_to_reset())
        head = await self.store.head() if streams else 0
        for stream in streams:
            if self.stopping:
                raise Restart
            if not (stream and await _replay.has_events(self.store, self.query, stream, head)):
                continue
            async with self._transaction() as tx:
                await self._save(tx, "", "")  # fails if the rows are those of a successor
                if self._has_default_forget and sql._initial_inserts_of([stream]):
                    await self._run(tx, sql._delete_streams([stream]))  # leaves only the initial rows
                    continue
            problem = f"{self} has no bookmark, but table {streams[stream]} has rows of its stream {stream!r}"
            if self._has_default_forget:
                raise NeedsRebuild(f"{problem}, so events would count twice; call rebuild({self.name!r})")
            log.warning("%s; if it wrote them, events count twice until you call rebuild(%r)", problem, self.name)
            return

    async def _fits(self, old: str | None, new: Bookmark) -> bool:
        """Return whether `new` can be stored, with any future position, in place of `old` or the current bookmark."""
        longest = f"{new.cluster_id}:{new.epoch}:{new.position:016}:{new.scope}"
        try:
            async with self._transaction() as tx:
                old = await self._load(tx) if old is None else old
                await self._save(tx, old, longest)
                found = await self._load(tx)
                if not longest.startswith(found) or not found:  # some databases cut a long value without an error
                    raise _changed(found)
                await self._save(tx, found, old)
        except Exception as error:
            if isinstance(error, Restart) or blames_database(error, if_aborted=False):
                raise
            return False
        return found == longest

    async def _find_gap(self, bookmark: Bookmark, deadline: float = math.inf) -> str | None:
        """Describe what a database with this bookmark lacks, compared to a replay with this instance's scope."""
        scope, position = bookmark.scope, bookmark.position
        if scope is None:
            return None
        tables = self._sql.tables if self._sql else ()
        new_tables = [table for table in tables if scope.tables is not None and full_name(table) not in scope.tables]
        fix = f"call rebuild({self.name!r})"
        unkept = f"read model '{self.name}' has run without its table {', '.join(new_tables)}"
        if self._sql and new_tables:
            async with self._transaction(deadline) as tx:
                if await self._run(tx, self._sql._has_rows(new_tables)):
                    return f"{unkept}, whose rows may be out of date; {fix}"
        # A takeover checks everything again, because an undelete can bring events back.
        after = self._covered[1] if self._covered[0] == scope and current.get() is not self else 0
        if position <= after or (scope.query == self.query and not new_tables):
            return None
        timeout = None if deadline == math.inf else max(deadline - self.io.now(), 0.001)
        async for event in self.store.read(self.query, after=after, to=position, consistency=position, timeout=timeout):
            if new_tables:
                return f"{unkept}, which lacks earlier events, such as {describe(event)}; {fix} to apply them"
            if not matches(scope.query, event.stream, event.stored_type, event.tags):
                return (
                    f"the query of read model '{self.name}' has changed, and now matches earlier events, such as"
                    f" {describe(event)}; {fix} to apply them"
                )
            self._covered = scope, event.position
            if self.stopping and current.get() is self:
                raise Restart
            if self.io.now() >= deadline:
                raise errors.Timeout(f"read model '{self.name}' runs with another query, which was not checked in time")
        self._covered = scope, position
        return None

    async def _verify(self) -> None:
        """Also notice a rebuild, or a restore of the application's database, while no event arrives."""
        await super()._verify()
        if self._bookmark is None:
            return
        try:
            bookmark = await self._stored_bookmark()
        except Restart:
            raise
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
        database that was lost or restored, or that of another instance, or a narrower query or fewer tables."""
        while position and not (self.running and self._subscription is not None and self.done >= position):
            try:
                found = parse(await self._stored_bookmark(deadline)) or Bookmark()
                reached = found.position if found.cluster_id == self.io.machine.store else 0
                gap = await self._find_gap(found._replace(position=position), deadline) if reached >= position else None
            except errors.AnnalError:
                raise
            except Exception as error:
                problem = f"its bookmark cannot be loaded: {error!r}"
            else:
                if gap:
                    raise errors.AnnalError(gap)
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
            if self._sql and self._sql._inherits("reset"):
                await self._run(tx, self._sql._inspect())
            await self._call(self.model.reset, tx)
            if self._sql:
                await self._run(tx, self._sql._purge())
            return request

        if self._sql:
            self._sql._is_rebuilding = True
            async with self._transaction() as tx:
                await self._run(tx, self._sql._recheck_set_up())
        while True:
            try:
                request = await self._rebuild_request()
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

    async def _rebuild_request(self) -> str:
        """Return a bookmark that keeps the instances of another release from carrying out this one's rebuild."""
        old = parse(await self._stored_bookmark()) or Bookmark()
        # Beside initial rows, an empty bookmark could look like a lost one.
        if not (old.scope or (self._sql and self._sql._initial_inserts)):
            return ""
        request = Bookmark(self.io.machine.store or old.cluster_id, scope=self._scope)
        return str(request) if await self._fits(None, request) else ""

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
        self._checks_each_event = False
        if batch.life is not None:
            await self._take_life(batch.life, batch.position)
        while self.done < batch.position and not self.stopping:
            events = [event for event in batch if event.position > self.done]
            has_failed = False
            try:
                await self._commit(events, batch.position)
            except (Restart, Unfinished, InvalidTable):
                raise
            except Exception:
                has_failed = True
            # Find the event that fails, and keep the progress before it. Inside `except`, the batch's error would
            # become the context of later errors, and so affect who is blamed for them.
            if has_failed:
                for event in events:
                    await self._commit_by_policy([event], event.position)
                await self._commit_by_policy([], batch.position)
            await self._tend()

    async def _take_life(self, life: Life, position: int) -> None:
        """A row can depend on any earlier event of its stream. The default forget() is therefore replaced by deleting
        all rows of the affected streams, and applying their remaining events again."""
        sql, streams = self._sql, [life.stream]
        replays = self._has_default_forget and not (
            life.what == "truncated" and await self._has_row_per_event(life.stream, position)
        )
        is_news = life.what == "erased" and position > self._clean_until
        if replays and life.what == "erased":
            streams = await _replay.erased_streams(self.store, self.query, life.positions, position)
        events = []
        if life.what == "undeleted" or (replays and life.what in ("truncated", "erased")):
            events = await _replay.events_of(self.store, self.query, streams, position)
        if is_news and replays:
            self._purge_until = self.io.machine.position

        async def remove(tx: Any) -> bool:
            if sql and self._has_default_forget and streams and await self._run(tx, sql._find_shared_key()):
                return True
            if sql and replays:
                count = await self._run(tx, sql._delete_streams(streams))
            else:
                count = await self._call(self.model.forget, tx, life)
            if sql and (is_news or (position <= self._purge_until and count)):
                await self._run(tx, sql._purge())
            return False

        await self._commit_by_policy(events, position, remove)

    async def _has_row_per_event(self, stream: str, position: int) -> bool:
        """The columns position and version can be the application's own, so compare the last rows with their events."""
        if not (self._sql and self._sql._has_row_per_event):
            return False
        try:
            async with self._transaction() as tx:
                rows = await self._run(tx, self._sql._last_rows(stream))
        except Restart:
            raise
        except Exception:  # a replay is always right, and the failure policy applies to it
            return False
        return all([await _replay.is_event(self.store, stream, at, version, position) for at, version in rows])

    async def _find_event_at_fault(self) -> Event | None:
        """Settle a type mismatch, which takes a new transaction."""
        if self._sql and self._suspect:
            event, statement = self._suspect
            with suppress(Exception):  # then the database is at fault
                async with self._transaction() as tx:
                    if await self._run(tx, self._sql._blames_values(statement)):
                        return event
        return self._at_fault

    async def _commit_by_policy(self, events: Sequence[Event], position: int, remove: Removal | None = None) -> None:
        attempt = 0
        skipped: set[int] = set()
        # A notification about a count limit can have the position that the model has already reached.
        while (self.done < position or remove) and not self.stopping:
            await self._tend()
            attempt += 1
            try:
                return await self._commit(events, position, remove, skipped, omits_orphans=True)
            except (Restart, Unfinished, InvalidTable):
                raise
            except Exception as error:
                failed = await self._find_event_at_fault()
                is_rejected = blames_database(error, if_aborted=True) is False
                if self._sql and is_rejected and not (failed or self._checks_each_event):  # at the commit
                    self._checks_each_event, attempt = True, attempt - 1
                    continue
                if failed and remove is not _ask_for_refill and self._may_be_stale_collision(error):
                    remove, attempt = _ask_for_refill, 0
                    continue
                if remove or not (failed and self._sql and self._sql._foreign_keys and violates_foreign_key(error)):
                    if await self._failed(error, failed, attempt) and failed:
                        skipped.add(failed.position)
                        attempt = 0
                    continue
            # The model may have missed the stream's earlier events while the stream was deleted.
            return await self._take_life(Life("undeleted", failed.stream, failed.version), position)

    def _may_be_stale_collision(self, error: Exception) -> bool:
        """An event can collide with the row of a removed event, whose notification is still to come. Under "skip",
        that notification's refill makes up for the event."""
        is_rejected = blames_database(error, if_aborted=True) is False
        return bool(self._sql and self._sql._has_shared_key and is_rejected and self.on_error != "skip")

    def _applicable(self, events: Sequence[Event], skipped: Collection[int]) -> list[Event]:
        return [
            event
            for event in events
            if event.position not in skipped
            and not (self._has_default_forget and event.erased and not event.data_bytes)
        ]

    async def _refill(self, tx: Any, skipped: Collection[int]) -> int:
        """Empty the tables, and apply all events again. Returns the position that this reaches: the store's last, so
        that one refill covers every notification that is waiting."""
        assert self._sql
        sql, head = self._sql, await self.store.head()
        report_at = self.io.now() + PROGRESS_SECONDS
        page: list[Event] = []

        async def apply_page() -> None:
            if self.stopping:
                raise Restart
            if sql._foreign_keys:
                await self._apply_unless_orphans(tx, sql, self._applicable(page, skipped))
            else:
                await self._apply(tx, self._applicable(page, skipped), may_end_early=False)
            page.clear()

        before = await self._run(tx, sql._streams_to_reset())
        await self._call(self.model.reset, tx)
        async for event in self.store.read(self.query, to=head, consistency=head):
            page.append(event)
            if len(page) == REFILL_EVENTS:
                await apply_page()
            if self.io.now() >= report_at:
                report_at = self.io.now() + PROGRESS_SECONDS
                log.warning("%s is refilling its tables: at position %d of %d", self, event.position, head)
        await apply_page()
        for stream in before.keys() - await self._run(tx, sql._streams_to_reset()):
            if not await _replay.is_stream(self.store, stream):
                raise InvalidTable(
                    f"table {before[stream]} of {self} has rows of the unknown stream {stream!r}, which a refill would"
                    " lose; insert them in `schema`, or define reset() to keep them"
                )
        await self._run(tx, sql._purge())
        return head

    async def _commit(
        self,
        events: Sequence[Event],
        position: int,
        remove: Removal | None = None,
        skipped: Collection[int] = (),
        *,
        omits_orphans: bool = False,
    ) -> None:
        """Apply events in one transaction. Without `remove`, it ends early on stop() and after about a second."""
        assert self._bookmark is not None
        self._at_fault = self._suspect = None
        events, is_refill = self._applicable(events, skipped), False
        sql = self._sql if self._sql and self._sql._foreign_keys else None

        async def work(tx: Any) -> str:
            nonlocal position, is_refill
            if remove and await remove(tx):
                position, is_refill = await self._refill(tx, skipped), True
            elif sql and omits_orphans:
                await self._apply_unless_orphans(tx, sql, events)
            elif (count := await self._apply(tx, events, may_end_early=not remove)) < len(events):
                position = events[count - 1].position
            # The check reads whole tables, so its interval doubles. It also precedes every deletion.
            if sql and (events or is_refill) and self._commits & (self._commits + 1) == 0:
                await self._run(tx, sql._check_references())
            return self._bookmark_at(position)

        try:
            await self._change(self._bookmark, work)
        except Restart:
            raise
        except Exception as error:
            await self._check_rolled_back(error)
            raise
        self._bookmark, self.done = self._bookmark_at(position), position
        self._commits += bool(events)
        self._has_worked |= bool(events)
        if is_refill:
            raise Restart  # the subscription is behind the new bookmark

    async def _apply(self, tx: Any, events: Sequence[Event], *, may_end_early: bool) -> int:
        """Return the number of events that were applied."""
        apply, now = self.model.apply, self.io.now
        count, until = 0, now() + STORE_SECONDS
        checked = self._sql if self._checks_each_event else None
        violations = await self._run(tx, checked._count_violations()) if checked else 0

        def is_last() -> bool:
            return count == len(events) or (may_end_early and (self.stopping or now() > until))

        def apply_until_suspended() -> Any:  # one call for many events, because each may switch to a thread
            nonlocal count
            while True:
                count += 1
                self.store._registry.check_known(events[count - 1])
                result = apply(tx, events[count - 1])
                if checked or is_last() or inspect.isawaitable(result):
                    return result

        while events and not (count and is_last()):
            try:
                await self._call(apply_until_suspended)
                if checked and await self._run(tx, checked._count_violations()) > violations:
                    raise MissingParent("a row violates a deferred foreign key")
            except Exception as error:
                if self._sql and is_type_mismatch(error):
                    self._suspect = events[count - 1], self._sql._last_statement
                self._at_fault = None if await self._database_failed(tx, error) else events[count - 1]
                raise
        return count

    async def _apply_unless_orphans(self, tx: Any, sql: SqlModel, events: Sequence[Event]) -> None:
        """Leave out each event whose rows would reference those of a truncated, deleted or erased event."""
        with_gaps: set[str] = set()
        for event in events:
            await self._run(tx, sql._execute("SAVEPOINT annal_event"))
            try:
                await self._apply(tx, [event], may_end_early=False)
                await self._run(tx, sql._check_deferred_keys(event.stream))
            except Exception as error:
                if not violates_foreign_key(error):
                    raise
                await self._run(tx, sql._execute("ROLLBACK TO annal_event"))
                if event.stream not in with_gaps and not await _replay.follows_gap(self.store, event):
                    self._at_fault = event
                    raise
                self._at_fault = None
                with_gaps.add(event.stream)
                log.info("%s leaves out %s, whose rows need those of a removed event", self, describe(event))
            await self._run(tx, sql._execute("RELEASE annal_event"))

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
