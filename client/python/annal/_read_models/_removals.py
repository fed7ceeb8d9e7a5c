"""Carries out a read model's plan for deletions, truncations, undeletes and erasures.

prepare() reads from the store before the transaction begins, and carry_out() changes the rows inside it.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from .._consumers._consumer import Restart, describe, log
from .._events import Event, Life
from .._query import matches
from . import _replay
from ._database_errors import InvalidTable, violated_key
from ._model_contract import NeedsRebuild
from ._sql_tables import Tables, at_positions
lazy from ._read_model import Projection

DELETIONS = ("truncated", "deleted", "tombstoned")
REFILL_EVENTS = 1000  # that a refill holds in memory
STARTS_MAX = 10_000  # streams whose first replayed version a model remembers
PROGRESS_SECONDS = 30.0  # between messages about a long refill

Notice = tuple[Life, int]
"""A notification and its position."""


class Removal(NamedTuple):
    plan: str
    lives: Sequence[Life]  # several only for a refill, and none for a removal ahead of its notification
    streams: Sequence[str] = ()
    events: Sequence[Event] = ()  # to apply again
    strays: Collection[int] = ()  # the positions of erased events that have rows, but no longer match the query
    as_of: int = 0  # after an erasure: `events` reflect all erasures up to this position


class Removals:
    """Lasts from one takeover to the next. Removals up to `clean_until` precede every event that the model has seen."""

    def __init__(self, owner: Projection, sql: Tables, clean_until: int) -> None:
        self.owner, self.sql, self.store, self.query = owner, sql, owner.store, owner.query
        self._clean_until = self._searched_until = clean_until
        self._purge_until = 0  # removals up to here may include erased events that could no longer be read
        self._ahead: dict[str, int] = {}  # the position of each stream's last removal, up to `_searched_until`
        self._replayed: dict[str, tuple[int, int]] = {}  # the position and `as_of` of each stream's last replay
        self._replayed_as_of = 0  # the highest of them
        self._starts: dict[str, int] = {}  # by stream: the first version that its rows can reflect
        self._has_warned_of_refill = False

    def is_covered(self, life: Life) -> bool:
        """Return whether this truncation removes no event that the rows reflect. A replay reads only the events that
        remain by then, so it also carries out the truncations whose notifications are still waiting."""
        return life.what == "truncated" and life.version <= self._starts.get(life.stream, -1)

    def note_skipped(self) -> None:
        """A skipped event gets another chance at its stream's next truncation."""
        self._starts.clear()

    async def group(self, notices: list[Notice]) -> list[list[Notice]]:
        """Divide deletions into transactions, and leave out those of streams without rows."""
        if self.sql.plan in ("forget", "refill"):
            return [notices] if self.sql.plan == "refill" else [[notice] for notice in notices]
        if all(self.is_covered(life) for life, _ in notices):
            return []
        with suppress(Exception):  # the deletions then meet the same error, under the failure policy
            checks = [self.sql.check_sees_all_rows()] if notices[-1][1] >= self._clean_until else []
            select = self.sql.select("DISTINCT stream", [life.stream for life, _ in notices])
            found = {stream for (stream,) in await self.owner.ask(*checks, select)}
            if self.sql.plan == "replay":  # the remaining events can write a row that all events together do not
                found |= {life.stream for life, at in notices if life.what == "truncated" and at > self._clean_until}
            notices = [one for one in notices if one[0].stream in found or (found and self.sql.confuses_streams)]
        return [[notice] for notice in notices]

    async def prepare(self, lives: Sequence[Life], position: int) -> Removal:
        life, plan = lives[0], self.sql.plan
        if plan == "forget" and life.what != "undeleted":
            return Removal(plan, lives)
        streams = await _replay.streams_of(self.store, self.query, life, position)
        strays = await self._strays(life, streams, position) if plan == "rows" and life.positions else ()
        replays = plan != "refill" and (life.what not in DELETIONS or (plan, life.what) == ("replay", "truncated"))
        as_of = self.owner.io.machine.position if replays and life.positions else 0
        if as_of:
            streams = self._not_yet_replayed(streams, max(life.positions), position)
        if plan == "refill" and life.what == "truncated":
            self._warn_of_wide_refill(life.stream)
        events = await _replay.events_of(self.store, self.query, streams, position, as_of) if replays else []
        if life.what == "truncated":  # a node at `position` has not yet applied a count limit's truncation
            events = [event for event in events if event.version >= life.version]
        return Removal(plan, lives, streams, events, strays, as_of)

    def _not_yet_replayed(self, streams: Sequence[str], last_erased: int, position: int) -> list[str]:
        """A large erasure has many notifications. Replaying each stream for each of them would take quadratic time."""
        replays = ((stream, *self._replayed.get(stream, (0, 0))) for stream in streams)
        return [stream for stream, until, as_of in replays if until < last_erased or as_of < position]

    def note_committed(self, removal: Removal, position: int) -> None:
        if position >= self._replayed_as_of:
            self._replayed.clear()
        self._replayed_as_of = max(self._replayed_as_of, removal.as_of)
        self._replayed |= dict.fromkeys(removal.streams, (position, removal.as_of))
        # Another unclaimed instance can replay the stream from an older read without changing the bookmark.
        is_alone = not self.owner.is_unclaimed
        if is_alone and removal.events and removal.lives and removal.lives[0].what == "truncated":
            if len(self._starts) >= STARTS_MAX:
                self._starts.clear()
            self._starts[removal.lives[0].stream] = removal.events[0].version

    def _warn_of_wide_refill(self, stream: str) -> None:
        if self.query.items and not _replay.widened(self.query).items and not self._has_warned_of_refill:
            self._has_warned_of_refill = True
            fix = "if that stream does not concern the model, add categories to its query"
            log.warning("%s refills its tables because %r was truncated; %s", self.owner, stream, fix)

    async def _strays(self, life: Life, streams: Sequence[str], position: int) -> list[int]:
        rows = await self.owner.ask(self.sql.select("position, stream", None, f"AND {at_positions(life.positions)}"))
        wide, replayed = _replay.widened(self.query), set(streams)
        names = {int(at): str(stream) for at, stream in rows if str(stream) not in replayed}
        found = await _replay.origins(self.store, wide, set(names), position)
        return [at for at, one in names.items() if one in found.get(at, ()) or not matches(wide, one, "", [])]

    async def look_ahead(self, event: Event, error: Exception) -> Removal | None:
        """A model that lags never receives removed events, so a valid event can violate a key before the notification
        arrives. Returns the removals that are still to come, followed by the event."""
        io, head = self.owner.io, await self.store.head()
        at = max(self._searched_until, self.owner.done)
        subscription = io.follow({"query": self.query.to_wire(), "life": True}, at, str(self.owner))
        try:
            while at < head:
                batch = await io.next(subscription, io.now() + 1)
                if self.owner.stopping or subscription.ended:
                    raise Restart
                at = at if batch is None else batch.position
                # Under "rows", a truncation must not cause a replay.
                if batch is not None and batch.life and (self.sql.plan, batch.life.what) != ("rows", "truncated"):
                    self._ahead |= dict.fromkeys(await _replay.streams_of(self.store, self.query, batch.life, at), at)
        finally:
            io.unfollow(subscription)
        self._searched_until = at
        self._ahead = {stream: last for stream, last in self._ahead.items() if last >= event.position}
        spans_streams = self.sql.plan == "refill" or violated_key(error) == "foreign"
        if self._ahead and not spans_streams:  # a migration may have added a key since the start
            spans_streams = await self.owner.ask(self.sql.has_shared_key())
        streams = [one for one in self._ahead if spans_streams or one == event.stream]
        if self.sql.plan == "refill" or not streams:
            return Removal("refill", (), streams) if streams else None
        events = await _replay.events_of(self.store, self.query, streams, at)
        return Removal("replay", (), streams, [*(one for one in events if one.position < event.position), event])

    async def carry_out(self, tx: Any, removal: Removal, position: int, skipped: Collection[int]) -> int:
        """Return the position that the model has reached."""
        owner, sql, (plan, lives, streams, events, strays, _) = self.owner, self.sql, removal
        for stream in streams:
            self._starts.pop(stream, None)
        if plan == "refill" and streams:
            return await self._refill(tx, skipped)
        if plan == "forget":
            await owner.call(owner.model.forget, tx, lives[0])
        elif plan == "rows" and lives[0].what in DELETIONS:
            is_truncation = lives[0].what == "truncated"
            # The cast makes SQLite compare numbers, even if the column holds text.
            older = f"AND version <= CAST({lives[0].version - is_truncation} AS bigint)"
            await owner.execute(tx, sql.delete_streams(streams, older))
        elif streams:
            own = {event.position for event in events}.union(*(life.positions for life in lives))
            columns, rest = ("position", "AND version IS NOT NULL") if plan == "rows" else ("DISTINCT 0", "")
            rows = await owner.execute(tx, sql.select(columns, streams, rest))
            if rest and lives[0].positions and await owner.execute(tx, sql.select("0", streams, "AND version IS NULL")):
                raise InvalidTable(
                    f"{owner} has rows without a version, which can hold erased data; delete them and define forget(),"
                    ' or, if a rebuild would lose nothing, set on_removal to "refill" and rebuild'
                )
            if any(at not in own for (at,) in rows):
                await owner.execute(tx, sql.check_unshared())
            if rows and owner.applicable(events, skipped):
                await owner.execute(tx, sql.check_cascades(streams))
            if rows:
                await owner.execute(tx, sql.delete_streams(streams, rest))
            elif events or position > self._clean_until:
                await owner.execute(tx, sql.check_sees_all_rows())
        if strays:
            await owner.execute(tx, sql.delete(at_positions(strays)))
        is_news = not lives or (lives[0].what == "erased" and position > self._clean_until)
        if is_news and plan != "forget":
            self._purge_until = owner.io.machine.position
        if is_news or position <= self._purge_until:
            await owner.execute(tx, sql.purge())
        await self.apply_unless_orphans(tx, owner.applicable(events, skipped))
        return position

    async def _refill(self, tx: Any, skipped: Collection[int]) -> int:
        """Empty the tables, and apply all events up to the store's last, which covers every waiting notification."""
        owner, sql, head = self.owner, self.sql, await self.store.head()
        report_at, page = owner.io.now() + PROGRESS_SECONDS, []
        before = await owner.execute(tx, sql.streams_to_reset())
        await owner.call(owner.model.reset, tx)
        async for event in self.store.read(self.query, to=head, consistency=head):
            if owner.stopping:
                raise Restart
            page.append(event)
            if len(page) == REFILL_EVENTS:
                await self.apply_unless_orphans(tx, owner.applicable(page, skipped))
                page.clear()
            if owner.io.now() >= report_at:
                report_at = owner.io.now() + PROGRESS_SECONDS
                log.warning("%s is refilling its tables: at position %d of %d", owner, event.position, head)
        await self.apply_unless_orphans(tx, owner.applicable(page, skipped))
        for stream in before.keys() - await owner.execute(tx, sql.streams_to_reset()):
            if not await _replay.is_stream(self.store, stream):
                raise InvalidTable(
                    f"table {before[stream]} of {owner} has rows of the unknown stream {stream!r}, which a refill would"
                    " lose; insert them in `schema`, or define reset() to keep them"
                )
        await owner.execute(tx, sql.purge())
        return head

    async def apply_unless_orphans(self, tx: Any, events: Sequence[Event]) -> None:
        """Leave out each event whose rows would reference those of a truncated, deleted or erased event."""
        owner, sql, with_gaps = self.owner, self.sql, set()
        if not sql.foreign_keys:
            await owner.apply(tx, events)
            return
        for event in events:
            await owner.execute(tx, sql.execute("SAVEPOINT annal_event"))
            try:
                await owner.apply(tx, [event])
                if sql.plan != "rows":  # under "rows", a later event may still write the missing row
                    await owner.execute(tx, sql.check_deferred_keys(event.stream))
            except Exception as error:
                if violated_key(error) != "foreign":
                    raise
                owner.at_fault = None
                await owner.execute(tx, sql.execute("ROLLBACK TO annal_event"))
                if event.stream not in with_gaps and not await _replay.follows_gap(self.store, event):
                    owner.at_fault = event
                    raise
                with_gaps.add(event.stream)
                log.info("%s leaves out %s, whose rows need those of a removed event", owner, describe(event))
            await owner.execute(tx, sql.execute("RELEASE annal_event"))

    async def check_first_start(self) -> None:
        """Look for rows that events may have written before the bookmark was lost."""
        owner, sql = self.owner, self.sql
        streams = await owner.ask(sql.streams_to_reset())
        head = await self.store.head() if streams else 0
        for stream in streams:
            if owner.stopping:
                raise Restart
            if not (stream and await _replay.has_events(self.store, self.query, stream, head)):
                continue
            problem = f"{owner} has no bookmark, but table {streams[stream]} has rows of its stream {stream!r}"
            events = await _replay.events_of(self.store, self.query, [stream], head) if sql.plan == "rows" else []
            own = {event.position for event in events}
            async with owner.transaction() as tx:
                await owner.save(tx, "", "")  # fails if the rows are those of a successor
                if own and await owner.execute(tx, sql.other_models()):  # the positions tell whose rows they are
                    if own.isdisjoint(row[0] for row in await owner.execute(tx, sql.select("position", [stream]))):
                        continue
                if sql.plan != "forget" and sql.initial_inserts_of(
                    [stream]
                ):  # start again from the initial rows, unless there are others
                    before = await owner.execute(tx, sql.check_cascades([stream]), sql.select("count(*)", [stream]))
                    if before == await owner.execute(
                        tx, sql.delete_streams([stream]), sql.select("count(*)", [stream])
                    ):
                        continue
                fix = f"call rebuild({owner.name!r}), or define reset() if other models or programs write these rows"
                raise NeedsRebuild(f"{problem}, so events would count twice; {fix}")
