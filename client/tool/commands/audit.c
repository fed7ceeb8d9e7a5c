/* `annal audit`: prints the latest entries of the audit log. */
#include "client/tool/commands/commands.h"

#include "base/time_text.h"
#include "client/tool/shared/output.h"
#include <stdlib.h>

#define STREAM "$audit"

struct arguments {
	uint32_t limit;
};

static const struct tool_option options[] = {
	{"limit", 'n', "N", "Show the last N entries", TOOL_NUMBER(limit, 1, 10000), .preset = 50},
	{0},
};

/* Turns `about` into one table cell, which also names the method of a denied request. */
static void join_about(json_t *row)
{
	const char *method = json_string_value(json_object_get(row, "method"));
	char *text = json_dumps(json_object_get(row, "about"), JSON_COMPACT);

	if (method != NULL)
		json_object_set_new(row, "about",
				    json_sprintf("%s %s", method, text != NULL ? text : ""));
	else if (text != NULL)
		json_object_set_new(row, "about", json_string(text));
	free(text);
}

static void join_subject(json_t *row)
{
	const char *who = json_string_value(json_object_get(row, "who"));
	const char *subject = json_string_value(json_object_get(row, "subject"));

	if (who != NULL && subject != NULL)
		json_object_set_new(row, "who", json_sprintf("%s (%s)", who, subject));
}

static json_t *row_of(const struct annal_event *event)
{
	json_t *row = json_loadb(event->data.data, event->data.size, 0, NULL);
	char time[40];

	if (!json_is_object(row)) {
		json_decref(row);
		row = json_object();
	}
	time_text_format(event->created_ns, time);
	/* Entries of release 0.3 and earlier have only the time of their commit. */
	if (json_object_get(row, "time") == NULL)
		json_object_set_new(row, "time", json_string(time));
	json_object_set_new(row, "what", json_stringn(event->type.data, event->type.size));
	return row;
}

/* Adds the latest entries to `newest_first`. A page also ends at a size limit, so this can take several reads. */
static enum annal_code read_rows(struct annal_client *client, uint32_t limit, json_t *newest_first)
{
	struct annal_read read = {.stream = STREAM, .backward = true, .limit = limit};
	struct annal_page *page;

	while (read.limit > 0) {
		enum annal_code code = annal_read(client, &read, &page);

		if (code != ANNAL_OK)
			return code;
		for (size_t i = 0; i < page->count; i++)
			json_array_append_new(newest_first, row_of(&page->events[i]));
		read.limit = page->end ? 0 : read.limit - (uint32_t)page->count;
		read.from = page->next;
		annal_page_free(page);
	}
	return ANNAL_OK;
}

static void print_rows(struct tool *tool, const json_t *newest_first)
{
	static const struct tool_column columns[] = {
		{"time", "TIME", -27}, {"who", "WHO", -18},         {"from", "FROM", -21},
		{"what", "WHAT", -16}, {"outcome", "OUTCOME", -16}, {"about", "ABOUT", -20}};
	struct tool_rows rows;

	tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
	for (size_t i = json_array_size(newest_first); i-- > 0;) {
		json_t *row = json_array_get(newest_first, i);

		if (rows.format == TOOL_FORMAT_TABLE) {
			join_about(row);
			join_subject(row);
		}
		tool_rows_print(&rows, json_incref(row));
	}
	tool_rows_end(&rows);
}

static enum tool_exit run(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	json_t *rows = json_array();
	enum annal_code code = read_rows(tool->client, arguments->limit, rows);

	if (code == ANNAL_OK)
		print_rows(tool, rows);
	json_decref(rows);
	if (code == ANNAL_STREAM_NOT_FOUND) {
		tool_complain("audit: the audit log is empty; audit logging starts after a cluster "
			      "key is configured and the first client authenticates");
		return TOOL_REFUSED;
	}
	return code == ANNAL_OK ? TOOL_DONE : tool_failed(tool->client, "audit");
}

const struct tool_command tool_audit = {
	.name = "audit",
	.summary = "Show the audit log.",
	.details = "Lists entries oldest first. Requires the `users` grant.\n\n"
		   "Example:\n"
		   "  annal audit --limit 100",
	.option_table = options,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
