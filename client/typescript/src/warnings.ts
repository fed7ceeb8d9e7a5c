/** The client's log. Node.js prints these warnings, and `process.on("warning", …)` receives them. */

import { inspect, types } from "node:util";

/** The interval at which a lasting problem is reported again. */
export const REPEAT_MS = 30_000;

/** Control characters, and those that are invisible or change the direction of text. The CLI escapes the same ones. */
const HIDDEN = /[\p{Cc}\xad\u200b\u200e\u200f\u2028-\u202e\u2060\u2066-\u2069\ufeff]/gu;

/** Escapes whatever in users' text could start another line of a log or control a terminal. */
export function visible(text: string): string {
  return text.replace(HIDDEN, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Only the frames of `stack` start new lines, because its message can contain users' text. */
export function warn(message: string, stack?: string): void {
  const lines = typeof stack === "string" ? stack.split(/\n(?= {4}at )/) : undefined;
  process.emitWarning(visible(message), { type: "AnnalWarning", detail: lines?.map(visible).join("\n") });
}

/** Describes anything that can be thrown. */
export function reasonOf(error: unknown): string {
  return isError(error) ? `${error.name}: ${error.message}` : inspect(error);
}

export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value);
}

/** Names an error for the cluster. It omits the message, which may contain personal data. */
export function classOf(error: unknown): string {
  if (!isError(error)) return "Error";
  return String((error.name !== "Error" && error.name) || error.constructor?.name || "Error");
}
