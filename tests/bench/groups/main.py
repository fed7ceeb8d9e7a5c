#!/usr/bin/env python3
"""Measures consumer groups beside a JetStream pull consumer and a Kafka share group: `make bench-groups`."""

from __future__ import annotations

import argparse
import contextlib
import datetime
import json
import os
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from typing import Any

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "peers"))

import namespace  # noqa: E402
import report  # noqa: E402
from driver import Driver  # noqa: E402
from run import machine  # noqa: E402
from store import ROOT, Programs, Store, StoreError  # noqa: E402
from store_kafka import Kafka  # noqa: E402
from stores import STORES  # noqa: E402
from workloads import Workloads  # noqa: E402

SCALING = ("groups-100", "groups-1000", "workers-100", "workers-1000")
# The workloads in each tuple share a cluster. `failover` comes last, because the killed node stays down.
ANNAL = (
    ("drain", "single", "output", "latency", "parked", "idle", "failover"),
    ("timers", "overdue", "pending"),
    *((name,) for name in SCALING),
)
NATS = (("drain", "single", "latency", "idle"), ("failover",), ("timers", "pending"))
KAFKA = (("drain", "single", "latency", "failover"),)
PLANS = {"annal": ANNAL, "nats": NATS, "nats-sync": NATS, "kafka": KAFKA, "kafka-sync": KAFKA}
WORKLOADS = [name for names in ANNAL for name in names]

# These shorten the setup of a group, and allow a short lease. A group uses one partition of each internal topic.
KAFKA_SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.share.heartbeat.interval.ms": 1000,
    "group.share.min.heartbeat.interval.ms": 1000,
    "group.share.min.record.lock.duration.ms": 5000,
}


def driver_command(store: Store) -> list[str]:
    if isinstance(store, Kafka):
        class_path = [store.programs.built("kafka", "jars") + "/*", store.programs.built("kafka_driver", "classes")]
        return ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", ":".join(class_path), "KafkaDriver"]
    if store.program == "nats":
        return [store.programs.built("nats_driver", "driver")]
    return [os.path.join(os.environ["ANNAL_BIN_DIR"], "bench", "groups-annal")]


@contextlib.contextmanager
def cluster(name: str, programs: Programs) -> Iterator[Driver]:
    with contextlib.ExitStack() as cleanup:
        folder = cleanup.enter_context(tempfile.TemporaryDirectory(prefix=f"annal-groups-{name}-"))
        store = STORES[name](programs, folder)
        command = driver_command(store)
        if isinstance(store, Kafka):
            store.more_settings = store.more_settings | KAFKA_SETTINGS
        cleanup.callback(store.stop)
        os.sync()  # or the removal of the previous cluster's files would delay this cluster's first writes
        store.start()
        driver = Driver(store, command)
        cleanup.callback(driver.kill)
        yield driver


def measure(name: str, programs: Programs, workloads: Sequence[str], size: float) -> dict[str, Any]:
    """Runs workloads on one cluster. After a failure, the remaining workloads get a new cluster."""
    measured: dict[str, Any] = {}
    left = list(workloads)
    while left:
        try:
            with cluster(name, programs) as driver:
                while left:
                    begun = time.monotonic()
                    method, *counts = left[0].split("-")
                    results = getattr(Workloads(driver, size), method)(*map(int, counts))
                    text = ", ".join(f"{key} {value:,.2f}" for key, value in results.items())
                    print(f"  {name:10} {left[0]:12} {time.monotonic() - begun:3.0f} s  {text}", flush=True)
                    measured[left.pop(0)] = results
        except StoreError as problem:
            if not left:
                raise
            print(f"  {name:10} {left[0]:12} failed: {problem}", flush=True)
            measured[left.pop(0)] = {"problem": str(problem)}
    return measured


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--peers", nargs="+", choices=list(PLANS), default=list(PLANS), help="default: all")
    parser.add_argument("--rows", nargs="+", choices=WORKLOADS, default=WORKLOADS, help="workloads; default: all")
    parser.add_argument("--size", type=float, default=1, help="factor for event counts and durations; default: 1")
    parser.add_argument("--json", help="file for the results")
    arguments = parser.parse_args()
    if not 0 < arguments.size <= 100:
        parser.error("--size must be greater than 0 and at most 100")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))  # so that the nodes are stopped
    os.environ.setdefault("ANNAL_BIN_DIR", os.path.join(ROOT, "build", "release"))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # for 1,000 workers
    try:
        namespace.enter()
    except OSError as problem:
        sys.exit(f"main.py: {problem.strerror}")
    programs, begun = Programs(os.path.join(ROOT, "build", "peers")), time.monotonic()
    when = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d %H:%M UTC")
    run = {"when": when, "machine": machine(), "size": arguments.size, "versions": [], "stores": {}}
    for name in arguments.peers:
        measured = run["stores"][name] = {}
        try:
            run["versions"].append(STORES[name](programs, "").version())
            for names in PLANS[name]:
                measured |= measure(name, programs, [one for one in names if one in arguments.rows], arguments.size)
        except StoreError as problem:
            measured["setup"] = {"problem": str(problem)}
    run["seconds"] = time.monotonic() - begun
    if arguments.json:
        with open(arguments.json, "w", encoding="utf-8") as file:
            json.dump(run, file, indent=1)
    print("\n" + report.markdown(run))
    return 1 if report.problems(run["stores"]) else 0


if __name__ == "__main__":
    sys.exit(main())
