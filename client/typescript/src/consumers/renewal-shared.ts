/** The limits, the memory layout and the messages that the event loop shares with the renewal thread. */

import type { SecureContextOptions } from "node:tls";
import type { TrustRules } from "../connection/secure.js";

export const WAIT_MS = 5000; // of each fetch
export const BATCH_MS_MAX = 3000; // after this, the rest of a batch is released for other workers

// The layout of a slot: three 32-bit integers, the lease's name, which is a UUID, and the positions as doubles.
export const [HEARTBEAT, LEASE_MS, STEP] = [0, 1, 2];
export const [NAME_OFFSET, NAME_BYTES, POSITIONS_OFFSET] = [12, 36, 48];
// Any other step consists of the number of begun positions, a flag, and a serial number of the lease.
export const [UNWATCHED, CUT] = [0, -1];
export const [COUNT_MASK, APPENDING, FIRST_SERIAL] = [0x3ff, 0x400, 0x800];

/** The thread's `workerData`. */
export interface Settings {
  /** The encoded handshake. With a token file, it ends with an empty token, which the thread replaces. */
  hello: Uint8Array;
  tokenFile: string | undefined;
  context: SecureContextOptions | undefined;
}

export interface Destination {
  address: string;
  host: string;
  port: number;
  /** Undefined without TLS. */
  rules: TrustRules | undefined;
}

export interface Watch {
  id: number;
  memory: SharedArrayBuffer;
  /** The request that renews the lease, up to the lease's name. */
  prefix: Uint8Array;
  /** The request that cuts the lease, up to the lease's name. */
  cutPrefix: Uint8Array;
}

/** A message to the thread. */
export type Command = { nodes: Destination[] } | { watch: Watch } | { unwatch: number };
