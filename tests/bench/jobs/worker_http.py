"""Does a job over HTTP."""

import http.client
import itertools
import json
import sys
from typing import Any

from worker import job, serve

connection = http.client.HTTPConnection(job.address)
query = getattr(job, "query", None) or "all"
numbers = itertools.count()


def call(method: str, params: dict[str, Any]) -> Any:
    connection.request("POST", f"/v1/{method}", json.dumps(params))
    response = connection.getresponse()
    return json.load(response) if response.status == 200 else sys.exit(response.read().decode())


def read() -> int:
    events, page = 0, {"end": False, "next": 0}
    while not page["end"]:
        page = call("read_all", {"query": query, "from": page["next"]})
        events += len(page["events"])
    return events


def last() -> int:
    return len(call("read_all", {"query": query, "direction": "backward", "limit": 1})["events"])


def count() -> int:
    return int(call("count", {"query": query})["count"] == job.expected)


def append() -> int:
    events = [{"type": "Sold", "data": job.data}] * job.batch
    call("append", {"stream": f"{job.category}-{next(numbers)}", "expected_version": 0, "events": events})
    return job.batch


def subscribe() -> int:
    connection.request("GET", "/v1/subscribe?after=0")
    lines = itertools.takewhile(lambda line: line != b"event: caught_up\n", connection.getresponse())
    return sum("version" in json.loads(line[6:]) for line in lines if line.startswith(b"data: "))


call("ping", {})
serve({kind.__name__: kind for kind in (read, last, count, append, subscribe)})
