/* `annal snapshot` and `annal load`. */
#include "client/tool/commands/commands.h"

#include "base/time_text.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/cell.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"

#include <inttypes.h>

struct arguments {
	const char *type;
	struct buffer data;
	bool has_data, raw;
	uint64_t version, max_version;
};

static const struct tool_verb verbs[] = {
	{"get", 1, 1, "snapshot get STREAM [--max-version N] [--raw]"},
	{"put", 2, 2, "snapshot put STREAM VERSION --data DATA [--type TYPE]"},
	{"delete", 1, 1, "snapshot delete STREAM"},
	{0},
};

static void check_words(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;
	bool puts = tool_verb_is(tool, "put");

	if (arguments->has_data != puts)
		tool_want_usage(state, tool->verb);
	if (puts)
		arguments->version = tool_number(state, "VERSION", tool->words[2], 1, INT64_MAX);
}

static const struct tool_option options[] = {
	{"data", 'd', "DATA", "The state as text, @FILE, or - for stdin (required)",
	 TOOL_PAYLOAD(data), TOOL_GIVEN(has_data), .verbs = "put"},
	{"type", 'T', "TYPE", "A label for the state's format", TOOL_TEXT(type), .verbs = "put"},
	{"max-version", 'm', "N", "The latest snapshot up to version N",
	 TOOL_NUMBER(max_version, 1, INT64_MAX), .verbs = "get"},
	{"raw", 'r', NULL, "Print only the raw data", TOOL_FLAG(raw), .verbs = "get"},
	{0},
};

/* ---- output ---- */

/* {"version":…,"type":…,"created":…,"data":…} */
static void append_snapshot(struct buffer *into, const struct annal_snapshot *snapshot)
{
	char head[96], created[40];

	time_text_format(snapshot->created_ns, created);
	snprintf(head, sizeof head,
		 "{\"version\":%" PRIu64 ",\"created\":\"%s\",\"type\":", snapshot->version,
		 created);
	buffer_append_string(into, head);
	json_write_string(into, span_of(snapshot->type.data, snapshot->type.size));
	buffer_append_string(into, ",");
	tool_json_payload(into, "data", snapshot->data, TOOL_PAYLOAD_SHOWN);
	buffer_append_string(into, "}");
}

static bool write_out(struct buffer *text)
{
	bool good = text->size == 0 || fwrite(text->data, 1, text->size, stdout) == text->size;

	buffer_clear(text);
	return good;
}

static void print_table(const struct annal_snapshot *snapshot)
{
	char created[40];
	struct buffer data;

	time_text_format(snapshot->created_ns, created);
	buffer_init(&data);
	tool_table_data(&data, snapshot->data);
	printf("snapshot of version %" PRIu64 "%s", snapshot->version,
	       snapshot->type.size > 0 ? ", " : "");
	tool_print_cell(stdout, snapshot->type, 0);
	printf(", %.19s: %.*s\n", created, (int)data.size,
	       data.size > 0 ? (const char *)data.data : "");
	buffer_close(&data);
}

static enum tool_exit run_get(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_snapshot snapshot;
	struct buffer text;
	bool good = true;

	if (annal_snapshot_get(tool->client, tool->words[1], arguments->max_version, &snapshot) !=
	    ANNAL_OK)
		return tool_failed(tool->client, "snapshot");
	buffer_init(&text);
	if (arguments->raw) {
		buffer_append_span(&text, span_of(snapshot.data.data, snapshot.data.size));
		good = write_out(&text);
	} else if (tool_format(tool) == TOOL_FORMAT_TABLE) {
		print_table(&snapshot);
	} else {
		append_snapshot(&text, &snapshot);
		buffer_append_string(&text, "\n");
		good = write_out(&text);
	}
	buffer_close(&text);
	return good ? TOOL_DONE : TOOL_REFUSED;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	const char *verb = tool->words[0], *stream = tool->words[1];
	const struct annal_snapshot snapshot = {
		.version = arguments->version,
		.type = annal_text(arguments->type != NULL ? arguments->type : ""),
		.data = {arguments->data.data, arguments->data.size},
	};
	enum annal_code code;

	if (strcmp(verb, "get") == 0)
		return run_get(tool);
	if (strcmp(verb, "put") == 0)
		code = annal_snapshot_put(tool->client, stream, &snapshot);
	else
		code = annal_snapshot_delete(tool->client, stream);
	buffer_close(&arguments->data);
	return code == ANNAL_OK ? tool_print_done(tool, verb)
				: tool_failed(tool->client, "snapshot");
}

const struct tool_command tool_snapshot = {
	.name = "snapshot",
	.operands = "get STREAM\nput STREAM VERSION --data DATA\ndelete STREAM",
	.summary = "Store, fetch or delete stream snapshots.",
	.details = "Example:\n"
		   "  annal snapshot put Order-42 1 --type Order --data '{\"total\":12}'",
	.option_table = options,
	.verbs = verbs,
	.check = check_words,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};

/* ---- load ---- */

/* Prints the events of the page at hand, then those of further pages. */
struct loading {
	struct tool *tool;
	const struct annal_aggregate *aggregate;
	struct annal_iterator *iterator;
	size_t at;
	bool erased; /* the last event was */
};

static enum annal_code next_event(struct loading *loading, const struct annal_event **event)
{
	const struct annal_aggregate *aggregate = loading->aggregate;

	*event = NULL;
	if (loading->at < aggregate->count) {
		*event = &aggregate->events[loading->at++];
		loading->erased = annal_aggregate_is_erased(aggregate, (*event)->position);
		return ANNAL_OK;
	}
	if (aggregate->end)
		return ANNAL_OK;
	const struct annal_read read = {.stream = loading->tool->words[0], .from = aggregate->next};
	enum annal_code code = loading->iterator != NULL
				       ? annal_iterator_next(loading->iterator, event)
				       : tool_iterate(loading->tool->client, &read, false,
						      &loading->iterator, event);

	loading->erased =
		code == ANNAL_OK && *event != NULL && annal_iterator_is_erased(loading->iterator);
	return code;
}

static enum annal_code print_loaded_table(struct loading *loading, bool *written)
{
	const struct annal_event *event;
	struct tool_printer printer;
	enum annal_code code;

	printf("version %" PRIu64 "\n", loading->aggregate->version);
	if (loading->aggregate->snapshot != NULL)
		print_table(loading->aggregate->snapshot);
	tool_printer_begin(&printer, TOOL_FORMAT_TABLE);
	while ((code = next_event(loading, &event)) == ANNAL_OK && event != NULL && *written) {
		printer.erased = loading->erased;
		*written = tool_print_event(&printer, event);
	}
	tool_printer_end(&printer);
	return code;
}

static enum annal_code print_loaded_json(struct loading *loading, bool *written)
{
	const struct annal_aggregate *aggregate = loading->aggregate;
	bool compact = tool_format(loading->tool) == TOOL_FORMAT_NDJSON;
	const struct annal_event *event;
	enum annal_code code;
	struct buffer text;
	char head[96];

	buffer_init(&text);
	buffer_append_string(&text, "{\"stream\":");
	json_write_string(&text, span_of_string(loading->tool->words[0]));
	snprintf(head, sizeof head,
		 ",\"version\":%" PRIu64 ",\"head\":%" PRIu64 ",\"snapshot\":", aggregate->version,
		 aggregate->head);
	buffer_append_string(&text, head);
	if (aggregate->snapshot != NULL)
		append_snapshot(&text, aggregate->snapshot);
	else
		buffer_append_string(&text, "null");
	buffer_append_string(&text, ",\"events\":[");
	for (bool first = true; *written; first = false) {
		code = next_event(loading, &event);
		if (code != ANNAL_OK || event == NULL)
			break;
		buffer_append_string(&text, first ? "" : ",");
		buffer_append_string(&text, compact ? "" : "\n");
		tool_event_line(&text, event, TOOL_PAYLOAD_SHOWN);
		if (loading->erased)
			tool_mark_erased(&text);
		*written = write_out(&text);
	}
	buffer_append_string(&text, "]}\n");
	if (*written && code == ANNAL_OK)
		*written = write_out(&text);
	buffer_close(&text);
	return code;
}

static enum tool_exit run_load(struct tool *tool)
{
	const struct annal_read_options marks = {.size = sizeof marks, .marks = true};
	struct annal_aggregate *aggregate;
	bool written = true;

	if (annal_load_with(tool->client, tool->words[0], &marks, &aggregate) != ANNAL_OK)
		return tool_failed(tool->client, "load");
	struct loading loading = {.tool = tool, .aggregate = aggregate};
	enum annal_code code = tool_format(tool) == TOOL_FORMAT_TABLE
				       ? print_loaded_table(&loading, &written)
				       : print_loaded_json(&loading, &written);

	if (code == ANNAL_OK && aggregate->count == 0 && aggregate->snapshot == NULL)
		tool_tell_why_empty(tool, "load", tool->words[0]);
	annal_iterator_free(loading.iterator);
	annal_aggregate_free(aggregate);
	if (code != ANNAL_OK)
		return tool_failed(tool->client, "load");
	return written ? TOOL_DONE : TOOL_REFUSED;
}

const struct tool_command tool_load = {
	.name = "load",
	.operands = "STREAM",
	.summary = "Show a stream's latest snapshot and the events after it.",
	.details = "Example:\n"
		   "  annal load Order-42 -o json",
	.missing_operand = "a stream name is required",
	.run = run_load,
};
