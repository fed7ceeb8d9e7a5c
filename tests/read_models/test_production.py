"""Read models in a database that they share with an application, and the errors that "skip" gets past."""

import subprocess
import unittest

from test_tables import SCHEMA, STATEMENTS, Case, setUpModule  # noqa: F401

NOTES = {"schema": SCHEMA.split(";")[1], "tables": ["notes"]}


def with_text(expression):
    """Returns the settings of a model that evaluates an expression after it has inserted an event's row."""
    return {**NOTES, "statements": [STATEMENTS[0], f"SELECT {expression} FROM notes"]}


class SqliteSkipping:
    def test_an_event_with_malformed_json_is_skipped(self):
        for text in ("1", "{", "2"):
            self.append(text)
        self.start(**with_text("max(json(nullif(text, '')))"))
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["1", "2"])


class PostgresSkipping:
    is_postgres = True

    def test_no_event_is_skipped_while_a_function_is_missing(self):
        self.append("a")
        worker = self.start(**with_text("shout(text)"), stderr=subprocess.PIPE)
        next(line for line in worker.stderr if "attempt 3:" in line)
        self.database.execute("CREATE FUNCTION shout(text) RETURNS text LANGUAGE sql AS 'SELECT upper($1)'")
        self.catch_up()
        self.assertEqual(self.texts("notes"), ["a"])


class PythonSqliteTest(SqliteSkipping, Case):
    driver = "python"


class PythonPostgresTest(PostgresSkipping, Case):
    driver = "python"


class LibsqlTest(SqliteSkipping, Case):
    driver = "libsql"


class BetterSqliteTest(SqliteSkipping, Case):
    driver = "better-sqlite3"


class NodeSqliteTest(SqliteSkipping, Case):
    driver = "node:sqlite"


class PgTest(PostgresSkipping, Case):
    driver = "pg"


if __name__ == "__main__":
    unittest.main()
