"""AsyncClient, the implementation of the API. generate.py derives the blocking Client from it."""

import inspect
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import datetime
from functools import partial
from types import TracebackType
from typing import (
    Any,
)
from uuid import UUID

from . import _decisions
from . import _errors as errors
from ._checkpoint_wait import wait_for_consumer
from ._codecs import EventTypes, Upcast, to_bytes
from ._connection import _address
from ._connection._asyncio import AsyncioIo
from ._connection._io import Io
from ._connection._machine import Machine
from ._connection._session import READS
from ._consumers import _consumer
from ._consumers._consumer import Consumer, ConsumerStatus, OnError, Start
from ._consumers._group import Group
from ._consumers._process import Process
from ._consumers._timer_group import TimerGroup
from ._events import (
    Appended,
    Batch,
    Checkpoint,
    Condition,
    Conditions,
    Event,
    Expected,
    Loaded,
    NewEvent,
    NewEvents,
    Snapshot,
    StreamInfo,
    condition_list,
    conditions_of,
    event_list,
    to_nanoseconds,
    whole_number,
)
from ._group_calls import GroupCalls
from ._group_types import Ack, GroupKey, Widen
from ._kept_rules import KeptRules
from ._lifecycle_calls import LifecycleCalls
from ._listing import Listing
from ._query import EVERYTHING, OMITTED, Names, Query, check_query, name_list, optional_filter
from ._read_models._read_model import Projection, ReadModel
from ._registry import Registry, Renamed
from ._tags import DeclaredTags
from ._turns import Queues
from ._writes import check_queried_tags, expect_of, refund_ids, spend_ids, to_writes

URL_DEFAULT = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"
type Consistency = str | int
"""What a read must see. Without one: everything that this client has written or seen. "local": what the node has.
"linearizable": everything that was acknowledged to any client. A position: everything up to there."""
type MaybeAwaitable[Answer] = Answer | Awaitable[Answer]
type Made = None | NewEvents
type MetadataHook = Callable[[], Mapping[str, Any] | None]
type Handler = Callable[[Event], Any]

PAGE_EVENTS = (1000, 10000)  # in the first page of a read, and at most
PAGE_BYTES = (256 << 10, 4 << 20)  # likewise
HEARTBEAT_SECONDS = (0.001, 86400)  # at least, and at most


def _target(what: str | Query, registry: Registry) -> dict[str, Any]:
    if isinstance(what, str):
        return {"stream": what}
    if not isinstance(what, Query):
        raise TypeError(f"invalid argument {what!r}: expected a stream name or a query; query() selects all events")
    return {"query": registry.expand(what).to_wire()}


class AsyncClient(GroupCalls, LifecycleCalls):
    """
    A client for one event loop. It opens connections on demand.

    Every call has a deadline: `timeout` in seconds, by default 5 or the value in the URL. Until then, the client
    retries on other nodes when that is safe. Events keep their IDs across retries, so none is stored twice. Reads
    include this client's earlier writes. A read without its own `timeout` does not time out while a large response is
    still arriving.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        upcast: Mapping[str, Upcast] = frozendict(),
        types: EventTypes = (),
        metadata: MetadataHook | None = None,
        renamed: Mapping[str, Renamed] = frozendict(),
        strict_types: bool | Names | None = None,
        tags: DeclaredTags = frozendict(),
        tracing: bool = False,
        _io: Callable[[Machine], Io] | None = None,
    ) -> None:
        """`url` is annal://HOST:PORT,… The default is ANNAL_URL, or else ports 7001 to 7003 on this machine. `upcast`
        maps event types to functions that convert old data to its current form. `types` registers the classes that
        `event.data` returns. `metadata` is called for each append, and returns keys to add to the events' metadata.

        `renamed` gives types their former names, as {"Current": Renamed(former="Old", write="Old")}. Once
        `types` are registered, update(), decide() and the consumers raise UnknownEventType for an event of another
        type. `strict_types` lists further known types, or is False to accept all.

        `tags` declares the tags that every event of a type gets, as {"SeatSold": Tag("data.seat", "seat:")}. `tracing`
        creates OpenTelemetry spans, and stores their context in the events' metadata."""
        address = _address.parse(url or _address.of_environment(os.environ) or URL_DEFAULT)
        if metadata is not None and not callable(metadata):
            raise TypeError(f"invalid metadata hook {metadata!r}: expected a function that returns a dict")
        if address.trust is not None:
            _ = address.trust.context  # loading a large bundle is slow, and must not count against a call's timeout
        self._registry = Registry(types, upcast, renamed, strict_types, tags)
        if not isinstance(tracing, bool):
            raise TypeError(f"invalid tracing {tracing!r}: expected True or False")
        self._tracing = None
        if tracing:
            from . import _tracing

            self._tracing = _tracing.Tracing(address.nodes[0])
        self._queues = Queues()
        self._kept_rules = KeptRules(self._registry.all_names)
        self._metadata = metadata
        self._machine = Machine(address, self._registry.decoders)
        self._io = (_io or AsyncioIo)(self._machine)
        self._consumers: dict[str, Consumer] = {}
        self._unplaced: set[Consumer] = set()  # those with start="end" whose start may not be stored yet

    async def close(self) -> None:
        """Close all connections, ending any calls and subscriptions in progress. Running consumers first get the
        default timeout to finish their current events and store their progress."""
        self.stop()
        try:
            _, deadline = self._left(None)
            for consumer in list(self._consumers.values()):
                while consumer.running and consumer is not _consumer.current.get() and self._io.now() < deadline:
                    await self._io.sleep(0.01)
                if consumer.running:
                    await consumer.finish()
        finally:
            await self._io.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    @property
    def position(self) -> int:
        """The highest position that this client has seen. Pass it to another client's observe() to let that client read
        this one's writes."""
        return self._machine.position

    def observe(self, position: int) -> None:
        """Make later reads include everything up to this position."""
        if isinstance(position, int) and position > 0:
            whole_number(position, "position")
        self._machine.observe(position)

    # ---- calls ----

    async def _result_of[Answer](self, value: MaybeAwaitable[Answer]) -> Answer:
        """Of a function that was given to this client."""
        if not inspect.isawaitable(value):
            return value
        if not self._io.suspends:
            if inspect.iscoroutine(value):
                value.close()
            raise _consumer.NeedsAsyncClient("an async function")
        return await value

    async def call(
        self,
        method: str,
        params: Mapping[str, Any] = frozendict(),
        *,
        write: bool = False,
        needs: str = "",
        timeout: float | None = None,
    ) -> Any:
        """Call any method of docs/reference/protocol.md. Set `write` if it changes anything, so that it is not retried
        after an unknown outcome. `needs` names a feature that the node must list in `hello`; otherwise the call is not
        sent."""
        if not isinstance(method, str) or not method.isascii():
            raise TypeError(f"invalid method {method!r}: expected the name of a protocol method")
        if method in READS and (
            unset := [key for key in ("query", "prefix", "category") if params.get(key, "") is None]
        ):
            raise ValueError(f"{unset[0]} is None, so more would be selected; specify a value, or omit it")
        request = {**params, "timeout_ms": None}  # each attempt sets its own
        in_session = method in READS and params.get("consistency") is None
        return await self._call(
            method, request, timeout, writes=write, repeatable=not write, in_session=in_session, needs=needs
        )

    # ---- append ----

    async def append(
        self,
        *events: NewEvents,
        expect: None | Expected | Mapping[str, Expected] = None,
        condition: Conditions | None = None,
        checkpoint: Checkpoint | None = None,
        ack: Ack | None = None,
        timeout: float | None = None,
    ) -> Appended:
        """Append the events atomically.

        `expect` is the stream's expected version: a number, "no_stream" or "stream_exists". For several streams, pass
        {stream: version}, which may include streams that are not written. A mismatch raises WrongExpectedVersion.

        `condition` is a query or Condition(query, after). If any event matches, ConditionFailed is raised. `checkpoint`
        is stored atomically with the events. `ack`, from Lease.ack(), acknowledges events of a consumer group
        atomically instead; LeaseLost is raised if the lease no longer holds them."""
        return await self._append(
            [one for some in events for one in event_list(some)], expect, condition, checkpoint, timeout, ack=ack
        )

    async def _append(
        self,
        events: Sequence[NewEvent],
        expect: None | Expected | Mapping[str, Expected],
        condition: Conditions | None,
        checkpoint: Checkpoint | None,
        timeout: float | None,
        store: str = "",
        ack: Ack | None = None,
        checks: Sequence[Mapping[str, Any]] = (),
        expected: Callable[[Exception], bool] | None = None,
    ) -> Appended:
        if ack is not None and not isinstance(ack, Ack):
            raise TypeError(f"invalid ack {ack!r}: expected lease.ack(positions)")
        if checkpoint is not None and not isinstance(checkpoint, Checkpoint):
            raise TypeError(f"invalid checkpoint {checkpoint!r}: expected a Checkpoint(consumer, position)")
        writes = self._encode(events)
        unwritten = expect_of(writes, expect) if expect is not None else []
        if condition is not None and self._registry.tag_rules:
            condition = conditions_of(condition)
            check_queried_tags(self._registry, (one.fail_if for one in condition), events, writes)
        checks, spent = [*unwritten, *checks], spend_ids(events)
        try:
            return await self._write(writes, checks, condition, checkpoint, timeout, store, ack, expected)
        except BaseException:
            refund_ids(spent)
            raise

    def _encode(self, events: Sequence[NewEvent]) -> list[dict[str, Any]]:
        metadata = self._metadata() if self._metadata is not None and events else None
        if metadata is not None and not isinstance(metadata, Mapping):
            raise TypeError(f"the metadata hook returned {metadata!r}: expected a dict or None")
        return to_writes(events, self._registry, metadata)

    async def _write(
        self,
        writes: list[dict[str, Any]],
        checks: Sequence[Mapping[str, Any]],
        condition: Conditions | None,
        checkpoint: Checkpoint | None,
        timeout: float | None,
        store: str,
        ack: Ack | None,
        expected: Callable[[Exception], bool] | None,
    ) -> Appended:
        """`expected` tells which rejections the library resolves by itself. Traces do not show them as errors."""
        request: dict[str, Any] = {
            "writes": writes or None,
            "checks": checks or None,
            "condition": condition_list(condition, self._registry) if condition is not None else None,
            "checkpoint": checkpoint.to_wire() if checkpoint is not None else None,
        }
        if not writes and all(part is None for part in request.values()):
            raise ValueError("invalid append: expected at least one event, check, condition or checkpoint")
        request["on_conflict"] = "events"
        if ack is not None:
            request["ack"] = ack._asdict()
        if writes and self._registry.all_names:
            await self._kept_rules.check(self, writes, timeout)
        for consumer in tuple(self._unplaced):
            await consumer.place_before_append(timeout)
        send = partial(self._tracing.append, self._call, expected) if self._tracing else self._call
        answer = await send("append", request, timeout, writes=True, has_ids=bool(writes), store=store)
        stored = answer.get("checkpoint")
        return Appended(
            answer["first_position"],
            answer["position"],
            answer["versions"],
            answer["duplicate"],
            answer["created"],
            Checkpoint(checkpoint.consumer, stored["position"], stored["epoch"]) if checkpoint and stored else None,
        )

    async def unique(self, tags: Names, *events: NewEvents, timeout: float | None = None) -> Appended:
        """Append events with a tag that no event has yet, such as "email:ada@example.org". The tag is added to the
        events. If it is taken, ConditionFailed is raised with the event that has it."""
        wanted = name_list(tags, "tags")
        made = [one for some in events for one in event_list(some)]
        if not made:
            raise ValueError("unique() requires at least one event")
        for event in made:
            event.tags = [*event.tags, *(tag for tag in wanted if tag not in event.tags)]
        conditions = [Condition(Query(({"tags": [tag]},))) for tag in wanted]
        return await self._append(made, None, conditions, None, timeout)

    async def decide(
        self,
        query: Query,
        decision: Callable[[list[Event]], MaybeAwaitable[Made]],
        *,
        partial: bool = False,
        timeout: float | None = None,
    ) -> Appended | None:
        """Read the matching events, pass them to `decision`, and append its result on the condition that no new event
        matches.

        After a conflict, the events are read again and `decision` is called again. ConditionFailed is raised if the
        conflicts continue until the timeout. The append has a timeout of its own, however long `decision` took. Returns
        None if `decision` returns no event. Calls of this client that conflict take turns. The wait for a turn does
        not count toward the timeout.

        If the query's `streams` name a truncated stream, the call fails with the code STREAM_TRUNCATED. Set `partial`
        to decide on the remaining events."""
        check_query(query)
        work = _decisions.decide(self, self._registry.handled(query), decision, partial, timeout)
        return await (self._tracing.decision("decide", None, work) if self._tracing else work)

    async def update[State](
        self,
        stream: str,
        fold: Callable[[State, Event], State],
        decision: Callable[[State], MaybeAwaitable[Made]],
        initial: State,
        *,
        snapshot_every: int = 0,
        snapshot_type: str | None = None,
        snapshot_codec: Any = None,
        partial: bool = False,
        timeout: float | None = None,
    ) -> Appended | None:
        """Like decide(), for one stream. `fold` computes the state from the stream's events, and `decision` returns new
        events for that state. They are appended on the condition that the stream has not changed, and may include
        events for other streams.

        With `snapshot_every`, the state is stored as a JSON snapshot after that many events, and later updates start
        from it. That requires a `snapshot_type`, such as "wallet-v1". Snapshots of other types are ignored, so change
        it with any code that affects the state. Truncated events that no snapshot covers fail the call, as in decide().

        `snapshot_codec` is the state's type, such as a dataclass or dict[int, str], or a Codec. It defaults to the type
        of `initial`. If a snapshot would change the state, TypeError is raised before anything is appended."""
        update = _decisions.Update(self, stream, fold, initial, snapshot_every, snapshot_type, snapshot_codec, partial)
        work = update.run(decision, timeout)
        return await (self._tracing.decision("update", stream, work) if self._tracing else work)

    # ---- read ----

    async def read(
        self,
        what: str | Query = EVERYTHING,
        *,
        after: int = 0,
        to: int | None = None,
        backward: bool = False,
        limit: int | None = None,
        marks: bool = False,
        skip_erased: bool = False,
        consistency: Consistency | None = None,
        timeout: float | None = None,
    ) -> AsyncIterator[Event]:
        """Iterate over the events of a stream, a query, or the whole log.

        `after` (exclusive) and `to` (inclusive) are versions for a stream, and positions otherwise. A stream that does
        not exist yields no events. `timeout` applies to each page.

        `event.erased` identifies erased events. `skip_erased` omits them, but is not available for a stream. `marks`
        has no effect, because every read flags the erased events."""
        async for page in self._pages(what, after, to, backward, limit, skip_erased, consistency, timeout):
            for event in page:
                yield event

    async def _pages(
        self,
        what: str | Query,
        after: int,
        to: int | None,
        backward: bool,
        limit: int | None,
        skip_erased: bool,
        consistency: Consistency | None,
        timeout: float | None,
    ) -> AsyncIterator[Iterable[Event]]:
        """Yield the events of read() by page, so that the blocking client need not resume a coroutine per event."""
        place, method = (1, "read_stream") if isinstance(what, str) else (0, "read_all")
        for name, value in (("after", after), ("to", to or 0), ("limit", limit or 0)):
            whole_number(value, name)
        if skip_erased and place:
            raise ValueError("'skip_erased' cannot be combined with a stream name; use a query instead")
        if (to is not None and to <= after) or (limit is not None and limit <= 0):
            return
        left, page_size = limit, PAGE_EVENTS[0]
        request = {**_target(what, self._registry), "from": to if backward else after + 1}
        request["direction"] = "backward" if backward else None
        request |= {"erased": "skip" if skip_erased else None, "max_bytes": PAGE_BYTES[0]}
        while True:
            request["limit"] = page_size if left is None else min(left, PAGE_EVENTS[1])
            seconds, deadline = self._left(timeout)
            try:
                page = await self._read(method, request, consistency, timeout)
            except errors.StreamNotFound:
                return
            if deadline - self._io.now() > 0.9 * seconds:  # so a larger page will be in time too
                page_size = min(4 * page_size, PAGE_EVENTS[1])
                if len(page["events"]) < request["limit"]:  # otherwise, the link has not carried that many bytes yet
                    request["max_bytes"] = min(4 * request["max_bytes"], PAGE_BYTES[1])
            raws = page["events"]
            while raws and (raws[-1][place] <= after or (to is not None and raws[-1][place] > to)):
                raws.pop()
                page["end"] = True
            yield self._events_on_demand(page)
            left = None if left is None else left - len(page["events"])
            if page["end"] or left == 0:
                return
            request["from"] = page["next"]

    async def event(
        self,
        *,
        position: int | None = None,
        id: UUID | None = None,
        stream: str | None = None,
        version: int | None = None,
        timeout: float | None = None,
    ) -> Event:
        """Return one event by position, by ID, or by stream and version. Raises NotFound if there is none."""
        if id is not None and not isinstance(id, UUID):
            raise TypeError(f"invalid id {id!r}: expected a uuid.UUID")
        request = {"position": position, "id": id and id.bytes, "stream": stream, "version": version}
        answer = await self._read("read_event", request, None, timeout)
        return self._events({**answer, "events": [answer["event"]]})[0]

    async def count(self, query: Query = EVERYTHING, *, timeout: float | None = None) -> int:
        """Return the number of matching events."""
        answer = await self._read("count", _target(query, self._registry), None, timeout)
        return int(answer["count"])

    async def head(self, *, timeout: float | None = None) -> int:
        """Return the store's last position. Use follow(…, after=head()) to receive only new events."""
        answer = await self._read("read_all", {"direction": "backward", "limit": 1}, "linearizable", timeout)
        return int(answer["head"])

    async def position_at(self, time: int | datetime, *, timeout: float | None = None) -> int:
        """Return the first position at or after a time. A number means nanoseconds since the Unix epoch."""
        answer = await self._read("position_at", {"time": to_nanoseconds(time, "time")}, None, timeout)
        return int(answer["position"])

    async def stream_info(self, stream: str, *, timeout: float | None = None) -> StreamInfo:
        """Return a stream's versions, event count and timestamps. Raises StreamNotFound if it has never existed."""
        answer = await self._read("stream_info", {"stream": stream}, None, timeout)
        names = ("state", "version", "first_version", "count", "created", "updated")
        return StreamInfo(*(answer.get(name) for name in (*names, "undelete_until")))

    async def streams(
        self, prefix: str = OMITTED, *, category: str = OMITTED, deleted: bool = False
    ) -> AsyncIterator[tuple[str, int]]:
        """Iterate over stream names and versions, by name. With `deleted`, include streams that can be undeleted."""
        given = optional_filter(prefix, "prefix"), optional_filter(category, "category")
        async for name, version in self._list("stream_list", "streams", *given, deleted):
            yield name, version

    async def categories(self, prefix: str | None = None) -> AsyncIterator[tuple[str, int]]:
        """Iterate over category names and their event counts."""
        async for name, count in self._list("category_list", "categories", prefix):
            yield name, count

    async def types(self, prefix: str | None = None) -> AsyncIterator[tuple[str, int]]:
        """Iterate over event types and their event counts."""
        async for name, count in self._list("type_list", "types", prefix):
            yield name, count

    def _list(
        self, method: str, key: str, prefix: str | None, category: str | None = None, deleted: bool = False
    ) -> Listing:
        request = {"prefix": prefix, "category": category, "deleted": deleted or None}
        return Listing(lambda after: self._read(method, {**request, "after": after}, None, None), key)

    # ---- follow ----

    async def follow(
        self,
        what: str | Query = EVERYTHING,
        *,
        after: int = 0,
        life: bool = False,
        skip_erased: bool = False,
        heartbeat: float | None = None,
    ) -> AsyncIterator[Batch]:
        """Subscribe to the events after `after`, and yield them in batches: first history, then new events.

        If a node fails, the subscription resumes on another one without gaps or repeats. Store `batch.position`
        together with the results of the batch, and pass it as `after` to resume. Empty batches advance the position
        while nothing matches. OtherStore is raised if the store is restored or recreated.

        With `life`, batches also report lifecycle changes in `batch.life`, in order among the events. `skip_erased`
        omits erased events. With either option, `after` is a position even for a stream.

        With `heartbeat`, an empty batch that repeats the last position is yielded after that many seconds without a
        batch, even if no node is reachable. A view for server-sent events can then write, and notice a closed tab."""
        whole_number(after, "after")
        if heartbeat is not None:
            if isinstance(heartbeat, bool) or not isinstance(heartbeat, (int, float)):
                raise TypeError(f"invalid heartbeat {heartbeat!r}: expected a number of seconds")
            if not HEARTBEAT_SECONDS[0] <= heartbeat <= HEARTBEAT_SECONDS[1]:
                raise ValueError(f"invalid heartbeat {heartbeat!r}: expected 0.001 to 86400 seconds")
        if (life or skip_erased) and isinstance(what, str):
            what = Query(({"streams": [what]},))
        target = _target(what, self._registry)
        if life:
            target["life"] = True
        if skip_erased:
            target["erased"] = "skip"
        subscription = self._io.follow(target, after)
        position, live = after, False
        try:
            while True:
                batch = await self._io.next(subscription, None if heartbeat is None else self._io.now() + heartbeat)
                if batch is None:
                    if subscription.error is not None:  # another thread has received it since the wait ended
                        continue
                    if subscription.ended or subscription.cancelled:
                        return
                    batch = Batch((), position, live and subscription.is_live)
                position, live = batch.position, batch.live
                yield batch
        finally:
            self._io.unfollow(subscription)

    def process[HandlerT: Handler](
        self,
        name: str,
        query: Query,
        *,
        on_error: OnError = "stop",
        start: Start = "beginning",
        batch: int = 1,
        widen: Widen | None = None,
        narrow: bool = False,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register the decorated function as a handler that run() calls for each matching event. It returns the events
        to append, or None.

        Its results are stored exactly once, despite crashes and concurrent instances, because they are appended
        atomically with the checkpoint `name`. One instance works while the others wait. External side effects can
        happen twice. New events derive their IDs, correlation_id and causation_id from the handled event.

        `on_error` says what happens when the handler fails: "stop" this consumer, "retry" with backoff, "skip" the
        event, or a function of (error, event, attempt) that returns one of these. With start="end", a process without
        a checkpoint starts at the end of the log, as of run() or this client's next append, whichever is first.

        With `batch`, the results of up to that many waiting events are stored in one append, which saves round trips.
        The handler then does not find the batch's earlier results in the store.

        A wider query than the last needs `widen`, to "deliver" or "skip" earlier events; a narrower one, `narrow`."""
        query = self._registry.handled(query)
        return self._decorator(Process(self, name, query, on_error, start, batch, widen, narrow))

    def group[HandlerT: Handler](
        self,
        name: str,
        query: Query,
        *,
        key: GroupKey = "stream",
        start: Start = "beginning",
        create: bool = True,
        concurrency: int = 1,
        batch: int = 1,
        member: str | None = None,
        lease_ms: int | None = None,
        max_attempts: int | None = None,
        retry_ms: int | None = None,
        max_parked: int | None = None,
        delay_ms: int | None = None,
        widen: Widen | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register the decorated function as a worker of a consumer group, which run() creates if necessary. All
        workers share the matching events. Events with the same `key` are handled one at a time, in order.

        Returning acknowledges the event. The events that the handler returns, directly or in an Output, are appended
        atomically with the acknowledgment, so they are stored exactly once. Their IDs and metadata are derived as in
        process(). External side effects can happen twice.

        If the handler raises an exception, the event is retried later, and parked after `max_attempts`. Raising Park
        parks it at once. Either way, only later events with the same key wait.

        Up to `concurrency` handlers run at once: as threads in the blocking client, and as tasks in AsyncClient.
        `member` labels this worker in the group's status, and defaults to HOST:PID. `start` and `batch` are as in
        process(), and the other options are as in group_put(). With `create=False`, run() raises NotFound if the group
        does not exist."""
        options = {"lease_ms": lease_ms, "max_attempts": max_attempts, "retry_ms": retry_ms, "max_parked": max_parked}
        definition = {"key": key, "delay_ms": delay_ms, "widen": widen, **options}
        return self._decorator(
            Group(self, name, self._registry.handled(query), start, create, concurrency, batch, member, definition)
        )

    def on_timer[HandlerT: Handler](
        self,
        category: str,
        *,
        concurrency: int = 1,
        batch: int = 1,
        member: str | None = None,
        lease_ms: int | None = None,
        max_attempts: int | None = None,
        retry_ms: int | None = None,
        max_parked: int | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register the decorated function as the handler of a category's timers, which set_timer() sets. run() then
        runs the group CATEGORY-handler.

        The handler receives an annal.TimerDue event in the timer's stream, with the due time in data["due"]. Its result
        and the options are as in group(). The result is discarded if the timer has been canceled or set again
        meanwhile. External side effects can happen twice."""
        options = {"lease_ms": lease_ms, "max_attempts": max_attempts, "retry_ms": retry_ms, "max_parked": max_parked}
        return self._decorator(TimerGroup(self, category, concurrency, batch, member, options))

    def _decorator[HandlerT: Handler](self, consumer: Process | Group) -> Callable[[HandlerT], HandlerT]:
        def register(handler: HandlerT) -> HandlerT:
            if not callable(handler):
                raise TypeError(f"invalid handler {handler!r} for {consumer}: expected a function")
            consumer.check_callable(handler, "handler")
            self._register(consumer)
            # A group checks the types itself.
            consumer.handler = handler if isinstance(consumer, Group) else self._registry.checking(handler)
            if consumer.start == "end":
                self._unplaced.add(consumer)
            return handler

        return register

    def read_model(self, name: str, query: Query, model: ReadModel, *, on_error: OnError = "stop") -> None:
        """Register a read model that run() keeps up to date with the matching events, deletions and erasures.

        Its position is stored in the model's own transactions, so each event takes effect exactly once, and is mirrored
        to the checkpoint `name`. In each database, one instance works. If the store was restored, the consumer
        stops with OtherStore until rebuild() is called. `on_error` is as in process()."""
        self._register(Projection(self, name, self._registry.handled(query), model, on_error))

    async def rebuild(self, name: str) -> None:
        """Empty a registered read model, so that its running instance, or the next one, applies all events again.
        If the model has failed and its run() is still active, it is restarted."""
        projection = self._consumers.get(name)
        if not isinstance(projection, Projection):
            raise ValueError(f"read model {name!r} not found; register it with read_model() first")
        await projection.rebuild()

    def _register(self, consumer: Consumer) -> None:
        if consumer.name in self._consumers:
            raise ValueError(f"consumer '{consumer.name}' is already registered")
        self._consumers[consumer.name] = consumer

    async def run(self, *names: str) -> None:
        """Run the named processes, groups and read models, or all of them, until stop() is called. A consumer that
        fails logs the error and stops alone; once all have stopped, the first error is raised. Ctrl-C or SIGTERM ends
        the program after the current events; a second signal ends it immediately. With asyncio, Ctrl-C cancels the
        current handlers instead, and their events are delivered again."""
        for name in names:
            if name not in self._consumers:
                raise ValueError(f"process, group or read model {name!r} not found")
        chosen = [self._consumers[name] for name in dict.fromkeys(names or self._consumers)]
        if not chosen:
            raise ValueError("no consumer is registered; register one with @store.process(…) or @store.group(…)")
        for consumer in chosen:
            consumer.check_idle()
        for consumer in chosen:
            consumer.begin()
        await _consumer.run_all(self, chosen)

    def consumer_status(self) -> dict[str, ConsumerStatus]:
        """Return, by name, whether each registered consumer is running, and otherwise the error that has stopped it.
        This sends no request, so it suits a health check. A consumer that waits for its claim or for the cluster, or
        that retries an event, is running."""
        return {name: ConsumerStatus(one.running, one.error) for name, one in list(self._consumers.items())}

    def stop(self) -> None:
        """Make run() return after the current events. Safe to call from any thread and from signal handlers."""
        self._stop(list(self._consumers.values()))

    def _stop(self, consumers: Sequence[Consumer]) -> None:
        for consumer in consumers:
            consumer.stop()

    # ---- checkpoints ----

    async def checkpoint_get(
        self, consumer: str, *, consistency: Consistency | None = None, timeout: float | None = None
    ) -> Checkpoint | None:
        """Return a consumer's checkpoint, or None if it has none."""
        try:
            answer = await self._read("checkpoint_get", {"consumer": consumer}, consistency, timeout)
        except errors.NotFound:
            return None
        return Checkpoint(consumer, answer["position"], answer["epoch"])

    async def checkpoint_put(
        self,
        consumer: str,
        position: int,
        *,
        epoch: int = 0,
        if_position: int | None = None,
        timeout: float | None = None,
    ) -> None:
        """Store a consumer's position. Raises CheckpointConflict if the stored position is not `if_position`, or the
        stored epoch is higher."""
        request = Checkpoint(consumer, position, epoch, if_position).to_wire()
        await self._call("checkpoint_put", request, timeout, writes=True)

    async def checkpoint_advance(self, consumer: str, position: int, *, timeout: float | None = None) -> int:
        """Store a consumer's position unless a higher one is stored. Returns the stored position. It uses a read and a
        compare-and-set."""
        _, deadline = self._left(timeout)
        while True:
            stored = await self.checkpoint_get(consumer, timeout=deadline - self._io.now())
            if stored is not None and stored.position >= position:
                return stored.position
            before, epoch = (stored.position, stored.epoch) if stored else (0, 0)
            try:
                left = max(deadline - self._io.now(), 0.001)
                await self.checkpoint_put(consumer, position, epoch=epoch, if_position=before, timeout=left)
                return position
            except errors.CheckpointConflict:
                if self._io.now() >= deadline:
                    raise

    async def checkpoint_wait(self, consumer: str, position: int, *, timeout: float | None = None) -> int:
        """Wait until a consumer's checkpoint reaches a position, so that its read model includes that event. Returns
        the checkpoint's position, or raises Timeout. If this client has registered the read model, the model's own
        database must include the event too."""
        wait = partial(wait_for_consumer, self, consumer, position, timeout)
        return await (self._tracing.wait(consumer, position, wait) if self._tracing else wait())

    async def checkpoint_delete(self, consumer: str, *, timeout: float | None = None) -> None:
        """Delete a consumer's checkpoint. Raises NotFound if it has none."""
        await self._delete("checkpoint_delete", {"consumer": consumer}, timeout)

    async def checkpoints(self, prefix: str | None = None) -> AsyncIterator[Checkpoint]:
        """Iterate over the stored checkpoints, by consumer name."""
        async for one in self._list("checkpoint_list", "checkpoints", prefix):
            yield Checkpoint(one["consumer"], one["position"], one["epoch"])

    # ---- snapshots ----

    async def load(self, stream: str, *, marks: bool = False, timeout: float | None = None) -> Loaded:
        """Return a stream's latest snapshot and the events after it. `marks` is as in read()."""
        _, deadline = self._left(timeout)
        try:
            answer = await self._read("load", {"stream": stream}, None, timeout)
        except errors.StreamNotFound:
            return Loaded(None, [], 0)
        found = answer["snapshot"]
        snapshot = found and Snapshot(found["version"], found["type"], found["data"])
        events = self._events(answer)
        if not answer["end"]:
            left = None if timeout is None else max(deadline - self._io.now(), 0.001)
            async for event in self.read(stream, after=answer["next"] - 1, timeout=left):
                events.append(event)
        return Loaded(snapshot, events, events[-1].version if events else answer["version"])

    async def snapshot_put(
        self, stream: str, version: int, data: Any, type: str = "", *, timeout: float | None = None
    ) -> None:
        """Store a stream's state as of `version`, as bytes or any JSON-serializable value."""
        request = {"stream": stream, "version": version, "data": to_bytes(data), "type": type or None}
        await self._call("snapshot_put", request, timeout, writes=True)

    async def snapshot_get(
        self, stream: str, max_version: int | None = None, *, timeout: float | None = None
    ) -> Snapshot | None:
        """Return the latest snapshot with a version up to `max_version`, or None if there is none."""
        try:
            answer = await self._read("snapshot_get", {"stream": stream, "max_version": max_version}, None, timeout)
        except errors.NotFound:
            return None
        return Snapshot(answer["version"], answer["type"], answer["data"])

    async def snapshot_delete(self, stream: str, *, timeout: float | None = None) -> None:
        """Delete all snapshots of a stream. Raises NotFound if it has none."""
        await self._delete("snapshot_delete", {"stream": stream}, timeout)
