"""Applications that use every connection lock out neither an administrator nor the other nodes."""

from annal_rpc import Connection, ConnectionLost, RpcError
from case import Case
from cluster import Cluster

LIMIT = 8


class ReserveTest(Case):
    def start(self, secure):
        self.cluster = Cluster(2, settings=(f"max-connections={LIMIT}",), secure=secure)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        return self.cluster.leader(), self.cluster.followers()[0]

    def fill(self, node, **credentials):
        """Opens connections until the node rejects one. Returns how many it accepted."""
        for count in range(LIMIT + 1):
            connection = Connection(node.address, certificate=self.cluster.key if credentials else None)
            self.addCleanup(connection.close)
            try:
                connection.call("hello", {**credentials, "timeout_ms": 30000}, timeout=40)
            except RpcError as error:
                self.assertEqual(error.code, "OVERLOADED")
                return count
            except ConnectionLost:
                return count
        self.fail("max-connections is not enforced")

    def test_a_reader_cannot_lock_out_administrators_or_nodes(self):
        leader, follower = self.start(secure=True)
        token = leader.call("token_make", {"token": "greedy", "grants": ["reader:*"]})["token"]
        self.assertGreater(self.fill(leader, token=token), 0)
        self.append(self.connect(follower), "Order-1")
        self.connect(leader).call("token_revoke", {"token": "greedy"})

    def test_without_authentication_nodes_still_get_in(self):
        leader, follower = self.start(secure=False)
        self.assertGreater(self.fill(leader), 0)
        self.append(self.connect(follower), "Order-1")
