/*
 * Taking closed chunks off the front of a list, in a write transaction. The flush and the collector do
 * so, and put back the positions that are to stay, before those that were not taken.
 */
#ifndef STORAGE_CHUNKS_H
#define STORAGE_CHUNKS_H

#include "storage/tables/tables.h"

struct chunks_taken {
	enum tables_list kind;
	uint64_t number;      /* of the list */
	uint64_t ordinal;     /* of the first chunk to take; then of the next one */
	uint64_t end;         /* ordinal of the open chunk */
	struct buffer *after; /* positions (u64) are appended here */
	uint64_t
		behind; /* then the first position of the closed chunks that is behind `last`; 0: none is */
};

/* Reads the closed chunk that starts at `ordinal`, up to POSTING_COUNT_MAX positions. A missing chunk is corruption. */
int chunks_read(struct kv_txn *txn, enum tables_list kind, uint64_t number, uint64_t ordinal,
		uint64_t *positions, uint32_t *count, struct error *error);
/* Take and delete the chunks that begin at position `last` or before it. 0, or an error with a message. */
int chunks_take(struct kv_txn *txn, struct chunks_taken *taken, uint64_t last, struct error *error);
/* Write a closed chunk. The positions must fit into one. */
int chunks_put(struct kv_txn *txn, enum tables_list kind, uint64_t number, uint64_t ordinal,
	       const uint64_t *positions, size_t count, struct error *error);

#endif
