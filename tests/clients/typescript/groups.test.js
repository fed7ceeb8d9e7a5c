/** Consumer groups: what the shared cases do not cover. access.test.js has the tests that need TLS or grants. */

const assert = require("node:assert/strict");
const { once } = require("node:events");
const net = require("node:net");
const { describe, it } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { decodeMultiStream, encode } = require("@msgpack/msgpack");
const annal = require("@annal/client");
const { fireTimers } = require("@annal/client/testing");
const { all, block, until, useNode } = require("./fixture.js");
const { inside } = require("./simulated.js");

const { Frames } = inside("connection/link.js");
const test = useNode();
const query = () => ({ categories: test.name });
const status = () => test.store.groupGet(test.name);
const outputs = async () => all(test.store.read({ categories: `Out${test.name}` }));
const output = (data, id = 1) => ({ stream: `Out${test.name}-${id}`, type: "T", data });
const reaches = async (position) => until(async () => (await status()).floor >= position);

/** Creates the group, and runs a worker whose lease does not expire unless the options say so. */
async function start(handler, options = {}, worker = test.connect()) {
  await test.store.groupPut(test.name, { query: query(), key: options.key });
  worker.group(test.name, query(), handler, { leaseMs: 600_000, retryMs: 0, ...options });
  const running = worker.run();
  running.catch(() => {}); // the test awaits it later
  return { worker, running };
}

/** Returns a client behind a proxy, which cuts the connection instead of relaying a response if `drops` says so. */
async function behindProxy(context, drops) {
  const server = net.createServer((client) => {
    const node = net.connect(new URL(test.node.url).port, "127.0.0.1");
    const [responses, sent] = [new Frames(), new Map()];
    const relayRequests = async () => {
      for await (const message of decodeMultiStream(client)) {
        sent.set(message[1], message);
        node.write(encode(message));
      }
    };
    relayRequests().catch(() => {});
    node.on("data", (data) => {
      responses.feed(data);
      for (let message = responses.next(); message; message = responses.next()) {
        const [, , method, [params]] = sent.get(message[1]);
        if (message[2] === null && drops(method, params, message[3])) return client.destroy();
      }
      client.write(data);
    });
    client.on("error", () => {}).on("close", () => node.destroy());
    node.on("error", () => {}).on("close", () => client.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  return test.connect({ url: `annal://127.0.0.1:${server.address().port}?follow=off&timeout_ms=3600000` });
}

/** Returns a filter for behindProxy() that drops the first response for which each condition holds. */
function firstOf(...conditions) {
  const left = new Set(conditions);
  const drops = (...call) => [...left].some((condition) => condition(...call) && left.delete(condition));
  return Object.assign(drops, { left });
}

describe("the methods", () => {
  it("return a group's settings in the form that groupPut() accepts", async () => {
    const { store, name } = test;
    const settings = {
      query: [{ types: ["T"], streamPrefix: name }],
      key: { tag: "customer:" },
      leaseMs: 1234,
      maxAttempts: 0,
      retryMs: 5,
      maxParked: 6,
    };
    assert.equal(await store.groupPut(name, { ...settings, metadata: { a: 1 } }), 1);
    const [{ metadataBytes, ...listed }] = await all(store.groups({ prefix: name }));
    assert.deepEqual(listed, { ...listed, ...settings, name, revision: 1 });
    assert.equal(String(metadataBytes), '{"a":1}');
    await assert.rejects(store.groupPut(name, { ifRevision: 0 }), annal.WrongExpectedVersion);
  });

  it("reject arguments that would do something else than they say", async () => {
    const { store, name } = test;
    await assert.rejects(store.groupUnpark(name, { positions: undefined }), TypeError);
    await assert.rejects(store.groupPut(name, { query: query(), lease_ms: 1 }), TypeError);
    await assert.rejects(store.groupAck({ group: name, name: "a" }, { positions: 1 }), TypeError);
    await assert.rejects(store.append(output(1), { ack: null }), TypeError);
    await assert.rejects(store.groupFetch(name, { waitMs: 10_001 }), RangeError);
    assert.throws(() => store.group(name, undefined, () => {}), TypeError);
    assert.throws(() => store.group(name, query(), () => {}, { onError: "skip" }), TypeError);
    assert.throws(() => store.group(name, query(), () => {}, { concurrency: 0 }), RangeError);
  });

  it("release a lease whose response was lost, and fetch again", async (context) => {
    await test.put([1]);
    await test.store.groupPut(test.name, { query: query(), leaseMs: 600_000 });
    const drops = firstOf((method) => method === "group_fetch");
    const { events } = await (await behindProxy(context, drops)).groupFetch(test.name);
    assert.deepEqual([drops.left.size, events.length, events[0].attempt], [0, 1, 1]);
  });
});

describe("a worker", () => {
  it("stores its output as a process of the same name would, with codecs and the metadata hook", async () => {
    const types = { T: { encode: (date) => date.getTime(), decode: (ms) => new Date(ms) } };
    const worker = test.connect({ types, metadata: () => ({ tenant: "a" }) });
    const last = await test.put([1000]);
    await start(({ data }) => [1, 2].map((id) => output(new Date(data.getTime() + id), id)), {}, worker);
    await reaches(last);
    const cause = (await test.store.event({ position: last })).id;
    const metadata = { tenant: "a", correlation_id: cause, causation_id: cause };
    assert.deepEqual(
      (await outputs()).map(({ id, data, metadata }) => [id, data, metadata]),
      [0, 1].map((index) => [annal.idFromName(cause, `${test.name}/${index}`), 1001 + index, metadata]),
    );
  });

  it("handles keys concurrently, and the events of each key in order", async () => {
    const seen = new Map();
    const handler = async ({ stream, data }) => {
      seen.set(stream, [...(seen.get(stream) ?? []), data]);
      await until(() => seen.size === 3);
      return data % 3 === 0 ? output(data) : undefined;
    };
    const values = Array.from({ length: 30 }, (_, index) => index);
    let last;
    for (const id of [1, 2, 3]) last = await test.put(values, `${test.name}-${id}`);
    await start(handler, { concurrency: 3 });
    await reaches(last);
    assert.deepEqual([...seen.values()], [values, values, values]);
    assert.equal((await outputs()).length, 30);
  });

  it("keeps its lease while the handler takes longer than the lease lasts", async () => {
    const last = await test.put([1]);
    await start(() => sleep(700, output(1)), { leaseMs: 400, maxAttempts: 0 });
    await reaches(last); // a stall can cost an attempt, but without renewals none would succeed
    assert.equal((await outputs()).length, 1);
  });

  it("keeps the leases of all loops while a handler blocks the event loop", async () => {
    await test.put([1]);
    const last = await test.put([2], `${test.name}-2`);
    await start(({ data }) => block(700) ?? output(data), { leaseMs: 400, maxAttempts: 0, concurrency: 2 });
    await reaches(last);
    assert.equal((await outputs()).length, 2);
  });

  it("acknowledges an event while the next one is still being handled", async () => {
    await test.put([1, 2]);
    const last = await test.put([3]);
    await start(({ data }) => (data === 3 ? reaches(last - 1) : undefined), { maxAttempts: 1 });
    await reaches(last);
  });

  it("handles each event once although responses are lost", async (context) => {
    const drops = firstOf(
      (method) => method === "group_put",
      (method, _, result) => method === "group_fetch" && result.events.length > 0,
      (method, params) => method === "group_ack" && params.positions.length > 0,
      (method, params) => method === "group_ack" && params.failed.length > 0,
      (method) => method === "append",
    );
    const calls = [];
    const handler = ({ data, attempt }) => {
      calls.push(`${data}/${attempt}`);
      if (data === 4 && attempt === 1) throw new Error("once");
      return data % 3 === 0 ? output(data) : undefined;
    };
    const last = await test.put([1, 2, 3, 4, 5, 6]);
    await start(handler, {}, await behindProxy(context, drops));
    await reaches(last);
    assert.deepEqual(calls, ["1/1", "2/1", "3/1", "4/1", "4/2", "5/1", "6/1"]);
    assert.deepEqual([drops.left.size, (await outputs()).length], [0, 2]);
  });

  it("logs each failure with its stream and position, but stores no error message", async () => {
    class Declined extends Error {}
    const handlers = [
      () => Promise.reject(new Declined("card of Ada")),
      () => Promise.reject("card of Ada"),
      () => Promise.reject(new annal.Park(`a${"é".repeat(200)}`)),
      () => ({ events: output(1), expect: 7 }),
      () => ({ events: output(1), condition: { failIf: query() } }),
      () => ({ events: output(1), expected: 7 }),
    ];
    let last;
    for (const index of handlers.keys()) last = await test.put([index], `${test.name}-${index}`);
    await start(({ data }) => handlers[data](), { maxAttempts: 1 });
    await until(async () => (await status()).parked === handlers.length);
    assert.deepEqual(
      (await status()).parkedEvents.map(({ reason }) => reason),
      ["Declined", "Error", `a${"é".repeat(99)}`, "WrongExpectedVersion", "ConditionFailed", "TypeError"],
    );
    await test.warned(`position ${last} (stream ${test.name}-5, version 1)`);
    assert.deepEqual(await outputs(), []);
  });

  it("continues after a reset, and stores no output twice even if the handler returns more", async () => {
    const { store, name } = test;
    const calls = [];
    const last = await test.put([1, 2]);
    await start(async ({ data }) => {
      if (calls.push(data) === 2) await store.groupPut(name, { reset: true });
      return calls.length === 3 ? [output(data), output("more")] : output(data);
    });
    await until(() => calls.length === 4);
    await reaches(last);
    assert.deepEqual([calls, (await outputs()).map(({ data }) => data)].flat(), [1, 2, 1, 2, 1, 2]);
  });

  it("stops without handling anything if the group is reset with another query", async () => {
    const { store, name } = test;
    const calls = [];
    const { running } = await start(({ data }) => void calls.push(data));
    await reaches(await test.put([1]));
    await store.append(output(2));
    await store.groupPut(name, { query: { categories: `Out${name}` }, reset: true });
    await assert.rejects(running, { code: "INVALID_ARGUMENT", argument: "query" });
    assert.deepEqual([calls, (await status()).leased], [[1], 0]);
  });

  it("whose group is deleted stops, and leaves the other consumers running", async () => {
    const { store, name } = test;
    store.process(`other-${name}`, query(), () => {});
    const last = await test.put([1]);
    const { running } = await start(() => store.groupDelete(name), { concurrency: 2 }, store);
    await test.warned("NotFound");
    assert((await store.checkpointWait(`other-${name}`, await test.put([2]))) > last);
    store.stop();
    await assert.rejects(running, annal.NotFound);
    await assert.rejects(status(), annal.NotFound);
  });

  it("that may not create its group joins an existing one, and leaves a deleted one deleted", async () => {
    const { store, name } = test;
    const { running } = await start(() => {}, { create: false });
    await reaches(await test.put([1]));
    assert.equal((await status()).leaseMs, 600_000);
    await store.groupDelete(name);
    await assert.rejects(running, annal.NotFound);
    store.group(name, query(), () => {}, { create: false, start: "end" });
    await test.put([2]);
    await assert.rejects(store.run(), annal.NotFound);
    await assert.rejects(status(), annal.NotFound);
  });

  it("that starts at the end handles what its client appends after registering it", async () => {
    const { store, name } = test;
    const calls = [];
    await test.put([1]);
    store.group(name, query(), ({ data }) => void calls.push(data), { start: "end", leaseMs: 600_000 });
    const last = await test.put([2]);
    store.run();
    await reaches(last);
    assert.deepEqual(calls, [2]);
  });

  it("repeats nothing when it is stopped and run again, even at once", async () => {
    const { store } = test;
    const calls = [];
    const last = await test.put([1, 2, 3, 4, 5, 6]);
    const handler = ({ data, attempt }) => {
      calls.push(`${data}/${attempt}`);
      if (data === 2 || data === 4) store.stop();
      if (data === 2) store.run();
    };
    await (await start(handler, { concurrency: 2 }, store)).running;
    assert.equal(calls.length, 4);
    store.run();
    await reaches(last);
    assert.deepEqual(calls, ["1/1", "2/1", "3/1", "4/1", "5/1", "6/1"]);
  });

  it("reports a cluster that it cannot reach, and keeps trying", async (context) => {
    const server = net.createServer((socket) => socket.destroy());
    await once(server.listen(0, "127.0.0.1"), "listening");
    context.after(() => server.close());
    const address = `127.0.0.1:${server.address().port}`;
    const worker = test.connect({ url: `annal://${address}?timeout_ms=100` });
    worker.group(test.name, query(), () => {});
    const running = worker.run();
    await test.warned(address);
    await once(server, "connection");
    worker.stop();
    await running;
  });

  it("that is idle can be stopped while the cluster is unreachable", async (context) => {
    let isDown = false;
    const worker = await behindProxy(context, (method) => {
      if (method === "group_fetch") isDown = true;
      else if (isDown) worker.stop(); // it is reconnecting, to release the lease that it may have
      return isDown;
    });
    await test.put([1]);
    await (await start(() => assert.fail(), {}, worker)).running;
  });

  it("acknowledges and releases when its client is closed, even by its own handler", async () => {
    const last = await test.put([1, 2, 3]);
    const worker = test.connect();
    await (await start(({ data }) => (data === 3 ? worker.close() : undefined), {}, worker)).running;
    const { events } = await test.store.groupFetch(test.name);
    assert.deepEqual([events.length, events[0].position, events[0].attempt], [1, last, 1]);
  });
});

describe("timers", () => {
  it("fireTimers leaves the timers that its handler starts", async () => {
    const timer = (data) => ({ stream: `${test.name}-1`, type: "T", data });
    await test.store.groupPut(test.name, { query: query(), delayMs: 600_000 });
    await test.store.append([timer(1), timer(10)]);
    const { worker, running } = await start(({ data }) => timer(data + 1));
    await fireTimers(test.store, test.name);
    await fireTimers(test.store, test.name);
    worker.stop();
    await running;
    const stored = (await all(test.store.read(query()))).map(({ data }) => data);
    assert.deepEqual(stored, [1, 10, 2, 11, 3, 12]);

    await assert.rejects(test.store.retentionPut({ category: test.name }, { maxAgeS: 600 }), /with a delay/);
  });
});
