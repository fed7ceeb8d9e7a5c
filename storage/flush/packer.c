#include "storage/flush/packer.h"

#include "base/log.h"
#include "storage/tables/block_writer.h"

#include <errno.h>

#define SEARCH_BLOCKS 16384 /* in one step; about a hundred leaf pages */
#define WINDOW_PART   64    /* the window may grow by 1/64 of its size before the next search */
#define RETRY_BYTES   (64 * MIB)
#define SAMPLE_PART   8 /* a trial compresses 1/8 of a block's records, which is about one frame */

static uint64_t first_unpacked(const struct tables_state *state)
{
	return state->packed > 0 ? state->packed : 1;
}

/* ---- finding the limit ---- */

static bool has_found_limit(const struct packer *packer, const struct tables_state *state)
{
	return packer->edge_bytes >= packer->window_bytes || packer->edge <= first_unpacked(state);
}

static int move_edge(struct packer *packer, struct kv_cursor *cursor, enum kv_seek how,
		     struct error *error)
{
	struct tables_key key;
	struct kv_pair pair;

	tables_number_key(packer->edge - 1, &key);
	int rc = kv_cursor_seek(cursor, how, tables_key_span(&key), &pair, error);

	if (rc == -ENOENT ||
	    (rc == 0 && (pair.key.size != 8 || bytes_be64(pair.key.data) >= packer->edge)))
		return tables_damage(cursor->txn->kv, error, "the block before position %llu",
				     (unsigned long long)packer->edge);
	if (rc == 0) {
		packer->edge = bytes_be64(pair.key.data);
		packer->edge_bytes += pair.value.size;
	}
	return rc;
}

static int search_limit(struct packer *packer, struct kv_txn *txn, const struct tables_state *state,
			struct error *error)
{
	struct kv_cursor *cursor;
	int rc = kv_cursor_open(txn, KV_BLOCK, &cursor, error);

	if (rc != 0)
		return rc;
	if (packer->edge == 0) {
		packer->edge = state->position + 1;
		packer->edge_bytes = 0;
		packer->due_in_bytes = 0;
	}
	for (int i = 0; rc == 0 && i < SEARCH_BLOCKS && !has_found_limit(packer, state); i++)
		rc = move_edge(packer, cursor, i == 0 ? KV_AT_MOST : KV_PREVIOUS, error);
	kv_cursor_close(cursor);
	if (rc != 0 || !has_found_limit(packer, state))
		return rc;
	if (packer->edge_bytes < packer->window_bytes)
		packer->due_in_bytes += (int64_t)(packer->window_bytes - packer->edge_bytes);
	packer->due_in_bytes += (int64_t)(packer->window_bytes / WINDOW_PART) + 1;
	atomic_store(&packer->limit, packer->edge);
	packer->edge = 0;
	return 0;
}

/* ---- packing ---- */

struct packing {
	struct tables_state state;
	uint64_t limit;
	size_t bytes; /* of the blocks that were processed */
	uint32_t misses;
	void (*rest)(void *arg);
	void *arg;
	struct block_reader blocks, before;
	struct block_builder joined;
	struct block_writer writer;
};

static int load(struct block_reader *reader, uint64_t position, struct error *error)
{
	int rc = block_reader_load(reader, position, error);

	return rc == -ENOENT
		       ? tables_damage(reader->txn->kv, error, "position %llu in the 'block' table",
				       (unsigned long long)position)
		       : rc;
}

/* Returns -ENOTSUP if the block's first records do not shrink enough. The other records are then only verified. */
static int try_sample(struct block_writer *writer, const struct block *block)
{
	struct block sample = *block;
	struct span record;
	uint64_t hash;

	if (block->hole_count > 0 || block->count < SAMPLE_PART)
		return 0;
	sample.position_count = sample.count = block->count / SAMPLE_PART;
	sample.records.size = 0;
	for (uint32_t index = 0; index < sample.count; index++)
		sample.records.size += block_sealed(block, index).size;
	/* A sample with far more than its share of the bytes is not typical. The whole block's attempt also reports corruption. */
	if (sample.records.size > block->records.size / SAMPLE_PART * 2)
		return 0;
	int rc = block_writer_compress(writer, &sample);

	for (uint32_t index = sample.count; rc == -ENOTSUP && index < block->count; index++)
		if (block_record(block, index, &record, &hash) != 0)
			return 0;
	return rc;
}

/* Compresses a block into the writer. Returns -ENOTSUP if it should stay plain. */
static int compress(struct packing *packing, const struct block *block)
{
	bool samples = packing->misses == PACKER_MISSES_MAX;
	int rc = samples ? try_sample(&packing->writer, block) : 0;

	if (rc == 0)
		rc = block_writer_compress(&packing->writer, block);
	if (rc != -ENOTSUP)
		packing->misses = 0;
	else if (!samples)
		packing->misses++;
	return rc;
}

/*
 * Packs the reader's plain block. It continues the packed block before it, and also its last frame if that
 * is small, so that the result does not depend on the size of the steps.
 */
static int pack_block(struct packing *packing, struct error *error)
{
	struct block_writer *writer = &packing->writer;
	const struct block_reader *before = &packing->before;
	struct block block = packing->blocks.block;
	bool resumes = block.first_position > 1 && block.first_position != writer->next;
	int rc = resumes ? load(&packing->before, block.first_position - 1, error) : 0;

	if (rc != 0)
		return rc;
	resumes = resumes && before->packed.count > 0 &&
		  before->packed.next_position == block.first_position &&
		  before->packed.frames.size < BLOCK_BYTES_MAX;
	if (resumes && block_bytes(&before->block) < FRAME_BYTES &&
	    block_builder_fits_block(before->frame, &block)) {
		block_builder_start(&packing->joined, before->block.first_position,
				    before->block.hash_before);
		if (block_builder_add_block(&packing->joined, &before->block) != 0 ||
		    packing->joined.hash != block.hash_before ||
		    block_builder_add_block(&packing->joined, &block) != 0)
			return tables_damage(before->txn->kv, error, "the block at position %llu",
					     (unsigned long long)block.first_position);
		block_builder_view(&packing->joined, &block);
	}
	rc = compress(packing, &block);
	if (rc == -ENOTSUP)
		return 0;
	if (rc == 0 && resumes)
		rc = block_writer_take(writer, before, block.first_position);
	if (rc == 0)
		rc = block_writer_take(writer, &packing->blocks, block.first_position);
	return rc == 0 ? block_writer_put_compressed(writer) : rc;
}

static int pack_blocks(struct packing *packing, struct error *error)
{
	const struct block *block = &packing->blocks.block;
	uint64_t position = first_unpacked(&packing->state);

	while (position < packing->limit && packing->bytes < PACKER_STEP_BYTES) {
		int rc = load(&packing->blocks, position, error);

		/* Garbage collection may have packed a little beyond the packer's position. */
		if (rc == 0 && packing->blocks.packed.count == 0)
			rc = pack_block(packing, error);
		if (rc != 0)
			return rc;
		position = block->first_position + block->position_count;
		packing->bytes += block_bytes(block);
		if (packing->rest != NULL)
			packing->rest(packing->arg);
	}
	packing->state.packed = position;
	int rc = block_writer_finish(&packing->writer);

	return rc == 0 ? tables_put_state(packing->writer.txn, &packing->state, error) : rc;
}

static int write_packed(struct packing *packing, struct kv *kv, struct error *error)
{
	struct block_writer *writer = &packing->writer;

	*writer = (struct block_writer){.state = &packing->state, .error = error};
	int rc = kv_begin(kv, KV_WRITE, &writer->txn, error);

	if (rc != 0)
		return rc;
	rc = pack_blocks(packing, error);
	block_writer_close(writer);
	block_builder_close(&packing->joined);
	if (rc == 0)
		return kv_commit(writer->txn, error);
	kv_abort(writer->txn);
	return rc;
}

static int pack(struct packing *packing, struct kv_txn *read, struct error *error)
{
	int rc = block_reader_open(&packing->blocks, read, error);

	if (rc != 0)
		return rc;
	rc = block_reader_open(&packing->before, read, error);
	if (rc == 0) {
		rc = write_packed(packing, read->kv, error);
		block_reader_close(&packing->before);
	}
	block_reader_close(&packing->blocks);
	return rc;
}

/* ---- steps ---- */

static bool has_due_blocks(const struct packer *packer, const struct tables_state *state)
{
	return first_unpacked(state) < atomic_load(&packer->limit);
}

static bool wants_search(const struct packer *packer)
{
	return packer->edge != 0 || packer->due_in_bytes <= 0;
}

static int step_once(struct packer *packer, struct kv *kv, struct packing *packing,
		     struct error *error)
{
	struct kv_txn *read;
	int rc = kv_begin(kv, KV_READ, &read, error);

	if (rc != 0)
		return rc;
	if (!has_due_blocks(packer, &packing->state) && wants_search(packer))
		rc = search_limit(packer, read, &packing->state, error);
	packing->limit = atomic_load(&packer->limit);
	if (rc == 0 && has_due_blocks(packer, &packing->state))
		rc = pack(packing, read, error);
	else if (packer->edge != 0)
		packing->bytes =
			PACKER_STEP_BYTES; /* so that no flush waits for all of a long search */
	kv_abort(read);
	return rc;
}

static void postpone(struct packer *packer, const struct error *error)
{
	log_warn("store", "cannot compress older blocks; will retry later", "reason=\"%s\"",
		 error->message);
	atomic_store(&packer->limit, 0);
	packer->edge = 0;
	packer->due_in_bytes = RETRY_BYTES;
}

int packer_step(struct packer *packer, struct kv *kv, struct tables_state *state,
		void (*rest)(void *arg), void *arg, struct error *error)
{
	struct packing packing;
	int rc;

	do {
		packing = (struct packing){
			.state = *state, .misses = packer->misses, .rest = rest, .arg = arg};
		rc = step_once(packer, kv, &packing, error);
	} while (rc == -ENOBUFS && (rc = kv_grow(kv, error)) == 0);
	packer->misses = packing.misses;
	if (rc == 0)
		*state = packing.state;
	else if (rc == -EBADMSG || rc == -ENOSPC)
		postpone(packer, error);
	else
		return rc;
	bool is_idle = !has_due_blocks(packer, state) && !wants_search(packer);

	packer->owed_bytes -=
		is_idle || packing.bytes > packer->owed_bytes ? packer->owed_bytes : packing.bytes;
	atomic_store(&packer->is_idle, is_idle);
	return 0;
}

void packer_note_flush(struct packer *packer, uint64_t bytes)
{
	packer->due_in_bytes -= (int64_t)bytes;
	if (wants_search(packer))
		atomic_store(&packer->is_idle, false);
	if (!atomic_load(&packer->is_idle))
		packer->owed_bytes += bytes;
}
