/** Read models in SQLite and PostgreSQL, which need only apply(). The application brings the driver. */

import { blamesDatabase } from "./database-errors.js";
import type { Life, StoredEvent } from "./events.js";
import { refuseUnknown } from "./options.js";
import { Declared, type ReadModel, UNFINISHED } from "./read-model.js";

export interface SqlModelOptions<Transaction, Event = StoredEvent> {
  /** Updates your tables for an event. Unless you define forget(), it receives erased events only if they have data. */
  apply(transaction: Transaction, event: Event): unknown;
  /** Statements that create your tables if they do not exist. They run before the first transaction. */
  schema?: string | undefined;
  /** The tables that the default reset() empties. The default forget() uses their position, stream and version columns. */
  tables?: readonly string[] | undefined;
  forget?(transaction: Transaction, life: Life): unknown;
  reset?(transaction: Transaction): unknown;
  /** The table of bookmarks, which has one row for each read model. The default is annal_bookmarks. */
  bookmarks?: string | undefined;
}

/** A connection of better-sqlite3, libsql or node:sqlite. */
export interface SqliteDatabase {
  readonly inTransaction?: boolean;
  readonly isTransaction?: boolean;
  exec(sql: string): unknown;
  prepare(sql: string): unknown;
}

/** The drivers' own types for a statement have no common form. */
interface SqliteStatement {
  all(): unknown[];
  get(...values: string[]): unknown;
  run(...values: (string | number)[]): { changes: unknown };
}

/** A connection from a pool of node-postgres (pg). */
export interface PostgresConnection {
  // biome-ignore lint/suspicious/noExplicitAny: rows have no static type
  query(sql: string, values?: unknown[]): Promise<{ rows: any[]; rowCount: number | null }>;
  release(destroy?: boolean): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

export interface PostgresPool {
  connect(): Promise<PostgresConnection>;
  on(event: "error", listener: () => void): unknown;
}

// An instance that freezes inside a transaction must not keep the bookmark's row lock forever.
const BEGIN = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '30s'";
// Instances that start together create the tables in turn.
const LOCK_SCHEMA = "SELECT pg_advisory_xact_lock(hashtext('annal read models'))";
const COMMENT = /--[^\n]*|\/\*.*?\*\//gs;
const CREATED_TABLE = /CREATE\s+(?:\w+\s+)?TABLE\s+IF\s+NOT\s+EXISTS\s+((?:"[^"]*"|[^\s(])+)/gi;
const ignore = () => {};
const bare = (table: string) => table.replace(/^.*\.|["`[\]]/g, "").toLowerCase();

function checkListed(schema: string, listed: readonly string[]): void {
  for (const [, table = ""] of schema.replace(COMMENT, " ").matchAll(CREATED_TABLE)) {
    if (listed.map(bare).includes(bare(table))) continue;
    throw new TypeError(
      `table ${table} of the read model is not in \`tables\`, so events that are applied again would count twice; ` +
        "list it, define forget(), or create it outside `schema` if apply() never changes it",
    );
  }
}

abstract class SqlModel<Transaction, Event> extends Declared implements ReadModel<Transaction, Event> {
  protected readonly bookmarks: string;
  private readonly options: SqlModelOptions<Transaction, Event>;
  private isSetUp = false;

  constructor(options: SqlModelOptions<Transaction, Event>) {
    refuseUnknown(options, ["apply", "schema", "tables", "forget", "reset", "bookmarks"], "a read model");
    const { apply, schema = "", tables = [], forget, reset, bookmarks = "annal_bookmarks" } = options;
    if (typeof apply !== "function") throw new TypeError("the read model does not implement the method apply");
    if (!(Array.isArray(tables) && tables.length > 0) && !(forget && reset))
      throw new TypeError("a read model must list its tables in the array `tables`, or define forget() and reset()");
    if (!forget) checkListed(schema, [...tables, bookmarks]);
    super(!forget, tables);
    this.bookmarks = bookmarks;
    this.options = options;
  }

  protected abstract inTransaction(work: (transaction: Transaction) => Promise<void>): Promise<void>;
  protected abstract create(transaction: Transaction, schema: string): unknown;
  /** Runs a statement with the parameters $1, $2 and so on, in that order. Returns the number of rows that it changes. */
  protected abstract change(transaction: Transaction, sql: string, ...values: (string | number)[]): Promise<number>;
  protected abstract select(transaction: Transaction, sql: string, value: string): Promise<unknown>;

  async transaction(work: (transaction: Transaction) => Promise<void>): Promise<void> {
    if (!this.isSetUp) {
      await this.inTransaction(async (transaction) => {
        const table = `CREATE TABLE IF NOT EXISTS ${this.bookmarks} (name text PRIMARY KEY, value text NOT NULL)`;
        await this.create(transaction, `${table}; ${this.options.schema ?? ""}`);
        await this.change(
          transaction,
          `INSERT INTO ${this.bookmarks} VALUES ($1, '') ON CONFLICT DO NOTHING`,
          this.name,
        );
      });
      this.isSetUp = true;
    }
    await this.inTransaction(work);
  }

  async load(transaction: Transaction): Promise<string> {
    const row = await this.select(transaction, `SELECT value FROM ${this.bookmarks} WHERE name = $1`, this.name);
    return (row as { value: string } | undefined)?.value ?? "";
  }

  async save(transaction: Transaction, old: string, bookmark: string): Promise<boolean> {
    const update = `UPDATE ${this.bookmarks} SET value = $1 WHERE name = $2 AND value = $3`;
    return (await this.change(transaction, update, bookmark, this.name, old)) === 1;
  }

  apply(transaction: Transaction, event: Event): unknown {
    return this.options.apply(transaction, event);
  }

  async forget(transaction: Transaction, life: Life): Promise<unknown> {
    if (this.options.forget) return this.options.forget(transaction, life);
    if (life.what === "erased") return this.remove(transaction, `position IN (${life.positions?.join() || "NULL"})`);
    const last = life.what === "truncated" ? life.version - 1 : life.version;
    return this.remove(transaction, "stream = $1 AND version <= $2", life.stream, last);
  }

  reset(transaction: Transaction): unknown {
    return this.options.reset ? this.options.reset(transaction) : this.remove(transaction, "1 = 1");
  }

  private async remove(transaction: Transaction, where: string, ...values: (string | number)[]): Promise<void> {
    for (const table of this.tables) await this.change(transaction, `DELETE FROM ${table} WHERE ${where}`, ...values);
  }
}

/** The last transaction of each connection, so that models that share one take turns. */
const turns = new WeakMap<SqliteDatabase, Promise<unknown>>();
const isOpen = (database: SqliteDatabase) => database.inTransaction ?? database.isTransaction;
const prepare = (database: SqliteDatabase, sql: string) =>
  database.prepare(sql.replace(/\$\d/g, "?")) as SqliteStatement;

class SqliteModel<Database extends SqliteDatabase, Event> extends SqlModel<Database, Event> {
  constructor(
    private readonly database: Database,
    options: SqlModelOptions<Database, Event>,
  ) {
    super(options);
    if (typeof isOpen(database) !== "boolean")
      throw new TypeError("invalid database: expected one of better-sqlite3, libsql, or node:sqlite 22.16 or later");
    database.exec("PRAGMA secure_delete = ON; PRAGMA journal_size_limit = 0");
  }

  protected inTransaction(work: (transaction: Database) => Promise<void>): Promise<void> {
    const { database } = this;
    const result = (turns.get(database) ?? Promise.resolve()).then(async () => {
      database.exec("BEGIN IMMEDIATE");
      try {
        await work(database);
        database.exec("COMMIT");
      } finally {
        if (isOpen(database)) database.exec("ROLLBACK");
      }
      if (this.mustScrub) this.scrub();
    });
    turns.set(database, result.catch(ignore));
    return result;
  }

  /** Empties the write-ahead log. If a reader still uses it, the next transaction tries again. */
  private scrub(): void {
    const pragma = (text: string) => Object(prepare(this.database, `PRAGMA ${text}`).all()[0]);
    const { timeout } = pragma("busy_timeout");
    pragma("busy_timeout = 0");
    try {
      this.mustScrub = Boolean(pragma("wal_checkpoint(TRUNCATE)").busy);
    } catch (error) {
      // An unfinished query on this connection causes SQLITE_LOCKED. The transaction has committed regardless.
      if (!blamesDatabase(error, { ifAborted: false })) throw error;
    } finally {
      pragma(`busy_timeout = ${timeout}`);
    }
  }

  execute(database: Database, sql: string): unknown {
    return database.exec(sql);
  }

  override async apply(database: Database, event: Event): Promise<void> {
    await super.apply(database, event);
    if (isOpen(database)) return;
    // Whatever apply() did after it ended the transaction has committed by itself.
    await this.change(database, `UPDATE ${this.bookmarks} SET value = $1 WHERE name = $2`, UNFINISHED, this.name);
    throw new TypeError(`apply() of read model '${this.name}' has ended its transaction`);
  }

  protected create(database: Database, schema: string): unknown {
    return database.exec(schema);
  }

  protected async change(database: Database, sql: string, ...values: (string | number)[]): Promise<number> {
    return Number(prepare(database, sql).run(...values).changes);
  }

  protected async select(database: Database, sql: string, value: string): Promise<unknown> {
    return prepare(database, sql).get(value);
  }
}

class PostgresModel<Event> extends SqlModel<PostgresConnection, Event> {
  constructor(
    private readonly pool: PostgresPool,
    options: SqlModelOptions<PostgresConnection, Event>,
  ) {
    super(options);
    pool.on("error", ignore); // otherwise, losing an idle connection would end the program
  }

  protected async inTransaction(work: (transaction: PostgresConnection) => Promise<void>): Promise<void> {
    const connection = await this.pool.connect();
    connection.on("error", ignore); // the next query reports it
    try {
      await connection.query(BEGIN);
      await work(connection);
      await connection.query("COMMIT");
    } catch (error) {
      connection.release(true); // closing the connection rolls back
      throw error;
    }
    connection.off("error", ignore);
    connection.release();
  }

  execute(connection: PostgresConnection, sql: string): unknown {
    return connection.query(sql);
  }

  protected create(connection: PostgresConnection, schema: string): unknown {
    return connection.query(`${LOCK_SCHEMA}; ${schema}`);
  }

  protected async change(connection: PostgresConnection, sql: string, ...values: unknown[]): Promise<number> {
    return (await connection.query(sql, values)).rowCount ?? 0;
  }

  protected async select(connection: PostgresConnection, sql: string, value: string): Promise<unknown> {
    return (await connection.query(sql, [value])).rows[0];
  }
}

/** Returns a model for readModel() in an SQLite database. Only read models may use this connection. */
export function sqliteModel<Database extends SqliteDatabase, Event = StoredEvent>(
  database: Database,
  options: SqlModelOptions<Database, Event>,
): ReadModel<Database, Event> {
  return new SqliteModel(database, options);
}

/** Returns a model for readModel() in a PostgreSQL database. Each transaction takes a connection from the pool. */
export function postgresModel<Event = StoredEvent>(
  pool: PostgresPool,
  options: SqlModelOptions<PostgresConnection, Event>,
): ReadModel<PostgresConnection, Event> {
  return new PostgresModel(pool, options);
}
