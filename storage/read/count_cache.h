/*
 * Remembers how many visible events a long posting list has in each segment of the log. Where positions are hidden, a count
 * must look at every position of the list, and the lists of categories and types need a count for every name.
 *
 * A result stays valid while the hidden positions of its segment are the same: garbage collection removes only hidden positions
 * from a list. So after a deletion, only its segments are counted again.
 *
 * Any thread.
 */
#ifndef STORAGE_READ_COUNT_CACHE_H
#define STORAGE_READ_COUNT_CACHE_H

#include "base/map.h"
#include "storage/search/list_cursor.h"
#include "storage/tables/hidden.h"

#define COUNT_CACHE_SEGMENTS 64u  /* they double in size as the log grows */
#define COUNT_CACHE_LIST_MIN 256u /* a shorter list is counted as quickly as it is looked up */

struct counted_segment {
	uint64_t list;        /* its number and kind */
	uint64_t first, last; /* the segment's positions */
	uint64_t digest;      /* of its hidden positions */
	uint64_t next,
		count; /* the list has `count` visible positions from `first` to before `next` */
};

struct count_cache {
	pthread_mutex_t lock;
	struct map places;      /* list and first position → index in `segments` */
	struct buffer segments; /* struct counted_segment */
	/* The digests for segments of this size, after so many changes of the hidden positions. */
	uint64_t size, changes, digests[COUNT_CACHE_SEGMENTS];
	atomic_uint_fast64_t looks; /* positions that counts have looked at one by one */
};

void count_cache_init(struct count_cache *cache);
void count_cache_close(struct count_cache *cache);
/*
 * Returns what is known of a list in the database, in the segment that has `position`; `next` is `first` if nothing is. `snapshot`
 * has the hidden positions at `head`.
 */
struct counted_segment count_cache_get(struct count_cache *cache, const struct hidden *snapshot,
				       uint64_t head, const struct list_cursor *list,
				       uint64_t position);
/* Stores a segment from count_cache_get that the caller has counted further. */
void count_cache_put(struct count_cache *cache, const struct counted_segment *segment);

#endif
