"""Finds the settings in the `schema` of a PostgreSQL model, such as a time zone.

A session's settings are lost after a reconnect, in a forked child and behind a pooler. So each transaction makes them
again, for itself alone.
"""

import re
from typing import NamedTuple

from ._initial_rows import FLAGS, statements_of

SET = re.compile(r"SET\s++(?!LOCAL\b|TRANSACTION\b|CONSTRAINTS\b)(?:SESSION\s++(?!AUTHORIZATION\b))?", FLAGS)
RESET = re.compile(r"RESET\s+(TIME\s+ZONE|SESSION\s+AUTHORIZATION|[\w.\"]+)", FLAGS)
SET_CONFIG = re.compile(r"(SELECT\s+(?:pg_catalog\.)?set_config\s*\([^()]*,\s*)false(\s*\)\s*)", FLAGS)
# These take effect before a transaction's first statement, or cannot be repeated on their own.
UNREPEATABLE = re.compile(r"SET\s+(SESSION\s+)?(CHARACTERISTICS\b|default_transaction_)|RESET\s+ALL\b", FLAGS)
NESTED = re.compile(
    r"\bset_config\s*\((?!(?:[^()]|\([^()]*\))*,\s*true\s*\))"
    r"|(?:;|\bEXECUTE\s+(?:format\s*\(\s*)?(?:'|\$\w*\$)|\bAS\s+(?:'|\$\w*\$)|\b(?:BEGIN|THEN|ELSE|LOOP))"
    r"\s*SET\s++(?!LOCAL\b|CONSTRAINTS\b)",
    FLAGS,
)
COMMENT = re.compile(r"--.*|/\*[\s\S]*?\*/")
RUNS_CODE = re.compile(r"(DO|SELECT|WITH|CALL|INSERT\b[\s\S]*\bSELECT)\b", FLAGS)
ROUTINE = re.compile(r"CREATE\s+(OR\s+REPLACE\s+)?(FUNCTION|PROCEDURE)\b", FLAGS)
SEARCH_PATH = re.compile(r"SET LOCAL (search_path|SCHEMA)\b|SELECT[^']*'search_path'", FLAGS)


class Settings(NamedTuple):
    schema: str  # with settings that end with its transaction, unless it commits
    statements: str  # that make the settings for one transaction; each ends with a semicolon
    search_path: str  # those of them that set the search path


def _for_transaction(text: str, code: str, may_be_called: bool) -> str | None:
    """Return the statement that makes this setting for one transaction, or None if it is no setting."""
    if not UNREPEATABLE.match(code):
        if found := SET.match(code):
            return f"SET LOCAL {text[found.end() :]}"
        if found := RESET.match(code):
            return f"SET LOCAL {found[1]} {'DEFAULT' if len(found[1].split()) > 1 else 'TO DEFAULT'}"
        if found := SET_CONFIG.fullmatch(code):
            return f"{text[: found.end(1)]}true{text[found.start(2) :]}"
        may_run = RUNS_CODE.match(code) or (may_be_called and ROUTINE.match(code))
        if not (may_run and NESTED.search(COMMENT.sub(" ", text))):
            return None
    raise ValueError(
        f"`schema` makes a setting that a new connection would lack, in {' '.join(text.split())[:80]!r}; use a plain"
        " SET statement, or ALTER ROLE … SET for the defaults of transactions"
    )


def settings_of(schema: str) -> Settings:
    """Raises ValueError if a setting cannot be made for one transaction."""
    settings, rewritten, copied, commits = [], "", 0, False
    calls = any(RUNS_CODE.match(one[0]) and not SET_CONFIG.fullmatch(one[0]) for one in statements_of(schema))
    for statement in statements_of(schema):
        commits |= bool(re.match(r"(COMMIT|END)\b", statement[0], FLAGS))
        if setting := _for_transaction(schema[statement.start() : statement.end()], statement[0], calls):
            settings.append(f"{setting}\n;")  # the statement can end with a comment
            rewritten, copied = rewritten + schema[copied : statement.start()] + setting, statement.end()
    search_path = "".join(filter(SEARCH_PATH.match, settings))
    return Settings(schema if commits else rewritten + schema[copied:], "".join(settings), search_path)
