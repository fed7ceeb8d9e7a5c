"""Compares the results of run.py with annal's targets. Ratios are computed within each round."""

from __future__ import annotations

from collections.abc import Iterator

from results import Results
from summary import Summary, count, markdown_table, two_digits


def line(title: str, measured: Summary | None, at_most: float | None = None, at_least: float = 0) -> list[str]:
    if measured is None:
        return []
    is_met = measured.median >= at_least if at_most is None else measured.median <= at_most
    target = f"≥ {at_least:g}" if at_most is None else f"≤ {at_most:g}"
    return [title, measured.text(count if measured.median >= 100 else two_digits), target, "yes" if is_met else "no"]


def tail(results: Results, title: str, row: str, peers: list[str]) -> list[str]:
    best = results.best(peers, row, "p99_us", more_is_better=False)
    if best is None:
        return []
    return line(f"{title} ({best})", results.ratio(("annal", row, "p99_us"), (best, row, "p99_us")), at_most=1)


def lines(results: Results) -> Iterator[list[str]]:
    for title, row, limit in (("1 in flight", "append-1", 2.5), ("Append to delivery", "deliver", 3)):
        yield line(f"{title}: p99 / p50", results.ratio(("annal", row, "p99_us"), ("annal", row, "p50_us")), limit)
        yield tail(results, f"{title}: p99 / p99 of the best store that syncs", row, results.peers(syncing=True))
    yield tail(results, "64 in flight: p99 / p99 of the best other store", "append-64", results.peers())
    for title, row, peer, factor in (
        ("256 in flight", "append-256", "nats", 3),
        ("Batches of 100", "batch-100", "kafka-sync", 1.5),
    ):
        ratio = results.ratio(("annal", row, "events_per_s"), (peer, row, "events_per_s"))
        yield line(f"{title}: throughput / throughput of {peer}", ratio, at_least=factor)
    written = results.summary("annal", "append-64", "written_bytes_per_event")
    yield line("64 in flight: bytes written per event and node", written, 750)


def markdown(results: Results) -> str:
    rows = [row for row in lines(results) if row]
    return markdown_table(["Measure of annal", "Result", "Target", "Met"], rows) if rows else ""
