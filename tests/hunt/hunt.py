#!/usr/bin/env python3
"""Runs every randomized suite on fresh seeds, and prints a command that reproduces each failure.

Each CPU runs one short trial after another. The next trial comes from the suite that has had the least of its share of
the time, so a hunt of any length covers all suites in proportion. Only the logs of failed trials are kept.

Exit codes: 0 nothing was found; 1 a trial failed; 2 wrong usage.
"""

import argparse
import dataclasses
import itertools
import os
import pathlib
import random
import re
import shlex
import signal
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
TRIAL_SECONDS = 45
FUZZ_SECONDS = 20
HANG_SECONDS = 1800


@dataclasses.dataclass
class Suite:
    name: str
    share: int
    arguments: str  # of make
    exact: str = ""  # matches a line of the log that reproduces the failure more precisely than the trial's command
    seconds: float = 0
    trials: int = 0
    failures: int = 0


def scenario(name):
    return f"sim-whole SEEDS={{seed}}-{{last}} SIM_SECONDS={{seconds}} ARGS=\"-j 1 -n 3 --faults '{name}'\""


SIMULATOR_COMMAND = r"\S*sim(?:-whole)? --one \d+.*"
SUITES = [
    Suite("sim-whole", 26, "sim-whole SEEDS={seed}-{last} SIM_SECONDS={seconds} ARGS='-j 1'", SIMULATOR_COMMAND),
    Suite("sim-single", 5, "sim-whole SEEDS={seed}-{last} SIM_SECONDS={seconds} ARGS='-j 1 -n 1'", SIMULATOR_COMMAND),
    Suite("sim-clocks", 2, scenario("wrong clocks while a voter is down"), SIMULATOR_COMMAND),
    Suite("sim-slow-links", 2, scenario("large appends on slow links"), SIMULATOR_COMMAND),
    Suite("generator", 15, "generate ARGS='--seed {seed} --seconds {seconds}'"),
    Suite("model", 13, "model ARGS='--seed {seed}'"),
    Suite("erasure", 4, "check-erasure ARGS='--seed {seed}'"),
    Suite("tags", 2, "model-tags ARGS='--seed {seed} --seeds 2'"),
    Suite("undo", 4, "model-undo ARGS='--seed {seed} --seeds 3'"),
    Suite("sim", 10, "sim SEEDS={seed}-{last} SIM_SECONDS={seconds} ARGS='-j 1'", SIMULATOR_COMMAND),
    Suite("fuzz", 15, "fuzz FUZZ={fuzzer} FUZZ_SECONDS={fuzz_seconds} FUZZ_JOBS=1", r"Test unit written to (\S+)"),
    Suite("subscriptions", 4, "check-subscriptions ARGS='--seed {seed}'"),
    Suite("read-models", 2, "check-read-models ARGS='--seed {seed}'"),
    Suite("group-workers", 2, "check-clients CASES=\"--seed {seed} 'group workers under'\""),
    Suite("widening", 2, "system TESTS=test_group_widen_model WIDEN_SEED={seed}"),
    Suite("http", 2, "system TESTS=test_http_connection.ConcurrentTest HTTP_SEED={seed}"),
    Suite("failover", 2, "failover ARGS='--seed {seed}'"),
    Suite("point-in-time", 2, "point-in-time ARGS='--seed {seed}'"),
    Suite("sweep", 2, "sweep SAMPLE=300 ARGS='--seed {seed}'"),
    Suite("fail-loops", 2, "fail-loops SAMPLE=60 ARGS='--seed {seed}'"),
    Suite("openapi", 2, "check-openapi SEED={seed}"),
]


def reproduction(suite, command, log):
    """Returns the commands that repeat what failed in this trial."""
    found = re.findall(suite.exact, log) if suite.exact else []
    if suite.name == "fuzz":
        # An input is stored as BUILD/found/TARGET-KIND-HASH, and the target is BUILD/fuzz/LAYER/TARGET.
        inputs = map(pathlib.Path, found)
        found = [f"{path.parents[1]}/fuzz/*/{path.name.split('-')[0]} {path}" for path in inputs]
    return list(dict.fromkeys(found)) or [command]


class Hunt:
    def __init__(self, suites, seconds, logs):
        self.suites, self.logs = suites, logs
        self.begun = time.monotonic()
        self.end = self.begun + seconds
        self.lock = threading.Lock()
        self.running = set()
        self.found = []
        fuzzers = [path.stem for path in ROOT.glob("tests/fuzz/*/fuzz_*.c")]
        self.fuzzers = itertools.cycle(random.sample(fuzzers, len(fuzzers)))

    def next_trial(self):
        """Returns a suite, a seed and a command. The suite is charged in advance, so other CPUs choose another one."""
        with self.lock:
            suite = min(self.suites, key=lambda each: each.seconds / each.share)
            suite.seconds += TRIAL_SECONDS
            seed = random.SystemRandom().randrange(1, 10**9)
            seconds = max(1, round(min(TRIAL_SECONDS, self.end - time.monotonic())))
            arguments = suite.arguments.format(
                seed=seed,
                last=seed + 10**5,
                seconds=seconds,
                fuzz_seconds=min(seconds, FUZZ_SECONDS),
                fuzzer=next(self.fuzzers) if "{fuzzer}" in suite.arguments else "",
            )
        return suite, seed, f"make {arguments}"

    def execute(self, command, path):
        """Returns True if the command succeeded."""
        with open(path, "wb") as log:
            process = subprocess.Popen(
                shlex.split(command), cwd=ROOT, stdout=log, stderr=subprocess.STDOUT, start_new_session=True
            )
            self.running.add(process.pid)
            try:
                process.wait(HANG_SECONDS)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGTERM)
                process.wait()
                log.write(f"\nstopped after {HANG_SECONDS} s: the trial hangs\n".encode())
            self.running.discard(process.pid)
        return process.returncode == 0

    def run_trial(self):
        suite, seed, command = self.next_trial()
        path, begun = self.logs / f"{suite.name}-{seed}.log", time.monotonic()
        passed = self.execute(command, path)
        with self.lock:
            suite.seconds += time.monotonic() - begun - TRIAL_SECONDS
            suite.trials += 1
            suite.failures += not passed
            minutes = (time.monotonic() - self.begun) / 60
            print(f"{minutes:5.1f} min  {'ok    ' if passed else 'FAILED'}  {command}", flush=True)
            if passed:
                path.unlink()
            else:
                self.found.append((path, reproduction(suite, command, path.read_text(errors="replace"))))

    def work(self):
        while time.monotonic() < self.end:
            self.run_trial()

    def run(self, jobs):
        workers = [threading.Thread(target=self.work) for _ in range(jobs)]
        for worker in workers:
            worker.start()
        try:
            for worker in workers:
                worker.join()
        except KeyboardInterrupt:
            self.end = 0
            for pid in list(self.running):
                os.killpg(pid, signal.SIGINT)
            raise

    def report(self):
        print(f"\n{'suite':16}{'trials':>7}{'minutes':>9}{'failed':>8}")
        for suite in self.suites:
            print(f"{suite.name:16}{suite.trials:7}{suite.seconds / 60:9.1f}{suite.failures:8}")
        for path, commands in self.found:
            print(f"\nThe log is {path}. To reproduce:", *commands, sep="\n    ")
        trials = sum(suite.trials for suite in self.suites)
        print(f"\n{trials - len(self.found)} passed, {len(self.found)} failed")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, required=True, help="start no trial after this time")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="trials at a time (default: one per CPU)")
    parser.add_argument("--only", nargs="+", choices=[suite.name for suite in SUITES], help="run only these suites")
    options = parser.parse_args()
    if not options.minutes > 0 or options.jobs < 1:
        parser.error("--minutes and --jobs must be greater than 0")
    logs = ROOT / "build" / "hunt"
    logs.mkdir(parents=True, exist_ok=True)
    hunt = Hunt([suite for suite in SUITES if suite.name in (options.only or [suite.name])], options.minutes * 60, logs)
    hunt.run(options.jobs)
    hunt.report()
    return 1 if hunt.found else 0


if __name__ == "__main__":
    sys.exit(main())
