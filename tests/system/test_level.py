"""The level of a cluster: raised when all nodes read it, and the same decisions on all nodes until then and after.

Some of these tests run the first release beside this version: RELEASED_DIR names the folder that has its annald. They
are left out without it."""

import os
import re
import threading
import time
import unittest
from typing import Any

from annal_rpc import Connection, ConnectionLost, NoAnswer, RpcError, event
from case import OwnCase
from cluster import Cluster, Node

RELEASED = os.environ.get("RELEASED_DIR", "")
with open(os.path.join(os.path.dirname(__file__), "..", "..", "base", "format", "feature_level.h"), encoding="utf-8") as header:
    LEVEL = max(map(int, re.findall(r"LEVEL_\w+\s+UINT32_C\((\d+)\)", header.read())))  # that this version reads
BEYOND = 1 << 40  # no log of these tests comes that far
FAILURES = (OSError, ConnectionLost, NoAnswer, RpcError)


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


class Load:
    """Appends through all nodes in turn, some with conditions, until it is stopped."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.stopping = threading.Event()
        self.stored: list[bytes] = []
        self.threads = [threading.Thread(target=self.run, args=(number,)) for number in cluster.nodes]
        for thread in self.threads:
            thread.start()

    def run(self, number: int) -> None:
        connection: Connection | None = None
        count = 0
        while not self.stopping.is_set():
            count += 1
            request = {"stream": f"Load-{number}", "events": [event()], "timeout_ms": 2000}
            if count % 3 == 0:
                request["condition"] = {"fail_if": "all", "after": BEYOND}
            try:
                if connection is None:
                    connection = self.cluster[number].connect()
                connection.call("append", request, 5)
                self.stored.append(request["events"][0]["id"])
            except RpcError:
                time.sleep(0.01)
            except FAILURES:
                if connection is not None:
                    connection.close()
                connection = None
                time.sleep(0.05)

    def stop(self) -> list[bytes]:
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        return self.stored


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


@unittest.skipUnless(RELEASED, "RELEASED_DIR is not set")
class UpgradeTest(unittest.TestCase):
    """A cluster of the first release is upgraded node by node."""

    cluster: Cluster

    def setUp(self) -> None:
        self.cluster = Cluster(3)
        self.addCleanup(self.cluster.close)
        self.cluster.environment = {**os.environ, "ANNAL_BIN_DIR": RELEASED}
        self.cluster.start()

    def test_what_a_released_member_says_of_itself(self) -> None:
        released = self.cluster[2].call("hello")["version"]
        self.upgrade(self.cluster[1])
        new, old, _ = self.cluster[1].call("cluster_status", {"figures": True})["nodes"]
        self.assertEqual(old["version"], released)
        self.assertNotEqual(new["version"], released)
        self.assertGreater(new["disk_free_bytes"], 0)
        self.assertIsNone(old["disk_free_bytes"])
        self.assertIsNone(old["last_backup_ms"])

    def upgrade(self, node: Node) -> None:
        self.cluster.environment = None
        node.restart()
        self.cluster.wait_writable(node)

    def lead(self, node: Node) -> None:
        """Have that node lead; others may lead again at any time."""
        for _ in range(20):
            leader = self.cluster.leader()
            if leader is node:
                return
            try:
                leader.call("cluster_transfer", {"id": node.number, "timeout_ms": 5000})
            except FAILURES:
                time.sleep(0.1)

    def test_all_nodes_decide_alike_while_they_are_upgraded(self) -> None:
        load = Load(self.cluster)
        try:
            for last in self.cluster.nodes.values():
                self.upgrade(last)
                for node in self.cluster.nodes.values():
                    self.lead(node)
                    time.sleep(0.3)
                if last.number < 3:
                    self.assertEqual({level_of(node) for node in self.cluster.nodes.values()}, {1})
            for node in self.cluster.nodes.values():
                wait_level(node, LEVEL)
            time.sleep(0.5)
        finally:
            stored = load.stop()
        self.cluster.wait_converged()
        ids = [one[3] for one in self.cluster.read_all(self.cluster[1])]
        self.assertEqual(len(ids), len(set(ids)))
        self.assertLessEqual(set(stored), set(ids))
        with self.assertRaises(RpcError) as caught:
            self.cluster.leader().call("append", append_beyond("Seat-1"))
        self.assertEqual(caught.exception.code, "INVALID_ARGUMENT")

    def test_a_released_node_is_not_added_once_the_level_is_higher(self) -> None:
        for node in list(self.cluster.nodes.values()):
            self.upgrade(node)
        wait_level(self.cluster.leader(), LEVEL)
        self.cluster.environment = {**os.environ, "ANNAL_BIN_DIR": RELEASED}
        new = self.cluster.add(4)
        addresses = {"id": 4, "peer_address": new.peer_address, "client_address": new.address, "timeout_ms": 10000}
        with self.assertRaises(RpcError) as caught:
            self.cluster.leader().call("cluster_add", addresses, 15)
        self.assertEqual(caught.exception.code, "INVALID_ARGUMENT")
        self.assertIn("level 2", str(caught.exception))
        self.upgrade_new(new)
        self.cluster.leader().call("cluster_add", {**addresses, "timeout_ms": 60000}, 65)
        wait_level(new, LEVEL)

    def upgrade_new(self, new: Node) -> None:
        self.cluster.environment = None
        new.restart()
