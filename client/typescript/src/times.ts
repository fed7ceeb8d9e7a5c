/** Times that the application passes to the client. */

import { inspect, types } from "node:util";

/**
 * A Date, a Temporal.Instant or a Temporal.ZonedDateTime. The latter two are described by their shape, so that a
 * program compiles without Temporal's declarations, and can pass values of a polyfill or of another realm.
 */
export type Time = Date | { readonly epochNanoseconds: bigint };

/** Returns the nanoseconds since the Unix epoch. `other` names a further form that the caller accepts. */
export function nanosecondsOf(time: Time, other = ""): bigint {
  if (time instanceof Date || types.isDate(time)) {
    if (Number.isNaN(time.getTime())) throw new RangeError(`invalid time ${inspect(time)}: expected a valid Date`);
    return BigInt(time.getTime()) * 1_000_000n;
  }
  if (typeof time?.epochNanoseconds === "bigint") return time.epochNanoseconds;
  throw new TypeError(
    `invalid time ${inspect(time)}: expected a Date, a Temporal.Instant or a Temporal.ZonedDateTime${other}`,
  );
}
