"""The client's one version check: it uses no node whose `max_level` is below that of release 1.3."""

import asyncio
import socketserver
import threading
import time
import unittest
from collections.abc import Callable
from typing import Any

import msgpack
import simulated
from support import PATIENCE, NodeCase

import annal
from annal._connection._blocking import run

OLD = {"server": "annal", "version": "1.2.0", "protocol": 1, "cluster": "testing", "max_level": 20}


class OldNode(socketserver.ThreadingTCPServer):
    """Responds to every request with `hello`, and records the methods."""

    daemon_threads = True

    def __init__(self, hello: dict[str, Any]) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.hello = hello
        self.methods: set[str] = set()
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()


class Connection(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        unpacker = msgpack.Unpacker()
        try:
            while data := self.request.recv(65536):
                unpacker.feed(data)
                for _, msgid, method, _ in unpacker:
                    self.server.methods.add(method)
                    self.request.sendall(msgpack.packb([1, msgid, None, self.server.hello]))
        except ConnectionError:
            pass


def blocking_uses(url: str) -> list[Callable[[], object]]:
    """Return an append, a read and a subscription, each with a new blocking client."""

    def use(work: Callable[[annal.Client], object]) -> Callable[[], object]:
        def with_client() -> object:
            with annal.connect(url) as store:
                return work(store)

        return with_client

    return [
        use(lambda store: store.append(annal.new("Handshake-1", "T")).position),
        use(lambda store: store.head()),
        use(lambda store: next(store.follow()).position),
    ]


def async_uses(url: str) -> list[Callable[[], object]]:
    """Return the same with AsyncClient."""

    async def use(what: str) -> int:
        async with annal.AsyncClient(url) as store:
            if what == "append":
                return (await store.append(annal.new("Handshake-1", "T"))).position
            return await store.head() if what == "read" else (await anext(store.follow())).position

    return [lambda what=what: asyncio.run(use(what)) for what in ("append", "read", "follow")]


class HandshakeTest(NodeCase):
    def old_node(self, hello: dict[str, Any] = OLD) -> OldNode:
        node = self.enterContext(OldNode(hello))
        self.addCleanup(node.shutdown)
        return node

    def url_of(self, *nodes: OldNode) -> str:
        return f"annal://{','.join(node.address for node in nodes)}?timeout_ms={PATIENCE}000"

    def test_an_old_node_gets_no_request_and_the_error_says_what_to_upgrade(self) -> None:
        without_level = {name: value for name, value in OLD.items() if name != "max_level"} | {"version": "0.1.0"}
        for hello in OLD, without_level:
            node = self.old_node(hello)
            for use in blocking_uses(self.url_of(node)) + async_uses(self.url_of(node)):
                with self.assertRaises(annal.Unsupported) as raised:
                    use()
                self.assertEqual(
                    str(raised.exception),
                    f"the node at {node.address} runs annal {hello['version']}, but this client requires 1.3 or later;"
                    " upgrade the node",
                )
                self.assertFalse(raised.exception.outcome_unknown)
            self.assertEqual(node.methods, {"hello"})

    def test_a_cluster_of_old_nodes_is_rejected_before_the_timeout(self) -> None:
        url, begun = self.url_of(*(self.old_node() for _ in range(3))), time.monotonic()
        for use in blocking_uses(url) + async_uses(url):
            self.assertRaises(annal.Unsupported, use)
        self.assertLess(time.monotonic() - begun, PATIENCE)

    def test_consumers_stop_with_the_error(self) -> None:
        for register in annal.Client.process, annal.Client.group:
            store = self.connect(self.url_of(self.old_node()))
            register(store, self.name, self.query)(print)
            self.assertRaises(annal.Unsupported, store.run)

    def test_an_old_node_among_new_ones_is_passed_over(self) -> None:
        node = self.old_node()
        url = self.url.replace("annal://", f"annal://{node.address},")
        for use in blocking_uses(url) + async_uses(url):
            self.assertGreater(use(), 0)
        self.assertEqual(node.methods, {"hello"})


class Upgradable(simulated.Node):
    is_old = True

    def hello(self, link: object, params: object) -> tuple[None, dict[str, Any]]:
        return None, super().hello(link, params)[1] | {"max_level": 20 if self.is_old else 21}


class UpgradeTest(unittest.TestCase):
    def setUp(self) -> None:
        world = self.world = simulated.World(1, nodes=0)
        world.faulty = False
        self.nodes = [Upgradable(world, number) for number in (1, 2, 3)]
        world.nodes, world.leader = {node.address: node for node in self.nodes}, self.nodes[0]
        url = "annal://" + ",".join(world.nodes)
        self.store = annal.AsyncClient(url, _io=lambda machine: simulated.SimulatedIo(world, machine))

    def append(self, timeout: float = 5) -> int:
        return run(self.store.append(annal.new("S-1", "T"), timeout=timeout)).position

    def test_a_client_keeps_reporting_old_nodes_until_one_is_upgraded(self) -> None:
        for _ in range(20):
            self.assertRaises(annal.Unsupported, self.append, 0.1)
        self.nodes[1].is_old = False  # a follower, which forwards the append
        self.assertEqual(self.append(), 1)

    def test_a_call_waits_for_a_node_that_is_restarting(self) -> None:
        node = self.nodes[0]
        node.down, node.is_old = True, False
        with self.assertRaisesRegex(annal.Unavailable, "requires 1.3 or later"):
            self.append(1)
        self.world.after(2, lambda: self.world.mend(node))
        self.assertEqual(self.append(), 1)
