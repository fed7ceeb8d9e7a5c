/** Starts and stops the consumers of a client: processes, read models and consumer groups. */

import { inspect } from "node:util";
import type { Client } from "../client.js";
import { clearTimeout, setTimeout } from "../clock.js";
import type { Requests } from "../connection/requests.js";
import { AccessDenied, OtherStore, Unavailable } from "../errors.js";
import type { StoredEvent } from "../events.js";
import { endBySignal } from "../signals.js";
import { classOf, REPEAT_MS, visible, warn } from "../warnings.js";

/** How long close() waits for a handler, and a stopping consumer for a call that stores no progress. */
export const FINISH_MS = 1000;
/** The pause after a call that no node answered. */
export const UNAVAILABLE_MS = 200;

/** Abandons the current work. The consumer then stops if it was asked to, and otherwise starts over. */
export class Interrupted extends Error {}

export function describeEvent({ type, position, stream, version }: StoredEvent): string {
  return visible(`${type} at position ${position} (stream ${stream}, version ${version})`);
}

/** Names an error for operators, without its message. */
export function causeOf(error: unknown): string {
  if (error instanceof AccessDenied) return `${classOf(error)} (a grant is missing)`;
  return error instanceof OtherStore ? `${classOf(error)} (the store was restored or replaced)` : classOf(error);
}

/** The state of a process, group or read model in this client. */
export interface ConsumerStatus {
  running: boolean;
  /** What has stopped it. Undefined while it runs, before run(), and after stop(). */
  error: unknown;
}

export abstract class Runner {
  /** The error that has ended the last run. */
  error: unknown;
  /** The promise of run(), until the consumer has ended. */
  running: Promise<void> | undefined;
  /** Called after a rebuild, so that an active run() can restart this consumer if it has failed. */
  onRebuilt: (() => void) | undefined;
  /** Whether there was a rebuild since this instance last loaded its bookmark. */
  protected rebuilt = false;
  protected stopping = false;
  protected readonly requests: Requests;
  private warnAt = 0;
  private readonly pauses = new Set<() => void>();

  constructor(
    protected readonly client: Client,
    private readonly kind: "consumer" | "group",
    readonly name: string,
  ) {
    if (typeof name !== "string" || !name) {
      throw new TypeError(`invalid ${kind} name ${inspect(name)}: expected a non-empty string`);
    }
    this.requests = client.appender.requests;
  }

  /** Handles events. It is called again after it returns, unless the consumer is stopping. */
  protected abstract runUntilInterrupted(): Promise<void>;

  /** Stores the progress and lets other instances take over. A handler may still be running. Never throws. */
  abstract finish(): Promise<void>;

  run(): Promise<void> {
    this.stopping = this.rebuilt = false;
    this.error = undefined;
    this.running ??= this.runUntilStopped();
    return this.running;
  }

  stop(): void {
    this.stopping = true;
    this.wake();
  }

  get needsRestart(): boolean {
    return this.rebuilt && !this.stopping && !this.running;
  }

  private async runUntilStopped(): Promise<void> {
    try {
      do {
        try {
          while (!this.stopping) await this.runUntilInterrupted();
        } finally {
          await this.finish();
        }
      } while (!this.stopping); // run() was called again meanwhile
    } catch (error) {
      this.error = error;
      throw error;
    } finally {
      this.running = undefined;
    }
  }

  protected warn(what: string, detail?: string): void {
    warn(`${this.kind} '${this.name}' ${what}`, detail);
  }

  /** Ends all pauses, so that the consumer notices a change. */
  protected wake(): void {
    for (const end of this.pauses) end();
  }

  /** Waits for at most `ms`. Throws Interrupted if the consumer is stopping. */
  protected async pause(ms: number): Promise<void> {
    if (!this.stopping) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, ms);
      this.pauses.add(resolve);
      await promise;
      clearTimeout(timer);
      this.pauses.delete(resolve);
    }
    if (this.stopping) throw new Interrupted();
  }

  /** Repeats a call for as long as the cluster is unavailable. */
  protected async persist<Result>(call: () => Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        const result = await call();
        this.warnAt = 0;
        return result;
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        if (this.requests.io.now() >= this.warnAt) {
          this.warnAt = this.requests.io.now() + REPEAT_MS;
          this.warn(`is waiting for the cluster: ${error.message}`);
        }
        await this.pause(UNAVAILABLE_MS);
      }
    }
  }
}

/** The consumers that are registered with one client. */
export class Consumers {
  private readonly byName = new Map<string, Runner>();

  get running(): boolean {
    return [...this.byName.values()].some((consumer) => consumer.running);
  }

  status(): Record<string, ConsumerStatus> {
    const all = [...this.byName.values()];
    return Object.fromEntries(all.map(({ name, running, error }) => [name, { running: running !== undefined, error }]));
  }

  add(consumer: Runner): void {
    if (this.byName.has(consumer.name)) throw new TypeError(`consumer '${consumer.name}' is already registered`);
    this.byName.set(consumer.name, consumer);
  }

  find(name: string): Runner | undefined {
    return this.byName.get(name);
  }

  get(name: string): Runner {
    const consumer = this.find(name);
    if (!consumer) throw new TypeError(`process, group or read model '${name}' not found`);
    return consumer;
  }

  async run(names: readonly string[] = [...this.byName.keys()], signal?: AbortSignal): Promise<void> {
    const chosen = names.map((name) => this.get(name));
    if (chosen.length === 0)
      throw new TypeError("no consumer is registered; call process(), group() or readModel() first");
    if (signal?.aborted) return;
    const stop = () => {
      for (const consumer of chosen) consumer.stop();
    };
    signal?.addEventListener("abort", stop, { once: true });
    const ended = endBySignal(stop);
    const errors = new Map<Runner, unknown>();
    const runs: Promise<void>[] = [];
    const start = (consumer: Runner) => {
      const restart = () => {
        if (consumer.needsRestart && errors.delete(consumer)) start(consumer);
      };
      const fail = (error: unknown) => {
        errors.set(consumer, error);
        restart(); // the rebuild may have happened while the consumer was ending
      };
      consumer.onRebuilt = restart;
      runs.push(consumer.run().catch(fail));
    };
    for (const consumer of chosen) start(consumer);
    while (runs.length > 0) await runs.shift();
    const failures = [...errors.values()];
    errors.clear(); // nothing is restarted from now on
    signal?.removeEventListener("abort", stop);
    await ended();
    if (failures.length > 0) throw failures[0];
  }

  stop(): void {
    for (const consumer of this.byName.values()) consumer.stop();
  }

  /** Stops all consumers and stores their progress. It cannot wait for a handler indefinitely, which may be its caller. */
  async close(): Promise<void> {
    this.stop();
    const consumers = [...this.byName.values()];
    const { promise: late, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, FINISH_MS);
    await Promise.race([Promise.allSettled(consumers.map((consumer) => consumer.running)), late]);
    clearTimeout(timer);
    await Promise.all(consumers.map((consumer) => consumer.running && consumer.finish()));
  }
}
