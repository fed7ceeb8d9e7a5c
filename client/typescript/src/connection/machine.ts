/**
 * Nodes, connections and calls as a state machine: no sockets, no clock, no promises.
 *
 * The story of a call: it is started, gets a deadline and waits. work() hands every waiting call that is due to the
 * node that its route asks for, once that node has answered the greeting. The answer finishes it, or makes it wait
 * again when trying again is safe. A connection that ends makes all its calls wait that may be tried again, and
 * finishes the others with an unknown outcome. The deadline finishes whatever is left. A call is finished once.
 *
 *     WAITING --sent--> IN FLIGHT --answer, deadline--> finished
 *        ^                  |
 *        +--connection lost, refused for now
 *
 * Whoever has the sockets sets `now`, tells received(), lost() and then calls work(). After that it does with each
 * link in `changed` what the link says: open it, send `out`, close it, read on or not. Times are milliseconds.
 */

import {
  type AnnalError,
  Closed,
  errorOfAnswer,
  InvalidArgument,
  NoLeader,
  OtherStore,
  Timeout,
  TooLarge,
  Unavailable,
  Unsupported,
  WrongExpectedVersion,
} from "../errors.js";
import { EventReader } from "../reader.js";
import { type Address, exposesSecret, splitNode } from "./address.js";
import { mayForward, nodeForCall, SLOW_MS, wouldOvertake } from "./choice.js";
import { Link, NOTIFICATION, type Owner, Writer } from "./link.js";
import { type Call, FIRST_CALL, HELLO, Node, WORKING } from "./node.js";
import { writtenPosition } from "./session.js";
import type { Subscription } from "./subscription.js";
import { mayPass, readToken } from "./token-file.js";

const BACKOFF_MS = [10, 400] as const; // before a call is sent again
const RETRY_AFTER_MS_MAX = 2000;
const LARGE_REQUEST_BYTES = 65536; // pings wait behind such a request, so the node is asked for signs of life
const CHECK_MS = 100; // how often silence is looked for
const ABSENT_MS = 200; // nobody has looked at what came for so long: that is no silence of the nodes
const NODES_MAX = 32;

const REFUSED_EVERYWHERE = ["UNAUTHENTICATED", "ACCESS_DENIED", "INVALID_ARGUMENT"];
const RETRIED = ["NO_LEADER", "NOT_LEADER", "SHUTTING_DOWN", "NOT_READY", "OVERLOADED"];
const LEADER_IN_DOUBT = ["NO_LEADER", "NOT_LEADER", "TIMEOUT", "SHUTTING_DOWN", "NOT_READY"];

function codeOf(error: unknown): string {
  return String((error as { code?: unknown } | null)?.code);
}

/**
 * Returns true if no attempt of an append is stored or ever will be. A node compares versions only after it has looked
 * for the IDs, and a stream never returns to an earlier version. Any other cause of a rejection can disappear before a
 * delayed attempt arrives.
 */
function isFinal(error: AnnalError): boolean {
  const violations = error instanceof WrongExpectedVersion ? error.violations : [];
  return violations.some(({ expected, actual }) => typeof expected !== "string" && expected < actual);
}

export class Machine {
  now = 0;
  private readonly tokenless: [link: Link, why: string][] = []; // work() tells their owners
  position = 0; // highest known: the token for reading own writes
  readonly writer = new Writer();
  readonly changed = new Set<Link>();
  readonly nodes: Node[] = [];
  leader: Node | null = null;
  lastLeader: Node | null = null;
  current = 0; // the node that serves when there is a choice
  chosen: Node | null = null; // the last node other than the leader that a call was given
  forwarder: Node | null = null; // the last node that was asked to forward a write
  forwardedAt = 0;
  store = ""; // cluster_id: another one after a restore
  readonly waiting = new Set<Call>();
  readonly subscriptions = new Set<Subscription>();
  subscriptionsDue = 0; // no subscription has work before, so calls do not pay for idle ones
  private cluster = ""; // its name, when a node has told it
  closed = false;
  wasRevoked = false; // a node has ended a session of the token file, and none has accepted a new one
  readonly recreated = new Set<string>(); // streams, with a version at which they were recreated
  private msgid = FIRST_CALL;
  private deadline = Number.POSITIVE_INFINITY; // no call has an earlier one
  private wanted = Number.POSITIVE_INFINITY; // when work() should have been called

  constructor(
    readonly address: Address,
    readonly reader = new EventReader(),
    readonly warn: (message: string) => void = () => {},
  ) {
    for (const node of address.nodes.slice(0, NODES_MAX)) this.nodes.push(new Node(this, node));
  }

  // ---- links ----

  /** A connection that is greeted first. */
  open(address: string, owner: Owner): Link {
    const link = new Link(address, owner, this.now);
    const { tokenFile } = this.address;
    try {
      this.write(link, this.hello(HELLO, tokenFile && readToken(tokenFile)));
    } catch (error) {
      this.tokenless.push([link, (error as Error).message]);
    }
    return link;
  }

  /** Encodes a handshake that ends with its token, or a later request for the node's state, which omits a JWT. */
  hello(msgid = HELLO, token = this.address.greeting.token): Uint8Array {
    const { token: _, ...others } = this.address.greeting;
    return this.writer.request(msgid, "hello", {
      client: "annal-typescript",
      strict: true,
      read_ahead: true,
      ...others,
      ...(token === undefined || (msgid !== HELLO && token.startsWith("eyJ")) ? {} : { token }),
    });
  }

  write(link: Link, data: Uint8Array): void {
    link.out.push(data);
    this.changed.add(link);
  }

  close(link: Link): void {
    link.closed = true;
    this.changed.add(link);
  }

  received(link: Link, data: Buffer): void {
    link.heard = this.now;
    try {
      link.frames.feed(data);
      for (let count = 0; !link.closed; count++) {
        const message = link.frames.next();
        if (message === undefined && count === 0) link.partial = this.now;
        if (message === undefined) return;
        link.owner.received(message);
      }
    } catch {
      this.lost(link, "the node sent a message that is not part of the annal protocol");
    }
  }

  /** The connection ended, or could not be made. */
  lost(link: Link, why: string, untrusted = false): void {
    if (link.closed) return;
    link.owner.broken(why, untrusted);
    if (untrusted && link.owner instanceof Node) {
      link.owner.untrusted = true;
      this.giveUpIfNoneIsTrusted();
    }
  }

  // ---- nodes ----

  /** Returns the node at an address that the cluster has named, or null if it must not be used. */
  private learn(address: unknown, members: readonly unknown[] = []): Node | null {
    if (typeof address !== "string") return null;
    const known = this.nodes.find((node) => node.address === address);
    if (known) return known;
    try {
      splitNode(address);
    } catch {
      return null;
    }
    if (!this.address.follow || exposesSecret(this.address, address)) return null;
    const kept = [...this.address.nodes, ...members];
    const isFormer = (node: Node) => node.link === null && node !== this.leader && !kept.includes(node.address);
    const place = this.nodes.length < NODES_MAX ? this.nodes.length : this.nodes.findIndex(isFormer);
    if (place < 0) return null;
    const node = new Node(this, address);
    this.nodes[place] = node;
    return node;
  }

  learnLeader(address: unknown): void {
    const node = this.learn(address);
    if (node) this.leader = node.twin?.greeted ? node.twin : node;
  }

  /** Takes the members from a response to hello or ping. */
  learnMembers(answer: Record<string, unknown> | null): void {
    const members = answer?.other_members;
    if (!Array.isArray(members) || !this.address.follow) return;
    for (const address of members) this.learn(address, members);
  }

  forgetLeader(node: Node): void {
    if (this.leader === node) this.leader = null;
  }

  hasChoice(): boolean {
    return this.address.follow || this.address.nodes.length > 1;
  }

  /** Returns whether the URL addresses exactly one node, whatever its state. */
  isPinned(): boolean {
    return !this.hasChoice() && this.address.readFrom === "any";
  }

  /** Allows a second connection to the URL's only address, which a load balancer may lead to another node. */
  addTwin(node: Node): void {
    const isOnly = this.address.nodes.length === 1 && node === this.nodes[0];
    if (!isOnly || node.twin || this.isPinned() || this.nodes.length >= NODES_MAX) return;
    node.twin = new Node(this, node.address);
    node.twin.twin = node;
    node.twin.doubted = true; // so that no call waits for it
    this.nodes.push(node.twin);
  }

  distinctNodes(): Node[] {
    return this.nodes.filter((node) => node !== this.nodes[0]?.twin);
  }

  /** If calls use this node by choice, makes them start with the next one. */
  preferAnother(node: Node): void {
    if (node !== this.nodes[this.current] && node !== this.chosen) return;
    this.current = (this.nodes.indexOf(node) + 1) % this.nodes.length;
    this.chosen = null;
  }

  /** Repeats a stalled node's calls elsewhere, unless that would make the outcome of a write unknown. */
  moveCallsFrom(node: Node): void {
    if (!this.nodes.some((other) => other.usable() && other.health(SLOW_MS) === WORKING)) return;
    for (const call of node.inFlight.values()) {
      if (!call.repeatable || (call.toLeader && !call.maybeHappened)) continue;
      node.inFlight.delete(call.msgid);
      call.node = null;
      this.callLost(call, `${node.address} (the node is stalled)`);
    }
  }

  /** Returns why a node with this response to the handshake cannot be used, or "" if it can. */
  examine(address: string, error: unknown, answer: Record<string, unknown> | null): string {
    if (error !== null && error !== undefined) {
      return `the node rejected the handshake: ${(error as { message?: unknown }).message ?? error}`;
    }
    this.wasRevoked = false;
    if (answer?.server !== "annal") return "the handshake response is not from an annal node";
    if (answer.protocol !== 1) return "the node does not support protocol version 1";
    const cluster = String(answer.cluster);
    this.cluster ||= cluster;
    if (cluster !== this.cluster) return `the node belongs to cluster '${cluster}', not to '${this.cluster}'`;
    // Only an address of the URL can bring a new ID, as after a restore. An advertised one may be another cluster's.
    const store = answer.cluster_id;
    if (!store || !this.store || store === this.store || this.address.nodes.includes(address)) return "";
    return `the node has the cluster ID ${store}, not ${this.store}; check the members' client-advertise setting`;
  }

  /** After a restore no read must wait for positions of the store before. */
  noteStore(store: unknown): void {
    if (typeof store !== "string" || store === this.store) return;
    if (this.store) this.position = 0;
    this.store = store;
  }

  /** Returns true if retrying cannot cure this error of a handshake. */
  refusesEverywhere(error: unknown, wasRevoked: boolean): boolean {
    const reason = (error as { reason?: unknown } | null)?.reason;
    return REFUSED_EVERYWHERE.includes(codeOf(error)) && !(this.address.tokenFile && mayPass(reason, wasRevoked));
  }

  /** No other node would answer differently. */
  giveUpIfRefused(greetingError: unknown): void {
    if (this.refusesEverywhere(greetingError, this.wasRevoked)) this.failWaiting(() => errorOfAnswer(greetingError));
  }

  /** Fails the waiting calls unless another node may serve them. One failure can be just a lost connection. */
  giveUpIfTooOld({ tooOld }: Node): void {
    if (this.nodes.every((node) => node.tooOld || node.failures > 1)) this.failWaiting(() => new Unsupported(tooOld));
  }

  /** That does not mend itself. */
  private giveUpIfNoneIsTrusted(): void {
    if (!this.nodes.every((node) => node.untrusted)) return;
    this.failWaiting(() => new Unavailable(`no node could be verified: ${this.problems()}`));
  }

  private failWaiting(newError: () => AnnalError): void {
    const calls = [...this.waiting];
    this.waiting.clear();
    for (const call of calls) call.fail(newError());
  }

  private problems(): string {
    return this.distinctNodes()
      .map((node) => node.describe())
      .join(", ");
  }

  // ---- calls ----

  start(call: Call): void {
    if (this.closed) throw new Closed("the client is closed");
    call.due = this.now;
    call.deadline = this.now + call.timeoutMs;
    this.deadline = Math.min(this.deadline, call.deadline);
    this.waiting.add(call);
  }

  /** Nobody waits for it any more. */
  cancel(call: Call): void {
    this.waiting.delete(call);
    call.node?.inFlight.delete(call.msgid);
    call.wake = null;
  }

  /** Leaves time for another attempt, and for the answer to come back before the deadline. */
  private attemptMs(call: Call): number {
    const left = call.deadline - this.now;
    return Math.max(1, Math.floor(call.repeatable && left > 1000 ? left / 2 : left - Math.min(left / 10, 50)));
  }

  private send(call: Call, node: Node): void {
    this.lastLeader = this.leader ?? this.lastLeader;
    const forward = mayForward(this, call, node);
    if (call.needs && !node.features.has(call.needs)) {
      const text = `${node.address} runs annal ${node.version}, which does not support '${call.needs}', so the request was not sent`;
      call.fail(new Unsupported(text));
      return;
    }
    if (call.store && call.store !== node.store) {
      call.fail(new OtherStore("the store was restored or recreated, so the request was not sent"));
      return;
    }
    this.msgid = this.msgid < 0xffffffff ? this.msgid + 1 : FIRST_CALL;
    const params: Record<string, unknown> = { ...call.params, timeout_ms: this.attemptMs(call) };
    if (call.inSession && this.position > 0 && this.address.session) {
      params.consistency = { at_least: this.position };
    }
    if (!forward) params.forward ??= false;
    let request: Uint8Array;
    try {
      request = this.writer.request(this.msgid, call.method, params);
    } catch (error) {
      // The parameters were checked when the call started, but the caller can modify them afterward.
      call.fail(new InvalidArgument(`the request cannot be encoded: ${error}`));
      return;
    }
    if (request.length > node.messageBytesMax) {
      const [size, limit] = [request.length, node.messageBytesMax];
      const text = `the request was not sent: it has ${size} bytes, but ${node.address} accepts at most ${limit}`;
      call.fail(new TooLarge(text, { size, limit }));
      return;
    }
    if (forward && call.toLeader && node !== this.leader) {
      this.forwarder = node;
      this.forwardedAt = this.now;
    }
    node.askForStatus();
    if (request.length >= LARGE_REQUEST_BYTES) {
      this.write(node.link as Link, this.writer.pack([NOTIFICATION, "progress", []]));
    }
    this.write(node.link as Link, request);
    node.expectResponse();
    call.msgid = this.msgid;
    call.node = node;
    call.address = node.address;
    call.attempts += 1;
    node.inFlight.set(call.msgid, call);
  }

  private waitAgain(call: Call, error: AnnalError, atLeast = 0): void {
    const delay = Math.min((BACKOFF_MS[0] * 2 ** Math.min(call.attempts, 6)) / 2, BACKOFF_MS[1]);
    call.due = this.now + Math.max(delay, Math.min(atLeast, RETRY_AFTER_MS_MAX)) + Math.random() * 8;
    call.lastError = error;
    this.waiting.add(call);
  }

  answered(node: Node, call: Call, error: unknown, result: unknown): void {
    if (error === null || error === undefined) {
      this.observeAnswer(call.method, result);
      call.succeed(result);
      return;
    }
    const raws = (error as { events?: unknown }).events;
    const events = Array.isArray(raws) ? this.reader.read(raws) : [];
    this.refused(node, call, errorOfAnswer(error, events));
  }

  /** Reads see everything up to there from now on. */
  observe(position: unknown): void {
    if (typeof position === "number" && position > this.position) this.position = position;
  }

  private observeAnswer(method: string, result: unknown): void {
    if (typeof result !== "object" || result === null) return;
    const answer = result as Record<string, unknown>;
    this.observe(answer.head);
    this.observe(writtenPosition(method, answer));
    // A handler's reads must include its event.
    if (method === "group_fetch" && Array.isArray(answer.events))
      for (const event of answer.events) this.observe(event[0]);
  }

  private refused(node: Node, call: Call, error: AnnalError): void {
    const code = error.code;
    if (code === "UNAUTHENTICATED" && this.address.tokenFile) {
      this.wasRevoked = true;
      this.waitAgain(call, new Unavailable(error.message));
      node.broken(error.message); // a new connection reads the file again
      return;
    }
    if (code === "TIMEOUT" && error.outcomeUnknown && call.toLeader) call.maybeHappened = true;
    // If the write is queued, a detour through another node would let later calls overtake each other.
    if (LEADER_IN_DOUBT.includes(code) && error.fields.queued !== true) {
      this.preferAnother(node);
      this.forgetLeader(node);
    }
    // Until its next ping, it is no better than a stalled node, which may still serve local reads.
    if (code === "NO_LEADER" || code === "NOT_READY") node.stalled = this.nodes.some((other) => other.stalled);
    if (code === "NOT_LEADER") this.learnLeader(error.fields.leader);
    const mayRetry = RETRIED.includes(code) || (code === "TIMEOUT" && (call.repeatable || !error.outcomeUnknown));
    // Waiting does not lift the limit on groups.
    if (!mayRetry || error.fields.reason === "groups") {
      if (call.maybeHappened && call.hasIds && isFinal(error)) call.maybeHappened = false;
      else if (call.maybeHappened) error.message += "; the outcome of an earlier attempt is unknown";
      call.fail(error);
      return;
    }
    const retryAfter = error.fields.retry_after_ms;
    this.waitAgain(call, error, typeof retryAfter === "number" ? retryAfter : 0);
    if (code === "NOT_LEADER" && this.leader && this.leader !== node && call.attempts <= this.nodes.length) {
      call.due = this.now;
    }
  }

  /** Its connection has ended. */
  callLost(call: Call, why: string): void {
    const error = new Unavailable(why);
    call.maybeHappened ||= call.toLeader;
    if (call.repeatable) this.waitAgain(call, error);
    else call.fail(error);
  }

  private expire(call: Call): void {
    const node = call.node;
    if (node !== null) {
      node.inFlight.delete(call.msgid);
      call.node = null;
      node.silent ||= node.owes;
      call.maybeHappened ||= call.toLeader;
      if (call.toLeader) {
        // It may live, and wait for a leader that it does not hear itself.
        this.forgetLeader(node);
        this.preferAnother(node);
      }
    }
    this.waiting.delete(call);
    call.fail(this.errorOfExpired(call, node));
  }

  private errorOfExpired(call: Call, node: Node | null): AnnalError {
    const within = `within ${Math.ceil(call.timeoutMs)} ms`;
    const last = call.lastError;
    if (node !== null) return new Timeout(`no response from ${node.address} ${within}`);
    if (call.maybeHappened)
      return new Timeout(
        `the request was not confirmed ${within}, but it may still happen; last error: ${last?.message}`,
      );
    const tooOld = this.nodes.find((one) => one.tooOld)?.tooOld;
    if (last === null && tooOld) return new Unsupported(tooOld);
    if (last === null) return new Unavailable(`no node responded ${within}: ${this.problems()}`);
    if (last.code === "NOT_LEADER") return new NoLeader(`no leader was found ${within}: ${this.problems()}`);
    last.message += ` (tried ${call.attempts} times ${within})`;
    return last;
  }

  // ---- time ----

  /** Nobody has looked at what came meanwhile: that is no silence, and it may be the answer in time. */
  private forgiveAbsence(): boolean {
    const absent = this.now - this.wanted;
    if (!(absent >= ABSENT_MS)) return false;
    for (const node of this.nodes) {
      node.asked += absent;
      if (node.link !== null) node.link.heard = Math.min(node.link.heard + absent, this.now);
    }
    for (const one of this.subscriptions) one.forgive(absent);
    return true;
  }

  private *calls(): Generator<Call> {
    yield* this.waiting;
    for (const node of this.nodes) yield* node.inFlight.values();
  }

  private expireCalls(): void {
    this.deadline = Number.POSITIVE_INFINITY;
    for (const call of [...this.calls()]) {
      if (call.done) continue;
      const link = call.patient && call.node?.link;
      if (link && call.deadline <= this.now && this.now < link.partial + call.timeoutMs)
        call.deadline = this.now + CHECK_MS;
      if (call.deadline <= this.now) this.expire(call);
      else this.deadline = Math.min(this.deadline, call.deadline);
    }
  }

  private dispatch(): void {
    let last: Call | undefined; // thousands of similar calls can be waiting
    let node: Node | undefined;
    for (const call of [...this.waiting]) {
      if (call.due > this.now) continue;
      if (last?.toLeader !== call.toLeader || last.timeoutMs !== call.timeoutMs) node = nodeForCall(this, call);
      last = call;
      if (node?.greeted && !wouldOvertake(this, call, node)) {
        this.waiting.delete(call);
        this.send(call, node);
      }
    }
  }

  /** All that is due. Returns when to call it again, at the latest. */
  work(): number {
    if (this.tokenless.length > 0) for (const [link, why] of this.tokenless.splice(0)) this.lost(link, why);
    if (this.forgiveAbsence()) {
      this.wanted = this.now;
      this.dispatch();
      return this.now;
    }
    for (const node of this.nodes) node.checkSilence();
    if (this.now >= this.deadline) this.expireCalls();
    if (this.waiting.size > 0) this.dispatch();
    let due = this.deadline;
    for (const call of this.waiting) {
      due = Math.min(due, call.due > this.now ? call.due : this.now + BACKOFF_MS[0]);
    }
    if (this.nodes.some((node) => node.link && (node.inFlight.size > 0 || node.owes || !node.greeted))) {
      due = Math.min(due, this.now + CHECK_MS);
    }
    if (this.now >= this.subscriptionsDue) {
      let first = Number.POSITIVE_INFINITY;
      for (const one of [...this.subscriptions]) first = Math.min(first, one.work());
      this.subscriptionsDue = first;
    }
    this.wanted = this.subscriptions.size > 0 ? Math.min(due, this.subscriptionsDue) : due;
    return this.wanted;
  }

  /** Somebody waits for something. */
  busy(): boolean {
    return this.subscriptions.size > 0 || !this.calls().next().done;
  }

  /** Close everything; what waits ends. */
  shut(): void {
    this.closed = true;
    for (const call of [...this.calls()]) {
      if (call.done) continue;
      call.maybeHappened ||= call.node !== null && call.toLeader;
      call.fail(new Closed("the client was closed before the response arrived"));
    }
    this.waiting.clear();
    for (const one of [...this.subscriptions]) one.end(null);
    for (const node of this.nodes) {
      node.inFlight.clear();
      if (node.link !== null) this.close(node.link);
      node.link = null;
    }
  }
}
