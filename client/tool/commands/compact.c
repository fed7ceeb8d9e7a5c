/* `annal compact`: starts a compaction on each node in turn, and polls it until it ends. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/memory.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"
#include <inttypes.h>
#include <poll.h>
#include <string.h>

#define POLL_MS    100
#define SILENCE_MS 60000 /* for which a node may fail to report its progress */

struct arguments {
	uint64_t node; /* 0: all */
	bool cancel;
};

struct target {
	uint64_t id;
	char address[ANNAL_ADDRESS_BYTES];
	char name[48]; /* begins each message */
	struct annal_client *client;
	json_t *status; /* the last result of `compact` or `compact_status` */
};

static const struct tool_option options[] = {
	{"node", 0, "ID", "Compact only this node (default: every member in turn)",
	 TOOL_NUMBER(node, 1, INT64_MAX)},
	{"cancel", 0, NULL, "Cancel a running compaction instead", TOOL_FLAG(cancel)},
	{0},
};

/* ---- one node ---- */

static enum annal_code call(struct target *target, const char *method, bool cancel)
{
	struct annal_bytes result;
	struct buffer params;

	buffer_init(&params);
	mp_write_map(&params, cancel ? 1 : 0);
	if (cancel)
		mp_put_bool(&params, "cancel", true);
	enum annal_code code = annal_call(target->client, ANNAL_TARGET_READ, method,
					  (struct annal_bytes){params.data, params.size}, &result);

	buffer_close(&params);
	if (code == ANNAL_OK) {
		json_decref(target->status);
		target->status = tool_json_from_msgpack(span_of(result.data, result.size));
	}
	return code;
}

static const char *text_of(const struct target *target, const char *key)
{
	const char *text = json_string_value(json_object_get(target->status, key));

	return text != NULL ? text : "";
}

static uint64_t number_of(const struct target *target, const char *key)
{
	return (uint64_t)json_integer_value(json_object_get(target->status, key));
}

static bool is_in_state(const struct target *target, const char *state)
{
	return strcmp(text_of(target, "state"), state) == 0;
}

/* Returns NULL if no compaction is running. */
static const char *activity_of(const struct target *target)
{
	static const char *const activities[][2] = {
		{"waiting", "waiting for other background work"},
		{"collecting", "collecting garbage, after any running backup"},
		{"copying", "copying the database"},
		{"cleaning", "removing the unused file"},
	};

	for (size_t i = 0; i < sizeof activities / sizeof activities[0]; i++)
		if (is_in_state(target, activities[i][0]))
			return activities[i][1];
	return NULL;
}

static void show_progress(const struct target *target)
{
	uint64_t total = number_of(target, "total_bytes");
	char what[128];

	snprintf(what, sizeof what, "%s: %s", target->name, activity_of(target));
	if (total >= MIB)
		tool_progress_show(what, number_of(target, "done_bytes") / MIB, total / MIB, "MiB");
	else
		tool_progress_show_text(what);
}

/* Returns when the compaction has ended, the node stays silent, or the user interrupts. */
static enum annal_code follow(struct target *target)
{
	int64_t heard_ms = clock_monotonic_ms(), shown_ms = 0;
	const char *shown = NULL;

	while (activity_of(target) != NULL && !tool_interrupted) {
		(void)poll(NULL, 0, POLL_MS);
		enum annal_code code = call(target, "compact_status", false);
		int64_t now_ms = clock_monotonic_ms();

		if (code == ANNAL_OK)
			heard_ms = now_ms;
		else if (tool_exit_for(code) != TOOL_UNREACHABLE || now_ms - heard_ms >= SILENCE_MS)
			return code;
		const char *activity = activity_of(target);

		if (activity == NULL ||
		    (activity == shown && now_ms - shown_ms < tool_progress_ms()))
			continue;
		show_progress(target);
		shown = activity;
		shown_ms = now_ms;
	}
	return ANNAL_OK;
}

static enum tool_exit interrupt(struct target *target)
{
	if (call(target, "compact", true) != ANNAL_OK)
		tool_complain("%s: interrupted, but the node did not confirm the cancellation; run "
			      "`annal compact --cancel`",
			      target->name);
	else if (number_of(target, "after_bytes") > 0)
		tool_complain("%s: interrupted after the copy; the node finishes the compaction by "
			      "itself",
			      target->name);
	else
		tool_complain("%s: interrupted; the node discards its copy", target->name);
	return TOOL_INTERRUPTED;
}

static enum tool_exit explain_outcome(const struct target *target)
{
	if (is_in_state(target, "done"))
		return TOOL_DONE;
	if (is_in_state(target, "failed"))
		tool_complain("%s: failed: %s", target->name, text_of(target, "error"));
	else if (is_in_state(target, "canceled"))
		tool_complain("%s: the compaction was canceled", target->name);
	else
		tool_complain(
			"%s: the node restarted, which ends a compaction; run the command again",
			target->name);
	return TOOL_REFUSED;
}

static enum tool_exit run_on_node(struct target *target, bool cancel)
{
	enum annal_code code = call(target, "compact", cancel);

	if (code == ANNAL_OK)
		code = follow(target);
	tool_progress_clear();
	if (tool_interrupted && !is_in_state(target, "done"))
		return interrupt(target);
	if (code != ANNAL_OK)
		return tool_failed(target->client, target->name);
	return cancel ? TOOL_DONE : explain_outcome(target);
}

/* ---- all nodes ---- */

static json_t *size_as_text(uint64_t bytes)
{
	bool is_large = bytes >= 10 * GIB;

	return json_sprintf("%.1f %s", (double)bytes / (double)(is_large ? GIB : MIB),
			    is_large ? "GiB" : "MiB");
}

/* After --cancel, the outcome of an earlier compaction is of no interest. */
static void print_row(struct tool_rows *rows, const struct target *target, bool cancel)
{
	const char *state = !cancel                           ? "done"
			    : is_in_state(target, "canceled") ? "canceled"
							      : "idle";
	uint64_t before = number_of(target, "before_bytes"),
		 after = number_of(target, "after_bytes");
	json_t *row = json_pack("{s:I, s:s, s:s}", "node", (json_int_t)target->id, "address",
				target->address, "state", state);
	json_t *(*size)(uint64_t) =
		rows->format == TOOL_FORMAT_TABLE ? size_as_text : tool_json_number;

	if (!cancel) {
		json_object_set_new(row, "before_bytes", size(before));
		json_object_set_new(row, "after_bytes", size(after));
		json_object_set_new(row, "freed_bytes", size(before > after ? before - after : 0));
	}
	tool_rows_print(rows, row);
	fflush(stdout);
}

/* Lists the selected members, with the leader last. Returns their number. */
static size_t select_targets(const struct annal_cluster_status *status, uint64_t only,
			     struct target *targets)
{
	size_t count = 0;

	for (int leaders = 0; leaders <= 1; leaders++) {
		for (size_t i = 0; i < status->nodes_count; i++) {
			const struct annal_member *member = &status->nodes[i];

			if ((member->id == status->leader_id) != leaders ||
			    (only != 0 && member->id != only))
				continue;
			struct target *target = &targets[count++];

			target->id = member->id;
			tool_copy_text(target->address, sizeof target->address,
				       member->client_address);
			snprintf(target->name, sizeof target->name, "compact: node %" PRIu64,
				 member->id);
		}
	}
	return count;
}

/* A failure on one node does not keep the others from being compacted. Returns the exit code of the last failure. */
static enum tool_exit run_on_nodes(struct tool *tool, struct target *targets, size_t count)
{
	static const struct tool_column columns[] = {
		{"node", "NODE", 4},          {"address", "ADDRESS", -22},
		{"state", "STATE", -8},       {"before_bytes", "BEFORE", 12},
		{"after_bytes", "AFTER", 12}, {"freed_bytes", "FREED", 12},
	};
	const struct arguments *arguments = tool->arguments;
	enum tool_exit result = TOOL_DONE;
	struct tool_rows rows;

	tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
	for (struct target *target = targets; target < targets + count && !tool_interrupted;
	     target++) {
		target->client = tool_connect_to(tool, target->address, TOOL_ONE_NODE);
		enum tool_exit outcome = target->client != NULL
						 ? run_on_node(target, arguments->cancel)
						 : TOOL_USAGE;

		if (outcome == TOOL_DONE)
			print_row(&rows, target, arguments->cancel);
		else
			result = outcome;
		json_decref(target->status);
		annal_client_free(target->client);
	}
	tool_rows_end(&rows);
	return tool_interrupted ? TOOL_INTERRUPTED : result;
}

static enum tool_exit run_compact(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_cluster_status *status = memory_zeroed(1, sizeof *status);
	struct target targets[ANNAL_NODES_MAX] = {0};
	enum annal_code code = annal_cluster_status(tool->client, status);
	size_t count = code == ANNAL_OK ? select_targets(status, arguments->node, targets) : 0;

	memory_free(status);
	if (code != ANNAL_OK)
		return tool_failed(tool->client, "compact");
	if (count == 0) {
		tool_complain("compact: no such member; `annal status` lists the members");
		return TOOL_REFUSED;
	}
	tool_catch_interruption();
	return run_on_nodes(tool, targets, count);
}

const struct tool_command tool_compact = {
	.name = "compact",
	.summary = "Return unused disk space while the nodes keep running.",
	.details = "Each node in turn rebuilds its database in a new file, and needs free space "
		   "for that copy. Deleted events stay on disk until they are an hour old and can "
		   "no longer be undeleted. Ctrl-C cancels the compaction. If one is already "
		   "running, the command shows its progress.\n\n"
		   "Examples:\n"
		   "  annal compact\n"
		   "  annal compact --node 1",
	.option_table = options,
	.operand_hint = "select a node with --node ID, or compact the data directory of a stopped "
			"node with `annald compact DIR`",
	.arguments_size = sizeof(struct arguments),
	.client_options = TOOL_ONE_NODE,
	.run = run_compact,
};
