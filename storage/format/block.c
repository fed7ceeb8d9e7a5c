/* Blocks of records: build and read. */
#include "storage/format/block.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/seal.h"

#include <errno.h>

#define MAGIC           "ANB2"
#define CHECKSUM_OFFSET 32

static_assert(CHECKSUM_OFFSET + 4 == BLOCK_HEADER_BYTES, "the checksum comes last");

/* ---- building ---- */

void block_builder_init(struct block_builder *builder)
{
	*builder = (struct block_builder){0};
	buffer_init(&builder->table);
	buffer_init(&builder->holes);
	buffer_init(&builder->records);
}

void block_builder_close(struct block_builder *builder)
{
	buffer_close(&builder->table);
	buffer_close(&builder->holes);
	buffer_close(&builder->records);
}

void block_builder_start(struct block_builder *builder, uint64_t first_position,
			 uint64_t hash_before)
{
	ASSERT(first_position >= 1);
	builder->first_position = builder->next_position = first_position;
	builder->hash_before = builder->hash = hash_before;
	builder->count = builder->hole_count = 0;
	builder->ends_with_hole = false;
	buffer_clear(&builder->table);
	buffer_clear(&builder->holes);
	buffer_clear(&builder->records);
}

size_t block_builder_bytes(const struct block_builder *builder)
{
	return BLOCK_HEADER_BYTES + builder->table.size + builder->holes.size +
	       builder->records.size;
}

/* Each entry is a record or a hole, and has a row; a hole has one more, and takes one position or more. */
static void block_builder_check(const struct block_builder *builder)
{
	ASSERT(builder->first_position >= 1);
	ASSERT(builder->table.size == (size_t)builder->count * BLOCK_TABLE_ROW_BYTES);
	ASSERT(builder->holes.size == (size_t)builder->hole_count * BLOCK_HOLE_ROW_BYTES);
	ASSERT(builder->hole_count <= builder->count);
	ASSERT(builder->next_position - builder->first_position >= builder->count);
	ASSERT(!builder->ends_with_hole || builder->hole_count > 0);
}

static bool spans(const struct block_builder *builder, uint64_t last)
{
	ASSERT(last >= builder->first_position);
	return last - builder->first_position < BLOCK_POSITIONS_MAX;
}

bool block_builder_fits(const struct block_builder *builder, size_t size)
{
	if (builder->count == 0)
		return true;
	return spans(builder, builder->next_position) &&
	       block_builder_bytes(builder) + BLOCK_TABLE_ROW_BYTES + size <= BLOCK_BYTES_MAX;
}

static void write_row(uint8_t *row, uint64_t hash_after, uint32_t end)
{
	bytes_set_le64(row, hash_after);
	bytes_set_le32(row + 8, end);
}

static void add_row(struct block_builder *builder, uint64_t hash_after)
{
	write_row(buffer_reserve(&builder->table, BLOCK_TABLE_ROW_BYTES), hash_after,
		  (uint32_t)builder->records.size);
	builder->table.size += BLOCK_TABLE_ROW_BYTES;
	builder->count++;
	builder->hash = hash_after;
}

void block_builder_add(struct block_builder *builder, struct span sealed, uint64_t hash_after)
{
	block_builder_check(builder);
	ASSERT(block_builder_fits(builder, sealed.size));
	buffer_append_span(&builder->records, sealed);
	add_row(builder, hash_after);
	builder->next_position++;
	builder->ends_with_hole = false;
}

bool block_builder_fits_hole(const struct block_builder *builder, uint64_t last)
{
	size_t more = builder->ends_with_hole ? 0 : BLOCK_TABLE_ROW_BYTES + BLOCK_HOLE_ROW_BYTES;

	return spans(builder, last) && block_builder_bytes(builder) + more <= BLOCK_BYTES_MAX;
}

void block_builder_add_hole(struct block_builder *builder, uint64_t last, uint64_t hash_after)
{
	uint32_t offset = (uint32_t)(last - builder->first_position);

	block_builder_check(builder);
	ASSERT(last >= builder->next_position && block_builder_fits_hole(builder, last));
	if (builder->ends_with_hole) {
		bytes_set_le64(builder->table.data + builder->table.size - BLOCK_TABLE_ROW_BYTES,
			       hash_after);
		bytes_set_le32(builder->holes.data + builder->holes.size - 4, offset);
		builder->hash = hash_after;
	} else {
		uint8_t *row = buffer_reserve(&builder->holes, BLOCK_HOLE_ROW_BYTES);

		bytes_set_le32(row, builder->count);
		bytes_set_le32(row + 4, offset);
		builder->holes.size += BLOCK_HOLE_ROW_BYTES;
		builder->hole_count++;
		add_row(builder, hash_after);
	}
	builder->next_position = last + 1;
	builder->ends_with_hole = true;
}

bool block_builder_fits_block(const struct block_builder *builder, const struct block *block)
{
	size_t bytes = block_bytes(block) - BLOCK_HEADER_BYTES;

	return spans(builder, block->first_position + block->position_count) &&
	       block_builder_bytes(builder) + bytes <= BLOCK_BYTES_MAX;
}

int block_builder_add_block(struct block_builder *builder, const struct block *block)
{
	uint64_t last = block->first_position + block->position_count - 1;
	struct block_entry entry;
	uint32_t index = 0;

	ASSERT(builder->next_position == block->first_position);
	for (uint64_t position = block->first_position; position <= last;
	     position = entry.last + 1) {
		struct span record;
		uint64_t hash;

		if (block_find(block, position, &entry) != 0 || entry.last > last ||
		    entry.index != index++)
			return -EBADMSG;
		if (entry.is_hole) {
			hash = block_hash_after(block, entry.index);
			block_builder_add_hole(builder, entry.last, hash);
			continue;
		}
		if (block_record(block, entry.index, &record, &hash) != 0)
			return -EBADMSG;
		block_builder_add(builder, block_sealed(block, entry.index), hash);
	}
	return 0;
}

/* `rows`: the rows of the entries and of the holes, which follow the header. */
static uint32_t checksum_of(const uint8_t *header, struct span rows, uint32_t hole_count)
{
	uint64_t checksum = checksum64(header, CHECKSUM_OFFSET);

	if (hole_count > 0)
		checksum = checksum64_seeded(rows.data, rows.size, checksum);
	return (uint32_t)checksum;
}

/* Writes all of a header but its checksum. */
static void write_header(uint8_t *header, const struct block *block)
{
	memcpy(header, MAGIC, 4);
	bytes_set_le32(header + 4, block->count);
	bytes_set_le64(header + 8, block->first_position);
	bytes_set_le64(header + 16, block->hash_before);
	bytes_set_le32(header + 24, (uint32_t)block->records.size);
	bytes_set_le32(header + 28, block->hole_count);
}

void block_filler_start(struct block_filler *filler, uint8_t *value, size_t size, uint32_t count,
			uint64_t first_position, uint64_t hash_before)
{
	size_t before_records = BLOCK_HEADER_BYTES + (size_t)count * BLOCK_TABLE_ROW_BYTES;

	ASSERT(count >= 1 && size >= before_records);
	*filler = (struct block_filler){.row = value + BLOCK_HEADER_BYTES,
					.records = value + before_records};
	const struct block block = {.first_position = first_position,
				    .hash_before = hash_before,
				    .count = count,
				    .records = span_of(filler->records, size - before_records)};

	write_header(value, &block);
	bytes_set_le32(value + CHECKSUM_OFFSET, checksum_of(value, span_of(NULL, 0), 0));
}

void block_filler_add(struct block_filler *filler, struct span sealed, uint64_t hash_after)
{
	memcpy(filler->records + filler->end, sealed.data, sealed.size);
	filler->end += (uint32_t)sealed.size;
	write_row(filler->row, hash_after, filler->end);
	filler->row += BLOCK_TABLE_ROW_BYTES;
}

void block_builder_finish(const struct block_builder *builder, struct buffer *into)
{
	block_builder_check(builder);
	ASSERT(builder->count >= 1);
	uint8_t *header = buffer_reserve(into, block_builder_bytes(builder));
	struct block block;

	block_builder_view(builder, &block);
	write_header(header, &block);
	into->size += BLOCK_HEADER_BYTES;
	buffer_append_span(into, buffer_span(&builder->table));
	buffer_append_span(into, buffer_span(&builder->holes));
	struct span rows =
		span_of(header + BLOCK_HEADER_BYTES, builder->table.size + builder->holes.size);
	bytes_set_le32(header + CHECKSUM_OFFSET, checksum_of(header, rows, builder->hole_count));
	buffer_append_span(into, buffer_span(&builder->records));
}

void block_builder_view(const struct block_builder *builder, struct block *block)
{
	*block = (struct block){.first_position = builder->first_position,
				.position_count = builder->next_position - builder->first_position,
				.hash_before = builder->hash_before,
				.count = builder->count,
				.hole_count = builder->hole_count,
				.table = builder->table.data,
				.holes = builder->holes.data,
				.records = buffer_span(&builder->records)};
}

/* ---- reading ---- */

size_t block_bytes(const struct block *block)
{
	return BLOCK_HEADER_BYTES + (size_t)block->count * BLOCK_TABLE_ROW_BYTES +
	       (size_t)block->hole_count * BLOCK_HOLE_ROW_BYTES + block->records.size;
}

static const uint8_t *hole_row(const struct block *block, uint32_t number)
{
	ASSERT(number < block->hole_count);
	return block->holes + (size_t)number * BLOCK_HOLE_ROW_BYTES;
}

static int count_positions(struct block *block)
{
	block->position_count = block->count;
	if (block->hole_count == 0)
		return 0;
	const uint8_t *last = hole_row(block, block->hole_count - 1);
	uint32_t index = bytes_le32(last);

	if (index >= block->count)
		return -EBADMSG;
	block->position_count = (uint64_t)bytes_le32(last + 4) + (block->count - index);
	return 0;
}

int block_open(struct span value, struct block *block)
{
	const uint8_t *header = value.data;

	if (value.size < BLOCK_HEADER_BYTES || memcmp(header, MAGIC, 4) != 0)
		return -EBADMSG;
	uint64_t count = bytes_le32(header + 4), size = bytes_le32(header + 24);
	uint64_t holes = bytes_le32(header + 28), table_bytes = count * BLOCK_TABLE_ROW_BYTES;
	uint64_t rows_bytes = table_bytes + holes * BLOCK_HOLE_ROW_BYTES;

	if (count == 0 || holes > count || value.size != BLOCK_HEADER_BYTES + rows_bytes + size)
		return -EBADMSG;
	struct span rows = span_of(header + BLOCK_HEADER_BYTES, rows_bytes);
	if (bytes_le32(header + CHECKSUM_OFFSET) != checksum_of(header, rows, (uint32_t)holes))
		return -EBADMSG;
	block->first_position = bytes_le64(header + 8);
	block->hash_before = bytes_le64(header + 16);
	block->count = (uint32_t)count;
	block->hole_count = (uint32_t)holes;
	block->table = rows.data;
	block->holes = rows.data + table_bytes;
	block->records = span_of(rows.data + rows_bytes, size);
	if (count_positions(block) != 0 || block->first_position == 0 ||
	    block->position_count > UINT64_MAX - block->first_position)
		return -EBADMSG;
	return 0;
}

/* Count the holes that begin at this offset from the first position, or before it. */
static uint32_t holes_before(const struct block *block, uint64_t offset)
{
	uint32_t low = 0, high = block->hole_count;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		const uint8_t *row = hole_row(block, middle);
		uint64_t begin = bytes_le32(row);

		if (middle > 0)
			begin += (uint64_t)bytes_le32(row - 4) -
				 bytes_le32(row - BLOCK_HOLE_ROW_BYTES);
		if (begin <= offset)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

int block_find(const struct block *block, uint64_t position, struct block_entry *entry)
{
	ASSERT(block_holds(block, position));
	uint64_t offset = position - block->first_position, index = offset;
	uint32_t before = block->hole_count > 0 ? holes_before(block, offset) : 0;

	*entry = (struct block_entry){.first = position, .last = position};
	if (before > 0) {
		const uint8_t *row = hole_row(block, before - 1);
		uint64_t hole = bytes_le32(row), end = bytes_le32(row + 4), begin = hole;

		if (before > 1)
			begin += (uint64_t)bytes_le32(row - 4) -
				 bytes_le32(row - BLOCK_HOLE_ROW_BYTES);
		entry->is_hole = offset <= end;
		if (entry->is_hole) {
			entry->first = block->first_position + begin;
			entry->last = block->first_position + end;
		}
		index = entry->is_hole ? hole : hole + (offset - end);
	}
	entry->index = (uint32_t)index;
	return index < block->count && entry->first <= entry->last ? 0 : -EBADMSG;
}

uint64_t block_hash_after(const struct block *block, uint32_t index)
{
	ASSERT(index < block->count);
	return bytes_le64(block->table + (size_t)index * BLOCK_TABLE_ROW_BYTES);
}

int block_record(const struct block *block, uint32_t index, struct span *record, uint64_t *hash)
{
	struct span sealed = block_sealed(block, index);

	if (sealed.size == 0)
		return -EBADMSG;
	const uint8_t *row = block->table + (size_t)index * BLOCK_TABLE_ROW_BYTES;
	uint64_t before = index == 0 ? block->hash_before : bytes_le64(row - BLOCK_TABLE_ROW_BYTES);
	uint32_t seal = seal_size(sealed);

	*record = span_of(sealed.data + seal, sealed.size - seal);
	return seal_hash(*record, seal, before, hash) && *hash == bytes_le64(row) ? 0 : -EBADMSG;
}

void block_get_hole(const struct block *block, const struct block_entry *entry, struct hole *hole)
{
	ASSERT(entry->is_hole);
	*hole = (struct hole){.first = entry->first,
			      .last = entry->last,
			      .hash_before = entry->index == 0
						     ? block->hash_before
						     : block_hash_after(block, entry->index - 1),
			      .hash_after = block_hash_after(block, entry->index)};
}
