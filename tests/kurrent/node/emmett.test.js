// An application on Emmett's EventStoreDB adapter. test_node.py sets KURRENTDB_URL.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { CommandHandler } from "@event-driven-io/emmett";
import { getEventStoreDBEventStore } from "@event-driven-io/emmett-esdb";
import { EventStoreDBClient } from "@eventstore/db-client";

const url = process.env.KURRENTDB_URL.replace("kurrentdb://", "esdb://");
const client = EventStoreDBClient.connectionString(`${url}&defaultDeadline=120000`);
const store = getEventStoreDBEventStore(client);
after(() => client.dispose());

const cart = { initialState: () => [], evolve: (items, event) => [...items, event.data.item] };
const handle = CommandHandler(cart);
const added = (item) => ({ type: "ItemAdded", data: { item } });
const add = (stream, item) => handle(store, stream, (items) => (items.includes(item) ? [] : added(item)));

async function consume(from, startFrom, lastItem) {
  const items = [];
  const consumer = store.consumer({ from });
  consumer.processor({
    processorId: "items",
    startFrom,
    eachMessage: (event) => void items.push(event.data.item),
    stopAfter: (event) => event.data.item === lastItem,
  });
  await consumer.start();
  await consumer.stop();
  return items;
}

test("commands see earlier events, and a stale write is rejected", async () => {
  for (const item of ["tea", "milk", "tea"]) await add("Cart-1", item);
  const { state, currentStreamVersion } = await store.aggregateStream("Cart-1", cart);
  assert.deepEqual([state, currentStreamVersion], [["tea", "milk"], 1n]);
  const stale = store.appendToStream("Cart-1", [added("coffee")], { expectedStreamVersion: 0n });
  await assert.rejects(stale, { errorCode: 412, expected: "0", current: "1" });
});

test("consumers follow $all and a category", async () => {
  const { lastEventGlobalPosition: position } = await store.appendToStream("Wishlist-1", [added("book")]);
  await add("Basket-1", "bread");
  await add("Wishlist-1", "lamp");
  await add("Basket-2", "jam");
  assert.deepEqual(await consume({ stream: "$all" }, { position }, "jam"), ["bread", "lamp", "jam"]);
  const category = { stream: "$ce-Basket", options: { resolveLinkTos: true } };
  assert.deepEqual(await consume(category, "BEGINNING", "jam"), ["bread", "jam"]);
});
