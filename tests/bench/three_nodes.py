"""A cluster of three nodes for one measurement that can fail."""

import os
import sys
import tempfile
from collections.abc import Callable

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))

from cluster import Cluster  # noqa: E402


def processor_seconds(cluster: Cluster) -> float:
    ticks = 0
    for node in cluster.running():
        with open(f"/proc/{node.pid()}/stat", encoding="ascii") as file:
            ticks += sum(int(field) for field in file.read().rsplit(")", 1)[1].split()[11:13])
    return float(ticks / os.sysconf("SC_CLK_TCK"))


def measure(name: str, folder: str, work: Callable[[Cluster], str | None], settings: tuple[str, ...] = ()) -> None:
    """`work` returns what is wrong, if anything is: that ends the program with an error."""
    cluster = Cluster(3, settings, folder=tempfile.mkdtemp(prefix=f"annal-{name}-", dir=folder))
    problem: str | None = "it was cut off"
    try:
        cluster.start()
        problem = work(cluster)
    finally:
        cluster.close()
    if problem:
        sys.exit(f"FAILED: {problem}")
