/**
 * Data from another JavaScript realm. Jest runs the program and this package in a sandbox with its own Object, Array and
 * so on, but Node.js's functions, such as structuredClone(), return objects of the outer realm.
 */

import { isDeepStrictEqual, types } from "node:util";
import { kindOf } from "./options.js";

/** Returns true for an instance of a class of the language itself, in any realm, and false for one of a subclass. */
function isBuiltIn(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  const kind: unknown = prototype?.constructor;
  if (typeof kind !== "function" || kind.prototype !== prototype || kind.name !== kindOf(value)) return false;
  return Function.prototype.toString.call(kind).includes("[native code]");
}

/** Returns a container for a copy of the value, or undefined if the value has no parts that can be copied. */
function emptyLike(value: object): object | undefined {
  if (!isBuiltIn(value)) return kindOf(value) === "Object" ? Object.create(Object.getPrototypeOf(value)) : undefined;
  if (Array.isArray(value)) return new Array(value.length);
  if (types.isMap(value)) return new Map();
  if (types.isSet(value)) return new Set();
  if (types.isDate(value)) return new Date(value.getTime());
  if (types.isRegExp(value)) return new RegExp(value);
  return kindOf(value) === "Object" ? {} : undefined;
}

/**
 * Returns a deep copy whose objects, arrays, maps, sets, dates and regular expressions belong to this realm. If
 * `replace` returns a value for an object, that value takes its place.
 */
export function inThisRealm(
  value: unknown,
  replace?: (value: object) => unknown,
  copies = new Map<object, object>(),
): unknown {
  if (typeof value !== "object" || value === null) return value;
  const known = copies.get(value) ?? replace?.(value);
  if (known) return known;
  const copy = emptyLike(value);
  if (!copy) return value;
  copies.set(value, copy);
  const local = (part: unknown) => inThisRealm(part, replace, copies);
  if (types.isMap(value) && copy instanceof Map) for (const [key, part] of value) copy.set(local(key), local(part));
  if (types.isSet(value) && copy instanceof Set) for (const part of value) copy.add(local(part));
  for (const key of Reflect.ownKeys(value)) {
    if (!Object.prototype.propertyIsEnumerable.call(value, key)) continue;
    const part = local(Reflect.get(value, key));
    Object.defineProperty(copy, key, { value: part, enumerable: true, writable: true, configurable: true });
  }
  return copy;
}

/** Returns true for an object whose prototype is not that of a class. */
function hasPlainPrototype(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  return prototype !== null && prototype.constructor?.prototype !== prototype;
}

/** Temporal's values are immutable, and structuredClone() rejects them. */
export function isTemporal(value: object): boolean {
  return kindOf(value).startsWith("Temporal.");
}

/** Returns true for an object that shows its contents only through toJSON(), such as a Temporal value. */
function hidesContents(value: object): boolean {
  if (typeof (value as { toJSON?: unknown }).toJSON !== "function" || types.isDate(value)) return false;
  return (
    isTemporal(value) || (!ArrayBuffer.isView(value) && !(Symbol.iterator in value) && Object.keys(value).length === 0)
  );
}

/** Returns whether the value is or contains an object that passes the test. */
export function contains(value: unknown, test: (value: object) => boolean, seen = new Set<object>()): boolean {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || seen.has(value)) return false;
  seen.add(value);
  if (test(value)) return true;
  const parts = types.isMap(value) || types.isSet(value) ? [...value] : Object.values(value);
  return parts.some((part) => contains(part, test, seen));
}

/** Returns a copy in which isDeepStrictEqual() can see the contents that objects hide. */
function revealed(value: unknown): unknown {
  return inThisRealm(value, (one) => (hidesContents(one) ? [kindOf(one), JSON.stringify(one)] : undefined));
}

/** Like isDeepStrictEqual(), but it does not matter which realm has created an object, and hidden contents count. */
export function isSameData(a: unknown, b: unknown): boolean {
  // isDeepStrictEqual() compares constructors instead of prototypes, so it ignores the values that an object inherits
  // through Object.create().
  if (contains(a, hasPlainPrototype) !== contains(b, hasPlainPrototype)) return false;
  if (!isDeepStrictEqual(a, b) && !isDeepStrictEqual(inThisRealm(a), inThisRealm(b))) return false;
  return !contains(a, hidesContents) || isDeepStrictEqual(revealed(a), revealed(b));
}
