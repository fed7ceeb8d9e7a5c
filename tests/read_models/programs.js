/** Runs the generated read models of releases.py. Creates a file with the error of each model that stops. */

const { readFileSync, writeFileSync } = require("node:fs");
const { connect } = require("@annal/client");
const { open, openModel } = require("./drivers.js");

const { url, driver, programs } = JSON.parse(readFileSync(process.argv[2], "utf8"));
const store = connect(url);
const databases = {};

async function run({ name, target, schema, tables, statements, query, policy, on_removal: onRemoval }) {
  const apply = async (tx, event) => {
    const fill = (statement) => statement.replace(/\{(\w+)\}/g, (_, key) => event.data[key] ?? event[key]);
    for (const statement of statements) await tx[driver === "pg" ? "query" : "exec"](fill(statement));
  };
  databases[target] ??= open(driver, target);
  if (driver !== "pg") databases[target].exec("PRAGMA busy_timeout = 60000");
  const model = openModel(databases[target], { schema, tables, apply, ...(onRemoval && { onRemoval }) });
  store.readModel(name, query, model, { onError: policy });
  await store.run({ names: [name] });
}

for (const program of programs) run(program).catch((error) => writeFileSync(program.failure, String(error)));
