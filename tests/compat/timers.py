"""A node with timers and compressed records, as a release stores it, and its uploaded continuous backup."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Any

from contents import CENTURY_SECONDS, Filler
from nodes import cluster_module, make_cluster
from reads import answer_of
from release import Release
from services import HOUR_MS, follower_module, positions_of, wait_backed_up, wait_until

HOLDS = [{"categories": ["Hold"]}]
DELAYS_MS = {"due": 1000, "pending": CENTURY_SECONDS * 100}  # the latter is ten years
UPLOAD = '#!/bin/sh\ncd "$(dirname "$0")" && cp "$1" part$$ && mv part$$ "remote/${1##*/}" && echo "${1##*/}" >>calls\n'


def start_upload(directory: str, url: str) -> Any:
    """Starts a continuous backup in `directory`/local, whose program copies each file to `directory`/remote."""
    options = ("--every", "100ms", "--upload", os.path.join(directory, "upload"))
    return follower_module.Follower(os.path.join(directory, "local"), url, *options)


def store_timers(filler: Filler) -> dict[str, Any]:
    """Returns the positions that each group has yet to handle. One timer has fired already."""
    for number in range(4):
        filler.append(f"Hold-{number}", filler.event("Held", b"%d" % number))
    holds = positions_of(filler.call("read_all", query=HOLDS))
    for group, delay_ms in DELAYS_MS.items():
        filler.call("group_put", group=group, query=HOLDS, delay_ms=delay_ms, lease_ms=HOUR_MS)
    time.sleep(2)
    lease = {"group": "due", "lease": "first"}
    filler.call("group_fetch", **lease, wait_ms=5000)
    filler.append("Hold-0", filler.event("Expired"), ack={**lease, "positions": holds[:1]})
    filler.call("group_ack", **lease, release=True)
    holds = positions_of(filler.call("read_all", query=HOLDS))
    return {"due": holds[1:], "next_due": filler.call("group_get", group="pending")["next_due"]}


def write_timers(release: Release, _build: str, work: str) -> None:
    cluster = make_cluster(work, (1,), (*cluster_module.SMALL_SEGMENTS, "uncompressed-bytes=0"))
    directory = Path(work, "uploaded")
    (directory / "remote").mkdir(parents=True)
    (directory / "upload").write_text(UPLOAD, encoding="ascii")
    (directory / "upload").chmod(0o755)
    node, filler = cluster.start()[1], Filler(cluster)
    follower = start_upload(str(directory), cluster.url())

    def is_compressed() -> bool:
        stats = node.call("stats")
        return bool(stats["compressed_position"] == stats["compression_wanted"] == stats["head"])

    try:
        wait_backed_up(follower, node)
        for batch in range(5):
            items = [b'{"item": %d, "state": "ordered"}' % (batch * 40 + number) * 12 for number in range(40)]
            filler.append(f"Order-{batch % 2}", *(filler.event("Ordered", item) for item in items))
        timers = store_timers(filler)
        wait_until(is_compressed)
        orders = answer_of(filler.call("read_stream", stream="Order-1"))
        last = filler.call("digest")
        wait_backed_up(follower, node)
        follower.stop()
    finally:
        follower.kill()
        cluster.stop()
    for path in (follower.log, directory / "calls"):
        os.unlink(path)
    release.write("timers.json", {**timers, "position": last["position"], "hash": last["hash"]})
    release.write_lines("compressed.ndjson.zst", [orders])
    release.pack_cluster(cluster.folder, "timers.tar.zst")
    release.pack_cluster(str(directory), "uploaded.tar.zst")
