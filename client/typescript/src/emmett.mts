/** The ES module entry point of the Emmett adapter. It uses Emmett's ES module, so that `instanceof` works. */

import * as emmett from "@event-driven-io/emmett";
import type { Client } from "./client.js";
import { type AnnalEventStore, type AnnalEventStoreOptions, Store } from "./emmett-store.js";

export type * from "./emmett.js";

/** Returns an Emmett event store that uses this client. Close the client when you are done. */
export function getAnnalEventStore(client: Client, options?: AnnalEventStoreOptions): AnnalEventStore {
  return new Store(emmett as never, client, options);
}

export default { getAnnalEventStore };
