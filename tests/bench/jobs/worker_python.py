"""Does a job with the Python client."""

import itertools
import threading
from typing import Any

from worker import job, serve

import annal

store = annal.connect(job.url)
query = annal.Query(tuple(getattr(job, "query", ())))
numbers, handled, has_all = itertools.count(), itertools.count(1), threading.Event()


def read() -> int:
    return sum(event.data is not None for event in store.read(query))


def last() -> int:
    return sum(event.data is not None for event in store.read(query, backward=True, limit=1))


def count() -> int:
    return int(store.count(query) == job.expected)


def append() -> int:
    stream = f"{job.category}-{next(numbers)}"
    store.append([annal.new(stream, "Sold", job.data) for _ in range(job.batch)], expect=0)
    return job.batch


def sale(total: int) -> annal.NewEvent:
    return annal.new(f"{job.category}-0", "Sold", job.data | {"total": total}, tags=job.category)


def decide() -> int:
    store.decide(query, lambda events: sale(sum(event.data["amount"] for event in events)))
    return 1


def update() -> int:
    def fold(total: int, event: annal.Event) -> int:
        return total + event.data["amount"]

    store.update(f"{job.category}-0", fold, sale, 0, snapshot_every=100, snapshot_type="total")
    return 1


def handle(event: annal.Event) -> annal.NewEvent | None:
    if next(handled) == job.events:
        has_all.set()
    return annal.new(f"Out{event.stream}", "Done", {"of": event.position}) if job.output else None


class Totals(annal.SqliteModel):
    schema = "CREATE TABLE IF NOT EXISTS totals (stream TEXT PRIMARY KEY, n INTEGER)"
    tables = ("totals",)
    on_removal = "replay"

    def apply(self, tx: Any, event: annal.Event) -> None:
        tx.execute("INSERT INTO totals VALUES (?, 1) ON CONFLICT DO UPDATE SET n = n + 1", (event.stream,))
        handle(event)


def consume() -> int:
    if job.consumer == "model":
        store.read_model(job.category, query, Totals(f"{job.directory}/{job.category}.db"))
    elif job.consumer == "timers":
        store.on_timer(job.category, concurrency=4, batch=job.batch)(handle)
    elif job.consumer == "group":
        store.group(job.category, query, concurrency=4)(handle)
    else:
        store.process(job.category, query, batch=job.batch)(handle)
    threading.Thread(target=store.run, daemon=True).start()
    has_all.wait()
    return job.events


store.head()
serve({kind.__name__: kind for kind in (read, last, count, append, decide, update, consume)})
