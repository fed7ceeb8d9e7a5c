/* Arguments as values. What is wrong with one ends the program with a message (argp_error). */
#include "client/tool/shared/arguments.h"

#include "base/encoding.h"
#include "base/json/scan.h"
#include "base/limits.h"
#include "base/text.h"
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

uint64_t tool_number(struct argp_state *state, const char *name, const char *text, uint64_t min,
		     uint64_t max)
{
	char *end;

	errno = 0;
	uint64_t value = strtoull(text, &end, 10);

	if (text[0] < '0' || text[0] > '9' || *end != '\0' || errno != 0 || value < min ||
	    value > max)
		argp_error(state, "%s: '%s' is not a number from %" PRIu64 " to %" PRIu64, name,
			   text, min, max);
	return value;
}

/* ---- verbs ---- */

void tool_take_word(struct argp_state *state, const char *argument)
{
	struct tool *tool = state->input;

	if (tool->command->verbs == NULL && tool->word_count > 0)
		argp_error(state,
			   "unexpected argument '%s': expected a single value, and '%s' was "
			   "already specified",
			   argument, tool->words[0]);
	if (tool->word_count == sizeof tool->words / sizeof tool->words[0])
		argp_error(state, "unexpected argument '%s'", argument);
	else
		tool->words[tool->word_count++] = argument;
}

bool tool_verb_is(const struct tool *tool, const char *name)
{
	return tool->verb != NULL && strcmp(tool->verb->name, name) == 0;
}

void tool_want_usage(struct argp_state *state, const struct tool_verb *verb)
{
	argp_error(state, "expected `annal %s`", verb->usage);
}

/* `given` is missing, or none of the verbs. */
static void want_verb(struct argp_state *state, const char *given, const struct tool_verb *verbs)
{
	struct buffer names;

	buffer_init(&names);
	for (const struct tool_verb *verb = verbs; verb->name != NULL; verb++) {
		if (verb != verbs)
			buffer_append_string(&names, verb[1].name != NULL ? ", " : " or ");
		buffer_append_string(&names, verb->name);
	}
	if (given == NULL)
		argp_error(state, "missing subcommand: expected one of %.*s", (int)names.size,
			   (const char *)names.data);
	else
		argp_error(state, "'%s': expected %.*s", given, (int)names.size,
			   (const char *)names.data);
	buffer_close(&names);
}

void tool_end_words(struct argp_state *state)
{
	struct tool *tool = state->input;
	const struct tool_command *command = tool->command;

	if (command->missing_operand != NULL && tool->word_count == 0)
		argp_error(state, "%s", command->missing_operand);
	if (command->missing_operand != NULL && tool->word_count == 1)
		return;
	for (const struct tool_verb *verb = command->verbs; verb->name != NULL; verb++)
		if (tool->word_count > 0 && strcmp(tool->words[0], verb->name) == 0)
			tool->verb = verb;
	if (tool->verb == NULL)
		want_verb(state, tool->words[0], command->verbs);
	else if (tool->word_count - 1 < tool->verb->least ||
		 tool->word_count - 1 > tool->verb->most)
		tool_want_usage(state, tool->verb);
}

/* ---- payloads ---- */

/* Reads all of a file. */
static bool read_whole(FILE *file, struct buffer *into)
{
	size_t got;

	do {
		got = fread(buffer_reserve(into, 64 * KIB), 1, 64 * KIB, file);
		into->size += got;
	} while (got > 0 && into->size <= LIMIT_EVENT_BYTES);
	return !ferror(file);
}

/* As Windows saves it. The node takes any bytes, and whoever reads JSON there stumbles over these. */
static bool warn_of_encoding(struct span payload)
{
	struct encoding encoding = encoding_find(payload);
	bool begins = payload.size > 1 && (memchr("{[", payload.data[0], 2) != NULL ||
					   memchr("{[", payload.data[1], 2) != NULL);

	if (encoding.mark_bytes == 0 && (encoding.unit_bytes == 1 || !begins))
		return false;
	tool_complain("note: the input is not valid JSON, which must be UTF-8 without a byte order "
		      "mark; it is stored unchanged, %s",
		      encoding.unit_bytes == 1 ? "with a leading byte order mark"
					       : "in UTF-16 or UTF-32");
	return true;
}

static void warn_of_broken_json(struct span payload)
{
	struct span text = text_trim(payload);
	struct scan_problem problem = {text.data, "it is incomplete"};

	if (text.size == 0 || (text.data[0] != '{' && text.data[0] != '[') || scan_is_json(payload))
		return;
	const uint8_t *behind = scan_value(text.data, text.data + text.size, &problem);

	if (behind != NULL)
		problem = (struct scan_problem){behind, "unexpected text after the value"};
	tool_complain("note: the input looks like JSON but is invalid at byte %zu: %s: %.*s",
		      (size_t)(problem.at - text.data) + 1, problem.what,
		      text.size < 60 ? (int)text.size : 60, (const char *)text.data);
}

static void read_payload(struct argp_state *state, const char *argument, struct buffer *into)
{
	FILE *file = stdin;

	if (argument[0] == '@')
		file = fopen(argument + 1, "r");
	if (file == NULL)
		argp_failure(state, TOOL_USAGE, errno, "cannot open %s", argument + 1);
	if (file == NULL)
		return;
	if (!read_whole(file, into))
		argp_failure(state, TOOL_USAGE, errno, "cannot read %s", argument);
	/*
	 * The data is too large, not the command line wrong: this exits as if the node had said
	 * TOO_LARGE.
	 */
	if (into->size > LIMIT_EVENT_BYTES)
		argp_failure(state, TOOL_REFUSED, 0,
			     "%s is too large for an event: the limit is %llu bytes", argument,
			     (unsigned long long)LIMIT_EVENT_BYTES);
	if (into->size == 0)
		tool_complain("note: the input %s is empty",
			      file == stdin ? "stdin" : argument + 1);
	if (file != stdin)
		fclose(file);
}

void tool_take_payload(struct argp_state *state, const char *argument, struct buffer *into)
{
	buffer_clear(into);
	if (argument[0] == '@' || strcmp(argument, "-") == 0)
		read_payload(state, argument, into);
	else
		buffer_append_string(into, argument);
	if (!warn_of_encoding(buffer_span(into)))
		warn_of_broken_json(buffer_span(into));
}

void tool_take_secret(struct argp_state *state, const char *argument, struct buffer *into)
{
	struct buffer text, file;
	struct error error;

	buffer_init(&text);
	buffer_init(&file);
	read_payload(state, argument, &file);
	struct encoding encoding = encoding_find(buffer_span(&file));

	buffer_consume(&file, encoding.mark_bytes);
	if (encoding.unit_bytes == 1)
		buffer_append_span(&text, buffer_span(&file));
	else if (encoding_convert(encoding, &file, &text, &error) != 0)
		argp_error(state, "cannot read %s as text: %s", argument, error.message);
	while (text.size > 0 &&
	       (text.data[text.size - 1] == '\n' || text.data[text.size - 1] == '\r'))
		text.size--;
	if (text.size > 0 && (text.data[text.size - 1] == ' ' || text.data[text.size - 1] == '\t' ||
			      memchr(text.data, '\n', text.size) != NULL))
		argp_failure(state, TOOL_USAGE, 0,
			     "%s ends with a space or has several lines, which would become part "
			     "of the password; remove them",
			     argument[0] == '@' ? argument + 1 : "stdin");
	buffer_close(&file);
	buffer_close(into);
	*into = text;
}

struct annal_expect tool_expect(struct argp_state *state, const char *name, const char *text)
{
	struct annal_expect expect = {.kind = ANNAL_EXPECT_ANY};

	if (strcmp(text, "any") == 0)
		return expect;
	if (strcmp(text, "no_stream") == 0)
		expect.kind = ANNAL_EXPECT_NO_STREAM;
	else if (strcmp(text, "stream_exists") == 0)
		expect.kind = ANNAL_EXPECT_STREAM_EXISTS;
	else if (text[0] >= '0' && text[0] <= '9')
		expect = (struct annal_expect){ANNAL_EXPECT_VERSION,
					       tool_number(state, name, text, 0, UINT64_MAX)};
	else
		argp_error(
			state,
			"%s: '%s' is not a version number, 'any', 'no_stream' or 'stream_exists'",
			name, text);
	return expect;
}

const char *tool_split(struct argp_state *state, const char *option, const char *shape, char *text,
		       const char **rest)
{
	char *equals = strrchr(text, '=');

	if (equals == NULL || equals == text || equals[1] == '\0')
		argp_error(state, "%s: '%s' is not of the form %s", option, text, shape);
	if (equals == NULL)
		return text;
	*equals = '\0';
	*rest = equals + 1;
	return text;
}
