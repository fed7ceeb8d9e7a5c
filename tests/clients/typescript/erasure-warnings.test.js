/** An erasure says what it misses, and what else it destroys. */

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { setImmediate } = require("node:timers/promises");
const { useNode } = require("./fixture.js");

const t = useNode();
const event = (type, data) => ({ stream: `${t.name}-1`, type, data });

async function withWarnings(work) {
  const before = t.warnings.length;
  const result = await work();
  await setImmediate();
  return { ...result, warnings: t.warnings.slice(before) };
}

const preview = (how, store = t.store) =>
  withWarnings(() => store.erase({ query: { categories: t.name } }, { ...how, dryRun: true }));

test("an absent path is reported unless it is allowed", async () => {
  await t.store.append(["caller", "reporter"].map((name) => event("T", { [name]: "Anna", ip: 1 })));
  const check = async (how, ...expected) => {
    const { unmatched, warnings } = await preview(how);
    assert.deepEqual([unmatched, warnings.length], expected);
  };
  await check({ mask: { "data.reporter": null } }, 1, 1);
  await check({ mask: { "data.reporter": null }, allowAbsent: true }, 1, 0);
  await check({ mask: { "data.reporter": null, "data.ip": 0 } }, 0, 1);
  await check({ mask: { "data.ip": 0 } }, 0, 0);
  await assert.rejects(preview({ allowAbsent: true }), TypeError);
});

test("a placeholder that an asynchronous schema rejects is reported", async () => {
  const validate = async (value) => (value.to[0]["e.mail"].includes("@") ? { value } : { issues: [{ message: "no" }] });
  const typed = t.connect({ types: { Sent: { "~standard": { version: 1, vendor: "test", validate } } } });
  await t.store.append(["Sent", "Other"].map((type) => event(type, { to: [{ "e.mail": "a@example.org" }] })));
  const warningsOf = async (text) => (await preview({ mask: { 'data.to[]."e.mail"': text } }, typed)).warnings;
  assert.match((await warningsOf("erased")).join(), /'Sent'/);
  assert.deepEqual(await warningsOf("erased@example.org"), []);
});

test("a lost state is reported until it is stored again", async () => {
  const paid = event("Paid", { name: "Anna" });
  const how = { initial: 0, fold: (total) => total + 1, snapshotEvery: 1, snapshotType: "v1" };
  const pay = async (expected, warningCount) => {
    const decide = (total) => assert.equal(total, expected) ?? paid;
    const { warnings } = await withWarnings(() => t.connect().update(paid.stream, how, decide));
    assert.equal(warnings.length, warningCount);
  };
  for (const total of [0, 1, 2]) await pay(total, 0);
  await t.store.streamTruncate(paid.stream, 3);
  const mask = { "data.name": null };
  const { streamsLosingState, warnings, until } = await preview({ mask });
  assert.deepEqual([streamsLosingState, warnings.length], [[paid.stream], 1]);
  await withWarnings(() => t.store.erase({ query: { categories: t.name }, until }, { mask }));
  await assert.rejects(pay(), { code: "STREAM_TRUNCATED" });
  await t.store.snapshotPut(paid.stream, 2, 2, { type: "v1" });
  for (const total of [3, 4]) await pay(total, 0);
});
