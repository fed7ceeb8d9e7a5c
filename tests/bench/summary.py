"""Summarizes repeated measurements, and decides whether they may be published."""

from __future__ import annotations

import re
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

ROUNDS_MIN = 3


class Summary(NamedTuple):
    median: float
    low: float
    high: float

    def text(self, write: Callable[[float], str], unit: str = "") -> str:
        """Returns the median, followed by the range unless it is a single value."""
        low, high = write(self.low), write(self.high)
        return write(self.median) + unit + (f" ({low}–{high})" if low != high else "")


def summarize(values: Iterable[float | None]) -> Summary | None:
    """Returns None if any round has no value, so that a median never stands for fewer rounds than the table states."""
    measured = list(values)
    known = [value for value in measured if value is not None]
    if not known or len(known) < len(measured):
        return None
    return Summary(statistics.median(known), min(known), max(known))


def count(value: float) -> str:
    return f"{value:,.0f}"


def two_digits(value: float) -> str:
    return count(value) if value >= 9.95 else f"{value:#.2g}"


def markdown_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cells) + " |" for cells in (head, *rows)]
    return "\n".join([lines[0], "|---|" + "--:|" * (len(head) - 1), *lines[1:]])


class UnpublishableError(Exception):
    """The results may not go into the manual. The message says why."""


def require_publishable(results: Mapping[str, Any]) -> None:
    if not re.fullmatch(r"[0-9a-f]{7,40}", results["commit"]):
        raise UnpublishableError(
            f"the results are from '{results['commit']}', which is not a clean commit; run `make bench-figures`"
        )
    if len(results["rounds"]) < ROUNDS_MIN:
        raise UnpublishableError(
            f"the results have {len(results['rounds'])} of at least {ROUNDS_MIN} rounds; run `make bench-figures`"
        )
