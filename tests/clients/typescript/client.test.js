/** What only the TypeScript client has: its objects, its signals, how it is installed. One node for all of it. */

const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const { mkdtemp, readFile, rm, writeFile } = require("node:fs/promises");
const { createServer } = require("node:net");
const { join } = require("node:path");
const { after, afterEach, before, beforeEach, describe, it } = require("node:test");
const { promisify } = require("node:util");
const annal = require("@annal/client");
const { reserveAddress, startNode } = require("@annal/client/testing");
const { all, diagnosis, until } = require("./fixture.js");
const { skipTime } = require("./simulated.js");
const { inside } = require("./simulated.js");

inside("consumers/claim.js").Claim.ttlMs = 600_000; // no claim expires during a stall

const ROOT = join(__dirname, "..", "..", "..");
const USER = join(ROOT, "build", "typescript", "user");
const run = promisify(execFile);

let node;
let store;
let name;

before(async () => {
  node = await startNode();
  process.env.ANNAL_URL = `${node.url}?timeout_ms=60000`;
});
after(() => node.stop());
beforeEach(() => {
  store = annal.connect();
  name = randomUUID();
});
afterEach(() => store.close());

describe("events", () => {
  it("have data as JSON, bytes or nothing", async () => {
    const stream = `Data-${name}`;
    const data = [{ a: [1, "é"] }, new Date(0), 0, null, undefined, Buffer.from("[1]"), { gone: null, empty: {} }];
    await store.append(data.map((one) => ({ stream, type: "T", data: one, metadata: { by: "me" } })));
    const events = await all(store.read(stream));
    const back = [{ a: [1, "é"] }, "1970-01-01T00:00:00.000Z", 0, null, null, [1], { gone: null, empty: {} }];
    assert.deepEqual(
      events.map((event) => event.data),
      back,
    );
    assert.deepEqual(events[0].metadata, { by: "me" });
    await store.append({ stream, type: "T", data: Uint8Array.of(255) });
    const [last] = await all(store.read(stream, { backward: true, limit: 1 }));
    assert.deepEqual([...last.dataBytes], [255]);
    assert.throws(() => last.data, /not JSON; read its bytes/);
    for (const bad of [
      Number.NaN,
      { a: [Number.POSITIVE_INFINITY] },
      new Map(),
      { a: new Set([1]) },
      [1n, new Set([1])],
      () => 1,
    ]) {
      await assert.rejects(store.append({ stream, type: "T", data: bad }), TypeError);
    }
  });

  it("tell their place, time and id", async () => {
    const id = annal.newId();
    const appended = await store.append({ stream: `Told-${name}`, type: "T", id, tags: ["a:1", "b:2"] });
    const event = await store.event({ id });
    assert.equal(event.position, appended.position);
    assert.deepEqual([event.id, event.version, event.category, event.tags], [id, 1, "Told", ["a:1", "b:2"]]);
    assert(Math.abs(event.created.getTime() - Date.now()) < 60_000);
    assert.equal(event.createdNs, appended.createdNs);
    assert.equal(JSON.parse(JSON.stringify(event)).stream, `Told-${name}`);
    await assert.rejects(store.event({ stream: `Told-${name}`, version: 2 }), annal.NotFound);
  });

  it("without a stream go to that of their first tag", async () => {
    const tagged = await store.append({ type: "T", tags: [`course:${name}`, "a:b"] });
    assert.deepEqual(tagged.versions, { [`course-${name}`]: 1 });
    const id = annal.newId();
    assert.deepEqual((await store.append({ type: "T", id })).versions, { [`event-${id}`]: 1 });
  });

  it("of an older form are seen in the new one", async () => {
    let calls = 0;
    const upcast = {
      T: (data) => {
        calls++;
        return { now: data.once };
      },
    };
    const [event] = await annal
      .connect({ upcast })
      .append({ stream: `Up-${name}`, type: "T", data: { once: 1 } })
      .then(() => all(annal.connect({ upcast }).read(`Up-${name}`)));
    assert.deepEqual([event.data, event.data, calls], [{ now: 1 }, { now: 1 }, 1]);
  });

  it("may be appended again as new ones, once an append has ended for certain", async () => {
    const event = { stream: `Again-${name}`, type: "T" };
    await store.append(event);
    assert.equal((await store.append(event)).duplicate, false);
  });
});

describe("what is no request", () => {
  it("is refused before it is sent", async () => {
    const far = annal.connect("annal://127.0.0.1:1"); // nobody is there
    const event = { stream: "A-1", type: "T" };
    for (const call of [
      () => far.append([]),
      () => far.append("A-1"),
      () => far.append({ ...event, tag: "a:1" }),
      () => far.append(event, { expected: 1 }),
      () => far.append(event, { expect: -1 }),
      () => far.append(event, { expect: "nostream" }),
      () => far.append([event, { ...event, stream: "B-1" }], { expect: 1 }),
      () => far.append(event, { condition: { tags: "a:1" } }),
      () => far.append(event, { checkpoint: { consumer: "c", position: 1, if_position: 0 } }),
      () => far.append({ ...event, id: "7" }),
      () => far.count({ tags: [] }),
      () => far.count({ type: "T" }),
      () => far.count([]),
      () => far.checkpointPut("c", 2 ** 53),
      () => far.follow("A-1", { after: 1.5 }).next(),
      () => far.read("A-1", { after: -1 }).next(),
      () => far.read("A-1", { limit: "3" }).next(),
      () => far.append({ ...event, tags: 3 }),
      () => far.append({ ...event, tags: { customer: 7 } }),
      () => far.append(event, { timeoutMs: "5" }),
      () => far.append(event, { timeoutMs: Number.POSITIVE_INFINITY }),
      () => far.append(event, 1),
      () => far.append(event, { expect: null }),
      () => far.append({ ...event, tags: "" }),
      () => far.append({ ...event, data: Promise.resolve(1) }),
      () => far.append({ ...event, data: { cause: new Error("x") } }),
      () => far.decide("A-1", () => event),
      () => far.decide({ tags: { customer: 7 } }, () => event),
      () => far.count("A-1"),
      async () => far.process("p", "A-1", () => undefined),
      async () => far.process("", { types: "T" }, () => undefined),
      () => far.positionAt(0),
      () => far.erase({ stream: "A-1" }),
      () => far.count({ types: "T", tags: undefined }),
      () => far.erase({ query: { types: "T", tags: null }, until: 1 }),
      () => far.erase({ query: [{ tags: "a" }, { types: "T", streamPrefix: undefined }], until: 1 }),
      () => far.erase({ positions: [1] }, { fields: undefined }),
      () => far.erase({ query: { tags: "a" }, positions: [1] }),
      async () => far.process("p", { types: "T" }),
      () => far.run(),
      async () => annal.connect("http://127.0.0.1:7001"),
      async () => annal.connect(7001),
      async () => annal.connect(null),
      async () => annal.connect("annal://127.0.0.1:7001?timeout=5"),
      async () => annal.connect("annal://127.0.0.1"),
      async () => annal.connect({ uri: "annal://127.0.0.1:1" }),
      async () => annal.connect("annal://127.0.0.1:1", { timeoutMs: 1000 }),
    ]) {
      await assert.rejects(call, (error) => error instanceof TypeError || error instanceof RangeError, String(call));
    }
  });

  it("shows how to pass both a URL and codecs", () => {
    assert.throws(() => annal.connect("annal://127.0.0.1:1", { types: {} }), /connect\(\{ url, types \}\)/);
  });

  it("tells a text and a bigint from a number", async () => {
    await assert.rejects(
      store.append({ stream: "A-1", type: "T" }, { expect: "1" }),
      /^RangeError: invalid expectation '1'/,
    );
    await assert.rejects(
      store.append({ stream: "A-1", type: "T" }, { expect: 1n }),
      /^RangeError: invalid expectation 1n/,
    );
    await assert.rejects(store.checkpointPut("c", "3"), /invalid position '3': expected an integer/);
  });

  it("is told when a port does not greet", async () => {
    const server = createServer((socket) => socket.once("data", () => socket.end())).listen(0, "127.0.0.1");
    await once(server, "listening");
    assert.match(await diagnosis(`annal://127.0.0.1:${server.address().port}`), /check that this is a client port/);
    server.close();
  });

  it("is an error of its class, with the place that asked", async () => {
    async function whoeverAsks() {
      await store.append({ stream: "$no", type: "T" });
    }
    await assert.rejects(whoeverAsks, (error) => {
      assert(error instanceof annal.InvalidArgument && error instanceof annal.AnnalError);
      assert.deepEqual([error.name, error.code], ["InvalidArgument", "INVALID_ARGUMENT"]);
      assert.match(error.stack, /InvalidArgument: .*whoeverAsks/s);
      return true;
    });
    const large = Array.from({ length: 5 }, () => ({ stream: "L-1", type: "T", data: new Uint8Array(4 << 20) }));
    await assert.rejects(store.append(large), annal.TooLarge);
  });
});

describe("numbers", () => {
  it("beyond 32 bits are whole", async () => {
    await store.checkpointPut(name, 2 ** 53 - 1, { epoch: 2 ** 40 });
    assert.deepEqual(await store.checkpointGet(name), { consumer: name, position: 2 ** 53 - 1, epoch: 2 ** 40 });
    await store.call("checkpoint_put", { consumer: name, position: 2 ** 41 + 1, epoch: 2 ** 40 }, { write: true });
    assert.equal((await store.checkpointGet(name)).position, 2 ** 41 + 1);
  });

  it("beyond 2^53 are refused, or bigint in call()", async () => {
    await store.call("checkpoint_put", { consumer: name, position: 2n ** 53n + 1n }, { write: true });
    await assert.rejects(store.checkpointGet(name), /9007199254740993, which is too large for a number/);
    assert.equal((await store.call("checkpoint_get", { consumer: name })).position, 2n ** 53n + 1n);
  });
});

describe("signals", () => {
  it("end a call and leave the others", async () => {
    const signal = AbortSignal.timeout(50);
    await assert.rejects(store.checkpointWait("nobody", 1, { timeoutMs: 60_000, signal }), { name: "TimeoutError" });
    await assert.rejects(store.head({ signal }), { name: "TimeoutError" });
    await store.append({ stream: `After-${name}`, type: "T" });
  });

  it("leave an append that may be repeated", async () => {
    const event = { stream: `Abort-${name}`, type: "T" };
    await store.head();
    const ending = new AbortController();
    const appending = store.append(event, { signal: ending.signal });
    setImmediate(() => setImmediate(() => ending.abort()));
    await appending.catch((error) => assert.equal(error.name, "AbortError"));
    await store.append(event, { expect: "no_stream" }).catch((error) => assert(error instanceof annal.Refused));
    assert.equal((await all(store.read(event.stream))).length, 1);
  });

  it("end a loop that follows", async () => {
    const ending = new AbortController();
    setTimeout(() => ending.abort(), 100);
    for await (const batch of store.follow(`None-${name}`, { signal: ending.signal }))
      assert.equal(batch.events.length, 0);
    const batches = store.follow(`None-${name}`);
    setTimeout(() => store.close(), 100);
    await all(batches);
    await assert.rejects(store.head(), annal.Closed);
  });
});

describe("decisions", () => {
  it("keep to a limit however many are made at once", async () => {
    const tags = `course:${name}`;
    const enrol = (_, place) =>
      store.decide({ tags }, (events) =>
        events.length < 5 ? { stream: `Seat-${name}-${place}`, type: "Taken", tags } : null,
      );
    const made = await Promise.all(Array.from({ length: 12 }, enrol));
    assert.equal(made.filter(Boolean).length, 5);
    assert.equal(await store.count({ tags }), 5);
  });

  it("give up with what stood in the way", async () => {
    const event = { stream: `Busy-${name}`, type: "T", tags: `busy:${name}` };
    const other = annal.connect();
    const decision = async () => {
      await other.append({ ...event });
      skipTime(250_000);
      return event;
    };
    const isConflict = (error) => error instanceof annal.ConditionFailed && error.events.length > 0;
    await assert.rejects(store.decide({ tags: event.tags }, decision, { timeoutMs: 600_000 }), isConflict);
    assert.equal(await store.count({ tags: event.tags }), 3);
  });

  it("on one stream fold its events and begin at snapshots", async () => {
    const stream = `Sum-${name}`;
    let folded = [];
    const sum = {
      initial: 0,
      fold: (state, event) => {
        folded.push(event.version);
        return state + event.data;
      },
      snapshotEvery: 2,
      snapshotType: "v1",
    };
    for (let number = 0; number < 6; number++) {
      await store.update(stream, sum, (state) => ({ stream, type: "Added", data: state + 1 }));
    }
    assert.deepEqual(
      (await all(store.read(stream))).map((event) => event.data),
      [1, 2, 4, 8, 16, 32],
    );
    assert.equal((await store.snapshotGet(stream)).version, 4);
    assert(folded.length < 10); // 15 without snapshots
    folded = [];
    await store.update(stream, { ...sum, snapshotType: "changed" }, () => undefined);
    assert.deepEqual(folded, [1, 2, 3, 4, 5, 6], "of another type they are not used");
    assert.deepEqual((await store.load(stream)).events.length, 2);
  });

  it("on one stream go on with its version when its events are gone", async () => {
    for (const snapshotEvery of [0, 2]) {
      const stream = `Gone${snapshotEvery}-${name}`;
      const sum = { initial: 0, fold: (state, event) => state + event.data, snapshotEvery, snapshotType: "v1" };
      const add = async () => {
        const added = (state) => ({ stream, type: "Added", data: state + 1 });
        return (await store.update(stream, sum, added, { partial: true })).version;
      };
      await store.append([5, 5, 5].map((data) => ({ stream, type: "Added", data })));
      await store.streamTruncate(stream, 4);
      assert.equal(await add(), 4);
      await store.streamDelete(stream);
      assert.deepEqual([await add(), await add(), await add()], [5, 6, 7]);
      assert.deepEqual(
        (await all(store.read(stream))).map((event) => event.data),
        [1, 2, 4],
      );
    }
  });

  it("on one stream are done when it is deleted right behind them", async () => {
    const stream = `Brief-${name}`;
    const own = annal.connect();
    const append = own.appender.append.bind(own.appender);
    own.appender.append = async (...given) => {
      const appended = await append(...given);
      await own.streamDelete(stream, { expect: appended.version });
      return appended;
    };
    await store.append([5, 5, 5].map((data) => ({ stream, type: "Added", data })));
    const sum = { initial: 0, fold: () => 0, snapshotEvery: 2, snapshotType: "v1" };
    assert.equal((await own.update(stream, sum, () => ({ stream, type: "Added" }))).version, 4);
    await own.close();
  });

  it("on one stream are made again when it has changed", async () => {
    const stream = `Race-${name}`;
    const sum = { initial: 0, fold: (state, event) => state + event.data };
    await store.update(stream, sum, async (state) => {
      if (state === 0) await annal.connect().append({ stream, type: "Added", data: 5 });
      return { stream, type: "Added", data: state + 1 };
    });
    assert.deepEqual(
      (await all(store.read(stream))).map((event) => event.data),
      [5, 6],
    );
  });
});

describe("a process", () => {
  const input = (data) => ({ stream: `In-${name}`, type: "Asked", data });
  const outputs = () => all(store.read(`Out-${name}`));
  const begin = () => {
    store.process(name, { streams: `In-${name}` }, (event) =>
      event.data ? { stream: `Out-${name}`, type: "Answered", data: event.version } : undefined,
    );
    return store.run();
  };

  it("tells causes, counts inputs without output, and ends by stop()", async () => {
    const { position } = await store.append([0, 1, 0, 1].map(input));
    const running = begin();
    assert((await store.checkpointWait(name, position)) >= position);
    const [first, second] = await outputs();
    assert.deepEqual([first.data, second.data], [2, 4]);
    const cause = await store.event({ stream: `In-${name}`, version: 2 });
    assert.deepEqual(first.metadata, { correlation_id: cause.id, causation_id: cause.id });
    store.stop();
    await running;
  });

  it("that is set back repeats nothing", async (context) => {
    await store.append([1, 1, 1].map(input));
    const running = begin();
    await until(async () => (await outputs()).length >= 3);
    const warnings = context.mock.method(process, "emitWarning", () => {}).mock;
    const { epoch } = await store.checkpointGet(name); // of its claim
    await store.checkpointPut(name, 0, { epoch });
    await store.append(input(1));
    await until(async () => (await outputs()).length >= 4);
    assert(warnings.calls.some((call) => call.arguments[0].includes("rewound")));
    store.stop();
    await running;
    assert.deepEqual(
      (await outputs()).map((event) => event.data),
      [1, 2, 3, 4],
    );
  });

  it("that is ended by Ctrl-C or SIGTERM gives its claim up", async () => {
    await store.append(input(1));
    for (const signal of ["SIGINT", "SIGTERM"]) {
      const consumer = `${signal}-${name}`;
      const program = `
        require("${__dirname}/simulated.js").inside("consumers/claim.js").Claim.ttlMs = 600_000;
        const store = require("@annal/client").connect();
        store.process("${consumer}", {}, () => console.log("handled"));
        store.run();`;
      const child = spawn(process.execPath, ["-e", program], { stdio: ["ignore", "pipe", "inherit"] });
      const ended = once(child, "exit");
      await once(child.stdout, "data");
      child.kill(signal);
      assert.deepEqual(await ended, [null, signal]);
      await until(async () => (await store.call("claim_get", { consumer })).holder === undefined);
      await store.call("claim", { consumer, holder: "the next", ttl_ms: 1000 }, { write: true });
    }
  });

  it("lets the program's SIGTERM handler drain for long without a warning", async () => {
    await store.append(input(1));
    const program = `
      const store = require("@annal/client").connect();
      process.on("SIGTERM", () => setTimeout(() => store.stop(), 5100));
      store.process("${name}", { streams: "In-${name}" }, () => void process.kill(process.pid, "SIGTERM"));
      store.run();`;
    const { stderr } = await run(process.execPath, ["-e", program]);
    assert.doesNotMatch(stderr, /SIGTERM/);
  });
});

describe("programs", () => {
  let folder;

  /** Compiled as their user would, and strictly. */
  before(async () => {
    const readme = await readFile(join(ROOT, "client", "typescript", "README.md"), "utf8");
    const programs = {
      readme: /^```ts\n(.*?)^```$/ms.exec(readme)[1],
      courses: await readFile(join(ROOT, "examples", "courses.mts"), "utf8"),
      types: await readFile(join(__dirname, "types.ts"), "utf8"),
    };
    folder = await mkdtemp(join(USER, "test-"));
    const files = Object.keys(programs).map((program) => join(folder, `${program}.mts`));
    await Promise.all(Object.values(programs).map((text, place) => writeFile(files[place], text)));
    const command = [join(__dirname, "compile.js"), ...files];
    await run(process.execPath, command).catch((error) => assert.fail(error.stdout + error.stderr));
  });
  after(() => rm(folder, { recursive: true }));

  const printed = async (program) =>
    (await run(process.execPath, [join(folder, `${program}.mjs`)], { timeout: 180_000 })).stdout.split("\n");

  it("of the README print what they should, and end", async () => {
    const followed = ["Order-1 OrderPlaced", "Order-2 OrderPlaced"];
    assert.deepEqual(await printed("readme"), ["1 OrderPlaced { total: 12 }", ...followed, ""]);
  });

  it("of the examples print what they should", async () => {
    const lines = ["registered before: true", "enrolled: true", "one more: false", "to pay: 20", ""];
    assert.deepEqual(await printed("courses"), lines);
  });

  it("that are typed are told their mistakes", async () => {
    assert.deepEqual(await printed("types"), [""]); // it was compiled
  });

  it("that are gone leave no node behind", async () => {
    const program = `require("@annal/client/testing").startNode().then((node) => {
      console.log(node.url);
      setInterval(() => {}, 1000);
    })`;
    const child = spawn(process.execPath, ["-e", program]);
    const url = String(await new Promise((resolve) => child.stdout.once("data", resolve))).trim();
    child.kill("SIGKILL");
    const orphan = annal.connect(url);
    const isRefused = (error) => error.message.includes("ECONNREFUSED");
    await until(() => orphan.head({ timeoutMs: 300 }).then(() => false, isRefused));
    await orphan.close();
  });

  it("do not get a port that another node is about to bind", async () => {
    const addresses = new Set();
    for (let count = 0; count < 400; count++) addresses.add(await reserveAddress());
    assert.equal(addresses.size, 400);
  });

  it("are told why a node does not start", async () => {
    await assert.rejects(startNode({ "no-such-setting": "1" }), /no-such-setting/);
  });
});
