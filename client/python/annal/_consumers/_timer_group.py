"""The consumer group of on_timer(). It handles a TimerDue only while that is the last event of its stream.

A read before the handler avoids needless side effects. The guarantee comes from the output's expected version. With
`batch`, one read covers that many events.
"""

from collections.abc import Sequence
from typing import Any

from .._events import Event
from .._query import query
from .._timers import DUE, changed_streams, check_category, exists
from .._writes import expect_of
from ._group import Group
from ._outputs import Handled
lazy from .._client import AsyncClient

READ_STREAMS_MAX = 500


class TimerGroup(Group):
    checks_types = False

    def __init__(
        self,
        store: AsyncClient,
        category: str,
        concurrency: int,
        batch: int,
        member: str | None,
        options: dict[str, Any],
    ) -> None:
        due, options = query(categories=check_category(category), types=DUE), {"key": "stream", **options}
        super().__init__(store, f"{category}-handler", due, "beginning", True, concurrency, batch, member, options)

    async def _join(self) -> None:
        await self.store.call("ping", write=True, needs="timers")  # a leader of release 1.3 would fire no timer
        await super()._join()

    async def _find_current(self, events: Sequence[Event]) -> dict[int, bool]:
        events = events[: min(self.batch, READ_STREAMS_MAX)]
        streams = query(streams=list({event.stream for event in events}))

        async def read_last() -> dict[str, Event]:
            since = self.store.read(streams, after=events[0].position - 1, consistency="linearizable")
            return {event.stream: event async for event in since}

        last = await self._persist(read_last)
        current = {event.position for event in last.values() if not event.erased or b'"due"' in event.data_bytes}
        return {event.position: event.position in current for event in events}

    def _guard(self, handled: Handled) -> Handled:
        event = handled.cause
        if not handled.writes:
            return handled
        others = [check for check in handled.checks if check["stream"] != event.stream]
        unchanged = expect_of(handled.writes, {event.stream: event.version})
        return handled._replace(checks=[*others, *unchanged, exists(event.stream)])

    def _is_obsolete(self, handled: Handled, error: Exception) -> bool:
        return handled.cause.stream in changed_streams(error) or super()._is_obsolete(handled, error)
