"""Timers with a due time, as they are stored.

A timer is a stream, and only its last event counts. The due second is a tag of the TimerSet event. The leader fires the
timer by appending TimerDue.
"""

from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

from . import _errors as errors
from ._events import NewEvent, new, to_nanoseconds

SET, CANCELED, DUE = "annal.TimerSet", "annal.TimerCanceled", "annal.TimerDue"
TAG = "annal.due:"
SECOND_MAX = 253_402_300_799  # the end of the year 9999

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)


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


def exists(stream: str) -> dict[str, Any]:
    """Return the check that must accompany a timer's expected version, which also matches a deleted stream."""
    return {"stream": stream, "expected_version": "stream_exists"}


def changed_streams(error: Exception) -> set[str]:
    """Return the streams whose version or deletion has caused an append to be rejected."""
    if isinstance(error, errors.WrongExpectedVersion):
        return {violation.stream for violation in error.violations}
    return {error.fields.get("stream", "")} if isinstance(error, errors.StreamDeleted) else set()
