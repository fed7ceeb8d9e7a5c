/** Every way to append sets declared tags. tests/declared_tags compares their text with that of a node's rules. */

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { connect, newId, tagOf } = require("@annal/client");
const { given, startNode } = require("@annal/client/testing");

const tags = { Sold: { field: "data.seat", prefix: "seat:" } };
const sold = (seat) => ({ type: "Sold", data: { seat } });

test("tagOf spells a value as the stored tag", async (context) => {
  const node = await startNode();
  const store = connect({ url: `${node.url}?timeout_ms=60000`, tags });
  context.after(() => store.close().finally(() => node.stop()));
  for (const value of [new Date(0), true, -7, "é"]) {
    const { position } = await store.append({ stream: "Sale-1", ...sold(value) });
    assert.deepEqual((await store.event({ position })).tags, [tagOf("seat:", value)]);
  }
  assert.equal(tagOf("seat:", 2n ** 70n), "seat:1180591620717411303424");
  for (const value of [null, undefined, "", 1.5, 1e21, Number.NaN, [1], {}, new Date(Number.NaN), "x".repeat(255)]) {
    assert.throws(() => tagOf("seat:", value), TypeError);
  }
});

test("every way to append sets declared tags, and an earlier event's retry is a duplicate", async (context) => {
  const node = await startNode();
  const url = `${node.url}?timeout_ms=60000`;
  const [plain, store] = [connect(url), connect({ url, tags, renamed: { Sold: { former: "Old", write: "Old" } } })];
  context.after(() => Promise.all([plain.close(), store.close()]).finally(() => node.stop()));
  for (const more of [{ stream: "Sale-1" }, {}, { tags: "own:1" }]) {
    const event = { ...sold("A"), ...more, id: newId() };
    await plain.append(event);
    assert.equal((await store.append(event)).duplicate, true);
  }
  const [sell, first] = [() => sold("B"), { streams: "Sale-1" }];
  await store.append(sell());
  await store.unique("own:2", sell());
  await store.decide(first, sell);
  await store.update("Sale-1", { initial: 0, fold: (state) => state }, sell);
  store.process("process", first, sell);
  store.group("group", first, sell);
  const running = store.run();
  for await (const _ of plain.follow()) if ((await plain.count({ types: "Old" })) === 6) break;
  store.stop();
  await running;
  assert.equal(await plain.count({ tags: "seat:B" }), 6);
});

test("given() sets declared tags, and accepts earlier forms only as history", async () => {
  const store = given(connect({ tags }), [sold("A"), sold()]);
  await store.decide({ tags: "seat:A" }, (events) => sold(events.length));
  store.expect(sold(1));
  await assert.rejects(
    store.decide({ tags: "seat:A" }, () => sold()),
    /Sold from data.seat/,
  );
});

test("invalid declarations are rejected", () => {
  const fields = ["seat", "data.", "data.a[0]", "data[][]", "database", `data${".a".repeat(9)}`];
  for (const Sold of [
    "data.seat",
    null,
    { field: "data.a", prefix: "$" },
    ...fields.map((field) => ({ field, prefix: "" })),
  ])
    assert.throws(() => connect({ tags: { Sold } }), /tags.Sold/);
  for (const options of [{ strictTypes: ["Other"] }, { renamed: { New: { former: "Sold", write: "New" } } }])
    assert.throws(() => connect({ tags, ...options }), /Sold/);
});
