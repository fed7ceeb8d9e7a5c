/*
 * What was erased (format/erasure.h), as this node knows it.
 *
 *   erasures_add ─► pending: reads that find the event as it was show it without what was erased
 *                      │ gc.h takes it out of the tables
 *                      ▼
 *                   done ─► forgotten, after the reads that may still see the tables as they were
 *
 * Positions whose tags were erased stay in `untagged`: the lists of tags go on holding them.
 *
 * Threads: the applying thread adds, the flush thread takes out, and all others look, under a lock of its own.
 */
#ifndef STORAGE_ERASURES_H
#define STORAGE_ERASURES_H

#include "storage/format/erasure.h"
#include "storage/tables/hidden.h"

#include <pthread.h>

#define ERASURES_REST_MS 60000 /* no read of a page takes that long */

/* An event that lost something; or a snapshot, which goes if it is of this version or a later one (never 0). */
struct erased_place {
	uint64_t position, snapshot_from;
};

struct erasure {
	struct erasure *next; /* a later one */
	uint64_t version;     /* in its stream: the number of the erasure */
	uint64_t record;      /* position of its record */
	unsigned fields;
	uint8_t *replacement;
	size_t replacement_bytes;
	/* In order. What stood in those before `at` is out of the tables. */
	uint32_t count, at;
	struct erased_place *places;
	int64_t done_ms; /* 0: not yet */
};

struct erasures {
	pthread_rwlock_t lock;
	struct erasure *first;
	struct hidden pending;              /* positions that reads must look for in `first` */
	struct hidden untagged;             /* without the lock, as what is hidden */
	struct hidden erased;               /* the same: all positions that lost anything */
	atomic_uint_fast64_t last;          /* the number of the latest erasure */
	atomic_uint_fast64_t last_position; /* of its record */
	/* The last erasure whose listed records were emptied in the database since the store was opened. */
	atomic_uint_fast64_t emptied;
	/* Positions. All garbage as of `collected` is gone; a backup waits for that to reach `collect_wanted`. */
	atomic_uint_fast64_t collected, collect_wanted;
};

void erasures_init(struct erasures *erasures);
void erasures_close(struct erasures *erasures);

/* `snapshots`: those of the streams that it names (struct erased_place). `is_done`: the tables do not have it any more. */
void erasures_add(struct erasures *erasures, const struct record *record,
		  const struct erasure_record *erasure, struct span snapshots, bool is_done);
/*
 * Append the event as it is to be seen when the store is at `head`. False, with nothing appended: nothing of it is pending.
 */
bool erasures_apply(struct erasures *erasures, struct span record, uint64_t head,
		    struct buffer *into);
static inline bool erasures_has(const struct erasures *erasures, uint64_t position)
{
	return is_hidden(&erasures->pending, position);
}

/* Whether the tables lose anything of this record, which stands at one of the places of the erasure. */
bool erasure_takes(const struct erased_place *place, struct span record);
/*
 * Returns true if an erasure at or before `head` is known to have removed the event's tags. If a later erasure removes them too,
 * an earlier one that is already forgotten is not recognized.
 */
bool erasures_untagged_by(struct erasures *erasures, uint64_t position, uint64_t head);

/* The oldest one that is still to be taken out of the tables, or NULL. Flush thread. */
struct erasure *erasures_next(struct erasures *erasures);
/* All before this index of its positions are out of the tables. */
void erasures_done(struct erasures *erasures, struct erasure *erasure, uint32_t at, int64_t now_ms);

#endif
