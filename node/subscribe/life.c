#include "node/subscribe/life.h"

#include "base/assert.h"
#include "base/mp.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"

#define LOOKS_MAX 65536u /* records of one page, if few of them are wanted */

/* ---- notices ---- */

bool life_is_notice(const uint8_t *record)
{
	if (!record_is_system(record))
		return false;
	struct span stream = record_stream(record);

	return erasure_is_stream(stream) ||
	       (life_is_stream(stream) && life_stream(stream).data[0] != '$');
}

/* Whether events of this stream can match the query, whatever their types and tags are. */
static bool may_mean(const struct query *query, struct span stream)
{
	const struct record of_stream = {.stream = stream};

	for (uint32_t i = 0; i < query_item_count(query); i++) {
		struct query_item item = *query_item(query, i);

		item.count[QUERY_TYPES] = item.count[QUERY_TAGS] = 0;
		if (query_item_matches(query, &item, &of_stream))
			return true;
	}
	return query_is_all(query);
}

bool life_wants(const struct query *query, bool with_system, struct span bytes)
{
	struct record record;

	if (life_is_notice(
		    bytes.data)) /* of events that were erased the positions are told alone */
		return query == NULL || erasure_is_stream(record_stream(bytes.data)) ||
		       may_mean(query, life_stream(record_stream(bytes.data)));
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
	struct life_record life = {0};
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

/* Move what is wanted of a page of all records. False: there is no room for more. */
static bool take_wanted(const struct query *query, bool with_system, const struct read_range *range,
			struct page *all, struct page *page)
{
	struct span left = buffer_span(&all->records);
	size_t before = page->records.size;
	struct record record;

	while (left.size > 0) {
		int rc = record_parse(left, &record);

		ASSERT(rc == 0);
		if (life_wants(query, with_system, record.bytes)) {
			if (page->count == range->limit ||
			    (page->count > 0 &&
			     page->records.size - before + record.bytes.size > range->bytes_max)) {
				page->next = record.position;
				return false;
			}
			buffer_append_span(&page->records, record.bytes);
			page->count++;
		}
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
	}
	page->next = all->next;
	page->end = all->end;
	return true;
}

static int read_log(struct store *store, const struct query *query, bool with_system,
		    const struct read_range *range, struct page *page, struct error *error)
{
	struct read_range all_range = *range;
	struct page all = {0};
	uint32_t looks = 0;
	int rc;

	all_range.limit = LIMIT_SUBSCRIPTION_BATCH;
	page->end = false;
	do {
		buffer_clear(&all.records);
		all.count = 0;
		rc = store_read_all(store, &all_range, true, &all, error);
		if (rc != 0)
			break;
		page->head = all.head;
		looks += all.count;
		if (!take_wanted(query, with_system, range, &all, page))
			break;
		all_range.from = all.next;
	} while (!page->end && page->count < range->limit && looks < LOOKS_MAX &&
		 page->records.size < range->bytes_max);
	buffer_close(&all.records);
	return rc;
}

int life_read_page(struct store *store, const struct query *query, bool with_system,
		   const struct read_range *range, struct page *page, struct error *error)
{
	size_t before = page->records.size;
	int rc = 0;

	if (!store_has_life(store))
		rc = read_events(store, query, with_system, range, page, error);
	/* What has come since then is not behind the head of that page. */
	if (rc != 0 || !store_has_life(store))
		return rc;
	page->records.size = before;
	page->count = 0;
	return read_log(store, query, with_system, range, page, error);
}
