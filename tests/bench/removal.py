#!/usr/bin/env python3
"""What appends lose while a retention removes as many events as they bring: `make bench-removal PAIRS=120`.

Two clusters take single appends to 10,000 streams, 64 in flight, as fast as they can. In one the streams keep their
last hundred events, or those of the last ten minutes; in the other they keep all. Nothing is removed in its first hour,
so the time of day of all nodes goes 180 times as fast. The pairs count from when removal has begun.

The clusters have the machine in turns of a second. The other one and its client are stopped meanwhile, so no work is
put off to a time in which nothing is measured. What a node does every so many seconds it thus does twice as often for
each append. Removal comes in waves: so the pairs go on until about as much was removed in them as was appended, and the
ratio is that of all their events, with its standard error.

Fails when appends lose more than a twentieth, or when removal falls behind.
"""

import argparse
import contextlib
import math
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from cluster import Cluster, program  # noqa: E402
from three_nodes import PATIENT, fast_clock, processor_seconds, tell  # noqa: E402

RETENTIONS = {"max_count": 100, "max_age_s": 600}
CLOCK_FACTOR = 180
TURN_SECONDS = 1.0
BEGUN_SECONDS = 180  # removal must have begun by then
RATE_KEPT = 0.95
KEEPS_UP = 0.95  # removed records for each appended one


@dataclass
class Turn:
    seconds: float
    events: int
    removed: int  # records, on the leader
    processor: float  # seconds of all nodes


class Side:
    """A cluster and its client, which run only in their turns."""

    def __init__(self, cluster: Cluster, client: subprocess.Popen[bytes]) -> None:
        self.cluster, self.client = cluster, client
        self.leader = cluster.leader().connect()
        self.tell(signal.SIGSTOP)

    def tell(self, what: signal.Signals) -> None:
        tell(self.cluster, what)
        self.client.send_signal(what)

    def look(self) -> Turn:
        stats = self.leader.call("stats")
        return Turn(time.monotonic(), stats["append_events"], stats["removed_records"], processor_seconds(self.cluster))

    def check_streams(self) -> None:
        """The client gives up a stream whose append has failed, and then goes round a part of the others only."""
        self.tell(signal.SIGCONT)
        listed = self.leader.call("stream_list", {"category": "Bench", "limit": 1000})["streams"]
        versions = [version for _, version in listed]
        self.tell(signal.SIGSTOP)
        if min(versions) < max(versions) * 0.9:
            sys.exit(f"FAILED: the streams were not written alike: from {min(versions)} to {max(versions)} events")

    def turn(self) -> Turn:
        self.tell(signal.SIGCONT)
        before = self.look()
        time.sleep(TURN_SECONDS)
        after = self.look()
        self.tell(signal.SIGSTOP)
        if self.client.poll() is not None:
            sys.exit("FAILED: `annal bench` has ended")
        return Turn(*(getattr(after, name) - getattr(before, name) for name in vars(after)))


@contextlib.contextmanager
def new_side(options: argparse.Namespace, retention: dict[str, int]) -> Iterator[Side]:
    with contextlib.ExitStack() as stack:
        cluster = Cluster(3, [PATIENT], folder=tempfile.mkdtemp(prefix="annal-removal-", dir=options.dir))
        stack.callback(cluster.close)
        cluster.environment = fast_clock(CLOCK_FACTOR)
        cluster.start()
        if retention:
            cluster.leader().call("retention_put", {"category": "Bench", **retention})
        command = [program("annal"), "bench", "--rows", "append-64", "--seconds", "3600", "--url", cluster.url()]
        command += ["--timeout", "60000"]  # it is stopped while the other cluster starts
        # With the same clock, or its ids would be older than those that nodes draw, and be looked up.
        client = stack.enter_context(
            subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=cluster.environment)
        )
        stack.callback(client.kill)
        side = Side(cluster, client)
        stack.callback(side.tell, signal.SIGCONT)
        yield side


def keeps_up(pairs: list[tuple[Turn, Turn]]) -> bool:
    return sum(turn.removed for _, turn in pairs) >= sum(turn.events for _, turn in pairs) * KEEPS_UP


def take_pairs(options: argparse.Namespace, name: str) -> list[tuple[Turn, Turn]]:
    """Without the retention, and with it."""
    pairs: list[tuple[Turn, Turn]] = []
    with new_side(options, {name: RETENTIONS[name]}) as retaining:
        deadline = time.monotonic() + BEGUN_SECONDS
        while retaining.turn().removed == 0:
            if time.monotonic() > deadline:
                sys.exit(f"FAILED: {name}: nothing was removed within {BEGUN_SECONDS} s")
            time.sleep(TURN_SECONDS)  # in the place of the other one's turn
        # It begins late, or it would fill the memory of the machine sooner.
        with new_side(options, {}) as keeping:
            keeping.turn()
            while len(pairs) < options.pairs or (not keeps_up(pairs) and len(pairs) < 2 * options.pairs):
                pairs.append((keeping.turn(), retaining.turn()))
                rates = [f"{turn.events / turn.seconds:>8,.0f}" for turn in pairs[-1]]
                told = f"{rates[0]} events/s without, {rates[1]} with; {pairs[-1][1].removed:>9,} removed"
                print(f"{name} {len(pairs):>3}/{options.pairs}: {told}", file=sys.stderr, flush=True)
            keeping.check_streams()
            retaining.check_streams()
    return pairs


def show(name: str, pairs: list[tuple[Turn, Turn]]) -> list[str]:
    """What is wrong."""
    rates = [(without.events / without.seconds, with_it.events / with_it.seconds) for without, with_it in pairs]
    plain = statistics.fmean(without for without, _ in rates)
    ratio = statistics.fmean(with_it for _, with_it in rates) / plain
    error = statistics.stdev(with_it - ratio * without for without, with_it in rates) / plain / math.sqrt(len(pairs))
    costs = [sum(t.processor for t in turns) / sum(t.events for t in turns) for turns in zip(*pairs, strict=True)]
    events, removed = sum(turn.events for _, turn in pairs), sum(turn.removed for _, turn in pairs)
    print(
        f"{name:10} events/s {ratio:.3f} ± {error:.3f} of {plain:,.0f}   processor {costs[1] / costs[0]:.2f}   "
        f"{events:,} appended, {removed:,} removed   {len(pairs)} pairs",
        flush=True,
    )
    problems = [f"{name}: appends keep {ratio:.2f} of their rate"] * (ratio < RATE_KEPT)
    return problems + [f"{name}: removal falls behind"] * (not keeps_up(pairs))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pairs", type=int, default=120)
    parser.add_argument("--only", choices=RETENTIONS)
    parser.add_argument("--dir", default=tempfile.gettempdir())
    options = parser.parse_args()
    if options.pairs < 2:
        parser.error("--pairs must be 2 or more")
    names = [options.only] if options.only else RETENTIONS
    problems = [problem for name in names for problem in show(name, take_pairs(options, name))]
    if problems:
        sys.exit("FAILED: " + "; ".join(problems))


if __name__ == "__main__":
    main()
