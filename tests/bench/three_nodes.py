"""What measurements on a cluster of three nodes share."""

import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))

from cluster import Cluster, program  # noqa: E402

# A cluster that is stopped while another one has its turn keeps its leader.
PATIENT = "election-timeout-ms=5000"


def new_id() -> bytes:
    """Of version 7, as clients make them. Random ones go about ten times as slowly: each takes a page along."""
    number = (time.time_ns() // 1_000_000) << 80 | int.from_bytes(os.urandom(10), "big")
    return (number & ~(0xF << 76 | 0x3 << 62) | 0x7 << 76 | 0x2 << 62).to_bytes(16, "big")


def fast_clock(factor: int) -> dict[str, str]:
    """The environment of processes whose time of day goes so many times as fast from now on (fast_clock.c)."""
    library = os.path.join(os.path.dirname(program("annald")), "bench", "fast_clock.so")
    if not os.path.exists(library):
        sys.exit(f"no {library}: `make bench-removal` and `make bench-retention` build it")
    return {**os.environ, "LD_PRELOAD": library, "FAST_CLOCK": f"{int(time.time())} {factor}"}


def tell(cluster: Cluster, what: signal.Signals) -> None:
    """To stop its nodes, or to let them go on: all at once."""
    for process in [node.pid() for node in cluster.running()]:
        os.kill(process, what)


def processor_seconds(cluster: Cluster) -> float:
    ticks = 0
    for node in cluster.running():
        with open(f"/proc/{node.pid()}/stat", encoding="ascii") as file:
            ticks += sum(int(field) for field in file.read().rsplit(")", 1)[1].split()[11:13])
    return float(ticks / os.sysconf("SC_CLK_TCK"))


def measure(
    name: str,
    folder: str,
    work: Callable[[Cluster], str | None],
    settings: tuple[str, ...] = (),
    environment: dict[str, str] | None = None,
) -> None:
    """`work` returns what is wrong, if anything is: that ends the program with an error."""
    cluster = Cluster(3, settings, folder=tempfile.mkdtemp(prefix=f"annal-{name}-", dir=folder))
    cluster.environment = environment
    problem: str | None = "it was cut off"
    try:
        cluster.start()
        problem = work(cluster)
    finally:
        tell(cluster, signal.SIGCONT)
        cluster.close()
    if problem:
        sys.exit(f"FAILED: {problem}")
