"""Reads the JSON that run.py writes: a description of the run, and `rounds`, each a list of stores with their rows."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from summary import Summary, summarize  # noqa: E402

Row = dict[str, Any]
Key = tuple[str, str, str]  # store, row, field


class Results:
    def __init__(self, run: Row) -> None:
        self.run = run
        self.rounds = [{store["name"]: store for store in stores} for stores in run["rounds"]]
        self.stores: dict[str, Row] = {name: store for stores in self.rounds for name, store in stores.items()}

    def rows(self, name: str, row: str) -> list[Row]:
        return [stores.get(name, {}).get("rows", {}).get(row, {}) for stores in self.rounds]

    def values(self, name: str, row: str, field: str) -> list[float | None]:
        """Returns the value of each round. A store that shares a row with another store has that store's values."""
        rows = self.rows(name, row)
        if "same_as" in rows[0]:
            return self.values(rows[0]["same_as"], row, field)
        nodes = self.stores[name]["nodes"] if field == "written_bytes_per_event" and name in self.stores else 1
        return [one[field] / nodes if field in one else None for one in rows]

    def summary(self, name: str, row: str, field: str) -> Summary | None:
        return summarize(self.values(name, row, field))

    def ratio(self, above: Key, below: Key) -> Summary | None:
        pairs = zip(self.values(*above), self.values(*below), strict=True)
        return summarize(one / other if one is not None and other else None for one, other in pairs)

    def peers(self, syncing: bool = False) -> list[str]:
        return [name for name, store in self.stores.items() if name != "annal" and (store["syncs"] or not syncing)]

    def best(self, names: Sequence[str], row: str, field: str, more_is_better: bool) -> str | None:
        medians = {name: summary.median for name in names if (summary := self.summary(name, row, field))}
        return (max if more_is_better else min)(medians, key=medians.__getitem__, default=None)
