#!/usr/bin/env python3
"""Runs generated read models on the client of their release and on the current one, and checks after every write:

- As long as a program runs on its release, it runs now and has the same rows. Where the upgrade notes say that a
  program of 0.5 needs `on_removal`, it gets that option.
- Unless the plan is "refill", a removal changes no row of another stream.
- No row contains erased text.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import sqlite3
import subprocess
import sys
import tempfile
import uuid
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from surroundings import DRIVERS, HERE, PATIENCE_S, ROOT, PostgresServer, wait_for

import annal
import annal.testing

sys.path.append(os.path.join(ROOT, "tests", "compat"))
from client_apis import NODE_TOOLS, typescript_modules
from release_build import run_once, unpack_source

RELEASES = {"0.4": "3b625ad", "0.5": "cc4166f"}
KEYS = ["generated", "text", "position", "stream", "none"]
FEATURES = ["plain", "rejects", "parent", "other_stream", "outside", "two_models"]
REMOVALS = ["truncate", "delete", "undelete", "erase", "replace", "limit"]
Rows = list[tuple[Any, ...]]


class Program:
    """Every program has the table `items`, whose column `mark` another program updates."""

    def __init__(self, draw: random.Random, release: str, key: str, feature: str, *, is_postgres: bool) -> None:
        self.draw, self.feature, self.category = draw, feature, f"c{uuid.uuid4().hex}"
        self.isolation = draw.choice(["read%5C%20committed", "repeatable%5C%20read", "serializable"])
        has_origins = release == "0.4" or key == "position" or draw.random() < 0.3
        columns = "stream text" + ", position bigint, version bigint" * has_origins
        names = "stream" + ", position, version" * has_origins
        values = "'{stream}'" + ", {position}, {version}" * has_origins
        generated = f", id {'serial' if is_postgres else 'integer'} PRIMARY KEY"
        keys = {"generated": generated, "none": ""}.get(key, f", PRIMARY KEY ({key})")
        insert = f"INSERT INTO items ({names}, text, amount) VALUES ({values}, '{{text}}', {{amount}})"
        if key == "stream":
            insert += " ON CONFLICT (stream) DO UPDATE SET text = items.text || excluded.text"
            insert += ", position = excluded.position, version = excluded.version" * has_origins
        self.statements, self.tables, schema = [insert], ["items"], []
        if feature in ("parent", "other_stream"):
            schema.append(f"CREATE TABLE IF NOT EXISTS parents ({columns}, PRIMARY KEY (stream))")
            self.statements.insert(0, f"INSERT INTO parents VALUES ({values}) ON CONFLICT DO NOTHING")
            self.tables.append("parents")
            action = draw.choice(["", "ON DELETE CASCADE", "DEFERRABLE INITIALLY DEFERRED"])
            keys += f", FOREIGN KEY ({'stream' if feature == 'parent' else 'owner'}) REFERENCES parents {action}"
        data = f"text text, amount int CHECK (amount > 0), mark int DEFAULT 0, owner text DEFAULT '{self.category}-0'"
        schema.append(f"CREATE TABLE IF NOT EXISTS items ({columns}, {data}{keys})")
        if feature == "outside":
            schema.append("CREATE UNIQUE INDEX texts ON items (stream, text)")
            reference = "FOREIGN KEY (stream, text) REFERENCES items (stream, text) ON DELETE CASCADE"
            schema.append(f"CREATE TABLE notes (stream text, text text, {reference})")
        if release == "0.4" and is_postgres and draw.random() < 0.5:
            schema = ["-- a migration file\nBEGIN", *schema, "COMMIT"]
        self.schema = "PRAGMA foreign_keys = ON; " * (not is_postgres) + "; ".join(schema)
        self.refills = release == "0.5" and (key == "text" or (key == "generated" and not is_postgres))
        self.option = {}
        if release == "0.5" and has_origins and (key != "position" or "parents" in self.tables):
            self.option = {"on_removal": "refill" if self.refills else "replay"}
        self.queries = [["A"], ["B"]] if feature == "two_models" else [["A", "B"]]
        # A sequence also counts the attempts that were rolled back.
        self.columns = f"{names}, text, mark" + ", id" * (key == "generated" and not is_postgres)
        # After a replay, 0.4 had lost the other model's rows. The upgrade notes list that case.
        removals = ["truncate", "delete", "limit"] * 2 if feature == "two_models" else REMOVALS
        self.steps = ["first", *["append"] * 3, *draw.sample([*removals, "append"], len(removals) + 1)]
        self.erased: list[str] = []
        self.history: list[tuple[str, str]] = []

    def append(self, store: annal.Client, stream: str) -> None:
        kind = self.draw.choice("AB")  # one type at a time, because two models would race
        amounts = [1, -1 if self.feature == "rejects" else 1, 1]
        store.append([annal.new(stream, kind, {"text": uuid.uuid4().hex[:12], "amount": one}) for one in amounts])

    def write(self, store: annal.Client, number: int) -> None:
        """Stream 0 is never removed, because other streams' rows can reference it."""
        step, stream = self.steps[number], f"{self.category}-{number if number < 4 else self.draw.randint(1, 3)}"
        events = list(store.read(annal.query(streams=stream)))
        if step not in REMOVALS or not events:
            step = "append"
            self.append(store, stream)
        elif step == "truncate":
            store.stream_truncate(stream, events[-1].version - self.draw.randrange(2))
        elif step == "limit":
            store.retention_put(stream, max_count=5)
        elif step in ("delete", "undelete"):
            store.stream_delete(stream)
        elif intact := [event for event in events if not event.erased]:
            event = self.draw.choice(intact)
            self.erased.append(event.data["text"])
            replacement = {"replacement": {"text": f"for {event.position}", "amount": 1}} if step == "replace" else {}
            store.erase(positions=[event.position], **replacement)
        self.history.append((step, stream))


class Instance:
    """A program with its own database, which is a schema in PostgreSQL."""

    def __init__(
        self, program: Program, directory: Path, server: PostgresServer | None, option: dict[str, str]
    ) -> None:
        self.program, self.server, self.name = program, server, f"m{uuid.uuid4().hex}"
        self.failure, self.target = directory / self.name, str(directory / f"{self.name}.db")
        if server:
            server.admin.execute(f"CREATE SCHEMA {self.name}")
            options = f"-csearch_path%3D{self.name}%20-cdefault_transaction_isolation%3D{program.isolation}"
            self.target = f"{server.server.url('postgres')}&options={options}"
        # Under "stop", 0.4 would not survive the serialization failures between two models.
        policy = {"rejects": "skip", "two_models": "retry"}.get(program.feature, "stop")
        common = {"target": self.target, "failure": str(self.failure), "policy": policy, **option}
        common |= {"schema": program.schema, "tables": program.tables, "statements": program.statements}
        self.models = [
            {**common, "name": self.name + types[0], "query": {"categories": program.category, "types": types}}
            for types in program.queries
        ]

    def execute(self, statement: str) -> Rows:
        if self.server:
            self.server.admin.execute(f"SET search_path = {self.name}")
            return self.server.admin.execute(statement).fetchall()
        with closing(sqlite3.connect(self.target, timeout=PATIENCE_S, isolation_level=None)) as database:
            return database.execute(statement).fetchall()

    def rows_at(self, store: annal.Client, position: int) -> Rows | None:
        """Returns None if a model has stopped."""

        def has_reached() -> bool:
            return all(getattr(store.checkpoint_get(one["name"]), "position", 0) >= position for one in self.models)

        wait_for(lambda: self.failure.exists() or has_reached())
        return None if self.failure.exists() else sorted(self.execute(f"SELECT {self.program.columns} FROM items"))


def source_of(release: str) -> str:
    directory = os.path.join(ROOT, "build", "read-models", release)
    run_once(directory, "unpacked", lambda: unpack_source(RELEASES[release], directory))
    return directory


def start(stack: ExitStack, source: str, driver: str, url: str, instances: list[Instance]) -> None:
    command, extension, _ = DRIVERS[driver]
    path = instances[0].failure.with_suffix(".json")
    programs = [model for instance in instances for model in instance.models]
    path.write_text(json.dumps({"url": url, "driver": driver, "programs": programs}), encoding="utf-8")
    environment = {**os.environ, "PYTHONPATH": os.path.join(source, "client", "python")}
    if extension == "js" and source != ROOT:
        environment["NODE_PATH"] = f"{typescript_modules(source)}:{NODE_TOOLS}:{os.environ['NODE_PATH']}"
    words = [command, os.path.join(HERE, f"programs.{extension}"), str(path)]
    stack.callback(stack.enter_context(subprocess.Popen(words, env=environment, stderr=subprocess.DEVNULL)).kill)


def check(program: Program, before: Rows, found: Rows, expected: Rows) -> None:
    assert found == expected, f"the rows are {found}, but the release has {expected}"
    assert not any(text in str(found) for text in program.erased), f"erased text remains in {found}"
    others = [[row for row in rows if row[0] != program.history[-1][1]] for rows in (before, found)]
    assert program.refills or others[0] == others[1], f"other streams' rows have changed: {others}"


def compare(stack: ExitStack, seed: int, release: str, driver: str, server: PostgresServer | None, source: str) -> int:
    """Returns the number of comparisons."""
    draw = random.Random(f"{seed} {release} {driver} {bool(server)}")
    url = stack.enter_context(annal.testing.node()) + f"?timeout_ms={PATIENCE_S}000"
    store, directory = stack.enter_context(annal.connect(url)), Path(stack.enter_context(tempfile.TemporaryDirectory()))
    features = (FEATURES * 2 if release == "0.4" else FEATURES[:3] * 4)[: 2 * len(KEYS)]
    kinds = zip(draw.sample(KEYS * 2, len(features)), features, strict=True)
    programs = [Program(draw, release, *kind, is_postgres=bool(server)) for kind in kinds]
    pairs = [(Instance(one, directory, server, {}), Instance(one, directory, server, one.option)) for one in programs]
    start(stack, source_of(release), driver, url, [old for old, _ in pairs])
    start(stack, source, driver, url, [new for _, new in pairs])
    count, before = 0, dict[Program, Rows]()

    def settle() -> None:
        nonlocal count
        position = store.append(annal.new("Marker-1", "Marked")).position
        for old, new in pairs:
            if (expected := old.rows_at(store, position)) is None:
                continue
            try:
                found = new.rows_at(store, position)
                assert found is not None, f"the model has stopped: {new.failure.read_text(encoding='utf-8')}"
                check(new.program, before.get(new.program, []), found, expected)
            except AssertionError as error:
                error.add_note(f"{new.models}\nafter {new.program.history}")
                raise
            for one in (old, new):
                before[one.program] = sorted(one.execute(f"UPDATE items SET mark = 1 RETURNING {one.program.columns}"))
            count += 1

    for number in range(len(programs[0].steps)):
        for program in programs:
            program.write(store, number)
        settle()
        if deleted := [stream for step, stream in (one.history[-1] for one in programs) if step == "undelete"]:
            for stream in deleted:
                store.stream_undelete(stream)
            settle()
    assert sum(old.failure.exists() for old, _ in pairs) < len(pairs) / 2, "too few programs run on their release"
    return count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--driver", action="append", choices=["python", "libsql", "pg"])
    parser.add_argument("--instead", choices=RELEASES, help="check this release's client instead of the current one")
    options = parser.parse_args()
    source = source_of(options.instead) if options.instead else ROOT
    with PostgresServer() as postgres:
        for driver in options.driver or ["python", "libsql", "pg"]:
            for database in DRIVERS[driver][2]:
                server = postgres if database == "postgres" else None
                for release in RELEASES:
                    print(f"seed {options.seed}, programs of {release}, {driver}, {database}: ", end="", flush=True)
                    with ExitStack() as stack:
                        print(f"ok ({compare(stack, options.seed, release, driver, server, source)} comparisons)")


if __name__ == "__main__":
    main()
