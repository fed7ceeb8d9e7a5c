"""The results and status of erasures."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, cast
from uuid import UUID

from ._errors import InvalidArgument
from ._log import log

# The defaults of erase(), recognized by identity. None is rejected, so that an unset variable cannot erase more.
DEFAULT_FIELDS: Sequence[str] = ["data", "metadata", "tags"]
NO_MASK: Mapping[str, Any] = MappingProxyType({})
NAMES_SHOWN = 10  # in a warning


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
    """The streams' names, which are not erased, so check them for personal data. Up to 100 for each erasure."""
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


def _names(answers: Sequence[Mapping[str, Any]], kind: str) -> tuple[str, ...]:
    """Each once, in order."""
    return tuple(dict.fromkeys(name for answer in answers for name in answer["remains"].get(kind, ())))


def read_erasure(answers: Sequence[Mapping[str, Any]], pages: Sequence[Mapping[str, Any]] = ()) -> Erasure:
    """Combine the responses to all requests of one erase() call. `pages` only list unverified snapshots."""
    missing = [UUID(bytes=each) if isinstance(each, bytes) else each for each in answers[0].get("missing", ())]
    erasure = Erasure(
        tuple(answer["erasure"] for answer in answers if answer["erasure"] is not None),
        sum(answer["events"] for answer in answers),
        sum(answer["snapshots"] for answer in answers),
        max(answer["position"] or 0 for answer in answers),
        answers[-1].get("until", 0),
        _names(answers, "streams"),
        _names(answers, "types"),
        tuple(missing),
        _names([*answers, *pages], "unverified_snapshots"),
        any("next_unverified" not in page["remains"] for page in pages),
    )
    erasure.masked = {path: sum(one["masked"][path] for one in answers) for path in answers[0].get("masked", ())}
    unmatched = [answer["remains"].get("unmatched") for answer in answers]
    erasure.unmatched = None if None in unmatched else sum(unmatched)
    erasure.streams_losing_state = _names(answers, "streams_losing_state")
    return erasure


def check_matches(preview: Erasure, dry_run: bool) -> None:
    """Warn of a mask's paths that any event lacks. Except in a dry run, reject a mask that matches nothing."""
    events, counts = preview.events, preview.masked.items()
    unused = " or ".join(repr(path) for path, count in counts if count == 0 < events)
    problems = [f"no selected event contains {unused}"] if unused else []
    if unused and not dry_run and not any(preview.masked.values()):
        raise InvalidArgument(
            f"{problems[0]}, so nothing was erased; check the mask's paths, pass allow_absent=True if they are"
            " optional, or if the values were in truncated or deleted events, erase those by version, without a mask",
            {"argument": "mask"},
        )
    problems += [f"{path!r} is absent from {events - n} of {events} events" for path, n in counts if 0 < n < events]
    if preview.unmatched:
        problems.append(f"no path matches {preview.unmatched} of {events} events")
    if problems:
        log.warning(
            "erase(): %s. A value stays readable if it is stored under another name; mask former names too, and pass"
            " allow_absent=True once the mask is complete",
            "; ".join(problems),
        )


def warn_of_state_loss(erasure: Erasure) -> None:
    if streams := erasure.streams_losing_state:
        log.warning(
            "erase(): this erasure destroys the snapshots that are the only state of truncated streams: %s%s;"
            " keep them with keep_snapshots=True, or store cleaned copies afterward",
            ", ".join(streams[:NAMES_SHOWN]),
            " and others (see streams_losing_state)" if len(streams) > NAMES_SHOWN else "",
        )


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
