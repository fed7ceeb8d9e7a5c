"""What measurements on a cluster of three nodes share."""

import os
import signal
import sys
import tempfile
from collections.abc import Callable

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))

from cluster import Cluster, program  # noqa: E402

__all__ = ["PATIENT", "Cluster", "measure", "program"]

# A cluster that is stopped while another one has its turn keeps its leader.
PATIENT = "election-timeout-ms=5000"


def tell(cluster: Cluster, what: signal.Signals) -> None:
    """To stop its nodes, or to let them go on: all at once."""
    for process in [node.pid() for node in cluster.running()]:
        os.kill(process, what)


def measure(name: str, folder: str, work: Callable[[Cluster], str | None], settings: tuple[str, ...] = ()) -> None:
    """`work` returns what is wrong, if anything is: that ends the program with an error."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))  # so that the nodes are stopped
    cluster = Cluster(3, settings, folder=tempfile.mkdtemp(prefix=f"annal-{name}-", dir=folder))
    problem: str | None = "it was cut off"
    try:
        cluster.start()
        problem = work(cluster)
    finally:
        tell(cluster, signal.SIGCONT)
        cluster.close()
    if problem:
        sys.exit(f"FAILED: {problem}")
