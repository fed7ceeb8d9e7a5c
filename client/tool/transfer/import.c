/*
 * `annal import`: reads its input in parts, and each part twice. The first pass checks the lines
 * (import_check.c), and the second stores them (import_batches.c). A file is a single part. A part
 * of a pipe is kept in memory, and ends early if the pipe pauses, so that its events do not wait.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/clock.h"
#include "base/memory.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"
#include <errno.h>
#include <inttypes.h>

#define RATE_BATCHES_PER_SECOND 20u
#define GIVE_UP_SECONDS         60u
#define FIRST_PART_BYTES (16 * MIB) /* a mistake in it stops the import before anything is stored */
#define FIRST_PAUSE_MS   1000
#define PAUSE_MS         20

static void take_map(struct argp_state *state, struct arguments *arguments, char *text)
{
	struct error error;

	if (tool_fields_map(&arguments->fields, text, &error) != 0)
		argp_error(state, "--map: %s", error.message);
}

static void take_keep(struct argp_state *state, struct arguments *arguments, char *text)
{
	struct error error;

	if (tool_fields_add(&arguments->fields, text, TOOL_FIELD_KEPT, &error) != 0)
		argp_error(state, "--keep: %s", error.message);
}

static void take_drop(struct argp_state *state, struct arguments *arguments, char *text)
{
	struct error error;

	if (tool_fields_add(&arguments->fields, text, TOOL_FIELD_DROPPED, &error) != 0)
		argp_error(state, "--drop: %s", error.message);
}

static void check(struct argp_state *state, struct arguments *arguments)
{
	if (arguments->path == NULL)
		argp_error(state, "an input file is required; use '-' to read from standard input");
	if (arguments->from == NULL)
		arguments->from = "";
	else if (arguments->from[0] == '\0')
		argp_error(state,
			   "--source must not be empty; give the file a name, or omit the option");
}

static const struct tool_option options[] = {
	{NULL, 0, "FILE", TOOL_TEXT(path)},
	{"rate", 'r', "N", "Once the file is checked, store at most N events per second",
	 TOOL_NUMBER(rate, 1, 100000000)},
	{"skip-bad", 's', NULL, "Report and skip invalid lines and events; if any, exit with 1",
	 TOOL_FLAG(skip_bad)},
	{"map", 0, "NAME=FIELD,...", "Rename fields of the file", .take = take_map,
	 .adds_up = true},
	{"keep", 0, "NAME,...", "Move these fields into the event's metadata", .take = take_keep,
	 .adds_up = true},
	{"drop", 0, "NAME,...", "Ignore these fields", .take = take_drop, .adds_up = true},
	{"source", 0, "NAME", "Treat events without IDs as new, and store them once per NAME",
	 TOOL_TEXT(from)},
	{"shift-times", 0, NULL, "Accept that events get later timestamps than the file has",
	 TOOL_FLAG(shifts_times)},
	{"mark-erased", 0, NULL, "Import erased events, and restore their flags with an erasure",
	 TOOL_FLAG(marks_erased)},
	{"give-up", 'g', "DURATION", "Stop if nothing is acknowledged for this long",
	 TOOL_SECONDS(give_up_seconds, TOOL_BARE_SECONDS, 1, 86400), .preset = GIVE_UP_SECONDS},
	{0},
};

/* ---- the two passes ---- */

/* Precedes each line in the spool. */
struct spooled {
	uint64_t number;
	size_t size;
};

/* Returns true if the input may have another part. */
static bool check_part(struct import *import)
{
	struct tool_source *source = &import->source;
	bool is_first = import->check.part == 0;
	size_t bytes = 0;
	struct error error;
	struct span text;
	int status = 1;

	buffer_clear(&import->spool);
	source->pause_ms = 0;
	while (!import->stop && bytes < (is_first ? FIRST_PART_BYTES : BATCH_BYTES)) {
		status = tool_source_next(source, &text, &error);
		if (tool_interrupted) /* which can truncate the last line */
			import_stop(import, TOOL_INTERRUPTED);
		if (status != 1 || import->stop)
			break;
		if (text.size == 0)
			continue;
		import_check_line(import, text, source->line);
		if (source->bytes_all > 0)
			continue;
		buffer_append(&import->spool, &(struct spooled){source->line, text.size},
			      sizeof(struct spooled));
		buffer_append_span(&import->spool, text);
		bytes += text.size;
		source->pause_ms = is_first ? FIRST_PAUSE_MS : PAUSE_MS;
	}
	import_check_flush(import);
	import_times_check_part(import);
	tool_progress_clear();
	if (status < 0 && (status != -EAGAIN || bytes == 0) && !import->stop)
		import_fail(import, error.message);
	return status != 0;
}

static void store_line(struct import *import, struct span text, uint64_t number)
{
	struct batch_event *event = import_check_admit(import, text, number);
	struct batch *batch = import->filling;
	uint64_t rate = import->arguments->rate;

	if (import->lines[IMPORT_STORING] % 64 == 0)
		import_poll(import, 0);
	if (event == NULL)
		return;
	event->size = batch->bytes.size - event->line.stream_at;
	(void)import_timers_note(import, batch, event);
	batch->has_held |= event->is_held;
	batch->count++;
	if (tool_line_has_blanks(&event->line, batch->bytes.data) && import->with_blanks++ == 0)
		import->first_with_blanks = number;
	if (batch_is_full(batch) || (rate > 0 && batch->count >= rate / RATE_BATCHES_PER_SECOND))
		import_submit(import);
}

static void store_spool(struct import *import)
{
	struct spooled line;

	for (size_t at = 0; at < import->spool.size && !import->stop; at += line.size) {
		memcpy(&line, import->spool.data + at, sizeof line);
		at += sizeof line;
		store_line(import, span_of(import->spool.data + at, line.size), line.number);
	}
}

static void store_file(struct import *import)
{
	struct error error;
	struct span text;
	int status = tool_source_rewind(&import->source, &error);

	while (status >= 0 && !import->stop && !tool_interrupted &&
	       import->lines[IMPORT_STORING] < import->lines[IMPORT_CHECKING]) {
		status = tool_source_next(&import->source, &text, &error);
		if (status == 0)
			status = error_set(&error, -EIO, IMPORT_CHANGED);
		else if (status == 1 && text.size > 0 && !tool_interrupted)
			store_line(import, text, import->source.line);
	}
	if (status < 0 && !tool_interrupted)
		import_fail(import, error.message);
}

static void import_parts(struct import *import)
{
	for (bool has_more = true; has_more && !import->stop; import->check.part++) {
		has_more = check_part(import);
		if (has_more && !import->stop)
			import_check_part_suffices(import);
		while (!import->stop && import_ahead_ns(import, import->check.latest_ns) > 0)
			import_poll(import, 1);
		if (import->stop)
			return;
		if (import->check.part == 0) {
			import->longest_gap_ns = 0;
			import->storing_since_ns = import->acknowledged_ns = clock_monotonic_ns();
		}
		if (import->source.bytes_all > 0)
			store_file(import);
		else
			store_spool(import);
		import_poll(import, 0);
		import_flush(import);
	}
}

/* ---- the whole ---- */

static void print_summary(const struct tool *tool, const struct import_summary *summary)
{
	uint64_t done = summary->stored + summary->duplicates;

	tool_print_object(tool,
			  json_pack("{s:I, s:I, s:I, s:I, s:I, s:f, s:f, s:f}", "events",
				    (json_int_t)done, "new", (json_int_t)summary->stored,
				    "already_there", (json_int_t)summary->duplicates, "deleted",
				    (json_int_t)summary->deleted, "bad", (json_int_t)summary->bad,
				    "seconds", summary->seconds, "events_per_second",
				    summary->seconds > 0 ? (double)done / summary->seconds : 0,
				    "longest_gap_seconds", summary->longest_gap_seconds));
}

static struct import *new_import(struct tool *tool, const struct arguments *arguments)
{
	struct import *import = memory_zeroed(1, sizeof *import);

	import->tool = tool;
	import->arguments = arguments;
	import->filling = &import->batches[0];
	import->sending = &import->batches[1];
	import->append_limit = BATCH_EVENTS;
	import->calls = memory_zeroed(BATCH_EVENTS, sizeof *import->calls);
	import->begin_ns = import->acknowledged_ns = clock_monotonic_ns();
	import->progress_ms = import->begin_ns / 1000000;
	import->fields = arguments->fields;
	import->fields.takes_documents = true;
	return import;
}

static void free_import(struct import *import)
{
	tool_source_close(&import->source);
	buffer_close(&import->spool);
	import_check_close(&import->check);
	buffer_close(&import->filling->bytes);
	buffer_close(&import->sending->bytes);
	map_close(&import->append.streams);
	map_close(&import->times.late);
	map_close(&import->renumbered);
	map_close(&import->ids);
	map_close(&import->timer_categories);
	tool_calls_free(import->calls, BATCH_EVENTS);
	buffer_close(&import->marks);
	buffer_close(&import->tag_list);
	map_close(&import->mark_streams);
	memory_free(import);
}

/* Reports what the numbers of the summary do not show. */
static void tell_notes(const struct import *import)
{
	if (import->known_without_id > 0)
		tool_complain("import: skipped %" PRIu64
			      " event(s) that have no ID and are identical to stored events (first "
			      "at line %" PRIu64
			      "); to import them as new events, use --source NAME",
			      import->known_without_id, import->first_of_those);
	if (import->deleted > 0)
		tool_complain("import: skipped %" PRIu64 " event(s) that this store has deleted; "
			      "to store them again, give them new IDs",
			      import->deleted);
	if (import->with_blanks > 0)
		tool_complain("import: %" PRIu64
			      " events have a stream name, type or tag that starts or ends with a "
			      "space (first at line %" PRIu64 "); the spaces were not removed",
			      import->with_blanks, import->first_with_blanks);
	if (import->lines[IMPORT_STORING] == 0 && import->outcome == TOOL_DONE)
		tool_complain("import: %s has no events", import->source.name);
	if (import->marked > 0)
		tool_complain("import: %" PRIu64 " events were marked as erased", import->marked);
	if (import->unmarked > 0)
		tool_complain("import: %" PRIu64
			      " events were imported without some of their fields, and are not "
			      "marked as erased; repeat this import with --mark-erased and the "
			      "grants `read` and `erase`",
			      import->unmarked);
	if (import->unreadable_marks > 0)
		tool_complain("import: %" PRIu64
			      " erased events cannot be read, and were not marked; undelete their "
			      "streams, or get the grant `read` for them",
			      import->unreadable_marks);
	if (import->adjusted > 0)
		tool_complain("import: the original timestamp (\"created\") or version of %" PRIu64
			      " events was not preserved, because the store had later records or "
			      "other events in "
			      "their streams, or the file is not sorted by time, has future "
			      "timestamps, skips "
			      "versions or counts them from 0",
			      import->adjusted);
	if (import->outcome == TOOL_INTERRUPTED && import->lines[IMPORT_STORING] == 0)
		tool_complain("import: interrupted; nothing was stored");
	else if (import->outcome == TOOL_INTERRUPTED)
		tool_complain("import: %" PRIu64
			      " events are stored; run the same command again to resume without "
			      "duplicates",
			      import->stored + import->duplicates);
}

static void import_source(struct import *import)
{
	struct error error;
	int status = tool_source_open(&import->source, import->arguments->path, &error);

	if (status != 0) {
		tool_complain("import: %s", error.message);
		import->outcome = status == -EINVAL ? TOOL_REFUSED : TOOL_USAGE;
		return;
	}
	import->source.interrupted = &tool_interrupted;
	import_inspect_cluster(import);
	import_check_begin(import);
	import_parts(import);
	import->waiting_since_ns = clock_monotonic_ns();
	if (import->arguments->marks_erased)
		import_erased_mark(import);
	import_timers_release(import);
	if (import->outcome == TOOL_DONE && import->bad > 0)
		import->outcome = TOOL_REFUSED;
	tool_progress_clear();
}

static enum tool_exit import_all(struct tool *tool, const struct arguments *arguments,
				 struct import_summary *summary)
{
	struct import *import = new_import(tool, arguments);

	import_source(import);
	enum tool_exit outcome = import->outcome;

	*summary = (struct import_summary){
		.stored = import->stored,
		.duplicates = import->duplicates,
		.deleted = import->deleted,
		.bad = import->bad,
		.seconds = (double)(clock_monotonic_ns() - import->begin_ns) / 1e9,
		.longest_gap_seconds = (double)import->longest_gap_ns / 1e9};
	tell_notes(import);
	free_import(import);
	return outcome;
}

enum tool_exit tool_import_file(struct tool *tool, const char *path, struct import_summary *summary)
{
	const struct arguments arguments = {
		.path = path, .give_up_seconds = GIVE_UP_SECONDS, .from = "", .shifts_times = true};

	return import_all(tool, &arguments, summary);
}

static enum tool_exit run(struct tool *tool)
{
	struct import_summary summary;

	tool_catch_interruption();
	enum tool_exit outcome = import_all(tool, tool->arguments, &summary);

	if (outcome != TOOL_USAGE)
		print_summary(tool, &summary);
	return outcome;
}

const struct tool_command tool_import = {
	.name = "import",
	.operands = "FILE",
	.summary = "Import events from an NDJSON or JSON file.",
	.details = "An event is {\"stream\":TEXT, \"type\":TEXT, \"id\":UUID, \"data\":JSON, "
		   "\"metadata\":JSON, \"tags\":[TEXT...]}. For a payload that is not JSON, use "
		   "data_text or data_base64, and likewise for metadata. Events are stored in "
		   "the order of the file. With the read grant, you can rerun an "
		   "interrupted import without creating duplicates.\n\n"
		   "Examples:\n"
		   "  annal import events.ndjson.zst --rate 5000\n"
		   "  annal import other.json --map streamId=stream,eventType=type --keep created",
	.option_table = options,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
