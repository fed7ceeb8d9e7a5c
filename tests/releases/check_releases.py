"""Runs seeded pairs of a service and a job. Fails if the service has faults on this build, but none on release 1.3."""

import argparse
import contextlib
import multiprocessing
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from types import SimpleNamespace

import release_jobs
from annal_rpc import event
from cluster import Cluster, program
from release_services import SERVICES, Target

TRAITS = {
    "account": ["same", "another", "none"],
    "shape": ["workers", "pipeline"],
    "job": list(release_jobs.JOBS),
    "backlog": [0.5, 1.5],
    "service": list(SERVICES),
    "followers": [1.0, 1.0, 0.75, 0.6],
}
RUNS = 3  # a difference must show in all of them
PROCESSES = multiprocessing.get_context("fork")


def draw(seed, fixed):
    chance = random.Random(seed)
    traits = {name: chance.choice(values) for name, values in TRAITS.items()}
    for name, text in (one.split("=") for one in fixed):
        traits[name] = type(traits[name])(text)
    return SimpleNamespace(**traits)


@contextlib.contextmanager
def cluster_of(build, is_secure):
    with tempfile.TemporaryDirectory() as directory:
        settings = ["election-timeout-ms=2000", "timeout-ms=5000"]
        if is_secure:
            command = [program("annald"), "--make-certificate", f"{directory}/tls", "127.0.0.1"]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            settings.append(f"tls-cert-file={directory}/tls/node.pem")
        cluster = Cluster(3, settings, secure=is_secure)
        cluster.environment = {**os.environ, "ANNAL_BIN_DIR": build}
        try:
            yield cluster.start(), f"{directory}/tls/ca.pem"
        finally:
            cluster.close()


def invoice():
    return {**event(data=b"x" * 120), "type": "Issued"}


def prepare(cluster):
    """Stores 30,000 invoices, and returns the tokens of two accounts."""
    with cluster.leader().connect() as admin:
        for first in range(0, 1500, 250):
            streams = (f"tenant{number % 100}/Invoice-{number}" for number in range(first, first + 250))
            writes = [{"stream": name, "events": [invoice() for _ in range(20)]} for name in streams]
            admin.append({"writes": writes})
        time.sleep(3)  # for the flush, after which conditions have their usual speed
        grants = {"grants": ["writer:*", "erase:*", "delete:*"], "timeout_ms": 60_000}
        return [
            admin.call("token_make", {"token": name, **grants})["token"] if cluster.secure else None for name in "ab"
        ]


@contextlib.contextmanager
def slowed(followers, share):
    """Lets the nodes run for this share of every 100 ms, as a CPU quota does."""
    pids, has_ended = [node.pid() for node in followers], threading.Event()

    def throttle():
        while share < 1 and not has_ended.is_set():
            for number, part in (signal.SIGSTOP, 1 - share), (signal.SIGCONT, share):
                for pid in pids:
                    os.kill(pid, number)
                time.sleep(part / 10)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def serve(pair, target, faults):
    faults.value = SERVICES[pair.service](target)


def faults_on(build, pair):
    with cluster_of(build, pair.account != "none") as (cluster, authority):
        tokens, leader = prepare(cluster), cluster.leader()
        token = tokens[pair.account == "another"]
        url = cluster.url().replace(cluster.token(), token) if token else cluster.url()
        login = f"token:{token}@{leader.address}?tlsCaFile={authority}" if token else f"{leader.address}?tls=false"
        scan_seconds = release_jobs.seconds_per_call(leader, token, release_jobs.BURST) / pair.followers
        target = Target(leader, token, url, "kurrentdb://" + login, scan_seconds)
        is_running, faults = PROCESSES.Event(), PROCESSES.Value("i", -1)
        job = PROCESSES.Process(target=release_jobs.run, args=(leader, tokens[0], pair, is_running), daemon=True)
        service = PROCESSES.Process(target=serve, args=(pair, target, faults), daemon=True)
        job.start()
        try:
            if not is_running.wait(120):
                sys.exit("the job did not start")
            with slowed(cluster.followers(), pair.followers):
                time.sleep(2)
                service.start()
                service.join()
        finally:
            job.kill()
            job.join()
        if faults.value < 0:
            sys.exit("the service has crashed")
        return faults.value


def is_regression(pair, build, release):
    for _ in range(RUNS):
        print(" this build", faults := faults_on(build, pair), end=";", flush=True)
        if faults == 0:
            return False
        print(" release", faults := faults_on(release, pair), end=";", flush=True)
        if faults > 0:
            return False
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", type=os.path.abspath, help="the directory with the release's programs")
    parser.add_argument("--only", nargs="+", default=[], metavar="TRAIT=VALUE", help="replaces traits of each pair")
    parser.add_argument("--seeds", default="1-20", metavar="FIRST-LAST")
    options = parser.parse_args()
    first, _, last = options.seeds.partition("-")
    seeds, failed = range(int(first), int(last or first) + 1), 0
    for seed in seeds:
        pair = draw(seed, options.only)
        print(
            f"seed {seed}:", *(f"{name}={value}" for name, value in vars(pair).items()), "- faults:", end="", flush=True
        )
        is_worse = is_regression(pair, os.path.dirname(program("annald")), options.release)
        print(" WORSE THAN THE RELEASE" if is_worse else " ok")
        failed += is_worse
    print(f"{len(seeds) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
