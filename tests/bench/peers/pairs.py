#!/usr/bin/env python3
"""Two builds of annal, in turns: what a change gives, on a machine that may do other work as well.

Usage: pairs.py BEFORE AFTER      folders with annald, annal and bench/peers/bench-annal
Environment: ROWS     rows of run.py, by name, but for failover (default: read-all)
             PAIRS    how many times each build has its turn (default 4)
             SECONDS_PER_ROW   measured, each time (default 3)
             FILL_STREAMS      streams of 100 events that are read (default 4000, or 500 with COUNT)
             COUNT    `instructions` counts instead of timing: see instructions.py
Each build has a cluster of its own, filled once. Prints a line for each run, and the medians of each build
with the ratio of the second to the first. The last line of a row has the geometric mean of the pairs' throughput
ratios, with its standard error.
"""

import math
import os
import shutil
import signal
import statistics
import sys
import tempfile

import instructions
import run
from store import Programs, StoreError
from stores import STORES

SHOWN = {
    "events_per_s": "events/s",
    "p50_us": "p50 µs",
    "p99_us": "p99 µs",
    "acknowledged_p50_us": "acknowledged p50 µs",
    "servers_cpu_s_per_million": "nodes' CPU µs/event",
    "client_cpu_s_per_million": "client's CPU µs/event",
}


class Build:
    """One build with its cluster."""

    def __init__(self, name, folder, settings):
        self.name = name
        self.programs = os.path.abspath(folder)
        self.folder = tempfile.mkdtemp(prefix=f"annal-pairs-{name}-")
        self.select()
        programs = Programs("")
        self.run = run.Run(settings(self.programs), STORES["annal"], programs)
        self.store = STORES["annal"](programs, self.folder)

    def select(self):
        os.environ["ANNAL_BIN_DIR"] = self.programs

    def fill(self, streams):
        self.select()
        self.run.fill(self.store, streams, streams * run.READ_BATCH)

    def measure(self, row, streams):
        self.select()
        if row in run.READ_ROWS and row != "deliver":
            first, self.run.streams = self.run.streams, 0
            kind = "read-all" if row == "read-all" else "read-stream"
            result = self.run.measure(self.store, kind, streams, run.READ_ROWS[row] | {"batch": run.READ_BATCH})
            self.run.streams = first
            return result
        self.run.streams += max(streams, run.BATCH_STREAMS)
        options = run.APPEND_ROWS.get(row, run.READ_ROWS.get(row))
        return self.run.measure(self.store, "deliver" if row == "deliver" else "append", run.BATCH_STREAMS, options)

    def end(self):
        self.select()
        self.store.stop()
        shutil.rmtree(self.folder, ignore_errors=True)


def line(row, name, values):
    text = ", ".join(f"{SHOWN[key]} {value:.4g}" for key, value in values.items())
    print(f"{row:15} {name:7} {text}", flush=True)


def shown(result):
    return {key: result[key] for key in SHOWN if key in result}


def paired(before, after):
    logs = [math.log(new["events_per_s"] / old["events_per_s"]) for old, new in zip(before, after, strict=True)]
    return f"{math.exp(statistics.fmean(logs)):.2f} ± {statistics.stdev(logs) / math.sqrt(len(logs)):.2f}"


def compare(builds, row, pairs, streams):
    results = {build.name: [] for build in builds}
    for number in range(pairs):
        for build in builds if number % 2 == 0 else reversed(builds):
            results[build.name].append(shown(build.measure(row, streams)))
            line(row, build.name, results[build.name][-1])
    medians = {
        name: {key: statistics.median(one[key] for one in runs) for key in runs[0]} for name, runs in results.items()
    }
    before, after = (medians[build.name] for build in builds)
    for name, values in medians.items():
        line(row, f"{name} *", values)
    line(row, "ratio *", {key: after[key] / before[key] for key in after if before.get(key)})
    if pairs > 1 and before.get("events_per_s"):
        print(f"{row:15} pairs * events/s {paired(*results.values())}", flush=True)


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    counts = os.environ.get("COUNT", "")
    if counts not in ("", "instructions"):
        sys.exit(f"pairs.py: COUNT must be 'instructions' or empty, not '{counts}'")
    for folder in sys.argv[1:]:
        for program in ("annald", "annal") if counts else ("annald", "annal", "bench/peers/bench-annal"):
            if not os.access(os.path.join(folder, program), os.X_OK):
                sys.exit(f"pairs.py: '{folder}' has no {program}; set BEFORE to a copy of a complete build/release")
    environment = {"ROWS": "read-all", "SECONDS_PER_ROW": "3", "FILL_STREAMS": "500" if counts else "4000"} | {
        name: value for name, value in os.environ.items() if value
    }
    pairs = run.Settings.number(environment, "PAIRS", 4)

    def settings(programs):
        return run.Settings(environment | {"ANNAL_BIN_DIR": programs})

    chosen = settings("")
    builds = []
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))  # so that the nodes are stopped
    try:
        if counts:
            instructions.compare(sys.argv[1], sys.argv[2], settings(os.path.abspath(sys.argv[2])))
            return
        for name, folder in zip(("before", "after"), sys.argv[1:]):
            builds.append(Build(name, folder, settings))
            builds[-1].store.start()
            builds[-1].fill(chosen.fill_streams)
        for row in chosen.rows:
            if row == "failover":
                sys.exit("pairs.py: failover takes no part: its clusters would not stay the same")
            compare(builds, row, pairs, chosen.fill_streams)
    except (run.RowError, StoreError) as problem:
        sys.exit(f"pairs.py: {problem}")
    finally:
        for build in builds:
            build.end()


if __name__ == "__main__":
    main()
