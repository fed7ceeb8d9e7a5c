"""Checks subscriptions against the model, both a replay of history and subscribers that stay through faults."""

import contextlib

from annal_rpc import POSITION, STREAM, VERSION, ConnectionLost, NoAnswer, RpcError
from expect import Violation, brief, expect, require
from query_model import matches
from testbed import PATIENCE_S, TRANSIENT


def may_concern(query, stream):
    """Tells whether the query can match events of the stream, whatever their types and tags are."""
    if query == "all" or stream is None:
        return True
    by_name = [{key: value for key, value in item.items() if key not in ("types", "tags")} for item in query]
    return matches(by_name, [None] * 4 + [stream])


def replay(bed, node, params, head):
    """Subscribes, and returns (position, event or `life` notification) up to the point where it has caught up."""
    for _ in bed.attempts(f"node {node.number} replays {params}"):
        try:
            subscription = bed.connection(node).subscribe(PATIENCE_S, consistency={"at_least": head}, **params)
        except RpcError as error:
            require(error.code in TRANSIENT, f"subscribe failed: {error.fields}")
            continue
        items = []
        while (notification := subscription.next(PATIENCE_S))[0] != "caught_up":
            method, (_, *arguments) = notification
            require(method != "dropped", f"the subscription was dropped: {arguments}")
            if method == "events":
                items += [(record[POSITION], record) for record in arguments[0]]
            elif method == "life":
                items.append((arguments[1], arguments[0]))
        subscription.unsubscribe()
        break
    return items


def is_expiry(body):
    """Returns whether an item reports a count limit. Such a notification has no position of its own."""
    return isinstance(body, dict) and "count_limit" in body


def check_replay(state, params, items):
    after = params["after"]
    if "stream" in params:
        events = [event for event in state.stream(params["stream"]).readable() if event.version > after]
    else:
        events = [event for event in state.readable(params["query"]) if event.position > after]
    expected = [[event.position, event.record()] for event in events if not (event.erased and "erased" in params)]
    for _, body in items:
        if is_expiry(body):
            kept = [event for event in state.stream(body["stream"]).readable() if event.version < body["before"]]
            require(not kept and may_concern(params["query"], body["stream"]), f"a wrong expiry was reported: {body}")
    items = [item for item in items if not is_expiry(item[1])]
    told = {position for position, _ in items}
    expected += [
        [notice.position, notice.body]
        for notice in (state.notices if params.get("life") else ())
        if notice.position > after
        and may_concern(params["query"], notice.body.get("stream"))
        and (not notice.is_optional or notice.position in told)
    ]
    expect({"items": sorted(expected, key=lambda item: item[0])}, {"items": [list(item) for item in items]})


class Subscriber:
    """Follows one node, and resumes where it was when the node restarts.

    What it receives depends on timing, so it is checked against every state since `floor`, a position that its node had
    applied before: it may get an event only in a form that was readable then, and may skip only what was not readable.
    """

    def __init__(self, node, params, floor):
        self.node, self.params, self.floor = node, params, floor
        self.after = self.checked = params.pop("after")  # a version or a position
        self.connection = self.subscription = None
        self.received = []

    def connect(self, timeout_ms=5000):
        """Subscribes if there is no subscription. Returns False if the node does not accept one at the moment."""
        if self.subscription is None:
            try:
                self.connection = self.node.connect()
                params = {**self.params, "after": self.after, "timeout_ms": timeout_ms}
                self.subscription = self.connection.subscribe(PATIENCE_S, **params)
                self.floor = min(self.floor, self.subscription.head)
            except (OSError, ConnectionLost):
                self.close()
            except RpcError as error:
                require(error.code in TRANSIENT, f"subscribe {self.params} failed: {error.fields}")
                self.close()
        return self.subscription is not None

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = self.subscription = None

    def receive(self, timeout_s=0):
        """Takes the notifications that have arrived, or arrive within the timeout."""
        with contextlib.suppress(NoAnswer):
            while self.subscription:
                try:
                    method, arguments = self.subscription.next(timeout_s)
                except ConnectionLost:
                    method = "dropped"
                timeout_s = 0
                if method == "dropped":
                    self.close()
                elif method == "events":
                    self.received += arguments[1]
                    self.after = arguments[1][-1][VERSION if "stream" in self.params else POSITION]

    def follows(self, record):
        stream = self.params.get("stream")
        return record[STREAM] == stream if stream else matches(self.params["query"], record)

    def forms(self, state, event):
        """Returns the records that the event has had while it was readable, since `floor`."""
        if not state.is_readable(event) and event.hidden_at <= self.floor:
            return []
        return [event.record(), *(record for erased_at, record in event.earlier if erased_at > self.floor)]

    def check(self, bed, state):
        """Waits until all that is due has arrived, and checks what came since the last check."""
        start = self.checked
        key = VERSION if "stream" in self.params else POSITION
        readable = state.stream(self.params["stream"]).readable() if key == VERSION else state.readable()
        due = [event.record() for event in readable if event.shown_at <= self.floor]
        due = [record for record in due if record[key] > start and self.follows(record)]
        for _ in bed.attempts(f"the subscriber of {self.params} on node {self.node.number} gets {brief(due[-1:])}", 0):
            self.receive()
            if not due or self.after >= due[-1][key]:
                break
            if self.connect():
                self.receive(0.2)
        previous = start
        for record in self.received:
            event = state.events.get(record[POSITION])
            require(record[key] > previous, f"an event came twice or out of order: {brief(record)}")
            if not (event and self.follows(record) and record in self.forms(state, event)):
                raise Violation(f"an event came that was never readable in this form: {brief(record)}")
            previous = record[key]
        got = {record[POSITION] for record in self.received}
        skipped = [record for record in due if record[POSITION] not in got]
        require(not skipped, f"an event was skipped: {brief(skipped[:1])}")
        self.received, self.checked = [], self.after
