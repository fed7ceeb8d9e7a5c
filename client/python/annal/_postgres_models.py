"""The read models for PostgreSQL. They keep no session state, so they work behind a pooler in transaction mode."""

from __future__ import annotations

import inspect
import os
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from ._database_errors import UnusableTable, sqlstate
from ._log import log
from ._sql_models import Script, SqlModel, Statement

# The bookmark's row lock serializes a model's transactions, so a stricter level would only add failures. An instance
# that freezes inside a transaction must not keep that lock forever.
BEGIN = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '30s'"
# Instances that start together create the tables in turn.
LOCK_SCHEMA = "SELECT pg_advisory_xact_lock(hashtext('annal read models'))"
COLUMNS = """
SELECT attname::text, EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY (indkey))
FROM pg_attribute WHERE attrelid = to_regclass(%s) AND attnum > 0 AND NOT attisdropped"""
REFERENCES = """
SELECT k.oid, conrelid::regclass::text, child.attname::text, parent.attname::text,
       confdeltype IN ('a', 'r'), condeferred
FROM pg_constraint AS k, unnest(conkey, confkey) AS pair (child_number, parent_number),
     pg_attribute AS child, pg_attribute AS parent
WHERE confrelid = to_regclass(%s) AND conparentid = 0 AND (child.attrelid, child.attnum) = (conrelid, child_number)
AND (parent.attrelid, parent.attnum) = (confrelid, parent_number)"""
SHARED_KEYS = """
SELECT 1 FROM to_regclass(%s) AS t, pg_index
WHERE (indrelid = t OR indrelid IN (SELECT relid FROM pg_partition_tree(t)))
AND (indisexclusion OR indisunique AND NOT EXISTS (
  SELECT FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])
  AND (attname = 'stream' OR attidentity <> '' OR pg_get_expr(adbin, adrelid) ~ '^(nextval|gen_random_uuid)[(]'
    OR attname = 'position' AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = t AND attname = 'version'))))"""
INSUFFICIENT_PRIVILEGE, UNTRANSLATABLE_CHARACTER = "42501", "22P05"


class _Postgres(SqlModel):
    def __init__(self, url: str) -> None:
        try:
            import psycopg  # type: ignore[import-not-found, unused-ignore]
        except ImportError as error:
            raise ImportError(f"{type(self).__name__} requires psycopg: pip install 'annal[postgres]'") from error
        self._psycopg: Any = psycopg
        self._url = url
        self._connection: Any = None

    def _options(self) -> dict[str, Any]:
        """A prepared statement is session state. Without an encoding, a SQL_ASCII database returns bytes for text."""
        given = self._psycopg.conninfo.conninfo_to_dict(self._url).get("client_encoding")
        encoding = given or os.environ.get("PGCLIENTENCODING") or "auto"
        return {"prepare_threshold": None, "client_encoding": "UTF8" if encoding in ("SQL_ASCII", "auto") else encoding}

    def _columns(self, table: str) -> Statement:
        return COLUMNS, (table,)

    def _references(self, table: str) -> Statement:
        return REFERENCES, (table,)

    def _shared_keys(self, table: str) -> Statement:
        return SHARED_KEYS, (table,)

    def _attempt(self, statement: Statement, state: str) -> Script[Exception | None]:
        """Run a statement. If it fails with this SQLSTATE, return its error and keep the transaction usable."""
        yield "SAVEPOINT annal_attempt", ()
        failure = None
        try:
            yield statement
        except Exception as error:
            if sqlstate(error) != state:
                raise
            failure = error
        yield "ROLLBACK TO annal_attempt; " * bool(failure) + "RELEASE annal_attempt", ()
        return failure

    def _set_up(self) -> Script[None]:
        yield f"{BEGIN}; {LOCK_SCHEMA}", ()
        yield from super()._set_up()

    def _create(self) -> Script[None]:
        """Even CREATE TABLE IF NOT EXISTS needs the privilege. A role without it relies on the tables' owner."""
        if denied := (yield from self._attempt((self.schema, ()), INSUFFICIENT_PRIVILEGE)):
            self._schema_problem = f", and this role cannot run `schema`: {denied}"

    def _check_deletable(self, table: str) -> Script[None]:
        try:
            yield from super()._check_deletable(table)
        except Exception as error:
            if sqlstate(error) != INSUFFICIENT_PRIVILEGE:
                raise
            raise UnusableTable(
                f"read model '{self._name}' cannot delete rows of table {table}; grant its role SELECT and DELETE"
            ) from error

    def _storable(self, streams: Sequence[str]) -> Script[Sequence[str]]:
        """A database in an encoding such as LATIN1 rejects every statement with a name that it cannot represent."""
        storable = []
        for stream in streams:
            probe = "SELECT %s::text", (stream,)
            with suppress(UnicodeEncodeError):
                if stream.isascii() or not (yield from self._attempt(probe, UNTRANSLATABLE_CHARACTER)):
                    storable.append(stream)
        return storable

    def _delete(self, where: str, *values: Any) -> Script[int]:
        """Foreign keys are checked at the end of a statement, so one statement covers all tables."""
        *others, last = [f"DELETE FROM {table} WHERE {where}" for table in self.tables] or [""]
        parts = ", ".join(f"annal_{number} AS ({delete})" for number, delete in enumerate(others))
        count: int = yield self._sql(f"WITH {parts} {last}" if others else last, *values * len(self.tables))
        return count


class PostgresModel(_Postgres):
    """A read model in the PostgreSQL database at `url`. Subclass it, set `schema` and `tables`, and define
    apply(tx, event), where `tx` is a psycopg connection. A lost connection is opened again."""

    def _register(self, name: str) -> None:
        for method in ("apply", "forget", "reset"):
            if inspect.iscoroutinefunction(getattr(self, method)):
                log.warning(
                    "%s() of read model '%s' is asynchronous, so its statements block the event loop;"
                    " subclass AsyncPostgresModel and await them, or make it an ordinary method",
                    *(method, name),
                )
        super()._register(name)

    def _uses_threads(self) -> bool:
        return True

    def _interrupt(self) -> None:
        if self._connection is not None:
            with suppress(self._psycopg.Error):
                self._connection.cancel()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        if self._connection is None or self._connection.closed:
            self._connection = self._psycopg.connect(self._url, **self._options())
        connection = self._connection
        if not self._is_set_up:
            with connection.transaction():
                self._run(connection, self._set_up())
            self._is_set_up = True
        with connection.transaction():
            connection.execute(BEGIN)
            yield connection

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


class AsyncPostgresModel(_Postgres):
    """PostgresModel for AsyncClient: `tx` is a psycopg AsyncConnection."""

    async def _run(self, tx: Any, script: Script[Any]) -> Any:
        try:
            text, values = next(script)
            while True:
                try:
                    cursor = await tx.execute(text, values or self._no_values)
                    result = await cursor.fetchall() if cursor.description else cursor.rowcount
                except Exception as error:
                    text, values = script.throw(error)
                else:
                    text, values = script.send(result)
        except StopIteration as end:
            return end.value

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Any]:
        if self._connection is None or self._connection.closed:
            self._connection = await self._psycopg.AsyncConnection.connect(self._url, **self._options())
        connection = self._connection
        if not self._is_set_up:
            async with connection.transaction():
                await self._run(connection, self._set_up())
            self._is_set_up = True
        async with connection.transaction():
            await connection.execute(BEGIN)
            yield connection

    async def close(self) -> None:
        if self._connection is not None:
            await self._connection.close()
