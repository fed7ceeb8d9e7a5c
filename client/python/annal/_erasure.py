"""The results and status of erasures."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, cast
from uuid import UUID

# The defaults of erase(), recognized by identity. None is rejected, so that an unset variable cannot erase more.
DEFAULT_FIELDS: Sequence[str] = ["data", "metadata", "tags"]
NO_MASK: Mapping[str, Any] = MappingProxyType({})
QUERY_TIMEOUT = 600.0  # seconds; a query can select millions of events


class _ErasureFields(NamedTuple):
    erasures: tuple[int, ...]
    """The erasures' numbers. A query that matches thousands of events has several, and a dry run none."""
    events: int
    snapshots: int
    """The number of streams whose snapshots were erased too."""
    position: int
    """The log position from which reads omit the data, or 0 if nothing was erased."""
    until: int
    """For a query, the last position that it covers."""
    streams: tuple[str, ...]
    """The streams' names, which are not erased, so check them for personal data. Up to 100."""
    types: tuple[str, ...]
    missing: tuple[int | UUID, ...]
    """The requested positions, versions or IDs that have no readable event."""
    unverified_snapshots: tuple[str, ...] = ()
    """Truncated streams whose snapshots remain, and may include selected events that were garbage-collected.

    To erase the snapshots of such a stream, erase its version 1.
    """
    more_unverified: bool = False
    """Whether that list is incomplete, because a request for it failed."""


class Erasure(_ErasureFields):
    """What was erased, or what a dry run would erase."""

    # These are not elements of the tuple. They have no annotations, because pydantic would take those for its fields.
    masked = cast("Mapping[str, int]", MappingProxyType({}))
    """For each path of a mask, the number of selected events that contain it."""
    unmatched = cast("int | None", None)
    """The number of selected events that contain no path of the mask. None without a mask."""
    streams_losing_state = cast("tuple[str, ...]", ())
    """Truncated streams whose state cannot be computed without the erased snapshots."""
    rejection = cast("str | None", None)
    """In a dry run, why the node or this client would reject the erasure."""


class ErasureNode(NamedTuple):
    """One node's progress with an erasure. The fields are None if the node did not respond."""

    id: int
    hidden: bool | None
    removed: bool | None
    scrubbed: bool | None
    at: int | None
    """The time of the node's report, in nanoseconds since 1970 UTC."""


class ErasureStatus(NamedTuple):
    erasure: int
    position: int
    created: int
    events: int
    snapshots: int
    fields: tuple[str, ...]
    reason: str
    nodes: tuple[ErasureNode, ...]
    older_backups: tuple[dict[str, int], ...]
    """The backups known to the nodes that still contain the data, as {node, position, at}."""
    positions: tuple[int, ...] = ()
    """The events' positions, if a single erasure was requested."""


def read_erasure(answer: Mapping[str, Any], pages: Sequence[Mapping[str, Any]] = ()) -> Erasure:
    """Convert a response. `pages` continue its list of unverified snapshots."""
    remains = answer["remains"]
    unverified = (name for one in (answer, *pages) for name in one["remains"].get("unverified_snapshots", ()))
    erasure = Erasure(
        tuple(answer.get("erasures", [answer["erasure"]] if answer["erasure"] else [])),
        answer["events"],
        answer["snapshots"],
        answer["position"] or 0,
        answer.get("until", 0),
        tuple(remains["streams"]),
        tuple(remains["types"]),
        tuple(UUID(bytes=each) if isinstance(each, bytes) else each for each in answer.get("missing", ())),
        tuple(dict.fromkeys(unverified)),
        any("next_unverified" not in page["remains"] for page in pages),
    )
    erasure.masked = answer.get("masked", {})
    erasure.unmatched = remains.get("unmatched")
    erasure.streams_losing_state = tuple(remains.get("streams_losing_state", ()))
    erasure.rejection = remains.get("rejection")
    return erasure


def read_erasure_status(answer: Mapping[str, Any]) -> ErasureStatus:
    nodes = tuple(
        ErasureNode(node["id"], node["hidden"], node["removed"], node["scrubbed"], node["at"])
        for node in answer["nodes"]
    )
    return ErasureStatus(
        answer["erasure"],
        answer["position"],
        answer["created"],
        answer["events"],
        answer["snapshots"],
        tuple(answer["fields"]),
        answer["reason"],
        nodes,
        tuple(answer["older_backups"]),
        tuple(answer.get("positions", ())),
    )
