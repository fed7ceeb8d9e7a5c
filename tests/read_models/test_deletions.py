"""A read model's deletions remove exactly the intended rows, despite triggers, collations and partitions."""

import unittest
import uuid

from surroundings import PATIENCE_S
from test_tables import SCHEMA, STATEMENTS, Case, setUpModule  # noqa: F401

import annal

TABLE = "CREATE TABLE IF NOT EXISTS {} (position integer, stream {}, version integer, text text);"
NOTES = TABLE.format("notes", "text")


class Deletions:
    def on_delete(self, when, body):
        if not self.is_postgres:
            return f"CREATE TRIGGER IF NOT EXISTS removed {when} DELETE ON notes BEGIN {body}; END;"
        return f"""
        CREATE OR REPLACE FUNCTION removed() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN old; END $$;
        CREATE OR REPLACE TRIGGER removed {when} DELETE ON notes FOR EACH ROW EXECUTE FUNCTION removed();"""

    def delete_first_of(self, streams, schema, tables=("notes",), statements=STATEMENTS[:1], plan="rows"):
        """The streams have the texts "a" and "b". The model receives no other event."""
        for stream, text in zip(streams, "ab", strict=True):
            self.store.append(annal.new(stream, "Noted", {"text": text}, self.name))
        worker = self.start(schema, tables, statements, policy="stop", plan=plan)
        self.store.checkpoint_wait(self.name, self.store.position, timeout=PATIENCE_S)
        self.store.stream_delete(streams[0])
        self.store.checkpoint_wait(self.name, self.store.position, timeout=PATIENCE_S)
        self.assertEqual(self.texts("notes"), ["b"])
        return worker

    def assert_case_matters(self, schema, **settings):
        self.delete_first_of([f"{self.name}-a", f"{self.name}-A"], schema, plan="refill", **settings)

    def test_rows_that_a_trigger_writes_during_a_deletion_are_deleted_too(self):
        trigger = self.on_delete("AFTER", "INSERT INTO history VALUES (0, old.stream, 0, old.text)")
        settings = {"schema": NOTES + TABLE.format("history", "text") + trigger, "tables": ["history", "notes"]}
        worker = self.delete_first_of([f"{self.name}-1", f"{self.name}-2"], **settings)
        self.assertEqual(self.texts("history"), [])
        worker.kill()
        self.assertEqual([self.start(**settings, rebuild=True).wait(PATIENCE_S), self.texts("history")], [0, []])

    def test_a_trigger_can_update_a_row_that_is_deleted_too(self):
        schema = TABLE.format("joined", "text PRIMARY KEY") + TABLE.format("notes", "text REFERENCES joined")
        schema += self.on_delete("BEFORE", "UPDATE joined SET version = 0 WHERE stream = old.stream")
        self.delete_first_of([f"{self.name}-1", f"{self.name}-2"], schema, ["joined", "notes"], STATEMENTS[::-1])
        self.assertEqual(self.texts("joined"), ["b"])

    def test_a_trigger_that_keeps_rows_stops_the_model(self):
        self.store.erase(positions=[self.append("a")], fields=["metadata"])
        schema = NOTES + self.on_delete("BEFORE", "RETURN NULL" if self.is_postgres else "SELECT RAISE(IGNORE)")
        self.assert_stops("trigger .* table notes", schema=schema, tables=["notes"], statements=STATEMENTS[:1])

    def test_a_refill_restores_only_the_initial_rows(self):
        schema = NOTES + TABLE.format("joined", "text") + "CREATE UNIQUE INDEX texts ON notes (text);"
        schema += self.on_delete(
            "AFTER", "DELETE FROM joined WHERE 1 = 0; INSERT INTO joined SELECT 0, old.stream, 0, 'x'"
        )
        self.store.append(annal.new("Other-1", "T"))
        schema += """
        CREATE VIEW former AS SELECT 0 AS position, 'Other-1' AS stream, 0 AS version, 'copied' AS text;
        INSERT INTO joined SELECT * FROM former; -- it's a migration; INSERT INTO joined VALUES (0, '', 0, 'comment');
        insert into "joined"(position, text) VALUES (1, 'it''s; -- 5% from here?');
        INSERT INTO joined (position, text) SELECT 2, 'last'
        WHERE NOT EXISTS (SELECT 1 FROM joined WHERE position = 2)"""
        self.delete_first_of([f"{self.name}-1", f"{self.name}-2"], schema, ["notes", "joined"], plan="refill")
        self.assertEqual(self.texts("joined"), ["it's; -- 5% from here?", "last"])

    def test_a_refill_stops_rather_than_lose_rows_that_no_event_wrote(self):
        schema = NOTES + "CREATE UNIQUE INDEX IF NOT EXISTS texts ON notes (text)"
        settings = {"schema": schema, "tables": ["notes"], "statements": STATEMENTS[:1], "plan": "refill"}
        self.append("a")
        self.run_release(**settings)
        self.store.stream_tombstone(f"{self.name}-1")
        for stream in "NULL", "''", f"'{self.name}-admin'":
            self.database.execute(f"INSERT INTO notes VALUES (0, {stream}, 0, 'migrated')")
            self.assert_stops("table notes .* define reset", **settings)
            self.assertEqual(self.texts("notes"), ["migrated", "a"])
            self.database.execute("DELETE FROM notes WHERE position = 0")
        self.run_release(**settings)
        self.assertEqual(self.texts("notes"), [])

    def test_a_rebuild_and_a_replay_begin_with_the_initial_rows(self):
        schema = f"{SCHEMA} INSERT INTO joined VALUES (0, '{self.name}-1', 0, '>') ON CONFLICT DO NOTHING"
        positions = [self.append(text) for text in "ab"]
        self.assertEqual([self.start(schema, rebuild=True).wait(PATIENCE_S), self.texts("joined")], [0, [">"]])
        self.start(schema)
        self.catch_up()
        self.store.erase(positions=positions[:1], fields=["data"])
        self.catch_up()
        self.assertEqual(self.texts("joined"), [">b"])


class SqliteDeletions(Deletions):
    def test_a_stream_column_can_ignore_case(self):
        self.assert_case_matters(TABLE.format("notes", "text COLLATE NOCASE"))

    def test_a_unique_index_can_ignore_the_case_of_streams(self):
        index = "CREATE UNIQUE INDEX IF NOT EXISTS streams ON notes (stream COLLATE NOCASE)"
        self.assert_case_matters(NOTES + index, statements=["INSERT OR IGNORE INTO notes VALUES ?"])

    def test_a_stream_column_can_convert_names_to_numbers(self):
        number = uuid.uuid4().int % 10**15
        self.delete_first_of([f"{number}", f"0{number}"], TABLE.format("notes", "string"), plan="refill")

    def test_an_erasure_removes_the_samples_that_analyze_has_taken(self):
        # Only some builds of SQLite take samples.
        self.database.executescript("""
        PRAGMA writable_schema = ON; CREATE TABLE sqlite_stat4 (tbl, idx, neq, nlt, ndlt, sample);
        INSERT INTO sqlite_stat4 (tbl, sample) VALUES ('Notes', 'a'), ('others', 'b')""")
        position = self.append("a")
        self.start()
        self.catch_up()
        self.store.erase(positions=[position])
        self.catch_up()
        self.assertEqual(self.database.execute("SELECT sample FROM sqlite_stat4").fetchall(), [("b",)])


class PostgresDeletions(Deletions):
    is_postgres = True

    def test_a_stream_column_can_have_a_type_that_ignores_case(self):
        self.assert_case_matters("CREATE EXTENSION citext;" + TABLE.format("notes", "citext"))

    def test_a_stream_column_can_have_a_collation_that_ignores_case(self):
        collation = "CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false);"
        self.assert_case_matters(collation + TABLE.format("notes", "text COLLATE folded"))

    def test_a_stream_column_can_hold_uuids(self):
        self.delete_first_of([str(uuid.uuid4()), str(uuid.uuid4())], TABLE.format("notes", "uuid"))

    def test_a_foreign_key_that_cascades_through_a_partition_is_warned_of(self):
        self.database.execute("CREATE TABLE notes (stream text PRIMARY KEY) PARTITION BY LIST (stream)")
        self.database.execute("CREATE TABLE rest PARTITION OF notes DEFAULT")
        for listed, referenced in (("notes", "rest"), ("rest", "notes")):
            self.name += listed  # another model, because a new table would require a rebuild
            self.database.execute(f"CREATE TABLE likes (stream text REFERENCES {referenced} ON DELETE CASCADE)")
            self.assert_warns("foreign key of table likes would change", schema="", tables=[listed], plan="replay")
            self.database.execute("DROP TABLE likes")


class PythonSqliteTest(SqliteDeletions, Case):
    driver = "python"


class PythonPostgresTest(PostgresDeletions, Case):
    driver = "python"


class LibsqlTest(SqliteDeletions, Case):
    driver = "libsql"


class PgTest(PostgresDeletions, Case):
    driver = "pg"


if __name__ == "__main__":
    unittest.main()
