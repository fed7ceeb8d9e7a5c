#!/usr/bin/env python3
"""Planted defects, which the simulators must find: README.md has the form of the tables.

usage: defects.py check               say which defect finds its place no more
       defects.py plant FOLDER        copies of the sources that change, with all defects in them, none switched on
       defects.py find TABLE PROGRAM ...   run the program with one defect after the other until it fails
       defects.py run PYTHON          run the test of each mutant of annald, with the mutant and without it
Exit codes: 0 all were found, 1 not.
"""

import argparse
import functools
import os
import re
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TABLES = ("sim", "sim-whole", "processes")
SWITCHES = "tests/defects/defects.c"
MESSAGE_CHARACTERS = 100

# Comments and white space lie between tokens; a string is one.
TOKEN = re.compile(
    r"""(?P<between>\s+|//[^\n]*|/\*.*?\*/)|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|\w+|.""",
    re.DOTALL,
)


class TableError(Exception):
    """A table that cannot be used: where, and what is wrong."""


@dataclass
class Place:
    """One change of a source: the tokens `old` stand there once, and become `new`."""

    path: str
    line: int
    old: list[str] = field(default_factory=list)
    new: list[str] = field(default_factory=list)


@dataclass
class Defect:
    table: str
    line: int
    name: str
    text: str
    arguments: list[str] = field(default_factory=list)
    places: list[Place] = field(default_factory=list)


def tokens(text: str) -> list[tuple[str, int, int]]:
    return [(match[0], match.start(), match.end()) for match in TOKEN.finditer(text) if match["between"] is None]


# ---- tables ----


def read_line(defect: Defect, number: int, line: str) -> None:
    mark, code = line[:1], line[2:]
    if line.startswith("looked for with "):
        defect.arguments += shlex.split(line.removeprefix("looked for with "))
    elif mark not in "-+=":
        defect.places.append(Place(line, number))
    elif not defect.places:
        raise TableError(f"{defect.table}:{number}: no file is named before this line")
    else:
        if mark in "-=":
            defect.places[-1].old.append(code)
        if mark in "+=":
            defect.places[-1].new.append(code)


def read_table(name: str) -> list[Defect]:
    defects: list[Defect] = []
    table = f"tests/defects/{name}"
    for number, line in enumerate((HERE / name).read_text(encoding="utf-8").splitlines(), 1):
        if line.startswith("  ") and defects:
            read_line(defects[-1], number, line[2:])
        elif head := re.fullmatch(r"([A-Z][A-Z0-9_]*): (.+)", line):
            defects.append(Defect(table, number, head[1], head[2]))
        elif line and not line.startswith("#"):
            raise TableError(f"{table}:{number}: neither NAME: what it does, nor a line of a defect")
    return defects


# ---- planting ----


def change(source: str, place: Place, switch: str) -> str:
    """The source with the defect in it; whoever calls has a place that is wrong told by ValueError."""
    there, wanted = tokens(source), [token for token, _, _ in tokens("\n".join(place.old))]
    words = [token for token, _, _ in there]
    found = [at for at in range(len(words) - len(wanted) + 1) if words[at : at + len(wanted)] == wanted]
    if not wanted or len(found) != 1:
        raise ValueError(f"is there {len(found)} times, not once" if wanted else "has no line with - or =")
    begin, end = there[found[0]][1], there[found[0] + len(wanted) - 1][2]
    return source[:begin] + re.sub(r"\bPLANTED\b", switch, "\n".join(place.new)) + source[end:]


def plant_all(defects: list[Defect]) -> tuple[dict[str, str], list[str]]:
    """Path -> source with all defects, and what is wrong with the tables."""
    sources: dict[str, str] = {}
    switches: dict[str, list[str]] = {}
    problems = []
    for defect in defects:
        for place in defect.places:
            try:
                source = sources.get(place.path) or (ROOT / place.path).read_text(encoding="utf-8")
                sources[place.path] = change(source, place, f"defect_{defect.name}")
            except (OSError, ValueError) as error:
                reason = "cannot be read" if isinstance(error, OSError) else f"what it changes {error}"
                problems.append(f"{defect.table}:{place.line}: {defect.name}: {place.path}: {reason}")
            switches.setdefault(place.path, []).append(defect.name)
        if not defect.places:
            problems.append(f"{defect.table}:{defect.line}: {defect.name} changes nothing")
        if sum(other.name == defect.name for other in defects) > 1:
            problems.append(f"{defect.table}:{defect.line}: {defect.name} names several mutants; rename one")
    for path, source in sources.items():
        declared = ", ".join(f"defect_{name}" for name in dict.fromkeys(switches[path]))
        sources[path] = f'#include <stdbool.h>\nextern bool {declared};\n#line 1 "{path}"\n{source}'
    return sources, problems


def plant(folder: Path, defects: list[Defect]) -> list[str]:
    sources, problems = plant_all(defects)
    names = " ".join(f"X({defect.name})" for defect in defects)
    sources[SWITCHES] = f"#define DEFECTS(X) {names}\n" + (ROOT / SWITCHES).read_text(encoding="utf-8")
    for left in set(folder.rglob("*.c")) - {folder / path for path in sources}:
        left.unlink()
    for path, source in sources.items():
        copy = folder / path
        copy.parent.mkdir(parents=True, exist_ok=True)
        if not copy.exists() or copy.read_text(encoding="utf-8") != source:
            copy.write_text(source, encoding="utf-8")
    return problems


# ---- finding ----


@dataclass
class Search:
    name: str
    text: str
    mutation: list[str]  # the arguments that enable the mutant
    arguments: list[str]


def searches_for_rows(path: Path, runs: int) -> list[Search]:
    """The rows of the guard are left out in turn. What some prevent is rare: each begins at a seed that shows it."""
    searches = []
    for line in path.read_text(encoding="utf-8").splitlines():
        if not line.strip() or line.startswith("#"):
            continue
        seeds, _, form = line.partition("|")
        row, nodes, seed = seeds.split()[:3]
        arguments = ["--nodes", nodes, *shlex.split(form), "--seeds", f"{seed}-{int(seed) + runs}"]
        searches.append(Search(f"row {row}", "the guard without it", ["--rows", f"all-{row}"], arguments))
    return searches


@functools.cache
def simulate(program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [program, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )


def find(program: str, search: Search) -> tuple[bool, str]:
    """Returns whether a seed fails with the mutant and passes without it, and the line of the table."""
    output = simulate(program, "--jobs", "1", "--expect-violation", *search.mutation, *search.arguments).stdout
    failure = re.search(r"^seed (\d+), (\d+) nodes: (.*)", output, re.MULTILINE)
    runs = re.search(r"^runs *(\d+)", output, re.MULTILINE)
    if failure is None or runs is None:
        return False, f"| {search.name} | {search.text} | **not found** | | |"
    seed, nodes, message = failure.groups()
    if simulate(program, *search.arguments, "--one", seed, "--nodes", nodes).returncode != 0:
        return False, f"| {search.name} | {search.text} | **not found** | {seed} | the seed also fails without it |"
    if len(message) > MESSAGE_CHARACTERS:
        message = message[: MESSAGE_CHARACTERS - 1] + "…"
    return True, f"| {search.name} | {search.text} | {runs[1]} | {seed} | {message} |"


def find_all(program: str, searches: list[Search], jobs: int) -> bool:
    print("| planted | what it does | runs | seed | what was seen |\n|---|---|---|---|---|", flush=True)
    found = 0
    with ThreadPoolExecutor(jobs) as pool:
        for was_found, line in pool.map(lambda search: find(program, search), searches):
            found += was_found
            print(line, flush=True)
    print(f"{len(searches)} planted, {found} found, {len(searches) - found} not")
    return found == len(searches)


@functools.cache
def run_test(mutant: str | None, *command: str) -> subprocess.CompletedProcess[str]:
    with tempfile.TemporaryDirectory() as directory:  # a test that fails leaves its files behind
        environment = {**os.environ, "TMPDIR": directory} | ({"PLANTED_MUTANT": mutant} if mutant else {})
        return subprocess.run(
            command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
        )


def run_all(python: str, defects: list[Defect]) -> bool:
    """Returns whether each mutant's test fails with it and passes without it."""
    print("| planted | what it does | what was seen |\n|---|---|---|", flush=True)
    found = 0
    for defect in defects:
        interpreter = [] if defect.arguments[0].startswith("$ANNAL_BIN_DIR/") else [python]
        command = [*interpreter, *map(os.path.expandvars, defect.arguments)]
        mutated = run_test(defect.name, *command)
        if mutated.returncode == 0:
            seen = "**not found**"
        elif run_test(None, *command).returncode != 0:
            seen = "**not found**: the test also fails without it"
        else:
            found += 1
            failure = re.search(r"^FAIL.*", mutated.stdout, re.MULTILINE)
            seen = failure[0][:MESSAGE_CHARACTERS] if failure else f"exit code {mutated.returncode}"
        print(f"| {defect.name} | {defect.text} | {seen} |", flush=True)
    print(f"{len(defects)} planted, {found} found, {len(defects) - found} not")
    return found == len(defects)


# ---- the command ----


def arguments_of() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Planted defects, which the simulators must find.")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("check", help="say which defect finds its place no more")
    plants = commands.add_parser("plant", help="write copies of the sources with all defects in them")
    plants.add_argument("folder", type=Path)
    finds = commands.add_parser("find", help="run a simulator with one defect after the other until it fails")
    finds.add_argument("table", choices=TABLES)
    finds.add_argument("program", help="the simulator, built from the copies")
    finds.add_argument("--seeds", required=True, metavar="FIRST-LAST", help="where each defect must be found")
    finds.add_argument("--rows", type=Path, help="regressions: leave out the rows of the guard, too")
    finds.add_argument("--runs", type=int, default=200, help="for each row (200)")
    finds.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="defects at once (one for each core)")
    finds.add_argument("--only", nargs="*", metavar="NAME", help="these defects, not all")
    runs = commands.add_parser("run", help="run the tests of annald's mutants; ANNAL_BIN_DIR has the mutated build")
    runs.add_argument("python", help="the interpreter of the tests")
    runs.add_argument("--only", nargs="*", metavar="NAME", help="these defects, not all")
    return parser.parse_args()


def searches_of(arguments: argparse.Namespace) -> list[Search]:
    searches = [
        Search(defect.name, defect.text, ["--defect", defect.name], ["--seeds", arguments.seeds, *defect.arguments])
        for defect in read_table(arguments.table)
    ]
    if arguments.rows:
        searches += searches_for_rows(arguments.rows, arguments.runs)
    return [search for search in searches if not arguments.only or search.name in arguments.only]


def main() -> int:
    arguments = arguments_of()
    if arguments.command == "find":
        return 0 if find_all(arguments.program, searches_of(arguments), arguments.jobs) else 1
    if arguments.command == "run":
        chosen = [each for each in read_table("processes") if not arguments.only or each.name in arguments.only]
        return 0 if run_all(arguments.python, chosen) else 1
    defects = [defect for table in TABLES for defect in read_table(table)]
    problems = plant_all(defects)[1] if arguments.command == "check" else plant(arguments.folder, defects)
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except TableError as problem:
        sys.exit(str(problem))
