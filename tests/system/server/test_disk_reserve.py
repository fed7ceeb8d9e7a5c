"""Below disk-free-bytes appends are rejected, while elections and an operator's remedies still commit."""

import os
import pathlib
import subprocess
import unittest

from annal_rpc import Connection, RpcError, event
from audit import latest_audit_entries
from case import Case, OwnCase
from cluster import Cluster, program

PATIENT = {"timeout_ms": 30000}


class DiskReserveTest(OwnCase):
    secure = True
    segments = ()

    def fill(self, nodes):
        self.cluster.environment = {**os.environ, "ANNAL_DISK_FREE_BYTES": "1000T"}
        for node in nodes:
            node.restart()
        self.cluster.environment = None

    def call(self, method, **params):
        return self.cluster.leader().call(method, {**params, **PATIENT}, 40)

    def wait_until_appends_are_rejected(self):
        def is_rejected():
            try:
                self.cluster.leader().call("append", {"stream": "Probe-1", "events": [event()], "timeout_ms": 500})
            except RpcError as error:
                return (error.code, error.fields.get("reason")) == ("OVERLOADED", "disk")
            return False

        self.until(is_rejected, "appends are not rejected")

    def has_audited_the_revocation(self):
        entries = latest_audit_entries(self.cluster.leader())
        return any("revoke" in kind and b"runaway" in data for *_, kind, data, _, _ in entries)

    def test_remedies_commit_when_every_disk_is_full(self):
        self.call("token_make", token="runaway", grants=["writer:Log-*"])
        for number in range(1, 5):
            self.call("append", stream=f"Log-{number}", events=[event(), event()])
        self.call("checkpoint_put", consumer="reader", position=1)
        self.fill(self.cluster.nodes.values())
        self.wait_until_appends_are_rejected()

        self.call("token_revoke", token="runaway")
        self.call("stream_delete", stream="Log-1")
        self.call("stream_truncate", stream="Log-2", before=2)
        self.call("retention_put", category="Log", max_count=1)
        self.call("erase", stream="Log-3", versions=[1])
        self.call("checkpoint_delete", consumer="reader")
        self.assertEqual(self.call("token_list", consistency="linearizable")["tokens"], [])
        self.until(self.has_audited_the_revocation, "the revocation is not audited")

        new = self.cluster.add(4)
        self.call("cluster_add", id=4, peer_address=new.peer_address, client_address=new.address, role="standby")
        self.cluster.leader().kill()
        self.wait_until_appends_are_rejected()
        self.call("stream_tombstone", stream="Log-4")
        self.cluster.wait_converged(nodes=self.cluster.running())

    def test_a_leader_with_room_rejects_appends_while_the_followers_are_full(self):
        self.call("append", stream="Log-1", events=[event()])
        followers = self.cluster.followers()
        (roomy,) = set(self.cluster.nodes.values()) - set(followers)
        self.fill(followers)
        self.wait_until_appends_are_rejected()
        if self.cluster.leader() is not roomy:
            self.call("cluster_transfer", id=roomy.number)
        self.wait_until_appends_are_rejected()
        self.call("stream_delete", stream="Log-1")

        followers[0].restart()
        self.cluster.wait_writable()


class ExhaustedReserveTest(Case):
    def setUp(self):
        self.cluster = Cluster(3, secure=True)
        self.addCleanup(self.cluster.close)
        library = os.path.join(os.path.dirname(program("annald")), "mutant", "full_disk.so")
        self.cluster.environment = {**os.environ, "LD_PRELOAD": library}
        self.cluster.start()

    def can_read(self, node, token):
        with Connection(node.address, certificate=self.cluster.key) as connection:
            try:
                connection.call("hello", {"token": token})
                return connection.call("count")["count"] == 1
            except RpcError:
                return False

    def can_inspect(self, node):
        url = f"annals://{self.cluster.token()}@{node.address}?{self.cluster.url().partition('?')[2]}"
        command = [program("annal"), "stats", "--url", url]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def test_clients_read_and_operators_inspect(self):
        leader = self.cluster.leader()
        token = leader.call("token_make", {"token": "app", "grants": ["reader:*"], **PATIENT}, 40)["token"]
        leader.call("append", {"stream": "Log-1", "events": [event()], **PATIENT}, 40)
        self.cluster.wait_converged()
        # The leader fills last, so that it has nobody to hand leadership to.
        for node in self.cluster.followers():
            pathlib.Path(node.data + ".full").touch()
        self.until(lambda: "no longer have enough disk" in leader.log_text(), "no shortage")
        pathlib.Path(leader.data + ".full").touch()
        self.until(lambda: leader.call("ping").get("disk_full"), "the leader's disk is not full")
        for node in self.cluster.nodes.values():
            self.until(lambda node=node: self.can_read(node, token), "a client cannot read")

        # The next leader cannot commit its first entry, so it confirms nothing.
        survivor = self.cluster.followers()[0]
        anonymous = Connection(survivor.address, certificate=self.cluster.key)
        self.addCleanup(anonymous.close)
        leader.kill()
        self.until(lambda: anonymous.call("hello")["leader_id"] not in (None, leader.number), "no election")
        self.until(lambda: self.can_inspect(survivor), "an operator cannot inspect the node")


if __name__ == "__main__":
    unittest.main()
