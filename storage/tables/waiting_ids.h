/*
 * Random ids that wait for their place in table event_id.
 *
 * An id of any version but 7 belongs anywhere in the table, so it would cost a page of its own if it went there at once. So a
 * flush only notes new ones (waiting_rows.h). When more wait than may, a hand moves on through all keys, round after round,
 * and the ids that it passes go into the table: many for each page, since it has not been there for a whole round.
 *
 *   new ids ─► a run of their own ─► joined with the runs before it ─► passed by the hand ─► event_id
 *
 * A run has its ids in the order in which the hand comes to them, so those that it has passed are at the front.
 *
 * Threads: the flush thread makes the next struct out of this one, and the store puts it in its place while nobody looks.
 * Only the position of an id changes in place, when the collector takes the id away.
 */
#ifndef STORAGE_WAITING_IDS_H
#define STORAGE_WAITING_IDS_H

#include "base/buffer.h"
#include "base/uuid.h"

#include <assert.h>
#include <stdatomic.h>

/* An id and where its event is. The two halves are read as big-endian, so that they compare like the bytes of the id. */
struct placed_id {
	uint64_t high, low;
	atomic_uint_fast64_t position; /* 0: the event was removed */
};

/* How far the hand has come. It moves by the first 8 bytes of ids. */
struct waiting_hand {
	uint64_t round; /* how often it went through all keys, and 1; 0: no id has ever waited */
	uint64_t key;   /* the least high half that it has not passed in this round */
};

struct waiting_run {
	struct placed_id *ids;
	uint32_t next, count; /* the ids before `next` were passed */
	uint64_t
		last; /* no event of this run comes after this position, and none of a later run before */
};

#define WAITING_RUNS_MAX 40u /* each has as many ids as all behind it together, or more */

/* A struct of zeros has no ids. */
struct waiting_ids {
	struct waiting_hand hand;
	uint32_t run_count;
	struct waiting_run runs[WAITING_RUNS_MAX]; /* later events in later ones */
};

static_assert(sizeof(struct placed_id) == 24, "memory and rows are reckoned by it");

struct placed_id placed_id_of(const uint8_t id[UUID_BYTES], uint64_t position);
/* Order by id, then by position. */
void placed_ids_sort(struct placed_id *ids, size_t count);

/* Whether the hand has passed a key since it was at `since`. */
bool waiting_hand_has_passed(const struct waiting_hand *hand, const struct waiting_hand *since,
			     uint64_t key);

/* ---- looking ---- */

uint64_t waiting_ids_count(const struct waiting_ids *waiting);
/* The position of the last event with this id; 0: it does not wait. */
uint64_t waiting_ids_find(const struct waiting_ids *waiting, const uint8_t id[UUID_BYTES]);
/* The place of this very event's id, whose position the collector changes. NULL: it does not wait. */
struct placed_id *waiting_ids_place(const struct waiting_ids *waiting, const uint8_t id[UUID_BYTES],
				    uint64_t position);

/* ---- changing ---- */

/* Move the hand past at least `count` ids, or all, and append them to `passed` in its order. */
void waiting_ids_pass(struct waiting_ids *waiting, uint64_t count, struct buffer *passed);
/* Add ids that placed_ids_sort has sorted. Their events come after all that wait. */
void waiting_ids_add(struct waiting_ids *waiting, const struct placed_id *ids, size_t count);
/* Free the memory that `gone` has and `kept` has not. */
void waiting_ids_free(struct waiting_ids *gone, const struct waiting_ids *kept);

#endif
