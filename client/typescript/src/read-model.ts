/**
 * A read model: a consumer that keeps its position in the application's database, in the same transaction as its data.
 *
 * The position is part of the bookmark, "CLUSTER_ID:EPOCH:POSITION", and every transaction starts by replacing the
 * bookmark with a compare-and-set. An instance that acquires the claim writes its own epoch, so the transactions of a
 * stalled predecessor fail. The checkpoint in annal is only a copy of the position, for monitoring and checkpointWait().
 */

import { AsyncLocalStorage } from "node:async_hooks";
import type { Client } from "./client.js";
import { Consumer, type ConsumerOptions, Fatal } from "./consumer.js";
import { CheckpointConflict, OtherStore } from "./errors.js";
import type { Batch, Life, StoredEvent } from "./events.js";
import { type Query, withinStream } from "./query.js";
import { Interrupted } from "./runner.js";
import { reasonOf } from "./warnings.js";

const TRANSACTION_MS = 1000; // a batch is committed early after this time, so that slow ones keep their progress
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

type Apply = (event: StoredEvent) => Promise<void>;

/** Rolls back a transaction whose compare-and-set has failed. */
class BookmarkChanged extends Error {}

export class ReadModelConsumer extends Consumer {
  protected readonly life = true;
  protected override readonly followsCheckpoint = false;
  private bookmark = "";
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
  }

  // ---- the application's database ----

  /** Runs `work` in a transaction, after all earlier ones have ended. */
  private transaction<Result>(work: (transaction: unknown) => Promise<Result>): Promise<Result> {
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

  private async load(transaction: unknown): Promise<string> {
    const bookmark = await this.model.load(transaction);
    if (typeof bookmark === "string") return bookmark;
    throw new TypeError(
      `load() of read model '${this.name}' returned ${bookmark}: expected a string; initialize the bookmark to ""`,
    );
  }

  /**
   * Replaces the bookmark `old`, or else the current one, and runs `work`, in one transaction. Returns false if the
   * bookmark has changed.
   */
  private async replace(
    old: string | null,
    bookmark: string,
    work: (transaction: unknown) => unknown,
  ): Promise<boolean> {
    try {
      await this.transaction(async (transaction) => {
        old ??= await this.load(transaction);
        if (!(await this.model.save(transaction, old, bookmark))) throw new BookmarkChanged();
        await work(transaction);
      });
      return true;
    } catch (error) {
      if (!(error instanceof BookmarkChanged)) throw error;
    }
    if ((await this.transaction((transaction) => this.load(transaction))) !== old) return false;
    // Some databases count only the rows whose value has changed.
    if (old === bookmark) return this.transaction(async (transaction) => work(transaction)).then(() => true);
    throw new TypeError(
      `save() of read model '${this.name}' returned false for the current bookmark; check that the bookmark row exists`,
    );
  }

  /**
   * Runs `work`, and moves the bookmark to `position`, or to an earlier position that `work` returns. Starts over if
   * someone else has changed the bookmark.
   */
  private async commit(position: number, work: (transaction: unknown) => unknown): Promise<void> {
    const at = (place: number) => `${this.store || this.requests.machine.store}:${this.epoch}:${place}`;
    let reached = position;
    let hasFailed = false;
    const isReplaced = await this.replace(this.bookmark, at(position), async (transaction) => {
      hasFailed = true;
      reached = ((await work(transaction)) as number | undefined) ?? position;
      if (reached < position && !(await this.model.save(transaction, at(position), at(reached)))) {
        throw new BookmarkChanged();
      }
      hasFailed = false;
    }).catch(async (error) => {
      if (hasFailed) await this.checkRolledBack(at(position));
      throw error;
    });
    if (!isReplaced) {
      const found = await this.transaction((transaction) => this.load(transaction)).catch(() => undefined);
      // An empty bookmark is the result of a rebuild, which needs no warning.
      if (found !== "") this.warn("starts over, because its bookmark is not the one that it last saved");
      this.startOver();
    }
    [this.bookmark, this.done] = [at(reached), reached];
  }

  /** Stops if a failed transaction was committed, because its bookmark then covers events that were not applied. */
  private async checkRolledBack(bookmark: string): Promise<void> {
    const found = await this.transaction((transaction) => this.load(transaction)).catch(() => this.bookmark);
    if (found !== bookmark || found === this.bookmark) return;
    const fix = `make it roll back, and then call rebuild("${this.name}")`;
    this.giveUp(new TypeError(`transaction() of read model '${this.name}' committed after an error; ${fix}`));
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
        await this.failed(error, undefined, attempt);
      }
    }
  }

  // ---- following ----

  protected async open(): Promise<number> {
    this.rebuilt = false;
    this.bookmark = await this.withPolicy(() => this.transaction((transaction) => this.load(transaction)));
    const parts = /^(?:([0-9a-f]*):(\d+):(\d+))?$/.exec(this.bookmark);
    const [, store = "", epoch = "0", position = "0"] = parts ?? [];
    const fix = `call rebuild("${this.name}")`;
    if (!parts)
      this.giveUp(new TypeError(`read model '${this.name}' has the invalid bookmark '${this.bookmark}'; ${fix}`));
    this.store ||= store;
    if (store && store !== this.store) {
      this.giveUp(
        new OtherStore(`the store was restored or recreated since read model '${this.name}' was built: ${fix}`),
      );
    }
    if (Number(epoch) > this.epoch && this.claim.epoch > 0) {
      await this.claim.release(); // another instance has taken over meanwhile
      this.startOver();
    }
    await this.withPolicy(() => this.commit(Number(position), () => {}));
    if (this.done !== this.stored) await this.persist(() => this.putCheckpoint());
    return this.done;
  }

  private giveUp(cause: Error): never {
    this.warn(`is stopping: ${reasonOf(cause)}`);
    throw new Fatal("", { cause });
  }

  protected async take({ events, life, position }: Batch): Promise<void> {
    if (life) return this.takeLife(life, position);
    const rest = () => events.filter((event) => event.position > this.done);
    while (rest().length > 1 && (await this.applyTogether(rest(), position))) {
      if (position === this.done) return;
      await this.storeProgress();
      await this.checkIn();
    }
    // After a failure, one transaction per event isolates it and reports it.
    for (const event of rest()) {
      await this.checkIn();
      await this.advance(event === events.at(-1) ? position : event.position, (_, apply) => apply(event));
      if (this.isCheckpointDue()) await this.storeProgress();
    }
    if (position > this.done) await this.advance(position, () => {});
  }

  /** Applies the events, or as many as time permits, in one transaction. Returns false if it has failed. */
  private async applyTogether(events: readonly StoredEvent[], position: number): Promise<boolean> {
    const { io } = this.requests;
    try {
      await this.commit(position, async (transaction) => {
        const until = io.now() + TRANSACTION_MS;
        for (const event of events) {
          await this.model.apply(transaction, event);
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

  private async takeLife(life: Life, position: number): Promise<void> {
    const query = life.what === "undeleted" ? withinStream(this.query, life.stream) : [];
    const restored = query.length > 0 ? await this.readRange(query, 0, position) : [];
    await this.advance(position, async (transaction, apply) => {
      await this.model.forget(transaction, life);
      for (const event of restored) await apply(event);
    });
  }

  /** Commits `work` under the failure policy. A skipped event is left out when the transaction is repeated. */
  private async advance(position: number, work: (transaction: unknown, apply: Apply) => unknown): Promise<void> {
    const skipped = new Set<StoredEvent | undefined>();
    for (let attempt = 1; ; attempt++) {
      let current: StoredEvent | undefined;
      try {
        return await this.commit(position, (transaction) =>
          work(transaction, async (event) => {
            if (skipped.has(event)) return;
            current = event;
            await this.model.apply(transaction, event);
            current = undefined;
          }),
        );
      } catch (error) {
        if ((await this.failed(error, current, attempt)) === "retry") continue;
        skipped.add(current);
        attempt = 0;
      }
    }
  }

  /** Also starts over if the bookmark has changed, which is how an idle instance notices a rebuild. */
  protected override async verify(position: number | undefined): Promise<void> {
    // If the database is down, the next transaction reports it.
    const bookmark = await this.transaction((transaction) => this.load(transaction)).catch(() => this.bookmark);
    if (bookmark !== this.bookmark) this.startOver();
    await super.verify(position);
  }

  protected resolve(conflict: CheckpointConflict, wanted: number): boolean {
    if (conflict.position !== wanted) this.startOver();
    this.stored = wanted; // an earlier attempt has succeeded
    return false;
  }

  protected override moved(position: number): never {
    return position === 0 ? this.startOver() : super.moved(position); // a rebuild sets the checkpoint to 0
  }

  async rebuild(): Promise<void> {
    if (this.activeTransaction && this.caller.getStore() === this.activeTransaction) {
      throw new TypeError(`rebuild("${this.name}") cannot be called from a method of that read model`);
    }
    while (!(await this.replace(null, "", (transaction) => this.model.reset(transaction))));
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
