/**
 * Turns events from the wire into objects: JSON, then the upcaster, then the codec.
 *
 * A payload that cannot be decoded never fails the read. Its property throws when it is accessed instead, so the other
 * events, and the other fields of that event, stay usable.
 */

import { decode } from "./codecs.js";
import type { EventOf, RawEvent, StoredEvent } from "./events.js";
import { idFromBytes } from "./ids.js";
import { exact } from "./options.js";
import { NOT_JSON, notJson, parseJson, withWritableBigints } from "./payload.js";
import { MetadataErased, Registry } from "./registry.js";
import { reasonOf } from "./warnings.js";

/**
 * The fields are own properties, so copies have them. `createdNs` is inherited, because JSON.stringify() would reject a
 * copy with a bigint. So are `storedType` and the methods: non-enumerable own properties would cost a tenth of the read
 * throughput.
 */
class Event implements EventOf<string, unknown> {
  readonly position: number;
  readonly version: number;
  readonly created: Date;
  readonly #createdNs: bigint;
  readonly id: string;
  readonly stream: string;
  readonly category: string;
  type: string;
  readonly #storedType: string;
  data: unknown;
  readonly dataBytes: Uint8Array;
  readonly metadata: unknown;
  readonly metadataBytes: Uint8Array;
  readonly tags: readonly string[];
  readonly erased: boolean;

  constructor(raw: RawEvent, category: string, createdNs: bigint, createdMs: number, erased: boolean) {
    this.position = exact(raw[0], "the position");
    this.version = exact(raw[1], "the version");
    this.created = new Date(createdMs);
    this.#createdNs = createdNs;
    this.id = idFromBytes(raw[3]);
    this.stream = raw[4];
    this.category = category;
    this.type = this.#storedType = raw[5];
    this.data = parseJson(raw[6]);
    this.dataBytes = raw[6];
    this.metadata = parseJson(raw[7]);
    this.metadataBytes = raw[7];
    this.tags = raw[8];
    this.erased = erased;
  }

  get createdNs(): bigint {
    return this.#createdNs;
  }

  get storedType(): string {
    return this.#storedType;
  }

  toString(): string {
    return `event ${this.position} (${this.type}, ${this.stream} ${this.version})`;
  }

  /** Returns what JSON.stringify() and console.log() show. Erased data that cannot be converted is shown as stored. */
  private shown(): object {
    const { position, version, created, id, stream, type, metadata, tags, erased } = this;
    const isRejected = erased && Object.getOwnPropertyDescriptor(this, "data")?.get !== undefined;
    const stored = isRejected ? parseJson(this.dataBytes) : NOT_JSON;
    const data = stored === NOT_JSON ? this.data : stored;
    return { position, version, created, id, stream, type, data, metadata, tags, ...(erased && { erased }) };
  }

  toJSON(): object {
    return withWritableBigints(this.shown()) as object;
  }

  [Symbol.for("nodejs.util.inspect.custom")](): unknown {
    try {
      return this.shown();
    } catch {
      return this.toString();
    }
  }
}

/** Binary payloads are valid, so the property is hidden from copies instead of making them throw. */
function binary(name: string): PropertyDescriptor {
  return {
    enumerable: false,
    get(this: Event) {
      throw notJson(`the ${name} of ${this}`);
    },
  };
}
const BINARY_DATA = binary("data");
const BINARY_METADATA = binary("metadata");

export class EventReader {
  private readonly converts: boolean;
  /** The validations of asynchronous schemas, by event. */
  private validations: WeakMap<object, Promise<void>> | undefined;
  // Neighboring events usually share these.
  private stream = "";
  private category = "";
  private createdNs = 0n;
  private createdMs = 0;

  constructor(readonly registry = new Registry({})) {
    this.converts = !registry.isEmpty;
  }

  /** Returns the events. `erased` lists the positions of erased ones. Call settle() before handing them out. */
  read(raws: readonly RawEvent[], erased: readonly number[] = []): StoredEvent[] {
    const flagged = erased.length > 0 ? new Set(erased) : undefined;
    return raws.map((raw) => this.readOne(raw, flagged?.has(raw[0]) ?? false));
  }

  /** Yields the events one at a time, and releases each element of `raws`. It does not support asynchronous schemas. */
  *drain(raws: (RawEvent | undefined)[], erased: readonly number[] = []): Generator<StoredEvent, void, undefined> {
    const flagged = erased.length > 0 ? new Set(erased) : undefined;
    for (let index = 0; index < raws.length; index++) {
      const raw = raws[index] as RawEvent;
      raws[index] = undefined;
      yield this.readOne(raw, flagged?.has(raw[0]) ?? false);
    }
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
    const event = new Event(raw, this.category, this.createdNs, this.createdMs, erased);
    if (this.converts) event.type = this.registry.currentName(event.type);
    if (event.metadata === NOT_JSON) Object.defineProperty(event, "metadata", BINARY_METADATA);
    if (event.data === NOT_JSON) Object.defineProperty(event, "data", BINARY_DATA);
    else if (this.converts && !(erased && event.dataBytes.length === 0)) this.convert(event);
    return event;
  }

  private convert(event: Event): void {
    const upcaster = this.registry.upcasterOf(event.storedType, event.metadataBytes, event.erased);
    const codec = this.registry.codecs.get(event.type);
    try {
      if (upcaster) event.data = upcaster(event.data);
      if (codec) event.data = decode(codec, event.data, `the data of ${event}`);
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

  private reject(event: Event, cause: unknown): void {
    let error = cause;
    if (error instanceof MetadataErased) error.message = `cannot decode the data of ${event}: ${error.message}`;
    else if ((event.erased || event.dataBytes.length === 0) && parseJson(event.dataBytes) === null) {
      event.data = null; // empty data may be erased without a flag that says so
      return;
    } else if (event.erased) {
      const fix = "make its upcaster and codec accept the erasure's placeholder, or check event.erased first";
      const problem = `cannot decode the data of ${event}, which was erased: ${reasonOf(error)}`;
      error = new TypeError(`${problem}; ${fix}`, { cause });
    }
    Object.defineProperty(event, "data", {
      get() {
        throw error;
      },
    });
  }
}
