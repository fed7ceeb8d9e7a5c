/* The calls that the verbs of `annal tag` make to the leader. Every one is safe to repeat. */
#ifndef CLIENT_TOOL_COMMANDS_TAG_CALLS_H
#define CLIENT_TOOL_COMMANDS_TAG_CALLS_H

#include "client/tool/shared/tool.h"

/* Repeats the call until the tool's timeout. Frees the parameters, and reports a failure. The result lasts until the next call. */
enum tool_exit tag_call(struct tool *tool, const char *method, struct buffer *params,
			struct span *result);
/* Returns a number of a result, or 0. */
uint64_t tag_number_of(struct span result, const char *key);

#endif
