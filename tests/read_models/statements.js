/** The TypeScript read model of test_tables.py. Its apply() runs the given statements. */

const { appendFileSync, readFileSync } = require("node:fs");
const { connect } = require("@annal/client");
const { open, openModel } = require("./drivers.js");

const { url, target, driver, name, schema, tables, statements, policy, rebuild, pauses } = JSON.parse(process.argv[2]);
const isPostgres = driver === "pg";
const database = open(driver, target);
if (!isPostgres) database.exec("PRAGMA busy_timeout = 600000"); // the model must not wait in the driver regardless

let unread = [];

async function apply(tx, event) {
  Array.from(unread);
  unread = [];
  if (event.data.query) {
    // The query stays unfinished until the next event.
    unread = tx.prepare(event.data.query).iterate();
    unread.next();
  }
  if ("value" in event.data) await tx.query(event.data.sql.replace("?", "$1"), [event.data.value]);
  const row = `(${event.position}, '${event.stream}', ${event.version}, '${event.data.text}')`;
  for (const statement of statements) await tx[isPostgres ? "query" : "exec"](statement.replace("?", row));
}

function reportPauses() {
  const before = performance.now();
  setTimeout(() => {
    appendFileSync(pauses, `${(performance.now() - before) / 1000}\n`);
    reportPauses();
  }, 5);
}

async function rebuildAndExit() {
  await store.rebuild(name);
  if (rebuild === "twice") {
    console.log();
    readFileSync(0);
    await store.rebuild(name);
  }
  process.exit();
}

const { forgets, plan, query = { tags: name } } = JSON.parse(process.argv[2]);
const forget = forgets ? (tx) => forgets === true || tx.query(forgets) : undefined;
const onRemoval = plan ?? undefined;
const store = connect(url);
store.readModel(name, query, openModel(database, { schema, tables, apply, forget, onRemoval }), { onError: policy });
if (pauses) reportPauses();
if (rebuild) rebuildAndExit();
else store.run();
