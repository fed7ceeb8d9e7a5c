"""Finds the event table and decides what each of its columns means."""

import hashlib
import uuid
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from psycopg import sql

from ._say import Failure
from ._source import Source

# Unless --map says otherwise, each field comes from the first of these columns that no earlier field uses.
COLUMNS: dict[str, tuple[str, ...]] = {
    "position": ("global_position", "seq_id", "position", "id"),
    "stream": ("stream_name", "stream_id", "stream", "aggregate_id"),
    "category": ("stream_type", "category", "aggregate_type"),
    "tenant": (),  # changes stream names, so it must be requested
    "type": ("event_type", "message_type", "type"),
    "data": ("event_data", "message_data", "data", "payload"),
    "data_bytes": ("bdata", "data_bytes"),  # replaces the data where it is not NULL
    "metadata": ("metadata", "message_metadata", "headers"),
    "metadata_bytes": ("metadata_bytes",),
    "id": ("event_id", "message_id", "id"),
    "version": ("version", "stream_position", "position", "stream_version", "aggregate_version"),
    "created": ("created_at", "created", "timestamp", "time", "occurred_at"),
    "tags": ("tags",),
}
REQUIRED = ("position", "stream", "type")
INTEGERS = ("smallint", "integer", "bigint")
PAYLOADS = ("data", "data_bytes", "metadata", "metadata_bytes")
TABLES = ("message_store.messages", "messages", "mt_events", "emt_messages", "events")
TENANTS = ("tenant_id", "tenant", "partition")
UUID_CATEGORY = "Stream"  # without one, each UUID would be a category of its own
TAG_TABLE_PREFIX = "mt_event_tag_"

# Columns of Marten and Emmett that go into the metadata unless they have this default value.
ALWAYS_KEPT = {
    "correlation_id": None,
    "causation_id": None,
    "user_name": None,
    "tenant_id": "*DEFAULT*",
    "partition": "emt:default",
    "message_kind": "E",
}
# Marten and Emmett hide rows with one of these flags from their readers.
HIDING_FLAGS = ("is_archived", "is_skipped")


class Options(NamedTuple):
    table: str | None = None
    columns: Mapping[str, str] = frozendict()
    """Maps a column to a field, or to "" to ignore it."""
    keep: Sequence[str] = ()
    where: str = "true"
    category: str | None = None
    types: Mapping[str, str] = frozendict()
    categories: Mapping[str, str] = frozendict()
    name: str | None = None


def _find_table(source: Source, wanted: str | None) -> tuple[str, str, str]:
    """Returns the table's qualified name, its schema and its own name."""
    found = source.query(
        "SELECT format('%%I.%%I', nspname, relname), nspname::text, relname::text"
        " FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid IN ("
        " SELECT to_regclass(name) FROM unnest(%s::text[]) name WHERE %s OR name NOT LIKE '%%.%%'"
        " OR has_schema_privilege(to_regnamespace(split_part(name, '.', 1)), 'USAGE')) ORDER BY 1",
        [[wanted] if wanted else list(TABLES), bool(wanted)],
    )
    if len(found) == 1:
        return found[0]
    several = f"found several event tables ({', '.join(row[0] for row in found)})"
    none = f"found no table named {wanted or ', '.join(TABLES)}"
    raise Failure(f"{several if found else none}; select a table with --table SCHEMA.NAME")


def _column_types(source: Source, table: str) -> dict[str, str]:
    return dict(
        source.query(
            "SELECT attname::text, format_type(atttypid, NULL) FROM pg_attribute"
            " WHERE attrelid = to_regclass(%s) AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
            [table],
        )
    )


def _base_type(source: Source, table: str, column: str) -> str:
    """Returns the name of a column's type, looking through domains. An array has its element's name after "_"."""
    chain = source.query(
        "WITH RECURSIVE chain (id, depth) AS (SELECT atttypid, 0 FROM pg_attribute WHERE attrelid = to_regclass(%s)"
        " AND attname = %s UNION SELECT CASE WHEN typtype = 'd' THEN typbasetype WHEN typcategory = 'A' THEN typelem"
        " END, depth + 1 FROM pg_type JOIN chain ON oid = id)"
        " SELECT typname::text FROM pg_type JOIN chain ON oid = id WHERE typtype <> 'd' ORDER BY depth",
        [table, column],
    )
    return "_" * (len(chain) > 1) + str(chain[-1][0])


def _fits(field: str, column: str, types: Mapping[str, str]) -> bool:
    if field == "tags":
        return types[column].endswith("[]")
    if field.endswith("_bytes"):
        return types[column] == "bytea"
    if field == "position" and column == "position":  # some stores use this name for the version
        return any(name in types for name in COLUMNS["version"] if name != column)
    return field != "position" or column != "id" or types[column] in INTEGERS


def _choose_columns(table: str, types: Mapping[str, str], wanted: Mapping[str, str]) -> dict[str, str]:
    """Returns the column of each field."""
    chosen: dict[str, str] = {}
    for column, field in wanted.items():
        if field and field not in COLUMNS:
            raise Failure(f"--map: {field} is not an event field; the fields are {', '.join(COLUMNS)}")
        if field and chosen.setdefault(field, column) != column:
            raise Failure(f"--map: both {chosen[field]} and {column} are mapped to {field}")
    for field, names in COLUMNS.items():
        free = [name for name in names if name in types and name not in wanted and name not in chosen.values()]
        free = [name for name in free if _fits(field, name, types)]
        if free:
            chosen.setdefault(field, free[0])
    for field in REQUIRED:
        if field not in chosen:
            raise Failure(
                f"cannot determine which column of {table} contains the {field}; use --map COLUMN={field} with one of"
                f" {', '.join(types)}"
            )
    if types[chosen["position"]] not in (*INTEGERS, "numeric"):
        raise Failure(
            f"column {chosen['position']} is not an integer; select another column with --map COLUMN=position"
        )
    return chosen


class Layout:
    """Describes the table. It reads the catalog, but no rows."""

    def __init__(self, source: Source, options: Options) -> None:
        self.options = options
        self.table, schema, name = _find_table(source, options.table)
        self.name = options.name or f"{source.database}.{self.table}"
        """Identifies the import in its checkpoint and in derived event IDs."""
        self.types = _column_types(source, self.table)
        for column in (*options.columns, *options.keep):
            if column not in self.types:
                raise Failure(f"{self.table} has no column {column}; its columns are {', '.join(self.types)}")
        self.columns = _choose_columns(self.table, self.types, options.columns)
        self.marten = name == "mt_events" or "mt_dotnet_type" in self.types
        unmapped = [column for column in self.types if column not in options.columns]
        special = unmapped if self.marten or name.startswith("emt_") else []

        self.tenant = self.columns.get("tenant") or next((column for column in TENANTS if column in unmapped), None)
        """The column that separates tenants, whether or not it is part of the stream names."""
        self.kept = {column: default for column, default in ALWAYS_KEPT.items() if column in special}
        """The columns that go into the metadata, each with the value that is omitted."""
        self.kept.update(dict.fromkeys(options.keep))
        self.flags = [column for column in HIDING_FLAGS if column in special and column not in options.keep]
        is_uuid = self.types[self.columns["stream"]] == "uuid"
        self.default_category = options.category or (UUID_CATEGORY if is_uuid else None)

        self.streams_table: sql.Identifier | None = None
        """Marten's table of streams, which has their categories."""
        self.tag_tables: dict[str, sql.Identifier] = {}
        """Marten's tag tables, by tag name."""
        self.has_tenant: set[str] = set()
        """Those of Marten's tables that must be joined by tenant too, as they are named in `tag_tables` or as ""."""
        if self.marten:
            self._find_marten_tables(source, schema)
        self._reject_unmapped_payload()
        self.payload_types = {
            field: _base_type(source, self.table, self.columns[field]) for field in PAYLOADS if field in self.columns
        }
        self._reject_unusable_types(source)
        self.readable: list[str] = source.value(
            "SELECT ARRAY(SELECT name FROM unnest(%s::text[]) name WHERE has_column_privilege(%s, name, 'SELECT'))",
            [list(self.types), self.table],
        )
        """The columns that this role may read."""
        self.lockable: bool = source.value(
            "SELECT relkind IN ('r', 'p') AND has_table_privilege(oid, 'SELECT') FROM pg_class"
            " WHERE oid = %s::regclass",
            [self.table],
        )

    def _reject_unmapped_payload(self) -> None:
        if "data" in self.columns or "data_bytes" in self.columns:
            return
        for column in self.unused_columns():
            if self.types[column] in ("json", "jsonb", "bytea", "oid") and column not in self.options.columns:
                raise Failure(
                    f"found no data column in {self.table}; use --map {column}=data to import column {column} as the"
                    f" event data, or ignore it with --map {column}="
                )

    def _reject_unusable_types(self, source: Source) -> None:
        """Raise Failure with a view that converts every column that cannot be imported as it is."""
        conversions, problems = {}, []
        for field, kind in self.payload_types.items():
            column = self.columns[field]
            # The text of an oid only refers to a large object. For every other type, the text is the value.
            if kind in ("oid", "_oid"):
                conversions[column] = "lo_get({})" if kind == "oid" else "ARRAY(SELECT lo_get(unnest({})))"
                problems.append(f"column {column} has the type {self.types[column]}, which cannot be the {field}")
        created = self.columns.get("created")
        if created and "timestamp" not in self.types[created]:
            problems.append(f"column {created} is not a timestamp; ignore it with --map {created}=")
            if self.types[created] in ("text", "character varying", "date"):
                conversions[created] = "{}::timestamptz"
        if conversions:
            quoted = dict(source.query("SELECT name, quote_ident(name) FROM unnest(%s::text[]) name", [[*self.types]]))
            columns = ", ".join(
                f"{conversions[column].format(name)} AS {name}" if column in conversions else name
                for column, name in quoted.items()
            )
            problems.append("to convert the values, create this view, and import it with --table annal_import:")
            problems.append(f"CREATE VIEW annal_import AS SELECT {columns} FROM {self.table};")
        if problems:
            raise Failure("\n  ".join(problems))

    def _find_marten_tables(self, source: Source, schema: str) -> None:
        for name, qualified in source.query(
            "SELECT relname::text, format('%%I.%%I', nspname, relname)"
            " FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace"
            " WHERE nspname = %s AND relkind IN ('r', 'p', 'v') AND NOT relispartition"
            " AND (relname = 'mt_streams' OR starts_with(relname, %s)) ORDER BY 1",
            [schema, TAG_TABLE_PREFIX],
        ):
            tag = name[len(TAG_TABLE_PREFIX) :] if name != "mt_streams" else ""
            if tag:
                self.tag_tables[tag] = sql.Identifier(schema, name)
            elif "category" not in self.columns:
                self.streams_table = sql.Identifier(schema, name)
            if "tenant_id" in self.types and "tenant_id" in _column_types(source, qualified):
                self.has_tenant.add(tag)

    def unused_columns(self) -> list[str]:
        used = {*self.columns.values(), *self.kept, *self.flags}
        return [column for column in self.types if column not in used]

    def _derived_id(self, text: str) -> bytes:
        """Equals uuid.uuid5(), which is several times slower."""
        digest = bytearray(hashlib.sha1(uuid.NAMESPACE_URL.bytes + f"{self.name}/{text}".encode()).digest()[:16])
        digest[6] = digest[6] & 0x0F | 0x50
        digest[8] = digest[8] & 0x3F | 0x80
        return bytes(digest)

    def event_id(self, text: str | None, position: int) -> bytes:
        """Returns the row's ID if it is a UUID, and otherwise an ID that is the same in every run."""
        if text is None:
            return self._derived_id(str(position))
        try:
            return uuid.UUID(text).bytes
        except ValueError:
            return self._derived_id(text)

    def spare_id(self, position: int, stream: str, version: int | None) -> bytes:
        """Returns the ID for a row whose event_id() belongs to another event already."""
        return self._derived_id(f"{position}/{version}/{stream}")
