/* Lookups as of the head, under apply_lock: in the tail first, then in the tables. The machine decides by them. */
#include "base/assert.h"
#include "base/clock.h"
#include "storage/store/store_inside.h"
#include "storage/tables/block_reader.h"
#include "storage/tables/list.h"

#include <errno.h>

int store_lookup_txn(struct store *store, struct kv_txn **txn, struct error *error)
{
	if (store->lookup == NULL) {
		int rc = kv_begin(store->contents.kv, KV_READ, &store->lookup, error);

		if (rc != 0) {
			store->lookup = NULL;
			return rc;
		}
	}
	*txn = store->lookup;
	return 0;
}

bool store_can_look_up(struct store *store)
{
	struct error error;

	if (!kv_is_in_memory(store->contents.kv))
		return false;
	if (store->lookup == NULL &&
	    kv_begin(store->contents.kv, KV_READ_TRY, &store->lookup, &error) != 0)
		store->lookup = NULL;
	return store->lookup != NULL;
}

void store_end_lookup(struct store *store)
{
	if (store->lookup != NULL)
		kv_abort(store->lookup);
	store->lookup = NULL;
}

void store_know_count(const struct store *store, struct span stream, struct stream_facts *facts)
{
	if (facts->max_count_as_of == store->retentions.noted + 1)
		return;
	facts->max_count = retentions_max_count(&store->retentions, stream);
	facts->max_count_as_of = store->retentions.noted + 1;
}

int store_find_stream(struct store *store, struct span name, struct stream_facts *facts,
		      struct error *error)
{
	struct kv_txn *txn;
	struct tables_key key;
	struct tables_row row = {0};

	if (stream_cache_get(&store->cache, name, facts)) {
		store_know_count(store, name, facts);
		return 0;
	}
	if (!tail_find_stream(&store->contents.tail, name, &row.facts) &&
	    store->durable.position > 0) {
		int rc = store_lookup_txn(store, &txn, error);

		if (rc == 0)
			rc = tables_get_row(txn, TABLES_STREAMS, name, &key, &row, error);
		if (rc != 0 && rc != -ENOENT)
			return rc;
	}
	*facts = row.facts;
	store_know_count(store, name, facts);
	stream_cache_put(&store->cache, name, facts);
	return 0;
}

bool store_id_is_beyond_tables(const struct store *store, const uint8_t *id)
{
	return uuid_is_v7(id) ? uuid_compare(id, store->durable.greatest_v7) > 0
			      : id_filter_lacks(&store->known_ids, id);
}

int store_find_id(struct store *store, const uint8_t id[UUID_BYTES], uint64_t *position,
		  struct error *error)
{
	struct kv_txn *txn;
	uint64_t found = tail_find_id(&store->contents.tail, id);

	if (found == 0 && store->durable.position > 0 && !store_id_is_beyond_tables(store, id)) {
		int rc = store_lookup_txn(store, &txn, error);

		/* In this order: the collector takes an id away before the record that it leads to. */
		if (rc == 0)
			found = waiting_ids_find(&store->contents.waiting, id);
		if (rc == 0 && found == 0)
			rc = tables_get_id(txn, id, &found, error);
		if (rc != 0 && rc != -ENOENT)
			return rc;
	}
	*position = found;
	return 0;
}

int store_find_hash(struct store *store, uint64_t position, uint64_t *hash, struct error *error)
{
	const struct tail_record *record = tail_find(&store->contents.tail, position);
	const struct hole *found =
		record == NULL ? tail_find_hole(&store->contents.tail, position) : NULL;
	struct hole hole;
	struct kv_txn *txn;
	int rc = 0;

	if (record != NULL) {
		*hash = record->hash;
		return 0;
	}
	if (found == NULL) {
		rc = store_lookup_txn(store, &txn, error);
		if (rc == 0)
			rc = block_read_one(txn, position, NULL, hash, &hole, error);
		if (rc == -ENOENT)
			return tables_damage(store->contents.kv, error,
					     "position %llu in the 'block' table",
					     (unsigned long long)position);
		if (rc != -ENODATA)
			return rc;
		found = &hole;
	}
	*hash = found->hash_after;
	return found->last == position ? 0 : -ENODATA;
}

static int view_find_stream(void *arg, struct span name, struct stream_facts *facts,
			    struct error *error)
{
	return store_find_stream(arg, name, facts, error);
}

static int view_find_id(void *arg, const uint8_t *id, uint64_t *position, struct error *error)
{
	return store_find_id(arg, id, position, error);
}

static int view_read(void *arg, uint64_t position, struct buffer *into, struct error *error)
{
	struct store *store = arg;
	const struct tail_record *record = tail_find(&store->contents.tail, position);
	struct hole hole;
	struct kv_txn *txn;
	uint64_t hash;

	if (record != NULL) {
		buffer_append(into, record->bytes, record->size);
		return 0;
	}
	int rc = store_lookup_txn(store, &txn, error);
	if (rc == 0)
		rc = block_read_one(txn, position, into, &hash, &hole, error);
	if (rc == -ENOENT || rc == -ENODATA)
		rc = tables_damage(store->contents.kv, error,
				   "an index points to position %llu, where no record exists",
				   (unsigned long long)position);
	return rc;
}

/* The record must exist. */
static int find_written(struct store *store, uint64_t position, int64_t *written,
			struct error *error)
{
	const struct tail_record *record = tail_find(&store->contents.tail, position);
	struct kv_txn *txn;

	if (record != NULL) {
		*written = record_written(tail_sealed(record));
		return 0;
	}
	int rc = store_lookup_txn(store, &txn, error);

	return rc == 0 ? block_read_written(txn, position, written, error) : rc;
}

int store_is_forgotten(struct store *store, uint64_t position, int64_t now, bool *forgotten,
		       struct error *error)
{
	struct stream_facts facts;
	struct buffer record;
	int64_t written = 0;

	*forgotten = false;
	if (!is_hidden(&store->contents.hidden, position))
		return 0;
	buffer_init(&record);
	int rc = view_read(store, position, &record, error);
	if (rc == 0)
		rc = store_find_stream(store, record_stream(record.data), &facts, error);
	if (rc == 0)
		rc = find_written(store, position, &written, error);
	if (rc == 0)
		*forgotten =
			stream_has_forgotten(&facts, record_version(record.data), written, now);
	buffer_close(&record);
	return rc;
}

static int view_is_forgotten(void *arg, uint64_t position, bool *forgotten, struct error *error)
{
	struct store *store = arg;

	return store_is_forgotten(store, position, store->contents.head.created, forgotten, error);
}

static int listed_position(struct store *store, struct span stream, uint64_t version,
			   uint64_t *position, struct error *error)
{
	struct list_reader list;
	struct kv_txn *txn;
	int rc = store_lookup_txn(store, &txn, error);

	if (rc == 0)
		rc = list_reader_open(&list, txn, TABLES_STREAMS, stream, error);
	if (rc == 0) {
		rc = version <= list.row.facts.version
			     ? list_reader_get(&list, version, position, error)
			     : -ENOENT;
		list_reader_close(&list);
	}
	if (rc == -ENOENT)
		rc = tables_damage(store->contents.kv, error,
				   "version %llu of stream %.*s is missing from the 'stream' table",
				   (unsigned long long)version,
				   (int)(stream.size < 100 ? stream.size : 100),
				   (const char *)stream.data);
	return rc;
}

static int view_read_version(void *arg, struct span stream, uint64_t version, struct buffer *into,
			     struct error *error)
{
	struct store *store = arg;
	const struct tail_record *record =
		tail_find_version(&store->contents.tail, stream, version);
	uint64_t position;

	if (record != NULL) {
		buffer_append(into, record->bytes, record->size);
		return 0;
	}
	int rc = listed_position(store, stream, version, &position, error);
	return rc != 0 ? rc : view_read(store, position, into, error);
}

static int view_find_match(void *arg, const struct query *query, uint64_t after,
			   struct match_budget *budget, uint64_t *position, struct error *error)
{
	struct store *store = arg;
	int64_t begun_ns = clock_monotonic_ns();
	int rc = store_find_match(store, query, after, budget, position, error);

	store->condition_ns += (uint64_t)(clock_monotonic_ns() - begun_ns);
	return rc;
}

struct machine_view store_view(struct store *store)
{
	return (struct machine_view){.arg = store,
				     .tag_rules = &store->tag_rules,
				     .find_stream = view_find_stream,
				     .find_id = view_find_id,
				     .is_forgotten = view_is_forgotten,
				     .read = view_read,
				     .read_version = view_read_version,
				     .find_match = view_find_match};
}
