"""Finds the events that a read model must apply again after a truncation, an undelete or an erasure.

Every read includes the notification at `position`.
"""

from collections.abc import Sequence
from typing import Any

from .. import _errors as errors
from .._events import Event, Life
from .._query import Query, matches
lazy from .._client import AsyncClient

NAMES_MAX = 1024  # in one query
GAP_MAX = 50  # one read covers erased positions that are at most this far apart
STREAM_PARTS = ("streams", "categories", "stream_prefix")


def widened(query: Query, parts: Sequence[str] = STREAM_PARTS) -> Query:
    """Return the query with only these parts."""
    items = tuple({part: item[part] for part in item if part in parts} for item in query.items)
    return Query(items if all(items) else ())


async def origins(store: AsyncClient, query: Query, wanted: set[int], position: int) -> dict[int, tuple[str, int]]:
    """Return the stream and version of each event at the wanted positions that matches the query."""
    ranges: list[list[int]] = []
    for one in sorted(wanted):
        if not ranges or one - ranges[-1][1] > GAP_MAX:
            ranges.append([one, one])
        ranges[-1][1] = one
    found = {}
    for first, last in ranges:
        async for event in store.read(query, after=first - 1, to=last, limit=last - first + 1, consistency=position):
            if event.position in wanted:
                found[event.position] = event.stream, event.version
    return found


async def streams_of(store: AsyncClient, query: Query, life: Life, position: int) -> list[str]:
    """Return the streams in which a notification may affect a model with this query."""
    if life.what != "erased":
        return [life.stream]
    untagged = widened(query, (*STREAM_PARTS, "types"))  # the erasure may have removed the tags that matched
    return sorted({stream for stream, _ in (await origins(store, untagged, set(life.positions), position)).values()})


async def events_of(
    store: AsyncClient, query: Query, streams: Sequence[str], position: int, as_of: int = 0
) -> list[Event]:
    """Return the events of these streams that match the query, in log order, with all erasures up to `as_of`."""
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
            async for event in store.read(some, to=position, consistency=max(position, as_of)):
                if matches(query, event.stream, event.stored_type, event.tags):
                    found[event.position] = event
    return [found[one] for one in sorted(found)]


async def has_events(store: AsyncClient, query: Query, name: str, position: int) -> bool:
    """Return whether this text, which can be anything, names a readable stream with an event that matches the query."""
    try:
        return bool(position and await events_of(store, query, [name], position))
    except errors.InvalidArgument, errors.AccessDenied:
        return False


async def is_stream(store: AsyncClient, name: str | None) -> bool:
    """Return whether a stream with this name has ever existed, among those that the client may read."""
    try:
        return bool(name and await store.stream_info(name))
    except errors.StreamNotFound, errors.InvalidArgument, errors.AccessDenied:
        return False


async def follows_gap(store: AsyncClient, event: Event) -> bool:
    """Return whether an earlier event of the same stream was truncated, deleted or erased."""
    count = 0
    async for earlier in store.read(event.stream, to=event.version - 1, consistency=event.position):
        count += 1
        if earlier.erased or earlier.version != count:
            return True
    return count < event.version - 1
