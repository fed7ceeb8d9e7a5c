/**
 * Turns events from the wire into plain objects: JSON, then the upcaster, then the codec.
 *
 * A payload that cannot be decoded never fails the read. Its property throws when it is accessed instead, so the other
 * events, and the other fields of that event, stay usable.
 */

import { type Codec, checkCodec, decode } from "./codecs.js";
import type { RawEvent, StoredEvent } from "./events.js";
import { idFromBytes } from "./ids.js";
import { entriesOf, exact } from "./options.js";
import { NOT_JSON, notJson, parseJson } from "./payload.js";

type Upcaster = (data: unknown) => unknown;
type Event = { -readonly [Name in keyof StoredEvent]: StoredEvent[Name] };

function describe(event: Event): string {
  return `event ${event.position} (${event.type}, ${event.stream} ${event.version})`;
}

const TO_JSON: PropertyDescriptor = {
  writable: true,
  configurable: true,
  value(this: Event) {
    const { position, version, created, id, stream, type, data, metadata, tags, erased } = this;
    return { position, version, created, id, stream, type, data, metadata, tags, ...(erased && { erased }) };
  },
};

/** Binary payloads are valid, so the property is hidden from copies instead of making them throw. */
function binary(name: string): PropertyDescriptor {
  return {
    enumerable: false,
    get(this: Event) {
      throw notJson(`the ${name} of ${describe(this)}`);
    },
  };
}
const BINARY_DATA = binary("data");
const BINARY_METADATA = binary("metadata");

export class EventReader {
  readonly codecs: ReadonlyMap<string, Codec>;
  private readonly upcasters: ReadonlyMap<string, Upcaster | undefined>;
  private readonly converts: boolean;
  /** The validations of asynchronous schemas, by event. */
  private validations: WeakMap<object, Promise<void>> | undefined;
  // Neighboring events usually share these.
  private stream = "";
  private category = "";
  private createdNs = 0n;
  private createdMs = 0;

  constructor(upcasters: object = {}, codecs: object = {}) {
    this.upcasters = new Map(entriesOf<Upcaster>(upcasters, "upcast"));
    this.codecs = new Map(entriesOf<Codec>(codecs, "types"));
    for (const [type, codec] of this.codecs) checkCodec(codec, `types.${type}`);
    this.converts = this.upcasters.size + this.codecs.size > 0;
  }

  /** Returns the events. `erased` lists the positions of erased ones. Call settle() before handing them out. */
  read(raws: readonly RawEvent[], erased: readonly number[] = []): StoredEvent[] {
    const flagged = erased.length > 0 ? new Set(erased) : undefined;
    return raws.map((raw) => this.readOne(raw, flagged?.has(raw[0]) ?? false));
  }

  /** Waits until asynchronous schemas have decoded the events. */
  async settle(events: readonly StoredEvent[]): Promise<void> {
    const { validations } = this;
    if (validations) await Promise.all(events.map((event) => validations.get(event)));
  }

  private readOne(raw: RawEvent, erased: boolean): StoredEvent {
    if (raw[4] !== this.stream) {
      this.stream = raw[4];
      const dash = this.stream.indexOf("-");
      this.category = dash < 0 ? this.stream : this.stream.slice(0, dash);
    }
    if (raw[2] !== this.createdNs) {
      this.createdNs = BigInt(raw[2]);
      this.createdMs = Number(this.createdNs / 1_000_000n);
    }
    const event: Event = {
      position: exact(raw[0], "the position"),
      version: exact(raw[1], "the version"),
      created: new Date(this.createdMs),
      createdNs: this.createdNs,
      id: idFromBytes(raw[3]),
      stream: this.stream,
      category: this.category,
      type: raw[5],
      data: parseJson(raw[6]),
      dataBytes: raw[6],
      metadata: parseJson(raw[7]),
      metadataBytes: raw[7],
      tags: raw[8],
      erased,
    };
    Object.defineProperty(event, "toJSON", TO_JSON);
    if (event.metadata === NOT_JSON) Object.defineProperty(event, "metadata", BINARY_METADATA);
    if (event.data === NOT_JSON) Object.defineProperty(event, "data", BINARY_DATA);
    else if (this.converts && !(erased && event.dataBytes.length === 0)) this.convert(event);
    return event;
  }

  private convert(event: Event): void {
    const upcaster = this.upcasters.get(event.type);
    const codec = this.codecs.get(event.type);
    try {
      if (upcaster) event.data = upcaster(event.data);
      if (codec) event.data = decode(codec, event.data, `the data of ${describe(event)}`);
    } catch (error) {
      this.reject(event, error);
      return;
    }
    if (codec && event.data instanceof Promise) {
      const accept = (data: unknown) => {
        event.data = data;
      };
      this.validations ??= new WeakMap();
      this.validations.set(
        event,
        event.data.then(accept, (error) => this.reject(event, error)),
      );
    }
  }

  private reject(event: Event, error: unknown): void {
    // Replacement data need not have the type's shape, and older nodes do not flag erased events everywhere.
    if (event.erased || event.dataBytes.length === 0) {
      event.data = parseJson(event.dataBytes);
      return;
    }
    Object.defineProperty(event, "data", {
      get() {
        throw error;
      },
    });
  }
}
