"""Lets any HTTP/1.1 test speak HTTP/2: it gets a socket whose requests become streams of one HTTP/2 connection.

The relay passes bodies and responses on as they come and keeps little of either, so incomplete requests, Expect and
clients that do not read have their usual effects on the node. It adds no timeout, limit or response of its own.
"""

import contextlib
import http
import select
import socket
import threading

import h2.config
import h2.connection
import h2.events
import h2.exceptions

BUFFER_BYTES = 1 << 16


class Http2Connection(h2.connection.H2Connection):
    def _open_streams(self, remainder):
        """h2 visits every stream for each new call, to enforce a limit that the node also enforces."""
        return 0

    def _receive_goaway_frame(self, frame):
        """h2 would reject all further frames, but the calls in progress may still finish."""
        event = h2.events.ConnectionTerminated()
        event.error_code, event.last_stream_id = frame.error_code, frame.last_stream_id
        return [], [event]


class Relay:
    def __init__(self, node, test):
        self.node, self.test = node, test
        config = h2.config.H2Configuration(validate_outbound_headers=False, validate_inbound_headers=False)
        self.http2 = Http2Connection(config)
        self.http2.initiate_connection()
        self.input = bytearray()
        self.input_ended = False
        self.stream = None  # of the current request
        self.is_sent = self.closes = False

    # ---- requests: these generators yield whenever they need more input or credit ----

    def take_until(self, end):
        while (at := self.input.find(end)) < 0:
            yield
        taken = bytes(self.input[:at])
        del self.input[: at + len(end)]
        return taken

    def send_data(self, left, is_last):
        while left:
            size = min(left, len(self.input), self.http2.local_flow_control_window(self.stream))
            size = min(size, self.http2.max_outbound_frame_size)
            if size > 0:
                left -= size
                self.http2.send_data(self.stream, bytes(self.input[:size]), end_stream=is_last and not left)
                del self.input[:size]
            else:
                yield

    def send_requests(self):
        while True:
            first, *lines = (yield from self.take_until(b"\r\n\r\n")).split(b"\r\n")
            method, path, version = first.split(b" ")
            fields = [(name.lower(), value.strip()) for name, _, value in (line.partition(b":") for line in lines)]
            known = dict(fields)
            length, is_chunked = int(known.get(b"content-length", 0)), b"transfer-encoding" in known
            self.closes = version == b"HTTP/1.0" or known.get(b"connection") == b"close"
            head = [(b":method", method), (b":scheme", b"http"), (b":path", path)]
            head += [(b":authority", value) for name, value in fields if name == b"host"]
            head += [field for field in fields if field[0] not in (b"host", b"connection", b"transfer-encoding")]
            self.stream, self.is_sent = self.http2.get_next_available_stream_id(), False
            self.http2.send_headers(self.stream, head, end_stream=not length and not is_chunked)
            yield from self.send_data(length, is_last=True)
            while is_chunked:
                size = int((yield from self.take_until(b"\r\n")), 16)
                yield from self.send_data(size, is_last=False)
                yield from self.take_until(b"\r\n")
                if not size:
                    self.http2.end_stream(self.stream)
                    break
            self.is_sent = True
            while self.stream:
                yield

    # ---- responses ----

    def write_head(self, headers):
        fields = dict(headers)
        status = http.HTTPStatus(int(fields[b":status"]))
        lines = [name.title() + b": " + value for name, value in headers if name != b":status"]
        if status >= 200:
            self.closes |= not self.is_sent or (b"content-length" not in fields and status != 204)
            lines += [b"Connection: close"] * self.closes
        self.test.sendall(b"\r\n".join([f"HTTP/1.1 {status.value} {status.phrase}".encode(), *lines, b"", b""]))

    def handle(self, event):
        """Returns False if an HTTP/1.1 connection would end here."""
        if isinstance(event, h2.events.ResponseReceived | h2.events.InformationalResponseReceived):
            self.write_head(event.headers)
        elif isinstance(event, h2.events.DataReceived):
            self.test.sendall(event.data)
            self.http2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
        elif isinstance(event, h2.events.StreamEnded):
            self.stream = None
            return not self.closes
        return not isinstance(event, h2.events.StreamReset)

    def exchange(self):
        requests, poll = self.send_requests(), select.poll()
        poll.register(self.node, select.POLLIN)
        while True:
            next(requests)
            self.node.sendall(self.http2.data_to_send())
            if self.input_ended and not self.stream:
                return
            has_room = len(self.input) < BUFFER_BYTES or not self.stream
            poll.register(self.test, select.POLLIN if has_room and not self.input_ended else 0)
            ready = dict(poll.poll())
            if ready.get(self.test.fileno(), 0) & select.POLLHUP:
                return
            if self.test.fileno() in ready:
                data = self.test.recv(BUFFER_BYTES)
                self.input += data
                self.input_ended = not data
            if self.node.fileno() in ready:
                data = self.node.recv(BUFFER_BYTES)
                if not data or not all(map(self.handle, self.http2.receive_data(data))):
                    return

    def run(self):
        with self.test, contextlib.suppress(OSError):
            with self.node, contextlib.suppress(OSError, h2.exceptions.StreamClosedError):
                self.exchange()
            self.test.shutdown(socket.SHUT_WR)
            while self.test.recv(BUFFER_BYTES):  # as the node does, so that the test gets to read the response
                pass


def relayed(node):
    """Takes a connected socket, and returns one that accepts HTTP/1.1."""
    near, far = socket.socketpair()
    near.settimeout(node.gettimeout())
    threading.Thread(target=Relay(node, far).run, daemon=True).start()
    return near
