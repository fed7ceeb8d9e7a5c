#!/usr/bin/env python3
"""Does the data folder stay as it is while streams have a retention? `make bench-retention SECONDS=3600`.

Three nodes take events at a steady rate into 10,000 streams that keep their last twenty each, and as many that keep
those of the last half hour. Every tenth stream has random ids. A hundred more fall silent after their first
append, so that old events stay among those that go, and a consumer stores checkpoints. What tables and raft log take on
the disk is printed every minute, with the slowest append of that minute.

An event's id is kept for an hour, so the tables grow for that long. For a few hours more they grow a little, by gaps
that are too small for a block of events. The time of day of the nodes goes twelve times as fast: they settle within
half an hour. The run fails when in the SECONDS after that the largest tables grow by over a fiftieth, or the largest
folder by over a twentieth: after a late cut the raft log keeps one more file.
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
GROWTH = {"tables": 1.02, "folders": 1.05}
MIB = 1 << 20
CLOCK_FACTOR = 12
SETTLED_SECONDS = 30 * 60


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


def sizes_of(cluster: Cluster) -> dict[str, list[int]]:
    folders = [node.data for node in cluster.nodes.values()]
    return {
        "tables": [disk_bytes(os.path.join(folder, "store")) for folder in folders],
        "logs": [disk_bytes(os.path.join(folder, "raft")) for folder in folders],
        "folders": [disk_bytes(folder) for folder in folders],
    }


def watch(cluster: Cluster, load: Load, seconds: int) -> str | None:
    """What is wrong, if anything is."""
    begun = time.monotonic()
    settled: dict[str, list[int]] = {}
    print(f"{'min':>4} {'events':>12} {'MiB of each node: tables + log':>36} {'slowest append':>16}")
    while time.monotonic() - begun < SETTLED_SECONDS + seconds:
        slowest = load.run(60)
        passed = time.monotonic() - begun
        sizes = sizes_of(cluster)
        pairs = zip(sizes["tables"], sizes["logs"], strict=True)
        shown = "".join(f"{tables / MIB:>6.0f} + {log / MIB:>3.0f}" for tables, log in pairs)
        print(f"{passed / 60:>4.0f} {load.appends * EVENTS_EACH:>12,} {shown} {slowest * 1000:>13,.0f} ms", flush=True)
        if passed >= SETTLED_SECONDS and not settled:
            settled = sizes
    problems = []
    for what, most in GROWTH.items():
        first, last = max(settled[what]) / MIB, max(sizes[what]) / MIB
        print(f"{what}: {first:,.0f} MiB after {SETTLED_SECONDS // 60} minutes, {last:,.0f} at the end", flush=True)
        if last > first * most:
            problems.append(f"the {what} grow by {last / first - 1:.1%}, where {most - 1:.0%} are allowed")
    return "; ".join(problems) or None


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
