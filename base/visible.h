/* Escapes users' text for logs and terminals. */
#ifndef BASE_VISIBLE_H
#define BASE_VISIBLE_H

#include "base/buffer.h"

/*
 * Appends the text with control characters escaped like \u001b, and bytes that are not UTF-8 like \xff. Returns the number of
 * characters appended.
 */
size_t visible_append(struct buffer *into, struct span text);
/* Appends JSON with the same characters escaped, which does not change its meaning. */
void visible_append_json(struct buffer *into, struct span json);

#endif
