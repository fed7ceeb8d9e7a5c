/* Reading the blocks of the tables in one transaction: records by position. -EBADMSG: a block is damaged. */
#ifndef STORAGE_BLOCK_READER_H
#define STORAGE_BLOCK_READER_H

#include "base/format/seal.h"
#include "storage/format/block.h"
#include "storage/tables/tables.h"

/* A reader keeps its last block, so neighbouring records cost no lookup. */
struct block_reader {
	struct kv_txn *txn;
	struct kv_cursor *cursor;
	struct block block; /* count 0: none yet */
	struct hole hole;   /* the hole that the last -ENODATA was about */
	struct span sealed; /* the record that was got last, with its seal (base/format/seal.h) */
	struct span
		unannounced; /* the block's bytes, until kv_cursor_will_read is called for them */
	uintptr_t last_page; /* of the record that was read last */
	uint32_t pages; /* how many pages of the block the records that were read have touched */
};

int block_reader_open(struct block_reader *reader, struct kv_txn *txn, struct error *error);
void block_reader_close(struct block_reader *reader);
/*
 * Get the record at a position and the running hash after it. -ENODATA: the record was dropped, and
 * reader->hole is its hole. -ENOENT: the tables have no such position. Both come without a message.
 */
int block_reader_get(struct block_reader *reader, uint64_t position, struct span *record,
		     uint64_t *hash, struct error *error);
/* Loads the block that holds a position, for a caller that reads all of it. Returns -ENOENT if there is none. */
int block_reader_load(struct block_reader *reader, uint64_t position, struct error *error);
/*
 * One record by itself, appended to `into` unless that is NULL. Errors are those of block_reader_get; after -ENODATA
 * the hole is in *hole.
 */
int block_read_one(struct kv_txn *txn, uint64_t position, struct buffer *into, uint64_t *hash,
		   struct hole *hole, struct error *error);
/* Finds the record_written() of one record. Errors are those of block_reader_get. */
int block_read_written(struct kv_txn *txn, uint64_t position, int64_t *written,
		       struct error *error);

#endif
