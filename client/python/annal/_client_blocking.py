"""Client, the blocking counterpart of AsyncClient. Generated from _client.py by generate.py."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from types import TracebackType
from typing import Any, Literal
from uuid import UUID

from ._client import AsyncClient, Consistency, Handler, Made, MetadataHook
from ._codecs import EventTypes, Upcast
from ._connection._blocking import BlockingIo, iterate, run
from ._consumers._consumer import ConsumerStatus, OnError, Start
from ._erasure import DEFAULT_FIELDS, NO_MASK, Erasure, ErasureStatus
from ._events import (
    Appended,
    Batch,
    Checkpoint,
    Conditions,
    Event,
    Expected,
    Loaded,
    NewEvents,
    Retention,
    Snapshot,
    StreamInfo,
)
from ._group_types import Ack, Acked, Failure, GroupKey, GroupStatus, Lease, Widen
from ._query import EVERYTHING, OMITTED, Names, Query
from ._read_models._read_model import ReadModel
from ._registry import Renamed
from ._tags import DeclaredTags


class Client:
    """
    A blocking client that is safe to share between threads. It opens connections on demand.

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
    ) -> None:
        """`url` is annal://HOST:PORT,… The default is ANNAL_URL, or else ports 7001 to 7003 on this machine. `upcast`
        maps event types to functions that convert old data to its current form. `types` registers the classes that
        `event.data` returns. `metadata` is called for each append, and returns keys to add to the events' metadata.

        `renamed` gives types their former names, as {"Current": Renamed(former="Old", write="Old")}. Once
        `types` are registered, update(), decide() and the consumers raise UnknownEventType for an event of another
        type. `strict_types` lists further known types, or is False to accept all.

        `tags` declares the tags that every event of a type gets, as {"SeatSold": Tag("data.seat", "seat:")}. `tracing`
        creates OpenTelemetry spans, and stores their context in the events' metadata."""
        self._client = AsyncClient(
            url,
            upcast=upcast,
            types=types,
            metadata=metadata,
            renamed=renamed,
            strict_types=strict_types,
            tags=tags,
            tracing=tracing,
            _io=BlockingIo,
        )

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections, ending any calls and subscriptions in progress. Running consumers first get the
        default timeout to finish their current events and store their progress."""
        run(self._client.close())

    @property
    def position(self) -> int:
        """The highest position that this client has seen. Pass it to another client's observe() to let that client read
        this one's writes."""
        return self._client.position

    def observe(self, position: int) -> None:
        """Make later reads include everything up to this position."""
        self._client.observe(position)

    def call(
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
        return run(self._client.call(method, params, write=write, needs=needs, timeout=timeout))

    def append(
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
        return run(
            self._client.append(
                *events, expect=expect, condition=condition, checkpoint=checkpoint, ack=ack, timeout=timeout
            )
        )

    def unique(self, tags: Names, *events: NewEvents, timeout: float | None = None) -> Appended:
        """Append events with a tag that no event has yet, such as "email:ada@example.org". The tag is added to the
        events. If it is taken, ConditionFailed is raised with the event that has it."""
        return run(self._client.unique(tags, *events, timeout=timeout))

    def decide(
        self,
        query: Query,
        decision: Callable[[list[Event]], Made],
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
        return run(self._client.decide(query, decision, partial=partial, timeout=timeout))

    def update[State](
        self,
        stream: str,
        fold: Callable[[State, Event], State],
        decision: Callable[[State], Made],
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
        return run(
            self._client.update(
                stream,
                fold,
                decision,
                initial,
                snapshot_every=snapshot_every,
                snapshot_type=snapshot_type,
                snapshot_codec=snapshot_codec,
                partial=partial,
                timeout=timeout,
            )
        )

    def read(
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
    ) -> Iterator[Event]:
        """Iterate over the events of a stream, a query, or the whole log.

        `after` (exclusive) and `to` (inclusive) are versions for a stream, and positions otherwise. A stream that does
        not exist yields no events. `timeout` applies to each page.

        `event.erased` identifies erased events. `skip_erased` omits them, but is not available for a stream. `marks`
        has no effect, because every read flags the erased events."""
        return (
            event
            for page in iterate(
                self._client._pages(
                    what,
                    after=after,
                    to=to,
                    backward=backward,
                    limit=limit,
                    skip_erased=skip_erased,
                    consistency=consistency,
                    timeout=timeout,
                )
            )
            for event in page
        )

    def event(
        self,
        *,
        position: int | None = None,
        id: UUID | None = None,
        stream: str | None = None,
        version: int | None = None,
        timeout: float | None = None,
    ) -> Event:
        """Return one event by position, by ID, or by stream and version. Raises NotFound if there is none."""
        return run(self._client.event(position=position, id=id, stream=stream, version=version, timeout=timeout))

    def count(self, query: Query = EVERYTHING, *, timeout: float | None = None) -> int:
        """Return the number of matching events."""
        return run(self._client.count(query, timeout=timeout))

    def head(self, *, timeout: float | None = None) -> int:
        """Return the store's last position. Use follow(…, after=head()) to receive only new events."""
        return run(self._client.head(timeout=timeout))

    def position_at(self, time: int | datetime, *, timeout: float | None = None) -> int:
        """Return the first position at or after a time. A number means nanoseconds since the Unix epoch."""
        return run(self._client.position_at(time, timeout=timeout))

    def stream_info(self, stream: str, *, timeout: float | None = None) -> StreamInfo:
        """Return a stream's versions, event count and timestamps. Raises StreamNotFound if it has never existed."""
        return run(self._client.stream_info(stream, timeout=timeout))

    def streams(
        self, prefix: str = OMITTED, *, category: str = OMITTED, deleted: bool = False
    ) -> Iterator[tuple[str, int]]:
        """Iterate over stream names and versions, by name. With `deleted`, include streams that can be undeleted."""
        return iterate(self._client.streams(prefix, category=category, deleted=deleted))

    def categories(self, prefix: str | None = None) -> Iterator[tuple[str, int]]:
        """Iterate over category names and their event counts."""
        return iterate(self._client.categories(prefix))

    def types(self, prefix: str | None = None) -> Iterator[tuple[str, int]]:
        """Iterate over event types and their event counts."""
        return iterate(self._client.types(prefix))

    def follow(
        self,
        what: str | Query = EVERYTHING,
        *,
        after: int = 0,
        life: bool = False,
        skip_erased: bool = False,
        heartbeat: float | None = None,
    ) -> Iterator[Batch]:
        """Subscribe to the events after `after`, and yield them in batches: first history, then new events.

        If a node fails, the subscription resumes on another one without gaps or repeats. Store `batch.position`
        together with the results of the batch, and pass it as `after` to resume. Empty batches advance the position
        while nothing matches. OtherStore is raised if the store is restored or recreated.

        With `life`, batches also report lifecycle changes in `batch.life`, in order among the events. `skip_erased`
        omits erased events. With either option, `after` is a position even for a stream.

        With `heartbeat`, an empty batch that repeats the last position is yielded after that many seconds without a
        batch, even if no node is reachable. A view for server-sent events can then write, and notice a closed tab."""
        return iterate(self._client.follow(what, after=after, life=life, skip_erased=skip_erased, heartbeat=heartbeat))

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
        return self._client.process(
            name, query, on_error=on_error, start=start, batch=batch, widen=widen, narrow=narrow
        )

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
        return self._client.group(
            name,
            query,
            key=key,
            start=start,
            create=create,
            concurrency=concurrency,
            batch=batch,
            member=member,
            lease_ms=lease_ms,
            max_attempts=max_attempts,
            retry_ms=retry_ms,
            max_parked=max_parked,
            delay_ms=delay_ms,
            widen=widen,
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
        return self._client.on_timer(
            category,
            concurrency=concurrency,
            batch=batch,
            member=member,
            lease_ms=lease_ms,
            max_attempts=max_attempts,
            retry_ms=retry_ms,
            max_parked=max_parked,
        )

    def read_model(self, name: str, query: Query, model: ReadModel, *, on_error: OnError = "stop") -> None:
        """Register a read model that run() keeps up to date with the matching events, deletions and erasures.

        Its position is stored in the model's own transactions, so each event takes effect exactly once, and is mirrored
        to the checkpoint `name`. In each database, one instance works. If the store was restored, the consumer
        stops with OtherStore until rebuild() is called. `on_error` is as in process()."""
        self._client.read_model(name, query, model, on_error=on_error)

    def rebuild(self, name: str) -> None:
        """Empty a registered read model, so that its running instance, or the next one, applies all events again.
        If the model has failed and its run() is still active, it is restarted."""
        run(self._client.rebuild(name))

    def run(self, *names: str) -> None:
        """Run the named processes, groups and read models, or all of them, until stop() is called. A consumer that
        fails logs the error and stops alone; once all have stopped, the first error is raised. Ctrl-C or SIGTERM ends
        the program after the current events; a second signal ends it immediately. With asyncio, Ctrl-C cancels the
        current handlers instead, and their events are delivered again."""
        run(self._client.run(*names))

    def consumer_status(self) -> dict[str, ConsumerStatus]:
        """Return, by name, whether each registered consumer is running, and otherwise the error that has stopped it.
        This sends no request, so it suits a health check. A consumer that waits for its claim or for the cluster, or
        that retries an event, is running."""
        return self._client.consumer_status()

    def stop(self) -> None:
        """Make run() return after the current events. Safe to call from any thread and from signal handlers."""
        self._client.stop()

    def checkpoint_get(
        self, consumer: str, *, consistency: Consistency | None = None, timeout: float | None = None
    ) -> Checkpoint | None:
        """Return a consumer's checkpoint, or None if it has none."""
        return run(self._client.checkpoint_get(consumer, consistency=consistency, timeout=timeout))

    def checkpoint_put(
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
        run(self._client.checkpoint_put(consumer, position, epoch=epoch, if_position=if_position, timeout=timeout))

    def checkpoint_advance(self, consumer: str, position: int, *, timeout: float | None = None) -> int:
        """Store a consumer's position unless a higher one is stored. Returns the stored position. It uses a read and a
        compare-and-set."""
        return run(self._client.checkpoint_advance(consumer, position, timeout=timeout))

    def checkpoint_wait(self, consumer: str, position: int, *, timeout: float | None = None) -> int:
        """Wait until a consumer's checkpoint reaches a position, so that its read model includes that event. Returns
        the checkpoint's position, or raises Timeout. If this client has registered the read model, the model's own
        database must include the event too."""
        return run(self._client.checkpoint_wait(consumer, position, timeout=timeout))

    def checkpoint_delete(self, consumer: str, *, timeout: float | None = None) -> None:
        """Delete a consumer's checkpoint. Raises NotFound if it has none."""
        run(self._client.checkpoint_delete(consumer, timeout=timeout))

    def checkpoints(self, prefix: str | None = None) -> Iterator[Checkpoint]:
        """Iterate over the stored checkpoints, by consumer name."""
        return iterate(self._client.checkpoints(prefix))

    def load(self, stream: str, *, marks: bool = False, timeout: float | None = None) -> Loaded:
        """Return a stream's latest snapshot and the events after it. `marks` is as in read()."""
        return run(self._client.load(stream, marks=marks, timeout=timeout))

    def snapshot_put(
        self, stream: str, version: int, data: Any, type: str = "", *, timeout: float | None = None
    ) -> None:
        """Store a stream's state as of `version`, as bytes or any JSON-serializable value."""
        run(self._client.snapshot_put(stream, version, data, type, timeout=timeout))

    def snapshot_get(
        self, stream: str, max_version: int | None = None, *, timeout: float | None = None
    ) -> Snapshot | None:
        """Return the latest snapshot with a version up to `max_version`, or None if there is none."""
        return run(self._client.snapshot_get(stream, max_version, timeout=timeout))

    def snapshot_delete(self, stream: str, *, timeout: float | None = None) -> None:
        """Delete all snapshots of a stream. Raises NotFound if it has none."""
        run(self._client.snapshot_delete(stream, timeout=timeout))

    def group_put(
        self,
        name: str,
        query: Query | None = None,
        *,
        key: GroupKey | None = None,
        after: int | Literal["end"] | None = None,
        lease_ms: int | None = None,
        max_attempts: int | None = None,
        retry_ms: int | None = None,
        max_parked: int | None = None,
        delay_ms: int | None = None,
        metadata: bytes | None = None,
        reset: bool = False,
        widen: Widen | None = None,
        if_revision: int | None = None,
        timeout: float | None = None,
    ) -> int:
        """Create a consumer group, or change the given options. Returns its revision.

        A new group needs `query`, and starts after the position `after`, by default at the beginning of the log.
        `reset` starts an existing group there again, and discards its leases and parked events. Only a reset can change
        `key` or narrow `query`. WrongExpectedVersion is raised if the group is not at `if_revision`; 0 means no group.

        A wider query requires `widen`, which says whether to "deliver" or "skip" the earlier events that only the new
        query matches. Otherwise InvalidArgument is raised, with their number in `fields["earlier_events"]`.

        A lease expires after `lease_ms` (30,000) unless it is renewed. A failed event is retried after `retry_ms`
        (1,000), which doubles up to six times, and is parked after `max_attempts` (10; 0 means never). The group halts
        at `max_parked` (1,000) parked events.

        No event is delivered until `delay_ms` (0) after it was created. A new delay applies at once."""
        return run(
            self._client.group_put(
                name,
                query,
                key=key,
                after=after,
                lease_ms=lease_ms,
                max_attempts=max_attempts,
                retry_ms=retry_ms,
                max_parked=max_parked,
                delay_ms=delay_ms,
                metadata=metadata,
                reset=reset,
                widen=widen,
                if_revision=if_revision,
                timeout=timeout,
            )
        )

    def group_get(
        self, name: str, *, after: int = 0, limit: int | None = None, timeout: float | None = None
    ) -> GroupStatus:
        """Return a group's status, with up to `limit` (100) parked events after the position `after`. Raises NotFound
        if there is no such group."""
        return run(self._client.group_get(name, after=after, limit=limit, timeout=timeout))

    def groups(self, prefix: str | None = None) -> Iterator[GroupStatus]:
        """Iterate over the consumer groups, by name."""
        return iterate(self._client.groups(prefix))

    def group_delete(self, name: str, *, timeout: float | None = None) -> None:
        """Delete a group and its progress. Its running workers stop with NotFound."""
        run(self._client.group_delete(name, timeout=timeout))

    def group_unpark(
        self, name: str, positions: Iterable[int] | None = None, *, skip: bool = False, timeout: float | None = None
    ) -> int:
        """Retry the parked events at `positions`, by default all of them. With `skip`, mark them as done instead, which
        requires `positions`. Returns the number of events affected."""
        return run(self._client.group_unpark(name, positions, skip=skip, timeout=timeout))

    def group_fetch(
        self,
        name: str,
        *,
        limit: int | None = None,
        max_bytes: int | None = None,
        wait_ms: int = 0,
        member: str | None = None,
        timeout: float | None = None,
    ) -> Lease:
        """Lease up to `limit` (100) events of a group, waiting up to `wait_ms` for the first one. The wait is added to
        the timeout. Finish the events with group_ack() or append(ack=…) before the lease expires, or renew it. The
        group() decorator does all of this for you."""
        return run(
            self._client.group_fetch(
                name, limit=limit, max_bytes=max_bytes, wait_ms=wait_ms, member=member, timeout=timeout
            )
        )

    def group_ack(
        self,
        lease: Lease,
        positions: Iterable[int] = (),
        *,
        failed: Iterable[Failure] = (),
        renew: bool = False,
        release: bool = False,
        timeout: float | None = None,
    ) -> Acked:
        """Report that the leased events at `positions` are done, and that those in `failed` have failed. A failure also
        takes the later events of its key out of the lease. `renew` restarts the lease's timer, and `release` returns
        the remaining events to the group.

        InvalidArgument is raised if an earlier event of the same key is not acknowledged. An expired lease is not an
        error: its positions are returned as `stale`."""
        return run(
            self._client.group_ack(lease, positions, failed=failed, renew=renew, release=release, timeout=timeout)
        )

    def stream_truncate(
        self, stream: str, before: int, *, expect: int | None = None, timeout: float | None = None
    ) -> int:
        """Permanently delete the events before a version. Returns the first remaining version."""
        return run(self._client.stream_truncate(stream, before, expect=expect, timeout=timeout))

    def stream_delete(self, stream: str, *, expect: int | None = None, timeout: float | None = None) -> int:
        """Soft-delete a stream. It can be undeleted until an append recreates it or the undelete period ends. Returns
        its version."""
        return run(self._client.stream_delete(stream, expect=expect, timeout=timeout))

    def stream_undelete(self, stream: str, *, timeout: float | None = None) -> int:
        """Restore a deleted stream and return its version. Raises NotFound if it is not deleted or can no longer be
        restored."""
        return run(self._client.stream_undelete(stream, timeout=timeout))

    def stream_tombstone(self, stream: str, *, expect: int | None = None, timeout: float | None = None) -> int:
        """Permanently delete a stream and reject all future appends to it. Returns its version."""
        return run(self._client.stream_tombstone(stream, expect=expect, timeout=timeout))

    def retention_put(
        self,
        stream: str | None = None,
        *,
        category: str | None = None,
        max_age_s: int | None = None,
        max_count: int | None = None,
        if_revision: int | None = None,
        timeout: float | None = None,
    ) -> int:
        """Set the retention policy of a stream, or of each stream in a category. A stream's policy overrides its
        category's, and a limit that is not set is inherited. Returns the new revision. Raises WrongExpectedVersion if
        the policy is not at `if_revision`."""
        return run(
            self._client.retention_put(
                stream,
                category=category,
                max_age_s=max_age_s,
                max_count=max_count,
                if_revision=if_revision,
                timeout=timeout,
            )
        )

    def retention_get(
        self, stream: str | None = None, *, category: str | None = None, timeout: float | None = None
    ) -> Retention:
        """Return the effective retention policy of a stream, or the policy of a category."""
        return run(self._client.retention_get(stream, category=category, timeout=timeout))

    def erase(
        self,
        query: Query | None = None,
        *,
        until: int | None = None,
        positions: Sequence[int] | None = None,
        ids: Sequence[UUID] | None = None,
        stream: str | None = None,
        versions: Sequence[int] | None = None,
        fields: Sequence[str] = DEFAULT_FIELDS,
        mask: Mapping[str, Any] = NO_MASK,
        allow_absent: bool = False,
        allow_tag_copies: bool = False,
        allow_state_loss: bool = False,
        allow_unverified: bool = False,
        replacement: Any = None,
        reason: str | None = None,
        keep_snapshots: bool = False,
        dry_run: bool = False,
        timeout: float | None = None,
    ) -> Erasure:
        """Permanently remove the data, metadata and tags of events, or only `fields`, on all nodes.

        Select the events by a query, by `positions`, by `ids`, or by `stream` and `versions`. A query requires `until`,
        the last position to erase, except in a dry run, which only reports the events and returns a value for `until`.
        `replacement` is new data for the events. With a query, `timeout` defaults to ten minutes.

        `mask` maps JSON paths to placeholders, as in {"data.sender.name": "erased"}. Only these values are overwritten,
        and `fields` defaults to none.

        Raises InvalidArgument, and erases nothing, if the erasure could be incomplete or destroy a stream's only state.
        The error names the `allow_` option that lets it proceed. It is also raised if a mask does not fit an event, or
        if this client could not decode the new data. A dry run logs the reason as a warning."""
        return run(
            self._client.erase(
                query,
                until=until,
                positions=positions,
                ids=ids,
                stream=stream,
                versions=versions,
                fields=fields,
                mask=mask,
                allow_absent=allow_absent,
                allow_tag_copies=allow_tag_copies,
                allow_state_loss=allow_state_loss,
                allow_unverified=allow_unverified,
                replacement=replacement,
                reason=reason,
                keep_snapshots=keep_snapshots,
                dry_run=dry_run,
                timeout=timeout,
            )
        )

    def erasures(
        self,
        erasure: int | None = None,
        *,
        before: int | None = None,
        limit: int | None = None,
        timeout: float | None = None,
    ) -> list[ErasureStatus]:
        """Return the latest erasures, or a single one, with each node's progress: hidden, removed and scrubbed."""
        return run(self._client.erasures(erasure, before=before, limit=limit, timeout=timeout))
