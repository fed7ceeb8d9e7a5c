"""The table of network faults that check_network.py tests and bench_network.py measures. No fault is ever repaired."""

import contextlib
from collections.abc import Callable
from typing import NamedTuple

from network_site import APPLICATION, CLIENT_ROLES, KURRENT, NODES, PORT, Site, between

LOOKUP_SECONDS = 3  # longer than a handshake may take


class Fault(NamedTuple):
    title: str
    inject: Callable[[Site], None]
    prepare: Callable[[Site], None] = lambda _: None  # runs before the applications start
    leaders: tuple[int, ...] = (1,)  # the nodes that lead in turn before the fault
    hides_leader: bool = False  # KurrentDB's clients insist on the leader that the nodes name, so they are left out
    families: tuple[int, ...] = (4,)  # IP versions
    is_long: bool = False  # runs only by name, or with --all


def drop(host, others, **state):
    return lambda site: site.fabric.set(between(host, others), **(state or {"hold": True}))


def hide_nodes(site):
    site.hosts = ["balancer"]
    drop(APPLICATION, NODES)(site)


def cut_off_behind_balancer(site):
    """Like a Kubernetes Service, the balancer sends new connections elsewhere, and keeps the existing ones."""
    site.balancer.targets = site.balancer.targets[1:]
    site.fabric.set(between(APPLICATION, NODES) + between(2, (1, 3)), hold=True)


def remove_behind_balancer(site):
    site.balancer.targets = site.balancer.targets[1:]
    site.call("cluster_remove", id=2)


def block_port_behind_balancer(site):
    site.balancer.targets = site.balancer.targets[1:]
    site.fabric.set(between(APPLICATION, NODES) + between(2, (1, 3)), ports=[PORT])


def drop_ipv6(site):
    """Restarts the nodes too, so that they have to find the working addresses again."""
    site.fabric.set([pair for number in NODES for pair in between(number, (*NODES, APPLICATION))], hold_ipv6=True)
    site.start_nodes()


def slow_names(site):
    site.names.delay = LOOKUP_SECONDS
    site.nodes[1].kill()


FAULTS = {
    "silent-leader": Fault("The leader goes silent", drop(1, (2, 3, APPLICATION))),
    "silent-follower": Fault("A follower goes silent", drop(2, (1, 3, APPLICATION))),
    "cut-off-leader": Fault("The leader is cut off from the other nodes only", drop(1, (2, 3))),
    "cut-off-follower": Fault("A follower is cut off from the other nodes only", drop(2, (1, 3))),
    "unreachable-leader": Fault("Only the client cannot reach the leader", drop(APPLICATION, [1]), hides_leader=True),
    "large-packets": Fault(
        "The path to the leader drops large packets", drop(APPLICATION, [1], mtu=1400), hides_leader=True
    ),
    "forgotten": Fault("A NAT forgets all connections", drop(APPLICATION, NODES, forget=True), leaders=(2, 3, 1)),
    "balancer": Fault("A load balancer hides the nodes, and one dies", lambda site: site.nodes[2].kill(), hide_nodes),
    "balancer-cut-off": Fault(
        "A node behind a load balancer is cut off", cut_off_behind_balancer, hide_nodes, hides_leader=True
    ),
    "slow-names": Fault(f"Name lookups take {LOOKUP_SECONDS} seconds, and the leader dies", slow_names),
}

# These are tested, but not measured.
MORE_FAULTS = {
    "dual-stack": Fault("Nodes on dual-stack hosts lose their leader", drop(1, (2, 3)), families=(4, 6)),
    "ipv6-only": Fault("The leader of an IPv6-only cluster is cut off", drop(1, (2, 3)), families=(6,)),
    "silent-ipv6": Fault("A dual-stack network drops all IPv6 packets", drop_ipv6, families=(4, 6), is_long=True),
    "balancer-removed": Fault(
        "A node behind a load balancer is removed", remove_behind_balancer, hide_nodes, hides_leader=True, is_long=True
    ),
    "balancer-blocked": Fault(
        "A node behind a load balancer cannot forward",
        block_port_behind_balancer,
        hide_nodes,
        hides_leader=True,
        is_long=True,
    ),
}


@contextlib.contextmanager
def running_site(fault, secure):
    """Yields a site whose applications all make progress, ready for the fault."""
    with Site(secure, fault.families) as site:
        site.start()
        site.start_source()
        fault.prepare(site)
        for client, roles in CLIENT_ROLES.items():
            if client != KURRENT or not fault.hides_leader:
                site.start_application(client, roles)
        site.wait_for_progress(site.roles, 1)
        for number in fault.leaders:
            site.lead(number)
            site.wait_for_progress(site.roles, 3)
        yield site


def parse_faults(parser, faults=FAULTS):
    """Returns the command's arguments, with the names of the selected faults in `faults`."""
    parser.add_argument("faults", nargs="*", metavar="FAULT", help=f"any of {', '.join(faults)}")
    arguments = parser.parse_args()
    if unknown := set(arguments.faults) - set(faults):
        parser.error(f"unknown fault {min(unknown)}; choose from {', '.join(faults)}")
    arguments.faults = arguments.faults or [name for name, one in faults.items() if not one.is_long or arguments.all]
    return arguments
