/** Tries a mask on copies of some events, to find placeholders that the client's upcasters or codecs would reject. */

import { decode } from "./codecs.js";
import type { Options, Requests } from "./connection/requests.js";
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

async function accepts(registry: Registry, event: StoredEvent, metadata: Uint8Array, mask?: Mask): Promise<boolean> {
  try {
    const upcaster = registry.upcasterOf(
      event.storedType ?? event.type,
      masked(metadata, "metadata", mask),
      mask !== undefined,
    );
    const codec = registry.codecs.get(event.type);
    if (!upcaster && !codec) return true;
    const stored = fromBytes(masked(event.dataBytes, "data", mask), "data");
    const data = upcaster ? upcaster(stored) : stored;
    if (codec) await decode(codec, data, "data");
    return true;
  } catch {
    return false;
  }
}

/** Describes the first event that the mask makes undecodable. `samples` are positions from the response to a dry run. */
export async function findBadPlaceholder(
  requests: Requests,
  samples: readonly number[],
  { mask, fields = [] }: { mask?: Mask; fields?: readonly string[] },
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
    if (event.dataBytes.length === 0) continue;
    if (!event.erased && !(await accepts(registry, event, event.metadataBytes))) continue;
    if (await accepts(registry, event, fields.includes("metadata") ? toBytes(null) : event.metadataBytes, mask))
      continue;
    return (
      `the upcaster or codec of '${event.type}' rejects the event at position ${position} once it is masked; ` +
      "choose another placeholder, or make it accept such events"
    );
  }
  return undefined;
}
