/** A node for all tests of a file, and helpers for them. */

const { randomUUID } = require("node:crypto");
const { after, afterEach, before, beforeEach } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const annal = require("@annal/client");
const { startNode } = require("@annal/client/testing");

/** Starts a node. Each test gets a `store`, a unique `name`, a `stream` and its `warnings`; connect() adds clients. */
function useNode() {
  let clients = [];
  const test = {
    connect(options) {
      clients.push(annal.connect({ url: `${test.node.url}?timeout_ms=60000`, ...options }));
      return clients.at(-1);
    },
    /** Waits for a warning that contains the text. Others, about a slow node for example, can come before it. */
    warned(text) {
      return until(() => test.warnings.some((message) => message.includes(text)));
    },
    /** Appends one event of the type T for each value, and returns the last position. */
    async put(values, stream = test.stream) {
      return (await test.store.append(values.map((data) => ({ stream, type: "T", data })))).position;
    },
  };
  process.removeAllListeners("warning").on("warning", ({ message }) => test.warnings.push(message));
  before(async () => {
    test.node = await startNode();
  });
  after(() => test.node.stop());
  beforeEach(() => {
    const name = randomUUID().replaceAll("-", "");
    Object.assign(test, { name, stream: `${name}-1`, store: test.connect(), warnings: [] });
  });
  afterEach(async () => {
    await Promise.all(clients.map((client) => client.close()));
    clients = [];
  });
  return test;
}

async function all(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

async function until(condition) {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`timed out waiting for ${condition}`);
    await sleep(10);
  }
}

/**
 * Returns the error message of a client whose URL is unusable, once the client has heard anything from that address.
 * Only a call's timeout reveals the error. A call that ends before the address has reacted is not a result.
 */
async function diagnosis(url) {
  const store = annal.connect(url);
  let message;
  try {
    await until(async () => {
      message = await store.head({ timeoutMs: 500 }).then(() => "the call succeeded", messageOf);
      return !/no response|does not respond|not tried/.test(message);
    });
  } finally {
    await store.close();
  }
  return message;
}

function messageOf(error) {
  if (error instanceof annal.AnnalError) return error.message;
  throw error;
}

/** Blocks the event loop. */
function block(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

module.exports = { all, block, diagnosis, until, useNode };
