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
 */

import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { splitNode } from "../connection/address.js";
import type { Machine } from "../connection/machine.js";
import { FIRST_CALL } from "../connection/node.js";
import { reasonOf, warn } from "../warnings.js";

export const WAIT_MS = 5000; // of each fetch
export const BATCH_MS_MAX = 3000; // after this, the rest of a batch is released for other workers
export const BATCH_EVENTS_MAX = 1000; // the nodes' limit

// The layout of a slot: three 32-bit integers, the lease's name, which is a UUID, and the positions as doubles.
const [HEARTBEAT, LEASE_MS, STEP] = [0, 1, 2];
const [NAME_OFFSET, NAME_BYTES, POSITIONS_OFFSET] = [12, 36, 48];
// Any other step consists of the number of begun positions, a flag, and a serial number of the lease.
const [UNWATCHED, CUT] = [0, -1];
const [COUNT_MASK, APPENDING, FIRST_SERIAL] = [0x3ff, 0x400, 0x800];
const STEP_CHECK_MS = 1000;
/** The end of the request that cuts a lease, which the thread writes: the lease's name, `keep` and `positions`. */
const CUT_TAIL_BYTES = NAME_BYTES + 17;

// The thread's program is a string, because a bundled application has no file of this package to load.
const PROGRAM = `
const { parentPort, workerData } = require("node:worker_threads");
const IDLE_MS = 10000;
const timers = new Map();
const connections = new Map();
let nodes = [];
let secureContext;

// With a token file, the handshake ends with an empty token, which is replaced here.
function sendHello(socket) {
  const { hello, tokenFile } = workerData;
  if (!tokenFile) return socket.write(hello);
  try {
    const data = require("node:fs").readFileSync(tokenFile);
    const token = Buffer.from(data.toString(data[0] === 0xff ? "utf16le" : "utf8").trim());
    const header = Buffer.of(0xda, 0, 0);
    header.writeUInt16BE(token.length, 1);
    if (token.length === 0) return socket.destroy();
    socket.write(Buffer.concat([hello.subarray(0, -1), header, token]));
  } catch {
    socket.destroy();
  }
}

function open({ address, host, port, rules }) {
  const tls = rules && require("node:tls");
  if (tls) secureContext ??= tls.createSecureContext(workerData.context);
  const socket = tls ? tls.connect({ host, port, secureContext, ...rules.options }) : require("node:net").connect(port, host);
  const connection = { socket, queued: new Map() };
  socket.once(tls ? "secureConnect" : "connect", () => {
    const shown = tls && socket.getPeerX509Certificate()?.fingerprint256.replaceAll(":", "").toLowerCase();
    if (tls && rules.pins.length > 0 && !rules.pins.includes(shown)) socket.destroy();
    else sendHello(socket);
  });
  socket.once("data", (response) => {
    if (workerData.tokenFile && response[3] !== 0xc0) return socket.destroy(); // its error is not nil
    for (const request of connection.queued.values()) socket.write(request);
    connection.queued = undefined;
  });
  if (workerData.tokenFile) socket.on("data", (data) => data.includes("UNAUTHENTICATED") && socket.destroy());
  socket.setNoDelay().setTimeout(IDLE_MS, () => socket.destroy());
  socket.on("error", () => {}).on("close", () => connections.delete(address));
  connections.set(address, connection);
  return connection;
}

function send(id, request) {
  for (const node of nodes) {
    const { socket, queued } = connections.get(node.address) ?? open(node);
    if (queued) queued.set(id, request);
    else if (!socket.writableNeedDrain) socket.write(request);
  }
}

function encodePositions(key, positions) {
  const bytes = Buffer.alloc(key.length + 4 + 9 * positions.length);
  let at = bytes.writeUInt8(0xa0 + key.length) + bytes.write(key, 1);
  at = bytes.writeUInt16BE(positions.length, bytes.writeUInt8(0xdc, at));
  for (const position of positions) at = bytes.writeBigUInt64BE(BigInt(position), bytes.writeUInt8(0xcf, at));
  return bytes;
}

function watch({ id, memory, prefix, cutPrefix }) {
  const state = new Int32Array(memory, 0, 3);
  const name = new Uint8Array(memory, ${NAME_OFFSET}, ${NAME_BYTES});
  const own = {};
  let last, stalled = 0, lastStep, stepMs = 0, cut;
  timers.set(id, own);
  own.step = setInterval(() => {
    const step = Atomics.load(state, ${STEP});
    stepMs = step === lastStep ? stepMs + ${STEP_CHECK_MS} : 0;
    lastStep = step;
    const count = step & ${COUNT_MASK};
    if (step <= ${UNWATCHED} || stepMs <= ${BATCH_MS_MAX} + (count === 0 ? ${WAIT_MS} : 0)) return;
    const keep = [...new Float64Array(memory, ${POSITIONS_OFFSET}, count)];
    // An append fails if a position that it names is already acknowledged.
    const done = step & ${APPENDING} ? [] : keep.splice(0, count - 1);
    cut = Buffer.concat([cutPrefix, name, encodePositions("keep", keep), encodePositions("positions", done)]);
    if (Atomics.compareExchange(state, ${STEP}, step, ${CUT}) === step) send(-id, cut);
  }, ${STEP_CHECK_MS});
  const check = () => {
    const heartbeat = Atomics.load(state, ${HEARTBEAT});
    stalled = heartbeat === last ? stalled + 1 : 0;
    last = heartbeat;
    if (stalled >= 4 && stalled % 2 === 0) {
      send(id, Buffer.concat([prefix, name]));
      if (Atomics.load(state, ${STEP}) === ${CUT}) send(-id, cut);
    }
    own.heartbeat = setTimeout(check, Atomics.load(state, ${LEASE_MS}) / 10);
  };
  check();
}

parentPort.on("message", (message) => {
  if (message.nodes) nodes = message.nodes;
  else if (message.memory) watch(message);
  else {
    Object.values(timers.get(message.id) ?? {}).forEach(clearTimeout);
    timers.delete(message.id);
  }
});
parentPort.postMessage("ready");
`;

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
    this.worker?.postMessage({ id, memory, prefix, cutPrefix });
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
    const workerData = { hello, tokenFile, context: trust?.contextOptions() };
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
    const nodes = this.machine.distinctNodes().map(({ address }) => {
      const [host, port] = splitNode(address);
      return { address, host, port, rules: this.machine.address.trust?.rulesFor(host) };
    });
    this.worker?.postMessage({ nodes });
    this.nodesSent = this.machine.nodes.length;
  }

  private close(id: number): void {
    if (!this.open.delete(id)) return;
    this.worker?.postMessage({ id });
    if (this.open.size > 0) return;
    this.worker?.terminate();
    [this.worker, this.ready, this.nodesSent] = [undefined, undefined, 0];
  }
}
