/* `annal erase`: events lose what they say, after a look at what that would take, and a question. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "client/c/erase.h"
#include "client/tool/commands/erase_mask.h"
#include "client/tool/commands/erase_tags.h"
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
	bool dry_run, yes, allow_absent;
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
	{"allow-absent", 0, NULL,
	 "With --mask: accept events that lack its paths, without a warning",
	 TOOL_FLAG(allow_absent)},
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

/* ---- all of them, which may take several erasures ---- */

struct sum {
	uint64_t events, snapshots, first_position, position, until;
	json_t *erasures;        /* their numbers */
	json_t *streams, *types; /* objects whose keys are the names */
	json_t *unverified; /* the same, of streams whose snapshots may include erased events */
	json_t *cursor;     /* the last response's next_unverified, if it had one */
	bool more_unverified;
	json_t *missing;
	json_t *masked; /* an object from paths to counts */
	uint64_t unmatched, tags_in_metadata;
	bool lacks_types;     /* a response has listed only some */
	bool lacks_unmatched; /* the erasure is not a mask */
	json_t *losing_state; /* an object whose keys are stream names */
};

static void add_names(json_t *into, const json_t *names)
{
	const json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		json_object_set_new(into, json_string_value(name), json_null());
}

static void add_unverified(struct sum *sum, const json_t *remains)
{
	add_names(sum->unverified, json_object_get(remains, "unverified_snapshots"));
	json_decref(sum->cursor);
	sum->cursor = json_incref(json_object_get(remains, "next_unverified"));
}

static void add(struct sum *sum, const struct annal_erasure *erasure)
{
	json_t *remains =
		tool_json_from_msgpack(span_of(erasure->remains.data, erasure->remains.size));

	sum->events += erasure->events;
	sum->unmatched += (uint64_t)json_integer_value(json_object_get(remains, "unmatched"));
	sum->tags_in_metadata +=
		(uint64_t)json_integer_value(json_object_get(remains, "tags_in_metadata"));
	sum->lacks_types |= (size_t)json_integer_value(json_object_get(remains, "type_count")) >
			    json_array_size(json_object_get(remains, "types"));
	sum->lacks_unmatched |= json_object_get(remains, "unmatched") == NULL;
	add_names(sum->losing_state, json_object_get(remains, "streams_losing_state"));
	sum->snapshots += erasure->snapshots;
	if (sum->first_position == 0)
		sum->first_position = erasure->first_position;
	if (erasure->position > 0)
		sum->position = erasure->position;
	sum->until = erasure->until;
	if (erasure->erasure > 0)
		json_array_append_new(sum->erasures, tool_json_number(erasure->erasure));
	add_names(sum->streams, json_object_get(remains, "streams"));
	add_names(sum->types, json_object_get(remains, "types"));
	add_unverified(sum, remains);
	json_decref(remains);
	if (erasure->missing.size > 0)
		sum->missing = tool_json_from_msgpack(
			span_of(erasure->missing.data, erasure->missing.size));
}

static void begin(struct sum *sum)
{
	*sum = (struct sum){.erasures = json_array(),
			    .streams = json_object(),
			    .types = json_object(),
			    .masked = json_object(),
			    .losing_state = json_object(),
			    .unverified = json_object()};
}

static void drop(struct sum *sum)
{
	json_decref(sum->erasures);
	json_decref(sum->streams);
	json_decref(sum->types);
	json_decref(sum->unverified);
	json_decref(sum->cursor);
	json_decref(sum->missing);
	json_decref(sum->masked);
	json_decref(sum->losing_state);
}

static enum annal_code erase_all(struct tool *tool, struct annal_erase erase, struct sum *sum)
{
	int64_t show_ms = clock_monotonic_ms() + tool_progress_ms();
	struct annal_erasure erasure;
	enum annal_code code;
	struct span masked;
	char text[80];

	begin(sum);
	while ((code = erase_page(tool->client, &erase, &erasure, &masked)) == ANNAL_OK) {
		add(sum, &erasure);
		tool_mask_count(sum->masked, masked);
		if (erasure.next == 0)
			break;
		erase.from = erasure.next;
		erase.until = erasure.until;
		if (clock_monotonic_ms() >= show_ms) {
			snprintf(text, sizeof text, "erase: %llu events %s so far",
				 (unsigned long long)sum->events,
				 erase.dry_run ? "checked" : "erased");
			tool_progress_show_text(text);
			show_ms = clock_monotonic_ms() + tool_progress_ms();
		}
	}
	tool_progress_clear();
	return code;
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

/* Offers a command that erases the snapshots: version 1 of such a stream is gone, and every snapshot includes it. */
static void warn_of_snapshots(const struct sum *sum)
{
	if (json_object_size(sum->unverified) == 0 && !sum->more_unverified)
		return;
	tool_complain("erase: warning: snapshots of truncated streams may include selected events "
		      "that were garbage-collected, and are not erased. The streams are listed as "
		      "unverified_snapshots%s. Check each one with annal snapshot get STREAM, and "
		      "erase its snapshots with annal erase STREAM --versions 1",
		      sum->more_unverified ? ", but the list is incomplete; repeat the command "
					     "when all nodes are available"
					   : "");
}

static void warn_of_state_loss(const struct sum *sum)
{
	size_t count = json_object_size(sum->losing_state), shown = 0;
	const char *name;
	json_t *value;

	if (count == 0)
		return;
	tool_complain(
		"erase: warning: " ERASE_STATE_LOSS
		". If these snapshots hold nothing to erase, pass --keep-snapshots. Otherwise, "
		"save them with annal snapshot get, and store cleaned copies afterward:");
	json_object_foreach(sum->losing_state, name, value)
	{
		if (shown++ == 10) {
			fprintf(stderr, "  ... (--dry-run lists all %zu)\n", count);
			break;
		}
		fputs("  ", stderr);
		tool_print_cell(stderr, annal_text(name), 0);
		fputs("\n", stderr);
	}
}

static void print(struct tool *tool, struct sum *sum, bool dry_run)
{
	json_t *object = dry_run ? json_pack("{s:b}", "dry_run", true)
				 : json_pack("{s:O}", "erasures", sum->erasures);

	json_object_set_new(object, "events", tool_json_number(sum->events));
	if (json_object_size(sum->masked) > 0)
		json_object_set(object, "masked", sum->masked);
	if (!sum->lacks_unmatched)
		json_object_set_new(object, "unmatched", tool_json_number(sum->unmatched));
	json_object_set_new(object, "snapshots", tool_json_number(sum->snapshots));
	if (json_object_size(sum->losing_state) > 0)
		json_object_set_new(object, "streams_losing_state", names_of(sum->losing_state));
	if (!dry_run)
		json_object_set_new(object, "position", tool_json_number(sum->position));
	else if (sum->until > 0)
		json_object_set_new(object, "until", tool_json_number(sum->until));
	if (sum->missing != NULL)
		json_object_set(object, "missing", sum->missing);
	json_object_set_new(object, "streams_that_stay", names_of(sum->streams));
	json_object_set_new(object, "types_that_stay", names_of(sum->types));
	if (json_object_size(sum->unverified) > 0 || sum->more_unverified) {
		json_object_set_new(object, "unverified_snapshots", names_of(sum->unverified));
		json_object_set_new(object, "more_unverified", json_boolean(sum->more_unverified));
	}
	tool_print_object(tool, object);
	warn_of_snapshots(sum);
}

/* False: the answer was not yes, or nobody can be asked. */
static bool is_sure(const struct sum *sum)
{
	json_t *streams = names_of(sum->streams);

	if (isatty(STDIN_FILENO) != 1) {
		tool_complain("erase: cannot ask for confirmation without a terminal: use --yes to "
			      "erase %llu events, or --dry-run to preview",
			      (unsigned long long)sum->events);
		json_decref(streams);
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
	json_decref(streams);
	return tool_confirm(json_object_size(sum->masked) > 0
				    ? "Mask the events? This cannot be undone."
				    : "Erase them? This cannot be undone.");
}

static bool has_system_stream(const struct sum *sum)
{
	const char *name;
	json_t *value;

	json_object_foreach(sum->streams, name, value)
	{
		if (name[0] == '$')
			return true;
	}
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

static void print_notes(struct tool *tool, const struct annal_erase *erase, const struct sum *sum)
{
	if (erase->replacement.size > 0)
		tool_complain("erase: note: %s is permanent, so it must not contain personal data",
			      (erase->fields & ANNAL_ERASE_MASK) != 0 ? "a placeholder"
								      : "the replacement");
	if ((erase->replacement.size > 0 || erase->fields != 0) && has_system_stream(sum))
		tool_complain("erase: note: --replace and --fields do not apply to streams whose "
			      "names begin with '$'; their records are emptied completely");
	if (erase->until > sum->until)
		tool_complain("erase: note: the last position in the log is %llu, so the erasure "
			      "applies only up to that position",
			      (unsigned long long)sum->until);
	if (sum->events == 0 && sum->first_position > 0)
		tool_complain("erase: note: no stored event matches the selection; check it for "
			      "typos. The erasure still applies to matching events that were "
			      "deleted but remain in backups or on disk");
	if (sum->events > 0)
		tool_erase_warn_of_rules(tool, erase->fields, sum->masked,
					 sum->lacks_types ? NULL : sum->types);
	tool_erase_warn_of_listed_tags(sum->tags_in_metadata);
	warn_of_state_loss(sum);
}

/* ---- the command ---- */

static enum tool_exit choose(struct tool *tool, struct arguments *arguments)
{
	struct annal_erase *erase = &arguments->erase;
	const struct buffer *text =
		arguments->mask.size > 0 ? &arguments->mask : &arguments->replacement;
	struct error error;

	erase->replacement = (struct annal_bytes){text->data, text->size};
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
	struct sum sum;

	if (status != TOOL_DONE)
		return status;
	erase->dry_run = true;
	enum annal_code code = erase_all(tool, *erase, &sum);
	const bool is_unmatched = code == ANNAL_OK && sum.events > 0 && !arguments->allow_absent &&
				  tool_mask_warn_absent(sum.masked, sum.events, sum.unmatched);

	if (code == ANNAL_OK)
		print_notes(tool, erase, &sum);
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
	} else if (sum.first_position == 0) {
		tool_complain("erase: no event matches, so there is nothing to erase");
		status = TOOL_REFUSED;
	} else if (is_unmatched) {
		tool_complain("erase: " ERASE_MASK_UNMATCHED);
		status = TOOL_REFUSED;
	} else if (!arguments->yes && !is_sure(&sum)) {
		status = TOOL_REFUSED;
	} else {
		erase->until = sum.until; /* what was looked at, and no more */
		drop(&sum);
		erase->dry_run = false;
		if (erase_all(tool, *erase, &sum) == ANNAL_OK) {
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
	.timeout_ms = 60000,
	.run = run,
};
