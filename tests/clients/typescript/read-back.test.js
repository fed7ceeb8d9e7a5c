/** An event with a schema is read back as it was appended, or is rejected. */

const assert = require("node:assert/strict");
const { it } = require("node:test");
const { all, useNode } = require("./fixture.js");

const test = useNode();

function schema(convert) {
  const validate = (data) => {
    if (typeof data.id !== "number") return { issues: [{ message: "expected a number" }] };
    return { value: convert(data) };
  };
  return { "~standard": { validate } };
}

function append(convert, data, options) {
  const store = test.connect({ types: { T: schema(convert) }, ...options });
  const appended = store.append({ stream: test.stream, type: "T", data });
  return appended.then(async () => (await all(store.read(test.stream))).at(-1).data);
}

const same = (data) => data;

it("rejects data that a reader would get differently", async () => {
  for (const [convert, data, options] of [
    [({ id }) => ({ id }), { id: 1, reference: "R-1" }],
    [({ id, lines }) => ({ id, lines: lines.map(({ sku }) => ({ sku })) }), { id: 1, lines: [{ sku: 1, count: 2 }] }],
    [({ id }) => ({ id, currency: "EUR" }), { id: 1, reference: "R-1" }],
    [same, { id: 1, at: new Date() }],
    [same, { id: 1, pin: { value: "1234", toJSON: () => "****" } }],
    [same, { id: 1, list: [undefined] }],
    [(data) => ({ at: Date.now(), ...data }), { id: 1 }],
    [(data) => ({ key: Math.random(), ...data }), { id: 1 }],
    [same, { id: 1 }, { upcast: { T: ({ id }) => ({ id: id * 100 }) } }],
  ]) {
    await assert.rejects(append(convert, data, options), /would not be read back/, String(convert));
  }
  assert.equal(await test.store.count({ streams: test.stream }), 0);
});

it("accepts conversions, constant defaults and renamed keys", async () => {
  const at = new Date();
  assert.deepEqual(await append((data) => ({ ...data, at: new Date(data.at) }), { id: 1, at }), { id: 1, at });
  assert.deepEqual(await append((data) => ({ count: 1, ...data }), { id: 1 }), { id: 1, count: 1 });
  assert.deepEqual(await append(({ id }) => ({ number: id }), { id: 1 }), { number: 1 });
  assert.deepEqual(await append(same, { id: 1, note: undefined }), { id: 1 });
});

it("lets the caller reuse its object as soon as append() has been called", async () => {
  const data = { id: 1 };
  const read = append((json) => ({ count: 1, ...json }), data);
  data.id = 2;
  assert.deepEqual(await read, { id: 1, count: 1 });
});
