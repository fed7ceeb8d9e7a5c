/*
 * Recognizes a masked value in a tag that a writer has formed, such as `email:anna@example.org`. The case of common Latin, Greek and
 * Cyrillic letters is ignored. Some values also occur by chance, so they need more evidence:
 *
 *   - A value of fewer than 6 bytes must not be part of a longer word or number.
 *   - Such a value, or one that the path mentions, does not count within the tag's prefix, which ends at its first colon.
 *   - For a number of fewer than 4 digits, the path or the value must also mention the tag's prefix. So `customer:7` holds the 7
 *     of data.customer.id, but not that of data.age.
 */
#ifndef NODE_LIFECYCLE_TAG_SEARCH_H
#define NODE_LIFECYCLE_TAG_SEARCH_H

#include "base/buffer.h"

/* Returns whether the tag holds a string or number from the valid JSON that `path` leads to. Overwrites `scratch`. */
bool tag_search_finds(struct span tag, struct span json, struct span path, struct buffer *scratch);
/*
 * Takes the next string or number, other than a key, from what is left of valid JSON. A string is unescaped into `scratch`, and sets
 * *is_string. Returns false at the end.
 */
bool tag_search_next_value(struct span *rest, struct span *value, bool *is_string,
			   struct buffer *scratch);

#endif
