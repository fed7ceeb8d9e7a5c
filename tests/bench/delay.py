"""Measures everyday operations on three nodes, with a delay on every link: from the client, and between the nodes.

Prints a Markdown table. An operation's round trips are its median time divided by that of a `ping` on the same link.
"""

import argparse
import asyncio
import contextlib
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "system"), str(HERE.parents[1] / "client" / "python")]

from cluster import free_base_port, program  # noqa: E402

import annal  # noqa: E402
from annal import new, query  # noqa: E402

NODES = (1, 2, 3)
PEER, RELAYED = 100, 5  # offsets from a node's client port
DATA = {"text": "x" * 200}
LONG_READ, BACKLOG = 100_000, 30_000


@contextlib.contextmanager
def cluster(delay_ms):
    """Yields the URL. The nodes advertise the relay's ports, so that no connection bypasses it."""
    base = free_base_port()
    ports = {number: (base + number, base + number + PEER) for number in NODES}
    advertised = {number: [f"127.0.0.1:{port + RELAYED}" for port in pair] for number, pair in ports.items()}
    members = ",".join(f"{number}={peer}/{client}" for number, (client, peer) in advertised.items())
    routes = [f"{port + RELAYED}:{port}" for pair in ports.values() for port in pair]
    with tempfile.TemporaryDirectory(prefix="annal-bench-") as directory, contextlib.ExitStack() as stack:
        commands = [[sys.executable, HERE / "relay.py", str(delay_ms), *routes]]
        for number, (client, peer) in ports.items():
            settings = {"node-id": number, "data-dir": f"{directory}/{number}", "initial-members": members}
            settings |= {"client-listen": f"127.0.0.1:{client}", "client-advertise": advertised[number][0]}
            settings |= {"peer-listen": f"127.0.0.1:{peer}", "peer-advertise": advertised[number][1]}
            commands.append([program("annald"), *(f"--{name}={value}" for name, value in settings.items())])
        log = stack.enter_context(open(os.path.join(directory, "log"), "w"))
        for command in commands:
            stack.callback(stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log)).kill)
        yield "annal://" + ",".join(client for client, _ in advertised.values()) + "?timeout_ms=60000"


async def median_seconds(operation, times=40, in_flight=1):
    async def repeat():
        for _ in range(times):
            begun = time.monotonic()
            await operation()
            seconds.append(time.monotonic() - begun)

    seconds = []
    await asyncio.gather(*(repeat() for _ in range(in_flight)))
    return statistics.median(seconds)


async def fill(store, category, count):
    for first in range(0, count, 5000):
        await store.append([new(f"{category}-{n}", "Ordered", DATA) for n in range(first, min(first + 5000, count))])


async def read_all(store, what, **options):
    return sum([1 async for _ in store.read(what, **options)])


async def operations(store):
    """Yields each operation's name, its time, and the fewest round trips that it can take."""
    hot = query(tags="seat:7")
    await store.append([new("Read-1", "Ordered", DATA) for _ in range(100)])
    await fill(store, "Long", LONG_READ)
    deliveries = aiter(store.follow("Live-1"))

    async def deliver():
        sent = asyncio.ensure_future(store.append(new("Live-1", "Ordered")))
        while not await anext(deliveries):
            pass
        await sent

    def append():
        return store.append(new("Order-1", "Ordered", DATA))

    async def append_beside_load():
        await asyncio.sleep(random.random() / 20)  # so that the appends do not arrive together
        begun = time.monotonic()
        await append()
        loaded.append(time.monotonic() - begun)

    loaded = []
    yield "`append`", await median_seconds(append), 2
    await median_seconds(append_beside_load, in_flight=64)
    yield "`append`, from 64 tasks", statistics.median(loaded), 2
    yield "`append` until a subscriber has the event", await median_seconds(deliver), 2
    await deliveries.aclose()
    yield "`read` of 100 events", await median_seconds(lambda: read_all(store, "Read-1")), 1
    linearizable = await median_seconds(lambda: read_all(store, "Read-1", consistency="linearizable"))
    yield "The same, linearizable", linearizable, 2
    update = await median_seconds(lambda: store.update("Count-1", lambda n, _: n, lambda _: new("Count-1", "T"), 0))
    yield "`update`", update, 3
    yield "`decide`", await median_seconds(lambda: store.decide(hot, lambda _: new("Seat-7", "T", tags="seat:7"))), 3
    long_read = await median_seconds(lambda: read_all(store, query(categories="Long")), times=3)
    yield f"`read` of {LONG_READ:,} events, with the client's CPU time", long_read, 10


async def consume(url, kind, batch, count):
    """Returns the events per second of a consumer that returns one event for each, from its first call to its last."""
    name, calls = f"{kind}{batch}", []
    async with annal.AsyncClient(url) as store:
        await fill(store, name, count)

        @getattr(store, kind)(name, query(categories=name), batch=batch)
        def handle(event):
            calls.append(time.monotonic())
            if len(calls) == count:
                store.stop()
            return new(f"Out{event.stream}", "Billed", DATA)

        await store.run()
        seconds = time.monotonic() - calls[0]
        assert await store.count(query(categories=f"Out{name}")) == count
    return count / seconds


async def measure(url):
    async with annal.AsyncClient(url) as store:
        await store.append(new("Start-1", "Started"))
        round_trip = await median_seconds(lambda: store.call("ping"))
        print(f"| Operation | Round trips of {round_trip * 1000:.1f} ms | Least possible |\n|---|--:|--:|")
        async for name, seconds, least in operations(store):
            print(f"| {name} | {seconds / round_trip:.1f} | {least} |", flush=True)
    print("\n| Consumer that returns one event for each | Events/s | With `batch=1000` |\n|---|--:|--:|")
    for kind in ("process", "group"):
        single, batched = await consume(url, kind, 1, 60), await consume(url, kind, 1000, BACKLOG)
        print(f"| `{kind}` | {single:,.0f} | {batched:,.0f} |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("delay_ms", type=float, help="the round-trip time of each link")
    with cluster(parser.parse_args().delay_ms) as url:
        asyncio.run(measure(url))


if __name__ == "__main__":
    main()
