/* `annal group`: its command line, and the subcommands that manage consumer groups. */
#include "client/tool/commands/commands.h"

#include "base/limits.h"
#include "base/mp_tree.h"
#include "base/time_text.h"
#include "client/tool/commands/group_run.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/confirm.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

#define HOUR_MS      3600000
#define PARKED_PAGE  1000u
#define PARKED_SHOWN 100u

struct arguments {
	struct annal_group group;
	uint64_t delay_ms, if_revision, limit;
	const char *member, *widen;
	bool all, yes, has_after, has_max_attempts, has_retry, has_delay, has_revision;
	struct buffer positions; /* uint64_t */
	struct buffer command;   /* char * */
};

static const struct tool_verb verbs[] = {
	{"put", 1, 1, "group put NAME [FILTER...] [OPTION...]"},
	{"get", 1, 1, "group get NAME"},
	{"list", 0, 0, "group list [--prefix TEXT]"},
	{"run", 1, 1, "group run NAME -- COMMAND [ARGUMENT...]"},
	{"unpark", 1, 1, "group unpark NAME {POSITION... | --all}"},
	{"skip", 1, 1, "group skip NAME POSITION..."},
	{"reset", 1, 1, "group reset NAME [--after POSITION] [FILTER...]"},
	{"delete", 1, 1, "group delete NAME"},
	{0},
};

/* ---- the command line ---- */

static bool has_filters(const struct tool *tool)
{
	return tool->query_is_whole || !tool_query_is_empty(tool->query);
}

static bool defines_group(const struct tool *tool)
{
	return tool_verb_is(tool, "put") || tool_verb_is(tool, "reset");
}

/* `--prefix` is one of the filters, but `list` applies it to the names of groups. Returns NULL unless it is the only filter. */
static const char *name_prefix(const struct tool *tool)
{
	const struct annal_query_item *item = tool->built_query.items;

	if (tool->query_is_whole || tool->built_query.count != 1 ||
	    item->types.count + item->tags.count + item->categories.count > 0)
		return NULL;
	return item->stream_prefix;
}

static void check_arguments(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;
	bool has_positions = arguments->positions.size > 0, all = arguments->all;

	if (has_filters(tool) && !defines_group(tool) &&
	    !(tool_verb_is(tool, "list") && name_prefix(tool) != NULL))
		argp_error(state, "filters apply only to `group put` and `group reset`; `group "
				  "list` accepts only a single --prefix");
	if (has_filters(tool) && all)
		argp_error(state, "--all cannot be combined with filters");
	if (tool_verb_is(tool, "get") && arguments->group.from_end)
		argp_error(state, "--after must be a numeric position when used with `group get`");
	if (tool_verb_is(tool, "get") && arguments->limit > PARKED_PAGE)
		argp_error(state,
			   "--limit is too high: `group get` shows at most %u parked events at a "
			   "time; use --after to see more",
			   PARKED_PAGE);
	if ((tool_verb_is(tool, "unpark") && has_positions == all) ||
	    (tool_verb_is(tool, "skip") && !has_positions) ||
	    (tool_verb_is(tool, "run") && arguments->command.size == 0))
		tool_want_usage(state, tool->verb);
	/* In struct annal_group, 0 means "unchanged". */
	if (arguments->has_max_attempts && arguments->group.max_attempts == 0)
		arguments->group.max_attempts = ANNAL_GROUP_ZERO;
	if (arguments->has_retry && arguments->group.retry_ms == 0)
		arguments->group.retry_ms = ANNAL_GROUP_ZERO;
	arguments->group.if_revision = arguments->has_revision ? &arguments->if_revision : NULL;
}

/* Takes an operand after the group's name. */
static void take_operand(struct argp_state *state, struct arguments *arguments, char *text)
{
	const char *verb = ((const struct tool *)state->input)->words[0];

	if (strcmp(verb, "run") == 0) {
		/* Without `--`, the command's options would be taken for ours. */
		if (state->quoted == 0)
			argp_error(state, "missing `--` before the command to run; usage: annal "
					  "group run NAME -- COMMAND [ARGUMENT...]");
		buffer_append(&arguments->command, (const void *)&text, sizeof text);
	} else if (strcmp(verb, "unpark") == 0 || strcmp(verb, "skip") == 0) {
		uint64_t position = tool_number(state, "POSITION", text, 1, UINT64_MAX);

		buffer_append(&arguments->positions, &position, sizeof position);
	} else {
		tool_take_word(state, text);
	}
}

static void take_key(struct argp_state *state, struct arguments *arguments, char *text)
{
	struct annal_group *group = &arguments->group;

	if (strcmp(text, "stream") == 0) {
		group->key = ANNAL_KEY_STREAM;
	} else if (strcmp(text, "none") == 0) {
		group->key = ANNAL_KEY_NONE;
	} else if (strncmp(text, "tag:", strlen("tag:")) == 0 && strlen(text) > strlen("tag:")) {
		group->key = ANNAL_KEY_TAG;
		group->key_tag = text + strlen("tag:");
	} else {
		argp_error(state,
			   "--key: invalid value '%s': expected `stream`, `none` or `tag:PREFIX`",
			   text);
	}
}

static void take_after(struct argp_state *state, struct arguments *arguments, char *text)
{
	arguments->group.from_end = strcmp(text, "end") == 0;
	if (!arguments->group.from_end)
		arguments->group.after = tool_number(state, "--after", text, 0, UINT64_MAX);
}

static const struct tool_option options[] = {
	{NULL, 0, "POSITION", .take = take_operand, .adds_up = true},
	{"all", 0, NULL,
	 "With `put` and `reset`: select every event. With `unpark`: retry every parked event",
	 TOOL_FLAG(all), .verbs = "put reset unpark"},
	{"key", 0, "KEY",
	 "Which events are handled in order: those of one `stream` (default), those with the same "
	 "tag that starts with PREFIX (`tag:PREFIX`), or `none`",
	 .take = take_key, .verbs = "put reset"},
	{"after", 0, "POSITION",
	 "Start a new or reset group after this position (default 0), or `end` for only new "
	 "events. With `get`: show the parked events after it",
	 .take = take_after, TOOL_GIVEN(has_after), .verbs = "put reset get"},
	{"lease-ms", 0, "DURATION", "How long a dead worker keeps its events (default 30s)",
	 TOOL_MS(group.lease_ms, TOOL_BARE_MS, 100, HOUR_MS), .verbs = "put reset"},
	{"max-attempts", 0, "N", "Park an event after N failures; 0 means never (default 10)",
	 TOOL_NUMBER(group.max_attempts, 0, UINT16_MAX), TOOL_GIVEN(has_max_attempts),
	 .verbs = "put reset"},
	{"retry-ms", 0, "DURATION",
	 "The delay before the first retry, which then doubles (default 1s)",
	 TOOL_MS(group.retry_ms, TOOL_BARE_MS, 0, HOUR_MS), TOOL_GIVEN(has_retry),
	 .verbs = "put reset"},
	{"max-parked", 0, "N", "Halt the group at N parked events (default 1000)",
	 TOOL_NUMBER(group.max_parked, 1, LIMIT_GROUP_PARKED), .verbs = "put reset"},
	{"delay", 0, "DURATION",
	 "Deliver each event only once it is this old, such as `15m` (default 0)",
	 TOOL_MS(delay_ms, TOOL_BARE_REJECTED, 0, LIMIT_GROUP_DELAY_MS), TOOL_GIVEN(has_delay),
	 .verbs = "put reset"},
	{"widen", 0, "ACTION",
	 "Allow wider filters, and `deliver` or `skip` the earlier events that only they match",
	 TOOL_TEXT(widen), .verbs = "put"},
	{"if-revision", 0, "N", "Fail unless the group is at revision N (0 if it must not exist)",
	 TOOL_NUMBER(if_revision, 0, UINT64_MAX), TOOL_GIVEN(has_revision), .verbs = "put reset"},
	{"yes", 0, NULL, "Do not ask for confirmation on a terminal", TOOL_FLAG(yes),
	 .verbs = "reset delete"},
	{"limit", 0, "N",
	 "With `get`: show up to N parked events (default 100). With `run`: exit after N events "
	 "have succeeded",
	 TOOL_NUMBER(limit, 1, INT64_MAX), .verbs = "get run"},
	{"member", 0, "NAME", "The worker's name in `group get` (default HOST:PID)",
	 TOOL_TEXT(member), .verbs = "run"},
	{0},
};

/* ---- get, list ---- */

static json_t *as_json(const struct annal_group_info *info)
{
	json_t *object = tool_json_from_msgpack(span_of(info->fields.data, info->fields.size));
	int64_t next_due_ns = annal_group_delay_of(info).next_due_ns;
	char next_due[40];

	if (next_due_ns != 0) {
		time_text_format(next_due_ns, next_due);
		json_object_set_new(object, "next_due", json_string(next_due));
	} else {
		json_object_del(object, "next_due");
	}
	if (info->metadata.size == 0)
		json_object_del(object, "metadata");
	json_t *stopped = json_object_get(json_object_get(object, "details"), "stopped");

	if (stopped != NULL)
		json_object_set_new(object, "failure", json_pack("{s:O}", "reason", stopped));
	json_object_del(object, "details");
	return object;
}

static void print_parked(const struct tool *tool, const json_t *events)
{
	static const struct tool_column columns[] = {
		{"position", "PARKED", 12}, {"attempts", "ATTEMPTS", 8}, {"reason", "REASON", 0}};
	struct tool_rows rows;

	putchar('\n');
	tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
	for (size_t i = 0; i < json_array_size(events); i++)
		tool_rows_print(&rows, json_incref(json_array_get(events, i)));
	tool_rows_end(&rows);
}

static enum tool_exit run_get(struct tool *tool, const struct arguments *arguments)
{
	uint32_t limit = arguments->limit > 0 ? (uint32_t)arguments->limit : PARKED_SHOWN;
	struct annal_groups *found;

	if (annal_group_get(tool->client, tool->words[1], arguments->group.after, limit, &found) !=
	    ANNAL_OK)
		return tool_failed(tool->client, "group");
	const struct annal_group_info *info = &found->items[0];
	json_t *object = as_json(info);
	json_t *parked = json_incref(json_object_get(object, "parked_events"));
	bool is_table = tool_format(tool) == TOOL_FORMAT_TABLE;

	if (is_table)
		json_object_del(object, "parked_events");
	tool_print_object(tool, object);
	if (is_table && info->parked_events_count > 0)
		print_parked(tool, parked);
	if (info->parked_events_count == limit && info->parked > limit)
		tool_complain("note: to see more parked events, add --after %" PRIu64,
			      info->parked_events[limit - 1].position);
	if (info->halted)
		tool_complain("note: the group is halted because it has too many parked events; "
			      "use `annal group unpark` or `annal group skip`");
	json_decref(parked);
	annal_groups_free(found);
	return TOOL_DONE;
}

static void print_row(struct tool_rows *rows, const struct annal_group_info *info)
{
	json_t *object = as_json(info);

	if (rows->format == TOOL_FORMAT_TABLE) {
		uint64_t delay_ms = annal_group_delay_of(info).delay_ms;
		char delay[32] = "-";

		if (delay_ms > 0)
			time_text_format_duration(delay_ms, delay);
		json_object_set_new(object, "delay", json_string(delay));
		json_object_set_new(object, "members", tool_json_number(info->members_count));
		json_object_set_new(object, "halted", json_string(info->halted ? "yes" : "no"));
	}
	tool_rows_print(rows, object);
}

static enum tool_exit run_list(struct tool *tool)
{
	static const struct tool_column columns[] = {
		{"group", "GROUP", -30}, {"lag_ms", "LAG_MS", 10}, {"waiting", "WAITING", 7},
		{"leased", "LEASED", 6}, {"parked", "PARKED", 6},  {"members", "MEMBERS", 7},
		{"halted", "HALTED", 6}, {"delay", "DELAY", 6}};
	struct annal_list list = {.prefix = name_prefix(tool)};
	struct annal_groups *page, *last = NULL;
	struct tool_rows rows;
	enum annal_code code;

	while ((code = annal_group_list(tool->client, &list, &page)) == ANNAL_OK) {
		if (last == NULL)
			tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
		annal_groups_free(last);
		last = page;
		for (size_t i = 0; i < page->count; i++)
			print_row(&rows, &page->items[i]);
		if (page->end)
			break;
		list.after = page->next; /* points into `last` */
	}
	if (last != NULL)
		tool_rows_end(&rows);
	annal_groups_free(last);
	return code == ANNAL_OK ? TOOL_DONE : tool_failed(tool->client, "group");
}

/* ---- put, reset, delete ---- */

static void show_loss(const struct tool *tool, const struct annal_group_info *info)
{
	const struct annal_group *group = &((const struct arguments *)tool->arguments)->group;

	if (info == NULL)
		tool_complain("this will discard the progress of consumer group %s, whose state "
			      "the leader cannot read",
			      tool->words[1]);
	else
		tool_complain(
			"this will discard the progress of consumer group %s, which has reached "
			"position %" PRIu64 " and has %" PRIu64 " waiting, %" PRIu64
			" leased and %" PRIu64 " parked events",
			tool->words[1], info->floor, info->waiting, info->leased, info->parked);
	if (tool_verb_is(tool, "delete"))
		tool_complain(
			"the group's workers will stop; the events themselves will not be deleted");
	else if (group->from_end)
		tool_complain("the group's workers will skip all existing events");
	else
		tool_complain("the group's workers will receive every matching event after "
			      "position %" PRIu64
			      ", including events that they have already handled",
			      group->after);
}

/* Returns whether the error reports a corrupt group, and if so sets the revision that a reset must expect. */
static bool reports_corruption(const struct annal_error *error, uint64_t *revision)
{
	MP_UNPACK(fields, span_of(error->fields.data, error->fields.size));

	return mp_equals(mp_get(fields, "reason"), "corrupt") &&
	       mp_u64(mp_get(fields, "revision"), revision);
}

/*
 * Checks that the group exists, and asks for confirmation on a terminal. Returns TOOL_DONE to proceed. A corrupt group cannot be
 * read, but resetting or deleting it is the remedy.
 */
static enum tool_exit confirm_loss(struct tool *tool, const char *question, uint64_t *revision)
{
	bool asks = !((const struct arguments *)tool->arguments)->yes && tool_is_interactive();
	struct annal_groups *found = NULL;
	enum annal_code code = annal_group_get(tool->client, tool->words[1], 0, 1, &found);

	if (code != ANNAL_OK && !reports_corruption(annal_client_error(tool->client), revision))
		return tool_failed(tool->client, "group");
	const struct annal_group_info *info = code == ANNAL_OK ? &found->items[0] : NULL;

	if (info != NULL)
		*revision = info->revision;
	if (asks)
		show_loss(tool, info);
	annal_groups_free(found);
	return !asks || tool_confirm(question) ? TOOL_DONE : TOOL_REFUSED;
}

static bool group_exists(struct annal_client *client, const char *name)
{
	struct annal_groups *found = NULL;
	bool exists = annal_group_get(client, name, 0, 1, &found) == ANNAL_OK;

	annal_groups_free(found);
	return exists;
}

static enum tool_exit report_put_error(struct tool *tool, const struct annal_group *group)
{
	const struct annal_error *error = annal_client_error(tool->client);
	struct span argument = span_of(error->argument.data, error->argument.size);
	bool is_about_query = span_equal_string(argument, "query");
	bool is_about_key = span_equal_string(argument, "key");
	enum tool_exit outcome = tool_failed(tool->client, "group");

	if (is_about_query && group->query == NULL)
		tool_complain("  hint: select the group's events with --all, or with a filter such "
			      "as --type%s",
			      group->reset ? ". Its key, delay and other settings were lost too, "
					     "so specify them again"
					   : "");
	else if ((is_about_query || is_about_key) && !group->reset &&
		 group_exists(tool->client, group->name))
		tool_complain(
			"  hint: to widen the query, add `--widen deliver` or `--widen skip`; for "
			"any other change of the query or key, use `annal group reset`");
	return outcome;
}

static enum tool_exit run_put_or_reset(struct tool *tool, const struct arguments *arguments)
{
	struct annal_group group = arguments->group;
	uint64_t revision = 0, confirmed_revision = 0, earlier_events = 0;
	struct annal_bytes warning;
	const struct annal_group_put_options more = {
		.size = sizeof more,
		.delay_ms = arguments->has_delay ? &arguments->delay_ms : NULL,
		.warning = &warning,
		.widen = arguments->widen,
		.earlier_events = &earlier_events};

	group.name = tool->words[1];
	group.reset = tool_verb_is(tool, "reset");
	group.revision = &revision;
	if (has_filters(tool) || arguments->all)
		group.query = &tool->built_query;
	if (group.reset) {
		enum tool_exit confirmed =
			confirm_loss(tool, "Reset the group?", &confirmed_revision);

		if (confirmed != TOOL_DONE)
			return confirmed;
		if (group.if_revision == NULL)
			group.if_revision = &confirmed_revision;
	} else if (tool->must_be_new && group_exists(tool->client, group.name)) {
		tool_complain("group: '%s' already exists; use `annal group put` to change it",
			      group.name);
		return TOOL_USAGE;
	} else if (arguments->has_after && group_exists(tool->client, group.name)) {
		tool_complain("note: --after has no effect because the group already exists; use "
			      "`annal group reset` to change its position");
	}
	if (annal_group_put_with(tool->client, &group, &more) != ANNAL_OK)
		return report_put_error(tool, &group);
	if (warning.size > 0)
		tool_complain("warning: %.*s", (int)warning.size, (const char *)warning.data);
	tool_print_object(
		tool, json_pack("{s:s, s:s, s:o, s:o*}", "group", group.name, tool->verb->name,
				"done", "revision", tool_json_number(revision), "earlier_events",
				earlier_events > 0 ? tool_json_number(earlier_events) : NULL));
	return TOOL_DONE;
}

static enum tool_exit run_delete(struct tool *tool)
{
	uint64_t revision;
	enum tool_exit confirmed = confirm_loss(tool, "Delete the group?", &revision);

	if (confirmed != TOOL_DONE)
		return confirmed;
	return annal_group_delete(tool->client, tool->words[1]) == ANNAL_OK
		       ? tool_print_done(tool, "delete")
		       : tool_failed(tool->client, "group");
}

/* ---- unpark, skip, run ---- */

static enum tool_exit run_unpark_or_skip(struct tool *tool, const struct arguments *arguments)
{
	const uint64_t *positions = (const void *)arguments->positions.data;
	size_t given = arguments->positions.size / sizeof *positions;
	const char *name = tool->words[1];
	uint64_t count;
	enum annal_code code =
		tool_verb_is(tool, "skip")
			? annal_group_skip(tool->client, name, positions, given, &count)
			: annal_group_unpark(tool->client, name, positions, given, &count);

	if (code != ANNAL_OK)
		return tool_failed(tool->client, "group");
	tool_print_object(tool, json_pack("{s:o}", "count", tool_json_number(count)));
	if (count >= given)
		return TOOL_DONE;
	tool_complain("ignored %" PRIu64
		      " of the %zu specified positions because those events are not parked; run "
		      "`annal group get` to list the parked events",
		      given - count, given);
	return TOOL_REFUSED;
}

static enum tool_exit run_worker(struct tool *tool, struct arguments *arguments)
{
	const char *const end = NULL;

	buffer_append(&arguments->command, (const void *)&end, sizeof end);
	const struct group_run worker = {.group = tool->words[1],
					 .member = arguments->member,
					 .command = (char *const *)(void *)arguments->command.data,
					 .limit = arguments->limit};

	return group_run(tool->client, &worker);
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	enum tool_exit outcome;

	if (defines_group(tool))
		outcome = run_put_or_reset(tool, arguments);
	else if (tool_verb_is(tool, "get"))
		outcome = run_get(tool, arguments);
	else if (tool_verb_is(tool, "list"))
		outcome = run_list(tool);
	else if (tool_verb_is(tool, "delete"))
		outcome = run_delete(tool);
	else if (tool_verb_is(tool, "run"))
		outcome = run_worker(tool, arguments);
	else
		outcome = run_unpark_or_skip(tool, arguments);
	buffer_close(&arguments->positions);
	buffer_close(&arguments->command);
	return outcome;
}

const struct tool_command tool_group = {
	.name = "group",
	.operands = "put NAME\nget NAME\nlist [--prefix TEXT]\nrun NAME -- COMMAND [ARGUMENT...]\n"
		    "unpark NAME {POSITION... | --all}\nskip NAME POSITION...\nreset NAME\n"
		    "delete NAME",
	.summary = "Manage consumer groups, and run a command for each event.",
	.details =
		"`put` creates a group for the events that match the filters, or changes its "
		"options, and with --widen can widen its filters. `reset` discards its progress, "
		"and can also change its filters and key. "
		"`unpark` retries parked events, and `skip` marks them as done.\n\n"
		"`run` starts COMMAND once per event, with the event as a line of JSON on standard "
		"input, and with ANNAL_GROUP and ANNAL_ATTEMPT in its environment. Exit code 0 "
		"acknowledges the event, 65 parks it, and any other result retries it. Start "
		"several workers to share the events. SIGINT or SIGTERM stops a worker once the "
		"current command has ended; a second signal terminates the command.\n\n"
		"Examples:\n"
		"  annal group put billing --type OrderPlaced --max-attempts 5\n"
		"  annal group put timeouts --type OrderPlaced --delay 15m\n"
		"  annal group get billing\n"
		"  annal group unpark billing --all",
	.option_table = options,
	.verbs = verbs,
	.check = check_arguments,
	.arguments_size = sizeof(struct arguments),
	.takes_query = true,
	.run = run,
};
