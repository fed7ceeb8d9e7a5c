/**
 * What processes and read models share: the claim, the subscription, the checkpoint and the failure policy.
 *
 *     WAITING --claim acquired--> OPENING --position known--> FOLLOWING --stop(), failure--> progress stored, released
 *        ^                                                        |
 *        +--claim lost, checkpoint moved, store restored----------+
 *
 * `done` is the position up to which every event is handled. `stored` is the checkpoint's position, and each write of
 * the checkpoint requires that it is still there.
 */

import { inspect } from "node:util";
import type { Client } from "../client.js";
import { clearTimeout, setTimeout } from "../clock.js";
import type { Subscription } from "../connection/subscription.js";
import { CheckpointConflict, Closed, OtherStore, Unavailable, UnknownEventType } from "../errors.js";
import { type Batch, checkpointToWire, type NewCheckpoint, type StoredEvent } from "../events.js";
import { checkEncodable } from "../options.js";
import { type Query, queryToWire } from "../query.js";
import { isSameData } from "../realms.js";
import { reasonOf } from "../warnings.js";
import { Claim, type ReportedFailure } from "./claim.js";
import { causeOf, describeEvent, Interrupted, Runner, UNAVAILABLE_MS } from "./runner.js";

const STORE_MS = 1000; // the interval between checkpoints while the consumer is catching up
const BACKOFF_MS = [100, 30_000] as const; // the first and the longest pause before a retry
const LOST = "lost its claim, and waits to acquire it again";
const ACTIONS: readonly unknown[] = ["stop", "retry", "skip"];

/** "stop" ends this consumer, "retry" tries again with exponential backoff, and "skip" continues after the event. */
export type FailureAction = "stop" | "retry" | "skip";

/** An action, or a function that chooses one for each failure. `attempt` starts at 1. */
export type FailurePolicy<Event = StoredEvent> =
  FailureAction | ((error: unknown, event: Event, attempt: number) => FailureAction | Promise<FailureAction>);

export interface ConsumerOptions<Event = StoredEvent> {
  /** What to do when handling an event fails. The default is "stop". */
  onError?: FailurePolicy<Event> | undefined;
}

/** Carries the error that ends a consumer, so that it is not mistaken for one from the consumer's own calls. */
export class Fatal extends Error {}

export abstract class Consumer extends Runner {
  protected readonly claim: Claim;
  protected done = 0;
  protected stored = 0;
  protected epoch = 0;
  /** The cluster ID that the positions belong to. */
  protected store = "";
  private storeAt = 0;
  /** The failure that is stopping the consumer. It is reported after the last checkpoint, which would end the report. */
  private stoppedBy: ReportedFailure | undefined;
  protected readonly onError: FailurePolicy<never>;
  private subscription: Subscription | undefined;

  constructor(
    client: Client,
    name: string,
    protected readonly query: Query,
    { onError = "stop" }: ConsumerOptions<never>,
  ) {
    super(client, "consumer", name);
    checkEncodable({ consumer: name, query: queryToWire(query) }, "subscribe");
    if (typeof onError !== "function" && !ACTIONS.includes(onError)) {
      throw new TypeError(`invalid onError ${inspect(onError)}: expected ${ACTIONS.join(", ")} or a function`);
    }
    this.onError = onError;
    this.claim = new Claim(this.requests, name, () => this.wake());
  }

  /** Runs before each attempt to acquire the claim. */
  protected async prepare(): Promise<void> {}

  /** Waits while another instance holds the claim. */
  protected standBy(): Promise<void> {
    return this.pause(Claim.ttlMs / 10);
  }

  /** Returns the position to continue after. The claim is held, and `stored` is current. */
  protected abstract open(): Promise<number>;

  /** Handles a batch, and advances `done` past its events. */
  protected abstract take(batch: Batch): Promise<void>;

  /** Handles the rejection of a write that stores work from the position `wanted` on. Returns whether to repeat it. */
  protected abstract resolve(conflict: CheckpointConflict, wanted: number): boolean;

  /** Whether take() also receives lifecycle notifications. */
  protected abstract readonly life: boolean;

  /** If false, a lifecycle notification waits for the periodic checkpoint. */
  protected readonly storesEachLife: boolean = true;

  /** Whether moving the checkpoint moves the consumer. */
  protected readonly followsCheckpoint: boolean = true;

  // ---- running ----

  protected async runUntilInterrupted(): Promise<void> {
    try {
      await this.persist(() => this.prepare());
      while (!(await this.persist(() => this.claim.acquire()))) await this.standBy();
      const checkpoint = await this.readCheckpoint();
      if (this.claim.atEnd && checkpoint.epoch < this.claim.epoch) return; // it was deleted meanwhile
      // A higher epoch may be that of an instance that has taken over meanwhile.
      if (checkpoint.epoch > this.claim.epoch && !(await this.persist(() => this.claim.acquire()))) return;
      this.done = this.stored = checkpoint.position;
      this.epoch = Math.max(this.claim.epoch, checkpoint.epoch);
      this.store = this.requests.machine.store;
      this.done = await this.open();
      await this.follow();
    } catch (error) {
      if (error instanceof Fatal) {
        this.stoppedBy ??= { reason: causeOf(error.cause) };
        throw error.cause;
      }
      if (error instanceof OtherStore) {
        this.warn("found that the store was restored or recreated");
        this.done = this.stored;
        await this.requests.io.sleep(UNAVAILABLE_MS);
      } else if (!(error instanceof Interrupted || (error instanceof Closed && this.stopping))) {
        this.warn(`is stopping: ${reasonOf(error)}`);
        this.stoppedBy = { reason: causeOf(error) };
        throw error;
      }
    }
  }

  /** Whether this instance is the active one, so that `done` is its own progress. */
  protected get isFollowing(): boolean {
    return this.subscription !== undefined;
  }

  /** Runs when a wait for events was ended by wake(). Returns whether follow() is to return. */
  protected leavesWhenIdle(): boolean {
    return false;
  }

  protected async follow(): Promise<void> {
    const { io } = this.requests;
    const target = { query: queryToWire(this.query), ...(this.life && { life: true }) };
    const subscription = io.follow(target, this.done, { consumer: this.name, store: this.store });
    this.subscription = subscription;
    this.storeAt = io.now() + STORE_MS;
    let isUrgent = false;
    let restsUntil = 0;
    try {
      for (;;) {
        subscription.cancelled = false;
        await this.checkIn();
        const owes = !this.storesEachLife && this.done > this.stored;
        const timer = owes ? setTimeout(() => this.wake(), Math.max(this.storeAt - io.now(), 0)) : undefined;
        const batch = await io.next(subscription).finally(() => clearTimeout(timer));
        if (batch === undefined && subscription.ended) throw new Interrupted();
        if (batch === undefined && this.leavesWhenIdle()) return;
        if (batch !== undefined) {
          const begun = io.now();
          await this.take(batch);
          subscription.noteHandled(batch, io.now() - begun);
        }
        isUrgent ||= batch?.live === true && (this.storesEachLife || !batch.life);
        // While batches wait that cannot be combined, checkpoints take at most a third of the time.
        const now = io.now();
        if (
          (isUrgent && (!subscription.hasWaiting || now >= restsUntil)) ||
          ((batch || owes) && this.isCheckpointDue())
        ) {
          isUrgent = false;
          await this.storeProgress();
          restsUntil = now + 3 * (io.now() - now);
        }
      }
    } finally {
      io.unfollow(subscription);
      this.subscription = undefined;
    }
  }

  protected readRange(query: Query, after: number, to: number): Promise<StoredEvent[]> {
    return this.persist(() => Array.fromAsync(this.client.read(query, { after, to, consistency: to })));
  }

  /** Stores the progress and releases the claim, unless the cluster is unavailable. Never throws. */
  async finish(): Promise<void> {
    try {
      if (this.done > this.stored) await this.putCheckpoint({ isLast: true });
    } catch (error) {
      const expected = error instanceof Interrupted || error instanceof Closed;
      if (!expected) this.warn(`could not store its checkpoint at ${this.done}: ${reasonOf(error)}`);
    }
    this.done = this.stored;
    const { stoppedBy } = this;
    this.stoppedBy = undefined;
    if (stoppedBy) await this.claim.report(stoppedBy);
    await this.claim.release();
  }

  // ---- waiting ----

  /** Ends a pause or a wait for events, so that the consumer notices a stop or a renewal. */
  protected override wake(): void {
    super.wake();
    if (this.subscription) this.requests.io.cancel(this.subscription);
  }

  /** Runs between events. Throws Interrupted if the consumer must stop or start over. */
  protected async checkIn(): Promise<void> {
    const { renewed } = this.claim;
    this.claim.renewed = undefined;
    if (renewed && !this.stopping) await this.verify(renewed.position);
    if (this.stopping) throw new Interrupted();
    if (this.claim.lost) await this.storeProgress(); // which may regain the claim
    if (this.claim.lost) {
      if (!this.claim.wasDeleted) this.warn(LOST);
      throw new Interrupted();
    }
    if (this.claim.wasDeleted) this.warn(`found that its checkpoint was deleted; resuming after position ${this.done}`);
    this.claim.wasDeleted = false;
  }

  /** Starts over if someone else has moved the checkpoint. `position` comes from a renewal, and may be out of date. */
  protected async verify(position: number | undefined): Promise<void> {
    if (position === this.stored) return;
    const checkpoint = await this.readCheckpoint();
    if (checkpoint.position !== this.stored) this.moved(checkpoint.position);
  }

  // ---- the checkpoint ----

  protected async readCheckpoint(): Promise<{ position: number; epoch: number }> {
    const found = await this.persist(() => this.client.checkpointGet(this.name, { consistency: "linearizable" }));
    return found ?? { position: 0, epoch: 0 };
  }

  protected moved(position: number): never {
    const how = position < this.stored ? "rewound" : "moved";
    if (!this.claim.wasDeleted) this.warn(`is restarting because its checkpoint was ${how} to ${position}`);
    this.done = this.stored;
    throw new Interrupted();
  }

  protected isCheckpointDue(): boolean {
    return this.requests.io.now() >= this.storeAt;
  }

  protected async storeProgress(): Promise<void> {
    if (this.done > this.stored) await this.persist(() => this.putCheckpoint());
  }

  /** The last checkpoint before the consumer ends does not wait for the claim. */
  protected async putCheckpoint({ isLast = false } = {}): Promise<void> {
    const position = this.done;
    const put = async (checkpoint: NewCheckpoint) => {
      const how = { toLeader: true, store: this.store };
      await this.requests.send("checkpoint_put", checkpointToWire(checkpoint), {}, how);
      return position;
    };
    await this.writeCheckpoint(position, put, { isLast });
  }

  /**
   * Calls `write`, which stores the checkpoint and returns its position, and handles conflicts. Returns false if it
   * gives up, because the stored checkpoint has reached `from`: the first position whose work `write` stores.
   *
   * If the claim was lost, the finished work is kept until the claim is regained or the new holder has passed it.
   * Otherwise, instances whose handler blocks the event loop would take the claim from each other forever.
   */
  protected async writeCheckpoint(
    position: number,
    write: (checkpoint: NewCheckpoint) => Promise<number>,
    { isLast = false, from = position } = {},
  ): Promise<boolean> {
    let isWritten = false;
    for (let hasWarned = false; !isWritten;) {
      try {
        this.stored = await write({ consumer: this.name, position, epoch: this.epoch, ifPosition: this.stored });
        isWritten = true;
      } catch (error) {
        if (!(error instanceof CheckpointConflict)) throw error;
        const isFenced = error.epoch > this.epoch;
        this.claim.lost ||= isFenced;
        this.claim.wasDeleted ||= error.epoch === 0 && this.epoch > 0;
        if (!this.resolve(error, from)) break;
        if (!isFenced) continue;
        if (isLast) throw new Interrupted();
        if (!hasWarned && !this.claim.wasDeleted) this.warn(LOST);
        hasWarned = true;
        if (await this.persist(() => this.claim.acquire())) this.epoch = Math.max(this.claim.epoch, error.epoch);
        else await this.pause(Claim.ttlMs / 10);
      }
    }
    if (this.stored >= position) this.storeAt = this.requests.io.now() + STORE_MS; // a duplicate append stores none
    return isWritten;
  }

  // ---- failures ----

  protected async chooseAction(
    error: unknown,
    event: StoredEvent | undefined,
    attempt: number,
  ): Promise<FailureAction> {
    if (error instanceof Unavailable) return "retry";
    if (error instanceof UnknownEventType) return "stop"; // only a newer instance can go on
    const { onError } = this;
    const action = typeof onError === "function" ? await onError(error, event as never, attempt) : onError;
    if (!ACTIONS.includes(action)) {
      throw new TypeError(`onError returned ${inspect(action)}: expected ${ACTIONS.join(", ")}`, { cause: error });
    }
    return action === "skip" && event === undefined ? "retry" : action;
  }

  /** A reported position invites operators to skip that event by moving the checkpoint. */
  private toReport(error: unknown, event: StoredEvent | undefined): ReportedFailure {
    const reason = causeOf(error);
    if (event === undefined) return { reason };
    const { position } = event;
    return this.followsCheckpoint ? { reason, position } : { reason: `${reason} at position ${position}` };
  }

  /** Applies the failure policy. Returns "skip", or "retry" after the backoff. Throws Fatal to stop. */
  protected async failed(error: unknown, event: StoredEvent | undefined, attempt: number): Promise<FailureAction> {
    if (error instanceof Interrupted || error instanceof Fatal) throw error;
    if (error instanceof Closed && this.stopping) throw new Interrupted();
    const where = event ? ` on ${describeEvent(event)}` : ` after position ${this.done}`;
    const report = (outcome: string) => {
      const stack = attempt === 1 && error instanceof Error ? error.stack : undefined;
      this.warn(`failed${where}, attempt ${attempt}: ${reasonOf(error)}; ${outcome}`, stack);
    };
    const action = await this.chooseAction(error, event, attempt).catch((cause) => {
      report(`stopping, because onError failed too: ${reasonOf(cause)}`);
      throw new Fatal("", { cause });
    });
    const ms = Math.min(BACKOFF_MS[0] * 2 ** (attempt - 1), BACKOFF_MS[1]);
    report({ stop: "stopping", skip: "skipping it", retry: `retrying in ${ms / 1000} s` }[action]);
    if (action === "stop") {
      this.stoppedBy = this.toReport(error, event);
      throw new Fatal("", { cause: error }); // finish() stores the progress
    }
    await this.storeProgress();
    if (action === "skip") return action;
    if (!(error instanceof Unavailable)) await this.claim.report(this.toReport(error, event));
    const { io } = this.requests;
    for (const until = io.now() + ms; io.now() < until;) {
      await this.pause(until - io.now());
      await this.checkIn();
    }
    if (event && (await this.isOutdated(event))) throw new Interrupted(); // a new subscription has its current state
    return action;
  }

  /** Returns whether an event was deleted or erased after its delivery. */
  private async isOutdated(event: StoredEvent): Promise<boolean> {
    const [found] = await this.readRange(this.query, event.position - 1, event.position);
    const content = (one: StoredEvent) => [Buffer.from(one.dataBytes), Buffer.from(one.metadataBytes), one.tags];
    return !found || (found.erased === true && !isSameData(content(found), content(event)));
  }
}
