"""Finds the statements with which a read model's `schema` writes initial rows, such as a counter that starts at 0.

The whole schema cannot run again in a rebuild's transaction, because it may commit, set pragmas or lock out queries.
"""

import re
from collections.abc import Iterator

FLAGS = re.IGNORECASE | re.DOTALL
NAME = r'((?:"[^"]*"|[^\s(),])+)'
# A quoted name, or else a comment or a string.
TEXT = re.compile(r"""("[^"]*")|--[^\n]*|/\*.*?\*/|\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|(\$\w*\$).*?\2""", FLAGS)
# The semicolons in the body of a trigger or function do not end its statement.
STATEMENT = re.compile(
    r"CREATE\s+(?:\w+\s+){0,2}(?:TRIGGER|FUNCTION|PROCEDURE)\b[^;]*\bBEGIN\b.*?;\s*END\b|\w[^;]*", FLAGS
)
INSERT = re.compile(rf"(?:INSERT(?:\s+OR\s+\w+)?|REPLACE)\s+INTO\s+{NAME}", FLAGS)
SOURCE = re.compile(
    rf"\b(?:(?:DISTINCT|(?:EXTRACT|SUBSTRING|TRIM|OVERLAY)\s*\([\w\s]*?)\s+FROM|(?:FROM|JOIN)\s+(?![\w.]+\s*\(){NAME})",
    FLAGS,
)


def statements_of(schema: str) -> Iterator[re.Match[str]]:
    """Find each statement, in a copy of the schema that has spaces in place of its comments and strings."""
    return STATEMENT.finditer(TEXT.sub(lambda text: text[1] or " " * len(text[0]), schema))


def inserts_of(schema: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each INSERT statement, with the tables that it writes and reads."""
    for statement in statements_of(schema):
        if insert := INSERT.match(statement[0]):
            yield schema[statement.start() : statement.end()], [insert[1], *filter(None, SOURCE.findall(statement[0]))]
