/* Packed positions. */
#include "storage/format/posting.h"

#include "base/assert.h"

#include <errno.h>

size_t varint_write(uint8_t *at, uint64_t value)
{
	size_t size = 0;

	while (value >= 0x80) {
		at[size++] = (uint8_t)(value | 0x80);
		value >>= 7;
	}
	at[size++] = (uint8_t)value;
	ASSERT(size <= VARINT_BYTES_MAX);
	return size;
}

bool varint_read(struct span *bytes, uint64_t *value)
{
	uint64_t result = 0;

	for (size_t i = 0; i < bytes->size && i < VARINT_BYTES_MAX; i++) {
		uint8_t byte = bytes->data[i];

		if (i == VARINT_BYTES_MAX - 1 && byte > 1)
			return false;
		result |= (uint64_t)(byte & 0x7f) << (7 * i);
		if (byte >= 0x80)
			continue;
		if (byte == 0 && i > 0)
			return false;
		bytes->data += i + 1;
		bytes->size -= i + 1;
		*value = result;
		return true;
	}
	return false;
}

size_t posting_pack(const uint64_t *positions, size_t count, size_t bytes_max, struct buffer *into)
{
	uint8_t *room = buffer_reserve(into, bytes_max + VARINT_BYTES_MAX);
	uint64_t before = 0;
	size_t used = 0, packed = 0;

	for (; packed < count; packed++) {
		ASSERT(positions[packed] > before);
		size_t size = varint_write(room + used, positions[packed] - before);

		if (used + size > bytes_max)
			break;
		used += size;
		before = positions[packed];
	}
	into->size += used;
	return packed;
}

/* As varint_read. Nearly all differences take one byte or two. */
static inline bool read_difference(struct span *chunk, uint64_t *difference)
{
	const uint8_t *at = chunk->data;
	size_t size = 1;

	if (at[0] < 0x80) {
		*difference = at[0];
	} else if (chunk->size > 1 && at[1] < 0x80 && at[1] > 0) {
		*difference = (at[0] & 0x7fu) | (uint64_t)at[1] << 7;
		size = 2;
	} else {
		struct span rest = *chunk; /* so that `chunk` can stay in registers */

		if (!varint_read(&rest, difference))
			return false;
		size = chunk->size - rest.size;
	}
	*chunk = span_of(at + size, chunk->size - size);
	return true;
}

int posting_unpack(struct span chunk, uint64_t *positions, uint32_t *count)
{
	uint64_t position = 0;
	uint32_t unpacked = 0;

	if (chunk.size > POSTING_CLOSED_BYTES)
		return -EBADMSG;
	while (chunk.size > 0) {
		uint64_t difference;

		if (!read_difference(&chunk, &difference) || difference == 0 ||
		    difference > UINT64_MAX - position)
			return -EBADMSG;
		position += difference;
		positions[unpacked++] = position;
	}
	ASSERT(unpacked <= POSTING_COUNT_MAX);
	*count = unpacked;
	return 0;
}
