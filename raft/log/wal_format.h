/*
 * A write of the raft log: what was appended meanwhile, in one piece, so that it is on disk as a whole or not at all.
 * A segment is a file of them, one after the other, each at a multiple of WAL_BLOCK_BYTES; behind the last one may be
 * anything, since segments are used again. Pure functions; nothing here opens a file. Little-endian.
 *
 *   offset bytes
 *        0     8  "ANWAL001"
 *        8     8  number of the segment that it belongs to
 *       16     8  raft index of its first entry; the others follow
 *       24     8  checksum of the write before it, in whichever segment; 0: it is the first one of the log
 *       32     4  entries
 *       36     4  bytes, these 48 included, without what fills the last block
 *       40     8  checksum: XXH3-64 of the entries, seeded with the XXH3-64 of bytes 0…39, seeded with the key
 *       48     …  for each entry: u64 term; u32 bytes of its data; u32 type (1 command, 2 barrier, 3 change of
 *                 members); its data
 *
 * The key is a random number of this node that no client learns. So bytes that a client wrote into an event are never
 * taken for a write of the log. The chain of checksums shows that no write is missing between two others.
 */
#ifndef RAFT_WAL_FORMAT_H
#define RAFT_WAL_FORMAT_H

#include "base/span.h"

#include <raft.h>

#define WAL_BLOCK_BYTES 4096u /* a multiple of what any disk writes at once */
#define WAL_HEAD_BYTES  48u
#define WAL_ENTRY_BYTES 16u /* before the data of each */
/*
 * The highest number of a segment; a higher one is damage. File names have room for one digit more, because
 * the next segment is made in advance.
 */
#define WAL_SEGMENT_MAX UINT64_C(999999999999999)

/* ---- writing ---- */

/* A write that is being gathered. Its memory is aligned for O_DIRECT. */
struct wal_batch {
	uint8_t *bytes;
	size_t size, capacity;
	uint32_t count; /* entries */
	uint64_t first_index;
};

void wal_batch_close(struct wal_batch *batch); /* frees one that is all zeros, too */
void wal_batch_clear(struct wal_batch *batch, uint64_t first_index);
void wal_batch_add(struct wal_batch *batch, const struct raft_entry *entry);
/* Fill in the head, and zeros up to the next block. The next write names `checksum`. */
struct span wal_batch_seal(struct wal_batch *batch, uint64_t segment, uint64_t previous,
			   uint64_t key, uint64_t *checksum);

/* ---- reading ---- */

struct wal_write {
	uint64_t segment, first_index, previous, checksum;
	uint32_t count;
	size_t bytes;
	struct span entries; /* wal_next_entry takes them apart */
};

/*
 * The bytes of the write that seems to begin here; 0: none does. Only then it is worth to read them all.
 * `head` has at least WAL_HEAD_BYTES.
 */
size_t wal_claimed_bytes(const uint8_t *head, uint64_t segment);
/* Whether a whole write of that segment begins with these bytes. */
bool wal_parse(struct span bytes, uint64_t segment, uint64_t key, struct wal_write *write);
/*
 * Returns whether a head that fails wal_parse is still recognizable as the write that follows the one with checksum `previous`
 * and begins at `index`. Two of its four identifying fields must match; an earlier use of the file leaves only the magic.
 */
bool wal_is_remnant(const uint8_t *head, uint64_t segment, uint64_t index, uint64_t previous);
/*
 * Returns how many entries such a write can have held, at least 1. The result is not too low even if one field is corrupt.
 * `bytes` begins with the head and may extend beyond the write.
 */
uint64_t wal_remnant_entries(struct span bytes);
/* The next entry of a write that was parsed; its data stays where it is. */
void wal_next_entry(struct span *entries, struct raft_entry *entry);

#endif
