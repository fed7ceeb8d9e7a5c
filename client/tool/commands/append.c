/* `annal append`: one event, or a file of events in one atomic step. */
#include "client/tool/commands/commands.h"

#include "base/limits.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"
#include "client/tool/transfer/batch.h"
#include <errno.h>

#define CHECKS_MAX 256u

struct arguments {
	const char *stream, *type, *path;
	struct buffer data, metadata;
	const char *tags[LIMIT_TAGS];
	size_t tags_count;
	uint8_t id[ANNAL_ID_BYTES];
	bool has_id, has_expect;
	struct annal_expect expect;
	struct tool_query *queries[LIMIT_CONDITIONS];
	struct annal_condition conditions[LIMIT_CONDITIONS];
	size_t conditions_count;
	uint64_t after;
	struct annal_check checks[CHECKS_MAX];
	size_t checks_count;
	struct annal_checkpoint checkpoint;
	bool has_if_position, refuse_duplicate;
	struct tool_place created;
	uint64_t if_position;
	uint64_t first_version; /* 0: any */
	bool missed;
};

/* ---- arguments ---- */

static void take_tag(struct argp_state *state, struct arguments *arguments, char *tag)
{
	if (arguments->tags_count == LIMIT_TAGS)
		argp_error(state, "too many tags: an event can have at most %u tags", LIMIT_TAGS);
	arguments->tags[arguments->tags_count++] = tag;
}

static void add_listed_tag(void *arg, const char *tag)
{
	struct argp_state *state = arg;

	take_tag(state, ((struct tool *)state->input)->arguments, (char *)(uintptr_t)tag);
}

static void take_tags(struct argp_state *state, struct arguments *arguments, char *list)
{
	struct error error;

	(void)arguments;
	if (query_text_parse_list(list, add_listed_tag, state, &error) != 0)
		argp_error(state, "--tags: %s", error.message);
}

static void add_condition(struct argp_state *state, struct arguments *arguments, char *text)
{
	struct tool_query *query = tool_query_new();
	struct error error;

	if (arguments->conditions_count == LIMIT_CONDITIONS)
		argp_error(state, "too many conditions: an append can have at most %u conditions",
			   LIMIT_CONDITIONS);
	size_t at = arguments->conditions_count++;

	arguments->queries[at] = query;
	if (tool_query_parse(query, text, &error) != 0 ||
	    tool_query_build(query, &arguments->conditions[at].fail_if, &error) != 0)
		argp_error(state, "--if-none: %s", error.message);
}

static void add_check(struct argp_state *state, struct arguments *arguments, char *text)
{
	const char *version = "any",
		   *stream = tool_split(state, "--check", "STREAM=VERSION", text, &version);

	if (arguments->checks_count == CHECKS_MAX)
		argp_error(state, "too many checks: an append can have at most %u checks",
			   CHECKS_MAX);
	struct annal_check *check = &arguments->checks[arguments->checks_count++];

	*check = (struct annal_check){stream, tool_expect(state, "--check", version)};
	if (check->expect.kind == ANNAL_EXPECT_ANY)
		argp_error(state,
			   "--check does not accept 'any', because it would match every version; "
			   "specify a version number, 'no_stream' or 'stream_exists'");
}

static void check_all(struct argp_state *state, struct arguments *arguments)
{
	if (arguments->path != NULL &&
	    (arguments->stream != NULL || arguments->type != NULL || arguments->has_id ||
	     arguments->has_expect || arguments->tags_count > 0 || arguments->data.size > 0 ||
	     arguments->metadata.size > 0 || arguments->first_version != 0))
		argp_error(state, "--batch cannot be combined with a stream argument or event "
				  "options; specify the streams and events in the batch file");
	if (arguments->path == NULL && (arguments->stream == NULL || arguments->type == NULL))
		argp_error(state, "missing arguments: specify a stream and --type, or use --batch");
	for (size_t i = 0; i < arguments->conditions_count; i++)
		arguments->conditions[i].after = arguments->after;
}

static void take_checkpoint(struct argp_state *state, struct arguments *arguments, char *text)
{
	const char *position = "";

	arguments->checkpoint.consumer =
		tool_split(state, "--checkpoint", "CONSUMER=POSITION", text, &position);
	arguments->checkpoint.position =
		tool_number(state, "--checkpoint", position, 0, UINT64_MAX);
}

static void take_id(struct argp_state *state, struct arguments *arguments, char *text)
{
	if (!annal_id_parse(text, arguments->id))
		argp_error(state, "--id: '%s' is not a UUID (8-4-4-4-12 hexadecimal digits)", text);
}

static void take_expect(struct argp_state *state, struct arguments *arguments, char *text)
{
	arguments->expect = tool_expect(state, "--expect", text);
}

static const struct tool_option options[] = {
	{NULL, 0, "STREAM", TOOL_TEXT(stream)},
	{.help = "The event:"},
	{"type", 'T', "TYPE", "The event type (required)", TOOL_TEXT(type)},
	{"data", 'd', "DATA", "The data: text, @FILE, or - for stdin", TOOL_PAYLOAD(data)},
	{"metadata", 'm', "DATA", "The metadata, given like --data", TOOL_PAYLOAD(metadata)},
	{"tag", 'g', "TAG", "A tag; can be repeated", .take = take_tag, .adds_up = true},
	{"tags", 0, "TAG,...", "Comma-separated tags", .take = take_tags, .adds_up = true},
	{"id", 'i', "UUID", "The event ID, which makes the append safe to repeat", .take = take_id,
	 TOOL_GIVEN(has_id)},
	{"expect", 'e', "VERSION",
	 "The stream's expected version: a number, any, no_stream or stream_exists",
	 .take = take_expect, TOOL_GIVEN(has_expect)},
	{"created", 0, "TIME", "For imports: the event's original time", TOOL_TIME(created)},
	{"first-version", 0, "N",
	 "For imports: the event's original version; a new stream starts there",
	 TOOL_NUMBER(first_version, 1, LIMIT_FIRST_VERSION)},
	{.help = "Several events in one atomic append:"},
	{"batch", 'b', "FILE",
	 "An NDJSON file as for `annal import`, or - for stdin; \"expected_version\" in a stream's "
	 "first line acts as its --expect",
	 TOOL_TEXT(path)},
	{.help = "Conditions:"},
	{"if-none", 'x', "QUERY",
	 "Fail if any event matches QUERY (see `annal --help`); can be repeated",
	 .take = add_condition, .adds_up = true},
	{"after", 0, "POSITION", "Consider only events after this position",
	 TOOL_NUMBER(after, 0, INT64_MAX), .needs = "if-none"},
	{"check", 'c', "STREAM=VERSION",
	 "Fail unless another stream is at VERSION, given as for --expect", .take = add_check,
	 .adds_up = true},
	{"refuse-duplicate", 0, NULL,
	 "Fail if the IDs are already stored, instead of reporting a duplicate",
	 TOOL_FLAG(refuse_duplicate)},
	{"missed", 0, NULL, "On a conflict, print the conflicting events", TOOL_FLAG(missed)},
	{.help = "Checkpoint:"},
	{"checkpoint", 0, "CONSUMER=POSITION", "Store this checkpoint atomically with the events",
	 .take = take_checkpoint},
	{"epoch", 0, "N", "The checkpoint's epoch", TOOL_NUMBER(checkpoint.epoch, 1, UINT64_MAX),
	 .needs = "checkpoint"},
	{"if-position", 0, "N", "Fail unless the stored position is N (0 if there is none)",
	 TOOL_NUMBER(if_position, 0, UINT64_MAX), TOOL_GIVEN(has_if_position),
	 .needs = "checkpoint"},
	{0},
};

/* ---- results ---- */

static void print_result(const struct tool *tool, const uint8_t *id,
			 const struct annal_append_result *result)
{
	char text[ANNAL_ID_TEXT_BYTES];

	annal_id_format(id, text);
	tool_print_object(tool, json_pack("{s:I, s:I, s:s, s:b}", "position",
					  (json_int_t)result->position, "version",
					  (json_int_t)result->version, "id", text, "duplicate",
					  (int)result->duplicate));
}

static void print_batch_result(const struct tool *tool, size_t events,
			       const struct annal_append_result *result)
{
	json_t *versions = json_object();
	char name[LIMIT_STREAM_NAME_BYTES + 1];

	for (size_t i = 0; i < result->versions_count; i++) {
		const struct annal_stream_version *stream = &result->versions[i];

		tool_copy_text(name, sizeof name, stream->stream);
		json_object_set_new(versions, name, json_integer((json_int_t)stream->version));
	}
	tool_print_object(tool, json_pack("{s:I, s:I, s:I, s:b, s:o}", "events", (json_int_t)events,
					  "first_position", (json_int_t)result->first_position,
					  "position", (json_int_t)result->position, "duplicate",
					  (int)result->duplicate, "versions", versions));
}

/* Prints the missed events on stdout: the user has asked for them by --missed. */
static void print_missed(const struct tool *tool, const struct annal_error *error)
{
	struct tool_printer printer;

	tool_printer_begin(&printer, tool_format(tool));
	for (size_t i = 0; i < error->events_count; i++)
		if (!tool_print_event(&printer, &error->events[i]))
			break;
	tool_printer_end(&printer);
	MP_UNPACK(fields, span_of(error->fields.data, error->fields.size));

	if (mp_get(fields, "events") == NULL)
		tool_complain("note: the node did not return the missed events; --missed requires "
			      "the grant 'read' for every stream that could conflict");
}

static enum tool_exit refused(const struct tool *tool, bool missed)
{
	const struct annal_error *error = annal_client_error(tool->client);

	if (missed &&
	    (error->code == ANNAL_WRONG_EXPECTED_VERSION || error->code == ANNAL_CONDITION_FAILED))
		print_missed(tool, error);
	enum tool_exit status = tool_failed(tool->client, "append");

	/* A node that withholds the missed events also omits the version from its message. */
	if (missed && error->events_count == 0 && error->violations_count == 1)
		tool_list_violations(error);
	return status;
}

/* ---- the step ---- */

static enum annal_code append_step(struct tool *tool, const struct annal_append *append,
				   struct annal_append_result *result)
{
	static const int64_t epoch_ns[LIMIT_APPEND_EVENTS]; /* a `created_ns` of 0 means no time */
	const struct arguments *arguments = tool->arguments;
	bool is_epoch = arguments->created.given && arguments->created.time_ns == 0;
	const struct annal_append_options more = {
		.size = sizeof more,
		.if_position = arguments->has_if_position ? &arguments->if_position : NULL,
		.refuse_duplicate = arguments->refuse_duplicate,
		.first_versions = arguments->first_version != 0 ? &arguments->first_version : NULL,
		.each_created_ns = is_epoch ? epoch_ns : NULL,
		.created_ns = arguments->created.time_ns};

	return annal_append_with(tool->client, append, &more, result);
}

/* A blank at an end of a name is hard to see, and makes another name. */
static void warn_of_blanks(const char *what, const char *name)
{
	if (text_has_blank_end(span_of_string(name)))
		tool_complain("append: note: the %s \"%s\" starts or ends with a space", what,
			      name);
}

static enum tool_exit append_one(struct tool *tool, struct annal_append append)
{
	struct arguments *arguments = tool->arguments;
	struct annal_append_result result;

	if (!arguments->has_id)
		annal_new_id(arguments->id);
	const struct annal_new_event event = {
		.id = arguments->id,
		.type = arguments->type,
		.data = {arguments->data.data, arguments->data.size},
		.metadata = {arguments->metadata.data, arguments->metadata.size},
		.tags = arguments->tags,
		.tags_count = arguments->tags_count,
	};
	const struct annal_write write = {.stream = arguments->stream,
					  .expect = arguments->expect,
					  .events = &event,
					  .events_count = 1};

	warn_of_blanks("stream", arguments->stream);
	warn_of_blanks("type", arguments->type);
	for (size_t i = 0; i < arguments->tags_count; i++)
		warn_of_blanks("tag", arguments->tags[i]);
	append.writes = &write;
	append.writes_count = 1;
	if (append_step(tool, &append, &result) != ANNAL_OK)
		return refused(tool, arguments->missed);
	print_result(tool, arguments->id, &result);
	return TOOL_DONE;
}

static enum tool_exit append_batch(struct tool *tool, struct annal_append *append)
{
	struct arguments *arguments = tool->arguments;
	struct annal_append_result result;
	enum tool_exit outcome = TOOL_DONE;
	struct tool_batch *batch;
	struct error error;
	int status = tool_batch_read(&batch, arguments->path, &error);

	if (status != 0) {
		tool_complain("append: %s", error.message);
		return status == -EINVAL ? TOOL_REFUSED : TOOL_USAGE;
	}
	append->writes = tool_batch_writes(batch, &append->writes_count);
	if (append_step(tool, append, &result) != ANNAL_OK)
		outcome = refused(tool, arguments->missed);
	else
		print_batch_result(tool, tool_batch_events(batch), &result);
	tool_batch_free(batch);
	return outcome;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	struct annal_append append = {
		.checks = arguments->checks,
		.checks_count = arguments->checks_count,
		.conditions = arguments->conditions,
		.conditions_count = arguments->conditions_count,
		.checkpoint =
			arguments->checkpoint.consumer != NULL ? &arguments->checkpoint : NULL,
		.want_conflict_events = arguments->missed,
	};

	signal(SIGPIPE, SIG_IGN);
	enum tool_exit outcome =
		arguments->path != NULL ? append_batch(tool, &append) : append_one(tool, append);

	/* Reporting a failure would make a script append the events again. */
	if (outcome == TOOL_DONE && (fflush(stdout) != 0 || ferror(stdout))) {
		tool_complain("append: the events are stored, but the result cannot be written to "
			      "standard output");
		clearerr(stdout);
	}
	for (size_t i = 0; i < arguments->conditions_count; i++)
		tool_query_free(arguments->queries[i]);
	buffer_close(&arguments->data);
	buffer_close(&arguments->metadata);
	return outcome;
}

const struct tool_command tool_append = {
	.name = "append",
	.operands = "STREAM --type TYPE\n--batch FILE",
	.summary = "Append one event, or a file of events, atomically.",
	.details = "Examples:\n"
		   "  annal append Order-42 --type OrderPlaced --data '{\"total\":12}' \\\n"
		   "    --expect no_stream\n"
		   "  annal append Seat-7A --type SeatTaken --tags seat:7A,order:42 \\\n"
		   "    --if-none 'type=SeatTaken tag=seat:7A' --check Order-42=stream_exists",
	.option_table = options,
	.check = check_all,
	.operand_hint = "use --data to pass the event data",
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
