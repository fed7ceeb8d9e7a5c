/* `annal ping` and `annal digest`: what a node says of itself. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/hex.h"
#include "base/time_text.h"
#include "client/tool/shared/output.h"
#include <inttypes.h>

static enum tool_exit run_ping(struct tool *tool)
{
	struct annal_server server;
	struct annal_pong pong;
	char cluster[256], time[40];

	/* The greeting comes first, so that the ping does not measure the time to connect. */
	if (annal_hello(tool->client, &server) != ANNAL_OK)
		return tool_failed(tool->client, "ping");
	tool_copy_text(cluster, sizeof cluster, server.cluster);
	uint64_t node = server.node_id;
	int64_t begin = clock_monotonic_ns();

	if (annal_ping(tool->client, &pong) != ANNAL_OK)
		return tool_failed(tool->client, "ping");
	int64_t end = clock_monotonic_ns();

	time_text_format(pong.time_ns, time);
	tool_print_object(tool, json_pack("{s:s, s:I, s:s%, s:I, s:s, s:f}", "cluster", cluster,
					  "node", (json_int_t)node, "role",
					  pong.role.size > 0 ? pong.role.data : "", pong.role.size,
					  "head", (json_int_t)pong.head, "time", time,
					  "milliseconds", (double)(end - begin) / 1e6));
	return TOOL_DONE;
}

const struct tool_command tool_ping = {
	.name = "ping",
	.summary = "Check that a node responds, and show the latency.",
	.details = "Example:\n"
		   "  annal ping --url annal://127.0.0.1:7001",
	.timeout_ms = 2000,
	.client_options = TOOL_ONE_NODE,
	.run = run_ping,
};

/* ---- digest ---- */

struct arguments {
	uint64_t position;
};

static const struct tool_option options[] = {
	{"position", 'p', "N", "The position to hash up to (default: the head)",
	 TOOL_NUMBER(position, 1, INT64_MAX)},
	{0},
};

static json_t *hash_as_text(struct annal_bytes hash)
{
	char text[129];

	for (size_t i = 0; i < hash.size; i++)
		if (((const uint8_t *)hash.data)[i] < 0x20 ||
		    ((const uint8_t *)hash.data)[i] > 0x7e)
			goto binary;
	return json_stringn(hash.size > 0 ? hash.data : "", hash.size);
binary:
	hex_format(span_of(hash.data, hash.size < sizeof text / 2 ? hash.size : sizeof text / 2),
		   text);
	return json_string(text);
}

/* Gets the leader's head. Returns false if no leader responds. */
static bool ask_leader(const struct tool *tool, uint64_t *head)
{
	struct annal_client *client = tool_connect(tool, tool->url, "read_from=leader");
	struct annal_server server;
	struct annal_pong pong;
	/* Any node's `hello` response names the leader. */
	bool responded = client != NULL && annal_hello(client, &server) == ANNAL_OK &&
			 server.leader_id > 0 && annal_ping(client, &pong) == ANNAL_OK &&
			 pong.role.size == 6 && memcmp(pong.role.data, "leader", 6) == 0;

	if (responded)
		*head = pong.head;
	annal_client_free(client);
	return responded;
}

/*
 * Asked for a later position, a node waits until it has applied that. If the leader does not have
 * it either, there is nothing to wait for.
 */
static bool is_beyond(const struct tool *tool, uint64_t position, uint64_t *head)
{
	struct annal_pong pong;

	if (annal_ping(tool->client, &pong) != ANNAL_OK || position <= pong.head)
		return false;
	return ask_leader(tool, head) && position > *head;
}

static enum tool_exit run_digest(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	uint64_t position = arguments->position, head;
	struct annal_bytes hash;

	if (position > 0 && is_beyond(tool, position, &head)) {
		tool_complain("digest: position %" PRIu64
			      " is beyond the end of the log, which is at position %" PRIu64,
			      position, head);
		return TOOL_REFUSED;
	}
	if (annal_digest(tool->client, &position, &hash) != ANNAL_OK)
		return tool_failed(tool->client, "digest");
	tool_print_object(tool, json_pack("{s:I, s:o}", "position", (json_int_t)position, "hash",
					  hash_as_text(hash)));
	return TOOL_DONE;
}

const struct tool_command tool_digest = {
	.name = "digest",
	.summary = "Show the running hash, which is equal on all nodes.",
	.details = "Example:\n"
		   "  annal digest --position 1",
	.option_table = options,
	.arguments_size = sizeof(struct arguments),
	.client_options = TOOL_ONE_NODE,
	.run = run_digest,
};
