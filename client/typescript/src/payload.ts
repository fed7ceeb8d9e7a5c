/** Converts payloads (data, metadata and snapshots) to bytes and back. */

import { types } from "node:util";
import { kindOf } from "./options.js";

const NO_BYTES = new Uint8Array(0);
const LONG_INTEGER = /(?:^|[\s:,[-])(?:\d{17}|9\d{15})/; // finds every integer beyond the safe range
const INTEGER = /^-?\d+$/;
const ALWAYS_LOST = ["Map", "Set", "Promise", "Error", "RegExp"];

export function isBytes(value: unknown): value is ArrayBufferView | ArrayBufferLike {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

/** Returns true if JSON.stringify() would drop the contents of an object. */
function isOpaque(value: object): boolean {
  if (Array.isArray(value) || types.isBoxedPrimitive(value) || types.isTypedArray(value)) return false;
  const kind = kindOf(value);
  if (ALWAYS_LOST.includes(kind) || Symbol.asyncIterator in value) return true;
  return Object.keys(value).length === 0 && (kind !== "Object" || Symbol.iterator in value);
}

const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };

/** Returns what JSON.stringify() writes as a bigint's digits, or any other value unchanged. */
function writable(value: unknown): unknown {
  return typeof value === "bigint" ? rawJSON(`${value}`) : value;
}

/**
 * A replacer that writes a bigint as digits, and a number beyond the safe range with an exponent, so that each is read
 * back as it is. Throws for what JSON.stringify() would write as null or {}.
 */
function keepOrReject(this: Record<string, unknown>, name: string, value: unknown): unknown {
  if (typeof value === "bigint") return writable(value);
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) return rawJSON((value as number).toExponential());
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`${value} cannot be encoded as JSON`);
  if (value === null && types.isDate(this[name])) throw new TypeError("an invalid Date cannot be encoded as JSON");
  if (typeof value === "object" && value !== null && isOpaque(value)) {
    const fix = types.isPromise(value) ? "await it" : "convert it to plain data, or pass bytes as the whole payload";
    throw new TypeError(
      `a value of class ${value.constructor?.name || kindOf(value)} cannot be encoded as JSON: ${fix}`,
    );
  }
  return value;
}

/** Like keepOrReject(), but also throws for a bigint that would be read back as a number. */
function keepType(this: Record<string, unknown>, name: string, value: unknown): unknown {
  if (typeof value === "bigint" && Number.isSafeInteger(Number(value)))
    throw new TypeError(
      `${value}n would be read back as a number; pass a number or a string, or register a codec that restores the bigint`,
    );
  return keepOrReject.call(this, name, value);
}

/**
 * Encodes a payload: bytes are unchanged, null and undefined are empty, and anything else becomes JSON.
 * `hasCodec` says that a codec decides what readers get.
 */
export function toBytes(value: unknown, hasCodec = false): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (value === undefined || value === null) return NO_BYTES;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (types.isAnyArrayBuffer(value)) return new Uint8Array(value);
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch {
    // A replacer is slow, so it is used only now. It can accept a bigint, and any other error is thrown again.
    return Buffer.from(JSON.stringify(value, hasCodec ? keepOrReject : keepType));
  }
  if (text === undefined) throw new TypeError(`a ${typeof value} cannot be encoded as JSON`);
  if (LONG_INTEGER.test(text)) return Buffer.from(JSON.stringify(value, keepOrReject));
  if (text.includes("null") || text.includes("{}")) JSON.stringify(value, keepOrReject);
  return Buffer.from(text);
}

export const NOT_JSON = Symbol("not JSON");

const byteSet = (characters: string) =>
  Uint8Array.from({ length: 256 }, (_, byte) => +characters.includes(String.fromCharCode(byte)));
const JSON_FIRST = byteSet('{["-0123456789tfn \t\r\n');
const JSON_LAST = byteSet('}]"0123456789el \t\r\n');

/** Lets JSON.stringify() write the bigint members of a parsed object or array as they are stored. */
const BIGINTS_AS_NUMBERS: PropertyDescriptor = {
  writable: true,
  configurable: true,
  value(this: object) {
    if (Array.isArray(this)) return this.map(writable);
    return Object.fromEntries(Object.entries(this).map(([name, value]) => [name, writable(value)]));
  },
};

/** Returns the value, or if it contains a bigint, a copy that JSON.stringify() accepts. */
export function withWritableBigints(value: unknown): unknown {
  if (typeof value !== "object" || value === null || isBytes(value)) return writable(value);
  const { toJSON } = value as { toJSON?: unknown };
  if (typeof toJSON === "function" && toJSON !== BIGINTS_AS_NUMBERS.value) return value;
  let copy: Record<string, unknown> | undefined;
  for (const [name, part] of Object.entries(value)) {
    const converted = withWritableBigints(part);
    if (Object.is(converted, part)) continue;
    copy ??= (Array.isArray(value) ? [...value] : { ...value }) as Record<string, unknown>;
    copy[name] = converted;
  }
  return copy ?? value;
}

/** A reviver that returns a bigint for an integer that a number cannot be trusted to hold. */
function keepInteger(this: object, _name: string, value: unknown, { source = "" }: { source?: string } = {}): unknown {
  if (typeof value !== "number" || Number.isSafeInteger(value) || !INTEGER.test(source)) return value;
  if (!Object.hasOwn(this, "toJSON")) Object.defineProperty(this, "toJSON", BIGINTS_AS_NUMBERS);
  return BigInt(source);
}

/** Returns the parsed payload, null if it is empty, or NOT_JSON. Integers beyond the safe range become bigint. */
export function parseJson(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return null;
  // Exceptions are slow, so most binary payloads are recognized without one.
  if (!JSON_FIRST[bytes[0] as number] || !JSON_LAST[bytes[bytes.length - 1] as number]) return NOT_JSON;
  const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  try {
    const text = buffer.toString();
    return LONG_INTEGER.test(text) ? JSON.parse(text, keepInteger) : JSON.parse(text);
  } catch {
    return NOT_JSON;
  }
}

export function notJson(what: string): SyntaxError {
  return new SyntaxError(`${what} is not JSON; read its bytes instead`);
}

/** Returns the parsed payload, or null if it is empty. Throws a SyntaxError that names `what` if it is not JSON. */
export function fromBytes(bytes: Uint8Array, what: string): unknown {
  const value = parseJson(bytes);
  if (value === NOT_JSON) throw notJson(what);
  return value;
}

const BIGINTS_AS_TEXT: PropertyDescriptor = {
  writable: true,
  configurable: true,
  value(this: object) {
    const entries = Object.entries(this);
    return Object.fromEntries(entries.map(([name, value]) => [name, typeof value === "bigint" ? `${value}` : value]));
  },
};

/** Lets JSON.stringify() write the bigint fields of a result, as strings of digits. Returns the result. */
export function serializable<Result extends object>(result: Result): Result {
  return Object.defineProperty(result, "toJSON", BIGINTS_AS_TEXT);
}
