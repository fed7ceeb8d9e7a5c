"""Optimistic concurrency for decide() and update(): read, decide, append conditionally, and retry after a conflict.

Each attempt reads from scratch, because events can be deleted or erased between attempts. Whatever can fail is done
before the append, so that a stored decision is never reported as a failure.
"""

from __future__ import annotations

import copy
import json
import logging
from collections.abc import Awaitable
from typing import TYPE_CHECKING, Any, Callable

from . import _errors as errors
from ._codecs import JSON_SCALARS, Codec, codec_of, from_bytes, is_same, to_bytes
from ._events import Appended, Condition, Event, event_list
from ._query import Query

if TYPE_CHECKING:
    from ._client import AsyncClient

LAST_ATTEMPT = 0.1  # no new attempt starts with less than this share of the timeout left

log = logging.getLogger("annal")


async def _retry(
    store: AsyncClient, timeout: float | None, attempt: Callable[[float], Awaitable[Appended | None]]
) -> Appended | None:
    """Call attempt(deadline) until it ends without a conflict."""
    seconds, deadline = store._left(timeout)
    while True:
        try:
            return await attempt(deadline)
        except _Conflict as conflict:
            error = conflict.error
        store.observe(max([error.fields.get("position", 0), *(event.position for event in error.events)]))
        if store._io.now() > deadline - seconds * LAST_ATTEMPT:
            raise error


class _Conflict(Exception):
    """Distinguishes a conflict of the decision's append from the same error raised by the application's function."""

    def __init__(self, error: errors.Refused) -> None:
        self.error = error


async def _append(store: AsyncClient, result: Any, expect: Any, condition: Any, timeout: float | None) -> Any:
    """The append gets a full timeout. With only what a slow decision left over, its outcome would be unknown."""
    events = event_list(await store._result_of(result))
    try:
        return await store._append(events, expect, condition, None, timeout) if events else None
    except (errors.ConditionFailed, errors.WrongExpectedVersion) as error:
        if error.outcome_unknown:  # a second decision could be stored in addition to the first
            raise
        raise _Conflict(error) from None


async def _read_page(store: AsyncClient, method: str, request: dict[str, Any], deadline: float) -> Any:
    return await store._read(method, request, None, max(deadline - store._io.now(), 0.001))


async def decide(
    store: AsyncClient, query: Query, decision: Callable[[list[Event]], Any], timeout: float | None
) -> Appended | None:
    async def attempt(deadline: float) -> Any:
        events: list[Event] = []
        request: dict[str, Any] = {"query": query.to_wire()}
        while True:
            page = await _read_page(store, "read_all", request, deadline)
            if page.get("narrowed"):
                raise errors.narrowed("decide()")
            events += store._events(page)
            if page["end"]:
                return await _append(store, decision(events), None, Condition(query, page["head"]), timeout)
            request["from"] = page["next"]

    return await _retry(store, timeout, attempt)


def _canonical(data: Any) -> str:
    """Return a text for comparing parsed JSON. It ignores order, because a set can be encoded in any order."""
    if isinstance(data, dict):
        return "{" + ",".join(sorted(f"{key!r}:{_canonical(part)}" for key, part in data.items())) + "}"
    if isinstance(data, list):
        return "[" + ",".join(sorted(map(_canonical, data))) + "]"
    return repr(int(data) if isinstance(data, float) and data.is_integer() else data)


class Update:
    """One call of update()."""

    def __init__(
        self,
        store: AsyncClient,
        stream: str,
        fold: Callable[[Any, Event], Any],
        initial: Any,
        snapshot_every: int,
        snapshot_type: str,
        snapshot_codec: Any,
    ) -> None:
        self.store = store
        self.stream = stream
        self.fold = fold
        self.initial = initial
        self.snapshot_every = snapshot_every
        self.snapshot_type = snapshot_type
        if snapshot_codec is None and type(initial) in (*JSON_SCALARS, list, dict):
            snapshot_codec = Codec(lambda state: state, lambda data: data)
        self.codec = codec_of(type(initial) if snapshot_codec is None else snapshot_codec, "snapshot_codec")

    async def run(self, decision: Callable[[Any], Any], timeout: float | None) -> Appended | None:
        async def attempt(deadline: float) -> Any:
            while not await self._load(deadline):
                pass
            due = self.snapshot_every and self.folded - self.restored >= self.snapshot_every
            snapshot = self._encode() if due else None  # before the decision, which can change the state
            appended = await _append(self.store, decision(self.state), {self.stream: self.version}, None, timeout)
            if appended is not None and snapshot is not None:
                await self._store_snapshot(snapshot, timeout)
            return appended

        return await _retry(self.store, timeout, attempt)

    async def _load(self, deadline: float) -> bool:
        """Compute the state. Returns False if the stream was deleted between two pages."""
        self.state = copy.deepcopy(self.initial)
        self.version = self.folded = self.restored = 0  # of the stream, of the last event folded, of the snapshot
        request: dict[str, Any] = {"stream": self.stream}
        try:
            page = await _read_page(self.store, "load" if self.snapshot_every else "read_stream", request, deadline)
        except errors.StreamNotFound:
            return True
        if page.get("snapshot") and not self._restore(page["snapshot"]):
            page = await _read_page(self.store, "read_stream", request, deadline)
        while True:
            for event in self.store._events(page):
                self.state, self.folded = self.fold(self.state, event), event.version
            if page["end"]:
                self.version = page["version"]
                return True
            request["from"] = page["next"]
            page = await _read_page(self.store, "read_stream", request, deadline)
            if page.get("first_version", 1) > request["from"]:
                return False

    def _restore(self, snapshot: dict[str, Any]) -> bool:
        if snapshot["type"] != self.snapshot_type:
            return False
        try:
            stored = snapshot["data"]
            state = self._decode(stored)
            again = to_bytes(self.codec.encode(state))
            if again != stored and _canonical(json.loads(again or "null")) != _canonical(json.loads(stored or "null")):
                raise ValueError(
                    "the snapshot does not match the expected state; use a separate snapshot_type for each fold"
                )
        except Exception as error:
            log.warning("ignoring the snapshot of %s, which cannot be decoded: %r", self.stream, error)
            return False
        self.state = state
        self.folded = self.restored = snapshot["version"]
        return True

    def _decode(self, data: bytes) -> Any:
        return self.codec.decode(from_bytes(data, self.stream, "snapshot"))

    def _encode(self) -> bytes:
        """Encode the state. Raises TypeError unless a later update would load exactly the same state."""
        problem = f"the state of {self.stream} cannot be stored as a snapshot, and nothing was appended"
        fix = "pass snapshot_codec, such as a dataclass, dict[int, str] or annal.Codec(encode, decode)"
        try:
            data = to_bytes(self.codec.encode(self.state))
            same = is_same(self.state, self._decode(data))
        except (TypeError, ValueError, ArithmeticError) as error:
            raise TypeError(f"{problem}: {error}; {fix}") from error
        if not same:
            raise TypeError(f"{problem}: encoding and decoding the state changes its value; {fix}")
        return data

    async def _store_snapshot(self, data: bytes, timeout: float | None) -> None:
        try:
            await self.store.snapshot_put(self.stream, self.folded, data, self.snapshot_type, timeout=timeout)
        except (errors.StreamDeleted, errors.WrongExpectedVersion):
            pass  # the stream was deleted after the append
        except (errors.AnnalError, TypeError, ValueError) as error:
            log.warning("the events of %s were stored, but its snapshot was not: %s", self.stream, error)
