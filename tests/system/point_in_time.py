#!/usr/bin/env python3
"""Restores every file boundary of a continuous backup that was taken while nodes and the CLI were killed at random.

One client appends, stores checkpoints, deletes and erases, and repeats each request until it is
acknowledged. Every restored node must then have the source's running hash at that position, and must show what a model
of the acknowledged requests shows there, apart from the erasures that came later.
"""

import argparse
import contextlib
import os
import random
import shutil
import struct
import threading
import time
from dataclasses import dataclass, field
from typing import Any

from annal_rpc import ConnectionLost, NoAnswer, RpcError, event, new_id
from cluster import SMALL_SEGMENTS, Cluster
from follower import Follower, files, verify
from stored import files_with
from test_backup import annald

PASSING = {"TIMEOUT", "NO_LEADER", "NOT_LEADER", "NOT_READY", "OVERLOADED", "SHUTTING_DOWN"}
LOST = (OSError, ConnectionLost, NoAnswer)
POSITION, DATA = 0, 6
PATIENCE_S = 300


@dataclass
class Model:
    """What was acknowledged, with the log position at which each change took effect."""

    events: dict[int, tuple[str, bytes]] = field(default_factory=dict)
    hidden_at: dict[int, int] = field(default_factory=dict)
    erased: set[int] = field(default_factory=set)
    checkpoints: dict[int, int] = field(default_factory=dict)
    hashes: dict[int, str] = field(default_factory=dict)
    ends: set[int] = field(default_factory=set)  # of appends

    def of_stream(self, stream: str) -> list[int]:
        return [position for position, (name, _) in self.events.items() if name == stream]

    def visible(self, at: int) -> list[tuple[int, bytes]]:
        return [
            (position, b"" if position in self.erased else data)
            for position, (_, data) in self.events.items()
            if position <= at < self.hidden_at.get(position, at + 1)
        ]


class Workload:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster, self.random, self.model = cluster, random.Random(seed), Model()
        self.streams = [f"Account-{number}" for number in range(4)]
        self.made = len(self.streams)

    def call(self, method: str, **params: Any) -> Any:
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            try:
                return self.random.choice(list(self.cluster.nodes.values())).call(method, params)
            except RpcError as error:
                if error.code not in PASSING:
                    raise
            except LOST:
                pass
            time.sleep(0.02)
        raise TimeoutError(method)

    def note_hash(self, position: int) -> None:
        with contextlib.suppress(RpcError):  # the record may have been superseded and collected
            self.model.hashes[position] = self.call("digest", position=position, consistency="linearizable")["hash"]

    def append(self) -> None:
        writes: list[dict[str, Any]] = [
            {"stream": stream, "events": [event(data=b"<%x>" % self.random.getrandbits(96)) for _ in range(3)]}
            for stream in self.random.sample(self.streams, 2)
        ]
        result = self.call("append", writes=writes)
        sent = [(write["stream"], each["data"]) for write in writes for each in write["events"]]
        self.model.events.update(enumerate(sent, result["position"] - len(sent) + 1))
        self.model.ends.add(result["position"])
        self.note_hash(result["position"])

    def checkpoint(self) -> None:
        """Only advances, so that a repeated request changes nothing."""
        value = max(self.model.events)
        if value not in self.model.checkpoints.values():
            position = self.call("checkpoint_put", consumer="reader", position=value, advance=True)["log_position"]
            self.model.checkpoints[position] = value
            self.note_hash(position)

    def supersede_checkpoints(self) -> None:
        """Writes enough of them for garbage collection to make holes."""
        with contextlib.suppress(RpcError, *LOST), self.cluster.leader(PATIENCE_S).connect() as connection:
            puts = [
                connection.begin("checkpoint_put", {"consumer": "noise", "position": 1 + n % 2}) for n in range(1100)
            ]
            puts[-1].wait()

    def delete(self) -> None:
        stream = self.random.choice(self.streams)
        positions = self.model.of_stream(stream)
        if not positions:
            return
        method = self.random.choice(["stream_truncate", "stream_truncate", "stream_delete", "stream_tombstone"])
        if method == "stream_truncate":
            positions = positions[:-1]
            at = self.call(method, stream=stream, before=len(positions) + 1, id=new_id())["position"]
        else:
            at = self.call(method, stream=stream, id=new_id())["position"]
            self.streams[self.streams.index(stream)] = f"Account-{self.made}"
            self.made += 1
        for position in positions:
            self.model.hidden_at.setdefault(position, at)
        self.note_hash(at)

    def erase(self) -> None:
        """Erases a stream's events so far, some of which may have been collected."""
        stream = self.random.choice(list(self.model.events.values()))[0]
        positions = self.model.of_stream(stream)
        result = self.call("erase", query=[{"streams": [stream]}], until=positions[-1], id=new_id())
        self.model.erased.update(positions)
        if result["position"] is not None:
            self.note_hash(result["position"])

    def step(self) -> None:
        self.append()
        steps = [self.append, self.checkpoint, self.delete, self.erase, self.supersede_checkpoints]
        self.random.choices(steps, [6, 4, 3, 1, 2])[0]()


def kill_at_random(cluster: Cluster, follower: Follower, seed: int, stopped: threading.Event, kills: list[str]) -> None:
    chance = random.Random(seed)
    while not stopped.wait(chance.uniform(0.1, 0.9)):
        if len(kills) % 2 == 0:
            follower.kill()
            stopped.wait(chance.choice([0, 0, 2]))
            follower.start()
            kills.append("cli")
            continue
        node = chance.choice(list(cluster.nodes.values()))
        node.kill()
        stopped.wait(chance.uniform(0, 1))
        node.restart()
        kills.append("node")


def write(cluster: Cluster, follower: Follower, seed: int, points: int) -> Model:
    """Runs until the directory has enough files. The clocks jump twice, so that deleted events are collected."""
    workload, stopped, kills, jumps = Workload(cluster, seed), threading.Event(), list[str](), 0
    killer = threading.Thread(target=kill_at_random, args=(cluster, follower, seed, stopped, kills))
    killer.start()
    try:
        workload.append()
        workload.supersede_checkpoints()
        while (count := len(files(follower.directory))) < points or len(kills) < points // 4:
            assert killer.is_alive(), "a node did not restart"
            workload.step()
            if count * 3 // points > jumps < 2:
                jumps += 1
                with open(os.path.join(cluster.parent, "clock"), "r+b") as clock:
                    clock.write(struct.pack("q", 4000 * jumps))
            time.sleep(0.1 if count < points else 1)
    finally:
        stopped.set()
        killer.join()
    head = workload.call("digest", consistency="linearizable")["position"]
    wait_for(follower, head)
    follower.kill()
    for position, _ in files(follower.directory):
        if position > 0 and position not in workload.model.hashes:
            workload.note_hash(position)
    print(f"{head} records, {kills.count('node')} nodes and {kills.count('cli')} followers killed", flush=True)
    return workload.model


def wait_for(follower: Follower, position: int) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while follower.position() < position:
        assert follower.process.poll() is None and time.monotonic() < deadline, follower.said()
        time.sleep(0.05)


def check_point(spare: Cluster, directory: str, position: int, model: Model) -> None:
    node = spare[1]
    shutil.rmtree(node.data)
    code, output = annald("restore", directory, "--until", str(position), "--data", node.data, "--config", node.conf)
    assert code == 0 and f"to position {position} at " in output, output
    assert position not in model.events or position in model.ends, f"{position} is inside an append"
    for erased in sorted(model.erased)[:: len(model.erased) // 8 + 1]:
        assert not files_with(node.data, model.events[erased][1]), f"the erased event {erased} is on disk"
    node.restart()
    try:
        spare.wait_writable()
        if position in model.hashes:
            assert node.call("digest", {"position": position})["hash"] == model.hashes[position], position
        found = [(each[POSITION], each[DATA]) for each in spare.read_all(node)]
        assert found == model.visible(position), (position, set(found) ^ set(model.visible(position)))
        stored = [value for at, value in model.checkpoints.items() if at <= position]
        if stored:
            assert node.call("checkpoint_get", {"consumer": "reader"})["position"] == stored[-1], position
    finally:
        node.stop()
    code, output = annald("verify", node.data)
    assert code == 0, output


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--points", type=int, default=16, help="the least number of restore points")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    cluster, spare, failed = Cluster(3, SMALL_SEGMENTS), Cluster(1, SMALL_SEGMENTS, patient=True), True
    directory = os.path.join(cluster.parent, "backup")
    cluster.shift_clocks(0)
    try:
        # The URL names one node: the follower must find the others by itself.
        url = f"annal://{cluster.start()[1].address}"
        follower = Follower(directory, url, "--every", "300ms", "--full-every", "2s")
        follower.command[:0] = [
            "env",
            *(f"{name}={cluster.environment[name]}" for name in ("LD_PRELOAD", "SHIFTED_CLOCK")),
        ]
        try:
            wait_for(follower, 0)
            model = write(cluster, follower, options.seed, options.points)
        finally:
            follower.kill()
        cluster.stop()
        code, report, said = verify(directory)
        assert code == 0, said
        spare.start().stop()
        points = sorted({position for position, _ in files(directory)})
        for position in points:
            check_point(spare, directory, position, model)
        compared = len(model.hashes.keys() & set(points))
        assert compared > 0
        holes = sum(verify(path)[1]["holes"] for _, path in files(directory, "increment"))
        print(f"restored {len(points)} points of {report['full_backups']} chains; {compared} hashes, {holes} holes")
        failed = False
    finally:
        cluster.close(failed)
        spare.close(failed)


if __name__ == "__main__":
    main()
