/** A read model in PostgreSQL: what each customer owes. Run it with `node postgres.mts DATABASE-URL [--rebuild]`. */

import { connect, postgresModel } from "@annal/client";
import pg from "pg";

type AccountEvent = { type: "Charged"; data: { amount: number } } | { type: "Paid"; data: { amount: number } };

// Each row records the event that it came from, so that deletions and erasures can find it.
const schema = `
  CREATE TABLE IF NOT EXISTS entries (position bigint PRIMARY KEY, stream text, version bigint, amount bigint);
  CREATE INDEX IF NOT EXISTS entries_by_stream ON entries (stream, version);
  CREATE OR REPLACE VIEW owed AS SELECT stream AS account, sum(amount) AS amount FROM entries GROUP BY stream;
`;

const [connectionString, option] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString, allowExitOnIdle: true });

const store = connect<AccountEvent>({ strictTypes: ["Charged", "Paid"] });
store.readModel(
  "owed",
  { categories: "Account", types: ["Charged", "Paid"] },
  postgresModel(pool, {
    schema,
    tables: ["entries"],
    onRemoval: "rows",
    async apply(tx, event) {
      const amount = event.type === "Charged" ? event.data.amount : -event.data.amount;
      const row = [event.position, event.stream, event.version, amount];
      await tx.query("INSERT INTO entries VALUES ($1, $2, $3, $4)", row);
    },
  }),
  { onError: "retry" },
);
if (option === "--rebuild") store.rebuild("owed");
else store.run();
