"""Measures what compression costs a store that has outgrown `uncompressed-bytes`: `make bench-steady`.

Each run appends batches to a new cluster of three nodes, with `uncompressed-bytes` at 0 or too large to be reached. A
node lets a backlog of 16 tails build up before compression slows appends down, so the measurement begins only after
that much has been written. The backlog can still shrink or grow again, so the CPU time that compression adds is
divided by the share of the flushed events that it processed.
"""

from __future__ import annotations

import argparse
import base64
import itertools
import json
import os
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

import features

sys.path.append(str(Path(__file__).resolve().parent / "peers"))

history = import_module("history")
three_nodes = import_module("three_nodes")
rpc = import_module("annal_rpc")

BATCH, IN_FLIGHT = 100, 16
PAYLOAD_BYTES, STREAMS = 256, 1000
# A quarter of the usual size, so that the backlog is full after seconds.
TAIL_MIB = 16
WARM_UP_BYTES = 20 * TAIL_MIB << 20
# A whole backlog is about half of the default run, so a lower share means that compression is not working.
KEPT_UP_MIN = 0.4
BACKOFF_SECONDS = 0.01
LAG_EVENTS_MAX, LAG_CHECK_BATCHES = 30_000, 100
TIMEOUT_MS = 30_000

Write = dict[str, Any]


def history_batches() -> list[list[Write]]:
    writes = []
    for line in history.read(os.environ.get("HISTORY", "")).splitlines():
        source = json.loads(line)
        event = {name: history.compact(source[name]).encode() for name in ("data", "metadata") if name in source}
        event |= {name: source[name] for name in ("type", "tags") if name in source}
        writes.append({"stream": source["stream"], "events": [event]})
    events = itertools.cycle(writes)
    return [list(itertools.islice(events, BATCH)) for _ in range(0, len(writes), BATCH)]


def random_batches(encode: Callable[[bytes], bytes]) -> list[list[Write]]:
    def event() -> dict[str, object]:
        return {"type": "Measured", "data": encode(os.urandom(PAYLOAD_BYTES))[:PAYLOAD_BYTES]}

    return [[{"stream": f"Bench-{number}", "events": [event() for _ in range(BATCH)]}] for number in range(STREAMS)]


WORKLOADS: dict[str, tuple[str, Callable[[], list[list[Write]]]]] = {
    "history": ("Real events", history_batches),
    "letters": ("256 random letters", lambda: random_batches(base64.b64encode)),
    "bytes": ("256 random bytes, which stay uncompressed", lambda: random_batches(bytes)),
}


class Counters(NamedTuple):
    seconds: float
    cpu_seconds: float  # this and the positions are sums over the nodes
    flushed: int
    compressed: int


def read_counters(cluster: Any) -> Counters:
    stats = [node.call("stats") for node in cluster.running()]
    ticks = 0
    for node in cluster.running():
        fields = Path(f"/proc/{node.pid()}/stat").read_text(encoding="ascii").rsplit(")", 1)[1].split()
        ticks += int(fields[11]) + int(fields[12])
    flushed, compressed = (sum(one[name] for one in stats) for name in ("durable_position", "compressed_position"))
    return Counters(time.monotonic(), ticks / os.sysconf("SC_CLK_TCK"), flushed, compressed)


def wait_for_followers(connections: list[Any]) -> None:
    """A follower that lags too far catches up from the leader's database instead, which is a different workload."""
    deadline = time.monotonic() + TIMEOUT_MS / 1000
    wanted = max(one.call("stats")["head"] for one in connections) - LAG_EVENTS_MAX
    while min(one.call("stats")["head"] for one in connections) < wanted:
        if time.monotonic() > deadline:
            sys.exit("steady.py: a follower has stopped applying events")
        time.sleep(BACKOFF_SECONDS)


def append(cluster: Any, requests: Iterator[bytes], batches: int) -> None:
    """Sends encoded parameters, so that the client takes almost no CPU time from the nodes."""
    unsent = deque(itertools.islice(requests, batches))
    sent: deque[tuple[bytes, Any]] = deque()
    numbers = itertools.count(1 << 20)
    with ExitStack() as stack:
        connection = stack.enter_context(cluster.leader().connect())
        observers = [stack.enter_context(node.connect()) for node in cluster.running()]
        while unsent or sent:
            while unsent and len(sent) < IN_FLIGHT:
                number, parameters = next(numbers), unsent.popleft()
                sent.append((parameters, connection.expect(number)))
                connection.send_raw(rpc.packed([rpc.REQUEST, number, "append", None])[:-1] + parameters)
                if number % LAG_CHECK_BATCHES == 0:
                    wait_for_followers(observers)
            parameters, pending = sent.popleft()
            try:
                pending.wait()
            except rpc.RpcError as error:
                if error.code != "OVERLOADED":
                    raise
                unsent.appendleft(parameters)  # back-pressure: nothing was written, and clients send it again
                time.sleep(BACKOFF_SECONDS)


def run(requests: list[bytes], events: int, compresses: bool, directory: str) -> dict[str, float]:
    result: dict[str, float] = {}

    def work(cluster: Any) -> str | None:
        endless, batches = itertools.cycle(requests), events // BATCH
        append(cluster, endless, WARM_UP_BYTES * len(requests) // sum(map(len, requests)))
        before = read_counters(cluster)
        append(cluster, endless, batches)
        after = read_counters(cluster)
        result["rate"] = batches * BATCH / (after.seconds - before.seconds)
        result["cpu_us"] = (after.cpu_seconds - before.cpu_seconds) * 1e6 / (batches * BATCH)
        result["kept_up"] = (after.compressed - before.compressed) / max(after.flushed - before.flushed, 1)
        if compresses and result["kept_up"] < KEPT_UP_MIN:
            return f"compression processed only {result['kept_up']:.0%} of the flushed events; raise --events"
        return None

    window = "0" if compresses else "1024G"
    settings = (three_nodes.PATIENT, f"tail-bytes={TAIL_MIB}M", f"uncompressed-bytes={window}")
    three_nodes.measure("steady", directory, work, settings)
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), help="default: all")
    parser.add_argument("--events", type=int, default=1_500_000, help="measured in each run (default 1500000)")
    parser.add_argument("--rounds", type=int, default=3, help="pairs of runs for each workload (default 3)")
    parser.add_argument("--dir", help="parent directory of the clusters (default TMPDIR)")
    parser.add_argument("--json", help="file for the results")
    given = parser.parse_args()
    if given.events < BATCH or given.rounds < 1:
        parser.error(f"--events must be at least {BATCH}, and --rounds at least 1")
    rows = []
    for name in given.workloads:
        title, make_batches = WORKLOADS[name]
        requests = [rpc.packed([{"writes": writes, "timeout_ms": TIMEOUT_MS}]) for writes in make_batches()]
        pairs = []
        for number in range(given.rounds):
            print(f"{title}: round {number + 1} of {given.rounds}", flush=True)
            order = ("plain", "steady") if number % 2 == 0 else ("steady", "plain")
            pair = {kind: run(requests, given.events, kind == "steady", given.dir) for kind in order}
            plain_us, steady = pair["plain"]["cpu_us"], pair["steady"]
            steady["cpu_us"] = plain_us + (steady["cpu_us"] - plain_us) / steady["kept_up"]
            pairs.append(pair)
        rows.append({"workload": title, "pairs": pairs})
    results = {"runs": given.rounds, "events": given.events, "tail_mib": TAIL_MIB, "rows": rows}
    print(features.steady(results))
    if given.json:
        Path(given.json).write_text(json.dumps(results), encoding="utf-8")


if __name__ == "__main__":
    try:
        main()
    except history.HistoryError as problem:
        sys.exit(f"steady.py: {problem}")
