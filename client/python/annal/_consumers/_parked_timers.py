"""Skips parked timers that were canceled or set again, because they would block the later timers of their streams.

A stream's version never decreases, so no handler would be called for such an event again. A group's status costs a
commit, so it is read only between a timer's change and the moment when the group has nothing left that it could park.
"""

from collections.abc import Iterable
from contextlib import suppress

from .. import _errors as errors
from .._events import Event
from .._log import log
from .._timers import DUE
lazy from .._client import AsyncClient

FIRST_DUE_VERSION = 2
PAGE_EVENTS = 1000
CHECKS_MAX = 100  # in one call, so that due timers do not wait for long


class ParkedTimers:
    def __init__(self, store: AsyncClient, category: str) -> None:
        self._store, self._group = store, f"{category}-handler"
        self._is_settled = False
        self._seen = 0
        self._kept: dict[int, str] = {}  # the streams of parked events that were current, by position

    def note(self, events: Iterable[Event]) -> None:
        """Take new events of the category."""
        if changed := {event.stream: event.position for event in events if event.version > FIRST_DUE_VERSION}:
            self._is_settled, self._seen = False, max(self._seen, *changed.values())
            self._kept = {position: stream for position, stream in self._kept.items() if stream not in changed}

    async def skip_obsolete(self) -> None:
        """Raises no AnnalError, because timers must fire even if the group is missing or inaccessible."""
        try:
            self._is_settled = self._is_settled or await self._check()
        except errors.AnnalError as error:
            self._is_settled = not isinstance(error, errors.Unavailable)

    async def _check(self) -> bool:
        """Return True if nothing is left to check until a timer changes."""
        status = page = await self._store.group_get(self._group, limit=PAGE_EVENTS)
        parked = [one.position for one in page.parked_events]
        while len(page.parked_events) == PAGE_EVENTS:
            page = await self._store.group_get(self._group, after=parked[-1], limit=PAGE_EVENTS)
            parked += [one.position for one in page.parked_events]
        self._kept = {position: self._kept[position] for position in parked if position in self._kept}
        unknown = [position for position in parked if position not in self._kept]
        if obsolete := [position for position in unknown[:CHECKS_MAX] if await self._is_obsolete(position)]:
            await self._store.group_unpark(self._group, obsolete, skip=True)
            log.warning(
                "group %r skipped %d parked timer(s) that were canceled or set again", self._group, len(obsolete)
            )
        return len(unknown) <= CHECKS_MAX and status.waiting + status.leased == 0

    async def _is_obsolete(self, position: int) -> bool:
        at_least, stream = max(position, self._seen), ""
        with suppress(errors.NotFound):
            event = Event((await self._store._read("read_event", {"position": position}, at_least, None))["event"])
            stream = event.stream
            info = await self._store._read("stream_info", {"stream": stream}, at_least, None)
            if event.type == DUE and info["version"] > event.version:
                return True
        self._kept[position] = stream
        return False
