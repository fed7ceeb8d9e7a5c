/** Builds append requests from events and expectations, and sends them. */

import { inspect, types } from "node:util";
import { encode } from "./codecs.js";
import type { Observer } from "./connection/node.js";
import type { Answer, Options, Params, Requests } from "./connection/requests.js";
import { EventIdConflict, Refused } from "./errors.js";
import {
  type AnyEvents,
  type Appended,
  type Condition,
  checkpointToWire,
  type Expected,
  type Made,
  type NewCheckpoint,
  type NewEvent,
  readCheckpoint,
  type TypeOf,
} from "./events.js";
import { type Ack, ackToWire } from "./groups.js";
import { idFromBytes, idToBytes, newIdBytes } from "./ids.js";
import { KeptRules } from "./kept-rules.js";
import { entriesOf, isRecord, refuseUnknown, wholeNumber } from "./options.js";
import { isBytes, serializable, toBytes } from "./payload.js";
import { nameList, queryToWire } from "./query.js";
import { checkReadBack, keepsValues } from "./read-back.js";
import type { Registry } from "./registry.js";
import { addTags, checkSpelling } from "./tags.js";

const EXPECTATIONS: readonly unknown[] = ["any", "no_stream", "stream_exists"];
const EVENT_FIELDS = ["stream", "type", "data", "tags", "metadata", "id"];

type Expectations = Expected | Readonly<Record<string, Expected>> | ReadonlyMap<string, Expected>;

export interface AppendOptions<Events = AnyEvents> extends Options {
  /**
   * The stream's expected version: a number, "no_stream" or "stream_exists". For several streams, pass { stream:
   * version }, which may include streams that are not written. A mismatch throws WrongExpectedVersion.
   */
  expect?: Expectations | undefined;
  /** If any event matches this condition, the append throws ConditionFailed. */
  condition?: Condition<TypeOf<Events>> | readonly Condition<TypeOf<Events>>[] | undefined;
  /** A checkpoint to store atomically with the events. */
  checkpoint?: NewCheckpoint | undefined;
  /** Events of a consumer group to acknowledge atomically. Throws LeaseLost unless the lease holds all of them. */
  ack?: Ack | undefined;
}

/** Returns metadata to add to the events of an append, or nothing. */
export type MetadataHook = () => object | null | undefined;

export interface Write {
  stream: string;
  events: ReadyEvent["wire"][];
  expected_version?: number | bigint | string;
}

/** The events of an append and the expectations for their streams, as they are sent. */
export interface Encoded {
  writes: readonly Write[];
  checks: readonly Params[];
}

/** An ID that the client has generated. It stays bytes, because most are never needed as text. */
class GeneratedId {
  readonly bytes = newIdBytes();

  toString(): string {
    return idFromBytes(this.bytes);
  }
}

type Id = string | GeneratedId;

/** An event with its final stream and ID. */
export interface ReadyEvent {
  stream: string;
  id: Id;
  wire: { type: string; data: Uint8Array; id: Uint8Array; metadata?: Uint8Array; tags?: string[] };
}

/** Returns the events as an array. Throws a TypeError for anything that is not an event. */
export function eventList(events: Made): readonly NewEvent[] {
  if (events === undefined || events === null) return [];
  const listed: readonly NewEvent[] = Array.isArray(events) ? events : [events as NewEvent];
  for (const event of listed) refuseUnknown(event, EVENT_FIELDS, "an event to append");
  return listed;
}

/** Returns an event's metadata with defaults for the keys that it lacks. Metadata that has no keys is unchanged. */
export function withDefaults(metadata: unknown, defaults: object | null | undefined): unknown {
  if (!defaults) return metadata;
  if (metadata === undefined || metadata === null) return defaults;
  const { toJSON } = metadata as { toJSON?: unknown };
  const stored = typeof toJSON === "function" && !isBytes(metadata) ? toJSON.call(metadata, "") : metadata;
  return isRecord(stored) ? { ...defaults, ...stored } : metadata;
}

/**
 * The IDs of event objects whose append had an unknown outcome, one for each time that the object occurred in it.
 * Appending the objects again reuses the IDs, so the events are stored once.
 */
const unsettled = new WeakMap<object, Id[]>();

function keepIds(events: readonly NewEvent[], ready: readonly ReadyEvent[]): void {
  for (const event of events) unsettled.set(event, []);
  for (const [index, event] of events.entries()) unsettled.get(event)?.push((ready[index] as ReadyEvent).id);
}

function forgetIds(events: readonly NewEvent[], ready: readonly ReadyEvent[]): void {
  events.forEach((event, index) => {
    const kept = unsettled.get(event);
    if (kept && `${kept[0]}` === `${ready[index]?.id}`) unsettled.delete(event);
  });
}

function idsOf(events: readonly NewEvent[]): Id[] {
  let occurrences: Map<object, number> | undefined;
  return events.map((event) => {
    const kept = unsettled.get(event);
    if (kept === undefined) return event.id ?? new GeneratedId();
    occurrences ??= new Map();
    const earlier = occurrences.get(event) ?? 0;
    occurrences.set(event, earlier + 1);
    return event.id ?? kept[earlier] ?? new GeneratedId();
  });
}

/** Groups consecutive events of one stream into a write, which preserves their order in the log. */
function writesOf(events: readonly ReadyEvent[]): Write[] {
  const writes: Write[] = [];
  let last: Write | undefined;
  for (const event of events) {
    if (last?.stream !== event.stream) {
      last = { stream: event.stream, events: [] };
      writes.push(last);
    }
    last.events.push(event.wire);
  }
  return writes;
}

/** Adds each expectation to the stream's first write. Returns the checks for streams that are not written. */
export function expectOf(writes: readonly Write[], expect: Expectations): Params[] {
  const first = new Map<string, Write>();
  for (const write of writes) if (!first.has(write.stream)) first.set(write.stream, write);
  let wanted: [string, Expected][];
  if (typeof expect === "object" && expect !== null) {
    wanted = entriesOf(expect, "expect");
  } else {
    const [stream] = first.keys();
    if (first.size !== 1 || stream === undefined) {
      throw new TypeError(
        `the append writes to ${first.size} streams, so a single expected version is ambiguous; use expect: { stream: version }`,
      );
    }
    wanted = [[stream, expect]];
  }
  const checks: Params[] = [];
  for (const [stream, value] of wanted) {
    if (!EXPECTATIONS.includes(value) && !(Number.isSafeInteger(value) && (value as number) >= 0)) {
      const known = EXPECTATIONS.join(", ");
      throw new RangeError(
        `invalid expectation ${inspect(value)} for stream '${stream}': expected a version or one of ${known}`,
      );
    }
    const expected = typeof value === "number" ? wholeNumber(value, "expect") : value;
    const write = first.get(stream);
    if (write) write.expected_version = expected;
    else if (expected !== "any") checks.push({ stream, expected_version: expected });
  }
  return checks;
}

function conditionToWire(condition: Condition, registry: Registry): Params {
  refuseUnknown(condition, ["failIf", "after"], "a condition");
  return { fail_if: queryToWire(registry.expand(condition.failIf)), after: wholeNumber(condition.after ?? 0, "after") };
}

function encodedOf(ready: readonly ReadyEvent[], expect: Expectations | undefined): Encoded {
  const writes = writesOf(ready);
  return { writes, checks: expect === undefined ? [] : expectOf(writes, expect) };
}

function requestOf({ writes, checks }: Encoded, options: AppendOptions, registry: Registry): Params {
  const { condition = [], checkpoint, ack } = options;
  const conditions = (Array.isArray(condition) ? condition : [condition]).map((one) => conditionToWire(one, registry));
  if (writes.length + checks.length + conditions.length === 0 && !checkpoint) {
    throw new TypeError("invalid append: expected at least one event, check, condition or checkpoint");
  }
  return {
    writes: writes.length > 0 ? writes : undefined,
    checks: checks.length > 0 ? checks : undefined,
    condition: conditions.length > 0 ? conditions : undefined,
    checkpoint: checkpoint && checkpointToWire(checkpoint),
    ack: ack === undefined ? undefined : ackToWire(ack),
    on_conflict: "events",
  };
}

/** The part of the library that makes an append. */
export interface Sender {
  /** The cluster ID that the append is meant for. */
  store?: string;
  /** The consumer's name, for traces. */
  consumer?: string | undefined;
  /** Tells which rejections the library resolves by itself, so that traces do not show them as errors. */
  expected?: (error: unknown) => boolean;
}

/** Settings of an append that only the client itself uses. */
interface Internal extends Sender {
  /** Tags to add to every event. */
  tags?: readonly string[];
  /** Checks to add after those of the `expect` option. */
  checks?: readonly Params[];
  /** The stream of the update() that makes this append. */
  updated?: string | undefined;
}

export class Appender {
  /** Steps that must succeed once before the next append is sent. */
  readonly preparations: ((timeoutMs: number | undefined) => Promise<void>)[] = [];
  private preparing: Promise<void> | undefined;
  private validated = Promise.resolve();
  private readonly keptRules: KeptRules;
  readonly registry: Registry;

  constructor(
    readonly requests: Requests,
    private readonly hook: MetadataHook | undefined,
  ) {
    if (hook !== undefined && typeof hook !== "function")
      throw new TypeError("invalid metadata hook: expected a function");
    this.registry = requests.machine.reader.registry;
    this.keptRules = new KeptRules(requests);
  }

  private sharedMetadata(): object | undefined {
    const metadata = this.hook?.() ?? undefined;
    if (metadata === undefined || isRecord(metadata)) return metadata;
    const returned = types.isPromise(metadata) ? "a Promise" : inspect(metadata);
    throw new TypeError(`the metadata hook returned ${returned}: expected an object, or nothing`);
  }

  private prepare(event: NewEvent, id: Id, shared: object | undefined, moreTags: readonly string[]): ReadyEvent {
    const hasTags = event.tags !== undefined && !(Array.isArray(event.tags) && event.tags.length === 0);
    const own = hasTags ? nameList(event.tags as string[], "tags") : [];
    const tags = hasTags ? [...own, ...moreTags.filter((tag) => !own.includes(tag))] : moreTags;
    const stream = event.stream ?? tags[0]?.replace(":", "-") ?? `event-${id}`;
    const { registry } = this;
    const codec = registry.codecs.get(registry.currentName(event.type));
    const data = encode(isBytes(event.data) || registry.hasFormerForm(event.type) ? undefined : codec, event.data);
    const idBytes = id instanceof GeneratedId ? id.bytes : idToBytes(id);
    const wire: ReadyEvent["wire"] = { type: registry.writtenName(event.type), data, id: idBytes };
    const metadata = withDefaults(event.metadata, shared);
    if (metadata !== undefined && metadata !== null) wire.metadata = toBytes(metadata);
    if (tags.length > 0) wire.tags = [...tags];
    if (wire.type !== event.type && !isBytes(event.data)) this.checkFormerName(event.type, wire);
    return { stream, id, wire };
  }

  /** Throws if the upcaster keeps the data under the current name, but not under the stored one. */
  private checkFormerName(type: string, wire: ReadyEvent["wire"]): void {
    const keeps = (name: string) => keepsValues(this.registry.upcasterOf(name, wire.metadata), wire.data);
    if (keeps(wire.type) || !keeps(type)) return;
    const fix = `append the former form as ${wire.type}, or set write: "${type}"`;
    throw new TypeError(`this client stores ${type} as ${wire.type}, so the upcaster would change the data; ${fix}`);
  }

  /** Returns the events as they would be stored. With `allowMissed`, they may lack the field of a declared tag. */
  encode(events: readonly NewEvent[], tags: readonly string[] = [], allowMissed = false): ReadyEvent[] {
    const shared = events.length > 0 ? this.sharedMetadata() : undefined;
    const ready = idsOf(events).map((id, index) => this.prepare(events[index] as NewEvent, id, shared, tags));
    const { tagRules } = this.registry;
    if (tagRules.size > 0) for (const { wire } of ready) addTags(tagRules, wire, allowMissed);
    return ready;
  }

  /** Throws if a condition spells a value of its events as no declared tag does. */
  checkQueriedTags(
    condition: AppendOptions["condition"],
    events: readonly NewEvent[],
    ready: readonly ReadyEvent[],
  ): void {
    if (!condition || this.registry.tagRules.size === 0) return;
    const items = [condition].flat().flatMap((one) => one?.failIf ?? []); // an invalid condition fails when it is encoded
    const queried = items.flatMap((item) => (item?.tags === undefined ? [] : nameList(item.tags, "tags")));
    if (queried.length === 0) return;
    const prefixes = new Set([...this.registry.tagRules.values()].flat().map(({ tag }) => tag.prefix));
    for (const [index, { wire }] of ready.entries()) {
      const { data, metadata } = events[index] as NewEvent;
      checkSpelling(prefixes, queried, wire.tags ?? [], [data, metadata]);
    }
  }

  /** Decodes the data as a reader would, so that no event is stored that would be read back differently. */
  async validate(events: readonly NewEvent[], ready: readonly ReadyEvent[]): Promise<void> {
    const { registry } = this;
    const waiting: Promise<unknown>[] = [];
    try {
      for (const [index, { stream, wire }] of ready.entries()) {
        const codec = registry.codecs.get(registry.currentName(wire.type));
        if (!codec) continue;
        const what = `the data of ${wire.type} for ${stream}`;
        const upcaster = registry.upcasterOf(wire.type, wire.metadata);
        const { type, data } = events[index] as NewEvent;
        const hasFormerForm = registry.hasFormerForm(type);
        const check = checkReadBack({ data, bytes: wire.data, what, codec, upcaster, hasFormerForm });
        if (check) waiting.push(check);
      }
    } catch (error) {
      waiting.push(Promise.reject(error)); // so that the earlier checks are not left unhandled
    }
    if (waiting.length > 0) await Promise.all(waiting);
  }

  /** Encodes events for send(), after which their objects may change. */
  async encodeChecked(
    events: readonly NewEvent[],
    expect: Expectations | undefined,
    condition?: AppendOptions["condition"],
  ): Promise<Encoded> {
    const ready = this.encode(events);
    this.checkQueriedTags(condition, events, ready);
    for (const { wire } of ready) {
      wire.data = Buffer.from(wire.data); // bytes are still the caller's memory
      if (wire.metadata) wire.metadata = Buffer.from(wire.metadata);
    }
    const encoded = encodedOf(ready, expect);
    if (this.registry.codecs.size > 0) await this.validate(events, ready);
    return encoded;
  }

  async append(
    events: readonly NewEvent[],
    options: AppendOptions,
    { tags = [], checks, updated, ...sender }: Internal = {},
  ): Promise<Appended> {
    const ready = this.encode(events, tags);
    if (updated) this.registry.checkUpdate(updated, ready);
    const encoded = encodedOf(ready, options.expect);
    const request = requestOf(encoded, options, this.registry);
    this.checkQueriedTags(options.condition, events, ready);
    if (checks) request.checks = [...encoded.checks, ...checks];
    if (this.registry.codecs.size > 0) await this.inOrder(this.validate(events, ready));
    try {
      const appended = await this.sendRequest(request, options, sender);
      forgetIds(events, ready);
      return appended;
    } catch (error) {
      const isSettled = error instanceof Refused && !error.outcomeUnknown && !(error instanceof EventIdConflict);
      if (isSettled) forgetIds(events, ready);
      else keepIds(events, ready);
      throw error;
    }
  }

  send(encoded: Encoded, options: Omit<AppendOptions, "expect">, sender: Sender): Promise<Appended> {
    return this.sendRequest(requestOf(encoded, options, this.registry), options, sender);
  }

  private async sendRequest(request: Params, options: AppendOptions, sender: Sender): Promise<Appended> {
    const { store } = sender;
    const writes = request.writes as Write[] | undefined;
    const { keptRules, preparations } = this;
    if (!preparations.includes(keptRules.read) && keptRules.mustRead(writes)) preparations.push(keptRules.read);
    if (preparations.length > 0) {
      await this.runPreparations(options);
      const problem = keptRules.problemOf(writes);
      if (problem) throw problem;
    }
    const how = { toLeader: true, hasIds: writes !== undefined, store };
    const send = (params: Params, observe?: Observer) =>
      this.requests.send("append", params, options, observe ? { ...how, observe } : how);
    const answer: Answer = await (this.requests.tracing?.append(request, send, sender) ?? send(request));
    const appended: Appended = {
      firstPosition: answer.first_position ?? answer.position,
      position: answer.position,
      version: answer.versions[writes?.at(-1)?.stream ?? ""] ?? 0,
      versions: answer.versions,
      duplicate: answer.duplicate,
      createdNs: BigInt(answer.created ?? 0),
    };
    const { checkpoint } = options;
    if (checkpoint && answer.checkpoint) appended.checkpoint = readCheckpoint(checkpoint.consumer, answer.checkpoint);
    return serializable(appended);
  }

  /** Concurrent appends share one run, so that they are sent in the order of their calls. */
  private runPreparations(options: AppendOptions): Promise<void> {
    const [timeoutMs] = this.requests.deadlineOf(options);
    const run = async () => {
      for (; this.preparations[0]; this.preparations.shift()) await this.preparations[0](timeoutMs);
    };
    this.preparing ??= run().finally(() => {
      this.preparing = undefined;
    });
    return this.preparing;
  }

  /** Waits for a validation and for all earlier ones, so that appends are sent in the order of their calls. */
  private inOrder(validation: Promise<void>): Promise<void> {
    const turn = Promise.allSettled([this.validated, validation]);
    this.validated = turn.then(() => {});
    return turn.then(() => validation);
  }
}
