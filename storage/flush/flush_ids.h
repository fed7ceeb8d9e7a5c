/*
 * The ids of a generation. Those of version 7 go into table event_id at once: they follow each other. The others wait
 * (tables/waiting_ids.h), and as many of those that have waited go as are too many.
 *
 *   version 7 ───────────────────────────────► event_id
 *   others ─► rows that wait ─► the hand ────► event_id
 */
#ifndef STORAGE_FLUSH_IDS_H
#define STORAGE_FLUSH_IDS_H

#include "storage/tables/id_filter_rows.h"
#include "storage/tables/waiting_rows.h"
#include "storage/tables/warm.h"

/* Kept from flush to flush, as flush_blocks.h. */
struct flush_ids {
	uint32_t
		waiting_max; /* so many wait after a flush; more only if one flush alone brings more */
	struct buffer
		ordered; /* struct placed_id: of version 7, of all records but those of checkpoints … */
	struct buffer others;      /* … and those of other versions */
	struct buffer passed;      /* struct placed_id, in the order of the hand */
	struct buffer passed_rows; /* their positions */
	struct waiting_rows rows;
	const struct id_filter *filter; /* of all earlier flushes, to be stored; NULL: incomplete */
	uint64_t others_count;          /* that begin to wait */
	struct waiting_ids waiting;     /* after the flush; the store takes it */
	struct warm warm;               /* also serves the rest of the flush */
};

void flush_ids_init(struct flush_ids *ids, uint32_t waiting_max);
void flush_ids_close(struct flush_ids *ids);

/* Gather the ids of a generation, in the order of its positions. */
void flush_ids_clear(struct flush_ids *ids);
void flush_ids_add(struct flush_ids *ids, const uint8_t *record);

/*
 * Find out what goes where. `before` is what waits until now, `state` as for flush_generation. Afterwards `waiting` shares
 * memory with it: free either with waiting_ids_free.
 */
int flush_ids_sort(struct flush_ids *ids, struct kv *kv, const struct waiting_ids *before,
		   const struct tables_state *state, struct error *error);
/* Called again when the transaction must be repeated. */
int flush_ids_put(const struct flush_ids *ids, struct kv_txn *txn, struct tables_state *state,
		  struct error *error);

#endif
