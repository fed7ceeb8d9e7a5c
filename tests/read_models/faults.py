#!/usr/bin/env python3
"""Runs read models in production-like, failing surroundings, and compares their tables with a plain replay.

Each worker runs its models in one database (surroundings.py). Two of them have a parent table with a row per
stream, and a child table with a row per event. The third keeps a unique login, which streams give up and take over.
The first model meets the faults that its worker injects. The others have the default policy, and must never
stop. Readers keep transactions open, and migrations lock, rename or forbid tables.

A seed determines the writes, the foreign key, the failure policy, the faults and the migrations. Once the checkpoint
has reached the last event, the tables must equal a read of the log. A worker may stop instead only with an error that
its kind of transaction explains, and a rebuild in sound surroundings must then repair the tables.
"""

import argparse
import json
import random
import subprocess
import sys
import tempfile
import time
import uuid
from contextlib import ExitStack, nullcontext

from surroundings import DRIVERS, MIGRATIONS, PATIENCE_S, Postgres, PostgresServer, Sqlite, start_worker

import annal
import annal.testing

MIGRATION_S = 0.2  # after the writes, so that the models meet it
CRASHED, STOPPED = 9, 3  # the workers' exit codes
FAULTY_RUNS = 3  # the processes after these get no faults
PARTIAL, UNCOMMITTED = "committed in part", "did not commit"
SOUND_FAULTS = ["crash", "raise", "garbage", "lose", "busy", "fail_commit", "lose_commit_response", "discard"]
# For each kind of transaction: the faults in it, and the errors with which the model may stop.
KINDS = {
    "provided": (SOUND_FAULTS, []),
    "apply_commits": ([*SOUND_FAULTS, *["commit"] * 6], [PARTIAL]),
    # Statements after a rollback can commit by themselves, so a further failure in that transaction leaves no trace.
    "apply_rolls_back": (["roll_back", "swallow"], [PARTIAL]),
    "autocommit": (["crash", "raise", "garbage", "lose"], [PARTIAL]),
    "commits_after_error": (["crash", "raise", "garbage", "lose"], [PARTIAL]),
    "never_commits": ([], [UNCOMMITTED, "within a transaction"]),
    "always_rolls_back": ([], [UNCOMMITTED]),
}
# The other drivers share the code that notices a broken transaction with one of these.
DRIVERS_FOR_ALL_KINDS = ("python", "libsql", "pg")
# Go's models own their transactions, and their apply() returns nothing but an error.
GO_KINDS, NOT_IN_GO = ("provided", "apply_commits", "apply_rolls_back"), ("garbage", "discard")
SCHEMA = """
CREATE TABLE IF NOT EXISTS {name}_totals (id text, stream text UNIQUE, total bigint, PRIMARY KEY ({parent_key}));
CREATE TABLE IF NOT EXISTS {name} (position bigint, stream text, version bigint, owner text {key})"""
# With the parent's key `id`, the model refills its tables. With `stream`, it applies single streams again.
PARENT_KEYS = ["id", "stream", "stream"]
FOREIGN_KEYS = [
    "REFERENCES {name}_totals",
    "REFERENCES {name}_totals ON DELETE RESTRICT",
    "REFERENCES {name}_totals ON DELETE CASCADE",
    "REFERENCES {name}_totals DEFERRABLE INITIALLY DEFERRED",
    ", FOREIGN KEY (stream) REFERENCES {name}_totals (stream)",
]
LOGINS = "CREATE TABLE IF NOT EXISTS {name} (stream text PRIMARY KEY, login bigint UNIQUE, total bigint)"


def replay(events):
    """Returns the rows of both tables. An event without a parent row has no effect."""
    rows, totals = [], {}
    for event in events:
        if event.data.get("opens"):
            totals.setdefault(event.stream, 0)
        if event.stream in totals:
            rows.append((event.position, event.stream, event.version))
            totals[event.stream] += event.position
    return rows, totals


def replay_logins(events):
    """Each event gives up its stream's login, and takes the one that its position selects, if that is free. The total
    of the positions that took one keeps a wrong outcome visible after later events."""
    logins, totals = {}, {}
    for event in events:
        logins[event.stream] = None
        totals.setdefault(event.stream, 0)
        if event.position % 2 not in logins.values():
            logins[event.stream] = event.position % 2
            totals[event.stream] += event.position
    return {(stream, login, totals[stream]) for stream, login in logins.items()}


class Trial:
    def __init__(self, store, url, database, driver, kind, seed):
        self.store, self.url, self.database, self.driver, self.kind = store, url, database, driver, kind
        self.random = random.Random(f"{seed} {kind} {driver} {type(database).__name__}")
        self.name = f"t{uuid.uuid4().hex}"  # of the first model, its child table and the category
        self.opened = set()
        self.query = annal.query(categories=self.name, types="Added")
        # In a broken transaction, a second failure can hide the first. Such a model runs alone, without keys and
        # migrations.
        self.is_sound = kind == "provided"
        self.names = [self.name, f"{self.name}_second"] if self.is_sound else [self.name]
        self.models = [self.draw_model(name) for name in self.names]
        if self.is_sound:
            logins = f"{self.name}_logins"
            self.names.append(logins)
            schema = LOGINS.format(name=logins)
            self.models.append({"name": logins, "schema": schema, "tables": [logins], "on_removal": "refill"})
            database.provide(self.models[-1]["schema"])
        self.faults, self.causes = KINDS[kind]
        self.policy = self.random.choice(["retry", "skip"]) if self.faults else "stop"
        if driver == "pgx":  # it has no policy "skip"
            self.faults, self.policy = [fault for fault in self.faults if fault not in NOT_IN_GO], "retry"
        self.poison = 0.1 if self.policy == "skip" and kind != "apply_rolls_back" else 0
        self.runs = 0
        self.worker = None

    def draw_model(self, name):
        key = self.random.choice(FOREIGN_KEYS) if self.is_sound else ""
        parent_key = self.random.choice(PARENT_KEYS)
        schema = SCHEMA.format(name=name, key=key.format(name=name), parent_key=parent_key)
        self.database.provide(schema)
        tables, plan = self.random.sample([name, f"{name}_totals"], 2), "refill" if parent_key == "id" else "replay"
        return {"name": name, "schema": schema, "tables": tables, "on_removal": plan}

    def start(self, *, rebuild=False):
        # Under "skip", an error that apply() raises by itself rightly drops a healthy event.
        faults = [fault for fault in self.faults if fault != "raise" or self.policy == "retry"]
        plan = {}
        if faults and not rebuild and self.runs < FAULTY_RUNS:
            call = 0
            for _ in range(4):
                call += self.random.choice([1, 1, 1, 2, 3, 8])  # a fault right after another one hits the retry
                plan[call] = self.random.choice(faults)
        self.runs += 1
        settings = {"url": self.url, "target": self.database.target, "driver": self.driver, "models": self.models}
        settings |= {"policy": self.policy, "plan": plan}
        settings |= {"kind": "provided" if rebuild else self.kind, "rebuild": rebuild}
        self.log.write(f"{settings}\n")
        self.log.flush()
        for name in self.names:
            if self.store.checkpoint_get(name):
                self.store.checkpoint_delete(name)  # this ends the claim of a crashed worker
        options = {"stdout": subprocess.PIPE, "stderr": self.log, "text": True}
        self.worker = start_worker(self.driver, "worker", json.dumps(settings), **options)

    def write(self):
        """Make one change, and append one event. Returns that event's position."""
        draw, store = self.random, self.store
        stream = f"{self.name}-{draw.randrange(4)}"
        if stream not in self.opened:
            self.opened.add(stream)
            store.append(annal.new(stream, "Added", {"poison": False, "opens": True}))
        for _ in range(draw.randint(1, 3)):
            data = {"poison": draw.random() < self.poison, "opens": draw.random() < 0.4 or not self.is_sound}
            version = store.append(annal.new(stream, draw.choice(["Added", "Added", "Other"]), data)).version
        change = draw.choice(["truncate", "delete", "undelete", "erase", "limit", None, None])
        if change == "truncate":
            store.stream_truncate(stream, max(version - draw.randrange(3), 1))
        elif change in ("delete", "undelete"):
            store.stream_delete(stream)
            if change == "undelete":
                store.stream_undelete(stream)
        elif change == "erase":
            how = draw.choice([{}, {"fields": ["metadata"]}, {"replacement": {"poison": False, "opens": True}}])
            versions = [event.version for event in store.read(stream)]
            store.erase(stream=stream, versions=[draw.choice(versions)], **how)
        elif change == "limit":
            store.retention_put(stream, max_count=draw.randint(1, 3))
        return store.append(annal.new(f"{self.name}-last", "Added", {"poison": False, "opens": True})).position

    def compare(self):
        events = [event for event in self.store.read(self.query) if event.data]
        healthy = [event for event in events if not event.data["poison"]]
        select = self.database.owner.execute
        for name, expected in zip(self.names, [replay(healthy), replay(events)]):
            rows = select(f"SELECT position, stream, version FROM {name} ORDER BY position").fetchall()
            found = rows, dict(select(f"SELECT stream, total FROM {name}_totals").fetchall())
            assert found == expected, f"{name} has {found}, but a replay gives {expected}"
        for name in self.names[2:]:
            found, expected = set(select(f"SELECT * FROM {name}").fetchall()), replay_logins(events)
            assert found == expected, f"{name} has {found}, but a replay gives {expected}"

    def reached(self):
        return min(getattr(self.store.checkpoint_get(name), "position", 0) for name in self.names)

    def reach(self, position):
        """Wait for the checkpoints, and restart a worker that ends. Returns the errors with which it has stopped."""
        deadline, stops = time.monotonic() + PATIENCE_S, []
        while self.reached() < position:
            assert time.monotonic() < deadline, f"the model neither reached position {position} nor stopped"
            if self.worker.poll() is None:
                time.sleep(0.02)
                continue
            error = self.worker.communicate()[0]
            if self.worker.returncode != CRASHED:
                assert self.worker.returncode == STOPPED, f"the worker ended with code {self.worker.returncode}"
                assert any(cause in error for cause in self.causes), f"the model stopped without reason: {error}"
                stops.append(error)
            # A model that is merely restarted after a partial commit must stop again.
            self.start(rebuild=len(stops) > 1 or (bool(stops) and PARTIAL not in error))
        return stops

    def round(self, migration):
        """Write during a migration of one model's table, while a reader holds a table of the other model."""
        migrated, read = self.random.sample(self.models, 2) if self.is_sound else self.models * 2
        table = self.random.choice(migrated["tables"])
        with self.database.reader(read["name"]):
            with self.database.migration(migration, table) if self.is_sound else nullcontext():
                last = [self.write() for _ in range(3)][-1]
                time.sleep(MIGRATION_S * self.is_sound)
            return self.reach(last)

    def run(self):
        """Returns how often the model has stopped."""
        with tempfile.TemporaryFile("a+") as self.log:
            try:
                last = [self.write() for _ in range(3)][-1]
                self.start()
                stops = self.reach(last)
                self.compare()
                for migration in self.random.sample(MIGRATIONS, len(MIGRATIONS)):
                    stops += self.round(migration)
                    self.compare()
                assert self.faults or stops, "the model did not notice that nothing commits"
            except BaseException:
                self.log.seek(0)
                print(self.log.read(), file=sys.stderr)
                raise
            finally:
                if self.worker:
                    self.worker.kill()
                    self.worker.wait()
        return len(stops)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--driver", action="append", choices=DRIVERS)
    parser.add_argument("--database", action="append", choices=["sqlite", "postgres"])
    parser.add_argument("--kind", action="append", choices=KINDS)
    options = parser.parse_args()
    with ExitStack() as stack:
        url = stack.enter_context(annal.testing.node()) + f"?timeout_ms={PATIENCE_S}000"
        store = stack.enter_context(annal.connect(url))
        for name in options.database or ["sqlite", "postgres"]:
            if name == "postgres":
                encoding = ["UTF8", "SQL_ASCII", "LATIN1"][options.seed % 3]
                database = stack.enter_context(Postgres(stack.enter_context(PostgresServer()), "models", encoding))
            else:
                database = stack.enter_context(Sqlite())
            for driver in [one for one in options.driver or DRIVERS if name in DRIVERS[one][2]]:
                for kind in options.kind or KINDS:
                    if driver in DRIVERS_FOR_ALL_KINDS or kind in (GO_KINDS if driver == "pgx" else ["provided"]):
                        print(f"seed {options.seed}, {driver}, {name}, {kind}: ", end="", flush=True)
                        trial = Trial(store, url, database, driver, kind, options.seed)
                        stops = trial.run()
                        print(f"ok ({trial.runs} processes, {stops} stopped)")


if __name__ == "__main__":
    main()
