/**
 * A read model in SQLite: what each customer owes. Run it with `npx tsx sqlite.ts FILE [--rebuild]`.
 *
 * It uses the package `libsql`. better-sqlite3 has the same API.
 */

import { connect, type ReadModel, type StoredEvent } from "@annal/client";
import Database from "libsql";

type AccountEvent = { type: "Charged"; data: { amount: number } } | { type: "Paid"; data: { amount: number } };

const [file = "owed.db", option] = process.argv.slice(2);
const database = new Database(file);
// There is one row per event, so that a deletion or erasure can remove exactly what it affects.
database.exec(`
  PRAGMA busy_timeout = 5000;
  CREATE TABLE IF NOT EXISTS bookmarks (name TEXT PRIMARY KEY, value TEXT NOT NULL);
  INSERT OR IGNORE INTO bookmarks VALUES ('owed', '');
  CREATE TABLE IF NOT EXISTS entries (position INTEGER PRIMARY KEY, account TEXT, version INTEGER, amount INTEGER);
  CREATE INDEX IF NOT EXISTS entries_by_account ON entries (account, version);
  CREATE VIEW IF NOT EXISTS owed AS SELECT account, sum(amount) AS amount FROM entries GROUP BY account;
`);

const owed: ReadModel<typeof database, StoredEvent<AccountEvent>> = {
  async transaction(work) {
    database.exec("BEGIN IMMEDIATE");
    try {
      await work(database);
      database.exec("COMMIT");
    } finally {
      if (database.inTransaction) database.exec("ROLLBACK");
    }
  },
  load: (tx) => (tx.prepare("SELECT value FROM bookmarks WHERE name = 'owed'").get() as { value: string }).value,
  save: (tx, old, bookmark) =>
    tx.prepare("UPDATE bookmarks SET value = ? WHERE name = 'owed' AND value = ?").run(bookmark, old).changes > 0,
  apply(tx, event) {
    if (event.erased) return;
    const amount = event.type === "Charged" ? event.data.amount : -event.data.amount;
    tx.prepare("INSERT INTO entries VALUES (?, ?, ?, ?)").run(event.position, event.stream, event.version, amount);
  },
  forget(tx, { what, stream, version, positions = [] }) {
    if (what === "erased") {
      for (const position of positions) tx.prepare("DELETE FROM entries WHERE position = ?").run(position);
    } else {
      const last = what === "truncated" ? version - 1 : version;
      tx.prepare("DELETE FROM entries WHERE account = ? AND version <= ?").run(stream, last);
    }
  },
  reset: (tx) => tx.exec("DELETE FROM entries"),
};

async function main(): Promise<void> {
  const store = connect<AccountEvent>();
  store.readModel("owed", { categories: "Account", types: ["Charged", "Paid"] }, owed, { onError: "retry" });
  await (option === "--rebuild" ? store.rebuild("owed") : store.run());
}

main();
