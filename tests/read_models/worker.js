/** The TypeScript read models of faults.py. `plan` maps the number of a call of apply() to the fault that it meets. */

const { connect } = require("@annal/client");
const { open, openModel } = require("./drivers.js");

const { url, target, driver, models, policy, plan, kind, rebuild } = JSON.parse(process.argv[2]);
const [{ name, on_removal: onRemoval }, ...others] = models;
const isPostgres = driver === "pg";
const run = async (tx, sql) => (isPostgres ? tx.query(sql) : tx.exec(sql));
const DISCARD = new Error();
let calls = 0;
let atCommit; // the fault that the end of this transaction meets

async function inject(tx, fault) {
  if (fault === "crash") process.exit(9);
  else if (fault === "raise") throw new RangeError("a handler's passing failure");
  else if (fault === "lose" && isPostgres) {
    // The driver's error for the next query has no code.
    const ended = new Promise((resolve) => tx.once("end", resolve));
    const { rows } = await tx.query("SELECT pg_backend_pid() AS pid");
    await database.query("SELECT pg_terminate_backend($1)", [rows[0].pid]);
    await ended;
  } else if (fault === "lose") {
    // A full database makes SQLite roll back.
    tx.exec("PRAGMA max_page_count = 1");
    await run(tx, `INSERT INTO ${name} VALUES (0, zeroblob(10000000), 0, NULL)`).finally(() =>
      tx.exec("PRAGMA max_page_count = 1000000"),
    );
  } else if (fault === "busy" && isPostgres) await run(tx, "DO $$ BEGIN RAISE deadlock_detected; END $$");
  else if (fault === "busy") open(driver, target).exec("PRAGMA busy_timeout = 0; BEGIN IMMEDIATE");
  else if (fault === "commit" || fault === "roll_back") await run(tx, fault.replace("_", ""));
  else if (fault === "swallow")
    await run(tx, "INSERT OR ROLLBACK INTO annal_bookmarks SELECT * FROM annal_bookmarks").catch(() => {});
  else if (fault) atCommit = fault;
}

async function write(tx, table, { position, stream, version, data }) {
  if (table.endsWith("_logins")) {
    const login = position % 2;
    await run(tx, `INSERT INTO ${table} VALUES ('${stream}', NULL, 0) ON CONFLICT (stream) DO UPDATE SET login = NULL`);
    const where = `stream = '${stream}' AND NOT EXISTS (SELECT 1 FROM ${table} WHERE login = ${login})`;
    await run(tx, `UPDATE ${table} SET login = ${login}, total = total + ${position} WHERE ${where}`);
    return;
  }
  if (data.opens)
    await run(tx, `INSERT INTO ${table}_totals VALUES ('${stream}', '${stream}', 0) ON CONFLICT DO NOTHING`);
  await run(tx, `INSERT INTO ${table} VALUES (${position}, '${stream}', ${version}, '${stream}')`);
  await run(tx, `UPDATE ${table}_totals SET total = total + ${position} WHERE stream = '${stream}'`);
}

async function apply(tx, event) {
  const fault = plan[++calls];
  await inject(tx, fault);
  await write(tx, name, event);
  if (event.data.poison && event.version % 2)
    await run(tx, "INSERT INTO annal_bookmarks SELECT * FROM annal_bookmarks");
  if (event.data.poison) throw new RangeError("poison");
  return fault === "garbage" ? [false, 0, "skip", new Error()][calls % 4] : undefined;
}

const database = open(driver, target);
const model = openModel(database, { schema: models[0].schema, tables: models[0].tables, onRemoval, apply });
const provided = model.transaction.bind(model);

async function failingCommit(work) {
  atCommit = undefined;
  await provided(async (tx) => {
    await work(tx);
    if (atCommit === "fail_commit") throw new Error("the commit has failed");
    if (atCommit === "discard") throw DISCARD;
  }).catch((error) => error === DISCARD || Promise.reject(error));
  if (atCommit === "lose_commit_response") throw new Error("the response to the commit was lost");
}

let connection;
async function broken(work) {
  if (!connection) {
    await provided(async () => {}); // creates the tables
    connection = isPostgres ? await database.connect() : database;
    if (isPostgres) connection.on("error", () => (connection = undefined));
  }
  const tx = connection;
  const end = { commits_after_error: "COMMIT", always_rolls_back: "ROLLBACK" }[kind];
  if (kind !== "autocommit") await run(tx, "BEGIN");
  await work(tx).finally(() => end && run(tx, end));
}

if (kind === "provided" || kind.startsWith("apply_")) model.transaction = failingCommit;
else Object.assign(model, { transaction: broken, apply });

(async () => {
  const store = connect(url);
  const query = { categories: name, types: "Added" };
  store.readModel(name, query, model, { onError: policy });
  for (const second of others) {
    const { schema, tables, on_removal: onRemoval } = second;
    const options = { schema, tables, onRemoval, apply: (tx, one) => write(tx, second.name, one) };
    store.readModel(second.name, query, openModel(isPostgres ? database : open(driver, target), options));
  }
  if (rebuild) await store.rebuild(name);
  const runs = models.map((one) => store.run({ names: [one.name] }));
  await Promise.all(runs).catch((error) => process.stdout.write(`${error}\n`, () => process.exit(3)));
})();
