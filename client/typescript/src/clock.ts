/**
 * The clock and the timers for all of the client's deadlines. Test runners replace the globals with fakes, which would
 * stop every call. Other modules therefore import these functions instead.
 */

import { performance } from "node:perf_hooks";
import * as timers from "node:timers";

/** Returns Node.js's own function, even if Vitest has installed its fakes in `node:timers` before this module loads. */
function real<Timer extends (...args: never[]) => unknown>(current: () => Timer, name: string): Timer {
  const found = current();
  // A fake timer of node:test is a bound function that does not expose the original. Look the timer up for each call,
  // so that the client uses the real timer again after the test.
  if (found.name.startsWith("bound ")) return ((...args) => current()(...args)) as Timer;
  return (found as { clock?: Record<string, Timer> }).clock?.[`_${name}`] ?? found;
}

export const setTimeout = real(() => timers.setTimeout, "setTimeout");
export const clearTimeout = real(() => timers.clearTimeout, "clearTimeout");
export const setImmediate = real(() => timers.setImmediate, "setImmediate");

const { uptime } = process;
const nanoseconds = (globalThis as { Bun?: { nanoseconds(): number } }).Bun?.nanoseconds;

/**
 * Fake timers replace `performance.now` and `process.hrtime`, but neither `process.uptime` nor `Bun.nanoseconds`. If a
 * test has stubbed those functions, the prototype of `performance` still has its real one.
 */
function realClock(): () => number {
  // Bun's own stubs are native functions too.
  if (
    nanoseconds &&
    !("mock" in nanoseconds) &&
    /^function nanoseconds\(\) {\s+\[native code]/.test(String(nanoseconds))
  ) {
    return () => nanoseconds() / 1e6;
  }
  if (String(uptime).startsWith("function uptime() { [native code]")) return () => uptime() * 1000;
  return (Object.getPrototypeOf(performance).now ?? performance.now).bind(performance);
}

/** Returns monotonic milliseconds. */
export const now: () => number = realClock();

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
