/*
 * Tells the leader which appends may remove very many events. A category's count limit applies to each stream at its next
 * append, which can come much later, and under another leader.
 *
 * In each term, and for each new limit, a worker searches the categories for overlong streams. Until it has finished, any stream
 * of a category with a limit may be one. Loop thread.
 */
#ifndef NODE_WRITE_OVERLONG_H
#define NODE_WRITE_OVERLONG_H

#include "node/core/core.h"
#include "storage/format/retention_record.h"

struct overlong;

struct overlong *overlong_new(struct node *node);
/* The workers must have ended, and their posts must have run. */
void overlong_free(struct overlong *overlong);

/*
 * Call before a policy is proposed, because the appends that follow it are checked before it is applied. Call again with the
 * stored limit if the proposal stores nothing.
 */
void overlong_note_policy(struct overlong *overlong, enum retention_kind kind, struct span name,
			  uint64_t max_count);
/* Returns false if no stream is overlong. Call it before overlong_limit(). */
bool overlong_may_exist(struct overlong *overlong);
/* Returns the count limit for which a deletion must be prepared before the stream's next append, or 0. */
uint64_t overlong_limit(const struct overlong *overlong, struct span stream);
void overlong_note_prepared(struct overlong *overlong, struct span stream, uint64_t limit,
			    bool was_overlong);

#endif
