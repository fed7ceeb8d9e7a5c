/* Warming keeps many reads in flight on a cold database, and changes no result. */
#include "tests/unit/storage/feed.h"

#include "base/thread.h"

#define IN_FLIGHT 8u
#define APPENDS   600u

static const struct kv_operations *real;
static struct kv_operations cold;
static _Thread_local uint64_t waits;
static bool is_cached;

/* Holds the threads' reads of one table until enough are in flight, so that the count does not depend on scheduling. */
static struct {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	enum kv_table table;
	uint32_t in_flight;
	bool is_open;
} gate = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, KV_TABLE_COUNT, 0, true};

static void read_page(const struct kv_txn *txn, enum kv_table table)
{
	const struct timespec deadline = {.tv_sec = time(NULL) + 60};

	waits += !is_cached;
	pthread_mutex_lock(&gate.lock);
	if (!txn->write && table == gate.table && !gate.is_open) {
		gate.is_open = ++gate.in_flight == IN_FLIGHT;
		pthread_cond_broadcast(&gate.changed);
		while (!gate.is_open)
			gate.is_open |=
				pthread_cond_timedwait(&gate.changed, &gate.lock, &deadline) != 0;
	}
	pthread_mutex_unlock(&gate.lock);
}

static int cold_around(struct kv_txn *txn, enum kv_table table, struct span key,
		       struct kv_around *around, struct error *error)
{
	read_page(txn, table);
	return real->around(txn, table, key, around, error);
}

static int cold_cursor_open(struct kv_txn *txn, enum kv_table table, struct kv_cursor **cursor,
			    struct error *error)
{
	read_page(txn, table);
	return real->cursor_open(txn, table, cursor, error);
}

static uint64_t cold_waits(struct kv *kv)
{
	(void)kv;
	return waits;
}

static struct store *open_cold(struct feed_place *place)
{
	struct store *store = feed_store(place);

	real = store->contents.kv->operations;
	cold = *real;
	cold.around = cold_around;
	cold.cursor_open = cold_cursor_open;
	cold.disk_waits = cold_waits;
	cold.is_in_memory = NULL;
	store->contents.kv->operations = &cold;
	return store;
}

static void count_reads_of(enum kv_table table)
{
	gate.table = table;
	gate.in_flight = 0;
	gate.is_open = false;
}

/* Each append creates a stream, with a random ID and a new tag. Commands with the same `first` are retries. */
static void apply_orders(struct store *store, uint64_t index, uint64_t first)
{
	struct buffer items = {0};
	struct apply_result result;
	struct error error;

	for (uint64_t number = first; number < first + APPENDS; number++) {
		uint64_t scattered = number * UINT64_C(0x9e3779b97f4a7c15);
		char name[40];

		snprintf(name, sizeof name, "order-%llx", (unsigned long long)scattered);
		struct feed_append append = feed_single(name, scattered);

		append.expectations[0].kind = EXPECTATION_NO_STREAM;
		append.events[0].id[6] = 0x40;
		append.events[0].tags[append.events[0].tag_count++] = span_of_string(name);
		feed_item(&items, &append);
	}
	struct span body = feed_command(&items, APPENDS, (int64_t)index);
	struct store_command command = {index, (uint8_t *)(uintptr_t)body.data, body.size};

	buffer_close(&items);
	store_warm_commands(store, &command, 1);
	assert_ok(store_apply(store, index, command.body, command.size, NULL, &result, &error));
}

static void cold_lookups_have_eight_reads_in_flight(void **state)
{
	struct read_range range = {.from = 1, .limit = APPENDS, .bytes_max = MIB};
	struct feed_place place, copy_place;
	struct page page = {0};
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	feed_place_init(&copy_place, false);
	struct store *store = open_cold(&place), *copy = open_cold(&copy_place);
	uint64_t index = 1;

	apply_orders(store, index, 0); /* its samples find that the database is cold */
	assert_ok(store_flush(store, &error));
	for (int i = 0; i < 2; i++, index++) {
		count_reads_of(i == 0 ? KV_STREAM : KV_EVENT_ID);
		apply_orders(store, index + 1, index * APPENDS);
		assert_int_equal(gate.in_flight, IN_FLIGHT);
	}
	count_reads_of(KV_TAG);
	assert_ok(store_flush(store, &error));
	assert_int_equal(gate.in_flight, IN_FLIGHT);
	apply_orders(store, index + 1, index * APPENDS);
	count_reads_of(KV_EVENT_ID);
	assert_ok(store_flush(store, &error));
	assert_int_equal(gate.in_flight, IN_FLIGHT);

	assert_ok(store_ingest_begin(copy, &error));
	for (int i = 0; i < 2; i++, range.from += APPENDS) {
		assert_ok(store_read_raw(store, &range, &page, &error));
		if (i == 1)
			count_reads_of(KV_STREAM);
		assert_ok(store_ingest(copy, buffer_span(&page.records), &error));
		buffer_close(&page.records);
		page = (struct page){0};
	}
	assert_int_equal(gate.in_flight, IN_FLIGHT);
	store_close(store);
	store_close(copy);
	feed_place_close(&place);
	feed_place_close(&copy_place);
}

static void a_cached_database_starts_no_threads(void **state)
{
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = open_cold(&place);

	is_cached = true;
	apply_orders(store, 1, 0);
	assert_ok(store_flush(store, &error));
	assert_null(store->warm.workers);
	assert_null(store->flush_blocks.ids.warm.workers);
	is_cached = false;
	apply_orders(store, 2, APPENDS);
	assert_true(store->warm.cold_keys > 0);
	is_cached = true;
	for (uint64_t index = 3; index < 12; index++)
		apply_orders(store, index, index * APPENDS);
	assert_int_equal(store->warm.cold_keys, 0);
	is_cached = false;
	store_close(store);
	feed_place_close(&place);
}

static atomic_uint compactions;

static void *flush_and_compact(void *arg)
{
	struct store *store = arg;
	struct error error;

	while (compactions < 3) {
		enum kv_renewal_state state = KV_RENEWAL_COPIES;

		ASSERT(store_flush(store, &error) == 0);
		if (store->durable.position >= 4 * APPENDS)
			ASSERT(kv_renew(store->contents.kv, 8 * MIB, 0, &state, &error) == 0);
		compactions += state == KV_RENEWAL_DONE;
	}
	return NULL;
}

static void warming_changes_nothing_while_the_map_grows_and_is_compacted(void **state)
{
	struct feed_place place, plain_place;
	struct store_status warmed, expected;
	pthread_t flusher;

	(void)state;
	feed_place_init(&place, false);
	feed_place_init(&plain_place, true);
	place.map_bytes = 256 * KIB;
	struct store *store = open_cold(&place), *plain = feed_store(&plain_place);

	thread_start(&flusher, flush_and_compact, store);
	for (uint64_t index = 1; compactions < 3; index++) {
		apply_orders(store, index, index % 20 * APPENDS / 2);
		apply_orders(plain, index, index % 20 * APPENDS / 2);
	}
	pthread_join(flusher, NULL);
	store_get_status(store, &warmed);
	store_get_status(plain, &expected);
	assert_int_equal(warmed.head, expected.head);
	assert_int_equal(warmed.hash, expected.hash);
	assert_non_null(store->warm.workers);
	store_close(store);
	store_close(plain);
	feed_place_close(&place);
	feed_place_close(&plain_place);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(cold_lookups_have_eight_reads_in_flight),
		cmocka_unit_test(a_cached_database_starts_no_threads),
		cmocka_unit_test(warming_changes_nothing_while_the_map_grows_and_is_compacted),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
