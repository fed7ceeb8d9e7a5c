/** The Client class and its options. */

import { inspect } from "node:util";
import { parseAddress, urlOfEnvironment } from "./address.js";
import {
  type Erasure,
  type ErasureStatus,
  eraseToWire,
  type HowToErase,
  readErasure,
  readErasureStatus,
  type ToErase,
} from "./erasure.js";
import {
  AccessDenied,
  CheckpointConflict,
  ConditionFailed,
  EventIdConflict,
  NotFound,
  Refused,
  StreamDeleted,
  StreamNotFound,
  Timeout,
  Unavailable,
  Unsupported,
  WrongExpectedVersion,
} from "./errors.js";
import {
  type AnyEvents,
  type Appended,
  type Asked,
  type Batch,
  type Condition,
  checkpointToWire,
  conditionToWire,
  type Expected,
  eventList,
  forgetIds,
  idToBytes,
  keepIds,
  type Loaded,
  type Made,
  type NewCheckpoint,
  type NewEvent,
  type NewEvents,
  newId,
  type RawEvent,
  type ReadyEvent,
  type Retention,
  readCheckpoint,
  readEvent,
  readSnapshot,
  readyEvent,
  type Snapshot,
  type StoredCheckpoint,
  type StoredEvent,
  type StreamInfo,
  type TypeOf,
  toBytes,
  type Upcasters,
} from "./events.js";
import { Machine } from "./machine.js";
import { Call, type CallOptions } from "./node.js";
import { exact, refuseUnknown, wholeNumber } from "./options.js";
import { Process } from "./process.js";
import { type Names, nameList, type Query, queryParam, queryToWire, targetToWire } from "./query.js";
import { endBySignal } from "./signals.js";
import { Sockets } from "./sockets.js";

const URL_DEFAULT = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003";
const NARROWED = "decide() needs all matching events, but this account may not read some of them";
const LAST_ATTEMPT = 0.1; // with less of its time left, a decision is not tried again: it would end without an outcome
const TIMEOUT_MS_MAX = 3_600_000; // as nodes have it
const EXPECTATIONS: readonly unknown[] = ["any", "no_stream", "stream_exists"];
const EACH = ["timeoutMs", "signal"];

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

export interface AppendOptions<Events = AnyEvents> extends Options {
  /**
   * The stream's expected version: a number, "no_stream" or "stream_exists". For several streams, pass { stream:
   * version }, which may include streams that are not written. A mismatch throws WrongExpectedVersion.
   */
  expect?: Expected | Readonly<Record<string, Expected>> | undefined;
  /** If any event matches this condition, the append throws ConditionFailed. */
  condition?: Condition<TypeOf<Events>> | readonly Condition<TypeOf<Events>>[] | undefined;
  /** A checkpoint to store atomically with the events. */
  checkpoint?: NewCheckpoint | undefined;
}

/** `after` (exclusive) and `to` (inclusive) are versions for a stream, and positions otherwise. */
export interface ReadOptions extends Options {
  after?: number | undefined;
  to?: number | undefined;
  backward?: boolean | undefined;
  limit?: number | undefined;
  /** Sets `event.erased` on erased events. */
  marks?: boolean | undefined;
  /** Omits erased events. Not available when reading a stream. */
  skipErased?: boolean | undefined;
  consistency?: Consistency | undefined;
}

export interface CheckpointOptions extends Options {
  epoch?: number | undefined;
  /** Stores the checkpoint only if this is the stored position. 0 means that none is stored. */
  ifPosition?: number | undefined;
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

/** How to compute a state from the events of a stream. */
export interface Fold<State, Event> {
  initial: State;
  fold: (state: State, event: Event) => State;
  /** Stores the state as a JSON snapshot after this many events. Later updates start from it. */
  snapshotEvery?: number | undefined;
  /** Change this whenever you change `fold`. Snapshots of other types are ignored. */
  snapshotType?: string | undefined;
}

interface Write {
  stream: string;
  events: unknown[];
  expected_version?: number | bigint | string;
}

// biome-ignore lint/suspicious/noExplicitAny: answers of nodes, as docs/reference/protocol.md has them
type Answer = any;
type Params = Record<string, unknown>;

/** Events of one stream that follow each other make one write, so that the log has all events in this order. */
function writesOf(events: readonly ReadyEvent[]): Write[] {
  const writes: Write[] = [];
  for (const event of events) {
    if (writes.at(-1)?.stream !== event.stream) writes.push({ stream: event.stream, events: [] });
    writes.at(-1)?.events.push(event.wire);
  }
  return writes;
}

/** Put into each stream's first write what is expected of it. Returns checks of streams that are not written. */
function expectOf(writes: readonly Write[], expect: Expected | Readonly<Record<string, Expected>>): Params[] {
  const first = new Map<string, Write>();
  for (const write of writes) if (!first.has(write.stream)) first.set(write.stream, write);
  let wanted: [string, Expected][];
  if (typeof expect === "object" && expect !== null) {
    wanted = Object.entries(expect);
  } else {
    const [stream] = first.keys();
    if (first.size !== 1 || stream === undefined) {
      throw new TypeError(`${first.size} streams are written: use expect: { stream: version }`);
    }
    wanted = [[stream, expect]];
  }
  const checks: Params[] = [];
  for (const [stream, value] of wanted) {
    if (!EXPECTATIONS.includes(value) && !(Number.isSafeInteger(value) && (value as number) >= 0)) {
      const known = EXPECTATIONS.join(", ");
      throw new RangeError(
        `the expectation for '${stream}' is ${inspect(value)}: expected a version or one of ${known}`,
      );
    }
    const expected = typeof value === "number" ? wholeNumber(value, "expect") : value;
    const write = first.get(stream);
    if (write) write.expected_version = expected;
    else if (expected !== "any") checks.push({ stream, expected_version: expected });
  }
  return checks;
}

function listOf<Item>(items: Item | readonly Item[] | undefined): readonly Item[] {
  if (items === undefined) return [];
  return Array.isArray(items) ? items : [items as Item];
}

/**
 * A client, created by connect(). It opens connections on demand, and idle connections do not keep the process alive.
 *
 * Every call has a deadline. Until then, the client retries on other nodes when that is safe. Events keep their IDs
 * across retries, so none is stored twice. Reads include this client's earlier writes.
 */
export class Client<Events = AnyEvents> {
  private readonly machine: Machine;
  /** @internal */
  readonly io: Sockets;
  private readonly processes = new Map<string, Process>();

  /** @internal */
  constructor(url: string, upcast: Upcasters<Events>) {
    this.machine = new Machine(parseAddress(url), upcast as Upcasters);
    this.io = new Sockets(this.machine);
  }

  /** Close all connections, ending any calls and subscriptions in progress. */
  async close(): Promise<void> {
    this.stop();
    await this.io.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * The highest position that this client has seen. Pass it to another client's observe() to let that client read this
   * one's writes.
   */
  get position(): number {
    return this.machine.position;
  }

  /** Make later reads include everything up to this position. */
  observe(position: number): void {
    this.machine.observe(position);
  }

  // ---- calls ----

  private deadlineOf(options: Options): [ms: number, deadline: number] {
    const ms = options.timeoutMs ?? this.machine.address.timeoutMs;
    if (typeof ms !== "number" || !(ms > 0 && ms <= TIMEOUT_MS_MAX)) {
      throw new RangeError(`timeoutMs is ${inspect(ms)}: expected a number above 0 and at most ${TIMEOUT_MS_MAX}`);
    }
    return [ms, this.io.now() + ms];
  }

  /** The same options with the time that is left. */
  private left<Given extends Options>(options: Given, deadline: number): Given {
    return { ...options, timeoutMs: Math.max(deadline - this.io.now(), 1) };
  }

  private async send(method: string, params: Params, options: Options, how: CallOptions = {}): Promise<Answer> {
    const [timeoutMs] = this.deadlineOf(options);
    const { signal } = options;
    try {
      return await this.io.call(new Call(method, params, timeoutMs, how), signal);
    } catch (error) {
      if (error instanceof Error && error !== signal?.reason) Error.captureStackTrace(error); // of whoever waits for it
      throw error;
    }
  }

  private query(method: string, params: Params, options: Options & { consistency?: Consistency }): Promise<Answer> {
    const { consistency } = options;
    const needs = params.marks || params.erased ? "erase" : params.deleted ? "life" : undefined;
    if (consistency === undefined) return this.send(method, params, options, { inSession: true, needs });
    const asked = typeof consistency === "string" ? consistency : { at_least: wholeNumber(consistency, "consistency") };
    return this.send(method, { ...params, consistency: asked }, options, { needs });
  }

  /**
   * Call any method of docs/reference/protocol.md. Set `write` if it changes anything, so that it is not retried after
   * an unknown outcome. `needs` names a feature that the node must list in `hello`; otherwise the call is not sent.
   * Integers beyond the safe range are returned as bigint.
   */
  call(
    method: string,
    params: Params = {},
    options: Options & { write?: boolean; needs?: string } = {},
  ): Promise<Answer> {
    refuseUnknown(options, [...EACH, "write", "needs"], "call()");
    const { write = false, needs } = options;
    return this.send(method, params, options, { toLeader: write, repeatable: !write, needs });
  }

  /** `erased`: positions, if they were asked for. */
  private readAll<Event = StoredEvent<Events>>(raws: RawEvent[], erased: readonly number[] = []): Event[] {
    const marked = new Set(erased);
    return raws.map((raw) => readEvent(raw, this.machine.upcasters, marked.has(raw[0])) as Event);
  }

  // ---- append ----

  /** Append the events atomically. */
  async append(events: NewEvents<Events>, options: AppendOptions<Events> = {}): Promise<Appended> {
    const listed = eventList(events);
    refuseUnknown(options, [...EACH, "expect", "condition", "checkpoint"], "append()");
    return this.write(listed, options);
  }

  private async write(
    events: readonly NewEvent[],
    options: AppendOptions<Events>,
    moreTags?: readonly string[],
  ): Promise<Appended> {
    const ready = events.map((event) => readyEvent(event, moreTags));
    const writes = writesOf(ready);
    const { expect, checkpoint } = options;
    const checks = expect === undefined ? [] : expectOf(writes, expect);
    const conditions = listOf(options.condition).map(conditionToWire);
    const request: Params = {
      writes: writes.length > 0 ? writes : undefined,
      checks: checks.length > 0 ? checks : undefined,
      condition: conditions.length > 0 ? conditions : undefined,
      checkpoint: checkpoint && checkpointToWire(checkpoint),
    };
    if (Object.values(request).every((part) => part === undefined)) throw new TypeError("there is nothing to append");
    request.on_conflict = "events";
    let answer: Answer;
    try {
      answer = await this.send("append", request, options, { toLeader: true, hasIds: writes.length > 0 });
      forgetIds(events, ready);
    } catch (error) {
      if (error instanceof Refused && !(error instanceof EventIdConflict)) forgetIds(events, ready);
      else keepIds(events, ready);
      throw error;
    }
    const appended: Appended = {
      firstPosition: answer.first_position ?? answer.position,
      position: answer.position,
      version: answer.versions[ready.at(-1)?.stream ?? ""] ?? 0,
      versions: answer.versions,
      duplicate: answer.duplicate,
      createdNs: BigInt(answer.created ?? 0),
    };
    if (checkpoint && answer.checkpoint) appended.checkpoint = readCheckpoint(checkpoint.consumer, answer.checkpoint);
    return appended;
  }

  /**
   * Append events with a tag that no event has yet, such as "email:ada@example.org". The tag is added to the events. If
   * it is taken, ConditionFailed is thrown with the event that has it.
   */
  async unique(tags: Names, events: NewEvents<Events>, options: Options = {}): Promise<Appended> {
    refuseUnknown(options, EACH, "unique()");
    const wanted = nameList(tags, "tags");
    const made = eventList(events);
    if (made.length === 0) throw new TypeError("there is no event to carry the tag");
    const condition = wanted.map((tag) => ({ failIf: { tags: tag } }));
    return this.write(made, { ...options, condition }, wanted);
  }

  /**
   * Read the matching events, pass them to `decision`, and append its result on the condition that no new event
   * matches.
   *
   * After a conflict, `decision` is called again with the new events included. ConditionFailed is thrown if the
   * conflicts continue until the timeout. Returns null if `decision` returns no event.
   */
  async decide<const Asking extends Query<TypeOf<Events>>>(
    query: Asking,
    decision: (events: StoredEvent<Events, Asked<Events, Asking>>[]) => Made<Events> | Promise<Made<Events>>,
    options: Options = {},
  ): Promise<Appended | null> {
    refuseUnknown(options, EACH, "decide()");
    const [ms, deadline] = this.deadlineOf(options);
    const events: StoredEvent<Events, Asked<Events, Asking>>[] = [];
    let seen = 0;
    for (;;) {
      seen = await this.readOn(query, events, seen, options, deadline);
      const made = eventList(await decision([...events]));
      if (made.length === 0) return null;
      try {
        return await this.write(made, { ...this.left(options, deadline), condition: { failIf: query, after: seen } });
      } catch (error) {
        if (!(error instanceof ConditionFailed) || this.io.now() > deadline - ms * LAST_ATTEMPT) throw error;
        this.observe(error.position);
      }
    }
  }

  /** Add the events behind `seen`. Returns the position up to which all are there. */
  private async readOn(query: Query, events: unknown[], seen: number, options: Options, deadline: number) {
    const request: Params = { query: queryToWire(query), from: wholeNumber(seen + 1, "from") };
    for (;;) {
      const page = await this.query("read_all", request, this.left(options, deadline));
      if (page.narrowed) throw new AccessDenied(NARROWED, { needs: "read" });
      for (const event of this.readAll(page.events)) events.push(event);
      if (page.end) return Math.max(seen, exact(page.head, "the head"));
      request.from = wholeNumber(page.next, "next");
    }
  }

  /**
   * Like decide(), for one stream. `how.fold` computes the state from the stream's events, and `decision` returns new
   * events for that state. They are appended on the condition that the stream has not changed, and may include events
   * for other streams.
   */
  async update<State>(
    stream: string,
    how: Fold<State, StoredEvent<Events>>,
    decision: (state: State) => Made<Events> | Promise<Made<Events>>,
    options: Options = {},
  ): Promise<Appended | null> {
    refuseUnknown(how, ["initial", "fold", "snapshotEvery", "snapshotType"], "update()");
    refuseUnknown(options, EACH, "update()");
    const { fold, snapshotEvery = 0, snapshotType = "" } = how;
    const [ms, deadline] = this.deadlineOf(options);
    let state = structuredClone(how.initial);
    let folded = 0;
    if (snapshotEvery > 0) {
      const snapshot = await this.snapshotGet(stream, options);
      if (snapshot?.type === snapshotType) [state, folded] = [snapshot.data, snapshot.version];
    }
    const stored = folded;
    let version = folded;
    let appended: Appended | null = null;
    while (appended === null) {
      for await (const page of this.pagesBehind(stream, version, options, deadline)) {
        for (const event of page.events) [state, folded] = [fold(state, event), event.version];
        version = page.version;
      }
      const made = eventList(await decision(state));
      if (made.length === 0) return null;
      try {
        appended = await this.write(made, { ...this.left(options, deadline), expect: { [stream]: version } });
      } catch (error) {
        const late = this.io.now() > deadline - ms * LAST_ATTEMPT;
        if (!(error instanceof WrongExpectedVersion) || late) throw error;
        this.observe(error.events.at(-1)?.position ?? 0);
      }
    }
    if (snapshotEvery > 0 && folded - stored >= snapshotEvery) {
      await this.snapshotPut(stream, folded, state, { type: snapshotType }).catch((error) => {
        // The next update will store one, or somebody has deleted the stream meanwhile.
        const harmless = [Unavailable, StreamDeleted, WrongExpectedVersion].some((kind) => error instanceof kind);
        if (!harmless) throw error;
      });
    }
    return appended;
  }

  /** Events, and the version that the stream has with them: a higher one where its last events are gone. */
  private async *pagesBehind(stream: string, version: number, options: Options, deadline: number) {
    const request: Params = { stream, from: wholeNumber(version + 1, "from") };
    for (;;) {
      let page: Answer;
      try {
        page = await this.query("read_stream", request, this.left(options, deadline));
      } catch (error) {
        if (error instanceof StreamNotFound) return;
        throw error;
      }
      const seen = page.end ? exact(page.version, "the version") : exact(page.next, "next") - 1;
      yield {
        events: this.readAll(page.events) as StoredEvent<Events>[],
        version: Math.max(version, seen),
      };
      if (page.end) return;
      request.from = wholeNumber(page.next, "next");
    }
  }

  // ---- read ----

  /**
   * Iterate over the events of a stream (given by name), a query, or the whole log. A stream that does not exist yields
   * no events. `timeoutMs` applies to each page.
   */
  async *read<const Asking extends Query<TypeOf<Events>>>(
    what?: string | Asking,
    options: ReadOptions = {},
  ): AsyncGenerator<StoredEvent<Events, Asked<Events, Asking>>, void, undefined> {
    const known = [...EACH, "after", "to", "backward", "limit", "marks", "skipErased", "consistency"];
    refuseUnknown(options, known, "read()");
    for (const name of ["after", "to", "limit"] as const) {
      if (options[name] !== undefined) wholeNumber(options[name], name);
    }
    const { after = 0, to = Number.POSITIVE_INFINITY, backward = false, limit = Number.POSITIVE_INFINITY } = options;
    const [place, method] = typeof what === "string" ? ([1, "read_stream"] as const) : ([0, "read_all"] as const);
    const request: Params = { ...targetToWire(what), direction: backward ? "backward" : undefined };
    if (options.skipErased && place)
      throw new TypeError("skipErased cannot be combined with a stream: use a query instead");
    if (options.marks) request.marks = true;
    if (options.skipErased) request.erased = "skip";
    const begin = backward ? options.to : after + 1;
    if (begin !== undefined) request.from = wholeNumber(begin, backward ? "to" : "after");
    if (to <= after) return;
    let left = limit;
    while (left > 0) {
      request.limit = left < 10_000 ? left : left === Number.POSITIVE_INFINITY ? undefined : 10_000;
      let page: Answer;
      try {
        page = await this.query(method, request, options as Options);
      } catch (error) {
        if (error instanceof StreamNotFound) return;
        throw error;
      }
      const erased = new Set(page.erased);
      for (const raw of page.events as RawEvent[]) {
        if (raw[place] <= after || raw[place] > to) return;
        const event = readEvent(raw, this.machine.upcasters, erased.has(raw[0]));
        yield event as StoredEvent<Events, Asked<Events, Asking>>;
      }
      left -= page.events.length;
      if (page.end) return;
      request.from = wholeNumber(page.next, "next");
    }
  }

  /** Return one event by position, by ID, or by stream and version. Throws NotFound if there is none. */
  async event(
    which: { position: number } | { id: string } | { stream: string; version: number },
    options: Options = {},
  ): Promise<StoredEvent<Events>> {
    refuseUnknown(which, ["position", "id", "stream", "version"], "event()");
    refuseUnknown(options, EACH, "event()");
    const request: Params = { ...which };
    if ("id" in which) request.id = idToBytes(which.id);
    if ("position" in which) request.position = wholeNumber(which.position, "position");
    const answer = await this.query("read_event", request, options);
    return this.readAll([answer.event])[0] as StoredEvent<Events>;
  }

  /** Return the number of matching events. */
  async count(query?: Query<TypeOf<Events>>, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "count()");
    return (await this.query("count", queryParam(query), options)).count;
  }

  /** Return the store's last position. Use follow(…, { after: await head() }) to receive only new events. */
  async head(options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "head()");
    const request = { direction: "backward", limit: 1 };
    return (await this.query("read_all", request, { ...options, consistency: "linearizable" })).head;
  }

  /** Return the first position at or after a time, given as a Date or in nanoseconds since the Unix epoch. */
  async positionAt(time: Date | bigint, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "positionAt()");
    if (typeof time !== "bigint" && !(time instanceof Date)) {
      throw new TypeError(`${time} is not a time: expected a Date, or nanoseconds since 1970 as a bigint`);
    }
    const ns = typeof time === "bigint" ? time : BigInt(time.getTime()) * 1_000_000n;
    return (await this.query("position_at", { time: ns }, options)).position;
  }

  /** Return a stream's versions, event count and timestamps. Throws StreamNotFound if it has never existed. */
  async streamInfo(stream: string, options: Options = {}): Promise<StreamInfo> {
    refuseUnknown(options, EACH, "streamInfo()");
    const answer = await this.query("stream_info", { stream }, options);
    return {
      state: answer.state,
      version: answer.version,
      firstVersion: answer.first_version,
      events: answer.count,
      createdNs: BigInt(answer.created),
      updatedNs: BigInt(answer.updated),
      undeleteUntilNs: answer.undelete_until === undefined ? undefined : BigInt(answer.undelete_until),
    };
  }

  /** Permanently delete the events before a version. Returns the first remaining version. */
  async streamTruncate(stream: string, before: number, options: Options & { expect?: number } = {}): Promise<number> {
    return (await this.end("stream_truncate", { stream, before: wholeNumber(before, "before") }, options))
      .first_version;
  }

  /**
   * Soft-delete a stream. It can be undeleted until an append recreates it or the undelete period ends. Returns its
   * version.
   */
  async streamDelete(stream: string, options: Options & { expect?: number } = {}): Promise<number> {
    return (await this.end("stream_delete", { stream }, options)).version;
  }

  /**
   * Restore a deleted stream and return its version. Throws NotFound if it is not deleted or can no longer be restored.
   */
  async streamUndelete(stream: string, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "streamUndelete()");
    return (await this.end("stream_undelete", { stream }, options)).version;
  }

  /** Permanently delete a stream and reject all future appends to it. Returns its version. */
  async streamTombstone(stream: string, options: Options & { expect?: number } = {}): Promise<number> {
    return (await this.end("stream_tombstone", { stream }, options)).version;
  }

  private end(method: string, params: Params, options: Options & { expect?: number }, needs = "life"): Promise<Answer> {
    refuseUnknown(options, [...EACH, "expect"], "ending a stream");
    const { expect } = options;
    const expected = expect === undefined ? undefined : wholeNumber(expect, "expect");
    // By the id a node recognizes an earlier attempt, whatever others have done in between.
    const request = { ...params, expected_version: expected, id: idToBytes(newId()) };
    return this.send(method, request, options, { toLeader: true, needs });
  }

  /**
   * Set the retention policy of a stream, or of each stream in a category. A stream's policy overrides its category's,
   * and a limit that is not set is inherited. Returns the new revision. Throws WrongExpectedVersion if the policy is
   * not at `ifRevision`.
   */
  async retentionPut(
    whose: { stream: string } | { category: string },
    keep: { maxAgeS?: number; maxCount?: number; ifRevision?: number },
    options: Options = {},
  ): Promise<number> {
    refuseUnknown(whose, ["stream", "category"], "retentionPut()");
    refuseUnknown(keep, ["maxAgeS", "maxCount", "ifRevision"], "retentionPut()");
    const whole = (value: number | undefined, what: string) =>
      value === undefined ? undefined : wholeNumber(value, what);
    const request = {
      ...whose,
      max_age_s: whole(keep.maxAgeS, "maxAgeS"),
      max_count: whole(keep.maxCount, "maxCount"),
      if_revision: whole(keep.ifRevision, "ifRevision"),
    };
    return (await this.end("retention_put", request, options, "retention")).revision;
  }

  /** Return the effective retention policy of a stream, or the policy of a category. */
  async retentionGet(whose: { stream: string } | { category: string }, options: Options = {}): Promise<Retention> {
    refuseUnknown(whose, ["stream", "category"], "retentionGet()");
    refuseUnknown(options, EACH, "retentionGet()");
    const answer = await this.send("retention_get", { ...whose }, options, { inSession: true, needs: "retention" });
    return {
      maxAgeS: answer.max_age_s ?? undefined,
      maxCount: answer.max_count ?? undefined,
      revision: answer.revision,
      from: answer.from,
    };
  }

  /**
   * Permanently remove the data, metadata and tags of events, or only some of these fields, on all nodes. A query can
   * take several requests, and the timeout applies to each.
   */
  async erase(which: ToErase, how: HowToErase = {}, options: Options = {}): Promise<Erasure> {
    const request = eraseToWire(which, how);
    const answers = [await this.end("erase", request, options, "erase")];
    for (let last = answers[0]; (last?.next ?? null) !== null; last = answers.at(-1)) {
      const rest = { ...request, from: last.next, until: last.until };
      answers.push(await this.end("erase", rest, options, "erase"));
    }
    return readErasure(answers);
  }

  /** Return the latest erasures, or a single one, with each node's progress: hidden, removed and scrubbed. */
  async erasures(
    which: { erasure?: number; before?: number; limit?: number } = {},
    options: Options = {},
  ): Promise<ErasureStatus[]> {
    refuseUnknown(which, ["erasure", "before", "limit"], "erasures()");
    refuseUnknown(options, EACH, "erasures()");
    const answer = await this.send("erasure_status", { ...which }, options, { inSession: true, needs: "erase" });
    return answer.erasures.map(readErasureStatus);
  }

  /** Iterate over stream names and versions, by name. With `deleted`, include streams that can be undeleted. */
  streams(
    which: { prefix?: string; category?: string; deleted?: boolean } & Options = {},
  ): AsyncGenerator<[name: string, version: number]> {
    refuseUnknown(which, [...EACH, "prefix", "category", "deleted"], "streams()");
    const request: Options & Params = { ...which, deleted: which.deleted || undefined };
    return this.list("stream_list", "streams", request);
  }

  /** Iterate over category names and their event counts. */
  categories(which: { prefix?: string } & Options = {}): AsyncGenerator<[name: string, events: number]> {
    refuseUnknown(which, [...EACH, "prefix"], "categories()");
    return this.list("category_list", "categories", which);
  }

  /** Iterate over event types and their event counts. */
  types(which: { prefix?: string } & Options = {}): AsyncGenerator<[type: string, events: number]> {
    refuseUnknown(which, [...EACH, "prefix"], "types()");
    return this.list("type_list", "types", which);
  }

  private async *list(method: string, key: string, which: Options): AsyncGenerator<Answer, void, undefined> {
    const { timeoutMs, signal, ...request } = which as Options & Params;
    for (;;) {
      const page = await this.query(method, request, { timeoutMs, signal });
      yield* page[key];
      if (page.end) return;
      request.after = page.next;
    }
  }

  // ---- follow ----

  /**
   * Subscribe to the events after `after`, and yield them in batches: first history, then new events.
   *
   * If a node fails, the subscription resumes on another one without gaps or repeats. Store `batch.position` together
   * with the results of the batch, and pass it as `after` to resume. Empty batches advance the position while nothing
   * matches. OtherStore is thrown if the store is restored or recreated.
   */
  async *follow<const Asking extends Query<TypeOf<Events>>>(
    what?: string | Asking,
    options: FollowOptions = {},
  ): AsyncGenerator<Batch<StoredEvent<Events, Asked<Events, Asking>>>, void, undefined> {
    refuseUnknown(options, ["after", "signal", "life", "skipErased"], "follow()");
    const { after = 0, signal, life = false, skipErased = false } = options;
    wholeNumber(after, "after");
    if (signal?.aborted) return;
    const ofLog = life || skipErased;
    const target = ofLog && typeof what === "string" ? targetToWire({ streams: what }) : targetToWire(what);
    const more = { ...(life && { life }), ...(skipErased && { erased: "skip" }) };
    const subscription = this.io.follow({ ...target, ...more }, after);
    const cancel = () => this.io.cancel(subscription);
    signal?.addEventListener("abort", cancel, { once: true });
    try {
      while (!signal?.aborted) {
        const batch = await this.io.next(subscription);
        if (batch === undefined) return;
        yield batch as unknown as Batch<StoredEvent<Events, Asked<Events, Asking>>>;
      }
    } finally {
      signal?.removeEventListener("abort", cancel);
      this.io.unfollow(subscription);
    }
  }

  /**
   * Register a handler that run() calls for each matching event. It returns the events to append, or nothing.
   *
   * Its results are stored exactly once, despite crashes and concurrent instances, because they are appended atomically
   * with the checkpoint `name`. One instance works while the others wait, if the nodes support claims. The handler is
   * called again for an event whose results were not stored, so external side effects can happen twice. New events
   * derive their IDs, correlation_id and causation_id from the handled event.
   */
  process<const Asking extends Query<TypeOf<Events>>>(
    name: string,
    query: Asking,
    handler: (event: StoredEvent<Events, Asked<Events, Asking>>) => Made<Events> | Promise<Made<Events>>,
  ): void {
    nameList(name, "the name");
    if (typeof handler !== "function") throw new TypeError(`process '${name}' has no handler function`);
    queryToWire(query);
    if (this.processes.has(name)) throw new TypeError(`process '${name}' is already registered`);
    this.processes.set(name, new Process(this as unknown as Client, name, query, handler as never));
  }

  /**
   * Run the named processes, or all of them, until stop() is called or the signal aborts. The current events are
   * finished first. If one process throws, all stop and the error is thrown. Ctrl-C or SIGTERM ends the program after
   * the current events; a second signal ends it immediately.
   */
  async run(options: { names?: readonly string[]; signal?: AbortSignal } = {}): Promise<void> {
    refuseUnknown(options, ["names", "signal"], "run()");
    const { names = [...this.processes.keys()], signal } = options;
    const chosen = names.map((name) => {
      const process = this.processes.get(name);
      if (!process) throw new TypeError(`there is no process '${name}'`);
      return process;
    });
    if (chosen.length === 0)
      throw new TypeError("there is no process to run: register one with process(name, query, handler)");
    if (signal?.aborted) return;
    const stop = () => {
      for (const process of chosen) process.stop();
    };
    signal?.addEventListener("abort", stop, { once: true });
    const ended = endBySignal(stop);
    const running = chosen.map((process) => process.run());
    try {
      await Promise.all(running);
    } finally {
      stop();
      await Promise.allSettled(running);
      signal?.removeEventListener("abort", stop);
      ended();
    }
  }

  /** Make run() return after the current events. */
  stop(): void {
    for (const process of this.processes.values()) process.stop();
  }

  // ---- checkpoints ----

  /** Return a consumer's checkpoint, or null if it has none. */
  async checkpointGet(
    consumer: string,
    options: Options & { consistency?: Consistency } = {},
  ): Promise<StoredCheckpoint | null> {
    refuseUnknown(options, [...EACH, "consistency"], "checkpointGet()");
    const answer = await this.found(this.query("checkpoint_get", { consumer }, options));
    return answer && readCheckpoint(consumer, answer);
  }

  private async found(answer: Promise<Answer>): Promise<Answer> {
    try {
      return await answer;
    } catch (error) {
      if (error instanceof NotFound) return null;
      throw error;
    }
  }

  /**
   * Store a consumer's position. Throws CheckpointConflict if the stored position is not `ifPosition`, or the stored
   * epoch is higher.
   */
  async checkpointPut(consumer: string, position: number, options: CheckpointOptions = {}): Promise<void> {
    refuseUnknown(options, [...EACH, "epoch", "ifPosition"], "checkpointPut()");
    const { epoch, ifPosition } = options;
    const request = checkpointToWire({ consumer, position, epoch, ifPosition });
    await this.send("checkpoint_put", request, options, { toLeader: true });
  }

  /** Store a consumer's position unless a higher one is stored. Returns the stored position. */
  async checkpointAdvance(consumer: string, position: number, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "checkpointAdvance()");
    const [, deadline] = this.deadlineOf(options);
    for (;;) {
      const stored = await this.checkpointGet(consumer, this.left(options, deadline));
      if (stored && stored.position >= position) return stored.position;
      const before = { epoch: stored?.epoch ?? 0, ifPosition: stored?.position ?? 0 };
      try {
        await this.checkpointPut(consumer, position, { ...this.left(options, deadline), ...before });
        return position;
      } catch (error) {
        if (!(error instanceof CheckpointConflict) || this.io.now() >= deadline) throw error;
      }
    }
  }

  /**
   * Wait until a consumer's checkpoint reaches a position, so that its read model includes that event. Returns the
   * checkpoint's position, or throws Timeout. Nodes without the `checkpoint_wait` feature are polled every 20 ms.
   */
  async checkpointWait(consumer: string, position: number, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "checkpointWait()");
    const [ms, deadline] = this.deadlineOf(options);
    const request = { consumer, position: wholeNumber(position, "position") };
    try {
      return (await this.send("checkpoint_wait", request, options, { needs: "checkpoint_wait" })).position;
    } catch (error) {
      if (!(error instanceof Unsupported)) throw error;
    }
    for (;;) {
      const stored = await this.checkpointGet(consumer, this.left(options, deadline));
      const at = stored?.position ?? 0;
      if (stored && at >= position) return at;
      if (this.io.now() >= deadline) {
        throw new Timeout(`'${consumer}' is at ${at}, and did not reach ${position} within ${ms} ms`);
      }
      await this.io.sleep(20);
    }
  }

  /** Delete a consumer's checkpoint. Throws NotFound if it has none. */
  async checkpointDelete(consumer: string, options: Options = {}): Promise<void> {
    await this.delete("checkpoint_delete", { consumer }, options);
  }

  /** Iterate over the stored checkpoints, by consumer name. */
  async *checkpoints(which: { prefix?: string } & Options = {}): AsyncGenerator<StoredCheckpoint, void, undefined> {
    refuseUnknown(which, [...EACH, "prefix"], "checkpoints()");
    for await (const one of this.list("checkpoint_list", "checkpoints", which)) yield readCheckpoint(one.consumer, one);
  }

  // ---- snapshots ----

  /** Return a stream's latest snapshot and the events after it. */
  async load(stream: string, options: Options & { marks?: boolean } = {}): Promise<Loaded<StoredEvent<Events>>> {
    refuseUnknown(options, [...EACH, "marks"], "load()");
    const [, deadline] = this.deadlineOf(options);
    const request = options.marks ? { stream, marks: true } : { stream };
    const answer = await this.found(this.query("load", request, options));
    if (answer === null) return { snapshot: null, events: [], version: 0 };
    const events = this.readAll(answer.events, answer.erased);
    if (!answer.end) {
      const rest = { ...this.left(options, deadline), after: answer.next - 1 };
      for await (const event of this.read(stream, rest)) events.push(event);
    }
    const snapshot = answer.snapshot ? readSnapshot(answer.snapshot) : null;
    return { snapshot, events, version: events.at(-1)?.version ?? answer.version };
  }

  /** Store a stream's state as of `version`, as bytes or any JSON-serializable value. */
  async snapshotPut(
    stream: string,
    version: number,
    data: unknown,
    options: Options & { type?: string } = {},
  ): Promise<void> {
    refuseUnknown(options, [...EACH, "type"], "snapshotPut()");
    const request = { stream, version: wholeNumber(version, "version"), data: toBytes(data), type: options.type };
    await this.send("snapshot_put", request, options, { toLeader: true });
  }

  /** Return the latest snapshot with a version up to `maxVersion`, or null if there is none. */
  async snapshotGet(stream: string, options: Options & { maxVersion?: number } = {}): Promise<Snapshot | null> {
    refuseUnknown(options, [...EACH, "maxVersion"], "snapshotGet()");
    const { maxVersion } = options;
    const most = maxVersion === undefined ? undefined : wholeNumber(maxVersion, "maxVersion");
    const answer = await this.found(this.query("snapshot_get", { stream, max_version: most }, options));
    return answer && readSnapshot(answer);
  }

  /** Delete all snapshots of a stream. Throws NotFound if it has none. */
  async snapshotDelete(stream: string, options: Options = {}): Promise<void> {
    await this.delete("snapshot_delete", { stream }, options);
  }

  private async delete(method: string, params: Params, options: Options): Promise<void> {
    refuseUnknown(options, EACH, "deleting");
    try {
      await this.send(method, params, options, { toLeader: true });
    } catch (error) {
      if (!(error instanceof NotFound && error.outcomeUnknown)) throw error; // else an earlier attempt has done it
    }
  }
}

export interface ConnectOptions<Events = AnyEvents> {
  url?: string | undefined;
  /** Maps event types to functions that convert old data to its current form. */
  upcast?: Upcasters<Events> | undefined;
}

/**
 * Return a client for the cluster at annal://HOST:PORT,… The default is ANNAL_URL, or else ports 7001 to 7003 on this
 * machine. `Events` maps event types to the types of their data.
 */
export function connect<Events = AnyEvents>(to?: string | ConnectOptions<Events>): Client<Events>;
export function connect<Events = AnyEvents>(to: string | ConnectOptions<Events> = {}, more?: unknown): Client<Events> {
  if (typeof more === "object") {
    throw new TypeError(
      "connect() takes one argument: put options in the URL, as in annal://HOST:PORT?timeout_ms=1000",
    );
  }
  const options = typeof to === "string" ? { url: to } : to;
  refuseUnknown(options, ["url", "upcast"], "connect()");
  const { url, upcast = {} } = options as ConnectOptions<Events>;
  return new Client<Events>(url || urlOfEnvironment(process.env) || URL_DEFAULT, upcast);
}
