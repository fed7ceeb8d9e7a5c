"""cluster_status, digest, stats; who answers what while the cluster is whole, and while it is not."""

import os
import time

from annal_rpc import POSITION, RpcError, event
from case import OwnCase, SharedCase


class ClusterTest(SharedCase):
    def test_status_on_every_node(self):
        leader = self.cluster.leader()
        answer, _ = self.append(self.client, self.new_stream())
        for connection in self.everywhere(answer["position"]):
            status = connection.call("cluster_status")
            self.assertEqual(status["cluster"], "local")
            self.assertEqual(status["leader_id"], leader.number)
            self.assertGreater(status["term"], 0)
            self.assertGreaterEqual(status["head"], answer["position"])
            self.assertGreaterEqual(status["commit_index"], status["applied_index"])
            nodes = {node["id"]: node for node in status["nodes"]}
            self.assertEqual(sorted(nodes), [1, 2, 3])
            for number, node in self.cluster.nodes.items():
                self.assertEqual(nodes[number]["client_address"], node.address)
                self.assertEqual(nodes[number]["address"], node.peer_address)
                self.assertEqual(nodes[number]["role"], "voter")

    def test_digest_is_the_same_everywhere(self):
        position, _ = self.cluster.wait_converged()
        for past in {1, max(1, position // 2), position}:
            hashes = {n.call("digest", {"position": past})["hash"] for n in self.cluster.nodes.values()}
            self.assertEqual(len(hashes), 1, f"at {past}")

    def test_digest_changes_with_each_record(self):
        hashes = set()
        for _ in range(5):
            answer, _ = self.append(self.client, self.new_stream())
            digest = self.client.call("digest", {"position": answer["position"]})
            self.assertEqual(digest["position"], answer["position"])
            hashes.add(digest["hash"])
        self.assertEqual(len(hashes), 5)

    def test_digest_without_a_position_is_of_the_last(self):
        answer, _ = self.append(self.client, self.new_stream())
        last = self.client.call("digest")
        self.assertGreaterEqual(last["position"], answer["position"])
        self.assertEqual(last, self.client.call("digest", {"position": last["position"]}))

    def test_digest_waits_as_its_consistency_requires(self):
        ahead = self.append(self.client, self.new_stream())[0]["position"] + 10**6
        with self.assertRaises(RpcError) as raised:
            self.client.call("digest", {"consistency": {"at_least": ahead}, "timeout_ms": 200})
        self.assertEqual((raised.exception.code, raised.exception.fields["wanted"]), ("NOT_READY", ahead))

    def test_stats_are_numbers_with_names(self):
        for node in self.cluster.nodes.values():
            stats = node.call("stats")
            self.assertGreater(len(stats), 5)
            for name, value in stats.items():
                self.assertIsInstance(name, str)
                self.assertIsInstance(value, (int, float), name)

    def test_forward_false(self):
        leader = self.cluster.leader()
        for node in self.cluster.nodes.values():
            params = {"stream": self.new_stream(), "events": [event()], "forward": False}
            if node is leader:
                self.assertEqual(node.call("append", params)["version"], 1)
                continue
            self.assert_error(
                "NOT_LEADER",
                self.connect(node),
                "append",
                params,
                leader_id=leader.number,
                leader=leader.address,
            )
            self.assert_error("STREAM_NOT_FOUND", self.client, "read_stream", {"stream": params["stream"]})

    def test_what_is_wrong_with_a_new_member_is_told_before_it_is_asked(self):
        new = {"id": 4, "peer_address": "127.0.0.1:1", "client_address": "127.0.0.1:1"}
        for changed, argument in (({"peer_address": "127.0.0.1"}, "peer_address"), ({"id": 1}, "id")):
            with self.subTest(argument):
                self.assert_error("INVALID_ARGUMENT", self.client, "cluster_add", {**new, **changed}, argument=argument)


class FiguresTest(OwnCase):
    """What the members say of themselves, asked of any of them."""

    def figures(self, node, **more):
        begin = time.monotonic()
        status = node.call("cluster_status", {"figures": True, **more})
        return {one["id"]: one for one in status["nodes"]}, time.monotonic() - begin

    def figures_of(self, count, node, **more):
        """Once so many say something of themselves: on a busy machine one may not do so within the second."""
        return self.until(lambda: self.said_by(count, self.figures(node, **more)[0]), f"never {count} answer")

    def said_by(self, count, said):
        return said if sum(one["version"] is not None for one in said.values()) == count else None

    def test_all_members(self):
        version = self.cluster[1].call("hello")["version"]
        path = os.path.join(self.cluster.folder, "kept.annal")
        self.cluster[2].call("backup", {"path": path})
        for node in self.cluster.nodes.values():
            for more in ({}, {"of_leader": True}):
                said = self.figures_of(3, node, **more)
                self.assertEqual([one["version"] for one in said.values()], [version] * 3)
                for one in said.values():
                    self.assertGreater(one["disk_size_bytes"], one["disk_free_bytes"])
                    self.assertGreater(one["disk_free_bytes"], 0)
                self.assertEqual([said[1]["last_backup_ms"], said[3]["last_backup_ms"]], [0, 0])
                self.assertLess(abs(said[2]["last_backup_ms"] / 1000 - time.time()), 60)
        self.assertNotIn("version", self.cluster[1].call("cluster_status")["nodes"][0])

    def test_a_silent_one_costs_a_second_at_most(self):
        asked, silent = self.cluster.followers()
        silent.pause()
        for more in ({}, {"timeout_ms": 800}):
            said, seconds = self.figures(asked, **more)
            self.assertLess(seconds, 1 + NoQuorumTest.SLACK_SECONDS)
            self.assertIsNone(said[silent.number]["version"])
            self.assertIsNone(said[silent.number]["disk_free_bytes"])
            self.assertIsNone(said[silent.number]["last_backup_ms"])
            self.figures_of(2, asked, **more)
        silent.resume()

    def test_a_client_that_leaves_meanwhile(self):
        asked, silent = self.cluster.followers()
        answer, _ = self.append(self.connect(), "Customer-1")
        self.cluster.leader().call("erase", {"positions": [answer["position"]]})
        silent.pause()
        with asked.connect() as connection:
            connection.begin("erasure_status")
            connection.begin("cluster_status", {"figures": True})
            for timeout_ms in (200, 400, 600):  # these answers find nobody
                connection.begin("cluster_status", {"figures": True, "timeout_ms": timeout_ms})
            connection.call("ping")
        time.sleep(1.5)  # until the silent one is not waited for any more
        self.cluster.wait_converged(nodes=[node for node in self.cluster.nodes.values() if node is not silent])
        silent.resume()

    def test_a_node_that_stops_meanwhile(self):
        asked, silent = self.cluster.followers()
        silent.pause()
        connection = self.connect(asked)
        waiting = [connection.begin("cluster_status", {"figures": True}) for _ in range(50)]
        asked.stop()
        self.assertTrue(all(request.done.wait(30) for request in waiting))


class NoQuorumTest(OwnCase):
    """Every request is answered within its timeout, and what needs no quorum works."""

    SLACK_SECONDS = 20  # for a busy machine; the promise is timeout_ms

    def setUp(self):
        super().setUp()
        self.stream = self.new_stream()
        self.leader = self.cluster.leader()
        answer, _ = self.append(self.connect(self.leader), self.stream, 3)
        self.cluster.wait_converged()
        self.position = answer["position"]

    def assert_append_is_answered(self, connection, timeout_ms=1000):
        begin = time.monotonic()
        with self.assertRaises(RpcError) as caught:
            connection.call(
                "append",
                {"stream": self.stream, "events": [event()], "timeout_ms": timeout_ms},
                timeout_ms / 1000 + self.SLACK_SECONDS,
            )
        self.assertLess(time.monotonic() - begin, timeout_ms / 1000 + self.SLACK_SECONDS)
        fields = caught.exception.fields
        self.assertIn(fields["code"], ("NO_LEADER", "TIMEOUT"), fields)
        if fields["code"] == "NO_LEADER":
            self.assertGreater(fields["retry_after_ms"], 0)
        else:
            self.assertIn(fields["outcome"], ("unknown", "none"))
        return fields

    def assert_reads_work(self, connection):
        self.assertEqual(self.read(connection, self.stream)["version"], 3)
        self.assertEqual(connection.call("digest")["position"], self.position)
        self.assertIn(connection.call("ping")["role"], ("leader", "follower", "candidate", "learner"))
        connection.call("cluster_status")
        events, _ = connection.subscribe(stream=self.stream).until_caught_up()
        self.assertEqual(len(events), 3)

    def test_with_the_leader_alone(self):
        connection = self.connect(self.leader)
        for node in self.cluster.followers():
            node.kill()
        for timeout_ms in (300, 1500, 4000):
            self.assert_append_is_answered(connection, timeout_ms)
        self.assert_reads_work(connection)

    def test_with_a_follower_alone(self):
        alone, other = self.cluster.followers()
        connection = self.connect(alone)
        other.kill()
        self.leader.kill()
        for timeout_ms in (300, 1500, 4000):
            self.assert_append_is_answered(connection, timeout_ms)
        self.assert_reads_work(connection)

    def test_with_a_frozen_majority(self):
        connection = self.connect(self.leader)
        for node in self.cluster.followers():
            node.pause()
        for timeout_ms in (300, 2000):
            self.assert_append_is_answered(connection, timeout_ms)
        self.assert_reads_work(connection)

    def test_follower_with_a_frozen_leader(self):
        follower = self.cluster.followers()[0]
        connection = self.connect(follower)
        self.leader.pause()
        requests = [
            connection.begin("append", {"stream": self.stream, "events": [event()], "timeout_ms": 1000})
            for _ in range(20)
        ]
        for request in requests:
            self.assertTrue(request.done.wait(1 + self.SLACK_SECONDS))
            if request.error is not None:
                self.assertIn(request.error["code"], ("NO_LEADER", "TIMEOUT"))
        self.cluster.wait_writable(follower)

    def test_unknown_appends_are_settled_by_their_ids(self):
        connection = self.connect(self.leader)
        followers = self.cluster.followers()
        for node in followers:
            node.kill()
        one = {"stream": self.stream, "events": [event(), event()], "timeout_ms": 1000}
        with self.assertRaises(RpcError):
            connection.call("append", one, 1 + self.SLACK_SECONDS)
        self.cluster.start()
        answer = self.cluster[1].call("append", {**one, "timeout_ms": 20000}, 30)
        self.cluster.wait_converged()
        events = self.cluster.read_all(self.cluster[1])
        self.assertEqual(len(events), 5)
        self.assertEqual(answer["position"], events[-1][POSITION])
