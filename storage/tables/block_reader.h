/*
 * Reads records by position from the `block` table, within one transaction. -EBADMSG means that a block is corrupt.
 *
 * The reader decodes one frame of a packed block at a time, and presents it as a plain block. Records and blocks that it
 * returns are therefore valid only until the next call on the same reader.
 */
#ifndef STORAGE_BLOCK_READER_H
#define STORAGE_BLOCK_READER_H

#include "base/format/seal.h"
#include "storage/format/packed_block.h"
#include "storage/tables/tables.h"

/* A reader keeps its last block, so neighboring records cost no lookup. */
struct block_reader {
	struct kv_txn *txn;
	struct kv_cursor *cursor;
	struct block block;          /* a plain block or a decoded frame; count 0: none yet */
	struct packed_block packed;  /* the frame's block; count 0: `block` is plain */
	struct block_builder *frame; /* owns the decoded frame */
	uint64_t decoded;            /* frames so far */
	bool plain_only; /* set by a caller that must not decompress: it gets -EAGAIN, without a message, instead */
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
/* Loads the block or frame that holds a position, for a caller that reads all of it. Returns -ENOENT if there is none. */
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
