/*
 * Repeated options. An option marked TOOL_OPTION_ADDS_UP accumulates its values. Any other option may be repeated only with
 * the same value, so that no value on the command line is ever dropped.
 */
#ifndef CLIENT_TOOL_REPEATED_H
#define CLIENT_TOOL_REPEATED_H

#include <argp.h>
#include <stdbool.h>

#define REPEATED_OPTIONS_MAX 64u

/* The options seen so far. Starts zeroed. */
struct repeated {
	struct repeated_option {
		const struct argp_option *option;
		char *value; /* a copy: parsers change their argument in place */
	} seen[REPEATED_OPTIONS_MAX];
	size_t count;
};

/*
 * Records the option `key` of `options` (may be NULL). Returns true if it was already given with this value, so the caller
 * must skip it. Exits with a usage error if it was given with another value.
 */
bool repeated_is_duplicate(struct repeated *repeated, const struct argp_option *options, int key,
			   const char *value, struct argp_state *state);
void repeated_close(struct repeated *repeated);

#endif
