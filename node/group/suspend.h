/*
 * The entries of deleted events. A soft delete can be undone, so they stay in the table until a review has found the deletion to
 * be permanent. Meanwhile their keys are suspended: they are not dealt, and count neither as waiting nor as parked. The journal
 * does not record a suspension, because a new leader finds the same deletions. No I/O.
 */
#ifndef NODE_GROUP_SUSPEND_H
#define NODE_GROUP_SUSPEND_H

#include "node/group/lease.h"

/* Resumes the suspended keys that have a readable event again, and makes deleted parked keys UNREVIEWED. */
void group_table_follow_deletions(struct group_table *table, const struct group_deal *deal);
/* Makes every key UNREVIEWED that is not leased and whose first event is deleted. */
void group_table_find_deletions(struct group_table *table, const struct group_deal *deal);

/* Appends the positions (uint64_t) of the deleted entries of UNREVIEWED keys, and stops after the key that reaches `count`. */
void group_review_begin(const struct group_table *table, const struct group_deal *deal,
			size_t count, struct buffer *positions);
/* Ends the review of a position that was not dropped. Call it after dropping those that are deleted permanently. */
void group_review_end(struct group_table *table, const struct group_deal *deal, uint64_t position);
/* Drops the keys that were suspended first, until at most `count` entries are suspended. Requires that no key is UNREVIEWED. */
void group_table_evict(struct group_table *table, const struct group_deal *deal, uint32_t count);

#endif
