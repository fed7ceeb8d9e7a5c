"""Tests of decisions without a server: given these events, expect those."""

import copy
import time
from collections.abc import Callable, Sequence
from typing import Any, overload

from ._client import AsyncClient, Made, MaybeAwaitable
from ._client_blocking import Client
from ._connection._blocking import run
from ._decisions import check_snapshot_options, known_events
from ._errors import EventIdConflict
from ._events import Appended, Event, NewEvent, NewEvents, event_list
from ._query import Query, check_query, matches
from ._tags import add_tags
from ._writes import check_queried_tags


class _History:
    def __init__(self, store: AsyncClient, events: Sequence[NewEvent]) -> None:
        self._store = store
        self._log: list[list[Any]] = []  # as on the wire
        self._append(events, 0, allow_missed=True)  # an earlier form of the data may lack a declared tag's field
        self._checked = len(self._log)

    def expect(self, *events: NewEvents) -> None:
        """Raise AssertionError unless the decisions since the last expect() have appended exactly these events. It
        compares streams, types, data and tags, and the metadata of expected events that have some."""
        wanted = [one for some in events for one in event_list(some)]
        found = self._store._events({"events": self._log[self._checked :]})
        self._checked = len(self._log)
        encoded = self._store._events({"events": [self._encode(one, 0, 0) for one in wanted]})
        differs = len(found) != len(wanted) or any(
            _compared(one, given) != _compared(other, given) for one, other, given in zip(found, encoded, wanted)
        )
        if differs:
            raise AssertionError(f"expected {_listed(encoded)}\nbut the decision appended {_listed(found)}")

    def _encode(self, event: NewEvent, position: int, version: int, allow_missed: bool = False) -> list[Any]:
        event = copy.copy(event)  # a test may use one object several times
        hook = self._store._metadata
        wire = event.to_wire(self._store._registry, hook() if hook else None)
        add_tags(self._store._registry.tag_rules, wire, allow_missed)
        payloads = [wire["data"], wire.get("metadata", b""), wire.get("tags", [])]
        return [position, version, 0, wire["id"], event.stream, wire["type"], *payloads]

    def _append(self, events: Sequence[NewEvent], created: int, allow_missed: bool = False) -> Appended | None:
        first, log = len(self._log), list(self._log)
        versions = {raw[4]: raw[1] for raw in log}
        for event in events:
            raw = self._encode(event, len(log) + 1, 0, allow_missed)
            raw[1] = versions[raw[4]] = versions.get(raw[4], 0) + 1
            raw[2] = created
            log.append(raw)
        self._log = log
        written = {raw[4]: raw[1] for raw in log[first:]}
        return Appended(first + 1, len(log), written, False, created) if events else None

    async def _decide(self, query: Query, decision: Callable[[list[Event]], Any], updated: str = "") -> Appended | None:
        check_query(query)
        query = self._store._registry.handled(query)
        page = {"events": [raw for raw in self._log if matches(query, raw[4], raw[5], raw[8])]}
        made = event_list(await self._store._result_of(decision(known_events(self._store, page))))
        first = len(self._log)
        appended = self._duplicate(made) or self._append(made, time.time_ns())
        writes = [{"stream": raw[4], "events": [{"type": raw[5], "tags": raw[8]}]} for raw in self._log[first:]]
        try:
            check_queried_tags(self._store._registry, [query], made, writes)
            self._store._registry.check_update(updated, writes)
        except ValueError:
            self._log = self._log[:first]  # a real store is not reached
            raise
        return appended

    def _duplicate(self, events: Sequence[NewEvent]) -> Appended | None:
        """Return the original result if the events are already stored, as a node does."""
        ids = [event.id and event.id.bytes for event in events]
        stored = [raw for raw in self._log if raw[3] in ids]
        if not stored:
            return None
        wanted = [(stored[0][0] + index, ids[index], event.stream) for index, event in enumerate(events)]
        if [(raw[0], raw[3], raw[4]) for raw in stored] != wanted:
            raise EventIdConflict("only some of the event IDs are already stored, or in another order or stream")
        return Appended(stored[0][0], stored[-1][0], {raw[4]: raw[1] for raw in stored}, True, stored[0][2])

    async def _update[State](
        self, stream: str, fold: Callable[[State, Event], State], decision: Callable[[State], Any], initial: State
    ) -> Appended | None:
        def on_events(events: list[Event]) -> Any:
            state = copy.deepcopy(initial)
            for event in events:
                state = fold(state, event)
            return decision(state)

        return await self._decide(Query(({"streams": [stream]},)), on_events, stream)


def _payload(event: Event, name: str) -> Any:
    try:
        return getattr(event, name)
    except ValueError:
        return getattr(event, f"{name}_bytes")


def _compared(event: Event, expected: NewEvent) -> tuple[Any, ...]:
    # An event without a stream and tags gets a stream that is named after its ID.
    stream = "" if event.stream == f"event-{event.id}" else event.stream
    metadata = None if expected.metadata is None else _payload(event, "metadata")
    return stream, event.type, _payload(event, "data"), set(event.tags), metadata


def _listed(events: Sequence[Event]) -> str:
    lines = [
        f"\n  {one.type} in {one.stream}: {_payload(one, 'data')!r}, tags {one.tags}"
        + (f", metadata {_payload(one, 'metadata')!r}" if one.metadata_bytes else "")
        for one in events
    ]
    return "".join(lines) or "no events"


class Given(_History):
    """Stands in for a Client in code that calls decide() or update(). Timeouts and snapshots have no effect."""

    def decide(self, query: Query, decision: Callable[[list[Event]], Made], **_options: Any) -> Appended | None:
        return run(self._decide(query, decision))

    def update[State](
        self,
        stream: str,
        fold: Callable[[State, Event], State],
        decision: Callable[[State], Made],
        initial: State,
        *,
        snapshot_every: int = 0,
        snapshot_type: str | None = None,
        **_options: Any,
    ) -> Appended | None:
        check_snapshot_options(snapshot_every, snapshot_type)
        return run(self._update(stream, fold, decision, initial))


class AsyncGiven(_History):
    """Stands in for an AsyncClient in code that calls decide() or update(). Timeouts and snapshots have no effect."""

    async def decide(
        self, query: Query, decision: Callable[[list[Event]], MaybeAwaitable[Made]], **_options: Any
    ) -> Appended | None:
        return await self._decide(query, decision)

    async def update[State](
        self,
        stream: str,
        fold: Callable[[State, Event], State],
        decision: Callable[[State], MaybeAwaitable[Made]],
        initial: State,
        *,
        snapshot_every: int = 0,
        snapshot_type: str | None = None,
        **_options: Any,
    ) -> Appended | None:
        check_snapshot_options(snapshot_every, snapshot_type)
        return await self._update(stream, fold, decision, initial)


@overload
def given(store: Client, *events: NewEvents) -> Given: ...
@overload
def given(store: AsyncClient, *events: NewEvents) -> AsyncGiven: ...
def given(store: Client | AsyncClient, *events: NewEvents) -> Given | AsyncGiven:
    """Return a stand-in for `store` that holds these events in memory. Call its decide() or update(), and then
    expect(). A decision receives only the events that match its query or stream. `store` supplies the event types,
    upcasters and former names, and opens no connection."""
    if not isinstance(store, (Client, AsyncClient)):
        raise TypeError(f"invalid store {store!r}: expected a client, as in given(annal.connect(), new(…))")
    listed = [one for some in events for one in event_list(some)]
    return Given(store._client, listed) if isinstance(store, Client) else AsyncGiven(store, listed)
