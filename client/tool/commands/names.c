/* `annal streams`, `categories`, `types` and `count`: what there is. */
#include "client/tool/commands/commands.h"

#include "base/limits.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"

struct arguments {
	struct annal_list list;
	uint64_t limit; /* of all pages together; 0: none */
	const char *after;
	bool deleted;
};

static void reject_operand(struct argp_state *state, struct arguments *arguments, char *text)
{
	(void)arguments;
	argp_error(
		state,
		"unexpected argument '%s': use --prefix '%s' to list the names that start with it",
		text, text);
}

static const struct tool_option stream_options[] = {
	{"category", 'c', "NAME", "Only streams in this category", TOOL_TEXT(list.category)},
	{"deleted", 'd', NULL, "Include deleted streams that can be undeleted", TOOL_FLAG(deleted)},
	{"prefix", 'p', "TEXT", "Only names that start with TEXT", TOOL_TEXT(list.prefix)},
	{"after", 'f', "NAME", "Start after this name, in byte order", TOOL_TEXT(after)},
	{"limit", 'n', "N", "List at most N names", TOOL_NUMBER(limit, 1, INT64_MAX)},
	{NULL, 0, "TEXT", .take = reject_operand},
	{0},
};
#define OTHER_OPTIONS (stream_options + 2) /* the first two apply only to streams */

typedef enum annal_code list_function(struct annal_client *client, const struct annal_list *list,
				      struct annal_names **names);

static void print_page(struct tool_rows *rows, const struct annal_names *page, uint64_t limit)
{
	for (size_t i = 0; i < page->count && (limit == 0 || rows->count < limit); i++) {
		const struct annal_name *item = &page->items[i];

		tool_rows_print(rows, json_pack("{s:s%, s:I}", rows->columns[0].key,
						item->name.data, item->name.size,
						rows->columns[1].key, (json_int_t)item->number));
	}
}

static enum tool_exit print_names(struct tool *tool, list_function *list,
				  const struct tool_column columns[2])
{
	struct arguments *arguments = tool->arguments;
	struct annal_names *page = NULL, *last = NULL;
	struct tool_rows rows;
	enum annal_code code;

	if (arguments->after != NULL)
		arguments->list.after = annal_text(arguments->after);
	if (arguments->limit > 0 && arguments->limit < LIMIT_NAMES)
		arguments->list.limit = (uint32_t)arguments->limit;
	while ((code = list(tool->client, &arguments->list, &page)) == ANNAL_OK) {
		if (last == NULL)
			tool_rows_begin(&rows, tool, columns, 2);
		annal_names_free(last);
		last = page;
		print_page(&rows, page, arguments->limit);
		if (page->end || rows.count == arguments->limit)
			break;
		arguments->list.after = page->next; /* points into the page, which is kept */
	}
	if (last != NULL)
		tool_rows_end(&rows);
	annal_names_free(last);
	return code == ANNAL_OK ? TOOL_DONE : tool_failed(tool->client, tool->command->name);
}

static enum tool_exit run_streams(struct tool *tool)
{
	static const struct tool_column columns[] = {{"stream", "STREAM", -50},
						     {"version", "VERSION", 12}};

	const struct arguments *arguments = tool->arguments;

	return print_names(tool,
			   arguments->deleted ? annal_list_streams_deleted : annal_list_streams,
			   columns);
}

static enum tool_exit run_categories(struct tool *tool)
{
	static const struct tool_column columns[] = {{"category", "CATEGORY", -50},
						     {"events", "EVENTS", 12}};

	return print_names(tool, annal_list_categories, columns);
}

static enum tool_exit run_types(struct tool *tool)
{
	static const struct tool_column columns[] = {{"type", "TYPE", -50},
						     {"events", "EVENTS", 12}};

	return print_names(tool, annal_list_types, columns);
}

const struct tool_command tool_streams = {
	.name = "streams",
	.summary = "List streams with their versions.",
	.details = "Example:\n"
		   "  annal streams --category Order --limit 20",
	.option_table = stream_options,
	.arguments_size = sizeof(struct arguments),
	.run = run_streams,
};

const struct tool_command tool_categories = {
	.name = "categories",
	.summary = "List categories with their event counts.",
	.details = "Example:\n"
		   "  annal categories",
	.option_table = OTHER_OPTIONS,
	.arguments_size = sizeof(struct arguments),
	.run = run_categories,
};

const struct tool_command tool_types = {
	.name = "types",
	.summary = "List event types with their event counts.",
	.details = "Example:\n"
		   "  annal types --prefix Order",
	.option_table = OTHER_OPTIONS,
	.arguments_size = sizeof(struct arguments),
	.run = run_types,
};

/* ---- count ---- */

static enum tool_exit run_count(struct tool *tool)
{
	uint64_t count;

	if (annal_count(tool->client, &tool->built_query, &count) != ANNAL_OK)
		return tool_failed(tool->client, "count");
	uint64_t head = annal_client_position(tool->client);

	tool_tell_narrowed(tool);
	tool_print_object(tool, json_pack("{s:I, s:I}", "count", (json_int_t)count, "head",
					  (json_int_t)head));
	return TOOL_DONE;
}

const struct tool_command tool_count = {
	.name = "count",
	.summary = "Count all events, or those that match a query.",
	.details = "Example:\n"
		   "  annal count --type OrderPlaced --tag customer:7",
	.takes_query = true,
	.run = run_count,
};
