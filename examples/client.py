#!/usr/bin/env python3
"""A small annal client, to use or to copy. `client.py [HOST:PORT ...]` appends, reads and subscribes."""

import itertools
import socket
import sys
import time
import uuid

try:
    import msgpack
except ImportError:
    sys.exit(
        f"{sys.executable} has no msgpack; run: {sys.executable} -m pip install msgpack"
        " (for Debian's own Python: apt-get install python3-msgpack)"
    )

TRY_AGAIN = {"NO_LEADER", "NOT_READY", "OVERLOADED", "SHUTTING_DOWN", "TIMEOUT"}


class Refused(Exception):
    """`error` is the map that docs/reference/protocol.md describes under "Errors"."""

    def __init__(self, error):
        super().__init__(f"{error['code']}: {error['message']}")
        self.error = error


class Annal:
    """Talks to one of the nodes. When that connection is lost, or the node cannot answer now, it goes to the next."""

    def __init__(self, *nodes):
        self.nodes = nodes or ("127.0.0.1:7001",)
        self.turns, self.ids, self.socket = itertools.cycle(self.nodes), itertools.count(), None

    def call(self, method, **params):
        """The result. Asks again for up to 15 seconds; events get ids first, so that none is stored twice."""
        for write in [params, *params.get("writes", [])]:
            for event in write.get("events", []):
                event.setdefault("id", uuid.uuid4().bytes)
        give_up = time.monotonic() + 15
        while True:
            try:
                return self.ask(method, params)
            except (OSError, Refused) as failure:
                refused = isinstance(failure, Refused) and failure.error["code"] not in TRY_AGAIN
                if refused or time.monotonic() > give_up:
                    raise
                self.close()
                time.sleep(0.1)

    def subscribe(self, after=0, **what):
        """Events of `query` behind that position, or of `stream` behind that version; then new ones as they come."""
        own = Annal(*self.nodes)  # a connection of its own, so that call() works meanwhile
        while True:
            own.call("subscribe", after=after, need_leader=True, **what)
            own.socket.settimeout(3)
            try:
                for _, name, params, *_ in own.messages(pings=True):
                    if name == "dropped":
                        break
                    for event in params[1] if name == "events" else []:
                        after = event[1 if "stream" in what else 0]
                        yield event
            except OSError:
                pass  # another node goes on behind the last event
            finally:
                own.close()

    def ask(self, method, params):
        if not self.socket:
            host, port = next(self.turns).rsplit(":", 1)
            self.socket = socket.create_connection((host.strip("[]"), int(port)), timeout=5)
            self.unpacker = msgpack.Unpacker()
        self.socket.settimeout(params.get("timeout_ms", 5000) / 1000 + 5)
        msgid = next(self.ids)
        self.socket.sendall(msgpack.packb([0, msgid, method, [params]]))
        for message in self.messages():
            if message[:2] == [1, msgid]:
                if message[2]:
                    raise Refused(message[2])
                return message[3]

    def messages(self, pings=False):
        while True:
            yield from self.unpacker
            try:
                received = self.socket.recv(65536)
            except TimeoutError:
                if not pings:
                    raise
                # A quiet node responds, and a dead one times out again.
                self.socket.sendall(msgpack.packb([0, next(self.ids), "ping", []]))
                received = self.socket.recv(65536)
            if not received:
                raise ConnectionError("the connection was lost")
            self.unpacker.feed(received)

    def close(self):
        if self.socket:
            self.socket.close()
        self.socket = None


if __name__ == "__main__":
    annal = Annal(*sys.argv[1:])
    stream = f"Order-{uuid.uuid4()}"
    placed = {"type": "OrderPlaced", "data": b'{"amount": 42}'}
    done = annal.call("append", stream=stream, expected_version="no_stream", events=[placed])
    print(done)
    print(annal.call("read_stream", stream=stream, consistency={"at_least": done["position"]})["events"])
    for position, version, *more in annal.subscribe(stream=stream):  # then: created, id, stream, type, data, …
        print(position, version, more)
        break
