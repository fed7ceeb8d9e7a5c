"""The transactions and tables of a read model in SQLite."""

import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from os import PathLike
from typing import Any

from .. import _clock
from ._database_errors import InvalidTable, Locked, LostTables, has_sqlite_code, violated_key
from ._sql_tables import COMMENT, Script, Statement, Tables, bare, inherited_connections, quoted

WAL_MARK = "annal_temporary_wal"  # a view, which records that a model has turned on WAL mode, and not the application
BUSY_SECONDS = 60  # how long a commit waits for readers, if the file is not in WAL mode
BUSY = 5  # SQLite's error code
SWITCH_MS_MAX = 4000  # readers usually give up after five seconds
ATTACH = re.compile(r"(?:^|;)\s*(ATTACH\s[^;]*\sAS\s+([^\s;]+))", re.IGNORECASE)
REFERENCES = """
SELECT t.name || '.' || k.id, '`' || t.name || '`', lower(k."from"),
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
SELECT coalesce(group_concat(name, ', '), id) FROM keys GROUP BY id
HAVING NOT max(name IS 'stream' OR name IS 'position' AND 'version' IN (SELECT name FROM fields))
UNION ALL
SELECT '' FROM fields WHERE name = 'stream'
AND NOT (type = '' OR type LIKE '%TEXT%' OR type LIKE '%CHAR%' OR type LIKE '%LOB%')"""
# The name and definition of each full-text index, and whether a trigger maintains it.
FULL_TEXT = """
SELECT name, sql, EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND instr(lower(sql), lower(t.name)))
FROM sqlite_master AS t WHERE sql LIKE 'CREATE VIRTUAL TABLE%USING%fts_%' AND sql NOT LIKE '%fts5vocab%'
AND sql NOT LIKE '%fts4aux%' AND sql NOT LIKE '%fts3tokenize%'"""
CONTENT = re.compile(r"""\bcontent\s*=\s*['"]?(\w*)""", re.IGNORECASE)


def _inode_of(path: str) -> int | None:
    with suppress(OSError):
        return os.stat(path).st_ino
    return None


class SqliteTables(Tables):
    _parameter = "?"
    _no_values = ()
    _wants_wal = False
    _switch_at, _switch_ms = 0.0, 250  # when to try switching to WAL mode again, and for how long
    _must_scrub = True  # erased data may remain in the write-ahead log, also from an earlier instance
    _opened: tuple[Any, str] = (None, "")  # the connection that connect() has opened, and its file
    _is_running = False
    _only_reads = False  # in a forked child, until that runs or rebuilds the model
    _has_stale_locks = False  # SQLite believes that this process holds the locks of its parent's transaction
    _inherited_log: int | None = None  # the write-ahead log at the fork, which the parent removes when it closes

    # ---- the connection ----

    def connect(self, path: str | PathLike[str]) -> Any:
        import sqlite3  # some builds of Python lack it

        # With an isolation level, a statement that follows a rollback by SQLite does not commit by itself.
        database = sqlite3.connect(path, timeout=BUSY_SECONDS, isolation_level="IMMEDIATE", check_same_thread=False)
        name = os.fsdecode(path)
        is_file = name not in ("", ":memory:") and not name.startswith("file:")
        self._opened = database, os.path.abspath(name) if is_file else ""
        return database

    def __getstate__(self) -> dict[str, Any]:
        """Leave out the connection, because a model that omits `database` from its own state can be pickled."""
        return {name: value for name, value in vars(self).items() if name != "_opened"}

    def belongs_to_parent(self) -> bool:
        """Return whether this is a forked child that still has a connection which its parent uses."""
        database, path = self._opened
        is_in_use = self._is_running or bool(self._queue)
        return self._process != os.getpid() and is_in_use and bool(path) and self.model.database is database

    def _leave_connection(self, *, was_in_use: bool) -> None:
        """Replace the connection if the parent uses it. Otherwise it passes to the child, with the functions and
        settings that the application has given it."""
        database, path = self._opened
        if self.belongs_to_parent():
            inherited_connections.append(database)
            self.model.database = self.connect(path)
            self._only_reads, self._inherited_log = True, _inode_of(f"{path}-wal")
            self._has_stale_locks |= was_in_use
            if self._has_stale_locks:  # a wait for such a lock would outlast the caller's timeout
                self.model.database.execute("PRAGMA busy_timeout = 0")
            self._is_running = self._wants_wal = self.is_rebuilding = False

    def _allow_writes(self) -> None:
        if self._has_stale_locks:
            raise RuntimeError(
                f"read model '{self.name}' cannot write, because this process was forked during one of its"
                " transactions; create and run the model after the fork"
            )
        self._only_reads = self._is_set_up = False  # `schema` can contain settings of the connection

    # ---- transactions ----

    def uses_threads(self) -> bool:
        return self.inherits("transaction")  # another one may use a connection that is bound to a thread

    def _pragma_value(self, text: str) -> Any:
        return self.run(self.model.database, self.execute(f"PRAGMA {text}"))[0][0]

    @contextmanager
    def _unless_locked(self, *, may_wait: bool = False) -> Iterator[None]:
        """Raise Locked instead of waiting for another connection, because nothing can interrupt that wait."""
        timeout_ms = self._pragma_value("busy_timeout")
        self.model.database.execute(f"PRAGMA busy_timeout = {timeout_ms if may_wait else 0}")
        try:
            yield
        except self.model.database.OperationalError as error:
            if has_sqlite_code(error, BUSY, "database is locked"):
                raise Locked("another connection has locked the database") from error
            raise
        finally:
            self.model.database.execute(f"PRAGMA busy_timeout = {timeout_ms}")

    def prepare(self, *, may_wait: bool) -> None:
        """Create the tables at once, so that the program can query them. The first transaction tries again."""
        with suppress(Locked, LostTables):
            self._ensure_set_up(may_wait=may_wait)

    def _ensure_set_up(self, *, may_wait: bool) -> None:
        if not self._is_set_up:
            with self._unless_locked(may_wait=may_wait), self.model.database:
                self.run(self.model.database, self._set_up())
            self._is_set_up = True
        if self._wants_wal:  # in WAL mode, readers and the model do not wait for each other
            if _clock.now() < self._switch_at:
                raise Locked("another connection's transaction delays PRAGMA journal_mode = WAL")
            with self._unless_locked():
                if self._pragma_value("journal_mode") == "delete":
                    self._switch_to_wal()
                self.run(self.model.database, self.load())  # after a read, no other connection can end WAL mode
                self._wants_wal = False

    def _switch_to_wal(self) -> None:
        """Wait briefly for the active readers. New readers queue up meanwhile, so pause after a failure."""
        self.model.database.executescript("BEGIN IMMEDIATE; ROLLBACK")  # fails at once beside a writer
        self.model.database.execute(f"PRAGMA busy_timeout = {self._switch_ms}")
        begun = _clock.now()
        try:
            self.model.database.execute(f"CREATE VIEW IF NOT EXISTS {WAL_MARK} AS SELECT 1")
            self._pragma_value("journal_mode = WAL")
        except self.model.database.OperationalError:
            self._switch_at = begun + 3 * (_clock.now() - begun)
            self._switch_ms = min(2 * self._switch_ms, SWITCH_MS_MAX)
            raise

    def set_running(self, is_running: bool) -> None:
        """Leave a single file at the end. If other connections prevent that, the main file still gets all rows."""
        self.enter_process()
        if self._only_reads:
            if not is_running:
                return
            self._allow_writes()
        self._is_running = is_running
        self._wants_wal = is_running and "journal_mode" not in self.model.schema.lower()
        with suppress(Locked, LostTables, self.model.database.Error), self._unless_locked():
            if is_running:
                return self._ensure_set_up(may_wait=False)
            self._pragma_value("wal_checkpoint(TRUNCATE)")
            if self.model.database.execute(*self._columns(WAL_MARK)).fetchall():
                self._pragma_value("journal_mode = DELETE")
                self.model.database.execute(f"DROP VIEW {WAL_MARK}")

    def _create(self) -> Script[None]:
        # This is outside a transaction, where most pragmas would have no effect.
        self.model.database.executescript(
            f"PRAGMA secure_delete = ON; PRAGMA journal_size_limit = 0; {self.model.schema}"
        )
        yield from ()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        self.enter_process()
        if self._only_reads and self.is_rebuilding:
            self._allow_writes()
        if self._inherited_log and self._inherited_log != _inode_of(f"{self._opened[1]}-wal") and not self._only_reads:
            raise InvalidTable(
                f"read model '{self.name}' cannot write, because the process that forked this one has closed its"
                " database; create and run the model after the fork"
            )
        if not self._only_reads:
            self._ensure_set_up(may_wait=False)
        with self._unless_locked():
            self.model.database.execute("BEGIN" if self._only_reads else "BEGIN IMMEDIATE")
        try:
            yield self.model.database
            self.model.database.commit()
        finally:
            self.model.database.rollback()
        if self._must_scrub and not self._only_reads:
            # If a reader or an unfinished query still uses the log, the next transaction tries again.
            with suppress(Locked, self.model.database.OperationalError), self._unless_locked():
                self._must_scrub = bool(self._pragma_value("wal_checkpoint(TRUNCATE)"))

    # ---- tables ----

    def _columns(self, table: str) -> Statement:
        return "SELECT lower(name) FROM pragma_table_xinfo(?)", (bare(table),)

    def _check_tables(self) -> Script[None]:
        """Before calling the tables lost, look into the files that `schema` is about to attach."""
        with suppress(LostTables):
            return (yield from super()._check_tables())
        with ExitStack() as attached:
            for statement, name in ATTACH.findall(COMMENT.sub(" ", self.model.schema)):
                yield statement, ()
                attached.callback(self.model.database.execute, f"DETACH {name}")
            yield from super()._check_tables()

    def _references(self, table: str) -> Statement:
        return REFERENCES, (bare(table),)

    def _shared_keys(self, table: str) -> Statement:
        """No pragma reports a column's collation, but a UNION uses it."""
        names = f"SELECT stream FROM {table} WHERE 0 UNION SELECT 'a' UNION SELECT 'A' UNION SELECT 'a '"
        select = f"SELECT * FROM ({SHARED_KEYS}) UNION SELECT '' WHERE (SELECT count(*) FROM ({names})) < 3"
        return select, (bare(table),)

    def _blind_spot(self, table: str) -> Script[str | None]:
        for name, definition, _ in (yield FULL_TEXT, ()):
            if bare(name) == bare(table) and (content := CONTENT.search(definition)) and not content[1]:
                return (
                    f"read model '{self.name}' cannot find the rows of the contentless table {table}; remove the"
                    " option content='', or define forget() and reset()"
                )
        return None

    def _delete(self, where: str, *values: Any) -> Script[None]:
        # An index with external content needs the rows that it forgets, and must not forget them twice.
        indexes = {bare(name): has_trigger for name, sql, has_trigger in (yield FULL_TEXT, ()) if CONTENT.search(sql)}
        tables = [table for table in self.model.tables if not indexes.get(bare(table))]
        queue = sorted(tables, key=lambda table: bare(table) not in indexes)
        for turn, table in enumerate(queue):
            if turn == len(tables) ** 2:  # no order works, so the commit decides
                yield "PRAGMA defer_foreign_keys = ON", ()
            try:
                yield f"DELETE FROM {table} WHERE {where}", values
            except Exception as error:
                if violated_key(error) != "foreign" or turn >= len(tables) ** 2:
                    raise
                queue.append(table)

    def count_violations(self) -> Script[int]:
        count = 0
        for table in self.model.tables:
            count += (yield "SELECT count(*) FROM pragma_foreign_key_check(?)", (bare(table),))[0][0]
        return count

    def purge(self) -> Script[None]:
        self._must_scrub = True
        if (yield self._columns("sqlite_stat4")):  # ANALYZE copies index entries there
            for table in (*self.model.tables, *self._created_tables()):
                yield "DELETE FROM sqlite_stat4 WHERE lower(tbl) = ?", (bare(table),)
        for name, _, _ in (yield FULL_TEXT, ()):  # such an index keeps deleted words until it is merged
            try:
                yield f"SELECT 1 FROM {quoted(name)} LIMIT 0", ()
            except self.model.database.OperationalError:
                continue  # it needs an extension that this connection lacks, so the model cannot have written it
            yield f"INSERT INTO {quoted(name)} ({quoted(name)}) VALUES ('optimize')", ()
