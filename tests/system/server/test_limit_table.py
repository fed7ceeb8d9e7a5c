"""The limits that are cheap to reach, and sizes that a setting lowers. tests/limits has the others."""

import contextlib
import functools
import json
import os

from annal_rpc import Connection, ConnectionLost, RpcError, event, packed
from cluster import ROOT, SMALL_SEGMENTS
from grpc_client import OPERATIONS, PERSISTENT, STREAMS, Channel, GrpcError, encode
from h2.errors import ErrorCodes
from http_client import Http
from kurrent_calls import CALLS
from kurrent_case import write_options
from limit_case import GROUP_SETTINGS, HOUR_MS, KIB, LimitCase, code_of, limit

INVALID = "INVALID_ARGUMENT"
PUBLIC_CALLS = ("features", "gossip")
EVENT = {"type": "t", "data": b""}
NOTHING = [{"types": ["q"]}]  # a query


def unless(code, send):
    """Returns an entry point for which every error but `code` means that the request has passed the limit's check."""

    def tolerant(size):
        try:
            send(size)
        except (RpcError, GrpcError) as error:
            if code_of(error) == code:
                raise

    return tolerant


def padded(size, encode_with):
    """Returns the encoding, with as much padding as gives it that size."""
    padding = size - 100
    return encode_with(padding + size - len(encode_with(padding)))


def padded_ping(size):
    return padded(size, lambda padding: packed([0, 99, "ping", [{"padding": bytes(padding)}]]))


def padded_protobuf(size):
    """Returns a message that has only an unknown field."""
    return padded(size, lambda padding: encode("RecordedEvent", {"data": bytes(padding)}).replace(b"\x42", b"\x7a", 1))


def send_message(connection, message):
    with connection:
        pending = connection.expect(99)
        with contextlib.suppress(ConnectionLost):
            connection.send_raw(message)
        try:
            pending.wait()
        except ConnectionLost:
            raise RpcError(connection.notifications.get_nowait()[1][0]) from None


class Sizes:
    """Tests for any values of the size settings."""

    @limit("Event size (data and metadata)")
    def test_event_size(self):
        def events_of(size):
            return [{"type": "t", "data": b"x" * (size - 9), "metadata": b"m" * 9}]

        self.probe(self.max_event, "TOO_LARGE", self.appends(events_of))

    @limit("Append size (data and metadata of all events)")
    def test_append_size(self):
        quarter = {"type": "t", "data": b"x" * (self.max_append // 4)}

        def events_of(size):
            return [quarter] * 3 + [{"type": "t", "data": b"x" * (size - self.max_append // 4 * 3)}]

        self.probe(self.max_append, "TOO_LARGE", self.appends(events_of))

    @limit("Snapshot size")
    def test_snapshot_size(self):
        def params_of(size):
            return {"stream": "Snapshot-1", "version": 1, "data": b"x" * size}

        self.append(self.client, "Snapshot-1")
        self.probe(self.max_snapshot, "TOO_LARGE", self.methods("snapshot_put", params_of))

    @limit("Message or HTTP body size")
    def test_message_size(self):
        entries = {
            "native": lambda size: send_message(self.node.connect(), padded_ping(size)),
            "http": lambda size: self.http("ping", body=b"{}".ljust(size)),
            "http2": lambda size: self.http2("ping", body=b"{}".ljust(size)),
        }
        for name in self.calls:
            entries[name] = unless("TOO_LARGE", lambda size, name=name: self.grpc(CALLS[name], [padded_protobuf(size)]))
        self.probe(self.max_message, "TOO_LARGE", entries)


class LoweredSizeTest(Sizes, LimitCase):
    settings = ("max-event=10K", "max-append=32K", "max-message=100K", "segment-bytes=4M")
    max_event = max_snapshot = 10 * KIB
    max_append, max_message = 32 * KIB, 100 * KIB
    calls = [name for name in CALLS if name not in PUBLIC_CALLS]


class SmallCase(LimitCase):
    segments = SMALL_SEGMENTS


class ProtobufTest(LimitCase):
    @staticmethod
    def unknown_integers(size):
        return b"\x78\x00" * (size // 2 - 1) + (b"\x78\x80\x01" if size % 2 else b"\x78\x00")

    @limit("Field keys, lengths and integers per gRPC message, except within v2 records")
    def test_varint_bytes(self):
        """These requests lack their options, so each call either reports that or the limit."""

        def send(name, size):
            try:
                self.grpc(CALLS[name], [self.unknown_integers(size)])
            except GrpcError as error:
                if "too many fields" in error.message:
                    raise

        never_decoded = ("start_scavenge", "merge_indexes", "restart_subscriptions", "group_restart", "resign")
        names = [name for name in CALLS if name not in PUBLIC_CALLS + never_decoded]
        self.probe(2_000_000, INVALID, {name: functools.partial(send, name) for name in names})


class NameTest(SmallCase):
    def methods_with_names(self, name_of):
        """Returns the entry points of every method that the OpenAPI description gives a stream, consumer or group."""
        with open(os.path.join(ROOT, "node/http/openapi.json"), encoding="utf-8") as file:
            api = json.load(file)
        others = {"holder": "h", "lease": "l", "reason": "r", "ttl_ms": HOUR_MS}
        more = {"read_event": {"version": 1}, "checkpoint_wait": {"timeout_ms": 1}, "group_fetch": {"wait_ms": 0}}
        more |= {"append": {"events": [EVENT]}, "metadata_put": {"data": b"{}"}, "group_ack": {"renew": True}}
        more |= {"retention_put": {"max_count": 5}, "snapshot_put": {"data": b""}, "erase": {"versions": [1]}}
        more |= {"group_put": {"query": NOTHING}}
        entries = {}
        for path, verbs in api["paths"].items():
            if "post" not in verbs:
                continue
            reference = verbs["post"]["requestBody"]["content"]["application/json"]["schema"]["$ref"]
            method, schema = path.removeprefix("/v1/"), api["components"]["schemas"][reference.rsplit("/", 1)[1]]
            params = {key: others.get(key, 1) for key in schema.get("required", ())} | more.get(method, {})
            for key in {"stream", "consumer", "group"} & set(schema["properties"]):
                then = self.delete_group if method == "group_put" else None
                entries |= self.methods(method, lambda size, p=params, key=key: {**p, key: name_of(size)}, then)
        self.assertGreater(len(entries), 50)
        return entries

    @limit("Stream or consumer name")
    def test_names(self):
        def name_of(size):
            return ("é" * (size // 4)).ljust(size - size // 4, "n")

        def delete(call, size):
            self.grpc(STREAMS + call, [encode("DeleteReq", {"options": write_options("d" * size)})])

        appends = self.appends(lambda _: [EVENT], lambda size: "a" * size)
        entries = self.methods_with_names(name_of)
        entries |= {call: functools.partial(delete, call) for call in ("Delete", "Tombstone")}
        entries["Read"] = lambda size: self.read_by_grpc(name_of(size))
        entries["native subscribe"] = lambda size: self.native("subscribe", {"stream": name_of(size)})
        entries |= self.both_versions(
            "SSE", lambda size, version: self.subscribe_by_http(version, stream=name_of(size))
        )
        entries = appends | {name: unless(INVALID, send) for name, send in entries.items()}
        self.probe(1024, INVALID, entries)
        self.probe(1, INVALID, entries, step=-1)

    @limit("Stream or consumer name")
    def test_characters_of_names(self):
        for name, send in self.appends(lambda _: [EVENT], lambda stream: stream).items():
            with self.subTest(name):
                send("a$ é")
                self.assert_rejected(INVALID, send, "a\nb")
                self.assert_rejected({RpcError: INVALID, GrpcError: "PERMISSION_DENIED"}, send, "$a")

    @limit("Stream and group name of a persistent subscription, together")
    def test_names_of_persistent_subscriptions(self):
        def send(call, request_type, size):
            options = {"stream_identifier": {"stream_name": "s" * 500}, "group_name": "g" * (size - 500)}
            options |= {"GroupPutReq": {"settings": GROUP_SETTINGS}, "GroupReadReq": {"buffer_size": 1}}.get(
                request_type, {}
            )
            options |= {"no_limit": {}} if "Parked" in call else {}
            self.grpc(PERSISTENT + call, [encode(request_type, {"options": options})])
            self.delete_group({"group": f"kurrent/{'s' * 500}::{options['group_name']}"})

        calls = {"Create": "Put", "Update": "Put", "Delete": "Delete", "Read": "Read", "GetInfo": "Info"}
        calls |= {"ReplayParked": "Parked", "TruncateParked": "Parked"}
        entries = {
            call: unless(INVALID, functools.partial(send, call, f"Group{kind}Req")) for call, kind in calls.items()
        }
        self.probe(1014, INVALID, entries)

    @limit("Event type")
    def test_types(self):
        entries = self.appends(lambda size: [EVENT | {"type": "t" * size}])
        self.probe(255, INVALID, entries)
        self.probe(1, INVALID, entries, step=-1)
        for send in self.appends(lambda text: [EVENT | {"type": text}]).values():
            self.assert_rejected(INVALID, send, "a\0b")

    @limit("Tags per event")
    def test_tags(self):
        def entries(tags_of):
            return self.appends(lambda size: [EVENT | {"tags": tags_of(size)}], grpc=False)

        self.probe(32, INVALID, entries(lambda count: [str(tag) for tag in range(count)]))
        self.probe(64, INVALID, entries(lambda count: ["same"] * count))
        self.probe(255, INVALID, entries(lambda size: ["t" * size]))
        self.probe(1, INVALID, entries(lambda size: ["t" * size]), step=-1)


class CountTest(SmallCase):
    @limit("Events per append")
    def test_events_per_append(self):
        self.probe(10_000, "TOO_LARGE", self.appends(lambda count: [EVENT] * count))

    @limit("Events per page of a read")
    def test_events_per_page(self):
        stream = self.new_stream()
        for count in (10_000, 1):
            self.client.append({"stream": stream, "events": [EVENT] * count})
        for method in ("read_stream", "load", "read_all"):
            source = {"query": [{"streams": [stream]}]} if method == "read_all" else {"stream": stream}
            self.probe(10_000, INVALID, self.methods(method, lambda count, source=source: {**source, "limit": count}))
            self.assertEqual(len(self.client.call(method, {**source, "limit": 10_000})["events"]), 10_000)
        for count in (9_999, 10_000, 10_001):  # a gRPC read continues with the next page
            self.assertEqual(sum(one.HasField("event") for one in self.read_by_grpc(stream, count=count)), count)

    def conditional(self, condition_of):
        return self.methods(
            "append", lambda size: {"stream": "If-1", "events": [EVENT], "condition": condition_of(size)}
        )

    def queries(self, query_of):
        return {
            **self.methods("read_all", lambda size: {"query": query_of(size)}),
            **self.methods("count", lambda size: {"query": query_of(size)}),
            **self.methods("erase", lambda size: {"query": query_of(size), "dry_run": True}),
            **self.methods("group_put", lambda size: {"group": "g", "query": query_of(size)}, self.delete_group),
            **self.conditional(lambda size: {"fail_if": query_of(size)}),
            "native subscribe": lambda size: self.native("subscribe", {"query": query_of(size)}),
            **self.both_versions("SSE", lambda size, version: self.subscribe_by_http(version, query=query_of(size))),
        }

    @limit("Items per query")
    def test_items_per_query(self):
        self.probe(64, INVALID, self.queries(lambda count: [{"types": [f"q{item}"]} for item in range(count)]))

    @limit("Names (types, tags, categories and streams) per query, including repeats")
    def test_names_per_query(self):
        def query_of(count):
            return [{"types": ["q"] * 500, "tags": ["q"]}, {"categories": ["q"], "streams": ["q"] * (count - 502)}]

        def create(count):
            self.create_by_grpc("g", all={"end": {}, "filter": {"event_type": {"prefix": ["q"] * count}}})
            self.delete_group({"group": "kurrent/$all::g"})

        entries = self.queries(query_of) | {"Create": create}
        entries["Read"] = lambda count: self.read_by_grpc(
            None, all={"end": {}}, filter={"stream_identifier": {"prefix": ["q"] * count}}
        )
        self.probe(1024, INVALID, entries)

    @limit("Conditions per append")
    def test_conditions_per_append(self):
        def having(names):
            return {"fail_if": [{"types": [f"q{name}" for name in range(names)]}]}

        self.probe(64, INVALID, self.conditional(lambda count: [having(1)] * count))
        self.probe(1024, INVALID, self.conditional(lambda names: [having(500), having(names - 500)]))

    @limit("Events that an append's conditions scan")
    def test_events_that_conditions_scan(self):
        def condition_of(count):
            return {"fail_if": [{"stream_prefix": "None"}], "after": self.stat("head") - count}

        for _ in range(7):
            self.client.append({"stream": "Scanned-1", "events": [EVENT] * 10_000})
        self.probe(65_536, INVALID, self.conditional(condition_of))

    @limit("Index lookups for a query item in a condition")
    def test_index_lookups(self):
        """The two filters match alternate events, which is the worst case. There are 1,024 names."""
        pair = [EVENT | {"type": "left"}, EVENT | {"tags": ["right"]}]
        head = self.client.append({"stream": "Pairs-1", "events": pair * 300})["position"]
        query = [{"types": ["left", *(f"q{name}" for name in range(1022))], "tags": ["right"]}]
        self.probe(256, INVALID, self.conditional(lambda pairs: {"fail_if": query, "after": head - 2 * pairs}))


class RequestTest(SmallCase):
    """`hello` accepts any key, also over HTTP."""

    @limit("Nesting depth of a message")
    def test_depth(self):
        def params_of(depth):
            return {"nested": functools.reduce(lambda value, _: [value], range(depth - 3), 0)}

        self.probe(16, INVALID, self.methods("hello", params_of))

    @limit("Keys per map")
    def test_keys_per_map(self):
        def keys(count):
            return {f"unknown{key}": 0 for key in range(count)}

        def append_of(more):
            return lambda count: {"stream": "Keys-1", "strict": False, "events": [EVENT], **more(count)}

        self.probe(64, INVALID, self.methods("hello", keys))
        for more in (
            lambda count: {"events": [EVENT | keys(count - 2)]},
            lambda count: {"checks": [{"stream": "Keys-2", "expected_version": "no_stream", **keys(count - 2)}]},
            lambda count: {"condition": {"fail_if": [{"types": ["q"]}], **keys(count - 1)}},
        ):
            self.probe(64, INVALID, self.methods("append", append_of(more)))

    @limit("Request timeout")
    def test_timeout(self):
        entries = self.methods("append", lambda ms: {"stream": "Timed-1", "events": [EVENT], "timeout_ms": ms})
        self.probe(HOUR_MS, INVALID, entries)
        for ms in (HOUR_MS - 1, HOUR_MS, HOUR_MS + 1, 2 * HOUR_MS):  # a longer gRPC deadline is valid
            call = self.channel().call(STREAMS + "Append", "AppendReq", "AppendResp", {"grpc-timeout": f"{ms}m"})
            call.send({"options": write_options("Timed-1")}, last=True)
            self.assertTrue(call.result().HasField("success"))

    @limit("Requests in flight per connection")
    def test_requests_in_flight(self):
        connection, position = self.connect(), self.append(self.client, self.new_stream())[0]["position"]
        wait = {"consumer": "awaited", "position": position, "timeout_ms": HOUR_MS}
        self.client.call("checkpoint_put", {"consumer": "awaited", "position": 0})
        waits = [connection.begin("checkpoint_wait", wait) for _ in range(4095)]
        connection.call("ping")
        last, beyond = connection.expect(10_000), connection.expect(10_001)
        connection.send_raw(packed([0, 10_000, "checkpoint_wait", [wait]]) + packed([0, 10_001, "ping", []]))
        self.until(lambda: self.stat("requests_in_flight") == 4096 + 1)
        self.append(self.client, self.new_stream())
        self.assertFalse(beyond.done.is_set())
        self.client.call("checkpoint_put", {"consumer": "awaited", "position": position})
        for pending in [*waits, last, beyond]:
            pending.wait()

    def test_a_write_that_exceeds_a_log_entry_is_rejected(self):
        """Without authentication, any client can call the methods that are meant for other nodes."""
        entries = [event(data=bytes(1024 * KIB)) for _ in range(9)]
        self.assert_rejected("TOO_LARGE", self.native, "$audit", {"events": entries})

    @limit("HTTP request target")
    def test_target(self):
        entries = self.both_versions("GET", lambda size, version: self.get("/livez?".ljust(size, "x"), (), version))
        self.probe(8 * KIB, INVALID, entries)

    @limit("HTTP target, header names and header values")
    def test_headers(self):
        usual = len(f"/livezHost{self.node.address}Content-Length0Padding")

        def send(size, version):
            self.get("/livez", ["Padding: " + "x" * (size - usual)], version)

        self.probe(16 * KIB, INVALID, self.both_versions("GET", send))


class ConnectionTest(SmallCase):
    settings = ("max-connections=4",)

    @limit("Client connections per node")
    def test_connections(self):
        def native():
            self.call_on(opened.enter_context(Connection(self.node.address)), "ping", {})

        def http():
            opened.enter_context(contextlib.closing(self.open_http())).call("ping")

        def http2():
            opened.enter_context(contextlib.closing(self.open_http(version=2))).call("ping")

        def grpc():
            channel = opened.enter_context(contextlib.closing(Channel.to(self.node)))
            try:
                channel.unary(OPERATIONS + "MergeIndexes")
            except ConnectionError:  # the call had not arrived when the node closed the connection
                self.assertEqual(channel.goaway.error_code, ErrorCodes.ENHANCE_YOUR_CALM)
                raise RpcError({"code": "OVERLOADED"}) from None

        for connect in (native, http, http2, grpc):
            self.until(lambda: self.stat("connections") == 1)
            with self.subTest(connect.__name__), contextlib.ExitStack() as opened:
                for _ in range(3):
                    connect()
                self.assert_rejected({RpcError: "OVERLOADED", GrpcError: "UNAVAILABLE"}, connect)


class AccountTest(SmallCase):
    secure = True

    @limit("Message or HTTP body size before authentication")
    def test_size_before_authentication(self):
        def native(size):
            send_message(Connection(self.node.address, certificate=self.cluster.key), padded_ping(size))

        def http(size, version):
            with contextlib.closing(Http(self.node, version=version)) as connection:
                connection.call("ping", body=b"{}".ljust(size))

        def grpc(name, size):
            self.grpc(CALLS[name], [padded_protobuf(size)])

        self.probe(128 * KIB, "UNAUTHENTICATED", {"native": native, **self.both_versions("ping", http)})
        self.http2("ping", body=b"{}".ljust(1024 * KIB))
        self.probe(4 * KIB, "TOO_LARGE", {name: functools.partial(grpc, name) for name in PUBLIC_CALLS})

    def revoke(self, params):
        self.client.call("token_revoke", {"token": params["token"]})

    @limit("User or token name", "Grants per user or token")
    def test_tokens(self):
        def grants(count):
            return [f"read:s{grant}" for grant in range(count)]

        def entries(params_of):
            return self.methods("token_make", params_of, self.revoke)

        self.probe(64, INVALID, entries(lambda size: {"token": "._-@0".ljust(size, "t"), "grants": grants(1)}))
        self.probe(64, INVALID, entries(lambda count: {"token": "granted", "grants": grants(count)}))
        for send in entries(lambda name: {"token": name, "grants": grants(1)}).values():
            self.assert_rejected(INVALID, send, "a b")

    @limit("Different credentials in use per gRPC connection")
    def test_credentials_per_grpc_connection(self):
        def subscribe(number):
            self.subscribe_by_grpc(channel, "Quiet-1", {"authorization": f"Bearer {tokens[number - 1]}"}).receive()

        tokens = [
            self.client.call("token_make", {"token": f"t{n}", "grants": ["reader:*"]})["token"] for n in range(17)
        ]
        channel = self.channel()
        for number in range(1, 15):
            subscribe(number)
        self.probe(16, "RESOURCE_EXHAUSTED", {"Read": subscribe})


class GroupCase(SmallCase):
    def is_written_by_node(self, stream):
        """The leader saves the progress of groups at any time."""
        return stream.startswith("$") and "/busy" in stream.replace("-", "/")

    def new_group(self, events, **settings):
        stream, group = self.new_stream(), self.new_stream("busy")
        for first in range(0, events, 10_000):
            self.client.append({"stream": stream, "events": [EVENT] * min(events - first, 10_000)})
        definition = {"group": group, "query": [{"streams": [stream]}], "key": "none", "lease_ms": HOUR_MS}
        self.client.call("group_put", definition | settings)
        self.addCleanup(self.delete_group, definition)
        return group

    def fetch(self, group, count, call=None):
        """Leases up to `count` events, without waiting for new ones. Returns the lease of each position."""
        leases = {}
        while len(leases) < count:
            params = {"group": group, "lease": self.new_stream(), "limit": min(count - len(leases), 1000), "wait_ms": 0}
            events = (call or self.client.call)("group_fetch", params)["events"]
            if not events:
                break
            leases |= {one["position"] if isinstance(one, dict) else one[0]: params["lease"] for one in events}
        return leases

    def park(self, call, group, count, reason=""):
        leases = self.fetch(group, count)
        self.assertEqual(len(leases), count)
        for lease in set(leases.values()):
            failed = [{"position": one, "park": True, "reason": reason} for one in leases if leases[one] == lease]
            call("group_ack", {"group": group, "lease": lease, "failed": failed})
        return list(leases)


class GroupTest(GroupCase):
    @limit("Delay of a group")
    def test_delay(self):
        entries = self.methods(
            "group_put", lambda ms: {"group": "g", "query": [{"streams": ["q"]}], "delay_ms": ms}, self.delete_group
        )
        self.probe(3653 * 86_400_000, INVALID, entries)

    @limit("Parked events per group")
    def test_parked_events(self):
        entries = self.methods(
            "group_put", lambda count: {"group": "g", "query": NOTHING, "max_parked": count}, self.delete_group
        )
        self.probe(50_000, INVALID, entries)
        for call in (self.native, self.http, self.http2):
            group = self.new_group(4, max_parked=3)
            self.park(call, group, 2)
            self.assertFalse(call("group_get", {"group": group})["halted"])
            self.park(call, group, 1)
            self.assertTrue(call("group_get", {"group": group})["halted"])
            self.assertEqual(self.fetch(group, 1, call), {})

    @limit("Unacknowledged events that a group tracks, not counting parked ones")
    def test_tracked_events(self):
        for call in (self.client.call, self.http, self.http2):
            group = self.new_group(8193)
            self.assertEqual(len(self.fetch(group, 8191)), 8191)
            ((position, lease),) = self.fetch(group, 2, call).items()
            call("group_ack", {"group": group, "lease": lease, "positions": [position]})
            self.assertEqual(list(self.fetch(group, 2, call)), [position + 1])

    @limit("Failure reasons per group")
    def test_failure_reasons(self):
        group = self.new_group(1319, max_parked=2000)
        self.park(self.client.call, group, 1310, "r" * 200)
        room = 256 * KIB - 1310 * 200
        for call in (self.native, self.http, self.http2):
            for size in (room - 1, room, room + 1):
                (position,) = self.park(call, group, 1, "r" * size)
                (parked,) = call("group_get", {"group": group, "after": position - 1})["parked_events"]
                self.assertEqual(len(parked.get("reason") or ""), size if size <= room else 0)
                call("group_unpark", {"group": group, "positions": [position], "skip": True})
