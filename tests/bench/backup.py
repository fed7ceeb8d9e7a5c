#!/usr/bin/env python3
"""Measures continuous backup and point-in-time restore. Needs about 12 GB in TMPDIR, and under four minutes.

appends   append-64 on three nodes with and without `annal backup --follow`, in interleaved pairs
sizes     the restore rate, and the peak private memory of the follower and of the restore, at each number of events
files     verify, restore and the follower's restart, with a month of increments
"""

import argparse
import contextlib
import os
import shutil
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from cluster import Cluster, program  # noqa: E402
from follower import Follower, files  # noqa: E402
from three_nodes import processor_seconds  # noqa: E402

PAIRS_PER_CLUSTER = 2  # a growing store would soon measure the disk
INTERVALS_PER_TURN = 3


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 600
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(0.02)


def head(cluster: Cluster) -> int:
    return int(cluster.leader().call("ping")["head"])


def cpu_seconds(pid: int) -> float:
    with open(f"/proc/{pid}/stat", encoding="ascii") as file:
        return sum(map(int, file.read().rsplit(")", 1)[1].split()[11:13])) / os.sysconf("SC_CLK_TCK")


class PeakMemory(threading.Thread):
    """Samples a process's private memory until the process ends. Mapped files are not counted."""

    def __init__(self, pid: int) -> None:
        super().__init__(daemon=True)
        self.pid, self.mib = pid, 0.0
        self.start()

    def run(self) -> None:
        with contextlib.suppress(OSError, IndexError):
            while True:
                with open(f"/proc/{self.pid}/status", encoding="ascii") as file:
                    self.mib = max(self.mib, int(file.read().split("RssAnon:")[1].split()[0]) / 1024)
                time.sleep(0.01)


@contextlib.contextmanager
def load(cluster: Cluster, workload: str) -> Iterator[None]:
    command = [program("annal"), "bench", "--rows", workload, "--seconds", "600", "--url", cluster.url()]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as bench:
        try:
            yield
        finally:
            bench.kill()


@contextlib.contextmanager
def following(cluster: Cluster, name: str, every: float, url: str = "") -> Iterator[Follower]:
    """Starts a follower, and waits until it is up to date."""
    follower = Follower(os.path.join(cluster.parent, name), url or cluster.url(), "--every", f"{every}s")
    follower.memory = PeakMemory(follower.process.pid)
    try:
        wait_until(lambda: "up to date at" in follower.said())
        yield follower
    finally:
        follower.kill()
        os.remove(follower.log)


def turn(cluster: Cluster, every: float, follower: Follower | None) -> tuple[float, float]:
    """Returns appends per second, and the CPU microseconds that the nodes and the follower use for one append."""

    def used() -> float:
        return processor_seconds(cluster) + (cpu_seconds(follower.process.pid) if follower else 0)

    first = head(cluster)
    with load(cluster, "append-64"):
        wait_until(lambda: head(cluster) > first + 100)
        time.sleep(every)  # from now on, each increment covers a whole interval of load
        began, first, used_before = time.monotonic(), head(cluster), used()
        time.sleep(INTERVALS_PER_TURN * every)
        appends = head(cluster) - first
        return appends / (time.monotonic() - began), (used() - used_before) / appends * 1e6


def measure_pair(cluster: Cluster, every: float, follows_first: bool) -> tuple[float, float]:
    results = {}
    for follows in (follows_first, not follows_first):
        # The leader is the most expensive node to read from.
        follower = following(cluster, "appends", every, cluster.leader().address)
        with follower if follows else contextlib.nullcontext() as running:
            results[follows] = turn(cluster, every, running)
    print(f"  {results[False][0]:8,.0f}/s {results[False][1]:5.2f} µs without", end="")
    print(f"   {results[True][0]:8,.0f}/s {results[True][1]:5.2f} µs with", flush=True)
    return results[True][0] / results[False][0], results[True][1] / results[False][1]


def measure_appends(options: argparse.Namespace) -> None:
    ratios: list[tuple[float, float]] = []
    while len(ratios) < options.pairs:
        with contextlib.closing(Cluster(3)) as cluster:
            cluster.start()
            first = len(ratios) // PAIRS_PER_CLUSTER % 2
            ratios += [measure_pair(cluster, options.every, n % 2 == first) for n in range(PAIRS_PER_CLUSTER)]
    low, median, high = statistics.quantiles([rate for rate, _ in ratios], n=4)
    cpu = statistics.median(cpu for _, cpu in ratios)
    print(f"appends with --follow: {median:.3f}x (quartiles {low:.3f} to {high:.3f}), CPU per append {cpu:.3f}x")


def run(*command: str) -> tuple[float, str]:
    """Returns the seconds that a command takes, and a description of its cost."""
    began = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        memory = PeakMemory(process.pid)
        _, status, usage = os.wait4(process.pid, 0)
    seconds = time.monotonic() - began
    if status != 0:
        sys.exit(f"{' '.join(command)} failed")
    return seconds, f"{seconds:.1f} s, {usage.ru_utime + usage.ru_stime:.1f} s of CPU, {memory.mib:.0f} MiB"


def restore(cluster: Cluster, directory: str) -> tuple[float, str]:
    cluster.stop()
    shutil.rmtree(cluster[1].data)
    return run(program("annald"), "restore", directory, "--data", cluster[1].data, "--config", cluster[1].conf)


def fill(cluster: Cluster, events: int) -> int:
    with load(cluster, "batch-100"):
        wait_until(lambda: head(cluster) >= events)
    return int(cluster[1].call("digest", {"consistency": "linearizable"})["position"])


def measure_size(events: int) -> None:
    with contextlib.closing(Cluster(1)) as cluster:
        with following(cluster.start(), "increments", 10) as follower:
            events = fill(cluster, events)
        with following(cluster, "increments", 10) as restarted:  # saves waiting for the last interval
            increments = max(follower.memory.mib, restarted.memory.mib)
        with following(cluster, "full", 10) as full:
            print(f"{events:,} events: follower {increments:.0f} MiB, {full.memory.mib:.0f} MiB for a full backup")
        shutil.rmtree(full.directory)
        seconds, cost = restore(cluster, follower.directory)
        print(f"{events:,} events: restore {events / seconds:,.0f}/s, {cost}", flush=True)


def measure_sizes(options: argparse.Namespace) -> None:
    for events in options.events.split(","):
        measure_size(int(events))


def measure_files(options: argparse.Namespace) -> None:
    with contextlib.closing(Cluster(1)) as cluster:
        fill(cluster.start(), options.files)
        whole, directory = os.path.join(cluster.parent, "whole"), os.path.join(cluster.parent, "month")
        run(program("annal"), "backup", whole, "--url", cluster.url())
        os.mkdir(directory)
        run(os.path.join(os.path.dirname(program("annal")), "bench", "backup_split"), whole, directory)
        label, began = f"{len(files(directory)):,} files:", time.monotonic()
        with following(cluster, "month", 10) as follower:
            print(f"{label} the follower restarts in {time.monotonic() - began:.1f} s, {follower.memory.mib:.0f} MiB")
        print(f"{label} verify {run(program('annal'), 'verify', directory)[1]}")
        print(f"{label} restore {restore(cluster, directory)[1]}")


def main() -> None:
    parts = {"appends": measure_appends, "sizes": measure_sizes, "files": measure_files}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--pairs", type=int, default=8)
    parser.add_argument("--every", type=float, default=1, help="seconds between increments; a turn lasts three")
    parser.add_argument("--events", default="1000000,10000000")
    parser.add_argument("--files", type=int, default=250_000)
    options = parser.parse_args()
    for name, measure in parts.items():
        if options.only in (None, name):
            measure(options)


if __name__ == "__main__":
    main()
