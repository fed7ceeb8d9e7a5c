"""`application.py SCENARIO URL` prints its spans as JSON lines. application.mts has the same scenarios."""

import asyncio
import json
import sys
import tempfile
import threading
from contextlib import suppress
from datetime import UTC, datetime
from uuid import UUID

from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import SpanProcessor, TracerProvider, sampling
from opentelemetry.sdk.trace.export import SimpleSpanProcessor, SpanExporter

import annal
from annal import new, query


def name_of(span):
    return span and f"{span.trace_id:032x}-{span.span_id:016x}"


class Printer(SpanExporter):
    """Fails after printing, which no call may notice."""

    def export(self, spans):
        for span in spans:
            line = {
                "name": span.name,
                "id": name_of(span.context),
                "parent": name_of(span.parent),
                "links": [name_of(link.context) for link in span.links],
                "kind": span.kind.name,
                "failed": not span.status.is_ok,
                "attributes": dict(span.attributes),
                "rest": span.to_json(),
            }
            sys.stdout.write(json.dumps(line) + "\n")
        raise OSError("the collector is down")


class BrokenSampler(sampling.ParentBased):
    def should_sample(self, parent_context, trace_id, name, *rest, **more):
        if name == "append Broken":
            raise OSError
        return super().should_sample(parent_context, trace_id, name, *rest, **more)


class Broken(SpanProcessor):
    def on_end(self, span):
        if span.instrumentation_scope.name == "annal":
            raise OSError


def request(url):
    with annal.connect(url, tracing=True) as store, tracer.start_as_current_span("request"):
        store.append(new("Order-secret", "Placed", {"card": "secret"}, "buyer:secret"))


def calls(url):
    with annal.connect(url, tracing=True) as store:
        for _ in range(2):
            store.append(new("Retry-1", "T", id=UUID(int=7)))
        for metadata in (b"\xff", [1], {"traceparent": "own"}, b'{ "n": 1.0 } '):
            store.append(new("Metadata-1", "T", metadata=metadata))
        store.append(new("Large-1", "T", bytes(4096)))
        store.append(new("Broken-1", "T"))
        store.append(new(None, "T", tags="secret-name"))
        store.append(annal.set_timer("Reminder-1", datetime(2020, 1, 1, tzinfo=UTC)))
        store.update("Cart-secret", lambda state, _: state, lambda _: new("Cart-secret", "T"), 0)
        store.decide(query(tags="seat:secret"), lambda _: new("Seat-1", "T", tags="seat:secret"))
        with suppress(annal.ConditionFailed):
            store.unique("seat:secret", new("Taken-1", "T"))
        list(store.read("Retry-1"))


def conflicts(url):
    """Another writer wins the first attempt of an update. A batched replay then returns more events than before."""
    with annal.connect(url, tracing=True) as store, annal.connect(url) as rival:

        def decision(count):
            if count == 0:
                rival.append(new("Race-1", "Ran"))
            return new("Race-1", "Ran")

        store.update("Race-1", lambda count, _: count + 1, decision, 0)
    for copies in (1, 2):
        with annal.connect(url, tracing=True) as store:
            store.process("echo", query(types="Ran"), batch=10)(
                lambda _, copies=copies: [new("Echo-1", "Echoed") for _ in range(copies)]
            )
            running = threading.Thread(target=store.run)
            running.start()
            store.checkpoint_wait("echo", 2)
            store.stop()
            running.join()
            store.checkpoint_delete("echo")


async def consume(url):
    """Runs until the input ends."""

    def ship(event):
        if event.type == "Bad":
            raise annal.Park("secret")
        return new("Parcel-1", "Shipped")

    async def bill(_):
        await store.count()
        return new("Bill-1", "Billed")

    async def remind(event):
        if event.stream == "Reminder-again" and event.version == 2:
            await store.append(annal.set_timer(event.stream, datetime(2020, 1, 2, tzinfo=UTC)))
        return new("Mail-1", "Sent")

    class Model(annal.SqliteModel):
        schema, tables, on_removal = "CREATE TABLE IF NOT EXISTS orders (stream TEXT)", ["orders"], "replay"

        def apply(self, tx, event):
            tracer.start_span("insert").end()

    with tempfile.TemporaryDirectory() as directory:
        async with annal.AsyncClient(url, tracing=True) as store:
            store.group("ship", query(categories="Order"))(ship)
            store.process("bill", query(types="Placed"), batch=10)(bill)
            store.on_timer("Reminder")(remind)
            store.read_model("orders", query(types="Placed"), Model(f"{directory}/orders.db"))
            running = asyncio.create_task(store.run())
            await asyncio.to_thread(sys.stdin.read)
            store.stop()
            await running


provider = TracerProvider(BrokenSampler(sampling.ALWAYS_ON))
provider.add_span_processor(SimpleSpanProcessor(Printer()))
provider.add_span_processor(Broken())
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("application")
context.attach(baggage.set_baggage("user", "secret"))
scenarios = {
    "request": request,
    "calls": calls,
    "conflicts": conflicts,
    "consume": lambda url: asyncio.run(consume(url)),
}
scenarios[sys.argv[1]](sys.argv[2])
