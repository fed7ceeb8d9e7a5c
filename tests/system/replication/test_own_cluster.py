"""A member that restarts empty without initial-members must not serve a second history."""

import shutil
import time

from annal_rpc import RpcError
from case import OwnCase
from test_tool import REFUSED, Tool

RIVAL_SECONDS = 5


class OwnClusterTest(Tool, OwnCase):
    def restart_alone(self, node_id):
        node = self.cluster[1]
        node.stop()
        shutil.rmtree(node.data)
        node.configure("peer", "initial-members", None)
        node.configure("node", "node-id", node_id)
        node.restart()
        return node

    def is_yielding(self, node):
        try:
            node.call("count")
        except RpcError as error:
            return "another running cluster" in str(error)
        return False

    def test_it_yields_under_any_id_and_after_its_removal(self):
        node = self.restart_alone(4)
        self.until(lambda: self.is_yielding(node))
        self.cluster[2].stop()
        self.cluster[3].stop()
        time.sleep(RIVAL_SECONDS + 1)
        self.assertTrue(self.is_yielding(node))

    def test_a_forgotten_follower_does_not_stop_an_established_node(self):
        self.cluster[2].stop()
        self.cluster[3].stop()
        node = self.restart_alone(1)
        self.cluster.wait_writable(node)
        node.stop()
        node.restart()
        self.cluster[2].restart()
        self.until(lambda: "another cluster with the same name" in self.cluster[2].log_text())
        self.assertFalse(self.is_yielding(node))

    def test_a_node_that_has_met_no_member_leads_no_client_to_one(self):
        for node in self.cluster.nodes.values():
            node.stop()
        self.cluster[1].restart()
        self.assertEqual(self.cluster[1].call("hello")["other_members"], [])
        self.cluster[2].restart()
        self.until(lambda: len(self.cluster[1].call("hello")["other_members"]) == 2)

    def test_it_cannot_be_added_to_itself(self):
        self.cluster[2].stop()
        self.cluster[3].stop()
        node = self.restart_alone(4)
        self.cluster.wait_writable(node)
        self.bad(REFUSED, "a cluster of its own", "cluster", "add", 4, node.peer_address, node.address)
