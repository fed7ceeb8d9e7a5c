"""The types that consumer group methods and handlers accept and return."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal, NamedTuple

from ._events import _EPOCH, Conditions, Event, Expected, NewEvents
from ._query import Query

type GroupKey = Literal["stream", "none"] | Mapping[str, str]
"""What orders a group's events: "stream", "none", or {"tag": prefix} for an event's first tag with that prefix."""
Widen = Literal["deliver", "skip"]
"""What happens to the earlier events that only a group's wider query matches."""

REASON_BYTES_MAX = 200


def shorten(text: str, bytes_max: int) -> str:
    return text.encode(errors="replace")[:bytes_max].decode(errors="ignore")


class Park(Exception):
    """Raised by a group's handler to park the event without further attempts. The message is stored as the reason. It
    is erased with the event."""


@dataclass(frozen=True)
class Output:
    """The result of a group's handler whose append needs `expect` or `condition`, as in append(). If one of them fails,
    that counts as a failed attempt, so the handler is called again."""

    events: NewEvents
    expect: None | Expected | Mapping[str, Expected] = None
    condition: Conditions | None = None


class Ack(NamedTuple):
    """The leased events that an append acknowledges."""

    group: str
    lease: str
    positions: Sequence[int]


class Lease(NamedTuple):
    """The result of group_fetch(). Without events, there is nothing to acknowledge or release."""

    group: str
    name: str
    events: Sequence[Event] = ()
    """In position order."""
    keys: Sequence[int] = ()
    """One number for each event. Events with equal numbers must be acknowledged in order."""
    lease_ms: int = 0
    """How long the lease lasts after the fetch, and after each renewal."""

    def ack(self, positions: Iterable[int]) -> Ack:
        """Return the `ack` argument for an append that acknowledges these events."""
        return Ack(self.group, self.name, list(positions))


class Failure(NamedTuple):
    """A failed attempt to handle a leased event."""

    position: int
    reason: str = ""
    """Shortened to 200 bytes. It is erased with the event."""
    retry_ms: int | None = None
    """Overrides the group's delay before the retry."""
    park: bool = False

    def to_wire(self) -> dict[str, Any]:
        delay = {} if self.retry_ms is None else {"retry_ms": self.retry_ms}
        return {"position": self.position, "reason": shorten(self.reason, REASON_BYTES_MAX), "park": self.park, **delay}


class Acked(NamedTuple):
    """The result of group_ack()."""

    stale: list[int]
    """The given positions that the lease did not hold. After a lost response, the call itself may have acknowledged
    them."""
    held: int
    """The number of events that the lease still holds."""


class GroupMember(NamedTuple):
    member: str
    leased: int


class ParkedEvent(NamedTuple):
    position: int
    attempts: int
    reason: str


class GroupStatus(NamedTuple):
    """A consumer group's definition and progress."""

    name: str
    revision: int
    query: Query
    key: GroupKey
    lease_ms: int
    max_attempts: int
    retry_ms: int
    max_parked: int
    metadata: bytes
    floor: int
    """All matching events up to this position are done."""
    lag_ms: int
    """How long the oldest unacknowledged event has been due, not counting parked keys."""
    waiting: int
    """A lower bound on the backlog."""
    leased: int
    parked: int
    halted: bool
    """Whether the group has reached `max_parked`, and therefore leases nothing."""
    members: list[GroupMember]
    """The workers that hold leases."""
    parked_events: list[ParkedEvent]
    """One page of them from group_get(), and none from groups()."""
    delay_ms: int = 0
    next_due: datetime | None = None
    """When the next delayed event becomes due."""


def read_status(response: Mapping[str, Any]) -> GroupStatus:
    parked = response.get("parked_events", ())
    due_ns = response.get("next_due")
    fields = {
        "delay_ms": 0,
        **response,
        "name": response["group"],
        "next_due": None if due_ns is None else _EPOCH + timedelta(microseconds=due_ns // 1000),
        "query": Query(() if response["query"] == "all" else tuple(response["query"])),
        "members": [GroupMember(one["member"], one["leased"]) for one in response["members"]],
        "parked_events": [ParkedEvent(one["position"], one["attempts"], one["reason"]) for one in parked],
    }
    return GroupStatus._make(fields[name] for name in GroupStatus._fields)
