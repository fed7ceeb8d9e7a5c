"""`annal status` reports the addresses of its URL that belong to another cluster, and no command acts on one."""

import json
import subprocess
import unittest
from pathlib import Path

from cluster import SMALL_SEGMENTS, Cluster, program


class OtherClustersTest(unittest.TestCase):
    def start(self, secure=False):
        cluster = Cluster(1, SMALL_SEGMENTS, secure=secure)
        self.addCleanup(cluster.close)
        cluster.start()
        return cluster[1]

    def status(self, *addresses, output="json"):
        command = [program("annal"), "status", "--url", ",".join(addresses), "--timeout", "2m", "--output", output]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def test_an_address_of_another_cluster_is_a_problem(self):
        ids = {node.address: node.call("hello")["cluster_id"] for node in (self.start(), self.start())}
        done = self.status(*ids)
        shown = json.loads(done.stdout)
        (other,) = set(ids) - {shown["nodes"][0]["address"]}
        self.assertEqual(shown["other_clusters"], [{"address": other, "cluster_id": ids[other]}])
        self.assertEqual(done.returncode, 1)
        table = self.status(*ids, output="table").stdout
        for text in (*ids, *ids.values()):
            self.assertIn(text, table)

    def test_a_cluster_that_would_reject_the_token_is_reported(self):
        own, other = self.start(secure=True), self.start(secure=True)
        ca = Path(own.cluster.folder, "both.pem")
        ca.write_text("".join(Path(node.cluster.key).read_text() for node in (own, other)))
        addresses, token = f"{own.address},{other.address}", own.cluster.token()
        for url in (f"annals://{token}@{addresses}?ca={ca}", f"annals://{addresses}?token={token}&ca={ca}"):
            done = self.status(url)
            self.assertEqual(done.returncode, 1)
            self.assertTrue(done.stdout, done.stderr)
            self.assertEqual([one["address"] for one in json.loads(done.stdout)["other_clusters"]], [other.address])

    def test_another_name_of_a_member_is_no_problem(self):
        address = self.start().address
        done = self.status(address, address.replace("127.0.0.1", "localhost"))
        self.assertEqual((done.returncode, json.loads(done.stdout)["other_clusters"]), (0, []))

    def test_no_command_acts_on_another_cluster_at_an_advertised_address(self):
        own, other = self.start(), self.start()
        own.stop()
        own.wipe()
        own.configure("peer", "initial-members", None)
        own.configure("client", "client-advertise", other.address)
        own.restart()
        own.cluster.wait_writable()
        database = Path(other.data, "store", "data.mdb")
        before = database.stat().st_ino
        for command in (["compact"], ["ready", "--node", "1"]):
            with self.subTest(command):
                options = ["--url", own.address, "--timeout", "3s"]
                done = subprocess.run([program("annal"), *command, *options], capture_output=True, text=True)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(other.call("hello")["cluster_id"], done.stderr)
        self.assertEqual(database.stat().st_ino, before)
