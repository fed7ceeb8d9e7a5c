/** What Emmett's in-memory store is no model for: ranges, lost responses, claims and stored checkpoints. */

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { after, beforeEach, describe, it } = require("node:test");
const { connect, Unavailable } = require("@annal/client");
const { getAnnalEventStore } = require("@annal/client/emmett");
const { startNode } = require("@annal/client/testing");
const { isExpectedVersionConflictError, ValidationError } = require("@event-driven-io/emmett");

const client = connect();
const store = getAnnalEventStore(client);
const made = (count) => Array.from({ length: count }, (_, place) => ({ type: "Counted", data: { number: place + 1 } }));
const numbers = (events) => events.map((event) => event.data.number);
let stream;

after(() => client.close());
beforeEach(() => {
  stream = `Count-${randomUUID()}`;
});

/** Repeats a call whose short timeout a stall can exceed. */
async function patiently(call) {
  for (const deadline = Date.now() + 60_000; ;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof Unavailable) || Date.now() > deadline) throw error;
    }
  }
}

describe("a stream", () => {
  it("is appended to when it is as expected", async () => {
    const append = (expectedStreamVersion) => store.appendToStream(stream, made(2), { expectedStreamVersion });
    const refused = (expected, current) =>
      assert.rejects(append(expected), (error) => {
        assert(isExpectedVersionConflictError(error));
        assert.deepEqual([error.expected, error.current], [String(expected), current]);
        return true;
      });
    await refused("STREAM_EXISTS", "0");
    await refused(1n, "0");
    const first = await append("STREAM_DOES_NOT_EXIST");
    assert.deepEqual([first.nextExpectedStreamVersion, first.createdNewStream], [2n, true]);
    await refused("STREAM_DOES_NOT_EXIST", "2");
    await refused(1n, "2");
    const second = await append(2n);
    assert.deepEqual([second.nextExpectedStreamVersion, second.createdNewStream], [4n, false]);
    assert(second.lastEventGlobalPosition > first.lastEventGlobalPosition);
    await append("STREAM_EXISTS");
    await append("NO_CONCURRENCY_CHECK");
    await assert.rejects(append(-1n), RangeError);
    await assert.rejects(store.appendToStream(stream, []), ValidationError);
  });

  it("is read in parts, with metadata", async () => {
    assert.deepEqual(await store.readStream(stream), { currentStreamVersion: 0n, events: [], streamExists: false });
    const events = made(5).map((event) => ({ ...event, metadata: { by: "me" } }));
    await store.appendToStream(stream, events);
    const read = async (options) => numbers((await store.readStream(stream, options)).events);
    assert.deepEqual(await read({ from: 2n, to: 4n }), [2, 3, 4]);
    assert.deepEqual(await read({ from: 2n, maxCount: 2n }), [2, 3]);
    const behind = await store.readStream(stream, { from: 6n });
    assert.deepEqual(behind, { currentStreamVersion: 5n, events: [], streamExists: true });
    await assert.rejects(store.readStream(stream, { expectedStreamVersion: 4n }), isExpectedVersionConflictError);
    const { kind, metadata } = (await store.readStream(stream, { to: 1n })).events[0];
    assert.deepEqual([kind, metadata.by, metadata.streamName, metadata.streamPosition], ["Event", "me", stream, 1n]);
  });

  it("has events once that are appended again after their answer was lost", async () => {
    const node = await startNode();
    const hasty = connect(`${node.url}?timeout_ms=1000`);
    try {
      const own = getAnnalEventStore(hasty);
      const events = made(2);
      await hasty.head({ timeoutMs: 60_000 }); // it is connected
      node.node.kill("SIGSTOP");
      await assert.rejects(own.appendToStream(stream, events), { outcomeUnknown: true });
      node.node.kill("SIGCONT");
      for (const version of [2n, 4n]) {
        const { nextExpectedStreamVersion } = await patiently(() =>
          own.appendToStream(stream, events, { expectedStreamVersion: version - 2n }),
        );
        assert.equal(nextExpectedStreamVersion, version);
      }
      assert.deepEqual(numbers((await patiently(() => own.readStream(stream))).events), [1, 2, 1, 2]);
    } finally {
      await hasty.close();
      await node.stop();
    }
  });
});

describe("a processor", () => {
  const query = () => ({ streams: stream });
  const until = (last) => (event) => event.data.number === last;

  it("of two programs works in one, and goes on where it was", async () => {
    await store.appendToStream(stream, made(3));
    const seen = [];
    const program = (name, last) => {
      const consumer = store.consumer({ query: query() });
      const eachMessage = (event) => void seen.push([name, event.data.number]);
      consumer.reactor({ processorId: stream, eachMessage, stopAfter: until(last) });
      return consumer;
    };
    await program("first", 2).start();
    assert.deepEqual(seen.splice(0), [
      ["first", 1],
      ["first", 2],
    ]);
    const { epoch } = await client.call(
      "claim",
      { consumer: stream, holder: "other", ttl_ms: 600_000 },
      { write: true },
    );
    assert(epoch > 0);
    const waiting = program("second", 3);
    const ended = waiting.start();
    await new Promise((resolve) => setTimeout(resolve, 500));
    assert.deepEqual(seen, []); // while the other one holds the claim
    await client.call("release", { consumer: stream, holder: "other" });
    await ended;
    assert.deepEqual(seen, [["second", 3]]);
    assert.equal(waiting.isRunning, false);
  });

  it("begins where it is told", async () => {
    await store.appendToStream(stream, made(3));
    const run = async (startFrom) => {
      const seen = [];
      const consumer = store.consumer({ query: query() });
      const eachMessage = (event) => void seen.push(event.data.number);
      consumer.reactor({ processorId: stream, eachMessage, startFrom, stopAfter: until(3) });
      await consumer.start();
      return seen;
    };
    assert.deepEqual(await run("CURRENT"), [1, 2, 3]);
    assert.deepEqual(await run("BEGINNING"), [1, 2, 3]);
    const { metadata } = (await store.readStream(stream)).events[0];
    assert.deepEqual(await run({ lastCheckpoint: metadata.globalPosition }), [2, 3]);
  });

  it("that fails gets the event again, and a warning tells why it has ended", async () => {
    await store.appendToStream(stream, made(2));
    const seen = [];
    const run = async (eachMessage) => {
      const consumer = store.consumer({ query: query() });
      consumer.reactor({ processorId: stream, eachMessage, stopAfter: until(2) });
      await consumer.start();
    };
    const warned = new Promise((resolve) => process.once("warning", resolve));
    await run(({ data }) => {
      if (data.number === 2) throw new Error("out of paper");
    });
    assert.match((await warned).message, /out of paper/);
    await run(({ data }) => void seen.push(data.number));
    assert.deepEqual(seen, [2]);
  });
});
