"""What each plan for removals does and costs, and what a read model leaves alone."""

import asyncio
import contextlib
import itertools
import re
import signal
import sqlite3
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from surroundings import PATIENCE_S
from test_tables import (  # noqa: F401
    FAMILY,
    FAMILY_STATEMENTS,
    LOGIN_STATEMENTS,
    LOGINS,
    SCHEMA,
    STATEMENTS,
    WITHOUT_JOINED,
    Case,
    servers,
    setUpModule,
)

import annal


class Plans:
    def test_each_plan_rewrites_only_what_it_states(self) -> None:
        for text in "abcd":
            self.append(text)
        self.append("x", 3)
        self.run_release()
        for before, plan, texts in (2, "rows", ["ABCD", "X"]), (3, "replay", ["cd", "X"]), (4, "refill", ["d", "x"]):
            self.database.execute("UPDATE joined SET text = upper(text)")
            self.store.stream_truncate(f"{self.name}-1", before)
            self.run_release(plan=plan)
            self.assertEqual(self.texts("joined"), texts)

    def test_a_model_without_a_plan_is_rejected(self) -> None:
        self.assert_stops("must say what a deletion or erasure does", plan=None)

    def test_an_invalid_plan_is_rejected(self) -> None:
        self.assert_stops("invalid on_?[rR]emoval", plan="row")
        self.assert_stops("has both", plan="rows", forgets=True)
        self.assert_stops("columns position and version", plan="rows", schema=SCHEMA.replace("version", "revision"))

    def test_a_refill_waits_for_a_removal(self) -> None:
        schema = LOGINS.format(" UNIQUE").replace("version", "revision")
        settings = {"schema": schema, "tables": ["logins"], "statements": LOGIN_STATEMENTS, "policy": "stop"}
        settings["plan"] = "refill"
        self.append("sam")
        self.run_release(**settings)
        self.database.execute("UPDATE logins SET revision = 99")
        self.append("sam", 3)
        self.assert_stops("(?i)unique constraint", **settings)
        self.assertEqual(self.database.execute("SELECT revision FROM logins").fetchall(), [(99,)])
        self.store.stream_delete(f"{self.name}-1")
        self.run_release(**settings)
        self.assertEqual(self.database.execute("SELECT stream FROM logins").fetchall(), [(f"{self.name}-3",)])

    def test_a_lagging_model_skips_each_duplicate_at_most_twice(self) -> None:
        schema = "CREATE TABLE IF NOT EXISTS notes (position int, stream text, v int, text text, UNIQUE (stream, text))"
        for plan in "replay", "refill":
            settings = {**WITHOUT_JOINED, "schema": schema, "plan": plan}
            streams = [f"{plan}{number}" for number in range(8)]
            self.run_release(**settings)
            for stream, text in itertools.product(streams, "abb"):
                self.append(text, stream)
            for stream in streams:
                self.store.stream_truncate(f"{self.name}-{stream}", 2)
            warnings = self.run_release(**settings, stderr=subprocess.PIPE)
            self.assertIn(warnings.count("skipping it"), range(8, 17), warnings)
        self.assertEqual(self.texts("notes"), ["b"] * 16)

    def test_a_lagging_model_respects_a_key_that_was_added_while_it_ran(self) -> None:
        self.append("sam")
        worker = self.start(LOGINS.format(""), ["logins"], LOGIN_STATEMENTS)
        self.catch_up()
        self.database.execute("CREATE UNIQUE INDEX names ON logins (text)")
        worker.send_signal(signal.SIGSTOP)
        self.append("sam", 3)
        self.store.stream_delete(f"{self.name}-1")
        worker.send_signal(signal.SIGCONT)
        self.catch_up()
        self.assertEqual(self.texts("logins"), ["sam"])

    def test_a_plan_never_becomes_a_refill(self) -> None:
        settings = {"schema": LOGINS.format(" UNIQUE"), "tables": ["logins"], "statements": LOGIN_STATEMENTS}
        positions = [self.append("sam"), self.append("samuel"), self.append("sam", 3)]
        self.run_release(**settings)
        self.store.erase(positions=positions[:1], fields=["metadata"])
        self.assert_stops("(?i)unique constraint", **settings, plan="rows", policy="stop")
        self.run_release(**settings, plan="refill", policy="stop")
        self.assertEqual(self.texts("logins"), ["samuel", "sam"])

    def test_a_replay_satisfies_the_foreign_keys_after_a_truncation(self) -> None:
        self.append("a")
        self.append("a")
        self.start(FAMILY, ["firsts", "notes"], FAMILY_STATEMENTS, policy="stop", plan="replay")
        self.catch_up()
        self.store.stream_truncate(f"{self.name}-1", 2)
        self.catch_up()
        self.assertEqual([self.texts("firsts"), self.texts("notes")], [["a"], ["a"]])

    def test_an_erasure_stops_at_rows_without_a_version(self) -> None:
        position = self.append("a")
        self.run_release()
        self.database.execute("UPDATE joined SET version = NULL")
        self.store.erase(positions=[position])
        self.assert_stops("has rows without a version")

    def test_a_truncation_replays_a_stream_that_has_no_rows(self) -> None:
        for text in "ab":
            self.append(text)
        self.run_release(**WITHOUT_JOINED, plan="replay")
        self.database.execute("DELETE FROM notes")
        self.store.stream_truncate(f"{self.name}-1", 2)
        self.run_release(**WITHOUT_JOINED, plan="replay")
        self.assertEqual(self.texts("notes"), ["b"])

    def test_an_erasure_reaches_the_rows_of_a_former_query(self) -> None:
        position = self.append("a")
        self.run_release(**WITHOUT_JOINED)
        self.store.erase(positions=[position])
        self.run_release(**WITHOUT_JOINED, query={"tags": self.name, "types": "Other"})
        self.assertEqual(self.texts("notes"), [])

    def test_an_erasure_stops_only_before_it_deletes_rows_of_another_model(self) -> None:
        other, positions = f"{self.name}x", [self.append("a", 3), self.append("b")]
        last = self.store.append(annal.new(f"{self.name}-1", "Noted", {"text": "c"}, other)).position
        worker = self.start(**WITHOUT_JOINED, name=other)
        self.store.checkpoint_wait(other, last, timeout=PATIENCE_S)
        worker.kill()
        self.run_release(**WITHOUT_JOINED)
        for position in positions:
            self.store.erase(positions=[position])
        self.assert_stops("also belongs", **WITHOUT_JOINED)
        self.assertEqual(self.texts("notes"), ["b", "c"])

    def test_a_lost_bookmark_is_noticed_in_a_table_of_two_models(self) -> None:
        other = f"{self.name}x"
        last = self.store.append(annal.new(f"{self.name}-1", "Noted", {"text": "c"}, other)).position
        worker = self.start(**WITHOUT_JOINED, name=other)
        self.store.checkpoint_wait(other, last, timeout=PATIENCE_S)
        worker.kill()
        self.append("a")
        self.run_release(**WITHOUT_JOINED)
        self.database.execute(f"DELETE FROM annal_bookmarks WHERE name = '{self.name}'")
        self.assert_stops("has no bookmark, but", **WITHOUT_JOINED)


class SqlitePlans(Plans):
    def test_removed_streams_cost_a_new_model_no_transactions_of_their_own(self) -> None:
        streams = [f"{self.name}-old{number}" for number in range(300)]
        self.store.append([annal.new(stream, "Noted", {"text": "old"}, self.name) for stream in streams])
        for stream in streams:
            self.store.stream_truncate(stream, 2)
        self.append("a")
        self.database.executescript("""
        CREATE TABLE saves (value);
        CREATE TRIGGER saved AFTER UPDATE ON annal_bookmarks BEGIN INSERT INTO saves VALUES (new.value); END""")
        reads = self.store.call("stats")["reads"]
        self.run_release(plan="replay", query={"categories": self.name})
        self.assertEqual(self.texts("notes"), ["a"])
        self.assertLess(self.database.execute("SELECT count(*) FROM saves").fetchone()[0], len(streams) / 2)
        self.assertLess(self.store.call("stats")["reads"] - reads, len(streams))

    def test_a_trigger_can_reject_an_event_because_of_an_outdated_row(self) -> None:
        trigger = """CREATE TRIGGER IF NOT EXISTS taken BEFORE INSERT ON logins
        WHEN new.text IN (SELECT text FROM logins) BEGIN SELECT RAISE(ABORT, 'taken'); END"""
        schema = LOGINS.format(" UNIQUE").replace("version", "revision") + trigger
        settings = {"schema": schema, "tables": ["logins"], "statements": LOGIN_STATEMENTS, "plan": "refill"}
        self.append("sam")
        self.run_release(**settings)
        self.append("samuel")
        self.append("sam", 3)
        self.store.stream_delete(f"{self.name}-1")
        self.run_release(**settings)
        self.assertEqual(self.texts("logins"), ["sam"])

    def test_versions_in_a_text_column_are_compared_as_numbers(self) -> None:
        settings = WITHOUT_JOINED | {"schema": re.sub(r"version \w+", "version text", WITHOUT_JOINED["schema"])}
        for text in "abcdefghijk":
            self.append(text)
        self.run_release(**settings)
        self.store.stream_truncate(f"{self.name}-1", 9)
        self.run_release(**settings)
        self.assertEqual(self.texts("notes"), ["i", "j", "k"])

    def test_a_table_can_have_a_capital_letter_outside_ascii(self) -> None:
        self.append("a")
        self.start(LOGINS.format("").replace("logins", "Ämter"), ["Ämter"], ["INSERT INTO Ämter VALUES ?"])
        self.catch_up()
        self.assertEqual(self.texts("Ämter"), ["a"])


class PostgresPlans(Plans):
    is_postgres = True

    def test_the_isolation_level_is_kept_and_serialization_failures_are_retried(self) -> None:
        self.surroundings.provide(f"{SCHEMA} CREATE SEQUENCE calls; GRANT ALL ON calls TO worker")
        fail = "DO $$ BEGIN IF nextval('calls') < 10 THEN RAISE serialization_failure; END IF; END $$"
        record = "UPDATE notes SET text = current_setting('transaction_isolation')"
        self.append("a")
        self.run_release(statements=[STATEMENTS[0], fail, record], target=self.surroundings.target, policy="stop")
        self.assertEqual(self.texts("notes"), ["serializable"])

    def assert_forgets_each_deletion_once(self, statement: str) -> None:
        for stream in (1, 3, 4):
            self.append("a", stream)
        self.run_release(forgets=True)
        for stream in (1, 3):
            self.store.stream_delete(f"{self.name}-{stream}")
        self.run_release(forgets=f"{statement}; UPDATE notes SET text = text || '!'", policy="stop")
        self.assertEqual(self.texts("notes"), ["a!!"] * 3)

    def test_deletions_that_fail_together_are_forgotten_one_by_one(self) -> None:
        self.assert_forgets_each_deletion_once("CREATE TEMP TABLE once () ON COMMIT DROP")

    def test_deletions_start_over_after_a_slow_serialization_failure(self) -> None:
        self.database.execute("CREATE SEQUENCE forgotten")
        fail = "PERFORM pg_sleep(1.1); RAISE serialization_failure"
        self.assert_forgets_each_deletion_once(f"DO $$ BEGIN IF nextval('forgotten') = 2 THEN {fail}; END IF; END $$")

    def test_a_rebuild_restores_an_initial_row_that_uses_extract(self) -> None:
        insert = "INSERT INTO joined VALUES (EXTRACT(YEAR FROM CURRENT_DATE), '', 0, 'initial')"
        self.assertEqual(self.start(SCHEMA + insert, rebuild=True).wait(PATIENCE_S), 0)
        self.assertEqual(self.texts("joined"), ["initial"])


class PythonSqliteTest(SqlitePlans, Case):
    driver = "python"

    def test_a_subclass_can_use_any_private_name_but_one(self) -> None:
        for model in annal.SqliteModel(":memory:"), annal.PostgresModel(""), annal.AsyncPostgresModel(""):
            self.assertEqual([name for name in dir(model) if name[0] == "_" and name[1] != "_"], ["_annal"])

    def test_apply_can_use_a_connection_of_the_event_loops_thread(self) -> None:
        lookup = self.enterContext(contextlib.closing(sqlite3.connect(":memory:")))

        class Notes(annal.SqliteModel):
            schema, tables = WITHOUT_JOINED["schema"], ["notes"]
            on_removal = "rows"

            def apply(self, tx: Any, _event: annal.Event) -> None:
                tx.execute("INSERT INTO notes (text) VALUES (?)", lookup.execute("SELECT 'found'").fetchone())

        async def run(model: Notes) -> None:
            async with annal.AsyncClient(servers["annal"]) as store:
                store.read_model(self.name, annal.query(tags=self.name), model, on_error="skip")
                running = asyncio.create_task(store.run())
                await store.checkpoint_wait(self.name, self.append("a"))
                store.stop()
                await running

        asyncio.run(run(self.enterContext(contextlib.closing(Notes(self.surroundings.target)))))
        self.assertEqual(self.texts("notes"), ["found"])


class PythonPostgresTest(PostgresPlans, Case):
    driver = "python"

    def test_only_a_model_with_its_own_transactions_can_leave_out_the_url(self) -> None:
        lender = self.enterContext(contextlib.closing(annal.PostgresModel(self.surroundings.target)))
        self.surroundings.provide(SCHEMA)
        with lender.transaction() as tx:
            tx.execute("INSERT INTO annal_bookmarks (name, value) VALUES (%s, '')", [self.name])

        class Notes(annal.PostgresModel):
            tables, on_removal = ("notes",), "rows"

            def __init__(self) -> None:
                pass

            def apply(self, tx: Any, _event: annal.Event) -> None:
                tx.execute("INSERT INTO notes (text) VALUES ('found')")

        class Borrower(Notes):
            def transaction(self) -> Any:
                return lender.transaction()

        with annal.connect(servers["annal"]) as store, ThreadPoolExecutor() as threads:
            with self.assertRaisesRegex(TypeError, "has no database"):
                store.read_model(self.name, annal.query(tags=self.name), Notes())
            store.read_model(self.name, annal.query(tags=self.name), Borrower())
            threads.submit(store.run)
            try:
                store.checkpoint_wait(self.name, self.append("a"), timeout=PATIENCE_S)
            finally:
                store.stop()
        self.assertEqual(self.texts("notes"), ["found"])

    def test_a_wrong_type_in_a_product_of_two_values_is_skipped(self) -> None:
        for text, values in ("a", [[2], 10]), ("b", ["2", "3"]), ("c", [2, 10]):
            data = {"text": text, "sql": "SELECT %s * %s", "values": values}
            self.store.append(annal.new(f"{self.name}-1", "Noted", data, self.name))
        self.run_release()
        self.assertEqual(self.texts("notes"), ["c"])


class LibsqlTest(SqlitePlans, Case):
    driver = "libsql"


class PgTest(PostgresPlans, Case):
    driver = "pg"


if __name__ == "__main__":
    unittest.main()
