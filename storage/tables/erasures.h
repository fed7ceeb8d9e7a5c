/*
 * The erasures (format/erasure.h) that this node has applied.
 *
 *   erasures_add ─► pending: reads empty the records that they find
 *                      │ garbage collection rewrites the records of all waiting erasures as one batch (gc.h)
 *                      ▼
 *                   done ─► forgotten, once no read can see the database as it was before
 *
 * Two kinds of copies stay in the database until the next scrub (gc/sweep.c), and reads filter them permanently: positions in the
 * lists of tags, and failure reasons in checkpoint records.
 *
 * Threads: the applying thread adds, the flush thread removes, and any thread reads, under `lock`.
 */
#ifndef STORAGE_ERASURES_H
#define STORAGE_ERASURES_H

#include "base/hash_table.h"
#include "storage/format/erasure.h"
#include "storage/format/system_record.h"
#include "storage/tables/hidden.h"

#include <pthread.h>

#define ERASURES_REST_MS         60000      /* no read of a page takes that long */
#define ERASURES_BATCH_POSITIONS (1u << 18) /* a batch takes no further erasure after so many */

/* An event that loses fields, or a snapshot, which is erased if its version is at least `snapshot_from` (never 0). */
struct erased_place {
	uint64_t position, snapshot_from;
};

struct erasure;
struct rule_set;

/* Consecutive erasures whose records are rewritten together, so that each block is written once. */
struct erasure_batch {
	uint64_t version;    /* the number of the last erasure */
	uint64_t *positions; /* ascending, without duplicates; NULL: there is no batch */
	uint32_t count, at;  /* those before `at` are done */
};

struct erasures {
	pthread_rwlock_t lock;
	struct erasure *first, *newest; /* those that are not forgotten */
	struct erasure *waiting;        /* the first one that is not done */
	struct hash_table by_position;  /* their places */
	struct erasure_batch batch;     /* flush thread */
	_Atomic(struct rule_set *)
		rule_sets; /* the distinct tag rules of all masks; read without the lock */
	/* These sets can be read without the lock. */
	struct hidden pending;  /* the keys of `by_position` */
	struct hidden untagged; /* events whose tags were erased */
	struct hidden
		retagged; /* events that may have lost single tags: only the record tells which */
	struct hidden erased;   /* events that lost any field */
	struct hidden masked;   /* events with a mask */
	struct hidden dataless; /* events whose data was erased or replaced, but not their tags */
	struct hidden
		lacking; /* events in copied holes that have a failure reason (store_erase.c) */
	const struct hidden *deleted;       /* the store's hidden positions */
	atomic_uint_fast64_t last;          /* the number of the latest erasure */
	atomic_uint_fast64_t last_position; /* of its record */
	/* The last erasure whose listed records were emptied in the database since the store was opened. */
	atomic_uint_fast64_t emptied;
	/* Positions. All garbage as of `collected` is gone; a backup waits for that to reach `collect_wanted`. */
	atomic_uint_fast64_t collected, collect_wanted;
};

void erasures_init(struct erasures *erasures, const struct hidden *deleted);
void erasures_close(struct erasures *erasures);

/* `snapshots` holds a struct erased_place for each snapshot of the streams that the erasure names. `is_done`: see above. */
void erasures_add(struct erasures *erasures, const struct record *record,
		  const struct erasure_record *erasure, struct span snapshots, bool is_done);

/* A quick test. If it returns false, so does erasures_apply. */
static inline bool erasures_may_change(const struct erasures *erasures, const uint8_t *record)
{
	return atomic_load_explicit(&erasures->last, memory_order_relaxed) > 0 &&
	       (is_hidden(&erasures->pending, record_position(record)) ||
		system_is_checkpoint_record(record));
}

/* Appends the record as the erasures up to position `head` leave it. Returns false, and appends nothing, if none applies. */
bool erasures_apply(struct erasures *erasures, struct span record, uint64_t head,
		    struct buffer *into);
/* Returns whether an erasure up to position `head` that is not done changes the record. */
bool erasures_must_rewrite(struct erasures *erasures, struct span record, uint64_t head);
/* Returns whether an erasure changes the record that is stored at one of its places. */
bool erasure_takes(const struct erased_place *place, struct span record);
/*
 * Returns true if an erasure at or before `head` is known to have removed the event's tags. If a later erasure removes them too,
 * an earlier one that is already forgotten is not recognized.
 */
bool erasures_untagged_by(struct erasures *erasures, uint64_t position, uint64_t head);
/*
 * Returns whether a failure reason that was stored at position `stored` is erased with its event. An erasure cannot list events
 * that were garbage-collected, so it covers the earlier reasons of all deleted events.
 */
bool erasures_cover_reason(const struct erasures *erasures, uint64_t event, uint64_t stored);

/* A quick test. Returns false if no mask has removed the tag from any event, and otherwise erasures_leave_tag decides. */
bool erasures_may_mask_tag(const struct erasures *erasures, struct span tag);
/* Returns whether the event has the tag after the erasures up to position `head`. */
bool erasures_leave_tag(struct erasures *erasures, struct span record, struct span tag,
			uint64_t head);
/* Returns whether the lists of tags may hold events that have lost the tag. */
bool erasures_have_taken_tags(const struct erasures *erasures);

/* Returns whether the event has a mask, and has lost neither its tags nor its data as a whole. */
bool erasures_is_masked(const struct erasures *erasures, uint64_t position);

/* Returns the position of the oldest erasure that is not done, or UINT64_MAX. */
uint64_t erasures_next_position(struct erasures *erasures);

/* ---- for the flush thread ---- */

/* Returns the current batch, or begins one with the waiting erasures up to position `head`. Returns NULL if there are none. */
const struct erasure_batch *erasures_batch(struct erasures *erasures, uint64_t head);
/* Records that the batch's positions before index `at` are done. The last one ends the batch. */
void erasures_done(struct erasures *erasures, uint32_t at, int64_t now_ms);

#endif
