/*
 * How much memory this process may use, and the budgets that follow from it.
 *
 * Below MEMORY_FULL_BYTES, the queues and caches that only make clients wait shrink in proportion. Nothing that decides the result of
 * a request may depend on a budget, because the members of a cluster can differ.
 */
#ifndef BASE_MEMORY_LIMIT_H
#define BASE_MEMORY_LIMIT_H

#include "base/limits.h"

#define MEMORY_FULL_BYTES (6 * GIB)
/* A flush holds up to 512 MiB of changed pages. This is 1 GiB, less what a machine's kernel takes. */
#define MEMORY_FULL_TAIL_BYTES (900 * MIB)
#define MEMORY_TESTED_BYTES    (512 * MIB)

/* X(name, with full memory, the memory below which it shrinks, its least value) */
#define MEMORY_BUDGETS(X)                                                                          \
	/* This ceiling can disconnect a client that reads nothing, so it shrinks last. */         \
	X(output_bytes, LIMIT_NODE_OUTPUT_BYTES, 2 * GIB, 64 * MIB)                                \
	X(output_reserve_bytes, LIMIT_OUTPUT_RESERVE_BYTES, 2 * GIB, 16 * MIB)                     \
	X(unsent_bytes, LIMIT_NODE_UNSENT_BYTES, MEMORY_FULL_BYTES, 32 * MIB)                      \
	X(input_bytes, LIMIT_NODE_INPUT_BYTES, MEMORY_FULL_BYTES, LIMIT_TREE_BYTES + 32 * MIB)     \
	X(read_bytes, LIMIT_NODE_READ_BYTES, MEMORY_FULL_BYTES, LIMIT_SESSION_READ_BYTES)          \
	X(subscription_pages, LIMIT_SUBSCRIPTION_PAGES, MEMORY_FULL_BYTES, 4)                      \
	X(stream_cache_bytes, LIMIT_STREAM_CACHE_BYTES, MEMORY_FULL_BYTES, 4 * MIB)                \
	/* These are the defaults of settings. They shrink only below MEMORY_FULL_TAIL_BYTES. */   \
	X(tail_bytes, LIMIT_TAIL_BYTES, MEMORY_FULL_BYTES, 8 * MIB)                                \
	X(log_retained_bytes, LIMIT_LOG_RETAINED_BYTES, MEMORY_FULL_BYTES, 16 * MIB)               \
	X(log_trailing_bytes, LIMIT_LOG_TRAILING_BYTES, MEMORY_FULL_BYTES, 4 * MIB)

struct memory_budgets {
#define X(name, ...) uint64_t name;
	MEMORY_BUDGETS(X)
#undef X
	/* What the tail counts for each name, because a flush can change a page of 4 KiB for it. */
	uint64_t name_bytes;
	bool is_small; /* the process has less than MEMORY_FULL_BYTES */
};

/* These start as for a large machine. main() may set them before the first thread starts, and any thread may read them. */
extern uint64_t memory_found_bytes;
extern struct memory_budgets memory_budgets;

/* Returns the lowest of the physical memory and the limits of the process's control groups. `root` precedes /proc and /sys. */
uint64_t memory_limit_find(const char *root);
struct memory_budgets memory_budgets_for(uint64_t memory_bytes);

#endif
