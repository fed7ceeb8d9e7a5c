"""The Python read model of faults.py. `plan` maps the number of a call of apply() to the fault that it meets."""

import json
import os
import sqlite3
import sys
from contextlib import contextmanager, suppress

import annal
import annal._read_model

settings = json.loads(sys.argv[1])
name, kind, target = settings["name"], settings["kind"], settings["target"]
is_postgres = target.startswith("postgresql:")
annal._read_model.OPEN_SECONDS = 0.1


class Discard(Exception):
    pass


class Model(annal.PostgresModel if is_postgres else annal.SqliteModel):
    schema = f"CREATE TABLE IF NOT EXISTS {name} (position bigint, stream text, version bigint)"
    tables = [name]
    calls = 0
    at_commit = None  # the fault that the end of this transaction meets

    def connection(self):
        """Return a connection in autocommit mode."""
        with super().transaction() as tx:
            pass
        if is_postgres:
            tx.autocommit = True
        else:
            tx.isolation_level = None
        return tx

    @contextmanager
    def transaction(self):
        self.at_commit = None
        if kind == "provided" or kind.startswith("apply_"):
            with suppress(Discard), super().transaction() as tx:
                yield tx
                if self.at_commit == "fail_commit":
                    raise OSError("the commit has failed")
                if self.at_commit == "discard":
                    raise Discard
            if self.at_commit == "lose_commit_response":
                raise OSError("the response to the commit was lost")
        elif kind == "never_commits":
            if not hasattr(self, "open"):
                self.open = self.connection()
                self.open.execute("BEGIN")
            yield self.open
        else:
            tx = self.connection()
            if kind != "autocommit":
                tx.execute("BEGIN")
            try:
                yield tx
            finally:
                if kind != "autocommit":
                    tx.execute("ROLLBACK" if kind == "always_rolls_back" else "COMMIT")

    def inject(self, tx, fault):
        if fault == "crash":
            os._exit(9)
        elif fault == "raise":
            raise KeyError("a handler's passing failure")
        elif fault == "lose" and is_postgres:
            tx.execute("SELECT pg_terminate_backend(pg_backend_pid())")
        elif fault == "lose":  # like a full disk, an interrupted write makes SQLite roll back
            tx.set_progress_handler(lambda: 1, 1)
            try:
                tx.execute(f"UPDATE {name} SET version = version")
            finally:
                tx.set_progress_handler(None, 0)
        elif fault == "busy" and is_postgres:
            tx.execute("DO $$ BEGIN RAISE deadlock_detected; END $$")
        elif fault == "busy":
            sqlite3.connect(target, timeout=0).execute("BEGIN IMMEDIATE")
        elif fault in ("commit", "roll_back"):
            tx.execute(fault.replace("_", ""))
        elif fault == "swallow":
            with suppress(Exception):
                tx.execute("INSERT OR ROLLBACK INTO annal_bookmarks SELECT * FROM annal_bookmarks")
        elif fault:
            self.at_commit = fault

    def apply(self, tx, event):
        self.calls += 1
        fault = settings["plan"].get(str(self.calls))
        self.inject(tx, fault)
        tx.execute(f"INSERT INTO {name} VALUES ({event.position}, '{event.stream}', {event.version})")
        if event.data["poison"] and event.version % 2:
            tx.execute("INSERT INTO annal_bookmarks SELECT * FROM annal_bookmarks")
        if event.data["poison"]:
            raise ValueError("poison")
        return [False, 0, "skip", ValueError()][self.calls % 4] if fault == "garbage" else None


with annal.connect(settings["url"]) as store:
    store.read_model(name, annal.query(categories=name, types="Added"), Model(target), on_error=settings["policy"])
    if settings["rebuild"]:
        store.rebuild(name)
    try:
        store.run()
    except Exception as error:
        print(error)
        sys.exit(3)
