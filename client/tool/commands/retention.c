/* `annal retention`: how many events are kept, and for how long. */
#include "client/tool/commands/commands.h"

#include "client/tool/commands/retention_loss.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/confirm.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

#define AGE_MAX_S (UINT64_C(275) * 365 * 86400) /* the longest duration that can be parsed */

struct arguments {
	bool of_category, has_revision, yes;
	struct annal_retention retention;
	uint64_t revision;
};

static const struct tool_verb verbs[] = {
	{"get", 1, 1, "retention get NAME [--category]"},
	{"put", 1, 1,
	 "retention put NAME [--category] [--max-age DURATION] [--max-count N] [--if-revision N]"},
	{"remove", 1, 1, "retention remove NAME [--category] [--if-revision N]"},
	{0},
};

static void check_words(struct argp_state *state, struct arguments *arguments)
{
	if (tool_verb_is(state->input, "put") && arguments->retention.max_age_s == 0 &&
	    arguments->retention.max_count == 0)
		argp_error(
			state,
			"a retention policy needs a limit: --max-age or --max-count is required");
}

static const struct tool_option options[] = {
	{"category", 'c', NULL, "NAME is a category; the limits apply to each of its streams",
	 TOOL_FLAG(of_category)},
	{"max-age", 0, "DURATION", "The maximum age, such as 30d or 1d12h",
	 TOOL_SECONDS(retention.max_age_s, TOOL_BARE_REJECTED, 1, AGE_MAX_S), .verbs = "put"},
	{"max-count", 0, "N", "Keep the newest N events",
	 TOOL_NUMBER(retention.max_count, 1, UINT64_C(1) << 52), .verbs = "put"},
	{"if-revision", 0, "N", "Fail unless the policy is at revision N",
	 TOOL_NUMBER(revision, 0, UINT64_MAX), TOOL_GIVEN(has_revision), .verbs = "put remove"},
	{"yes", 0, NULL, "With `put` and `remove`: do not ask for confirmation on a terminal",
	 TOOL_FLAG(yes)},
	{0},
};

static json_t *number_or_null(uint64_t number)
{
	return number > 0 ? tool_json_number(number) : json_null();
}

static enum tool_exit run_get(struct tool *tool, const char *stream, const char *category)
{
	struct annal_retention found;

	if (annal_retention_get(tool->client, stream, category, &found) != ANNAL_OK)
		return tool_failed(tool->client, "retention");
	tool_print_object(tool, json_pack("{s:s, s:o, s:o, s:o, s:s%}",
					  stream != NULL ? "stream" : "category",
					  stream != NULL ? stream : category, "max_age_s",
					  number_or_null(found.max_age_s), "max_count",
					  number_or_null(found.max_count), "revision",
					  tool_json_number(found.revision), "from", found.from.data,
					  found.from.size));
	return TOOL_DONE;
}

static void show_loss(const char *stream, const char *category, const struct retention_loss *loss)
{
	if (stream != NULL)
		tool_complain("this retention policy will permanently delete %" PRIu64
			      " of the %" PRIu64 " events in stream %s",
			      loss->lost, loss->events, stream);
	else
		tool_complain("this retention policy will permanently delete up to %" PRIu64
			      " of the %" PRIu64 " events in %" PRIu64
			      " streams of the category %s",
			      loss->lost, loss->events, loss->streams, category);
}

/*
 * Shows what the change would delete, and asks. Returns TOOL_DONE to proceed. Removing a stream's policy deletes events too,
 * if its category has a stricter one.
 */
static enum tool_exit confirm_change(struct tool *tool, const char *stream, const char *category)
{
	const struct arguments *arguments = tool->arguments;
	bool removes = tool_verb_is(tool, "remove");
	struct retention_loss loss;

	if (arguments->yes || !tool_is_interactive() || (removes && category != NULL))
		return TOOL_DONE;
	enum annal_code code =
		retention_loss_find(tool->client, stream, category, &arguments->retention, &loss);

	if (code == ANNAL_ACCESS_DENIED)
		tool_complain("this retention policy may permanently delete events; the affected "
			      "events cannot be counted because you do not have read permission");
	else if (code != ANNAL_OK)
		return tool_failed(tool->client, "retention");
	else if (removes && loss.lost == 0)
		return TOOL_DONE;
	else
		show_loss(stream, category, &loss);
	return tool_confirm(removes ? "Remove the policy? The category's policy then applies."
				    : "Set the policy? It also applies to all future events.")
		       ? TOOL_DONE
		       : TOOL_REFUSED;
}

static enum tool_exit run(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	const char *verb = tool->words[0], *name = tool->words[1];
	const char *stream = arguments->of_category ? NULL : name;
	const char *category = arguments->of_category ? name : NULL;
	uint64_t revision;

	if (strcmp(verb, "get") == 0)
		return run_get(tool, stream, category);
	enum tool_exit confirmed = confirm_change(tool, stream, category);

	if (confirmed != TOOL_DONE)
		return confirmed;
	if (annal_retention_put(tool->client, stream, category, &arguments->retention,
				arguments->has_revision ? &arguments->revision : NULL,
				&revision) != ANNAL_OK)
		return tool_failed(tool->client, "retention");
	if (stream != NULL && strchr(stream, '-') == NULL)
		tool_complain("retention: this policy applies only to the stream %s; use "
			      "--category to apply it to all streams whose names start with '%s-'",
			      stream, stream);
	tool_print_object(tool,
			  json_pack("{s:s, s:s, s:o}", stream != NULL ? "stream" : "category", name,
				    verb, "done", "revision", tool_json_number(revision)));
	return TOOL_DONE;
}

const struct tool_command tool_retention = {
	.name = "retention",
	.operands = "get NAME\nput NAME\nremove NAME",
	.summary = "Manage retention policies of streams and categories.",
	.details =
		"Events beyond the age or count limit are deleted automatically. A stream's policy "
		"overrides its category's. `put` replaces the whole policy.\n\n"
		"Examples:\n"
		"  annal retention put Order-42 --max-count 1000\n"
		"  annal retention put Session --category --max-age 30d\n"
		"  annal retention get Order-42",
	.option_table = options,
	.verbs = verbs,
	.check = check_words,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
