/** Event IDs: UUIDs as text in the API, and as 16 bytes on the wire. */

import { hash, randomFillSync, randomUUIDv7 } from "node:crypto";

const DIGITS = Buffer.from("0123456789abcdef");
const DASH = 45;

/** Formats a UUID. Every event that is read passes through here, and a single call builds the string fastest. */
export function idFromBytes(bytes: Uint8Array): string {
  const high = (index: number) => DIGITS[(bytes[index] as number) >> 4] as number;
  const low = (index: number) => DIGITS[(bytes[index] as number) & 15] as number;
  // biome-ignore format: one line for each group of the UUID
  return String.fromCharCode(
    high(0), low(0), high(1), low(1), high(2), low(2), high(3), low(3), DASH,
    high(4), low(4), high(5), low(5), DASH,
    high(6), low(6), high(7), low(7), DASH,
    high(8), low(8), high(9), low(9), DASH,
    high(10), low(10), high(11), low(11), high(12), low(12), high(13), low(13), high(14), low(14), high(15), low(15),
  );
}

export function idToBytes(id: string): Uint8Array {
  if (!/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(id)) throw new TypeError(`'${id}' is not a UUID`);
  return Buffer.from(id.replaceAll("-", ""), "hex");
}

function stamp(bytes: Uint8Array, version: number): Uint8Array {
  bytes[6] = ((bytes[6] as number) & 0x0f) | (version << 4);
  bytes[8] = ((bytes[8] as number) & 0x3f) | 0x80;
  return bytes;
}

const RANDOM_BYTES = 4096; // filled in bulk, which is faster
let random = new DataView(new ArrayBuffer(0));
let drawn = RANDOM_BYTES;

/** Returns the bytes of a new time-ordered UUID (version 7). They are a view of memory that is never reused. */
export function newIdBytes(): Uint8Array {
  if (drawn === RANDOM_BYTES) {
    random = randomFillSync(new DataView(new ArrayBuffer(RANDOM_BYTES)));
    drawn = 0;
  }
  const now = Date.now();
  random.setUint16(drawn, now / 2 ** 32);
  random.setUint32(drawn + 2, now);
  drawn += 16;
  return stamp(new Uint8Array(random.buffer, drawn - 16, 16), 7);
}

/** Return a new time-ordered UUID (version 7). */
export function newId(): string {
  return randomUUIDv7();
}

/** Return the UUID (version 5) for a name. The same name always gives the same UUID. */
export function idFromName(namespace: string, name: string): string {
  return idFromBytes(stamp(hash("sha1", Buffer.concat([idToBytes(namespace), Buffer.from(name)]), "buffer"), 5));
}
