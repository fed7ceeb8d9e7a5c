/**
 * Timers with a due time: their stored form, and how due ones are found and fired.
 *
 * A timer is a stream, and only its last event counts. The due second is a tag of the TimerSet event, so the tag index
 * finds what is due. Firing appends TimerDue with the TimerSet's version as the expected one, so it is safe to repeat.
 */

import { inspect } from "node:util";
import type { Appender } from "./append.js";
import type { Params } from "./connection/requests.js";
import { metadataOf } from "./consumers/outputs.js";
import { StreamDeleted, TooLarge, WrongExpectedVersion } from "./errors.js";
import type { EventOf, NewEvent, StoredEvent } from "./events.js";
import { refuseUnknown, wholeNumber } from "./options.js";
import { toBytes } from "./payload.js";
import { type Query, queryToWire } from "./query.js";
import { nanosecondsOf, type Time } from "./times.js";

export const SET = "annal.TimerSet";
export const CANCELED = "annal.TimerCanceled";
export const DUE = "annal.TimerDue";
export const TAG = "annal.due:";
/** Earlier than every due second. */
export const BEFORE_ALL = -1;
/** The end of the year 9999. */
export const SECOND_MAX = 253_402_300_799;
const SECOND_NS = 1_000_000_000n;
const PAGE_EVENTS = 500; // in one read, and in one append
const METADATA_BYTES_MAX = 2048; // that a TimerDue inherits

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

/** Returns the due second of a valid TimerSet. Only the spelling that a sweep looks up is valid. */
export function dueOf(event: StoredEvent): number | undefined {
  const [tag, another] = event.tags.filter((one) => one.startsWith(TAG));
  if (event.type !== SET || tag === undefined || another !== undefined) return undefined;
  const second = Date.parse(tag.slice(TAG.length)) / 1000;
  return second >= 0 && second <= SECOND_MAX && TAG + textOf(second) === tag ? second : undefined;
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

interface Ready {
  timer: StoredEvent;
  due: number;
}

/** Creates a TimerDue. Its ID is fresh, because derived IDs would make a partly repeated append fail. */
function dueEvent({ timer, due }: Ready): NewEvent {
  const event = { stream: timer.stream, type: DUE, data: { due: textOf(due) } };
  try {
    const metadata = metadataOf(timer);
    if (toBytes(metadata).length <= METADATA_BYTES_MAX) return { ...event, metadata };
  } catch {
    // A correlation ID that cannot be stored again must not block the timers.
  }
  return { ...event, metadata: { correlation_id: timer.id, causation_id: timer.id } };
}

/** Reads and fires timers. Each request goes through `attempt`, which may repeat it or end the work. */
export class Timers {
  constructor(
    private readonly appender: Appender,
    private readonly store = "",
    private readonly attempt = <Result>(step: () => Promise<Result>) => step(),
    private readonly consumer?: string,
  ) {}

  private async *pages(query: Query, range: Params, position: number): AsyncGenerator<StoredEvent[]> {
    const { requests } = this.appender;
    const consistency = { at_least: wholeNumber(position, "position") };
    const request: Params = { ...range, query: queryToWire(query), consistency };
    while (position > 0) {
      const page = await this.attempt(() => requests.send("read_all", request, {}, { store: this.store }));
      yield await requests.events(page);
      if (page.end || page.next > position) return;
      request.from = wholeNumber(page.next, "next");
    }
  }

  /** Returns the last event up to a position that matches a query. */
  async last(query: Query, position: number): Promise<StoredEvent | undefined> {
    const range = { from: wholeNumber(position, "position"), direction: "backward", limit: 1 };
    for await (const [event] of this.pages(query, range, position)) if (event) return event;
    return undefined;
  }

  /** Calls fire() for the events up to a position that match a query, one page at a time. */
  async fireMatching(query: Query, position: number, after: number, until: number): Promise<void> {
    const range = { to: wholeNumber(position, "position"), limit: PAGE_EVENTS };
    for await (const events of this.pages(query, range, position)) await this.fire(events, after, until);
  }

  /** Fires those of the events that are pending timers with after < due second <= until. */
  async fire(events: readonly StoredEvent[], after: number, until: number): Promise<void> {
    const ready: Ready[] = [];
    for (const timer of new Map(events.map((event) => [event.stream, event])).values()) {
      const due = dueOf(timer);
      if (due !== undefined && after < due && due <= until) ready.push({ timer, due });
    }
    while (ready.length > 0) await this.append(ready.splice(0, PAGE_EVENTS));
  }

  private async append(ready: readonly Ready[]): Promise<void> {
    const events = ready.map((one) => {
      const [event, context] = [dueEvent(one), this.appender.requests.tracing?.contextOf(one.timer)];
      return context ? { ...event, metadata: { ...(event.metadata as object), ...context } } : event;
    });
    const expect = new Map(ready.map(({ timer }) => [timer.stream, timer.version]));
    const checks = Array.from(expect.keys(), exists);
    const { store, consumer } = this;
    const expected = (error: unknown) => changedStreams(error).size > 0;
    try {
      await this.attempt(() => this.appender.append(events, { expect }, { store, checks, consumer, expected }));
    } catch (error) {
      if (error instanceof TooLarge && ready.length > 1) {
        await this.append(ready.slice(0, ready.length >> 1));
        return this.append(ready.slice(ready.length >> 1));
      }
      const changed = changedStreams(error);
      const rest = ready.filter(({ timer }) => !changed.has(timer.stream));
      if (rest.length === ready.length) throw error;
      if (rest.length > 0) return this.append(rest);
    }
  }
}
