"""Formats several runs of `annal bench` as the table of docs/reference/benchmarks.md."""

from summary import count, markdown_table, summarize, two_digits

# Labels by workload of `annal bench`. {ratio} is the throughput relative to the workload's baseline.
APPENDS = {
    "append-1": "256-byte appends with an expected version, 1 in flight",
    "append-16": "Appends, 16 in flight",
    "append-64": "Appends, 64 in flight",
    "append-256": "Appends, 256 in flight",
    "condition": "Appends, 64 in flight, with a condition on a tag that 1,000,000 older events have: "
    "{ratio} × the rate without",
    "backup": "Appends, 64 in flight, during a backup: {ratio} × the rate without",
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
    "read-tag": "Read of 32-byte events by a tag that 10% have: {ratio} × the unfiltered rate",
    "read-type": "Read of 32-byte events by a type that 10% have: {ratio} × the unfiltered rate",
}
SECONDS = {
    "failover": "Failover: leader killed to next acknowledged append ({samples} times)",
    "restart": "Restart until caught up ({samples} times)",
}
# These have their own baseline, so their rates are not comparable with that of append-64.
RATIO_ONLY = ("condition", "backup")
# The comparison with other stores gives the rates of these, from longer runs.
COMPARED = ("append-64", "batch-100", "read-all")
EVENTS_IN_STREAM = 100


def line(name, text, runs):
    """Returns the cells of a workload, given its result in each round."""

    def summary(field, divisor=1):
        return summarize(run[field] / divisor for run in runs)

    samples = sum(run["samples"] for run in runs)
    ratio = summarize(run.get("ratio_to_base", 0) for run in runs)
    title = text.format(ratio=ratio.text("{:.2f}".format), samples=samples)
    rate = summary("events_per_second", EVENTS_IN_STREAM if name.startswith("read-stream") else 1).text(count)
    divisor, unit = (1000, " s") if name in SECONDS else (1, " ms")
    latencies = [summary(field, divisor).text(two_digits, unit) for field in ("p50_ms", "p99_ms")]
    latencies.append(two_digits(summary("max_ms", divisor).high) + unit)
    if name in COMPARED:
        rate = "[see above](#comparison-with-other-stores)"
    return [title, "" if name in SECONDS or name in RATIO_ONLY else rate, *(latencies if samples else [""] * 3)]


def runs_of(results, name):
    return [row for one in results["rounds"] for row in one["rows"] if row["row"] == name]


def table(results, texts):
    runs = {name: runs_of(results, name) for name in texts}
    rows = [line(name, text, runs[name]) for name, text in texts.items() if len(runs[name]) == len(results["rounds"])]
    return markdown_table(["Workload", "Events/s", "p50 latency", "p99 latency", "Max latency"], rows)


def written(results):
    single, batches = (
        summarize(run["written_bytes_per_event_and_node"] for run in runs_of(results, name)).text(count)
        for name in ("append-64", "batch-100")
    )
    return (
        f"Each node wrote {single} bytes to disk per event when 64 appends were in flight, "
        f"and {batches}\nbytes per event when events were appended in batches of 100."
    )


def provenance(results):
    return (
        f"Medians of {len(results['rounds'])} runs, with their range. The maximum latency is the highest of all runs."
    )


def complete(results):
    return f"{table(results, APPENDS | SECONDS)}\n\n{written(results)}\n\n{provenance(results)}"
