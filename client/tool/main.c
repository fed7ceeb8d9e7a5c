/* The program `annal`: its commands, the options that all of them have, help, and the run of one command. */
#include "client/tool/bench/bench.h"
#include "client/tool/commands/commands.h"

#include "base/container_address.h"
#include "base/file.h"
#include "base/limits.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "base/version.h"
#include "client/tool/alias.h"
#include "client/tool/misspelt.h"
#include "client/tool/repeated.h"
#include "client/tool/shared/arguments.h"
#include <errno.h>
#include <jansson.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#define URL_DEFAULT "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"

static char url_default[sizeof "annal://" + ADDRESS_TEXT_BYTES] = URL_DEFAULT;

static const struct tool_command *const commands[] = {
	&tool_append,    &tool_read,      &tool_tail,       &tool_load,   &tool_event,
	&tool_stream,    &tool_streams,   &tool_categories, &tool_types,  &tool_count,
	&tool_at,        &tool_consumers, &tool_checkpoint, &tool_group,  &tool_snapshot,
	&tool_import,    &tool_export,    &tool_backup,     &tool_verify, &tool_status,
	&tool_cluster,   &tool_compact,   &tool_digest,     &tool_stats,  &tool_ping,
	&tool_ready,     &tool_user,      &tool_token,      &tool_limit,  &tool_audit,
	&tool_retention, &tool_erase,     &tool_erasures,   &tool_bench,
};
#define COMMANDS_COUNT (sizeof commands / sizeof commands[0])

/* Spans both passes over the command line: options before the command's name, and after it. */
static struct repeated repeated;

/* ---- options of all commands ---- */

static const struct argp_option common_options[] = {
	{"url", 'u', "URL", 0,
	 "The cluster's URL: annal://HOST:PORT[,HOST:PORT...][?OPTION=VALUE...], a bare "
	 "HOST:PORT[,HOST:PORT...], or the output of "
	 "`annald --print-connection` (default: ANNAL_URL, or " URL_DEFAULT ")",
	 10},
	{"timeout", 't', "DURATION", 0,
	 "The request timeout, such as 500ms, 5s or 2m; a bare number is milliseconds (default 5s; "
	 "2s for `status`, `ping` and `ready`, 1m for `cluster`, none for `backup`)",
	 10},
	{"output", 'o', "FORMAT", 0,
	 "table, json or ndjson (default: table on a terminal, ndjson otherwise)", 10},
	{0},
};

static error_t parse_format(struct tool *tool, const char *argument, struct argp_state *state)
{
	static const char *const names[] = {[TOOL_FORMAT_TABLE] = "table",
					    [TOOL_FORMAT_JSON] = "json",
					    [TOOL_FORMAT_NDJSON] = "ndjson"};

	for (unsigned i = TOOL_FORMAT_TABLE; i <= TOOL_FORMAT_NDJSON; i++) {
		if (strcasecmp(argument, names[i]) == 0) {
			tool->format = (enum tool_format)i;
			return 0;
		}
	}
	argp_error(state, "--output: '%s' is not a valid format: expected table, json or ndjson",
		   argument);
	return EINVAL;
}

/*
 * Removes the whitespace and quotes that environment files leave around a URL, in place, and adds the scheme to a bare list of
 * addresses. Anything else is left for the client library to judge. The result is valid until the next call.
 */
static const char *normalize_url(char *url)
{
	static char with_scheme[4096]; /* tool_connect() rejects a URL that fills it */
	struct span bare = text_bare(span_of_string(url));

	url += (const char *)bare.data - url;
	url[bare.size] = '\0';
	size_t addresses_size = strcspn(url, "?");

	if (strcspn(url, ":") >= addresses_size || strcspn(url, "/") < addresses_size ||
	    strchr(url, '@') != NULL)
		return url;
	snprintf(with_scheme, sizeof with_scheme, "annal://%s", url);
	return with_scheme;
}

static error_t parse_common(int key, char *argument, struct argp_state *state)
{
	struct tool *tool = state->input;

	if (repeated_is_duplicate(&repeated, common_options, key, argument, state))
		return 0;
	switch (key) {
	case 'u':
		tool->url = normalize_url(argument);
		return 0;
	case 't':
		tool->timeout_ms = (uint32_t)tool_duration_ms(state, "--timeout", argument, 1, 1,
							      LIMIT_TIMEOUT_MS_MAX);
		return 0;
	case 'o':
		return parse_format(tool, argument, state);
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp common_argp = {.options = common_options, .parser = parse_common};

/* ---- which events ---- */

enum {
	KEY_QUERY_TYPE = 512,
	KEY_QUERY_TAG,
	KEY_QUERY_CATEGORY,
	KEY_QUERY_PREFIX,
	KEY_QUERY,
};

static const struct argp_option query_options[] = {
	{"type", KEY_QUERY_TYPE, "TYPE", 0, "Events of this type; repeat to match any of several",
	 5},
	{"tag", KEY_QUERY_TAG, "TAG", 0, "Events with this tag; repeat to require all of several",
	 5},
	{"category", KEY_QUERY_CATEGORY, "NAME", 0,
	 "Events in this category; repeat to match any of several", 5},
	{"prefix", KEY_QUERY_PREFIX, "TEXT", 0,
	 "Events of streams whose names start with TEXT; repeat to match any of several", 5},
	{"query", KEY_QUERY, "QUERY", 0,
	 "Events that match QUERY (see `annal --help`), instead of the other filters", 5},
	{0},
};

/* Shells and grants have it; --query refuses it where there are no quotes around it. */
static void warn_of_star(const char *option, const char *value)
{
	size_t size = strlen(value);

	if (size > 0 && value[size - 1] == '*')
		tool_complain("note: --%s: `*` is not a wildcard; use --prefix to match the start "
			      "of stream names",
			      option);
}

static error_t parse_query(int key, char *argument, struct argp_state *state)
{
	struct tool *tool = state->input;
	struct error error;
	int status = 0;

	if (key == ARGP_KEY_INIT) {
		tool->query = tool_query_new();
		return 0;
	}
	if (key < KEY_QUERY_TYPE || key > KEY_QUERY)
		return ARGP_ERR_UNKNOWN;
	if (tool->query_is_whole || (key == KEY_QUERY && !tool_query_is_empty(tool->query)))
		argp_error(state, "--query cannot be combined with other filters; add those "
				  "filters to the query");
	tool->query_is_whole = key == KEY_QUERY;
	if (key != KEY_QUERY)
		warn_of_star(query_options[key - KEY_QUERY_TYPE].name, argument);
	if (key == KEY_QUERY)
		status = tool_query_parse(tool->query, argument, &error);
	else if (key == KEY_QUERY_TYPE)
		status = tool_query_add(tool->query, TOOL_QUERY_TYPE, argument, &error);
	else if (key == KEY_QUERY_TAG)
		status = tool_query_add(tool->query, TOOL_QUERY_TAG, argument, &error);
	else if (key == KEY_QUERY_CATEGORY)
		status = tool_query_add(tool->query, TOOL_QUERY_CATEGORY, argument, &error);
	else
		status = tool_query_add(tool->query, TOOL_QUERY_PREFIX, argument, &error);
	if (status == 0)
		status = tool_query_build(tool->query, &tool->built_query, &error);
	if (status != 0)
		argp_error(state, "--%s: %s", query_options[key - KEY_QUERY_TYPE].name,
			   error.message);
	return 0;
}

static const struct argp tool_query_argp = {.options = query_options, .parser = parse_query};

/* ---- the first word ---- */

struct first_word {
	struct tool *tool;
	int at; /* its index in argv; 0: there is no command */
};

/* Errors about an unexpected operand quote it, which must not happen to a URL with credentials. */
static void reject_url_operand(struct argp_state *state, const char *operand)
{
	if (strncasecmp(operand, "annals://", strlen("annals://")) == 0 ||
	    (strncasecmp(operand, "annal://", strlen("annal://")) == 0 &&
	     strpbrk(operand, "@?") != NULL))
		argp_error(
			state,
			"a URL cannot be passed as a positional argument; use --url or ANNAL_URL");
}

static error_t parse_first(int key, char *argument, struct argp_state *state)
{
	struct first_word *first = state->input;

	switch (key) {
	case ARGP_KEY_INIT:
		state->child_inputs[0] = first->tool;
		return 0;
	case ARGP_KEY_ARG:
		reject_url_operand(state, argument);
		first->at = state->next - 1;
		state->next = state->argc; /* the rest is the command's */
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

/* The commands stand before the options in --help. */
static char *list_commands(int key, const char *before, void *input)
{
	struct buffer text;
	size_t size;

	(void)input;
	if (key != ARGP_KEY_HELP_PRE_DOC)
		return (char *)(uintptr_t)before;
	buffer_init(&text);
	buffer_append_string(&text, before);
	for (size_t i = 0; i < COMMANDS_COUNT; i++) {
		char line[256];
		int written = snprintf(line, sizeof line, "  %-10s %s\n", commands[i]->name,
				       commands[i]->summary);

		buffer_append(&text, line, (size_t)written);
	}
	buffer_append_string(&text, "\n"
				    "Run `annal help COMMAND` for details.\n\n" ALIAS_HELP
				    "\n\n" TOOL_QUERY_SYNTAX);
	buffer_append(&text, "", 1);
	return (char *)buffer_take(&text, &size); /* argp frees it */
}

static const struct argp first_argp = {
	.parser = parse_first,
	.args_doc = "COMMAND [ARGUMENT...]",
	.doc = "Work with an annal cluster.\n\n",
	.children =
		(const struct argp_child[]){{&common_argp, 0, "Options of all commands:", 10}, {0}},
	.help_filter = list_commands,
};

/* NULL after a complaint. */
static const struct tool_command *find_command(const char *name)
{
	const char *names[COMMANDS_COUNT + 2] = {NULL};

	for (size_t i = 0; i < COMMANDS_COUNT; i++) {
		if (strcmp(name, commands[i]->name) == 0)
			return commands[i];
		names[i] = commands[i]->name;
	}
	names[COMMANDS_COUNT] = "help";
	misspelt_command(name, names);
	return NULL;
}

/* ---- a command ---- */

static error_t parse_command(int key, char *argument, struct argp_state *state)
{
	struct tool *tool = state->input;
	bool takes_words = tool->command->verbs != NULL || tool->command->missing_operand != NULL;

	if (key == ARGP_KEY_INIT) {
		state->child_inputs[0] = tool;
		if (tool->command->takes_query)
			state->child_inputs[1] = tool;
	}
	if (repeated_is_duplicate(&repeated, tool->command->options, key, argument, state))
		return 0;
	if (key == ARGP_KEY_ARG && state->quoted == 0)
		reject_url_operand(state, argument);
	if (key == ARGP_KEY_END && takes_words)
		tool_end_words(state);
	if (tool->command->parse != NULL && tool->command->parse(key, argument, state) == 0)
		return 0;
	if (key == ARGP_KEY_ARG && takes_words) {
		tool_take_word(state, argument);
		return 0;
	}
	if (key == ARGP_KEY_ARG && tool->command->takes_query)
		argp_error(state,
			   "unexpected argument '%s'; select events with options, such as "
			   "--category NAME or --query 'stream=NAME'",
			   argument);
	if (key == ARGP_KEY_ARG)
		argp_error(state,
			   "unexpected argument '%s': this command takes no positional arguments",
			   argument);
	return ARGP_ERR_UNKNOWN;
}

/*
 * "-1h" looks like an option to argp, and "now-1h" does not. The copy is kept until the program
 * ends.
 */
static char *from_now(const char *text)
{
	char *whole = memory_zeroed(strlen(text) + 4, 1);

	memcpy(whole, "now", 3);
	memcpy(whole + 3, text, strlen(text));
	return whole;
}

/*
 * argp reports what is wrong in a command line by itself, and exits. It returns an error only if it
 * has no memory.
 */
static void parse(const struct argp *argp, int argc, char **argv, unsigned flags, void *input)
{
	error_t status = argp_parse(argp, argc, argv, flags, NULL, input);

	if (status == 0)
		return;
	tool_complain("cannot parse the command line: %s",
		      status == ENOMEM ? "out of memory" : strerror(status));
	exit(EX_SOFTWARE);
}

static void translate_aliases(struct tool *tool, struct command_line *line)
{
	const struct tool_command *command = tool->command;
	const struct argp_option *const lists[MISSPELT_LISTS] = {
		command->options, common_options, command->takes_query ? query_options : NULL};

	alias_translate(line, tool, lists);
}

static void parse_command_line(struct tool *tool, int argc, char **argv)
{
	const struct tool_command *command = tool->command;
	char name[64], text[4096];
	const struct argp_option *const lists[MISSPELT_LISTS] = {
		command->options, common_options, command->takes_query ? query_options : NULL};
	const struct argp_child children[] = {{&common_argp, 0, "Options of all commands:", 10},
					      {command->takes_query ? &tool_query_argp : NULL, 0,
					       "Filters for the whole log:", 5},
					      {0}};
	struct argp argp = {.options = command->options,
			    .parser = parse_command,
			    .args_doc = command->operands,
			    .doc = text,
			    .children = children};

	snprintf(name, sizeof name, "annal %s", command->name);
	snprintf(text, sizeof text, "%s\n\n%s", command->summary, command->details);
	argv[0] = name;
	for (int i = 1; command->takes_time && i < argc; i++)
		if (argv[i][0] == '-' && argv[i][1] >= '0' && argv[i][1] <= '9')
			argv[i] = from_now(argv[i]);
	if (!misspelt_check(lists, name, argv, false))
		exit(TOOL_USAGE);
	parse(&argp, argc, argv, 0, tool);
}

/* Who has just installed annal has no node yet, or one elsewhere, and did not say whom to ask. */
static void explain_default(const struct tool *tool, struct annal_client *client)
{
	if (tool->url == url_default && annal_client_error(client)->code == ANNAL_UNREACHABLE)
		tool_complain("  neither --url nor ANNAL_URL is set, so the default local address "
			      "was used; to start a local node, run `annald --data-dir DIR`");
}

/*
 * A command with a long timeout first looks for a node that answers, so that it does not wait an
 * hour for a cluster that is not there.
 */
static enum tool_exit find_somebody(const struct tool *tool)
{
	struct annal_client *client = tool_connect(tool, tool->url, "timeout_ms=5000");
	enum tool_exit outcome = TOOL_DONE;
	struct annal_pong pong;

	if (client == NULL)
		return TOOL_USAGE;
	if (annal_ping(client, &pong) != ANNAL_OK) {
		outcome = tool_failed(client, tool->command->name);
		explain_default(tool, client);
	}
	annal_client_free(client);
	return outcome;
}

/*
 * Each command is a new client, so a follower would not wait for the writes of earlier commands. The session therefore
 * starts at the leader's head. If no node responds, the command itself reports that.
 */
static void start_session_at_leader(const struct tool *tool)
{
	struct annal_bytes pong;
	uint64_t head;

	if (strstr(tool->url, "read_from=follower") == NULL &&
	    strstr(tool->url, "read_from=any") == NULL)
		return;
	if (annal_call(tool->client, ANNAL_TARGET_LEADER, "ping", (struct annal_bytes){0}, &pong) !=
	    ANNAL_OK)
		return;
	MP_UNPACK(fields, span_of(pong.data, pong.size));

	if (mp_u64(mp_get(fields, "head"), &head))
		annal_client_observe(tool->client, head);
}

static enum tool_exit run_command(struct tool *tool, const struct command_line *line)
{
	const char *options = tool->command->client_options;

	if (tool->command->timeout_ms > LIMIT_TIMEOUT_MS_DEFAULT && tool->timeout_ms == 0) {
		enum tool_exit found = find_somebody(tool);

		if (found != TOOL_DONE)
			return found;
	}
	if (!tool->command->offline) {
		tool->client = tool_connect(tool, tool->url, options != NULL ? options : "");
		if (tool->client == NULL)
			return TOOL_USAGE;
		if (options == NULL)
			start_session_at_leader(tool);
	}
	enum tool_exit status = alias_prefer_stream(line, tool);

	if (status == TOOL_DONE)
		status = tool->command->run(tool);
	if (status == TOOL_UNREACHABLE && tool->client != NULL)
		explain_default(tool, tool->client);
	annal_client_free(tool->client);
	if (fflush(stdout) != 0 || ferror(stdout)) {
		tool_complain("cannot write to stdout: %s", strerror(errno));
		return TOOL_REFUSED;
	}
	return status;
}

/*
 * Turns `annal help COMMAND` into `annal COMMAND --help`. The common options may stand
 * anywhere. Without a command, prints the list of commands and does not return.
 */
static void help(int *argc, char **argv, struct first_word *first)
{
	static char program[] = "annal", option[] = "--help";
	char *alone[] = {program, option, NULL};
	struct first_word topic = {.tool = first->tool};
	char **rest = argv + first->at;

	rest[0] = program;
	parse(&first_argp, *argc - first->at, rest, ARGP_IN_ORDER, &topic);
	if (topic.at == 0 || strcmp(rest[topic.at], "help") == 0 ||
	    strcmp(rest[topic.at], "version") == 0)
		parse(&first_argp, 2, alone, ARGP_IN_ORDER, first);
	rest[0] = rest[topic.at];
	rest[1] = option;
	rest[2] = NULL;
	*argc = first->at + 2;
}

static void default_to_container_node(void)
{
	char text[ADDRESS_TEXT_BYTES];
	struct address address;

	if (!container_address_read(&address))
		return;
	address_format(&address, text);
	snprintf(url_default, sizeof url_default, "annal://%s", text);
}

int main(int argc, char **argv)
{
	char *environment = getenv("ANNAL_URL");
	struct tool tool = {.url = environment != NULL && environment[0] != '\0'
					   ? normalize_url(environment)
					   : url_default};
	struct first_word first = {.tool = &tool};
	const struct argp_option *const lists[MISSPELT_LISTS] = {common_options};
	static struct command_line line; /* stays reachable on every way out */
	char version[64];

	file_fill_standard_streams();
	default_to_container_node();
	signal(SIGXFSZ,
	       SIG_IGN); /* so that a file at its size limit fails in write(), with a message */
	json_set_alloc_funcs(memory_alloc,
			     memory_free); /* jansson would report missing memory as bad input */
	snprintf(version, sizeof version, "annal %s", version_text());
	argp_program_version = version;
	argp_err_exit_status = TOOL_USAGE;
	if (argc > 0 && !misspelt_check(lists, "annal", argv, true))
		return TOOL_USAGE;
	parse(&first_argp, argc, argv, ARGP_IN_ORDER, &first);
	if (first.at == 0) {
		tool_complain("no command specified; run `annal help` to list the commands");
		return TOOL_USAGE;
	}
	if (strcmp(argv[first.at], "version") == 0) {
		puts(version);
		return TOOL_DONE;
	}
	if (strcmp(argv[first.at], "help") == 0)
		help(&argc, argv, &first);
	alias_init(&line, argc - first.at, argv + first.at);
	tool.command = find_command(line.argv[0]);
	if (tool.command == NULL)
		return TOOL_USAGE;
	translate_aliases(&tool, &line);
	tool.arguments = memory_zeroed(1, tool.command->arguments_size);
	parse_command_line(&tool, line.argc, line.argv);
	repeated_close(&repeated);
	if (tool.url == url_default && !tool.command->offline && !misspelt_check_environment())
		return TOOL_USAGE;
	enum tool_exit status = run_command(&tool, &line);

	alias_close(&line);
	tool_query_free(tool.query);
	memory_free(tool.arguments);
	return (int)status;
}
