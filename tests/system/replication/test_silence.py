"""Clients and subscribers of a node that is frozen, removed or cut off find out, and go elsewhere."""

import ctypes
import json
import socket
import socketserver
import subprocess
import threading
import time
import unittest

import msgpack
from annal_rpc import Connection, RpcError
from case import OwnCase, SharedCase
from cluster import Cluster, Node, program


class Expect(ctypes.Structure):
    _fields_ = [("kind", ctypes.c_int), ("version", ctypes.c_uint64)]


class NewEvent(ctypes.Structure):
    _fields_ = [
        ("id", ctypes.c_char_p),
        ("type", ctypes.c_char_p),
        ("data", ctypes.c_char_p),
        ("data_size", ctypes.c_size_t),
        ("metadata", ctypes.c_char_p),
        ("metadata_size", ctypes.c_size_t),
        ("tags", ctypes.c_void_p),
        ("tags_count", ctypes.c_size_t),
    ]


class Client:
    """libannal in this process: one client, whose calls come one after the other."""

    def __init__(self, url: str) -> None:
        self.library = ctypes.CDLL(program("libannal.so"))
        self.library.annal_client_new.restype = ctypes.c_void_p
        self.handle = ctypes.c_void_p(self.library.annal_client_new(url.encode(), None, ctypes.c_size_t(0)))

    def append(self, stream: str) -> int:
        """The code; 0: it is stored."""
        event = NewEvent(type=b"T")
        return int(
            self.library.annal_append_stream(
                self.handle, stream.encode(), Expect(), ctypes.byref(event), ctypes.c_size_t(1), None
            )
        )

    def close(self) -> None:
        self.library.annal_client_free(self.handle)


class FrozenLeaderTest(OwnCase):
    def test_short_calls_go_elsewhere_after_the_first_without_an_answer(self) -> None:
        cluster: Cluster = self.cluster
        leader = cluster.leader()
        client = Client(cluster.url() + "?timeout_ms=1000")
        self.addCleanup(client.close)
        self.until(lambda: client.append("S-1") == 0)
        leader.pause()
        self.addCleanup(leader.resume)
        codes = [client.append("S-1")]
        cluster.wait_writable(next(node for node in cluster.nodes.values() if node is not leader))
        end = time.monotonic() + 60
        while time.monotonic() < end and codes[-3:] != [0, 0, 0]:
            codes.append(client.append("S-1"))
        self.assertEqual(codes[-3:], [0, 0, 0], codes)
        self.assertLessEqual(len([code for code in codes if code != 0]), 2, codes)


class RemovedNodeTest(OwnCase):
    def tail(self, stream: str, url: str) -> "subprocess.Popen[str]":
        command = [program("annal"), "tail", stream, "--url", url, "--limit", "2"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def assert_refers_to_members(self, connection: Connection, stream: str) -> None:
        for method, params in (
            ("read_stream", {"stream": stream}),
            ("read_all", {"consistency": {"at_least": 1 << 40}}),
            ("stream_list", {}),
            ("subscribe", {"stream": stream}),
        ):
            answer = self.assert_error("NOT_READY", connection, method, params)
            self.assertIn("removed from the cluster: connect to one of its members", answer["message"])

    def start_again(self, node: Node) -> None:
        """Not by local.sh, which waits until the node takes writes."""
        node.stop()
        process = node.launch()
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        deadline = time.monotonic() + 30
        while True:
            try:
                node.call("ping")
                return
            except OSError:
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.01)

    def test_it_answers_no_reads_and_clients_go_elsewhere(self) -> None:
        removed = self.cluster.followers()[0]
        others = [node for node in self.cluster.nodes.values() if node is not removed]
        url = "annal://" + ",".join(node.address for node in [removed, *others])
        stream = self.new_stream()
        self.append(self.connect(others[0]), stream)
        self.cluster.wait_converged()
        tail = self.tail(stream, url + "?read_from=any")
        assert tail.stdout
        self.assertIn(stream, tail.stdout.readline())
        connection = self.connect(removed)
        subscription = connection.subscribe(query="all")
        subscription.until_caught_up()
        waiting = connection.begin("read_all", {"consistency": {"at_least": 1 << 40}, "timeout_ms": 60000})

        self.cluster.leader().call("cluster_remove", {"id": removed.number, "timeout_ms": 30000}, 35)
        with self.assertRaises(RpcError) as dropped:
            while True:
                subscription.until_caught_up(timeout=30)
        self.assertEqual(dropped.exception.code, "NOT_READY")
        self.assertIn("removed", str(dropped.exception))
        with self.assertRaises(RpcError) as given_up:
            waiting.wait(30)
        self.assertEqual(given_up.exception.code, "NOT_READY")
        self.assert_refers_to_members(connection, stream)

        self.append(self.connect(others[0]), stream)
        self.assertIn(stream, tail.stdout.readline())
        self.assertEqual(tail.wait(30), 0)
        read = [program("annal"), "read", stream, "--url", url + "?read_from=any"]
        printed = subprocess.run(read, stdout=subprocess.PIPE, text=True, check=True).stdout
        self.assertEqual(len(printed.splitlines()), 2)

        for node in others:  # nobody can tell it
            node.pause()
            self.addCleanup(node.resume)
        self.start_again(removed)
        self.assert_refers_to_members(self.connect(removed), stream)


class RemovedAndLeaderlessTest(OwnCase):
    def test_what_a_removed_node_says_does_not_stand_for_the_cluster(self) -> None:
        removed, left = self.cluster.followers()
        leader = self.cluster.leader()
        leader.call("cluster_remove", {"id": removed.number, "timeout_ms": 30000}, 35)
        url = f"annal://{removed.address},{left.address}"
        # The member's last response can arrive after the call's deadline.
        leaderless = f"has no leader at the moment|no response from {left.address}"
        for dead, reason in ((leader, leaderless), (left, "Connection refused")):
            dead.kill()
            for command in (["append", "S", "--type", "T", "--data", "1"], ["cluster", "transfer"]):
                tried = [program("annal"), *command, "--url", url, "--timeout", "3000"]
                done = subprocess.run(tried, capture_output=True, text=True, check=False)
                self.assertEqual(done.returncode, 3)
                self.assertRegex(done.stderr, reason)
        self.assertIn(f"{removed.address} (this node was removed from the cluster), {left.address} (", done.stderr)


class CutOffTest(OwnCase):
    def test_subscribers_of_a_node_alone_are_told_and_reads_go_on(self) -> None:
        alone, *others = self.cluster.followers()
        others.append(self.cluster.leader())
        stream = self.new_stream()
        self.append(self.connect(), stream)
        self.cluster.wait_converged()
        connection = self.connect(alone)
        subscriptions = [connection.subscribe(**params) for params in ({"stream": stream}, {"query": "all"})]
        demanding = connection.subscribe(query="all", need_leader=True)
        for subscription in (*subscriptions, demanding):
            subscription.until_caught_up()
        for node in others:
            node.pause()
            self.addCleanup(node.resume)
        for subscription in subscriptions:
            self.assertEqual(subscription.next(30)[0], "fell_behind")
        method, params = demanding.next(30)
        self.assertEqual((method, params[1]["code"]), ("dropped", "NO_LEADER"))
        self.assertEqual(self.read(connection, stream)["version"], 1)
        late = connection.subscribe(stream=stream)  # history is still to be had
        self.assertEqual(len(late.until_caught_up()[0]), 1)
        self.assertEqual(late.next(30)[0], "fell_behind")
        deadline = time.monotonic() + 60
        while "no contact with a leader" not in alone.log_text():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.1)
        for node in others:
            node.resume()
        for subscription in (*subscriptions, late):
            self.assertEqual(subscription.next(30)[0], "caught_up")
        self.append(self.connect(), stream)
        for subscription in (*subscriptions, late):
            self.assertEqual(len(subscription.events(1)), 1)


class FakeNode(socketserver.ThreadingTCPServer):
    """Serves at the client address of a member: its clock is five seconds behind, and it counts other members.

    It reads the level that `hello` told of the cluster's nodes: an older one would not be added."""

    daemon_threads = True

    def __init__(self, hello: dict[str, object]) -> None:
        super().__init__(("127.0.0.1", 0), FakeNodeHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.cluster = hello["cluster"]
        self.level = hello["max_level"]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def answer(self, method: str) -> dict[str, object]:
        if method == "hello":
            known = {"server": "annal", "protocol": 1, "cluster": self.cluster, "max_level": self.level}
            return {**known, "role": "learner", "leader": None}
        if method == "ping":
            return {"time": time.time_ns() - 5 * 10**9, "head": 0, "role": "learner"}
        nodes = [{"id": number, "role": "voter", "state": "learner"} for number in (1, 2, 3, 9)]
        return {"cluster": self.cluster, "term": 1, "nodes": nodes, "head": 0, "commit_index": 0, "applied_index": 0}


class FakeNodeHandler(socketserver.BaseRequestHandler):
    server: FakeNode

    def handle(self) -> None:
        unpacker = msgpack.Unpacker()
        while data := self.request.recv(4096):
            unpacker.feed(data)
            for message in unpacker:
                if message[0] == 0:
                    self.request.sendall(msgpack.packb([1, message[1], None, self.server.answer(message[2])]))


class LogTest(OwnCase):
    def wait_for_line(self, node: Node, *words: str, timeout: float = 60) -> str:
        deadline = time.monotonic() + timeout
        while True:
            for line in node.log_text().splitlines():
                if all(word in line for word in words):
                    return line
            self.assertLess(time.monotonic(), deadline, f"{words} are in no line of {node.log}")
            time.sleep(0.1)

    def test_a_peer_that_is_not_reached_or_heard_is_named_with_the_reason(self) -> None:
        leader = self.cluster.leader()
        dead, frozen = self.cluster.followers()
        dead.kill()
        line = self.wait_for_line(leader, "a peer is unreachable", f"peer={dead.number} ")
        self.assertIn("connection refused", line)
        self.assertIn(dead.peer_address, line)
        frozen.pause()
        self.addCleanup(frozen.resume)
        self.wait_for_line(leader, "receives no response", f"peer={frozen.number} ")

    def test_a_clock_that_is_off_and_members_that_differ_are_named(self) -> None:
        fake = FakeNode(self.cluster.leader().call("hello"))
        self.addCleanup(fake.server_close)
        self.addCleanup(fake.shutdown)
        status = [program("annal"), "cluster", "status", "-t", "30s", "--url", self.cluster.url()]
        good = subprocess.run(status, stdout=subprocess.PIPE, text=True, check=True)
        self.assertEqual(json.loads(good.stdout)["members_differ"], [])
        new = self.cluster.add(4)
        params = {"id": 4, "peer_address": new.peer_address, "client_address": fake.address, "role": "spare"}
        self.cluster.leader().call("cluster_add", {**params, "timeout_ms": 20000}, 25)
        differing = subprocess.run(status, stdout=subprocess.PIPE, text=True, check=False)
        self.assertEqual(differing.returncode, 1)
        views = {view["id"]: view["members"] for view in json.loads(differing.stdout)["members_differ"]}
        self.assertEqual(views, {self.cluster.leader().number: "1 2 3 4=spare", 4: "1 2 3 9"})
        table = subprocess.run([*status, "-o", "table"], stdout=subprocess.PIPE, text=True, check=False).stdout
        self.assertIn("disagree about the membership", table)
        self.assertIn("node 4 counts 1 2 3 9", table)

        line = self.wait_for_line(self.cluster[1], "clocks of two nodes differ", "peer=4 ", timeout=90)
        self.assertRegex(line, r"ahead_ms=-[45]\d\d\d\b")
        self.assertNotIn("peer=2 ahead_ms", self.cluster[1].log_text())


class RemovalTest(OwnCase):
    def test_a_voter_is_not_removed_when_no_majority_would_be_heard(self) -> None:
        leader = self.cluster.leader()
        dead, alive = self.cluster.followers()
        dead.kill()
        connection = self.connect(leader)
        # At once, before its silence could be noticed: the connection to it is broken.
        answer = self.assert_error(
            "INVALID_ARGUMENT", connection, "cluster_remove", {"id": alive.number}, argument="id"
        )
        self.assertIn(f"did you mean to specify node {dead.number}?", answer["message"])

        def rejection() -> str:
            return str(self.assert_error("INVALID_ARGUMENT", connection, "cluster_remove", {"id": alive.number}))

        self.until(lambda: "has not responded for" in rejection())
        for method, params in (("cluster_remove", {}), ("cluster_assign", {"role": "standby"})):
            answer = self.assert_error(
                "INVALID_ARGUMENT", connection, method, {"id": alive.number, **params}, argument="id"
            )
            self.assertRegex(
                answer["message"],
                r"only 1 of 2 voters would be reachable, which is not a majority\. "
                rf"Node {dead.number} has not responded for \d+ s; "
                rf"did you mean to specify node {dead.number}\?",
            )
        connection.call("cluster_remove", {"id": dead.number, "timeout_ms": 20000}, 25)
        self.append(self.connect(), self.new_stream())


class TransferTest(OwnCase):
    def transfer(self, *names: str) -> "subprocess.CompletedProcess[str]":
        command = [program("annal"), "cluster", "transfer", *names, "--url", self.cluster.url()]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=30)

    def test_a_frozen_node_gets_no_leadership_and_the_answer_says_why(self) -> None:
        leader = self.cluster.leader()
        frozen, other = self.cluster.followers()
        frozen.pause()
        self.addCleanup(frozen.resume)

        def seconds_to_reject() -> float:
            begun = time.monotonic()
            done = self.transfer(str(frozen.number))
            self.assertEqual(done.returncode, 2, done.stderr)
            self.assertRegex(done.stderr, rf"node {frozen.number} has not responded for \d+\.\d s")
            return time.monotonic() - begun

        seconds_to_reject()  # before the leader has noticed the silence
        self.until(lambda: seconds_to_reject() < 1, "the transfer is never rejected at once")
        self.assertIs(self.cluster.leader(), leader)
        self.assertEqual(self.transfer().returncode, 0)
        self.assertIs(self.cluster.leader(), other)


class TailTest(SharedCase):
    nodes = 1

    def tail(self, *arguments: str) -> "subprocess.Popen[str]":
        command = [program("annal"), "tail", "S", *arguments]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def test_a_server_that_accepts_and_never_answers_is_named(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            address = f"127.0.0.1:{silent.getsockname()[1]}"
            tail = self.tail("--url", f"annal://{address}", "--timeout", "1000")
            self.assertIn(f"{address}: connected, but the node does not respond", tail.communicate(timeout=30)[1])
            self.assertEqual(tail.returncode, 3)
            # Another node that answers is found in time.
            both = f"annal://{address},{self.cluster[1].address}"
            tail = self.tail("--url", both, "--timeout", "2000", "--limit", "1")
            self.append(self.client, "S")
            self.assertIn("S", tail.communicate(timeout=30)[0])
            self.assertEqual(tail.returncode, 0)

    def test_it_ends_when_its_reader_has_gone(self) -> None:
        stream = self.new_stream()
        self.append(self.client, stream)
        command = f'"{program("annal")}" tail {stream} --url {self.cluster.url()} | head -n 1'
        done = subprocess.run(["bash", "-c", command], stdout=subprocess.PIPE, text=True, check=True, timeout=60)
        self.assertIn(stream, done.stdout)


class QuietTailTest(OwnCase):
    nodes = 1

    def test_a_quiet_stream_and_a_silent_node_do_not_look_the_same(self) -> None:
        node = self.cluster[1]
        command = [program("annal"), "tail", "--all", "--url", self.cluster.url()]
        tail = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(tail.communicate)
        self.addCleanup(tail.kill)
        assert tail.stdout and tail.stderr
        self.append(self.connect(), "S-1")
        self.assertIn("S-1", tail.stdout.readline())
        node.pause()
        told = tail.stderr.readline()
        node.resume()
        self.assertRegex(told, rf"waiting for a node to become available: {node.address}: .*does not respond")
        self.assertIn(f"resuming on node {node.address}", tail.stderr.readline())


if __name__ == "__main__":
    unittest.main()
