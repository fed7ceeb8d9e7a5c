/*
 * Filling pages of results, and the transactions that they are read in: shared by the files in this
 * folder.
 *
 * Every page is of one moment. A read notes the head under the tail's lock and looks at nothing
 * beyond it. Records in the tail are copied under the lock. All others are in the tables for good;
 * they are read without the lock, in a transaction that was begun while it was held.
 */
#ifndef STORAGE_PAGE_H
#define STORAGE_PAGE_H

#include "storage/format/block.h"
#include "storage/read/contents.h"
#include "storage/read/read.h"

struct filling {
	struct erasures *erasures;
	uint64_t as_of; /* erasures behind this position do not count */
	const struct read_range *range;
	struct page *page;
	size_t start; /* where the page begins in its buffer */
	bool full;
	uint32_t
		skipped; /* erased ones when the range skips them, and those without its text ... */
	uint64_t searched; /* ... which have so many bytes */
};

/* The position that a range begins at, as of a head. 0: a backward range has no position. */
static inline uint64_t range_first_position(const struct read_range *range, uint64_t head)
{
	if (range->backward)
		return range->from == 0 || range->from > head ? head : range->from;
	return range->from == 0 ? 1 : range->from;
}

/* A text is looked for in so much of the tail before others get its lock. */
#define FILLING_TAIL_BYTES (256 * KIB)

struct filling filling_begin(struct contents *contents, const struct read_range *range,
			     struct page *page);
/* Add a record to the page. False: it does not fit, and the page is full. */
bool filling_add(struct filling *filling, struct span record);
/* The same with a hole, or with a record and its seal (base/format/seal.h). `after`: the running hash after it. */
bool filling_add_raw(struct filling *filling, struct span bytes, uint64_t after);
/*
 * Verifies and adds a block's records from position `first` to at most `last`, in one short loop. Returns how many it added, which
 * is 0 for a backward read or a text search. The run ends before a hole, and before a record that is hidden, erased, a system
 * record, corrupt or too large for the page. The caller decides about that one.
 */
uint32_t filling_add_run(struct filling *filling, const struct block *block,
			 const struct hidden *hidden, uint64_t first, uint64_t last);

/*
 * Takes the tail's lock for reading and opens a snapshot of what is hidden at the head. The caller releases the lock, and later
 * calls contents_close_snapshot. Until then garbage collection keeps every record that the snapshot shows.
 */
void contents_lock_snapshot(struct contents *contents, struct hidden_snapshot *snapshot);
void contents_close_snapshot(struct contents *contents, struct hidden_snapshot *snapshot);
/*
 * Looks up a stream's facts, with the position and time of the head at the same moment (read_stream.c). The tail's lock is held
 * on entry and on return, but not all the time in between.
 */
int contents_find_facts(struct contents *contents, struct span name, struct stream_facts *facts,
			uint64_t *head, int64_t *now, struct error *error);
/* Counts the events of a snapshot that match a query other than "all" (read_query.c). */
int contents_count(struct contents *contents, const struct hidden_snapshot *snapshot,
		   const struct query *query, uint64_t *count, struct error *error);

/*
 * Begin a read transaction while the caller holds the tail's lock for reading. *again true: the
 * lock had to be given up for a while, so there is no transaction, and the caller must look at the
 * tail again.
 */
int contents_begin_read(struct contents *contents, struct kv_txn **txn, bool *again,
			struct error *error);

#endif
