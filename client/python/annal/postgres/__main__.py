"""The command line of `python -m annal.postgres`. See docs/guides/migrating.md."""

import argparse
import os
import signal
import sys
from collections.abc import Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from .. import AnnalError, Client, connect
from ._say import Failure, say

if TYPE_CHECKING:
    import psycopg

IMPORT = """Import the events of a PostgreSQL table into annal, then compare both sides. The table is only read, and an
interrupted import resumes without duplicates. Recognizes the tables of message-db, Marten and Emmett, and tables with
conventional column names."""
EXPORT = """Mirror all events into a PostgreSQL table, so that you can query them with SQL. Creates the table if
necessary."""


def pairs(text: str) -> dict[str, str]:
    found = [part.partition("=") for part in text.split(",")]
    if not all(old and equals for old, equals, _ in found):
        raise argparse.ArgumentTypeError(f"invalid value {text!r}: expected comma-separated OLD=NEW pairs")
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
        prog="python -m annal.postgres", description="Copy events between PostgreSQL and annal."
    )
    commands = top.add_subparsers(dest="command", required=True, metavar="import|export")
    into = commands.add_parser("import", help="import a table into annal", description=IMPORT)
    out = commands.add_parser("export", help="mirror annal's events into a table", description=EXPORT)
    for one in (into, out):
        one.register("action", None, Repeatable)
        one.add_argument(
            "database", nargs="?", default="", help="postgresql://USER@HOST/DATABASE (default: the PG* variables)"
        )
        one.add_argument("--url", help="the cluster, as annal://HOST:PORT,... (default: ANNAL_URL)")
        one.add_argument("--follow", action="store_true", help="keep copying new events until Ctrl-C")
    add = into.add_argument
    add("--dry-run", action="store_true", help="validate the table and show the plan without storing anything")
    add("--table", metavar="SCHEMA.NAME", help="the event table (default: detected by its name)")
    add("--map", type=pairs, default={}, metavar="COLUMN=FIELD,...", help="map columns to event fields")
    add("--keep", type=names, default=[], metavar="COLUMN,...", help="copy these columns into the metadata")
    add("--where", default="true", metavar="CONDITION", help="import only the rows that match this SQL condition")
    add("--category", help="the category for streams that have none in the table")
    add("--rename-type", type=pairs, default={}, metavar="OLD=NEW,...", help="rename event types")
    add("--rename-category", type=pairs, default={}, metavar="OLD=NEW,...", help="rename stream categories")
    add("--name", help="the name of the progress checkpoint (default: DATABASE.SCHEMA.TABLE)")
    add("--shift-times", action="store_true", help="accept that events get later timestamps than the table has")
    add("--digests", metavar="FILE", help="write each stream's source and destination digests to this file")
    out.add_argument("--table", default="events", help="the table to write (default: events)")
    return top


def connect_to(url: str | None) -> Client:
    try:
        return connect(url)
    except ValueError as error:
        raise Failure(str(error)) from None


def connect_to_postgres(database: str) -> psycopg.Connection[Any]:
    import psycopg

    # Without an encoding, a SQL_ASCII database returns bytes instead of text.
    given = psycopg.conninfo.conninfo_to_dict(database).get("client_encoding") or os.environ.get("PGCLIENTENCODING")
    encoding = given if given and given not in ("SQL_ASCII", "auto") else "UTF8"
    # A prepared statement would stay in a server session that a pooler shares with other applications.
    return psycopg.connect(database, autocommit=True, prepare_threshold=None, client_encoding=encoding)


def run_import(connection: psycopg.Connection[Any], options: argparse.Namespace) -> int:
    from . import _check, _in
    from ._layout import Layout, Options
    from ._source import Source
    from ._table import Table

    columns, types, categories = options.map, options.rename_type, options.rename_category
    wanted = (options.table, columns, options.keep, options.where, options.category, types, categories, options.name)
    source = Source(connection)
    if source.value("SELECT pg_is_in_recovery()"):
        if options.follow:
            raise Failure("--follow requires the primary server, because a replica cannot see open transactions")
        say("this server is a replica, which may lag: before the cutover, run the command against the primary")
    table = Table(source, Layout(source, Options(*wanted)))
    source.locked_table = table.layout.table if table.layout.lockable else None
    with source.snapshot():
        table.survey()
        if options.dry_run:
            _in.print_plan(table)
        _in.print_changes(table)
        if options.dry_run:
            _in.print_samples(table)
            return 0
    with connect_to(options.url) as store:
        importer = _in.Importer(table, store)
        if not options.shift_times:
            importer.keep_timestamps((options.url or os.environ.get("ANNAL_URL", "")).lower().startswith("annals:"))

        def stop(_signal: int, _frame: FrameType | None) -> None:
            signal.signal(signal.SIGINT, signal.default_int_handler)  # a second Ctrl-C exits immediately
            importer.stopping = True

        signal.signal(signal.SIGINT, stop)
        if options.follow:
            importer.follow()
        else:
            importer.catch_up()
            signal.signal(signal.SIGINT, signal.default_int_handler)
            if importer.stopping:
                raise KeyboardInterrupt
        report = importer.verify(options.digests is not None)
    _check.print_report(report, table.layout)
    if options.digests is not None:
        _check.write_digests(report, options.digests)
    if options.follow and report.newer:
        raise Failure("the cutover is incomplete, because an application is still writing to the table")
    return 1 if report.problems else 0


def is_interrupt(error: BaseException | None) -> bool:
    """Ctrl-C can reach psycopg while it opens or closes a transaction, and its cleanup then raises another error."""
    return error is not None and (isinstance(error, KeyboardInterrupt) or is_interrupt(error.__context__))


def run_export(connection: psycopg.Connection[Any], options: argparse.Namespace) -> int:
    from ._out import Exporter

    with connect_to(options.url) as store:
        Exporter(connection, store, options.table).run(options.follow)
    return 0


def main(arguments: Sequence[str] | None = None) -> int:
    options = parser().parse_args(arguments)
    try:
        import psycopg
    except ImportError as error:
        say(f"psycopg is required ({error}): pip install 'psycopg[binary]'")
        return 1
    if options.database and "=" not in options.database and "://" not in options.database:
        name = options.database if options.database.isidentifier() else "DATABASE"  # it may contain a password
        say(f"the database must be given as a URL, such as postgresql:///{name} for a local server")
        return 1
    try:
        with connect_to_postgres(options.database) as connection:
            return (run_import if options.command == "import" else run_export)(connection, options)
    except (Failure, AnnalError, psycopg.Error, OSError, KeyboardInterrupt) as error:
        if not is_interrupt(error):
            say(*map(str.strip, str(error).strip().split("\n")))
            return 1
        say("interrupted: run the same command again to resume")
        return 130


if __name__ == "__main__":
    sys.exit(main())
