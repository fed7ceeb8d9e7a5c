"""The jobs, in the order in which they run. Those that change the history come last."""

import asyncio
import json
import shutil
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any, NamedTuple

from cluster import free_base_port, program
from meter import HERE, Cost, run_command
from stores import RARE_TYPE, Stores

import annal

DATA = {"amount": 42, "currency": "EUR", "customer": {"id": 7, "name": "A customer"}, "note": "x" * 60}
LIBRARIES = ("Python", "TypeScript", "Go")
EVERYWHERE = (*LIBRARIES, "CLI", "HTTP", "KurrentDB", "PostgreSQL")
FLAGS = {"types": "--type", "tags": "--tag", "stream_prefix": "--prefix"}
ROUND_TRIP_MS, LIVE_SECONDS = 20, 5
type Items = list[dict[str, Any]]


class Job(NamedTuple):
    name: str
    title: str
    interfaces: tuple[str, ...]
    run: Callable[[Stores, str], Cost]


def without(*interfaces: str) -> tuple[str, ...]:
    return tuple(one for one in EVERYWHERE if one not in interfaces)


# ---- reads ----


def everything(_: Stores) -> Items:
    return []


def of_type(name: str, _: Stores) -> Items:
    return [{"types": [name]}]


def tagged(stores: Stores) -> Items:
    return [{"tags": [stores.tag]}]


def prefixed(count: int, stores: Stores) -> Items:
    """The result is the same at every size."""
    return [{"stream_prefix": prefix} for prefix in stores.prefixes[:count]]


def read(select: Callable[[Stores], Items], repeat: int, stores: Stores, interface: str) -> Cost:
    query = select(stores)
    if interface != "CLI":
        cost = stores.work(interface, kind="read", query=query, repeat=repeat)
        return Cost(cost.units // repeat, cost.server_s / repeat, cost.client_s / repeat)
    flags = [f"{FLAGS[name]}={''.join(value)}" for item in query for name, value in item.items()]
    return stores.cli("read", *(flags or ["--all"]))


def subscribe(stores: Stores, interface: str) -> Cost:
    if interface == "CLI":
        return stores.cli("tail", "--all", "--after", "0", "--limit", str(stores.total))
    return stores.work(interface, kind="subscribe")


def ask(kind: str, select: Callable[[Stores], Items], stores: Stores, interface: str) -> Cost:
    query = select(stores)
    expected = stores.store.count(annal.Query(tuple(query)))
    return stores.work(interface, kind=kind, query=query, expected=expected, repeat=20)


# ---- writes ----


def append(batch: int, appends: int, stores: Stores, interface: str) -> Cost:
    job = {"category": stores.new_category(), "data": DATA, "batch": batch}
    return stores.work(interface, kind="append", repeat=appends * stores.size, **job)


def decide(kind: str, repeat: int, stores: Stores, interface: str) -> Cost:
    category, events = stores.new_category(), 2000 * stores.size
    if interface == "PostgreSQL":
        rows = [(f"{category}-0", number + 1, uuid.uuid4(), json.dumps(DATA), [category]) for number in range(events)]
        insert = "INSERT INTO events (stream, version, id, type, data, tags) VALUES (%s, %s, %s, 'Sold', %s, %s)"
        with stores.database.transaction():
            stores.database.cursor().executemany(insert, rows)
        stores.database.execute("VACUUM ANALYZE events")
    else:
        stores.append(annal.new(f"{category}-0", "Sold", DATA, tags=category) for _ in range(events))
    return stores.work(interface, kind=kind, category=category, query=[{"tags": [category]}], data=DATA, repeat=repeat)


# ---- consumers ----


def consumer_job(category: str, consumer: str, events: int, batch: int = 1, output: bool = False) -> dict[str, Any]:
    job = {"kind": "consume", "category": category, "query": [{"categories": [category]}]}
    return job | {"consumer": consumer, "events": events, "batch": batch, "output": output}


def drain(consumer: str, events: int, stores: Stores, interface: str, **options: Any) -> Cost:
    category, events = stores.new_category(), events * stores.size
    stores.append(annal.new(f"{category}-{number % 1000}", "Sold", DATA) for number in range(events))
    return stores.work(interface, **consumer_job(category, consumer, events, **options))


def fire(stores: Stores, interface: str) -> Cost:
    category, timers, due = stores.new_category(), 2000 * stores.size, datetime.now(UTC)

    def set_all() -> None:
        stores.append(annal.set_timer(f"{category}-{number}", due) for number in range(timers))

    return stores.work(interface, set_all, **consumer_job(category, "timers", timers, batch=100))._replace(lag_s=0)


async def append_steadily(url: str, category: str, rate: int) -> None:
    """Starts each append on time, whether or not the earlier ones have finished."""
    async with annal.AsyncClient(url) as store, asyncio.TaskGroup() as appends:
        begun = time.monotonic()
        for number in range(rate * LIVE_SECONDS):
            await asyncio.sleep(max(0, begun + number / rate - time.monotonic()))
            appends.create_task(store.append(annal.new(f"{category}-{number % 1000}", "Sold", DATA)))


def follow(consumer: str, stores: Stores, interface: str) -> Cost:
    category, rate, port = stores.new_category(), 500 * stores.size, free_base_port()
    route = f"{port}:{stores.node.address.rpartition(':')[2]}"
    with subprocess.Popen([sys.executable, HERE.parent / "relay.py", str(ROUND_TRIP_MS), route]) as relay:
        try:
            while relay.poll() is None and not accepts(port):
                time.sleep(0.05)
            job = consumer_job(category, consumer, rate * LIVE_SECONDS) | {
                "url": f"annal://127.0.0.1:{port}?follow=off"
            }
            return stores.work(interface, lambda: asyncio.run(append_steadily(stores.url, category, rate)), **job)
        finally:
            relay.terminate()


def accepts(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


# ---- operations ----


def save(command: str, stores: Stores, _: str) -> Cost:
    path = stores.directory / command
    cost = stores.cli(command, str(path), units=stores.store.count(annal.Query(())))
    path.unlink()
    return cost


def restore(stores: Stores, _: str) -> Cost:
    backup, data = stores.directory / "full.annal", stores.directory / "restored"
    events = stores.store.count(annal.Query(()))
    stores.cli("backup", str(backup))
    cost = run_command([program("annald"), "restore", str(backup), "--data", str(data)], stores.node.pid(), events)
    backup.unlink()
    shutil.rmtree(data)
    return Cost(events, cost.client_s, 0)


def list_after_deletions(stores: Stores, _: str) -> Cost:
    category, deleted = stores.new_category(), 3000 * stores.size
    stores.append(annal.new(f"{category}-{number:07}", "Sold") for number in range(deleted + 50))
    with stores.node.connect() as connection:
        for number in range(deleted):
            connection.call("stream_delete", {"stream": f"{category}-{number:07}"})
    return stores.cli("streams", "--prefix", f"{category}-", units=1)


def add_tags(stores: Stores, _: str) -> Cost:
    rules = stores.directory / "rules.json"
    rules.write_text(json.dumps([{"types": ["FileDeleted"], "field": "data.commit", "prefix": "commit:"}]))
    return stores.cli("tag", "add", str(rules), "--yes", units=stores.store.count(annal.query(types="FileDeleted")))


def erase(stores: Stores, _: str) -> Cost:
    return stores.cli("erase", "--tag", stores.tag, "--yes", units=stores.store.count(annal.query(tags=stores.tag)))


QUERIED = without("CLI", "KurrentDB")
JOBS = [
    Job("import", "Import, per event", ("CLI", "PostgreSQL"), lambda stores, interface: stores.imports[interface]),
    Job("read-all", "Read everything, per event", without("KurrentDB"), partial(read, everything, 1)),
    Job("read-type", "Read a common type", EVERYWHERE, partial(read, partial(of_type, "FileDeleted"), 1)),
    Job("read-rare", "Read a type with ten events", EVERYWHERE, partial(read, partial(of_type, RARE_TYPE), 20)),
    Job("read-tag", "Read a tag", without("KurrentDB"), partial(read, tagged, 5)),
    Job("read-prefixes", "Read two stream prefixes", EVERYWHERE, partial(read, partial(prefixed, 2), 5)),
    Job("subscribe", "Catch up in a subscription", ("CLI", "HTTP"), subscribe),
    Job("count-prefix", "Count a stream prefix, per call", QUERIED, partial(ask, "count", partial(prefixed, 1))),
    Job("last-prefix", "Last event of an old prefix, per call", QUERIED, partial(ask, "last", partial(prefixed, 1))),
    Job("last-tag", "Last event of a tag, per call", QUERIED, partial(ask, "last", tagged)),
    Job("export", "Export, per event", ("CLI",), partial(save, "export")),
    Job("backup", "Backup, per event", ("CLI",), partial(save, "backup")),
    Job("restore", "Restore, per event", ("CLI",), restore),
    Job("append-single", "Append single events", without("CLI"), partial(append, 1, 200)),
    Job("append-batch", "Append 100 events, per event", without("CLI"), partial(append, 100, 20)),
    Job("decide", "`decide` on 20,000 events, per call", (*LIBRARIES, "PostgreSQL"), partial(decide, "decide", 10)),
    Job("update", "`update` with snapshots, per call", LIBRARIES, partial(decide, "update", 1000)),
    Job("process", "`process` with outputs, per event", LIBRARIES, partial(drain, "process", 200, output=True)),
    Job(
        "process-batch",
        "The same, with `batch`",
        LIBRARIES[:2],
        partial(drain, "process", 3000, output=True, batch=1000),
    ),
    Job("group", "Group, per event", LIBRARIES, partial(drain, "group", 2000)),
    Job("timers", "Set, fire and handle a timer, with `batch`", LIBRARIES[:2], fire),
    Job("rebuild", "Rebuild a SQLite model, per event", LIBRARIES[:2], partial(drain, "model", 5000)),
    Job("live-process", "Append, and follow in a `process`", LIBRARIES, partial(follow, "process")),
    Job("live-model", "Append, and follow in a SQLite model", LIBRARIES[:2], partial(follow, "model")),
    Job("streams", "List 50 streams behind deleted ones, per call", ("CLI",), list_after_deletions),
    Job("tag-add", "`annal tag add`, per tagged event", ("CLI",), add_tags),
    Job("erase", "Erase a tag, per event", ("CLI",), erase),
]
