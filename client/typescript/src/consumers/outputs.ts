/** The output of a consumer's handler, between the handler's return and the append that stores it. */

import { inspect } from "node:util";
import { type Appender, type AppendOptions, type Encoded, withDefaults } from "../append.js";
import { type Requests, TIMEOUT_MS_MAX } from "../connection/requests.js";
import { EventIdConflict, Timeout } from "../errors.js";
import type { NewEvent, StoredEvent } from "../events.js";
import { idFromName } from "../ids.js";
import { isRecord } from "../options.js";
import { parseJson } from "../payload.js";

const WAIT_MS = 1000; // how long an output waits for the handlers of later events
const BYTES_MAX = 1 << 20; // of data, after which no further output joins an append
const EVENT_BYTES = 128; // roughly what an event takes besides its data and metadata
const SLOW_BYTES_PER_MS = 64; // an append's first attempt has enough time for a link this slow
/** How often the time for a transfer doubles after timeouts. */
export const DOUBLINGS_MAX = 6;

export interface BatchOptions {
  /**
   * The outputs of up to this many waiting events are stored in one append, which saves round trips. The handler then
   * does not find the batch's earlier outputs in the store. The default is 1.
   */
  batch?: number | undefined;
}

/** An event and its output. The output is encoded, because the handler may change its objects in its next call. */
export interface Finished<Cause extends StoredEvent = StoredEvent> extends Encoded, Pick<AppendOptions, "condition"> {
  cause: Cause;
  hasOwnIds: boolean;
}

export function checkBatch(batch = 1): number {
  if (Number.isInteger(batch) && batch >= 1) return batch;
  throw new RangeError(`invalid batch ${inspect(batch)}: expected an integer of at least 1`);
}

/** Returns the metadata that links a new event to its cause. */
export function metadataOf(cause: StoredEvent): object {
  const known = parseJson(cause.metadataBytes);
  return { correlation_id: (isRecord(known) && known.correlation_id) || cause.id, causation_id: cause.id };
}

/** Returns copies of the events, with IDs and metadata derived from their cause. */
function derive(events: readonly NewEvent[], cause: StoredEvent, consumer: string): NewEvent[] {
  const origin = metadataOf(cause);
  return events.map((event, index) => ({
    ...event,
    id: event.id ?? idFromName(cause.id, `${consumer}/${index}`),
    metadata: withDefaults(event.metadata, origin),
  }));
}

export async function finish<Cause extends StoredEvent>(
  appender: Appender,
  consumer: string,
  cause: Cause,
  made: readonly NewEvent[],
  { expect, condition }: AppendOptions = {},
): Promise<Finished<Cause>> {
  if (made.length === 0) return { cause, writes: [], checks: [], hasOwnIds: false };
  const { writes, checks } = await appender.encodeChecked(derive(made, cause, consumer), expect, condition);
  return { cause, writes, checks, condition, hasOwnIds: made.some((event) => event.id !== undefined) };
}

export function join(outputs: readonly Finished[]): Encoded {
  return { writes: outputs.flatMap(({ writes }) => writes), checks: outputs.flatMap(({ checks }) => checks) };
}

/**
 * Returns a function that makes one attempt of an append, with the client's timeout plus time to upload the writes. The
 * upload time doubles whenever an attempt times out.
 */
export function withUploadTime<Result>(
  requests: Requests,
  { writes }: Encoded,
  send: (timeoutMs: number) => Promise<Result>,
): () => Promise<Result> {
  let [bytes, doublings] = [0, 0];
  for (const { events } of writes) {
    for (const { data, metadata } of events) bytes += EVENT_BYTES + data.length + (metadata?.length ?? 0);
  }
  return async () => {
    const uploadMs = Math.floor((bytes * 2 ** doublings) / SLOW_BYTES_PER_MS);
    try {
      return await send(Math.min(requests.machine.address.timeoutMs + uploadMs, TIMEOUT_MS_MAX));
    } catch (error) {
      if (error instanceof Timeout) doublings = Math.min(doublings + 1, DOUBLINGS_MAX);
      throw error;
    }
  };
}

/** Returns true if an append failed because its one event was handled before, when the handler returned other events. */
export function wasHandledBefore(error: unknown, outputs: readonly Finished[]): boolean {
  return error instanceof EventIdConflict && outputs.length === 1 && !outputs[0]?.hasOwnIds;
}

/** The outputs that wait for one append. */
export class Outputs<Cause extends StoredEvent = StoredEvent> {
  waiting: Finished<Cause>[] = [];
  private readonly streams = new Set<unknown>();
  private bytes = 0;
  private dueAt = 0;

  constructor(private readonly limit: number) {}

  /** A node checks an append before it writes any of it, so a check must not depend on an earlier output. */
  accepts({ writes, checks, condition }: Finished): boolean {
    if (this.waiting.length === 0) return true;
    const expected = [...writes, ...checks].filter((part) => part.expected_version !== undefined);
    return condition === undefined && !expected.some(({ stream }) => this.streams.has(stream));
  }

  add(output: Finished<Cause>, begunAt: number): void {
    if (this.waiting.push(output) === 1) this.dueAt = begunAt + WAIT_MS;
    for (const { stream, events } of output.writes) {
      this.streams.add(stream);
      for (const { data } of events) this.bytes += data.length;
    }
  }

  isDue(now: number): boolean {
    return this.waiting.length >= this.limit || this.bytes >= BYTES_MAX || now >= this.dueAt;
  }

  take(): Finished<Cause>[] {
    this.streams.clear();
    this.bytes = 0;
    return this.waiting.splice(0);
  }
}
