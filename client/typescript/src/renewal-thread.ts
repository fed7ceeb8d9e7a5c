/**
 * Renews the leases of consumer groups while a handler blocks the event loop.
 *
 * Each fetch loop shares a few bytes of memory with one worker thread: its current lease and a heartbeat counter. If
 * the counter stands still for 40% of the lease time, the thread sends renewals until it advances. It sends them to
 * every known node and ignores the responses, because nodes forward to the leader and a renewal writes nothing. The
 * thread opens no connection as long as the event loop renews in time.
 */

import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { splitNode } from "./address.js";
import type { Machine } from "./machine.js";
import { FIRST_CALL } from "./node.js";
import { reasonOf, warn } from "./warnings.js";

// The layout of a slot: two 32-bit integers, then the lease's name, which is a UUID.
const [HEARTBEAT, LEASE_MS] = [0, 1];
const [NAME_OFFSET, NAME_BYTES] = [8, 36];

// The thread's program is a string, because a bundled application has no file of this package to load.
const PROGRAM = `
const { parentPort, workerData } = require("node:worker_threads");
const IDLE_MS = 10000;
const timers = new Map();
const connections = new Map();
let nodes = [];
let secureContext;

function open({ address, host, port, rules }) {
  const tls = rules && require("node:tls");
  if (tls) secureContext ??= tls.createSecureContext(workerData.context);
  const socket = tls ? tls.connect({ host, port, secureContext, ...rules.options }) : require("node:net").connect(port, host);
  const connection = { socket, queued: new Map() };
  socket.once(tls ? "secureConnect" : "connect", () => {
    const shown = tls && socket.getPeerX509Certificate()?.fingerprint256.replaceAll(":", "").toLowerCase();
    if (tls && rules.pins.length > 0 && !rules.pins.includes(shown)) socket.destroy();
    else socket.write(workerData.hello);
  });
  socket.once("data", () => {
    for (const request of connection.queued.values()) socket.write(request);
    connection.queued = undefined;
  });
  socket.setNoDelay().setTimeout(IDLE_MS, () => socket.destroy());
  socket.on("error", () => {}).on("close", () => connections.delete(address));
  connections.set(address, connection);
  return connection;
}

function watch({ id, memory, prefix }) {
  const state = new Int32Array(memory, 0, 2);
  let last, stalled = 0;
  const check = () => {
    const heartbeat = Atomics.load(state, ${HEARTBEAT});
    stalled = heartbeat === last ? stalled + 1 : 0;
    last = heartbeat;
    if (stalled >= 4 && stalled % 2 === 0) {
      const request = Buffer.concat([prefix, new Uint8Array(memory, ${NAME_OFFSET})]);
      for (const node of nodes) {
        const { socket, queued } = connections.get(node.address) ?? open(node);
        if (queued) queued.set(id, request);
        else if (!socket.writableNeedDrain) socket.write(request);
      }
    }
    timers.set(id, setTimeout(check, Atomics.load(state, ${LEASE_MS}) / 10));
  };
  check();
}

parentPort.on("message", (message) => {
  if (message.nodes) nodes = message.nodes;
  else if (message.memory) watch(message);
  else {
    clearTimeout(timers.get(message.id));
    timers.delete(message.id);
  }
});
parentPort.postMessage("ready");
`;

/** One fetch loop's part of the shared memory. */
export interface Slot {
  /** Reports that the event loop has just started or renewed this lease. */
  beat(lease: string, leaseMs: number): void;
  close(): void;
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
    const memory = new SharedArrayBuffer(NAME_OFFSET + NAME_BYTES);
    const [state, name] = [new Int32Array(memory, 0, 2), Buffer.from(memory, NAME_OFFSET)];
    state[LEASE_MS] = leaseMs;
    // The lease's name is the last part of the request, so the thread only has to append it.
    const params = { group, renew: true, lease: " ".repeat(NAME_BYTES) };
    const request = this.machine.writer.request(FIRST_CALL, "group_ack", params);
    this.worker?.postMessage({ id, memory, prefix: Uint8Array.from(request.subarray(0, -NAME_BYTES)) });
    return {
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
    const workerData = { hello: Uint8Array.from(machine.hello()), context: machine.address.trust?.contextOptions() };
    try {
      // The application's preloaded modules must not run again in the thread.
      this.worker = new Worker(PROGRAM, {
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

  private sendNodes(): void {
    const nodes = this.machine.nodes.map(({ address }) => {
      const [host, port] = splitNode(address);
      return { address, host, port, rules: this.machine.address.trust?.rulesFor(host) };
    });
    this.worker?.postMessage({ nodes });
    this.nodesSent = nodes.length;
  }

  private close(id: number): void {
    if (!this.open.delete(id)) return;
    this.worker?.postMessage({ id });
    if (this.open.size > 0) return;
    this.worker?.terminate();
    [this.worker, this.ready, this.nodesSent] = [undefined, undefined, 0];
  }
}
