// KurrentDB's Node.js client while the leader is killed. test_node.py sets KURRENTDB_URL and LEADER_PID.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { KurrentDBClient, NO_STREAM, WrongExpectedVersionError, jsonEvent } from "@kurrent/kurrentdb-client";

async function untilItWorks(action) {
  const deadline = Date.now() + 120_000;
  for (;;) {
    try {
      return await action();
    } catch (error) {
      if (error instanceof WrongExpectedVersionError || Date.now() > deadline) throw error;
      await setTimeout(100);
    }
  }
}

// This client version keeps sending reads to a dead node without repeating discovery, so each read gets a new client.
async function read() {
  const client = KurrentDBClient.connectionString(process.env.KURRENTDB_URL);
  const found = [];
  for await (const { event } of client.readStream("Order-1", { requiresLeader: true })) found.push(event.id);
  await client.dispose();
  return found;
}

test("appends find the new leader, and a repeat stays idempotent", async (context) => {
  const client = KurrentDBClient.connectionString(process.env.KURRENTDB_URL);
  context.after(() => client.dispose());
  const [before, after] = ["Before", "After"].map((type) => jsonEvent({ type, data: {} }));
  const append = (event, streamState) => untilItWorks(() => client.appendToStream("Order-1", [event], { streamState }));

  const first = await append(before, NO_STREAM);
  process.kill(Number(process.env.LEADER_PID), "SIGKILL");
  assert.deepEqual(await append(before, NO_STREAM), first);
  await append(after, 0n);
  assert.deepEqual(await untilItWorks(read), [before.id, after.id]);
});
