/**
 * decide() and update(): read, call the application's decision, and append its result if nothing has changed.
 *
 * After a conflict, everything is read again, because events may have been deleted or erased as well as added. Once the
 * append has succeeded, nothing can make the call fail.
 */

import { createHash } from "node:crypto";
import { types } from "node:util";
import { type Appender, type AppendOptions, eventList } from "./append.js";
import { type Codec, checkCodec, decodeBytes, encode } from "./codecs.js";
import { type Answer, type Options, type Params, type Requests, unlessMissing } from "./connection/requests.js";
import { AccessDenied, AnnalError, ConditionFailed, StreamDeleted, WrongExpectedVersion } from "./errors.js";
import type { Appended, Made, StoredEvent } from "./events.js";
import { exact, refuseUnknown, wholeNumber } from "./options.js";
import { fromBytes } from "./payload.js";
import { matches, type Query, queryToWire } from "./query.js";
import { inThisRealm, isSameData } from "./realms.js";
import type { Registry } from "./registry.js";
import { Turn } from "./turns.js";
import { reasonOf, warn } from "./warnings.js";

const NARROWED = "decide() needs all matching events, but this account is not allowed to read some of them";
const BACKOFF_SHARE = 0.1; // of the timeout: the longest pause between two attempts
const BACKOFF_MAX = 1024;
const NOTES_MAX = 4096;
const DEFAULT_TYPE_PREFIX = "fold:";
/** Ends a snapshot whose state lacks truncated events. It is JSON white space, so the snapshot stays valid JSON. */
const PARTIAL_MARK = Buffer.from("\t \t ");

/** How to compute a state from the events of a stream. */
export interface Fold<State, Event> {
  initial: State;
  fold: (state: State, event: Event) => State;
  /** Stores the state as a JSON snapshot after this many events. Later updates start from it. */
  snapshotEvery?: number | undefined;
  /**
   * Snapshots of other types are ignored, which is an error if their events were truncated. The default is derived from
   * the name and source text of `fold`. If you set a type, change it whenever you change `fold`.
   */
  snapshotType?: string | undefined;
  /** Converts a state that JSON would change, such as one with a Date, a Set or a class instance. */
  snapshotCodec?: Codec<State> | undefined;
}

type Decision<Input> = (input: Input) => Made | Promise<Made>;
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

/**
 * Runs `attempt` until its append does not conflict, or the timeout has passed. `attempt` reads `target`, which is a
 * stream or a query, until `deadline`.
 */
async function untilStored(
  appender: Appender,
  target: string | Query,
  options: Options,
  attempt: (deadline: number) => Promise<[made: Made, guard: AppendOptions, checks?: Params[]]>,
): Promise<Appended | null> {
  const { io, machine } = appender.requests;
  let [ms, deadline] = appender.requests.deadlineOf(options);
  const turn = new Turn(appender.requests, options.signal);
  let key = turn.contended(() => queueKeys(target));
  const updated = typeof target === "string" ? target : undefined;
  let appended: Appended | null = null;
  let conflict: AnnalError | undefined;
  let backoff = 1; // in multiples of the time that an attempt takes
  try {
    for (;;) {
      if (key !== undefined && !turn.isTaken) {
        const queuedAt = io.now();
        await turn.take(key, ms);
        deadline += io.now() - queuedAt;
      }
      const begunAt = io.now();
      const [made, guard, checks] = await turn.run(() => attempt(begunAt + ms));
      const events = eventList(made);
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

/** Returns the events of a page. With `strictTypes`, throws UnknownEventType unless all their types are registered. */
export async function knownEvents(requests: Requests, page: Answer): Promise<StoredEvent[]> {
  const events = await requests.events(page);
  for (const event of events) requests.machine.reader.registry.checkKnown(event);
  return events;
}

export function decide(
  appender: Appender,
  query: Query,
  decision: Decision<StoredEvent[]>,
  options: Options,
): Promise<Appended | null> {
  const { requests } = appender;
  return untilStored(appender, query, options, async (deadline) => {
    const request: Params = { query: queryToWire(query) };
    const events: StoredEvent[] = [];
    for (;;) {
      const page = await requests.query("read_all", request, requests.left(options, deadline));
      if (page.narrowed) throw new AccessDenied(NARROWED, { needs: "read" });
      for (const event of await knownEvents(requests, page)) events.push(event);
      if (page.end)
        return [await decision(events), { condition: { failIf: query, after: exact(page.head, "the head") } }];
      request.from = wholeNumber(page.next, "next");
    }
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
  /** Whether the state lacks truncated events. */
  isPartial?: boolean;
  /** The type for the next snapshot. */
  type: string;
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

const digest = (text: string) => createHash("sha256").update(text).digest("hex").slice(0, 16);

/** A client's default snapshot types, which depend on the fold, the upcasters and the former names. */
class DefaultTypes {
  private static readonly byRegistry = new WeakMap<Registry, DefaultTypes>();
  private readonly byFold = new WeakMap<object, string>();
  private readonly prefix: string;
  private readonly upcasters: string;

  private constructor(registry: Registry) {
    const { names, upcasters } = registry.describeInput();
    [this.prefix, this.upcasters] = [names ? `renamed:${digest(names)}:` : DEFAULT_TYPE_PREFIX, upcasters];
  }

  static of({ machine: { reader } }: Requests): DefaultTypes {
    return DefaultTypes.byRegistry.getOrInsertComputed(reader.registry, (registry) => new DefaultTypes(registry));
  }

  typeOf(fold: AnyFold["fold"]): string {
    return this.byFold.getOrInsertComputed(fold, () => this.prefix + digest(`${fold.name} ${fold}${this.upcasters}`));
  }

  /** Returns whether a type is the default in a client that gives events the same names. "" counts as a default. */
  includes(type: string): boolean {
    return (type || DEFAULT_TYPE_PREFIX).startsWith(this.prefix);
  }
}

/** Remembers a fact about a stream. Returns false if it was known. */
function note({ machine: { streamNotes } }: Requests, key: string): boolean {
  if (streamNotes.has(key)) return false;
  if (streamNotes.size >= NOTES_MAX) streamNotes.clear();
  streamNotes.add(key);
  return true;
}

/** Events from before a stream was deleted and recreated are not part of its state. */
async function isTruncated(requests: Requests, stream: string, page: Answer, options: Options): Promise<boolean> {
  const recreated = `${page.first_version} ${stream}`;
  if (page.state !== "live" || !(page.first_version > 1) || requests.machine.streamNotes.has(recreated)) return false;
  const info = await requests.query("stream_info", { stream }, options);
  if ((info.recreated_version ?? 1) < page.first_version) return true;
  note(requests, recreated);
  return false;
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
  return true;
}

/** Starts from a snapshot that may be of an earlier version of this fold, because its events are gone. */
async function restoreUnverified(
  result: Folded,
  stream: string,
  page: Answer,
  how: AnyFold,
  isDefault: boolean,
): Promise<void> {
  const found: string = page.snapshot.type;
  if (isDefault && (await restore(result, stream, page.snapshot, how.snapshotCodec))) return;
  throw new AnnalError(
    `the state of '${stream}' cannot be computed: its events before version ${page.first_version} were truncated, and this fold cannot use its snapshot of type '${found}'; store a converted snapshot of type '${result.type}' with snapshotPut(), or pass snapshotType: "${found}" if it still fits`,
    { code: "STREAM_TRUNCATED", stream },
  );
}

/** Computes a stream's state. Returns null if events were deleted between two pages. */
async function foldStream(
  requests: Requests,
  stream: string,
  how: AnyFold,
  options: () => Options,
): Promise<Folded | null> {
  const { fold, snapshotEvery = 0, snapshotCodec } = how;
  const type = how.snapshotType ?? (snapshotEvery > 0 ? DefaultTypes.of(requests).typeOf(fold) : "");
  const warnOnce = (kind: string, problem: string) => {
    if (note(requests, `${kind} ${stream}`)) warn(`update() of the truncated stream '${stream}': ${problem}`);
  };
  const read = (from: number) => requests.query("read_stream", { stream, from: wholeNumber(from, "from") }, options());
  const result: Folded = { state: await initialState(how), version: 0, folded: 0, restored: 0, isLive: false, type };
  let page = await unlessMissing(snapshotEvery > 0 ? requests.query("load", { stream }, options()) : read(1));
  if (page === null) return result;
  const { snapshot, first_version: firstVersion } = page;
  result.isLive = page.state === "live";
  if (!snapshot) {
    const mustKnow = firstVersion > 1 && (snapshotEvery > 0 || !requests.machine.streamNotes.has(`partial ${stream}`));
    result.isPartial = mustKnow && (await isTruncated(requests, stream, page, options()));
    if (result.isPartial)
      warnOnce("partial", `no snapshot was loaded, so the state lacks the events before ${firstVersion}`);
  } else if (snapshot.type !== type || !(await restore(result, stream, snapshot, snapshotCodec))) {
    const isDefault = how.snapshotType === undefined && DefaultTypes.of(requests).includes(snapshot.type);
    // A snapshot without a type was stored by the application or an earlier release, for any default fold.
    const isForAnyFold = isDefault && snapshot.type === "";
    if (await isTruncated(requests, stream, page, options())) {
      await restoreUnverified(result, stream, page, how, isDefault);
      result.type = snapshot.type;
      warnOnce("unverified", `its snapshot may be of another fold; if it is not, pass snapshotType: "${result.type}"`);
    } else if (!(isForAnyFold && (await restore(result, stream, snapshot, snapshotCodec)))) {
      page = await read(1);
      if (page.first_version !== firstVersion) return null;
    }
  }
  if (result.restored > 0 && PARTIAL_MARK.equals(snapshot.data.subarray(-PARTIAL_MARK.length))) {
    result.isPartial = true;
    const fix = "store the correct state with snapshotPut()";
    warnOnce("partial", `its snapshot was computed without the truncated events, so the state lacks them; ${fix}`);
  }
  for (;;) {
    for (const event of await knownEvents(requests, page))
      [result.state, result.folded] = [fold(result.state, event), event.version];
    if (page.end) return { ...result, version: exact(page.version, "the version") };
    page = await read(page.next);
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
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return 0;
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

export async function update(
  appender: Appender,
  stream: string,
  how: AnyFold,
  decision: Decision<unknown>,
  options: Options,
): Promise<Appended | null> {
  refuseUnknown(how, ["initial", "fold", "snapshotEvery", "snapshotType", "snapshotCodec"], "update()");
  const { requests } = appender;
  const { snapshotEvery = 0, snapshotCodec } = how;
  if (snapshotCodec !== undefined) checkCodec(snapshotCodec, "snapshotCodec");
  let snapshot: Params | undefined;
  const appended = await untilStored(appender, stream, options, async (deadline) => {
    let found: Folded | null = null;
    while (found === null) found = await foldStream(requests, stream, how, () => requests.left(options, deadline));
    const { state, version, folded, restored, isLive, type } = found;
    // The state is encoded first, because the decision may modify it.
    const due = snapshotEvery > 0 && folded - restored >= snapshotEvery;
    let data = due ? await encodeSnapshot(stream, state, snapshotCodec) : null;
    if (data && found.isPartial) data = Buffer.concat([data.length > 0 ? data : Buffer.from("null"), PARTIAL_MARK]);
    snapshot = data ? { stream, version: wholeNumber(folded, "version"), data, type } : undefined;
    // A deletion and an undelete keep the version, so the stream's state is checked too.
    const checks = version > 0 ? [{ stream, expected_version: isLive ? "stream_exists" : "no_stream" }] : undefined;
    return [await decision(state), { expect: { [stream]: version } }, checks];
  });
  if (appended && snapshot) {
    await requests.send("snapshot_put", snapshot, options, { toLeader: true }).catch((error) => {
      const deleted = error instanceof StreamDeleted || error instanceof WrongExpectedVersion;
      if (!deleted) warn(`the events of '${stream}' were stored, but its snapshot was not: ${reasonOf(error)}`);
    });
  }
  return appended;
}
