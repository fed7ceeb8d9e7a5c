"""A client cannot occupy the event loop with large messages, before it authenticates or with many connections."""

import json
import os
import signal
import socket

from annal_rpc import DATA, Connection, RpcError, event, packed
from case import OwnCase, SharedCase
from grpc_client import STREAMS, Channel, encode, framed
from http_client import Http, both_versions, http1_only
from kurrent_case import proposed, write_options

MIB = 1 << 20
LARGE = b"x" * (2 * MIB)


@both_versions
class AnonymousTest(SharedCase):
    """test_limit_table checks the exact limit."""

    nodes = 1
    secure = True

    def anonymous(self):
        connection = Connection(self.leader.address, certificate=self.cluster.key)
        self.addCleanup(connection.close)
        return connection

    def http(self, token):
        connection = Http(self.leader, token)
        self.addCleanup(connection.close)
        return connection

    @http1_only
    def test_a_large_message_is_rejected_before_it_is_complete(self):
        connection = self.anonymous()
        pending = connection.expect(7)
        connection.send_raw(packed([0, 7, "ping", [{"unknown": [0] * 500_000}]])[:200_000])
        with self.assertRaises(RpcError) as caught:
            pending.wait()
        self.assertEqual(caught.exception.code, "UNAUTHENTICATED")
        self.assertTrue(connection.wait_lost())

    @http1_only
    def test_a_large_message_can_follow_hello_at_once(self):
        connection, stream = self.anonymous(), self.new_stream()
        pending = connection.expect(2)
        hello = packed([0, 1, "hello", [{"token": self.cluster.token()}]])
        connection.send_raw(hello + packed([0, 2, "append", [{"stream": stream, "events": [event(data=LARGE)]}]]))
        self.assertEqual(pending.wait()["version"], 1)

    def test_a_large_body_is_rejected_before_it_is_complete(self):
        for token in (None, "0" * 64):
            connection = self.http(token)
            connection.send(connection.head("/v1/ping", 4 * MIB) + b" " * 200_000)
            status, body = connection.response()
            self.assertEqual((status, body["code"]), (401, "UNAUTHENTICATED"))

    def test_each_large_body_of_a_connection_is_authenticated(self):
        connection, stream = self.http(self.cluster.token()), self.new_stream()
        for data in (LARGE, LARGE[:140_000]):
            connection.call("append", {"stream": stream, "events": [event(data=data)]})
        self.assertEqual([one[DATA] for one in self.read(self.client, stream)["events"]], [LARGE, LARGE[:140_000]])
        connection.token = None
        with self.assertRaises(RpcError) as caught:
            connection.call("ping", body=b"[" * MIB)  # INVALID_ARGUMENT, if it were decoded
        self.assertEqual(caught.exception.code, "UNAUTHENTICATED")


class BudgetTest(OwnCase):
    """Large appends and then a small one become complete while the node is frozen. Versions show the decoding order."""

    nodes = 1
    segments = ()
    one_for_all = True
    LARGE_APPENDS = 8

    def in_parts(self, connection, send, message):
        # The node closes a connection whose message stalls, but the bytes that arrive after it has noticed the message
        # extend its patience: by half a minute for these. They must not wait for the other connections.
        client = self.connect()
        send(message[:1000])
        noticed_ms = client.call("stats")["uptime_ms"] + 500
        self.until(lambda: client.call("stats")["uptime_ms"] > noticed_ms)
        send(message[1000:-1])
        return connection.socket, lambda: send(message[-1:])

    def native(self, stream):
        connection = self.connect()
        message = packed([0, 1, "append", [{"stream": stream, "events": [event(data=LARGE)]}]])
        return self.in_parts(connection, connection.send_raw, message)

    def http(self, stream):
        connection = Http(self.cluster[1])
        self.addCleanup(connection.close)
        body = json.dumps({"stream": stream, "events": [{"type": "t", "data": LARGE.decode()[2:]}]}).encode()
        return self.in_parts(connection, connection.send, connection.head("/v1/append", len(body)) + body)

    def http2(self, stream):
        channel = Channel.to(self.cluster[1])
        self.addCleanup(channel.close)
        call = channel.call("/v1/append", headers={":authority": "localhost", "content-type": None})
        body = json.dumps({"stream": stream, "events": [{"type": "t", "data": LARGE.decode()[2:]}]}).encode()
        call.send_raw(body)
        return channel.socket, call.finish

    def grpc(self, stream):
        channel = Channel.to(self.cluster[1])
        self.addCleanup(channel.close)
        call = channel.call(STREAMS + "Append", "AppendReq", "AppendResp")
        call.send({"options": write_options(stream)})
        message = framed(encode("AppendReq", {"proposed_message": proposed(LARGE[100:])}))
        call.send_raw(message[:-1])
        while channel.http2.local_flow_control_window(call.stream_id) == 0:
            channel.pump()
        channel.flush()
        return channel.socket, lambda: call.send_raw(message[-1:], last=True)

    def are_read(self, connections):
        """Returns whether none of the connections has anything in the kernel's queues towards the node."""
        node = f":{self.cluster.base_port + 1:04X}"
        ports = tuple(f":{connection.getsockname()[1]:04X}" for connection in connections)
        with open("/proc/net/tcp", encoding="ascii") as file:
            rows = [line.split() for line in file if node in line]
        unsent = [row[4][:8] for row in rows if row[1].endswith(ports)]
        unread = [row[4][9:] for row in rows if row[2].endswith(ports)]
        return set(unsent + unread) == {"00000000"}

    def is_frozen(self, pid):
        with open(f"/proc/{pid}/stat", encoding="ascii") as file:
            return file.read().rsplit(")", 1)[1].split()[0] == "T"

    def check(self, begin):
        client, stream, pid = self.connect(), self.new_stream(), self.cluster[1].pid()
        begun = [begin(stream) for _ in range(self.LARGE_APPENDS)]
        for connection, _ in begun:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.until(lambda: self.are_read([connection for connection, _ in begun]))
        client.call("ping")
        os.kill(pid, signal.SIGSTOP)
        try:
            self.until(lambda: self.is_frozen(pid))
            for _, finish in begun:
                finish()
            small = Connection(self.cluster[1].address)  # accepting it takes one more iteration
            self.addCleanup(small.close)
            pending = small.begin("append", {"stream": stream, "events": [event()]})
        finally:
            os.kill(pid, signal.SIGCONT)
        self.assertLess(pending.wait()["version"], self.LARGE_APPENDS)
        last = self.LARGE_APPENDS + 1
        self.until(lambda: client.call("stream_info", {"stream": stream})["version"] == last)

    def test_native_messages_are_decoded_in_separate_iterations(self):
        self.check(self.native)

    def test_http_bodies_are_decoded_in_separate_iterations(self):
        self.check(self.http)

    def test_http2_bodies_are_decoded_in_separate_iterations(self):
        self.check(self.http2)

    def test_grpc_messages_are_decoded_in_separate_iterations(self):
        self.check(self.grpc)
