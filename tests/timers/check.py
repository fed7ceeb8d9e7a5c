"""Sets, moves and cancels timers under faults, with all kinds of handler together. history.py is the judge."""

import argparse
import os
import random
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import program
from history import DUE, Violation
from world import LIBRARIES, World

import annal

KINDS = ["python", "typescript", "asyncio"]


def set_many(world, rng, earliest, latest):
    timers = [world.timer(rng.getrandbits(48), rng.uniform(earliest, latest)) for _ in range(30)]
    world.store.append(timers)
    return [timer.stream for timer in timers]


def require_unfired(world, streams, rule):
    for event in world.store.read(annal.query(streams=streams, types=DUE), consistency="linearizable"):
        raise Violation(rule, event)


def write(world, rng, ended):
    while not ended.wait(0.04):
        name = f"busy{rng.randrange(20)}" if rng.random() < 0.6 else rng.getrandbits(48)
        timer = world.timer(name, rng.choice([-9999, -2, -0.5, 0, 0.5, 1, 2, 5, 12]))
        world.store.append(annal.cancel_timer(timer.stream) if rng.random() < 0.15 else timer)


def under_load(world, rng, fault):
    ended = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write, world, random.Random(rng.random()), ended)
        try:
            time.sleep(rng.uniform(1, 3))
            fault()
            world.tick()
        finally:
            ended.set()
        writer.result()


def races(world, rng):
    world.store.append(world.timer("overtaken", -5), world.timer("moved", 600), world.timer("canceled", 600))
    set_many(world, rng, -9999, 0)
    world.settle()
    world.store.append(world.timer("moved", 9999), annal.cancel_timer("T-canceled"))
    world.jump(700)
    world.wait_for_clocks()


def leader_kill(world, rng):
    def fault():
        leader = world.cluster.leader()
        leader.kill()
        world.cluster.leader()
        world.start_node(leader)

    under_load(world, rng, fault)


def worker_kill(world, rng):
    def fault():
        for kind in rng.sample(world.kinds, len(world.kinds)):
            world.kill_worker(kind)
            world.start_worker(kind, rng.choice(["", "?read_from=follower"]))

    under_load(world, rng, fault)


def freeze(world, rng):
    """Freezes the leader until another has taken over."""

    def fault():
        leader = world.cluster.leader()
        leader.pause()
        world.tick()
        leader.resume()

    under_load(world, rng, fault)


def store_cursor(world, rng):
    """Fires so many timers that the leader stores its cursor."""
    position = world.store.head()
    world.store.append(world.timer(rng.getrandbits(48), -9999, "Unhandled") for _ in range(200))
    world.until("the cursor is stored", lambda: world.has_cursor_after(position))


def outage(world, rng):
    set_many(world, rng, 100, 40 * 86400)
    store_cursor(world, rng)
    world.cluster.stop()
    world.jump(30 * 86400)
    world.start_nodes()


def undelete(world, rng):
    deleted = set_many(world, rng, 500, 600)[:3]
    for stream in deleted:
        world.store.stream_delete(stream)
    world.jump(700)
    world.wait_for_clocks()
    world.settle()
    require_unfired(world, deleted, "stale firing")
    for stream in deleted:
        world.store.stream_undelete(stream)


def retention(world, _rng):
    """A policy that precedes the timers expires other events, but no timer."""
    for stream in "T-aged", "Aged-1":
        world.store.retention_put(stream, max_age_s=60)
    world.store.append(world.timer("aged", 9000), annal.new("Aged-1", "Noted"))
    world.jump(700)
    world.until("an event expires", lambda: not list(world.store.read("Aged-1")))
    if not list(world.store.read("T-aged", consistency="linearizable")):
        raise Violation("expired")


def wrong_clock(world, rng):
    streams = set_many(world, rng, 3000, 4000)
    world.settle()
    world.wait_for_clocks()
    world.skew(world.cluster.leader(), 7200)
    world.tick()
    world.settle()
    require_unfired(world, streams, "early")
    world.jump(7200)
    world.wait_for_clocks()


def clock_back(world, rng):
    """Timestamps cannot go back, so they reveal neither an early timer nor how far the leader has swept."""
    world.tick()
    world.settle()
    world.jump(-7200)
    world.wait_for_clocks()
    for _ in range(3):  # until the leader has read the clock again
        time.sleep(0.5)
        world.tick()
    streams = set_many(world, rng, 3000, 4000)
    world.tick()
    world.tick()
    require_unfired(world, streams, "early")
    store_cursor(world, rng)
    world.jump(7200)
    world.wait_for_clocks()


def ids_of(world, streams):
    return {event.id for event in world.store.read(annal.query(streams=streams), consistency="linearizable")}


def restore(world, rng):
    """Restores a backup as a single node, while the workers keep running. No other scenario can follow."""
    cluster, node = world.cluster, world.cluster[1]
    backup = os.path.join(cluster.parent, "backup")
    run = {"check": True, "capture_output": True, "env": cluster.environment}
    set_many(world, rng, -1, 3)
    streams = set_many(world, rng, 500, 600)
    subprocess.run([program("annal"), "backup", backup, "--url", cluster.url() + "?timeout_ms=60000"], **run)
    world.jump(700)
    world.wait_for_clocks()
    world.settle()
    before = ids_of(world, streams)
    cluster.stop()
    shutil.rmtree(node.data)
    subprocess.run([program("annald"), "restore", backup, "--data", node.data, "--config", node.conf], **run)
    world.start_node(node)
    world.settle()
    if ids_of(world, streams) != before:
        raise Violation("other ID", before)


ORDER = [races, leader_kill, worker_kill, freeze, outage, undelete, retention, wrong_clock, clock_back, restore]
SCENARIOS = {scenario.__name__: scenario for scenario in ORDER}


def check(names, seed, kinds, libraries=LIBRARIES):
    """Raises Violation. The logs of a failed run are kept, unless the libraries are mutants."""
    world, rng, failed = World(kinds, libraries), random.Random(seed), libraries is LIBRARIES
    try:
        world.start()
        for name in names:
            begun = time.monotonic()
            SCENARIOS[name](world, rng)
            print(f"seed {seed}, {name}: {dict(world.settle())} in {time.monotonic() - begun:.0f} s", flush=True)
        failed = False
    finally:
        world.close(failed)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--kinds", nargs="+", choices=KINDS, help="the workers; by default all")
    options = parser.parse_args()
    for seed in range(options.seed, options.seed + options.seeds):
        check(options.only, seed, options.kinds or KINDS)
    print(f"checked {options.seeds * len(options.only)} scenarios")


if __name__ == "__main__":
    main()
