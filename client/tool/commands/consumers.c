/* `annal consumers`: lists single consumers and consumer groups in one table, with their lag and holders. */
#include "client/tool/commands/consumers.h"

#include "base/format/import_checkpoint.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/time_text.h"
#include "client/tool/commands/commands.h"
#include "client/tool/shared/calls.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

/* As in the web UI. */
#define SILENT_MS                                                                                  \
	5000 /* a working group has no fetch and no lease for a moment between two batches */
#define SLOW_MS 60000

struct arguments {
	const char *prefix;
};

static const struct tool_option options[] = {
	{"prefix", 'p', "TEXT", "Only consumers and groups whose names start with TEXT",
	 TOOL_TEXT(prefix)},
	{0},
};

/* ---- single consumers ---- */

/* The checkpoint of a PostgreSQL import is not a position in this log. */
static bool has_lag(const struct annal_checkpoint_info *info)
{
	return !span_extends(span_of(info->consumer.data, info->consumer.size),
			     IMPORT_CHECKPOINT_PREFIX);
}

/* Reads the first event after each checkpoint that is before `last`. A page can end before it finds one. */
static void read_next_events(struct annal_client *client, const struct annal_checkpoint_info *infos,
			     struct tool_call *calls, size_t count, uint64_t last)
{
	for (bool has_more = true; has_more;) {
		has_more = false;
		for (size_t i = 0; i < count; i++) {
			const struct annal_page *page = &calls[i].page;
			uint64_t from = page->next > 0 ? page->next : infos[i].position + 1;

			if (!has_lag(&infos[i]) || infos[i].position >= last ||
			    calls[i].error.code != ANNAL_OK || page->count > 0 || page->end)
				continue;
			tool_call_read(&calls[i], &(struct annal_read){.from = from, .limit = 1});
			has_more = true;
		}
		tool_calls_run(client, calls, count);
	}
}

/*
 * Adds each consumer's lag as the metrics define it: the distance to the last event, and the age of
 * the first event after the checkpoint. A value that this node or account cannot provide is left out.
 */
static void add_lags(struct annal_client *client, const struct annal_checkpoint_info *infos,
		     json_t *objects)
{
	size_t count = json_array_size(objects);
	struct annal_pong pong = {0};
	uint64_t last;

	if (annal_last_event(client, &last) != ANNAL_OK)
		return;
	struct tool_call *calls = memory_zeroed(count, sizeof *calls);

	read_next_events(client, infos, calls, count, last);
	bool has_time = annal_ping(client, &pong) == ANNAL_OK;

	for (size_t i = 0; i < count; i++) {
		json_t *object = json_array_get(objects, i);
		bool has_next = calls[i].page.count > 0;
		bool known = calls[i].error.code == ANNAL_OK && !calls[i].is_narrowed &&
			     (has_time || !has_next);
		int64_t age_ns = has_next ? pong.time_ns - calls[i].first.created_ns : 0;

		if (!has_lag(&infos[i]))
			continue;
		/* Later events that were deleted or have expired are no lag. */
		json_object_set_new(
			object, "lag",
			tool_json_number(known && !has_next ? 0 : last - infos[i].position));
		if (known)
			json_object_set_new(object, "lag_seconds",
					    json_integer(age_ns > 0 ? age_ns / 1000000000 : 0));
	}
	tool_calls_free(calls, count);
}

/* A call that was not made stands for a consumer without a claim. */
static void add_claim(const struct tool_call *call, json_t *object)
{
	json_t *claim =
		call->method != NULL ? tool_json_from_msgpack(buffer_span(&call->result)) : NULL;
	json_t *holder = json_object_get(claim, "holder"),
	       *failure = json_object_get(claim, "failure");

	json_object_set(object, "holder", holder != NULL ? holder : json_null());
	if (failure != NULL)
		json_object_set(object, "failure", failure);
	json_decref(claim);
}

static void add_claims(struct annal_client *client, const struct annal_checkpoint_info *infos,
		       json_t *objects, bool *unavailable)
{
	size_t count = json_array_size(objects);
	struct tool_call *calls = memory_zeroed(count, sizeof *calls);

	for (size_t i = 0; i < count && !*unavailable; i++) {
		if (infos[i].epoch == 0) /* a claim would have raised the epoch */
			continue;
		struct buffer *params = tool_call_leader(&calls[i], "claim_get");

		mp_write_map(params, 1);
		mp_put_str(params, "consumer",
			   span_of(infos[i].consumer.data, infos[i].consumer.size));
	}
	tool_calls_run(client, calls, count);
	for (size_t i = 0; i < count; i++) {
		const struct annal_error *error = &calls[i].error;

		if (error->code == ANNAL_OK && (infos[i].epoch == 0 || calls[i].method != NULL))
			add_claim(&calls[i], json_array_get(objects, i));
		else if (!*unavailable)
			tool_complain("note: the holders of claims are unknown: %s",
				      error->message);
		*unavailable |= error->code != ANNAL_OK;
	}
	tool_calls_free(calls, count);
}

json_t *consumers_as_json(struct annal_client *client, const struct annal_checkpoint_info *infos,
			  size_t count, bool *claims_unavailable)
{
	json_t *objects = json_array();
	char updated[40];

	for (size_t i = 0; i < count; i++) {
		const struct annal_checkpoint_info *info = &infos[i];

		time_text_format(info->updated_ns, updated);
		json_array_append_new(
			objects,
			json_pack("{s:s%, s:o, s:o, s:s}", "consumer", info->consumer.data,
				  info->consumer.size, "position", tool_json_number(info->position),
				  "epoch", tool_json_number(info->epoch), "updated", updated));
	}
	if (count > 0) {
		add_lags(client, infos, objects);
		add_claims(client, infos, objects, claims_unavailable);
	}
	return objects;
}

static void print_single(struct tool_rows *rows, json_t *object)
{
	const char *reason =
		json_string_value(json_object_get(json_object_get(object, "failure"), "reason"));

	bool is_abandoned = json_is_null(json_object_get(object, "holder")) &&
			    json_integer_value(json_object_get(object, "epoch")) > 0 &&
			    json_integer_value(json_object_get(object, "lag")) > 0;

	json_object_set_new(object, "kind", json_string("single"));
	if (rows->format == TOOL_FORMAT_TABLE && json_object_get(object, "holder") == NULL)
		json_object_set_new(object, "holder", json_string("unknown"));
	if (rows->format == TOOL_FORMAT_TABLE && reason != NULL)
		json_object_set_new(object, "problem", json_sprintf("failed: %s", reason));
	else if (rows->format == TOOL_FORMAT_TABLE && is_abandoned)
		json_object_set_new(object, "problem", json_string("no worker"));
	tool_rows_print(rows, object);
}

/* Prints `page` and the pages after it, and frees them. */
static enum annal_code print_singles(struct annal_client *client, struct annal_list list,
				     struct annal_checkpoints *page, struct tool_rows *rows)
{
	bool claims_unavailable = false;
	enum annal_code code = ANNAL_OK;

	while (page != NULL) {
		struct annal_checkpoints *next = NULL;
		json_t *objects =
			consumers_as_json(client, page->items, page->count, &claims_unavailable);

		for (size_t i = 0; i < json_array_size(objects); i++)
			print_single(rows, json_incref(json_array_get(objects, i)));
		json_decref(objects);
		list.after = page->next;
		if (!page->end)
			code = annal_checkpoint_list(client, &list, &next);
		annal_checkpoints_free(page);
		page = code == ANNAL_OK ? next : NULL;
	}
	return code;
}

/* ---- groups ---- */

static json_int_t number_in(const json_t *object, const char *key)
{
	return json_integer_value(json_object_get(object, key));
}

/* Appends each problem, preceded by "; ". */
static void describe_problems(const struct annal_group_info *info, const json_t *details,
			      struct buffer *into)
{
	const char *stopped = json_string_value(json_object_get(details, "stopped"));
	const json_t *oldest = json_object_get(details, "oldest");
	const json_t *failing = json_object_get(details, "failing");
	const char *reason = json_string_value(json_object_get(failing, "reason"));

	if (stopped != NULL)
		buffer_append_format(into, "; failed: %s", stopped);
	else if (oldest != NULL && !info->halted && info->leased == 0 &&
		 number_in(details, "silent_ms") >= SILENT_MS)
		buffer_append_string(into, "; no worker");
	if (info->parked > 0)
		buffer_append_format(into, "; %s%" PRIu64 " parked", info->halted ? "halted: " : "",
				     info->parked);
	if (reason != NULL)
		buffer_append_format(into, "; retrying position %lld: %s",
				     number_in(failing, "position"), reason);
	if (number_in(oldest, "leased_ms") >= SLOW_MS)
		buffer_append_format(into, "; slow worker: position %lld held for %lld s",
				     number_in(oldest, "position"),
				     number_in(oldest, "leased_ms") / 1000);
}

/* Adds the cells that only the table has. */
static void add_group_cells(const struct annal_group_info *info, const json_t *details,
			    json_t *object)
{
	struct buffer problems = {0};
	const char *first =
		json_string_value(json_array_get(json_object_get(object, "holders"), 0));

	if (info->members_count > 1)
		json_object_set_new(object, "holder",
				    json_sprintf("%s +%zu", first, info->members_count - 1));
	else if (info->members_count == 1)
		json_object_set_new(object, "holder", json_string(first));
	describe_problems(info, details, &problems);
	if (problems.size > 0)
		json_object_set_new(
			object, "problem",
			json_stringn((const char *)problems.data + 2, problems.size - 2));
	buffer_close(&problems);
}

static void print_group(struct tool_rows *rows, const struct annal_group_info *info)
{
	json_t *fields = tool_json_from_msgpack(span_of(info->fields.data, info->fields.size));
	const json_t *details = json_object_get(fields, "details");
	json_t *holders = json_array(), *stopped = json_object_get(details, "stopped");

	for (size_t i = 0; i < info->members_count; i++) {
		struct annal_bytes name = info->members[i].name;

		json_array_append_new(holders,
				      json_stringn(name.size > 0 ? name.data : "", name.size));
	}
	json_t *object =
		json_pack("{s:s%, s:o, s:o, s:o, s:o, s:o, s:b, s:s}", "consumer", info->name.data,
			  info->name.size, "position", tool_json_number(info->floor), "lag",
			  tool_json_number(info->waiting + info->leased), "lag_seconds",
			  tool_json_number(info->lag_ms / 1000), "holders", holders, "parked",
			  tool_json_number(info->parked), "halted", info->halted, "kind", "group");

	if (stopped != NULL)
		json_object_set_new(object, "failure", json_pack("{s:O}", "reason", stopped));
	if (rows->format == TOOL_FORMAT_TABLE)
		add_group_cells(info, details, object);
	tool_rows_print(rows, object);
	json_decref(fields);
}

static enum annal_code print_groups(struct annal_client *client, struct annal_list list,
				    struct tool_rows *rows)
{
	struct annal_groups *page, *last = NULL;
	enum annal_code code;

	while ((code = annal_group_list(client, &list, &page)) == ANNAL_OK) {
		annal_groups_free(last);
		last = page;
		for (size_t i = 0; i < page->count; i++)
			print_group(rows, &page->items[i]);
		if (page->end)
			break;
		list.after = page->next; /* points into `last` */
	}
	annal_groups_free(last);
	return code;
}

static enum tool_exit report_error(struct annal_client *client)
{
	enum tool_exit outcome = tool_failed(client, "consumers");

	if (annal_client_error(client)->code == ANNAL_ACCESS_DENIED)
		tool_complain(
			"  hint: if your grant covers only some names, select them with --prefix");
	return outcome;
}

static enum tool_exit run(struct tool *tool)
{
	static const struct tool_column columns[] = {
		{"consumer", "CONSUMER", -24},      {"kind", "KIND", -6},
		{"position", "POSITION", 10},       {"lag", "LAG", 9},
		{"lag_seconds", "LAG_SECONDS", 11}, {"holder", "HOLDER", -20},
		{"problem", "PROBLEM", 0}};
	const struct arguments *arguments = tool->arguments;
	const struct annal_list list = {.prefix = arguments->prefix};
	struct annal_checkpoints *first;
	struct tool_rows rows;

	if (annal_checkpoint_list(tool->client, &list, &first) != ANNAL_OK)
		return report_error(tool->client);
	tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
	enum annal_code code = print_singles(tool->client, list, first, &rows);

	if (code == ANNAL_OK)
		code = print_groups(tool->client, list, &rows);
	tool_rows_end(&rows);
	return code == ANNAL_OK ? TOOL_DONE : report_error(tool->client);
}

const struct tool_command tool_consumers = {
	.name = "consumers",
	.summary = "List consumers and consumer groups with their lag and holder.",
	.details = "For a single consumer, LAG is the number of positions from its checkpoint to "
		   "the last event, "
		   "and HOLDER is the process that has claimed it. For a group, LAG is a lower "
		   "bound on its "
		   "waiting and leased events, and HOLDER shows the workers that hold a lease. "
		   "LAG_SECONDS is "
		   "the age of the oldest event that is still to be handled.\n\n"
		   "Example:\n"
		   "  annal consumers --prefix billing",
	.option_table = options,
	.operand_hint = "select consumers with --prefix TEXT",
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
