"""The node follows the HTTP, JSON, CORS and server-sent events standards where clients and proxies depend on them."""

import json
import unittest

from case import OwnCase, SharedCase
from http_client import HttpConnection, both_versions, http1_only, open_socket
from test_http import post, talk

EVENT_SOURCE = {"Accept": "text/event-stream"}


class EventSource:
    """Reads server-sent events as the HTML standard prescribes. `connect` returns a new HTTP connection."""

    def __init__(self, connect, parameters, **headers):
        self.connect, self.path, self.headers = connect, f"/v1/subscribe?{parameters}", EVENT_SOURCE | headers
        self.last_id = ""
        self.response = None

    def open(self):
        """Connects or reconnects. Any response other than an event stream would end an EventSource permanently."""
        self.close()
        connection = self.connect()
        resume = {"Last-Event-ID": self.last_id} if self.last_id else {}
        connection.request("GET", self.path, headers=self.headers | resume | {"Connection": "close"})
        self.response = connection.getresponse()
        found = (self.response.status, self.response.getheader("Content-Type"))
        assert found == (200, "text/event-stream"), found
        self.id_buffer = ""

    def next_block(self):
        """Returns the fields up to the next empty line, or None at the end of the stream."""
        fields = {}
        while line := self.response.readline().decode():
            if line == "\n":
                self.last_id = self.id_buffer = fields.get("id", self.id_buffer)
                return fields
            name, _, value = line.rstrip("\n").partition(":")
            fields[name] = value.removeprefix(" ")
        return None

    def next(self):
        """Returns the type and data of the next event, or None at the end of the stream."""
        while (fields := self.next_block()) is not None:
            if "data" in fields:
                return fields.get("event", "message"), json.loads(fields["data"])
        return None

    def next_message(self):
        """Returns the next stored event, or None if the stream ends first. In that case it has reconnected."""
        while event := self.next():
            if event[0] == "message":
                return event[1]
        self.open()
        return None

    def close(self):
        if self.response:
            self.response.close()


def connector(address):
    return lambda: HttpConnection(address)


def status_of(response):
    return int(response.split()[1])


@both_versions
class MessageTest(SharedCase):
    def talk(self, request):
        return talk(self.leader.address, request)

    def test_a_query_may_contain_unencoded_utf8_as_curl_sends_it(self):
        """With llhttp too, which would reject it."""
        response = self.talk("HEAD /v1/subscribe?stream=größe HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        self.assertEqual(status_of(response), 200)

    @http1_only
    def test_ambiguous_requests_are_rejected(self):
        chunks = b"\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
        for rest, status in {
            b"HTTP/1.1\r\nHost: localhost\r\nContent-Length : 2\r\n\r\n{}": 400,
            b"HTTP/1.1\r\nHost: localhost\r\nContent-Length\t: 2\r\n\r\n{}": 400,
            b"HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding : chunked" + chunks: 400,
            b"HTTP/1.1\r\nHost: localhost\r\nAny Name: 1\r\n\r\n": 400,
            b"HTTP/1.1\r\n Any: 1\r\nHost: localhost\r\n\r\n": 400,
            b"HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked, gzip" + chunks: 400,
            b"HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: gzip, chunked" + chunks: 501,
            b"HTTP/1.0\r\nTransfer-Encoding: chunked" + chunks: 400,
            b"HTTP/2.0\r\nHost: localhost\r\n\r\n": 505,
        }.items():
            with self.subTest(rest):
                response = self.talk(b"POST /v1/ping " + rest)
                self.assertEqual((status_of(response), response.count(b"\r\nDate: ")), (status, 1))

    @http1_only
    def test_only_the_lines_of_the_head_may_end_without_cr(self):
        self.assertEqual(status_of(self.talk(b"GET /livez HTTP/1.0\n\n")), 200)
        head = b"POST /v1/ping HTTP/1.1\nHost: localhost\nTransfer-Encoding: chunked\n\n"
        self.assertEqual(self.talk((head + b"2\r\n{}\r\n0\r\n\r\n") * 2).count(b" 200 OK"), 2)
        self.assertEqual(status_of(self.talk(head + b"2\n{}\r\n0\r\n\r\n")), 400)

    @http1_only
    def test_whitespace_and_chunk_extensions_are_limited(self):
        head = b"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\n"
        for endless in (b"Any:" + b" " * 100_000, b"Transfer-Encoding: chunked\r\n\r\n2;" + b"x" * 100_000):
            self.assertEqual(status_of(self.talk(head + endless)), 431)

    @http1_only
    def test_trailers_are_not_headers(self):
        request = b"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n"
        for trailer in (b"Origin: https://other.example", b"Host: other.example"):
            with self.subTest(trailer):
                self.assertEqual(self.talk((request + trailer + b"\r\n\r\n") * 2).count(b" 200 OK"), 2)

    def test_whitespace_around_a_header_value_is_ignored(self):
        headers = b"Host: \tlocalhost \t\r\nOrigin:  http://localhost \r\nExpect: 100-continue \r\nContent-Length: 2 "
        with open_socket(self.leader.address) as connection:
            connection.sendall(b"POST /v1/ping HTTP/1.1\r\n" + headers + b"\r\n\r\n")
            self.assertEqual(status_of(connection.recv(1000)), 100)
            connection.sendall(b"{}")
            self.assertEqual(status_of(connection.recv(1000)), 200)

    def test_list_headers_may_be_repeated(self):
        headers = b"Host: localhost\r\nAccept: a/b\r\nAccept: c/d\r\nCookie: a=1\r\nCookie: b=2\r\n\r\n"
        self.assertEqual(status_of(self.talk(b"GET /livez HTTP/1.1\r\n" + headers)), 200)

    @http1_only
    def test_http_1_0_is_told_whether_the_connection_stays_open(self):
        request = b"GET /livez HTTP/1.0\r\n"
        sent = request + b"Connection: Keep-Alive\r\n\r\n" + request + b"\r\n"
        _, first, second = talk(self.leader.address, sent, half_close=False).split(b"HTTP/1.1 200")
        self.assertIn(b"\r\nConnection: keep-alive\r\n", first)
        self.assertIn(b"\r\nConnection: close\r\n", second)

    def test_a_response_to_head_has_no_body(self):
        self.append(self.client, self.new_stream())
        for path, status in {"/v1/subscribe": 200, "/v1/subscribe?x=1": 400, "/metrics": 200, "/": 200}.items():
            with self.subTest(path):
                request = f"HEAD {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
                head, _, body = talk(self.leader.address, request.encode(), half_close=False).partition(b"\r\n\r\n")
                self.assertEqual((status_of(head), body), (status, b""))

    def test_status_405_lists_the_methods_of_the_path(self):
        for line, allowed in {b"GET /v1/ping": b"POST, OPTIONS", b"POST /livez": b"GET, HEAD, OPTIONS"}.items():
            response = self.talk(line + b" HTTP/1.1\r\nHost: localhost\r\n\r\n")
            self.assertEqual(status_of(response), 405)
            self.assertIn(b"\r\nAllow: " + allowed + b"\r\n", response)

    def test_json_escapes_and_nulls_are_accepted(self):
        stream = self.new_stream()
        spellings = [
            r'"data_base64": "+\/8\u003d"',
            r'"data\u005fbase64": "\u002B/8=", "metadata_base64": null',
            r'"data": null, "data_base64": "+/8=", "metadata": null, "id": null, "tags": null',
            r'"\u0064ata": 7, "data_base64": null',
            r'"data": null',
            r'"data_base64": null',
        ]
        events = ",".join(f'{{"type": "T", {spelling}}}' for spelling in spellings)
        connection = connector(self.leader.address)()
        self.addCleanup(connection.close)
        connection.request("POST", "/v1/append", f'{{"stream": "{stream}", "\\u0065vents": [{events}]}}')
        self.assertEqual(connection.getresponse().status, 200)
        stored = [record[6:8] for record in self.read(self.client, stream)["events"]]
        self.assertEqual(stored, [[data, b""] for data in (*[b"\xfb\xff"] * 3, b"7", b"null", b"")])

    def test_a_subscription_from_the_end_misses_nothing_while_it_reconnects(self):
        for parameters, earlier in (("stream={}", 2), ("stream={}", 0), ("stream={}&type=T", 2)):
            with self.subTest(parameters=parameters, earlier=earlier):
                stream = self.new_stream()
                for _ in range(earlier):
                    post(self.leader.address, "append", {"stream": stream, "events": [{"type": "T"}]})
                source = EventSource(connector(self.leader.address), parameters.format(stream) + "&after=end")
                self.addCleanup(source.close)
                for _ in range(2):  # Each connection breaks before its first event.
                    source.open()
                    source.next_block()
                post(self.leader.address, "append", {"stream": stream, "events": [{"type": "T"}]})
                source.open()
                kind, event = source.next()
                self.assertEqual((kind, event.get("version")), ("message", earlier + 1))


@both_versions
class BrowserTest(OwnCase):
    ORIGIN = "https://shop.example"
    settings = (f"http-origins={ORIGIN}", "timeout-ms=1000")
    one_for_all = True

    def test_only_an_allowed_origin_may_send_credentials(self):
        connection = connector(self.cluster[1].address)()
        self.addCleanup(connection.close)
        for method in ("OPTIONS", "POST"):
            for origin, allowed in ((self.ORIGIN, "true"), ("https://other.example", None)):
                connection.request(method, "/v1/ping", headers={"Origin": origin})
                response = connection.getresponse()
                response.read()
                self.assertEqual(response.getheader("Access-Control-Allow-Credentials"), allowed)

    def test_an_event_source_survives_an_outage(self):
        address = self.cluster[1].address
        append = {"stream": "Order-1", "events": [{"type": "T"}], "timeout_ms": 30000}
        source = EventSource(connector(address), "stream=Order-1&consistency=linearizable", Origin=self.ORIGIN)
        self.addCleanup(source.close)
        self.cluster.wait_writable(self.cluster[1])
        post(address, "append", append)
        source.open()
        self.assertEqual(self.until(source.next_message)["version"], 1)

        for number in (2, 3):
            self.cluster[number].kill()
        source.open()
        self.assertEqual(source.response.getheader("Access-Control-Allow-Origin"), self.ORIGIN)
        kind, data = source.next()
        self.assertEqual(kind, "dropped")
        self.assertIn(data["error"]["code"], ("NO_LEADER", "NOT_READY", "TIMEOUT"))
        self.assertIsNone(source.next())
        other_client = talk(address, f"GET {source.path} HTTP/1.0\r\n\r\n".encode(), half_close=False)
        self.assertIn(status_of(other_client), (503, 504))

        self.cluster[2].restart()
        self.cluster.wait_writable(self.cluster[1])
        post(address, "append", append)
        self.assertEqual(self.until(source.next_message)["version"], 2)


if __name__ == "__main__":
    unittest.main()
