#!/usr/bin/env python3
"""The Python client for the cases: a request a line on standard input, an answer a line. See ../README.md."""

import concurrent.futures
import json
import logging
import os
import queue
import signal
import sys
import threading
import time
from uuid import UUID

import annal


def skip_time(seconds):
    """Moves the clock that the library reads ahead."""
    if seconds:
        earlier = annal._clock.now
        annal._clock.now = lambda: earlier() + seconds


def query(items):
    made = [annal.query(**item) for item in items or [{}]]
    whole = made[0]
    for one in made[1:]:
        whole |= one
    return whole


def target(request):
    return request.get("stream") or query(request.get("query"))


def seconds(request):
    return request["timeout_ms"] / 1000 if "timeout_ms" in request else None


def some(request, *names):
    return {name: request[name] for name in names if name in request}


def new(event):
    event = dict(event)
    if "id" in event:
        event["id"] = UUID(event["id"])
    return annal.new(**event)


def shown(event, marks=False):
    names = ("position", "version", "stream", "type", "data", "tags", *(("erased",) if marks else ()))
    return {name: getattr(event, name) for name in names}


def to_wire(value):
    if isinstance(value, dict):
        return {name: to_wire(part) for name, part in value.items()}
    if isinstance(value, list):
        return [to_wire(part) for part in value]
    return bytes.fromhex(value[4:]) if isinstance(value, str) and value.startswith("hex:") else value


def from_wire(value):
    if isinstance(value, dict):
        return {name: from_wire(part) for name, part in value.items()}
    if isinstance(value, (list, tuple)):
        return [from_wire(part) for part in value]
    if isinstance(value, bytes):
        try:
            return value.decode() if len(value) != 16 else "hex:" + value.hex()
        except UnicodeDecodeError:
            return "hex:" + value.hex()
    return value


def fault_of(request, data, attempt):
    fault = data.get("fault") if isinstance(data, dict) else None
    return fault if fault in request.get("faults", ()) and attempt <= data.get("times", attempt) else None


class Consumer:
    """A handler that behaves as a `process` or `group` request says, and records its calls."""

    def __init__(self, store, request):
        self.store, self.request = store, request
        self.calls, self.erased, self.attempts, self.error = [], [], [], None
        if "faults" in request:
            logging.basicConfig()
        options = some(request, "on_error", "lease_ms", "max_attempts", "retry_ms", "concurrency", "batch")
        options |= some(request, "widen", "narrow")
        start = "end" if request.get("from_end") else "beginning"
        getattr(store, request["do"])(request["name"], query(request["query"]), start=start, **options)(self.handle)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        try:
            self.store.run(self.request["name"])
        except annal.AnnalError as error:
            self.error = {"code": error.code}
        except KeyError as error:
            self.error = {"code": "HANDLER", "position": error.args[0]}

    def handle(self, event):
        request = self.request
        self.erased.append(event.erased)
        self.attempts.append(event.attempt)
        self.calls.append(event.data)
        time.sleep(request.get("sleep_ms", 0) / 1000)
        fault = fault_of(request, event.data, event.attempt)
        if fault == "crash":
            os.kill(os.getpid(), signal.SIGKILL)
        if fault == "hang":
            threading.Event().wait()
        if fault == "slow":
            time.sleep(event.data["ms"] / 1000)
        if fault == "fail":
            raise ValueError(event.type)
        if fault == "garbage":
            return [annal.new("Garbage-1", "T"), event.type]
        if event.data == request.get("fail_at", ...):
            if self.calls.count(event.data) <= request.get("fail_times", float("inf")):
                raise KeyError(event.position)
        if event.data == request.get("park_at", ...):
            raise annal.Park("parked by the test")
        if event.data == request.get("stop_at", ...):
            self.store.stop()
        if "category" in request:
            output = annal.new(request["category"] + event.stream[len(event.category) :], request["type"], event.data)
            return annal.Output(output, expect=request["expect"]) if "expect" in request else output


class Requests:
    """One method for each `do`."""

    def __init__(self, url):
        self.store = annal.connect(url)
        self.batches = None
        self.pending = []
        self.consumers = {}
        self.started = []

    def append(self, request):
        condition = request.get("condition")
        if condition:
            condition = annal.Condition(query(condition["query"]), condition.get("after", 0))
        checkpoint = request.get("checkpoint")
        return self.store.append(
            [new(event) for event in request.get("events", [])],
            expect=request.get("expect"),
            condition=condition,
            checkpoint=annal.Checkpoint(**checkpoint) if checkpoint else None,
            ack=annal.Ack(**request["ack"]) if "ack" in request else None,
            timeout=seconds(request),
        )._asdict()

    def unique(self, request):
        return self.store.unique(request["tag"], [new(event) for event in request["events"]])._asdict()

    def add_up(self, request):
        def decision(events):
            return new(request["event"]) if len(events) < request["limit"] else None

        appended = self.store.decide(query(request["query"]), decision)
        return appended and appended._asdict()

    def decide(self, request):
        seen = []

        def decision(events):
            for other in request.get("meanwhile", []) if not seen else ():
                getattr(self, other["do"])(other)
            seen.append([{"data": event.data, "erased": event.erased} for event in events])
            skip_time(request.get("skip_ms", 0) / 1000)
            return new(request["event"]) if "event" in request else None

        def fold(state, event):
            return [*state, [event.data, event.erased]]

        def decision_on_state(state):
            return decision([annal.Event.of("T", data, erased=erased) for data, erased in state])

        options = {"partial": request.get("partial", False), "timeout": seconds(request)}
        if "stream" in request:
            options |= {name: request[name] for name in ("snapshot_every", "snapshot_type") if name in request}
            appended = self.store.update(request["stream"], fold, decision_on_state, [], **options)
        else:
            appended = self.store.decide(query(request["query"]), decision, **options)
        return {"seen": seen[-1], "calls": len(seen), "versions": appended and appended.versions}

    def read(self, request):
        names = ("after", "to", "backward", "limit", "marks", "skip_erased")
        options = {name: request[name] for name in names if name in request}
        events = self.store.read(target(request), timeout=seconds(request), **options)
        return [shown(event, request.get("marks")) for event in events]

    def load(self, request):
        marks = request.get("marks", False)
        loaded = self.store.load(request["stream"], marks=marks)
        snapshot = loaded.snapshot and loaded.snapshot.version
        events = [shown(event, marks) for event in loaded.events]
        return {"version": loaded.version, "events": events, "snapshot": snapshot}

    def event(self, request):
        return shown(self.store.event(stream=request["stream"], version=request["version"]))

    def info(self, request):
        info = self.store.stream_info(request["stream"])
        told = {name: getattr(info, name) for name in ("state", "version", "first_version", "events")}
        return {**told, "undelete": info.undelete_until_ns is not None}

    def names(self, request):
        deleted = {"deleted": True} if request.get("deleted") else {}
        return [list(one) for one in getattr(self.store, request["of"])(request["prefix"], **deleted)]

    def count(self, request):
        return self.store.count(query(request["query"]))

    def snapshot(self, request):
        self.store.snapshot_put(request["stream"], request["version"], request["data"])

    def follow(self, request):
        options = {name: request[name] for name in ("after", "life", "skip_erased") if name in request}
        self.batches = self.store.follow(target(request), **options)

    def next(self, request):
        while len(self.pending) < request["count"]:
            batch = next(self.batches)
            self.pending += [shown(event, request.get("marks")) for event in batch]
            if batch.life:
                self.pending.append({"life": batch.life.what, **batch.life._asdict()})
        taken, self.pending = self.pending[: request["count"]], self.pending[request["count"] :]
        return taken

    def follow_problem(self, request):
        problems = queue.Queue()
        logging.getLogger("annal").addFilter(lambda record: problems.put(record.getMessage()))

        def follow():
            try:
                for _ in self.store.follow():
                    pass
            except annal.AnnalError as error:
                problems.put(str(error))

        threading.Thread(target=follow, daemon=True).start()
        try:
            return problems.get(timeout=seconds(request))
        except queue.Empty:
            return None

    def process(self, request):
        self.consumers[request["name"]] = Consumer(self.store, request)

    group = process

    def group_put(self, request):
        options = some(request, "key", "after", "lease_ms", "max_attempts", "retry_ms", "max_parked")
        options |= some(request, "delay_ms", "reset", "if_revision")
        wanted = query(request["query"]) if "query" in request else None
        return {"revision": self.store.group_put(request["group"], wanted, **options)}

    def group_get(self, request):
        status = self.store.group_get(request["group"])._asdict()
        lists = {name: [one._asdict() for one in status[name]] for name in ("members", "parked_events")}
        return (
            some(status, "revision", "lease_ms", "max_attempts", "waiting", "leased", "parked", "halted")
            | lists
            | {"delay_ms": status["delay_ms"]}
        )

    def group_list(self, request):
        return [status.name for status in self.store.groups(request["prefix"])]

    def group_delete(self, request):
        self.store.group_delete(request["group"])

    def group_fetch(self, request):
        lease = self.store.group_fetch(request["group"], **some(request, "limit", "wait_ms", "member"))
        events = [
            {**shown(event, marks=True), "attempt": event.attempt, "key": key}
            for event, key in zip(lease.events, lease.keys)
        ]
        return {"lease": lease.name, "events": events}

    def group_ack(self, request):
        lease = annal.Lease(request["group"], request["lease"])
        failed = [annal.Failure(**failure) for failure in request.get("failed", ())]
        return self.store.group_ack(lease, failed=failed, **some(request, "positions", "renew", "release"))._asdict()

    def group_unpark(self, request):
        return {"count": self.store.group_unpark(request["group"], **some(request, "positions", "skip"))}

    def handled(self, request):
        consumer = self.consumers[request["name"]]
        running = consumer.thread.is_alive()
        return {"running": running, **some(vars(consumer), "calls", "erased", "attempts", "error")}

    def stop(self, _request):
        self.store.stop()
        for consumer in self.consumers.values():
            consumer.thread.join()

    def checkpoint_get(self, request):
        found = self.store.checkpoint_get(request["consumer"])
        return found and {"position": found.position, "epoch": found.epoch}

    def checkpoint_advance(self, request):
        return {"position": self.store.checkpoint_advance(request["consumer"], request["position"])}

    def checkpoint_wait(self, request):
        position = self.store.checkpoint_wait(request["consumer"], request["position"], timeout=seconds(request))
        return {"position": position}

    def end(self, request):
        end = getattr(self.store, "stream_" + request["how"])
        arguments = [request[name] for name in ("stream", "before") if name in request]
        options = {"expect": request["expect"]} if "expect" in request else {}
        return {"version": end(*arguments, **options)}

    def retain(self, request):
        whose = {name: request[name] for name in ("stream", "category") if name in request}
        keep = {name: request[name] for name in ("max_age_s", "max_count", "if_revision") if name in request}
        self.store.retention_put(**whose, **keep)
        found = self.store.retention_get(**whose)._asdict()
        return {"from": found.pop("source"), **found}

    def erase(self, request):
        which = some(request, "positions", "stream", "versions", "until", "dry_run", "replacement", "mask")
        which |= some(request, "allow_absent", "allow_state_loss", "allow_tag_copies")
        if "query" in request:
            which["query"] = query(request["query"])
        found = self.store.erase(**which, reason="a test")
        told = self.store.erasures(limit=1) if found.erasures else []
        hidden = all(node.hidden for node in told[0].nodes) if told else None
        return {
            "events": found.events,
            "streams": list(found.streams),
            "missing": list(found.missing),
            "hidden": hidden,
        }

    def start(self, request):
        self.started.append(concurrent.futures.ThreadPoolExecutor(1).submit(answer, self, request["request"]))

    def finish(self, _request):
        return [call.result() for call in self.started]

    def call(self, request):
        options = {name: request[name] for name in ("write", "needs") if name in request}
        params = to_wire(request["params"])
        return from_wire(self.store.call(request["method"], params, timeout=seconds(request), **options))


def answer(requests, request):
    try:
        return {"result": getattr(requests, request["do"])(request)}
    except annal.AnnalError as error:
        told = {**from_wire(error.fields), "code": error.code, "message": str(error)}
        if error.events and request["do"] != "call":
            told["events"] = [shown(event) for event in error.events]
        return {"error": {**told, "outcome_unknown": error.outcome_unknown}}


def main():
    logging.getLogger("annal").addHandler(logging.NullHandler())
    requests = Requests(sys.argv[1])
    for line in sys.stdin:
        print(json.dumps(answer(requests, json.loads(line))), flush=True)


if __name__ == "__main__":
    main()
