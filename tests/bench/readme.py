#!/usr/bin/env python3
"""The figures of `make bench`, put where they are read: some into README.md, all into docs/reference/benchmarks.md.

Usage: readme.py FILE [PAGE]    FILE: build/release/bench.json; PAGE: all of them into this page instead

In each page they stand between two `<!-- bench -->` lines.
"""

import json
import sys
from pathlib import Path

from page import paste

# Labels by workload of `annal bench`. {ratio} is the throughput relative to the workload's baseline.
APPENDS = {
    "append-1": "256-byte appends with an expected version, 1 in flight",
    "append-16": "Appends, 16 in flight",
    "append-64": "Appends, 64 in flight",
    "append-256": "Appends, 256 in flight",
    "condition": "Appends, 64 in flight, with a condition on a tag that 1,000,000 older events have "
    "({ratio} × the rate without)",
    "idle": "Appends, 64 in flight, with 10,000 idle subscriptions on the leader ({ratio} × the rate without)",
    "backup": "Appends, 64 in flight, during a backup ({ratio} × the rate without)",
    "batch-100": "Appends in batches of 100, 16 in flight",
    "read-stream": "Reads of recently written 100-event streams, 1 in flight (reads/s)",
    "read-stream-16": "Reads of recently written 100-event streams, 16 in flight (reads/s)",
    "linearizable": "Linearizable reads on a follower, 64 in flight (reads/s)",
    "python-append-64": "Python `AsyncClient`: appends, 64 in flight",
    "python-follow": "Python `AsyncClient`: subscription",
    "typescript-append-64": "TypeScript client: appends, 64 in flight",
    "typescript-follow": "TypeScript client: subscription",
    "subscribe": "Acknowledgment to delivery on another node",
    "read-all": "Sequential read of 256-byte events from a follower",
    "read-tag": "Read of 32-byte events by a tag that 10% have ({ratio} × the unfiltered rate)",
    "read-type": "Read of 32-byte events by a type that 10% have ({ratio} × the unfiltered rate)",
}
SECONDS = {
    "failover": "Failover: leader killed to next acknowledged append ({samples} runs)",
    "restart": "Restart until caught up ({samples} runs)",
}
HEADLINES = {
    "append-1": "Appends, 1 in flight",
    "append-64": "Appends, 64 in flight",
    "batch-100": "Appends in batches of 100",
    "read-all": "Sequential read from a follower",
    "failover": "Failover: leader killed to next acknowledged append",
}
EVENTS_IN_STREAM = 100
MARK = "<!-- bench -->"


def time(ms, unit="ms"):
    value = ms / 1000 if unit == "s" else ms
    return f"{value:.2g} {unit}" if value < 100 else f"{value:.0f} {unit}"


def line(row, text, unit="ms"):
    rate = row["events_per_second"] / (EVENTS_IN_STREAM if row["row"].startswith("read-stream") else 1)
    text = text.format(ratio=f"{row.get('ratio_to_base', 0):.2f}", samples=row["samples"])
    times = [time(row[name], unit) if row["samples"] else "" for name in ("p50_ms", "p99_ms", "max_ms")]
    return f"| {text} | {f'{rate:,.0f}' if unit == 'ms' else ''} | {' | '.join(times)} |"


def table(rows, texts):
    lines = ["| Workload | Events/s | p50 latency | p99 latency | Max latency |", "|---|--:|--:|--:|--:|"]
    for name, text in texts.items():
        if name in rows:
            lines.append(line(rows[name], text, "s" if name in SECONDS else "ms"))
    return "\n".join(lines)


def written(rows):
    single, batches = (rows[name]["written_bytes_per_event_and_node"] for name in ("append-64", "batch-100"))
    return (
        f"Each node wrote {single:,.0f} bytes to disk per event when 64 appends were in flight, "
        f"and {batches:,.0f} bytes per event\nwhen events were appended in batches of 100."
    )


def provenance(results):
    """Names the commit of the build whose directory holds the results."""
    version = Path(results).with_name("version")
    build = version.read_text(encoding="utf-8").strip().partition("+")[2] if version.exists() else ""
    if not build:
        return "Measured on an unknown commit."
    return f"Measured on commit {build.replace('.changed', ' with uncommitted changes')}."


def main():
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        print(__doc__.strip())
        return 0 if sys.argv[1:] in (["-h"], ["--help"]) else 2
    with open(sys.argv[1], encoding="utf-8") as file:
        rows = {row["row"]: row for row in json.load(file)["rows"]}
    page = sys.argv[2] if len(sys.argv) == 3 else "docs/reference/benchmarks.md"
    paste(page, MARK, f"{table(rows, APPENDS | SECONDS)}\n\n{written(rows)}\n\n{provenance(sys.argv[1])}")
    if len(sys.argv) == 2:
        paste("README.md", MARK, f"{table(rows, HEADLINES)}\n\n{provenance(sys.argv[1])}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
