"""The heavy loads. Each runs in its own process, prepares itself, calls job.begin(), and works until it is killed."""

import asyncio
import contextlib
import itertools
import os
import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from importlib import import_module
from typing import Any

import idle_subscribers

import annal

annal_rpc, grpc_client, http_client, kurrent_case = map(
    import_module, ("annal_rpc", "grpc_client", "http_client", "kurrent_case")
)
Params = dict[str, Any]
PASSWORD = "the password of the batch user"
SLOW_QUERY = {"query": [{"stream_prefix": "tenant7/Credit"}]}
LARGE_BYTES = 4_190_000


@dataclass
class Job:
    leader: Any
    token: str
    url: str
    begin: Callable[[], None]
    done: Any  # a shared counter of successful operations

    def count(self, operations: int = 1) -> None:
        self.done.value += operations

    def connect(self, **credentials: str) -> Any:
        connection = annal_rpc.Connection(self.leader.address, certificate=self.leader.cluster.key)
        connection.call("hello", credentials or {"token": self.token})
        return connection

    def channel(self) -> Any:
        grpc_client.message_type("ReadReq")  # loads the schema, which is not thread-safe
        return grpc_client.Channel.to(self.leader, authorization=f"Bearer {self.token}")

    def repeat(self, steps: Iterable[Callable[[], object]]) -> None:
        """Repeats each step on a thread of its own. The cluster may reject any of them."""

        def work(step: Callable[[], object]) -> None:
            while True:
                with contextlib.suppress(annal_rpc.RpcError, grpc_client.GrpcError, annal.AnnalError):
                    step()
                    self.count()

        threads = [threading.Thread(target=work, args=(step,)) for step in steps]
        self.begin()
        for thread in threads:
            thread.start()
        threads[0].join()


def batch(stream: str, count: int, size: int) -> Params:
    return {"stream": stream, "events": [{"type": "Imported", "data": os.urandom(size)} for _ in range(count)]}


def pipeline(connections: int, depth: int, method: str, params: Callable[[], Params], job: Job) -> None:
    """Keeps `depth` requests in flight on each connection."""

    def step(connection: Any, pending: list[Any]) -> None:
        pending += [connection.begin(method, params()) for _ in range(depth - len(pending))]
        pending.pop(0).wait()

    job.repeat(partial(step, job.connect(), []) for _ in range(connections))


def gather(count: int, condition: Callable[[str], Any], job: Job) -> None:
    """Starts many appends at once through the Python client."""

    async def append(store: annal.AsyncClient, tenant: str) -> None:
        with contextlib.suppress(annal.AnnalError):
            await store.append(annal.new(f"{tenant}Account-1", "Opened"), condition=condition(tenant))
            job.count()

    async def run() -> None:
        async with annal.AsyncClient(job.url) as store:
            job.begin()
            await asyncio.gather(*(append(store, f"{uuid.uuid4().hex}/") for _ in range(count)))

    asyncio.run(run())


def fan_out(subscribers: int, they_read: bool, count: int, size: int, job: Job) -> None:
    """Publishes one append. Subscribers that do not read use all three protocols."""

    def drain(connection: socket.socket) -> None:
        left = count * size
        while left > 0 and (piece := connection.recv(1 << 20)):
            left -= len(piece)
        job.count(left <= 0)

    stream, writer = f"Catalog-{uuid.uuid4().hex}", job.connect()
    protocols = itertools.cycle(idle_subscribers.PROTOCOLS[: 1 if they_read else None])
    connections = [next(protocols)(job.leader, stream, job.token) for _ in range(subscribers)]
    for connection in connections if they_read else ():
        threading.Thread(target=drain, args=(connection,)).start()
    job.begin()
    writer.append(batch(stream, count, size))
    job.count(not they_read)
    time.sleep(3600)


def grpc_read(channel: Any, **options: Any) -> Any:
    call = channel.call(grpc_client.STREAMS + "Read", "ReadReq", "ReadResp")
    call.send({"options": {**kurrent_case.read_options(None, "start"), **options}}, last=True)
    return call


def grpc_replay(job: Job) -> None:
    def read(channel: Any, **options: Any) -> None:
        list(grpc_read(channel, count=1000, **options))

    plain = [partial(read, job.channel()) for _ in range(8)]
    job.repeat(plain + [partial(read, job.channel(), filter={"event_type": {"regex": "Re.*ed$"}}) for _ in range(32)])


def grpc_filters(job: Job) -> None:
    channel, at_end = job.channel(), kurrent_case.read_options(None, "end")
    for number in range(200):
        grpc_read(channel, **at_end, subscription={}, filter={"event_type": {"regex": f"Re.*{number}$"}}).receive()
    pipeline(1, 1, "append", partial(batch, "Import-2", 500, 100), job)


def grpc_large_events(job: Job) -> None:
    def append(channel: Any) -> None:
        call = channel.call(grpc_client.STREAMS + "Append", "AppendReq", "AppendResp")
        call.send({"options": kurrent_case.write_options("Large-2")})
        event = kurrent_case.proposed(os.urandom(LARGE_BYTES), "Imported", str(uuid.uuid4()), kurrent_case.BINARY)
        call.send({"proposed_message": event}, last=True)
        call.result()

    job.repeat(partial(append, job.channel()) for _ in range(4))


def http_replay(job: Job) -> None:
    job.repeat(partial(http_client.Http(job.leader, job.token).call, "read_all") for _ in range(64))


def connection_per_request(job: Job) -> None:
    def with_password() -> None:
        with job.connect(user="batch", password=PASSWORD) as connection:
            connection.call("read_all", {"limit": 1})

    def over_http() -> None:
        with contextlib.closing(http_client.Http(job.leader, job.token)) as connection:
            connection.call("read_all", {"limit": 1})

    job.repeat([with_password, over_http] * 4)


def poison_events(job: Job) -> None:
    connection = job.connect()
    connection.call("group_put", {"group": "poison", "query": [{"types": ["Paid"]}], "after": 0, "retry_ms": 1})

    def step() -> None:
        lease = {"group": "poison", "lease": uuid.uuid4().hex}
        events = connection.call("group_fetch", lease)["events"]
        failed = [{"position": event[annal_rpc.POSITION]} for event in events[:1]]
        connection.call("group_ack", {**lease, "failed": failed, "release": True})

    job.repeat([step] * 4)


def timers(job: Job) -> None:
    store, due = annal.connect(job.url + "&timeout_ms=60000"), datetime.now(UTC)
    hold = "Reminder-annal.import"  # so that all timers become due while the others are measured
    store.checkpoint_put(hold, 0)
    for first in range(0, 50_000, 2000):
        store.append(annal.set_timer(f"Reminder-{number}", due) for number in range(first, first + 2000))
    store.on_timer("Reminder", concurrency=4, batch=100)(lambda _: job.count())
    job.begin()
    store.checkpoint_delete(hold)
    store.run()


def erase(event_type: str, options: Params, job: Job) -> None:
    connection = job.connect()
    request = {"query": [{"types": [event_type]}], "until": 70_000, "timeout_ms": 60_000, **options}
    job.begin()
    job.count(connection.call("erase", request, 60)["events"])


# Loads that search the log come first, while it is still short enough for a condition to scan.
LOADS: dict[str, Callable[[Job], None]] = {
    "none": lambda job: job.begin(),
    "prefix-conditions": partial(gather, 4000, lambda tenant: annal.query(stream_prefix=tenant)),
    "tag-conditions": partial(gather, 2000, lambda _: annal.query(types=["Paid"], tags=["region:eu"])),
    "slow-reads": partial(pipeline, 8, 24, "read_all", SLOW_QUERY.copy),
    "slow-counts": partial(pipeline, 8, 100, "count", SLOW_QUERY.copy),
    "replay": partial(pipeline, 12, 1, "read_all", {"limit": 10_000}.copy),
    "grpc-replay": grpc_replay,
    "http-replay": http_replay,
    "connection-per-request": connection_per_request,
    "poison-events": poison_events,
    "fan-out-batch": partial(fan_out, 100, True, 4000, 1024),
    "fan-out-large": partial(fan_out, 100, True, 1, LARGE_BYTES),
    "idle-subscribers": partial(fan_out, 300, False, 1, LARGE_BYTES),
    "mask": partial(erase, "Issued", {"fields": ["mask"], "replacement": b'{"data.name": "x"}'}),
    "erasure": partial(erase, "Paid", {}),
    "timers": timers,
    "grpc-filters": grpc_filters,
    "gather": partial(gather, 10_000, lambda _: None),
    "one-stream": partial(pipeline, 200, 1, "append", partial(batch, "Hot-1", 1, 100)),
    "import": partial(pipeline, 1, 8, "append", partial(batch, "Import-1", 1000, 200)),
    "large-events": partial(pipeline, 16, 1, "append", partial(batch, "Large-1", 1, LARGE_BYTES)),
    "grpc-large-events": grpc_large_events,
}
