/** The Emmett adapter: `const eventStore = getAnnalEventStore(connect());` */

import * as emmett from "@event-driven-io/emmett";
import type { Client } from "./client.js";
import { type AnnalEventStore, type AnnalEventStoreOptions, Store } from "./emmett-store.js";

export type { AnnalConsumer, AnnalConsumerOptions, AnnalHandlerContext } from "./emmett-consumer.js";
export type { AnnalEventStore, AnnalEventStoreOptions } from "./emmett-store.js";

/** Returns an Emmett event store that uses this client. Close the client when you are done. */
export function getAnnalEventStore(client: Client, options?: AnnalEventStoreOptions): AnnalEventStore {
  return new Store(emmett, client, options);
}
