/* Collects a consumer group's journal from the records of a backup, and loads it without the events. */
#ifndef NODE_OFFLINE_STORED_JOURNAL_H
#define NODE_OFFLINE_STORED_JOURNAL_H

#include "node/group/journal.h"

/* Starts zeroed. The owner closes `records`. */
struct stored_journal {
	struct buffer records; /* from the last snapshot on, without a gap */
	uint64_t version;      /* of the last one */
};

/* If garbage collection has removed a record before it was copied, the journal ends there, which only lowers its floor. */
void stored_journal_extend(struct stored_journal *journal, const struct record *record,
			   bool is_snapshot);
/* Returns false if the records are not a journal. *table is NULL for a deleted group, and has invented keys otherwise. */
bool stored_journal_load(struct span stored, struct group_table **table);

#endif
