/**
 * Timers with a due time, as they are stored.
 *
 * A timer is a stream, and only its last event counts. The due second is a tag of the TimerSet event. The leader fires
 * the timer by appending TimerDue.
 */

import { inspect } from "node:util";
import type { Params } from "./connection/requests.js";
import { StreamDeleted, WrongExpectedVersion } from "./errors.js";
import type { EventOf } from "./events.js";
import { refuseUnknown } from "./options.js";
import { nanosecondsOf, type Time } from "./times.js";

export const SET = "annal.TimerSet";
const CANCELED = "annal.TimerCanceled";
export const DUE = "annal.TimerDue";
export const TAG = "annal.due:";
/** The end of the year 9999. */
const SECOND_MAX = 253_402_300_799;
const SECOND_NS = 1_000_000_000n;

/** An event that sets or cancels a timer. `type` and `data` are declared so that it fits every client's event types. */
export interface TimerEvent {
  stream: string;
  type: never;
  data: never;
  tags?: string[];
  id?: string;
}

/** The event that the handler of onTimer() receives. `data.due` is the due time, such as "2027-03-01T09:00:00Z". */
export type TimerDue = EventOf<"annal.TimerDue", { due: string }>;

/**
 * Create the event that sets the timer `stream`, or moves it if it is pending. Append it like any other event.
 *
 * `at` is rounded up to a second. A time in the past fires at once. Give the timer a stream of its own, such as
 * "Reminder-7", and handle its category with onTimer(). A fixed `id` makes a repeated append idempotent.
 */
export function setTimer(stream: string, at: Time, options?: { id?: string | undefined }): TimerEvent {
  const event = { stream: checkStream(stream), type: SET, data: {}, tags: [TAG + textOf(secondOf(at))] };
  return { ...event, ...idOf(options, "setTimer()") } as TimerEvent;
}

/**
 * Create the event that cancels the timer `stream`. Once it is appended, onTimer() stores no output of that timer. It is
 * harmless if no timer is pending.
 */
export function cancelTimer(stream: string, options: { id?: string | undefined }): TimerEvent;
export function cancelTimer(stream: string): TimerEvent;
export function cancelTimer(stream: string, options?: { id?: string | undefined }): TimerEvent {
  return { stream: checkStream(stream), type: CANCELED, data: {}, ...idOf(options, "cancelTimer()") } as TimerEvent;
}

/** Ignores a number, which `streams.map(cancelTimer)` passes. */
function idOf(options: { id?: string | undefined } | undefined, what: string): { id?: string } {
  if (options === undefined || typeof options === "number") return {};
  refuseUnknown(options, ["id"], what);
  return options.id === undefined ? {} : { id: options.id };
}

function checkStream(stream: string): string {
  if (typeof stream === "string" && stream) return stream;
  throw new TypeError(`invalid timer ${inspect(stream)}: expected a stream name, such as 'Reminder-7'`);
}

export function checkCategory(category: string): string {
  if (typeof category === "string" && category && !category.includes("-")) return category;
  const fix = "expected a name without '-', such as 'Reminder' for 'Reminder-7'";
  throw new TypeError(`invalid category ${inspect(category)}: ${fix}`);
}

/** Returns the seconds since the Unix epoch, rounded up. */
export function secondOf(at: Time): number {
  const ns = nanosecondsOf(at);
  const second = Number(ns / SECOND_NS) + (ns % SECOND_NS > 0n ? 1 : 0);
  if (second >= 0 && second <= SECOND_MAX) return second;
  throw new RangeError(`invalid time ${inspect(at)}: expected a time from ${textOf(0)} to ${textOf(SECOND_MAX)}`);
}

export function textOf(second: number): string {
  return `${new Date(second * 1000).toISOString().slice(0, 19)}Z`;
}

/** Returns the check that must accompany a timer's expected version, which also matches a deleted stream. */
export function exists(stream: string): Params {
  return { stream, expected_version: "stream_exists" };
}

/** Returns the streams whose version or deletion has caused an append to be rejected. */
export function changedStreams(error: unknown): Set<unknown> {
  if (error instanceof WrongExpectedVersion) return new Set(error.violations.map(({ stream }) => stream));
  return new Set(error instanceof StreamDeleted ? [error.fields.stream] : []);
}
