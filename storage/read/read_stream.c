/* Reads of one stream, as of one moment. They go on in steps like those of read_log.c. */
#include "base/assert.h"
#include "storage/format/system_record.h"
#include "storage/read/page.h"
#include "storage/tables/block_prefetch.h"
#include "storage/tables/list.h"

#include <errno.h>

struct reading_stream {
	struct contents *contents;
	struct span name;
	struct filling filling;
	struct stream_facts facts; /* as of the page's head; first_version: that can be seen */
	int64_t now;               /* the time of the record at that head */
	uint64_t version;          /* the next one to look at */
	bool at_once;              /* on the event loop, which must not decompress */
};

static bool done_stream(const struct reading_stream *reading)
{
	return reading->filling.full || reading->version > reading->facts.version ||
	       reading->version < reading->facts.first_version || reading->version == 0;
}

static void step(struct reading_stream *reading)
{
	reading->version += reading->filling.range->backward ? UINT64_MAX : 1;
}

static void take_versions_from_tail(struct reading_stream *reading)
{
	struct tail_versions versions;

	if (done_stream(reading))
		return;
	tail_open_versions(&reading->contents->tail, reading->name, &versions);
	while (!done_stream(reading)) {
		const struct tail_record *record = tail_version(&versions, reading->version);

		if (record == NULL ||
		    !filling_add(&reading->filling, span_of(record->bytes, record->size)))
			return;
		step(reading);
	}
}

/*
 * Superseded checkpoints may be listed just before the version that their stream jumped to, until a
 * trim drops them (tables.h). A page does not show them.
 */
static bool is_left_over(const struct reading_stream *reading, const uint8_t *record)
{
	return system_is_checkpoint_stream(reading->name) &&
	       record_version(record) < reading->version;
}

/* Find the record with the next version. -ENODATA: it was dropped. */
static int get_version(struct reading_stream *reading, struct list_reader *list,
		       struct block_reader *blocks, struct span *record, struct error *error)
{
	uint64_t position, hash;
	int rc = list_reader_get(list, reading->version, &position, error);

	if (rc == 0)
		rc = block_reader_get(blocks, position, record, &hash, error);
	if (rc != 0 && rc != -ENOENT && rc != -ENODATA)
		return rc;
	if (rc == 0 && is_left_over(reading, record->data))
		return -ENODATA;
	if (rc != 0 || record_version(record->data) != reading->version ||
	    !span_equal(record_stream(record->data), reading->name))
		return tables_damage(
			reading->contents->kv, error,
			"in the index of stream %.*s, version %llu is not at position %llu",
			(int)(reading->name.size < 100 ? reading->name.size : 100),
			(const char *)reading->name.data, (unsigned long long)reading->version,
			(unsigned long long)position);
	return 0;
}

/* A collection may have dropped more of a checkpoint's stream since its facts were looked up. */
static void know_first_version(struct reading_stream *reading, const struct stream_facts *stored)
{
	struct stream_facts *facts = &reading->facts;

	if (stored->first_version <= facts->first_version)
		return;
	facts->first_version = stored->first_version <= facts->version ? stored->first_version
								       : facts->version + 1;
	if (!reading->filling.range->backward && reading->version < facts->first_version)
		reading->version = facts->first_version;
}

/* True: all checkpoints that the facts speak of were superseded and dropped meanwhile. */
static bool is_outdated(const struct reading_stream *reading)
{
	return system_is_checkpoint_stream(reading->name) &&
	       reading->facts.first_version > reading->facts.version;
}

/* Returns how many records the page would still take if it had no limit in bytes. */
static uint64_t records_wanted(const struct reading_stream *reading)
{
	const struct read_range *range = reading->filling.range;
	uint64_t room = range->limit - reading->filling.page->count;
	uint64_t left = range->backward ? reading->version - reading->facts.first_version
					: reading->facts.version - reading->version;

	return left < room ? left + 1 : room;
}

/* Prefetches the next BLOCK_PREFETCH_MAX records, if that is useful. */
static void prefetch_versions(const struct reading_stream *reading, struct list_reader *list)
{
	uint64_t positions[BLOCK_PREFETCH_MAX], wanted = records_wanted(reading);
	uint64_t version = reading->version;
	struct error ignored;
	uint32_t count = 0;

	if (wanted < 2 || !block_prefetch_is_useful(list->txn->kv))
		return;
	while (count < BLOCK_PREFETCH_MAX && count < wanted && version <= list->row.facts.version &&
	       list_reader_get(list, version, &positions[count], &ignored) == 0) {
		version += reading->filling.range->backward ? UINT64_MAX : 1;
		count++;
	}
	block_prefetch(list->txn, positions, count);
}

static int take_versions(struct reading_stream *reading, struct list_reader *list,
			 struct block_reader *blocks, struct error *error)
{
	int rc = 0;

	if (reading->version > list->row.facts.version)
		return tables_damage(reading->contents->kv, error, "a row in the 'stream' table");
	know_first_version(reading, &list->row.facts);
	for (uint32_t i = 0; !done_stream(reading) && reading->version <= list->row.facts.version;
	     i++) {
		struct span record;

		if (i % BLOCK_PREFETCH_MAX == 0)
			prefetch_versions(reading, list);
		rc = get_version(reading, list, blocks, &record, error);
		if (rc == -ENODATA)
			rc = 0;
		else if (rc != 0 || !filling_add(&reading->filling, record))
			break;
		step(reading);
	}
	return rc;
}

static int take_listed(struct reading_stream *reading, struct list_reader *list, struct kv_txn *txn,
		       struct error *error)
{
	struct block_reader blocks;
	int rc = block_reader_open(&blocks, txn, error);

	if (rc != 0)
		return rc;
	blocks.plain_only = reading->at_once;
	rc = take_versions(reading, list, &blocks, error);
	block_reader_close(&blocks);
	return rc;
}

static int take_versions_from_tables(struct reading_stream *reading, struct kv_txn *txn,
				     struct error *error)
{
	struct list_reader list;
	int rc = list_reader_open(&list, txn, TABLES_STREAMS, reading->name, error);

	if (rc == -ENOENT)
		return tables_damage(reading->contents->kv, error,
				     "a row is missing from the 'stream' table");
	if (rc != 0)
		return rc;
	rc = take_listed(reading, &list, txn, error);
	list_reader_close(&list);
	return rc;
}

static int turn_stream(struct reading_stream *reading, struct error *error)
{
	struct contents *contents = reading->contents;
	struct kv_txn *txn;
	bool again;

	take_versions_from_tail(reading);
	if (done_stream(reading))
		return 0;
	int rc = contents_begin_read(contents, &txn, &again, error);
	if (rc != 0 || again)
		return rc;
	pthread_rwlock_unlock(&contents->tail.lock);
	rc = take_versions_from_tables(reading, txn, error);
	kv_abort(txn);
	pthread_rwlock_rdlock(&contents->tail.lock);
	return rc;
}

/*
 * For a stream that is not in the tail, a transaction that begins under the lock shows the facts as of this head. It also
 * shows how much of a checkpoint's stream was dropped, which the tail does not know.
 */
int contents_find_facts(struct contents *contents, struct span name, struct stream_facts *facts,
			uint64_t *head, int64_t *now, struct error *error)
{
	bool is_checkpoint = system_is_checkpoint_stream(name), in_tail = false;
	struct kv_txn *txn;
	struct tables_key key;
	struct tables_row row = {0};
	bool again = true;
	int rc = 0;

	while (rc == 0 && again) {
		*head = contents->head.position;
		*now = contents->head.created;
		in_tail = tail_find_stream(&contents->tail, name, facts);
		if (in_tail && !is_checkpoint)
			return 0;
		rc = contents_begin_read(contents, &txn, &again, error);
	}
	if (rc != 0)
		return rc;
	pthread_rwlock_unlock(&contents->tail.lock);
	rc = tables_get_row(txn, TABLES_STREAMS, name, &key, &row, error);
	kv_abort(txn);
	pthread_rwlock_rdlock(&contents->tail.lock);
	if (!in_tail)
		*facts = row.facts;
	else if (row.facts.first_version > facts->first_version)
		facts->first_version = row.facts.first_version;
	return rc == -ENOENT ? 0 : rc;
}

/* Of a stream that is deleted or tombstoned nothing can be seen. */
static void hide_deleted(struct stream_facts *facts)
{
	if (facts->state != STREAM_NONE)
		facts->first_version = stream_first_visible(facts);
}

static void tell_status(const struct stream_facts *facts, uint64_t head, int64_t now,
			struct stream_status *status)
{
	*status = (struct stream_status){
		.state = facts->state,
		.version = facts->version,
		.first_version = facts->first_version,
		.recreated_version = facts->begun_at,
		.kept_from = facts->kept_from,
		.updated = facts->updated,
		.undelete_until = facts->undelete_until >= now ? facts->undelete_until : 0,
		.head = head,
	};
	if (facts->first_version > 0)
		status->count = facts->version - facts->first_version + 1;
}

static uint64_t first_version(const struct read_range *range, const struct stream_facts *facts)
{
	if (range->backward)
		return range->from == 0 || range->from > facts->version ? facts->version
									: range->from;
	return range->from < facts->first_version ? facts->first_version : range->from;
}

static int take_settled(struct reading_stream *reading, struct kv_txn *txn, struct error *error)
{
	struct list_reader list;
	int rc = list_reader_open(&list, txn, TABLES_STREAMS, reading->name, error);

	if (rc == 0)
		reading->facts = list.row.facts;
	hide_deleted(&reading->facts);
	reading->version = first_version(reading->filling.range, &reading->facts);
	if (rc != 0)
		return rc == -ENOENT ? 0 : rc; /* there is no such stream */
	if (!done_stream(reading))
		rc = take_listed(reading, &list, txn, error);
	list_reader_close(&list);
	return rc;
}

/*
 * The usual case: the tail has nothing of the stream, so one transaction shows all of it, and its
 * row is looked up once. *settled false: it is another case, and nothing was read. The lock is held
 * on entry and on return.
 */
static int read_settled(struct reading_stream *reading, bool *settled, struct error *error)
{
	struct contents *contents = reading->contents;
	struct stream_facts facts;
	struct kv_txn *txn;
	bool again;

	*settled = false;
	if (system_is_checkpoint_stream(reading->name) ||
	    tail_find_stream(&contents->tail, reading->name, &facts))
		return 0;
	reading->filling.page->head = contents->head.position;
	reading->now = contents->head.created;
	int rc = contents_begin_read(contents, &txn, &again, error);
	if (rc != 0 || again)
		return rc;
	pthread_rwlock_unlock(&contents->tail.lock);
	rc = take_settled(reading, txn, error);
	kv_abort(txn);
	pthread_rwlock_rdlock(&contents->tail.lock);
	*settled = true;
	return rc;
}

static void end_page(const struct reading_stream *reading, struct stream_status *status)
{
	const struct stream_facts *facts = &reading->facts;
	struct page *page = reading->filling.page;

	page->next = reading->version;
	page->end = facts->version == 0 ||
		    (reading->filling.range->backward
			     ? reading->version == 0 || reading->version < facts->first_version
			     : reading->version > facts->version);
	tell_status(facts, page->head, reading->now, status);
}

int store_read_stream(struct store *store, struct span stream, const struct read_range *range,
		      struct page *page, struct stream_status *status, struct error *error)
{
	struct contents *contents = contents_of(store);
	struct reading_stream reading = {.contents = contents,
					 .name = stream,
					 .filling = filling_begin(contents, range, page)};

	bool settled;

	ASSERT(stream.size >= 1);
	kv_look(contents->kv);
	pthread_rwlock_rdlock(&contents->tail.lock);
	int rc = read_settled(&reading, &settled, error);

	while (rc == 0 && !settled) {
		rc = contents_find_facts(contents, stream, &reading.facts, &page->head,
					 &reading.now, error);
		hide_deleted(&reading.facts);
		reading.version = first_version(range, &reading.facts);
		while (rc == 0 && !done_stream(&reading))
			rc = turn_stream(&reading, error);
		settled = page->count > 0 || !is_outdated(&reading);
	}
	pthread_rwlock_unlock(&contents->tail.lock);
	end_page(&reading, status);
	return rc;
}

/* ---- at once ---- */

/* Fill the page from the tail alone. False: a part of it is not in the tail, or the page would be large. */
static bool take_at_once(struct reading_stream *reading)
{
	const struct read_range *range = reading->filling.range;
	const struct page *page = reading->filling.page;
	struct tail_versions versions;

	if (done_stream(reading))
		return true;
	uint64_t count = records_wanted(reading);

	tail_open_versions(&reading->contents->tail, reading->name, &versions);
	if (count > LIMIT_AT_ONCE_RECORDS ||
	    tail_version(&versions, range->backward ? reading->version - (count - 1)
						    : reading->version) == NULL)
		return false;
	while (!done_stream(reading)) {
		const struct tail_record *record = tail_version(&versions, reading->version);
		size_t used = page->records.size - reading->filling.start;

		if (record == NULL || used + record->size > LIMIT_AT_ONCE_BYTES)
			return false;
		if (!filling_add(&reading->filling, span_of(record->bytes, record->size)))
			return true;
		step(reading);
	}
	return true;
}

/* The same from tables that are in memory, of a stream that the tail does not know. */
static bool take_tables_at_once(struct reading_stream *reading, struct kv_txn *txn)
{
	const struct read_range *range = reading->filling.range;
	struct read_range small = *range;
	struct list_reader list;
	struct error error;

	if (small.bytes_max > LIMIT_AT_ONCE_BYTES)
		small.bytes_max = LIMIT_AT_ONCE_BYTES;
	if (list_reader_open(&list, txn, TABLES_STREAMS, reading->name, &error) != 0)
		return false;
	reading->facts = list.row.facts;
	hide_deleted(&reading->facts);
	reading->version = first_version(range, &reading->facts);
	reading->filling.range = &small;
	reading->at_once = true;
	bool taken = done_stream(reading) || (records_wanted(reading) <= LIMIT_AT_ONCE_RECORDS &&
					      take_listed(reading, &list, txn, &error) == 0);

	list_reader_close(&list);
	reading->filling.range = range;
	/* A page that ends early was cut by the smaller bound. */
	return taken && (!reading->filling.full || reading->filling.page->count == range->limit ||
			 small.bytes_max == range->bytes_max);
}

static struct kv_txn *begin_at_once(struct contents *contents)
{
	struct kv_txn *txn;
	struct error error;

	return kv_is_in_memory(contents->kv) &&
			       kv_begin(contents->kv, KV_READ_TRY, &txn, &error) == 0
		       ? txn
		       : NULL;
}

bool store_read_stream_at_once(struct store *store, struct span stream,
			       const struct read_range *range, struct page *page,
			       struct stream_status *status)
{
	struct contents *contents = contents_of(store);
	struct reading_stream reading = {.contents = contents,
					 .name = stream,
					 .filling = filling_begin(contents, range, page)};
	struct kv_txn *txn = NULL;
	bool taken = false;

	if (system_is_checkpoint_stream(stream) ||
	    pthread_rwlock_tryrdlock(&contents->tail.lock) != 0)
		return false;
	page->head = contents->head.position;
	reading.now = contents->head.created;
	if (tail_find_stream(&contents->tail, stream, &reading.facts)) {
		hide_deleted(&reading.facts);
		reading.version = first_version(range, &reading.facts);
		taken = take_at_once(&reading);
	} else {
		txn = begin_at_once(contents);
	}
	pthread_rwlock_unlock(&contents->tail.lock);
	if (txn != NULL) {
		taken = take_tables_at_once(&reading, txn);
		kv_abort(txn);
	}
	if (taken)
		end_page(&reading, status);
	return taken;
}

int store_stream_status(struct store *store, struct span stream, struct stream_status *status,
			struct error *error)
{
	struct contents *contents = contents_of(store);
	struct stream_facts facts = {0};
	uint64_t head;
	int64_t now;

	pthread_rwlock_rdlock(&contents->tail.lock);
	int rc = contents_find_facts(contents, stream, &facts, &head, &now, error);
	pthread_rwlock_unlock(&contents->tail.lock);
	hide_deleted(&facts);
	if (rc == 0)
		tell_status(&facts, head, now, status);
	return rc;
}

/* The stored `created` is that of the first record that this node still has, so the event itself is read. */
int store_stream_info(struct store *store, struct span stream, struct stream_status *status,
		      int64_t *created, struct error *error)
{
	const struct read_range range = {.limit = 1, .bytes_max = RECORD_BYTES_MAX};
	struct page page = {0};
	int rc = store_read_stream(store, stream, &range, &page, status, error);

	if (rc == 0)
		*created = page.count > 0 ? record_created(page.records.data) : status->updated;
	buffer_close(&page.records);
	return rc;
}
