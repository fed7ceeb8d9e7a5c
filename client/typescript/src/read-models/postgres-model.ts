/** The read model for PostgreSQL. It keeps no session state, so it works behind a pooler in transaction mode. */

import { now, sleep } from "../clock.js";
import type { StoredEvent } from "../events.js";
import { reasonOf } from "../warnings.js";
import { databaseCode, InvalidTable, isConflict } from "./database-errors.js";
import type { ReadModel } from "./read-model.js";
import { type Settings, settingsOf } from "./settings.js";
import { bare, fullName, type Reference, SqlModel, type SqlModelOptions, type Value } from "./sql-models.js";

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
const LIMIT_IDLING = "SET LOCAL idle_in_transaction_session_timeout = '30s'";
const TURNS = 10; // after a serialization failure, this many transactions exclude other models, so a long one can finish
// Queries queue up behind a statement that waits for a lock, so `schema` gives up and tries again after a pause. The
// timeout exceeds the second after which autovacuum gives way.
const LIMIT_WAITING = "SET LOCAL lock_timeout = '1500ms'";
const LOCKED_PAUSE_MS = 3000;
// The instances of a model run `schema` in turn. Different models do so only after a failure, which may have come from
// creating the same object at the same time.
const LOCK_MODEL = `
  SELECT pg_advisory_xact_lock_shared(hashtext('annal read models')),
    pg_advisory_xact_lock(hashtext('annal read models'), hashtext(?))`;
const LOCK_ALL_MODELS = "SELECT pg_advisory_xact_lock(hashtext('annal read models'))";
const COLUMNS = `
  SELECT attname AS name FROM pg_attribute WHERE attrelid = to_regclass(?) AND attnum > 0 AND NOT attisdropped
  AND (attname NOT IN ('position', 'version') OR (SELECT typcategory FROM pg_type WHERE oid = atttypid) = 'N')`;
// A table with its partitions, and with its ancestors. PostgreSQL 11 has no functions for that.
const PARTITIONS = `ARRAY(
  WITH RECURSIVE tree (id) AS (SELECT to_regclass(?)::oid UNION
    SELECT inhrelid FROM tree, pg_inherits, pg_class AS p WHERE inhparent = id AND p.oid = inhrelid AND relispartition)
  SELECT id FROM tree)`;
const ANCESTORS = `ARRAY(
  WITH RECURSIVE tree (id) AS (SELECT to_regclass(?)::oid UNION
    SELECT inhparent FROM tree, pg_inherits, pg_class AS p WHERE inhrelid = id AND p.oid = inhrelid AND relispartition)
  SELECT id FROM tree)`;
const REFERENCES = `
  SELECT k.oid AS id, conrelid::regclass::text AS child, child.attname AS child_column, parent.attname AS parent_column,
    confdeltype IN ('a', 'r') AS prevents_deletion, condeferred AS is_deferred
  FROM pg_constraint AS k, unnest(conkey, confkey) AS pair (child_number, parent_number),
    pg_attribute AS child, pg_attribute AS parent
  WHERE confrelid = ANY (${PARTITIONS} || ${ANCESTORS})
  AND conparentid = 0 AND (child.attrelid, child.attnum) = (conrelid, child_number)
  AND (parent.attrelid, parent.attnum) = (confrelid, parent_number)`;
// to_jsonb() reads a column that PostgreSQL 11 lacks.
const SHARED_KEYS = `
  SELECT indexrelid::regclass::text AS name FROM pg_index WHERE indrelid = ANY (${PARTITIONS})
  AND (indisexclusion OR indisunique AND NOT EXISTS (
    SELECT FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])
    AND (attname = 'stream' OR attidentity <> ''
      OR pg_get_expr(adbin, adrelid) ~ '^(nextval|gen_random_uuid|uuid_generate_v4|uuidv4|uuidv7)[(]'
      OR attname = 'position' AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attname = 'version'))))
  UNION ALL
  SELECT '' FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid LEFT JOIN pg_collation AS c ON c.oid = attcollation
  WHERE attrelid = to_regclass(?) AND attname = 'stream'
  AND NOT (typoutput::text IN ('textout', 'varcharout')
    AND to_jsonb(c) ->> 'collisdeterministic' IS DISTINCT FROM 'false')`;
const SAME_TABLE = "SELECT 1 WHERE to_regclass(?) = to_regclass(?)";
const NAMESAKES = `
  SELECT 1 FROM pg_class AS one JOIN pg_class AS other USING (relname)
  WHERE one.oid = to_regclass(?) AND other.oid <> one.oid`;
// Selects a row if row-level security applies, unless its policies let this role select and delete every row.
const HIDES_ROWS = `
  SELECT 1 FROM to_regclass(?) AS t, unnest('{r,d}'::"char"[]) AS command
  WHERE row_security_active(t) AND (
    SELECT bool_or(polpermissive AND rule = 'true') AND bool_and(polpermissive OR rule = 'true')
    FROM pg_policy, pg_get_expr(polqual, polrelid) AS rule WHERE polrelid = t AND polcmd IN ('*', command)
    AND EXISTS (SELECT FROM unnest(polroles) AS one WHERE one = 0 OR pg_has_role(one, 'USAGE'))) IS NOT TRUE`;
// Selects the table or its partitions, and whether each survives a crash.
const DURABILITY = `
  SELECT c.oid::regclass::text AS name, relpersistence = 'p' AS is_durable FROM pg_class AS c
  WHERE c.oid = ANY (${PARTITIONS}) AND relkind = 'r'`;
const COLLISIONS = ["23505", "40P01", "42P06", "42P07", "42701", "42710", "42723", "XX000"]; // of concurrent DDL
const LOCK_NOT_AVAILABLE = "55P03";
const INSUFFICIENT_PRIVILEGE = "42501";
const INVALID_DATA = "22";
const CHANGED_BY_TRIGGER = "27000";

const ignore = () => {};

function query(connection: PostgresConnection, sql: string, values: Value[]): ReturnType<PostgresConnection["query"]> {
  if (values.length === 0) return connection.query(sql, values); // a question mark is then not a parameter
  let count = 0;
  return connection.query(
    sql.replaceAll("?", () => `$${++count}`),
    values,
  );
}

/** Runs a statement. If it fails with this SQLSTATE or class, returns its error and keeps the transaction usable. */
async function attempt(connection: PostgresConnection, state: string, run: () => Promise<unknown>): Promise<unknown> {
  await connection.query("SAVEPOINT annal_attempt");
  const failure = await run().then(ignore, (error) => error);
  if (failure && !databaseCode(failure).startsWith(state)) throw failure;
  await connection.query(`${failure ? "ROLLBACK TO annal_attempt; " : ""}RELEASE annal_attempt`);
  return failure;
}

class PostgresModel<Event> extends SqlModel<PostgresConnection, Event> {
  private turns = 0;
  private readonly settings: Settings;

  constructor(
    private readonly pool: PostgresPool,
    options: SqlModelOptions<PostgresConnection, Event>,
  ) {
    super(options);
    this.settings = settingsOf(this.schema);
    pool.on("error", ignore); // otherwise, losing an idle connection would end the program
  }

  async transaction(work: (transaction: PostgresConnection) => Promise<void>): Promise<void> {
    if (!this.isSetUp) await this.setUpWhenUnlocked();
    await this.transact(work);
  }

  private async setUpWhenUnlocked(): Promise<void> {
    const since = now();
    for (let isAlone = false; !this.isSetUp;) {
      try {
        await this.transact(async (connection) => {
          // The setup must see what another instance has created while this one waited for the lock.
          await connection.query(`SET TRANSACTION ISOLATION LEVEL READ COMMITTED; ${LIMIT_WAITING}`);
          await (isAlone ? connection.query(LOCK_ALL_MODELS) : query(connection, LOCK_MODEL, [this.name]));
          await this.setUp(connection);
        });
        this.isSetUp = true;
      } catch (error) {
        const code = databaseCode(error);
        if (code !== LOCK_NOT_AVAILABLE && (isAlone || !COLLISIONS.includes(code))) throw error;
        isAlone = code !== LOCK_NOT_AVAILABLE;
        this.whileLocked(now() - since);
        if (!isAlone) await sleep(LOCKED_PAUSE_MS);
      }
    }
  }

  private async transact(work: (transaction: PostgresConnection) => Promise<void>): Promise<void> {
    const connection = await this.pool.connect();
    connection.on("error", ignore); // the next query reports it
    try {
      await connection.query(`BEGIN; ${this.isSetUp ? this.settings.statements : ""}${LIMIT_IDLING}`);
      if (this.isSetUp && this.turns-- > 0)
        await connection.query(`LOCK ${this.bookmarks} IN SHARE ROW EXCLUSIVE MODE`);
      await work(connection);
      await connection.query("COMMIT");
    } catch (error) {
      if (isConflict(error)) this.turns = TURNS;
      connection.release(true); // closing the connection rolls back
      throw error;
    }
    connection.off("error", ignore);
    connection.release();
  }

  async change(connection: PostgresConnection, sql: string, ...values: Value[]): Promise<number> {
    return (await query(connection, sql, values)).rowCount ?? 0;
  }

  protected async select<Row>(connection: PostgresConnection, sql: string, ...values: Value[]): Promise<Row[]> {
    return (await query(connection, sql, values)).rows;
  }

  protected columns(connection: PostgresConnection, table: string): Promise<{ name: string }[]> {
    return this.select(connection, COLUMNS, table);
  }

  protected references(connection: PostgresConnection, table: string): Promise<Reference[]> {
    return this.select(connection, REFERENCES, table, table);
  }

  protected sharedKeys(connection: PostgresConnection, table: string): Promise<{ name: string }[]> {
    return this.select(connection, SHARED_KEYS, table, table);
  }

  protected override async isSameTable(connection: PostgresConnection, one: string, other: string): Promise<boolean> {
    if (one === other) return true;
    return bare(one) === bare(other) && (await this.select(connection, SAME_TABLE, one, other)).length > 0;
  }

  protected override async isAmbiguous(connection: PostgresConnection, table: string): Promise<boolean> {
    return !fullName(table).includes(".") && (await this.select(connection, NAMESAKES, table)).length > 0;
  }

  /** Looks for the tables on the search path that `schema` sets. */
  protected override async checkTables(connection: PostgresConnection): Promise<void> {
    await connection.query(`SAVEPOINT annal_path; ${this.settings.searchPath}`);
    await super.checkTables(connection);
    await connection.query("ROLLBACK TO annal_path; RELEASE annal_path");
  }

  /** Even CREATE TABLE IF NOT EXISTS needs the privilege. A role without it relies on the tables' owner. */
  protected async create(connection: PostgresConnection): Promise<void> {
    // The savepoint is never released, because `schema` may commit.
    await connection.query(`SAVEPOINT annal_schema; ${this.settings.schema}`).catch(async (error) => {
      if (databaseCode(error) !== INSUFFICIENT_PRIVILEGE) throw error;
      await connection.query(`ROLLBACK TO annal_schema; ${this.settings.statements}`);
      this.schemaProblem = `, and this role cannot run \`schema\`: ${reasonOf(error)}`;
    });
  }

  /** A crash empties an unlogged table. The bookmark must then be lost with it. */
  override async inspect(connection: PostgresConnection): Promise<void> {
    await super.inspect(connection);
    const tables: { name: string; is_durable: boolean }[] = [];
    for (const table of [...this.tables, this.bookmarks])
      tables.push(...(await query(connection, DURABILITY, [table])).rows);
    const table = tables.find((one) => !one.is_durable)?.name;
    if (!(table && tables.some((one) => one.is_durable))) return;
    throw new InvalidTable(
      `table ${table} of read model '${this.name}' is unlogged or temporary, so after a crash the tables would not ` +
        `match the bookmark; make it an ordinary table (ALTER TABLE ${table} SET LOGGED)`,
    );
  }

  protected async blindSpot(connection: PostgresConnection, table: string): Promise<string | undefined> {
    if ((await this.select(connection, HIDES_ROWS, table)).length === 0) return undefined;
    return (
      `row-level security can hide rows of table ${table} from read model '${this.name}', so deletions and erasures ` +
      "would miss them; give its role BYPASSRLS, or a policy for all commands with USING (true)"
    );
  }

  async countViolations(connection: PostgresConnection): Promise<number> {
    await connection.query("SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED");
    return 0;
  }

  /** An encoding such as LATIN1, or a type such as uuid, rejects statements with a name that it cannot hold. */
  protected override async storable(connection: PostgresConnection, streams: string[]): Promise<string[]> {
    const storable = [];
    for (const stream of streams) {
      const probe = () => connection.query(`SELECT FROM ${this.tables[0]} WHERE stream = $1 LIMIT 0`, [stream]);
      const isPlain = /^\p{ASCII}*$/u.test(stream) && !this.confusesStreams;
      if (isPlain || !(await attempt(connection, INVALID_DATA, probe))) storable.push(stream);
    }
    return storable;
  }

  /**
   * Foreign keys are checked at the end of a statement, so one statement covers all tables. If a trigger changes a row
   * that the statement has yet to delete, the tables take turns in the same order instead.
   */
  protected async delete(connection: PostgresConnection, where: string, ...values: Value[]): Promise<void> {
    const statements = this.tables.map((table) => `DELETE FROM ${table} WHERE ${where}`);
    const parts = statements.slice(0, -1).map((statement, number) => `annal_${number} AS (${statement})`);
    const sql = `WITH ${parts.join(", ")} ${statements.at(-1)}`;
    const combined = () => this.change(connection, sql, ...this.tables.flatMap(() => values));
    if (parts.length === 0 || (await attempt(connection, CHANGED_BY_TRIGGER, combined)))
      for (const statement of statements.reverse()) await this.change(connection, statement, ...values);
  }
}

/** Returns a model for readModel() in a PostgreSQL database. Each transaction takes a connection from the pool. */
export function postgresModel<Event = StoredEvent>(
  pool: PostgresPool,
  options: SqlModelOptions<PostgresConnection, Event>,
): ReadModel<PostgresConnection, Event> {
  return new PostgresModel(pool, options);
}
