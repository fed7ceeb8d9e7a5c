"""Compares annal with PostgreSQL on a simulated network disk, and overloads a cluster. See README.md."""

import argparse
import json
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

from cold_rows import Result, measure_cluster, measure_store, measure_tagging
from cold_setup import BUILD, ROOT, Options

APPENDS = ["append", "append-tags", "append-ids"]
COMPARED = [*APPENDS, "stream", "cached"]
OVERLOADS = {"overload-2": 2, "overload-5": 5, "warm-leader-2": 2, "warm-leader-5": 5}
STORES = ["postgres", "annal"]
STORE_COLUMNS = "per_s ratio p50_ms p99_ms failed flush_s reads read_kib writes in_flight late_ms".split()
CLUSTER_COLUMNS = "offered per_s ratio gap_s elections recover_s p50_ms failed reads in_flight late_ms".split()
TAGGING_COLUMNS = "offered p50_ms p99_ms max_ms failed".split()


def parse_options() -> Options:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add, rows = parser.add_argument, [*COMPARED, *OVERLOADS, "tag-add"]
    add("--rows", nargs="+", choices=rows, default=rows, metavar="ROW", help="the workloads")
    add("--stores", nargs="+", choices=STORES, default=STORES, help="the stores")
    add("--iops", nargs="+", type=int, default=[3000, 16000], help="the disks; clusters use only the first")
    add("--events", type=int, default=5_000_000, help="the store's size, a multiple of 100,000")
    add("--seconds", type=float, default=4, help="the duration of a compared workload")
    add("--overload-seconds", type=float, default=15, help="the duration of an overload")
    add("--overload-workload", choices=APPENDS, default="append-ids", help="the appends of an overload")
    add("--slowdown", type=int, default=1, help="slows the disk down by this factor; results are not scaled back")
    add("--bin", type=Path, default=BUILD, help="the directory with annald and annal")
    add("--setting", action="append", default=[], metavar="NAME=VALUE", help="a setting of annald; can be repeated")
    add("--dir", type=Path, default=ROOT / "build/cold", help="keeps the images, and the last nodes' logs")
    add("--json", type=Path, default=BUILD / "bench-cold.json", help="the file for the results")
    options = parser.parse_args(namespace=Options())
    # A node reads a database of up to 256 MiB into memory.
    if options.events < 1_000_000 or options.events % 100_000:
        parser.error("--events must be a multiple of 100000, and at least 1000000")
    if not 0 < options.slowdown <= min(options.iops) or min(options.seconds, options.overload_seconds) <= 0:
        parser.error("--iops, --slowdown and the durations must be positive")
    if not (options.bin / "annald").exists():
        parser.error(f"{options.bin} has no annald")
    if not all(os.access(device, os.W_OK) for device in ("/dev/fuse", "/dev/loop-control")):
        parser.error("the simulated disk requires root, FUSE and loop devices")
    return options


def compare(options: Options) -> Iterator[tuple[str, Result]]:
    for iops in options.iops:
        for row in (row for row in options.rows if row in COMPARED):
            previous: Result = {}
            for store in (store for store in STORES if store in options.stores):
                result = measure_store(options, store, row, iops)
                if previous.get("per_s"):
                    result["ratio"] = result["per_s"] / previous["per_s"]
                yield f"{iops} {row} {store}", result
                previous = result


def overload(options: Options) -> Iterator[tuple[str, Result]]:
    rows = [row for row in options.rows if row in OVERLOADS]
    if not rows or "annal" not in options.stores:
        return
    best = measure_cluster(options)
    yield f"{options.iops[0]} best", best
    if not best["per_s"]:
        sys.exit("the cluster acknowledged nothing, so it has no best rate")
    for row in rows:
        result = measure_cluster(options, OVERLOADS[row] * best["per_s"], row.startswith("warm-leader"))
        yield f"{options.iops[0]} {row}", result | {"ratio": result["per_s"] / best["per_s"]}


def tagging(options: Options) -> Iterator[tuple[str, Result]]:
    if "tag-add" in options.rows and "annal" in options.stores:
        yield f"{options.iops[0]} tag-add", measure_tagging(options)


def cell(value: float | None) -> str:
    return "" if value is None else f"{value:.0f}" if value >= 100 or isinstance(value, int) else f"{value:.2f}"


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the disks are removed
    options.dir.mkdir(parents=True, exist_ok=True)
    results = {}
    for columns, rows in ((STORE_COLUMNS, compare), (CLUSTER_COLUMNS, overload), (TAGGING_COLUMNS, tagging)):
        for number, (name, result) in enumerate(rows(options)):
            if number == 0:
                print(f"\n{'IOPS and workload':26}", *(f"{column:>9}" for column in columns))
            print(f"{name:26}", *(f"{cell(result.get(column)):>9}" for column in columns), flush=True)
            results[name] = result
            report = json.dumps({"options": vars(options), "results": results}, indent=1, default=str)
            options.json.write_text(report + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
