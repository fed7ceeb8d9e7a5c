"""Measures KurrentDB's gRPC API beside the native protocol, in alternating runs on one cluster of three nodes.

Both load generators are C programs with the same workload (see peers/README.md). The last column shows how many cores
the generator used: near 1.0, it was the bottleneck.
"""

import argparse
import itertools
import json
import os
import statistics
import subprocess
import sys

from three_nodes import PATIENT, Cluster, measure, program

STREAMS = 10_000
EVENTS_PER_STREAM = 30
NATIVE = ("annal",)
APPEND = ("--row", "append", "--in-flight", "64", "--settle", "1", "--warm-up", "0.5")
READ = ("--row", "read-all", "--expect", str(STREAMS * EVENTS_PER_STREAM))
# The reads come first, while the store has a known size.
WORKLOADS = (
    ("Catch-up read", READ, {"native": NATIVE, "gRPC Read": ("annal_grpc",)}),
    (
        "Appends, 64 in flight",
        APPEND,
        {"native": NATIVE, "gRPC Append": ("annal_grpc",), "gRPC BatchAppend": ("annal_grpc", "--mode", "batch")},
    ),
)
first_streams = itertools.count(0, STREAMS)


def run(cluster: Cluster, store: str, *options: str) -> dict[str, float]:
    """Runs a load generator on streams of its own, and returns its report."""
    generator = os.path.join(os.path.dirname(program("annald")), "bench", "peers", f"bench-{store}")
    servers = ",".join(node.address for node in [cluster.leader(), *cluster.followers()])
    streams = ["--first-stream", str(next(first_streams)), "--streams", str(STREAMS)]
    report = json.loads(subprocess.check_output([generator, "--servers", servers, *streams, *options]))
    if report["conflicts"] or report["failures"] or report["expired"]:
        sys.exit(f"operations failed: {report}")
    return report


def compare(cluster: Cluster, seconds: float, rounds: int, path: str | None) -> None:
    rows = []
    run(cluster, *NATIVE, "--row", "fill", "--batch", str(EVENTS_PER_STREAM), "--in-flight", "16")
    cluster.wait_converged()
    print(f"\n{'workload':<23}{'protocol':<18}{'events/s':>11}{'of native':>11}{'generator cores':>17}")
    for workload, options, protocols in WORKLOADS:
        reports: dict[str, list[dict[str, float]]] = {name: [] for name in protocols}
        for _ in range(rounds):
            for name, generator in protocols.items():
                reports[name].append(run(cluster, *generator, *options, "--seconds", str(seconds)))
        rates = {name: statistics.median(one["events_per_s"] for one in some) for name, some in reports.items()}
        for name, rate in rates.items():
            cores = statistics.median(one["client_cores"] for one in reports[name])
            print(f"{workload:<23}{name:<18}{rate:>11,.0f}{rate / rates['native']:>11.2f}{cores:>17.2f}", flush=True)
            if name != "native":
                rows.append({"workload": workload, "protocol": name, "rate": rate, "of_native": rate / rates["native"]})
    if path:
        with open(path, "w", encoding="utf-8") as file:
            json.dump({"runs": rounds, "seconds": seconds, "rows": rows}, file)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=2, help="duration of each run (default 2)")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each row; the median counts (default 3)")
    parser.add_argument("--dir", help="parent directory of the cluster (default TMPDIR)")
    parser.add_argument("--json", help="file for the results")
    given = parser.parse_args()
    measure("grpc", given.dir, lambda cluster: compare(cluster, given.seconds, given.rounds, given.json), (PATIENT,))
