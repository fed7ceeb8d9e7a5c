"""The jobs. Each runs in its own process until it is killed, and keeps a fixed number of calls in flight."""

import contextlib
import os
import threading
import time
import uuid

from annal_rpc import Connection, ConnectionLost, RpcError, event

TIMEOUT_MS = 60_000
CALLS_MAX, BYTES_MAX, CONNECTIONS_MAX = 2000, 48_000_000, 40
LARGE = os.urandom(1_000_000)


def fresh():
    return uuid.uuid4().hex + "/"


def conditional():
    tenant = fresh()
    return {"stream": tenant + "Account-1", "events": [event()], "condition": {"fail_if": [{"stream_prefix": tenant}]}}


def burst_append():
    """Its condition scans only the prepared invoices, so it costs the same however much the job appends."""
    tenant = fresh()
    condition = {"fail_if": [{"types": ["Issued"], "stream_prefix": tenant}]}
    return {"stream": tenant + "Account-1", "events": [event()], "condition": condition}


def batched():
    tenant = fresh()
    return {"writes": [{"stream": f"{tenant}Row-{number}", "events": [event()]} for number in range(500)]}


def deletion():
    return {"stream": f"tenant{(number := int.from_bytes(os.urandom(2)) % 1500) % 100}/Invoice-{number}"}


JOBS = {
    "plain": ("append", lambda: {"stream": fresh() + "Row-1", "events": [event(data=b"x" * 200)]}),
    "conditional": ("append", conditional),
    "batched": ("append", batched),
    "large": ("append", lambda: {"stream": "Large-1", "events": [event(data=LARGE)]}),
    "deletions": ("stream_delete", deletion),
    "erasures": ("erase", lambda: {"query": [{"stream_prefix": fresh()}], "until": 30_000}),
    "reads": ("read_all", lambda: {"query": [{"stream_prefix": fresh()}]}),
}
BURST = "append", burst_append
RESTART_BACKLOGS = 4  # a restart is only slow beside a backlog of several seconds


def connect(node, token):
    connection = Connection(node.address, certificate=node.cluster.key if token else None)
    connection.call("hello", {"token": token, "timeout_ms": TIMEOUT_MS} if token else {})
    return connection


def begin(connection, kind):
    method, params = kind
    return connection.begin(method, {**params(), "timeout_ms": TIMEOUT_MS})


def finish(call):
    with contextlib.suppress(RpcError):  # such as for a stream that is already deleted
        call.wait(2 * TIMEOUT_MS / 1000)


def seconds_per_call(node, token, kind):
    with connect(node, token) as connection:
        count, begun = 0, time.monotonic()
        while time.monotonic() - begun < 0.5:
            for call in [begin(connection, kind) for _ in range(16)]:
                finish(call)
            count += 16
        return (time.monotonic() - begun) / count


def run(node, token, pair, is_running):
    kind, times = JOBS[pair.job], RESTART_BACKLOGS if pair.service == "restart" else 1
    calls = int(times * pair.backlog / seconds_per_call(node, token, kind))
    calls = max(2, min(calls, BYTES_MAX // len(LARGE) if pair.job == "large" else times * CALLS_MAX))
    connections = [connect(node, token) for _ in range(min(calls, CONNECTIONS_MAX) if pair.shape == "workers" else 1)]

    def work(connection):
        with contextlib.suppress(*[ConnectionLost] * (pair.service == "restart")):
            pending = [begin(connection, kind) for _ in range(calls // len(connections))]
            while True:
                finish(pending.pop(0))
                pending.append(begin(connection, kind))

    threads = [threading.Thread(target=work, args=(connection,)) for connection in connections]
    for thread in threads:
        thread.start()
    is_running.set()
    threads[0].join()
