/** What the read models for SQLite and PostgreSQL share. They need only apply(). The application brings the driver. */

import { shareClasses } from "../copies.js";
import type { Life, StoredEvent } from "../events.js";
import { refuseUnknown } from "../options.js";
import { warn } from "../warnings.js";
import { isReset, mayShareStreams, parseBookmark, type Scope } from "./bookmark.js";
import { databaseCode, InvalidTable, LostTables, MissingParent, UnusableTable } from "./database-errors.js";
import { insertsOf } from "./initial-rows.js";
import type { ReadModel } from "./read-model.js";

export interface SqlModelOptions<Transaction, Event = StoredEvent> {
  /** Updates your tables for an event. Unless you define forget(), it receives erased events only if they have data. */
  apply(transaction: Transaction, event: Event): unknown;
  /** Statements that create your tables if they do not exist. They run before the first transaction. */
  schema?: string | undefined;
  /** The tables that apply() changes, in any order. Unless you define forget(), each needs the column `stream`. */
  tables?: readonly string[] | undefined;
  /**
   * What a deletion, truncation or erasure does: "rows" deletes the rows of its events, "replay" writes its stream's
   * rows again, and "refill" writes all rows again. It is required unless you define forget().
   */
  onRemoval?: "rows" | "replay" | "refill" | undefined;
  /** Removes data in your own way, instead of `onRemoval`. */
  forget?(transaction: Transaction, life: Life): unknown;
  reset?(transaction: Transaction): unknown;
  /** The table of bookmarks, which has one row for each read model. The default is annal_bookmarks. */
  bookmarks?: string | undefined;
}

export type Value = string | number;
export type Plan = "rows" | "replay" | "refill" | "forget";

/** A column of a foreign key. */
export interface Reference {
  id: unknown;
  child: string;
  child_column: string;
  parent_column: string;
  prevents_deletion: unknown;
  is_deferred: unknown;
}

interface ForeignKey extends Reference {
  parent: string;
  columns: [child: string, parent: string][];
  /** Whether the child is one of the model's tables. */
  isListed: boolean;
}

/** The bookmark during a transaction. */
export const UNFINISHED = "unfinished";
const STREAMS_MAX = 500; // in one statement
const ALL_ROWS = "1 = 1";
const CHOOSING =
  'set onRemoval to "refill" to write all rows again, or define forget() if they hold what a rebuild would lose; ' +
  "docs/guides/read-models.md says when a faster plan is safe";
const QUOTING = "in `tables`, write a name as in SQL, with double quotes if it needs them";
export const COMMENT = /--[^\n]*|\/\*.*?\*\//gs;
// A full-text index with external content is left out, because triggers usually maintain it. So is a partition.
const CREATED_TABLE =
  /CREATE\s+(?:\w+\s+)?TABLE\s+IF\s+NOT\s+EXISTS\s+((?:"[^"]*"|[^\s(])+)(?=[\s(])(?!\s+USING\s+fts[^;]*\bcontent\s*=|\s+PARTITION\s+OF\b)/gi;

// Databases fold only ASCII letters.
export const bare = (table: string) =>
  table.replace(/^.*\.|["`[\]]/g, "").replace(/[A-Z]/g, (one) => one.toLowerCase());
/** Returns the name for a bookmark, which includes any schema but the default one. */
export const fullName = (table: string) =>
  table
    .replace(/["`[\]]/g, "")
    .toLowerCase()
    .replace(/^(public|main)\./, "");
export const quoted = (name: string) => `"${name.replaceAll('"', '""')}"`;
export const atPositions = (positions: readonly number[]) => `position IN (${positions.join() || "NULL"})`;
export const createdTables = (schema: string) =>
  Array.from(schema.replace(COMMENT, " ").matchAll(CREATED_TABLE), ([, table = ""]) => table);

export abstract class SqlModel<Transaction, Event> implements ReadModel<Transaction, Event> {
  /** The plan for removals. */
  readonly plan: Plan;
  /** Whether different names can be equal in the column `stream`. */
  confusesStreams = false;
  /** Those between the model's tables. */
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
  private readonly warnings = new Set<string>();

  constructor(readonly options: SqlModelOptions<Transaction, Event>) {
    refuseUnknown(options, ["apply", "schema", "tables", "onRemoval", "forget", "reset", "bookmarks"], "a read model");
    const { apply, schema = "", tables = [], onRemoval, forget, reset, bookmarks = "annal_bookmarks" } = options;
    if (typeof apply !== "function") throw new TypeError("the read model does not implement the method apply");
    if (!(Array.isArray(tables) && tables.length > 0) && !(forget && reset))
      throw new TypeError("a read model must list its tables in the array `tables`, or define forget() and reset()");
    if (![undefined, "rows", "replay", "refill"].includes(onRemoval))
      throw new TypeError(`invalid onRemoval '${onRemoval}': expected "rows", "replay" or "refill"`);
    if (!(onRemoval || forget))
      throw new TypeError(`a read model must say what a deletion or erasure does to its rows: ${CHOOSING}`);
    if (onRemoval && forget) throw new TypeError("the read model has both onRemoval and forget(); remove one of them");
    const listed = [...tables, bookmarks].map(bare);
    const table = forget ? undefined : createdTables(schema).find((one) => !listed.includes(bare(one)));
    if (table) {
      throw new TypeError(
        `table ${table} of the read model is not in \`tables\`, so events that are applied again would count twice; ` +
          "list it, define forget(), or create it outside `schema` if apply() never changes it",
      );
    }
    [this.schema, this.tables, this.bookmarks, this.plan] = [schema, tables, bookmarks, onRemoval ?? "forget"];
    // Rows that are copied from another table may come from events, which would then count twice.
    for (const [insert, used] of insertsOf(schema))
      if (this.tableNames.some((own) => used.every((one) => fullName(one) === own))) this.initialInserts.push(insert);
  }

  // ---- for each database ----

  abstract transaction(work: (transaction: Transaction) => Promise<void>): Promise<void>;
  /** Runs a statement, whose parameters are question marks. Returns the number of rows that it changes. */
  abstract change(transaction: Transaction, sql: string, ...values: Value[]): Promise<number>;
  protected abstract select<Row>(transaction: Transaction, sql: string, ...values: Value[]): Promise<Row[]>;
  /** Returns each column's name. A missing table has none. */
  protected abstract columns(transaction: Transaction, table: string): Promise<{ name: string }[]>;
  /** Returns the columns of all foreign keys that reference the table. */
  protected abstract references(transaction: Transaction, table: string): Promise<Reference[]>;
  /**
   * Names each constraint on which the rows of two streams can collide, and adds an empty name if different names can
   * be equal in the column `stream`.
   */
  protected abstract sharedKeys(transaction: Transaction, table: string): Promise<{ name: string }[]>;
  /** Runs `schema`. */
  protected abstract create(transaction: Transaction): unknown;
  /** Deletes rows from all tables, in an order that their foreign keys allow. */
  protected abstract delete(transaction: Transaction, where: string, ...values: Value[]): Promise<void>;
  /** Checks deferred constraints before the commit. Throws the database's error, or counts the violating rows. */
  abstract countViolations(transaction: Transaction): Promise<number>;
  /** Describes why a statement could miss rows of the table without an error. */
  protected abstract blindSpot(transaction: Transaction, table: string): Promise<string | undefined>;

  /** Is called when the model starts and stops. */
  async setRunning(_isRunning: boolean): Promise<void> {}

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
    if (this.rebuilds === 0) await this.checkTables(transaction);
    await this.create(transaction);
    if (!(await this.exists(transaction, bookmarks))) {
      const columns = "name text PRIMARY KEY, value text NOT NULL";
      await this.change(transaction, `CREATE TABLE IF NOT EXISTS ${bookmarks} (${columns})`);
    }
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
  protected async checkTables(transaction: Transaction): Promise<void> {
    const bookmark = (await this.exists(transaction, this.bookmarks)) ? await this.load(transaction) : "";
    const known = parseBookmark(bookmark)?.scope?.tables;
    for (const table of isReset(bookmark) ? [] : this.tables) {
      if (known?.includes(fullName(table)) === false || (await this.exists(transaction, table))) continue;
      throw new LostTables(
        `read model '${this.name}' has a bookmark, but its table ${table} does not exist; ` +
          `restore the table, or call rebuild("${this.name}")`,
      );
    }
  }

  warn(problem: string | undefined): void {
    if (!problem || this.warnings.has(problem)) return;
    this.warnings.add(problem);
    warn(problem);
  }

  /** The tables that the model keeps up to date: those that it lists, or else those that its schema creates. */
  get scopeTables(): string[] | undefined {
    const names =
      this.tables.length > 0 ? this.tableNames : [...new Set(createdTables(this.schema).map(fullName))].sort();
    return names.length > 0 ? names : undefined;
  }

  get tableNames(): string[] {
    return [...new Set(this.tables.map(fullName))].sort();
  }

  /** Returns each value of the column `stream` that the default reset() deletes, with a table that has it. */
  async streamsToReset(transaction: Transaction): Promise<Map<string | null, string>> {
    const found = new Map<string | null, string>();
    for (const table of this.options.reset ? [] : this.tables) {
      if (!(await this.columns(transaction, table)).some(({ name }) => name === "stream")) continue;
      const select = `SELECT DISTINCT CAST(stream AS text) AS name FROM ${table}`;
      for (const { name } of await this.select<{ name: string | null }>(transaction, select)) found.set(name, table);
    }
    return found;
  }

  /** Checks that the tables suit the plan for removals, and warns of whatever can stop a removal. */
  async inspect(transaction: Transaction): Promise<void> {
    const { forget, onRemoval } = this.options;
    if (forget) return;
    for (const table of this.tables) {
      const columns = new Set((await this.columns(transaction, table)).map(({ name }) => name));
      const subject = `table ${table} of read model '${this.name}'`;
      if (columns.size === 0) throw new UnusableTable(`${subject} must exist${this.schemaProblem || `; ${QUOTING}`}`);
      if (!columns.has("stream"))
        throw new UnusableTable(`${subject} must have the column stream, unless you define forget()`);
      if (onRemoval === "rows" && !(columns.has("position") && columns.has("version")))
        throw new UnusableTable(`${subject} must have the integer columns position and version for the plan "rows"`);
      await this.select(transaction, `SELECT stream FROM ${table} LIMIT 0`).catch((cause) => {
        // SQLite has no code for a syntax error.
        if (databaseCode(cause) !== "42601" && !String(cause).includes("syntax error")) throw cause;
        throw new InvalidTable(`${subject} has an invalid name; ${QUOTING}`, { cause });
      });
      this.warn(await this.blindSpot(transaction, table));
    }
    await this.hasSharedKey(transaction);
    const keys = await this.keys(transaction);
    this.foreignKeys = keys.filter((key) => key.isListed);
    for (const key of keys) if (!(key.prevents_deletion || key.isListed)) this.warn(this.describeCascade(key));
    for (const problem of await this.otherModels(transaction, this.plan === "refill")) this.warn(problem);
  }

  /** Returns whether a key lets one stream's rows depend on the events of another. Updates `confusesStreams`. */
  async hasSharedKey(transaction: Transaction): Promise<boolean> {
    const keys = [];
    for (const table of this.tables) keys.push(...(await this.sharedKeys(transaction, table)));
    this.confusesStreams = keys.some(({ name }) => !name);
    return keys.length > 0;
  }

  // ---- checks against a silent loss ----

  private async keys(transaction: Transaction): Promise<ForeignKey[]> {
    const keys = new Map<string, ForeignKey>();
    for (const parent of this.tables) {
      for (const one of await this.references(transaction, parent)) {
        const key = keys.getOrInsert(`${one.id} ${parent}`, { ...one, parent, columns: [], isListed: false });
        key.columns.push([quoted(one.child_column), quoted(one.parent_column)]);
        for (const table of [...this.tables, ...createdTables(this.schema)])
          key.isListed ||= await this.isSameTable(transaction, one.child, table);
      }
    }
    return [...keys.values()];
  }

  private describeCascade({ child, parent }: ForeignKey): string {
    return (
      `a foreign key of table ${child.replaceAll("`", "")} would change its rows if read model '${this.name}' wrote ` +
      `rows of table ${parent} again; drop the foreign key, or define forget() and reset()`
    );
  }

  /** Describes each model whose rows a deletion could remove. */
  async otherModels(transaction: Transaction, ofAllRows = false): Promise<string[]> {
    const found: string[] = [];
    const select = `SELECT name, value FROM ${this.bookmarks} WHERE name <> ?`;
    for (const { name, value } of await this.select<{ name: string; value: string }>(transaction, select, this.name)) {
      const scope = parseBookmark(value)?.scope;
      if (!(scope?.tables && (ofAllRows || mayShareStreams(this.query, scope.items)))) continue;
      for (const table of this.tables) {
        if (!scope.tables.includes(fullName(table)) || (await this.isAmbiguous(transaction, table))) continue;
        const problem =
          `table ${table} of read model '${this.name}' also belongs to read model '${name}', whose rows it cannot ` +
          `write again; give each model its own tables, or define forget() and reset(); if '${name}' is retired, ` +
          `delete its row in ${this.bookmarks}, and call rebuild("${this.name}")`;
        found.push(problem);
      }
    }
    return found;
  }

  async checkUnshared(transaction: Transaction, ofAllRows = false): Promise<void> {
    for (const problem of await this.otherModels(transaction, ofAllRows)) throw new InvalidTable(problem);
  }

  async checkSeesAllRows(transaction: Transaction): Promise<void> {
    for (const table of this.tables) {
      const problem = await this.blindSpot(transaction, table);
      if (problem) throw new InvalidTable(problem);
    }
  }

  /** Throws InvalidTable if writing the rows of these streams, or all rows, again would change other rows. */
  async checkCascades(transaction: Transaction, streams?: string[]): Promise<void> {
    const own = new Set(streams);
    for (const key of await this.keys(transaction)) {
      if (key.prevents_deletion || (key.isListed && !streams)) continue;
      const [ours, theirs] = [0, 1].map((side) => key.columns.map((pair) => pair[side]).join());
      const select = `SELECT DISTINCT ${key.isListed ? "CAST(stream AS text)" : "NULL"} AS name FROM ${key.child}`;
      for (const [where, ...values] of await this.chunks(transaction, streams)) {
        const children = `${select} WHERE (${ours}) IN (SELECT ${theirs} FROM ${key.parent} WHERE ${where})`;
        const rows = await this.select<{ name: string }>(transaction, children, ...values);
        if (rows.some(({ name }) => !own.has(name)) || (await this.blindSpot(transaction, key.child)))
          throw new InvalidTable(this.describeCascade(key));
      }
    }
  }

  async checkDeferredKeys(transaction: Transaction, stream: string): Promise<void> {
    for (const { child, parent, columns } of this.foreignKeys.filter((key) => key.is_deferred)) {
      const isSet = columns.map(([ours]) => `child.${ours} IS NOT NULL`).join(" AND ");
      const on = columns.map(([ours, theirs]) => `child.${ours} = ${theirs}`).join(" AND ");
      const where = `stream = ? AND ${isSet} AND NOT EXISTS (SELECT 1 FROM ${parent} WHERE ${on})`;
      if ((await this.select(transaction, `SELECT 1 FROM ${child} AS child WHERE ${where}`, stream)).length > 0)
        throw new MissingParent(`a row of table ${child} references a missing row of table ${parent}`);
    }
  }

  // ---- rows ----

  /** Returns conditions that name many streams each, so that a table without an index is scanned less often. */
  private async chunks(transaction: Transaction, streams: string[] | undefined): Promise<string[][]> {
    const chunks = streams ? [] : [[ALL_ROWS]];
    for (let first = 0; streams && first < streams.length; first += STREAMS_MAX) {
      const some = await this.storable(transaction, streams.slice(first, first + STREAMS_MAX));
      if (some.length > 0) chunks.push([`stream IN (${some.map(() => "?").join()})`, ...some]);
    }
    return chunks;
  }

  /** Selects the rows of these streams, or all rows, from each table, as text. `rest` continues the WHERE clause. */
  async rows(transaction: Transaction, columns: string, streams?: string[], rest = ""): Promise<string[][]> {
    const found: object[][] = [];
    for (const [where, ...values] of await this.chunks(transaction, streams)) {
      for (const table of this.tables)
        found.push(await this.select(transaction, `SELECT ${columns} FROM ${table} WHERE ${where} ${rest}`, ...values));
    }
    return found.flat().map((row) => Object.values(row).map(String));
  }

  /** A trigger can write to a table that is already done, so each table may need a pass of its own. */
  async deleteChecked(transaction: Transaction, where: string, values: Value[] = []): Promise<void> {
    let kept = "";
    for (let pass = 0; pass <= this.tables.length; pass++) {
      await this.delete(transaction, where, ...values);
      await this.checkSeesAllRows(transaction); // under the deletion's locks
      kept = "";
      for (const table of this.tables) {
        // With LIMIT 1, PostgreSQL would expect an early match and scan the table instead of its index.
        const select = `SELECT count(*) AS remaining FROM ${table} WHERE ${where}`;
        const [row] = await this.select<{ remaining: unknown }>(transaction, select, ...values);
        if (Number(row?.remaining) > 0) kept = table;
      }
      if (!kept) return;
    }
    const problem = `a trigger or rule keeps read model '${this.name}' from deleting rows of table ${kept}`;
    throw new InvalidTable(`${problem}; drop it, or define forget() and reset()`);
  }

  async deleteStreams(transaction: Transaction, streams: string[], rest = ""): Promise<void> {
    for (const [where, ...values] of await this.chunks(transaction, streams))
      await this.deleteChecked(transaction, `${where} ${rest}`, values);
    for (const insert of this.initialInsertsOf(streams)) await this.change(transaction, insert);
  }

  initialInsertsOf(streams: readonly string[]): string[] {
    const literals = streams.map((stream) => `'${stream.replaceAll("'", "''")}'`);
    return this.initialInserts.filter((insert) => literals.some((literal) => insert.includes(literal)));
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
    if (life.what === "erased") return this.delete(transaction, atPositions(life.positions ?? []));
    const last = life.version - Number(life.what === "truncated");
    // The cast makes SQLite compare numbers, even if the column holds text.
    return this.deleteStreams(transaction, [life.stream], `AND version <= CAST(${last} AS bigint)`);
  }

  async reset(transaction: Transaction): Promise<unknown> {
    if (this.options.reset) return this.options.reset(transaction);
    await this.checkUnshared(transaction, true);
    await this.checkCascades(transaction);
    await this.deleteChecked(transaction, ALL_ROWS);
    for (const insert of this.initialInserts) await this.change(transaction, insert);
    return undefined;
  }
}
shareClasses({ SqlModel });
