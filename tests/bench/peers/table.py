#!/usr/bin/env python3
"""Formats the results of run.py as Markdown.

Usage: table.py [FILE]    print the tables and diagnostics (default: tests/bench/results/peers.json)
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable, Iterator
from typing import NamedTuple

from results import Results, Row
from summary import Summary, count, markdown_table, two_digits

DEFAULT = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "results", "peers.json")
HEADLINE_PEERS = {"postgres": "PostgreSQL", "nats-sync": "NATS JetStream", "kafka-sync": "Kafka"}
HEADLINE_ROWS = {
    "append-64": "Appends, 64 in flight",
    "batch-100": "Batches of 100",
    "read-all": "Reading the whole log",
}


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
    Line("history, 256 in flight: events/s", "history", "events_per_s", count, True),
    Line("history: bytes of data and indexes per event and node", "history", "data_bytes_per_event", count, False),
    Line("history: the same for older events, compressed", "history", "older_bytes_per_event", count, False),
    Line("history: bytes of all files per event and node", "history", "disk_bytes_per_event", count, False),
    Line("leader killed to next acknowledged append: p50 ms", "failover", "p50_ms", count, False),
    Line("leader killed to next acknowledged append: p99 ms", "failover", "p99_ms", count, False),
    Line("acknowledged events lost in these", "failover", "acknowledged_lost", count, None),
    Line("node CPU s per million events, 64 in flight", "append-64", "servers_cpu_s_per_million", seconds, False),
    Line("node CPU s per million events, batches", "batch-100", "servers_cpu_s_per_million", seconds, False),
    Line("client CPU s per million events, 64 in flight", "append-64", "client_cpu_s_per_million", seconds, False),
    Line("bytes written per event and node, 64 in flight", "append-64", "written_bytes_per_event", count, False),
    Line("bytes written per event and node, batches", "batch-100", "written_bytes_per_event", count, False),
]


def own_row(line: Line) -> str:
    """Returns annal's row for a line. Packed batches are compared with its plain batches."""
    return "batch-100" if line.row == "batch-100-packed" else line.row


def advantage(results: Results, line: Line, peer: str) -> Summary | None:
    """Returns how many times better annal is than the peer, computed within each round."""
    own, other = ("annal", own_row(line), line.field), (peer, line.row, line.field)
    return results.ratio(own, other) if line.more_is_better else results.ratio(other, own)


def best_cells(results: Results, line: Line, peers: list[str]) -> list[str]:
    best = results.best(peers, line.row, line.field, bool(line.more_is_better))
    if best is None or (summary := results.summary(best, line.row, line.field)) is None:
        return ["–", "–"]
    factor = advantage(results, line, best)
    text = two_digits(factor.median) if factor else "–"
    return [f"{best}: {summary.text(line.write)}", f"**{text}**" if factor and factor.median < 1 else text]


def against_the_best(results: Results) -> str:
    rows = []
    for line in LINES:
        own = results.summary("annal", own_row(line), line.field)
        was_run = any(any(results.rows(name, line.row)) for name in results.stores)
        if own and was_run and line.more_is_better is not None:
            others = best_cells(results, line, results.peers()) + best_cells(results, line, results.peers(syncing=True))
            rows.append([line.title, own.text(line.write), *others])
    return markdown_table(["Workload", "annal", "Best other store", "Factor", "Best that syncs", "Factor"], rows)


def median_cell(results: Results, line: Line, name: str) -> str:
    rows = results.rows(name, line.row)
    if "same_as" in rows[0]:
        return f"as {rows[0]['same_as']}"
    if summary := results.summary(name, line.row, line.field):
        return line.write(summary.median)
    return "failed" if any("problem" in row or line.field in row for row in rows) else "–"


def medians(results: Results) -> str:
    names = [name for name in results.stores if any(stores.get(name, {}).get("rows") for stores in results.rounds)]
    rows = [[line.title, *(median_cell(results, line, name) for name in names)] for line in LINES]
    return markdown_table(["Workload", *names], [row for row in rows if set(row[1:]) != {"–"}])


def is_headline(results: Results, line: Line, peer: str) -> bool:
    """Returns whether the long runs measure this cell, or one with which it shares its result."""
    if line.row not in HEADLINE_ROWS or line.field != "events_per_s":
        return False
    shared = (results.rows(name, line.row)[0].get("same_as") for name in HEADLINE_PEERS if name in results.stores)
    return peer in HEADLINE_PEERS or peer in shared


def factor_cell(results: Results, line: Line, peer: str) -> str:
    if is_headline(results, line, peer):
        return "long run"
    if factor := advantage(results, line, peer):
        return f"**{two_digits(factor.median)}**" if factor.median < 1 else two_digits(factor.median)
    rows = results.rows(peer, line.row) + results.rows("annal", own_row(line))
    return "failed" if any("problem" in row for row in rows) else "–"


def compared_lines() -> list[Line]:
    """Returns the lines that have a winner. Under load, the median latency only mirrors the throughput."""
    lines = [line for line in LINES if line.field != "p50_us" or line.row not in ("append-64", "append-256")]
    return [line for line in lines if line.more_is_better is not None]


def factors(results: Results) -> str:
    """Returns annal's advantage over each peer."""
    rows = [[line.title, *(factor_cell(results, line, peer) for peer in results.peers())] for line in compared_lines()]
    return markdown_table(["Workload", *results.peers()], [row for row in rows if set(row[1:]) != {"–"}])


def losses(results: Results) -> str:
    """Returns the workloads that another store wins, with each winner's factor."""
    rows = []
    for line in compared_lines():
        found = {
            peer: advantage(results, line, peer) for peer in results.peers() if not is_headline(results, line, peer)
        }
        winners = sorted((factor.median, peer) for peer, factor in found.items() if factor and factor.median < 1)
        if winners:
            rows.append([line.title, ", ".join(f"{peer} ({two_digits(factor)})" for factor, peer in winners)])
    return markdown_table(["Workload", "Stores that win"], rows)


def verdict(factor: Summary | None) -> str:
    """Returns a ratio with its range. A range that includes 1 is a tie."""
    if factor is None:
        return "failed"
    if factor.low <= 1 <= factor.high:
        return f"tie ({two_digits(factor.low)}–{two_digits(factor.high)})"
    return factor.text(two_digits, "×")


def headlines(results: Results) -> str:
    """Returns the README's table: annal's throughput, and its ratio to that of replicated stores that sync."""
    rows = []
    for line in LINES:
        if line.row in HEADLINE_ROWS and line.field == "events_per_s":
            own = results.summary("annal", line.row, line.field)
            ratios = (verdict(advantage(results, line, peer)) for peer in HEADLINE_PEERS)
            rate = own.text(lambda value: count(round(value, -3))) if own else "failed"
            rows.append([HEADLINE_ROWS[line.row], rate, *ratios])
    return (
        markdown_table(["Workload", "annal, events/s", *HEADLINE_PEERS.values()], rows)
        + f"\n\nMedians and ranges of {len(results.rounds)} rounds of {results.run['seconds_per_row']} seconds."
    )


def noise(rows: list[Row]) -> Iterator[str]:
    other = [row["other_cores"] for row in rows if "other_cores" in row]
    steal = [row["steal_cores"] for row in rows if "steal_cores" in row]
    spread = [row["spread_percent"] for row in rows if "spread_percent" in row]
    if other and spread:
        yield (
            f"other processes and kernel threads used {sum(other) / len(other):.2f} cores on average and "
            f"{max(other):.2f} at most, steal time was at most {max(steal):.2f} cores, and the five parts of a "
            f"workload differed by {sum(spread) / len(spread):.0f}% on average."
        )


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


def promises(results: Results) -> Iterator[str]:
    yield "| Store | Version | What an acknowledgment means |"
    yield "|---|---|---|"
    for name, store in results.stores.items():
        missing = f"; **left out:** {store['missing']}" if "missing" in store else ""
        if name != "annal" or missing:
            yield f"| {name} | {store['version']} | {store['promise']}{missing} |"


def conditions(results: Results) -> str:
    run, computer = results.run, results.run["machine"]
    rows = {name for store in results.stores.values() for name in store["rows"]}
    more = f", {run['failovers']} failovers" if "failover" in rows else ""
    if rows & {"read-all", "read-stream-1", "read-stream-16"}:
        more += f", {run['read_events']:,} events to read"
    text = (
        f"Measured with {computer['processors']} CPUs "
        f"({computer['processor']}), {computer['memory_gib']} GiB, Linux {computer['kernel']} and "
        f"{computer['file_system']}; {run['seconds_per_row']} s per workload{more}."
    )
    if history := run["history"]:
        text += (
            f" The history ({history['name']}) has {history['events']:,} events in {history['streams']:,} streams, "
            f"and {history['bytes'] / history['events']:.0f} bytes of JSON per event."
        )
    return text


def markdown(results: Results) -> str:
    rounds = len(results.rounds)
    legend = (
        f"Each result is the median of {rounds} interleaved rounds, with the range in parentheses. "
        if rounds > 1
        else "The results are from a single round. "
    ) + (
        "A factor is the median of annal's advantage in each round: above 1, annal is better, and below 1 (in bold), "
        "the other store is better."
    )
    parts = [f"Commit {results.run['commit']}, {results.run['when']}. {conditions(results)}", legend]
    if "annal" in results.stores and results.peers():
        parts.append(against_the_best(results))
    parts += ["The medians of all stores are:", medians(results)]
    return "\n\n".join([*parts, "\n".join(promises(results))])


def layouts(results: Results) -> str:
    plain, older = (results.summary("annal", "history", f"{name}_bytes_per_event") for name in ("data", "older"))
    if not plain or not older:
        return ""
    return (
        f" With their indexes, these events take {count(plain.median)} bytes each in annal, and "
        f"{count(older.median)} once they are compressed."
    )


def published(results: Results) -> str:
    """Returns the manual's part of the comparison: where annal loses, and what each store promises."""
    return "\n\n".join([losses(results), conditions(results) + layouts(results), "\n".join(promises(results))])


def diagnostics(results: Results) -> str:
    """Returns what helps to judge whether a run is fit to publish."""
    lines = [f"Load before the run: {results.run['machine']['load_before']:.2f}."]
    for number, stores in enumerate(results.rounds, 1):
        texts = list(noise([row for store in stores.values() for row in store["rows"].values()]))
        for name, store in stores.items():
            texts += [text for row, values in store["rows"].items() for text in troubles(name, row, values)]
        lines += [f"Round {number}: {text}" for text in texts]
    return "\n".join(lines)


def in_a_line(row: Row) -> str:
    """For those who watch."""
    names: tuple[str, ...] = ("events_per_s", "operations_per_s", "p50_us", "p99_us", "p50_ms", "p99_ms")
    names += ("servers_cpu_s_per_million", "client_cpu_s_per_million", "written_bytes_per_event")
    names += ("data_bytes_per_event", "older_bytes_per_event", "disk_bytes_per_event", "delivered", "acknowledged_lost")
    return "  ".join(f"{name} {row[name]:,.6g}" for name in names if name in row)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n", maxsplit=1)[0])
    parser.add_argument("file", nargs="?", default=DEFAULT)
    arguments = parser.parse_args()
    try:
        with open(arguments.file, encoding="utf-8") as file:
            results = Results(json.load(file))
    except OSError as problem:
        sys.exit(f"table.py: {problem}")
    print(markdown(results), diagnostics(results), sep="\n\n")


if __name__ == "__main__":
    main()
