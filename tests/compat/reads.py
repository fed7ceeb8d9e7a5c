"""Reads of what contents.py stores. A set keeps them with their answers."""

from __future__ import annotations

from typing import Any

from contents import CONSUMERS, CUSTOMERS, LIFECYCLE_STREAMS, LONG_STREAM
from kept import to_json

# These go on with what is stored later.
GROWING = {"head", "next"}
GONE = ("Deleted-1", "Tombstoned-1")
STREAMS = [
    "Order-1",
    "Order-2",
    "Account-8",
    "einsam",
    "Bytes-1",
    "Tags-1",
    "Random-1",
    "Last-1",
    LONG_STREAM + "1002",
    "Partly-1",
    *CUSTOMERS,
    *(one for one in LIFECYCLE_STREAMS if one not in GONE),
]
QUERIES: list[Any] = [
    "all",
    [{"tags": ["customer:7", "land:ch"]}],
    [{"tags": ["g" * 255]}, {"types": ["T" * 255]}],
    [{"categories": ["Order"], "types": ["OrderPaid", "OrderSent"]}],
    [{"stream_prefix": "Many-1"}],
    [{"tags": ["life"]}],
    [{"types": ["Registered"]}],
    [{"streams": ["einsam", "Last-1"], "tags": ["last"]}],
]


def all_reads() -> list[tuple[str, dict[str, Any]]]:
    reads: list[tuple[str, dict[str, Any]]] = []
    for stream in STREAMS:
        reads.append(("read_stream", {"stream": stream}))
        reads.append(("read_stream", {"stream": stream, "direction": "backward", "limit": 1}))
        reads.append(("load", {"stream": stream}))
        reads.append(("stream_info", {"stream": stream}))
    for query in QUERIES:
        reads.append(("count", {"query": query}))
        if query != "all":
            reads.append(("read_all", {"query": query}))
    for prefix in (*CONSUMERS, "steps", "c", "gone"):
        reads.append(("checkpoint_list", {"prefix": prefix}))
    for stream, version in (("Order-1", 1), ("Order-1", 9), ("Account-8", 9), ("Last-1", 20)):
        reads.append(("snapshot_get", {"stream": stream, "max_version": version}))
    reads += [("stream_info", {"stream": stream}) for stream in GONE]
    reads += [
        ("retention_get", {"stream": "Retained-1"}),
        ("retention_get", {"category": "Capped"}),
        ("stream_list", {"deleted": True}),
        ("stream_list", {}),
        ("stream_list", {"prefix": "$"}),
        ("category_list", {}),
        ("type_list", {}),
    ]
    return [*reads, ("read_event", {"stream": "Order-1", "version": 1})]


def answer_of(result: dict[str, Any]) -> Any:
    return to_json({name: part for name, part in result.items() if name not in GROWING})


def promised(read: dict[str, Any]) -> Any:
    """Returns the recorded response without the parts in which the release was wrong."""
    result = read["result"]
    # Up to level 9, `created` of a stream that had lost events depended on the node's garbage collection.
    if read["method"] == "stream_info" and (result["first_version"] > 1 or result["count"] == 0):
        return {name: part for name, part in result.items() if name != "created"}
    # Names without events were listed until garbage collection removed them.
    for method, key in (("category_list", "categories"), ("type_list", "types")):
        if read["method"] == method:
            return {**result, key: [entry for entry in result[key] if entry[1] > 0]}
    return result


def holds(then: Any, now: Any) -> bool:
    """Everything of then is there: a map may have more keys, an event more elements."""
    if isinstance(then, dict) and isinstance(now, dict):
        return all(name in now and holds(part, now[name]) for name, part in then.items())
    if isinstance(then, list) and isinstance(now, list):
        is_event = len(then) == 9 and isinstance(then[0], int)
        return (is_event or len(then) == len(now)) and len(now) >= len(then) and all(map(holds, then, now))
    return bool(then == now)
