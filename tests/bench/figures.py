#!/usr/bin/env python3
"""Measures and publishes the results in README.md and docs/reference/benchmarks.md: `make bench-figures`.

The build must be that of a clean commit. A round runs each step once, on a new cluster; the parts in ONCE run only in
the first round. Each step saves its results in build/figures, so running the command again repeats only the steps that
are missing or failed. After the last round, the results go into tests/bench/results and the pages.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "peers"))

import features  # noqa: E402
import history  # noqa: E402
import readme  # noqa: E402
import table  # noqa: E402
from page import paste  # noqa: E402
from results import Results  # noqa: E402
from run import save  # noqa: E402
from store import ROOT  # noqa: E402
from store_annal import built_commit  # noqa: E402
from summary import (  # noqa: E402
    ROUNDS_MIN,
    UnpublishableError,
    count,
    markdown_table,
    require_publishable,
    summarize,
)

BUILD = os.path.join(ROOT, "build", "release")
MANUAL = "docs/reference/benchmarks.md"
# The groups take ten minutes, and the others repeat their own measurements.
ONCE = {
    "groups": features.groups,
    "clients": features.clients,
    "grpc": features.grpc,
    "steady": features.steady,
    "image": features.image,
}
# The README's workloads span many flushes and checkpoints.
HEADLINE_ROUNDS, HEADLINE_SECONDS = 5, 30
COMPARISONS = ("headlines", "peers")
PARTS = (*COMPARISONS, "alone", "boundaries", *ONCE)
GROUP_STORES = ("annal", "nats", "nats-sync", "kafka", "kafka-sync")
# The two configurations of Kafka share their JVMs, which take long to start and to warm up.
PEERS = ("annal", "nats", "nats-sync", "kafka,kafka-sync", "etcd", "umadb", "postgres", "redis")
PEER_SETTINGS = {
    "ROWS": "append-1 append-64 append-256 append-4k batch-100 batch-100-packed read-all read-stream-1 read-stream-16 "
    "deliver history",
    "FILL_STREAMS": "2000",
    "ROUNDS": "1",
    "BRIEF": "1",
}
# These workloads of `annal bench` alternate three times with their baseline, so each turn can be shorter.
ALTERNATING = ("condition", "read-tag", "read-type")


class Step(NamedTuple):
    part: str
    name: str
    command: list[str]  # the file for the results is appended
    seconds_max: int = 600  # only a hung step should reach this


def steps_of(parts: Sequence[str], seconds: float) -> list[Step]:
    isolated = "tests/bench/peers/namespace.py"
    settings = [f"{name}={value}" for name, value in (PEER_SETTINGS | {"SECONDS_PER_ROW": f"{seconds:g}"}).items()]
    peers = [sys.executable, "tests/bench/peers/run.py", "--no-tables", "--json"]
    others = ("python", "typescript", *ALTERNATING)
    rows = ",".join(name for name in readme.APPENDS | readme.SECONDS if not name.startswith(others))
    alone = [isolated, "tests/bench/run.sh", "--rows", rows, "--seconds", "2", "--times", "2", "--json"]
    ratios = [isolated, "tests/bench/run.sh", "--rows", ",".join(ALTERNATING), "--seconds", "1", "--json"]
    boundaries = [isolated, "build/frameworks/bin/python", "tests/frameworks/bench_boundaries.py", "2"]
    groups = [sys.executable, "tests/bench/groups/main.py", "--rows", *features.GROUP_WORKLOADS]
    steps = [Step("peers", names, ["env", *settings, f"PEERS={names}", *peers]) for names in PEERS]
    long = [*settings, "OWN_READS=1", f"SECONDS_PER_ROW={HEADLINE_SECONDS}", f"ROWS={' '.join(table.HEADLINE_ROWS)}"]
    for name in ("annal", *table.HEADLINE_PEERS):
        steps.append(Step("headlines", f"headlines-{name}", ["env", *long, f"PEERS={name}", *peers]))
    steps += [
        Step("alone", "alone", alone),
        Step("alone", "ratios", ratios),
        Step("boundaries", "boundaries", boundaries),
        *(Step("groups", f"groups-{name}", [*groups, "--peers", name, "--json"]) for name in GROUP_STORES),
        Step("clients", "clients", ["sh", "-c", 'exec make --no-print-directory bench-clients ARGS="--json $0"']),
        Step("grpc", "grpc", [isolated, sys.executable, "tests/bench/grpc_rows.py", "--json"]),
        Step("steady", "steady", [isolated, sys.executable, "tests/bench/steady.py", "--json"], seconds_max=1800),
        Step("image", "image", ["sh", "-c", 'exec make --no-print-directory bench-image JSON="$0"']),
    ]
    return [step for step in steps if step.part in parts]


def clean_commit(repository: str, built: str) -> str:
    """Returns the commit, if the working tree has no changes and the build is of that commit."""

    def git(*arguments: str) -> str:
        done = subprocess.run(["git", "-C", repository, *arguments], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise UnpublishableError(f"published results require a Git checkout: {done.stderr.strip()}")
        return done.stdout.rstrip()

    if changes := git("status", "--porcelain", "--untracked-files=normal"):
        raise UnpublishableError(f"published results require a clean commit; commit or remove these:\n{changes}")
    head = git("rev-parse", "--short=7", "HEAD")
    if built not in ("", head):
        raise UnpublishableError(f"the build is of {built}, but the checkout is at {head}; run `make bench-figures`")
    return head


def succeeds(command: Sequence[str], seconds_max: int) -> bool:
    """Runs a step. A step that is interrupted or takes too long gets SIGINT, so that it stops its nodes."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            return process.wait(seconds_max) == 0
        except subprocess.TimeoutExpired:
            print(f"figures.py: the step did not finish in {seconds_max} seconds", flush=True)
            return False
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)
                try:
                    process.wait(30)
                except subprocess.TimeoutExpired:
                    os.killpg(process.pid, signal.SIGKILL)


def load(path: Path) -> Any:
    return json.loads(path.read_text(encoding="utf-8"))


def has_all_stores(step: Step, path: Path) -> bool:
    return step.part not in COMPARISONS or not any("missing" in store for store in load(path)["rounds"][0])


class Session:
    """The rounds for one commit and one history."""

    def __init__(self, directory: Path, commit: str, rounds: int, steps: Sequence[Step]) -> None:
        self.directory = directory
        self.commit = commit
        self.rounds = range(1, rounds + 1)
        self.steps = steps

    def path(self, number: int, step: Step, suffix: str = "json") -> Path:
        return self.directory / f"{number}-{step.name}.{suffix}"

    def rounds_of(self, part: str) -> range:
        least = HEADLINE_ROUNDS if part == "headlines" else 1
        return range(1, 2 if part in ONCE else max(least, len(self.rounds)) + 1)

    def missing(self) -> list[tuple[int, Step]]:
        due = [(number, step) for step in self.steps for number in self.rounds_of(step.part)]
        due.sort(key=lambda one: one[0])
        return [(number, step) for number, step in due if not self.path(number, step).exists()]

    def saved(self, number: int, step: Step) -> Any:
        """Returns the results of a step. A step that failed contributes the rows that it has."""
        for path in (self.path(number, step), self.path(number, step, "partial")):
            if path.exists():
                return load(path)
        raise UnpublishableError(f"{step.name} has no results in round {number}; run the command again")

    def measure(self, number: int, step: Step) -> None:
        partial, begun = self.path(number, step, "partial"), time.monotonic()
        partial.unlink(missing_ok=True)
        is_complete = succeeds([*step.command, str(partial)], step.seconds_max) and has_all_stores(step, partial)
        if is_complete:
            partial.rename(self.path(number, step))
        outcome = "finished" if is_complete else "FAILED"
        print(f"Round {number}: {step.name} {outcome} after {time.monotonic() - begun:.0f} s", flush=True)

    def comparison(self, part: str) -> dict[str, Any]:
        merged: dict[str, Any] = {}
        rounds: list[list[Any]] = []
        for number in self.rounds_of(part):
            rounds.append([])
            for step in (step for step in self.steps if step.part == part):
                saved = self.saved(number, step)
                merged = merged or saved
                rounds[-1] += saved["rounds"][0]
        return merged | {"rounds": rounds}

    def results(self, part: str) -> dict[str, Any]:
        if part in COMPARISONS:
            return self.comparison(part)
        if part in ONCE:
            first, *rest = (self.saved(1, step) for step in self.steps if step.part == part)
            for other in rest:
                first["stores"] |= other["stores"]
                first["versions"] += other["versions"]
            return {"commit": self.commit, **first}
        rounds = []
        for number in self.rounds:
            paths = [self.path(number, step) for step in self.steps if step.part == part]
            if all(path.exists() for path in paths):
                first, *rest = map(load, paths)
                for other in rest:
                    first["rows"] += other["rows"]
                rounds.append(first)
        return {"commit": self.commit, "rounds": rounds}


def boundaries_table(results: dict[str, Any]) -> str:
    rows = []
    for name in results["rounds"][0]:
        rate, latency = (
            summarize(one[name][key] for one in results["rounds"]) for key in ("operations_per_s", "p50_ms")
        )
        if rate and latency:
            rows.append([name, rate.text(count), latency.text("{:.2f}".format, " ms")])
    return (
        markdown_table(["Store", "Operations/s", "p50 latency of an enrollment"], rows)
        + f"\n\nMedians of {len(results['rounds'])} runs, with their range."
    )


def publish(part: str, results: dict[str, Any]) -> None:
    save(f"tests/bench/results/{part}.json", results)
    if part == "peers":
        paste(MANUAL, "<!-- peers -->", table.published(Results(results)))
        paste("tests/bench/peers/README.md", "<!-- factors -->", table.factors(Results(results)))
        print("", table.markdown(Results(results)), table.diagnostics(Results(results)), sep="\n\n")
    elif part == "headlines":
        for page in ("README.md", MANUAL):
            paste(page, "<!-- headlines -->", table.headlines(Results(results)))
    elif part == "alone":
        paste(MANUAL, "<!-- bench -->", readme.complete(results))
    else:
        paste(MANUAL, f"<!-- {part} -->", ONCE.get(part, boundaries_table)(results))
    print(f"Published: {part}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=ROUNDS_MIN, help=f"at least {ROUNDS_MIN}, which is the default")
    parser.add_argument("--seconds", type=float, default=2, help="for each workload of the comparison; default: 2")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="tables to update; default: all")
    parser.add_argument("--publish", action="store_true", help="measure nothing, and publish failed workloads as such")
    parser.add_argument("--check", action="store_true", help="only check that the checkout is clean")
    arguments = parser.parse_args()
    if arguments.rounds < ROUNDS_MIN:
        parser.error(f"published results require at least {ROUNDS_MIN} rounds")
    if not 1 <= arguments.seconds <= 10:
        parser.error("--seconds must be from 1 to 10")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    if arguments.check:
        clean_commit(ROOT, "")
        return
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    _, events = history.prepare(os.environ.get("HISTORY", ""))
    os.chdir(ROOT)
    os.environ["ANNAL_BIN_DIR"] = BUILD
    commit = clean_commit(ROOT, built_commit(BUILD))
    directory = Path("build", "figures", f"{commit}-{events['sha256'][:8]}-{arguments.seconds:g}s")
    directory.mkdir(parents=True, exist_ok=True)
    session = Session(directory, commit, arguments.rounds, steps_of(arguments.only, arguments.seconds))
    if not arguments.publish:
        for round_number, step in session.missing():
            if clean_commit(ROOT, built_commit(BUILD)) != commit:
                raise UnpublishableError(f"the checkout is no longer at {commit}")
            session.measure(round_number, step)
        if failed := ", ".join(f"{step.name} in round {number}" for number, step in session.missing()):
            raise UnpublishableError(
                f"these steps failed: {failed}. The other results are in {directory}. Run the command again to repeat "
                "the failed steps, or add FIGURES=--publish to publish the results as they are"
            )
    parts = {part: session.results(part) for part in arguments.only}
    for part in parts.keys() - ONCE.keys():  # before the first page changes, which would prevent resuming
        require_publishable(parts[part])
    for part, results in parts.items():
        publish(part, results)


if __name__ == "__main__":
    try:
        main()
    except (UnpublishableError, history.HistoryError) as problem:
        sys.exit(f"figures.py: {problem}")
    except KeyboardInterrupt:
        sys.exit("figures.py: interrupted; run the command again to resume")
