/* One step of the trim, written to the tables. The header has the steps. */
#include "storage/trim_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "base/seal.h"
#include "storage/format/system_record.h"
#include "storage/store_inside.h"
#include "storage/tables/waiting_rows.h"

#include <errno.h>
#include <stdlib.h>

static const struct trim_candidate *next_candidate(const struct trim *trim)
{
	return trim->next < trim_candidate_count(trim) ? &trim_candidates(trim)[trim->next] : NULL;
}

int trim_damaged_at(struct trim *trim, uint64_t position)
{
	return tables_damage(trim->read->kv, trim->error, "the block around position %llu",
			     (unsigned long long)position);
}

bool trim_is_due(const struct tables_state *state)
{
	return state->superseded >= TRIM_SUPERSEDED_MIN &&
	       state->superseded >= state->checkpoint_streams;
}

/* ---- table time ---- */

/*
 * Table time lists the first record of each run. If that record is dropped, the next one of the run
 * must take its place.
 */
static int drop_time(struct trim *trim, uint64_t position, struct span sealed)
{
	struct tables_key key;

	if (trim->open_run == tables_time_run(position) + 1)
		return 0;
	tables_time_key(record_created(seal_open(sealed).data), position, &key);
	int rc = kv_delete(trim->write, KV_TIME, tables_key_span(&key), trim->error);
	if (rc == 0)
		trim->open_run = tables_time_run(position) + 1;
	return rc == -ENOENT ? 0 : rc;
}

static int keep_time(struct trim *trim, uint64_t position, int64_t created)
{
	struct tables_key key;

	if (trim->open_run == 0)
		return 0;
	bool is_of_run = trim->open_run == tables_time_run(position) + 1;
	trim->open_run = 0;
	if (!is_of_run)
		return 0;
	tables_time_key(created, position, &key);
	return kv_put(trim->write, KV_TIME, tables_key_span(&key), span_of(NULL, 0), false,
		      trim->error);
}

/* Look behind the rewritten blocks for the next record. If it belongs to the open run, it becomes the run's entry. */
static int close_run(struct trim *trim)
{
	uint64_t position = trim->builder.next_position;
	struct span record;
	uint64_t hash;

	while (trim->open_run != 0) {
		int rc = block_reader_get(&trim->ahead, position, &record, &hash, trim->error);

		if (rc == 0)
			return keep_time(trim, position, record_created(record.data));
		if (rc != -ENODATA && rc != -ENOENT)
			return rc;
		if (rc == -ENOENT || tables_time_run(trim->ahead.hole.last) + 1 > trim->open_run)
			trim->open_run = 0;
		position = trim->ahead.hole.last + 1;
	}
	return 0;
}

/* ---- blocks ---- */

static int put_block(struct trim *trim)
{
	struct block_builder *builder = &trim->builder;
	struct tables_key key;

	buffer_clear(&trim->value);
	block_builder_finish(builder, &trim->value);
	tables_number_key(builder->first_position, &key);
	trim->last_put = builder->first_position;
	trim->written += trim->value.size;
	int rc = kv_put(trim->write, KV_BLOCK, tables_key_span(&key), buffer_span(&trim->value),
			false, trim->error);
	block_builder_start(builder, builder->next_position, builder->hash);
	return rc;
}

static int add_hole(struct trim *trim, uint64_t last, uint64_t hash_after)
{
	int rc = block_builder_fits_hole(&trim->builder, last) ? 0 : put_block(trim);

	trim_note_hole(trim, trim->builder.next_position, last);
	if (rc == 0)
		block_builder_add_hole(&trim->builder, last, hash_after);
	return rc;
}

static int add_record(struct trim *trim, struct span sealed, uint64_t hash_after)
{
	int64_t created = record_created(seal_open(sealed).data);
	int rc = block_builder_fits(&trim->builder, sealed.size) ? 0 : put_block(trim);

	if (rc == 0)
		rc = keep_time(trim, trim->builder.next_position, created);
	if (rc == 0)
		block_builder_add(&trim->builder, sealed, hash_after);
	return rc;
}

/* A later event may have got the id of one that had lost it. */
static int drop_id(struct trim *trim, const uint8_t *id, uint64_t position)
{
	struct trim_waiting waiting = {.place =
					       waiting_ids_place(trim->pass->waiting, id, position),
				       .position = position};
	uint64_t found;

	if (waiting.place != NULL) {
		buffer_append(&trim->waiting, &waiting, sizeof waiting);
		return 0;
	}
	int rc = tables_get_id(trim->write, id, &found, trim->error);

	if (rc == -ENOENT) /* it did, and went before */
		return 0;
	if (rc != 0 || found != position)
		return rc;
	if (!uuid_is_v7(id))
		trim->written += TRIM_RANDOM_ID_BYTES;
	return kv_delete(trim->write, KV_EVENT_ID, span_of(id, UUID_BYTES), trim->error);
}

static int drop_record(struct trim *trim, struct span sealed, uint64_t hash_after)
{
	const struct trim_candidate *candidate = next_candidate(trim);
	struct trim_stream *stream = &trim_streams(trim)[candidate->stream];
	int rc = 0;

	stream->dropped++;
	stream->last_dropped = candidate->position;
	trim->next++;
	if (candidate->fate == TRIM_HIDDEN) {
		trim->pass->removed++;
		rc = drop_id(trim, candidate->id, candidate->position);
	} else if (span_equal(record_stream(seal_open(sealed).data), stream->name)) {
		trim->state->superseded--;
	} else {
		return trim_damaged_at(trim, candidate->position);
	}
	if (rc == 0)
		rc = drop_time(trim, candidate->position, sealed);
	return rc == 0 ? add_hole(trim, candidate->position, hash_after) : rc;
}

static void empty_wholly(struct span bytes, struct buffer *into)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	erasure_empty(&record, ERASE_ALL, span_of(NULL, 0), into);
}

/* The record stays in its place, without what was erased, or without all that it said. */
static int empty_record(struct trim *trim, struct span sealed, uint64_t hash_after)
{
	struct span record = seal_open(sealed);
	struct buffer emptied;

	buffer_init(&emptied);
	buffer_clear(&trim->emptied);
	trim_touch(trim, record, true);
	trim->pass->removed++;
	if (trim->erasure == NULL)
		empty_wholly(record, &emptied);
	else
		(void)erasures_apply(trim->pass->erasures, record, trim->state->position, &emptied);
	if (emptied.size > 0)
		record = buffer_span(&emptied);
	seal_write_emptied(&trim->emptied, record, hash_after, seal_date(sealed));
	buffer_close(&emptied);
	trim->next++;
	return add_record(trim, buffer_span(&trim->emptied), hash_after);
}

static int take_entry(struct trim *trim, const struct block *block, const struct block_entry *entry)
{
	const struct trim_candidate *candidate = next_candidate(trim);
	bool is_candidate = candidate != NULL && candidate->position == entry->first;
	uint64_t hash = block_hash_after(block, entry->index);
	struct span record = {0};

	if (entry->is_hole)
		return add_hole(trim, entry->last, hash);
	if (!(is_candidate && candidate->fate == TRIM_HIDDEN) &&
	    block_record(block, entry->index, &record, &hash) != 0)
		return trim_damaged_at(trim, entry->first);
	if (!is_candidate)
		return add_record(trim, block_sealed(block, entry->index), hash);
	return candidate->fate == TRIM_EMPTIED
		       ? empty_record(trim, block_sealed(block, entry->index), hash)
		       : drop_record(trim, block_sealed(block, entry->index), hash);
}

/* Take a block out of the table and add its records to the builder, with holes in the place of the candidates. */
static int take_block(struct trim *trim, const struct block *block)
{
	uint64_t last = block->first_position + block->position_count - 1;
	uint64_t position = block->first_position;
	struct tables_key key;

	ASSERT(trim->builder.next_position == position);
	tables_number_key(position, &key);
	int rc = kv_delete(trim->write, KV_BLOCK, tables_key_span(&key), trim->error);
	if (rc == -ENOENT || (rc == 0 && block->hash_before != trim->builder.hash))
		return trim_damaged_at(trim, position);
	trim->took_last = trim->took_last || position == trim->state->last_block;
	while (rc == 0 && position <= last) {
		struct block_entry entry;

		if (block_find(block, position, &entry) != 0)
			return trim_damaged_at(trim, position);
		position = entry.last + 1;
		if (entry.index % TRIM_RECORDS_AT_ONCE == 0)
			trim_rest(trim);
		rc = take_entry(trim, block, &entry);
	}
	return rc;
}

static bool is_small(const struct block *block)
{
	return block->records.size + (size_t)block->count * BLOCK_TABLE_ROW_BYTES <
	       BLOCK_BYTES_MAX / 2;
}

static bool has_run(const struct trim *trim)
{
	return trim->builder.next_position > trim->builder.first_position;
}

/* Begin a run of blocks. The block before this one joins if it is small. */
static int begin_run(struct trim *trim, const struct block *block)
{
	struct block_builder *builder = &trim->builder;

	block_builder_start(builder, block->first_position, block->hash_before);
	if (block->first_position == 1)
		return 0;
	int rc = block_reader_load(&trim->ahead, block->first_position - 1, trim->error);
	if (rc == -ENOENT)
		return trim_damaged_at(trim, block->first_position - 1);
	if (rc != 0 || !is_small(&trim->ahead.block))
		return rc;
	block_builder_start(builder, trim->ahead.block.first_position,
			    trim->ahead.block.hash_before);
	return take_block(trim, &trim->ahead.block);
}

/* The block behind the run has no candidates. It joins the run if it fits. */
static int join_next(struct trim *trim)
{
	if (!has_run(trim))
		return 0;
	int rc = block_reader_load(&trim->ahead, trim->builder.next_position, trim->error);

	if (rc == 0 && block_builder_fits_block(&trim->builder, &trim->ahead.block))
		return take_block(trim, &trim->ahead.block);
	return rc == -ENOENT ? 0 : rc;
}

static int end_run(struct trim *trim)
{
	if (!has_run(trim))
		return 0;
	int rc = close_run(trim);

	return rc == 0 ? put_block(trim) : rc;
}

/* Rewrite a block with candidates. It continues the run of blocks or begins another one. */
static int rewrite_block(struct trim *trim, const struct block *block)
{
	int rc = 0;

	if (block->first_position != trim->builder.next_position)
		rc = join_next(trim);
	if (rc == 0 && block->first_position != trim->builder.next_position) {
		rc = end_run(trim);
		if (rc == 0)
			rc = begin_run(trim, block);
	}
	return rc == 0 ? take_block(trim, block) : rc;
}

static int rewrite_blocks(struct trim *trim)
{
	const struct trim_candidate *candidate = next_candidate(trim), *before;
	int rc = 0;

	while (rc == 0 && candidate != NULL && trim->written < TRIM_BYTES_MAX) {
		before = candidate;
		rc = block_reader_load(&trim->blocks, candidate->position, trim->error);
		if (rc == 0)
			rc = rewrite_block(trim, &trim->blocks.block);
		candidate = next_candidate(trim);
		if (rc == -ENOENT ||
		    (rc == 0 &&
		     candidate ==
			     before)) /* there is no block, or the candidate is in a hole already */
			return trim_damaged_at(trim, before->position);
	}
	if (rc == 0)
		rc = join_next(trim);
	return rc == 0 ? end_run(trim) : rc;
}

/* ---- the transaction ---- */

/* So many positions of the erasure are out of the tables. */
static uint32_t erased_so_far(const struct trim *trim)
{
	const struct trim_candidate *left = next_candidate(trim);

	return left != NULL ? left->stream : trim->erasure->count;
}

/* Take the ids that wait out of their rows. */
static int forget_waiting(struct trim *trim)
{
	const struct trim_waiting *all = (const struct trim_waiting *)(void *)trim->waiting.data;
	size_t count = trim->waiting.size / sizeof all[0];
	struct buffer positions;

	buffer_init(&positions);
	for (size_t i = 0; i < count; i++)
		buffer_append(&positions, &all[i].position, sizeof all[i].position);
	int rc = waiting_rows_forget(trim->read, trim->write, buffer_span(&positions), trim->error);
	buffer_close(&positions);
	trim->state->waiting -= count;
	return rc;
}

static int write_all(struct trim *trim)
{
	int rc = block_reader_open(&trim->ahead, trim->read, trim->error);

	if (rc != 0)
		return rc;
	rc = rewrite_blocks(trim);
	if (rc == 0)
		rc = trim_drop_listed(trim);
	if (rc == 0)
		rc = trim_clean_lists(trim);
	if (rc == 0)
		rc = forget_waiting(trim);
	block_reader_close(&trim->ahead);
	trim_find_empty_pages(trim);
	trim->state->horizon = trim->state->position;
	if (trim->took_last)
		trim->state->last_block = trim->last_put;
	if (trim->erasure != NULL && erased_so_far(trim) == trim->erasure->count &&
	    hidden_count(trim->pass->hidden) == 0) /* no pass is needed */
		trim->state->erased = trim->erasure->version;
	return rc == 0 ? tables_put_state(trim->write, trim->state, trim->error) : rc;
}

/* Lookups must not find an id whose record is gone. So it goes first, and comes back if the transaction fails. */
static void set_waiting(struct trim *trim, bool is_there)
{
	const struct trim_waiting *all = (const struct trim_waiting *)(void *)trim->waiting.data;

	for (size_t i = 0; i < trim->waiting.size / sizeof all[0]; i++)
		atomic_store_explicit(&all[i].place->position, is_there ? all[i].position : 0,
				      memory_order_relaxed);
}

static int write_once(struct trim *trim)
{
	int rc = kv_begin(trim->read->kv, KV_WRITE, &trim->write, trim->error);

	if (rc != 0)
		return rc;
	rc = write_all(trim);
	if (rc != 0) {
		kv_abort(trim->write);
		return rc;
	}
	set_waiting(trim, false);
	rc = kv_commit(trim->write, trim->error);
	if (rc != 0)
		set_waiting(trim, true);
	return rc;
}

static int gather_and_write(struct trim *trim)
{
	int rc = block_reader_open(&trim->blocks, trim->read, trim->error);

	if (rc != 0)
		return rc;
	rc = trim_gather(trim);
	if (rc == 0 && (trim->candidates.size > 0 || trim->erasure != NULL))
		rc = write_once(trim);
	block_reader_close(&trim->blocks);
	return rc;
}

/* Not all blocks with candidates were rewritten: the next step goes on with the first one that is left. */
static void go_back(struct trim *trim)
{
	const struct trim_candidate *left = next_candidate(trim);

	if (left == NULL)
		return;
	if (trim->pass->ended || left->position < trim->pass->next)
		trim->pass->next = left->position;
	trim->pass->ended = false;
}

static int trim_once(struct kv *kv, struct tables_state *state, struct trim_pass *pass, bool *again,
		     struct error *error)
{
	struct trim trim = {.state = state, .pass = pass, .error = error};
	int rc = kv_begin(kv, KV_READ, &trim.read, error);

	if (rc != 0)
		return rc;
	block_builder_init(&trim.builder);
	map_init(&trim.names);
	for (int kind = 0; kind < TABLES_LISTS; kind++)
		map_init(&trim.touched[kind]);
	rc = gather_and_write(&trim);
	if (trim.erasure == NULL)
		go_back(&trim);
	else if (rc == 0)
		erasures_done(pass->erasures, trim.erasure, erased_so_far(&trim),
			      clock_monotonic_ms());
	*again = trim.more || next_candidate(&trim) != NULL || trim.erasure != NULL;
	kv_abort(trim.read);
	map_close(&trim.names);
	for (int kind = 0; kind < TABLES_LISTS; kind++)
		map_close(&trim.touched[kind]);
	block_builder_close(&trim.builder);
	buffer_close(&trim.value);
	buffer_close(&trim.holes);
	buffer_close(&trim.emptied);
	buffer_close(&trim.waiting);
	buffer_close(&trim.streams);
	buffer_close(&trim.candidates);
	return rc;
}

int trim_step(struct kv *kv, struct tables_state *state, struct trim_pass *pass, bool *again,
	      struct error *error)
{
	for (;;) {
		struct tables_state stored = *state;
		struct trim_pass next = *pass;
		int rc = trim_once(kv, &stored, &next, again, error);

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

/* Passes through all that is hidden take a small part of the time. */
static void end_pass(struct store *store)
{
	struct trim_pass *pass = &store->trim_pass;
	int64_t now_ms = clock_monotonic_ms(), rest_ms = (now_ms - pass->begun_ms) * TRIM_PASS_PART;

	if (!pass->ended)
		return;
	pass->begun_ms = 0;
	atomic_store(&store->oldest_hidden, pass->oldest);
	atomic_store(&store->trim_due, pass->due);
	atomic_store(&store->trim_due_ms,
		     now_ms + (rest_ms > TRIM_PASS_MS ? rest_ms : TRIM_PASS_MS));
}

/* Whether it is time for a pass, and worth it. The tail's lock is held. */
static bool wants_pass(struct store *store)
{
	int64_t late_ms = clock_monotonic_ms() - atomic_load(&store->trim_due_ms);

	return store->durable.level >= LEVEL_ENDS && store->durable.hidden > 0 && late_ms >= 0 &&
	       (late_ms >= TRIM_IDLE_MS || atomic_load(&store->hidden_changed) ||
		store->durable.created > atomic_load(&store->trim_due));
}

/* Returns true if the records that an erasure lists are emptied, and its pass has not ended yet. */
static bool awaits_pass(struct store *store, const struct tables_state *state)
{
	return atomic_load(&store->contents.erasures.emptied) > state->erased;
}

bool store_wants_trim(struct store *store)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	const struct erasure *erasure = erasures_next(&store->contents.erasures);
	bool due = trim_is_due(&store->durable) ||
		   (erasure != NULL && erasure->record <= store->durable.position) ||
		   awaits_pass(store, &store->durable) || wants_pass(store);
	pthread_rwlock_unlock(&store->contents.tail.lock);
	return due && atomic_load(&store->trim_holds) == 0;
}

bool store_is_erasing(struct store *store)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	bool erasing = erasures_next(&store->contents.erasures) != NULL ||
		       awaits_pass(store, &store->durable);

	pthread_rwlock_unlock(&store->contents.tail.lock);
	return erasing;
}

/* Restart the pass from the first position if erasures or a backup are waiting for a full one. */
static void begin_erasure_pass(struct store *store, const struct tables_state *state)
{
	struct erasures *erasures = &store->contents.erasures;
	struct trim_pass *pass = &store->trim_pass;
	const struct erasure *next = erasures_next(erasures);
	uint64_t emptied = atomic_load(&erasures->emptied);
	bool batch_is_ready =
		awaits_pass(store, state) && (next == NULL || next->record > state->position ||
					      emptied - state->erased >= TRIM_ERASURES_PER_PASS);
	bool backup_waits =
		atomic_load(&erasures->collect_wanted) > atomic_load(&erasures->collected);

	if (pass->full_at != 0 || !(batch_is_ready || backup_waits))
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
	struct trim_pass *pass = &store->trim_pass;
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

static int trim_locked(struct store *store, struct buffer *empty_pages, bool *again,
		       struct error *error)
{
	struct tables_state state = store->durable;
	struct trim_pass *pass = &store->trim_pass;

	pass->hidden = &store->contents.hidden;
	pass->erasures = &store->contents.erasures;
	pass->waiting = &store->contents.waiting;
	pass->empty_pages = empty_pages;
	pass->waits = &store->flush_waits;
	begin_erasure_pass(store, &state);
	if (pass->begun_ms == 0) {
		pass->begun_ms = clock_monotonic_ms();
		pass->oldest = 0;
		pass->due = INT64_MAX;
		atomic_store(&store->hidden_changed, false);
		atomic_store(&store->trim_due, INT64_MIN); /* until it has ended */
	}
	int rc = trim_step(store->contents.kv, &state, pass, again, error);

	if (rc != 0) {
		error_prefix(error, "trim");
		return rc;
	}
	if (pass->removed > atomic_exchange(&store->removed, pass->removed))
		pass->begun_ms = clock_monotonic_ms();
	rc = end_erasure_pass(store, &state, error);
	if (rc != 0)
		error_prefix(error, "trim");
	end_pass(store);
	pthread_mutex_lock(&store->apply_lock);
	trim_fill_pages(&store->contents.hidden, buffer_span(empty_pages));
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	store->durable = state;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	pthread_mutex_unlock(&store->apply_lock);
	const struct erasure *next = erasures_next(pass->erasures);

	/* While a read holds up the pass, more steps would only spin. The flush thread polls as long as erasures wait. */
	if (!pass->paused)
		*again = *again || awaits_pass(store, &state) ||
			 (next != NULL && next->record <= state.position);
	return rc;
}

void store_rest_in_trim(struct store *store, bool (*rest)(void *arg), void *arg)
{
	store->trim_pass.rest = rest;
	store->trim_pass.rest_arg = arg;
}

int store_trim(struct store *store, bool *again, struct error *error)
{
	struct buffer empty_pages;
	int rc = 0;

	*again = false;
	buffer_init(&empty_pages);
	pthread_mutex_lock(&store->flush_lock);
	/* A flush that failed must be repeated first, because the state that it writes is from before this trim. */
	if (atomic_load(&store->trim_holds) == 0 && store->contents.tail.frozen == NULL)
		rc = trim_locked(store, &empty_pages, again, error);
	pthread_mutex_unlock(&store->flush_lock);
	buffer_close(&empty_pages);
	return rc;
}

void store_hold_trim(struct store *store)
{
	/* First: else steps that follow each other without a rest could leave no moment to get the lock. */
	atomic_fetch_add(&store->trim_holds, 1);
	store_lock_flush(store); /* wait until a step of a trim has ended */
	pthread_mutex_unlock(&store->flush_lock);
}

void store_release_trim(struct store *store)
{
	uint_fast64_t before = atomic_fetch_sub(&store->trim_holds, 1);

	ASSERT(before >= 1);
}
