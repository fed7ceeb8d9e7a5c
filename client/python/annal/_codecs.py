"""Conversion between an application's values and JSON: dataclasses, pydantic models and custom codecs.

pydantic is never imported. Its models are recognized by their methods.
"""

import dataclasses
import inspect
import json
import re
from abc import ABCMeta
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence, Set
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum, EnumMeta
from functools import cache, partial
from itertools import count
from types import FunctionType
from typing import Any, Literal, NamedTuple, TypeAliasType, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID

Upcast = Callable[[Any], Any]
JSON_SCALARS = (type(None), bool, int, float, str)
_SCALAR_TYPES = frozenset(JSON_SCALARS)


class Codec(NamedTuple):
    """Converts a value to and from JSON-serializable data."""

    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


type EventTypes = Iterable[type] | Mapping[str, Any]
"""Classes, each stored under its name, or a mapping from event types to classes or codecs."""


def is_model(kind: object) -> bool:
    """Return True for a dataclass or a pydantic model class."""
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "model_validate_json"))


# ---- encoding ----

_encoded_fields: dict[type, list[str]] = {}  # of the dataclasses that to_json() has seen


def to_json(value: Any) -> Any:
    """Convert a value to data that the json module can encode. Raises TypeError if that is not possible."""
    kind = type(value)
    if kind in _SCALAR_TYPES:
        return value
    if kind in _encoded_fields:
        data = {}
        for name in _encoded_fields[kind]:
            part = getattr(value, name)
            data[name] = part if type(part) in _SCALAR_TYPES else to_json(part)
        return data
    if isinstance(value, Enum):
        return to_json(value.value)
    if isinstance(value, JSON_SCALARS):
        return value
    if isinstance(value, dict) or (isinstance(value, Mapping) and not is_model(kind)):
        return {to_json(key): to_json(part) for key, part in value.items()}
    if isinstance(value, (list, tuple)):
        return [to_json(part) for part in value]
    if isinstance(value, (set, frozenset)):
        parts = [to_json(part) for part in value]
        try:
            return sorted(parts)
        except TypeError:
            return parts
    if isinstance(value, (UUID, Decimal)):
        return str(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if not is_model(type(value)):
        raise TypeError(f"{type(value).__name__} cannot be encoded as JSON: {value!r}")
    if dataclasses.is_dataclass(value):
        _encoded_fields[kind] = [field.name for field in dataclasses.fields(value)]
        return to_json(value)
    return value.model_dump(mode="json", by_alias=True, round_trip=True)


_ENCODER = json.JSONEncoder(default=to_json, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
_scan = json.JSONDecoder().scan_once  # type: ignore[attr-defined]


def to_bytes(value: Any) -> bytes:
    """Encode a payload: bytes are unchanged, None is empty, and anything else becomes JSON."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    if value is None:
        return b""
    return _ENCODER.encode(value).encode()


def from_bytes(value: bytes, owner: object, what: str) -> Any:
    """Parse a payload as JSON. `what` and `owner` name it in the error."""
    if not value:
        return None
    try:
        # For a small payload, most of the time of json.loads() goes into detecting the encoding and whitespace.
        text = value.decode()
        data, end = _scan(text, 0)
        if end == len(text):
            return data
    except ValueError, StopIteration:
        pass
    try:
        return json.loads(value)
    except ValueError:
        raise ValueError(f"the {what} of {owner} is not JSON; read its bytes instead") from None


def leaves(value: Any) -> Iterator[Any]:
    """Yield the values inside collections, dataclasses and pydantic models, as the application may have given them."""
    kind: type = type(value)
    names = _field_names(kind)
    if names is not None:
        parts: Iterable[Any] = (getattr(value, name, None) for name in names)
        if getattr(kind, "__pydantic_root_model__", False):
            yield value
        if getattr(kind, "model_config", {}).get("use_enum_values"):
            for name, field in value.__pydantic_fields__.items():
                for one in (field.annotation, *get_args(field.annotation)):
                    members: Iterable[Enum] = one if isinstance(one, EnumMeta) else ()
                    yield from (member for member in members if member.value == getattr(value, name))
    elif isinstance(value, (Mapping, list, tuple, Set)):
        parts = value.values() if isinstance(value, Mapping) else value
    else:
        yield value
        return
    for part in parts:
        yield from leaves(part)


# ---- numbers that a float cannot hold ----

_DIGITS_AS_ZERO = bytes.maketrans(b"123456789.", b"0000000000")
_LONG_NUMBER = re.compile(rb"[\d.]{16,}(?:[eE][-+]?\d+)?")  # a float keeps any 15 digits


def _mentions_decimal(annotation: Any, seen: set[type]) -> bool:
    annotation = getattr(annotation, "__supertype__", annotation)  # NewType
    if isinstance(annotation, TypeAliasType):  # it can be recursive
        return True
    kind: Any = get_origin(annotation) or annotation
    parts = list(get_args(annotation))
    if isinstance(kind, TypeAliasType):
        return True
    if isinstance(kind, type) and kind not in seen:
        seen.add(kind)
        if hasattr(kind, "__pydantic_core_schema__"):
            return "decimal" in repr(kind.__pydantic_core_schema__).lower()
        if issubclass(kind, Decimal):
            return True
        parts += get_type_hints(kind).values()
    return any(_mentions_decimal(part, seen) for part in parts)


@cache
def _may_hold_decimal(kind: type) -> bool:
    """Return False for a dataclass or pydantic model that declares no Decimal, at any depth."""
    try:
        return not is_model(kind) or _mentions_decimal(kind, set())
    except NameError, TypeError:  # an annotation cannot be resolved
        return True


def may_be_rounded(value: Any, payload: bytes) -> bool:
    """Return whether `value`, which was decoded from the payload, may hold a Decimal that a float has rounded."""
    kind: type = type(value)
    if not _may_hold_decimal(kind) or payload.translate(_DIGITS_AS_ZERO).find(b"0000000000000000") < 0:
        return False
    try:
        return any(not text.isdigit() and b"%r" % float(text) != text for text in _LONG_NUMBER.findall(payload))
    except ValueError:  # it is part of a string
        return True


def with_exact_decimals(value: Any, payload: bytes, decode: Upcast) -> Any:
    """Return `value`, which decode() has made of the payload. If a Decimal in it was rounded on its way through a
    float, decode the payload again with that number as a Decimal."""

    def decimals(decoded: Any) -> list[Decimal]:
        return [one for one in leaves(decoded) if isinstance(one, Decimal) and not one.is_nan()]

    def decode_exactly(chosen: Container[int]) -> Any:
        index = count()
        return decode(json.loads(payload, parse_float=lambda text: (Decimal if next(index) in chosen else float)(text)))

    texts: list[str] = []
    json.loads(payload, parse_float=texts.append)
    rounded = {at: near for at, text in enumerate(texts) if (near := Decimal(repr(float(text)))) != Decimal(text)}
    found = decimals(value) if rounded else []
    suspects = {at for at, near in rounded.items() if near in found}
    if not suspects:
        return value
    try:
        exact = decode_exactly(suspects)
        if len(decimals(exact)) == len(found):
            return exact
        # A field that is declared as a float has the same value, and must remain a float.
        return decode_exactly({at for at in suspects if len(decimals(decode_exactly({at}))) == len(found)})
    except Exception:
        if all(f"{float(texts[at]):.17g}" == texts[at] for at in suspects):  # C's spelling of a float loses nothing
            return value
        raise


# ---- decoding ----


@cache
def _annotations(kind: type) -> dict[str, Any]:
    try:
        return get_type_hints(kind)
    except (NameError, TypeError) as error:
        raise TypeError(f"cannot resolve the annotations of {kind.__name__}: {error}") from None


def _expect(data: Any, json_type: type, annotation: Any) -> None:
    if not isinstance(data, json_type):
        raise TypeError(f"cannot decode {type(data).__name__} as {getattr(annotation, '__name__', annotation)}")


def _unchanged(data: Any) -> Any:
    return data


def _deferred(build: Callable[[], Upcast]) -> Upcast:
    """Build a decoder on its first use, so that types can be recursive and a field without data raises no error."""
    built = cache(build)
    return lambda data: built()(data)


@cache
def _field_decoders(kind: Any) -> dict[str, Upcast]:
    return {name: decoder_for(annotation) for name, annotation in _annotations(kind).items()}


def _accepts_positional(kind: Any, names: tuple[str, ...]) -> bool:
    """Return True if the class cannot tell whether these arguments are passed by position, which is faster."""
    code = getattr(kind.__init__, "__code__", None)
    is_plain = type(kind) in (type, ABCMeta) and kind.__new__ is object.__new__
    return is_plain and code is not None and code.co_varnames[1 : code.co_argcount] == names


_POSITIONAL_DECODER = """
def decode(data):
    if type(data) is not dict:
        return by_keyword(data)
    try:
        {loads}
    except KeyError:
        pass
    else:
        if not is_resolved:
            resolve()
        return kind({arguments})
    return by_keyword(data)
"""


_FIRST_USE: Any = eval("lambda data: generate()(data)")


def _positional_decoder(kind: Any, names: tuple[str, ...], by_keyword: Upcast) -> Upcast:
    """Generate a decoder without a loop over the fields. It passes data that lacks a field to by_keyword()."""

    def resolve() -> None:  # on the first use, because annotations can name later classes
        decoders = _field_decoders(kind)
        for at, name in enumerate(names):
            scope[f"decode{at}"] = None if decoders[name] is _unchanged else decoders[name]
        scope["is_resolved"] = True

    def generate() -> Upcast:  # on the first use, because compiling takes a millisecond for each class
        loads = "; ".join(f"x{at} = data[{name!r}]" for at, name in enumerate(names))
        arguments = ", ".join(f"x{at} if decode{at} is None else decode{at}(x{at})" for at in range(len(names)))
        exec(_POSITIONAL_DECODER.format(loads=loads, arguments=arguments), scope)
        decode.__code__ = scope["decode"].__code__  # so that its callers pay for no further call
        return decode

    scope: dict[str, Any] = {"kind": kind, "by_keyword": by_keyword, "resolve": resolve, "is_resolved": False}
    scope["generate"] = generate
    decode = FunctionType(_FIRST_USE.__code__, scope)
    return decode


@cache  # by class, never by annotation: unions that differ only in their order are equal
def _dataclass_decoder(kind: Any) -> Upcast:
    """Unknown keys are ignored, so that older code can read events with newer fields."""
    names = tuple(field.name for field in dataclasses.fields(kind))
    not_in_init = [field.name for field in dataclasses.fields(kind) if not field.init]

    def by_keyword(data: Any) -> Any:
        _expect(data, dict, kind)
        decoders, values = _field_decoders(kind), {}
        for name in names:
            if name in data:
                decode = decoders[name]
                values[name] = data[name] if decode is _unchanged else decode(data[name])
        if not not_in_init:
            return kind(**values)
        assigned = {name: values.pop(name) for name in not_in_init if name in values}
        instance = kind(**values)
        for name, value in assigned.items():
            object.__setattr__(instance, name, value)
        return instance

    is_positional = len(names) > 1 and not not_in_init and _accepts_positional(kind, names)
    return _positional_decoder(kind, names, by_keyword) if is_positional else by_keyword


def _union_decoder(members: tuple[Any, ...]) -> Upcast:
    """Choose the first member that reproduces the data, or else the first that accepts it."""
    decoders = [decoder_for(member) for member in members if member not in JSON_SCALARS]

    def decode(data: Any) -> Any:
        if type(data) in members:
            return data
        accepted = []
        for decode_member in decoders:
            try:
                value = decode_member(data)
            except TypeError, ValueError, ArithmeticError:
                continue
            if to_json(value) == data:
                return value
            accepted.append(value)
        if not accepted and not (isinstance(data, JSON_SCALARS) and {bool, int, float, str}.intersection(members)):
            raise TypeError(f"cannot decode {type(data).__name__} as any of {members}")
        return accepted[0] if accepted else data

    return decode


def _literal_decoder(choices: tuple[Any, ...]) -> Upcast:
    values = [to_json(one) for one in choices]

    def decode(data: Any) -> Any:
        if data not in values:  # this is what tells the members of a tagged union apart
            raise ValueError(f"invalid value {data!r}: expected one of {values}")
        return choices[values.index(data)]

    return decode


def _time_decoder(kind: Any) -> Upcast:
    def decode(data: Any) -> Any:
        if type(data) is not str:
            if data is None:
                return None
            _expect(data, str, kind)
        return kind.fromisoformat(data.replace("Z", "+00:00"))  # a Z can also follow a date without a time

    return decode


def _key_decoder(annotation: Any) -> Upcast:
    """JSON turns every key into a string, including numbers."""
    kind = getattr(annotation, "__supertype__", annotation)
    if isinstance(kind, EnumMeta):
        members: Any = kind
        return lambda key: members(next((one.value for one in members if str(one.value) == key), key))
    return json.loads if kind in (bool, int, float) else decoder_for(kind)


def _tuple_decoder(kind: Any, arguments: tuple[Any, ...]) -> Upcast:
    decoders = [decoder_for(argument) for argument in arguments or (Any,)]
    is_named, has_any_length = hasattr(kind, "_fields"), not arguments or arguments[-1] is ...

    def decode(data: Any) -> Any:
        _expect(data, list, kind)
        if is_named:
            named = _field_decoders(kind)
            return kind(*(named.get(name, _unchanged)(part) for name, part in zip(kind._fields, data)))
        if has_any_length:
            return tuple(map(decoders[0], data))
        if len(decoders) != len(data):
            raise ValueError(f"cannot decode {len(data)} values as a tuple of {len(decoders)}")
        return tuple([decode_part(part) for decode_part, part in zip(decoders, data)])

    return decode


def _mapping_decoder(kind: Any, arguments: tuple[Any, ...]) -> Upcast:
    keys, values = (*arguments, Any, Any)[:2]
    decode_key, decode_value = _key_decoder(keys), decoder_for(values)
    is_typed_dict, is_plain = hasattr(kind, "__total__"), kind is dict or inspect.isabstract(kind)

    def decode(data: Any) -> Any:
        _expect(data, dict, kind)
        named = _field_decoders(kind) if is_typed_dict else {}
        items = {decode_key(key): named.get(key, decode_value)(part) for key, part in data.items()}
        return items if is_plain else kind(items)

    return decode


def _collection_decoder(kind: Any, arguments: tuple[Any, ...]) -> Upcast:
    if issubclass(kind, tuple):
        return _tuple_decoder(kind, arguments)
    if issubclass(kind, Mapping):
        return _mapping_decoder(kind, arguments)
    if not (issubclass(kind, (list, Set)) or (arguments and issubclass(list, kind))):
        return _unchanged
    decode_part = decoder_for(arguments[0] if arguments else Any)
    concrete = (set if issubclass(kind, Set) else list) if inspect.isabstract(kind) else kind

    def decode(data: Any) -> Any:
        if type(data) is not list:
            _expect(data, list, kind)
        parts = list(data) if decode_part is _unchanged else [decode_part(part) for part in data]
        return parts if concrete is list else concrete(parts)

    return decode


def _list_decoder(item: Any) -> Upcast:
    """Decode the most common collection as _collection_decoder() does, with fewer calls."""
    decode_item: Upcast | None = None  # until the first use

    def decode(data: Any) -> Any:
        nonlocal decode_item
        if data is None:
            return None
        if decode_item is None:
            decode_item = decoder_for(item)
        if type(data) is not list:
            _expect(data, list, list)
        if decode_item is _unchanged:
            return list(data)
        return [decode_item(part) for part in data]

    return decode


def _bound(alias: Any, arguments: tuple[Any, ...]) -> Any:
    """Return a generic alias's value, which can use the parameters in another order, or only some of them."""
    value = alias.__value__
    if not all(isinstance(parameter, TypeVar) for parameter in alias.__type_params__):
        return Any
    given = dict(zip(alias.__type_params__, arguments))
    if isinstance(value, TypeVar):
        return given.get(value, Any)
    used = getattr(value, "__parameters__", ())
    return value[tuple(given.get(parameter, Any) for parameter in used)] if used else value


def decoder_for(annotation: Any) -> Upcast:
    """Return a function that rebuilds a value of the annotated type from parsed JSON, without inspecting the annotation
    again. Strings, numbers and None are not validated."""
    annotation = getattr(annotation, "__supertype__", annotation)  # NewType
    if isinstance(annotation, TypeAliasType):
        return _deferred(lambda: decoder_for(annotation.__value__))
    kind: Any = get_origin(annotation) or annotation
    arguments = get_args(annotation)
    if isinstance(kind, TypeAliasType):
        return _deferred(lambda: decoder_for(_bound(kind, arguments)))
    if kind is Union:
        return _union_decoder(arguments)
    if kind is Literal:
        return _deferred(partial(_literal_decoder, arguments))
    if kind in JSON_SCALARS or kind is Any or not isinstance(kind, type):
        return _unchanged
    return _class_decoder(kind, arguments)


def _class_decoder(kind: Any, arguments: tuple[Any, ...]) -> Upcast:
    if hasattr(kind, "model_validate_json"):
        return lambda data: kind.model_validate_json(json.dumps(data, default=to_json))
    if is_model(kind):
        return _dataclass_decoder(kind)
    if issubclass(kind, Enum):
        return lambda data: None if data is None else kind(data)
    if issubclass(kind, (UUID, Decimal)):
        return lambda data: None if data is None else kind(str(data))
    if issubclass(kind, (date, time)):
        return _time_decoder(kind)
    if kind is list and arguments:
        return _list_decoder(arguments[0])
    built = cache(partial(_collection_decoder, kind, arguments))  # deferred, because a protocol raises an error
    return lambda data: None if data is None else built()(data)


def codec_of(given: Any, what: str) -> Codec:
    """Return the codec for a Codec, a class, or an annotation such as dict[int, str]."""
    if isinstance(given, Codec):
        return given
    if not isinstance(given, type) and get_origin(given) is None:
        raise TypeError(f"invalid {what} {given!r}: expected a dataclass, a pydantic model, another type, or a Codec")
    return Codec(to_json, decoder_for(given))


def is_same(a: Any, b: Any) -> bool:
    """Compare two values deeply, including their types."""
    if type(a) is not type(b):
        return False
    if isinstance(a, (dict, list, set)) or dataclasses.is_dataclass(a):
        if hasattr(a, "__dict__") and not is_same(vars(a), vars(b)):  # attributes that are not fields or items
            return False
    if isinstance(a, (dict, frozendict)):
        keys = {(type(key), key) for key in a} == {(type(key), key) for key in b}
        return keys and all(is_same(a[key], b[key]) for key in a)
    if isinstance(a, (list, tuple)):
        return len(a) == len(b) and all(map(is_same, a, b))
    if isinstance(a, (set, frozenset)):
        return {(type(part), part) for part in a} == {(type(part), part) for part in b}
    if dataclasses.is_dataclass(a):
        names = [field.name for field in dataclasses.fields(a) if field.name not in getattr(a, "__dict__", ())]
        return all(is_same(getattr(a, name), getattr(b, name)) for name in names)
    if isinstance(a, (datetime, time)):  # JSON keeps the offset, but not a time zone's rules
        return bool(a == b and a.tzinfo == b.tzinfo)
    if is_model(type(a)):
        return is_same(dict(a), dict(b)) and is_same(a.__pydantic_private__, b.__pydantic_private__)
    if hasattr(a, "__dict__") and not isinstance(a, Enum) and a.__eq__(b) is NotImplemented:  # it has no __eq__
        return is_same(vars(a), vars(b))
    return bool(a == b)


# ---- event types ----


@cache
def _field_names(kind: type) -> tuple[str, ...] | None:
    """Return the attributes that hold the data of a dataclass or pydantic model, or None for any other class."""
    if hasattr(kind, "model_validate_json"):
        return (*getattr(kind, "model_fields", ()), "__pydantic_extra__", "__pydantic_private__")
    return tuple(field.name for field in dataclasses.fields(kind)) if dataclasses.is_dataclass(kind) else None


@cache
def _factory_fields(kind: type) -> tuple[str, ...]:
    """Return the fields of a pydantic model whose default is computed anew by each reader."""
    return tuple(name for name, field in getattr(kind, "model_fields", {}).items() if field.default_factory)


def _with_lists(annotation: Any, value: Any) -> Any:
    """Replace the tuples that the annotation declares as lists or sequences, which readers get as lists."""
    kind, arguments = get_origin(annotation) or annotation, get_args(annotation) or (Any,)
    if kind is Union:
        for member in arguments:
            value = _with_lists(member, value)
    elif kind in (list, Sequence, Collection, Iterable) and type(value) in (list, tuple):
        return [_with_lists(arguments[0], part) for part in value]
    elif kind in (dict, frozendict, Mapping) and isinstance(value, Mapping):
        return {key: _with_lists(arguments[-1], part) for key, part in value.items()}
    return value


def _field_annotation(kind: Any, name: str) -> Any:
    if dataclasses.is_dataclass(kind):
        return _annotations(kind).get(name)  # type: ignore[arg-type, unused-ignore]
    return getattr(getattr(kind, "model_fields", {}).get(name), "annotation", None)


def _field_difference(given: Any, decoded: Any, names: tuple[str, ...]) -> str | None:
    for name in names:
        part, decoded_part = getattr(given, name, None), getattr(decoded, name, None)
        if type(part) not in _SCALAR_TYPES or part != decoded_part:
            found = _difference(part, decoded_part)
            if found and _difference(_with_lists(_field_annotation(type(decoded), name), part), decoded_part):
                return found if name.startswith("__") else f".{name}{found}"
    for name in _factory_fields(type(decoded)):  # type: ignore[arg-type, unused-ignore]
        if name not in decoded.model_fields_set and getattr(decoded, name):
            return f".{name} would be computed by its default_factory on every read"
    return None


def _is_parsed_form(given: Any, decoded: Any) -> bool:
    """Return True if plain JSON, such as the text of a UUID, is read back in full as the field's declared type."""
    if type(given) is float and isinstance(decoded, Decimal):
        return Decimal(str(given)) == decoded
    if type(given) is str and isinstance(decoded, (UUID, date, time)):  # these have several spellings
        return bool(decoder_for(type(decoded))(given) == decoded)
    if type(given) in (dict, frozendict) and is_model(type(decoded)):
        return all(_difference(part, getattr(decoded, str(key), ...)) is None for key, part in given.items())
    return type(given) in JSON_SCALARS and isinstance(decoded, (Decimal, Enum)) and to_json(decoded) == given


def _difference(given: Any, decoded: Any) -> str | None:
    """Describe where a value would be read back changed. The text has no values, which may be secret."""
    kind: type = type(given)
    names = _field_names(kind)
    if names is not None:
        if kind is type(decoded):
            return _field_difference(given, decoded, names)
    elif isinstance(given, Mapping) and isinstance(decoded, Mapping):
        if given.keys() != decoded.keys():
            return " would be read back with other keys"
        return _part_difference((part, decoded[key]) for key, part in given.items())
    elif isinstance(given, (list, tuple)) and isinstance(decoded, (list, tuple) if isinstance(given, list) else tuple):
        if len(given) == len(decoded):
            return _part_difference(zip(given, decoded))
    elif given == decoded or _is_parsed_form(given, decoded):
        return None
    elif (
        isinstance(given, (datetime, Decimal))
        and isinstance(decoded, (datetime, Decimal))
        and str(given) == str(decoded)
    ):
        return None  # NaN, and a time in the repeated hour of a time zone, do not equal their copies
    if kind is type(decoded):
        return " would be read back with another value"
    return f" is of class {kind.__name__}, but would be read back as {type(decoded).__name__}"


def _part_difference(pairs: Iterable[tuple[Any, Any]]) -> str | None:
    for part, decoded in pairs:
        if type(part) not in _SCALAR_TYPES or part != decoded:
            found = _difference(part, decoded)
            if found:
                return f"[…]{found}"
    return None


def check_unchanged(given: Any, decoded: Any) -> None:
    """Raise ValueError unless a dataclass or model is read back as it is, or as an unrelated class with its fields."""
    kind: type = type(given)
    names = _field_names(kind)
    if names is None:
        return
    if kind is not type(decoded) and isinstance(given, type(decoded)):
        found = _difference(given, decoded)
    else:
        found = _field_difference(given, decoded, names)
    if found:
        raise ValueError(
            f"{kind.__name__}{found}; use values of the declared types, tell the classes of a union apart by their"
            " fields, and make each field's encoding reversible, or register a Codec"
        )
