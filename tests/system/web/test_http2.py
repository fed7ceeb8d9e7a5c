"""The HTTP API over HTTP/2, and KurrentDB's health checks."""

import contextlib
import json
import os
import shutil
import socket
import time

import h2.events
from case import OwnCase
from cluster import is_free
from grpc_client import FEATURES, Channel
from test_grpc import MERGE, GrpcCase


def begin(channel, method, path, body=b"", headers=None):
    fields = {":method": method, ":authority": "127.0.0.1", "content-type": None, "te": None}
    call = channel.call(path, headers=fields | (headers or {}))
    call.send_raw(body, last=True)
    return call


def read_until(call, condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline and not call.ended, call.trailers
        if call.uncredited:
            call.channel.http2.increment_flow_control_window(call.uncredited, call.stream_id)
            call.uncredited = 0
        call.channel.pump()


def response_of(call):
    """Returns the status and the body."""
    read_until(call, lambda: call.ended)
    return int(call.trailers[":status"]), bytes(call.data)


def get(channel, path, headers=None):
    return response_of(begin(channel, "GET", path, headers=headers))


def post(channel, method, params=None, headers=None):
    status, body = response_of(begin(channel, "POST", "/v1/" + method, json.dumps(params or {}).encode(), headers))
    return status, json.loads(body)


class Http2Test(GrpcCase):
    nodes = 1
    secure = True

    def test_health_checks_need_no_credentials_and_no_tls(self):
        channel = self.channel(tls=None, authorization=None)
        self.assertTrue(json.loads(get(channel, "/readyz")[1])["ready"])
        self.assertEqual(get(channel, "/health/live"), (204, b""))
        self.assertEqual(get(channel, "/health/live?liveCode=200"), (200, b""))
        self.assertEqual(response_of(begin(channel, "HEAD", "/livez")), (200, b""))
        self.assertEqual(get(channel, "/ping")[0], 200)
        info = json.loads(get(channel, "/info")[1])
        self.assertEqual((info["state"], info["features"]["projections"]), ("leader", False))
        self.assertEqual(post(channel, "count", headers={"authorization": "Bearer " + self.cluster.token()})[0], 401)

    def test_large_requests_and_responses_share_a_connection_with_grpc(self):
        channel, stream, data = self.channel(), self.new_stream(), "x" * 2_000_000
        self.assertEqual(post(channel, "append", {"stream": stream, "events": [{"type": "T", "data": data}]})[0], 200)
        calls = [begin(channel, "POST", "/v1/read_stream", json.dumps({"stream": stream}).encode()) for _ in range(3)]
        channel.unary(MERGE)
        for call in reversed(calls):
            self.assertEqual(json.loads(response_of(call)[1])["events"][0]["data"], data)

    def test_a_keepalive_ping_overtakes_most_of_a_large_response(self):
        channel, stream = self.channel(), self.new_stream()
        channel.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        event = {"type": "T", "data": "x" * 3_000_000}
        self.assertEqual(post(channel, "append", {"stream": stream, "events": [event]})[0], 200)
        call = begin(channel, "POST", "/v1/read_stream", json.dumps({"stream": stream}).encode())
        channel.http2.increment_flow_control_window(16 << 20, call.stream_id)
        read_until(call, lambda: call.data)
        for _ in range(100):  # each frame gives the node another occasion to queue output
            channel.http2.increment_flow_control_window(1)
            channel.flush()
            self.client.call("ping", {}, 60)
        channel.http2.ping(b"12345678")
        channel.flush()
        events = []
        while not any(isinstance(event, h2.events.PingAckReceived) for event in events):
            data = channel.socket.recv(1 << 14)
            self.assertTrue(data)
            events += channel.http2.receive_data(data)
        self.assertLess(sum(len(event.data) for event in events if isinstance(event, h2.events.DataReceived)), 1 << 20)

    def test_each_request_has_its_own_credentials(self):
        channel, name = self.channel(), self.new_stream("reader").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": ["reader:*"]}, 60)["token"]
        reader = {"authorization": "Bearer " + token}
        self.assertEqual(post(channel, "token_list")[0], 200)
        self.assertEqual(post(channel, "token_list", headers={"authorization": None})[0], 401)
        self.assertEqual(post(channel, "token_list", headers=reader)[0], 403)
        self.client.call("token_revoke", {"token": name}, 60)
        self.assertEqual(post(channel, "count", headers=reader)[0], 401)
        self.assertEqual(post(channel, "count")[0], 200)

    def test_accounts_that_share_a_connection_take_turns(self):
        channel, name = self.channel(), self.new_stream("reader").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": ["reader:*"]}, 60)["token"]
        stream, event = self.new_stream(), {"type": "T", "data": b"x" * 100}
        for _ in range(8):
            self.client.append({"stream": stream, "events": [event] * 5000})
        search = json.dumps({"query": [{"streams": [stream]}], "text": "absent", "timeout_ms": 600_000}).encode()
        ended, receive = [], channel.http2.receive_data

        def note_order(data):
            events = receive(data)
            ended.extend(one.stream_id for one in events if isinstance(one, h2.events.StreamEnded))
            return events

        channel.http2.receive_data = note_order
        searches = [begin(channel, "POST", "/v1/read_all", search) for _ in range(400)]
        params = {"query": [{"streams": [stream]}], "limit": 1, "timeout_ms": 600_000}
        self.assertEqual(post(channel, "read_all", params, {"authorization": "Bearer " + token})[0], 200)
        # In one queue, the read would start only when the last few searches are running.
        self.assertLess(ended.index(max(ended)), 380)
        for call in searches:
            self.assertEqual(response_of(call)[0], 200)

    def test_bad_requests_end_only_their_own_stream(self):
        channel = self.channel()
        self.assertEqual(get(channel, "/missing")[0], 404)
        self.assertEqual(get(channel, "/", {":authority": "elsewhere.example"})[0], 403)
        self.assertEqual(get(channel, "/", {"padding": "x" * 17000})[0], 431)
        self.assertEqual(response_of(begin(channel, "POST", "/v1/ping", bytes(17 << 20)))[0], 413)
        self.assertEqual(response_of(begin(channel, "BREW", "/"))[0], 405)
        channel.http2.config.validate_outbound_headers = False
        forged = begin(channel, "GET", "/livez", headers={"padding": "x\r\n\r\nGET /info HTTP/1.0"})
        self.assert_status("RESET", forged.receive)
        self.assertEqual(post(channel, "ping")[0], 200)

    def test_a_health_check_needs_no_authority(self):
        channel = self.channel()
        channel.http2.config.validate_outbound_headers = False
        for _ in range(2):
            self.assertEqual(get(channel, "/readyz", {":authority": None})[0], 200)

    def test_a_subscription_that_is_not_read_delays_nothing_and_loses_nothing(self):
        channel, stream = self.channel(), self.new_stream()
        canceled, slow = (begin(channel, "GET", f"/v1/subscribe?stream={stream}") for _ in range(2))
        read_until(canceled, lambda: canceled.data)
        canceled.cancel()
        for _ in range(40):
            event = {"type": "Large", "data": "x" * 30_000}
            self.assertEqual(post(channel, "append", {"stream": stream, "events": [event]})[0], 200)
        read_until(slow, lambda: slow.data.count(b'"Large"') == 40)
        self.assertEqual(slow.trailers["content-type"].split(";")[0], "text/event-stream")

    def test_a_subscription_that_is_readable_only_in_part_needs_partial(self):
        name = self.new_stream("part").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": [f"read:{name}"]}, 60)["token"]
        channel = self.channel(authorization="Bearer " + token)
        self.assertEqual(response_of(begin(channel, "GET", "/v1/subscribe?tag=a"))[0], 403)
        call = begin(channel, "GET", "/v1/subscribe?tag=a&partial=true")
        read_until(call, lambda: b"caught_up" in call.data)

    def test_a_subscription_ends_when_its_token_is_revoked(self):
        name = self.new_stream("reader").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": ["reader:*"]}, 60)["token"]
        call = begin(self.channel(authorization="Bearer " + token), "GET", f"/v1/subscribe?stream={name}")
        read_until(call, lambda: call.data)
        self.client.call("token_revoke", {"token": name}, 60)
        self.assertIn(b"event: dropped", response_of(call)[1])


class ConnectionLimitTest(OwnCase):
    nodes = 1
    settings = ("max-connections=4",)

    def test_a_connection_beyond_the_limit_can_ask_only_for_health(self):
        def connect_beyond():
            channel = Channel.to(self.cluster[1])
            self.addCleanup(channel.close)
            # On a busy machine, the node may close such a connection before the requests arrive.
            with contextlib.suppress(OSError):
                calls = begin(channel, "GET", "/livez"), begin(channel, "POST", "/v1/ping")
                return [response_of(call)[0] for call in calls] == [200, 503]
            return False

        self.until(connect_beyond)


class MonitoringPortTest(OwnCase):
    nodes = 1

    def test_the_monitoring_port_serves_only_its_own_paths(self):
        node, address = self.cluster[1], f"127.0.0.1:{self.cluster.base_port + 9}"
        self.cluster.stop()
        process = node.launch("--http-listen", address)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        self.until(lambda: not is_free(self.cluster.base_port + 9))
        channel = Channel(address)
        self.addCleanup(channel.close)
        self.assertEqual(get(channel, "/livez"), (200, b"ok\n"))
        self.assertEqual(post(channel, "ping")[0], 403)
        call = channel.call(MERGE)
        call.send({}, last=True)
        self.assertEqual(response_of(call)[0], 403)


class StartTest(OwnCase):
    def test_a_new_cluster_announces_every_call_at_once_and_is_live_when_it_can_serve_them(self):
        def connect(node):
            channel = Channel.to(node)
            self.addCleanup(channel.close)
            return channel

        def launch(node):
            process = node.launch()
            self.addCleanup(process.communicate)
            self.addCleanup(process.kill)

        def features(channel):
            return channel.unary(FEATURES + "GetSupportedMethods", response_type="SupportedMethods")

        first = self.cluster[1]
        complete = features(connect(first))
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            shutil.rmtree(node.data)
            os.mkdir(node.data)
        launch(first)
        self.until(lambda: not is_free(int(first.address.split(":")[1])))
        channel = connect(first)
        self.assertEqual(features(channel), complete)
        self.assertEqual(get(channel, "/health/live"), (503, b""))
        for number in (2, 3):
            launch(self.cluster[number])
        self.until(lambda: get(channel, "/health/live")[0] == 204)
        self.assertGreaterEqual(post(channel, "cluster_status")[1]["level"], 12)
