/*
 * What a session answers, from MessagePack to JSON. Names and values are those of docs/reference/protocol.md, but:
 *
 *   an event   {"position", "version", "created", "id", "stream", "type", "data", "metadata", "tags"}
 *   an id      the text of a UUID
 *   data       as it is where it is JSON, else `data_base64`; nothing when it is empty. So is `metadata`
 *   piece      of a backup: base64, as are `scope` and `anchors` of an erasure
 *
 * There is no end of a line in what is written. Pure; any thread.
 */
#ifndef NODE_JSON_ANSWER_H
#define NODE_JSON_ANSWER_H

#include "base/mp_tree.h"

void json_answer_write(struct buffer *into, const msgpack_object *value);
/* An event as a result has it: an array. */
void json_answer_write_event(struct buffer *into, const msgpack_object *event);

#endif
