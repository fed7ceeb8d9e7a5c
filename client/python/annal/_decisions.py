"""Optimistic concurrency for decide() and update(): read, decide, append conditionally, and retry after a conflict.

After a conflict, decide() reads only the later events, unless the node reports that earlier ones may have changed. It
decodes all of them again, because a decision can modify its input. Whatever can fail is done
before the append, so that a stored decision is never reported as a failure.

A decision that returns no event, or raises an error, has no append to check its input, which a follower or a deposed
leader may have served. Its pages are read again linearizably instead. If they differ, the next attempt reads
linearizably, and so needs no check, however busy the stream is. A decision that has sent a write of its own is never
repeated for that reason, because it would write twice.
"""

import copy
import itertools
import json
import logging
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

from . import _errors as errors
from ._codecs import JSON_SCALARS, Codec, codec_of, from_bytes, is_same, to_bytes
from ._connection._calls import watching_writes
from ._connection._node import Call
from ._events import Appended, Condition, Event, NewEvent, event_list
from ._query import Query, matches
from ._turns import Turn
from ._writes import check_queried_tags, expect_of, refund_ids, spend_ids
lazy from ._client import AsyncClient

LAST_ATTEMPT = 0.1  # no new attempt starts with less than this share of the timeout left
BACKOFF_SHARE = 0.1  # of the timeout: the longest pause between two attempts
BACKOFF_MAX = 1024
PAGE_EVENTS = (1000, 10000)  # in the first page of decide(), and at most
RECREATED_MAX = 4096  # streams that a client remembers as recreated
# Ends a snapshot whose state lacks truncated events. It is JSON white space, so any parser accepts it.
PARTIAL_MARK = b"\t \t "

log = logging.getLogger("annal")
_random = random.SystemRandom()  # differs between forked processes, and leaves the application's generator alone


async def _retry(
    store: AsyncClient,
    target: str | Query,
    timeout: float | None,
    attempt: Callable[[_Reads], Awaitable[Appended | None]],
) -> Appended | None:
    """Call attempt() until it ends without a conflict. `target` is the stream or the query that it reads."""
    io = store._io
    seconds, deadline = store._left(timeout)
    last_start = deadline - seconds * LAST_ATTEMPT
    store._queues = store._queues.current(io)
    turn = Turn(store._queues, io)
    key = turn.contended(_queue_keys(target))
    appended: Appended | None = None
    consistency: str | None = None
    backoff = 1.0  # in multiples of the time that an attempt takes
    try:
        while True:
            begun = io.now()
            if key is not None and not turn.is_taken:
                await turn.take(key, seconds)
                waited = io.now() - begun
                deadline, last_start, begun = deadline + waited, last_start + waited, begun + waited
            try:
                appended = await turn.run(attempt(_Reads(store, deadline, timeout, consistency)))
                return appended
            except _Stale:
                consistency, deadline = "linearizable", io.now() + seconds
                continue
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


class _Stale(Exception):
    """A decision without an append has missed an acknowledged write."""


def _is_conflict(error: Exception) -> bool:
    """Return whether to decide again. After an unknown outcome, a second decision could be stored beside the first."""
    return isinstance(error, (errors.ConditionFailed, errors.WrongExpectedVersion)) and not error.outcome_unknown


async def _append(
    store: AsyncClient,
    events: Sequence[NewEvent],
    expect: dict[str, int],
    condition: Condition | None,
    checks: Sequence[Any],
    timeout: float | None,
) -> Appended:
    """The append gets a full timeout. With only what a slow decision left over, its outcome would be unknown."""
    writes = store._encode(events)
    for stream in expect:  # only update() expects a version
        store._registry.check_update(stream, writes)
    if condition is not None and store._registry.tag_rules:
        check_queried_tags(store._registry, [condition.fail_if], events, writes)
    checks, spent = [*expect_of(writes, expect), *checks], spend_ids(events)
    try:
        return await store._write(writes, checks, condition, None, timeout, "", None, _is_conflict)
    except BaseException as error:
        refund_ids(spent)
        if isinstance(error, errors.Refused) and _is_conflict(error):
            raise _Conflict(error) from None
        raise


def _summary(page: dict[str, Any] | None) -> object:
    """Return a value that differs once events of the page were added, removed or erased."""
    if page is None:
        return None
    positions = [raw[0] for raw in page["events"]]
    return len(positions), sum(positions), page.get("erased") or [], page["end"], page.get("version"), page.get("state")


def _is_truncated(state: dict[str, Any], info: dict[str, Any]) -> bool:
    """Events from before the stream was deleted and recreated are not part of its history."""
    return bool(state["state"] == "live" and info.get("recreated_version", 1) < state["first_version"])


class _Reads:
    """The reads of one attempt."""

    def __init__(self, store: AsyncClient, deadline: float, timeout: float | None, consistency: str | None) -> None:
        self.store = store
        self.deadline = deadline
        self.timeout = timeout
        self.consistency = consistency
        self._input: list[tuple[str, dict[str, Any], int | None, object]] = []  # method, request, head and summary
        self.kept_head: int | None = None  # of the pages that are kept from an earlier attempt

    def _left(self) -> float:
        return max(self.deadline - self.store._io.now(), 0.001)

    async def page(self, method: str, request: dict[str, Any]) -> Any:
        """Read a page of the decision's input. A request without `from` starts the input again."""
        if "from" not in request:
            self._input.clear()
        page = None
        try:
            page = await self.store._read(method, request, self.consistency, self._left())
            return page
        finally:
            self._input.append((method, dict(request), page and page["head"], _summary(page)))

    def keeps_valid(self, page: dict[str, Any]) -> bool:
        """Return whether the kept pages, if there are any, are still valid as of this one."""
        return self.kept_head is None or bool(page.get("last_rewrite", self.kept_head + 1) <= self.kept_head)

    async def _infos(self, streams: Sequence[str]) -> dict[str, Any]:
        """Return stream_info of those streams that exist, in one round trip."""
        more = {"consistency": self.consistency} if self.consistency else {}
        calls = [Call("stream_info", {"stream": one, **more}, self._left(), in_session=not more) for one in streams]
        await self.store._io.call_all(calls)
        for call in calls:
            if call.error is not None and not isinstance(call.error, errors.StreamNotFound):
                raise call.error
        return {stream: call.result for stream, call in zip(streams, calls) if call.error is None}

    async def check_complete(self, streams: Sequence[str]) -> None:
        for stream, info in (await self._infos(streams)).items() if streams else ():
            if _is_truncated(info, info):
                raise _truncated(stream, info["first_version"])

    async def is_truncated(self, stream: str, page: dict[str, Any]) -> bool:
        """Return whether the stream was truncated as of the page."""
        recreated, key = self.store._machine.recreated, (stream, page["first_version"])
        if page["state"] != "live" or page["first_version"] == 1 or key in recreated:
            return False
        for info in (await self._infos([stream])).values():
            if _is_truncated(page, info):
                return True
            if len(recreated) >= RECREATED_MAX:
                recreated.clear()
            recreated.add(key)
        return False

    async def decided(self, decide: Callable[[], Any]) -> list[NewEvent]:
        """Return the events of a decision. Without any, raises _Stale if its input was stale."""
        store, written = self.store, set[str]()
        try:
            with watching_writes(written):
                events = event_list(await store._result_of(decide()))
        except errors.AnnalError:  # of a call that the decision has made, so it is no verdict on the input
            raise
        except Exception:
            await self._check_current(written)
            raise
        if not events:
            await self._check_current(written)
        return events

    async def _check_current(self, written: set[str]) -> None:
        for method, request, head, summary in self._input if self.consistency is None and not written else ():
            try:
                page = await self.store._read(method, request, "linearizable", self.timeout)
            except errors.StreamNotFound:
                page = None
            if written or (page and page["head"] == head):  # a task of the decision may have written meanwhile
                return
            if _summary(page) != summary or (page and not self.keeps_valid(page)):
                raise _Stale


def _truncated(stream: str, first_version: int, fix: str = "", **fields: Any) -> errors.AnnalError:
    return errors.AnnalError(
        f"the events of {stream} before version {first_version} were truncated{fix}; if the decision does not need"
        " them, pass partial=True",
        {"code": "STREAM_TRUNCATED", "stream": stream, **fields},
    )


def known_events(store: AsyncClient, page: dict[str, Any]) -> list[Event]:
    """Return the events of a page. If types are strict, raises UnknownEventType for one that is not registered."""
    events = store._events(page)
    for event in events if store._registry.is_strict else ():
        store._registry.check_known(event)
    return events


async def _read_pages(reads: _Reads, query: Query, pages: list[dict[str, Any]]) -> None:
    """Extend the pages of an earlier attempt to the end of the log, or replace them if they may be outdated."""
    request: dict[str, Any] = {"query": query.to_wire(), "limit": PAGE_EVENTS[0]}
    # A page of a lagging node has an earlier head than those before it, which is no place to continue from.
    if pages and "last_rewrite" in pages[-1] and all(a["head"] <= b["head"] for a, b in itertools.pairwise(pages)):
        reads.kept_head = pages[0]["head"]
        request["from"] = pages[-1]["head"] + 1
    else:
        pages.clear()
    while True:
        page = await reads.page("read_all", request)
        if page.get("narrowed"):
            raise errors.narrowed("decide()")
        page["store"] = reads.store._machine.store
        if not reads.keeps_valid(page) or (reads.kept_head is not None and page["store"] != pages[0]["store"]):
            reads.kept_head = None
            pages.clear()
            del request["from"]
            continue
        pages.append(page)
        if page["end"]:
            return
        request |= {"from": page["next"], "limit": min(4 * request["limit"], PAGE_EVENTS[1])}


async def decide(
    store: AsyncClient, query: Query, decision: Callable[[list[Event]], Any], partial: bool, timeout: float | None
) -> Appended | None:
    named = [] if partial else list(dict.fromkeys(name for item in query.items for name in item.get("streams", ())))

    pages: list[dict[str, Any]] = []

    async def attempt(reads: _Reads) -> Appended | None:
        await _read_pages(reads, query, pages)
        page, last = pages[-1], known_events(store, pages[-1])
        events = [*itertools.chain.from_iterable(known_events(store, one) for one in pages[:-1]), *last]
        # A page is read at one moment, so a stream whose first event it has was complete then.
        current = last if reads.kept_head is None else events  # kept pages were still valid at the last one
        complete = {event.stream for event in current if event.version == 1} if named else set()
        await reads.check_complete([stream for stream in named if stream not in complete])
        made = await reads.decided(lambda: decision(events))
        return await _append(store, made, {}, Condition(query, page["head"]), (), timeout) if made else None

    return await _retry(store, query, timeout, attempt)


def _canonical(data: Any) -> str:
    """Return a text for comparing parsed JSON. It ignores order, because a set can be encoded in any order."""
    if isinstance(data, dict):
        return "{" + ",".join(sorted(f"{key!r}:{_canonical(part)}" for key, part in data.items())) + "}"
    if isinstance(data, list):
        return "[" + ",".join(sorted(map(_canonical, data))) + "]"
    return repr(int(data) if isinstance(data, float) and data.is_integer() else data)


def check_snapshot_options(snapshot_every: int, snapshot_type: str | None) -> None:
    if snapshot_every and snapshot_type is None:
        raise TypeError(
            'snapshot_every requires a snapshot_type: pass one such as snapshot_type="v1", and change it with any'
            " code that affects the state"
        )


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
        partial: bool,
    ) -> None:
        check_snapshot_options(snapshot_every, snapshot_type)
        self.store = store
        self.stream = stream
        self.fold = fold
        self.initial = initial
        self.snapshot_every = snapshot_every
        self.snapshot_type = snapshot_type or ""
        self.accepts_partial = partial
        if snapshot_codec is None and type(initial) in (*JSON_SCALARS, list, dict):
            snapshot_codec = Codec(lambda state: state, lambda data: data)
        self.codec = codec_of(type(initial) if snapshot_codec is None else snapshot_codec, "snapshot_codec")

    async def run(self, decision: Callable[[Any], Any], timeout: float | None) -> Appended | None:
        async def attempt(reads: _Reads) -> Appended | None:
            while not await self._load(reads):
                pass
            due = self.snapshot_every and self.may_store and self.folded - self.restored >= self.snapshot_every
            snapshot = self._encode() if due else None  # before the decision, which can change the state
            made = await reads.decided(lambda: decision(self.state))
            if not made:
                return None
            # A deletion and an undelete keep the version, so the stream's state is checked too.
            state = {"stream": self.stream, "expected_version": "stream_exists" if self.is_live else "no_stream"}
            expect, checks = {self.stream: self.version}, [state] if self.version else []
            appended = await _append(self.store, made, expect, None, checks, timeout)
            if snapshot is not None:
                await self._store_snapshot(snapshot, timeout)
            return appended

        return await _retry(self.store, self.stream, timeout, attempt)

    async def _load(self, reads: _Reads) -> bool:
        """Compute the state. Returns False if events were deleted between two pages."""
        self.state = copy.deepcopy(self.initial)
        self.version = self.folded = self.restored = 0  # of the stream, of the last event folded, of the snapshot
        self.is_live, self.is_partial, self.may_store = False, False, True
        request: dict[str, Any] = {"stream": self.stream}
        try:
            page = await reads.page("load" if self.snapshot_every else "read_stream", request)
        except errors.StreamNotFound:
            return True
        self.is_live, first_version, self.head = page["state"] == "live", page["first_version"], page["head"]
        snapshot = page.get("snapshot")
        if snapshot and snapshot["type"] == self.snapshot_type and self._restore(snapshot):
            if self.is_partial and not self.accepts_partial:
                fix = ", and its snapshot was computed without them; store the correct state with snapshot_put()"
                raise _truncated(self.stream, first_version, fix)
        else:
            if (self.snapshot_every or not self.accepts_partial) and await reads.is_truncated(self.stream, page):
                self._accept_truncated(first_version, snapshot)
            if snapshot:
                page = await reads.page("read_stream", request)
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
            page = await reads.page("read_stream", request)
            if page["first_version"] > request["from"]:
                return False

    def _accept_truncated(self, first_version: int, snapshot: dict[str, Any] | None) -> None:
        """Raise an error unless the caller accepts a partial state. `snapshot` is one that this fold cannot use."""
        if self.accepts_partial:
            self.is_partial, self.may_store = True, not snapshot  # that snapshot is all that is left of the events
        elif not snapshot:
            fix = ", and no snapshot was loaded; store the state with snapshot_put(), and set snapshot_every to load it"
            raise _truncated(self.stream, first_version, fix)
        elif snapshot["type"] == self.snapshot_type:
            fix = ", and its snapshot cannot be decoded; correct snapshot_codec, or store the state with snapshot_put()"
            raise _truncated(self.stream, first_version, fix, snapshot_type=self.snapshot_type)
        else:
            found = snapshot["type"]
            fix = (
                f", and this fold cannot use its snapshot of type {found!r}; pass snapshot_type={found!r} if it still"
                f" fits, or store a converted snapshot of type {self.snapshot_type!r} with snapshot_put()"
            )
            raise _truncated(self.stream, first_version, fix, snapshot_type=found)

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
        """With `head`, the node rejects the snapshot if an erasure has followed the read that the state comes from."""
        request = {"stream": self.stream, "version": self.folded, "data": data, "type": self.snapshot_type or None}
        try:
            try:
                await self.store._call("snapshot_put", {**request, "head": self.head}, timeout, writes=True)
            except errors.InvalidArgument as error:
                if error.argument != "head":
                    raise
                # A node of release 1.3 lacks that check. Without snapshots, retention could destroy the state.
                await self.store._call("snapshot_put", request, timeout, writes=True)
        except errors.StreamDeleted, errors.WrongExpectedVersion, errors.ConditionFailed:
            pass  # the stream was deleted after the append, or the next update stores a state without the erased data
        except (errors.AnnalError, TypeError, ValueError) as error:
            log.warning("the events of %s were stored, but its snapshot was not: %s", self.stream, error)
