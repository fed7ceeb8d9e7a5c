/** Chooses the node for a call or a subscription. docs/internals/choosing-a-node.md states the rule. */

import type { Machine } from "./machine.js";
import { type Call, DEAD_MS, type Node, WORKING } from "./node.js";

export const SLOW_MS = 250; // how long a call waits for a new connection before it tries the next node too
const SLOW_READ_MS = 1000; // the same for a read from the leader, because other nodes may have older data
const ATTEMPTS_DIRECT = 4; // after these, any node may forward a write: it may know the leader better

function inTurn({ nodes }: Machine, first: number): Node[] {
  return [...nodes.slice(first % nodes.length), ...nodes.slice(0, first % nodes.length)];
}

function sorted(nodes: readonly Node[], key: (node: Node) => number): Node[] {
  return [...nodes].sort((one, other) => key(one) - key(other));
}

/** Returns the healthiest node, which may still be connecting, or undefined if all are backing off. */
export function nodeForCall(machine: Machine, call: Call): Node | undefined {
  const { leader } = machine;
  const wanted = call.toLeader ? "leader" : machine.address.readFrom;
  if (wanted === "leader" && leader?.isWorking()) return leader;
  const health = (node: Node) => {
    const readsLeader = node === leader && wanted === "leader" && !call.toLeader;
    return node.health(Math.min(readsLeader ? SLOW_READ_MS : SLOW_MS, call.timeoutMs / 2));
  };
  const usable = inTurn(machine, machine.current).filter((node) => node.usable());
  const order =
    wanted === "any" ? usable : sorted(usable, (node) => Number((node === leader) !== (wanted === "leader")));
  const [best] = sorted(order, health);
  if (best === undefined) return undefined;
  best.connect();
  // A stalled node may be the only one left, so try the others together.
  const triesAll = health(best) !== WORKING || (!best.greeted && order.some((node) => node.stalled));
  for (const node of triesAll ? order : order.slice(0, order.indexOf(best))) {
    if (node !== best) node.probe();
  }
  if (best !== leader) machine.chosen = best;
  return best;
}

/** Returns whether the node may forward the call instead of naming the leader. */
export function mayForward(machine: Machine, call: Call, node: Node): boolean {
  const passesLeader = machine.leader !== null && node !== machine.leader;
  // A former leader may be cut off, and would hold the write.
  const direct = node === machine.lastLeader ? 2 * ATTEMPTS_DIRECT : ATTEMPTS_DIRECT;
  return !call.toLeader || passesLeader || call.attempts >= direct || !machine.hasChoice();
}

/** Returns true if a new append must wait for earlier ones that another node is still forwarding. */
export function wouldOvertake(machine: Machine, call: Call, node: Node): boolean {
  const other = machine.forwarder;
  if (other === null || other === node || call.method !== "append" || call.attempts > 0) return false;
  if (machine.now - machine.forwardedAt > DEAD_MS || !other.isWorking()) return false;
  for (const earlier of other.inFlight.values()) if (earlier.method === "append") return true;
  return false;
}

/** Returns the next node from the index `first`. A health can be outdated, so only the first attempt relies on it. */
export function nodeForSubscription(machine: Machine, first: number, failures: number): Node | undefined {
  const avoid = machine.address.readFrom === "follower" && failures < machine.nodes.length ? machine.leader : null;
  const usable = inTurn(machine, first).filter((node) => node.retryAt <= machine.now);
  return usable.find((node) => node !== avoid && (failures > 0 || node.health(SLOW_MS) === WORKING)) ?? usable[0];
}
