/* `annal erase`: events lose what they say, after a look at what that would take, and a question. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "client/c/erase.h"
#include "client/tool/commands/erase_mask.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/cell.h"
#include "client/tool/shared/confirm.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"

#include <string.h>
#include <unistd.h>

#define LIST_MAX 4096u

struct arguments {
	const char *stream;
	uint64_t numbers[LIST_MAX]; /* positions or versions */
	uint8_t ids[LIST_MAX][ANNAL_ID_BYTES];
	size_t positions, versions, ids_count;
	struct annal_erase erase;
	struct buffer replacement, mask;
	bool dry_run, yes, allow_absent, allow_state_loss, allow_unverified, allow_tag_copies;
};

/* ---- the command line ---- */

/* Returns a list's next item, or NULL. An empty list has one empty item, so that an unset variable cannot mean all events. */
static char *next_item(struct argp_state *state, char **list, size_t count)
{
	if (*list != NULL && count == LIST_MAX)
		argp_error(state, "too many events: at most %u can be specified in one command",
			   LIST_MAX);
	return strsep(list, ",");
}

static void take_positions(struct argp_state *state, struct arguments *arguments, char *text)
{
	for (char *item; (item = next_item(state, &text, arguments->positions)) != NULL;)
		arguments->numbers[arguments->positions++] =
			tool_number(state, "--position", item, 1, UINT64_MAX);
}

static void take_versions(struct argp_state *state, struct arguments *arguments, char *text)
{
	for (char *item; (item = next_item(state, &text, arguments->versions)) != NULL;)
		arguments->numbers[arguments->versions++] =
			tool_number(state, "--versions", item, 1, UINT64_MAX);
}

static void take_ids(struct argp_state *state, struct arguments *arguments, char *text)
{
	for (char *item; (item = next_item(state, &text, arguments->ids_count)) != NULL;)
		if (!annal_id_parse(item, arguments->ids[arguments->ids_count++]))
			argp_error(state,
				   "--id: '%s' is not a valid event ID: expected 32 hexadecimal "
				   "digits",
				   item);
}

static void take_fields(struct argp_state *state, struct arguments *arguments, char *list)
{
	static const char *const names[] = {"data", "metadata", "tags"};

	for (char *text; (text = strsep(&list, ",")) != NULL;) {
		unsigned i = 0;

		while (i < 3 && strcmp(text, names[i]) != 0)
			i++;
		if (i == 3)
			argp_error(state,
				   "--fields: invalid field '%s': expected data, metadata or tags",
				   text);
		arguments->erase.fields |= 1u << i;
	}
}

static void take_mask(struct argp_state *state, struct arguments *arguments, char *text)
{
	tool_mask_add(state, &arguments->mask, text);
	arguments->erase.fields |= ANNAL_ERASE_MASK;
}

static void check(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;
	bool by_query = !tool_query_is_empty(tool->query) || tool->query_is_whole;
	int ways = (arguments->positions > 0) + (arguments->ids_count > 0) +
		   (arguments->stream != NULL) + by_query;

	if (ways == 0)
		argp_error(state, "missing arguments: select the events to erase with a stream, a "
				  "query, --position or --id");
	if (ways > 1)
		argp_error(state, "select the events in only one way: by stream, by query, with "
				  "--position or with --id. To restrict a query to one stream, add "
				  "stream=NAME to the query");
	if (arguments->versions > 0 && arguments->stream == NULL)
		argp_error(state, "--versions requires a stream name");
	if (arguments->erase.until > 0 &&
	    arguments->positions + arguments->ids_count + arguments->versions > 0)
		argp_error(state, "--until requires a stream name or a query");
	if (arguments->allow_absent && arguments->mask.size == 0)
		argp_error(state, "--allow-absent requires --mask");
	if (arguments->mask.size > 0 &&
	    (arguments->replacement.size > 0 || (arguments->erase.fields & ANNAL_ERASE_DATA) != 0))
		argp_error(state, "--mask cannot be combined with --replace or --fields data, "
				  "which erase all data");
}

static const struct tool_option options[] = {
	{NULL, 0, "STREAM", TOOL_TEXT(stream)},
	{"position", 0, "N[,N...]", "Erase the events at these positions", .take = take_positions,
	 .adds_up = true},
	{"id", 0, "ID[,ID...]", "Erase the events with these IDs", .take = take_ids,
	 .adds_up = true},
	{"versions", 0, "N[,N...]", "Erase only these versions of STREAM", .take = take_versions,
	 .adds_up = true},
	{.name = "version"},
	{"until", 0, "POSITION",
	 "With a stream or query: the last position to erase (default: the head)",
	 TOOL_NUMBER(erase.until, 1, UINT64_MAX)},
	{"fields", 0, "NAME[,NAME...]",
	 "The fields to erase: data, metadata, tags (default: all three, or none with --mask)",
	 .take = take_fields, .adds_up = true},
	{"mask", 0, "PATH[=JSON]",
	 "Overwrite only this JSON value, by default with null; repeatable", .take = take_mask,
	 .adds_up = true},
	{"allow-absent", 0, NULL, "With --mask: accept events that lack its paths",
	 TOOL_FLAG(allow_absent)},
	{"allow-tag-copies", 0, NULL, "Accept tags that keep an erased value",
	 TOOL_FLAG(allow_tag_copies)},
	{"allow-state-loss", 0, NULL,
	 "Erase snapshots even if they are a truncated stream's only state",
	 TOOL_FLAG(allow_state_loss)},
	{"allow-unverified", 0, NULL,
	 "Accept snapshots that may keep the data of garbage-collected events",
	 TOOL_FLAG(allow_unverified)},
	{"replace", 0, "DATA",
	 "Replace the data instead of emptying it: text, @FILE, or - for stdin",
	 TOOL_PAYLOAD(replacement)},
	{"reason", 0, "TEXT", "A reason, stored permanently; do not include personal data",
	 TOOL_TEXT(erase.reason)},
	{"keep-snapshots", 0, NULL, "Keep the streams' snapshots, which are otherwise erased too",
	 TOOL_FLAG(erase.keep_snapshots)},
	{"dry-run", 0, NULL, "Only show what would be erased", TOOL_FLAG(dry_run)},
	{"yes", 0, NULL, "Do not ask", TOOL_FLAG(yes)},
	{0},
};

/* ---- requests ---- */

/* A response, with all pages of its unverified snapshots. */
struct sum {
	uint64_t events, snapshots, first_position, position, until, erasure;
	json_t *result;
	json_t *remains, *masked; /* borrowed from the result; NULL if it has none */
	json_t *unverified; /* its keys are the streams whose snapshots may include erased events */
	json_t *cursor;     /* the last response's next_unverified, if it had one */
	bool more_unverified;
};

static void add_unverified(struct sum *sum, const json_t *remains)
{
	const json_t *names = json_object_get(remains, "unverified_snapshots");

	for (size_t i = 0; i < json_array_size(names); i++)
		json_object_set_new(sum->unverified, json_string_value(json_array_get(names, i)),
				    json_null());
	json_decref(sum->cursor);
	sum->cursor = json_incref(json_object_get(remains, "next_unverified"));
}

static void drop(struct sum *sum)
{
	json_decref(sum->result);
	json_decref(sum->unverified);
	json_decref(sum->cursor);
	*sum = (struct sum){0};
}

/* Replaces the contents of `sum`, which starts zeroed. */
static enum annal_code send_request(struct tool *tool, const struct annal_erase *erase,
				    struct sum *sum)
{
	struct annal_erasure erasure;
	struct span result;
	const enum annal_code code =
		erase_with_result(tool->client, erase, tool->timeout_ms == 0, &erasure, &result);

	drop(sum);
	if (code != ANNAL_OK)
		return code;
	*sum = (struct sum){.events = erasure.events,
			    .snapshots = erasure.snapshots,
			    .first_position = erasure.first_position,
			    .position = erasure.position,
			    .until = erasure.until,
			    .erasure = erasure.erasure,
			    .result = tool_json_from_msgpack(result),
			    .unverified = json_object()};
	sum->remains = json_object_get(sum->result, "remains");
	sum->masked = json_object_get(sum->result, "masked");
	add_unverified(sum, sum->remains);
	return ANNAL_OK;
}

/* Fetches the rest of the unverified snapshots. Sets more_unverified if a request fails. */
static enum tool_exit list_unverified(struct tool *tool, const struct annal_erase *erase,
				      struct sum *sum)
{
	int64_t show_ms = clock_monotonic_ms() + tool_progress_ms();
	enum annal_code code = ANNAL_OK;
	struct annal_erasure page;
	char text[80];

	if (!json_is_string(sum->cursor))
		return TOOL_DONE;
	while (json_is_string(sum->cursor)) {
		if (clock_monotonic_ms() >= show_ms) {
			snprintf(text, sizeof text,
				 "erase: listing unverified snapshots: %zu streams so far",
				 json_object_size(sum->unverified));
			tool_progress_show_text(text);
			show_ms = clock_monotonic_ms() + tool_progress_ms();
		}
		code = annal_erase_unverified(tool->client, erase, json_string_value(sum->cursor),
					      &page);
		if (code != ANNAL_OK)
			break;
		json_t *remains =
			tool_json_from_msgpack(span_of(page.remains.data, page.remains.size));

		add_unverified(sum, remains);
		json_decref(remains);
	}
	tool_progress_clear();
	sum->more_unverified = !json_is_null(sum->cursor);
	return code == ANNAL_OK ? TOOL_DONE
				: tool_failed(tool->client, "erase: listing unverified snapshots");
}

/* ---- what is said ---- */

static json_t *names_of(json_t *object)
{
	json_t *names = json_array();
	const char *name;
	json_t *value;

	json_object_foreach(object, name, value) json_array_append_new(names, json_string(name));
	return names;
}

/* Prints the node's reason to reject the erasure, with options in place of the protocol's parameters. */
static void print_rejection(const char *prefix, const char *message)
{
	static const char *const options_of[][2] = {{" allow_absent", " --allow-absent"},
						    {" allow_tag_copies", " --allow-tag-copies"},
						    {" allow_state_loss", " --allow-state-loss"},
						    {" allow_unverified", " --allow-unverified"},
						    {" keep_snapshots", " --keep-snapshots"}};
	const size_t count = sizeof options_of / sizeof options_of[0];
	struct buffer text = {0};

	while (*message != '\0') {
		size_t i = 0;

		while (i < count &&
		       strncmp(message, options_of[i][0], strlen(options_of[i][0])) != 0)
			i++;
		if (i < count)
			buffer_append_string(&text, options_of[i][1]);
		else
			buffer_append(&text, message, 1);
		message += i < count ? strlen(options_of[i][0]) : 1;
	}
	tool_complain("erase: %s: %.*s", prefix, (int)text.size, (const char *)text.data);
	buffer_close(&text);
}

static void copy_member(json_t *into, const char *name, const json_t *from, const char *key)
{
	if (json_object_get(from, key) != NULL)
		json_object_set(into, name, json_object_get(from, key));
}

static void print(struct tool *tool, struct sum *sum, bool dry_run)
{
	json_t *object =
		dry_run ? json_pack("{s:b}", "dry_run", true) : json_pack("{s:[]}", "erasures");

	if (!dry_run && sum->erasure > 0)
		json_array_append_new(json_object_get(object, "erasures"),
				      tool_json_number(sum->erasure));
	copy_member(object, "erasures", sum->result, "erasures");
	json_object_set_new(object, "events", tool_json_number(sum->events));
	copy_member(object, "masked", sum->result, "masked");
	copy_member(object, "unmatched", sum->remains, "unmatched");
	copy_member(object, "tag_copies", sum->remains, "tag_copies");
	json_object_set_new(object, "snapshots", tool_json_number(sum->snapshots));
	copy_member(object, "streams_losing_state", sum->remains, "streams_losing_state");
	if (!dry_run)
		json_object_set_new(object, "position", tool_json_number(sum->position));
	else if (sum->until > 0)
		json_object_set_new(object, "until", tool_json_number(sum->until));
	copy_member(object, "missing", sum->result, "missing");
	copy_member(object, "streams_that_stay", sum->remains, "streams");
	copy_member(object, "types_that_stay", sum->remains, "types");
	if (json_object_size(sum->unverified) > 0 || sum->more_unverified) {
		json_object_set_new(object, "unverified_snapshots", names_of(sum->unverified));
		json_object_set_new(object, "more_unverified", json_boolean(sum->more_unverified));
	}
	tool_print_object(tool, object);
}

/* False: the answer was not yes, or nobody can be asked. */
static bool is_sure(const struct sum *sum)
{
	const json_t *streams = json_object_get(sum->remains, "streams");

	if (isatty(STDIN_FILENO) != 1) {
		tool_complain("erase: cannot ask for confirmation without a terminal: use --yes to "
			      "erase %llu events, or --dry-run to preview",
			      (unsigned long long)sum->events);
		return false;
	}
	fprintf(stderr, "%llu event%s, starting at position %llu", (unsigned long long)sum->events,
		sum->events == 1 ? "" : "s", (unsigned long long)sum->first_position);
	if (sum->snapshots > 0)
		fprintf(stderr, "; snapshots of %llu stream%s", (unsigned long long)sum->snapshots,
			sum->snapshots == 1 ? "" : "s");
	fputs(".\n", stderr);
	tool_mask_show(sum->masked);
	fprintf(stderr, "These stream names will remain. Check them for personal data:\n");
	for (size_t i = 0; i < json_array_size(streams) && i < 10; i++) {
		fputs("  ", stderr);
		tool_print_cell(stderr, annal_text(json_string_value(json_array_get(streams, i))),
				0);
		fputs("\n", stderr);
	}
	if (json_array_size(streams) > 10)
		fprintf(stderr, "  ... (--dry-run lists more)\n");
	return tool_confirm(json_object_size(sum->masked) > 0
				    ? "Mask the events? This cannot be undone."
				    : "Erase them? This cannot be undone.");
}

static bool has_system_stream(const struct sum *sum)
{
	const json_t *streams = json_object_get(sum->remains, "streams");

	for (size_t i = 0; i < json_array_size(streams); i++)
		if (json_string_value(json_array_get(streams, i))[0] == '$')
			return true;
	return false;
}

static bool names_metadata_stream(const struct annal_query *query)
{
	for (size_t i = 0; query != NULL && i < query->count; i++)
		for (size_t j = 0; j < query->items[i].streams.count; j++)
			if (strncmp(query->items[i].streams.items[j], "$$", 2) == 0)
				return true;
	return false;
}

static void print_notes(const struct annal_erase *erase, const struct sum *sum)
{
	if (erase->replacement.size > 0)
		tool_complain("erase: note: %s is permanent, so it must not contain personal data",
			      (erase->fields & ANNAL_ERASE_MASK) != 0 ? "a placeholder"
								      : "the replacement");
	if ((erase->replacement.size > 0 || erase->fields % ANNAL_ERASE_ALLOW_ABSENT != 0) &&
	    has_system_stream(sum))
		tool_complain("erase: note: --replace and --fields do not apply to streams whose "
			      "names begin with '$'; their records are emptied completely");
	if (erase->until > sum->until)
		tool_complain("erase: note: the last position in the log is %llu, so the erasure "
			      "applies only up to that position",
			      (unsigned long long)sum->until);
	if (sum->events == 0 && sum->snapshots > 0)
		tool_complain("erase: note: the selected events were garbage-collected, so the "
			      "erasure applies only to snapshots and backups");
	else if (sum->events == 0 && sum->first_position > 0)
		tool_complain("erase: note: no stored event matches the selection; check it for "
			      "typos. The erasure still applies to matching events that were "
			      "deleted but remain in backups or on disk");
}

/* ---- the command ---- */

static enum tool_exit choose(struct tool *tool, struct arguments *arguments)
{
	struct annal_erase *erase = &arguments->erase;
	const struct buffer *text =
		arguments->mask.size > 0 ? &arguments->mask : &arguments->replacement;
	struct error error;

	erase->replacement = (struct annal_bytes){text->data, text->size};
	erase->fields |= (arguments->allow_absent ? ANNAL_ERASE_ALLOW_ABSENT : 0U) |
			 (arguments->allow_state_loss ? ANNAL_ERASE_ALLOW_STATE_LOSS : 0U) |
			 (arguments->allow_unverified ? ANNAL_ERASE_ALLOW_UNVERIFIED : 0U) |
			 (arguments->allow_tag_copies ? ANNAL_ERASE_ALLOW_TAG_COPIES : 0U);
	erase->count = arguments->positions + arguments->versions + arguments->ids_count;
	if (arguments->positions > 0) {
		erase->positions = arguments->numbers;
	} else if (arguments->ids_count > 0) {
		erase->ids = (const uint8_t (*)[ANNAL_ID_BYTES])arguments->ids;
	} else if (arguments->versions > 0) {
		erase->stream = arguments->stream;
		erase->versions = arguments->numbers;
	} else {
		if (arguments->stream != NULL &&
		    (tool_query_add(tool->query, TOOL_QUERY_STREAM, arguments->stream, &error) !=
			     0 ||
		     tool_query_build(tool->query, &tool->built_query, &error) != 0)) {
			tool_complain("erase: %s", error.message);
			return TOOL_USAGE;
		}
		erase->query = &tool->built_query;
	}
	return TOOL_DONE;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	struct annal_erase *erase = &arguments->erase;
	enum tool_exit status = choose(tool, arguments);
	struct sum sum = {0};

	if (status != TOOL_DONE)
		return status;
	erase->dry_run = true;
	const enum annal_code code = send_request(tool, erase, &sum);
	const char *rejection = json_string_value(json_object_get(sum.remains, "rejection"));

	if (code == ANNAL_OK)
		print_notes(erase, &sum);
	if (code != ANNAL_OK) {
		status = tool_failed(tool->client, "erase");
		if (code == ANNAL_INVALID_ARGUMENT && names_metadata_stream(erase->query))
			tool_complain(
				"erase: erasing a stream also erases its metadata. To erase only "
				"the metadata, list its versions with annal read '$$NAME', and "
				"then run annal erase '$$NAME' --versions N,...");
	} else if (arguments->dry_run) {
		status = list_unverified(tool, erase, &sum);
		print(tool, &sum, true);
		if (rejection != NULL)
			print_rejection("warning: this erasure would be rejected", rejection);
	} else if (rejection != NULL) {
		print_rejection("nothing was erased", rejection);
		status = TOOL_REFUSED;
	} else if (sum.first_position == 0) {
		tool_complain("erase: no event matches, so there is nothing to erase");
		status = TOOL_REFUSED;
	} else if (!arguments->yes && !is_sure(&sum)) {
		status = TOOL_REFUSED;
	} else {
		erase->until = sum.until; /* what was looked at, and no more */
		erase->dry_run = false;
		if (send_request(tool, erase, &sum) == ANNAL_OK) {
			status = list_unverified(tool, erase, &sum);
			print(tool, &sum, false);
		} else {
			status = tool_failed(tool->client, "erase");
		}
	}
	drop(&sum);
	buffer_close(&arguments->replacement);
	buffer_close(&arguments->mask);
	return status;
}

const struct tool_command tool_erase = {
	.name = "erase",
	.operands = "STREAM [--versions N,...]\n--type TYPE ...\n--position N,...\n--id ID,...",
	.summary = "Permanently erase the data, metadata and tags of events.",
	.details =
		"The events keep their position, stream, type, ID and timestamp. The command shows "
		"what it would erase and asks for confirmation.\n\n"
		"Examples:\n"
		"  annal erase Customer-7 --reason 'request 2026-118'\n"
		"  annal erase --tag customer:7 --mask 'data.sender.name=\"erased\"'\n"
		"  annal erase --tag email:anna@example.org --dry-run",
	.option_table = options,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.takes_query = true,
	.run = run,
};
