/** Sends requests for the client's methods: deadlines, consistency, paging, and the events in responses. */

import { AsyncLocalStorage } from "node:async_hooks";
import { inspect } from "node:util";
import { AnnalError, NotFound } from "../errors.js";
import type { RawEvent, StoredEvent } from "../events.js";
import { checkEncodable, wholeNumber } from "../options.js";
import type { Tracing } from "../tracing.js";
import type { Machine } from "./machine.js";
import { Call, type CallOptions, type Observer } from "./node.js";
import { Sockets } from "./sockets.js";

export const TIMEOUT_MS_MAX = 3_600_000; // the nodes' limit
const FLAGGING = ["read_stream", "read_all", "load"]; // the methods that can flag erased events

/** The names of the options that every call accepts. */
export const EACH = ["timeoutMs", "signal"];

/** Options that every call accepts. */
export interface Options {
  /** The call's timeout in milliseconds. The default is 5000, or the value in the URL. */
  timeoutMs?: number | undefined;
  /**
   * Aborts the call, rejecting it with the signal's reason. The outcome of an aborted write is unknown. You can safely
   * append the same event objects again.
   */
  signal?: AbortSignal | undefined;
}

/**
 * What a read must include. By default: everything that this client has written or seen. "local": whatever the node
 * has. "linearizable": every write acknowledged to any client. A number: everything up to that position.
 */
export type Consistency = "local" | "linearizable" | number;

// biome-ignore lint/suspicious/noExplicitAny: responses are described in docs/reference/protocol.md
export type Answer = any;
export type Params = Record<string, unknown>;

const watches = new AsyncLocalStorage<readonly Set<string>[]>();

/** Calls `work`, and adds to `methods` each write that it sends, even after it has returned. */
export function watchingWrites<Result>(methods: Set<string>, work: () => Result): Result {
  return watches.run([...(watches.getStore() ?? []), methods], work);
}

export class Requests {
  readonly io: Sockets;

  constructor(
    readonly machine: Machine,
    readonly tracing?: Tracing,
  ) {
    this.io = new Sockets(machine);
  }

  deadlineOf(options: Options): [ms: number, deadline: number] {
    const ms = options.timeoutMs ?? this.machine.address.timeoutMs;
    if (typeof ms !== "number" || !(ms > 0 && ms <= TIMEOUT_MS_MAX)) {
      throw new RangeError(`invalid timeoutMs ${inspect(ms)}: must be greater than 0 and at most ${TIMEOUT_MS_MAX}`);
    }
    return [ms, this.io.now() + ms];
  }

  /** Returns the options with the time that remains until the deadline. */
  left<Given extends Options>(options: Given, deadline: number): Given {
    return { ...options, timeoutMs: Math.max(deadline - this.io.now(), 1) };
  }

  async send(method: string, params: Params, options: Options, how: CallOptions = {}): Promise<Answer> {
    const [timeoutMs] = this.deadlineOf(options);
    const { signal } = options;
    if (signal !== undefined && signal !== null && typeof signal.addEventListener !== "function") {
      throw new TypeError("the 'signal' option is not an AbortSignal; pass the signal of an AbortController");
    }
    checkEncodable(params, method);
    const call = new Call(method, params, timeoutMs, how);
    if (call.toLeader) for (const methods of watches.getStore() ?? []) methods.add(method);
    call.patient = !options.timeoutMs && !call.toLeader;
    try {
      return await this.io.call(call, signal);
    } catch (error) {
      if (error instanceof AnnalError) await this.machine.reader.settle(error.events);
      if (error instanceof Error && error !== signal?.reason) Error.captureStackTrace(error); // the caller's stack
      throw error;
    } finally {
      how.observe?.(call);
      // The discarded hash tables of a Map or Set keep the call reachable until a major garbage collection.
      call.params = {};
      call.result = call.wake = null;
    }
  }

  /** Sends a read, with session consistency unless the options ask for another. */
  query(method: string, params: Params, options: Options & { consistency?: Consistency | undefined }): Promise<Answer> {
    const send = (observe?: Observer) => this.sendQuery(method, params, options, observe);
    return this.tracing?.read(method, params, send) ?? send();
  }

  private sendQuery(
    method: string,
    params: Params,
    options: Options & { consistency?: Consistency | undefined },
    observe: Observer | undefined,
  ): Promise<Answer> {
    const { consistency } = options;
    const request = FLAGGING.includes(method) ? { ...params, marks: true } : params;
    if (consistency === undefined) return this.send(method, request, options, { inSession: true, observe });
    const asked = typeof consistency === "string" ? consistency : { at_least: wholeNumber(consistency, "consistency") };
    return this.send(method, { ...request, consistency: asked }, options, { observe });
  }

  /** Returns the events of a page. */
  async events(page: { events: readonly RawEvent[]; erased?: readonly number[] }): Promise<StoredEvent[]> {
    const events = this.machine.reader.read(page.events, page.erased);
    await this.machine.reader.settle(events);
    return events;
  }

  /**
   * Returns the events of a page, to be iterated once. Without upcasters and codecs, no application code can tell when
   * an event is decoded, so each is decoded on demand, and most are garbage before the next collection.
   */
  async eventsOnDemand(page: { events: RawEvent[]; erased?: readonly number[] }): Promise<Iterable<StoredEvent>> {
    const { reader } = this.machine;
    return reader.registry.isEmpty ? reader.drain(page.events, page.erased) : this.events(page);
  }

  /** Yields the items under `key` of every page of a listing. */
  async *list(method: string, key: string, which: Options): AsyncGenerator<Answer, void, undefined> {
    const { timeoutMs, signal, ...request } = which as Options & Params;
    for (;;) {
      const page = await this.query(method, request, { timeoutMs, signal });
      yield* page[key];
      if (page.end) return;
      request.after = page.next;
    }
  }
}

/** Returns the response, or null if the object does not exist. */
export async function unlessMissing(response: Promise<Answer>): Promise<Answer> {
  try {
    return await response;
  } catch (error) {
    if (error instanceof NotFound) return null;
    throw error;
  }
}
