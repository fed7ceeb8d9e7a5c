"""Tests limits at every entry point.

An entry point is a function that sends one request of a given size. It raises RpcError or GrpcError if the request is
rejected. `make lint` requires a test marked with @limit for each row of docs/reference/limits.md.
"""

import base64
import contextlib
import functools
import json
import urllib.parse
import uuid

from annal_rpc import REQUEST_SECONDS, STREAM, ConnectionLost, RpcError
from case import STEADY_LEADER, OwnCase
from cluster import LONG_TIMEOUT, Cluster
from grpc_client import PERSISTENT, STATUSES, STREAMS, STREAMS_V2, Channel, GrpcError, encode, framed
from http_client import Http
from kurrent_case import BINARY, proposed, read_options, write_options

KIB, MIB = 1 << 10, 1 << 20
HOUR_MS = 3_600_000
HTTP_STATUSES = {
    "INVALID_ARGUMENT": (400, 414, 431),
    "UNAUTHENTICATED": (401,),
    "TOO_LARGE": (413,),
    "OVERLOADED": (503,),
}
GROUP_SETTINGS = {"history_buffer_size": 500, "read_batch_size": 20}
PLACEHOLDER_ID = "00000000-0000-4000-8000-000000000000"


def limit(*_rows):
    """Marks a test with the rows of the limits page that it covers, by their first cells."""
    return lambda test: test


def code_of(error):
    """Returns annal's error code, or the status of a gRPC error that is not about size."""
    if isinstance(error, RpcError):
        return error.code
    is_size = error.trailers.get("exception") == "maximum-append-size-exceeded"
    is_size |= error.status == "RESOURCE_EXHAUSTED" and "max-message" in error.message  # of a long-lived call
    return "TOO_LARGE" if is_size or b"_SIZE_EXCEEDED" in error_details(error) else error.status


def error_details(error):
    return base64.b64decode(error.trailers.get("grpc-status-details-bin", "") + "==")


def encode_events(events, encode_one):
    """Encodes each distinct event object only once, and gives every copy its own ID."""
    encoded, prefix = {}, str(uuid.uuid4())[:24]
    for index, event in enumerate(events):
        if id(event) not in encoded:
            encoded[id(event)] = encode_one(event)
        yield encoded[id(event)].replace(PLACEHOLDER_ID.encode(), f"{prefix}{index:012x}".encode(), 1)


def as_proposed(event):
    return proposed(event["data"], event["type"], PLACEHOLDER_ID, BINARY, event.get("metadata", b""))


def as_record(stream, event):
    """The node stores a record's schema as its metadata. The data shrinks by as much, so the event keeps its size."""
    schema = json.dumps({"$schema.format": "Bytes", "$schema.name": event["type"]}, separators=",:")
    data = (event["data"] + event.get("metadata", b""))[len(schema) :]
    return {"record_id": PLACEHOLDER_ID, "schema": {"format": 4, "name": event["type"]}, "data": data, "stream": stream}


class LimitCase(OwnCase):
    nodes = 1
    segments = ()
    secure = False

    @classmethod
    def setUpClass(cls):
        steady = STEADY_LEADER if cls.nodes > 1 else ()
        cls.cluster = Cluster(cls.nodes, (LONG_TIMEOUT, *steady, *cls.segments, *cls.settings), secure=cls.secure)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start().wait_writable()

    def setUp(self):
        self.node = self.cluster.leader()
        self.client = self.connect(self.node)

    # ---- the check ----

    def probe(self, limit, code, entries, step=1, reset=None):
        """Sends one below, exactly and one above the limit to each entry point. `step` is -1 for a minimum."""
        for name, send in entries.items():
            with self.subTest(name, limit=limit):
                try:
                    send(limit - step)
                    send(limit)
                    self.assert_rejected(code, send, limit + step)
                finally:
                    if reset:
                        reset()

    def assert_rejected(self, code, send, *arguments):
        """Checks the error, that nothing was stored, and that the node still serves."""
        head = self.client.call("digest")["position"]
        with self.assertRaises((RpcError, GrpcError)) as caught:
            send(*arguments)
        error = caught.exception
        self.assertEqual(code_of(error), code.get(type(error)) if isinstance(code, dict) else code, error)
        if isinstance(error, RpcError) and "status" in error.fields:
            self.assertIn(error.fields["status"], HTTP_STATUSES[error.code])
        marker = self.new_stream()
        self.append(self.client, marker)
        stored = self.client.call("read_all", {"from": head + 1, "system": True})["events"]
        self.assertEqual([one[STREAM] for one in stored if not self.is_written_by_node(one[STREAM])], [marker])
        return error

    def is_written_by_node(self, stream):
        return stream.startswith("$audit")

    def stat(self, name):
        return self.client.call("stats")[name]

    # ---- entry points ----

    def native(self, method, params):
        """Uses a connection of its own, and raises the error with which the node closes it."""
        with self.node.connect() as connection:
            return self.call_on(connection, method, params)

    def call_on(self, connection, method, params):
        try:
            return connection.call(method, params)
        except ConnectionLost:
            _, (error,) = connection.notifications.get(timeout=REQUEST_SECONDS)
            raise RpcError(error) from None

    def open_http(self, node=None, version=1):
        return Http(node or self.node, self.cluster.token() if self.secure else None, version=version)

    def http(self, method, params=None, body=None, version=1):
        with contextlib.closing(self.open_http(version=version)) as connection:
            return connection.call(method, params, body)

    def http2(self, method, params=None, body=None):
        return self.http(method, params, body, version=2)

    def both_versions(self, name, send):
        """Returns an entry point for each HTTP version. `send` takes the size and the version."""
        return {f"{name}, HTTP/{version}": functools.partial(send, version=version) for version in (1, 2)}

    def get(self, target, more=(), version=1):
        with contextlib.closing(self.open_http(version=version)) as connection:
            connection.send(connection.head(target, verb="GET", more=more))
            status, body = connection.response()
        if status != 200:
            raise RpcError({**body, "status": status})

    def subscribe_by_http(self, version, **query):
        query = {
            key: value if isinstance(value, str) else json.dumps(value, separators=",:") for key, value in query.items()
        }
        self.get("/v1/subscribe?" + urllib.parse.urlencode(query, safe='",'), version=version)

    def channel(self, **options):
        channel = Channel.to(self.node, **options)
        self.addCleanup(channel.close)
        return channel

    def grpc(self, path, messages, response_type="Empty"):
        """Sends encoded messages, and returns the responses."""
        with contextlib.closing(Channel.to(self.node)) as channel:
            call = channel.call(path, response_type=response_type)
            call.send_raw(b"".join(map(framed, messages)), last=True)
            return list(call)

    def methods(self, method, params_of, then=None):
        """Returns the native and HTTP entry points of a method. `then` runs after each accepted request."""

        def send(call, size):
            params = params_of(size)
            call(method, params)
            if then:
                then(params)

        calls = (self.native, self.http, self.http2)
        return {f"{call.__name__} {method}": functools.partial(send, call) for call in calls}

    def delete_group(self, params):
        self.client.call("group_delete", {"group": params["group"]})

    def read_by_grpc(self, stream, **options):
        request = encode("ReadReq", {"options": {**read_options(stream, "start"), "count": 1, **options}})
        return self.grpc(STREAMS + "Read", [request], "ReadResp")

    def subscribe_by_grpc(self, channel, stream, headers=None, **options):
        call = channel.call(STREAMS + "Read", "ReadReq", "ReadResp", headers)
        call.send({"options": {**read_options(stream, "end"), "subscription": {}, **options}}, last=True)
        return call

    def create_by_grpc(self, group, **source):
        options = {"group_name": group, "settings": GROUP_SETTINGS, **(source or {"all": {"end": {}}})}
        self.grpc(PERSISTENT + "Create", [encode("GroupPutReq", {"options": options})])

    # ---- the calls that append ----

    def append_natively(self, stream, events):
        self.native("append", {"stream": stream, "events": events})

    def append_by_http(self, stream, events):
        self.http("append", {"stream": stream, "events": events})

    def append_by_http2(self, stream, events):
        self.http2("append", {"stream": stream, "events": events})

    def append_by_grpc(self, stream, events):
        encoded = encode_events(events, lambda event: encode("AppendReq", {"proposed_message": as_proposed(event)}))
        (response,) = self.grpc(
            STREAMS + "Append", [encode("AppendReq", {"options": write_options(stream)}), *encoded], "AppendResp"
        )
        self.assertTrue(response.HasField("success"), response)

    def append_by_batch(self, stream, events):
        head = {"correlation_id": {"string": PLACEHOLDER_ID}, "options": write_options(stream), "is_final": True}
        encoded = encode_events(
            events, lambda event: encode("BatchAppendReq", {"proposed_messages": [as_proposed(event)]})
        )
        (response,) = self.grpc(
            STREAMS + "BatchAppend", [b"".join([encode("BatchAppendReq", head), *encoded])], "BatchAppendResp"
        )
        if not response.HasField("success"):
            if response.error.code == STATUSES.index("PERMISSION_DENIED"):
                raise GrpcError("PERMISSION_DENIED", {})
            detail = response.error.details[0].type_url.rsplit(".", 1)[1]
            raise RpcError(
                {"code": {"MaximumAppendSizeExceeded": "TOO_LARGE", "BadRequest": "INVALID_ARGUMENT"}[detail]}
            )

    def append_by_session(self, stream, events):
        encoded = encode_events(events, lambda event: encode("AppendSessionReq", {"records": [as_record("", event)]}))
        self.grpc(STREAMS_V2 + "AppendSession", [b"".join([encode("AppendSessionReq", {"stream": stream}), *encoded])])

    def append_by_records(self, stream, events):
        encoded = encode_events(
            events, lambda event: encode("AppendRecordsReq", {"records": [as_record(stream, event)]})
        )
        self.grpc(STREAMS_V2 + "AppendRecords", [b"".join(encoded)])

    def appends(self, events_of, stream_of=None, grpc=True):
        """Returns every entry point that appends. Each checks that an accepted append is stored completely."""

        def version_of(stream):
            with contextlib.suppress(RpcError):
                return self.client.call("stream_info", {"stream": stream})["version"]
            return 0

        def send(append, size):
            stream, events = stream_of(size) if stream_of else self.new_stream(), events_of(size)
            before = version_of(stream)
            append(stream, events)
            self.assertEqual(version_of(stream), before + len(events))

        calls = [self.append_natively, self.append_by_http, self.append_by_http2]
        calls += [self.append_by_grpc, self.append_by_batch, self.append_by_session, self.append_by_records] * grpc
        return {append.__name__: functools.partial(send, append) for append in calls}
