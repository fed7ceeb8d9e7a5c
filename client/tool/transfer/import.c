/* `annal import`: parses the lines of a file into batches, which import_batches.c stores. */
#include "client/tool/transfer/import_inside.h"

#include "base/clock.h"
#include "base/memory.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"
#include <errno.h>
#include <inttypes.h>

#define RATE_BATCHES_PER_SECOND 20u
#define GIVE_UP_SECONDS         60u

enum { KEY_MAP = 256, KEY_KEEP, KEY_DROP, KEY_SOURCE, KEY_MARK_ERASED };

static const struct argp_option options[] = {
	{"rate", 'r', "N", 0, "Once the file is checked, store at most N events per second", 0},
	{"skip-bad", 's', NULL, 0, "Report and skip invalid lines and events; if any, exit with 1",
	 0},
	{"map", KEY_MAP, "NAME=FIELD,...", TOOL_OPTION_ADDS_UP, "Rename fields of the file", 0},
	{"keep", KEY_KEEP, "NAME,...", TOOL_OPTION_ADDS_UP,
	 "Move these fields into the event's metadata", 0},
	{"drop", KEY_DROP, "NAME,...", TOOL_OPTION_ADDS_UP, "Ignore these fields", 0},
	{"source", KEY_SOURCE, "NAME", 0,
	 "Treat events without IDs as new, and store them once per NAME", 0},
	{"mark-erased", KEY_MARK_ERASED, NULL, 0,
	 "Restore erasure flags, once all files are imported", 0},
	{"give-up", 'g', "DURATION", 0,
	 "Stop if nothing is acknowledged for this long; a bare number is seconds (default 1m)", 0},
	{0},
};

static void take_fields(struct argp_state *state, struct tool_fields *fields, int key, char *list)
{
	enum tool_field field = key == KEY_KEEP ? TOOL_FIELD_KEPT : TOOL_FIELD_DROPPED;
	struct error error;
	int status = key == KEY_MAP ? tool_fields_map(fields, list, &error)
				    : tool_fields_add(fields, list, field, &error);

	if (status != 0)
		argp_error(state, "--%s: %s",
			   key == KEY_MAP    ? "map"
			   : key == KEY_KEEP ? "keep"
					     : "drop",
			   error.message);
}

static error_t parse(int key, char *argument, struct argp_state *state)
{
	struct import_arguments *arguments = ((struct tool *)state->input)->arguments;

	switch (key) {
	case ARGP_KEY_INIT:
		arguments->from = "";
		return 0;
	case KEY_MAP:
	case KEY_KEEP:
	case KEY_DROP:
		take_fields(state, &arguments->fields, key, argument);
		return 0;
	case KEY_SOURCE:
		arguments->from = argument;
		return 0;
	case KEY_MARK_ERASED:
		arguments->marks_erased = true;
		return 0;
	case 'r':
		arguments->rate = tool_number(state, "--rate", argument, 1, 100000000);
		return 0;
	case 's':
		arguments->skip_bad = true;
		return 0;
	case 'g':
		arguments->give_up_seconds =
			tool_duration_s(state, "--give-up", argument, 1, 86400);
		return 0;
	case ARGP_KEY_ARG:
		tool_operand(state, &arguments->path, argument);
		return 0;
	case ARGP_KEY_END:
		if (arguments->path == NULL)
			argp_error(
				state,
				"an input file is required; use '-' to read from standard input");
		if (arguments->give_up_seconds == 0)
			arguments->give_up_seconds = GIVE_UP_SECONDS;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

/* ---- lines ---- */

static bool is_full(const struct import *import)
{
	const struct batch *batch = import->filling;
	uint64_t rate = import->arguments->rate;

	return batch->count == BATCH_EVENTS || batch->bytes.size >= BATCH_BYTES ||
	       (rate > 0 && batch->count >= rate / RATE_BATCHES_PER_SECOND);
}

static void take_line(struct import *import, struct span text)
{
	struct batch *batch = import->filling;
	struct batch_event *event = &batch->events[batch->count];
	struct tool_line *line = &event->line;
	struct error error;

	import->lines++;
	*event = (struct batch_event){.number = import->source.line};
	if (tool_line_parse(text, &import->fields, line, &batch->bytes, &error) != 0) {
		if (!import->arguments->skip_bad)
			import_flush(import);
		import_tell_bad(import, import->source.line, error.message);
		return;
	}
	if (line->is_document) {
		import_document(import);
		return;
	}
	const char *stream = batch_stream(batch, batch->count++);

	if (!line->has_id)
		tool_prescan_derive_id(&import->look, line, batch->bytes.data, text,
				       tool_order_number(&import->order, stream));
	event->misordered = tool_order_check(&import->order, line, stream, &error) != 0 ||
			    import_precedes_stored(import, stream);
	if (tool_line_has_blanks(line, batch->bytes.data) && import->with_blanks++ == 0)
		import->first_with_blanks = import->source.line;
	if (is_full(import))
		import_submit(import);
	if (import->lines == import->rejected_index && import_flush(import)) {
		tool_progress_clear();
		tool_complain("import: the check of the file ended at line %" PRIu64
			      ", which the cluster rejected then but accepts now; run the command "
			      "again to resume",
			      import->source.line);
		import_stop(import, TOOL_REFUSED);
	}
}

static void read_lines(struct import *import)
{
	struct error error;
	struct span text;
	int status = 1;

	import->source.on_idle = import_flush;
	import->source.idle_arg = import;
	/* An interruption can truncate the last line. */
	while (!import->stop && (status = tool_source_next(&import->source, &text, &error)) == 1 &&
	       !tool_interrupted) {
		if (text.size > 0)
			take_line(import, text);
		if (import->lines % 64 == 0)
			import_poll(import, 0);
	}
	import_poll(import, 0);
	if (import_flush(import) && status < 0) {
		tool_progress_clear();
		tool_complain("import: %s", error.message);
		import_stop(import, TOOL_REFUSED);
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

static struct import *new_import(struct tool *tool, const struct import_arguments *arguments)
{
	struct import *import = memory_zeroed(1, sizeof *import);

	import->tool = tool;
	import->arguments = arguments;
	import->filling = &import->batches[0];
	import->sending = &import->batches[1];
	import->append_limit = BATCH_EVENTS;
	buffer_init(&import->filling->bytes);
	buffer_init(&import->sending->bytes);
	map_init(&import->append.streams);
	map_init(&import->renumbered);
	map_init(&import->readable);
	import->begin_ns = clock_monotonic_ns();
	import->progress_ms = import->begin_ns / 1000000;
	tool_order_init(&import->order);
	import->fields = arguments->fields;
	import->fields.takes_documents = true;
	import->look = (struct tool_prescan){.tool = tool,
					     .source = &import->source,
					     .fields = &import->fields,
					     .from = arguments->from,
					     .skip_bad = arguments->skip_bad};
	return import;
}

static void free_import(struct import *import)
{
	tool_source_close(&import->source);
	tool_order_close(&import->order);
	buffer_close(&import->filling->bytes);
	buffer_close(&import->sending->bytes);
	map_close(&import->append.streams);
	map_close(&import->renumbered);
	map_close(&import->readable);
	map_close(&import->successors);
	map_close(&import->successor_lines);
	buffer_close(&import->marks);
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
	if (import->lines == 0 && import->outcome == TOOL_DONE)
		tool_complain("import: %s has no events", import->source.name);
	if (import->marked > 0)
		tool_complain("import: %" PRIu64 " events were marked as erased", import->marked);
	if (import->unmarked > 0)
		tool_complain("import: %" PRIu64
			      " events were imported without some of their fields, and are not "
			      "marked as erased; once all files are imported, repeat this import "
			      "with --mark-erased and the grants `read` and `erase`",
			      import->unmarked);
	if (import->unreadable_marks > 0)
		tool_complain("import: %" PRIu64
			      " erased events cannot be read, and were not marked; undelete their "
			      "streams, or get the grant `read` for them",
			      import->unreadable_marks);
	if (import->unmarkable > 0)
		tool_complain("import: %" PRIu64
			      " events are not marked as erased, because they have data, metadata "
			      "and tags; if their data is a replacement, erase them by ID "
			      "with `annal erase --fields data --replace`",
			      import->unmarkable);
	if (import->adjusted > 0)
		tool_complain("import: the original timestamp (\"created\") or version of %" PRIu64
			      " events was not preserved, because %s",
			      import->adjusted,
			      import->fields.keeps_times
				      ? "the store had later events, erasures or audit entries, "
					"or the file skips versions or "
					"counts them from 0"
				      : "this cluster cannot preserve them; --keep created,version "
					"saves the original values in the metadata");
	if (import->outcome == TOOL_INTERRUPTED && import->lines == 0)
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
	import->outcome = tool_prescan_run(&import->look);
	import->bad = import->outcome == TOOL_DONE ? 0 : import->look.bad_events;
	if (import->outcome != TOOL_DONE)
		return;
	import_find_insertions(import);
	import->longest_gap_ns = 0;
	if (tool_interrupted)
		import_stop(import, TOOL_INTERRUPTED);
	if (import->stop)
		return;
	import->storing_since_ns = import->acknowledged_ns = clock_monotonic_ns();
	read_lines(import);
	import->waiting_since_ns = clock_monotonic_ns();
	if (import->arguments->marks_erased)
		import_erased_mark(import);
	if (import->outcome == TOOL_DONE && import->bad > 0)
		import->outcome = TOOL_REFUSED;
	tool_progress_clear();
}

static enum tool_exit import_all(struct tool *tool, const struct import_arguments *arguments,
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
	const struct import_arguments arguments = {
		.path = path, .give_up_seconds = GIVE_UP_SECONDS, .from = ""};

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
	.options = options,
	.parse = parse,
	.arguments_size = sizeof(struct import_arguments),
	.run = run,
};
