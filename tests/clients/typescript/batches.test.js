/** With `batch`, a consumer stores what it would store without, in fewer appends, and blames only the event at fault. */

const assert = require("node:assert/strict");
const { beforeEach, describe, it, mock } = require("node:test");
const { Timeout } = require("@annal/client");
const { all, block, until, useNode } = require("./fixture.js");

const FAULTS = ["throws", "unencodable", "rejected"];
const test = useNode();
let inputs, outputs, worker, calls, appends, last;

beforeEach(async () => {
  [inputs, outputs] = [{ categories: `In${test.name}` }, { categories: `Out${test.name}` }];
  [worker, calls] = [test.connect(), new Map()];
  appends = mock.method(worker.appender, "send").mock;
  await test.put([0], `Gone-${test.name}`);
  await test.store.streamTombstone(`Gone-${test.name}`);
});

async function put(plans, keys = 1000) {
  const events = plans.map((plan, n) => ({ stream: `In${test.name}-${n % keys}`, type: "T", data: { n, plan } }));
  last = (await test.store.append(events)).position;
  return all(test.store.read(inputs, { after: last - plans.length }));
}

const reused = {};
function handle({ stream, data: { n, plan } }) {
  calls.set(n, (calls.get(n) ?? 0) + 1);
  reused.n = n;
  if (plan === "throws") throw new RangeError();
  if (plan === "unencodable") return { stream, type: "Done", data: { n: Number.NaN } };
  if (plan === "rejected") return { stream: `Gone-${test.name}`, type: "Done" };
  return Array.from({ length: plan }, () => ({ stream: stream.replace("In", "Out"), type: "Done", data: reused }));
}

async function runUntil(condition) {
  const running = worker.run();
  await until(condition);
  worker.stop();
  await running;
}

const isProcessed = async () => (await test.store.checkpointGet(test.name))?.position >= last;
const isFault = ({ data }) => FAULTS.includes(data.plan);
const stored = async () => (await all(test.store.read(outputs))).map(({ data }) => data.n);
const outputOf = (events) => events.flatMap(({ data }) => Array(data.plan).fill(data.n));
const ascending = (numbers) => [...numbers].sort((a, b) => a - b);
const mixed = () => Array.from({ length: 300 }, (_, n) => ((n * 37) % 101 < 6 ? FAULTS[n % 3] : (n * 7) % 3));
const status = () => test.store.groupGet(test.name);

describe("a process with batches", () => {
  it("needs one append for a batch, and a lone event does not wait", async () => {
    const events = await put(Array(1000).fill(1));
    worker.process(test.name, inputs, handle, { batch: 250 });
    await runUntil(isProcessed);
    assert.ok(appends.callCount() <= 20, `${appends.callCount()} appends`);
    events.push(...(await put([1])));
    await runUntil(isProcessed);
    assert.deepEqual(await stored(), outputOf(events));
  });

  it("blames only the events at fault, also after a rewind", async () => {
    const [events, blamed] = [await put(mixed()), []];
    const onError = (_error, { position }, attempt) => blamed.push([position, attempt]) && "skip";
    worker.process(test.name, inputs, handle, { batch: 40, onError });
    await runUntil(isProcessed);
    assert.deepEqual(
      blamed,
      events.filter(isFault).map(({ position }) => [position, 1]),
    );
    assert.deepEqual(new Set(calls.values()), new Set([1]));
    events.push(...(await put(Array(30).fill(1))));
    const { epoch } = await test.store.checkpointGet(test.name);
    await test.store.checkpointPut(test.name, events[7].position, { epoch });
    await runUntil(isProcessed);
    assert.deepEqual(await stored(), outputOf(events.filter((event) => !isFault(event))));
  });

  it("stores its progress while a rewind repeats only outputs that exist", async () => {
    const [events, seen] = [await put([1, 1]), []];
    const handler = async (event) => {
      seen.push((await test.store.checkpointGet(test.name)).position);
      if (seen.length === 3) block(1100); // until a checkpoint is due
      return handle(event);
    };
    worker.process(test.name, inputs, handler);
    await runUntil(isProcessed);
    const { epoch } = await test.store.checkpointGet(test.name);
    await test.store.checkpointPut(test.name, 0, { epoch });
    await runUntil(isProcessed);
    assert.equal(seen.at(-1), events[0].position);
  });

  it("has stored everything before the fault that stops it", async () => {
    const events = await put([...Array(20).fill(1), "rejected", ...Array(20).fill(1)]);
    worker.process(test.name, inputs, handle, { batch: 100 });
    await assert.rejects(worker.run(), { code: "STREAM_TOMBSTONED" });
    assert.deepEqual(await stored(), outputOf(events.slice(0, 20)));
    assert.equal((await test.store.checkpointGet(test.name)).position, events[19].position);
  });

  it("stores the bytes that a reused buffer had when the handler returned", async () => {
    const [events, buffer] = [await put([1, 1, 1]), Buffer.alloc(1)];
    const reuse = ({ stream, data }) => {
      buffer.write(`${data.n}`);
      return { stream: stream.replace("In", "Out"), type: "Done", data: buffer, metadata: buffer };
    };
    worker.process(test.name, inputs, reuse, { batch: 100 });
    await runUntil(isProcessed);
    const found = (await all(test.store.read(outputs))).map(({ data, metadata }) => [data, metadata]);
    assert.deepEqual(
      found,
      events.map(({ data }) => [data.n, data.n]),
    );
  });

  it("rejects an invalid size", () => {
    assert.throws(() => worker.process(test.name, inputs, handle, { batch: 0 }), /batch/);
    assert.throws(() => worker.group(test.name, inputs, handle, { batch: 1.5 }), /batch/);
  });
});

describe("a group with batches", () => {
  beforeEach(() => test.store.groupPut(test.name, { query: inputs }));

  it("needs few appends", async () => {
    const events = await put(Array(1111).fill(1));
    worker.group(test.name, inputs, handle, { batch: 1000 });
    await runUntil(async () => (await test.store.count(outputs)) === events.length);
    assert.ok(appends.callCount() <= 100, `${appends.callCount()} appends`);
    assert.deepEqual(ascending(await stored()), outputOf(events));
  });

  it("parks only the events at fault", async () => {
    const [parked, done] = [new Map(), []];
    for (const event of await put(mixed(), 40)) {
      if (isFault(event) && !parked.has(event.stream)) parked.set(event.stream, event.position);
      if (!parked.has(event.stream)) done.push(event);
    }
    const expected = outputOf(done);
    worker.group(test.name, inputs, handle, { batch: 40, maxAttempts: 1 });
    await runUntil(async () => (await status()).parked === parked.size && (await stored()).length === expected.length);
    assert.deepEqual(
      (await status()).parkedEvents.map(({ position }) => position),
      [...parked.values()],
    );
    assert.deepEqual(ascending(await stored()), expected);
  });

  it("checks an output against the earlier ones of its batch", async () => {
    await put(Array(120).fill(1));
    const sell = ({ data }) => {
      const seat = data.n >> 1;
      const events = {
        stream: `Out${test.name}-${seat}`,
        type: "Sold",
        data: { n: seat },
        tags: `${test.name}:${seat}`,
      };
      return seat % 2 ? { events, expect: "no_stream" } : { events, condition: { failIf: { tags: events.tags } } };
    };
    worker.group(test.name, inputs, sell, { batch: 100, maxAttempts: 1 });
    await runUntil(async () => (await status()).parked + (await stored()).length === 120);
    assert.deepEqual(ascending(await stored()), [...Array(60).keys()]);
  });

  it("loses no waiting output if a handler blocks the event loop", async () => {
    const events = await put(Array(11).fill(1));
    const blocking = async (event) => {
      if (event.data.n !== 5) return handle(event);
      block(5500);
      const { floor } = await status();
      const found = await stored();
      for (const { position, data } of events) assert.ok(position > floor || found.includes(data.n));
      return handle(event);
    };
    worker.group(test.name, inputs, blocking, { batch: 100, maxAttempts: 1 });
    await runUntil(async () => (await status()).floor >= last || (await status()).parked > 0);
    assert.deepEqual(ascending(await stored()), outputOf(events));
  });
});

describe("a long read", () => {
  it("takes few round trips", async () => {
    for (let round = 0; round < 5; round++) await test.put(Array(10_000).fill(0));
    const pages = mock.method(worker.requests, "query").mock;
    assert.equal((await all(worker.read(test.stream))).length, 50_000);
    assert.ok(pages.callCount() <= 8, `${pages.callCount()} pages`);
  });
});

describe("a slow link", () => {
  for (const kind of ["process", "group"]) {
    it(`gets more time from a ${kind} after each timeout`, async () => {
      // The link needs 1000 s for an append of 1 MB, and 200 s for a fetch. Shorter calls time out at once.
      const [{ requests }, needs, timeouts] = [worker, { append: 1_000_000, group_fetch: 200_000 }, []];
      const send = requests.send.bind(requests);
      mock.method(requests, "send", async (method, params, options, how) => {
        const [timeoutMs] = requests.deadlineOf(options);
        if (method === "append") timeouts.push(timeoutMs);
        if (timeoutMs < needs[method]) throw new Timeout("no response");
        return send(method, params, options, how);
      });
      await put([1]);
      const output = { stream: `Out${test.name}-1`, type: "Done", data: { n: "x".repeat(1 << 20) } };
      worker[kind](test.name, inputs, () => output, { batch: 10 });
      await runUntil(async () => (await stored()).length === 1);
      assert.ok(timeouts[0] > requests.machine.address.timeoutMs + 16_000);
      assert.deepEqual(timeouts, ascending(new Set(timeouts)));
    });
  }

  it("is tried with small pages before a read asks for large ones", async () => {
    await test.store.append(Array.from({ length: 1000 }, () => ({ stream: `In${test.name}-0`, type: "T" })));
    await put(Array(30).fill("x".repeat(100_000)), 1);
    const pages = mock.method(worker.requests, "eventsOnDemand").mock;
    await all(worker.read(`In${test.name}-0`, { timeoutMs: 3_600_000 }));
    assert.deepEqual(
      pages.calls.map((call) => call.arguments[0].events.length),
      [1000, 2, 10, 18],
    );
  });
});
