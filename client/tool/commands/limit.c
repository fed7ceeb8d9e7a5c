/* `annal limit`: the limits of users and tokens. */
#include "client/tool/commands/commands.h"

#include "base/mp.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"
#include <string.h>

enum { LIMITS = 4 };

/* The limits follow the kind and the name, in the order of their options. */
static const struct tool_column columns[2 + LIMITS] = {
	{"kind", "KIND", -5},
	{"name", "NAME", -20},
	{"connections", "CONNECTIONS", 11},
	{"subscriptions", "SUBSCRIPTIONS", 13},
	{"events_per_second", "EVENTS/S", 10},
	{"bytes_per_second", "BYTES/S", 12},
};

static const struct tool_verb verbs[] = {
	{"put", 2, 2,
	 "limit put user|token NAME [--connections N] [--subscriptions N] [--events-per-second N] "
	 "[--bytes-per-second N]"},
	{"list", 0, 0, "limit list"},
	{"delete", 2, 2, "limit delete user|token NAME"},
	{0},
};

struct arguments {
	bool given[LIMITS];
	uint64_t values[LIMITS];
};

static uint32_t count_given(const struct arguments *arguments)
{
	uint32_t count = 0;

	for (int i = 0; i < LIMITS; i++)
		count += arguments->given[i];
	return count;
}

static void check(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;

	if ((tool_verb_is(tool, "put") && count_given(arguments) == 0) ||
	    (tool->word_count > 1 && strcmp(tool->words[1], "user") != 0 &&
	     strcmp(tool->words[1], "token") != 0))
		tool_want_usage(state, tool->verb);
}

#define LIMIT(i)                                                                                   \
	TOOL_NUMBER(values[i], 1, LIMIT_QUOTA_MAX), TOOL_GIVEN(given[i]), .zero = "none",          \
		.verbs = "put"

static const struct tool_option options[] = {
	{"connections", 0, "N", "The maximum number of connections", LIMIT(0)},
	{"subscriptions", 0, "N",
	 "The maximum number of subscriptions and pending consumer group fetches", LIMIT(1)},
	{"events-per-second", 0, "N",
	 "The maximum write rate in events; any other write counts as one event", LIMIT(2)},
	{"bytes-per-second", 0, "N", "The maximum write rate in bytes", LIMIT(3)},
	{0},
};

/* Closes `params`. Returns NULL if the call fails. */
static json_t *call(struct tool *tool, const char *method, struct buffer *params)
{
	struct annal_bytes result = {0};
	enum annal_code code =
		annal_call(tool->client, ANNAL_TARGET_LEADER, method,
			   (struct annal_bytes){params->data, params->size}, &result);

	buffer_close(params);
	return code == ANNAL_OK ? tool_json_from_msgpack(span_of(result.data, result.size)) : NULL;
}

static enum tool_exit change(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	bool deletes = tool_verb_is(tool, "delete");
	struct buffer params = {0};

	mp_write_map(&params, 1 + (deletes ? LIMITS : count_given(arguments)));
	mp_put_string(&params, tool->words[1], tool->words[2]);
	for (int i = 0; i < LIMITS; i++)
		if (deletes || arguments->given[i])
			mp_put_u64(&params, columns[2 + i].key, arguments->values[i]);
	json_t *result = call(tool, "limit_put", &params);

	if (result == NULL)
		return tool_failed(tool->client, tool->command->name);
	json_decref(result);
	return tool_print_done(tool, tool->verb->name);
}

static void add_row(json_t *rows, const char *kind, const json_t *account)
{
	const json_t *limits = json_object_get(account, "limits");

	if (limits == NULL)
		return;
	json_t *row = json_pack("{s:s, s:O}", "kind", kind, "name", json_object_get(account, kind));

	for (int i = 2; i < 2 + LIMITS; i++) {
		json_t *value = json_object_get(limits, columns[i].key);

		json_object_set(row, columns[i].key, value != NULL ? value : json_null());
	}
	json_array_append_new(rows, row);
}

/* Adds a row for each account of one kind that has limits. Returns false if a call fails. */
static bool collect(struct tool *tool, const char *kind, const char *method, const char *key,
		    json_t *rows)
{
	json_t *page = NULL;
	const char *after = NULL;

	do {
		struct buffer params = {0};

		mp_write_map(&params, after != NULL);
		if (after != NULL)
			mp_put_string(&params, "after", after);
		json_decref(page);
		page = call(tool, method, &params);
		if (page == NULL)
			return false;
		const json_t *accounts = json_object_get(page, key);

		for (size_t i = 0; i < json_array_size(accounts); i++)
			add_row(rows, kind, json_array_get(accounts, i));
		after = json_string_value(json_object_get(page, "next"));
	} while (after != NULL);
	json_decref(page);
	return true;
}

static enum tool_exit list(struct tool *tool)
{
	json_t *found = json_array();
	struct tool_rows rows;

	if (!collect(tool, "user", "user_list", "users", found) ||
	    !collect(tool, "token", "token_list", "tokens", found)) {
		json_decref(found);
		return tool_failed(tool->client, tool->command->name);
	}
	tool_rows_begin(&rows, tool, columns, 2 + LIMITS);
	for (size_t i = 0; i < json_array_size(found); i++)
		tool_rows_print(&rows, json_incref(json_array_get(found, i)));
	tool_rows_end(&rows);
	json_decref(found);
	return TOOL_DONE;
}

static enum tool_exit run(struct tool *tool)
{
	return tool_verb_is(tool, "list") ? list(tool) : change(tool);
}

const struct tool_command tool_limit = {
	.name = "limit",
	.operands = "put user|token NAME\nlist\ndelete user|token NAME",
	.summary = "Limit a user's or token's connections and write rate.",
	.details = "Each limit applies to each node separately, and takes effect on open "
		   "connections. `put` changes only the limits that you name; the value `none` "
		   "removes a limit. `delete` removes all limits of the account.\n\nExample:\n"
		   "  annal limit put token checkout --connections 20 --events-per-second 500",
	.option_table = options,
	.verbs = verbs,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
