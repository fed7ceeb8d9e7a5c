"""A transfer that is too large for the link gets more time or shrinks, and is never repeated unchanged."""

import contextlib
import json
import select
import socket

import msgpack
from annal_rpc import event
from case import SharedCase
from test_round_trips import Relay
from test_tool import Tool

TIMEOUT_MS = 2000


class SlowRelay(Relay):
    """Drops each request whose timeout is less than `needs_ms(method, size)`, so no clock decides what gets through."""

    def __init__(self, target, needs_ms):
        self.needs_ms = needs_ms
        self.dropped = 0
        super().__init__(target)

    def pass_on(self, client):
        requests = msgpack.Unpacker()
        with contextlib.suppress(OSError), client, socket.create_connection(self.target) as node:
            while True:
                source = client if client in select.select([client, node], [], [])[0] else node
                data = source.recv(1 << 20)
                if not data:
                    return
                if source is node:
                    client.sendall(data)
                    continue
                requests.feed(data)
                for request in requests:
                    packed = msgpack.packb(request)
                    needs_ms = self.needs_ms(request[-2], len(packed))
                    if needs_ms and request[-1][0]["timeout_ms"] < needs_ms:
                        self.dropped += 1
                    else:
                        node.sendall(packed)


class SlowLinkTest(Tool, SharedCase):
    nodes = 1

    def relayed(self, needs_ms):
        relay = SlowRelay(self.cluster[1].address, needs_ms)
        self.addCleanup(relay.close)
        url = self.cluster.url().replace(self.cluster[1].address, relay.address)
        return relay, f"{url}{'&' if '?' in url else '?'}follow=off&timeout_ms={TIMEOUT_MS}"

    def check_import(self, *options):
        """Imports 300 KB at 200 KB per second, and returns the number of appends that had too little time."""
        relay, url = self.relayed(lambda method, size: size // 200 if method == "append" else 0)
        stream = self.new_stream()
        lines = (json.dumps({"stream": stream, "type": "T", "data": f"{n:010000}"}) + "\n" for n in range(30))
        self.good("import", self.file("".join(lines)), *options, url=url)
        self.assertEqual([int(one["data"][-2:]) for one in self.good("read", stream).lines()], list(range(30)))
        return relay.dropped

    def test_an_import_gives_a_large_append_more_time(self):
        self.check_import()

    def test_an_import_keeps_a_given_timeout_and_shrinks_its_appends(self):
        self.assertGreater(self.check_import("--timeout", TIMEOUT_MS), 0)

    def test_a_worker_gives_a_fetch_more_time_after_a_timeout(self):
        relay, url = self.relayed(lambda method, _size: TIMEOUT_MS + 1 if method == "group_fetch" else 0)
        name = self.unique("g")
        self.good("group", "put", name, "--type", name, "--lease-ms", 600000)
        self.append(self.client, self.new_stream(), events=[event(name, b"1")])
        self.good("group", "run", name, "--limit", 1, "--", "cat", url=url)
        self.assertGreater(relay.dropped, 0)
