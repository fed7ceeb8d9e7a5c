"""Tracks the events that a process may have passed while their streams were deleted.

A subscription leaves out the events of a stream that is already deleted, so that happens only while it catches up. A
run knows the affected streams. For later runs, it stores only a range of positions with the checkpoint: [after, to],
where `to` is 0 until it has met a deletion.
"""

from collections.abc import Sequence

from .._events import Event


class Hidden:
    def __init__(self) -> None:
        self.streams: dict[str, int] = {}
        """By deleted stream: the position after which events may have been left out."""
        self.stored: list[int] = []
        """The range that the checkpoint has."""
        self.after = self.to = 0
        self._live_at = 0  # no event up to this position was left out of the current subscription
        self._inherited = 0, 0  # the range of earlier runs, whose streams are unknown

    def resume(self, done: int, stored: Sequence[int]) -> None:
        self.streams = {stream: after for stream, after in self.streams.items() if after < done}
        self.stored = list(stored)
        self.after, self.to = (min(stored[0], done), stored[1]) if stored else (done, 0)
        self._live_at, self._inherited = self.after, (self.after, self.to)

    def note_deletion(self, stream: str, position: int, is_live: bool) -> None:
        if not is_live or self._inherited[1]:
            self.streams.setdefault(stream, position if is_live else self._live_at)

    def note_live(self, position: int) -> None:
        self._live_at = position
        if not self.to:
            self.after = position

    def range(self, is_live: bool) -> list[int]:
        return [] if is_live and not self.to else [self.after, self.to]

    def may_lack(self, stream: str) -> bool:
        return stream in self.streams or self._inherited[1] > 0

    def missed(self, stream: str, events: Sequence[Event]) -> list[Event]:
        """Return those of an undeleted stream's events that may have been left out."""
        after, to = self._inherited
        if stream not in self.streams and events and events[-1].position > to:
            return []  # the stream was deleted after the range, while an earlier run was live
        return [event for event in events if event.position > self.streams.get(stream, after)]
