// KurrentDB's Node.js client. test_node.py sets KURRENTDB_URL.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import * as kurrent from "@kurrent/kurrentdb-client";

const { ANY, NO_STREAM, WrongExpectedVersionError, eventTypeFilter, streamNameFilter } = kurrent;
const client = kurrent.KurrentDBClient.connectionString(`${process.env.KURRENTDB_URL}&defaultDeadline=120000`);
after(() => client.dispose());

const unique = (prefix) => prefix + randomUUID().replaceAll("-", "");
const events = (...types) => types.map((type) => kurrent.jsonEvent({ type, data: {} }));
const ids = (some) => some.map((one) => (one.event ?? one).id);

async function take(source, count = Number.POSITIVE_INFINITY) {
  const taken = [];
  for await (const resolved of source) {
    if (taken.push(resolved) === count) break;
  }
  return taken;
}

test("a repeated append is stored once", async () => {
  for (const streamState of [NO_STREAM, ANY]) {
    const [stream, sent] = [unique("Order-"), events("A", "B")];
    const first = await client.appendToStream(stream, sent, { streamState });
    assert.deepEqual(await client.appendToStream(stream, sent, { streamState }), first);
    assert.equal(first.nextExpectedRevision, 1n);
    assert.deepEqual(ids(await take(client.readStream(stream))), ids(sent));
  }
});

test("a conflict reports both revisions", async () => {
  const stream = unique("Order-");
  await client.appendToStream(stream, events("A", "B"));
  await assert.rejects(client.appendToStream(stream, events("C"), { streamState: 0n }), (error) => {
    assert.ok(error instanceof WrongExpectedVersionError);
    assert.deepEqual([error.expectedState, error.actualState], [0n, 1n]);
    return true;
  });
});

test("concurrent appends on one call each get their own result", async () => {
  const [stream, sent] = [unique("Order-"), events(...Array(300).fill("A"))];
  const results = await Promise.all(sent.map((event) => client.appendToStream(stream, [event])));
  const stored = ids(await take(client.readStream(stream)));
  assert.equal(stored.length, sent.length);
  assert.deepEqual(
    results.map((result) => stored[Number(result.nextExpectedRevision)]),
    ids(sent),
  );
});

test("views resolve to their events, and resume after a link", async () => {
  const [category, paid] = [unique("Order"), unique("Paid")];
  const sent = events("Placed", paid, paid);
  await client.appendToStream(`${category}-1`, sent.slice(0, 2));
  await client.appendToStream(unique("Other-"), events("Placed"));
  await client.appendToStream(`${category}-2`, sent.slice(2));
  const all = await take(client.readStream(`$ce-${category}`, { resolveLinkTos: true }));
  assert.deepEqual(ids(all), ids(sent));
  assert.deepEqual(ids(await take(client.readStream(`$et-${paid}`, { resolveLinkTos: true }))), ids(sent.slice(1)));
  const rest = client.subscribeToStream(`$ce-${category}`, { fromRevision: all[0].link.revision, resolveLinkTos: true });
  assert.deepEqual(ids(await take(rest, 2)), ids(sent.slice(1)));
});

test("filters select by type and by stream", async () => {
  const { position: fromPosition } = await client.appendToStream(unique("Other-"), events("Marker"));
  const category = unique("Order");
  const [placed, shipped, paid] = events("Placed", "Shipped", "Paid");
  await client.appendToStream(`${category}-1`, [placed]);
  await client.appendToStream(unique("Other-"), [shipped]);
  await client.appendToStream(`${category}-2`, [paid]);
  for (const [filter, expected] of [
    [eventTypeFilter({ regex: "^P.*d$" }), [placed, paid]],
    [eventTypeFilter({ prefixes: ["Sh", "Pa"] }), [shipped, paid]],
    [streamNameFilter({ prefixes: [category] }), [placed, paid]],
    [streamNameFilter({ regex: "^(?!Order.*-1$)" }), [shipped, paid]],
  ]) {
    assert.deepEqual(ids(await take(client.subscribeToAll({ fromPosition, filter }), 2)), ids(expected));
  }
});

test("an append to a reserved name or with an invalid tag says why it fails", async () => {
  await assert.rejects(client.appendToStream("$settings", events("A")), /are reserved/);
  const tagged = kurrent.jsonEvent({ type: "A", data: {}, metadata: { "annal.tags": ["ok", "$json"] } });
  await assert.rejects(client.appendToStream(unique("Order-"), tagged), /the tag '\$json'/);
});
