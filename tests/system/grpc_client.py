"""A small blocking gRPC client for the tests of KurrentDB's API. Messages are dicts with the names of kurrent.proto.

    channel = Channel.to(node)
    response = channel.unary(STREAMS + "Delete", "DeleteReq", {"options": {...}}, "DeleteResp")
    call = channel.call(STREAMS + "Read", "ReadReq", "ReadResp")
    call.send({"options": {...}}, last=True)
    first, rest = call.receive(), list(call)

Requests may give bytes fields as str. Responses are Protobuf objects. A status other than OK raises GrpcError.
"""

import base64
import functools
import os
import selectors
import socket
import ssl
import struct
import subprocess
import urllib.parse

import h2.config
import h2.events
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from http2_relay import Http2Connection

STREAMS = "/event_store.client.streams.Streams/"
STREAMS_V2 = "/kurrentdb.protocol.v2.streams.StreamsService/"
PERSISTENT = "/event_store.client.persistent_subscriptions.PersistentSubscriptions/"
FEATURES = "/event_store.client.server_features.ServerFeatures/"
GOSSIP = "/event_store.client.gossip.Gossip/"
OPERATIONS = "/event_store.client.operations.Operations/"
PROJECTIONS = "/event_store.client.projections.Projections/"

STATUSES = (
    "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED "
    "RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS "
    "UNAUTHENTICATED"
).split()
SCHEMA_DIRECTORY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "node", "kurrent")


@functools.cache
def _pool():
    command = ["protoc", "-I", SCHEMA_DIRECTORY, "-o", "/dev/stdout", "kurrent.proto"]
    compiled = descriptor_pb2.FileDescriptorSet.FromString(subprocess.check_output(command))
    pool = descriptor_pool.DescriptorPool()
    pool.Add(compiled.file[0])
    return pool


@functools.cache
def message_type(name):
    return message_factory.GetMessageClass(_pool().FindMessageTypeByName("kurrent." + name))


def _converted(field, value):
    if isinstance(value, list):
        return [_converted(field, element) for element in value]
    if isinstance(value, dict):
        return _message(field.message_type.name, value)
    return value.encode() if field.type == field.TYPE_BYTES and isinstance(value, str) else value


def _message(name, fields):
    kind = message_type(name)
    return kind(**{key: _converted(kind.DESCRIPTOR.fields_by_name[key], value) for key, value in fields.items()})


def encode(name, fields):
    return _message(name, fields).SerializeToString()


def decode(name, data):
    return message_type(name).FromString(data)


def framed(data):
    return struct.pack(">BI", 0, len(data)) + data


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


class GrpcError(Exception):
    """`status` is a name such as "NOT_FOUND", or "RESET" if the stream ended without one."""

    def __init__(self, status, trailers):
        super().__init__(status, trailers)
        self.status = status
        self.trailers = trailers
        self.message = trailers.get("grpc-message", "")


class Call:
    def __init__(self, channel, stream_id, request_type, response_type):
        self.channel = channel
        self.stream_id = stream_id
        self.request_type = request_type
        self.response_type = response_type
        self.data = bytearray()
        self.trailers = {}
        self.ended = False
        self.may_continue = False  # the interim response 100 has come
        self.uncredited = 0  # the call returns credit only while it is being read

    def send(self, fields, last=False):
        self.send_raw(framed(encode(self.request_type, fields)), last)

    def send_raw(self, data, last=False):
        """Waits for flow control credit. Stops early if the server has ended the call."""
        http2, rest = self.channel.http2, memoryview(data)
        while rest and not self.ended:
            size = min(len(rest), http2.local_flow_control_window(self.stream_id), http2.max_outbound_frame_size)
            if size > 0:
                http2.send_data(self.stream_id, bytes(rest[:size]))
                rest = rest[size:]
            else:
                self.channel.pump()
        if last and not self.ended:
            http2.end_stream(self.stream_id)
        self.channel.flush()

    def finish(self):
        self.send_raw(b"", last=True)

    def cancel(self):
        if not self.ended:
            self.channel.http2.reset_stream(self.stream_id, 8)
            self.channel.flush()
        self.ended = True

    def receive(self):
        """Returns the next message, or None after the status OK."""
        while len(self.data) < 5 or len(self.data) < (end := 5 + struct.unpack_from(">I", self.data, 1)[0]):
            if self.ended:
                status = STATUSES[int(self.trailers["grpc-status"])] if "grpc-status" in self.trailers else "RESET"
                if status != "OK":
                    raise GrpcError(status, self.trailers)
                return None
            if self.uncredited > 16384:
                self.channel.http2.increment_flow_control_window(self.uncredited, self.stream_id)
                self.uncredited = 0
            self.channel.pump()
        message = decode(self.response_type, bytes(self.data[5:end]))
        del self.data[:end]
        return message

    def __iter__(self):
        while (message := self.receive()) is not None:
            yield message

    def result(self):
        """Returns the only response."""
        (response,) = self
        return response


class Channel:
    """One connection, for one thread."""

    def __init__(self, address, tls=None, authorization=None, host="annal.cluster", timeout=60):
        name, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((name, int(port)), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            tls.set_alpn_protocols(["h2"])
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.authorization = authorization
        self.calls = {}
        self.goaway = None
        self.http2 = Http2Connection(h2.config.H2Configuration(header_encoding="ascii"))
        self.http2.initiate_connection()
        self.http2.increment_flow_control_window(2**30)

    @classmethod
    def to(cls, node, **options):
        """Connects to a node of a test cluster, with the bootstrap token if the cluster is secure."""
        if node.cluster.secure:
            options.setdefault("authorization", "Bearer " + node.cluster.token())
            if "tls" not in options:
                options["tls"] = ssl.create_default_context(cafile=node.cluster.key)
        return cls(node.address, **options)

    def close(self):
        self.socket.close()

    def call(self, path, request_type="Empty", response_type="Empty", headers=None):
        """Starts a call. A header with the value None is left out."""
        fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "annal"}
        fields |= {"content-type": "application/grpc", "te": "trailers", "authorization": self.authorization}
        fields |= headers or {}
        call = Call(self, self.http2.get_next_available_stream_id(), request_type, response_type)
        self.http2.send_headers(call.stream_id, [field for field in fields.items() if field[1] is not None])
        self.calls[call.stream_id] = call
        return call

    def unary(self, path, request_type="Empty", fields=None, response_type="Empty", headers=None):
        call = self.call(path, request_type, response_type, headers)
        call.send(fields or {}, last=True)
        return call.result()

    def flush(self):
        if data := self.http2.data_to_send():
            self.socket.sendall(data)

    def pump(self):
        """Sends what is waiting, and handles one read from the socket."""
        self.flush()
        data = self.socket.recv(1 << 18)
        if not data:
            raise ConnectionError("the node closed the connection")
        for event in self.http2.receive_data(data):
            self._handle(event)

    def _handle(self, event):
        call = self.calls.get(getattr(event, "stream_id", None))
        if isinstance(event, h2.events.ConnectionTerminated):
            self.goaway = event
        elif isinstance(event, h2.events.DataReceived):
            call.data += event.data
            call.uncredited += event.flow_controlled_length
        elif isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
            call.trailers |= {name: urllib.parse.unquote(value) for name, value in event.headers}
        elif isinstance(event, h2.events.InformationalResponseReceived):
            call.may_continue = True
        elif isinstance(event, h2.events.StreamEnded | h2.events.StreamReset):
            call.ended = True


def respond_to_pings(channels):
    """Reads what has arrived on each channel. The node closes a connection that leaves a PING unanswered."""
    with selectors.DefaultSelector() as selector:
        for channel in channels:
            selector.register(channel.socket, selectors.EVENT_READ, channel)
        for key, _ in selector.select(0):
            key.data.pump()
            key.data.flush()
