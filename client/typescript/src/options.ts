/** Checks arguments before anything is sent, so that a bad one fails only the call that passed it. */

import { inspect, types } from "node:util";

const DEPTH_MAX = 32;

/** Returns "Object", "Array", "Map" and so on. Unlike instanceof, this works across realms, such as Jest's sandbox. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/** Returns true for an object that keeps its contents in properties, unlike an array, a Map or a Promise. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  return Object.getPrototypeOf(value) === Object.prototype || kindOf(value) === "Object";
}

/** Describes a value for an error message without showing the contents of objects, which may be secret. */
function shown(value: unknown): string {
  return typeof value === "object" && value !== null ? `a value of class ${kindOf(value)}` : inspect(value);
}

/** Returns the entries of an object or a Map. */
export function entriesOf<Value>(map: object, what: string): [string, Value][] {
  if (types.isMap(map)) return [...map] as [string, Value][];
  if (isRecord(map) || types.isModuleNamespaceObject(map)) return Object.entries(map) as [string, Value][];
  throw new TypeError(`invalid ${what} (${shown(map)}): expected an object or a Map`);
}

/** Throws a TypeError unless `options` is an object with only known keys. A misspelled guard would guard nothing. */
export function refuseUnknown(options: object, known: readonly string[], where: string): void {
  if (!isRecord(options))
    throw new TypeError(`invalid argument for ${where}: expected { ${known.join(", ")} }, got ${shown(options)}`);
  for (const name of Object.keys(options)) {
    if (!known.includes(name))
      throw new TypeError(`unknown option '${name}' for ${where}: the options are ${known.join(", ")}`);
  }
}

/** Returns the path and the problem of the first value that MessagePack would reject or alter, if there is one. */
function encodingProblem(value: unknown, depth: number): string | undefined {
  if (typeof value === "string") return value.isWellFormed() ? undefined : " is not valid Unicode";
  if (typeof value === "bigint") return value < -(2n ** 63n) || value >= 2n ** 64n ? " exceeds 64 bits" : undefined;
  if (typeof value === "function" || typeof value === "symbol") return ` is ${shown(value)}`;
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return undefined;
  if (depth > DEPTH_MAX) return " is circular or nested too deeply";
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      const problem = encodingProblem(value[index], depth + 1);
      if (problem) return `[${index}]${problem}`;
    }
    return undefined;
  }
  if (!isRecord(value)) return ` is ${shown(value)}`;
  for (const name of Object.keys(value)) {
    const problem = encodingProblem(value[name], depth + 1);
    if (problem) return `.${name}${problem}`;
  }
  return undefined;
}

/** Throws a TypeError that names the parameter if a request cannot be encoded faithfully. */
export function checkEncodable(params: object, method: string): void {
  const problem = isRecord(params) ? encodingProblem(params, 0) : ` got ${shown(params)} as its parameters`;
  if (problem || typeof method !== "string")
    throw new TypeError(
      `cannot send the request: ${shown(method).replaceAll("'", "")}${problem ?? " is not a method name"}`,
    );
}

/** For the wire, on which numbers of more than 32 bits are whole only as bigint. */
export function wholeNumber(value: number, what: string): number | bigint {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new RangeError(`invalid ${what} ${inspect(value)}: expected an integer from 0 to 2^53 - 1`);
  }
  return value > 0xffffffff ? BigInt(value) : value;
}

/** From the wire, where whole numbers are bigint only when no number is exact. */
export function exact(value: unknown, what: string): number {
  if (typeof value === "number") return value;
  throw new RangeError(`${what} is ${value}, which is too large for a number; use call() to get it as a bigint`);
}
