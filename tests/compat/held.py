#!/usr/bin/env python3
"""Records clusters of release 1.3 that were killed while max-feature-level held them at an old level.

usage: ANNAL_BIN_DIR=BUILD held.py

BUILD has the annald of release 1.3, the last release that proposes commands below feature level 21. Each cluster's Raft
log ends with commands that no database has yet, and that today's rules would decide differently.
"""

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Callable
from typing import Any

from kept import to_json
from nodes import Addresses, annal_rpc, cluster_module, make_cluster, program
from release import Release

RELEASE = Release("58fee1f")
LEVELS = (1, 6, 9, 20)
TAGS_MAX = 32

# Makes requests whose outcome depends on the feature level, with names that contain the string. Returns the outcome.
type Probe = Callable[[Any, str], str]


def code_of_append(connection: Any, stream: str, **params: Any) -> str:
    try:
        connection.call("append", {"stream": stream, "events": [annal_rpc.event()], **params})
    except annal_rpc.RpcError as error:
        return str(error.code)
    return "stored"


def last_record(connection: Any) -> Any:
    return connection.call("read_all", {"direction": "backward", "limit": 1, "system": True})["events"][0]


def condition_beyond_the_log(connection: Any, name: str) -> str:
    return code_of_append(connection, f"Beyond-{name}", condition={"fail_if": [{"tags": ["absent"]}], "after": 10**9})


def stream_that_records_a_truncation(connection: Any, name: str) -> str:
    stream = f"Truncated-{name}"
    connection.call("append", {"stream": stream, "events": [annal_rpc.event() for _ in range(3)]})
    connection.call("stream_truncate", {"stream": stream, "before": 3})
    return str(last_record(connection)[annal_rpc.STREAM].removesuffix(stream))


def version_check_of_a_tombstoned_stream(connection: Any, name: str) -> str:
    stream = f"Tombstoned-{name}"
    connection.call("append", {"stream": stream, "events": [annal_rpc.event()]})
    connection.call("stream_tombstone", {"stream": stream})
    return code_of_append(connection, f"Checked-{name}", checks=[{"stream": stream, "expected_version": 1}])


def tag_that_gets_the_last_place(connection: Any, name: str) -> str:
    rules = f"""[{{"types": ["{name}"], "field": "data.seats[]", "prefix": "seat:"}},
                 {{"types": ["{name}"], "field": "data.show", "prefix": "show:"}}]"""
    connection.call("tag_keep", {"rules": rules})
    own = [f"own:{number}" for number in range(TAGS_MAX - 1)]
    event = annal_rpc.event(name, b'{"seats": [1], "show": 2}', tags=own)
    try:
        position = connection.call("append", {"stream": f"Tagged-{name}", "events": [event]})["position"]
    except annal_rpc.RpcError as error:
        return str(error.code)
    (stored,) = connection.call("read_all", {"from": position, "limit": 1})["events"]
    return str(stored[annal_rpc.TAGS][-1])


# For each probe: the levels that have the old rule, its outcome, and today's outcome.
PROBES: dict[Probe, tuple[range, str, str]] = {
    condition_beyond_the_log: (range(1, 2), "stored", "INVALID_ARGUMENT"),
    stream_that_records_a_truncation: (range(6, 8), "$stream-", "$truncated-"),
    version_check_of_a_tombstoned_stream: (range(6, 10), "stored", "WRONG_EXPECTED_VERSION"),
    tag_that_gets_the_last_place: (range(20, 21), "seat:1", "INVALID_ARGUMENT"),
}


def records_of(connection: Any, position: int) -> Any:
    """Returns the visible records up to the position, including system records, as JSON."""
    page = connection.call("read_all", {"system": True, "consistency": {"at_least": position}})
    return to_json([record for record in page["events"] if record[annal_rpc.POSITION] <= position])


def flushed_position(node: Any) -> int:
    """Verifies a stopped node's database, and returns its last position."""
    done = subprocess.run([program("annald"), "verify", node.data], capture_output=True, text=True, check=False)
    found = re.search(r"^position (\d+),", done.stdout, re.MULTILINE)
    if done.returncode != 0 or found is None:
        raise AssertionError(done.stdout + done.stderr)
    return int(found[1])


def write_held(level: int, work: str) -> dict[str, Any]:
    """Writes the cluster's archive, and returns what the cluster must contain."""
    cluster = make_cluster(work, settings=(*cluster_module.SMALL_SEGMENTS, "undelete-seconds=315360000"))
    cluster.environment = {**os.environ, "ANNAL_MAX_FEATURE_LEVEL": str(level)}
    try:
        cluster.start()
        events = [annal_rpc.event("Flushed", b"%d" % number, tags=["early"]) for number in range(3)]
        flushed = cluster.leader().call("append", {"stream": "Order-1", "events": events})["position"]
        cluster.wait_converged()
        cluster.stop()  # flushes
        for node in cluster.nodes.values():
            node.configure("node", "max-feature-level", level)
        cluster.start()
        pids = [node.pid() for node in cluster.nodes.values()]
        with cluster.leader().connect() as connection:
            for probe, (levels, then, _) in PROBES.items():
                if level in levels and (outcome := probe(connection, "then")) != then:
                    raise AssertionError(f"{probe.__name__} gives {outcome} at level {level}, not {then}")
            connection.call("checkpoint_put", {"consumer": "billing", "position": flushed})
            connection.call("append", {"stream": "Order-1", "events": [annal_rpc.event("Unflushed", b"last")]})
            position, running_hash = cluster.wait_converged()
            records = records_of(connection, position)
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
    finally:
        cluster.stop()
    if any(flushed_position(node) != flushed for node in cluster.nodes.values()):
        raise AssertionError("a node flushed before it was killed: record again on an idle machine")
    RELEASE.pack_cluster(cluster.folder, f"held-{level}.tar.zst")
    return {"level": level, "flushed": flushed, "position": position, "hash": running_hash, "records": records}


def main() -> None:
    addresses, clusters = Addresses(), []
    for level in LEVELS:
        with tempfile.TemporaryDirectory(prefix="annal-release-") as work:
            clusters.append(write_held(level, work))
    addresses.close()
    RELEASE.write_lines("held.ndjson", clusters)


if __name__ == "__main__":
    main()
