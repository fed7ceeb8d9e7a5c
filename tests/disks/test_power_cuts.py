"""Cuts the power of busy nodes, and compares every node with the acknowledged writes."""

import contextlib
import json
import os
import random
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from disk_case import FAILURES, Node, VolatileDiskCase, event, program

CUTS = int(os.environ.get("CUTS", "30"))
EXIT_CORRUPT = 4
ACTIVITIES = ("appends", "a compaction", "an erasure", "a catch-up", "a start")


class LostWriteError(AssertionError):
    pass


class PowerCutTest(VolatileDiskCase):
    def start_cluster(self, kind: str, count: int) -> None:
        disks = [self.new_disk(kind) for _ in range(count)]
        self.nodes = self.start_nodes(*(disk.path for disk in disks))
        self.disks = dict(zip(self.nodes, disks))
        self.acknowledged: list[tuple[int, bytes, bytes]] = []  # position, ID and data

    def write_until(self, stopped: threading.Event) -> None:
        while not stopped.is_set():
            size, count = random.choice([2, 25, 250, 750]), random.choice([1, 1, 3, 12])
            events = [event(data=os.urandom(size) * 8, tags=[f"t{random.randrange(9)}"]) for _ in range(count)]
            stream = f"Order-{random.randrange(50)}"
            try:
                result = random.choice(self.nodes).call_once("append", stream=stream, events=events, timeout_ms=1500)
            except FAILURES:
                stopped.wait(0.05)
                continue
            self.acknowledged += [
                (at, one["id"], one["data"]) for at, one in enumerate(events, result["first_position"])
            ]

    @contextlib.contextmanager
    def writers(self) -> Iterator[None]:
        stopped = threading.Event()
        with ThreadPoolExecutor() as pool:
            running = [pool.submit(self.write_until, stopped) for _ in range(2)]
            try:
                yield
            finally:
                stopped.set()
            for writer in running:
                writer.result()

    def cut(self, victims: list[Node], most_flushes: int = 50) -> None:
        """Cuts the power at a random flush or after some acknowledgments, whichever is first. Restarts the victims."""
        disks = [self.disks[node] for node in victims]
        self.control("cut", disks, random.randint(1, most_flushes * len(victims)))
        enough = len(self.acknowledged) + random.randint(1, 10 * most_flushes)
        with self.writers():
            self.until(lambda: self.power_is_cut() or len(self.acknowledged) >= enough)
            self.control("cut", disks)
            for node in victims:
                node.stop(signal.SIGKILL)
        self.reboot(*disks)
        for node in victims:
            node.start()

    def begin(self, activity: str, victims: list[Node]) -> None:
        node = random.choice(victims)
        if activity == "a compaction":
            node.call("compact")
        elif activity == "an erasure":
            secret = event(data=b"secret")
            position = node.call("append", stream="Person-1", events=[secret])["position"]
            node.call("erase", positions=[position], id=os.urandom(16))
            self.acknowledged.append((position, secret["id"], b""))
        elif activity == "a catch-up":
            node.stop(signal.SIGKILL)
            next(other for other in self.nodes if other is not node).write(2)
            node.start()
        elif activity == "a start":
            self.cut(victims)

    def read_all(self, node: Node) -> Iterator[list[Any]]:
        page: dict[str, Any] = {"next": 1, "end": False}
        while not page["end"]:
            try:
                page = node.call("read_all", consistency="linearizable", **{"from": page["next"]})
            except FAILURES as error:
                if node.process.poll() == EXIT_CORRUPT:
                    raise LostWriteError(f"node {node.number} finds its data corrupt") from error
                raise
            yield from page["events"]

    def check_nodes(self) -> None:
        for node in self.nodes:
            stored = {(position, id, data or b"") for position, _, _, id, _, _, data, *_ in self.read_all(node)}
            if lost := sorted(write[0] for write in self.acknowledged if write not in stored):
                raise LostWriteError(f"node {node.number} lost or changed the events at {lost[:9]}{self.logs()}")
        if head := self.nodes[0].call("digest")["position"]:
            self.assertEqual(len({node.call("digest", position=head)["hash"] for node in self.nodes}), 1)

    def check_file_system(self, kind: str) -> None:
        self.start_cluster(kind, 3)
        for number in range(CUTS):
            activity = ACTIVITIES[number % len(ACTIVITIES)]
            victims = self.nodes if number % 3 < 2 else [random.choice(self.nodes)]
            numbers = [node.number for node in victims]
            print(f"\n  {kind}: cut {number + 1} of {CUTS}, nodes {numbers}, during {activity} ", end="", flush=True)
            self.begin(activity, victims)
            self.cut(victims, 12 if activity == "a start" else 50)
            self.check_nodes()
        self.assertGreater(len(self.acknowledged), CUTS)
        for node in self.nodes:
            node.stop()
            self.assertTrue(self.succeeds(self.annald, "verify", node.data), self.logs())

    def check_single_node(self, cuts: int) -> None:
        """No replica can make up for a write that a single node has lost."""
        self.start_cluster("ext4", 1)
        for _ in range(cuts):
            print(".", end="", flush=True)
            self.cut(self.nodes)
            self.check_nodes()

    def test_ext4(self) -> None:
        self.check_file_system("ext4")

    def test_xfs(self) -> None:
        self.check_file_system("xfs")

    def test_btrfs(self) -> None:
        self.check_file_system("btrfs")

    def test_a_single_node(self) -> None:
        self.check_single_node(CUTS)

    def test_tagging(self) -> None:
        self.start_cluster("ext4", 3)
        sales = [event("Sold", b'{"u": %d}' % (number % 7)) for number in range(700)]
        last = self.nodes[0].call("append", stream="Sale-1", events=sales)["position"]
        acknowledged: list[int] = []

        def add_tags(prefixes: range) -> None:
            with contextlib.suppress(*FAILURES):
                for prefix in prefixes:
                    rules = json.dumps([{"types": ["Sold"], "field": "data.u", "prefix": f"p{prefix}:"}])
                    first = last - 699 + prefix % 100 * 7
                    if self.nodes[0].call_once("tag_add", rules=rules, until=first + 6, **{"from": first})["end"]:
                        acknowledged.append(prefix)

        for number in range(min(CUTS, 30)):  # each round can add one tag to every event
            with ThreadPoolExecutor() as pool:
                tagging = pool.submit(add_tags, range(100 * number, 100 * number + 100))
                self.cut(self.nodes)
                tagging.result()
            self.check_nodes()
            tags = [[found[-1] for found in self.read_all(node) if found[0] <= last] for node in self.nodes]
            self.assertTrue(tags[0] == tags[1] == tags[2])
            wanted = {f"p{prefix}:{value}" for prefix in acknowledged for value in range(7)}
            self.assertFalse(wanted.difference(*tags[0]))
        self.assertTrue(acknowledged)
        for node in self.nodes:
            node.stop()
            self.assertTrue(self.succeeds(self.annald, "verify", node.data), self.logs())

    def test_a_node_that_does_not_sync_its_log_is_caught(self) -> None:
        self.annald = program("disks/annald")
        with self.assertRaises(LostWriteError):
            self.check_single_node(30)
