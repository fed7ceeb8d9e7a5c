#!/usr/bin/env python3
"""Does the data folder stay as it is while streams have a retention? `make bench-retention SECONDS=3600`.

Three nodes take events at a steady rate into 10,000 streams that keep their last twenty each, and as many that keep
those of the last half hour. Every tenth stream has random ids. A hundred more fall silent after their first
append, so that old events stay among those that go, and a consumer stores checkpoints. What tables and raft log take on
the disk is printed every minute, with the slowest append of that minute.

An event's id is kept for an hour, so the folders grow for that long. The time of day of the nodes goes twelve times as
fast: they settle within twelve minutes. The run fails when they grow by over a twentieth in the SECONDS after that.
"""

import argparse
import os
import sys
import tempfile
import time
import uuid
from typing import Any

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))

from annal_rpc import Connection, event  # noqa: E402
from cluster import Cluster  # noqa: E402
from three_nodes import fast_clock, measure, new_id  # noqa: E402

RETENTIONS = {"Counted": {"max_count": 20}, "Aged": {"max_age_s": 1800}}
STREAMS, EVENT_BYTES, EVENTS_EACH = 10_000, 256, 10
SILENT = 50  # streams of each retention
CHECKPOINT_EACH = 100  # appends
GROWTH = 1.05
CLOCK_FACTOR = 12
SETTLED_SECONDS = 12 * 60  # the hour for the ids, and time to remove them


def disk_bytes(folder: str) -> int:
    total = 0
    for path, _, files in os.walk(folder):
        for name in files:
            try:
                total += os.stat(os.path.join(path, name)).st_blocks * 512
            except FileNotFoundError:
                pass  # a file of the raft log that was removed meanwhile
    return total


class Load:
    """Appends of ten events, one after the other, so many that the rate comes about."""

    def __init__(self, cluster: Cluster, rate: int) -> None:
        self.cluster, self.rate = cluster, rate
        self.appends = 0
        self.connection: Connection = cluster.leader().connect()
        for category, retention in RETENTIONS.items():
            self.connection.call("retention_put", {"category": category, **retention})
            for number in range(SILENT):
                self.append(f"{category}-silent{number}", random_ids=False)

    def append(self, stream: str, random_ids: bool) -> float:
        """How long it took."""
        events: list[dict[str, Any]] = [
            event(data=os.urandom(EVENT_BYTES), id=uuid.uuid4().bytes if random_ids else new_id())
            for _ in range(EVENTS_EACH)
        ]
        sent = time.monotonic()
        self.connection.call("append", {"writes": [{"stream": stream, "expected_version": "any", "events": events}]})
        return time.monotonic() - sent

    def run(self, seconds: float) -> float:
        """The time of the slowest append."""
        begun, first, slowest = time.monotonic(), self.appends, 0.0
        while (passed := time.monotonic() - begun) < seconds:
            ahead = (self.appends - first) * EVENTS_EACH / self.rate - passed
            if ahead > 0:
                time.sleep(min(ahead, 0.1))
                continue
            turn, which = divmod(self.appends, len(RETENTIONS))
            number = turn * 7919 % STREAMS
            stream = f"{list(RETENTIONS)[which]}-{number}"
            slowest = max(slowest, self.append(stream, random_ids=number % 10 == 0))
            self.appends += 1
            if self.appends % CHECKPOINT_EACH == 0:
                self.connection.call("checkpoint_put", {"consumer": "report", "position": self.appends})
        return slowest


def watch(cluster: Cluster, load: Load, seconds: int) -> str | None:
    """What is wrong, if anything is."""
    begun, settled, last = time.monotonic(), 0, 0
    print(f"{'min':>4} {'events':>12} {'MiB of each node: tables + log':>36} {'slowest append':>16}")
    while time.monotonic() - begun < SETTLED_SECONDS + seconds:
        slowest = load.run(60)
        passed = time.monotonic() - begun
        sizes = [disk_bytes(node.data) for node in cluster.nodes.values()]
        logs = [disk_bytes(os.path.join(node.data, "raft")) for node in cluster.nodes.values()]
        shown = "".join(f"{(size - log) >> 20:>6} + {log >> 20:>3}" for size, log in zip(sizes, logs, strict=True))
        print(f"{passed / 60:>4.0f} {load.appends * EVENTS_EACH:>12,} {shown} {slowest * 1000:>13,.0f} ms", flush=True)
        last = max(sizes)
        if passed >= SETTLED_SECONDS and settled == 0:
            settled = last
    told = f"{settled / (1 << 20):,.0f} MiB after {SETTLED_SECONDS // 60} minutes, {last / (1 << 20):,.0f} at the end"
    print(told, flush=True)
    return f"the folders grow: {told}" if last > settled * GROWTH else None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=3600, help="after the folders have settled")
    parser.add_argument("--rate", type=int, default=3000, help="events a second")
    parser.add_argument("--dir", default=tempfile.gettempdir())
    options = parser.parse_args()
    if options.seconds < 60:
        parser.error("--seconds must be 60 or more")
    measure(
        "retention",
        options.dir,
        lambda cluster: watch(cluster, Load(cluster, options.rate), options.seconds),
        environment=fast_clock(CLOCK_FACTOR),
    )


if __name__ == "__main__":
    main()
