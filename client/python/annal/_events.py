"""Events, and the other types that calls accept and return."""

import copy
import os
import time
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, NamedTuple, NoReturn
from uuid import UUID, uuid7

from ._codecs import Upcast, from_bytes, is_model, may_be_rounded, to_json, with_exact_decimals
from ._codecs import to_bytes as to_bytes
from ._query import Names, Query, check_query, name_list
from ._registry import Decoder, Envelope, MetadataErased, Mismatch, ModelDecoder, Registry

type Expected = int | str
"""A version, "any", "no_stream" or "stream_exists"."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_WITH_VERSION = bytes(byte & 0x0F | 0x70 for byte in range(256))  # of a UUID, for bytes.translate()
_WITH_VARIANT = bytes(byte & 0x3F | 0x80 for byte in range(256))


# ---- read ----


class Event:
    """A stored event. In a unit test, create one with Event.of()."""

    __slots__ = ("_attempt", "_data", "_erased", "_raw", "_upcast")

    def __init__(self, raw: Sequence[Any], upcast: Mapping[str, Upcast] = frozendict()) -> None:
        self._raw = raw
        self._upcast = upcast
        self._data: Any = ...  # until it is decoded

    @classmethod
    def of(
        cls,
        type: Any,
        data: Any = None,
        *,
        stream: str = "Test-1",
        version: int = 1,
        position: int = 1,
        id: UUID | None = None,
        created: int | datetime = 0,
        metadata: Any = None,
        tags: Names = (),
        erased: bool = False,
        attempt: int = 1,
    ) -> Event:
        """Create an event from its fields, without a store. As with new(), a dataclass or pydantic model can take the
        place of `type` and `data`."""
        given = NewEvent(stream, type, data, tags, metadata, id)
        header = [position, version, to_nanoseconds(created, "created"), given.drawn_id().bytes, stream, given.type]
        event = cls([*header, to_bytes(given.data), to_bytes(metadata), given.tags])
        if not isinstance(given.data, (bytes, bytearray, memoryview)):
            event._data = given.data
        event._erased, event._attempt = erased, attempt
        return event

    def __getstate__(self) -> tuple[None, dict[str, Any]]:
        """Pickle the decoded data instead of the client's upcasters and codecs, which often cannot be pickled."""
        renamed = {} if self.type == self.stored_type else {self.stored_type: Decoder(None, type=self.type)}
        state = {"_raw": self._raw, "_upcast": renamed, "_erased": self.erased, "_attempt": self.attempt}
        if self.stored_type in self._upcast or self._data is not ...:
            state["_data"] = self.data
        return None, state

    def __setstate__(self, state: tuple[None, dict[str, Any]]) -> None:
        for name, value in {"_data": ..., **state[1]}.items():
            setattr(self, name, value)

    @property
    def position(self) -> int:
        """The event's position in the log: 1, 2, 3, … with gaps."""
        return self._raw[0]  # type: ignore[no-any-return]

    @property
    def version(self) -> int:
        """The event's version in its stream: 1, 2, 3, …"""
        return self._raw[1]  # type: ignore[no-any-return]

    @property
    def created_ns(self) -> int:
        """The timestamp, in nanoseconds since the Unix epoch."""
        return self._raw[2]  # type: ignore[no-any-return]

    @property
    def created(self) -> datetime:
        return _EPOCH + timedelta(microseconds=self._raw[2] // 1000)

    @property
    def id(self) -> UUID:
        return UUID(bytes=bytes(self._raw[3]))

    @property
    def stream(self) -> str:
        return self._raw[4]  # type: ignore[no-any-return]

    @property
    def category(self) -> str:
        """The part of the stream name before the first "-"."""
        return self.stream.partition("-")[0]

    @property
    def type(self) -> str:
        """The current name of the event's type, even if the event is stored under a former one."""
        stored: str = self._raw[5]
        if stored not in self._upcast:
            return stored
        decode = self._upcast[stored]
        return decode.type or stored if type(decode) is Decoder else stored

    @property
    def stored_type(self) -> str:
        """The name under which the event is stored."""
        return self._raw[5]  # type: ignore[no-any-return]

    @property
    def data(self) -> Any:
        """The data, parsed as JSON and passed through the type's upcaster and codec. None if it was erased. Raises an
        error if they reject it, as they may the placeholder of a mask."""
        if self._data is not ...:
            return self._data
        raw = self._raw
        decode = self._upcast.get(raw[5])
        if type(decode) is ModelDecoder and raw[6][:1] == b"{":
            try:
                if decode.is_wrapped:
                    value = decode.model.model_validate_json(raw[6])
                else:  # what that method does, without its overhead
                    value = decode.model.__pydantic_validator__.validate_json(raw[6])
                if may_be_rounded(value, raw[6]):
                    value = with_exact_decimals(value, raw[6], decode)
                self._data = value
                return value
            except Exception as error:
                decode = partial(decode.after_failure, raw[6], error)
        value = from_bytes(raw[6], self, "data")
        if decode is not None and not (value is None and self.erased):
            if type(decode) is Decoder:
                decode = partial(decode, envelope=Envelope(raw[5], raw[7], self.erased))
            try:
                value = decode(value)
                if may_be_rounded(value, raw[6]):
                    value = with_exact_decimals(value, raw[6], decode)
            except Exception as error:
                # Empty data may be erased without a flag that says so.
                if value is not None or isinstance(error, MetadataErased):
                    self._reject(error)
        self._data = value
        return value

    def _reject(self, error: Exception) -> NoReturn:
        """Raise the error of the upcaster or codec."""
        where = f"at position {self.position} (stream {self.stream}, version {self.version})"
        problem = f"cannot decode the data of {self.type} {where}"
        if self.erased and not isinstance(error, MetadataErased):
            fix = "make its upcaster and codec accept the erasure's placeholder, or check event.erased first"
            raise ValueError(f"{problem}, which was erased: {error}; {fix}") from error
        if isinstance(error, (Mismatch, MetadataErased)):
            raise ValueError(f"{problem}: {error}") from error.__cause__
        raise error

    @property
    def data_bytes(self) -> bytes:
        """The data as stored."""
        return self._raw[6]  # type: ignore[no-any-return]

    @property
    def metadata(self) -> Any:
        """The metadata, parsed as JSON. None if it is empty."""
        return from_bytes(self._raw[7], self, "metadata")

    @property
    def metadata_bytes(self) -> bytes:
        return self._raw[7]  # type: ignore[no-any-return]

    @property
    def tags(self) -> list[str]:
        return list(self._raw[8])

    @property
    def erased(self) -> bool:
        """Whether the event was erased."""
        try:
            return self._erased
        except AttributeError:
            return False

    def mark_erased(self) -> None:
        self._erased: bool = True

    @property
    def attempt(self) -> int:
        """In a consumer group, one more than the number of times that the event has failed. Otherwise 1."""
        return getattr(self, "_attempt", 1)

    def note_attempt(self, attempt: int) -> None:
        self._attempt: int = attempt

    def __repr__(self) -> str:
        return f"<Event {self.position}: {self.type}, {self.stream} {self.version}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Event) and [*self._raw[:8], self.tags] == [*other._raw[:8], other.tags]

    def __hash__(self) -> int:
        return hash(bytes(self._raw[3]))


def mark_erased(events: Sequence[Event], positions: Iterable[int]) -> None:
    erased = frozenset(positions)
    for event in events if erased else ():
        if event.position in erased:
            event.mark_erased()


class Life(NamedTuple):
    """A lifecycle notification: a stream was truncated, deleted, undeleted or tombstoned, or events were erased."""

    what: str
    """One of "truncated", "deleted", "undeleted", "tombstoned" and "erased"."""
    stream: str
    version: int
    """For a truncation, the first remaining version. Otherwise, the stream's last version."""
    positions: tuple[int, ...] = ()
    """The erased events, in any stream. Read them again, or discard what was derived from them."""


class Batch(list[Event]):
    """Zero or more events from a subscription. Store `position` together with their results, and resume with follow(…,
    after=position)."""

    def __init__(self, events: Iterable[Event], position: int, live: bool, life: Life | None = None) -> None:
        super().__init__(events)
        self.position = position
        """The position, or a stream's version, up to which every event has been delivered."""
        self.live = live
        """Whether the subscription has caught up, so that these events are new."""
        self.life = life
        """A lifecycle notification, if `follow` asked for them. The batch then has no events."""


# ---- append ----


def whole_number(value: object, what: str) -> None:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"invalid {what} {value!r}: expected an integer")
    if value < 0:
        raise ValueError(f"invalid {what} {value}: expected a non-negative number")
    if value >= 1 << 64:
        raise ValueError(f"invalid {what} {value}: expected a number that fits in 64 bits")


def to_nanoseconds(time: int | datetime, what: str) -> int:
    if not isinstance(time, datetime):
        whole_number(time, what)
        return time
    if time.tzinfo is None:
        raise ValueError(
            f"invalid {what} {time}: the time zone is missing; specify one, as in datetime.now(timezone.utc)"
        )
    # The operator would prefer a subclass's subtraction, and pendulum's result cannot be divided by a timedelta.
    return -_EPOCH.__sub__(time) // timedelta(microseconds=1) * 1000


def new_id() -> UUID:
    """Return a new time-ordered UUID (version 7)."""
    return uuid7()


def new_ids(count: int) -> list[bytes]:
    """Return UUIDs of version 7 with one system call. No random bytes are kept, which a fork would repeat."""
    now = (time.time_ns() // 1_000_000 % 2**48).to_bytes(6, "big")  # a test's clock can be before 1970
    drawn = bytearray(os.urandom(10 * count))
    drawn[0::10], drawn[2::10] = drawn[0::10].translate(_WITH_VERSION), drawn[2::10].translate(_WITH_VARIANT)
    tails = bytes(drawn)
    return [now + tails[at : at + 10] for at in range(0, 10 * count, 10)]


class NewEvent:
    """An event to append, created by new(). Without an `id`, it gets one when it is first appended. If that append
    fails, you can append the same object again, and it is stored once. After a success, that raises ValueError."""

    __slots__ = ("_class", "_id", "_is_drawn", "_is_spent", "_stream", "data", "metadata", "tags", "type")

    def __init__(
        self,
        stream: str | None,
        type: Any,
        data: Any = None,
        tags: Names = (),
        metadata: Any = None,
        id: UUID | None = None,
    ) -> None:
        self._class = None  # set if the type is named after the data's class, which a client may register otherwise
        if not isinstance(type, (str, bytes)):
            if not is_model(type.__class__) or data is not None:
                raise TypeError(
                    f"invalid type {type!r}: expected a string, or a dataclass or pydantic model without `data`"
                )
            self._class, type, data = type.__class__, type.__class__.__name__, type
        self._stream = stream
        self.type: str = type
        self.data = data
        self.tags = name_list(tags, "tags") if tags or tags == "" else []
        self.metadata = metadata
        if id is not None and not isinstance(id, UUID):
            raise TypeError(f"invalid id {id!r}: expected a uuid.UUID")
        self._id: UUID | bytes | None = id  # a generated ID stays bytes until the application asks for it
        self._is_drawn = False  # the ID is generated
        self._is_spent = False  # an append with the generated ID has succeeded, or is in flight

    def __setstate__(self, state: tuple[dict[str, Any] | None, dict[str, Any]]) -> None:
        """A pickle of release 1.3 lacks the flags, and has `id` instead of `_id`."""
        for name, value in {
            "_id": None,
            "_is_drawn": False,
            "_is_spent": False,
            **(state[0] or {}),
            **state[1],
        }.items():
            setattr(self, name, value)

    @property
    def id(self) -> UUID | None:
        id = self._id
        if isinstance(id, bytes):
            id = self._id = UUID(bytes=id)
        return id

    @id.setter
    def id(self, id: UUID | None) -> None:
        if id != self.id:
            self._id, self._is_drawn, self._is_spent = id, False, False

    @property
    def stream(self) -> str:
        if self._stream is None:
            self._stream = self.tags[0].replace(":", "-", 1) if self.tags else f"event-{self.drawn_id()}"
        return self._stream

    def drawn_id(self) -> UUID:
        id = self.id
        if id is None:
            id = self._id = new_id()
            self._is_drawn = True
        return id

    def _copy_with(self, spare_id: bytes, metadata: Any) -> NewEvent:
        """Return a copy with this metadata. `spare_id` becomes its ID, unless the event has one."""
        if type(self) is not NewEvent:  # a subclass may have more state, and choose its own IDs
            event = copy.copy(self)
            event.id, event.metadata = event.id or UUID(bytes=spare_id), metadata
            return event
        event = object.__new__(NewEvent)  # copy.copy() would take longer than encoding the event
        event._class, event._stream, event.type = self._class, self._stream, self.type
        event._id, event._is_drawn, event._is_spent = self._id or spare_id, self._is_drawn, self._is_spent
        event.data, event.tags, event.metadata = self.data, self.tags, metadata
        return event

    def __repr__(self) -> str:
        return f"new({self.stream!r}, {self.type!r}, {self.data!r}, {self.tags!r})"

    def to_wire(self, registry: Registry | None = None, defaults: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Encode the event with a client's event types and the result of its metadata hook."""
        return self._to_wire(registry, defaults, None)

    def _to_wire(
        self, registry: Registry | None, defaults: Mapping[str, Any] | None, spare_id: bytes | None
    ) -> dict[str, Any]:
        """`spare_id` becomes the ID of an event that has none."""
        metadata = with_defaults(self.metadata, defaults) if defaults else self.metadata
        encoded = None if metadata is None else to_bytes(metadata)
        if registry is None or not (registry.codecs or registry.written):
            name, data = self.type, to_bytes(self.data)
        else:
            name = registry.names.get(self._class, self.type) if self._class else self.type
            name, data = registry.encode(name, self.data, encoded or b"")
        if spare_id and self._id is None:
            id = self._id = spare_id
            self._is_drawn = True
        else:
            id = self._id if isinstance(self._id, bytes) else self.drawn_id().bytes
        event: dict[str, Any] = {"type": name, "data": data, "id": id}
        if encoded is not None:
            event["metadata"] = encoded
        if self.tags:
            event["tags"] = list(self.tags)
        return event


def with_defaults(metadata: Any, defaults: Mapping[str, Any]) -> Any:
    """Return the metadata with the keys that it lacks. Metadata that is not a JSON object is returned unchanged."""
    if is_model(type(metadata)):
        metadata = to_json(metadata)
    return {**defaults, **(metadata or {})} if metadata is None or isinstance(metadata, Mapping) else metadata


def new(
    stream: str | None,
    type: Any,
    data: Any = None,
    tags: Names = (),
    *,
    metadata: Any = None,
    id: UUID | None = None,
) -> NewEvent:
    """Create an event to append. `data` and `metadata` are bytes or JSON-serializable values. `type` is a string, or a
    dataclass or pydantic model that is both the type and the data: new("Order-1", OrderPlaced(total=12)).

    If `stream` is None, the name is derived from the first tag ("course:7" becomes "course-7"). Without tags, the event
    gets its own stream."""
    return NewEvent(stream, type, data, tags, metadata, id)


type NewEvents = NewEvent | Iterable[NewEvent]
"""One event to append, or several."""


def event_list(events: None | NewEvents) -> list[NewEvent]:
    if events is None:
        return []
    if isinstance(events, NewEvent):
        return [events]
    if isinstance(events, (str, Mapping)) or not isinstance(events, Iterable):
        events = [events]  # type: ignore[list-item]
    listed = list(events)
    for event in listed:
        if not isinstance(event, NewEvent):
            raise TypeError(f"cannot append {event!r}: expected an event created with new(stream, type, data)")
    return listed


class Condition(NamedTuple):
    """Fails an append if an event after the position `after` matches the query."""

    fail_if: Query
    after: int = 0

    def to_wire(self) -> dict[str, Any]:
        check_query(self.fail_if)
        return {"fail_if": self.fail_if.to_wire(), "after": self.after}


type Conditions = Query | Condition | Iterable[Query | Condition]


def conditions_of(conditions: Conditions) -> list[Condition]:
    if isinstance(conditions, (Query, Condition, Mapping)) or not isinstance(conditions, Iterable):
        conditions = [conditions]  # type: ignore[list-item]
    conditions = list(conditions)
    for one in conditions:
        if not isinstance(one, (Query, Condition)):
            raise TypeError(f"{one!r} is not a condition: expected a query() or Condition(query, after)")
        check_query(one if isinstance(one, Query) else one.fail_if)
    return [Condition(one) if isinstance(one, Query) else one for one in conditions]


def condition_list(conditions: Conditions, registry: Registry) -> list[dict[str, Any]]:
    return [Condition(registry.expand(one.fail_if), one.after).to_wire() for one in conditions_of(conditions)]


class Appended(NamedTuple):
    """The result of an append."""

    first_position: int
    position: int
    versions: dict[str, int]
    """The new version of each written stream."""
    duplicate: bool
    """True if an earlier attempt stored the events. The other fields then describe that attempt."""
    created_ns: int
    checkpoint: Checkpoint | None = None
    """The stored checkpoint, if the append had one. After a duplicate, it may be newer."""

    @property
    def version(self) -> int:
        """The new version of the stream, if only one was written."""
        if len(self.versions) != 1:
            raise ValueError(
                f"'version' is ambiguous: the append wrote to {len(self.versions)} streams; use 'versions' instead"
            )
        return next(iter(self.versions.values()))


# ---- what clients keep beside events ----


class Checkpoint(NamedTuple):
    """A consumer's progress. As part of an append, it is stored atomically with the events."""

    consumer: str
    position: int
    epoch: int = 0
    """The write is rejected if this is lower than the stored epoch."""
    if_position: int | None = None
    """The stored position that the write expects. 0 expects no checkpoint."""

    def to_wire(self) -> dict[str, Any]:
        return {name: value for name, value in self._asdict().items() if value is not None}


class Snapshot(NamedTuple):
    """The application's state for a stream, as of a version."""

    version: int
    type: str
    data_bytes: bytes

    @property
    def data(self) -> Any:
        return from_bytes(self.data_bytes, "the snapshot", "data")


class Loaded(NamedTuple):
    """A stream's latest snapshot and the events after it."""

    snapshot: Snapshot | None
    events: list[Event]
    version: int
    """0 when the stream has no events."""


class Retention(NamedTuple):
    """The retention policy of a stream or category. None means no limit."""

    max_age_s: int | None
    max_count: int | None
    revision: int
    """How often the stream's or category's own policy has been set."""
    source: str
    """Where the policy is set: "stream", "category" or "none"."""


class StreamInfo(NamedTuple):
    state: str
    version: int
    first_version: int
    events: int
    created_ns: int
    updated_ns: int
    undelete_until_ns: int | None = None
    """For a deleted stream, the time until which it can be undeleted."""
