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

#include "base/mp.h"

void json_answer_write(struct buffer *into, struct span value);
/* These two write the reader's next value, and advance. The second one writes a stored record as an event. */
void json_answer_write_next(struct buffer *into, struct mp_reader *reader);
void json_answer_write_event(struct buffer *into, struct mp_reader *reader);

#endif
