/*
 * What the record of an erasure (format/erasure.h) does, while it is applied or ingested: reads leave out what it names from
 * then on, and the snapshots that may hold the same are empty.
 */
#include "base/assert.h"
#include "base/mp.h"
#include "storage/format/reasons.h"
#include "storage/store/store_inside.h"
#include "storage/tables/block_reader.h"
#include "storage/tables/list.h"

#include <errno.h>

static int refuse(struct error *error)
{
	return error_set(error, -EBADMSG,
			 "a stored erasure record is corrupt and cannot be parsed");
}

/* What each_stream calls: append where the records of a stream of snapshots are (struct erased_place). */
typedef int list_snapshots(void *arg, struct span stream, uint64_t from, struct buffer *places,
			   struct error *error);

static void add_place(struct buffer *places, uint64_t position, uint64_t from)
{
	const struct erased_place place = {.position = position, .snapshot_from = from};

	buffer_append(places, &place, sizeof place);
}

struct listed {
	struct kv_txn *txn;
	uint64_t before; /* later snapshots are in the tail, or came after the erasure */
};

static int list_in_tables(void *arg, struct span stream, uint64_t from, struct buffer *places,
			  struct error *error)
{
	const struct listed *listed = arg;
	struct list_reader list;
	uint64_t position = 0;
	int rc = list_reader_open(&list, listed->txn, TABLES_STREAMS, stream, error);

	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	for (uint64_t version = list.row.facts.first_version;
	     rc == 0 && version <= list.row.facts.version && position < listed->before; version++) {
		rc = list_reader_get(&list, version, &position, error);
		if (rc == 0 && position < listed->before)
			add_place(places, position, from);
	}
	list_reader_close(&list);
	return rc;
}

/* By positions: where records were taken over, versions may jump, and tell no longer where a record is listed. */
static int list_at_head(void *arg, struct span stream, uint64_t from, struct buffer *places,
			struct error *error)
{
	struct store *store = arg;
	const struct tail *tail = &store->contents.tail;
	const struct tail_generation *generations[] = {tail->frozen, tail->active};
	struct listed tables = {.before = tail_first_position(tail)};
	int rc = store_lookup_txn(store, &tables.txn, error);

	if (rc == 0)
		rc = list_in_tables(&tables, stream, from, places, error);
	for (size_t i = 0; rc == 0 && i < sizeof generations / sizeof generations[0]; i++) {
		const struct tail_list *list =
			generations[i] != NULL
				? tail_find_list(generations[i], TABLES_STREAMS, stream)
				: NULL;

		for (uint32_t at = 0; list != NULL && at < list->count; at++)
			add_place(places, tail_position(generations[i], tail_places(list)[at]),
				  from);
	}
	return rc;
}

/*
 * From now on pages for other nodes have these events emptied. Who takes them over must not decide commands from before the
 * erasure, which found the events as they were.
 */
static void move_horizon(struct store *store, uint64_t position)
{
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	if (position > store->horizon)
		store->horizon = position;
	pthread_rwlock_unlock(&store->contents.tail.lock);
}

/* Snapshots of the streams that the erasure names. Which of them go, is seen when they are looked at: erasure_takes(). */
static int each_stream(const struct erasure_record *erasure, list_snapshots *list, void *arg,
		       struct buffer *places, struct error *error)
{
	struct span streams = erasure->snapshots;
	struct span stream;
	uint64_t from;
	struct buffer name;
	int rc = 0;

	buffer_init(&name);
	while (rc == 0 && erasure_next_snapshots(&streams, &stream, &from)) {
		buffer_clear(&name);
		system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, &name);
		rc = list(arg, buffer_span(&name), from > 0 ? from : 1, places, error);
	}
	buffer_close(&name);
	return rc;
}

/*
 * ---- failure reasons of events in copied holes ----
 *
 * An erasure covers the failure reasons of all deleted events. A hole from a peer or a backup has no hidden positions, so before
 * an erasure takes effect, the store looks up the events of the reasons that it has not checked yet.
 */

struct lacking_search {
	struct store *store;
	struct kv_txn *txn;
	struct block_reader checkpoints, events;
	uint64_t stored; /* the position of the checkpoint record */
	int rc;
	struct error *error;
};

static int read_stored(struct lacking_search *search, struct block_reader *blocks,
		       uint64_t position, struct span *record)
{
	uint64_t hash;
	int rc = block_reader_get(blocks, position, record, &hash, search->error);

	return rc == -ENOENT ? tables_damage(search->txn->kv, search->error,
					     "position %llu in the 'block' table",
					     (unsigned long long)position)
			     : rc;
}

/* Selects no reason, so that reasons_erase only visits them. */
static bool check_event(void *arg, uint64_t event)
{
	struct lacking_search *search = arg;
	struct contents *contents = &search->store->contents;
	struct span record;
	int rc = 0;

	if (search->rc != 0 || event == 0 || event >= search->stored ||
	    event > search->store->copied_until || is_hidden(&contents->hidden, event))
		return false;
	if (event < tail_first_position(&contents->tail))
		rc = read_stored(search, &search->events, event, &record);
	else if (tail_find(&contents->tail, event) == NULL)
		rc = -ENODATA;
	if (rc == -ENODATA)
		hidden_set(&contents->erasures.lacking, event);
	else
		search->rc = rc;
	return false;
}

static int check_record(struct lacking_search *search, struct span bytes)
{
	struct buffer unused = {0};
	struct record record;

	search->stored = record_position(bytes.data);
	if (system_is_checkpoint_record(bytes.data) && record_parse(bytes, &record) == 0)
		(void)reasons_erase(&record, check_event, search, &unused);
	return search->rc;
}

static int check_stream(struct lacking_search *search, const struct kv_pair *pair)
{
	struct list_reader list;
	struct tables_row row;

	if (tables_row_decode(pair->key, pair->value, &row) != 0)
		return tables_damage(search->txn->kv, search->error, "a row in the 'stream' table");
	int rc = list_reader_open(&list, search->txn, TABLES_STREAMS,
				  row.name.size > 0 ? row.name : pair->key, search->error);

	if (rc != 0)
		return rc;
	for (uint64_t next = row.facts.version;
	     rc == 0 && next > 0 && next >= row.facts.first_version; next--) {
		struct span record;
		uint64_t position;

		rc = list_reader_get(&list, next, &position, search->error);
		if (rc != 0 || position <= search->store->reasons_checked)
			break;
		rc = read_stored(search, &search->checkpoints, position, &record);
		if (rc == 0)
			rc = check_record(search, record);
		rc = rc == -ENODATA ? 0 : rc;
	}
	list_reader_close(&list);
	return rc;
}

static int check_tables(struct lacking_search *search)
{
	struct kv_scan scan;
	int rc = block_reader_open(&search->checkpoints, search->txn, search->error);

	if (rc != 0)
		return rc;
	rc = kv_scan_open(&scan, search->txn, KV_STREAM, span_of_string(SYSTEM_CHECKPOINT_PREFIX),
			  search->error);
	while (rc == 0 && system_is_checkpoint_stream(scan.pair.key)) {
		rc = check_stream(search, &scan.pair);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	block_reader_close(&search->checkpoints);
	return kv_scan_close(&scan, rc);
}

static int check_generation(struct lacking_search *search, const struct tail_generation *generation)
{
	int rc = 0;

	for (uint32_t at = generation != NULL ? generation->count : 0;
	     rc == 0 && at > 0 &&
	     tail_position(generation, at - 1) > search->store->reasons_checked;
	     at--)
		rc = check_record(search, span_of(generation->records[at - 1].bytes,
						  generation->records[at - 1].size));
	return rc;
}

int store_find_lacking(struct store *store, struct error *error)
{
	struct lacking_search search = {.store = store, .error = error};
	const struct tail *tail = &store->contents.tail;

	if (store->copied_until == 0)
		return 0;
	int rc = store_lookup_txn(store, &search.txn, error);

	if (rc == 0)
		rc = block_reader_open(&search.events, search.txn, error);
	if (rc != 0)
		return rc;
	if (store->reasons_checked + 1 < tail_first_position(tail))
		rc = check_tables(&search);
	if (rc == 0)
		rc = check_generation(&search, tail->frozen);
	if (rc == 0)
		rc = check_generation(&search, tail->active);
	block_reader_close(&search.events);
	if (rc == 0)
		store->reasons_checked = store->contents.head.position;
	return rc;
}

/* ---- a new erasure ---- */

int store_erase(struct store *store, const struct record *record, struct error *error)
{
	struct erasure_record erasure;
	struct buffer snapshots;

	if (erasure_parse(record, &erasure) != 0)
		return refuse(error);
	buffer_init(&snapshots);
	int rc = each_stream(&erasure, list_at_head, store, &snapshots, error);

	if (rc == 0)
		rc = store_find_lacking(store, error);
	if (rc == 0) {
		move_horizon(store, record->position);
		erasures_add(&store->contents.erasures, record, &erasure, buffer_span(&snapshots),
			     false);
		store_note_masked(store, &erasure);
	}
	buffer_close(&snapshots);
	return rc;
}

/* ---- at the start ---- */

static int load_one(struct store *store, struct block_reader *blocks, uint64_t position,
		    struct error *error)
{
	struct erasure_record erasure;
	struct buffer snapshots;
	struct record record;
	struct span bytes;
	uint64_t hash;
	int rc = block_reader_get(blocks, position, &bytes, &hash, error);

	if (rc == -ENOENT || rc == -ENODATA)
		return tables_damage(store->contents.kv, error, "the list of erasures");
	if (rc == 0 && (record_parse(bytes, &record) != 0 || erasure_parse(&record, &erasure) != 0))
		return refuse(error);
	if (rc != 0)
		return rc;
	bool is_done = record.version <= store->durable.erased;
	struct listed listed = {.txn = blocks->txn, .before = position};

	buffer_init(&snapshots);
	if (!is_done)
		rc = each_stream(&erasure, list_in_tables, &listed, &snapshots, error);
	if (rc == 0)
		erasures_add(&store->contents.erasures, &record, &erasure, buffer_span(&snapshots),
			     is_done);
	if (record.version > store->durable.scrubbed)
		store_note_masked(store, &erasure);
	buffer_close(&snapshots);
	return rc;
}

static int load_all(struct store *store, struct list_reader *list, struct error *error)
{
	struct block_reader blocks;
	int rc = block_reader_open(&blocks, list->txn, error);

	if (rc != 0)
		return rc;
	for (uint64_t version = list->row.facts.first_version;
	     rc == 0 && version <= list->row.facts.version; version++) {
		uint64_t position;

		rc = list_reader_get(list, version, &position, error);
		if (rc == 0)
			rc = load_one(store, &blocks, position, error);
	}
	block_reader_close(&blocks);
	return rc;
}

int store_load_erasures(struct store *store, struct kv_txn *txn, struct error *error)
{
	struct list_reader list;
	int rc =
		list_reader_open(&list, txn, TABLES_STREAMS, span_of_string(ERASURE_STREAM), error);

	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	rc = load_all(store, &list, error);
	list_reader_close(&list);
	return rc;
}
