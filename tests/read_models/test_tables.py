"""What read models that define only apply() require of their tables, and what an erasure leaves in them."""

import asyncio
import contextlib
import functools
import json
import os
import pathlib
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import threading
import unittest
import uuid
from unittest import mock

import psycopg
from surroundings import PATIENCE_S, Postgres, PostgresServer, Sqlite, start_worker, wait_for

import annal
import annal.testing

SCHEMA = """
-- CREATE TABLE IF NOT EXISTS unused (text text);
CREATE TABLE IF NOT EXISTS "notes" (position integer, stream text, version integer, text text);
CREATE TABLE IF NOT EXISTS joined(position integer, stream text PRIMARY KEY, version integer, text text);
"""
STATEMENTS = [
    "INSERT INTO notes VALUES ?",
    "INSERT INTO joined VALUES ? ON CONFLICT (stream) DO UPDATE"
    " SET position = excluded.position, version = excluded.version, text = joined.text || excluded.text",
]
FAMILY = """
CREATE TABLE IF NOT EXISTS firsts (position integer, stream text, version integer, text text PRIMARY KEY);
CREATE TABLE IF NOT EXISTS notes (position integer, stream text, version integer, text text REFERENCES firsts);
"""
FAMILY_STATEMENTS = ["INSERT INTO firsts VALUES ? ON CONFLICT DO NOTHING", "INSERT INTO notes VALUES ?"]
WITHOUT_JOINED = {"schema": SCHEMA.split(";")[1], "tables": ["notes"], "statements": STATEMENTS[:1]}
LOGINS = "CREATE TABLE IF NOT EXISTS logins (position integer, stream text PRIMARY KEY, version integer, text text{});"
LOGIN_STATEMENTS = ["INSERT INTO logins VALUES ? ON CONFLICT (stream) DO UPDATE SET text = excluded.text"]
SEARCH = "CREATE VIRTUAL TABLE IF NOT EXISTS search USING fts5(position, stream, version, text{});"
TRIGGERS = """
CREATE TRIGGER IF NOT EXISTS added AFTER INSERT ON notes BEGIN
    INSERT INTO search (rowid, text) VALUES (new.rowid, new.text);
END;
CREATE TRIGGER IF NOT EXISTS removed AFTER DELETE ON notes BEGIN
    INSERT INTO search (search, rowid, text) VALUES ('delete', old.rowid, old.text);
END;
"""
servers = {}


def setUpModule():
    servers["annal"] = unittest.enterModuleContext(annal.testing.node()) + f"?timeout_ms={PATIENCE_S}000"
    servers["postgres"] = unittest.enterModuleContext(PostgresServer())


class Case(unittest.TestCase):
    is_postgres = False

    def setUp(self):
        self.name = f"t{uuid.uuid4().hex}"
        self.store = self.enterContext(annal.connect(servers["annal"]))
        surroundings = Postgres(servers["postgres"], self.name, "LATIN1") if self.is_postgres else Sqlite()
        self.surroundings = self.enterContext(surroundings)
        self.database = surroundings.owner

    def start(self, schema=SCHEMA, tables=("notes", "joined"), statements=STATEMENTS, stderr=None, **more):
        """A PostgreSQL model connects as the owner, unless the test names another target."""
        target = self.surroundings.direct if self.is_postgres else self.surroundings.target
        schema = "PRAGMA foreign_keys = ON;" * (not self.is_postgres) + schema
        settings = {"url": servers["annal"], "target": target, "name": self.name, "driver": self.driver}
        settings |= {"schema": schema, "tables": tables, "statements": statements}
        settings |= {"policy": "skip", "rebuild": False, "pauses": None}
        settings |= {"plan": None if more.get("forgets") else "rows", **more}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE} if settings["rebuild"] == "twice" else {}
        worker = start_worker(self.driver, "statements", json.dumps(settings), stderr=stderr, text=True, **pipes)
        self.addCleanup(self.enterContext(worker).kill)
        return worker

    def assert_stops(self, pattern, **settings):
        worker = self.start(**settings, stderr=subprocess.PIPE)
        self.assertRegex(worker.communicate(timeout=PATIENCE_S)[1], pattern)
        self.assertEqual(worker.returncode, 1)

    def assert_warns(self, pattern, **settings):
        self.assertRegex(self.run_release(**settings, stderr=subprocess.PIPE), pattern)

    def texts(self, table):
        return [
            text for (text,) in self.database.execute(f"SELECT text FROM {table} WHERE text <> '' ORDER BY position")
        ]

    def append(self, text, stream=1):
        event = annal.new(f"{self.name}-{stream}", "Noted", {"text": text}, self.name, metadata={"by": "Ada"})
        return self.store.append(event).position

    def catch_up(self):
        self.store.checkpoint_wait(self.name, self.append("", stream=2), timeout=PATIENCE_S)

    def run_release(self, **settings):
        worker = self.start(**settings)
        self.store.checkpoint_wait(self.name, self.store.append(annal.new("Other-1", "T")).position, timeout=PATIENCE_S)
        worker.terminate()
        return worker.communicate(timeout=PATIENCE_S)[1]


class Tables:
    def erase_parts(self, positions):
        self.store.erase(positions=[positions[0], positions[4]], fields=["metadata"])
        self.store.erase(positions=[positions[1]], fields=["data"], replacement={"text": "X"})
        self.store.erase(positions=[positions[2]], fields=["data"])
        self.store.erase(positions=[positions[3]], fields=["tags"])
        self.append("f")

    def assert_replayed(self):
        self.catch_up()
        self.assertEqual([self.texts("notes"), self.texts("joined")], [list("aXef"), ["aXef"]])

    def test_a_running_model_keeps_what_erasures_leave(self):
        positions = [self.append(text) for text in "abcde"]
        self.start()
        self.catch_up()
        self.erase_parts(positions)
        self.assert_replayed()

    def test_a_running_model_follows_a_mask(self):
        positions = [self.append(text) for text in "abc"]
        self.start()
        self.catch_up()
        self.store.erase(positions=positions[1:2], mask={"data.text": "X"})
        self.catch_up()
        self.assertEqual([self.texts("notes"), self.texts("joined")], [list("aXc"), ["aXc"]])

    def test_waiting_masks_replay_a_stream_only_once(self):
        self.database.execute("CREATE TABLE calls (position integer, stream text, version integer, text text)")
        settings = {"statements": [*STATEMENTS, "INSERT INTO calls VALUES ?"]}
        positions = [self.append(text) for text in "abcd"]
        self.run_release(**settings)
        for position in positions[:3]:
            self.store.erase(positions=[position], mask={"data.text": "X"})
        self.start(**settings)
        self.catch_up()
        self.assertEqual([self.texts("joined"), len(self.texts("calls"))], [["XXXd"], 8])
        self.store.erase(positions=positions[3:], mask={"data.text": "Y"})
        self.catch_up()
        self.assertEqual(self.texts("joined"), ["XXXY"])

    def test_a_new_model_gets_what_erasures_have_left(self):
        self.erase_parts([self.append(text) for text in "abcde"])
        self.start()
        self.assert_replayed()

    def test_an_erasure_replaces_a_row_that_later_rows_reference(self):
        schema = """
        CREATE TABLE IF NOT EXISTS firsts (position integer, stream text PRIMARY KEY, version integer, text text);
        CREATE TABLE IF NOT EXISTS notes (position integer, stream text REFERENCES firsts, version integer, text text);
        """
        positions = [self.append(text) for text in "ab"]
        self.start(schema, ["notes", "firsts"], FAMILY_STATEMENTS)
        self.catch_up()
        self.store.erase(positions=positions[:1], fields=["data"], replacement={"text": "X"})
        self.catch_up()
        self.assertEqual(self.database.execute("SELECT text FROM firsts WHERE text <> ''").fetchall(), [("X",)])

    def test_an_erasure_can_span_more_streams_than_a_statement_or_a_query(self):
        streams = [f"{self.name}-many{number}" for number in range(1100)]
        events = [annal.new(stream, "Noted", {"text": text}, self.name) for stream in streams for text in "ab"]
        appended = self.store.append(events)
        self.start(statements=STATEMENTS[1:])
        self.catch_up()
        positions = range(appended.first_position, appended.position, 2)
        self.store.erase(positions=positions)
        self.catch_up()
        self.assertEqual(self.texts("joined"), ["b"] * len(streams))

    def assert_login_changes_hands(self, schema, policy="stop"):
        settings = {"schema": schema, "tables": ["logins"], "statements": LOGIN_STATEMENTS, "policy": policy}
        settings["plan"] = "refill"
        positions = [self.append("sam"), self.append("samuel"), self.append("sam", 3), self.append("samuel")]
        self.store.erase(positions=positions[3:])
        worker = self.start(**settings)
        self.catch_up()
        self.store.erase(positions=[self.append("samuel")])
        self.catch_up()
        self.assertEqual(self.texts("logins"), ["samuel", "sam"])
        # A model that lags never receives the event that frees "sam", and learns of the deletion only later.
        worker.terminate()
        worker.wait(PATIENCE_S)
        self.append("sammy", 3)
        self.append("sam", 4)
        self.store.stream_delete(f"{self.name}-3")
        self.start(**settings)
        self.catch_up()
        owners = self.database.execute("SELECT stream FROM logins WHERE text = 'sam'").fetchall()
        self.assertEqual(owners, [(f"{self.name}-4",)])

    def test_a_unique_value_can_pass_to_another_stream(self):
        self.assert_login_changes_hands(LOGINS.format(" UNIQUE"))

    def test_a_value_in_a_unique_expression_can_pass_to_another_stream(self):
        index = "CREATE UNIQUE INDEX IF NOT EXISTS lowered ON logins (lower(text))"
        self.assert_login_changes_hands(LOGINS.format("") + index, policy="skip")

    def test_a_true_collision_stops_the_model(self):
        for stream in (1, 3):
            self.append("sam", stream)
        settings = {"schema": LOGINS.format(" UNIQUE"), "tables": ["logins"], "statements": LOGIN_STATEMENTS}
        self.assert_stops("version 1.*; stopping", **settings, policy="stop")

    def test_keys_that_streams_cannot_share_cause_no_refill(self):
        generated = "serial PRIMARY KEY" if self.is_postgres else "integer PRIMARY KEY AUTOINCREMENT"
        columns = f"position integer UNIQUE, stream text, version integer, text text, id {generated}"
        self.append("a")
        self.append("b", 3)
        statements = ["INSERT INTO notes (position, stream, version, text) VALUES ? ON CONFLICT DO NOTHING"]
        self.start(f"CREATE TABLE IF NOT EXISTS notes ({columns}, UNIQUE (text, stream))", ["notes"], statements)
        self.catch_up()
        self.store.stream_delete(f"{self.name}-1")
        self.catch_up()
        self.assertEqual(self.database.execute("SELECT id, text FROM notes WHERE text <> ''").fetchall(), [(2, "b")])

    def test_a_reference_that_a_refill_would_cascade_to_stops_the_refill(self):
        self.database.execute("CREATE TABLE firsts (stream text, id integer PRIMARY KEY)")
        self.database.execute("CREATE TABLE likes (id integer REFERENCES firsts ON DELETE CASCADE)")
        settings = {"schema": "", "tables": ["firsts"], "statements": [], "plan": "refill"}
        self.append("a")
        self.assert_warns("foreign key of table likes would change", **settings)
        self.database.execute(f"INSERT INTO firsts VALUES ('{self.name}-3', 1)")
        self.database.execute("INSERT INTO likes VALUES (1)")
        self.store.stream_delete(f"{self.name}-1")
        self.assert_stops("foreign key of table likes would change", **settings)
        self.assertEqual(self.database.execute("SELECT id FROM likes").fetchall(), [(1,)])

    def test_a_name_that_needs_quotes_is_explained(self):
        schema = 'CREATE TABLE IF NOT EXISTS "order" (stream text)'
        self.assert_stops("double quotes", schema=schema, tables=["order"], plan="replay")

    def test_a_rebuild_empties_a_parent_table_that_is_listed_first(self):
        self.append("a")
        for rebuild in (False, True):
            worker = self.start(FAMILY, ["firsts", "notes"], FAMILY_STATEMENTS, rebuild=rebuild)
            if not rebuild:
                self.catch_up()
                worker.kill()
        self.assertEqual([worker.wait(PATIENCE_S), self.texts("firsts"), self.texts("notes")], [0, [], []])

    def test_a_reference_to_another_stream_stops_only_the_deletion_that_it_blocks(self):
        settings = {"schema": FAMILY, "tables": ["firsts", "notes"], "statements": FAMILY_STATEMENTS, "policy": "stop"}
        for stream in (1, 3, 4):
            self.append("shared", stream)
        self.run_release(**settings)
        for stream in (4, 1):
            self.store.stream_delete(f"{self.name}-{stream}")
        self.assert_stops("(?i)foreign key constraint", **settings)
        self.assertEqual([self.texts("firsts"), self.texts("notes")], [["shared"], ["shared"] * 2])

    def test_a_reference_from_an_unlisted_table_stops_only_the_deletion_that_it_blocks(self):
        self.append("a")
        self.database.execute(SCHEMA.split(";")[2])
        self.database.execute("CREATE TABLE likes (stream text REFERENCES joined)")
        self.run_release()
        self.database.execute("INSERT INTO likes SELECT stream FROM joined")
        self.store.stream_delete(f"{self.name}-1")
        self.assert_stops("(?i)foreign key constraint", policy="stop")
        self.assertEqual(self.texts("joined"), ["a"])

    def test_dropped_tables_are_created_again_only_by_a_rebuild(self):
        # The waiting instance can load this bookmark while the rebuild is in progress, so it must be a valid one.
        self.append("")
        bookmark = f"{self.store.call('hello', {})['cluster_id']}:1:1"
        self.database.execute(f"INSERT INTO annal_bookmarks (name, value) VALUES ('{self.name}', '{bookmark}')")
        waiting = self.start(stderr=subprocess.PIPE)
        self.assertIn("its table notes does not exist", waiting.stderr.readline())
        self.assertEqual(self.start(rebuild=True).wait(PATIENCE_S), 0)
        self.append("a")
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])

    def test_a_rebuild_creates_a_table_or_bookmark_that_was_lost_since_the_start(self):
        for loss in ("DROP TABLE joined", "DELETE FROM annal_bookmarks", "DROP TABLE annal_bookmarks"):
            with self.subTest(loss):
                worker = self.start(rebuild="twice")
                worker.stdout.readline()
                self.database.execute("INSERT INTO joined (stream, text) VALUES ('Old-1', 'old')")
                self.database.execute(loss)
                worker.communicate(timeout=PATIENCE_S)
                self.assertEqual([worker.returncode, self.texts("joined")], [0, []])

    def test_no_event_is_skipped_during_a_migration(self):
        self.surroundings.provide(SCHEMA)
        worker = self.start(target=self.surroundings.target, stderr=subprocess.PIPE)
        for how in ("rename", "forbid"):
            self.catch_up()
            with self.surroundings.migration(how, "joined"):
                self.append(how)
                next(line for line in worker.stderr if "attempt 1:" in line)
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["rename", "forbid"])

    def test_a_table_that_missed_a_deletion_during_a_rollback_needs_a_rebuild(self):
        self.append("a")
        self.run_release()
        self.store.stream_delete(f"{self.name}-1")
        self.run_release(**WITHOUT_JOINED)
        self.assert_stops("without its table joined")

    def test_a_new_table_is_filled_in_a_rebuild_by_its_own_release(self):
        self.append("a")
        self.run_release(**WITHOUT_JOINED)
        self.assert_stops("without its table joined", policy="retry")
        self.assertEqual(self.start(rebuild=True).wait(PATIENCE_S), 0)
        self.assert_stops("other tables", **WITHOUT_JOINED)
        self.run_release()
        self.assertEqual([self.texts("notes"), self.texts("joined")], [["a"], ["a"]])

    def test_a_dropped_table_is_not_replaced_with_an_empty_one(self):
        self.append("a")
        self.run_release()
        self.database.execute("DROP TABLE joined")
        self.assertIn("its table joined does not exist", self.start(stderr=subprocess.PIPE).stderr.readline())

    def test_a_narrower_query_needs_a_rebuild_only_if_it_leaves_rows_behind(self):
        self.append("a")
        self.run_release()
        self.run_release(query={"tags": self.name, "types": "Noted"})
        self.assert_stops("no longer matches earlier events", query={"tags": self.name, "types": "Other"})

    def test_a_narrower_query_does_not_leave_the_rows_of_a_waiting_removal(self):
        self.store.append(annal.new(f"Retired{self.name}-1", "Noted", {"text": "a"}, tags=self.name))
        self.run_release()
        self.store.stream_delete(f"Retired{self.name}-1")
        self.assert_stops("removed at position", query={"tags": self.name, "categories": self.name})

    def test_a_model_stops_when_an_earlier_event_gains_its_tag(self):
        def add_tags(prefix):
            rule = {"types": [self.name], "field": "data.owner", "prefix": prefix}
            request = {"rules": json.dumps([rule]), "from": first, "until": first}
            self.store.call("tag_add", request, write=True)

        settings = {"query": {"tags": f"owner:{self.name}"}}
        first = self.store.append(annal.new(f"{self.name}-1", self.name, {"text": "a", "owner": self.name})).position
        self.run_release(**settings)
        add_tags("other:")
        worker = self.start(**settings, stderr=subprocess.PIPE)
        self.catch_up()
        add_tags("owner:")
        self.assertIn("have gained a tag", worker.communicate(timeout=PATIENCE_S)[1])
        self.assert_stops("have gained a tag", **settings)
        self.assertEqual(self.start(**settings, rebuild=True).wait(PATIENCE_S), 0)
        self.run_release(**settings)
        self.assertEqual(self.texts("notes"), ["a"])

    def test_an_instance_that_stands_by_runs_its_schema(self):
        self.start()
        self.catch_up()
        self.start(f"{SCHEMA} CREATE VIEW total AS SELECT count(*) FROM notes")
        views = "pg_views WHERE viewname" if self.is_postgres else "sqlite_master WHERE name"
        wait_for(lambda: self.database.execute(f"SELECT 1 FROM {views} = 'total'").fetchall())

    def test_a_missing_column_stops_the_model_at_its_start(self):
        self.assert_stops("table notes .* column stream", schema=SCHEMA.replace("stream", "place"))

    def test_a_missing_table_stops_the_model_at_its_start(self):
        self.assert_stops("table absent .* must exist", tables=["notes", "joined", "absent"])

    def test_an_unlisted_table_is_rejected(self):
        self.assert_stops("table joined .* not in `tables`", tables=["notes"])


class EventLoop:
    def assert_loop_runs(self, hold, schema=SCHEMA):
        """The loop must take 100 turns while the model cannot commit. A loop that waits for the lock takes none."""
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "pauses")
        path.touch()
        self.start(policy="stop", pauses=os.fspath(path), schema=schema)
        self.catch_up()
        with hold:
            position = self.append("a")
            turns = len(path.read_text().split())
            wait_for(lambda: len(path.read_text().split()) > turns + 100)
            self.assertLess(self.store.checkpoint_get(self.name).position, position)
            longest = max(map(float, path.read_text().split()[turns:]))
        print(f"{self.id()}: the longest pause was {longest * 1000:.0f} ms")
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])

    def test_the_event_loop_runs_while_a_migration_locks_the_database(self):
        self.assert_loop_runs(self.surroundings.migration("lock", "notes"))


class SqliteEventLoop(EventLoop):
    def test_the_event_loop_runs_while_a_reader_holds_a_file_that_is_not_in_wal_mode(self):
        self.assert_loop_runs(self.surroundings.reader("notes"), f"PRAGMA journal_mode = DELETE; {SCHEMA}")


class SqliteFiles:
    def files_contain(self, text):
        # Closing a database file in this process would release the reader's locks.
        return subprocess.run(["grep", "-rq", text, self.surroundings.directory], check=False).returncode == 0

    def test_erased_text_leaves_the_files_once_a_reader_has_finished(self):
        position = self.append("confidential" * 1000)
        self.start()
        self.catch_up()
        self.database.execute("BEGIN")
        self.database.execute("SELECT * FROM notes").fetchall()
        self.store.erase(positions=[position])
        self.catch_up()
        self.assertTrue(self.files_contain("confidential"))
        self.database.rollback()
        self.await_scrub()

    def test_an_unfinished_query_in_apply_only_delays_the_scrub(self):
        position = self.append("confidential" * 1000)
        query = "WITH RECURSIVE n AS (SELECT 1 UNION ALL SELECT 1 FROM n LIMIT 1000) SELECT * FROM n, notes"
        event = annal.new(f"{self.name}-3", "Noted", {"text": "", "query": query}, self.name)
        self.start()
        self.store.checkpoint_wait(self.name, self.store.append(event).position, timeout=PATIENCE_S)
        self.store.erase(positions=[position])
        self.catch_up()
        self.await_scrub()

    def assert_erased_word_leaves_the_index(self, **settings):
        positions = [self.append(text) for text in ("confidential", "public")]
        self.start(**settings, policy="stop")
        self.catch_up()
        self.store.erase(positions=positions[:1])
        self.catch_up()
        self.await_scrub()
        self.assertEqual(self.database.execute("SELECT text FROM search('public')").fetchall(), [("public",)])

    def test_an_erased_word_leaves_a_full_text_index(self):
        statements = ["INSERT INTO search VALUES ?"]
        self.assert_erased_word_leaves_the_index(schema=SEARCH.format(""), tables=["search"], statements=statements)

    def test_an_erased_word_leaves_a_full_text_index_that_triggers_maintain(self):
        self.assert_erased_word_leaves_the_index(schema=SCHEMA + SEARCH.format(", content=notes") + TRIGGERS)

    def test_a_contentless_index_stops_a_deletion(self):
        settings = {"schema": SEARCH.format(", content=''"), "tables": ["search"]}
        self.append("a")
        self.assert_warns("contentless table search", **settings, statements=["INSERT INTO search VALUES ?"])
        self.store.stream_delete(f"{self.name}-1")
        self.assert_stops("contentless table search", **settings)

    def test_a_stopped_model_leaves_all_rows_in_one_file_with_its_former_journal_mode(self):
        self.database.close()
        for count, mode in enumerate(["delete", "wal"], 1):
            with self.surroundings.connect() as database:
                database.execute(f"PRAGMA journal_mode = {mode}")
            self.append("a")
            self.run_release()
            copy = shutil.copy(self.surroundings.target, f"{self.surroundings.target}.{mode}")
            with contextlib.closing(sqlite3.connect(copy)) as database:
                self.assertEqual(database.execute("PRAGMA journal_mode").fetchall(), [(mode,)])
                self.assertEqual(database.execute("SELECT count(*) FROM notes").fetchall(), [(count,)])

    def test_other_readers_get_their_turns_while_a_long_query_delays_a_restart(self):
        self.database.close()
        self.run_release()
        # Connections of one process share their locks, so the other reader needs its own process.
        program = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=float(sys.argv[2]))"
        program += ".execute('SELECT * FROM notes')"

        def can_read(seconds):
            command = [sys.executable, "-c", program, self.surroundings.target, str(seconds)]
            return subprocess.run(command, capture_output=True, check=False).returncode == 0

        with self.surroundings.reader("notes"):
            self.start(policy="stop")
            wait_for(lambda: not can_read(0))
            self.assertTrue(can_read(25))  # a commit would wait for 30 seconds
        self.catch_up()

    def test_a_model_in_an_attached_file_restarts_unless_that_file_is_lost(self):
        path = f"{self.surroundings.target}.other"
        schema = f"ATTACH '{path}' AS other;" + SCHEMA.split(";")[1].replace('"notes"', "other.notes")
        settings = {"schema": schema, "tables": ["other.notes"], "statements": STATEMENTS[:1], "policy": "stop"}
        for text in "ab":
            self.append(text)
            self.run_release(**settings)
        with contextlib.closing(sqlite3.connect(path)) as other:
            self.assertEqual(other.execute("SELECT text FROM notes").fetchall(), [("a",), ("b",)])
        os.remove(path)
        worker = self.start(**settings, stderr=subprocess.PIPE)
        self.assertTrue(any("other.notes does not exist" in line for line in worker.stderr))

    def test_instances_with_their_own_file_keep_it_current_and_one_takes_over_the_checkpoint(self):
        own = self.enterContext(Sqlite())

        def await_texts(*texts):
            select = "SELECT text FROM joined WHERE text <> '' ORDER BY position"
            wait_for(lambda: own.owner.execute("SELECT 1 FROM sqlite_master WHERE name = 'joined'").fetchall())
            wait_for(lambda: [text for (text,) in own.owner.execute(select)] == list(texts))

        erased, holder = self.append("a"), self.start()
        self.catch_up()
        others = [self.start(target=own.target, policy="stop") for _ in range(2)]
        await_texts("a")
        for text in "bcd":
            self.append(text)
        self.store.erase(positions=[erased])
        await_texts("bcd")
        self.catch_up()
        self.assertEqual(self.texts("joined"), ["bcd"])
        holder.terminate()
        holder.wait(PATIENCE_S)
        self.append("e", 3)
        self.catch_up()
        await_texts("bcd", "e")
        self.assertEqual([one.poll() for one in others], [None, None])

    def await_scrub(self):
        wait_for(lambda: not self.files_contain("confidential"))


class PostgresRoles:
    is_postgres = True

    def test_a_role_that_cannot_delete_runs_until_a_deletion(self):
        self.surroundings.provide(SCHEMA)
        self.database.execute("REVOKE DELETE ON joined FROM worker")
        self.append("a")
        worker = self.start(target=self.surroundings.target, stderr=subprocess.PIPE)
        self.catch_up()
        self.store.stream_delete(f"{self.name}-1")
        next(line for line in worker.stderr if "permission denied" in line)
        self.surroundings.provide(SCHEMA)
        self.catch_up()
        self.assertEqual(self.texts("joined"), [])

    def test_a_role_that_cannot_create_a_missing_table_is_rejected(self):
        self.assert_stops("table notes .* must exist, and this role cannot", target=self.surroundings.target)

    def test_a_stream_whose_name_the_encoding_lacks_can_be_deleted(self):
        self.store.append(annal.new(f"{self.name}-東京", "Unrelated"))
        self.start(policy="stop")
        self.catch_up()
        self.store.stream_delete(f"{self.name}-東京")
        self.catch_up()


class PostgresTables:
    def test_the_settings_of_schema_hold_after_a_reconnect_and_behind_a_pooler(self):
        settings = "SET TIME ZONE 'Asia/Tokyo'; SELECT set_config('app.tenant', ';a', false); SET search_path = app;"
        schema = f"CREATE SCHEMA IF NOT EXISTS app; {settings} {WITHOUT_JOINED['schema']}"
        record = "UPDATE notes SET text = current_setting('TimeZone') || current_setting('app.tenant') WHERE text = '!'"
        model = WITHOUT_JOINED | {"schema": schema, "statements": [STATEMENTS[0], record], "policy": "retry"}
        self.database.execute("DROP TABLE annal_bookmarks")
        for target in self.surroundings.direct, self.surroundings.target:
            worker = self.start(**model, target=target)
            for _ in range(2):
                self.append("!")
                self.catch_up()
                others = "datname = current_database() AND pid <> pg_backend_pid() AND usename <> 'worker'"
                self.database.execute(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}")
            worker.terminate()
            worker.wait(PATIENCE_S)
            self.database.execute("GRANT USAGE ON SCHEMA app TO worker")
            self.database.execute("GRANT ALL ON ALL TABLES IN SCHEMA app TO worker")
        self.assertEqual(self.texts("app.notes"), ["Asia/Tokyo;a"] * 4)

    def test_a_setting_that_no_transaction_can_repeat_is_rejected(self):
        function = "CREATE FUNCTION f() RETURNS text LANGUAGE sql AS $$ SELECT set_config('a.b', 'c', false) $$"
        block = "DO $$ BEGIN SET timezone = 'UTC'; END $$"
        commented = "DO $$ BEGIN -- for reports\n SET timezone = 'UTC'; END $$"
        dynamic = "DO $$ BEGIN EXECUTE $x$SET timezone = 'UTC'$x$; END $$"
        alter = "DO $$ BEGIN EXECUTE 'ALTER TABLE ' || 'notes' || ' SET (fillfactor = 90)'; END $$"
        self.run_release(schema=SCHEMA + alter)
        for setting in block, commented, dynamic, f"{function}; SELECT f()", "SET default_transaction_read_only = off":
            self.assert_stops("makes a setting", schema=SCHEMA + setting)

    def test_a_value_under_an_exclusion_constraint_can_pass_to_another_stream(self):
        self.assert_login_changes_hands(LOGINS.format(", EXCLUDE (text WITH =)"))

    def test_a_partition_need_not_be_listed_and_its_unique_index_counts(self):
        self.assert_login_changes_hands(
            LOGINS.format("").replace(";", " PARTITION BY LIST (stream);")
            + "CREATE TABLE IF NOT EXISTS rest PARTITION OF logins (UNIQUE (text)) DEFAULT"
        )


class PythonSqliteTest(Tables, SqliteFiles, Case):
    driver = "python"


class PythonPostgresTest(Tables, PostgresTables, PostgresRoles, Case):
    driver = "python"


class AsyncioSqliteTest(SqliteEventLoop, Case):
    driver = "asyncio"


class AsyncioPostgresTest(EventLoop, Case):
    driver, is_postgres = "asyncio", True

    def test_a_blocking_model_with_an_async_method_works_as_in_release_0_4_and_is_warned_of(self):
        applied = []

        class Mixed(annal.PostgresModel):
            schema, tables = "CREATE TABLE IF NOT EXISTS mixed (stream text)", ["mixed"]
            on_removal = "replay"

            async def apply(self, tx, event):
                applied.append(tx.execute("INSERT INTO mixed VALUES (%s) RETURNING stream", [event.stream]).fetchone())

        async def run(model):
            async with annal.AsyncClient(servers["annal"]) as store:
                with self.assertLogs("annal") as logged:
                    store.read_model(self.name, annal.query(streams=self.name), model)
                self.assertIn("AsyncPostgresModel", logged.output[0])
                running = asyncio.create_task(store.run())
                await store.checkpoint_wait(self.name, (await store.append(annal.new(self.name, "T"))).position)
                store.stop()
                await running

        with contextlib.closing(Mixed(self.surroundings.direct)) as model:
            asyncio.run(run(model))
        self.assertEqual(applied, [(self.name,)])

    def test_statements_reach_the_cursor_class_that_instrumentation_has_installed(self):
        statements, connect = [], psycopg.connect

        class Instrumented(psycopg.Cursor):
            def execute(self, query, *rest, **options):
                statements.append(query)
                return super().execute(query, *rest, **options)

        class Seen(annal.PostgresModel):
            schema, tables = "CREATE TABLE IF NOT EXISTS seen (stream text)", ["seen"]
            on_removal = "replay"

            def apply(self, tx, event):
                tx.execute("INSERT INTO seen VALUES (%s)", [event.stream])
                tx.execute(b"SELECT 1")  # OpenTelemetry's SQL commenter can handle only text

        self.enterContext(mock.patch("psycopg.connect", functools.partial(connect, cursor_factory=Instrumented)))
        with contextlib.closing(Seen(self.surroundings.direct)) as model:
            self.store.read_model(self.name, annal.query(streams=self.name), model)
            running = threading.Thread(target=self.store.run)
            running.start()
            self.store.checkpoint_wait(self.name, self.store.append(annal.new(self.name, "T")).position)
            self.store.stop()
            running.join()
        self.assertIn("INSERT INTO seen VALUES (%s)", statements)
        self.assertIn("SELECT 1", statements)

    def test_a_transaction_commits_after_another_was_canceled_during_its_begin(self):
        class Notes(annal.PostgresModel):
            tables = ["notes"]

        def begin_and_cancel(connection):
            connection.execute("BEGIN")
            raise KeyboardInterrupt

        self.surroundings.provide(SCHEMA)
        model = self.enterContext(contextlib.closing(Notes(self.surroundings.target)))
        with mock.patch("psycopg.Connection.transaction", begin_and_cancel), self.assertRaises(KeyboardInterrupt):
            model.transaction().__enter__()
        with model.transaction() as tx, model.transaction():
            number = tx.execute("SELECT pg_current_xact_id()::text").fetchone()[0]
        self.assertEqual(self.database.execute(f"SELECT pg_xact_status('{number}')").fetchone()[0], "committed")

    def test_a_canceled_begin_keeps_the_settings_of_schema_without_running_it_again(self):
        text = "SET application_name = 'notes'; SELECT nextval('runs')"
        state = "SELECT last_value, current_setting('application_name'), pg_current_xact_id()::text FROM runs"

        class Notes(annal.PostgresModel):
            schema, tables = text, ["notes"]

        class AsyncNotes(annal.AsyncPostgresModel):
            schema, tables = text, ["notes"]

        def blocking():
            enter = psycopg.Transaction.__enter__

            def enter_and_cancel(transaction):
                enter(transaction)
                raise KeyboardInterrupt

            with contextlib.closing(Notes(self.surroundings.target)) as model:
                with model.transaction():
                    pass
                with mock.patch("psycopg.Transaction.__enter__", enter_and_cancel):
                    self.assertRaises(KeyboardInterrupt, model.transaction().__enter__)
                with model.transaction() as tx:
                    return tx.execute(state).fetchone()

        async def asynchronous():
            enter = psycopg.AsyncTransaction.__aenter__

            async def enter_and_cancel(transaction):
                await enter(transaction)
                raise asyncio.CancelledError

            model = AsyncNotes(self.surroundings.target)
            try:
                async with model.transaction():
                    pass
                with mock.patch("psycopg.AsyncTransaction.__aenter__", enter_and_cancel):
                    with self.assertRaises(asyncio.CancelledError):
                        await model.transaction().__aenter__()
                async with model.transaction() as tx:
                    return await (await tx.execute(state)).fetchone()
            finally:
                await model.close()

        self.surroundings.provide(SCHEMA)
        self.database.execute("CREATE SEQUENCE runs; GRANT ALL ON runs TO PUBLIC")
        for runs, (*found, number) in enumerate((blocking(), asyncio.run(asynchronous())), 1):
            self.assertEqual(found, [runs, "notes"])
            self.assertEqual(self.database.execute(f"SELECT pg_xact_status('{number}')").fetchone()[0], "committed")

    def test_a_transaction_commits_after_a_signal_has_interrupted_another_before_its_begin(self):
        class Notes(annal.PostgresModel):
            tables = ["notes"]

        def count_and_interrupt(transaction):
            transaction._push_savepoint()
            raise KeyboardInterrupt

        self.surroundings.provide(SCHEMA)
        model = self.enterContext(contextlib.closing(Notes(self.surroundings.target)))
        with mock.patch("psycopg.Transaction.__enter__", count_and_interrupt), self.assertRaises(KeyboardInterrupt):
            model.transaction().__enter__()
        with model.transaction() as tx:
            number = tx.execute("SELECT pg_current_xact_id()::text").fetchone()[0]
        self.assertEqual(self.database.execute(f"SELECT pg_xact_status('{number}')").fetchone()[0], "committed")

    def test_an_asyncio_transaction_commits_after_an_exception_has_interrupted_another_before_its_begin(self):
        class Notes(annal.AsyncPostgresModel):
            tables = ["notes"]

        async def count_and_interrupt(transaction):
            transaction._push_savepoint()
            raise TimeoutError

        async def main():
            model = Notes(self.surroundings.target)
            try:
                with mock.patch("psycopg.AsyncTransaction.__aenter__", count_and_interrupt):
                    with self.assertRaises(TimeoutError):
                        await model.transaction().__aenter__()
                async with model.transaction() as tx:
                    return (await (await tx.execute("SELECT pg_current_xact_id()::text")).fetchone())[0]
            finally:
                await model.close()

        self.surroundings.provide(SCHEMA)
        number = asyncio.run(main())
        self.assertEqual(self.database.execute(f"SELECT pg_xact_status('{number}')").fetchone()[0], "committed")

    def test_a_cancellation_ends_a_wait_for_a_lock(self):
        class Notes(annal.PostgresModel):
            tables, on_removal = ["notes"], "rows"

            def apply(self, tx, event):
                pass

        def is_waiting():
            return self.database.execute("SELECT count(*) FROM pg_locks WHERE NOT granted").fetchone()[0]

        async def work():
            async with annal.AsyncClient(servers["annal"]) as store:
                store.read_model(self.name, annal.query(tags=self.name), model)
                running = asyncio.create_task(store.run())
                await asyncio.to_thread(wait_for, is_waiting)
                running.cancel()
                return await asyncio.wait([running], timeout=PATIENCE_S)

        self.surroundings.provide(SCHEMA)
        model = self.enterContext(contextlib.closing(Notes(self.surroundings.target)))
        with self.surroundings.migration("lock", "notes"):
            self.assertFalse(asyncio.run(work())[1])


class LibsqlTest(Tables, SqliteFiles, SqliteEventLoop, Case):
    driver = "libsql"


class BetterSqliteTest(SqliteFiles, SqliteEventLoop, Case):
    driver = "better-sqlite3"
    test_an_unfinished_query_in_apply_only_delays_the_scrub = None  # this driver cannot write during a query


class NodeSqliteTest(SqliteFiles, SqliteEventLoop, Case):
    driver = "node:sqlite"


class PgTest(Tables, PostgresTables, PostgresRoles, Case):
    driver = "pg"


if __name__ == "__main__":
    unittest.main()
