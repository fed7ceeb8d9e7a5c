/* `annal stream`: what there is of a stream, and what is to become of it. */
#include "client/tool/commands/commands.h"

#include "base/time_text.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/confirm.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

struct arguments {
	uint64_t before, expected_version;
	bool has_expected_version, yes;
};

static const struct tool_verb verbs[] = {
	{"info", 1, 1, "stream info NAME"},
	{"truncate", 1, 1, "stream truncate NAME --before VERSION [--expect VERSION]"},
	{"delete", 1, 1, "stream delete NAME [--expect VERSION]"},
	{"undelete", 1, 1, "stream undelete NAME"},
	{"tombstone", 1, 1, "stream tombstone NAME [--expect VERSION] [--yes]"},
	{0},
};

static void check_words(struct argp_state *state, struct arguments *arguments)
{
	if (tool_verb_is(state->input, "truncate") && arguments->before == 0)
		argp_error(state, "`stream truncate` requires --before VERSION");
}

static const struct tool_option options[] = {
	{"before", 'b', "VERSION", "The first version to keep", TOOL_NUMBER(before, 1, UINT64_MAX),
	 .verbs = "truncate"},
	{"expect", 'e', "VERSION", "Fail unless the stream is at this version",
	 TOOL_NUMBER(expected_version, 0, UINT64_MAX), TOOL_GIVEN(has_expected_version),
	 .verbs = "truncate delete tombstone"},
	{"yes", 0, NULL, "With `tombstone`: do not ask for confirmation on a terminal",
	 TOOL_FLAG(yes)},
	{0},
};

/* `annal stream delete` asks for a stream of that name, which was hardly meant. */
static enum tool_exit info_failed(struct tool *tool, const char *stream)
{
	enum tool_exit status = tool_failed(tool->client, "stream");

	if (annal_client_error(tool->client)->code == ANNAL_STREAM_NOT_FOUND)
		for (size_t i = 0; verbs[i].name != NULL; i++)
			if (strcmp(stream, verbs[i].name) == 0)
				tool_complain(
					"  hint: the subcommand requires a stream name: `annal %s`",
					verbs[i].usage);
	return status;
}

static void set_until(json_t *object, int64_t until_ns)
{
	char until[40];

	if (until_ns == 0)
		return;
	time_text_format(until_ns, until);
	json_object_set_new(object, "undelete_until", json_string(until));
}

static enum tool_exit run_info(struct tool *tool, const char *stream)
{
	struct annal_stream_info info;
	char created[40], updated[40];
	int64_t until_ns = 0;

	if (annal_stream_info(tool->client, stream, &info) != ANNAL_OK)
		return info_failed(tool, stream);
	time_text_format(info.created_ns, created);
	time_text_format(info.updated_ns, updated);
	json_t *object = json_pack("{s:s, s:s%, s:I, s:I, s:I, s:s, s:s}", "stream", stream,
				   "state", info.state.data == NULL ? "" : info.state.data,
				   info.state.size, "version", (json_int_t)info.version,
				   "first_version", (json_int_t)info.first_version, "count",
				   (json_int_t)info.count, "created", created, "updated", updated);

	if (info.count == 0 &&
	    annal_stream_undelete_until(tool->client, stream, &until_ns) == ANNAL_OK)
		set_until(object, until_ns);
	tool_print_object(tool, object);
	return TOOL_DONE;
}

static enum annal_code change(struct tool *tool, struct annal_stream_life *life)
{
	const struct arguments *arguments = tool->arguments;
	const char *verb = tool->words[0], *stream = tool->words[1];
	const uint64_t *expected =
		arguments->has_expected_version ? &arguments->expected_version : NULL;

	if (strcmp(verb, "truncate") == 0)
		return annal_stream_truncate(tool->client, stream, arguments->before, expected,
					     life);
	if (strcmp(verb, "delete") == 0)
		return annal_stream_delete(tool->client, stream, expected, life);
	if (strcmp(verb, "undelete") == 0)
		return annal_stream_undelete(tool->client, stream, life);
	return annal_stream_tombstone(tool->client, stream, expected, life);
}

static void show_tombstone_loss(struct tool *tool, const char *stream,
				const struct annal_stream_info *info)
{
	int64_t until_ns = 0;

	if (info->count > 0)
		tool_complain("tombstoning %s will permanently delete %" PRIu64
			      " event%s (versions %" PRIu64 " to %" PRIu64 ") and its snapshots",
			      stream, info->count, info->count == 1 ? "" : "s", info->first_version,
			      info->version);
	else if (annal_stream_undelete_until(tool->client, stream, &until_ns) == ANNAL_OK &&
		 until_ns != 0)
		tool_complain("stream %s is soft-deleted, but its events up to version %" PRIu64
			      " can still be recovered; tombstoning the stream will delete them "
			      "permanently",
			      stream, info->version);
	else
		tool_complain("stream %s has no events", stream);
}

/* Shows what a tombstone would delete, and asks. Returns TOOL_DONE to proceed. */
static enum tool_exit confirm_tombstone(struct tool *tool, struct arguments *arguments)
{
	const char *stream = tool->words[1];
	struct annal_stream_info info;
	enum annal_code code = annal_stream_info(tool->client, stream, &info);

	if (code == ANNAL_ACCESS_DENIED) {
		tool_complain("tombstoning stream %s will permanently delete all its events; the "
			      "events cannot be counted because you do not have read permission",
			      stream);
	} else if (code != ANNAL_OK) {
		return tool_failed(tool->client, "stream");
	} else {
		show_tombstone_loss(tool, stream, &info);
	}
	/* Events that are appended while the question is open were not shown, so they must survive. */
	if (code == ANNAL_OK && !arguments->has_expected_version) {
		arguments->has_expected_version = true;
		arguments->expected_version = info.version;
	}
	return tool_confirm("Tombstone the stream? Its name can never be used again.")
		       ? TOOL_DONE
		       : TOOL_REFUSED;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	struct annal_stream_life life;

	if (tool->verb == NULL)
		return run_info(tool, tool->words[0]);
	if (tool_verb_is(tool, "info"))
		return run_info(tool, tool->words[1]);
	if (tool_verb_is(tool, "tombstone") && !arguments->yes && tool_is_interactive()) {
		enum tool_exit confirmed = confirm_tombstone(tool, arguments);

		if (confirmed != TOOL_DONE)
			return confirmed;
	}
	if (change(tool, &life) != ANNAL_OK)
		return tool_failed(tool->client, "stream");
	json_t *object = json_pack("{s:s, s:s}", "stream", tool->words[1], tool->words[0], "done");

	if (tool_verb_is(tool, "truncate"))
		json_object_set_new(object, "first_version", tool_json_number(life.first_version));
	else
		json_object_set_new(object, "version", tool_json_number(life.version));
	set_until(object, life.undelete_until_ns);
	tool_print_object(tool, object);
	return TOOL_DONE;
}

const struct tool_command tool_stream = {
	.name = "stream",
	.operands = "[info] NAME\nlist [OPTION...]\ntruncate NAME --before VERSION\ndelete "
		    "NAME\nundelete NAME\n"
		    "tombstone NAME",
	.summary = "Show, truncate, delete, undelete or tombstone a stream.",
	.details = "A deleted stream can be undeleted for a limited time. A tombstone is "
		   "permanent, and "
		   "rejects all future appends to the stream.\n\n"
		   "`list` is `annal streams`, and takes its options. If a stream is named "
		   "\"list\", `annal stream list` without those options shows that stream.\n\n"
		   "Examples:\n"
		   "  annal stream Order-42\n"
		   "  annal stream truncate Order-42 --before 2",
	.option_table = options,
	.verbs = verbs,
	.missing_operand = "a stream name is required",
	.check = check_words,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
