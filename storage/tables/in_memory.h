/*
 * Tracks whether all of a file is in the page cache, so that a short search in its map does not wait for the disk. A look
 * takes up to 20 ms, so its result is reused for a while. The kernel may evict pages meanwhile, so the result is also
 * discarded as soon as the process has had several major page faults. Any thread.
 */
#ifndef STORAGE_IN_MEMORY_H
#define STORAGE_IN_MEMORY_H

#include "base/error.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct in_memory {
	void *map; /* of the beginning of the file, to ask about its pages; never read. NULL: not open */
	atomic_int_fast64_t looked_ms;
	atomic_bool all; /* what the last look found */
	atomic_bool read_ahead;
	atomic_int_fast64_t faults;     /* major page faults until the last look */
	atomic_int_fast64_t counted_ms; /* when they were last compared with the current count */
};

/* A file that stays open, and may grow. The struct is zeros before. -errno: it cannot be mapped. */
int in_memory_open(struct in_memory *memory, int file, const char *path, struct error *error);
void in_memory_close(struct in_memory *memory);

bool in_memory_look_is_due(const struct in_memory *memory);
/* Look for the first `bytes` of the file, which are all that counts. */
void in_memory_look(struct in_memory *memory, size_t bytes);
bool in_memory_is(struct in_memory *memory);

#endif
