/*
 * Notifications of a subscription as server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html):
 *
 *   id: 7                                  what `after` takes: a position, of one stream a version
 *   data: {"position": 7, …}               an event of the store
 *
 *   event: caught_up                       likewise fell_behind, checkpoint, dropped
 *   id: 7                                  but not where ids are versions
 *   data: {"position": 7}
 *
 * Pure; any thread.
 */
#ifndef NODE_HTTP_EVENT_STREAM_H
#define NODE_HTTP_EVENT_STREAM_H

#include "base/buffer.h"

#define EVENT_STREAM_TYPE "text/event-stream"

/* Returns whether an Accept header names the media type of server-sent events. */
bool event_stream_is_accepted(struct span accept);
/* Writes the start of a stream: the reconnection delay and, unless `id` is empty, the ID to resume after. */
void event_stream_begin(struct buffer *into, struct span id);
/* Writes a `dropped` event for a subscription that could not start. `error` is one line of JSON. */
void event_stream_write_failure(struct buffer *into, struct span error);
/* Writes one notification. Returns false if it ends the subscription. */
bool event_stream_write(struct buffer *into, struct span method, struct span params,
			bool by_stream);

#endif
