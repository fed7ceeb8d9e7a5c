"""Measures the CPU time that client libraries spend per event, beside PostgreSQL's drivers on the same events.

Each measurement is a new process, which reports its user and system time after a warm-up. The clients take turns in
each round. Every reader parses each event's data and adds up a field, and the sum is checked.
"""

import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
from importlib.metadata import version
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path[:0] = [str(HERE.parent), str(ROOT / "tests" / "frameworks"), str(ROOT / "client" / "python")]

import features  # noqa: E402
import psycopg  # noqa: E402
from server import Server  # noqa: E402

import annal.testing  # noqa: E402

PYTHON, NODE = [sys.executable, HERE / "worker.py"], ["node", ROOT / "tests/clients/typescript/bench-cpu.js"]
GO = [ROOT / "build/go/bench"]
CLIENTS = {
    "Python, dicts": [*PYTHON, "dicts"],
    "Python, dataclasses": [*PYTHON, "dataclasses"],
    "Python, pydantic": [*PYTHON, "pydantic"],
    "psycopg, dicts": [*PYTHON, "postgres"],
    "TypeScript": [*NODE, "annal"],
    "node-postgres": [*NODE, "postgres"],
    "Go": [*GO, "annal"],
    "pgx": [*GO, "postgres"],
}
TABLE = """CREATE TABLE events (position bigserial PRIMARY KEY, version bigint, created timestamptz DEFAULT now(),
           id uuid, stream text, type text, data jsonb, metadata jsonb, tags text[])"""
BATCH = 100


def order(number):
    return {
        "order_id": f"order-{number:08}",
        "placed_at": f"2026-03-01T12:{number % 60:02}:00+00:00",
        "customer": {"name": f"Customer {number}", "country": "DE"},
        "lines": [{"sku": f"SKU-{number + line:06}", "quantity": line, "cents": 1250} for line in (1, 2)],
        "total": 3750 + number,
    }


def run(client, workload, url, path, events, python_path):
    """Returns the CPU time per event, in microseconds."""
    modules = os.pathsep.join(str(ROOT / "build" / "typescript" / one / "node_modules") for one in ("user", "drivers"))
    environment = os.environ | {"NODE_PATH": modules, "PYTHONPATH": python_path}
    report = json.loads(subprocess.check_output([*client, workload, url, path, str(events)], env=environment))
    expected = events if workload == "append" else events // BATCH * sum(order(n)["total"] for n in range(BATCH))
    if report["result"] != expected:
        sys.exit(f"{client[-1]} {workload}: the result is {report['result']}, expected {expected}")
    return report["seconds"] / events * 1e6


def measure(events, rounds, before):
    current = str(ROOT / "client" / "python")
    clients = {}
    for name, client in CLIENTS.items():
        clients[name] = (client, current)
        if before and name.startswith("Python"):
            clients[f"{name} (before)"] = (client, os.path.join(before, "client", "python"))
    samples = {name: {} for name in clients}
    with annal.testing.node() as node, contextlib.closing(Server()) as server, tempfile.NamedTemporaryFile("w") as file:
        json.dump([order(number) for number in range(BATCH)], file)
        file.flush()
        node, database = f"{node}?timeout_ms=60000", server.create("bench")
        with psycopg.connect(database) as connection:
            connection.execute(TABLE)
        for name, url in (("dicts", node), ("postgres", database)):
            run([*PYTHON, name], "append", url, file.name, events, current)
        for workload, count in (("read", events), ("subscription", events), ("append", events // 5)):
            for number in range(rounds):
                print(f"{workload}: round {number + 1} of {rounds}", file=sys.stderr)
                for name, (client, source) in clients.items():
                    url = database if client[-1] == "postgres" else node
                    if (url, workload) != (database, "subscription"):
                        sample = run(client, workload, url, file.name, count, source)
                        samples[name].setdefault(workload, []).append(sample)
    return {
        name: {
            workload: [round(pick(some), 2) for pick in (statistics.median, min, max)] for workload, some in row.items()
        }
        for name, row in samples.items()
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=int, default=30_000, help="to read; a fifth is appended (default 30000)")
    parser.add_argument("--rounds", type=int, default=5, help="the median counts (default 5)")
    parser.add_argument("--before", help="another checkout, whose Python client is measured too")
    parser.add_argument("--json", type=Path, help="file for the results")
    given = parser.parse_args()
    if given.rounds < 1 or given.events < 1 or given.events % 5000:
        parser.error("--rounds must be positive, and --events a positive multiple of 5000")
    node = subprocess.check_output(["node", "--version"], text=True).strip("v\n")
    versions = [f"Python {sys.version.split()[0]}", *(f"{name} {version(name)}" for name in ("pydantic", "psycopg"))]
    results = {"runs": given.rounds, "events": given.events, "versions": [*versions, f"Node.js {node}"]}
    built = GO[0].read_bytes()  # a Go program contains the versions that it was built with
    go, pgx = (re.search(pattern, built)[1].decode() for pattern in (rb"go(1\.\d+\.\d+)", rb"/pgx/v5\tv(\S+)"))
    results["versions"] += [f"Go {go}", f"pgx {pgx}"]
    results["clients"] = measure(given.events, given.rounds, given.before)
    print(features.clients(results))
    if given.json:
        given.json.write_text(json.dumps(results), encoding="utf-8")


if __name__ == "__main__":
    main()
