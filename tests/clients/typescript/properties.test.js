/** Seeded property tests of argument encoding and connection URLs. A failure names its seed. */

const assert = require("node:assert/strict");
const { describe, it } = require("node:test");
const { decode, encode } = require("@msgpack/msgpack");
const annal = require("@annal/client");
const { Dice, inside } = require("./simulated.js");

const { parseAddress } = inside("connection/address.js");
const { Frames, Writer } = inside("connection/link.js");
const { checkEncodable } = inside("options.js");
const { fromBytes, toBytes } = inside("payload.js");

const SEEDS = 300;
const CHARACTERS = [...'aZ09 \0\n"\\:/?&@%+=#,[]{}é€😀'];

function property(name, check) {
  it(name, async () => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      try {
        await check(new Dice(seed));
      } catch (cause) {
        throw new Error(`seed ${seed}: ${cause.message}`, { cause });
      }
    }
  });
}

const several = (count, make) => Array.from({ length: count }, make);
const text = (dice) => several(dice.choice([0, 1, 2, 2, 7, 31, 32, 70, 300]), () => dice.choice(CHARACTERS)).join("");
const integer = (dice) => dice.choice([1, -1]) * (2 ** dice.below(53) - dice.below(2)) || 0;
const JSON_LEAVES = [text, integer, (dice) => dice.random(), (dice) => dice.choice([null, true, false])];
const WIRE_LEAVES = [
  ...JSON_LEAVES,
  (dice) => Buffer.alloc(dice.choice([0, 16, 255, 256, 70_000]), dice.below(256)),
  (dice) => dice.choice([2n ** 53n + 1n, 2n ** 64n - 1n, -(2n ** 63n)]),
];

function tree(dice, leaves, depth = 3) {
  const size = dice.choice([0, 1, 2, 3, depth === 1 ? 17 : 2]);
  const child = () => tree(dice, leaves, depth - 1);
  if (depth === 0 || dice.below(4) === 0) return dice.choice(leaves)(dice);
  return dice.below(2) ? several(size, child) : Object.fromEntries(several(size, () => [text(dice), child()]));
}

/** Buries a value in valid arrays and objects. */
function buried(dice, value) {
  const wraps = several(dice.below(4), () => dice.choice([(inner) => [1, inner], (inner) => ({ a: "b", inner })]));
  return wraps.reduce((inner, wrap) => wrap(inner), value);
}

function circular() {
  const value = {};
  value.self = value;
  return value;
}

describe("encoding", () => {
  property("a request decodes to its parameters, in whatever pieces it arrives", (dice) => {
    const params = { value: tree(dice, WIRE_LEAVES) };
    checkEncodable(params, "m");
    const bytes = new Writer().pack([2, "m", params]);
    const frames = new Frames();
    const cuts = [0, ...several(3, () => dice.below(bytes.length)).sort((a, b) => a - b), bytes.length];
    const messages = cuts.slice(1).map((end, index) => {
      frames.feed(bytes.subarray(cuts[index], end));
      return frames.next();
    });
    assert.deepEqual(messages, [undefined, undefined, undefined, [2, "m", params]]);
  });

  property("a response decodes as it does with @msgpack/msgpack", (dice) => {
    const bytes = Buffer.from(encode([2, "m", tree(dice, JSON_LEAVES)], { forceFloat32: dice.below(2) === 0 }));
    const frames = new Frames();
    frames.feed(bytes);
    assert.deepEqual(frames.next(), decode(bytes));
  });

  property("a JSON payload is unchanged", (dice) => {
    const value = tree(dice, JSON_LEAVES);
    assert.deepEqual(fromBytes(toBytes(value), "it"), value);
  });

  property("a payload that JSON would lose is rejected", (dice) => {
    const lost = [new Map([[1, 2]]), new Set([1]), new Blob(["a"]), [1].values(), (function* () {})(), new WeakMap()];
    lost.push(new URLSearchParams("a=1"), new Date(Number.NaN), Number.NaN, circular(), Promise.resolve(1));
    lost.push({ file: new ArrayBuffer(1) }, [new DataView(new ArrayBuffer(1))], new Error("e"), /a/);
    assert.throws(() => toBytes(buried(dice, dice.choice(lost))), TypeError);
  });

  const store = annal.connect("annal://127.0.0.1:1"); // never reached
  const event = { stream: "A-1", type: "T" };
  const calls = [
    (bad) => store.append({ ...event, stream: bad }),
    (bad) => store.append({ ...event, type: bad }),
    (bad) => store.append(event, { checkpoint: { consumer: bad, position: 1 } }),
    (bad) => store.streamInfo(bad),
    (bad) => store.streams({ prefix: bad }).next(),
    (bad) => store.follow({ types: "T", tags: [bad] }).next(),
    (bad) => store.snapshotPut("A-1", 1, 1, { type: bad }),
    (bad) => store.erase({ positions: [1] }, { reason: bad }),
    (bad) => store.call("ping", { bad }),
  ];

  property("an argument that cannot be encoded fails its call before anything is sent", (dice) => {
    const bad = [() => {}, class {}, Symbol("s"), new Map(), new Set(), new Date(), 2n ** 64n, "\ud800", circular()];
    return assert.rejects(async () => dice.choice(calls)(buried(dice, dice.choice(bad))), TypeError);
  });

  property("a collection is never mistaken for an empty query or empty options", (dice) => {
    const bad = dice.choice([new Map([["tags", "a"]]), new Set(["a"]), Promise.resolve({ tags: "a" }), new Date()]);
    const uses = [
      () => store.erase({ query: bad, until: 1 }),
      () => store.append(event, bad),
      () => store.count([bad]),
    ];
    return assert.rejects(dice.choice(uses), TypeError);
  });
});

describe("a connection URL", () => {
  const nodesOf = (dice) =>
    several(
      1 + dice.below(3),
      (_, index) => `${dice.choice(["db", "a-b.test", "10.0.0.1", "[::1]"])}:${1 + index + 3 * dice.below(21_845)}`,
    );

  property("parses to the parts that it was built from", (dice) => {
    const nodes = nodesOf(dice);
    const greeting = dice.choice([{}, { token: `t${text(dice)}` }, { user: text(dice), password: text(dice) }]);
    const [timeoutMs, readFrom] = [1 + dice.below(3_600_000), dice.choice(["leader", "follower", "any"])];
    const [session, follow, inOptions] = several(3, () => dice.below(2) === 0);
    const options = {
      timeout_ms: timeoutMs,
      read_from: readFrom,
      session: session ? "on" : "off",
      follow: follow ? "on" : "off",
      ...(inOptions && greeting),
    };
    const login = inOptions ? "" : Object.values(greeting).map(encodeURIComponent).join(":");
    const query = Object.entries(options).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
    const { trust, ...parsed } = parseAddress(
      `annals://${login && `${login}@`}${nodes}${dice.choice(["", "/"])}?${query.join("&")}`,
    );
    assert.deepEqual(parsed, { nodes, timeoutMs, readFrom, session, follow, greeting });
    assert(trust);
  });

  property("with an unescaped password is accepted, or rejected by a TypeError that does not show it", (dice) => {
    const password = several(1 + dice.below(3), () => `${dice.choice(CHARACTERS)}SECRET`).join("");
    const url = dice.choice([
      `annals://anna:${password}@${nodesOf(dice)}`,
      `annals://${nodesOf(dice)}?password=${password}`,
    ]);
    try {
      parseAddress(url);
    } catch (error) {
      assert(error instanceof TypeError && !error.stack.includes("SECRET"), `${url}: ${error}`);
    }
  });

  property("sends credentials without encryption only to this machine", (dice) => {
    const host = dice.choice(["db", "10.0.0.1", "127.example.test", "127.0.0.1.test", "localhost.test", "[::2]"]);
    assert.throws(() => parseAddress(`annal://token@127.0.0.1:1,${host}:${1 + dice.below(65_535)}`), TypeError);
  });
});
