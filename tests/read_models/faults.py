#!/usr/bin/env python3
"""Runs read models in failing surroundings, and compares their tables with a plain replay.

A seed determines the writes, the failure policy and the faults that worker.py or worker.js injects. Each kind of
transaction is tried with each language and database. Once the checkpoint has reached the last event, the table must
equal a read of the log. A worker may stop instead only with an error that its surroundings explain, and a rebuild in
sound surroundings must then repair the table.
"""

import argparse
import json
import os
import random
import sqlite3
import subprocess
import sys
import tempfile
import time
import uuid
from contextlib import ExitStack, closing

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
CLIENT = os.path.join(ROOT, "client", "python")
sys.path[:0] = [CLIENT, os.path.join(ROOT, "tests", "frameworks")]

from server import Server  # noqa: E402

import annal  # noqa: E402
import annal.testing  # noqa: E402

PATIENCE_S = 120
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
WORKERS = {
    "python": [sys.executable, os.path.join(HERE, "worker.py")],
    "typescript": ["node", os.path.join(HERE, "worker.js")],
}


class Trial:
    def __init__(self, store, url, target, language, kind, seed):
        self.store, self.url, self.target, self.language, self.kind = store, url, target, language, kind
        self.random = random.Random(f"{seed} {kind}")
        self.name = f"t{uuid.uuid4().hex}"  # of the model, its table and its category
        self.query = annal.query(categories=self.name, types="Added")
        self.faults, self.causes = KINDS[kind]
        self.policy = self.random.choice(["retry", "skip"]) if self.faults else "stop"
        self.poison = 0.1 if self.policy == "skip" and kind != "apply_rolls_back" else 0
        self.runs = 0
        self.worker = None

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
        settings = {"url": self.url, "target": self.target, "name": self.name, "policy": self.policy, "plan": plan}
        settings |= {"kind": "provided" if rebuild else self.kind, "rebuild": rebuild}
        self.log.write(f"{settings}\n")
        self.log.flush()
        if self.store.checkpoint_get(self.name):
            self.store.checkpoint_delete(self.name)  # this ends the claim of a crashed worker
        command = [*WORKERS[self.language], json.dumps(settings)]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join([CLIENT, os.environ.get("PYTHONPATH", "")])}
        self.worker = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=self.log, text=True)

    def write(self):
        """Make one change, and append one event. Returns that event's position."""
        draw, store = self.random, self.store
        stream = f"{self.name}-{draw.randrange(4)}"
        for _ in range(draw.randint(1, 3)):
            data = {"poison": draw.random() < self.poison}
            version = store.append(annal.new(stream, draw.choice(["Added", "Added", "Other"]), data)).version
        change = draw.choice(["truncate", "delete", "undelete", "erase", "limit", None, None])
        if change == "truncate":
            store.stream_truncate(stream, version)
        elif change in ("delete", "undelete"):
            store.stream_delete(stream)
            if change == "undelete":
                store.stream_undelete(stream)
        elif change == "erase":
            how = draw.choice([{}, {"fields": ["metadata"]}, {"replacement": {"poison": False}}])
            store.erase(stream=stream, versions=[version], **how)
        elif change == "limit":
            store.retention_put(stream, max_count=draw.randint(1, 3))
        return store.append(annal.new(f"{self.name}-last", "Added", {"poison": False})).position

    def rows(self):
        select = f"SELECT position, stream, version FROM {self.name} ORDER BY position"
        if self.target.startswith("postgresql:"):
            import psycopg

            with psycopg.connect(self.target) as connection:
                return connection.execute(select).fetchall()
        with closing(sqlite3.connect(self.target, timeout=PATIENCE_S)) as connection:
            return connection.execute(select).fetchall()

    def reach(self, position):
        """Wait for the checkpoint, and restart a worker that ends. Returns the errors with which it has stopped."""
        deadline, stops = time.monotonic() + PATIENCE_S, []
        while (self.store.checkpoint_get(self.name) or annal.Checkpoint(self.name, 0)).position < position:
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

    def run(self):
        """Returns how often the model has stopped."""
        stops = []
        with tempfile.TemporaryFile("a+") as self.log:
            try:
                for number in range(4):
                    for _ in range(3):
                        last = self.write()
                    if number == 0:
                        self.start()
                    stops += self.reach(last)
                    events = [event for event in self.store.read(self.query) if event.data]
                    replay = [(one.position, one.stream, one.version) for one in events if not one.data["poison"]]
                    rows = self.rows()
                    assert rows == replay, f"the table has {rows}, but a replay gives {replay}"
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
    parser.add_argument("--language", action="append", choices=WORKERS)
    parser.add_argument("--database", action="append", choices=["sqlite", "postgres"])
    parser.add_argument("--kind", action="append", choices=KINDS)
    options = parser.parse_args()
    with ExitStack() as stack:
        url = stack.enter_context(annal.testing.node()) + f"?timeout_ms={PATIENCE_S}000"
        store = stack.enter_context(annal.connect(url))
        for database in options.database or ["sqlite", "postgres"]:
            if database == "postgres":
                target = stack.enter_context(closing(Server())).create("models")
            else:
                target = os.path.join(stack.enter_context(tempfile.TemporaryDirectory()), "models.db")
            for language in options.language or WORKERS:
                for kind in options.kind or KINDS:
                    print(f"seed {options.seed}, {language}, {database}, {kind}: ", end="", flush=True)
                    trial = Trial(store, url, target, language, kind, options.seed)
                    stops = trial.run()
                    print(f"ok ({trial.runs} processes, {stops} stopped)")


if __name__ == "__main__":
    main()
