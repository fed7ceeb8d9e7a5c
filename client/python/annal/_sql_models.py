"""What the read models for SQLite and PostgreSQL share. They provide every method of ReadModel except apply().

Work that takes several statements is written as a script: a generator that yields each statement, and receives its
rows or its error. Blocking and asynchronous drivers run the same scripts.
"""

from __future__ import annotations

import re
from collections.abc import Generator, Sequence
from typing import Any, NamedTuple, TypeVar

from . import _bookmark
from ._database_errors import InvalidTable, LostTables, MissingParent, UnusableTable, sqlstate
from ._events import Life
from ._initial_rows import inserts_of
from ._log import log
from ._query import Query

Result = TypeVar("Result")
Statement = tuple[str, Sequence[Any]]
Script = Generator[Statement, Any, Result]
"""A statement's result is its rows or, if it selects nothing, the number of rows that it has changed."""

STREAMS_MAX = 500  # in one statement
ALL_ROWS = "1 = 1"
QUOTING = "in `tables`, write a name as in SQL, with double quotes if it needs them"
COMMENT = re.compile(r"--[^\n]*|/\*.*?\*/", re.DOTALL)
# A full-text index with external content is left out, because triggers usually maintain it. So is a partition.
CREATED_TABLE = re.compile(
    r'CREATE\s+(?:\w+\s+)?TABLE\s+IF\s+NOT\s+EXISTS\s+((?:"[^"]*"|[^\s(])+)(?=[\s(])'
    r"(?!\s+USING\s+fts[^;]*\bcontent\s*=|\s+PARTITION\s+OF\b)",
    re.IGNORECASE,
)


def bare(table: str) -> str:
    return table.rpartition(".")[2].strip('"`[]').lower()


def full_name(table: str) -> str:
    """Return the name for a bookmark, which includes any schema but the default one."""
    return re.sub(r"^(public|main)\.", "", re.sub(r'["`[\]]', "", table).lower())


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


class ForeignKey(NamedTuple):
    """A foreign key between two of a model's tables."""

    child: str
    parent: str
    columns: list[tuple[str, str]]  # of the child and of the parent
    is_deferred: bool

    def join(self, how: str) -> str:
        on = " AND ".join(f"child.{quoted(child)} = parent.{quoted(parent)}" for child, parent in self.columns)
        return f"{self.child} AS child {how} {self.parent} AS parent ON {on}"


class SqlModel:
    schema = ""
    """Statements that create your tables if they do not exist. They run before the first transaction."""
    tables: Sequence[str] = ()
    """The tables that apply() changes, in any order. Unless you define forget(), each needs the column `stream`."""
    bookmarks = "annal_bookmarks"
    """The table of bookmarks, which has one row for each read model."""

    _parameter = "%s"
    _no_values: Any = None  # psycopg accepts several statements only without values
    _tuple_row: Any = None  # the driver's default row factory
    _name = ""
    _registered_query = Query(())
    _initial_inserts: Sequence[str] = ()  # the statements of `schema` that write the tables' initial rows
    _is_set_up = False
    _is_rebuilding = False
    _schema_problem = ""  # why `schema` could not run
    _foreign_keys: Sequence[ForeignKey] = ()
    _has_row_per_event = False  # by the names of the columns; a truncation then affects only the rows of its own events
    _last_statement: Any = None  # that the driver was given
    _has_shared_key = False  # so one stream's rows can depend on the events of another

    # ---- for each database ----

    def _columns(self, table: str) -> Statement:
        """Select each column's name, and whether it is part of the primary key. A missing table has none."""
        raise NotImplementedError

    def _references(self, table: str) -> Statement:
        """Select a row for each column of each foreign key that references the table: the key's ID, its table, its
        column, the referenced column, whether it prevents deletions, and whether it is deferred."""
        raise NotImplementedError

    def _shared_keys(self, table: str) -> Statement:
        """Select a row for each constraint on which the rows of two streams can collide. They cannot on a unique key
        that includes the stream, an event's position, or a generated ID. A column `stream` in which different names
        can be equal counts as such a constraint."""
        raise NotImplementedError

    def _create(self) -> Script[None]:
        """Run `schema`."""
        raise NotImplementedError

    def _delete(self, where: str, *values: Any) -> Script[int]:
        """Delete rows from all tables, and check foreign keys only afterward."""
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

    def _check_sees_all_rows(self, table: str) -> Script[None]:
        """Raise InvalidTable if a DELETE could miss rows without an error."""
        yield from ()

    def _count_violations(self) -> Script[int]:
        """Check deferred constraints before the commit. Raises the database's error, or counts the violating rows."""
        raise NotImplementedError

    def _blames_values(self, statement: Any) -> Script[bool]:
        """Return whether a statement fails only because of the types of its values."""
        yield from ()
        return False

    def _purge(self) -> Script[None]:
        """Remove the copies of deleted rows that the database keeps, as far as it allows."""
        yield from ()

    def _prepare(self, *, may_wait: bool) -> None:
        """Run when the model is registered."""

    def _uses_threads(self) -> bool:
        """Return whether AsyncClient must call the methods in other threads, because they block."""
        return False

    def _interrupt(self) -> None:
        """End the statement that another thread is waiting for."""

    # ---- running statements ----

    def _sql(self, text: str, *values: Any) -> Statement:
        return text.replace("?", self._parameter), values

    def _with_tuples(self, cursor: Any, tx: Any) -> Any:
        """Make a new cursor ignore the row factory that the application has set on the connection."""
        if cursor is not tx and hasattr(cursor, "row_factory"):
            cursor.row_factory = self._tuple_row
        return cursor

    def _run(self, tx: Any, script: Script[Any]) -> Any:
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

    def _execute(self, text: str, *values: Any) -> Script[Any]:
        return (yield self._sql(text, *values))

    # ---- starting ----

    def _inherits(self, method: str, base: type | None = None) -> bool:
        return getattr(getattr(self, method), "__func__", None) is getattr(base or SqlModel, method)

    def _created_tables(self) -> list[str]:
        return CREATED_TABLE.findall(COMMENT.sub(" ", self.schema))

    def _register(self, name: str, query: Query) -> None:
        if self._name not in ("", name):
            raise ValueError(f"this object is already the read model '{self._name}'; create another one for '{name}'")
        if isinstance(self.tables, str):
            raise TypeError(f"invalid tables {self.tables!r} in read model '{name}': expected a list of names")
        if not self.tables and (self._inherits("forget") or self._inherits("reset")):
            raise TypeError(f"read model '{name}' must list its tables in `tables`, or define forget() and reset()")
        listed = {bare(table) for table in (*self.tables, self.bookmarks)}
        for table in self._created_tables():
            if self._inherits("forget") and bare(table) not in listed:
                raise TypeError(
                    f"table {table} of read model '{name}' is not in `tables`, so events that are applied again would"
                    " count twice; list it, define forget(), or create it outside `schema` if apply() never changes it"
                )
        self._name, self._registered_query = name, query
        # Rows that are copied from another table may come from events, which would then count twice.
        own = [{table} for table in self._table_names()]
        self._initial_inserts = [sql for sql, tables in inserts_of(self.schema) if set(map(full_name, tables)) in own]

    def _set_up(self) -> Script[None]:
        """Create what is missing. A role that finds everything in place needs no right to create anything."""
        select = self._sql(f"SELECT value FROM {self.bookmarks} WHERE name = ?", self._name)
        rows = (yield select) if (yield self._columns(self.bookmarks)) else []
        bookmark = rows[0][0] if rows and not self._is_rebuilding else ""
        missing = [] if not bookmark or _bookmark.is_reset(bookmark) else (yield from self._missing_tables())
        yield from self._create()
        for table in missing:
            if (yield self._columns(table)):
                bookmark = yield from self._mark_new(table, bookmark)
        if not (yield self._columns(self.bookmarks)):
            yield self._sql(f"CREATE TABLE IF NOT EXISTS {self.bookmarks} (name text PRIMARY KEY, value text NOT NULL)")
        if not (yield select):
            insert = f"INSERT INTO {self.bookmarks} (name, value) VALUES (?, '') ON CONFLICT DO NOTHING"
            yield self._sql(insert, self._name)

    def _recheck_set_up(self) -> Script[None]:
        """Make the next transaction repeat the setup if a table or the bookmark's row is missing."""
        for table in (*self.tables, self.bookmarks):
            if not (yield self._columns(table)):
                self._is_set_up = False
                return
        if not (yield self._sql(f"SELECT 1 FROM {self.bookmarks} WHERE name = ?", self._name)):
            self._is_set_up = False

    def _missing_tables(self) -> Script[list[str]]:
        """`schema` would replace a dropped or renamed table with an empty one, which the bookmark calls up to date."""
        missing = []
        for table in self.tables:
            if not (yield self._columns(table)):
                missing.append(table)
        if missing and len(missing) == len(self.tables):
            raise LostTables(
                f"read model '{self._name}' has a bookmark, but none of its tables exists ({', '.join(missing)});"
                f" restore them, or call rebuild({self._name!r})"
            )
        return missing

    def _mark_new(self, table: str, bookmark: str) -> Script[str]:
        """Take a table that `schema` has just created out of the bookmark's scope. Returns the bookmark."""
        found = _bookmark.parse(bookmark)
        if not (found and found.scope and found.scope.tables is not None):
            log.warning(
                "table %s of read model '%s' is new, and lacks earlier events until a rebuild", table, self._name
            )
        if not (found and found.scope):
            return bookmark
        listed = self._table_names() if found.scope.tables is None else found.scope.tables
        others = [one for one in listed if one != full_name(table)]
        if others == listed:
            return bookmark
        new = str(found._replace(scope=found.scope._replace(tables=others)))
        yield self._replacement(bookmark, new)
        return new

    def _table_names(self) -> list[str]:
        return sorted({full_name(table) for table in self.tables})

    def _has_rows(self, tables: Sequence[str]) -> Script[bool]:
        for table in tables:
            if (yield self._sql(f"SELECT 1 FROM {table} LIMIT 1")):
                return True
        return False

    def _streams_to_reset(self) -> Script[dict[str | None, str]]:
        """Return each value of the column `stream` that the default reset() deletes, with a table that has it."""
        found = {}
        for table in self.tables if self._inherits("reset") else ():
            if "stream" not in dict((yield self._columns(table))):
                continue
            for (stream,) in (yield self._sql(f"SELECT DISTINCT CAST(stream AS text) FROM {table}")):
                found[stream] = table
        return found

    def _inspect(self) -> Script[None]:
        """Learn the tables' keys. Raises InvalidTable if the default forget() or reset() could not work."""
        forgets = self._inherits("forget")
        keys: list[ForeignKey] = []
        has_row_per_event = True
        self._has_shared_key = False
        for table in self.tables if forgets or self._inherits("reset") else ():
            columns = dict((yield self._columns(table)))
            if not columns:
                hint = self._schema_problem or f"; {QUOTING}"
                raise UnusableTable(f"table {table} of read model '{self._name}' must exist{hint}")
            if forgets and "stream" not in columns:
                raise UnusableTable(
                    f"table {table} of read model '{self._name}' must have the column stream, unless you define"
                    " forget()"
                )
            has_row_per_event &= {"position", "version"} <= set(columns) and bool(
                columns["position"] or columns["version"]
            )
            yield from self._check_deletable(table)
            keys += yield from self._keys_to(table)
        self._foreign_keys = keys if forgets else ()
        self._has_row_per_event = has_row_per_event and not keys
        if forgets:
            refills = yield from self._find_shared_key()
            yield from self._check_deletions(of_all_rows=refills and self._inherits("reset"))

    def _find_table(self, name: str, tables: Sequence[str]) -> Script[str | None]:
        for table in tables:
            if (yield from self._is_same_table(name, table)):
                return table
        return None

    def _check_other_models(self, *, of_all_rows: bool) -> Script[None]:
        """Raise InvalidTable if a deletion could remove rows that only another model can write again."""
        for name, value in (yield self._sql(f"SELECT name, value FROM {self.bookmarks} WHERE name <> ?", self._name)):
            scope = (_bookmark.parse(str(value)) or _bookmark.Bookmark()).scope
            if not (scope and scope.tables and (of_all_rows or scope.may_share_streams(self._registered_query))):
                continue
            for table in self.tables:
                if full_name(table) in scope.tables and not (yield from self._is_ambiguous(table)):
                    raise InvalidTable(
                        f"table {table} of read model '{self._name}' also belongs to read model '{name}', whose rows it"
                        f" would delete; give each model its own tables, or define forget() and reset(); if '{name}' is"
                        f" retired, delete its row in {self.bookmarks}, and call rebuild({self._name!r})"
                    )

    def _check_deletions(self, *, of_all_rows: bool = False) -> Script[None]:
        """Raise InvalidTable unless a deletion removes all the rows that it names, and none that belong to others.

        A migration can end that at any time. Each deletion is therefore followed by this check, under its locks."""
        yield from self._check_other_models(of_all_rows=of_all_rows)
        owned = [*self.tables, *self._created_tables()]
        for table in self.tables:
            yield from self._check_sees_all_rows(table)
            for _, child, *_ in (yield self._references(table)):
                if not (yield from self._find_table(child, owned)):
                    raise InvalidTable(
                        f"a foreign key of table {child} would change its rows whenever read model '{self._name}'"
                        f" applies events again to table {table}; list {child} in `tables` if apply() writes it, or"
                        " else drop the foreign key"
                    )

    def _delete_checked(self, where: str, *values: Any) -> Script[int]:
        """A trigger can write to a table that is already done, so each table may need a pass of its own."""
        count = 0
        for _ in range(len(self.tables) + 1):
            count += yield from self._delete(where, *values)
            yield from self._check_deletions(of_all_rows=where == ALL_ROWS)
            for table in self.tables:
                # With LIMIT 1, PostgreSQL would expect an early match and scan the table instead of its index.
                if (yield self._sql(f"SELECT count(*) FROM {table} WHERE {where}", *values))[0][0]:
                    break
            else:
                return count
        raise InvalidTable(
            f"a trigger or rule keeps read model '{self._name}' from deleting rows of table {table}; drop it, or define"
            " forget() and reset()"
        )

    def _last_rows(self, stream: str) -> Script[list[tuple[Any, Any]]]:
        """Return the position and version of the stream's last row in each table that has one."""
        rows = []
        for table in self.tables:
            select = f"SELECT position, version FROM {table} WHERE stream = ? ORDER BY version DESC LIMIT 1"
            rows += yield self._sql(select, stream)
        return rows

    def _find_shared_key(self) -> Script[bool]:
        """Return whether the tables have a shared key now, because a migration can add one at any time."""
        self._has_shared_key = False
        for table in self.tables:
            self._has_shared_key |= bool((yield self._shared_keys(table)))
        if self._has_shared_key and not self._inherits("reset"):  # the default reset() makes this check itself
            yield from self._check_deletions()
        return self._has_shared_key

    def _check_deletable(self, table: str) -> Script[None]:
        try:
            yield self._sql(f"DELETE FROM {table} WHERE 1 = 0" + " AND stream IS NULL" * self._inherits("forget"))
        except Exception as error:
            if sqlstate(error) == "42601" or "syntax error" in str(error):  # SQLite has no code for it
                raise InvalidTable(
                    f"table {table} of read model '{self._name}' has an invalid name; {QUOTING}"
                ) from error
            raise

    def _keys_to(self, parent: str) -> Script[list[ForeignKey]]:
        keys: dict[Any, ForeignKey] = {}
        for key, child, column, referenced, prevents_deletion, is_deferred in (yield self._references(parent)):
            if listed := (yield from self._find_table(child, self.tables)):
                keys.setdefault(key, ForeignKey(listed, parent, [], is_deferred))
                keys[key].columns.append((column, referenced))
            elif prevents_deletion:
                raise InvalidTable(
                    f"a foreign key of table {child} would keep read model '{self._name}' from deleting rows of table"
                    f" {parent}; list {child} in `tables` if apply() writes it, or else drop the foreign key"
                )
        return list(keys.values())

    # ---- foreign keys, whose rows must belong to one stream ----

    def _check_references(self, streams: Sequence[str] = ()) -> Script[None]:
        """Raise InvalidTable if a row references a row of another stream: of one of `streams`, if there are any."""
        where = f" AND parent.stream IN ({', '.join('?' * len(streams))})" if streams else ""
        for key in self._foreign_keys:
            if ("stream", "stream") in key.columns:
                continue
            select = f"SELECT 1 FROM {key.join('JOIN')} WHERE child.stream <> parent.stream{where} LIMIT 1"
            if (yield self._sql(select, *streams)):
                raise InvalidTable(
                    f"a row of table {key.child} references a row of table {key.parent} from another stream, so read"
                    f" model '{self._name}' could not delete that stream; drop the foreign key, or define forget()"
                )

    def _check_deferred_keys(self, stream: str) -> Script[None]:
        for key in self._foreign_keys:
            is_set = " AND ".join(f"child.{quoted(column)} IS NOT NULL" for column, _ in key.columns)
            select = f"SELECT 1 FROM {key.join('LEFT JOIN')} WHERE child.stream = ? AND parent.stream IS NULL"
            if key.is_deferred and (yield self._sql(f"{select} AND {is_set} LIMIT 1", stream)):
                raise MissingParent(f"a row of table {key.child} references a missing row of table {key.parent}")

    # ---- the methods of ReadModel ----

    def load(self, tx: Any, /) -> Any:
        def script() -> Script[Any]:
            rows = yield self._sql(f"SELECT value FROM {self.bookmarks} WHERE name = ?", self._name)
            return rows[0][0] if rows else ""

        return self._run(tx, script())

    def _replacement(self, old: str, new: str) -> Statement:
        return self._sql(f"UPDATE {self.bookmarks} SET value = ? WHERE name = ? AND value = ?", new, self._name, old)

    def save(self, tx: Any, old: str, new: str, /) -> Any:
        def script() -> Script[Any]:
            return (yield self._replacement(old, new))

        return self._run(tx, script())

    def forget(self, tx: Any, life: Life, /) -> Any:
        """Delete the rows of deleted or erased events, by the columns position, stream and version.

        Unless you override this method, the model needs only `stream`: it deletes all rows of the affected streams and
        applies their remaining events again. apply() then receives only those erased events that still have data."""

        def script() -> Script[int]:
            delete = self._delete_checked if self._inherits("forget") else self._delete
            if life.what == "erased":
                positions = ", ".join(str(int(one)) for one in life.positions)
                return (yield from delete(f"position IN ({positions or 'NULL'})"))
            if not (yield from self._storable([life.stream])):
                return 0
            last = life.version - 1 if life.what == "truncated" else life.version
            return (yield from delete("stream = ? AND version <= ?", life.stream, last))

        return self._run(tx, script())

    def _delete_streams(self, streams: Sequence[str]) -> Script[int]:
        """Each statement names many streams, so that a table without an index is not scanned for each one."""
        count = 0
        for first in range(0, len(streams), STREAMS_MAX):
            if some := (yield from self._storable(streams[first : first + STREAMS_MAX])):
                yield from self._check_references(some)
                count += yield from self._delete_checked(f"stream IN ({', '.join('?' * len(some))})", *some)
        for insert in self._initial_inserts_of(streams):
            yield insert, ()
        return count

    def _initial_inserts_of(self, streams: Sequence[str]) -> list[str]:
        literals = ["'" + stream.replace("'", "''") + "'" for stream in streams]
        return [insert for insert in self._initial_inserts if any(literal in insert for literal in literals)]

    def reset(self, tx: Any, /) -> Any:
        """Empty the tables. Unless you override this method, it also restores the initial rows of `schema`."""

        def script() -> Script[int]:
            count = yield from self._delete_checked(ALL_ROWS)
            for insert in self._initial_inserts if self._inherits("reset") else ():
                yield insert, ()
            return count

        return self._run(tx, script())
