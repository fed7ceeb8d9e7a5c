/** The result of an erasure, which combines the responses to several requests. */

const assert = require("node:assert/strict");
const { dirname, join } = require("node:path");
const { it } = require("node:test");

const { Timeout } = require("@annal/client");
const { Client } = require(join(dirname(require.resolve("@annal/client")), "client.js"));

const response = (remains) => ({
  erasure: 1,
  events: 1,
  snapshots: 0,
  remains: { streams: [], types: [], ...remains },
});

it("fetches all pages of unverified snapshots with dry runs", async () => {
  const pages = {
    first: { unverified_snapshots: ["A-1"], next_unverified: "empty" },
    empty: { unverified_snapshots: [], next_unverified: "last" },
    last: { unverified_snapshots: ["A-1", "A-2"], next_unverified: null },
  };
  const end = async (_, request) => response(pages[request.dry_run ? request.unverified_from : "first"]);
  const all = await Client.prototype.erase.call({ end }, { positions: [1] });
  assert.deepEqual([all.unverifiedSnapshots, all.moreUnverified, all.events], [["A-1", "A-2"], false, 1]);
});

it("returns a stored erasure although a page of its list fails", async () => {
  const end = async (_, request) => {
    if (request.dry_run) throw new Timeout("no response");
    return response({ unverified_snapshots: ["A-1"], next_unverified: "cursor" });
  };
  const done = await Client.prototype.erase.call({ end }, { positions: [1] });
  assert.deepEqual([done.unverifiedSnapshots, done.moreUnverified, done.events], [["A-1"], true, 1]);
});

it("rejects a mask that would erase more or less than it says", async () => {
  const end = () => assert.fail("a request was sent");
  const masks = [undefined, null, ["data.a"], "data.a", { "data.a": undefined, "data.b": 1 }];
  for (const how of [...masks.map((mask) => ({ mask })), { mask: { "data.a": 1 }, replacement: {} }]) {
    await assert.rejects(Client.prototype.erase.call({ end }, { positions: [1] }, how), TypeError);
  }
});
