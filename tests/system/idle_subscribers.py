"""Opens subscriptions that are confirmed and then never read, over each protocol."""

import socket
import ssl
from collections.abc import Callable
from importlib import import_module
from typing import Any

msgpack, grpc_client, kurrent_case = map(import_module, ("msgpack", "grpc_client", "kurrent_case"))


def open_socket(node: Any) -> socket.socket:
    """Connects with small segments and a small buffer, so that the kernel holds little of what is not read."""
    host, port = node.address.rsplit(":", 1)
    plain = socket.socket()
    plain.settimeout(120)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    plain.connect((host, int(port)))
    if not node.cluster.secure:
        return plain
    return ssl.create_default_context(cafile=node.cluster.key).wrap_socket(plain, server_hostname="annal.cluster")


def send_and_await(node: Any, request: bytes, confirmation: bytes) -> socket.socket:
    connection, received = open_socket(node), b""
    connection.sendall(request)
    while confirmation not in received:
        if not (piece := connection.recv(1024)):
            raise ConnectionError(f"the subscription failed: {received!r}")
        received += piece
    return connection


def native(node: Any, stream: str, token: str | None = None) -> socket.socket:
    hello = msgpack.packb([0, 0, "hello", [{"token": token}]]) if token else b""
    subscribe = msgpack.packb([0, 1, "subscribe", [{"stream": stream, "after": 0, "timeout_ms": 60000}]])
    return send_and_await(node, hello + subscribe, msgpack.packb("subscription"))


def http(node: Any, stream: str, token: str | None = None) -> socket.socket:
    lines = [f"GET /v1/subscribe?stream={stream}&after=0 HTTP/1.1", f"Host: {node.address}"]
    lines += [f"Authorization: Bearer {token}"] if token else []
    return send_and_await(node, "\r\n".join([*lines, "", ""]).encode(), b"retry:")


def grpc(node: Any, stream: str, token: str | None = None) -> socket.socket:
    channel = grpc_client.Channel.to(node, authorization=token and f"Bearer {token}")
    call = channel.call(grpc_client.STREAMS + "Read", "ReadReq", "ReadResp")
    call.send({"options": {**kurrent_case.read_options(stream, "start"), "subscription": {}}}, last=True)
    call.receive()
    connection: socket.socket = channel.socket
    return connection


PROTOCOLS: list[Callable[[Any, str, str | None], socket.socket]] = [native, http, grpc]
