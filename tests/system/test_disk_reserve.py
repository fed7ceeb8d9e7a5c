"""Below disk-free-bytes appends are rejected, while elections and an operator's remedies still commit."""

import os
import unittest

from annal_rpc import RpcError, event
from case import Case
from cluster import Cluster

PATIENT = {"timeout_ms": 30000}


class DiskReserveTest(Case):
    def setUp(self):
        self.cluster = Cluster(3, secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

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
        entries = self.call("read_stream", stream="$audit")["events"]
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


if __name__ == "__main__":
    unittest.main()
