#!/usr/bin/env python3
"""Formats the results of run.py as Markdown.

Usage: table.py [FILE]               print them, with diagnostics   (default: tests/bench/results/peers.json)
       table.py --paste PAGE [FILE]  write them between the two `<!-- peers -->` lines of PAGE; print the diagnostics

Each result of another store is followed by annal's advantage as a factor: above 1, annal is better.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from page import paste  # noqa: E402

DEFAULT = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "results", "peers.json")
Row = dict[str, Any]


def count(value: float) -> str:
    return f"{value:,.0f}"


def milliseconds(value: float) -> str:
    return f"{value / 1e3:.2f}" if value < 1e5 else f"{value / 1e3:.0f}"


def seconds(value: float) -> str:
    return f"{value:.1f}"


class Line(NamedTuple):
    title: str
    row: str
    field: str
    write: Callable[[float], str]
    more_is_better: bool | None


LINES = [
    Line("append, 1 in flight: p50 ms", "append-1", "p50_us", milliseconds, False),
    Line("append, 1 in flight: p99 ms", "append-1", "p99_us", milliseconds, False),
    Line("append, 16 in flight: events/s", "append-16", "events_per_s", count, True),
    Line("append, 64 in flight: events/s", "append-64", "events_per_s", count, True),
    Line("append, 64 in flight: p50 ms", "append-64", "p50_us", milliseconds, False),
    Line("append, 64 in flight: p99 ms", "append-64", "p99_us", milliseconds, False),
    Line("append, 256 in flight: events/s", "append-256", "events_per_s", count, True),
    Line("append, 256 in flight: p50 ms", "append-256", "p50_us", milliseconds, False),
    Line("append, 256 in flight: p99 ms", "append-256", "p99_us", milliseconds, False),
    Line("1 KiB, 64 in flight: events/s", "append-1k", "events_per_s", count, True),
    Line("4 KiB, 64 in flight: events/s", "append-4k", "events_per_s", count, True),
    Line("batches of 100: events/s", "batch-100", "events_per_s", count, True),
    Line("batches of 100 packed into one message: events/s", "batch-100-packed", "events_per_s", count, True),
    Line("catch-up read of everything: events/s", "read-all", "events_per_s", count, True),
    Line("100-event streams, 1 in flight: reads/s", "read-stream-1", "operations_per_s", count, True),
    Line("100-event streams, 16 in flight: reads/s", "read-stream-16", "operations_per_s", count, True),
    Line("append to delivery on another node, 1,000/s: p50 ms", "deliver", "p50_us", milliseconds, False),
    Line("append to delivery on another node, 1,000/s: p99 ms", "deliver", "p99_us", milliseconds, False),
    Line("leader killed to next acknowledged append: p50 ms", "failover", "p50_ms", count, False),
    Line("leader killed to next acknowledged append: p99 ms", "failover", "p99_ms", count, False),
    Line("acknowledged events lost in these", "failover", "acknowledged_lost", count, None),
    Line("node CPU s per million events, 64 in flight", "append-64", "servers_cpu_s_per_million", seconds, False),
    Line("node CPU s per million events, batches", "batch-100", "servers_cpu_s_per_million", seconds, False),
    Line("client CPU s per million events, 64 in flight", "append-64", "client_cpu_s_per_million", seconds, False),
    Line("bytes written per event and node, 64 in flight", "append-64", "written_bytes_per_event", count, False),
    Line("bytes written per event and node, batches", "batch-100", "written_bytes_per_event", count, False),
]
MARK = "<!-- peers -->"


def value_of(store: Row, row: str, field: str) -> float | None:
    value: float | None = store["rows"].get(row, {}).get(field)
    if value is not None and field == "written_bytes_per_event":
        value /= store.get("nodes", 3)
    return value


def reference(results: Row, line: Line) -> float | None:
    """annal's own figure; packed batches compare with its plain ones."""
    for store in results["stores"]:
        if store["name"] == "annal":
            return value_of(store, "batch-100" if line.row == "batch-100-packed" else line.row, line.field)
    return None


def cell(store: Row, line: Line, own: float | None) -> str:
    entry = store["rows"].get(line.row, {})
    if "problem" in entry:
        return "failed"
    if "same_as" in entry:
        return f"as {entry['same_as']}"
    value = value_of(store, line.row, line.field)
    if value is None:
        return "–"
    text = line.write(value)
    times = ratio(line, own, value) if store["name"] != "annal" else ""
    return f"{text} ({times})" if times else text


def ratio(line: Line, own: float | None, value: float | None) -> str:
    """How many times better annal's own value is."""
    if line.more_is_better is None or not own or not value:
        return ""
    times = own / value if line.more_is_better else value / own
    return f"×{times:.2g}" if times < 10 else f"×{times:,.0f}"


def table_lines(results: Row) -> Iterator[str]:
    shown = [store for store in results["stores"] if store["rows"]]
    yield "| Workload | " + " | ".join(store["name"] for store in shown) + " |"
    yield "|---|" + "--:|" * len(shown)
    for line in LINES:
        own = reference(results, line)
        cells = [cell(store, line, own) for store in shown]
        if any(text != "–" for text in cells):
            yield f"| {line.title} | " + " | ".join(cells) + " |"


def noise(results: Row) -> Iterator[str]:
    """How busy the machine was with other things, in cores, over all rows; and how steady."""
    rows = [row for store in results["stores"] for row in store["rows"].values()]
    other = [row["other_cores"] for row in rows if "other_cores" in row]
    steal = [row["steal_cores"] for row in rows if "steal_cores" in row]
    spread = [row["spread_percent"] for row in rows if "spread_percent" in row]
    if other and spread:
        yield (
            f"Noise: others and the kernel's own threads used {max(other):.2f} cores at most, "
            f"{sum(other) / len(other):.2f} on average; stolen {max(steal):.2f} at most; the five "
            f"parts of a row differed by {sum(spread) / len(spread):.0f} % on average, by "
            f"{max(spread):.0f} % at most."
        )
    again = results.get("again", {}).get("append-64", {}).get("events_per_s")
    if again:
        yield f"annal once more, after all others: {again:,.0f} events/s at 64 in flight."


def behind(results: Row) -> Iterator[str]:
    """Rows in which another store is better, with how many times better annal is."""
    for line in LINES:
        own = reference(results, line)
        better = []
        for store in results["stores"]:
            times = ratio(line, own, value_of(store, line.row, line.field))
            if store["name"] != "annal" and times and float(times[1:].replace(",", "")) < 1:
                better.append(f"{store['name']} {times}")
        if better:
            yield f"- {line.title.partition(': ')[0]}{measured(line)}: {', '.join(better)}"


def measured(line: Line) -> str:
    """The quantile, if it is one."""
    _, _, what = line.title.partition(": ")
    return f", {what.removesuffix(' ms')}" if what.startswith("p") else ""


def troubles(store: str, name: str, row: Row) -> Iterator[str]:
    """What did not go as it should, in words."""
    if "problem" in row:
        yield f"{store}, {name}: failed: {row['problem']}"
        return
    texts = [
        f"{row[field]:,.0f} {what}"
        for field, what in (
            ("failures", "appends failed"),
            ("conflicts", "conflicted"),
            ("late", "did not begin, as too many were on their way"),
        )
        if row.get(field)
    ]
    if row.get("sent") and row.get("delivered", 0) < row["sent"]:
        texts.append(f"{row['delivered']:,.0f} of {row['sent']:,.0f} were delivered")
    if texts:
        complaint = f": {row['complaint']}" if row.get("complaint") else ""
        yield f"{store}, {name}: {', '.join(texts)}{complaint}"


def promises(results: Row) -> Iterator[str]:
    yield "| Store | Version | What an acknowledgment means |"
    yield "|---|---|---|"
    for store in results["stores"]:
        missing = f"; **left out:** {store['missing']}" if "missing" in store else ""
        yield f"| {store['name']} | {store['version']} | {store['promise']}{missing} |"


def markdown(results: Row) -> str:
    computer = results["machine"]
    rows = {name for store in results["stores"] for name in store["rows"]}
    more = f", {results['failovers']} failovers" if "failover" in rows else ""
    if rows & {"read-all", "read-stream-1", "read-stream-16"}:
        more += f", {results['read_events']:,} events to read"
    head = (
        f"Measured on {results['when']} with {computer['processors']} CPUs ({computer['processor']}), "
        f"{computer['memory_gib']} GiB, Linux {computer['kernel']} and {computer['file_system']}; "
        f"{results['seconds_per_row']} s per workload{more}."
    )
    parts = [head, "\n".join(table_lines(results))]
    if others := "\n".join(behind(results)):
        parts.append(f"Other stores are ahead of annal in these workloads:\n\n{others}")
    return "\n\n".join([*parts, "\n".join(promises(results))])


def diagnostics(results: Row) -> str:
    """Returns what helps to judge whether a run is fit to publish."""
    parts = [f"Load before the run: {results['machine']['load_before']:.2f}.", *noise(results)]
    for store in results["stores"]:
        for name, row in store["rows"].items():
            parts += troubles(store["name"], name, row)
    return "\n\n".join(parts)


def in_a_line(row: Row) -> str:
    """For those who watch."""
    names: tuple[str, ...] = ("events_per_s", "operations_per_s", "p50_us", "p99_us", "p50_ms", "p99_ms")
    names += ("servers_cpu_s_per_million", "client_cpu_s_per_million", "written_bytes_per_event")
    names += ("delivered", "acknowledged_lost")
    return "  ".join(f"{name} {row[name]:,.5g}" for name in names if name in row)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n", maxsplit=1)[0])
    parser.add_argument("--paste", metavar="PAGE")
    parser.add_argument("file", nargs="?", default=DEFAULT)
    arguments = parser.parse_args()
    try:
        with open(arguments.file, encoding="utf-8") as file:
            results = json.load(file)
    except OSError as problem:
        sys.exit(f"table.py: {problem}: `make bench-peers` writes it")
    if arguments.paste:
        paste(arguments.paste, MARK, markdown(results))
    else:
        print(markdown(results), end="\n\n")
    print(diagnostics(results))


if __name__ == "__main__":
    main()
