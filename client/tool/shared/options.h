/*
 * The options of a command are a table, which drives parsing, validation and --help. A row is
 *
 *	{"ttl", 't', "DURATION", "How long the claim lasts",
 *	 TOOL_MS(ttl_ms, TOOL_BARE_SECONDS, 1000, 3600000), .preset = 30000, .verbs = "claim"},
 *
 * and names a field of the `struct arguments` that the table's file defines. A wrong command line
 * ends the program with a message and TOOL_USAGE.
 */
#ifndef CLIENT_TOOL_OPTIONS_H
#define CLIENT_TOOL_OPTIONS_H

#include "base/buffer.h"

#include <argp.h>

struct arguments;
struct tool_place;

enum tool_option_type {
	TOOL_TYPE_OTHER, /* only `take` uses the value */
	TOOL_TYPE_FLAG,
	TOOL_TYPE_TEXT,
	TOOL_TYPE_NUMBER,
	TOOL_TYPE_DURATION,
	TOOL_TYPE_PAYLOAD,
	TOOL_TYPE_PLACE,
	TOOL_TYPE_TIME,
};

/* What a duration without a unit means. The values are in milliseconds. */
enum tool_bare { TOOL_BARE_REJECTED = 0, TOOL_BARE_MS = 1, TOOL_BARE_SECONDS = 1000 };

struct tool_option {
	/* NULL: the row takes the operands if it has a `value`, and otherwise is a heading. */
	const char *name;
	char letter;       /* 0: none */
	const char *value; /* its name in the help; NULL: the option takes none */
	const char *help;  /* NULL: the option is a hidden name for the one before it */

	enum tool_option_type type; /* the macros below set this and the next fields */
	size_t offset, size;
	uint64_t min, max; /* these and `preset` are in the field's unit */
	uint32_t unit_ms;
	enum tool_bare bare;
	size_t given; /* the offset of a bool that tells whether the option was given, plus one */

	uint64_t preset;   /* the default of a number or duration */
	const char *zero;  /* a word that gives a number the value 0 */
	const char *verbs; /* separated by spaces; NULL: it applies to all */
	const char *needs; /* options of which one is required with it, separated by spaces */
	/* It can be repeated. Any other option only with the same value, so that none is dropped. */
	bool adds_up;
	/* Runs after the field has been set. */
	void (*take)(struct argp_state *state, struct arguments *arguments, char *text);
};

// NOLINTBEGIN(bugprone-macro-parentheses): the parameters are members and types
#define TOOL_MEMBER(field) (((struct arguments *)0)->field)
#define TOOL_OFFSET(field, ctype)                                                                  \
	_Generic(TOOL_MEMBER(field), ctype: offsetof(struct arguments, field))
#define TOOL_RANGE(field, least, most)                                                             \
	.offset = _Generic(TOOL_MEMBER(field), uint32_t: 0, uint64_t: 0) +                         \
		  offsetof(struct arguments, field),                                               \
	.size = sizeof TOOL_MEMBER(field), .min = (least), .max = (most)

#define TOOL_FLAG(field) .type = TOOL_TYPE_FLAG, .offset = TOOL_OFFSET(field, bool)
#define TOOL_TEXT(field) .type = TOOL_TYPE_TEXT, .offset = TOOL_OFFSET(field, const char *)
#define TOOL_NUMBER(field, least, most) .type = TOOL_TYPE_NUMBER, TOOL_RANGE(field, least, most)
#define TOOL_MS(field, means, least, most)                                                         \
	.type = TOOL_TYPE_DURATION, .unit_ms = 1, .bare = (means), TOOL_RANGE(field, least, most)
#define TOOL_SECONDS(field, means, least, most)                                                    \
	.type = TOOL_TYPE_DURATION, .unit_ms = 1000, .bare = (means), TOOL_RANGE(field, least, most)
/* Text, @FILE, or - for stdin. */
#define TOOL_PAYLOAD(field) .type = TOOL_TYPE_PAYLOAD, .offset = TOOL_OFFSET(field, struct buffer)
/* A position or version from 1, or a time (place.h). */
#define TOOL_PLACE(field) .type = TOOL_TYPE_PLACE, .offset = TOOL_OFFSET(field, struct tool_place)
#define TOOL_TIME(field)  .type = TOOL_TYPE_TIME, .offset = TOOL_OFFSET(field, struct tool_place)
#define TOOL_GIVEN(field) .given = TOOL_OFFSET(field, bool) + 1
// NOLINTEND(bugprone-macro-parentheses)

/*
 * Returns the table, which may be NULL, in argp's form and in this group of the help. The result is
 * valid until the program ends.
 */
const struct argp_option *tool_options_for_argp(const struct tool_option *options, int group);
/*
 * Is the argp parser of a table; `struct tool` must be state->input. It applies the presets at the
 * start, and checks `verbs` and `needs` at the end.
 */
error_t tool_options_parse(const struct tool_option *options, struct arguments *arguments, int key,
			   char *text, struct argp_state *state);

#endif
