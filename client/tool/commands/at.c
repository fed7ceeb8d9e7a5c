/* `annal at`: the position that a time stands for. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/time_text.h"
#include "client/tool/shared/output.h"

struct arguments {
	int64_t time_ns;
};

static void check(struct argp_state *state, struct arguments *arguments)
{
	const char *text = ((const struct tool *)state->input)->words[0];

	if (!time_text_parse(text, clock_realtime_ns(), &arguments->time_ns))
		argp_error(state, "'%s' is not a valid time: " TIME_TEXT_EXPECTED, text);
}

static enum tool_exit run(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	uint64_t position;
	char text[40];

	if (annal_position_at(tool->client, arguments->time_ns, &position) != ANNAL_OK)
		return tool_failed(tool->client, "at");
	uint64_t head = annal_client_position(tool->client);

	time_text_format(arguments->time_ns, text);
	tool_print_object(tool, json_pack("{s:s, s:I, s:I}", "time", text, "position",
					  (json_int_t)position, "head", (json_int_t)head));
	return TOOL_DONE;
}

const struct tool_command tool_at = {
	.name = "at",
	.operands = "TIME",
	.summary = "Find the first position at or after a time.",
	.details =
		"TIME is a timestamp (2026-01-31T12:00:00Z, 2026-01-31T13:00:00+01:00), a date "
		"(2026-01-31), Unix seconds (@1767225600), now, or a relative time (-90s, -1h30m, "
		"-2d; units s m h d w). The default time zone is UTC. If no event is that recent, "
		"the"
		" result is the position after the head. `read`, `tail` and `export` also accept a "
		"TIME.\n\n"
		"Examples:\n"
		"  annal at -1h\n"
		"  annal read --all --from -1h",
	.missing_operand =
		"missing argument: a time is required, such as 2026-01-31T12:00:00Z or -1h",
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.takes_time = true,
	.run = run,
};
