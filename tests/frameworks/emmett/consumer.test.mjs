/** The lifecycle of consumers, and what their processors receive. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, afterEach, beforeEach, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@annal/client";
import { getAnnalEventStore } from "@annal/client/emmett";
import * as emmett from "@event-driven-io/emmett";

const client = connect();
const store = getAnnalEventStore(client);
let category;
let stream;
let consumers;

after(() => client.close());
beforeEach(() => {
  category = `Meter${randomUUID().replaceAll("-", "")}`;
  stream = `${category}-1`;
  consumers = [];
});
afterEach(() => Promise.all(consumers.map((consumer) => consumer.close())));

const readings = (...values) => values.map((value) => ({ type: value % 2 ? "Odd" : "Even", data: { value } }));
const at = (value) => (event) => event.data.value === value;

function newConsumer(options) {
  consumers.push(store.consumer({ query: { categories: category }, ...options }));
  return consumers.at(-1);
}

/** Returns reactor options that record the values in `seen`. */
const recording = (seen, options) => ({
  processorId: category,
  eachMessage: ({ data }) => void seen.push(data.value),
  ...options,
});

/** Runs a reactor until it stops by itself, and returns the values that it received. */
async function react(options, consumerOptions) {
  const [seen, consumer] = [[], newConsumer(consumerOptions)];
  consumer.reactor(recording(seen, options));
  await consumer.start();
  return seen;
}

async function until(condition) {
  for (const deadline = Date.now() + 60_000; !(await condition()); await sleep(10)) {
    assert(Date.now() < deadline, `timed out waiting for ${condition}`);
  }
}

describe("a consumer", () => {
  it("has the given ID or a unique one", () => {
    assert.equal(newConsumer({ consumerId: "billing" }).consumerId, "billing");
    assert.notEqual(newConsumer().consumerId, newConsumer().consumerId);
  });

  it("does not start without a processor", async () => {
    const consumer = newConsumer();
    await assert.rejects(consumer.start(), emmett.EmmettError);
    assert.equal(consumer.isRunning, false);
  });

  it("can be started twice, stopped twice and started again", async () => {
    const [seen, consumer] = [[], newConsumer()];
    consumer.reactor(recording(seen));
    await consumer.stop();
    for (const value of [1, 2]) {
      assert.equal(consumer.isRunning, false);
      const runs = [consumer.start(), consumer.start()];
      assert.equal(consumer.isRunning, true);
      await store.appendToStream(stream, readings(value));
      await until(() => seen.includes(value));
      await Promise.all([consumer.stop(), consumer.stop(), ...runs]);
    }
    assert.deepEqual(seen, [1, 2]);
  });

  it("delivers the events of its query in log order", async () => {
    const streams = [stream, `${category}-2`, `Other${category}-1`];
    for (const value of [0, 1, 2, 3, 4, 5, 6]) await store.appendToStream(streams[value % 3], readings(value));
    const stopAfter = at(6);
    assert.deepEqual(await react({ stopAfter }), [0, 1, 3, 4, 6]);
    const ofStream = await react({ processorId: stream, stopAfter }, { query: { streams: stream } });
    assert.deepEqual(ofStream, [0, 3, 6]);
  });

  it("delivers all streams without a query", async () => {
    const lastCheckpoint = (await store.appendToStream(stream, readings(1))).lastEventGlobalPosition;
    await store.appendToStream(`Other${category}-1`, readings(2));
    await store.appendToStream(stream, readings(3));
    assert.throws(() => store.consumer({ query: undefined }), /query is unset/);
    const [seen, consumer] = [[], store.consumer()];
    consumers.push(consumer);
    consumer.reactor(recording(seen, { startFrom: { lastCheckpoint }, stopAfter: at(3) }));
    await consumer.start();
    assert.deepEqual(seen, [2, 3]);
  });

  it("runs its processors independently", async () => {
    const [first, second, consumer] = [[], [], newConsumer()];
    consumer.reactor(recording(first, { processorId: `${category}-first`, stopAfter: at(1) }));
    consumer.reactor(recording(second, { stopAfter: at(3) }));
    await store.appendToStream(stream, readings(1, 2, 3));
    await consumer.start();
    assert.deepEqual([first, second], [[1], [1, 2, 3]]);
  });
});

describe("a reactor", () => {
  const stopAfter = at(5);
  const answering = (result) => (seen) => ({
    eachMessage: ({ data }) => (data.value === 3 ? result : void seen.push(data.value)),
  });
  const upcast = (event) => ({ ...event, type: "Even", data: { value: event.data.value + 1 } });
  const variants = {
    "every event": () => ({}),
    "the types in canHandle": () => ({ canHandle: ["Odd"] }),
    "the rest after SKIP": answering({ type: "SKIP" }),
    "nothing after STOP": answering({ type: "STOP" }),
    "upcast events": () => ({ canHandle: ["Even"], messageOptions: { schema: { versioning: { upcast } } } }),
  };
  for (const [name, optionsFor] of Object.entries(variants)) {
    it(`receives ${name}, as it does from the in-memory store`, async () => {
      const [expected, seen, memory, consumer] = [[], [], emmett.getInMemoryEventStore(), newConsumer()];
      for (const target of [memory, store]) await target.appendToStream(stream, readings(1, 2, 3, 4, 5, 6));
      const reference = emmett.reactor(recording(expected, { stopAfter, ...optionsFor(expected) }));
      await reference.start({});
      await reference.handle((await memory.readStream(stream)).events, {});
      await reference.close({});
      consumer.reactor(recording(seen, { stopAfter, ...optionsFor(seen) }));
      await consumer.start();
      assert(expected.length > 0);
      assert.deepEqual(seen, expected);
    });
  }

  it("receives the events that readStream returns", async () => {
    await store.appendToStream(stream, [{ ...readings(5)[0], metadata: { user: "ops" } }]);
    const received = [];
    await react({ eachMessage: (event) => void received.push(event), stopAfter });
    assert.deepEqual(received, (await store.readStream(stream)).events);
  });

  it("resumes at its checkpoint in a new consumer", async () => {
    await store.appendToStream(stream, readings(1, 2));
    assert.deepEqual(await react({ stopAfter: at(2) }), [1, 2]);
    await store.appendToStream(stream, readings(3, 5));
    assert.deepEqual(await react({ startFrom: "CURRENT", stopAfter }), [3, 5]);
  });

  it("receives only new events from END", async () => {
    await store.appendToStream(stream, readings(1));
    const [seen, consumer] = [[], newConsumer()];
    consumer.reactor(recording(seen, { startFrom: "END" }));
    consumer.start();
    await until(async () => (await store.appendToStream(stream, readings(2))) && seen.length > 0);
    assert.equal(seen[0], 2);
  });

  it("has a checkpoint for each partition and version", async () => {
    await store.appendToStream(stream, readings(1, 5));
    for (const options of [{}, { partition: "north" }, { partition: "south" }, { version: 2 }]) {
      const [seen, consumer] = [[], newConsumer()];
      consumer.reactor(recording(seen, options));
      consumer.start();
      await until(() => seen.length === 2);
      await consumer.stop();
      assert.deepEqual(seen, [1, 5]);
    }
  });

  it("takes over the checkpoint that an earlier client stored under its ID, once", async () => {
    const { lastEventGlobalPosition } = await store.appendToStream(stream, readings(1));
    await client.checkpointPut(category, Number(lastEventGlobalPosition));
    await store.appendToStream(stream, readings(5));
    assert.deepEqual(await react({ version: 2, stopAfter }), [5]);
    assert.deepEqual(await react({ version: 3, stopAfter }), [1, 5]);
  });

  it("calls its hooks around the events", async () => {
    await store.appendToStream(stream, readings(5));
    const calls = [];
    const note = (name) => async () => void calls.push(name);
    const hooks = { onInit: note("init"), onStart: note("start"), onClose: note("close") };
    await react({ hooks, eachMessage: note("event"), stopAfter });
    assert.deepEqual(calls, ["init", "start", "event", "close"]);
  });
});

describe("a projection", () => {
  const summing = () =>
    emmett.inMemorySingleStreamProjection({
      collectionName: "sums",
      canHandle: ["Odd"],
      initialState: () => ({ sum: 0 }),
      evolve: ({ sum }, { data }) => ({ sum: sum + data.value }),
    });
  const sumIn = async (database, id) => (await database.collection("sums").findOne(({ _id }) => _id === id))?.sum;

  it("builds the same documents as inline in the in-memory store, also across a restart", async () => {
    const memory = emmett.getInMemoryEventStore({ projections: emmett.inlineProjections([summing()]) });
    const database = emmett.getInMemoryDatabase();
    const streams = [stream, `${category}-2`];
    for (const values of [readings(1, 2, 3), readings(4, 5, 7)]) {
      for (const [index, event] of values.entries()) {
        for (const target of [memory, store]) await target.appendToStream(streams[index % 2], [event]);
      }
      const stopAfter = at(values.at(-1).data.value);
      const options = { processorId: category, projection: summing(), connectionOptions: { database }, stopAfter };
      await newConsumer({ processors: [emmett.inMemoryProjector(options)] }).start();
      for (const id of streams) assert.equal(await sumIn(database, id), await sumIn(memory.database, id));
    }
    assert.deepEqual([await sumIn(database, streams[0]), await sumIn(database, streams[1])], [11, 5]);
  });

  it("of projector() resumes at its checkpoint in annal", async () => {
    const seen = [];
    const handle = (events) => void seen.push(...events.map(({ data }) => data.value));
    for (const last of [3, 7]) {
      await store.appendToStream(stream, readings(last - 2, last - 1, last));
      const consumer = newConsumer();
      consumer.projector({ projection: { name: category, canHandle: ["Odd"], handle }, stopAfter: at(last) });
      await consumer.start();
    }
    assert.deepEqual(seen, [1, 3, 5, 7]);
  });
});
