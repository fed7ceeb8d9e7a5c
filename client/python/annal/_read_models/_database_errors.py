"""Tells the failures that an event can cause from those of its database, by the codes of SQLite and PostgreSQL."""

import re
from collections.abc import Iterator

# Cardinality, data, constraints, check options, value sizes, exceptions that a function raises, and a value's type.
EVENT_SQLSTATES = ("21", "22", "23", "44", "54", "P0", "42804", "42P18")
# The parsers of these types report a malformed value with the code of a malformed statement, or of an internal error.
VALUE_PARSER_FILES = ("ltree_io.", "ltxtquery_io.", "hstore_io.", "tsvector_parser.", "tsquery.", "jsonpath_scan.")
# No operator, function or cast fits the types. The cause can be an event's value, or a migration.
TYPE_SQLSTATES = ("42883", "42725", "42846")
EVENT_SQLITE_CODES = (18, 19, 20)  # TOOBIG, CONSTRAINT and MISMATCH
# SQLite has one code for these errors and for those of a missing table or column.
EVENT_SQLITE_MESSAGES = re.compile(
    r"(malformed|bad) JSON|JSON |json\w+\(\)|integer overflow|LIKE or GLOB|ESCAPE expr|too many (SQL var|terms)"
    r"|Expression tree|user-defined|fts5: syntax|malformed MATCH|unterminated string|unrecognized token|near \""
)
IN_FAILED_TRANSACTION = "25P02"  # the result of an earlier error, on a connection that works
KEY_SQLSTATES = {"23503": "foreign", "23001": "foreign", "23505": "unique", "23P01": "unique"}
SERIALIZATION_FAILURE = "40001"


class Locked(RuntimeError):
    """Another connection has the database's write lock. This is no failure: the transaction can begin later."""


class InvalidTable(TypeError):
    """No failure policy applies, because the tables or the model must be changed first."""


class UnusableTable(InvalidTable):
    """A table or column is missing. If the model has worked before, a migration may bring it back."""


class LostTables(RuntimeError):
    """A model has a bookmark, but one of its tables is gone."""


class MissingParent(RuntimeError):
    """A row violates a deferred foreign key, which the database would report only at the commit."""


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__


def _is_sqlite(error: BaseException) -> bool:
    """Replacements for the standard module, such as pysqlite3, define their errors in `dbapi2`."""
    return type(error).__module__.endswith(("sqlite3", ".dbapi2"))


def sqlstate(error: BaseException) -> str | None:
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return state if isinstance(state, str) else None


def has_sqlite_code(error: BaseException, code: int, text: str) -> bool:
    """A primary code includes its extended codes. A replacement for sqlite3 may give only the error's text."""
    found = getattr(error, "sqlite_errorcode", None)
    if found is None:
        return _is_sqlite(error) and text in str(error)
    return code in (found, found & 0xFF)


def violated_key(error: BaseException) -> str | None:
    """Return "foreign" or "unique" if the latest error of the database is the violation of such a key."""
    for cause in _causes(error):
        if isinstance(cause, MissingParent):
            return "foreign"
        if state := sqlstate(cause):
            return KEY_SQLSTATES.get(state)
        if _is_sqlite(cause):  # ON DELETE RESTRICT has no code of its own
            return {"FOREIGN": "foreign", "UNIQUE": "unique"}.get(str(cause).partition(" ")[0])
    return None


def is_conflict(error: BaseException) -> bool:
    return SERIALIZATION_FAILURE in map(sqlstate, _causes(error))


def needs_loop_thread(error: BaseException) -> bool:
    """Return whether sqlite3 or asyncio has rejected a call from another thread. Neither has a code for that."""
    texts = (str(one) for one in _causes(error) if type(one) is RuntimeError or _is_sqlite(one))
    return any(re.search("in that same thread|no (running|current) event loop", text) for text in texts)


def is_type_mismatch(error: BaseException) -> bool:
    return next(filter(None, map(sqlstate, _causes(error))), None) in TYPE_SQLSTATES


def blames_database(error: BaseException, *, if_aborted: bool) -> bool | None:
    """Return False if the database rejected a statement's values, True for its other errors, or None if the error does
    not say. `if_aborted` is the result if it says only that an earlier error has aborted the transaction."""
    result = None
    for cause in _causes(error):
        state = sqlstate(cause)
        if state == IN_FAILED_TRANSACTION:
            result = if_aborted
        elif state is not None:
            file = getattr(getattr(cause, "diag", None), "source_file", None) or ""
            return not (state.startswith(EVENT_SQLSTATES) or file.startswith(VALUE_PARSER_FILES))
        if _is_sqlite(cause) and EVENT_SQLITE_MESSAGES.match(str(cause)):
            return False
        code = getattr(cause, "sqlite_errorcode", None)
        if isinstance(code, int):
            return code & 0xFF not in EVENT_SQLITE_CODES
        names = {kind.__name__ for kind in type(cause).__mro__}  # the standard classes of PEP 249
        if names & {"IntegrityError", "DataError"}:
            return False
        if "OperationalError" in names and cause.__cause__ is None:  # otherwise it wraps the driver's error
            return True
    return result
