/*
 * The large writes that are proposed and not yet applied, by the ID of their first event.
 *
 * On a slow link, a client times out and retries while its write is still being replicated. A second copy would delay every write
 * further, so the retry waits for the original. It then finds its ID stored, and is proposed without its data (erased_ids.h). If the
 * original was rejected, the retry is proposed in full. Loop thread.
 */
#ifndef NODE_WRITE_LARGE_WRITES_H
#define NODE_WRITE_LARGE_WRITES_H

#include "node/write/pending_write.h"

/* Returns the proposed write that this one repeats, or NULL. */
struct large_write *large_writes_find(const struct hash_table *table,
				      const struct pending_write *write);
/* Runs `then` with the retry's `post`, on the loop, after the original has ended. */
void large_write_await(struct large_write *original, struct pending_write *retry,
		       void (*then)(struct node_post *post));

/* Registers a write that is about to be proposed, and sets its `large`, unless it has no event. */
void large_writes_add(struct hash_table *table, struct pending_write *write);
/* Frees the entry of a write that has ended, and resumes its retries. */
void large_write_end(struct large_write *original);

#endif
