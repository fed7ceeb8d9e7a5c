/** The read model for PostgreSQL. It keeps no session state, so it works behind a pooler in transaction mode. */

import { databaseCode, UnusableTable } from "./database-errors.js";
import type { StoredEvent } from "./events.js";
import type { ReadModel } from "./read-model.js";
import { type Reference, SqlModel, type SqlModelOptions, type Value } from "./sql-models.js";
import { reasonOf } from "./warnings.js";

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

// The bookmark's row lock serializes a model's transactions, so a stricter level would only add failures. An instance
// that freezes inside a transaction must not keep that lock forever.
const BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '30s'";
// Instances that start together create the tables in turn.
const LOCK_SCHEMA = "SELECT pg_advisory_xact_lock(hashtext('annal read models'))";
const COLUMNS = `
  SELECT attname AS name,
    EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY (indkey)) AS is_key
  FROM pg_attribute WHERE attrelid = to_regclass(?) AND attnum > 0 AND NOT attisdropped`;
const REFERENCES = `
  SELECT k.oid AS id, conrelid::regclass::text AS child, child.attname AS child_column, parent.attname AS parent_column,
    confdeltype IN ('a', 'r') AS prevents_deletion, condeferred AS is_deferred
  FROM pg_constraint AS k, unnest(conkey, confkey) AS pair (child_number, parent_number),
    pg_attribute AS child, pg_attribute AS parent
  WHERE confrelid = to_regclass(?) AND conparentid = 0 AND (child.attrelid, child.attnum) = (conrelid, child_number)
  AND (parent.attrelid, parent.attnum) = (confrelid, parent_number)`;
const SHARED_KEYS = `
  SELECT 1 FROM to_regclass(?) AS t, pg_index
  WHERE (indrelid = t OR indrelid IN (SELECT relid FROM pg_partition_tree(t)))
  AND (indisexclusion OR indisunique AND NOT EXISTS (
    SELECT FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])
    AND (attname = 'stream' OR attidentity <> '' OR pg_get_expr(adbin, adrelid) ~ '^(nextval|gen_random_uuid)[(]'
      OR attname = 'position' AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = t AND attname = 'version'))))`;
const INSUFFICIENT_PRIVILEGE = "42501";
const UNTRANSLATABLE_CHARACTER = "22P05";

const ignore = () => {};

function query(connection: PostgresConnection, sql: string, values: Value[]): ReturnType<PostgresConnection["query"]> {
  let count = 0;
  return connection.query(
    sql.replaceAll("?", () => `$${++count}`),
    values,
  );
}

/** Runs a statement. If it fails with this SQLSTATE, returns its error and keeps the transaction usable. */
async function attempt(connection: PostgresConnection, state: string, run: () => Promise<unknown>): Promise<unknown> {
  await connection.query("SAVEPOINT annal_attempt");
  const failure = await run().then(ignore, (error) => (databaseCode(error) === state ? error : Promise.reject(error)));
  await connection.query(`${failure ? "ROLLBACK TO annal_attempt; " : ""}RELEASE annal_attempt`);
  return failure;
}

class PostgresModel<Event> extends SqlModel<PostgresConnection, Event> {
  private isSetUp = false;

  constructor(
    private readonly pool: PostgresPool,
    options: SqlModelOptions<PostgresConnection, Event>,
  ) {
    super(options);
    pool.on("error", ignore); // otherwise, losing an idle connection would end the program
  }

  async transaction(work: (transaction: PostgresConnection) => Promise<void>): Promise<void> {
    const connection = await this.pool.connect();
    connection.on("error", ignore); // the next query reports it
    try {
      if (!this.isSetUp) {
        await connection.query(`${BEGIN}; ${LOCK_SCHEMA}`);
        await this.setUp(connection);
        await connection.query("COMMIT");
        this.isSetUp = true;
      }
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

  async change(connection: PostgresConnection, sql: string, ...values: Value[]): Promise<number> {
    return (await query(connection, sql, values)).rowCount ?? 0;
  }

  protected async select<Row>(connection: PostgresConnection, sql: string, ...values: Value[]): Promise<Row[]> {
    return (await query(connection, sql, values)).rows;
  }

  protected columns(connection: PostgresConnection, table: string): Promise<{ name: string; is_key: unknown }[]> {
    return this.select(connection, COLUMNS, table);
  }

  protected references(connection: PostgresConnection, table: string): Promise<Reference[]> {
    return this.select(connection, REFERENCES, table);
  }

  protected sharedKeys(connection: PostgresConnection, table: string): Promise<unknown[]> {
    return this.select(connection, SHARED_KEYS, table);
  }

  /** Even CREATE TABLE IF NOT EXISTS needs the privilege. A role without it relies on the tables' owner. */
  protected async create(connection: PostgresConnection): Promise<void> {
    const denied = await attempt(connection, INSUFFICIENT_PRIVILEGE, () => connection.query(`;${this.schema}`));
    if (denied) this.schemaProblem = `, and this role cannot run \`schema\`: ${reasonOf(denied)}`;
  }

  protected override async checkDeletable(connection: PostgresConnection, table: string): Promise<void> {
    await super.checkDeletable(connection, table).catch((cause) => {
      if (databaseCode(cause) !== INSUFFICIENT_PRIVILEGE) throw cause;
      const problem = `read model '${this.name}' cannot delete rows of table ${table}`;
      throw new UnusableTable(`${problem}; grant its role SELECT and DELETE`, { cause });
    });
  }

  /** A database in an encoding such as LATIN1 rejects every statement with a name that it cannot represent. */
  protected override async storable(connection: PostgresConnection, streams: string[]): Promise<string[]> {
    const storable = [];
    for (const stream of streams) {
      const probe = () => connection.query("SELECT $1::text", [stream]);
      if (/^\p{ASCII}*$/u.test(stream) || !(await attempt(connection, UNTRANSLATABLE_CHARACTER, probe)))
        storable.push(stream);
    }
    return storable;
  }

  /** Foreign keys are checked at the end of a statement, so one statement covers all tables. */
  protected delete(connection: PostgresConnection, where: string, ...values: Value[]): Promise<number> {
    const [last, ...others] = this.tables.map((table) => `DELETE FROM ${table} WHERE ${where}`);
    const parts = others.map((statement, number) => `annal_${number} AS (${statement})`);
    const sql = parts.length > 0 ? `WITH ${parts.join(", ")} ${last}` : `${last}`;
    return this.change(connection, sql, ...this.tables.flatMap(() => values));
  }
}

/** Returns a model for readModel() in a PostgreSQL database. Each transaction takes a connection from the pool. */
export function postgresModel<Event = StoredEvent>(
  pool: PostgresPool,
  options: SqlModelOptions<PostgresConnection, Event>,
): ReadModel<PostgresConnection, Event> {
  return new PostgresModel(pool, options);
}
