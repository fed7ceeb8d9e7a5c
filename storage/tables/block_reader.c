/* Reading blocks of the tables. */
#include "storage/tables/block_reader.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/memory.h"
#include "storage/tables/read_ahead.h"

#include <errno.h>

int block_reader_open(struct block_reader *reader, struct kv_txn *txn, struct error *error)
{
	reader->txn = txn;
	reader->block.count = reader->packed.count = 0;
	reader->frame = NULL;
	reader->decoded = 0;
	reader->plain_only = false;
	return kv_cursor_open(txn, KV_BLOCK, &reader->cursor, error);
}

static void free_frame(struct block_reader *reader)
{
	if (reader->frame == NULL)
		return;
	block_builder_close(reader->frame);
	memory_free(reader->frame);
	reader->frame = NULL;
}

void block_reader_close(struct block_reader *reader)
{
	free_frame(reader);
	kv_cursor_close(reader->cursor);
}

static void announce_block(struct block_reader *reader)
{
	if (reader->unannounced.size > 0)
		kv_cursor_will_read(reader->cursor, reader->unannounced);
	reader->unannounced.size = 0;
}

/* A few records cost only their own pages. A reader that wants more of a block gets all of it in one disk read. */
static void count_page(struct block_reader *reader, struct span record)
{
	uintptr_t page = read_ahead_page(record.data);

	if (page != reader->last_page && ++reader->pages == READ_AHEAD_PAGES_MIN)
		announce_block(reader);
	reader->last_page = page;
}

static int damaged_at(struct block_reader *reader, uint64_t position, struct error *error)
{
	reader->block.count = reader->packed.count = 0;
	return tables_damage(reader->txn->kv, error, "the block around position %llu",
			     (unsigned long long)position);
}

static bool open_value(struct block_reader *reader, const struct kv_pair *pair)
{
	if (pair->key.size != 8)
		return false;
	if (packed_block_is(pair->value))
		return packed_block_open(pair->value, &reader->packed) == 0 &&
		       reader->packed.first_position == bytes_be64(pair->key.data);
	return block_open(pair->value, &reader->block) == 0 &&
	       reader->block.first_position == bytes_be64(pair->key.data);
}

static int seek_block(struct block_reader *reader, uint64_t position, struct error *error)
{
	struct block *block = &reader->block;
	bool is_next = reader->packed.count > 0
			       ? position == reader->packed.next_position
			       : block->count > 0 &&
					 position == block->first_position + block->position_count;
	struct tables_key key;
	struct kv_pair pair;

	block->count = reader->packed.count = 0;
	tables_number_key(position, &key);
	int rc = kv_cursor_seek(reader->cursor, is_next ? KV_NEXT : KV_AT_MOST,
				tables_key_span(&key), &pair, error);
	if (rc != 0)
		return rc;
	if (!open_value(reader, &pair))
		return damaged_at(reader, position, error);
	reader->unannounced = is_next ? span_of(NULL, 0) : pair.value;
	reader->last_page = 0;
	reader->pages = 0;
	/* With few records, each is a large part of the block. */
	if (reader->packed.count == 0 && block->count < READ_AHEAD_PAGES_MIN)
		announce_block(reader);
	return 0;
}

/* Each frame gets new memory, so that the address sanitizer finds any record that is used for too long. */
static int load_frame(struct block_reader *reader, const struct frame *frame, struct error *error)
{
	if (reader->plain_only)
		return -EAGAIN;
	if (frame->bytes.size >= READ_AHEAD_PAGES_MIN * READ_AHEAD_PAGE_BYTES)
		announce_block(reader);
	count_page(reader, frame->bytes);
	free_frame(reader);
	reader->frame = memory_zeroed(1, sizeof *reader->frame);
	reader->decoded++;
	if (frame_decode(frame, reader->frame) != 0)
		return damaged_at(reader, frame->first, error);
	block_builder_view(reader->frame, &reader->block);
	return 0;
}

static int change_block(struct block_reader *reader, uint64_t position, struct error *error)
{
	struct frame frame;

	if (packed_block_find(&reader->packed, position, &frame))
		return load_frame(reader, &frame, error);
	int rc = seek_block(reader, position, error);

	if (rc != 0 || block_holds(&reader->block, position))
		return rc;
	return packed_block_find(&reader->packed, position, &frame)
		       ? load_frame(reader, &frame, error)
		       : -ENOENT;
}

static inline int find_block(struct block_reader *reader, uint64_t position, struct error *error)
{
	ASSERT(position >= 1);
	return block_holds(&reader->block, position) ? 0 : change_block(reader, position, error);
}

int block_reader_load(struct block_reader *reader, uint64_t position, struct error *error)
{
	int rc = find_block(reader, position, error);

	if (rc == 0)
		announce_block(reader);
	return rc;
}

int block_reader_get(struct block_reader *reader, uint64_t position, struct span *record,
		     uint64_t *hash, struct error *error)
{
	const struct block *block = &reader->block;
	int rc = find_block(reader, position, error);

	if (rc != 0)
		return rc;
	struct block_entry entry = {.index = (uint32_t)(position - block->first_position)};

	if (block->hole_count > 0)
		rc = block_find(block, position, &entry);
	if (rc == 0 && entry.is_hole) {
		block_get_hole(block, &entry, &reader->hole);
		return -ENODATA;
	}
	if (rc == 0) {
		reader->sealed = block_sealed(block, entry.index);
		rc = block_record(block, entry.index, record, hash);
	}
	if (rc != 0)
		return tables_damage(reader->txn->kv, error, "the record at position %llu",
				     (unsigned long long)position);
	if (reader->unannounced.size > 0 && reader->packed.count == 0)
		count_page(reader, *record);
	return 0;
}

int block_read_one(struct kv_txn *txn, uint64_t position, struct buffer *into, uint64_t *hash,
		   struct hole *hole, struct error *error)
{
	struct block_reader blocks;
	struct span record;
	uint64_t after;
	int rc = block_reader_open(&blocks, txn, error);

	if (rc != 0)
		return rc;
	rc = block_reader_get(&blocks, position, &record, &after, error);
	if (rc == 0 && into != NULL)
		buffer_append_span(into, record);
	if (rc == 0)
		*hash = after;
	if (rc == -ENODATA)
		*hole = blocks.hole;
	block_reader_close(&blocks);
	return rc;
}

int block_read_written(struct kv_txn *txn, uint64_t position, int64_t *written, struct error *error)
{
	struct block_reader blocks;
	struct span record;
	uint64_t hash;
	int rc = block_reader_open(&blocks, txn, error);

	if (rc != 0)
		return rc;
	rc = block_reader_get(&blocks, position, &record, &hash, error);
	if (rc == 0)
		*written = record_written(blocks.sealed);
	block_reader_close(&blocks);
	return rc;
}
