/*
 * The store: open and close, status, identity, flush.
 *
 *   store_apply ─► active part of the tail ─ freeze ─► frozen part ─ flush_generation ─► tables ─ finish_flush ─► dropped
 *
 * While the frozen part is written, commands go on being applied to the new active one. After a flush that failed the
 * frozen part stays, and the next flush writes it first.
 */
#include "storage/store/store.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "base/text.h"
#include "base/thread.h"
#include "storage/flush/flush.h"
#include "storage/store/store_inside.h"
#include "storage/tables/hidden_pages.h"
#include "storage/tables/old_files.h"
#include "storage/tables/waiting_rows.h"

#include <errno.h>
#include <sys/param.h>

/* A small tail is written ahead in small pieces, too: 1/64 of it in one transaction. */
#define AHEAD_PART 64
/*
 * A 32nd as many random ids wait as the tail has bytes, which is 3/4 of its memory. A start reads them, so there is a bound,
 * whatever the tail has.
 */
#define WAITING_PART 32
#define WAITING_MAX  (UINT64_C(4) << 20)
/*
 * While the ID filter is being built, each flush reads KNOWN_ROWS_MIN rows of event_id, and KNOWN_ROWS_EACH more for each
 * new random ID. If the tail has room to spare, it reads KNOWN_ROWS_MIN rows up to KNOWN_EXTRA_STEPS more times.
 */
#define KNOWN_ROWS_MIN    65536
#define KNOWN_ROWS_EACH   8
#define KNOWN_EXTRA_STEPS 64

/* ---- open and close ---- */

static int load_identity(struct store *store, struct kv_txn *txn, struct error *error)
{
	int rc = tables_get_identity(txn, &store->identity, error);

	store->has_identity = rc == 0;
	return rc == -ENOENT ? 0 : rc;
}

/* Tables without a state must have no records. Otherwise a store that lost its state would pass for a new one. */
static int check_empty(struct store *store, struct kv_txn *txn, struct error *error)
{
	struct kv_scan scan;
	int rc = kv_scan_open(&scan, txn, KV_BLOCK, span_of(NULL, 0), error);

	if (rc == 0)
		rc = tables_damage(store->contents.kv, error,
				   "the database state is missing from the 'meta' table");
	return kv_scan_close(&scan, rc);
}

static int load_hidden(struct store *store, struct kv_txn *txn, struct error *error)
{
	struct hidden *hidden = &store->contents.hidden;
	int rc = hidden_read(txn, hidden, error);

	if (rc == 0 && hidden_count(hidden) != store->durable.hidden)
		rc = tables_damage(
			store->contents.kv, error,
			"the 'meta' table marks %llu positions as logically deleted, expected %llu",
			(unsigned long long)hidden_count(hidden),
			(unsigned long long)store->durable.hidden);
	return rc;
}

static int look_for_life(struct store *store, struct kv_txn *txn, struct error *error)
{
	static const char *const firsts[] = {ERASURE_STREAM, LIFE_PREFIX, LIFE_TRUNCATIONS_PREFIX};
	struct kv_cursor *cursor;
	struct kv_pair pair;
	bool found = false;
	int rc = kv_cursor_open(txn, KV_STREAM, &cursor, error);

	if (rc != 0)
		return rc;
	for (size_t i = 0; rc == 0 && !found && i < sizeof firsts / sizeof firsts[0]; i++) {
		rc = kv_cursor_seek(cursor, KV_AT_LEAST, span_of_string(firsts[i]), &pair, error);
		found = rc == 0 && (erasure_is_stream(pair.key) || life_is_stream(pair.key));
	}
	atomic_init(&store->has_life, found);
	kv_cursor_close(cursor);
	return rc == -ENOENT ? 0 : rc;
}

/* The filter only saves lookups, so a corrupt copy is no reason to stop. */
static int load_filter(struct store *store, struct kv_txn *txn, struct error *error)
{
	int rc = id_filter_load(&store->known.filter, txn, &store->durable, error);

	if (rc == -EBADMSG)
		log_warn("store", "rebuilding the ID filter", "reason=\"%s\"", error->message);
	store->known.is_whole = store->known.filter.count > 0;
	store->known_ids = store->known.filter;
	return rc == -EBADMSG ? 0 : rc;
}

static int load_all(struct store *store, struct kv_txn *txn, struct error *error)
{
	int rc = load_identity(store, txn, error);

	if (rc == 0)
		rc = load_hidden(store, txn, error);
	if (rc == 0 && store->durable.position > 0)
		rc = store_load_erasures(store, txn, error);
	if (rc == 0)
		rc = retentions_read(txn, &store->retentions, error);
	if (rc == 0 && store->durable.position > 0)
		rc = store_load_tag_rules(store, txn, error);
	if (rc == 0)
		rc = look_for_life(store, txn, error);
	if (rc == 0)
		rc = waiting_rows_read(txn, &store->durable, &store->contents.waiting, error);
	if (rc == 0)
		rc = load_filter(store, txn, error);
	return rc;
}

static int load_state(struct store *store, struct error *error)
{
	struct kv_txn *txn;
	int rc = kv_begin(store->contents.kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	rc = tables_get_state(txn, &store->durable, error);
	if (rc == -ENOENT) {
		store->durable = (struct tables_state){0};
		rc = check_empty(store, txn, error);
	}
	if (rc == 0)
		rc = load_all(store, txn, error);
	kv_abort(txn);
	return rc;
}

static uint64_t tail_bytes_now(const struct store *store)
{
	return atomic_load_explicit(&store->contents.tail.bytes, memory_order_relaxed);
}

/*
 * A flush is urgent if appends could soon find the tail full: it is nearly full already, or it grows at more than half
 * the speed of the flush. An ingest waits for its flushes, so those are always urgent.
 */
static bool is_flush_urgent(void *arg, uint64_t written_bytes)
{
	const struct store *store = arg;
	uint64_t bytes = tail_bytes_now(store);

	return store->frozen.ingesting || bytes > store->tail_bytes_max / 4 * 3 ||
	       bytes > store->tail_bytes_before_flush + written_bytes / 2 +
			       store->flush_blocks.ahead_bytes;
}

static void init_flush(struct store *store)
{
	uint64_t ahead_bytes = store->tail_bytes_max / AHEAD_PART;
	uint64_t waiting = store->tail_bytes_max / WAITING_PART;

	if (ahead_bytes > LIMIT_FLUSH_AHEAD_BYTES)
		ahead_bytes = LIMIT_FLUSH_AHEAD_BYTES;
	if (waiting > WAITING_MAX)
		waiting = WAITING_MAX;
	flush_blocks_init(&store->flush_blocks, ahead_bytes, (uint32_t)waiting, is_flush_urgent,
			  store);
}

static void free_waiting(struct store *store)
{
	waiting_ids_free(&store->contents.waiting, &(struct waiting_ids){.run_count = 0});
}

int store_open(struct store **result, const struct store_options *options, struct error *error)
{
	struct store *store = memory_zeroed(1, sizeof *store);
	const struct tables_state *durable = &store->durable;
	const struct machine_view view = store_view(store);

	ASSERT(options->tail_bytes_max > 0);
	store->contents.kv = options->kv;
	store->tail_bytes_max = options->tail_bytes_max;
	store->ration.tail_bytes_max = options->tail_bytes_max;
	store->packing = options->packing;
	store->packer.window_bytes = options->packing.uncompressed_bytes;
	erasures_init(&store->contents.erasures, &store->contents.hidden);
	int rc = load_state(store, error);
	if (rc == 0)
		rc = flush_blocks_forget(store->contents.kv, durable->last_block, error);
	if (rc != 0) {
		hidden_close(&store->contents.hidden);
		erasures_close(&store->contents.erasures);
		retentions_close(&store->retentions);
		kept_rules_close(&store->tag_rules);
		free_waiting(store);
		id_filter_close(&store->known.filter);
		kv_close(store->contents.kv);
		memory_free(store);
		return rc;
	}
	store->contents.head = (struct machine_head){
		.position = durable->position, .created = durable->created, .hash = durable->hash};
	store->applied_index = durable->applied_index;
	store->applied_position = durable->position;
	store->stream_count = durable->lists[TABLES_STREAMS];
	store->contents.event_count = durable->events;
	store->last_event = durable->last_event;
	atomic_init(&store->contents.last_rewrite, MAX(durable->position, durable->horizon));
	store->ingesting = durable->ingesting;
	store->horizon = durable->horizon;
	atomic_init(&store->contents.complete_from, durable->ingesting ? durable->horizon : 0);
	if (durable->ingesting && durable->position > 0) /* the head may be inside an append */
		store_ingest_target(store, durable->position + 1);
	atomic_init(&store->level, level_of(durable->level));
	store->level_highest = options->level_highest > 0 ? options->level_highest : LEVEL_HIGHEST;
	atomic_init(&store->allows_packing, durable->level >= LEVEL_REVISED);
	atomic_init(&store->head_position, durable->position);
	pthread_mutex_init(&store->flush_lock, NULL);
	pthread_mutex_init(&store->apply_lock, NULL);
	pthread_mutex_init(&store->retentions_lock, NULL);
	init_flush(store);
	tail_init(&store->contents.tail, &store->contents.head);
	thread_lock_init(&store->contents.sight);
	counted_init(&store->contents.counted);
	count_cache_init(&store->contents.count_cache);
	notices_init(&store->contents.notices);
	stream_cache_init(&store->cache, memory_budgets.stream_cache_bytes);
	store->machine = machine_new(&view);
	store->copied_until = durable->horizon;
	if (atomic_load(&store->contents.erasures.last) > durable->scrubbed)
		rc = store_find_lacking(store, error);
	store_end_lookup(store);
	if (rc != 0) {
		store_close(store);
		return rc;
	}
	*result = store;
	return 0;
}

void store_close(struct store *store)
{
	ASSERT(store->lookup == NULL);
	store_drop_prepared(store, 0);
	warm_close(&store->warm);
	machine_free(store->machine);
	matcher_free(&store->matcher);
	lost_tags_clear(&store->lost_tags);
	buffer_close(&store->counts);
	stream_cache_close(&store->cache);
	tail_close(&store->contents.tail);
	hidden_close(&store->contents.hidden);
	erasures_close(&store->contents.erasures);
	retentions_close(&store->retentions);
	kept_rules_close(&store->tag_rules);
	free_waiting(store);
	hidden_close(&store->gc_gone);
	hidden_close(&store->gc_tagless);
	hidden_close(&store->gc_marked);
	id_filter_close(&store->known.filter);
	oldest_close(&store->oldest);
	counted_close(&store->contents.counted);
	count_cache_close(&store->contents.count_cache);
	notices_close(&store->contents.notices);
	pthread_rwlock_destroy(&store->contents.sight);
	flush_blocks_close(&store->flush_blocks);
	pthread_mutex_destroy(&store->retentions_lock);
	pthread_mutex_destroy(&store->apply_lock);
	pthread_mutex_destroy(&store->flush_lock);
	kv_close(store->contents.kv);
	memory_free(store);
}

uint64_t store_reclaimable_bytes(struct store *store)
{
	return kv_free_bytes(store->contents.kv);
}

uint64_t store_reusable_bytes(struct store *store)
{
	struct kv *kv = store->contents.kv;
	uint64_t free_bytes = kv_free_bytes(kv);
	uint64_t scattered_bytes = free_bytes > 0 ? old_files_database_bytes(kv->name) / 20 : 0;

	return free_bytes > scattered_bytes ? free_bytes - scattered_bytes : 0;
}

uint64_t store_id_bytes(struct store *store)
{
	return kv_table_bytes(store->contents.kv, KV_EVENT_ID);
}

uint64_t store_stream_bytes(struct store *store)
{
	return kv_table_bytes(store->contents.kv, KV_STREAM);
}

uint64_t store_tag_bytes(struct store *store)
{
	return kv_table_bytes(store->contents.kv, KV_TAG);
}

void store_note_rewrite(struct store *store)
{
	store->contents.last_rewrite =
		MAX(store->contents.last_rewrite, store->contents.head.position + 1);
}

uint64_t store_last_rewrite(struct store *store)
{
	return store->contents.last_rewrite;
}

uint64_t store_last_event(struct store *store)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	uint64_t position = store->last_event;

	pthread_rwlock_unlock(&store->contents.tail.lock);
	return position;
}

void store_note_system(struct store *store, struct span record)
{
	struct span stream = record_stream(record.data), name;
	enum retention_kind kind;
	struct record parsed;

	if (store->account_watcher != NULL && system_is_access_stream(stream))
		store->account_watcher(store->account_watcher_arg, record);
	notices_note(&store->contents.notices, record.data);
	if (kept_rules_is_stream(stream))
		store_note_tag_rules(store, record);
	if (life_is_stream(stream) || erasure_is_stream(stream))
		atomic_store_explicit(&store->has_life, true, memory_order_release);
	if (life_is_undelete(record)) {
		pthread_mutex_lock(&store->retentions_lock);
		retentions_note_undelete(&store->retentions, life_stream(stream));
		pthread_mutex_unlock(&store->retentions_lock);
		atomic_store(&store->retention_position, record_position(record.data));
		atomic_store(&store->undelete_position, record_position(record.data));
	} else if (life_is_tombstone(record)) {
		pthread_mutex_lock(&store->retentions_lock);
		retentions_end(&store->retentions, life_stream(stream));
		pthread_mutex_unlock(&store->retentions_lock);
	}
	if (!retention_is_stream(stream, &kind, &name) || record_parse(record, &parsed) != 0)
		return;
	pthread_mutex_lock(&store->retentions_lock);
	retentions_note(&store->retentions, &parsed);
	pthread_mutex_unlock(&store->retentions_lock);
	atomic_store_explicit(&store->retention_position, parsed.position, memory_order_release);
}

bool store_has_retention(struct store *store)
{
	pthread_mutex_lock(&store->retentions_lock);
	bool found = store->retentions.noted > 0;

	pthread_mutex_unlock(&store->retentions_lock);
	return found;
}

uint64_t store_last_retention(struct store *store)
{
	return atomic_load_explicit(&store->retention_position, memory_order_acquire);
}

uint64_t store_last_undelete(struct store *store)
{
	return atomic_load(&store->undelete_position);
}

void store_find_policy(struct store *store, store_policy_visitor *visit, void *arg)
{
	bool is_found = false;

	pthread_mutex_lock(&store->retentions_lock);
	for (enum retention_kind kind = 0; kind < RETENTION_KINDS; kind++) {
		const struct map *names = &store->retentions.names[kind];
		const struct retention_setting *settings =
			(const void *)store->retentions.settings[kind].data;

		for (uint32_t i = 0; !is_found && i < names->count; i++)
			is_found = visit(arg, kind, map_key(names, &names->entries[i]),
					 &settings[names->entries[i].value]);
	}
	pthread_mutex_unlock(&store->retentions_lock);
}

bool store_policy_may_have_counted(const struct retention_setting *setting)
{
	return setting->retention.max_count > 0 || setting->revision > 1;
}

bool store_may_have_counted(struct store *store, struct span stream)
{
	struct span category = text_category(stream);
	struct retention_setting own, inherited = {0};

	pthread_mutex_lock(&store->retentions_lock);
	own = retentions_get(&store->retentions, RETENTION_STREAM, stream);
	if (category.size > 0)
		inherited = retentions_get(&store->retentions, RETENTION_CATEGORY, category);
	pthread_mutex_unlock(&store->retentions_lock);
	return store_policy_may_have_counted(&own) || store_policy_may_have_counted(&inherited);
}

bool store_has_count_limit(struct store *store, struct span stream)
{
	pthread_mutex_lock(&store->retentions_lock);
	const uint64_t count = retentions_max_count(&store->retentions, stream);

	pthread_mutex_unlock(&store->retentions_lock);
	return count > 0;
}

bool store_has_life(struct store *store)
{
	return atomic_load_explicit(&store->has_life, memory_order_acquire);
}

void store_watch_accounts(struct store *store, void (*watcher)(void *arg, struct span record),
			  void *arg)
{
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	store->account_watcher = watcher;
	store->account_watcher_arg = arg;
	pthread_rwlock_unlock(&store->contents.tail.lock);
}

void store_check(const struct store *store)
{
	const struct contents *contents = &store->contents;
	const struct tables_state *durable = &store->durable;
	uint64_t head = contents->head.position;

	tail_check(&contents->tail);
	ASSERT(contents->tail.active->next_position == head + 1);
	ASSERT(tail_first_position(&contents->tail) == durable->position + 1);
	ASSERT(store->applied_index >= durable->applied_index);
	ASSERT(contents->event_count <= head && store->last_event <= head);
	ASSERT(store->lookup == NULL); /* each command ends its own */
}

void store_get_status(struct store *store, struct store_status *status)
{
	uint64_t limit = atomic_load(&store->packer.limit);

	pthread_rwlock_rdlock(&store->contents.tail.lock);
	uint64_t packed = store->durable.packed > 0 ? store->durable.packed - 1 : 0;

	*status = (struct store_status){
		.applied_index = store->applied_index,
		.applied_position = store->applied_position,
		.head = store->contents.head.position,
		.created = store->contents.head.created,
		.hash = store->contents.head.hash,
		.durable_index = store->durable.applied_index,
		.durable_position = store->durable.position,
		.tail_bytes = tail_bytes_now(store),
		.tail_records = tail_records(&store->contents.tail),
		.stream_count = store->stream_count,
		.event_count = store->contents.event_count,
		.flushes = store->flushes,
		.flushed_records = store->flushed_records,
		.tag_misses = atomic_load(&store->tag_misses),
		.flush_ns = store->flush_ns,
		.removed = atomic_load(&store->removed),
		.sweeps_ids = atomic_load(&store->gc_sweeps_ids),
		.ingesting = store->ingesting || store->durable.ingesting,
		.packed = packed,
		.pack_wanted = limit > packed ? limit - 1 : packed,
		.superseded = store->durable.superseded,
		.erased = store->durable.erased,
		.scrubbed = store->durable.scrubbed,
		.scrub_ms = store->scrub_ms,
		.oldest_hidden = atomic_load(&store->oldest_hidden),
		.horizon = store->horizon > store->durable.horizon ? store->horizon
								   : store->durable.horizon,
	};
	pthread_rwlock_unlock(&store->contents.tail.lock);
}

uint64_t store_head(struct store *store)
{
	return atomic_load_explicit(&store->head_position, memory_order_acquire);
}

uint32_t store_level(struct store *store)
{
	return (uint32_t)atomic_load_explicit(&store->level, memory_order_acquire);
}

void store_raise_level(struct store *store, uint32_t level)
{
	if (level > store_level(store))
		atomic_store_explicit(&store->level, level, memory_order_release);
}

bool store_is_full(struct store *store)
{
	return atomic_load_explicit(&store->contents.tail.bytes, memory_order_relaxed) >
	       store->tail_bytes_max;
}

bool store_is_cached(struct store *store)
{
	return kv_is_in_memory(store->contents.kv);
}

uint64_t store_pace(struct store *store)
{
	uint64_t pace = ration_pace(&store->ration, clock_monotonic_ms(), tail_bytes_now(store));

	return pace - pace / 3; /* the rest goes to the tail's indexes */
}

/* ---- identity ---- */

bool store_is_corrupt(struct store *store)
{
	return store->contents.kv->is_corrupt;
}

int store_get_identity(struct store *store, struct store_identity *identity, struct error *error)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	bool has_identity = store->has_identity;
	if (has_identity)
		*identity = store->identity;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	return has_identity
		       ? 0
		       : error_set(error, -ENODATA,
				   "store %s has not been assigned a cluster ID and a node ID yet",
				   store->contents.kv->name);
}

void store_lock_flush(struct store *store)
{
	atomic_fetch_add(&store->flush_waits, 1);
	pthread_mutex_lock(&store->flush_lock);
	atomic_fetch_sub(&store->flush_waits, 1);
}

void store_set_durable(struct store *store, const struct tables_state *state)
{
	pthread_mutex_lock(&store->apply_lock);
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	store->durable = *state;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	pthread_mutex_unlock(&store->apply_lock);
}

int store_set_identity(struct store *store, const struct store_identity *identity,
		       struct error *error)
{
	store_lock_flush(store);
	int rc = store->has_identity ? error_set(error, -EEXIST,
						 "cannot assign a cluster ID and a node ID to "
						 "store %s: they are already set",
						 store->contents.kv->name)
				     : tables_write_identity(store->contents.kv, identity, error);
	if (rc == 0) {
		pthread_mutex_lock(&store->apply_lock);
		pthread_rwlock_wrlock(&store->contents.tail.lock);
		store->identity = *identity;
		store->has_identity = true;
		pthread_rwlock_unlock(&store->contents.tail.lock);
		pthread_mutex_unlock(&store->apply_lock);
	}
	pthread_mutex_unlock(&store->flush_lock);
	return rc;
}

/* ---- flush ---- */

/* Freeze the active part of the tail. False: nothing has changed since the last flush. */
static bool freeze(struct store *store)
{
	bool changed;

	pthread_mutex_lock(&store->apply_lock);
	store_check(store);
	store_drop_prepared(store, STORE_PREPARED_MAX);
	changed = store->contents.head.position != store->durable.position ||
		  store->applied_index != store->durable.applied_index ||
		  store->ingesting != store->durable.ingesting;
	if (changed) {
		pthread_rwlock_wrlock(&store->contents.tail.lock);
		tail_freeze(&store->contents.tail, &store->contents.head);
		hidden_take_changes(&store->contents.hidden, &store->contents.tail.frozen->hidden);
		if (store->contents.tail.frozen->hidden.size > 0)
			atomic_store(&store->hidden_changed, true);
		pthread_rwlock_unlock(&store->contents.tail.lock);
		store->frozen = store->durable;
		store->frozen.applied_index = store->applied_index;
		store->frozen.position = store->contents.head.position;
		store->frozen.created = store->contents.head.created;
		store->frozen.hash = store->contents.head.hash;
		store->frozen.events = store->contents.event_count;
		store->frozen.last_event = store->last_event;
		store->frozen.ingesting = store->ingesting;
		store->frozen.level = store_level(store);
		store->frozen.hidden = hidden_count(&store->contents.hidden);
		if (store->horizon > store->frozen.horizon)
			store->frozen.horizon = store->horizon;
	}
	pthread_mutex_unlock(&store->apply_lock);
	return changed;
}

static bool tail_has_room_to_spare(struct store *store)
{
	return atomic_load_explicit(&store->contents.tail.bytes, memory_order_relaxed) <
	       store->tail_bytes_max / 4;
}

/*
 * Continues to build the ID filter, if the previous flush had random IDs. Until the filter is complete, each random ID
 * may cost a disk read. That slows appends down, so the progress must not depend on their rate alone.
 */
static int learn_ids(struct store *store, struct error *error)
{
	uint64_t count = store->flush_blocks.ids.others.size / sizeof(struct placed_id);
	uint64_t rows = KNOWN_ROWS_MIN + KNOWN_ROWS_EACH * count;
	uint32_t steps = 0;
	int rc;

	if (count == 0)
		return 0;
	do {
		rc = id_filter_make(&store->known, &store->contents.waiting, store->contents.kv,
				    rows, error);
		rows = KNOWN_ROWS_MIN;
	} while (rc == 0 && steps++ < KNOWN_EXTRA_STEPS && tail_has_room_to_spare(store));
	return rc;
}

/* The random ids of a flush that is durable become known before they leave the tail. */
static void know_ids(struct store *store)
{
	const struct buffer *others = &store->flush_blocks.ids.others;
	const struct placed_id *ids = (const struct placed_id *)(const void *)others->data;

	id_filter_add(&store->known.filter, ids, others->size / sizeof ids[0]);
}

static void finish_flush(struct store *store, const struct tables_state *stored, int64_t started_ns)
{
	struct waiting_ids waiting = store->contents.waiting;

	pthread_mutex_lock(&store->apply_lock);
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	struct tail_generation *generation = tail_drop(&store->contents.tail);
	store->contents.waiting = store->flush_blocks.ids.waiting;
	if (store->known.is_whole)
		store->known_ids = store->known.filter;
	store->durable = *stored;
	if (stored->level >= LEVEL_REVISED)
		atomic_store(&store->allows_packing, true);
	store->flushes++;
	store->flushed_records += generation->count;
	store->flush_ns += (uint64_t)(clock_monotonic_ns() - started_ns);
	pthread_rwlock_unlock(&store->contents.tail.lock);
	pthread_mutex_unlock(&store->apply_lock);
	waiting_ids_free(&waiting, &store->contents.waiting);
	tail_recycle(&store->contents.tail, generation);
}

static int flush_frozen(struct store *store, struct error *error)
{
	struct tables_state state = store->frozen;
	int64_t started_ns = clock_monotonic_ns();
	uint64_t names = 0;

	for (int kind = 0; kind < TABLES_LISTS; kind++)
		names += store->contents.tail.frozen->names[kind].map.count;
	store->tail_bytes_before_flush = tail_bytes_now(store);
	ration_begin(&store->ration, started_ns / 1000000, store->tail_bytes_before_flush, names);
	int rc = learn_ids(store, error);

	store->flush_blocks.ids.filter = store->known.is_whole ? &store->known.filter : NULL;
	if (rc == 0)
		rc = flush_generation(store->contents.kv, store->contents.tail.frozen,
				      &store->flush_blocks, &store->contents.waiting, &state,
				      error);
	ration_end(&store->ration, clock_monotonic_ms());
	if (rc != 0) {
		error_prefix(error, "flush");
		return rc;
	}
	bool was_ingesting = store->durable.ingesting;

	know_ids(store);
	notices_release(&store->contents.notices,
			buffer_span(&store->contents.tail.frozen->hidden));
	finish_flush(store, &state, started_ns);
	packer_note_flush(&store->packer, store->flush_blocks.added_bytes);
	return store_pack_backlog(store, was_ingesting, error);
}

static bool has_failed(struct store *store)
{
	pthread_mutex_lock(&store->apply_lock);
	bool failed = store->failed;
	pthread_mutex_unlock(&store->apply_lock);
	return failed;
}

int store_flush(struct store *store, struct error *error)
{
	int rc = 0;

	store_lock_flush(store);
	if (has_failed(store))
		rc = error_set(error, -ESHUTDOWN,
			       "store %s is unavailable because it stopped after an earlier error",
			       store->contents.kv->name);
	if (rc == 0 && store->contents.tail.frozen !=
			       NULL) /* an earlier flush failed: its part is written first */
		rc = flush_frozen(store, error);
	if (rc == 0 && freeze(store))
		rc = flush_frozen(store, error);
	pthread_mutex_unlock(&store->flush_lock);
	return rc;
}

void store_get_manifest(struct store *store, struct manifest *manifest)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	*manifest = (struct manifest){
		.applied_index = store->durable.applied_index,
		.position = store->durable.position,
		.created = store->durable.created,
		.hash = store->durable.hash,
		.level = level_of(store->durable.level),
	};
	memcpy(manifest->cluster_id, store->identity.cluster_id, CLUSTER_ID_BYTES);
	pthread_rwlock_unlock(&store->contents.tail.lock);
}
