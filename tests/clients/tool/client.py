#!/usr/bin/env python3
"""The command `annal` for the cases: a request a line on standard input, an answer a line. See ../README.md.
It supports the operations of the cases that name it."""

import json
import os
import re
import signal
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable
from typing import Any

Request = dict[str, Any]
SHOWN = ("position", "version", "stream", "type", "data", "tags")


class Refused(Exception):
    """The command has ended with this on standard error."""


def query(items: list[dict[str, Any]]) -> str:
    """As it is typed."""
    names = {"types": "type", "tags": "tag", "categories": "category", "streams": "stream"}
    return "; ".join(" ".join(f"{names[key]}={','.join(values)}" for key, values in item.items()) for item in items)


def target(request: Request) -> list[str]:
    return [request["stream"]] if "stream" in request else ["--query", query(request["query"])]


def shown(line: dict[str, Any], marks: bool = False) -> dict[str, Any]:
    event = {name: line.get(name) for name in SHOWN}
    return {**event, "erased": line.get("erased", False)} if marks else event


def error_of(message: str) -> dict[str, Any]:
    found = re.search(r"[A-Z]+(_[A-Z]+)+|UNREACHABLE", message)
    return {"code": found and found[0], "message": message}


class Worker(threading.Thread):
    """`annal group run`. Its command passes each event to this thread, and exits with the code that it gets back."""

    def __init__(self, requests: "Requests", request: Request) -> None:
        super().__init__(daemon=True)
        self.requests, self.request = requests, request
        self.calls: list[Any] = []
        self.attempts: list[int] = []
        self.error: dict[str, Any] | None = None

    def run(self) -> None:
        request = self.request
        start = {"after": "end"} if request.get("from_end") else {}
        try:
            self.requests.group_put({**request, **start, "group": request["name"]})
        except Refused as refused:
            self.error = error_of(str(refused))
            return
        theirs, ours = os.pipe()
        script = f"cat; echo $ANNAL_ATTEMPT; read code < /dev/fd/{theirs}; exit $code"
        command = ["setpriv", "--pdeathsig", "KILL", *self.requests.command]  # this driver is ended by SIGKILL
        command += ["group", "run", request["name"], "--", "sh", "-c", script]
        pipe = subprocess.PIPE
        log = None if "faults" in request else pipe
        process = subprocess.Popen(command, stdout=pipe, stderr=log, text=True, pass_fds=[theirs])
        assert process.stdout is not None
        for line in process.stdout:
            self.attempts.append(int(process.stdout.readline()))
            os.write(ours, b"%d\n" % self.handle(json.loads(line)))
        messages = process.communicate()[1] or "see the log"
        self.error = error_of(messages.splitlines()[-1]) if process.returncode else None

    def handle(self, event: dict[str, Any]) -> int:
        request, data = self.request, event.get("data")
        self.calls.append(data)
        fault = data.get("fault") if isinstance(data, dict) else None
        if fault in request.get("faults", ()) and self.attempts[-1] <= data.get("times", sys.maxsize):
            if fault == "crash":
                os.kill(os.getpid(), signal.SIGKILL)
            if fault not in ("hang", "slow"):
                return 1
            threading.Event().wait(data["ms"] / 1000 if fault == "slow" else None)
        if data == request.get("park_at", ...):
            return os.EX_DATAERR
        if data == request.get("fail_at", ...) and self.calls.count(data) <= request.get("fail_times", sys.maxsize):
            return 1
        if "type" in request:  # a command cannot append atomically with its ack, so it relies on a derived ID
            stream = request["category"] + "-" + event["stream"].partition("-")[2]
            derived = uuid.uuid5(uuid.UUID(event["id"]), request["name"] + "/0")
            self.requests.run("append", stream, "--type", request["type"], "--data", json.dumps(data), "--id", derived)
        return 0


class Requests:
    """One method for each `do`."""

    def __init__(self, url: str) -> None:
        self.command = [os.path.join(os.environ["ANNAL_BIN_DIR"], "annal"), "--output", "ndjson", "--url", url]
        self.tail: subprocess.Popen[str] | None = None
        self.workers: dict[str, Worker] = {}

    def run(self, *words: Any, text: str = "") -> list[Any]:
        command = [self.command[0], words[0], *self.command[1:], *map(str, words[1:])]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Refused(done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def append(self, request: Request) -> Any:
        lines = [dict(event) for event in request["events"]]
        if "expect" in request:
            lines[0]["expected_version"] = request["expect"]
        condition = request.get("condition")
        options = ["--if-none", query(condition["query"])] if condition else []
        answer = self.run("append", "--batch", "-", *options, text="".join(json.dumps(line) + "\n" for line in lines))
        return answer[-1]

    def read(self, request: Request) -> Any:
        options = ["--skip-erased"] if request.get("skip_erased") else []
        return [shown(line, request.get("marks", False)) for line in self.run("read", *target(request), *options)]

    def load(self, request: Request) -> Any:
        found = self.run("load", request["stream"])[0]
        events = [shown(line, request.get("marks", False)) for line in found["events"]]
        snapshot = found["snapshot"] and found["snapshot"]["version"]
        return {"version": found["version"], "events": events, "snapshot": snapshot}

    def event(self, request: Request) -> Any:
        return shown(self.run("event", f"{request['stream']}@{request['version']}")[0])

    def info(self, request: Request) -> Any:
        found = self.run("stream", request["stream"])[0]
        return {**found, "events": found["count"], "undelete": "undelete_until" in found}

    def names(self, request: Request) -> Any:
        options = ["--deleted"] if request.get("deleted") else []
        lines = self.run(request["of"], "--prefix", request["prefix"], *options)
        return [list(line.values()) for line in lines]

    def count(self, request: Request) -> Any:
        return self.run("count", *target(request))[0]["count"]

    def snapshot(self, request: Request) -> None:
        self.run("snapshot", "put", request["stream"], request["version"], "--data", json.dumps(request["data"]))

    def end(self, request: Request) -> Any:
        options = [f"--before={request['before']}"] if "before" in request else []
        found = self.run("stream", request["how"], request["stream"], *options)[0]
        return {"version": found.get("version", found.get("first_version"))}

    def retain(self, request: Request) -> Any:
        self.run("retention", "put", request["stream"], "--max-count", request["max_count"])
        return self.run("retention", "get", request["stream"])[0]

    def erase(self, request: Request) -> Any:
        versions = ",".join(map(str, request["versions"]))
        return self.run("erase", request["stream"], "--version", versions, "--yes")[0]

    def stop_tail(self) -> None:
        if self.tail is not None:
            with self.tail:
                self.tail.kill()

    def follow(self, request: Request) -> None:
        self.stop_tail()
        options = ["--life"] if request.get("life") else []
        command = [self.command[0], "tail", *self.command[1:], *target(request), *options]
        self.tail = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def follow_problem(self, _request: Request) -> str:
        self.follow({"stream": "Any-1"})
        assert self.tail is not None and self.tail.stderr is not None
        return self.tail.stderr.readline()

    def next(self, request: Request) -> Any:
        assert self.tail is not None and self.tail.stdout is not None
        texts = [self.tail.stdout.readline() for _ in range(request["count"])]
        if not all(texts):
            raise Refused(self.tail.communicate()[1])
        return [line if "life" in line else shown(line, request.get("marks", False)) for line in map(json.loads, texts)]

    def group_put(self, request: Request) -> Any:
        names = ("after", "lease_ms", "max_attempts", "retry_ms", "max_parked", "if_revision")
        options = [f"--{name.replace('_', '-')}={request[name]}" for name in names if name in request]
        options += [f"--delay={request['delay_ms']}ms"] if "delay_ms" in request else []
        options += target(request) if "query" in request else []
        return self.run("group", "reset" if request.get("reset") else "put", request["group"], *options)[0]

    def group_get(self, request: Request) -> Any:
        return self.run("group", "get", request["group"])[0]

    def group_delete(self, request: Request) -> None:
        self.run("group", "delete", request["group"])

    def group_unpark(self, request: Request) -> Any:
        verb = "skip" if request.get("skip") else "unpark"
        return self.run("group", verb, request["group"], *request.get("positions", ["--all"]))[0]

    def group(self, request: Request) -> None:
        self.workers[request["name"]] = Worker(self, request)
        self.workers[request["name"]].start()

    def handled(self, request: Request) -> Any:
        worker = self.workers[request["name"]]
        running = worker.is_alive()
        return {"calls": worker.calls, "attempts": worker.attempts, "running": running, "error": worker.error}


def main() -> None:
    requests = Requests(sys.argv[1])
    for line in sys.stdin:
        request = json.loads(line)
        method: Callable[[Request], Any] = getattr(requests, request["do"])
        try:
            answer = {"result": method(request)}
        except Refused as refused:
            answer = {"error": error_of(str(refused))}
        print(json.dumps(answer), flush=True)
    requests.stop_tail()


if __name__ == "__main__":
    main()
