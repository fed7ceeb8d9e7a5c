/*
 * Sending the log to a node that catches up (the receiving side is store_ingest).
 *
 * A raw page can lack data: a hole stands for removed records, and an emptied record has lost its contents. The records that
 * explain this come later in the log, up to the sender's *horizon*. So the receiver must go on to a manifest at or after the
 * horizon, and every page comes with one.
 *
 * The manifest describes the sender's applied state just before it read the page, and later erasures are not applied to the
 * page. So the receiver can finish with any page that reaches the head, however often events are erased. It applies those later
 * erasures itself, from the Raft log.
 *
 * An erasure cannot list events that the leader had already collected, but this node may still hold them (gc/gc.h). So until the
 * erasure is complete here, every record that any node may have collected is sent emptied. A page never waits for garbage collection.
 *
 * Threads: any worker. A read waits for the command that is being applied.
 */
#ifndef STORAGE_TRANSFER_H
#define STORAGE_TRANSFER_H

#include "storage/store/store.h"

struct transfer {
	uint64_t horizon;
	bool has_manifest;        /* false while this store is ingesting */
	struct manifest manifest; /* at or after the horizon */
};

/* Reads a page like store_read_raw, and fills in what the receiver must know about it. */
int store_read_transfer(struct store *store, const struct read_range *range, struct page *page,
			struct transfer *transfer, struct error *error);

#endif
