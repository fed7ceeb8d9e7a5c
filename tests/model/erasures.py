"""The model's rules for erasures, and for a restore that is given a list of erasures.

An erasure covers every event that its request describes, whether or not any node still has that event.
"""

import hashlib
import json
import struct
from dataclasses import dataclass, field, replace

import msgpack
from annal_rpc import CREATED, DATA, STREAM
from expect import Between, expect, require
from markers import markers_in
from outcome import Notice, Rejected
from state import FIELDS

SCOPE_SNAPSHOTS = 8  # a kind of term in storage/format/erasure_scope.h
ALLOWANCES = ("allow_absent", "allow_state_loss", "allow_unverified")


@dataclass
class Effect:
    positions: list
    fields: list
    replacement: bytes
    keeps_snapshots: bool
    snapshots: dict  # stream: the first version whose snapshots are erased
    in_backups: dict = field(default_factory=dict)  # the same, including snapshots that the leader had removed
    unnamed: set = field(default_factory=set)  # streams of `snapshots` that neither the query nor the record names
    outdated: set = field(default_factory=set)  # streams that accept no snapshot from an earlier read


@dataclass
class Erasure:
    status: dict  # what erasure_status reports
    effects: list  # several after a restore


def masked(data, mask):
    """Applies a mask of top-level keys to data that is empty, or an object without spaces."""
    if not data:
        return data
    paths = json.loads(mask)
    members = {key: paths.get(f"data.{key}", value) for key, value in json.loads(data).items()}
    return json.dumps(members, separators=(",", ":")).encode()


def carry_out(state, effect, position, number):
    """Erases events and snapshots. Their markers must leave the files with the scrub of erasure `number`."""
    markers = set()
    for event in map(state.events.get, effect.positions):
        before = event.markers()
        event.earlier += ((position, event.record()),)
        event.erased = True
        if "data" in effect.fields:
            event.data = effect.replacement
        if "mask" in effect.fields:
            event.data = masked(event.data, effect.replacement)
        if "metadata" in effect.fields:
            event.metadata = b""
        if "tags" in effect.fields:
            event.tags = []
        markers |= before - event.markers()
    for name, version in effect.snapshots.items():
        for snapshot in state.stream(name).snapshots:
            if snapshot.version >= version:
                markers |= markers_in(snapshot.data)
                snapshot.data, snapshot.dropped = b"", True
    state.erased_markers.update(dict.fromkeys(markers, number))


def look_up(state, params):
    """Returns the event, or None, for each version, ID or position of a request."""
    if "versions" in params:
        return {version: state.stream(params["stream"]).event(version) for version in params["versions"]}
    if "ids" in params:
        return {id: state.ids.get(id) for id in params["ids"]}
    return {position: state.events.get(position) for position in params["positions"]}


def selected_events(state, params):
    if "query" not in params:
        return [event for event in look_up(state, params).values() if event]
    span = range(params.get("from", 1), params["until"] + 1)
    return [event for event in state.events.values() if event.position in span and event.matches(params["query"])]


def named_events(state, params, outcome):
    """Returns the events that a request names one by one, those whose snapshots it must find, and the response."""
    named = look_up(state, params)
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


def unverified_streams(state, params, outcome):
    """Returns the streams that the response rightly reports instead of erasing their snapshots.

    The positions of removed events are unknown, so a range certainly covers them only if it includes the whole log up
    to the snapshot.
    """
    return {
        name
        for name in outcome.response.get("remains", {}).get("unverified_snapshots", ())
        if params.get("from", 1) > 1 or any(one.position > params["until"] for one in state.stream(name).snapshots)
    }


def matching_events(state, params, outcome):
    """Returns the events that a query covers, those whose snapshots it must find, and the expected response."""
    events = selected_events(state, params)
    stored = {event.position for event in events if not state.is_expired(event, outcome.sent)}
    # Of a removed event only the stream's name is known, so its type and tags cannot lead to its snapshots.
    by_name = [item for item in params["query"] if "types" not in item and "tags" not in item]
    unverified = unverified_streams(state, params, outcome)
    found = [one for one in events if one.position in stored or (one.matches(by_name) and one.stream not in unverified)]
    return events, found, {"events": Between(len(stored), len(events)), "next": None}


def first_versions(events):
    versions = {}
    for event in events:
        versions[event.stream] = min(event.version, versions.get(event.stream, event.version))
    return versions


def listed_snapshots(record):
    return msgpack.unpackb(record[DATA])["snapshots"] if record else ()


def scoped_snapshots(state, record):
    """Returns (stream, version) for the snapshots that an erasure names only by a digest in its scope."""
    scope = (msgpack.unpackb(record[DATA]).get("scope") if record else None) or b""
    salt, terms = scope[17:33], struct.iter_unpack("<BHQ16s", scope[33:])
    names = {hashlib.sha1(salt + name.encode()).digest()[:16]: name for name in state.streams}
    return [(names[digest], version) for kind, _, version, digest in terms if kind == SCOPE_SNAPSHOTS]


def erased_snapshots(state, required, named, now):
    """Returns {stream: version} for the snapshots that an erasure takes: those that are required, and perhaps more.

    The cluster cannot tell whether removed events were covered, so it may take further snapshots of their streams.
    """
    versions = dict(required)
    for name, version in named:
        stream = state.stream(name)
        beyond = range(version, versions.get(name, stream.version + 1))
        if any(snapshot.version in beyond and not snapshot.dropped for snapshot in stream.snapshots):
            # To the cluster, a stream that was imported above version 1 looks like one that has lost events.
            is_unsure = stream.events[0].version > 1 or any(state.is_expired(event, now) for event in stream.events)
            require(is_unsure, f"snapshots of {name} were erased that cannot include an erased event")
        if beyond:
            versions[name] = version
    return versions


def has_only_snapshots(stream):
    """Tells whether snapshots stand in for events that the stream has lost."""
    return stream.first > max(stream.begun, 1) and stream.snapshot() is not None


def check_paths(state, params, outcome):
    """Rejects a mask with a path that none of the leader's selected events has. It may lack any of the expired ones."""
    if "mask" not in params.get("fields", ()) or params.get("allow_absent"):
        return
    events = selected_events(state, params)
    stored = [event for event in events if not state.is_expired(event, outcome.sent)]

    def lack_a_path(some):
        found = {f"data.{key}" for event in some if event.data for key in json.loads(event.data)}
        return not found >= json.loads(params["replacement"]).keys()

    is_claimed = outcome.response.get("argument") == "allow_absent"
    if (stored and lack_a_path(events)) or (events and is_claimed and lack_a_path(stored)):
        raise Rejected("INVALID_ARGUMENT", argument="allow_absent")


def check_snapshot_head(state, params, outcome):
    """Rejects a snapshot if its stream was erased since its read.

    A new leader counts every erasure for all streams, and cannot place those that it has not applied yet.
    """
    later = [one for one in state.erasures if one.status["position"] > params.get("head", state.head)]
    is_outdated = any(params["stream"] in effect.outdated for one in later for effect in one.effects)
    may_be_unsure = "head" in params and state.erasures
    if is_outdated or (may_be_unsure and outcome.response.get("code") == "CONDITION_FAILED"):
        raise Rejected("CONDITION_FAILED")


def check_rejection(state, params, outcome):
    """Accepts a rejection if some stream can be its cause. Which events were removed is each node's own choice."""
    option = outcome.response.get("argument")
    if option not in ALLOWANCES[1:] or params.get(option) or params.get("keep_snapshots") or params.get("dry_run"):
        return
    if option == "allow_state_loss":
        deleted = (one for one in state.streams.values() if one.state == "deleted" and one.first > max(one.begun, 1))
        is_possible = any(map(has_only_snapshots, state.streams.values())) or any(one.snapshots for one in deleted)
    else:
        is_possible = any(one.snapshots and (one.first_version() > 1 or one.begun) for one in state.streams.values())
    if is_possible:
        raise Rejected("INVALID_ARGUMENT", argument=option)


def check_success(state, params, events, standing):
    """Checks that an erasure has lost no state that it did not select, and has left no snapshot of what it did select.

    `standing` has the streams whose snapshots stood in for lost events before.
    """
    selected = {event.position for event in events} if "data" in params.get("fields", FIELDS) else set()
    for stream in standing if not params.get("allow_state_loss") else ():
        lost = [event for event in stream.events if stream.begun <= event.version < stream.first]
        is_selected = all(event.position in selected for event in lost)
        require(stream.snapshot() or is_selected, f"an erasure has destroyed the only state of {stream.name}")
    if params.get("keep_snapshots") or params.get("allow_unverified"):
        return
    for event in events:
        stream = state.stream(event.stream)
        snapshot = stream.snapshot()
        includes = snapshot and stream.begun <= event.version <= snapshot.version
        require(not includes, f"a snapshot of {stream.name} keeps the erased event at position {event.position}")


def erase(state, params, outcome):
    check_paths(state, params, outcome)
    check_rejection(state, params, outcome)
    events, found, expected = (matching_events if "query" in params else named_events)(state, params, outcome)
    if params.get("dry_run") or not (events or outcome.has_written(state)):
        return {**expected, "erasure": None}
    number, position = len(state.erasures) + 1, state.next_position()
    fields = [name for name in (*FIELDS, "mask") if name in params.get("fields", FIELDS)]
    status = {
        "erasure": number,
        "position": position,
        "created": outcome.time(),
        "events": outcome.response.get("events"),
        "fields": fields,
        "reason": params.get("reason", ""),
    }
    positions = sorted(event.position for event in events)
    keeps = params.get("keep_snapshots", False)
    effect = Effect(positions, fields, params.get("replacement", b""), keeps, {})
    if not keeps:
        record, now = outcome.record, outcome.sent
        effect.outdated = {event.stream for event in events if not state.is_expired(event, now)}
        effect.snapshots = erased_snapshots(state, first_versions(found), listed_snapshots(record), now)
        effect.in_backups = erased_snapshots(state, effect.snapshots, scoped_snapshots(state, record), now)
        if "query" in params:
            named = {name for item in params["query"] for name in item.get("streams", ())}
            named |= {name for name, _ in [*listed_snapshots(record), *scoped_snapshots(state, record)]}
            effect.unnamed = effect.snapshots.keys() - named
    standing = [stream for stream in state.streams.values() if has_only_snapshots(stream)]
    carry_out(state, effect, position, number)
    check_success(state, params, events, standing)
    state.erasures.append(Erasure(status, [effect]))
    state.notices.append(Notice(position, {"what": "erased", "erasure": number}))
    return {**expected, "erasure": number, "position": position}


def check_restored_states(standing, effects, named):
    """Checks that a restore has named each stream whose only state it has erased without the events."""
    selected = {position for effect in effects if "data" in effect.fields for position in effect.positions}
    for stream in (stream for stream in standing if not stream.snapshot() and stream.name not in named):
        lost = {event.position for event in stream.events if stream.begun <= event.version < stream.first}
        require(lost <= selected, f"a restore has destroyed the only state of {stream.name} without naming it")


def restore(state, later_erasures, backed_up, records, unverified):
    """Applies the erasures that were made after the backup that `state` describes.

    `records` are those that the restore appended. Their number is the cluster's choice: it leaves out erasures that
    cover nothing in the backup, and splits large ones.

    `unverified` are the streams that the restore printed. The backup lacks their first events, so it cannot tell
    whether a category or prefix covered those. Their snapshots may stay, unless an erasure names the stream or covers
    an event in the backup.
    """
    effects = []
    for effect in (effect for erasure in later_erasures for effect in erasure.effects):
        positions = [one for one in effect.positions if one <= state.head]
        snapshots = effect.snapshots | effect.in_backups
        for name in effect.unnamed & unverified:
            snapshots.pop(name, None)
        stored = [event for event in map(state.events.get, positions) if not state.is_expired(event, backed_up)]
        for name, version in first_versions(stored).items() if not effect.keeps_snapshots else ():
            snapshots[name] = min(version, snapshots.get(name, version))
        effects.append(replace(effect, positions=positions, snapshots=snapshots, in_backups={}))
        carry_out(state, effects[-1], state.head, 0)
    for record in records:
        number, position = len(state.erasures) + 1, state.next_position()
        expect({"record": [position, number, "$erasures"]}, {"record": [*record[:CREATED], record[STREAM]]})
        effects.append(Effect([], [], b"", False, erased_snapshots(state, {}, listed_snapshots(record), backed_up)))
        carry_out(state, effects[-1], position, 0)
        state.erasures.append(Erasure({"erasure": number, "position": position}, effects))
        state.notices.append(Notice(position, {"what": "erased", "erasure": number}))
        effects = []
