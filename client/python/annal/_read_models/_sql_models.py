"""The ready-made read models. Users subclass them, so their only private name is `_annal`, which does the work."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractContextManager, asynccontextmanager
from functools import cached_property
from os import PathLike
from typing import Any
lazy import sqlite3

from .._events import Life
from ._postgres_tables import AsyncPostgresTables, PostgresTables
from ._sql_tables import inherited_connections
from ._sqlite_tables import SqliteTables


class SqlModel:
    schema = ""
    """Statements that create your tables if they do not exist. They run before the first transaction."""
    tables: Sequence[str] = ()
    """The tables that apply() changes, in any order. Unless you define forget(), each needs the column `stream`."""
    on_removal: str | None = None
    """What a deletion, truncation or erasure does: "rows" deletes the rows of its events, "replay" writes its stream's
    rows again, and "refill" writes all rows again. It is required unless you define forget()."""
    bookmarks = "annal_bookmarks"
    """The table of bookmarks, which has one row for each read model."""
    _annal: Any

    def load(self, tx: Any, /) -> Any:
        return self._annal.run(tx, self._annal.load())

    def save(self, tx: Any, old: str, new: str, /) -> Any:
        return self._annal.run(tx, self._annal.save(old, new))

    def forget(self, tx: Any, life: Life, /) -> Any:
        """Delete rows by the columns position, stream and version. Unless you override this method, the model follows
        `on_removal` instead, and apply() receives only those erased events that still have data."""
        return self._annal.run(tx, self._annal.forget(life))

    def reset(self, tx: Any, /) -> Any:
        """Empty the tables. Unless you override this method, it also restores the initial rows of `schema`."""
        return self._annal.run(tx, self._annal.reset())


class SqliteModel(SqlModel):
    """A read model in an SQLite file. Subclass it, set `schema`, `tables` and `on_removal`, and define
    apply(tx, event), where `tx` is the sqlite3 connection. That connection, `database`, is for the model alone: open
    another one for queries."""

    def __init__(self, path: str | PathLike[str]) -> None:
        self.database: sqlite3.Connection = self._annal.connect(path)

    @cached_property
    def _annal(self) -> SqliteTables:  # a subclass may open `database` without calling __init__()
        return SqliteTables(self, SqliteModel)

    def transaction(self) -> AbstractContextManager[Any]:
        return self._annal.transaction()

    def close(self) -> None:
        if self._annal.belongs_to_parent():  # any call of SQLite could wait for a mutex that the parent held
            inherited_connections.append(self.database)
            return
        self._annal.set_running(False)
        self.database.close()


class PostgresModel(SqlModel):
    """A read model in the PostgreSQL database at `url`. Subclass it, set `schema`, `tables` and `on_removal`, and
    define apply(tx, event), where `tx` is a psycopg connection. A lost or read-only connection is replaced."""

    def __init__(self, url: str) -> None:
        self._annal.url = url

    @cached_property
    def _annal(self) -> PostgresTables:  # a subclass with its own transaction() need not call __init__()
        return PostgresTables(self, PostgresModel)

    def transaction(self) -> AbstractContextManager[Any]:
        return self._annal.transaction()

    def close(self) -> None:
        if self._annal.connection is not None:
            self._annal.connection.close()


class AsyncPostgresModel(SqlModel):
    """PostgresModel for AsyncClient: `tx` is a psycopg AsyncConnection."""

    def __init__(self, url: str) -> None:
        self._annal.url = url

    @cached_property
    def _annal(self) -> AsyncPostgresTables:  # a subclass with its own transaction() need not call __init__()
        return AsyncPostgresTables(self, AsyncPostgresModel)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Any]:
        async with self._annal.transaction() as tx:
            yield tx

    async def close(self) -> None:
        if self._annal.connection is not None:
            await self._annal.connection.close()
