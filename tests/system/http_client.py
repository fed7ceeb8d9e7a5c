"""A small blocking client of the HTTP API that takes the same parameters as annal_rpc.Connection."""

import base64
import http.client
import json
import socket
import ssl
import uuid

from annal_rpc import RESPONSE_SECONDS, RpcError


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
    """One connection, for one thread."""

    def __init__(self, node, token=None, timeout=RESPONSE_SECONDS):
        host, port = node.address.rsplit(":", 1)
        self.host = node.address
        self.token = token
        self.is_closed = False  # the last response has said so
        self.socket = socket.create_connection((host, int(port)), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if node.cluster.secure:
            context = ssl.create_default_context(cafile=node.cluster.key)
            self.socket = context.wrap_socket(self.socket, server_hostname="annal.cluster")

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
