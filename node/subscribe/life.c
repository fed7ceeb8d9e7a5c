#include "node/subscribe/life.h"

#include "base/assert.h"
#include "base/mp.h"
#include "node/subscribe/count_limit.h"
#include "node/subscribe/life_query.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"

#define LOOKS_MAX 65536u /* records of one page, if few of them are wanted */
#define READ_MIN  64u    /* records of one read through the indexes */

/* ---- notices ---- */

bool life_is_notice(const uint8_t *record)
{
	if (!record_is_system(record))
		return false;
	struct span stream = record_stream(record);

	return erasure_is_stream(stream) ||
	       (life_is_stream(stream) && life_stream(stream).data[0] != '$');
}

bool life_may_mean(const struct query *query, struct span stream)
{
	return query == NULL || query_covers(query, stream, false);
}

bool life_wants(const struct query *query, bool with_system, struct span bytes)
{
	struct record record;

	if (life_is_notice(
		    bytes.data)) /* of events that were erased the positions are told alone */
		return erasure_is_stream(record_stream(bytes.data)) ||
		       life_may_mean(query, life_stream(record_stream(bytes.data)));
	if (query == NULL)
		return with_system || !record_is_system(bytes.data);
	return record_parse(bytes, &record) == 0 && query_matches(query, &record);
}

static void write_erasure(struct buffer *into, const struct record *record)
{
	struct erasure_record erasure;
	int rc = erasure_parse(record, &erasure);

	ASSERT(rc == 0); /* it was applied */
	mp_write_map(into, 3);
	mp_put_string(into, "what", "erased");
	mp_put_u64(into, "erasure", record->version);
	mp_put_array(into, "positions", erasure.count);
	buffer_append_span(into, erasure.packed);
}

static void write_life(struct buffer *into, const struct record *record)
{
	static const char *const what[] = {[LIFE_TRUNCATE] = "truncated",
					   [LIFE_DELETE] = "deleted",
					   [LIFE_UNDELETE] = "undeleted",
					   [LIFE_TOMBSTONE] = "tombstoned"};
	struct life_record life = {.action = LIFE_TRUNCATE};
	int rc = life_parse(record, &life);

	ASSERT(rc == 0); /* it was applied */
	mp_write_map(into, 3u + (life.until != 0));
	mp_put_string(into, "what", what[life.action]);
	mp_put_str(into, "stream", life_stream(record->stream));
	if (life.action == LIFE_TRUNCATE)
		mp_put_u64(into, "before", life.first_version);
	else
		mp_put_u64(into, "version", life.version);
	if (life.until != 0) {
		mp_put_i64(into, "undelete_until", life.until);
	}
}

void life_write_notice(struct buffer *into, uint64_t subscription, struct span bytes)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	mp_write_array(into, 3);
	mp_write_u64(into, subscription);
	if (erasure_is_stream(record.stream))
		write_erasure(into, &record);
	else
		write_life(into, &record);
	mp_write_u64(into, record.position);
}

/* ---- history ---- */

static int read_events(struct store *store, const struct query *query, bool with_system,
		       const struct read_range *range, struct page *page, struct error *error)
{
	return query != NULL ? store_read_query(store, query, range, page, error)
			     : store_read_all(store, range, with_system, page, error);
}

/* A page that is being filled from the log. */
struct scan {
	struct store *store;
	const struct query *query;
	bool with_system, skips_undone;
	const struct read_range *range;
	struct page *page;
	struct buffer *expiries;
	struct life_query candidates;
	bool is_indexed;     /* only the candidates and the notices are read */
	uint64_t first_head; /* of the page's first read */
	bool is_full;
};

/* Clears *is_wanted if the record is a deletion whose events can be read again. */
static int skip_undone(struct store *store, const struct record *record, bool *is_wanted,
		       struct error *error)
{
	struct stream_status status;
	struct life_record life;

	if (!life_is_stream(record->stream) || life_parse(record, &life) != 0 ||
	    life.action != LIFE_DELETE)
		return 0;
	int rc = store_stream_status(store, life_stream(record->stream), &status, error);

	if (rc == 0 && status.count > 0 && status.first_version <= life.version)
		*is_wanted = false;
	return rc;
}

/* Takes the record and its notification about a count limit, unless they belong on the next page. */
static int take_record(struct scan *scan, const struct record *record, size_t page_bytes,
		       struct error *error)
{
	const struct read_range *range = scan->range;
	struct page *page = scan->page;
	struct span stream = count_limit_stream(record->bytes.data);
	uint64_t before = 0;

	if (stream.size > 0 && life_may_mean(scan->query, stream)) {
		int rc = count_limit_find(scan->store, record->bytes.data, &before, error);

		if (rc != 0)
			return rc;
	}
	bool is_wanted = life_wants(scan->query, scan->with_system, record->bytes) &&
			 !(range->skip_erased && store_is_erased(scan->store, record->position));

	if (is_wanted && scan->skips_undone) {
		int rc = skip_undone(scan->store, record, &is_wanted, error);

		if (rc != 0)
			return rc;
	}
	bool fits = page->count == 0 || (page->count < range->limit &&
					 page_bytes + record->bytes.size <= range->bytes_max);

	/* A record that is newer than the first read can have expired events that the page already has. */
	scan->is_full =
		(is_wanted && !fits) || (before > 0 && (record->position > scan->first_head ||
							scan->expiries->size > range->bytes_max));
	if (scan->is_full)
		return 0;
	if (before > 0) {
		const struct count_limit_expiry expiry = {.before = before,
							  .stream_size = stream.size};

		buffer_append(scan->expiries, &expiry, sizeof expiry);
		buffer_append_span(scan->expiries, stream);
	}
	if (is_wanted) {
		buffer_append_span(&page->records, record->bytes);
		page->count++;
	}
	return 0;
}

/* Moves the wanted records from a page of all records, until the scan's page is full. */
static int take_wanted(struct scan *scan, const struct page *all, struct error *error)
{
	struct span left = buffer_span(&all->records);
	struct page *page = scan->page;
	size_t before = page->records.size;
	struct record record;

	while (left.size > 0) {
		int rc = record_parse(left, &record);

		ASSERT(rc == 0);
		rc = take_record(scan, &record, page->records.size - before, error);
		if (rc != 0 || scan->is_full) {
			page->next = record.position;
			return rc;
		}
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
	}
	page->next = all->next;
	page->end = all->end;
	return 0;
}

/* Reads the next records that may be wanted. Adds to *looks how much of the page's budget that has used. */
static int read_candidates(struct scan *scan, uint64_t from, struct page *all, uint32_t *looks,
			   struct error *error)
{
	uint32_t left = scan->range->limit - scan->page->count;
	struct read_range range = *scan->range;

	range.from = from;
	range.skip_erased = false; /* an erased event expires older ones too */
	buffer_clear(&all->records);
	if (scan->is_indexed) {
		range.limit = left > READ_MIN ? left : READ_MIN;
		range.with_notices = true;
		int rc = store_read_query(scan->store, &scan->candidates.query, &range, all, error);

		/* A policy that was set meanwhile may need more candidates. */
		scan->is_indexed = store_last_retention(scan->store) == scan->candidates.retention;
		if (rc != 0 || scan->is_indexed) {
			*looks += all->count == range.limit ? all->count : LOOKS_MAX;
			return rc;
		}
		buffer_clear(&all->records);
	}
	range.limit = LIMIT_SUBSCRIPTION_BATCH;
	int rc = store_read_all(scan->store, &range, true, all, error);

	*looks += all->count;
	return rc;
}

static int read_log(struct scan *scan, struct error *error)
{
	const struct read_range *range = scan->range;
	uint64_t from = range->from;
	struct page *page = scan->page, all = {0};
	uint32_t looks = 0;
	int rc;

	scan->is_indexed = life_query_init(&scan->candidates, scan->store, scan->query);
	page->end = false;
	do {
		rc = read_candidates(scan, from, &all, &looks, error);
		if (rc != 0)
			break;
		if (from == range->from)
			scan->first_head = all.head;
		page->head = all.head;
		rc = take_wanted(scan, &all, error);
		from = all.next;
	} while (rc == 0 && !scan->is_full && !page->end && page->count < range->limit &&
		 looks < LOOKS_MAX && page->records.size < range->bytes_max);
	life_query_close(&scan->candidates);
	buffer_close(&all.records);
	return rc;
}

static bool has_notices(struct store *store)
{
	return store_has_life(store) || store_has_retention(store);
}

int life_read_page(struct store *store, const struct query *query, bool with_system,
		   bool skips_undone, const struct read_range *range, struct page *page,
		   struct buffer *expiries, struct error *error)
{
	struct scan scan = {.store = store,
			    .query = query,
			    .with_system = with_system,
			    .skips_undone = skips_undone,
			    .range = range,
			    .page = page,
			    .expiries = expiries};
	size_t before = page->records.size;
	int rc = 0;

	if (!has_notices(store))
		rc = read_events(store, query, with_system, range, page, error);
	/* What has come since then is not behind the head of that page. */
	if (rc != 0 || !has_notices(store))
		return rc;
	page->records.size = before;
	page->count = 0;
	return read_log(&scan, error);
}
