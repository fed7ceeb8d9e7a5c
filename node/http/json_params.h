/*
 * The params of a request as JSON, made into MessagePack. Names and values are those of docs/reference/protocol.md, but
 * bytes are written differently, since JSON has none:
 *
 *   "data": <any JSON>       the JSON is stored as it was written; so are strings, quotes and all
 *   "data_base64": "…"       any other bytes
 *   neither, in an event     no data
 *
 * `metadata` and `replacement` follow the same rules. A null counts as absent, except that `"data": null` stores the JSON
 * value null unless `data_base64` is given. Pure; any thread.
 */
#ifndef NODE_JSON_PARAMS_H
#define NODE_JSON_PARAMS_H

#include "base/buffer.h"

#define JSON_PARAMS_PROBLEM_BYTES 256u

/*
 * Writes one map behind what is in `into`. False: `problem` says what is wrong, as a sentence, and a part may have been
 * written. An empty text is an empty map. The map is nested at most `depth_max` levels.
 */
bool json_params_write(struct buffer *into, struct span json, uint32_t depth_max,
		       char problem[JSON_PARAMS_PROBLEM_BYTES]);

#endif
