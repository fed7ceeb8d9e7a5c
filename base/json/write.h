/* Writes JSON strings. */
#ifndef BASE_JSON_WRITE_H
#define BASE_JSON_WRITE_H

#include "base/buffer.h"

/* Quoted. What a terminal or a page would obey is escaped; bytes that are no UTF-8 stay as they are. */
void json_write_string(struct buffer *into, struct span text);
void json_write_u64(struct buffer *into, uint64_t value);

#endif
