"""Combines C files into larger translation units (a unity build), to build release 1.3 quickly.

Without optimization, about half of a compiler's time goes into starting up and parsing the same headers again. Files
share a unit if they are in the same directory and no private name of one is visible in another. If a unit does not
compile although its files do, the patterns below have missed a name: extend them, or rename it.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable
from pathlib import Path

# Definitions at file scope, as clang-format lays them out.
PRIVATE = (
    r"^(?:static|typedef)\b[^=(;\[{]*?(\w+)(?: *[=;\[,]|\()",  # a function, a variable or a type
    r"^(?:static|typedef)\b[^=(;]*\(\*(?:const )?(\w+)",  # a pointer to a function
    r"^(?:static |typedef |const )*(?:struct|enum|union) (\w+) \{",
    r"^\} \*?(\w+)",  # a variable or a type that follows its struct
)
ENUM = r"^(?:static |typedef )?enum (?:\w+ )?\{([^}]*)"
FUNCTION = r"^\w[^=(;{\n]*?(\w+)\("
INCLUDE = r'^#include "(.+)"'
MACRO = r"^#define (\w+)"


@functools.cache
def matches(pattern: str, file: Path) -> list[str]:
    return re.findall(pattern, file.read_text(encoding="utf-8"), re.MULTILINE)


@functools.cache
def names_in(file: Path) -> set[str]:
    """Returns the private names of a C file, or all names that a header declares."""
    patterns = (*PRIVATE, FUNCTION) if file.suffix == ".h" else PRIVATE
    names = {name for pattern in patterns for name in matches(pattern, file)}
    return names.union(*(re.findall(r"\b[A-Z][A-Z\d_]+\b", body) for body in matches(ENUM, file)))


@functools.cache
def visible_in(file: Path, root: Path) -> set[str]:
    """Returns the names in the file and in the project's headers that it includes."""
    headers = [root / name for name in matches(INCLUDE, file)]
    return names_in(file).union(*(visible_in(header, root) for header in headers if header.exists()))


def conflict(one: Path, other: Path, root: Path) -> bool:
    return one.parent != other.parent or bool(
        names_in(one) & visible_in(other, root) or names_in(other) & visible_in(one, root)
    )


def groups_of(sources: Iterable[Path], root: Path) -> list[list[Path]]:
    """Puts each file into the first group that it has no conflict with. Headers are found below `root`."""
    groups: list[list[Path]] = []
    for source in sorted(sources):
        for files in groups:
            if not any(conflict(source, file, root) for file in files):
                files.append(source)
                break
        else:
            groups.append([source])
    return groups


def unit_of(files: Iterable[Path]) -> str:
    """Returns the source of a unit that includes the files. A file's macros end with the file."""
    lines = []
    for file in files:
        lines.append(f'#include "{file}"\n')
        lines += [f"#undef {name}\n" for name in matches(MACRO, file)]
    return "".join(lines)
