#!/usr/bin/env python3
"""Requires a test for each row of the limits page, and a row for each such test.

A test names its rows by their first cells, with the decorator @limit of tests/system/limit_case.py.
"""

import ast
import glob
import os
import sys

PAGE = "docs/reference/limits.md"
TESTS = ("tests/system/*/test_*.py", "tests/limits/test_*.py")


def rows_of(page):
    """Yields the line number and the first cell of each table row."""
    for number, line in enumerate(page.splitlines(), 1):
        if line.startswith("| ") and (item := line.split("|")[1].strip()) != "Item":
            yield number, item


def marks_of(source):
    """Yields the line number and the row of each mark on a test method."""
    for function in ast.walk(ast.parse(source)) if "@limit(" in source else ():
        if isinstance(function, ast.FunctionDef) and function.name.startswith("test_"):
            for mark in function.decorator_list:
                if isinstance(mark, ast.Call) and getattr(mark.func, "id", None) == "limit":
                    yield from ((mark.lineno, ast.literal_eval(row)) for row in mark.args)


def findings(page, sources):
    """Returns what is wrong. `sources` has the text of each test file by its path."""
    rows = list(rows_of(page))
    marks = [(path, *mark) for path, source in sources.items() for mark in marks_of(source)]
    tested, listed = {row for _, _, row in marks}, {row for _, row in rows}
    return [
        *(f"{PAGE}:{line}: limits: no test is marked with @limit({row!r})" for line, row in rows if row not in tested),
        *(f"{path}:{line}: limits: {PAGE} has no row {row!r}" for path, line, row in marks if row not in listed),
    ]


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


def main():
    os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))
    found = findings(read(PAGE), {path: read(path) for pattern in TESTS for path in sorted(glob.glob(pattern))})
    print(*found, f"limits: {len(found)} findings", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
