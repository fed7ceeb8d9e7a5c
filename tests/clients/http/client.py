#!/usr/bin/env python3
"""HTTP for the cases: a request a line on standard input, an answer a line. See ../README.md. It supports the
operations of the cases that name it."""

import http.client
import json
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import urlencode

from http_client import HttpConnection

Request = dict[str, Any]
VERSION = int(os.environ["HTTP_VERSION"])
SHOWN = ("position", "version", "stream", "type", "data", "tags")


class Refused(Exception):
    def __init__(self, fields: dict[str, Any]) -> None:
        super().__init__(fields["message"])
        self.fields = fields


def target(request: Request) -> tuple[str, Request]:
    """The method that reads, and what."""
    if "stream" in request:
        return "read_stream", {"stream": request["stream"]}
    return "read_all", {"query": request["query"]}


def events_of(page: dict[str, Any], marks: bool) -> list[dict[str, Any]]:
    events = [{name: event.get(name) for name in SHOWN} for event in page["events"]]
    for event in events if marks else ():
        event["erased"] = event["position"] in page["erased"]
    return events


class Requests:
    """One method for each `do`."""

    def __init__(self, url: str) -> None:
        self.address = url.removeprefix("annal://").split("?")[0]
        self.connection = HttpConnection(self.address, version=VERSION)
        self.events: Iterator[dict[str, Any]] = iter(())

    def call(self, method: str, **params: Any) -> Any:
        self.connection.request("POST", f"/v1/{method}", json.dumps(params))
        answer = self.connection.getresponse()
        told = json.loads(answer.read())
        if answer.status != 200:
            raise Refused(told)
        return told

    def append(self, request: Request) -> Any:
        writes: list[dict[str, Any]] = []
        for event in request["events"]:
            fields = dict(event)
            stream = fields.pop("stream")
            if not writes or writes[-1]["stream"] != stream:
                writes.append({"stream": stream, "events": []})
            writes[-1]["events"].append(fields)
        if "expect" in request:
            writes[0]["expected_version"] = request["expect"]
        params: dict[str, Any] = {"writes": writes}
        if "condition" in request:
            params["condition"] = {"fail_if": request["condition"]["query"], "after": 0}
        return self.call("append", **params)

    def read(self, request: Request) -> Any:
        method, params = target(request)
        marks = request.get("marks", False)
        if request.get("skip_erased"):
            params["erased"] = "skip"
        return events_of(self.call(method, **params, marks=marks), marks)

    def load(self, request: Request) -> Any:
        marks = request.get("marks", False)
        page = self.call("load", stream=request["stream"], marks=marks)
        snapshot = page["snapshot"] and page["snapshot"]["version"]
        return {"version": page["version"], "events": events_of(page, marks), "snapshot": snapshot}

    def event(self, request: Request) -> Any:
        return self.call("read_event", stream=request["stream"], version=request["version"])["event"]

    def info(self, request: Request) -> Any:
        found = self.call("stream_info", stream=request["stream"])
        return {**found, "events": found["count"], "undelete": "undelete_until" in found}

    def names(self, request: Request) -> Any:
        method = {"streams": "stream_list", "categories": "category_list", "types": "type_list"}[request["of"]]
        deleted = {"deleted": True} if request.get("deleted") else {}
        return self.call(method, prefix=request["prefix"], **deleted)[request["of"]]

    def count(self, request: Request) -> Any:
        return self.call("count", query=request["query"])["count"]

    def snapshot(self, request: Request) -> None:
        self.call("snapshot_put", **{name: request[name] for name in ("stream", "version", "data")})

    def end(self, request: Request) -> Any:
        before = {"before": request["before"]} if "before" in request else {}
        found = self.call(f"stream_{request['how']}", stream=request["stream"], **before)
        return {"version": found.get("version", found.get("first_version"))}

    def retain(self, request: Request) -> Any:
        self.call("retention_put", stream=request["stream"], max_count=request["max_count"])
        return self.call("retention_get", stream=request["stream"])

    def erase(self, request: Request) -> Any:
        found = self.call("erase", stream=request["stream"], versions=request["versions"])
        nodes = self.call("erasure_status", erasure=found["erasure"])["erasures"][0]["nodes"]
        return {**found, "hidden": all(node["hidden"] for node in nodes)}

    def follow(self, request: Request) -> None:
        params = {"query": json.dumps(request["query"])} if "query" in request else {"stream": request["stream"]}
        params.update({name: "true" for name in ("life", "marks") if request.get(name)})
        connection = HttpConnection(self.address, version=VERSION)
        connection.request("GET", f"/v1/subscribe?{urlencode(params)}")
        self.events = self.received(connection.getresponse())

    def received(self, answer: http.client.HTTPResponse) -> Iterator[dict[str, Any]]:
        kind = ""
        while True:
            line = answer.readline().decode().rstrip("\n")
            if line.startswith("event: "):
                kind = line.removeprefix("event: ")
            elif line.startswith("data: "):
                told = json.loads(line.removeprefix("data: "))
                if kind == "life":
                    life = told["life"]
                    number = life.get("version", life.get("before", life.get("erasure")))
                    yield {"life": life["what"], "stream": life.get("stream", ""), "version": number}
                elif kind == "":
                    yield {"erased": told.get("erased", False), **{name: told.get(name) for name in SHOWN}}
            elif not line:
                kind = ""

    def next(self, request: Request) -> Any:
        return [next(self.events) for _ in range(request["count"])]


def main() -> None:
    requests = Requests(sys.argv[1])
    for line in sys.stdin:
        request = json.loads(line)
        method: Callable[[Request], Any] = getattr(requests, request["do"])
        try:
            answer = {"result": method(request)}
        except Refused as refused:
            answer = {"error": refused.fields}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
