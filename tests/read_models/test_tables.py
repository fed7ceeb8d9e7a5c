"""What read models that define only apply() require of their tables, and what an erasure leaves in them."""

import json
import os
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from contextlib import closing

import psycopg
from faults import CLIENT, HERE, PATIENCE_S, Server, annal

PYTHON = [sys.executable, os.path.join(HERE, "statements.py")]
TYPESCRIPT = ["node", os.path.join(HERE, "statements.js")]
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


class Tables:
    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(annal.testing.node()) + f"?timeout_ms={PATIENCE_S}000"
        cls.store = cls.enterClassContext(annal.connect(cls.url))

    def setUp(self):
        self.name = f"t{uuid.uuid4().hex}"
        self.open_database()
        self.addCleanup(self.database.close)

    def start(self, schema=SCHEMA, tables=("notes", "joined"), statements=STATEMENTS, **options):
        settings = {"url": self.url, "target": self.target, "name": self.name}
        settings |= {"schema": schema, "tables": tables, "statements": statements}
        environment = {**os.environ, "PYTHONPATH": CLIENT}
        worker = self.enterContext(subprocess.Popen([*self.worker, json.dumps(settings)], env=environment, **options))
        self.addCleanup(worker.kill)
        return worker

    def append(self, text, stream=1):
        event = annal.new(f"{self.name}-{stream}", "Noted", {"text": text}, self.name, metadata={"by": "Ada"})
        return self.store.append(event).position

    def catch_up(self):
        self.store.checkpoint_wait(self.name, self.append("", stream=2), timeout=PATIENCE_S)

    def erase_parts(self, positions):
        self.store.erase(positions=[positions[0], positions[4]], fields=["metadata"])
        self.store.erase(positions=[positions[1]], fields=["data"], replacement={"text": "X"})
        self.store.erase(positions=[positions[2]], fields=["data"])
        self.store.erase(positions=[positions[3]], fields=["tags"])
        self.append("f")

    def assert_replayed(self):
        self.catch_up()
        for table, expected in (("notes", list("aXef")), ("joined", ["aXef"])):
            rows = self.database.execute(f"SELECT text FROM {table} WHERE text <> '' ORDER BY position")
            self.assertEqual([text for (text,) in rows], expected)

    def test_a_running_model_keeps_what_erasures_leave(self):
        positions = [self.append(text) for text in "abcde"]
        self.start()
        self.catch_up()
        self.erase_parts(positions)
        self.assert_replayed()

    def test_a_new_model_gets_what_erasures_have_left(self):
        self.erase_parts([self.append(text) for text in "abcde"])
        self.start()
        self.assert_replayed()

    def test_an_erasure_replaces_a_row_that_later_rows_reference(self):
        schema = """
        CREATE TABLE IF NOT EXISTS firsts (position integer, stream text PRIMARY KEY, version integer, text text);
        CREATE TABLE IF NOT EXISTS notes (position integer, stream text REFERENCES firsts, version integer, text text);
        """
        if isinstance(self.database, sqlite3.Connection):
            schema = f"PRAGMA foreign_keys = ON; {schema}"
        statements = ["INSERT INTO firsts VALUES ? ON CONFLICT DO NOTHING", "INSERT INTO notes VALUES ?"]
        positions = [self.append(text) for text in "ab"]
        self.start(schema, ["notes", "firsts"], statements)
        self.catch_up()
        self.store.erase(positions=positions[:1], fields=["data"], replacement={"text": "X"})
        self.catch_up()
        self.assertEqual(self.database.execute("SELECT text FROM firsts WHERE text <> ''").fetchall(), [("X",)])

    def assert_stops(self, pattern, **settings):
        worker = self.start(**settings, stderr=subprocess.PIPE, text=True)
        self.assertRegex(worker.communicate(timeout=PATIENCE_S)[1], pattern)
        self.assertEqual(worker.returncode, 1)

    def test_a_missing_column_stops_the_model_at_its_start(self):
        self.assert_stops("table notes .* position, stream and version", schema=SCHEMA.replace("position", "place"))

    def test_a_missing_table_stops_the_model_at_its_start(self):
        self.assert_stops("table absent .* must exist", tables=["notes", "joined", "absent"])

    def test_an_unlisted_table_is_rejected(self):
        self.assert_stops("table joined .* not in `tables`", tables=["notes"])


class PythonSqliteTest(Tables, unittest.TestCase):
    worker = PYTHON

    def open_database(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.target = os.path.join(self.directory, "model.db")
        self.database = sqlite3.connect(self.target, timeout=PATIENCE_S)

    def files_contain(self, text):
        # Closing a database file in this process would release the reader's locks.
        return subprocess.run(["grep", "-rq", text, self.directory], check=False).returncode == 0

    def test_erased_text_leaves_the_files_once_a_reader_has_finished(self):
        self.database.execute("PRAGMA journal_mode = wal")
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
        self.database.execute("PRAGMA journal_mode = wal")
        position = self.append("confidential" * 1000)
        query = "WITH RECURSIVE n AS (SELECT 1 UNION ALL SELECT 1 FROM n LIMIT 1000) SELECT * FROM n, notes"
        event = annal.new(f"{self.name}-3", "Noted", {"text": "", "query": query}, self.name)
        self.start()
        self.store.checkpoint_wait(self.name, self.store.append(event).position, timeout=PATIENCE_S)
        self.store.erase(positions=[position])
        self.catch_up()
        self.await_scrub()

    def await_scrub(self):
        deadline = time.monotonic() + PATIENCE_S
        while self.files_contain("confidential"):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)


class PythonPostgresTest(Tables, unittest.TestCase):
    worker = PYTHON

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.server = cls.enterClassContext(closing(Server()))

    def open_database(self):
        self.target = self.server.create(self.name)
        self.database = psycopg.connect(self.target, autocommit=True)


class TypeScriptSqliteTest(PythonSqliteTest):
    worker = TYPESCRIPT


class TypeScriptPostgresTest(PythonPostgresTest):
    worker = TYPESCRIPT


if __name__ == "__main__":
    unittest.main()
