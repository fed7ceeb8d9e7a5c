/* `annal user` and `annal token`: who may log in, and what they may do. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/mp.h"
#include "base/time_text.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"
#include <string.h>
#include <termios.h>
#include <unistd.h>

#define GRANTS_MAX     64
#define PASSWORD_BYTES 1024

struct arguments {
	const char *grants[GRANTS_MAX];
	size_t grants_count;
	struct buffer password; /* of --password; empty: it is asked for when it is needed */
	int64_t expires_ns;     /* 0: never */
	const char *replaces;
	bool raw;
	json_t *limits; /* of the replaced token; NULL: none */
};

/* ---- the command line ---- */

/* Not as a word of the command line: all users of a machine see those. */
static void take_password(struct argp_state *state, struct arguments *arguments, char *argument)
{
	if (argument[0] != '@' && strcmp(argument, "-") != 0)
		argp_error(
			state,
			"--password: expected @FILE, or '-' for standard input; a literal password "
			"is not accepted, because other users can see the command line");
	tool_take_secret(state, argument, &arguments->password);
	if (arguments->password.size == 0)
		argp_error(state, "--password: %s is empty", argument);
}

/* Parses a lifetime such as "90d", or a time. */
static void take_expires(struct argp_state *state, struct arguments *arguments, char *argument)
{
	int64_t now = clock_realtime_ns(), time = 0;
	char back[64];
	int length = snprintf(back, sizeof back, "-%s", argument);

	if (argument[0] >= '0' && argument[0] <= '9' && length < (int)sizeof back &&
	    time_text_parse(back, now, &time) && now - time <= INT64_MAX - now)
		time = now + (now - time);
	else if (!time_text_parse(argument, now, &time))
		argp_error(state,
			   "--expires: '%s' is neither a duration such as 90d or 12h, nor a date "
			   "before the year 2250",
			   argument);
	else if (time <= now)
		argp_error(state,
			   "--expires: '%s' is not in the future; specify a duration such as 90d "
			   "or 12h, or a future date",
			   argument);
	arguments->expires_ns = time;
}

/* A stream may be called so, but who types it means another one, and would get a grant that allows nothing. */
static void refuse_blanks(struct argp_state *state, const char *grant)
{
	const char *scope = strchr(grant, ':');

	if (scope != NULL && (scope[1] == ' ' || grant[strlen(grant) - 1] == ' '))
		argp_error(state,
			   "invalid grant '%s': the scope starts or ends with a space; remove the "
			   "space",
			   grant);
}

static void take_grant(struct argp_state *state, struct arguments *arguments, char *grant)
{
	if (arguments->grants_count == GRANTS_MAX)
		argp_error(state,
			   "at most %d grants are allowed; use a wildcard such as read:Order-* to "
			   "cover many streams with one grant",
			   GRANTS_MAX);
	else
		arguments->grants[arguments->grants_count++] = grant;
	refuse_blanks(state, grant);
}

static const struct tool_verb user_verbs[] = {
	{"put", 1, 1, "user put NAME [GRANT...]"},
	{"list", 0, 0, "user list"},
	{"delete", 1, 1, "user delete NAME"},
	{0},
};

static const struct tool_verb token_verbs[] = {
	{"make", 1, 1, "token make NAME GRANT... [--expires TIME] [--replaces NAME]"},
	{"list", 0, 0, "token list"},
	{"revoke", 1, 1, "token revoke NAME"},
	{0},
};

/* Only the first verb takes grants. */
static void check(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;

	if (tool->verb != tool->command->verbs && arguments->grants_count > 0)
		tool_want_usage(state, tool->verb);
}

static const struct tool_option user_options[] = {
	{NULL, 0, "GRANT", .take = take_grant, .adds_up = true},
	{"password", 0, "@FILE",
	 "Read the new password from a file, or - for stdin (default: prompt if needed)",
	 .take = take_password, .verbs = "put"},
	{0},
};

static const struct tool_option token_options[] = {
	{NULL, 0, "GRANT", .take = take_grant, .adds_up = true},
	{"expires", 0, "TIME",
	 "A lifetime such as 90d or 12h (units: s, m, h, d, w), or a date; a bare number is "
	 "rejected",
	 .take = take_expires, .verbs = "make"},
	{"replaces", 0, "NAME",
	 "Copy the limits of this token, and its grants if none are given. It stays valid until "
	 "you revoke it",
	 TOOL_TEXT(replaces), .verbs = "make"},
	{"raw", 0, NULL, "Print only the token", TOOL_FLAG(raw), .verbs = "make"},
	{0},
};

/* ---- a password from the terminal ---- */

static bool read_hidden(const char *prompt, char text[PASSWORD_BYTES + 2])
{
	struct termios before, hidden;

	if (tcgetattr(STDIN_FILENO, &before) != 0)
		return false;
	hidden = before;
	hidden.c_lflag &= ~(tcflag_t)ECHO;
	fputs(prompt, stderr);
	tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
	bool got = fgets(text, PASSWORD_BYTES + 2, stdin) != NULL;

	tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
	fputc('\n', stderr);
	text[strcspn(text, "\n")] = '\0';
	return got;
}

/* False after a complaint. */
static bool ask_password(const char *name, struct buffer *into)
{
	char prompt[160], first[PASSWORD_BYTES + 2] = "", again[PASSWORD_BYTES + 2] = "";

	if (!isatty(STDIN_FILENO)) {
		tool_complain("user: '%s' needs a password; use --password @FILE, or run this "
			      "command in a terminal to be prompted",
			      name);
		return false;
	}
	snprintf(prompt, sizeof prompt, "Password for %.100s: ", name);
	bool same = read_hidden(prompt, first) && read_hidden("Once more: ", again) &&
		    strcmp(first, again) == 0;

	if (same)
		buffer_append_string(into, first);
	else
		tool_complain("user: the passwords do not match");
	explicit_bzero(first, sizeof first);
	explicit_bzero(again, sizeof again);
	return same;
}

/* ---- calls ---- */

static enum annal_code call(struct tool *tool, const char *method, const struct buffer *params,
			    json_t **result)
{
	struct annal_bytes answer = {0};
	enum annal_code code =
		annal_call(tool->client, ANNAL_TARGET_LEADER, method,
			   (struct annal_bytes){params->data, params->size}, &answer);

	*result =
		code == ANNAL_OK ? tool_json_from_msgpack(span_of(answer.data, answer.size)) : NULL;
	return code;
}

static void write_change(struct buffer *params, const struct arguments *arguments, const char *key,
			 const char *name)
{
	bool grants = arguments->grants_count > 0;

	buffer_clear(params);
	mp_write_map(params,
		     1u + grants + (arguments->password.size > 0) + (arguments->expires_ns != 0));
	mp_put_string(params, key, name);
	if (grants) {
		mp_put_array(params, "grants", (uint32_t)arguments->grants_count);
		for (size_t i = 0; i < arguments->grants_count; i++)
			mp_write_string(params, arguments->grants[i]);
	}
	if (arguments->password.size > 0) {
		mp_put_str(params, "password", buffer_span(&arguments->password));
	}
	if (arguments->expires_ns != 0) {
		mp_put_i64(params, "expires", arguments->expires_ns);
	}
}

/* The user is new, and has no password. */
static bool lacks_password(const struct tool *tool, enum annal_code code)
{
	const struct annal_bytes *argument = &annal_client_error(tool->client)->argument;

	return code == ANNAL_INVALID_ARGUMENT && argument->size == strlen("password") &&
	       memcmp(argument->data, "password", argument->size) == 0 &&
	       ((struct arguments *)tool->arguments)->password.size == 0;
}

/* Gives the new token the limits of the one that it replaces. */
static enum annal_code copy_limits(struct tool *tool)
{
	json_t *limits = ((struct arguments *)tool->arguments)->limits, *value, *result;
	struct buffer params = {0};
	const char *name;

	mp_write_map(&params, 1 + (uint32_t)json_object_size(limits));
	mp_put_string(&params, "token", tool->words[1]);
	json_object_foreach(limits, name, value)
	{
		mp_put_i64(&params, name, json_integer_value(value));
	}
	enum annal_code code = call(tool, "limit_put", &params, &result);

	json_decref(result);
	buffer_close(&params);
	return code;
}

static enum tool_exit change(struct tool *tool, const char *method, const char *key)
{
	struct arguments *arguments = tool->arguments;
	struct buffer params;
	json_t *result;
	bool puts = strcmp(method, "user_put") == 0;

	buffer_init(&params);
	if (puts && arguments->grants_count == 0 && arguments->password.size == 0 &&
	    !ask_password(tool->words[1], &arguments->password))
		return TOOL_USAGE;
	write_change(&params, arguments, key, tool->words[1]);
	enum annal_code code = call(tool, method, &params, &result);

	if (puts && lacks_password(tool, code)) {
		if (!ask_password(tool->words[1], &arguments->password))
			return TOOL_USAGE;
		write_change(&params, arguments, key, tool->words[1]);
		code = call(tool, method, &params, &result);
	}
	buffer_close(&params);
	buffer_close(&arguments->password);
	/* The secret is printed only afterward, so a token without its limits cannot be used. */
	if (code == ANNAL_OK && json_object_size(arguments->limits) > 0)
		code = copy_limits(tool);
	if (code != ANNAL_OK) {
		json_decref(result);
		return tool_failed(tool->client, tool->command->name);
	}
	if (arguments->raw) {
		printf("%s\n", json_string_value(json_object_get(result, "token")));
		json_decref(result);
		return TOOL_DONE;
	}
	if (json_object_get(result, "token") == NULL) {
		json_decref(result);
		result = json_pack("{s:s}", tool->verb->name, "done");
	}
	tool_print_object(tool, result);
	return TOOL_DONE;
}

/* ---- lists ---- */

static json_t *row_of(json_t *entry)
{
	char text[40];
	json_t *expires = json_object_get(entry, "expires");

	time_text_format(json_integer_value(json_object_get(entry, "updated")), text);
	json_object_set_new(entry, "updated", json_string(text));
	if (json_is_integer(expires)) {
		time_text_format(json_integer_value(expires), text);
		json_object_set_new(entry, "expires", json_string(text));
	}
	return json_incref(entry);
}

/* In a table the grants are one text. */
static void join_grants(json_t *entry)
{
	struct buffer text;
	const json_t *grants = json_object_get(entry, "grants");

	buffer_init(&text);
	for (size_t i = 0; i < json_array_size(grants); i++) {
		if (i > 0)
			buffer_append(&text, " ", 1);
		buffer_append_span(&text,
				   span_of_string(json_string_value(json_array_get(grants, i))));
	}
	json_object_set_new(entry, "grants",
			    json_stringn(text.size > 0 ? (const char *)text.data : "", text.size));
	buffer_close(&text);
}

static void print_page(struct tool_rows *rows, const json_t *entries)
{
	json_t *entry;
	size_t i;

	json_array_foreach(entries, i, entry)
	{
		if (rows->format == TOOL_FORMAT_TABLE)
			join_grants(entry);
		tool_rows_print(rows, row_of(entry));
	}
}

/* Replaces *page with the next page of a list, or with the first if it is NULL. Returns false if the call fails. */
static bool turn_page(struct tool *tool, const char *method, json_t **page)
{
	const char *after = json_string_value(json_object_get(*page, "next"));
	struct buffer params;

	buffer_init(&params);
	mp_write_map(&params, after != NULL);
	if (after != NULL)
		mp_put_string(&params, "after", after);
	json_decref(*page);
	enum annal_code code = call(tool, method, &params, page);

	buffer_close(&params);
	return code == ANNAL_OK;
}

static enum tool_exit list(struct tool *tool, const char *method, const char *key,
			   const struct tool_column *columns, size_t count)
{
	struct tool_rows rows;
	json_t *page = NULL;
	bool begun = false;

	do {
		if (!turn_page(tool, method, &page))
			return tool_failed(tool->client, tool->command->name);
		if (!begun)
			tool_rows_begin(&rows, tool, columns, count);
		begun = true;
		print_page(&rows, json_object_get(page, key));
	} while (json_is_string(json_object_get(page, "next")));
	tool_rows_end(&rows);
	json_decref(page);
	return TOOL_DONE;
}

/* Sets *found to the list's entry whose `key` is `name`, or to NULL. Returns false if a call fails. */
static bool find_account(struct tool *tool, const char *method, const char *list_key,
			 const char *key, const char *name, json_t **found)
{
	json_t *page = NULL, *entry;
	size_t i;

	*found = NULL;
	do {
		if (!turn_page(tool, method, &page))
			return false;
		json_array_foreach(json_object_get(page, list_key), i, entry)
		{
			const char *listed = json_string_value(json_object_get(entry, key));

			if (listed != NULL && strcmp(listed, name) == 0)
				*found = json_incref(entry);
		}
	} while (*found == NULL && json_is_string(json_object_get(page, "next")));
	json_decref(page);
	return true;
}

/* Returns TOOL_DONE if no user has this name. Otherwise, prints the error. */
static enum tool_exit require_new_user(struct tool *tool, const char *name)
{
	json_t *user;

	if (!find_account(tool, "user_list", "users", "user", name, &user))
		return tool_failed(tool->client, "user");
	if (user == NULL)
		return TOOL_DONE;
	json_decref(user);
	tool_complain("user: '%s' already exists; use `annal user put` to change it", name);
	return TOOL_USAGE;
}

static enum tool_exit make_replacement(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	json_t *old;

	if (!find_account(tool, "token_list", "tokens", "token", arguments->replaces, &old))
		return tool_failed(tool->client, "token");
	if (old == NULL) {
		tool_complain("token: there is no token '%s' to replace; see `annal token list`",
			      arguments->replaces);
		return TOOL_REFUSED;
	}
	const json_t *grants = json_object_get(old, "grants");
	size_t count = arguments->grants_count == 0 ? json_array_size(grants) : 0;

	for (size_t i = 0; i < count && i < GRANTS_MAX; i++)
		arguments->grants[arguments->grants_count++] =
			json_string_value(json_array_get(grants, i));
	arguments->limits = json_object_get(old, "limits");
	enum tool_exit outcome = change(tool, "token_make", "token");

	json_decref(old);
	return outcome;
}

/* ---- the commands ---- */

static enum tool_exit run_user(struct tool *tool)
{
	static const struct tool_column columns[] = {{"user", "USER", -20},
						     {"made_by", "MADE BY", -20},
						     {"updated", "UPDATED", -27},
						     {"grants", "GRANTS", -40}};

	if (tool_verb_is(tool, "list"))
		return list(tool, "user_list", "users", columns,
			    sizeof columns / sizeof columns[0]);
	enum tool_exit outcome =
		tool->must_be_new ? require_new_user(tool, tool->words[1]) : TOOL_DONE;

	if (outcome != TOOL_DONE)
		return outcome;
	return change(tool, tool_verb_is(tool, "put") ? "user_put" : "user_delete", "user");
}

static enum tool_exit run_token(struct tool *tool)
{
	static const struct tool_column columns[] = {{"token", "TOKEN", -20},
						     {"made_by", "MADE BY", -20},
						     {"updated", "MADE", -27},
						     {"expires", "EXPIRES", -27},
						     {"grants", "GRANTS", -40}};

	if (tool_verb_is(tool, "list"))
		return list(tool, "token_list", "tokens", columns,
			    sizeof columns / sizeof columns[0]);
	if (((const struct arguments *)tool->arguments)->replaces != NULL)
		return make_replacement(tool);
	return change(tool, tool_verb_is(tool, "make") ? "token_make" : "token_revoke", "token");
}

#define GRANTS_HELP                                                                                \
	"A GRANT is a role (reader:SCOPE, writer:SCOPE, operator, admin) or a permission. The"     \
	" permissions read, append, delete, erase, snapshot and checkpoint take a scope, such"     \
	" as read:Order-*; operate and users do not."

const struct tool_command tool_user = {
	.name = "user",
	.operands = "put NAME [GRANT...]\nlist\ndelete NAME",
	.summary = "Manage users, who authenticate with a password.",
	.details = "`put` creates a user, or changes a user's grants or password. " GRANTS_HELP
		   "\n\nExample:\n"
		   "  annal user put anna writer:Order-* reader:*",
	.option_table = user_options,
	.verbs = user_verbs,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.run = run_user,
};

const struct tool_command tool_token = {
	.name = "token",
	.operands = "make NAME GRANT...\nlist\nrevoke NAME",
	.summary = "Manage tokens, with which applications authenticate.",
	.details = "`make` prints the new token only once. " GRANTS_HELP "\n\nExample:\n"
		   "  annal token make checkout writer:Order-* --expires 90d",
	.option_table = token_options,
	.verbs = token_verbs,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.run = run_token,
};
