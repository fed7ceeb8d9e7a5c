"""Formats the manual's results for consumer groups, timers, clients, gRPC, compression and the image."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from summary import Summary, count, markdown_table, summarize, two_digits


class Line(NamedTuple):
    title: str
    workload: str
    result: str
    sign: int  # 1: more is better; -1: less is better; 0: the stores' results are not comparable


GROUP_LINES = (
    Line("8 workers, batches of 100: events/s", "drain", "rate", 1),
    Line("64 workers, single events: events/s", "single", "rate", 1),
    Line("Append to delivery: p50 ms", "latency", "p50_ms", -1),
    Line("Append to delivery: p99 ms", "latency", "p99_ms", -1),
    Line("Leader killed to next delivery: s", "failover", "resume_s", -1),
    Line("Append rate with 1,000 idle groups, relative to none", "idle", "ratio", 1),
    Line("1,000 timers/s: p99 lateness in ms", "timers", "p99_ms", -1),
    Line("Drain rate of due timers, relative to no delay", "overdue", "ratio", 1),
    Line("Pending timers", "pending", "timers", 0),
    Line("Their memory on the leader: MiB", "pending", "mib", 0),
    Line("Append rate with them, relative to none", "pending", "append_ratio", 0),
    Line("Leader killed to next delivery, with them: s", "pending", "resume_s", 0),
)
GROUP_WORKLOADS = list(dict.fromkeys(line.workload for line in GROUP_LINES))


def group_cell(line: Line, store: Mapping[str, Any], annal: Mapping[str, Any]) -> str:
    measured = store.get(line.workload, store.get("setup", {}))
    if line.result not in measured:
        return "failed" if "problem" in measured else "–"
    value = measured[line.result]
    text = f"{value:.2f}" if abs(value) < 1.5 else two_digits(value)
    ours = annal.get(line.workload, {}).get(line.result, value)
    return f"**{text}**" if line.sign * (value - ours) > 0 else text


def groups(results: Mapping[str, Any]) -> str:
    stores = results["stores"]
    rows = [[line.title, *(group_cell(line, one, stores["annal"]) for one in stores.values())] for line in GROUP_LINES]
    compiling = max(one.get("jit_share", 0) for store in stores.values() for one in store.values())
    text = f"{markdown_table(['Workload', *stores], rows)}\n\nEach workload is measured once."
    if compiling >= 0.05:
        text += (
            f" Kafka's JVM spent up to {compiling:.0%} of its CPU time compiling, so a long-running cluster would be "
            "faster."
        )
    return text


def clients(results: Mapping[str, Any]) -> str:
    workloads = ("read", "subscription", "append")
    rows = [
        [name, *(Summary(*row[one]).text(two_digits) if one in row else "–" for one in workloads)]
        for name, row in results["clients"].items()
    ]
    return (
        markdown_table(["CPU time per event, in µs", *map(str.title, workloads)], rows)
        + f"\n\nMedians of {results['runs']} runs, with their range. {', '.join(results['versions'])}."
    )


def grpc(results: Mapping[str, Any]) -> str:
    rows = [[f"{row['workload']}: {row['protocol']}", f"{row['of_native']:.2f}"] for row in results["rows"]]
    return (
        markdown_table(["Workload", "Throughput relative to the native protocol"], rows)
        + f"\n\nMedians of {results['runs']} runs of {results['seconds']:g} s."
    )


def steady(results: Mapping[str, Any]) -> str:
    def cell(values: Iterable[float], write: Callable[[float], str]) -> str:
        summary = summarize(values)
        return summary.text(write) if summary else "–"

    rows = []
    for row in results["rows"]:
        pairs, cells = row["pairs"], [row["workload"]]
        for key, write in (("rate", count), ("cpu_us", two_digits)):
            cells.append(cell((pair["steady"][key] for pair in pairs), write))
            cells.append(cell((pair["steady"][key] / pair["plain"][key] for pair in pairs), "{:.2f}".format))
        rows.append(cells)
    kept_up = cell((pair["steady"]["kept_up"] for row in results["rows"] for pair in row["pairs"]), "{:.2f}".format)
    relative = "Relative to no compression"
    return (
        markdown_table(["Payload", "Events/s", relative, "CPU time of all nodes per event, in µs", relative], rows)
        + f"\n\nMedians of {results['runs']} pairs of runs, with their range. Each run has {count(results['events'])} "
        f"events and a `tail-bytes` of {results['tail_mib']} MiB.\nCompression processed {kept_up} times as "
        "many events as the nodes flushed, and its CPU time is scaled to the same number."
    )


def image(results: Mapping[str, Any]) -> str:
    process, start = (Summary(*results[name]).text("{:.2f}".format, " s") for name in ("process_s", "start_s"))
    return (
        f"The image has {count(results['bytes'] / 1e6)} MB. A new node accepts appends {process} after its process "
        f"starts, and {start} after `podman start`.\nMedians of {results['runs']} runs, with their range."
    )
