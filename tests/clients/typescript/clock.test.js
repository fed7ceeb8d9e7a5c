/** The client's clock. tests/hosts has real test runners, but only for the newest Node.js. */

const assert = require("node:assert/strict");
const { it } = require("node:test");
const { inside } = require("./simulated.js");

it("advances while the clocks that test runners fake stand still", async (t) => {
  const { now, sleep } = inside("clock.js");
  const before = now();
  t.mock.method(process, "hrtime", () => [0, 0]);
  t.mock.method(performance, "now", () => 0);
  await sleep(20);
  assert(now() > before);
});

it("advances although process.uptime was stubbed before the import", async (t) => {
  const loaded = inside("clock.js");
  t.mock.method(process, "uptime", () => 42);
  const path = Object.keys(require.cache).find((name) => require.cache[name].exports === loaded);
  delete require.cache[path];
  const { now, sleep } = require(path);
  const before = now();
  await sleep(20);
  assert(now() > before);
});
