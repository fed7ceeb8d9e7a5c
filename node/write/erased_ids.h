/*
 * Keeps erased data out of the Raft log when a client retries the write that stored it. The same goes for the data of any
 * large retry, which would occupy the links between the nodes again.
 *
 * A write that has a stored ID can only be a duplicate or a conflict, and the IDs alone decide which. So the leader proposes such
 * a write without its data, metadata, tags and conditions. It adds an expectation that never holds, which is checked after the
 * IDs: if the ID is forgotten before the write is applied, the write is rejected instead of being stored empty.
 *
 * A Bloom filter of the erased events' IDs spares other small writes the lookup. A worker fills the filter in steps, which writes
 * trigger. While the filter lacks an erasure, every write has its first ID looked up. Loop thread.
 */
#ifndef NODE_WRITE_ERASED_IDS_H
#define NODE_WRITE_ERASED_IDS_H

#include "base/buffer.h"

#define LARGE_WRITE_BYTES ((size_t)32 * 1024) /* of an item */

struct erased_ids;
struct node;
struct store;

struct erased_ids *erased_ids_new(struct node *node);
/* The workers must have ended. */
void erased_ids_free(struct erased_ids *ids);

/* These enclose the proposal of an erasure, because a retry that is proposed meanwhile follows it in the log. */
void erased_ids_begin_erasure(struct erased_ids *ids);
void erased_ids_end_erasure(struct erased_ids *ids);

struct erased_retry {
	const uint8_t *id; /* in the item */
	bool is_resolved;  /* by a worker */
	bool is_stored;    /* the item must be stripped */
};

/* Returns the ID of the item's first event or metadata document, or NULL. */
const uint8_t *erased_ids_first(struct span item);
/* Finds out whether an item must be stripped. Returns false if a worker must call erased_ids_resolve for that. */
bool erased_ids_check(struct erased_ids *ids, struct span item, struct erased_retry *retry);
void erased_ids_resolve(struct store *store, struct erased_retry *retry);
void erased_ids_strip(struct buffer *item);

#endif
