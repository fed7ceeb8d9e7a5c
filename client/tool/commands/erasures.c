/* `annal erasures`: what was erased, how far each node is with it, and which backups still have it. */
#include "client/tool/commands/commands.h"

#include "base/time_text.h"
#include "client/tool/commands/erasures_export.h"
#include "client/tool/shared/output.h"

enum stage { HIDDEN, REMOVED, SCRUBBED };

struct arguments {
	uint64_t erasure, before;
	uint32_t limit;
	bool exports, allow_stale;
};

static void check(struct argp_state *state, struct arguments *arguments)
{
	if (arguments->exports &&
	    (arguments->erasure > 0 || arguments->before > 0 || arguments->limit > 0))
		argp_error(state, "--export cannot be combined with other arguments, because it "
				  "always exports all erasures");
	if (arguments->allow_stale && !arguments->exports)
		argp_error(state, "--allow-stale requires --export");
}

static const struct tool_option options[] = {
	{NULL, 0, "NUMBER", TOOL_NUMBER(erasure, 1, UINT64_MAX)},
	{"limit", 'l', "N", "Show the last N erasures (default 10, at most 100)",
	 TOOL_NUMBER(limit, 1, 100)},
	{"before", 'b', "NUMBER", "Show erasures before this number",
	 TOOL_NUMBER(before, 1, UINT64_MAX)},
	{"export", 0, NULL,
	 "Write all erasures as a list for `annald restore --erasures`. It contains positions and "
	 "hashes, but no names or tags",
	 TOOL_FLAG(exports)},
	{"allow-stale", 0, NULL,
	 "With --export: accept a node that cannot reach a leader; erasures may be missing",
	 TOOL_FLAG(allow_stale)},
	{0},
};

static json_t *time_or_null(int64_t time_ns)
{
	char text[40];

	if (time_ns == 0)
		return json_null();
	time_text_format(time_ns, text);
	return json_string(text);
}

static json_t *stage_json(const struct annal_erasure_node *node, bool reached)
{
	return node->answered ? json_boolean(reached) : json_null();
}

static json_t *nodes_json(const struct annal_erasure_status *status)
{
	json_t *nodes = json_array();

	for (size_t i = 0; i < status->nodes_count; i++) {
		const struct annal_erasure_node *node = &status->nodes[i];

		json_array_append_new(nodes, json_pack("{s:o, s:o, s:o, s:o, s:o}", "id",
						       tool_json_number(node->id), "hidden",
						       stage_json(node, node->hidden), "removed",
						       stage_json(node, node->removed), "scrubbed",
						       stage_json(node, node->scrubbed), "at",
						       time_or_null(node->at_ns)));
	}
	return nodes;
}

static json_t *backups_json(const struct annal_erasure_status *status)
{
	json_t *backups = json_array();

	for (size_t i = 0; i < status->older_backups_count; i++) {
		const struct annal_erasure_backup *backup = &status->older_backups[i];

		json_array_append_new(backups, json_pack("{s:o, s:o, s:o}", "node",
							 tool_json_number(backup->node), "position",
							 tool_json_number(backup->position), "at",
							 time_or_null(backup->at_ns)));
	}
	return backups;
}

static json_t *fields_json(unsigned fields)
{
	json_t *names = json_array();

	if ((fields & ANNAL_ERASE_DATA) != 0)
		json_array_append_new(names, json_string("data"));
	if ((fields & ANNAL_ERASE_METADATA) != 0)
		json_array_append_new(names, json_string("metadata"));
	if ((fields & ANNAL_ERASE_TAGS) != 0)
		json_array_append_new(names, json_string("tags"));
	if ((fields & ANNAL_ERASE_MASK) != 0)
		json_array_append_new(names, json_string("mask"));
	return names;
}

/* "2 of 3" nodes. */
static json_t *share(const struct annal_erasure_status *status, enum stage stage)
{
	size_t done = 0;

	for (size_t i = 0; i < status->nodes_count; i++) {
		const struct annal_erasure_node *node = &status->nodes[i];

		done += stage == HIDDEN    ? node->hidden
			: stage == REMOVED ? node->removed
					   : node->scrubbed;
	}
	return json_sprintf("%zu of %zu", done, status->nodes_count);
}

static json_t *status_json(const struct annal_erasure_status *status)
{
	return json_pack(
		"{s:o, s:o, s:o, s:o, s:o, s:o, s:s%, s:o, s:o, s:o, s:o, s:o}", "erasure",
		tool_json_number(status->erasure), "created", time_or_null(status->created_ns),
		"position", tool_json_number(status->position), "events",
		tool_json_number(status->events), "snapshots", tool_json_number(status->snapshots),
		"fields", fields_json(status->fields), "reason",
		status->reason.data == NULL ? "" : (const char *)status->reason.data,
		status->reason.size, "hidden", share(status, HIDDEN), "removed",
		share(status, REMOVED), "scrubbed", share(status, SCRUBBED), "nodes",
		nodes_json(status), "older_backups", backups_json(status));
}

static enum tool_exit run(struct tool *tool)
{
	static const struct tool_column columns[] = {
		{"erasure", "ERASURE", 8},     {"created", "TIME", -28},
		{"events", "EVENTS", 8},       {"hidden", "HIDDEN ON", 9},
		{"removed", "REMOVED ON", 10}, {"scrubbed", "SCRUBBED ON", 11},
		{"reason", "REASON", -1},
	};
	const struct arguments *arguments = tool->arguments;
	struct annal_erasures *erasures;
	struct tool_rows rows;

	if (arguments->exports)
		return erasures_export(tool, arguments->allow_stale);
	if (annal_erasure_status(tool->client, arguments->erasure, arguments->before,
				 arguments->limit, &erasures) != ANNAL_OK)
		return tool_failed(tool->client, "erasures");
	if (arguments->erasure > 0 && erasures->count == 1) {
		const struct annal_bytes positions = erasures->items[0].positions;
		json_t *object = status_json(&erasures->items[0]);

		json_object_set_new(
			object, "positions",
			tool_json_from_msgpack(span_of(positions.data, positions.size)));
		tool_print_object(tool, object);
	} else {
		tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
		for (size_t i = 0; i < erasures->count; i++)
			tool_rows_print(&rows, status_json(&erasures->items[i]));
		tool_rows_end(&rows);
	}
	annal_erasures_free(erasures);
	return TOOL_DONE;
}

const struct tool_command tool_erasures = {
	.name = "erasures",
	.operands = "[NUMBER]\n--export",
	.summary = "List erasures, their progress, and affected backups.",
	.details =
		"Each node reports three stages. Hidden: clients cannot read the data. Removed:\n"
		"it is not in the database. Scrubbed: it is in none of the node's files.\n\n"
		"Examples:\n"
		"  annal erasures\n"
		"  annal erasures 3\n"
		"  annal erasures --export > erasures.list",
	.option_table = options,
	.check = check,
	.operand_hint = "specify only one erasure number",
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
