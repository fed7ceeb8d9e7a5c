#include "storage/format/packed_block.h"

#include "base/checksum.h"

#include <errno.h>

#define MAGIC           UINT32_C(0x33424e41) /* "ANB3" */
#define CHECKSUM_OFFSET 24
#define ROW_HASH        8
#define ROW_CHECKSUM    16
#define ROW_END         24

static uint32_t checksum_of(const uint8_t *header, size_t rows_bytes)
{
	return (uint32_t)checksum64_seeded(header + PACKED_HEADER_BYTES, rows_bytes,
					   checksum64(header, CHECKSUM_OFFSET));
}

static const uint8_t *row_of(const struct packed_block *block, uint32_t index)
{
	ASSERT(index < block->count);
	return block->rows + (size_t)index * PACKED_ROW_BYTES;
}

/* ---- reading ---- */

bool packed_block_is(struct span value)
{
	return value.size >= PACKED_HEADER_BYTES && bytes_le32(value.data) == MAGIC;
}

int packed_block_open(struct span value, struct packed_block *block)
{
	if (!packed_block_is(value))
		return -EBADMSG;
	const uint8_t *header = value.data, *rows = header + PACKED_HEADER_BYTES;
	uint64_t count = bytes_le32(header + 4), rows_bytes = count * PACKED_ROW_BYTES;
	uint64_t first = bytes_le64(header + 8), next = first, end = 0;

	if (count == 0 || first == 0 || rows_bytes > value.size - PACKED_HEADER_BYTES ||
	    bytes_le32(header + CHECKSUM_OFFSET) != checksum_of(header, rows_bytes))
		return -EBADMSG;
	for (const uint8_t *row = rows; row < rows + rows_bytes; row += PACKED_ROW_BYTES) {
		if (bytes_le64(row) < next || bytes_le64(row) > LIMIT_POSITION ||
		    bytes_le32(row + ROW_END) <= end)
			return -EBADMSG;
		next = bytes_le64(row) + 1;
		end = bytes_le32(row + ROW_END);
	}
	if (value.size != PACKED_HEADER_BYTES + rows_bytes + end)
		return -EBADMSG;
	*block = (struct packed_block){.first_position = first,
				       .next_position = next,
				       .hash_before = bytes_le64(header + 16),
				       .count = (uint32_t)count,
				       .rows = rows,
				       .frames = span_of(rows + rows_bytes, end)};
	return 0;
}

void packed_block_frame(const struct packed_block *block, uint32_t index, struct frame *frame)
{
	const uint8_t *row = row_of(block, index);
	const uint8_t *before = index > 0 ? row_of(block, index - 1) : NULL;
	uint32_t begin = before != NULL ? bytes_le32(before + ROW_END) : 0;

	*frame = (struct frame){
		.first = before != NULL ? bytes_le64(before) + 1 : block->first_position,
		.last = bytes_le64(row),
		.hash_before = before != NULL ? bytes_le64(before + ROW_HASH) : block->hash_before,
		.hash_after = bytes_le64(row + ROW_HASH),
		.checksum = bytes_le64(row + ROW_CHECKSUM),
		.bytes = span_of(block->frames.data + begin, bytes_le32(row + ROW_END) - begin)};
}

bool packed_block_find(const struct packed_block *block, uint64_t position, struct frame *frame)
{
	uint32_t index = 0;

	if (block->count == 0 || position < block->first_position ||
	    position >= block->next_position)
		return false;
	while (bytes_le64(row_of(block, index)) < position)
		index++;
	packed_block_frame(block, index, frame);
	return true;
}

struct span block_locate(struct span value, uint64_t position)
{
	struct packed_block packed;
	struct block_entry entry;
	struct frame frame;
	struct block block;

	if (packed_block_open(value, &packed) == 0 && packed_block_find(&packed, position, &frame))
		return frame.bytes;
	if (block_open(value, &block) == 0 && block_holds(&block, position) &&
	    block_find(&block, position, &entry) == 0)
		return block_sealed(&block, entry.index);
	return span_of(NULL, 0);
}

/* ---- building ---- */

void packed_builder_clear(struct packed_builder *builder)
{
	builder->block.count = 0;
	buffer_clear(&builder->rows);
	buffer_clear(&builder->frames);
}

void packed_builder_close(struct packed_builder *builder)
{
	buffer_close(&builder->rows);
	buffer_close(&builder->frames);
}

size_t packed_builder_bytes(const struct packed_builder *builder)
{
	return PACKED_HEADER_BYTES + builder->rows.size + builder->frames.size;
}

static bool continues(const struct packed_builder *builder, const struct frame *frame)
{
	return frame->first == builder->block.next_position && frame->hash_before == builder->hash;
}

bool packed_builder_takes(const struct packed_builder *builder, const struct frame *frame)
{
	size_t bytes = packed_builder_bytes(builder) + PACKED_ROW_BYTES + frame->bytes.size;

	return builder->block.count == 0 || (continues(builder, frame) && bytes <= BLOCK_BYTES_MAX);
}

void packed_builder_add(struct packed_builder *builder, const struct frame *frame)
{
	struct packed_block *block = &builder->block;
	uint8_t *row = buffer_reserve(&builder->rows, PACKED_ROW_BYTES);

	ASSERT(block->count == 0 || continues(builder, frame));
	if (block->count++ == 0) {
		block->first_position = frame->first;
		block->hash_before = frame->hash_before;
	}
	buffer_append_span(&builder->frames, frame->bytes);
	bytes_set_le64(row, frame->last);
	bytes_set_le64(row + ROW_HASH, frame->hash_after);
	bytes_set_le64(row + ROW_CHECKSUM, frame->checksum);
	bytes_set_le32(row + ROW_END, (uint32_t)builder->frames.size);
	builder->rows.size += PACKED_ROW_BYTES;
	builder->hash = frame->hash_after;
	block->next_position = frame->last + 1;
	block->rows = builder->rows.data;
	block->frames = buffer_span(&builder->frames);
}

int packed_builder_compress(struct packed_builder *builder, const struct block *block)
{
	struct buffer bytes = {0};
	struct frame frame = {.last = block->first_position - 1};
	int rc = 0;

	packed_builder_clear(builder);
	while (rc == 0 && block_holds(block, frame.last + 1)) {
		rc = frame_encode(block, frame.last + 1, &bytes, &frame);
		if (rc == 0 && builder->block.count > 0 && !continues(builder, &frame))
			rc = -EBADMSG;
		if (rc == 0)
			packed_builder_add(builder, &frame);
	}
	buffer_close(&bytes);
	return rc;
}

void packed_builder_finish(const struct packed_builder *builder, struct buffer *into)
{
	uint8_t *header = buffer_reserve(into, packed_builder_bytes(builder));

	ASSERT(builder->block.count >= 1);
	bytes_set_le32(header, MAGIC);
	bytes_set_le32(header + 4, builder->block.count);
	bytes_set_le64(header + 8, builder->block.first_position);
	bytes_set_le64(header + 16, builder->block.hash_before);
	into->size += PACKED_HEADER_BYTES;
	buffer_append_span(into, buffer_span(&builder->rows));
	bytes_set_le32(header + CHECKSUM_OFFSET, checksum_of(header, builder->rows.size));
	buffer_append_span(into, buffer_span(&builder->frames));
}
