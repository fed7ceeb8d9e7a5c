/** A cluster without sockets, and a clock that jumps: what the client's state machine meets in a second takes none. */

const { dirname, join } = require("node:path");
const { decodeMulti, encode } = require("@msgpack/msgpack");

const inside = (name) => require(join(dirname(require.resolve("@annal/client")), name));
const { Machine } = inside("connection/machine.js");

const DELAY_MS = 2;

/** The same numbers for the same seed. */
class Dice {
  constructor(seed) {
    this.state = seed * 2654435761 + 1;
  }
  random() {
    this.state = (this.state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.state ^ (this.state >>> 15), 1 | this.state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }
  below(count) {
    return Math.floor(this.random() * count);
  }
  choice(items) {
    return items[this.below(items.length)];
  }
}

/** Answers as a node would, and as badly as the dice say. */
class Node {
  frozen = false;
  down = false;
  backlog = []; // what came while it was frozen
  subscribers = new Map(); // link → position of the last event sent

  constructor(world, number) {
    this.world = world;
    this.address = `10.0.0.${number}:7001`;
  }

  receive(link, message) {
    if (this.frozen) {
      this.backlog.push([link, message]);
      return;
    }
    const [, msgid, method, params] = message;
    const answer = this[method](link, params[0]);
    if (answer) this.world.send(link, [1, msgid, ...answer]);
  }

  thaw() {
    this.frozen = false;
    for (const [link, message] of this.backlog.splice(0)) if (!link.closed) this.receive(link, message);
    for (const link of this.subscribers.keys()) this.publish(link);
  }

  refusal(code, fields) {
    return [{ code, message: code, ...fields }, null];
  }

  hello() {
    const { leader, log } = this.world;
    const role = leader === this ? "leader" : "follower";
    const told = { leader_id: leader ? 1 : null, leader: leader?.address ?? null, head: log.length };
    return [null, { server: "annal", protocol: 1, max_level: 21, cluster: "sim", cluster_id: null, role, ...told }];
  }

  ping() {
    return [null, { head: this.world.log.length }];
  }

  append(_link, params) {
    const { world } = this;
    if (!world.leader) return this.refusal("NO_LEADER", { retry_after_ms: 20 });
    if (world.leader !== this && params.forward === false) {
      return this.refusal("NOT_LEADER", { leader: world.leader.address });
    }
    const id = Buffer.from(params.writes[0].events[0].id).toString("hex");
    const fate = world.faulty ? world.dice.random() : 1;
    if (fate < 0.05) return this.refusal("OVERLOADED", { retry_after_ms: 10, reason: "dice" });
    if (fate < 0.1) {
      // It happens later, or never.
      if (world.dice.random() < 0.5) world.after(world.dice.random() * 1000, () => world.store(id));
      return this.refusal("TIMEOUT", { outcome: "unknown" });
    }
    const duplicate = world.log.includes(id);
    const position = world.store(id);
    if (fate < 0.15) return undefined; // an answer that is lost
    return [null, { first_position: position, position, versions: {}, duplicate, created: 0 }];
  }

  subscribe(link, params) {
    this.subscribers.set(link, params.after);
    this.world.after(1, () => this.publish(link));
    return [null, { subscription: 1, head: this.world.log.length }];
  }

  credit() {}

  /** What the subscriber lacks, in batches of any size. */
  publish(link) {
    const { log, dice } = this.world;
    let after = this.subscribers.get(link);
    if (after === undefined || this.frozen || this.down || link.closed) return;
    while (after < log.length) {
      const ids = log.slice(after, after + 1 + dice.below(5));
      const bytes = new Uint8Array(0);
      const begin = after;
      const raws = ids.map((id, n) => [begin + n + 1, 1, 0, Buffer.from(id, "hex"), "S", "T", bytes, bytes, []]);
      after += ids.length;
      this.world.send(link, [2, "events", [1, raws, after]]);
    }
    this.subscribers.set(link, after);
  }
}

class World {
  faulty = true;
  now = 1_000_000;
  log = []; // ids, by position
  links = new Set();
  coming = []; // by time

  constructor(seed, count = 3) {
    this.dice = new Dice(seed);
    const nodes = Array.from({ length: count }, (_, place) => new Node(this, place + 1));
    this.nodes = new Map(nodes.map((node) => [node.address, node]));
    this.leader = nodes[0];
    const address = { nodes: [...this.nodes.keys()], timeoutMs: 5000, readFrom: "leader", session: true, follow: true };
    this.machine = new Machine({ ...address, greeting: {} });
  }

  after(ms, action) {
    const time = this.now + ms;
    let place = this.coming.length;
    while (place > 0 && this.coming[place - 1].time > time) place--;
    this.coming.splice(place, 0, { time, action });
  }

  store(id) {
    if (!this.log.includes(id)) {
      this.log.push(id);
      for (const node of this.nodes.values()) {
        for (const link of node.subscribers.keys()) this.after(this.dice.random() * 10, () => node.publish(link));
      }
    }
    return this.log.indexOf(id) + 1;
  }

  // ---- the network ----

  /** In order, in pieces. */
  send(link, message) {
    const data = Buffer.from(encode(message));
    const cut = this.dice.below(data.length);
    for (const part of [data.subarray(0, cut), data.subarray(cut)]) {
      if (part.length > 0) this.after(DELAY_MS, () => link.closed || this.machine.received(link, part));
    }
  }

  apply() {
    for (const link of this.machine.changed) {
      if (link.closed) {
        this.links.delete(link);
        continue;
      }
      const isNew = link.handle === null;
      link.handle = this;
      this.links.add(link);
      const data = Buffer.concat(link.out.splice(0));
      this.after(isNew ? 2 * DELAY_MS : DELAY_MS, () => this.deliver(link, data));
    }
    this.machine.changed.clear();
  }

  deliver(link, data) {
    const node = this.nodes.get(link.address);
    if (!this.links.has(link)) return;
    if (node.down) {
      this.machine.lost(link, "Connection refused");
      return;
    }
    for (const message of decodeMulti(data)) {
      if (message[0] === 0) node.receive(link, message);
    }
  }

  // ---- faults ----

  /** Something happens to a node, and is over after a while. */
  strike() {
    const node = this.dice.choice([...this.nodes.values()]);
    if (this.dice.random() < 0.5) {
      node.frozen = true;
    } else {
      node.down = true;
      node.backlog = [];
      for (const link of [...this.links]) {
        if (link.address === node.address) this.machine.lost(link, "Connection reset by peer");
      }
    }
    if (this.leader === node) {
      this.leader = undefined;
      this.after(300 + this.dice.random() * 1000, () => this.elect());
    }
    this.after(this.dice.random() * 5000, () => {
      node.down = false;
      if (node.frozen) node.thaw();
    });
  }

  elect() {
    const alive = [...this.nodes.values()].filter((node) => !(node.frozen || node.down));
    if (alive.length * 2 > this.nodes.size) this.leader = this.dice.choice(alive);
    else this.after(200, () => this.elect());
  }

  // ---- time ----

  /** As whoever has the sockets does it. */
  run(ms) {
    const end = this.now + ms;
    for (;;) {
      this.machine.now = this.now;
      const due = this.machine.work();
      this.apply();
      this.now = Math.max(this.now, Math.min(due, this.coming[0]?.time ?? end, end));
      this.machine.now = this.now;
      if (this.now >= end) return;
      while (this.coming[0]?.time <= this.now) this.coming.shift().action();
    }
  }
}

/** Moves the clock that the library reads ahead, for the rest of the process. */
function skipTime(ms) {
  const clock = inside("clock.js");
  const earlier = clock.now;
  if (ms > 0) clock.now = () => earlier() + ms;
}

module.exports = { skipTime, Dice, inside, Node, World };
