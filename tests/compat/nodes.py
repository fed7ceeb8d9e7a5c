"""The helpers of tests/system as the tests of compatibility use them: clusters at addresses that
stay the same, whose nodes run this build or an earlier one.

What a data directory knows of its cluster are the addresses of the members. So the clusters whose
data is kept have addresses of their own, 127.73.4.N, and one test at a time has them.
"""

from __future__ import annotations

import importlib
import os
import socket
import subprocess
import sys
import time
from typing import Any

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.append(os.path.join(ROOT, "tests", "system"))  # last, so that this directory's test modules come first


def system_module(name: str) -> Any:
    """Returns a module of tests/system. These modules have no types."""
    return importlib.import_module(name)


annal_rpc = system_module("annal_rpc")
cluster_module = system_module("cluster")

HOSTS = "127.73.4"
BASE_PORT = 18400
PORTS_WAIT_SECONDS = 600  # another checkout may be running its upgrade tests
LEVEL_LOWEST = 21  # of a running cluster
PASSING = (OSError, annal_rpc.ConnectionLost, annal_rpc.NoAnswer, annal_rpc.RpcError)


def program(name: str) -> str:
    """Path of annald or annal of the build that is tested."""
    return str(cluster_module.program(name))


BUILD = os.path.dirname(program("annald"))


class Addresses:
    """Nobody else on this machine has the clusters' addresses while this object is open."""

    def __init__(self) -> None:
        self.reservation = socket.socket(socket.AF_UNIX)
        deadline = time.monotonic() + PORTS_WAIT_SECONDS
        while True:
            try:
                self.reservation.bind(f"\0annal-compat-{HOSTS}:{BASE_PORT}")
                return
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)

    def close(self) -> None:
        self.reservation.close()


def make_cluster(folder: str, numbers: tuple[int, ...] = (1, 2, 3), settings: tuple[str, ...] = ()) -> Any:
    """A Cluster of tests/system in that folder, at the kept addresses. `start` makes it, or finds
    it there."""
    cluster = cluster_module.Cluster(len(numbers), settings, folder, HOSTS)
    cluster.base_port = BASE_PORT
    cluster.nodes = {number: cluster_module.Node(cluster, number) for number in numbers}
    return cluster


def use_build(cluster: Any, folder: str) -> None:
    """Nodes that start from now on are of that build."""
    cluster.environment = {**os.environ, "ANNAL_BIN_DIR": folder}


def level_of(node: Any) -> int:
    """Returns the cluster's feature level as the node knows it."""
    return int(node.call("cluster_status")["level"])


def digest_at(node: Any, position: int, timeout: float = 60) -> str:
    """The running hash of one node, once it has come so far."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            answer = node.call("digest", {"position": position}, timeout=10)
            return str(answer["hash"])
        except PASSING:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def run_tool(build: str, *arguments: str, url: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(
        [os.path.join(build, "annal"), *arguments],
        input=stdin,
        capture_output=True,
        env={**os.environ, "ANNAL_URL": url and cluster_module.with_long_timeout(url)},
        timeout=120,
        check=False,
    )
