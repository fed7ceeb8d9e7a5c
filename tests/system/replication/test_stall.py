"""A follower that stores nothing says so in every interface, and sends its subscribers away."""

import json
import subprocess

from case import OwnCase
from cluster import program
from grpc_client import Channel, GrpcError
from http_client import Http
from kurrent_case import Calls, until_caught_up


def get(node, path):
    http = Http(node)
    try:
        http.send(http.head(path, verb="GET"))
        return http.response()
    finally:
        http.close()


class StallTest(Calls, OwnCase):
    settings = ("election-timeout-ms=2000",)

    def status(self):
        command = [program("annal"), "status", "-t", "30s", "--url", self.cluster.url()]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        nodes = json.loads(done.stdout)["nodes"]
        return done.returncode, {node["id"]: node["stalled"] for node in nodes if "stalled" in node}

    def set_floor(self, node, floor):
        node.configure("limits", "disk-free-bytes", floor)
        node.reload()
        self.until(lambda: ("disk_full" in node.call("ping")) == (floor is not None))

    def test_every_interface_reports_a_stall_and_its_end(self):
        sick, healthy = self.cluster.followers()
        writer, reader = self.connect(), self.connect(sick)
        self.append(writer, "Order-1")
        self.cluster.wait_converged()
        staying = reader.subscribe(stream="Order-1")
        leaving = reader.subscribe(stream="Order-1", need_leader=True)
        staying.until_caught_up()
        leaving.until_caught_up()
        self.grpc = Channel.to(sick)
        self.addCleanup(self.grpc.close)
        call = self.follow("Order-1")
        until_caught_up(call)

        self.set_floor(sick, "1000T")
        self.append(writer, "Order-1")
        self.assertEqual(staying.next(60)[0], "fell_behind")
        method, params = leaving.next()
        self.assertEqual((method, params[1]["code"]), ("dropped", "NO_LEADER"))
        with self.assertRaises(GrpcError) as caught:
            list(call)
        self.assertEqual(caught.exception.status, "UNAVAILABLE")
        self.assertEqual([sick.call(name)["stalled"] for name in ("hello", "ping", "stats")], ["behind", "behind", 1])
        self.assertEqual([get(node, "/readyz")[0] for node in (sick, healthy)], [503, 200])
        self.assertIn(b"\nannal_stalled 1\n", get(sick, "/metrics")[1])
        self.assertEqual(self.status(), (1, {sick.number: "behind"}))
        self.until(lambda: "stalled=behind" in sick.log_text())
        self.until(lambda: any("stalled" in node for node in healthy.call("cluster_status")["nodes"]))
        self.until(lambda: "CatchingUp" in [member["state"] for member in get(healthy, "/gossip")[1]["members"]])

        self.set_floor(sick, None)
        self.assertEqual([staying.next()[0] for _ in range(2)], ["events", "caught_up"])
        self.assertEqual(get(sick, "/readyz?write")[0], 200)
        self.assertEqual(self.status(), (0, {}))

    def test_a_standby_that_stands_still_is_stalled(self):
        sick, writer = self.cluster.followers()[0], self.connect()
        writer.call("cluster_assign", {"id": sick.number, "role": "standby"})
        self.append(writer, "Order-1")
        self.cluster.wait_converged()
        self.set_floor(sick, "1000T")
        self.append(writer, "Order-1")
        self.until(lambda: sick.call("ping").get("stalled") == "behind")

    def test_a_leader_is_not_ready_for_writes_while_most_voters_are_full(self):
        leader, followers = self.cluster.leader(), self.cluster.followers()
        for node in followers:
            self.set_floor(node, "1000T")
        self.until(lambda: "no majority of the voters has enough disk space" in str(get(leader, "/readyz?write")))
        self.assertEqual(get(leader, "/readyz?write")[0], 503)
        self.set_floor(followers[0], None)
        self.until(lambda: get(leader, "/readyz?write")[0] == 200)
