#!/usr/bin/env python3
"""The figures of `make bench`, put where they are read: some into README.md, all into docs/reference/benchmarks.md.

Usage: readme.py FILE [PAGE]    FILE: build/release/bench.json; PAGE: all of them into this page instead

In each page they stand between two `<!-- bench -->` lines.
"""

import json
import sys

from page import paste

# row of `annal bench` -> what it is called, with the ratio to what it is compared with
APPENDS = {
    "append-1": "appends of 256 bytes, exact version, 1 in flight",
    "append-16": "16 in flight",
    "append-64": "64 in flight",
    "append-256": "256 in flight",
    "condition": "64 in flight, each on condition that no newer event has a tag that 1,000,000 older ones have "
    "({ratio} of the rate without a condition)",
    "idle": "64 in flight, while 10,000 subscriptions are idle on the leader ({ratio} of the rate without them)",
    "backup": "64 in flight, while a backup is made ({ratio} of the rate without)",
    "batch-100": "batches of 100 events, 16 in flight: events",
    "read-stream": "reading streams of 100 events that were just written, one after the other",
    "read-stream-16": "the same, 16 in flight",
    "linearizable": "linearizable reads on a follower, 64 in flight",
    "python-append-64": "the Python client (`AsyncClient`), 64 in flight",
    "python-follow": "the same client: events followed",
    "typescript-append-64": "the TypeScript client, 64 in flight",
    "typescript-follow": "the same client: events followed",
    "subscribe": "acknowledged to delivered on another node",
    "read-all": "reading all events, of 256 bytes, from a follower",
    "read-tag": "reading, of events of 32 bytes, only those with a tag that every tenth has "
    "({ratio} of the rate of reading all of them)",
    "read-type": "the same by a type that every tenth has ({ratio})",
}
SECONDS = {
    "failover": "leader killed to the next acknowledged append, {samples} times",
    "restart": "restart until caught up, {samples} times",
}
HEADLINES = {
    "append-1": "appends, 1 in flight",
    "append-64": "appends, 64 in flight",
    "batch-100": "events in batches of 100",
    "read-all": "events read from a follower",
    "failover": "leader killed to next acknowledged append",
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
    lines = ["| work | a second | p50 | p99 | max |", "|---|--:|--:|--:|--:|"]
    for name, text in texts.items():
        if name in rows:
            lines.append(line(rows[name], text, "s" if name in SECONDS else "ms"))
    return "\n".join(lines)


def written(rows):
    single, batches = (rows[name]["written_bytes_per_event_and_node"] for name in ("append-64", "batch-100"))
    return f"Nodes wrote {single:,.0f} bytes for each event at 64 in flight, {batches:,.0f} in batches."


def main():
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        print(__doc__.strip())
        return 0 if sys.argv[1:] in (["-h"], ["--help"]) else 2
    with open(sys.argv[1], encoding="utf-8") as file:
        rows = {row["row"]: row for row in json.load(file)["rows"]}
    page = sys.argv[2] if len(sys.argv) == 3 else "docs/reference/benchmarks.md"
    paste(page, MARK, f"{table(rows, APPENDS | SECONDS)}\n\n{written(rows)}")
    if len(sys.argv) == 2:
        paste("README.md", MARK, table(rows, HEADLINES))
    return 0


if __name__ == "__main__":
    sys.exit(main())
