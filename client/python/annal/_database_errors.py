"""Tells the failures of a database from those of a statement, by the error codes of SQLite and PostgreSQL."""

from __future__ import annotations

from collections.abc import Iterator

# Connection, transaction state, serialization or deadlock, resources, locks, shutdown or timeout, system, corruption.
SQLSTATE_CLASSES = ("08", "25", "40", "53", "55", "57", "58", "XX")
IN_FAILED_TRANSACTION = "25P02"  # the result of an earlier error, on a connection that works
# ABORT, BUSY, LOCKED, NOMEM, READONLY, INTERRUPT, IOERR, CORRUPT, FULL, CANTOPEN, PROTOCOL and NOTADB.
SQLITE_CODES = (4, 5, 6, 7, 8, 9, 10, 11, 13, 14, 15, 26)


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__


def blames_database(error: BaseException, *, if_aborted: bool) -> bool | None:
    """Return True if the database is at fault, False if it rejected a statement, or None if the error does not say.
    `if_aborted` is the result if it says only that an earlier error has aborted the transaction."""
    result = None
    for cause in _causes(error):
        state = getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None)
        if state == IN_FAILED_TRANSACTION:
            result = if_aborted
        elif isinstance(state, str):
            return state[:2] in SQLSTATE_CLASSES
        code = getattr(cause, "sqlite_errorcode", None)
        if isinstance(code, int):
            return code & 0xFF in SQLITE_CODES
        names = {kind.__name__ for kind in type(cause).__mro__}  # the standard classes of PEP 249
        if names & {"IntegrityError", "DataError"}:
            return False
        if "OperationalError" in names and cause.__cause__ is None:  # otherwise it wraps the driver's error
            return True
    return result
