/** The rule for choosing a node, in virtual time. python/test_choice.py has the same cases. */

const assert = require("node:assert/strict");
const { it } = require("node:test");
const simulated = require("./simulated.js");

const { Machine } = simulated.inside("connection/machine.js");
const { Call } = simulated.inside("connection/node.js");
const { Subscription } = simulated.inside("connection/subscription.js");

/** Also has a path, which can be long or drop packets, and a state to report. */
class Node extends simulated.Node {
  delay = 2;
  mtu = Infinity;
  state = {};

  status() {
    const members = [...this.world.nodes.keys()].filter((address) => address !== this.address);
    return { ...super.hello()[1], other_members: members, ...this.state };
  }
  hello() {
    this.world.handshakes += 1;
    return this.world.leader ? [null, this.status()] : this.refusal("NO_LEADER");
  }
  ping(_link, params) {
    return [null, { ...this.status(), ...params }];
  }
  read() {
    return [null, { node: this.world.at.indexOf(this) }];
  }
  append(link, params) {
    const [error, result] = super.append(link, params);
    return [error, result && { ...result, ...this.read()[1] }];
  }
}

class World extends simulated.World {
  faulty = false;
  handshakes = 0;
  stuck = new Set();
  ids = 0;

  constructor({ listed = [0, 1, 2], ...options } = {}) {
    super(1);
    this.at = [1, 2, 3].map((number) => new Node(this, number));
    this.nodes = new Map(this.at.map((node) => [node.address, node]));
    this.leader = this.at[0];
    this.machine = new Machine({ ...this.machine.address, nodes: listed.map((n) => this.at[n].address), ...options });
  }

  deliver(link, data) {
    const node = this.nodes.get(link.address);
    if (data.length > node.mtu) this.stuck.add(link);
    if (!this.stuck.has(link)) this.after(node.delay, () => super.deliver(link, data));
  }

  start(method, timeoutMs = 5000) {
    const events = [{ id: Buffer.from(String(this.ids++).padStart(16)), data: Buffer.alloc(2000) }];
    const call = new Call(method, { writes: [{ events }] }, timeoutMs, { toLeader: method === "append" });
    this.machine.now = this.now;
    this.machine.start(call);
    return call;
  }

  /** Returns the node of each call, and checks the duration of the first call and of the later ones. */
  repeat(method, ms, firstMs = Infinity, laterMs = Infinity) {
    const nodes = [];
    for (const end = this.now + ms; this.now < end; this.run(100)) {
      const [began, call] = [this.now, this.start(method)];
      while (!call.done) this.run(10);
      assert.ifError(call.error);
      assert.ok(this.now - began < (nodes.length ? laterMs : firstMs), `call ${nodes.length}: ${this.now - began} ms`);
      nodes.push(call.result.node);
    }
    return nodes;
  }
}

it("only one call waits for an unreachable leader, which is used again later", () => {
  for (const mtu of [0, 1400]) {
    for (const method of ["append", "read"]) {
      const world = new World();
      world.repeat(method, 1000);
      world.leader.mtu = mtu;
      world.repeat(method, 40_000, 2500, 50);
      world.leader.mtu = Infinity;
      assert.equal(world.repeat(method, 6000).at(-1), 0);
    }
  }
});

it("a client that reaches one follower writes through it", () => {
  const world = new World({ listed: [1] });
  world.at[0].mtu = world.at[2].mtu = 0;
  world.repeat("append", 20_000, 400, 50);
});

it("a distant leader gets every read and the later writes", () => {
  for (const [method, since] of Object.entries({ read: 0, append: 4 })) {
    const world = new World({ listed: [1] });
    world.leader.delay = 450;
    assert.deepEqual(new Set(world.repeat(method, 5000).slice(since)), new Set([0]));
  }
});

it("pipelined appends keep their order when the leader returns", () => {
  const world = new World({ listed: [1] });
  world.at[1].delay = 100;
  const calls = Array.from({ length: 600 }, (_, step) => {
    world.leader.mtu = step < 300 ? 0 : Infinity;
    world.run(10);
    return world.start("append");
  });
  world.run(1000);
  assert.deepEqual([calls[0].result.node, calls.at(-1).result.node], [1, 0]);
  for (const [index, call] of calls.entries()) assert.equal(call.result.position, index + 1);
});

it("pipelined appends keep their order while the leader refuses connections", () => {
  const world = new World({ listed: [1] });
  world.at[0].down = world.at[2].down = true;
  world.repeat("append", 2000);
  world.at[1].delay = 20;
  const calls = Array.from({ length: 600 }, () => {
    world.run(10);
    return world.start("append");
  });
  world.run(1000);
  for (const [index, call] of calls.entries()) assert.equal(call.result.position, calls[0].result.position + index);
});

it("readers leave a node without new events", () => {
  for (const state of [{ stalled: "no_leader" }, { stalled: "behind" }, { spare: true }]) {
    for (const readFrom of ["leader", "follower", "any"]) {
      for (const follow of [true, false]) {
        const world = new World({ readFrom, follow });
        const used = world.repeat("read", 1000).at(-1);
        world.at[used].state = state;
        world.run(1000);
        assert.ok(!world.repeat("read", 10_000).includes(used), JSON.stringify([state, readFrom]));
      }
    }
  }
});

it("a second connection gets past a stalled node behind a balancer", () => {
  for (const follow of [true, false]) {
    const world = new World({ listed: [1], follow });
    world.at[0].mtu = world.at[2].mtu = 0;
    const [balancer, { machine }] = [world.at[1], world];
    world.repeat("read", 1000);
    const first = machine.nodes[0].link;
    balancer.state = { stalled: "no_leader" };
    balancer.read = (link) => [null, { node: link === first ? "stale" : "current" }];
    assert.deepEqual(new Set(world.repeat("read", 60_000)), new Set(["stale"]));
    assert.ok(world.handshakes < 45);
    balancer.state = { node_id: 9 };
    balancer.ping = (link, params) => [null, { ...params, stalled: link === first && "no_leader" }];
    world.repeat("read", 4000);
    assert.deepEqual(new Set(world.repeat("read", 10_000)), new Set(["current"]));
  }
});

it("a second connection that is rejected or reaches another store changes nothing", () => {
  for (const isRejected of [true, false]) {
    const world = new World({ listed: [1], follow: false });
    const balancer = world.at[1];
    balancer.state = { cluster_id: "old", stalled: "no_leader" };
    world.repeat("read", 1000);
    const { handshakes } = world;
    balancer.ping = (_link, params) => [null, { ...params, stalled: "no_leader" }];
    balancer.state = { cluster_id: "restored", node_id: 9 };
    if (isRejected) {
      world.leader = null;
      balancer.refusal = () => [{ code: "UNAUTHENTICATED" }, null];
    }
    world.repeat("read", 10_000);
    assert.ok(world.handshakes > handshakes);
    assert.equal(world.machine.store, "old");
  }
});

it("a passing stall leaves one connection, and delays no call", () => {
  for (let ms = 1000; ms < 3000; ms += 100) {
    for (const readFrom of ["leader", "any"]) {
      const world = new World({ listed: [1], follow: false, readFrom });
      Object.assign(world.at[1], { delay: 100, state: { stalled: "behind" } });
      world.repeat("read", ms, 290, 150);
      world.at[1].state = {};
      world.repeat("read", 3000);
      const { handshakes } = world;
      world.repeat("read", 5000);
      assert.equal(world.handshakes, readFrom === "any" ? 1 : handshakes);
      assert.equal(world.machine.nodes.filter((node) => node.link).length, 1);
    }
  }
});

it("local reads continue while no node has a leader", () => {
  const world = new World();
  world.at[1].mtu = world.at[2].mtu = 0;
  world.at[0].state = { stalled: "no_leader", role: "follower", leader: null };
  const hurried = world.start("read", 200);
  world.repeat("read", 20_000, 300, 50);
  assert.deepEqual(hurried.result, { node: 0 });
});

it("a stalled node serves reads that the others reject", () => {
  const world = new World();
  world.at[0].state = { stalled: "no_leader" };
  world.at[1].read = world.at[2].read = () => world.at[1].refusal("NOT_READY");
  world.repeat("read", 5000, 200, 200);
});

it("a deposed leader is not asked to forward during the election", () => {
  const world = new World();
  world.repeat("append", 1000);
  const [old, forwards] = [world.leader, []];
  old.append = (_link, params) => forwards.push(params.forward) && old.refusal("NOT_LEADER");
  world.at[1].append = world.at[2].append = () => old.refusal("NOT_LEADER", { leader: old.address });
  world.start("append");
  world.run(1000);
  assert.deepEqual(forwards.slice(0, 3), [false, false, false]);
});

it("forgotten connections time out together", () => {
  const world = new World();
  for (world.leader of world.at) world.repeat("append", 1000);
  world.run(60_000);
  assert.equal(world.links.size, 3);
  world.stuck = new Set(world.links);
  world.repeat("append", 5000, 2500, 50);
});

it("handshakes get longer when all nodes are slow to complete them", () => {
  const world = new World();
  const deliver = world.deliver.bind(world);
  world.deliver = (link, data) => world.after(4000 * Buffer.from(data).includes("hello"), () => deliver(link, data));
  const call = world.start("append", 30_000);
  world.run(8000);
  assert.ok(call.done);
  assert.ifError(call.error);
});

it("handshakes back off in an outage, but not in an election", () => {
  for (const ms of [2000, 60_000]) {
    const world = new World();
    world.leader = null;
    const call = world.start("append", 100_000);
    new Subscription(world.machine, { query: "all" }, 0);
    world.run(ms);
    assert.ok(world.handshakes < 150, String(world.handshakes));
    world.leader = world.at[1];
    world.run(ms === 2000 ? 900 : 3600);
    assert.deepEqual([call.done, call.error], [true, null]);
  }
});
