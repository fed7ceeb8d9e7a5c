/** What the TypeScript client does behind annals://: whom it trusts, and what it says when it does not. */

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { after, before, describe, it } = require("node:test");
const annal = require("@annal/client");
const { startNode } = require("@annal/client/testing");
const { diagnosis } = require("./fixture.js");

const folder = mkdtempSync(join(tmpdir(), "annal-test-"));
const key = join(folder, "key");
let node;

before(async () => {
  execFileSync(join(process.env.ANNAL_BIN_DIR, "annald"), ["--make-cluster-key", key]);
  node = await startNode({ "cluster-key-file": key });
});
after(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

async function headOf(url) {
  const store = annal.connect(url);
  try {
    return await store.head();
  } finally {
    await store.close();
  }
}

const withCa = (ca) => `${node.url.split("?")[0]}?timeout_ms=60000&ca=${ca}`;

describe("encryption", () => {
  it("carries large and small events", async () => {
    const store = annal.connect(`${node.url}&timeout_ms=60000`);
    const sizes = [0, 1, 16384, 1_000_000];
    await store.append(sizes.map((size) => ({ stream: `Size-${size}`, type: "T", data: Buffer.alloc(size, size) })));
    const found = [];
    for await (const event of store.read()) found.push(event.dataBytes.length);
    assert.deepEqual(found, sizes);
    await store.close();
  });

  it("knows the cluster by its file, too", () => headOf(withCa(key)));

  it("refuses others by a sentence", async () => {
    await assert.rejects(
      headOf(withCa(`sha256:${"0".repeat(64)}`)),
      /no node could be verified.*presented the certificate sha256:/,
    );
    await assert.rejects(headOf(withCa("")), /no node could be verified.*not signed by a trusted authority/);
    const plain = withCa("").replace("annals:", "annal:").replace("&ca=", "");
    assert.match(await diagnosis(plain), /annals:\/\//);
  });

  it("tells the port of nodes from that of clients", async () => {
    const store = annal.connect(`${node.url}&timeout_ms=60000`);
    const { nodes } = await store.call("cluster_status");
    await store.close();
    assert.match(await diagnosis(node.url.replace(nodes[0].client_address, nodes[0].address)), /client-listen/);
  });

  it("refuses what is no ca at once", () => {
    for (const [ca, words] of [
      ["sha256:12", /64 hexadecimal/],
      ["/there/is/no/such/file", /start with sha256:/],
      ["0".repeat(64), /start with sha256:/],
      ["/dev/null", /no certificate/],
    ]) {
      assert.throws(() => annal.connect(withCa(ca)), words);
    }
    assert.throws(() => annal.connect(`annal://127.0.0.1:7001?ca=${key}`), /annals:\/\//);
  });
});
