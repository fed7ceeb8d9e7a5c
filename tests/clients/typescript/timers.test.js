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
const catchUp = ({ position }) => t.store.checkpointWait(timer("scheduler"), position);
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
    assert.throws(() => t.store.timerScheduler(category), TypeError);
  }
  for (const option of ["key", "start", "create", "delayMs", "widen"]) {
    assert.throws(() => t.store.onTimer("T", remind, { [option]: undefined }), TypeError);
  }
  t.store.timerScheduler("T");
  assert.throws(() => t.store.onTimer("T", remind), TypeError);
  assert.deepEqual(Object.keys(t.store.consumerStatus()), ["T-scheduler"]);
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
    if (nameOf(due) === "racing") await catchUp(await set(["racing"], PAST));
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
  await t.store.retentionPut({ category: t.name }, { maxCount: 1 });
  await set(Object.keys(changes), PAST);
  t.store.run();
  await fire(PAST);
  assert.deepEqual([await outputs(), warnings("failed")], [["kept"], 0]);
});

test("the handler is not called for a timer that was canceled or erased after firing", async () => {
  const calls = [];
  t.store.onTimer(t.name, (due) => void calls.push(nameOf(due)));
  t.store.run({ names: [timer("scheduler")] });
  await catchUp(await set(["a", "b", "c"], PAST));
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

test("a stream that is deleted just before firing stays deleted", async () => {
  const appended = await set(["a", "b", "c"], PAST);
  t.store.appender.preparations.push(async () => {
    await t.store.streamDelete(timer("a"));
    await t.store.streamTombstone(timer("b"));
  });
  t.store.timerScheduler(t.name);
  t.store.run();
  await catchUp(appended);
  assert.deepEqual(await fired(), ["c"]);
});

test("malformed timers are logged and block no other", async () => {
  const times = [
    "",
    "2001-01-01T00:00:00.000Z",
    "2001-02-30T00:00:00Z",
    "2001-01-01T24:00:00Z",
    "0001-01-01T00:00:00Z",
  ];
  const bad = [[], [PAST_TAG, "annal.due:x"], ...times.map((text) => [`annal.due:${text}`])];
  const odd = ["{", '{"correlation_id": "\\ud800"}', '{"correlation_id": 1e999}'].map((text) => Buffer.from(text));
  await t.store.retentionPut({ category: t.name }, { maxAgeS: 86400 });
  const appended = await t.store.append([
    ...bad.map((tags, n) => ({ stream: timer(`bad${n}`), type: "annal.TimerSet", tags })),
    ...[1, 2].map((n) => ({ stream: timer(`other${n}`), type: "Other", tags: PAST_TAG })),
    ...odd.map((metadata, n) => ({ ...setTimer(timer(n), PAST), data: Buffer.from("{"), metadata })),
  ]);
  t.store.timerScheduler(t.name);
  t.store.run();
  await catchUp(appended);
  assert.deepEqual(await fired(), ["0", "1", "2"]);
  assert.deepEqual(["no valid due time", "not a timer event", "retention policy"].map(warnings), [bad.length, 1, 1]);
});

test("a rewound scheduler fires what it has missed and repeats nothing", async () => {
  await t.store.checkpointPut(timer("scheduler"), (await set(["missed"], PAST)).position);
  t.store.timerScheduler(t.name);
  t.store.run();
  const appended = await set(["seen"], PAST);
  await catchUp(appended);
  const { epoch } = await t.store.checkpointGet(timer("scheduler"));
  await t.store.checkpointPut(timer("scheduler"), 0, { epoch });
  await catchUp(appended);
  assert.deepEqual(await fired(), ["seen", "missed"]);
});

test("an unconfirmed clock that is ahead fires nothing early", async () => {
  const { requests } = t.store.appender;
  const send = requests.send.bind(requests);
  const pong = { time: 2n ** 63n - 1n, role: "leader", other_members: 2 };
  requests.send = async (method, ...rest) => (method === "ping" ? pong : send(method, ...rest));
  t.store.timerScheduler(t.name);
  t.store.run();
  await set(["tomorrow"], new Date(Date.now() + 86_400_000));
  await catchUp(await set(["past"], PAST));
  assert.deepEqual(await fired(), ["past"]);
});

test("many timers fire with strict types, a writer grant and a low append limit", async () => {
  const directory = mkdtempSync(join(tmpdir(), "annal-timers-"));
  const key = join(directory, "key");
  execFileSync(join(process.env.ANNAL_BIN_DIR, "annald"), ["--make-cluster-key", key]);
  const node = await startNode({ "cluster-key-file": key, "max-append": "32K", "max-event": "16K" });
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
    await set([...Array(600).keys()], FUTURE);
    await fire(FUTURE);
    assert.equal((await outputs()).length, 601);
  } finally {
    await t.store.close();
    await node.stop();
    rmSync(directory, { recursive: true });
  }
});
