"""`annal ready` says whether a node can be used, and why not."""

import json
import os
import re
import subprocess
import time

from case import Case, OwnCase, SharedCase
from cluster import Cluster, program


def ready(node, *options):
    command = [program("annal"), "ready", "--url", f"annal://{node.address}", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


class ReadyTest(SharedCase):
    def test_every_node_of_a_whole_cluster_is_ready(self):
        _, before = self.cluster.wait_converged()
        for number, node in self.cluster.nodes.items():
            for options, means in ((), "read"), (("--write",), "read and write"):
                with self.subTest(node=number, options=options):
                    done = ready(node, "--timeout", "20000", *options)
                    self.assertEqual((done.returncode, done.stderr), (0, ""))
                    answer = json.loads(done.stdout)
                    self.assertEqual((answer["node"], answer["ready"]), (number, means))
        self.assertEqual(self.cluster.wait_converged()[1], before, "it has stored something")

    def test_operands_are_refused(self):
        self.assertEqual(ready(self.leader, "soon").returncode, 2)


class NotReadyTest(OwnCase):
    one_for_all = True

    def assert_not_ready(self, node, reason, *options):
        deadline = time.monotonic() + 30
        while True:  # the time may be over while it asks once more: then it tells of that
            done = ready(node, "--timeout", "1000", *options)
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            if "TIMEOUT" not in done.stderr or time.monotonic() > deadline:
                break
        self.assertIn(f"annal: not ready: {reason}", done.stderr)

    def test_a_named_node_is_checked_itself(self):
        asked, named = self.cluster[1], self.cluster[2]
        self.assertEqual(json.loads(ready(asked, "--node", "2", "--timeout", "60s").stdout)["node"], 2)
        named.kill()
        self.assert_not_ready(asked, "the node does not respond", "--node", "2")
        self.assert_not_ready(asked, "the cluster has no node 7", "--node", "7")

    def test_a_node_without_a_leader_is_not(self):
        self.cluster[1].kill()
        self.cluster[2].kill()
        with self.cluster[3].connect() as connection:  # it may have led, and notices after a moment
            self.until(lambda: connection.call("hello")["leader_id"] is None)
        self.assert_not_ready(self.cluster[3], "the node has no contact with a leader: NO_LEADER")
        self.assert_not_ready(self.cluster[1], "the node does not respond: UNREACHABLE")


class AccessTest(Case):
    def test_a_named_node_is_checked_without_the_operate_grant(self):
        self.cluster = Cluster(3, secure=True)
        self.addCleanup(self.cluster.close)
        leader = self.cluster.start().leader()
        token = leader.call("token_make", {"token": "probe", "grants": ["read:Order-*"]})["token"]
        self.cluster.wait_converged()
        url = re.sub("//[^?]*", f"//{token}@{self.cluster[2].address},{self.cluster[1].address}", self.cluster.url())

        def start(number, timeout="10m"):
            command = [program("annal"), "ready", "--url", url, "--node", str(number), "--timeout", timeout]
            process = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE))
            self.addCleanup(process.kill)
            return process

        def checked_node(process):
            output = process.communicate(timeout=60)[0]
            self.assertEqual(process.returncode, 0)
            return json.loads(output)["node"]

        self.cluster[2].kill()
        waiting = start(2)
        self.assertEqual([checked_node(start(number)) for number in (1, 3)], [1, 3])
        self.assertEqual(start(2, "1s").wait(60), 1)
        self.cluster[2].restart()
        self.assertEqual(checked_node(waiting), 2)


class FullDiskTest(OwnCase):
    nodes = 1

    def test_a_node_that_takes_no_appends_is_ready_for_reads_alone(self):
        node = self.cluster[1]
        self.cluster.environment = {**os.environ, "ANNAL_DISK_FREE_BYTES": "1000T"}
        node.restart()
        done = ready(node, "--timeout", "30000")
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        done = ready(node, "--write", "--timeout", "10000")
        self.assertEqual(done.returncode, 1)
        self.assertIn("it refuses: OVERLOADED", done.stderr)


class FullLeaderTest(OwnCase):
    def leader_besides(self, full):
        """On a busy machine the others may be late: then it leads for a moment, and gives way."""
        deadline = time.monotonic() + 60
        while (leader := self.cluster.leader()) is full:
            self.assertLess(time.monotonic(), deadline, "the node without room goes on leading")
            time.sleep(0.1)
        return leader

    def others_can_lead(self, full):
        """A node with a shorter log cannot win, and the full node stores entries while it is needed for a majority."""
        last = {node: node.call("stats")["last_index"] for node in self.cluster.nodes.values()}
        return all(index == max(last.values()) for node, index in last.items() if node is not full)

    def test_a_node_without_room_is_not_elected_while_another_one_can_lead(self):
        full = self.cluster.followers()[0]
        self.cluster.environment = {**os.environ, "ANNAL_DISK_FREE_BYTES": "1000T"}
        full.restart()
        self.cluster.environment = None
        self.until(lambda: full.call("ping").get("disk_full"))
        for end in ("kill", "pause", "kill", "pause"):
            leader = self.leader_besides(full)
            self.until(lambda: self.others_can_lead(full), "a node with room lacks entries")
            leader.do(end)
            while self.cluster.leader() is leader:
                time.sleep(0.05)
            leader.do("resume" if end == "pause" else "restart")
            self.cluster.wait_converged()
        self.assertLess(full.log_text().count("this node is the leader"), 2)

    def test_a_leader_without_room_makes_way_for_one_that_has_some(self):
        full = self.cluster.followers()[0]
        self.cluster.environment = {**os.environ, "ANNAL_DISK_FREE_BYTES": "1000T"}
        full.restart()
        with full.connect() as connection:
            self.assertTrue(connection.call("ping")["disk_full"])
            connection.call("cluster_transfer", {"id": full.number, "timeout_ms": 20000}, 30)
        self.cluster.wait_writable(full)
        self.leader_besides(full)
        command = [program("annal"), "status", "-t", "30s", "--url", self.cluster.url()]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 1)
        states = {node["id"]: node["state"] for node in json.loads(done.stdout)["nodes"]}
        self.assertEqual([number for number, state in states.items() if state == "disk-full"], [full.number])
