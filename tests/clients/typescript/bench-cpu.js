/** One measurement for tests/bench/clients/main.py: `bench-cpu.js CLIENT WORKLOAD URL BATCH_FILE EVENTS`. */

const { randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");

const PAGE = 1000;
const [client, workload, url, path, events] = process.argv.slice(2);
const batch = JSON.parse(readFileSync(path, "utf8"));

function annal() {
  const store = require("@annal/client").connect(url);
  return {
    close: () => store.close(),
    async read(count) {
      let total = 0;
      for await (const event of store.read({}, { limit: count })) total += event.data.total;
      return total;
    },
    async subscription(count) {
      let [total, left] = [0, count];
      for await (const delivered of store.follow()) {
        for (const event of delivered.events) {
          total += event.data.total;
          if (--left === 0) return total;
        }
      }
    },
    async append(count) {
      let appended = 0;
      while (appended < count) {
        const stream = `Order-${randomUUID()}`;
        appended += (await store.append(batch.map((data) => ({ stream, type: "OrderPlaced", data })))).version;
      }
      return appended;
    },
  };
}

async function postgres() {
  const connection = new (require("pg").Client)(url);
  await connection.connect();
  const rows = batch.map((_, row) => `(${[1, 2, 3, 4, 5].map((column) => `$${5 * row + column}`)})`);
  const insert = { name: "insert", text: `INSERT INTO events (version, id, stream, type, data) VALUES ${rows}` };
  const page =
    "SELECT position, version, stream, type, data FROM events WHERE position > $1 ORDER BY position LIMIT $2";
  return {
    close: () => connection.end(),
    async read(count) {
      let total = 0;
      for (let after = 0; after < count; after += PAGE) {
        const result = await connection.query(page, [after, Math.min(PAGE, count - after)]);
        for (const row of result.rows) total += row.data.total;
      }
      return total;
    },
    async append(count) {
      let appended = 0;
      while (appended < count) {
        const stream = `Order-${randomUUID()}`;
        const values = batch.flatMap((data, row) => [row + 1, randomUUID(), stream, "OrderPlaced", data]);
        appended += (await connection.query({ ...insert, values })).rowCount;
      }
      return appended;
    },
  };
}

async function main() {
  const store = await { annal, postgres }[client]();
  await store[workload](Number(events)); // the JIT compiler needs a longer warm-up than Python
  const begun = process.cpuUsage();
  const result = await store[workload](Number(events));
  const { user, system } = process.cpuUsage(begun);
  console.log(JSON.stringify({ seconds: (user + system) / 1e6, result }));
  await store.close();
}

main();
