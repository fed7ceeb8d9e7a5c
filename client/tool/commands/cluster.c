/* `annal cluster`: changes the membership or the leader. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/memory.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"
#include "client/tool/shared/progress.h"
#include <inttypes.h>
#include <poll.h>

#define WAIT_STEP_MS 100

struct arguments {
	const char *role;
	uint64_t id;
};

static const struct tool_verb verbs[] = {
	{"status", 0, 0, "cluster status"},
	{"add", 3, 3, "cluster add ID PEER_ADDRESS CLIENT_ADDRESS [--role ROLE]"},
	{"move", 3, 3, "cluster move ID PEER_ADDRESS CLIENT_ADDRESS"},
	{"wait", 1, 1, "cluster wait ID"},
	{"assign", 2, 2, "cluster assign ID voter|standby|spare"},
	{"remove", 1, 1, "cluster remove ID"},
	{"transfer", 0, 1, "cluster transfer [ID]"},
	{0},
};

static void check_words(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;

	if (tool->word_count > 1)
		arguments->id = tool_number(state, "ID", tool->words[1], 1, INT64_MAX);
}

static const struct tool_option options[] = {
	{"role", 'r', "ROLE", "voter (default), standby or spare", TOOL_TEXT(role), .verbs = "add"},
	{0},
};

/* ---- until a node has what was committed ---- */

/* A client that asks this member alone; NULL with a message. */
static struct annal_client *connect_to_member(const struct tool *tool, uint64_t id)
{
	struct annal_cluster_status *status = memory_zeroed(1, sizeof *status);
	char address[ANNAL_ADDRESS_BYTES] = "";
	enum annal_code code = annal_cluster_status(tool->client, status);

	/* The node that has forwarded `add` may not know the new member yet. */
	if (tool_verb_is(tool, "add"))
		snprintf(address, sizeof address, "%s", tool->words[3]);
	for (size_t i = 0; code == ANNAL_OK && i < status->nodes_count; i++)
		if (status->nodes[i].id == id)
			tool_copy_text(address, sizeof address, status->nodes[i].client_address);
	memory_free(status);
	if (code != ANNAL_OK)
		(void)tool_failed(tool->client, "wait");
	else if (address[0] == '\0')
		tool_complain("wait: node %" PRIu64 " is not a member of the cluster", id);
	if (address[0] == '\0')
		return NULL;
	return tool_connect_to(tool, address, TOOL_ONE_NODE TOOL_SOON);
}

static void tell_lack(uint64_t id, bool answers, uint64_t head, uint64_t wanted)
{
	if (answers)
		tool_complain("node %" PRIu64
			      " is a member of the cluster but has replicated only %" PRIu64
			      " of %" PRIu64 " records; run `annal cluster wait %" PRIu64
			      "` to wait until it catches up",
			      id, head, wanted, id);
	else
		tool_complain("node %" PRIu64 " is a member of the cluster but does not respond; "
			      "run `annal cluster wait %" PRIu64 "` to wait until it is available",
			      id, id);
}

/*
 * Waits for what is committed now, since under load a node always lacks the newest records. `patient`: as long as
 * the node gets on, whatever the time.
 */
static enum tool_exit wait_for(const struct tool *tool, uint64_t id, bool patient)
{
	int64_t limit_ms = tool_timeout_ms(tool);
	int64_t end = clock_monotonic_ms() + limit_ms;
	struct annal_pong pong = {0};
	uint64_t wanted, before = 0;
	int64_t shown = clock_monotonic_ms();
	bool answers;

	if (tool_find_end(tool->client, 0, &wanted) != ANNAL_OK)
		return tool_failed(tool->client, "wait");
	struct annal_client *client = connect_to_member(tool, id);

	if (client == NULL)
		return TOOL_REFUSED;
	while (!((answers = annal_ping(client, &pong) == ANNAL_OK) && pong.head >= wanted) &&
	       clock_monotonic_ms() < end && !tool_interrupted) {
		if (patient && pong.head > before)
			end = clock_monotonic_ms() + limit_ms;
		before = pong.head;
		if (answers && clock_monotonic_ms() >= shown + tool_progress_ms()) {
			tool_progress_show("catching up", pong.head, wanted, "positions");
			shown = clock_monotonic_ms();
		}
		(void)poll(NULL, 0, WAIT_STEP_MS);
	}
	tool_progress_clear();
	annal_client_free(client);
	if (answers && pong.head >= wanted)
		return TOOL_DONE;
	tell_lack(id, answers, pong.head, wanted);
	return TOOL_UNREACHABLE;
}

/* A spare holds no data, so there is nothing to wait for. */
static bool is_to_have_data(const struct tool *tool, const char *role)
{
	return tool_verb_is(tool, "wait") ||
	       (tool_verb_is(tool, "add") && (role == NULL || strcmp(role, "spare") != 0));
}

/* A voter has all records first, which can take longer than one request may. */
static bool is_to_vote(const struct tool *tool, const char *role)
{
	return (tool_verb_is(tool, "add") && (role == NULL || strcmp(role, "voter") == 0)) ||
	       (tool_verb_is(tool, "assign") && strcmp(tool->words[2], "voter") == 0);
}

static enum annal_code change(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	const char *const *words = tool->words;
	enum annal_code code = ANNAL_OK;

	if (tool_verb_is(tool, "move"))
		code = annal_cluster_move(tool->client, arguments->id, words[2], words[3]);
	else if (tool_verb_is(tool, "add"))
		code = annal_cluster_add(tool->client, arguments->id, words[2], words[3],
					 arguments->role);
	else if (tool_verb_is(tool, "assign"))
		code = annal_cluster_assign(tool->client, arguments->id, words[2]);
	else if (tool_verb_is(tool, "remove"))
		code = annal_cluster_remove(tool->client, arguments->id);
	else if (tool_verb_is(tool, "transfer"))
		code = annal_cluster_transfer(tool->client, arguments->id);
	return code;
}

/*
 * Returns false if the added node has responded as a cluster of its own. Nodes do not report their `initial-members`, so the warning
 * appears whenever a second member was added.
 */
static bool check_added(const struct tool *tool, uint64_t added)
{
	struct annal_cluster_status *status = memory_zeroed(1, sizeof *status);
	const size_t count =
		annal_cluster_status(tool->client, status) == ANNAL_OK ? status->nodes_count : 0;
	const bool is_alone = count == 1 && status->nodes[0].id == added;

	if (is_alone)
		tool_complain("add: the URL has led to node %" PRIu64
			      " itself, which is a cluster of its own. To join another "
			      "cluster, restart it with an empty data directory, and list that "
			      "cluster's members in initial-members",
			      added);
	else if (count == 2)
		tool_complain(
			"warning: make sure that initial-members on node %" PRIu64
			" lists other members; otherwise that node forms a second cluster if it "
			"ever starts with an empty data directory",
			status->nodes[status->nodes[0].id == added ? 1 : 0].id);
	memory_free(status);
	return !is_alone;
}

static enum tool_exit run(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	const char *const *words = tool->words;

	if (tool_verb_is(tool, "status"))
		return tool_status.run(tool);
	enum annal_code code = change(tool);

	while (code == ANNAL_TIMEOUT && tool->timeout_ms == 0 &&
	       is_to_vote(tool, arguments->role)) {
		enum tool_exit caught_up = wait_for(tool, arguments->id, true);

		if (caught_up != TOOL_DONE)
			return caught_up;
		code = annal_cluster_assign(tool->client, arguments->id, "voter");
	}
	if (code != ANNAL_OK)
		return tool_failed(tool->client, words[0]);
	if (tool_verb_is(tool, "add") && !check_added(tool, arguments->id))
		return TOOL_REFUSED;
	enum tool_exit outcome = is_to_have_data(tool, arguments->role)
					 ? wait_for(tool, arguments->id, false)
					 : TOOL_DONE;

	return outcome == TOOL_DONE ? tool_print_done(tool, words[0]) : outcome;
}

const struct tool_command tool_cluster = {
	.name = "cluster",
	.operands = "status\nadd ID PEER_ADDRESS CLIENT_ADDRESS\n"
		    "move ID PEER_ADDRESS CLIENT_ADDRESS\nwait ID\nassign ID ROLE\nremove ID\n"
		    "transfer [ID]",
	.summary = "Manage the cluster's membership and leadership.",
	.details =
		"`add` and `wait` return once the node has caught up. Without --timeout, `add` and "
		"`assign` wait for a new voter as long as it makes progress. `move` tells the "
		"cluster"
		" that a node has a new address.\n\n"
		"Examples:\n"
		"  annal cluster status\n"
		"  annal cluster add 4 10.0.0.4:7101 10.0.0.4:7001 --role standby",
	.option_table = options,
	.verbs = verbs,
	.check = check_words,
	.arguments_size = sizeof(struct arguments),
	.timeout_ms = 60000, /* a new voter catches up first */
	.run = run,
};
