"""Writes the clients' tables: the class of each error code, and the methods that matter to a session."""

import re
from collections.abc import Sequence
from pathlib import Path

from api import Api
from api_description import SourceError

PYTHON_ERRORS = "client/python/annal/_errors.py"
TYPESCRIPT_ERRORS = "client/typescript/src/errors.ts"
C_SESSION = "client/c/session.c"
PYTHON_SESSION = "client/python/annal/_connection/_session.py"
TYPESCRIPT_SESSION = "client/typescript/src/connection/session.ts"
ERROR_ROWS = {PYTHON_ERRORS: '    "{code}": {name},\n', TYPESCRIPT_ERRORS: '  ["{code}", {name}],\n'}
METHOD_ROWS = {C_SESSION: '\t"{name}",\n', PYTHON_SESSION: '    "{name}",\n', TYPESCRIPT_SESSION: '  "{name}",\n'}
# The rows follow this comment and the line that opens the table. Each row has a quoted name.
TABLE = re.compile(r'(Generated from \S+ by `make docs`\..*\n.*\n)(?:[ \t].*".*\n)*')
# Every other code has a class of the same name.
SHARED_CLASSES = {
    "INTERNAL": "AnnalError",
    "NOT_LEADER": "NoLeader",
    "SHUTTING_DOWN": "Unavailable",
    "STREAM_TOMBSTONED": "StreamDeleted",
    "UNKNOWN_METHOD": "Unsupported",
}


def class_name(code: str) -> str:
    return SHARED_CLASSES.get(code, code.title().replace("_", ""))


def session_reads(api: Api) -> list[str]:
    """Returns the methods that take `consistency`, except for `subscribe`, which the clients' `call` cannot serve."""
    return [name for name, row in api.method_table.items() if "consistency" in row.parameters and name != "subscribe"]


def position_writes(api: Api) -> list[str]:
    """Returns the writes that store a record with an ID, and report that record's position."""
    return [name for name, row in api.method_table.items() if "METHOD_BY_ID" in row.flags]


def with_tables(path: Path, tables: Sequence[str]) -> str:
    """Returns the text of a source file with the rows of its generated tables replaced, in order."""
    source = path.read_text(encoding="utf-8")
    if len(TABLE.findall(source)) != len(tables):
        raise SourceError(f"{path}: expected {len(tables)} of the comments that mark a generated table")
    remaining = iter(tables)
    return TABLE.sub(lambda table: table[1] + next(remaining), source)


def sources(api: Api, root: Path) -> dict[Path, str]:
    """Returns the up-to-date text of each source file that has a generated table."""
    tables = {}
    for path, row in ERROR_ROWS.items():
        tables[path] = ["".join(row.format(code=code, name=class_name(code)) for code in api.error_codes)]
    lists = (session_reads(api), position_writes(api))
    for path, row in METHOD_ROWS.items():
        tables[path] = ["".join(row.format(name=name) for name in sorted(names)) for names in lists]
    return {root / path: with_tables(root / path, rows) for path, rows in tables.items()}
