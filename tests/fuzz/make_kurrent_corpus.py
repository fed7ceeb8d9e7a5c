#!/usr/bin/env python3
"""Writes the seeds of fuzz_kurrent and fuzz_credentials: valid calls and headers of KurrentDB's API."""

import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "system"))

from grpc_client import GOSSIP, OPERATIONS, PERSISTENT, PROJECTIONS, STREAMS, STREAMS_V2, encode  # noqa: E402

CALL, MESSAGE, FINISH, TURN, CANCEL, DATA, RAW, CHECK = range(8)
CREDENTIALS = {
    "basic": b"Basic YW5uYTpzZWNyZXQ=",
    "bearer": b"bearer " + b"0f" * 32,
    "password": b"anna:a:b",
    "token-as-password": b"token:" + b"0f" * 32,
    "token-without-user": b":" + b"0f" * 32,
}


def step(action, data=b""):
    return bytes([action, len(data)]) + data


def call(path, kind, *messages, finish=True):
    steps = [step(CALL, path.encode()), *(step(MESSAGE, encode(kind, message)) for message in messages)]
    return b"".join(steps + [step(FINISH)] * finish + [step(TURN)] * 4)


def named(stream):
    return {"stream_identifier": {"stream_name": stream}}


def proposed(number, kind="T", data="{}"):
    metadata = [{"key": "type", "value": kind}, {"key": "content-type", "value": "application/json"}]
    return {"id": {"structured": {"least_significant_bits": number}}, "metadata": metadata, "data": data}


def append(stream, *events, **expected):
    options = {"options": named(stream) | (expected or {"any": {}})}
    return call(STREAMS + "Append", "AppendReq", options, *({"proposed_message": event} for event in events))


def read(**options):
    return call(STREAMS + "Read", "ReadReq", {"options": {"uuid_option": {"string": {}}, **options}})


def seeds():
    filled = append("a-1", proposed(1), proposed(2)) + append("b-1", proposed(3, "$>", "0@a-1"))
    stream, everything = named("a-1") | {"start": {}}, {"start": {}}
    batch = {"correlation_id": {"string": "0" * 32}, "options": named("c-1") | {"no_stream": {}}}
    value = {"struct_value": encode("Struct", {"fields": [{"key": "n", "value": {"number_value": 1.5}}]})}
    record = {"schema": {"format": 1, "name": "T"}, "data": "{}", "properties": [{"key": "k", "value": value}]}
    check = {"stream_state": {"stream": "a-1", "expected_state": 1}}
    group = named("a-1") | {"group_name": "g"}
    settings = {"live_buffer_size": 500, "read_batch_size": 20, "history_buffer_size": 500}
    after_filling = {
        "retry": append("a-1", proposed(1), proposed(2), no_stream={}) + append("d-1", proposed(1)),
        "metadata": append("$$a-1", proposed(9, "$metadata", '{"$maxCount":1,"$tb":1}')),
        "read": read(stream=stream, count=9, control_option={"compatibility": 1}),
        "backwards": read(all={"end": {}}, read_direction=1, count=9, resolve_links=True),
        "view": read(stream=named("$ce-a") | {"revision": 1}, count=9, resolve_links=True),
        "regex": read(all=everything, count=9, filter={"event_type": {"regex": "^(?!\\$).*"}, "max": 2}),
        "subscribe": read(stream=stream, subscription={}) + append("a-1", proposed(4)) + step(CANCEL + 8),
        "prefix": read(all=everything, subscription={}, filter={"stream_identifier": {"prefix": ["a", "b"]}}),
        "delete": call(STREAMS + "Delete", "DeleteReq", {"options": named("a-1") | {"revision": 1}}),
        "tombstone": call(STREAMS + "Tombstone", "DeleteReq", {"options": named("a-1") | {"any": {}}}),
        "records": call(
            STREAMS_V2 + "AppendRecords",
            "AppendRecordsReq",
            {"records": [record | {"stream": "e-1"}], "checks": [check]},
        ),
    }
    return {name: filled + steps for name, steps in after_filling.items()} | {
        "batch": call(
            STREAMS + "BatchAppend",
            "BatchAppendReq",
            batch | {"proposed_messages": [proposed(5)]},
            {"correlation_id": batch["correlation_id"], "proposed_messages": [proposed(6)], "is_final": True},
        ),
        "session": call(STREAMS_V2 + "AppendSession", "AppendSessionReq", {"stream": "e-1", "records": [record]}),
        "create": call(PERSISTENT + "Create", "GroupPutReq", {"options": group | {"settings": settings}}),
        "member": call(
            PERSISTENT + "Read",
            "GroupReadReq",
            {"options": group | {"buffer_size": 2}},
            {"ack": {"ids": [proposed(1)["id"]]}},
            finish=False,
        ),
        "info": call(PERSISTENT + "GetInfo", "GroupInfoReq", {"options": group}),
        "gossip": call(GOSSIP + "Read", "Empty", {}),
        "enable": call(PROJECTIONS + "Enable", "NamedReq", {"options": {"name": "$streams"}}),
        "stalled": step(CALL, f"{OPERATIONS}MergeIndexes".encode()) + step(DATA, b"\0") + step(CHECK, bytes(250)),
        "ping": step(RAW, bytes.fromhex("000008060000000000") + bytes(8)),
    }


def main():
    for target, files in (("fuzz_kurrent", seeds()), ("fuzz_credentials", CREDENTIALS)):
        directory = os.path.join(HERE, "corpus", target)
        os.makedirs(directory, exist_ok=True)
        for name, data in files.items():
            with open(os.path.join(directory, name), "wb") as file:
                file.write(data)


if __name__ == "__main__":
    main()
