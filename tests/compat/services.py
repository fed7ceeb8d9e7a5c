"""A node with consumer groups, persistent subscriptions, stream metadata and events from gRPC, as a release stores it,
and a continuous backup of that node. Each group is left with work to do, which test_services.py finishes."""

from __future__ import annotations

import os
import time
from typing import Any

import grpc_cases
from contents import Filler
from nodes import annal_rpc, cluster_module, make_cluster, system_module
from reads import answer_of
from release import Release

follower_module = system_module("follower")
grpc = system_module("grpc_client")
persistent = system_module("test_kurrent_persistent")

HOUR_MS = 3_600_000
PARCELS = [{"categories": ["Parcel"]}]
GROUP_OPTIONS = ("group", "revision", "query", "key", "lease_ms", "max_attempts", "retry_ms", "max_parked", "metadata")
READS: list[tuple[str, dict[str, Any]]] = [
    *(("read_stream", {"stream": name}) for name in ("$$Described-1", "$$Unwritten-1", "Described-1", "Label-1")),
    *(("read_stream", {"stream": name}) for name in ("Grpc-1", "Grpc-2", "Capped-1", "Cut-1", "$$Cut-1")),
    *(("retention_get", {"stream": name}) for name in ("Described-1", "Capped-1")),
    *(("stream_info", {"stream": name}) for name in ("Deleted-1", "Tombstoned-1")),
]


def positions_of(batch: dict[str, Any]) -> list[int]:
    return [event[annal_rpc.POSITION] for event in batch["events"]]


def store_groups(filler: Filler) -> dict[str, Any]:
    """Returns the positions that each group has yet to handle, and those that are parked."""
    for number in range(12):
        filler.append(f"Parcel-{number % 4}", filler.event("Packed", b"%d" % number, tags=[f"van:{number % 3}"]))
    parcels = positions_of(filler.call("read_all", query=PARCELS))
    options = {"query": PARCELS, "lease_ms": HOUR_MS, "retry_ms": 0}
    filler.call("group_put", group="shipping", max_attempts=5, max_parked=7, metadata=b"\xffowner", **options)
    filler.call("group_put", group="by-van", key={"tag": "van:"}, **options)
    filler.call("group_put", group="unordered", key="none", after=parcels[3], **options)
    filler.call("group_put", group="unordered", max_attempts=0)
    filler.call("group_put", group="deleted", **options)
    filler.call("group_delete", group="deleted")

    lease = {"group": "shipping", "lease": "first"}
    filler.call("group_fetch", **lease)
    filler.append("Label-1", filler.event("Printed"), ack={**lease, "positions": [parcels[0], parcels[4]]})
    failed = [{"position": parcels[1], "reason": "no address", "park": True}, {"position": parcels[2]}]
    filler.call("group_ack", **lease, positions=[parcels[3]], failed=failed, release=True)
    lease = {"group": "by-van", "lease": "second"}
    filler.call("group_fetch", **lease)
    filler.call("group_ack", **lease, positions=parcels[::3], release=True)
    return {
        "shipping": {"open": [parcels[1], parcels[2], *parcels[5:]], "parked": [parcels[1]]},
        "by-van": {"open": sorted(set(parcels) - set(parcels[::3])), "parked": []},
        "unordered": {"open": parcels[4:], "parked": []},
    }


def store_metadata(filler: Filler) -> None:
    filler.append("Described-1", *(filler.event("Lived") for _ in range(3)))
    filler.call("metadata_put", stream="Described-1", data=b'{"owner": "first"}', expected_version=0)
    filler.call("metadata_put", stream="Described-1", data=b'{"owner": "second"}', max_count=2)
    filler.call("metadata_put", stream="Unwritten-1", data=b"\xff")


def store_subscription(filler: Filler, channel: Any) -> None:
    """Leaves revisions 0 and 2 of Job-1 acknowledged, 1 parked, and 3 and 4 undelivered."""
    filler.append("Job-1", *(filler.event("Queued", b"{}") for _ in range(3)))
    subscription = persistent.Subscription(channel, "Job-1").put(max_retry_count=7, consumer_strategy="RoundRobin")
    persistent.Subscription(channel, "$all", "of-all").put(start={"end": {}}, consumer_strategy="Pinned")
    member = subscription.join()
    first, second, third = member.take(3)
    member.nack([second], persistent.PARK)
    member.ack([first, third])

    def is_stored() -> bool:
        group = filler.call("group_get", group="kurrent/Job-1::g")
        return (group["waiting"], group["leased"], group["parked"]) == (0, 0, 1)

    wait_until(is_stored)
    member.call.cancel()
    wait_until(lambda: not subscription.info().connections)
    filler.append("Job-1", *(filler.event("Queued", b"{}") for _ in range(2)))


def wait_until(condition: Any) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {condition.__qualname__}")
        time.sleep(0.05)


def wait_backed_up(follower: Any, node: Any) -> None:
    head = node.call("ping")["head"]
    wait_until(lambda: follower.position() >= head or follower.process.poll() is not None)
    if follower.position() < head:
        raise AssertionError(follower.said())


def options_of_groups(node: Any) -> list[Any]:
    groups = node.call("group_list")["groups"]
    return [answer_of({name: group[name] for name in GROUP_OPTIONS if name in group}) for group in groups]


def write_services(release: Release, _build: str, work: str) -> None:
    """The backup gets an increment after each step, and the node is killed at the end."""
    cluster = make_cluster(work, (1,), cluster_module.SMALL_SEGMENTS)
    directory = os.path.join(work, "continuous")
    node, filler = cluster.start()[1], Filler(cluster)
    follower = follower_module.Follower(directory, cluster.url(), "--every", "100ms")
    try:
        channel = grpc.Channel.to(node)
        store_metadata(filler)
        wait_backed_up(follower, node)
        groups = store_groups(filler)
        wait_backed_up(follower, node)
        middle = filler.call("digest", position=follower.position())
        grpc_cases.store(channel)
        store_subscription(filler, channel)
        filler.append("Customer-1", filler.event("Registered", b"personal"))
        wait_backed_up(follower, node)
        filler.call("erase", stream="Customer-1", versions=[1])
        reads = [{"method": m, "params": p, "result": answer_of(filler.call(m, **p))} for m, p in READS]
        about = {"groups": groups, "options": options_of_groups(node), "reads": reads}
        last = filler.call("digest")
        wait_backed_up(follower, node)
        follower.stop()
        node.kill()
    finally:
        follower.kill()
        cluster.stop()
    points = {
        name: {key: one[key] for key in ("position", "hash")} for name, one in (("middle", middle), ("last", last))
    }
    release.write("services.json", {**about, **points})
    release.pack_cluster(cluster.folder, "services.tar.zst")
    release.pack_cluster(directory, "continuous.tar.zst")


def write_grpc(release: Release, _build: str, work: str) -> None:
    cluster = release.unpack_cluster(work, "services.tar.zst")
    try:
        cluster.start().wait_writable()
        release.write_lines("grpc.ndjson", grpc_cases.record(grpc.Channel.to(cluster[1])))
    finally:
        cluster.stop()
