/** Former names, strict types, upcasters with an envelope, the status of consumers, and given(). */

const assert = require("node:assert/strict");
const { describe, it } = require("node:test");
const annal = require("@annal/client");
const { given } = require("@annal/client/testing");
const { all, until, useNode } = require("./fixture.js");

const test = useNode();
const ofType = (types) => ({ streams: test.stream, types });
const event = (type, data) => ({ stream: test.stream, type, data });
const renaming = (write = "Reserved", options = {}) =>
  test.connect({ renamed: { Reserved: { former: "Held", write } }, ...options });

function memoryModel(applied) {
  let bookmark = "";
  return {
    async transaction(work) {
      const [before, count] = [bookmark, applied.length];
      await work().catch((error) => {
        [bookmark, applied.length] = [before, count];
        throw error;
      });
    },
    load: () => bookmark,
    save(_, old, next) {
      if (bookmark !== old) return false;
      bookmark = next;
      return true;
    },
    apply: (_, one) => applied.push(one),
    forget() {},
    reset() {},
  };
}

describe("a renamed type", () => {
  it("is written under an explicit name, and read under the current one", async () => {
    for (const write of ["Held", "Reserved"]) await renaming(write).append(event("Reserved", 1));
    const types = { Reserved: { encode: String, decode: (json) => `seat ${json}` } };
    const events = await all(renaming("Held", { types }).read(test.stream));
    assert.deepEqual(
      events.map((one) => `${one.storedType} ${{ ...one }.type} ${one.data}`),
      ["Held Reserved seat 1", "Reserved Reserved seat 1"],
    );
  });

  it("matches all of its names in every query", async () => {
    await test.put([0]);
    await test.store.append([event("Held"), event("Reserved")]);
    const store = renaming();
    for (const query of [ofType("Held"), [ofType(["Reserved"])]]) {
      const counts = [(await all(store.read(query))).length, await store.count(query)];
      await store.decide(query, (events) => void counts.push(events.length));
      counts.push((await store.erase({ query }, { dryRun: true })).events);
      for await (const { events } of store.follow(query)) if (events.length > 0 && counts.push(events.length)) break;
      assert.deepEqual(counts, [2, 2, 2, 2, 2]);
    }
    await store.groupPut(test.name, { query: ofType("Reserved") });
    assert.equal((await store.groupFetch(test.name)).events.length, 2);
  });

  it("fails a condition under its former name", async () => {
    await test.store.append(event("Held"));
    const appending = renaming().append(event("Reserved"), { condition: { failIf: ofType("Reserved") } });
    await assert.rejects(
      appending,
      (error) => error.code === "CONDITION_FAILED" && error.events[0].type === "Reserved",
    );
  });

  it("reaches all consumers, without a rebuild, and widens a group only on request", async () => {
    const [old, store, handled] = [test.connect(), renaming("Reserved", { strictTypes: true }), []];
    const model = memoryModel(handled);
    old.readModel(test.name, ofType("Held"), model);
    let running = old.run();
    await old.checkpointWait(test.name, (await old.append(event("Held", 1))).position);
    old.stop();
    await running;
    store.readModel(test.name, ofType("Reserved"), model);
    running = store.run();
    await store.checkpointWait(test.name, (await store.append(event("Reserved", 2))).position);
    const group = `g${test.name}`;
    await old.groupPut(group, { query: ofType("Held"), after: "end" });
    await assert.rejects(store.groupPut(group, { query: ofType("Reserved") }), (e) => e.fields.earlier_events === 1);
    store.process(`p${test.name}`, ofType("Reserved"), (one) => void handled.push(one));
    store.group(group, ofType("Reserved"), (one) => void handled.push(one), { widen: "deliver" });
    const more = store.run({ names: [`p${test.name}`, group] });
    await until(() => handled.length === 5);
    store.stop();
    await Promise.all([running, more]);
    assert.deepEqual(handled.map(({ data }) => data).sort(), [1, 1, 2, 2, 2]);
  });

  it("stops an old worker even at an event whose tags were erased", async () => {
    const [store, handled, tags] = [test.connect(), [], ["t"]];
    const erase = (version) => test.store.erase({ stream: test.stream, versions: [version] }, { fields: ["tags"] });
    await store.append([event("Held", 1), event("Reserved", 2)].map((one) => ({ ...one, tags })));
    await erase(2);
    store.group(test.name, { ...ofType("Held"), tags }, async ({ version }) => {
      handled.push(version);
      if (version === 1) {
        await test.store.append({ ...event("Held", 3), tags });
        await test.store.groupGet(test.name);
        await erase(3);
      } else if (version === 3) {
        await test.store.groupPut(test.name, { query: ofType(["Held", "Reserved"]), widen: "deliver" });
      } else store.stop();
    });
    await assert.rejects(store.run(), { code: "INVALID_ARGUMENT", argument: "query" });
    assert.deepEqual(handled, [1, 3]);
  });

  it("must be unambiguous", () => {
    const A = { former: "B", write: "A" };
    for (const options of [
      { renamed: { A: "B" } },
      { renamed: { A: { former: "B" } } },
      { renamed: { A, B: { former: "C", write: "B" } } },
      { renamed: { A }, upcast: { B: String } },
      { strictTypes: true },
    ])
      assert.throws(() => annal.connect(options), TypeError);
  });
});

describe("an upcaster", () => {
  it("can see the stored type and the metadata", async () => {
    await test.store.append([
      { ...event("Held"), metadata: new Uint8Array([255]) },
      { ...event("Reserved"), metadata: { v: 2 } },
    ]);
    const store = renaming("Held", { upcast: { Reserved: annal.withEnvelope((_, envelope) => envelope) } });
    assert.deepEqual(
      (await all(store.read(test.stream))).map(({ data }) => data),
      [
        { type: "Held", erased: false, metadata: null },
        { type: "Reserved", erased: false, metadata: { v: 2 } },
      ],
    );
  });

  it("converts the former form, which is appended under the former name", async () => {
    const upcast = { Reserved: annal.withEnvelope((data, { type }) => (type === "Held" ? { seat: data.row } : data)) };
    const decode = (data) => (data.seat ? data : assert.fail("no seat"));
    const schema = { "~standard": { validate: (data) => ({ value: decode(data) }) } };
    let store;
    for (const Reserved of [{ encode: decode, decode }, schema]) {
      store = renaming("Held", { upcast, types: { Reserved } });
      await store.append(event("Held", { row: 1 }));
      await assert.rejects(store.append(event("Held", { seat: 1 })), /no seat/);
    }
    await assert.rejects(store.append(event("Reserved", { seat: 1, row: 2 })), TypeError);
    const seats = (await all(store.read(test.stream))).map(({ data }) => data.seat);
    assert.deepEqual(seats, [1, 1]);
  });

  it("must not change the values of plain data that is stored under a former name", async () => {
    const convert = (data, { type }) => (type === "Held" ? { row: 1, seat: Math.abs(data.seat) } : data);
    const store = renaming("Held", { upcast: { Reserved: annal.withEnvelope(convert) } });
    await assert.rejects(store.append(event("Reserved", { seat: -2 })), /former form/);
    await store.append(event("Reserved", { seat: 3 }));
    const stored = (await all(store.read(test.stream))).map(({ data }) => data);
    assert.deepEqual(stored, [{ row: 1, seat: 3 }]);
  });

  it("cannot take erased metadata for absent metadata", async () => {
    const { store, stream } = test;
    await store.append([1, 2, 3].map(() => ({ ...event("T", 250), metadata: { schema: 2 } })));
    await store.erase({ stream, versions: [1] }, { fields: ["metadata"] });
    await store.erase({ stream, versions: [2] }, { replacement: 250 });
    await store.erase({ stream, versions: [3] }, { fields: ["tags"] });
    const read = (upcast) => all(test.connect({ upcast: { T: annal.withEnvelope(upcast) } }).read(stream));
    const events = await read((data, { metadata }) => (metadata ? data : 100 * data));
    assert.equal(events.pop().data, 250);
    for (const one of events) assert.throws(() => one.data, /event \d+ .* erased/);
    for (const one of await read((_, envelope) => envelope.erased || envelope.metadata)) assert.equal(one.data, true);
  });

  it("otherwise gets only the data", async () => {
    await test.store.append(event("Held", 2));
    const [read] = await all(renaming("Held", { upcast: { Reserved: (...got) => got } }).read(test.stream));
    assert.deepEqual(read.data, [2]);
  });
});

it("a name that the kept rule of its type does not cover is rejected until it does", async () => {
  const keep = (name) => {
    const rule = { types: [name], categories: [test.name], field: "data.seat", prefix: "seat:" };
    return test.store.call("tag_keep", { rules: JSON.stringify([rule]) }, { write: true });
  };
  const store = renaming("Reserved");
  await keep("Held");
  await assert.rejects(store.append(event("Reserved", { seat: 1 })), annal.InvalidArgument);
  await store.append([
    { ...event("Reserved", { seat: 2 }), tags: "seat:2" },
    { ...event("Reserved", { seat: 3 }), stream: "Other-1" },
  ]);
  await renaming("Held").append(event("Reserved", { seat: 4 }));
  await keep("Reserved");
  await store.append(event("Reserved", { seat: 5 }));
  assert.deepEqual(
    (await all(store.read(test.stream))).map(({ tags }) => tags),
    [["seat:2"], ["seat:4"], ["seat:5"]],
  );
});

it("a renamed type needs each tag of the kept rules, also of those that are kept later", async (context) => {
  const keep = (name, field, optional = false) => {
    const rule = { types: [name], categories: [test.name], field, prefix: "seat:", optional };
    return test.store.call("tag_keep", { rules: JSON.stringify([rule]) }, { write: true });
  };
  const store = renaming("Reserved");
  await store.append(event("Reserved", { from: 0 }));
  await keep("Held", "data.from");
  await keep("Held", "data.to", true);
  await keep("Reserved", "data.from");
  const { io } = store.requests;
  const now = io.now.bind(io);
  context.mock.method(io, "now", () => now() + 6000);
  await assert.rejects(store.append(event("Reserved", { from: 1, to: 2 })), annal.InvalidArgument);
  await store.append([{ ...event("Reserved", { from: 1, to: 2 }), tags: "seat:2" }, event("Reserved", { from: 3 })]);
  assert.deepEqual(
    (await all(store.read(test.stream, { after: 1 }))).map(({ tags }) => tags),
    [["seat:2", "seat:1"], ["seat:3"]],
  );
});

describe("strictTypes", () => {
  it("rejects a query for an unknown type at once, and knows the types of timers", async () => {
    const [store, never] = [test.connect({ strictTypes: ["T"] }), ofType(["T", "Never"])];
    await assert.rejects(store.decide(never, assert.fail), /Never/);
    assert.throws(() => store.readModel(test.name, never, memoryModel([])), /Never/);
    for (const kind of ["process", "group"]) assert.throws(() => store[kind](test.name, never, assert.fail), /Never/);
    await store.append(annal.setTimer(test.stream, new Date("2999-01-01")));
    await store.decide({ streams: test.stream }, ([{ type }]) => assert.equal(type, "annal.TimerSet"));
  });

  it("fails decisions and stops consumers before an unknown event, whatever their policy", async () => {
    const known = await test.put([1]);
    const { position } = await test.store.append(event("Surprise"));
    const isNamed = (error) =>
      error instanceof annal.UnknownEventType && error.type === "Surprise" && error.position === position;
    const [store, query, handled] = [test.connect({ strictTypes: ["T"] }), { streams: test.stream }, []];
    await assert.rejects(store.decide(query, assert.fail), isNamed);
    await assert.rejects(store.update(test.stream, { initial: 0, fold: () => 0 }, assert.fail), isNamed);
    assert.equal((await all(store.read(query))).length, 2);
    const [process, model, group] = ["p", "m", "g"].map((kind) => kind + test.name);
    store.process(process, query, (one) => void handled.push(one.position), { onError: "skip" });
    store.readModel(model, query, memoryModel([]), { onError: "skip" });
    store.group(group, query, (one) => void handled.push(one.position), { maxAttempts: 1 });
    await assert.rejects(store.run(), isNamed);
    assert.ok(Object.values(store.consumerStatus()).every(({ error }) => isNamed(error)));
    assert.deepEqual(handled, [known, known]);
    for (const name of [process, model]) assert.equal((await store.checkpointGet(name)).position, known);
    const [left] = (await store.groupFetch(group)).events;
    assert.deepEqual([left.position, left.attempt], [position, 1]);
  });

  it("is on if types are registered, unless the client opts out", async () => {
    await test.store.append([event("T", 1), event("Surprise")]);
    const [types, query, seen] = [{ T: { encode: Number, decode: Number } }, { streams: test.stream }, []];
    await assert.rejects(test.connect({ types }).decide(query, assert.fail), annal.UnknownEventType);
    for (const strictTypes of [false, ["Surprise"]])
      await test.connect({ types, strictTypes }).decide(query, (events) => void seen.push(events.length));
    assert.deepEqual(seen, [2, 2]);
  });

  it("rejects an unknown type, only in an update of the same stream", async () => {
    for (const one of [test.connect({ strictTypes: ["T"] }), given(test.connect({ strictTypes: ["T"] }))]) {
      const update = (...events) => one.update(test.stream, { initial: 0, fold: () => 0 }, () => events);
      const closed = () => ({ tags: new Set([test.stream]), type: "Closed" });
      await update(event("T"), { stream: `${test.stream}b`, type: "Audit" });
      await assert.rejects(update(event("T"), closed()), /^TypeError: the type Closed is not registered/);
      assert.equal((await one.decide(ofType("T"), () => event("Noted"))).version, 2);
    }
  });

  it("lets an update name another stream by any iterable of tags", async () => {
    const others = [`${test.stream}b`, `${test.stream}c`];
    const audits = [new Set([others[0]]), [others[1], "x"].values()].map((tags) => ({ tags, type: "Audit" }));
    const events = [event("T"), ...audits];
    const store = test.connect({ strictTypes: ["T"] });
    const { versions } = await store.update(test.stream, { initial: 0, fold: () => 0 }, () => events);
    assert.deepEqual(Object.keys(versions).sort(), [test.stream, ...others]);
  });

  it("stops a worker if a decision in its handler meets an unknown event", async () => {
    const known = await test.put([1]);
    await test.store.append(event("Surprise"));
    const store = test.connect({ strictTypes: ["T"] });
    const handler = () => store.decide({ streams: test.stream }, assert.fail).finally(() => store.stop());
    store.group(test.name, ofType("T"), handler, { maxAttempts: 1 });
    await assert.rejects(store.run(), { name: "UnknownEventType" });
    const [left] = (await store.groupFetch(test.name)).events;
    assert.deepEqual([left.position, left.attempt], [known, 1]);
  });
});

describe("consumerStatus()", () => {
  it("reports a consumer that has failed while the others run", async () => {
    const { store, name, stream } = test;
    const error = new RangeError("failed");
    store.process(`f${name}`, { streams: stream }, () => Promise.reject(error));
    store.group(name, { streams: stream }, () => {});
    assert.deepEqual(store.consumerStatus()[name], { running: false, error: undefined });
    const running = assert.rejects(store.run(), error);
    await test.put([1]);
    await until(() => !store.consumerStatus()[`f${name}`].running);
    const expected = { [`f${name}`]: { running: false, error }, [name]: { running: true, error: undefined } };
    assert.deepEqual(store.consumerStatus(), expected);
    store.stop();
    await running;
  });
});

describe("given()", () => {
  it("recognizes an event of the history by its generated ID", async () => {
    const store = given(test.store, [event("Paid")]);
    const result = await store.decide(ofType("Paid"), ([{ id }]) => ({ ...event("Paid"), id }));
    assert.equal(result.duplicate, true);
  });

  it("stores an event ID once, as a node does", async () => {
    const paid = { ...event("Paid"), id: require("node:crypto").randomUUID() };
    for (const store of [test.store, given(test.store)]) {
      const append = (...events) => store.decide(ofType("Paid"), () => events);
      assert.deepEqual({ ...(await append(paid)), duplicate: true }, { ...(await append(paid)) });
      await assert.rejects(append(paid, event("Other")), annal.EventIdConflict);
      assert.equal((await append(event("Other"))).version, 2);
    }
  });

  const sold = (seat) => ({ stream: `Sale-${seat}`, type: "Reserved", data: { seat }, tags: `seat:${seat}` });
  const sell = (store, seat, tag = "seat") =>
    store.decide({ types: "Reserved", tags: `${tag}:${seat}` }, (events) => (events.length > 0 ? null : sold(seat)));

  it("shows a decision the given events and its own, so a wrong tag fails", async () => {
    const store = given(renaming(), { ...sold(1), type: "Held" });
    for (const seat of [1, 2, 2]) await sell(store, seat);
    store.expect(sold(2));
    await sell(store, 1, "saet");
    assert.throws(() => store.expect([]), /no events.*Sale-1/s);
  });

  it("fails on each difference in the result", async () => {
    for (const wrong of [{ stream: "S" }, { type: "T" }, { data: { seat: 3 } }, { tags: "t" }, { metadata: {} }]) {
      const store = given(test.store);
      await sell(store, 2);
      assert.throws(() => store.expect({ ...sold(2), ...wrong }), assert.AssertionError);
    }
  });

  it("folds one stream, and rejects unknown types", async () => {
    const history = [sold(1), sold(2), sold(1), { stream: "C", type: "Surprise" }];
    const store = given(renaming("Held", { strictTypes: true }), history);
    const how = { initial: 0, fold: (count) => count + 1 };
    await store.update("Sale-1", how, sold);
    store.expect(sold(2));
    await assert.rejects(store.update("C", how, assert.fail), annal.UnknownEventType);
  });

  it("selects what the server selects for generated queries", async () => {
    let seed = 64;
    const below = (limit) => {
      seed = (seed * 48271) % 2147483647;
      return seed % limit;
    };
    const pick = (values) => values[below(values.length)];
    const some = (values, count) => [...new Set(Array.from({ length: count }, () => pick(values)))];
    const streams = ["A", "A-", "A-1", "A-12", "A-1-2", "AB-1", "a-1", "B-1", "-1", "É-1"];
    const names = {
      types: ["T", "t", "TT", "Held", "Reserved"],
      tags: ["x", "x:1", "x:12", "y", "é"],
      categories: ["A", "AB", "a", "B", "É", "C"],
      streams,
    };
    const events = Array.from({ length: 200 }, (_, data) => {
      return { stream: pick(streams), type: pick(names.types), data, tags: some(names.tags, below(4)) };
    });
    const item = () => {
      const parts = Object.entries(names).filter(() => below(3) === 0);
      const prefix = below(3) === 0 && { streamPrefix: pick(["A", "A-", "A-1", "É"]) };
      return { ...Object.fromEntries(parts.map(([part, values]) => [part, some(values, 1 + below(2))])), ...prefix };
    };
    const store = renaming();
    const { firstPosition } = await store.append(events);
    const [standIn, sizes] = [given(store, events), new Set()];
    const shown = ({ stream, version, type, data }) => [stream, version, type, data];
    for (let round = 0; round < 500; round++) {
      const query = Array.from({ length: 1 + below(3) }, item);
      const served = (await all(store.read(query, { after: firstPosition - 1 }))).map(shown);
      await standIn.decide(query, (selected) => assert.deepEqual(selected.map(shown), served, JSON.stringify(query)));
      sizes.add(served.length);
    }
    assert.ok(sizes.size > 50);
  });
});
