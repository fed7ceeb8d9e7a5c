"""The model's rules for erasures, and for a restore that is given a list of erasures.

An erasure covers every event that its request describes, whether or not any node still has that event.
"""

from dataclasses import dataclass, replace

import msgpack
from annal_rpc import DATA
from expect import Between, require
from markers import markers_in
from outcome import Notice, Rejected
from state import FIELDS


@dataclass
class Erasure:
    positions: list
    fields: list
    replacement: bytes
    snapshots: dict  # stream: the first version whose snapshots are erased
    status: dict  # what erasure_status reports


def carry_out(state, erasure, position):
    state.erasures.append(erasure)
    markers = set()
    for event in map(state.events.get, erasure.positions):
        before = event.markers()
        event.earlier += ((position, event.record()),)
        event.erased = True
        if "data" in erasure.fields:
            event.data = erasure.replacement
        if "metadata" in erasure.fields:
            event.metadata = b""
        if "tags" in erasure.fields:
            event.tags = []
        markers |= before - event.markers()
    for name, version in erasure.snapshots.items():
        for snapshot in state.stream(name).snapshots:
            if snapshot.version >= version:
                markers |= markers_in(snapshot.data)
                snapshot.data, snapshot.dropped = b"", True
    state.erased_markers.update(dict.fromkeys(markers, len(state.erasures)))


def named_events(state, params, outcome):
    """Returns the events that a request names one by one, those that it must find, and the expected response."""
    if "versions" in params:
        named = {version: state.stream(params["stream"]).event(version) for version in params["versions"]}
    elif "ids" in params:
        named = {id: state.ids.get(id) for id in params["ids"]}
    else:
        named = {position: state.events.get(position) for position in params["positions"]}
    # The leader may have removed an expired event already, and then reports it as missing.
    is_repeated = outcome.is_resent and outcome.response.get("duplicate")  # such a response has no `missing`
    is_unknown = is_repeated or outcome.response.get("code") == "NOT_FOUND"
    reported = named if is_unknown else outcome.response.get("missing") or []
    found = {
        name: event
        for name, event in named.items()
        if event and not (name in reported and state.is_expired(event, outcome.sent))
    }
    events = [event for event in named.values() if event]
    if not found and (params.get("dry_run") or not events) and outcome.response.get("code") == "NOT_FOUND":
        raise Rejected("NOT_FOUND", what="event")
    expected = {"events": len(found), "missing": [name for name in named if name not in found] or None}
    if is_repeated:
        expected = {"events": Between(len(found), len(events))}
    return events, events if "versions" in params else list(found.values()), expected


def matching_events(state, params, outcome):
    """Returns the events that a query covers, those that it must find, and the expected response."""
    span = range(params.get("from", 1), params["until"] + 1)
    events = [event for event in state.events.values() if event.position in span and event.matches(params["query"])]
    stored = sum(not state.is_expired(event, outcome.sent) for event in events)
    return events, events, {"events": Between(stored, len(events)), "next": None}


def erased_snapshots(state, params, events, outcome):
    """Returns {stream: version} for the snapshots that an erasure of these events takes."""
    versions = {}
    for event in events if not params.get("keep_snapshots") else ():
        versions[event.stream] = min(event.version, versions.get(event.stream, event.version))
    # The leader cannot tell whether removed events were covered, so it may take more snapshots of their streams.
    for name, version in msgpack.unpackb(outcome.record[DATA])["snapshots"] if outcome.record else ():
        stream = state.stream(name)
        required = versions.get(name, stream.version + 1)
        if any(version <= snapshot.version < required and not snapshot.dropped for snapshot in stream.snapshots):
            is_unsure = any(state.is_expired(event, outcome.sent) for event in stream.events)
            require(is_unsure and not params.get("keep_snapshots"), f"unrelated snapshots of {name} were erased")
            versions[name] = version
    return versions


def erase(state, params, outcome):
    events, found, expected = (matching_events if "query" in params else named_events)(state, params, outcome)
    if params.get("dry_run") or not (events or outcome.has_written(state)):
        return {**expected, "erasure": None}
    number, position = len(state.erasures) + 1, state.next_position()
    fields = [name for name in FIELDS if name in params.get("fields", FIELDS)]
    status = {
        "erasure": number,
        "position": position,
        "created": outcome.time(),
        "events": outcome.response.get("events"),
        "fields": fields,
        "reason": params.get("reason", ""),
    }
    positions = sorted(event.position for event in events)
    snapshots = erased_snapshots(state, params, found, outcome)
    carry_out(state, Erasure(positions, fields, params.get("replacement", b""), snapshots, status), position)
    state.notices.append(Notice(position, {"what": "erased", "erasure": number}))
    return {**expected, "erasure": number, "position": position}


def restore(state, later_erasures):
    """Applies the erasures that were made after the backup that `state` describes. Each becomes a new record."""
    end = state.head
    for erasure in later_erasures:
        number, position = len(state.erasures) + 1, state.next_position()
        positions = [one for one in erasure.positions if one <= end]
        status = {"erasure": number, "position": position, "fields": erasure.fields}
        carry_out(state, replace(erasure, positions=positions, status=status), position)
        state.notices.append(Notice(position, {"what": "erased", "erasure": number}))
