/**
 * An application of the TypeScript client that appends a number, waits for it in a subscription, prints it, and goes on.
 *
 * usage: counter.js URL STREAM
 */

const assert = require("node:assert/strict");
const { setTimeout } = require("node:timers/promises");
const { connect } = require("@annal/client");

/**
 * @param {string} url
 * @param {string} stream
 */
async function count(url, stream) {
  const store = connect(url);
  let number = 1;
  await store.append({ stream, type: "Counted", data: { number } }, { expect: "no_stream" });
  for await (const batch of store.follow({ streams: [stream] }, { after: 0 })) {
    for (const event of batch.events) {
      assert.deepEqual([event.version, event.data], [number, { number }]);
      console.log(number);
      await setTimeout(50);
      await store.append({ stream, type: "Counted", data: { number: number + 1 } }, { expect: number });
      number += 1;
    }
  }
}

count(process.argv[2], process.argv[3]);
