"""Event queries: `query(types="OrderPlaced", tags=["customer:7"]) | query(categories="Invoice")`."""

from collections.abc import Iterable, Mapping
from typing import Any

type Names = str | Iterable[str]
OMITTED: Any = ...
"""The default of each query part, which tells an omitted argument from None."""


def name_list(names: Names, what: str) -> list[str]:
    """One name, or several."""
    if isinstance(names, Mapping) or not isinstance(names, Iterable):  # of a dict, only the keys would be taken
        raise TypeError(f"invalid {what} {names!r}: expected a string or a list of strings")
    listed = [names] if isinstance(names, str) else list(names)
    if not listed:
        raise ValueError(f"{what} is empty; specify at least one name, or omit the filter")
    for name in listed:
        if not isinstance(name, str) or not name:
            raise ValueError(f"invalid name {name!r} in {what}: expected a non-empty string")
    return listed


def optional_filter(value: str, what: str) -> str | None:
    """Return the filter of a listing, or None if it is omitted."""
    if value is None:
        raise ValueError(f"{what} is None, so more names would be listed; specify a value, or omit {what}")
    return None if value is OMITTED else value


class Query:
    """A query, created by query(). `a | b` matches the events that match either one."""

    __slots__ = ("items",)

    def __init__(self, items: tuple[dict[str, Any], ...]) -> None:
        self.items = items
        """As on the wire; without any, all events match."""

    def __setstate__(self, state: tuple[None, dict[str, Any]]) -> None:
        """A pickle of release 1.3 has a further slot."""
        self.items = state[1]["items"]

    def __or__(self, other: Query) -> Query:
        if not isinstance(other, Query):
            return NotImplemented
        return Query(self.items + other.items if self.items and other.items else ())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Query) and self.items == other.items

    def __hash__(self) -> int:
        return hash(repr(self.items))

    def __repr__(self) -> str:
        parts = (", ".join(f"{name}={value!r}" for name, value in item.items()) for item in self.items)
        return " | ".join(f"query({part})" for part in parts) or "query()"

    def to_wire(self) -> str | list[dict[str, Any]]:
        return list(self.items) or "all"


EVERYTHING = Query(())


def matches(wanted: Query, stream: str, type: str, tags: list[str] | None) -> bool:
    """Return whether an event with these fields matches the query. If its tags are None, any tags match."""
    for item in wanted.items:
        if (
            ("types" not in item or type in item["types"])
            and ("streams" not in item or stream in item["streams"])
            and ("categories" not in item or stream.partition("-")[0] in item["categories"])
            and (tags is None or "tags" not in item or all(tag in tags for tag in item["tags"]))
            and stream.startswith(item.get("stream_prefix", ""))
        ):
            return True
    return not wanted.items


def check_query(given: object) -> None:
    if not isinstance(given, Query):
        raise TypeError(f"{given!r} is not a query: create one with query(types=…, tags=…, streams=…)")


def query(
    *,
    types: Names = OMITTED,
    tags: Names = OMITTED,
    categories: Names = OMITTED,
    streams: Names = OMITTED,
    stream_prefix: str = OMITTED,
) -> Query:
    """Create a query for the events that satisfy all given arguments: the type is one of `types`, the event has all
    `tags`, the category is one of `categories`, the stream is one of `streams`, and its name starts with
    `stream_prefix`. Without arguments, the query matches all events. None raises ValueError."""
    parts = {"types": types, "tags": tags, "categories": categories, "streams": streams, "stream_prefix": stream_prefix}
    given = {name: names for name, names in parts.items() if names is not OMITTED}
    for name, names in given.items():
        if names is None:
            raise ValueError(f"{name} is None, so the query would match more events; specify a value, or omit {name}")
    item: dict[str, Any] = {name: name_list(names, name) for name, names in given.items()}
    if "stream_prefix" in item:
        if len(item["stream_prefix"]) > 1:
            raise TypeError(
                f"invalid stream_prefix {stream_prefix!r}: expected a single string; combine queries with |"
            )
        item["stream_prefix"] = item["stream_prefix"][0]
    return Query((item,) if item else ())
