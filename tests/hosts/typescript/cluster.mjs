/** Runs service.mjs in two worker processes, and passes SIGTERM on to them. */

import cluster from "node:cluster";

cluster.setupPrimary({ exec: "service.mjs" });
const workers = [cluster.fork(), cluster.fork()];
process.once("SIGTERM", () => {
  for (const worker of workers) worker.process.kill("SIGTERM");
});
