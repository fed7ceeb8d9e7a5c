"""A cluster starts at the lowest level that this version proposes, and rises when all members allow a higher one.

The higher level is that of a build with one level more (next_level.mk). tests/compat upgrades released nodes.
"""

import json
import os
import shutil
import subprocess

from annal_rpc import event
from case import Case, OwnCase
from cluster import SMALL_SEGMENTS, Cluster, program

LOWEST = 21
# An append whose condition names a position that the log does not have. The rules of level 1 accept it.
BEYOND_THE_LOG = {"stream": "Seat-1", "events": [event()], "condition": {"fail_if": "all", "after": 1 << 40}}


def level_of(node):
    return node.call("cluster_status")["level"]


class NewClusterTest(Case):
    def launch(self, nodes, *flags):
        """Starts the nodes of a new cluster, without waiting for them."""
        self.cluster = Cluster(nodes, SMALL_SEGMENTS, patient=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start().stop()
        processes = []
        for node in self.cluster.nodes.values():
            shutil.rmtree(node.data)
            processes.append(node.launch("--log-level", "error", *flags))
            self.addCleanup(processes[-1].communicate)
            self.addCleanup(processes[-1].kill)
        return processes

    def connect_at_once(self):
        connections = []

        def is_connected():
            try:
                connections.append(self.cluster[1].connect())
            except ConnectionRefusedError:
                return False
            return True

        self.until(is_connected)
        self.addCleanup(connections[0].close)
        return connections[0]

    def test_an_append_that_waits_for_the_first_election_is_decided_by_the_current_rules(self):
        for nodes in (1, 3):
            with self.subTest(nodes=nodes):
                self.launch(nodes)
                connection = self.connect_at_once()
                self.assert_error("INVALID_ARGUMENT", connection, "append", BEYOND_THE_LOG, argument="condition")
                self.assertGreaterEqual(connection.call("cluster_status")["level"], LOWEST)

    def test_a_hold_below_the_lowest_level_is_rejected_at_the_start(self):
        for level in (1, LOWEST - 1):
            with self.subTest(level=level):
                (process,) = self.launch(1, "--max-feature-level", str(level))
                self.assertEqual(process.wait(60), 1)
                self.assertIn("remove the setting", process.stdout.read())
                self.assertFalse(os.path.exists(self.cluster[1].data))


class UpgradeCase(OwnCase):
    def setUp(self):
        super().setUp()
        self.current = self.cluster[1].call("hello")["max_level"]
        self.next_level = os.path.join(os.path.dirname(program("annald")), "next-level")

    def upgrade(self, *nodes, hold=None):
        """Restarts the nodes with the next level's build."""
        self.cluster.environment = {**os.environ, "ANNAL_BIN_DIR": self.next_level}
        for node in nodes:
            node.stop()
            node.configure("node", "max-feature-level", hold)
            node.restart()
        self.cluster.wait_writable()

    def hold(self, node, level):
        node.configure("node", "max-feature-level", level)
        return node.reload()

    def wait_for_level(self, level):
        self.until(lambda: all(level_of(node) == level for node in self.cluster.nodes.values()))


class UpgradeTest(UpgradeCase):
    def test_the_level_and_its_features_begin_with_the_last_upgrade(self):
        first, second, last = self.cluster.nodes.values()
        self.upgrade(first, second)
        first.call("cluster_transfer", {"id": first.number})
        self.cluster.wait_converged()
        connection = self.connect(first)
        self.assertEqual(connection.call("hello")["features"].count("next"), 1)
        self.assertIn("max-feature-level", self.assert_error("UNKNOWN_METHOD", connection, "count", {})["message"])
        self.assert_error("INVALID_ARGUMENT", connection, "stream_list", {"limit": 1}, argument="limit")
        connection.call("stream_list")
        self.assertEqual(level_of(first), self.current)

        self.upgrade(last)
        self.wait_for_level(self.current + 1)
        connection.call("count")
        connection.call("stream_list", {"limit": 1})
        self.cluster.stop()
        self.cluster.start()
        self.wait_for_level(self.current + 1)

    def test_a_node_that_does_not_know_the_level_asks_for_a_retry(self):
        self.upgrade()
        self.assert_error("NO_LEADER", self.connect(self.cluster.add(4)), "count", {})

    def test_a_node_of_a_lower_level_cannot_be_added(self):
        new = self.cluster.add(4)
        self.upgrade(*(self.cluster[number] for number in (1, 2, 3)))
        self.until(lambda: level_of(self.cluster.leader()) == self.current + 1)
        addition = {"id": 4, "peer_address": new.peer_address, "client_address": new.address}
        self.assert_error("INVALID_ARGUMENT", self.connect(), "cluster_add", addition, argument="id")


class HoldTest(UpgradeCase):
    settings = ("log-level=info",)

    def test_the_hold_of_any_member_applies(self):
        standby = self.cluster.add(4)
        addresses = {"peer_address": standby.peer_address, "client_address": standby.address}
        self.cluster.leader().call("cluster_add", {"id": 4, "role": "standby", "timeout_ms": 30000, **addresses})
        self.upgrade(standby, hold=self.current)
        self.upgrade(*(self.cluster[number] for number in (1, 2, 3)))
        self.cluster.leader().reload()  # polls the members' levels at once
        stats = standby.call("stats")
        names = ("feature_level", "feature_level_hold", "feature_level_supported")
        self.assertEqual([stats[name] for name in names], [self.current, self.current, self.current + 1])
        command = [program("annal"), "status", "--url", self.cluster.url(), "--timeout", "30000"]
        status = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
        holds = {one["id"]: one["level_hold"] for one in status["nodes"]}
        self.assertEqual((status["level"], holds), (self.current, {1: None, 2: None, 3: None, 4: self.current}))

        self.assertRegex(self.hold(standby, LOWEST - 1), "cannot reload.*max-feature-level")
        self.hold(standby, None)
        self.wait_for_level(self.current + 1)
        self.assertIn("cannot be lowered", self.hold(standby, self.current))


class AutoJoinHoldTest(UpgradeCase):
    settings = ("auto-join=yes",)

    def test_the_hold_of_a_member_that_is_being_replaced_stays_in_force(self):
        self.upgrade(*self.cluster.nodes.values(), hold=self.current)
        leader, (other, held) = self.cluster.leader(), self.cluster.followers()
        held.kill()
        for node in (leader, other):
            self.assertIn("setting=max-feature-level", self.hold(node, None))
        leader.call("cluster_remove", {"id": held.number})  # the first step of auto-join
        for node in (leader, other):
            node.reload()  # polls the members' levels at once
        shutil.rmtree(held.data)
        process = held.launch("--log-level", "error")
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        self.until(lambda: [one["role"] for one in leader.call("cluster_status")["nodes"]] == ["voter"] * 3)
        self.assertEqual(level_of(leader), self.current)
