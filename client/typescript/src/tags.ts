/**
 * Tags that are declared for an event type.
 *
 * They are derived from the encoded event, exactly as a node's tag rules derive them from a stored one. They never name
 * the event's stream, because a retry is only a duplicate in its original stream.
 */

import { inspect, TextDecoder } from "node:util";
import type { ReadyEvent } from "./append.js";
import { isRecord, refuseUnknown } from "./options.js";
import { toBytes } from "./payload.js";
import { contains } from "./realms.js";

/** A tag that every event of a type gets. */
export interface Tag {
  /** The value's path in the stored JSON, such as "data.customer.id", "data.seats[]" or "metadata.tenant". */
  field: string;
  /** The text before the value, such as "customer:". */
  prefix: string;
  /** Whether the field may be absent, null or empty. Otherwise, appending such an event throws a TypeError. */
  optional?: boolean | undefined;
}

const TAG_BYTES_MAX = 255;
const KEYS_MAX = 8;
const STEP = /\[\]|\.[^.[\]"]+|\."(?:[^"\\]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*"/g;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"(\s*:)?|-?\d[\d.eE+-]*/g;
const INTEGER = /^-?\d+$/;

function isValid(tag: string): boolean {
  return !/^\$|\p{Surrogate}/u.test(tag) && !tag.includes("\0") && Buffer.byteLength(tag) <= TAG_BYTES_MAX;
}

/** Parses valid JSON so that integers keep their text, 1.0 is no integer, and the first of two equal keys counts. */
function parseAsWritten(text: string): unknown {
  const marked = text.replace(STRING_OR_NUMBER, (token, colon, offset) => {
    if (token[0] === '"') return colon ? `"${offset}:${token.slice(1)}` : token;
    return INTEGER.test(token) ? `"${token}"` : "0.5";
  });
  return JSON.parse(marked, (_, value) => {
    if (!isRecord(value)) return value;
    const members = Object.entries(value).map(([key, member]) => [key.slice(key.indexOf(":") + 1), member]);
    return Object.fromEntries(members.reverse());
  });
}

function parse(payload: Uint8Array | undefined): unknown {
  if (!payload?.length) return null;
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(payload);
    const value = JSON.parse(text);
    return JSON.stringify(value) === text ? value : parseAsWritten(text);
  } catch {
    throw new TypeError("the payload is not JSON");
  }
}

/** A validated declaration. */
export class TagRule {
  readonly source: "data" | "metadata";
  /** null stands for []. */
  private readonly keys: (string | null)[];

  constructor(
    readonly tag: Tag,
    where: string,
  ) {
    const { field, prefix, optional = false }: Partial<Tag> = tag ?? {};
    if (typeof field !== "string" || typeof prefix !== "string" || typeof optional !== "boolean") {
      throw new TypeError(
        `invalid ${where} ${inspect(tag)}: expected a tag such as { field: "data.seat", prefix: "seat:" }`,
      );
    }
    refuseUnknown(tag, ["field", "prefix", "optional"], where);
    const steps: string[] = field.match(STEP) ?? [];
    const arrays = steps.filter((step) => step === "[]").length;
    this.source = field.startsWith("data") ? "data" : "metadata";
    if (field !== this.source + steps.join("") || arrays > 1 || steps.length - arrays > KEYS_MAX) {
      throw new TypeError(
        `invalid field ${inspect(field)} in ${where}: expected a path such as data.customer.id, data.items[].sku ` +
          `or metadata.tenant, with at most ${KEYS_MAX} keys and one []`,
      );
    }
    if (!isValid(`${prefix}x`)) {
      throw new TypeError(
        `invalid prefix ${inspect(prefix)} in ${where}: it must not begin with $ or contain a zero byte, and must ` +
          `be shorter than ${TAG_BYTES_MAX} bytes`,
      );
    }
    this.keys = steps.map((one) => (one === "[]" ? null : one[1] === '"' ? JSON.parse(one.slice(1)) : one.slice(1)));
  }

  /** Returns the tags for a value that is `depth` steps along the path. Throws a TypeError if it gives none. */
  tagsOf(value: unknown, depth = 0): string[] {
    const key = this.keys[depth];
    const isEmpty = key === undefined ? value === "" : key === null && Array.isArray(value) && value.length === 0;
    if (value === null || isEmpty) {
      if (this.tag.optional) return [];
      throw new TypeError("the field is absent, null or empty; set it, or declare the tag as optional");
    }
    if (key === null) {
      if (!Array.isArray(value)) throw new TypeError("the value before [] is not an array");
      return value.flatMap((element) => this.tagsOf(element, depth + 1));
    }
    if (key !== undefined) {
      if (!isRecord(value)) throw new TypeError("the path leads through a value that is not an object");
      return this.tagsOf(Object.hasOwn(value, key) ? value[key] : null, depth + 1);
    }
    if (typeof value === "object" || (typeof value === "number" && !INTEGER.test(`${value}`))) {
      throw new TypeError("expected a string, an integer or a boolean; [] selects the elements of an array");
    }
    const tag = `${this.tag.prefix}${value}`;
    if (isValid(tag)) return [tag];
    throw new TypeError(`the tag would exceed ${TAG_BYTES_MAX} bytes, begin with $, or have an invalid character`);
  }
}

/**
 * Returns the tag that a declared tag or a tag rule gives an event with this value in its field. Use it in queries
 * instead of a template string, which spells a Date differently. Throws a TypeError if the value gives no tag.
 */
export function tagOf(prefix: string, value: string | number | bigint | boolean | { toJSON(): unknown }): string {
  const rule = new TagRule({ field: "data", prefix, optional: true }, "tagOf()");
  try {
    const [stored] = parse(toBytes([value], true)) as unknown[];
    const [tag] = rule.tagsOf(stored);
    if (tag === undefined) throw new TypeError("an absent or empty value gives no tag");
    return tag;
  } catch (error) {
    throw new TypeError(`cannot form a tag of ${inspect(value)}: ${(error as Error).message}`);
  }
}

/** Returns the text of the Date that a tag's value is the JSON of, as a template string spells it. */
function asTemplate(text: string): string | undefined {
  const date = new Date(text);
  return date.toJSON() === text ? `${date}` : undefined;
}

/**
 * Throws if a queried tag has a value of an event as a template string spells it, which no declared tag does. `tags` are
 * the event's.
 */
export function checkSpelling(
  prefixes: Iterable<string>,
  queried: readonly string[],
  tags: readonly string[],
  payloads: unknown,
): void {
  for (const prefix of prefixes) {
    const missed = queried.filter((tag) => tag.startsWith(prefix) && !tags.includes(tag));
    if (missed.length === 0) continue;
    const isMisspelled = (value: { toJSON?: () => unknown }) =>
      typeof value.toJSON === "function" &&
      typeof value.toString === "function" &&
      missed.includes(`${prefix}${value}`) &&
      !queried.includes(`${prefix}${value.toJSON()}`);
    const isMissedDate = (tag: string) => {
      const text = tag.startsWith(prefix) && !queried.includes(tag) && asTemplate(tag.slice(prefix.length));
      return !!text && missed.includes(`${prefix}${text}`);
    };
    if (contains(payloads, isMisspelled) || tags.some(isMissedDate)) {
      throw new TypeError(
        `the query has the tag ${inspect(missed[0])}, but the declared tag spells that value as JSON does, so the ` +
          `query would miss such events; form the tag with tagOf(${inspect(prefix)}, value)`,
      );
    }
  }
}

/** Returns the tags that a rule gives an encoded event. Throws a TypeError if its field gives none. */
export function derivedTags(tag: Tag, event: ReadyEvent["wire"]): string[] {
  const rule = new TagRule(tag, "a tag rule");
  return rule.tagsOf(parse(event[rule.source]));
}

/** Adds the declared tags to an encoded event, after its own. */
export function addTags(
  rules: ReadonlyMap<string, readonly TagRule[]>,
  event: ReadyEvent["wire"],
  allowMissed: boolean,
): void {
  const payloads: Record<string, unknown> = {};
  for (const rule of rules.get(event.type) ?? []) {
    try {
      payloads[rule.source] ??= parse(event[rule.source]);
      event.tags = [...new Set([...(event.tags ?? []), ...rule.tagsOf(payloads[rule.source])])];
    } catch (error) {
      if (allowMissed) continue;
      throw new TypeError(
        `cannot derive a declared tag of ${event.type} from ${rule.tag.field}: ${(error as Error).message}`,
      );
    }
  }
}
