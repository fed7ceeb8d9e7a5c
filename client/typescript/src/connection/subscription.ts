/**
 * A subscription has a connection of its own, so that a slow reader slows nothing else. What was received last is the
 * place to go on from, on whichever node: nothing is left out, nothing comes twice.
 *
 *     RESTING --a node is usable--> ASKING --accepted--> LIVE
 *        ^                            |                   |
 *        +--connection lost, dropped--+-------------------+--refused for good--> ended
 */

import { AccessDenied, type AnnalError, errorOfAnswer, OtherStore } from "../errors.js";
import type { Batch, Life, RawEvent } from "../events.js";
import { exact } from "../options.js";
import { REPEAT_MS } from "../warnings.js";
import { nodeForSubscription, SLOW_MS } from "./choice.js";
import { type Link, type Message, NOTIFICATION, type Owner } from "./link.js";
import type { Machine } from "./machine.js";
import { checkRelease, farewell, HELLO, OUTAGE_FAILURES, randomIn } from "./node.js";

const ASKING_MS = 3000; // until the node has accepted it
const CONNECT_MS = 500; // for a TCP connection after a failure, until each node has been tried
const PING_MS = 1000; // of silence
const DEAD_MS = 4000; // of silence although it was pinged
const REST_MS = [20, 500] as const; // first, most
const OUTAGE_REST_MS = [500, 1500] as const; // the range once the nodes have rejected many handshakes
const LEADERLESS_PINGS = 3; // the node hears no leader: it may be cut off or removed, and others have newer events
const LEADERLESS_MS = 10_000; // when no node hears one, any will do for so long

const WINDOW = 8192; // events on their way at most
const COMBINED_MS = 10; // that the handling of combined appends may take, or twice as long as that of a single one
const BATCH = 1024;
const BYTES_MAX = 32 << 20; // received and not taken: then nothing more is read

const SUBSCRIBE = 1; // message ids
const STATE = 2;
const RESUMED = ["NO_LEADER", "NOT_LEADER", "TIMEOUT", "OVERLOADED", "NOT_READY", "SHUTTING_DOWN", "INTERNAL"];

export type Target = { stream: string } | { query: unknown; life?: boolean; erased?: string };

export interface SubscriptionOptions {
  /** The consumer that subscribes, if any. */
  consumer?: string;
  /** The cluster ID that `after` belongs to. The default is the last one that the client has seen. */
  store?: string;
}

/** A batch whose events are decoded when it is taken. */
interface Queued extends Omit<Batch, "events"> {
  raws: RawEvent[];
  erased?: number[];
  bytes: number;
}

export class Subscription implements Owner {
  ended = false;
  cancelled = false; // its user waits no longer
  error: AnnalError | null = null; // why it ended
  wake: (() => void) | null = null;
  private readonly place: 0 | 1; // of an event: its position or its version
  private store: string; // the one that `after` is of
  private link: Link | null = null;
  private queue: Queued[] = [];
  private queuedBytes = 0;
  private id: number | null = null; // the node's number for it
  private live = false;
  private cursor: number;
  private failures = 0; // in a row
  private setupMs = 0; // how long it last took to be accepted, which shows how far away the nodes are
  private retryAt: number;
  private since: number; // of asking
  private pinged = 0;
  private consumed = 0; // events since the last credit
  private leaderless = 0; // answers in a row that name no leader
  private moves = 0; // from nodes that heard none
  private patientUntil = 0;
  private address = ""; // of the current node
  private readonly problems = new Map<string, string>(); // why each node has failed since one last accepted it
  private denial: AnnalError | null = null; // ends the subscription if the token file is rejected too
  private warnAt = 0;
  private combines = 0; // take() joins the appends that are waiting, up to this many events
  private hasCombined = false; // in the last batch
  private singleMs = 0; // how long the last live batch took that was not combined

  constructor(
    private readonly machine: Machine,
    private readonly what: Target,
    private after: number,
    private readonly options: SubscriptionOptions = {},
  ) {
    this.place = "stream" in what ? 1 : 0;
    this.store = options.store || machine.store;
    this.cursor = machine.current;
    this.retryAt = this.since = machine.now;
    machine.subscriptions.add(this);
    machine.subscriptionsDue = 0;
  }

  // ---- what its user does ----

  get hasWaiting(): boolean {
    return this.queue.length > 0;
  }

  /** The next batch, if there is one. */
  take(): Batch | undefined {
    let next = this.queue.shift();
    if (next === undefined) return undefined;
    this.hasCombined = false;
    for (let more = this.queue[0]; more && !next.life && next.raws.length < this.combines; more = this.queue[0]) {
      if (next.raws.length + more.raws.length > this.combines || more.life || more.live !== next.live) break;
      this.queue.shift();
      this.hasCombined ||= next.raws.length > 0 && more.raws.length > 0;
      const erased: number[] | undefined = more.erased ? [...(next.erased ?? []), ...more.erased] : next.erased;
      next = { ...more, raws: next.raws.concat(more.raws), erased, bytes: next.bytes + more.bytes };
    }
    this.queuedBytes -= next.bytes;
    this.consumed += next.raws.length;
    if (this.link !== null && this.id !== null) {
      if (this.consumed >= WINDOW / 2) {
        const credit = [NOTIFICATION, "credit", [this.id, this.consumed]];
        this.machine.write(this.link, this.machine.writer.pack(credit));
        this.consumed = 0;
      }
      this.pause(this.link);
    }
    const { position, live, life } = next;
    return { events: this.machine.reader.read(next.raws, next.erased), position, live, ...(life && { life }) };
  }

  /**
   * Lets take() combine as many events as can be handled in a short time, at the speed of this batch. A consumer then
   * pays one commit for the appends that have arrived during the last, but holds no lock for long.
   */
  noteHandled({ events, live }: Batch, ms: number): void {
    if (events.length === 0) return;
    const taken = Math.max(ms, 0.001);
    if (live && !this.hasCombined) this.singleMs = taken;
    const fitting = (events.length * Math.max(COMBINED_MS, 2 * this.singleMs)) / taken;
    this.combines = Math.min(Math.ceil(fitting), 4 * events.length, BATCH);
  }

  end(error: AnnalError | null): void {
    if (this.ended) return;
    this.ended = true;
    this.error = error;
    this.machine.subscriptions.delete(this);
    this.disconnect();
    this.wake?.();
  }

  // ---- connection ----

  private disconnect(): void {
    if (this.link !== null) this.machine.close(this.link);
    this.link = null;
  }

  private pause(link: Link): void {
    const paused = this.queuedBytes > BYTES_MAX;
    if (paused === link.paused) return;
    link.paused = paused;
    link.heard = this.machine.now;
    this.machine.changed.add(link);
  }

  /** Warns once as many attempts have failed as there are nodes. A rejected certificate is reported at once. */
  private report(why: string, untrusted: boolean): void {
    const { machine, problems } = this;
    problems.set(this.address, why);
    if (machine.now < this.warnAt || !(untrusted || this.failures + 1 >= machine.nodes.length)) return;
    this.warnAt = machine.now + REPEAT_MS;
    const reasons = Array.from(problems, ([address, problem]) => `${address} (${problem})`).join(", ");
    const whose = this.options.consumer === undefined ? "follow()" : `consumer '${this.options.consumer}'`;
    machine.warn(`${whose} cannot subscribe and will keep trying: ${reasons}`);
  }

  broken(why: string, untrusted = false): void {
    if (this.id === null) this.report(why, untrusted);
    const isSpared = this.link?.connecting === false && this.failures >= OUTAGE_FAILURES;
    const doubled = Math.min(REST_MS[0] * 2 ** Math.min(this.failures, 5), REST_MS[1]);
    this.disconnect();
    this.retryAt = this.machine.now + (isSpared ? randomIn(OUTAGE_REST_MS) : doubled);
    this.machine.subscriptionsDue = 0;
    this.failures += 1;
    this.cursor += 1;
    this.id = null;
    this.live = false;
  }

  private ask(): void {
    const { machine } = this;
    const node = nodeForSubscription(machine, this.cursor, this.failures);
    if (node === undefined) return;
    this.cursor = machine.nodes.indexOf(node);
    this.since = this.pinged = machine.now;
    this.consumed = this.leaderless = 0;
    this.address = node.address;
    this.link = machine.open(node.address, this);
  }

  private subscribe(): void {
    const { machine } = this;
    const request: Record<string, unknown> = {
      ...this.what,
      after: this.after,
      window: WINDOW,
      batch: BATCH,
      marks: true,
      timeout_ms: ASKING_MS,
    };
    // Live means: with what this client has seen, too.
    if (machine.address.session && machine.position > 0 && this.failures < machine.nodes.length)
      request.consistency = { at_least: machine.position };
    machine.write(this.link as Link, machine.writer.request(SUBSCRIBE, "subscribe", request));
  }

  forgive(absent: number): void {
    this.since += absent;
    if (this.link !== null) this.link.heard = Math.min(this.link.heard + absent, this.machine.now);
  }

  private patience(link: Link): number {
    if (link.connecting && this.failures > 0 && this.failures < this.machine.nodes.length)
      return Math.min(Math.max(CONNECT_MS, this.setupMs), ASKING_MS);
    return this.id === null ? ASKING_MS : DEAD_MS;
  }

  work(): number {
    const { link } = this;
    const now = this.machine.now;
    if (link === null) {
      if (this.retryAt <= now) this.ask();
      return Math.max(this.retryAt, now + 10);
    }
    if (link.paused) return now + PING_MS;
    const silence = now - Math.max(link.heard, this.since);
    if (link.resolving && silence > SLOW_MS) {
      this.disconnect(); // the lookup continues
      this.cursor += 1;
      this.ask();
    } else if (silence > this.patience(link)) {
      this.broken("the node does not respond");
      return this.retryAt;
    } else if (this.id !== null && now - this.pinged > PING_MS) {
      this.pinged = now;
      this.machine.write(link, this.machine.hello(STATE));
    }
    return now + PING_MS / 4;
  }

  // ---- what nodes say ----

  received(message: Message): void {
    if (message[0] !== NOTIFICATION) {
      this.takeAnswer(message[1], message[2], message[3]);
      return;
    }
    const [, method, params] = message;
    if (method === "events") this.takeEvents(params[1], exact(params[2], "the position"), params[3]);
    else if (method === "caught_up" || method === "checkpoint" || method === "fell_behind") {
      this.takeMark(method, exact(params[1], "the position"));
    } else if (method === "life") this.takeLife(params[1], exact(params[2], "the position"));
    else if (method === "dropped") this.refused(params[1]);
    else if (method === "error") this.broken(farewell(message));
  }

  private takeHello(error: unknown, answer: Record<string, unknown>): void {
    const { machine } = this;
    const problem = machine.examine(this.address, error, answer);
    const tooOld = problem ? undefined : checkRelease(this.address, answer);
    if (machine.refusesEverywhere(error, this.denial !== null)) this.end(this.denial ?? errorOfAnswer(error));
    else if (problem) this.broken(problem);
    else if (tooOld && this.failures >= machine.nodes.length) this.end(tooOld);
    else if (tooOld) {
      this.warnAt = machine.now + REPEAT_MS; // no warning is needed: another node serves it, or it ends
      this.broken(tooOld.message);
    } else {
      this.checkStore(answer.cluster_id);
      if (this.ended) return;
      machine.learnMembers(answer);
      this.subscribe();
    }
  }

  private takeAnswer(msgid: unknown, error: unknown, answer: Record<string, unknown>): void {
    if (msgid === HELLO) {
      this.takeHello(error, answer);
    } else if (error !== null && error !== undefined) {
      this.refused(error);
    } else if (msgid === SUBSCRIBE) {
      this.id = exact(answer.subscription, "the subscription");
      this.setupMs = this.machine.now - this.since;
      this.failures = this.warnAt = 0;
      this.problems.clear();
      this.denial = null;
      if (answer.narrowed) this.rejectNarrowed();
    } else if (msgid === STATE) {
      this.machine.learnMembers(answer);
      this.checkLeader(answer);
    }
  }

  /** The position of a narrowed subscription passes events that it did not deliver. */
  private rejectNarrowed(): void {
    const { consumer } = this.options;
    const whose = consumer === undefined ? "follow()" : `consumer '${consumer}'`;
    const problem = `${whose} needs all matching events, but this account is not allowed to read some of them`;
    const fix = "grant it read access to them, or restrict the query with categories, streams or streamPrefix";
    this.end(new AccessDenied(`${problem}; ${fix}`, { needs: "read", consumer }));
  }

  /** A position of another store would leave events out, or repeat them. */
  private checkStore(store: unknown): void {
    if (typeof store !== "string" || !store) return;
    this.machine.store ||= store;
    if (this.store && store !== this.store) {
      this.end(
        new OtherStore("the store was restored or recreated; resume from a position that exists in the current store"),
      );
    }
    this.store = store;
  }

  /** Leaves a node that is cut off, removed or stalled, because other nodes may have newer events. */
  private checkLeader(answer: Record<string, unknown>): void {
    const now = this.machine.now;
    const isBehind = answer.stalled === "behind" || answer.spare === true;
    if (!isBehind && (answer.leader_id || answer.role === "leader")) {
      this.leaderless = this.moves = 0;
      return;
    }
    this.leaderless += 1;
    if (this.leaderless < LEADERLESS_PINGS || now < this.patientUntil) return;
    this.moves += 1;
    if (this.moves > this.machine.nodes.length) {
      this.moves = 0;
      this.patientUntil = now + LEADERLESS_MS;
    } else {
      this.broken(isBehind ? "the node is stalled" : "the node has no contact with a leader");
    }
  }

  private refused(fields: unknown): void {
    const error = errorOfAnswer(fields);
    const isDenial = error.code === "ACCESS_DENIED" || error.code === "UNAUTHENTICATED";
    const rereadsToken = isDenial && this.machine.address.tokenFile && this.denial === null;
    if (rereadsToken) this.denial = error;
    if (rereadsToken || RESUMED.includes(error.code)) this.broken(error.message);
    else this.end(error);
  }

  private takeEvents(raws: RawEvent[], position: number, erased: number[] | undefined): void {
    const { after, place } = this;
    const fresh = raws[0] && raws[0][place] <= after ? raws.filter((raw) => raw[place] > after) : raws;
    const bytes = fresh.reduce((sum, raw) => sum + raw[6].length, 0);
    this.after = place ? exact(fresh.at(-1)?.[1] ?? after, "the version") : Math.max(after, position);
    this.queue.push({ raws: fresh, erased, position: this.after, live: this.live, bytes });
    this.queuedBytes += bytes;
    this.pause(this.link as Link);
    this.wake?.();
  }

  private takeLife(told: Record<string, unknown>, position: number): void {
    if (position <= this.after && !told.count_limit) return; // which has no position of its own
    this.after = Math.max(this.after, position);
    const version = exact(told.before ?? told.version ?? 0, "the version");
    const positions = (told.positions as unknown[] | undefined)?.map((each) => exact(each, "a position"));
    const life = { what: told.what, stream: told.stream ?? "", version, positions } as Life;
    this.queue.push({ raws: [], position: this.after, live: this.live, life, bytes: 0 });
    this.wake?.();
  }

  /** Nothing matched up to there. Of a stream the position says nothing. */
  private takeMark(method: string, position: number): void {
    const { live, after } = this;
    if (method !== "checkpoint") this.live = method === "caught_up";
    if (!this.place) this.after = Math.max(after, position);
    if (this.after === after && Number(this.live) <= Number(live)) return;
    const last = this.queue.at(-1);
    if (last?.raws.length === 0 && last.life === undefined) this.queue.pop(); // told better by this one
    this.queue.push({ raws: [], position: this.after, live: this.live, bytes: 0 });
    this.wake?.();
  }
}
