/** The TypeScript twin of guests_model.py, with the same arguments and output. */

const { connect, postgresModel, sqliteModel } = require("@annal/client");

const [url, target, name, position] = process.argv.slice(2);
const isPostgres = target.startsWith("postgresql:");
const database = isPostgres ? new (require("pg").Pool)({ connectionString: target }) : new (require("libsql"))(target);
const model = (isPostgres ? postgresModel : sqliteModel)(database, {
  schema: `CREATE TABLE IF NOT EXISTS ${name} (position bigint PRIMARY KEY, stream text, version bigint, name text)`,
  tables: [name],
  onRemoval: "rows",
  async apply(tx, event) {
    const row = [event.position, event.stream, event.version, event.data.name];
    if (isPostgres) await tx.query(`INSERT INTO ${name} VALUES ($1, $2, $3, $4)`, row);
    else tx.prepare(`INSERT INTO ${name} VALUES (?, ?, ?, ?)`).run(...row);
    console.log(event.position);
  },
});

(async () => {
  const store = connect(url);
  store.readModel(name, { categories: "Guest", types: "Registered" }, model);
  const running = store.run();
  await Promise.race([running, store.checkpointWait(name, Number(position))]);
  await store.close();
  await running;
  await (isPostgres ? database.end() : database.close());
})();
