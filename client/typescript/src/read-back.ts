/**
 * Checks that the data of an event is read back as it is appended, every time.
 *
 * A schema may transform its input, so a reader's value can differ from the appended one. It must then equal the
 * schema's result for the appended value itself, must not depend on the time or on chance, and must not ignore a key.
 */

import { sleep } from "./clock.js";
import { type Codec, decode, isSchema } from "./codecs.js";
import { fromBytes, isBytes } from "./payload.js";
import { isSameData } from "./realms.js";

type Path = readonly (string | number)[];
type Tree = Record<string | number, unknown>;

/** The paths at which two values differ: keys that only the first has, keys that only the second has, and values. */
interface Differences {
  dropped: Path[];
  added: Path[];
  changed: Path[];
}

const CLOCK_STEP_MS = 3; // long enough for Date.now() to change
const SHAPES = 1000; // remembered for each schema
const REJECTED = Symbol("rejected");
/** The sets of dropped and added keys that a schema has been found to handle correctly. */
const knownShapes = new WeakMap<Codec, Set<string>>();

/** Returns true for arrays, and for objects whose contents are their own keys. */
function isTree(value: unknown): value is Tree {
  if (typeof value !== "object" || value === null) return false;
  return Array.isArray(value) || Object.prototype.toString.call(value) === "[object Object]";
}

/** A key whose value is undefined counts as absent, and prototypes do not count. */
function compare(a: unknown, b: unknown, path: Path = [], found?: Differences): Differences | undefined {
  const note = (kind: keyof Differences, at: Path) => {
    found ??= { dropped: [], added: [], changed: [] };
    found[kind].push(at);
  };
  if (
    !isTree(a) ||
    !isTree(b) ||
    Array.isArray(a) !== Array.isArray(b) ||
    (Array.isArray(a) && a.length !== b.length)
  ) {
    if (a !== b && !isSameData(a, b)) note("changed", path);
    return found;
  }
  for (const key of Object.keys(a)) {
    if (a[key] === b[key] || a[key] === undefined) continue;
    const at = [...path, Array.isArray(a) ? Number(key) : key];
    if (b[key] === undefined) note("dropped", at);
    else found = compare(a[key], b[key], at, found);
  }
  for (const key of Object.keys(b)) if (a[key] === undefined && b[key] !== undefined) note("added", [...path, key]);
  return found;
}

const isScalar = (value: unknown) =>
  value === null ||
  typeof value === "string" ||
  typeof value === "boolean" ||
  (typeof value === "number" && Math.abs(value) <= Number.MAX_SAFE_INTEGER);

/**
 * Describes the keys that a schema has added or dropped, which is "" for none. Returns undefined if JSON may have changed
 * a value. This runs for every event, so it avoids the allocations of compare().
 */
function quickShape(data: unknown, read: unknown): string | undefined {
  if (isScalar(data)) return "";
  if (data instanceof Date) return read instanceof Date && data.getTime() === read.getTime() ? "" : undefined;
  let shape = "";
  if (Array.isArray(data)) {
    if (!Array.isArray(read) || data.length !== read.length) return undefined;
    for (let index = 0; index < data.length; index++) {
      const inner = quickShape(data[index], read[index]);
      if (inner === undefined) return undefined;
      if (inner && !shape.includes(`[${inner}]`)) shape += `[${inner}]`;
    }
    return shape;
  }
  if (!isTree(data) || !isTree(read) || data.toJSON) return undefined;
  for (const key in data) {
    const value = data[key];
    if (value === undefined) continue;
    const inner = quickShape(value, read[key]);
    if (inner === undefined) return undefined;
    if (read[key] === undefined) shape += `-${key} `;
    else if (inner) shape += `${key}{${inner}}`;
  }
  for (const key in read) if (data[key] === undefined && read[key] !== undefined) shape += `+${key} `;
  return shape;
}

/** Returns a copy in which the value at the path is one that no schema that looks at it accepts. */
function spoiled(value: unknown, [key, ...rest]: Path): unknown {
  if (key === undefined) return REJECTED;
  const copy = (Array.isArray(value) ? [...value] : { ...(value as Tree) }) as Tree;
  copy[key] = spoiled(copy[key], rest);
  return copy;
}

async function attempt(codec: Codec, value: unknown): Promise<unknown> {
  try {
    return await decode(codec, value, "");
  } catch {
    return REJECTED;
  }
}

function fail(what: string, path: Path | undefined, problem: string): never {
  throw new TypeError(`${what} would not be read back as it is: ${path?.join(".") || "its value"} ${problem}`);
}

function checkSame(what: string, found: Differences | undefined, problem: string): void {
  if (found) fail(what, [...found.changed, ...found.dropped, ...found.added][0], problem);
}

/** Returns whether an upcaster accepts the stored data and changes none of its values. It may add or drop keys. */
export function keepsValues(upcaster: ((json: unknown) => unknown) | undefined, bytes: Uint8Array): boolean {
  try {
    const found = upcaster && compare(fromBytes(bytes, ""), upcaster(fromBytes(bytes, "")));
    return !found?.changed.length;
  } catch {
    return false;
  }
}

/** An event's data as it is appended and as it is stored. `what` names it in errors. */
interface Written {
  data: unknown;
  bytes: Uint8Array;
  what: string;
  codec: Codec;
  upcaster: ((json: unknown) => unknown) | undefined;
  hasFormerForm: boolean;
}

/** Tries a schema that adds or drops keys, once for each combination of such keys. */
async function checkShape({ bytes, what, codec }: Written, read: unknown, found: Differences): Promise<void> {
  const names = (paths: Path[]) => new Set(paths.map((path) => path.filter((key) => typeof key === "string").join()));
  const shape = [...names(found.dropped), "|", ...names(found.added)].join(" ");
  if (knownShapes.get(codec)?.has(shape)) return;
  await sleep(CLOCK_STEP_MS);
  const again = await attempt(codec, fromBytes(bytes, what));
  checkSame(what, compare(again, read), "is computed anew by each read; pass it with the event");
  for (const path of found.dropped) {
    if (!compare(await attempt(codec, spoiled(fromBytes(bytes, what), path)), read))
      fail(what, path, "is dropped by the schema; declare it there, or omit it");
  }
  remember(codec, shape);
}

function remember(codec: Codec, shape: string): void {
  const shapes = knownShapes.getOrInsertComputed(codec, () => new Set());
  if (shapes.size < SHAPES) shapes.add(shape);
}

async function checkThoroughly(written: Written, json: unknown, decoded: unknown): Promise<void> {
  const { data, bytes, what, codec, upcaster } = written;
  // The application may change `data` once this function waits.
  const intended = isBytes(data) || !compare(data ?? null, json) ? undefined : attempt(codec, data);
  const read = await decoded;
  if (intended) {
    const problem = "changes in JSON or with each read; pass a value that JSON keeps, or convert it in the schema";
    checkSame(what, compare(await intended, read), problem);
  }
  const found = compare(json, read);
  if (found && found.dropped.length + found.added.length > 0) await checkShape(written, read, found);
  if (upcaster) {
    const upcast = compare(read, await decode(codec, upcaster(fromBytes(bytes, what)), what));
    const path = upcast?.changed[0] ?? upcast?.dropped[0];
    if (path) fail(what, path, "is changed by the upcaster, which must leave current data as it is");
  }
}

/**
 * Throws a TypeError, or returns a promise if the check takes longer. A converter decides by itself what to keep, so it
 * only has to accept the stored data. The same holds for a former form, after its upcaster.
 */
export function checkReadBack(written: Written): Promise<unknown> | undefined {
  const { data, bytes, what, codec, upcaster, hasFormerForm } = written;
  const json = fromBytes(bytes, what);
  const read = decode(codec, hasFormerForm && upcaster ? upcaster(json) : json, what);
  if (hasFormerForm || !isSchema(codec)) return read instanceof Promise ? read : undefined;
  const shape = upcaster || read instanceof Promise ? undefined : quickShape(data, read);
  if (shape === undefined) return checkThoroughly(written, json, read);
  if (shape === "" || knownShapes.get(codec)?.has(shape)) return undefined;
  return checkThoroughly(written, json, read).then(() => remember(codec, shape));
}
