"""The light service: it appends, reads a stream and runs a tag query 20 times per second, and subscribes."""

import asyncio
import time
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import annal

INTERVAL_S = 0.05
DELIVERY_TIMEOUT_S = 10
OPERATIONS = ("append", "read", "query", "delivery")


@dataclass
class Measurements:
    seconds: dict[str, list[float]] = field(default_factory=lambda: {name: [] for name in OPERATIONS})
    failures: list[str] = field(default_factory=list)

    async def record(self, name: str, due: float, call: Awaitable[object]) -> None:
        """Measures from the time at which the call was due, so that a stall counts for every call that it delays."""
        try:
            await call
        except (annal.AnnalError, TimeoutError) as error:
            self.failures.append(f"{name}: {error!r}")
        self.seconds[name].append(time.monotonic() - due)

    def p99_ms(self, name: str) -> int:
        ordered = sorted(self.seconds[name])
        return round(ordered[len(ordered) * 99 // 100] * 1000)


async def serve(url: str, beside: Callable[[], None]) -> Measurements:
    """Runs the service for as long as `beside` runs on another thread."""
    measured, stream = Measurements(), f"Order-{uuid.uuid4().hex}"
    delivered: dict[str, asyncio.Event] = {}
    query = annal.query(categories=["Order"], tags=["customer:7"])

    async def read(what: str | annal.Query) -> list[annal.Event]:
        return [event async for event in store.read(what)]

    async def follow() -> None:
        async for batch in store.follow(stream):
            for event in batch:
                delivered[event.tags[0]].set()

    async with annal.AsyncClient(url) as store, asyncio.TaskGroup() as tasks:
        await store.append(annal.new("Order-1", "Placed", tags=["customer:7"]), timeout=60)
        follower, load = tasks.create_task(follow()), tasks.create_task(asyncio.to_thread(beside))
        calls, due = [], time.monotonic()
        while not load.done():
            tag = f"item:{len(delivered)}"
            delivered[tag] = asyncio.Event()
            started: list[Awaitable[object]] = [
                store.append(annal.new(stream, "Added", tags=[tag])),
                read("Order-1"),
                read(query),
                asyncio.wait_for(delivered[tag].wait(), DELIVERY_TIMEOUT_S),
            ]
            calls += [
                tasks.create_task(measured.record(name, due, call))
                for name, call in zip(OPERATIONS, started, strict=True)
            ]
            due += INTERVAL_S
            await asyncio.sleep(due - time.monotonic())
        await asyncio.gather(*calls)
        follower.cancel()
    return measured
