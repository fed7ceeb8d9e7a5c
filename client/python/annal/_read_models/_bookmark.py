"""A read model's bookmark: CLUSTER_ID:EPOCH:POSITION:SCOPE.

The scope says what the model has kept up to date. It is the query as JSON, whose first item also lists the tables of a
ready-made model. A stored bookmark may lack that list, or the whole scope.

A rebuild leaves the epoch and the position 0 with the scope that it asks for, or else an empty bookmark.
"""

import json
import re
from typing import NamedTuple

from .._query import Query

FORMAT = re.compile(r"(\w*):(\d+):(\d+)(?::(\[.*\]))?")


class Scope(NamedTuple):
    query: Query
    tables: list[str] | None = None  # sorted; None if they are unknown

    def __str__(self) -> str:
        items = list(self.query.items)
        if self.tables is not None:
            items[:1] = [{**(items[0] if items else {}), "tables": self.tables}]
        return json.dumps(items, separators=(",", ":"), sort_keys=True)

    def may_share_streams(self, other: Query) -> bool:
        ours, theirs = _stream_prefixes(self.query), _stream_prefixes(other)
        return any(one.startswith(theirs) for one in ours) or any(one.startswith(ours) for one in theirs)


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

    def __str__(self) -> str:
        return f"{self.cluster_id}:{self.epoch}:{self.position}" + (f":{self.scope}" if self.scope else "")


def parse(text: str) -> Bookmark | None:
    """Return None if the text is not a bookmark."""
    found = FORMAT.fullmatch(text)
    if not found:
        return None if text else Bookmark()
    scope = None
    if found[4]:
        try:
            items = json.loads(found[4])
            tables = items[0].pop("tables", None) if items else None
        except ValueError, AttributeError, TypeError:
            return None
        scope = Scope(Query(tuple(items) if all(items) else ()), tables)
    return Bookmark(found[1], int(found[2]), int(found[3]), scope)


def is_reset(text: str) -> bool:
    """Return whether no instance has taken over since the model was created or rebuilt."""
    found = FORMAT.fullmatch(text)
    return found[2] == found[3] == "0" if found else not text
