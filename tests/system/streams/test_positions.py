"""A position that the log does not have is none: what is to begin behind it waits for a node that is behind, and is
refused when nobody has it."""

import os
import subprocess

from annal_rpc import POSITION, VERSION, event
from case import OwnCase, SharedCase
from cluster import program


class SubscribeTest(SharedCase):
    def test_beyond_the_log_is_refused_on_every_node(self) -> None:
        for node in self.cluster.nodes.values():
            connection = self.connect(node)
            for beyond in (10, 1 << 40):
                after = connection.call("ping")["head"] + beyond
                answer = self.assert_error(
                    "INVALID_ARGUMENT", connection, "subscribe", {"query": "all", "after": after}, argument="after"
                )
                self.assertIn("beyond the end of the log", answer["message"])
            self.assert_error(
                "INVALID_ARGUMENT", connection, "subscribe", {"query": "all", "from": 1 << 40}, argument="from"
            )

    def test_beyond_the_end_of_a_stream_is_refused(self) -> None:
        connection = self.connect()
        stream = self.new_stream()
        self.append(connection, stream, 3)
        for after in (4, 1 << 40):
            self.assert_error(
                "INVALID_ARGUMENT", connection, "subscribe", {"stream": stream, "after": after}, argument="after"
            )
        self.assert_error(
            "INVALID_ARGUMENT", connection, "subscribe", {"stream": self.new_stream(), "after": 1}, argument="after"
        )
        for after in (0, 2, 3):
            connection.call("subscribe", {"stream": stream, "after": after})

    def test_what_an_append_answered_is_there_on_every_node(self) -> None:
        leader = self.connect()
        connections = [self.connect(node) for node in self.cluster.nodes.values()]
        stream = self.new_stream()
        for version in range(1, 40):
            answer, _ = self.append(leader, stream)
            for connection in connections:
                connection.call("subscribe", {"query": "all", "after": answer["position"]})
                connection.call("subscribe", {"stream": stream, "after": version})

    def test_from_names_the_first_one_wanted(self) -> None:
        connection = self.connect()
        stream = self.new_stream()
        first, _ = self.append(connection, stream, 3)
        page = connection.call("read_all", {"from": first["first_position"], "limit": 2})
        events = connection.subscribe(query="all", **{"from": page["next"]}).events(1)
        self.assertEqual([one[POSITION] for one in events], [page["next"]])
        events = connection.subscribe(stream=stream, **{"from": 2}).events(2)
        self.assertEqual([one[VERSION] for one in events], [2, 3])
        self.assert_error(
            "INVALID_ARGUMENT", connection, "subscribe", {"query": "all", "from": 1, "after": 1}, argument="from"
        )

    def test_from_now_on(self) -> None:
        connection = self.connect()
        now = connection.call("position_at", {"time": (1 << 63) - 1})["position"]
        subscription = connection.subscribe(query="all", **{"from": now})
        answer, _ = self.append(connection, self.new_stream())
        self.assertEqual(subscription.events(1)[0][POSITION], answer["position"])


class BehindTest(OwnCase):
    def test_a_node_that_cannot_know_says_so(self) -> None:
        """Of three nodes two are away: whether the position is one, nobody can say."""
        node, *others = self.cluster.followers() + [self.cluster.leader()]
        connection = self.connect(node)
        for other in others:
            other.pause()
        try:
            params = {"query": "all", "after": 1000, "timeout_ms": 1500}
            with self.assertRaises(Exception) as caught:
                connection.call("subscribe", params)
            self.assertIn(getattr(caught.exception, "code", None), ("NO_LEADER", "NOT_READY", "TIMEOUT"))
        finally:
            for other in others:
                other.resume()
        self.cluster.wait_writable()
        self.append(connection, "Any-1", events=[event()])


class RestoreTest(OwnCase):
    nodes = 1

    def test_a_consumer_hears_that_the_store_is_another_one(self) -> None:
        node = self.cluster[1]
        url = ["--url", f"annal://{node.address}"]
        backup = os.path.join(self.cluster.folder, "backup")
        before = node.call("hello")["cluster_id"]
        subprocess.run([program("annal"), "backup", backup, *url], check=True, capture_output=True)
        self.append(self.connect(node), "S-1", 20)
        tail = subprocess.Popen(
            [program("annal"), "tail", "--all", *url], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self.addCleanup(tail.kill)
        self.assertTrue(tail.stdout.readline(), "it shows no event")
        node.stop()
        node.wipe()
        restore = [program("annald"), "restore", backup, "--data", node.data, "--config", node.conf]
        subprocess.run(restore, check=True, capture_output=True)
        node.restart()
        self.assertNotEqual(node.call("hello")["cluster_id"], before)
        self.assertIn("restored or", tail.communicate(timeout=60)[1])
        self.assertEqual(tail.returncode, 1)
