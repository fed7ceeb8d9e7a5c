/** What the read models for SQLite and PostgreSQL share. They need only apply(). The application brings the driver. */

import { formatBookmark, isReset, mayShareStreams, parseBookmark, type Scope } from "./bookmark.js";
import { databaseCode, InvalidTable, LostTables, MissingParent, UnusableTable } from "./database-errors.js";
import type { Life, StoredEvent } from "./events.js";
import { insertsOf } from "./initial-rows.js";
import { refuseUnknown } from "./options.js";
import type { ReadModel } from "./read-model.js";
import { warn } from "./warnings.js";

export interface SqlModelOptions<Transaction, Event = StoredEvent> {
  /** Updates your tables for an event. Unless you define forget(), it receives erased events only if they have data. */
  apply(transaction: Transaction, event: Event): unknown;
  /** Statements that create your tables if they do not exist. They run before the first transaction. */
  schema?: string | undefined;
  /** The tables that apply() changes, in any order. Unless you define forget(), each needs the column `stream`. */
  tables?: readonly string[] | undefined;
  /** By default, the model deletes all rows of the affected streams, and applies their remaining events again. */
  forget?(transaction: Transaction, life: Life): unknown;
  reset?(transaction: Transaction): unknown;
  /** The table of bookmarks, which has one row for each read model. The default is annal_bookmarks. */
  bookmarks?: string | undefined;
}

export type Value = string | number;

export interface EventRow {
  position: unknown;
  version: unknown;
}

/** A column of a foreign key. */
export interface Reference {
  id: unknown;
  child: string;
  child_column: string;
  parent_column: string;
  prevents_deletion: unknown;
  is_deferred: unknown;
}

/** A foreign key between two of a model's tables. */
interface ForeignKey {
  child: string;
  parent: string;
  columns: Reference[];
}

/** The bookmark during a transaction. */
export const UNFINISHED = "unfinished";
const STREAMS_MAX = 500; // in one statement
const ALL_ROWS = "1 = 1";
const QUOTING = "in `tables`, write a name as in SQL, with double quotes if it needs them";
const COMMENT = /--[^\n]*|\/\*.*?\*\//gs;
// A full-text index with external content is left out, because triggers usually maintain it. So is a partition.
const CREATED_TABLE =
  /CREATE\s+(?:\w+\s+)?TABLE\s+IF\s+NOT\s+EXISTS\s+((?:"[^"]*"|[^\s(])+)(?=[\s(])(?!\s+USING\s+fts[^;]*\bcontent\s*=|\s+PARTITION\s+OF\b)/gi;

export const bare = (table: string) => table.replace(/^.*\.|["`[\]]/g, "").toLowerCase();
/** Returns the name for a bookmark, which includes any schema but the default one. */
export const fullName = (table: string) =>
  table
    .replace(/["`[\]]/g, "")
    .toLowerCase()
    .replace(/^(public|main)\./, "");
export const quoted = (name: string) => `"${name.replaceAll('"', '""')}"`;
const placeholders = (values: readonly unknown[]) => values.map(() => "?").join();
export const createdTables = (schema: string) =>
  Array.from(schema.replace(COMMENT, " ").matchAll(CREATED_TABLE), ([, table = ""]) => table);

function join({ child, parent, columns }: ForeignKey, how: string): string {
  const pairs = columns.map((one) => `child.${quoted(one.child_column)} = parent.${quoted(one.parent_column)}`);
  return `${child} AS child ${how} ${parent} AS parent ON ${pairs.join(" AND ")}`;
}

export abstract class SqlModel<Transaction, Event> implements ReadModel<Transaction, Event> {
  readonly hasDefaultForget: boolean;
  readonly hasDefaultReset: boolean;
  /** Whether, by the names of the columns, a truncation affects only the rows of its own events. */
  hasRowPerEvent = false;
  /** Whether one stream's rows can depend on the events of another. */
  hasSharedKey = false;
  foreignKeys: readonly ForeignKey[] = [];
  /** The number of rebuilds in progress. */
  rebuilds = 0;
  /** Whether `schema` has run. */
  isSetUp = false;
  protected name = "";
  private query: Scope["items"] = [];
  protected readonly schema: string;
  readonly tables: readonly string[];
  /** The statements of `schema` that write the tables' initial rows. */
  readonly initialInserts: string[] = [];
  protected readonly bookmarks: string;
  /** Why `schema` could not run. */
  protected schemaProblem = "";
  /** Is called while another connection has locked the database, and throws to end the wait. */
  protected whileLocked: (waitedMs: number) => void = () => {};
  private readonly options: SqlModelOptions<Transaction, Event>;

  constructor(options: SqlModelOptions<Transaction, Event>) {
    refuseUnknown(options, ["apply", "schema", "tables", "forget", "reset", "bookmarks"], "a read model");
    const { apply, schema = "", tables = [], forget, reset, bookmarks = "annal_bookmarks" } = options;
    if (typeof apply !== "function") throw new TypeError("the read model does not implement the method apply");
    if (!(Array.isArray(tables) && tables.length > 0) && !(forget && reset))
      throw new TypeError("a read model must list its tables in the array `tables`, or define forget() and reset()");
    const listed = [...tables, bookmarks].map(bare);
    const table = forget ? undefined : createdTables(schema).find((one) => !listed.includes(bare(one)));
    if (table) {
      throw new TypeError(
        `table ${table} of the read model is not in \`tables\`, so events that are applied again would count twice; ` +
          "list it, define forget(), or create it outside `schema` if apply() never changes it",
      );
    }
    [this.hasDefaultForget, this.hasDefaultReset] = [!forget, !reset];
    [this.schema, this.tables, this.bookmarks, this.options] = [schema, tables, bookmarks, options];
    // Rows that are copied from another table may come from events, which would then count twice.
    for (const [insert, used] of insertsOf(schema))
      if (this.tableNames.some((own) => used.every((one) => fullName(one) === own))) this.initialInserts.push(insert);
  }

  // ---- for each database ----

  abstract transaction(work: (transaction: Transaction) => Promise<void>): Promise<void>;
  /** Runs a statement, whose parameters are question marks. Returns the number of rows that it changes. */
  abstract change(transaction: Transaction, sql: string, ...values: Value[]): Promise<number>;
  protected abstract select<Row>(transaction: Transaction, sql: string, ...values: Value[]): Promise<Row[]>;
  /** Returns each column's name, and whether it is part of the primary key. A missing table has none. */
  protected abstract columns(transaction: Transaction, table: string): Promise<{ name: string; is_key: unknown }[]>;
  /** Returns the columns of all foreign keys that reference the table. */
  protected abstract references(transaction: Transaction, table: string): Promise<Reference[]>;
  /**
   * Returns a row for each constraint on which the rows of two streams can collide. They cannot on a unique key that
   * includes the stream, an event's position, or a generated ID. A column `stream` in which different names can be equal
   * counts as such a constraint.
   */
  protected abstract sharedKeys(transaction: Transaction, table: string): Promise<unknown[]>;
  /** Runs `schema`. */
  protected abstract create(transaction: Transaction): unknown;
  /** Deletes rows from all tables, and checks foreign keys only afterward. */
  protected abstract delete(transaction: Transaction, where: string, ...values: Value[]): Promise<number>;

  /** Checks deferred constraints before the commit. Throws the database's error, or counts the violating rows. */
  abstract countViolations(transaction: Transaction): Promise<number>;

  /** Throws InvalidTable if a DELETE could miss rows without an error. */
  protected async checkSeesAllRows(_transaction: Transaction, _table: string): Promise<void> {}

  protected async isSameTable(_transaction: Transaction, one: string, other: string): Promise<boolean> {
    return bare(one) === bare(other);
  }

  /** Returns whether the table's fullName() can mean another table on another connection. */
  protected async isAmbiguous(_transaction: Transaction, _table: string): Promise<boolean> {
    return false;
  }

  /** Returns the names that the database can store. */
  protected async storable(_transaction: Transaction, streams: string[]): Promise<string[]> {
    return streams;
  }

  /** Removes the copies of deleted rows that the database keeps, as far as it allows. */
  async purge(_transaction: Transaction): Promise<void> {}

  // ---- starting ----

  register(name: string, query: Scope["items"], whileLocked: (waitedMs: number) => void): void {
    if (this.name && this.name !== name)
      throw new TypeError(`this object is already the read model '${this.name}'; create another one for '${name}'`);
    [this.name, this.query, this.whileLocked] = [name, query, whileLocked];
  }

  /** Creates what is missing. A role that finds everything in place needs no right to create anything. */
  protected async setUp(transaction: Transaction): Promise<void> {
    const { bookmarks } = this;
    let missing: string[] = [];
    if (await this.exists(transaction, bookmarks)) {
      if (this.rebuilds === 0 && !isReset(await this.load(transaction)))
        missing = await this.missingTables(transaction);
    } else if (!createdTables(this.schema).map(bare).includes(bare(bookmarks))) {
      const columns = "name text PRIMARY KEY, value text NOT NULL";
      await this.change(transaction, `CREATE TABLE IF NOT EXISTS ${bookmarks} (${columns})`);
    }
    await this.create(transaction);
    for (const table of missing) if (await this.exists(transaction, table)) await this.markNew(transaction, table);
    if ((await this.bookmarkRows(transaction)).length > 0) return;
    const insert = `INSERT INTO ${bookmarks} (name, value) VALUES (?, '') ON CONFLICT DO NOTHING`;
    await this.change(transaction, insert, this.name);
  }

  /** Makes the next transaction repeat the setup if a table or the bookmark's row is missing. */
  async recheckSetUp(transaction: Transaction): Promise<void> {
    for (const table of [...this.tables, this.bookmarks]) this.isSetUp &&= await this.exists(transaction, table);
    this.isSetUp &&= (await this.bookmarkRows(transaction)).length > 0;
  }

  private async exists(transaction: Transaction, table: string): Promise<boolean> {
    return (await this.columns(transaction, table)).length > 0;
  }

  /** `schema` would replace a dropped or renamed table with an empty one, which the bookmark calls up to date. */
  private async missingTables(transaction: Transaction): Promise<string[]> {
    const missing: string[] = [];
    for (const table of this.tables) if (!(await this.exists(transaction, table))) missing.push(table);
    if (missing.length > 0 && missing.length === this.tables.length) {
      throw new LostTables(
        `read model '${this.name}' has a bookmark, but none of its tables exists (${missing.join(", ")}); ` +
          `restore them, or call rebuild("${this.name}")`,
      );
    }
    return missing;
  }

  /** Takes a table that `schema` has just created out of the bookmark's scope. */
  private async markNew(transaction: Transaction, table: string): Promise<void> {
    const old = await this.load(transaction);
    const found = parseBookmark(old);
    if (!found?.scope?.tables)
      warn(`table ${table} of read model '${this.name}' is new, and lacks earlier events until a rebuild`);
    if (!found?.scope) return;
    const listed = found.scope.tables ?? this.tableNames;
    const scope = { ...found.scope, tables: listed.filter((one) => one !== fullName(table)) };
    if (listed.includes(fullName(table))) await this.save(transaction, old, formatBookmark({ ...found, scope }));
  }

  get tableNames(): string[] {
    return [...new Set(this.tables.map(fullName))].sort();
  }

  async hasRows(transaction: Transaction, tables: readonly string[]): Promise<boolean> {
    for (const table of tables)
      if ((await this.select(transaction, `SELECT 1 FROM ${table} LIMIT 1`)).length > 0) return true;
    return false;
  }

  /** Returns each value of the column `stream` that the default reset() deletes, with a table that has it. */
  async streamsToReset(transaction: Transaction): Promise<Map<string | null, string>> {
    const found = new Map<string | null, string>();
    for (const table of this.hasDefaultReset ? this.tables : []) {
      if (!(await this.columns(transaction, table)).some(({ name }) => name === "stream")) continue;
      const select = `SELECT DISTINCT CAST(stream AS text) AS name FROM ${table}`;
      for (const { name } of await this.select<{ name: string | null }>(transaction, select)) found.set(name, table);
    }
    return found;
  }

  /** Learns the tables' keys. Throws InvalidTable if the default forget() or reset() could not work. */
  async inspect(transaction: Transaction): Promise<void> {
    const keys: ForeignKey[] = [];
    let hasRowPerEvent = true;
    this.hasSharedKey = false;
    for (const table of this.hasDefaultForget || this.hasDefaultReset ? this.tables : []) {
      const columns = new Map((await this.columns(transaction, table)).map(({ name, is_key }) => [name, is_key]));
      const subject = `table ${table} of read model '${this.name}'`;
      if (columns.size === 0) throw new UnusableTable(`${subject} must exist${this.schemaProblem || `; ${QUOTING}`}`);
      if (this.hasDefaultForget && !columns.has("stream"))
        throw new UnusableTable(`${subject} must have the column stream, unless you define forget()`);
      hasRowPerEvent &&=
        columns.has("position") && columns.has("version") && Boolean(columns.get("version") || columns.get("position"));
      await this.checkDeletable(transaction, table);
      keys.push(...(await this.keysTo(transaction, table)));
    }
    this.foreignKeys = this.hasDefaultForget ? keys : [];
    this.hasRowPerEvent = hasRowPerEvent && keys.length === 0;
    if (!this.hasDefaultForget) return;
    const refills = await this.findSharedKey(transaction);
    await this.checkDeletions(transaction, refills && this.hasDefaultReset);
  }

  private async findTable(
    transaction: Transaction,
    name: string,
    tables: readonly string[],
  ): Promise<string | undefined> {
    for (const table of tables) if (await this.isSameTable(transaction, name, table)) return table;
    return undefined;
  }

  /** Throws InvalidTable if a deletion could remove rows that only another model can write again. */
  private async checkOtherModels(transaction: Transaction, ofAllRows: boolean): Promise<void> {
    const select = `SELECT name, value FROM ${this.bookmarks} WHERE name <> ?`;
    for (const { name, value } of await this.select<{ name: string; value: string }>(transaction, select, this.name)) {
      const scope = parseBookmark(value)?.scope;
      if (!(scope?.tables && (ofAllRows || mayShareStreams(this.query, scope.items)))) continue;
      for (const table of this.tables) {
        if (!scope.tables.includes(fullName(table)) || (await this.isAmbiguous(transaction, table))) continue;
        throw new InvalidTable(
          `table ${table} of read model '${this.name}' also belongs to read model '${name}', whose rows it would ` +
            `delete; give each model its own tables, or define forget() and reset(); if '${name}' is retired, ` +
            `delete its row in ${this.bookmarks}, and call rebuild("${this.name}")`,
        );
      }
    }
  }

  /**
   * Throws InvalidTable unless a deletion removes all the rows that it names, and none that belong to others. A migration
   * can end that at any time. Each deletion is therefore followed by this check, under its locks.
   */
  private async checkDeletions(transaction: Transaction, ofAllRows = false): Promise<void> {
    await this.checkOtherModels(transaction, ofAllRows);
    const owned = [...this.tables, ...createdTables(this.schema)];
    for (const table of this.tables) {
      await this.checkSeesAllRows(transaction, table);
      for (const { child } of await this.references(transaction, table)) {
        if (await this.findTable(transaction, child, owned)) continue;
        throw new InvalidTable(
          `a foreign key of table ${child} would change its rows whenever read model '${this.name}' applies events ` +
            `again to table ${table}; list ${child} in \`tables\` if apply() writes it, or else drop the foreign key`,
        );
      }
    }
  }

  /** A trigger can write to a table that is already done, so each table may need a pass of its own. */
  private async deleteChecked(transaction: Transaction, where: string, ...values: Value[]): Promise<number> {
    for (let count = 0, pass = 0; ; pass++) {
      count += await this.delete(transaction, where, ...values);
      await this.checkDeletions(transaction, where === ALL_ROWS);
      let kept = "";
      for (const table of this.tables) {
        // With LIMIT 1, PostgreSQL would expect an early match and scan the table instead of its index.
        const select = `SELECT count(*) AS remaining FROM ${table} WHERE ${where}`;
        const [row] = await this.select<{ remaining: unknown }>(transaction, select, ...values);
        if (Number(row?.remaining) > 0) kept = table;
      }
      if (!kept) return count;
      if (pass < this.tables.length) continue;
      throw new InvalidTable(
        `a trigger or rule keeps read model '${this.name}' from deleting rows of table ${kept}; drop it, or define ` +
          "forget() and reset()",
      );
    }
  }

  /** Returns the position and version of the stream's last row in each table that has one. */
  async lastRows(transaction: Transaction, stream: string): Promise<EventRow[]> {
    const rows: EventRow[] = [];
    for (const table of this.tables) {
      const columns = "position AS position, version AS version"; // SQLite would keep the case of their names
      const select = `SELECT ${columns} FROM ${table} WHERE stream = ? ORDER BY version DESC LIMIT 1`;
      rows.push(...(await this.select<EventRow>(transaction, select, stream)));
    }
    return rows;
  }

  /** Returns whether the tables have a shared key now, because a migration can add one at any time. */
  async findSharedKey(transaction: Transaction): Promise<boolean> {
    this.hasSharedKey = false;
    for (const table of this.tables) this.hasSharedKey ||= (await this.sharedKeys(transaction, table)).length > 0;
    // The default reset() makes this check itself.
    if (this.hasSharedKey && !this.hasDefaultReset) await this.checkDeletions(transaction);
    return this.hasSharedKey;
  }

  protected async checkDeletable(transaction: Transaction, table: string): Promise<void> {
    const probe = `DELETE FROM ${table} WHERE 1 = 0${this.hasDefaultForget ? " AND stream IS NULL" : ""}`;
    await this.change(transaction, probe).catch((cause) => {
      // SQLite has no code for a syntax error.
      if (databaseCode(cause) !== "42601" && !String(cause).includes("syntax error")) throw cause;
      throw new InvalidTable(`table ${table} of read model '${this.name}' has an invalid name; ${QUOTING}`, { cause });
    });
  }

  private async keysTo(transaction: Transaction, parent: string): Promise<Iterable<ForeignKey>> {
    const keys = new Map<unknown, ForeignKey>();
    for (const reference of await this.references(transaction, parent)) {
      const child = await this.findTable(transaction, reference.child, this.tables);
      if (child) {
        keys.set(reference.id, { child, parent, columns: [...(keys.get(reference.id)?.columns ?? []), reference] });
      } else if (reference.prevents_deletion) {
        throw new InvalidTable(
          `a foreign key of table ${reference.child} would keep read model '${this.name}' from deleting rows of table ` +
            `${parent}; list ${reference.child} in \`tables\` if apply() writes it, or else drop the foreign key`,
        );
      }
    }
    return keys.values();
  }

  // ---- foreign keys, whose rows must belong to one stream ----

  /** Throws InvalidTable if a row references a row of another stream: of one of `streams`, if there are any. */
  async checkReferences(transaction: Transaction, streams: readonly string[] = []): Promise<void> {
    const where = streams.length > 0 ? ` AND parent.stream IN (${placeholders(streams)})` : "";
    for (const key of this.foreignKeys) {
      if (key.columns.some((one) => one.child_column === "stream" && one.parent_column === "stream")) continue;
      const select = `SELECT 1 FROM ${join(key, "JOIN")} WHERE child.stream <> parent.stream${where} LIMIT 1`;
      if ((await this.select(transaction, select, ...streams)).length === 0) continue;
      throw new InvalidTable(
        `a row of table ${key.child} references a row of table ${key.parent} from another stream, so read model ` +
          `'${this.name}' could not delete that stream; drop the foreign key, or define forget()`,
      );
    }
  }

  async checkDeferredKeys(transaction: Transaction, stream: string): Promise<void> {
    for (const key of this.foreignKeys.filter(({ columns }) => columns[0]?.is_deferred)) {
      const isSet = key.columns.map((one) => `child.${quoted(one.child_column)} IS NOT NULL`).join(" AND ");
      const select = `SELECT 1 FROM ${join(key, "LEFT JOIN")} WHERE child.stream = ? AND parent.stream IS NULL`;
      if ((await this.select(transaction, `${select} AND ${isSet} LIMIT 1`, stream)).length > 0)
        throw new MissingParent(`a row of table ${key.child} references a missing row of table ${key.parent}`);
    }
  }

  // ---- the methods of ReadModel ----

  private bookmarkRows(transaction: Transaction): Promise<{ value: string }[]> {
    return this.select(transaction, `SELECT value FROM ${this.bookmarks} WHERE name = ?`, this.name);
  }

  async load(transaction: Transaction): Promise<string> {
    return (await this.bookmarkRows(transaction))[0]?.value ?? "";
  }

  async save(transaction: Transaction, old: string, bookmark: string): Promise<boolean> {
    const update = `UPDATE ${this.bookmarks} SET value = ? WHERE name = ? AND value = ?`;
    return (await this.change(transaction, update, bookmark, this.name, old)) === 1;
  }

  apply(transaction: Transaction, event: Event): unknown {
    return this.options.apply(transaction, event);
  }

  /** The default deletes the rows of single events, by the columns position, stream and version. */
  async forget(transaction: Transaction, life: Life): Promise<unknown> {
    if (this.options.forget) return this.options.forget(transaction, life);
    if (life.what === "erased")
      return this.deleteChecked(transaction, `position IN (${life.positions?.join() || "NULL"})`);
    if ((await this.storable(transaction, [life.stream])).length === 0) return 0;
    const last = life.what === "truncated" ? life.version - 1 : life.version;
    return this.deleteChecked(transaction, "stream = ? AND version <= ?", life.stream, last);
  }

  /** Each statement names many streams, so that a table without an index is not scanned for each one. */
  async deleteStreams(transaction: Transaction, streams: readonly string[]): Promise<number> {
    let count = 0;
    for (let first = 0; first < streams.length; first += STREAMS_MAX) {
      const some = await this.storable(transaction, streams.slice(first, first + STREAMS_MAX));
      if (some.length === 0) continue;
      await this.checkReferences(transaction, some);
      count += await this.deleteChecked(transaction, `stream IN (${placeholders(some)})`, ...some);
    }
    for (const insert of this.initialInsertsOf(streams)) await this.change(transaction, insert);
    return count;
  }

  initialInsertsOf(streams: readonly string[]): string[] {
    const literals = streams.map((stream) => `'${stream.replaceAll("'", "''")}'`);
    return this.initialInserts.filter((insert) => literals.some((literal) => insert.includes(literal)));
  }

  async reset(transaction: Transaction): Promise<unknown> {
    if (this.options.reset) return this.options.reset(transaction);
    const count = await this.deleteChecked(transaction, ALL_ROWS);
    for (const insert of this.initialInserts) await this.change(transaction, insert);
    return count;
  }
}
