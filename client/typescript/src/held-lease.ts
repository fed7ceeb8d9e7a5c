/**
 * The lease of one fetch loop, from before its fetch until its release.
 *
 * A timer sends pending acknowledgments and renews the lease, however long the handler takes. All calls for the lease
 * are sent one after another, because the events of a key must be acknowledged in order. A position leaves `done` only
 * when a response confirms it, so a call with an unknown outcome can be repeated.
 */

import { NotFound } from "./errors.js";
import { ackEvents, type Delivered, type Failure, type Lease } from "./groups.js";
import { newId } from "./ids.js";
import type { Slot } from "./renewal-thread.js";
import type { Options, Requests } from "./requests.js";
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
  /** The events that are not handled yet, the next one last. It is undefined until the fetch has returned. */
  private remaining: { event: Delivered; key: number | undefined }[] | undefined;
  private done: number[] = [];
  private failed: Failure[] = [];
  /** Whether `done` may include positions that the node has already received. An append must not name those. */
  private isUnconfirmed = false;
  /** When the last confirmed fetch or renewal was sent. */
  private renewedAt: number;
  private isLost = false;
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
    this.beat();
  }

  private now(): number {
    return this.owner.requests.io.now();
  }

  /** Takes the result of the fetch. */
  fill({ events, keys, leaseMs }: Lease): void {
    this.remaining = events.map((event, index) => ({ event, key: keys[index] })).reverse();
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
    clearTimeout(this.timer);
    this.dueAt = this.now() + ms;
    if (!this.ending) this.timer = setTimeout(() => this.onTimer(), ms);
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

  /** Reports the outcomes so far, and renews or releases the lease. */
  private async send({ release = false } = {}): Promise<void> {
    const { requests, group } = this.owner;
    if (!this.mayExist) return;
    await this.owner.persist(async () => {
      const [positions, failed, next, sentAt] = [[...this.done], [...this.failed], this.remaining?.at(-1), this.now()];
      const options = { positions, failed, renew: !release, release, ...this.patience() };
      this.isUnconfirmed = true;
      const { held } = await ackEvents(requests, { group, name: this.name }, options).catch((error) => {
        if (error instanceof NotFound) return { held: 0 }; // the next fetch reports that the group is gone
        throw error;
      });
      this.isUnconfirmed = false;
      this.done.splice(0, positions.length);
      this.failed.splice(0, failed.length);
      this.renewedAt = sentAt;
      if (held === 0 && next && !release) this.lose(next.event);
      this.mayExist = held > 0 && !release;
      if (this.mayExist) this.beat();
    });
  }

  /** Abandons the remaining events. */
  lose(event: Delivered): void {
    if (!this.isLost) this.owner.onLost(event);
    this.isLost = true;
    this.remaining = [];
  }

  // ---- the events ----

  /** Returns the next event, if the lease still holds one. */
  async next(): Promise<Delivered | undefined> {
    if (this.problem) throw this.problem;
    // Timers do not fire between synchronous handlers.
    const isDue = this.now() >= Math.min(this.dueAt, this.renewedAt + this.leaseMs);
    if (isDue && this.remaining?.length) await this.inTurn(() => this.send());
    return this.ending ? undefined : this.remaining?.at(-1)?.event;
  }

  /** Acknowledges the current event with the next call. */
  ack(): void {
    const current = this.remaining?.pop();
    if (!current) return;
    this.done.push(current.event.position);
    if (this.done.length === 1 && this.dueAt > this.now() + ACK_DELAY_MS) this.setTimer(ACK_DELAY_MS);
  }

  /** Calls `append` with the positions that it must acknowledge: the current event's and the pending ones. */
  ackWith(event: Delivered, append: (positions: number[]) => Promise<unknown>): Promise<void> {
    return this.inTurn(async () => {
      if (this.isUnconfirmed) await this.send();
      await append([...this.done, event.position]);
      this.done = [];
      this.remaining?.pop();
      if (this.remaining?.length === 0) this.mayExist = false;
    });
  }

  /** Reports that the current event has failed, and drops the later events of its key. */
  fail(failure: Failure): Promise<void> {
    const current = this.remaining?.at(-1);
    if (current) this.failed.push(failure);
    this.remaining = this.remaining?.filter(({ key }) => key !== current?.key);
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
