/*
 * A frame: about FRAME_BYTES of consecutive records and holes, compressed together. Frames are stored in packed blocks
 * (packed_block.h). Numbers are varints (posting.h) unless a size is given.
 *
 *   text    one standard zstd frame with its content size. For each record: its seal (base/format/seal.h) without the
 *           last 8 bytes, then the record from its stream name on
 *   fixed   up to the end, the parts that do not compress. For each entry:
 *             record   u8 size of its seal; size of its text; the seal's last 8 bytes, if it has one; version;
 *                      `created` minus that of the frame's previous record or 0, modulo 2^64; 16 bytes of ID
 *             hole     u8 0xff; number of positions; little-endian u64 running hash after it
 *
 * Decoding recomputes the records' positions and running hashes. A frame uses no dictionary and no other frame, so
 * rewriting it removes every trace of an erased record.
 *
 * Any thread may call these functions. Each keeps its zstd contexts until it ends.
 */
#ifndef STORAGE_FRAME_H
#define STORAGE_FRAME_H

#include "storage/format/block.h"

/* A read of one record decodes this much. A larger record has its own frame. */
#define FRAME_BYTES (8 * KIB)

struct frame {
	uint64_t first, last; /* positions */
	uint64_t hash_before, hash_after;
	uint64_t
		checksum; /* XXH3-64 of the bytes. The running hash does not suffice: holes and erasures restart it */
	struct span bytes;
};

/*
 * Encodes one frame from the entries of `block` that begin at position `first`. The frame's bytes replace the contents of
 * `into`. Returns -EBADMSG if the block is corrupt, and -ENOTSUP if the frame would not decode to exactly the same entries.
 */
int frame_encode(const struct block *block, uint64_t first, struct buffer *into,
		 struct frame *frame);
/* Restarts `into` and fills it with the frame's entries. Returns 0, or -EBADMSG if the frame is corrupt. */
int frame_decode(const struct frame *frame, struct block_builder *into);

/*
 * Finds every zstd frame that begins in the first `starts` of `bytes`, and passes as much of its content to visit() as
 * can be decoded. It needs no packed block around the frame, so it also works on free and partly overwritten pages.
 */
void frame_salvage(struct span bytes, size_t starts, void (*visit)(void *arg, struct span text),
		   void *arg);

#endif
