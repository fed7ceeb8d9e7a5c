"""Chooses the node for a call or a subscription. docs/internals/choosing-a-node.md states the rule."""

from ._node import DEAD_SECONDS, Call, Health, Node
lazy from ._machine import Machine

SLOW_SECONDS = 0.25  # how long a call waits for a new connection before it tries the next node too
SLOW_READ_SECONDS = 1.0  # the same for a read from the leader, because other nodes may have older data
ATTEMPTS_DIRECT = 4  # after these, any node may forward a write: it may know the leader better


def _in_turn(machine: Machine, first: int) -> list[Node]:
    first %= len(machine.nodes)
    return machine.nodes[first:] + machine.nodes[:first]


def for_call(machine: Machine, call: Call) -> Node | None:
    """Return the healthiest node, which may still be connecting, or None if all are backing off."""
    leader, wanted = machine.leader, "leader" if call.to_leader else machine.address.read_from
    if wanted == "leader" and leader is not None and leader.is_working():
        return leader

    def health(node: Node) -> Health:
        reads_leader = node is leader and wanted == "leader" and not call.to_leader
        return node.health(min(SLOW_READ_SECONDS if reads_leader else SLOW_SECONDS, call.timeout / 2))

    order = [node for node in _in_turn(machine, machine.current) if node.usable()]
    if not order:
        return None
    if wanted != "any":
        order.sort(key=lambda node: (node is leader) != (wanted == "leader"))
    best = min(order, key=health)
    best.connect()
    # A stalled node may be the only one left, so try the others together.
    tries_all = health(best) != Health.WORKING or (not best.greeted and any(node.stalled for node in order))
    for node in order if tries_all else order[: order.index(best)]:
        if node is not best:
            node.probe()
    if best is not leader:
        machine.chosen = best
    return best


def may_forward(machine: Machine, call: Call, node: Node) -> bool:
    """Return whether the node may forward the call instead of naming the leader."""
    passes_leader = machine.leader is not None and node is not machine.leader
    # A former leader may be cut off, and would hold the write.
    direct = 2 * ATTEMPTS_DIRECT if node is machine.last_leader else ATTEMPTS_DIRECT
    return not call.to_leader or passes_leader or call.attempts >= direct or not machine.has_choice()


def would_overtake(machine: Machine, call: Call, node: Node) -> bool:
    """Return True if a new append must wait for earlier ones that another node is still forwarding."""
    other = machine.forwarder
    if other is None or other is node or call.method != "append" or call.attempts > 0:
        return False
    if machine.now - machine.forwarded_at > DEAD_SECONDS or not other.is_working():
        return False
    return any(earlier.method == "append" for earlier in other.in_flight.values())


def for_subscription(machine: Machine, first: int, failures: int) -> Node | None:
    """Return the next node from the index `first`. A health can be outdated, so only the first attempt relies on it."""
    avoid = machine.leader if machine.address.read_from == "follower" and failures < len(machine.nodes) else None
    usable = [node for node in _in_turn(machine, first) if node.retry_at <= machine.now]
    good = [node for node in usable if node is not avoid and (failures or node.health(SLOW_SECONDS) == Health.WORKING)]
    return next(iter(good or usable), None)
