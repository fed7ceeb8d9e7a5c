/* `annal timers list`: the pending timers, in the order of their due times. */
#include "client/tool/commands/commands.h"

#include "base/format/timer.h"
#include "base/mp.h"
#include "client/tool/shared/output.h"

#define PAGE_TIMERS 1000u

struct arguments {
	uint64_t limit; /* of all pages together; 0: none */
	bool late;
};

static const struct tool_verb verbs[] = {{"list", 0, 1, "timers list [CATEGORY]"}, {0}};

static const struct tool_option options[] = {
	{"late", 0, NULL, "Only timers whose time has passed", TOOL_FLAG(late)},
	{"limit", 'n', "N", "List at most N timers", TOOL_NUMBER(limit, 1, INT64_MAX)},
	{0},
};

/* Returns the page that follows `previous`, or the first one if that is NULL. Returns NULL if the call fails. */
static json_t *ask_page(struct tool *tool, const json_t *previous)
{
	const struct arguments *arguments = tool->arguments;
	const char *after = json_string_value(json_object_get(previous, "next"));
	const char *category = tool->word_count > 1 ? tool->words[1] : NULL;
	struct buffer params = {0};
	struct annal_bytes result;

	mp_write_map(&params, 1u + (after != NULL) + (category != NULL));
	mp_put_u64(&params, "limit",
		   arguments->limit > 0 && arguments->limit < PAGE_TIMERS ? arguments->limit
									  : PAGE_TIMERS);
	if (after != NULL)
		mp_put_string(&params, "after", after);
	if (category != NULL)
		mp_put_string(&params, "category", category);
	const enum annal_code code =
		annal_call(tool->client, ANNAL_TARGET_READ, "timer_list",
			   (struct annal_bytes){params.data, params.size}, &result);

	buffer_close(&params);
	return code == ANNAL_OK ? tool_json_from_msgpack(span_of(result.data, result.size)) : NULL;
}

/* Returns whether the list continues. */
static bool print_page(const struct arguments *arguments, struct tool_rows *rows, json_t *page)
{
	const int64_t now_s = json_integer_value(json_object_get(page, "time")) / 1000000000;
	const json_t *timers = json_object_get(page, "timers");

	for (size_t i = 0; i < json_array_size(timers); i++) {
		json_t *timer = json_array_get(timers, i);
		const char *due = json_string_value(json_object_get(timer, "due"));
		const bool is_late = due != NULL && timer_parse_time(span_of_string(due)) <= now_s;

		if (arguments->late && !is_late)
			return false;
		json_object_set_new(timer, "late", json_boolean(is_late));
		tool_rows_print(rows, json_incref(timer));
		if (rows->count == arguments->limit)
			return false;
	}
	const char *next = json_string_value(json_object_get(page, "next")); /* SECOND:POSITION */

	return next != NULL && !(arguments->late && strtoll(next, NULL, 10) > now_s);
}

static enum tool_exit run(struct tool *tool)
{
	static const struct tool_column columns[] = {{"due", "DUE", -20},
						     {"stream", "STREAM", -40},
						     {"position", "POSITION", 12},
						     {"late", "LATE", -5}};
	json_t *page = ask_page(tool, NULL);
	struct tool_rows rows;

	if (page == NULL)
		return tool_failed(tool->client, "timers");
	if (json_is_false(json_object_get(page, "fires")))
		tool_complain(
			"timers: this node has fire-timers = no, so no timer fires while it leads");
	tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
	while (page != NULL && print_page(tool->arguments, &rows, page)) {
		json_t *previous = page;

		page = ask_page(tool, previous);
		json_decref(previous);
	}
	const bool has_failed = page == NULL;

	tool_rows_end(&rows);
	json_decref(page);
	return has_failed ? tool_failed(tool->client, "timers") : TOOL_DONE;
}

const struct tool_command tool_timers = {
	.name = "timers",
	.operands = "list [CATEGORY]",
	.summary = "List pending timers by due time.",
	.details =
		"The leader fires each timer when it is due, so a timer is normally late only for "
		"a moment.\n\n"
		"Examples:\n"
		"  annal timers list Reminder --limit 20\n"
		"  annal timers list --late",
	.option_table = options,
	.verbs = verbs,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
