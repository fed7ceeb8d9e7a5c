"""A widening forgets no acknowledgment and no pending event, whichever node finishes it."""

from annal_rpc import RpcError
from case import STEADY_LEADER, OwnCase
from test_group_widen import WideningCalls


class FailoverCalls(WideningCalls):
    def write_backlog(self, stream: str, name: str) -> list[int]:
        """Writes more events than fit into a table."""
        return [position for _ in range(9) for position in self.write(stream, 1000, type=name)]

    def change_leader(self) -> None:
        if self.nodes == 1:
            self.cluster[1].restart()
        else:
            self.cluster.leader().call("cluster_transfer")
        self.cluster.wait_writable()
        self.client = self.connect(self.cluster.leader())


class WidenFailoverTest(FailoverCalls, OwnCase):
    settings = STEADY_LEADER

    def setUp(self) -> None:
        super().setUp()
        self.client = self.connect(self.cluster.leader())
        self.name_group()
        self.start()

    def test_appends_in_flight_acknowledge_their_events_unless_they_are_rejected(self) -> None:
        for outcome in "stored", "duplicate", "rejected":
            for changes_leader in False, True:
                with self.subTest(outcome=outcome, changes_leader=changes_leader):
                    self.widen_during_append(outcome, changes_leader)

    def widen_during_append(self, outcome: str, changes_leader: bool) -> None:
        self.name_group()
        self.start()
        earlier, old = self.write("a", type="New"), self.write("b", type="Old")
        lease, _ = self.fetch()
        output = self.output(lease, old)
        if outcome == "duplicate":
            self.append(self.client, output["stream"], events=output["events"])
        elif outcome == "rejected":
            output["expected_version"] = 7
        followers = self.cluster.followers()
        for node in followers:
            node.pause()
        append = self.client.begin("append", output)
        wider = {"group": self.group, "query": self.of_types("Old", "New"), "widen": "deliver"}
        put = self.client.begin("group_put", wider)
        for node in followers:
            node.resume()
        put.wait()
        if outcome == "rejected":
            with self.assertRaises(RpcError) as caught:
                append.wait()
            self.assertEqual(caught.exception.code, "WRONG_EXPECTED_VERSION")
        else:
            append.wait()
        if changes_leader:
            self.change_leader()
        self.assertEqual(self.drain(), earlier + old if outcome == "rejected" else earlier)

    def test_a_new_leader_knows_the_events_that_were_done_pending_or_bookmarked(self) -> None:
        self.client.call("retention_put", {"stream": f"{self.category}-limited", "max_count": 1})
        earlier, blocked = self.write_backlog("a", "New"), self.write_backlog("b", "Old")
        self.ack(self.fetch(limit=1)[0], failed=[{"position": blocked[0], "park": True}])
        done = self.write("c", 500, type="Old")
        self.assertEqual(self.drain(), done)
        limited = self.write("limited", 3, type="Old")
        self.assertEqual(self.fetch()[1], limited)
        self.widen("deliver")
        self.change_leader()
        self.call("group_put", retry_ms=1)  # the next leader loads this leader's snapshot
        self.change_leader()
        self.assertEqual(sorted(self.drain()), earlier + blocked + limited)
