/** The Client class and its options. */

import { Appender, type AppendOptions, eventList, type MetadataHook } from "./append.js";
import type { Codec, EventsOf } from "./codecs.js";
import { parseAddress, urlOfEnvironment } from "./connection/address.js";
import { Machine } from "./connection/machine.js";
import type { Observer } from "./connection/node.js";
import {
  type Answer,
  type Consistency,
  EACH,
  type Options,
  type Params,
  Requests,
  unlessMissing,
} from "./connection/requests.js";
import { READS } from "./connection/session.js";
import type { ConsumerOptions } from "./consumers/consumer.js";
import { type GroupOptions, GroupWorker, type Handled } from "./consumers/group-worker.js";
import { Process, type ProcessOptions } from "./consumers/process.js";
import { RenewalThread } from "./consumers/renewal-thread.js";
import { type ConsumerStatus, Consumers } from "./consumers/runner.js";
import { TIMER_OPTIONS, type TimerOptions, TimerWorker } from "./consumers/timer-worker.js";
import { type DecideOptions, decide, type Fold, update } from "./decisions.js";
import {
  type Erasure,
  type ErasureStatus,
  eraseToWire,
  type HowToErase,
  QUERY_TIMEOUT_MS,
  QUORUM_PROBE,
  readErasureStatus,
  sendErasure,
  type ToErase,
} from "./erasure.js";
import { CheckpointConflict, NotFound, Timeout } from "./errors.js";
import {
  type AnyEvents,
  type Appended,
  type Asked,
  type Batch,
  checkpointToWire,
  type DataOf,
  type Loaded,
  type Made,
  type NewEvents,
  type Retention,
  readCheckpoint,
  readSnapshot,
  type Snapshot,
  type StoredCheckpoint,
  type StoredEvent,
  type StreamInfo,
  type TypeOf,
  type Upcasters,
} from "./events.js";
import {
  type Acked,
  ackEvents,
  type Delivered,
  type FetchOptions,
  fetchEvents,
  type GroupAckOptions,
  type GroupInfo,
  type GroupPutOptions,
  type GroupStatus,
  getGroup,
  type Lease,
  listGroups,
  putGroup,
  type UnparkOptions,
  unparkEvents,
} from "./groups.js";
import { idToBytes, newId } from "./ids.js";
import { refuseUnknown, wholeNumber } from "./options.js";
import { serializable, toBytes } from "./payload.js";
import { findBadPlaceholder } from "./placeholders.js";
import { type Names, nameList, type Query, queryParam, refuseUnset } from "./query.js";
import { type ReadModel, ReadModelConsumer } from "./read-models/read-model.js";
import { EventReader } from "./reader.js";
import { type FollowOptions, follow, type ReadOptions, read, readOne } from "./reads.js";
import { Registry, type Renamed } from "./registry.js";
import type { Tag } from "./tags.js";
import { checkCategory, DUE, type TimerDue } from "./timers.js";
import { nanosecondsOf, type Time } from "./times.js";
import { type OpenTelemetry, Tracing } from "./tracing.js";
import { warn } from "./warnings.js";

const URL_DEFAULT = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003";

export interface CheckpointOptions extends Options {
  epoch?: number | undefined;
  /** Stores the checkpoint only if this is the stored position. 0 means that none is stored. */
  ifPosition?: number | undefined;
}

/**
 * A client, created by connect(). It opens connections on demand, and idle connections do not keep the process alive.
 *
 * Every call has a deadline. Until then, the client retries on other nodes when that is safe. Events keep their IDs
 * across retries, so none is stored twice. Reads include this client's earlier writes.
 */
export class Client<Events = AnyEvents> {
  /** @internal */
  readonly appender: Appender;
  private readonly requests: Requests;
  private readonly registry: Registry;
  private readonly consumers = new Consumers();
  private renewals: RenewalThread | undefined;

  /** @internal */
  constructor(url: string, options: ConnectOptions) {
    this.registry = new Registry(options);
    const address = parseAddress(url);
    const tracing = options.tracing ? new Tracing(options.tracing, address.nodes[0] as string) : undefined;
    this.requests = new Requests(new Machine(address, new EventReader(this.registry), warn), tracing);
    this.appender = new Appender(this.requests, options.metadata);
  }

  /** Stop the consumers and store their progress. Then close all connections, ending any calls and subscriptions. */
  async close(): Promise<void> {
    if (this.consumers.running) await this.consumers.close();
    await this.requests.io.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * The highest position that this client has seen. Pass it to another client's observe() to let that client read this
   * one's writes.
   */
  get position(): number {
    return this.requests.machine.position;
  }

  /** Make later reads include everything up to this position. */
  observe(position: number): void {
    this.requests.machine.observe(position);
  }

  // ---- calls ----

  /**
   * Call any method of docs/reference/protocol.md. Set `write` if it changes anything, so that it is not retried after
   * an unknown outcome. `needs` names a feature that the node must list in `hello`; otherwise the call is not sent.
   * Integers beyond the safe range are returned as bigint.
   */
  call(
    method: string,
    params: Params = {},
    options: Options & { write?: boolean; needs?: string } = {},
  ): Promise<Answer> {
    refuseUnknown(options, [...EACH, "write", "needs"], "call()");
    const { write = false, needs } = options;
    refuseUnset(params ?? {}, READS.has(method));
    const inSession = READS.has(method) && (params?.consistency ?? null) === null;
    return this.requests.send(method, params, options, { toLeader: write, repeatable: !write, inSession, needs });
  }

  // ---- append ----

  /** Append the events atomically. */
  async append(events: NewEvents<Events>, options: AppendOptions<Events> = {}): Promise<Appended> {
    const listed = eventList(events);
    refuseUnknown(options, [...EACH, "expect", "condition", "checkpoint", "ack"], "append()");
    return this.appender.append(listed, options as AppendOptions);
  }

  /**
   * Append events with a tag that no event has yet, such as "email:ada@example.org". The tag is added to the events. If
   * it is taken, ConditionFailed is thrown with the event that has it.
   */
  async unique(tags: Names, events: NewEvents<Events>, options: Options = {}): Promise<Appended> {
    refuseUnknown(options, EACH, "unique()");
    const wanted = nameList(tags, "tags");
    const made = eventList(events);
    if (made.length === 0) throw new TypeError("unique() requires at least one event");
    const condition = wanted.map((tag) => ({ failIf: { tags: tag } }));
    return this.appender.append(made, { ...options, condition }, { tags: wanted });
  }

  /**
   * Read the matching events, pass them to `decision`, and append its result on the condition that no new event
   * matches.
   *
   * After a conflict, the events are read again and `decision` is called again. ConditionFailed is thrown if the
   * conflicts continue until the timeout. Each read and append has its own timeout, so a slow decision is still stored.
   * Returns null if `decision` returns no event. Calls of this client that conflict take turns. The wait for a turn
   * does not count toward the timeout.
   */
  async decide<const Asking extends Query<TypeOf<Events>>>(
    query: Asking,
    decision: (events: StoredEvent<Events, Asked<Events, Asking>>[]) => Made<Events> | Promise<Made<Events>>,
    options: DecideOptions = {},
  ): Promise<Appended | null> {
    refuseUnknown(options, [...EACH, "partial"], "decide()");
    const work = () => decide(this.appender, this.registry.handled(query), decision as never, options);
    return this.requests.tracing?.decision("decide", undefined, work) ?? work();
  }

  /**
   * Like decide(), for one stream. `how.fold` computes the state from the stream's events, and `decision` returns new
   * events for that state. They are appended on the condition that the stream has not changed, and may include events
   * for other streams.
   */
  async update<State>(
    stream: string,
    how: Fold<State, StoredEvent<Events>>,
    decision: (state: State) => Made<Events> | Promise<Made<Events>>,
    options: DecideOptions = {},
  ): Promise<Appended | null> {
    refuseUnknown(options, [...EACH, "partial"], "update()");
    const work = () => update(this.appender, stream, how as never, decision as never, options);
    return this.requests.tracing?.decision("update", stream, work) ?? work();
  }

  // ---- read ----

  /**
   * Iterate over the events of a stream (given by name), a query, or the whole log. A stream that does not exist yields
   * no events. `timeoutMs` applies to each page.
   */
  read<const Asking extends Query<TypeOf<Events>>>(
    what?: string | Asking,
    options: ReadOptions = {},
  ): AsyncGenerator<StoredEvent<Events, Asked<Events, Asking>>, void, undefined> {
    // biome-ignore lint/complexity/noArguments: only an omitted argument selects all events
    return read(this.requests, arguments.length === 0 ? {} : this.registry.expand(what), options) as never;
  }

  /** Return one event by position, by ID, or by stream and version. Throws NotFound if there is none. */
  async event(
    which: { position: number } | { id: string } | { stream: string; version: number },
    options: Options = {},
  ): Promise<StoredEvent<Events>> {
    return readOne(this.requests, which, options) as never;
  }

  /** Return the number of matching events. */
  async count(query?: Query<TypeOf<Events>>, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "count()");
    // biome-ignore lint/complexity/noArguments: only an omitted argument selects all events
    const request = queryParam(arguments.length === 0 ? {} : this.registry.expand(query));
    return (await this.requests.query("count", request, options)).count;
  }

  /** Return the store's last position. Use follow(…, { after: await head() }) to receive only new events. */
  async head(options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "head()");
    const request = { direction: "backward", limit: 1 };
    return (await this.requests.query("read_all", request, { ...options, consistency: "linearizable" })).head;
  }

  /** Return the first position at or after a time. A bigint counts nanoseconds since the Unix epoch. */
  async positionAt(time: Time | bigint, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "positionAt()");
    const ns = typeof time === "bigint" ? time : nanosecondsOf(time, ", or nanoseconds since 1970 as a bigint");
    return (await this.requests.query("position_at", { time: ns }, options)).position;
  }

  /** Return a stream's versions, event count and timestamps. Throws StreamNotFound if it has never existed. */
  async streamInfo(stream: string, options: Options = {}): Promise<StreamInfo> {
    refuseUnknown(options, EACH, "streamInfo()");
    const answer = await this.requests.query("stream_info", { stream }, options);
    return serializable({
      state: answer.state,
      version: answer.version,
      firstVersion: answer.first_version,
      events: answer.count,
      createdNs: BigInt(answer.created),
      updatedNs: BigInt(answer.updated),
      undeleteUntilNs: answer.undelete_until === undefined ? undefined : BigInt(answer.undelete_until),
    });
  }

  /** Permanently delete the events before a version. Returns the first remaining version. */
  async streamTruncate(stream: string, before: number, options: Options & { expect?: number } = {}): Promise<number> {
    return (await this.end("stream_truncate", { stream, before: wholeNumber(before, "before") }, options))
      .first_version;
  }

  /**
   * Soft-delete a stream. It can be undeleted until an append recreates it or the undelete period ends. Returns its
   * version.
   */
  async streamDelete(stream: string, options: Options & { expect?: number } = {}): Promise<number> {
    return (await this.end("stream_delete", { stream }, options)).version;
  }

  /**
   * Restore a deleted stream and return its version. Throws NotFound if it is not deleted or can no longer be restored.
   */
  async streamUndelete(stream: string, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "streamUndelete()");
    return (await this.end("stream_undelete", { stream }, options)).version;
  }

  /** Permanently delete a stream and reject all future appends to it. Returns its version. */
  async streamTombstone(stream: string, options: Options & { expect?: number } = {}): Promise<number> {
    return (await this.end("stream_tombstone", { stream }, options)).version;
  }

  private end(method: string, params: Params, options: Options & { expect?: number }, needs?: string): Promise<Answer> {
    refuseUnknown(options, [...EACH, "expect"], "deleting or tombstoning a stream");
    const { expect } = options;
    const expected = expect === undefined ? undefined : wholeNumber(expect, "expect");
    // By the id a node recognizes an earlier attempt, whatever others have done in between.
    const request = { ...params, expected_version: expected, id: idToBytes(newId()) };
    return this.requests.send(method, request, options, { toLeader: true, needs });
  }

  /**
   * Set the retention policy of a stream, or of each stream in a category. A stream's policy overrides its category's,
   * and a limit that is not set is inherited. Returns the new revision. Throws WrongExpectedVersion if the policy is
   * not at `ifRevision`.
   */
  async retentionPut(
    whose: { stream: string } | { category: string },
    keep: { maxAgeS?: number; maxCount?: number; ifRevision?: number },
    options: Options = {},
  ): Promise<number> {
    refuseUnknown(whose, ["stream", "category"], "retentionPut()");
    refuseUnknown(keep, ["maxAgeS", "maxCount", "ifRevision"], "retentionPut()");
    const whole = (value: number | undefined, what: string) =>
      value === undefined ? undefined : wholeNumber(value, what);
    const request = {
      ...whose,
      max_age_s: whole(keep.maxAgeS, "maxAgeS"),
      max_count: whole(keep.maxCount, "maxCount"),
      if_revision: whole(keep.ifRevision, "ifRevision"),
    };
    const { revision, warning } = await this.end("retention_put", request, options);
    if (warning !== undefined) warn(`retention policy of ${JSON.stringify(whose)}: ${warning}`);
    return revision;
  }

  /** Return the effective retention policy of a stream, or the policy of a category. */
  async retentionGet(whose: { stream: string } | { category: string }, options: Options = {}): Promise<Retention> {
    refuseUnknown(whose, ["stream", "category"], "retentionGet()");
    refuseUnknown(options, EACH, "retentionGet()");
    const answer = await this.requests.send("retention_get", { ...whose }, options, { inSession: true });
    return {
      maxAgeS: answer.max_age_s ?? undefined,
      maxCount: answer.max_count ?? undefined,
      revision: answer.revision,
      from: answer.from,
    };
  }

  /**
   * Permanently remove the data, metadata and tags of events, or only some of these fields, on all nodes. A query
   * requires `until`, which a dry run returns. Its timeout defaults to ten minutes.
   *
   * Throws InvalidArgument, and erases nothing, if the erasure could be incomplete or destroy a stream's only state. The
   * error names the option that lets it proceed, such as allow_absent for `allowAbsent`. A dry run warns of that instead.
   */
  async erase(which: ToErase, how: HowToErase = {}, options: Options = {}): Promise<Erasure> {
    const request = eraseToWire(which, how);
    request.query &&= this.registry.expand(request.query);
    if (request.query && options.timeoutMs === undefined) await this.requests.send(...QUORUM_PROBE, options);
    const timed = request.query ? { ...options, timeoutMs: options.timeoutMs ?? QUERY_TIMEOUT_MS } : options;
    const check = (samples: number[]) => findBadPlaceholder(this.requests, samples, how, options);
    const send = (params: Params) => this.end("erase", params, timed, "erase_checks");
    return sendErasure(request, send, request.replacement && !this.registry.isEmpty ? check : undefined);
  }

  /** Return the latest erasures, or a single one, with each node's progress: hidden, removed and scrubbed. */
  async erasures(
    which: { erasure?: number; before?: number; limit?: number } = {},
    options: Options = {},
  ): Promise<ErasureStatus[]> {
    refuseUnknown(which, ["erasure", "before", "limit"], "erasures()");
    refuseUnknown(options, EACH, "erasures()");
    const answer = await this.requests.send("erasure_status", { ...which }, options, { inSession: true });
    return answer.erasures.map(readErasureStatus);
  }

  /** Iterate over stream names and versions, by name. With `deleted`, include streams that can be undeleted. */
  streams(
    which: { prefix?: string; category?: string; deleted?: boolean } & Options = {},
  ): AsyncGenerator<[name: string, version: number]> {
    refuseUnknown(which, [...EACH, "prefix", "category", "deleted"], "streams()");
    const unset = (["prefix", "category"] as const).find((name) => name in which && which[name] === undefined);
    if (unset)
      throw new TypeError(`${unset} is undefined, so more streams would be listed; specify a value, or omit it`);
    const request: Options & Params = { ...which, deleted: which.deleted || undefined };
    return this.requests.list("stream_list", "streams", request);
  }

  /** Iterate over category names and their event counts. */
  categories(which: { prefix?: string } & Options = {}): AsyncGenerator<[name: string, events: number]> {
    refuseUnknown(which, [...EACH, "prefix"], "categories()");
    return this.requests.list("category_list", "categories", which);
  }

  /** Iterate over event types and their event counts. */
  types(which: { prefix?: string } & Options = {}): AsyncGenerator<[type: string, events: number]> {
    refuseUnknown(which, [...EACH, "prefix"], "types()");
    return this.requests.list("type_list", "types", which);
  }

  // ---- follow ----

  /**
   * Subscribe to the events after `after`, and yield them in batches: first history, then new events.
   *
   * If a node fails, the subscription resumes on another one without gaps or repeats. Store `batch.position` together
   * with the results of the batch, and pass it as `after` to resume. Empty batches advance the position while nothing
   * matches. OtherStore is thrown if the store is restored or recreated.
   */
  follow<const Asking extends Query<TypeOf<Events>>>(
    what?: string | Asking,
    options: FollowOptions = {},
  ): AsyncGenerator<Batch<StoredEvent<Events, Asked<Events, Asking>>>, void, undefined> {
    // biome-ignore lint/complexity/noArguments: only an omitted argument selects all events
    return follow(this.requests, arguments.length === 0 ? {} : this.registry.expand(what), options) as never;
  }

  // ---- consumers ----

  /**
   * Register a handler that run() calls for each matching event. It returns the events to append, or nothing.
   *
   * Its results are stored exactly once, despite crashes and concurrent instances, because they are appended atomically
   * with the checkpoint `name`. One instance works while the others wait. The handler is called again for an event
   * whose results were not stored, so external side effects can happen twice. New events derive their IDs,
   * correlation_id and causation_id from the handled event.
   */
  process<const Asking extends Query<TypeOf<Events>>>(
    name: string,
    query: Asking,
    handler: (event: StoredEvent<Events, Asked<Events, Asking>>) => Made<Events> | Promise<Made<Events>>,
    options: ProcessOptions<StoredEvent<Events, Asked<Events, Asking>>> = {},
  ): void {
    refuseUnknown(options, ["onError", "start", "batch", "widen", "narrow"], "process()");
    const process = new Process(
      this as never,
      name,
      this.registry.handled(query),
      this.registry.checking(handler as never),
      options as ProcessOptions,
    );
    this.consumers.add(process);
    if (options.start === "end") this.appender.preparations.push((ms) => process.placeBeforeAppend(ms));
  }

  /**
   * Register a handler for the consumer group `name`. run() creates the group or updates its settings, and then shares
   * the matching events with all other running instances. The events of one key, by default a stream, stay in order.
   *
   * Returning acknowledges the event. Returned events are appended atomically with the acknowledgment, so they are
   * stored exactly once, with IDs and metadata derived as in process(). If the handler throws, the event is retried
   * and eventually parked, and only its own key waits. External side effects can happen twice.
   */
  group<const Asking extends Query<TypeOf<Events>>>(
    name: string,
    query: Asking,
    handler: (
      event: Delivered<StoredEvent<Events, Asked<Events, Asking>>>,
    ) => Handled<Events> | Promise<Handled<Events>>,
    options: GroupOptions = {},
  ): void {
    this.renewals ??= new RenewalThread(this.requests.machine);
    const worker = new GroupWorker(
      this as never,
      name,
      this.registry.handled(query),
      handler as never,
      options,
      this.renewals,
    );
    this.consumers.add(worker);
    if (options.start === "end") this.appender.preparations.push((ms) => worker.createBeforeAppend(ms));
  }

  /**
   * Register the handler of a category's timers, which setTimer() sets. run() then runs the group CATEGORY-handler.
   *
   * The handler receives an annal.TimerDue event in the timer's stream. Its result and the options are as in group().
   * The result is discarded if the timer has been canceled or set again meanwhile. External side effects can happen
   * twice.
   */
  onTimer(
    category: string,
    handler: (due: Delivered<TimerDue>) => Handled<Events> | Promise<Handled<Events>>,
    options: TimerOptions = {},
  ): void {
    refuseUnknown(options, TIMER_OPTIONS, "onTimer()");
    const due = { categories: checkCategory(category), types: DUE };
    this.renewals ??= new RenewalThread(this.requests.machine);
    const worker = new TimerWorker(this as never, `${category}-handler`, due, handler as never, options, this.renewals);
    this.consumers.add(worker);
  }

  /**
   * Register a read model that run() keeps up to date in your own database.
   *
   * Each event takes effect exactly once, because the position is stored in the same transaction. In each database,
   * one instance works. The position is copied to the checkpoint `name`, which shows the lag and lets you use
   * checkpointWait(). If the store was restored or recreated, the read model stops with OtherStore until you rebuild it.
   */
  readModel<const Asking extends Query<TypeOf<Events>>, Transaction>(
    name: string,
    query: Asking,
    model: ReadModel<Transaction, StoredEvent<Events, Asked<Events, Asking>>>,
    options: ConsumerOptions<StoredEvent<Events, Asked<Events, Asking>> | undefined> = {},
  ): void {
    refuseUnknown(options, ["onError"], "readModel()");
    this.consumers.add(
      new ReadModelConsumer(this as never, name, this.registry.handled(query), model as never, options as never),
    );
  }

  /**
   * Empty a registered read model. Its running instance, here or in another program, then replays all events. If the
   * model has failed and its run() is still active, it is restarted.
   */
  async rebuild(name: string): Promise<void> {
    const consumer = this.consumers.get(name);
    if (!(consumer instanceof ReadModelConsumer)) throw new TypeError(`'${name}' is not a read model`);
    await consumer.rebuild();
  }

  /**
   * Run the named consumers, or all of them, until stop() is called or the signal aborts. The current
   * events are finished first. A consumer that fails does not stop the others; once all have ended, the first error is
   * thrown. Ctrl-C or SIGTERM ends the program after the current events; a second signal ends it immediately.
   */
  async run(options: { names?: readonly string[]; signal?: AbortSignal } = {}): Promise<void> {
    refuseUnknown(options, ["names", "signal"], "run()");
    await this.consumers.run(options.names, options.signal);
  }

  /**
   * Return, by name, whether each registered consumer is running, and otherwise the error that has stopped it. This
   * sends no request, so it suits a health check. A consumer that waits for its claim or for the cluster, or that retries
   * an event, is running.
   */
  consumerStatus(): Record<string, ConsumerStatus> {
    return this.consumers.status();
  }

  /** Make run() return after the current events, with the consumers' progress stored. */
  stop(): void {
    this.consumers.stop();
  }

  // ---- consumer groups ----

  /** Create a consumer group, or change its settings. Omitted settings keep their values. Returns its revision. */
  groupPut(group: string, options: GroupPutOptions<TypeOf<Events>>): Promise<number> {
    return putGroup(this.requests, group, options);
  }

  /** Return a group's status, with up to `limit` parked events after `after`. Throws NotFound if it does not exist. */
  groupGet(group: string, options: Options & { after?: number; limit?: number } = {}): Promise<GroupInfo> {
    return getGroup(this.requests, group, options);
  }

  /** Iterate over the consumer groups, by name. */
  groups(which: { prefix?: string } & Options = {}): AsyncGenerator<GroupStatus, void, undefined> {
    return listGroups(this.requests, which);
  }

  /** Delete a group and its progress. Its workers stop with NotFound. Throws NotFound if it does not exist. */
  async groupDelete(group: string, options: Options = {}): Promise<void> {
    await this.delete("group_delete", { group }, options);
  }

  /**
   * Lease the next events of a group. Acknowledge them with groupAck(), or with the `ack` option of append(), before
   * the lease expires. Most programs use group() instead, which also renews the lease.
   */
  groupFetch(group: string, options: FetchOptions = {}): Promise<Lease<StoredEvent<Events>>> {
    return fetchEvents(this.requests, group, options) as never;
  }

  /** Acknowledge leased events or report their failure, in the order of each key. Then renew or release the lease. */
  groupAck(lease: Pick<Lease, "group" | "name">, options: GroupAckOptions): Promise<Acked> {
    return ackEvents(this.requests, lease, options);
  }

  /** Retry the parked events at `positions`, or all of them. With `skip`, mark them as done. Returns their number. */
  groupUnpark(group: string, options: UnparkOptions = {}): Promise<number> {
    return unparkEvents(this.requests, group, options);
  }

  // ---- checkpoints ----

  /** Return a consumer's checkpoint, or null if it has none. */
  async checkpointGet(
    consumer: string,
    options: Options & { consistency?: Consistency } = {},
  ): Promise<StoredCheckpoint | null> {
    refuseUnknown(options, [...EACH, "consistency"], "checkpointGet()");
    const answer = await unlessMissing(this.requests.query("checkpoint_get", { consumer }, options));
    return answer && readCheckpoint(consumer, answer);
  }

  /**
   * Store a consumer's position. Throws CheckpointConflict if the stored position is not `ifPosition`, or the stored
   * epoch is higher.
   */
  async checkpointPut(consumer: string, position: number, options: CheckpointOptions = {}): Promise<void> {
    refuseUnknown(options, [...EACH, "epoch", "ifPosition"], "checkpointPut()");
    const { epoch, ifPosition } = options;
    const request = checkpointToWire({ consumer, position, epoch, ifPosition });
    await this.requests.send("checkpoint_put", request, options, { toLeader: true });
  }

  /** Store a consumer's position unless a higher one is stored. Returns the stored position. */
  async checkpointAdvance(consumer: string, position: number, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "checkpointAdvance()");
    const [, deadline] = this.requests.deadlineOf(options);
    for (;;) {
      const stored = await this.checkpointGet(consumer, this.requests.left(options, deadline));
      if (stored && stored.position >= position) return stored.position;
      const before = { epoch: stored?.epoch ?? 0, ifPosition: stored?.position ?? 0 };
      try {
        await this.checkpointPut(consumer, position, { ...this.requests.left(options, deadline), ...before });
        return position;
      } catch (error) {
        if (!(error instanceof CheckpointConflict) || this.requests.io.now() >= deadline) throw error;
      }
    }
  }

  /**
   * Wait until a consumer's checkpoint reaches a position, so that its read model includes that event. Returns the
   * checkpoint's position, or throws Timeout. If this client has registered the read model, the model's own database
   * must include the event too.
   */
  async checkpointWait(consumer: string, position: number, options: Options = {}): Promise<number> {
    refuseUnknown(options, EACH, "checkpointWait()");
    const wait = (observe?: Observer) => this.waitForConsumer(consumer, position, options, observe);
    return this.requests.tracing?.wait(consumer, position, wait) ?? wait();
  }

  private async waitForConsumer(consumer: string, position: number, options: Options, observe?: Observer) {
    const [, deadline] = this.requests.deadlineOf(options);
    const model = this.consumers.find(consumer);
    const request = { consumer, position: wholeNumber(position, "position") };
    if (model instanceof ReadModelConsumer && model.isUnclaimed) {
      await model.waitForBookmark(position, deadline, options.signal); // the checkpoint describes another database
      return position;
    }
    const { position: reached } = await this.requests
      .send("checkpoint_wait", request, options, { observe })
      .catch((error) => {
        if (!(error instanceof Timeout) || model?.error === undefined) throw error;
        const problem = `consumer '${consumer}' did not reach position ${position} in time, and has stopped in this client`;
        throw Object.assign(new Timeout(`${problem}: ${model.error}`), { cause: model.error });
      });
    if (model instanceof ReadModelConsumer)
      await model.waitForBookmark(Math.min(position, reached), deadline, options.signal);
    return reached;
  }

  /** Delete a consumer's checkpoint. Throws NotFound if it has none. */
  async checkpointDelete(consumer: string, options: Options = {}): Promise<void> {
    await this.delete("checkpoint_delete", { consumer }, options);
  }

  /** Iterate over the stored checkpoints, by consumer name. */
  async *checkpoints(which: { prefix?: string } & Options = {}): AsyncGenerator<StoredCheckpoint, void, undefined> {
    refuseUnknown(which, [...EACH, "prefix"], "checkpoints()");
    for await (const one of this.requests.list("checkpoint_list", "checkpoints", which))
      yield readCheckpoint(one.consumer, one);
  }

  // ---- snapshots ----

  /** Return a stream's latest snapshot and the events after it. */
  async load(stream: string, options: Options & { marks?: boolean } = {}): Promise<Loaded<StoredEvent<Events>>> {
    refuseUnknown(options, [...EACH, "marks"], "load()");
    const [, deadline] = this.requests.deadlineOf(options);
    const answer = await unlessMissing(this.requests.query("load", { stream }, options));
    if (answer === null) return { snapshot: null, events: [], version: 0 };
    const events = (await this.requests.events(answer)) as StoredEvent<Events>[];
    if (!answer.end) {
      const rest = { ...(options.timeoutMs ? this.requests.left(options, deadline) : options), after: answer.next - 1 };
      for await (const event of this.read(stream, rest)) events.push(event);
    }
    const snapshot = answer.snapshot ? readSnapshot(answer.snapshot) : null;
    return { snapshot, events, version: events.at(-1)?.version ?? answer.version };
  }

  /** Store a stream's state as of `version`, as bytes or any JSON-serializable value. */
  async snapshotPut(
    stream: string,
    version: number,
    data: unknown,
    options: Options & { type?: string } = {},
  ): Promise<void> {
    refuseUnknown(options, [...EACH, "type"], "snapshotPut()");
    const request = { stream, version: wholeNumber(version, "version"), data: toBytes(data), type: options.type };
    await this.requests.send("snapshot_put", request, options, { toLeader: true });
  }

  /** Return the latest snapshot with a version up to `maxVersion`, or null if there is none. */
  async snapshotGet(stream: string, options: Options & { maxVersion?: number } = {}): Promise<Snapshot | null> {
    refuseUnknown(options, [...EACH, "maxVersion"], "snapshotGet()");
    const { maxVersion } = options;
    const most = maxVersion === undefined ? undefined : wholeNumber(maxVersion, "maxVersion");
    const answer = await unlessMissing(this.requests.query("snapshot_get", { stream, max_version: most }, options));
    return answer && readSnapshot(answer);
  }

  /** Delete all snapshots of a stream. Throws NotFound if it has none. */
  async snapshotDelete(stream: string, options: Options = {}): Promise<void> {
    await this.delete("snapshot_delete", { stream }, options);
  }

  private async delete(method: string, params: Params, options: Options): Promise<void> {
    refuseUnknown(options, EACH, "a delete operation");
    try {
      await this.requests.send(method, params, options, { toLeader: true });
    } catch (error) {
      if (!(error instanceof NotFound && error.outcomeUnknown)) throw error;
      // An earlier attempt has succeeded at an unknown position, so later reads must include the leader's head.
      await this.requests.send("ping", {}, options, { toLeader: true });
    }
  }
}

export interface ConnectOptions<Events = AnyEvents> {
  url?: string | undefined;
  /** Maps event types to functions that convert old data to its current form. */
  upcast?: Upcasters<Events> | undefined;
  /** Maps event types to codecs, which validate data before it is appended and decode it when it is read. */
  types?: { [Type in TypeOf<Events>]?: Codec<DataOf<Events, Type>> } | undefined;
  /**
   * Returns metadata for the events of an append, such as a correlation ID. It is called once per append, in the
   * caller's asynchronous context. An event's own keys take precedence.
   */
  metadata?: MetadataHook | undefined;
  /** Gives types their former names. Events under those names are read as the current type, and match its queries. */
  renamed?: { [Type in TypeOf<Events>]?: Renamed } | undefined;
  /**
   * Once `types` are registered, update(), decide() and the consumers throw UnknownEventType for an event whose type
   * is not in `types` or `renamed`. This lists further known types, or is false to accept all.
   */
  strictTypes?: boolean | readonly string[] | undefined;
  /** Declares the tags that every event of a type gets, as { SeatSold: { field: "data.seat", prefix: "seat:" } }. */
  tags?: { [Type in TypeOf<Events>]?: Tag | readonly Tag[] } | undefined;
  /**
   * Creates OpenTelemetry spans, and stores their context in the events' metadata. Pass the module from
   * `import * as opentelemetry from "@opentelemetry/api"`.
   */
  tracing?: OpenTelemetry | false | undefined;
}

/**
 * Return a client for the cluster at annal://HOST:PORT,… The default is ANNAL_URL, or else ports 7001 to 7003 on this
 * machine. `Events` is a union of `{ type, data }`, or maps event types to the types of their data. If you omit it, it
 * is inferred from `types`.
 */
export function connect<const Codecs extends Record<string, Codec>>(
  to: Omit<ConnectOptions, "types"> & { types: Codecs },
): Client<EventsOf<Codecs>>;
export function connect<Events = AnyEvents>(to?: string | ConnectOptions<Events>): Client<Events>;
export function connect(to: string | ConnectOptions = {}, more?: unknown): unknown {
  if (typeof more === "object") {
    throw new TypeError(
      "connect() takes one argument, as in connect({ url, types }); " +
        "put connection options in the URL, as in annal://HOST:PORT?timeout_ms=1000",
    );
  }
  const options = typeof to === "string" ? { url: to } : to;
  refuseUnknown(
    options,
    ["url", "upcast", "types", "metadata", "renamed", "strictTypes", "tags", "tracing"],
    "connect()",
  );
  return new Client(options.url || urlOfEnvironment(process.env) || URL_DEFAULT, options);
}
