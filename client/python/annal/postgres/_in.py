"""Imports a table's rows into annal, each exactly once, however often the import is restarted.

For each stream, the importer knows the last row that annal has (the tip), and appends the following rows with an
expected version. It normally reads only the rows after the highest position that it has seen. Whenever that is not
enough, it reconciles: it validates the whole table, compares it with annal, and rebuilds the tips. That happens

- when an import resumes,
- when a row has appeared below the highest position, because its transaction committed late, and
- when a new row contradicts a tip, or annal rejects an append.

A contradiction that remains after reconciling stops the import."""

import itertools
import json
import re
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

from .. import _errors as errors
from .._client_blocking import Client
from ._check import CALL_SECONDS, ERASED, MISSING, SKIPPED, Report, Tip, check
from ._say import Failure, Progress, counted, examples, say
from ._source import Blocking
from ._table import AHEAD_SECONDS, FIRST, LAST, Row, Table, add_members

APPEND_EVENTS = 5000
APPEND_BYTES = 4 << 20
EVENT_OVERHEAD_BYTES = 64
GIVE_UP_SECONDS = 120.0  # without a response from any node
POLL_SECONDS = 0.5
RECOUNT_SHARE = 0.02  # of the time can be spent counting old rows to find late ones
SHIFT_SECONDS = 60  # by which a timestamp may move, because concurrent transactions are rarely in exact order
EVENTS_PER_LATE = 100  # one in this many events may move further, because a table cannot be sorted
VERIFY_ROUNDS = 3
NEWER_LOG_REMEDY = (
    " To keep the timestamps, run this command inside `annal preload`, which creates a new cluster."
    " To accept later ones, add --shift-times"
)


class Conflict(Failure):
    """The tips or the survey of the table may be out of date."""


class Batch:
    """The events of one append."""

    def __init__(self) -> None:
        self.writes: list[dict[str, Any]] = []
        self.created: list[int] = []
        self.rows: list[tuple[int, str]] = []
        """Each event's position in the table, and its stream."""
        self.versions: dict[str, int] = {}
        """The version that each stream will have afterwards."""
        self.size = 0
        self.position = 0

    @staticmethod
    def size_of(row: Row) -> int:
        names = row.stream + row.stream + row.type + "".join(row.tags)
        return EVENT_OVERHEAD_BYTES + len(row.data) + len(row.metadata) + len(names.encode())

    def has_room(self, size: int) -> bool:
        return not self.created or (len(self.created) < APPEND_EVENTS and self.size + size <= APPEND_BYTES)

    def add(self, row: Row, id: bytes, version: int, size: int) -> None:
        if not self.writes or self.writes[-1]["stream"] != row.stream:
            self.writes.append({"stream": row.stream, "events": []})
            if row.stream not in self.versions:
                self.writes[-1]["first_version"] = version
        event = {"type": row.type, "data": row.data, "id": id, "metadata": row.metadata, "tags": row.tags}
        self.writes[-1]["events"].append(event)
        self.created.append(row.created)
        self.rows.append((row.position, row.stream))
        self.versions[row.stream] = version
        self.size += size
        self.position = max(self.position, row.turn)


class Importer:
    def __init__(self, table: Table, store: Client) -> None:
        """The table must have been surveyed."""
        self.table = table
        self.layout = table.layout
        self.store = store
        self.consumer = f"moved-in:{self.layout.name}"
        self.stopping = False
        """Set by Ctrl-C."""
        self.position = FIRST
        """The table was read up to this position."""
        self._rows_seen = 0
        """The number of rows that the table had up to that position."""
        self._recount_at = 0.0
        self._tips: dict[str, Tip] = {}
        self._taken_ids: set[bytes] = set()
        """Those of the table's repeated IDs that an event has."""
        self._checkpoint = self._read_checkpoint()
        self._stale = self._checkpoint is not None
        """The next pass must reconcile."""
        self._own_time: int | None = None
        """The latest timestamp that this import has stored, in nanoseconds. None if timestamps may move."""
        self._may_set_timers = False

    def _read_checkpoint(self) -> int | None:
        stored = self.store.checkpoint_get(self.consumer, consistency="linearizable")
        return stored.position if stored else None

    def keep_timestamps(self, is_secure: bool) -> None:
        """Stop before the first append if rows would lose their timestamps, which never decrease in the log."""
        if "created" not in self.layout.columns:
            return
        self._own_time = 0
        if self._checkpoint is not None:
            asked = {"consumer": self.consumer, "consistency": "linearizable"}
            self._own_time = self.store.call("checkpoint_get", asked)["updated"]
        if is_secure:  # the cluster is about to record this login in its log, if it has not yet
            latest = int(self.store.call("ping")["time"])
        else:
            last = {"direction": "backward", "limit": 1, "system": True, "consistency": "linearizable"}
            latest = max((created for _, _, created, *_ in self.store.call("read_all", last)["events"]), default=0)
        with self.table.source.snapshot():
            after = FIRST if self._checkpoint is None else self._checkpoint
            shifted = self.table.count_shifted(after, latest // 1000, SHIFT_SECONDS * 10**6)
        if shifted.older and latest > self._own_time + SHIFT_SECONDS * 10**9:
            raise Failure(
                f"{counted(shifted.older, 'event')} would get a later timestamp, because the cluster's log has newer"
                " records." + NEWER_LOG_REMEDY
            )
        if shifted.lost:
            raise Failure(
                f"{counted(shifted.lost, 'event')} would lose the timestamp, because earlier rows have newer ones, and"
                " the metadata is not a JSON object that could keep it. To accept that, add --shift-times"
            )
        if shifted.new_late and shifted.late > max(1, shifted.timed // EVENTS_PER_LATE):
            raise Failure(
                f"{counted(shifted.new_late, 'event')} would get a later timestamp, because earlier rows have newer"
                " ones. To accept that, and save the originals in the metadata, add --shift-times"
            )

    def _check_appended(self, batch: Batch, log_time: int) -> None:
        """Stop if another writer has moved the log's time beyond that of the rows."""
        if self._own_time is None:
            return
        self._own_time = max(self._own_time, *batch.created)
        if any(batch.created) and log_time > self._own_time + SHIFT_SECONDS * 10**9:
            raise Failure(
                f"{counted(len(batch.created), 'event')} received a later timestamp, because the cluster's log got"
                " newer records during the import." + NEWER_LOG_REMEDY
            )

    # ---- one append ----

    def _wait_for_clock(self, latest: int) -> None:
        """annal rejects future timestamps, so wait if PostgreSQL's clock is slightly ahead."""
        if latest < time.time_ns() - AHEAD_SECONDS * 1e9:
            return
        ahead = (latest - int(self.store.call("ping")["time"])) / 1e9
        if ahead > AHEAD_SECONDS:
            raise Failure(
                f"a row's timestamp is {ahead:,.0f} s ahead of the annal server's clock; synchronize the clocks"
            )
        time.sleep(max(ahead, 0))

    def _send(self, request: dict[str, Any]) -> Any:
        """Retrying is safe, because the events have IDs."""
        started = time.monotonic()
        while True:
            try:
                return self.store.call("append", request, write=True, timeout=CALL_SECONDS)
            except errors.Unavailable as error:
                if error.fields.get("reason") == "account_limit":  # the cluster responds, and the limit will pass
                    started = time.monotonic()
                if time.monotonic() - started > GIVE_UP_SECONDS:
                    raise
                self.table.source.yield_to_others()
                say(f"{error}; retrying")
                time.sleep(1)

    def _check_timers(self, batch: Batch) -> None:
        """Stop before the first timer, which the cluster could fire although a later row cancels it."""
        if self._may_set_timers:
            return
        for write in batch.writes:
            if any(event["type"] == "annal.TimerSet" for event in write["events"]):
                asked = {"category": write["stream"].partition("-")[0], "limit": 1}
                try:
                    fires = self.store.call("timer_list", asked, write=True)["fires"]
                except errors.Unsupported:  # a leader of release 1.3 fires none
                    fires = False
                if fires:
                    raise Failure(
                        f"stream {write['stream']} has a timer, which would fire even if a later row cancels it. Set"
                        " fire-timers = no on all nodes until the cutover, and run the import again"
                    )
                self._may_set_timers = True
                return

    def _append(self, batch: Batch) -> None:
        self._check_timers(batch)
        before = self._checkpoint or 0
        checkpoint = {"consumer": self.consumer, "position": max(before, batch.position), "if_position": before}
        request: dict[str, Any] = {"writes": batch.writes, "checkpoint": checkpoint}
        if "created" in self.layout.columns:
            self._wait_for_clock(max(batch.created))
            request["created"] = batch.created
        other_names = "import under other names with --rename-category OLD=NEW, or exclude it with --where"
        try:
            result = self._send(request)
        except errors.WrongExpectedVersion as error:
            found = error.violations[0]
            raise Conflict(
                f"stream {found.stream} is at version {found.actual} in annal, which does not match the source table."
                f" If another program or import writes to the stream, {other_names}"
            ) from None
        except errors.EventIdConflict as error:
            raise Conflict(
                f"an event ID of the table is already used in stream {error.fields.get('stream', '(not readable)')}."
                " If the table was imported before, use the same options. Otherwise, derive new IDs with --name NAME"
                + (f" --map {self.layout.columns['id']}=" if "id" in self.layout.columns else "")
            ) from None
        except errors.InvalidArgument as error:
            if "index" not in error.fields:
                raise
            position, stream = batch.rows[error.fields["index"]]
            raise Failure(
                f"the row with {self.layout.columns['position']} {position}, of stream {stream}, was rejected: {error}."
                " Correct the row, or end the rule with `annal tag stop`, and run the import again"
            ) from None
        except errors.CheckpointConflict:
            raise Failure(f"another process is importing {self.layout.name}; stopping this import") from None
        if result["versions"] != batch.versions:  # the IDs were stored before, as other versions
            raise Conflict(
                f"stream {batch.writes[0]['stream']} already contains these events at different versions; {other_names}"
            )
        self._checkpoint = result["checkpoint"]["position"]
        self._check_appended(batch, result["created"])

    # ---- one pass ----

    def _with_id(self, row: Row) -> tuple[Row, bytes]:
        """An ID can occur only once in annal, so later rows with the same ID get a spare one."""
        id = self.layout.event_id(row.id, row.position)
        if id not in self.table.repeated_ids:
            return row, id
        if id not in self._taken_ids:
            self._taken_ids.add(id)
            try:
                self.store.call("read_event", {"id": id, "consistency": "linearizable"}, timeout=CALL_SECONDS)
            except errors.NotFound:
                return row, id
        if row.id is not None:
            try:
                row = row._replace(metadata=add_members(row.metadata, {"original_id": json.dumps(row.id)}))
            except ValueError as error:
                raise Failure(
                    f"a row of stream {row.stream} has the duplicate event ID {row.id}, which cannot be moved to"
                    f" its metadata: {error}; generate new IDs with --map {self.layout.columns['id']}="
                ) from None
        return row, self.layout.spare_id(row.position, row.stream, row.version)

    def _look_for_late_rows(self) -> None:
        started = time.monotonic()
        count = self.table.count(FIRST, self.position)
        self._recount_at = started + (time.monotonic() - started) / RECOUNT_SHARE
        if count > self._rows_seen:
            raise Conflict(
                f"the source table has {counted(count - self._rows_seen, 'row')} that committed out of order"
            )
        self._rows_seen = count

    def _new_rows(self, rows: Iterator[Row], to: int, reconciled: bool) -> Iterator[tuple[Row, int]]:
        """Yields the rows that annal lacks, each with its version in annal."""
        table, recounted = self.table, reconciled
        for row in rows:
            if row.turn > to:
                self._stale = True
                return
            tip = self._tips.get(row.stream)
            if tip is not None and row.order <= tip.order and reconciled:
                continue
            if tip is not None and (row.order <= tip.order or row.origin != tip.origin):
                raise Conflict(f"a new row in stream {row.stream} does not have the next version of that stream")
            if row.version == 0 and not table.from_zero:
                raise Conflict("a new row has version 0, but the import assumed that the table's versions start at 1")
            version = tip.version + 1 if tip else 1
            if row.version is not None:
                if not recounted and row.version != (tip.order + 1 if tip else 1 - table.from_zero):
                    recounted = True
                    self._look_for_late_rows()  # one of them may fill the gap
                if tip is None and row.stream not in table.renumbered:
                    version = row.version + table.from_zero
            self._tips[row.stream] = Tip(row.origin, row.order, version)
            yield row, version

    def _copy(self, after: int, to: int, reconciled: bool, progress: Progress) -> None:
        batch = Batch()
        with self.table.rows(after, to) as rows:
            for row, version in self._new_rows(rows, to, reconciled):
                row, id = self._with_id(row)
                size = Batch.size_of(row)
                if not batch.has_room(size):
                    self._append(batch)
                    progress.add(len(batch.created))
                    batch = Batch()
                    self.table.source.yield_to_others()
                    if self.stopping:
                        self._stale = True  # the tips are ahead of annal
                        return
                batch.add(row, id, version, size)
        if batch.created:
            self._append(batch)
            progress.add(len(batch.created))

    def _reject_other_import(self, report: Report) -> None:
        """Stop if the checkpoint was stored for another table, or with options that give other events."""
        if self._checkpoint and (unkept := sorted(report.unkept - {*self.layout.options.keep})):
            raise Failure(
                f"cannot resume the import of {self.layout.name}: it was started by release 0.2, which did not"
                f" copy {', '.join(unkept)} to the event metadata; to resume without this data, add"
                f" --map {','.join(f'{column}=' for column in unkept)}"
            )
        erased = sum(problems[ERASED] for problems in report.problems.values())
        none_match = report.events > erased and not report.equal
        if self._checkpoint and (report.streams_with("with different type") or none_match):
            raise Failure(
                f"cannot resume the import of {self.layout.name} from position {self._checkpoint}: the imported events"
                " do not match the table's rows; use the same table and options as before, or start a new import"
                " with --name NAME"
            )

    def _reconcile(self) -> int:
        """Returns the position after which rows are missing from annal."""
        self.table.survey()
        self._checkpoint = self._read_checkpoint()
        report = check(self.table.source, self.layout, self.store, self._checkpoint or FIRST)
        self._reject_other_import(report)
        self._tips, self._taken_ids = report.tips, set()
        if skipped := report.streams_with(SKIPPED):
            say(f"these streams are missing events in annal before their last imported event: {examples(skipped)}")
        return LAST if report.first_missing is None else report.first_missing - 1

    def _pass(self, to: int, quiet: bool) -> int:
        table = self.table
        with table.source.snapshot():
            reconciled, self._stale = self._stale, False
            if reconciled:
                after = self._reconcile()
            else:
                after = self.position
                if time.monotonic() >= self._recount_at:
                    self._look_for_late_rows()
                if to == after:
                    return 0
                table.reject_invalid(after, to)
            progress = Progress("imported", table.count(after, to))
            self._copy(after, to, reconciled, progress)
            self._rows_seen = table.count(FIRST, to) if reconciled else self._rows_seen + progress.total
            self.position = to
        if not quiet:
            progress.end()
        return progress.done

    def _until_undisturbed[T](self, work: Callable[[], T]) -> T:
        """Repeat the work whenever it had to make way for a schema change."""
        while True:
            try:
                return work()
            except Blocking as reason:
                say(f"{reason}; continuing after it")
                self._stale = True

    def catch_up(self, quiet: bool = False, final: bool = False) -> int:
        """Import the rows that the table has now. Returns their number."""
        to = self.table.settled(self.position, final)
        if not self._stale:
            try:
                return self._until_undisturbed(lambda: self._pass(to, quiet))
            except Conflict:
                self._stale = True
        return self._until_undisturbed(lambda: self._pass(to, quiet))

    # ---- the whole import ----

    def follow(self) -> None:
        """Import new rows until Ctrl-C, and then the rows that were written by that time."""
        self.catch_up()
        if not self.stopping:
            say(
                "caught up; new events follow as they are committed. To cut over, "
                "stop all writers to PostgreSQL, then press Ctrl-C"
            )
        while not self.stopping:
            time.sleep(POLL_SECONDS)
            self.catch_up(quiet=True)
        self.stopping = False
        self.catch_up(final=True)

    def verify(self, digests: bool) -> Report:
        """Compare both sides, and import any rows that turn out to have committed late."""
        for rounds_left in reversed(range(VERIFY_ROUNDS)):
            report = self._until_undisturbed(
                lambda: check(self.table.source, self.layout, self.store, self.position, digests)
            )
            if not rounds_left or not report.streams_with(MISSING):
                break
            self._stale = True
            self.catch_up()
        return report


# ---- before anything is stored ----


def print_plan(table: Table) -> None:
    """Describe the table for a dry run."""
    layout = table.layout
    events, streams, backward, *times = table.summary()
    period = ""
    if events and "created" in layout.columns:
        first, last = (datetime.fromtimestamp(one // 10**6, UTC) for one in times)
        period = f", from {first} to {last}"
    say(f"{layout.table} has {counted(events, 'event')} in {counted(streams, 'stream')}{period}")
    say("columns: " + ", ".join(f"{column} → {field}" for field, column in layout.columns.items()))
    if layout.kept:
        say(f"copied into the metadata: {', '.join(layout.kept)}")
    if layout.tag_tables:
        say(f"tags from Marten's tag tables: {', '.join(f'{name}:VALUE' for name in layout.tag_tables)}")
    if "created" not in layout.columns:
        say("the table has no timestamp column, so events are timestamped with the time of the import")
    if "version" not in layout.columns:
        say("the table has no version column, so each stream is numbered from 1 in the order of positions")
    if backward:
        say(f"{counted(backward, 'event')} will get a later timestamp, with the original saved in the metadata")


def print_changes(table: Table) -> None:
    """Report everything that the import omits or adjusts."""
    layout = table.layout
    if unused := layout.unused_columns():
        say(f"columns left out: {', '.join(unused)} (--keep COLUMN,... copies them into the metadata)")
    for reason, count in table.count_hidden().items():
        if reason == "tombstone":
            say(f"skipping {counted(count, 'tombstone row')}, which Marten uses to fill gaps in its sequence")
        else:
            say(f"skipping {counted(count, 'row')} with {reason} set (--keep {reason} imports them as live events)")
    if table.from_zero:
        say("versions start at 0 in the table and at 1 in annal, so each version increases by one")
    if table.renumbered:
        streams = counted(len(table.renumbered), "stream")
        say(f"version gaps in {streams} will be closed by renumbering from 1: {examples(table.renumbered)}")
    for option, renamed, find in (
        ("--rename-type", layout.options.types, table.types),
        ("--rename-category", layout.options.categories, table.categories),
    ):
        names = find() if renamed else set()
        for name in renamed:
            if names and name not in names:
                say(f"{option} {name}: no event matches so far; the table contains {examples(names, 10)}")


def _shown(value: bytes) -> Any:
    try:
        return json.loads(value)
    except ValueError:
        return value.decode(errors="replace") or None


def print_samples(table: Table, count: int = 3) -> None:
    """Print the first events to stdout."""
    with table.rows(FIRST, LAST) as rows:
        for row in itertools.islice(rows, count):
            is_kept = row.version is not None and row.stream not in table.renumbered
            event = {
                "stream": row.stream,
                "version": row.order + table.from_zero if is_kept else None,
                "type": row.type,
                "id": str(UUID(bytes=table.layout.event_id(row.id, row.position))),
                "data": _shown(row.data),
                "metadata": _shown(row.metadata),
                "tags": row.tags or None,
            }
            line = json.dumps({name: value for name, value in event.items() if value is not None}, ensure_ascii=False)
            print(re.sub("[\x7f-\x9f]", lambda control: f"\\u{ord(control[0]):04x}", line))
