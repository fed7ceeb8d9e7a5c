"""Writes the tables in which the Python and TypeScript clients look up the class of an error code."""

import re
from pathlib import Path

from api import Api

PYTHON_ERRORS = "client/python/annal/_errors.py"
TYPESCRIPT_ERRORS = "client/typescript/src/errors.ts"
ROWS = {PYTHON_ERRORS: '    "{code}": {name},\n', TYPESCRIPT_ERRORS: '  ["{code}", {name}],\n'}
# The rows follow this comment and the line that opens the table.
TABLE = re.compile(r"(Generated from openapi\.json by `make docs`\.\n.*\n)(?: .*\n)*")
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


def with_table(api: Api, path: str, source: str) -> str:
    """Returns the text of a client's source file with its table up to date."""
    table = TABLE.search(source)
    if table is None:
        raise ValueError(f"{path} lacks the comment that marks its generated table")
    rows = (ROWS[path].format(code=code, name=class_name(code)) for code in api.error_codes)
    return source[: table.end(1)] + "".join(rows) + source[table.end() :]


def sources(api: Api, root: Path) -> dict[Path, str]:
    return {root / path: with_table(api, path, (root / path).read_text(encoding="utf-8")) for path in ROWS}
