"""Read models in a database that they share with an application, and the errors that "skip" gets past."""

import subprocess
import unittest

from surroundings import PATIENCE_S, wait_for
from test_tables import SCHEMA, STATEMENTS, Case, servers, setUpModule  # noqa: F401

import annal

NOTES = {"schema": SCHEMA.split(";")[1], "tables": ["notes"], "statements": STATEMENTS[:1]}
LIKES = "CREATE TABLE likes (stream text REFERENCES joined ON DELETE {}); INSERT INTO likes SELECT stream FROM joined"


def with_text(expression):
    """Returns the settings of a model that evaluates an expression after it has inserted an event's row."""
    return {**NOTES, "statements": [STATEMENTS[0], f"SELECT {expression} FROM notes"]}


def in_schema(name):
    schema = f"CREATE SCHEMA IF NOT EXISTS {name};" + NOTES["schema"].replace('"notes"', f"{name}.notes")
    return {"schema": schema, "tables": [f"{name}.notes"], "statements": [f"INSERT INTO {name}.notes VALUES ?"]}


class Sharing:
    def run_script(self, script):
        for statement in script.split(";"):
            self.database.execute(statement)

    def assert_likes(self, count):
        self.assertEqual(self.database.execute("SELECT count(stream) FROM likes").fetchone()[0], count)

    def test_a_foreign_key_that_would_change_another_table_is_warned_of(self):
        self.run_script(SCHEMA.split(";")[2])
        for action in ("CASCADE", "SET NULL"):
            self.run_script("DROP TABLE IF EXISTS likes;" + LIKES.format(action))
            self.assert_warns("foreign key of table likes would change")

    def test_a_foreign_key_that_is_added_later_loses_no_row(self):
        position = self.append("a")
        worker = self.start(stderr=subprocess.PIPE)
        self.catch_up()
        self.run_script(LIKES.format("CASCADE"))
        self.store.erase(positions=[position], fields=["metadata"])
        self.assertIn("foreign key of table likes", worker.communicate(timeout=PATIENCE_S)[1])
        self.assert_likes(2)

    def test_a_model_with_its_own_forget_runs_but_its_rebuild_loses_no_row(self):
        self.run_script(SCHEMA.split(";")[2] + ";" + LIKES.format("CASCADE"))
        self.start(forgets=True)
        self.catch_up()
        self.database.execute("INSERT INTO likes SELECT stream FROM joined")
        self.assert_stops("foreign key of table likes", forgets=True, rebuild=True)
        self.assert_likes(1)

    def test_a_second_model_gets_a_table_only_once_the_first_is_retired(self):
        self.append("a")
        self.run_release()
        second = NOTES | {"name": f"{self.name}x", "query": {"tags": self.name}}
        self.assert_stops(f"table notes .* also belongs to read model '{self.name}'", **second)
        self.assertEqual(self.texts("notes"), ["a"])
        self.database.execute(f"DELETE FROM annal_bookmarks WHERE name = '{self.name}'")
        self.assertEqual(self.start(**second, rebuild=True).wait(PATIENCE_S), 0)

    def test_a_second_model_of_other_streams_can_use_a_table_but_not_empty_it(self):
        name = f"{self.name}x"
        second = NOTES | {"name": name, "query": {"categories": name}}
        self.append("a")
        self.run_release(query={"categories": self.name})
        self.start(**second)
        appended = self.store.append([annal.new(f"{name}-1", "Noted", {"text": text}) for text in "bc"])
        self.store.checkpoint_wait(name, appended.position, timeout=PATIENCE_S)
        self.store.stream_delete(f"{self.name}-1")
        self.store.stream_truncate(f"{name}-1", 2)
        self.store.checkpoint_wait(name, self.append(""), timeout=PATIENCE_S)
        self.assert_stops("also belongs", **second, rebuild=True)
        self.assertEqual(self.texts("notes"), ["a", "c"])

    def test_a_lost_bookmark_applies_no_event_twice(self):
        self.append("a")
        self.run_release()
        self.database.execute("DELETE FROM annal_bookmarks")
        self.assert_stops("has no bookmark, but")
        self.assertEqual(self.start(rebuild=True).wait(PATIENCE_S), 0)
        self.run_release()
        self.assertEqual(self.texts("joined"), ["a"])

    def test_a_lost_bookmark_is_noticed_if_only_late_events_have_rows(self):
        self.store.append([annal.new(f"{self.name}-0", "Noted", {"text": ""}) for _ in range(600)])
        self.append("a")
        insert = "WITH e (p, s, v, t) AS (VALUES ?) INSERT INTO notes SELECT * FROM e WHERE t <> ''"
        self.run_release(**NOTES | {"statements": [insert]})
        self.database.execute("DELETE FROM annal_bookmarks")
        self.assert_stops("has no bookmark, but", **NOTES | {"statements": [insert]})

    def test_an_initial_row_counts_each_event_once_at_a_first_start_and_after_a_lost_bookmark(self):
        insert = f"INSERT INTO joined VALUES (0, '{self.name}-1', 0, '>') ON CONFLICT DO NOTHING"
        settings = {"schema": f"{SCHEMA} {insert}", "query": {"streams": f"{self.name}-1"}}
        self.append("a")
        for _ in range(2):
            self.run_release(**settings, statements=STATEMENTS[1:])
            self.assertEqual(self.texts("joined"), [">a"])
            self.database.execute("DELETE FROM annal_bookmarks")
        self.database.execute(f"INSERT INTO notes VALUES (0, '{self.name}-1', 0, 'by an operator')")
        self.assert_stops("has no bookmark, but", **settings)
        self.assertEqual(self.texts("notes"), ["by an operator"])

    def test_a_model_with_its_own_forget_stops_at_rows_without_a_bookmark(self):
        self.append("a")
        self.run_release(forgets=True)
        self.database.execute("DELETE FROM annal_bookmarks")
        self.assert_stops("has no bookmark, but", forgets=True)

    def truncate_revisions(self, columns, select):
        """The events 3 and 4 write a row each, and only the events before them are truncated."""
        for text in ("", "", "1", "2"):
            self.append(text)
        columns += "stream text, version integer, PRIMARY KEY (stream, version)"
        schema = f"CREATE TABLE IF NOT EXISTS notes ({columns})"
        insert = f"WITH e (p, s, v, t) AS (VALUES ?) INSERT INTO notes SELECT {select}s, v - 2 FROM e WHERE t <> ''"
        self.start(schema, ["notes"], [insert], policy="stop", plan="replay")
        self.catch_up()
        self.store.stream_truncate(f"{self.name}-1", 3)
        self.catch_up()
        self.assertEqual(self.database.execute("SELECT version FROM notes ORDER BY 1").fetchall(), [(1,), (2,)])

    def test_a_version_of_the_application_is_not_taken_for_that_of_the_event(self):
        self.truncate_revisions("", "")

    def test_a_version_of_the_application_is_recognized_beside_a_position(self):
        self.truncate_revisions("position integer, ", "p, ")

    def test_a_truncation_applies_nothing_again_with_one_row_per_event(self):
        for text in "abc":
            self.append(text)
        self.start(**NOTES | {"schema": NOTES["schema"].replace("position integer", "position bigint PRIMARY KEY")})
        self.catch_up()
        self.database.execute("UPDATE notes SET text = upper(text)")
        self.store.stream_truncate(f"{self.name}-1", 2)
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["B", "C"])

    def test_an_event_that_violates_a_deferred_constraint_is_skipped_also_in_a_replay(self):
        self.run_script("CREATE TABLE known (text text PRIMARY KEY); INSERT INTO known VALUES (''), ('a'), ('c')")
        positions = [self.append(text) for text in "abc"]
        key = "text text REFERENCES known DEFERRABLE INITIALLY DEFERRED"
        self.start(**NOTES | {"schema": NOTES["schema"].replace("text text", key)})
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a", "c"])
        self.store.erase(positions=positions[:1])
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["c"])


class SqliteSkipping:
    def test_an_event_with_malformed_json_is_skipped(self):
        for text in ("1", "{", "2"):
            self.append(text)
        self.start(**with_text("max(json(nullif(text, '')))"))
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["1", "2"])


class PythonRows:
    def test_apply_can_set_a_row_factory(self):
        positions = [self.append(text) for text in "ab"]
        self.start(dict_rows=True, policy="stop")
        self.catch_up()
        self.store.erase(positions=positions[:1])
        self.catch_up()
        self.assertEqual(self.texts("joined"), ["b"])


class PostgresOperations:
    is_postgres = True

    def count(self, source):
        return self.database.execute(f"SELECT count(*) FROM {source}").fetchone()[0]

    def test_row_level_security_must_show_every_row(self):
        self.surroundings.provide(f"{SCHEMA} ALTER TABLE notes ENABLE ROW LEVEL SECURITY")
        self.database.execute("CREATE POLICY tenant ON notes USING (text = current_setting('app.tenant', true))")
        self.assert_warns("row-level security .* table notes", target=self.surroundings.target)
        self.database.execute("CREATE POLICY model ON notes TO worker USING (true)")
        position = self.append("a")
        worker = self.start(target=self.surroundings.target, stderr=subprocess.PIPE)
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])
        self.database.execute("CREATE POLICY keep ON notes AS RESTRICTIVE FOR DELETE USING (false)")
        self.store.erase(positions=[position])
        self.assertIn("row-level security", worker.communicate(timeout=PATIENCE_S)[1])

    def test_an_unlogged_table_needs_an_unlogged_bookmark(self):
        unlogged = NOTES | {"schema": NOTES["schema"].replace("TABLE", "UNLOGGED TABLE")}
        self.assert_stops("table notes .* is unlogged", **unlogged, forgets=True)
        self.database.execute("ALTER TABLE annal_bookmarks SET UNLOGGED")
        self.start(**unlogged)
        self.catch_up()

    def test_nested_partitions_are_found_without_the_functions_of_postgresql_12(self):
        self.database.execute("""
        ALTER FUNCTION pg_partition_tree RENAME TO hidden_tree;
        ALTER FUNCTION pg_partition_ancestors RENAME TO hidden_ancestors;
        CREATE TABLE notes (stream text) PARTITION BY LIST (stream);
        CREATE TABLE branch PARTITION OF notes DEFAULT PARTITION BY LIST (stream);
        CREATE UNLOGGED TABLE leaf PARTITION OF branch DEFAULT""")
        self.assert_stops("table leaf .* is unlogged", schema="", tables=["notes"], plan="replay")

    def test_a_deletion_does_not_scan_a_table_that_has_an_index(self):
        """The event that is applied again records how many rows its transaction has scanned."""
        self.database.execute(f"{SCHEMA} CREATE INDEX ON notes (stream); CREATE TABLE scans (size bigint)")
        record = "INSERT INTO scans SELECT seq_tup_read FROM pg_stat_xact_user_tables WHERE relname = 'notes'"
        for text in "ab":
            self.append(text)
        self.start(**NOTES | {"statements": [STATEMENTS[0], record]}, plan="replay")
        self.catch_up()
        streams = f"SELECT '{self.name}-' || n / 200 FROM generate_series(1, 10000) AS n"
        self.database.execute(f"INSERT INTO notes (stream) {streams}; ANALYZE notes")
        self.store.stream_truncate(f"{self.name}-1", 2)
        self.catch_up()
        self.assertEqual([self.texts("notes"), self.count("scans WHERE size > 1000")], [["b"], 0])

    def test_a_foreign_key_of_a_namesake_in_another_schema_is_warned_of(self):
        self.database.execute(f"{SCHEMA} CREATE SCHEMA app; {LIKES.format('CASCADE').replace('likes', 'app.notes')}")
        self.assert_warns("foreign key of table app.notes would change")

    def test_a_namesake_in_another_schema_is_a_new_table(self):
        self.append("a")
        self.run_release(**in_schema("blue"))
        self.database.execute(in_schema("green")["schema"])
        self.assert_stops("without its table green.notes", **in_schema("green"))

    def test_a_namesake_on_another_search_path_is_not_shared(self):
        self.run_release(**NOTES)
        self.database.execute(f"CREATE SCHEMA tenant; ALTER DATABASE {self.name} SET search_path = tenant, public")
        self.name += "x"
        self.run_release(**NOTES)

    def test_a_read_only_session_is_replaced(self):
        admin = servers["postgres"].admin
        admin.execute(f"ALTER DATABASE {self.name} SET default_transaction_read_only = on")
        worker = self.start(policy="retry", stderr=subprocess.PIPE)
        next(line for line in worker.stderr if "attempt 1:" in line)
        admin.execute(f"ALTER DATABASE {self.name} RESET default_transaction_read_only")
        self.catch_up()

    def test_a_start_during_a_long_query_does_not_block_other_queries(self):
        schema = f"{SCHEMA} CREATE OR REPLACE VIEW seen AS SELECT * FROM notes"
        self.database.execute(f"{schema}; SET statement_timeout = '{PATIENCE_S}s'")
        with self.surroundings.reader("seen"):
            self.start(schema, policy="stop")
            wait_for(lambda: self.count("pg_locks WHERE NOT granted"))
            self.assertEqual(self.count("seen"), 0)
        self.catch_up()

    def start_beside_a_slow_schema(self, slow, schema):
        """The other model's schema runs `slow`, and then waits until the table `go` has a row."""
        self.database.execute("CREATE TABLE go ()")
        wait = "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM go) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$"
        self.start(f"{slow}; {wait}", ["other"], name=f"{self.name}x", forgets=True)
        wait_for(lambda: self.count(f"pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = '{self.name}'"))
        self.start(schema, policy="stop")

    def test_a_slow_schema_does_not_delay_another_model(self):
        self.start_beside_a_slow_schema("CREATE TABLE IF NOT EXISTS other ()", SCHEMA)
        self.catch_up()
        self.database.execute("INSERT INTO go DEFAULT VALUES")

    def test_two_models_can_create_the_same_object_at_once(self):
        shared = "CREATE SCHEMA IF NOT EXISTS shared"
        self.start_beside_a_slow_schema(shared, SCHEMA + shared)
        wait_for(lambda: self.count("pg_locks WHERE NOT granted"))
        self.database.execute("INSERT INTO go DEFAULT VALUES")
        self.catch_up()

    def append_value(self, text, sql, value):
        self.store.append(annal.new(f"{self.name}-1", "Noted", {"text": text, "sql": sql, "value": value}, self.name))

    def test_a_value_of_the_wrong_type_does_not_hold_up_the_model(self):
        """pg sends values without a type, so the database accepts them as text."""
        self.append_value("a", "DELETE FROM notes WHERE text = ?", 4711)
        self.append_value("b", "SELECT lower(?)", 4711)
        self.append("c")
        self.start()
        self.catch_up()
        self.assertEqual(self.texts("notes"), list("abc" if self.driver == "pg" else "c"))

    def test_a_value_with_a_syntax_error_is_skipped(self):
        self.database.execute("CREATE EXTENSION ltree; CREATE EXTENSION hstore")
        for kind in ("ltree", "ltxtquery", "hstore", "tsvector", "tsquery", "jsonpath"):
            self.append_value(kind, f"SELECT ?::{kind}", "one 'two")
        self.append("a")
        self.start()
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])

    def test_no_event_is_skipped_while_the_types_of_two_columns_differ(self):
        self.database.execute("CREATE TABLE pairs (one text, other integer)")
        self.append_value("a", "SELECT FROM pairs WHERE one = other AND one = ?", "x")
        worker = self.start(stderr=subprocess.PIPE)
        next(line for line in worker.stderr if "attempt 2:" in line)
        self.database.execute("ALTER TABLE pairs ALTER other TYPE text")
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])

    def test_no_event_is_skipped_while_a_function_is_missing(self):
        self.append("a")
        worker = self.start(**with_text("shout(text)"), stderr=subprocess.PIPE)
        next(line for line in worker.stderr if "attempt 3:" in line)
        self.database.execute("CREATE FUNCTION shout(text) RETURNS text LANGUAGE sql AS 'SELECT upper($1)'")
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])


class PythonSqliteTest(Sharing, PythonRows, SqliteSkipping, Case):
    driver = "python"


class PythonPostgresTest(Sharing, PythonRows, PostgresOperations, Case):
    driver = "python"


class LibsqlTest(Sharing, SqliteSkipping, Case):
    driver = "libsql"


class BetterSqliteTest(SqliteSkipping, Case):
    driver = "better-sqlite3"


class NodeSqliteTest(SqliteSkipping, Case):
    driver = "node:sqlite"


class PgTest(Sharing, PostgresOperations, Case):
    driver = "pg"


if __name__ == "__main__":
    unittest.main()
