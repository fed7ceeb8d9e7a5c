"""Copies a KurrentDB store into annal. It has been tested between two annal clusters, but never against KurrentDB.

usage: copy_from_kurrentdb.py events   kurrentdb://SOURCE annal://TARGET       repeat until the writers have stopped
       copy_from_kurrentdb.py metadata kurrentdb://SOURCE kurrentdb://TARGET   once, after the last copy of the events
"""

import json
import sys
import uuid
from datetime import UTC, datetime, timedelta

from kurrentdbclient import KurrentDBClient, StreamState
from kurrentdbclient.exceptions import StreamIsDeletedError

import annal

CONSUMER = "kurrentdb-copy"
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def content_type_tags(event):
    """Returns the tags that preserve the content type. annal recognizes JSON objects without one."""
    if event.content_type != "application/json":
        return ["$binary"]
    try:
        return [] if isinstance(json.loads(event.data), dict) else ["$json"]
    except ValueError:
        return ["$json"]


def copy_event(target, event):
    """Appends the event together with its source position, so that an interrupted copy resumes exactly."""
    copy = {"id": event.id.bytes, "type": event.type, "data": event.data, "metadata": event.metadata}
    copy["tags"] = content_type_tags(event)
    params = {
        "stream": event.stream_name,
        "events": [copy],
        "first_version": event.stream_position + 1,
        "created": (event.recorded_at - EPOCH) // timedelta(microseconds=1) * 1000,
        "checkpoint": {"consumer": CONSUMER, "position": event.commit_position},
    }
    try:
        stored = target.call("append", params, write=True)["version"] == params["first_version"]
    except annal.EventIdConflict:
        stored = False
    if not stored:  # KurrentDB allows an ID to repeat. The tag makes its clients see the original ID.
        copy["id"] = uuid.uuid5(event.id, f"{event.stream_position}@{event.stream_name}").bytes
        copy["tags"].append(f"$id:{event.id}")
        target.call("append", params, write=True)


def copy_events(source, target):
    checkpoint = target.checkpoint_get(CONSUMER)
    done = checkpoint.position if checkpoint else 0
    copied = 0
    for event in source.read_all(commit_position=done or None, filter_exclude=()):
        if event.commit_position > done and not event.stream_name.startswith("$") and event.type != "$streamDeleted":
            copy_event(target, event)
            copied += 1
            if copied % 10_000 == 0:
                print(f"{copied} events so far", file=sys.stderr)
    print(f"copied {copied} events")


def copy_metadata(source, target):
    for stream in {event.stream_name for event in target.read_all(filter_exclude=())} - {"$placeholder"}:
        try:
            metadata, _ = source.get_stream_metadata(stream)
        except StreamIsDeletedError:
            target.tombstone_stream(stream, current_version=StreamState.ANY)
            continue
        if metadata:
            target.set_stream_metadata(stream, metadata=metadata)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["events", source_url, target_url]:
            with KurrentDBClient(source_url) as source, annal.connect(target_url) as target:
                copy_events(source, target)
        case ["metadata", source_url, target_url]:
            with KurrentDBClient(source_url) as source, KurrentDBClient(target_url) as target:
                copy_metadata(source, target)
        case _:
            sys.exit(__doc__)
