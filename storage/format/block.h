/*
 * A block: consecutive positions in one value of the store. Little-endian.
 *
 *   offset bytes
 *        0     4  "ANB2"
 *        4     4  number of entries, at least 1
 *        8     8  first position
 *       16     8  running hash before it
 *       24     4  bytes of all records
 *       28     4  number of holes
 *       32     4  checksum of bytes 0…31: the low half of their XXH3-64; with holes, that of the
 *                 rows below, with the XXH3-64 of bytes 0…31 as seed
 *       36    12  for each entry: u64 running hash after it; u32 where it ends in the records
 *        …     8  for each hole: u32 which entry it is; u32 its last position, counted from the first
 *                 of the block
 *        …     …  the records, one after the other, each with its seal (seal.h)
 *
 * An entry is a record, at one position, or a hole (hole.h): a run of them, without any bytes.
 * Neighbouring holes are one. So a block without holes costs as little as if there were none, and a
 * run of dropped records costs the same however long it is.
 *
 * The running hash, from 0 on, is also the checksum of each record: a record is read only if it gives the hash that stands
 * behind it. seal.h says how.
 *
 * A block has BLOCK_BYTES_MAX bytes at most, unless it is a single larger record. Older blocks are compressed
 * (packed_block.h); this form is called plain.
 */
#ifndef STORAGE_BLOCK_H
#define STORAGE_BLOCK_H

#include "base/assert.h"
#include "base/bytes.h"
#include "base/limits.h"
#include "storage/format/hole.h"

/* A full block fills whole pages of LMDB, which puts 16 bytes before a value that is larger than a page. */
#define BLOCK_BYTES_MAX       (LIMIT_BLOCK_BYTES - 16)
#define BLOCK_HEADER_BYTES    36
#define BLOCK_TABLE_ROW_BYTES 12
#define BLOCK_HOLE_ROW_BYTES  8
#define BLOCK_POSITIONS_MAX   UINT32_MAX

static_assert(HOLE_POSITIONS_MAX <= BLOCK_POSITIONS_MAX, "a hole fits into an empty block");

struct block_builder {
	uint64_t first_position, next_position;
	uint64_t hash_before, hash; /* after all that was added */
	uint32_t count, hole_count;
	bool ends_with_hole;
	struct buffer table, holes, records;
};

void block_builder_init(struct block_builder *builder); /* allocates nothing */
void block_builder_close(struct block_builder *builder);
void block_builder_start(struct block_builder *builder, uint64_t first_position,
			 uint64_t hash_before);
/* True: a record of this size fits into the block. An empty block takes a record of any size. */
bool block_builder_fits(const struct block_builder *builder, size_t size);
void block_builder_add(struct block_builder *builder, struct span sealed, uint64_t hash_after);
/* Whether a hole up to this position may be added. */
bool block_builder_fits_hole(const struct block_builder *builder, uint64_t last);
/* A hole that begins at next_position. */
void block_builder_add_hole(struct block_builder *builder, uint64_t last, uint64_t hash_after);
struct block;
/*
 * Add all that a block holds. The block begins at next_position, and block_builder_fits_block was
 * true. -EBADMSG: a record of it is damaged.
 */
int block_builder_add_block(struct block_builder *builder, const struct block *block);
bool block_builder_fits_block(const struct block_builder *builder, const struct block *block);
size_t block_builder_bytes(const struct block_builder *builder);
void block_builder_finish(const struct block_builder *builder, struct buffer *into); /* appended */
/* Presents the builder's entries as a block, which is valid until the builder changes. */
void block_builder_view(const struct block_builder *builder, struct block *block);

/* Writes a block without holes directly to its destination. Its size and its number of records must be known in advance. */
struct block_filler {
	uint8_t *row;     /* of the next record */
	uint8_t *records; /* where the first record begins */
	uint32_t end;     /* the bytes of the records so far */
};

void block_filler_start(struct block_filler *filler, uint8_t *value, size_t size, uint32_t count,
			uint64_t first_position, uint64_t hash_before);
void block_filler_add(struct block_filler *filler, struct span sealed, uint64_t hash_after);

struct block {
	uint64_t first_position;
	uint64_t position_count;
	uint64_t hash_before;
	uint32_t count, hole_count;
	const uint8_t *table, *holes;
	struct span records;
};

/* The record or the hole at one position. */
struct block_entry {
	uint32_t index;
	uint64_t first, last; /* positions; the same for a record */
	bool is_hole;
};

/* Check the frame; -EBADMSG. The block points into `value`. */
int block_open(struct span value, struct block *block);
size_t block_bytes(const struct block *block); /* as a plain value */
/* Find the entry at a position that the block holds. -EBADMSG: the holes of the block are damaged. */
int block_find(const struct block *block, uint64_t position, struct block_entry *entry);
/* Gets a record and the running hash after it. Returns -EBADMSG for a corrupt record or a hole. */
int block_record(const struct block *block, uint32_t index, struct span *record, uint64_t *hash);
void block_get_hole(const struct block *block, const struct block_entry *entry, struct hole *hole);
uint64_t block_hash_after(const struct block *block, uint32_t index);

/* These functions are inline because a read calls them for every record. */

static inline bool block_holds(const struct block *block, uint64_t position)
{
	return block->count > 0 && position >= block->first_position &&
	       position - block->first_position < block->position_count;
}

/* Returns a record with its seal, unchecked. The result is empty for a hole, or if the record's row is corrupt. */
static inline struct span block_sealed(const struct block *block, uint32_t index)
{
	ASSERT(index < block->count);
	const uint8_t *row = block->table + (size_t)index * BLOCK_TABLE_ROW_BYTES;
	uint32_t begin = index == 0 ? 0 : bytes_le32(row - 4), end = bytes_le32(row + 8);

	if (begin >= end || end > block->records.size)
		return span_of(NULL, 0);
	return span_of(block->records.data + begin, end - begin);
}

#endif
