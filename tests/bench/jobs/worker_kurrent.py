"""Does a job with KurrentDB's Python client."""

import itertools
import json

from kurrentdbclient import KurrentDBClient, NewEvent, StreamState
from worker import job, serve

client = KurrentDBClient(f"kurrentdb://{job.address}?tls=false")
numbers = itertools.count()


def read() -> int:
    types = [f"^{name}$" for item in job.query for name in item.get("types", ())]
    if prefixes := [item["stream_prefix"] for item in job.query if "stream_prefix" in item]:
        events = client.read_all(filter_include=prefixes, filter_by_stream_name=True, filter_by_prefix=True)
    else:
        events = client.read_all(filter_include=types)
    return sum(json.loads(event.data) is not None for event in events)


def append() -> int:
    events = [NewEvent("Sold", json.dumps(job.data).encode()) for _ in range(job.batch)]
    client.append_to_stream(f"{job.category}-{next(numbers)}", events=events, current_version=StreamState.NO_STREAM)
    return job.batch


client.get_commit_position()
serve({kind.__name__: kind for kind in (read, append)})
