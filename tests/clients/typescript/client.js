#!/usr/bin/env node
/** The TypeScript client for the cases: a request a line on standard input, an answer a line. See ../README.md. */

const { once } = require("node:events");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { isDeepStrictEqual } = require("node:util");
const { AnnalError, connect, Park } = require("@annal/client");
const { skipTime } = require("./simulated.js");

const query = (items) =>
  items?.map(({ stream_prefix: streamPrefix, ...item }) => (streamPrefix ? { ...item, streamPrefix } : item));
const target = (request) => request.stream ?? query(request.query) ?? {};

const shown = ({ position, version, stream, type, data, tags }) => ({ position, version, stream, type, data, tags });
const shownWith = (marks) => (event) => (marks ? { ...shown(event), erased: event.erased } : shown(event));
const shownAppended = ({ firstPosition, position, versions, duplicate }) => ({
  first_position: firstPosition,
  position,
  versions,
  duplicate,
});

function toWire(value) {
  if (typeof value === "string" && value.startsWith("hex:")) return Buffer.from(value.slice(4), "hex");
  if (Array.isArray(value)) return value.map(toWire);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, toWire(part)]));
}

function textOf(bytes) {
  const hex = `hex:${Buffer.from(bytes).toString("hex")}`;
  if (bytes.length === 16) return hex;
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return hex;
  }
}

function fromWire(value) {
  if (typeof value === "bigint") return Number(value);
  if (value instanceof Uint8Array) return textOf(value);
  if (Array.isArray(value)) return value.map(fromWire);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, fromWire(part)]));
}

const store = connect(process.argv[2]);
let batches;
const pending = [];
const consumers = new Map(); // by name: what `handled` reports, and the promise of its end

class HandlerFailure extends Error {
  code = "HANDLER";
  constructor(position) {
    super("the case asked for a failure");
    this.position = position;
  }
}

function handlerOf(request, report) {
  const { category, type, sleep_ms: sleepMs } = request;
  const isAt = (key, event) => key in request && isDeepStrictEqual(event.data, request[key]);
  let failures = request.fail_times ?? Number.POSITIVE_INFINITY;
  return async (event) => {
    report.calls.push(event.data);
    report.erased.push(event.erased);
    report.attempts?.push(event.attempt);
    if (sleepMs) await sleep(sleepMs);
    const { fault: named, times = event.attempt, ms } = event.data ?? {};
    const fault = request.faults?.includes(named) && event.attempt <= times && named;
    if (fault === "crash") process.kill(process.pid, "SIGKILL");
    if (fault === "hang") await new Promise(() => {});
    if (fault === "block") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    if (fault === "slow") await sleep(ms);
    if (fault === "fail") throw new Error(event.type);
    if (fault === "garbage") return [{ stream: "Garbage-1", type: "T" }, event.type];
    if (isAt("fail_at", event) && failures-- > 0) throw new HandlerFailure(event.position);
    if (isAt("park_at", event)) throw new Park("parked by the test");
    if (isAt("stop_at", event)) store.stop();
    const events = type && { stream: category + event.stream.slice(event.category.length), type, data: event.data };
    return "expect" in request ? { events, expect: request.expect } : events;
  };
}

function start(name, report) {
  const ended = store
    .run({ names: [name] })
    .catch(({ code, position }) => Object.assign(report, { error: { code, position } }))
    .then(() => Object.assign(report, { running: false }));
  consumers.set(name, { report, ended });
  return null;
}

/** Returns the fields with their names in camel case. */
function camel(fields) {
  const convert = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [convert(name), value]));
}

/** One function for each `do`. */
const started = [];

const requests = {
  async append({ events = [], expect, condition, checkpoint, ack, timeout_ms: timeoutMs }) {
    const { if_position: ifPosition, ...stored } = checkpoint ?? {};
    const options = { expect, ack, timeoutMs };
    if (condition) options.condition = { failIf: query(condition.query), after: condition.after };
    if (checkpoint) options.checkpoint = { ...stored, ifPosition };
    return shownAppended(await store.append(events, options));
  },

  async unique({ tag, events }) {
    return shownAppended(await store.unique(tag, events));
  },

  async add_up({ query: items, limit, event }) {
    const appended = await store.decide(query(items), (events) => (events.length < limit ? event : undefined));
    return appended && shownAppended(appended);
  },

  async read(request) {
    const { after, to, backward, limit, marks, skip_erased: skipErased, timeout_ms: timeoutMs } = request;
    const options = { after, to, backward, limit, marks, skipErased, timeoutMs };
    const events = [];
    for await (const event of store.read(target(request), options)) events.push(shownWith(marks)(event));
    return events;
  },

  async load({ stream, marks }) {
    const { version, events, snapshot } = await store.load(stream, { marks });
    return { version, events: events.map(shownWith(marks)), snapshot: snapshot?.version ?? null };
  },

  async event({ stream, version }) {
    return shown(await store.event({ stream, version }));
  },

  async info({ stream }) {
    const { state, version, firstVersion, events, undeleteUntilNs } = await store.streamInfo(stream);
    return { state, version, first_version: firstVersion, events, undelete: undeleteUntilNs !== undefined };
  },

  async names({ of, prefix, deleted }) {
    const names = [];
    for await (const one of store[of](deleted ? { prefix, deleted } : { prefix })) names.push(one);
    return names;
  },

  async count({ query: items }) {
    return store.count(query(items));
  },

  async snapshot({ stream, version, data }) {
    await store.snapshotPut(stream, version, data);
    return null;
  },

  async follow(request) {
    const { after, life, skip_erased: skipErased } = request;
    batches = store.follow(target(request), { after, life, skipErased });
    return null;
  },

  async next({ count, marks }) {
    while (pending.length < count) {
      const { events, life } = (await batches.next()).value;
      pending.push(...events);
      if (life !== undefined) pending.push({ life: life.what, ...life });
    }
    return pending.splice(0, count).map((one) => (one.life ? one : shownWith(marks)(one)));
  },

  async follow_problem({ timeout_ms: timeoutMs }) {
    const ending = new AbortController();
    const { signal } = ending;
    const warned = once(process, "warning", { signal }).then(([warning]) => warning.message);
    const failed = (async () => {
      for await (const _ of store.follow({}, { signal }));
    })().catch((error) => error.message);
    return Promise.race([warned, failed, sleep(timeoutMs, null, { signal })]).finally(() => ending.abort());
  },

  async process(request) {
    const { name, on_error: onError } = request;
    const report = { calls: [], erased: [], running: true, error: null };
    const { widen, narrow } = request;
    const options = { onError, start: request.from_end ? "end" : undefined, widen, narrow };
    store.process(name, query(request.query), handlerOf(request, report), options);
    return start(name, report);
  },

  async group(request) {
    const { name, leaseMs, maxAttempts, retryMs, concurrency, batch, fromEnd } = camel(request);
    const report = { calls: [], erased: [], attempts: [], running: true, error: null };
    const options = { leaseMs, maxAttempts, retryMs, concurrency, batch, start: fromEnd ? "end" : undefined };
    store.group(name, query(request.query), handlerOf(request, report), options);
    return start(name, report);
  },

  async group_put({ do: _, group, query: items, ...settings }) {
    return { revision: await store.groupPut(group, { ...camel(settings), query: query(items) }) };
  },

  async group_get({ group }) {
    const { leaseMs, maxAttempts, parkedEvents, delayMs: delay_ms, ...status } = await store.groupGet(group);
    return { ...status, delay_ms, lease_ms: leaseMs, max_attempts: maxAttempts, parked_events: parkedEvents };
  },

  async group_list({ prefix }) {
    const names = [];
    for await (const { name } of store.groups({ prefix })) names.push(name);
    return names;
  },

  async group_delete({ group }) {
    await store.groupDelete(group);
    return null;
  },

  async group_fetch({ do: _, group, ...options }) {
    const { name, events, keys } = await store.groupFetch(group, camel(options));
    const show = (event, index) => ({ ...shownWith(true)(event), attempt: event.attempt, key: keys[index] });
    return { lease: name, events: events.map(show) };
  },

  async group_ack({ do: _, group, lease: name, failed, ...options }) {
    return store.groupAck({ group, name }, { ...options, failed: failed?.map(camel) });
  },

  async group_unpark({ do: _, group, ...options }) {
    return { count: await store.groupUnpark(group, options) };
  },

  async handled({ name }) {
    return consumers.get(name).report;
  },

  async stop() {
    store.stop();
    await Promise.all([...consumers.values()].map(({ ended }) => ended));
    return null;
  },

  async decide({ stream, query: items, event, meanwhile = [], ...request }) {
    const result = { seen: [], calls: 0 };
    const decision = async (seen) => {
      result.seen = seen;
      if (++result.calls === 1) for (const other of meanwhile) await requests[other.do](other);
      skipTime(request.skip_ms ?? 0);
      return event;
    };
    const see = ({ data, erased }) => ({ data, erased });
    const fold = (seen, one) => [...seen, see(one)];
    const how = { initial: [], fold, snapshotEvery: request.snapshot_every, snapshotType: request.snapshot_type };
    const options = { timeoutMs: request.timeout_ms, partial: request.partial };
    const appended = await (stream === undefined
      ? store.decide(query(items), (events) => decision(events.map(see)), options)
      : store.update(stream, how, decision, options));
    return { ...result, versions: appended?.versions };
  },

  async checkpoint_get({ consumer }) {
    const found = await store.checkpointGet(consumer);
    return found && { position: found.position, epoch: found.epoch };
  },

  async checkpoint_advance({ consumer, position }) {
    return { position: await store.checkpointAdvance(consumer, position) };
  },

  async checkpoint_wait({ consumer, position, timeout_ms: timeoutMs }) {
    return { position: await store.checkpointWait(consumer, position, { timeoutMs }) };
  },

  async end({ how, stream, before, expect }) {
    const options = expect === undefined ? {} : { expect };
    if (how === "truncate") return { version: await store.streamTruncate(stream, before, options) };
    const ends = { delete: "streamDelete", undelete: "streamUndelete", tombstone: "streamTombstone" };
    return { version: await store[ends[how]](stream, options) };
  },

  async retain({ stream, category, max_age_s: maxAgeS, max_count: maxCount, if_revision: ifRevision }) {
    const whose = stream === undefined ? { category } : { stream };
    await store.retentionPut(whose, { maxAgeS, maxCount, ifRevision });
    const found = await store.retentionGet(whose);
    return { ...found, max_age_s: found.maxAgeS ?? null, max_count: found.maxCount ?? null };
  },

  async erase({ query: items, until, positions, stream, versions, dry_run: dryRun, replacement, mask, ...allows }) {
    const single = positions === undefined ? { stream, versions } : { positions };
    const which = items === undefined ? single : { query: query(items), until };
    const found = await store.erase(which, {
      reason: "a test",
      dryRun,
      replacement,
      allowStateLoss: allows.allow_state_loss,
      allowTagCopies: allows.allow_tag_copies,
      ...(mask && { mask, allowAbsent: allows.allow_absent }),
    });
    const [told] = found.erasures.length > 0 ? await store.erasures({ limit: 1 }) : [];
    const hidden = told === undefined ? null : told.nodes.every((node) => node.hidden);
    return { events: found.events, streams: found.streams, missing: found.missing, hidden };
  },

  async start({ request }) {
    started.push(answer(request));
    return null;
  },

  finish: () => Promise.all(started),

  async call({ method, params, write, needs, timeout_ms: timeoutMs }) {
    return fromWire(await store.call(method, toWire(params), { write, needs, timeoutMs }));
  },
};

async function answer(request) {
  try {
    return { result: await requests[request.do](request) };
  } catch (error) {
    if (!(error instanceof AnnalError)) throw error;
    const told = { ...fromWire(error.fields), code: error.code, message: error.message };
    if (error.events.length > 0 && request.do !== "call") told.events = error.events.map(shown);
    return { error: { ...told, outcome_unknown: error.outcomeUnknown } };
  }
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await answer(JSON.parse(line))));
  }
}

main();
