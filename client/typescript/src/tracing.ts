/**
 * OpenTelemetry spans, and the W3C trace context in events' metadata. The application passes in the API package, so
 * neither a bundler nor the type checker looks for it.
 *
 * Spans hold no stream names and no error messages, because both can contain a tag's value or a part of a payload. The
 * application's propagators are not used, because they would store its baggage permanently.
 */

import type { Encoded, Sender, Write } from "./append.js";
import { splitNode } from "./connection/address.js";
import type { Observer } from "./connection/node.js";
import type { Answer, Params } from "./connection/requests.js";
import { AnnalError, StreamNotFound, TooLarge } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { isRecord } from "./options.js";
import { parseJson } from "./payload.js";
import { beforeEnd } from "./signals.js";
import { DUE } from "./timers.js";

interface SpanContext {
  traceId: string;
  spanId: string;
  traceFlags: number;
  traceState?: { serialize(): string } | undefined;
  isRemote?: boolean;
}

interface Span {
  spanContext(): SpanContext;
  setAttributes(attributes: object): unknown;
  setStatus(status: { code: number }): unknown;
  end(): void;
}

/** The parts of `import * as opentelemetry from "@opentelemetry/api"` that the client uses. */
export interface OpenTelemetry {
  context: { active(): unknown; with<Result>(context: unknown, work: () => Result): Result };
  trace: {
    getTracer(name: string): { startSpan(name: string, options?: object, context?: unknown): Span };
    getTracerProvider?(): object;
    getSpanContext(context: unknown): SpanContext | undefined;
    setSpan(context: unknown, span: Span): unknown;
    wrapSpanContext(context: SpanContext): Span;
  };
  createTraceState(text?: string): { serialize(): string };
}

const KIND = { internal: 0, client: 2, consumer: 4 };
const STATUS_ERROR = 2;
const NO_SPAN: SpanContext = { traceId: "0".repeat(32), spanId: "0".repeat(16), traceFlags: 0 };
const EVENT_READS = ["read_stream", "read_all", "read_event", "load", "count"];
const CATEGORY = /^(?![0-9a-fA-F]{8}-)([A-Za-z][\w.]*)-/; // but not the start of a UUID
const TRACEPARENT = /^(?!ff)([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

const isValid = ({ traceId, spanId }: SpanContext) => traceId !== NO_SPAN.traceId && spanId !== NO_SPAN.spanId;

/** Returns the category, unless it may be an ID or a part of the tag after which the stream is named. */
function categoryOf(stream: unknown, tags: readonly string[] = []): string | undefined {
  return typeof stream === "string" && !tags.includes(stream) ? CATEGORY.exec(stream)?.[1] : undefined;
}

function carrierOf(span: SpanContext): object {
  if (!isValid(span)) return {};
  const traceparent = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, "0")}`;
  return { traceparent, tracestate: span.traceState?.serialize() || undefined };
}

/** Returns a copy whose events name the span. The existing metadata keeps its bytes. */
function withContext(write: Write, span: SpanContext): Write {
  const members = JSON.stringify(carrierOf(span)).slice(1, -1);
  const events = write.events.map((event) => {
    const metadata = event.metadata ?? Buffer.from("{}");
    const known = parseJson(metadata);
    if (!members || !isRecord(known) || "traceparent" in known || "tracestate" in known) return event;
    const end = metadata.lastIndexOf("}".charCodeAt(0));
    const added = Buffer.from(Object.keys(known).length > 0 ? `,${members}` : members);
    return { ...event, metadata: Buffer.concat([metadata.subarray(0, end), added, metadata.subarray(end)]) };
  });
  return { ...write, events };
}

function serverOf(address: string): object {
  const [host, port] = splitNode(address);
  return { "server.address": host, "server.port": port };
}

function observerOf(span: Span): Observer {
  return ({ address, done, error }) => {
    if (address) span.setAttributes(serverOf(address));
    if (address && done) span.setAttributes({ "db.response.status_code": error?.code ?? "OK" });
  };
}

/** Exports the spans that the application's SDK still holds. Without an SDK, the provider has no such method. */
function flush(api: OpenTelemetry): unknown {
  const proxy: { getDelegate?(): { forceFlush?(): unknown } } | undefined = api.trace.getTracerProvider?.();
  return proxy?.getDelegate?.().forceFlush?.();
}

export class Tracing {
  /** The handler's span for each of its writes, which are appended later, possibly with other handlers' writes. */
  private readonly origins = new WeakMap<Write, SpanContext>();
  private readonly server: object;

  /** `address` stands for the cluster in spans that have no request of their own. */
  constructor(
    private readonly api: OpenTelemetry,
    address: string,
  ) {
    if (!api.trace?.getTracer || !api.context?.with || !api.createTraceState) {
      throw new TypeError(
        'invalid tracing option: expected the module from `import * as opentelemetry from "@opentelemetry/api"`, ' +
          "version 1.1 or later",
      );
    }
    this.server = serverOf(address);
    beforeEnd.set("tracing", () => flush(api));
  }

  private start(
    name: string,
    kind: number,
    attributes: object,
    parent?: SpanContext,
    linked: SpanContext[] = [],
  ): Span {
    const { trace, context } = this.api;
    const within = parent ? trace.setSpan(context.active(), trace.wrapSpanContext(parent)) : context.active();
    const links = linked.filter(isValid).map((one) => ({ context: one }));
    try {
      return trace
        .getTracer("annal")
        .startSpan(name.trim(), { kind, attributes: { ...this.server, ...attributes }, links }, within);
    } catch {
      // The application's sampler or span processor has failed.
      return trace.wrapSpanContext(trace.getSpanContext(within) ?? NO_SPAN);
    }
  }

  private startCall(
    operation: string,
    category?: string,
    parent?: SpanContext,
    links?: SpanContext[],
    consumer?: string,
  ): Span {
    const attributes = {
      "db.system.name": "annal",
      "db.operation.name": operation,
      "db.collection.name": category,
      "messaging.consumer.group.name": consumer,
    };
    const kind = ["update", "decide"].includes(operation) ? KIND.internal : KIND.client;
    return this.start(`${operation} ${category ?? ""}`, kind, attributes, parent, links);
  }

  private startHandler(consumer: string, event: StoredEvent): Span {
    const [category, cause] = [categoryOf(event.stream, event.tags), this.storedSpan(event)];
    const attributes = {
      "messaging.system.name": "annal",
      "messaging.operation.name": "process",
      "messaging.operation.type": "process",
      "messaging.destination.name": category,
      "messaging.consumer.group.name": consumer,
      "messaging.message.id": event.id,
      "annal.event.type": event.type,
      "annal.position": event.position,
    };
    const parent = event.type === DUE ? NO_SPAN : cause; // a timer can fire months later
    return this.start(`process ${category ?? ""}`, KIND.consumer, attributes, parent, [cause]);
  }

  private async within<Result>(
    span: Span,
    work: () => Result,
    expected?: Sender["expected"],
  ): Promise<Awaited<Result>> {
    const { trace, context } = this.api;
    try {
      return await context.with(trace.setSpan(context.active(), span), work);
    } catch (error) {
      if (expected?.(error)) throw error;
      const type = error instanceof AnnalError ? error.code : (error as object)?.constructor?.name;
      span.setAttributes({ "error.type": type || "_OTHER" });
      span.setStatus({ code: STATUS_ERROR });
      throw error;
    } finally {
      try {
        span.end();
      } catch {
        // The application's span processor has failed.
      }
    }
  }

  /** Returns the span that an event's metadata names, or an invalid one. */
  private storedSpan(event: StoredEvent): SpanContext {
    const metadata = parseJson(event.metadataBytes);
    if (!isRecord(metadata) || typeof metadata.traceparent !== "string") return NO_SPAN;
    const [, version, traceId, spanId, flags, more] = TRACEPARENT.exec(metadata.traceparent.trim()) ?? [];
    if (!traceId || !spanId || (version === "00" && more)) return NO_SPAN;
    const { tracestate } = metadata;
    const traceState = typeof tracestate === "string" ? this.api.createTraceState(tracestate) : undefined;
    return { traceId, spanId, traceFlags: Number(`0x${flags}`), traceState, isRemote: true };
  }

  /** Returns the metadata that gives another event the same context. */
  contextOf(event: StoredEvent): object {
    return carrierOf(this.storedSpan(event));
  }

  decision<Result>(operation: string, stream: string | undefined, work: () => Promise<Result>): Promise<Result> {
    return this.within(this.startCall(operation, categoryOf(stream)), work);
  }

  read(method: string, request: Params, send: (observe?: Observer) => Promise<Answer>): Promise<Answer> {
    if (!EVENT_READS.includes(method)) return send();
    // The caller gets an empty result for a missing stream.
    const expected = (error: unknown) => method !== "read_event" && error instanceof StreamNotFound;
    const span = this.startCall(method, categoryOf(request.stream));
    return this.within(span, () => send(observerOf(span)), expected);
  }

  wait(consumer: string, position: number, wait: (observe: Observer) => Promise<number>): Promise<number> {
    const span = this.startCall("checkpoint_wait", undefined, undefined, [], consumer);
    span.setAttributes({ "annal.position": position });
    return this.within(span, () => wait(observerOf(span)));
  }

  /** Sends an append. The outputs of several handlers each stay in their own trace. */
  append(
    request: Params,
    send: (request: Params, observe: Observer) => Promise<Answer>,
    { consumer, expected }: Sender,
  ): Promise<Answer> {
    const writes = request.writes as Write[] | undefined;
    const origins = [...new Set(writes?.flatMap((write) => this.origins.get(write) ?? []))];
    const categories = [...new Set(writes?.map(({ stream, events }) => categoryOf(stream, events[0]?.tags)))];
    const [category, isShared] = [categories.length === 1 ? categories[0] : undefined, origins.length > 1];
    const span = this.startCall("append", category, isShared ? NO_SPAN : origins[0], isShared ? origins : [], consumer);
    const observe = observerOf(span);
    const work = async () => {
      const stamped = writes?.map((one) => withContext(one, (isShared && this.origins.get(one)) || span.spanContext()));
      const response = await send({ ...request, writes: stamped }, observe).catch((error) => {
        if (!(error instanceof TooLarge) || error.outcomeUnknown) throw error;
        return send(request, observe); // it may fit without the context
      });
      span.setAttributes({ "annal.position": response.position, "annal.duplicate": response.duplicate });
      return response;
    };
    return this.within(span, work, expected);
  }

  /** Runs a function that calls a consumer's handler and encodes its output. */
  async handle<Output extends Encoded>(
    consumer: string,
    event: StoredEvent,
    work: () => Promise<Output>,
  ): Promise<Output> {
    const span = this.startHandler(consumer, event);
    const [output, origin] = [await this.within(span, work), span.spanContext()];
    for (const write of output.writes) this.origins.set(write, origin);
    return output;
  }

  /** Runs a function that applies an event to a read model. */
  apply(model: string, event: StoredEvent, work: () => unknown): Promise<unknown> {
    return this.within(this.startHandler(model, event), work);
  }
}
