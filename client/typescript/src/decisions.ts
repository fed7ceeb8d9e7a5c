/**
 * decide() and update(): read, call the application's decision, and append its result if nothing has changed.
 *
 * After a conflict, decide() reads only the later events, unless the node reports that earlier ones may have changed. It
 * decodes all of them again, because a decision can modify its input. Once the
 * append has succeeded, nothing can make the call fail.
 *
 * A decision that returns no event, or throws, has no append to check its input, which a follower or a deposed leader
 * may have served. Its pages are read again linearizably instead. If they differ, the next attempt reads linearizably,
 * and so needs no check, however busy the stream is. A decision that has sent a write of its own is never repeated for
 * that reason, because it would write twice.
 */

import { types } from "node:util";
import { type Appender, type AppendOptions, eventList } from "./append.js";
import { type Codec, checkCodec, decodeBytes, encode } from "./codecs.js";
import {
  type Answer,
  type Options,
  type Params,
  type Requests,
  unlessMissing,
  watchingWrites,
} from "./connection/requests.js";
import {
  AccessDenied,
  AnnalError,
  ConditionFailed,
  InvalidArgument,
  StreamDeleted,
  WrongExpectedVersion,
} from "./errors.js";
import type { Appended, Made, NewEvent, RawEvent, StoredEvent } from "./events.js";
import { exact, refuseUnknown, wholeNumber } from "./options.js";
import { fromBytes } from "./payload.js";
import { matches, nameList, type Query, queryToWire } from "./query.js";
import { PAGE_EVENTS_FIRST, PAGE_EVENTS_MAX } from "./reads.js";
import { contains, inThisRealm, isSameData, isTemporal } from "./realms.js";
import { Turn } from "./turns.js";
import { reasonOf, warn } from "./warnings.js";

const NARROWED = "decide() needs all matching events, but this account is not allowed to read some of them";
const BACKOFF_SHARE = 0.1; // of the timeout: the longest pause between two attempts
const BACKOFF_MAX = 1024;
const RECREATED_MAX = 4096; // streams that a client remembers as recreated
/** Ends a snapshot whose state lacks truncated events. It is JSON white space, so the snapshot stays valid JSON. */
const PARTIAL_MARK = Buffer.from("\t \t ");

/** How to compute a state from the events of a stream. */
export interface Fold<State, Event> {
  initial: State;
  fold: (state: State, event: Event) => State;
  /** Stores the state as a JSON snapshot after this many events. Later updates start from it. */
  snapshotEvery?: number | undefined;
  /**
   * Names the state's snapshots, such as "wallet-v1", and is required with `snapshotEvery`. Snapshots of other types
   * are ignored, so change it with any code that affects the state.
   */
  snapshotType?: string | undefined;
  /** Converts a state that JSON would change, such as one with a Date, a Set or a class instance. */
  snapshotCodec?: Codec<State> | undefined;
}

export interface DecideOptions extends Options {
  /**
   * Decides on the remaining events of a truncated stream. Otherwise, the call fails with the code STREAM_TRUNCATED if
   * it names such a stream, unless a snapshot covers the missing events.
   */
  partial?: boolean | undefined;
}

/** What an attempt has read. */
interface Input {
  decide: () => Made | Promise<Made>;
  /** These fail the append if the input has changed. */
  guard: AppendOptions;
  checks?: Params[] | undefined;
  /** The head of the pages that are kept from an earlier attempt. */
  keptHead?: number | undefined;
}

/** A page of a decision's input. `head` is undefined if the stream was missing. */
interface Page {
  method: string;
  params: Params;
  head: number | undefined;
  summary: string;
}

/** Sends a read of one attempt. */
type Read = (method: string, params: Params) => Promise<Answer>;
type Decision<Given> = (input: Given) => Made | Promise<Made>;
type AnyFold = Fold<unknown, StoredEvent>;

/** Returns whether to decide again. After an unknown outcome, a second decision could be stored beside the first. */
function isConflict(error: unknown): error is ConditionFailed | WrongExpectedVersion {
  return (error instanceof ConditionFailed || error instanceof WrongExpectedVersion) && !error.outcomeUnknown;
}

/** Returns a key for the stream, or for each query item that matches the conflicting event, if there is one. */
function queueKeys(target: string | Query, conflict?: StoredEvent): string[] {
  if (typeof target === "string") return [JSON.stringify(target)];
  const items = [target].flat().filter((item) => !conflict || matches(item, conflict));
  return items.map((item) => JSON.stringify(queryToWire(item)));
}

/** Returns a text that differs once events of the page were added, removed or erased. */
function summaryOf(page: Answer): string {
  if (page === null) return "";
  const sum = page.events.reduce((total: number, raw: RawEvent) => total + Number(raw[0]), 0);
  return [page.events.length, sum, page.erased, page.end, page.version, page.state].join("/");
}

/** Returns a Read that records the input in `pages`. A read from the beginning starts the input again. */
function recording(pages: Page[], read: Read): Read {
  return async (method, params) => {
    if (method === "stream_info") return read(method, params);
    if ((params.from ?? 1) === 1) pages.length = 0;
    let page: Answer = null;
    try {
      page = await read(method, params);
      return page;
    } finally {
      pages.push({ method, params: { ...params }, head: page?.head, summary: summaryOf(page) });
    }
  };
}

/** Returns whether the pages that were read at `keptHead`, if there are any, are still valid as of this page. */
function keepsValid(page: Answer, keptHead: number | undefined): boolean {
  return keptHead === undefined || page.last_rewrite <= keptHead;
}

async function isStale(requests: Requests, pages: readonly Page[], input: Input, options: Options): Promise<boolean> {
  for (const { method, params, head, summary } of pages) {
    const page = await unlessMissing(requests.query(method, params, { ...options, consistency: "linearizable" }));
    if (page !== null && page.head === head) return false;
    if (summaryOf(page) !== summary || !keepsValid(page, input.keptHead)) return true;
  }
  return false;
}

/** Returns the events of a decision, or undefined if it has none, has written nothing, and its input was stale. */
async function decided(input: Input, wasStale: () => Promise<boolean>): Promise<readonly NewEvent[] | undefined> {
  const written = new Set<string>();
  // A write that the decision has not awaited can be sent during the check.
  const mustRepeat = async () => written.size === 0 && (await wasStale()) && written.size === 0;
  let events: readonly NewEvent[];
  try {
    events = eventList(await watchingWrites(written, input.decide));
  } catch (error) {
    // An AnnalError comes from a call that the decision has made, so it is no verdict on the input.
    if (error instanceof AnnalError || !(await mustRepeat())) throw error;
    return undefined;
  }
  return events.length === 0 && (await mustRepeat()) ? undefined : events;
}

/**
 * Decides until an append does not conflict, or the timeout has passed. `load` reads `target`, which is a stream or a
 * query.
 */
async function untilStored(
  appender: Appender,
  target: string | Query,
  options: Options,
  load: (read: Read) => Promise<Input>,
): Promise<Appended | null> {
  const { requests } = appender;
  const { io, machine } = requests;
  let [ms, deadline] = requests.deadlineOf(options);
  const turn = new Turn(requests, options.signal);
  let key = turn.contended(() => queueKeys(target));
  const updated = typeof target === "string" ? target : undefined;
  let appended: Appended | null = null;
  let conflict: AnnalError | undefined;
  let consistency: "linearizable" | undefined;
  let backoff = 1; // in multiples of the time that an attempt takes
  try {
    for (;;) {
      if (key !== undefined && !turn.isTaken) {
        const queuedAt = io.now();
        await turn.take(key, ms);
        deadline += io.now() - queuedAt;
      }
      const begunAt = io.now();
      const read: Read = (method, params) =>
        requests.query(method, params, { ...requests.left(options, begunAt + ms), consistency });
      const [{ guard, checks }, events] = await turn.run(async () => {
        const pages: Page[] = [];
        const input = await load(recording(pages, read));
        return [
          input,
          await decided(input, async () => !consistency && isStale(requests, pages, input, options)),
        ] as const;
      });
      if (events === undefined) {
        consistency = "linearizable";
        continue;
      }
      if (events.length === 0) return null;
      try {
        // The append gets a full timeout. With only the remainder, it could be stored but not confirmed.
        appended = await appender.append(events, { ...options, ...guard }, { checks, updated, expected: isConflict });
        return appended;
      } catch (error) {
        if (!isConflict(error) || io.now() >= deadline) throw error;
        conflict = error;
      }
      machine.observe(conflict.fields.position);
      machine.observe(conflict.events.at(-1)?.position);
      if (turn.isHeld) {
        // The winner is probably another client, which no queue holds back.
        backoff = Math.min(4 * backoff, BACKOFF_MAX);
        const longest = Math.min((io.now() - begunAt) * backoff, ms * BACKOFF_SHARE, 1000, deadline - io.now());
        await turn.pause(Math.random() * Math.max(longest, 0));
      }
      key = queueKeys(target, conflict.events[0])[0] ?? JSON.stringify(target);
    }
  } finally {
    turn.end(appended !== null);
  }
}

/** Returns the events of a page. If types are strict, throws UnknownEventType for one that is not registered. */
export async function knownEvents(requests: Requests, page: Answer): Promise<StoredEvent[]> {
  const events = await requests.events(page);
  for (const event of events) requests.machine.reader.registry.checkKnown(event);
  return events;
}

/**
 * Returns the first version of a truncated stream, as of the page or of now, and otherwise 0. Events from before the
 * stream was deleted and recreated are not part of its history.
 */
async function firstRemaining(
  { machine: { recreated } }: Requests,
  read: Read,
  stream: string,
  page?: Answer,
): Promise<number> {
  const key = `${page?.first_version} ${stream}`;
  if (page && (page.state !== "live" || !(page.first_version > 1) || recreated.has(key))) return 0;
  const info = await unlessMissing(read("stream_info", { stream }));
  if (info === null) return 0;
  const { state, first_version: firstVersion } = page ?? info;
  if (state === "live" && (info.recreated_version ?? 1) < firstVersion) return firstVersion;
  if (recreated.size >= RECREATED_MAX) recreated.clear();
  if (page) recreated.add(key);
  return 0;
}

function truncated(stream: string, firstVersion: number, fix = "", fields: Params = {}): AnnalError {
  return new AnnalError(
    `the events of '${stream}' before version ${firstVersion} were truncated${fix}; if the decision does not need them, pass { partial: true }`,
    { code: "STREAM_TRUNCATED", stream, ...fields },
  );
}

/** Extends the pages of an earlier attempt to the end of the log, or replaces them. Returns the head of those it kept. */
async function readPages(
  { machine }: Requests,
  read: Read,
  query: Query,
  pages: Answer[],
): Promise<number | undefined> {
  // A page of a lagging node has an earlier head than those before it, which is no place to continue from.
  const hasLagged = pages.some(({ head }, index) => index > 0 && head < pages[index - 1].head);
  if (hasLagged || pages.at(-1)?.last_rewrite === undefined) pages.length = 0;
  let keptHead = pages.length > 0 ? exact(pages[0].head, "the head") : undefined;
  const request: Params = { query: queryToWire(query) };
  if (pages.length > 0) request.from = pages.at(-1).head + 1;
  for (let limit = PAGE_EVENTS_FIRST; ; limit = Math.min(4 * limit, PAGE_EVENTS_MAX)) {
    const page = await read("read_all", { ...request, limit });
    if (page.narrowed) throw new AccessDenied(NARROWED, { needs: "read" });
    page.store = machine.store;
    if (keepsValid(page, keptHead) && (keptHead === undefined || page.store === pages[0].store)) {
      pages.push(page);
      if (page.end) return keptHead;
      request.from = wholeNumber(page.next, "next");
    } else {
      pages.length = 0;
      keptHead = undefined;
      delete request.from;
    }
  }
}

export function decide(
  appender: Appender,
  query: Query,
  decision: Decision<StoredEvent[]>,
  { partial, ...options }: DecideOptions,
): Promise<Appended | null> {
  const { requests } = appender;
  const pages: Answer[] = [];
  return untilStored(appender, query, options, async (read) => {
    const keptHead = await readPages(requests, read, query, pages);
    const named = partial ? [] : [query].flat().flatMap(({ streams }) => (streams ? nameList(streams, "streams") : []));
    const events: StoredEvent[] = [];
    let last: StoredEvent[] = [];
    for (const page of pages) {
      // The page is kept for a retry, and a decision may sort or change an event's tags.
      const copies = page.events.map((raw: RawEvent) => raw.with(8, raw[8].slice()));
      last = await knownEvents(requests, { ...page, events: copies });
      for (const event of last) events.push(event);
    }
    // A page is read at one moment, so a stream whose first event it has was complete then.
    const unsure = new Set(named);
    const current = keptHead === undefined ? last : events; // kept pages were still valid at the last one
    if (unsure.size > 0) for (const { stream, version } of current) if (version === 1) unsure.delete(stream);
    const check = async (stream: string) => {
      const firstVersion = await firstRemaining(requests, read, stream);
      if (firstVersion > 0) throw truncated(stream, firstVersion);
    };
    await Promise.all(Array.from(unsure, check));
    const head = exact(pages.at(-1).head, "the head");
    return { decide: () => decision(events), guard: { condition: { failIf: query, after: head } }, keptHead };
  });
}

interface Folded {
  state: unknown;
  /** The stream's version, which is higher than `folded` if its last events are gone. */
  version: number;
  /** The version of the last event in the state. */
  folded: number;
  /** The version of the snapshot that the state started from, or 0. */
  restored: number;
  isLive: boolean;
  /** The position at which the first response was read. */
  head: number;
  /** Whether the state lacks truncated events. */
  isPartial?: boolean;
  /** Whether another fold's snapshot is all that is left of truncated events, and must not be superseded. */
  keepsSnapshot?: boolean;
}

/** Copies the initial state, which `fold` may modify. Only a codec can copy a class instance. */
export async function initialState({ initial, snapshotCodec: codec }: AnyFold): Promise<unknown> {
  if (codec) {
    try {
      const copy = await decodeBytes(codec, encode(codec, initial), "the initial state");
      if (isSameData(copy, initial)) return copy;
    } catch {
      // The initial state is never stored, so the codec does not have to accept it.
    }
  }
  if (contains(initial, isTemporal))
    return inThisRealm(initial, (part) =>
      isTemporal(part) ? part : contains(part, isTemporal) ? undefined : inThisRealm(structuredClone(part)),
    );
  const copy = structuredClone(initial);
  return copy instanceof Object ? copy : inThisRealm(copy);
}

/** Returns a snapshot's state. Throws if the codec drops or adds data, as it can for the state of another fold. */
async function decodeSnapshot(stored: Uint8Array, codec: Codec | undefined): Promise<unknown> {
  const state = await decodeBytes(codec, stored, "the snapshot");
  if (!codec || isSameData(fromBytes(encode(codec, state), "the snapshot"), fromBytes(stored, "the snapshot")))
    return state;
  throw new TypeError("the snapshot does not match the expected state; use a separate snapshotType for each fold");
}

/** Starts the result from a snapshot. Returns false if the snapshot cannot be decoded. */
async function restore(result: Folded, stream: string, snapshot: Answer, codec: Codec | undefined): Promise<boolean> {
  try {
    result.state = await decodeSnapshot(snapshot.data, codec);
  } catch (error) {
    warn(`ignoring the snapshot of '${stream}': ${reasonOf(error)}`);
    return false;
  }
  result.folded = result.restored = snapshot.version;
  result.isPartial = PARTIAL_MARK.equals(snapshot.data.subarray(-PARTIAL_MARK.length));
  return true;
}

/** Returns the error for a truncated stream whose snapshot, if it has one, this fold cannot use. */
function uncovered(stream: string, { first_version: firstVersion, snapshot }: Answer, type: string): AnnalError {
  if (!snapshot) {
    const fix = ", and no snapshot was loaded; store the state with snapshotPut(), and set snapshotEvery to load it";
    return truncated(stream, firstVersion, fix);
  }
  if (snapshot.type === type) {
    const fix = ", and its snapshot cannot be decoded; correct snapshotCodec, or store the state with snapshotPut()";
    return truncated(stream, firstVersion, fix, { snapshot_type: type });
  }
  const fix = `, and this fold cannot use its snapshot of type '${snapshot.type}'; pass snapshotType: "${snapshot.type}" if it still fits, or store a converted snapshot of type '${type}' with snapshotPut()`;
  return truncated(stream, firstVersion, fix, { snapshot_type: snapshot.type });
}

/** Computes a stream's state. Returns null if events were deleted between two pages. */
async function foldStream(
  requests: Requests,
  read: Read,
  stream: string,
  how: AnyFold,
  partial: boolean,
): Promise<Folded | null> {
  const { fold, snapshotEvery = 0, snapshotType: type = "", snapshotCodec } = how;
  const readFrom = (from: number) => read("read_stream", { stream, from: wholeNumber(from, "from") });
  const result: Folded = { state: await initialState(how), version: 0, folded: 0, restored: 0, isLive: false, head: 0 };
  let page = await unlessMissing(snapshotEvery > 0 ? read("load", { stream }) : readFrom(1));
  if (page === null) return result;
  const { snapshot, first_version: firstVersion } = page;
  [result.isLive, result.head] = [page.state === "live", page.head];
  if (snapshot?.type === type && (await restore(result, stream, snapshot, snapshotCodec))) {
    const fix = ", and its snapshot was computed without them; store the correct state with snapshotPut()";
    if (result.isPartial && !partial) throw truncated(stream, firstVersion, fix);
  } else {
    if ((snapshotEvery > 0 || !partial) && (await firstRemaining(requests, read, stream, page)) > 0) {
      if (!partial) throw uncovered(stream, page, type);
      [result.isPartial, result.keepsSnapshot] = [true, !!snapshot];
    }
    if (snapshot) page = await readFrom(1);
    if (page.first_version !== firstVersion) return null;
  }
  for (;;) {
    for (const event of await knownEvents(requests, page))
      [result.state, result.folded] = [fold(result.state, event), event.version];
    if (page.end) return { ...result, version: exact(page.version, "the version") };
    page = await readFrom(page.next);
    if (page.first_version !== firstVersion) return null;
  }
}

/** Removes what JSON drops from ordinary data: undefined properties, and the sign of -0. */
function normalized(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(normalized);
  if (value === 0) return 0;
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  const defined = Object.entries(value).filter(([, part]) => part !== undefined);
  return Object.fromEntries(defined.map(([name, part]) => [name, normalized(part)]));
}

/** Counts the references to mutable objects that are also referenced elsewhere in the value. */
function sharedReferences(value: unknown, seen = new Set<object>()): number {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || isTemporal(value)) return 0;
  if (seen.has(value)) return Object.isFrozen(value) ? 0 : 1;
  seen.add(value);
  const parts = types.isMap(value) || types.isSet(value) ? [...value.values()] : Object.values(value);
  return parts.reduce((sum: number, part) => sum + sharedReferences(part, seen), 0);
}

/** Returns the bytes of a snapshot that decodes to exactly this state, or null to skip it. Throws a TypeError. */
async function encodeSnapshot(stream: string, state: unknown, codec: Codec | undefined): Promise<Uint8Array | null> {
  let problem = "encoding and decoding the state changes its value";
  try {
    const bytes = encode(codec, state);
    const decoded = await decodeBytes(codec, bytes, "the encoded state");
    if (isSameData(decoded, state)) {
      // A fold that modifies a shared object would change only one of its copies after the snapshot is loaded.
      if (sharedReferences(state) <= sharedReferences(decoded)) return bytes;
      warn(`not storing a snapshot of '${stream}': its state contains the same object twice; copy or freeze it`);
      return null;
    }
    if (isSameData(decoded, normalized(inThisRealm(state)))) {
      // Such states are common and rarely affect a decision, so they do not fail the call.
      warn(`not storing a snapshot of '${stream}': its state has an undefined property or -0; use null or 0 instead`);
      return null;
    }
  } catch (error) {
    problem = reasonOf(error);
  }
  throw new TypeError(
    `the state of '${stream}' cannot be stored as a snapshot (${problem}); pass a snapshotCodec that preserves it`,
  );
}

/** With `head`, the node rejects the snapshot if an erasure has followed the read that the state comes from. */
async function storeSnapshot(requests: Requests, snapshot: Params, options: Options): Promise<void> {
  try {
    await requests.send("snapshot_put", snapshot, options, { toLeader: true });
  } catch (error) {
    const { head, ...unchecked } = snapshot;
    // A node of release 1.3 lacks that check. Without snapshots, retention could destroy the state.
    if (head !== undefined && error instanceof InvalidArgument && error.fields.argument === "head")
      return storeSnapshot(requests, unchecked, options);
    // The stream was deleted after the append, or the next update stores a state without the erased data.
    if ([StreamDeleted, WrongExpectedVersion, ConditionFailed].some((kind) => error instanceof kind)) return;
    warn(`the events of '${snapshot.stream}' were stored, but its snapshot was not: ${reasonOf(error)}`);
  }
}

/** Throws a TypeError if update() cannot use the fold. */
export function checkFold(how: AnyFold): void {
  refuseUnknown(how, ["initial", "fold", "snapshotEvery", "snapshotType", "snapshotCodec"], "update()");
  if ((how.snapshotEvery ?? 0) > 0 && typeof how.snapshotType !== "string") {
    const fix = 'pass one such as snapshotType: "v1", and change it with any code that affects the state';
    throw new TypeError(`snapshotEvery requires a snapshotType: ${fix}`);
  }
  if (how.snapshotCodec !== undefined) checkCodec(how.snapshotCodec, "snapshotCodec");
}

export async function update(
  appender: Appender,
  stream: string,
  how: AnyFold,
  decision: Decision<unknown>,
  { partial = false, ...options }: DecideOptions,
): Promise<Appended | null> {
  checkFold(how);
  const { requests } = appender;
  const { snapshotEvery = 0, snapshotType: type, snapshotCodec } = how;
  let snapshot: Params | undefined;
  const appended = await untilStored(appender, stream, options, async (read) => {
    let found: Folded | null = null;
    while (found === null) found = await foldStream(requests, read, stream, how, partial);
    const { state, version, folded, restored, isLive, head } = found;
    // The state is encoded first, because the decision may modify it.
    const due = snapshotEvery > 0 && !found.keepsSnapshot && folded - restored >= snapshotEvery;
    let data = due ? await encodeSnapshot(stream, state, snapshotCodec) : null;
    if (data && found.isPartial) data = Buffer.concat([data.length > 0 ? data : Buffer.from("null"), PARTIAL_MARK]);
    snapshot = data
      ? { stream, version: wholeNumber(folded, "version"), data, type, head: wholeNumber(head, "head") }
      : undefined;
    // A deletion and an undelete keep the version, so the stream's state is checked too.
    const checks = version > 0 ? [{ stream, expected_version: isLive ? "stream_exists" : "no_stream" }] : undefined;
    return {
      decide: () => decision(state),
      guard: { expect: { [stream]: version } },
      checks,
    };
  });
  if (appended && snapshot) await storeSnapshot(requests, snapshot, options);
  return appended;
}
