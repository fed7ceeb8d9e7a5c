/**
 * A read model: a consumer that keeps its position in the application's database, in the same transaction as its data.
 *
 * An instance that acquires the claim writes its own epoch into the bookmark, so the transactions of a stalled
 * predecessor fail. The checkpoint in annal is only a copy of the position, for monitoring and checkpointWait().
 *
 * If the holder of the claim does not keep this instance's database current, it must be using another database. This
 * instance then works unclaimed: it has the epoch 0, and stores no checkpoint. Several such instances can share a
 * database, because the one that loses a compare-and-set stands by again.
 *
 * The application's transactions are not trusted. Each one replaces the bookmark with UNFINISHED, changes the data, and
 * then replaces UNFINISHED with the new bookmark, both by compare-and-set. A later transaction reads the result:
 *
 *     the new bookmark   it has committed, and only now may the checkpoint move
 *     the old bookmark   it has rolled back
 *     UNFINISHED         a part of it was committed, so every instance stops until the model is rebuilt
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { types } from "node:util";
import type { Client } from "../client.js";
import { clearTimeout, setTimeout } from "../clock.js";
import { Claim } from "../consumers/claim.js";
import { Consumer, type ConsumerOptions, type FailureAction, Fatal } from "../consumers/consumer.js";
import { Interrupted } from "../consumers/runner.js";
import { AccessDenied, AnnalError, CheckpointConflict, OtherStore, Timeout, Unavailable } from "../errors.js";
import type { Batch, Life, StoredEvent } from "../events.js";
import { type Query, queryToWire } from "../query.js";
import { isSameData } from "../realms.js";
import { REPEAT_MS, reasonOf } from "../warnings.js";
import { formatBookmark, isReset, parseBookmark, type Scope } from "./bookmark.js";
import {
  blamesDatabase,
  InvalidTable,
  isConflict,
  LostTables,
  MissingParent,
  UnusableTable,
  violatedKey,
} from "./database-errors.js";
import { Gaps } from "./gaps.js";
import { hasData, isDeletion, type Notice, type Removal, Removals } from "./removals.js";
import { eventsOf } from "./replay.js";
import { SqlModel, UNFINISHED } from "./sql-models.js";

const TRANSACTION_MS = 1000; // a batch is committed early after this time, so that slow ones keep their progress
const POLL_MS = 20; // between loads of the bookmark in waitForBookmark()
const NOTICES_MAX = 1000; // deletions that a model handles together while it catches up
const MIGRATION_RETRIES = 8; // about 25 seconds, for which the policy "stop" waits for a ready-made model's database
const CONFLICT_RETRIES = 3; // after serialization failures, without a pause or a warning
const NEGLECT_MS = 900; // for which a standby watches a database that the claim's holder does not keep current
const METHODS = ["transaction", "load", "save", "apply", "forget", "reset"] as const;

/** A read model in your database. The methods may be asynchronous, and their calls never overlap. */
export interface ReadModel<Transaction, Event = StoredEvent> {
  /** Runs `work` in a transaction. Commits if it resolves, and otherwise rolls back and throws its error. */
  transaction(work: (transaction: Transaction) => Promise<void>): Promise<unknown>;
  /** Returns the stored bookmark. Create it with your tables, as an empty string. */
  load(transaction: Transaction): string | Promise<string>;
  /** Replaces the bookmark only if it equals `old`. Returns whether it did. */
  save(transaction: Transaction, old: string, bookmark: string): boolean | Promise<boolean>;
  apply(transaction: Transaction, event: Event): unknown;
  /**
   * Removes what was derived from deleted, truncated or erased events. Treat "undeleted" like "deleted": the stream's
   * events are then applied again.
   */
  forget(transaction: Transaction, life: Life): unknown;
  /** Removes all derived data, for rebuild(). */
  reset(transaction: Transaction): unknown;
}

/** Rolls back a transaction whose compare-and-set has failed. */
class BookmarkChanged extends Error {}

export class ReadModelConsumer extends Consumer {
  protected readonly life = true;
  protected override readonly followsCheckpoint = false;
  private bookmark = "";
  private readonly scope: Scope;
  private readonly gaps: Gaps;
  /** Whether this instance keeps its own database current, while another one holds the claim. */
  isUnclaimed = false;
  private wasUnclaimed = false;
  /** A bookmark that lags, and when it was first seen. */
  private neglected: { bookmark: string | undefined; since: number } | undefined;
  /** A position that an unclaimed instance must reach even if no event arrives. */
  private awaited = 0;
  private isLive = false;
  private isSetUp = false;
  private setUpProblem = "";
  private readonly sql: SqlModel<unknown, StoredEvent> | undefined;
  /** The model has applied events, so a problem of its database is likely to pass. */
  private hasWorked = false;
  private hasApplied = false;
  private removals: Removals | undefined;
  /** Deletions that are received, but not yet carried out. */
  private notices: Notice[] = [];
  /** Ends a wait of `removals`. */
  onStop = () => {};
  private warnOfLockAt = 0;
  private lastTransaction: Promise<unknown> = Promise.resolve();
  /** Identifies the transaction that the caller is in. It is disabled between transactions, because it slows promises. */
  private readonly caller = new AsyncLocalStorage<object>();
  private activeTransaction: object | undefined;

  constructor(
    client: Client,
    name: string,
    query: Query,
    private readonly model: ReadModel<unknown>,
    options: ConsumerOptions<StoredEvent | undefined>,
  ) {
    super(client, name, query, options);
    const missing = METHODS.filter((method) => typeof model?.[method] !== "function");
    if (missing.length > 0)
      throw new TypeError(`read model '${name}' does not implement the methods ${missing.join(", ")}`);
    const lazy = METHODS.find((method) => types.isGeneratorFunction(model[method]));
    if (lazy) throw new TypeError(`${lazy}() of read model '${name}' is a generator, so it would never run`);
    this.sql = model instanceof SqlModel ? model : undefined;
    const wire = queryToWire(query);
    const tables = this.sql?.scopeTables;
    this.scope = { items: wire === "all" ? [] : JSON.parse(JSON.stringify(wire)), tables };
    this.gaps = new Gaps(client, name, query, this.scope);
    this.sql?.register(name, this.scope.items, (waitedMs) => this.whileLocked(waitedMs));
  }

  // ---- the application's database ----

  /** Runs `work` in a transaction, after all earlier ones have ended. */
  transaction<Result>(work: (transaction: unknown) => Promise<Result>): Promise<Result> {
    const run = async (): Promise<Result> => {
      this.activeTransaction = run;
      let outcome: Promise<Result> | undefined;
      let hasEnded = false;
      await this.model.transaction((transaction) => {
        hasEnded = false;
        outcome = this.caller.run(run, work, transaction).finally(() => {
          hasEnded = true;
        });
        const ended = outcome.then(() => {});
        ended.catch(() => {}); // transaction() may ignore this promise
        return ended;
      });
      if (!outcome || !hasEnded)
        throw new TypeError(
          `transaction() of read model '${this.name}' must call and await the function that it receives`,
        );
      return outcome; // rejects even if transaction() has swallowed the error
    };
    const result = this.lastTransaction.then(run).finally(() => {
      this.activeTransaction = undefined;
      this.caller.disable();
    });
    this.lastTransaction = result.catch(() => {});
    return result;
  }

  checkStop(): void {
    if (this.stopping) throw new Interrupted();
  }

  private whileLocked(waitedMs: number): void {
    if (this.stopping && !this.sql?.rebuilds) throw new Interrupted();
    if (waitedMs < REPEAT_MS || this.requests.io.now() < this.warnOfLockAt) return;
    this.warnOfLockAt = this.requests.io.now() + REPEAT_MS;
    this.warn("is waiting: another connection has locked the database");
  }

  private async load(transaction: unknown): Promise<string> {
    const bookmark = await this.model.load(transaction);
    if (typeof bookmark === "string") return bookmark;
    throw new TypeError(
      `load() of read model '${this.name}' returned ${bookmark}: expected a string; initialize the bookmark to ""`,
    );
  }

  private storedBookmark(): Promise<string> {
    return this.transaction((transaction) => this.load(transaction));
  }

  private bookmarkAt(position: number): string {
    const store = this.store || this.requests.machine.store;
    return formatBookmark({ store, epoch: this.epoch, position, scope: this.scope, taggings: this.gaps.taggings });
  }

  /** Replaces the bookmark, and returns whether it was `old`. */
  private async save(transaction: unknown, old: string, bookmark: string): Promise<boolean> {
    const saved: unknown = await this.model.save(transaction, old, bookmark);
    if (saved === true || saved === 1) return true;
    const found = await this.load(transaction);
    // A driver's result object proves nothing, and some databases count only the rows whose value has changed.
    if (found === bookmark && (saved || old === bookmark)) return true;
    if (found !== old) return false;
    throw new TypeError(
      `save() of read model '${this.name}' did not replace the current bookmark; check that the bookmark row exists`,
    );
  }

  /**
   * In one transaction, replaces the bookmark `old`, or else the current one, with the result of `work`. Returns false
   * if the bookmark has changed.
   */
  private async replace(
    old: string | null,
    work: (transaction: unknown) => Promise<string>,
    retries = 0,
  ): Promise<boolean> {
    try {
      const bookmark = await this.transaction(async (transaction) => {
        old ??= await this.load(transaction);
        if (!(await this.save(transaction, old, UNFINISHED))) throw new BookmarkChanged();
        const result = await work(transaction);
        if (await this.save(transaction, UNFINISHED, result)) return result;
        // The database has rolled back the start. If it committed the rest, it commits this mark too.
        if (!(await this.save(transaction, old, UNFINISHED))) throw new BookmarkChanged();
        const fix = "do not roll back or catch database errors in the model's methods";
        throw new TypeError(`a transaction of read model '${this.name}' was rolled back before its end; ${fix}`);
      });
      // After a rebuild, the active instance may reach the old bookmark again at any time.
      if (!isReset(bookmark) && bookmark !== old && (await this.storedBookmark()) === old) throw this.notCommitted();
      return true;
    } catch (error) {
      if (error instanceof BookmarkChanged) return false;
      if (this.sql && isConflict(error) && retries < CONFLICT_RETRIES) return this.replace(old, work, retries + 1);
      throw error;
    }
  }

  private notCommitted(): TypeError {
    const fix = "it must commit at its end, and must not run inside another transaction";
    return new TypeError(`transaction() of read model '${this.name}' did not commit; ${fix}`);
  }

  /** Throws if transaction() leaves a transaction of node-postgres open, where only its connection sees the data. */
  private async checkEnds(): Promise<void> {
    const transactionId = () =>
      this.transaction(async (transaction) => {
        const { processID, query } = Object(transaction);
        if (typeof processID !== "number" || typeof query !== "function") return undefined;
        return (await query.call(transaction, "SELECT txid_current()::text AS id")).rows[0].id;
      }).catch(() => undefined); // not every server with this protocol has that function
    const first = await transactionId();
    if (first !== undefined && first === (await transactionId())) throw this.notCommitted();
  }

  /**
   * Runs `work`, and moves the bookmark to `position`, or to the position that `work` returns. Starts over if
   * someone else has changed the bookmark.
   */
  private async commit(position: number, work: (transaction: unknown) => unknown): Promise<void> {
    let reached = position;
    const isReplaced = await this.replace(this.bookmark, async (transaction) => {
      this.hasApplied = false;
      reached = ((await work(transaction)) as number | undefined) ?? position;
      return this.bookmarkAt(reached);
    }).catch(async (error) => {
      // If the database is down, the compare-and-set of the next transaction finds out.
      if ((await this.storedBookmark().catch(() => "")) === UNFINISHED) this.giveUp(this.unfinished(error));
      throw error;
    });
    if (!isReplaced) {
      const found = await this.storedBookmark().catch(() => undefined);
      // A rebuild needs no warning.
      if (!this.isUnclaimed && (found === undefined || !isReset(found)))
        this.warn("starts over, because its bookmark is not the one that it last saved");
      this.startOver();
    }
    [this.bookmark, this.done] = [this.bookmarkAt(reached), reached];
    this.hasWorked ||= this.hasApplied;
  }

  private unfinished(cause?: unknown): TypeError {
    return new TypeError(
      `a transaction of read model '${this.name}' was committed in part; make transaction() roll back after an error, ` +
        `do not commit in the other methods, and then call rebuild("${this.name}")`,
      { cause },
    );
  }

  private apply(transaction: unknown, event: StoredEvent): unknown {
    this.client.appender.registry.checkKnown(event);
    if (this.sql && this.sql.plan !== "forget" && !hasData(event)) return undefined;
    this.hasApplied = true;
    const { tracing } = this.requests;
    if (tracing) return tracing.apply(this.name, event, () => this.model.apply(transaction, event));
    return this.model.apply(transaction, event);
  }

  /** Gives a migration, a failover or a restart of the database time to end before the model stops. */
  protected override async chooseAction(
    error: unknown,
    event: StoredEvent | undefined,
    attempt: number,
  ): Promise<FailureAction> {
    if (this.sql && isConflict(error)) return "retry";
    if (this.sql && this.onError === "stop" && !event && attempt <= MIGRATION_RETRIES) {
      // The errors of a lost connection have no code. A TypeError is a mistake in the model.
      const isOfDatabase = blamesDatabase(error, { ifAborted: false }) ?? !(error instanceof TypeError);
      if (error instanceof LostTables || (this.hasWorked && (isOfDatabase || error instanceof UnusableTable)))
        return "retry";
    }
    return super.chooseAction(error, event, attempt);
  }

  /** Returns whether apply() has failed because of the database, in which case its event must not be skipped. */
  private async hasDatabaseFailed(transaction: unknown, error: unknown): Promise<boolean> {
    return (
      blamesDatabase(error, { ifAborted: true }) ??
      this.load(transaction).then(
        () => false,
        (probe) => blamesDatabase(probe, { ifAborted: false }) !== false,
      )
    );
  }

  private startOver(): never {
    this.done = this.stored;
    throw new Interrupted();
  }

  /** Runs a database operation that involves no event, under the failure policy. */
  private async withPolicy<Result>(operation: () => Promise<Result>): Promise<Result> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await operation();
      } catch (error) {
        if (error instanceof InvalidTable && !(error instanceof UnusableTable && this.hasWorked)) this.giveUp(error);
        await this.failed(error, undefined, attempt);
      }
    }
  }

  // ---- following ----

  protected override async runUntilInterrupted(): Promise<void> {
    let hasFailed = true;
    try {
      await this.sql?.setRunning(true);
      await super.runUntilInterrupted();
      hasFailed = false;
    } finally {
      if (hasFailed || this.stopping) await this.sql?.setRunning(false);
    }
  }

  override finish(): Promise<void> {
    if (this.isUnclaimed) this.stored = this.done; // close() can call this while apply() is still running
    return super.finish();
  }

  override stop(): void {
    super.stop();
    this.onStop();
  }

  protected override async standBy(): Promise<void> {
    if (!(await this.isNeglected())) return super.standBy();
    let timer: NodeJS.Timeout | undefined;
    const remind = () => {
      this.claim.renewed = {}; // makes checkIn() call verify()
      this.wake();
      timer = setTimeout(remind, Claim.ttlMs / 10);
    };
    this.isUnclaimed = this.wasUnclaimed = true;
    [this.neglected, this.epoch, this.store, this.claim.lost] = [undefined, 0, this.requests.machine.store, false];
    this.done = this.stored = 0;
    try {
      await this.open();
      timer = setTimeout(remind, Claim.ttlMs / 10);
      for (;;) {
        this.isLive = false;
        await this.follow();
      }
    } finally {
      clearTimeout(timer);
      [this.isUnclaimed, this.stored] = [false, this.done];
    }
  }

  private published(): Promise<{ position: number; epoch: number } | null> {
    return this.persist(() => this.client.checkpointGet(this.name));
  }

  /**
   * Returns whether no other instance keeps this database current. The first transaction also runs `schema`, on which
   * this program's queries may depend.
   */
  private async isNeglected(): Promise<boolean> {
    const { io, machine } = this.requests;
    const published = await this.published();
    let bookmark: string | undefined;
    try {
      bookmark = await this.storedBookmark();
      this.isSetUp = true;
    } catch (error) {
      if (error instanceof Interrupted) throw error;
      if (this.isSetUp) return false;
      // The failure policy applies once this instance works.
      const problem = reasonOf(error);
      if (problem !== this.setUpProblem) this.warn(`could not run its schema, and keeps trying: ${problem}`);
      this.setUpProblem = problem;
    }
    const found = parseBookmark(bookmark ?? "");
    const isOurs = found?.store === machine.store;
    if (!published || (isOurs && found.epoch >= published.epoch && found.position >= published.position)) {
      this.neglected = undefined;
      return false;
    }
    if (!this.neglected || this.neglected.bookmark !== bookmark) this.neglected = { bookmark, since: io.now() };
    // If the database is shared, the holder needs some time to notice a request for a rebuild.
    const isDoubtful = bookmark === undefined || (bookmark !== "" && isReset(bookmark) && !this.wasUnclaimed);
    return io.now() - this.neglected.since >= (isDoubtful ? Claim.ttlMs : NEGLECT_MS);
  }

  /** Returns the bookmark, after fencing any unclaimed instance, which would keep changing it during a takeover. */
  private async fenceUnclaimed(transaction: unknown, bookmark: string): Promise<string> {
    const found = parseBookmark(bookmark);
    if (this.isUnclaimed || !found?.position || found.epoch > 0 || found.store !== this.store) return bookmark;
    const fenced = formatBookmark({ ...found, epoch: this.epoch });
    if (!(await this.save(transaction, bookmark, fenced))) this.startOver();
    return fenced;
  }

  /** A node reports no progress over records such as checkpoints, except when a new subscription catches up. */
  protected override leavesWhenIdle(): boolean {
    const leaves = this.isUnclaimed && this.isLive && this.awaited > this.done;
    this.awaited = 0;
    return leaves;
  }

  protected override async storeProgress(): Promise<void> {
    if (!this.isUnclaimed) await super.storeProgress();
  }

  protected async open(): Promise<number> {
    this.rebuilt = false;
    this.bookmark = await this.withPolicy(() =>
      this.transaction(async (transaction) => {
        const bookmark = await this.load(transaction);
        this.hasWorked ||= Boolean(parseBookmark(bookmark)?.position);
        await this.sql?.inspect(transaction);
        return this.fenceUnclaimed(transaction, bookmark);
      }),
    );
    if (this.bookmark === UNFINISHED) this.giveUp(this.unfinished());
    const found = parseBookmark(this.bookmark);
    const fix = `call rebuild("${this.name}")`;
    if (!found)
      this.giveUp(new TypeError(`read model '${this.name}' has the invalid bookmark '${this.bookmark}'; ${fix}`));
    const { epoch, position, scope } = found;
    const store = isReset(this.bookmark) ? "" : found.store;
    const { machine } = this.requests;
    const cleanUntil = position === 0 && machine.address.session ? machine.position : 0;
    const removals = this.sql && new Removals(this, this.sql, this.client, this.query, cleanUntil);
    [this.removals, this.notices] = [removals, []];
    this.store ||= store;
    if (store && store !== this.store) {
      this.giveUp(
        new OtherStore(`the store was restored or recreated since read model '${this.name}' was built: ${fix}`),
      );
    }
    if (epoch > this.epoch && !this.isUnclaimed) {
      await this.claim.release(); // another instance has taken over meanwhile
      this.startOver();
    }
    if (isReset(this.bookmark) && scope && !isSameData(scope, this.scope)) {
      const problem = `read model '${this.name}' is to be rebuilt with another query or other tables`;
      this.giveUp(new TypeError(`${problem}; run the release that asked for that, or ${fix} in this one`));
    }
    if (removals && !this.bookmark) await this.withPolicy(() => this.persist(() => removals.checkFirstStart()));
    const gap = await this.withPolicy(() => this.persist(() => this.gaps.find(found, () => this.checkStop())));
    if (gap) this.giveUp(new TypeError(gap));
    await this.withPolicy(async () => {
      await this.checkEnds();
      await this.checkFits(this.bookmarkAt(position)).catch((error) => {
        if (error instanceof BookmarkChanged) this.startOver();
        throw error;
      });
      // An unclaimed instance changes the bookmark only together with the data.
      if (this.isUnclaimed) this.done = position;
      else await this.commit(position, () => {});
    });
    if (this.done !== this.stored && !this.isUnclaimed) await this.persist(() => this.putCheckpoint());
    return this.done;
  }

  private async checkFits(bookmark: string): Promise<void> {
    if (await this.fits(this.bookmark, bookmark)) return;
    // This throws an error that has nothing to do with the length.
    if (!(await this.replace(this.bookmark, async () => this.bookmark))) throw new BookmarkChanged();
    if (await this.fits(this.bookmark, bookmark)) return;
    throw new InvalidTable(
      `read model '${this.name}' cannot store a bookmark of ${bookmark.length} characters, which includes its query; ` +
        "give the bookmark's column the type text",
    );
  }

  /** Returns whether `bookmark` can be stored, with any future position, in place of `old` or the current bookmark. */
  private async fits(old: string | null, bookmark: string): Promise<boolean> {
    const longest = bookmark.replace(/(?<=^\w*:\d+:)\d+/, (position) => position.padStart(16, "0"));
    try {
      return await this.transaction(async (transaction) => {
        old ??= await this.load(transaction);
        if (!(await this.save(transaction, old, longest))) throw new BookmarkChanged();
        const found = await this.load(transaction); // some databases cut a long value without an error
        if (!found || !longest.startsWith(found) || !(await this.save(transaction, found, old)))
          throw new BookmarkChanged();
        return found === longest;
      });
    } catch (error) {
      if (error instanceof BookmarkChanged || error instanceof Interrupted) throw error;
      if (blamesDatabase(error, { ifAborted: false })) throw error;
      return false;
    }
  }

  private giveUp(cause: Error): never {
    this.warn(`is stopping: ${reasonOf(cause)}`);
    throw new Fatal("", { cause });
  }

  protected async take({ events, life, live, position }: Batch): Promise<void> {
    this.isLive = live;
    if (life && isDeletion(life)) this.notices.push({ life, position });
    const change = life && !isDeletion(life) ? life : undefined;
    if (this.notices.length > 0) {
      // Another batch follows, at the latest when the subscription has caught up.
      if (!(events.length > 0 || change || live || this.notices.length >= NOTICES_MAX)) return;
      const notices = this.notices.splice(0);
      while ((this.sql?.plan ?? "forget") === "forget" && notices.length > 1 && (await this.forgetTogether(notices))) {
        if (this.isCheckpointDue()) await this.storeProgress();
        await this.checkIn();
      }
      for (const group of (await this.removals?.group(notices)) ?? notices.map((one) => [one])) {
        if (group.every((one) => this.removals?.isCovered(one))) continue;
        await this.checkIn();
        await this.advance(group.at(-1)?.position ?? position, undefined, group[0]?.life);
        if (this.isCheckpointDue()) await this.storeProgress();
      }
    }
    if (change) return this.advance(position, undefined, change);
    const rest = () => events.filter((event) => event.position > this.done);
    while (rest().length > 1 && (await this.applyTogether(rest(), position))) {
      if (position === this.done) return;
      await this.storeProgress();
      await this.checkIn();
    }
    // After a failure, one transaction per event isolates it and reports it.
    for (const event of rest()) {
      await this.checkIn();
      await this.advance(event === events.at(-1) ? position : event.position, event);
      if (this.isCheckpointDue()) await this.storeProgress();
    }
    if (position > this.done) await this.advance(position);
  }

  /** Commits as many deletions as time permits, and takes them off the list. Returns false if it has failed. */
  private async forgetTogether(notices: Notice[]): Promise<boolean> {
    const { io } = this.requests;
    let count = 0;
    try {
      await this.commit(this.done, async (transaction) => {
        const until = io.now() + TRANSACTION_MS;
        for (const [index, { life }] of notices.entries()) {
          await this.model.forget(transaction, life);
          count = index + 1;
          if (this.stopping || io.now() >= until) break;
        }
        return notices[count - 1]?.position;
      });
    } catch (error) {
      if (error instanceof Interrupted || error instanceof Fatal) throw error;
      return false;
    }
    notices.splice(0, count);
    return true;
  }

  /** Applies the events, or as many as time permits, in one transaction. Returns false if it has failed. */
  private async applyTogether(events: readonly StoredEvent[], position: number): Promise<boolean> {
    const { io } = this.requests;
    try {
      await this.commit(position, async (transaction) => {
        const until = io.now() + TRANSACTION_MS;
        for (const event of events) {
          await this.apply(transaction, event);
          if (this.stopping || io.now() >= until) return event.position;
        }
        return position;
      });
      return true;
    } catch (error) {
      if (error instanceof Interrupted || error instanceof Fatal) throw error;
      return false;
    }
  }

  /** Commits an event or a notification under the failure policy. A skipped event is left out of the next attempt. */
  private async advance(position: number, event?: StoredEvent, life?: Life): Promise<void> {
    const { client, query, sql } = this;
    const planner = sql?.plan === "forget" ? undefined : this.removals;
    const skipped = new Set<number>();
    let events = event ? [event] : [];
    if (life?.what === "undeleted" && !planner)
      events = await this.persist(() => eventsOf(client, query, [life.stream], position));
    let removal: Removal | undefined;
    let violation: unknown; // of a constraint, which a removal that is still ahead may explain
    let mayLookAhead = planner !== undefined && event !== undefined;
    let checksEachEvent = false; // against deferred constraints, because one of them has failed
    for (let attempt = 0; ;) {
      let atFault: StoredEvent | undefined;
      const work = async (transaction: unknown) => {
        const applyChecked = (one: StoredEvent) => this.applyChecked(transaction, one, checksEachEvent);
        const applyUnlessOrphan = planner?.withoutOrphans(transaction, applyChecked) ?? applyChecked;
        const apply = async (one: StoredEvent) => {
          if (skipped.has(one.position)) return;
          await applyUnlessOrphan(one).catch(async (error) => {
            atFault = (await this.hasDatabaseFailed(transaction, error)) ? undefined : one;
            throw error;
          });
        };
        if (removal) return planner?.carryOut(transaction, removal, position, apply);
        if (life) {
          await this.model.forget(transaction, life);
          await this.removals?.purge(transaction, life, position);
        }
        for (const one of events) await apply(one);
        return position;
      };
      try {
        if (violation && event) {
          removal = await planner?.lookAhead(event, violation);
          mayLookAhead = false;
        } else if (life) removal ??= await planner?.prepare(life, position);
        violation = undefined;
        await this.commit(position, work);
        // A skipped event gets another chance in the next replay.
        if (removal && skipped.size === 0) planner?.noteCommitted(removal, position);
        break;
      } catch (error) {
        if (error instanceof Fatal) throw error;
        const isViolation = blamesDatabase(error, { ifAborted: true }) === false;
        const isRejected = isViolation && !atFault;
        // A refill goes on without a skipped event, so that the next rejected event needs no refill of its own.
        const failsAgain = atFault?.position === event?.position && removal?.plan !== "refill";
        const isFutile = failsAgain || isRejected || error instanceof InvalidTable;
        const mayBeOutdated = violatedKey(error) || (event && isViolation && sql?.plan === "refill");
        if (sql && isRejected && this.hasApplied && !checksEachEvent) checksEachEvent = true;
        else if (removal && event && isFutile)
          removal = undefined; // looking ahead has not helped
        else if (error instanceof InvalidTable) this.giveUp(error);
        else if (mayLookAhead && mayBeOutdated && atFault) violation = error;
        else if ((await this.failed(error, atFault, ++attempt)) === "skip" && atFault) {
          skipped.add(atFault.position);
          planner?.noteSkipped();
          [attempt, mayLookAhead] = [0, false];
        }
      }
    }
    if (this.done > position) this.startOver(); // a refill has overtaken the subscription
  }

  private async applyChecked(transaction: unknown, event: StoredEvent, checksEachEvent: boolean): Promise<void> {
    const count = async () => (checksEachEvent && (await this.sql?.countViolations(transaction))) || 0;
    const violations = await count();
    await this.apply(transaction, event);
    // Under "rows", a later event may still write the missing row.
    if (this.sql?.plan !== "rows") await this.sql?.checkDeferredKeys(transaction, event.stream);
    if ((await count()) > violations) throw new MissingParent("a row violates a deferred foreign key");
  }

  /** Also starts over if the bookmark has changed, which is how an idle instance notices a rebuild. */
  protected override async verify(position: number | undefined): Promise<void> {
    // If the database is down, the next transaction reports it.
    const bookmark = await this.storedBookmark().catch(() => this.bookmark);
    if (bookmark !== this.bookmark) this.startOver();
    const tagged = await this.gaps
      .findTagged(
        this.done,
        () => this.checkStop(),
        () => this.startOver(),
      )
      .catch((error) => {
        if (!(error instanceof Unavailable || error instanceof AccessDenied)) throw error;
      });
    if (tagged) this.giveUp(new TypeError(tagged));
    if (!this.isUnclaimed) return super.verify(position);
    if (await this.persist(() => this.claim.acquire())) this.startOver();
    this.awaited = Math.max(this.awaited, (await this.published())?.position ?? 0);
  }

  protected resolve(conflict: CheckpointConflict, wanted: number): boolean {
    if (conflict.position !== wanted) this.startOver();
    this.stored = wanted; // an earlier attempt has succeeded
    return false;
  }

  protected override moved(position: number): never {
    return position === 0 ? this.startOver() : super.moved(position); // a rebuild sets the checkpoint to 0
  }

  // ---- calls of the application ----

  /**
   * Waits until this program's database includes `position`. The checkpoint cannot tell: it may describe a database
   * that was lost or restored, or that of another instance, or a narrower query.
   */
  async waitForBookmark(position: number, deadline: number, signal: AbortSignal | undefined): Promise<void> {
    const { io, machine } = this.requests;
    let problem = "its database is busy";
    let loading: Promise<void> | undefined;
    let isReached = position === 0;
    let gap: string | undefined;
    const checkEnd = () => {
      signal?.throwIfAborted();
      if (io.now() >= deadline)
        throw new Timeout(`read model '${this.name}' did not reach position ${position} in time: ${problem}`);
    };
    const load = async () => {
      const found = parseBookmark(await this.storedBookmark());
      const reached = found?.store === machine.store ? found.position : 0;
      if (found && reached >= position) {
        problem = "it runs with another query, which is still being checked";
        gap = await this.gaps.findMissing({ ...found, position }, checkEnd);
        isReached = true;
      }
      problem = `its database is at position ${reached}; check that an instance runs with this database`;
    };
    const note = (error: unknown) => {
      problem = `its bookmark cannot be loaded: ${reasonOf(error)}`;
    };
    while (!isReached && !(this.isFollowing && this.done >= position)) {
      checkEnd();
      this.awaited = Math.max(this.awaited, position);
      loading ??= load()
        .catch(note)
        .finally(() => {
          loading = undefined;
        });
      const pause = io.sleep(POLL_MS);
      await Promise.race([loading, pause]);
      if (!isReached) await pause;
    }
    if (gap) throw new AnnalError(gap);
  }

  /** Returns a bookmark that keeps the instances of another release from carrying out this one's rebuild. */
  private async rebuildRequest(): Promise<string> {
    for (;;) {
      const old = parseBookmark(await this.storedBookmark());
      // Beside initial rows, an empty bookmark could look like a lost one.
      if (!(old?.scope || this.sql?.initialInserts.length)) return "";
      const store = this.requests.machine.store || old?.store || "";
      const request = formatBookmark({ store, epoch: 0, position: 0, scope: this.scope });
      try {
        return (await this.fits(null, request)) ? request : "";
      } catch (error) {
        if (!(error instanceof BookmarkChanged || isConflict(error))) throw error;
      }
    }
  }

  async rebuild(): Promise<void> {
    if (this.activeTransaction && this.caller.getStore() === this.activeTransaction) {
      throw new TypeError(`rebuild("${this.name}") cannot be called from a method of that read model`);
    }
    const { sql } = this;
    let request = "";
    const reset = async (transaction: unknown) => {
      await this.model.reset(transaction);
      await sql?.purge(transaction);
      return request;
    };
    if (sql) sql.rebuilds++;
    try {
      if (sql) await this.transaction((transaction) => sql.recheckSetUp(transaction));
      request = await this.rebuildRequest();
      while (!(await this.replace(null, reset)));
    } finally {
      if (sql) sql.rebuilds--;
    }
    this.rebuilt = true;
    this.onRebuilt?.();
    try {
      const checkpoint = await this.client.checkpointGet(this.name, { consistency: "linearizable" });
      if (checkpoint) await this.client.checkpointPut(this.name, 0, { epoch: checkpoint.epoch });
    } catch (error) {
      // The rebuild has succeeded, and the instance that starts over corrects the checkpoint.
      if (!(error instanceof CheckpointConflict)) this.warn(`could not reset its checkpoint: ${reasonOf(error)}`);
    }
    this.claim.renewed = {};
    this.wake();
  }
}
