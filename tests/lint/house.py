"""The order of the house: which file may include which header.

Top folders build on each other (MAY_INCLUDE). In a top folder the parts stand in a line (LINES): a file may include
headers of its own part and of parts before it. Files that lie in the top folder itself put the parts together, so
they come last; in base they are the ground, so they come first. Other top folders enter by DOORS alone.
"""

import fnmatch
import re
from collections.abc import Callable

MAY_INCLUDE = {
    "base": {"base"},
    "storage": {"base", "storage"},
    "raft": {"base", "storage", "raft"},
    "client": {"base", "client"},
    "node": {"base", "storage", "raft", "node"},
}
TOP = ""
LINES = {
    "base": [TOP, "settings", "format", "json", "tls"],
    "storage": ["format", "tags", "tables", "decide", "tail", "search", "flush", "read", "store", "gc", "backup", TOP],
    "raft": ["format", "log", "peer", "guard", "engine", "members", "commit", TOP],
    "node": [
        "core", "net", "request", "access", "leader", "catch_up", "read", "write", "client_state",
        "subscribe", "backup", "cluster", "accounts", "group", "lifecycle", "timer", "metrics", "grpc", "kurrent",
        "http", "offline", TOP,
    ],
    "client": ["c", "tool/shared", "tool/transfer", "tool/backup", "tool/commands", "tool/bench", "tool", TOP],
}  # fmt: skip
DOORS = {
    "storage": ["storage/*.h", "storage/store/store.h", "storage/gc/expiry.h", "storage/backup/backup.h",
                "storage/gc/snapshot_expiry.h", "storage/store/store_tag.h", "storage/tags/*.h",
                "storage/format/*.h", "storage/tables/kv.h",
                "storage/tables/tables.h", "storage/tables/verify.h"],
    "raft": ["raft/*.h", "raft/engine/libraft.h", "raft/format/endpoint.h", "raft/format/payload.h"],
    "client": ["client/c/annal.h"],
}  # fmt: skip

# Header of a library -> (who may include it, in words; the test of a path).
CONFINED: dict[str, tuple[str, Callable[[str], bool]]] = {
    "lz4.h": ("storage/format/pack.c", lambda path: path == "storage/format/pack.c"),
    **{
        header: ("base/directory.c and tests/", lambda path: path.startswith(("base/directory.c", "tests/")))
        for header in ("dirent.h", "ftw.h", "fts.h", "glob.h")
    },
    "lmdb.h": (
        "storage/tables/kv_lmdb* and its test",
        lambda path: path.startswith("storage/tables/kv_lmdb") or path == "tests/unit/storage/test_kv_lmdb_calls.c",
    ),
    "raft.h": ("raft/ and tests/sim/", lambda path: path.startswith(("raft/", "tests/sim/"))),
    "http_parser.h": ("node/http/", lambda path: path.startswith("node/http/")),
    "llhttp.h": ("node/http/", lambda path: path.startswith("node/http/")),
    "nghttp2/nghttp2.h": ("node/grpc/ and tests/", lambda path: path.startswith(("node/grpc/", "tests/"))),
    "msgpack.h": ("base/mp_* and tests/", lambda path: path.startswith(("base/mp_", "tests/"))),
    "uv.h": (
        "anything but storage/ and the session of node/",
        lambda path: not re.match(r"storage/|node/net/session[^/]*$", path),
    ),
}

# In the server, only these files may read the machine's wall clock. All others use node/core/cluster_clock.h.
WALL_CLOCK = re.compile(
    r"\b(clock_realtime_ns|cluster_clock_own_ns|CLOCK_REALTIME\w*|gettimeofday|uv_gettimeofday|timespec_get)\b"
    r"|(?<![\w.>])time\s*\("
)
WALL_CLOCK_READERS = {
    "base/clock.[ch]": "defines the clock",
    "base/log.c": "dates log lines",
    "base/uuid.c": "orders new IDs, which are never read as times",
    "base/tls/*": "judges certificates, as OpenSSL does",
    "node/core/cluster_clock.[ch]": "compares it with the other voters' clocks",
    "node/cluster/member_monitor.c": "the same",
    "node/cluster/cluster.c": "reports it in `ping`",
    "node/http/metrics.c": "reports it as a metric",
    "node/http/reply.c": "reports it in the Date header",
    "node/offline/*": "runs without a cluster",
}


def may_read_wall_clock(path: str) -> bool:
    is_server = path.startswith(("base/", "storage/", "raft/", "node/"))
    return not is_server or any(fnmatch.fnmatch(path, reader) for reader in WALL_CLOCK_READERS)


def tops_open_to(path: str) -> set[str] | None:
    """The top folders that a file may include from; None when it may include from all."""
    parts = path.split("/")
    if parts[:2] == ["tests", "unit"] and len(parts) > 3:
        return MAY_INCLUDE.get(parts[2])
    return MAY_INCLUDE.get(parts[0])


def place_of(path: str) -> tuple[str, int] | None:
    """Top folder and place in its line; None for what stands in no line, such as tests."""
    top, _, rest = path.partition("/")
    folder = rest.rpartition("/")[0]
    line = LINES.get(top)
    if line is None:
        return None
    if folder not in line:
        raise ValueError(f"{path}: {top}/{folder} has no place in the line of {top}")
    return top, line.index(folder)


def is_door(header: str) -> bool:
    doors = DOORS.get(header.split("/", 1)[0])
    return doors is None or any(
        fnmatch.fnmatch(header, door) and header.count("/") == door.count("/") for door in doors
    )


def library_of(bracket: str, header: str) -> str:
    """libraft also ships <raft/uv.h>, <raft/fixture.h>."""
    if bracket == "<" and header.startswith("raft/"):
        return "raft.h"
    return header


def against_library(path: str, bracket: str, header: str) -> str | None:
    library = library_of(bracket, header)
    if bracket == "<" and header.startswith("openssl/") and not path.startswith("base/tls/"):
        return f"<{header}> belongs to base/tls/ alone"
    if library in CONFINED and not CONFINED[library][1](path):
        return f"<{header}> belongs to {CONFINED[library][0]} alone"
    return None


def against_order(path: str, header: str) -> str | None:
    """Why a file may not include a header of the project; None when it may."""
    allowed, top = tops_open_to(path), header.split("/", 1)[0]
    if allowed is not None and top in MAY_INCLUDE and top not in allowed:
        folder = path.rsplit("/", 1)[0]
        return f'"{header}": {folder}/ may include from {", ".join(sorted(allowed))} only'
    try:
        mine, theirs = place_of(path), place_of(header)
    except ValueError as error:
        return str(error)
    if mine is None or theirs is None:
        return None
    if mine[0] != theirs[0]:
        return None if is_door(header) else f'"{header}" is no door of {top}/'
    if theirs[1] > mine[1]:
        line = " ".join(part or "(itself)" for part in LINES[top])
        return f'"{header}" comes later in the line of {top}: {line}'
    return None
