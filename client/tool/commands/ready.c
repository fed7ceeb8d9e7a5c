/* `annal ready`, for load balancers and for scripts that restart one node after the other. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/text.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"

#include <inttypes.h>
#include <poll.h>

#define SEARCH_STEP_MS 100

struct arguments {
	bool write;
	uint64_t node; /* 0: the first node of the URL that responds */
};

static const struct tool_option options[] = {
	{"write", 'w', NULL, "Also check that an append would be accepted", TOOL_FLAG(write)},
	{"node", 'n', "ID", "Check this member, instead of any node in the URL",
	 TOOL_NUMBER(node, 1, INT64_MAX)},
	{0},
};

/*
 * The leader decides this append like any other, and answers when a majority has it on disk, but it
 * stores nothing. Whether the stream exists does not matter.
 */
static enum annal_code try_append(struct annal_client *client)
{
	struct buffer params;
	struct annal_bytes result;

	buffer_init(&params);
	mp_write_map(&params, 1);
	mp_put_array(&params, "checks", 1);
	mp_write_map(&params, 2);
	mp_put_string(&params, "stream", TEXT_READY_STREAM);
	mp_put_string(&params, "expected_version", "no_stream");
	enum annal_code code = annal_call(client, ANNAL_TARGET_READ, "append",
					  (struct annal_bytes){params.data, params.size}, &result);

	buffer_close(&params);
	return code == ANNAL_WRONG_EXPECTED_VERSION ? ANNAL_OK : code;
}

static enum annal_code ask_if_corrupt(struct annal_client *client, bool *is_corrupt)
{
	json_t *pong = tool_ask(client, "ping");

	if (pong == NULL)
		return annal_client_error(client)->code;
	*is_corrupt = json_is_true(json_object_get(pong, "corrupt"));
	json_decref(pong);
	return ANNAL_OK;
}

static const char *reason(enum annal_code code)
{
	switch (code) {
	case ANNAL_UNREACHABLE:
		return "the node does not respond";
	case ANNAL_NO_LEADER:
		return "the node has no contact with a leader";
	case ANNAL_TIMEOUT:
	case ANNAL_NOT_READY:
		return "the node has not caught up with the leader, or cannot reach it";
	default:
		return "it refuses";
	}
}

static enum tool_exit report_not_ready(const struct annal_client *client, enum annal_code code)
{
	tool_complain("not ready: %s: %s: %s", reason(code), annal_code_name(code),
		      annal_client_error(client)->message);
	return TOOL_REFUSED;
}

static enum tool_exit check(struct tool *tool, struct annal_client *client)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_server server;
	char role[32] = "";
	uint64_t node = 0, end;
	bool is_corrupt = false;
	enum annal_code code = tool_find_end(client, 0, &end);

	if (code == ANNAL_OK && arguments->write)
		code = try_append(client);
	if (code == ANNAL_OK) /* only now, because the read may have moved to another node */
		code = annal_hello(client, &server);
	if (code == ANNAL_OK) { /* the texts are valid until the next call */
		tool_copy_text(role, sizeof role, server.role);
		node = server.node_id;
	}
	if (code == ANNAL_OK)
		code = ask_if_corrupt(client, &is_corrupt);
	if (code != ANNAL_OK)
		return report_not_ready(client, code);
	if (is_corrupt) {
		tool_complain("not ready: the store of node %" PRIu64
			      " is corrupt; replace the node",
			      node);
		return TOOL_REFUSED;
	}
	if (arguments->node != 0 && node != arguments->node) {
		tool_complain("not ready: node %" PRIu64
			      " responds at the address of node %" PRIu64,
			      node, arguments->node);
		return TOOL_REFUSED;
	}
	tool_print_object(tool, json_pack("{s:s, s:I, s:s}", "ready",
					  arguments->write ? "read and write" : "read", "node",
					  (json_int_t)node, "role", role));
	return TOOL_DONE;
}

static enum tool_exit check_address(struct tool *tool, const char *address)
{
	struct annal_client *client = tool_connect_to(tool, address, TOOL_ONE_NODE);
	enum tool_exit outcome = client != NULL ? check(tool, client) : TOOL_REFUSED;

	annal_client_free(client);
	return outcome;
}

static bool is_node_at(const struct tool *tool, uint64_t id, const char *address)
{
	struct annal_client *client = tool_connect_to(tool, address, TOOL_ONE_NODE TOOL_SOON);
	struct annal_server server;
	bool found =
		client != NULL && annal_hello(client, &server) == ANNAL_OK && server.node_id == id;

	annal_client_free(client);
	return found;
}

/* Returns true and the address of node `id`, if it sent this response to `hello` or is one of the members in it. */
static bool find_member(const struct tool *tool, const json_t *hello, uint64_t id,
			char address[ANNAL_ADDRESS_BYTES])
{
	const json_t *members = json_object_get(hello, "other_members");
	struct span in_url = tool_url_addresses(tool);

	if ((uint64_t)json_integer_value(json_object_get(hello, "node_id")) == id)
		while (tool_next_address(&in_url, address))
			if (is_node_at(tool, id, address))
				return true;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const char *text = json_string_value(json_array_get(members, i));

		if (text != NULL && is_node_at(tool, id, text)) {
			snprintf(address, ANNAL_ADDRESS_BYTES, "%s", text);
			return true;
		}
	}
	return false;
}

/* Checks a member without the `operate` grant. The search is repeated, because the member may still be starting. */
static enum tool_exit search_and_check(struct tool *tool, uint64_t id)
{
	int64_t end_ms = clock_monotonic_ms() + tool_timeout_ms(tool);
	char address[ANNAL_ADDRESS_BYTES];

	do {
		json_t *hello = tool_ask(tool->client, "hello");

		if (hello == NULL)
			return report_not_ready(tool->client,
						annal_client_error(tool->client)->code);
		bool found = find_member(tool, hello, id, address);

		json_decref(hello);
		if (found)
			return check_address(tool, address);
		(void)poll(NULL, 0, SEARCH_STEP_MS);
	} while (clock_monotonic_ms() < end_ms && !tool_interrupted);
	tool_complain("not ready: node %" PRIu64 " does not respond, or is not a voter or standby",
		      id);
	return TOOL_REFUSED;
}

static enum tool_exit run(struct tool *tool)
{
	uint64_t id = ((const struct arguments *)tool->arguments)->node;
	char address[ANNAL_ADDRESS_BYTES] = "";

	if (id == 0)
		return check(tool, tool->client);
	struct annal_cluster_status *status = memory_zeroed(1, sizeof *status);
	enum annal_code code = annal_cluster_status(tool->client, status);

	for (size_t i = 0; code == ANNAL_OK && i < status->nodes_count; i++)
		if (status->nodes[i].id == id)
			tool_copy_text(address, sizeof address, status->nodes[i].client_address);
	memory_free(status);
	if (code == ANNAL_ACCESS_DENIED)
		return search_and_check(tool, id);
	if (code != ANNAL_OK)
		return report_not_ready(tool->client, code);
	if (address[0] == '\0') {
		tool_complain("not ready: the cluster has no node %" PRIu64 "; see `annal status`",
			      id);
		return TOOL_REFUSED;
	}
	return check_address(tool, address);
}

const struct tool_command tool_ready = {
	.name = "ready",
	.summary = "Check whether a node is ready to serve requests.",
	.details = "Exits with code 0 if the node is in contact with a leader and has every write "
		   "acknowledged so far. Otherwise waits up to --timeout, prints the reason to "
		   "stderr, "
		   "and exits with code 1.\n\n"
		   "Example:\n"
		   "  annal ready --write --node 2",
	.option_table = options,
	.arguments_size = sizeof(struct arguments),
	.timeout_ms = 2000,
	.client_options = TOOL_ONE_NODE,
	.run = run,
};
