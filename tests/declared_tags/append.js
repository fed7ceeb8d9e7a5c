/** `append.js URL` reads [declarations, [[type, payload in hex], …]], and prints each event's tags, or null if it is rejected. */

const { readFileSync } = require("node:fs");
const { connect } = require("@annal/client");

const [tags, events] = JSON.parse(readFileSync(0, "utf8"));
const store = connect({ url: process.argv[2], tags });

async function tagsOf([type, hex]) {
  const payload = { [tags[type].field.startsWith("data") ? "data" : "metadata"]: Buffer.from(hex, "hex") };
  try {
    const { position } = await store.append({ stream: "TypeScript-1", type, tags: "t:7", ...payload });
    return (await store.event({ position })).tags;
  } catch (error) {
    if (error instanceof TypeError) return null;
    throw error;
  }
}

Promise.all(events.map(tagsOf)).then((found) => console.log(JSON.stringify(found)));
