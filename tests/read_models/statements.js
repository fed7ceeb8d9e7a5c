/** The TypeScript read model of test_tables.py. Its apply() runs the given statements. */

const { connect, postgresModel, sqliteModel } = require("@annal/client");

const { url, target, name, schema, tables, statements } = JSON.parse(process.argv[2]);
const isPostgres = target.startsWith("postgresql:");
const database = isPostgres ? new (require("pg").Pool)({ connectionString: target }) : new (require("libsql"))(target);
if (!isPostgres) database.exec("PRAGMA busy_timeout = 600000");

let unread = [];

async function apply(tx, event) {
  Array.from(unread);
  unread = [];
  if (event.data.query) {
    // The query stays unfinished until the next event.
    unread = tx.prepare(event.data.query).iterate();
    unread.next();
  }
  const row = `(${event.position}, '${event.stream}', ${event.version}, '${event.data.text}')`;
  for (const statement of statements) await tx[isPostgres ? "query" : "exec"](statement.replace("?", row));
}

const model = (isPostgres ? postgresModel : sqliteModel)(database, { schema, tables, apply });
const store = connect(url);
store.readModel(name, { tags: name }, model, { onError: "skip" });
store.run();
