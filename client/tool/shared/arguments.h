/* Arguments of a command as values. One that is wrong ends the program with a message and TOOL_USAGE. */
#ifndef CLIENT_TOOL_ARGUMENTS_H
#define CLIENT_TOOL_ARGUMENTS_H

#include "client/tool/shared/tool.h"

/* A number in an argument; ends the program with a message when it is none. */
uint64_t tool_number(struct argp_state *state, const char *name, const char *text, uint64_t min,
		     uint64_t max);
/*
 * Puts a payload into `into`: the text of the argument, the content of @FILE, or standard input for
 * "-". Says so when it begins like JSON and is none: a shell has taken its quotes, mostly.
 */
void tool_take_payload(struct argp_state *state, const char *argument, struct buffer *into);
/* The text in @FILE, or of standard input for "-", without the end of its last line. It is never shown. */
void tool_take_secret(struct argp_state *state, const char *argument, struct buffer *into);
/* A version, or any, no_stream, stream_exists. */
struct annal_expect tool_expect(struct argp_state *state, const char *name, const char *text);
/*
 * Splits "NAME=REST" at its last `=`, in place: returns the name, and sets *rest. `shape` is how it should look, for the
 * complaint.
 */
const char *tool_split(struct argp_state *state, const char *option, const char *shape, char *text,
		       const char **rest);

/* ---- commands with `verbs` or `missing_operand` ---- */

/* Adds an operand to tool->words. */
void tool_take_word(struct argp_state *state, const char *argument);
/* Checks tool->words at the end of the command line, and sets tool->verb. */
void tool_end_words(struct argp_state *state);
bool tool_verb_is(const struct tool *tool, const char *name);
/* Reports how the verb is used. */
void tool_want_usage(struct argp_state *state, const struct tool_verb *verb);

#endif
