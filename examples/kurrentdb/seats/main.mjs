// Sells each seat exactly once, with KurrentDB's Node.js client. It reads one seat per line, and prints who has it.
//
//   echo A1 | node main.mjs Ada
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import {
  AppendConsistencyViolationError,
  jsonEvent,
  KurrentDBClient,
  NO_STREAM,
  STREAM_STATE,
  StreamNotFoundError,
} from "@kurrent/kurrentdb-client";

// Passes the events that match a query to `decision`, and appends the records that it returns.
// If another event matches by then, it starts again.
async function decide(client, query, decision) {
  const view = `$query-${query}`;
  for (;;) {
    const events = [];
    let expectedState = NO_STREAM;
    try {
      for await (const { event, link } of client.readStream(view, { resolveLinkTos: true })) {
        events.push(event);
        expectedState = link.revision;
      }
    } catch (error) {
      if (!(error instanceof StreamNotFoundError)) throw error;
    }
    const records = decision(events);
    if (records.length === 0) return;
    try {
      await client.appendRecords(records, [{ type: STREAM_STATE, streamName: view, expectedState }]);
      return;
    } catch (error) {
      if (!(error instanceof AppendConsistencyViolationError) || error.violations[0].streamName !== view) throw error;
    }
  }
}

// Sells the seat to the customer if it is free, and returns who has it.
async function sell(client, seat, customer) {
  const tags = `show:hamlet,seat:${seat}`;
  let owner;
  await decide(client, `category=Sale type=SeatSold tag=${tags}`, (sales) => {
    owner = sales.length > 0 ? sales[0].streamId.slice("Sale-".length) : customer;
    const record = jsonEvent({ type: "SeatSold", data: { seat }, metadata: { "annal.tags": tags } });
    return sales.length > 0 ? [] : [{ streamName: `Sale-${customer}`, record }];
  });
  return owner;
}

const connect = () => KurrentDBClient.connectionString("kurrentdb://127.0.0.1:7001?tls=false");
let client = connect();
for await (const seat of createInterface({ input: process.stdin })) {
  // A failed append may have been stored. Repeating sell is safe, because it then finds its own sale.
  for (let attempt = 1; ; attempt++) {
    try {
      console.log(seat, await sell(client, seat, process.argv[2]));
      break;
    } catch (error) {
      if (attempt === 60) throw error;
      console.error("retrying:", error.message);
      await setTimeout(500);
      // This client keeps sending reads to a node that has died.
      await client.dispose().catch(() => {});
      client = connect();
    }
  }
}
await client.dispose();
