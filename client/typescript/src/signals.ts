/**
 * Ctrl-C and SIGTERM while consumers run, which would otherwise end the program at once and leave its claims in place.
 *
 * The first signal stops all consumers, and ends the program when they have ended. A second one ends it at once. A signal
 * that the program handles is left to the program.
 *
 * OpenTelemetry's auto-instrumentation listens for SIGTERM only to shut its SDK down, and leaves the program running. Unless
 * the program has a handler too, that listener is held back until the consumers have ended their last spans.
 */

import { clearTimeout, setTimeout } from "./clock.js";
import { warn } from "./warnings.js";

const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const PATIENCE_MS = 5000; // shorter than the time after which container runtimes send SIGKILL

/** What must run before a signal ends the program, which skips its exit hooks. A server may be down, so they get only PATIENCE_MS. */
export const beforeEnd = new Map<string, () => unknown>();

type Listener = (signal: "SIGTERM") => void;

const running = new Set<() => void>();
let heldBack: Listener[] = [];
let came: NodeJS.Signals | undefined;
let reminder: NodeJS.Timeout | undefined;

/** Returns true for a listener that also runs when the program ends, as those that only flush a library's data do. */
function isExitHook(listener: Listener): boolean {
  const atExit: unknown[] = process.listeners("beforeExit");
  return atExit.includes(listener);
}

/** The SDK exports no handle to its listener. An unrecognized one counts as the program's, and remind() reports it. */
function isOpenTelemetrys(listener: Listener): boolean {
  return isExitHook(listener) && /diag\.debug\(.OpenTelemetry SDK terminated/.test(String(listener));
}

function end(signal: NodeJS.Signals): void {
  if (signal === "SIGTERM" && heldBack.length > 0 && process.listenerCount(signal) > 1) {
    for (const listener of heldBack) listener(signal);
    remind(); // the program has added its handler since the consumers started
    return;
  }
  came = signal;
  forget();
  for (const stop of running) stop();
}

function remind(): void {
  const message = `consumers are still running ${PATIENCE_MS / 1000} s after SIGTERM; the program or one of its libraries listens for that signal, so a SIGTERM listener must call store.stop()`;
  reminder ??= setTimeout(warn, PATIENCE_MS, message).unref();
}

/** Without a handler of the program, the signal must have its default effect again. */
function onListenerRemoved(event: string | symbol): void {
  if (event === "SIGTERM" && process.listeners(event).every((listener) => listener === remind))
    process.off(event, remind);
}

function listen(): void {
  const others = process.listeners("SIGTERM");
  if (others.every(isOpenTelemetrys)) heldBack = others;
  for (const listener of heldBack) process.off("SIGTERM", listener);
  for (const signal of SIGNALS) if (process.listenerCount(signal) === 0) process.on(signal, end);
  // The program's own handler may drain requests for as long as it likes, so it alone is no reason for a warning.
  if (others.length > heldBack.length && others.some(isExitHook))
    process.prependOnceListener("SIGTERM", remind).on("removeListener", onListenerRemoved);
}

function forget(): void {
  for (const signal of SIGNALS) process.off(signal, end);
  process.off("removeListener", onListenerRemoved).off("SIGTERM", remind);
  clearTimeout(reminder);
  reminder = undefined;
}

/** Makes the signals call stop(). Call and await the result when the consumers have ended. */
export function endBySignal(stop: () => void): () => Promise<void> {
  if (running.size === 0) listen();
  running.add(stop);
  return async () => {
    running.delete(stop);
    if (running.size > 0) return;
    const [signal, listeners] = [came, heldBack.splice(0)];
    forget();
    if (!signal) {
      for (const listener of listeners) process.on("SIGTERM", listener);
      return;
    }
    const timer = setTimeout(() => process.kill(process.pid, signal), PATIENCE_MS);
    for (const hook of [...beforeEnd.values(), ...(listeners as NodeJS.SignalsListener[])])
      await Promise.resolve(signal)
        .then(hook)
        .catch(() => {});
    clearTimeout(timer);
    process.kill(process.pid, signal);
  };
}
