/*
 * Spellings that users of other tools type, such as `token create`, `stream list` or `tail -n 20 -f`. They are translated to
 * the CLI's own spellings before the command line is parsed, so no command needs to know them. An alias never changes the
 * meaning of a command line that is valid without it.
 */
#ifndef CLIENT_TOOL_ALIAS_H
#define CLIENT_TOOL_ALIAS_H

#include "client/tool/misspelt.h"
#include "client/tool/shared/tool.h"

#define ALIAS_HELP                                                                                 \
	"Subcommands have aliases: create, add and set for put or make; info and show for get; "   \
	"ls for list; rm, remove and delete for each other and for revoke. `annal stream list` "   \
	"means `annal streams`, `annal tokens` means `annal token list`, and so on."

/* The command line from the command's name on. */
struct command_line {
	int argc;
	char **argv;   /* ends with NULL; the strings are borrowed */
	bool is_alias; /* the command's name was replaced */
	/* Set if `annal stream list` was translated but could also mean the stream with this name. */
	const char *possible_stream;
};

/* Copies the array `argv`, and replaces an alias of a command with the command's name. */
void alias_init(struct command_line *line, int argc, char **argv);
/*
 * Translates the arguments of tool->command, whose own options are lists[0]; lists[1] are the options of all commands.
 * `annal stream list` also changes tool->command.
 */
void alias_translate(struct command_line *line, struct tool *tool,
		     const struct argp_option *const lists[MISSPELT_LISTS]);
/* Changes the command back to `annal stream NAME` if line->possible_stream exists. Returns TOOL_DONE to proceed. */
enum tool_exit alias_prefer_stream(const struct command_line *line, struct tool *tool);
void alias_close(struct command_line *line);

#endif
