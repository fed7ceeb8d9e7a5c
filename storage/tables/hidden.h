/*
 * Which records cannot be seen any more: a bit for each position.
 *
 * Records of the log say what is truncated, deleted or brought back (storage/format/life.h), and the store sets and clears
 * the bits when it applies them. So they are the same on every node at the same position, and lists of positions need not
 * change: whoever goes through one leaves out what is hidden. The records of a stream are hidden when stream_first_visible()
 * says so, and no others are. Where records were removed, nodes may differ (gc_hidden.c).
 *
 *   root ─► 1,024 nodes ─► … ─► pages of 8,192 positions, each made when its first bit is set
 *
 * A page that has changed is written by the next flush, in the transaction with what changed it (tables.h). If it has all its
 * bits then, a mark takes its place, and its memory serves for another page. So what a retention has taken away whole costs a
 * pointer for each page.
 *
 * A read must see the bits as they were at its head, however long it takes. So it opens a *snapshot*: before a page changes,
 * each open snapshot gets a copy of it, and a snapshot reads all other pages from the live set. A snapshot costs no memory
 * until a page changes, and at most as much as the live set.
 *
 * Threads: one at a time changes bits, under the store's apply lock. Any may ask, without a lock: nothing is freed before
 * hidden_close, and who finds that a page was used again meanwhile asks once more.
 */
#ifndef STORAGE_HIDDEN_H
#define STORAGE_HIDDEN_H

#include "base/buffer.h"

#include <pthread.h>
#include <stdatomic.h>

#define HIDDEN_PAGE_POSITIONS 8192u
#define HIDDEN_PAGE_BYTES     (HIDDEN_PAGE_POSITIONS / 8)

struct hidden_page;
struct hidden_snapshot;

struct hidden {
	_Atomic(void *) root;
	atomic_uint_fast64_t count;
	atomic_uint_fast64_t changes; /* so far; a snapshot has the number at its head */
	struct hidden_page *changed;  /* since hidden_take_changes */
	struct hidden_page *spare;    /* they were full */
	struct hidden_page
		*last; /* that was changed: the next change is mostly in it, too. NULL: none */

	const struct hidden *live; /* of a snapshot: has the pages that `root` lacks; else NULL */
	pthread_mutex_t lock;      /* guards the list of open snapshots */
	struct hidden_snapshot *oldest, *newest;
	atomic_uint_fast64_t opened;      /* snapshots so far */
	atomic_uint_fast64_t oldest_next; /* the oldest open snapshot's head + 1; 0: none is open */
};

struct hidden_snapshot {
	struct hidden hidden; /* for all functions that take a const pointer */
	uint64_t head;
	struct hidden_snapshot *older, *newer;
};

/* A page as it is written: its number and its bits, little-endian. */
struct hidden_change {
	uint64_t number;
	bool is_full; /* all bits are set */
	uint8_t bits[HIDDEN_PAGE_BYTES];
};

/* A struct of zeros hides nothing. */
void hidden_close(struct hidden *hidden);

/* Hide or show several positions, in order: quickest where many are near each other. */
void hidden_change(struct hidden *hidden, const uint64_t *positions, uint32_t count, bool hide);
void hidden_set(struct hidden *hidden, uint64_t position);
void hidden_clear(struct hidden *hidden, uint64_t position);
void hidden_fill(struct hidden *hidden, uint64_t number); /* all positions of a page */
/* Hides or shows the positions from `first` to `last` that `from` hides. */
void hidden_copy(struct hidden *hidden, const struct hidden *from, uint64_t first, uint64_t last,
		 bool hide);
/* The same, but faster over long ranges. `from` is no snapshot, and no other thread changes it. */
void hidden_merge(struct hidden *hidden, const struct hidden *from, uint64_t first, uint64_t last,
		  bool hide);
/* A page as it was written. NULL: all its bits are set. */
void hidden_load(struct hidden *hidden, uint64_t number, const uint8_t *bits);
/* Appends the pages that changed since the last call (struct hidden_change) unless `into` is NULL, and frees the full ones. */
void hidden_take_changes(struct hidden *hidden, struct buffer *into);

/*
 * Opens a snapshot of the bits, which must be those of `head`: the caller keeps changes out meanwhile. The snapshot must stay
 * at its address until it is closed. Any thread.
 */
void hidden_open_snapshot(struct hidden *hidden, struct hidden_snapshot *snapshot, uint64_t head);
void hidden_close_snapshot(struct hidden *hidden, struct hidden_snapshot *snapshot);
/* Returns whether an open snapshot still shows a position that was hidden at or before `hidden_at`. Any thread. */
bool hidden_is_pinned(struct hidden *hidden, uint64_t position, uint64_t hidden_at);

static inline uint64_t hidden_count(const struct hidden *hidden)
{
	return atomic_load_explicit(&hidden->count, memory_order_relaxed);
}

bool hidden_find(const struct hidden *hidden, uint64_t position);

static inline bool is_hidden(const struct hidden *hidden, uint64_t position)
{
	return hidden_count(hidden) > 0 && hidden_find(hidden, position);
}

/* Whether the page takes memory: it has or had bits, and is not marked as full. */
bool hidden_has_bits(const struct hidden *hidden, uint64_t number);

/* The first position from this one on whose page has or had bits; UINT64_MAX: there is none. */
uint64_t hidden_next_page(const struct hidden *hidden, uint64_t position);

/* Returns a number that changes whenever a bit does in the pages of the positions from `first` to `last`. */
uint64_t hidden_digest(const struct hidden *hidden, uint64_t first, uint64_t last);

/* How many positions from `first` to `last` are hidden. */
uint64_t hidden_between(const struct hidden *hidden, uint64_t first, uint64_t last);

/* The first position from this one on that is hidden; UINT64_MAX: none is. */
uint64_t hidden_next(const struct hidden *hidden, uint64_t position);

/* Returns the next hidden position in this position's page that `except` lacks, or else the start of the next page. */
uint64_t hidden_next_without(const struct hidden *hidden, const struct hidden *except,
			     uint64_t position);

/* The first position from this one on, or back from it, that is not hidden; backward it may be 0. */
uint64_t hidden_skip(const struct hidden *hidden, uint64_t position, bool backward);

#endif
