"""One node and one PostgreSQL server with the same real events."""

import collections
import contextlib
import itertools
import json
import tempfile
import uuid
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Self

import history
import psycopg
from cluster import ROOT, Cluster, program
from meter import Cost, run_command, run_worker
from server import Server

import annal

__all__ = ["ROOT", "Stores", "real_events"]

TABLE = """
CREATE TABLE events (position bigserial PRIMARY KEY, stream text, version int, id uuid UNIQUE, type text, data json,
                     metadata json, tags text[], created timestamptz DEFAULT now(), UNIQUE (stream, version));
CREATE INDEX ON events (type, position);
CREATE INDEX ON events USING gin (tags);
ALTER SYSTEM SET autovacuum = off"""
# Without parallel workers, one process has all of a query's CPU time. The others suit a cached table.
SESSION = (
    "-c max_parallel_workers_per_gather=0 -c max_parallel_maintenance_workers=0 -c jit=off -c random_page_cost=1.1"
)
RARE_TYPE, RARE_EVENTS = "HistoryNoted", 10
SHARE = 0.015  # of the events, which a selective query returns


def real_events(path: str) -> list[history.Event]:
    return [json.loads(line) for line in history.read(path).splitlines()]


def selective(names: Iterable[str], total: int) -> list[str]:
    """Returns the names, starting with the one whose share of the events is closest to SHARE."""
    counts = collections.Counter(names)
    return sorted(counts, key=lambda name: abs(counts[name] - SHARE * total))


def copy_of(event: history.Event, number: int) -> history.Event:
    stream = f"File{number}-{event['stream'].partition('-')[2]}"
    return event | {"stream": stream, "id": str(uuid.uuid5(uuid.UUID(event["id"]), str(number)))}


class Stores(contextlib.ExitStack):
    """Holds `size` copies of the events, each in a category of its own, and about RARE_EVENTS events of RARE_TYPE."""

    def __init__(self, events: list[history.Event], size: int) -> None:
        super().__init__()
        self.events, self.size = events, size
        self.tag = selective((tag for event in events for tag in event["tags"]), len(events))[0]
        paths = (copy_of(event, 0)["stream"].split("/") for event in events)
        directories = (f"{path[0]}/{path[1]}/" for path in paths if len(path) > 2)
        self.prefixes = selective(directories, len(events))[:2]
        self._categories = itertools.count()

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as undo:
            undo.push(self)
            self._start()
            self._fill()
            undo.pop_all()
        return self

    def _start(self) -> None:
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="annal-jobs-")))
        cluster = Cluster(1, ["timeout-ms=600000"])
        self.callback(cluster.close)
        self.node = cluster.start()[1]
        self.url = f"{cluster.url()}?timeout_ms=600000"
        self.store = self.enter_context(annal.connect(self.url))
        server = self.enter_context(contextlib.closing(Server(synced=True)))
        self.database_url = psycopg.conninfo.make_conninfo(server.create("jobs"), options=SESSION)
        self.database = self.enter_context(psycopg.connect(self.database_url, autocommit=True))
        for statement in (*TABLE.split(";"), "SELECT pg_reload_conf()"):
            self.database.execute(statement)

    def _fill(self) -> None:
        path = self.directory / "history.ndjson"
        copies = (copy_of(event, number) for number in range(self.size) for event in self.events)
        with path.open("w", encoding="utf-8") as file:
            for number, event in enumerate(copies):
                print(history.compact(event), file=file)
                if number % (self.size * len(self.events) // RARE_EVENTS) == 1:
                    note = {"stream": "Note-1", "id": str(uuid.uuid4()), "type": RARE_TYPE, "data": {}, "tags": []}
                    print(history.compact(note), file=file)
        self.total = path.read_bytes().count(b"\n")
        self.imports = {
            "CLI": self.cli("import", str(path), units=self.total),
            "PostgreSQL": self.work("PostgreSQL", kind="copy", path=str(path)),
        }
        self.database.execute("VACUUM ANALYZE events")

    def new_category(self) -> str:
        return f"Job{next(self._categories)}"

    def append(self, events: Iterable[annal.NewEvent]) -> None:
        for batch in itertools.batched(events, 1000, strict=False):
            self.store.append(batch)

    def cli(self, *arguments: str, units: int | None = None) -> Cost:
        return run_command([program("annal"), "--url", self.url, *arguments], self.node.pid(), units)

    def work(self, interface: str, during: Callable[[], None] | None = None, **job: Any) -> Cost:
        url = self.database_url if interface == "PostgreSQL" else self.url
        job = {"url": url, "address": self.node.address, "directory": str(self.directory), "repeat": 1} | job
        return run_worker(interface, job, self.node.pid(), during)
