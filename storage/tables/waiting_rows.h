/*
 * Waiting ids (waiting_ids.h) in the tables. Each flush writes its new ones in rows of table meta:
 *
 *   key     "waiting", u64 big-endian: position of the first event
 *   value   8  round of the hand when the row was written; 8  its key
 *           24 for each id, by position: 16 the id; 8 the position
 *           8  XXH3-64 of all before, with the position in the key as seed
 *
 * Ids that the hand has passed since are in table event_id. A row goes when the hand has passed all of it. Key "waiting" alone
 * says where the hand is, and how many ids wait (tables.h), so that a row that is lost is noticed.
 */
#ifndef STORAGE_WAITING_ROWS_H
#define STORAGE_WAITING_ROWS_H

#include "storage/tables/tables.h"

#define WAITING_ROW_IDS 2728u /* at most; a row is not larger than a block */

/* Read all ids that wait. `state`: of the same tables. -EBADMSG: a row is damaged, or lost. */
int waiting_rows_read(struct kv_txn *txn, const struct tables_state *state,
		      struct waiting_ids *waiting, struct error *error);

/* Calls visit() with every ID in the rows, including those that the hand has passed. */
int waiting_rows_visit(struct kv_txn *txn, void (*visit)(void *arg, const uint8_t id[UUID_BYTES]),
		       void *arg, struct error *error);

/* New rows on their way to the tables: kept from flush to flush. */
struct waiting_rows {
	struct buffer rows; /* struct waiting_row */
	struct buffer values;
};

void waiting_rows_close(struct waiting_rows *rows);
/* Make rows of ids, in the order of their positions. */
void waiting_rows_make(struct waiting_rows *rows, const struct waiting_hand *hand,
		       const struct placed_id *ids, size_t count);
int waiting_rows_put(const struct waiting_rows *rows, struct kv_txn *txn, struct error *error);

/* Append the positions in the keys (uint64_t) of rows that the hand has passed. */
int waiting_rows_find_passed(struct kv *kv, const struct waiting_hand *hand, struct buffer *passed,
			     struct error *error);
int waiting_rows_delete(struct kv_txn *txn, struct span passed, struct error *error);

/* Take waiting ids out of their rows, by their positions (uint64_t), which ascend. Both transactions are of the same state. */
int waiting_rows_forget(struct kv_txn *read, struct kv_txn *write, struct span positions,
			struct error *error);

#endif
