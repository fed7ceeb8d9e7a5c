/* Converts a large JSON body to MessagePack (json_params.h) on another thread. Call these functions on the loop thread. */
#ifndef NODE_HTTP_CONVERSION_H
#define NODE_HTTP_CONVERSION_H

#include "node/core/offload.h"
#include "node/http/json_params.h"

struct conversion {
	struct offload job;
	struct buffer json;
	uint32_t depth_max;
	void (*on_done)(void *arg);
	void *arg;
	bool is_done; /* the fields below may be read only after this is set */
	bool is_valid;
	struct buffer params;
	char problem[JSON_PARAMS_PROBLEM_BYTES];
};

/* Takes the contents of `json`. Calls on_done() in a later iteration of the loop. */
struct conversion *conversion_start(struct node *node, struct buffer *json, uint32_t depth_max,
				    void (*on_done)(void *arg), void *arg);
/* Accepts NULL, and an unfinished conversion, whose on_done() is then never called. */
void conversion_free(struct conversion *conversion);

#endif
