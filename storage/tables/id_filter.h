/*
 * Which ids the tables cannot have, told without a look at them.
 *
 * A new random id is nearly always in no table, and to find that out there means a way through pages that no cache of the
 * processor has. So a few bits are kept in memory for each random id (any but those of version 7): six, all in one line of
 * the cache. If one of the bits of an id is not set, the id was never stored. Otherwise the tables tell.
 *
 *   flushes with random ids ─► bits of all that the tables have, some with each flush ─► used from then on
 *   more ids than it is made for ─► another part, of eight times the size, for those that follow
 *
 * A start loads the filter from its stored copy (id_filter_rows.h). Without a copy, every ID is looked up until the filter is rebuilt.
 *
 * Threads: the flush thread adds, others may ask a copy of the struct meanwhile, which shares its parts. What a flush adds
 * must be in the copy before the ids leave the tail.
 */
#ifndef STORAGE_ID_FILTER_H
#define STORAGE_ID_FILTER_H

#include "storage/tables/kv.h"
#include "storage/tables/waiting_ids.h"

#define ID_FILTER_PARTS  3u
#define ID_FILTER_IDS    (UINT64_C(32) << 20) /* that the last part is made for */
#define ID_FILTER_SLICES 1024u                /* an ID belongs to the same slice in every part */

struct id_filter {
	uint32_t count;                               /* of parts; 0: nothing is known */
	atomic_uint_fast64_t *parts[ID_FILTER_PARTS]; /* lines of 64 bytes */
	uint64_t ids;                                 /* in the last part */
};

/* The filter of the flush thread. */
struct id_filter_making {
	struct id_filter filter;
	uint8_t next[UUID_BYTES]; /* the key of event_id that comes next */
	bool is_whole;            /* it can be used */
	bool is_given_up;         /* the table is damaged: lookups will say so */
};

void id_filter_close(struct id_filter *filter);
/* Nothing happens before the filter was begun. */
void id_filter_add(struct id_filter *filter, const struct placed_id *ids, size_t count);
/* True: no event in the tables has this id, which is not of version 7, or waits with it. */
bool id_filter_lacks(const struct id_filter *filter, const uint8_t id[UUID_BYTES]);
void id_filter_prefetch(const struct id_filter *filter, const uint8_t id[UUID_BYTES]);

/* Adds empty parts until the filter has this many. */
void id_filter_open_parts(struct id_filter *filter, uint32_t count);
void id_filter_encode_slice(const struct id_filter *filter, uint32_t slice, struct buffer *into);
/* Opens as many parts as the bytes cover. Returns false if their size is impossible. */
bool id_filter_decode_slice(struct id_filter *filter, uint32_t slice, struct span bytes);
/* Adds an ID that has been counted before. */
void id_filter_restore(struct id_filter *filter, const uint8_t id[UUID_BYTES]);

/*
 * Go on making the filter, or begin. `rows`: how much of the table may be read now. It gets what waits, too; whatever is
 * flushed from then on is to be added.
 */
int id_filter_make(struct id_filter_making *making, const struct waiting_ids *waiting,
		   struct kv *kv, uint64_t rows, struct error *error);

#endif
