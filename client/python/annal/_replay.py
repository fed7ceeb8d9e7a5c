"""Finds the events that a read model must apply again after a truncation, an undelete or an erasure.

Every read includes the notification at `position`, and returns nothing after it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from . import _errors as errors
from ._events import Event
from ._query import Query, matches

if TYPE_CHECKING:
    from ._client import AsyncClient

NAMES_MAX = 1024  # in one query
GAP_MAX = 50  # one read covers erased positions that are at most this far apart
STREAM_PARTS = ("streams", "categories", "stream_prefix")


async def erased_streams(store: AsyncClient, query: Query, erased: Sequence[int], position: int) -> list[str]:
    """Return the streams in which an erasure may affect a model with this query."""
    # The erasure may have removed the tags by which an event matched.
    items = tuple({part: item[part] for part in item if part != "tags"} for item in query.items)
    untagged, wanted = Query(items if all(items) else ()), set(erased)
    ranges: list[list[int]] = []
    for one in sorted(wanted):
        if not ranges or one - ranges[-1][1] > GAP_MAX:
            ranges.append([one, one])
        ranges[-1][1] = one
    streams = set()
    for first, last in ranges:
        async for event in store.read(untagged, after=first - 1, to=last, consistency=position):
            if event.position in wanted:
                streams.add(event.stream)
    return sorted(streams)


async def events_of(store: AsyncClient, query: Query, streams: Sequence[str], position: int) -> list[Event]:
    """Return the events of these streams that match the query, in log order."""
    found: dict[int, Event] = {}
    for item in query.items or ({},):
        where = Query(({part: item[part] for part in item if part in STREAM_PARTS},))
        what: dict[str, Any] = {part: item[part] for part in item if part not in STREAM_PARTS}
        names = [stream for stream in streams if matches(where, stream, "", [])]
        room = NAMES_MAX - sum(map(len, what.values()))
        if room < 1:
            what, room = {}, NAMES_MAX
        for first in range(0, len(names), room):
            some = Query(({**what, "streams": names[first : first + room]},))
            async for event in store.read(some, to=position, consistency=position):
                if matches(query, event.stream, event.stored_type, event.tags):
                    found[event.position] = event
    return [found[one] for one in sorted(found)]


async def has_events(store: AsyncClient, query: Query, name: str, position: int) -> bool:
    """Return whether this text, which can be anything, names a readable stream with an event that matches the query."""
    try:
        return bool(position and await events_of(store, query, [name], position))
    except (errors.InvalidArgument, errors.AccessDenied):
        return False


async def is_event(store: AsyncClient, stream: str, position: Any, version: Any, until: int) -> bool:
    """Return whether these values, which can be anything, are the position and version of an event of the stream."""
    if not (isinstance(position, int) and 0 < position <= until):
        return False
    found = store.read(Query(({"streams": [stream]},)), after=position - 1, to=position, consistency=until)
    return [event.version async for event in found] == [version]


async def is_stream(store: AsyncClient, name: str | None) -> bool:
    """Return whether a stream with this name has ever existed, among those that the client may read."""
    try:
        return bool(name and await store.stream_info(name))
    except (errors.StreamNotFound, errors.InvalidArgument, errors.AccessDenied):
        return False


async def follows_gap(store: AsyncClient, event: Event) -> bool:
    """Return whether an earlier event of the same stream was truncated, deleted or erased."""
    count = 0
    async for earlier in store.read(event.stream, to=event.version - 1, consistency=event.position):
        count += 1
        if earlier.erased or earlier.version != count:
            return True
    return count < event.version - 1
