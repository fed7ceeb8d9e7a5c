"""The transactions and tables of a read model in PostgreSQL. They keep no session state, for the sake of poolers."""

import inspect
import os
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from string.templatelib import Template
from typing import Any

from .. import _clock
from .._log import log
from .._query import Query
from ._database_errors import InvalidTable, Locked, blames_database, is_conflict, is_type_mismatch, sqlstate
from ._settings import Settings, settings_of
from ._sql_tables import Script, Statement, Tables, bare, full_name, inherited_connections

# An instance that freezes inside a transaction must not keep the bookmark's row lock forever.
BEGIN = "SET LOCAL idle_in_transaction_session_timeout = '30s'"
TURNS = 10  # after a serialization failure, this many transactions exclude other models, so that a long one can finish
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
SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass(%s) AND attnum > 0 AND NOT attisdropped
AND (attname NOT IN ('position', 'version') OR (SELECT typcategory FROM pg_type WHERE oid = atttypid) = 'N')"""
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
SELECT indexrelid::regclass::text FROM pg_index WHERE indrelid = ANY ({PARTITIONS})
AND (indisexclusion OR indisunique AND NOT EXISTS (
  SELECT FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])
  AND (attname = 'stream' OR attidentity <> ''
    OR pg_get_expr(adbin, adrelid) ~ '^(nextval|gen_random_uuid|uuid_generate_v4|uuidv4|uuidv7)[(]'
    OR attname = 'position' AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attname = 'version'))))
UNION ALL
SELECT '' FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid LEFT JOIN pg_collation AS c ON c.oid = attcollation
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
INVALID_DATA, LOCK_NOT_AVAILABLE = "22", "55P03"
UNKNOWN_TYPE, AMBIGUOUS_TYPES, CHANGED_BY_TRIGGER = "42P18", "42725", "27000"
COLLISIONS = ("23505", "40P01", "42P06", "42P07", "42701", "42710", "42723", "XX000")  # of concurrent DDL


class _Postgres(Tables):
    url: str
    _set_up_at = 0.0  # the end of the pause after a lock timeout
    _sets_up_alone = False
    _turns = 0
    _known_settings: tuple[str, Settings] | None = None  # with their `schema`

    def __init__(self, model: Any, base: type) -> None:
        super().__init__(model, base)
        try:
            import psycopg  # type: ignore[import-not-found, unused-ignore]
        except ImportError as error:
            raise ImportError(f"{type(model).__name__} requires psycopg: pip install 'annal[postgres]'") from error
        self._psycopg: Any = psycopg
        self._tuple_row = self._psycopg.rows.tuple_row
        self._connection: Any = None

    @property
    def connection(self) -> Any:
        """This process's connection, or None."""
        self.enter_process()
        return self._connection

    def _leave_connection(self, *, was_in_use: bool) -> None:
        inherited_connections.append(self._connection)
        self._connection = None

    def prepare(self, *, may_wait: bool) -> None:
        if self.inherits("transaction") and not hasattr(self, "url"):
            raise TypeError(f"read model '{self.name}' has no database; call super().__init__(url)")
        self._settings()

    def _settings(self) -> Settings:
        if self._known_settings is None or self._known_settings[0] != self.model.schema:
            self._known_settings = self.model.schema, settings_of(self.model.schema)
        return self._known_settings[1]

    def _check_tables(self) -> Script[None]:
        """Look for the tables on the search path that `schema` sets."""
        yield f"SAVEPOINT annal_path; {self._settings().search_path}", ()
        yield from super()._check_tables()
        yield "ROLLBACK TO annal_path; RELEASE annal_path", ()

    def _recording(self, base: Any) -> type:
        """Return a cursor class that keeps the last statement and its rows of values, which psycopg's errors lack.
        `base` is the connection's own class, which instrumentation may have replaced."""
        is_instrumented = base not in (self._psycopg.Cursor, self._psycopg.AsyncCursor)

        def as_text(cursor: Any, query: Any) -> Any:
            """OpenTelemetry's SQL commenter mangles a statement that is given as bytes."""
            if is_instrumented and isinstance(query, bytes):
                return query.decode(cursor.connection.info.encoding)
            return query

        def execute(cursor: Any, query: Any, params: Any = None, **options: Any) -> Any:
            self.last_statement = query, [params]
            return base.execute(cursor, as_text(cursor, query), params, **options)

        def executemany(cursor: Any, query: Any, params_seq: Any, **options: Any) -> Any:
            rows = list(params_seq)
            self.last_statement = query, rows
            return base.executemany(cursor, as_text(cursor, query), rows, **options)

        methods: dict[str, Any] = {"execute": execute, "executemany": executemany}
        return type(base.__name__, (base,), methods)

    def _options(self) -> dict[str, Any]:
        """A prepared statement is session state. Without an encoding, a SQL_ASCII database returns bytes for text."""
        given = self._psycopg.conninfo.conninfo_to_dict(self.url).get("client_encoding")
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

    def _attempt(self, statement: Statement, state: str) -> Script[Any]:
        """Run a statement. If it fails with this SQLSTATE prefix, return its error and keep the transaction usable."""
        yield "SAVEPOINT annal_attempt", ()
        failure = None
        try:
            yield statement
        except Exception as error:
            if not (sqlstate(error) or "").startswith(state):
                raise
            failure = error
        yield "ROLLBACK TO annal_attempt; " * bool(failure) + "RELEASE annal_attempt", ()
        return failure

    def _set_up(self) -> Script[None]:
        is_alone, self._sets_up_alone = self._sets_up_alone, False
        try:
            # The setup must see what another instance has created while this one waited for the lock.
            yield f"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; {BEGIN}; {LIMIT_WAITING}", ()
            yield (LOCK_ALL_MODELS, ()) if is_alone else (LOCK_MODEL, (self.name,))
            yield from super()._set_up()
        except self._psycopg.Error as error:
            if sqlstate(error) == LOCK_NOT_AVAILABLE:
                self._set_up_at = _clock.now() + LOCKED_PAUSE_SECONDS
            elif is_alone or not (sqlstate(error) or "").startswith(COLLISIONS):
                raise
            else:
                self._sets_up_alone = True
            raise Locked(SCHEMA_LOCKED) from None

    def _begin(self) -> str:
        self._turns -= 1
        lock = f"; LOCK TABLE {self.model.bookmarks} IN SHARE ROW EXCLUSIVE MODE" * (self._turns >= 0)
        return self._settings().statements + BEGIN + lock

    def _note_failure(self, error: Exception) -> bool:
        """Return whether a new session may succeed, as after a switchover that has left this one read-only. Deadlocks
        and the errors of a migration concern only their transaction."""
        self._turns = TURNS if is_conflict(error) else self._turns
        return bool(blames_database(error, if_aborted=False)) and not (sqlstate(error) or "").startswith(("40", "42"))

    def _is_idle(self, connection: Any) -> bool:
        """A canceled BEGIN or COMMIT can leave a transaction open, in which later ones would never commit."""
        return bool(connection.info.transaction_status == self._psycopg.pq.TransactionStatus.IDLE)

    def _begins_outermost(self, connection: Any) -> bool:
        """Also correct psycopg's count of open blocks, which a signal handler's exception can leave wrong."""
        if is_idle := self._is_idle(connection):
            connection._num_transactions = 0
        return is_idle

    def _roll_back(self, connection: Any) -> Any:
        """Call rollback(), which psycopg forbids while it counts the canceled block as open."""
        connection._num_transactions = 0
        return connection.rollback()

    def _check_pause(self) -> None:
        if _clock.now() < self._set_up_at:
            raise Locked(SCHEMA_LOCKED)

    def inspect(self) -> Script[None]:
        """A crash empties an unlogged table. The bookmark must then be lost with it."""
        yield from super().inspect()
        durable: dict[str, bool] = {}
        for table in (*self.model.tables, self.model.bookmarks):
            durable.update((yield DURABILITY, (table,)))
        if len(set(durable.values())) > 1:
            table = min(durable, key=durable.__getitem__)
            raise InvalidTable(
                f"table {table} of read model '{self.name}' is unlogged or temporary, so after a crash the tables"
                f" would not match the bookmark; make it an ordinary table (ALTER TABLE {table} SET LOGGED)"
            )

    def _blind_spot(self, table: str) -> Script[str | None]:
        problem = (
            f"row-level security can hide rows of table {table} from read model '{self.name}', so deletions and"
            " erasures would miss them; give its role BYPASSRLS, or a policy for all commands with USING (true)"
        )
        return problem if (yield HIDES_ROWS, (table,)) else None

    def count_violations(self) -> Script[int]:
        yield "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED", ()
        return 0

    def _template_parts(self, template: Template, values: list[Any]) -> Iterator[str]:
        """Yield the text of a template string with placeholders, and add their values to the list."""
        for part in template:
            if isinstance(part, str):
                yield part.replace("%", "%%")
            elif isinstance(part.value, Template):
                yield from self._template_parts(part.value, values)
            elif part.format_spec in ("", "s", "b", "t"):
                values.append(part.value)
                yield f"%{part.format_spec or 's'}"
            else:
                yield self._psycopg.sql.as_string(Template(part)).replace("%", "%%")

    def blames_values(self, statement: Any) -> Script[bool]:
        """Plan the statement with NULL, which fits any type, and then with its values. The first plan's locks keep a
        migration from changing the tables in between. NULL * NULL is ambiguous, so also replace single values."""
        query, rows = statement
        if isinstance(query, Template):
            rows = [[]]
            query = "".join(self._template_parts(query, rows[0]))
        sql = self._psycopg.sql
        plan = sql.SQL("EXPLAIN ") + (query if isinstance(query, sql.Composable) else sql.SQL(query))
        for row in filter(None, rows):
            values = dict(row if isinstance(row, Mapping) else enumerate(row))
            for replaced in (list(values), *([key] for key in values)):
                probe: Any = values | dict.fromkeys(replaced)
                left = yield from self._attempt((plan, probe if isinstance(row, Mapping) else [*probe.values()]), "42")
                error = yield from self._attempt((plan, row), "42")
                if not (error and is_type_mismatch(error)):
                    break
                if not left or sqlstate(left) == UNKNOWN_TYPE:
                    return True
                is_operator = sqlstate(left) == AMBIGUOUS_TYPES and left.diag.source_function == "op_error"
                if is_operator and left.diag.statement_position == error.diag.statement_position:
                    return True
        return False

    def _create(self) -> Script[None]:
        """Even CREATE TABLE IF NOT EXISTS needs the privilege. A role without it relies on the tables' owner."""
        try:
            yield f"SAVEPOINT annal_schema; {self._settings().schema}", ()  # never released: `schema` may commit
        except self._psycopg.errors.InsufficientPrivilege as denied:
            yield f"ROLLBACK TO annal_schema; {self._settings().statements}", ()
            self._schema_problem = f", and this role cannot run `schema`: {denied}"

    def _storable(self, streams: Sequence[str]) -> Script[Sequence[str]]:
        """An encoding such as LATIN1, or a type such as uuid, rejects statements with a name that it cannot hold."""
        storable = []
        for stream in streams:
            probe = f"SELECT FROM {self.model.tables[0]} WHERE stream = %s LIMIT 0", (stream,)
            is_plain = stream.isascii() and not self.confuses_streams
            with suppress(UnicodeEncodeError):
                if is_plain or not (yield from self._attempt(probe, INVALID_DATA)):
                    storable.append(stream)
        return storable

    def _delete(self, where: str, *values: Any) -> Script[None]:
        """Foreign keys are checked at the end of a statement, so one statement covers all tables. If a trigger
        changes a row that the statement has yet to delete, the tables take turns in the same order instead."""
        *others, last = [f"DELETE FROM {table} WHERE {where}" for table in self.model.tables] or [""]
        parts = ", ".join(f"annal_{number} AS ({delete})" for number, delete in enumerate(others))
        combined = self._sql(f"WITH {parts} {last}", *values * len(self.model.tables))
        if not others or (yield from self._attempt(combined, CHANGED_BY_TRIGGER)):
            for delete in (last, *reversed(others)):
                yield self._sql(delete, *values)


class PostgresTables(_Postgres):
    def register(self, name: str, query: Query) -> None:
        for method in ("apply", "forget", "reset"):
            if inspect.iscoroutinefunction(getattr(self.model, method)):
                log.warning(
                    "%s() of read model '%s' is asynchronous, so its statements block the event loop;"
                    " subclass AsyncPostgresModel and await them, or make it an ordinary method",
                    *(method, name),
                )
        super().register(name, query)

    def uses_threads(self) -> bool:
        return True

    def interrupt(self) -> None:
        if self.connection is not None:
            with suppress(self._psycopg.Error):
                self.connection.cancel()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        self._check_pause()
        if self.connection is None or self.connection.closed:
            self._connection = self._psycopg.connect(self.url, **self._options())
            self.connection.cursor_factory = self._recording(self.connection.cursor_factory)
        connection = self.connection
        is_outermost = self._begins_outermost(connection)
        try:
            if not self._is_set_up:
                with connection.transaction():
                    self.run(connection, self._set_up())
                self._is_set_up = True
            with connection.transaction():
                connection.execute(self._begin())
                yield connection
        except Exception as error:
            if self._note_failure(error):
                connection.close()
            raise
        finally:
            if is_outermost and not self._is_idle(connection):
                self._end_canceled(connection)

    def _end_canceled(self, connection: Any) -> None:
        try:
            with suppress(self._psycopg.Error):
                self._roll_back(connection)
        finally:
            if not self._is_idle(connection):
                connection.close()


class AsyncPostgresTables(_Postgres):
    async def run(self, tx: Any, script: Script[Any]) -> Any:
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
        if self.connection is None or self.connection.closed:
            self._connection = await self._psycopg.AsyncConnection.connect(self.url, **self._options())
            self.connection.cursor_factory = self._recording(self.connection.cursor_factory)
        connection = self.connection
        is_outermost = self._begins_outermost(connection)
        try:
            if not self._is_set_up:
                async with connection.transaction():
                    await self.run(connection, self._set_up())
                self._is_set_up = True
            async with connection.transaction():
                await connection.execute(self._begin())
                yield connection
        except Exception as error:
            if self._note_failure(error):
                await connection.close()
            raise
        finally:
            if is_outermost and not self._is_idle(connection):
                await self._end_canceled(connection)

    async def _end_canceled(self, connection: Any) -> None:
        try:
            with suppress(self._psycopg.Error):
                await self._roll_back(connection)
        finally:
            if not self._is_idle(connection):
                await connection.close()
