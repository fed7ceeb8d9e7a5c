"""python -m annal.postgres import|export: docs/guides/migrating.md."""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from .. import AnnalError, Client, connect
from ._say import Failure, say

if TYPE_CHECKING:
    import psycopg

IMPORT = """Moves the events of a table into annal, each once, however often it is begun. Knows the tables of
message-db, Marten and Emmett, and those with the usual columns."""
EXPORT = """Keeps a table of all events in PostgreSQL up to date, to be queried in SQL. Makes the table."""


def pairs(text: str) -> dict[str, str]:
    """OLD=NEW,…"""
    found = [part.partition("=") for part in text.split(",")]
    if not all(old and equals for old, equals, _ in found):
        raise argparse.ArgumentTypeError(f"{text!r} is not OLD=NEW,…")
    return {old: new for old, _, new in found}


def names(text: str) -> list[str]:
    return text.split(",")


class Repeatable(argparse.Action):
    """Stores an option without ever dropping a value: lists and mappings add up, and other repetitions must agree."""

    def __call__(
        self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, value: Any, option: str | None = None
    ) -> None:
        before = getattr(namespace, self.dest)
        seen = vars(namespace).setdefault("_seen", set())
        if self.dest not in seen:
            seen.add(self.dest)
        elif isinstance(value, list):
            value = before + value
        elif isinstance(value, dict) and all(before.get(name, new) == new for name, new in value.items()):
            value = before | value
        elif value != before:
            parser.error(f"{option} is given twice with conflicting values")
        setattr(namespace, self.dest, value)


def parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(
        prog="python -m annal.postgres", description="Events from PostgreSQL to annal, and back."
    )
    commands = top.add_subparsers(dest="command", required=True, metavar="import|export")
    into = commands.add_parser("import", help="from a table into annal", description=IMPORT)
    out = commands.add_parser("export", help="from annal into a table", description=EXPORT)
    for one in (into, out):
        one.register("action", None, Repeatable)
        one.add_argument(
            "database", nargs="?", default="", help="postgresql://USER@HOST/DATABASE; else PGHOST, PGDATABASE …"
        )
        one.add_argument("--url", help="of annal: annal://HOST:PORT,…; else ANNAL_URL")
        one.add_argument("--follow", action="store_true", help="go on with new events, until Ctrl-C")
    into.add_argument("--dry-run", action="store_true", help="say what would be moved, and what changes; store nothing")
    into.add_argument("--table", help="SCHEMA.NAME, when it is not found")
    into.add_argument("--map", type=pairs, default={}, metavar="COLUMN=FIELD,…", help="columns that have other names")
    into.add_argument("--keep", type=names, default=[], metavar="COLUMN,…", help="columns that go into the metadata")
    into.add_argument("--where", default="true", metavar="CONDITION", help="only these rows, in SQL")
    into.add_argument("--category", help="of streams that have none in the table")
    into.add_argument("--rename-type", type=pairs, default={}, metavar="OLD=NEW,…", help="types of events")
    into.add_argument("--rename-category", type=pairs, default={}, metavar="OLD=NEW,…", help="what streams begin with")
    into.add_argument("--name", help="under which annal keeps how far it is; else that of database and table")
    into.add_argument("--digests", metavar="FILE", help="write the digests of each stream on both sides")
    out.add_argument("--table", default="events", help="default: events")
    return top


def connect_to(url: str | None) -> Client:
    try:
        return connect(url)
    except ValueError as error:
        raise Failure(str(error)) from None


def run_import(connection: psycopg.Connection[Any], options: argparse.Namespace) -> int:
    from . import _in
    from ._table import Options, Table

    columns, types, categories = options.map, options.rename_type, options.rename_category
    wanted = (options.table, columns, options.keep, options.where, options.category, types, categories, options.name)
    table = Table(connection, Options(*wanted))
    if options.follow and connection.execute("SELECT pg_is_in_recovery()").fetchone() == (True,):
        raise Failure("this is a replica, which does not know who is writing: --follow wants the primary")
    if options.dry_run:
        _in.tell_plan(table)
        for line in _in.samples(table):
            print(line)
        table.refuse_bad()
        return 0
    table.refuse_bad()
    _in.tell_changes(table)
    with connect_to(options.url) as store:
        mover = _in.Mover(table, store)

        def stop(_signal: int, _frame: FrameType | None) -> None:
            signal.signal(signal.SIGINT, signal.default_int_handler)  # the next one ends it at once
            mover.stopping = True

        signal.signal(signal.SIGINT, stop)
        if options.follow:
            mover.follow()
        else:
            mover.move()
            if mover.stopping:
                raise KeyboardInterrupt
        return 0 if _in.tell_compared(_in.compare(mover), options.digests) else 1


def run_export(connection: psycopg.Connection[Any], options: argparse.Namespace) -> int:
    from ._out import Writer

    with connect_to(options.url) as store:
        writer = Writer(connection, store, options.table)
        writer.run(options.follow)
        say(f"{options.table} has all events up to position {writer.position}")
    return 0


def main(arguments: Sequence[str] | None = None) -> int:
    options = parser().parse_args(arguments)
    try:
        import psycopg
    except ImportError as error:
        say(f"psycopg is wanted: pip install 'psycopg[binary]' ({error})")
        return 1
    if options.database and "=" not in options.database and "://" not in options.database:
        say(
            f"'{options.database}' is no address of a database: postgresql:///{options.database} is one on this machine"
        )
        return 1
    try:
        with psycopg.connect(options.database, autocommit=True, application_name="annal") as connection:
            return (run_import if options.command == "import" else run_export)(connection, options)
    except (Failure, AnnalError, psycopg.Error) as error:
        say(str(error).strip())
        return 1
    except KeyboardInterrupt:
        say("interrupted: the same command goes on from here")
        return 130


if __name__ == "__main__":
    sys.exit(main())
