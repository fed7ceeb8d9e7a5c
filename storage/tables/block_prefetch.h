/*
 * Prefetch for reads that know their positions in advance. Without it, each scattered record waits for the disk twice: for the
 * start of its block, and for its own pages. With it, a batch of records waits twice in all.
 */
#ifndef STORAGE_BLOCK_PREFETCH_H
#define STORAGE_BLOCK_PREFETCH_H

#include "storage/tables/kv.h"

#define BLOCK_PREFETCH_MAX 64u

/* Returns false if the records are probably cached, so that a prefetch would only cost time. */
bool block_prefetch_is_useful(struct kv *kv);
/* Asks the disk for the records at these positions, which ascend or descend. Errors are left to the read that follows. */
void block_prefetch(struct kv_txn *txn, const uint64_t *positions, uint32_t count);

#endif
