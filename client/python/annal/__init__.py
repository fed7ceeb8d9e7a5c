"""The Python client for annal, a replicated event store. Use connect(), or AsyncClient with asyncio."""

from collections.abc import Mapping

from ._client import AsyncClient, MetadataHook
from ._client_blocking import Client
from ._codecs import Codec, EventTypes, Upcast
from ._consumers._consumer import ConsumerStatus
from ._erasure import Erasure, ErasureNode, ErasureStatus
from ._errors import (
    AccessDenied,
    AnnalError,
    CheckpointConflict,
    ClaimHeld,
    Closed,
    ConditionFailed,
    EventIdConflict,
    InvalidArgument,
    LeaseLost,
    NoLeader,
    NotFound,
    NotReady,
    OtherStore,
    Overloaded,
    Refused,
    StreamDeleted,
    StreamNotFound,
    Timeout,
    TooLarge,
    Unauthenticated,
    Unavailable,
    UnknownEventType,
    Unsupported,
    Violation,
    WrongExpectedVersion,
)
from ._events import (
    Appended,
    Batch,
    Checkpoint,
    Condition,
    Event,
    Life,
    Loaded,
    NewEvent,
    Retention,
    Snapshot,
    StreamInfo,
    new,
    new_id,
)
from ._group_types import Ack, Acked, Failure, GroupMember, GroupStatus, Lease, Output, Park, ParkedEvent
from ._query import Names, Query, query
from ._read_models._read_model import ReadModel
from ._read_models._sql_models import AsyncPostgresModel, PostgresModel, SqliteModel
from ._registry import Envelope, Renamed, with_envelope
from ._tags import DeclaredTags, Tag, tag_of
from ._timers import cancel_timer, set_timer
lazy from . import testing as testing

__version__ = "2.0.0.dev0"


def connect(
    url: str | None = None,
    *,
    upcast: Mapping[str, Upcast] = frozendict(),
    types: EventTypes = (),
    metadata: MetadataHook | None = None,
    renamed: Mapping[str, Renamed] = frozendict(),
    strict_types: bool | Names | None = None,
    tags: DeclaredTags = frozendict(),
    tracing: bool = False,
) -> Client:
    """Return a client for the cluster at `url`, such as annal://HOST:PORT,…

    The default is ANNAL_URL, or else ports 7001 to 7003 on this machine. `upcast` maps event types to functions that
    convert old data to its current form. `types` registers the classes that `event.data` returns. `metadata` is called
    for each append, and returns keys to add to the events' metadata.

    `renamed` gives types their former names, as {"Current": Renamed(former="Old", write="Old")}. Once
    `types` are registered, update(), decide() and the consumers raise UnknownEventType for an event of another type.
    `strict_types` lists further known types, or is False to accept all.

    `tags` declares the tags that every event of a type gets, as {"SeatSold": Tag("data.seat", "seat:")}. `tracing`
    creates OpenTelemetry spans, and stores their context in the events' metadata."""
    return Client(
        url,
        upcast=upcast,
        types=types,
        metadata=metadata,
        renamed=renamed,
        strict_types=strict_types,
        tags=tags,
        tracing=tracing,
    )


__all__ = [
    "Ack",
    "Acked",
    "Failure",
    "GroupMember",
    "GroupStatus",
    "Lease",
    "Output",
    "Park",
    "ParkedEvent",
    "LeaseLost",
    "AccessDenied",
    "AnnalError",
    "Appended",
    "AsyncClient",
    "AsyncPostgresModel",
    "Batch",
    "Checkpoint",
    "CheckpointConflict",
    "ClaimHeld",
    "Client",
    "Closed",
    "Codec",
    "Condition",
    "ConditionFailed",
    "ConsumerStatus",
    "Envelope",
    "Erasure",
    "ErasureNode",
    "ErasureStatus",
    "Event",
    "EventIdConflict",
    "InvalidArgument",
    "Life",
    "Loaded",
    "NewEvent",
    "NoLeader",
    "NotFound",
    "NotReady",
    "OtherStore",
    "Overloaded",
    "PostgresModel",
    "Query",
    "ReadModel",
    "Refused",
    "Renamed",
    "Retention",
    "Snapshot",
    "SqliteModel",
    "StreamDeleted",
    "StreamInfo",
    "StreamNotFound",
    "Tag",
    "Timeout",
    "TooLarge",
    "Unauthenticated",
    "Unavailable",
    "UnknownEventType",
    "Unsupported",
    "Upcast",
    "Violation",
    "WrongExpectedVersion",
    "cancel_timer",
    "connect",
    "new",
    "new_id",
    "query",
    "set_timer",
    "tag_of",
    "with_envelope",
]
