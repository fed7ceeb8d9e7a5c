"""What the data directories of a release hold: every kind of record that a program can have stored,
and the marks that stops, elections, changed members and dropped checkpoints leave.

The same calls with the same ids each time; only the times and the raft terms differ.
"""

from __future__ import annotations

import random
import time
from typing import Any

from nodes import PASSING, annal_rpc

SUPERSEDED = 1400  # more than a trim waits for
CONSUMERS = ("billing", "mail", "Konsument-ä")
# So little log that some of it is cut.
SETTINGS = ("log-retained-bytes=1M", "log-trailing-bytes=256K", "segment-bytes=10M", "undelete-seconds=315360000")
LONG_STREAM = "Long-" + "n" * 1015  # with the number behind it 1,024 bytes
ALL_BYTES = bytes(range(256))
CENTURY_SECONDS = 100 * 365 * 86400
LIFECYCLE_STREAMS = (
    "Truncated-1",
    "Deleted-1",
    "Undeleted-1",
    "Recreated-1",
    "Tombstoned-1",
    "Retained-1",
    "Capped-1",
)
CUSTOMERS = ("Customer-1", "Customer-2", "Customer-3")
PERSONAL = b"personal-data"


class Filler:
    """Appends with ids that are the same each time."""

    def __init__(self, cluster: Any) -> None:
        self.cluster = cluster
        self.random = random.Random("what a release stores")

    def event(self, type: str, data: bytes = b"", **more: Any) -> dict[str, Any]:
        return {"type": type, "data": data, "id": self.random.randbytes(16), **more}

    def call(self, method: str, **params: Any) -> Any:
        """On the leader, whoever that is now."""
        deadline = time.monotonic() + 60
        while True:
            try:
                return self.cluster.leader().call(method, {"timeout_ms": 10000, **params}, timeout=20)
            except PASSING:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)

    def append(self, stream: str, *events: dict[str, Any], **more: Any) -> Any:
        return self.call("append", stream=stream, events=list(events), **more)


def store_events(filler: Filler) -> None:
    event = filler.event
    order = event("OrderPlaced", b'{"total": 12}', tags=["customer:7", "land:ch"], metadata=b'{"by": "shop"}')
    filler.append("Order-1", order, expected_version="no_stream")
    filler.append("Order-1", event("OrderPaid"), event("OrderSent", b"by hand"), expected_version=1)
    filler.append("einsam", event("NoCategory", "über".encode()))
    filler.append("Bytes-1", event("Bytes", ALL_BYTES, metadata=ALL_BYTES[::-1]), event("Bytes", b"\0"))
    filler.append("Tags-1", event("Tagged", tags=[f"tag:{number}" for number in range(32)]))
    filler.append("Tags-1", event("T" * 255, b"[]", tags=["g" * 255, "grün", "a,b c"]))
    for number in range(1000, 1004):
        filler.append(LONG_STREAM + str(number), event("Named", b"1"))
    filler.append("Large-1", event("Large", b'{"text": "' + b"annal " * 50000 + b'"}'))
    filler.append("Random-1", event("Random", filler.random.randbytes(9000)))


def store_steps(filler: Filler) -> None:
    """Appends to several streams, with all that can go with one."""
    event = filler.event
    writes = [
        {"stream": "Order-2", "events": [event("OrderPlaced", b"{}", tags=["customer:8"])]},
        {"stream": "Account-8", "events": [event("Charged", b"12"), event("Charged", b"13")]},
        {"stream": "Order-2", "events": [event("OrderPaid", b"{}", tags=["customer:8"])]},
    ]
    filler.call(
        "append",
        writes=writes,
        checks=[{"stream": "Order-1", "expected_version": 3}],
        condition={"fail_if": [{"types": ["AccountClosed"], "tags": ["customer:8"]}]},
        checkpoint={"consumer": "steps", "position": 3, "epoch": 5},
    )
    for number in range(300):
        filler.append(f"Many-{number % 40}", event(f"Type{number % 7}", str(number).encode()))


def store_checkpoints(filler: Filler) -> None:
    """Many superseded ones, with events between them: when they are dropped, holes of all sizes are
    left. One at a time: each takes a block of the log, which is cut therefore."""
    with filler.cluster.leader().connect() as connection:
        for number in range(1, SUPERSEDED + 1):
            params = {"consumer": CONSUMERS[number % 3], "position": number, "epoch": number // 500}
            connection.call("checkpoint_put", params)
            if number % 90 == 0:
                between = filler.event("Between", str(number).encode())
                connection.call("append", {"stream": "Between-1", "events": [between]})
    filler.call("checkpoint_put", consumer="c" * 1024, position=1)
    filler.call("checkpoint_put", consumer="gone", position=1, epoch=3)
    filler.call("checkpoint_delete", consumer="gone")


def store_snapshots(filler: Filler) -> None:
    filler.call("snapshot_put", stream="Order-1", version=1, type="Order.v1", data=b'{"total": 12}')
    filler.call("snapshot_put", stream="Order-1", version=3, type="Order.v2", data=ALL_BYTES)
    filler.call("snapshot_put", stream="Account-8", version=1, data=b"")
    filler.call("snapshot_put", stream="Order-2", version=1, data=b"dropped")
    filler.call("snapshot_delete", stream="Order-2")


def store_lifecycles(filler: Filler) -> None:
    """Stores one stream in each lifecycle state, retention policies and a claim."""
    for stream in LIFECYCLE_STREAMS:
        events = [filler.event("Lived", b"%d" % number, tags=["life"]) for number in range(5)]
        filler.append(stream, *events)
        filler.call("snapshot_put", stream=stream, version=4, data=b"4")
    filler.call("stream_truncate", stream="Truncated-1", before=3)
    for stream in ("Deleted-1", "Undeleted-1", "Recreated-1"):
        filler.call("stream_delete", stream=stream)
    filler.call("stream_undelete", stream="Undeleted-1")
    filler.append("Recreated-1", filler.event("Lived", b"again"), expected_version="no_stream")
    filler.call("stream_tombstone", stream="Tombstoned-1")
    filler.call("retention_put", stream="Retained-1", max_count=2)
    filler.call("retention_put", category="Capped", max_count=3, max_age_s=CENTURY_SECONDS)
    filler.append("Capped-1", filler.event("Lived", b"5"))
    filler.call("claim", consumer="claimed-once", holder="worker-1", ttl_ms=600000)
    filler.call("release", consumer="claimed-once", holder="worker-1")


def store_customers(filler: Filler) -> None:
    """Stores personal data. Every part that is erased later contains PERSONAL."""
    for number, stream in enumerate(CUSTOMERS):
        secret = PERSONAL + b"-%d" % number
        tags = [secret.decode()]
        events = [filler.event("Registered", secret, metadata=secret, tags=tags) for _ in range(2)]
        filler.append(stream, *events)
        filler.call("snapshot_put", stream=stream, version=2, data=secret)
    filler.append("Partly-1", filler.event("Registered", PERSONAL, metadata=b"kept", tags=["kept"]))
    filler.append("Partly-1", filler.event("Registered", b"kept"))


def erase_before_backup(filler: Filler) -> None:
    filler.call("erase", stream="Customer-1", versions=[1, 2], reason="before the backup")


def erase_after_backup(filler: Filler) -> None:
    """Erases data that the backup still contains, so that a restore needs the erasure list."""
    head = filler.call("ping")["head"]
    filler.call("erase", query=[{"tags": [PERSONAL.decode() + "-1"]}], until=head, reason="by tag")
    filler.call("erase", stream="Partly-1", versions=[1], fields=["data"], replacement=b"replaced")
    events = filler.call("read_stream", stream="Customer-3")["events"]
    filler.call("erase", positions=[event[0] for event in events])


def store_last(filler: Filler) -> None:
    """Little: it is in the log alone, packed and not, where a node is killed behind it."""
    event = filler.event
    filler.append("Last-1", *(event("Last", str(number).encode(), tags=["last"]) for number in range(20)))
    filler.append("Last-1", event("Packed", b"again and " * 1000))
    filler.call("checkpoint_put", consumer="billing", position=2000, epoch=9)
    filler.call("snapshot_put", stream="Last-1", version=20, type="Last", data=b"20")


def replace_member(cluster: Any) -> None:
    """Node 4, first as a standby, comes for node 3."""
    new = cluster.add(4)
    filler = Filler(cluster)
    addresses = {"peer_address": new.peer_address, "client_address": new.address}
    filler.call("cluster_add", id=4, role="standby", **addresses)
    filler.call("cluster_assign", id=4, role="voter")
    filler.call("cluster_remove", id=3)
    cluster[3].stop()
    del cluster.nodes[3]


def wait_dropped(node: Any) -> None:
    """Until the superseded checkpoints are gone. A flush must have come before."""
    deadline = time.monotonic() + 60
    while True:
        found = len(node.cluster.read_all(node, system=True))
        if found < SUPERSEDED:
            return
        if time.monotonic() > deadline:
            raise annal_rpc.NoAnswer(f"node {node.number} still has {found} records")
        time.sleep(0.2)
