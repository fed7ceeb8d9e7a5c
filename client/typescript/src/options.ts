/** What is checked before anything is sent. */

import { inspect } from "node:util";

/** A guard with a wrong name would guard nothing. */
export function refuseUnknown(options: object, known: readonly string[], where: string): void {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`${where} has ${JSON.stringify(options)}: expected { ${known.join(", ")} }`);
  }
  for (const name of Object.keys(options)) {
    if (!known.includes(name)) throw new TypeError(`${where} has no '${name}': the options are ${known.join(", ")}`);
  }
}

/** For the wire, on which numbers of more than 32 bits are whole only as bigint. */
export function wholeNumber(value: number, what: string): number | bigint {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new RangeError(`${what} is ${inspect(value)}: expected an integer from 0 to 2^53 - 1`);
  }
  return value > 0xffffffff ? BigInt(value) : value;
}

/** From the wire, where whole numbers are bigint only when no number is exact. */
export function exact(value: unknown, what: string): number {
  if (typeof value === "number") return value;
  throw new RangeError(`${what} is ${value}, which is too large for a number: use call() to get it as a bigint`);
}
