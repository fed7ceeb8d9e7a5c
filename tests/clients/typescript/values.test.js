/** What goes in and out of the client: plain objects, bytes, codecs, snapshots and metadata. */

const assert = require("node:assert/strict");
const { AsyncLocalStorage } = require("node:async_hooks");
const dns = require("node:dns");
const { once } = require("node:events");
const { createServer } = require("node:net");
const { describe, it } = require("node:test");
const annal = require("@annal/client");
const { all, useNode } = require("./fixture.js");

const test = useNode();
const event = (data, more) => ({ stream: test.stream, type: "T", data, ...more });
/** Calls a function as another request would, outside the decision that is running. */
const elsewhere = AsyncLocalStorage.snapshot();
const stored = (store = test.store) => all(store.read(test.stream));

describe("events and results", () => {
  it("get distinct IDs of version 7 with the current time", async () => {
    const before = Date.now();
    await test.store.append(Array.from({ length: 1000 }, () => event(null))); // more than one pool of random bytes
    const ids = (await stored()).map(({ id }) => id);
    assert.equal(new Set(ids).size, 1000);
    for (const id of ids) {
      assert.match(id, /^.{8}-.{4}-7.{3}-[89ab]/);
      const time = Number.parseInt(id.replace("-", "").slice(0, 12), 16);
      assert.ok(before <= time && time <= Date.now(), id);
    }
  });

  it("can be copied and sent as JSON", async () => {
    const appended = await test.store.append(event({ total: 3 }, { metadata: { by: "me" } }));
    const [read] = await stored();
    const fields = "position version created id stream category type data dataBytes metadata metadataBytes tags erased";
    assert.deepEqual({ ...read }, Object.fromEntries(fields.split(" ").map((name) => [name, read[name]])));
    assert.deepEqual(
      [structuredClone(read).data, JSON.parse(JSON.stringify(read)).metadata],
      [read.data, read.metadata],
    );
    assert.deepEqual(JSON.parse(JSON.stringify({ ...read, more: 1 })).data, read.data);
    await test.store.erase({ positions: [appended.position] });
    const results = [appended, await test.store.streamInfo(test.stream), ...(await test.store.erasures({ limit: 1 }))];
    for (const result of results) assert.equal(JSON.parse(JSON.stringify(result)).createdNs, String(result.createdNs));
  });

  it("can carry any kind of bytes", async () => {
    const { buffer } = Uint8Array.of(0, 1, 2, 255);
    await test.put([buffer, new DataView(buffer, 2), new Uint16Array(buffer, 0, 1)]);
    const copies = (await stored()).map((read) => [...{ ...read }.dataBytes]);
    assert.deepEqual(copies, [
      [0, 1, 2, 255],
      [2, 255],
      [0, 1],
    ]);
  });

  it("keep the digits of large integers", async () => {
    const json =
      '{"id":1234567890123456789,"all":[-9007199254740993,9007199254740991,0.30000000000000004,1e+30],"a":null}';
    await test.put([Buffer.from(json), Buffer.from("9007199254740993")]);
    const [{ data }, bare] = await stored();
    const all = [-9007199254740993n, 9007199254740991, 0.30000000000000004, 1e30];
    assert.deepEqual([data, bare.data], [{ id: 1234567890123456789n, all, a: null }, 9007199254740993n]);
    await test.put([{ ...data }, bare.data]);
    const copies = (await stored()).slice(2).map(({ dataBytes }) => Buffer.from(dataBytes).toString());
    assert.deepEqual([JSON.stringify(data), ...copies], [json, json, "9007199254740993"]);
  });

  it("take a small bigint only if a codec reads it back", async () => {
    await assert.rejects(test.put([{ seat: 17n }]), /^TypeError: 17n would be read back as a number/);
    const Sold = { encode: (data) => data, decode: ({ seat }) => ({ seat: BigInt(seat) }) };
    const typed = test.connect({ types: { Sold } });
    await typed.append({ stream: test.stream, type: "Sold", data: { seat: 17n } });
    assert.deepEqual((await Array.fromAsync(typed.read(test.stream)))[0].data, { seat: 17n });
  });

  it("keep a large number a number", async () => {
    const numbers = [2 ** 53, -(2 ** 60), 1799520046596 * 1e6, 1e21, 2 ** 53 - 1];
    await test.put([{ numbers, big: 2n ** 60n }, 2e16]);
    assert.deepEqual(
      (await stored()).map(({ data }) => data),
      [{ numbers, big: 2n ** 60n }, 2e16],
    );
    const how = { initial: 0, fold: (sum) => sum + 5e15, snapshotEvery: 1, snapshotType: "v1" };
    await test.store.update(test.stream, how, () => event(1));
    assert.equal((await test.store.snapshotGet(test.stream)).data, 1e16);
  });

  it("can be sent as JSON with a large integer, even after an upcaster", async () => {
    await test.put([Buffer.from('{"ids":[1234567890123456789]}'), Buffer.from("1234567890123456789")]);
    const copying = test.connect({ upcast: { T: structuredClone } });
    for (const one of await stored(copying)) assert.ok(JSON.stringify(one).includes(`"data":${one.dataBytes},`));
  });

  it("are never all selected by an undefined value", async () => {
    await test.put([1]);
    await assert.rejects(test.store.count(undefined), TypeError);
    assert.ok((await test.store.count()) > 0);
    for (const method of ["read", "follow"]) {
      await assert.rejects(test.store[method](undefined, {}).next(), TypeError);
      for await (const first of test.store[method]()) if (first) break;
    }
    assert.throws(() => test.store.streams({ prefix: undefined }), TypeError);
  });

  it("can name a stream __proto__", async () => {
    const { version, versions } = await test.store.append({ stream: "__proto__", type: "T" });
    assert.deepEqual([version, Object.entries(versions)], [1, [["__proto__", 1]]]);
  });
});

describe("an append", () => {
  it("honors a Map of expectations", async () => {
    await assert.rejects(
      test.store.append(event(1), { expect: new Map([[test.stream, 5]]) }),
      annal.WrongExpectedVersion,
    );
  });

  it("that contains one object twice can be repeated after an abort", async () => {
    const twice = Array(2).fill(event(1));
    await assert.rejects(test.store.append(twice, { signal: AbortSignal.abort() }), { name: "AbortError" });
    assert.equal((await test.store.append(twice)).version, 2);
  });

  it("gets metadata from the hook, in the caller's context", async () => {
    const request = new AsyncLocalStorage();
    const store = test.connect({ metadata: () => request.getStore() });
    const own = Object.freeze({ by: "event" });
    const events = [event(1), event(2, { metadata: own }), event(3, { metadata: [1] })];
    events.push(event(3, { metadata: { toJSON: () => own } }));
    await request.run({ by: "hook", trace: 7 }, () => store.append(events));
    await request.run({ trace: 8 }, () => store.decide({ streams: test.stream }, async () => event(4)));
    await store.append(event(5));
    const expected = [
      { by: "hook", trace: 7 },
      { by: "event", trace: 7 },
      [1],
      { by: "event", trace: 7 },
      { trace: 8 },
      null,
    ];
    assert.deepEqual(
      (await stored()).map((read) => read.metadata),
      expected,
    );
    await assert.rejects(test.connect({ metadata: async () => ({}) }).append(event(6)), TypeError);
  });
});

describe("a decision", () => {
  it("that throws is repeated once if it has missed a write", async () => {
    const seen = [];
    const refuse = async (events) => {
      seen.push(events.length);
      await elsewhere(() => test.put([1]));
      throw new RangeError("no funds");
    };
    await assert.rejects(test.store.decide({ streams: test.stream }, refuse), RangeError);
    assert.deepEqual(seen, [0, 1]);
  });

  it("is not repeated if it has written, even without waiting", async () => {
    const [other, writes] = [test.connect(), []];
    await other.head();
    await test.store.decide({ streams: test.stream }, async () => void (await other.append(event(1))));
    await test.store.decide({ streams: test.stream }, () => void writes.push(test.store.append(event(2))));
    await Promise.all(writes);
    assert.equal((await stored()).length, 2);
  });

  it("without events is repeated only if it has missed a change of its input", async () => {
    const changes = [
      [(stream) => test.store.streamDelete(stream), [[1], []]],
      [(_, position) => test.store.erase({ positions: [position] }, { fields: ["data"] }), [[1], [null]]],
      [(stream) => test.store.append({ stream, type: "T" }), [[1]]],
    ];
    for (const [index, [change, expected]] of changes.entries()) {
      const [stream, seen] = [`${test.stream}.${index}`, []];
      const { position } = await test.store.append(event(1, { stream, tags: stream }));
      await test.store.decide({ tags: stream }, async (events) => {
        if (seen.push(events.map(({ data }) => data)) === 1) await elsewhere(change, stream, position);
      });
      assert.deepEqual(seen, expected);
    }
  });

  it("checks the spelling of a date that is stored as text, and of another type's tag", async () => {
    const [store, day] = [test.connect({ tags: { Blocked: { field: "data.day", prefix: "day:" } } }), new Date(0)];
    for (const made of [event({ day }), event({ day: day.toISOString() }, { type: "Blocked" })]) {
      await assert.rejects(
        store.decide({ tags: `day:${day}` }, () => made),
        /tagOf/,
      );
    }
  });

  it("fails if its query misspells a declared tag", async () => {
    const [store, day] = [test.connect({ tags: { T: { field: "data.day", prefix: "day:" } } }), new Date(0)];
    const failIf = { tags: `day:${day}` };
    await assert.rejects(
      store.decide(failIf, () => event({ day })),
      /tagOf/,
    );
    await assert.rejects(store.append(event({ day }), { condition: { failIf } }), /tagOf/);
    assert.equal((await store.decide([failIf, { tags: annal.tagOf("day:", day) }], () => event({ day }))).version, 1);
  });
});

describe("a codec", () => {
  const validate = (text) => (typeof text === "string" ? { value: text.length } : { issues: [{ message: "no text" }] });
  const schemas = {
    synchronous: validate,
    asynchronous: (text) => new Promise((done) => setTimeout(done, 5, validate(text))),
  };

  for (const [kind, validate] of Object.entries(schemas)) {
    it(`can be a Standard Schema that is ${kind}`, async () => {
      const store = test.connect({ types: { T: { "~standard": { version: 1, validate } } } });
      await assert.rejects(store.append([event("a"), event(1)]), TypeError);
      await store.append(event("abc"));
      await test.put([2]);
      const followed = (await store.follow(test.stream).next()).value.events;
      const { events: conflicting } = await store.append(event("a"), { expect: 0 }).catch((error) => error);
      for (const [valid, invalid] of [await stored(store), followed, conflicting]) {
        assert.equal(valid.data, 3);
        assert.throws(() => invalid.data, TypeError);
      }
    });
  }

  it("gets a masked event like any other, whose data throws if it is rejected", async () => {
    const store = test.connect({ upcast: { T: (data) => data.name.split(" ") } });
    const last = await test.put([{ name: "A B" }, { name: "A B" }]);
    await test.store.erase({ positions: [last - 1] }, { mask: { "data.name": "x y" } });
    await test.store.erase({ positions: [last] }, { mask: { "data.name": null } });
    const [accepted, rejected] = await stored(store);
    assert.deepEqual(accepted.data, ["x", "y"]);
    assert.throws(() => rejected.data, /event.erased/);
    assert.deepEqual(JSON.parse(JSON.stringify(rejected)).data, { name: null });
  });

  it("cannot give an event another Temporal value on each read", async () => {
    const validate = (value) => ({ value: { at: Temporal.Now.instant(), ...value } });
    const store = test.connect({ types: { T: { "~standard": { version: 1, validate } } } });
    await assert.rejects(store.append(event({})), /computed anew/);
  });

  it("runs after the upcaster, and neither sees erased data", async () => {
    const types = { T: { encode: (set) => ({ items: [...set] }), decode: ({ items }) => new Set(items) } };
    const store = test.connect({ types, upcast: { T: (data) => (data.items ? data : { items: [data.item.id] }) } });
    const last = await test.put([{ item: { id: 1 } }, { item: { id: 2 } }, { item: { id: 3 } }]);
    await store.append(event(new Set([4])));
    await store.erase({ positions: [last - 1] });
    await store.erase({ positions: [last] }, { replacement: { items: [] } });
    assert.deepEqual(
      (await stored(store)).map(({ data, erased }) => [data, erased]),
      [
        [new Set([1]), false],
        [null, true],
        [new Set(), true],
        [new Set([4]), false],
      ],
    );
  });
});

describe("a snapshot", () => {
  class Seats {
    sold = [];
    add(seat) {
      this.sold.push(seat);
      return this;
    }
  }

  it("that would change the state is rejected before anything is stored", async () => {
    await test.put([1]);
    for (const state of [
      Object.create({ limit: 3 }),
      { at: new Date(0) },
      new Set([1]),
      new Seats(),
      [undefined],
      { big: 1n },
      Number.NaN,
    ]) {
      const how = { initial: null, fold: () => state, snapshotEvery: 1, snapshotType: "" };
      await assert.rejects(
        test.store.update(test.stream, how, () => event(2)),
        TypeError,
      );
    }
    await test.store.update(
      test.stream,
      { initial: {}, fold: () => ({ a: undefined }), snapshotEvery: 1, snapshotType: "" },
      () => event(3),
    );
    assert.deepEqual([(await stored()).length, await test.store.snapshotGet(test.stream)], [2, null]);
  });

  it("preserves a state through its codec, even if the decision modifies it", async () => {
    const snapshotCodec = { encode: ({ sold }) => sold, decode: (sold) => Object.assign(new Seats(), { sold }) };
    const how = {
      initial: new Seats(),
      fold: (seats, { data }) => seats.add(data),
      snapshotEvery: 1,
      snapshotType: "",
      snapshotCodec,
    };
    for (const seat of [1, 2, 3, 1]) {
      await test.store.update(test.stream, how, (seats) =>
        seats.sold.includes(seat) ? null : seats.add(0) && event(seat),
      );
    }
    assert.deepEqual([(await stored()).length, (await test.store.snapshotGet(test.stream)).data], [3, [1, 2]]);
  });

  it("requires a type", async () => {
    await assert.rejects(
      test.store.update(test.stream, { initial: 0, fold: () => 0, snapshotEvery: 9 }, assert.fail),
      /snapshotType/,
    );
  });

  it("compares Temporal values, which can be in the initial state", async () => {
    await test.put([1]);
    const initial = { days: new Map([[1, Temporal.ZonedDateTime.from("2027-03-01T00:30+01:00[Europe/Berlin]")]]) };
    const update = (restore) => {
      const decode = (text) => ({ days: new Map([[1, restore(Temporal.ZonedDateTime.from(text))]]) });
      const snapshotCodec = { encode: ({ days }) => days.get(1), decode };
      const how = { initial, fold: (state) => state, snapshotEvery: 1, snapshotType: "v1", snapshotCodec };
      return test.store.update(test.stream, how, ({ days }) => event(days.get(1).day));
    };
    await assert.rejects(
      update((time) => time.withTimeZone("UTC")),
      /changes its value/,
    );
    await update((time) => time);
    assert.deepEqual([(await stored())[1].data, (await test.store.snapshotGet(test.stream)).version], [1, 1]);
    await test.store.update(test.stream, { initial, fold: (state) => state }, ({ days }) => days.clear());
    assert.equal(initial.days.size, 1);
  });

  it("never splits an object that the state contains twice", async () => {
    const fold = (state, { data }) => {
      if (state === null)
        return Object.fromEntries(
          Array(2)
            .fill([])
            .map((sold, index) => [index, sold]),
        );
      state[0].push(data);
      return state;
    };
    await test.put([1]);
    const seen = [];
    for (const seat of [2, 3]) {
      await test.store.update(test.stream, { initial: null, fold, snapshotEvery: 1, snapshotType: "" }, (state) => {
        seen.push(state[1]);
        return event(seat);
      });
    }
    assert.deepEqual(seen, [[], [2]]);
  });

  it("that cannot be read or stored does not fail the update", async () => {
    await test.put([1]);
    await test.store.snapshotPut(test.stream, 1, Uint8Array.of(255));
    const how = { initial: "", fold: () => "x".repeat(17 << 20), snapshotEvery: 1, snapshotType: "" };
    assert.equal((await test.store.update(test.stream, how, (state) => event(state.length))).version, 2);
    assert.equal((await stored())[1].data, 17 << 20);
  });
});

it("the next address of a name is tried if one accepts connections but is silent", async (context) => {
  const port = Number(test.node.url.split(":").at(-1));
  const silent = createServer((socket) => socket.resume()).listen(port, "127.0.0.2");
  context.after(() => silent.close());
  await once(silent, "listening");
  const addresses = ["127.0.0.2", "127.0.0.1"].map((address) => ({ address, family: 4 }));
  context.mock.method(dns, "lookup", (_host, _options, done) => setImmediate(done, null, addresses));
  const store = test.connect({ url: `annal://store.test:${port}?follow=off&timeout_ms=30000` });
  assert.equal(await store.count({ streams: test.stream }), 0);
});

describe("a snapshot of another state", () => {
  it("is ignored although the codec accepts it", async () => {
    const { store, stream } = test;
    await test.put([1, 2]);
    await store.snapshotPut(stream, 2, { count: 2 });
    const snapshotCodec = { encode: (state) => state, decode: ({ taken = [] }) => ({ taken }) };
    const fold = ({ taken }, { data }) => ({ taken: [...taken, data] });
    const how = { initial: { taken: [] }, fold, snapshotEvery: 9, snapshotType: "", snapshotCodec };
    await store.update(stream, how, ({ taken }) => assert.deepEqual(taken, [1, 2]));
  });
});
