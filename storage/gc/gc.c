/* One step of the collector, written to the tables. The header has the steps. */
#include "storage/gc/gc_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/format/seal.h"
#include "base/memory.h"
#include "storage/format/system_record.h"
#include "storage/store/store_inside.h"
#include "storage/tables/waiting_rows.h"

#include <errno.h>
#include <malloc.h>
#include <stdlib.h>

static const struct gc_candidate *next_candidate(const struct gc *gc)
{
	return gc->next < gc_candidate_count(gc) ? &gc_candidates(gc)[gc->next] : NULL;
}

int gc_damaged_at(struct gc *gc, uint64_t position)
{
	return tables_damage(gc->read->kv, gc->error, "the block around position %llu",
			     (unsigned long long)position);
}

static bool has_enough_superseded(const struct tables_state *state, uint64_t retained)
{
	return state->superseded >= retained + GC_SUPERSEDED_MIN &&
	       state->superseded >= retained + state->checkpoint_streams;
}

/* ---- table time ---- */

/*
 * Table time lists the first record of each run. If that record is dropped, the next one of the run
 * must take its place.
 */
static int drop_time(struct gc *gc, uint64_t position, struct span sealed)
{
	struct tables_key key;

	if (gc->open_run == tables_time_run(position) + 1)
		return 0;
	tables_time_key(record_created(seal_open(sealed).data), position, &key);
	int rc = kv_delete(gc->write, KV_TIME, tables_key_span(&key), gc->error);
	if (rc == 0)
		gc->open_run = tables_time_run(position) + 1;
	return rc == -ENOENT ? 0 : rc;
}

static int keep_time(struct gc *gc, uint64_t position, int64_t created)
{
	struct tables_key key;

	if (gc->open_run == 0)
		return 0;
	bool is_of_run = gc->open_run == tables_time_run(position) + 1;
	gc->open_run = 0;
	if (!is_of_run)
		return 0;
	tables_time_key(created, position, &key);
	return kv_put(gc->write, KV_TIME, tables_key_span(&key), span_of(NULL, 0), false,
		      gc->error);
}

/* Look behind the rewritten blocks for the next record. If it belongs to the open run, it becomes the run's entry. */
static int close_run(struct gc *gc)
{
	uint64_t position = gc->builder.next_position;
	struct span record;
	uint64_t hash;

	while (gc->open_run != 0) {
		int rc = block_reader_get(&gc->ahead, position, &record, &hash, gc->error);

		if (rc == 0)
			return keep_time(gc, position, record_created(record.data));
		if (rc != -ENODATA && rc != -ENOENT)
			return rc;
		if (rc == -ENOENT || tables_time_run(gc->ahead.hole.last) + 1 > gc->open_run)
			gc->open_run = 0;
		position = gc->ahead.hole.last + 1;
	}
	return 0;
}

/* ---- blocks ---- */

static int put_block(struct gc *gc)
{
	struct block_builder *builder = &gc->builder;
	int rc = block_writer_put(&gc->writer, builder);

	block_builder_start(builder, builder->next_position, builder->hash);
	return rc;
}

static int add_hole(struct gc *gc, uint64_t last, uint64_t hash_after)
{
	int rc = block_builder_fits_hole(&gc->builder, last) ? 0 : put_block(gc);

	gc_note_hole(gc, gc->builder.next_position, last);
	if (rc == 0)
		block_builder_add_hole(&gc->builder, last, hash_after);
	return rc;
}

static int add_record(struct gc *gc, struct span sealed, uint64_t hash_after)
{
	int64_t created = record_created(seal_open(sealed).data);
	int rc = block_builder_fits(&gc->builder, sealed.size) ? 0 : put_block(gc);

	if (rc == 0)
		rc = keep_time(gc, gc->builder.next_position, created);
	if (rc == 0)
		block_builder_add(&gc->builder, sealed, hash_after);
	return rc;
}

/* A later event may have got the id of one that had lost it. */
static int drop_id(struct gc *gc, const uint8_t *id, uint64_t position)
{
	struct gc_waiting waiting = {.place = waiting_ids_place(gc->pass->waiting, id, position),
				     .position = position};
	uint64_t found;

	if (gc_is_id_swept(gc, position))
		return 0;
	if (waiting.place != NULL) {
		buffer_append(&gc->waiting, &waiting, sizeof waiting);
		return 0;
	}
	int rc = tables_get_id(gc->write, id, &found, gc->error);

	if (rc == -ENOENT) /* it did, and went before */
		return 0;
	if (rc != 0 || found != position)
		return rc;
	if (!uuid_is_v7(id))
		gc->written += GC_RANDOM_ID_BYTES;
	return kv_delete(gc->write, KV_EVENT_ID, span_of(id, UUID_BYTES), gc->error);
}

static int drop_record(struct gc *gc, struct span sealed, uint64_t hash_after)
{
	const struct gc_candidate *candidate = next_candidate(gc);
	struct gc_stream *stream = &gc_streams(gc)[candidate->stream];
	int rc = 0;

	stream->dropped++;
	stream->last_dropped = candidate->position;
	gc->next++;
	if (candidate->fate == GC_HIDDEN) {
		gc->pass->removed++;
		rc = drop_id(gc, candidate->id, candidate->position);
	} else if (span_equal(record_stream(seal_open(sealed).data), stream->name)) {
		gc->state->superseded--;
	} else {
		return gc_damaged_at(gc, candidate->position);
	}
	if (rc == 0)
		rc = drop_time(gc, candidate->position, sealed);
	return rc == 0 ? add_hole(gc, candidate->position, hash_after) : rc;
}

static void empty_wholly(struct span bytes, struct buffer *into)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	erasure_empty(&record, ERASE_ALL, span_of(NULL, 0), into);
}

/* The record stays in its place, without what was erased, or without all that it said. */
static int empty_record(struct gc *gc, struct span sealed, uint64_t hash_after)
{
	struct span record = seal_open(sealed);
	struct buffer emptied;

	buffer_init(&emptied);
	buffer_clear(&gc->emptied);
	gc_touch(gc, record, true);
	gc->pass->removed += !gc->pass->sweeps;
	if (gc->erasure == NULL && next_candidate(gc)->fate != GC_REASONS)
		empty_wholly(record, &emptied);
	else
		(void)erasures_apply(gc->pass->erasures, record, gc->state->position, &emptied);
	if (emptied.size > 0)
		record = buffer_span(&emptied);
	seal_write_emptied(&gc->emptied, record, hash_after, seal_date(sealed));
	buffer_close(&emptied);
	gc->next++;
	return add_record(gc, buffer_span(&gc->emptied), hash_after);
}

static int take_entry(struct gc *gc, const struct block *block, const struct block_entry *entry)
{
	const struct gc_candidate *candidate = next_candidate(gc);
	bool is_candidate = candidate != NULL && candidate->position == entry->first;
	uint64_t hash = block_hash_after(block, entry->index);
	struct span record = {0};

	if (entry->is_hole)
		return add_hole(gc, entry->last, hash);
	if (!(is_candidate && candidate->fate == GC_HIDDEN) &&
	    block_record(block, entry->index, &record, &hash) != 0)
		return gc_damaged_at(gc, entry->first);
	if (!is_candidate)
		return add_record(gc, block_sealed(block, entry->index), hash);
	return candidate->fate == GC_EMPTIED || candidate->fate == GC_REASONS
		       ? empty_record(gc, block_sealed(block, entry->index), hash)
		       : drop_record(gc, block_sealed(block, entry->index), hash);
}

/* Takes the reader's block or frame out of the table and adds its records to the builder, with holes for the candidates. */
static int take_block(struct gc *gc, const struct block_reader *reader)
{
	const struct block *block = &reader->block;
	uint64_t last = block->first_position + block->position_count - 1;
	uint64_t position = block->first_position;

	if (gc->builder.next_position != position || block->hash_before != gc->builder.hash)
		return gc_damaged_at(gc, position);
	int rc = block_writer_take(&gc->writer, reader, gc->builder.first_position);

	while (rc == 0 && position <= last) {
		struct block_entry entry;

		if (block_find(block, position, &entry) != 0)
			return gc_damaged_at(gc, position);
		position = entry.last + 1;
		if (entry.index % GC_RECORDS_AT_ONCE == 0)
			gc_rest(gc);
		rc = take_entry(gc, block, &entry);
	}
	return rc;
}

static bool is_small(const struct block_reader *reader)
{
	return block_bytes(&reader->block) <
	       (reader->packed.count > 0 ? FRAME_BYTES : BLOCK_BYTES_MAX) / 2;
}

static bool has_run(const struct gc *gc)
{
	return gc->builder.next_position > gc->builder.first_position;
}

/* Begin a run of blocks. The block before this one joins if it is small. */
static int begin_run(struct gc *gc, const struct block *block)
{
	struct block_builder *builder = &gc->builder;

	block_builder_start(builder, block->first_position, block->hash_before);
	if (block->first_position == 1)
		return 0;
	int rc = block_reader_load(&gc->ahead, block->first_position - 1, gc->error);
	if (rc == -ENOENT)
		return gc_damaged_at(gc, block->first_position - 1);
	if (rc != 0 || !is_small(&gc->ahead))
		return rc;
	block_builder_start(builder, gc->ahead.block.first_position, gc->ahead.block.hash_before);
	return take_block(gc, &gc->ahead);
}

/* The block behind the run has no candidates. It joins the run if it fits. */
static int join_next(struct gc *gc)
{
	if (!has_run(gc))
		return 0;
	int rc = block_reader_load(&gc->ahead, gc->builder.next_position, gc->error);

	if (rc == 0 && block_builder_fits_block(&gc->builder, &gc->ahead.block))
		return take_block(gc, &gc->ahead);
	return rc == -ENOENT ? 0 : rc;
}

static int end_run(struct gc *gc)
{
	if (!has_run(gc))
		return 0;
	int rc = close_run(gc);

	return rc == 0 ? put_block(gc) : rc;
}

/* Rewrites the loaded block, which has candidates. It continues the run of blocks or begins another one. */
static int rewrite_block(struct gc *gc)
{
	const struct block *block = &gc->blocks.block;
	int rc = 0;

	if (block->first_position != gc->builder.next_position)
		rc = join_next(gc);
	if (rc == 0 && block->first_position != gc->builder.next_position) {
		rc = end_run(gc);
		if (rc == 0)
			rc = begin_run(gc, block);
	}
	return rc == 0 ? take_block(gc, &gc->blocks) : rc;
}

static int rewrite_blocks(struct gc *gc)
{
	const struct gc_candidate *candidate = next_candidate(gc), *before;
	int rc = 0;

	while (rc == 0 && candidate != NULL && gc->written + gc->writer.bytes < GC_BYTES_MAX) {
		before = candidate;
		rc = block_reader_load(&gc->blocks, candidate->position, gc->error);
		if (rc == 0)
			rc = rewrite_block(gc);
		candidate = next_candidate(gc);
		if (rc == -ENOENT ||
		    (rc == 0 &&
		     candidate ==
			     before)) /* there is no block, or the candidate is in a hole already */
			return gc_damaged_at(gc, before->position);
	}
	if (rc == 0)
		rc = join_next(gc);
	if (rc == 0)
		rc = end_run(gc);
	return rc == 0 ? block_writer_finish(&gc->writer) : rc;
}

/* ---- the transaction ---- */

/*
 * Returns whether the store knows every record that other nodes may have collected. During catch-up it does not: a hole can stand
 * for the record that has deleted an event here, and only a record after the erasure may reveal that.
 */
static bool knows_garbage(const struct tables_state *state)
{
	return !state->ingesting;
}

/* Returns how many positions of the batch are done once this step is committed. */
static uint32_t erased_so_far(const struct gc *gc)
{
	const struct gc_candidate *left = next_candidate(gc);

	return left != NULL ? left->stream : gc->erasure_end;
}

static bool sweeps_tags(const struct gc *gc)
{
	return gc->pass->sweeps && gc->pass->sweep.phase == GC_SWEEP_TAGS;
}

/* Take the ids that wait out of their rows. */
static int forget_waiting(struct gc *gc)
{
	const struct gc_waiting *all = (const struct gc_waiting *)(void *)gc->waiting.data;
	size_t count = gc->waiting.size / sizeof all[0];
	struct buffer positions;

	buffer_init(&positions);
	for (size_t i = 0; i < count; i++)
		buffer_append(&positions, &all[i].position, sizeof all[i].position);
	int rc = waiting_rows_forget(gc->read, gc->write, buffer_span(&positions), gc->error);
	buffer_close(&positions);
	gc->state->waiting -= count;
	return rc;
}

static int write_all(struct gc *gc)
{
	int rc = block_reader_open(&gc->ahead, gc->read, gc->error);

	if (rc != 0)
		return rc;
	gc->writer =
		(struct block_writer){.txn = gc->write, .state = gc->state, .error = gc->error};
	rc = rewrite_blocks(gc);
	block_writer_close(&gc->writer);
	if (rc == 0)
		rc = gc_drop_listed(gc);
	if (rc == 0)
		rc = gc_clean_lists(gc);
	if (rc == 0 && sweeps_tags(gc))
		rc = gc_sweep_tags(gc);
	if (rc == 0 && gc->state->loose != 0 && gc->erasure == NULL)
		rc = gc_replace_list(gc);
	if (rc == 0)
		rc = forget_waiting(gc);
	if (rc == 0)
		rc = gc_drop_ids(gc);
	block_reader_close(&gc->ahead);
	gc_find_empty_pages(gc);
	/* During catch-up, the horizon of the peer's holes can lie beyond this store's last position. */
	if (gc->state->horizon < gc->state->position)
		gc->state->horizon = gc->state->position;
	if (gc->erasure != NULL && knows_garbage(gc->state) &&
	    erased_so_far(gc) == gc->erasure->count &&
	    hidden_count(gc->pass->hidden) == 0) /* no pass is needed */
		gc->state->erased = gc->erasure->version;
	return rc == 0 ? tables_put_state(gc->write, gc->state, gc->error) : rc;
}

/* Lookups must not find an id whose record is gone. So it goes first, and comes back if the transaction fails. */
static void set_waiting(struct gc *gc, bool is_there)
{
	const struct gc_waiting *all = (const struct gc_waiting *)(void *)gc->waiting.data;

	for (size_t i = 0; i < gc->waiting.size / sizeof all[0]; i++)
		atomic_store_explicit(&all[i].place->position, is_there ? all[i].position : 0,
				      memory_order_relaxed);
}

static int write_once(struct gc *gc)
{
	int rc = kv_begin(gc->read->kv, KV_WRITE, &gc->write, gc->error);

	if (rc != 0)
		return rc;
	rc = write_all(gc);
	if (rc != 0) {
		kv_abort(gc->write);
		return rc;
	}
	set_waiting(gc, false);
	rc = kv_commit(gc->write, gc->error);
	if (rc != 0)
		set_waiting(gc, true);
	return rc;
}

static int gather_and_write(struct gc *gc)
{
	int rc = block_reader_open(&gc->blocks, gc->read, gc->error);

	if (rc != 0)
		return rc;
	rc = gc_gather(gc);
	if (rc == 0 && (gc->candidates.size > 0 || gc->ids.size > 0 || gc->erasure != NULL ||
			gc->state->loose != 0 || sweeps_tags(gc)))
		rc = write_once(gc);
	if (rc == 0)
		gc_note_gone(gc);
	block_reader_close(&gc->blocks);
	return rc;
}

/* Not all blocks with candidates were rewritten: the next step goes on with the first one that is left. */
static void go_back(struct gc *gc)
{
	const struct gc_candidate *left = next_candidate(gc);

	if (left == NULL)
		return;
	if (gc->pass->ended || left->position < gc->pass->next)
		gc->pass->next = left->position;
	gc->pass->ended = false;
}

static int gc_once(struct kv *kv, struct tables_state *state, struct gc_pass *pass, bool *again,
		   struct error *error)
{
	struct gc gc = {.state = state, .pass = pass, .error = error};
	const struct gc_sweep sweep = pass->sweep;
	int rc = kv_begin(kv, KV_READ, &gc.read, error);

	if (rc != 0)
		return rc;
	block_builder_init(&gc.builder);
	map_init(&gc.names);
	for (int kind = 0; kind < TABLES_LISTS; kind++)
		map_init(&gc.touched[kind]);
	rc = gather_and_write(&gc);
	if (pass->sweeps && next_candidate(&gc) != NULL)
		pass->sweep = sweep; /* the next step finds the remaining candidates again */
	else if (gc.erasure == NULL)
		go_back(&gc);
	else if (rc == 0)
		erasures_done(pass->erasures, erased_so_far(&gc), clock_monotonic_ms());
	*again = gc.more || state->loose != 0 || next_candidate(&gc) != NULL || gc.erasure != NULL;
	kv_abort(gc.read);
	map_close(&gc.names);
	for (int kind = 0; kind < TABLES_LISTS; kind++)
		map_close(&gc.touched[kind]);
	block_builder_close(&gc.builder);
	buffer_close(&gc.value);
	buffer_close(&gc.holes);
	buffer_close(&gc.emptied);
	buffer_close(&gc.waiting);
	buffer_close(&gc.ids);
	buffer_close(&gc.streams);
	buffer_close(&gc.candidates);
	return rc;
}

int gc_step(struct kv *kv, struct tables_state *state, struct gc_pass *pass, bool *again,
	    struct error *error)
{
	for (;;) {
		struct tables_state stored = *state;
		struct gc_pass next = *pass;
		int rc = gc_once(kv, &stored, &next, again, error);

		if (rc == 0) {
			*state = stored;
			*pass = next;
		}
		if (rc != -ENOBUFS)
			return rc;
		rc = kv_grow(kv, error);
		if (rc != 0)
			return rc;
	}
}

/* ---- the store's doors ---- */

/* Schedules the next pass, so that passes take only a small share of the time. */
static void end_pass(struct store *store)
{
	struct gc_pass *pass = &store->gc_pass;
	int64_t now_ms = clock_monotonic_ms(), rest_ms = (now_ms - pass->begun_ms) * GC_PASS_PART;

	if (!pass->ended)
		return;
	if (rest_ms > GC_PASS_MS_MAX)
		rest_ms = GC_PASS_MS_MAX;
	pass->begun_ms = 0;
	pass->ids = (struct gc_ids){0};
	hidden_close(pass->marked);
	/* The allocator keeps freed memory for reuse. What the start and the first pass needed may never be needed again. */
	if (!pass->has_ever_ended)
		(void)malloc_trim(0);
	pass->has_ever_ended = true;
	atomic_store(&store->oldest_hidden, pass->oldest);
	atomic_store(&store->gc_due, pass->due);
	atomic_store(&store->gc_due_ms, now_ms + (rest_ms > GC_PASS_MS ? rest_ms : GC_PASS_MS));
}

/* Returns whether a pass may find something, this long after it has become due. The tail's lock is held. */
static bool is_pass_useful(struct store *store, int64_t late_ms)
{
	const struct tables_state *state = &store->durable;

	return state->level >= LEVEL_ENDS && state->hidden > 0 && late_ms >= 0 &&
	       (atomic_load(&store->hidden_changed) ||
		state->created > atomic_load(&store->gc_due) ||
		(late_ms >= GC_IDLE_MS && state->position > atomic_load(&store->gc_position)));
}

/* Returns true if the records that an erasure lists are emptied, and its pass has not ended yet. */
static bool awaits_pass(struct store *store, const struct tables_state *state)
{
	return atomic_load(&store->contents.erasures.emptied) > state->erased;
}

static bool is_erasure_pass_due(struct store *store, const struct tables_state *state)
{
	return awaits_pass(store, state) && knows_garbage(state);
}

static bool awaits_sweep(struct store *store)
{
	return atomic_load(&store->scrub_wanted) > atomic_load(&store->swept);
}

static bool has_work(struct store *store, int64_t late_ms)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	bool due = has_enough_superseded(&store->durable, atomic_load(&store->gc_retained)) ||
		   erasures_next_position(&store->contents.erasures) <= store->durable.position ||
		   is_erasure_pass_due(store, &store->durable) || is_pass_useful(store, late_ms) ||
		   store->durable.loose != 0;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	return due;
}

bool store_wants_gc(struct store *store)
{
	return (has_work(store, clock_monotonic_ms() - atomic_load(&store->gc_due_ms)) ||
		awaits_sweep(store)) &&
	       atomic_load(&store->gc_holds) == 0;
}

bool store_expects_gc(struct store *store)
{
	return has_work(store, GC_IDLE_MS) || store_is_erasing(store);
}

bool store_awaits_time(struct store *store, int64_t now)
{
	int64_t due = atomic_load(&store->gc_due);
	struct store_status status;

	store_get_status(store, &status);
	return status.head > 0 && status.created <= due && due < now;
}

bool store_is_erasing(struct store *store)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	bool erasing = erasures_next_position(&store->contents.erasures) != UINT64_MAX ||
		       awaits_pass(store, &store->durable) || awaits_sweep(store);

	pthread_rwlock_unlock(&store->contents.tail.lock);
	return erasing;
}

/* Restart the pass from the first position if erasures or a backup are waiting for a full one. */
static void begin_erasure_pass(struct store *store, const struct tables_state *state)
{
	struct erasures *erasures = &store->contents.erasures;
	struct gc_pass *pass = &store->gc_pass;
	uint64_t emptied = atomic_load(&erasures->emptied);
	bool batch_is_ready =
		awaits_pass(store, state) && (erasures_next_position(erasures) > state->position ||
					      emptied - state->erased >= GC_ERASURES_PER_PASS);
	bool backup_waits =
		atomic_load(&erasures->collect_wanted) > atomic_load(&erasures->collected);

	if (pass->full_at != 0 || !knows_garbage(state) || !(batch_is_ready || backup_waits))
		return;
	pass->full_at = state->position;
	pass->erasure = emptied;
	pass->next = 1;
	pass->ended = false;
	pass->begun_ms = 0;
}

static int put_state(struct kv_txn *txn, void *arg, struct error *error)
{
	return tables_put_state(txn, arg, error);
}

/* Complete the erasures of the pass once it has visited every hidden record that precedes them. */
static int end_erasure_pass(struct store *store, struct tables_state *state, struct error *error)
{
	struct gc_pass *pass = &store->gc_pass;
	struct tables_state completed = *state;

	if (pass->full_at == 0 ||
	    (!pass->ended && pass->next <= pass->full_at && hidden_count(pass->hidden) > 0))
		return 0;
	if (pass->erasure > state->erased) {
		completed.erased = pass->erasure;
		int rc = kv_write(store->contents.kv, put_state, &completed, error);

		if (rc != 0)
			return rc;
		*state = completed;
	}
	atomic_store(&pass->erasures->collected, pass->full_at);
	pass->full_at = 0;
	return 0;
}

static int take_sweep_step(struct store *store, struct tables_state *state, bool *again,
			   struct error *error)
{
	struct gc_sweep *sweep = &store->gc_pass.sweep;

	if (sweep->erasure == 0)
		sweep->erasure = atomic_load(&store->scrub_wanted);
	int rc = gc_step(store->contents.kv, state, &store->gc_pass, again, error);

	if (rc == 0 && sweep->phase == GC_SWEEP_ENDING && state->loose == 0) {
		atomic_store(&store->swept, sweep->erasure);
		*sweep = (struct gc_sweep){0};
	}
	return rc;
}

static int take_pass_step(struct store *store, struct tables_state *state, bool *again,
			  struct error *error)
{
	struct gc_pass *pass = &store->gc_pass;

	begin_erasure_pass(store, state);
	if (pass->begun_ms == 0) {
		pass->begun_ms = clock_monotonic_ms();
		pass->oldest = 0;
		pass->due = INT64_MAX;
		atomic_store(&store->hidden_changed, false);
		atomic_store(&store->gc_position, state->position);
		atomic_store(&store->gc_due, INT64_MIN); /* until it has ended */
	}
	int rc = gc_step(store->contents.kv, state, pass, again, error);

	if (rc != 0)
		return rc;
	if (pass->removed > atomic_exchange(&store->removed, pass->removed))
		pass->begun_ms = clock_monotonic_ms();
	rc = end_erasure_pass(store, state, error);
	end_pass(store);
	atomic_store(&store->gc_sweeps_ids, gc_ids_come_first(&pass->ids));
	return rc;
}

/* The sweep takes every second step while other work is due, so that neither starves. */
static bool is_turn_of_sweep(struct store *store)
{
	return awaits_sweep(store) &&
	       (!store->gc_pass.sweeps ||
		!has_work(store, clock_monotonic_ms() - atomic_load(&store->gc_due_ms)));
}

static int gc_locked(struct store *store, struct buffer *empty_pages, bool *again,
		     struct error *error)
{
	struct tables_state state = store->durable;
	struct gc_pass *pass = &store->gc_pass;

	pass->hidden = &store->contents.hidden;
	pass->gone = &store->gc_gone;
	pass->tagless = &store->gc_tagless;
	pass->marked = &store->gc_marked;
	pass->erasures = &store->contents.erasures;
	pass->waiting = &store->contents.waiting;
	pass->empty_pages = empty_pages;
	pass->waits = &store->flush_waits;
	pass->sweeps = is_turn_of_sweep(store);
	int rc = pass->sweeps ? take_sweep_step(store, &state, again, error)
			      : take_pass_step(store, &state, again, error);

	if (rc != 0)
		error_prefix(error, "trim");
	atomic_store(&store->gc_retained, pass->retained);
	pthread_mutex_lock(&store->apply_lock);
	if (rc == 0)
		gc_fill_pages(&store->contents.hidden, buffer_span(empty_pages));
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	store->durable = state;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	pthread_mutex_unlock(&store->apply_lock);
	/* While a read holds up the pass, more steps would only spin. The flush thread polls as long as erasures wait. */
	if (!pass->paused)
		*again = *again || is_erasure_pass_due(store, &state) ||
			 erasures_next_position(pass->erasures) <= state.position;
	*again = *again || awaits_sweep(store);
	return rc;
}

void store_rest_in_gc(struct store *store, bool (*rest)(void *arg), void *arg)
{
	store->gc_pass.rest = rest;
	store->gc_pass.rest_arg = arg;
}

int store_gc(struct store *store, bool *again, struct error *error)
{
	struct buffer empty_pages;
	int rc = 0;

	*again = false;
	buffer_init(&empty_pages);
	pthread_mutex_lock(&store->flush_lock);
	/* A flush that failed must be repeated first, because the state that it writes is from before this trim. */
	if (atomic_load(&store->gc_holds) == 0 && store->contents.tail.frozen == NULL)
		rc = gc_locked(store, &empty_pages, again, error);
	pthread_mutex_unlock(&store->flush_lock);
	buffer_close(&empty_pages);
	return rc;
}

void store_hold_gc(struct store *store)
{
	/* First: else steps that follow each other without a rest could leave no moment to get the lock. */
	atomic_fetch_add(&store->gc_holds, 1);
	store_lock_flush(store); /* wait until a step of a collection has ended */
	pthread_mutex_unlock(&store->flush_lock);
}

void store_release_gc(struct store *store)
{
	uint_fast64_t before = atomic_fetch_sub(&store->gc_holds, 1);

	ASSERT(before >= 1);
}
