/* The option --mask of `annal erase`, and its counts. */
#ifndef CLIENT_TOOL_ERASE_MASK_H
#define CLIENT_TOOL_ERASE_MASK_H

#include "base/buffer.h"

#include <argp.h>
#include <jansson.h>

/* Adds PATH[=JSON] to the JSON object in `mask`, which starts empty. The node checks the path. */
void tool_mask_add(struct argp_state *state, struct buffer *mask, const char *text);
/* Prints an object from paths to counts before the question for confirmation. */
void tool_mask_show(json_t *counts);

#endif
