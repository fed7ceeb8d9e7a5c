/*
 * What a restore must remember of the snapshots that it erases, in order to tell afterward which truncated streams have lost their only
 * state. It has no erased data. One thread at a time.
 */
#ifndef STORAGE_BACKUP_ERASED_STATES_H
#define STORAGE_BACKUP_ERASED_STATES_H

#include "base/map.h"
#include "storage/format/system_record.h"
#include "storage/tables/hidden.h"

/* Starts zeroed. */
struct erased_states {
	struct map
		streams; /* with an erased snapshot → 1 if an erasure covers the data of all its events */
	struct map versions;    /* the position of an erased snapshot → its version */
	struct map types;       /* the same → the index of its type in `type_names` */
	struct map type_names;  /* → their own index */
	struct hidden dataless; /* events whose data the restore has erased */
};

void erased_states_close(struct erased_states *states);
/* Notes a snapshot of the stream, before it is erased. */
void erased_states_add(struct erased_states *states, struct span stream,
		       const struct record *record, bool is_stream_erased);
/* Returns whether a snapshot at this position was noted, and then sets its version and type. */
bool erased_states_find(const struct erased_states *states, uint64_t position,
			struct system_snapshot *snapshot);
bool erased_states_is_dataless(const struct erased_states *states, uint64_t position);

#endif
