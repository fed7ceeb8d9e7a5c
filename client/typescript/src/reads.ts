/** Reads and subscriptions of a stream or a query. */

import {
  type Consistency,
  EACH,
  type Options,
  type Params,
  type Requests,
  unlessMissing,
} from "./connection/requests.js";
import type { Batch, StoredEvent } from "./events.js";
import { idToBytes } from "./ids.js";
import { refuseUnknown, wholeNumber } from "./options.js";
import { type Query, targetToWire } from "./query.js";

export const PAGE_EVENTS_FIRST = 1000;
export const PAGE_EVENTS_MAX = 10_000;
const PAGE_BYTES_FIRST = 256 << 10;
const PAGE_BYTES_MAX = 4 << 20;

/** `after` (exclusive) and `to` (inclusive) are versions for a stream, and positions otherwise. */
export interface ReadOptions extends Options {
  after?: number | undefined;
  to?: number | undefined;
  backward?: boolean | undefined;
  limit?: number | undefined;
  /** Asks for erasure flags, which every read includes by default. */
  marks?: boolean | undefined;
  /** Omits erased events. Not available when reading a stream. */
  skipErased?: boolean | undefined;
  consistency?: Consistency | undefined;
}

export interface FollowOptions {
  /** Where to resume: the `position` of the last batch handled. */
  after?: number | undefined;
  /** Ends the subscription. */
  signal?: AbortSignal | undefined;
  /**
   * Also reports lifecycle changes in `batch.life`, in order among the events. `after` is then a position even for a
   * stream.
   */
  life?: boolean | undefined;
  /** Omits erased events. `after` is then a position even for a stream. */
  skipErased?: boolean | undefined;
}

export async function* read(
  requests: Requests,
  what: string | Query | undefined,
  options: ReadOptions,
): AsyncGenerator<StoredEvent, void, undefined> {
  const known = [...EACH, "after", "to", "backward", "limit", "marks", "skipErased", "consistency"];
  refuseUnknown(options, known, "read()");
  for (const name of ["after", "to", "limit"] as const) {
    if (options[name] !== undefined) wholeNumber(options[name], name);
  }
  const { after = 0, to = Number.POSITIVE_INFINITY, backward = false, limit = Number.POSITIVE_INFINITY } = options;
  const [key, method] =
    typeof what === "string" ? (["version", "read_stream"] as const) : (["position", "read_all"] as const);
  const request: Params = { ...targetToWire(what), direction: backward ? "backward" : undefined };
  if (options.skipErased && typeof what === "string")
    throw new TypeError("'skipErased' cannot be combined with a stream name; use a query instead");
  if (options.skipErased) request.erased = "skip";
  const begin = backward ? options.to : after + 1;
  if (begin !== undefined) request.from = wholeNumber(begin, backward ? "to" : "after");
  if (to <= after) return;
  let left = limit;
  let pageSize = left === Number.POSITIVE_INFINITY ? PAGE_EVENTS_FIRST : PAGE_EVENTS_MAX;
  let pageBytes = PAGE_BYTES_FIRST;
  while (left > 0) {
    const asked = Math.min(left, pageSize);
    request.limit = asked;
    request.max_bytes = pageBytes;
    const [ms, deadline] = requests.deadlineOf(options);
    const page = await unlessMissing(requests.query(method, request, options));
    if (page === null) return;
    const hasTimeToSpare = deadline - requests.io.now() > 0.9 * ms; // so a larger page will be in time too
    if (hasTimeToSpare) pageSize = Math.min(4 * pageSize, PAGE_EVENTS_MAX);
    // A page that has reached its count does not show that the link can carry `pageBytes`.
    if (hasTimeToSpare && page.events.length < asked) pageBytes = Math.min(4 * pageBytes, PAGE_BYTES_MAX);
    for (const event of await requests.eventsOnDemand(page)) {
      if (event[key] <= after || event[key] > to) return;
      yield event;
    }
    left -= page.events.length;
    if (page.end) return;
    request.from = wholeNumber(page.next, "next");
  }
}

export async function readOne(
  requests: Requests,
  which: { position: number } | { id: string } | { stream: string; version: number },
  options: Options,
): Promise<StoredEvent> {
  refuseUnknown(which, ["position", "id", "stream", "version"], "event()");
  refuseUnknown(options, EACH, "event()");
  const request: Params = { ...which };
  if ("id" in which) request.id = idToBytes(which.id);
  if ("position" in which) request.position = wholeNumber(which.position, "position");
  const { event, erased } = await requests.query("read_event", request, options);
  return (await requests.events({ events: [event], erased }))[0] as StoredEvent;
}

/** `consumer` names a consumer that stores the position, and therefore needs all matching events. */
export async function* follow(
  { io }: Requests,
  what: string | Query | undefined,
  options: FollowOptions,
  consumer?: string,
): AsyncGenerator<Batch, void, undefined> {
  refuseUnknown(options, ["after", "signal", "life", "skipErased"], "follow()");
  const { after = 0, signal, life = false, skipErased = false } = options;
  wholeNumber(after, "after");
  if (signal?.aborted) return;
  const ofLog = life || skipErased;
  const target = ofLog && typeof what === "string" ? targetToWire({ streams: what }) : targetToWire(what);
  const more = { ...(life && { life }), ...(skipErased && { erased: "skip" }) };
  const subscription = io.follow({ ...target, ...more }, after, { consumer });
  const cancel = () => io.cancel(subscription);
  signal?.addEventListener("abort", cancel, { once: true });
  try {
    while (!signal?.aborted) {
      const batch = await io.next(subscription);
      if (batch === undefined) return;
      yield batch;
    }
  } finally {
    signal?.removeEventListener("abort", cancel);
    io.unfollow(subscription);
  }
}
