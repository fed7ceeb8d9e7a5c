"""Formats the results of the consumer group benchmark as Markdown."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple


class Line(NamedTuple):
    workload: str
    result: str
    title: str
    form: str
    better: str = ""  # "higher" or "lower" adds a factor to the peers' cells


LINES = (
    Line("drain", "rate", "Drain, 8 workers, batches of 100: events/s", ",.0f", "higher"),
    Line("drain", "cpu_us", "Drain: node CPU µs per event", ".1f", "lower"),
    Line("drain", "client_cpu_us", "Drain: client CPU µs per event", ".1f", "lower"),
    Line("drain", "jit_share", "Drain: CPU share of JIT compilation", ".0%"),
    Line("drain", "events", "Drain: events in the backlog", ",.0f"),
    Line("single", "rate", "One event per fetch, 64 workers: events/s", ",.0f", "higher"),
    Line("single", "cpu_us", "One event per fetch: node CPU µs per event", ".1f", "lower"),
    Line("single", "client_cpu_us", "One event per fetch: client CPU µs per event", ".1f", "lower"),
    Line("single", "jit_share", "One event per fetch: CPU share of JIT compilation", ".0%"),
    Line("single", "events", "One event per fetch: events in the backlog", ",.0f"),
    Line("output", "rate", "Append with `ack`, 64 workers: events/s", ",.0f"),
    Line("output", "ratio", "Append with `ack`: rate relative to plain appends", ".2f"),
    Line("latency", "p50_ms", "Append to worker at 1,000/s: p50 ms", ".2f", "lower"),
    Line("latency", "p99_ms", "Append to worker at 1,000/s: p99 ms", ".2f", "lower"),
    Line("parked", "p99_ms", "Parked stream with half the traffic: other streams' p99 ms", ".2f"),
    Line("parked", "ratio", "Parked stream: p99 relative to no parking", ".2f"),
    Line("failover", "resume_s", "Leader killed: seconds until deliveries resume", ".2f", "lower"),
    Line("failover", "duplicates", "Leader killed: events handled twice", ",.0f"),
    Line("idle", "ratio", "1,000 idle groups: relative append rate", ".2f"),
    Line("idle", "cpu_ratio", "1,000 idle groups: relative node CPU per append", ".2f"),
    Line("timers", "p99_ms", "1,000 timers/s: p99 lateness ms", ".1f", "lower"),
    Line("overdue", "ratio", "Backlog of due timers: drain rate relative to no delay", ".2f"),
    Line("pending", "timers", "Pending timers", ",.0f"),
    Line("pending", "mib", "Pending timers: leader memory growth, MiB", ".2f"),
    Line("pending", "append_ratio", "Pending timers: relative append rate", ".2f"),
    Line("pending", "resume_s", "Pending timers: seconds until deliveries resume after a leader is killed", ".2f"),
)
SCALING = (("mib", "leader memory growth, MiB"), ("cpu_s", "node CPU s"))

Measured = Mapping[str, Mapping[str, Any]]  # of one store, by workload


def cell(line: Line, measured: Measured, annal: Measured) -> str:
    if line.workload not in measured:
        return "–"
    value = measured[line.workload].get(line.result)
    if value is None:
        return "failed" if "problem" in measured[line.workload] else "–"
    ours = annal.get(line.workload, {}).get(line.result)
    if not line.better or measured is annal or not ours or not value:
        return format(value, line.form)
    return f"{value:{line.form}} (×{ours / value if line.better == 'higher' else value / ours:.2f})"


def row(*cells: str) -> str:
    return "| " + " | ".join(cells) + " |"


def comparison(stores: Mapping[str, Measured]) -> list[str]:
    rows = [
        row(line.title, *(cell(line, one, stores.get("annal", {})) for one in stores.values()))
        for line in LINES
        if any(line.workload in one for one in stores.values())
    ]
    return [row("Workload", *stores), "|---|" + "--:|" * len(stores), *rows, ""] if rows else []


def scaling(annal: Measured) -> list[str]:
    rows = []
    for kind in ("groups", "workers"):
        for result, title in SCALING:
            small, large = (annal.get(f"{kind}-{count}", {}).get(result) for count in (100, 1000))
            if small and large:
                rows.append(row(f"{kind.title()}: {title}", f"{small:.2f}", f"{large:.2f}", f"{large / small:.1f}"))
    return [row("annal", "100", "1,000", "Factor (linear: 10)"), "|---|--:|--:|--:|", *rows, ""] if rows else []


def problems(stores: Mapping[str, Measured]) -> list[str]:
    return [
        f"- {name}, {workload}: {results['problem']}"
        for name, measured in stores.items()
        for workload, results in measured.items()
        if "problem" in results
    ]


def markdown(run: Mapping[str, Any]) -> str:
    machine, stores = run["machine"], run["stores"]
    heading = (
        f"Measured on {run['when']} with {machine['processors']} CPUs ({machine['processor']}) and "
        f"{machine['file_system']}, in {run['seconds']:.0f} s: {'; '.join(run['versions'])}."
    )
    if run["size"] != 1:
        heading += f" The workloads had {run['size']:g} times their usual size."
    return "\n".join([heading, "", *comparison(stores), *scaling(stores.get("annal", {})), *problems(stores)]).strip()
