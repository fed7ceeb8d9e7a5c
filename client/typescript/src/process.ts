/**
 * A process: a consumer whose handler returns events, which are stored exactly once.
 *
 * The events are appended together with the checkpoint, on the condition that the checkpoint has not moved. If two
 * instances handle the same event, one append is rejected. The IDs of the new events are derived from the handled
 * event, so an append that is retried, or repeated after a rewind, is stored once.
 */

import { inspect } from "node:util";
import { eventList, withDefaults } from "./append.js";
import type { Client } from "./client.js";
import { Consumer, type ConsumerOptions } from "./consumer.js";
import {
  AccessDenied,
  CheckpointConflict,
  EventIdConflict,
  OtherStore,
  Unauthenticated,
  Unavailable,
} from "./errors.js";
import type { Batch, Made, NewEvent, StoredEvent } from "./events.js";
import { idFromName } from "./ids.js";
import { isRecord } from "./options.js";
import { parseJson } from "./payload.js";
import type { Query } from "./query.js";

export interface ProcessOptions<Event = StoredEvent> extends ConsumerOptions<Event> {
  /**
   * Where a process that has no checkpoint yet starts. The default is "beginning". "end" is the end of the log as of
   * run() or this client's next append, whichever is first.
   */
  start?: "beginning" | "end" | undefined;
}

/** The options that the Emmett adapter adds. */
interface AdapterOptions extends ProcessOptions {
  /** Stores the checkpoint after every event. */
  storeEach?: boolean;
  /** Runs before each attempt to acquire the claim. */
  prepare?: () => Promise<void>;
  /** Returns the position to continue after, given the stored one. It is called whenever the claim is acquired. */
  begin?: (stored: number) => Promise<number>;
}

/** Returns whether the `start` option is "end". Throws a TypeError if it is invalid. */
export function startsAtEnd(start: ProcessOptions["start"]): boolean {
  if (![undefined, "beginning", "end"].includes(start)) {
    throw new TypeError(`invalid start ${inspect(start)}: expected 'beginning' or 'end'`);
  }
  return start === "end";
}

/** Returns copies of the events, with IDs and metadata derived from their cause. */
export function derive(events: readonly NewEvent[], cause: StoredEvent, consumer: string): NewEvent[] {
  const known = parseJson(cause.metadataBytes);
  const origin = { correlation_id: (isRecord(known) && known.correlation_id) || cause.id, causation_id: cause.id };
  return events.map((event, index) => ({
    ...event,
    id: event.id ?? idFromName(cause.id, `${consumer}/${index}`),
    metadata: withDefaults(event.metadata, origin),
  }));
}

/** Returns true if an append failed because its event was handled before, when the handler returned other events. */
export function wasHandledBefore(error: unknown, made: readonly NewEvent[]): boolean {
  return error instanceof EventIdConflict && made.every((event) => event.id === undefined);
}

export class Process extends Consumer {
  protected readonly life = false;
  private isPlaced = false;

  constructor(
    client: Client,
    name: string,
    query: Query,
    private readonly handler: (event: StoredEvent) => Made | Promise<Made>,
    private readonly options: AdapterOptions,
  ) {
    super(client, name, query, options);
    if (typeof handler !== "function") throw new TypeError(`process '${name}' has no handler function`);
    this.claim.atEnd = startsAtEnd(options.start);
  }

  /** On older nodes, a claim creates the checkpoint at 0, so the starting position must be stored before. */
  protected override async prepare(): Promise<void> {
    await this.options.prepare?.();
    if (this.claim.atEnd && !this.claim.places) await this.place();
  }

  private async place(timeoutMs?: number): Promise<void> {
    const { client, name } = this;
    // The head is read first. If there is no checkpoint after that, this client cannot have appended before it.
    const head = await client.head({ timeoutMs });
    if (!(await client.checkpointGet(name, { consistency: "linearizable", timeoutMs }))) {
      await client.checkpointPut(name, head, { ifPosition: 0, timeoutMs }).catch((error) => {
        if (!(error instanceof CheckpointConflict)) throw error; // otherwise another instance was first
      });
    }
    this.isPlaced = true;
  }

  /** Stores the starting position, so that the process handles the events that its client is about to append. */
  async placeBeforeAppend(timeoutMs: number | undefined): Promise<void> {
    try {
      if (!this.isPlaced) await this.place(timeoutMs);
    } catch (error) {
      if (error instanceof Unavailable) throw error; // run() reports other errors, such as a missing grant
    }
  }

  protected async open(): Promise<number> {
    const { begin } = this.options;
    if (begin) {
      this.done = await this.persist(() => begin(this.stored));
      await this.storeProgress();
    }
    return this.done;
  }

  protected async take(batch: Batch): Promise<void> {
    for (const event of batch.events) {
      const { position } = event;
      if (position <= this.done) continue;
      await this.checkIn();
      await this.handle(event);
      this.done = Math.max(this.done, position);
      if (this.options.storeEach || this.isCheckpointDue()) await this.storeProgress();
    }
    this.done = Math.max(this.done, batch.position);
  }

  private async handle(event: StoredEvent): Promise<void> {
    const { handler } = this;
    for (let attempt = 1; event.position > this.done; attempt++) {
      let made: readonly NewEvent[] = [];
      try {
        made = eventList(await handler(event));
        if (made.length > 0) await this.append(made, event);
        return;
      } catch (error) {
        const isOwn =
          made.length > 0 && [AccessDenied, Unauthenticated, OtherStore].some((kind) => error instanceof kind);
        if (isOwn) throw error;
        if ((await this.failed(error, event, attempt)) === "skip") return;
      }
    }
  }

  private async append(made: readonly NewEvent[], cause: StoredEvent): Promise<void> {
    const events = derive(made, cause, this.name);
    try {
      await this.writeCheckpoint(cause.position, async (checkpoint) => {
        const appended = await this.persist(() =>
          this.client.appender.append(events, { checkpoint }, { store: this.store }),
        );
        // A duplicate does not store its checkpoint.
        const stored = appended.checkpoint?.position ?? (appended.duplicate ? this.stored : cause.position);
        return stored < this.stored ? this.moved(stored) : stored;
      });
    } catch (error) {
      if (!wasHandledBefore(error, made)) throw error;
    }
  }

  protected resolve({ position }: CheckpointConflict, wanted: number): boolean {
    if (position < this.stored) this.moved(position);
    this.stored = position;
    this.done = Math.max(this.done, position);
    return position < wanted; // otherwise another instance was ahead, or an earlier attempt has succeeded
  }
}
