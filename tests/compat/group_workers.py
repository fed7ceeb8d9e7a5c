"""Workers of a consumer group, as load for rolling upgrades.

A worker stores a receipt for each event in the append that acknowledges the event. In the end, each stream must have
exactly one receipt per event, in order.
"""

from __future__ import annotations

import time
from typing import Any

from churn import Persistent
from nodes import annal_rpc

GROUP = "receipts"
SOURCE = [{"categories": ["Shared"]}]  # the streams for which the failover clients contend
RECEIPTS = [{"categories": ["Receipt"]}]


def create_group(node: Any) -> None:
    node.call("group_put", {"group": GROUP, "query": SOURCE, "lease_ms": 2000, "max_attempts": 0, "retry_ms": 10})


class Worker(Persistent):
    kind = "group worker"

    def __init__(self, world: Any, number: int) -> None:
        super().__init__(world, number)
        self.handled = 0

    def outcome_of_error(self, error: Any) -> str:
        return "lost" if error.code == "LEASE_LOST" else super().outcome_of_error(error)

    def one_turn(self) -> None:
        lease = {"group": GROUP, "lease": annal_rpc.new_id().hex()}
        fetched = self.attempt({**lease, "limit": 50, "wait_ms": 100, "timeout_ms": 2000}, "group_fetch")
        if fetched.outcome == "rejected":
            raise AssertionError(f"group_fetch on node {self.node}: {fetched.error}")
        if fetched.outcome != "ok":
            self.must("group_ack", **lease, release=True)
        elif events := fetched.answer["events"]:
            self.handle(lease, events)

    def handle(self, lease: dict[str, str], events: list[Any]) -> None:
        """Fails a few batches, so that the journal also has attempts."""
        positions = [event[annal_rpc.POSITION] for event in events]
        if self.random.random() < 0.1:
            self.must("group_ack", **lease, failed=[{"position": positions[0], "reason": "on purpose"}], release=True)
            return
        writes = [
            {"stream": f"Receipt-{event[annal_rpc.STREAM]}", "events": [annal_rpc.event("Receipt", b"%d" % position)]}
            for position, event in zip(positions, events)
        ]
        stored = self.request("append", writes=writes, ack={**lease, "positions": positions})
        if stored.outcome == "rejected":
            raise AssertionError(f"append with ack on node {self.node}: {stored.error}")
        self.handled += len(events) if stored.outcome == "ok" else 0


def positions_by_stream(node: Any, query: Any, position_of: Any) -> dict[str, list[int]]:
    found: dict[str, list[int]] = {}
    page: dict[str, Any] = {"next": 1, "end": False}
    with node.connect() as connection:
        while not page["end"]:
            page = connection.call("read_all", {"query": query, "from": page["next"], "consistency": "linearizable"})
            for event in page["events"]:
                found.setdefault(event[annal_rpc.STREAM].removeprefix("Receipt-"), []).append(position_of(event))
    return found


def finish(world: Any) -> list[str]:
    """Handles the remaining events after the load has stopped, and returns what is wrong with the totals."""
    worker, deadline = Worker(world, -1), time.monotonic() + 120
    try:
        while True:
            worker.one_turn()
            state = worker.must("group_get", group=GROUP, details=True)
            if state["waiting"] + state["leased"] == 0 and not state["details"]["scanning"]:
                break
            if time.monotonic() > deadline:
                return [f"the group does not finish: {state}"]
    finally:
        worker.close()
    node = world.cluster.leader()
    events = positions_by_stream(node, SOURCE, lambda event: event[annal_rpc.POSITION])
    receipts = positions_by_stream(node, RECEIPTS, lambda event: int(event[annal_rpc.DATA]))
    return [
        f"{stream} has the events {events.get(stream)}, but the receipts {receipts.get(stream)}"
        for stream in sorted({*events, *receipts})
        if events.get(stream) != receipts.get(stream)
    ]
