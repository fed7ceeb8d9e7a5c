#include "storage/flush/flush_blocks.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "storage/format/packed_block.h"

#include <errno.h>

struct row {
	uint64_t position;
	size_t offset, size; /* in values */
};

/* One flush at work. */
struct writing {
	struct flush_blocks *blocks;
	struct kv *kv;
	const struct tail_generation *generation;
	struct error *error;
	struct block_builder builder;
	uint64_t written_bytes;
};

void flush_blocks_init(struct flush_blocks *blocks, size_t ahead_bytes, uint32_t waiting_max,
		       flush_urgency *is_urgent, void *arg)
{
	*blocks = (struct flush_blocks){
		.ahead_bytes = ahead_bytes, .is_urgent = is_urgent, .arg = arg};
	flush_ids_init(&blocks->ids, waiting_max);
}

void flush_blocks_close(struct flush_blocks *blocks)
{
	flush_ids_close(&blocks->ids);
	buffer_close(&blocks->values);
	buffer_close(&blocks->rows);
	buffer_close(&blocks->resumed);
}

/* ---- what a flush left that did not end ---- */

/*
 * Note a block that lies behind the last one of the state. A block whose key was damaged only seems
 * to lie there, and is left alone.
 */
static int look_behind(struct kv *kv, uint64_t last_block, const struct kv_pair *pair,
		       struct buffer *found, struct error *error)
{
	uint64_t position = pair->key.size == 8 ? bytes_be64(pair->key.data) : 0;
	struct block block;

	if (position <= last_block || block_open(pair->value, &block) != 0 ||
	    block.first_position != position)
		return tables_damage(kv, error, "the block with key %llu",
				     (unsigned long long)position);
	buffer_append(found, &position, sizeof position);
	return 0;
}

static int find_behind(struct kv *kv, uint64_t last_block, struct buffer *found,
		       struct error *error)
{
	struct kv_scan scan;
	struct tables_key key;
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	tables_number_key(last_block + 1, &key);
	rc = kv_scan_open(&scan, txn, KV_BLOCK, tables_key_span(&key), error);
	while (rc == 0) {
		rc = look_behind(kv, last_block, &scan.pair, found, error);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	rc = kv_scan_close(&scan, rc);
	kv_abort(txn);
	return rc;
}

static int delete_all(struct kv_txn *txn, void *arg, struct error *error)
{
	const struct buffer *found = arg;
	const uint64_t *positions = (const uint64_t *)(const void *)found->data;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < found->size / sizeof positions[0]; i++) {
		struct tables_key key;

		tables_number_key(positions[i], &key);
		rc = kv_delete(txn, KV_BLOCK, tables_key_span(&key), error);
		if (rc == -ENOENT)
			rc = tables_damage(txn->kv, error, "the block with key %llu",
					   (unsigned long long)positions[i]);
	}
	return rc;
}

int flush_blocks_forget(struct kv *kv, uint64_t last_block, struct error *error)
{
	struct buffer found = {0};
	int rc = find_behind(kv, last_block, &found, error);

	if (rc == 0 && found.size > 0 && !kv->read_only)
		rc = kv_write(kv, delete_all, &found, error);
	buffer_close(&found);
	return rc;
}

/* ---- putting ---- */

static int put_one(struct kv_txn *txn, uint64_t position, struct span value, bool is_new,
		   struct error *error)
{
	struct tables_key key;

	tables_number_key(position, &key);
	return kv_put(txn, KV_BLOCK, tables_key_span(&key), value, is_new, error);
}

static int put_finished(const struct flush_blocks *blocks, struct kv_txn *txn, struct error *error)
{
	const struct row *rows = (const struct row *)(const void *)blocks->rows.data;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < blocks->rows.size / sizeof rows[0]; i++)
		rc = put_one(txn, rows[i].position,
			     span_of(blocks->values.data + rows[i].offset, rows[i].size), true,
			     error);
	return rc;
}

int flush_blocks_put(const struct flush_blocks *blocks, struct kv_txn *txn, struct error *error)
{
	int rc = 0;

	if (blocks->resumed.size > 0)
		rc = put_one(txn, blocks->last_stored, buffer_span(&blocks->resumed), false, error);
	return rc == 0 ? put_finished(blocks, txn, error) : rc;
}

/*
 * store_open takes a store with blocks and no state for damaged. So the first blocks of all bring a
 * state with them.
 */
static int put_ahead(struct kv_txn *txn, void *arg, struct error *error)
{
	const struct flush_blocks *blocks = arg;
	struct tables_state state = {0};
	int rc = blocks->last_stored > 0 ? 0 : tables_get_state(txn, &state, error);

	if (rc == -ENOENT)
		rc = tables_put_state(txn, &state, error);
	return rc == 0 ? put_finished(blocks, txn, error) : rc;
}

static int write_ahead(struct writing *writing)
{
	struct flush_blocks *blocks = writing->blocks;
	int rc = kv_write(writing->kv, put_ahead, blocks, writing->error);

	writing->written_bytes += blocks->values.size;
	buffer_clear(&blocks->rows);
	buffer_clear(&blocks->values);
	return rc;
}

/* ---- making ---- */

static int damaged_block(struct writing *writing, uint64_t position)
{
	return tables_damage(writing->kv, writing->error, "the block around position %llu",
			     (unsigned long long)position);
}

static int take_up(struct writing *writing, struct span value)
{
	const struct tail_generation *generation = writing->generation;
	size_t more = BLOCK_TABLE_ROW_BYTES + BLOCK_HOLE_ROW_BYTES;
	uint64_t last_stored = writing->blocks->last_stored;
	struct packed_block packed;
	struct frame last;
	struct block block;

	/* A packed block stays as it is; the packer joins the new block to it. */
	if (packed_block_open(value, &packed) == 0) {
		packed_block_frame(&packed, packed.count - 1, &last);
		return packed.next_position == generation->first_position &&
				       last.hash_after == generation->hash_before
			       ? 0
			       : damaged_block(writing, last_stored);
	}
	if (block_open(value, &block) != 0 ||
	    block.first_position + block.position_count != generation->first_position)
		return damaged_block(writing, last_stored);
	if (generation->count > 0)
		more += tail_sealed(&generation->records[0]).size;
	if (value.size + more > BLOCK_BYTES_MAX)
		return 0;
	block_builder_start(&writing->builder, block.first_position, block.hash_before);
	int rc = block_builder_add_block(&writing->builder, &block);
	if (rc != 0 || writing->builder.hash != generation->hash_before)
		return damaged_block(writing, writing->builder.next_position);
	return 0;
}

/* Fill up the last stored block first, if there is room in it. */
static int resume_block(struct writing *writing)
{
	const struct tail_generation *generation = writing->generation;
	uint64_t last_stored = writing->blocks->last_stored;
	struct tables_key key;
	struct span value;
	struct kv_txn *txn;

	block_builder_start(&writing->builder, generation->first_position, generation->hash_before);
	if (last_stored == 0)
		return 0;
	int rc = kv_begin(writing->kv, KV_READ, &txn, writing->error);
	if (rc != 0)
		return rc;
	tables_number_key(last_stored, &key);
	rc = kv_get(txn, KV_BLOCK, tables_key_span(&key), &value, writing->error);
	if (rc == 0)
		rc = take_up(writing, value);
	else if (rc == -ENOENT)
		rc = damaged_block(writing, last_stored);
	kv_abort(txn);
	return rc;
}

static int finish_block(struct writing *writing)
{
	struct flush_blocks *blocks = writing->blocks;
	struct block_builder *builder = &writing->builder;
	struct row row = {.position = builder->first_position, .offset = blocks->values.size};

	ASSERT(row.position >= blocks->last_block);
	blocks->last_block = row.position;
	if (row.position == blocks->last_stored) {
		block_builder_finish(builder, &blocks->resumed);
	} else {
		block_builder_finish(builder, &blocks->values);
		row.size = blocks->values.size - row.offset;
		buffer_append(&blocks->rows, &row, sizeof row);
	}
	block_builder_start(builder, builder->next_position, builder->hash);
	bool is_urgent = blocks->is_urgent(blocks->arg, writing->written_bytes);

	if (blocks->values.size < (is_urgent ? blocks->ahead_bytes : blocks->ahead_bytes / 4))
		return 0;
	return write_ahead(writing);
}

static int add_hole(struct writing *writing, const struct hole *hole)
{
	int rc = 0;

	if (!block_builder_fits_hole(&writing->builder, hole->last))
		rc = finish_block(writing);
	if (rc == 0)
		block_builder_add_hole(&writing->builder, hole->last, hole->hash_after);
	return rc;
}

static int add_record(struct writing *writing, const struct tail_record *record)
{
	struct span sealed = tail_sealed(record);
	int rc = 0;

	if (!block_builder_fits(&writing->builder, sealed.size))
		rc = finish_block(writing);
	if (rc == 0)
		block_builder_add(&writing->builder, sealed, record->hash);
	writing->blocks->added_bytes += BLOCK_TABLE_ROW_BYTES + sealed.size;
	flush_ids_add(&writing->blocks->ids,
		      record->bytes); /* now, while the record is in the processor's caches */
	return rc;
}

static int add_all(struct writing *writing)
{
	const struct tail_generation *generation = writing->generation;
	const struct tail_hole *holes =
		(const struct tail_hole *)(const void *)generation->holes.data;
	size_t hole_count = generation->holes.size / sizeof holes[0], at = 0;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < generation->count; i++) {
		for (; rc == 0 && at < hole_count && holes[at].place == i; at++)
			rc = add_hole(writing, &holes[at].hole);
		if (rc == 0)
			rc = add_record(writing, &generation->records[i]);
	}
	for (; rc == 0 && at < hole_count; at++)
		rc = add_hole(writing, &holes[at].hole);
	return rc == 0 && writing->builder.count > 0 ? finish_block(writing) : rc;
}

int flush_blocks_write(struct flush_blocks *blocks, struct kv *kv,
		       const struct tail_generation *generation, uint64_t last_block,
		       struct error *error)
{
	struct writing writing = {
		.blocks = blocks, .kv = kv, .generation = generation, .error = error};

	flush_ids_clear(&blocks->ids);
	buffer_clear(&blocks->values);
	buffer_clear(&blocks->rows);
	buffer_clear(&blocks->resumed);
	blocks->last_stored = blocks->last_block = last_block;
	blocks->added_bytes = 0;
	if (generation->next_position == generation->first_position)
		return 0;
	int rc = flush_blocks_forget(kv, last_block,
				     error); /* blocks that a failed flush has left */
	if (rc != 0)
		return rc;
	block_builder_init(&writing.builder);
	rc = resume_block(&writing);
	if (rc == 0)
		rc = add_all(&writing);
	ASSERT(rc != 0 || writing.builder.next_position == generation->next_position);
	block_builder_close(&writing.builder);
	return rc;
}
