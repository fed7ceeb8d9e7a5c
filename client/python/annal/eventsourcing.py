"""The adapter for the eventsourcing framework. Enable it with PERSISTENCE_MODULE=annal.eventsourcing.

    aggregate event         an event in the stream NAME-ID, where NAME is the application's name;
                            version = originator version + 1 + offset
    notification            an event in the category NAME; its ID is its position, so IDs have gaps
    tracking of UPSTREAM    the checkpoint NAME/UPSTREAM, stored atomically with the events
    snapshot                a snapshot of the aggregate's stream
    DCB event               an event in the stream NAME-TAG, where TAG is its first tag

Each insert is one append. It carries the first version for each stream and the previous tracking position, so the
store itself rejects conflicts. The offset is 0 unless the stream was deleted and recreated, because a stream never
reuses a version. Each event of such a stream has the offset in its metadata.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from threading import Event as Interrupt
from typing import Any, Self
from uuid import UUID

from eventsourcing import persistence as es
from eventsourcing.dcb.api import (
    DCBAppendCondition,
    DCBEvent,
    DCBQuery,
    DCBReadResponse,
    DCBRecorder,
    DCBSequencedEvent,
    DCBSubscription,
)
from eventsourcing.dcb.persistence import DCBInfrastructureFactory
from eventsourcing.utils import Environment, EnvType, resolve_topic

from . import _clock
from . import _errors as errors
from ._client_blocking import Client
from ._connection._blocking import run
from ._events import Checkpoint, Condition, Event, NewEvent, new
from ._query import OMITTED, Query, query
from ._writes import to_writes

FIRST = 1  # the version of the event with originator version 0
LATEST = "linearizable"  # reads see what anybody has stored, as in a database
INTERRUPT_SECONDS = 0.1  # after so long a wait looks whether it was interrupted
TEXT_ID = {"originator_id": "text"}  # metadata of an event whose originator id reads like a UUID, and is a str
OFFSET = "version_offset"  # the metadata key of the offset
PAGE_EVENTS = 10000

_ERRORS: tuple[tuple[type[errors.AnnalError], type[es.PersistenceError]], ...] = (
    (errors.InvalidArgument, es.DataError),
    (errors.Refused, es.IntegrityError),
    (errors.Unavailable, es.OperationalError),
    (errors.Unsupported, es.NotSupportedError),
    (errors.TooLarge, es.DataError),
    (errors.Closed, es.InterfaceError),
    (errors.AnnalError, es.DatabaseError),
)


@contextmanager
def _translated() -> Iterator[None]:
    """Errors as applications know them."""
    try:
        yield
    except errors.AnnalError as error:
        kind = next(theirs for ours, theirs in _ERRORS if isinstance(error, ours))
        raise kind(str(error)) from error


def _category(name: str) -> str:
    """A category ends at the first "-"."""
    return name.replace("%", "%25").replace("-", "%2D") or "events"


def _reads_like_uuid(text: str) -> bool:
    try:
        return str(UUID(text)) == text
    except ValueError:
        return False


def _metadata(event: Event) -> dict[str, Any]:
    try:
        metadata = event.metadata
    except ValueError:
        return {}
    return metadata if isinstance(metadata, dict) else {}


def _offset(event: Event) -> int:
    return int(_metadata(event).get(OFFSET, 0))


def _read_page(store: Client, request: dict[str, Any]) -> Any:
    """Read a page of a query. Callers track positions or decide on the result, so it must not omit any stream."""
    page = store.call("read_all", {**request, "consistency": LATEST})
    if page.get("narrowed"):
        raise errors.narrowed("the application")
    return page


class AnnalRecorder(es.Recorder):
    """The base class of an application's recorders."""

    def __init__(self, store: Client, name: str = "") -> None:
        self.store = store
        self.category = _category(name)
        self._tracked: dict[str, Checkpoint] = {}  # as they were last seen: the store says when one has moved on

    def _stream(self, originator_id: UUID | str) -> str:
        return f"{self.category}-{originator_id}"

    def _read_offset(self, stream: str) -> int:
        return next(map(_offset, self.store.read(stream, backward=True, limit=1, consistency=LATEST)), 0)

    def _consumer(self, application_name: str) -> str:
        return f"{self.category}/{application_name}"

    def _look_up(self, consumer: str) -> Checkpoint:
        found = self.store.checkpoint_get(consumer, consistency=LATEST) or Checkpoint(consumer, 0)
        self._tracked[consumer] = found
        return found

    def _next_checkpoint(self, tracking: es.Tracking) -> Checkpoint:
        """It is stored only if nothing was tracked since."""
        consumer, wanted = self._consumer(tracking.application_name), tracking.notification_id
        known = self._tracked.get(consumer) or Checkpoint(consumer, 0)
        if known.position >= wanted:
            known = self._look_up(consumer)  # it may have been set back
        if known.position >= wanted:
            raise es.IntegrityError(
                f"cannot track notification {wanted}: consumer {consumer} is already at position {known.position}"
            )
        return Checkpoint(consumer, wanted, known.epoch, known.position)

    @_translated()
    def record(
        self,
        events: Sequence[NewEvent],
        tracking: es.Tracking | None = None,
        first_versions: Mapping[str, int] = frozendict(),
    ) -> int:
        """Store everything atomically, and return the position of the first event. `first_versions` maps streams to the
        version that their first event must get. A view that is a tracking recorder stores its state through this
        method."""
        writes, first = to_writes(events), dict(first_versions)
        for write in writes:  # what a stream gets later in this append is behind that
            if write["stream"] in first:
                write["first_version"] = first.pop(write["stream"])
        while True:
            checkpoint = self._next_checkpoint(tracking) if tracking else None
            try:
                answer = _send(self.store, writes, checkpoint)
            except errors.CheckpointConflict as error:
                assert checkpoint is not None
                self._tracked[checkpoint.consumer] = Checkpoint(checkpoint.consumer, error.position, error.epoch)
                if writes or not (error.outcome_unknown and error.position == checkpoint.position):
                    continue
                answer = {}  # there are no events, and an attempt whose answer was lost has stored it
            if checkpoint is not None:
                self._tracked[checkpoint.consumer] = checkpoint
            return int(answer.get("first_position", 0))


def _send(store: Client, writes: list[dict[str, Any]], checkpoint: Checkpoint | None) -> Any:
    """Append with the client's retries, which are safe because the events have IDs."""
    request = {"writes": writes or None, "checkpoint": checkpoint and checkpoint.to_wire()}
    return run(store._client._call("append", request, None, writes=True, has_ids=bool(writes)))


# ---- tracking ----


class AnnalTrackingRecorder(AnnalRecorder, es.TrackingRecorder):
    def insert_tracking(self, tracking: es.Tracking) -> None:
        self.record([], tracking)

    @_translated()
    def max_tracking_id(self, application_name: str) -> int | None:
        return self._look_up(self._consumer(application_name)).position or None

    @_translated()
    def wait(
        self,
        application_name: str,
        notification_id: int | None,
        timeout: float = 1.0,
        interrupt: Interrupt | None = None,
    ) -> None:
        """Return as soon as the store reports that the notification is tracked."""
        deadline = _clock.now() + timeout
        while notification_id is not None:
            left = max(deadline - _clock.now(), 0.001)
            patience = left if interrupt is None else min(left, INTERRUPT_SECONDS)
            try:
                self.store.checkpoint_wait(self._consumer(application_name), notification_id, timeout=patience)
                return
            except errors.Timeout:
                if interrupt is not None and interrupt.is_set():
                    raise es.WaitInterruptedError from None
                if _clock.now() >= deadline:
                    text = f"{application_name} was not processed up to {notification_id} within {timeout:g} s"
                    raise TimeoutError(text) from None


# ---- aggregates and applications ----


class AnnalAggregateRecorder(AnnalRecorder, es.AggregateRecorder):
    def insert_events(self, stored_events: Sequence[es.StoredEvent], **kwargs: Any) -> Sequence[int] | None:
        self._insert(stored_events)
        return None

    def _new_event(self, stored: es.StoredEvent, offsets: Mapping[str, int]) -> NewEvent:
        originator_id = stored.originator_id
        stream = self._stream(originator_id)
        metadata: dict[str, Any] = {OFFSET: offsets[stream]} if offsets.get(stream) else {}
        if isinstance(originator_id, str) and _reads_like_uuid(originator_id):
            metadata |= TEXT_ID
        return new(stream, stored.topic, bytes(stored.state), metadata=metadata or None)

    @_translated()
    def _offsets_after(self, conflict: errors.WrongExpectedVersion, first: Mapping[str, int]) -> dict[str, int]:
        """Return the offsets of the conflicting streams. Only an aggregate's first event can recreate a stream."""
        offsets = {}
        for violation in conflict.violations:
            version = first[violation.stream]
            if violation.state == "deleted" and version - FIRST <= 1:
                offsets[violation.stream] = violation.actual + 1 - version
            elif violation.state == "live":
                offsets[violation.stream] = self._read_offset(violation.stream)
        return offsets

    def _insert(self, stored_events: Sequence[es.StoredEvent], tracking: es.Tracking | None = None) -> Sequence[int]:
        """All of them in one step, each at its version, or none. Returns their positions."""
        if not stored_events and tracking is None:
            return []
        first: dict[str, int] = {}
        last: dict[str, int] = {}
        for stored in stored_events:
            stream, version = self._stream(stored.originator_id), stored.originator_version + FIRST
            if last.get(stream, version - 1) != version - 1:
                raise es.IntegrityError(f"the event versions of aggregate {stored.originator_id} are not consecutive")
            first.setdefault(stream, version)
            last[stream] = version
        offsets = dict.fromkeys(first, 0)
        while True:
            events = [self._new_event(stored, offsets) for stored in stored_events]
            try:
                position = self.record(events, tracking, {name: first[name] + offsets[name] for name in first})
                return list(range(position, position + len(stored_events)))
            except es.IntegrityError as error:
                if not isinstance(error.__cause__, errors.WrongExpectedVersion):
                    raise
                before, offsets = offsets, offsets | self._offsets_after(error.__cause__, first)
                if offsets == before:
                    raise

    @_translated()
    def select_events(
        self,
        originator_id: UUID | str,
        *,
        gt: int | None = None,
        lte: int | None = None,
        desc: bool = False,
        limit: int | None = None,
    ) -> Sequence[es.StoredEvent]:
        stream = self._stream(originator_id)

        def read(shift: int) -> list[Event]:
            after = 0 if gt is None else max(gt + shift, 0)
            to = None if lte is None else max(lte + shift, 0)
            return list(self.store.read(stream, after=after, to=to, backward=desc, limit=limit, consistency=LATEST))

        found = read(FIRST)
        offset = _offset(found[0]) if found else self._read_offset(stream) if lte is not None else 0
        if offset and (gt is not None or lte is not None):
            found = read(FIRST + offset)
        return [es.StoredEvent(originator_id, one.version - FIRST - offset, one.type, one.data_bytes) for one in found]


class AnnalSnapshotRecorder(AnnalRecorder, es.AggregateRecorder):
    """Stores snapshots. Versions may be skipped, and a second snapshot of a version replaces the first."""

    @_translated()
    def insert_events(self, stored_events: Sequence[es.StoredEvent], **kwargs: Any) -> Sequence[int] | None:
        for one in stored_events:
            stream = self._stream(one.originator_id)
            version = one.originator_version + FIRST + self._read_offset(stream)
            self.store.snapshot_put(stream, version, bytes(one.state), one.topic)
        return None

    @_translated()
    def select_events(
        self,
        originator_id: UUID | str,
        *,
        gt: int | None = None,
        lte: int | None = None,
        desc: bool = False,
        limit: int | None = None,
    ) -> Sequence[es.StoredEvent]:
        found: list[es.StoredEvent] = []
        wanted = limit if desc else None  # the store finds the last one first
        shift = FIRST + self._read_offset(self._stream(originator_id))
        most = None if lte is None else lte + shift
        while (most is None or most > 0) and (wanted is None or len(found) < wanted):
            snapshot = self.store.snapshot_get(self._stream(originator_id), most)
            if snapshot is None or (gt is not None and snapshot.version <= gt + shift):
                break
            version = snapshot.version - shift
            found.append(es.StoredEvent(originator_id, version, snapshot.type, snapshot.data_bytes))
            most = snapshot.version - 1
        return found if desc else found[::-1][:limit]


class AnnalApplicationRecorder(AnnalAggregateRecorder, es.ApplicationRecorder):
    def insert_events(self, stored_events: Sequence[es.StoredEvent], **kwargs: Any) -> Sequence[int] | None:
        return self._insert(stored_events)

    def _query(self, topics: Sequence[str]) -> Query:
        return query(categories=self.category, types=list(topics) or OMITTED)

    def _notification(self, event: Event) -> es.Notification:
        name = event.stream.partition("-")[2]
        is_text = "originator_id" in _metadata(event) or not _reads_like_uuid(name)
        version = event.version - FIRST - _offset(event)
        return es.Notification(name if is_text else UUID(name), version, event.type, event.data_bytes, event.position)

    @_translated()
    def select_notifications(
        self,
        start: int | None,
        limit: int,
        stop: int | None = None,
        topics: Sequence[str] = (),
        *,
        inclusive_of_start: bool = True,
    ) -> Sequence[es.Notification]:
        first = max((start or 0) + (0 if inclusive_of_start else 1), 1)
        request: dict[str, Any] = {"query": self._query(topics).to_wire(), "from": first, "to": stop}
        found: list[Event] = []
        while len(found) < limit and (stop is None or request["from"] <= stop):
            page = _read_page(self.store, {**request, "limit": min(limit - len(found), PAGE_EVENTS)})
            found += map(Event, page["events"])
            if page["end"]:
                break
            request["from"] = page["next"]
        return [self._notification(event) for event in found if stop is None or event.position <= stop]

    @_translated()
    def max_notification_id(self) -> int | None:
        request = {"query": self._query(()).to_wire(), "direction": "backward", "limit": 1}
        while True:
            page = _read_page(self.store, request)
            if page["events"] or page["end"]:
                return Event(page["events"][0]).position if page["events"] else None
            request["from"] = page["next"]

    def subscribe(self, gt: int | None = None, topics: Sequence[str] = ()) -> AnnalSubscription:
        return AnnalSubscription(self, gt, topics)


class AnnalProcessRecorder(AnnalTrackingRecorder, AnnalApplicationRecorder, es.ProcessRecorder):
    def insert_events(self, stored_events: Sequence[es.StoredEvent], **kwargs: Any) -> Sequence[int] | None:
        return self._insert(stored_events, kwargs.get("tracking"))


# ---- subscriptions ----


class _Follower:
    """The events of a query, one by one, until stop(), which any thread and any signal handler may call."""

    def __init__(self, store: Client, wanted: Query, after: int) -> None:
        self._io = store._client._io
        self._subscription = self._io.follow({"query": wanted.to_wire()}, after, "the application")
        self._subscription.stays_in_parent = False  # a forked child can iterate it
        self._batch: Iterator[Event] = iter(())

    def stop(self) -> None:
        self._io.cancel(self._subscription)

    def close(self) -> None:
        self.stop()
        self._io.unfollow(self._subscription)

    def next(self) -> Event:
        """Raises StopIteration at the end."""
        while not self._subscription.cancelled:
            for event in self._batch:
                return event
            with _translated():
                batch = run(self._io.next(self._subscription))
            if batch is None:
                break
            self._batch = iter(batch)
        self._io.unfollow(self._subscription)
        raise StopIteration


class AnnalSubscription(es.Subscription[AnnalApplicationRecorder]):
    def __init__(self, recorder: AnnalApplicationRecorder, gt: int | None, topics: Sequence[str]) -> None:
        super().__init__(recorder, gt, topics)
        self._follower = _Follower(recorder.store, recorder._query(topics), gt or 0)

    def __exit__(self, *args: object, **kwargs: Any) -> None:
        super().__exit__(*args, **kwargs)
        self._follower.close()

    def stop(self) -> None:
        super().stop()
        self._follower.stop()

    def __next__(self) -> es.Notification:
        return self._recorder._notification(self._follower.next())


# ---- dynamic consistency boundaries ----


class AnnalDCBRecorder(AnnalRecorder, DCBRecorder):
    """Stores the tagged events of a DCB application, using the application's name as their category."""

    def _query(self, wanted: DCBQuery | None) -> Query:
        found = [
            query(categories=self.category, types=item.types or OMITTED, tags=item.tags or OMITTED)
            for item in (wanted.items if wanted else ())
        ]
        return Query(tuple(part for one in found for part in one.items)) if found else query(categories=self.category)

    @_translated()
    def append(self, events: Sequence[DCBEvent], condition: DCBAppendCondition | None = None) -> int:
        if not events:
            raise es.ProgrammingError("cannot append: at least one event is required")
        made = [
            new(f"{self.category}-{one.tags[0]}" if one.tags else self.category, one.type, one.data, one.tags)
            for one in events
        ]
        guard = None
        if condition is not None:
            guard = Condition(self._query(condition.fail_if_events_match), condition.after or 0)
        return self.store.append(made, condition=guard).position

    def read(
        self, query: DCBQuery | None = None, *, after: int | None = None, limit: int | None = None
    ) -> AnnalReadResponse:
        return AnnalReadResponse(self.store, self._query(query), after or 0, limit)

    def subscribe(self, query: DCBQuery | None = None, *, after: int | None = None) -> DCBSubscription[Self]:
        return AnnalDCBSubscription(self, query, after)


def _sequenced(event: Event) -> DCBSequencedEvent:
    return DCBSequencedEvent(DCBEvent(event.type, event.data_bytes, event.tags), event.position)


class AnnalReadResponse(DCBReadResponse):
    """Reads events page by page. The first page fixes `head`, and nothing after it is read, so a decision can be
    appended on the condition that nothing after `head` matches. With a limit, `head` is the position of the last event
    read."""

    def __init__(self, store: Client, wanted: Query, after: int, limit: int | None) -> None:
        self._store = store
        self._request: dict[str, Any] = {"query": wanted.to_wire(), "from": after + 1}
        self._left = limit
        self._head: int | None = None
        self._events: Iterator[Event] = iter(())
        self._done = limit is not None and limit <= 0
        if not self._done:
            self._read_page()

    @property
    def head(self) -> int | None:
        return self._head

    @_translated()
    def _read_page(self) -> None:
        self._request["limit"] = PAGE_EVENTS if self._left is None else min(self._left, PAGE_EVENTS)
        page = _read_page(self._store, self._request)
        self._events = iter([Event(raw) for raw in page["events"]])
        self._done = page["end"]
        self._request["from"] = page["next"]
        if self._left is None:
            self._head = self._request["to"] = self._head or page["last_event"] or None
            self._done = self._done or page["next"] > (self._head or 0)
        elif page["events"]:
            self._left -= len(page["events"])
            self._head = page["events"][-1][0]
            self._done = self._done or self._left == 0

    def __next__(self) -> DCBSequencedEvent:
        while True:
            for event in self._events:
                return _sequenced(event)
            if self._done:
                raise StopIteration
            self._read_page()


class AnnalDCBSubscription[TRecorder: AnnalDCBRecorder](DCBSubscription[TRecorder]):
    def __init__(self, recorder: TRecorder, query: DCBQuery | None, after: int | None) -> None:
        super().__init__(recorder, query, after)
        self._follower = _Follower(recorder.store, recorder._query(query), after or 0)

    def __exit__(self, *args: object, **kwargs: Any) -> None:
        super().__exit__(*args, **kwargs)
        self._follower.close()

    def stop(self) -> None:
        super().stop()
        self._follower.stop()

    def __next__(self) -> DCBSequencedEvent:
        return _sequenced(self._follower.next())


# ---- the factory ----


class AnnalFactory(es.InfrastructureFactory[AnnalTrackingRecorder], DCBInfrastructureFactory[AnnalTrackingRecorder]):
    """Connects to ANNAL_URL, or to NAME_ANNAL_URL for the application called NAME."""

    def __init__(self, env: Environment | EnvType | None) -> None:
        super().__init__(env)
        self.store = Client(self.env.get("ANNAL_URL"))

    def close(self) -> None:
        self.store.close()

    def _class[TClass: AnnalRecorder](self, key: str, default: type[TClass]) -> type[TClass]:
        topic = self.env.get(key)
        found = resolve_topic(topic) if topic else default
        if not issubclass(found, default):
            raise es.InfrastructureFactoryError(f"invalid {key}: {found} is not a subclass of {default.__name__}")
        return found

    def aggregate_recorder(self, purpose: str = "events") -> es.AggregateRecorder:
        if purpose == "snapshots":
            return AnnalSnapshotRecorder(self.store, self.env.name)
        return AnnalAggregateRecorder(
            self.store, self.env.name if purpose == "events" else f"{self.env.name}.{purpose}"
        )

    def application_recorder(self) -> es.ApplicationRecorder:
        return self._class(self.APPLICATION_RECORDER_TOPIC, AnnalApplicationRecorder)(self.store, self.env.name)

    def tracking_recorder(
        self, tracking_recorder_class: type[AnnalTrackingRecorder] | None = None
    ) -> AnnalTrackingRecorder:
        chosen = tracking_recorder_class or self._class(self.TRACKING_RECORDER_TOPIC, AnnalTrackingRecorder)
        return chosen(self.store, self.env.name)

    def process_recorder(self) -> es.ProcessRecorder:
        return self._class(self.PROCESS_RECORDER_TOPIC, AnnalProcessRecorder)(self.store, self.env.name)

    def dcb_recorder(self) -> DCBRecorder:
        return AnnalDCBRecorder(self.store, self.env.name)
