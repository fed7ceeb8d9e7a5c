/** Logins by user and password, and by token; what a client may not do, as typed errors. */

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync, readFileSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { after, before, describe, it } = require("node:test");
const tls = require("node:tls");
const annal = require("@annal/client");
const { startNode } = require("@annal/client/testing");
const { block, until } = require("./fixture.js");

const PASSWORD_MS = 180_000; // a busy machine takes long to hash a password
const folder = mkdtempSync(join(tmpdir(), "annal-test-"));
let node;
let token;

before(async () => {
  const key = join(folder, "key");
  execFileSync(join(process.env.ANNAL_BIN_DIR, "annald"), ["--make-cluster-key", key]);
  node = await startNode({ "cluster-key-file": key });
  const admin = annal.connect(`${node.url}&timeout_ms=${PASSWORD_MS}`);
  await admin.call("user_put", { user: "anna", password: "correct horse", grants: ["writer:Order-*"] });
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
  const store = annal.connect(`${node.url.replace(/\/\/[^@]*@/, "//")}&timeout_ms=${PASSWORD_MS}&${login}`);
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
      for await (const event of anna.read({ tags: "x" })) found.push(event.data);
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

describe("a group's worker", () => {
  /** Returns an administrator, and a worker with its own token. The group's query matches one event. */
  async function prepare(context, name, moreNodes = "") {
    const admin = annal.connect(`${node.url}&timeout_ms=60000`);
    const grants = [`writer:${name}-*`, `checkpoint:${name}`];
    const { token } = await admin.call("token_make", { token: name, grants });
    const worker = annal.connect(
      `${node.url.replace(/\/\/[^@]*@([^?]*)/, `//$1${moreNodes}`)}&timeout_ms=60000&token=${token}`,
    );
    context.after(() => Promise.all([worker.close(), admin.close()]));
    await admin.append({ stream: `${name}-1`, type: "In" });
    return { admin, worker, query: { categories: name, types: "In" } };
  }

  it("that blocks the event loop renews its lease over TLS, and sends nothing to another cluster", async (context) => {
    execFileSync(join(process.env.ANNAL_BIN_DIR, "annald"), ["--make-cluster-key", join(folder, "other")]);
    const pem = readFileSync(join(folder, "other"));
    const received = [];
    const other = tls.createServer({ key: pem, cert: pem }, (socket) => {
      socket.on("data", (data) => received.push(data)).on("error", () => {});
    });
    const closed = new Promise((resolve) => other.on("connection", (socket) => socket.on("close", resolve)));
    await once(other.listen(0, "127.0.0.1"), "listening");
    context.after(() => other.close());
    const { admin, worker, query } = await prepare(context, "Blocked", `,127.0.0.1:${other.address().port}`);
    const handler = () => block(1000) ?? { stream: "Blocked-2", type: "Out" };
    worker.group("Blocked", query, handler, { leaseMs: 600, maxAttempts: 0, retryMs: 0 });
    worker.run();
    await until(async () => (await admin.count({ streams: "Blocked-2" })) === 1); // a stall can cost an attempt
    await closed;
    assert.deepEqual(received, []);
  });

  it("stops without counting an attempt if it may not append its output", async (context) => {
    const { admin, worker, query } = await prepare(context, "Denied");
    worker.group("Denied", query, () => ({ stream: "Account-1", type: "Out" }), { leaseMs: 600_000 });
    await assert.rejects(worker.run(), annal.AccessDenied);
    assert.equal((await admin.groupFetch("Denied")).events[0].attempt, 1);
  });

  it("handles every event once if its token is limited", async (context) => {
    const { admin, worker, query } = await prepare(context, "Limited");
    await admin.call("limit_put", { token: "Limited", subscriptions: 1, events_per_second: 20 });
    await admin.append(Array.from({ length: 29 }, (_, data) => ({ stream: "Limited-1", type: "In", data })));
    worker.group("Limited", query, () => ({ stream: "Limited-2", type: "Out" }), { concurrency: 4, leaseMs: 600_000 });
    worker.run();
    await until(async () => (await admin.count({ streams: "Limited-2" })) === 30);
  });

  it("stops when its token is revoked", async (context) => {
    const { admin, worker, query } = await prepare(context, "Revoked");
    worker.group("Revoked", query, async () => void (await admin.call("token_revoke", { token: "Revoked" })));
    await assert.rejects(worker.run(), annal.Unauthenticated);
  });
});
