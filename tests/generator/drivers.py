"""Sends generated requests through each protocol, and requires a response to each.

A driver waits briefly for each response, so that most requests run in order. A request that takes longer, such as a
long poll, stays in flight beside later ones. It hangs if it is still in flight long after its timeout.
"""

import collections
import contextlib
import json
import select
import ssl
import time

import calls
import h2.exceptions
import methods
from annal_rpc import Connection, ConnectionLost, RpcError
from grpc_client import STATUSES, Channel, GrpcError
from http_client import Http, to_json

TIMEOUT_SECONDS = 2  # the nodes' default for requests
BRIEF_SECONDS = 0.1
HANG_SECONDS = 90
OPEN_MAX = 10  # subscriptions and requests with long timeouts, for each protocol


class Finding(Exception):
    """The product has a fault."""


class Flight:
    """A request that was sent. `poll(seconds)` returns its outcome or None, and `abandon()` ends it."""

    def __init__(self, name, poll, abandon, is_endless):
        self.name, self.poll, self.abandon, self.is_endless = name, poll, abandon, is_endless
        self.due = time.monotonic() + HANG_SECONDS


class Driver:
    def __init__(self, cluster, world, outcomes):
        self.cluster, self.world, self.outcomes = cluster, world, outcomes
        self.connections = {}
        self.flights = []
        self.last = None  # describes the latest request

    def send(self, values, node, token):
        if values.chance(0.01):
            self.disconnect()  # with requests in flight
        flight = self.start(values, node, token)
        self.flights.append(flight)
        self.poll(flight, BRIEF_SECONDS)
        for flight in list(self.flights):
            self.poll(flight, 0)
        endless = [flight for flight in self.flights if flight.is_endless]
        if len(endless) > OPEN_MAX:
            self.flights.remove(flight := values.choice(endless))
            flight.abandon()

    def poll(self, flight, seconds):
        if outcome := flight.poll(seconds):
            self.flights.remove(flight)
            self.outcomes[f"{type(self).__name__} {flight.name.split()[1]}"][outcome] += 1
        elif not flight.is_endless and time.monotonic() > flight.due:
            raise Finding(f"no response to request {flight.name} within {HANG_SECONDS} s")

    def conclude(self, method, params, error, result):
        """Returns the outcome of a method."""
        if error is None:
            methods.learn(self.world, method, params, result)
            return "OK"
        if error["code"] == "INTERNAL":
            raise Finding(f"{method} failed with an internal error: {error}")
        return error["code"]

    def finish(self):
        while awaited := [flight for flight in self.flights if not flight.is_endless]:
            for flight in awaited:
                self.poll(flight, BRIEF_SECONDS)
        self.disconnect()

    def disconnect(self):
        while self.flights:
            self.flights.pop().abandon()
        while self.connections:
            self.connections.popitem()[1].close()


def is_endless(params):
    timeout_ms = params.get("timeout_ms", 0)
    return timeout_ms > TIMEOUT_SECONDS * 1000


class Native(Driver):
    def connect(self, node, token):
        connection = self.connections.get((node, token))
        if connection is None or connection.is_lost():
            if connection:
                connection.close()
            key = self.cluster.key if self.cluster.secure else None
            connection = self.connections[node, token] = Connection(node.address, certificate=key)
            with contextlib.suppress(RpcError):  # the token may be revoked
                connection.call("hello", {"token": token})
        return connection

    def start(self, values, node, token):
        method, params = methods.Requests(values, self.cluster, is_json=False).call(methods.NATIVE)
        self.last = (method, params)
        name = f"{values.number}: {method}"
        try:
            connection = self.connect(node, None if method == "hello" else token)
            if values.chance(0.05):
                connection.notify("credit", [values.randrange(9), values.choice([0, 1, 2**63, 2**64 - 1])])
            pending = connection.begin(method, params)
        except ConnectionLost:
            return Flight(name, lambda _: "closed", lambda: None, False)

        def poll(seconds):
            if not pending.done.wait(seconds):
                return None
            return "closed" if pending.lost else self.conclude(method, params, pending.error, pending.result)

        return Flight(name, poll, lambda: None, is_endless(params))


def is_readable(socket, seconds):
    return bool((isinstance(socket, ssl.SSLSocket) and socket.pending()) or select.select([socket], [], [], seconds)[0])


class Web(Driver):
    def start(self, values, node, token):
        requests = methods.Requests(values, self.cluster, is_json=True)
        connection = self.connections.pop(node, None)
        if connection is None or is_readable(connection.socket, 0):  # the node has closed it
            if connection:
                connection.close()
            connection = Http(node, timeout=HANG_SECONDS)
            connection.call("ping")  # also consumes TLS session tickets, which would look like a response
        connection.token = token
        if values.chance(0.15):
            method, params, target = None, {}, requests.target()
            self.last, message = target, connection.head(target, verb="GET")
        else:
            method, params = self.last = requests.call(methods.POST)
            body = json.dumps(to_json(params)).encode()
            target = f"/v1/{method}"
            message = connection.head(target, len(body)) + body
        with contextlib.suppress(ConnectionError, ssl.SSLError):  # the node may respond and close before the end
            connection.send(message)
        streams = []

        def poll(seconds):
            if streams or not is_readable(connection.socket, seconds):
                return None
            try:
                status, body = connection.response()
            except (ConnectionError, ssl.SSLError):
                connection.close()
                return "closed"
            if body is None:
                streams.append(connection)
                flight.is_endless = True
                return None
            if connection.is_closed or self.connections.setdefault(node, connection) is not connection:
                connection.close()
            return self.conclude(method, params, None if status == 200 else body, body) if method else str(status)

        flight = Flight(f"{values.number}: {target.split('?')[0]}", poll, connection.close, is_endless(params))
        return flight


class Grpc(Driver):
    values = None  # of the latest request

    def start(self, values, node, token):
        self.values = values
        if node not in self.connections:
            self.connections[node] = Channel.to(node, authorization=None, timeout=HANG_SECONDS)
        channel = self.connections[node]
        headers = {"authorization": token and f"Bearer {token}"}
        if values.chance(0.1):
            return self.start_http(values, node, channel, headers)
        name, request_type, messages = calls.request(values)
        self.last = (name, messages)
        if values.chance(0.05):
            headers["grpc-timeout"] = values.choice(["0n", "1m", "20m", "99999999H"])
        if values.chance(0.1):
            headers["requires-leader"] = values.choice(["true", "false"])
        is_member = name == "group_read"
        subscribes = name == "read" and "subscription" in messages[0].get("options", {})
        call = channel.call(calls.CALLS[name], request_type, "GroupReadResp" if is_member else "Empty", headers)
        if not subscribes or values.chance(0.7):  # the others are slow readers
            channel.http2.increment_flow_control_window(2**30, call.stream_id)
        self.use(node, channel, lambda: call.send_raw(calls.encoded(request_type, messages), last=not is_member))

        def poll(seconds):
            self.use(node, channel, lambda: self.read(call, seconds, is_member or subscribes))
            if self.connections.get(node) is not channel:
                return "closed"
            if is_member and not call.ended:
                self.use(node, channel, lambda: self.settle(call))
            elif not is_member:
                call.data.clear()
            if "grpc-status" not in call.trailers:
                return call.ended and "reset"
            if call.trailers["grpc-status"] == "0":
                calls.learn(self.world, name, messages)
            return STATUSES[int(call.trailers["grpc-status"])]

        # A generated token may have a rate limit, which delays a write until any deadline.
        endless = is_member or subscribes or token in self.world.tokens
        flight = Flight(f"{values.number}: {name}", poll, lambda: self.use(node, channel, call.cancel), endless)
        if values.chance(0.03):
            flight.abandon()
        return flight

    def start_http(self, values, node, channel, headers):
        """The HTTP API can share a connection with gRPC calls."""
        requests = methods.Requests(values, self.cluster, is_json=True)
        headers |= {":authority": node.address, "content-type": "application/json", "te": None}
        if values.chance(0.2):
            target, body, params = requests.target(), b"", {}
            self.last, headers[":method"] = target, "GET"
        else:
            method, params = self.last = requests.call(methods.POST)
            target, body = f"/v1/{method}", json.dumps(to_json(params)).encode()
        call = channel.call(target[:16_000], headers=headers)
        channel.http2.increment_flow_control_window(2**30, call.stream_id)
        self.use(node, channel, lambda: call.send_raw(body, last=True))
        subscribes = target.startswith("/v1/subscribe")

        def poll(seconds):
            self.use(node, channel, lambda: self.read(call, seconds, subscribes))
            call.data.clear()
            if self.connections.get(node) is not channel:
                return "closed"
            if call.trailers.get(":status") == "500":
                raise Finding(f"{target} failed with an internal error")
            return call.ended and call.trailers.get(":status", "reset")

        endless = subscribes or is_endless(params)
        return Flight(f"{values.number}: HTTP/2", poll, lambda: self.use(node, channel, call.cancel), endless)

    def use(self, node, channel, action):
        """Runs the action unless the channel is closed. A node may close one, such as one without credentials."""
        if self.connections.get(node) is not channel:
            return
        try:
            action()
        except (ConnectionError, ssl.SSLError):
            channel.goaway = True
        except h2.exceptions.StreamClosedError:
            pass  # its last frames are on their way
        if channel.goaway:
            self.connections.pop(node).close()

    def read(self, call, seconds, is_open):
        while not call.ended and is_readable(call.channel.socket, 0 if is_open and call.trailers else seconds):
            call.channel.pump()
        call.channel.flush()

    def settle(self, call):
        responses = []
        with contextlib.suppress(GrpcError):
            while len(call.data) >= 5 + int.from_bytes(call.data[1:5], "big"):
                responses.append(call.receive())
        if responses:
            call.send(calls.settlement(self.values, responses))


def new_outcomes():
    return collections.defaultdict(collections.Counter)
