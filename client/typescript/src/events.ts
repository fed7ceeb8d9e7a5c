/** Events, and the other types that calls accept and return. */

import type { Parsed } from "./codecs.js";
import { exact, refuseUnknown, wholeNumber } from "./options.js";
import { fromBytes } from "./payload.js";
import type { Names, Query } from "./query.js";

/** Maps event types to the types of their data. This default allows any type with any data. */
// biome-ignore lint/suspicious/noExplicitAny: data of events that nobody has described
export type AnyEvents = Record<string, any>;
/** Converts a union of `{ type, data }` to a map from event types to the types of their data. A map is unchanged. */
type EventMap<Events> = 0 extends 1 & Events
  ? Events
  : [Events] extends [{ type: string }]
    ? string extends Events["type"]
      ? Events
      : { [One in Events as One["type"]]: "data" extends keyof One ? One["data"] : null }
    : Events;
export type TypeOf<Events> = keyof EventMap<Events> & string;
type Side<Data, Name extends keyof Parsed<unknown, unknown>> = 0 extends 1 & Data
  ? Data
  : [Data] extends [Parsed<unknown, unknown>]
    ? Data[Name]
    : Data;
/** The data of an event type, as reads return it. */
export type DataOf<Events, Type extends TypeOf<Events>> = Side<EventMap<Events>[Type], "~output">;
/** The data of an event type, as appends accept it. */
type NewDataOf<Events, Type extends TypeOf<Events>> = Side<EventMap<Events>[Type], "~input">;
/** An expected version or state of a stream. */
export type Expected = number | "any" | "no_stream" | "stream_exists";
/** Maps event types to functions that convert old data to its current form. */
// biome-ignore lint/suspicious/noExplicitAny: earlier forms have no type any more
export type Upcasters<Events = AnyEvents> = { [Type in TypeOf<Events>]?: (data: any) => NewDataOf<Events, Type> };

// ---- read ----

/** A stored event of one type. Its fields are own properties, so it can be spread and cloned. */
export interface EventOf<Type extends string, Data> {
  /** The event's position in the log: 1, 2, 3, … with gaps. */
  readonly position: number;
  /** The event's version in its stream: 1, 2, 3, … */
  readonly version: number;
  readonly created: Date;
  /** The timestamp, in nanoseconds since the Unix epoch. Copies omit it, so that they can be written as JSON. */
  readonly createdNs: bigint;
  readonly id: string;
  readonly stream: string;
  /** The part of the stream name before the first "-". */
  readonly category: string;
  /** The current name of the event's type, even if the event is stored under a former one. */
  readonly type: Type;
  /** The name under which the event is stored. Copies omit it. */
  readonly storedType?: string;
  /**
   * The data, parsed as JSON and passed through the type's upcaster and codec. null if it is empty.
   * An integer beyond the safe range is a bigint.
   */
  readonly data: Data;
  /** The data as stored. It shares memory with the rest of its page, so copy it if you keep it for long. */
  readonly dataBytes: Uint8Array;
  /** The metadata, parsed as JSON. null if it is empty. */
  // biome-ignore lint/suspicious/noExplicitAny: whatever the writer put there
  readonly metadata: any;
  readonly metadataBytes: Uint8Array;
  readonly tags: readonly string[];
  /** Whether the event was erased. Its data is then null, or the erasure's replacement. */
  readonly erased?: boolean;
}

/** A stored event. Its `type` determines the type of its `data`. */
export type StoredEvent<Events = AnyEvents, Type extends TypeOf<Events> = TypeOf<Events>> = {
  [Name in Type]: EventOf<Name, DataOf<Events, Name>>;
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

type Bytes = ArrayBufferView | ArrayBuffer;

/** An event to append. `data` is bytes or any JSON-serializable value. */
export type NewEventOf<Type extends string, Data> = NewEventFields<Type> &
  (undefined extends Data
    ? { data?: Data | Bytes }
    : null extends Data
      ? { data?: Data | Bytes }
      : { data: Data | Bytes });

export type NewEvent<Events = AnyEvents> = {
  [Type in TypeOf<Events>]: NewEventOf<Type, NewDataOf<Events, Type>>;
}[TypeOf<Events>];

/** One event to append, or several. */
export type NewEvents<Events = AnyEvents> = NewEvent<Events> | readonly NewEvent<Events>[];

/** Events to append, or nothing. */
// biome-ignore lint/suspicious/noConfusingVoidType: a function without a return has nothing to append
export type Made<Events = AnyEvents> = NewEvents<Events> | null | undefined | void;

/** Fails an append if an event after the position `after` matches the query. */
export interface Condition<Type extends string = string> {
  failIf: Query<Type>;
  after?: number | undefined;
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
      return fromBytes(data, "the snapshot");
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
