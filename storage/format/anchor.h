/*
 * An anchor is a position together with the running hash at that position. Two logs that agree on an anchor have the same
 * records up to it, whatever their cluster ids are. Encoding: u64 position, u64 hash, little-endian.
 */
#ifndef STORAGE_ANCHOR_H
#define STORAGE_ANCHOR_H

#include "base/buffer.h"

#define ANCHOR_BYTES 16u

static inline void anchor_encode(uint64_t position, uint64_t hash, struct buffer *into)
{
	buffer_append_le64(into, position);
	buffer_append_le64(into, hash);
}

#endif
