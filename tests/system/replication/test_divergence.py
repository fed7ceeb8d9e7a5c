"""A node whose log differs from the majority's stops, and the healthy nodes keep serving."""

import os
import subprocess
import threading
import unittest
import urllib.request

from annal_rpc import ConnectionLost, NoAnswer, RpcError, event
from case import OwnCase
from cluster import program

EXIT_DAMAGED = 4


def diverged_members(node):
    return node.call("stats")["diverged_members"]


class DivergenceTest(OwnCase):
    def start_mutant(self, leads):
        """Replace a follower's program by the mutant. Returns the node and its process."""
        node = self.cluster.followers()[0]
        node.stop()
        mutant = os.path.join(os.path.dirname(program("annald")), "mutant", "annald")
        with open(node.log, "a", encoding="utf-8") as log:
            process = subprocess.Popen([mutant, "--config", node.conf], stdin=subprocess.DEVNULL, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.cluster.wait_writable(node)
        self.healthy = [other for other in self.cluster.nodes.values() if other is not node]
        if leads:
            self.healthy[0].call("cluster_transfer", {"id": node.number, "timeout_ms": 20000}, 30)
        return node, process

    def write(self, stream, **more):
        self.append(self.connect(self.healthy[0]), stream, **more)

    def mislead_leader(self, stream, **more):
        """The leader may stop before it responds. Its exit proves that the append was applied."""
        try:
            self.write(stream, **more)
        except RpcError as error:
            self.assertIn(error.code, ("WRONG_EXPECTED_VERSION", "TIMEOUT", "NO_LEADER"))

    def assert_only_the_mutant_stops(self, node, process):
        self.assertEqual(process.wait(60), EXIT_DAMAGED)
        self.assertIn("diverged from the majority", node.log_text())
        self.cluster.wait_writable()
        self.write("After-1")
        self.cluster.wait_converged(nodes=self.healthy)
        self.until(lambda: max(map(diverged_members, self.healthy)) == 1, "no healthy node reports the divergence")
        self.assertEqual(self.cluster.running(), self.healthy)

    def test_a_follower_that_misses_the_last_event_stops_and_is_replaced(self):
        node, process = self.start_mutant(leads=False)
        self.write("MutantDrops-1")
        self.assert_only_the_mutant_stops(node, process)
        pages = [urllib.request.urlopen(f"http://{one.address}/metrics", timeout=30).read() for one in self.healthy]
        self.assertIn(b"\nannal_diverged_members 1\n", b"".join(pages))

        again = node.launch()
        self.assertIn("diverged", again.communicate(timeout=60)[0])
        self.assertEqual(again.returncode, EXIT_DAMAGED)

        self.healthy[0].call("cluster_remove", {"id": node.number, "timeout_ms": 20000}, 30)
        new = self.cluster.add(4)
        params = {"id": 4, "peer_address": new.peer_address, "client_address": new.address, "timeout_ms": 30000}
        self.healthy[0].call("cluster_add", params, 40)
        self.cluster.wait_converged(nodes=[*self.healthy, new])
        self.assertEqual(len(new.call("read_stream", {"stream": "MutantDrops-1"})["events"]), 1)
        self.until(lambda: max(map(diverged_members, self.healthy)) == 0, "the gauge outlives the member")

    def test_a_leader_with_an_extra_event_stops_and_the_followers_survive(self):
        node, process = self.start_mutant(leads=True)
        self.mislead_leader("MutantAdds-1", expected_version="stream_exists")
        self.assert_only_the_mutant_stops(node, process)

    def test_a_leader_with_a_different_hash_stops_under_load(self):
        node, process = self.start_mutant(leads=True)
        self.mislead_leader("MutantChanges-1")

        def load():
            with self.healthy[0].connect() as connection:
                while process.poll() is None:
                    try:
                        connection.call("append", {"stream": "Load-1", "events": [event()]}, 30)
                    except (RpcError, ConnectionLost, NoAnswer):
                        return

        writer = threading.Thread(target=load)
        writer.start()
        self.assert_only_the_mutant_stops(node, process)
        writer.join()

    def test_no_node_stops_until_a_majority_can_decide(self):
        node, process = self.start_mutant(leads=False)
        present, absent = self.healthy
        absent.stop()
        self.cluster.wait_writable(present)
        self.write("MutantChanges-1")
        self.until(lambda: diverged_members(present) == diverged_members(node) == 1, "the difference is not reported")
        self.assertIsNone(process.poll())
        absent.restart()
        self.assert_only_the_mutant_stops(node, process)


class IdleTest(OwnCase):
    def test_comparing_writes_nothing(self):
        self.leader = self.cluster.leader()
        self.client = self.connect(self.leader)
        self.append(self.client, self.new_stream())
        self.cluster.wait_converged()
        before = self.client.call("stats")
        page = f"http://{self.leader.address}/metrics"

        def pings():
            lines = urllib.request.urlopen(page, timeout=30).read().decode().splitlines()
            return sum(float(line.split()[1]) for line in lines if '_count{method="ping"}' in line)

        # Each of two members pings once per round, so these are three rounds of comparison.
        first = pings()
        self.until(lambda: pings() >= first + 6, "the members do not poll")
        after = self.client.call("stats")
        self.assertEqual(after["last_index"] - before["last_index"], after["term"] - before["term"])
        self.assertEqual(after["diverged_members"], 0)


if __name__ == "__main__":
    unittest.main()
