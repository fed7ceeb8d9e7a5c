#!/usr/bin/env python3
"""The same work on annal and on other stores, one after the other, on this machine: `make bench-peers`.

Usage: run.py [--json FILE]
Environment: PEERS        stores, by name (default: all)
             ROWS         rows, by name (default: all)
             SECONDS_PER_ROW   measured, for each row (default 5)
             FAILOVERS    how many times the leader is killed (default 10)
             FILL_STREAMS streams of 100 events that are read (default 10000)
             HISTORY      NDJSON file for the history workload (default: this repository's file history)
             ROUNDS       how many times each store is measured, taking turns with the others (default 1)
             BRIEF        when set, shortens the warm-up and the wait for an idle disk, except where bytes are counted
             OWN_READS    when set, the stores that sync measure their reads, instead of sharing those of their defaults
             MINUTES      rows that have not begun by then are left out (default: no limit)
             KEEP         when set, folders and logs stay
             ANNAL_BIN_DIR     the build: annald, annal and bench/peers/bench-*
Prints a line for each row as it is measured, then the tables. Writes the JSON after each store.
"""

from __future__ import annotations

import argparse
import contextlib
import datetime
import json
import os
import platform
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import history
import namespace
import table
from results import Results
from store import ROOT, Programs, Store, StoreError, allocated_bytes, wait_until
from store_annal import built_commit
from stores import STORES

Row = dict[str, Any]
BATCH_STREAMS = 10000
# name -> options of the program; each has streams of its own.
APPEND_ROWS: dict[str, Row] = {
    "append-1": {"in-flight": 1},
    "append-16": {"in-flight": 16},
    "append-64": {"in-flight": 64},
    "append-256": {"in-flight": 256},
    "append-1k": {"in-flight": 64, "size": 1024},
    "append-4k": {"in-flight": 64, "size": 4096},
    "batch-100": {"in-flight": 16, "batch": 100},
    "batch-100-packed": {"in-flight": 16, "batch": 100, "mode": "packed"},
}
READ_ROWS: dict[str, Row] = {
    "read-all": {},
    "read-stream-1": {"in-flight": 1},
    "read-stream-16": {"in-flight": 16},
    "deliver": {"rate": 1000},
}
ALL_ROWS = [*APPEND_ROWS, *READ_ROWS, "history", "failover"]
BYTES_ROWS = ("append-64", "batch-100")  # whose bytes written are in the table
BRIEF = {"warm-up": 0.5, "calm": 0.3}
HISTORY_IN_FLIGHT = 256
HISTORY_WARM_UP_SECONDS = 3
READ_BATCH = 100
FILL_IN_FLIGHT = 16
FAILOVER_RATE = 200


class Settings:
    def __init__(self, environment: Mapping[str, str]) -> None:
        self.peers = self.names(environment.get("PEERS"), list(STORES), "PEERS")
        self.rows = self.names(environment.get("ROWS"), ALL_ROWS, "ROWS")
        self.seconds = self.duration(environment.get("SECONDS_PER_ROW") or "5")
        self.failovers = self.number(environment, "FAILOVERS", 10)
        self.fill_streams = self.number(environment, "FILL_STREAMS", 10000)
        self.rounds = self.number(environment, "ROUNDS", 1)
        self.brief = BRIEF if environment.get("BRIEF") else {}
        self.own_reads = bool(environment.get("OWN_READS"))
        self.history: Row = {}  # the result of history.prepare()
        self.history_file = ""
        self.end = time.monotonic() + 60 * self.number(environment, "MINUTES", 24 * 60)
        self.keep = bool(environment.get("KEEP"))
        self.programs = os.path.join(environment["ANNAL_BIN_DIR"], "bench", "peers")

    @staticmethod
    def names(text: str | None, known: Sequence[str], what: str) -> list[str]:
        chosen = (text or "").replace(",", " ").split() or known
        for name in chosen:
            if name not in known:
                sys.exit(f"run.py: {what}: there is no {name}; there are {' '.join(known)}")
        return [name for name in known if name in chosen]

    @staticmethod
    def duration(text: str) -> float:
        if not text.replace(".", "", 1).isdecimal() or float(text) < 1:
            sys.exit(f"run.py: SECONDS_PER_ROW takes a number from 1, not '{text}'")
        return int(text) if text.isdecimal() else float(text)

    @staticmethod
    def number(environment: Mapping[str, str], name: str, default: int) -> int:
        text = environment.get(name) or str(default)
        if not text.isdecimal() or int(text) < 1:
            sys.exit(f"run.py: {name} takes a number from 1, not '{text}'")
        return int(text)


class RowError(Exception):
    """A row could not be measured: the text says why."""


FAILURES = (RowError, StoreError, OSError, ValueError)  # these cost a row or a cluster, but not the run


class Cluster:
    """The one cluster that runs at a time."""

    def __init__(self, programs: Programs, keeps_files: bool) -> None:
        self.programs = programs
        self.keeps_files = keeps_files
        self.store: Store | None = None

    def empty(self, kind: type[Store], compresses: bool = False) -> Store:
        """Returns a running store of that kind without events."""
        if self.store is None or self.keeps_files or not self.store.renew(kind, compresses):
            self.close()
            self.store = kind(self.programs, tempfile.mkdtemp(prefix=f"annal-peers-{kind.name}-"))
            self.store.compresses = compresses
            self.store.start()
        return self.store

    def close(self) -> None:
        store, self.store = self.store, None
        if store is None:
            return
        try:
            store.stop()
        finally:
            if self.keeps_files:
                print(f"  {store.name:10} directory: {store.folder}")
            else:
                shutil.rmtree(store.folder, ignore_errors=True)


class Run:
    """All rows of one store."""

    def __init__(self, settings: Settings, kind: type[Store], programs: Programs) -> None:
        self.settings = settings
        self.kind = kind
        self.programs = programs
        self.rows: dict[str, Row] = {}
        self.streams = 0  # used so far in the store that runs

    def program(self) -> str:
        path = os.path.join(self.settings.programs, f"bench-{self.kind.program}")
        if not os.access(path, os.X_OK):
            raise StoreError(f"{path} is missing: its library is neither installed nor could it be fetched")
        return path

    def seconds_left(self) -> float:
        left = self.settings.end - time.monotonic()
        if left < 0:
            raise RowError("there was no time left")
        return left

    def measure(
        self, store: Store, row: str, streams: int, options: Mapping[str, Any], servers: Sequence[str] = ()
    ) -> Row:
        limit = min(900 + 10 * self.settings.seconds, self.seconds_left() + 60)
        every: Row = {
            "row": row,
            "servers": ",".join(servers or store.servers()),
            "processes": ",".join(str(pid) for pid in store.process_ids()),
            "folder": store.folder,
            "first-stream": self.streams,
            "streams": streams,
            "seconds": self.settings.seconds,
            **self.settings.brief,
        }
        words = [self.program(), *(f"--{name}={value}" for name, value in (every | dict(options)).items())]
        try:
            done = subprocess.run(
                words, env=self.programs.environment(), capture_output=True, text=True, timeout=limit, check=False
            )
        except subprocess.TimeoutExpired:
            raise RowError(f"not done after {limit:.0f} seconds") from None
        if done.returncode != 0:
            raise RowError((done.stderr.strip() or f"exit code {done.returncode}")[-400:])
        result: Row = json.loads(done.stdout)
        return result

    def keep(self, name: str, measure: Callable[[], Row]) -> None:
        """Measure a row and say how it went."""
        try:
            self.rows[name] = measure()
            print(f"  {self.kind.name:10} {name:17} {table.in_a_line(self.rows[name])}", flush=True)
        except FAILURES as problem:
            self.rows[name] = {"problem": str(problem)}
            print(f"  {self.kind.name:10} {name:17} failed: {problem}", flush=True)

    def wanted(self, rows: Sequence[str]) -> list[str]:
        return [name for name in rows if name in self.settings.rows and name not in self.kind.lacks]

    def warm_up(self, store: Store) -> None:
        if store.warm_up_seconds_left > 0:
            options = {"in-flight": 64, "seconds": store.warm_up_seconds_left}
            self.measure(store, "append", BATCH_STREAMS, options)
            self.streams += BATCH_STREAMS
            store.warm_up_seconds_left = 0

    def appends(self, store: Store, names: Sequence[str]) -> None:
        self.warm_up(store)
        for number, name in enumerate(names):
            options = APPEND_ROWS[name] | ({"settle": 0} if number > 0 else {})  # the row before has waited
            if name in BYTES_ROWS:
                options |= {"warm-up": 1, "calm": 1}
            self.keep(name, partial(self.measure, store, "append", BATCH_STREAMS, options))
            if self.settings.brief and name not in BYTES_ROWS:  # the store may not have finished writing
                for field in ("written_bytes_per_event", "dirtied_bytes_per_event"):
                    self.rows[name].pop(field, None)
            self.streams += BATCH_STREAMS

    def fill(self, store: Store, streams: int, events: int) -> None:
        options = {"in-flight": min(FILL_IN_FLIGHT, max(1, streams // 2)), "batch": READ_BATCH}
        filled = self.measure(store, "fill", streams, options)
        if filled["events"] != events:
            raise RowError(f"{filled['events']} of {events} events stored")
        store.prepare_reads()

    def read(self, store: Store, name: str) -> Row:
        streams = self.settings.fill_streams
        if name == "read-all":
            return self.measure(store, name, streams, {"expect": streams * READ_BATCH})
        return self.measure(store, "read-stream", streams, READ_ROWS[name] | {"batch": READ_BATCH})

    def reads(self, store: Store, names: Sequence[str]) -> None:
        streams = self.settings.fill_streams
        if names != ["deliver"]:
            self.fill(store, streams, streams * READ_BATCH)
        for name in names:
            if name != "deliver":
                self.keep(name, partial(self.read, store, name))
        if "deliver" in names:
            self.streams += streams
            self.warm_up(store)
            self.keep("deliver", lambda: self.measure(store, "deliver", BATCH_STREAMS, READ_ROWS["deliver"]))

    def replay(self, store: Store) -> Row:
        streams = max(self.settings.history["streams"], 2 * HISTORY_IN_FLIGHT)
        options = {"in-flight": HISTORY_IN_FLIGHT, "history": self.settings.history_file, "first-stream": 0}
        return self.measure(store, "replay", streams, options)

    def replay_and_weigh(self, cluster: Cluster, store: Store) -> Row:
        if store.warm_up_seconds > 0:  # a JVM must also compile its code for compressed batches
            if store.warm_up_seconds_left == store.warm_up_seconds:
                self.warm_up(store)
            end = time.monotonic() + HISTORY_WARM_UP_SECONDS
            while time.monotonic() < end:
                self.replay(store)
            store = cluster.empty(self.kind, compresses=True)
        row = self.replay(store)
        store.compact()
        os.sync()
        copies = row["events"] * len(store.nodes)
        row["data_bytes_per_event"] = sum(store.data_bytes(node) for node in store.nodes) / copies
        row["disk_bytes_per_event"] = sum(allocated_bytes(store.node_folder(node)) for node in store.nodes) / copies
        if row["data_bytes_per_event"] == 0:
            raise RowError(f"the store's data files were not found in {store.node_folder(0)}")
        store.age()
        os.sync()
        row["older_bytes_per_event"] = sum(store.data_bytes(node) for node in store.nodes) / copies
        return row

    def history(self, cluster: Cluster, store: Store, names: Sequence[str]) -> None:
        for name in names:
            self.keep(name, partial(self.replay_and_weigh, cluster, store))

    def failover_once(self, store: Store) -> Row:
        leader = wait_until(store.leader, f"{store.name}: nobody leads")
        options: Row = {"rate": FAILOVER_RATE, "leader": store.process_id(leader)}
        command = store.after_kill(leader)
        if command:
            options["after-kill"] = command
        row = self.measure(store, "failover", BATCH_STREAMS, options, store.servers(leader))
        self.streams += BATCH_STREAMS
        store.restart(leader)
        return row

    def failovers(self, store: Store, names: Sequence[str]) -> None:
        for name in names:
            self.keep(name, lambda: summed_up([self.failover_once(store) for _ in range(self.settings.failovers)]))

    def fresh(self, cluster: Cluster, *parts: tuple[Callable[[Store, Sequence[str]], None], Sequence[str]]) -> None:
        """Some of the rows on a store that was just set up."""
        names = [name for _, part_names in parts for name in part_names]
        if not names:
            return
        self.streams = 0
        try:
            self.seconds_left()
            store = cluster.empty(self.kind, compresses="history" in names)
            for part, part_names in parts:
                if part_names:
                    part(store, part_names)
        except FAILURES as problem:
            print(f"  {self.kind.name:10} failed: {problem}", flush=True)
            for name in names:
                self.rows.setdefault(name, {"problem": str(problem)})
        if any("problem" in self.rows[name] for name in names):
            cluster.close()

    def all(self, cluster: Cluster) -> dict[str, Row]:
        same_rows = () if self.settings.own_reads else self.kind.same_rows
        for name in self.wanted(same_rows):
            self.rows[name] = {"same_as": self.kind.same_as}
        appends = (self.appends, self.wanted(list(APPEND_ROWS)))
        reads = (self.reads, [name for name in self.wanted(list(READ_ROWS)) if name not in same_rows])
        if "read-all" in reads[1]:  # finds nothing but what it is to read
            self.fresh(cluster, appends)
            self.fresh(cluster, reads)
        else:
            self.fresh(cluster, appends, reads)
        self.fresh(cluster, (partial(self.history, cluster), self.wanted(["history"])))
        self.fresh(cluster, (self.failovers, self.wanted(["failover"])))
        return self.rows


def summed_up(rows: Sequence[Row]) -> Row:
    """Of several failovers: how long they took, and what was lost in all of them."""
    times = sorted(row["failover_ms"] for row in rows)
    return {
        "store": rows[0]["store"],
        "row": "failover",
        "times": len(times),
        "all_ms": times,
        "p50_ms": statistics.median(times),
        "p99_ms": times[min(len(times) - 1, int(0.99 * len(times)))],
        "acknowledged": sum(row["acknowledged"] for row in rows),
        "acknowledged_lost": sum(row["acknowledged_lost"] for row in rows),
    }


def first_match(path: str, start: str) -> str:
    with open(path, encoding="utf-8") as file:
        for line in file:
            if line.startswith(start):
                return line.split(":", 1)[1].strip()
    return ""


def machine() -> Row:
    folder = tempfile.gettempdir()
    done = subprocess.run(["df", "--output=fstype", folder], capture_output=True, text=True, check=False)
    kind = done.stdout.split()[-1]
    if kind == "tmpfs":
        sys.exit(f"run.py: {folder} is in memory, where syncing costs nothing: set TMPDIR to a folder on a disk")
    return {
        "processors": os.cpu_count(),
        "processor": first_match("/proc/cpuinfo", "model name"),
        "memory_gib": round(int(first_match("/proc/meminfo", "MemTotal").split()[0]) / 2**20),
        "kernel": platform.release(),
        "file_system": kind,
        "load_before": os.getloadavg()[0],
    }


def measure_store(settings: Settings, name: str, cluster: Cluster) -> Row:
    kind, begun = STORES[name], time.monotonic()
    result: Row = {"name": name, "promise": kind.promise, "syncs": kind.syncs, "compression": kind.compression}
    run = Run(settings, kind, cluster.programs)
    result |= {"version": "", "nodes": len(kind.nodes), "rows": run.rows}
    try:
        result["version"] = kind(cluster.programs, "").version()
        run.program()
        run.all(cluster)
    except FAILURES as problem:
        result["missing"] = str(problem)
        print(f"  {name:10} left out: {problem}", flush=True)
    result["seconds"] = round(time.monotonic() - begun)
    return result


def measure_all(settings: Settings, cluster: Cluster, path: str | None) -> Row:
    results: Row = {
        "commit": built_commit(os.environ["ANNAL_BIN_DIR"]),
        "when": datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d %H:%M UTC"),
        "seconds_per_row": settings.seconds,
        "failovers": settings.failovers,
        "read_events": settings.fill_streams * READ_BATCH,
        "history": settings.history,
        "machine": machine(),
        "rounds": [],
    }
    for _ in range(settings.rounds):
        results["rounds"].append([])
        for name in settings.peers:
            results["rounds"][-1].append(measure_store(settings, name, cluster))
            if path:
                save(path, results)
        cluster.close()
    return results


def save(path: str, results: object) -> None:
    os.makedirs(os.path.dirname(os.path.abspath(path)), exist_ok=True)
    with open(path + ".new", "w", encoding="utf-8") as file:
        json.dump(results, file, indent=1)
        file.write("\n")
    os.replace(path + ".new", path)


def main() -> int:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n", maxsplit=1)[0])
    parser.add_argument("--json", help="file for the results")
    parser.add_argument("--no-tables", action="store_true", help="print only the progress")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))  # so that what was started is stopped
    os.environ.setdefault("ANNAL_BIN_DIR", os.path.join(ROOT, "build", "release"))
    settings = Settings(os.environ)
    try:
        namespace.enter()
    except OSError as problem:
        sys.exit(f"run.py: {problem.strerror}")
    cluster = Cluster(Programs(os.path.join(ROOT, "build", "peers")), settings.keep)
    if "history" in settings.rows:
        try:
            settings.history_file, settings.history = history.prepare(os.environ.get("HISTORY", ""))
        except history.HistoryError as problem:
            sys.exit(f"run.py: HISTORY: {problem}")
    with contextlib.closing(cluster):
        results = Results(measure_all(settings, cluster, arguments.json))
    if not arguments.no_tables:
        print("", table.markdown(results), table.diagnostics(results), sep="\n\n")
    rows = [row for stores in results.rounds for store in stores.values() for row in store["rows"].values()]
    return 1 if any("problem" in row for row in rows) else 0


if __name__ == "__main__":
    sys.exit(main())
