"""What a node tells clients between its first contact with a cluster and the end of its join."""

from case import OwnCase
from test_auto_join import is_ready


class JoiningTest(OwnCase):
    nodes = 1

    def test_a_node_without_the_log_claims_nothing_even_after_a_restart(self):
        leader = self.cluster.leader()
        position = self.append(self.connect(leader), "Order-1")[0]["position"]
        new = self.cluster.add(2)
        addresses = {"id": 2, "peer_address": new.peer_address, "client_address": new.address}
        leader.call("cluster_add", {**addresses, "role": "spare"})  # a spare receives no log
        self.until(lambda: new.call("hello")["cluster_id"])
        for _ in range(2):
            client = self.connect(new)
            for method in ("read_stream", "stream_info", "load", "subscribe"):
                self.assert_error("NOT_READY", client, method, {"stream": "Order-1"})
            self.assertFalse(is_ready(new))
            new.restart()
        leader.call("cluster_assign", {"id": 2, "role": "standby"})
        self.until(lambda: is_ready(new))
        self.assertGreaterEqual(new.call("read_stream", {"stream": "Order-1"})["head"], position)
