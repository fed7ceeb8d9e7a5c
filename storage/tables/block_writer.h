/*
 * Replaces runs of positions in the `block` table, in ascending order and within one write transaction.
 *
 * The caller takes each plain block or frame that it replaces, and then puts the new entries for exactly those positions.
 * Taking a frame deletes its whole packed block; the writer copies the frames that no put covers into the new packed
 * blocks without decoding them. The read transaction of the taken blocks must stay open until block_writer_finish.
 *
 * After an error, the caller must abort the transaction.
 */
#ifndef STORAGE_BLOCK_WRITER_H
#define STORAGE_BLOCK_WRITER_H

#include "storage/tables/block_reader.h"

/* The caller sets the first three fields, and zeros the others. */
struct block_writer {
	struct kv_txn *txn;
	struct tables_state *state; /* its last_block is kept up to date */
	struct error *error;
	uint64_t next; /* the position after all that was put or copied */
	size_t bytes; /* of the blocks that were put, before compression, and of packed blocks that were taken */
	uint64_t taken;             /* key of the value that was deleted last */
	struct packed_block source; /* that value, if it is packed */
	uint32_t frame;             /* its first frame that is neither copied nor replaced yet */
	bool took_last;
	struct packed_builder compressed, output;
	struct buffer value;
};

void block_writer_close(struct block_writer *writer);
/* Takes the reader's current block or frame out of the table. `from` is the position at which the next put begins. */
int block_writer_take(struct block_writer *writer, const struct block_reader *reader,
		      uint64_t from);
/* Compresses a block for block_writer_put_compressed. Returns -ENOTSUP, without a message, if it should stay plain. */
int block_writer_compress(struct block_writer *writer, const struct block *block);
int block_writer_put_compressed(struct block_writer *writer);
/* Puts the builder's entries. They are compressed if the packer has passed their first position, and if that pays. */
int block_writer_put(struct block_writer *writer, const struct block_builder *builder);
int block_writer_finish(struct block_writer *writer);

#endif
