/**
 * Carries out a ready-made read model's plan for deletions, truncations, undeletes and erasures.
 *
 * prepare() reads from the store before the transaction begins, and carryOut() changes the rows inside it.
 */

import type { Client } from "../client.js";
import { now } from "../clock.js";
import { Interrupted } from "../consumers/runner.js";
import type { Life, StoredEvent } from "../events.js";
import { type Query, type QueryItem, queryToWire, withinStream } from "../query.js";
import { REPEAT_MS, warn } from "../warnings.js";
import { databaseCode, InvalidTable, violatedKey } from "./database-errors.js";
import type { ReadModelConsumer } from "./read-model.js";
import { eventsOf, followsGap, hasEvents, isStream, origins, streamsOf } from "./replay.js";
import { atPositions, type Plan, type SqlModel } from "./sql-models.js";

const NO_ACTIVE_TRANSACTION = "25P01";
const STARTS_MAX = 10_000; // streams whose first replayed version a model remembers

export type Notice = { life: Life; position: number };
type Apply = (event: StoredEvent) => Promise<void>;

export interface Removal {
  plan: Plan;
  /** Undefined for a removal ahead of its notification. */
  life?: Life;
  streams: string[];
  /** The events to apply again. */
  events: StoredEvent[];
  /** The positions of erased events that have rows, but no longer match the query. */
  strays?: number[];
  /** After an erasure: `events` reflect all erasures up to this position. */
  asOf?: number;
}

export const isDeletion = ({ what }: Life) => what !== "erased" && what !== "undeleted";
export const hasData = (event: StoredEvent) => !event.erased || event.dataBytes.length > 0;

/** Lasts from one takeover to the next. Removals up to `cleanUntil` precede every event that the model has seen. */
export class Removals {
  /** Removals up to here may include erased events that could no longer be read. */
  private purgeUntil = 0;
  /** The position of each stream's last removal, up to `searchedUntil`. */
  private readonly ahead = new Map<string, number>();
  private searchedUntil = 0;
  /** Each stream's last replay, and the highest `asOf` among them. */
  private readonly replayed = new Map<string, { until: number; asOf: number }>();
  private replayedAsOf = 0;
  /** By stream: the first version that its rows can reflect. */
  private readonly starts = new Map<string, number>();
  private hasWarnedOfRefill = false;

  constructor(
    private readonly owner: ReadModelConsumer,
    private readonly sql: SqlModel<unknown, StoredEvent>,
    private readonly client: Client,
    private readonly query: Query,
    private readonly cleanUntil: number,
  ) {}

  private rows(columns: string, streams?: string[], rest?: string): Promise<string[][]> {
    return this.owner.transaction((transaction) => this.sql.rows(transaction, columns, streams, rest));
  }

  private hasSharedKey(): Promise<boolean> {
    return this.owner.transaction((transaction) => this.sql.hasSharedKey(transaction));
  }

  private origins(at: number[], position: number): ReturnType<typeof origins> {
    const wide = [this.query].flat().map(({ types: _types, tags: _tags, ...where }) => where);
    return origins(this.client, wide, at.filter(Boolean), position);
  }

  /**
   * Returns whether this truncation removes no event that the rows reflect. A replay reads only the events that remain
   * by then, so it also carries out the truncations whose notifications are still waiting.
   */
  isCovered({ life }: Notice): boolean {
    return life.what === "truncated" && life.version <= (this.starts.get(life.stream) ?? -1);
  }

  /** A skipped event gets another chance at its stream's next truncation. */
  noteSkipped(): void {
    this.starts.clear();
  }

  /** Divides deletions into transactions, and leaves out those of streams without rows. */
  async group(notices: Notice[]): Promise<Notice[][]> {
    const { sql } = this;
    if (sql.plan === "refill") return [notices];
    if (sql.plan === "forget") return notices.map((one) => [one]);
    if (notices.every((one) => this.isCovered(one))) return [];
    const streams = notices.map(({ life }) => life.stream);
    const select = async (transaction: unknown) => {
      if (notices.some(({ position }) => position >= this.cleanUntil)) await sql.checkSeesAllRows(transaction);
      return (await sql.rows(transaction, "DISTINCT stream", streams)).flat();
    };
    // After an error, the deletions meet it again under the failure policy.
    const found = new Set(await this.owner.transaction(select).catch(() => streams));
    // The remaining events can write a row that all events together do not.
    for (const { life, position } of sql.plan === "replay" ? notices : [])
      if (life.what === "truncated" && position > this.cleanUntil) found.add(life.stream);
    return notices.flatMap((one) => ((sql.confusesStreams ? found.size : found.has(one.life.stream)) ? [[one]] : []));
  }

  async prepare(life: Life, position: number): Promise<Removal> {
    const { client, query } = this;
    const { plan } = this.sql;
    let streams = await streamsOf(client, query, life, position);
    const strays = plan === "rows" && life.what === "erased" ? await this.strays(life, streams, position) : [];
    const replays = plan !== "refill" && (!isDeletion(life) || (plan === "replay" && life.what === "truncated"));
    const asOf = replays && life.what === "erased" ? client.position : 0;
    if (asOf > 0) streams = this.notYetReplayed(streams, Math.max(...(life.positions ?? [])), position);
    if (plan === "refill" && life.what === "truncated") this.warnOfWideRefill(life.stream);
    const read = replays ? await eventsOf(client, query, streams, position, asOf) : [];
    // A node at `position` has not yet applied a count limit's truncation.
    const events = life.what === "truncated" ? read.filter(({ version }) => version >= life.version) : read;
    return { plan, life, streams, strays, events, asOf };
  }

  /** A large erasure has many notifications. Replaying each stream for each of them would take quadratic time. */
  private notYetReplayed(streams: string[], lastErased: number, position: number): string[] {
    return streams.filter((stream) => {
      const last = this.replayed.get(stream);
      return !last || last.until < lastErased || last.asOf < position;
    });
  }

  noteCommitted({ life, streams, events: [first], asOf = 0 }: Removal, position: number): void {
    if (position >= this.replayedAsOf) this.replayed.clear();
    this.replayedAsOf = Math.max(this.replayedAsOf, asOf);
    for (const stream of streams) this.replayed.set(stream, { until: position, asOf });
    // Another unclaimed instance can replay the stream from an older read without changing the bookmark.
    if (this.owner.isUnclaimed || life?.what !== "truncated" || !first) return;
    if (this.starts.size >= STARTS_MAX) this.starts.clear();
    this.starts.set(life.stream, first.version);
  }

  private warnOfWideRefill(stream: string): void {
    const isWide = (item: QueryItem) =>
      (item.types ?? item.tags) && !(item.streams ?? item.categories ?? item.streamPrefix);
    if (this.hasWarnedOfRefill || ![this.query].flat().some(isWide)) return;
    this.hasWarnedOfRefill = true;
    const fix = "if that stream does not concern the model, add categories to its query";
    warn(`read model '${this.owner.name}' refills its tables because '${stream}' was truncated; ${fix}`);
  }

  private async strays({ positions = [] }: Life, streams: string[], position: number): Promise<number[]> {
    const rows = await this.rows("position, stream", undefined, `AND ${atPositions(positions)}`);
    const replayed = new Set(streams);
    const names = new Map(rows.flatMap(([at, one = ""]) => (replayed.has(one) ? [] : [[Number(at), one] as const])));
    const found = await this.origins([...names.keys()], position);
    const strays = [...names].filter(([at, one]) => found.get(at)?.stream === one || !withinStream(this.query, one)[0]);
    return strays.map(([at]) => at);
  }

  /**
   * A model that lags never receives removed events, so a valid event can violate a key before the notification
   * arrives. Returns the removals that are still to come, followed by the event.
   */
  async lookAhead(event: StoredEvent, error: unknown): Promise<Removal | undefined> {
    const { client, query, ahead } = this;
    const [{ io }, head] = [client.appender.requests, await client.head()];
    let at = Math.max(this.searchedUntil, this.cleanUntil, event.position - 1);
    const subscription = io.follow({ query: queryToWire(query), life: true }, at);
    this.owner.onStop = () => io.cancel(subscription);
    try {
      while (at < head) {
        this.owner.checkStop();
        const batch = await io.next(subscription);
        if (!batch) throw new Interrupted();
        at = batch.position;
        if (this.sql.plan === "rows" && batch.life?.what === "truncated") continue; // it must not cause a replay
        if (batch.life) for (const stream of await streamsOf(client, query, batch.life, at)) ahead.set(stream, at);
      }
    } finally {
      io.unfollow(subscription);
    }
    this.searchedUntil = at;
    for (const [stream, last] of ahead) if (last < event.position) ahead.delete(stream);
    // A migration may have added a key since the start.
    const spansStreams =
      this.sql.plan === "refill" || violatedKey(error) === "foreign" || (ahead.size > 0 && (await this.hasSharedKey()));
    const streams = [...ahead.keys()].filter((one) => spansStreams || one === event.stream);
    if (streams.length === 0) return undefined;
    if (this.sql.plan === "refill") return { plan: "refill", streams, events: [] };
    const earlier = (await eventsOf(client, query, streams, at)).filter((one) => one.position < event.position);
    return { plan: "replay", streams, events: [...earlier, event] };
  }

  /** Returns the position that the model has reached. */
  async carryOut(transaction: unknown, removal: Removal, position: number, apply: Apply): Promise<number> {
    const [{ sql }, { plan, life, streams, events, strays = [] }] = [this, removal];
    for (const stream of streams) this.starts.delete(stream);
    if (plan === "refill" && streams.length > 0) return this.refill(transaction, apply);
    if (plan === "rows" && life && isDeletion(life)) {
      await sql.forget(transaction, life);
    } else if (streams.length > 0) {
      const own = new Set([...events.map((event) => event.position), ...(life?.positions ?? [])]);
      const [columns, rest] = plan === "rows" ? ["position", "AND version IS NOT NULL"] : ["DISTINCT 0", ""];
      const rows = await sql.rows(transaction, columns, streams, rest);
      if (rest && life?.what === "erased" && (await sql.rows(transaction, "0", streams, "AND version IS NULL"))[0]) {
        throw new InvalidTable(
          `read model '${this.owner.name}' has rows without a version, which can hold erased data; delete them and ` +
            'define forget(), or, if a rebuild would lose nothing, set onRemoval to "refill" and rebuild',
        );
      }
      if (rows.some(([at]) => !own.has(Number(at)))) await sql.checkUnshared(transaction);
      if (rows.length > 0 && events.some(hasData)) await sql.checkCascades(transaction, streams);
      if (rows.length > 0) await sql.deleteStreams(transaction, streams, rest);
      else if (events.length > 0 || position > this.cleanUntil) await sql.checkSeesAllRows(transaction);
    }
    if (strays.length > 0) await sql.deleteChecked(transaction, atPositions(strays));
    await this.purge(transaction, life, position);
    for (const event of events) await apply(event);
    return position;
  }

  /** Removes the database's copies of deleted rows, if they can hold erased data. */
  async purge(transaction: unknown, life: Life | undefined, position: number): Promise<void> {
    const isNews = !life || (life.what === "erased" && position > this.cleanUntil);
    if (isNews && this.sql.plan !== "forget") this.purgeUntil = this.client.position;
    if (isNews || position <= this.purgeUntil) await this.sql.purge(transaction);
  }

  /** Empties the tables, and applies all events up to the store's last, which covers every waiting notification. */
  private async refill(transaction: unknown, apply: Apply): Promise<number> {
    const { client, owner, sql } = this;
    const [head, before] = [await client.head(), await sql.streamsToReset(transaction)];
    let reportAt = now() + REPEAT_MS;
    await sql.reset(transaction);
    for await (const event of client.read(this.query, { to: head, consistency: head })) {
      owner.checkStop();
      await apply(event);
      if (now() < reportAt) continue;
      reportAt = now() + REPEAT_MS;
      warn(`read model '${owner.name}' is refilling its tables: at position ${event.position} of ${head}`);
    }
    const after = await sql.streamsToReset(transaction);
    for (const [stream, table] of before) {
      if (after.has(stream) || (await isStream(client, stream))) continue;
      throw new InvalidTable(
        `table ${table} of read model '${owner.name}' has rows of the unknown stream ${JSON.stringify(stream)}, which ` +
          "a refill would lose; insert them in `schema`, or define reset() to keep them",
      );
    }
    await sql.purge(transaction);
    return head;
  }

  /** Returns an `apply` that leaves out an event whose rows would reference those of a removed event. */
  withoutOrphans(transaction: unknown, apply: Apply): Apply {
    if (this.sql.foreignKeys.length === 0) return apply;
    const withGaps = new Set<string>();
    // If apply() has ended the transaction, the bookmark must get the chance to show that.
    const savepoint = (verb: string) =>
      this.sql.change(transaction, `${verb} annal_event`).catch((error) => {
        if (databaseCode(error) !== NO_ACTIVE_TRANSACTION) throw error;
      });
    return async (event) => {
      await savepoint("SAVEPOINT");
      await apply(event).catch(async (error) => {
        if (violatedKey(error) !== "foreign") throw error;
        await savepoint("ROLLBACK TO");
        if (!withGaps.has(event.stream) && !(await followsGap(this.client, event))) throw error;
        withGaps.add(event.stream);
      });
      await savepoint("RELEASE");
    };
  }

  /** Looks for rows that events may have written before the bookmark was lost. */
  async checkFirstStart(): Promise<void> {
    const { client, owner, sql } = this;
    const streams = await owner.transaction((transaction) => sql.streamsToReset(transaction));
    const head = streams.size > 0 ? await client.head() : 0;
    for (const [stream, table] of streams) {
      owner.checkStop();
      if (!(stream && (await hasEvents(client, this.query, stream, head)))) continue;
      const problem = `read model '${owner.name}' has no bookmark, but table ${table} has rows of its stream '${stream}'`;
      const events = sql.plan === "rows" ? await eventsOf(client, this.query, [stream], head) : [];
      const own = new Set(events.map(({ position }) => `${position}`));
      await owner.transaction(async (transaction) => {
        if (!(await sql.save(transaction, "", "")) && (await sql.load(transaction))) throw new Interrupted(); // by a successor
        // If models share the table, the positions tell whose rows these are.
        if (own.size > 0 && (await sql.otherModels(transaction)).length > 0) {
          if (own.isDisjointFrom(new Set((await sql.rows(transaction, "position", [stream])).flat()))) return;
        }
        // Start again from the initial rows, unless there are others.
        if (sql.plan !== "forget" && sql.initialInsertsOf([stream]).length > 0) {
          const before = await sql.rows(transaction, "count(*)", [stream]);
          await sql.checkCascades(transaction, [stream]);
          await sql.deleteStreams(transaction, [stream]);
          if (before.join() === (await sql.rows(transaction, "count(*)", [stream])).join()) return;
        }
        const fix = `call rebuild("${owner.name}"), or define reset() if other models or programs write these rows`;
        throw new InvalidTable(`${problem}, so events would count twice; ${fix}`);
      });
    }
  }
}
