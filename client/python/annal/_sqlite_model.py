"""The read model for SQLite."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from os import PathLike
from typing import Any

from ._database_errors import InvalidTable, Locked, LostTables, has_sqlite_code
from ._sql_models import Script, SqlModel, Statement, bare, quoted

BUSY_SECONDS = 60  # how long a commit waits for readers, if the file is not in WAL mode
BUSY = 5  # SQLite's error code
REFERENCES = """
SELECT t.name || '.' || k.id, t.name, lower(k."from"),
       lower(coalesce(k."to", (SELECT name FROM pragma_table_info(k."table") WHERE pk = k.seq + 1))),
       k.on_delete IN ('NO ACTION', 'RESTRICT'), t.sql LIKE '%INITIALLY%DEFERRED%'
FROM sqlite_master AS t, pragma_foreign_key_list(t.name) AS k
WHERE t.type = 'table' AND lower(k."table") = ? AND (SELECT * FROM pragma_foreign_keys)"""
# An INTEGER PRIMARY KEY has no index. A column of a type such as STRING stores the names 7 and 007 as one number.
SHARED_KEYS = """
WITH t AS (SELECT ? AS name),
fields AS (SELECT lower(c.name) AS name, type, pk FROM t, pragma_table_info(t.name) AS c),
keys AS (
  SELECT i.name AS id, CASE upper(c.coll) WHEN 'BINARY' THEN lower(c.name) END AS name
  FROM t, pragma_index_list(t.name) AS i, pragma_index_xinfo(i.name) AS c WHERE i."unique" AND c.key
  UNION ALL SELECT '', name FROM fields WHERE pk AND NOT EXISTS (
    SELECT 1 FROM t, sqlite_master AS m WHERE lower(m.name) = t.name AND m.sql LIKE '%AUTOINCREMENT%'))
SELECT 1 FROM keys GROUP BY id
HAVING NOT max(name IS 'stream' OR name IS 'position' AND 'version' IN (SELECT name FROM fields))
UNION ALL
SELECT 1 FROM fields WHERE name = 'stream'
AND NOT (type = '' OR type LIKE '%TEXT%' OR type LIKE '%CHAR%' OR type LIKE '%LOB%')"""
# The name and definition of each full-text index, and whether a trigger maintains it.
FULL_TEXT = """
SELECT name, sql, EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND instr(lower(sql), lower(t.name)))
FROM sqlite_master AS t WHERE sql LIKE 'CREATE VIRTUAL TABLE%USING%fts_%' AND sql NOT LIKE '%fts5vocab%'
AND sql NOT LIKE '%fts4aux%' AND sql NOT LIKE '%fts3tokenize%'"""
CONTENT = re.compile(r"""\bcontent\s*=\s*['"]?(\w*)""", re.IGNORECASE)


class SqliteModel(SqlModel):
    """A read model in an SQLite file. Subclass it, set `schema` and `tables`, and define apply(tx, event), where `tx`
    is the sqlite3 connection. That connection, `database`, is for the model alone: open another one for queries."""

    _parameter = "?"
    _no_values = ()
    _wants_wal = False
    _must_scrub = True  # erased data may remain in the write-ahead log, also from an earlier instance
    _deletion_order: list[str] | None = None

    def __init__(self, path: str | PathLike[str]) -> None:
        import sqlite3  # some builds of Python lack it

        # With an isolation level, a statement that follows a rollback by SQLite does not commit by itself.
        self.database = sqlite3.connect(
            path, timeout=BUSY_SECONDS, isolation_level="IMMEDIATE", check_same_thread=False
        )

    def close(self) -> None:
        self.database.close()

    # ---- transactions ----

    def _uses_threads(self) -> bool:
        return self._inherits("transaction", SqliteModel)  # another one may use a connection that is bound to a thread

    def _pragma_value(self, text: str) -> Any:
        return self._run(self.database, self._execute(f"PRAGMA {text}"))[0][0]

    @contextmanager
    def _unless_locked(self, *, may_wait: bool = False) -> Iterator[None]:
        """Raise Locked instead of waiting for another connection, because nothing can interrupt that wait."""
        timeout_ms = self._pragma_value("busy_timeout")
        self.database.execute(f"PRAGMA busy_timeout = {timeout_ms if may_wait else 0}")
        try:
            yield
        except self.database.OperationalError as error:
            if has_sqlite_code(error, BUSY, "database is locked"):
                raise Locked("another connection has locked the database") from error
            raise
        finally:
            self.database.execute(f"PRAGMA busy_timeout = {timeout_ms}")

    def _prepare(self, *, may_wait: bool) -> None:
        """Create the tables at once, so that the program can query them. The first transaction tries again."""
        with suppress(Locked, LostTables):
            self._ensure_set_up(may_wait=may_wait)

    def _ensure_set_up(self, *, may_wait: bool) -> None:
        if not self._is_set_up:
            with self._unless_locked(may_wait=may_wait), self.database:
                self._run(self.database, self._set_up())
            self._is_set_up = True
            self._wants_wal = "journal_mode" not in self.schema.lower()
        if self._wants_wal:  # in WAL mode, readers and the model do not wait for each other
            with suppress(Locked), self._unless_locked():
                self.database.execute("PRAGMA journal_mode = WAL").fetchall()
                self._wants_wal = False

    def _create(self) -> Script[None]:
        # This is outside a transaction, where most pragmas would have no effect.
        self.database.executescript(f"PRAGMA secure_delete = ON; PRAGMA journal_size_limit = 0; {self.schema}")
        yield from ()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        self._ensure_set_up(may_wait=False)
        with self._unless_locked():
            self.database.execute("BEGIN IMMEDIATE")
        try:
            yield self.database
            self.database.commit()
        finally:
            self.database.rollback()
        if self._must_scrub:
            # If a reader or an unfinished query still uses the log, the next transaction tries again.
            with suppress(Locked, self.database.OperationalError), self._unless_locked():
                self._must_scrub = bool(self._pragma_value("wal_checkpoint(TRUNCATE)"))

    # ---- tables ----

    def _columns(self, table: str) -> Statement:
        return "SELECT lower(name), pk FROM pragma_table_info(?)", (bare(table),)

    def _references(self, table: str) -> Statement:
        return REFERENCES, (bare(table),)

    def _shared_keys(self, table: str) -> Statement:
        """No pragma reports a column's collation, but a UNION uses it."""
        names = f"SELECT stream FROM {table} WHERE 0 UNION SELECT 'a' UNION SELECT 'A' UNION SELECT 'a '"
        select = f"SELECT 1 FROM ({SHARED_KEYS}) UNION SELECT 1 WHERE (SELECT count(*) FROM ({names})) < 3"
        return select, (bare(table),)

    def _inspect(self) -> Script[None]:
        self._deletion_order = None
        yield from super()._inspect()

    def _check_deletable(self, table: str) -> Script[None]:
        for name, definition, _ in (yield FULL_TEXT, ()):
            if bare(name) == bare(table) and (content := CONTENT.search(definition)) and not content[1]:
                raise InvalidTable(
                    f"read model '{self._name}' cannot find the rows of the contentless table {table}; remove the"
                    " option content='', or define forget() and reset()"
                )
        yield from super()._check_deletable(table)

    def _delete(self, where: str, *values: Any) -> Script[int]:
        if self._deletion_order is None:
            # An index with external content needs the rows that it forgets, and must not forget them twice.
            indexes = {
                bare(name): has_trigger for name, sql, has_trigger in (yield FULL_TEXT, ()) if CONTENT.search(sql)
            }
            tables = [table for table in self.tables if not indexes.get(bare(table))]
            self._deletion_order = sorted(tables, key=lambda table: bare(table) not in indexes)
        count = 0
        yield "PRAGMA defer_foreign_keys = ON", ()
        for table in self._deletion_order:
            count += yield f"DELETE FROM {table} WHERE {where}", values
        # Deferring further would hide which event violates a key. Ending it drops the checks, which _inspect() and
        # _check_references() replace only for the default forget().
        if self._inherits("forget"):
            yield "PRAGMA defer_foreign_keys = OFF", ()
        return count

    def _count_violations(self) -> Script[int]:
        count = 0
        for table in self.tables:
            count += (yield "SELECT count(*) FROM pragma_foreign_key_check(?)", (bare(table),))[0][0]
        return count

    def _purge(self) -> Script[None]:
        self._must_scrub = True
        if (yield self._columns("sqlite_stat4")):  # ANALYZE copies index entries there
            for table in (*self.tables, *self._created_tables()):
                yield "DELETE FROM sqlite_stat4 WHERE lower(tbl) = ?", (bare(table),)
        for name, _, _ in (yield FULL_TEXT, ()):  # such an index keeps deleted words until it is merged
            try:
                yield f"SELECT 1 FROM {quoted(name)} LIMIT 0", ()
            except self.database.OperationalError:
                continue  # it needs an extension that this connection lacks, so the model cannot have written it
            yield f"INSERT INTO {quoted(name)} ({quoted(name)}) VALUES ('optimize')", ()
