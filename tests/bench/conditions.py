#!/usr/bin/env python3
"""What encryption costs, and what it costs that somebody looks: rows of `annal bench` in turns with and without.

Usage: conditions.py encryption|watched|catch-up [PAIRS] [SECONDS]    PAIRS of turns (12), SECONDS for each row (2)

  encryption   a cluster with a cluster key beside one without; `catch-up` is a node that joins and pulls all events
  watched      each node is asked for /metrics every second, and one node what ten open pages ask: five of events, five
               of the cluster
  catch-up     a node that joins, with this build beside the one in the folder $BEFORE

Prints for each row the medians of the ratios, with over without: of events a second, with the quarters of the ratios
around it, and of the processor time that all nodes use for an event. Others may use the machine: both sides of a pair
have nearly the same weather.
"""

import contextlib
import http.client
import os
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from annal_rpc import event  # noqa: E402
from cluster import Cluster, Node, program  # noqa: E402
from three_nodes import new_id, processor_seconds  # noqa: E402

ROWS = ("append-1", "append-64", "append-256", "batch-100")
PAIRS_OF_CLUSTERS = 4  # then new ones begin
CATCH_UP_EVENTS, CATCH_UP_BATCH = 1_000_000, 100
PAGES = ((2.0, ["v1/ping"]), (2.0, ["v1/cluster_status", "metrics"]))

Measured = tuple[float, float]  # events a second, processor seconds of all nodes for an event


def bench(cluster: Cluster, row: str, seconds: int) -> Measured:
    """Looks at the middle of a run: to connect costs more with encryption, and is another matter."""
    command = [program("annal"), "bench", "--rows", row, "--seconds", str(seconds + 1), "--url", cluster.url()]
    with cluster.leader().connect() as leader:
        first = leader.call("ping")["head"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as run:
            while leader.call("ping")["head"] < first + 20 and run.poll() is None:
                time.sleep(0.02)
            begun, before, used = time.monotonic(), leader.call("ping")["head"], processor_seconds(cluster)
            time.sleep(seconds)
            events = leader.call("ping")["head"] - before
            took, used = time.monotonic() - begun, processor_seconds(cluster) - used
        failed = run.returncode != 0 or events == 0
    return bench(cluster, row, seconds) if failed else (events / took, used / events)


def catch_up(cluster: Cluster, number: int) -> Measured:
    """A node that has no events joins."""
    head = cluster.leader().call("ping")["head"]
    before, begun = processor_seconds(cluster), time.monotonic()
    node = cluster.add(number)
    command = [program("annal"), "cluster", "add", str(number), *node_addresses(node), "--timeout", "300000"]
    while subprocess.run([*command, "--url", cluster.url()], capture_output=True, timeout=300, check=False).returncode:
        time.sleep(0.1)  # on a busy machine the outcome may not be known: then it is asked for again
    took, used = time.monotonic() - begun, processor_seconds(cluster) - before
    remove = [program("annal"), "cluster", "remove", str(number), "--url", cluster.url()]
    subprocess.run(remove, check=True, capture_output=True, timeout=60)
    node.kill()
    del cluster.nodes[number]  # a URL names only so many
    return head / took, used / head


def node_addresses(node: Node) -> tuple[str, str]:
    host, port = node.address.rsplit(":", 1)
    return f"{host}:{int(port) + 100}", node.address


def ask(address: str, paths: list[str], every: float, stopped: threading.Event) -> None:
    connection = http.client.HTTPConnection(address, timeout=10)
    while not stopped.wait(every):
        for path in paths:
            connection.request("POST" if path.startswith("v1/") else "GET", f"/{path}")
            connection.getresponse().read()


@contextlib.contextmanager
def watched(cluster: Cluster) -> Iterator[None]:
    stopped = threading.Event()
    addresses = [node.address for node in cluster.nodes.values()]
    asked = [(address, ["metrics"], 1.0) for address in addresses]
    asked += [(addresses[0], paths, every) for every, paths in PAGES for _ in range(5)]
    threads = [threading.Thread(target=ask, args=(*one, stopped)) for one in asked]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopped.set()
        for thread in threads:
            thread.join()


def turns(numbers: range, without: Callable[[int], Measured], with_it: Callable[[int], Measured]) -> list[Measured]:
    """The ratios of each pair."""
    ratios = []
    for number in numbers:
        if number % 2 == 0:
            before, after = without(number), with_it(number)
        else:
            after, before = with_it(number), without(number)
        ratios.append((after[0] / before[0], after[1] / before[1]))
    return ratios


def show(name: str, ratios: list[Measured]) -> None:
    low, middle, high = statistics.quantiles([rate for rate, _ in ratios], n=4)
    cost = statistics.median(cost for _, cost in ratios)
    rate = f"events/s {middle:.2f} ({low:.2f} to {high:.2f})"
    print(f"{name:12} {rate}   processor {cost:.2f}   {len(ratios)} pairs", flush=True)


def compare(name: str, pairs: int, without: Callable[[int], Measured], with_it: Callable[[int], Measured]) -> None:
    show(name, turns(range(pairs), without, with_it))


@contextlib.contextmanager
def new_clusters(*secure: bool) -> Iterator[list[Cluster]]:
    clusters = [Cluster(3, secure=one) for one in secure]
    try:
        for cluster in clusters:
            cluster.start()
        yield clusters
    finally:
        for cluster in clusters:
            cluster.close()


def with_key(row: str, pairs: int, seconds: int) -> list[Measured]:
    """Pairs in clusters that grow would soon measure how the machine writes gigabytes."""
    ratios: list[Measured] = []
    while len(ratios) < pairs:
        numbers = range(len(ratios), min(len(ratios) + PAIRS_OF_CLUSTERS, pairs))
        with new_clusters(False, True) as (plain, secure):
            ratios += turns(numbers, lambda _: bench(plain, row, seconds), lambda _: bench(secure, row, seconds))
    return ratios


def compare_catching_up(without: Cluster, with_it: Cluster, pairs: int) -> None:
    """Both have as many events, so that what a start costs counts alike."""
    for cluster in (without, with_it):
        with cluster.leader().connect() as leader:
            for number in range(CATCH_UP_EVENTS // CATCH_UP_BATCH):
                events = [event(data=os.urandom(256), id=new_id()) for _ in range(CATCH_UP_BATCH)]
                leader.call("append", {"stream": f"Bench-{number}", "events": events})
    compare("catch-up", pairs, lambda n: catch_up(without, 4 + n), lambda n: catch_up(with_it, 4 + n))


def encryption(pairs: int, seconds: int) -> None:
    for row in ROWS:
        show(row, with_key(row, pairs, seconds))
    with new_clusters(False, True) as (plain, secure):
        compare_catching_up(plain, secure, min(pairs, 8))


def other_build(pairs: int, _seconds: int) -> None:
    folder = os.environ.get("BEFORE") or sys.exit("catch-up: set BEFORE to the folder with the other annald")
    with new_clusters(False) as (this,), contextlib.closing(Cluster(3)) as other:
        other.environment = {**os.environ, "ANNAL_BIN_DIR": folder}
        compare_catching_up(other.start(), this, pairs)


def watching(pairs: int, seconds: int) -> None:
    with new_clusters(False) as (cluster,):

        def with_it(row: str) -> Measured:
            with watched(cluster):
                return bench(cluster, row, seconds)

        for row in ROWS:
            compare(
                row,
                pairs,
                lambda _, row=row: bench(cluster, row, seconds),  # type: ignore[misc]
                lambda _, row=row: with_it(row),  # type: ignore[misc]
            )


if __name__ == "__main__":
    wanted = {"encryption": encryption, "watched": watching, "catch-up": other_build}
    if len(sys.argv) < 2 or sys.argv[1] not in wanted:
        sys.exit(__doc__)
    numbers = [int(text) for text in sys.argv[2:]]
    wanted[sys.argv[1]](*(numbers + [12, 2][len(numbers) :]))
