#include "client/tool/shared/options.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "base/time_text.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/place.h"
#include <ctype.h>
#include <inttypes.h>

#define KEY_FIRST  256 /* the key of an option without a letter is this plus its index */
#define ROWS_MAX   128u
#define HELP_BYTES 400u

/* The options given so far, before and after the command's name. */
static struct {
	const struct tool_option *option;
	uint64_t hash; /* of its value, which `take` may have changed since */
} seen[ROWS_MAX];
static size_t seen_count;

static bool is_row(const struct tool_option *option)
{
	return option != NULL &&
	       (option->name != NULL || option->value != NULL || option->help != NULL);
}

static int key_of(const struct tool_option *options, const struct tool_option *option)
{
	return option->letter != 0 ? option->letter : KEY_FIRST + (int)(option - options);
}

static bool has_word(const char *words, const char *word)
{
	size_t size = strlen(word);

	for (const char *at = words; (at = strstr(at, word)) != NULL; at++)
		if ((at == words || at[-1] == ' ') && (at[size] == ' ' || at[size] == '\0'))
			return true;
	return false;
}

/* Appends "a b c" as "a, b and c", with each word between `before` and `after`. */
static void append_list(struct buffer *into, const char *words, const char *before,
			const char *after, const char *last_joint)
{
	for (const char *at = words; *at != '\0'; at += strspn(at, " ")) {
		int size = (int)strcspn(at, " ");
		const char *joint = at[size] == '\0' ? last_joint : ", ";

		buffer_append_format(into, "%s%s%.*s%s", at == words ? "" : joint, before, size, at,
				     after);
		at += size;
	}
}

/* ---- help ---- */

/* A text that has a "With `verb`" of its own gets none. One that has a default ends with it. */
static void describe(const struct tool_option *option, char into[HELP_BYTES])
{
	const char *help = option->help, *tail = strstr(help, " (default");
	struct buffer text = {0};
	char preset[32];

	if (option->needs != NULL)
		append_list(&text, option->needs, "--", "", " or ");
	else if (option->verbs != NULL && strstr(help, "With `") == NULL)
		append_list(&text, option->verbs, "`", "`", " and ");
	bool has_prefix = text.size > 0;

	if (has_prefix)
		buffer_append_format(&text, ": %c", tolower((unsigned char)*help++));
	buffer_append(&text, help, tail != NULL ? (size_t)(tail - help) : strlen(help));
	snprintf(preset, sizeof preset, "%" PRIu64, option->preset);
	if (option->type == TOOL_TYPE_DURATION) {
		buffer_append_format(&text, "; a bare number is %s",
				     option->bare == TOOL_BARE_REJECTED ? "rejected"
				     : option->bare == TOOL_BARE_MS     ? "milliseconds"
									: "seconds");
		time_text_format_duration(option->preset * option->unit_ms, preset);
	}
	if (option->preset != 0)
		buffer_append_format(&text, " (default %s)", preset);
	int size = snprintf(into, HELP_BYTES, "%s%.*s%s", has_prefix ? "With " : "", (int)text.size,
			    (const char *)text.data, tail != NULL ? tail : "");

	ASSERT(size < (int)HELP_BYTES);
	buffer_close(&text);
}

const struct argp_option *tool_options_for_argp(const struct tool_option *options, int group)
{
	static struct argp_option rows[ROWS_MAX];
	static char helps[ROWS_MAX][HELP_BYTES];
	static size_t count;
	size_t first = count;

	for (const struct tool_option *option = options; is_row(option); option++) {
		ASSERT(count + 1 < ROWS_MAX);
		if (option->name == NULL && option->value != NULL)
			continue;
		if (option->help == NULL) {
			rows[count] = (struct argp_option){.name = option->name,
							   .key = key_of(options, option - 1),
							   .flags = OPTION_ALIAS | OPTION_HIDDEN};
		} else {
			describe(option, helps[count]);
			rows[count] = (struct argp_option){
				.name = option->name,
				.key = option->name != NULL ? key_of(options, option) : 0,
				.arg = option->value,
				.doc = helps[count]};
		}
		count++;
	}
	if (count == first)
		return NULL;
	rows[first].group = group;
	count++; /* a zeroed row ends the list */
	return &rows[first];
}

/* ---- values ---- */

static uint64_t parse_duration(struct argp_state *state, const struct tool_option *option,
			       const char *name, const char *text)
{
	bool is_bare = text[0] != '\0' && text[strspn(text, "0123456789")] == '\0';
	uint64_t min_ms = option->min * option->unit_ms, max_ms = option->max * option->unit_ms;
	char with_unit[32], min[32], max[32];
	int64_t ms = 0;

	if (is_bare && option->bare == TOOL_BARE_REJECTED && strcmp(text, "0") != 0)
		argp_error(state, "%s: '%s' has no unit; add %ss, m, h, d or w, such as %sd", name,
			   text, option->unit_ms == 1 ? "ms, " : "", text);
	snprintf(with_unit, sizeof with_unit, "%s%s", text,
		 option->bare == TOOL_BARE_MS ? "ms" : "s");
	time_text_format_duration(min_ms, min);
	time_text_format_duration(max_ms, max);
	if (!time_text_parse_duration(is_bare ? with_unit : text, &ms) || (uint64_t)ms < min_ms ||
	    (uint64_t)ms > max_ms)
		argp_error(state,
			   "%s: '%s' is not a duration from %s to %s (units: ms, s, m, h, d, w%s)",
			   name, text, min, max,
			   option->bare == TOOL_BARE_REJECTED ? ""
			   : option->bare == TOOL_BARE_MS
				   ? "; a number without a unit means milliseconds"
				   : "; a number without a unit means seconds");
	if (ms % option->unit_ms != 0)
		argp_error(state, "%s: '%s' is not a whole number of seconds", name, text);
	return (uint64_t)ms / option->unit_ms;
}

static void set_number(const struct tool_option *option, struct arguments *arguments,
		       uint64_t value)
{
	void *field = (char *)arguments + option->offset;

	if (option->size == sizeof(uint32_t))
		*(uint32_t *)field = (uint32_t)value;
	else
		*(uint64_t *)field = value;
}

static void set_field(struct argp_state *state, const struct tool_option *option,
		      struct arguments *arguments, const char *text)
{
	void *field = (char *)arguments + option->offset;
	char name[64];

	snprintf(name, sizeof name, "%s%s", option->name != NULL ? "--" : "",
		 option->name != NULL ? option->name : option->value);
	switch (option->type) {
	case TOOL_TYPE_OTHER:
		break;
	case TOOL_TYPE_FLAG:
		*(bool *)field = true;
		break;
	case TOOL_TYPE_TEXT:
		*(const char **)field = text;
		break;
	case TOOL_TYPE_NUMBER:
		if (option->zero == NULL || strcmp(text, option->zero) != 0)
			set_number(option, arguments,
				   tool_number(state, name, text, option->min, option->max));
		break;
	case TOOL_TYPE_DURATION:
		set_number(option, arguments, parse_duration(state, option, name, text));
		break;
	case TOOL_TYPE_PAYLOAD:
		tool_take_payload(state, text, field);
		break;
	case TOOL_TYPE_PLACE:
		tool_take_place(state, name, text, 1, field);
		break;
	case TOOL_TYPE_TIME:
		tool_take_time(state, name, text, field);
		break;
	}
}

/* Returns the option's place in `seen`, or seen_count if it was not given. */
static size_t find_seen(const struct tool_option *option)
{
	size_t at = 0;

	while (at < seen_count && seen[at].option != option)
		at++;
	return at;
}

static error_t take(struct argp_state *state, const struct tool_option *option,
		    struct arguments *arguments, char *text)
{
	uint64_t hash = text != NULL ? checksum64(text, strlen(text)) : 0;
	size_t at = find_seen(option);

	if (at == seen_count) {
		ASSERT(seen_count < ROWS_MAX);
		seen[seen_count].option = option;
		seen[seen_count++].hash = hash;
	} else if (!option->adds_up) {
		if (option->name == NULL)
			return ARGP_ERR_UNKNOWN;
		/* The values are not shown: a URL may contain a password. */
		if (seen[at].hash != hash)
			argp_error(
				state,
				"--%s is given twice with different values; specify it only once",
				option->name);
		return 0;
	}
	set_field(state, option, arguments, text != NULL ? text : "");
	if (option->given != 0)
		*((bool *)arguments + option->given - 1) = true;
	if (option->take != NULL)
		option->take(state, arguments, text);
	return 0;
}

/* ---- the whole command line ---- */

/* Names all options that apply to the same verbs. */
static void reject_verb(struct argp_state *state, const struct tool_option *options,
			const char *verbs)
{
	const struct tool *tool = state->input;
	struct buffer names = {0}, text = {0};
	size_t count = 0;
	char before[32];

	for (const struct tool_option *option = options; is_row(option); option++)
		if (option->verbs != NULL && strcmp(option->verbs, verbs) == 0)
			buffer_append_format(&names, "%s%s", count++ > 0 ? " " : "", option->name);
	buffer_append(&names, "", 1);
	append_list(&text, (const char *)names.data, "--", "", " and ");
	buffer_append_string(&text, count > 1 ? " apply only to " : " applies only to ");
	snprintf(before, sizeof before, "`%s ", tool->command->name);
	append_list(&text, verbs, before, "`", " and ");
	if (tool->verb != NULL)
		buffer_append_format(&text, ", not to %s%s`", before, tool->verb->name);
	argp_error(state, "%.*s", (int)text.size, (const char *)text.data);
}

static void check_given(struct argp_state *state, const struct tool_option *options,
			const struct tool_option *given)
{
	const struct tool *tool = state->input;
	struct buffer text = {0};

	if (given->verbs != NULL &&
	    (tool->verb == NULL || !has_word(given->verbs, tool->verb->name)))
		reject_verb(state, options, given->verbs);
	if (given->needs == NULL)
		return;
	for (const struct tool_option *other = options; is_row(other); other++)
		if (other->name != NULL && has_word(given->needs, other->name) &&
		    find_seen(other) < seen_count)
			return;
	append_list(&text, given->needs, "--", "", " or ");
	argp_error(state, "--%s requires %.*s", given->name, (int)text.size,
		   (const char *)text.data);
}

error_t tool_options_parse(const struct tool_option *options, struct arguments *arguments, int key,
			   char *text, struct argp_state *state)
{
	for (const struct tool_option *option = options; is_row(option); option++) {
		if (key == ARGP_KEY_INIT && option->preset != 0)
			set_number(option, arguments, option->preset);
		if (key == ARGP_KEY_END && find_seen(option) < seen_count)
			check_given(state, options, option);
		if (option->name != NULL ? key == key_of(options, option)
					 : key == ARGP_KEY_ARG && option->value != NULL)
			return take(state, option, arguments, text);
	}
	return ARGP_ERR_UNKNOWN;
}
