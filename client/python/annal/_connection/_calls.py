"""The base class of AsyncClient's parts: deadlines and requests."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from itertools import repeat
from typing import TYPE_CHECKING, Any

from .. import _errors as errors
from .._events import Event, mark_erased
from .._registry import Registry
from ._io import Io
from ._machine import Machine
from ._node import Call
lazy from .._client import Consistency

if TYPE_CHECKING:  # it needs an optional package
    from .._tracing import Tracing

MARKED = ("read_stream", "read_all", "load")  # the methods that can flag erased events
TIMEOUT_MAX = 3600  # seconds; what is longer is mostly meant as milliseconds

Observer = Callable[[Call], None]  # is told of a call that has ended

_watches: ContextVar[tuple[set[str], ...]] = ContextVar("annal_write_watches", default=())


@contextmanager
def watching_writes(methods: set[str]) -> Iterator[None]:
    """Add to `methods` each write that the enclosed code sends, also from a task that it starts."""
    token = _watches.set((*_watches.get(), methods))
    try:
        yield
    finally:
        with suppress(ValueError):  # the garbage collector closes an abandoned task in another context
            _watches.reset(token)


class Calls:
    _machine: Machine
    _io: Io
    _registry: Registry
    _tracing: "Tracing | None"  # noqa: UP037 - unquoted, reading the annotations would raise NameError

    def _left(self, timeout: float | None) -> tuple[float, float]:
        """Seconds, and when they are over."""
        seconds = self._machine.address.timeout if timeout is None else timeout
        if not isinstance(seconds, (int, float)):
            raise TypeError(f"invalid timeout {timeout!r}: expected a number of seconds")
        if not 0 < seconds <= TIMEOUT_MAX:
            raise ValueError(f"invalid timeout {timeout!r}: must be greater than 0 and at most {TIMEOUT_MAX} seconds")
        return seconds, self._io.now() + seconds

    async def _call(
        self,
        method: str,
        params: dict[str, Any],
        timeout: float | None,
        *,
        writes: bool = False,
        repeatable: bool = True,
        has_ids: bool = False,
        in_session: bool = False,
        needs: str = "",
        store: str = "",
        observe: Observer | None = None,
    ) -> Any:
        sent = {name: value for name, value in params.items() if value is not None}
        seconds, _ = self._left(timeout)
        for methods in _watches.get() if writes else ():
            methods.add(method)
        call = Call(
            method,
            sent,
            seconds,
            to_leader=writes,
            repeatable=repeatable,
            has_ids=has_ids,
            in_session=in_session,
            patient=timeout is None and not writes,
            needs=needs,
            store=store,
        )
        try:
            return await self._io.call(call)
        finally:
            if observe is not None:
                observe(call)

    async def _read(
        self, method: str, params: dict[str, Any], consistency: Consistency | None, timeout: float | None
    ) -> Any:
        if method in MARKED:
            params = {**params, "marks": True}
        if consistency is None:
            send = partial(self._call, method, params, timeout, in_session=True)
        else:
            asked = consistency if isinstance(consistency, str) else {"at_least": consistency}
            send = partial(self._call, method, {**params, "consistency": asked}, timeout)
        return await (self._tracing.read(method, params, send) if self._tracing else send())

    def _events(self, page: dict[str, Any]) -> list[Event]:
        upcast = self._machine.upcast
        events = [Event(raw, upcast) for raw in page["events"]]
        mark_erased(events, page.get("erased", ()))
        return events

    def _events_on_demand(self, page: dict[str, Any]) -> Iterable[Event]:
        """Avoid a list where possible: it would keep all decoded data alive, for the garbage collector to scan."""
        return self._events(page) if page.get("erased") else map(Event, page["events"], repeat(self._machine.upcast))

    async def _delete(self, method: str, params: dict[str, Any], timeout: float | None) -> None:
        try:
            await self._call(method, params, timeout, writes=True)
        except errors.NotFound as error:
            if not error.outcome_unknown:
                raise
            # An earlier attempt has succeeded at an unknown position, so later reads must include the leader's head.
            await self._call("ping", {}, timeout, writes=True)
