"""Stops a test suite whose log has stopped growing.

usage: watchdog.py PID LOG SECONDS

PID is the `timeout` process that runs the suite. Time in which the suite waits for a CPU does not count, so a busy
machine does not look like a hang. A suite that sleeps or computes for SECONDS without any output does.
"""

import contextlib
import os
import signal
import sys
import time
from pathlib import Path
from typing import NamedTuple


class Process(NamedTuple):
    pid: int
    parent: int
    name: str
    runnable: bool
    cpu_seconds: float  # including the children that it has waited for


def process_tree(root: int) -> list[Process]:
    """Returns the process and its descendants, parents first."""
    processes = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # the process has exited
            head, _, rest = Path("/proc", pid, "stat").read_text(errors="replace").rpartition(")")
            fields = rest.split()
            cpu_seconds = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
            processes.append(Process(int(pid), int(fields[1]), head.partition("(")[2], fields[0] == "R", cpu_seconds))
    tree = [process for process in processes if process.pid == root]
    for parent in tree:
        tree.extend(process for process in processes if process.parent == parent.pid)
    return tree


def seconds_spent(before: list[Process], after: list[Process], interval: float) -> float:
    """Returns the part of the interval in which the suite could have made progress."""
    if not any(process.runnable for process in after):
        return interval
    used = sum(process.cpu_seconds for process in after) - sum(process.cpu_seconds for process in before)
    return min(max(used, 0), interval)


def stop(tree: list[Process], log: Path, limit: float) -> None:
    names = ", ".join(process.name for process in tree[1:])
    with log.open("a") as file:
        print(f"\nERROR: a test hangs: no output for {limit:g} s from {names}", file=file)
    # SIGALRM makes `timeout` expire. It signals only its own process group, which some descendants have left.
    os.kill(tree[0].pid, signal.SIGALRM)
    for process in tree[1:]:
        with contextlib.suppress(OSError):
            if os.getpgid(process.pid) != tree[0].pid:
                os.kill(process.pid, signal.SIGTERM)


def watch(root: int, log: Path, limit: float) -> None:
    interval, silent, size = limit / 60, 0.0, 0
    before: list[Process] = []
    while tree := process_tree(root):
        previous_size, size = size, log.stat().st_size
        silent = silent + seconds_spent(before, tree, interval) if size == previous_size else 0
        if silent > limit:
            stop(tree, log, limit)
            return
        before = tree
        time.sleep(interval)


if __name__ == "__main__":
    watch(int(sys.argv[1]), Path(sys.argv[2]), float(sys.argv[3]))
