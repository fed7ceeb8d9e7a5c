"""The output of a consumer's handler, between the handler's return and the append that stores it."""

from collections.abc import Iterator, Sequence
from hashlib import sha1
from json.encoder import encode_basestring
from typing import Any, NamedTuple

from .. import _errors as errors
from .._connection._calls import TIMEOUT_MAX
from .._events import Conditions, Event, NewEvent, conditions_of, event_list, whole_number, with_defaults
from .._group_types import Output
from .._writes import check_queried_tags, expect_of
lazy from .._client import AsyncClient

WAIT_SECONDS = 1.0  # how long an output waits for the handlers of later events
BYTES_MAX = 1 << 20  # of data, after which no further output joins an append
EVENT_BYTES = 128  # roughly what an event takes besides its data and metadata
SLOW_BYTES_PER_SECOND = 1 << 16  # an append's first attempt has enough time for a link this slow
DOUBLINGS_MAX = 6  # of the time for a transfer, after timeouts


class Handled(NamedTuple):
    """An event and its output. The output is encoded, because the handler may change its objects in its next call."""

    cause: Event
    writes: list[dict[str, Any]]
    checks: list[dict[str, Any]]
    condition: Conditions | None
    has_own_ids: bool


def check_batch(batch: int) -> int:
    whole_number(batch, "batch")
    if batch < 1:
        raise ValueError(f"invalid batch {batch}: expected at least 1")
    return batch


def metadata_of(cause: Event) -> dict[str, Any]:
    """Return the metadata that links a new event to its cause."""
    digits = cause._raw[3].hex()  # a UUID object would take several times as long
    id = f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"
    try:
        known = cause.metadata
    except ValueError:
        known = None
    correlation = known.get("correlation_id") if isinstance(known, dict) else None
    return {"correlation_id": correlation or id, "causation_id": id}


def _derived_id(cause: Event, name: str) -> bytes:
    """Return uuid5(cause.id, name).bytes."""
    id = bytearray(sha1(bytes(cause._raw[3]) + name.encode(), usedforsecurity=False).digest()[:16])
    id[6], id[8] = id[6] & 0x0F | 0x50, id[8] & 0x3F | 0x80
    return bytes(id)


def derive(events: list[NewEvent], cause: Event, consumer: str, has_hook: bool) -> list[NewEvent]:
    """Return copies with derived IDs and metadata. The handler may return the same objects again."""
    links, copies = metadata_of(cause), []
    correlation, causation = links.values()
    is_final = not has_hook and type(correlation) is str  # the client's metadata hook can add keys only to a dict
    for index, event in enumerate(events):
        if is_final and event.metadata is None and type(event) is NewEvent:
            metadata = f'{{"correlation_id":{encode_basestring(correlation)},"causation_id":"{causation}"}}'.encode()
        else:
            metadata = with_defaults(event.metadata, links)
        copies.append(event._copy_with(_derived_id(cause, f"{consumer}/{index}"), metadata))
    return copies


def encode(store: AsyncClient, consumer: str, cause: Event, output: Output) -> Handled:
    events = event_list(output.events)
    if not events:
        return Handled(cause, [], [], None, False)
    writes = store._encode(derive(events, cause, consumer, store._metadata is not None))
    checks = [] if output.expect is None else expect_of(writes, output.expect)
    # An iterator would be empty when the append is sent again.
    condition = list(output.condition) if isinstance(output.condition, Iterator) else output.condition
    if condition is not None and store._registry.tag_rules:
        check_queried_tags(store._registry, (one.fail_if for one in conditions_of(condition)), events, writes)
    return Handled(cause, writes, checks, condition, any(event.id is not None for event in events))


def writes_of(outputs: Sequence[Handled]) -> list[dict[str, Any]]:
    return [write for handled in outputs for write in handled.writes]


class AppendTimeout:
    """The client's timeout plus time to upload the writes. The upload time doubles whenever an attempt times out."""

    def __init__(self, usual: float, writes: Sequence[dict[str, Any]]) -> None:
        events = (event for write in writes for event in write["events"])
        size = sum(EVENT_BYTES + len(event["data"]) + len(event.get("metadata") or b"") for event in events)
        self._usual, self._upload, self._doublings = usual, size / SLOW_BYTES_PER_SECOND, 0

    @property
    def seconds(self) -> float:
        return min(self._usual + self._upload * (1 << self._doublings), TIMEOUT_MAX)

    def note_failure(self, error: errors.Unavailable) -> None:
        if isinstance(error, errors.Timeout):
            self._doublings = min(self._doublings + 1, DOUBLINGS_MAX)


class Outputs:
    """The outputs that wait for one append."""

    def __init__(self, limit: int) -> None:
        self.waiting: list[Handled] = []
        self._limit = limit
        self._streams: set[str] = set()
        self._bytes = 0
        self._due_at = 0.0

    def accepts(self, handled: Handled) -> bool:
        """A node checks an append before it writes any of it, so a check must not depend on an earlier output."""
        expected = [part["stream"] for part in handled.writes + handled.checks if "expected_version" in part]
        return not self.waiting or (handled.condition is None and self._streams.isdisjoint(expected))

    def add(self, handled: Handled, begun_at: float) -> None:
        if not self.waiting:
            self._due_at = begun_at + WAIT_SECONDS
        self.waiting.append(handled)
        for write in handled.writes:
            self._streams.add(write["stream"])
            for event in write["events"]:
                self._bytes += len(event["data"])

    def is_due(self, now: float) -> bool:
        return len(self.waiting) >= self._limit or self._bytes >= BYTES_MAX or now >= self._due_at

    def take(self) -> list[Handled]:
        taken, self.waiting, self._streams, self._bytes = self.waiting, [], set(), 0
        return taken
