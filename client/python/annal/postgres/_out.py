"""Mirrors annal's events into a PostgreSQL table, and applies deletions and erasures to it."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby, islice
from typing import Any, LiteralString

import psycopg
from psycopg import sql

from .._client_blocking import Client
from .._events import Event, Life
from ._say import Failure, Progress, counted, say

CALL_SECONDS = 30.0
WRITE_EVENTS = 10000
WRITE_BYTES = 16 << 20
READ_POSITIONS = 1000  # events that are this close together are read again in one range
POSITIONS = """CREATE TABLE IF NOT EXISTS annal_positions (
    table_name text PRIMARY KEY, cluster_id text NOT NULL, position bigint NOT NULL)"""
EVENTS = """CREATE TABLE {} (
    global_position bigint PRIMARY KEY,
    stream_id text NOT NULL,
    stream_type text NOT NULL,
    version bigint NOT NULL,
    event_id uuid NOT NULL,
    event_type text NOT NULL,
    event_data jsonb,
    metadata jsonb,
    tags text[] NOT NULL,
    created_at timestamptz NOT NULL,
    data_bytes bytea,
    metadata_bytes bytea,
    UNIQUE (stream_id, version),
    CONSTRAINT annal_mirror CHECK (true))"""
# A table without this mark has never had rows removed, so it may be the only copy of deleted events.
IS_MIRROR = "SELECT 1 FROM pg_constraint WHERE conrelid = to_regclass(%s) AND conname = 'annal_mirror'"
COPY = """COPY {} (global_position, stream_id, stream_type, version, event_id, event_type, tags, created_at,
    event_data, data_bytes, metadata, metadata_bytes) FROM STDIN"""
# jsonb rejects "\u0000", very deep nesting, and payloads that are not JSON.
NOT_JSONB = (psycopg.DataError, psycopg.errors.StatementTooComplex, UnicodeError)


class Exporter:
    """Writes each batch of events and the position that it reaches in one transaction."""

    def __init__(self, connection: psycopg.Connection[Any], store: Client, table: str) -> None:
        self.connection = connection
        self.table = sql.Identifier(*table.split("."))
        self._table_among_parameters = sql.Identifier(*table.replace("%", "%%").split("."))
        self.name = table
        self.store = store
        self.position = self._open(str(store.call("hello")["cluster_id"]))
        self.is_mirror = connection.execute(IS_MIRROR, [self.table.as_string(connection)]).fetchone() is not None

    def _open(self, cluster_id: str) -> int:
        """Create the table if it does not exist. Returns the position up to which it was written."""
        execute = self.connection.execute
        with self.connection.transaction():
            execute(POSITIONS)
            found = execute(
                "SELECT cluster_id, position FROM annal_positions WHERE table_name = %s FOR UPDATE", [self.name]
            ).fetchone()
            if execute("SELECT to_regclass(%s)", [self.table.as_string(self.connection)]).fetchone() == (None,):
                if found is not None:
                    say(f"table {self.name} was dropped; exporting all events again")
                execute(sql.SQL(EVENTS).format(self.table))
                execute("DELETE FROM annal_positions WHERE table_name = %s", [self.name])
                execute("INSERT INTO annal_positions VALUES (%s, %s, 0)", [self.name, cluster_id])
                return 0
        if found is None:
            raise Failure(
                f"table {self.name} exists and was not created by an export; choose another table with --table NAME"
            )
        if found[0] != cluster_id:
            raise Failure(
                f"table {self.name} contains events from another cluster, or from before this cluster was restored;"
                " drop the table, or choose another with --table NAME"
            )
        return int(found[1])

    def _is_jsonb(self, text: bytes) -> bool:
        try:
            with self.connection.transaction():
                self.connection.execute("SELECT %s::jsonb", [text.decode()])
            return True
        except NOT_JSONB:
            return False

    def _copy(self, events: Sequence[Event], binary: set[bytes]) -> None:
        query = sql.SQL(COPY).format(self.table)
        with self.connection.transaction(), self.connection.cursor() as cursor, cursor.copy(query) as copy:
            for event in events:
                values: list[Any] = [event.position, event.stream, event.category, event.version, event.id, event.type]
                values += [event.tags, event.created]
                for value in (event.data_bytes, event.metadata_bytes):
                    values += [None, value] if value in binary else [value.decode() or None, None]
                copy.write_row(values)

    @contextmanager
    def _transaction(self, position: int) -> Iterator[None]:
        """Commit the changes together with the position that they reach."""
        with self.connection.transaction():
            updated = self.connection.execute(
                "UPDATE annal_positions SET position = %s WHERE table_name = %s AND position = %s",
                [position, self.name, self.position],
            )
            if updated.rowcount != 1:
                raise Failure(f"another process is exporting to {self.name}; stopping this export")
            yield
        self.position = position

    def _insert(self, events: Sequence[Event]) -> None:
        try:
            self._copy(events, set())
        except NOT_JSONB:
            payloads = {value for event in events for value in (event.data_bytes, event.metadata_bytes)}
            self._copy(events, {value for value in payloads if value and not self._is_jsonb(value)})

    def _delete(self, where: LiteralString, *values: Any) -> None:
        self.connection.execute(sql.SQL("DELETE FROM {} WHERE " + where).format(self._table_among_parameters), values)

    def _refresh(self, positions: Collection[int]) -> None:
        """Replace the rows at these positions with what annal returns now."""
        self._delete("global_position = ANY(%s)", list(positions))
        for _, group in groupby(sorted(positions), lambda position: position // READ_POSITIONS):
            wanted = set(group)
            events = self.store.read(after=min(wanted) - 1, to=max(wanted), consistency="linearizable")
            self._insert([event for event in events if event.position in wanted])

    def _forget(self, life: Life, position: int) -> None:
        if life.what == "erased":
            self._refresh(life.positions)
        if life.what == "erased" or not self.is_mirror:
            return
        self._delete("stream_id = %s AND version <= %s", life.stream, life.version - (life.what == "truncated"))
        if life.what == "undeleted":
            events = self.store.read(life.stream, to=life.version, consistency=position)
            while page := list(islice(events, WRITE_EVENTS)):
                self._insert(page)

    def _verify(self) -> None:
        """Compare the table's rows with a fresh read of the log, and correct the differences.

        The stored position does not prove that they match: rows can be deleted, an earlier export may have used a token
        with fewer grants, and an unmarked table may lack deletions and erasures."""
        query = sql.SQL("SELECT global_position, uuid_send(event_id) FROM {} WHERE global_position BETWEEN %s AND %s")
        progress = Progress("verified", self.store.count())
        start, added, removed, extra, narrowed = 1, 0, 0, 0, False
        while start <= self.position:
            request = {"from": start, "to": self.position, "limit": WRITE_EVENTS, "consistency": "linearizable"}
            page = self.store.call("read_all", {**request, "marks": True}, timeout=CALL_SECONDS)
            end = self.position if page["end"] else page["next"] - 1
            rows = dict(self.connection.execute(query.format(self._table_among_parameters), [start, end]).fetchall())
            missing = set()
            for position, _, _, id, *_ in page["events"]:
                if position not in rows:
                    missing.add(position)
                elif rows.pop(position) != bytes(id):
                    raise Failure(
                        f"table {self.name} contains a different event at position {position}; "
                        "drop the table and run the command again"
                    )
            narrowed = narrowed or bool(page.get("narrowed"))
            # A narrow token cannot tell deleted events from forbidden ones.
            gone = set(rows) if self.is_mirror and not narrowed else set()
            stale = missing | gone | set(page.get("erased", ()))
            if stale:
                with self._transaction(self.position):
                    self._refresh(stale)
            added, removed, extra = added + len(missing), removed + len(gone), extra + len(rows) - len(gone)
            progress.add(len(page["events"]))
            start = end + 1
        progress.end()
        if added:
            say(f"added {counted(added, 'earlier event')} that {self.name} lacked")
        if removed:
            say(f"removed {counted(removed, 'deleted event')} from {self.name}")
        if extra:
            say(f"{self.name} also has {counted(extra, 'row')} that annal does not return, such as deleted events")
        if not self.is_mirror:
            mark = f"ALTER TABLE {self.table.as_string(self.connection)} ADD CONSTRAINT annal_mirror CHECK (true)"
            say(f"{self.name} keeps deleted events, as in earlier releases; to remove them, run {mark} and restart")
        scope = "only the events that this token can read" if narrowed else "all events"
        say(f"{self.name} has {scope}, up to position {self.position}")

    def _export(self, last: int | None, progress: Progress) -> None:
        """Write events until position `last` is reached, or forever."""
        waiting: list[Event] = []
        size = 0
        for batch in self.store.follow(after=self.position, life=True):
            waiting += batch
            size += sum(len(event.data_bytes) + len(event.metadata_bytes) for event in batch)
            at_end = last is not None and batch.position >= last
            if at_end or batch.live or batch.life or len(waiting) >= WRITE_EVENTS or size >= WRITE_BYTES:
                with self._transaction(batch.position):
                    self._insert(waiting)
                    if batch.life:
                        self._forget(batch.life, batch.position)
                if last is not None:
                    progress.add(len(waiting))
                waiting, size = [], 0
            if at_end:
                return

    def run(self, follow: bool) -> None:
        """Export the existing events, and with `follow` also new ones until Ctrl-C."""
        newest = self.store.call("read_all", {"limit": 1, "direction": "backward", "consistency": "linearizable"})
        last = int(newest["last_event"])
        progress = Progress("exported", last - self.position)
        if self.position < last:
            self._export(last, progress)
        progress.end()
        self._verify()
        if follow:
            say("new events follow as they are appended. Press Ctrl-C to stop; the same command resumes the export")
            self._export(None, progress)
