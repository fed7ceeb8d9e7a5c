"""The Python read models of faults.py. `plan` maps the number of a call of apply() to the fault that it meets."""

import asyncio
import json
import os
import sqlite3
import sys
import threading
from contextlib import contextmanager, suppress

import annal
import annal._read_models._read_model

settings = json.loads(sys.argv[1])
models, kind, target = settings["models"], settings["kind"], settings["target"]
first = models[0]
name = first["name"]
query = annal.query(categories=name, types="Added")
is_postgres = target.startswith("postgresql:")
annal._read_models._read_model.OPEN_SECONDS = 0.1


class Discard(Exception):
    pass


def statements(table, event):
    stream = f"'{event.stream}'"
    if table.endswith("_logins"):
        login = event.position % 2
        yield f"INSERT INTO {table} VALUES ({stream}, NULL, 0) ON CONFLICT (stream) DO UPDATE SET login = NULL"
        where = f"stream = {stream} AND NOT EXISTS (SELECT 1 FROM {table} WHERE login = {login})"
        yield f"UPDATE {table} SET login = {login}, total = total + {event.position} WHERE {where}"
        return
    if event.data["opens"]:
        yield f"INSERT INTO {table}_totals VALUES ({stream}, {stream}, 0) ON CONFLICT DO NOTHING"
    yield f"INSERT INTO {table} VALUES ({event.position}, {stream}, {event.version}, {stream})"
    yield f"UPDATE {table}_totals SET total = total + {event.position} WHERE stream = {stream}"


def open_model(model_class, declared):
    model = model_class(target)
    model.schema = "PRAGMA foreign_keys = ON; " * (not is_postgres) + declared["schema"]
    model.table, model.tables = declared["name"], declared["tables"]
    model.on_removal = declared["on_removal"]
    return model


class Second(annal.PostgresModel if is_postgres else annal.SqliteModel):
    def apply(self, tx, event):
        for statement in statements(self.table, event):
            tx.execute(statement)


class AsyncSecond(annal.AsyncPostgresModel if is_postgres else annal.SqliteModel):
    async def apply(self, tx, event):
        for statement in statements(self.table, event):
            cursor = tx.execute(statement)
            await (cursor if is_postgres else asyncio.sleep(0))


class Model(annal.PostgresModel if is_postgres else annal.SqliteModel):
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
        for statement in statements(name, event):
            tx.execute(statement)
        if event.data["poison"] and event.version % 2:
            tx.execute("INSERT INTO annal_bookmarks SELECT * FROM annal_bookmarks")
        if event.data["poison"]:
            raise ValueError("poison")
        return [False, 0, "skip", ValueError()][self.calls % 4] if fault == "garbage" else None


def stop(error):
    print(error, flush=True)
    os._exit(3)


def register(store, second_class):
    store.read_model(name, query, open_model(Model, first), on_error=settings["policy"])
    for second in models[1:]:
        store.read_model(second["name"], query, open_model(second_class, second))


async def run_async():
    store = annal.AsyncClient(settings["url"])
    register(store, AsyncSecond)
    try:
        await asyncio.gather(*(store.run(each["name"]) for each in models))
    except Exception as error:
        stop(error)


if settings["driver"] == "asyncio":
    asyncio.run(run_async())
threading.excepthook = lambda failure: stop(failure.exc_value)
blocking = annal.connect(settings["url"])
register(blocking, Second)
if settings["rebuild"]:
    blocking.rebuild(name)
for each in models:
    threading.Thread(target=blocking.run, args=[each["name"]]).start()
threading.Event().wait()
