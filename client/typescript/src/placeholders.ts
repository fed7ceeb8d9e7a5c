/** Tries a mask or replacement on copies of some events, to find data that the client's upcasters or codecs would reject. */

import { decode } from "./codecs.js";
import type { Options, Requests } from "./connection/requests.js";
import type { HowToErase } from "./erasure.js";
import { AccessDenied, NotFound } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { isRecord } from "./options.js";
import { fromBytes, toBytes } from "./payload.js";
import { readOne } from "./reads.js";
import type { Registry } from "./registry.js";

type Mask = Readonly<Record<string, unknown>>;

/** A quoted key, [] or a plain key. The node has already validated the path. */
const STEP = /"(?:[^"\\]|\\.)*"|\[\]|[^.["]+/g;

function overwrite(value: unknown, [step, ...rest]: readonly string[], placeholder: unknown): unknown {
  if (step === undefined) return placeholder;
  if (step === "[]") return Array.isArray(value) ? value.map((one) => overwrite(one, rest, placeholder)) : value;
  const key: string = step.startsWith('"') ? JSON.parse(step) : step;
  if (!isRecord(value) || !Object.hasOwn(value, key)) return value;
  return { ...value, [key]: overwrite((value as Mask)[key], rest, placeholder) };
}

function masked(stored: Uint8Array, field: string, mask: Mask = {}): Uint8Array {
  return Object.entries(mask).reduce((bytes, [path, placeholder]) => {
    const [first, ...steps] = path.match(STEP) ?? [];
    return first === field ? toBytes(overwrite(fromBytes(bytes, field), steps, placeholder)) : bytes;
  }, stored);
}

/** `mask` is undefined for the event as it is now. */
async function accepts(
  registry: Registry,
  event: StoredEvent,
  dataBytes: Uint8Array,
  metadata: Uint8Array,
  mask?: Mask,
): Promise<boolean> {
  try {
    const upcaster = registry.upcasterOf(
      event.storedType ?? event.type,
      masked(metadata, "metadata", mask),
      mask !== undefined,
    );
    const codec = registry.codecs.get(event.type);
    if (!upcaster && !codec) return true;
    const stored = fromBytes(masked(dataBytes, "data", mask), "data");
    const data = upcaster ? upcaster(stored) : stored;
    if (codec) await decode(codec, data, "data");
    return true;
  } catch {
    return false;
  }
}

/** Describes the first event that an erasure makes undecodable. `samples` are positions from the response to a dry run. */
export async function findBadPlaceholder(
  requests: Requests,
  samples: readonly number[],
  { mask, replacement, fields = mask ? [] : ["metadata"] }: HowToErase,
  options: Options,
): Promise<string | undefined> {
  const { registry } = requests.machine.reader;
  for (const position of samples) {
    let event: StoredEvent;
    try {
      requests.machine.observe(position);
      event = await readOne(requests, { position }, options);
    } catch (error) {
      if (error instanceof NotFound || error instanceof AccessDenied) continue; // erasing requires no read grant
      throw error;
    }
    const data = mask ? event.dataBytes : toBytes(replacement);
    if (data.length === 0) continue;
    const wasIntact = !event.erased && event.dataBytes.length > 0;
    if (wasIntact && !(await accepts(registry, event, event.dataBytes, event.metadataBytes))) continue;
    const metadata = fields.includes("metadata") ? toBytes(null) : event.metadataBytes;
    if (await accepts(registry, event, data, metadata, mask ?? {})) continue;
    const [change, choice] = mask ? ["masked", "placeholder"] : ["replaced", "replacement"];
    return (
      `the upcaster or codec of '${event.type}' rejects the event at position ${position} once it is ${change}; ` +
      `choose another ${choice}, or make it accept such events`
    );
  }
  return undefined;
}
