/** Logins by user and password, and by token; what a client may not do, as typed errors. */

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { after, before, describe, it } = require("node:test");
const annal = require("@annal/client");
const { startNode } = require("@annal/client/testing");

const folder = mkdtempSync(join(tmpdir(), "annal-test-"));
let node;
let token;

/** Users begin with a level that a new node comes to within moments. */
async function putUser(admin) {
  const params = { user: "anna", password: "correct horse", grants: ["writer:Order-*"] };
  for (;;) {
    try {
      return await admin.call("user_put", params, { write: true, timeoutMs: 30000 });
    } catch (error) {
      if (!(error instanceof annal.Unsupported)) throw error;
    }
  }
}

before(async () => {
  const key = join(folder, "key");
  execFileSync(join(process.env.ANNAL_BIN_DIR, "annald"), ["--make-cluster-key", key]);
  node = await startNode({ "cluster-key-file": key });
  const admin = annal.connect(node.url);
  await putUser(admin);
  token = (await admin.call("token_make", { token: "shop", grants: ["append:Order-*"] })).token;
  await admin.append([
    { stream: "Order-1", type: "T", data: 1, tags: ["x"] },
    { stream: "Account-1", type: "T", data: 2, tags: ["x"] },
  ]);
  await admin.close();
});
after(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

async function withLogin(login, work) {
  const store = annal.connect(`${node.url.replace(/\/\/[^@]*@/, "//")}&timeout_ms=30000&${login}`);
  try {
    return await work(store);
  } finally {
    await store.close();
  }
}

const ANNA = "user=anna&password=correct%20horse";

describe("access", () => {
  it("lets a user do what the grants say", () =>
    withLogin(ANNA, async (anna) => {
      const found = [];
      for await (const event of anna.read()) found.push(event.data);
      assert.deepEqual(found, [1]);
      await assert.rejects(anna.append({ stream: "Account-1", type: "T", data: 3 }), (error) => {
        assert(error instanceof annal.AccessDenied);
        assert.deepEqual([error.needs, error.stream], ["append", "Account-1"]);
        return true;
      });
    }));

  it("decides nothing on a part of what matches", () =>
    withLogin(ANNA, async (anna) => {
      await assert.rejects(
        anna.decide({ tags: ["x"] }, () => []),
        /all matching events/,
      );
      await anna.decide({ categories: ["Order"] }, (events) => ({ stream: "Order-2", type: "U", data: events.length }));
    }));

  it("takes a token", () =>
    withLogin(`token=${token}`, (shop) => shop.append({ stream: "Order-3", type: "V", data: 1 })));

  it("tells wrong secrets", async () => {
    for (const login of ["user=anna&password=wrong", "token=shop.00", "client=nobody"]) {
      await assert.rejects(
        withLogin(login, (store) => store.append({ stream: "Order-1", type: "T", data: 1 })),
        annal.Unauthenticated,
      );
    }
  });
});
