#include "storage/flush/flush_blocks.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/memory.h"
#include "storage/format/packed_block.h"

#include <errno.h>

#define RECORDS_AHEAD 4u /* how many records are prefetched while one is copied */

/*
 * A finished block that no transaction has written yet. Most blocks are just a run of the generation's records, which
 * stay in the tail until they are copied into the database's page. The builder makes the others, in `values`.
 */
struct row {
	uint64_t position;
	size_t size;
	size_t offset;                     /* in `values`, if `records` is NULL */
	const struct tail_record *records; /* the first of `count` */
	uint32_t count;
	uint64_t hash_before;
};

/* One flush at work. */
struct writing {
	struct flush_blocks *blocks;
	struct kv *kv;
	const struct tail_generation *generation;
	struct error *error;
	struct block_builder builder;
	uint64_t written_bytes;
	size_t pending_bytes; /* of the blocks in `rows` */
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

static void fill_block(const void *arg, uint8_t *value)
{
	const struct row *row = arg;
	struct block_filler filler;

	block_filler_start(&filler, value, row->size, row->count, row->position, row->hash_before);
	for (uint32_t i = 0; i < row->count; i++) {
		if (i + RECORDS_AHEAD < row->count)
			memory_ask_for(row->records[i + RECORDS_AHEAD].bytes,
				       row->records[i + RECORDS_AHEAD].size);
		block_filler_add(&filler, tail_sealed(&row->records[i]), row->records[i].hash);
	}
	ASSERT(filler.records + filler.end == value + row->size);
}

static int put_row(const struct flush_blocks *blocks, const struct row *row, struct kv_txn *txn,
		   struct error *error)
{
	struct tables_key key;

	if (row->records == NULL)
		return put_one(txn, row->position,
			       span_of(blocks->values.data + row->offset, row->size), true, error);
	tables_number_key(row->position, &key);
	return kv_append_in_place(txn, KV_BLOCK, tables_key_span(&key), row->size, fill_block, row,
				  error);
}

static int put_finished(const struct flush_blocks *blocks, struct kv_txn *txn, struct error *error)
{
	const struct row *rows = (const struct row *)(const void *)blocks->rows.data;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < blocks->rows.size / sizeof rows[0]; i++)
		rc = put_row(blocks, &rows[i], txn, error);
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

	writing->written_bytes += writing->pending_bytes;
	writing->pending_bytes = 0;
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

/* Adds a block to the next transaction, and writes that transaction once it is large enough. */
static int add_row(struct writing *writing, const struct row *row)
{
	struct flush_blocks *blocks = writing->blocks;
	bool is_urgent = blocks->is_urgent(blocks->arg, writing->written_bytes);

	ASSERT(row->position > blocks->last_block);
	blocks->last_block = row->position;
	buffer_append(&blocks->rows, row, sizeof *row);
	writing->pending_bytes += row->size;
	if (writing->pending_bytes < (is_urgent ? blocks->ahead_bytes : blocks->ahead_bytes / 4))
		return 0;
	return write_ahead(writing);
}

static int finish_block(struct writing *writing)
{
	struct flush_blocks *blocks = writing->blocks;
	struct block_builder *builder = &writing->builder;
	const struct row row = {.position = builder->first_position,
				.size = block_builder_bytes(builder),
				.offset = blocks->values.size};
	bool is_resumed = row.position == blocks->last_stored;

	block_builder_finish(builder, is_resumed ? &blocks->resumed : &blocks->values);
	block_builder_start(builder, builder->next_position, builder->hash);
	return is_resumed ? 0 : add_row(writing, &row);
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

static void count_record(struct flush_blocks *blocks, const struct tail_record *record)
{
	blocks->added_bytes += BLOCK_TABLE_ROW_BYTES + tail_sealed(record).size;
	flush_ids_add(&blocks->ids, record->bytes);
}

/* Returns the block that an empty builder would make of the records from `first` up to, but not including, `end`. */
static struct row plan_block(const struct writing *writing, uint32_t first, uint32_t end)
{
	struct row row = {.position = writing->builder.next_position,
			  .size = BLOCK_HEADER_BYTES,
			  .records = &writing->generation->records[first],
			  .hash_before = writing->builder.hash};

	for (; row.count < end - first; row.count++) {
		size_t more = BLOCK_TABLE_ROW_BYTES + tail_sealed(&row.records[row.count]).size;

		if (row.count > 0 && row.size + more > BLOCK_BYTES_MAX)
			break;
		row.size += more;
		__builtin_prefetch(row.records[row.count].bytes);
		__builtin_prefetch(row.records[row.count].bytes + RECORD_STREAM_OFFSET);
	}
	return row;
}

static int add_planned(struct writing *writing, const struct row *row)
{
	for (uint32_t i = 0; i < row->count; i++)
		count_record(writing->blocks, &row->records[i]);
	block_builder_start(&writing->builder, row->position + row->count,
			    row->records[row->count - 1].hash);
	return add_row(writing, row);
}

/* Adds the records from `place` up to `end`. If a hole follows them, their last block stays in the builder, to share it. */
static int add_records(struct writing *writing, uint32_t place, uint32_t end, bool hole_follows)
{
	struct block_builder *builder = &writing->builder;
	int rc = 0;

	while (rc == 0 && place < end) {
		const struct tail_record *record = &writing->generation->records[place];

		if (!block_builder_fits(builder, tail_sealed(record).size)) {
			rc = finish_block(writing);
			continue;
		}
		if (builder->count == 0) {
			const struct row row = plan_block(writing, place, end);

			if (!hole_follows || place + row.count < end) {
				rc = add_planned(writing, &row);
				place += row.count;
				continue;
			}
		}
		block_builder_add(builder, tail_sealed(record), record->hash);
		count_record(writing->blocks, record);
		place++;
	}
	return rc;
}

static int add_all(struct writing *writing)
{
	const struct tail_generation *generation = writing->generation;
	const struct tail_hole *holes =
		(const struct tail_hole *)(const void *)generation->holes.data;
	uint32_t place = 0;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < generation->holes.size / sizeof holes[0]; i++) {
		rc = add_records(writing, place, holes[i].place, true);
		if (rc == 0)
			rc = add_hole(writing, &holes[i].hole);
		place = holes[i].place;
	}
	if (rc == 0)
		rc = add_records(writing, place, generation->count, false);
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
