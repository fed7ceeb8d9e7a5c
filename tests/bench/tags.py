"""Compares a restore that adds tags with a plain one, and times each step of the outage."""

import argparse
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "system"))

from cluster import Cluster, program

RULES = [{"field": "data.customer.id", "prefix": "customer:"}]
LINE = (
    '{"stream":"Order-%d","type":"SeatSold","tags":["show:%d"],"metadata":{"correlation":"%032x"},'
    '"data":{"seat":"K%d","price":25,"currency":"EUR","customer":{"name":"%016x","id":%d}}}\n'
)


def generate(path, count):
    """Writes sales with five events per stream, and twenty per customer on average."""
    draw = random.Random(1).getrandbits
    with open(path, "w", encoding="utf-8") as file:
        for number in range(count):
            file.write(LINE % (number // 5, number // 1000, draw(128), draw(9), draw(64), draw(40) % (count // 20 + 1)))


def measure(*command):
    """Returns the elapsed seconds, the CPU seconds, and the peak memory in MiB without mapped files."""
    start, peak_kib = time.monotonic(), 0
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while (ended := os.wait4(process.pid, os.WNOHANG))[0] == 0:
            lines = Path(f"/proc/{process.pid}/status").read_text(encoding="utf-8").splitlines()
            peak_kib = max([peak_kib, *(int(line.split()[1]) for line in lines if line.startswith("RssAnon"))])
            time.sleep(0.01)
    if ended[1] != 0:
        sys.exit(f"{' '.join(command)} has failed")
    return time.monotonic() - start, ended[2].ru_utime + ended[2].ru_stime, peak_kib / 1024


def compare_restores(node, restores, rounds):
    """Takes the arguments of each restore by its name. Leaves the node with the result of the last."""
    results = {name: [] for name in restores}
    for number in range(rounds):
        print(f"restoring, round {number + 1} of {rounds}", flush=True)
        for name, arguments in restores.items():
            shutil.rmtree(node.data)
            command = [program("annald"), "restore", *arguments, "--data", node.data, "--config", node.conf]
            results[name].append(measure(*command))
    for name, runs in results.items():
        print("{}: {:.2f} s, {:.2f} s of CPU time, {:.0f} MiB".format(name, *map(statistics.median, zip(*runs))))


def run(cluster, options):
    backup, events, rules = (os.path.join(cluster.parent, name) for name in ("backup", "events.ndjson", "rules.json"))
    annal, first = [program("annal"), "--url", cluster.url()], cluster[1]
    Path(rules).write_text(json.dumps(RULES), encoding="utf-8")
    if not options.history:
        print(f"generating {options.events} events", flush=True)
        generate(events, options.events)
    subprocess.run([*annal, "import", options.history or events], check=True)
    print(f"backup: {measure(*annal, 'backup', backup)[0]:.2f} s")
    first.stop()
    restores = {"plain restore": [backup], "restore with --tags": [backup, "--tags", options.rules or rules]}
    compare_restores(first, restores, options.rounds)
    start = time.monotonic()
    first.restart()
    for node in map(cluster.add, (2, 3)):
        measure(*annal, "cluster", "add", str(node.number), node.peer_address, node.address)
    cluster.wait_converged(3600)
    print(f"start, and catch-up of two nodes: {time.monotonic() - start:.2f} s")
    measure(*annal, "backup", f"{backup}.tagged")
    cluster.stop()
    compare_restores(first, {"plain restore of the tagged events": [f"{backup}.tagged"]}, options.rounds)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=int, default=10_000_000, help="to generate (default: ten million)")
    parser.add_argument("--history", help="a file to import instead")
    parser.add_argument("--rules", help="the rules file for that history")
    parser.add_argument("--rounds", type=int, default=1, help="of both restores, whose medians are shown")
    options, cluster = parser.parse_args(), Cluster(1)
    try:
        run(cluster.start(), options)
    finally:
        cluster.close()


if __name__ == "__main__":
    main()
