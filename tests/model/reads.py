"""The model's rules for reads: one function for each read method, which raises Violation for a wrong response."""

import collections
import re

import msgpack
from annal_rpc import POSITION, STREAM
from expect import Between, expect, require
from markers import markers_in
from query_model import category_of


def not_found(what):
    return {"code": "NOT_FOUND", "what": what}


def stream_fields(stream, now):
    fields = {"state": stream.state, "version": stream.version, "first_version": stream.first_version()}
    if stream.state == "none":
        return {"code": "STREAM_NOT_FOUND", "stream": stream.name}
    return {**fields, "undelete_until": stream.undelete_until if stream.can_undelete(now) else None}


def select(events, params, key):
    """Returns the events within `from` and `to`, in the direction of the read."""
    start, stop = params.get("from"), params.get("to")
    if params.get("direction") == "backward":
        start, stop, events = stop, start, events[::-1]
    return [event for event in events if (start or 0) <= key(event) and (not stop or key(event) <= stop)]


def check_page(events, params, response, key, may_be_short=False):
    """Checks that a page is a prefix of `events`, and that reading on from `next` neither skips nor repeats."""
    expect({}, response)
    limit, count = params.get("limit", 1000), len(response["events"])
    if not (may_be_short or "max_bytes" in params):
        count = limit
    page, rest = events[: min(count, limit)], events[min(count, limit) :]
    expect({"events": [event.record() for event in page]}, response)
    if params.get("marks"):
        erased = sorted(event.position for event in page if event.erased)
        expect({"erased": erased}, {"erased": sorted(response.get("erased") or [])})
    if rest:
        last = key(page[-1]) if page else params.get("from") or 0
        if params.get("direction") == "backward":
            following = Between(key(rest[0]), last - 1 if last else float("inf"))
        else:
            following = Between(last + 1, key(rest[0]))
        expect({"end": False, "next": following}, response)
    elif not response["end"] and page:
        step = -1 if params.get("direction") == "backward" else 1
        require((response["next"] - key(page[-1])) * step > 0, "`next` repeats an event")


def version_of(event):
    return event.version


def position_of(event):
    return event.position


def read_stream(state, params, response, now):
    stream = state.stream(params["stream"])
    expect(stream_fields(stream, now), response)
    if stream.state != "none":
        check_page(select(stream.readable(), params, version_of), params, response, version_of)


def snapshot_fields(snapshot):
    return {"version": snapshot.version, "type": snapshot.type, "data": snapshot.data, "created": snapshot.created}


def load(state, params, response, now):
    stream = state.stream(params["stream"])
    fields = stream_fields(stream, now)
    fields.pop("undelete_until", None)
    expect(fields, response)
    if stream.state != "none":
        snapshot = stream.snapshot()
        expect({"snapshot": snapshot and snapshot_fields(snapshot)}, response)
        events = [event for event in stream.readable() if not snapshot or event.version > snapshot.version]
        check_page(events, {"limit": 10000, **params}, response, version_of)


def require_no_erased_data(state, response):
    shown = markers_in(msgpack.packb(response)) & state.erased_markers.keys()
    shown = shown and shown & state.forbidden_markers()
    require(not shown, f"the response has erased markers: {shown}")


def read_system(state, params, response):
    """System records are not modeled. The events between them must be right, and none may show erased data."""
    expect({}, response)
    last = state.head if response["end"] else response["next"] - 1
    events = [event.record() for event in select(state.readable(), {**params, "to": last}, position_of)]
    expect({"events": events}, {"events": [one for one in response["events"] if not one[STREAM].startswith("$")]})
    for record in response["events"]:
        if record[STREAM].startswith("$"):
            require(record[POSITION] not in state.events, f"a system record has the position of an event: {record}")
    require_no_erased_data(state, response)


def read_all(state, params, response, _now):
    if params.get("system"):
        read_system(state, params, response)
        return
    events = select(state.readable(params.get("query", "all")), params, position_of)
    if params.get("erased") == "skip":
        events = [event for event in events if not event.erased]
    if text := params.get("text", "").lower().encode():
        events = [event for event in events if text in event.data.lower() or text in event.metadata.lower()]
    check_page(events, params, response, position_of, may_be_short=True)
    expect({"last_event": state.last_event}, response)


def read_event(state, params, response, now):
    if "id" in params:
        event = state.ids.get(params["id"])
    elif "position" in params:
        event = state.events.get(params["position"])
    else:
        event = state.stream(params["stream"]).event(params["version"])
    if event is None:
        expect(not_found("event"), response)
    elif state.is_readable(event):
        expect({"event": event.record()}, response)
    elif "id" in params and state.is_expired(event, now):
        expect({**not_found("event"), "gone": None}, response)
    else:
        expect({**not_found("event"), "gone": True}, response)


def stream_info(state, params, response, now):
    stream = state.stream(params["stream"])
    expect(stream_fields(stream, now), response)
    if stream.state != "none":
        events = stream.readable()
        expect({"count": len(events), "updated": stream.events[-1].created}, response)
        if events:
            expect({"created": events[0].created}, response)


def check_list(key, rows, params, response):
    """Checks a page of a list. `rows` has the expected row for each name."""
    names = sorted(rows, key=str.encode)
    names = [name for name in names if name.startswith(params.get("prefix", ""))]
    names = [name for name in names if name.encode() > params.get("after", "").encode()]
    expect({}, response)
    if response["end"]:
        expect({"next": None}, response)
    else:  # a page may be shorter than its limit
        require(response["next"].encode() > params.get("after", "").encode(), "`next` does not advance")
        names = [name for name in names if name.encode() <= response["next"].encode()]
    expect({key: [rows[name] for name in names]}, response)
    require(len(names) <= params.get("limit", len(names)), "the page exceeds its limit")


def stream_list(state, params, response, now):
    rows = {
        name: [name, stream.version]
        for name, stream in state.streams.items()
        if (stream.state == "live" or (params.get("deleted") and stream.can_undelete(now)))
        and params.get("category") in (None, category_of(name))
    }
    check_list("streams", rows, params, response)


def check_counts(key, names, params, response):
    check_list(key, {name: [name, count] for name, count in collections.Counter(names).items()}, params, response)


def category_list(state, params, response, _now):
    check_counts("categories", (category_of(event.stream) for event in state.readable()), params, response)


def type_list(state, params, response, _now):
    check_counts("types", (event.type for event in state.readable()), params, response)


def count(state, params, response, _now):
    expect({"count": len(state.readable(params.get("query", "all")))}, response)


def position_at(state, params, response, _now):
    events = state.readable()
    before = max((event.position for event in events if event.created < params["time"]), default=0)
    first = min((event.position for event in events if event.created >= params["time"]), default=state.head + 1)
    expect({"position": Between(before + 1, first)}, response)
    found = state.events.get(response["position"])
    require(found is None or state.is_readable(found), f"position {response['position']} is not readable")


def checkpoint_get(state, params, response, _now):
    expect(state.checkpoints.get(params["consumer"], not_found("checkpoint")), response)


def checkpoint_wait(state, params, response, _now):
    stored = state.checkpoints[params["consumer"]]
    expect({"position": stored["position"], "epoch": stored["epoch"]}, response)


def checkpoint_list(state, params, response, _now):
    rows = {consumer: {"consumer": consumer, **stored} for consumer, stored in state.checkpoints.items()}
    check_list("checkpoints", rows, params, response)


def snapshot_get(state, params, response, _now):
    snapshot = state.stream(params["stream"]).snapshot(params.get("max_version"))
    expect(snapshot_fields(snapshot) if snapshot else not_found("snapshot"), response)


def retention_get(state, params, response, _now):
    kind = "stream" if "stream" in params else "category"
    own = state.retentions.get((kind, params[kind]), {})
    inherited = state.retentions.get(("category", category_of(params[kind])), {})
    limits = {key: own.get(key) or inherited.get(key) for key in ("max_age_s", "max_count")}
    source = kind if any(own.get(key) for key in limits) else "category" if any(limits.values()) else "none"
    expect({**limits, "revision": own.get("revision", 0), "from": source}, response)


def erasure_status(state, params, response, _now):
    statuses = [erasure.status for erasure in state.erasures]
    if "erasure" not in params:
        expect({"erasures": statuses[::-1][: params["limit"]]}, response)
    elif params["erasure"] > len(statuses):
        expect(not_found("erasure"), response)
    else:
        expect({"erasures": [statuses[params["erasure"] - 1]]}, response)


def erasure_list(state, params, response, _now):
    keys = ("erasure", "position", "created", "fields")
    listed = [{key: erasure.status[key] for key in keys if key in erasure.status} for erasure in state.erasures]
    expect({"count": len(listed)}, response)
    # The leader adds the field "copies" if a backup may need it.
    shown = [one | {"fields": [name for name in one["fields"] if name != "copies"]} for one in response["erasures"]]
    expect({"erasures": listed[params["from"] - 1 :][: len(shown) or 1]}, {"erasures": shown})
    require_no_erased_data(state, response)


def user_list(state, params, response, _now):
    check_list("users", state.users, params, response)


def token_list(state, params, response, _now):
    check_list("tokens", state.tokens, params, response)


def tag_list(_state, _params, response, _now):
    """This workload keeps no rule. The whole-node simulator compares kept ones."""
    expect({"rules": []}, response)


def timer_list(_state, _params, response, _now):
    """This workload sets no timer. tests/timers and the whole-node simulator compare pending ones."""
    expect({"timers": [], "end": True}, response)


def digest(state, _params, response, _now):
    """The hash depends on random salts, so it is compared between nodes instead."""
    expect({"position": state.head}, response)


CHECKS = {
    check.__name__: check
    for check in (
        read_stream, load, read_all, read_event, stream_info, stream_list, category_list, type_list, count,
        position_at, checkpoint_get, checkpoint_wait, checkpoint_list, snapshot_get, retention_get, erasure_status,
        erasure_list, user_list, token_list, tag_list, timer_list, digest,
    )
}  # fmt: skip


def node_independent(method, response):
    """Returns the part of a response that must be equal on all nodes at one head."""
    if method == "erasure_status" and "erasures" in response:
        local = ("nodes", "older_backups")
        return [{key: value for key, value in one.items() if key not in local} for one in response["erasures"]]
    if method == "read_all" and response.get("end"):  # nodes drop superseded checkpoints independently
        return [record for record in response["events"] if not record[STREAM].startswith("$checkpoint-")]
    if method == "read_all" or (method.endswith("_list") and response.get("end") is False):  # pages may be short
        return None
    if method == "erasure_list":  # anchors depend on the records that a node still has
        return [{**one, "anchors": None} for one in response.get("erasures", ())]
    if method == "timer_list":  # without the clock
        return response.get("timers")
    if method == "digest":
        return {"hash": response.get("hash")}
    return {key: value for key, value in response.items() if key != "message"}


def read_methods(path):
    """Returns the methods that the node's method table marks as reads."""
    with open(path, encoding="utf-8") as file:
        table = re.findall(r'X\("(\w+)",([^")]*)', file.read())
    return {name for name, flags in table if "METHOD_READS" in flags}
