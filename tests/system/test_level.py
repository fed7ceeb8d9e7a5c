"""The feature level of a cluster rises when all nodes support it. tests/compat checks it with released nodes."""

import os
import re
import time
from typing import Any

from annal_rpc import event
from case import OwnCase
from cluster import ROOT, Node

with open(os.path.join(ROOT, "base", "format", "feature_level.h"), encoding="utf-8") as header:
    LEVEL = max(map(int, re.findall(r"LEVEL_\w+\s+UINT32_C\((\d+)\)", header.read())))  # that this version reads
BEYOND = 1 << 40  # no log of these tests comes that far


def level_of(node: Node) -> int:
    return int(node.call("cluster_status").get("level", 1))


def wait_level(node: Node, level: int, timeout: float = 20) -> None:
    deadline = time.monotonic() + timeout
    while level_of(node) < level:
        if time.monotonic() > deadline:
            raise AssertionError(f"node {node.number} is at level {level_of(node)}, not {level}, after {timeout} s")
        time.sleep(0.05)


def append_beyond(stream: str) -> dict[str, Any]:
    """An append whose condition speaks of a position that the log does not have."""
    return {"stream": stream, "events": [event()], "condition": {"fail_if": "all", "after": BEYOND}}


class LevelTest(OwnCase):
    def test_a_new_cluster_comes_to_the_highest_level(self) -> None:
        leader = self.cluster.leader()
        for node in self.cluster.nodes.values():
            wait_level(node, LEVEL)
        connection = self.connect(leader)
        self.assert_error("INVALID_ARGUMENT", connection, "append", append_beyond("Seat-1"), argument="condition")

    def test_it_outlives_a_restart_of_all_nodes(self) -> None:
        for node in self.cluster.nodes.values():
            wait_level(node, LEVEL)
        self.cluster.stop()
        self.cluster.start()
        for node in self.cluster.nodes.values():
            self.assertEqual(level_of(node), LEVEL)

    def test_a_node_that_does_not_know_the_level_asks_for_a_retry(self) -> None:
        connection = self.connect(self.cluster.add(4))
        self.assert_error("NO_LEADER", connection, "stream_delete", {"stream": "Order-1"})
        history = {"stream": "Order-1", "events": [event()], "first_version": 5}
        self.assert_error("NO_LEADER", connection, "append", history)
