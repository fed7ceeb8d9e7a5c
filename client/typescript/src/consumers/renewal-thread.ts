/**
 * Renews the leases of consumer groups while a handler blocks the event loop.
 *
 * Each fetch loop shares a few bytes of memory with one worker thread: its current lease and a heartbeat counter. If
 * the counter stands still for 40% of the lease time, the thread sends renewals until it advances. It sends them to
 * every known node and ignores the responses, because nodes forward to the leader and a renewal writes nothing. The
 * thread opens no connection as long as the event loop renews in time.
 *
 * A blocked loop must not hold its whole batch, so it also shares its step and the positions that it has begun. If the
 * step stays the same for too long, the thread replaces it with CUT and returns the other keys to the group. Both sides
 * change the step with compare-and-swap, so the loop never begins an event that the thread returns.
 *
 * This file is the event loop's side. The thread runs renewal-worker.ts.
 */

import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { splitNode } from "../connection/address.js";
import type { Machine } from "../connection/machine.js";
import { FIRST_CALL } from "../connection/node.js";
import { reasonOf, warn } from "../warnings.js";
import {
  APPENDING,
  type Command,
  FIRST_SERIAL,
  HEARTBEAT,
  LEASE_MS,
  NAME_BYTES,
  NAME_OFFSET,
  POSITIONS_OFFSET,
  type Settings,
  STEP,
  UNWATCHED,
} from "./renewal-shared.js";
import { SOURCE } from "./renewal-source.js";

export const BATCH_EVENTS_MAX = 1000; // the nodes' limit
/** The end of the request that cuts a lease, which the thread writes: the lease's name, `keep` and `positions`. */
const CUT_TAIL_BYTES = NAME_BYTES + 17;

/** One fetch loop's part of the shared memory. */
export interface Slot {
  /** Reports that the event loop has just started or renewed this lease. */
  beat(lease: string, leaseMs: number): void;
  /** Forgets the steps of the previous lease. */
  reset(): void;
  /** These report the loop's next step. They return false if the thread has cut the lease. */
  watchFetch(): boolean;
  /** With `outputsWait`, the earlier events are not done yet, so the thread must not acknowledge them. */
  watchHandler(position: number, outputsWait: boolean): boolean;
  watchAppend(): boolean;
  unwatch(): boolean;
  close(): void;
}

function stepsIn(memory: SharedArrayBuffer): Omit<Slot, "beat" | "close"> {
  const [state, positions] = [new Int32Array(memory, 0, 3), new Float64Array(memory, POSITIONS_OFFSET)];
  let [step, serial, count] = [UNWATCHED, 0, 0];
  const advance = (next: number) => {
    const previous = step;
    step = next;
    return Atomics.compareExchange(state, STEP, previous, next) === previous;
  };
  return {
    reset: () => {
      [step, serial, count] = [UNWATCHED, (serial % 2 ** 30) + FIRST_SERIAL, 0];
      Atomics.store(state, STEP, step);
    },
    watchFetch: () => advance(serial),
    watchHandler: (position, outputsWait) => {
      positions[count++] = position;
      return advance(serial | (outputsWait ? APPENDING : 0) | count);
    },
    watchAppend: () => advance(serial | APPENDING | count),
    unwatch: () => advance(UNWATCHED),
  };
}

/** The thread of one client. It runs while any slot is open. */
export class RenewalThread {
  private worker: Worker | undefined;
  private ready: Promise<unknown> | undefined;
  private readonly open = new Set<number>();
  private lastId = 0;
  private nodesSent = 0;

  constructor(private readonly machine: Machine) {}

  /** Returns a new slot once the thread is running, or has failed to start. */
  async slot(group: string, leaseMs: number): Promise<Slot> {
    const id = ++this.lastId;
    this.open.add(id);
    this.ready ??= this.start();
    await this.ready;
    const memory = new SharedArrayBuffer(POSITIONS_OFFSET + 8 * BATCH_EVENTS_MAX);
    const [state, name] = [new Int32Array(memory, 0, 2), Buffer.from(memory, NAME_OFFSET, NAME_BYTES)];
    state[LEASE_MS] = leaseMs;
    // The lease's name is the last part of the request, so the thread only has to append it.
    const params = { group, renew: true, lease: " ".repeat(NAME_BYTES) };
    const prefixOf = (all: typeof params & { keep?: []; positions?: [] }, tailBytes: number) =>
      Uint8Array.from(this.machine.writer.request(FIRST_CALL, "group_ack", all).subarray(0, -tailBytes));
    const prefix = prefixOf(params, NAME_BYTES);
    const cutPrefix = prefixOf({ ...params, keep: [], positions: [] }, CUT_TAIL_BYTES);
    this.post({ watch: { id, memory, prefix, cutPrefix } });
    return {
      ...stepsIn(memory),
      beat: (lease, ms) => {
        name.write(lease, "latin1");
        Atomics.store(state, LEASE_MS, ms);
        Atomics.add(state, HEARTBEAT, 1);
        if (this.nodesSent < this.machine.nodes.length) this.sendNodes();
      },
      close: () => this.close(id),
    };
  }

  private async start(): Promise<void> {
    const report = (error: unknown) =>
      warn(
        `cannot run a worker thread, so a handler that blocks the event loop can lose its lease: ${reasonOf(error)}`,
      );
    const { machine } = this;
    const { tokenFile, trust } = machine.address;
    const hello = Uint8Array.from(machine.hello(undefined, tokenFile ? "" : undefined));
    const workerData: Settings = { hello, tokenFile, context: trust?.contextOptions() };
    try {
      // The application's preloaded modules must not run again in the thread.
      this.worker = new Worker(SOURCE, {
        eval: true,
        workerData,
        execArgv: [],
        env: { ...process.env, NODE_OPTIONS: "" },
      });
      await once(this.worker, "message");
      this.worker.on("error", report);
    } catch (error) {
      report(error);
    }
  }

  private post(command: Command): void {
    this.worker?.postMessage(command);
  }

  private sendNodes(): void {
    const nodes = this.machine.distinctNodes().map(({ address }) => {
      const [host, port] = splitNode(address);
      return { address, host, port, rules: this.machine.address.trust?.rulesFor(host) };
    });
    this.post({ nodes });
    this.nodesSent = this.machine.nodes.length;
  }

  private close(id: number): void {
    if (!this.open.delete(id)) return;
    this.post({ unwatch: id });
    if (this.open.size > 0) return;
    this.worker?.terminate();
    [this.worker, this.ready, this.nodesSent] = [undefined, undefined, 0];
  }
}
