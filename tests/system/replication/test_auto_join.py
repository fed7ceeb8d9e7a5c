"""The auto-join setting. tests/packages/test_entry_points.py covers lost majorities and authentication."""

import contextlib
import http.client
import os
import shutil
import signal
import threading

from annal_rpc import ConnectionLost, NoAnswer, RpcError
from case import OwnCase


def is_ready(node):
    with contextlib.closing(http.client.HTTPConnection(node.address, timeout=60)) as connection:
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except OSError:
            return False


class AutoJoinTest(OwnCase):
    settings = ("auto-join=yes", "log-retained-bytes=1M", "log-trailing-bytes=256K")
    one_for_all = True

    def roles(self):
        """Return the leader's members as {peer address: (ID, role)}, or nothing during an election."""
        try:
            status = self.cluster[3].call("cluster_status", {"of_leader": True})
        except (OSError, ConnectionLost, NoAnswer, RpcError):
            return {}
        return {node["address"]: (node["id"], node["role"]) for node in status["nodes"]}

    def launch(self, node):
        process = node.launch("--log-level", "error")
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def test_node_that_is_killed_while_it_rejoins_continues_and_copies_all_events(self):
        node, client = self.cluster[1], self.connect()
        for _ in range(4):  # more than the Raft log retains
            events = [{"id": os.urandom(16), "type": "Large", "data": os.urandom(500_000)}]
            self.append(client, "Order-1", events=events)
        node.kill()
        shutil.rmtree(node.data)
        marker = os.path.join(node.data, "joining")

        def member():
            return self.roles().get(node.peer_address, (1, "unknown"))

        def is_added():
            return member()[0] != 1

        for moment in (lambda: os.path.exists(marker) or is_added(), is_added):
            process = self.launch(node)
            self.until(moment, seconds=120)
            process.kill()
            process.wait()
        self.launch(node)
        self.until(lambda: is_ready(node), seconds=120)
        own = node.call("hello")
        self.assertIn(own["role"], ("follower", "candidate", "leader"))
        self.assertGreaterEqual(own["head"], 4)
        self.until(lambda: member()[1] == "voter" and not os.path.exists(marker), seconds=120)
        self.cluster.wait_converged()
        self.assertEqual(len(self.cluster.read_all(node)), 4)
        new_id = node.call("hello")["node_id"]
        self.assertEqual(sorted(self.until(self.roles).values()), [(2, "voter"), (3, "voter"), (new_id, "voter")])

    def test_a_member_list_that_allows_a_second_bootstrap_is_rejected(self):
        node = self.cluster[1]
        own, others = f"1={node.peer_address}/{node.address}", "2=b:7101/b:7001,3=c:7101/c:7001"
        data = os.path.join(self.cluster.parent, "unused")
        for members in ("", own, f"{others},4=d:7101/d:7001", f"1=a:7101/a:7001,{others}"):
            process = node.launch("--initial-members", members, data=data)
            self.assertIn("auto-join", process.communicate(timeout=60)[0])
            self.assertEqual(process.returncode, 1)
            self.assertFalse(os.path.exists(data))


class SignalTest(OwnCase):
    """A node that has lost its data restarts within its process to take a new ID."""

    settings = ("auto-join=yes",)

    def setUp(self):
        super().setUp()
        self.node = self.cluster[1]
        self.node.kill()
        shutil.rmtree(self.node.data)
        for number in (2, 3):
            self.cluster[number].pause()
        self.process = self.node.launch("--log-level", "warn")
        self.addCleanup(self.process.communicate)
        self.addCleanup(self.process.kill)
        self.until(self.hello)

    def hello(self):
        try:
            return self.node.call("hello")
        except (OSError, ConnectionLost, NoAnswer, RpcError):
            return {}

    def let_it_rejoin(self):
        for number in (2, 3):
            self.cluster[number].resume()

    def wait_for_the_restart(self):
        deadline = threading.Timer(120, self.process.kill)
        deadline.start()
        self.addCleanup(deadline.cancel)
        self.assertTrue(any("joining under a new node ID" in line for line in self.process.stdout))

    def test_a_setting_that_is_reloaded_before_the_node_rejoins_keeps_its_value(self):
        self.node.configure("node", "max-feature-level", 200)
        self.process.send_signal(signal.SIGHUP)
        self.until(lambda: self.hello().get("level_hold") == 200)
        self.let_it_rejoin()
        self.until(lambda: self.hello().get("node_id", 1) != 1, seconds=120)
        self.assertEqual(self.until(self.hello).get("level_hold"), 200)

    def test_a_reload_during_the_restart_takes_effect(self):
        self.node.configure("node", "max-feature-level", 200)
        self.let_it_rejoin()
        self.wait_for_the_restart()
        self.process.send_signal(signal.SIGHUP)
        self.until(lambda: self.hello().get("node_id", 1) != 1, seconds=120)
        self.until(lambda: self.hello().get("level_hold") == 200)

    def test_sigterm_during_the_restart_stops_the_node_gracefully(self):
        self.let_it_rejoin()
        self.wait_for_the_restart()
        self.process.terminate()
        self.assertEqual(self.process.wait(60), 0)
