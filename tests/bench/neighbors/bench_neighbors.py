"""Runs a light service beside each heavy load of another account, on a secure cluster of three nodes.

Exits with 1 if one of the service's calls fails or the leader changes.
"""

import argparse
import asyncio
import json
import multiprocessing
import os
import sys
import threading
import time
import traceback
from importlib import import_module
from pathlib import Path
from typing import Any

from neighbor_loads import LOADS, PASSWORD, Job
from neighbor_service import OPERATIONS, serve

AFTER_S = 1  # the service continues for this long after the load has been killed
COLUMNS = ("failed", *(f"{name}_ms" for name in OPERATIONS), "elections", "growth_mib", "cpu_after_ms", "load_done")
LEGEND = """Latencies are the service's p99; the aim is 250 ms.
growth_mib is the leader's peak memory growth, cpu_after_ms its CPU time in the second after the load.
load_done is the number of the load's own operations that succeeded.
"""
PROCESSES = multiprocessing.get_context("fork")


def prepare(cluster: Any) -> dict[str, str]:
    """Stores 60,000 events of 100 tenants, and returns the accounts' tokens. No event is both paid and in the EU."""
    data = json.dumps({"name": "Customer", "note": "x" * 120}).encode()
    events = [
        {"type": kind, "tags": [f"region:{region}"], "data": data}
        for kind, region in (("Issued", "eu"), ("Paid", "us"))
    ]
    grants = {"checkout": ["writer:Order-*"], "batch": ["writer:*", "erase:*", "checkpoint:*", "delete:*"]}
    with cluster.leader().connect() as admin:
        for first in range(0, 3000, 250):
            streams = (f"tenant{number % 100}/Invoice-{number}" for number in range(first, first + 250))
            admin.append({"writes": [{"stream": stream, "events": events * 10} for stream in streams]})
        admin.call("user_put", {"user": "batch", "password": PASSWORD, "grants": ["reader:*"]})
        while admin.call("stats")["durable_position"] < 60_000:
            time.sleep(0.2)
        return {name: admin.call("token_make", {"token": name, "grants": grants[name]})["token"] for name in grants}


def run_load(name: str, job: Job) -> None:
    def crash(failure: threading.ExceptHookArgs) -> None:
        traceback.print_exception(failure.exc_value)
        os._exit(1)

    threading.excepthook = crash
    LOADS[name](job)


def measure(cluster: Any, tokens: dict[str, str], name: str, seconds: float) -> dict[str, int]:
    leader, ready, go = cluster.leader(), PROCESSES.Event(), PROCESSES.Event()
    urls = {account: cluster.url().replace(cluster.token(), token) for account, token in tokens.items()}
    term, memory = leader.call("stats")["term"], [leader.memory_bytes()]
    cpu_ms: list[int] = []

    def begin() -> None:
        ready.set()
        go.wait()

    def watch_load() -> None:
        with leader.connect() as admin:
            go.set()
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                time.sleep(0.05)
                memory.append(leader.memory_bytes())
            process.kill()
            cpu_ms.append(admin.call("stats")["cpu_ms"])
            time.sleep(AFTER_S)
            cpu_ms.append(admin.call("stats")["cpu_ms"])

    job = Job(leader, tokens["batch"], urls["batch"], begin, PROCESSES.RawValue("q"))
    process = PROCESSES.Process(target=run_load, args=(name, job), daemon=True)
    process.start()
    while process.is_alive() and not ready.wait(0.1):
        pass
    measured = asyncio.run(serve(urls["checkout"], watch_load))
    process.join()
    if process.exitcode == 1:
        sys.exit(f"the load {name} has crashed")
    if measured.failures:
        print(f"{name}: the first failure was {measured.failures[0]}", file=sys.stderr)
    elections = cluster.leader().call("stats")["term"] - term
    values = [len(measured.failures), *map(measured.p99_ms, OPERATIONS), elections]
    values += [(max(memory) - memory[0]) >> 20, cpu_ms[1] - cpu_ms[0], job.done.value]
    return dict(zip(COLUMNS, values, strict=True))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=LOADS, metavar="LOAD", help=", ".join(LOADS))
    parser.add_argument("--seconds", type=float, default=5, help="the duration of each load (default: 5)")
    parser.add_argument("--json", type=Path, help="also write the results to this file")
    options, results = parser.parse_args(), {}
    cluster = import_module("cluster").Cluster(secure=True, patient=True)
    try:
        tokens = prepare(cluster.start())
        print(f"{LEGEND}\n{'load':24}", *COLUMNS, flush=True)
        for name in (name for name in LOADS if name in options.loads):
            results[name] = measure(cluster, tokens, name, options.seconds)
            print(f"{name:24}", *(f"{value:{len(key)}}" for key, value in results[name].items()), flush=True)
    finally:
        cluster.close()
    if options.json:
        options.json.write_text(json.dumps(results, indent=1) + "\n")
    return int(any(row["failed"] or row["elections"] for row in results.values()))


if __name__ == "__main__":
    sys.exit(main())
