/** Events, and the other types that calls accept and return. */

import { createHash, randomFillSync } from "node:crypto";
import { exact, refuseUnknown, wholeNumber } from "./options.js";
import { type Names, nameList, type Query, queryToWire } from "./query.js";

/** Maps event types to the types of their data. This default allows any type with any data. */
// biome-ignore lint/suspicious/noExplicitAny: data of events that nobody has described
export type AnyEvents = Record<string, any>;
export type TypeOf<Events> = keyof Events & string;
/** An expected version or state of a stream. */
export type Expected = number | "any" | "no_stream" | "stream_exists";
/** Maps event types to functions that convert old data to its current form. */
// biome-ignore lint/suspicious/noExplicitAny: earlier forms have no type any more
export type Upcasters<Events = AnyEvents> = { [Type in TypeOf<Events>]?: (data: any) => Events[Type] };

// ---- JSON at the edge ----

const NO_BYTES = new Uint8Array(0);

const LOST = [Map, Set, Promise, Error, RegExp];

/** JSON.stringify() writes these as null and {}: whoever reads that has lost them. */
function refuseLost(_name: string, value: unknown): unknown {
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`${value} cannot be encoded as JSON`);
  const kind = LOST.find((one) => value instanceof one);
  if (kind === Promise) throw new TypeError("a Promise cannot be encoded as JSON: await it");
  if (kind) throw new TypeError(`a value of class ${kind.name} cannot be encoded as JSON`);
  return value;
}

/** Encodes a payload: bytes are unchanged, null and undefined are empty, and anything else becomes JSON. */
export function toBytes(value: unknown): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (value === undefined || value === null) return NO_BYTES;
  const text = JSON.stringify(value);
  if (text === undefined) throw new TypeError(`a ${typeof value} cannot be encoded as JSON`);
  if (text.includes("null") || text.includes("{}")) JSON.stringify(value, refuseLost);
  return Buffer.from(text);
}

export function fromBytes(value: Uint8Array, what: () => string): unknown {
  if (value.length === 0) return null;
  try {
    return JSON.parse(Buffer.from(value.buffer, value.byteOffset, value.length).toString());
  } catch {
    throw new SyntaxError(`${what()} is not JSON: read its bytes instead`);
  }
}

// ---- ids ----

export function idFromBytes(bytes: Uint8Array): string {
  const hex = Buffer.from(bytes).toString("hex");
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
}

export function idToBytes(id: string): Uint8Array {
  if (!/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(id)) throw new TypeError(`'${id}' is not a UUID`);
  return Buffer.from(id.replaceAll("-", ""), "hex");
}

function stamp(bytes: Buffer, version: number): string {
  bytes[6] = ((bytes[6] as number) & 0x0f) | (version << 4);
  bytes[8] = ((bytes[8] as number) & 0x3f) | 0x80;
  return idFromBytes(bytes.subarray(0, 16));
}

const random = Buffer.alloc(4096); // drawn together, which is quicker
let drawn = random.length;

/** Return a new time-ordered UUID (version 7). */
export function newId(): string {
  if (drawn === random.length) {
    randomFillSync(random);
    drawn = 0;
  }
  const bytes = random.subarray(drawn, drawn + 16);
  drawn += 16;
  bytes.writeUIntBE(Date.now(), 0, 6);
  return stamp(bytes, 7);
}

/** Return the UUID (version 5) for a name. The same name always gives the same UUID. */
export function idFromName(namespace: string, name: string): string {
  return stamp(createHash("sha1").update(idToBytes(namespace)).update(name).digest(), 5);
}

// ---- read ----

/** A stored event of one type. */
export interface EventOf<Type extends string, Data> {
  /** The event's position in the log: 1, 2, 3, … with gaps. */
  readonly position: number;
  /** The event's version in its stream: 1, 2, 3, … */
  readonly version: number;
  readonly created: Date;
  /** The timestamp, in nanoseconds since the Unix epoch. */
  readonly createdNs: bigint;
  readonly id: string;
  readonly stream: string;
  /** The part of the stream name before the first "-". */
  readonly category: string;
  readonly type: Type;
  /** The data, parsed as JSON and passed through the type's upcaster. null if it is empty. */
  readonly data: Data;
  /** The data as stored. It shares memory with the rest of its page, so copy it if you keep it for long. */
  readonly dataBytes: Uint8Array;
  /** The metadata, parsed as JSON. null if it is empty. */
  // biome-ignore lint/suspicious/noExplicitAny: whatever the writer put there
  readonly metadata: any;
  readonly metadataBytes: Uint8Array;
  readonly tags: readonly string[];
  /** Whether the event was erased. Only reads with `marks` set this. */
  readonly erased?: boolean;
}

/** A stored event. Its `type` determines the type of its `data`. */
export type StoredEvent<Events = AnyEvents, Type extends TypeOf<Events> = TypeOf<Events>> = {
  [Name in Type]: EventOf<Name, Events[Name]>;
}[Type];

/** The types that a query names, or all. */
export type Asked<Events, Asking> = Asking extends readonly (infer Item)[]
  ? Asked<Events, Item>
  : Asking extends { types: Names<infer Type> }
    ? Type & TypeOf<Events>
    : TypeOf<Events>;

/** As on the wire: position, version, created, id, stream, type, data, metadata, tags. */
export type RawEvent = readonly [
  position: number,
  version: number,
  created: number | bigint,
  id: Uint8Array,
  stream: string,
  type: string,
  data: Uint8Array,
  metadata: Uint8Array,
  tags: readonly string[],
];

const UNREAD = Symbol();

class ReadEvent implements EventOf<string, unknown> {
  private read: unknown = UNREAD;

  constructor(
    private readonly raw: RawEvent,
    private readonly upcasters: Upcasters,
    readonly erased: boolean,
  ) {}

  get position() {
    return exact(this.raw[0], "the position");
  }
  get version() {
    return exact(this.raw[1], "the version");
  }
  get createdNs() {
    return BigInt(this.raw[2]);
  }
  get created() {
    return new Date(Number(this.createdNs / 1_000_000n));
  }
  get id() {
    return idFromBytes(this.raw[3]);
  }
  get stream() {
    return this.raw[4];
  }
  get category() {
    return this.raw[4].split("-", 1)[0] as string;
  }
  get type() {
    return this.raw[5];
  }
  get data() {
    if (this.read === UNREAD) {
      const value = fromBytes(this.raw[6], () => `the data of ${this}`);
      const upcasters = this.upcasters;
      this.read = Object.hasOwn(upcasters, this.type) ? upcasters[this.type]?.(value) : value;
    }
    return this.read;
  }
  get dataBytes() {
    return this.raw[6];
  }
  get metadata(): unknown {
    return fromBytes(this.raw[7], () => `the metadata of ${this}`);
  }
  get metadataBytes() {
    return this.raw[7];
  }
  get tags() {
    return this.raw[8];
  }

  toString(): string {
    return `event ${this.position} (${this.type}, ${this.stream} ${this.version})`;
  }

  /** What JSON.stringify() and console.log() show. */
  toJSON() {
    const { position, version, created, id, stream, type, data, metadata, tags } = this;
    return { position, version, created, id, stream, type, data, metadata, tags };
  }

  [Symbol.for("nodejs.util.inspect.custom")]() {
    try {
      return this.toJSON();
    } catch {
      return this.toString();
    }
  }
}

export function readEvent(raw: RawEvent, upcasters: Upcasters, erased = false): StoredEvent {
  return new ReadEvent(raw, upcasters, erased);
}

/** A lifecycle notification: a stream was truncated, deleted, undeleted or tombstoned, or events were erased. */
export interface Life {
  /** The operation that was performed. */
  readonly what: "truncated" | "deleted" | "undeleted" | "tombstoned" | "erased";
  readonly stream: string;
  /** The first remaining version of a truncated stream, and otherwise the stream's version. */
  readonly version: number;
  /** The positions of erased events, in any stream. Reread them, or discard what you derived from them. */
  readonly positions?: readonly number[];
}

/** Zero or more events from a subscription. */
export interface Batch<Event = StoredEvent> {
  readonly events: Event[];
  /** Resume from here with follow(…, { after: position }). For a stream, this is a version. */
  readonly position: number;
  /** True once the subscription has caught up. */
  readonly live: boolean;
  /** A lifecycle notification, if you requested them. A batch that has one has no events. */
  readonly life?: Life;
}

// ---- append ----

interface NewEventFields<Type extends string> {
  /**
   * By default, derived from the first tag ("course:7" becomes "course-7"). Without tags, the event gets its own
   * stream.
   */
  stream?: string | undefined;
  type: Type;
  tags?: Names | undefined;
  /** Bytes or any JSON-serializable value. */
  metadata?: unknown;
  /** A UUID, generated if it is absent. An event whose ID is already stored is not stored again. */
  id?: string | undefined;
}

/** An event to append. `data` is bytes or any JSON-serializable value. */
export type NewEventOf<Type extends string, Data> = NewEventFields<Type> &
  (undefined extends Data
    ? { data?: Data | Uint8Array }
    : null extends Data
      ? { data?: Data | Uint8Array }
      : { data: Data | Uint8Array });

export type NewEvent<Events = AnyEvents> = { [Type in TypeOf<Events>]: NewEventOf<Type, Events[Type]> }[TypeOf<Events>];

/** One event to append, or several. */
export type NewEvents<Events = AnyEvents> = NewEvent<Events> | readonly NewEvent<Events>[];

/** Events to append, or nothing. */
// biome-ignore lint/suspicious/noConfusingVoidType: a function without a return has nothing to append
export type Made<Events = AnyEvents> = NewEvents<Events> | null | undefined | void;

/** An event with its stream, id and tags as they will be. */
export interface ReadyEvent {
  stream: string;
  id: string;
  tags: string[];
  wire: Record<string, unknown>;
}

function noEvent(given: unknown): TypeError {
  return new TypeError(`${JSON.stringify(given)} is not an event to append: expected { stream, type, data }`);
}

export function eventList(events: Made): readonly NewEvent[] {
  if (events === undefined || events === null) return [];
  if (typeof events !== "object") throw noEvent(events);
  return Array.isArray(events) ? events : [events as NewEvent];
}

/** Ids of events whose append had no certain end: the same objects are the same events until it has one. */
const kept = new WeakMap<object, string>();

export function keepIds(events: readonly NewEvent[], ready: readonly ReadyEvent[]): void {
  events.forEach((event, place) => {
    kept.set(event, (ready[place] as ReadyEvent).id);
  });
}

export function forgetIds(events: readonly NewEvent[], ready: readonly ReadyEvent[]): void {
  events.forEach((event, place) => {
    if (kept.get(event) === ready[place]?.id) kept.delete(event);
  });
}

export function readyEvent(event: NewEvent, moreTags: readonly string[] = []): ReadyEvent {
  if (typeof event !== "object" || event === null) throw noEvent(event);
  refuseUnknown(event, ["stream", "type", "data", "tags", "metadata", "id"], "an event to append");
  const own =
    event.tags === undefined || (Array.isArray(event.tags) && event.tags.length === 0)
      ? []
      : nameList(event.tags, "tags");
  const tags = [...own, ...moreTags.filter((tag) => !own.includes(tag))];
  const id = event.id ?? kept.get(event) ?? newId();
  const stream = event.stream ?? tags[0]?.replace(":", "-") ?? `event-${id}`;
  const wire: Record<string, unknown> = { type: event.type, data: toBytes(event.data), id: idToBytes(id) };
  if (event.metadata !== undefined && event.metadata !== null) wire.metadata = toBytes(event.metadata);
  if (tags.length > 0) wire.tags = tags;
  return { stream, id, tags, wire };
}

/** Fails an append if an event after the position `after` matches the query. */
export interface Condition<Type extends string = string> {
  failIf: Query<Type>;
  after?: number | undefined;
}

export function conditionToWire(condition: Condition): Record<string, unknown> {
  refuseUnknown(condition, ["failIf", "after"], "a condition");
  return { fail_if: queryToWire(condition.failIf), after: wholeNumber(condition.after ?? 0, "after") };
}

/** The result of an append. */
export interface Appended {
  firstPosition: number;
  position: number;
  /** The version of the last event. */
  version: number;
  /** The new version of each stream. */
  versions: Record<string, number>;
  /** True if the events were already stored. This is then the original result. */
  duplicate: boolean;
  createdNs: bigint;
  /**
   * The stored checkpoint, if the append had one and the node reports it. After a duplicate, it can differ from the one
   * sent.
   */
  checkpoint?: Checkpoint;
}

// ---- what clients keep beside events ----

/** A consumer's progress. As part of an append, it is stored atomically with the events. */
export interface Checkpoint {
  consumer: string;
  position: number;
  /** A fencing token. The write is rejected if the stored epoch is higher. */
  epoch?: number | undefined;
}

export interface NewCheckpoint extends Checkpoint {
  /** Stores the checkpoint only if this is the stored position. 0 means that none is stored. */
  ifPosition?: number | undefined;
}

export function checkpointToWire(checkpoint: NewCheckpoint): Record<string, unknown> {
  refuseUnknown(checkpoint, ["consumer", "position", "epoch", "ifPosition"], "a checkpoint");
  const { consumer, position, epoch = 0, ifPosition } = checkpoint;
  const wire: Record<string, unknown> = { consumer };
  wire.position = wholeNumber(position, "position");
  wire.epoch = wholeNumber(epoch, "epoch");
  if (ifPosition !== undefined) wire.if_position = wholeNumber(ifPosition, "ifPosition");
  return wire;
}

export interface StoredCheckpoint extends Checkpoint {
  epoch: number;
}

export function readCheckpoint(consumer: string, answer: Record<string, unknown>): StoredCheckpoint {
  const of = `of '${consumer}'`;
  return {
    consumer,
    position: exact(answer.position, `the position ${of}`),
    epoch: exact(answer.epoch, `the epoch ${of}`),
  };
}

/** The application's state for a stream, as of a version. */
export interface Snapshot {
  version: number;
  type: string;
  /** The state, parsed as JSON. */
  // biome-ignore lint/suspicious/noExplicitAny: whatever the writer put there
  readonly data: any;
  dataBytes: Uint8Array;
}

// biome-ignore lint/suspicious/noExplicitAny: an answer of a node
export function readSnapshot({ version, type, data }: any): Snapshot {
  return {
    version,
    type,
    dataBytes: data,
    get data() {
      return fromBytes(data, () => "the snapshot");
    },
  };
}

/** A stream's latest snapshot and the events after it. */
export interface Loaded<Event = StoredEvent> {
  snapshot: Snapshot | null;
  events: Event[];
  /** 0 when the stream has no events. */
  version: number;
}

/** The retention policy of a stream or category. An undefined limit means unlimited. */
export interface Retention {
  maxAgeS: number | undefined;
  maxCount: number | undefined;
  /** How often the policy was set on this stream or category itself. */
  revision: number;
  /** The source of the policy. */
  from: "stream" | "category" | "none";
}

export interface StreamInfo {
  state: "live" | "deleted" | "tombstoned";
  version: number;
  firstVersion: number;
  events: number;
  createdNs: bigint;
  updatedNs: bigint;
  /** For a deleted stream: the deadline for undeleting it. */
  undeleteUntilNs: bigint | undefined;
}
