"""Events on their way out: grouped into writes, with what is expected of their streams."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ._events import Expected, NewEvent, new_ids
from ._query import Query
from ._registry import Registry
from ._tags import add_tags, check_spelling

EXPECTATIONS = ("any", "no_stream", "stream_exists")


def _checked(value: Any, stream: str) -> Expected:
    if value in EXPECTATIONS or (isinstance(value, int) and not isinstance(value, bool) and value >= 0):
        return value  # type: ignore[no-any-return]
    raise ValueError(
        f"invalid expectation {value!r} for stream {stream!r}: expected a version or one of {', '.join(EXPECTATIONS)}"
    )


def _reused(event: NewEvent) -> ValueError:
    return ValueError(
        f"this {event.type} event for {event.stream} was appended already, or is being appended; call new() for each"
        " event, or pass it an `id` to make the repetition a retry"
    )


def spend_ids(events: Sequence[NewEvent]) -> list[NewEvent]:
    """Mark and return the encoded events with a generated ID, which a node would drop if they were appended again."""
    drawn = [event for event in events if event._is_drawn]
    for index, event in enumerate(drawn):
        if event._is_spent:
            refund_ids(drawn[:index])
            raise _reused(event)
        event._is_spent = True
    return drawn


def refund_ids(events: Sequence[NewEvent]) -> None:
    """Allow the events of a failed append to be appended again."""
    for event in events:
        event._is_spent = False


def to_writes(
    events: Sequence[NewEvent], registry: Registry | None = None, metadata: Mapping[str, Any] | None = None
) -> list[dict[str, Any]]:
    """Group consecutive events of a stream into one write, so that the log keeps the order of all events."""
    writes: list[dict[str, Any]] = []
    stream = ""
    encoded_events: list[dict[str, Any]] = []
    spare_ids: list[bytes] = []
    for event in events:
        if event._is_spent:
            raise _reused(event)
        if not writes or stream != event.stream:
            stream, encoded_events = event.stream, []
            writes.append({"stream": stream, "events": encoded_events})
        if type(event) is NewEvent:
            spare_id = None
            if event._id is None:  # drawing IDs takes a system call, which a handler's output does not need
                spare_ids = spare_ids or new_ids(len(events))
                spare_id = spare_ids.pop()
            encoded_events.append(event._to_wire(registry, metadata, spare_id))
        else:  # a subclass may choose its own IDs
            encoded_events.append(event.to_wire(registry, metadata))
    if registry is not None and registry.tag_rules:
        for write in writes:
            for encoded in write["events"]:
                add_tags(registry.tag_rules, encoded)
    return writes


def check_queried_tags(
    registry: Registry, queries: Iterable[Query], events: Sequence[NewEvent], writes: Sequence[Mapping[str, Any]]
) -> None:
    """Raise ValueError if a query that guards the events spells one of their values as no declared tag does."""
    queried = {tag for one in queries for item in one.items for tag in item.get("tags", ())}
    prefixes = {rule.tag.prefix for rules in registry.tag_rules.values() for rule in rules} if queried else ()
    for event, wire in zip(events, (wire for write in writes for wire in write["events"])) if prefixes else ():
        check_spelling(prefixes, queried, wire.get("tags", ()), (event.data, event.metadata))


def expect_of(writes: list[dict[str, Any]], expect: Expected | Mapping[str, Expected]) -> list[dict[str, Any]]:
    """Put into each stream's first write what is expected of it. Returns checks of streams that are not written."""
    first: dict[str, dict[str, Any]] = {}
    for write in writes:
        first.setdefault(write["stream"], write)
    if not isinstance(expect, Mapping):
        if len(first) != 1:
            raise ValueError(
                f"the append writes to {len(first)} streams, so a single expected version is ambiguous; "
                "use expect={stream: version}"
            )
        expect = {next(iter(first)): expect}
    checks = []
    for stream, wanted in expect.items():
        value = _checked(wanted, stream)
        if stream in first:
            first[stream]["expected_version"] = value
        elif value != "any":
            checks.append({"stream": stream, "expected_version": value})
    return checks
