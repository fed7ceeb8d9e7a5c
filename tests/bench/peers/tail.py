#!/usr/bin/env python3
"""Traces appends and reports where the slowest 1% spend their time: `make bench-tail`.

Usage: tail.py [WORKLOAD]...      default: append-1 append-64 deliver
Environment: ANNAL_BIN_DIR, SECONDS_PER_ROW (default 5)
             WARM_UP_SECONDS   of appends before the trace; after 60, the log reuses its segments (default: none)

Each workload runs on a new cluster while `perf record` traces the scheduler, which requires root.
timeline.py explains how the time is attributed.
"""

from __future__ import annotations

import array
import glob
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence

import run
from store import Programs, Store, StoreError
from stores import STORES
from timeline import CAUSES, EVENTS, Role, Timeline

Sample = tuple[int, int]
THREAD_ROLES = {"annald": Role.LOOP, "flush": Role.FLUSH, "log-files": Role.LOG_FILES}
MIDDLE_SAMPLES = 2000


def thread_roles(store: Store) -> dict[int, Role]:
    roles = {}
    for process in store.process_ids():
        for task in glob.glob(f"/proc/{process}/task/*"):
            with open(f"{task}/comm", encoding="utf-8") as file:
                roles[int(os.path.basename(task))] = THREAD_ROLES.get(file.read().strip(), Role.WORKER)
    return roles


def read_samples(path: str) -> list[Sample]:
    """Returns the operations, fastest first."""
    values = array.array("q")
    with open(path, "rb") as file:
        values.frombytes(file.read())
    return sorted(zip(values[::2], values[1::2], strict=True), key=lambda sample: sample[1] - sample[0])


def trace(settings: run.Settings, workload: str, scratch: str) -> tuple[list[Sample], Timeline]:
    folder = tempfile.mkdtemp(prefix="annal-tail-")
    store = STORES["annal"](Programs(""), folder)
    options = (run.APPEND_ROWS | run.READ_ROWS)[workload] | {
        "row": "deliver" if workload == "deliver" else "append",
        "seconds": settings.seconds,
        "samples": f"{scratch}/samples",
    }
    record = ["perf", "record", "-q", "-a", "-k", "monotonic", "-m", "64M", "-o", f"{scratch}/trace"]
    try:
        store.start()
        client = [os.path.join(settings.programs, "bench-annal"), f"--servers={','.join(store.servers())}"]
        if warm_up := os.environ.get("WARM_UP_SECONDS"):
            appends = ["--row=append", "--in-flight=1", f"--seconds={warm_up}", f"--first-stream={run.BATCH_STREAMS}"]
            subprocess.run([*client, *appends], stdout=subprocess.DEVNULL, check=True)
        client += [f"--{name}={value}" for name, value in options.items()]
        subprocess.run([*record, "-e", ",".join(EVENTS), "--", *client], stdout=subprocess.DEVNULL, check=True)
        roles = thread_roles(store)
    finally:
        store.stop()
        shutil.rmtree(folder, ignore_errors=True)
    script = ["perf", "script", "--ns", "-F", "tid,cpu,time,event,trace", "-i", f"{scratch}/trace"]
    lines = subprocess.run(script, capture_output=True, text=True, errors="replace", check=True).stdout
    return read_samples(f"{scratch}/samples"), Timeline(lines.splitlines(), roles, client="bench-annal")


def report(workload: str, samples: Sequence[Sample], timeline: Timeline) -> None:
    count = len(samples)
    p50, p99 = ((end - begin) / 1e6 for begin, end in (samples[count // 2], samples[count * 99 // 100]))
    middle = samples[count * 45 // 100 : count * 55 // 100]
    groups = (middle[:: len(middle) // MIDDLE_SAMPLES + 1], samples[count * 99 // 100 :])
    print(f"\n{workload}: {count:,} operations, p50 {p50:.2f} ms, p99 {p99:.2f} ms ({p99 / p50:.1f} times p50)")
    print(f"  {'mean ms per operation':44} {'median':>8} {'slowest 1%':>11}")
    for cause in CAUSES:
        usual, slow = (statistics.fmean(timeline.spent_ns(cause, *one) for one in group) / 1e6 for group in groups)
        print(f"  {cause:44} {usual:8.3f} {slow:11.3f}")
    usual, slow = (statistics.fmean(timeline.faults(*one) for one in group) for group in groups)
    print(f"  {'page faults on the request path (count)':44} {usual:8.1f} {slow:11.1f}", flush=True)


def main() -> None:
    settings = run.Settings(os.environ)
    workloads = sys.argv[1:] or ["append-1", "append-64", "deliver"]
    for workload in workloads:
        if workload not in run.APPEND_ROWS and workload != "deliver":
            sys.exit(f"tail.py: unknown workload {workload}; use deliver or one of {' '.join(run.APPEND_ROWS)}")
    try:
        for workload in workloads:
            # The trace stays in memory, so that writing it does not disturb the disk.
            with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:
                report(workload, *trace(settings, workload, scratch))
    except (StoreError, subprocess.CalledProcessError) as problem:
        sys.exit(f"tail.py: {problem}")


if __name__ == "__main__":
    main()
