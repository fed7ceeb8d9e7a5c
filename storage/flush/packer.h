/*
 * The packer compresses the blocks that have left the uncompressed window, oldest first.
 *
 *   position 1 ── packed, or incompressible ── state.packed ── due ── limit ── the window ── last block
 *
 * It finds the limit by adding up the sizes of the newest blocks, which touches only LMDB's leaf pages, and looks again
 * once flushes have written enough to move it. Converting an existing store is the same work, starting at position 1.
 *
 * Encrypted or already compressed events cost almost as much to try as others cost to compress. After several blocks in a
 * row have stayed plain, the packer therefore tries only a sample of each block, until a block shrinks again.
 *
 * Each step is one transaction, which also stores its progress, so a crash needs no recovery. The caller holds the store's
 * flush lock; other threads may read the atomic fields.
 */
#ifndef STORAGE_PACKER_H
#define STORAGE_PACKER_H

#include "storage/tables/tables.h"

#include <stdatomic.h>

#define PACKER_STEP_BYTES (1 * MIB) /* of plain blocks; a larger sync would delay the Raft log */
#define PACKER_MISSES_MAX 16        /* blocks in a row that stay plain before sampling begins */

/* The caller sets window_bytes, and zeros the other fields. */
struct packer {
	uint64_t window_bytes;
	int64_t due_in_bytes; /* of new blocks, until the limit is searched again */
	uint64_t edge,
		edge_bytes; /* how far back a search has come, and the bytes it has passed; 0: none is running */
	uint64_t
		owed_bytes; /* flushed since the packer last had no work, minus what it has processed */
	uint32_t misses;            /* blocks in a row that stayed plain, up to PACKER_MISSES_MAX */
	atomic_uint_fast64_t limit; /* blocks that begin before this position are due */
	atomic_bool is_idle;
};

/* Notes that a flush has written so many bytes of blocks. */
void packer_note_flush(struct packer *packer, uint64_t bytes);
/*
 * Takes one step, and calls rest() between blocks unless it is NULL. `state` is the durable state, before and after.
 * Corruption or a full disk only postpones the work, because the store does not depend on it. After any other error, the
 * store must stop.
 */
int packer_step(struct packer *packer, struct kv *kv, struct tables_state *state,
		void (*rest)(void *arg), void *arg, struct error *error);

#endif
