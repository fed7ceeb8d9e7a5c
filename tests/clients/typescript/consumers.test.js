/** Failure policies, shutdown and read models. The shared cases cover claims, rewinds and narrowed tokens. */

const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { DatabaseSync } = require("node:sqlite");
const { beforeEach, describe, it } = require("node:test");
const annal = require("@annal/client");
const { all, until, useNode } = require("./fixture.js");
const { inside } = require("./simulated.js");

const { Claim } = inside("consumers/claim.js");
beforeEach(() => {
  Claim.ttlMs = 600_000; // no claim expires during a stall
});
/** For tests that wait for a renewal or a standby. Such a claim can expire at any time. */
function useShortClaims() {
  Claim.ttlMs = 1500;
}

const test = useNode();
const query = () => ({ categories: test.name });
const checkpoint = async () => (await test.store.checkpointGet(test.name, { consistency: "linearizable" })).position;

describe("a process", () => {
  it("stores at most one checkpoint per second for removals", async () => {
    const { store, name } = test;
    const last = await test.put(Array.from({ length: 20 }, (_, data) => data));
    store.process(name, query(), () => {});
    store.run();
    await store.checkpointWait(name, last);
    const [began, head] = [performance.now(), await store.head()];
    for (let before = 2; before <= 20; before++) await store.streamTruncate(test.stream, before);
    await store.checkpointWait(name, head + 19);
    assert.ok((await store.head()) - head - 19 <= (performance.now() - began) / 1000 + 3);
  });

  it("lets a function choose the action for each attempt", async () => {
    const { store, name } = test;
    const last = await test.put([1, 2, 3]);
    const [calls, failures] = [[], []];
    const handler = ({ data }) => {
      calls.push(data);
      if (data === 2) return { stream: "$reserved", type: "T" };
    };
    const onError = async (error, event, attempt) => {
      failures.push([error.code, event.data, attempt]);
      return attempt < 2 ? "retry" : "skip";
    };
    store.process(name, query(), handler, { onError });
    store.run();
    await store.checkpointWait(name, last);
    assert.deepEqual(calls, [1, 2, 2, 3]);
    assert.deepEqual(failures, [
      ["INVALID_ARGUMENT", 2, 1],
      ["INVALID_ARGUMENT", 2, 2],
    ]);
    await test.warned(`position ${last - 1} (stream ${test.stream}, version 2)`);
  });

  for (const batch of [1, 10]) {
    it(`with batch ${batch} stores no output for an event that the checkpoint has passed meanwhile`, async () => {
      const { store, name, stream } = test;
      const inputs = Array.from({ length: Math.min(batch, 2) }, (_, data) => ({ stream, type: "T", data }));
      const handler = async ({ data, position }) => {
        if (data === 0) await store.checkpointPut(name, position, { epoch: (await store.checkpointGet(name)).epoch });
        return { stream: `Output${name}`, type: "T", data };
      };
      store.process(name, query(), handler, { batch });
      store.run();
      await store.checkpointWait(name, await test.put([null], `Other${name}`));
      const { position } = await store.append([...inputs, { stream: `Other${name}`, type: "T" }]);
      await store.checkpointWait(name, position);
      await store.checkpointWait(name, await test.put([2]));
      const outputs = await all(store.read(`Output${name}`));
      assert.deepEqual(
        outputs.map(({ data }) => data),
        batch === 1 ? [2] : [1, 2],
      );
    });
  }

  it("tells the leader where it runs and why it is stuck", async () => {
    const { store, name } = test;
    const position = await test.put([1]);
    store.process(name, query(), () => assert(false, new RangeError("personal data")), { onError: "retry" });
    store.run();
    const claim = () => store.call("claim_get", { consumer: name });
    await until(async () => (await claim()).failure);
    const { holder, failure } = await claim();
    assert.deepEqual(failure, { position, reason: "RangeError" });
    assert(holder.includes(`:${process.pid}:`));
  });

  it("that fails leaves the others running, and run() throws its error at the end", async () => {
    const { store, name } = test;
    const failure = new RangeError("mine");
    const last = await test.put([1, 2]);
    store.process(name, query(), ({ data }) => assert(data === 1, failure));
    store.process(`other-${name}`, query(), () => {});
    const rejected = assert.rejects(store.run(), (error) => error === failure);
    await test.warned("mine");
    await store.checkpointWait(`other-${name}`, await test.put([3]));
    store.stop();
    await rejected;
    assert.equal(await checkpoint(), last - 1);
  });

  it("that starts at the end handles what its client appends after registering it", async () => {
    const { store, name } = test;
    const calls = [];
    await test.put([1]);
    store.process(name, query(), ({ data }) => void calls.push(data), { start: "end" });
    await Promise.all([test.put([2]), test.put([3])]);
    store.run();
    await store.checkpointWait(name, await test.put([4]));
    assert.deepEqual(calls, [2, 3, 4]);
  });

  it("that starts at the end is not rewound if a renewal follows its checkpoint's deletion", async () => {
    useShortClaims();
    const { store, name } = test;
    const first = await test.put([1]);
    let recreated;
    const handler = async () => {
      if (recreated) return;
      await store.checkpointDelete(name);
      await until(async () => (recreated = await store.checkpointGet(name, { consistency: "linearizable" })));
    };
    store.process(name, query(), handler, { start: "end" });
    await test.put([2]);
    store.run();
    await until(() => recreated);
    assert(recreated.position > first);
  });

  it("that starts at the end resumes at its checkpoint's deletion", async () => {
    const { store, name } = test;
    await test.put([1]);
    const calls = [];
    const handler = async (event) => {
      if (calls.push(event.data) > 1) return;
      await store.checkpointDelete(name);
      await test.put([3]);
    };
    store.process(name, query(), handler, { start: "end" });
    await test.put([2]);
    store.run();
    await test.warned("checkpoint was deleted; resuming after position");
    await store.checkpointWait(name, await test.put([4]));
    assert.deepEqual(calls, [2, 3, 4]);
    assert(!test.warnings.some((text) => text.includes("rewound")), String(test.warnings));
  });

  it("stores an output for each input if the handler returns the same object", async () => {
    const { store, name } = test;
    const output = Object.freeze({ stream: `Out-${name}`, type: "T", metadata: Object.freeze({}) });
    store.process(name, query(), () => output);
    store.run();
    await store.checkpointWait(name, await test.put([1, 2, 3]));
    assert.equal((await all(store.read(output.stream))).length, 3);
  });

  it("stores its progress when its client is closed, even by its own handler", async () => {
    const last = await test.put([1, 2, 3]);
    const worker = test.connect();
    worker.process(test.name, query(), ({ data }) => (data === 3 ? worker.close() : undefined));
    await worker.run();
    assert.equal(await checkpoint(), last - 1);
  });

  it("keeps its result, but does not store it, while another instance holds the claim", async () => {
    useShortClaims();
    const { store, name } = test;
    const output = { stream: `Out-${name}`, type: "T" };
    const other = { consumer: name, holder: "other" };
    const takeOver = async () => {
      const { epoch } = await store.checkpointGet(name, { consistency: "linearizable" });
      await store.checkpointPut(name, 0, { epoch: epoch + 1 }); // ends the current claim
      await store.append({ stream: `Filler-${name}`, type: "T" });
      await store.call("claim", { ...other, ttl_ms: 600_000 }, { write: true });
    };
    const renewalWasFaster = (error) => {
      if (!["CLAIM_HELD", "CHECKPOINT_CONFLICT"].includes(error.code)) throw error;
    };
    let [calls, isTaken] = [0, false];
    store.process(name, query(), async () => {
      calls++;
      await until(() => takeOver().then(() => true, renewalWasFaster));
      test.warnings.length = 0;
      isTaken = true;
      return output;
    });
    const last = await test.put([1]);
    store.run();
    await until(() => isTaken);
    await test.warned("lost its claim");
    assert.deepEqual(await all(store.read(output.stream)), []);
    await store.call("release", other, { write: true });
    await store.checkpointWait(name, last);
    assert.deepEqual([calls, (await all(store.read(output.stream))).length], [1, 1]);
  });

  it("makes progress if its handler blocks the event loop for longer than the claim lasts", async (context) => {
    const program = `
      require("${__dirname}/simulated.js").inside("consumers/claim.js").Claim.ttlMs = 300;
      const store = require("@annal/client").connect("${test.node.url}");
      store.process("${test.name}", ${JSON.stringify(query())}, () => {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700);
        return { stream: "Out-${test.name}", type: "T" };
      });
      store.run();
      console.log("running");`;
    const workers = [1, 2].map(() => spawn(process.execPath, ["-e", program]));
    context.after(() => workers.map((worker) => worker.kill("SIGKILL")));
    await Promise.all(workers.map((worker) => once(worker.stdout, "data")));
    await test.store.checkpointWait(test.name, await test.put([1]));
    assert.equal((await all(test.store.read(`Out-${test.name}`))).length, 1);
  });
});

/** A transactional database in memory, with one row for each event. */
class Model {
  state = { bookmark: "", rows: [] };
  failOn = () => false;

  get values() {
    return this.state.rows.map((row) => row.data);
  }
  async transaction(work) {
    const draft = structuredClone(this.state);
    await work(draft);
    this.state = draft;
  }
  load(tx) {
    return tx.bookmark;
  }
  save(tx, old, bookmark) {
    if (tx.bookmark !== old) return false;
    tx.bookmark = bookmark;
    return true;
  }
  apply(tx, { position, stream, version, data, erased }) {
    if (!erased) tx.rows.push({ position, stream, version, data });
    if (this.failOn(data)) throw new RangeError(`cannot apply ${data}`);
  }
  forget(tx, { what, stream, version, positions }) {
    if (this.failOn(what)) throw new RangeError(`cannot forget ${what}`);
    const isGone = (row) => row.stream === stream && (what !== "truncated" || row.version < version);
    tx.rows = tx.rows.filter((row) => !(what === "erased" ? positions.includes(row.position) : isGone(row)));
  }
  reset(tx) {
    tx.rows = [];
  }
}

describe("a read model", () => {
  function start(model, options) {
    const worker = test.connect();
    worker.readModel(test.name, query(), model, options);
    return { worker, running: worker.run() };
  }
  const reaches = (model, values) => until(() => String(model.values) === String(values));

  it("shares transactions among waiting appends, up to each erasure", async () => {
    const [model, versions] = [new Model(), new Map()];
    const { promise: mayGoOn, resolve: goOn } = Promise.withResolvers();
    model.apply = async (tx, event) => {
      versions.getOrInsert(tx, []).push(event.version);
      await mayGoOn;
      Model.prototype.apply.call(model, tx, event);
    };
    const { worker } = start(model);
    const subscription = () => [...worker.appender.requests.io.machine.subscriptions][0];
    async function putEach(count) {
      for (let n = 0; n < count; n++) {
        const position = await test.put([1]);
        await until(() => subscription().after >= position);
      }
      return test.store.head();
    }
    await until(() => subscription()?.live);
    await putEach(1);
    await until(() => versions.size > 0);
    await putEach(5);
    await test.store.erase({ stream: test.stream, versions: [2] });
    const last = await putEach(5);
    goOn();
    await worker.checkpointWait(test.name, last);
    assert.equal(model.values.length, 10);
    assert.deepEqual([...versions.values()][1].slice(0, 2), [2, 3]);
    assert.ok(![...versions.values()].some((one) => one.includes(6) && one.includes(7)));
  });

  it("shares a replay among waiting truncations", async () => {
    const { store, name, stream } = test;
    const range = (first, last) => Array.from({ length: last - first + 1 }, (_, index) => first + index);
    const database = new DatabaseSync(":memory:");
    let [applied, gate] = [0, Promise.withResolvers()];
    const model = annal.sqliteModel(database, {
      schema: "CREATE TABLE IF NOT EXISTS totals (stream TEXT PRIMARY KEY, total)",
      tables: ["totals"],
      onRemoval: "replay",
      async apply(tx, event) {
        applied++;
        if (event.stream !== stream) await gate.promise;
        const upsert = "INSERT INTO totals VALUES (?, ?) ON CONFLICT DO UPDATE SET total = total + excluded.total";
        tx.prepare(upsert).run(event.stream, event.data);
      },
    });
    await store.retentionPut({ stream }, { maxCount: 20 });
    let last = await test.put(range(1, 20));
    const { worker } = start(model);
    await worker.checkpointWait(name, last);
    await until(() => [...worker.appender.requests.io.machine.subscriptions][0]?.live);
    // The last backlog is longer than the limit.
    for (const values of [range(21, 30), [31], range(32, 56)]) {
      [applied, gate] = [0, Promise.withResolvers()];
      await test.put([0], `${name}-2`);
      await until(() => applied > 0);
      for (const value of values) last = await test.put([value]);
      gate.resolve();
      await worker.checkpointWait(name, last);
      const { total } = database.prepare("SELECT total FROM totals WHERE stream = ?").get(stream);
      assert.equal(total, 20 * values.at(-1) - 190); // the sum of the last 20 values
      assert.ok(applied - values.length - 1 < 20, `${applied} events were applied`);
    }
  });

  it("is awaited in the database of the client that has registered it", async () => {
    const model = new Model();
    const { worker } = start(model);
    const last = await test.put([1]);
    const [sharing, other] = [test.connect(), test.connect()];
    await worker.checkpointWait(test.name, last);
    sharing.readModel(test.name, query(), model);
    await sharing.checkpointWait(test.name, last);
    other.readModel(test.name, query(), new Model());
    await assert.rejects(other.checkpointWait(test.name, last, { timeoutMs: 2000 }), annal.Timeout);
  });

  it("with a narrower query ends no wait, and carries out no rebuild", async () => {
    useShortClaims();
    const { store, stream, name } = test;
    const [model, old] = [new Model(), test.connect()];
    old.readModel(name, { streams: stream, types: "T" }, model, { onError: "retry" });
    const stopped = assert.rejects(old.run(), /another query/);
    store.readModel(name, { streams: stream }, model);
    await store.checkpointWait(name, await test.put([1]));
    const { position } = await store.append({ stream, type: "New", data: 2 });
    await assert.rejects(store.checkpointWait(name, position), /rebuild/);
    await store.rebuild(name);
    await stopped;
    const running = store.run();
    await store.checkpointWait(name, position);
    assert.deepEqual(model.values, [1, 2]);
    store.stop();
    await running;
  });

  it("that has stopped names its error in a wait", async () => {
    const last = await test.put([1]);
    const { worker, running } = start(Object.assign(new Model(), { failOn: () => true }));
    await assert.rejects(running, RangeError);
    const waiting = worker.checkpointWait(test.name, last, { timeoutMs: 300 });
    await assert.rejects(waiting, (error) => error instanceof annal.Timeout && error.cause instanceof RangeError);
  });

  it("continues from its bookmark, whatever the checkpoint says", async () => {
    const model = new Model();
    const first = start(model);
    await test.store.checkpointWait(test.name, await test.put([1, 2]));
    await first.worker.close();
    const last = await test.put([3]);
    await test.store.checkpointPut(test.name, last, { epoch: (await test.store.checkpointGet(test.name)).epoch });
    start(model);
    await reaches(model, [1, 2, 3]);
  });

  it("stops if its column is too short for its query", async () => {
    const model = new Model();
    const save = model.save.bind(model);
    const reject = (bookmark) => (bookmark.length > 64 ? assert.fail("value too long") : bookmark);
    await test.put([1]);
    for (const fit of [reject, (bookmark) => bookmark.slice(0, 64)]) {
      model.save = (transaction, old, bookmark) => save(transaction, old, fit(bookmark));
      await assert.rejects(start(model).running, /the type text/);
    }
    assert.deepEqual(model.values, []);
  });

  it("keeps the own database of a second instance current, and waits for that database", async () => {
    useShortClaims();
    const { store, name } = test;
    start(new Model());
    await store.checkpointWait(name, await test.put([1]));
    const own = new Model();
    const { worker } = start(own);
    await worker.checkpointWait(name, await test.put([2]));
    assert.deepEqual(own.values, [1, 2]);
    await store.checkpointPut(`other-${name}`, 1);
    await worker.checkpointWait(name, await worker.head());
    await worker.rebuild(name);
    await reaches(own, [1, 2]);
  });

  it("follows truncations, erasures, deletions and undeletions, live and after a rebuild", async () => {
    const { store, stream, name } = test;
    const model = new Model();
    start(model);
    const last = await test.put([1, 2, 3, 4]);
    await reaches(model, [1, 2, 3, 4]);
    await store.streamTruncate(stream, 2);
    await store.erase({ positions: [last] });
    await reaches(model, [2, 3]);
    await store.streamDelete(stream);
    await reaches(model, []);
    await store.streamUndelete(stream);
    await store.checkpointWait(name, await test.put([5]));
    assert.deepEqual(model.values, [2, 3, 5]);

    model.state.rows.push({ data: "stale" });
    store.readModel(name, query(), model); // on a client that does not run it
    await store.rebuild(name);
    await store.checkpointWait(name, await test.put([6]));
    assert.deepEqual(model.values, [2, 3, 5, 6]);
  });

  it("moves its checkpoint over unmatched events", async () => {
    start(new Model());
    await test.store.checkpointWait(test.name, await test.put([1]));
    const { position } = await test.store.append({ stream: `Other-${test.name}`, type: "Other" });
    await test.store.checkpointWait(test.name, position);
  });

  it("that is idle notices a rebuild by another program", async () => {
    useShortClaims();
    const model = new Model();
    start(model);
    await test.store.checkpointWait(test.name, await test.put([1]));
    test.store.readModel(test.name, query(), model);
    await test.store.rebuild(test.name);
    await reaches(model, [1]);
    assert(!test.warnings.some((text) => /bookmark|rewound/.test(text)), String(test.warnings));
  });

  it("that has stopped while other consumers run is restarted by a rebuild", async () => {
    const { store, name } = test;
    await test.put([1]);
    const model = new Model();
    model.state.bookmark = `${"0".repeat(32)}:1:1`;
    store.readModel(name, query(), model);
    store.process(`other-${name}`, query(), () => {});
    const running = store.run();
    await test.warned("is stopping");
    await store.rebuild(name);
    await reaches(model, [1]);
    store.stop();
    await running;
  });

  it("cannot be rebuilt from its own methods", async () => {
    await test.put([1]);
    const model = new Model();
    const { worker, running } = start(model);
    model.apply = async () => {
      await worker.head();
      await worker.rebuild(test.name);
    };
    await assert.rejects(running, TypeError);
  });

  it("keeps the events before a failure, and none of the failed one's changes", async () => {
    const last = await test.put([1, 2, 3]);
    const model = Object.assign(new Model(), { failOn: (data) => data === 2 });
    await assert.rejects(start(model).running, RangeError);
    assert.deepEqual([model.values, await checkpoint()], [[1], last - 2]);
    start(model, { onError: "skip" });
    await reaches(model, [1, 3]);
  });

  it("stops if its query has gained a type of which it has passed over an event", async () => {
    const { store, stream, name } = test;
    const model = new Model();
    async function runWith(...types) {
      const worker = test.connect();
      worker.readModel(name, { streams: stream, types }, model);
      const last = await test.put([1]);
      await Promise.race([worker.run(), worker.checkpointWait(name, last)]).finally(() => worker.close());
    }
    await store.append({ stream, type: "Earlier", data: 0 });
    await runWith("T");
    await runWith("T", "New");
    await assert.rejects(runWith("T", "Earlier"), /query .* has changed.* Earlier/);
    assert.deepEqual(model.values, [1, 1]);
  });

  it("never skips a deletion", async () => {
    let failures = 2;
    const model = Object.assign(new Model(), { failOn: (what) => what === "deleted" && failures-- > 0 });
    start(model, { onError: "skip" });
    await test.store.checkpointWait(test.name, await test.put([1]));
    await test.store.streamDelete(test.stream);
    await reaches(model, []);
    assert.equal(failures, -1);
  });

  it("applies each event once when a standby takes over", async () => {
    useShortClaims();
    const model = new Model();
    const first = start(model);
    await test.store.checkpointWait(test.name, await test.put([1]));
    start(model);
    await test.store.checkpointWait(test.name, await test.put([2]));
    const before = model.state.bookmark;
    await first.worker.close();
    await until(() => model.state.bookmark !== before); // the new epoch fences the first instance
    await test.store.checkpointWait(test.name, await test.put([3]));
    assert.deepEqual(model.values, [1, 2, 3]);
  });

  it("applies an event once if a commit succeeds but reports an error", async () => {
    const model = new Model();
    let failures = 1;
    model.transaction = async (work) => {
      await Model.prototype.transaction.call(model, work);
      if (model.values.length > 0 && failures-- > 0) throw new Error("the connection was lost");
    };
    start(model, { onError: "retry" });
    await test.store.checkpointWait(test.name, await test.put([1]));
    assert.deepEqual(model.values, [1]);
  });

  it("of another store stops, and is unchanged until it is rebuilt", async () => {
    const last = await test.put([1]);
    const model = new Model();
    model.state = { bookmark: `${"0".repeat(32)}:1:${last}`, rows: [{ data: "old" }] };
    const { worker, running } = start(model, { onError: "skip" });
    await assert.rejects(running, annal.OtherStore);
    assert.match((await test.store.call("claim_get", { consumer: test.name })).failure.reason, /was restored/);
    assert.deepEqual(model.values, ["old"]);
    await worker.rebuild(test.name);
    worker.run();
    await reaches(model, [1]);
  });

  it("commits the part of a batch that it has applied when it is stopped", async () => {
    await test.put([1, 2, 3, 4]);
    const model = new Model();
    const { worker, running } = start(model);
    model.failOn = (data) => data === 2 && worker.stop();
    await running;
    assert.deepEqual(model.values, [1, 2]);
    start(model);
    await reaches(model, [1, 2, 3, 4]);
  });

  it("stops if transaction() commits after an error", async () => {
    await test.put([1, 2, 3]);
    const model = Object.assign(new Model(), { failOn: (data) => data === 2 });
    model.transaction = (work) => work(model.state).catch(() => {});
    await assert.rejects(start(model, { onError: "retry" }).running, TypeError);
  });

  it("stops if transaction() does not wait for its work", async () => {
    const model = new Model();
    model.transaction = async (work) => void work(model.state);
    await assert.rejects(start(model).running, TypeError);
  });

  it("can be rebuilt while its bookmark keeps changing, or is invalid", async () => {
    const model = new Model();
    let changes = 0;
    model.transaction = (work) => {
      assert(changes < 10);
      model.state.bookmark = `invalid ${changes++}`;
      return Model.prototype.transaction.call(model, work);
    };
    test.store.readModel(test.name, query(), model);
    await test.store.rebuild(test.name);
    assert.equal(model.state.bookmark, "");
  });

  it("reports a save() that never succeeds", async () => {
    await assert.rejects(start(Object.assign(new Model(), { save: () => false })).running, TypeError);
  });
});
