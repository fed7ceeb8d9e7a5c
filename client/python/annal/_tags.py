"""Tags that are declared for an event type.

They are derived from the encoded event, exactly as a node's tag rules derive them from a stored one. They never name
the event's stream, because a retry is only a duplicate in its original stream.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, time
from typing import Any, NamedTuple

from ._codecs import leaves, to_bytes, to_json

TAG_BYTES_MAX = 255
KEYS_MAX = 8
_STEP = r'\[\]|\.[^.\[\]"]+|\."(?:[^"\\\x00-\x1f]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*"'


class Tag(NamedTuple):
    """A tag that every event of a type gets, for connect(tags=…)."""

    field: str
    """The value's path in the stored JSON, such as "data.customer.id", "data.seats[]" or "metadata.tenant"."""
    prefix: str
    """The text before the value, such as "customer:"."""
    optional: bool = False
    """Whether the field may be absent, null or empty. Otherwise, appending such an event raises ValueError."""


type DeclaredTags = Mapping[Any, Tag | Sequence[Tag]]
"""Maps event types, given by name or class, to their tags."""


def _is_valid(tag: str) -> bool:
    return not re.search(r"^\$|[\x00\ud800-\udfff]", tag) and len(tag.encode()) <= TAG_BYTES_MAX


def _reject(constant: str) -> None:
    raise ValueError(constant)


# Integers keep their text, and the first of two equal keys counts.
_DECODER = json.JSONDecoder(parse_int=str, parse_constant=_reject, object_pairs_hook=lambda pairs: dict(pairs[::-1]))


def _parse(payload: bytes | None) -> Any:
    try:
        return _DECODER.decode(payload.decode("utf-8-sig")) if payload else None
    except ValueError:
        raise ValueError("the payload is not JSON") from None


class TagRule:
    """A validated declaration."""

    def __init__(self, tag: Tag, where: str) -> None:
        if not isinstance(tag, Tag) or not all(map(isinstance, tag, (str, str, bool))):
            raise TypeError(f'invalid {where} {tag!r}: expected a tag such as annal.Tag("data.seat", "seat:")')
        path = re.fullmatch(f"(data|metadata)(?:{_STEP})*", tag.field)
        steps = re.findall(_STEP, tag.field)
        if not path or steps.count("[]") > 1 or len(steps) - steps.count("[]") > KEYS_MAX:
            raise ValueError(
                f"invalid field {tag.field!r} in {where}: expected a path such as data.customer.id, data.items[].sku"
                f" or metadata.tenant, with at most {KEYS_MAX} keys and one []"
            )
        if not _is_valid(tag.prefix + "x"):
            raise ValueError(
                f"invalid prefix {tag.prefix!r} in {where}: it must not begin with $ or contain a zero byte, and must"
                f" be shorter than {TAG_BYTES_MAX} bytes"
            )
        self.tag, self.source = tag, path[1]
        self._keys = [None if one == "[]" else json.loads(one[1:]) if one[1] == '"' else one[1:] for one in steps]

    def tags_of(self, value: Any, depth: int = 0) -> Iterator[str]:
        """Yield the tags for a value that is `depth` steps along the path. Raises ValueError if it gives none."""
        is_last = depth == len(self._keys)
        if value is None or (value == "" if is_last else self._keys[depth] is None and value == []):
            if not self.tag.optional:
                raise ValueError("the field is absent, null or empty; set it, or declare the tag as optional")
        elif is_last:
            if not isinstance(value, (str, bool)):
                raise ValueError("expected a string, an integer or a boolean; [] selects the elements of an array")
            tag = self.tag.prefix + (value if isinstance(value, str) else json.dumps(value))
            if not _is_valid(tag):
                raise ValueError(
                    f"the tag would exceed {TAG_BYTES_MAX} bytes, begin with $, or have an invalid character"
                )
            yield tag
        elif self._keys[depth] is None:
            if not isinstance(value, list):
                raise ValueError("the value before [] is not an array")
            for element in value:
                yield from self.tags_of(element, depth + 1)
        elif isinstance(value, dict):
            yield from self.tags_of(value.get(self._keys[depth]), depth + 1)
        else:
            raise ValueError("the path leads through a value that is not an object")


def tag_of(prefix: str, value: object) -> str:
    """Return the tag that a declared tag or a tag rule gives an event with this value in its field.

    Use it in queries instead of an f-string, which spells an enum or a boolean differently. Raises ValueError if the
    value gives no tag, such as None or a float, and TypeError if its spelling in JSON is not certain.
    """
    if isinstance(value, datetime) or (isinstance(value, time) and value.tzinfo is not None):
        raise TypeError(
            f"cannot form a tag of {value!r}, which dataclasses and pydantic store differently: pass the stored text"
        )
    rule = TagRule(Tag("data", prefix, optional=True), "tag_of()")
    try:
        for tag in rule.tags_of(_parse(to_bytes([value]))[0]):
            return tag
        raise ValueError("an absent or empty value gives no tag")
    except ValueError as error:
        raise ValueError(f"cannot form a tag of {value!r}: {error}") from None


def type_of(event: Mapping[str, Any]) -> str:
    """Return the type of an encoded event."""
    return event["type"].decode(errors="replace") if isinstance(event["type"], bytes) else str(event["type"])


def _stored_texts(value: Any) -> list[str]:
    """Return how JSON may spell a value in a tag. pydantic writes UTC as Z, and a dataclass as +00:00."""
    if getattr(value, "__pydantic_root_model__", False):
        value = value.root
    try:
        stored = to_json(value)
    except TypeError:  # only its type's codec knows how it is stored
        return []
    if isinstance(value, (datetime, time)):
        return [stored, stored.replace("+00:00", "Z")]
    return [stored if isinstance(stored, str) else json.dumps(stored)]


def check_spelling(prefixes: Collection[str], queried: Collection[str], tags: Collection[str], payloads: Any) -> None:
    """Raise ValueError if a queried tag has a value of an event in a spelling that no declared tag has. `tags` are the
    event's."""
    for prefix in prefixes:
        missed = {tag for tag in queried if tag.startswith(prefix) and tag not in tags}
        for value in leaves(payloads) if missed else ():
            if value is None or type(value) in (str, int, float, bytes):
                continue
            stored = [prefix + text for text in _stored_texts(value)]
            right = [tag for tag in stored if tag in tags] or stored or [tag for tag in tags if tag.startswith(prefix)]
            if not right or any(tag in queried for tag in right):
                continue
            for tag in missed & {f"{prefix}{value}", f"{prefix}{value!s}", f"{prefix}{value!r}", *stored}:
                fix = "use that spelling" if len(stored) != 1 else f"form the tag with tag_of({prefix!r}, value)"
                raise ValueError(
                    f"the query has the tag {tag!r}, but the declared tag is {right[0]!r}, so the query would miss such"
                    f" events; {fix}"
                )


def derived_tags(tag: Tag, event: Mapping[str, Any]) -> list[str]:
    """Return the tags that a rule gives an encoded event. Raises ValueError if its field gives none."""
    rule = TagRule(tag, "a tag rule")
    return list(rule.tags_of(_parse(event.get(rule.source))))


def add_tags(rules: Mapping[str, Sequence[TagRule]], event: dict[str, Any], allow_missed: bool = False) -> None:
    """Add the declared tags to an encoded event, after its own."""
    name = type_of(event)
    payloads: dict[str, Any] = {}
    for rule in rules.get(name, ()):
        try:
            if rule.source not in payloads:
                payloads[rule.source] = _parse(event.get(rule.source))
            event["tags"] = list(dict.fromkeys([*event.get("tags", ()), *rule.tags_of(payloads[rule.source])]))
        except ValueError as error:
            if not allow_missed:
                raise ValueError(f"cannot derive a declared tag of {name} from {rule.tag.field}: {error}") from None
