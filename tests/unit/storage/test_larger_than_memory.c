/* What a store asks of the disk when its database is not in memory. */
#include "tests/unit/storage/feed.h"

#include "storage/store/store_inside.h"
#include "storage/tables/block_reader.h"
#include "storage/tables/read_ahead.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#define PAGE         READ_AHEAD_PAGE_BYTES
#define EVENTS       80000u /* more than a flush must read for the ID filter */
#define BLOCK_EVENTS 500u   /* a block has at least this many */

static struct feed_place place;
static struct span requests[4096];
static atomic_size_t request_count;

int madvise(void *addr, size_t len, int advice)
{
	if (advice == MADV_WILLNEED && len <= MIB && request_count < COUNT_OF(requests))
		requests[request_count++] = span_of(addr, len);
	return (int)syscall(SYS_madvise, addr, len, advice);
}

/* The process seems to be reading from the disk all the time, and the database is never completely cached. */
int getrusage(__rusage_who_t who, struct rusage *usage)
{
	static atomic_long reads;
	int rc = (int)syscall(SYS_getrusage, who, usage);

	usage->ru_inblock = usage->ru_majflt = ++reads;
	return rc;
}

int mincore(void *start, size_t len, unsigned char *vec)
{
	(void)start;
	memset(vec, 0, len / PAGE);
	return 0;
}

static bool was_requested(const uint8_t *address)
{
	for (size_t i = 0; i < request_count; i++)
		if ((uintptr_t)address - (uintptr_t)requests[i].data < requests[i].size)
			return true;
	return false;
}

/* To the store, any ID that is not of version 7 is random. */
static void make_random_id(uint64_t number, uint8_t id[UUID_BYTES])
{
	bytes_set_be64(id, number << 16 | 0x4000);
	bytes_set_be64(id + 8, number);
}

static void append_with_random_id(struct store *store, uint64_t number)
{
	struct feed_append append =
		feed_single(number % (EVENTS / 100) == 0 ? "cart-1" : "order-1", number);
	struct error error;

	make_random_id(number, append.events[0].id);
	assert_ok(feed_apply(store, number, &append, NULL, &error));
}

static int fill(void **state)
{
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	place.stays_plain = true;
	struct store *store = feed_store(&place);

	for (uint64_t number = 1; number <= EVENTS; number++)
		append_with_random_id(store, number);
	assert_ok(store_flush(store, &error));
	store_close(store);
	return 0;
}

static int remove_store(void **state)
{
	(void)state;
	feed_place_close(&place);
	return 0;
}

/* Reads 70 events at this distance from each other. Returns how many of them the disk had been asked for. */
static uint32_t read_events(int64_t distance)
{
	struct kv *kv =
		feed_kv(&place); /* a database that was just opened counts as not in memory */
	struct block_reader reader;
	struct kv_txn *txn;
	struct error error;
	uint32_t requested = 0;

	request_count = 0;
	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(block_reader_open(&reader, txn, &error));
	for (int64_t i = 0; i < 70; i++) {
		uint64_t position = (uint64_t)((distance > 0 ? 1 : EVENTS) + i * distance), hash;
		struct span record;

		assert_ok(block_reader_get(&reader, position, &record, &hash, &error));
		requested += was_requested(record.data);
	}
	block_reader_close(&reader);
	kv_abort(txn);
	kv_close(kv);
	return requested;
}

static void scattered_events_cause_no_read_ahead(void **state)
{
	(void)state;
	read_events(2 * BLOCK_EVENTS);
	assert_int_equal(request_count, 0);
}

static void dense_events_are_read_ahead_in_both_directions(void **state)
{
	(void)state;
	assert_in_range(read_events(BLOCK_EVENTS / 20), 35, 70);
	assert_in_range(read_events(-(int64_t)BLOCK_EVENTS / 20), 35, 70);
}

static void a_scan_requests_each_block_before_reading_it(void **state)
{
	struct kv *kv = feed_kv(&place);
	struct kv_scan scan;
	struct kv_txn *txn;
	struct error error;
	uint32_t blocks = 0;

	(void)state;
	request_count = 0;
	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(kv_scan_open(&scan, txn, KV_BLOCK, span_of(NULL, 0), &error));
	for (; kv_scan_next(&scan) == 0; blocks++)
		if (scan.pair.value.size >= READ_AHEAD_PAGES_MIN * PAGE)
			assert_true(was_requested(scan.pair.value.data + scan.pair.value.size - 1));
	assert_true(blocks > 50);
	assert_ok(kv_scan_close(&scan, 0));
	kv_abort(txn);
	kv_close(kv);
}

#define SCATTERED 100u

/* Reads a stream whose events are in different blocks. Returns how many of them were requested from the disk. */
static uint32_t read_scattered(const struct query *query, const struct read_range *range)
{
	struct store *store = feed_store(&place);
	struct stream_status status;
	struct block_reader reader;
	struct page page = {0};
	struct kv_txn *txn;
	struct error error;
	uint32_t requested = 0;

	request_count = 0;
	assert_ok(query != NULL ? store_read_query(store, query, range, &page, &error)
				: store_read_stream(store, span_of_string("cart-1"), range, &page,
						    &status, &error));
	assert_int_equal(page.count, range->limit < SCATTERED ? range->limit : SCATTERED);
	assert_ok(kv_begin(store->contents.kv, KV_READ, &txn, &error));
	assert_ok(block_reader_open(&reader, txn, &error));
	for (uint64_t position = EVENTS / SCATTERED; position <= EVENTS;
	     position += EVENTS / SCATTERED) {
		struct span record;
		uint64_t hash;

		assert_ok(block_reader_get(&reader, position, &record, &hash, &error));
		requested += was_requested(record.data) &&
			     was_requested(record.data + record.size - 1) &&
			     was_requested(reader.block.table);
	}
	block_reader_close(&reader);
	kv_abort(txn);
	buffer_close(&page.records);
	store_close(store);
	return requested;
}

static void stream_and_query_reads_prefetch_what_they_return(void **state)
{
	struct query query = {0};

	(void)state;
	query_add_item(&query);
	query_add_name(&query, QUERY_CATEGORIES, span_of_string("cart"));
	for (int i = 0; i < 4; i++) {
		struct read_range range = {.backward = i % 2 == 1, .limit = 1000, .bytes_max = MIB};

		assert_int_equal(read_scattered(i < 2 ? NULL : &query, &range), SCATTERED);
		range.limit = 70;
		assert_int_equal(read_scattered(i < 2 ? NULL : &query, &range), 70);
	}
	query_close(&query);
}

static struct span page_at(uintptr_t number)
{
	return span_of((const void *)(number * PAGE), PAGE);
}

static void the_window_stays_ahead_of_a_scan_and_is_bounded(void **state)
{
	struct read_ahead ahead = {0};
	uintptr_t end = 0;

	(void)state;
	for (uintptr_t page = 1000; page < 3000; page++) {
		struct span wanted = read_ahead_plan(&ahead, page_at(page));

		if (wanted.size > 0) {
			assert_true(end == 0 || read_ahead_page(wanted.data) == end);
			end = read_ahead_page(wanted.data) + wanted.size / PAGE;
		}
		if (page >= 1000 + READ_AHEAD_PAGES_MIN)
			assert_in_range(end, page + 2, page + MIB / PAGE);
	}
}

static void a_scan_of_scattered_pages_requests_nothing(void **state)
{
	struct read_ahead ahead = {0};

	(void)state;
	for (uintptr_t i = 1; i < 100; i++)
		assert_int_equal(read_ahead_plan(&ahead, page_at(1000 + i * 3700 % 10000)).size, 0);
}

static void a_few_random_ids_suffice_to_rebuild_the_filter(void **state)
{
	struct store *store = feed_store(&place);
	struct error error;

	(void)state;
	for (uint64_t number = EVENTS + 1; number <= EVENTS + 2; number++) {
		append_with_random_id(store, number);
		assert_ok(store_flush(store, &error));
	}
	assert_true(store->known.is_whole);
	store_close(store);
}

static void a_merge_of_staged_ids_reads_the_index_ahead(void **state)
{
	static struct placed_id staged[EVENTS / 40];
	const struct tables_state tables = {.level = LEVEL_HIGHEST};
	const struct placed_id next = {.low = 1, .position = 2 * EVENTS};
	struct waiting_ids waiting = {.hand = {.round = 1}};
	struct kv *kv = feed_kv(&place);
	struct flush_ids ids;
	struct error error;

	(void)state;
	for (uint64_t i = 0; i < COUNT_OF(staged); i++) {
		uint8_t id[UUID_BYTES];

		make_random_id(1 + i * 40, id);
		staged[i] = placed_id_of(id, EVENTS + 1 + i);
	}
	placed_ids_sort(staged, COUNT_OF(staged));
	waiting_ids_add(&waiting, staged, COUNT_OF(staged));
	flush_ids_init(&ids, 1);
	buffer_append(&ids.others, &next, sizeof next);
	request_count = 0;
	assert_ok(flush_ids_sort(&ids, kv, &waiting, &tables, &error));
	assert_true(request_count > 0);
	waiting_ids_free(&waiting, &ids.waiting);
	waiting_ids_free(&ids.waiting, &(struct waiting_ids){0});
	flush_ids_close(&ids);
	kv_close(kv);
}

/* Ingests some events toward a manifest of this level. Returns how many of their IDs were staged. */
static uint64_t count_staged_by_ingest(uint32_t level)
{
	const struct read_range range = {.from = 1, .limit = 100, .bytes_max = MIB};
	struct feed_place target;
	struct page page = {0};
	struct error error;

	feed_place_init(&target, true);
	struct store *from = feed_store(&place), *to = feed_store(&target);

	assert_ok(store_read_raw(from, &range, &page, &error));
	store_ingest_expect(to, &(struct manifest){.level = level});
	assert_ok(store_ingest_begin(to, &error));
	assert_ok(store_ingest(to, buffer_span(&page.records), &error));
	assert_ok(store_flush(to, &error));
	store_close(to);
	to = feed_store(&target);
	uint64_t staged = waiting_ids_count(&to->contents.waiting);

	assert_true(store_level(to) <= level);
	buffer_close(&page.records);
	store_close(from);
	store_close(to);
	feed_place_close(&target);
	return staged;
}

static void an_empty_store_stages_ingested_ids_if_the_cluster_may(void **state)
{
	(void)state;
	assert_int_equal(count_staged_by_ingest(LEVEL_HIGHEST), 100);
	assert_int_equal(count_staged_by_ingest(LEVEL_ENDS - 1), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(scattered_events_cause_no_read_ahead),
		cmocka_unit_test(dense_events_are_read_ahead_in_both_directions),
		cmocka_unit_test(a_scan_requests_each_block_before_reading_it),
		cmocka_unit_test(stream_and_query_reads_prefetch_what_they_return),
		cmocka_unit_test(the_window_stays_ahead_of_a_scan_and_is_bounded),
		cmocka_unit_test(a_scan_of_scattered_pages_requests_nothing),
		cmocka_unit_test(a_merge_of_staged_ids_reads_the_index_ahead),
		cmocka_unit_test(an_empty_store_stages_ingested_ids_if_the_cluster_may),
		cmocka_unit_test(a_few_random_ids_suffice_to_rebuild_the_filter),
	};

	return cmocka_run_group_tests(tests, fill, remove_store);
}
