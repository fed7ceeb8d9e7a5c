/** The client's log. Node.js prints these warnings, and `process.on("warning", …)` receives them. */

import { inspect } from "node:util";

/** The interval at which a lasting problem is reported again. */
export const REPEAT_MS = 30_000;

export function warn(message: string, detail?: string): void {
  process.emitWarning(message, { type: "AnnalWarning", detail });
}

/** Describes anything that can be thrown. */
export function reasonOf(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
}
