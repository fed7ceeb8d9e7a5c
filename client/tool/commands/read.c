/* `annal read` and `annal event`. */
#include "client/tool/commands/commands.h"

#include "base/time_text.h"
#include "client/tool/shared/cell.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

struct arguments {
	const char *stream;
	bool all, skip_erased, linearizable;
	struct annal_read read;
	struct tool_place from, since, until;
	bool has_to;
	uint64_t to;
	struct tool_stream_query of_stream; /* used if a stream is read between times */
	uint64_t limit;                     /* of all pages together; 0: none */
	uint64_t printed;                   /* events */
};

/* Between two places in the wrong order there is nothing, whatever the store has. */
static void check_range(struct argp_state *state, const struct arguments *arguments)
{
	const struct tool_place *from = &arguments->from;
	bool backward = arguments->read.backward;

	if (arguments->has_to && from->given && !from->is_time &&
	    (backward ? arguments->to > from->number : arguments->to < from->number))
		argp_error(state, "invalid range: --to %llu comes before --from %llu%s",
			   (unsigned long long)arguments->to, (unsigned long long)from->number,
			   backward ? " when reading --backward"
				    : ": use --backward to read in that direction");
	if (arguments->since.given && arguments->until.given &&
	    arguments->since.time_ns >= arguments->until.time_ns)
		argp_error(state, "--until must be later than --since");
}

static void check_read(struct argp_state *state, struct arguments *arguments)
{
	struct tool *tool = state->input;
	bool chosen = !tool_query_is_empty(tool->query);

	if (chosen && arguments->stream != NULL)
		argp_error(state, "a stream argument cannot be combined with filters; use --query "
				  "'stream=NAME type=...' instead");
	if ((arguments->all || chosen) == (arguments->stream != NULL))
		argp_error(
			state,
			"missing arguments: specify a stream, --all, or a filter such as --type");
	if (arguments->stream != NULL && arguments->read.system)
		argp_error(state, "--system requires --all");
	if (chosen && arguments->read.system)
		argp_error(state, "--system cannot be combined with filters, because filters never "
				  "match system records");
	if (arguments->stream != NULL && arguments->skip_erased)
		argp_error(state, "--skip-erased cannot be combined with a stream argument; use "
				  "--query 'stream=NAME' instead");
	if (arguments->from.given &&
	    (arguments->read.backward ? arguments->until.given : arguments->since.given))
		argp_error(state, "--from cannot be combined with --%s",
			   arguments->read.backward ? "until" : "since");
	check_range(state, arguments);
	arguments->read.query = &tool->built_query;
	if (arguments->linearizable)
		arguments->read.consistency = ANNAL_CONSISTENCY_LINEARIZABLE;
}

static const struct tool_option read_options[] = {
	{NULL, 0, "STREAM", TOOL_TEXT(stream)},
	{"all", 'a', NULL, "Use the whole log instead of one stream", TOOL_FLAG(all)},
	{"from", 'f', "N",
	 "The first version (for the whole log: position), or a TIME as for `annal at`",
	 TOOL_PLACE(from)},
	{"to", 0, "N", "The last version or position, inclusive", TOOL_NUMBER(to, 0, UINT64_MAX),
	 TOOL_GIVEN(has_to)},
	{"since", 0, "TIME", "Only events since this time, such as 1h", TOOL_TIME(since)},
	{"until", 0, "TIME", "Only events before this time", TOOL_TIME(until)},
	{"backward", 'b', NULL, "Newest first", TOOL_FLAG(read.backward)},
	{"limit", 'n', "N", "Read at most N events", TOOL_NUMBER(limit, 1, INT64_MAX)},
	{"system", 0, NULL, "With --all: include system records", TOOL_FLAG(read.system)},
	{"skip-erased", 0, NULL, "Omit erased events", TOOL_FLAG(skip_erased)},
	{"linearizable", 'l', NULL, "Include every append acknowledged before the read",
	 TOOL_FLAG(linearizable)},
	{0},
};

/*
 * Finds the position or version to begin at. Times never go back from one position to the next, so
 * a time has one place.
 */
static enum annal_code find_begin(struct annal_client *client, struct arguments *arguments)
{
	bool backward = arguments->read.backward;
	const struct tool_place *begin = arguments->from.given ? &arguments->from
					 : backward            ? &arguments->until
							       : &arguments->since;
	enum annal_code code = ANNAL_OK;

	if (arguments->stream != NULL && begin->is_time) {
		code = tool_stream_query(client, arguments->stream, &arguments->of_stream);
		arguments->read.stream = NULL;
		arguments->read.query = &arguments->of_stream.query;
	}
	if (code == ANNAL_OK && begin->given)
		code = tool_place_find(client, begin, &arguments->read.from);
	if (backward && begin->is_time && arguments->read.from > 1)
		arguments->read.from--;
	return code;
}

/* Returns whether the event is outside the range. A backward read starts outside it if the whole log is later. */
static bool is_beyond(const struct arguments *arguments, const struct annal_event *event)
{
	uint64_t place = arguments->stream != NULL ? event->version : event->position;
	const struct tool_place *begin =
		arguments->from.given ? &arguments->from : &arguments->until;

	if (arguments->has_to &&
	    (arguments->read.backward ? place < arguments->to : place > arguments->to))
		return true;
	if (arguments->read.backward && begin->is_time && event->created_ns >= begin->time_ns)
		return true;
	if (arguments->read.backward)
		return arguments->since.given && event->created_ns < arguments->since.time_ns;
	return arguments->until.given && event->created_ns >= arguments->until.time_ns;
}

/* Prints events up to the limit. Returns the code of the first failure. */
static enum annal_code print_all(struct tool *tool, struct arguments *arguments, bool *written)
{
	struct annal_iterator *iterator;
	const struct annal_event *event;
	struct tool_printer printer;
	enum annal_code code = tool_iterate(tool->client, &arguments->read, arguments->skip_erased,
					    &iterator, &event);

	if (code == ANNAL_OK)
		tool_printer_begin(&printer, tool_format(tool));
	else
		goto done;
	*written = true;
	while (code == ANNAL_OK && event != NULL && *written && !is_beyond(arguments, event)) {
		printer.erased = annal_iterator_is_erased(iterator);
		*written = tool_print_event(&printer, event);
		if (printer.count == arguments->limit)
			break;
		code = annal_iterator_next(iterator, &event);
	}
	tool_printer_end(&printer);
	arguments->printed = printer.count;
done:
	annal_iterator_free(iterator);
	return code;
}

/* Other stores read a category or a type as if it were a stream. */
static enum tool_exit read_failed(struct tool *tool, const char *stream)
{
	enum tool_exit status = tool_failed(tool->client, "read");

	if (stream == NULL || annal_client_error(tool->client)->code != ANNAL_STREAM_NOT_FOUND)
		return status;
	if (strncmp(stream, "$et-", 4) == 0)
		tool_complain("  hint: to read all events of that type, run `annal read --type %s`",
			      stream + 4);
	else if (strncmp(stream, "$ce-", 4) == 0 || strpbrk(stream, "$-") == NULL)
		tool_complain("  hint: to read all streams in that category, run `annal read "
			      "--category %s`",
			      stream[0] == '$' ? stream + 4 : stream);
	return status;
}

static enum tool_exit run_read(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	bool written = true;

	arguments->read.stream = arguments->stream;
	if (arguments->limit > 0 && arguments->limit < 1000)
		arguments->read.limit = (uint32_t)arguments->limit;
	if (arguments->stream == NULL)
		tool_tell_narrowed(tool);
	if (find_begin(tool->client, arguments) != ANNAL_OK ||
	    print_all(tool, arguments, &written) != ANNAL_OK)
		return read_failed(tool, arguments->stream);
	if (arguments->stream != NULL && arguments->printed == 0)
		tool_tell_why_empty(tool, "read", arguments->stream);
	return written ? TOOL_DONE : TOOL_REFUSED;
}

const struct tool_command tool_read = {
	.name = "read",
	.operands = "STREAM\n--all\n--type TYPE ...",
	.summary = "Read events from a stream or the whole log.",
	.details = "Examples:\n"
		   "  annal read Order-42 --backward --limit 10\n"
		   "  annal read --all --since 1h\n"
		   "  annal read --type OrderPlaced --tag customer:7",
	.option_table = read_options,
	.check = check_read,
	.arguments_size = sizeof(struct arguments),
	.takes_query = true,
	.run = run_read,
};

/* ---- event ---- */

static bool is_number(const char *text, uint64_t *value)
{
	char *end;

	errno = 0;
	*value = strtoull(text, &end, 10);
	return text[0] >= '0' && text[0] <= '9' && *end == '\0' && errno == 0;
}

/* The page with the event, or ANNAL_MISUSE when `which` is none of the three forms. */
static enum annal_code find_event(struct annal_client *client, const char *which,
				  struct annal_page **page, bool *understood)
{
	uint8_t id[ANNAL_ID_BYTES];
	uint64_t number;
	char stream[1025];
	const char *at = strrchr(which, '@');

	*understood = true;
	if (is_number(which, &number))
		return annal_read_position(client, number, page);
	if (annal_id_parse(which, id))
		return annal_read_id(client, id, page);
	*understood =
		at != NULL && (size_t)(at - which) < sizeof stream && is_number(at + 1, &number);
	if (!*understood)
		return ANNAL_MISUSE;
	snprintf(stream, sizeof stream, "%.*s", (int)(at - which), which);
	return annal_read_version(client, stream, number, page);
}

static void print_part(const char *name, struct annal_bytes value)
{
	printf("%-15s ", name);
	tool_print_cell(stdout, value, 0);
	putchar('\n');
}

/* Prints the whole payload, under its name in JSON: data, data_text or data_base64. */
static void print_payload(const char *name, struct annal_bytes payload)
{
	struct buffer json, text;

	if (payload.size == 0)
		return;
	buffer_init(&json);
	buffer_init(&text);
	tool_json_payload(&json, name, payload, TOOL_PAYLOAD_SHOWN);
	visible_append_json(&text, buffer_span(&json));
	buffer_close(&json);
	const uint8_t *colon = memchr(text.data, ':', text.size);
	size_t head = (size_t)(colon - text.data);

	printf("%-15.*s ", (int)head - 2, (const char *)text.data + 1);
	fwrite(colon + 1, 1, text.size - head - 1, stdout);
	putchar('\n');
	buffer_close(&text);
}

/* Prints the event for people, one part a line. */
static void print_one(const struct annal_event *event)
{
	char id[ANNAL_ID_TEXT_BYTES], created[40];

	annal_id_format(event->id, id);
	time_text_format(event->created_ns, created);
	printf("%-15s %" PRIu64 "\n%-15s %" PRIu64 "\n", "position", event->position, "version",
	       event->version);
	print_part("stream", event->stream);
	print_part("type", event->type);
	print_part("id", annal_text(id));
	print_part("created", annal_text(created));
	for (size_t i = 0; i < event->tags_count; i++)
		print_part(i == 0 ? "tags" : "", event->tags[i]);
	print_payload("data", event->data);
	print_payload("metadata", event->metadata);
}

static enum tool_exit run_event(struct tool *tool)
{
	struct annal_page *page;
	struct tool_printer printer;
	bool understood;
	enum annal_code code = find_event(tool->client, tool->words[0], &page, &understood);

	if (!understood) {
		tool_complain("'%s' is not a position, an event ID or a reference of the form "
			      "STREAM@VERSION",
			      tool->words[0]);
		return TOOL_USAGE;
	}
	if (code != ANNAL_OK)
		return tool_failed(tool->client, "event");
	bool written = true, erased = annal_page_is_erased(page, page->events[0].position);

	if (tool_format(tool) == TOOL_FORMAT_TABLE) {
		print_one(&page->events[0]);
		if (erased)
			print_part("erased", annal_text("true"));
	} else {
		tool_printer_begin(&printer, tool_format(tool));
		printer.erased = erased;
		written = tool_print_event(&printer, &page->events[0]);
		tool_printer_end(&printer);
	}
	annal_page_free(page);
	return written ? TOOL_DONE : TOOL_REFUSED;
}

const struct tool_command tool_event = {
	.name = "event",
	.operands = "POSITION\nID\nSTREAM@VERSION",
	.summary = "Show one event.",
	.details = "Example:\n"
		   "  annal event Order-42@1",
	.missing_operand = "an event is required: a position, an ID or STREAM@VERSION",
	.run = run_event,
};
