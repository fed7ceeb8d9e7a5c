"""The read models for PostgreSQL. They keep no session state, so they work behind a pooler in transaction mode."""

from __future__ import annotations

import inspect
import os
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from ._database_errors import InvalidTable, Locked, UnusableTable, blames_database, is_type_mismatch, sqlstate
from ._log import log
from ._query import Query
from ._sql_models import Script, SqlModel, Statement, bare, full_name

# The bookmark's row lock serializes a model's transactions, so a stricter level would only add failures. An instance
# that freezes inside a transaction must not keep that lock forever.
BEGIN = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '30s'"
# Queries queue up behind a statement that waits for a lock, so `schema` gives up and tries again after a pause. The
# timeout exceeds the second after which autovacuum gives way.
LIMIT_WAITING = "SET LOCAL lock_timeout = '1500ms'"
LOCKED_PAUSE_SECONDS = 3.0
SCHEMA_LOCKED = "another connection holds a lock that `schema` needs"
# The instances of a model run `schema` in turn. Different models do so only after a failure, which may have come from
# creating the same object at the same time.
LOCK_MODEL = """
SELECT pg_advisory_xact_lock_shared(hashtext('annal read models')),
       pg_advisory_xact_lock(hashtext('annal read models'), hashtext(%s))"""
LOCK_ALL_MODELS = "SELECT pg_advisory_xact_lock(hashtext('annal read models'))"
COLUMNS = """
SELECT attname::text, EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY (indkey))
FROM pg_attribute WHERE attrelid = to_regclass(%s) AND attnum > 0 AND NOT attisdropped"""
# A table with its partitions, and with its ancestors. PostgreSQL 11 has no functions for that.
PARTITIONS = """ARRAY(
  WITH RECURSIVE tree (id) AS (SELECT to_regclass(%s)::oid UNION
    SELECT inhrelid FROM tree, pg_inherits, pg_class AS p WHERE inhparent = id AND p.oid = inhrelid AND relispartition)
  SELECT id FROM tree)"""
ANCESTORS = """ARRAY(
  WITH RECURSIVE tree (id) AS (SELECT to_regclass(%s)::oid UNION
    SELECT inhparent FROM tree, pg_inherits, pg_class AS p WHERE inhrelid = id AND p.oid = inhrelid AND relispartition)
  SELECT id FROM tree)"""
REFERENCES = f"""
SELECT k.oid, conrelid::regclass::text, child.attname::text, parent.attname::text,
       confdeltype IN ('a', 'r'), condeferred
FROM pg_constraint AS k, unnest(conkey, confkey) AS pair (child_number, parent_number),
     pg_attribute AS child, pg_attribute AS parent
WHERE confrelid = ANY ({PARTITIONS} || {ANCESTORS})
AND conparentid = 0 AND (child.attrelid, child.attnum) = (conrelid, child_number)
AND (parent.attrelid, parent.attnum) = (confrelid, parent_number)"""
# to_jsonb() reads a column that PostgreSQL 11 lacks.
SHARED_KEYS = f"""
SELECT 1 FROM pg_index WHERE indrelid = ANY ({PARTITIONS})
AND (indisexclusion OR indisunique AND NOT EXISTS (
  SELECT FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])
  AND (attname = 'stream' OR attidentity <> ''
    OR pg_get_expr(adbin, adrelid) ~ '^(nextval|gen_random_uuid|uuid_generate_v4|uuidv4|uuidv7)[(]'
    OR attname = 'position' AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attname = 'version'))))
UNION ALL
SELECT 1 FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid LEFT JOIN pg_collation AS c ON c.oid = attcollation
WHERE attrelid = to_regclass(%s) AND attname = 'stream'
AND NOT (typoutput::text IN ('textout', 'varcharout')
  AND to_jsonb(c) ->> 'collisdeterministic' IS DISTINCT FROM 'false')"""
SAME_TABLE = "SELECT 1 WHERE to_regclass(%s) = to_regclass(%s)"
NAMESAKES = """
SELECT 1 FROM pg_class AS one JOIN pg_class AS other USING (relname)
WHERE one.oid = to_regclass(%s) AND other.oid <> one.oid"""
# Selects a row if row-level security applies, unless its policies let this role select and delete every row.
HIDES_ROWS = """
SELECT 1 FROM to_regclass(%s) AS t, unnest('{r,d}'::"char"[]) AS command
WHERE row_security_active(t) AND (
  SELECT bool_or(polpermissive AND rule = 'true') AND bool_and(polpermissive OR rule = 'true')
  FROM pg_policy, pg_get_expr(polqual, polrelid) AS rule WHERE polrelid = t AND polcmd IN ('*', command)
  AND EXISTS (SELECT FROM unnest(polroles) AS one WHERE one = 0 OR pg_has_role(one, 'USAGE'))) IS NOT TRUE"""
# Selects the table or its partitions, and whether each survives a crash.
DURABILITY = f"""
SELECT c.oid::regclass::text, relpersistence = 'p' FROM pg_class AS c
WHERE c.oid = ANY ({PARTITIONS}) AND relkind = 'r'"""
INSUFFICIENT_PRIVILEGE, UNTRANSLATABLE_CHARACTER, LOCK_NOT_AVAILABLE = "42501", "22P05", "55P03"
UNKNOWN_TYPE, CHANGED_BY_TRIGGER = "42P18", "27000"
COLLISIONS = ("23505", "40P01", "42P06", "42P07", "42701", "42710", "42723", "XX000")  # of concurrent DDL


def _blames_session(error: Exception) -> bool:
    """Return whether a new session may succeed, as after a switchover that has left this one read-only. Deadlocks and
    the errors of a migration concern only their transaction."""
    return bool(blames_database(error, if_aborted=False)) and not (sqlstate(error) or "").startswith(("40", "42"))


class _Postgres(SqlModel):
    _set_up_at = 0.0  # the end of the pause after a lock timeout
    _sets_up_alone = False

    def __init__(self, url: str) -> None:
        try:
            import psycopg  # type: ignore[import-not-found, unused-ignore]
        except ImportError as error:
            raise ImportError(f"{type(self).__name__} requires psycopg: pip install 'annal[postgres]'") from error
        self._psycopg: Any = psycopg
        self._tuple_row = self._psycopg.rows.tuple_row
        self._url = url
        self._connection: Any = None

    def _recording(self, base: Any) -> type:
        """Return a cursor class that keeps the last statement and its rows of values, which psycopg's errors lack."""

        def execute(cursor: Any, query: Any, params: Any = None, **options: Any) -> Any:
            self._last_statement = query, [params]
            return base.execute(cursor, query, params, **options)

        def executemany(cursor: Any, query: Any, params_seq: Any, **options: Any) -> Any:
            rows = list(params_seq)
            self._last_statement = query, rows
            return base.executemany(cursor, query, rows, **options)

        methods: dict[str, Any] = {"execute": execute, "executemany": executemany}
        return type(base.__name__, (base,), methods)

    def _options(self) -> dict[str, Any]:
        """A prepared statement is session state. Without an encoding, a SQL_ASCII database returns bytes for text."""
        given = self._psycopg.conninfo.conninfo_to_dict(self._url).get("client_encoding")
        encoding = given or os.environ.get("PGCLIENTENCODING") or "auto"
        return {"prepare_threshold": None, "client_encoding": "UTF8" if encoding in ("SQL_ASCII", "auto") else encoding}

    def _columns(self, table: str) -> Statement:
        return COLUMNS, (table,)

    def _references(self, table: str) -> Statement:
        return REFERENCES, (table, table)

    def _shared_keys(self, table: str) -> Statement:
        return SHARED_KEYS, (table, table)

    def _is_same_table(self, one: str, other: str) -> Script[bool]:
        return one == other or (bare(one) == bare(other) and bool((yield SAME_TABLE, (one, other))))

    def _is_ambiguous(self, table: str) -> Script[bool]:
        return "." not in full_name(table) and bool((yield NAMESAKES, (table,)))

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
        is_alone, self._sets_up_alone = self._sets_up_alone, False
        try:
            yield f"{BEGIN}; {LIMIT_WAITING}", ()
            yield (LOCK_ALL_MODELS, ()) if is_alone else (LOCK_MODEL, (self._name,))
            yield from super()._set_up()
        except self._psycopg.Error as error:
            if sqlstate(error) == LOCK_NOT_AVAILABLE:
                self._set_up_at = time.monotonic() + LOCKED_PAUSE_SECONDS
            elif is_alone or not (sqlstate(error) or "").startswith(COLLISIONS):
                raise
            else:
                self._sets_up_alone = True
            raise Locked(SCHEMA_LOCKED) from None

    def _check_pause(self) -> None:
        if time.monotonic() < self._set_up_at:
            raise Locked(SCHEMA_LOCKED)

    def _inspect(self) -> Script[None]:
        """A crash empties an unlogged table. The bookmark must then be lost with it."""
        yield from super()._inspect()
        durable: dict[str, bool] = {}
        for table in (*self.tables, self.bookmarks):
            durable.update((yield DURABILITY, (table,)))
        if len(set(durable.values())) > 1:
            table = min(durable, key=durable.__getitem__)
            raise InvalidTable(
                f"table {table} of read model '{self._name}' is unlogged or temporary, so after a crash the tables"
                f" would not match the bookmark; make it an ordinary table (ALTER TABLE {table} SET LOGGED)"
            )

    def _check_sees_all_rows(self, table: str) -> Script[None]:
        if (yield HIDES_ROWS, (table,)):
            raise InvalidTable(
                f"row-level security can hide rows of table {table} from read model '{self._name}', so deletions and"
                " erasures would miss them; give its role BYPASSRLS, or a policy for all commands with USING (true)"
            )

    def _count_violations(self) -> Script[int]:
        yield "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED", ()
        return 0

    def _blames_values(self, statement: Any) -> Script[bool]:
        """Plan the statement with NULL, which fits any type, and then with its values. The first plan's locks keep a
        migration from changing the tables in between."""
        query, rows = statement
        if not (rows and rows[0]):
            return False
        nulls: Any = dict.fromkeys(rows[0]) if isinstance(rows[0], Mapping) else [None] * len(rows[0])
        sql = self._psycopg.sql
        plan = sql.SQL("EXPLAIN ") + (query if isinstance(query, sql.Composable) else sql.SQL(query))
        yield from self._attempt((plan, nulls), UNKNOWN_TYPE)
        yield "SAVEPOINT annal_attempt", ()
        try:
            for values in rows:
                yield plan, values
        except Exception as error:
            yield "ROLLBACK TO annal_attempt", ()
            return is_type_mismatch(error)
        return False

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
        """Foreign keys are checked at the end of a statement, so one statement covers all tables. If a trigger
        changes a row that the statement has yet to delete, the tables take turns in the same order instead.

        Only _purge() depends on the count, so the combined statement returns 0."""
        *others, last = [f"DELETE FROM {table} WHERE {where}" for table in self.tables] or [""]
        parts = ", ".join(f"annal_{number} AS ({delete})" for number, delete in enumerate(others))
        combined, count = self._sql(f"WITH {parts} {last}", *values * len(self.tables)), 0
        if not others or (yield from self._attempt(combined, CHANGED_BY_TRIGGER)):
            for delete in (last, *reversed(others)):
                count += yield self._sql(delete, *values)
        return count


class PostgresModel(_Postgres):
    """A read model in the PostgreSQL database at `url`. Subclass it, set `schema` and `tables`, and define
    apply(tx, event), where `tx` is a psycopg connection. A lost or read-only connection is replaced."""

    def _register(self, name: str, query: Query) -> None:
        for method in ("apply", "forget", "reset"):
            if inspect.iscoroutinefunction(getattr(self, method)):
                log.warning(
                    "%s() of read model '%s' is asynchronous, so its statements block the event loop;"
                    " subclass AsyncPostgresModel and await them, or make it an ordinary method",
                    *(method, name),
                )
        super()._register(name, query)

    def _uses_threads(self) -> bool:
        return True

    def _interrupt(self) -> None:
        if self._connection is not None:
            with suppress(self._psycopg.Error):
                self._connection.cancel()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        self._check_pause()
        if self._connection is None or self._connection.closed:
            self._connection = self._psycopg.connect(self._url, **self._options())
            self._connection.cursor_factory = self._recording(self._psycopg.Cursor)
        connection = self._connection
        try:
            if not self._is_set_up:
                with connection.transaction():
                    self._run(connection, self._set_up())
                self._is_set_up = True
            with connection.transaction():
                connection.execute(BEGIN)
                yield connection
        except Exception as error:
            if _blames_session(error):
                connection.close()
            raise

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
                    cursor = self._with_tuples(await tx.execute(text, values or self._no_values), tx)
                    result = await cursor.fetchall() if cursor.description else cursor.rowcount
                except Exception as error:
                    text, values = script.throw(error)
                else:
                    text, values = script.send(result)
        except StopIteration as end:
            return end.value

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Any]:
        self._check_pause()
        if self._connection is None or self._connection.closed:
            self._connection = await self._psycopg.AsyncConnection.connect(self._url, **self._options())
            self._connection.cursor_factory = self._recording(self._psycopg.AsyncCursor)
        connection = self._connection
        try:
            if not self._is_set_up:
                async with connection.transaction():
                    await self._run(connection, self._set_up())
                self._is_set_up = True
            async with connection.transaction():
                await connection.execute(BEGIN)
                yield connection
        except Exception as error:
            if _blames_session(error):
                await connection.close()
            raise

    async def close(self) -> None:
        if self._connection is not None:
            await self._connection.close()
