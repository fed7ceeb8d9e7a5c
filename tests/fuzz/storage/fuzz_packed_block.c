/*
 * Packed blocks and their frames. The first byte says what the rest is:
 *
 *   0  a packed block; its checksums are corrected first
 *   1  a u16 size, a frame's text of that size before compression, and its fixed part
 *   2  any bytes, from which frames are salvaged
 *
 * Whatever decodes must be a valid plain block, and must survive another round trip.
 */
#include "base/checksum.h"
#include "base/memory.h"
#include "storage/format/packed_block.h"

#include <errno.h>
#include <zstd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(const struct block_builder *decoded)
{
	struct packed_builder packed = {0};
	struct packed_block opened;
	struct buffer value = {0};
	struct block block;

	block_builder_finish(decoded, &value);
	ASSERT(block_open(buffer_span(&value), &block) == 0);
	ASSERT(packed_builder_compress(&packed, &block) == 0);
	buffer_clear(&value);
	packed_builder_finish(&packed, &value);
	ASSERT(packed_block_open(buffer_span(&value), &opened) == 0);
	ASSERT(opened.next_position == decoded->next_position && packed.hash == decoded->hash);
	packed_builder_close(&packed);
	buffer_close(&value);
}

static void check_frame(struct frame frame)
{
	struct block_builder decoded = {0};

	frame.checksum = checksum64(frame.bytes.data, frame.bytes.size);
	int rc = frame_decode(&frame, &decoded);

	/* The fuzzer cannot guess the running hash, so the second attempt expects what the first one reached. */
	if (rc != 0 && decoded.count > 0) {
		frame.last = decoded.next_position - 1;
		frame.hash_after = decoded.hash;
		rc = frame_decode(&frame, &decoded);
	}
	ASSERT(rc == 0 || rc == -EBADMSG);
	if (rc == 0)
		check_round_trip(&decoded);
	block_builder_close(&decoded);
}

static void check_block(struct span input)
{
	uint8_t *value = memory_copy(input.data, input.size);
	struct packed_block block = {0};
	struct frame frame;

	if (input.size >= PACKED_HEADER_BYTES) {
		uint64_t rows = (uint64_t)bytes_le32(value + 4) * PACKED_ROW_BYTES;

		if (rows <= input.size - PACKED_HEADER_BYTES)
			bytes_set_le32(value + 24,
				       (uint32_t)checksum64_seeded(value + PACKED_HEADER_BYTES,
								   rows, checksum64(value, 24)));
	}
	int rc = packed_block_open(span_of(value, input.size), &block);

	for (uint32_t i = 0; rc == 0 && i < block.count; i++) {
		packed_block_frame(&block, i, &frame);
		ASSERT(block_locate(span_of(value, input.size), frame.last).data ==
		       frame.bytes.data);
		check_frame(frame);
	}
	memory_free(value);
}

static void check_parts(struct span input)
{
	if (input.size < 2)
		return;
	size_t text = bytes_le16(input.data), room = ZSTD_compressBound(text);
	struct buffer bytes = {0};

	if (text > input.size - 2)
		return;
	buffer_reserve(&bytes, room);
	bytes.size = ZSTD_compress(bytes.data, room, input.data + 2, text, 1);
	ASSERT(!ZSTD_isError(bytes.size));
	buffer_append(&bytes, input.data + 2 + text, input.size - 2 - text);
	uint8_t *exact = memory_copy(bytes.data, bytes.size);

	check_frame((struct frame){
		.first = 5, .last = LIMIT_POSITION, .bytes = span_of(exact, bytes.size)});
	memory_free(exact);
	buffer_close(&bytes);
}

static void read_text(void *arg, struct span text)
{
	*(uint64_t *)arg ^= checksum64(text.data, text.size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint64_t sum = 0;

	if (size < 2)
		return 0;
	struct span input = span_of(data + 1, size - 1);

	if (data[0] % 3 == 0)
		check_block(input);
	else if (data[0] % 3 == 1)
		check_parts(input);
	else
		frame_salvage(input, input.size, read_text, &sum);
	return 0;
}
