"""Does a job with an indexed PostgreSQL table, through psycopg."""

import collections
import itertools
import json
import uuid
from typing import Any

import psycopg
from worker import job, serve

CONDITIONS = {"types": "type = ANY(%s)", "tags": "tags @> %s", "stream_prefix": "stream ^@ %s"}
COLUMNS = "stream, version, id, type, data, metadata, tags"
PAGE = 10_000

database = psycopg.connect(job.url, autocommit=True)
parts = [part for item in getattr(job, "query", ()) for part in item.items()]  # each item has one part
where = " OR ".join(CONDITIONS[name] for name, _ in parts) or "true"
values = [value for _, value in parts]
numbers = itertools.count()


def select(rest: str, *more: int) -> list[Any]:
    """The statement is not prepared, because a generic plan cannot use an index for a prefix."""
    return database.execute(
        f"SELECT position, {COLUMNS} FROM events WHERE ({where}) {rest}", [*values, *more], prepare=False
    ).fetchall()


def read() -> int:
    events = after = 0
    while True:
        page = select("AND position > %s ORDER BY position LIMIT %s", after, PAGE)
        events += len(page)
        if len(page) < PAGE:
            return events
        after = page[-1][0]


def last() -> int:
    return len(select("ORDER BY position DESC LIMIT 1"))


def count() -> int:
    return int(
        database.execute(f"SELECT count(*) FROM events WHERE {where}", values, prepare=False).fetchone()
        == (job.expected,)
    )


def insert(stream: str, versions: range, tags: list[str]) -> None:
    rows = [(stream, version, uuid.uuid4(), "Sold", json.dumps(job.data), None, tags) for version in versions]
    places = ", ".join(["(%s, %s, %s, %s, %s, %s, %s)"] * len(rows))
    database.execute(f"INSERT INTO events ({COLUMNS}) VALUES {places}", [*itertools.chain(*rows)], prepare=True)


def append() -> int:
    insert(f"{job.category}-{next(numbers)}", range(job.batch), [])
    return job.batch


def decide() -> int:
    with database.transaction():
        database.execute("SELECT pg_advisory_xact_lock(1)")
        version = len(select("ORDER BY position")) + 1
        insert(f"{job.category}-0", range(version, version + 1), [job.category])
    return 1


def copy() -> int:
    versions: collections.Counter[str] = collections.Counter()
    with (
        open(job.path, encoding="utf-8") as file,
        database.cursor().copy(f"COPY events ({COLUMNS}) FROM STDIN") as rows,
    ):
        for event in map(json.loads, file):
            versions[stream := event["stream"]] += 1
            payloads = json.dumps(event["data"]), json.dumps(event.get("metadata"))
            rows.write_row((stream, versions[stream], event["id"], event["type"], *payloads, event["tags"]))
    return versions.total()


serve({kind.__name__: kind for kind in (read, last, count, append, decide, copy)}, database.info.backend_pid)
