/** Concurrent decisions take about two attempts each, and queuing them makes no call fail or hang. */

const assert = require("node:assert/strict");
const { AsyncResource } = require("node:async_hooks");
const { beforeEach, describe, it } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { all, useNode } = require("./fixture.js");

const CALLS = 60;
const NUMBERS = Array.from({ length: CALLS }, (_, number) => number);
const test = useNode();
/** Runs a function as a worker would, so that the client cannot tell which decision waits for it. */
const elsewhere = AsyncResource.bind((call) => call());

it("a long decision takes few round trips", async (t) => {
  for (const count of [10_000, 4000]) await test.put(Array(count).fill(0));
  const { mock } = t.mock.method(test.store.appender.requests, "query");
  await test.store.decide({ categories: test.name }, (events) => {
    assert.equal(events.filter(({ version }, index) => version === index + 1).length, 14_000);
    return { stream: test.stream, type: "T" };
  });
  assert.equal(mock.callCount(), 3);
});

describe("concurrent decisions", () => {
  let attempts;
  beforeEach(() => {
    attempts = 0;
  });

  function next(count) {
    attempts++;
    return { stream: test.stream, type: "T", data: count, tags: test.name };
  }
  const update = (store, decision = next, options = {}) =>
    store.update(test.stream, { initial: 0, fold: (count) => count + 1 }, decision, options);

  async function check(call, attemptsMax = 2 * CALLS) {
    await Promise.all(NUMBERS.map(call));
    const stored = (await all(test.store.read(test.stream))).map(({ data }) => data);
    assert.deepEqual(stored, NUMBERS);
    assert.ok(attempts <= attemptsMax, `${attempts} attempts`);
  }

  /** Runs `inside` in a decision that has lost a conflict, and so has the stream's turn. */
  const holdingTheTurn = (inside) =>
    update(test.store, async (count) => {
      await (count === 0 ? test.put([0]) : count === 1 && inside());
      return count === 0 ? next(count) : null;
    });

  it("take turns on one stream", () => check(() => update(test.store)));

  it("take turns if their queries overlap", () =>
    check((number) =>
      test.store.decide([{ tags: `own:${number}` }, { tags: test.name }], (seen) => next(seen.length)),
    ));

  // The limit is half of what it takes if all losers retry at once.
  it("back off in separate clients", () => check(() => update(test.connect()), (CALLS * CALLS) / 4));

  it("run in parallel again if they only read", async () => {
    let [running, most] = [0, 0];
    const decision = async (count) => {
      if (count === 0) return next(count);
      most = Math.max(most, ++running);
      await sleep(20);
      running--;
    };
    await Promise.all(NUMBERS.map(() => update(test.store, decision)));
    assert.ok(most > 1);
  });

  it("can wait for another call on their stream", async () => {
    await holdingTheTurn(() => elsewhere(() => update(test.store, next, { timeoutMs: 2000 })));
    assert.equal(await test.store.count({ streams: test.stream }), 2);
  });

  /** Appends to two streams, with decisions that read both. They call update() through `reach`. */
  async function transfer(calls, reach) {
    const streams = [`${test.stream}-0`, `${test.stream}-1`];
    const how = { initial: 0, fold: () => 0 };
    const look = (stream) => reach(() => test.store.update(stream, how, () => null));
    const send = (stream) =>
      test.store.update(stream, how, async () => {
        attempts++;
        await Promise.all(streams.map(look));
        return { stream, type: "T", tags: test.name };
      });
    await Promise.all(NUMBERS.slice(0, calls).map((number) => send(streams[number % 2])));
    assert.equal(await test.store.count({ tags: test.name }), calls);
  }

  it("keep taking turns if they make calls on each other's streams", async () => {
    await transfer(CALLS, (call) => call());
    assert.ok(attempts <= 2 * CALLS, `${attempts} attempts`);
  });

  it("can wait for a worker that makes calls on each other's streams", () => transfer(10, elsewhere));

  it("take turns if one decision makes them", async () => {
    await update(test.store, (count) => (count === 0 ? check(() => update(test.store)) : null));
  });

  it("can be aborted while they wait, and pass their turn on", async () => {
    await holdingTheTurn(() =>
      assert.rejects(
        elsewhere(() => update(test.store, assert.fail, { signal: AbortSignal.timeout(20) })),
        { name: "TimeoutError" },
      ),
    );
    assert.equal((await update(test.store)).version, 2);
  });
});
