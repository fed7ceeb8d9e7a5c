/* The option --mask of `annal erase`, and its counts. */
#ifndef CLIENT_TOOL_ERASE_MASK_H
#define CLIENT_TOOL_ERASE_MASK_H

#include "base/buffer.h"

#include <argp.h>
#include <jansson.h>

/* Adds PATH[=JSON] to the JSON object in `mask`, which starts empty. The node checks the path. */
void tool_mask_add(struct argp_state *state, struct buffer *mask, const char *text);
/* Adds the counts of one response, a MessagePack map, to an object from paths to counts. */
void tool_mask_count(json_t *counts, struct span masked);
/* Warns of each path that any of the events lacks. Returns true if there are paths, and no event contains one. */
bool tool_mask_warn_absent(json_t *counts, uint64_t events, uint64_t unmatched);
/* Prints the counts before the question for confirmation. */
void tool_mask_show(json_t *counts);

#endif
