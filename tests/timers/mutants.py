"""mutants.py [WORD...]: plants bugs in the node and the clients. check.py must name the rule that each one breaks."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from check import check
from cluster import ROOT, program
from history import Violation
from world import LIBRARIES

# The name, the scenario, the rule, the program, and a text with its replacement. tests/defects/sim-whole has the races.
MUTANTS = [
    ("no-guard", "races", "stale output", "python", "{event.stream: event.version}", "{}"),
    ("no-guard", "races", "stale output", "typescript", "[[stream, version]]", "[]"),
    ("no-overdue", "races", "lost", "node", "rc = take_timer(", "rc = !scheduler->sweeps ? 0 : take_timer("),
    ("resume-now", "outage", "lost", "node", "= cursor.swept + 1", "= TIMER_SECOND_MAX"),
    ("no-undelete", "undelete", "lost", "node", "part == QUERY_TYPES}", "false}"),
    ("expires", "retention", "expired", "node", "timer_is_type(", "0 && timer_is_type("),
    ("own-clock", "wrong_clock", "early", "node", "? now_ns / SECOND_NS", "? clock_realtime_ns() / SECOND_NS"),
    ("no-step-back", "clock_back", "lost", "node", "second > scheduler->now_s)", "second > TIMER_SECOND_MAX)"),
    ("random-id", "restore", "other ID", "node", "rc == 0 || rc == -EIDRM", "true"),
]
NODE_SOURCES = ["storage/timers.c", "storage/gc/expiry.c", "node/timer/scheduler.c"]


def mutate_library(kind, directory, old, new):
    copy = shutil.copytree(LIBRARIES[kind], Path(directory, "annal"), ignore=shutil.ignore_patterns("*.pyc"))
    (path,) = [
        path
        for path in [*copy.rglob("_timer*.py"), *copy.glob("timers.js"), *copy.glob("consumers/timer*.js")]
        if old in path.read_text()
    ]
    path.write_text(path.read_text().replace(old, new))
    return copy


def mutate_node(_, directory, old, new):
    """Links annald with one changed source file, which takes the place of the archive's member."""
    path = next(path for name in reversed(NODE_SOURCES) if old in (path := Path(ROOT, name)).read_text())
    source, mutant = Path(directory, path.name), Path(directory, "annald")
    source.write_text(path.read_text().replace(old, new))
    command = [*shlex.split(os.environ["NODE_COMPILE"]), "-w", source, *shlex.split(os.environ["NODE_LINK"])]
    subprocess.run([*command, "-o", mutant], cwd=ROOT, check=True)
    Path(directory, "annal").symlink_to(program("annal"))
    return mutant


def broken_rule(kind, scenario, old, new):
    with tempfile.TemporaryDirectory() as directory:
        copy = (mutate_node if kind == "node" else mutate_library)(kind, directory, old, new)
        try:
            check([scenario], 1, ["python" if kind == "node" else kind], {**LIBRARIES, kind: copy})
        except Violation as violation:
            return violation.args[0]
    return None


def main():
    results = []
    for name, scenario, rule, kind, old, new in MUTANTS:
        if all(word in (name, kind) for word in sys.argv[1:]):
            found = broken_rule(kind, scenario, old, new)
            results.append(found == rule)
            print(f"{kind}, {name}: expected {rule!r}, found {found!r}", flush=True)
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
