"""The workers of a consumer group in one client. Each of `concurrency` loops repeats:

    fetch --> for each event: call the handler --returns nothing--> acknowledge it with the next report or append
      ^            |                           --returns events---> append them, with the acknowledgment
      |            |                           --raises-----------> report the failure, skip the rest of its key
      +--release --+ the batch is done, has taken too long, has lost its lease, or stop() was called

With `batch`, the outputs of several events wait for one append. If it is rejected, each half is tried by itself, until
the event that is to blame stands alone.

The leader decides about order, retries and parking, so a worker keeps no state between batches. One thread with its own
connection renews all leases, so a slow handler keeps its lease even if it blocks an event loop.
"""

import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from .. import _errors as errors
from .._connection._calls import TIMEOUT_MAX
from .._connection._io import Io
from .._connection._node import Call
from .._events import Event, whole_number
from .._group_types import REASON_BYTES_MAX, Failure, Lease, Output, Park, shorten
from .._query import Query, matches
from ._claim import RELEASE_SECONDS
from ._consumer import Consumer, NeedsAsyncClient, Start, current, describe, log
from ._held_lease import ACK_SECONDS, HeldLease
from ._outputs import DOUBLINGS_MAX, AppendTimeout, Handled, Outputs, check_batch, encode, writes_of
lazy from .._client import AsyncClient

WAIT_MS = 4000  # how long a fetch waits for events
BATCH_SECONDS = 1.0  # how much work a fetch asks for
BATCH_SECONDS_MAX = 3.0  # after this, the rest of a batch is released for idle workers
BATCH_GROWTH = 10
BATCH_EVENTS_MAX = 1000
INSPECT_SECONDS = 30.0  # how often an idle worker checks whether the group has halted
CONCURRENCY_MAX = 2048  # the leader's limit on a group's leases and waiting fetches


class Abandon(Exception):
    """The worker gives up the rest of its batch."""


def _to_output(result: Any) -> Output:
    return result if isinstance(result, Output) else Output(result)


class Group(Consumer):
    kind = "group"
    checks_types = True  # whether strict_types applies
    handler: Callable[[Event], Any]

    def __init__(
        self,
        store: AsyncClient,
        name: str,
        query: Query,
        start: Start,
        create: bool,
        concurrency: int,
        batch: int,
        member: str | None,
        options: dict[str, Any],
    ) -> None:
        super().__init__(store, name, query, start)
        whole_number(concurrency, "concurrency")
        if not 1 <= concurrency <= CONCURRENCY_MAX:
            raise ValueError(f"invalid concurrency {concurrency}: expected 1 to {CONCURRENCY_MAX}")
        self.create = create
        self.concurrency = concurrency
        self.batch = check_batch(batch)
        self.member = member
        self.options = options
        self._fetches: set[Call] = set()
        self._fetch_doublings = 0  # of the timeout, until the group is idle again
        self._leases: set[HeldLease] = set()
        self._lease_ms = self._max_attempts = 0  # as last seen
        self._inspect_at = 0.0

    # ---- for subclasses ----

    async def _find_current(self, events: Sequence[Event]) -> dict[int, bool]:
        """Decide, by position, for at least the first of the events whether to call the handler or only acknowledge."""
        return {event.position: True for event in events}

    def _guard(self, handled: Handled) -> Handled:
        """Return the output with any further checks that its append needs."""
        return handled

    def _is_obsolete(self, handled: Handled, error: Exception) -> bool:
        """Return whether a rejected output is no longer needed. A conflict of derived IDs means that the event was
        handled before, when the handler returned other events."""
        return isinstance(error, errors.EventIdConflict) and not handled.has_own_ids

    # ---- running ----

    def stop(self) -> None:
        super().stop()
        for call in self._fetches.copy():
            self.io.abort(call)

    async def finish(self) -> None:
        """Release the leases of handlers that are still running when the client is closed, and report the error that
        has stopped the worker."""
        for held in self._leases.copy():
            with suppress(errors.AnnalError):
                await held.report(self.io, self.io.machine.address.timeout, release=True)
        if self._stopped_by:
            request = {"group": self.name, "lease": "stopped", "stopped": shorten(self._stopped_by, REASON_BYTES_MAX)}
            with suppress(errors.AnnalError):
                await self.io.call(Call("group_ack", request, RELEASE_SECONDS, to_leader=True))

    async def _work(self) -> None:
        self._fetches, self._leases = set(), set()  # a forked child must not touch its parent's
        with suppress(Abandon):
            await self._persist(self._join)
        if self.stopping:
            return
        stop_renewing = self.io.repeat(self._tend_leases, ACK_SECONDS)
        try:
            await self.io.together([self._loop] * self.concurrency, self.stop)
        finally:
            stop_renewing()

    async def _tend_leases(self, io: Io) -> float:
        for held in self._leases.copy():
            with suppress(errors.AnnalError):  # if the error persists, the worker gets it too
                await held.tend(io)
        return ACK_SECONDS

    async def _persist(self, step: Callable[[], Awaitable[Any]]) -> Any:
        """Repeat an idempotent step while the cluster is unavailable. Raises Abandon if the consumer is stopped."""
        while True:
            try:
                return await step()
            except errors.Unavailable as error:
                await self._rest(error)
                if self.stopping:
                    raise Abandon from None

    async def _report(self, held: HeldLease, **parts: Any) -> None:
        await self._persist(partial(held.report, self.io, self.io.machine.address.timeout, **parts))

    # ---- the definition ----

    async def _place(self, timeout: float | None) -> None:
        if self.create:
            await self.store.group_put(
                self.name, self.query, after="end" if self.start == "end" else None, timeout=timeout, **self.options
            )
        else:
            await self._update(timeout)
        self.store._unplaced.discard(self)

    async def _update(self, timeout: float | None) -> None:
        """Store the options, or raise NotFound. The revision keeps a concurrent deletion from being undone."""
        while True:
            revision = (await self.store.group_get(self.name, limit=1, timeout=timeout)).revision
            with suppress(errors.WrongExpectedVersion):
                await self.store.group_put(self.name, self.query, if_revision=revision, timeout=timeout, **self.options)
                return

    async def _join(self) -> None:
        await self._place(None)
        self.cluster_id = self.io.machine.store
        await self._inspect()

    async def _inspect(self) -> None:
        self._inspect_at = self.io.now() + INSPECT_SECONDS
        status = await self.store.group_get(self.name, limit=1)
        self._lease_ms, self._max_attempts = status.lease_ms, status.max_attempts
        if status.halted:
            log.warning("%s has halted with %d parked events; retry or skip them", self, status.parked)

    def _check_matches(self, event: Event) -> None:
        """After a change of the group's query, this handler would acknowledge events that it was not written for."""
        tags = None if event.erased else event.tags  # an erasure can remove tags, but never changes the stream or type
        if not matches(self.query, event.stream, event.stored_type, tags):
            raise errors.InvalidArgument(
                f"{self} delivered {describe(event)}, which does not match this worker's {self.query}; "
                "the group was widened, or reset with another query",
                {"argument": "query"},
            )

    # ---- batches ----

    async def _loop(self) -> None:
        current.set(self)
        limit = 1
        while not self.stopping:
            request = {"group": self.name, "limit": limit, "wait_ms": WAIT_MS, "member": self.member}
            fetch = self.store._fetch_call(request, None, self.cluster_id)
            fetch.timeout = min(fetch.timeout * (1 << self._fetch_doublings), TIMEOUT_MAX)
            held = HeldLease(Lease(self.name, fetch.params["lease"], lease_ms=self._lease_ms), self.io.now())
            if limit > 1:  # another handler can block the event loop while the response waits
                held.overdue_at = self.io.now() + WAIT_MS / 1000 + BATCH_SECONDS_MAX
            self._leases.add(held)
            try:
                limit = await self._run_batch(fetch, held)
            except Abandon:
                await self._release(held)
            except BaseException:
                self.stop()
                await self.io.finish(self._release(held))
                raise
            finally:
                self._leases.discard(held)

    async def _run_batch(self, fetch: Call, held: HeldLease) -> int:
        """Fetch and handle one batch. Returns the limit for the next one."""
        limit: int = fetch.params["limit"]
        await self._fetch(fetch, held)
        if not held.lease.events:
            return limit
        begun = self.io.now()
        handled = await self._handle_all(held)
        if handled < len(held.lease.events) or held.has_pending:
            await self._release(held)
        fitting = handled * BATCH_SECONDS / max(self.io.now() - begun, 1e-6)
        return max(1, min(int(fitting), limit * BATCH_GROWTH, BATCH_EVENTS_MAX))

    async def _fetch(self, fetch: Call, held: HeldLease) -> None:
        """Store the result in `held`. Raises Abandon if the fetch may have leased events that did not arrive."""
        self._fetches.add(fetch)
        try:
            if not self.stopping:
                held.lease = await self.store._fetch(fetch)
                if not held.lease.events:
                    self._fetch_doublings = 0
                if not held.lease.events and self.io.now() >= self._inspect_at:
                    await self._inspect()
        except errors.OtherStore as error:  # the group may not be in the backup
            log.warning("%s: %s", self, error)
            await self._persist(self._join)
        except errors.Unavailable as error:
            if isinstance(error, errors.Timeout):  # the events may be too large for the link
                self._fetch_doublings = min(self._fetch_doublings + 1, DOUBLINGS_MAX)
            if not error.outcome_unknown:
                return await self._rest(error)
            log.warning("%s: %s", self, error)
            raise Abandon from None
        except errors.Closed as error:
            if not self.stopping:
                raise
            if error.outcome_unknown:
                raise Abandon from None
        finally:
            self._fetches.discard(fetch)

    async def _release(self, held: HeldLease) -> None:
        """Acknowledge what is done, and return the other events. A permanent error is left to the next fetch."""
        with suppress(Abandon, errors.AnnalError):
            if not held.ended:
                await self._report(held, release=True)
        if held.has_pending:
            log.warning("%s could not acknowledge handled events, so they will be delivered again", self)

    async def _handle_all(self, held: HeldLease) -> int:
        """Returns the number of events that the handler was called for."""
        until, seconds = self.io.now() + BATCH_SECONDS_MAX, held.seconds
        held.overdue_at = until if len(held.lease.events) > 1 else math.inf
        outputs = Outputs(self.batch)
        handled = 0
        is_current: dict[int, bool] = {}
        for index, event in enumerate(held.lease.events):
            if held.has_failed(event):
                continue
            now = self.io.now()
            if now >= held.renewed_at + seconds:  # this process was frozen or cut off
                await self._report(held, renew=True)
            if self.stopping or (handled and now >= until) or not held.begin(event.position, bool(outputs.waiting)):
                break
            if held.ended:
                raise self._lost(event)
            try:
                self._check_matches(event)
            except errors.AnnalError:
                await self._store(held, outputs.take())
                raise
            handled += 1
            if event.position not in is_current:
                is_current = await self._find_current(held.lease.events[index:])
            await self._handle(held, event, is_current[event.position], outputs)
        await self._store(held, outputs.take())
        return handled

    def _lost(self, event: Event) -> Abandon:
        log.warning("%s lost its lease on %s; another worker may handle it", self, describe(event))
        return Abandon()

    # ---- events ----

    async def _handle(self, held: HeldLease, event: Event, is_current: bool, outputs: Outputs) -> None:
        begun_at = self.io.now()
        try:
            if self.checks_types:
                self.store._registry.check_known(event)
            if self.store._tracing and is_current:
                handled = await self.store._tracing.handle(self, event, _to_output)
            else:
                result: Any = await self._result_of(self.handler(event)) if is_current else None
                handled = encode(self.store, self.name, event, _to_output(result))
        except Exception as error:
            if isinstance(error, NeedsAsyncClient) or (isinstance(error, errors.Closed) and self.stopping):
                raise
            await self._store(held, outputs.take())
            if isinstance(error, errors.UnknownEventType):
                raise  # stops the worker, so that a newer one gets the event
            if not held.has_failed(event):
                await self._fail(held, event, error)
            return
        handled = self._guard(handled)
        if not outputs.accepts(handled):
            await self._store(held, outputs.take())
        outputs.add(handled, begun_at)
        if not outputs.waiting[0].writes or outputs.is_due(self.io.now()):
            await self._store(held, outputs.take())

    async def _store(self, held: HeldLease, outputs: list[Handled]) -> None:
        """Store the outputs and acknowledge their events, or report the failure of those that are rejected."""
        outputs = [handled for handled in outputs if not held.has_failed(handled.cause)]
        if not outputs:
            return
        first, positions = outputs[0], [handled.cause.position for handled in outputs]
        try:
            if any(handled.writes for handled in outputs):
                return await self._append(held, outputs, positions)
        except errors.LeaseLost:
            raise self._lost(first.cause) from None
        except Exception as error:
            if isinstance(error, Abandon) or (isinstance(error, errors.Closed) and self.stopping):
                raise
            if len(outputs) > 1:
                await self._store(held, outputs[: len(outputs) // 2])
                return await self._store(held, outputs[len(outputs) // 2 :])
            if isinstance(error, (errors.AccessDenied, errors.Unauthenticated, errors.Unsupported)):
                raise  # not the event's fault, so it must not be parked
            if not self._is_obsolete(first, error):
                return await self._fail(held, first.cause, error)
        if held.ended:
            raise self._lost(first.cause)
        held.add(positions, self.io.now())

    async def _append(self, held: HeldLease, outputs: list[Handled], positions: list[int]) -> None:
        checks = [check for handled in outputs for check in handled.checks]
        while (earlier := held.take()) is None:
            await self._report(held)
        ack = held.lease.ack([*earlier, *positions])
        writes = writes_of(outputs)
        timeout = AppendTimeout(self.io.machine.address.timeout, writes)

        def is_expected(error: Exception) -> bool:
            if isinstance(error, errors.Refused) and len(outputs) > 1:  # they are tried again in smaller appends
                return True
            return isinstance(error, errors.LeaseLost) or any(self._is_obsolete(one, error) for one in outputs)

        async def write() -> None:
            try:
                await self.store._write(
                    writes, checks, outputs[0].condition, None, timeout.seconds, "", ack, is_expected
                )
            except errors.Unavailable as error:
                timeout.note_failure(error)
                raise

        try:
            await self._persist(write)
        except BaseException:
            held.add(earlier, self.io.now())
            raise

    async def _fail(self, held: HeldLease, event: Event, error: Exception) -> None:
        held.fail(event)
        parks = isinstance(error, Park)
        is_last = parks or 0 < self._max_attempts <= event.attempt
        log.log(
            logging.ERROR if is_last else logging.WARNING,
            "%s failed on %s, attempt %d: %r; %s",
            *(self, describe(event), event.attempt, error, "parking it" if is_last else "it will be retried"),
            exc_info=error if event.attempt == 1 and not parks else None,
        )
        self._inspect_at = 0.0 if is_last else self._inspect_at
        # Reasons are stored in the log, and an exception's message may contain personal data.
        reason = (parks and str(error)) or type(error).__name__
        await self._report(held, failure=Failure(event.position, reason, park=parks))
