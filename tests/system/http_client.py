"""Clients of the HTTP API, for both HTTP versions.

A test class with @both_versions runs a second time, in which every connection from this module speaks HTTP/2.
"""

import base64
import http.client
import json
import socket
import ssl
import sys
import uuid

from annal_rpc import RESPONSE_SECONDS, RpcError
from http2_relay import relayed

_version = 1  # of the running test


def current_version():
    return _version


def http1_only(test):
    """Marks a test of HTTP/1's own syntax, or one that chooses its protocols itself."""
    test.http1_only = True
    return test


def both_versions(case):
    """Adds a copy of a test class to its module, with OverHttp2 after its name."""

    def run(self, result=None):
        global _version
        _version = 2
        try:
            return case.run(self, result)
        finally:
            _version = 1

    omitted = {name: None for name in dir(case) if hasattr(getattr(case, name), "http1_only")}
    copy = type(f"{case.__name__}OverHttp2", (case,), {"run": run, "__module__": case.__module__, **omitted})
    setattr(sys.modules[case.__module__], copy.__name__, copy)
    return case


def open_socket(address, timeout=RESPONSE_SECONDS, certificate=None, version=None):
    """Returns a socket that accepts HTTP/1.1, whichever version reaches the node."""
    host, port = address.rsplit(":", 1)
    is_http2 = (version or _version) == 2
    connection = socket.create_connection((host.strip("[]"), int(port)), timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if certificate:
        context = ssl.create_default_context(cafile=certificate)
        if is_http2:
            context.set_alpn_protocols(["h2"])
        connection = context.wrap_socket(connection, server_hostname="annal.cluster")
    return relayed(connection) if is_http2 else connection


class HttpConnection(http.client.HTTPConnection):
    """The standard library's client."""

    def __init__(self, address, timeout=RESPONSE_SECONDS, certificate=None, version=None):
        super().__init__(address, timeout=timeout)
        self.arguments = (address, timeout, certificate, version)

    def connect(self):
        self.sock = open_socket(*self.arguments)


def to_json(value):
    """Converts the bytes in native parameters: IDs to UUID strings, and payloads to `NAME_base64` fields."""
    if isinstance(value, list):
        return [to_json(element) for element in value]
    if isinstance(value, bytes):
        return str(uuid.UUID(bytes=value))
    if not isinstance(value, dict):
        return value
    payloads = {key: one for key, one in value.items() if isinstance(one, bytes) and key != "id"}
    return {
        **{key: to_json(one) for key, one in value.items() if key not in payloads},
        **{f"{key}_base64": base64.b64encode(one).decode() for key, one in payloads.items()},
    }


class Http:
    """One connection, for one thread. It takes the same parameters as annal_rpc.Connection."""

    def __init__(self, node, token=None, timeout=RESPONSE_SECONDS, version=None):
        self.host = node.address
        self.token = token
        self.is_closed = False  # the last response has said so
        self.socket = open_socket(node.address, timeout, node.cluster.key if node.cluster.secure else None, version)

    def close(self):
        self.socket.close()

    def head(self, target, size=0, verb="POST", more=()):
        lines = [f"{verb} {target} HTTP/1.1", f"Host: {self.host}", f"Content-Length: {size}", *more]
        lines += [f"Authorization: Bearer {self.token}"] if self.token else []
        return "".join(f"{line}\r\n" for line in [*lines, ""]).encode()

    def send(self, data):
        self.socket.sendall(data)

    def response(self):
        """Returns the status and the body, which is decoded if it is JSON, and None if it is an event stream."""
        with http.client.HTTPResponse(self.socket) as response:
            response.begin()
            self.is_closed = response.will_close
            kind = response.getheader("Content-Type", "")
            if kind.startswith("text/event-stream"):
                return response.status, None
            body = response.read()
        if kind.startswith("application/json"):
            return response.status, json.loads(body, parse_int=lambda text: int(text) if len(text) < 30 else text)
        return response.status, body

    def call(self, method, params=None, body=None):
        """Returns the method's result, or raises RpcError. `body` replaces the encoded parameters."""
        if body is None:
            body = json.dumps(to_json(params or {}), separators=(",", ":")).encode()
        self.send(self.head(f"/v1/{method}", len(body)) + body)
        status, result = self.response()
        if status != 200:
            raise RpcError({**result, "status": status})
        return result
