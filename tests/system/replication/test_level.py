"""The feature level of a cluster rises when all nodes support it. tests/compat checks it with released nodes."""

import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from annal_rpc import RpcError, event
from case import OwnCase
from cluster import ROOT, Node, program

sys.path.insert(0, os.path.join(ROOT, "docs"))
from method_table import read_additions  # noqa: E402

with open(os.path.join(ROOT, "base", "format", "feature_level.h"), encoding="utf-8") as header:
    LEVEL = max(map(int, re.findall(r"LEVEL_\w+[\s\\]+UINT32_C\((\d+)\)", header.read())))  # that this version reads
BEYOND = 1 << 40  # no log of these tests comes that far


def level_of(node: Node) -> int:
    return int(node.call("cluster_status").get("level", 1))


def wait_level(node: Node, level: int, timeout: float = 60) -> None:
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


class MethodTableTest(OwnCase):
    nodes = 1
    settings = ("max-feature-level=1",)

    def test_each_feature_is_announced_and_rejected_exactly_below_its_level(self) -> None:
        node = self.cluster[1]
        additions = read_additions(Path(ROOT))
        features = node.call("hello")["features"]
        self.assertEqual(len(features), len(set(features)))
        self.assertLessEqual({"truncate_before", "expected_stream_version"}, set(features))
        self.assertLessEqual({one.feature for one in additions}, set(features))
        for level in range(1, LEVEL + 1):
            self.cluster.stop()
            self.cluster.run("start", "--set", f"max-feature-level={level}")
            wait_level(node, level)
            self.cluster.wait_writable()
            connection = self.connect()
            for method, parameter, _, needed in (one for one in additions if one.level > 1):
                with self.subTest(level=level, method=method, parameter=parameter):
                    try:
                        connection.call(method, {parameter: 1} if parameter else {})
                        message = ""
                    except RpcError as error:
                        message = str(error)
                    self.assertEqual("requires level" in message, level < needed, message)


class HoldTest(OwnCase):
    settings = ("max-feature-level=9", "election-timeout-ms=1500")

    def hold(self, number: int, level: int | None) -> str:
        self.cluster[number].configure("node", "max-feature-level", level)
        return str(self.cluster[number].reload())

    def test_the_lowest_hold_of_any_member_applies(self) -> None:
        nodes = self.cluster.nodes.values()
        self.assertEqual([level_of(node) for node in nodes], [9, 9, 9])
        error = self.assert_error("UNKNOWN_METHOD", self.connect(), "group_put", {"group": "held", "query": "all"})
        self.assertIn("max-feature-level", error["message"])

        # From here on the holds are in the files, and only a standby has one.
        standby = self.cluster.add(4)
        addresses = {"peer_address": standby.peer_address, "client_address": standby.address}
        self.cluster.leader().call("cluster_add", {"id": 4, "role": "standby", "timeout_ms": 30000, **addresses})
        standby.configure("node", "max-feature-level", 10)
        self.cluster.stop()
        self.cluster.run("start", "--set", "log-level=info")
        for node in (*nodes, standby):
            wait_level(node, 10)
        self.cluster.wait_writable()
        stats = standby.call("stats")
        names = ("feature_level", "feature_level_hold", "feature_level_supported")
        self.assertEqual([stats[name] for name in names], [10, 10, LEVEL])
        command = [program("annal"), "status", "--url", self.cluster.url(), "--timeout", "30000"]
        status = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
        self.assertEqual({one["id"]: one["level_hold"] for one in status["nodes"]}, {1: None, 2: None, 3: None, 4: 10})

        self.assertIn("cannot be lowered", self.hold(4, 3))
        self.cluster.wait_writable()
        self.assertEqual({level_of(node) for node in nodes}, {10})
        self.hold(4, None)
        for node in nodes:
            wait_level(node, LEVEL)
