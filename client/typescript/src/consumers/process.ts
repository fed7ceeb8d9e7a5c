/**
 * A process: a consumer whose handler returns events, which are stored exactly once.
 *
 * The events are appended together with the checkpoint, on the condition that the checkpoint has not moved. If two
 * instances handle the same event, one append is rejected. The IDs of the new events are derived from the handled
 * event, so an append that is retried, or repeated after a rewind, is stored once.
 *
 * With `batch`, the handler runs ahead, and the outputs of several events share an append. If that append is rejected,
 * half as many are tried, until the event that is to blame stands alone. The handler is not called again for that.
 *
 * When a stream is undeleted, a process handles the events that it may have missed; see hidden.ts.
 */

import { inspect } from "node:util";
import { eventList } from "../append.js";
import type { Client } from "../client.js";
import {
  AccessDenied,
  CheckpointConflict,
  InvalidArgument,
  OtherStore,
  Refused,
  Unauthenticated,
  Unavailable,
} from "../errors.js";
import { type Batch, checkpointToWire, type Made, type NewCheckpoint, type StoredEvent } from "../events.js";
import { matches, type Query } from "../query.js";
import { eventsOf } from "../read-models/replay.js";
import { Consumer, type ConsumerOptions } from "./consumer.js";
import { Hidden } from "./hidden.js";
import {
  type BatchOptions,
  checkBatch,
  type Finished,
  finish,
  join,
  Outputs,
  wasHandledBefore,
  withUploadTime,
} from "./outputs.js";
import { Interrupted } from "./runner.js";

export interface ProcessOptions<Event = StoredEvent> extends ConsumerOptions<Event>, BatchOptions {
  /**
   * Where a process that has no checkpoint yet starts. The default is "beginning". "end" is the end of the log as of
   * run() or this client's next append, whichever is first.
   */
  start?: "beginning" | "end" | undefined;
  /**
   * Allows a wider query than the process's last one, and says whether to "deliver" or "skip" the events that the
   * process has passed over.
   */
  widen?: "deliver" | "skip" | undefined;
  /** Allows a query that lacks a part of the process's last one. */
  narrow?: boolean | undefined;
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

/** What the handler has returned or thrown. */
type Result = Finished | { error: unknown };

export class Process extends Consumer {
  protected readonly life = true;
  protected override readonly storesEachLife = false;
  /** The position after which the current subscription has started. */
  private beganAt = 0;
  /** The current subscription sees every change up to this position. */
  private knownAt = 0;
  private readonly hidden = new Hidden();
  private isPlaced = false;
  private readonly batch: number;
  /** By position, until they are stored. */
  private readonly results = new Map<number, Result>();
  /** The positions of the current batch's last event, and of the batch itself. */
  private batchEnd = { event: 0, batch: 0 };

  constructor(
    client: Client,
    name: string,
    query: Query,
    private readonly handler: (event: StoredEvent) => Made | Promise<Made>,
    private readonly options: AdapterOptions,
  ) {
    super(client, name, query, options);
    if (typeof handler !== "function") throw new TypeError(`process '${name}' has no handler function`);
    this.batch = checkBatch(options.batch);
    this.claim.atEnd = startsAtEnd(options.start);
    if (![undefined, "deliver", "skip"].includes(options.widen))
      throw new TypeError(`invalid widen ${inspect(options.widen)}: expected 'deliver' or 'skip'`);
    this.claim.query = query;
    this.claim.change = { ...(options.widen && { widen: options.widen }), ...(options.narrow && { narrow: true }) };
  }

  /** Stores the starting position before the first claim, which would resume at an earlier checkpoint's deletion. */
  protected override async prepare(): Promise<void> {
    await this.options.prepare?.();
    if (this.claim.atEnd && this.claim.epoch === 0) await this.place();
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
    const { machine } = this.requests;
    this.hidden.resume(this.done, this.claim.hidden);
    this.beganAt = this.done;
    this.knownAt = machine.address.session ? Math.max(this.epoch, machine.position) : 0;
    return this.done;
  }

  private async takeUndelete(stream: string, position: number): Promise<void> {
    // After an earlier undelete, the subscription has delivered its own part of the events.
    const to = position > this.knownAt ? position : this.beganAt;
    const owed = await this.persist(() => this.hidden.noteUndelete(this.client, stream, position, to));
    if (!owed) return;
    const events = await this.persist(() => eventsOf(this.client, this.query, [stream], position));
    for (const event of events) {
      if (event.position <= owed.after || (event.position > owed.to && !this.wasPassed(event, position))) continue;
      await this.checkIn();
      await this.handle(event);
      owed.after = event.position;
    }
    if (events.length > 0) this.hidden.owed.delete(stream);
  }

  /** Stores the range before the checkpoint can pass an event in it. */
  private async storeHidden(hidden: number[]): Promise<void> {
    if (hidden.join() === this.hidden.stored.join()) return;
    const put = async (checkpoint: NewCheckpoint) => {
      const params = { ...checkpointToWire(checkpoint), hidden };
      await this.requests.send("checkpoint_put", params, {}, { toLeader: true, store: this.store });
      return checkpoint.position;
    };
    try {
      if (!(await this.persist(() => this.writeCheckpoint(this.stored, put, { from: 0 })))) {
        await this.checkIn(); // which reports a lost claim
        throw new Interrupted();
      }
    } catch (error) {
      // Otherwise, the cluster cannot store it yet.
      if (!(error instanceof InvalidArgument && error.argument === "hidden")) throw error;
    }
    this.hidden.stored = hidden;
  }

  /** Returns whether a former query has passed the event, before that position, and the subscription skips it. */
  private wasPassed(event: StoredEvent, before = Infinity): boolean {
    return this.claim.passed.some(
      ({ query, until }) => event.position <= until && until < before && matches(query, event),
    );
  }

  protected async take({ events: all, life, live, position }: Batch): Promise<void> {
    let size = this.batch;
    this.results.clear();
    if (life?.what === "undeleted") await this.takeUndelete(life.stream, position);
    await this.storeHidden(this.hidden.noteBatch(position, live, life?.what === "deleted"));
    const events = this.claim.passed.length > 0 ? all.filter((event) => !this.wasPassed(event)) : all;
    this.batchEnd = { event: events.at(-1)?.position ?? 0, batch: position };
    for (const [index, event] of events.entries()) {
      while (event.position > this.done) {
        await this.checkIn();
        let isDone = true;
        if (size > 1) isDone = await this.handleTogether(events.slice(index, index + size));
        else await this.handle(event);
        size = isDone ? Math.min(2 * size, this.batch) : size >> 1;
        if (this.options.storeEach || this.isCheckpointDue()) await this.storeProgress();
      }
      this.results.delete(event.position);
    }
    this.done = Math.max(this.done, position);
  }

  private encode(event: StoredEvent, made: Made): Promise<Finished> {
    return finish(this.client.appender, this.name, event, eventList(made));
  }

  /** Calls the handler, unless its result for this event is known. */
  private async resultOf(event: StoredEvent): Promise<Result> {
    const { handler, name } = this;
    const { tracing } = this.requests;
    let result = this.results.get(event.position);
    try {
      result ??= await (tracing
        ? tracing.handle(name, event, async () => this.encode(event, await handler(event)))
        : this.encode(event, await handler(event)));
    } catch (error) {
      result = { error };
    }
    this.results.set(event.position, result);
    return result;
  }

  /** Handles the first events, up to one that fails. Returns false if none is done. */
  private async handleTogether(events: readonly StoredEvent[]): Promise<boolean> {
    const { io } = this.requests;
    const [outputs, begunAt] = [new Outputs(events.length), io.now()];
    for (const event of events) {
      const result = await this.resultOf(event);
      if ("error" in result) break;
      outputs.add(result, begunAt);
      if (this.stopping || outputs.isDue(io.now())) break;
    }
    if (outputs.waiting.length === 0) return false;
    try {
      await this.append(outputs.waiting);
      return true;
    } catch (error) {
      if (error instanceof Interrupted || error instanceof OtherStore) throw error;
      return false;
    }
  }

  private async handle(event: StoredEvent): Promise<void> {
    const isUndeleted = event.position <= this.done;
    for (let attempt = 1; isUndeleted || event.position > this.done; attempt++) {
      const result = await this.resultOf(event);
      this.results.delete(event.position);
      try {
        if ("error" in result) throw result.error;
        await this.append([result]);
        if (isUndeleted) return;
      } catch (error) {
        const isOwn = [AccessDenied, Unauthenticated, OtherStore].some((kind) => error instanceof kind);
        if (isOwn && !("error" in result)) throw error;
        if ((await this.failed(error, event, attempt)) !== "skip") continue;
        this.done = Math.max(this.done, event.position);
        return;
      }
    }
  }

  private async append(outputs: readonly Finished[]): Promise<void> {
    const encoded = join(outputs);
    const { cause } = outputs.at(-1) as Finished;
    // This saves a second write for the records after the last event.
    const end = cause.position === this.batchEnd.event ? this.batchEnd.batch : cause.position;
    const position = Math.max(end, this.done); // an undeleted event lies before the checkpoint
    const expected = (error: unknown) =>
      outputs.length > 1 // they are tried again in smaller appends
        ? error instanceof Refused
        : error instanceof CheckpointConflict || wasHandledBefore(error, outputs);
    const write = async (checkpoint: NewCheckpoint) => {
      const sender = { store: this.store, consumer: this.name, expected };
      const send = (timeoutMs: number) => this.client.appender.send(encoded, { checkpoint, timeoutMs }, sender);
      const appended = await this.persist(withUploadTime(this.requests, encoded, send));
      // A duplicate does not store its checkpoint.
      const stored = appended.checkpoint?.position ?? (appended.duplicate ? this.stored : position);
      return stored < this.stored ? this.moved(stored) : stored;
    };
    try {
      const from = (outputs[0] as Finished).cause.position;
      if (encoded.writes.length > 0 && !(await this.writeCheckpoint(position, write, { from }))) return;
    } catch (error) {
      if (!wasHandledBefore(error, outputs)) throw error;
    }
    this.done = Math.max(this.done, position);
  }

  protected resolve({ position }: CheckpointConflict, wanted: number): boolean {
    if (position < this.stored) this.moved(position);
    this.stored = position;
    this.done = Math.max(this.done, position);
    return position < wanted; // otherwise another instance was ahead, or an earlier attempt has succeeded
  }
}
