"""A read model: a consumer that keeps its position in the application's database, in the application's transaction.

A new instance first writes its own epoch into the bookmark, so the next transaction of a stalled predecessor fails
before it changes anything. The checkpoint in annal only mirrors the bookmark, for monitoring and for checkpoint_wait().

If the holder of the claim does not keep this instance's database current, it must be using another database. This
instance then works unclaimed: it has the epoch 0, and stores no checkpoint. Several such instances can share a
database, because the one that loses a compare-and-set stands by again.

The application's transactions are not trusted. Each one replaces the bookmark with UNFINISHED, changes the data, and
then replaces UNFINISHED with the new bookmark, both by compare-and-set. A later transaction reads the result:

    the new bookmark   it has committed, and only now may the checkpoint move
    the old bookmark   it has rolled back
    UNFINISHED         a part of it was committed, so every instance stops until the model is rebuilt
"""

import inspect
import math
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial
from typing import Any

from .. import _errors as errors
from .._connection._subscription import Subscription
from .._consumers._consumer import (
    STORE_SECONDS,
    Action,
    NeedsAsyncClient,
    OnError,
    Restart,
    SingleConsumer,
    current,
    log,
)
from .._events import Batch, Event, Life
from .._query import Query
from . import _forks
from ._bookmark import Bookmark, Scope, is_reset, parse
from ._database_errors import (
    InvalidTable,
    Locked,
    LostTables,
    MissingParent,
    UnusableTable,
    blames_database,
    is_conflict,
    is_type_mismatch,
    needs_loop_thread,
    violated_key,
)
from ._gaps import Gaps
from ._model_contract import METHODS, NeedsRebuild, OtherRelease, ReadModel, Unfinished
from ._removals import DELETIONS, Notice, Removal, Removals
from ._sql_models import SqliteModel, SqlModel
from ._sql_tables import Script, Tables
from ._threads import in_thread
lazy from .._client import AsyncClient

__all__ = ["Projection", "ReadModel"]

UNFINISHED = "unfinished"
OPEN_SECONDS = 5.0  # after which an SQLite transaction that nothing writes to counts as left open
TURN_SECONDS = 0.005  # between checks while another transaction uses the model
LOCKED_SECONDS = 30.0  # between warnings about a database that stays locked
MIGRATION_RETRIES = 8  # about 25 seconds, for which the policy "stop" waits for a ready-made model's database
POLL_SECONDS = 0.02  # between loads of the bookmark in wait_for_bookmark()
NOTICES_MAX = 1000  # deletions that a model handles together while it catches up
CONFLICT_RETRIES = 3  # after serialization failures, without a pause or a warning
NEGLECT_SECONDS = 0.9  # for which a standby watches a database that the claim's holder does not keep current


def _changed(bookmark: str) -> Restart:
    """A rebuild needs no warning."""
    return Restart() if is_reset(bookmark) else Restart("its bookmark was changed by another instance")


async def _give_up(_seconds: float) -> bool:
    return False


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
        self._is_ready_made = isinstance(model, SqlModel)
        # Any other model has no tables to look after, and its plan is its own forget().
        self._sql: Tables = model._annal if isinstance(model, SqlModel) else Tables(SqlModel(), SqlModel)
        if self._is_ready_made:
            self._sql.register(name, query)
            self._sql.prepare(may_wait=not self.io.suspends)
        if isinstance(model, SqliteModel):
            _forks.guard(self._sql, is_async=self.io.suspends)
        self._uses_threads = self.io.suspends and self._sql.uses_threads()
        self.model = model
        self._scope = Scope(query, self._sql.scope_tables())
        self._gaps = Gaps(self, self._scope)
        self.is_unclaimed = False  # it keeps its own database current, while another instance holds the claim
        self._neglected: tuple[str | None, float] | None = None  # a bookmark that lags, and when it was first seen
        self._was_unclaimed = False
        self._claim_at = 0.0  # when an unclaimed instance next asks for the claim
        self._awaited = 0  # a position that an unclaimed instance must reach even if no event arrives
        self._is_set_up = False
        self._set_up_problem = ""
        self._bookmark: str | None = None  # as this instance last wrote it; None until it has taken over
        self.at_fault: Event | None = None  # the event that made the last transaction fail
        self._suspect: tuple[Event, Any] | None = None  # the event and statement of a type mismatch
        self._checks_each_event = False  # against deferred constraints, because one of them has failed
        self._has_applied = False  # events, in the current transaction
        self._has_worked = False  # the model has applied events, so a problem of its database is likely to pass
        self._removals = Removals(self, self._sql, 0)
        self._notices: list[Notice] = []  # deletions that are received, but not yet carried out

    # ---- the application's database ----

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function that uses the database, and await its result if it is asynchronous."""
        if self._uses_threads:
            return await self._result_of(await in_thread(partial(function, *arguments), self._sql.interrupt))
        return await self._result_of(function(*arguments))

    async def execute(self, tx: Any, *scripts: Script[Any]) -> Any:
        """Return the last script's result."""
        return [await self.call(self._sql.run, tx, script) for script in scripts][-1]

    async def ask(self, *scripts: Script[Any]) -> Any:
        async with self.transaction() as tx:
            return await self.execute(tx, *scripts)

    @asynccontextmanager
    async def _turn(self, deadline: float) -> AsyncIterator[None]:
        turn, turns = object(), self._sql.queue()
        turns.append(turn)
        outer = _forks.own_turn.get()
        _forks.own_turn.set(turn)
        try:
            while turns[0] is not turn:
                if self.io.now() >= deadline:
                    raise TimeoutError("another transaction is using the model")
                await self.io.sleep(TURN_SECONDS)
            yield
        finally:
            turns.remove(turn)
            _forks.own_turn.set(outer)

    @asynccontextmanager
    async def transaction(self, deadline: float = math.inf) -> AsyncIterator[Any]:
        failure = None
        async with self._turn(deadline), AsyncExitStack() as stack:
            tx = await self._begin_when_unlocked(stack, deadline)
            try:
                yield tx
            except BaseException as error:
                failure = error
                raise
        if failure is not None:  # the context manager has suppressed it
            raise failure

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
        if not self._uses_threads:
            return stack.enter_context(manager)
        blocking = ExitStack()  # it ends the transaction even if a cancellation discards the result of its start
        stack.push_async_exit(lambda *error: self.call(blocking.__exit__, *error))
        return await in_thread(partial(blocking.enter_context, manager), self._sql.interrupt)

    async def _load(self, tx: Any) -> str:
        bookmark = await self.call(self.model.load, tx)
        if not isinstance(bookmark, str):
            raise TypeError(
                f"load() of read model '{self.name}' returned {bookmark!r}: expected the saved bookmark, or ''"
            )
        return bookmark

    async def save(self, tx: Any, old: str, new: str) -> None:
        """Replace the bookmark. Raises Restart if another writer has changed it."""
        saved = await self.call(self.model.save, tx, old, new)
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
        async with self.transaction(deadline) as tx:
            return await self._load(tx)

    def _bookmark_at(self, position: int) -> str:
        return str(Bookmark(self.cluster_id, self.epoch, position, self._scope, self._gaps.taggings))

    async def _change(self, old: str | None, work: Callable[[Any], Awaitable[str]]) -> None:
        """In one transaction, replace the bookmark `old`, or else the current one, with the result of `work`."""
        for _ in range(CONFLICT_RETRIES * self._is_ready_made):
            try:
                return await self._change_once(old, work)
            except Exception as error:
                if self._uses_threads and needs_loop_thread(error):
                    log.warning("%s runs on the event loop from now on, because of %r", self, error)
                    self._uses_threads = False
                elif not is_conflict(error):
                    raise
        await self._change_once(old, work)

    async def _change_once(self, old: str | None, work: Callable[[Any], Awaitable[str]]) -> None:
        async with self.transaction() as tx:
            old = await self._load(tx) if old is None else old
            await self.save(tx, old, UNFINISHED)
            new = await work(tx)
            try:
                await self.save(tx, UNFINISHED, new)
            except Restart:
                # The database has rolled back the start. If it committed the rest, it commits this mark too.
                await self.save(tx, old, UNFINISHED)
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
            async with self.transaction() as tx:
                driver = type(tx).__module__
                connection = getattr(tx, "connection", tx) if driver in ("psycopg", "sqlite3") else tx
                if driver == "psycopg":
                    cursor = await self.call(connection.execute, "SELECT txid_current()")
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
        if isinstance(self.model, SqliteModel):
            _forks.check_host(self.name)
        try:
            await self._set_running(True)
            await super()._work()
        except (Unfinished, InvalidTable, NeedsRebuild, OtherRelease) as error:
            await self._report(error, None)
            raise
        finally:
            await self._set_running(False)

    async def _set_running(self, is_running: bool) -> None:
        with suppress(TimeoutError):
            async with self._turn(math.inf if is_running else self.io.now() + STORE_SECONDS):
                await self.call(self._sql.set_running, is_running)

    async def _stand_by(self, seconds: float) -> bool:
        if not await self._is_neglected():
            return await super()._stand_by(seconds)
        self._neglected, self.is_unclaimed, self.epoch, self.cluster_id = None, True, 0, self.io.machine.store
        self._was_unclaimed = True
        try:
            await self._resume(0)
            while not self.stopping:
                await self._follow()
        except Restart:
            pass  # it has got the claim, or another instance has changed the bookmark
        finally:
            self.is_unclaimed, self.stored = False, self.done
        return not self.stopping

    async def _is_neglected(self) -> bool:
        """Return whether no other instance keeps this database current. The first transaction also runs `schema`, on
        which this program's queries may depend."""
        published, bookmark = await self.store.checkpoint_get(self.name), None
        try:
            # A database that stays locked has a writer, so it is not neglected.
            bookmark = await self._stored_bookmark(self.io.now() + POLL_SECONDS if self._is_set_up else math.inf)
            self._is_set_up = True
        except Restart:
            raise
        except Exception as error:  # the failure policy applies once this instance works
            if self._is_set_up:
                return False
            if repr(error) != self._set_up_problem:
                self._set_up_problem = repr(error)
                log.warning("%s could not run its schema, and keeps trying: %r", self, error)
        found = parse(bookmark or "") or Bookmark()
        is_ours = found.cluster_id == self.io.machine.store
        if not published or (is_ours and found.epoch >= published.epoch and found.position >= published.position):
            self._neglected = None
            return False
        if self._neglected is None or self._neglected[0] != bookmark:
            self._neglected = bookmark, self.io.now()
        # If the database is shared, the holder needs some time to notice a request for a rebuild.
        is_doubtful = bookmark is None or (bookmark and is_reset(bookmark) and not self._was_unclaimed)
        return self.io.now() - self._neglected[1] >= (self.claim.seconds if is_doubtful else NEGLECT_SECONDS)

    async def _tend(self) -> None:
        if not self.is_unclaimed:
            return await super()._tend()
        if self.stopping or self.io.now() < self._claim_at:
            return
        with suppress(errors.Unavailable):  # the subscription logs an outage
            if await self.claim.acquire(_give_up):
                raise Restart
            published = await self.store.checkpoint_get(self.name)
            self._awaited = max(self._awaited, published.position if published else 0)
        self._claim_at = self.io.now() + self.claim.seconds / 10
        await self._verify_database()

    async def _store(self, timeout: float | None = None) -> None:
        if not self.is_unclaimed:
            await super()._store(timeout)

    async def _next(self, subscription: Subscription) -> Batch | None:
        """A node reports no progress over records such as checkpoints, except when a new subscription catches up."""
        batch = await super()._next(subscription)
        if batch is None and self.is_unclaimed and subscription.is_live and self._awaited > self.done:
            self._awaited = 0
            self.io.unfollow(subscription)
        return batch

    async def _choose(self, error: Exception, event: Event | None, attempt: int) -> Action:
        """Give a migration, a failover or a restart of the database time to end before the model stops."""
        if self._is_ready_made and is_conflict(error):
            return "retry"
        if self._is_ready_made and self.on_error == "stop" and event is None and attempt <= MIGRATION_RETRIES:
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
            except Restart, Unfinished, InvalidTable, NeedsRebuild, OtherRelease, errors.AnnalError:
                raise
            except Exception as error:
                await self._failed(error, None, attempt)

    async def _take_over(self) -> None:
        if not self.cluster_id:  # the node had not joined its cluster when this client connected
            greeting = await self.store.call("hello", self.io.machine.greeting)
            self.io.machine.note_store(greeting["cluster_id"])
            raise Restart
        async with self.transaction() as tx:
            self.rebuilt = False
            old = await self._load(tx)
            found = parse(old)
            position = found.position if found else 0
            self._has_worked |= position > 0
            if self._is_ready_made:
                await self.execute(tx, self._sql.inspect())
            # An unclaimed instance must be fenced first, or it would keep changing the bookmark during the checks.
            if found and position and not found.epoch and self.epoch and found.cluster_id == self.cluster_id:
                unfenced, old = old, str(found._replace(epoch=self.epoch))
                await self.save(tx, unfenced, old)
        if old == UNFINISHED:
            raise Unfinished(self.name)
        if not found:
            raise NeedsRebuild(
                f"read model '{self.name}' has the invalid bookmark {old!r}; call rebuild({self.name!r})"
            )
        clean_until = 0 if position or not self.io.machine.address.session else self.io.machine.position
        self._removals, self._notices = Removals(self, self._sql, clean_until), []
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
        if not old and self._is_ready_made:
            await self._removals.check_first_start()
        await self._gaps.check(found)
        await self._check_fits(old, position)
        new = old  # an unclaimed instance changes the bookmark only together with the data
        if not self.is_unclaimed:
            # If the claim is still current after the load, `old` cannot be the bookmark of a successor.
            if not await self.claim.is_current():
                raise Restart
            new = self._bookmark_at(position)
            async with self.transaction() as tx:
                await self.save(tx, old, new)
        await self._check_ends()
        if new != old and await self._stored_bookmark() == old:
            raise self._not_committed()
        self._bookmark, self.done = new, position

    async def _check_fits(self, old: str, position: int) -> None:
        new = Bookmark(self.cluster_id, self.epoch, position, self._scope, self._gaps.taggings)
        if await self._fits(old, new):
            return
        async with self.transaction() as tx:  # raises an error that has nothing to do with the length
            await self.save(tx, old, UNFINISHED)
            await self.save(tx, UNFINISHED, old)
        if not await self._fits(old, new):
            raise InvalidTable(
                f"read model '{self.name}' cannot store a bookmark of {len(str(new))} characters, which includes its"
                " query; give the bookmark's column the type text"
            )

    async def _fits(self, old: str | None, new: Bookmark) -> bool:
        """Return whether `new` can be stored, with any future position, in place of `old` or the current bookmark."""
        longest = str(new._replace(position=10**15))
        try:
            async with self.transaction() as tx:
                old = await self._load(tx) if old is None else old
                await self.save(tx, old, longest)
                found = await self._load(tx)
                if not longest.startswith(found) or not found:  # some databases cut a long value without an error
                    raise _changed(found)
                await self.save(tx, found, old)
        except Exception as error:
            if isinstance(error, Restart) or blames_database(error, if_aborted=False):
                raise
            return False
        return found == longest

    async def _verify(self) -> None:
        await super()._verify()
        await self._verify_database()

    async def _verify_database(self) -> None:
        """Notice a rebuild, a restore of the application's database, or added tags, even while no event arrives."""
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
        with suppress(errors.Unavailable, errors.AccessDenied):
            await self._gaps.check_taggings(self.done, is_subscribed=True)

    def _moved(self, position: int) -> Restart:
        return super()._moved(position) if position else Restart()  # a rebuild sets the checkpoint to 0

    # ---- calls of the application ----

    async def wait_for_bookmark(self, position: int, deadline: float) -> None:
        """Wait until this program's database includes `position`. The checkpoint cannot tell: it may describe a
        database that was lost or restored, or that of another instance, or a narrower query."""
        while position and not (self.running and self._subscription is not None and self.done >= position):
            try:
                found = parse(await self._stored_bookmark(deadline)) or Bookmark()
                reached = found.position if found.cluster_id == self.io.machine.store else 0
                wanted = found._replace(position=position)
                gap = await self._gaps.find_missing(wanted, deadline) if reached >= position else None
            except errors.AnnalError:
                raise
            except Exception as error:
                problem = f"its bookmark cannot be loaded: {error!r}"
            else:
                if gap:
                    raise errors.AnnalError(gap)
                if reached >= position:
                    return
                problem = f"its database is at position {reached}; check that an instance runs with this database"
            self._awaited = max(self._awaited, position)
            if self.io.now() >= deadline:
                raise errors.Timeout(f"read model '{self.name}' did not reach position {position} in time: {problem}")
            await self.io.sleep(POLL_SECONDS)

    async def rebuild(self) -> None:
        if _forks.own_turn.get() in tuple(self._sql.queue()):
            raise RuntimeError(f"rebuild({self.name!r}) cannot be called from a method of that read model")

        async def reset(tx: Any) -> str:
            await self.call(self.model.reset, tx)
            await self.execute(tx, self._sql.purge())
            return request

        if self._is_ready_made:
            self._sql.is_rebuilding = True
            await self.ask(self._sql.recheck_set_up())
        while True:
            try:
                request = await self._rebuild_request()
                await self._change(None, reset)
                break
            except Exception as error:  # go on if the active instance has committed in between
                if not (isinstance(error, Restart) or is_conflict(error)):
                    raise
        self.rebuilt = True
        try:
            await self._reset_checkpoint()
        except errors.AnnalError as error:  # the rebuild has succeeded, and the next instance corrects the checkpoint
            log.warning("consumer '%s' could not reset its checkpoint: %s", self.name, error)
        self._verify_at = self._claim_at = 0.0  # an instance in this program need not wait for its next check

    async def _rebuild_request(self) -> str:
        """Return a bookmark that keeps the instances of another release from carrying out this one's rebuild."""
        old = parse(await self._stored_bookmark()) or Bookmark()
        # Beside initial rows, an empty bookmark could look like a lost one.
        if not (old.scope or self._sql.initial_inserts):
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
        life = batch.life
        if life and life.what in DELETIONS:
            self._notices.append((life, batch.position))
            life = None
        if self._notices:
            if not (batch or life or batch.live or len(self._notices) >= NOTICES_MAX):
                return  # another batch follows, at the latest when the subscription has caught up
            while self._sql.plan == "forget" and len(self._notices) > 1 and await self._forget_some():
                await self._tend()
            for group in await self._removals.group(self._notices):
                if not self._removals.is_covered(group[0][0]):
                    await self._commit_by_policy([], group[-1][1], [one for one, _ in group])
            self._notices = []
        if life:
            await self._commit_by_policy([], batch.position, [life])
        while self.done < batch.position and not self.stopping:
            events = [event for event in batch if event.position > self.done]
            has_failed = False
            try:
                await self._commit(partial(self._apply_some, events, batch.position))
            except Restart, Unfinished, InvalidTable:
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

    async def _forget_some(self) -> bool:
        """Commit as many deletions as fit into about a second. Returns False after a failure or stop()."""
        count = 0

        async def work(tx: Any) -> int:  # runs again after a serialization failure
            nonlocal count
            count, until = 0, self.io.now() + STORE_SECONDS
            for life, _ in self._notices:
                await self.call(self.model.forget, tx, life)
                count += 1
                if self.stopping or self.io.now() > until:
                    break
            return self._notices[count - 1][1]

        try:
            await self._commit(work)
        except Restart, Unfinished, InvalidTable:
            raise
        except Exception:  # each deletion then gets its own transaction, under the failure policy
            return False
        del self._notices[:count]
        return not self.stopping

    async def _apply_some(self, events: Sequence[Event], position: int, tx: Any) -> int:
        """Apply events until stop() is called or about a second has passed. Returns the position that this reaches."""
        events = self.applicable(events, ())
        count = await self.apply(tx, events, may_end_early=True)
        return position if count == len(events) else events[count - 1].position

    async def _find_event_at_fault(self) -> Event | None:
        """Settle a type mismatch, which takes a new transaction."""
        with suppress(Exception):  # then the database is at fault
            if self._suspect and await self.ask(self._sql.blames_values(self._suspect[1])):
                return self._suspect[0]
        return self.at_fault

    async def _commit_by_policy(self, events: Sequence[Event], position: int, lives: Sequence[Life] = ()) -> None:
        """Commit at most one event, or else notifications."""
        removals, attempt, skipped = self._removals, 0, set[int]()
        removal: Removal | None = None
        violation: Exception | None = None  # of a constraint, which a removal that is still ahead may explain
        may_look_ahead = self._sql.plan != "forget" and not lives

        async def work(tx: Any) -> int:
            if removal:
                return await removals.carry_out(tx, removal, position, skipped)
            await removals.apply_unless_orphans(tx, self.applicable(events, skipped))
            return position

        # A notification about a count limit can have the position that the model has already reached.
        while (self.done < position or lives) and not self.stopping:
            await self._tend()
            self.at_fault = self._suspect = None
            try:
                if violation:
                    removal, may_look_ahead = await removals.look_ahead(events[0], violation), False
                elif lives and not removal:
                    removal = await removals.prepare(lives, position)
                violation = None
                await self._commit(work)
                if removal and not skipped:  # a skipped event gets another chance in the next replay
                    removals.note_committed(removal, position)
                if self.done > position:
                    raise Restart  # a refill has overtaken the subscription
                return
            except Restart, Unfinished:
                raise
            except Exception as error:
                failed = await self._find_event_at_fault()
                is_violation = blames_database(error, if_aborted=True) is False
                is_rejected = is_violation and not failed
                # A refill goes on without a skipped event, so that the next rejected event needs no refill of its own.
                fails_again = failed in events and removal is not None and removal.plan != "refill"
                may_be_outdated = violated_key(error) or (events and is_violation and self._sql.plan == "refill")
                if self._is_ready_made and is_rejected and self._has_applied and not self._checks_each_event:
                    self._checks_each_event = True
                elif removal and events and (fails_again or is_rejected or isinstance(error, InvalidTable)):
                    removal = None  # looking ahead has not helped
                elif isinstance(error, InvalidTable):
                    raise
                elif may_look_ahead and may_be_outdated and failed:
                    violation = error
                elif await self._failed(error, failed, attempt := attempt + 1) and failed:
                    skipped.add(failed.position)
                    removals.note_skipped()
                    attempt, may_look_ahead = 0, False

    def applicable(self, events: Sequence[Event], skipped: Collection[int]) -> list[Event]:
        wants_all = self._sql.plan == "forget"
        return [
            one for one in events if one.position not in skipped and (wants_all or not one.erased or one.data_bytes)
        ]

    async def _commit(self, work: Callable[[Any], Awaitable[int]]) -> None:
        """Run `work` in a transaction, and move the bookmark to the position that it returns."""
        assert self._bookmark is not None
        position = 0

        async def advance(tx: Any) -> str:
            nonlocal position
            self.at_fault, self._suspect, self._has_applied = None, None, False
            position = await work(tx)
            return self._bookmark_at(position)

        try:
            await self._change(self._bookmark, advance)
        except Restart:
            raise
        except Exception as error:
            await self._check_rolled_back(error)
            raise
        self._bookmark, self.done = self._bookmark_at(position), position
        self._has_worked |= self._has_applied

    async def apply(self, tx: Any, events: Sequence[Event], *, may_end_early: bool = False) -> int:
        """Return the number of events that were applied."""
        tracing, now = self.store._tracing, self.io.now
        apply = tracing.applying(self.name, self.model.apply) if tracing else self.model.apply
        count, until, checked = 0, now() + STORE_SECONDS, self._checks_each_event
        violations = await self.execute(tx, self._sql.count_violations()) if checked else 0
        self._has_applied |= bool(events)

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
                await self.call(apply_until_suspended)
                if checked and await self.execute(tx, self._sql.count_violations()) > violations:
                    raise MissingParent("a row violates a deferred foreign key")
            except Exception as error:
                if self._is_ready_made and is_type_mismatch(error):
                    self._suspect = events[count - 1], self._sql.last_statement
                self.at_fault = None if await self._database_failed(tx, error) else events[count - 1]
                raise
        return count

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
