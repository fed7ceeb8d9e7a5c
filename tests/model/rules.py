"""The model's rules for writes, taken from the manual.

Each rule changes the state and returns the expected response, or raises Rejected. A rule looks at the actual response
only where the manual leaves the cluster a choice.
"""

import json
from dataclasses import dataclass

import erasures
import msgpack
from annal_rpc import CREATED, ID
from expect import Between, Chosen, expect, require
from markers import markers_in
from outcome import Notice, Rejected
from query_model import category_of
from state import ID_RETENTION, UNDELETE_TIME, Event, Snapshot, Stream

CONDITION_SCAN_MAX = 65536


@dataclass
class Claim:
    holder: str
    may_have_expired: bool = False


@dataclass
class Request:
    method: str
    stream: str
    response: dict
    written: int


# ---- append ----


def writes_of(params):
    return [params] if "stream" in params else params.get("writes", [])


def holds(stream, expected):
    if expected == "no_stream":
        return stream.state != "live"
    if expected == "stream_exists":
        return stream.state == "live"
    return expected == "any" or (stream.version == expected and stream.state != "tombstoned")


def violation(index, stream, **more):
    return {"index": index, "stream": stream.name, "actual": stream.version, "state": stream.state, **more}


def check_expectations(state, params):
    violations, seen = [], set()
    for index, write in [*enumerate(writes_of(params)), *enumerate(params.get("checks", []))]:
        stream, expected = state.stream(write["stream"]), write.get("expected_version", "any")
        if stream.name in seen:
            continue
        seen.add(stream.name)
        if "first_version" in write:
            if stream.version not in (0, write["first_version"] - 1):
                violations.append(violation(index, stream))
        elif not holds(stream, expected):
            violations.append(violation(index, stream, expected=expected))
    if violations and "on_conflict" in params:
        stream, expected = state.stream(params["stream"]), params["expected_version"]
        unseen = [event.record() for event in stream.readable() if event.version > expected]
        raise Rejected("WRONG_EXPECTED_VERSION", violations=violations, events=unseen)
    if violations:
        raise Rejected("WRONG_EXPECTED_VERSION", violations=violations)


def scanned_events(state, item, span):
    """Returns how many events of a range count against the limit for conditions with a stream prefix."""
    prefix = item.get("stream_prefix", "")
    if not prefix or "streams" in item or ("categories" in item and "-" not in prefix):
        return 0
    candidates = {key: value for key, value in item.items() if key != "stream_prefix"}
    if "-" in prefix:
        candidates["categories"] = {category_of(prefix)} & set(item.get("categories", [category_of(prefix)]))
    return sum(event.position in span for event in state.readable([candidates]))


def check_conditions(state, params):
    conditions, scanned = params.get("condition", []), 0
    for index, condition in enumerate([conditions] if isinstance(conditions, dict) else conditions):
        if condition.get("after", 0) > state.head:  # a retry from before a restore
            raise Rejected("INVALID_ARGUMENT", argument="condition")
        span, found = range(condition.get("after", 0) + 1, state.head + 1), None
        for item in [{}] if condition["fail_if"] == "all" else condition["fail_if"]:
            match = next((event.position for event in state.readable([item]) if event.position in span), None)
            scanned += scanned_events(state, item, range(span.start, match + 1) if match else span)
            if scanned > CONDITION_SCAN_MAX:
                raise Rejected("INVALID_ARGUMENT")
            if match:
                span, found = range(span.start, match), match
        if found:
            raise Rejected("CONDITION_FAILED", index=index, position=found)


def remembered_events(state, params, now):
    """Returns the stored event, or None, for each event of an append."""
    stored = [state.ids.get(event.get("id")) for write in writes_of(params) for event in write["events"]]
    return [None if event is None or state.is_expired(event, now) else event for event in stored]


def append_response(params, events):
    response = {
        "first_position": events[0].position,
        "position": events[-1].position,
        "versions": {event.stream: event.version for event in events},
        "created": events[-1].created,
    }
    if "stream" in params:
        response |= {"first_version": events[0].version, "version": events[-1].version}
    return response


def repeated_append(state, params, stored):
    streams = [write["stream"] for write in writes_of(params) for _ in write["events"]]
    is_same = all(stored) and all(
        (event.stream, event.position) == (stream, stored[0].position + index)
        for index, (event, stream) in enumerate(zip(stored, streams))
    )
    if not is_same or params.get("on_duplicate") == "refuse":
        raise Rejected("EVENT_ID_CONFLICT")
    response = {**append_response(params, stored), "duplicate": True}
    if "checkpoint" in params:
        checkpoint = stored_checkpoint(state, params["checkpoint"]["consumer"])
        response["checkpoint"] = {"position": checkpoint["position"], "epoch": checkpoint["epoch"]}
    return response


def with_original_time(metadata, created):
    if metadata and not metadata.startswith(b"{"):
        return metadata
    return json.dumps({"original_created": created, **json.loads(metadata or "{}")}, separators=(",", ":")).encode()


def add_event(state, write, given, created, written):
    stream = state.streams.setdefault(write["stream"], Stream(write["stream"]))
    if stream.state == "none":
        stream.version = write.get("first_version", 1) - 1
    if stream.state != "live":
        stream.first = stream.version + 1
        for snapshot in stream.snapshots:
            snapshot.dropped = True
        stream.begun = stream.first if stream.state == "deleted" else 0
    stream.state, stream.undelete_until, stream.just_undeleted = "live", None, False
    stream.version += 1
    metadata = given.get("metadata", b"")
    if created < state.last_created:
        metadata, created = with_original_time(metadata, created), state.last_created
    event = Event(
        state.next_position(), stream.version, created, given["id"], stream.name, given["type"],
        given["data"], metadata, list(dict.fromkeys(given.get("tags", []))), written,
    )  # fmt: skip
    stream.events.append(event)
    stream.kinds.add((event.type, tuple(event.tags)))
    state.events[event.position] = state.ids[event.id] = event
    state.last_event, state.last_created = event.position, created
    if count := state.limit(stream.name, "max_count"):
        stream.truncate(stream.version + 1 - count, event.position)
    return event


def append(state, params, outcome):
    for write in writes_of(params):
        if state.stream(write["stream"]).state == "tombstoned":
            raise Rejected("STREAM_TOMBSTONED", stream=write["stream"])
    stored = remembered_events(state, params, outcome.sent)
    if any(stored):
        return repeated_append(state, params, stored)
    check_expectations(state, params)
    check_conditions(state, params)
    if "checkpoint" in params:
        check_checkpoint(state, params["checkpoint"])

    given = [(write, event) for write in writes_of(params) for event in write["events"]]
    times, response = params.get("created"), {}
    if outcome.record:
        given = [(write, {**event, "id": outcome.record[ID]}) for write, event in given]
    if given and times is None:
        times = outcome.record[CREATED] if outcome.record else outcome.response.get("created")
        require("code" not in outcome.response, f"the append was rejected: {outcome.response}")
        expect({"created": Between(max(outcome.sent, state.last_created), outcome.received)}, {"created": times})
    if given:
        times = times if isinstance(times, list) else [times] * len(given)
        events = [add_event(state, *pair, time, outcome.sent) for pair, time in zip(given, times)]
        response = append_response(params, events)
    if "checkpoint" in params:
        updated = state.last_created if given else outcome.time()
        checkpoint = store_checkpoint(state, params["checkpoint"], updated)
        response["checkpoint"] = {"position": checkpoint["position"], "epoch": checkpoint["epoch"]}
    if not outcome.is_resent:
        response["duplicate"] = False
    return {"position": state.head, **response}


# ---- checkpoints and claims ----


def stored_checkpoint(state, consumer):
    return state.checkpoints.get(consumer, {"position": 0, "epoch": 0})


def check_checkpoint(state, params):
    stored = stored_checkpoint(state, params["consumer"])
    if params.get("epoch", 0) < stored["epoch"] or params.get("if_position", stored["position"]) != stored["position"]:
        raise Rejected(
            "CHECKPOINT_CONFLICT", consumer=params["consumer"], position=stored["position"], epoch=stored["epoch"]
        )


def store_checkpoint(state, params, updated):
    consumer, epoch = params["consumer"], params.get("epoch", 0)
    if epoch != stored_checkpoint(state, consumer)["epoch"]:
        state.claims.pop(consumer, None)
    state.checkpoints[consumer] = {"position": params["position"], "epoch": epoch, "updated": updated}
    state.next_position()
    return state.checkpoints[consumer]


def checkpoint_put(state, params, outcome):
    check_checkpoint(state, params)
    stored = state.checkpoints.get(params["consumer"])
    if params.get("advance") and stored and params["position"] <= stored["position"]:
        return {"position": stored["position"], "log_position": Between(1, state.head)}
    store_checkpoint(state, params, outcome.time())
    return {"position": params["position"], "log_position": state.head}


def checkpoint_delete(state, params, _outcome):
    if state.checkpoints.pop(params["consumer"], None) is None:
        raise Rejected("NOT_FOUND", what="checkpoint", consumer=params["consumer"])
    state.claims.pop(params["consumer"], None)
    state.deleted_checkpoints[params["consumer"]] = state.next_position()
    return {"log_position": state.head}


def check_holder(state, params, outcome):
    """Returns the current claim if it is the caller's. Rejects the call while another holder has the consumer."""
    held = state.claims.get(params["consumer"])
    if held is None or held.holder == params["holder"]:
        return held
    if not held.may_have_expired or outcome.response.get("code") == "CLAIM_HELD":
        raise Rejected("CLAIM_HELD", holder=held.holder)
    return None


def claim(state, params, outcome):
    consumer, held = params["consumer"], check_holder(state, params, outcome)
    stored, is_new = stored_checkpoint(state, consumer), consumer not in state.checkpoints
    if is_new and params.get("at_end"):
        stored["position"] = state.deleted_checkpoints.get(consumer, state.head)
    if not held or (held.may_have_expired and outcome.has_written(state)):
        epoch = state.head + 1
        stored = store_checkpoint(state, {**stored, "consumer": consumer, "epoch": epoch}, outcome.time())
    state.claims[consumer] = Claim(params["holder"])
    recreated = (is_new and consumer in state.deleted_checkpoints) or None
    return {"epoch": stored["epoch"], "position": stored["position"], "recreated": recreated}


def release(state, params, outcome):
    consumer = params["consumer"]
    if not check_holder(state, params, outcome):
        return {"log_position": None}
    del state.claims[consumer]
    store_checkpoint(state, {**state.checkpoints[consumer], "consumer": consumer}, outcome.time())
    return {"log_position": state.head}


# ---- snapshots ----


def existing_stream(state, params, *rejected_states):
    stream = state.stream(params["stream"])
    if stream.state == "none":
        raise Rejected("STREAM_NOT_FOUND", stream=stream.name)
    if stream.state in rejected_states:
        raise Rejected(f"STREAM_{stream.state.upper()}", stream=stream.name)
    return stream


def snapshot_put(state, params, outcome):
    stream = existing_stream(state, params, "deleted", "tombstoned")
    if not stream.begun <= params["version"] <= stream.version:
        raise Rejected("WRONG_EXPECTED_VERSION", violations=[violation(0, stream)])
    erasures.check_snapshot_head(state, params, outcome)
    position = state.next_position()
    stream.snapshots.append(Snapshot(params["version"], params["type"], params["data"], outcome.time(), position))
    return {"log_position": position}


def snapshot_delete(state, params, outcome):
    stream = state.stream(params["stream"])
    # If every snapshot is unreadable for another reason, the manual allows both responses.
    if not stream.snapshot() and (not stream.snapshots or not outcome.has_written(state)):
        raise Rejected("NOT_FOUND", what="snapshot", stream=stream.name)
    for snapshot in stream.snapshots:
        snapshot.dropped = True
    return {"log_position": state.next_position()}


# ---- the lifecycle of a stream ----


def stream_to_change(state, params, *rejected_states):
    stream, expected = state.stream(params["stream"]), params.get("expected_version", "any")
    if not holds(stream, expected) and not (stream.state == "tombstoned" and expected == stream.version):
        raise Rejected("WRONG_EXPECTED_VERSION", violations=[violation(0, stream, expected=expected)])
    return existing_stream(state, params, *rejected_states)


def record_change(state, has_written, is_change, notice):
    """Returns the response's position. A request that changes nothing may or may not write a record."""
    if not is_change and not has_written:
        return Between(1, state.head)
    state.notices.append(Notice(state.next_position(), notice, is_optional=not is_change))
    return state.head


def truncations(state, name):
    return [old for old in state.notices if old.body["what"] == "truncated" and old.body["stream"] == name]


def truncate_stream(state, stream, before, has_written):
    first, earlier = stream.first, truncations(state, stream.name)
    stream.truncate(before, state.head + 1)
    notice = {"what": "truncated", "stream": stream.name, "before": stream.first}
    position = record_change(state, has_written, stream.first != first, notice)
    if earlier and has_written:  # history may keep only the last truncation, which then has to be told
        state.notices[-1].is_optional &= all(old.is_optional for old in earlier)
        for old in earlier:
            old.is_optional = True
    return position


def stream_truncate(state, params, outcome):
    stream = stream_to_change(state, params, "deleted", "tombstoned")
    position = truncate_stream(state, stream, params["before"], outcome.has_written(state))
    return {"first_version": stream.first, "position": position}


def end_stream(state, stream, new_state, outcome, **more):
    is_change = stream.state != new_state
    for event in stream.readable():
        event.hidden_at = state.head + 1
    stream.state, stream.just_undeleted = new_state, False
    response = {"version": stream.version, **more}
    notice = {"what": new_state, "stream": stream.name, **response}
    position = record_change(state, outcome.has_written(state), is_change, notice)
    return {**response, "position": position}


def stream_delete(state, params, outcome):
    stream = stream_to_change(state, params, "tombstoned")
    if stream.state == "live":
        stream.undelete_until = Chosen(outcome.sent + UNDELETE_TIME, outcome.received + UNDELETE_TIME)
    if not stream.can_undelete(outcome.sent) and stream.state == "deleted":
        return end_stream(state, stream, "deleted", outcome)
    return end_stream(state, stream, "deleted", outcome, undelete_until=stream.undelete_until)


def stream_tombstone(state, params, outcome):
    stream = stream_to_change(state, params)
    return end_stream(state, stream, "tombstoned", outcome)


def stream_undelete(state, params, outcome):
    stream = existing_stream(state, params, "tombstoned")
    is_change = stream.can_undelete(outcome.sent)
    if not is_change and not stream.just_undeleted:
        raise Rejected("NOT_FOUND", what="deleted stream", stream=stream.name)
    notice = {"what": "undeleted", "stream": stream.name, "version": stream.version}
    position = record_change(state, outcome.has_written(state), is_change, notice)
    if is_change:
        stream.state, stream.undelete_until, stream.just_undeleted = "live", None, True
        for event in stream.readable():
            event.shown_at = position
    return {"version": stream.version, "position": position}


def retention_put(state, params, _outcome):
    kind = "stream" if "stream" in params else "category"
    revision = state.retentions.get((kind, params[kind]), {}).get("revision", 0)
    if params.get("if_revision", revision) != revision:
        raise Rejected("WRONG_EXPECTED_VERSION")
    limits = {key: params.get(key) for key in ("max_age_s", "max_count")}
    state.retentions[kind, params[kind]] = {**limits, "revision": revision + 1}
    position = state.next_position()
    # A category's count limit applies at the next append, even if the stream has only now lost its own limit.
    if kind == "stream" and (count := limits["max_count"]):
        stream = state.stream(params["stream"])
        stream.truncate(stream.version + 1 - count, position)
    return {"revision": revision + 1, "position": position}


def has_dead_snapshot(stream, records):
    """Returns whether the leader must truncate these records, which are what remains of the stream's snapshots."""
    if any(record[5] == "$snapshot-deleted" and record[6] for record in records[1:]):
        return True
    versions = [msgpack.unpackb(record[6])["version"] for record in records if record[5] == "$snapshot" and record[6]]
    return bool(versions) and versions[0] + 1 < stream.first


def expire(state, record, now):
    """Applies a record that the leader wrote by itself. It must truncate expired events, or snapshots."""
    position, _, _, _, name, kind, data = record[:7]
    require(kind == "$truncated", f"the cluster wrote a record that nobody asked for: {record}")
    if name.startswith("$truncated-$snapshot-"):  # no read may change, so the model keeps its snapshots
        state.head = position
        return
    stream, before = state.stream(name.removeprefix("$truncated-")), msgpack.unpackb(data)["first_version"]
    early = [event for event in stream.kept() if event.version < before and not state.is_too_old(event, now)]
    require(not early, f"the age limit removed an event too early: {early[:1]}")
    state.head = position - 1
    truncate_stream(state, stream, before, has_written=True)


# ---- users and tokens ----


def user_put(state, params, outcome):
    state.users[params["user"]] = {"user": params["user"], "grants": params["grants"], "updated": outcome.time()}
    return {"log_position": state.change_account(f"$user-{params['user']}")}


def user_delete(state, params, _outcome):
    if state.users.pop(params["user"], None) is None:
        raise Rejected("NOT_FOUND", what="user")
    return {"log_position": state.change_account(f"$user-{params['user']}")}


def token_make(state, params, outcome):
    if params["token"] in state.tokens:
        raise Rejected("INVALID_ARGUMENT")
    state.tokens[params["token"]] = {**params, "expires": None, "updated": outcome.time()}
    return {"log_position": state.change_account(f"$token-{params['token']}")}


def token_revoke(state, params, _outcome):
    if state.tokens.pop(params["token"], None) is None:
        raise Rejected("NOT_FOUND", what="token")
    return {"log_position": state.change_account(f"$token-{params['token']}")}


# ---- any write ----

RULES = {
    rule.__name__: rule
    for rule in (
        append, checkpoint_put, checkpoint_delete, claim, release, snapshot_put, snapshot_delete,
        stream_truncate, stream_delete, stream_undelete, stream_tombstone, retention_put, erasures.erase,
        user_put, user_delete, token_make, token_revoke,
    )
}  # fmt: skip


def is_forgotten(state, request, now):
    """Tells whether the id of a truncation is an hour old and the stream was truncated again."""
    if request.method != "stream_truncate" or now < request.written + ID_RETENTION:
        return False
    return any(notice.position > request.response["position"] for notice in truncations(state, request.stream))


def decide(state, method, params, outcome):
    request = state.requests.get(params.get("id"))
    if request and not is_forgotten(state, request, outcome.sent):
        return request.response
    # A request without effect need not be remembered, unless repeating it could remove later events.
    is_remembered = outcome.has_written(state) or params.get("before", 0) > state.stream(params.get("stream")).first
    expected = RULES[method](state, params, outcome)
    if "id" in params and is_remembered:
        response = {key: outcome.response.get(key) for key in expected if key != "missing"}
        state.requests[params["id"]] = Request(method, params.get("stream"), response, outcome.sent)
    return expected


def apply(state, method, params, outcome):
    """Applies a write to the model, and raises Violation if the cluster responded differently."""
    if method != "erase":
        # Even a rejected request puts its bytes into the Raft log, where they stay until the next scrub.
        for marker in markers_in(msgpack.packb(params)) & state.erased_markers.keys():
            state.erased_markers[marker] = len(state.erasures) + 1
    try:
        expected = decide(state, method, params, outcome)
    except Rejected as rejected:
        expected = rejected.response
    if outcome.is_lost:
        require("code" not in expected, f"the request wrote a record, but the model expects {expected}")
    else:
        expect(expected, outcome.response)
