"""Requests to every HTTP route, and the metrics. make_release.py records the release's responses, and the tests send
the same requests to this build. They run after the cases of cases.py, on the same cluster."""

from __future__ import annotations

import http.client
import json
import re
from contextlib import closing
from typing import Any

from shape import shape

EVENTS = [{"type": "T", "data": {"n": 1}, "tags": ["a"]}, {"type": "T", "data_base64": "/w=="}]
# (HTTP method, target, JSON body)
REQUESTS: list[tuple[str, str, Any]] = [
    ("GET", "/livez", None),
    ("HEAD", "/livez", None),
    ("GET", "/readyz", None),
    ("GET", "/readyz?write", None),
    ("GET", "/readyz?unknown", None),
    ("GET", "/metrics", None),
    ("GET", "/", None),
    ("GET", "/page.js", None),
    ("GET", "/page.css", None),
    ("GET", "/page.svg", None),
    ("GET", "/nothing", None),
    ("GET", "/v1/append", None),
    ("OPTIONS", "/v1/append", None),
    ("POST", "/login", {"token": "t"}),
    ("POST", "/v1/hello", None),
    ("POST", "/v1/append", {"stream": "Http-1", "events": EVENTS, "expected_version": "no_stream"}),
    ("POST", "/v1/append", {"stream": "Http-1", "events": EVENTS, "expected_version": "no_stream"}),
    ("POST", "/v1/append", {"stream": "Http-1"}),
    ("POST", "/v1/read_stream", {"stream": "Http-1"}),
    ("POST", "/v1/read_stream", {"stream": "Nobody-1"}),
    ("POST", "/v1/read_all", {"query": [{"streams": ["Http-1"]}], "limit": 1}),
    ("POST", "/v1/snapshot_put", {"stream": "Http-1", "version": 1, "data": {"n": 1}}),
    ("POST", "/v1/load", {"stream": "Http-1"}),
    ("GET", "/v1/subscribe?stream=Http-1", None),
    ("GET", "/v1/subscribe?unknown=1", None),
    ("POST", "/v1/erase", {"stream": "Http-1", "versions": [1], "replacement": {"n": None}}),
    ("POST", "/v1/stream_tombstone", {"stream": "Http-1"}),
    ("POST", "/v1/append", {"stream": "Http-1", "events": EVENTS}),
    ("POST", "/v1/no_such_method", None),
]


def prepare(cluster: Any, directory: str) -> str:
    """Returns the leader's address, after a backup on it: some metrics exist only then."""
    cluster.wait_writable()
    leader = cluster.leader()
    leader.call("backup", {"path": f"{directory}/metrics.annal", "timeout_ms": 30000}, 40)
    return str(leader.address)


def first_event(response: http.client.HTTPResponse) -> dict[str, Any]:
    """Returns the fields of the first server-sent event that carries a stored event."""
    fields: dict[str, str] = {}
    for line in response:
        name, _, value = line.decode().rstrip("\n").partition(": ")
        if line.strip():
            fields[name] = value
        elif "id" in fields and "data" in fields:
            return {**fields, "data": json.loads(fields["data"])}
        else:
            fields = {}
    raise AssertionError("the event stream ended without an event")


def ask(address: str, method: str, target: str, body: Any) -> dict[str, Any]:
    """Returns the status, the media type and the shape of a JSON body."""
    with closing(http.client.HTTPConnection(address, timeout=30)) as connection:
        connection.request(method, target, None if body is None else json.dumps(body))
        response = connection.getresponse()
        media_type = response.getheader("Content-Type", "").split(";")[0]
        readers = {"application/json": json.load, "text/event-stream": first_event}
        content = readers[media_type](response) if media_type in readers else None
        return {"status": response.status, "type": media_type, "body": shape(content)}


def metrics_of(address: str) -> set[str]:
    """Returns "NAME TYPE" for each metric, and "NAME{LABEL}" for each of its labels."""
    with closing(http.client.HTTPConnection(address, timeout=30)) as connection:
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
    found = set(re.findall(r"^# TYPE (.*)", text, re.MULTILINE))
    for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.MULTILINE):
        found |= {f"{name}{{{label}}}" for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels)}
    return found
