"""The base classes of consumers.

Processes and read models share SingleConsumer, with the claim, the subscription, the checkpoint and the failure policy:

    claim --> resume --> subscribe --> handle batches --stop(), or a failure that stops--> store progress, release
      ^                                    |
      +--claim lost, checkpoint moved, store restored or unavailable

`done` is the position up to which this instance has handled all events, and `stored` is the checkpoint as the store
last reported it. Every write of the checkpoint is conditional on `stored`, fenced by the epoch, and sent only to the
cluster that the positions belong to.
"""

import asyncio
import inspect
import logging
import os
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any, Literal, NamedTuple

from .. import _errors as errors
from .._connection._subscription import Subscription
from .._events import Batch, Checkpoint, Event
from .._log import log as log
from .._log import visible
from .._query import Query, check_query
from ._claim import RELEASE_SECONDS, Claim
lazy from .._client import AsyncClient

Action = Literal["stop", "retry", "skip"]
type OnError = Action | Callable[[Exception, Event | None, int], Action | Awaitable[Action]]
"""What a consumer does after a failure: an action, or a function of (error, event, attempt) that returns one."""
Start = Literal["beginning", "end"]

ACTIONS = ("stop", "retry", "skip")
STORE_SECONDS = 1.0  # between checkpoints while replaying history
IDLE_SECONDS = 0.5  # between checks of the claim while no event arrives
SLEEP_SECONDS = 0.05  # between checks for stop() while waiting
REST_SECONDS = 0.2  # after a call that no node responded to
RETRY_SECONDS = (0.1, 30.0)  # the first and the longest delay before a retry

current: ContextVar[Consumer | None] = ContextVar("annal consumer", default=None)


class ConsumerStatus(NamedTuple):
    """The state of a process, group or read model in this client."""

    running: bool
    error: BaseException | None
    """What has stopped it. None while it runs, before run(), and after stop()."""


class Restart(Exception):
    """The claim or the checkpoint has changed: claim again, and resume from what is stored."""


class NeedsAsyncClient(TypeError):
    """The blocking client was given async code. No failure policy applies, because every event would fail."""

    def __init__(self, what: str) -> None:
        super().__init__(f"the blocking Client cannot run {what}: use AsyncClient instead")


async def run_all(store: AsyncClient, consumers: Sequence[Consumer]) -> None:
    """Run the consumers until all have ended, and raise the first error. Until then, a rebuild restarts a read model
    that has failed, and discards its error."""
    active = set(consumers)
    failures: dict[Consumer, Exception] = {}

    async def run(consumer: Consumer) -> None:
        while True:
            consumer.rebuilt = False
            try:
                return await consumer.run()
            except Exception as error:
                failures[consumer] = error
            finally:
                active.discard(consumer)
            while active and not consumer.rebuilt and await consumer._sleep(SLEEP_SECONDS):
                pass
            if not consumer.rebuilt or consumer.stopping or consumer.running:
                return
            active.add(consumer)
            del failures[consumer]

    await store._io.together([partial(run, consumer) for consumer in consumers], lambda: store._stop(consumers))
    for error in failures.values():
        raise error


def describe(event: Event) -> str:
    return visible(f"{event.type} at position {event.position} (stream {event.stream}, version {event.version})")


def cause_of(error: BaseException) -> str:
    """Name an error for operators. Its message is left out, because it may contain personal data."""
    name = type(error).__name__
    if isinstance(error, errors.AccessDenied):
        return f"{name} (a grant is missing)"
    return f"{name} (the store was restored or replaced)" if isinstance(error, errors.OtherStore) else name


class Consumer:
    """Anything that run() runs and stop() stops."""

    kind = "consumer"

    def __init__(self, store: AsyncClient, name: str, query: Query, start: Start = "beginning") -> None:
        check_query(query)
        if not isinstance(name, str) or not name:
            raise ValueError(f"invalid {self.kind} name {name!r}: expected a non-empty string")
        if start not in ("beginning", "end"):
            raise ValueError(f"invalid start {start!r}: expected 'beginning' or 'end'")
        self.store = store
        self.io = store._io
        self.name = name
        self.query = query
        self.start = start
        self.stopping = False
        self.rebuilt = False  # since this instance last loaded its bookmark
        self.cluster_id = ""  # of the store that the positions belong to
        self._running_in = 0  # a process ID, because a forked child does not inherit the run
        self.error: BaseException | None = None  # that has ended the last run
        self._logged: Exception | None = None
        self._stopped_by: str | None = None  # the cause that finish() has to report

    def __str__(self) -> str:
        return f"{self.kind} '{self.name}'"

    def check_callable(self, function: Any, what: str) -> None:
        """Reject an async function, or an async context manager's function, if the client is blocking."""
        if self.io.suspends or not callable(function):
            return
        is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
        if is_async or inspect.isasyncgenfunction(inspect.unwrap(function)):
            raise NeedsAsyncClient(f"the async {what} of {self}")

    # ---- for subclasses ----

    async def _work(self) -> None:
        """Handle events until the consumer is stopped."""
        raise NotImplementedError

    async def finish(self) -> None:
        """Store the progress and let other instances take over, as far as the cluster is reachable."""
        raise NotImplementedError

    async def _place(self, timeout: float | None) -> None:
        """Store the starting position, and leave the client's `_unplaced`."""
        raise NotImplementedError

    # ---- running ----

    async def place_before_append(self, timeout: float | None) -> None:
        """Store the starting position, so that the consumer handles the events that its client is about to append."""
        try:
            await self._place(timeout)
        except errors.Unavailable:
            raise
        except errors.AnnalError:  # such as a missing grant, which run() reports
            self.store._unplaced.discard(self)

    @property
    def running(self) -> bool:
        return self._running_in == os.getpid()

    def check_idle(self) -> None:
        if self.running:
            raise RuntimeError(f"{self} is already running")

    def begin(self) -> None:
        self.stopping = False

    def stop(self) -> None:
        self.stopping = True

    async def run(self) -> None:
        self.check_idle()  # two calls of run() can both be accepted before either starts
        self._running_in = os.getpid()
        self._stopped_by = self.error = None
        current.set(self)
        try:
            await self._work()
        except (Exception, SystemExit) as error:
            if self.stopping and isinstance(error, errors.Closed):
                return
            self.error = error
            if error is not self._logged:
                log.error("%s stopped: %r", self, error)
                if not isinstance(error, SystemExit) or error.code:
                    self._stopped_by = cause_of(error)
            raise
        finally:
            try:
                await self.io.finish(self.finish())
            finally:
                self._running_in = 0

    async def _result_of(self, value: Any) -> Any:
        """Await the result of an application's function. If that raises CancelledError although this task was not
        cancelled, it has failed."""
        try:
            return await self.store._result_of(value)
        except asyncio.CancelledError as error:
            if self.io.suspends and ((task := asyncio.current_task()) is None or task.cancelling()):
                raise
            raise RuntimeError("an application callback awaited a task that was canceled") from error

    async def _sleep(self, seconds: float) -> bool:
        """Wait, and return False as soon as the consumer is stopped."""
        until = self.io.now() + seconds
        while not self.stopping and self.io.now() < until:
            await self.io.sleep(min(SLEEP_SECONDS, seconds))
        return not self.stopping

    async def _rest(self, error: Exception) -> None:
        log.warning("%s: %s", self, error)
        await self._sleep(REST_SECONDS)


class SingleConsumer(Consumer):
    """A consumer of which one instance works while the others wait."""

    wants_life = False
    stores_each_life = True  # otherwise, a lifecycle notification waits for the periodic checkpoint
    follows_checkpoint = True  # moving the checkpoint moves the consumer

    def __init__(
        self, store: AsyncClient, name: str, query: Query, on_error: OnError, start: Start = "beginning"
    ) -> None:
        super().__init__(store, name, query, start)
        if not callable(on_error) and on_error not in ACTIONS:
            raise ValueError(f"invalid on_error {on_error!r}: expected 'stop', 'retry', 'skip' or a function")
        self.on_error = on_error
        self.check_callable(on_error, "on_error")
        self.stored = self.done = self.epoch = 0
        self.claim = Claim(self.io, name)
        self._subscription: Subscription | None = None
        self._store_at = self._verify_at = 0.0

    # ---- for subclasses ----

    def _new_claim(self) -> Claim:
        return Claim(self.io, self.name, self.start == "end")

    async def _prepare(self) -> None:
        """Run before the claim is acquired."""

    async def _stand_by(self, seconds: float) -> bool:
        """Wait while another instance holds the claim. Returns False as soon as the consumer is stopped."""
        return await self._sleep(seconds)

    async def _resume(self, checkpoint: int) -> None:
        """Set `done` and `stored`, given the stored checkpoint."""
        raise NotImplementedError

    async def _take(self, batch: Batch) -> None:
        """Handle a batch and advance `done`."""
        raise NotImplementedError

    # ---- running ----

    def stop(self) -> None:
        super().stop()
        subscription = self._subscription
        if subscription is not None:
            self.io.cancel(subscription)

    async def _work(self) -> None:
        self.claim = self._new_claim()
        self.stored = self.done = self.epoch = 0
        while not self.stopping:
            await self._run_until_restart()

    async def finish(self) -> None:
        try:
            await self._store(RELEASE_SECONDS)
        except Restart, errors.AnnalError:
            pass
        finally:
            if self._stopped_by:  # after the last checkpoint, which would discard the report
                await self.claim.report_failure(self._stopped_by, None)
            await self.claim.release()

    async def _run_until_restart(self) -> None:
        try:
            await self._prepare()
            if not await self.claim.acquire(self._stand_by):
                return
            found = await self._read_checkpoint()
            if self.start == "end" and found.epoch < self.claim.epoch:
                self.claim.was_deleted = True
                return
            self.epoch = self.claim.epoch
            # The ID is unknown if the client connected before the node had joined its cluster.
            if self.cluster_id not in ("", self.io.machine.store):
                self.stored = self.done = 0
                self.claim.was_deleted = False
            self.cluster_id = self.io.machine.store
            now = self.io.now()
            self._store_at, self._verify_at = now + STORE_SECONDS, now + self.claim.seconds / 3
            await self._resume(found.position)
            if self.claim.was_deleted:
                self.claim.was_deleted = False
                log.warning(
                    "consumer '%s': its checkpoint was deleted; resuming after position %d", self.name, self.done
                )
            await self._store()
            await self._follow()
        except Restart as restart:
            if restart.args and not self.claim.was_deleted:
                log.warning("consumer '%s': %s", self.name, restart)
        except errors.Unavailable as error:
            await self._rest(error)

    async def _follow(self) -> None:
        what = {"query": self.query.to_wire(), **({"life": True} if self.wants_life else {})}
        subscription = self._subscription = self.io.follow(what, self.done, f"consumer '{self.name}'")
        is_urgent, rests_until = False, 0.0
        try:
            while not self.stopping:
                batch = await self._next(subscription)
                if batch is None and subscription.ended:
                    return
                if batch is not None:
                    begun = self.io.now()
                    await self._take(batch)
                    subscription.note_handled(batch, self.io.now() - begun)
                    is_urgent |= batch.live and (self.stores_each_life or not batch.life)
                    # While batches wait that cannot be combined, checkpoints take at most a third of the time.
                    if is_urgent and (not subscription.has_waiting or self.io.now() >= rests_until):
                        is_urgent, begun = False, self.io.now()
                        await self._store()
                        rests_until = begun + 3 * (self.io.now() - begun)
                await self._tend()
        finally:
            self._subscription = None
            self.io.unfollow(subscription)

    async def _next(self, subscription: Subscription) -> Batch | None:
        try:
            batch = await self.io.next(subscription, self.io.now() + IDLE_SECONDS)
        except errors.OtherStore:
            pass
        else:
            if subscription.store == self.cluster_id or not self.cluster_id:
                return batch
        self.done = self.stored
        raise Restart("the store was restored or recreated")

    # ---- the checkpoint ----

    async def _tend(self) -> None:
        """Run between events: notice a lost claim or a moved checkpoint, and store the progress when it is due."""
        now = self.io.now()
        if self.stopping:
            return
        if now >= self.claim.held_until:
            raise Restart("its claim was lost or has expired")
        if now >= self._store_at:
            await self._store()
        if now >= self._verify_at:
            self._verify_at = now + self.claim.seconds / 3
            await self._verify()

    async def _read_checkpoint(self) -> Checkpoint:
        return await self.store.checkpoint_get(self.name, consistency="linearizable") or Checkpoint(self.name, 0)

    async def _verify(self) -> None:
        try:
            found = await self._read_checkpoint()
        except errors.Unavailable:
            return  # the subscription logs an outage
        self._learn(found.position, found.epoch)

    def _learn(self, position: int, epoch: int) -> None:
        """Take note of the stored checkpoint. A write of this instance whose response was lost can have advanced it."""
        if epoch > self.epoch:
            raise Restart("another instance has claimed the consumer")
        if position != self.stored and not self.stored < position <= self.done:
            if position == epoch == 0 < self.epoch:
                self.claim.was_deleted = True
            raise self._moved(position)
        self.stored = position

    def _moved(self, position: int) -> Restart:
        return Restart(f"its checkpoint was moved from {self.stored} to {position}")

    async def _store(self, timeout: float | None = None) -> None:
        """Store `done` as the checkpoint. If the cluster is unavailable, a later call tries again."""
        while self.done != self.stored:
            sent = Checkpoint(self.name, self.done, self.epoch, self.stored)
            try:
                await self.store._call("checkpoint_put", sent.to_wire(), timeout, writes=True, store=self.cluster_id)
                self.stored = sent.position
            except errors.CheckpointConflict as conflict:
                self._learn(conflict.position, conflict.epoch)
            except errors.OtherStore as error:
                raise Restart(str(error)) from None
            except errors.Unavailable as error:
                log.warning("consumer '%s' could not store position %d: %s", self.name, self.done, error)
            self._store_at = self.io.now() + STORE_SECONDS
            if self.stored == sent.if_position:
                return

    # ---- failures ----

    async def _failed(self, error: Exception, event: Event | None, attempt: int) -> bool:
        """Apply the failure policy. Returns True to skip the event, or False after the delay before a retry. Raises
        `error` to stop the consumer."""
        if isinstance(error, errors.Closed) and self.stopping:
            raise error
        await self._store()
        first, longest = RETRY_SECONDS
        delay = min(first * 2 ** min(attempt - 1, 20), longest)
        where = f"after position {self.done}" if event is None else f"on {describe(event)}"
        outcomes = {"stop": "stopping", "skip": "skipping it", "retry": f"retrying in {delay:g} s"}
        action = ""
        try:
            action = await self._choose(error, event, attempt)
        finally:
            log.log(
                logging.WARNING if action in ("skip", "retry") else logging.ERROR,
                "consumer '%s' failed %s, attempt %d: %r; %s",
                *(self.name, where, attempt, error, outcomes.get(action, "on_error failed too")),
                exc_info=error if attempt == 1 else None,
            )
        if action != "skip" and not isinstance(error, errors.Unavailable):
            await self._report(error, event)
        if action == "stop":
            self._logged = error
            raise error
        until = self.io.now() + delay
        while action == "retry" and self.io.now() < until and await self._sleep(SLEEP_SECONDS):
            await self._tend()
        if action == "retry" and event is not None and not self.stopping and await self._is_outdated(event):
            raise Restart  # a new subscription has the event's current state
        return action == "skip"

    async def _is_outdated(self, event: Event) -> bool:
        """Return whether an event was deleted or erased after its delivery."""
        at = event.position
        try:
            return [found async for found in self.store.read(self.query, after=at - 1, to=at, consistency=at)] != [
                event
            ]
        except errors.Unavailable:
            return False

    async def _report(self, error: Exception, event: Event | None) -> None:
        """Report only the error's class, because its message may contain personal data. A reported position invites
        operators to skip that event by moving the checkpoint."""
        reason = cause_of(error)
        if event is None or self.follows_checkpoint:
            await self.claim.report_failure(reason, None if event is None else event.position)
        else:
            await self.claim.report_failure(f"{reason} at position {event.position}", None)

    async def _choose(self, error: Exception, event: Event | None, attempt: int) -> Action:
        if isinstance(error, errors.Unavailable):  # the handler used the store during an outage
            return "retry"
        if isinstance(error, (NeedsAsyncClient, errors.UnknownEventType)):  # only another program can go on
            return "stop"
        action = self.on_error
        if callable(action):
            action = await self._result_of(action(error, event, attempt))
        if action not in ACTIONS:
            raise ValueError(f"on_error returned {action!r}: expected 'stop', 'retry' or 'skip'") from error
        return "retry" if action == "skip" and event is None else action
