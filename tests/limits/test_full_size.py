"""The limits that take too much time or memory for the system tests. tests/system/limit_case.py explains the checks."""

import contextlib
import socket
import struct
import subprocess
import threading
import time

import msgpack
import test_limit_table as table
from annal_rpc import POSITION, REQUEST_SECONDS, RESPONSE_SECONDS, RpcError, packed
from cluster import program
from grpc_client import OPERATIONS, STREAMS, GrpcError, framed
from h2.errors import ErrorCodes
from kurrent_case import read_options
from limit_case import KIB, MIB, LimitCase, limit
from test_limit_table import EVENT, INVALID, padded_protobuf

MERGE = OPERATIONS + "MergeIndexes"
OVERLOADED = {RpcError: "OVERLOADED", GrpcError: "UNAVAILABLE"}


class SizeTest(table.Sizes, LimitCase):
    max_event, max_append, max_message, max_snapshot = 4 * MIB, 8 * MIB, 16 * MIB, 4 * MIB - 512
    calls = ["append", "read"]

    @limit("Append size including each event's stream name, type and tags")
    def test_log_entry_size(self):
        """An append that is far too large reports its size, which gives the overhead of these events."""

        def events_of(last_bytes):
            return [{"type": "t", "data": b"x" * 3000}] * 2000 + [{"type": "t", "data": b"x" * last_bytes}]

        stream = "s" * 1000
        error = self.assert_rejected("TOO_LARGE", self.append_natively, stream, events_of(2 * MIB)).fields
        self.assertEqual(round(error["limit"] / MIB, 1), 8.9)
        overhead = error["size"] - 2 * MIB
        self.probe(error["limit"], "TOO_LARGE", self.appends(lambda size: events_of(size - overhead), lambda _: stream))


class ValueTest(LimitCase):
    @limit("Values per message (each key, value, array and map counts as one)")
    def test_values_per_message(self):
        entries = {
            "native": lambda count: self.native("hello", {"many": [0] * (count - 8)}),
            "http": lambda count: self.http("hello", body=b'{"many":[' + b"0," * (count - 9) + b"0]}"),
        }
        self.probe(5_000_000, "TOO_LARGE", entries)

    @limit("Values per parameter, except an append's `events`, `writes`, `checks` and `created`")
    def test_values_per_parameter(self):
        def params_of(count):
            return {"query": [{"types": ["q"], "unknown": [0] * (count - 7)}], "strict": False}

        self.probe(600_000, INVALID, self.methods("read_all", params_of))

    def relay(self, listener, values, padded):
        """Relays requests to the node, and gives the first response this many values."""
        with contextlib.suppress(OSError), self.node.connect() as node:
            while True:
                with listener.accept()[0] as client, client.makefile("rb", buffering=0) as reader:
                    with contextlib.suppress(ConnectionError):
                        for _, msgid, method, (params,) in msgpack.Unpacker(reader):
                            result = node.call(method, params)
                            if not padded:
                                result["many"] = [0] * (values - 6 - count_values(result))
                            padded.append(client)
                            client.sendall(packed([1, msgid, None, result]))

    @limit("Values per response that libannal accepts")
    def test_values_per_response(self):
        for values in (599_999, 600_000, 600_001):
            with socket.create_server(("127.0.0.1", 0)) as listener:
                responses = []  # the connection of each
                threading.Thread(target=self.relay, args=(listener, values, responses), daemon=True).start()
                url = f"annal://127.0.0.1:{listener.getsockname()[1]}?timeout_ms={REQUEST_SECONDS * 1000}"
                subprocess.run([program("annal"), "--url", url, "stats"], capture_output=True, check=False)
                listener.shutdown(socket.SHUT_RDWR)
            self.assertEqual(responses.count(responses[0]) > 1, values <= 600_000, "the client kept its connection")


def count_values(value):
    inside = [*value, *value.values()] if isinstance(value, dict) else value if isinstance(value, list) else []
    return 1 + sum(map(count_values, inside))


class SubscriptionTest(LimitCase):
    def setUp(self):
        super().setUp()
        self.until(lambda: self.stat("subscriptions") == 0)

    @limit("Subscriptions per connection")
    def test_subscriptions(self):
        connection, params = self.connect(), {"stream": "Quiet-1"}
        for pending in [connection.begin("subscribe", params) for _ in range(16_382)]:
            pending.wait()
        self.probe(16_384, "OVERLOADED", {"native": lambda _: connection.call("subscribe", params)})

    @limit("gRPC calls per connection")
    def test_grpc_calls(self):
        channel = self.channel()
        for count in [500] * 32 + [383, 1]:
            for call in [self.subscribe_by_grpc(channel, "Quiet-1") for _ in range(count)]:
                call.receive()
        self.assertEqual(channel.http2.remote_settings.max_concurrent_streams, 16_384)
        with self.assertRaises(ConnectionError):  # HTTP/2 makes this a protocol error
            self.subscribe_by_grpc(channel, "Quiet-1").receive()
        self.assertEqual(channel.goaway.error_code, ErrorCodes.PROTOCOL_ERROR)
        self.append(self.client, self.new_stream())

    @limit("Filtered gRPC reads and subscriptions per node")
    def test_filters(self):
        channel, only = self.channel(), {"event_type": {"prefix": ["q"]}}
        for call in [self.subscribe_by_grpc(channel, None, filter=only) for _ in range(2046)]:
            call.receive()
        self.probe(
            2048, "RESOURCE_EXHAUSTED", {"Read": lambda _: self.subscribe_by_grpc(channel, None, filter=only).receive()}
        )
        self.assert_rejected("RESOURCE_EXHAUSTED", lambda: self.read_by_grpc(None, filter=only))
        self.assert_rejected("RESOURCE_EXHAUSTED", lambda: self.create_by_grpc("g", all={"end": {}, "filter": only}))

    @limit("Memory for the distinct queries of all subscriptions on a node")
    def test_query_memory(self):
        """Ever smaller queries fill the memory, until less is left than the smallest one needs."""
        connection, number = self.connect(), 0
        for names in (1024, 32, 1):
            with self.assertRaises(RpcError) as caught:
                while True:
                    number += 1
                    connection.subscribe(query=[{"types": [f"{number}.{name}".ljust(255) for name in range(names)]}])
            self.assertEqual(caught.exception.code, "OVERLOADED")
        self.assertIn(64 * MIB - self.stat("subscription_query_bytes"), range(2 * KIB))
        kind = "q" * 255
        for version in 1, 2:
            self.assert_rejected(OVERLOADED, lambda version=version: self.subscribe_by_http(version, type=kind))
        self.assert_rejected(OVERLOADED, lambda: list(self.subscribe_by_grpc(self.channel(), f"$et-{kind}")))


class BufferTest(LimitCase):
    def setUp(self):
        super().setUp()
        self.until(lambda: self.stat("connections") == 1)
        self.stream = self.new_stream()
        self.client.append({"stream": self.stream, "events": [{"type": "t", "data": b"x" * (4 * MIB - KIB)}]})

    @limit("Unsent responses per connection")
    def test_unsent_responses(self):
        """The kernel's buffers take an unknown share, so this approaches the limit one response at a time."""
        connection, cut = self.open_http(), self.stat("connections_cut")  # only its socket is used
        self.addCleanup(connection.close)
        for sent in range(1, 100):
            written = self.stat("bytes_out")
            connection.send(packed([0, sent, "read_stream", [{"stream": self.stream}]]))
            self.until(lambda written=written: self.stat("bytes_out") > written + 4 * MIB - KIB)
            if self.stat("unsent_bytes") > 8 * MIB:
                break
            self.assertEqual(self.stat("connections_cut"), cut)
        head = self.stat("head")
        connection.send(packed([0, 0, "append", [{"stream": self.stream, "events": [EVENT]}]]))
        self.until(lambda: self.stat("connections_cut") > cut, seconds=300)
        self.assertEqual(self.stat("head"), head)

    @limit("Unsent responses per gRPC connection")
    def test_unsent_grpc_responses(self):
        """The flow control window takes 64 KiB of each response."""

        def read():
            calls.append(channel.call(STREAMS + "Read", "ReadReq", "ReadResp"))
            calls[-1].send({"options": {**read_options(self.stream, "start"), "count": 1}}, last=True)
            while not calls[-1].data:
                channel.pump()

        channel, calls = self.channel(), []
        for _ in range(16):
            read()
        time.sleep(6)
        channel.unary(MERGE)
        self.assertFalse(any(call.ended for call in calls))
        read()
        while not (ended := [call for call in calls if call.ended]):
            channel.pump()
        self.assert_rejected("RESET", ended[0].receive)

    @limit("Incomplete gRPC requests, including lists of persistent subscriptions that are being built")
    def test_incomplete_grpc_requests(self):
        """Each call counts as 2 KiB besides its input."""
        channel = self.channel()
        calls = [channel.call(MERGE) for _ in range(8)]
        for call in calls:
            call.send_raw(struct.pack(">BI", 0, 15 * MIB) + bytes(10 * MIB - 2 * KIB - 5 - (call is calls[-1])))
        for held in (80 * MIB - 1, 80 * MIB):
            self.until(lambda held=held: held <= self.stat("input_bytes") < held + KIB)
            self.assertFalse(calls[-1].ended)
            calls[-1].send_raw(b"\0", last=held == 80 * MIB)
        self.assert_rejected("UNAVAILABLE", calls[-1].receive)

    @limit("Silence within a gRPC request")
    def test_silence(self):
        channel, message, begun = self.channel(timeout=600), framed(padded_protobuf(KIB)), time.monotonic()
        silent, slow = channel.call(MERGE), channel.call(MERGE)
        silent.send_raw(message[:10])
        slow.send_raw(message[:10])
        while not silent.ended:  # the slow call outlasts the limit, but is never silent for long
            time.sleep(1)
            self.assertLess(time.monotonic() - begun, 600, "the silent call did not end")
            slow.send_raw(b"\0")
            channel.unary(MERGE)
        self.assertGreater(time.monotonic() - begun, 59)
        self.assert_rejected("DEADLINE_EXCEEDED", silent.receive)
        self.assertFalse(slow.ended)


class UserTest(table.SmallCase):
    """Hashing a password takes a quarter of a second."""

    secure = True

    def users(self, params_of):
        return self.methods("user_put", lambda size: {"user": "u", "grants": ["read:*"], **params_of(size)})

    @limit("Password")
    def test_passwords(self):
        self.probe(1024, INVALID, self.users(lambda size: {"password": "p" * size}))
        self.probe(8, INVALID, self.users(lambda size: {"password": "p" * size}), step=-1)

    @limit("User or token name", "Grants per user or token")
    def test_users(self):
        self.probe(64, INVALID, self.users(lambda size: {"user": "u" * size, "password": "password"}))
        self.probe(
            64, INVALID, self.users(lambda count: {"user": "u" * 64, "grants": [f"read:{n}" for n in range(count)]})
        )


class GroupTest(table.GroupCase):
    def put_groups(self, count, **settings):
        groups = [{"group": self.new_stream("busy"), **settings} for _ in range(count)]
        for pending in [self.client.begin("group_put", group) for group in groups]:
            pending.wait()
        self.addCleanup(
            lambda: [
                one.wait() for one in [self.client.begin("group_delete", {"group": group["group"]}) for group in groups]
            ]
        )
        return [group["group"] for group in groups]

    @limit("Groups per cluster")
    def test_groups(self):
        def reset():
            for prefix in ("busy.", "kurrent/"):
                for group in self.client.call("group_list", {"prefix": prefix})["groups"]:
                    self.delete_group(group)

        self.put_groups(1022, query=[{"types": ["q"]}])
        entries = self.methods("group_put", lambda number: {"group": f"busy.{number}", "query": [{"types": ["q"]}]})
        entries["Create"] = lambda number: self.create_by_grpc(f"/busy.{number}")
        self.probe(1024, OVERLOADED, entries, reset=reset)

    @limit("Leases and waiting fetches per group")
    def test_leases(self):
        def params_of(number):
            return {"group": group, "lease": str(number), "limit": 1}

        def reset():
            for lease in ("2047", "2048"):
                self.client.call("group_ack", {"group": group, "lease": lease, "release": True})

        group = self.new_group(2060)
        for pending in [self.client.begin("group_fetch", params_of(number)) for number in range(1, 2047)]:
            self.assertEqual(len(pending.wait()["events"]), 1)
        self.probe(2048, "OVERLOADED", self.methods("group_fetch", params_of), reset=reset)

    def drain(self, group, call):
        """Acknowledges the events that are available, and returns their positions."""
        drained = []
        while leases := self.fetch(group, 1000):
            for lease in set(leases.values()):
                positions = [position for position in leases if leases[position] == lease]
                call("group_ack", {"group": group, "lease": lease, "positions": positions})
            drained += leases
        return drained

    @limit("Soft-deleted events that a group keeps for an undelete; with the stream key, a whole stream counts as one")
    def test_soft_deleted_events(self):
        def check(count, call):
            stream, other, delivered = self.new_stream(), self.new_stream(), []
            for first in range(0, count, 10_000):
                self.client.append({"stream": stream, "events": [EVENT] * min(count - first, 10_000)})
            positions = []
            while len(positions) < count:
                page = self.read(self.client, stream, limit=10_000, **{"from": len(positions) + 1})
                positions += [event[POSITION] for event in page["events"]]
            last = self.client.append({"stream": other, "events": [EVENT]})["position"]
            call("stream_delete", {"stream": stream})
            (group,) = self.put_groups(1, query=[{"streams": [stream, other]}], key="none", lease_ms=table.HOUR_MS)
            self.assertEqual(self.until(lambda: self.drain(group, call)), [last])
            if count > 20_000:
                self.until(lambda: f'undeleted" group="{group}"' in self.node.log_text())
            call("stream_undelete", {"stream": stream})
            self.until(lambda: delivered.extend(self.drain(group, call)) or len(delivered) >= min(count, 20_000))
            self.assertEqual(sorted(delivered), positions[-20_000:])

        for call in (self.client.call, self.http):
            for count in (19_999, 20_000, 20_001):
                check(count, call)

    @limit("Memory for all groups on the leader")
    def test_memory(self):
        """Each group could track 8 MiB of stream names."""
        writes = [{"stream": f"Long-{number}".ljust(1000, "x"), "events": [EVENT]} for number in range(8192)]
        for first in (0, 4096):
            self.client.append({"writes": writes[first : first + 4096]})
        before, settings = self.node.memory_bytes(), {"query": [{"categories": ["Long"]}], "lease_ms": table.HOUR_MS}
        groups = 0
        while groups < 64:
            groups += 1
            (group,) = self.put_groups(1, **settings)
            if len(self.fetch(group, 8192)) < 8192:
                break
        self.assertIn(groups, range(25, 34))
        (group,) = self.put_groups(1, **settings)
        self.assertEqual(len(self.fetch(group, 1000)), 64)
        (group,) = self.put_groups(1, **settings)
        while not (status := self.client.call("group_get", {"group": group, "limit": 1}))["halted"]:
            self.park(self.client.call, group, 1)
        self.assertIn(status["parked"], range(100, 132))  # 128 KiB
        self.assertLess(self.node.memory_bytes() - before, 2 * 256 * MIB)


class ClusterTest(table.GroupCase):
    nodes = 2

    @limit("Fetches that one follower forwards at a time")
    def test_forwarded_fetches(self):
        """The fetches arrive together and wait for events, in two groups so that neither reaches its own limit."""
        (follower,) = self.cluster.followers()
        connection, groups = self.connect(follower), [self.new_group(0), self.new_group(0)]
        fetches = [{"group": groups[number % 2], "lease": str(number), "wait_ms": 10_000} for number in range(2049)]
        pendings = [connection.expect(number) for number in range(2049)]
        connection.send_raw(
            b"".join(packed([0, number, "group_fetch", [fetch]]) for number, fetch in enumerate(fetches))
        )
        error = self.assert_rejected("OVERLOADED", pendings.pop().wait)
        self.assertEqual(error.fields["reason"], "forward")
        for pending in pendings:
            self.assertEqual(pending.wait(RESPONSE_SECONDS)["events"], [])


class MemberTest(table.SmallCase):
    @limit("Members per cluster, including standbys and spares")
    def test_members(self):
        def params_of(number):
            """The tenth member would get two ports that the cluster has reserved."""
            if number <= 9:
                node = self.cluster.nodes.get(number) or self.cluster.add(number)
                addresses = (node.peer_address, node.address)
            else:
                addresses = [f"127.0.0.1:{self.cluster.base_port + port}" for port in (208, 209)]
            return {"id": number, "peer_address": addresses[0], "client_address": addresses[1], "role": "spare"}

        for number in range(2, 10):
            (self.native, self.http)[number % 2]("cluster_add", params_of(number))
        for send in self.methods("cluster_add", params_of).values():
            self.assert_rejected(INVALID, send, 10)
        self.assertEqual(len(self.client.call("cluster_status")["nodes"]), 9)
