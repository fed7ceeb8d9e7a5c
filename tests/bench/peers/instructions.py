"""Counts the instructions that the nodes of two builds execute per event: `make bench-pairs COUNT=instructions`.

The nodes run under callgrind. So that the counts do not depend on how long a run takes, they exclude the requests that
poll a node, and the periodic work that the same cluster does while it is idle.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path

import run
from store import Programs, StoreError
from store_annal import Annal

CALLGRIND = (
    "valgrind --tool=callgrind --quiet --fair-sched=yes --compress-strings=no --instr-atstart=no "
    "--toggle-collect=method_stats --toggle-collect=method_ping --collect-atstart=yes"
)
# Callgrind slows a node down about 50 times, which must not cause elections.
SLOW_NODE = "--heartbeat-ms 1000 --election-timeout-ms 4000"
IDLE_SECONDS = 5
SINGLE_APPENDS = 2000
FUNCTIONS_SHOWN = 8

Profile = dict[str, float]  # each function's own instructions, per event or per second


def parse_profile(text: str) -> Counter[str]:
    """Returns each function's own instructions."""
    counts: Counter[str] = Counter()
    function, is_call = "", False
    for line in text.splitlines():
        if line.startswith("fn="):
            function = line[3:].split("'")[0].split(".")[0]  # without the marks of recursion and of the compiler
            function = "(no symbol)" if function.startswith("0x") else function
        elif line and line[0] in "0123456789+-*" and not is_call:
            counts[function] += int(line.split()[1])
        is_call = line.startswith("calls=")
    return counts


class CountedBuild:
    """One build's cluster, whose annald is a script that starts callgrind."""

    def __init__(self, programs: Path, directory: Path, settings: run.Settings) -> None:
        self.directory = directory
        words = shlex.join([f"--callgrind-out-file={directory}/profile.%p", str(programs / "annald")])
        (directory / "annald").write_text(f'#!/bin/sh\nexec {CALLGRIND} {words} {SLOW_NODE} "$@"\n')
        (directory / "annald").chmod(0o755)
        (directory / "annal").symlink_to(programs / "annal")
        os.environ["ANNAL_BIN_DIR"] = str(directory)
        self.run = run.Run(settings, Annal, Programs(""))
        self.store = Annal(Programs(""), str(directory))

    def control(self, option: str) -> None:
        command = ["callgrind_control", option, *map(str, self.store.process_ids())]
        subprocess.run(command, capture_output=True, check=True)

    def count(self, work: Callable[[], float | None]) -> tuple[Counter[str], float, float]:
        """Returns the instructions, the elapsed seconds, and the number of events that work() returns."""
        begun = time.monotonic()
        self.control("--zero")
        events = work() or 0
        seconds = time.monotonic() - begun
        self.control("--dump")
        counts: Counter[str] = Counter()
        for path in self.directory.glob("profile.*.*"):
            counts += parse_profile(path.read_text(errors="replace"))
            path.unlink()
        return counts, seconds, events

    def append(self, row: str) -> float:
        options, streams = run.APPEND_ROWS[row], SINGLE_APPENDS
        if "batch" in options:  # one per Raft entry, because the cost of compression depends on the entry's size
            options, streams = options | {"in-flight": 1}, self.run.settings.fill_streams
        events: float = self.run.measure(self.store, "fill", streams, options)["events"]
        self.run.streams += streams
        return events

    def read(self, row: str) -> float:
        options = run.READ_ROWS[row] | {"batch": run.READ_BATCH, "warm-up": 0, "first-stream": 0}
        kind = "read-all" if row == "read-all" else "read-stream"
        result = self.run.measure(self.store, kind, self.run.settings.fill_streams, options)
        return float(result["events_per_s"] * result["seconds"])

    def profile(self, row: str, idle: Profile) -> Profile:
        counts, seconds, events = self.count(partial(self.append if row in run.APPEND_ROWS else self.read, row))
        return {name: (count - idle.get(name, 0) * seconds) / events for name, count in counts.items()}


def count_build(programs: str, settings: run.Settings) -> dict[str, Profile]:
    with tempfile.TemporaryDirectory(prefix="annal-instructions-") as directory:
        build = CountedBuild(Path(programs).resolve(), Path(directory), settings)
        try:
            build.store.start()
            build.append("batch-100")
            build.control("--instr=on")
            counts, seconds, _ = build.count(partial(time.sleep, IDLE_SECONDS))
            idle = {name: count / seconds for name, count in counts.items()}
            profiles = {}
            for row in sorted(settings.rows, key=lambda row: row in run.APPEND_ROWS):  # all reads see the same log
                print(f"{row:15} counting {programs}", flush=True)
                profiles[row] = build.profile(row, idle)
            return profiles
        finally:
            build.store.stop()


def report(row: str, before: Profile, after: Profile) -> None:
    old, new = sum(before.values()), sum(after.values())
    print(f"{row:15} instructions per event: before {old:,.0f}, after {new:,.0f}, ratio {new / old:.3f}")
    names = sorted(before | after, key=lambda name: -abs(after.get(name, 0) - before.get(name, 0)))
    for name in names[:FUNCTIONS_SHOWN]:
        print(f"    {name:40} {before.get(name, 0):10,.1f} {after.get(name, 0):10,.1f}")


def compare(before: str, after: str, settings: run.Settings) -> None:
    """Prints each workload's totals, and the functions whose counts differ most. One client serves both builds."""
    for row in settings.rows:
        if row == "deliver" or row in Annal.lacks or row not in run.APPEND_ROWS | run.READ_ROWS:
            raise StoreError(f"the instructions of {row} cannot be counted; choose appends or reads")
    if shutil.which("valgrind") is None:
        raise StoreError("counting instructions requires valgrind; install it")
    old, new = (count_build(programs, settings) for programs in (before, after))
    for row, profile in old.items():
        report(row, profile, new[row])
