"""The error classes. `code` is the protocol's error code, and `fields` holds all fields of the node's error."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

lazy from ._events import Event


class Violation(NamedTuple):
    """An expectation that failed."""

    stream: str
    expected: int | str
    actual: int
    """The version of the stream, 0 when it has no events."""
    state: str
    """"none", "live", "deleted" or "tombstoned"."""


class AnnalError(Exception):
    """The base class of all errors from a node or from this client."""

    code = "ERROR"
    outcome_unknown = False
    """True when a write may have happened, or may still happen. The same events may be appended again:
    they keep their ids, and are stored once."""

    def __init__(self, message: str, fields: Mapping[str, Any] = frozendict(), events: Sequence[Event] = ()) -> None:
        super().__init__(message)
        self.fields = dict(fields)
        self.events = list(events)
        """With WrongExpectedVersion and ConditionFailed: the events that stood in the way, oldest first, at
        most 64 KiB of them."""
        if "code" in fields:
            self.code = str(fields["code"])

    def _int(self, name: str) -> int:
        value = self.fields.get(name)
        return value if isinstance(value, int) else 0

    def _text(self, name: str) -> str:
        value = self.fields.get(name)
        return value if isinstance(value, str) else ""


class InvalidArgument(AnnalError, ValueError):
    """The request is invalid and had no effect. `argument` is a path, such as "events[2].type"."""

    code = "INVALID_ARGUMENT"

    @property
    def argument(self) -> str:
        return self._text("argument")


class TooLarge(AnnalError, ValueError):
    """An event, append or message exceeds its size limit. Nothing was written."""

    code = "TOO_LARGE"


class Unsupported(AnnalError):
    """The node is too old for this client, or does not support the method or feature."""

    code = "UNSUPPORTED"


class Refused(AnnalError):
    """The base class of rejected writes. Nothing was written, unless `outcome_unknown` is true."""

    code = "REFUSED"


class _RejectedByTagRule(InvalidArgument, Refused):
    """A kept tag rule cannot tag one of the events."""


class WrongExpectedVersion(Refused):
    """A stream is not at the expected version. `violations` lists the mismatches, and `events` the unseen events."""

    code = "WRONG_EXPECTED_VERSION"

    @property
    def violations(self) -> list[Violation]:
        return [
            Violation(one["stream"], one["expected"], one["actual"], one["state"])
            for one in self.fields.get("violations", ())
        ]


class ConditionFailed(Refused):
    """An event matches the append's condition. It is at `position`, and is the first of `events`."""

    code = "CONDITION_FAILED"

    @property
    def index(self) -> int:
        """The index of the condition that failed."""
        return self._int("index")

    @property
    def position(self) -> int:
        return self._int("position")


class EventIdConflict(Refused):
    """Only some of the append's IDs are already stored, or they are stored in another order or stream."""

    code = "EVENT_ID_CONFLICT"


class CheckpointConflict(Refused):
    """The stored checkpoint is not at the expected position, or has a higher epoch."""

    code = "CHECKPOINT_CONFLICT"

    @property
    def consumer(self) -> str:
        return self._text("consumer")

    @property
    def position(self) -> int:
        return self._int("position")

    @property
    def epoch(self) -> int:
        return self._int("epoch")


class ClaimHeld(Refused):
    """Another process has claimed this consumer."""

    code = "CLAIM_HELD"


class LeaseLost(Refused):
    """The lease no longer holds the events that the append acknowledges. Another worker may have them."""

    code = "LEASE_LOST"

    @property
    def group(self) -> str:
        return self._text("group")

    @property
    def lease(self) -> str:
        return self._text("lease")


class Unauthenticated(AnnalError, PermissionError):
    """The URL has no credentials, or they are no longer valid."""

    code = "UNAUTHENTICATED"


class AccessDenied(AnnalError, PermissionError):
    """The caller lacks the grant `needs` for the named stream or consumer."""

    code = "ACCESS_DENIED"

    @property
    def needs(self) -> str:
        return self._text("needs")

    @property
    def stream(self) -> str:
        return self._text("stream")

    @property
    def consumer(self) -> str:
        return self._text("consumer")


class NotFound(AnnalError, LookupError):
    """The event, checkpoint, snapshot, stream, group or node does not exist."""

    code = "NOT_FOUND"


class StreamNotFound(NotFound):
    code = "STREAM_NOT_FOUND"

    @property
    def stream(self) -> str:
        return self._text("stream")


class StreamDeleted(StreamNotFound):
    code = "STREAM_DELETED"


class Unavailable(AnnalError):
    """The cluster is temporarily unavailable. Check `outcome_unknown`, and retry later."""

    code = "UNREACHABLE"

    def __init__(
        self,
        message: str,
        fields: Mapping[str, Any] = frozendict(),
        events: Sequence[Event] = (),
        outcome_unknown: bool = False,
    ) -> None:
        super().__init__(message, fields, events)
        self.outcome_unknown = outcome_unknown or fields.get("outcome") == "unknown"


class Timeout(Unavailable, TimeoutError):
    """The call's deadline has passed."""

    code = "TIMEOUT"


class NoLeader(Unavailable):
    """The cluster has no leader, because a majority is unreachable or an election is in progress."""

    code = "NO_LEADER"


class Overloaded(Unavailable):
    code = "OVERLOADED"


class NotReady(Unavailable):
    """No node reached the requested position in time."""

    code = "NOT_READY"


class OtherStore(AnnalError):
    """The store was restored or recreated, so earlier positions are no longer valid."""

    code = "OTHER_STORE"


class UnknownEventType(AnnalError):
    """A decision or a consumer has met an event whose type is not registered."""

    code = "UNKNOWN_EVENT_TYPE"

    @property
    def type(self) -> str:
        return self._text("type")

    @property
    def position(self) -> int:
        return self._int("position")


class Closed(AnnalError):
    """The client is closed."""

    code = "CLOSED"


# Generated from openapi.json by `make docs`.
_CLASSES: dict[str, type[AnnalError]] = {
    "INVALID_ARGUMENT": InvalidArgument,
    "UNAUTHENTICATED": Unauthenticated,
    "ACCESS_DENIED": AccessDenied,
    "UNKNOWN_METHOD": Unsupported,
    "STREAM_NOT_FOUND": StreamNotFound,
    "NOT_FOUND": NotFound,
    "WRONG_EXPECTED_VERSION": WrongExpectedVersion,
    "CONDITION_FAILED": ConditionFailed,
    "EVENT_ID_CONFLICT": EventIdConflict,
    "CHECKPOINT_CONFLICT": CheckpointConflict,
    "LEASE_LOST": LeaseLost,
    "CLAIM_HELD": ClaimHeld,
    "STREAM_DELETED": StreamDeleted,
    "STREAM_TOMBSTONED": StreamDeleted,
    "TOO_LARGE": TooLarge,
    "NOT_LEADER": NoLeader,
    "INTERNAL": AnnalError,
    "NO_LEADER": NoLeader,
    "OVERLOADED": Overloaded,
    "NOT_READY": NotReady,
    "SHUTTING_DOWN": Unavailable,
    "TIMEOUT": Timeout,
}


def narrowed(reader: str) -> AccessDenied:
    """Return the error for a reader that would miss events permanently because of its grants."""
    return AccessDenied(
        f"{reader} needs all matching events, but this account is not allowed to read some of them; "
        "grant it read access, or restrict the query with categories, streams or stream_prefix",
        {"needs": "read"},
    )


def of_answer(fields: Mapping[str, Any], events: Sequence[Event] = ()) -> AnnalError:
    """Convert a node's error to an exception."""
    kind = _CLASSES.get(str(fields.get("code")), AnnalError)
    if kind is InvalidArgument and fields.get("argument") == "events" and "index" in fields:
        kind = _RejectedByTagRule
    return kind(str(fields.get("message", fields.get("code"))), fields, events)
