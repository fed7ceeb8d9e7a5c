/* `annal stats`: a node's counters and gauges, or what each account uses on all nodes. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/memory.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

struct arguments {
	bool accounts;
};

static const struct tool_option options[] = {
	{"accounts", 0, NULL, "Show what each account uses on each node, the busiest first",
	 TOOL_FLAG(accounts)},
	{0},
};

/* A node is asked twice, a second apart, which gives the current rates. */
struct target {
	struct annal_client *client;
	json_int_t id;
	json_t *sample; /* the last result; NULL if the node has failed */
	int64_t sampled_ms;
};

static json_int_t number_of(const json_t *object, const char *key)
{
	return json_integer_value(json_object_get(object, key));
}

static const char *text_of(const json_t *object, const char *key)
{
	const char *text = json_string_value(json_object_get(object, key));

	return text != NULL ? text : "";
}

/* ---- asking the nodes ---- */

/* Replaces the target's sample without freeing it. After a failure, reports it and sets *outcome. */
static void take_sample(struct target *target, enum tool_exit *outcome)
{
	char name[64];

	snprintf(name, sizeof name, "stats: node %" JSON_INTEGER_FORMAT, target->id);
	target->sample = tool_ask(target->client, "account_stats");
	target->sampled_ms = clock_monotonic_ms();
	if (target->sample == NULL)
		*outcome = tool_failed(target->client, name);
}

static const json_t *find_account(const json_t *sample, const char *name)
{
	const json_t *accounts = json_object_get(sample, "accounts");

	for (size_t i = 0; i < json_array_size(accounts); i++)
		if (strcmp(text_of(json_array_get(accounts, i), "account"), name) == 0)
			return json_array_get(accounts, i);
	return NULL;
}

/* Returns 0 if the node has restarted in between. */
static json_int_t growth_of(const json_t *now, const json_t *before, const char *key)
{
	json_int_t growth = number_of(now, key) - number_of(before, key);

	return growth > 0 ? growth : 0;
}

/* Takes the second sample, and adds a row for each of its accounts. */
static void add_rows(json_t *rows, struct target *target, enum tool_exit *outcome)
{
	const struct target first = *target;

	take_sample(target, outcome);
	const json_t *accounts = json_object_get(target->sample, "accounts");
	json_int_t elapsed_ms = target->sampled_ms - first.sampled_ms + 1;

	for (size_t i = 0; i < json_array_size(accounts); i++) {
		json_t *now = json_array_get(accounts, i);
		const json_t *before = find_account(first.sample, text_of(now, "account"));
		json_int_t busy_us =
			growth_of(now, before, "read_us") + growth_of(now, before, "condition_us");
		json_t *row = json_pack("{s:I}", "node", number_of(target->sample, "node_id"));

		json_object_update(row, now);
		json_object_set_new(row, "busy_percent", json_integer(busy_us / 10 / elapsed_ms));
		json_object_set_new(
			row, "requests_per_second",
			json_integer(growth_of(now, before, "requests") * 1000 / elapsed_ms));
		json_array_append_new(rows, row);
	}
	json_decref(first.sample);
	json_decref(target->sample);
}

/* ---- printing ---- */

struct sorted_row {
	json_t *row;
};

static int compare_rows(const void *left, const void *right)
{
	static const char *const keys[] = {"writes_waiting", "busy_percent", "requests_per_second",
					   "connections", "requests"};
	const struct sorted_row *a = left, *b = right;

	for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
		if (number_of(a->row, keys[i]) != number_of(b->row, keys[i]))
			return number_of(a->row, keys[i]) > number_of(b->row, keys[i]) ? -1 : 1;
	return 0;
}

static void format_bytes(json_t *row, const char *key)
{
	json_int_t size = number_of(row, key);
	const char *unit = "BKMGTPE";

	for (; size >= 10000; size /= 1024)
		unit++;
	json_object_set_new(row, key, json_sprintf("%" JSON_INTEGER_FORMAT "%c", size, *unit));
}

static void format_seconds(json_t *row, const char *key)
{
	json_object_set_new(row, key, json_sprintf("%.1fs", (double)number_of(row, key) / 1e6));
}

static void format_for_table(json_t *row)
{
	const json_t *clients = json_object_get(row, "clients");
	struct buffer text = {0};

	for (size_t i = 0; i < json_array_size(clients); i++) {
		const json_t *client = json_array_get(clients, i);

		buffer_append_format(&text, "%s%s", i > 0 ? ", " : "", text_of(client, "address"));
		if (text_of(client, "client")[0] != '\0')
			buffer_append_format(&text, " (%s)", text_of(client, "client"));
	}
	if (text.size > 0)
		json_object_set_new(row, "clients",
				    json_stringn((const char *)text.data, text.size));
	buffer_close(&text);
	format_bytes(row, "request_bytes");
	format_bytes(row, "response_bytes");
	format_bytes(row, "unsent_bytes");
	format_seconds(row, "read_us");
	format_seconds(row, "condition_us");
}

static void print_rows(const struct tool *tool, const json_t *rows)
{
	static const struct tool_column columns[] = {
		{"node", "NODE", 4},
		{"account", "ACCOUNT", -20},
		{"busy_percent", "BUSY%", 5},
		{"requests_per_second", "REQ/S", 6},
		{"writes_waiting", "WAITING", 7},
		{"connections", "CONNS", 5},
		{"subscriptions", "SUBS", 5},
		{"unsent_bytes", "UNSENT", 6},
		{"request_bytes", "IN", 5},
		{"response_bytes", "OUT", 5},
		{"read_us", "READS", 8},
		{"condition_us", "CONDITIONS", 10},
		{"clients", "CLIENTS", 0},
	};
	size_t count = json_array_size(rows);
	struct sorted_row *sorted = memory_zeroed(count, sizeof *sorted);
	struct tool_rows printer;

	for (size_t i = 0; i < count; i++)
		sorted[i].row = json_incref(json_array_get(rows, i));
	qsort(sorted, count, sizeof *sorted, compare_rows);
	tool_rows_begin(&printer, tool, columns, sizeof columns / sizeof columns[0]);
	for (size_t i = 0; i < count; i++) {
		if (printer.format == TOOL_FORMAT_TABLE)
			format_for_table(sorted[i].row);
		tool_rows_print(&printer, sorted[i].row);
	}
	tool_rows_end(&printer);
	memory_free(sorted);
}

/* ---- the command ---- */

/* A node that fails does not hide the others. Returns the exit code of the last failure. */
static enum tool_exit show_accounts(struct tool *tool)
{
	struct target targets[ANNAL_NODES_MAX] = {0};
	enum tool_exit outcome = TOOL_DONE;
	struct annal_server server;
	json_t *status = annal_hello(tool->client, &server) == ANNAL_OK
				 ? tool_ask(tool->client, "cluster_status")
				 : NULL;

	if (status == NULL)
		return tool_failed(tool->client, "stats");
	const json_t *members = json_object_get(status, "nodes");
	json_t *rows = json_array();

	for (size_t i = 0; i < json_array_size(members) && i < ANNAL_NODES_MAX; i++) {
		const json_t *member = json_array_get(members, i);
		struct target *target = &targets[i];

		/* Behind a tunnel, the URL reaches a node that its own address does not. */
		target->id = number_of(member, "id");
		target->client = (uint64_t)target->id == server.node_id
					 ? tool->client
					 : tool_connect_to(tool, text_of(member, "client_address"),
							   TOOL_ONE_NODE);
		if (target->client != NULL)
			take_sample(target, &outcome);
		else
			outcome = TOOL_USAGE;
	}
	sleep(1);
	for (size_t i = 0; i < ANNAL_NODES_MAX; i++) {
		if (targets[i].sample != NULL)
			add_rows(rows, &targets[i], &outcome);
		if (targets[i].client != tool->client)
			annal_client_free(targets[i].client);
	}
	if (json_array_size(rows) > 0)
		print_rows(tool, rows);
	json_decref(rows);
	json_decref(status);
	return outcome;
}

static enum tool_exit run_stats(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_bytes result;

	if (arguments->accounts)
		return show_accounts(tool);
	if (annal_call(tool->client, ANNAL_TARGET_READ, "stats", (struct annal_bytes){0},
		       &result) != ANNAL_OK)
		return tool_failed(tool->client, "stats");
	json_t *object = tool_json_from_msgpack(span_of(result.data, result.size));

	if (object == NULL) {
		tool_complain("stats: the node's response is malformed");
		return TOOL_REFUSED;
	}
	tool_print_object(tool, object);
	return TOOL_DONE;
}

const struct tool_command tool_stats = {
	.name = "stats",
	.summary = "Show a node's counters and gauges.",
	.details = "With --accounts, BUSY% is the time spent on an account's reads and conditions "
		   "during one second, where 100 is one thread. WAITING counts its waiting writes. "
		   "IN, OUT, READS and CONDITIONS are totals since the node started.\n\n"
		   "Examples:\n"
		   "  annal stats --url annal://127.0.0.1:7001\n"
		   "  annal stats --accounts",
	.option_table = options,
	.arguments_size = sizeof(struct arguments),
	.client_options = TOOL_ONE_NODE,
	.run = run_stats,
};
