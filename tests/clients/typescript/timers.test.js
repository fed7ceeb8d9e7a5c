/** Timers with a due time, on one node. tests/timers adds faults and moves the clocks. */

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { randomUUID } = require("node:crypto");
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { test } = require("node:test");
const { cancelTimer, Park, setTimer } = require("@annal/client");
const { fireDueTimers, startNode } = require("@annal/client/testing");
const { all, until, useNode } = require("./fixture.js");

const PAST = new Date("2001-01-01T00:00:00Z");
const FUTURE = new Date("2999-01-01T00:00:00.005Z");
const LATER = new Date("2999-01-02T00:00:00Z");
const PAST_TAG = "annal.due:2001-01-01T00:00:00Z";

const t = useNode();
const timer = (name) => `${t.name}-${name}`;
const nameOf = ({ stream }) => stream.split("-")[1];
const set = (names, at) => t.store.append(names.map((name) => setTimer(timer(name), at)));
const remind = (due) => ({ stream: `Out-${t.name}`, type: "Reminded", data: nameOf(due) });
const outputs = async () => (await all(t.store.read(`Out-${t.name}`))).map(({ data }) => data).sort();
const fired = async () => (await all(t.store.read({ categories: t.name, types: "annal.TimerDue" }))).map(nameOf);
const fire = (at) => fireDueTimers(t.store, t.name, at, { timeoutMs: 60_000 });
const warnings = (text) => new Set(t.warnings.filter((line) => line.includes(text))).size;

test("a Temporal value is a time if it names an instant", async () => {
  const tagOf = (at) => setTimer("T-1", at).tags[0];
  const instant = Temporal.Instant.from(PAST.toISOString());
  assert.equal(tagOf(instant), PAST_TAG);
  assert.equal(tagOf(instant.toZonedDateTimeISO("Asia/Tokyo")), PAST_TAG);
  assert.equal(tagOf(instant.subtract({ nanoseconds: 1 })), PAST_TAG);
  assert.equal(tagOf(instant.add({ nanoseconds: 1 })), "annal.due:2001-01-01T00:00:01Z");
  assert.throws(() => tagOf(Temporal.Instant.fromEpochMilliseconds(-1500)), RangeError);
  for (const at of [Temporal.Now.plainDateTimeISO(), Temporal.Duration.from("PT1H")])
    assert.throws(() => tagOf(at), TypeError);

  const { position } = await set(["zoned"], Temporal.Instant.from(LATER.toISOString()));
  const created = new Temporal.Instant((await t.store.event({ position })).createdNs);
  assert.equal(await t.store.positionAt(created), await t.store.positionAt(created.epochNanoseconds));
  assert((await t.store.positionAt(created.add({ nanoseconds: 1 }))) > position);
  t.store.onTimer(t.name, remind);
  t.store.run();
  await fire(Temporal.ZonedDateTime.from("2999-01-02T09:00:00[Asia/Tokyo]"));
  assert.deepEqual(await outputs(), ["zoned"]);
});

test("a time is rounded up, and bad arguments are rejected at the call", async () => {
  const stored = { stream: "T-1", type: "annal.TimerSet", data: {}, tags: ["annal.due:2999-01-01T00:00:01Z"] };
  assert.deepEqual(setTimer("T-1", FUTURE), stored);
  for (const at of [Date.now(), "2027-03-01T09:00:00Z", undefined]) assert.throws(() => setTimer("T-1", at), TypeError);
  for (const text of ["tomorrow", "1969-01-01", "9999-12-31T23:59:59.001Z"]) {
    assert.throws(() => setTimer("T-1", new Date(text)), RangeError);
    await assert.rejects(fire(new Date(text)), RangeError);
  }
  assert.throws(() => setTimer(undefined, PAST), TypeError);
  assert.throws(() => cancelTimer(""), TypeError);
  for (const category of ["", "T-1", undefined]) {
    assert.throws(() => t.store.onTimer(category, remind), TypeError);
  }
  for (const option of ["key", "start", "create", "delayMs", "widen"]) {
    assert.throws(() => t.store.onTimer("T", remind, { [option]: undefined }), TypeError);
  }
  t.store.onTimer("T", remind);
  assert.throws(() => t.store.onTimer("T", remind), TypeError);
  assert.deepEqual(Object.keys(t.store.consumerStatus()), ["T-handler"]);
});

test("the helper fires only pending timers that are due", async () => {
  t.store.onTimer(t.name, (due) => [remind(due), setTimer(due.stream, FUTURE)]);
  await set(["due", "moved", "canceled"], FUTURE);
  await t.store.append([setTimer(timer("moved"), LATER), cancelTimer(timer("canceled"))]);
  t.store.run();
  await fire(FUTURE);
  assert.deepEqual(await outputs(), ["due"]);
  await fire(LATER);
  assert.deepEqual(await outputs(), ["due", "due", "moved"]);
});

test("timers with IDs are idempotent", async () => {
  const [first, second] = [{ id: randomUUID() }, { id: randomUUID() }];
  for (const isRepeat of [false, true]) {
    const { duplicate } = await t.store.append([setTimer(timer(1), FUTURE, first), cancelTimer(timer(2), second)]);
    assert.equal(duplicate, isRepeat);
  }
  assert.throws(() => cancelTimer("T-1", first.id), TypeError);
  assert.deepEqual(["T-1"].map(cancelTimer), [cancelTimer("T-1")]);
});

test("a parked timer is skipped once it is canceled or set again", async () => {
  t.store.onTimer(t.name, async (due) => {
    if (due.version > 2) return remind(due);
    if (nameOf(due) === "racing") await set(["racing"], PAST);
    throw new Park("no");
  });
  const reach = (names, parked) =>
    until(
      async () => (await outputs()).join() === names && (await t.store.groupGet(timer("handler"))).parked === parked,
    );
  await set(["kept", "moved", "canceled", "racing"], PAST);
  t.store.run();
  await reach("racing", 3);
  await t.store.append([setTimer(timer("moved"), PAST), cancelTimer(timer("canceled"))]);
  await reach("moved,racing", 1);
});

test("a timer that changes during its handler has no output and no failure", async () => {
  const changes = {
    canceled: (stream) => t.store.append(cancelTimer(stream)),
    moved: (stream) => t.store.append(setTimer(stream, FUTURE)),
    kept: () => {},
    deleted: (stream) => t.store.streamDelete(stream),
    tombstoned: (stream) => t.store.streamTombstone(stream),
  };
  const handle = async (due) => {
    await changes[nameOf(due)](due.stream);
    return { events: [remind(due), setTimer(due.stream, FUTURE)], expect: { [due.stream]: "any" } };
  };
  t.store.onTimer(t.name, handle, { maxAttempts: 1, batch: 8 });
  await set(Object.keys(changes), PAST);
  t.store.run();
  await fire(PAST);
  assert.deepEqual([await outputs(), warnings("failed")], [["kept"], 0]);
});

test("the handler is not called for a timer that was canceled or erased after firing", async () => {
  const calls = [];
  t.store.onTimer(t.name, (due) => void calls.push(nameOf(due)));
  await set(["a", "b", "c"], PAST);
  await until(async () => (await fired()).length === 3);
  await t.store.append(cancelTimer(timer("a")));
  await t.store.erase({ stream: timer("b"), versions: [2] }, { fields: ["metadata"] });
  await t.store.erase({ stream: timer("c"), versions: [1, 2] });
  t.store.run({ names: [timer("handler")] });
  await fire(PAST);
  assert.deepEqual([await fired(), calls], [["a", "b", "c"], ["b"]]);
});

test("a conflict on another stream is a failed attempt", async () => {
  const handle = (due) => ({ events: { ...remind(due), data: due.attempt }, expect: due.attempt === 1 ? 7 : 0 });
  t.store.onTimer(t.name, handle, { retryMs: 1 });
  await set(["a"], PAST);
  t.store.run();
  await fire(PAST);
  assert.deepEqual(await outputs(), [2]);
});

test("a batch notices cancellations", async () => {
  const [numbers, calls] = [[...Array(60).keys()], []];
  t.store.onTimer(t.name, (due) => void calls.push(Number(nameOf(due))), { batch: 100 });
  await set(numbers, PAST);
  await until(async () => (await fired()).length === numbers.length);
  await t.store.append(numbers.filter((n) => n % 2).map((n) => cancelTimer(timer(n))));
  t.store.run();
  await fire(PAST);
  assert.deepEqual(
    calls,
    numbers.filter((n) => n % 2 === 0),
  );
});

test("timers are handled with strict types and a writer grant", async () => {
  const directory = mkdtempSync(join(tmpdir(), "annal-timers-"));
  const key = join(directory, "key");
  execFileSync(join(process.env.ANNAL_BIN_DIR, "annald"), ["--make-cluster-key", key]);
  const node = await startNode({ "cluster-key-file": key });
  try {
    const url = new URL(node.url);
    url.searchParams.set("timeout_ms", "60000");
    const request = { token: "clinic", grants: [`writer:${t.name}-*`, "writer:Out-*"] };
    const { token } = await t.connect({ url: url.href }).call("token_make", request, { write: true });
    url.username = token;
    t.store = t.connect({ url: url.href, strictTypes: ["Reminded"] });
    t.store.onTimer(t.name, remind, { batch: 100 });
    t.store.run();
    await t.store.append({ ...setTimer(timer("soon"), new Date(Date.now() + 1000)), metadata: { correlation_id: 7 } });
    await until(async () => (await outputs()).length > 0);
    assert.equal((await t.store.event({ stream: `Out-${t.name}`, version: 1 })).metadata.correlation_id, 7);
    await set([...Array(20).keys()], FUTURE);
    await fire(FUTURE);
    assert.equal((await outputs()).length, 21);
  } finally {
    await t.store.close();
    await node.stop();
    rmSync(directory, { recursive: true });
  }
});
