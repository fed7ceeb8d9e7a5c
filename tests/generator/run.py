#!/usr/bin/env python3
"""Sends well-formed requests with extreme values to real nodes, through the native protocol, HTTP and gRPC.

Each round starts a cluster and sends it requests that build on each other. The round fails if a node ends, a sanitizer
reports something, a request hangs or fails with INTERNAL, or memory grows beyond a bound. After the clients have left,
the nodes must release what they held for them, stop writing, agree, stop cleanly and start again. The seed determines
the requests, except for values that come from responses. It also selects the cluster: TLS and authentication if it is
divisible by 2, three nodes if by 3, and the smallest size limits if by 5.
"""

import argparse
import glob
import os
import random
import re
import reprlib
import signal
import sys
import time
import traceback

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from annal_rpc import Connection  # noqa: E402
from cluster import Cluster  # noqa: E402
from drivers import HANG_SECONDS, TIMEOUT_SECONDS, Finding, Grpc, Native, Web, new_outcomes  # noqa: E402
from values import MIB, Values, World  # noqa: E402

ROUND_REQUESTS = 3000
SMALLEST = ["max-message=64K", "max-append=4K", "max-event=1K", "out-queue-bytes=64K", "segment-bytes=4M"]
CHECK_EVERY = 50  # requests
MEMORY_BYTES = 1536 * MIB  # far more than the few clients of a round can make a node hold
# The most that a node without clients may report. The bytes allow for the request that asks.
HELD = {"subscriptions": 0, "subscription_query_bytes": 0, "unsent_bytes": 4096, "input_bytes": 4096}


class Round:
    def __init__(self, seed, outcomes):
        self.seed = seed
        self.sent = 0
        self.last = None
        settings = [f"timeout-ms={TIMEOUT_SECONDS * 1000}", "election-timeout-ms=2000"]
        settings += SMALLEST if seed % 5 == 0 else []
        settings += ["allow-plain=yes"] if seed % 2 else []  # the requests create accounts
        self.cluster = Cluster(3 if seed % 3 == 0 else 1, settings, secure=seed % 2 == 0)
        self.reports = os.path.join(self.cluster.parent, "report")
        self.cluster.environment = os.environ | {
            "ASAN_OPTIONS": f"log_path={self.reports} quarantine_size_mb=64 handle_abort=1",
            "UBSAN_OPTIONS": f"log_path={self.reports} print_stacktrace=1",
        }
        self.world = World()
        self.drivers = [kind(self.cluster, self.world, outcomes) for kind in (Native, Web, Grpc)]
        self.admin = None

    def start(self):
        self.cluster.start()
        self.cluster.wait_writable()
        if self.cluster.secure:  # the bootstrap token ends when an administrator exists
            params = {"token": "generator", "grants": ["admin"], "timeout_ms": HANG_SECONDS * 1000}
            self.admin = self.cluster.leader().call("token_make", params)["token"]
            self.cluster.token = lambda: self.admin

    def step(self):
        self.sent += 1
        values = Values(self.seed, self.sent, self.world)
        (driver,) = values.choices(self.drivers, [4, 2, 3])
        node = values.choice(list(self.cluster.nodes.values()))
        draw, others = values.random(), [*self.world.tokens, None]
        token = others[int(draw * 1000) % len(others)] if self.admin and draw < 0.15 else self.admin
        try:
            driver.send(values, node, token)
        finally:
            self.last = (type(driver).__name__, driver.last)
        self.check_running()
        if self.sent % CHECK_EVERY == 0:
            self.check_serving()

    def check_running(self):
        for node in self.cluster.nodes.values():
            if node.pid() is None:
                raise Finding(f"node {node.number} has ended")

    def check_serving(self):
        for node in self.cluster.nodes.values():
            with Connection(node.address, certificate=self.cluster.key if self.admin else None) as connection:
                connection.call("ping", {}, HANG_SECONDS)
            if (memory := node.memory_bytes()) > MEMORY_BYTES:
                raise Finding(f"node {node.number} uses {memory // MIB} MiB")

    def wait_idle(self, node):
        deadline, previous = time.monotonic() + HANG_SECONDS, None
        with node.connect() as connection:
            while True:
                stats = connection.call("stats", {"timeout_ms": HANG_SECONDS * 1000})
                held = {name: stats[name] for name in HELD if stats[name] > HELD[name]}
                head = connection.call("digest", {"timeout_ms": HANG_SECONDS * 1000})["position"]
                if not held and head == previous:
                    return
                if time.monotonic() > deadline:
                    raise Finding(f"node {node.number} is not idle without clients: {held or 'its log grows'}")
                previous = head
                time.sleep(0.2)

    def finish(self):
        for driver in self.drivers:
            driver.finish()
        for node in self.cluster.nodes.values():
            self.wait_idle(node)
        self.cluster.wait_converged()
        self.check_running()
        self.cluster.stop()
        self.cluster.start()
        self.cluster.wait_writable()
        self.cluster.leader().call("group_list", {"timeout_ms": HANG_SECONDS * 1000})  # loads the groups
        self.cluster.wait_converged()
        self.check_running()
        self.cluster.stop()
        if self.evidence():
            raise Finding("a node has reported a fault")

    def evidence(self):
        text = ""
        for path in glob.glob(f"{self.reports}.*"):
            with open(path, encoding="utf-8", errors="replace") as file:
                text += file.read(6000)
        for node in self.cluster.nodes.values():
            text += "".join(
                line for line in node.log_text().splitlines(True) if re.search("broken invariant|^  in ", line)
            )
        return text

    def run(self, requests, deadline):
        """Returns whether the round has found nothing."""
        failed = True
        try:
            self.start()
            while self.sent < requests and time.monotonic() < deadline:
                self.step()
            self.finish()
            failed = False
        except Exception as error:
            print(error if isinstance(error, Finding) else traceback.format_exc())
            shortened = reprlib.Repr()
            shortened.maxdict, shortened.maxlevel, shortened.maxstring = 20, 9, 60
            print(f"the last request was number {self.sent}: {shortened.repr(self.last)}")
        finally:
            self.cluster.close(failed)
        if failed:
            print(f"{self.evidence()}\nreproduce: make generate ARGS='--seed {self.seed} --requests {self.sent}'")
        return not failed


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the first round (default: 1)")
    parser.add_argument("--seconds", type=float, help="run rounds with the following seeds for this long")
    parser.add_argument("--requests", type=int, default=ROUND_REQUESTS, help="in each round (default: %(default)s)")
    parser.add_argument("--verbose", action="store_true", help="print the outcomes of each method and call")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the round then stops its nodes
    deadline = time.monotonic() + (options.seconds or float("inf"))
    seed, outcomes, sent = options.seed, new_outcomes(), 0
    while True:
        current = Round(seed, outcomes)
        passed = current.run(options.requests, deadline)
        sent += current.sent
        if not passed or options.seconds is None or time.monotonic() >= deadline:
            break
        seed = random.Random(seed).getrandbits(31)
    for name, counts in sorted(outcomes.items()) if options.verbose else ():
        print(f"{name}: " + ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common()))
    print(f"checked {sent} requests: {'no faults' if passed else 'FAILED'}")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
