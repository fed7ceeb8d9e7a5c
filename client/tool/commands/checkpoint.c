/* `annal checkpoint`. */
#include "client/tool/commands/commands.h"

#include "base/time_text.h"
#include "client/tool/commands/consumers.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"

struct arguments {
	struct annal_checkpoint checkpoint;
	bool has_if_position, advance, at_end, force;
	uint64_t if_position, ttl_ms;
	struct annal_list list;
};

static const struct tool_verb verbs[] = {
	{"get", 1, 1, "checkpoint get CONSUMER"},
	{"put", 2, 2,
	 "checkpoint put CONSUMER POSITION [--if-position N] [--epoch N | --force] [--advance]"},
	{"list", 0, 0, "checkpoint list [--prefix TEXT]"},
	{"delete", 1, 1, "checkpoint delete CONSUMER"},
	{"wait", 2, 2, "checkpoint wait CONSUMER POSITION"},
	{"claim", 2, 2, "checkpoint claim CONSUMER HOLDER [--ttl DURATION] [--at-end]"},
	{"release", 2, 2, "checkpoint release CONSUMER HOLDER"},
	{0},
};

static void check_words(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;

	if (arguments->advance && arguments->has_if_position)
		argp_error(state, "--advance cannot be combined with --if-position");
	if (arguments->force && arguments->checkpoint.epoch != 0)
		argp_error(state, "--force cannot be combined with --epoch");
	if (tool_verb_is(tool, "put") || tool_verb_is(tool, "wait"))
		arguments->checkpoint.position =
			tool_number(state, "POSITION", tool->words[2], 0, UINT64_MAX);
	arguments->checkpoint.consumer = tool->words[1];
}

static const struct tool_option options[] = {
	{"if-position", 'i', "N", "Fail unless the stored position is N (0 if there is none)",
	 TOOL_NUMBER(if_position, 0, UINT64_MAX), TOOL_GIVEN(has_if_position), .verbs = "put"},
	{"epoch", 'e', "N", "Fail if the stored epoch is higher than N",
	 TOOL_NUMBER(checkpoint.epoch, 1, UINT64_MAX), .verbs = "put"},
	{"force", 0, NULL,
	 "Use the stored epoch, to move a consumer that holds or has held a claim",
	 TOOL_FLAG(force), .verbs = "put"},
	{"advance", 'a', NULL, "Only move forward, and print the stored position",
	 TOOL_FLAG(advance), .verbs = "put"},
	{"ttl", 0, "DURATION", "How long the claim lasts unless renewed",
	 TOOL_MS(ttl_ms, TOOL_BARE_SECONDS, 1000, 3600000), .preset = 30000, .verbs = "claim"},
	{"at-end", 0, NULL, "Start a new consumer at the end of the log", TOOL_FLAG(at_end),
	 .verbs = "claim"},
	{"prefix", 'p', "TEXT", "Only consumers whose names start with TEXT",
	 TOOL_TEXT(list.prefix), .verbs = "list"},
	{0},
};

static enum tool_exit run_get(struct tool *tool, const char *consumer)
{
	struct annal_checkpoint_info info;
	bool claims_unavailable = false;

	if (annal_checkpoint_get(tool->client, consumer, &info) != ANNAL_OK)
		return tool_failed(tool->client, "checkpoint");
	json_t *objects = consumers_as_json(tool->client, &info, 1, &claims_unavailable);

	tool_print_object(tool, json_incref(json_array_get(objects, 0)));
	json_decref(objects);
	return TOOL_DONE;
}

static enum tool_exit run_list(struct tool *tool, struct annal_list *list)
{
	static const struct tool_column columns[] = {{"consumer", "CONSUMER", -40},
						     {"position", "POSITION", 12},
						     {"epoch", "EPOCH", 6},
						     {"updated", "UPDATED", -27},
						     {"lag", "LAG", 10},
						     {"lag_seconds", "LAG_SECONDS", 11},
						     {"holder", "HOLDER", 0}};
	bool claims_unavailable = false;
	struct annal_checkpoints *page, *last = NULL;
	struct tool_rows rows;
	enum annal_code code;

	while ((code = annal_checkpoint_list(tool->client, list, &page)) == ANNAL_OK) {
		if (last == NULL)
			tool_rows_begin(&rows, tool, columns, sizeof columns / sizeof columns[0]);
		annal_checkpoints_free(last);
		last = page;
		json_t *objects = consumers_as_json(tool->client, page->items, page->count,
						    &claims_unavailable);

		for (size_t i = 0; i < json_array_size(objects); i++)
			tool_rows_print(&rows, json_incref(json_array_get(objects, i)));
		json_decref(objects);
		if (page->end)
			break;
		list->after = page->next; /* points into the page, which is kept */
	}
	if (last != NULL)
		tool_rows_end(&rows);
	annal_checkpoints_free(last);
	return code == ANNAL_OK ? TOOL_DONE : tool_failed(tool->client, "checkpoint");
}

/* Both answer with the position that the consumer has come to. */
static enum tool_exit run_advance_or_wait(struct tool *tool, bool advance,
					  const struct annal_checkpoint *checkpoint)
{
	uint64_t position;
	enum annal_code code =
		advance ? annal_checkpoint_advance(tool->client, checkpoint, &position)
			: annal_checkpoint_wait(tool->client, checkpoint->consumer,
						checkpoint->position, 0, &position);

	if (code != ANNAL_OK)
		return tool_failed(tool->client, "checkpoint");
	tool_print_object(tool, json_pack("{s:o}", "position", tool_json_number(position)));
	return TOOL_DONE;
}

static enum tool_exit run_claim(struct tool *tool, const struct arguments *arguments)
{
	struct annal_claim claim;
	char expires[40];
	enum annal_code code = (arguments->at_end ? annal_claim_at_end : annal_claim)(
		tool->client, tool->words[1], tool->words[2], (uint32_t)arguments->ttl_ms, &claim);

	if (code != ANNAL_OK)
		return tool_failed(tool->client, "checkpoint");
	time_text_format(claim.expires_ns, expires);
	tool_print_object(tool, json_pack("{s:o, s:o, s:s}", "epoch", tool_json_number(claim.epoch),
					  "position", tool_json_number(claim.position), "expires",
					  expires));
	return TOOL_DONE;
}

/* Returns false if the stored epoch cannot be read. */
static bool adopt_epoch(struct tool *tool, struct annal_checkpoint *checkpoint)
{
	struct annal_checkpoint_info stored;
	enum annal_code code = annal_checkpoint_get(tool->client, checkpoint->consumer, &stored);

	if (code == ANNAL_OK)
		checkpoint->epoch = stored.epoch;
	return code == ANNAL_OK || code == ANNAL_NOT_FOUND;
}

static enum tool_exit run_put(struct tool *tool, const struct arguments *arguments)
{
	if (annal_checkpoint_put(tool->client, &arguments->checkpoint,
				 arguments->has_if_position ? &arguments->if_position : NULL) ==
	    ANNAL_OK)
		return tool_print_done(tool, "put");
	const struct annal_error *error = annal_client_error(tool->client);
	const enum tool_exit outcome = tool_failed(tool->client, "checkpoint");

	if (error->code == ANNAL_CHECKPOINT_CONFLICT && error->epoch > 0 &&
	    arguments->checkpoint.epoch == 0)
		tool_complain("  to move a consumer that holds or has held a claim, add --force");
	return outcome;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	const char *consumer = tool->words[1];
	enum annal_code code;

	if (tool_verb_is(tool, "get"))
		return run_get(tool, consumer);
	if (tool_verb_is(tool, "list"))
		return run_list(tool, &arguments->list);
	if (arguments->force && !adopt_epoch(tool, &arguments->checkpoint))
		return tool_failed(tool->client, "checkpoint");
	if (arguments->advance || tool_verb_is(tool, "wait"))
		return run_advance_or_wait(tool, arguments->advance, &arguments->checkpoint);
	if (tool_verb_is(tool, "claim"))
		return run_claim(tool, arguments);
	if (tool_verb_is(tool, "put"))
		return run_put(tool, arguments);
	if (tool_verb_is(tool, "release"))
		code = annal_release(tool->client, consumer, tool->words[2]);
	else
		code = annal_checkpoint_delete(tool->client, consumer);
	return code == ANNAL_OK ? tool_print_done(tool, tool->verb->name)
				: tool_failed(tool->client, "checkpoint");
}

const struct tool_command tool_checkpoint = {
	.name = "checkpoint",
	.operands = "get CONSUMER\nput CONSUMER POSITION\nlist\ndelete CONSUMER\nwait CONSUMER "
		    "POSITION\n"
		    "claim CONSUMER HOLDER\nrelease CONSUMER HOLDER",
	.summary = "Manage consumer checkpoints and claims.",
	.details = "`get` and `list` show each consumer's holder and lag: the distance to the last "
		   "event in "
		   "positions, and the age of the first event after its checkpoint in seconds.\n\n"
		   "Example:\n"
		   "  annal checkpoint put mailer 1 --if-position 0 --epoch 3",
	.option_table = options,
	.verbs = verbs,
	.check = check_words,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
