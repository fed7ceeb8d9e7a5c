/*
 * Finds pending timers (base/format/timer.h) through the indexes of types and tags, so that they need no memory.
 *
 * The log keeps every timer that has fired. A cursor therefore marks the part that needs no search, by this invariant:
 *
 *     No timer is pending that was set or undeleted up to position `seen`, and is due by the second `swept`.
 *
 * timers_find_set() searches beyond `seen`, and timers_find_due() beyond `swept`. The leader stores its cursor as a checkpoint,
 * whose position is `seen` and whose epoch is `swept`. The checkpoint's name has the cluster's ID. A restored store, in which an
 * undo may have revived timers, has another ID and is searched from its start.
 *
 * Any thread. Functions that return int read the database, and return 0 or a negative errno with a message.
 */
#ifndef STORAGE_TIMERS_H
#define STORAGE_TIMERS_H

#include "base/format/timer.h"
#include "storage/store/store.h"

struct timer_cursor {
	uint64_t seen;
	int64_t swept;
};

/* A place in the order of due times: after the timer that is due at `second` and was set at `position`. */
struct timer_place {
	int64_t second;
	uint64_t position;
};

/* One step of bounded length. The caller sets the first four fields, zeroes the others, and closes `found`. */
struct timer_search {
	struct store *store;
	struct span category; /* empty: all */
	int64_t until;        /* the last due second that counts */
	uint32_t limit;       /* of timers */

	struct buffer found; /* the records that have set them */
	uint32_t count;
	uint32_t records, pages; /* that were read */
	uint32_t lookups;        /* of streams, which cost far more */
	bool is_done;            /* nothing is left to search */
};

/* Finds the timers that were set or undeleted after *seen, and advances that position. */
int timers_find_set(struct timer_search *search, uint64_t *seen, struct error *error);
/* Finds the timers after *place in the order of their due times, and advances the place. */
int timers_find_due(struct timer_search *search, struct timer_place *place, struct error *error);
/* Takes the first record off `found`, and returns its due second. Returns -1 after the last one. */
int64_t timers_next(struct span *found, struct record *timer);

/* Finds out whether a timer was set after *seen, even a deleted one. If not, advances *seen to the head. */
int timers_exist(struct store *store, uint64_t *seen, bool *exist, struct error *error);
/* Finds out whether a category (QUERY_CATEGORIES) or a stream (QUERY_STREAMS) has a timer. */
int timers_are_in(struct store *store, enum query_part part, struct span name, bool *are_in,
		  struct error *error);
/* Finds out whether an import holds the category's timers back. */
int timers_are_held(struct store *store, struct span category, bool *are_held, struct error *error);

/* Reads the stored cursor. Without one, `seen` is 0. Writes its checkpoint's name into `consumer`, unless that is NULL. */
int timers_load_cursor(struct store *store, struct timer_cursor *cursor, struct buffer *consumer,
		       struct error *error);
/* Appends a command item that stores the cursor. The item is rejected while the stored `swept` is later. */
void timers_write_cursor(struct buffer *into, struct span consumer, struct timer_cursor cursor);
/* Appends a command item that fires a timer unless its stream has changed. */
int timers_write_firing(struct store *store, const struct record *timer, int64_t due, uint64_t salt,
			struct buffer *into, struct error *error);

#endif
