"""The importer's view of the table: validates its rows and converts them to events."""

import contextlib
import json
import time
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from psycopg import sql

from ._layout import PAYLOADS, Layout
from ._say import Failure, counted, say
from ._source import Source

FIRST, LAST = -(2**63), 2**63 - 1  # bounds that include every position
GAP_SECONDS = 3.0  # how long to wait for a row whose position was already taken from the sequence
AHEAD_SECONDS = 60  # how far the source's clock can be ahead
# A table or the tables behind a view, with their partitions.
BASE_TABLES = """
WITH RECURSIVE used (id) AS (SELECT %s::regclass::oid UNION
  SELECT refobjid FROM used, pg_class AS c, pg_rewrite AS r, pg_depend
  WHERE c.oid = id AND relkind = 'v' AND ev_class = id AND objid = r.oid
  AND classid = 'pg_rewrite'::regclass AND refclassid = 'pg_class'::regclass)
SELECT id FROM used UNION SELECT relid::oid FROM used, pg_partition_tree(id)"""
MICROSECONDS = "CASE WHEN isfinite({0}) THEN (extract(epoch FROM {0}) * 1000000)::bigint END"


class Row(NamedTuple):
    position: int
    turn: int
    """The highest position of this row and the earlier versions of its stream. Rows are imported in this order."""
    origin: tuple[str | None, str | None, str]
    """The tenant, category and stream in the table."""
    stream: str
    version: int | None
    """As in the table."""
    created: int
    """Nanoseconds since the Unix epoch, or 0 if the table has no timestamps."""
    type: str
    id: str | None
    data: bytes
    metadata: bytes
    tags: list[str]

    @property
    def order(self) -> int:
        """Sorts the rows of one stream."""
        return self.position if self.version is None else self.version


def _bytes(value: str | bytes | None) -> bytes:
    return value.encode() if isinstance(value, str) else value or b""


class Shifted(NamedTuple):
    timed: int
    """All events with a time."""
    older: int
    """New events that are older than the log's last record."""
    late: int
    """All events that are older than an earlier row."""
    new_late: int
    lost: int
    """New late events whose metadata cannot take their time."""


def _is_object(metadata: bytes) -> bool:
    try:
        return isinstance(json.loads(metadata), dict)
    except ValueError:
        return False


def add_members(metadata: bytes, members: dict[str, str]) -> bytes:
    """Add members, given as JSON text, without reformatting the metadata. Raises ValueError with the reason."""
    if metadata and not _is_object(metadata):
        raise ValueError("the row's metadata is not a JSON object")
    existing = json.loads(metadata) if metadata else {}
    parts = []
    for name, value in members.items():
        if name not in existing:
            parts.append(f"{json.dumps(name, ensure_ascii=False)}:{value}".encode())
        elif existing[name] != json.loads(value):
            raise ValueError(f"the row's metadata already contains a different value for {name}")
    return b"{" + b",".join([*parts, metadata.lstrip()[1:].lstrip()]) if existing else b"{" + b",".join(parts) + b"}"


class Table:
    """Ranges of positions exclude `after` and include `to`."""

    def __init__(self, source: Source, layout: Layout) -> None:
        self.source = source
        self.layout = layout
        self.from_zero = False
        """The table's versions start at 0. Set by survey(), like the next two."""
        self.renumbered: set[str] = set()
        """Streams whose versions have gaps."""
        self.repeated_ids: set[bytes] = set()
        self._order = "version" if "version" in layout.columns else "position"
        # The fields that may hold the numbers of large objects, and have had no warning yet.
        self._text_payloads = [field for field, kind in layout.payload_types.items() if kind in ("text", "varchar")]
        if not source.value("SELECT has_table_privilege('pg_largeobject_metadata', 'SELECT')"):
            self._text_payloads = []

    # ---- the query ----

    def _column(self, field: str, cast: str) -> sql.Composable:
        column = self.layout.columns.get(field)
        value = sql.Identifier("t", column) if column else sql.SQL("NULL")
        return value + sql.SQL(f"::{cast}")

    def _payload(self, field: str) -> sql.Composable:
        return self._column(field, "bytea" if self.layout.payload_types.get(field) == "bytea" else "text")

    def _category(self) -> sql.Composable:
        layout = self.layout
        found = self._column("category", "text")
        if layout.streams_table:
            found = sql.SQL("(SELECT min(s.type) FROM {} s WHERE s.id = t.stream_id{})").format(
                layout.streams_table, sql.SQL(" AND s.tenant_id = t.tenant_id" if "" in layout.has_tenant else "")
            )
        return sql.SQL("coalesce(nullif({}, ''), {})").format(found, layout.default_category)

    def _hidden(self) -> sql.Composable:
        """Why the source store does not show a row to its readers, or NULL."""
        layout = self.layout
        reason: sql.Composable = sql.SQL("CASE WHEN false THEN ''")
        if layout.marten:
            # With UUIDs as keys, the tombstone stream has a random ID.
            own = "t.stream_id::text = 'mt_tombstone'"
            if layout.types.get("stream_id") == "uuid":
                dotnet_type = "t.mt_dotnet_type" if "mt_dotnet_type" in layout.types else "NULL"
                own = f"coalesce({dotnet_type} ~ '^(Marten|JasperFx)[.]', true)"
            reason += sql.SQL(f" WHEN t.type = 'tombstone' AND {own} THEN 'tombstone'")
        for flag in layout.flags:
            reason += sql.SQL(" WHEN {} THEN {}").format(sql.Identifier("t", flag), flag)
        return reason + sql.SQL(" END")

    def _tags(self, after: int, to: int) -> tuple[sql.Composable, sql.Composable]:
        """Returns the expression for the tags, and the joins that it needs."""
        layout = self.layout
        tags = self._column("tags", "text[]")
        if layout.types.get(layout.columns.get("tags", ""), "").startswith("json"):
            tags = sql.SQL("ARRAY(SELECT jsonb_array_elements_text(nullif({}, 'null')))").format(
                self._column("tags", "jsonb")
            )
        joins: sql.Composable = sql.SQL("")
        for number, (name, table) in enumerate(layout.tag_tables.items()):
            # A tag table has no index that starts with seq_id, so a subquery per row would take quadratic time.
            keys = ["seq_id", "tenant_id"] if name in layout.has_tenant else ["seq_id"]
            joins += sql.SQL(
                " LEFT JOIN (SELECT {keys}, array_agg({prefix} || value::text ORDER BY value) FROM {table}"
                " WHERE seq_id > {after} AND seq_id <= {to} GROUP BY {keys}) {alias} ({renamed}, tag_list) ON {match}"
            ).format(
                keys=sql.SQL(", ".join(keys)),
                renamed=sql.SQL(", ".join(f"tag_{key}" for key in keys)),
                match=sql.SQL(" AND ".join(f"g{number}.tag_{key} = t.{key}" for key in keys)),
                alias=sql.SQL(f"g{number}"),
                prefix=f"{name}:",
                table=table,
                after=after,
                to=to,
            )
            tags += sql.SQL(f" || g{number}.tag_list")
        return tags, joins

    def _selected(self, after: int, to: int) -> sql.Composed:
        """The rows that match --where, with the table's own columns."""
        names = dict.fromkeys([*self.layout.readable, *self.layout.columns.values(), *self.layout.kept])
        return sql.SQL(
            "(SELECT {columns} FROM {table} t WHERE ({where}) AND {position} > {after} AND {position} <= {to})"
        ).format(
            columns=sql.SQL(", ").join(map(sql.Identifier, names)),
            table=sql.SQL(self.layout.table),
            where=sql.SQL(self.layout.options.where),
            position=sql.Identifier("t", self.layout.columns["position"]),
            after=after,
            to=to,
        )

    def _events(self, query: str, after: int = FIRST, to: int = LAST) -> sql.Composed:
        """Prefix a query that reads from `annal_events`, which has one column per field."""
        layout = self.layout
        tags, joins = self._tags(after, to)
        created = sql.Identifier("t", layout.columns.get("created", "-"))
        kept = [
            sql.SQL("CASE WHEN {0}::text IS DISTINCT FROM {1} THEN to_jsonb({0})::text END").format(
                sql.Identifier("t", column), default
            )
            for column, default in layout.kept.items()
        ]
        fields: dict[str, sql.Composable] = {
            **{name: self._column(name, "bigint") for name in ("position", "version")},
            **{name: self._column(name, "text") for name in ("stream", "type", "id")},
            **{name: self._payload(name) for name in PAYLOADS},
            "tenant": (sql.Identifier("t", layout.tenant) if layout.tenant else sql.SQL("NULL")) + sql.SQL("::text"),
            "category": self._category(),
            "created": sql.SQL(MICROSECONDS).format(created) if "created" in layout.columns else sql.SQL("0::bigint"),
            "tags": tags,
            "kept": sql.SQL("ARRAY[{}]::text[]").format(sql.SQL(", ").join(kept)),
        }
        columns = sql.SQL(", ").join(value + sql.SQL(f' AS "{name}"') for name, value in fields.items())
        return sql.SQL("WITH annal_events AS (SELECT {} FROM {} t{} WHERE {} IS NULL) {}").format(
            columns, self._selected(after, to), joins, self._hidden(), sql.SQL(query)
        )

    def count(self, after: int, to: int) -> int:
        """Includes hidden rows, so that archiving a stream does not change the result."""
        return int(self.source.value(sql.SQL("SELECT count(*) FROM {} t").format(self._selected(after, to))))

    def count_hidden(self) -> dict[str, int]:
        query = sql.SQL("SELECT {0}, count(*) FROM {1} t WHERE {0} IS NOT NULL GROUP BY 1")
        return dict(self.source.query(query.format(self._hidden(), self._selected(FIRST, LAST))))

    def summary(self) -> tuple[Any, ...]:
        """Returns the numbers of events, streams and backward timestamps, and the earliest and latest timestamp."""
        return self.source.query(
            self._events(
                "SELECT count(*), count(DISTINCT (tenant, category, stream)), count(*) FILTER (WHERE created < latest),"
                " min(created), max(created) FROM (SELECT tenant, category, stream, created,"
                " max(created) OVER (ORDER BY position) AS latest FROM annal_events) e"
            )
        )[0]

    def count_shifted(self, after: int, latest: int, tolerance: int) -> Shifted:
        """Count the events whose time would move, given the log's `latest` time. Times are in microseconds."""
        # Empty metadata, null or an object, as text or as bytea's hexadecimal form.
        can_save = r"coalesce(metadata_bytes::text, metadata::text, '') ~ '^([{]|null$|$|\\x(7b|6e756c6c$|$))'"
        late = f"created < latest - {tolerance}"
        counts = self.source.query(
            self._events(
                f"SELECT count(*), count(*) FILTER (WHERE position > {after} AND created < {latest - tolerance}),"
                f" count(*) FILTER (WHERE {late}), count(*) FILTER (WHERE position > {after} AND {late}),"
                f" count(*) FILTER (WHERE position > {after} AND {late} AND NOT can_save)"
                f" FROM (SELECT position, created, {can_save} AS can_save,"
                " max(created) OVER (ORDER BY position) AS latest FROM annal_events) e WHERE created <> 0"
            )
        )[0]
        return Shifted(*counts)

    def types(self) -> set[str]:
        return {name for (name,) in self.source.query(self._events("SELECT DISTINCT type FROM annal_events"))}

    def categories(self) -> set[str]:
        query = "SELECT DISTINCT split_part(coalesce(category, stream), '-', 1) FROM annal_events"
        return {name for (name,) in self.source.query(self._events(query))}

    # ---- validation ----

    def reject_invalid(self, after: int = FIRST, to: int = LAST) -> None:
        """Raise Failure if the range has rows that cannot become events."""
        columns = self.layout.columns
        size = " + ".join(
            f"coalesce(octet_length({name}_bytes), octet_length({name}), 0)" for name in ("data", "metadata")
        )
        problems = {
            "no stream": "stream IS NULL OR stream = ''",
            "no type": "type IS NULL OR type = ''",
            "a type longer than 255 bytes": "octet_length(type) > 255",
            "more than 4 MiB of data and metadata": f"{size} > 4194304",
            "more than 32 tags": "cardinality(tags) > 32",
            "a tag that is empty or longer than 255 bytes": "cardinality(tags) > 0 AND EXISTS"
            " (SELECT FROM unnest(tags) tag WHERE coalesce(octet_length(tag), 0) NOT BETWEEN 1 AND 255)",
            "the type annal.TimerSet, but not exactly one annal.due: tag": "type = 'annal.TimerSet' AND"
            " (SELECT count(*) FROM unnest(tags) tag WHERE starts_with(tag, 'annal.due:')) <> 1",
        }
        if "version" in columns:
            ignore = f"(--map {columns['version']}= ignores the column)"
            problems[f"a missing or negative version {ignore}"] = "version IS NULL OR version < 0"
        if "created" in columns:
            ignore = f"(--map {columns['created']}= ignores the column)"
            future = f"extract(epoch FROM now()) + {AHEAD_SECONDS}"
            problems[f"no timestamp or an infinite one {ignore}"] = "created IS NULL"
            problems[f"a timestamp before March 1970 {ignore}"] = "created <> 0 AND created < 5097600000000"
            problems[f"a timestamp in the future {ignore}"] = f"created > (({future}) * 1000000)::bigint"
        counts = ", ".join(
            f"count(*) FILTER (WHERE {one}), min(position) FILTER (WHERE {one})" for one in problems.values()
        )
        found = self.source.query(self._events(f"SELECT {counts} FROM annal_events", after, to))[0]
        lines = [
            f"found {counted(count, 'row')} with {problem}; the first has {columns['position']} {first}"
            for problem, count, first in zip(problems, found[::2], found[1::2])
            if count
        ]
        if lines:
            raise Failure("\n  ".join([*lines, "correct these rows, or exclude them with --where CONDITION"]))
        self._warn_of_large_objects(after, to)

    def _warn_of_large_objects(self, after: int, to: int) -> None:
        """Hibernate stores the number of a large object in a text column. A number can also be the real payload."""
        for field in list(self._text_payloads):
            number = f"CASE WHEN {field} ~ '^[0-9]{{1,10}}$' THEN {field}::bigint END"
            query = (
                "SELECT position FROM annal_events WHERE EXISTS (SELECT FROM pg_largeobject_metadata)"
                f" AND {number} IN (SELECT oid::bigint FROM pg_largeobject_metadata) LIMIT 1"
            )
            for (position,) in self.source.query(self._events(query, after, to)):
                self._text_payloads.remove(field)
                column = self.layout.columns[field]
                say(
                    f"warning: column {column} has the number of a large object, for example at"
                    f" {self.layout.columns['position']} {position}, and only that number is imported",
                    f"to copy the contents, import a view with lo_get({column}::oid) into a store without these events",
                )

    def _reject_unpositioned(self) -> None:
        layout = self.layout
        column = layout.columns["position"]
        query = sql.SQL("SELECT count(*) FROM {} t WHERE ({}) AND {} IS NULL")
        count = self.source.value(
            query.format(sql.SQL(layout.table), sql.SQL(layout.options.where), sql.Identifier("t", column))
        )
        if count:
            raise Failure(
                f"column {column} is NULL in {counted(count, 'row')}; exclude those rows with --where CONDITION"
            )

    def _merge_failure(self, name: str, one: Sequence[Any], other: Sequence[Any]) -> Failure:
        column = self.layout.tenant
        if one[0] != other[0] and "tenant" not in self.layout.columns:
            return Failure(
                f"the tenants {one[0]} and {other[0]} both have a stream {name}: add the tenant to the stream names"
                f" with --map {column}=tenant, or select one tenant with --where. If {column} does not separate"
                f" tenants, use --map {column}="
            )
        first, second = ("/".join(part for part in origin if part) for origin in (one, other))
        return Failure(f"the streams {first} and {second} would both be named {name}: use other names or --where")

    def _repeat_failure(self, name: str) -> Failure:
        column = self.layout.columns[self._order]
        other = f"order by position with --map {column}=" if self._order == "version" else "use --map COLUMN=version"
        return Failure(
            f"stream {name} has several rows with the same {column}, so their order is unknown. If another column"
            f" separates these streams, use --map COLUMN=tenant or --map COLUMN=category; otherwise {other}"
        )

    def survey(self) -> None:
        """Validate the whole table, and find out how its versions and IDs must be adjusted."""
        self._reject_unpositioned()
        self.reject_invalid()
        origins: dict[str, tuple[Any, ...]] = {}
        self.from_zero, self.renumbered = False, set()
        query = (
            f"SELECT tenant, category, stream, count(*), count(DISTINCT {self._order}), min(version), max(version)"
            " FROM annal_events GROUP BY 1, 2, 3"
        )
        with self.source.scan(self._events(query)) as streams:
            for tenant, category, stream, rows, distinct, lowest, highest in streams:
                name, origin = self._stream_name(tenant, category, stream), (tenant, category, stream)
                if name.startswith("$") or len(name.encode()) > 1024 or min(name) < " " or "\x7f" in name:
                    raise Failure(
                        f"{name[:80]!r} is not a valid stream name: expected at most 1,024 bytes, with no control"
                        " characters and no leading '$'; use --category, --rename-category or --where"
                    )
                if origins.setdefault(name, origin) != origin:
                    raise self._merge_failure(name, origins[name], origin)
                if distinct != rows:
                    raise self._repeat_failure(name)
                self.from_zero |= lowest == 0
                if lowest is not None and highest - lowest + 1 != rows:
                    self.renumbered.add(name)
        query = (
            "SELECT min(id), min(position) FROM annal_events"
            " GROUP BY coalesce(lower(translate(id, '-{}', '')), position::text) HAVING count(*) > 1"
        )
        self.repeated_ids = {self.layout.event_id(*row) for row in self.source.query(self._events(query))}

    # ---- concurrent writers ----

    def settled(self, after: int, final: bool) -> int:
        """Returns a position up to which no more rows are expected, or `after` if there are no new rows.

        A position is taken from its sequence before its row becomes visible, sometimes before the transaction starts.
        Waiting keeps most such rows in order; the importer finds the rest later. With `final`, transactions that are
        in progress finish first. Must not be called inside a snapshot."""
        if final:
            self._wait_for_writers()
        query = sql.SQL("SELECT max({0}), min({0}), count(*) FROM {1} WHERE {0} > {2} AND {0} <= {3}")
        names = sql.Identifier(self.layout.columns["position"]), sql.SQL(self.layout.table)
        highest, lowest, count = self.source.query(query.format(*names, after, LAST))[0]
        if highest is None:
            return after
        expected = highest - (after if after != FIRST else min(lowest - 1, 0))
        deadline = time.monotonic() + GAP_SECONDS
        while count < expected and time.monotonic() < deadline:
            started = time.monotonic()
            count = self.source.query(query.format(*names, after, highest))[0][2]
            time.sleep(0.1 + time.monotonic() - started)
        self._wait_for_writers()
        return int(highest)

    def _wait_for_writers(self) -> None:
        query = (
            "SELECT virtualtransaction, pid FROM pg_locks WHERE locktype = 'relation' AND granted"
            f" AND relation IN ({BASE_TABLES})"
            " AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
            " AND mode IN ('RowExclusiveLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')"
        )
        tables = [self.layout.table]
        writers = set(self.source.query(query, tables))
        started, reported = time.monotonic(), False
        while writers:
            if not reported and time.monotonic() - started > GAP_SECONDS:
                reported = True
                pids = ", ".join(str(pid) for _, pid in writers)
                say(f"waiting for open transactions that write to {self.layout.table} (process IDs: {pids})")
            time.sleep(0.5 if reported else 0.02)
            writers &= set(self.source.query(query, tables))

    # ---- rows ----

    def _stream_name(self, tenant: str | None, category: str | None, stream: str) -> str:
        if category is not None and stream != category and not stream.startswith(f"{category}-"):
            stream = f"{category}-{stream}"
        category, dash, rest = stream.partition("-")
        if "tenant" in self.layout.columns and tenant is not None:
            dash = f"-{tenant}:" if dash else f"-{tenant}"
        return self.layout.options.categories.get(category, category) + dash + rest

    def _row(self, raw: tuple[Any, ...]) -> Row:
        position, turn, tenant, category, stream, version, created, type, id, tags, kept, *payloads = raw
        data = _bytes(payloads[0] if payloads[1] is None else payloads[1])
        metadata = _bytes(payloads[2] if payloads[3] is None else payloads[3])
        if metadata == b"null":  # annal can save the original timestamp only in empty metadata or in an object
            metadata = b""
        if any(kept):
            members = {column: value for column, value in zip(self.layout.kept, kept) if value is not None}
            try:
                metadata = add_members(metadata, members)
            except ValueError as error:
                raise Failure(
                    f"cannot keep {', '.join(members)} in the metadata of the row with"
                    f" {self.layout.columns['position']} {position}: {error}; remove the column from --keep, or ignore"
                    " it with --map COLUMN="
                ) from None
        name = self._stream_name(tenant, category, stream)
        type = self.layout.options.types.get(type, type)
        origin = (tenant, category, stream)
        return Row(position, turn, origin, name, version, created * 1000, type, id, data, metadata, tags or [])

    @contextlib.contextmanager
    def rows(self, after: int, to: int) -> Iterator[Iterator[Row]]:
        """Iterate in the order of positions, except that no row comes before an earlier version of its stream.

        A row whose turn is beyond `to` must wait for an earlier version that is outside the range."""
        turn = "max(position) OVER (PARTITION BY tenant, category, stream ORDER BY version)"
        disorder = f"SELECT EXISTS (SELECT FROM (SELECT position < {turn} AS early FROM annal_events) e WHERE early)"
        if self._order != "version" or not self.source.value(self._events(disorder, after)):
            turn = "position"  # an index can then replace two sorts of all payloads
        query = (
            "SELECT position, turn, tenant, category, stream, version, created, type, id, tags, kept, data, data_bytes,"
            f" metadata, metadata_bytes FROM (SELECT *, {turn} AS turn"
            f" FROM annal_events) e WHERE position <= {to} ORDER BY turn, version, tenant, category, stream"
        )
        with self.source.scan(self._events(query, after)) as found:
            yield map(self._row, found)
