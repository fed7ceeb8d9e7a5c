/** A client's event types: their codecs, upcasters, former names and declared tags. */

import { inspect } from "node:util";
import { type Codec, checkCodec } from "./codecs.js";
import { UnknownEventType } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { entriesOf, isRecord, refuseUnknown } from "./options.js";
import { NOT_JSON, parseJson } from "./payload.js";
import { type Names, nameList, type QueryItem } from "./query.js";
import { type Tag, TagRule } from "./tags.js";
import { visible } from "./warnings.js";

/** The other names of an event type. */
export interface Renamed {
  /** The names under which earlier events are stored. */
  former: Names;
  /** The name under which this client stores new events: a former one, until every reader knows the current one. */
  write: string;
}

/** What an upcaster from withEnvelope() learns about an event, besides its data. */
export interface Envelope {
  /** The type as it is stored, which can be a former name. No erasure changes it. */
  readonly type: string;
  /** Whether any part of the event was erased. */
  readonly erased: boolean;
  /** The metadata, parsed as JSON. null if it is empty or is not JSON. Throws if it may be erased. */
  // biome-ignore lint/suspicious/noExplicitAny: whatever the writer put there
  readonly metadata: any;
}

/** An upcaster needs metadata that an erasure may have removed, so the meaning of the data is unknown. */
export class MetadataErased extends TypeError {}

type Upcaster = ((data: unknown, envelope?: Envelope) => unknown) & { [WRAPPED]?: true };

// Marks a result of withEnvelope(). Other upcasters get no second argument, because they may have an optional
// parameter with another meaning.
const WRAPPED = Symbol.for("@annal/client withEnvelope");

/** Returns an upcaster that receives (data, envelope), and so can tell versions apart by their type and metadata. */
// biome-ignore lint/suspicious/noExplicitAny: earlier forms have no type any more
export function withEnvelope<Data>(upcast: (data: any, envelope: Envelope) => Data): (data: any) => Data {
  if (typeof upcast !== "function")
    throw new TypeError(`invalid upcaster ${inspect(upcast)}: expected a function of (data, envelope)`);
  const upcaster = (data: unknown, envelope: Envelope = { type: "", erased: false, metadata: null }) =>
    upcast(data, envelope);
  return Object.defineProperty(upcaster, WRAPPED, { value: true });
}

const OWN_TYPES = ["annal.TimerSet", "annal.TimerCanceled", "annal.TimerDue"]; // known without being registered

interface RegistryOptions {
  upcast?: object | undefined;
  types?: object | undefined;
  tags?: object | undefined;
  renamed?: object | undefined;
  strictTypes?: boolean | Names | undefined;
}

export class Registry {
  /** By current name. */
  readonly codecs: ReadonlyMap<string, Codec>;
  /** By stored type. */
  readonly tagRules = new Map<string, readonly TagRule[]>();
  private readonly upcasters: ReadonlyMap<string, Upcaster | undefined>;
  /** By each name of a renamed type, all of its names. The current one comes first. */
  private readonly allNames = new Map<string, readonly [string, ...string[]]>();
  private readonly written = new Map<string, string>();
  /** Undefined unless types are strict. */
  private readonly known: ReadonlySet<string> | undefined;

  constructor({ upcast = {}, types = {}, renamed = {}, strictTypes: strict, tags = {} }: RegistryOptions) {
    this.upcasters = new Map(entriesOf<Upcaster>(upcast, "upcast"));
    this.codecs = new Map(entriesOf<Codec>(types, "types"));
    for (const [type, codec] of this.codecs) checkCodec(codec, `types.${type}`);
    for (const [type, names] of entriesOf<Renamed>(renamed, "renamed")) this.addFormerNames(type, names);
    for (const [type, declared] of entriesOf<Tag | Tag[] | undefined>(tags, "tags")) this.addTags(type, declared);
    const strictTypes = strict ?? this.codecs.size > 0;
    if (strictTypes === false) return;
    const listed = strictTypes === true ? [] : nameList(strictTypes, "strictTypes");
    const known = [...this.codecs.keys(), ...this.written.keys(), ...listed];
    this.known = new Set([...known, ...OWN_TYPES]);
    if (known.length === 0)
      throw new TypeError("strictTypes would reject every event; register the types, or pass a list of their names");
    for (const type of this.tagRules.keys()) {
      if (!this.known.has(this.currentName(type)))
        throw new TypeError(`the type ${type} in 'tags' is not registered; add it to 'types' or 'strictTypes'`);
    }
  }

  private addTags(type: string, declared: Tag | Tag[] = []): void {
    const current = this.currentName(type);
    if (current !== type) throw new TypeError(`${type} is a former name of ${current}; declare its tags as ${current}`);
    const rules = [declared].flat().map((tag) => new TagRule(tag, `tags.${type}`));
    for (const name of this.allNames.get(type) ?? [type]) this.tagRules.set(name, rules);
  }

  private addFormerNames(type: string, renamed: Renamed): void {
    refuseUnknown(renamed, ["former", "write"], `renamed.${type}`);
    const names = [type, ...nameList(renamed.former, `renamed.${type}.former`)] as const;
    if (!names.includes(renamed.write))
      throw new TypeError(
        `invalid renamed.${type}.write ${inspect(renamed.write)}: expected one of ${names.join(", ")}`,
      );
    for (const name of names) {
      if (this.allNames.has(name))
        throw new TypeError(`${name} occurs twice in 'renamed'; list all former names under the current name`);
      if (name !== type && (this.codecs.has(name) || this.upcasters.has(name)))
        throw new TypeError(`${name} is a former name of ${type}; register its codec and upcaster as ${type}`);
      this.allNames.set(name, names);
    }
    this.written.set(type, renamed.write);
  }

  get isEmpty(): boolean {
    return this.upcasters.size + this.codecs.size + this.allNames.size === 0;
  }

  /** Returns all names of a renamed type, and none for another type. */
  namesOf(type: string): readonly string[] {
    return this.allNames.get(type) ?? [];
  }

  currentName(type: string): string {
    return this.allNames.get(type)?.[0] ?? type;
  }

  /** Returns whether data that is appended as this type has a former form, which only the upcaster understands. */
  hasFormerForm(type: string): boolean {
    const current = this.currentName(type);
    return current !== type && this.upcasters.get(current) !== undefined;
  }

  writtenName(type: string): string {
    return this.written.get(type) ?? type;
  }

  /** Returns the function that converts the data of an event with this stored type and metadata, if there is one. */
  upcasterOf(
    type: string,
    metadataBytes: Uint8Array | undefined,
    erased = false,
  ): ((data: unknown) => unknown) | undefined {
    const upcaster = this.upcasters.get(this.currentName(type));
    if (!upcaster?.[WRAPPED]) return upcaster;
    const metadata = metadataBytes ? parseJson(metadataBytes) : null;
    const envelope = {
      type,
      erased,
      get metadata() {
        if (!erased || metadataBytes?.length) return metadata === NOT_JSON ? null : metadata;
        const fix = "check envelope.erased first, or tell versions apart by envelope.type";
        throw new MetadataErased(`its upcaster reads metadata that may have been erased; ${fix}`);
      },
    };
    return (data) => upcaster(data, envelope);
  }

  /** Returns a query that lists all names of each renamed type. An invalid argument is left to its caller. */
  expand<Given>(query: Given): Given {
    if (this.allNames.size === 0) return query;
    if (Array.isArray(query)) return query.map((item) => this.expand(item)) as Given;
    const { types } = (isRecord(query) ? query : {}) as QueryItem;
    if (types === undefined) return query;
    const names = nameList(types, "types").flatMap((name) => this.allNames.get(name) ?? name);
    return { ...query, types: [...new Set(names)] };
  }

  /** Like expand(), for a decision or a consumer. Throws if the query names a type whose first event would fail it. */
  handled<Given>(query: Given): Given {
    for (const item of this.known ? [query].flat() : []) {
      const { types } = (isRecord(item) ? item : {}) as QueryItem;
      const name = types && nameList(types, "types").find((one) => !this.known?.has(this.currentName(one)));
      if (!name) continue;
      const fix = `add it to 'types', or pass strictTypes: ["${name}"] to connect()`;
      throw new TypeError(`the type ${name} in the query is not registered; ${fix}`);
    }
    return this.expand(query);
  }

  /** Returns a handler that calls checkKnown() first. An invalid argument is left to its caller. */
  checking<Result>(handler: (event: StoredEvent) => Result): (event: StoredEvent) => Result {
    if (!this.known || typeof handler !== "function") return handler;
    return (event) => {
      this.checkKnown(event);
      return handler(event);
    };
  }

  /** If types are strict, throws UnknownEventType unless the event's type is registered. */
  checkKnown(event: StoredEvent): void {
    if (!this.known || this.known.has(event.type)) return;
    const { type, position, stream, version } = event;
    const what = `the type ${type} of the event at position ${position} (stream ${stream}, version ${version})`;
    const fix = `add it to 'types' or 'renamed', or pass strictTypes: ["${type}"] to connect()`;
    const message = visible(`${what} is not registered; ${fix}`);
    throw new UnknownEventType(message, { type, position, stream });
  }

  /** If types are strict, throws a TypeError for a type with which update() would block the next update of its stream. */
  checkUpdate(updated: string, events: readonly { stream: string; wire: { type: string } }[]): void {
    if (!this.known) return;
    for (const { stream, wire } of events) {
      if (stream !== updated || this.known.has(this.currentName(wire.type))) continue;
      const problem = `the type ${wire.type} is not registered, so any later update() of ${stream} would fail`;
      throw new TypeError(visible(`${problem}; add it to 'types', 'renamed' or 'strictTypes'`));
    }
  }
}
