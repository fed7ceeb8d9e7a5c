/*
 * The arguments of `subscribe` out of an address, since a browser's EventSource can send nothing else:
 *
 *   ?stream=Order-1&after=7                     one stream; `after` is a version
 *   ?type=OrderPaid&type=OrderPlaced&tag=vip    events that match all kinds of parts, with any of the types, categories and
 *                                               streams, and with all of the tags
 *   ?query=[{"types":["OrderPaid"]}]            a query as docs/reference/protocol.md writes it, as JSON
 *   (nothing)                                   all events
 *
 * Pure; any thread.
 */
#ifndef NODE_HTTP_SUBSCRIBE_PARAMS_H
#define NODE_HTTP_SUBSCRIBE_PARAMS_H

#include "node/http/json_params.h"
#include "node/http/target.h"

/*
 * Writes one map. `last` is the id of the last event that the client has got, empty for none; it counts more than `after` and
 * `from`. *by_stream: ids of events are versions. False: `problem` says what is wrong.
 */
bool subscribe_params_write(struct buffer *into, struct http_target target, struct span last,
			    bool *by_stream, char problem[JSON_PARAMS_PROBLEM_BYTES]);

#endif
