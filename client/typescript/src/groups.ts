/** The protocol's methods for consumer groups, and their types. */

import { hostname } from "node:os";
import { inspect } from "node:util";
import { type Answer, EACH, type Options, type Params, type Requests, TIMEOUT_MS_MAX } from "./connection/requests.js";
import { Unavailable } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { newId } from "./ids.js";
import { refuseUnknown, wholeNumber } from "./options.js";
import { toBytes } from "./payload.js";
import { type Query, type QueryItem, queryFromWire, queryToWire } from "./query.js";
import { warn } from "./warnings.js";

const MEMBER_BYTES_MAX = 64;
export const REASON_BYTES_MAX = 200;
const WAIT_MS_MAX = 10_000;
const RELEASE_MS = 1000;
const WRITE = { toLeader: true };

/** @internal */
export const SETTINGS = ["key", "leaseMs", "maxAttempts", "retryMs", "maxParked", "delayMs", "widen"];

/** Which events stay in order: those of a stream, none, or those whose first tag with this prefix is the same. */
export type GroupKey = "stream" | "none" | { tag: string };

export interface GroupSettings {
  /** The default is "stream". */
  key?: GroupKey | undefined;
  /** How long a worker keeps its events without a renewal. The default is 30,000. */
  leaseMs?: number | undefined;
  /** The number of failures after which an event is parked, or 0 for no limit. The default is 10. */
  maxAttempts?: number | undefined;
  /** The delay before the first retry. It doubles with each failure, up to 64 times this. The default is 1000. */
  retryMs?: number | undefined;
  /** The number of parked events at which the group halts. The default is 1000. */
  maxParked?: number | undefined;
  /** No event is delivered until this long after it was created. A new delay applies at once. The default is 0. */
  delayMs?: number | undefined;
  /**
   * Allows a wider query, and says what happens to the earlier events that only the new query matches. Without it, a
   * wider query throws InvalidArgument, with their number in `fields.earlier_events`.
   */
  widen?: "deliver" | "skip" | undefined;
}

export interface GroupPutOptions<Type extends string = string> extends GroupSettings, Options {
  /** Required to create the group. Changing the key or narrowing the query requires `reset`. */
  query?: Query<Type> | undefined;
  /** The position after which a new or reset group starts. The default is 0. */
  after?: number | "end" | undefined;
  /** Up to 4 KiB of bytes or JSON, which annal does not interpret. */
  metadata?: unknown;
  /** Discards the group's progress, leases and parked events. */
  reset?: boolean | undefined;
  /** Throws WrongExpectedVersion unless the group has this revision. 0 means that it does not exist. */
  ifRevision?: number | undefined;
}

export interface GroupStatus {
  name: string;
  revision: number;
  query: QueryItem[];
  key: GroupKey;
  leaseMs: number;
  maxAttempts: number;
  retryMs: number;
  maxParked: number;
  delayMs: number;
  /** When the next delayed event becomes due. */
  nextDue: Date | undefined;
  metadataBytes: Uint8Array;
  /** Every matching event up to this position is done. */
  floor: number;
  /** How long the oldest event that is not done, parked or waiting behind a parked one has been due. */
  lagMs: number;
  /** A lower bound on the backlog. */
  waiting: number;
  leased: number;
  parked: number;
  /** True if the group delivers nothing because `maxParked` events are parked. */
  halted: boolean;
  /** The workers that currently hold leases. */
  members: { member: string; leased: number }[];
}

export interface GroupInfo extends GroupStatus {
  parkedEvents: { position: number; attempts: number; reason: string }[];
}

export interface FetchOptions extends Options {
  /** The maximum number of events, up to 1000. The default is 100. */
  limit?: number | undefined;
  /** The default is 1 MiB. At least one event is returned, however large it is. */
  maxBytes?: number | undefined;
  /** How long to wait for an event, up to 10,000 and in addition to `timeoutMs`. The default is 0. */
  waitMs?: number | undefined;
  /** The worker's label in the group's status. The default is HOST:PID. */
  member?: string | undefined;
}

/** An event from a consumer group. `attempt` starts at 1. */
export type Delivered<Event = StoredEvent> = Event & { readonly attempt: number };

/** Events that one worker holds. A result without events needs no acknowledgment. */
export interface Lease<Event = StoredEvent> {
  group: string;
  name: string;
  /** In position order. */
  events: Delivered<Event>[];
  /** One number for each event. Events with the same number have the same key. */
  keys: number[];
  leaseMs: number;
}

/** Acknowledges leased events as part of an append. */
export interface Ack {
  group: string;
  /** The lease's name. */
  lease: string;
  positions: readonly number[];
}

export interface Failure {
  position: number;
  /** Cut to 200 bytes. It is erased with the event. */
  reason?: string | undefined;
  /** Overrides the group's delay before the retry. */
  retryMs?: number | undefined;
  /** Parks the event immediately. */
  park?: boolean | undefined;
}

export interface GroupAckOptions extends Options {
  /** The events that are done. */
  positions?: readonly number[] | undefined;
  /** The events that failed. The later events of their keys leave the lease. */
  failed?: readonly Failure[] | undefined;
  /** Restarts the lease's timer. */
  renew?: boolean | undefined;
  /** Returns the remaining events to the group without counting an attempt. */
  release?: boolean | undefined;
}

export interface Acked {
  /** The given positions that the lease did not hold. After a retry, this includes those that this call acknowledged. */
  stale: number[];
  /** The number of events that remain in the lease. */
  held: number;
}

export interface UnparkOptions extends Options {
  /** The parked events to retry. If this key is absent, all of them are retried. */
  positions?: readonly number[];
  /** Marks the events as done instead. Requires `positions`. */
  skip?: boolean | undefined;
}

// ---- arguments ----

function optional(value: number | undefined, what: string): number | bigint | undefined {
  return value === undefined ? undefined : wholeNumber(value, what);
}

function positionsToWire(positions: readonly number[] | undefined): unknown[] {
  if (!Array.isArray(positions)) throw new TypeError(`invalid positions ${inspect(positions)}: expected an array`);
  return Array.from(positions, (position) => wholeNumber(position, "position"));
}

/** Returns the longest prefix that fits into `bytes` of UTF-8, with lone surrogates replaced. */
export function shorten(text: string, bytes: number): string {
  const buffer = Buffer.alloc(bytes);
  return buffer.toString("utf8", 0, buffer.write(text));
}

function failureToWire(failure: Failure): Params {
  refuseUnknown(failure, ["position", "reason", "retryMs", "park"], "a failure");
  const { position, reason, retryMs, park } = failure;
  return {
    position: wholeNumber(position, "position"),
    reason: typeof reason === "string" ? shorten(reason, REASON_BYTES_MAX) : reason,
    retry_ms: optional(retryMs, "retryMs"),
    park,
  };
}

/** @internal */
export function ackToWire(ack: Ack): Params {
  refuseUnknown(ack, ["group", "lease", "positions"], "ack");
  return { group: ack.group, lease: ack.lease, positions: positionsToWire(ack.positions) };
}

/** @internal */
export function putToWire(group: string, options: GroupPutOptions): Params {
  refuseUnknown(options, [...EACH, ...SETTINGS, "query", "after", "metadata", "reset", "ifRevision"], "groupPut()");
  const { query, key, after, metadata, reset, widen } = options;
  return {
    group,
    query: query === undefined ? undefined : queryToWire(query),
    key,
    after: after === "end" ? after : optional(after, "after"),
    lease_ms: optional(options.leaseMs, "leaseMs"),
    max_attempts: optional(options.maxAttempts, "maxAttempts"),
    retry_ms: optional(options.retryMs, "retryMs"),
    max_parked: optional(options.maxParked, "maxParked"),
    delay_ms: optional(options.delayMs, "delayMs"),
    metadata: metadata === undefined ? undefined : toBytes(metadata),
    reset,
    widen,
    if_revision: optional(options.ifRevision, "ifRevision"),
  };
}

// ---- managing groups ----

function readStatus(answer: Answer): GroupStatus {
  const { group: name, revision, key, floor, waiting, leased, parked, halted, members } = answer;
  return {
    name,
    revision,
    query: queryFromWire(answer.query),
    key,
    leaseMs: answer.lease_ms,
    maxAttempts: answer.max_attempts,
    retryMs: answer.retry_ms,
    maxParked: answer.max_parked,
    delayMs: answer.delay_ms,
    nextDue: answer.next_due ? new Date(Number(BigInt(answer.next_due) / 1_000_000n)) : undefined,
    metadataBytes: answer.metadata,
    floor,
    lagMs: answer.lag_ms,
    waiting,
    leased,
    parked,
    halted,
    members,
  };
}

/** @internal */
export async function putGroup(requests: Requests, group: string, options: GroupPutOptions): Promise<number> {
  const request = putToWire(group, options);
  if (options.query !== undefined) request.query = queryToWire(requests.machine.reader.registry.expand(options.query));
  // A second reset would discard new progress, and a second check would fail because of the first attempt.
  const repeatable = !options.reset && options.ifRevision === undefined;
  const { revision, warning } = await requests.send("group_put", request, options, { ...WRITE, repeatable });
  if (warning !== undefined) warn(`group '${group}': ${warning}`);
  return revision;
}

/** @internal */
export async function getGroup(
  requests: Requests,
  group: string,
  options: Options & { after?: number; limit?: number },
): Promise<GroupInfo> {
  refuseUnknown(options, [...EACH, "after", "limit"], "groupGet()");
  const request = { group, after: optional(options.after, "after"), limit: optional(options.limit, "limit") };
  const answer = await requests.send("group_get", request, options);
  return { ...readStatus(answer), parkedEvents: answer.parked_events };
}

/** @internal */
export async function* listGroups(
  requests: Requests,
  which: Options & { prefix?: string },
): AsyncGenerator<GroupStatus, void, undefined> {
  refuseUnknown(which, [...EACH, "prefix"], "groups()");
  for (let after: string | undefined, end = false; !end;) {
    const page = await requests.send("group_list", { prefix: which.prefix, after }, which);
    yield* page.groups.map(readStatus);
    [after, end] = [page.next, page.end];
  }
}

/** @internal */
export async function unparkEvents(requests: Requests, group: string, options: UnparkOptions): Promise<number> {
  refuseUnknown(options, [...EACH, "positions", "skip"], "groupUnpark()");
  // An undefined value is rejected, because it would select all parked events.
  const positions = "positions" in options ? positionsToWire(options.positions) : undefined;
  const request = { group, positions, skip: options.skip };
  return (await requests.send("group_unpark", request, options, { ...WRITE, repeatable: false })).count;
}

// ---- leases ----

let defaultMember: string | undefined;

function memberOfProcess(): string {
  const pid = `:${process.pid}`;
  defaultMember ??= shorten(hostname(), MEMBER_BYTES_MAX - pid.length) + pid;
  return defaultMember;
}

/**
 * Fetches under one name. If the call is aborted or its outcome is unknown, the caller must release that name.
 * @internal
 */
export async function fetchAs(requests: Requests, group: string, name: string, options: FetchOptions): Promise<Lease> {
  const { waitMs = 0, member = memberOfProcess(), signal } = options;
  const request = {
    group,
    lease: name,
    member,
    limit: optional(options.limit, "limit"),
    max_bytes: optional(options.maxBytes, "maxBytes"),
    wait_ms: waitMs,
  };
  // The node waits for at most half of the timeout, of which the client keeps up to 50 ms for the response.
  const timeoutMs = Math.min(waitMs + Math.max(requests.deadlineOf(options)[0], waitMs && waitMs + 50), TIMEOUT_MS_MAX);
  const answer = await requests.send("group_fetch", request, { timeoutMs, signal }, { ...WRITE, repeatable: false });
  const events = (await requests.events(answer)).map((event, index) =>
    Object.assign(event, { attempt: answer.attempts[index] }),
  );
  return { group, name, events, keys: answer.keys, leaseMs: answer.lease_ms };
}

/** @internal */
export async function fetchEvents(requests: Requests, group: string, options: FetchOptions): Promise<Lease> {
  refuseUnknown(options, [...EACH, "limit", "maxBytes", "waitMs", "member"], "groupFetch()");
  const { waitMs = 0, signal } = options;
  if (wholeNumber(waitMs, "waitMs") > WAIT_MS_MAX) {
    throw new RangeError(`invalid waitMs ${waitMs}: must be at most ${WAIT_MS_MAX}`);
  }
  const { io } = requests;
  const waitUntil = io.now() + waitMs;
  const deadline = requests.deadlineOf(options)[1] + waitMs;
  for (let attempt = options; ;) {
    const name = newId();
    try {
      return await fetchAs(requests, group, name, attempt);
    } catch (error) {
      if (!signal?.aborted && !(error instanceof Unavailable && error.outcomeUnknown)) throw error;
      const timeoutMs = Math.max(deadline - Math.max(io.now(), waitUntil), RELEASE_MS);
      // If this fails too, the lease expires.
      const released = ackEvents(requests, { group, name }, { release: true, timeoutMs }).catch(() => {});
      if (!signal?.aborted && io.now() < deadline) await released;
      if (signal?.aborted || io.now() >= deadline) throw signal?.aborted ? signal.reason : error;
      const left = Math.max(Math.floor(waitUntil - io.now()), 0);
      attempt = { ...requests.left(options, deadline - left), waitMs: left };
    }
  }
}

/** @internal */
export async function ackEvents(
  requests: Requests,
  { group, name }: Pick<Lease, "group" | "name">,
  options: GroupAckOptions,
  /** The parameters that only workers send. */
  extras?: { keep?: number[]; stopped?: string },
): Promise<Acked> {
  refuseUnknown(options, [...EACH, "positions", "failed", "renew", "release"], "groupAck()");
  const { positions, failed, renew, release } = options;
  const request = {
    group,
    lease: name,
    positions: positions === undefined ? undefined : positionsToWire(positions),
    failed: Array.isArray(failed) ? failed.map(failureToWire) : failed,
    renew,
    release,
    ...extras,
  };
  const { stale, held } = await requests.send("group_ack", request, options, WRITE);
  return { stale, held };
}
