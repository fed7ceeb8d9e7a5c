"""Reads the node's method table, node/request/methods.h."""

import re
from pathlib import Path
from typing import NamedTuple

METHODS_H = "node/request/methods.h"
LEVELS_H = "base/format/feature_level.h"
# The name of a private method starts with `$`, so its row does not match.
ROW = re.compile(r'X\("(\w+)",\s*\w+,\s*NEEDS_(\w+),([^,]*),([^)]*)\)')


class Method(NamedTuple):
    grant: str | None
    flags: list[str]
    parameters: list[str]


class Addition(NamedTuple):
    """A method, or one of its parameters, that the method table marks with SINCE."""

    method: str
    parameter: str | None
    feature: str
    level: int


def table_text(root: Path) -> str:
    """Returns the rows as one line, with the names of an append's parameters filled in."""
    header = (root / METHODS_H).read_text(encoding="utf-8").replace("\\\n", " ")
    macros: dict[str, str] = dict(re.findall(r"^#define (\w+)(.*)", header, re.M))
    return macros["METHODS_AND_FEATURES"].replace("APPEND_ARGUMENT_NAMES", macros["APPEND_ARGUMENT_NAMES"])


def read_methods(root: Path) -> dict[str, Method]:
    """Returns the public methods by name."""
    return {
        name: Method(
            grant=None if needs == "NOTHING" else needs.lower(),
            flags=re.findall(r"METHOD_\w+", flags),
            parameters=re.findall(r'"(\w+)"', parameters),
        )
        for name, needs, flags, parameters in ROW.findall(table_text(root))
    }


def read_additions(root: Path) -> list[Addition]:
    levels = dict(re.findall(r"#define (LEVEL_\w+)[\s\\]+UINT32_C\((\d+)\)", (root / LEVELS_H).read_text("utf-8")))
    return [
        Addition(row.partition('"')[0], parameter, feature, int(levels[level]))
        for row in table_text(root).split('X("')[1:]
        for feature, level, parameters in re.findall(r'SINCE\("(\w+)",\s*(\w+),([^)]*)\)', row)
        for parameter in re.findall(r'"(\w+)"', parameters) or [None]
    ]
