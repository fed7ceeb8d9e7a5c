/**
 * Queues in which the conflicting decisions of one client take turns.
 *
 * If N calls conflict and all retry at once, only one wins each round, which takes N * N / 2 attempts. So a call that
 * has lost a conflict joins a queue for the contended stream or query item, and new calls join that queue while it
 * exists. Each call then needs at most about two attempts. Calls that never conflict are never queued.
 *
 * A queue admits one call at a time. Each call that ends without an append admits one more, so decisions that only read
 * still run in parallel.
 *
 * A queue only saves attempts, so it must not make a call fail:
 *
 * - The calls that a decision makes have their own queues, so they never wait for a turn that their caller holds or
 *   blocks.
 * - A decision can also depend on a waiting call in a way that is invisible here, such as through a lock or a worker. So a
 *   queue that stands still is dissolved, and its calls continue as if it had never existed.
 * - The wait does not count toward a call's timeout. A call that has waited that long proceeds out of turn.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { clearTimeout, setTimeout } from "./clock.js";
import type { Requests } from "./connection/requests.js";

// How long a queue may stand still. Both limits are twice those of the pause between two attempts.
const STALL_SHARE = 0.2; // of the timeout
const STALL_MS_MAX = 2000;

interface Queue {
  readonly key: string;
  /** In order of arrival. */
  readonly waiting: Set<Turn>;
  active: number;
  activeMax: number;
  /** When an attempt last began. */
  movedAt: number;
  isDissolved: boolean;
}

/** Identifies the attempt that is running. */
const caller = new AsyncLocalStorage<object>();
/** By the attempt that makes the calls, or otherwise by their client. */
const queuesOfOwners = new WeakMap<object, Map<string, Queue>>();

/** One call's place in a queue. Call end() in any case. */
export class Turn {
  private readonly owner: object;
  private queue: Queue | undefined;
  private wake = () => {};

  constructor(
    private readonly requests: Requests,
    private readonly signal: AbortSignal | undefined,
  ) {
    this.owner = caller.getStore() ?? requests;
  }

  /** Returns the first of the keys that has a queue. */
  contended(keys: () => string[]): string | undefined {
    const queues = queuesOfOwners.get(this.owner);
    return queues?.size ? keys().find((key) => queues.has(key)) : undefined;
  }

  get isTaken(): boolean {
    return this.queue !== undefined;
  }

  get isHeld(): boolean {
    return this.queue?.isDissolved === false;
  }

  /** Waits until the call may proceed, but no longer than `timeoutMs`. */
  async take(key: string, timeoutMs: number): Promise<void> {
    const { io } = this.requests;
    const [now, patienceMs] = [io.now(), Math.min(timeoutMs * STALL_SHARE, STALL_MS_MAX)];
    const until = now + timeoutMs;
    const queues = queuesOfOwners.getOrInsertComputed(this.owner, () => new Map());
    const queue = queues.getOrInsert(key, {
      key,
      waiting: new Set(),
      active: 0,
      activeMax: 1,
      movedAt: now,
      isDissolved: false,
    });
    this.queue = queue;
    queue.waiting.add(this);
    Turn.admitNext(queue);
    while (queue.waiting.has(this)) {
      await this.pause(Math.max(Math.min(queue.movedAt + patienceMs, until) - io.now(), 0));
      if (!queue.waiting.has(this)) return;
      if (io.now() >= queue.movedAt + patienceMs) {
        queue.isDissolved = true;
        queues.delete(key);
        Turn.admitNext(queue);
      } else if (io.now() >= until) this.admit(queue);
    }
  }

  /** Runs an attempt, and gives the calls that it makes their own queues. */
  run<Result>(attempt: () => Result): Result {
    if (this.queue) this.queue.movedAt = this.requests.io.now();
    return caller.run({}, attempt);
  }

  end(hasAppended: boolean): void {
    const { queue } = this;
    if (!queue || queue.isDissolved) return;
    if (!queue.waiting.delete(this)) {
      queue.active--;
      queue.activeMax = hasAppended ? 1 : queue.activeMax + 1;
    }
    Turn.admitNext(queue);
    if (queue.active === 0) queuesOfOwners.get(this.owner)?.delete(queue.key);
  }

  /** Waits for `ms`, or until the call is admitted. Throws the signal's reason if the call is aborted. */
  async pause(ms: number): Promise<void> {
    const { signal } = this;
    if (!signal?.aborted) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const wake = () => resolve();
      const timer = setTimeout(wake, ms);
      signal?.addEventListener("abort", wake);
      this.wake = wake;
      await promise;
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
    }
    if (signal?.aborted) throw signal.reason;
  }

  private admit(queue: Queue): void {
    queue.waiting.delete(this);
    queue.active++;
    this.wake();
  }

  private static admitNext(queue: Queue): void {
    for (const turn of queue.waiting) {
      if (!queue.isDissolved && queue.active >= queue.activeMax) return;
      turn.admit(queue);
    }
  }
}
