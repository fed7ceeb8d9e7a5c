/*
 * The records of a generation, as blocks: most of what a flush writes. They go to the disk in small transactions, before
 * the one that makes the generation durable. A single large one would keep appends from the processors and the disk.
 *
 *   last block, filled up ─────────────────────────────────────────┐
 *   records ─► blocks ─► ahead_bytes ─► durable ─► … the last ─► with all lists and ids: durable
 *
 * Blocks behind the last block of the state (tables.h) belong to a flush that has not ended. No read looks at them. If a
 * crash ends that flush, flush_blocks_forget drops them at the next start.
 */
#ifndef STORAGE_FLUSH_BLOCKS_H
#define STORAGE_FLUSH_BLOCKS_H

#include "storage/flush/flush_ids.h"
#include "storage/tables/tables.h"
#include "storage/tail/tail.h"

/* Returns true if the flush must hurry, given the bytes of blocks that it has written so far. */
typedef bool flush_urgency(void *arg, uint64_t written_bytes);

/* Kept from flush to flush, which saves the page faults of new memory. */
struct flush_blocks {
	/*
	 * The size of a transaction while the flush is urgent. Otherwise, transactions have a quarter of this size, because
	 * an append's sync waits for the transaction that the disk is writing.
	 */
	size_t ahead_bytes;
	flush_urgency *is_urgent;
	void *arg;
	struct flush_ids ids;       /* gathered on the way */
	struct buffer values, rows; /* finished blocks that no transaction has written yet */
	struct buffer resumed;      /* replaces the last stored block; empty: that block stays */
	uint64_t last_stored, last_block; /* first positions; 0: none */
	uint64_t added_bytes;             /* of the last generation's records, with their rows */
};

void flush_blocks_init(struct flush_blocks *blocks, size_t ahead_bytes, uint32_t waiting_max,
		       flush_urgency *is_urgent, void *arg);
void flush_blocks_close(struct flush_blocks *blocks);

/* Drop the blocks behind the last one of the state, unless the kv is read-only. */
int flush_blocks_forget(struct kv *kv, uint64_t last_block, struct error *error);

/*
 * Make blocks of a generation, which follow `last_block`, and write most of them. Errors are those
 * of flush_generation.
 */
int flush_blocks_write(struct flush_blocks *blocks, struct kv *kv,
		       const struct tail_generation *generation, uint64_t last_block,
		       struct error *error);
/*
 * Puts the remaining blocks into the last transaction, and may be called again if that transaction is repeated. The
 * generation must still be unchanged, because the blocks are copied from its records.
 */
int flush_blocks_put(const struct flush_blocks *blocks, struct kv_txn *txn, struct error *error);

#endif
