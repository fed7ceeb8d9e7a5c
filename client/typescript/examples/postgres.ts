/** A read model in PostgreSQL: what each customer owes. Run it with `npx tsx postgres.ts DATABASE-URL [--rebuild]`. */

import { connect, type ReadModel, type StoredEvent } from "@annal/client";
import pg from "pg";

type AccountEvent = { type: "Charged"; data: { amount: number } } | { type: "Paid"; data: { amount: number } };

// There is one row per event, so that a deletion or erasure can remove exactly what it affects.
const SCHEMA = `
  SELECT pg_advisory_xact_lock(1); -- instances that start together create the tables in turn
  CREATE TABLE IF NOT EXISTS bookmarks (name text PRIMARY KEY, value text NOT NULL);
  INSERT INTO bookmarks VALUES ('owed', '') ON CONFLICT DO NOTHING;
  CREATE TABLE IF NOT EXISTS entries (position bigint PRIMARY KEY, account text, version bigint, amount bigint);
  CREATE INDEX IF NOT EXISTS entries_by_account ON entries (account, version);
  CREATE OR REPLACE VIEW owed AS SELECT account, sum(amount) AS amount FROM entries GROUP BY account;
`;

const [connectionString, option] = process.argv.slice(2);
// The timeout releases the locks of an instance that freezes inside a transaction.
const pool = new pg.Pool({ connectionString, allowExitOnIdle: true, idle_in_transaction_session_timeout: 30_000 });
// Without these listeners, a lost connection would end the program. The failed transaction is retried instead.
pool.on("error", () => {});
pool.on("connect", (connection) => connection.on("error", () => {}));

const owed: ReadModel<pg.PoolClient, StoredEvent<AccountEvent>> = {
  async transaction(work) {
    const connection = await pool.connect();
    try {
      await connection.query("BEGIN");
      await work(connection);
      await connection.query("COMMIT");
      connection.release();
    } catch (error) {
      connection.release(true); // closing the connection rolls back
      throw error;
    }
  },
  load: async (tx) => (await tx.query("SELECT value FROM bookmarks WHERE name = 'owed'")).rows[0].value,
  async save(tx, old, bookmark) {
    const update = "UPDATE bookmarks SET value = $1 WHERE name = 'owed' AND value = $2";
    return (await tx.query(update, [bookmark, old])).rowCount === 1;
  },
  async apply(tx, event) {
    if (event.erased) return;
    const amount = event.type === "Charged" ? event.data.amount : -event.data.amount;
    const row = [event.position, event.stream, event.version, amount];
    await tx.query("INSERT INTO entries VALUES ($1, $2, $3, $4)", row);
  },
  forget(tx, { what, stream, version, positions }) {
    if (what === "erased") return tx.query("DELETE FROM entries WHERE position = ANY($1)", [positions]);
    const last = what === "truncated" ? version - 1 : version;
    return tx.query("DELETE FROM entries WHERE account = $1 AND version <= $2", [stream, last]);
  },
  reset: (tx) => tx.query("DELETE FROM entries"),
};

async function main(): Promise<void> {
  await pool.query(SCHEMA);
  const store = connect<AccountEvent>();
  store.readModel("owed", { categories: "Account", types: ["Charged", "Paid"] }, owed, { onError: "retry" });
  await (option === "--rebuild" ? store.rebuild("owed") : store.run());
}

main();
