"""Client: AsyncClient for programs that wait. Written by generate.py, from _client.py."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from types import TracebackType
from typing import Any, Callable
from uuid import UUID

from ._blocking import BlockingIo, iterate, run
from ._client import AsyncClient, Consistency, HandlerT, Made, State
from ._erasure import Erasure, ErasureStatus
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
    Upcast,
)
from ._query import Names, Query


class Client:
    """
    A client of a store, for any number of threads. Connections are made when they are needed.

    Every call ends by its deadline: `timeout` in seconds, 5 unless the address says otherwise. Until then it is tried
    again on other nodes when that is safe. Events keep their ids, so none is stored twice. Reads see what this client
    has written.
    """

    def __init__(self, url: str | None = None, *, upcast: Mapping[str, Upcast] = {}) -> None:
        """`url` is annal://HOST:PORT,…; without it ANNAL_URL is taken, else the ports 7001 to 7003 of this machine.
        `upcast` has a function for each type of event whose data has changed its form: from the old form to the
        new."""
        self._client = AsyncClient(url, upcast=upcast, _io=BlockingIo)

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections. Calls and subscriptions that are under way end."""
        run(self._client.close())

    @property
    def position(self) -> int:
        """The highest position that this client has seen. Another client that is given it by observe() reads
        everything up to there."""
        return self._client.position

    def observe(self, position: int) -> None:
        """Reads see everything up to that position from now on."""
        self._client.observe(position)

    def call(
        self,
        method: str,
        params: Mapping[str, Any] = {},
        *,
        write: bool = False,
        needs: str = "",
        timeout: float | None = None,
    ) -> Any:
        """Call any method of docs/reference/protocol.md. Say `write` when it changes something: then it is not sent
        again while its outcome is unknown. `needs` names a feature: a node that does not tell it in `hello` is not sent
        the call."""
        return run(self._client.call(method, params, write=write, needs=needs, timeout=timeout))

    def append(
        self,
        *events: NewEvents,
        expect: None | Expected | Mapping[str, Expected] = None,
        condition: Conditions | None = None,
        checkpoint: Checkpoint | None = None,
        timeout: float | None = None,
    ) -> Appended:
        """Append all of these events in one atomic step, or none of them.

        `expect` is what the stream must be: its version, "no_stream" or "stream_exists". For several streams it is
        {stream: version}; streams that are not written may be among them. Otherwise WrongExpectedVersion is raised.
        `condition` is a query, or Condition(query, after): ConditionFailed is raised when an event matches it.
        `checkpoint` is stored in the same step."""
        return run(
            self._client.append(*events, expect=expect, condition=condition, checkpoint=checkpoint, timeout=timeout)
        )

    def unique(self, tags: Names, *events: NewEvents, timeout: float | None = None) -> Appended:
        """Append events with a tag that no event has yet: `unique("email:a@b.example", new(…))`. The tag is added to
        the events. When an event has it already, ConditionFailed is raised with that event."""
        return run(self._client.unique(tags, *events, timeout=timeout))

    def decide(
        self, query: Query, decision: Callable[[list[Event]], Made], *, timeout: float | None = None
    ) -> Appended | None:
        """Read the events that match, pass them to `decision`, and append the events that it returns, on condition
        that no new event matches. When one does, `decision` is called again with it; ConditionFailed is raised when
        the time is over. Returns None when `decision` returned no event."""
        return run(self._client.decide(query, decision, timeout=timeout))

    def update(
        self,
        stream: str,
        fold: Callable[[State, Event], State],
        decision: Callable[[State], Made],
        initial: State,
        *,
        snapshot_every: int = 0,
        snapshot_type: str = "",
        timeout: float | None = None,
    ) -> Appended | None:
        """Like decide(), for one stream: `fold` makes a state of its events, `decision` makes new events of the
        state, and they are appended on condition that the stream has not changed. Events of other streams may be
        among them.

        With `snapshot_every` the state is stored as JSON after so many events, and the next update begins there.
        Change `snapshot_type` whenever you change `fold`: snapshots of another type are not used."""
        return run(
            self._client.update(
                stream,
                fold,
                decision,
                initial,
                snapshot_every=snapshot_every,
                snapshot_type=snapshot_type,
                timeout=timeout,
            )
        )

    def read(
        self,
        what: None | str | Query = None,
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
        """The events of a stream, of a query, or all. Only those behind `after`, up to and with `to`: versions for a
        stream, positions otherwise. A stream that does not exist has no events. `timeout` holds for each page.

        With `marks`, `event.erased` tells which events were erased; `skip_erased` leaves them out, but not of a
        stream, which has all its versions."""
        return iterate(
            self._client.read(
                what,
                after=after,
                to=to,
                backward=backward,
                limit=limit,
                marks=marks,
                skip_erased=skip_erased,
                consistency=consistency,
                timeout=timeout,
            )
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
        """One event, by its position, its id, or stream and version; else NotFound."""
        return run(self._client.event(position=position, id=id, stream=stream, version=version, timeout=timeout))

    def count(self, query: Query | None = None, *, timeout: float | None = None) -> int:
        """How many events match."""
        return run(self._client.count(query, timeout=timeout))

    def head(self, *, timeout: float | None = None) -> int:
        """The last position of the store at this moment. follow(…, after=head()) gives only new events."""
        return run(self._client.head(timeout=timeout))

    def position_at(self, time: int | datetime, *, timeout: float | None = None) -> int:
        """The first position that is not before that time; a number is in nanoseconds since 1970 UTC."""
        return run(self._client.position_at(time, timeout=timeout))

    def stream_info(self, stream: str, *, timeout: float | None = None) -> StreamInfo:
        """Versions, count and times of a stream; StreamNotFound for one that never existed."""
        return run(self._client.stream_info(stream, timeout=timeout))

    def stream_truncate(
        self, stream: str, before: int, *, expect: int | None = None, timeout: float | None = None
    ) -> int:
        """Events before that version go, for everybody. The first version that is left."""
        return run(self._client.stream_truncate(stream, before, expect=expect, timeout=timeout))

    def stream_delete(self, stream: str, *, expect: int | None = None, timeout: float | None = None) -> int:
        """All events of a stream go, until `stream_undelete` or a new event with the next version. Its version."""
        return run(self._client.stream_delete(stream, expect=expect, timeout=timeout))

    def stream_undelete(self, stream: str, *, timeout: float | None = None) -> int:
        """Bring a deleted stream back; NotFound when it is not deleted, or was too long ago. Its version."""
        return run(self._client.stream_undelete(stream, timeout=timeout))

    def stream_tombstone(self, stream: str, *, expect: int | None = None, timeout: float | None = None) -> int:
        """All events of a stream go for good, and nobody can append to it any more. Its version."""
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
        """Keep only events that are not older than so many seconds, and only the last so many: of a stream, or of
        each stream of a category. What is said of a stream counts before what is said of its category, value by value;
        None says nothing. WrongExpectedVersion when it is not at `if_revision`. The new revision."""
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
        """What is kept of a stream, or of the streams of a category that say nothing themselves."""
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
        fields: Sequence[str] = ("data", "metadata", "tags"),
        replacement: Any = None,
        reason: str | None = None,
        keep_snapshots: bool = False,
        dry_run: bool = False,
        timeout: float | None = None,
    ) -> Erasure:
        """Events lose their data, metadata and tags, or those of `fields`, on all nodes and for good: those that match
        a query up to the position `until`, or those at `positions`, with `ids`, or with `versions` of `stream`. A dry
        run only says which, and has an `until`. `replacement` is new data, as of an event. `timeout` is that of each of
        the calls which a query may take."""
        return run(
            self._client.erase(
                query,
                until=until,
                positions=positions,
                ids=ids,
                stream=stream,
                versions=versions,
                fields=fields,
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
        """The last erasures, or one, and how far each node is: it is hidden there, then removed, then scrubbed."""
        return run(self._client.erasures(erasure, before=before, limit=limit, timeout=timeout))

    def streams(
        self, prefix: str | None = None, *, category: str | None = None, deleted: bool = False
    ) -> Iterator[tuple[str, int]]:
        """Names and versions of streams, by name; with `deleted` also of those that can be brought back."""
        return iterate(self._client.streams(prefix, category=category, deleted=deleted))

    def categories(self, prefix: str | None = None) -> Iterator[tuple[str, int]]:
        """Names of categories and how many events they have."""
        return iterate(self._client.categories(prefix))

    def types(self, prefix: str | None = None) -> Iterator[tuple[str, int]]:
        """Types of events and how many there are."""
        return iterate(self._client.types(prefix))

    def follow(
        self, what: None | str | Query = None, *, after: int = 0, life: bool = False, skip_erased: bool = False
    ) -> Iterator[Batch]:
        """Batches of events behind `after`: first history, then new events as they come. When a node is lost, frozen
        or removed, it goes on at another one without a gap or a repeat. Store `batch.position` together with what
        you make of the batch, and pass it as `after` the next time. While nothing matches, batches without events
        move it on. OtherStore is raised when the store was restored from a backup or made anew meanwhile.

        With `life`, batches also tell when streams are truncated or deleted (`batch.life`), in order among the events.
        With `skip_erased`, events that were erased before they come are left out. With either of them `after` is a
        position for a stream, too."""
        return iterate(self._client.follow(what, after=after, life=life, skip_erased=skip_erased))

    def process(self, name: str, query: Query) -> Callable[[HandlerT], HandlerT]:
        """Decorate a function that run() calls with each event that matches. It returns events to append, or None.

        The events that it returns for one event are stored exactly once, however many programs run the process and
        whatever fails. They are stored in one step with the checkpoint `name`, on condition that no other program was
        ahead; where nodes know claims, one program works and the others wait. The function may be called again for an
        event whose results were not stored, so what it does outside the store may happen twice. The new events get
        their ids, correlation_id and causation_id from the event that caused them."""
        return self._client.process(name, query)

    def run(self, *names: str) -> None:
        """Run the processes of these names, or all, until stop(). When one raises an error, all end, and it is
        raised. Ctrl-C and SIGTERM end the program when the events in hand are done, a second time at once."""
        run(self._client.run(*names))

    def stop(self) -> None:
        """End run() when the events in hand are done. May be called from any thread and from signal handlers."""
        self._client.stop()

    def checkpoint_get(
        self, consumer: str, *, consistency: Consistency | None = None, timeout: float | None = None
    ) -> Checkpoint | None:
        """How far a consumer has come; None when nothing is stored."""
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
        """Store how far a consumer has come. CheckpointConflict when the stored position is not `if_position`, or
        has a higher epoch."""
        run(self._client.checkpoint_put(consumer, position, epoch=epoch, if_position=if_position, timeout=timeout))

    def checkpoint_advance(self, consumer: str, position: int, *, timeout: float | None = None) -> int:
        """Store how far a consumer has come, unless a higher position is stored. Returns the stored position. Any
        node can do it: it is a checkpoint_get and a checkpoint_put with `if_position`."""
        return run(self._client.checkpoint_advance(consumer, position, timeout=timeout))

    def checkpoint_wait(self, consumer: str, position: int, *, timeout: float | None = None) -> int:
        """Wait until a consumer has come to that position: then its read model shows what was written there. Returns
        how far it is. Timeout is raised when it does not come in time. Nodes without the feature `checkpoint_wait`
        are asked every 20 ms."""
        return run(self._client.checkpoint_wait(consumer, position, timeout=timeout))

    def checkpoint_delete(self, consumer: str, *, timeout: float | None = None) -> None:
        """Forget how far a consumer has come; NotFound when nothing is stored."""
        run(self._client.checkpoint_delete(consumer, timeout=timeout))

    def checkpoints(self, prefix: str | None = None) -> Iterator[Checkpoint]:
        """All that are stored, by consumer."""
        return iterate(self._client.checkpoints(prefix))

    def load(self, stream: str, *, marks: bool = False, timeout: float | None = None) -> Loaded:
        """The last snapshot of a stream and the events behind it. With `marks`, `event.erased` tells which of them were
        erased."""
        return run(self._client.load(stream, marks=marks, timeout=timeout))

    def snapshot_put(
        self, stream: str, version: int, data: Any, type: str = "", *, timeout: float | None = None
    ) -> None:
        """Store what was made of the first `version` events of a stream: bytes, or anything that JSON has."""
        run(self._client.snapshot_put(stream, version, data, type, timeout=timeout))

    def snapshot_get(
        self, stream: str, max_version: int | None = None, *, timeout: float | None = None
    ) -> Snapshot | None:
        """The last snapshot, of those with a version of at most `max_version`; None when there is none."""
        return run(self._client.snapshot_get(stream, max_version, timeout=timeout))

    def snapshot_delete(self, stream: str, *, timeout: float | None = None) -> None:
        """Delete all snapshots of a stream; NotFound when it has none."""
        run(self._client.snapshot_delete(stream, timeout=timeout))
