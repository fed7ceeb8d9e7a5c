"""HTTP on the client port: the examples of docs/reference/http.md, and what clients of every kind send."""

import base64
import contextlib
import gzip
import json
import os
import re
import select
import socket
import subprocess
import time
import unittest
import uuid
from typing import Any

from cluster import ROOT, Cluster
from http_client import HttpConnection, both_versions, current_version, http1_only, open_socket
from test_protocol import matches, parse

BLOCK = re.compile(r"^```console\n(.*?)^```$", re.M | re.S)


def host_and_port(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)


def post(address: str, method: str, params: object = None, **headers: str) -> tuple[int, Any]:
    """The status and the answer of one method, on a connection of its own."""
    connection = HttpConnection(address)
    try:
        body = None if params is None else json.dumps(params)
        connection.request("POST", f"/v1/{method}", body, {k.replace("_", "-"): v for k, v in headers.items()})
        answer = connection.getresponse()
        return answer.status, json.load(answer)
    finally:
        connection.close()


def get(address: str, path: str, **headers: str) -> tuple[int, str]:
    connection = HttpConnection(address)
    try:
        connection.request("GET", path, headers={k.replace("_", "-"): v for k, v in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def talk(address: str, sent: bytes, half_close: bool = True) -> bytes:
    """All that comes back on one connection until the node ends it."""
    with open_socket(address) as connection:
        connection.sendall(sent)
        if half_close:
            connection.shutdown(socket.SHUT_WR)
        answer = b""
        while part := connection.recv(65536):
            answer += part
    return answer


class Events:
    """Server-sent events, one dict each."""

    def __init__(self, address: str, parameters: str, last: str = "") -> None:
        self.connection = HttpConnection(address)
        self.connection.request("GET", f"/v1/subscribe?{parameters}", headers={"Last-Event-ID": last} if last else {})
        self.answer = self.connection.getresponse()

    def next(self) -> dict[str, str]:
        event: dict[str, str] = {}
        while line := self.answer.readline().decode():
            if line == "\n" and "data" in event:
                return event
            name, _, value = line.rstrip("\n").partition(": ")
            event[name] = value
        raise EOFError("the stream has ended")

    def close(self) -> None:
        self.answer.close()
        self.connection.close()


class ClusterCase(unittest.TestCase):
    """One cluster for all tests of a class."""

    nodes = 1
    settings: tuple[str, ...] = ()
    cluster: Any
    address: str

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(cls.nodes, settings=cls.settings, patient=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.address = cls.cluster.leader().address


@both_versions
class PageTest(ClusterCase):
    def run_line(self, line: str) -> str:
        version = "--http2-prior-knowledge" if current_version() == 2 else "--http1.1"
        command = line.replace("127.0.0.1:7001", self.address).replace("curl ", f"curl -s {version} ", 1)
        return subprocess.run(["bash", "-c", command], capture_output=True, text=True, timeout=20).stdout

    def compare(self, shown: str, found: str) -> None:
        """Line by line: JSON by its meaning, `…` for any value; `data: {…}` likewise."""
        shown_lines, found_lines = shown.strip().split("\n"), found.strip().split("\n")
        self.assertEqual(len(shown_lines), len(found_lines), found)
        for wanted, line in zip(shown_lines, found_lines, strict=True):
            brace = wanted.find("{")
            if brace < 0:
                self.assertEqual(wanted, line)
                continue
            self.assertEqual(wanted[:brace], line[:brace])
            self.assertTrue(matches(parse(wanted[brace:]), json.loads(line[brace:])), f"{wanted}\n{line}")

    def test_every_example(self) -> None:
        with open(os.path.join(ROOT, "docs", "reference", "http.md"), encoding="utf-8") as file:
            blocks = BLOCK.findall(file.read())
        self.assertGreater(len(blocks), 3)
        for block in blocks:
            for example in block.split("$ ")[1:]:
                line, _, shown = example.partition("\n")
                with self.subTest(line=line):
                    self.compare(shown, self.run_line(line))


@both_versions
class MethodsTest(ClusterCase):
    nodes = 3

    def test_data_comes_back_as_it_was(self) -> None:
        payloads: list[dict[str, Any]] = [
            {"data": {"a": [1, 2.50, None, 'é\n"<script>']}},
            {"data": "text"},
            {"data": None},
            {"data": 123456789012345678901234567890},
            {"data_base64": base64.b64encode(bytes(range(256))).decode(), "metadata": {"user": 7}},
            {"data_base64": base64.b64encode(b"[" * 100 + b"]" * 100).decode()},
            {"metadata_base64": "/w=="},
            {},
        ]
        events = [{"type": "T", "id": str(uuid.uuid4()), **payload} for payload in payloads]
        status, _ = post(self.address, "append", {"stream": "Payload-1", "events": events})
        self.assertEqual(status, 200)
        for node in self.cluster.nodes.values():
            status, page = post(node.address, "read_stream", {"stream": "Payload-1", "consistency": "linearizable"})
            self.assertEqual(status, 200)
            found = [{k: e[k] for k in e if k in ("id", "type") or "data" in k} for e in page["events"]]
            self.assertEqual(found, events)

    def test_a_read_includes_a_write_through_another_node(self) -> None:
        for version in range(1, 101):
            post(self.address, "append", {"stream": "Fresh-1", "events": [{"type": "T"}]})
            for node in self.cluster.nodes.values():
                self.assertEqual(post(node.address, "stream_info", {"stream": "Fresh-1"})[1].get("version"), version)

    def test_an_unset_value_is_rejected(self) -> None:
        zero, order = str(uuid.UUID(int=0)), {"categories": ["Order"]}
        condition = {"fail_if": [{**order, "types": None}]}
        cases: list[tuple[str, object, str]] = [
            ("read_all", {"query": None}, "query"),
            ("count", {"query": None}, "query"),
            ("stream_list", {"prefix": None}, "prefix"),
            ("stream_list", {"category": None}, "category"),
            ("timer_list", {"category": None}, "category"),
            ("read_all", {"query": [{**order, "tags": None}]}, "query[0].tags"),
            ("group_put", {"group": "unset", "query": [{**order, "stream_prefix": None}]}, "query[0].stream_prefix"),
            ("append", {"condition": condition}, "condition.fail_if[0].types"),
            ("append", {"stream": "Zero-1", "events": [{"type": "T", "id": zero}]}, "events[0].id"),
            ("stream_delete", {"stream": "Zero-1", "id": zero}, "id"),
        ]
        for method, params, argument in cases:
            status, error = post(self.address, method, params)
            self.assertEqual((status, error.get("argument")), (400, argument), params)

    def test_errors_have_their_status(self) -> None:
        event = {"type": "T"}
        cases: list[tuple[str, object, int, str]] = [
            ("nothing", {}, 404, "UNKNOWN_METHOD"),
            ("$read_barrier", {}, 404, "UNKNOWN_METHOD"),
            ("read_stream", {"stream": "Nobody-1"}, 404, "STREAM_NOT_FOUND"),
            ("read_stream", {"strem": "x"}, 400, "INVALID_ARGUMENT"),
            ("read_event", {"position": 10**9}, 404, "NOT_FOUND"),
            ("append", {"stream": "a", "events": [event], "expected_version": 7}, 409, "WRONG_EXPECTED_VERSION"),
            ("append", {"stream": "a", "events": [{"type": "T", "data": "x" * 5_000_000}]}, 413, "TOO_LARGE"),
            ("append", {"stream": "a", "events": [{"type": "T", "data_base64": "A"}]}, 400, "INVALID_ARGUMENT"),
            ("append", [1], 400, "INVALID_ARGUMENT"),
            ("append", {"stream": "a", "events": [{"type": "T", "payload": {"total": 12}}]}, 400, "INVALID_ARGUMENT"),
            (
                "append",
                {"stream": "a", "events": [{"type": "T", "data": 1, "data_base64": "AA=="}]},
                400,
                "INVALID_ARGUMENT",
            ),
            ("count", {"colour": 1}, 400, "INVALID_ARGUMENT"),
            ("count", {"query": [{"categories": ["Order-1"]}]}, 400, "INVALID_ARGUMENT"),
            ("checkpoint_wait", {"consumer": "c", "position": 9, "timeout_ms": 20}, 504, "TIMEOUT"),
            ("subscribe", {"query": "all"}, 400, "INVALID_ARGUMENT"),
        ]
        for method, params, wanted, code in cases:
            with self.subTest(method=method, code=code):
                status, answer = post(self.address, method, params)
                self.assertEqual((status, answer["code"]), (wanted, code), answer)

    def test_what_would_be_passed_over_or_is_no_text_is_told(self) -> None:
        request = b'{"stream": "a", "events": [{"type": "T"}]}'
        for target, body, words in (
            ("append?expected_version=0", request, "query strings are not allowed"),
            ("append", gzip.compress(request), "compressed with gzip"),
            ("append", request.decode().encode("utf-16"), "send it as UTF-8"),
            ("append", b'{"stream": "M\xfcller"}', "not UTF-8"),
        ):
            with self.subTest(words):
                connection = HttpConnection(self.address)
                connection.request("POST", f"/v1/{target}", body)
                answer = connection.getresponse()
                self.assertEqual(answer.status, 400)
                self.assertIn(words, json.loads(answer.read())["message"])
                connection.close()

    def test_an_unknown_name_is_told_with_those_that_exist(self) -> None:
        _, answer = post(self.address, "append", {"stream": "a", "events": [{"type": "T", "payload": 1}]})
        self.assertEqual(
            answer["message"], "events[0].payload is unknown; valid keys are type, data, metadata, id, tags", answer
        )
        _, answer = post(self.address, "ping", {"colour": 1})
        self.assertEqual(answer["message"], "colour is unknown; valid keys are timeout_ms, echo")
        _, answer = post(self.address, "read_stream", {"stream": "ö-9"})
        self.assertEqual(answer["message"], "the stream 'ö-9' never existed")
        _, answer = post(self.address, "read_steam", {"stream": "a"})
        self.assertEqual(answer["message"], "unknown method 'read_steam': did you mean `read_stream`?")

    def test_a_follower_shows_what_its_connection_wrote(self) -> None:
        follower = next(n for n in self.cluster.nodes.values() if n.address != self.address)
        connection = HttpConnection(follower.address)
        for version in range(1, 30):
            body = json.dumps({"stream": "Own-1", "events": [{"type": "T"}]})
            connection.request("POST", "/v1/append", body)
            self.assertEqual(json.load(connection.getresponse())["version"], version)
            connection.request("POST", "/v1/stream_info", '{"stream": "Own-1"}')
            self.assertEqual(json.load(connection.getresponse())["version"], version)
        connection.close()


@both_versions
class BytesTest(ClusterCase):
    """What arrives is not always a whole request in one piece."""

    def test_requests_in_a_row_are_answered_in_order(self) -> None:
        one = b"POST /v1/count HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}"
        two = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"
        answer = talk(self.address, (one + two) * 200)
        self.assertEqual(answer.count(b"HTTP/1.1 200 OK"), 400)
        bodies = re.findall(rb"\r\n\r\n(ok|\{)", answer)
        self.assertEqual(bodies, [b"{", b"ok"] * 200)

    def test_a_request_may_come_byte_by_byte(self) -> None:
        sent = (
            b"POST /v1/append HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n"
            b'1e\r\n{"stream":"Slow-1","events":[{\r\nd\r\n"type":"T"}]}\r\n0\r\n\r\n'
        )
        with open_socket(self.address) as connection:
            for byte in sent:
                connection.send(bytes([byte]))
            self.assertIn(b'"version":1', connection.makefile("rb").read())

    def test_a_client_that_asks_first_is_told_to_go_on(self) -> None:
        head = b"POST /v1/count HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n"
        self.assertIn(b" 400 ", talk(self.address, head))
        head = b"POST /v1/count HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
        with open_socket(self.address) as connection:
            connection.sendall(head)
            self.assertEqual(connection.recv(100), b"HTTP/1.1 100 Continue\r\n\r\n")
            connection.sendall(b"{}")
            self.assertIn(b" 200 OK", connection.recv(1000))

    @http1_only
    def test_what_is_no_request_is_refused(self) -> None:
        for sent in (
            b"HELLO\r\n\r\n",
            b"POST /v1/ping HTTP/1.1\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n{}",
            b"GET /livez HTTP/1.1\r\n\r\n",
        ):
            with self.subTest(sent=sent):
                self.assertIn(b" 400 ", talk(self.address, sent, half_close=False).split(b"\r\n")[0])

    def test_a_request_is_refused_by_its_head(self) -> None:
        cases = {
            b"GET /" + b"a" * 9000 + b" HTTP/1.1\r\n\r\n": b" 414 ",
            b"GET / HTTP/1.1\r\n" + b"X-A: " + b"a" * 20000 + b"\r\n\r\n": b" 431 ",
            b"GET / HTTP/1.1\r\nLast-Event-ID: " + b"a" * 3000 + b"\r\n\r\n": b" 431 ",
            b"POST /v1/ping HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n": b" 413 ",
            b"CONNECT a:1 HTTP/1.1\r\n\r\n": b" 405 ",
            b"DELETE /v1/ping HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n": b" 405 ",
        }
        for sent, status in cases.items():
            with self.subTest(sent=sent[:60]):
                self.assertIn(status, talk(self.address, sent).split(b"\r\n")[0])

    def test_a_body_that_is_not_finished_is_given_up(self) -> None:
        head = b"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\n"
        connections = [self.enterContext(open_socket(self.address, timeout=30)) for _ in range(2)]
        connections[0].sendall(head + b"Content-Length: 2\r\n\r\n{")
        connections[1].sendall(head + b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n")
        for connection in connections:
            answer_head, _, body = connection.makefile("rb").read().partition(b"\r\n\r\n")
            self.assertEqual((answer_head.split()[1], json.loads(body)["code"]), (b"408", "INVALID_ARGUMENT"))

    @http1_only  # test_http2 has its counterpart
    def test_a_request_that_is_not_finished_is_given_up(self) -> None:
        begun = time.monotonic()
        answer = talk(self.address, b"POST /v1/ping HTTP/1.1\r\nHost: loc", half_close=False)
        self.assertIn(b" 408 ", answer.split(b"\r\n")[0])
        self.assertLess(time.monotonic() - begun, 30)

    def test_both_protocols_share_the_port(self) -> None:
        with self.cluster.leader().connect() as connection:
            head = connection.call("ping")["head"]
        self.assertEqual(post(self.address, "ping")[1]["head"], head)


@both_versions
class SiteTest(ClusterCase):
    settings = ("http-hosts=store.example, other.example", "http-origins=https://shop.example")

    def test_only_known_names_lead_here(self) -> None:
        port = self.address.rpartition(":")[2]
        for host, wanted in {
            f"127.0.0.1:{port}": 200,
            f"localhost:{port}": 200,
            "[::1]:80": 200,
            "10.1.2.3": 200,
            "Store.Example:80": 200,
            "other.example.": 200,
            "evil.example": 403,
            "127.0.0.1.evil.example": 403,
            "store.example.evil.example": 403,
        }.items():
            with self.subTest(host=host):
                self.assertEqual(post(self.address, "ping", Host=host)[0], wanted)
                self.assertEqual(get(self.address, "/livez", Host=host)[0], 200)

    def test_pages_of_other_sites_are_refused(self) -> None:
        for origin, wanted in {
            f"http://{self.address}": 200,
            "https://shop.example": 200,
            "http://shop.example": 403,
            "https://evil.example": 403,
            "null": 403,
        }.items():
            with self.subTest(origin=origin):
                self.assertEqual(post(self.address, "ping", Origin=origin)[0], wanted)

    def test_an_allowed_page_may_read_the_answer(self) -> None:
        connection = HttpConnection(self.address)
        connection.request("OPTIONS", "/v1/append", headers={"Origin": "https://shop.example"})
        answer = connection.getresponse()
        answer.read()
        self.assertEqual(answer.status, 204)
        self.assertEqual(answer.getheader("Access-Control-Allow-Origin"), "https://shop.example")
        self.assertIn("POST", answer.getheader("Access-Control-Allow-Methods") or "")
        self.assertIn("Annal-Cookie-Key", answer.getheader("Access-Control-Allow-Headers") or "")
        connection.close()


@both_versions
class SubscribeTest(ClusterCase):
    nodes = 3

    def append(self, stream: str, count: int) -> int:
        events = [{"type": "T", "data": n, "tags": ["t"]} for n in range(count)]
        return int(post(self.address, "append", {"stream": stream, "events": events})[1]["position"])

    def test_goes_on_behind_the_last_id_on_another_node(self) -> None:
        last = self.append("Feed-1", 5)
        events = Events(self.address, "category=Feed")
        seen = [events.next() for _ in range(3)]
        events.close()
        other = next(n for n in self.cluster.nodes.values() if n.address != self.address)
        events = Events(other.address, "category=Feed&after=0", seen[-1]["id"])
        seen += [events.next() for _ in range(2)]
        self.assertEqual([json.loads(event["data"])["data"] for event in seen], [0, 1, 2, 3, 4])
        self.assertEqual(int(seen[-1]["id"]), last)
        self.assertEqual(events.next()["event"], "caught_up")
        self.append("Feed-2", 1)
        self.assertEqual(json.loads(events.next()["data"])["stream"], "Feed-2")
        events.close()

    def test_ids_of_one_stream_are_versions(self) -> None:
        self.append("One-1", 3)
        events = Events(self.address, "stream=One-1&after=1")
        self.assertEqual([events.next()["id"] for _ in range(2)], ["2", "3"])
        events.close()

    def test_bad_parameters_are_refused(self) -> None:
        for parameters in ("typ=T", "query=[{}]", "query=all&type=T", "after=x", "type=%zz", "after=99999999"):
            with self.subTest(parameters=parameters):
                status, body = get(self.address, f"/v1/subscribe?{parameters}")
                self.assertEqual((status, json.loads(body)["code"]), (400, "INVALID_ARGUMENT"))

    def test_a_node_that_stops_ends_the_stream(self) -> None:
        node = next(n for n in self.cluster.nodes.values() if n.address != self.address)
        events = Events(node.address, "after=end")
        self.assertEqual(events.next()["event"], "caught_up")
        node.stop()
        dropped = events.next()
        self.assertEqual(dropped["event"], "dropped")
        self.assertEqual(json.loads(dropped["data"])["error"]["code"], "SHUTTING_DOWN")
        self.assertRaises(EOFError, events.next)
        events.close()
        node.restart()


@both_versions
class ManyTest(ClusterCase):
    settings = ("max-connections=1000",)

    def test_a_thousand_connections_and_one_that_asks_for_health(self) -> None:
        request = b"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
        connections = [open_socket(self.address) for _ in range(1000)]
        for connection in connections:
            connection.sendall(request)
        for connection in connections:
            self.assertIn(b" 200 OK", connection.recv(1000))
        self.assertEqual(get(self.address, "/livez")[0], 200)
        self.assertEqual(get(self.address, "/readyz?write")[0], 200)
        self.assertEqual(post(self.address, "ping")[0], 503)
        for connection in connections:
            connection.close()
        deadline = time.monotonic() + 30
        while post(self.address, "ping")[0] != 200:  # until the node has seen that they are gone
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.1)


@both_versions
class GreedyTest(ClusterCase):
    """Clients that send without end, half, or do not read: the node stays small, and serves others."""

    HEAD = b"POST /v1/append HTTP/1.1\r\nHost: localhost\r\n"

    def open(self) -> socket.socket:
        connection = open_socket(self.address)
        self.addCleanup(connection.close)
        return connection

    def test_a_body_without_end_is_refused(self) -> None:
        connection = self.open()
        connection.sendall(self.HEAD + b"Transfer-Encoding: chunked\r\n\r\n")
        sent = 0
        with contextlib.suppress(ConnectionError, TimeoutError):
            while sent < 40 << 20:
                connection.sendall(b"100000\r\n" + b" " * 0x100000 + b"\r\n")
                sent += 0x100000
                if select.select([connection], [], [], 0)[0]:
                    break
        self.assertIn(b" 413 ", connection.recv(1000).split(b"\r\n")[0])
        self.assertLess(sent, 30 << 20)

    def test_half_requests_do_not_add_up(self) -> None:
        node = self.cluster.leader()
        before = node.memory_bytes()
        connections = [self.open() for _ in range(150)]
        for connection in connections:
            connection.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                connection.send(self.HEAD + b"Content-Length: 4000000\r\n\r\n{")
        piece = b" " * (256 << 10)
        for _ in range(12):  # 450 MB, if the node took all of it
            for connection in connections:
                with contextlib.suppress(BlockingIOError, ConnectionError):
                    connection.send(piece)
        self.assertEqual(post(self.address, "count")[0], 200)
        self.assertLess(node.memory_bytes() - before, 350 << 20)

    def test_who_does_not_read_holds_up_nobody(self) -> None:
        node = self.cluster.leader()
        event = {"type": "T", "data_base64": base64.b64encode(bytes(1 << 20)).decode()}
        for _ in range(8):
            self.assertEqual(post(self.address, "append", {"stream": "Large-1", "events": [event]})[0], 200)
        before = node.memory_bytes()
        body = b'{"max_bytes": 8388608}'  # as JSON, one response exceeds out-queue-bytes
        request = b"POST /v1/read_all HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
        for number in range(20):
            follows = b"GET /v1/subscribe HTTP/1.1\r\nHost: localhost\r\n\r\n"
            self.open().sendall(follows if number % 2 else request * 50)
        time.sleep(1)
        self.assertEqual(post(self.address, "count")[0], 200)
        self.assertLess(node.memory_bytes() - before, 350 << 20)
        deadline = time.monotonic() + 60
        while post(self.address, "stats")[1]["connections_cut"] < 5:
            self.assertLess(time.monotonic(), deadline, "those that do not read are cut off")
            time.sleep(0.5)


@both_versions
class HealthTest(ClusterCase):
    nodes = 3

    def what_failed(self) -> tuple[int, set[str]]:
        status, body = get(self.address, "/readyz?write")
        return status, {check["name"] for check in json.loads(body)["checks"] if not check["ok"]}

    def test_without_a_majority_a_node_lives_and_is_not_ready(self) -> None:
        others = [n for n in self.cluster.nodes.values() if n.address != self.address]
        for node in self.cluster.nodes.values():
            self.assertEqual(get(node.address, "/readyz?write")[0], 200)
        for node in others:
            node.kill()
        deadline = time.monotonic() + 60
        while self.what_failed() != (503, {"leader", "quorum"}) and time.monotonic() < deadline:
            time.sleep(0.1)
        self.assertEqual(self.what_failed(), (503, {"leader", "quorum"}))
        self.assertEqual(get(self.address, "/livez")[0], 200)
        self.assertEqual(post(self.address, "count", {"consistency": "local"})[0], 200)
        self.assertEqual(post(self.address, "digest", {})[0], 200)
        self.assertIn(post(self.address, "count", {"timeout_ms": 200})[0], (503, 504))


@both_versions
class MetricsTest(ClusterCase):
    LINE = re.compile(r'([a-z_]+)(\{(?:[a-z_]+="(?:[^"\\]|\\.)*",?)+\})? [-+.e0-9]+')

    def read(self) -> dict[str, float]:
        status, text = get(self.address, "/metrics")
        self.assertEqual(status, 200)
        figures: dict[str, float] = {}
        kinds: dict[str, str] = {}
        for line in text.splitlines():
            if line.startswith("# TYPE "):
                _, _, name, kind = line.split()
                self.assertNotIn(name, kinds)
                kinds[name] = kind
            elif not line.startswith("#"):
                found = self.LINE.fullmatch(line)
                assert found, line
                base = re.sub("_(bucket|sum|count)$", "", found[1])
                self.assertTrue(found[1] in kinds or kinds.get(base) == "histogram", line)
                self.assertEqual(found[1].endswith("_total"), kinds.get(found[1]) == "counter", line)
                name, _, value = line.rpartition(" ")
                figures[name] = float(value)
        return figures

    def test_figures_follow_what_is_done(self) -> None:
        before = self.read()
        consumer = 'odd "name" \\ here'
        for _ in range(10):
            post(self.address, "append", {"stream": "a", "events": [{"type": "T"}, {"type": "T", "data": 1234}]})
        post(self.address, "checkpoint_put", {"consumer": consumer, "position": 5})
        post(self.address, "read_stream", {"stream": "nobody"})
        after = self.read()
        for name, more in {
            "annal_append_events_total": 20,
            "annal_append_bytes_total": 40,
            'annal_requests_total{method="append"}': 10,
            'annal_request_duration_seconds_bucket{method="append",le="+Inf"}': 10,
            "annal_append_commit_duration_seconds_count": 11,
        }.items():
            self.assertEqual(after[name] - before.get(name, 0), more, name)
        self.assertEqual(after['annal_errors_total{method="read_stream",code="STREAM_NOT_FOUND"}'], 1)
        self.assertGreater(after["annal_disk_sync_duration_seconds_sum"], 0)
        stats = post(self.address, "stats")[1]
        self.assertEqual(stats["head"], after["annal_head_position"])
        self.assertGreater(after["annal_disk_size_bytes"], after["annal_disk_free_bytes"])
        while "annal_disk_reclaimable_bytes" not in after:  # looked up when it was first asked for
            time.sleep(0.1)
            after = self.read()
        self.assertGreater(after["process_resident_memory_bytes"], 1 << 20)
        self.assertGreater(after["process_virtual_memory_bytes"], after["process_resident_memory_bytes"])
        self.assertIn(after["process_open_fds"], range(10, int(after["process_max_fds"])))
        self.assertGreaterEqual(after["annal_disk_reclaimable_bytes"], 0)


class LogTest(ClusterCase):
    settings = ("log-format=json",)

    def test_each_line_is_an_object(self) -> None:
        self.cluster.leader().restart()
        lines = [json.loads(line) for line in self.cluster.leader().log_text().splitlines()]
        self.assertIn("started", {line["msg"] for line in lines})
        self.assertTrue(all(line["level"] in ("info", "warn") and line["node"] == 1 for line in lines), lines)


@both_versions
class LoginTest(unittest.TestCase):
    """A cluster with a key: who may do what, and that nobody gets what another one may."""

    def setUp(self) -> None:
        self.cluster = Cluster(1, ["http-origins=https://shop.example"], secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.connection = HttpConnection(self.cluster[1].address, certificate=self.cluster.key)
        self.addCleanup(self.connection.close)

    def ask(self, path: str, token: str = "", body: object = None) -> tuple[int, str]:
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        method = "POST" if path.startswith("/v1/") else "GET"
        self.connection.request(method, path, json.dumps(body or {}), headers)
        answer = self.connection.getresponse()
        return answer.status, answer.read().decode()

    def test_a_token_counts_for_its_request_alone(self) -> None:
        token = self.cluster.token()
        status, answer = self.ask("/v1/count")
        self.assertEqual(status, 401)
        self.assertIn("Authorization: Bearer", answer)
        self.assertEqual(self.ask("/metrics")[0], 401)
        self.assertEqual(self.ask("/livez")[0], 200)
        for _ in range(3):
            self.assertEqual(self.ask("/v1/count", token)[0], 200)
            self.assertEqual(self.ask("/v1/count", "wrong")[0], 401)
            self.assertEqual(self.ask("/v1/hello", body={"token": token})[0], 200)
            self.assertEqual(self.ask("/v1/count")[0], 401)
            self.assertEqual(self.ask("/metrics", token)[0], 200)
            self.assertEqual(self.ask("/v1/count")[0], 401)

    def test_a_password_login_lasts_until_the_password_changes(self) -> None:
        def put_user(password):
            user = {"user": "ada", "password": password, "grants": ["reader:*"], "timeout_ms": 60000}
            self.assertEqual(self.ask("/v1/user_put", self.cluster.token(), user)[0], 200)

        def post(path, body, cookie=""):
            self.connection.request("POST", path, json.dumps(body), {"Cookie": cookie} if cookie else {})
            answer = self.connection.getresponse()
            answer.read()
            return answer.status, answer.getheader("Set-Cookie", "").split(";")[0]

        password = " é\n;" + "x" * 1018 + " "
        put_user(password)
        self.assertEqual(post("/login", {"user": "ada", "password": password[:-1]}), (401, ""))
        for body in ({"user": "ada"}, {"user": "a\nb", "password": "x"}, {"user": "ada", "password": password + "x"}):
            self.assertEqual(post("/login", body), (400, ""))
        status, cookie = post("/login", {"user": "ada", "password": password})
        self.assertEqual(status, 204)
        self.assertEqual([post(path, {}, cookie)[0] for path in ("/v1/count", "/v1/user_list")], [200, 403])
        put_user("another password")
        self.assertEqual(post("/v1/count", {}, cookie)[0], 401)

    def test_only_a_page_of_another_site_gets_a_cookie_that_works_across_sites(self) -> None:
        for origin, attributes in {
            "https://shop.example": {"SameSite=None", "Partitioned"},
            f"https://{self.cluster[1].address}": {"SameSite=Strict"},
        }.items():
            self.connection.request("POST", "/login", json.dumps({"token": self.cluster.token()}), {"Origin": origin})
            answer = self.connection.getresponse()
            answer.read()
            cookie, *found = answer.getheader("Set-Cookie").split("; ")
            self.assertEqual(set(found), {"Path=/", "HttpOnly", "Secure", *attributes})
            for sender, status in ((origin, 200), ("https://other.example", 403)):
                self.connection.request("POST", "/v1/count", "", {"Origin": sender, "Cookie": cookie})
                answer = self.connection.getresponse()
                answer.read()
                self.assertEqual(answer.status, status)

    def test_an_idle_connection_is_closed_early_only_without_credentials(self) -> None:
        self.assertEqual(self.ask("/v1/count", self.cluster.token())[0], 200)
        with open_socket(self.cluster[1].address, 30, self.cluster.key) as stranger:
            stranger.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            self.assertTrue(stranger.makefile("rb").read().endswith(b"ok\n"))
        self.assertEqual(self.ask("/v1/count", self.cluster.token())[0], 200)

    def test_grants_hold(self) -> None:
        token = self.cluster.token()
        _, made = self.ask("/v1/token_make", token, {"token": "reader", "grants": ["reader:Order-*"]})
        reader = json.loads(made)["token"]
        event = {"events": [{"type": "T"}]}
        self.assertEqual(self.ask("/v1/append", token, {"stream": "Order-1", **event})[0], 200)
        self.assertEqual(self.ask("/v1/read_stream", reader, {"stream": "Order-1"})[0], 200)
        self.assertEqual(self.ask("/v1/append", reader, {"stream": "Order-1", **event})[0], 403)
        self.assertEqual(self.ask("/v1/read_stream", reader, {"stream": "User-1"})[0], 403)
        self.assertEqual(self.ask("/metrics", reader)[0], 403)

    def test_curl_checks_the_certificate(self) -> None:
        port = host_and_port(self.cluster[1].address)[1]
        command = ["curl", "-sS", "-d", "", "--cacert", self.cluster.key]
        command += ["--http2" if current_version() == 2 else "--http1.1"]
        command += ["--resolve", f"annal.cluster:{port}:127.0.0.1"]
        command += ["-H", f"Authorization: Bearer {self.cluster.token()}", f"https://annal.cluster:{port}/v1/count"]
        answered = subprocess.run(command, capture_output=True, text=True, timeout=30)
        self.assertIn('"count":', answered.stdout, answered.stderr)

    def test_plain_http_gets_health_and_a_sentence(self) -> None:
        address = self.cluster[1].address
        self.assertEqual(get(address, "/livez"), (200, "ok\n"))
        self.assertEqual(get(address, "/readyz")[0], 200)
        status, answer = post(address, "ping")
        self.assertEqual((status, answer["code"]), (401, "UNAUTHENTICATED"))
        self.assertIn("encrypted", answer["message"])


@both_versions
class OwnPortTest(ClusterCase):
    def test_shows_health_and_figures_alone(self) -> None:
        node = self.cluster.leader()
        host, _ = host_and_port(node.address)
        own = f"{host}:{self.cluster.base_port + 9}"
        node.stop()
        process = node.launch("--http-listen", own)
        try:
            deadline = time.monotonic() + 60
            while time.monotonic() < deadline:
                try:
                    self.assertEqual(get(own, "/livez"), (200, "ok\n"))
                    break
                except OSError:
                    time.sleep(0.05)
            self.assertIn("annal_is_leader", get(own, "/metrics")[1])
            for path in ("/", "/v1/subscribe", "/v1/append", "/elsewhere"):
                self.assertEqual(get(own, path)[0], 403, path)
            for method in ("append", "read_all", "cluster_remove", "hello"):
                self.assertEqual(post(own, method)[0], 403, method)
            with open_socket(own, version=1) as native:
                native.sendall(b"\x94\x00\x01\xa4ping\x90")
                self.assertIn(b" 400 ", native.makefile("rb").readline())
        finally:
            process.terminate()
            process.communicate(timeout=60)


if __name__ == "__main__":
    unittest.main()
