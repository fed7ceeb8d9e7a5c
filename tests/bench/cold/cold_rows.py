"""The measurements of the cold-store benchmark. Each starts from a fresh copy of the image."""

import subprocess
import time
from contextlib import ExitStack
from itertools import pairwise

import page_cache
from cold_annal import Annal
from cold_postgres import Postgres
from cold_setup import Call, Options, annal_rpc
from slow_disk import Counts, Limits, stop_at_exit

Result = dict[str, float]

IN_FLIGHT, REPLAYS, CACHED_READS_PER_SECOND = 64, 4, 20
WRITERS, WRITER_IN_FLIGHT_MAX = 4, 20000
NORMAL_SECONDS, RECOVERY_SECONDS_MAX = 0.5, 60
# These new tags are scattered among the existing ones.
TAG_RULES = '[{"field": "data.orderId", "prefix": "customer:"}]'
APPENDS_BESIDE_TAGGING = 200  # per second


def limits_of(options: Options, iops: int) -> Limits:
    # FUSE and the loop device add about 0.1 ms.
    return Limits(1_000_000 * options.slowdown - 100_000, 125_000_000 // options.slowdown, iops // options.slowdown)


def latencies(calls: list[Call]) -> Result:
    times = sorted(1000 * (call.ended - call.began) for call in calls if not call.error)
    errors = [call.error for call in calls if call.error]
    if errors:
        print(f"  {len(errors)} calls failed, the last with: {errors[-1]}")
    result = {"p50_ms": times[len(times) // 2], "p99_ms": times[len(times) * 99 // 100]} if times else {}
    return result | {"failed": len(errors)}


def disk_use(counts: Counts, calls: int) -> Result:
    reads, calls = max(counts.reads, 1), max(calls, 1)
    return {
        "reads": counts.reads / calls,
        "read_kib": counts.read_bytes / 1024 / calls,
        "writes": counts.writes / calls,
        "in_flight": counts.depth_sum / reads,
        "late_ms": counts.late_ns / reads / 1e6,
    }


def measure_store(options: Options, name: str, row: str, iops: int) -> Result:
    with ExitStack() as stack:
        store = Annal(stack, options) if name == "annal" else Postgres(stack, options)
        store.drive("cached", 0, 1)()
        store.disk.limit(limits_of(options, iops))
        if row == "cached":
            replays = [store.drive("replay", options.seconds, 1) for _ in range(REPLAYS)]
            calls = store.drive(row, options.seconds, 16, CACHED_READS_PER_SECOND)()
            pages = sum(not call.error for replay in replays for call in replay())
            return latencies(calls) | disk_use(store.disk.counts(), pages)
        calls = store.drive(row, options.seconds, IN_FLIGHT)()
        began, ended = min(call.began for call in calls), max(call.ended for call in calls)
        flush = {}
        if row != "stream":
            store.flush()
            flush["flush_s"] = time.monotonic() - ended
        done = sum(not call.error for call in calls)
        rate = done / (ended - began + sum(flush.values()))
        return {"per_s": rate} | latencies(calls) | disk_use(store.disk.counts(), done) | flush


def measure_recovery(cluster: Annal, since: float) -> float:
    """Returns the time until an append is acknowledged and applied on every node within NORMAL_SECONDS."""
    while (began := time.monotonic()) < since + RECOVERY_SECONDS_MAX:
        (call,) = cluster.drive(cluster.options.overload_workload, 0, 1)()
        head = max(node.stats()["head"] for node in cluster.nodes)
        while time.monotonic() < call.began + NORMAL_SECONDS:
            if not call.error and all(node.stats()["head"] >= head for node in cluster.nodes):
                return began - since
            time.sleep(0.05)
    print(f"  the cluster has not recovered after {RECOVERY_SECONDS_MAX} s")
    return began - since


def measure_cluster(options: Options, rate: float = 0, warm_leader: bool = False) -> Result:
    """Offers three nodes this many appends per second. Without a rate, writers wait for their responses."""
    with ExitStack() as stack:
        cluster, seconds = Annal(stack, options, 3), options.overload_seconds
        for node in cluster.nodes:
            if warm_leader and node.stats()["is_leader"]:
                page_cache.load_all(node.database)
            node.disk.limit(limits_of(options, options.iops[0]))
        term = max(node.stats()["term"] for node in cluster.nodes)
        in_flight = WRITER_IN_FLIGHT_MAX if rate else IN_FLIGHT
        loads = [cluster.drive(options.overload_workload, seconds, in_flight, rate / WRITERS) for _ in range(WRITERS)]
        time.sleep(seconds)
        counts = cluster.nodes[-1].disk.counts()
        recovery = measure_recovery(cluster, time.monotonic())
        calls = [call for load in loads for call in load()]
        began = min(call.began for call in calls)
        ends = sorted(call.ended for call in calls if not call.error and call.ended < began + seconds)
        return {
            "offered": len(calls) / seconds,
            "per_s": len(ends) / seconds,
            "gap_s": max(later - earlier for earlier, later in pairwise([began, *ends, began + seconds])),
            "elections": max(node.stats()["term"] for node in cluster.nodes) - term,
            "recover_s": recovery,
            **latencies(calls),
            **disk_use(counts, len(ends)),
        }


def measure_tagging(options: Options) -> Result:
    """Appends at a steady rate during the first batches of `annal tag add`, on three cold nodes."""
    with ExitStack() as stack:
        cluster, seconds, rules = Annal(stack, options, 3), options.overload_seconds, options.dir / "rules.json"
        rules.write_text(TAG_RULES, encoding="ascii")
        command = [str(options.bin / "annal"), "--url", cluster.url, "tag", "add", str(rules), "--yes"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE)
        stop_at_exit(stack, process)
        assert process.stdout is not None
        process.stdout.readline()  # the dry run has ended
        for node in cluster.nodes:
            node.cool()
            node.disk.limit(limits_of(options, options.iops[0]))
        connection = stack.enter_context(annal_rpc.Connection(cluster.nodes[0].address))
        stream = {"stream": "$taggings", "consistency": "linearizable"}
        rate = APPENDS_BESIDE_TAGGING / options.slowdown
        calls = cluster.drive(options.overload_workload, seconds, WRITER_IN_FLIGHT_MAX, rate)()
        if process.poll():
            raise RuntimeError("annal tag add has failed")
        longest = max(call.ended - call.began for call in calls)
        print(f"  {connection.call('stream_info', stream)['version']} batches of tags")
        return {"offered": len(calls) / seconds, "max_ms": 1000 * longest} | latencies(calls)
