/* Replaces a stored record without changing the running hash. */
#ifndef STORAGE_FORMAT_RESEAL_H
#define STORAGE_FORMAT_RESEAL_H

#include "base/buffer.h"

/* Appends `record` with a seal that has the date of the sealed record `old`, and leads to `hash`. Requires LEVEL_ENDS. */
void reseal(struct span old, uint64_t hash_before, uint64_t hash, struct span record,
	    struct buffer *into);

#endif
