#!/usr/bin/env python3
"""Runs the same workloads on a store that fits in memory and on one that does not: `make bench-large`.

Each store belongs to a single node in a memory cgroup. The stores stay in --dir, and each result is saved as soon as
it is known, so running the command again resumes an interrupted run. Delete the directory when you are done.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from host import Node, program

Result = dict[str, float]

BYTES_PER_EVENT = 180  # on disk, with some margin
SPARE_BYTES = 8 << 30
IN_FLIGHT = 64
READERS = 4
ROUNDS = 5
NEIGHBOR = str(Path(__file__).with_name("neighbor.py"))
LARGE_STREAM_EVENTS = 10_000_000


def say(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


def bench_program(name: str) -> str:
    return str(Path(program("annald")).parent / "bench" / name)


class Benchmark:
    """The steps for one store. Each returns its result."""

    def __init__(self, options: argparse.Namespace, node: Node, size: int) -> None:
        self.options = options
        self.node = node
        self.size = size
        self.seconds: int = options.seconds
        self.paused_seconds = 0.0

    # ---- measuring ----

    def clock(self) -> float:
        return time.monotonic() - self.paused_seconds

    def pause_if_asked(self, *others: Node) -> None:
        if self.options.pause_file is None or not self.options.pause_file.exists():
            return
        start = time.monotonic()
        for node in (self.node, *others):
            node.send(signal.SIGSTOP)
        while self.options.pause_file.exists():
            time.sleep(0.5)
        for node in (self.node, *others):
            node.send(signal.SIGCONT)
        self.paused_seconds += time.monotonic() - start

    def wait_until(self, is_done: Callable[[], bool], progress: Callable[[], str], *others: Node) -> None:
        reported = time.monotonic()
        while not is_done():
            time.sleep(0.25)
            self.pause_if_asked(*others)
            if time.monotonic() - reported > 30:
                reported = time.monotonic()
                say(f"  {progress()}")

    def begin(self, *arguments: object) -> subprocess.Popen[bytes]:
        command = [bench_program("large_driver"), self.node.url, *map(str, arguments)]
        return subprocess.Popen(command, stdout=subprocess.PIPE)

    @staticmethod
    def finish(driver: subprocess.Popen[bytes]) -> Result:
        output = driver.communicate()[0]
        if driver.returncode != 0:
            sys.exit(f"{driver.args!r} failed")
        result: Result = json.loads(output)
        return result

    def drive(self, *arguments: object) -> Result:
        self.pause_if_asked()
        return self.finish(self.begin(*arguments))

    def used_since(self, before: Result) -> Result:
        return {name: value - before[name] for name, value in self.node.usage().items()}

    def stats(self) -> Any:
        return self.node.call("stats")

    def wait_flushed(self) -> None:
        self.wait_until(lambda: self.stats()["tail_records"] == 0, lambda: "waiting for a flush")

    def measure(self, *arguments: object) -> Result:
        """Runs a workload. The node's usage includes the flush of whatever the workload appended."""
        self.wait_flushed()
        before = self.node.usage()
        result = self.drive(*arguments)
        self.wait_flushed()
        return result | self.used_since(before)

    # ---- steps ----

    def fill(self) -> None:
        """Fills the store of the stopped node, or continues to. The memory limit does not apply to this step."""
        data = self.node.directory / "data"
        filled = self.node.directory / "filled"
        if filled.exists():
            return
        if not data.exists():
            self.node.start()
            self.node.stop()
        shutil.rmtree(data / "raft", ignore_errors=True)
        for name in ("hardstate", "peers"):
            (data / name).unlink(missing_ok=True)
        arguments = [data, self.size, self.node.peer_address, self.node.address, self.node.uncompressed_bytes]
        subprocess.run([bench_program("large_fill"), *map(str, arguments)], check=True)
        filled.touch()

    def restart(self, how: signal.Signals) -> Result:
        """Measures the time until the first read, with nothing in the page cache."""
        self.drive("ordered", IN_FLIGHT, 2)
        self.node.stop(how)
        self.node.evict()
        start = self.clock()
        self.node.start()
        result = {"seconds": self.clock() - start} | self.node.usage()
        self.node.preload()
        return result

    def subscribe(self) -> Result:
        return self.measure("subscribe", 0, self.seconds)

    def read(self, workload: str) -> Result:
        self.drive(workload, READERS, self.seconds, self.size)
        return self.measure(workload, READERS, self.seconds, self.size)

    def append(self, workload: str) -> Result:
        self.drive(workload, IN_FLIGHT, self.seconds)
        return self.measure(workload, IN_FLIGHT, self.seconds)

    def start_cold(self) -> None:
        self.node.stop()
        self.node.evict()
        self.node.start()

    def append_restarted(self, workload: str) -> Result:
        """Measures the first appends after a restart, with nothing in the page cache."""
        self.start_cold()
        result = self.measure(workload, IN_FLIGHT, self.seconds)
        self.node.preload()
        return result

    def replay(self) -> Result:
        """Replays a thousandth of the events after an unrelated deletion, without and with lifecycle notifications."""
        self.node.call("append", {"stream": "deleted-1", "events": [{"type": "gone", "data": b""}]})
        self.node.call("stream_delete", {"stream": "deleted-1"})
        self.wait_flushed()
        rounds = [[self.drive("replay", life)["seconds"] * 1000 for life in (0, 1)] for _ in range(1 + 2 * ROUNDS)]
        plain, with_life = (statistics.median(times) for times in zip(*rounds[1:], strict=True))
        return {"plain_ms": plain, "with_notifications_ms": with_life}

    def delete_large(self) -> Result:
        """Deletes a large stream that is not in the page cache. Returns the longest append before and meanwhile."""
        stream = {"stream": "large-1"}
        if not self.node.call("stream_list", {"prefix": "large-1"})["streams"]:
            self.drive("grow", LARGE_STREAM_EVENTS)
        self.start_cold()
        self.drive("active", 1, 1)
        alone = self.drive("active", 1, 3)
        appends = self.begin("active", 1, 3)
        time.sleep(0.5)
        start = self.clock()
        self.node.call("stream_delete", stream)
        result = {"deletion_ms": (self.clock() - start) * 1000, "max_alone_ms": alone["max_ms"]}
        result["max_beside_ms"] = self.finish(appends)["max_ms"]
        self.node.call("stream_undelete", stream)
        self.node.preload()
        return result

    def beside_reads(self, *workload: object) -> Result:
        """Alternates a workload alone and beside each kind of read. Returns the median p99 latency of each."""
        seconds = max(1, self.seconds // ROUNDS)
        readers: dict[str, Callable[[int], tuple[object, ...]]] = {
            "stream": lambda _: ("stream", READERS, seconds, self.size),
            "subscribe": lambda turn: ("subscribe", self.size * turn // ROUNDS, seconds),
        }
        p99s: dict[str, list[float]] = {name: [] for name in ("alone", *readers)}
        before = self.node.usage()
        for turn in range(ROUNDS):
            p99s["alone"].append(self.drive(*workload, seconds)["p99_ms"])
            for name, arguments in readers.items():
                self.pause_if_asked()
                reader = self.begin(*arguments(turn))
                p99s[name].append(self.finish(self.begin(*workload, seconds))["p99_ms"])
                self.finish(reader)
        result = {f"p99_{name}_ms": statistics.median(values) for name, values in p99s.items()}
        return result | {"loop_faults": self.used_since(before)["loop_faults"]}

    def beside_neighbors(self) -> Result:
        """Like beside_reads, but the load comes from processes that do not use annal."""
        seconds = max(1, self.seconds // ROUNDS)
        neighbors = {"disk": [str(self.node.database), str(READERS)], "cpu": []}
        p99s: dict[str, list[float]] = {name: [] for name in ("alone", *neighbors)}
        for _ in range(ROUNDS):
            p99s["alone"].append(self.drive("ordered", 1, seconds)["p99_ms"])
            for name, arguments in neighbors.items():
                with subprocess.Popen([sys.executable, NEIGHBOR, name, str(seconds), *arguments]) as neighbor:
                    p99s[name].append(self.finish(self.begin("ordered", 1, seconds))["p99_ms"])
                if neighbor.returncode != 0:
                    sys.exit(f"{neighbor.args!r} failed")
        return {f"p99_{name}_ms": statistics.median(values) for name, values in p99s.items()}

    def cluster(self, *arguments: object) -> None:
        command = [program("annal"), "--url", self.node.url, "cluster", *map(str, arguments)]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)

    def replace(self) -> Result:
        """Adds an empty standby, and waits until it has the same running hash. Reports the new node's usage."""
        directory = self.node.directory.parent
        # A node ID cannot be used twice, and the directory of an interrupted attempt shows which one was.
        number = 1 + max(int(path.name.split("-")[1]) for path in directory.glob("node-*"))
        for member in self.node.call("cluster_status")["nodes"]:
            if member["id"] != self.node.number:
                self.cluster("remove", member["id"])
        with Node(directory, number, self.options) as new:
            new.flags = ["--initial-members", f"1={self.node.peer_address}/{self.node.address}"]
            try:
                new.start("ping")
                result = self.catch_up(new)
                self.cluster("remove", number)
            finally:
                new.stop()
                shutil.rmtree(new.directory / "data")
        return result

    def catch_up(self, new: Node) -> Result:
        head = self.node.call("ping")["head"]
        before, start = self.node.usage(), self.clock()
        member = {"id": new.number, "peer_address": new.peer_address, "client_address": new.address}
        self.node.call("cluster_add", member | {"role": "standby"})

        def position() -> int:
            return int(new.call("stats")["durable_position"])

        self.wait_until(lambda: position() >= head, lambda: f"position {position():,}, {new.usage()}", new)
        result = {"seconds": self.clock() - start, "events": head} | new.usage()
        if new.call("digest", {"position": head})["hash"] != self.node.call("digest", {"position": head})["hash"]:
            sys.exit("the new node has a different running hash")
        return result | {f"source_{name}": value for name, value in self.used_since(before).items()}

    def scrub(self) -> Result:
        self.wait_flushed()
        before, start = self.node.usage(), self.clock()
        erasure = self.node.call("erase", {"positions": [1 + int(time.time()) % self.size]})["erasure"]

        def is_scrubbed() -> bool:
            status = self.node.call("erasure_status", {"erasure": erasure})
            return bool(status["erasures"][0]["nodes"][0]["scrubbed"])

        self.wait_until(is_scrubbed, lambda: str(self.used_since(before)))
        result = {"seconds": self.clock() - start, "events": self.node.call("ping")["head"]}
        return result | self.used_since(before)

    def describe(self) -> Result:
        stats = self.stats()
        return {"events": stats["head"], "database_bytes": self.node.database.stat().st_size}


STEPS: dict[str, Callable[[Benchmark], Result]] = {
    "size": Benchmark.describe,
    "subscribe": Benchmark.subscribe,
    "load-stream": partial(Benchmark.read, workload="stream"),
    "tag-query": partial(Benchmark.read, workload="tag"),
    "replay": Benchmark.replay,
    "active-beside-reads": lambda benchmark: benchmark.beside_reads("active", 1),
    "append-beside-reads": lambda benchmark: benchmark.beside_reads("ordered", 1),
    "append-beside-neighbors": Benchmark.beside_neighbors,
    "ping-beside-reads": lambda benchmark: benchmark.beside_reads("ping"),
    "append-ordered": partial(Benchmark.append, workload="ordered"),
    "restart": partial(Benchmark.restart, how=signal.SIGTERM),
    "restart-after-kill": partial(Benchmark.restart, how=signal.SIGKILL),
    "append-ordered-restarted": partial(Benchmark.append_restarted, workload="ordered"),
    "append-random-restarted": partial(Benchmark.append_restarted, workload="random"),
    "append-random": partial(Benchmark.append, workload="random"),
    "replace-node": Benchmark.replace,
    "scrub": Benchmark.scrub,
    "delete-large": Benchmark.delete_large,
}


def run_store(options: argparse.Namespace, size: int, results: dict[str, dict[str, Result]]) -> None:
    done = results.setdefault(str(size), {})
    steps = [step for step in options.steps if step not in done or options.again]
    if not steps:
        return
    with Node(options.dir / str(size), 1, options) as node:
        stored = node.database.stat().st_size if node.database.exists() else 0
        needed = 2 * size * BYTES_PER_EVENT - stored + SPARE_BYTES
        if shutil.disk_usage(options.dir).free < needed:
            sys.exit(f"{options.dir} needs {needed >> 30} GiB of free space for {size:,} events and one copy")
        benchmark = Benchmark(options, node, size)
        benchmark.fill()
        node.evict()  # pages that are already cached would not count toward the limit
        node.start()
        node.preload()
        for step in steps:
            say(f"{size:,} events: {step}")
            done[step] = STEPS[step](benchmark) | {"load_average": round(os.getloadavg()[0], 1)}
            say(f"  {done[step]}")
            unfinished = options.results.with_suffix(".new")
            unfinished.write_text(json.dumps(results, indent=1) + "\n")
            unfinished.replace(options.results)


def figures(result: Result) -> Result:
    """Returns what the report shows of a result: totals become rates and costs per event."""
    shown = {name: value for name, value in result.items() if name.endswith("_ms") and value > 0}
    if "events" not in result or "seconds" not in result:
        return {name: value for name, value in result.items() if name != "load_average"}
    events = result["events"]
    return shown | {
        "events per second": events / result["seconds"],
        "CPU µs per event": result["cpu_seconds"] * 1e6 / events,
        "bytes read per event": result["read_bytes"] / events,
        "bytes written per event": result["written_bytes"] / events,
        "faults per event": result["faults"] / events,
        "loop_faults": result["loop_faults"],
    }


def report(small: dict[str, Result], large: dict[str, Result]) -> None:
    print(f"{'':50}{'small':>18}{'large':>18}{'ratio':>10}")
    for step in (step for step in STEPS if step in small and step in large):
        after = figures(large[step])
        for name, value in figures(small[step]).items():
            ratio = f"{after[name] / value:.2f}" if value else ""
            print(f"{step:26}{name:24}{value:18,.2f}{after[name]:18,.2f}{ratio:>10}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dir", type=Path, required=True, help="a directory on the disk to measure")
    parser.add_argument("--millions", type=int, nargs="+", default=[5, 150], help="events in each store (5 150)")
    parser.add_argument("--memory-mib", type=int, default=4096, help="of each node, with its page cache (4096); 0: any")
    parser.add_argument("--uncompressed-mib", type=int, default=4096, help="the setting uncompressed-bytes (4096)")
    parser.add_argument("--seconds", type=int, default=10, help="of each workload (10)")
    parser.add_argument("--steps", nargs="+", choices=STEPS, default=list(STEPS), metavar="STEP", help=" ".join(STEPS))
    parser.add_argument("--again", action="store_true", help="repeat steps that already have a result")
    parser.add_argument("--results", type=Path, help="the JSON file of results (DIR/results.json)")
    parser.add_argument("--base-port", type=int, default=21600)
    parser.add_argument("--pause-file", type=Path, help="pause the nodes and the clock while this file exists")
    options = parser.parse_args()
    options.sizes = [millions * 1_000_000 for millions in options.millions]
    options.results = options.results or options.dir / "results.json"
    options.dir.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    results = json.loads(options.results.read_text()) if options.results.exists() else {}
    for size in options.sizes:
        run_store(options, size, results)
    report(results[str(options.sizes[0])], results[str(options.sizes[-1])])


if __name__ == "__main__":
    main()
