#!/usr/bin/env python3
"""What appends notice of it when a stream of ten million events is deleted, and what becomes of its room on the disk:
`make bench-deletion EVENTS=10000000`.

Two clusters store the events. Their clocks then jump two hours ahead, because events keep their ids for an hour. In one
the stream is deleted and its events are removed. The other stays as the first was before: with so large tables an
append takes a little longer, deletion or not. One append after the other goes to another stream, in turns of two
seconds to each cluster; the one whose turn it is not is stopped. Fails when the 99th percentile of the appends grows by
more than a fifth, or when new events do not get the room of the old ones.
"""

import argparse
import os
import re
import signal
import struct
import sys
import tempfile
import threading
import time
import urllib.request
from typing import Any

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))

from annal_rpc import Connection, RpcError, event  # noqa: E402
from cluster import Cluster, program  # noqa: E402
from three_nodes import PATIENT, measure, new_id, tell  # noqa: E402

BATCH, IN_FLIGHT, EVENT_BYTES = 5000, 4, 100
STREAM = "Big-1"
SLOWER = 1.2
REMOVE_SECONDS, TURN_SECONDS = 1800, 2


def fill(connection: Connection, stream: str, events: int) -> None:
    pending: list[tuple[dict[str, Any], Any]] = []
    for _ in range(0, events, BATCH):
        batch = [event(data=os.urandom(EVENT_BYTES), id=new_id()) for _ in range(BATCH)]
        request = {"stream": stream, "events": batch, "timeout_ms": 60000}
        pending.append((request, connection.begin("append", request)))
        if len(pending) == IN_FLIGHT:
            finish(connection, *pending.pop(0))
    for one in pending:
        finish(connection, *one)
    with open(os.environ["SHIFTED_CLOCK"], "r+b") as file:
        (offset_s,) = struct.unpack("q", file.read(8))
        os.pwrite(file.fileno(), struct.pack("q", offset_s + 2 * 3600), 0)


def finish(connection: Connection, request: dict[str, Any], pending: Any) -> None:
    """The tables may be slower than the log."""
    while True:
        try:
            pending.wait(120)
            return
        except RpcError as error:
            if error.fields["code"] not in ("OVERLOADED", "TIMEOUT"):  # ids make it safe
                raise
        time.sleep(0.5)
        pending = connection.begin("append", request)


def tables(cluster: Cluster) -> tuple[float, float]:
    """MiB that the tables of a node take, and of these what is free inside; the node with the least free."""
    found = []
    for node in cluster.running():
        with urllib.request.urlopen(f"http://{node.address}/metrics", timeout=30) as answer:
            text = answer.read().decode()
        used = re.search(r'^annal_disk_used_bytes{what="tables"} (.*)$', text, re.M)
        free = re.search(r"^annal_disk_reclaimable_bytes (.*)$", text, re.M)
        if used is None or free is None:
            return 0, 0  # nobody has asked yet
        found.append((float(used[1]) / (1 << 20), float(free[1]) / (1 << 20)))
    return min(found, key=lambda one: one[1])


def appends(connection: Connection, seconds: float) -> list[float]:
    """How long each took."""
    taken, end = [], time.monotonic() + seconds
    while time.monotonic() < end:
        sent = time.monotonic()
        connection.call("append", {"stream": "Other-1", "events": [event(data=bytes(EVENT_BYTES))]}, 120)
        taken.append(time.monotonic() - sent)
        time.sleep(0.001)
    return taken


def show(what: str, taken: list[float]) -> float:
    """The 99th percentile."""
    taken = sorted(taken)
    p99 = taken[len(taken) * 99 // 100]
    figures = f"p50 {taken[len(taken) // 2] * 1000:.2f} ms, p99 {p99 * 1000:.1f} ms, max {taken[-1] * 1000:.0f} ms"
    print(f"{what}: {len(taken):,} appends, {figures}", flush=True)
    return p99


def wait_for_tables(cluster: Cluster) -> float:
    """All that was appended is in them. What they take."""
    while any(node.call("stats")["tail_records"] for node in cluster.running()):
        time.sleep(1)
    for _ in range(25):  # it is looked up every ten seconds while somebody asks
        tables(cluster)
        time.sleep(1)
    return tables(cluster)[0]


def delete(cluster: Cluster) -> None:
    with cluster.leader().connect() as connection:
        begun = time.monotonic()
        connection.call("stream_delete", {"stream": STREAM}, 120)
        print(f"deleted in {(time.monotonic() - begun) * 1000:.0f} ms", flush=True)


def remove_in_turns(cluster: Cluster, idle: Cluster, events: int, size: float) -> str | None:
    """What is wrong, if anything is."""
    connection, other = cluster.leader().connect(), idle.leader().connect()
    fill(other, STREAM, events)
    wait_for_tables(idle)
    alone: list[float] = []
    meanwhile: list[float] = []
    deletion = threading.Thread(target=delete, args=(cluster,))
    tell(idle, signal.SIGSTOP)
    deletion.start()
    for took in range(TURN_SECONDS, REMOVE_SECONDS, TURN_SECONDS):
        meanwhile += appends(connection, TURN_SECONDS)
        deletion.join()
        used, free = tables(cluster)
        if free >= size * 0.8:
            print(f"removed within {took} s: of {used:,.0f} MiB {free:,.0f} are free", flush=True)
            slower = show("while it is deleted and removed", meanwhile) / show("in the other cluster", alone)
            print(f"the 99th percentile is {slower:.2f} times as high", flush=True)
            return f"appends wait {slower:.2f} times as long" if slower > SLOWER else None
        if took % 30 == 0:
            print(f"after {took} s {free:,.0f} MiB are free", file=sys.stderr, flush=True)
        tell(cluster, signal.SIGSTOP)
        tell(idle, signal.SIGCONT)
        alone += appends(other, TURN_SECONDS)
        tables(idle)  # it costs the nodes something
        tell(idle, signal.SIGSTOP)
        tell(cluster, signal.SIGCONT)
    return f"of {size:,.0f} MiB only {tables(cluster)[1]:,.0f} are free after {REMOVE_SECONDS} s"


def run(cluster: Cluster, events: int, folder: str) -> str | None:
    """What is wrong, if anything is."""
    connection = cluster.leader().connect()
    fill(connection, STREAM, events)
    size = wait_for_tables(cluster)
    print(f"{events:,} events take {size:,.0f} MiB on each node", flush=True)
    measure("idle", folder, lambda idle: remove_in_turns(cluster, idle, events, size), (PATIENT,))
    used = tables(cluster)[0]
    fill(connection, "New-1", events // 2)
    grown = wait_for_tables(cluster)
    print(f"with {events // 2:,} new events: {grown:,.0f} MiB", flush=True)
    return "new events do not get the room of those that went" if grown > max(size, used) * 1.05 else None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--events", type=int, default=10_000_000)
    parser.add_argument("--dir", default=tempfile.gettempdir())
    options = parser.parse_args()
    settings = ("undelete-seconds=0", PATIENT)
    with tempfile.NamedTemporaryFile() as offsets:  # of tests/model/shifted_clock.c; the nodes inherit the environment
        offsets.truncate(4096)
        os.environ["SHIFTED_CLOCK"] = offsets.name
        os.environ["LD_PRELOAD"] = os.path.join(os.path.dirname(program("annald")), "model", "shifted_clock.so")
        measure("deletion", options.dir, lambda cluster: run(cluster, options.events, options.dir), settings)


if __name__ == "__main__":
    main()
