/*
 * Failure reasons in checkpoint records: in a consumer group's journal, and in the release of a failed claim (system_record.h).
 * A reason can quote its event, so it is erased with the event. No decision of the state machine depends on a reason.
 *
 * A record that has lost a reason also loses its random ID, which becomes zero. Checkpoint records have no salt, so with the ID a
 * guessed reason could be tested against the running hash.
 */
#ifndef STORAGE_FORMAT_REASONS_H
#define STORAGE_FORMAT_REASONS_H

#include "storage/format/record.h"

/* A group's reason after a lease has expired. It marks suspects (node/group/lease.h), and is never erased. */
#define GROUP_EXPIRY_REASON "the lease expired"
/* Replaces the reason of a claim, which cannot be empty. A group's reason becomes empty. */
#define CLAIM_ERASED_REASON "erased"

static inline bool group_reason_is_workers(struct span reason)
{
	return reason.size > 0 && !span_equal_string(reason, GROUP_EXPIRY_REASON);
}

/* Returns whether the reason for the event at this position must be erased. */
typedef bool reasons_select(void *arg, uint64_t position);

/* Appends a checkpoint record without the selected reasons. Returns false, and appends nothing, if it has none of them. */
bool reasons_erase(const struct record *record, reasons_select *select, void *arg,
		   struct buffer *into);
/* Returns whether a checkpoint record has lost a reason. */
bool reasons_were_erased(const struct record *record);
/* Returns whether a checkpoint record has a reason, or has lost one. */
bool reasons_were_stored(const struct record *record);

#endif
