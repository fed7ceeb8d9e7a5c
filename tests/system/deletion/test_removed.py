"""Events that are hidden for good leave the disk, and nodes that never saw them agree with those that removed them."""

from __future__ import annotations

import os
import subprocess
import time

from annal_rpc import event
from case import OwnCase
from cluster import Node, program

EVENTS = 3000


def annald(*arguments: str) -> tuple[int, str]:
    done = subprocess.run([program("annald"), *arguments], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


class RemovedTest(OwnCase):
    # A node that was away for a moment needs the records themselves.
    settings = ("log-retained-bytes=1M", "log-trailing-bytes=256K", "undelete-seconds=0")

    def fill(self) -> None:
        """Three streams, three hours ago: one is truncated, one deleted, one stays."""
        leader = self.connect()
        for first in range(0, EVENTS, 500):
            for stream in ("Old-1", "Old-2", "Kept-1"):
                events = [
                    event(type="Measured", data=os.urandom(300), tags=[f"item:{stream}-{number // 10}"])
                    for number in range(first, first + 500)
                ]
                leader.append({"stream": stream, "events": events})
        self.cluster.shift_clocks(3 * 3600)
        for node in self.cluster.running():
            node.restart()
        self.cluster.wait_writable()
        leader = self.connect()
        leader.call("stream_truncate", {"stream": "Old-1", "before": EVENTS - 9})
        leader.call("stream_delete", {"stream": "Old-2"})

    def stir(self, seconds: float = 0) -> None:
        """Writes, behind which nodes flush and remove."""
        leader, end = self.connect(), time.monotonic() + seconds
        while True:
            leader.append({"stream": "New-1", "events": [event("Stirred", os.urandom(60_000))]})
            if time.monotonic() > end:
                return
            time.sleep(0.1)

    def seen(self, node: Node) -> list[object]:
        """What a node answers about what is left."""
        connection = self.connect(node)
        wanted = [{"types": ["Measured"]}, {"tags": ["item:Old-1-0"]}, {"categories": ["Old"]}]
        counts = [connection.call("count", {"query": [one]})["count"] for one in wanted]
        info = [connection.call("stream_info", {"stream": name}) for name in ("Old-1", "Kept-1")]
        names = [one for one in connection.call("type_list", {})["types"] if one[0] != "Stirred"]
        return [counts, [(one["version"], one["first_version"], one["count"]) for one in info], names]

    def removed(self, node: Node) -> int:
        node.stop()
        code, output = annald("verify", node.data)
        self.assertEqual(code, 0, output)
        lines = [line for line in output.splitlines() if "were removed" in line]
        return int(lines[0].split()[0]) if lines else 0

    def test_a_node_that_was_away(self) -> None:
        away = self.cluster.followers()[0]
        away.kill()
        self.fill()
        self.stir(8)
        away.restart()
        self.cluster.wait_converged(120)
        nodes = list(self.cluster.nodes.values())
        expected = self.seen(nodes[0])
        self.assertEqual(expected[0], [EVENTS + 10, 0, 10])
        self.assertEqual(expected[1], [(EVENTS, EVENTS - 9, 10), (EVENTS, 1, EVENTS)])
        for node in nodes:
            self.assertEqual(self.seen(node), expected)
        deadline = time.monotonic() + 120
        while max(self.removed(node) for node in nodes) <= 2 * EVENTS - 100:  # they do it in the background
            self.assertLess(time.monotonic(), deadline, "nobody removes them")
            for node in nodes:
                node.restart()
            self.stir(5)
        code, output = annald("compact", nodes[0].data)
        self.assertEqual(code, 0, output)
        for node in nodes:
            node.restart()
        self.cluster.wait_converged(60)
        for node in nodes:
            self.assertEqual(self.seen(node), expected)
        self.stir()
