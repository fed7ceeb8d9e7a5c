"""Base classes for read models in SQLite and PostgreSQL. They provide every method of ReadModel except apply()."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from os import PathLike
from typing import Any

from ._events import Life

Statement = tuple[str, Sequence[Any]]

BUSY_SECONDS = 60  # how long SQLite waits for another connection's transaction
# An instance that freezes inside a transaction must not keep the bookmark's row lock forever.
LIMIT_IDLING = "SET LOCAL idle_in_transaction_session_timeout = '30s'"
# Instances that start together create the tables in turn.
LOCK_SCHEMA = "SELECT pg_advisory_xact_lock(hashtext('annal read models'))"
COMMENT = re.compile(r"--[^\n]*|/\*.*?\*/", re.DOTALL)
CREATED_TABLE = re.compile(r'CREATE\s+(?:\w+\s+)?TABLE\s+IF\s+NOT\s+EXISTS\s+((?:"[^"]*"|[^\s(])+)', re.IGNORECASE)


def _bare(table: str) -> str:
    return table.rpartition(".")[2].strip('"`[]').lower()


class SqlModel:
    schema = ""
    """Statements that create your tables if they do not exist. They run before the first transaction."""
    tables: Sequence[str] = ()
    """The tables that reset() empties. forget() finds their rows by the columns position, stream and version."""
    bookmarks = "annal_bookmarks"
    """The table of bookmarks, which has one row for each read model."""

    _parameter = "%s"
    _no_values: Any = None  # psycopg accepts several statements only without values
    _name = ""
    _must_scrub = False  # erased data may remain in the write-ahead log

    def _register(self, name: str) -> None:
        if self._name not in ("", name):
            raise ValueError(f"this object is already the read model '{self._name}'; create another one for '{name}'")
        if isinstance(self.tables, str):
            raise TypeError(f"invalid tables {self.tables!r} in read model '{name}': expected a list of names")
        if not self.tables and (self._inherits("forget") or self._inherits("reset")):
            raise TypeError(f"read model '{name}' must list its tables in `tables`, or define forget() and reset()")
        listed = {_bare(table) for table in (*self.tables, self.bookmarks)}
        for table in CREATED_TABLE.findall(COMMENT.sub(" ", self.schema)):
            if self._inherits("forget") and _bare(table) not in listed:
                raise TypeError(
                    f"table {table} of read model '{name}' is not in `tables`, so events that are applied again would"
                    " count twice; list it, define forget(), or create it outside `schema` if apply() never changes it"
                )
        self._name = name

    def _inherits(self, method: str) -> bool:
        return getattr(getattr(self, method), "__func__", None) is getattr(SqlModel, method)

    def _sql(self, text: str, *values: Any) -> Statement:
        return text.replace("?", self._parameter), values

    def _setup(self) -> list[Statement]:
        return [
            self._sql(f"CREATE TABLE IF NOT EXISTS {self.bookmarks} (name text PRIMARY KEY, value text NOT NULL)"),
            self._sql(f"INSERT INTO {self.bookmarks} VALUES (?, '') ON CONFLICT DO NOTHING", self._name),
        ]

    def _execute(self, tx: Any, statements: Sequence[Statement]) -> Any:
        """Return the value that the last statement selects, or the number of rows that it changes."""
        for text, values in statements:
            cursor = tx.execute(text, values or self._no_values)
        return cursor.fetchone()[0] if cursor.description else cursor.rowcount

    def load(self, tx: Any, /) -> Any:
        select = f"SELECT coalesce(max(value), '') FROM {self.bookmarks} WHERE name = ?"
        return self._execute(tx, [self._sql(select, self._name)])

    def save(self, tx: Any, old: str, new: str, /) -> Any:
        update = f"UPDATE {self.bookmarks} SET value = ? WHERE name = ? AND value = ?"
        return self._execute(tx, [self._sql(update, new, self._name, old)])

    def forget(self, tx: Any, life: Life, /) -> Any:
        """Delete the rows of deleted or erased events. Unless you override it, an erasure replays the affected streams,
        and apply() receives only those erased events that still have data."""
        if life.what == "erased":
            where = f"position IN ({', '.join(str(int(one)) for one in life.positions) or 'NULL'})"
            values: tuple[Any, ...] = ()
        else:
            where = "stream = ? AND version <= ?"
            values = life.stream, life.version - 1 if life.what == "truncated" else life.version
        return self._execute(tx, [self._sql(f"DELETE FROM {table} WHERE {where}", *values) for table in self.tables])

    def reset(self, tx: Any, /) -> Any:
        """Empty the tables."""
        return self._execute(tx, [self._sql(f"DELETE FROM {table}") for table in self.tables])


class SqliteModel(SqlModel):
    """A read model in an SQLite file. Subclass it, set `schema` and `tables`, and define apply(tx, event), where `tx`
    is the sqlite3 connection. That connection, `database`, is for the model alone: open another one for queries."""

    _parameter = "?"
    _no_values = ()

    def __init__(self, path: str | PathLike[str]) -> None:
        import sqlite3  # some builds of Python lack it

        # With an isolation level, a statement that follows a rollback by SQLite does not commit by itself.
        self.database = sqlite3.connect(path, BUSY_SECONDS, isolation_level="IMMEDIATE", check_same_thread=False)

    def _register(self, name: str) -> None:
        super()._register(name)
        self.database.executescript(f"PRAGMA secure_delete = ON; PRAGMA journal_size_limit = 0; {self.schema}")
        with self.database:
            self._execute(self.database, self._setup())

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        self.database.execute("BEGIN IMMEDIATE")
        try:
            yield self.database
            self.database.commit()
        finally:
            self.database.rollback()
        if self._must_scrub:
            self._scrub()

    def _scrub(self) -> None:
        """Empty the write-ahead log. If a reader still uses it, the next transaction tries again."""
        timeout_ms = self.database.execute("PRAGMA busy_timeout").fetchone()[0]
        self.database.execute("PRAGMA busy_timeout = 0")
        try:
            self._must_scrub = bool(self.database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0])
        except self.database.OperationalError:
            pass  # such as an unfinished query on this connection; the transaction has committed regardless
        finally:
            self.database.execute(f"PRAGMA busy_timeout = {timeout_ms}")

    def close(self) -> None:
        self.database.close()


class _Postgres(SqlModel):
    def __init__(self, url: str) -> None:
        try:
            import psycopg  # type: ignore[import-not-found, unused-ignore]
        except ImportError as error:
            raise ImportError(f"{type(self).__name__} requires psycopg: pip install 'annal[postgres]'") from error
        self._psycopg: Any = psycopg
        self._url = url
        self._connection: Any = None
        self._is_set_up = False

    def _setup(self) -> list[Statement]:
        return [(LOCK_SCHEMA, ()), (self.schema, ()), *super()._setup()]


class PostgresModel(_Postgres):
    """A read model in the PostgreSQL database at `url`. Subclass it, set `schema` and `tables`, and define
    apply(tx, event), where `tx` is a psycopg connection. A lost connection is opened again."""

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        if self._connection is None or self._connection.closed:
            self._connection = self._psycopg.connect(self._url)
        connection = self._connection
        if not self._is_set_up:
            with connection.transaction():
                self._execute(connection, self._setup())
            self._is_set_up = True
        with connection.transaction():
            connection.execute(LIMIT_IDLING)
            yield connection

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


class AsyncPostgresModel(_Postgres):
    """PostgresModel for AsyncClient: `tx` is a psycopg AsyncConnection."""

    async def _execute(self, tx: Any, statements: Sequence[Statement]) -> Any:
        for text, values in statements:
            cursor = await tx.execute(text, values or self._no_values)
        return (await cursor.fetchone())[0] if cursor.description else cursor.rowcount

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Any]:
        if self._connection is None or self._connection.closed:
            self._connection = await self._psycopg.AsyncConnection.connect(self._url)
        connection = self._connection
        if not self._is_set_up:
            async with connection.transaction():
                await self._execute(connection, self._setup())
            self._is_set_up = True
        async with connection.transaction():
            await connection.execute(LIMIT_IDLING)
            yield connection

    async def close(self) -> None:
        if self._connection is not None:
            await self._connection.close()
