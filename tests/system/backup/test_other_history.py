"""A node that is no member serves no data, and a node with another history does not stay a member."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from annal_rpc import RpcError, event
from cluster import ROOT, program
from test_backup import DAMAGE
from test_join_copy import CloneCase, CopyCase

# The parameters that reads require.
REQUIRED = {
    **dict.fromkeys(["read_stream", "load", "stream_info", "snapshot_get", "retention_get"], {"stream": "Order-1"}),
    **dict.fromkeys(["checkpoint_get", "claim_get"], {"consumer": "mail"}),
    "read_event": {"position": 1},
    "position_at": {"time": 0},
    "group_get": {"group": "jobs"},
}


def reads_with_consistency():
    table = Path(ROOT, "node/request/methods.h").read_text(encoding="utf-8")
    rows = re.findall(r'X\("(\w+)",([^)]*)\)', table)
    # A digest is only a hash, and operators compare it to find out what a node has.
    return [name for name, row in rows if '"consistency"' in row and name != "digest"]


class NonMemberTest(CopyCase):
    nodes = 1

    def test_no_read_is_served_before_the_join_and_a_waiting_read_is_served_after_it(self):
        leader = self.cluster[1]
        self.append(self.connect(leader), "Order-1", 3)
        position = leader.call("ping")["head"]
        copy, node = self.snapshot(leader), self.new_node(2)
        self.assertEqual(self.join(node, copy)[0], 0)
        node.restart()
        calls = [
            (method, {**REQUIRED.get(method, {}), "consistency": consistency})
            for method in reads_with_consistency()
            for consistency in ("local", "linearizable", {"at_least": 0}, {"at_least": position})
        ]
        calls += [("subscribe", {"query": "all"}), ("backup_read", {}), ("backup", {"path": self.path()})]
        connection = self.connect(node)
        for method, params in calls:
            with self.subTest(method=method, **params), self.assertRaises(RpcError) as caught:
                connection.call(method, {**params, "timeout_ms": 20})
            self.assertIn(caught.exception.code, ("NOT_READY", "NO_LEADER"), method)

        waiting = [
            connection.begin("count", {"consistency": {"at_least": wanted}, "timeout_ms": 60000})
            for wanted in (0, position)
        ]
        self.append(self.connect(leader), "Order-1")
        self.admit(self.cluster, node)
        self.assertEqual([call.wait()["count"] for call in waiting], [4, 4])


class RejectedReplacementTest(CloneCase):
    def status(self, *words):
        command = [program("annal"), "status", "--url", self.cluster.url(), *words]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def test_the_status_names_it_until_another_replacement_has_joined(self):
        members = ",".join(f"{one.number}={one.peer_address}/{one.address}" for one in self.cluster.nodes.values())
        settings = ("--auto-join", "yes", "--initial-members", members)
        clone = self.start_clone(4)
        clone.stop()
        node = next(one for one in self.cluster.followers() if one is not clone)
        node.stop()
        shutil.rmtree(node.data)
        code, output = self.join(node, clone.data, "--replace", *settings)
        self.assertEqual(code, 0, output)
        rejected = {"id": int(re.search(r"as node (\d{9})", output)[1]), "address": node.address}
        with node.launch(*settings) as process:
            try:
                self.until(lambda: json.loads(self.status().stdout or "{}").get("rejected") == [rejected], seconds=120)
                table = self.status("-o", "table")
            finally:
                process.kill()
        self.assertEqual(table.returncode, 1)
        self.assertIn(f"at {node.address} was rejected", table.stdout)
        shutil.rmtree(node.data)
        with node.launch(*settings) as process:
            try:
                self.until(lambda: self.status().returncode == 0, seconds=120)
            finally:
                process.kill()


class CollectedRangeCase(CloneCase):
    nodes = 1

    def put_checkpoints(self, count):
        connection = self.connect(self.cluster[1])
        for first in range(0, count, 500):
            puts = [{"consumer": "mail", "position": n} for n in range(first, min(count, first + 500))]
            for call in [connection.begin("checkpoint_put", put) for put in puts]:
                call.wait()

    def add_after_collection(self, node):
        """Adds the node once the leader has collected the position of its head."""
        leader, head = self.cluster[1], node.call("ping")["head"]
        self.put_checkpoints(1500)
        for _ in range(12):
            self.append(self.connect(leader), "File-1", events=[event(data=os.urandom(200_000))])

        def is_collected():
            try:
                leader.call("digest", {"position": head})
            except RpcError as error:
                return error.code == "NOT_FOUND"
            return False

        leader.call("compact")
        self.until(is_collected, seconds=180)
        member = {"id": node.number, "peer_address": node.peer_address, "client_address": node.address}
        return self.connect(leader).begin("cluster_add", {**member, "role": "standby"})

    def start_clone_with_checkpoint(self):
        def rehearse(connection):
            for position in range(10):
                connection.call("checkpoint_put", {"consumer": "rehearsal", "position": position})

        return self.start_clone(2, rehearse)


class LongRaftLogTest(CollectedRangeCase):
    """The node gets the entries from the Raft log, so there is no catch-up that could compare the histories."""

    settings = ("log-retained-bytes=64M", "log-trailing-bytes=32M", "disk-free-bytes=1M", "pack-log=no")

    def test_a_clone_stops_although_the_leader_has_collected_its_head(self):
        node = self.start_clone_with_checkpoint()
        self.add_after_collection(node)
        self.until(lambda: node.pid() is None)
        self.assertIn("has diverged", node.log_text())


class CollectedRangeTest(CollectedRangeCase):
    settings = ("log-retained-bytes=1M", "log-trailing-bytes=256K", "disk-free-bytes=1M", "pack-log=no")

    def test_a_clone_stops_although_the_leader_has_collected_the_records_that_differ(self):
        node = self.start_clone_with_checkpoint()
        self.add_after_collection(node)
        self.until(lambda: node.pid() is None)
        self.assertIn("has diverged", node.log_text())
        with node.launch() as process:
            self.assertEqual(process.wait(60), DAMAGE)

    def test_a_true_copy_joins_although_a_count_limit_has_removed_its_last_event(self):
        self.cluster.shift_clocks(0)
        leader, node = self.cluster[1], self.new_node(2)
        leader.stop()
        leader.restart()
        self.cluster.wait_writable(leader)
        self.append(self.connect(leader), "Order-1")
        leader.call("retention_put", {"category": "Sensor", "max_count": 1})
        self.append(self.connect(leader), "Sensor-1", 3)
        self.assertEqual(self.join(node, self.snapshot(leader))[0], 0)
        self.append(self.connect(leader), "Sensor-1", 3)
        self.cluster.skip_wall_time(2 * 3600)
        node.restart()
        self.add_after_collection(node).wait()
        self.until(lambda: node.call("ping")["head"] == leader.call("ping")["head"])

    def test_a_clone_with_only_a_truncation_is_rejected_although_the_leader_has_collected_that_position(self):
        def rehearse(connection):
            connection.call("stream_truncate", {"stream": "Order-1", "before": 2})

        with self.assertRaises(RpcError) as caught:
            self.add_after_collection(self.start_clone(2, rehearse)).wait()
        self.assertEqual(caught.exception.code, "INVALID_ARGUMENT")
        self.assertEqual(len(self.cluster[1].call("cluster_status")["nodes"]), 1)

    def test_a_true_copy_joins_although_the_leader_has_collected_its_last_records(self):
        leader = self.cluster[1]
        self.append(self.connect(leader), "Order-1")
        self.put_checkpoints(10)
        copy, node = self.snapshot(leader), self.new_node(2)
        self.assertEqual(self.join(node, copy)[0], 0)
        node.restart()
        self.add_after_collection(node)
        self.assertEqual(node.call("count", {"consistency": {"at_least": 1}, "timeout_ms": 60000})["count"], 13)
        self.assertIn("catch-up finished", node.log_text())
        self.assertFalse(Path(node.data, "uncompared").exists())
