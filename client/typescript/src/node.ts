/** A server as a client sees it, and the calls that are on their way to it. */

import type { AnnalError } from "./errors.js";
import { type Link, MESSAGE_BYTES_MAX, type Message, NOTIFICATION, type Owner } from "./link.js";
import type { Machine } from "./machine.js";

const GREETING_MS = 2000; // for connecting and the answer to the greeting
const SLOW_MS = 250; // of these; then another node is tried beside it
const PASSWORD_MS = 3000; // more for both, while a password is checked: that takes long
export const CLOSED = "the node closed the connection";
const PING_MS = 500; // of silence while answers are awaited
const DEAD_MS = 2000; // of silence although it was pinged
const RETRY_MS = [25, 800] as const; // before a node is connected to again: first, most

export const HELLO = 0; // message ids
export const PING = 1;
export const FIRST_CALL = 2;

export interface CallOptions {
  /** It writes, and has an outcome that matters. */
  toLeader?: boolean;
  /** It may be tried again although the outcome is unknown. */
  repeatable?: boolean;
  /** What an earlier attempt did is recognized. */
  hasIds?: boolean;
  /** A read that must see what this client knows of. */
  inSession?: boolean;
  /** Asks for erasure flags if the node supports them. */
  marks?: boolean;
  /** A feature of the node. */
  needs?: string | undefined;
  /** The cluster ID that the request is meant for. It fails with OtherStore instead of reaching another store. */
  store?: string | undefined;
}

/** One request until its end: `done`, then `result` or `error`. */
export class Call {
  readonly toLeader: boolean;
  readonly repeatable: boolean;
  readonly hasIds: boolean;
  readonly inSession: boolean;
  readonly marks: boolean;
  readonly needs: string | undefined;
  readonly store: string | undefined;
  node: Node | null = null;
  msgid = 0;
  attempts = 0;
  due = 0;
  deadline = 0;
  patient = false; // a read without its own timeout: it outlasts its deadline during a download
  maybeHappened = false;
  lastError: AnnalError | null = null; // why it waits again
  done = false;
  result: unknown = null;
  error: AnnalError | null = null;
  wake: (() => void) | null = null;

  constructor(
    readonly method: string,
    readonly params: Readonly<Record<string, unknown>>,
    readonly timeoutMs: number,
    options: CallOptions = {},
  ) {
    this.toLeader = options.toLeader ?? false;
    this.repeatable = options.repeatable ?? true;
    this.hasIds = options.hasIds ?? false;
    this.inSession = options.inSession ?? false;
    this.marks = options.marks ?? false;
    this.needs = options.needs;
    this.store = options.store;
  }

  succeed(result: unknown): void {
    this.result = result;
    this.end();
  }

  fail(error: AnnalError): void {
    if (this.maybeHappened) error.outcomeUnknown = true;
    this.error = error;
    this.end();
  }

  private end(): void {
    if (this.done) throw new Error("internal error: the call was completed twice");
    this.done = true;
    this.wake?.();
  }
}

export class Node implements Owner {
  link: Link | null = null;
  greeted = false;
  features: ReadonlySet<unknown> = new Set();
  /** Its cluster ID. During a restore, nodes of both stores can be reachable. */
  store = "";
  version = "";
  messageBytesMax = MESSAGE_BYTES_MAX;
  inFlight = new Map<number, Call>();
  failures = 0; // in a row
  retryAt = 0; // not connected to before
  asked = 0; // since when an answer is owed
  owes = false; // something was sent, and nothing has come since
  silent = false; // it owed an answer at the deadline of a call: others are asked first
  private pinged = 0;
  private problem = ""; // why it was closed last
  untrusted = false; // that was its certificate

  constructor(
    private readonly machine: Machine,
    readonly address: string,
  ) {}

  usable(): boolean {
    return this.link !== null || this.retryAt <= this.machine.now;
  }

  received(message: Message): void {
    this.owes = this.silent = false;
    if (message[0] === NOTIFICATION) {
      if (message[1] === "error") this.broken(farewell(message)); // its last word
    } else if (message[1] === HELLO) {
      this.takeGreeting(message[2], message[3]);
    } else if (message[1] === PING) {
      this.machine.takePing(this, message[3]);
    } else {
      const call = this.inFlight.get(message[1]);
      if (call === undefined) return; // it has reached its deadline before
      this.inFlight.delete(message[1]);
      call.node = null;
      this.machine.answered(this, call, message[2], message[3]);
    }
  }

  private takeGreeting(error: unknown, answer: Record<string, unknown>): void {
    const problem = this.machine.examine(this.address, error, answer);
    if (problem) {
      this.broken(problem);
      this.machine.giveUpIfRefused(error);
      return;
    }
    this.machine.noteStore(answer.cluster_id);
    this.store = this.machine.store;
    this.greeted = true;
    this.failures = 0;
    this.problem = "";
    this.untrusted = false;
    this.features = new Set(Array.isArray(answer.features) ? answer.features : []);
    this.version = String(answer.version);
    const limits = answer.limits as { max_message?: unknown } | null | undefined;
    this.messageBytesMax = Number(limits?.max_message ?? MESSAGE_BYTES_MAX);
    this.machine.learnMembers(answer);
    if (answer.role === "leader") {
      this.machine.leader = this;
    } else if (this.machine.leader === null || this.machine.leader === this) {
      this.machine.learnLeader(answer.leader);
    }
  }

  broken(reason: string): void {
    const machine = this.machine;
    const why =
      reason === CLOSED && !this.greeted ? `${CLOSED} before the handshake; check that this is a client port` : reason;
    if (this.link !== null) {
      machine.close(this.link);
      this.link = null;
    }
    this.greeted = this.owes = this.silent = this.untrusted = false;
    this.retryAt = machine.now + Math.min(RETRY_MS[0] * 2 ** Math.min(this.failures, 6), RETRY_MS[1]);
    this.failures += 1;
    this.problem = why;
    if (machine.leader === this) machine.leader = null;
    machine.preferAnother(this);
    const calls = [...this.inFlight.values()];
    this.inFlight.clear();
    for (const call of calls) {
      call.node = null;
      machine.callLost(this, call);
    }
  }

  checkSilence(): void {
    const now = this.machine.now;
    if (this.link === null) return;
    if (!this.greeted) {
      const more = this.machine.address.greeting.password === undefined ? 0 : PASSWORD_MS;
      if (now - this.asked > GREETING_MS + more) this.broken("no response to the handshake");
      else if (now - this.asked > SLOW_MS + more / 3) this.machine.preferAnother(this);
      return;
    }
    if (this.inFlight.size === 0 && !this.owes) return;
    const since = Math.max(this.link.heard, this.asked);
    if (now - since > DEAD_MS) {
      this.broken("the node does not respond");
    } else if (now - since > PING_MS && this.pinged <= since) {
      this.pinged = now;
      this.machine.write(this.link, this.machine.writer.request(PING, "ping", {}));
    }
  }

  describe(): string {
    const state = this.greeted ? "connected" : this.link ? "the node does not respond" : "not tried";
    return `${this.address} (${this.problem || state})`;
  }
}

/** What a node says before it closes a connection. */
export function farewell(message: Message): string {
  return String(message[2]?.[0]?.message ?? CLOSED);
}
