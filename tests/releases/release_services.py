"""The services. Each returns its number of faults: failed calls, missing events, and writes that were out of order."""

import asyncio
import concurrent.futures
import os
import socket
import time
from typing import NamedTuple

from annal_rpc import ConnectionLost, NoAnswer, RpcError, event
from kurrentdbclient import KurrentDBClient, NewEvent, StreamState
from kurrentdbclient.exceptions import KurrentDBClientError
from release_jobs import connect, fresh

import annal

SECONDS = 8


class Target(NamedTuple):
    leader: object
    token: str | None
    url: str
    kurrent_url: str
    scan_seconds: float  # of one of the bursts' appends, at the followers' speed and without the job


async def failed(calls):
    results = await asyncio.gather(*calls, return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException) and not isinstance(result, annal.AnnalError):
            raise result
    return sum(isinstance(result, annal.AnnalError) for result in results)


async def replace_contents(store, stream):
    """Deletes a stream and appends to it, without waiting in between. Returns whether the new event is lost."""
    if await failed([store.stream_delete(stream), store.append(annal.new(stream, "New"))]):
        return True
    return (await store.call("stream_info", {"stream": stream}, timeout=60))["state"] != "live"


async def old_streams(store, count):
    streams = [fresh() + "Summary-1" for _ in range(count)]
    await store.append([annal.new(stream, "Old") for stream in streams], timeout=60)
    return streams


async def multiplexed(target):
    async def read():
        return [one async for one in store.read(annal.query(categories=["Order"], tags=["customer:7"]))]

    async with annal.AsyncClient(target.url) as store:
        streams = await old_streams(store, SECONDS)
        calls, replacements, begun = [], [], time.monotonic()
        for number in range(50 * SECONDS):
            await asyncio.sleep(begun + number / 50 - time.monotonic())
            order = annal.new(f"Order-{number}", "Placed", {"cart": os.urandom(1000).hex()})
            calls.append(asyncio.create_task(read() if number % 10 == 0 else store.append(order)))
            if number % 50 == 0:
                replacements.append(asyncio.create_task(replace_contents(store, streams.pop())))
        return await failed(calls) + sum(await asyncio.gather(*replacements))


async def bursts(target):
    def open_tenant(tenant):
        condition = annal.query(types="Issued", stream_prefix=tenant)
        return store.append(annal.new(tenant + "Account-1", "Opened"), condition=condition)

    faults = 0
    async with annal.AsyncClient(target.url) as store:
        for seconds in 0.5, 1.0, 1.5:
            streams = await old_streams(store, 5)
            calls = [asyncio.create_task(open_tenant(fresh())) for _ in range(int(seconds / target.scan_seconds))]
            faults += sum(await asyncio.gather(*(replace_contents(store, stream) for stream in streams)))
            faults += await failed(calls)
    return faults


async def restart(target):
    """Makes ten appends per second, with a short timeout, while the leader is restarted."""
    async with annal.AsyncClient(target.url) as store:
        await store.head(timeout=60)
        calls, begun = [], time.monotonic()
        for number in range(10 * SECONDS):
            await asyncio.sleep(begun + number / 10 - time.monotonic())
            if number == 20:
                restarting = asyncio.create_task(asyncio.to_thread(target.leader.restart))
            calls.append(asyncio.create_task(store.append(annal.new(f"Order-{number}", "Placed"), timeout=2)))
        await restarting
        return await failed(calls)


def send(connection, stream, count):
    unique = [{"fail_if": [{"types": ["Placed"], "tags": [fresh()]}]} for _ in range(count)]
    return [connection.begin("append", {"stream": stream, "events": [event()], "condition": one}) for one in unique]


def send_and_close(target):
    counts = [1] * 20 + [200]
    for count in counts:
        with connect(target.leader, target.token) as connection:
            send(connection, "Closed-1", count)
    time.sleep(SECONDS)
    with connect(target.leader, target.token) as connection:
        return sum(counts) - connection.call("count", {"query": [{"streams": ["Closed-1"]}]})["count"]


def half_close(target):
    faults = 0
    with connect(target.leader, target.token) as connection:
        calls = send(connection, "Half-1", 400)
        connection.socket.shutdown(socket.SHUT_WR)
        for call in calls:
            try:
                call.wait()
            except (RpcError, ConnectionLost, NoAnswer):
                faults += 1
    return faults


def kurrent(target):
    def fails(number):
        events = [
            NewEvent("Placed", os.urandom(1_000_000 if number % 3 else 100), content_type="application/octet-stream")
        ]
        try:
            client.append_to_stream(f"Kurrent-{number}", current_version=StreamState.ANY, events=events, timeout=10)
        except KurrentDBClientError:
            return True
        return False

    with KurrentDBClient(target.kurrent_url) as client, concurrent.futures.ThreadPoolExecutor(30) as threads:
        return sum(threads.map(fails, range(30)))


SERVICES = {
    "multiplexed": lambda target: asyncio.run(multiplexed(target)),
    "bursts": lambda target: asyncio.run(bursts(target)),
    "restart": lambda target: asyncio.run(restart(target)),
    "send-and-close": send_and_close,
    "half-close": half_close,
    "kurrent": kurrent,
}
