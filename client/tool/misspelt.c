#include "client/tool/misspelt.h"

#include "base/near.h"
#include "client/tool/shared/tool.h"
#include <string.h>
#include <unistd.h>

#define NAMES_MAX 64u

/* What argp adds to the options of every program. */
static const struct argp_option of_argp[] = {{"help", '?', NULL, 0, NULL, 0},
					     {"usage", 0, NULL, 0, NULL, 0},
					     {"version", 'V', NULL, 0, NULL, 0}};

struct known {
	const struct argp_option *options[NAMES_MAX];
	const char *names[NAMES_MAX + 1]; /* the last is NULL */
	size_t count;
};

static void add_option(struct known *known, const struct argp_option *option)
{
	if (option->name == NULL || known->count == NAMES_MAX)
		return;
	known->options[known->count] = option;
	known->names[known->count++] = option->name;
}

static void gather(struct known *known, const struct argp_option *const lists[MISSPELT_LISTS])
{
	*known = (struct known){.count = 0};
	for (size_t list = 0; list < MISSPELT_LISTS; list++)
		for (const struct argp_option *at = lists[list];
		     at != NULL && (at->name != NULL || at->doc != NULL); at++)
			add_option(known, at);
	/* The last, since the first one that is near is named: --expect for --expected-version. */
	for (size_t i = 0; i < sizeof of_argp / sizeof of_argp[0]; i++)
		add_option(known, &of_argp[i]);
}

/* `text` is the name, up to a `=`. An abbreviation counts, as getopt takes it. */
static const struct argp_option *find_long(const struct known *known, const char *text, bool whole)
{
	size_t size = strcspn(text, "=");

	for (size_t i = 0; size > 0 && i < known->count; i++)
		if (strncmp(known->names[i], text, size) == 0 &&
		    (!whole || known->names[i][size] == '\0'))
			return known->options[i];
	return NULL;
}

static const struct argp_option *find_short(const struct known *known, char letter)
{
	for (size_t i = 0; i < known->count; i++)
		if (known->options[i]->key == letter)
			return known->options[i];
	return NULL;
}

/* Whether the value of one of the short options in "-abc" is the next argument. */
static bool takes_next(const struct known *known, const char *letters)
{
	for (; *letters != '\0'; letters++) {
		const struct argp_option *option = find_short(known, *letters);

		if (option == NULL)
			return false;
		if (option->arg != NULL)
			return letters[1] == '\0';
	}
	return false;
}

bool misspelt_is_option(const struct argp_option *const lists[MISSPELT_LISTS], const char *argument)
{
	struct known known;

	gather(&known, lists);
	if (argument[0] != '-' || argument[1] == '\0')
		return false;
	return (argument[1] == '-' ? find_long(&known, argument + 2, false)
				   : find_short(&known, argument[1])) != NULL;
}

bool misspelt_takes_next(const struct argp_option *const lists[MISSPELT_LISTS],
			 const char *argument)
{
	struct known known;

	gather(&known, lists);
	if (strncmp(argument, "--", 2) != 0)
		return argument[0] == '-' && takes_next(&known, argument + 1);
	const struct argp_option *option = find_long(&known, argument + 2, false);

	return option != NULL && option->arg != NULL && strchr(argument, '=') == NULL;
}

/* What options are called in other tools. NULL: nothing, or this command has no such option. */
static const char *find_elsewhere(const struct known *known, const char *name, size_t size)
{
	static const struct {
		const char *word, *option;
	} options[] = {
		{"body", "data"},    {"count", "limit"},      {"host", "url"},
		{"payload", "data"}, {"reverse", "backward"}, {"server", "url"},
	};

	for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
		if (strlen(options[i].word) == size && memcmp(name, options[i].word, size) == 0 &&
		    find_long(known, options[i].option, true) != NULL)
			return options[i].option;
	return NULL;
}

static bool complain(const struct known *known, const char *command, const char *name)
{
	size_t size = strcspn(name, "=");
	const char *near = find_elsewhere(known, name, size);

	if (near == NULL)
		near = near_find(span_of(name, size), known->names);
	if (near != NULL)
		tool_complain("unknown option --%.*s: did you mean --%s?", (int)size, name, near);
	else
		tool_complain("unknown option --%.*s; run `%s --help` for a list of options",
			      (int)size, name, command);
	return false;
}

/* Behind one dash, or one that a word processor has made of two: the name of an option; else NULL. */
static const char *behind_wrong_dash(const char *argument)
{
	static const char *const dashes[] = {"\xe2\x80\x93", "\xe2\x80\x94"}; /* – and — */

	for (size_t i = 0; i < sizeof dashes / sizeof dashes[0]; i++)
		if (strncmp(argument, dashes[i], 3) == 0)
			return argument + 3;
	return argument[0] == '-' && strlen(argument) > 3 ? argument + 1 : NULL;
}

bool misspelt_check(const struct argp_option *const lists[MISSPELT_LISTS], const char *command,
		    char **argv, bool in_order)
{
	static char help[] = "--help";
	struct known known;

	gather(&known, lists);
	for (char **at = argv + 1; *at != NULL && strcmp(*at, "--") != 0; at++) {
		const char *name = behind_wrong_dash(*at);

		if (strncmp(*at, "--", 2) == 0) {
			const struct argp_option *option = find_long(&known, *at + 2, false);

			if (option == NULL)
				return complain(&known, command, *at + 2);
			if (option->arg != NULL && strchr(*at, '=') == NULL && at[1] != NULL)
				at++;
		} else if (name != NULL && find_long(&known, name, true) != NULL) {
			tool_complain(
				"invalid option '%s': options start with two dashes, as in --%s",
				*at, name);
			return false;
		} else if ((*at)[0] == '-' && (*at)[1] >= '0' && (*at)[1] <= '9') {
			tool_complain("'%s' looks like an option; to pass a name that starts with "
				      "a dash, put `--` before it (negative numbers are not valid "
				      "arguments)",
				      *at);
			return false;
		} else if (strcmp(*at, "-h") == 0) {
			*at = help;
		} else if ((*at)[0] == '-' && takes_next(&known, *at + 1) && at[1] != NULL) {
			at++;
		} else if ((*at)[0] != '-' && in_order) {
			break;
		}
	}
	return true;
}

/* What people type who come from other tools. */
static const struct {
	const char *word, *command;
} elsewhere[] = {
	{"add", "annal append"},
	{"cat", "annal read"},
	{"consume", "annal tail"},
	{"delete", "annal stream delete"},
	{"emit", "annal append"},
	{"find", "annal read --query"},
	{"follow", "annal tail"},
	{"get", "annal read"},
	{"health", "annal ready"},
	{"info", "annal stream"},
	{"insert", "annal append"},
	{"leader", "annal status"},
	{"list", "annal streams"},
	{"listen", "annal tail"},
	{"ls", "annal streams"},
	{"metrics", "annal stats"},
	{"pub", "annal append"},
	{"publish", "annal append"},
	{"put", "annal append"},
	{"query", "annal read --query"},
	{"recover", "annald recover"},
	{"restore", "annald restore"},
	{"rm", "annal stream delete"},
	{"search", "annal read --query"},
	{"select", "annal read --query"},
	{"send", "annal append"},
	{"serve", "annald"},
	{"show", "annal read"},
	{"start", "annald"},
	{"sub", "annal tail"},
	{"subscribe", "annal tail"},
	{"tombstone", "annal stream tombstone"},
	{"truncate", "annal stream truncate"},
	{"undelete", "annal stream undelete"},
	{"watch", "annal tail"},
	{"write", "annal append"},
};

void misspelt_command(const char *name, const char *const *known)
{
	const char *near = near_find(span_of_string(name), known), *program = "annal ";

	for (size_t i = 0; i < sizeof elsewhere / sizeof elsewhere[0]; i++)
		if (strcmp(name, elsewhere[i].word) == 0) {
			near = elsewhere[i].command;
			program = "";
		}
	if (near != NULL)
		tool_complain("unknown command '%s': did you mean `%s%s`? Run `annal help` for a "
			      "list of commands",
			      name, program, near);
	else
		tool_complain("unknown command '%s'; run `annal help` for a list of commands",
			      name);
}

bool misspelt_check_environment(void)
{
	static const char prefix[] = "ANNAL_";
	static const char *const known[] = {"URL", NULL};

	for (char **at = environ; *at != NULL; at++) {
		const char *name = *at + strlen(prefix);
		size_t size = strcspn(*at, "=");

		if (strncmp(*at, prefix, strlen(prefix)) != 0 ||
		    near_find(span_of(name, size - strlen(prefix)), known) == NULL ||
		    strncmp(*at, "ANNAL_URL=", strlen("ANNAL_URL=")) == 0)
			continue;
		tool_complain("unknown environment variable %.*s: did you mean ANNAL_URL?",
			      (int)size, *at);
		return false;
	}
	return true;
}
