"""A read model's bookmark: CLUSTER_ID:EPOCH:POSITION:SCOPE.

The scope says what the model has kept up to date. It is the query as JSON, whose first item also lists the tables of a
ready-made model. If the query has tags, that item also counts the taggings that the model has checked. A stored
bookmark may lack these, or the whole scope.

A rebuild leaves the epoch and the position 0 with the scope that it asks for, or else an empty bookmark.
"""

import json
import re
from typing import Any, NamedTuple

from .._query import Query

FORMAT = re.compile(r"(\w*):(\d+):(\d+)(?::(\[.*\]))?")


class Scope(NamedTuple):
    query: Query
    tables: list[str] | None = None  # sorted; None if they are unknown

    def format(self, taggings: int | None) -> str:
        items = list(self.query.items)
        if self.tables is not None:
            items[:1] = [{**(items[0] if items else {}), "tables": self.tables}]
        if taggings is not None:
            items[0] = {**items[0], "taggings": taggings}
        return json.dumps(items, separators=(",", ":"), sort_keys=True)

    def includes(self, other: Query) -> bool:
        """Return whether this query keeps each item of the other one, as it is or with looser parts."""
        return all(any(_includes(ours, one) for ours in self.query.items or ({},)) for one in other.items or ({},))

    def may_share_streams(self, other: Query) -> bool:
        ours, theirs = _stream_prefixes(self.query), _stream_prefixes(other)
        return any(one.startswith(theirs) for one in ours) or any(one.startswith(ours) for one in theirs)


def _includes(wide: dict[str, Any], narrow: dict[str, Any]) -> bool:
    lists = (part for part in ("types", "streams", "categories") if part in wide)
    return (
        all(part in narrow and set(narrow[part]) <= set(wide[part]) for part in lists)
        and set(wide.get("tags", ())) <= set(narrow.get("tags", ()))
        and narrow.get("stream_prefix", "").startswith(wide.get("stream_prefix", ""))
    )


def _stream_prefixes(query: Query) -> tuple[str, ...]:
    """Every matching stream's name, followed by a dash, begins with one of these."""
    prefixes = []
    for item in query.items or ({},):
        names = item.get("streams") or item.get("categories")
        prefixes += [f"{name}-" for name in names] if names else [item.get("stream_prefix", "")]
    return tuple(prefixes)


class Bookmark(NamedTuple):
    cluster_id: str = ""
    epoch: int = 0
    position: int = 0
    scope: Scope | None = None
    taggings: int | None = None

    def __str__(self) -> str:
        suffix = f":{self.scope.format(self.taggings)}" if self.scope else ""
        return f"{self.cluster_id}:{self.epoch}:{self.position}{suffix}"


def parse(text: str) -> Bookmark | None:
    """Return None if the text is not a bookmark."""
    found = FORMAT.fullmatch(text)
    if not found:
        return None if text else Bookmark()
    scope = taggings = None
    if found[4]:
        try:
            items = json.loads(found[4])
            tables = items[0].pop("tables", None) if items else None
            taggings = items[0].pop("taggings", None) if items else None
        except ValueError, AttributeError, TypeError:
            return None
        scope = Scope(Query(tuple(items) if all(items) else ()), tables)
    return Bookmark(found[1], int(found[2]), int(found[3]), scope, taggings)


def is_reset(text: str) -> bool:
    """Return whether no instance has taken over since the model was created or rebuilt."""
    found = FORMAT.fullmatch(text)
    return found[2] == found[3] == "0" if found else not text
