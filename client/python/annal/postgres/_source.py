"""Read-only access to the source database.

Behind a connection pooler, other applications share the server session. Nothing here may therefore outlive a
transaction: no session-level SET, no prepared statement, no held cursor and no temporary table."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

import psycopg
from psycopg import sql

from ._say import Failure

FETCH_ROWS = 2000


class Source:
    def __init__(self, connection: psycopg.Connection[Any]) -> None:
        self._connection = connection
        self._in_snapshot = False
        self.database = connection.info.dbname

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
                )
                yield
        except psycopg.errors.InsufficientPrivilege as error:
            if error.diag.source_function != "check_enable_rls":
                raise
            raise Failure(
                f"row-level security can hide events from this role ({error.diag.message_primary}): connect as a role"
                " with BYPASSRLS, and select rows with --where"
            ) from None
        except psycopg.errors.CharacterNotInRepertoire as error:
            raise Failure(
                f"the table has text that is not UTF-8 ({error.diag.message_primary}): name its encoding in"
                " PGCLIENTENCODING, for example LATIN1"
            ) from None
        finally:
            self._in_snapshot = False

    def query(self, query: str | sql.Composed, values: Sequence[Any] | None = None) -> list[tuple[Any, ...]]:
        with self.snapshot():
            return self._connection.execute(query, values).fetchall()

    def value(self, query: str | sql.Composed, values: Sequence[Any] | None = None) -> Any:
        return self.query(query, values)[0][0]

    @contextlib.contextmanager
    def scan(self, query: sql.Composed) -> Iterator[Iterator[tuple[Any, ...]]]:
        """Iterate over a result of any size. The binary format makes timestamps independent of DateStyle."""
        with self.snapshot(), self._connection.cursor("annal", binary=True) as cursor:
            cursor.itersize = FETCH_ROWS
            cursor.execute(query)
            yield iter(cursor)
