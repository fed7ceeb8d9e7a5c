"""mutants.py [WORD...]: plants bugs in copies of the clients, and requires that check.py names the rule each breaks."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from check import check
from cluster import ROOT
from history import Violation
from world import LIBRARIES

# By name: the scenario, the rule, and the text with its replacement in Python, compiled TypeScript and C.
MUTANTS = {
    "no-version": (
        "races", "stale firing",
        ("timer.stream: timer.version", "timer.stream: 'any'"),
        ("[timer.stream, timer.version]", "[timer.stream, 'any']"),
        ("{ANNAL_EXPECT_VERSION, timer->version}", "{ANNAL_EXPECT_ANY, 0}"),
    ),
    "no-guard": (
        "races", "stale output",
        ("{event.stream: event.version}", "{}"),
        ("[[stream, version]]", "[]"),
    ),
    "no-overdue": (
        "races", "lost",
        ("fire(events, BEFORE_ALL,", "fire(events, self.swept,"),
        ("fire(events, timers_js_1.BEFORE_ALL,", "fire(events, this.swept,"),
        ("followed, TIMER_BEFORE_ALL,", "followed, scheduler->swept_s,"),
    ),
    "resume-now": (
        "outage", "lost",
        ("self.newest if last else SECOND_MAX", "SECOND_MAX"),
        ("this.swept = last ?", "this.swept = false ?"),
        ("page != NULL ? scheduler->newest_s : TIMER_SECOND_MAX", "TIMER_SECOND_MAX"),
    ),
    "no-undelete": ("undelete", "lost", *[('"undeleted"', '"never"')] * 3),
    "node-clock": (
        "wrong_clock", "early",
        ('if "cluster_time" in pong:', 'if pong.update(cluster_time=pong["time"]) is None:'),
        ("pong.cluster_time !== undefined", "(pong.cluster_time = pong.time)"),
        ('"cluster_time"', '"time"'),
    ),
    "no-step-back": (
        "clock_back", "early",
        ("min(self.swept, now)", "now if self.swept == SECOND_MAX else self.swept"),
        ("Math.min(this.swept, now)", "this.swept > 1e11 ? now : this.swept"),
        ("if (now_s < scheduler->swept_s)", "if (scheduler->swept_s == TIMER_SECOND_MAX)"),
    ),
    "eager-checkpoint": (
        "clock_back", "lost",
        ("self.newest <= self.swept", "True"),
        ("this.newest <= this.swept", "true"),
        ("scheduler->newest_s <= scheduler->swept_s", "true"),
    ),
}  # fmt: skip


def mutate_library(kind, directory, old, new):
    copy = shutil.copytree(LIBRARIES[kind], Path(directory, "annal"), ignore=shutil.ignore_patterns("*.pyc"))
    (path,) = [
        path
        for path in [*copy.rglob("_timer*.py"), *copy.glob("timers.js"), *copy.glob("consumers/timer*.js")]
        if old in path.read_text()
    ]
    path.write_text(path.read_text().replace(old, new))
    return copy


def mutate_cli(_, directory, old, new):
    """Links the CLI with one changed source file, which takes the place of the archive's member."""
    (path,) = [path for path in Path(ROOT, "client/tool/commands").glob("timer*.c") if old in path.read_text()]
    source, mutant = Path(directory, path.name), Path(directory, "annal")
    source.write_text(path.read_text().replace(old, new))
    command = [*shlex.split(os.environ["CLI_COMPILE"]), "-w", source, *shlex.split(os.environ["CLI_LINK"])]
    subprocess.run([*command, "-o", mutant], cwd=ROOT, check=True)
    return mutant


def broken_rule(kind, scenario, old, new):
    with tempfile.TemporaryDirectory() as directory:
        copy = (mutate_cli if kind == "cli" else mutate_library)(kind, directory, old, new)
        try:
            check([scenario], 1, [kind], {**LIBRARIES, kind: copy})
        except Violation as violation:
            return violation.args[0]
    return None


def main():
    results = []
    for name, (scenario, rule, *edits) in MUTANTS.items():
        for kind, edit in zip(LIBRARIES, edits):
            if all(word in (name, kind) for word in sys.argv[1:]):
                found = broken_rule(kind, scenario, *edit)
                results.append(found == rule)
                print(f"{kind}, {name}: expected {rule!r}, found {found!r}", flush=True)
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
