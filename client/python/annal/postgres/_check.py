"""Compares the table with annal, independently of the importer.

The importer lets PostgreSQL filter, join and convert the rows, and reads them in log order. This module reads the raw
columns stream by stream, interprets them in Python, and looks each row up in annal. It shares only the column mapping
and the derivation of IDs with the importer, and trusts neither its checkpoint nor its counts."""

import functools
import hashlib
import itertools
import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, NamedTuple

from psycopg import sql

from .. import _errors as errors
from .._client_blocking import Client
from ._layout import Layout
from ._say import Failure, Progress, counted, examples, say
from ._source import Source

CALL_SECONDS = 30.0
CHUNK_ROWS = 1000  # the streams of these rows are read with one query, which can have 1,024 names
STREAMS_SHOWN = 10
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

MISSING = "missing from annal"
SKIPPED = "missing from annal, which has later events of the stream"
DELETED = "deleted in annal"
ERASED = "erased in annal"
EXTRA = "only in annal"
HIDDEN = "archived in PostgreSQL but readable in annal"
MISORDERED = "out of order"
MERGED = "merged with another stream"


class Content(NamedTuple):
    """What must be equal on both sides."""

    type: str
    data: bytes
    """A hash."""
    metadata: Any
    tags: list[str]
    timestamp: int | None


class SourceRow(NamedTuple):
    origin: tuple[str | None, str | None, str]
    stream: str
    position: int
    version: int | None
    id: bytes
    hidden: bool
    content: Content
    kept: dict[str, Any]

    @property
    def order(self) -> int:
        return self.position if self.version is None else self.version


class StoredEvent(NamedTuple):
    position: int
    version: int
    content: Content
    erased: bool


class Tip(NamedTuple):
    """The last row of a stream that annal has."""

    origin: tuple[str | None, str | None, str]
    order: int
    """Its version in the table, or its position if the table has no versions."""
    version: int
    """Its version in annal."""


class Report:
    def __init__(self) -> None:
        self.events = self.streams = 0
        self.equal = 0
        self.tips: dict[str, Tip] = {}
        self.problems: dict[str, Counter[str]] = defaultdict(Counter)
        """For each stream that differs, the number of events with each kind of difference."""
        self.first_missing: int | None = None
        """The lowest position of a row that can still be appended to its stream."""
        self.newer = 0
        """Rows after the position up to which the table was compared."""
        self.renumbered: set[str] = set()
        self.unkept: set[str] = set()
        """Columns that belong in the metadata, but that a stored event lacks."""
        self.hidden = self.later_times = self.spare_ids = self.other_events = self.overtaken = 0
        self.digests: dict[str, dict[str, Any]] = {}

    def streams_with(self, problem: str) -> list[str]:
        return [stream for stream, problems in self.problems.items() if problems[problem]]


def _hash(value: str | bytes | None) -> bytes:
    return hashlib.blake2b(value.encode() if isinstance(value, str) else value or b"", digest_size=16).digest()


def _parse(text: str | bytes | None) -> Any:
    """Returns a JSON value without rounding numbers, or else the bytes. Empty metadata equals null and {}."""
    try:
        value = json.loads(text, parse_float=Decimal, parse_constant=str) if text else None
    except ValueError, RecursionError:
        return text.encode() if isinstance(text, str) else text
    return {} if value is None else value


class _Reader:
    """Reads the table's rows, sorted by stream and by the order within the stream."""

    def __init__(self, source: Source, layout: Layout) -> None:
        self.source = source
        self.layout = layout
        self.stream_types: dict[tuple[str | None, str], str | None] = {}
        self.tags: dict[tuple[str | None, int], list[str]] = defaultdict(list)
        if layout.streams_table:
            with self._side_table("", layout.streams_table, "id::text, type::text") as rows:
                self.stream_types = {(tenant, id): type for tenant, id, type in rows}
        for name, table in layout.tag_tables.items():
            with self._side_table(name, table, "seq_id::bigint, value::text") as rows:
                for tenant, position, value in rows:
                    self.tags[tenant, position].append(f"{name}:{value}")

        casts = {"position": "{}::bigint", "version": "{}::bigint", "created": "{}", "tags": "to_json({})::text"}
        self.selected: dict[str, sql.Composable] = {}
        for field, column in layout.columns.items():
            is_binary = layout.payload_types.get(field) == "bytea"
            self._select(field, column, "{}" if is_binary else casts.get(field, "{}::text"))
        if layout.tenant:
            self._select("tenant", layout.tenant, "{}::text")
        for column in ("tenant_id", "mt_dotnet_type", *layout.flags):
            if column in layout.types:
                self._select(f"raw {column}", column, "{}::text")
        for column in layout.kept:
            self._select(f"kept {column}", column, "to_json({})::text")

    def _select(self, key: str, column: str, expression: str) -> None:
        self.selected[key] = sql.SQL(expression).format(sql.Identifier("t", column))

    def _side_table(self, name: str, table: sql.Identifier, columns: str) -> Any:
        tenant = "tenant_id::text" if name in self.layout.has_tenant else "NULL::text"
        return self.source.scan(sql.SQL(f"SELECT {tenant}, {columns} FROM {{}}").format(table))

    def query(self, columns: sql.Composable) -> sql.Composed:
        layout = self.layout
        return sql.SQL("SELECT {} FROM {} t WHERE ({})").format(
            columns, sql.SQL(layout.table), sql.SQL(layout.options.where)
        )

    def sorted_query(self) -> sql.Composed:
        keys = [
            self.selected[key]
            for key in ("stream", "tenant", "category", "version", "position")
            if key in self.selected
        ]
        if "category" in self.selected:  # an empty category and NULL mean the same
            keys[keys.index(self.selected["category"])] = sql.SQL("nullif({}, '')").format(self.selected["category"])
        comma = sql.SQL(", ")
        return self.query(comma.join(self.selected.values())) + sql.SQL(" ORDER BY ") + comma.join(keys)

    def _is_tombstone(self, row: dict[str, Any]) -> bool:
        if not self.layout.marten or row["type"] != "tombstone":
            return False
        if self.layout.types[self.layout.columns["stream"]] != "uuid":
            return bool(row["stream"] == "mt_tombstone")
        return (row.get("raw mt_dotnet_type") or "Marten").split(".")[0] in ("Marten", "JasperFx")

    def _name(self, tenant: str | None, category: str | None, stream: str) -> str:
        has_category = category is None or re.match(re.escape(category) + r"(-|\Z)", stream)
        first, *rest = (stream if has_category else f"{category}-{stream}").split("-", 1)
        if tenant is not None and "tenant" in self.layout.columns:
            rest = [":".join([tenant, *rest])]
        return "-".join([self.layout.options.categories.get(first, first), *rest])

    def interpret(self, raw: tuple[Any, ...]) -> SourceRow:
        layout = self.layout
        row = dict(zip(self.selected, raw))
        position, stream, marten_tenant = row["position"], row["stream"] or "", row.get("raw tenant_id")
        if position is None:
            raise Failure(f"a row of stream {stream} was not imported: its {layout.columns['position']} is NULL")
        stream_type = self.stream_types.get((marten_tenant, stream)) or self.stream_types.get((None, stream))
        origin = (row.get("tenant"), row.get("category") or stream_type or layout.default_category, stream)
        tags = [str(tag) for tag in json.loads(row["tags"]) or ()] if row.get("tags") else []
        if self.tags:
            tags += self.tags.get((marten_tenant, position), []) + self.tags.get((None, position), [])
        created = row.get("created")
        if created is not None:
            created = (created if created.tzinfo else created.replace(tzinfo=UTC)) - EPOCH
            created = created // timedelta(microseconds=1) * 1000
        data, metadata = (
            row.get(name) if row.get(f"{name}_bytes") is None else row[f"{name}_bytes"] for name in ("data", "metadata")
        )
        kept = {name: json.loads(row[f"kept {name}"] or "null", parse_float=Decimal) for name in layout.kept}
        return SourceRow(
            origin,
            self._name(*origin),
            position,
            row.get("version"),
            layout.event_id(row.get("id"), position),
            self._is_tombstone(row) or any(row[f"raw {flag}"] == "true" for flag in layout.flags),
            Content(
                layout.options.types.get(row["type"], row["type"]), _hash(data), metadata, sorted({*tags}), created
            ),
            {name: value for name, value in kept.items() if value is not None and value != layout.kept[name]},
        )


class _Check:
    def __init__(self, layout: Layout, store: Client, to: int, digests: bool) -> None:
        self.layout = layout
        self.store = store
        self.to = to
        self.with_digests = digests
        self.report = Report()
        self.stored: dict[str, dict[bytes, StoredEvent]] = {}
        self.names: set[str] = set()
        self.positions: list[int] = []
        """Each combines an event's positions in annal and in the table."""

    @functools.cached_property
    def kept_rules(self) -> list[dict[str, Any]]:
        rules = self.store.call("tag_list", {"consistency": "linearizable"}, timeout=CALL_SECONDS)["rules"]
        return [kept["rule"] for kept in rules]

    def _is_from_kept_rule(self, tag: str, kind: str, metadata: Any) -> bool:
        """A rule without a prefix copies the tags from the metadata key that its field names."""
        keys = metadata if isinstance(metadata, dict) else {}
        return any(
            tag.startswith(rule["prefix"]) if "prefix" in rule else rule["field"] in keys
            for rule in self.kept_rules
            if kind in rule.get("types", [kind])
        )

    def _load(self, streams: set[str]) -> None:
        self.stored.update({stream: {} for stream in streams})
        request = {
            "query": [{"streams": sorted(streams)}],
            "limit": 10000,
            "marks": True,
            "consistency": "linearizable",
        }
        while True:
            page = self.store.call("read_all", request, timeout=CALL_SECONDS)
            if page.get("narrowed"):
                raise Failure("cannot verify the import: the token needs the read grant for all imported streams")
            erased = set(page.get("erased", ()))
            for position, version, created, id, stream, type, data, metadata, tags, *_ in page["events"]:
                content = Content(type, _hash(data), metadata, sorted(tags), created)
                self.stored[stream][bytes(id)] = StoredEvent(position, version, content, position in erased)
            if page["end"]:
                return
            request["from"] = page["next"]

    def prefetch(self, source: Source, rows: Iterator[SourceRow], progress: Progress) -> Iterator[SourceRow]:
        """Yields the rows, each after the events of its stream were loaded."""
        current = ""
        while chunk := list(itertools.islice(rows, CHUNK_ROWS)):
            source.yield_to_others()
            self.stored = {name: events for name, events in self.stored.items() if name == current}
            streams = {row.stream for row in chunk if _can_exist(row.stream)} - self.stored.keys()
            if streams:
                self._load(streams)
            yield from chunk
            current = chunk[-1].stream
            progress.add(len(chunk))

    def _comparable(self, row: SourceRow, event: StoredEvent, has_spare_id: bool) -> tuple[Content, Content]:
        """Returns both contents without the changes that an import is documented to make."""
        wanted, found = _parse(row.content.metadata), _parse(event.content.metadata)
        timestamp = event.content.timestamp if row.content.timestamp is not None else None
        if isinstance(wanted, dict) and isinstance(found, dict):
            if "original_created" not in wanted and "original_created" in found:
                timestamp = found.pop("original_created")
                self.report.later_times += 1
            if has_spare_id and "original_id" not in wanted:
                found.pop("original_id", None)
            self.report.unkept.update(name for name in row.kept if name not in found and not event.erased)
            if any(wanted.setdefault(name, value) != value for name, value in row.kept.items()):
                wanted = [wanted, row.kept]
        elif row.kept:
            wanted = [wanted, row.kept]
        tags = [
            tag
            for tag in event.content.tags
            if tag in row.content.tags or not self._is_from_kept_rule(tag, event.content.type, found)
        ]
        stored = event.content._replace(metadata=found, tags=tags, timestamp=timestamp)
        return row.content._replace(metadata=wanted), stored

    def _deleted_up_to(self, stream: str) -> int:
        """Returns the stream's version if all its events were deleted, and otherwise 0."""
        if not _can_exist(stream):
            return 0
        try:
            info = self.store.call("stream_info", {"stream": stream, "consistency": "linearizable"})
        except errors.NotFound:
            return 0
        return 0 if info["count"] else int(info["version"])

    def _can_follow(self, row: SourceRow, earlier: list[StoredEvent]) -> bool:
        """Whether a table without versions continues these events, instead of repeating or overlapping them."""
        if row.version is not None or self.layout.tenant:
            return False
        if row.content.timestamp is None:
            return (row.content.type, row.content.data) != (earlier[0].content.type, earlier[0].content.data)
        last = earlier[-1].content
        metadata = _parse(last.metadata)
        original = metadata.get("original_created") if isinstance(metadata, dict) else None
        return row.content.timestamp > (original if isinstance(original, int) else last.timestamp or 0)

    def check_stream(self, rows: Iterator[SourceRow], name: str) -> None:
        report, events = self.report, self.stored.get(name, {})
        problems: Counter[str] = Counter()
        digests = hashlib.blake2b(digest_size=16), hashlib.blake2b(digest_size=16)
        count = missing = 0
        last_missing: SourceRow | None = None
        first_missing: int | None = None
        first: StoredEvent | None = None
        first_row: SourceRow | None = None
        tip: Tip | None = None
        shifts: set[int] = set()
        has_gaps, previous = False, None
        for row in rows:
            event = events.pop(self.layout.spare_id(row.position, row.stream, row.version), None) if events else None
            has_spare_id = event is not None
            event = event or events.pop(row.id, None)
            if row.hidden:
                report.hidden += 1
                problems[HIDDEN] += event is not None
                if event is not None and tip is not None:
                    tip = tip._replace(version=event.version)
                continue
            first_row = first_row or row
            has_gaps |= previous is not None and row.version != previous + 1
            previous = row.version
            if event is None:
                first_missing = row.position if first_missing is None else min(first_missing, row.position)
                if row.position > self.to:
                    report.newer += 1
                    continue
                missing, last_missing = missing + 1, row
                count += 1
                digests[0].update(row.id)
                continue
            count += 1
            problems[SKIPPED] += missing
            missing, first_missing = 0, None
            wanted, found = self._comparable(row, event, has_spare_id)
            if wanted == found:
                report.equal += 1
            elif event.erased:
                problems[ERASED] += 1
            else:
                problems.update(f"with different {key}" for key, a, b in zip(Content._fields, wanted, found) if a != b)
            problems[MISORDERED] += tip is not None and event.version < tip.version
            if self.with_digests:
                for digest, content in zip(digests, (wanted, found)):
                    digest.update(row.id + json.dumps(content, sort_keys=True, default=repr).encode())
            if row.version is not None:
                shifts.add(event.version - row.version)
            first = first or event
            tip = Tip(row.origin, row.order, event.version)
            report.spare_ids += has_spare_id
            self.positions.append((event.position << 64) + row.position + 2**63)

        if last_missing is not None and tip is None and (version := self._deleted_up_to(name)):
            report.tips[name] = Tip(last_missing.origin, last_missing.order, version)
            problems[DELETED], missing = missing, 0
        earlier = [event for event in events.values() if first is None or event.version < first.version]
        continues = False
        if first_row is not None and earlier and (continues := self._can_follow(first_row, earlier)):
            report.tips[name] = Tip(first_row.origin, first_row.order - 1, earlier[-1].version)
        problems[MISSING] += missing
        if first_missing is not None and (report.first_missing is None or first_missing < report.first_missing):
            report.first_missing = first_missing
        if has_gaps:
            report.renumbered.add(name)
        elif len(shifts) > 1 or not shifts <= {0, 1}:
            problems["with different version"] += count
        if first is not None and tip is not None:
            report.tips[name] = tip
            # Other events can follow the imported ones, and can precede them if the table continues the stream.
            start = first.version if continues or (shifts and shifts <= {0, 1}) else 0
            problems[EXTRA] += sum(start < event.version < tip.version for event in events.values())
            report.other_events += len(events) - problems[EXTRA]
        if count:
            problems[MERGED] += count * (name in self.names)
            self.names.add(name)
            report.events += count
            report.streams += 1
        if +problems:
            report.problems[name] += problems
            digests[1].update(repr(+problems).encode())
        if self.with_digests and count:
            report.digests[name] = {
                "events": count,
                "postgres": digests[0].hexdigest(),
                "annal": digests[1].hexdigest(),
            }

    def count_overtaken(self) -> None:
        self.positions.sort()
        highest = 0
        for combined in self.positions:
            position = combined % 2**64
            self.report.overtaken += position < highest
            highest = max(highest, position)


def _can_exist(stream: str) -> bool:
    return 0 < len(stream.encode()) <= 1024 and stream[0] != "$" and min(stream) >= " "


def check(source: Source, layout: Layout, store: Client, to: int, digests: bool = False) -> Report:
    """Compare all rows with annal. A row after position `to` that annal lacks counts as newer, not as missing."""
    run = _Check(layout, store, to, digests)
    with source.snapshot():
        reader = _Reader(source, layout)
        progress = Progress("verified", source.value(reader.query(sql.SQL("count(*)"))))
        with source.scan(reader.sorted_query()) as raw:
            rows = run.prefetch(source, map(reader.interpret, raw), progress)
            for (_, name), stream in itertools.groupby(rows, lambda row: (row.origin, row.stream)):
                run.check_stream(stream, name)
    run.count_overtaken()
    progress.end()
    return run.report


def write_digests(report: Report, path: str) -> None:
    with open(path, "w", encoding="utf-8") as file:
        for stream, digests in sorted(report.digests.items()):
            print(json.dumps({"stream": stream, **digests}, ensure_ascii=False), file=file)


def print_report(report: Report, layout: Layout) -> None:
    for count, note in (
        (
            report.later_times,
            "received a later timestamp, so that timestamps never decrease; see original_created in the metadata",
        ),
        (report.spare_ids, "received a derived ID, because another event has the same ID or position"),
        (
            report.overtaken,
            "came after a higher position, because of a late commit or the order of a stream's versions",
        ),
        (report.other_events, "of these streams can be found only in annal, before or after the imported events"),
    ):
        if count:
            say(f"{counted(count, 'event')} {note}")
    if report.renumbered:
        say(f"renumbered {counted(len(report.renumbered), 'stream')} with version gaps: {examples(report.renumbered)}")
    for stream, problems in itertools.islice(report.problems.items(), STREAMS_SHOWN):
        details = "; ".join(f"{counted(count, 'event')} {problem}" for problem, count in problems.items())
        say(f"{stream} is different: {details}")
    if report.streams_with(HIDDEN):
        say("to hide an archived stream in annal too, run: annal stream delete NAME")
    if report.streams_with(SKIPPED):
        say(
            "a missing event cannot be inserted before later events; unless you deleted it on purpose, "
            "import again into an empty store"
        )
    totals = f"{counted(report.events, 'event')} in {counted(report.streams, 'stream')}"
    omitted = [f"the columns {', '.join(layout.unused_columns())}"] if layout.unused_columns() else []
    omitted += [counted(report.hidden, "archived, skipped or tombstone row")] if report.hidden else []
    if omitted:
        totals += f", without {' and '.join(omitted)}"
    if report.problems:
        say(f"verification failed: found differences in {counted(len(report.problems), 'stream')} (checked {totals})")
    elif report.newer:
        say(f"verified {totals}, but the table has {counted(report.newer, 'newer row')}: run the command again")
    else:
        say(f"the same on both sides: {totals}")
