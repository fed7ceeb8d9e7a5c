"""Databases as they are in production, with owners who migrate them and readers who take their time."""

import os
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing, contextmanager

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
CLIENT = os.path.join(ROOT, "client", "python")
sys.path[:0] = [CLIENT, os.path.join(ROOT, "tests", "frameworks")]

from server import Server  # noqa: E402

PATIENCE_S = 120
# The workers' command, their file's extension, and the databases that they are tried with.
DRIVERS = {
    "python": (sys.executable, "py", ["sqlite", "postgres"]),
    "asyncio": (sys.executable, "py", ["sqlite", "postgres"]),
    "libsql": ("node", "js", ["sqlite"]),
    "better-sqlite3": ("node", "js", ["sqlite"]),
    "node:sqlite": ("node", "js", ["sqlite"]),
    "pg": ("node", "js", ["postgres"]),
    "pgx": (os.path.join(ROOT, "build", "go", "readmodels"), None, ["postgres"]),
}
MIGRATIONS = ["lock", "rename", "forbid"]
BOOKMARKS = "CREATE TABLE annal_bookmarks (note text DEFAULT 'an extra column', value text, name text PRIMARY KEY)"
POOLER = """
[databases]
* = host={folder} user=worker
[pgbouncer]
unix_socket_dir = {folder}
listen_port = 6432
auth_type = any
pool_mode = transaction
default_pool_size = 3
server_round_robin = 1
"""


def start_worker(driver, program, settings, **options):
    command, extension, _ = DRIVERS[driver]
    paths = os.pathsep.join([CLIENT, os.environ.get("PYTHONPATH", "")])
    words = [command, os.path.join(HERE, f"{program}.{extension}"), settings] if extension else [command, settings]
    return subprocess.Popen(words, env={**os.environ, "PYTHONPATH": paths}, **options)


def wait_for(condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.02)


class Sqlite(ExitStack):
    """One file for all models, which create their own tables. `target` is what they open."""

    def __init__(self):
        super().__init__()
        self.directory = self.enter_context(tempfile.TemporaryDirectory())
        self.target = os.path.join(self.directory, "models.db")
        self.owner = self.enter_context(self.connect())
        self.owner.execute(BOOKMARKS)

    def connect(self):
        return closing(sqlite3.connect(self.target, timeout=PATIENCE_S, isolation_level=None))

    def provide(self, schema):
        pass

    @contextmanager
    def reader(self, table):
        with self.connect() as connection:
            connection.execute("BEGIN")
            connection.execute(f"SELECT count(*) FROM {table}").fetchall()
            yield

    @contextmanager
    def migration(self, how, table):
        """SQLite has no privileges, so a renamed column stands in for "forbid"."""
        rename, column = f"ALTER TABLE {table} RENAME", f"ALTER TABLE {table} RENAME COLUMN"
        begin, end = {
            "lock": ("BEGIN IMMEDIATE", "COMMIT"),
            "rename": (f"{rename} TO renamed", f"ALTER TABLE renamed RENAME TO {table}"),
            "forbid": (f"{column} stream TO hidden", f"{column} hidden TO stream"),
        }[how]
        self.owner.execute(begin)
        yield
        self.owner.execute(end)


class PostgresServer(ExitStack):
    """PostgreSQL behind PgBouncer in transaction mode. The pooler's clients get a role that cannot create anything."""

    def __init__(self):
        import psycopg

        super().__init__()
        self.server = self.enter_context(closing(Server()))
        self.admin = self.enter_context(psycopg.connect(self.server.url("postgres"), autocommit=True))
        self.admin.execute("CREATE ROLE worker LOGIN")
        self.admin.execute("ALTER ROLE worker SET default_transaction_isolation = serializable")
        folder = self.server.folder
        with open(os.path.join(folder, "pooler.ini"), "w", encoding="utf-8") as file:
            file.write(POOLER.format(folder=folder))
        command = [*self.server.user, self.server.program("pgbouncer"), "--quiet", file.name]
        self.callback(self.enter_context(subprocess.Popen(command)).kill)
        wait_for(lambda: os.path.exists(os.path.join(folder, ".s.PGSQL.6432")))


class Postgres(ExitStack):
    """A database whose owner creates the tables. `target` is the pooler's URL, and `direct` the owner's."""

    def __init__(self, server, name, encoding):
        super().__init__()
        server.admin.execute(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING '{encoding}'")
        self.direct = server.server.url(name)
        self.target = f"{self.direct}&port=6432"
        self.owner = self.enter_context(self.connect())
        self.owner.execute("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        self.provide(BOOKMARKS)

    def connect(self):
        import psycopg

        return psycopg.connect(self.direct, autocommit=True, client_encoding="UTF8", prepare_threshold=None)

    def provide(self, schema):
        self.owner.execute(f"{schema}; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO worker")

    @contextmanager
    def reader(self, table):
        with self.connect() as connection:
            connection.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM {table}")
            yield

    @contextmanager
    def migration(self, how, table):
        begin, end = {
            "lock": (f"BEGIN; LOCK TABLE {table}", "COMMIT"),
            "rename": (f"ALTER TABLE {table} RENAME TO renamed", f"ALTER TABLE renamed RENAME TO {table}"),
            "forbid": (f"REVOKE ALL ON {table} FROM worker", "SELECT 1"),
        }[how]
        self.owner.execute(begin)
        yield
        self.provide(end)
