"""The consumer that fires a category's timers. It keeps no timer in memory, only this invariant:

    Every timer with position <= seen and due second <= swept has fired or was replaced.

Following the category advances `seen`, and fires the timers that are overdue when they arrive or are undeleted. A sweep
in every second advances `swept`, and looks up the tags of the seconds that have passed.

`swept` is not stored. Instead, `seen` becomes the checkpoint only once `swept` has reached the timestamp of the newest
followed event, so a successor can sweep from the timestamp of the category's last event up to the checkpoint.
"""

from functools import partial
from typing import Any

from .. import _errors as errors
from .._events import Batch, Event
from .._query import query
from .._timers import BEFORE_ALL, CANCELED, DUE, SECOND_MAX, SET, TAG, Step, Timers, check_category, due_of, text_of
from ._consumer import Restart, SingleConsumer, describe, log
from ._parked_timers import ParkedTimers
lazy from .._client import AsyncClient

NS = 10**9
QUERY_SECONDS = 64  # the nodes' limit of items per query
LONG_GAP_SECONDS = 3600  # beyond this, reading all timers can be cheaper than looking up each second


class TimerScheduler(SingleConsumer):
    wants_life = True
    timers: Timers
    parked: ParkedTimers

    def __init__(self, store: AsyncClient, category: str) -> None:
        super().__init__(store, f"{check_category(category)}-scheduler", query(categories=category), "stop")
        self.category = category
        self.seen = self.swept = 0
        self.newest = 0  # the timestamp of the newest followed event, in seconds
        self._has_warned_of_types = False

    async def _attempt(self, step: Step) -> Any:
        """Repeat a request while the cluster is unavailable. Raises Restart after stop(), a lost claim or a restore."""
        while not self.stopping:
            await super()._tend()
            try:
                return await step()
            except errors.OtherStore as error:
                raise Restart(str(error)) from None
            except errors.Unavailable as error:
                await self._rest(error)
        raise Restart

    async def _resume(self, checkpoint: int) -> None:
        self.done = self.stored = self.seen = checkpoint
        self.timers = Timers(self.store, self.cluster_id, self._attempt)
        self.parked = ParkedTimers(self.store, self.category)
        policy = await self._attempt(partial(self.store.retention_get, category=self.category))
        if policy.max_age_s:
            log.warning(
                "%s: the category's retention policy deletes timers that wait for more than %d s; remove it",
                *(self, policy.max_age_s),
            )
        if policy.max_count:
            log.warning(
                "%s: with the category's count limit, replaying a consumer that sets timers revives canceled and fired"
                " ones; run `annal retention remove %s --category`, and see the timers guide",
                *(self, self.category),
            )
        last = await self.timers.last({"categories": [self.category]}, checkpoint)
        self.newest = last.created_ns // NS if last else 0
        self.swept = self.newest if last else SECOND_MAX
        await self._sweep()

    async def _take(self, batch: Batch) -> None:
        await self._tend()  # the clock may have gone back during a long wait
        events: list[Event] = batch
        if batch.life and batch.life.what == "undeleted":
            last = await self.timers.last(
                {"categories": [self.category], "streams": [batch.life.stream]}, batch.position
            )
            events = [last] if last else []
        for event in events:
            self._inspect(event)
        self.parked.note(events)
        await self.timers.fire(events, BEFORE_ALL, self.swept)
        self.seen = max(self.seen, batch.position)
        if events:
            self.newest = max(self.newest, events[-1].created_ns // NS)

    def _inspect(self, event: Event) -> None:
        if event.stored_type == SET:
            if due_of(event) is None and not event.erased:
                fix = f"set it again with exactly one tag like {TAG}2027-03-01T09:00:00Z"
                log.error("%s: %s has no valid due time, and will never fire; %s", self, describe(event), fix)
        elif event.stored_type not in (CANCELED, DUE) and not self._has_warned_of_types:
            self._has_warned_of_types = True
            fix = "give timers a category of their own"
            log.warning("%s: %s is not a timer event, and cancels its stream's timer; %s", self, describe(event), fix)

    async def _tend(self) -> None:
        if self.io.now() >= self.wake_at:
            await self._sweep()
        await super()._tend()

    async def _read_clock(self) -> int:
        """Return the cluster's time in nanoseconds, according to the leader."""
        pong = await self.store._call("ping", {}, None, writes=True, store=self.cluster_id)
        if "cluster_time" in pong:
            return int(pong["cluster_time"])
        if pong["role"] == "leader" and not pong.get("other_members", True):
            return int(pong["time"])
        # No other voter has confirmed the time. An append that stores nothing still gets a timestamp.
        never = query(streams=self.name, types="annal.Never")
        stamped = await self.store._append([], None, never, None, None, self.cluster_id)
        return min(int(pong["time"]), stamped.created_ns)

    async def _sweep(self) -> None:
        now, fraction = divmod(await self._attempt(self._read_clock), NS)
        self.wake_at = self.io.now() + 1 - fraction / NS
        self.swept = min(self.swept, now)
        every, gap = query(categories=self.category, types=SET), now - self.swept
        if gap > LONG_GAP_SECONDS and gap > await self._attempt(partial(self.store.count, every)):
            await self.timers.fire_matching(every.items, self.seen, self.swept, now)
            self.swept = now
        while self.swept < now:
            seconds = range(self.swept + 1, now + 1)[:QUERY_SECONDS]
            items = [{"categories": [self.category], "tags": [TAG + text_of(second)]} for second in seconds]
            await self.timers.fire_matching(items, self.seen, self.swept, seconds[-1])
            self.swept = seconds[-1]
        if self.newest <= self.swept:
            self.done = self.seen
            await self._store()
        await self.parked.skip_obsolete()
