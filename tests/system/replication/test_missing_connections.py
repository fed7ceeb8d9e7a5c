"""Monitoring shows connections that work in only one direction, and a lag that is unknown."""

import json
import subprocess
import urllib.request

from case import OwnCase
from cluster import program


class MissingConnectionsTest(OwnCase):
    def status(self, *flags):
        url = f"annal://{self.cluster.leader().address}"
        command = [program("annal"), "status", "--url", url, "--timeout", "30s", *flags]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def member(self, node, number):
        return next(member for member in node.call("cluster_status")["nodes"] if member["id"] == number)

    def test_status_names_the_connections_to_a_node_that_only_connects_out(self):
        self.cluster.wait_converged()
        self.until(lambda: self.status().returncode == 0)
        self.assertEqual(json.loads(self.status().stdout)["missing_connections"], [])
        walled = self.cluster.followers()[0]
        walled.configure("peer", "peer-listen", f"127.0.0.1:{self.cluster.base_port + 109}")
        walled.restart()
        others = [node for node in self.cluster.nodes.values() if node is not walled]
        for node in others:
            self.until(lambda node=node: self.member(walled, node.number)["unreachable_address"] is None)
        done = self.status()
        self.assertEqual(done.returncode, 1)
        expected = [{"from": node.number, "to": walled.number, "address": walled.peer_address} for node in others]
        self.assertEqual(json.loads(done.stdout)["missing_connections"], expected)
        line = f"node {others[0].number} cannot connect to node {walled.number} at {walled.peer_address}"
        self.assertIn(line, self.status("--output", "table").stdout)

    def test_an_unreachable_client_address_is_reported_and_does_not_stop_writes(self):
        for number in (2, 3):
            self.cluster[number].stop()
            elsewhere = f"127.0.0.1:{self.cluster.base_port + number + 5}"
            self.cluster[number].configure("client", "client-listen", elsewhere)
        self.cluster[1].restart()
        for number in (2, 3):
            process = self.cluster[number].launch("--election-timeout-ms", "60000")
            self.addCleanup(process.communicate)
            self.addCleanup(process.kill)
        self.cluster.wait_writable(self.cluster[1])
        self.until(lambda: self.member(self.cluster[1], 2)["unreachable_address"] == self.cluster[2].address)

    def test_a_disconnected_standby_reports_neither_a_leader_nor_a_lag(self):
        standby = self.cluster.add(4)
        added = {"id": 4, "peer_address": standby.peer_address, "client_address": standby.address}
        self.cluster.leader().call("cluster_add", {**added, "role": "standby"})

        def metrics():
            with urllib.request.urlopen(f"http://{standby.address}/metrics", timeout=60) as response:
                return response.read().decode()

        self.until(lambda: any(each["role"] == "standby" for each in standby.call("cluster_status")["nodes"]))
        self.until(lambda: "\nannal_applied_lag_positions 0\n" in metrics())
        for number in (1, 2, 3):
            self.cluster[number].pause()
            self.addCleanup(self.cluster[number].resume)
        self.until(lambda: "\nannal_applied_lag_positions " not in metrics())
        self.assertIn("\nannal_has_leader 0\n", metrics())
        self.assertIsNone(self.member(standby, 4)["lag"])
