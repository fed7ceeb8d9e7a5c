"""Optimistic concurrency for decide() and update(): read, decide, append conditionally, and retry after a conflict.

Each attempt reads from scratch, because events can be deleted or erased between attempts. Whatever can fail is done
before the append, so that a stored decision is never reported as a failure.
"""

import copy
import json
import logging
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

from . import _errors as errors
from ._codecs import JSON_SCALARS, Codec, codec_of, from_bytes, is_same, to_bytes
from ._events import Appended, Condition, Event, event_list
from ._fold_type import bytecode_fold_type, fold_type, is_default
from ._query import Query, matches
from ._turns import Turn
from ._writes import expect_of
lazy from ._client import AsyncClient

LAST_ATTEMPT = 0.1  # no new attempt starts with less than this share of the timeout left
BACKOFF_SHARE = 0.1  # of the timeout: the longest pause between two attempts
BACKOFF_MAX = 1024
NOTES_MAX = 4096
# Ends a snapshot whose state lacks truncated events. It is JSON white space, so any parser accepts it.
PARTIAL_MARK = b"\t \t "

log = logging.getLogger("annal")
_random = random.SystemRandom()  # differs between forked processes, and leaves the application's generator alone


async def _retry(
    store: AsyncClient,
    target: str | Query,
    timeout: float | None,
    attempt: Callable[[float], Awaitable[Appended | None]],
) -> Appended | None:
    """Call attempt(deadline) until it ends without a conflict. `target` is the stream or the query that it reads."""
    io = store._io
    seconds, deadline = store._left(timeout)
    last_start = deadline - seconds * LAST_ATTEMPT
    store._queues = store._queues.current(io)
    turn = Turn(store._queues, io)
    key = turn.contended(_queue_keys(target))
    appended: Appended | None = None
    backoff = 1.0  # in multiples of the time that an attempt takes
    try:
        while True:
            begun = io.now()
            if key is not None and not turn.is_taken:
                await turn.take(key, seconds)
                waited = io.now() - begun
                deadline, last_start, begun = deadline + waited, last_start + waited, begun + waited
            try:
                appended = await turn.run(attempt(deadline))
                return appended
            except _Conflict as conflict:
                error = conflict.error
            store.observe(max([error.fields.get("position", 0), *(event.position for event in error.events)]))
            if io.now() > last_start:
                raise error
            if turn.is_held:  # so the winner is probably another client, which no queue holds back
                backoff = min(4 * backoff, BACKOFF_MAX)
                longest = min((io.now() - begun) * backoff, seconds * BACKOFF_SHARE, 1.0, last_start - io.now())
                await io.sleep(_random.uniform(0, max(longest, 0)))
            key = next(_queue_keys(target, error.events), repr(target))
    finally:
        turn.end(appended is not None)


def _queue_keys(target: str | Query, conflicts: Sequence[Event] = ()) -> Iterator[str]:
    """Yield a key for the stream, or for each query item that matches the first of the conflicts, if there are any."""
    if not isinstance(target, Query) or not target.items:
        yield repr(target)
        return
    for item in target.items:
        if all(matches(Query((item,)), one.stream, one.stored_type, one.tags) for one in conflicts[:1]):
            yield repr(item)


class _Conflict(Exception):
    """Distinguishes a conflict of the decision's append from the same error raised by the application's function."""

    def __init__(self, error: errors.Refused) -> None:
        self.error = error


def _is_conflict(error: Exception) -> bool:
    """Return whether to decide again. After an unknown outcome, a second decision could be stored beside the first."""
    return isinstance(error, (errors.ConditionFailed, errors.WrongExpectedVersion)) and not error.outcome_unknown


async def _append(
    store: AsyncClient, result: Any, expect: Any, condition: Any, checks: Sequence[Any], timeout: float | None
) -> Any:
    """The append gets a full timeout. With only what a slow decision left over, its outcome would be unknown."""
    events = event_list(await store._result_of(result))
    if not events:
        return None
    writes = store._encode(events)
    for stream in expect or ():  # only update() expects a version
        store._registry.check_update(stream, writes)
    unwritten = expect_of(writes, expect or {})
    try:
        return await store._write(writes, [*unwritten, *checks], condition, None, timeout, "", None, _is_conflict)
    except errors.Refused as error:
        if not _is_conflict(error):
            raise
        raise _Conflict(error) from None


async def _read_page(store: AsyncClient, method: str, request: dict[str, Any], deadline: float) -> Any:
    return await store._read(method, request, None, max(deadline - store._io.now(), 0.001))


def known_events(store: AsyncClient, page: dict[str, Any]) -> list[Event]:
    """Return the events of a page. With strict_types, raises UnknownEventType unless all their types are registered."""
    events = store._events(page)
    for event in events if store._registry.is_strict else ():
        store._registry.check_known(event)
    return events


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
            events += known_events(store, page)
            if page["end"]:
                return await _append(store, decision(events), None, Condition(query, page["head"]), (), timeout)
            request["from"] = page["next"]

    return await _retry(store, query, timeout, attempt)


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
        snapshot_type: str | None,
        snapshot_codec: Any,
    ) -> None:
        self.store = store
        self.notes = store._machine.stream_notes
        self.stream = stream
        self.fold = fold
        self.initial = initial
        self.snapshot_every = snapshot_every
        self.has_default_type = snapshot_type is None
        self.snapshot_type = snapshot_type or ""
        self.prefix = store._registry.snapshot_prefix
        if snapshot_type is None and snapshot_every:
            self.snapshot_type = fold_type(fold, self.prefix, store._registry.upcasters_text)
        if snapshot_codec is None and type(initial) in (*JSON_SCALARS, list, dict):
            snapshot_codec = Codec(lambda state: state, lambda data: data)
        self.codec = codec_of(type(initial) if snapshot_codec is None else snapshot_codec, "snapshot_codec")

    async def run(self, decision: Callable[[Any], Any], timeout: float | None) -> Appended | None:
        async def attempt(deadline: float) -> Any:
            while not await self._load(deadline):
                pass
            due = self.snapshot_every and self.folded - self.restored >= self.snapshot_every
            snapshot = self._encode() if due else None  # before the decision, which can change the state
            # A deletion and an undelete keep the version, so the stream's state is checked too.
            state = {"stream": self.stream, "expected_version": "stream_exists" if self.is_live else "no_stream"}
            expect, checks = {self.stream: self.version}, [state] if self.version else []
            appended = await _append(self.store, decision(self.state), expect, None, checks, timeout)
            if appended is not None and snapshot is not None:
                await self._store_snapshot(snapshot, timeout)
            return appended

        return await _retry(self.store, self.stream, timeout, attempt)

    async def _load(self, deadline: float) -> bool:
        """Compute the state. Returns False if events were deleted between two pages."""
        self.state = copy.deepcopy(self.initial)
        self.version = self.folded = self.restored = 0  # of the stream, of the last event folded, of the snapshot
        self.is_live, self.type_to_store = False, self.snapshot_type
        self.is_partial = False
        request: dict[str, Any] = {"stream": self.stream}
        try:
            page = await _read_page(self.store, "load" if self.snapshot_every else "read_stream", request, deadline)
        except errors.StreamNotFound:
            return True
        self.is_live, first_version = page["state"] == "live", page["first_version"]
        snapshot = page.get("snapshot")
        if not snapshot:
            must_know = self.snapshot_every or (self.stream, "partial") not in self.notes
            if must_know and await self._is_truncated(first_version, deadline):
                self.is_partial = True
                self._warn("partial", f"no snapshot was loaded, so the state lacks the events before {first_version}")
        elif not self._is_own(snapshot["type"]) or not self._restore(snapshot):
            # A snapshot without a type was stored by the application or an earlier release, for any default fold.
            if await self._is_truncated(first_version, deadline):
                self._restore_unverified(snapshot, first_version)
            elif not (not snapshot["type"] and self._is_default("") and self._restore(snapshot)):
                page = await _read_page(self.store, "read_stream", request, deadline)
                if page["first_version"] != first_version:
                    return False
        while True:
            events, state, fold = known_events(self.store, page), self.state, self.fold
            for event in events:
                state = fold(state, event)
            self.state, self.folded = state, events[-1].version if events else self.folded
            if page["end"]:
                self.version = page["version"]
                return True
            request["from"] = page["next"]
            page = await _read_page(self.store, "read_stream", request, deadline)
            if page["first_version"] > request["from"]:
                return False

    async def _is_truncated(self, first_version: int, deadline: float) -> bool:
        """Events from before a stream was deleted and recreated are not part of its state."""
        if not self.is_live or first_version == 1 or (self.stream, first_version) in self.notes:
            return False
        info = await _read_page(self.store, "stream_info", {"stream": self.stream}, deadline)
        if info.get("recreated_version", 1) < first_version:
            return True
        self._note(first_version)
        return False

    def _note(self, fact: str | int) -> None:
        if len(self.notes) >= NOTES_MAX:
            self.notes.clear()
        self.notes.add((self.stream, fact))

    def _warn(self, kind: str, problem: str) -> None:
        if (self.stream, kind) not in self.notes:
            self._note(kind)
            log.warning("update() of the truncated stream %s: %s", self.stream, problem)

    def _restore_unverified(self, snapshot: dict[str, Any], first_version: int) -> None:
        """Start from a snapshot that may be of an earlier version of this fold, because its events are gone."""
        found = snapshot["type"]
        if not (self._is_default(found) and self._restore(snapshot)):
            raise errors.AnnalError(
                f"the state of {self.stream} cannot be computed: its events before version {first_version} were "
                f"truncated, and this fold cannot use its snapshot of type {found!r}; store a converted snapshot "
                f"of type {self.snapshot_type!r} with snapshot_put(), or pass snapshot_type={found!r} if it still fits",
                {"code": "STREAM_TRUNCATED", "stream": self.stream},
            )
        self.type_to_store = found
        self._warn("unverified", f"its snapshot may be of another fold; if it is not, pass snapshot_type={found!r}")

    def _is_default(self, snapshot_type: str) -> bool:
        """Return whether both types are defaults, of clients that give events the same names."""
        return self.has_default_type and is_default(snapshot_type, self.prefix)

    def _is_own(self, snapshot_type: str) -> bool:
        """Also accept a stored type that is a hash of bytecode, unless there are upcasters, which it omits."""
        return snapshot_type == self.snapshot_type or (
            self._is_default(snapshot_type)
            and not self.store._registry.upcasters_text
            and snapshot_type == bytecode_fold_type(self.fold)
        )

    def _restore(self, snapshot: dict[str, Any]) -> bool:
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
        self.is_partial = stored.endswith(PARTIAL_MARK)
        if self.is_partial:
            fix = "store the correct state with snapshot_put()"
            self._warn(
                "partial", f"its snapshot was computed without the truncated events, so the state lacks them; {fix}"
            )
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
        return (data or b"null") + PARTIAL_MARK if self.is_partial else data

    async def _store_snapshot(self, data: bytes, timeout: float | None) -> None:
        try:
            await self.store.snapshot_put(self.stream, self.folded, data, self.type_to_store, timeout=timeout)
        except errors.StreamDeleted, errors.WrongExpectedVersion:
            pass  # the stream was deleted after the append
        except (errors.AnnalError, TypeError, ValueError) as error:
            log.warning("the events of %s were stored, but its snapshot was not: %s", self.stream, error)
