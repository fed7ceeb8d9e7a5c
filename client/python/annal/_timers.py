"""Timers with a due time: their stored form, and how due ones are found and fired.

A timer is a stream, and only its last event counts. The due second is a tag of the TimerSet event, so the tag index
finds what is due. Firing appends TimerDue with the TimerSet's version as the expected one, so it is safe to repeat.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any
from uuid import UUID

from . import _errors as errors
from ._codecs import to_bytes
from ._consumers._outputs import metadata_of
from ._events import Event, NewEvent, new, to_nanoseconds
lazy from ._client import AsyncClient

SET, CANCELED, DUE = "annal.TimerSet", "annal.TimerCanceled", "annal.TimerDue"
TAG = "annal.due:"
BEFORE_ALL = -1  # earlier than every due second
SECOND_MAX = 253_402_300_799  # the end of the year 9999
PAGE_EVENTS = 500  # in one read, and in one append
METADATA_BYTES_MAX = 2048  # that a TimerDue inherits

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)
_SPELLING = re.compile(r"\d{4}-\d\d-\d\dT([01]\d|2[0-3]):\d\d:\d\dZ", re.ASCII)

Step = Callable[[], Awaitable[Any]]


def set_timer(stream: str, at: datetime, *, id: UUID | None = None) -> NewEvent:
    """Create the event that sets the timer `stream`, or moves it if it is pending. Append it like any other event.

    `at` must have a time zone, and is rounded up to a second. A time in the past fires at once. Give the timer a stream
    of its own, such as "Reminder-7", and handle its category with on_timer(). As with new(), a fixed `id` makes a
    repeated append idempotent."""
    return new(_check_stream(stream), SET, {}, [TAG + text_of(second_of(at))], id=id)


def cancel_timer(stream: str, *, id: UUID | None = None) -> NewEvent:
    """Create the event that cancels the timer `stream`. Once it is appended, on_timer() stores no output of that timer.
    It is harmless if no timer is pending."""
    return new(_check_stream(stream), CANCELED, {}, id=id)


def _check_stream(stream: str) -> str:
    if not isinstance(stream, str) or not stream:
        kind = ValueError if isinstance(stream, str) else TypeError
        raise kind(f"invalid timer {stream!r}: expected a stream name, such as 'Reminder-7'")
    return stream


def check_category(category: str) -> str:
    if not isinstance(category, str) or not category or "-" in category:
        kind = ValueError if isinstance(category, str) else TypeError
        raise kind(f"invalid category {category!r}: expected a name without '-', such as 'Reminder' for 'Reminder-7'")
    return category


def second_of(at: datetime) -> int:
    """Return the seconds since the Unix epoch, rounded up."""
    if not isinstance(at, datetime):
        raise TypeError(
            f"invalid time {at!r}: expected a datetime with a time zone, such as"
            " datetime.now(timezone.utc) + timedelta(hours=1)"
        )
    if at.utcoffset() is None:
        raise ValueError(f"invalid time {at}: the time zone is missing; specify one, as in tzinfo=timezone.utc")
    second = -(-to_nanoseconds(at, "time") // 10**9)
    if not 0 <= second <= SECOND_MAX:
        raise ValueError(f"invalid time {at}: expected 1970-01-01T00:00:00Z to {text_of(SECOND_MAX)}")
    return second


def text_of(second: int) -> str:
    return (_EPOCH + second * _SECOND).isoformat()[:19] + "Z"


def due_of(event: Event) -> int | None:
    """Return the due second of a valid TimerSet, or None. Only the spelling that a sweep looks up is valid."""
    texts = [tag[len(TAG) :] for tag in event.tags if tag.startswith(TAG)]
    if event.stored_type != SET or len(texts) != 1 or not _SPELLING.fullmatch(texts[0]):
        return None
    try:
        return second_of(datetime.fromisoformat(texts[0]))
    except ValueError:
        return None


def exists(stream: str) -> dict[str, Any]:
    """Return the check that must accompany a timer's expected version, which also matches a deleted stream."""
    return {"stream": stream, "expected_version": "stream_exists"}


def changed_streams(error: Exception) -> set[str]:
    """Return the streams whose version or deletion has caused an append to be rejected."""
    if isinstance(error, errors.WrongExpectedVersion):
        return {violation.stream for violation in error.violations}
    return {error.fields.get("stream", "")} if isinstance(error, errors.StreamDeleted) else set()


def _due_event(timer: Event, due: int) -> NewEvent:
    """Create a TimerDue. Its ID is fresh, because derived IDs would make a partly repeated append fail."""
    with suppress(ValueError, TypeError, RecursionError):
        metadata = metadata_of(timer)
        if len(to_bytes(metadata)) <= METADATA_BYTES_MAX:
            return new(timer.stream, DUE, {"due": text_of(due)}, metadata=metadata)
    # A correlation ID that cannot be stored again must not block the timers.
    metadata = dict.fromkeys(("correlation_id", "causation_id"), str(timer.id))
    return new(timer.stream, DUE, {"due": text_of(due)}, metadata=metadata)


class Timers:
    """Reads and fires timers. Each request goes through `attempt`, which may repeat it or end the work."""

    def __init__(
        self, store: AsyncClient, cluster_id: str = "", attempt: Callable[[Step], Awaitable[Any]] = lambda step: step()
    ) -> None:
        self._store = store
        self._cluster_id = cluster_id
        self._attempt = attempt

    async def _pages(self, request: dict[str, Any], position: int) -> AsyncIterator[list[Event]]:
        request = {**request, "consistency": {"at_least": position}}
        while position > 0:
            page = await self._attempt(partial(self._store._call, "read_all", request, None, store=self._cluster_id))
            yield self._store._events(page)
            if page["end"] or page["next"] > position:
                return
            request["from"] = page["next"]

    async def last(self, item: Mapping[str, Any], position: int) -> Event | None:
        """Return the last event up to a position that matches a query item."""
        request = {"query": [item], "from": position, "direction": "backward", "limit": 1}
        async for events in self._pages(request, position):
            if events:
                return events[0]
        return None

    async def fire_matching(self, items: Sequence[Mapping[str, Any]], position: int, after: int, until: int) -> None:
        """Call fire() for the events up to a position that match a query, one page at a time."""
        async for events in self._pages({"query": items, "to": position, "limit": PAGE_EVENTS}, position):
            await self.fire(events, after, until)

    async def fire(self, events: Sequence[Event], after: int, until: int) -> None:
        """Fire those of the events that are pending timers with after < due second <= until."""
        last = {event.stream: event for event in events}.values()
        ready = [(event, due) for event in last if (due := due_of(event)) is not None and after < due <= until]
        for start in range(0, len(ready), PAGE_EVENTS):
            await self._append(ready[start : start + PAGE_EVENTS])

    async def _append(self, ready: list[tuple[Event, int]]) -> None:
        while ready:
            events = [_due_event(timer, due) for timer, due in ready]
            if self._store._tracing:
                for event, (timer, _) in zip(events, ready):
                    event.metadata = {**event.metadata, **self._store._tracing.context_of(timer)}
            expect = {timer.stream: timer.version for timer, _ in ready}
            checks = [exists(stream) for stream in expect]
            append = partial(self._store._append, events, expect, None, None, None, self._cluster_id, checks=checks)
            try:
                await self._attempt(partial(append, expected=lambda error: bool(changed_streams(error))))
                return
            except errors.AnnalError as error:
                if isinstance(error, errors.TooLarge) and len(ready) > 1:
                    await self._append(ready[: len(ready) // 2])
                    return await self._append(ready[len(ready) // 2 :])
                changed = changed_streams(error)
                if changed.isdisjoint(expect):
                    raise
                ready = [(timer, due) for timer, due in ready if timer.stream not in changed]
