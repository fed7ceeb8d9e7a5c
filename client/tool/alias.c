#include "client/tool/alias.h"

#include "base/memory.h"
#include "client/tool/commands/commands.h"
#include "client/tool/shared/place.h"

#include <string.h>

#define WORDS_MAX 6 /* including the final NULL */

/* Each of `words` stands for the first of `verbs` that the command has. */
static const struct verb_alias {
	const char *words[WORDS_MAX], *verbs[WORDS_MAX];
} verb_aliases[] = {
	{{"create", "add", "new", "set", "make"}, {"put", "make"}},
	{{"get", "info", "show", "describe"}, {"get", "info", "status"}},
	{{"list", "ls"}, {"list", "status"}},
	{{"delete", "remove", "rm"}, {"delete", "remove", "revoke"}},
};

static const struct {
	const char *word, *command;
} command_aliases[] = {
	{"category", "categories"}, {"checkpoints", "checkpoint"},
	{"consumer", "consumers"},  {"erasure", "erasures"},
	{"groups", "group"},        {"tokens", "token"},
	{"type", "types"},          {"users", "user"},
};

/* These commands only list, so `list` after their name adds nothing. */
static const char *const listing_commands[] = {"streams",   "categories", "types",
					       "consumers", "erasures",   NULL};
static const char *const create_words[] = {"create", "add", "new", "make", NULL};
static const char *const list_words[] = {"list", "ls", NULL};

static bool is_one_of(const char *word, const char *const *words)
{
	while (*words != NULL && strcmp(word, *words) != 0)
		words++;
	return *words != NULL;
}

static void set_word(struct command_line *line, int at, const char *word)
{
	line->argv[at] = (char *)(uintptr_t)word; /* parsers change only the values of options */
}

static void remove_word(struct command_line *line, int at)
{
	for (line->argc--; at <= line->argc; at++)
		line->argv[at] = line->argv[at + 1];
}

/* Returns the index of the next option or operand after the one at `at`, skipping an option's value. */
static int next_word(const struct command_line *line, int at,
		     const struct argp_option *const lists[MISSPELT_LISTS])
{
	return at + 1 + (at + 1 < line->argc && misspelt_takes_next(lists, line->argv[at]));
}

/* Returns the index of the first operand or `--` from `at` on, or line->argc. */
static int find_operand(const struct command_line *line, int at,
			const struct argp_option *const lists[MISSPELT_LISTS])
{
	while (at < line->argc && line->argv[at][0] == '-' && line->argv[at][1] != '\0' &&
	       strcmp(line->argv[at], "--") != 0)
		at = next_word(line, at, lists);
	return at;
}

/* ---- subcommands ---- */

static bool has_verb(const struct tool_command *command, const char *name)
{
	for (const struct tool_verb *verb = command->verbs; verb->name != NULL; verb++)
		if (strcmp(verb->name, name) == 0)
			return true;
	return false;
}

/* Returns the subcommand that `word` stands for, or `word` itself. */
static const char *verb_for(const struct tool_command *command, const char *word)
{
	if (has_verb(command, word))
		return word;
	for (size_t i = 0; i < sizeof verb_aliases / sizeof verb_aliases[0]; i++)
		for (const char *const *verb = verb_aliases[i].verbs; *verb != NULL; verb++)
			if (is_one_of(word, verb_aliases[i].words) && has_verb(command, *verb))
				return *verb;
	return word;
}

/* Translates `annal stream list`. Returns false if the command line is something else. */
static bool translate_stream_list(struct command_line *line, struct tool *tool,
				  const struct argp_option *common)
{
	const struct argp_option *const lists[MISSPELT_LISTS] = {
		tool_options_for_argp(tool_streams.option_table, 0), common};
	const struct argp_option *const only_common[MISSPELT_LISTS] = {common};
	int at = find_operand(line, 1, lists);

	if (at == line->argc || !is_one_of(line->argv[at], list_words))
		return false;
	line->possible_stream = line->argv[at];
	remove_word(line, at);
	for (at = 1; at < line->argc; at = next_word(line, at, lists))
		if (!misspelt_is_option(only_common, line->argv[at]))
			line->possible_stream = NULL;
	tool->command = &tool_streams;
	return true;
}

enum tool_exit alias_prefer_stream(const struct command_line *line, struct tool *tool)
{
	struct annal_stream_info info;

	if (line->possible_stream == NULL)
		return TOOL_DONE;
	enum annal_code code = annal_stream_info(tool->client, line->possible_stream, &info);

	if (code == ANNAL_STREAM_NOT_FOUND || code == ANNAL_ACCESS_DENIED)
		return TOOL_DONE;
	if (code != ANNAL_OK)
		return tool_failed(tool->client, "stream");
	tool_complain("note: showing the stream named '%s'; to list streams, run `annal streams`",
		      line->possible_stream);
	tool->command = &tool_stream;
	tool->words[0] = line->possible_stream;
	return TOOL_DONE;
}

/* ---- tail -n N -f ---- */

/* `-f` is short for --after, and `-n` for --limit. A `-f` without a valid value can only be meant as in tail(1). */
static void translate_tail(struct command_line *line,
			   const struct argp_option *const lists[MISSPELT_LISTS])
{
	bool follows = false;

	for (int at = 1; at < line->argc && strcmp(line->argv[at], "--") != 0;
	     at = next_word(line, at, lists)) {
		const char *value = line->argv[at + 1];

		if (strcmp(line->argv[at], "-fn") == 0)
			set_word(line, at, "--last");
		if (strcmp(line->argv[at], "-f") == 0 &&
		    (value == NULL || (strcmp(value, "end") != 0 && !tool_is_place(value))))
			set_word(line, at, "--follow");
		follows |= strcmp(line->argv[at], "--follow") == 0;
	}
	for (int at = 1; follows && at < line->argc && strcmp(line->argv[at], "--") != 0;
	     at = next_word(line, at, lists))
		if (strncmp(line->argv[at], "-n", 2) == 0)
			line->argv[at][1] = 'l';
}

/* ---- the command line ---- */

void alias_init(struct command_line *line, int argc, char **argv)
{
	/* Leaves room for a subcommand that alias_translate() adds. */
	*line = (struct command_line){
		.argc = argc, .argv = (char **)memory_zeroed((size_t)argc + 2, sizeof(char *))};
	memcpy((void *)line->argv, (const void *)argv, (size_t)argc * sizeof(char *));
	for (size_t i = 0; i < sizeof command_aliases / sizeof command_aliases[0]; i++) {
		if (strcmp(argv[0], command_aliases[i].word) == 0) {
			set_word(line, 0, command_aliases[i].command);
			line->is_alias = true;
		}
	}
}

void alias_translate(struct command_line *line, struct tool *tool,
		     const struct argp_option *const lists[MISSPELT_LISTS])
{
	const struct tool_command *command = tool->command;
	int at = find_operand(line, 1, lists);

	if (command == &tool_stream && translate_stream_list(line, tool, lists[1]))
		return;
	if (command == &tool_tail) {
		translate_tail(line, lists);
	} else if (at == line->argc) {
		if (line->is_alias && command->verbs != NULL)
			set_word(line, line->argc++, "list");
	} else if (command->verbs != NULL) {
		/* A single operand of `annal stream` is a stream's name. */
		if (command->missing_operand == NULL ||
		    find_operand(line, at + 1, lists) < line->argc) {
			tool->must_be_new = is_one_of(line->argv[at], create_words);
			set_word(line, at, verb_for(command, line->argv[at]));
		}
	} else if (is_one_of(command->name, listing_commands) &&
		   is_one_of(line->argv[at], list_words)) {
		remove_word(line, at);
	}
}

void alias_close(struct command_line *line)
{
	memory_free((void *)line->argv);
}
