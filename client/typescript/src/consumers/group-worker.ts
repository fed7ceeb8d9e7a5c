/**
 * A worker of a consumer group. It creates or updates the group, and then runs independent fetch loops:
 *
 *     fetch --> handle each event --> acknowledge, append with an acknowledgment, or report a failure --> release
 *
 * With `batch`, the outputs of several events wait for one append. If it is rejected, each half is tried by itself, until
 * the event that is to blame stands alone.
 *
 * A failure of the handler or of its append concerns one event, which the node retries. An unavailable cluster is
 * waited for. Any other error stops all loops of this group, after they have reported what they have done.
 */

import { inspect } from "node:util";
import { type AppendOptions, eventList } from "../append.js";
import type { Client } from "../client.js";
import { type Options, TIMEOUT_MS_MAX } from "../connection/requests.js";
import { shareClasses } from "../copies.js";
import {
  AccessDenied,
  Closed,
  InvalidArgument,
  LeaseLost,
  NotFound,
  Refused,
  Timeout,
  Unauthenticated,
  Unavailable,
  UnknownEventType,
  Unsupported,
  WrongExpectedVersion,
} from "../errors.js";
import type { AnyEvents, Made, NewEvent } from "../events.js";
import {
  ackEvents,
  type Delivered,
  fetchAs,
  type GroupPutOptions,
  type GroupSettings,
  type Lease,
  putToWire,
  REASON_BYTES_MAX,
  SETTINGS,
  shorten,
} from "../groups.js";
import { checkEncodable, isRecord, refuseUnknown } from "../options.js";
import { matches, type Query, queryToWire } from "../query.js";
import { classOf, isError, REPEAT_MS, reasonOf } from "../warnings.js";
import { HeldLease, type LeaseOwner } from "./held-lease.js";
import {
  type BatchOptions,
  checkBatch,
  DOUBLINGS_MAX,
  type Finished,
  finish,
  join,
  Outputs,
  wasHandledBefore,
  withUploadTime,
} from "./outputs.js";
import { startsAtEnd } from "./process.js";
import { WAIT_MS } from "./renewal-shared.js";
import { BATCH_EVENTS_MAX, type RenewalThread, type Slot } from "./renewal-thread.js";
import { causeOf, describeEvent, FINISH_MS, Interrupted, Runner } from "./runner.js";

const BATCH_MS = 1000; // the work that a fetch asks for
const BATCH_GROWTH_MAX = 10;
const CONCURRENCY_MAX = 2048; // the nodes' limit of leases per group

/** Throw this from a group's handler to park the event without retries. The message is stored as the reason. */
export class Park extends Error {}
shareClasses({ Park });
Object.defineProperty(Park.prototype, "name", { value: "Park" });

export interface GroupOptions extends GroupSettings, BatchOptions {
  /** How many events this worker handles at the same time, each with another key. The default is 1. */
  concurrency?: number | undefined;
  /**
   * Where a new group starts. The default is "beginning". "end" is the end of the log as of run() or this client's next
   * append, whichever is first.
   */
  start?: "beginning" | "end" | undefined;
  /** Whether to create a missing group. The default is true. With false, run() throws NotFound instead. */
  create?: boolean | undefined;
  /** The worker's label in the group's status. The default is HOST:PID. */
  member?: string | undefined;
}

/** Events to append with checks. If a check fails, the attempt fails and the handler is called again later. */
export interface Output<Events = AnyEvents> extends Pick<AppendOptions<Events>, "expect" | "condition"> {
  events: Made<Events>;
}

/** What a group's handler returns: nothing, events, or events with checks. */
export type Handled<Events = AnyEvents> = Made<Events> | Output<Events>;

function outputOf(handled: Handled): [events: readonly NewEvent[], checks: AppendOptions] {
  if (!isRecord(handled) || !("events" in handled)) return [eventList(handled as Made), {}];
  refuseUnknown(handled, ["events", "expect", "condition"], "a handler's output");
  const { events, ...checks } = handled as unknown as Output;
  return [eventList(events), checks];
}

export class GroupWorker extends Runner {
  private readonly definition: GroupPutOptions;
  private readonly create: boolean;
  private readonly concurrency: number;
  protected readonly batch: number;
  private readonly member: string | undefined;
  private readonly owner: LeaseOwner;
  /** The current lease of each loop. */
  private readonly leases = new Map<Slot, HeldLease>();
  /** One for each loop. Aborting it ends the loop after its current event. */
  private loops: AbortController[] = [];
  /** The cluster ID of the store in which the group was created or updated. */
  private store: string | undefined;
  private leaseMs = 0;
  private inspectAt = 0;
  /** How often the timeout of fetches has doubled since the group was last idle. */
  private fetchDoublings = 0;
  /** The cause that finish() has to report. */
  private stoppedBy: string | undefined;

  constructor(
    client: Client,
    name: string,
    private readonly query: Query,
    private readonly handler: (event: Delivered) => Handled | Promise<Handled>,
    options: GroupOptions,
    private readonly renewals: RenewalThread,
  ) {
    super(client, "group", name);
    refuseUnknown(options, [...SETTINGS, "concurrency", "batch", "start", "create", "member"], "group()");
    if (typeof handler !== "function") throw new TypeError(`group '${name}' has no handler function`);
    const { concurrency = 1, batch, start, create = true, member, key = "stream", ...settings } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
      throw new RangeError(
        `invalid concurrency ${inspect(concurrency)}: expected an integer from 1 to ${CONCURRENCY_MAX}`,
      );
    }
    [this.create, this.concurrency, this.member] = [create, concurrency, member];
    this.batch = checkBatch(batch);
    this.definition = { ...settings, query, key, after: startsAtEnd(start) ? "end" : undefined };
    checkEncodable({ ...putToWire(name, this.definition), query: queryToWire(query), member }, "group_put");
    this.owner = {
      requests: this.requests,
      group: name,
      persist: (call) => this.persist(call),
      onLost: (event) => this.warn(`lost its lease on ${describeEvent(event)}; the event may be handled again`),
    };
  }

  // ---- for subclasses ----

  /** Whether `strictTypes` applies. */
  protected readonly checksTypes: boolean = true;

  /** A feature that the leader must have. */
  protected readonly needs: string | undefined;

  /** Decides, by position, for at least the first of the events whether to call the handler or only acknowledge. */
  protected findCurrent?(events: readonly Delivered[]): Promise<Map<number, boolean>>;

  /** Returns the output with any further checks that its append needs. */
  protected guard(output: Finished<Delivered>): Finished<Delivered> {
    return output;
  }

  /** Returns whether a rejected output is no longer needed. */
  protected isObsolete(output: Finished, error: unknown): boolean {
    return wasHandledBefore(error, [output]);
  }

  // ---- running ----

  private async put(options: Options): Promise<void> {
    if (this.create) await this.client.groupPut(this.name, { ...this.definition, ...options });
    else await this.update(options);
    this.store = this.requests.machine.store;
  }

  /** Stores the settings, or throws NotFound. The revision keeps a concurrent deletion from being undone. */
  private async update(options: Options): Promise<void> {
    for (;;) {
      const { revision } = await this.client.groupGet(this.name, { limit: 1, ...options });
      try {
        await this.client.groupPut(this.name, { ...this.definition, ...options, ifRevision: revision });
        return;
      } catch (error) {
        if (!(error instanceof WrongExpectedVersion)) throw error;
      }
    }
  }

  /** Creates the group, so that it gets the events that its client is about to append. */
  async createBeforeAppend(timeoutMs: number | undefined): Promise<void> {
    try {
      if (this.store === undefined) await this.put({ timeoutMs });
    } catch (error) {
      if (error instanceof Unavailable) throw error; // run() reports other errors, such as a missing grant
    }
  }

  protected override wake(): void {
    super.wake();
    for (const loop of this.loops) loop.abort(new Interrupted());
  }

  protected async runUntilInterrupted(): Promise<void> {
    const errors: unknown[] = [];
    const onError = (error: unknown) => {
      if (this.isInterruption(error)) return;
      if (this.create && error instanceof NotFound && this.store !== this.requests.machine.store) {
        this.warn("found that the store was restored or recreated, and creates the group again");
        this.wake();
        return;
      }
      if (errors.push(error) === 1) this.warn(`is stopping: ${reasonOf(error)}`);
      this.stop();
    };
    this.loops = Array.from({ length: this.concurrency }, () => new AbortController());
    try {
      const { signal } = this.loops[0] as AbortController;
      const { needs } = this;
      if (needs) await this.persist(() => this.client.call("ping", {}, { write: true, needs, signal }));
      await this.persist(() => this.put({ signal }));
      this.leaseMs = (await this.persist(() => this.client.groupGet(this.name, { limit: 1, signal }))).leaseMs;
      await Promise.all(this.loops.map((loop) => this.loop(loop.signal).catch(onError)));
    } catch (error) {
      onError(error);
    }
    if (errors.length === 0) return;
    this.stoppedBy = causeOf(errors[0]);
    throw errors[0];
  }

  private isInterruption(error: unknown): boolean {
    return error instanceof Interrupted || (error instanceof Closed && this.stopping);
  }

  async finish(): Promise<void> {
    const ending = [...this.leases].map(([slot, lease]) => lease.end().finally(() => slot.close()));
    await Promise.allSettled(ending);
    if (this.stoppedBy === undefined) return;
    const stopped = shorten(this.stoppedBy, REASON_BYTES_MAX);
    this.stoppedBy = undefined;
    const lease = { group: this.name, name: "stopped" };
    await ackEvents(this.requests, lease, { timeoutMs: FINISH_MS }, { stopped }).catch(() => {});
  }

  // ---- one loop ----

  private async loop(signal: AbortSignal): Promise<void> {
    const slot = await this.renewals.slot(this.name, this.leaseMs);
    try {
      for (let limit = 1; !signal.aborted;) {
        limit = await this.persist(() => this.runBatch(slot, limit, signal));
      }
    } finally {
      this.leases.delete(slot);
      slot.close();
    }
  }

  /** Fetches and handles one batch. Returns the limit for the next one. */
  private async runBatch(slot: Slot, limit: number, signal: AbortSignal): Promise<number> {
    const { io } = this.requests;
    const lease = new HeldLease(this.owner, slot, this.leaseMs, signal);
    this.leases.set(slot, lease);
    if (limit > 1) slot.watchFetch(); // another handler can block the event loop while the response waits
    try {
      const fetched = await this.fetch(lease, limit, signal);
      if (fetched) await this.inspect(fetched, signal);
      const begunAt = io.now();
      const outputs = new Outputs<Delivered>(this.batch);
      let handled = 0;
      let isCurrent = new Map<number, boolean>();
      try {
        for (;;) {
          const event = await lease.next();
          if (!event || signal.aborted) break;
          if (this.findCurrent && fetched && !isCurrent.has(event.position))
            isCurrent = await this.findCurrent(fetched.events.filter(({ position }) => position >= event.position));
          await this.handle(event, lease, outputs, isCurrent.get(event.position) ?? true);
          handled++;
        }
      } finally {
        await this.save(outputs.take(), lease);
      }
      if (handled === 0) return fetched?.events.length ? 1 : limit;
      const fitting = Math.floor((handled * BATCH_MS) / (io.now() - begunAt));
      return Math.max(1, Math.min(fitting, limit * BATCH_GROWTH_MAX, BATCH_EVENTS_MAX));
    } finally {
      await this.end(lease);
    }
  }

  /** Returns nothing if the outcome is unknown, as it is after a failover. */
  private async fetch(lease: HeldLease, limit: number, signal: AbortSignal): Promise<Lease | undefined> {
    try {
      const timeoutMs = Math.min(this.requests.machine.address.timeoutMs * 2 ** this.fetchDoublings, TIMEOUT_MS_MAX);
      const options = { limit, member: this.member, waitMs: WAIT_MS, timeoutMs, signal };
      const fetched = await fetchAs(this.requests, this.name, lease.name, options);
      lease.fill(fetched);
      if (fetched.events.length === 0) this.fetchDoublings = 0;
      this.leaseMs = fetched.leaseMs || this.leaseMs;
      return fetched;
    } catch (error) {
      // The events may be too large for the link.
      if (error instanceof Timeout) this.fetchDoublings = Math.min(this.fetchDoublings + 1, DOUBLINGS_MAX);
      if (error instanceof Unavailable && error.outcomeUnknown) return undefined;
      lease.mayExist = signal.aborted;
      throw error;
    }
  }

  /** Checks whether the group has halted, or was reset with a query that this handler does not expect. */
  private async inspect({ events }: Lease, signal: AbortSignal): Promise<void> {
    const now = this.requests.io.now();
    // An erasure can remove tags, but never changes the stream or type.
    const suspects = events.filter((event) => !matches(this.query, event, event.erased));
    if (suspects.length === 0 && (events.length > 0 || now < this.inspectAt)) return;
    this.inspectAt = now + REPEAT_MS;
    const { query, halted, parked } = await this.client.groupGet(this.name, { limit: 1, signal });
    if (halted) this.warn(`has halted with ${parked} parked events; retry or skip them to continue`);
    // An event that lacks the tags of both queries lost them to an erasure while it was being delivered.
    const foreign = suspects.find((event) => !matches(this.query, event, true) || matches(query, event));
    if (foreign) {
      const message = `the group was widened, or reset with another query: ${describeEvent(foreign)} does not match the handler's`;
      throw new InvalidArgument(message, { argument: "query" });
    }
  }

  private async end(lease: HeldLease): Promise<void> {
    try {
      await lease.end();
    } catch (error) {
      const { unreported } = lease;
      if (unreported > 0)
        this.warn(`could not report the outcome of ${unreported} event(s), which may be handled again`);
      throw error;
    }
  }

  // ---- one event ----

  private async handle(
    event: Delivered,
    lease: HeldLease,
    outputs: Outputs<Delivered>,
    isCurrent: boolean,
  ): Promise<void> {
    const { handler, client, requests } = this;
    const begunAt = requests.io.now();
    let output: Finished<Delivered>;
    try {
      if (this.checksTypes) client.appender.registry.checkKnown(event);
      const encode = (handled: Handled) => finish(client.appender, this.name, event, ...outputOf(handled));
      const tracing = isCurrent ? requests.tracing : undefined;
      const traced = tracing?.handle(this.name, event, async () => encode(await handler(event)));
      output = this.guard(await (traced ?? encode(isCurrent ? await handler(event) : undefined)));
    } catch (error) {
      if (error instanceof UnknownEventType) throw error; // stops the worker, so that a newer one gets the event
      if (this.isInterruption(error)) throw error;
      await this.save(outputs.take(), lease);
      if (lease.holds(event)) await this.fail(error, event, lease);
      return;
    }
    if (!outputs.accepts(output)) await this.save(outputs.take(), lease);
    if (!lease.holds(event)) return;
    outputs.add(output, begunAt);
    lease.defer();
    const hasEvents = outputs.waiting[0]?.writes.length;
    if (!hasEvents || outputs.isDue(requests.io.now())) await this.save(outputs.take(), lease);
  }

  /** Stores the outputs and acknowledges their events, or reports the failure of those that are rejected. */
  private async save(all: readonly Finished<Delivered>[], lease: HeldLease): Promise<void> {
    const outputs = all.filter(({ cause }) => lease.holds(cause));
    const [first, encoded] = [outputs[0], join(outputs)];
    if (!first) return;
    if (encoded.writes.length === 0) return lease.ack(outputs.length);
    const expected = (error: unknown) =>
      error instanceof LeaseLost ||
      (error instanceof Refused && outputs.length > 1) || // they are tried again in smaller appends
      outputs.some((output) => this.isObsolete(output, error));
    const sender = { consumer: this.name, expected };
    try {
      await lease.ackWith(outputs.length, (positions) => {
        const options = { condition: first.condition, ack: { group: this.name, lease: lease.name, positions } };
        const send = (timeoutMs: number) => this.client.appender.send(encoded, { ...options, timeoutMs }, sender);
        return this.persist(withUploadTime(this.requests, encoded, send));
      });
    } catch (error) {
      if (this.isInterruption(error)) throw error;
      if (error instanceof LeaseLost) return lease.lose(first.cause);
      if (outputs.length > 1) {
        await this.save(outputs.slice(0, outputs.length >> 1), lease);
        return this.save(outputs.slice(outputs.length >> 1), lease);
      }
      if ([AccessDenied, Unauthenticated, Unsupported].some((kind) => error instanceof kind)) throw error;
      if (this.isObsolete(first, error)) lease.ack(1);
      else await this.fail(error, first.cause, lease);
    }
  }

  private fail(error: unknown, event: Delivered, lease: HeldLease): Promise<void> {
    const park = error instanceof Park;
    const stack = event.attempt === 1 && !park && isError(error) ? error.stack : undefined;
    this.warn(`failed on ${describeEvent(event)}, attempt ${event.attempt}: ${reasonOf(error)}`, stack);
    return lease.fail({
      position: event.position,
      reason: error instanceof Park ? error.message : classOf(error),
      park,
    });
  }
}
