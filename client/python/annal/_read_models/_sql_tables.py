"""The statements that a ready-made read model runs on its tables, apart from the class that users subclass.

Work that takes several statements is written as a script: a generator that yields each statement, and receives its
rows or its error. Blocking and asynchronous drivers run the same scripts.
"""

import os
import re
from collections import deque
from collections.abc import Collection, Generator, Sequence
from typing import Any, NamedTuple

from .._connection._descriptors import process_lock
from .._events import Life
from .._log import log
from .._query import Query
from . import _bookmark
from ._database_errors import InvalidTable, LostTables, MissingParent, UnusableTable, sqlstate
from ._initial_rows import inserts_of

Statement = tuple[str, Sequence[Any]]
type Script[Result] = Generator[Statement, Any, Result]
"""A statement's result is its rows or, if it selects nothing, the number of rows that it has changed."""

STREAMS_MAX = 500  # in one statement
ALL_ROWS = "1 = 1"
PLANS = ("rows", "replay", "refill")
CHOOSING = (
    'set on_removal to "refill" to write all rows again, or define forget() if they hold what a rebuild would lose;'
    " docs/guides/read-models.md says when a faster plan is safe"
)
QUOTING = "in `tables`, write a name as in SQL, with double quotes if it needs them"
COMMENT = re.compile(r"--[^\n]*|/\*.*?\*/", re.DOTALL)
# A full-text index with external content is left out, because triggers usually maintain it. So is a partition.
CREATED_TABLE = re.compile(
    r'CREATE\s+(?:\w+\s+)?TABLE\s+IF\s+NOT\s+EXISTS\s+((?:"[^"]*"|[^\s(])+)(?=[\s(])'
    r"(?!\s+USING\s+fts[^;]*\bcontent\s*=|\s+PARTITION\s+OF\b)",
    re.IGNORECASE,
)

# A forked child keeps its parent's connections open, because closing one could end the parent's transaction.
inherited_connections: list[object] = []


def bare(table: str) -> str:
    return table.rpartition(".")[2].strip('"`[]').encode().lower().decode()  # databases fold only ASCII letters


def full_name(table: str) -> str:
    """Return the name for a bookmark, which includes any schema but the default one."""
    return re.sub(r"^(public|main)\.", "", re.sub(r'["`[\]]', "", table).lower())


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def at_positions(positions: Collection[int]) -> str:
    return f"position IN ({', '.join(str(int(one)) for one in positions) or 'NULL'})"


class ForeignKey(NamedTuple):
    child: str
    parent: str
    columns: list[tuple[str, str]]  # of the child and of the parent, quoted
    is_listed: bool  # the child is one of the model's tables
    cascades: bool
    is_deferred: bool


class Tables:
    _parameter = "%s"
    _no_values: Any = None  # psycopg accepts several statements only without values
    _tuple_row: Any = None  # the driver's default row factory
    name = ""
    _registered_query = Query(())
    initial_inserts: Sequence[str] = ()  # the statements of `schema` that write the tables' initial rows
    _is_set_up = False
    is_rebuilding = False
    _schema_problem = ""  # why `schema` could not run
    last_statement: Any = None  # that the driver was given
    # The results of inspect():
    plan = "forget"  # one of PLANS, unless the model has its own forget()
    foreign_keys: Sequence[ForeignKey] = ()  # between the model's tables
    confuses_streams = False  # different names can be equal in the column `stream`

    def __init__(self, model: Any, base: type) -> None:
        self.model, self._base = model, base
        self._warnings: set[str] = set()
        self._process = os.getpid()
        self._queue: deque[object] = deque()

    # ---- fork() ----

    def queue(self) -> deque[object]:
        """Return this process's users of the model: a fair lock that works for both threads and tasks."""
        self.enter_process()
        return self._queue

    def enter_process(self) -> None:
        """In a forked child, let go of the parent's lock and connection. Call this before using either."""
        if self._process != os.getpid():
            with process_lock():
                if self._process != os.getpid():
                    self._leave_connection(was_in_use=bool(self._queue))
                    self._queue, self._process = deque(), os.getpid()

    def _leave_connection(self, *, was_in_use: bool) -> None:
        """Move the connection to `inherited_connections`."""

    # ---- for each database ----

    def _columns(self, table: str) -> Statement:
        """Select each column's name. A missing table has none."""
        raise NotImplementedError

    def _references(self, table: str) -> Statement:
        """Select a row for each column of each foreign key that references the table: the key's ID, its table, its
        column, the referenced column, whether it prevents deletions, and whether it is deferred."""
        raise NotImplementedError

    def _shared_keys(self, table: str) -> Statement:
        """Select the name of each constraint on which the rows of two streams can collide, and an empty name if
        different names can be equal in the column `stream`."""
        raise NotImplementedError

    def _create(self) -> Script[None]:
        """Run `schema`."""
        raise NotImplementedError

    def _delete(self, where: str, *values: Any) -> Script[None]:
        """Delete rows from all tables, in an order that their foreign keys allow."""
        raise NotImplementedError

    def _is_same_table(self, one: str, other: str) -> Script[bool]:
        yield from ()
        return bare(one) == bare(other)

    def _is_ambiguous(self, table: str) -> Script[bool]:
        """Return whether the table's full_name() can mean another table on another connection."""
        yield from ()
        return False

    def _storable(self, streams: Sequence[str]) -> Script[Sequence[str]]:
        """Return the names that the database can store."""
        yield from ()
        return streams

    def _blind_spot(self, table: str) -> Script[str | None]:
        """Describe why a statement could miss rows of the table without an error."""
        raise NotImplementedError

    def count_violations(self) -> Script[int]:
        """Check deferred constraints before the commit. Raises the database's error, or counts the violating rows."""
        raise NotImplementedError

    def blames_values(self, statement: Any) -> Script[bool]:
        """Return whether a statement fails only because of the types of its values."""
        yield from ()
        return False

    def purge(self) -> Script[None]:
        """Remove the copies of deleted rows that the database keeps, as far as it allows."""
        yield from ()

    def prepare(self, *, may_wait: bool) -> None:
        """Run when the model is registered."""

    def set_running(self, is_running: bool) -> None:
        """Run when the model starts and stops."""

    def uses_threads(self) -> bool:
        """Return whether AsyncClient must call the methods in other threads, because they block."""
        return False

    def interrupt(self) -> None:
        """End the statement that another thread is waiting for."""

    # ---- running statements ----

    def _sql(self, text: str, *values: Any) -> Statement:
        return text.replace("?", self._parameter), values

    def _with_tuples(self, cursor: Any, tx: Any) -> Any:
        """Make a new cursor ignore the row factory that the application has set on the connection."""
        if cursor is not tx and hasattr(cursor, "row_factory"):
            cursor.row_factory = self._tuple_row
        return cursor

    def run(self, tx: Any, script: Script[Any]) -> Any:
        try:
            text, values = next(script)
            while True:
                try:
                    cursor = self._with_tuples(tx.execute(text, values or self._no_values), tx)
                    result = cursor.fetchall() if cursor.description else cursor.rowcount
                except Exception as error:
                    text, values = script.throw(error)
                else:
                    text, values = script.send(result)
        except StopIteration as end:
            return end.value

    def execute(self, text: str, *values: Any) -> Script[Any]:
        return (yield self._sql(text, *values))

    # ---- starting ----

    def warn(self, problem: str) -> None:
        if problem not in self._warnings:
            self._warnings.add(problem)
            log.warning("%s", problem)

    def inherits(self, method: str) -> bool:
        return getattr(getattr(self.model, method), "__func__", None) is getattr(self._base, method)

    def _created_tables(self) -> list[str]:
        return CREATED_TABLE.findall(COMMENT.sub(" ", self.model.schema))

    def register(self, name: str, query: Query) -> None:
        if self.name not in ("", name):
            raise ValueError(f"this object is already the read model '{self.name}'; create another one for '{name}'")
        if isinstance(self.model.tables, str):
            raise TypeError(f"invalid tables {self.model.tables!r} in read model '{name}': expected a list of names")
        if not self.model.tables and (self.inherits("forget") or self.inherits("reset")):
            raise TypeError(f"read model '{name}' must list its tables in `tables`, or define forget() and reset()")
        plan = self.model.on_removal
        if self.inherits("forget") and plan is None:
            raise TypeError(f"read model '{name}' must say what a deletion or erasure does to its rows: {CHOOSING}")
        if self.inherits("forget") and plan not in PLANS:
            raise ValueError(f"invalid on_removal {plan!r} in read model '{name}': expected one of {PLANS}")
        if isinstance(plan, str) and not self.inherits("forget"):
            raise TypeError(f"read model '{name}' has both on_removal and forget(); remove one of them")
        listed = {bare(table) for table in (*self.model.tables, self.model.bookmarks)}
        for table in self._created_tables():
            if self.inherits("forget") and bare(table) not in listed:
                raise TypeError(
                    f"table {table} of read model '{name}' is not in `tables`, so events that are applied again would"
                    " count twice; list it, define forget(), or create it outside `schema` if apply() never changes it"
                )
        self.name, self._registered_query = name, query
        # Rows that are copied from another table may come from events, which would then count twice.
        own = [{table} for table in self.table_names()]
        self.initial_inserts = [
            sql for sql, tables in inserts_of(self.model.schema) if set(map(full_name, tables)) in own
        ]

    def _set_up(self) -> Script[None]:
        """Create what is missing. A role that finds everything in place needs no right to create anything."""
        select = self._sql(f"SELECT value FROM {self.model.bookmarks} WHERE name = ?", self.name)
        if not self.is_rebuilding:
            yield from self._check_tables()
        yield from self._create()
        if not (yield self._columns(self.model.bookmarks)):
            yield self._sql(
                f"CREATE TABLE IF NOT EXISTS {self.model.bookmarks} (name text PRIMARY KEY, value text NOT NULL)"
            )
        if not (yield select):
            insert = f"INSERT INTO {self.model.bookmarks} (name, value) VALUES (?, '') ON CONFLICT DO NOTHING"
            yield self._sql(insert, self.name)

    def recheck_set_up(self) -> Script[None]:
        """Make the next transaction repeat the setup if a table or the bookmark's row is missing."""
        for table in (*self.model.tables, self.model.bookmarks):
            if not (yield self._columns(table)):
                self._is_set_up = False
                return
        if not (yield self._sql(f"SELECT 1 FROM {self.model.bookmarks} WHERE name = ?", self.name)):
            self._is_set_up = False

    def _check_tables(self) -> Script[None]:
        """`schema` would replace a dropped or renamed table with an empty one, which the bookmark calls up to date."""
        bookmark = (yield from self.load()) if (yield self._columns(self.model.bookmarks)) else ""
        scope = (_bookmark.parse(bookmark) or _bookmark.Bookmark()).scope
        for table in () if _bookmark.is_reset(bookmark) else self.model.tables:
            is_new = scope and scope.tables and full_name(table) not in scope.tables
            if not (is_new or (yield self._columns(table))):
                raise LostTables(
                    f"read model '{self.name}' has a bookmark, but its table {table} does not exist; restore the"
                    f" table, or call rebuild({self.name!r})"
                )

    def table_names(self) -> list[str]:
        return sorted({full_name(table) for table in self.model.tables})

    def scope_tables(self) -> list[str] | None:
        """Return the tables that the model lists, or else those that its schema creates."""
        return self.table_names() or sorted(set(map(full_name, self._created_tables()))) or None

    def streams_to_reset(self) -> Script[dict[str | None, str]]:
        """Return each value of the column `stream` that the default reset() deletes, with a table that has it."""
        found = {}
        for table in self.model.tables if self.inherits("reset") else ():
            if "stream" not in [name for (name,) in (yield self._columns(table))]:
                continue
            for (stream,) in (yield self._sql(f"SELECT DISTINCT CAST(stream AS text) FROM {table}")):
                found[stream] = table
        return found

    def inspect(self) -> Script[None]:
        """Check that the tables suit the plan for removals, and warn of whatever can stop a removal."""
        if not self.inherits("forget"):
            return
        for table in self.model.tables:
            columns = {name for (name,) in (yield self._columns(table))}
            subject = f"table {table} of read model '{self.name}'"
            if not columns:
                raise UnusableTable(f"{subject} must exist{self._schema_problem or f'; {QUOTING}'}")
            if "stream" not in columns:
                raise UnusableTable(f"{subject} must have the column stream, unless you define forget()")
            if self.model.on_removal == "rows" and not {"position", "version"} <= columns:
                raise UnusableTable(f'{subject} must have the integer columns position and version for the plan "rows"')
            try:
                yield f"SELECT stream FROM {table} LIMIT 0", ()
            except Exception as error:
                if sqlstate(error) == "42601" or "syntax error" in str(error):  # SQLite has no code for it
                    raise InvalidTable(f"{subject} has an invalid name; {QUOTING}") from error
                raise
            if problem := (yield from self._blind_spot(table)):
                self.warn(problem)
        yield from self.has_shared_key()
        keys = yield from self._keys()
        self.foreign_keys = [key for key in keys if key.is_listed]
        self.plan = self.model.on_removal
        for key in keys:
            if key.cascades and not key.is_listed:
                self.warn(self._describe_cascade(key))
        for problem in (yield from self.other_models(of_all_rows=self.plan == "refill")):
            self.warn(problem)

    def has_shared_key(self) -> Script[bool]:
        """Return whether a key lets one stream's rows depend on the events of another. Updates `confuses_streams`."""
        keys = []
        for table in self.model.tables:
            keys += [key for (key,) in (yield self._shared_keys(table))]
        self.confuses_streams = not all(keys)
        return bool(keys)

    # ---- checks against a silent loss ----

    def _keys(self) -> Script[list[ForeignKey]]:
        keys: dict[Any, ForeignKey] = {}
        for parent in self.model.tables:
            for key, child, column, referenced, prevents_deletion, is_deferred in (yield self._references(parent)):
                is_listed = False
                for table in (*self.model.tables, *self._created_tables()):
                    is_listed |= yield from self._is_same_table(child, table)
                new = ForeignKey(child, parent, [], is_listed, not prevents_deletion, is_deferred)
                keys.setdefault((key, parent), new).columns.append((quoted(column), quoted(referenced)))
        return list(keys.values())

    def _describe_cascade(self, key: ForeignKey) -> str:
        return (
            f"a foreign key of table {key.child.strip('`')} would change its rows if read model '{self.name}' wrote"
            f" rows of table {key.parent} again; drop the foreign key, or define forget() and reset()"
        )

    def other_models(self, *, of_all_rows: bool = False) -> Script[list[str]]:
        """Describe each model whose rows a deletion could remove."""
        found, bookmarks = [], self.model.bookmarks
        for name, value in (yield self._sql(f"SELECT name, value FROM {bookmarks} WHERE name <> ?", self.name)):
            scope = (_bookmark.parse(str(value)) or _bookmark.Bookmark()).scope
            if not (scope and scope.tables and (of_all_rows or scope.may_share_streams(self._registered_query))):
                continue
            for table in self.model.tables:
                if full_name(table) in scope.tables and not (yield from self._is_ambiguous(table)):
                    found.append(
                        f"table {table} of read model '{self.name}' also belongs to read model '{name}', whose rows it"
                        " cannot write again; give each model its own tables, or define forget() and reset(); if"
                        f" '{name}' is retired, delete its row in {bookmarks}, and call rebuild({self.name!r})"
                    )
        return found

    def check_unshared(self, *, of_all_rows: bool = False) -> Script[None]:
        for problem in (yield from self.other_models(of_all_rows=of_all_rows)):
            raise InvalidTable(problem)

    def check_sees_all_rows(self) -> Script[None]:
        for table in self.model.tables:
            if problem := (yield from self._blind_spot(table)):
                raise InvalidTable(problem)

    def check_cascades(self, streams: Sequence[str] | None = None) -> Script[None]:
        """Raise InvalidTable if writing the rows of these streams, or all rows, again would change other rows."""
        for key in (yield from self._keys()):
            if not key.cascades or (key.is_listed and streams is None):
                continue
            ours, theirs = map(", ".join, zip(*key.columns))
            select = f"SELECT DISTINCT {'CAST(stream AS text)' if key.is_listed else 'NULL'} FROM {key.child}"
            for where, values in [(ALL_ROWS, ())] if streams is None else (yield from self._chunks(streams)):
                parents = f"SELECT {theirs} FROM {key.parent} WHERE {where}"
                rows = yield self._sql(f"{select} WHERE ({ours}) IN ({parents})", *values)
                if {stream for (stream,) in rows} - set(streams or ()) or (yield from self._blind_spot(key.child)):
                    raise InvalidTable(self._describe_cascade(key))

    def check_deferred_keys(self, stream: str) -> Script[None]:
        for key in self.foreign_keys:
            is_set = " AND ".join(f"child.{ours} IS NOT NULL" for ours, _ in key.columns)
            on = " AND ".join(f"child.{ours} = {theirs}" for ours, theirs in key.columns)
            where = f"stream = ? AND {is_set} AND NOT EXISTS (SELECT 1 FROM {key.parent} WHERE {on})"
            if key.is_deferred and (yield self._sql(f"SELECT 1 FROM {key.child} AS child WHERE {where}", stream)):
                raise MissingParent(f"a row of table {key.child} references a missing row of table {key.parent}")

    # ---- rows ----

    def _chunks(self, streams: Sequence[str]) -> Script[list[Statement]]:
        """Return conditions that name many streams each, so that a table without an index is scanned less often."""
        chunks: list[Statement] = []
        for first in range(0, len(streams), STREAMS_MAX):
            if some := (yield from self._storable(streams[first : first + STREAMS_MAX])):
                chunks.append((f"stream IN ({', '.join('?' * len(some))})", some))
        return chunks

    def select(self, columns: str, streams: Sequence[str] | None, rest: str = "") -> Script[list[Any]]:
        """Select the rows of these streams, or all rows, from each table. `rest` continues the WHERE clause."""
        rows = []
        for where, values in [(ALL_ROWS, ())] if streams is None else (yield from self._chunks(streams)):
            for table in self.model.tables:
                rows += yield self._sql(f"SELECT {columns} FROM {table} WHERE {where} {rest}", *values)
        return rows

    def delete(self, where: str, *values: Any) -> Script[None]:
        """A trigger can write to a table that is already done, so each table may need a pass of its own."""
        for _ in range(len(self.model.tables) + 1):
            yield from self._delete(where, *values)
            yield from self.check_sees_all_rows()  # under the deletion's locks
            for table in self.model.tables:
                # With LIMIT 1, PostgreSQL would expect an early match and scan the table instead of its index.
                if (yield self._sql(f"SELECT count(*) FROM {table} WHERE {where}", *values))[0][0]:
                    break
            else:
                return
        problem = f"a trigger or rule keeps read model '{self.name}' from deleting rows of table {table}"
        raise InvalidTable(f"{problem}; drop it, or define forget() and reset()")

    def delete_streams(self, streams: Sequence[str], rest: str = "") -> Script[None]:
        for where, values in (yield from self._chunks(streams)):
            yield from self.delete(f"{where} {rest}", *values)
        for insert in self.initial_inserts_of(streams):
            yield insert, ()

    def initial_inserts_of(self, streams: Sequence[str]) -> list[str]:
        literals = ["'" + stream.replace("'", "''") + "'" for stream in streams]
        return [insert for insert in self.initial_inserts if any(literal in insert for literal in literals)]

    # ---- the methods of ReadModel ----

    def load(self) -> Script[Any]:
        rows = yield self._sql(f"SELECT value FROM {self.model.bookmarks} WHERE name = ?", self.name)
        return rows[0][0] if rows else ""

    def save(self, old: str, new: str) -> Script[Any]:
        update = f"UPDATE {self.model.bookmarks} SET value = ? WHERE name = ? AND value = ?"
        return self.execute(update, new, self.name, old)

    def forget(self, life: Life) -> Script[None]:
        if life.what == "erased":
            yield from self._delete(at_positions(life.positions))
        elif (yield from self._storable([life.stream])):
            last = life.version - (life.what == "truncated")
            yield from self._delete("stream = ? AND version <= CAST(? AS bigint)", life.stream, last)

    def reset(self) -> Script[None]:
        if self.inherits("reset"):
            yield from self.check_unshared(of_all_rows=True)
            yield from self.check_cascades()
        yield from self.delete(ALL_ROWS)
        for insert in self.initial_inserts if self.inherits("reset") else ():
            yield insert, ()
