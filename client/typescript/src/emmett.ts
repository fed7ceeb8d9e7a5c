/** The Emmett adapter: `const eventStore = getAnnalEventStore(connect());` */

import * as emmett from "@event-driven-io/emmett";
import type { Client } from "./client.js";
import { type AnnalEventStore, Store } from "./emmett-store.js";

export type { AnnalConsumer, AnnalConsumerOptions, AnnalHandlerContext } from "./emmett-consumer.js";
export type { AnnalEventStore } from "./emmett-store.js";

/** Returns an Emmett event store that uses this client. Close the client when you are done. */
export function getAnnalEventStore(client: Client): AnnalEventStore {
  return new Store(emmett, client);
}
