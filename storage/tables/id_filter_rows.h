/*
 * The stored copy of the ID filter (id_filter.h), which saves a start from reading all of table event_id. It exists from feature
 * level 14 on, once staged IDs have begun to move into that table. It is in rows of table meta:
 *
 *   key      "filter", u64 big-endian: 0 to 1,023 for a slice, 1,024 for the summary
 *   slice    for each part of the filter, the lines whose number modulo 1,024 is that of the slice: 8 u64 each
 *   summary  u64 each: round and key of the merge cursor; how many slices are valid, from the first on; parts; IDs in the last part
 *            Both end with the XXH3-64 of their other bytes, with the number in the key as seed.
 *
 * A flush rewrites the slices whose numbers the top 10 bits of the merge cursor have reached, so each slice is rewritten in each
 * round. A row of staged IDs (waiting_rows.h) stays for a whole round. So every random ID is in its slice or in such a row.
 *
 * If the cursor moves while no filter is complete, it no longer matches the summary, and no slice is valid.
 */
#ifndef STORAGE_ID_FILTER_ROWS_H
#define STORAGE_ID_FILTER_ROWS_H

#include "storage/tables/id_filter.h"
#include "storage/tables/tables.h"

/* Updates the copy in a flush that moves the merge cursor from state->hand to `hand`. The filter has the IDs of all earlier flushes. */
int id_filter_save(const struct id_filter *filter, struct kv_txn *txn,
		   const struct tables_state *state, const struct waiting_hand *hand,
		   struct error *error);
/*
 * Loads the copy into an empty filter, which stays empty if there is no usable copy. Returns -EBADMSG if the copy is corrupt;
 * that does not mark the store as corrupt, because the filter can be rebuilt.
 */
int id_filter_load(struct id_filter *filter, struct kv_txn *txn, const struct tables_state *state,
		   struct error *error);

#endif
