/*
 * A packed block: the compressed form of consecutive positions, in one value of the `block` table. Little-endian.
 *
 *   offset bytes
 *        0     4  "ANB3"
 *        4     4  number of frames, at least 1
 *        8     8  first position
 *       16     8  running hash before it
 *       24     4  checksum: the low half of the rows' XXH3-64, seeded with the XXH3-64 of bytes 0…23
 *       28    28  for each frame: u64 its last position; u64 running hash after it; u64 XXH3-64 of its bytes; u32 where
 *                 it ends in the frames
 *        …     …  the frames (frame.h), one after the other
 *
 * A packed block has at most BLOCK_BYTES_MAX bytes, unless it is a single larger frame.
 */
#ifndef STORAGE_PACKED_BLOCK_H
#define STORAGE_PACKED_BLOCK_H

#include "storage/format/frame.h"

#define PACKED_HEADER_BYTES 28
#define PACKED_ROW_BYTES    28

struct packed_block {
	uint64_t first_position, next_position;
	uint64_t hash_before;
	uint32_t count; /* of frames */
	const uint8_t *rows;
	struct span frames;
};

/* Returns whether a value of the `block` table claims to be a packed block. */
bool packed_block_is(struct span value);
/* Checks the header and the rows, but no frame. Returns 0 or -EBADMSG. The block points into `value`. */
int packed_block_open(struct span value, struct packed_block *block);
void packed_block_frame(const struct packed_block *block, uint32_t index, struct frame *frame);
/* Finds the frame that holds a position. Returns false if there is none. */
bool packed_block_find(const struct packed_block *block, uint64_t position, struct frame *frame);

/*
 * Returns the bytes that a read of `position` needs from a plain or packed block, without touching them: the record or
 * its frame. The result is empty if there are none, or the block is corrupt.
 */
struct span block_locate(struct span value, uint64_t position);

/* All zeros when empty. */
struct packed_builder {
	struct packed_block block; /* what was added so far; valid until the next change */
	uint64_t hash;             /* after the last frame */
	struct buffer rows, frames;
};

void packed_builder_clear(struct packed_builder *builder);
void packed_builder_close(struct packed_builder *builder);
size_t packed_builder_bytes(const struct packed_builder *builder);
/* Returns true if the builder is empty, or if the frame continues it and fits. */
bool packed_builder_takes(const struct packed_builder *builder, const struct frame *frame);
/* Copies a frame that continues the builder. The frame keeps its checksum, so any corruption stays detectable. */
void packed_builder_add(struct packed_builder *builder, const struct frame *frame);
/* Replaces the builder's contents with the frames of a plain block. Errors are those of frame_encode. */
int packed_builder_compress(struct packed_builder *builder, const struct block *block);
/* Appends the packed block to `into`. */
void packed_builder_finish(const struct packed_builder *builder, struct buffer *into);

#endif
