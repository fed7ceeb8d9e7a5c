// Appends an event with KurrentDB's Node.js client, and reads it back.
import { KurrentDBClient, NO_STREAM, jsonEvent } from "@kurrent/kurrentdb-client";

const client = KurrentDBClient.connectionString("kurrentdb://127.0.0.1:7001?tls=false");
const stream = `Order-${crypto.randomUUID()}`;
const placed = jsonEvent({ type: "OrderPlaced", data: { total: 12 } });
await client.appendToStream(stream, [placed], { streamState: NO_STREAM });
for await (const { event } of client.readStream(stream)) {
  console.log(`${event.revision} ${event.type}`);
}
await client.dispose();
