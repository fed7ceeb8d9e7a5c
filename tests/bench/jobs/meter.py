"""Runs a job in a client process, and measures the CPU time of that process and of its server.

A worker gets its job as a JSON argument. It connects, prints PostgreSQL's process ID or 0, and waits for a line. Then
it does the job `repeat` times, prints the number of units, and waits for the end of its input.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

HERE = Path(__file__).resolve().parent
BUILD = HERE.parents[2] / "build"
WORKERS = {
    "Python": [sys.executable, HERE / "worker_python.py"],
    "TypeScript": ["node", HERE / "worker.js"],
    "Go": [BUILD / "go/jobs"],
    "HTTP": [sys.executable, HERE / "worker_http.py"],
    "KurrentDB": [BUILD / "kurrent/python/bin/python", HERE / "worker_kurrent.py"],
    "PostgreSQL": [sys.executable, HERE / "worker_postgres.py"],
}
INTERFACES = ("Python", "TypeScript", "Go", "CLI", "HTTP", "KurrentDB", "PostgreSQL")
QUIET_S, QUIET_CORES, QUIET_TRIES = 0.1, 0.03, 600


class Cost(NamedTuple):
    units: int
    server_s: float
    client_s: float
    lag_s: float = 0

    @property
    def server_us(self) -> float:
        return self.server_s / max(self.units, 1) * 1e6

    @property
    def client_us(self) -> float:
        return self.client_s / max(self.units, 1) * 1e6

    @property
    def total_us(self) -> float:
        return self.server_us + self.client_us


def cpu_s(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # the clock that clock_getcpuclockid(3) returns on Linux


def cpu_s_when_quiet(pid: int) -> float:
    """Waits for the server's background work, so that a job pays for its own flushes and for no other job's."""
    for _ in range(QUIET_TRIES):
        before = cpu_s(pid)
        time.sleep(QUIET_S)
        if cpu_s(pid) - before < QUIET_CORES * QUIET_S:
            return before
    sys.exit("the server has been busy for a minute without a request")


def run_command(command: list[str], server: int, units: int | None) -> Cost:
    """Without `units`, each line of the output is a unit."""
    begun = cpu_s_when_quiet(server)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as child:
        lines = sum(piece.count(b"\n") for piece in iter(lambda: child.stdout.read(1 << 20), b""))
        _, status, usage = os.wait4(child.pid, 0)
    if status:
        sys.exit(f"failed: {' '.join(command)}")
    return Cost(units or lines, cpu_s_when_quiet(server) - begun, usage.ru_utime + usage.ru_stime)


def run_worker(interface: str, job: dict[str, Any], node: int, during: Callable[[], None] | None) -> Cost:
    """Calls `during` while the worker runs. The lag is how much longer the worker then takes."""
    environment = os.environ | {"NODE_PATH": str(BUILD / "typescript/user/node_modules")}
    command = [*WORKERS[interface], json.dumps(job)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment, text=True) as worker:

        def reported() -> int:
            return int(worker.stdout.readline() or sys.exit(f"the {interface} worker has failed at {job}"))

        try:
            server = reported() or node
            server_begun, client_begun = cpu_s_when_quiet(server), cpu_s(worker.pid)
            print(file=worker.stdin, flush=True)
            if during:
                during()
            ended = time.monotonic()
            units = reported()
            lag_s, client_s = time.monotonic() - ended if during else 0, cpu_s(worker.pid) - client_begun
            return Cost(units, cpu_s_when_quiet(server) - server_begun, client_s, lag_s)
        finally:
            worker.kill()
