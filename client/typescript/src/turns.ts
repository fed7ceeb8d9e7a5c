/**
 * Queues in which the conflicting decisions of one client take turns.
 *
 * If N calls conflict and all retry at once, only one wins each round, which takes N * N / 2 attempts. So a call that
 * has lost a conflict joins a queue for the contended stream or query item, and new calls join that queue while it
 * exists. Each call then needs at most about two attempts. Calls that never conflict are never queued.
 *
 * A queue admits one call at a time. Each call that ends without an append admits one more, so decisions that only read
 * still run in parallel. A waiting call also proceeds if the queue stands still, because the decision in front of it may
 * hang, or may itself be waiting for that call.
 */

import type { Requests } from "./requests.js";

interface Queue {
  readonly key: string;
  /** In order of arrival. */
  readonly waiting: Set<Turn>;
  active: number;
  activeMax: number;
  ended: number;
}

const queuesOfClients = new WeakMap<Requests, Map<string, Queue>>();

/** One call's place in a queue. Call end() in any case. */
export class Turn {
  private queue: Queue | undefined;
  private wake = () => {};

  constructor(
    private readonly requests: Requests,
    private readonly signal: AbortSignal | undefined,
  ) {}

  /** Returns the first of the keys that has a queue. */
  contended(keys: () => string[]): string | undefined {
    const queues = queuesOfClients.get(this.requests);
    return queues?.size ? keys().find((key) => queues.has(key)) : undefined;
  }

  get isTaken(): boolean {
    return this.queue !== undefined;
  }

  /** Waits until the call is admitted, or no call has ended for `patienceMs`. Returns false at `until`. */
  async take(key: string, patienceMs: number, until: number): Promise<boolean> {
    const queues = queuesOfClients.get(this.requests) ?? new Map<string, Queue>();
    const queue = queues.get(key) ?? { key, waiting: new Set(), active: 0, activeMax: 1, ended: 0 };
    queuesOfClients.set(this.requests, queues.set(key, queue));
    this.queue = queue;
    queue.waiting.add(this);
    Turn.admitNext(queue);
    while (queue.waiting.has(this)) {
      const [ended, left] = [queue.ended, until - this.requests.io.now()];
      if (left <= 0) return false;
      await this.pause(Math.min(patienceMs, left));
      if (queue.ended === ended && patienceMs < left && queue.waiting.has(this)) this.admit(queue);
    }
    return true;
  }

  end(hasAppended: boolean): void {
    const { queue } = this;
    if (!queue) return;
    if (!queue.waiting.delete(this)) {
      queue.active--;
      queue.ended++;
      queue.activeMax = hasAppended ? 1 : queue.activeMax + 1;
    }
    Turn.admitNext(queue);
    if (queue.active === 0) queuesOfClients.get(this.requests)?.delete(queue.key);
  }

  /** Waits for `ms`, or until the call is admitted. Throws the signal's reason if the call is aborted. */
  async pause(ms: number): Promise<void> {
    const { signal } = this;
    if (!signal?.aborted) {
      await new Promise<void>((resolve) => {
        const wake = () => {
          clearTimeout(timer);
          signal?.removeEventListener("abort", wake);
          resolve();
        };
        const timer = setTimeout(wake, ms);
        signal?.addEventListener("abort", wake);
        this.wake = wake;
      });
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
      if (queue.active >= queue.activeMax) return;
      turn.admit(queue);
    }
  }
}
