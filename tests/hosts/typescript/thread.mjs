/** Runs the service in a worker thread. */

import { isMainThread, Worker } from "node:worker_threads";
import { openBoxOffice } from "./box-office.cjs";
import { sell } from "./sales.cjs";

if (isMainThread) {
  new Worker(new URL(import.meta.url));
} else {
  const office = openBoxOffice("tickets.db");
  for (const seat of ["A1", "A2", "A3"]) await sell(office, seat);
  await office.close();
}
