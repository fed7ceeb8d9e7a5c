/** Does a job with the TypeScript client. meter.py describes the exchange. */

const { createInterface } = require("node:readline");
const { DatabaseSync } = require("node:sqlite");
const { connect, sqliteModel } = require("@annal/client");

const job = JSON.parse(process.argv[2]);
const store = connect(job.url);
const items = job.query?.length ? job.query : [{}];
const query = items.map(({ stream_prefix, ...rest }) => (stream_prefix ? { streamPrefix: stream_prefix } : rest));
const sale = (total) => ({ stream: `${job.category}-0`, type: "Sold", data: { ...job.data, total }, tags: job.category });
const add = (total, event) => total + event.data.amount;
let streams = 0;

async function read(options) {
  let events = 0;
  for await (const event of store.read(query, options)) events += event.data !== null;
  return events;
}

async function append() {
  const stream = `${job.category}-${streams++}`;
  const events = Array.from({ length: job.batch }, () => ({ stream, type: "Sold", data: job.data }));
  await store.append(events, { expect: 0 });
  return job.batch;
}

function consume() {
  const { promise, resolve } = Promise.withResolvers();
  let handled = 0;
  const handle = ({ stream, position }) => {
    if (++handled === job.events) resolve(handled);
    return job.output ? { stream: `Out${stream}`, type: "Done", data: { of: position } } : undefined;
  };
  if (job.consumer === "model") {
    const schema = "CREATE TABLE IF NOT EXISTS totals (stream TEXT PRIMARY KEY, n INTEGER)";
    let upsert;
    const apply = (tx, event) => {
      upsert ??= tx.prepare("INSERT INTO totals VALUES (?, 1) ON CONFLICT DO UPDATE SET n = n + 1");
      upsert.run(event.stream);
      handle(event);
    };
    const database = new DatabaseSync(`${job.directory}/${job.category}.db`);
    const model = sqliteModel(database, { schema, tables: ["totals"], onRemoval: "replay", apply });
    store.readModel(job.category, query, model);
  } else if (job.consumer === "group") store.group(job.category, query, handle, { concurrency: 4 });
  else if (job.consumer === "timers") store.onTimer(job.category, handle, { concurrency: 4, batch: job.batch });
  else store.process(job.category, query, handle, { batch: job.batch });
  return Promise.race([promise, store.run()]);
}

const snapshots = { initial: 0, fold: add, snapshotEvery: 100, snapshotType: "total" };
const kinds = {
  read,
  append,
  consume,
  last: () => read({ backward: true, limit: 1 }),
  count: async () => Number((await store.count(query)) === job.expected),
  decide: () => store.decide(query, (events) => sale(events.reduce(add, 0))).then(() => 1),
  update: () => store.update(`${job.category}-0`, snapshots, sale).then(() => 1),
};

async function main() {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  await store.head();
  console.log("0");
  await lines.next();
  let units = 0;
  for (let round = 0; round < job.repeat; round++) units += await kinds[job.kind]();
  console.log(String(units));
  await lines.next();
}

main();
