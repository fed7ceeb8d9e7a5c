"""Read-only access to the source database.

Behind a connection pooler, other applications share the server session. Nothing here may therefore outlive a
transaction: no session-level SET, no prepared statement, no held cursor and no temporary table."""

import contextlib
import time
from collections.abc import Iterator, Sequence
from typing import Any

import psycopg
from psycopg import sql

from ._say import Failure

FETCH_ROWS = 2000
YIELD_SECONDS = 0.5  # between checks for a statement that waits for this session


class Blocking(Failure):
    """The snapshot was abandoned to let another session proceed. The work can be repeated."""


class Source:
    def __init__(self, connection: psycopg.Connection[Any]) -> None:
        self._connection = connection
        self._in_snapshot = False
        self._yield_at = 0.0
        self.database = connection.info.dbname
        self.locked_table: str | None = None
        """Locked before each snapshot is taken, because an older snapshot sees a rewritten table as empty."""

    @contextlib.contextmanager
    def snapshot(self) -> Iterator[None]:
        """Make all queries in the block see the same rows. Blocks can be nested."""
        if self._in_snapshot:
            yield
            return
        self._in_snapshot = True
        try:
            with self._connection.transaction():
                # With row_security off, a query fails if a policy would hide rows from it.
                self._connection.execute(
                    "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY; SET LOCAL row_security = off;"
                    " SET LOCAL cursor_tuple_fraction = 1; SET LOCAL application_name = annal"
                    + (f"; LOCK {self.locked_table} IN ACCESS SHARE MODE" if self.locked_table else "")
                )
                yield
        except psycopg.errors.InsufficientPrivilege as error:
            if error.diag.source_function != "check_enable_rls":
                raise
            raise Failure(
                f"row-level security can hide events from this role ({error.diag.message_primary}); connect as a role"
                " with BYPASSRLS, and select rows with --where"
            ) from None
        except psycopg.errors.CharacterNotInRepertoire as error:
            raise Failure(
                f"the table contains text that is not UTF-8 ({error.diag.message_primary}); set PGCLIENTENCODING"
                " to its encoding, for example LATIN1"
            ) from None
        finally:
            self._in_snapshot = False

    def query(self, query: str | sql.Composed, values: Sequence[Any] | None = None) -> list[tuple[Any, ...]]:
        with self.snapshot():
            return self._connection.execute(query, values).fetchall()

    def value(self, query: str | sql.Composed, values: Sequence[Any] | None = None) -> Any:
        return self.query(query, values)[0][0]

    def yield_to_others(self) -> None:
        """Raise Blocking if a schema change waits for this snapshot: all later queries would queue up behind it."""
        if time.monotonic() < self._yield_at:
            return
        self._yield_at = time.monotonic() + YIELD_SECONDS
        for (pid,) in self.query(
            "SELECT pid FROM pg_locks WHERE locktype = 'relation' AND NOT granted"
            " AND CASE WHEN NOT granted THEN pg_backend_pid() = ANY(pg_blocking_pids(pid)) END"
        ):
            raise Blocking(f"released the lock on the table, because PostgreSQL process {pid} needs an exclusive lock")

    @contextlib.contextmanager
    def scan(self, query: sql.Composed) -> Iterator[Iterator[tuple[Any, ...]]]:
        """Iterate over a result of any size. The binary format makes timestamps independent of DateStyle."""
        with self.snapshot(), self._connection.cursor("annal", binary=True) as cursor:
            cursor.itersize = FETCH_ROWS
            cursor.execute(query)
            yield iter(cursor)
