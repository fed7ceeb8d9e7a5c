"""Measures the CPU time of each feature through each interface, at a usual size and at ten times that size.

Every interface must report the same number of units for a job. A job is flagged if its cost per unit more than doubles
with the size, or if it costs the node more than it costs PostgreSQL's server.
"""

import argparse
import fnmatch
import os
import signal
import sys
from pathlib import Path

from catalog import JOBS, Job
from meter import INTERFACES, Cost
from page import paste
from stores import ROOT, Stores, real_events
from summary import markdown_table, two_digits

GROWTH_MAX = 2
LAG_MAX_S = 1
type Costs = dict[str, dict[str, list[Cost]]]  # by job and interface, one for each size


def measure(jobs: list[Job], sizes: list[int]) -> Costs:
    events = real_events(os.environ.get("HISTORY", ""))
    costs: Costs = {job.name: {} for job in jobs}
    for size in sizes:
        print(f"Importing {size * len(events):,} events", file=sys.stderr)
        with Stores(events, size) as stores:
            for job in jobs:
                units = {}
                for interface in job.interfaces:
                    cost = job.run(stores, interface)
                    costs[job.name].setdefault(interface, []).append(cost)
                    units[interface] = cost.units
                    print(f"  {job.name:<24}{interface:<12}{cost.units:>10,} × {cell([cost])} µs", file=sys.stderr)
                if len(set(units.values())) != 1 or not all(units.values()):
                    sys.exit(f"{job.name}: the interfaces must report the same, positive number of units: {units}")
    return costs


def grows(costs: list[Cost]) -> bool:
    return costs[-1].total_us > GROWTH_MAX * costs[0].total_us


def cell(costs: list[Cost]) -> str:
    return f"{two_digits(costs[-1].server_us)} + {two_digits(costs[-1].client_us)}" + " ↑" * grows(costs)


def table(jobs: list[Job], costs: Costs) -> str:
    rows = [
        [job.title, *(cell(costs[job.name][one]) if one in job.interfaces else "–" for one in INTERFACES)]
        for job in jobs
    ]
    return markdown_table(["CPU time in µs: server + client", *INTERFACES], rows)


def findings(costs: Costs) -> list[str]:
    found = []
    for name, row in costs.items():
        for interface, some in row.items():
            first, last = some[0], some[-1]
            if grows(some):
                found.append(f"{name}, {interface}: a unit costs {last.total_us / first.total_us:.1f} times as much")
            if last.lag_s > LAG_MAX_S:
                found.append(f"{name}, {interface}: the consumer lags by {last.lag_s:.1f} s")
            if "PostgreSQL" in row and (ratio := last.server_us / row["PostgreSQL"][-1].server_us) > 1:
                found.append(f"{name}, {interface}: the node takes {ratio:.1f} times PostgreSQL's time")
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", help=f"patterns for these jobs: {', '.join(job.name for job in JOBS)}")
    parser.add_argument("--sizes", type=int, nargs="+", default=[1, 10], help="copies of the history (default: 1 10)")
    parser.add_argument("--publish", action="store_true", help="write the table into the manual")
    given = parser.parse_args()
    jobs = [job for job in JOBS if any(fnmatch.fnmatchcase(job.name, one) for one in given.jobs or ["*"])]
    if not jobs:
        parser.error("no job matches; --help lists them")
    if given.publish and (given.jobs or given.sizes != [1, 10]):
        parser.error("--publish requires all jobs and the default sizes")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    costs = measure(jobs, sorted(given.sizes))
    print(table(jobs, costs), "", *findings(costs), sep="\n")
    if given.publish:
        paste(str(Path(ROOT, "docs/reference/benchmarks.md")), "<!-- features -->", table(jobs, costs))


if __name__ == "__main__":
    main()
