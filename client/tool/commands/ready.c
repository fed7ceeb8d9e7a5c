/* `annal ready`, for load balancers and for scripts that restart one node after the other. */
#include "client/tool/commands/commands.h"

#include "base/mp.h"
#include "base/text.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"

struct arguments {
	bool write;
};

static const struct argp_option options[] = {
	{"write", 'w', NULL, 0, "Also check that an append would be accepted", 0},
	{0},
};

static error_t parse(int key, char *argument, struct argp_state *state)
{
	struct arguments *arguments = ((struct tool *)state->input)->arguments;

	if (key == ARGP_KEY_ARG)
		argp_error(state,
			   "unexpected argument '%s': this command takes no positional arguments",
			   argument);
	if (key != 'w')
		return ARGP_ERR_UNKNOWN;
	arguments->write = true;
	return 0;
}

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

static const char *reason(enum annal_code code)
{
	switch (code) {
	case ANNAL_UNREACHABLE:
		return "the node does not respond";
	case ANNAL_NO_LEADER:
		return "the node has no contact with a leader";
	case ANNAL_TIMEOUT:
	case ANNAL_NOT_READY:
		return "the node has not caught up with the leader";
	default:
		return "it refuses";
	}
}

static enum tool_exit run(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_server server;
	enum annal_code code = annal_hello(tool->client, &server);
	char role[32] = "";
	uint64_t node = 0, end;

	if (code == ANNAL_OK) { /* the texts are valid until the next call */
		tool_copy_text(role, sizeof role, server.role);
		node = server.node_id;
		code = tool_find_end(tool->client, 0, &end);
	}
	if (code == ANNAL_OK && arguments->write)
		code = try_append(tool->client);
	if (code != ANNAL_OK) {
		tool_complain("not ready: %s: %s: %s", reason(code), annal_code_name(code),
			      annal_client_error(tool->client)->message);
		return TOOL_REFUSED;
	}
	tool_print_object(tool, json_pack("{s:s, s:I, s:s}", "ready",
					  arguments->write ? "read and write" : "read", "node",
					  (json_int_t)node, "role", role));
	return TOOL_DONE;
}

const struct tool_command tool_ready = {
	.name = "ready",
	.summary = "Check whether a node is ready to serve requests.",
	.details = "Exits with code 0 if the node is in contact with a leader and has every write "
		   "acknowledged so far. Otherwise waits up to --timeout, prints the reason to "
		   "stderr, "
		   "and exits with code 1.\n\n"
		   "Example:\n"
		   "  annal ready --write --url annal://127.0.0.1:7001",
	.options = options,
	.parse = parse,
	.arguments_size = sizeof(struct arguments),
	.timeout_ms = 2000,
	.client_options = TOOL_ONE_NODE,
	.run = run,
};
