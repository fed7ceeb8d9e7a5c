#!/usr/bin/env python3
"""A seeded model test of KurrentDB's persistent subscriptions, on three nodes and subscriber processes.

Subscribers are slow, late with their responses, frozen, killed and restarted, while the leader is moved, frozen and
killed. Each subscriber logs a response before it sends it. In the end, every event must have been acknowledged, or be
parked after a failure that the logs confirm. One subscription has a message timeout and the other has none, so in the
latter only a nack can justify parking.

The seed fixes the settings, the events and the sequence of faults, but not the timing.
"""

import argparse
import collections
import contextlib
import dataclasses
import heapq
import itertools
import json
import multiprocessing
import os
import random
import select
import signal
import sys
import time
import uuid

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "system"))

from annal_rpc import DATA, POSITION, ConnectionLost, NoAnswer, RpcError
from cluster import Cluster
from grpc_client import STREAMS, Channel, GrpcError
from h2.exceptions import ProtocolError
from kurrent_case import proposed, write_options
from test_kurrent_persistent import PARK, RETRY, Subscription

TIMEOUT_SECONDS = 1
PATIENCE_SECONDS = 300
STRATEGIES = ("DispatchToSingle", "RoundRobin", "Pinned", "PinnedByCorrelation")
# How every handler treats an event, and how often that kind occurs.
KINDS = {"good": 80, "flaky": 8, "late": 6, "poison": 2, "rejected": 2, "hanging": 2}
TRANSIENT = (GrpcError, OSError, ProtocolError, RpcError, ConnectionLost, NoAnswer)


@dataclasses.dataclass
class Group:
    name: str
    is_timed: bool
    strategy: str
    max_retry_count: int


def response_to(kind, group, rng):
    """Returns "ack", "retry", "park" or None, and the delay before it."""
    if kind == "hanging" and group.is_timed:
        return None, 0
    if kind == "poison" or (kind == "flaky" and rng.random() < 0.5):
        return "retry", 0
    if kind == "late":
        return "ack", rng.uniform(1, 3) * TIMEOUT_SECONDS
    return "park" if kind == "rejected" else "ack", 0


def consume(channel, group, rng, log):
    """Handles events until the call or the connection ends."""
    member = Subscription(channel, "$all", group.name).join(rng.choice((1, 5, 50)))
    channel.http2.increment_flow_control_window(2**30, member.call.stream_id)
    slowness, due, numbers = rng.choice((0, 0.02, 0.3)), [], itertools.count()
    while True:
        while len(member.call.data) >= 5 + int.from_bytes(member.call.data[1:5], "big") or member.call.ended:
            (event,) = member.take()
            response, delay = response_to(json.loads(event.event.data), group, rng)
            if response:
                heapq.heappush(
                    due, (time.monotonic() + delay + rng.uniform(0, slowness), next(numbers), response, event)
                )
        while due and due[0][0] <= time.monotonic():
            _, _, response, event = heapq.heappop(due)
            os.write(log, f"{event.commit_position} {response} {event.retry_count}\n".encode())
            if response == "ack":
                member.ack([event])
            else:
                member.nack([event], PARK if response == "park" else RETRY)
        channel.flush()
        if select.select([channel.socket], [], [], max(0, due[0][0] - time.monotonic()) if due else None)[0]:
            channel.pump()


def subscribe(addresses, group, seed, path):
    rng, log = random.Random(seed), os.open(path, os.O_WRONLY | os.O_APPEND)
    for address in itertools.cycle(addresses):
        with contextlib.suppress(*TRANSIENT), contextlib.closing(Channel(address, timeout=5)) as channel:
            consume(channel, group, rng, log)
        time.sleep(0.1)


class Model:
    def __init__(self, seed, cluster):
        self.rng, self.cluster = random.Random(seed), cluster
        self.addresses = [node.address for node in cluster.nodes.values()]
        self.groups = [
            Group(name, name == "timed", self.rng.choice(STRATEGIES), self.rng.randint(0, 3))
            for name in ("timed", "untimed")
        ]
        self.subscribers = {}  # by group name and number
        self.ids = []

    def log_of(self, group):
        return os.path.join(self.cluster.parent, group.name + ".log")

    def retry(self, action):
        """Repeats an action on the current leader until it returns something."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            with contextlib.suppress(*TRANSIENT):
                if result := action(self.cluster.leader()):
                    return result
            time.sleep(0.2)
        raise AssertionError(f"{action.__name__} did not succeed within {PATIENCE_SECONDS} seconds")

    def create(self, group):
        def put(leader):
            with contextlib.closing(Channel.to(leader)) as channel:
                try:
                    return Subscription(channel, "$all", group.name).put(
                        consumer_strategy=group.strategy,
                        max_retry_count=group.max_retry_count,
                        message_timeout_ms=1000 * TIMEOUT_SECONDS * group.is_timed,
                    )
                except GrpcError as error:
                    return error.status == "ALREADY_EXISTS"

        self.retry(put)
        with open(self.log_of(group), "w", encoding="ascii"):
            pass

    def start(self, group, number):
        arguments = (self.addresses, group, self.rng.getrandbits(64), self.log_of(group))
        process = multiprocessing.get_context("fork").Process(target=subscribe, args=arguments)
        process.start()
        self.subscribers[group.name, number] = process

    def kill(self, key):
        process = self.subscribers.pop(key)
        is_running = process.is_alive()
        process.kill()
        process.join()
        assert is_running, "a subscriber has crashed"

    def append(self):
        """Sometimes gives an event the ID of a recent one."""
        repeats = self.ids and self.rng.random() < 0.15
        self.ids.append(self.rng.choice(self.ids[-3:]) if repeats else str(uuid.UUID(int=self.rng.getrandbits(128))))
        (kind,) = self.rng.choices(list(KINDS), list(KINDS.values()))
        stream, event = f"Order-{self.rng.randrange(8)}", proposed(json.dumps(kind).encode(), id=self.ids[-1])

        def send(leader):
            with contextlib.closing(Channel.to(leader)) as channel:
                call = channel.call(STREAMS + "Append", "AppendReq", "AppendResp")
                call.send({"options": write_options(stream)})
                call.send({"proposed_message": event}, last=True)
                return call.result()

        self.retry(send)

    def strike(self):
        group, number = self.rng.choice(self.groups), self.rng.randrange(3)
        fault = self.rng.choice(("restart",) * 6 + ("freeze", "thaw") * 3 + ("transfer", "kill leader", "pause leader"))
        print(fault, *((group.name, number) if fault in ("restart", "freeze", "thaw") else ()), flush=True)
        if fault == "restart":
            self.kill((group.name, number))
            self.start(group, number)
        elif fault in ("freeze", "thaw"):
            os.kill(self.subscribers[group.name, number].pid, signal.SIGSTOP if fault == "freeze" else signal.SIGCONT)
        elif fault == "transfer":
            with contextlib.suppress(*TRANSIENT):
                self.cluster.leader().call("cluster_transfer")
        elif fault == "kill leader":
            leader = self.cluster.leader()
            leader.kill()
            leader.restart()
        else:
            leader = self.cluster.leader()
            leader.pause()
            time.sleep(2)
            leader.resume()

    def check(self, group, kinds):
        def settle(leader):
            state = leader.call("group_get", {"group": f"kurrent/$all::{group.name}", "details": True, "limit": 1000})
            return state["waiting"] + state["leased"] == 0 and not state["details"]["scanning"] and state

        state = self.retry(settle)
        parked = {each["position"]: each["reason"] for each in state["parked_events"]}
        assert len(parked) == state["parked"], "there are too many parked events to list; use fewer steps"
        responses = collections.defaultdict(list)
        with open(self.log_of(group), encoding="ascii") as log:
            for position, response, retry_count in map(str.split, log):
                responses[int(position)].append((response, int(retry_count)))
        for position, kind in kinds.items():
            given, reason = responses[position], parked.get(position)
            if reason is None:
                is_right = any(response == "ack" for response, _ in given)
            elif reason == "the message timed out":
                is_right = group.is_timed
            else:
                is_right = any(
                    response == "park" or (response == "retry" and count >= group.max_retry_count)
                    for response, count in given
                )
            outcome = "done" if reason is None else f"parked ({reason})"
            assert is_right, f"{group}: the {kind} event at position {position} is {outcome} after {given}"
        print(f"{group}: {len(kinds)} events, {len(parked)} parked")

    def run(self, steps):
        for group in self.groups:
            self.create(group)
            for number in range(3):
                self.start(group, number)
        for _ in range(steps):
            for _ in range(self.rng.randint(1, 8)):
                self.append()
            time.sleep(self.rng.uniform(0, 0.3))
            self.strike()
        # One subscriber of each group stays frozen, so the node must notice that and move its events.
        for (_, number), process in self.subscribers.items():
            os.kill(process.pid, signal.SIGSTOP if number == 0 else signal.SIGCONT)
        for _ in range(20):
            self.append()
        events = self.retry(self.cluster.read_all)
        for group in self.groups:
            self.check(group, {event[POSITION]: json.loads(event[DATA]) for event in events})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=40, help="the number of faults")
    arguments = parser.parse_args()
    cluster, failed = Cluster(3), True
    model = Model(arguments.seed, cluster)
    try:
        cluster.start()
        model.run(arguments.steps)
        for key in list(model.subscribers):
            model.kill(key)
        failed = False
    finally:
        for process in model.subscribers.values():
            process.kill()
        cluster.close(failed)
        print(f"seed {arguments.seed}: {'FAILED' if failed else 'passed'}")


if __name__ == "__main__":
    main()
