/**
 * The program of the thread that renewal-thread.ts describes. The build inlines it with a copy of each module that it
 * imports, so those modules can use Node.js's built-in modules, but no package.
 */

import { connect, type Socket } from "node:net";
import { createSecureContext, type SecureContext } from "node:tls";
import { parentPort, workerData } from "node:worker_threads";
import { connectVerified } from "../connection/secure.js";
import { readToken } from "../connection/token-file.js";
import {
  APPENDING,
  BATCH_MS_MAX,
  COUNT_MASK,
  type Command,
  CUT,
  type Destination,
  HEARTBEAT,
  LEASE_MS,
  NAME_BYTES,
  NAME_OFFSET,
  POSITIONS_OFFSET,
  type Settings,
  STEP,
  UNWATCHED,
  WAIT_MS,
  type Watch,
} from "./renewal-shared.js";

const IDLE_MS = 10_000;
const STEP_CHECK_MS = 1000;
const [FIXSTR, NIL, UINT64, STR16, ARRAY16] = [0xa0, 0xc0, 0xcf, 0xda, 0xdc]; // MessagePack's type bytes
const ERROR_OFFSET = 3; // in the response to the handshake

interface Connection {
  socket: Socket;
  /** The latest request with each ID, until the node has responded to the handshake. */
  queued: Map<number, Buffer> | undefined;
}

const { hello, tokenFile, context }: Settings = workerData;
const connections = new Map<string, Connection>();
const watches = new Map<number, Disposable>();
let nodes: Destination[] = [];
let secureContext: SecureContext | undefined;

/** Returns the handshake with the current token. Throws if the token file is unusable. */
function encodeHello(): Uint8Array {
  if (!tokenFile) return hello;
  const token = Buffer.from(readToken(tokenFile));
  const header = Buffer.of(STR16, 0, 0);
  header.writeUInt16BE(token.length, 1);
  return Buffer.concat([hello.subarray(0, -1), header, token]);
}

function open({ address, host, port, rules }: Destination): Connection {
  const sendHello = () => {
    try {
      socket.write(encodeHello());
    } catch {
      socket.destroy(); // the next renewal reads the file again
    }
  };
  if (rules) secureContext ??= createSecureContext(context);
  const socket: Socket = rules
    ? connectVerified({ host, port, secureContext }, rules, sendHello)
    : connect({ host, port, noDelay: true }, sendHello);
  const connection: Connection = { socket, queued: new Map() };
  socket.once("data", (response: Buffer) => {
    if (tokenFile && response[ERROR_OFFSET] !== NIL) {
      socket.destroy();
      return;
    }
    for (const request of connection.queued?.values() ?? []) socket.write(request);
    connection.queued = undefined;
  });
  if (tokenFile) socket.on("data", (data: Buffer) => data.includes("UNAUTHENTICATED") && socket.destroy());
  socket.setTimeout(IDLE_MS, () => socket.destroy());
  socket.on("error", () => {}).on("close", () => connections.delete(address));
  return connection;
}

function send(id: number, request: Buffer): void {
  for (const node of nodes) {
    const { socket, queued } = connections.getOrInsertComputed(node.address, () => open(node));
    if (queued) queued.set(id, request);
    else if (!socket.writableNeedDrain) socket.write(request);
  }
}

/** Encodes a map entry with a short key and a list of positions. */
function encodePositions(key: string, positions: readonly number[]): Buffer {
  const bytes = Buffer.alloc(key.length + 4 + 9 * positions.length);
  let at = bytes.writeUInt8(FIXSTR + key.length) + bytes.write(key, 1);
  at = bytes.writeUInt16BE(positions.length, bytes.writeUInt8(ARRAY16, at));
  for (const position of positions) at = bytes.writeBigUInt64BE(BigInt(position), bytes.writeUInt8(UINT64, at));
  return bytes;
}

/** Renews a slot's lease while its heartbeat stands still, and cuts the lease if one step takes too long. */
function watch({ id, memory, prefix, cutPrefix }: Watch): Disposable {
  const state = new Int32Array(memory, 0, 3);
  const name = new Uint8Array(memory, NAME_OFFSET, NAME_BYTES);
  let lastStep: number | undefined;
  let stepMs = 0;
  let cut: Buffer | undefined;
  const stepTimer = setInterval(() => {
    const step = Atomics.load(state, STEP);
    stepMs = step === lastStep ? stepMs + STEP_CHECK_MS : 0;
    lastStep = step;
    const count = step & COUNT_MASK;
    if (step <= UNWATCHED || stepMs <= BATCH_MS_MAX + (count === 0 ? WAIT_MS : 0)) return;
    const keep = [...new Float64Array(memory, POSITIONS_OFFSET, count)];
    // An append fails if a position that it names is already acknowledged.
    const done = step & APPENDING ? [] : keep.splice(0, count - 1);
    cut = Buffer.concat([cutPrefix, name, encodePositions("keep", keep), encodePositions("positions", done)]);
    if (Atomics.compareExchange(state, STEP, step, CUT) === step) send(-id, cut);
  }, STEP_CHECK_MS);

  let lastHeartbeat: number | undefined;
  let stalled = 0; // in tenths of the lease time
  let heartbeatTimer: NodeJS.Timeout | undefined;
  const checkHeartbeat = () => {
    const heartbeat = Atomics.load(state, HEARTBEAT);
    stalled = heartbeat === lastHeartbeat ? stalled + 1 : 0;
    lastHeartbeat = heartbeat;
    if (stalled >= 4 && stalled % 2 === 0) {
      send(id, Buffer.concat([prefix, name]));
      if (cut && Atomics.load(state, STEP) === CUT) send(-id, cut);
    }
    heartbeatTimer = setTimeout(checkHeartbeat, Atomics.load(state, LEASE_MS) / 10);
  };
  checkHeartbeat();

  return {
    [Symbol.dispose]() {
      clearInterval(stepTimer);
      clearTimeout(heartbeatTimer);
    },
  };
}

parentPort?.on("message", (command: Command) => {
  if ("nodes" in command) nodes = command.nodes;
  else if ("watch" in command) watches.set(command.watch.id, watch(command.watch));
  else {
    watches.get(command.unwatch)?.[Symbol.dispose]();
    watches.delete(command.unwatch);
  }
});
parentPort?.postMessage("ready");
