/**
 * A read model in SQLite: what each customer owes. Run it with `node sqlite.mts FILE [--rebuild]`.
 *
 * It uses the package `libsql`. better-sqlite3 has the same API.
 */

import { connect, sqliteModel } from "@annal/client";
import Database from "libsql";

type AccountEvent = { type: "Charged"; data: { amount: number } } | { type: "Paid"; data: { amount: number } };

// Each row records the event that it came from, so that deletions and erasures can find it.
const schema = `
  CREATE TABLE IF NOT EXISTS entries (position INTEGER PRIMARY KEY, stream TEXT, version INTEGER, amount INTEGER);
  CREATE INDEX IF NOT EXISTS entries_by_stream ON entries (stream, version);
  CREATE VIEW IF NOT EXISTS owed AS SELECT stream AS account, sum(amount) AS amount FROM entries GROUP BY stream;
`;

const [file = "owed.db", option] = process.argv.slice(2);
const database = new Database(file);

const store = connect<AccountEvent>({ strictTypes: ["Charged", "Paid"] });
store.readModel(
  "owed",
  { categories: "Account", types: ["Charged", "Paid"] },
  sqliteModel(database, {
    schema,
    tables: ["entries"],
    onRemoval: "rows",
    apply(tx, event) {
      const amount = event.type === "Charged" ? event.data.amount : -event.data.amount;
      tx.prepare("INSERT INTO entries VALUES (?, ?, ?, ?)").run(event.position, event.stream, event.version, amount);
    },
  }),
  { onError: "retry" },
);
if (option === "--rebuild") store.rebuild("owed");
else store.run();
