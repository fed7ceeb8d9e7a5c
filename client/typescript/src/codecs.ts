/** Codecs, which convert between an application's values and the JSON of events and snapshots. */

import { fromBytes, toBytes } from "./payload.js";

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Validated<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** A validator that implements Standard Schema version 1, such as a schema of zod, Valibot or ArkType. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated<Output> | Promise<Validated<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** Converts a value to something that JSON can represent, and back. */
export interface Converter<Value> {
  encode(value: Value): unknown;
  // biome-ignore lint/suspicious/noExplicitAny: stored JSON has no static type
  decode(json: any): Value;
}

export type Codec<Value = unknown> = Schema<unknown, Value> | Converter<Value>;

/** The data of an event type whose schema accepts one type and returns another. */
export interface Parsed<Input, Output> {
  readonly "~input": Input;
  readonly "~output": Output;
}

/** The event types that a map of codecs describes. */
export type EventsOf<Codecs> = {
  -readonly [Type in keyof Codecs]: Codecs[Type] extends Schema<infer Input, infer Output>
    ? [Input, Output] extends [Output, Input]
      ? Output
      : Parsed<Input, Output>
    : Codecs[Type] extends Converter<infer Value>
      ? Value
      : never;
};

// Some schemas also have encode() and decode() methods, so this test comes first.
export function isSchema(codec: Codec): codec is Schema {
  return typeof (codec as Partial<Schema> | null)?.["~standard"]?.validate === "function";
}

export function checkCodec(codec: Codec, what: string): void {
  if (isSchema(codec) || (typeof codec?.encode === "function" && typeof codec.decode === "function")) return;
  throw new TypeError(`${what} is not a codec: expected a Standard Schema, or { encode, decode }`);
}

function describeIssue({ message, path = [] }: Issue): string {
  const keys = Array.from(path, (part) => String(typeof part === "object" ? part.key : part));
  return keys.length > 0 ? `${keys.join(".")}: ${message}` : message;
}

function validValue(result: Validated<unknown>, what: string): unknown {
  if (!result.issues) return result.value;
  const problems = Array.from(result.issues, describeIssue).join("; ");
  throw new TypeError(`${what} does not match its schema: ${problems}`, { cause: result.issues });
}

/** Returns the value for parsed JSON, or a promise of it if the schema is asynchronous. */
export function decode(codec: Codec, json: unknown, what: string): unknown {
  if (!isSchema(codec)) return codec.decode(json);
  const result = codec["~standard"].validate(json);
  return "then" in result ? Promise.resolve(result).then((one) => validValue(one, what)) : validValue(result, what);
}

/** Returns the bytes to store for a value. */
export function encode(codec: Codec | undefined, value: unknown): Uint8Array {
  return toBytes(codec === undefined || isSchema(codec) ? value : codec.encode(value), codec !== undefined);
}

/** Returns the value that a reader gets for stored bytes. */
export async function decodeBytes(codec: Codec | undefined, bytes: Uint8Array, what: string): Promise<unknown> {
  const json = fromBytes(bytes, what);
  return codec === undefined ? json : decode(codec, json, what);
}
