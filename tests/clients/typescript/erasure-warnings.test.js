/** A dry run says why an erasure would be rejected. */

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
  const erase = (text) =>
    typed.erase({ stream: `${t.name}-1`, versions: [1] }, { mask: { 'data.to[]."e.mail"': text } });
  await assert.rejects(erase("erased"), { code: "INVALID_ARGUMENT" });
  assert.equal((await erase("erased@example.org")).erasures.length, 1);
  assert.match((await preview({ mask: { 'data.to[]."e.mail"': "erased" } }, typed)).rejection, /'Sent'/);
  const replace = (replacement) => typed.erase({ stream: `${t.name}-1`, versions: [1, 2] }, { replacement });
  assert.match((await preview({ replacement: {} }, typed)).rejection, /'Sent'/);
  await assert.rejects(replace({}), { code: "INVALID_ARGUMENT" });
  assert.equal((await replace({ to: [{ "e.mail": "@" }] })).erasures.length, 1);
});

test("a lost state is reported", async () => {
  const paid = event("Paid", { name: "Anna" });
  await t.store.append([paid, { ...paid }, { ...paid }]);
  await t.store.snapshotPut(paid.stream, 3, 300, { type: "v1" });
  await t.store.streamTruncate(paid.stream, 3);
  const { streamsLosingState, rejection, warnings } = await preview({ mask: { "data.name": null } });
  assert.deepEqual([streamsLosingState, warnings.length], [[paid.stream], 1]);
  assert.match(rejection, /allow_state_loss/);
});
