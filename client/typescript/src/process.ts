/**
 * A process: events in, events out, each input handled exactly once.
 *
 * What a handler returns is appended together with the checkpoint of the process, on condition that the checkpoint is
 * still where this instance found it. Of two instances that handle the same event one is refused, and goes on behind
 * what the other has done. Ids come from the event that was handled, so an append that is repeated, or made again on a
 * replay, is stored once.
 *
 *     stored: the checkpoint as the store has it           done: the last event that this instance need not handle
 */

import type { Client } from "./client.js";
import { CheckpointConflict, ClaimHeld, EventIdConflict, OtherStore, Unavailable, Unsupported } from "./errors.js";
import { type Batch, eventList, idFromName, type Made, type NewEvent, newId, type StoredEvent } from "./events.js";
import { type Query, queryParam } from "./query.js";
import type { Subscription } from "./subscription.js";

const IDLE_POSITIONS = 10_000; // without an output, in history; then the checkpoint is stored all the same
const CLAIM_MS = 10_000;
const UNCLAIMED_MS = 60_000; // then nodes that know no claims may have become ones that do
const RELEASE_MS = 1000;
const REST_MS = 200; // after a call that no node answered

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);
}

/** What an event says of the one that caused it. */
function metadataOf(cause: StoredEvent): Record<string, unknown> {
  let known: unknown = null;
  try {
    known = cause.metadata;
  } catch {
    // no JSON: then it tells no correlation
  }
  const correlation = isObject(known) ? known.correlation_id : undefined;
  return { correlation_id: correlation || cause.id, causation_id: cause.id };
}

/** With ids and metadata that follow from the cause. */
function derive(events: readonly NewEvent[], cause: StoredEvent, process: string): NewEvent[] {
  return events.map((event, place) => {
    const { id = idFromName(cause.id, `${process}/${place}`), metadata = {} } = event;
    return { ...event, id, metadata: isObject(metadata) ? { ...metadataOf(cause), ...metadata } : metadata };
  });
}

/** What a process may do otherwise. */
export interface ProcessOptions {
  /** After so many positions without an output the checkpoint is stored, also in the midst of history. */
  storeEvery?: number;
  /** Behind which position to begin, called with the stored one once the claim is held, and again after each loss. */
  begin?: (stored: number) => Promise<number>;
}

/** The checkpoint was set back: begin again from there. */
class Restart extends Error {}

export class Process {
  private stopping = false;
  private stored = 0;
  private done = 0;
  private epoch = 0;
  private readonly holder = newId();
  private claimed = false;
  private claimAt = 0; // when to claim it, or claim it again
  private subscription: Subscription | null = null;

  constructor(
    private readonly store: Client,
    private readonly name: string,
    private readonly query: Query,
    private readonly handler: (event: StoredEvent) => Made | Promise<Made>,
    private readonly options: ProcessOptions = {},
  ) {}

  stop(): void {
    this.stopping = true;
    if (this.subscription) this.store.io.cancel(this.subscription);
  }

  async run(): Promise<void> {
    this.stopping = false;
    try {
      while (!this.stopping) await this.runUntilLost();
    } finally {
      await this.release();
    }
  }

  private async runUntilLost(): Promise<void> {
    try {
      await this.claim();
      if (this.stopping) return;
      await this.look();
      await this.follow();
    } catch (error) {
      if (error instanceof Unavailable) await this.rest(error);
      else if (error instanceof Restart || error instanceof OtherStore) {
        this.warn("its checkpoint was rewound: resuming from there");
      } else throw error;
    }
  }

  private warn(what: string): void {
    process.emitWarning(`process '${this.name}': ${what}`, "AnnalWarning");
  }

  private rest(error: Error): Promise<void> {
    this.warn(error.message);
    return this.store.io.sleep(REST_MS);
  }

  private async follow(): Promise<void> {
    const { io } = this.store;
    const subscription = io.follow(queryParam(this.query), this.done);
    this.subscription = subscription;
    try {
      while (!this.stopping) {
        const batch = await io.next(subscription, this.claimAt);
        if (batch) await this.take(batch);
        else if (subscription.ended) return;
        else await this.claim();
      }
    } finally {
      io.unfollow(subscription);
      this.subscription = null;
    }
  }

  private async take(batch: Batch): Promise<void> {
    const { storeEvery = IDLE_POSITIONS } = this.options;
    for (const event of batch.events) {
      while (event.position > this.done) {
        await this.claim();
        if (this.stopping) return; // perhaps while another instance held the claim
        await this.handle(event);
        if (this.done - this.stored >= storeEvery) await this.put();
      }
    }
    this.done = Math.max(this.done, batch.position);
    if (this.done > this.stored && (batch.live || this.done - this.stored >= storeEvery)) await this.put();
  }

  // ---- one event ----

  private async handle(event: StoredEvent): Promise<void> {
    const made = eventList(await this.handler(event));
    if (made.length > 0) {
      const derived = derive(made, event, this.name);
      const ownIds = made.every((one) => one.id === undefined);
      while (!(await this.append(derived, event, ownIds))) {
        if (this.stopping) return; // the next start finds out whether it was stored
      }
    } else {
      this.done = event.position;
    }
  }

  /** False when it should be tried again. */
  private async append(events: NewEvent[], { position }: StoredEvent, ownIds: boolean): Promise<boolean> {
    const checkpoint = { consumer: this.name, position, epoch: this.epoch, ifPosition: this.stored };
    try {
      const appended = await this.store.append(events, { checkpoint });
      if (appended.checkpoint) this.stored = appended.checkpoint.position;
      else if (!appended.duplicate) this.stored = position;
    } catch (error) {
      if (error instanceof Unavailable) {
        if (!this.stopping) await this.rest(error);
        return false;
      }
      if (error instanceof CheckpointConflict) {
        this.learn(error);
        return true;
      }
      if (!(error instanceof EventIdConflict && ownIds)) throw error;
      // Handled before, when the handler returned other events.
    }
    this.done = position;
    return true;
  }

  // ---- the checkpoint ----

  /** What is stored now: by another instance, or by an earlier attempt of this one. */
  private async look(): Promise<void> {
    const found = await this.store.checkpointGet(this.name, { consistency: "linearizable" });
    this.stored = this.done = found?.position ?? 0;
    this.epoch = Math.max(this.epoch, found?.epoch ?? 0);
    if (!this.options.begin) return;
    this.done = await this.options.begin(this.stored);
    if (this.done > this.stored) await this.put();
  }

  /** Another instance was ahead, or an earlier attempt of this one. */
  private learn(conflict: CheckpointConflict): void {
    if (conflict.position < this.stored) throw new Restart();
    if (conflict.epoch > this.epoch) {
      this.epoch = conflict.epoch; // claimed by another one
      this.claimAt = 0;
    }
    this.stored = conflict.position;
    this.done = Math.max(this.done, this.stored);
  }

  /** Without events. */
  private async put(): Promise<void> {
    try {
      await this.store.checkpointPut(this.name, this.done, { epoch: this.epoch, ifPosition: this.stored });
      this.stored = this.done;
    } catch (error) {
      if (!(error instanceof CheckpointConflict)) throw error;
      this.learn(error);
    }
  }

  // ---- one instance at a time, where nodes know claims ----

  /** Become the holder, or stay it. Waits while another instance is. */
  private async claim(): Promise<void> {
    const { io } = this.store;
    const request = { consumer: this.name, holder: this.holder, ttl_ms: CLAIM_MS };
    while (!this.stopping && io.now() >= this.claimAt) {
      try {
        this.epoch = (await this.store.call("claim", request, { write: true, needs: "claim" })).epoch;
        this.claimAt = io.now() + CLAIM_MS / 3;
        this.claimed = true;
      } catch (error) {
        if (error instanceof Unsupported) this.claimAt = io.now() + UNCLAIMED_MS;
        else if (error instanceof ClaimHeld) await io.sleep(CLAIM_MS / 10);
        else throw error;
      }
    }
  }

  /** Another instance need not wait until the claim has run out. */
  private async release(): Promise<void> {
    if (!this.claimed) return;
    this.claimed = false;
    this.claimAt = 0;
    const request = { consumer: this.name, holder: this.holder };
    await this.store.call("release", request, { timeoutMs: RELEASE_MS }).catch(() => {}); // then it does run out
  }
}
