/** The result of an erasure, which combines the responses to several requests. */

const assert = require("node:assert/strict");
const { dirname, join } = require("node:path");
const { it } = require("node:test");

const { readErasure } = require(join(dirname(require.resolve("@annal/client")), "erasure.js"));

const response = (remains) => ({
  erasure: 1,
  events: 1,
  snapshots: 0,
  remains: { streams: [], types: [], ...remains },
});

it("reports the unverified snapshots of any response", () => {
  const plain = readErasure([response()]);
  assert.deepEqual([plain.unverifiedSnapshots, plain.moreUnverified], [[], false]);
  const both = readErasure([response({ unverified_snapshots: ["A-1"], more_unverified: true }), response()]);
  assert.deepEqual([both.unverifiedSnapshots, both.moreUnverified], [["A-1"], true]);
});
