"""Events whose ids are random are known when they are sent again, whatever the nodes went through.

More of them come than wait for their table (storage/tables/waiting_ids.h), so some are in it and some are not."""

from __future__ import annotations

import os
import subprocess
import time
from typing import Any

from annal_rpc import Connection, RpcError, event
from case import OwnCase
from cluster import Node, program

BATCH = 1000
BATCHES = 100  # three times as many ids as wait with this tail


def append_in_time(connection: Connection, append: dict[str, Any]) -> dict[str, Any]:
    """With such a small tail the nodes refuse some while they flush."""
    while True:
        try:
            answer: dict[str, Any] = connection.append(append)
            return answer
        except RpcError as error:
            if error.code != "OVERLOADED":
                raise
            time.sleep(0.05)


class RandomIdsTest(OwnCase):
    settings = ("tail-bytes=1M",)

    def setUp(self) -> None:
        super().setUp()
        self.sent: list[tuple[int, dict[str, Any]]] = []  # the position of the last event, and the append

    def write(self, count: int) -> None:
        with self.cluster.leader().connect() as connection:
            for _ in range(count):
                stream = f"Random-{len(self.sent) % 7}"
                append = {"stream": stream, "events": [event(data=os.urandom(20)) for _ in range(BATCH)]}
                self.sent.append((append_in_time(connection, append)["position"], append))

    def send_again(self) -> None:
        """All nodes decide it, so each must know each id, or their hashes differ."""
        with self.cluster.leader().connect() as connection:
            for position, append in self.sent:
                answer = append_in_time(connection, append)
                self.assertEqual((answer["position"], answer.get("duplicate")), (position, True))
        self.cluster.wait_converged()

    def annald(self, command: str, node: Node) -> None:
        done = subprocess.run([program("annald"), command, node.data], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_sent_again(self) -> None:
        one, other = self.cluster.followers()
        self.write(BATCHES // 4)
        one.kill()
        self.write(BATCHES // 4)
        one.restart()
        self.write(BATCHES // 4)
        self.send_again()
        other.stop()
        self.annald("compact", other)
        self.annald("verify", other)
        other.restart()
        self.write(BATCHES // 4)
        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            node.kill()
        for node in self.cluster.nodes.values():
            node.restart()
        self.cluster.wait_writable()
        self.send_again()
        with one.connect() as connection:
            for position, append in self.sent[:: BATCHES // 10]:
                found = connection.call("read_event", {"id": append["events"][-1]["id"]})["event"]
                self.assertEqual(found[0], position)
        for node in self.cluster.nodes.values():
            node.stop()
            self.annald("verify", node)
