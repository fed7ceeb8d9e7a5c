"""The consumer group of on_timer(). It handles a TimerDue only while that is the last event of its stream.

A read before the handler avoids needless side effects. The guarantee comes from the output's expected version. A
linearizable read costs a commit, so with `batch`, only the first event of a fetch gets one, and the others build on it.
"""

from typing import Any

from .. import _errors as errors
from .._events import Event
from .._query import query
from .._timers import DUE, changed_streams, exists
from .._writes import expect_of
from ._group import Group
from ._outputs import Handled
lazy from .._client import AsyncClient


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
        due, options = query(categories=category, types=DUE), {"key": "stream", **options}
        super().__init__(store, f"{category}-handler", due, "beginning", True, concurrency, batch, member, options)

    async def _is_current(self, event: Event, is_first: bool) -> bool:
        if event.erased and b'"due"' not in event.data_bytes:
            return False
        request = {"stream": event.stream}
        try:
            if self.batch > 1 and not is_first:
                at_least = max(self.io.machine.position, event.position)
                info = await self._persist(lambda: self.store._read("stream_info", request, at_least, None))
                if info["state"] == "live":  # otherwise, this node may have missed an undelete
                    return bool(info["version"] == event.version)
            info = await self._persist(lambda: self.store._read("stream_info", request, "linearizable", None))
        except errors.StreamNotFound:
            return False
        return (info["state"], info["version"]) == ("live", event.version)

    def _guard(self, handled: Handled) -> Handled:
        event = handled.cause
        if not handled.writes:
            return handled
        others = [check for check in handled.checks if check["stream"] != event.stream]
        unchanged = expect_of(handled.writes, {event.stream: event.version})
        return handled._replace(checks=[*others, *unchanged, exists(event.stream)])

    def _is_obsolete(self, handled: Handled, error: Exception) -> bool:
        return handled.cause.stream in changed_streams(error) or super()._is_obsolete(handled, error)
