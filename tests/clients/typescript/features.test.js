/** Claims and the handshake, against a scripted server. */

const assert = require("node:assert/strict");
const { createServer } = require("node:net");
const { afterEach, describe, it } = require("node:test");
const { decodeMulti, encode } = require("@msgpack/msgpack");
const annal = require("@annal/client");
const { reserveAddress } = require("@annal/client/testing");
const { inside } = require("./simulated.js");

inside("consumers/claim.js").Claim.ttlMs = 2000;

const NOTHING = new Uint8Array(0);

/** One event in the store, and one function for each method. Each request of a client comes whole. */
class Server {
  asked = [];
  claims = []; // epochs to give, the last one again and again; null: another one has it
  epoch = 0; // appends with a lower one are refused
  version = { version: "1.3.0", max_level: 21 };

  async listen() {
    this.server = createServer((socket) => {
      socket.on("error", () => {});
      socket.on("data", (data) => {
        for (const [kind, msgid, method, params] of decodeMulti(data)) {
          if (kind !== 0) continue;
          this.asked.push({ method, params: params[0], time: performance.now() });
          const answer = this[method](params[0], socket);
          socket.write(encode(answer.code ? [1, msgid, { message: "", ...answer }, null] : [1, msgid, null, answer]));
        }
      });
    });
    await new Promise((resolve) => this.server.listen(0, "127.0.0.1", resolve));
    return `annal://127.0.0.1:${this.server.address().port}`;
  }

  params(method) {
    return this.asked.filter((one) => one.method === method).map((one) => one.params);
  }

  hello() {
    return { server: "annal", protocol: 1, cluster: "mock", role: "leader", features: ["claim"], ...this.version };
  }
  claim() {
    const epoch = this.claims.length > 1 ? this.claims.shift() : this.claims[0];
    return epoch === null ? { code: "CLAIM_HELD", holder: "another", expires: 0 } : { epoch, position: 0, expires: 0 };
  }
  release() {
    return {};
  }
  checkpoint_get() {
    return { code: "NOT_FOUND", what: "checkpoint" };
  }
  checkpoint_wait({ position }) {
    return { position: position + 1, head: 0 };
  }
  checkpoint_put({ position }) {
    return { position, log_position: 0 };
  }
  subscribe(_params, socket) {
    const raw = [1, 1, 0, new Uint8Array(16), "In-1", "Asked", NOTHING, NOTHING, []];
    setTimeout(() => socket.write(encode([2, "events", [1, [raw], 1]])), 10);
    return { subscription: 1, head: 1 };
  }
  append({ checkpoint }) {
    if (checkpoint.epoch < this.epoch) {
      return { code: "CHECKPOINT_CONFLICT", consumer: "p", position: 0, epoch: this.epoch };
    }
    return { first_position: 2, position: 2, versions: { "Out-1": 1 }, duplicate: false, created: 0, checkpoint };
  }
}

describe("a node that knows", () => {
  let server;
  let store;

  const begin = async (parts) => {
    server = Object.assign(new Server(), parts);
    store = annal.connect(`${await server.listen()}?timeout_ms=60000`);
  };
  afterEach(async () => {
    await store.close();
    server.server.close();
  });

  /** Until so many are handled. */
  const process = async (inputs) => {
    let handled = 0;
    store.process("p", {}, () => {
      if (++handled === inputs) store.stop();
      return { stream: "Out-1", type: "Answered" };
    });
    await store.run();
  };

  it("claims gives one to a process, which waits for it and writes with its epoch", async () => {
    await begin({ claims: [null, null, 7] });
    await process(1);
    const claims = server.asked.filter((one) => one.method === "claim");
    assert(claims.length >= 3); // any further ones are renewals
    assert.equal(new Set(claims.map((one) => one.params.holder)).size, 1);
    assert(claims[2].time - claims[0].time > 200);
    assert.deepEqual(server.params("release")[0].holder, claims[0].params.holder);
    assert.deepEqual(server.params("append")[0].checkpoint, { consumer: "p", position: 1, epoch: 7, if_position: 0 });
  });

  it("claims makes a process regain a lost claim before it stores the finished work", async () => {
    await begin({ claims: [7], epoch: 8 });
    let handled = 0;
    store.process("p", {}, () => {
      handled++;
      return { stream: "Out-1", type: "Answered" };
    });
    server.append = function (params) {
      if (this.params("append").length === 1) this.claims = [null, 9];
      if (params.checkpoint.epoch === 9) store.stop();
      return Server.prototype.append.call(this, params);
    };
    await store.run();
    const epochs = new Set(server.params("append").map(({ checkpoint }) => checkpoint.epoch));
    assert.deepEqual([handled, ...epochs], [1, 7, 9]);
  });

  it("only some features is not sent a call that needs another", async () => {
    await begin();
    assert.deepEqual(await store.call("release", {}, { needs: "claim" }), {});
    await assert.rejects(store.call("release", {}, { needs: "future" }), annal.Unsupported);
    assert.equal(server.params("release").length, 1);
  });

  it("how to wait for a checkpoint does so", async () => {
    await begin();
    assert.equal(await store.checkpointWait("report", 4), 5);
  });

  it("not who asks tells it at once", async () => {
    await begin({ hello: () => ({ code: "ACCESS_DENIED" }) });
    const refused = { name: "AccessDenied", code: "ACCESS_DENIED" };
    await assert.rejects(store.head({ timeoutMs: 60_000 }), refused);
    await assert.rejects(store.follow().next(), refused);
  });
});

describe("a node older than 1.3", { timeout: 60_000 }, () => {
  const OLD = { version: "1.2.0", max_level: 20 };

  /** Starts a server, and returns it with its address. */
  async function serve(context, parts) {
    const server = Object.assign(new Server(), parts);
    const url = await server.listen();
    context.after(() => server.server.close());
    return Object.assign(server, { address: url.slice("annal://".length) });
  }
  /** The client's timeout is longer than the test's. */
  const connect = (...addresses) => annal.connect(`annal://${addresses.join(",")}?timeout_ms=600000`);
  const tooOld = (address, version) => ({
    name: "Unsupported",
    message: `the node at ${address} runs annal ${version}, but this client requires 1.3 or later; upgrade the node`,
  });

  for (const version of [OLD, { version: "0.1.0" }]) {
    it(`fails calls, subscriptions and consumers at once, as release ${version.version}`, async (context) => {
      const server = await serve(context, { version });
      await using store = connect(server.address);
      const expected = tooOld(server.address, version.version);
      await assert.rejects(store.append({ stream: "A-1", type: "T" }), { ...expected, outcomeUnknown: false });
      await assert.rejects(store.follow().next(), expected);
      store.process("p", {}, () => {});
      await assert.rejects(store.run(), expected);
      assert.deepEqual(new Set(server.asked.map(({ method }) => method)), new Set(["hello"]));
    });
  }

  it("fails them at once if the other nodes are down", async (context) => {
    const server = await serve(context, { version: OLD });
    await using store = connect(await reserveAddress(), server.address, await reserveAddress());
    await assert.rejects(store.checkpointGet("c"), tooOld(server.address, OLD.version));
    await assert.rejects(store.follow().next(), tooOld(server.address, OLD.version));
  });

  it("is passed over for a newer node", async (context) => {
    const [old, newer] = [await serve(context, { version: OLD }), await serve(context)];
    await using store = connect(old.address, newer.address);
    assert.equal((await store.follow().next()).value.events.length, 1);
    assert.equal(await store.checkpointWait("report", 4), 5);
    assert.deepEqual(new Set(old.asked.map(({ method }) => method)), new Set(["hello"]));
  });

  it("is used once it is upgraded", async (context) => {
    const server = await serve(context, { version: OLD });
    await using store = connect(server.address);
    await assert.rejects(store.checkpointWait("report", 4), annal.Unsupported);
    server.version = { version: "2.0.0", max_level: 22 };
    assert.equal(await store.checkpointWait("report", 4), 5);
  });
});
