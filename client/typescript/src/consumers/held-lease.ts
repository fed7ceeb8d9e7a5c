/**
 * The lease of one fetch loop, from before its fetch until its release.
 *
 * A timer sends pending acknowledgments and renews the lease, however long the handler takes. All calls for the lease
 * are sent one after another, because the events of a key must be acknowledged in order. A position leaves `done` only
 * when a response confirms it, so a call with an unknown outcome can be repeated.
 *
 * Once a batch is overdue, the timer returns all keys to the group except those of the current event and of waiting
 * outputs, so that a handler that hangs holds no others. If the event loop is blocked, the renewal thread does so. No
 * further event of the batch is handled in either case.
 */

import { clearTimeout, setTimeout } from "../clock.js";
import type { Options, Requests } from "../connection/requests.js";
import { NotFound } from "../errors.js";
import { ackEvents, type Delivered, type Failure, type GroupAckOptions, type Lease } from "../groups.js";
import { newId } from "../ids.js";
import { BATCH_MS_MAX } from "./renewal-shared.js";
import type { Slot } from "./renewal-thread.js";
import { FINISH_MS, Interrupted } from "./runner.js";

const ACK_DELAY_MS = 100;

export interface LeaseOwner {
  readonly requests: Requests;
  readonly group: string;
  /** Repeats a call for as long as the cluster is unavailable. Throws Interrupted if the worker is stopping. */
  persist<Result>(call: () => Promise<Result>): Promise<Result>;
  onLost(event: Delivered): void;
}

export class HeldLease {
  readonly name = newId();
  /** False while the node is not known to have a lease or a waiting fetch with this name. */
  mayExist = true;
  /** The events that are not done yet, the first one last. It is undefined until the fetch has returned. */
  private remaining: { event: Delivered; key: number | undefined }[] | undefined;
  /** How many of the first remaining events are handled, and wait for their append. */
  private deferred = 0;
  private readonly failedKeys = new Set<number | undefined>();
  private keys = new Map<Delivered, number | undefined>();
  /** The event that next() has returned last. */
  private current: Delivered | undefined;
  private done: number[] = [];
  private failed: Failure[] = [];
  /** Whether `done` may include positions that the node has already received. An append must not name those. */
  private isUnconfirmed = false;
  /** When the last confirmed fetch or renewal was sent. */
  private renewedAt: number;
  private isLost = false;
  /** Set when the first event begins. */
  private overdueAt = Number.POSITIVE_INFINITY;
  /** Whether the timer still has to return other keys once the batch is overdue. */
  private hasOtherKeys = false;
  private dueAt = 0;
  private timer: NodeJS.Timeout | undefined;
  private lastCall: Promise<unknown> = Promise.resolve();
  /** The error of a background call. */
  private problem: unknown;
  private ending: Promise<void> | undefined;

  constructor(
    private readonly owner: LeaseOwner,
    private readonly slot: Slot,
    private leaseMs: number,
    /** Aborted when the loop must end. */
    private readonly signal: AbortSignal,
  ) {
    this.renewedAt = this.now();
    slot.reset();
    this.beat();
  }

  private now(): number {
    return this.owner.requests.io.now();
  }

  /** Takes the result of the fetch. */
  fill({ events, keys, leaseMs }: Lease): void {
    this.remaining = events.map((event, index) => ({ event, key: keys[index] })).reverse();
    this.keys = new Map(this.remaining.map(({ event, key }) => [event, key]));
    this.mayExist = events.length > 0;
    if (!this.mayExist || leaseMs === this.leaseMs) return;
    this.leaseMs = leaseMs;
    this.beat();
  }

  // ---- the timer ----

  private beat(): void {
    this.slot.beat(this.name, this.leaseMs);
    this.setTimer(Math.min(this.leaseMs / 3, this.done.length > 0 ? ACK_DELAY_MS : this.leaseMs));
  }

  private setTimer(ms: number): void {
    const now = this.now();
    const delay = this.hasOtherKeys ? Math.min(ms, Math.max(this.overdueAt - now, ACK_DELAY_MS)) : ms;
    clearTimeout(this.timer);
    this.dueAt = now + delay;
    if (!this.ending) this.timer = setTimeout(() => this.onTimer(), delay);
  }

  private onTimer(): void {
    if (!this.remaining) {
      this.beat();
      return;
    }
    this.inTurn(() => this.send()).catch((error) => {
      // A worker that is stopping still needs its lease until the handler returns.
      if (error instanceof Interrupted) this.setTimer(ACK_DELAY_MS);
      else this.problem = error;
    });
  }

  // ---- calls ----

  private inTurn(call: () => Promise<void>): Promise<void> {
    const result = this.lastCall.then(call);
    this.lastCall = result.catch(() => {});
    return result;
  }

  /** Returns the options that keep an unreachable cluster from delaying the shutdown of a loop without events. */
  private patience(): Options {
    if (this.remaining) return {};
    return this.signal.aborted ? { timeoutMs: FINISH_MS } : { signal: this.signal };
  }

  /** Returns the number of events that the lease still holds. */
  private async sendAck(options: GroupAckOptions, extras?: { keep: number[] }): Promise<number> {
    const { requests, group } = this.owner;
    try {
      return (await ackEvents(requests, { group, name: this.name }, options, extras)).held;
    } catch (error) {
      if (error instanceof NotFound) return 0; // the next fetch reports that the group is gone
      throw error;
    }
  }

  /** Reports the outcomes so far, and renews or releases the lease. */
  private async send({ release = false } = {}): Promise<void> {
    if (!this.mayExist) return;
    await this.owner.persist(async () => {
      const [positions, failed, next, sentAt] = [[...this.done], [...this.failed], this.remaining?.at(-1), this.now()];
      const options = { positions, failed, renew: !release, release, ...this.patience() };
      this.isUnconfirmed = true;
      const cuts = this.hasOtherKeys && !release && sentAt >= this.overdueAt;
      const held = await this.sendAck(options, cuts ? { keep: this.firstPositions(this.deferred + 1) } : undefined);
      if (cuts) {
        this.hasOtherKeys = false;
        this.slot.unwatch();
      }
      this.isUnconfirmed = false;
      this.done.splice(0, positions.length);
      this.failed.splice(0, failed.length);
      this.renewedAt = sentAt;
      const mayBeReturned = sentAt >= this.overdueAt && this.deferred === 0 && next?.event !== this.current;
      if (held === 0 && next && !release && !mayBeReturned) this.lose(next.event);
      this.mayExist = held > 0 && !release;
      if (this.mayExist) this.beat();
    });
  }

  /** Abandons the remaining events. */
  lose(event: Delivered): void {
    if (!this.isLost) this.owner.onLost(event);
    this.isLost = true;
    this.remaining = [];
    this.deferred = 0;
  }

  // ---- the events ----

  /** Returns the next event, if the lease still holds one and the batch is not overdue. */
  async next(): Promise<Delivered | undefined> {
    if (this.problem) throw this.problem;
    // Timers do not fire between synchronous handlers.
    const isDue = this.now() >= Math.min(this.dueAt, this.renewedAt + this.leaseMs);
    if (isDue && this.remaining?.length) await this.inTurn(() => this.send());
    const event = this.remaining?.at(-1 - this.deferred)?.event;
    if (!event || this.ending || this.now() >= this.overdueAt) return undefined;
    if (!this.current) this.begin();
    this.current = event;
    const { slot } = this;
    const isHeld = this.hasOtherKeys ? slot.watchHandler(event.position, this.deferred > 0) : slot.unwatch();
    return isHeld ? event : undefined;
  }

  private begin(): void {
    this.overdueAt = this.now() + BATCH_MS_MAX;
    this.hasOtherKeys = (this.remaining?.length ?? 0) > 1;
    if (this.hasOtherKeys && this.dueAt > this.overdueAt) this.setTimer(BATCH_MS_MAX);
  }

  private firstPositions(count: number): number[] {
    return (this.remaining ?? [])
      .slice(-count)
      .map(({ event }) => event.position)
      .reverse();
  }

  /** Returns false if the lease is lost, or an earlier event of the same key has failed. */
  holds(event: Delivered): boolean {
    return !this.isLost && !this.failedKeys.has(this.keys.get(event));
  }

  /** Lets next() continue, although the current event is not acknowledged yet. */
  defer(): void {
    this.deferred++;
  }

  private remove(count: number): void {
    this.remaining?.splice(-count);
    this.deferred = Math.max(0, this.deferred - count);
  }

  /** Acknowledges the first deferred events with the next call. */
  ack(count: number): void {
    const isFirst = this.done.length === 0;
    this.done.push(...this.firstPositions(count));
    this.remove(count);
    if (isFirst && this.dueAt > this.now() + ACK_DELAY_MS) this.setTimer(ACK_DELAY_MS);
  }

  /** Calls `append` with the positions that it must acknowledge: the pending ones and the first deferred events'. */
  ackWith(count: number, append: (positions: number[]) => Promise<unknown>): Promise<void> {
    const positions = this.firstPositions(count);
    return this.inTurn(async () => {
      const isCut = !(this.hasOtherKeys ? this.slot.watchAppend() : this.slot.unwatch());
      if (this.isUnconfirmed || isCut) await this.send();
      await append([...this.done, ...positions]);
      this.done = [];
      this.remove(count);
      if (this.remaining?.length === 0) this.mayExist = false;
    });
  }

  /** Reports that the first event has failed, and drops the later events of its key. */
  fail(failure: Failure): Promise<void> {
    const { remaining = [], deferred } = this;
    const first = remaining.at(-1);
    if (first) this.failed.push(failure);
    this.failedKeys.add(first?.key);
    this.deferred = remaining.slice(remaining.length - deferred).filter(({ key }) => key !== first?.key).length;
    this.remaining = remaining.filter(({ key }) => key !== first?.key);
    return this.inTurn(() => this.send());
  }

  /** Reports all outcomes, and releases the remaining events. */
  end(): Promise<void> {
    clearTimeout(this.timer);
    const release = () => this.send({ release: true });
    this.ending ??= this.inTurn(release).catch((error) => {
      if (error !== this.signal.reason) throw error;
      return release(); // once more, with a short timeout
    });
    return this.ending;
  }

  /** The number of outcomes that the node has not confirmed. */
  get unreported(): number {
    return this.done.length + this.failed.length;
  }
}
