/**
 * The read model for SQLite. Its drivers are synchronous, so the model never lets them wait for a lock: it tries again
 * after a pause instead.
 */

import { now, setImmediate, sleep } from "../clock.js";
import type { StoredEvent } from "../events.js";
import { databaseCode, LostTables, violatedKey } from "./database-errors.js";
import type { ReadModel } from "./read-model.js";
import {
  bare,
  COMMENT,
  createdTables,
  quoted,
  type Reference,
  SqlModel,
  type SqlModelOptions,
  UNFINISHED,
  type Value,
} from "./sql-models.js";

/** A connection of better-sqlite3, libsql or node:sqlite. */
export interface SqliteDatabase {
  readonly inTransaction?: boolean;
  readonly isTransaction?: boolean;
  exec(sql: string): unknown;
  prepare(sql: string): unknown;
}

/** The drivers' own types for a statement have no common form. */
interface SqliteStatement {
  all(...values: Value[]): unknown[];
  run(...values: Value[]): { changes: unknown };
}

const LOCKED_MS = 5; // between attempts to get a lock
const TURN_MS = 10; // after applying events for this long, the model lets the event loop run
const WAL_MARK = "annal_temporary_wal"; // a view, which records that a model has turned on WAL mode, not the application
const SWITCH_MS_MAX = 4000; // readers usually give up after five seconds
const ATTACH = /(?<=^|;)\s*ATTACH\s[^;]*\sAS\s+([^\s;]+)/gi;
const REFERENCES = `
  SELECT t.name || '.' || k.id AS id, '\`' || t.name || '\`' AS child, lower(k."from") AS child_column,
    lower(coalesce(k."to", (SELECT name FROM pragma_table_info(k."table") WHERE pk = k.seq + 1))) AS parent_column,
    k.on_delete IN ('NO ACTION', 'RESTRICT') AS prevents_deletion, t.sql LIKE '%INITIALLY%DEFERRED%' AS is_deferred
  FROM sqlite_master AS t, pragma_foreign_key_list(t.name) AS k
  WHERE t.type = 'table' AND lower(k."table") = ? AND (SELECT * FROM pragma_foreign_keys)`;
// An INTEGER PRIMARY KEY has no index. A column of a type such as STRING stores the names 7 and 007 as one number.
const SHARED_KEYS = `
  WITH t AS (SELECT ? AS name),
  fields AS (SELECT lower(c.name) AS name, type, pk FROM t, pragma_table_info(t.name) AS c),
  keys AS (
    SELECT i.name AS id, CASE upper(c.coll) WHEN 'BINARY' THEN lower(c.name) END AS name
    FROM t, pragma_index_list(t.name) AS i, pragma_index_xinfo(i.name) AS c WHERE i."unique" AND c.key
    UNION ALL SELECT '', name FROM fields WHERE pk AND NOT EXISTS (
      SELECT 1 FROM t, sqlite_master AS m WHERE lower(m.name) = t.name AND m.sql LIKE '%AUTOINCREMENT%'))
  SELECT coalesce(group_concat(name, ', '), id) AS label FROM keys GROUP BY id
  HAVING NOT max(name IS 'stream' OR name IS 'position' AND 'version' IN (SELECT name FROM fields))
  UNION ALL
  SELECT '' FROM fields WHERE name = 'stream'
  AND NOT (type = '' OR type LIKE '%TEXT%' OR type LIKE '%CHAR%' OR type LIKE '%LOB%')`;
const FULL_TEXT = `
  SELECT name, sql,
    EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND instr(lower(sql), lower(t.name))) AS has_trigger
  FROM sqlite_master AS t WHERE sql LIKE 'CREATE VIRTUAL TABLE%USING%fts_%' AND sql NOT LIKE '%fts5vocab%'
  AND sql NOT LIKE '%fts4aux%' AND sql NOT LIKE '%fts3tokenize%'`;
const CONTENT = /\bcontent\s*=\s*['"]?(\w*)/i;

/** The last transaction of each connection, so that models that share one take turns. */
const turns = new WeakMap<SqliteDatabase, Promise<unknown>>();
const isOpen = (database: SqliteDatabase) => database.inTransaction ?? database.isTransaction;
const isLocked = (error: unknown) => databaseCode(error).startsWith("SQLITE_BUSY");
const prepare = (database: SqliteDatabase, sql: string) => database.prepare(sql) as SqliteStatement;

class SqliteModel<Database extends SqliteDatabase, Event> extends SqlModel<Database, Event> {
  private isRunning = false;
  /** Erased data may remain in the write-ahead log, also from an earlier instance. */
  private mustScrub = true;
  private yieldAt = 0;
  /** When to try switching to WAL mode again, for how long, and why the last attempt has failed. */
  private nextSwitch: { at: number; ms: number; error?: unknown } = { at: 0, ms: 250 };

  constructor(
    private readonly database: Database,
    options: SqlModelOptions<Database, Event>,
  ) {
    super(options);
    if (typeof isOpen(database) !== "boolean")
      throw new TypeError("invalid database: expected one of better-sqlite3, libsql, or node:sqlite 22.16 or later");
    database.exec("PRAGMA secure_delete = ON");
  }

  // ---- transactions ----

  transaction(work: (transaction: Database) => Promise<void>): Promise<void> {
    const { database } = this;
    return this.inTurn(async () => {
      await this.whenUnlocked(() => this.begin());
      await work(database);
      await this.whenUnlocked(() => database.exec("COMMIT"));
      if (this.mustScrub) this.scrub();
    });
  }

  private inTurn(work: () => Promise<void>): Promise<void> {
    const { database } = this;
    const result = (turns.get(database) ?? Promise.resolve()).then(async () => {
      const { timeout } = this.pragma("busy_timeout");
      this.pragma("busy_timeout = 0");
      try {
        await work();
      } finally {
        this.rollBack();
        this.pragma(`busy_timeout = ${timeout}`);
      }
    });
    turns.set(
      database,
      result.catch(() => {}),
    );
    return result;
  }

  private pragma(text: string): Record<string, unknown> {
    return Object(prepare(this.database, `PRAGMA ${text}`).all()[0]);
  }

  private rollBack(): void {
    if (isOpen(this.database)) this.database.exec("ROLLBACK");
  }

  private async whenUnlocked(step: () => unknown, limitMs = Infinity): Promise<void> {
    for (const since = now(); ; await sleep(LOCKED_MS)) {
      try {
        await step();
        return;
      } catch (error) {
        if (!isLocked(error) || now() - since > limitMs) throw error;
      }
      this.whileLocked(now() - since);
    }
  }

  private async begin(): Promise<void> {
    if (!this.isSetUp) {
      // This is outside a transaction, where most pragmas would have no effect. The schema may begin its own.
      await this.setUp(this.database).finally(() => this.rollBack());
      this.isSetUp = true;
    }
    if (this.isRunning) await this.useWal();
    this.database.exec("BEGIN IMMEDIATE");
  }

  /** Waits briefly for the active readers. New readers queue up meanwhile, so it pauses after a failure. */
  private async switchToWal(): Promise<void> {
    const [{ database }, begun] = [this, now()];
    if (begun < this.nextSwitch.at) throw this.nextSwitch.error;
    database.exec("BEGIN IMMEDIATE");
    try {
      // Unlike the pragma, the commit of a change keeps its place in the queue between attempts.
      database.exec(`DROP VIEW IF EXISTS ${WAL_MARK}; CREATE VIEW ${WAL_MARK} AS SELECT 1`);
      await this.whenUnlocked(() => database.exec("COMMIT"), this.nextSwitch.ms);
      database.exec("PRAGMA journal_mode = WAL");
    } catch (error) {
      this.rollBack();
      const ms = Math.min(2 * this.nextSwitch.ms, SWITCH_MS_MAX);
      if (isLocked(error)) this.nextSwitch = { at: begun + 3 * (now() - begun), ms, error };
      throw error;
    }
  }

  /** In WAL mode, readers and the model do not wait for each other. */
  private async useWal(): Promise<void> {
    if (this.pragma("journal_mode").journal_mode === "delete" && !/journal_mode/i.test(this.schema))
      await this.switchToWal();
    // A commit then waits for no disk. If a power failure undoes it, the bookmark makes the model apply it again.
    if (!/synchronous/i.test(this.schema) && this.pragma("journal_mode").journal_mode === "wal")
      this.database.exec("PRAGMA synchronous = NORMAL");
  }

  /** Leaves a single file at the end. If other connections prevent that, the main file still gets all rows. */
  override async setRunning(isRunning: boolean): Promise<void> {
    this.isRunning = isRunning;
    if (isRunning) return;
    await this.inTurn(async () => {
      this.scrub();
      if ((await this.columns(this.database, WAL_MARK)).length > 0)
        this.database.exec(`PRAGMA journal_mode = DELETE; PRAGMA synchronous = FULL; DROP VIEW ${WAL_MARK}`);
    }).catch(() => {}); // the application may also have closed the connection
  }

  /** Empties the write-ahead log. If a reader or an unfinished query still uses it, the next transaction tries again. */
  private scrub(): void {
    try {
      this.mustScrub = Boolean(this.pragma("wal_checkpoint(TRUNCATE)").busy);
    } catch (error) {
      if (!databaseCode(error)) throw error; // the transaction has committed regardless
    }
  }

  override async apply(database: Database, event: Event): Promise<void> {
    if (now() > this.yieldAt) {
      await new Promise((resolve) => setImmediate(resolve));
      this.yieldAt = now() + TURN_MS;
    }
    await super.apply(database, event);
    if (isOpen(database)) return;
    // Whatever apply() did after it ended the transaction has committed by itself.
    const mark = `UPDATE ${this.bookmarks} SET value = ? WHERE name = ?`;
    await this.whenUnlocked(() => this.change(database, mark, UNFINISHED, this.name));
    throw new TypeError(`apply() of read model '${this.name}' has ended its transaction`);
  }

  // ---- tables ----

  async change(database: Database, sql: string, ...values: Value[]): Promise<number> {
    return Number(prepare(database, sql).run(...values).changes);
  }

  protected async select<Row>(database: Database, sql: string, ...values: Value[]): Promise<Row[]> {
    return prepare(database, sql).all(...values) as Row[];
  }

  protected create(database: Database): unknown {
    return database.exec(`PRAGMA journal_size_limit = 0; ${this.schema}`);
  }

  protected columns(database: Database, table: string): Promise<{ name: string }[]> {
    return this.select(database, "SELECT lower(name) AS name FROM pragma_table_xinfo(?)", bare(table));
  }

  /** Before it calls the tables lost, looks into the files that `schema` is about to attach. */
  protected override async checkTables(database: Database): Promise<void> {
    const attached: unknown[] = [];
    try {
      await super.checkTables(database);
    } catch (error) {
      if (!(error instanceof LostTables)) throw error;
      for (const [statement, name] of this.schema.replace(COMMENT, " ").matchAll(ATTACH)) {
        database.exec(statement);
        attached.push(name);
      }
      await super.checkTables(database);
    } finally {
      for (const name of attached) database.exec(`DETACH ${name}`);
    }
  }

  protected references(database: Database, table: string): Promise<Reference[]> {
    return this.select(database, REFERENCES, bare(table));
  }

  protected sharedKeys(database: Database, table: string): Promise<{ name: string }[]> {
    // No pragma reports a column's collation, but a UNION uses it.
    const names = `SELECT stream FROM ${table} WHERE 0 UNION SELECT 'a' UNION SELECT 'A' UNION SELECT 'a '`;
    const select = `SELECT label AS name FROM (${SHARED_KEYS}) UNION SELECT '' WHERE (SELECT count(*) FROM (${names})) < 3`;
    return this.select(database, select, bare(table));
  }

  private fullTextIndexes(): Promise<{ name: string; sql: string; has_trigger: unknown }[]> {
    return this.select(this.database, FULL_TEXT);
  }

  protected async blindSpot(_database: Database, table: string): Promise<string | undefined> {
    const index = (await this.fullTextIndexes()).find(({ name }) => bare(name) === bare(table));
    if (!index || CONTENT.exec(index.sql)?.[1] !== "") return undefined;
    const fix = "remove the option content='', or define forget() and reset()";
    return `read model '${this.name}' cannot find the rows of the contentless table ${table}; ${fix}`;
  }

  /** An index with external content needs the rows that it forgets, and must not forget them twice. */
  protected async delete(database: Database, where: string, ...values: Value[]): Promise<void> {
    const external = (await this.fullTextIndexes()).filter(({ sql }) => CONTENT.test(sql));
    const indexOf = (table: string) => external.find(({ name }) => bare(name) === bare(table));
    const tables = this.tables.filter((table) => !indexOf(table)?.has_trigger);
    const queue = [...tables.filter(indexOf), ...tables.filter((table) => !indexOf(table))];
    for (const [turn, table] of queue.entries()) {
      // If no order satisfies the foreign keys, the commit decides.
      if (turn === tables.length ** 2) database.exec("PRAGMA defer_foreign_keys = ON");
      await this.change(database, `DELETE FROM ${table} WHERE ${where}`, ...values).catch((error) => {
        if (violatedKey(error) !== "foreign" || turn >= tables.length ** 2) throw error;
        queue.push(table);
      });
    }
  }

  async countViolations(database: Database): Promise<number> {
    let count = 0;
    for (const table of this.tables)
      count += (await this.select(database, "SELECT 1 FROM pragma_foreign_key_check(?)", bare(table))).length;
    return count;
  }

  /** A full-text index keeps deleted words until it is merged, and ANALYZE copies index entries to sqlite_stat4. */
  override async purge(database: Database): Promise<void> {
    this.mustScrub = true;
    if ((await this.columns(database, "sqlite_stat4")).length > 0) {
      for (const table of [...this.tables, ...createdTables(this.schema)])
        await this.change(database, "DELETE FROM sqlite_stat4 WHERE lower(tbl) = ?", bare(table));
    }
    for (const table of (await this.fullTextIndexes()).map(({ name }) => quoted(name))) {
      // If the index needs an extension that this connection lacks, the model cannot have written it.
      const isUsable = await this.select(database, `SELECT 1 FROM ${table} LIMIT 0`).catch(() => false);
      if (isUsable) database.exec(`INSERT INTO ${table} (${table}) VALUES ('optimize')`);
    }
  }
}

/** Returns a model for readModel() in an SQLite database. Only read models may use this connection. */
export function sqliteModel<Database extends SqliteDatabase, Event = StoredEvent>(
  database: Database,
  options: SqlModelOptions<Database, Event>,
): ReadModel<Database, Event> {
  return new SqliteModel(database, options);
}
