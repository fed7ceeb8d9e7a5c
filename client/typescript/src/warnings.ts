/** The client's log. Node.js prints these warnings, and `process.on("warning", …)` receives them. */

import { inspect, types } from "node:util";

/** The interval at which a lasting problem is reported again. */
export const REPEAT_MS = 30_000;

export function warn(message: string, detail?: string): void {
  process.emitWarning(message, { type: "AnnalWarning", detail });
}

/** Describes anything that can be thrown. */
export function reasonOf(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
}

export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value);
}

/** Names an error for the cluster. It omits the message, which may contain personal data. */
export function classOf(error: unknown): string {
  if (!isError(error)) return "Error";
  return String((error.name !== "Error" && error.name) || error.constructor?.name || "Error");
}
