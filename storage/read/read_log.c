/*
 * Reads of the log, of single records, and of positions by time.
 *
 * A read notes the head under the tail's lock and never looks beyond it. It goes through its range
 * in steps. Each step copies the records that are in the tail, under the lock, and then reads the
 * tables, in a transaction that was begun under the lock, without holding the lock. When a flush
 * moves records in between, the next step finds them in the tables.
 */
#include "base/assert.h"
#include "base/bytes.h"
#include "base/mp.h"
#include "storage/format/system_record.h"
#include "storage/read/find_time.h"
#include "storage/read/page.h"
#include "storage/tables/block_reader.h"
#include "storage/tables/list.h"

#include <errno.h>
#include <sys/param.h>

static struct span record_span(const struct tail_record *record)
{
	return span_of(record->bytes, record->size);
}

/* ---- all records ---- */

struct reading_all {
	struct contents *contents;
	struct filling filling;
	struct hidden_snapshot snapshot;
	bool with_system;
	bool skips_checkpoints; /* all other records are wanted */
	bool raw;               /* holes and seals are in the page, too */
	uint64_t position;      /* the next one to look at; 0: a backward read is done */
	uint64_t scanned;
};

static bool done_all(const struct reading_all *reading)
{
	bool backward = reading->filling.range->backward;
	uint64_t head = reading->filling.page->head;

	return reading->filling.full || reading->scanned >= LIMIT_SCAN_RECORDS ||
	       (backward ? reading->position == 0 : reading->position > head);
}

/* Add the record if it is wanted, and go on to the next position. False: the page was full already. */
static inline bool take_record(struct reading_all *reading, struct span record, uint64_t hash)
{
	bool wanted = reading->skips_checkpoints
			      ? !system_is_checkpoint_stream(record_stream(record.data))
			      : reading->with_system || !record_is_system(record.data);

	if (wanted && !(reading->raw ? filling_add_raw(&reading->filling, record, hash)
				     : filling_add(&reading->filling, record)))
		return false;
	reading->scanned++;
	reading->position += reading->filling.range->backward ? UINT64_MAX : 1;
	return true;
}

/* Skip a hole in one step. A raw page gets the hole itself. False: the page was full already. */
static bool take_hole(struct reading_all *reading, const struct hole *hole)
{
	uint8_t bytes[HOLE_BYTES];

	ASSERT(hole->first <= reading->position && reading->position <= hole->last);
	if (reading->raw) {
		hole_encode(hole, bytes);
		if (!filling_add_raw(&reading->filling, span_of(bytes, sizeof bytes), 0))
			return false;
	}
	reading->position = reading->filling.range->backward ? hole->first - 1 : hole->last + 1;
	return true;
}

static uint64_t next_visible(struct reading_all *reading)
{
	const struct read_range *range = reading->filling.range;
	uint64_t from = reading->position, counted = 0;
	uint64_t next = hidden_skip(&reading->snapshot.hidden, from, range->backward);

	if (range->is_live && next > from)
		counted = counted_find(&reading->contents->counted, from, next);
	return counted != 0 ? counted : next;
}

/* Advances to the next visible position, or at most to the one after the head. */
static inline void skip_hidden(struct reading_all *reading)
{
	uint64_t end = reading->filling.page->head + 1;

	if (reading->raw || reading->filling.range->with_hidden)
		return;
	if (hidden_count(&reading->snapshot.hidden) > 0)
		reading->position = next_visible(reading);
	if (reading->position > end && !reading->filling.range->backward)
		reading->position = end;
}

static void take_from_tail(struct reading_all *reading)
{
	const struct tail *tail = &reading->contents->tail;
	uint64_t pause = reading->filling.searched + FILLING_TAIL_BYTES;
	bool taken = true;

	skip_hidden(reading);
	while (taken && !done_all(reading) && reading->filling.searched < pause) {
		const struct tail_record *record = tail_find(tail, reading->position);
		const struct hole *hole =
			record == NULL ? tail_find_hole(tail, reading->position) : NULL;

		if (record != NULL)
			taken = take_record(
				reading, reading->raw ? tail_sealed(record) : record_span(record),
				record->hash);
		else
			taken = hole != NULL && take_hole(reading, hole);
		skip_hidden(reading);
	}
}

/* Takes the next records of a block, up to position `last`, as long as they need no decision. */
static void take_run(struct reading_all *reading, const struct block *block, uint64_t last)
{
	if (reading->raw || done_all(reading))
		return;
	last = MIN(last, reading->position + (LIMIT_SCAN_RECORDS - reading->scanned) - 1);
	uint32_t taken = filling_add_run(&reading->filling, block, &reading->snapshot.hidden,
					 reading->position, last);

	reading->scanned += taken;
	reading->position += taken;
}

/* Take records from the tables: forward up to `last`, or backward. */
static int take_from_tables(struct reading_all *reading, struct kv_txn *txn, uint64_t last,
			    struct error *error)
{
	struct block_reader blocks;
	int rc = block_reader_open(&blocks, txn, error);

	if (rc != 0)
		return rc;
	for (; !done_all(reading) && reading->position <= last; skip_hidden(reading)) {
		struct span record;
		uint64_t hash;

		rc = block_reader_get(&blocks, reading->position, &record, &hash, error);
		if (rc == -ENOENT)
			rc = tables_damage(reading->contents->kv, error,
					   "position %llu in the 'block' table",
					   (unsigned long long)reading->position);
		if (rc == -ENODATA) {
			rc = 0;
			if (!take_hole(reading, &blocks.hole))
				break;
		} else if (rc != 0 ||
			   !take_record(reading, reading->raw ? blocks.sealed : record, hash)) {
			break;
		} else {
			take_run(reading, &blocks.block, last);
		}
	}
	block_reader_close(&blocks);
	return rc;
}

/* One step: first the tail, then the tables. The lock is held on entry and on return. */
static int turn_all(struct reading_all *reading, struct error *error)
{
	struct contents *contents = reading->contents;
	struct kv_txn *txn;
	bool again;

	take_from_tail(reading);
	if (done_all(reading))
		return 0;
	uint64_t last = tail_first_position(&contents->tail) - 1;
	int rc = contents_begin_read(contents, &txn, &again, error);
	if (rc != 0 || again)
		return rc;
	pthread_rwlock_unlock(&contents->tail.lock);
	rc = take_from_tables(reading, txn, last, error);
	kv_abort(txn);
	pthread_rwlock_rdlock(&contents->tail.lock);
	return rc;
}

static int read_page(struct reading_all *reading, const struct read_range *range, struct page *page,
		     struct error *error)
{
	struct contents *contents = reading->contents;
	int rc = 0;

	contents_lock_snapshot(contents, &reading->snapshot);
	page->head = reading->snapshot.head;
	reading->position = range_first_position(range, page->head);
	while (rc == 0 && !done_all(reading))
		rc = turn_all(reading, error);
	pthread_rwlock_unlock(&contents->tail.lock);
	contents_close_snapshot(contents, &reading->snapshot);
	page->next = reading->position;
	page->end = range->backward ? reading->position == 0 : reading->position > page->head;
	return rc;
}

int store_read_all(struct store *store, const struct read_range *range, bool with_system,
		   struct page *page, struct error *error)
{
	struct reading_all reading = {.contents = contents_of(store),
				      .filling = filling_begin(contents_of(store), range, page),
				      .with_system = with_system};

	return read_page(&reading, range, page, error);
}

int store_read_raw(struct store *store, const struct read_range *range, struct page *page,
		   struct error *error)
{
	struct reading_all reading = {.contents = contents_of(store),
				      .filling = filling_begin(contents_of(store), range, page),
				      .with_system = true,
				      .raw = true};

	ASSERT(!range->backward);
	return read_page(&reading, range, page, error);
}

/* ---- single records ---- */

/* A lookup of one record. */
struct lookup {
	const uint8_t *id;   /* NULL: by position */
	uint64_t position;   /* given, or found by the id */
	struct buffer *into; /* the record is appended, unless this is NULL */
	uint64_t hash;       /* running hash after the record */
	int64_t written;     /* record_written() */
	struct hole hole;    /* after -ENODATA */
	bool plain_only;     /* see struct block_reader */
};

static void take_one(struct lookup *lookup, struct span sealed, uint64_t hash)
{
	if (lookup->into != NULL)
		buffer_append_span(lookup->into, seal_open(sealed));
	lookup->hash = hash;
	lookup->written = record_written(sealed);
}

static int get_one_from_tables(struct kv_txn *txn, struct lookup *lookup, struct error *error)
{
	struct block_reader blocks;
	struct span record;
	uint64_t hash;
	int rc = lookup->id != NULL && lookup->position == 0
			 ? tables_get_id(txn, lookup->id, &lookup->position, error)
			 : 0;

	if (rc == 0)
		rc = block_reader_open(&blocks, txn, error);
	if (rc != 0)
		return rc;
	blocks.plain_only = lookup->plain_only;
	rc = block_reader_get(&blocks, lookup->position, &record, &hash, error);
	if (rc == 0)
		take_one(lookup, blocks.sealed, hash);
	if (rc == -ENODATA)
		lookup->hole = blocks.hole;
	block_reader_close(&blocks);
	return rc;
}

/* Looks up one record. Returns -ENODATA if its position lies in a hole. The lock is held on entry, and not on return. */
static int get_one(struct contents *contents, struct lookup *lookup, struct error *error)
{
	struct kv_txn *txn;
	bool again = true;
	int rc = 0;

	/* A flush moves staged ids into the database, so they are searched under the lock that the transaction begins with. */
	while (rc == 0 && again) {
		if (lookup->id != NULL)
			lookup->position = tail_find_id(&contents->tail, lookup->id);
		const struct tail_record *record = tail_find(&contents->tail, lookup->position);
		const struct hole *hole = tail_find_hole(&contents->tail, lookup->position);

		if (record != NULL)
			take_one(lookup, tail_sealed(record), record->hash);
		if (hole != NULL)
			lookup->hole = *hole;
		if (record != NULL || hole != NULL) {
			pthread_rwlock_unlock(&contents->tail.lock);
			return record != NULL ? 0 : -ENODATA;
		}
		rc = contents_begin_read(contents, &txn, &again, error);
		if (rc == 0 && !again && lookup->id != NULL)
			lookup->position = waiting_ids_find(&contents->waiting, lookup->id);
	}
	pthread_rwlock_unlock(&contents->tail.lock);
	if (rc != 0)
		return rc;
	rc = get_one_from_tables(txn, lookup, error);
	kv_abort(txn);
	return rc;
}

static int refuse_gone(struct error *error, uint64_t position)
{
	return error_set(
		error, -EIDRM,
		"the record at position %llu was removed when its stream was deleted or truncated",
		(unsigned long long)position);
}

/* What was erased is taken out of the record that was appended to `into`. */
static void empty_appended(struct contents *contents, struct buffer *into, size_t start)
{
	struct buffer emptied;

	if (!erasures_may_change(&contents->erasures, into->data + start))
		return;
	buffer_init(&emptied);
	if (erasures_apply(&contents->erasures, span_of(into->data + start, into->size - start),
			   UINT64_MAX, &emptied)) {
		into->size = start;
		buffer_append_span(into, buffer_span(&emptied));
	}
	buffer_close(&emptied);
}

int store_read_position(struct store *store, uint64_t position, struct buffer *into,
			struct error *error)
{
	struct contents *contents = contents_of(store);
	struct lookup lookup = {.position = position, .into = into};
	size_t start = into->size;

	pthread_rwlock_rdlock(&contents->tail.lock);
	if (position == 0 || position > contents->head.position) {
		pthread_rwlock_unlock(&contents->tail.lock);
		return error_set(error, -ENOENT, "record not found at position %llu",
				 (unsigned long long)position);
	}
	if (is_hidden(&contents->hidden, position)) {
		pthread_rwlock_unlock(&contents->tail.lock);
		return refuse_gone(error, position);
	}
	int rc = get_one(contents, &lookup, error);
	if (rc == 0)
		empty_appended(contents, into, start);
	if (rc == -ENODATA)
		return error_set(
			error, -EIDRM,
			"the record at position %llu was removed, either because a newer record "
			"replaced it or because its stream was deleted or truncated",
			(unsigned long long)position);
	if (rc == -ENOENT)
		rc = tables_damage(contents->kv, error, "position %llu in the 'block' table",
				   (unsigned long long)position);
	return rc;
}

static int check_id(struct contents *contents, const uint8_t *id, const struct buffer *into,
		    size_t start, struct error *error)
{
	if (memcmp(record_id(into->data + start), id, UUID_BYTES) == 0)
		return 0;
	return tables_damage(
		contents->kv, error,
		"the event ID index points to position %llu, whose event has a different ID",
		(unsigned long long)record_position(into->data + start));
}

/* Returns -EIDRM for a hidden record, or -ENOENT once it has lost its id: other nodes may have removed it by then. */
static int reject_hidden(struct contents *contents, const struct lookup *lookup,
			 const uint8_t *record, struct error *error)
{
	struct stream_facts facts;
	uint64_t head;
	int64_t now;

	pthread_rwlock_rdlock(&contents->tail.lock);
	int rc = contents_find_facts(contents, record_stream(record), &facts, &head, &now, error);

	pthread_rwlock_unlock(&contents->tail.lock);
	if (rc != 0)
		return rc;
	if (stream_has_forgotten(&facts, record_version(record), lookup->written, now))
		return error_set(error, -ENOENT, "no record found with the specified ID");
	return refuse_gone(error, lookup->position);
}

static int read_id(struct contents *contents, const uint8_t *id, bool plain_only,
		   struct buffer *into, struct error *error)
{
	struct lookup lookup = {.id = id, .into = into, .plain_only = plain_only};
	size_t start = into->size;

	pthread_rwlock_rdlock(&contents->tail.lock);
	int rc = get_one(contents, &lookup, error);
	if (rc == -ENODATA || (rc == -ENOENT && lookup.position != 0))
		return tables_damage(
			contents->kv, error,
			"the event ID index points to position %llu, where no such event exists",
			(unsigned long long)lookup.position);
	if (rc == -ENOENT)
		return error_set(error, -ENOENT, "no record found with the specified ID");
	if (rc == 0)
		rc = check_id(contents, id, into, start, error);
	if (rc == 0)
		empty_appended(contents, into, start);
	if (rc == 0 && is_hidden(&contents->hidden, lookup.position)) {
		rc = reject_hidden(contents, &lookup, into->data + start, error);
		into->size = start;
	}
	return rc;
}

int store_read_id(struct store *store, const uint8_t id[UUID_BYTES], struct buffer *into,
		  struct error *error)
{
	return read_id(contents_of(store), id, false, into, error);
}

int store_check_id(struct store *store, const uint8_t id[UUID_BYTES], bool may_decompress,
		   struct error *error)
{
	struct buffer record = {0};
	int rc = read_id(contents_of(store), id, !may_decompress, &record, error);

	buffer_close(&record);
	return rc;
}

/* The position of a version in the lists, whether it can be read or not. */
static int find_listed(struct kv_txn *txn, struct span stream, uint64_t version, uint64_t *position,
		       struct error *error)
{
	struct list_reader list;
	int rc = list_reader_open(&list, txn, TABLES_STREAMS, stream, error);

	if (rc == -ENOENT)
		return error_set(error, -ENOENT, "stream not found");
	if (rc != 0)
		return rc;
	if (version > list.row.facts.version)
		rc = error_set(error, -ENOENT,
			       "the stream has not reached the requested version yet");
	else if (version < list.row.facts.first_version)
		rc = error_set(
			error, -EIDRM,
			"the requested version of the stream was removed by garbage collection");
	else
		rc = list_reader_get(&list, version, position, error);
	list_reader_close(&list);
	return rc;
}

static int find_version(struct contents *contents, struct span stream, uint64_t version,
			uint64_t *position, struct error *error)
{
	const struct tail_record *record = NULL;
	struct tail_versions versions;
	struct kv_txn *txn = NULL;
	bool again = true;
	int rc = 0;

	pthread_rwlock_rdlock(&contents->tail.lock);
	while (rc == 0 && again && record == NULL) {
		tail_open_versions(&contents->tail, stream, &versions);
		record = tail_version(&versions, version);
		if (record != NULL)
			*position = record_position(record->bytes);
		else
			rc = contents_begin_read(contents, &txn, &again, error);
	}
	struct stream_facts facts;
	const bool is_passed = record == NULL &&
			       tail_find_stream(&contents->tail, stream, &facts) &&
			       version < facts.version;

	pthread_rwlock_unlock(&contents->tail.lock);
	if (rc != 0 || record != NULL)
		return rc;
	rc = find_listed(txn, stream, version, position, error);
	kv_abort(txn);
	/* The tables do not know an imported stream yet, but the result must be the same as after the flush. */
	return rc == -ENOENT && is_passed
		       ? error_set(error, -EIDRM, "the stream begins at a later version")
		       : rc;
}

int store_read_kept(struct store *store, const struct record_place *place, struct buffer *into,
		    struct error *error)
{
	struct contents *contents = contents_of(store);
	struct lookup lookup = {.id = place->id, .position = place->position, .into = into};
	size_t start = into->size;
	int rc = place->stream.size > 0 ? find_version(contents, place->stream, place->version,
						       &lookup.position, error)
					: 0;

	if (rc != 0)
		return rc;
	pthread_rwlock_rdlock(&contents->tail.lock);
	if (place->id == NULL &&
	    (lookup.position == 0 || lookup.position > contents->head.position)) {
		pthread_rwlock_unlock(&contents->tail.lock);
		return error_set(error, -ENOENT, "record not found");
	}
	rc = get_one(contents, &lookup, error);
	if (rc == 0 && place->id != NULL)
		rc = check_id(contents, place->id, into, start, error);
	/* After a catch-up, older records can be listed in the places of removed versions (stream_skip_to). */
	if (rc == 0 && place->stream.size > 0 &&
	    record_version(into->data + start) != place->version) {
		into->size = start;
		rc = -ENODATA;
	}
	if (rc == 0)
		empty_appended(contents, into, start);
	return rc == -ENODATA
		       ? error_set(error, -EIDRM, "the record was removed by garbage collection")
		       : rc;
}

int store_read_version(struct store *store, struct span stream, uint64_t version,
		       struct buffer *into, struct error *error)
{
	struct read_range range = {.from = version, .limit = 1, .bytes_max = RECORD_BYTES_MAX};
	struct page page = {.records = *into};
	struct stream_status status;

	if (version == 0)
		return error_set(error, -ENOENT, "invalid version: stream versions begin at 1");
	int rc = store_read_stream(store, stream, &range, &page, &status, error);
	bool found = rc == 0 && page.count > 0 &&
		     record_version(page.records.data + into->size) == version;
	bool is_gone = version <= status.version && !system_is_checkpoint_stream(stream);

	if (rc == 0 && !found) {
		page.records.size = into->size;
		rc = error_set(error, is_gone ? -EIDRM : -ENOENT,
			       "version %llu of the stream is not available; the available "
			       "versions are %llu to %llu",
			       (unsigned long long)version,
			       (unsigned long long)status.first_version,
			       (unsigned long long)status.version);
	}
	*into = page.records;
	return rc;
}

static int digest_in_hole(const struct hole *hole, uint64_t position, uint64_t *hash,
			  struct error *error)
{
	if (position == hole->last) {
		*hash = hole->hash_after;
		return 0;
	}
	return error_set(
		error, -ENOENT,
		"the hash of the log at position %llu is no longer available, because the records "
		"from %llu to %llu were removed; the nearest position with a known hash is %llu",
		(unsigned long long)position, (unsigned long long)hole->first,
		(unsigned long long)hole->last, (unsigned long long)hole->last);
}

int store_digest(struct store *store, uint64_t *position, uint64_t *hash, struct error *error)
{
	struct contents *contents = contents_of(store);
	struct lookup lookup = {.position = *position};

	pthread_rwlock_rdlock(&contents->tail.lock);
	uint64_t head = contents->head.position;

	if (*position == 0 || *position == head) {
		*position = head;
		*hash = contents->head.hash;
		pthread_rwlock_unlock(&contents->tail.lock);
		return 0;
	}
	if (*position > head) {
		pthread_rwlock_unlock(&contents->tail.lock);
		return error_set(
			error, -ENOENT,
			"position %llu is beyond the end of the log, which is at position %llu",
			(unsigned long long)*position, (unsigned long long)head);
	}
	int rc = get_one(contents, &lookup, error);
	if (rc == 0)
		*hash = lookup.hash;
	if (rc == -ENODATA)
		return digest_in_hole(&lookup.hole, *position, hash, error);
	if (rc == -ENOENT)
		rc = tables_damage(contents->kv, error, "position %llu in the 'block' table",
				   (unsigned long long)*position);
	return rc;
}

/* ---- positions by time ---- */

/*
 * Reads the first record of the range into the empty page, if there is one. Hidden records and checkpoints are skipped, because each
 * node removes them at its own pace.
 */
static int read_change(struct contents *contents, struct read_range range, struct page *page,
		       struct error *error)
{
	int rc;

	range.limit = 1;
	range.bytes_max = RECORD_BYTES_MAX;
	do {
		struct reading_all reading = {.contents = contents,
					      .filling = filling_begin(contents, &range, page),
					      .skips_checkpoints = true};

		rc = read_page(&reading, &range, page, error);
		range.from = page->next;
	} while (rc == 0 && page->count == 0 && !page->end);
	return rc;
}

int store_position_at(struct store *store, int64_t created, uint64_t *position, struct error *error)
{
	struct read_range range = {0};
	struct page page = {0};
	int rc = find_time(contents_of(store), created, &range.from, error);

	if (rc == 0)
		rc = read_change(contents_of(store), range, &page, error);
	if (rc == 0)
		*position = page.count > 0 ? record_position(page.records.data) : page.head + 1;
	buffer_close(&page.records);
	return rc;
}

int store_last_change(struct store *store, uint64_t *position, struct error *error)
{
	struct read_range range = {.backward = true};
	struct page page = {0};
	int rc = 0;

	for (uint32_t passed = 0; rc == 0; passed++) {
		struct stream_status status;

		buffer_clear(&page.records);
		rc = read_change(contents_of(store), range, &page, error);
		*position = rc == 0 && page.count > 0 ? record_position(page.records.data) : 0;
		if (*position <= 1 || passed == LIMIT_SCAN_RECORDS)
			break;
		const struct span stream = record_stream(page.records.data);

		rc = store_stream_status(store, stream, &status, error);
		if (rc == 0 && status.first_version <= 1 &&
		    !span_extends(stream, SYSTEM_SNAPSHOT_PREFIX))
			break;
		range.from = *position - 1;
	}
	buffer_close(&page.records);
	return rc;
}

static void visit_one(struct contents *contents, struct span record,
		      void (*visit)(void *arg, struct span record), void *arg)
{
	struct buffer emptied;

	buffer_init(&emptied);
	if (erasures_apply(&contents->erasures, record, UINT64_MAX, &emptied))
		record = buffer_span(&emptied);
	visit(arg, record);
	buffer_close(&emptied);
}

static int visit_tail(struct store *store, uint64_t first, uint64_t last, bool with_withheld,
		      void (*visit)(void *arg, struct span record), void *arg)
{
	struct contents *contents = contents_of(store);
	int rc = 0;

	ASSERT(first >= 1);
	pthread_rwlock_rdlock(&contents->tail.lock);
	if (first < tail_first_position(&contents->tail))
		rc = -ENOENT;
	for (uint64_t position = first; rc == 0 && position <= last; position++) {
		const struct tail_record *record = tail_find(&contents->tail, position);
		const struct hole *hole =
			record == NULL ? tail_find_hole(&contents->tail, position) : NULL;

		if (record != NULL && (with_withheld || !store_is_withheld(store, position)))
			visit_one(contents, record_span(record), visit, arg);
		else if (record != NULL)
			continue;
		else if (hole != NULL)
			position = hole->last;
		else
			break;
	}
	pthread_rwlock_unlock(&contents->tail.lock);
	return rc;
}

int store_visit_tail(struct store *store, uint64_t first, uint64_t last,
		     void (*visit)(void *arg, struct span record), void *arg)
{
	return visit_tail(store, first, last, false, visit, arg);
}

int store_visit_whole_tail(struct store *store, uint64_t first, uint64_t last,
			   void (*visit)(void *arg, struct span record), void *arg)
{
	return visit_tail(store, first, last, true, visit, arg);
}
