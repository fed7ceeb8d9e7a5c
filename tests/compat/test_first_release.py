"""Nodes of the first release, which has no feature levels, run next to current ones."""

from __future__ import annotations

import importlib
import threading
import time
import unittest
from typing import Any

from nodes import BUILD, PASSING, annal_rpc, cluster_module, use_build
from release import Release
from release_build import build_of

levels: Any = importlib.import_module("test_level")


class Load:
    """Appends through all nodes in turn, some with conditions, until it is stopped."""

    def __init__(self, cluster: Any) -> None:
        self.cluster = cluster
        self.stopping = threading.Event()
        self.stored: list[bytes] = []
        self.threads = [threading.Thread(target=self.run, args=(number,)) for number in cluster.nodes]
        for thread in self.threads:
            thread.start()

    def run(self, number: int) -> None:
        connection: Any = None
        count = 0
        while not self.stopping.is_set():
            count += 1
            request = {"stream": f"Load-{number}", "events": [annal_rpc.event()], "timeout_ms": 2000}
            if count % 3 == 0:
                request["condition"] = {"fail_if": "all", "after": levels.BEYOND}
            try:
                if connection is None:
                    connection = self.cluster[number].connect()
                connection.call("append", request, 5)
                self.stored.append(request["events"][0]["id"])
            except annal_rpc.RpcError:
                time.sleep(0.01)
            except PASSING:
                if connection is not None:
                    connection.close()
                connection = None
                time.sleep(0.05)

    def stop(self) -> list[bytes]:
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        return self.stored


class FirstReleaseTest(unittest.TestCase):
    """A cluster of the first release is upgraded node by node."""

    def setUp(self) -> None:
        self.released = build_of(Release("4bef205"))
        self.cluster = cluster_module.Cluster(3, [cluster_module.LONG_TIMEOUT])
        self.addCleanup(self.cluster.close)
        use_build(self.cluster, self.released)
        self.cluster.start()

    def test_what_a_released_member_says_of_itself(self) -> None:
        released = self.cluster[2].call("hello")["version"]
        self.upgrade(self.cluster[1])
        for _ in range(60):  # the node waits only a second for each member
            new, old, _ = self.cluster[1].call("cluster_status", {"figures": True})["nodes"]
            if old["version"] and new["version"]:
                break
        self.assertEqual(old["version"], released)
        self.assertNotEqual(new["version"], released)
        self.assertGreater(new["disk_free_bytes"], 0)
        self.assertIsNone(old["disk_free_bytes"])
        self.assertIsNone(old["last_backup_ms"])

    def upgrade(self, node: Any) -> None:
        use_build(self.cluster, BUILD)
        node.restart()
        self.cluster.wait_writable(node)

    def lead(self, node: Any) -> None:
        """Makes the node the leader. Another node may take over at any time."""
        for _ in range(20):
            leader = self.cluster.leader()
            if leader is node:
                return
            try:
                leader.call("cluster_transfer", {"id": node.number, "timeout_ms": 5000})
            except PASSING:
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
                    self.assertEqual({levels.level_of(node) for node in self.cluster.nodes.values()}, {1})
            for node in self.cluster.nodes.values():
                levels.wait_level(node, levels.LEVEL)
            time.sleep(0.5)
        finally:
            stored = load.stop()
        self.cluster.wait_converged()
        ids = [one[3] for one in self.cluster.read_all(self.cluster[1])]
        self.assertEqual(len(ids), len(set(ids)))
        self.assertLessEqual(set(stored), set(ids))
        with self.assertRaises(annal_rpc.RpcError) as caught:
            self.cluster.leader().call("append", levels.append_beyond("Seat-1"))
        self.assertEqual(caught.exception.code, "INVALID_ARGUMENT")

    def test_a_released_node_is_not_added_once_the_level_is_higher(self) -> None:
        for node in list(self.cluster.nodes.values()):
            self.upgrade(node)
        levels.wait_level(self.cluster.leader(), levels.LEVEL)
        use_build(self.cluster, self.released)
        new = self.cluster.add(4)
        addresses = {"id": 4, "peer_address": new.peer_address, "client_address": new.address, "timeout_ms": 30000}
        with self.assertRaises(annal_rpc.RpcError) as caught:
            self.cluster.leader().call("cluster_add", addresses)
        self.assertEqual(caught.exception.code, "INVALID_ARGUMENT")
        self.assertIn(f"level {levels.LEVEL}", str(caught.exception))
        self.upgrade_new(new)
        self.cluster.leader().call("cluster_add", {**addresses, "timeout_ms": 60000}, 65)
        levels.wait_level(new, levels.LEVEL)

    def upgrade_new(self, new: Any) -> None:
        use_build(self.cluster, BUILD)
        new.restart()
