"""Runs `annal tag add` on three nodes beside a steady rate of appends, and then a catch-up and a restore."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "system"))

from cluster import Cluster, program
from follower import Follower
from tags import RULES, compare_restores, generate, measure

LOAD_SECONDS = 5
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def append_for_a_while(cluster, rate):
    """Returns the latency of each append in milliseconds, or None for one that has failed."""
    command = [program("bench/cold_driver"), cluster.url(), "append", "1000000", str(LOAD_SECONDS), "20000", str(rate)]
    lines = [line.split() for line in subprocess.check_output(command, text=True).splitlines()]
    return [None if error else (int(ended) - int(began)) / 1e6 for began, ended, *error in lines]


def print_latencies(when, latencies):
    times = sorted(one for one in latencies if one is not None)
    p99, failed = times[len(times) * 99 // 100], latencies.count(None)
    print(f"appends {when}: p99 {p99:.0f} ms, longest {times[-1]:.0f} ms, {failed} of {len(latencies)} failed")


def cpu_seconds(cluster):
    """Returns the user and system time that the nodes have used, in total."""
    lines = [Path(f"/proc/{node.pid()}/stat").read_text(encoding="utf-8") for node in cluster.nodes.values()]
    return sum(int(ticks) for line in lines for ticks in line.rpartition(")")[2].split()[11:13]) / TICKS_PER_SECOND


def tag_beside_appends(cluster, command, rate):
    print_latencies("before the run", append_for_a_while(cluster, rate))
    cpu_before = cpu_seconds(cluster)
    before = {node: node.memory_bytes() for node in cluster.nodes.values()}
    start, latencies, growth = time.monotonic(), [], 0
    with subprocess.Popen(command) as process:
        while process.poll() is None:
            latencies += append_for_a_while(cluster, rate)
            growth = max(growth, *(node.memory_bytes() - size for node, size in before.items()))
    if process.returncode != 0:
        sys.exit("annal tag add has failed")
    print(f"the run: at most {time.monotonic() - start:.0f} s, {growth >> 20} MiB more memory")
    print(f"the nodes' CPU time, with the appends: {cpu_seconds(cluster) - cpu_before:.0f} s")
    print("load average over 1, 5 and 15 minutes: {:.1f}, {:.1f}, {:.1f}".format(*os.getloadavg()))
    print_latencies("during the run", latencies)


def run(cluster, options):
    backup, events, rules, directory = (
        os.path.join(cluster.parent, name) for name in ("full", "events.ndjson", "rules", "follow")
    )
    annal = [program("annal"), "--url", cluster.url()]
    Path(rules).write_text(json.dumps([{**RULES[0], "types": ["SeatSold"]}]), encoding="utf-8")
    generate(events, options.events)
    measure(*annal, "import", events)
    measure(*annal, "backup", backup)
    follower = Follower(directory, cluster.url(), "--every", "5")
    try:
        tag_beside_appends(cluster, [*annal, "tag", "add", rules, "--yes"], options.rate)
        head, _ = cluster.wait_converged(3600)
        while follower.position() < head:
            if follower.process.poll() is not None:
                sys.exit(follower.said())
            time.sleep(0.2)
    finally:
        follower.kill()
    node = cluster.add(4)
    node.stop()
    shutil.rmtree(node.data)
    measure(program("annald"), "restore", backup, "--join", "--data", node.data, "--config", node.conf)
    node.restart()
    start = time.monotonic()
    measure(*annal, "cluster", "add", "4", node.peer_address, node.address)
    cluster.wait_converged(3600)
    print(f"a node that has missed the run: {time.monotonic() - start:.1f} s")
    cluster.stop()
    restores = {"restore with --tags": [backup, "--tags", rules], "restore of the run and the appends": [directory]}
    compare_restores(cluster[1], restores, 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=int, default=10_000_000, help="with 20 for each tag (default: ten million)")
    parser.add_argument("--rate", type=int, default=1000, help="appends per second (default: 1000)")
    options, cluster = parser.parse_args(), Cluster(3)
    try:
        run(cluster.start(), options)
    finally:
        cluster.close()


if __name__ == "__main__":
    main()
