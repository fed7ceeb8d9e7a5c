"""Calls of KurrentDB's API on the data of services.py. A release's file has the bytes of each request and the responses
by field number, so it does not depend on the names in kurrent.proto."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kept import to_json
from nodes import system_module
from shape import shape

grpc = system_module("grpc_client")
kurrent = system_module("kurrent_case")

# The service, and the types of the request and the response.
METHODS = {
    "Read": (grpc.STREAMS + "Read", "ReadReq", "ReadResp"),
    "Append": (grpc.STREAMS + "Append", "AppendReq", "AppendResp"),
    "BatchAppend": (grpc.STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp"),
    "Delete": (grpc.STREAMS + "Delete", "DeleteReq", "DeleteResp"),
    "Tombstone": (grpc.STREAMS + "Tombstone", "DeleteReq", "DeleteResp"),
    "AppendRecords": (grpc.STREAMS_V2 + "AppendRecords", "AppendRecordsReq", "AppendRecordsResp"),
    "AppendSession": (grpc.STREAMS_V2 + "AppendSession", "AppendSessionReq", "AppendRecordsResp"),
    "CreateGroup": (grpc.PERSISTENT + "Create", "GroupPutReq", "Empty"),
    "UpdateGroup": (grpc.PERSISTENT + "Update", "GroupPutReq", "Empty"),
    "DeleteGroup": (grpc.PERSISTENT + "Delete", "GroupDeleteReq", "Empty"),
    "GetInfo": (grpc.PERSISTENT + "GetInfo", "GroupInfoReq", "GroupInfoResp"),
    "List": (grpc.PERSISTENT + "List", "GroupListReq", "GroupListResp"),
    "ReplayParked": (grpc.PERSISTENT + "ReplayParked", "GroupParkedReq", "Empty"),
    "GetSupportedMethods": (grpc.FEATURES + "GetSupportedMethods", "Empty", "SupportedMethods"),
    "Gossip": (grpc.GOSSIP + "Read", "Empty", "ClusterInfo"),
}
# These depend on how far a subscription has read the log so far.
VOLATILE = ("last_known_event_position", "live_buffer_count", "read_buffer_count", "retry_buffer_count")
Case = tuple[str, list[dict[str, Any]]]


def append(stream: str, *events: Any, expected: Any = "any") -> Case:
    options = {"options": kurrent.write_options(stream, expected)}
    return "Append", [options, *({"proposed_message": event} for event in events)]


def read(stream: str | None, start: Any = "start", count: int = 100, **more: Any) -> Case:
    return "Read", [{"options": {**kurrent.read_options(stream, start), "count": count, **more}}]


def end(method: str, stream: str, expected: Any = "any") -> Case:
    return method, [{"options": kurrent.write_options(stream, expected)}]


def record_of(stream: str) -> dict[str, Any]:
    properties = [{"key": "by", "value": {"string_value": "hand"}}]
    return {"stream": stream, "schema": {"format": 1, "name": "Recorded"}, "data": b"{}", "properties": properties}


def stored() -> list[Case]:
    event = kurrent.proposed
    cases = [
        append("Grpc-1", event(b'{"n": 1}', metadata=b'{"by": "shop"}'), event(b"\xff", content_type=kurrent.BINARY)),
        append("Grpc-1", event(b'{"n": 3}', "other", metadata=b"\x00\xfe"), expected=1),
        ("AppendRecords", [{"records": [record_of("Grpc-2")]}]),
    ]
    cases += [append(name, event(), event(), event()) for name in ("Capped-1", "Cut-1", "Deleted-1", "Tombstoned-1")]
    return [
        *cases,
        append("$$Capped-1", event(b'{"$maxCount":2,"owner":"shop"}', "$metadata")),
        append("$$Cut-1", event(b'{"$tb":2}', "$metadata")),
        end("Delete", "Deleted-1"),
        end("Tombstone", "Tombstoned-1"),
    ]


def asked() -> list[Case]:
    """The reads come first, because their responses are compared by value."""
    event = kurrent.proposed
    job = {"stream_identifier": {"stream_name": "Job-1"}, "group_name": "g"}
    new = {**job, "group_name": "new"}
    settings = {"history_buffer_size": 500, "read_batch_size": 20}
    stream = {"stream_identifier": {"stream_name": "Job-1"}, "start": {}}
    put = [{"options": {"group_name": "new", "stream": stream, "settings": settings}}]
    batch = {"correlation_id": event()["id"], "options": kurrent.write_options("New-2"), "is_final": True}
    return [
        *map(read, ("Grpc-1", "Grpc-2", "Parcel-1", "Capped-1", "$$Capped-1", "Cut-1", "Deleted-1", "Tombstoned-1")),
        read("Nobody-1"),
        read("Grpc-1", "end", 2, read_direction=1),
        read(None, count=3, filter={"stream_identifier": {"prefix": ["Grpc-"]}}),
        append("Grpc-1", event(), expected=2),
        append("Grpc-1", event(), expected=1),
        append("Deleted-1", event(), expected="no_stream"),
        append("Tombstoned-1", event()),
        ("BatchAppend", [{**batch, "proposed_messages": [event(), event()]}]),
        ("AppendRecords", [{"records": [record_of("Grpc-2")]}]),
        ("AppendSession", [{"stream": "Grpc-2", "expected_revision": 1, "records": [record_of("")]}]),
        ("AppendSession", [{"stream": "Grpc-2", "expected_revision": 0, "records": [record_of("")]}]),
        end("Delete", "New-2", 7),
        end("Delete", "New-2", 1),
        end("Tombstone", "Grpc-2"),
        ("CreateGroup", put),
        ("CreateGroup", put),
        ("UpdateGroup", put),
        ("GetInfo", [{"options": job}]),
        ("List", [{"options": {"list_for_stream": {"stream": {"stream_name": "Job-1"}}}}]),
        ("ReplayParked", [{"options": {**new, "no_limit": {}}}]),
        ("DeleteGroup", [{"options": new}]),
        ("GetInfo", [{"options": new}]),
        ("GetSupportedMethods", [{}]),
        ("Gossip", [{}]),
    ]


def by_number(value: Any) -> Any:
    if hasattr(value, "ListFields"):
        return {str(field.number): by_number(part) for field, part in value.ListFields() if field.name not in VOLATILE}
    return to_json(value) if isinstance(value, (bytes, str, int, float)) else [by_number(part) for part in value]


def encoded(method: str, requests: list[dict[str, Any]]) -> bytes:
    return b"".join(grpc.framed(grpc.encode(METHODS[method][1], one)) for one in requests)


def ask(channel: Any, method: str, request: bytes) -> dict[str, Any]:
    """Returns the status and the responses of a read, or the shapes of the responses of any other call."""
    call = channel.call(*METHODS[method], kurrent.PATIENT)
    call.send_raw(request, last=True)
    try:
        responses = [by_number(response) for response in call]
    except grpc.GrpcError as error:
        return {"status": error.status, "exception": error.trailers.get("exception")}
    if method == "Read":
        return {"status": "OK", "responses": responses}
    return {"status": "OK", "shape": shape({"responses": responses})}


def store(channel: Any) -> None:
    for method, requests in stored():
        if (outcome := ask(channel, method, encoded(method, requests)))["status"] != "OK":
            raise AssertionError(f"{method} {requests}: {outcome}")


def record(channel: Any) -> Iterator[dict[str, Any]]:
    for method, requests in asked():
        request = encoded(method, requests)
        yield {"method": method, "request": request.hex(), "outcome": ask(channel, method, request)}
