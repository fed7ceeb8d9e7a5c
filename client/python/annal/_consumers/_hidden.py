"""Tracks the events that a process may have passed while their streams were deleted.

A subscription leaves out the events of a stream that is already deleted, which happens only while it catches up. So for
each catch-up that meets a deletion, the checkpoint keeps a range: from the start of the catch-up to its last deletion.
When a deletion in such a range is undone, the stream's events after the start of the range are owed.
"""

import itertools
from collections.abc import Sequence
from typing import NamedTuple

from .. import _errors as errors
lazy from .._client import AsyncClient

RANGES_MAX = 16


class Owed(NamedTuple):
    after: int
    to: int
    undeleted_at: int


class Hidden:
    def __init__(self) -> None:
        self.owed: dict[str, Owed] = {}
        """By undeleted stream, until its events are handled. That takes another undelete if it was deleted again."""
        self.stored: list[int] = []
        """The ranges that the checkpoint has. The range of an unfinished catch-up ends with 0."""
        self._ranges: list[tuple[int, int]] = []
        self._after = self._to = 0  # of the current or the next catch-up; `_to` is 0 until it has met a deletion

    def resume(self, done: int, stored: Sequence[int]) -> None:
        self.owed = {stream: owed for stream, owed in self.owed.items() if owed.after < done}
        self.stored = list(stored)
        self._ranges = [(after, to) for after, to in itertools.batched(stored, 2, strict=True) if after < done]
        self._after, self._to = done, 0
        if self._ranges and not 0 < self._ranges[-1][1] <= done:
            self._after, self._to = self._ranges.pop()[0], done

    def note_batch(self, position: int, is_live: bool, is_deletion: bool) -> list[int]:
        """Return what the checkpoint must have before it passes the batch."""
        if is_live:
            if self._to:
                self._ranges.append((self._after, self._to))
            if len(self._ranges) >= RANGES_MAX:
                self._ranges[:2] = [(self._ranges[0][0], self._ranges[1][1])]
            self._after, self._to = position, 0
        elif is_deletion:
            self._to = position
        return [*itertools.chain.from_iterable(self._ranges), *(() if is_live else (self._after, 0))]

    async def note_undelete(self, store: AsyncClient, stream: str, position: int, to: int) -> Owed | None:
        """Return the stream's events that are owed, of those up to `to`."""
        owed, ranges = self.owed.get(stream), [*self._ranges, (self._after, self._to)]
        if (owed and owed.undeleted_at == position) or not any(last for _, last in ranges):
            return owed
        deleted_at = await _find_deletion(store, stream, position)
        for after, last in ranges:
            if last and (deleted_at is None or after < deleted_at <= last):
                owed = self.owed[stream] = Owed(min(after, owed.after if owed else after), to, position)
                break
        return owed


async def _find_deletion(store: AsyncClient, stream: str, undeleted_at: int) -> int | None:
    """Return the position of the deletion that was undone, or None if a node of release 1.3 does not show it."""
    try:
        async for record in store.read(f"$stream-{stream}", backward=True, consistency=undeleted_at):
            if record.stored_type == "$deleted" and record.position < undeleted_at:
                return record.position
    except errors.AccessDenied:
        pass
    return None
