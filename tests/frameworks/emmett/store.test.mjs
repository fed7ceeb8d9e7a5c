/** The adapter behaves like Emmett's in-memory store: each scenario runs on both, and the results must be equal. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, describe, it } from "node:test";
import { connect } from "@annal/client";
import { getAnnalEventStore } from "@annal/client/emmett";
import {
  CommandHandler,
  DeciderCommandHandler,
  ExpectedVersionConflictError,
  getInMemoryEventStore,
  IllegalStateError,
  isExpectedVersionConflictError,
  NO_CONCURRENCY_CHECK,
  STREAM_DOES_NOT_EXIST,
  STREAM_EXISTS,
} from "@event-driven-io/emmett";

const client = connect();
after(() => client.close());

/** Runs the scenario on both stores, and returns the result that they agree on. */
async function onBoth(scenario) {
  const stream = `Tank-${randomUUID()}`;
  const expected = await scenario(getInMemoryEventStore(), stream);
  assert.deepEqual(await scenario(getAnnalEventStore(client), stream), expected);
  return expected;
}

const filled = (...amounts) => amounts.map((liters) => ({ type: "Filled", data: { liters } }));
const tank = {
  initialState: () => ({ liters: 0 }),
  evolve: ({ liters }, { type, data }) => ({ liters: type === "Filled" ? liters + data.liters : liters - data.liters }),
};

// IDs and global positions differ between stores, so results are compared without them.
const appended = ({ lastEventGlobalPosition: _, ...result }) => result;
const comparable = ({ metadata: { messageId: _id, globalPosition: _position, ...metadata }, ...event }) => ({
  ...event,
  metadata,
});
async function read(store, stream, options) {
  const result = await store.readStream(stream, options);
  return { ...result, events: result.events.map(comparable) };
}
function conflict(error) {
  if (!isExpectedVersionConflictError(error)) throw error;
  return { conflict: true, expected: error.expected, current: error.current, status: error.errorCode };
}

describe("appendToStream", () => {
  for (const expectedStreamVersion of [undefined, NO_CONCURRENCY_CHECK, STREAM_DOES_NOT_EXIST, STREAM_EXISTS, 0n, 2n]) {
    for (const length of [0, 1, 2, 3]) {
      it(`expecting ${expectedStreamVersion} of a stream with ${length} events`, () =>
        onBoth(async (store, stream) => {
          for (let count = 0; count < length; count++) await store.appendToStream(stream, filled(1));
          const result = store.appendToStream(stream, filled(5, 7), { expectedStreamVersion });
          return [await result.then(appended, conflict), await read(store, stream)];
        }));
    }
  }

  it("lets one of several concurrent appends win", async () => {
    const counts = await onBoth(async (store, stream) => {
      const append = () => store.appendToStream(stream, filled(1), { expectedStreamVersion: STREAM_DOES_NOT_EXIST });
      const results = await Promise.all(Array.from({ length: 8 }, () => append().catch(conflict)));
      return [results.filter((result) => result.conflict).length, (await read(store, stream)).events.length];
    });
    assert.deepEqual(counts, [7, 1]);
  });

  it("throws the error class that an ES module imports from Emmett", async () => {
    const isInstance = await onBoth((store, stream) =>
      store
        .appendToStream(stream, filled(1), { expectedStreamVersion: 5n })
        .catch((error) => error instanceof ExpectedVersionConflictError),
    );
    assert.equal(isInstance, true);
  });

  it("stores the same event objects again when they are appended again", () =>
    onBoth(async (store, stream) => {
      const events = filled(1, 2);
      await store.appendToStream(stream, events);
      await store.appendToStream(stream, events);
      return read(store, stream);
    }));

  it("copies events that were read to another stream", () =>
    onBoth(async (store, stream) => {
      await store.appendToStream(stream, filled(1, 2));
      const result = await store.appendToStream(`${stream}-copy`, (await store.readStream(stream)).events);
      const { events } = await store.readStream(`${stream}-copy`);
      return [appended(result), events.map(({ type, data }) => [type, data])];
    }));

  // The in-memory store keeps objects as they are. Emmett's database stores serialize them with JSONParser.
  it("stores a bigint as its digits", async () => {
    const [store, stream] = [getAnnalEventStore(client), `Tank-${randomUUID()}`];
    await store.appendToStream(stream, filled(2n ** 70n));
    assert.deepEqual((await store.readStream(stream)).events[0].data, { liters: `${2n ** 70n}` });
  });

  it("accepts the version that readStream reports for a deleted stream", async () => {
    const [store, stream] = [getAnnalEventStore(client), `Tank-${randomUUID()}`];
    await store.appendToStream(stream, filled(1, 2));
    await client.streamDelete(stream);
    const { currentStreamVersion, streamExists } = await store.readStream(stream);
    assert.equal(streamExists, false);
    await store.appendToStream(stream, filled(4), { expectedStreamVersion: currentStreamVersion });
    assert.deepEqual((await store.aggregateStream(stream, tank)).state, { liters: 4 });
  });
});

describe("reading", () => {
  it("aggregates a truncated stream only from a version that remains", async () => {
    const [store, stream] = [getAnnalEventStore(client), `Tank-${randomUUID()}`];
    await store.appendToStream(stream, filled(1, 2));
    await client.streamTruncate(stream, 2);
    await assert.rejects(store.aggregateStream(stream, tank), { code: "STREAM_TRUNCATED" });
    assert.deepEqual((await store.aggregateStream(stream, { ...tank, read: { from: 2n } })).state, { liters: 2 });
    await client.streamTruncate(stream, 3);
    await assert.rejects(store.aggregateStream(stream, tank), { code: "STREAM_TRUNCATED" });
  });

  it("accepts the truncated streams that `partial` names, also in a command handler", async () => {
    const [stream, other] = [`Tank-${randomUUID()}`, `Well-${randomUUID()}`];
    const store = getAnnalEventStore(client, { partial: (name) => name.startsWith("Tank-") });
    for (const name of [stream, other]) {
      await store.appendToStream(name, filled(1, 2));
      await client.streamTruncate(name, 2);
    }
    const handle = CommandHandler(tank);
    assert.deepEqual((await handle(store, stream, () => filled(3))).newState, { liters: 5 });
    await assert.rejects(store.aggregateStream(other, tank), { code: "STREAM_TRUNCATED" });
  });

  it("finds nothing in a stream that does not exist", () =>
    onBoth(async (store, stream) => [
      await read(store, stream),
      await store.aggregateStream(stream, tank),
      await store.streamExists(stream),
    ]));

  it("returns data and metadata unchanged", () =>
    onBoth(async (store, stream) => {
      const data = { text: "Łódź \u{1f6e2}", nested: { list: [1, -2.5, null, true], empty: {} } };
      await store.appendToStream(stream, [{ type: "Noted", data, metadata: { user: "ops" } }, ...filled(3)]);
      return [await read(store, stream), await store.streamExists(stream)];
    }));

  it("keeps streams apart, and numbers events in the order of their appends", () =>
    onBoth(async (store, stream) => {
      const names = [stream, `${stream}-b`];
      for (const liters of [0, 1, 2, 3, 4]) await store.appendToStream(names[liters % 2], filled(liters));
      const events = (await Promise.all(names.map((name) => store.readStream(name)))).flatMap((one) => one.events);
      assert.equal(new Set(events.map(({ metadata }) => metadata.messageId)).size, 5);
      return events.sort((a, b) => Number(a.metadata.globalPosition - b.metadata.globalPosition)).map(comparable);
    }));

  for (const options of [{ to: 1n }, { to: 2n }, { to: 3n }, { expectedStreamVersion: 3n }]) {
    it(`aggregates with ${Object.entries(options).flat().join(" ")}`, () =>
      onBoth(async (store, stream) => {
        await store.appendToStream(stream, filled(1, 10, 100));
        return (await store.aggregateStream(stream, { ...tank, read: options })).state;
      }));
  }

  it("rejects an unexpected version", async () => {
    const result = await onBoth(async (store, stream) => {
      await store.appendToStream(stream, filled(1));
      return read(store, stream, { expectedStreamVersion: 2n }).catch(conflict);
    });
    assert.equal(result.conflict, true);
  });

  it("aggregates a stream that is longer than a page", async () => {
    const { state } = await onBoth(async (store, stream) => {
      for (let batch = 0; batch < 5; batch++) await store.appendToStream(stream, filled(...Array(500).fill(1)));
      return store.aggregateStream(stream, tank);
    });
    assert.deepEqual(state, { liters: 2500 });
  });

  it("applies downcast when it writes and upcast when it reads", () =>
    onBoth(async (store, stream) => {
      const downcast = (event) => ({ ...event, data: { milliliters: event.data.liters * 1000 } });
      const upcast = (event) => ({ ...event, data: { liters: event.data.milliliters / 1000 } });
      await store.appendToStream(stream, filled(2, 3), { schema: { versioning: { downcast } } });
      const options = { schema: { versioning: { upcast } } };
      const aggregated = await store.aggregateStream(stream, { ...tank, read: options });
      return [await read(store, stream), await read(store, stream, options), aggregated];
    }));
});

describe("command handlers", () => {
  const drain = (liters) => (state) => {
    if (liters > state.liters) throw new IllegalStateError("not enough left");
    return { type: "Drained", data: { liters } };
  };

  it("create a stream and continue it", () =>
    onBoth(async (store, stream) => {
      const handle = CommandHandler({ ...tank, mapToStreamId: (id) => `${id}-mapped` });
      const results = [];
      for (const decide of [() => filled(5, 5), drain(3), () => [], [drain(1), drain(6)]]) {
        results.push(appended(await handle(store, stream, decide)));
      }
      return [results, await read(store, `${stream}-mapped`), await store.streamExists(stream)];
    }));

  it("store nothing when the decision throws or the version is stale", () =>
    onBoth(async (store, stream) => {
      const handle = CommandHandler(tank);
      await handle(store, stream, () => filled(2, 2));
      await assert.rejects(handle(store, stream, drain(5)), IllegalStateError);
      const stale = await handle(store, stream, drain(1), { expectedStreamVersion: 1n }).catch(conflict);
      return [stale, await read(store, stream)];
    }));

  it("decide again after a conflict", async () => {
    const [seen] = await onBoth(async (store, stream) => {
      const states = [];
      await store.appendToStream(stream, filled(1));
      const handle = CommandHandler({ ...tank, retry: { onVersionConflict: true } });
      const result = await handle(store, stream, async (state) => {
        if (states.push(state.liters) === 1) await store.appendToStream(stream, filled(10));
        return drain(state.liters)(state);
      });
      return [states, appended(result)];
    });
    assert.deepEqual(seen, [1, 11]);
  });

  it("work with a decider", () =>
    onBoth(async (store, stream) => {
      const decide = ({ type, data }, state) => (type === "Fill" ? filled(data.liters) : drain(data.liters)(state));
      const commands = [
        { type: "Fill", data: { liters: 9 } },
        { type: "Drain", data: { liters: 4 } },
      ];
      return appended(await DeciderCommandHandler({ ...tank, decide })(store, stream, commands));
    }));
});
