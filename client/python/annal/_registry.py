"""A client's event types: their classes, upcasters, former names and declared tags."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple

from ._codecs import Codec, EventTypes, Upcast, check_unchanged, codec_of, from_bytes, is_model, to_bytes
from ._errors import UnknownEventType
from ._fast_encoder import FastEncoder, compile_encoder
from ._log import visible
from ._query import Names, Query, name_list
from ._tags import DeclaredTags, Tag, TagRule
lazy from ._events import Event

OWN_TYPES = ("annal.TimerSet", "annal.TimerCanceled", "annal.TimerDue")  # known without being registered


class Renamed(NamedTuple):
    """The other names of an event type, for connect(renamed=…)."""

    former: Names
    """The names under which earlier events are stored."""
    write: str
    """The name under which this client stores new events: a former one, until every reader knows the current one."""


class MetadataErased(ValueError):
    """An upcaster needs metadata that an erasure may have removed, so the meaning of the data is unknown."""


class Envelope:
    """What an upcaster from with_envelope() learns about an event, besides its data."""

    __slots__ = ("_metadata", "erased", "type")

    def __init__(self, type: str, metadata_bytes: bytes, erased: bool = False) -> None:
        self.type = type
        """The type as it is stored, which can be a former name. No erasure changes it."""
        self.erased = erased
        """Whether any part of the event was erased."""
        self._metadata = metadata_bytes

    @property
    def metadata(self) -> Any:
        """The metadata, parsed as JSON. None if it is empty or is not JSON. Raises ValueError if it may be erased."""
        if self.erased and not self._metadata:
            raise MetadataErased(
                "its upcaster reads metadata that may have been erased; check envelope.erased first, or tell versions"
                " apart by envelope.type"
            )
        try:
            return from_bytes(self._metadata, self.type, "metadata")
        except ValueError:
            return None


class Decoder:
    """Converts the data of an event whose envelope is needed, or whose type has another name now."""

    __slots__ = ("decode", "type", "upcast")

    def __init__(
        self, upcast: Callable[[Any, Envelope], Any] | None, decode: Upcast | None = None, type: str | None = None
    ) -> None:
        self.upcast = upcast
        self.decode = decode
        self.type = type

    def __call__(self, data: Any, envelope: Envelope | None = None) -> Any:
        if self.upcast is not None:
            data = self.upcast(data, envelope or Envelope("", b""))
        return data if self.decode is None else self.decode(data)


def with_envelope(upcast: Callable[[Any, Envelope], Any]) -> Upcast:
    """Return an upcaster that receives (data, envelope), and so can tell versions apart by `envelope.type` and
    `envelope.metadata`."""
    if not callable(upcast):
        raise TypeError(f"invalid upcaster {upcast!r}: expected a function of (data, envelope)")
    return Decoder(upcast)


class Mismatch(ValueError):
    """A codec has rejected an event's data. The codec's own error is the cause."""


def _decode_event(decode: Upcast, data: Any) -> Any:
    try:
        return decode(data)
    except Exception as error:
        raise Mismatch(str(error)) from error


class ModelDecoder:
    """Decodes a pydantic model that has no upcaster, so that pydantic can parse the stored bytes itself."""

    def __init__(self, decode: Upcast, model: Any) -> None:
        self.decode = decode
        self.model = model
        self.is_wrapped = hasattr(model.model_validate_json, "__wrapped__")

    def __call__(self, data: Any) -> Any:
        return self.decode(data)

    def after_failure(self, stored: bytes, error: Exception, data: Any) -> Any:
        """Report pydantic's error without running the validators again. Only JSON that this client would write
        differently is decoded again, because Python's parser accepts more, such as a repeated key."""
        try:
            is_final = to_bytes(data) == stored
        except ValueError:
            is_final = False
        if is_final:
            raise Mismatch(str(error)) from error
        return self.decode(data)


def _chain(upcast: Upcast, decode: Upcast, data: Any) -> Any:
    return decode(upcast(data))


def _keeps(upcast: Callable[[Any, Envelope], Any], encoded: bytes, envelope: Envelope) -> bool:
    """Return whether the upcaster accepts the data and changes none of its values. It may add or drop keys."""
    try:
        data, copy = (from_bytes(encoded, envelope.type, "data") for _ in range(2))
        return _agrees(data, upcast(copy, envelope))
    except Exception:
        return False


def _agrees(data: Any, read: Any) -> bool:
    if isinstance(data, dict) and isinstance(read, dict):
        return all(_agrees(data[key], read[key]) for key in data.keys() & read.keys())
    if isinstance(data, list) and isinstance(read, list):
        return len(data) == len(read) and all(map(_agrees, data, read))
    return bool(data == read)


class Registry:
    def __init__(
        self,
        given: EventTypes,
        upcast: Mapping[str, Upcast],
        renamed: Mapping[str, Renamed] = frozendict(),
        strict: bool | Names | None = None,
        tags: DeclaredTags = frozendict(),
    ) -> None:
        self.codecs: dict[str, Codec] = {}
        self.names: dict[type, str] = {}
        self.written: dict[str, str] = {}
        """By the current name of a renamed type, the name to store."""
        self._custom: set[str] = set()  # the types with a Codec, which decides by itself what to keep
        self._parsers: dict[str, Callable[[bytes], Any]] = {}  # for the types that decode bytes directly
        self._uncompiled: dict[str, type] = {}  # the classes without an upcaster, until their first valid event
        self._fast_encoders: dict[str, FastEncoder | None] = {}
        self.all_names: dict[str, list[str]] = {}
        """By each name of a renamed type, all of its names. The current one comes first."""
        self._decoders = dict(upcast)
        self._upcast_types = frozenset(upcast)
        self._add_types(given, upcast)
        if not isinstance(renamed, Mapping):
            raise TypeError(f"invalid renamed {renamed!r}: expected {{type: annal.Renamed(former, write)}}")
        for name, other_names in renamed.items():
            self._add_former_names(name, other_names)
        self.decoders: Mapping[str, Upcast] = self._decoders if self.codecs or renamed else upcast
        """By stored type, the function that turns parsed JSON into `event.data`."""
        strict = bool(self.codecs) if strict is None else strict
        self.is_strict = strict is not False
        self._known = {*self.codecs, *renamed, *(() if isinstance(strict, bool) else name_list(strict, "strict_types"))}
        if self.is_strict and not self._known:
            raise ValueError("strict_types would reject every event; register the types, or pass a list of their names")
        self._known.update(OWN_TYPES)
        self.tag_rules: dict[str, list[TagRule]] = {}
        """By stored type."""
        self._add_tags(tags)

    def _add_types(self, given: EventTypes, upcast: Mapping[str, Upcast]) -> None:
        if not isinstance(given, Iterable) or isinstance(given, str):
            raise TypeError(f"invalid types {given!r}: expected a list of classes, or a mapping from names to classes")
        pairs = given.items() if isinstance(given, Mapping) else [(getattr(one, "__name__", ""), one) for one in given]
        for name, kind in pairs:
            if not isinstance(name, str) or not name:
                raise TypeError(
                    f"cannot derive an event type name from {kind!r}; pass 'types' as a mapping from names to classes"
                )
            if name in self.codecs:
                raise ValueError(
                    f"the types argument contains two classes named {name}; use a mapping to name them differently"
                )
            codec = self.codecs[name] = codec_of(kind, f"types[{name!r}]")
            decode, first = partial(_decode_event, codec.decode), upcast.get(name)
            if isinstance(first, Decoder):
                self._decoders[name] = Decoder(first.upcast, decode)
            else:
                self._decoders[name] = decode if first is None else partial(_chain, first, decode)
            if isinstance(kind, Codec):
                self._custom.add(name)
            elif hasattr(kind, "model_validate_json") and first is None:
                self._parsers[name] = kind.model_validate_json
                if kind.model_validate_json.__module__ == "pydantic.main":  # an override may expect a string
                    self._decoders[name] = ModelDecoder(decode, kind)
            if is_model(kind):
                self.names.setdefault(kind, name)
                if name not in upcast:
                    self._uncompiled[name] = kind

    def _add_former_names(self, name: str, renamed: Renamed) -> None:
        if not isinstance(name, str) or not name or not isinstance(renamed, Renamed):
            raise TypeError(f"invalid renamed[{name!r}]: expected annal.Renamed(former, write) for the current name")
        names = [name, *name_list(renamed.former, f"renamed[{name!r}].former")]
        if renamed.write not in names:
            raise ValueError(f"invalid renamed[{name!r}].write {renamed.write!r}: expected one of {names}")
        for one in names:
            if one in self.all_names:
                raise ValueError(f"{one} occurs twice in 'renamed'; list all former names under the current name")
            self.all_names[one] = names
        self.written[name] = renamed.write
        current = self._decoders.get(name)
        upcast, decode = (current.upcast, current.decode) if isinstance(current, Decoder) else (None, current)
        for former in names[1:]:
            if former in self._decoders:
                raise ValueError(f"{former} is a former name of {name}; register its class and upcaster as {name}")
            self._decoders[former] = Decoder(upcast, decode, name)

    def _add_tags(self, tags: DeclaredTags) -> None:
        if not isinstance(tags, Mapping):
            raise TypeError(f"invalid tags {tags!r}: expected {{type: [annal.Tag(field, prefix)]}}")
        for kind, declared in tags.items():
            name = self.names.get(kind, kind.__name__) if is_model(kind) else kind
            if not isinstance(name, str) or not name:
                raise TypeError(f"invalid key {kind!r} in 'tags': expected the name or the class of an event type")
            names = self.all_names.get(name, [name])
            if name != names[0]:
                raise ValueError(f"{name} is a former name of {names[0]}; declare its tags as {names[0]}")
            if self.is_strict and name not in self._known:
                raise ValueError(f"the type {name} in 'tags' is not registered; add it to 'types' or 'strict_types'")
            is_list = isinstance(declared, (list, tuple)) and not isinstance(declared, Tag)
            listed: Iterable[Any] = declared if is_list else [declared]
            for one in names:
                self.tag_rules.setdefault(one, []).extend(TagRule(tag, f"tags[{name!r}]") for tag in listed)

    def expand(self, query: Query) -> Query:
        """Return a query that lists all names of each renamed type. An invalid argument is left to its caller."""
        if not self.all_names or not isinstance(query, Query):
            return query
        items = [dict(item) for item in query.items]
        for item in items:
            if "types" in item:
                names = (one for name in item["types"] for one in self.all_names.get(name, (name,)))
                item["types"] = list(dict.fromkeys(names))
        return Query(tuple(items))

    def handled(self, query: Query) -> Query:
        """Like expand(), for a decision or a consumer. Raises ValueError if the query names a type whose first event
        would fail check_known()."""
        for item in query.items if self.is_strict and isinstance(query, Query) else ():
            for name in item.get("types", ()):
                if name not in self._known and name not in self.all_names:
                    raise ValueError(
                        f"the type {name} in the query is not registered; add it to 'types', or pass"
                        f" strict_types=[{name!r}] to connect()"
                    )
        return self.expand(query)

    def check_known(self, event: Event) -> None:
        """If types are strict, raise UnknownEventType unless the event's type is registered."""
        if self.is_strict and event.type not in self._known:
            raise UnknownEventType(
                visible(
                    f"the type {event.type} of the event at position {event.position} (stream {event.stream}, version"
                    f" {event.version}) is not registered; add it to 'types' or 'renamed', or pass"
                    f" strict_types=[{event.type!r}] to connect()"
                ),
                {"type": event.type, "position": event.position, "stream": event.stream},
            )

    def check_update(self, stream: str, writes: Iterable[Mapping[str, Any]]) -> None:
        """If types are strict, raise ValueError for a type that would block the next update() of its stream."""
        if not self.is_strict:
            return
        for name in (event["type"] for write in writes if write["stream"] == stream for event in write["events"]):
            name = name.decode(errors="replace") if isinstance(name, bytes) else name
            if not (name in self._known or name in self.all_names):
                problem = f"the type {name} is not registered, so any later update() of {stream} would fail"
                raise ValueError(visible(f"{problem}; add it to 'types', 'renamed' or 'strict_types'"))

    def checking(self, handler: Callable[[Event], Any]) -> Callable[[Event], Any]:
        """Return a handler that calls check_known() first."""

        def checked(event: Event) -> Any:
            self.check_known(event)
            return handler(event)

        return checked if self.is_strict else handler

    def _check_former_name(self, name: str, stored: str, encoded: bytes, metadata: bytes) -> None:
        """Raise ValueError if the upcaster keeps the data under the current name, but not under the stored one."""
        decoder = self._decoders.get(name)
        upcast = decoder.upcast if isinstance(decoder, Decoder) else None
        if upcast is None or _keeps(upcast, encoded, Envelope(stored, metadata)):
            return
        if _keeps(upcast, encoded, Envelope(name, metadata)):
            raise ValueError(
                f"this client stores {name} as {stored}, so the upcaster would change the data; append the former form"
                f" as {stored}, or set write={name!r}"
            )

    def encode(self, name: str, data: Any, metadata: bytes = b"") -> tuple[str, bytes]:
        """Return the type and the data to store. Raises an error if a registered type would not be read back as it
        is."""
        stored = self.written.get(name, name)
        fast_encoder = self._fast_encoders.get(name)
        if fast_encoder is not None:
            try:
                return stored, fast_encoder(data).encode()
            except TypeError, ValueError, LookupError, ArithmeticError, AttributeError:  # not a signal handler's
                pass  # the general path below encodes the value, or reports why it cannot
        given, name = name, self.all_names[name][0] if name in self.all_names else name
        codec = self.codecs.get(name)
        if isinstance(data, (bytes, bytearray, memoryview)):
            return stored, to_bytes(data)
        has_former_form = given != name and name in self._upcast_types
        encoded = to_bytes(data if has_former_form or codec is None else codec.encode(data))
        if stored != given:
            self._check_former_name(name, stored, encoded, metadata)
        if codec is None:
            return stored, encoded
        try:
            parse, decode = self._parsers.get(name), self._decoders[name]
            if parse:
                decoded = parse(encoded)
            elif isinstance(decode, Decoder):
                decoded = decode(from_bytes(encoded, name, "data"), Envelope(stored, metadata))
            else:
                decoded = decode(from_bytes(encoded, name, "data"))
            if name not in self._custom:
                check_unchanged(data, decoded)
        except (TypeError, ValueError, LookupError, ArithmeticError) as error:
            raise ValueError(f"the data does not match the registered type {name}: {error}") from error
        kind = self._uncompiled.pop(name, None)
        if kind is not None:  # by now, the classes that its annotations name exist
            self._fast_encoders[name] = compile_encoder(kind)
        return stored, encoded
