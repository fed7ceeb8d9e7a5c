"""What nodes and the CLI report when a member's client address leads nowhere, or to another cluster."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from annal_rpc import RpcError, event
from case import STEADY_LEADER, Case
from cluster import SMALL_SEGMENTS, Cluster, program
from http_client import HttpConnection

PYTHON_CLIENT = Path(__file__).resolve().parents[3] / "client/python"


class ClientPortsTest(Case):
    def setUp(self):
        """Node 1 keeps advertising its address, but listens at another one."""
        self.cluster = Cluster(2, STEADY_LEADER + SMALL_SEGMENTS, patient=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.hidden, self.other = self.cluster[1], self.cluster[2]
        self.hidden.stop()
        self.advertised, self.hidden.address = self.hidden.address, f"127.0.0.1:{self.cluster.base_port + 9}"
        self.launch(self.hidden, "--client-listen", self.hidden.address, "--client-advertise", self.advertised)

    def launch(self, node, *flags):
        process = node.launch(*flags)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)

    def until(self, condition):
        deadline = time.monotonic() + 120
        while True:
            try:
                if found := condition():
                    return found
            except (OSError, RpcError) as error:
                found = error
            self.assertLess(time.monotonic(), deadline, found)
            time.sleep(0.2)

    def lead(self, node, former):
        self.until(
            lambda: node.call("ping")["role"] == "leader" or former.call("cluster_transfer", {"id": node.number})
        )

    def failed_checks(self, path):
        connection = HttpConnection(self.other.address)
        self.addCleanup(connection.close)
        connection.request("GET", path)
        return [check["name"] for check in json.load(connection.getresponse())["checks"] if not check["ok"]]

    def test_a_follower_that_cannot_forward_is_ready_only_for_reads(self):
        self.lead(self.hidden, self.other)
        self.until(lambda: self.failed_checks("/readyz?write") == ["forwarding"])
        self.assertEqual(self.failed_checks("/readyz"), [])
        command = [program("annal"), "status", "--url", self.hidden.address, "--timeout", "10s"]
        nodes = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)["nodes"]
        self.assertEqual({node["id"]: "problem" in node for node in nodes}, {1: True, 2: False})
        self.assertEqual([node for node in nodes if "stalled" in node], [])
        for method in "hello", "ping":  # clients behind a load balancer leave such a node
            self.assertEqual(self.other.call(method)["stalled"], "no_leader")

    def test_a_removed_node_sends_its_clients_away(self):
        self.lead(self.hidden, self.other)
        self.until(lambda: self.hidden.call("cluster_remove", {"id": 2}) is not False)
        self.until(lambda: "member" in self.failed_checks("/readyz"))
        self.assertEqual(self.other.call("ping")["stalled"], "no_leader")

    def start_stranger(self):
        foreign = Cluster(1, SMALL_SEGMENTS, patient=True)
        self.addCleanup(foreign.close)
        stranger = foreign.start()[1]
        stranger.call("append", {"stream": "Other-1", "events": [event() for _ in range(500)]})
        stranger.stop()
        self.launch(stranger, "--client-listen", self.advertised, "--client-advertise", stranger.address)
        stranger.address = self.advertised
        self.until(lambda: stranger.call("ping")["head"] >= 500)

    def test_subscribers_pass_over_a_node_of_another_cluster(self):
        self.start_stranger()
        script = "import annal\nfor batch in annal.connect().follow('Order-1'):\n for one in batch: print(one.type)"
        variables = {"ANNAL_URL": f"annal://{self.other.address}?timeout_ms=60000", "PYTHONPATH": str(PYTHON_CLIENT)}
        subscribers = []
        for command in [program("annal"), "tail", "Order-1", "--from", "1"], [sys.executable, "-Buc", script]:
            process = subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True)
            subscribers.append(self.enterContext(process))
            self.addCleanup(process.kill)
        for kind in "Before", "After":
            request = {"stream": "Order-1", "events": [event() | {"type": kind}]}
            self.until(lambda request=request: self.hidden.call("append", request))
            for process in subscribers:
                self.assertTrue(any(kind in line for line in process.stdout), process.args)
            self.other.restart()

    def test_a_node_of_another_cluster_does_not_count_as_a_member(self):
        self.start_stranger()
        self.other.restart()  # from now on, each of its pings gets a response
        self.lead(self.hidden, self.other)
        self.until(lambda: self.failed_checks("/readyz?write") == ["forwarding"])
        self.assertEqual(self.other.call("ping")["stalled"], "no_leader")  # not "behind" the other cluster
        self.assertEqual(self.other.call("stats")["stalled"], 0)
