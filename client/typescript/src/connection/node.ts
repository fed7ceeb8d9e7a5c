/** A server as a client sees it, and the calls that are on their way to it. */

import { type AnnalError, Unsupported } from "../errors.js";
import { type Link, MESSAGE_BYTES_MAX, type Message, NOTIFICATION, type Owner } from "./link.js";
import type { Machine } from "./machine.js";

const GREETING_MS = 2000; // for each step of connecting, apart from the name lookup
const SWAMPED_MS = 5000; // instead, while that is too short for several nodes
const PASSWORD_MS = 3000; // in addition, while a password is checked
export const CLOSED = "the node closed the connection";
const PING_MS = 500; // of silence while answers are awaited
export const DEAD_MS = 2000; // of silence although it was pinged
const RETRY_MS = [25, 800] as const; // before a node is connected to again: first, most
export const OUTAGE_FAILURES = 8; // after this many in a row, a node that does not complete its handshakes is spared
const OUTAGE_MS = [1500, 3500] as const; // the range of the delay from then on
const STATUS_MS = 1000; // how often a connection in use asks for the node's state and the cluster's members
const LEVEL_MIN = 21; // the feature level of release 1.3
const PROBE_BYTES = 10_000; // more than a jumbo frame
const UNREADY: unknown[] = ["NO_LEADER", "NOT_READY", "OVERLOADED", "TIMEOUT"];

// A node's health. A lower value is better.
export const WORKING = 0; // or not known to be worse
const STALLED = 1;
const UNPROVEN = 2;
const SILENT = 3;

export function randomIn([least, most]: readonly [number, number]): number {
  return least + Math.random() * (most - least);
}

/** Returns the error for a node whose response to the handshake shows that it is too old for this client. */
export function checkRelease(address: string, answer: Record<string, unknown>): Unsupported | undefined {
  if (Number(answer.max_level) >= LEVEL_MIN) return undefined;
  return new Unsupported(
    `the node at ${address} runs annal ${answer.version}, but this client requires 1.3 or later; upgrade the node`,
  );
}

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
  /** A feature that the node must list in `hello`. Only Client.call() sets it. */
  needs?: string | undefined;
  /** The cluster ID that the request is meant for. It fails with OtherStore instead of reaching another store. */
  store?: string | undefined;
  /** Is told of the call once it has ended. */
  observe?: Observer | undefined;
}

export type Observer = (call: Call) => void;

/** One request until its end: `done`, then `result` or `error`. */
export class Call {
  readonly toLeader: boolean;
  readonly repeatable: boolean;
  readonly hasIds: boolean;
  readonly inSession: boolean;
  readonly needs: string | undefined;
  readonly store: string | undefined;
  node: Node | null = null;
  address = ""; // of the node that got the last attempt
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
    public params: Readonly<Record<string, unknown>>,
    readonly timeoutMs: number,
    options: CallOptions = {},
  ) {
    this.toLeader = options.toLeader ?? false;
    this.repeatable = options.repeatable ?? true;
    this.hasIds = options.hasIds ?? false;
    this.inSession = options.inSession ?? false;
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

const lags = (status: Record<string, unknown>): boolean => status.stalled === "behind" || status.spare === true;
const isStalled = (status: Record<string, unknown>): boolean => lags(status) || status.stalled === "no_leader";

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
  twin: Node | undefined; // the other connection to the same address
  private nodeId: unknown;
  doubted = false; // its last connection went silent, and it has not responded to a probe or call since
  private swamped = false; // it accepted its last connection, but the handshake timed out
  stalled = false; // it has reported that it receives no new events
  private openedAt = 0;
  private statusAt = Number.POSITIVE_INFINITY; // when to ask for its state again
  private pinged = 0;
  private problem = ""; // why it was closed last
  untrusted = false; // that was its certificate
  tooOld = ""; // why its last handshake failed, if its release was the cause

  constructor(
    private readonly machine: Machine,
    readonly address: string,
  ) {}

  usable(): boolean {
    return this.link !== null || (this.retryAt <= this.machine.now && !this.twin?.isWorking());
  }

  isWorking(): boolean {
    return this.greeted && !(this.silent || this.doubted || this.stalled);
  }

  /** A new connection counts as silent after `patienceMs`. */
  health(patienceMs: number): number {
    if (!this.greeted) {
      const isSlow = this.link !== null && this.machine.now - this.openedAt > patienceMs + this.loginMs() / 3;
      return this.doubted || isSlow ? SILENT : WORKING;
    }
    if (this.silent) return SILENT;
    return this.doubted ? UNPROVEN : this.stalled ? STALLED : WORKING;
  }

  private loginMs(): number {
    return this.machine.address.greeting.password === undefined ? 0 : PASSWORD_MS;
  }

  connect(): void {
    if (this.link !== null) return;
    this.openedAt = this.machine.now;
    this.link = this.machine.open(this.address, this);
  }

  expectResponse(): void {
    if (!this.owes) this.asked = this.machine.now;
    this.owes = true;
  }

  private ping(params: object = {}): void {
    this.machine.write(this.link as Link, this.machine.writer.request(PING, "ping", params));
  }

  askForStatus(params?: object): void {
    if (this.machine.now < this.statusAt) return;
    this.statusAt = this.machine.now + STATUS_MS;
    this.ping(params);
    this.expectResponse();
  }

  /** Finds out in the background whether a node that calls avoid works again, also with large packets. */
  probe(): void {
    this.connect();
    if (this.greeted && !this.owes) this.askForStatus(this.doubted ? { echo: ".".repeat(PROBE_BYTES) } : {});
  }

  received(message: Message): void {
    this.owes = this.silent = false;
    if (message[0] === NOTIFICATION) {
      if (message[1] === "error") this.takeFarewell(message);
    } else if (message[1] === HELLO) {
      this.takeGreeting(message[2], message[3]);
    } else if (message[1] === PING) {
      this.takePing(message[3] ?? {});
    } else {
      const call = this.inFlight.get(message[1]);
      if (call === undefined) return; // it has reached its deadline before
      this.inFlight.delete(message[1]);
      call.node = null;
      this.doubted = false;
      this.machine.answered(this, call, message[2], message[3]);
    }
  }

  private takeFarewell(message: Message): void {
    const error = message[2]?.[0];
    // A node responds to all that it has executed before it closes a session whose token has expired.
    for (const call of error?.reason === "expired" ? [...this.inFlight.values()] : []) {
      this.inFlight.delete(call.msgid);
      call.node = null;
      this.machine.answered(this, call, error, null);
    }
    this.broken(farewell(message));
  }

  private takeGreeting(error: unknown, answer: Record<string, unknown>): void {
    const problem = this.machine.examine(this.address, error, answer);
    if (problem) {
      this.failed(problem, { busy: UNREADY.includes((error as { code?: unknown } | null)?.code) });
      if (!this.twin?.greeted) this.machine.giveUpIfRefused(error); // otherwise, the calls still have a session
      return;
    }
    const tooOld = checkRelease(this.address, answer);
    if (tooOld) {
      this.failed(tooOld.message);
      this.tooOld = tooOld.message;
      this.machine.giveUpIfTooOld(this);
      return;
    }
    this.nodeId = answer.node_id;
    const isOtherStore = this.machine.store !== "" && this.machine.store !== answer.cluster_id;
    if (this.twin?.greeted && (isStalled(answer) || this.twin.nodeId === this.nodeId || isOtherStore)) {
      this.failed("the address has led to no other working node", { busy: true });
      this.doubted = true; // so that no call waits for the next attempt
      return;
    }
    this.machine.noteStore(answer.cluster_id);
    this.store = this.machine.store;
    this.greeted = true;
    this.failures = 0;
    this.problem = this.tooOld = "";
    this.untrusted = this.swamped = false;
    this.features = new Set(Array.isArray(answer.features) ? answer.features : []);
    this.version = String(answer.version);
    const limits = answer.limits as { max_message?: unknown } | null | undefined;
    this.messageBytesMax = Number(limits?.max_message ?? MESSAGE_BYTES_MAX);
    const isWatched = answer.other_members !== undefined && !this.machine.isPinned();
    this.statusAt = isWatched ? this.machine.now + (this.doubted ? 0 : STATUS_MS) : Number.POSITIVE_INFINITY;
    this.takeStatus(answer);
  }

  private takePing(answer: Record<string, unknown>): void {
    const wasStalled = this.stalled;
    this.doubted &&= answer.echo === undefined;
    this.takeStatus(answer);
    if (this.stalled && !wasStalled) this.machine.moveCallsFrom(this);
  }

  /** Takes what a response to hello or ping says about the node and its cluster. */
  private takeStatus(answer: Record<string, unknown>): void {
    const { machine } = this;
    machine.learnMembers(answer);
    this.stalled = isStalled(answer);
    if (this.stalled) machine.addTwin(this);
    if (lags(answer)) machine.preferAnother(this);
    if (answer.role === "leader") {
      machine.leader = this;
      return;
    }
    if (answer.role !== undefined) machine.forgetLeader(this);
    if (!machine.leader?.isWorking()) machine.learnLeader(answer.leader);
  }

  broken(why: string): void {
    const isEarly = why === CLOSED && !this.greeted;
    this.failed(isEarly ? `${CLOSED} before the handshake; check that this is a client port` : why);
  }

  /** Closes the connection. `busy` means that the node has spent work on a handshake that did not complete. */
  private failed(why: string, { silent = false, busy = false } = {}): void {
    const machine = this.machine;
    if (this.link !== null) {
      machine.close(this.link);
      this.link = null;
    }
    // A failed probe must not interrupt forwarding. The forwarding node's pings will name any new leader.
    const isProbe = (silent || !this.greeted) && this.inFlight.size === 0;
    if (!(isProbe && machine.forwarder)) machine.forgetLeader(this);
    this.greeted = this.owes = this.silent = this.stalled = this.untrusted = false;
    this.doubted = silent;
    this.swamped = silent && busy;
    const doubled = Math.min(RETRY_MS[0] * 2 ** Math.min(this.failures, 6), RETRY_MS[1]);
    this.retryAt = machine.now + (busy && this.failures >= OUTAGE_FAILURES ? randomIn(OUTAGE_MS) : doubled);
    this.failures += 1;
    this.problem = why;
    this.tooOld = "";
    machine.preferAnother(this);
    const calls = [...this.inFlight.values()];
    this.inFlight.clear();
    for (const call of calls) {
      call.node = null;
      machine.callLost(call, this.describe());
    }
  }

  checkSilence(): void {
    const now = this.machine.now;
    if (this.link === null) return;
    if (!this.greeted) {
      // Several slow nodes are probably overloaded by handshakes. Starting again would only add to their work.
      const isQueued = !this.link.connecting && this.machine.nodes.filter((node) => node.swamped).length > 1;
      if (!this.link.resolving && now - this.link.heard > (isQueued ? SWAMPED_MS : GREETING_MS) + this.loginMs()) {
        this.failed("no response to the handshake", { silent: true, busy: !this.link.connecting });
      }
      return;
    }
    if (this.inFlight.size === 0 && !this.owes) return;
    const since = Math.max(this.link.heard, this.asked);
    if (now - since > DEAD_MS) {
      this.failed("the node does not respond", { silent: true });
    } else if (now - since > PING_MS && this.pinged <= since) {
      this.pinged = now;
      this.ping();
    } else if (now - since > DEAD_MS / 2) {
      for (const other of this.machine.nodes) other.checkIdle(since);
    }
  }

  /** A NAT that has forgotten one connection has probably forgotten the others, so let them time out together. */
  private checkIdle(since: number): void {
    if (this.link === null || !this.greeted || this.owes || this.inFlight.size > 0 || this.link.heard > since) return;
    this.owes = true;
    this.pinged = this.machine.now;
    this.asked = this.machine.now - DEAD_MS / 2;
    this.ping();
  }

  describe(): string {
    if (this.link?.resolving) return `${this.address} (no name server has responded)`;
    const state = this.greeted ? "connected" : this.link ? "the node does not respond" : "not tried";
    return `${this.address} (${this.problem || state})`;
  }
}

/** What a node says before it closes a connection. */
export function farewell(message: Message): string {
  return String(message[2]?.[0]?.message ?? CLOSED);
}
