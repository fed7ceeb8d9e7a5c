"""A new leader erases every acknowledged event, including those that it has not applied yet."""

from __future__ import annotations

import os
import select
import signal
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from annal_rpc import ConnectionLost, RpcError, event
from case import OwnCase
from cluster import Node, program
from pidfd import pidfd_open, pidfd_send_signal

TRANSIENT = ("NO_LEADER", "NOT_READY", "TIMEOUT", "OVERLOADED")


def erase_stream(node: Node, stream: str, until: int) -> Any:
    """Retries through the election, so that the request reaches the new leader at once."""
    request = {"query": [{"streams": [stream]}], "until": until, "id": uuid.uuid4().bytes}
    deadline = time.monotonic() + 60
    while True:
        try:
            return node.call("erase", request, 30)
        except (RpcError, ConnectionLost, OSError) as error:
            if getattr(error, "code", "NO_LEADER") not in TRANSIENT or time.monotonic() > deadline:
                raise
        time.sleep(0.002)


class ElectionTest(OwnCase):
    def test_an_erasure_during_an_election_finds_the_last_events(self) -> None:
        nodes = list(self.cluster.nodes.values())
        self.cluster.leader().call("append", {"stream": "Other-1", "events": [event()]})
        self.cluster.wait_converged()
        streams = [f"Customer-{node.number}" for node in nodes]
        writes = [{"stream": "Other-1", "events": [event() for _ in range(9000)]}]  # slow to apply
        writes += [{"stream": stream, "events": [event(data=b"Anna")]} for stream in streams]
        processes = [pidfd_open(node.pid()) for node in nodes]
        until = self.cluster.leader().call("append", {"writes": writes}, 30)["position"]
        for process in processes:
            pidfd_send_signal(process, signal.SIGKILL)
        for process in processes:
            select.select([process], [], [])  # its ports are free only when its last thread has exited
            os.close(process)
        with ThreadPoolExecutor(len(nodes)) as pool:
            results = pool.map(erase_stream, nodes, streams, [until] * len(nodes))
            for node in nodes:
                node.restart()
            self.assertEqual([result["events"] for result in results], [1, 1, 1])
        head = self.cluster.leader().call("ping")["head"]
        self.assertEqual(erase_stream(self.cluster.leader(), "Nobody-1", head + 1000)["until"], head)


class OutageTest(OwnCase):
    def test_the_cli_gives_up_within_the_usual_timeout_without_a_quorum(self) -> None:
        leader = self.cluster.leader()
        leader.call("append", {"stream": "Customer-1", "events": [event()]})
        for node in self.cluster.followers():
            node.stop()
        command = [program("annal"), "erase", "Customer-1", "--yes", "--url", f"annal://{leader.address}"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        self.assertEqual(result.returncode, 3, result.stderr)
