/*
 * The answers to an append, and to other writes that are refused (docs/reference/protocol.md, "Errors" and `append`).
 * Any thread.
 */
#ifndef NODE_APPEND_ANSWER_H
#define NODE_APPEND_ANSWER_H

#include "storage/format/outcome.h"

/* outcome->code is STATUS_OK: the result map. */
void append_answer_result(struct buffer *into, const struct outcome *outcome, bool one_stream);
/* For any other code: the error map. Its header counts `extra` further pairs, which the caller adds. */
void append_answer_error(struct buffer *into, const struct outcome *outcome, uint32_t extra);

#endif
