"""OpenTelemetry spans, and the W3C trace context in events' metadata. Only a client with `tracing` imports this.

Spans hold no stream names and no error messages, because both can contain a tag's value or a part of a payload. The
application's propagators are not used, because they would store its baggage permanently.
"""

import inspect
import json
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from . import __version__
from . import _errors as errors
from ._connection._address import split_node
from ._consumers._consumer import current
from ._consumers._outputs import Handled, encode
from ._events import Event
from ._group_types import Output
from ._signals import before_end
from ._timers import DUE

try:
    from opentelemetry import trace  # type: ignore[import-not-found, unused-ignore]
    from opentelemetry.trace.propagation import tracecontext  # type: ignore[import-not-found, unused-ignore]
except ImportError as missing:
    raise ImportError("tracing=True requires OpenTelemetry's API; run `pip install opentelemetry-api`") from missing
lazy from ._connection._calls import Observer
lazy from ._connection._node import Call
lazy from ._consumers._group import Group
lazy from ._consumers._process import Process

Request = dict[str, Any]
type Expected = Callable[[Exception], bool] | None  # whether an error is part of healthy work

EVENT_READS = ("read_stream", "read_all", "read_event", "load", "count")
CONTEXT_KEYS = ("traceparent", "tracestate")
_CATEGORY = re.compile(r"(?![0-9a-fA-F]{8}-)([A-Za-z][\w.]*)-", re.ASCII)  # but not the start of a UUID
_W3C = tracecontext.TraceContextTextMapPropagator()


class _OutputWrite(Request):
    """A write that remembers its handler's span, because it is appended later, possibly with other handlers' writes."""

    origin: trace.Span


def _category(stream: object, tags: Sequence[str] = ()) -> str | None:
    """Return the category, unless it may be an ID or a part of the tag after which the stream is named."""
    found = _CATEGORY.match(stream) if isinstance(stream, str) and stream not in tags else None
    return found[1] if found else None


def _json_object(metadata: bytes) -> dict[str, Any] | None:
    try:
        value = json.loads(metadata.decode())
    except ValueError, RecursionError:
        return None
    return value if isinstance(value, dict) else None


def _stored_span(event: Event) -> trace.Span:
    """Return the span that an event's metadata names, or an invalid one."""
    metadata = _json_object(event.metadata_bytes) or {}
    carrier = {key: metadata[key] for key in CONTEXT_KEYS if isinstance(metadata.get(key), str)}
    return trace.get_current_span(_W3C.extract(carrier))


def _carrier(span: trace.Span) -> dict[str, str]:
    carrier: dict[str, str] = {}
    _W3C.inject(carrier, trace.set_span_in_context(span))
    return carrier


def _with_context(write: Request, span: trace.Span) -> Request:
    """Return a copy whose events name the span. The existing metadata keeps its bytes."""
    members = json.dumps(_carrier(span), separators=(",", ":")).encode()[1:-1]

    def stamped(event: Request) -> Request:
        metadata = event.get("metadata", b"{}")
        known = _json_object(metadata)
        if not members or known is None or any(key in known for key in CONTEXT_KEYS):
            return event
        end = metadata.rindex(b"}")
        return {**event, "metadata": metadata[:end] + (b"," if known else b"") + members + metadata[end:]}

    return {**write, "events": [stamped(event) for event in write["events"]]}


def _flush() -> None:
    """Export the spans that the application's SDK still holds. Without an SDK, the provider has no such method."""
    getattr(trace.get_tracer_provider(), "force_flush", lambda: None)()


def _server(address: str) -> Request:
    host, port = split_node(address)
    return {"server.address": host, "server.port": port}


def _observer(span: trace.Span) -> Observer:
    def observe(call: Call) -> None:
        if call.address:
            span.set_attributes(_server(call.address))
        if call.address and call.done:
            span.set_attribute("db.response.status_code", call.error.code if call.error else "OK")

    return observe


def _is_missing_stream(error: Exception) -> bool:
    return isinstance(error, errors.StreamNotFound)


def _end(span: trace.Span, error: BaseException | None = None) -> None:
    with suppress(Exception):  # of the application's span processors
        if isinstance(error, Exception):
            span.set_attribute(
                "error.type", error.code if isinstance(error, errors.AnnalError) else type(error).__name__
            )
            span.set_status(trace.Status(trace.StatusCode.ERROR))
        span.end()


@contextmanager
def _active(span: trace.Span, expected: Expected = None) -> Iterator[None]:
    """Make the span current, and end it if the block raises an exception."""
    try:
        with trace.use_span(span, record_exception=False, set_status_on_exception=False):
            yield
    except BaseException as error:
        _end(span, None if expected and isinstance(error, Exception) and expected(error) else error)
        raise


async def _within[Result](span: trace.Span, work: Awaitable[Result], expected: Expected = None) -> Result:
    with _active(span, expected):
        result = await work
    _end(span)
    return result


class Tracing:
    def __init__(self, address: str) -> None:
        """`address` stands for the cluster in spans that have no request of their own."""
        self._tracer = trace.get_tracer("annal", __version__)
        self._server = _server(address)
        before_end.add(_flush)

    def _start(
        self,
        name: str,
        kind: trace.SpanKind,
        attributes: Request,
        parent: trace.Span | None,
        links: Sequence[trace.Span],
    ) -> trace.Span:
        parent = parent or trace.get_current_span()
        known = {key: value for key, value in {**self._server, **attributes}.items() if value is not None}
        linked = [trace.Link(one.get_span_context()) for one in links if one.get_span_context().is_valid]
        try:
            return self._tracer.start_span(name.strip(), trace.set_span_in_context(parent), kind, known, linked)
        except Exception:  # of the application's sampler or span processors
            return trace.NonRecordingSpan(parent.get_span_context())

    def _start_call(
        self,
        operation: str,
        category: str | None,
        parent: trace.Span | None = None,
        links: Sequence[trace.Span] = (),
        consumer: str | None = None,
    ) -> trace.Span:
        attributes = {
            "db.system.name": "annal",
            "db.operation.name": operation,
            "db.collection.name": category,
            "messaging.consumer.group.name": consumer,
        }
        kind = trace.SpanKind.INTERNAL if operation in ("update", "decide") else trace.SpanKind.CLIENT
        return self._start(f"{operation} {category or ''}", kind, attributes, parent, links)

    def _start_handler(self, consumer: str, event: Event) -> trace.Span:
        category, cause = _category(event.stream, event.tags), _stored_span(event)
        attributes = {
            "messaging.system.name": "annal",
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "messaging.destination.name": category,
            "messaging.consumer.group.name": consumer,
            "messaging.message.id": str(event.id),
            "annal.event.type": event.type,
            "annal.position": event.position,
        }
        parent = trace.INVALID_SPAN if event.stored_type == DUE else cause  # a timer can fire months later
        return self._start(f"process {category or ''}", trace.SpanKind.CONSUMER, attributes, parent, [cause])

    def context_of(self, event: Event) -> dict[str, str]:
        """Return the metadata that gives another event the same context."""
        return _carrier(_stored_span(event))

    def decision[Result](self, operation: str, stream: str | None, work: Awaitable[Result]) -> Awaitable[Result]:
        return _within(self._start_call(operation, _category(stream)), work)

    def read[Result](self, method: str, request: Request, send: Callable[..., Awaitable[Result]]) -> Awaitable[Result]:
        if method not in EVENT_READS:
            return send()
        expected = None if method == "read_event" else _is_missing_stream  # the caller gets an empty result
        span = self._start_call(method, _category(request.get("stream")))
        return _within(span, send(observe=_observer(span)), expected)

    def wait(self, consumer: str, position: int, wait: Callable[[Observer], Awaitable[int]]) -> Awaitable[int]:
        span = self._start_call("checkpoint_wait", None, consumer=consumer)
        span.set_attribute("annal.position", position)
        return _within(span, wait(_observer(span)))

    async def append(
        self,
        send: Callable[..., Awaitable[Any]],
        expected: Expected,
        method: str,
        request: Request,
        *rest: Any,
        **how: Any,
    ) -> Any:
        """Call send() with the other arguments. The outputs of several handlers each stay in their own trace."""
        writes = request["writes"] or ()
        origins = list(dict.fromkeys(write.origin for write in writes if isinstance(write, _OutputWrite)))
        categories = {_category(write["stream"], write["events"][0].get("tags", ())) for write in writes}
        category, is_shared = categories.pop() if len(categories) == 1 else None, len(origins) > 1
        consumer = getattr(current.get(), "name", None)
        if is_shared:
            span = self._start_call(method, category, trace.INVALID_SPAN, origins, consumer)
        else:
            span = self._start_call(method, category, origins[0] if origins else None, (), consumer)
        how["observe"] = _observer(span)
        with _active(span, expected):
            stamped = [_with_context(write, write.origin if is_shared else span) for write in writes]
            try:
                response = await send(method, {**request, "writes": stamped or None}, *rest, **how)
            except errors.TooLarge as error:
                if error.outcome_unknown:
                    raise
                response = await send(method, request, *rest, **how)  # it may fit without the context
            span.set_attributes({"annal.position": response["position"], "annal.duplicate": response["duplicate"]})
        _end(span)
        return response

    async def handle(self, consumer: Process | Group, event: Event, to_output: Callable[[Any], Output]) -> Handled:
        """Call a consumer's handler, and encode its output."""
        span = self._start_handler(consumer.name, event)
        with _active(span):
            made = await consumer._result_of(consumer.handler(event))
            handled = encode(consumer.store, consumer.name, event, to_output(made))
        _end(span)
        for index, write in enumerate(handled.writes):
            output = handled.writes[index] = _OutputWrite(write)
            output.origin = span
        return handled

    def applying(self, model: str, apply: Callable[[Any, Event], Any]) -> Callable[[Any, Event], Any]:
        """Wrap a read model's apply(), which may be asynchronous."""

        def traced(transaction: Any, event: Event) -> Any:
            span = self._start_handler(model, event)
            with _active(span):
                result = apply(transaction, event)
            if inspect.isawaitable(result):
                return _within(span, result)
            _end(span)
            return result

        return traced
