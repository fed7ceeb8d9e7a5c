"""Prints the peak memory of ordinary workloads on nodes that were told how little they have.

A peak is the largest process's memory that the kernel cannot reclaim, plus its socket buffers. One store serves all
workloads, and grows from one node to three. Exits with 1 if a peak exceeds the aim, or a light writer fails."""

import argparse
import contextlib
import json
import os
import random
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import idle_subscribers

clusters = import_module("cluster")
AIM_PERCENT = 78  # 400 of 512 MiB
LONG = {"timeout_ms": 600_000}
LEGEND = "peak_mib includes sockets_mib. wait_ms is the longest append of a light writer; the aim is 2,000."


def private_bytes(pid: int) -> int:
    with contextlib.suppress(OSError):
        _, resident, shared = map(int, Path(f"/proc/{pid}/statm").read_text().split()[:3])
        return (resident - shared) * os.sysconf("SC_PAGESIZE")
    return 0


def socket_bytes(port: int) -> int:
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return sum(int(queue, 16) for row in rows if row[1].endswith(f":{port:04X}") for queue in row[4].split(":"))


class Bench:
    def __init__(self, memory_mib: int, tags: int) -> None:
        self.setting, self.tags = f"memory-bytes={memory_mib}M", tags
        self.cluster = clusters.Cluster(1, [self.setting, "election-timeout-ms=3000"], patient=True).start()
        self.leader, self.directory = self.cluster[1], Path(self.cluster.parent)
        self.admin = self.leader.connect()
        self.offline: list[int] = []  # the processes of offline commands

    def annal(self, *words: object) -> None:
        command = [clusters.program("annal"), *map(str, words), "--url", self.leader.address, "--timeout", "10m"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def append(self, stream: str, events: list[dict[str, Any]]) -> None:
        self.admin.call("append", {"stream": stream, "events": events, **LONG}, 600)

    def await_flush(self) -> None:
        head = self.admin.call("stats")["head"]
        while self.admin.call("stats")["durable_position"] < head:
            time.sleep(0.2)

    @contextlib.contextmanager
    def watched(self, row: dict[str, int]) -> Iterator[None]:
        has_ended = threading.Event()

        def sample() -> None:
            while not has_ended.wait(0.05):
                ports = {node.pid(): self.cluster.base_port + node.number for node in self.cluster.running()}
                for pid in [*ports, *self.offline]:
                    sockets = socket_bytes(ports[pid]) if pid in ports else 0
                    if (used := (private_bytes(pid) + sockets) >> 20) > row["peak_mib"]:
                        row.update(peak_mib=used, sockets_mib=sockets >> 20)

        def write() -> None:
            with self.leader.connect() as connection:
                while not has_ended.wait(0.05):
                    begun = time.monotonic()
                    row["failed"] += 1
                    connection.append({"stream": "Light-1", "events": [{"type": "Ticked", "data": b""}]})
                    row["failed"] -= 1
                    row["wait_ms"] = max(row["wait_ms"], int((time.monotonic() - begun) * 1000))

        threads = [threading.Thread(target=sample), threading.Thread(target=write)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            has_ended.set()
            for thread in threads:
                thread.join()

    # ---- the workloads, in order ----

    def fill(self) -> None:
        """Sorted tags build the index of a year's events in a few seconds."""
        step = (1 << 128) // self.tags
        for first in range(0, self.tags, 16_000):
            tags = [f"customer:{uuid.UUID(int=number * step)}" for number in range(first, first + 16_000)]
            self.append(
                "Old-1", [{"type": "Old", "data": b"{}", "tags": tags[n : n + 32]} for n in range(0, 16_000, 32)]
            )
        self.await_flush()

    def import_tags(self) -> None:
        with open(self.directory / "events.ndjson", "w", encoding="ascii") as file:
            for _ in range(100_000):
                tags = [f"customer:{uuid.uuid4()}" for _ in range(2)]
                data = {"shop": str(uuid.uuid4())}
                print(
                    json.dumps({"stream": f"Order-{uuid.uuid4()}", "type": "Placed", "data": data, "tags": tags}),
                    file=file,
                )
        self.annal("import", file.name)
        self.await_flush()

    def add_tags(self) -> None:
        rules = self.directory / "rules.json"
        rules.write_text('[{"types": ["Placed"], "field": "data.shop", "prefix": "shop:"}]')
        self.annal("tag", "add", rules, "--yes")

    def add_members(self) -> None:
        for node in self.cluster.add(2), self.cluster.add(3):
            self.annal("cluster", "add", node.number, node.peer_address, node.address)

    def catch_up(self) -> None:
        self.cluster[3].stop()
        for _ in range(40):
            self.append("Small-1", [{"type": "Noted", "data": random.randbytes(1000)} for _ in range(1000)])
        for _ in range(100):
            self.append("Large-1", [{"type": "Noted", "data": random.randbytes(1_000_000)}])
        head = self.admin.call("stats")["head"]
        self.cluster[3].restart()
        while self.cluster[3].call("stats")["head"] < head:
            time.sleep(0.2)

    def back_up(self) -> None:
        self.annal("backup", self.directory / "backup.annal")

    def restore(self) -> None:
        command = [clusters.program("annald"), "restore", str(self.directory / "backup.annal")]
        command += ["--data", str(self.directory / "restored"), "--" + self.setting]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            self.offline = [process.pid]
        if process.returncode != 0:
            sys.exit(f"the restore failed with exit code {process.returncode}")

    def erase(self) -> None:
        self.annal("erase", "--type", "Placed", "--yes")
        self.await_flush()

    def compact(self) -> None:
        self.annal("compact", "--node", "1")

    def back_up_groups(self) -> None:
        for number in range(100):
            self.admin.call("group_put", {"group": f"g{number}", "query": [{"categories": ["Order"]}], "after": 0})
            self.admin.call("group_fetch", {"group": f"g{number}", "lease": "a", "limit": 10})
        time.sleep(5)

    def subscribe_slowly(self, protocol: Callable[..., Any]) -> None:
        """150 subscribers of 1 KB and 1 MB events each read up to 100 KB per second."""
        connections = [protocol(self.leader, stream) for stream in ("Small-1", "Large-1") * 75]
        for connection in connections:
            connection.setblocking(False)
        for _ in range(20):
            for connection in connections:
                with contextlib.suppress(OSError):
                    connection.recv(50_000)
            time.sleep(0.5)
        for connection in connections:
            connection.close()


WORKLOADS: dict[str, Callable[[Bench], None]] = {
    "fill": Bench.fill,
    "import": Bench.import_tags,
    "tag-add": Bench.add_tags,
    "new-members": Bench.add_members,
    "catch-up": Bench.catch_up,
    "backup": Bench.back_up,
    "restore": Bench.restore,
    "erasure": Bench.erase,
    "compaction": Bench.compact,
    "subscribers-native": lambda bench: bench.subscribe_slowly(idle_subscribers.native),
    "subscribers-http": lambda bench: bench.subscribe_slowly(idle_subscribers.http),
    "subscribers-grpc": lambda bench: bench.subscribe_slowly(idle_subscribers.grpc),
    "group-backlogs": Bench.back_up_groups,
}


def exceeds_aim(memory_mib: int, tags: int) -> bool:
    """Prints the table for one size of node."""
    bench, has_failed = Bench(memory_mib, tags), False
    print(f"\n{f'with {memory_mib} MiB':20} peak_mib sockets_mib wait_ms failed seconds", flush=True)
    try:
        for name, workload in WORKLOADS.items():
            row, begun = dict.fromkeys(["peak_mib", "sockets_mib", "wait_ms", "failed"], 0), time.monotonic()
            with bench.watched(row):
                workload(bench)
            row["seconds"] = int(time.monotonic() - begun)
            print(f"{name:20}", *(f"{value:{len(key)}}" for key, value in row.items()), flush=True)
            has_failed |= row["failed"] > 0 or row["peak_mib"] * 100 > memory_mib * AIM_PERCENT
    finally:
        bench.cluster.close()
    return has_failed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--memory-mib", type=int, nargs="+", default=[512, 1024])
    parser.add_argument("--tags", type=int, default=3_200_000, help="in the store before the import")
    options = parser.parse_args()
    print(LEGEND)
    failures = [exceeds_aim(memory_mib, options.tags) for memory_mib in options.memory_mib]
    return int(any(failures))


if __name__ == "__main__":
    sys.exit(main())
