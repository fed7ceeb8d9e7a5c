/* A store reports an erasure as complete only when its records and index keys have left the database. */
#include "tests/unit/storage/erasure_feed.h"

#include "storage/backup/backup.h"

static uint64_t completed_erasures(struct store *store)
{
	struct store_status status;

	store_get_status(store, &status);
	return status.erased;
}

/* The erasure lists only the last event, because the leader had collected the others. This store has not. */
static void an_erasure_is_complete_only_after_unlisted_garbage_is_collected(void **state)
{
	const uint64_t last = EVENTS;

	(void)state;
	for (int restarts = 0; restarts < 2; restarts++) {
		struct feed_place place;
		struct error error;
		uint64_t index = 0;
		bool again;

		feed_place_init(&place, true);
		struct store *store = feed_store(&place);

		while (index < EVENTS)
			add_event(store, ++index);
		end_stream(store, ++index, "Customer-1", LIFE_TOMBSTONE, 0);
		add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
		const uint64_t other = index;

		erase(store, ++index, (const uint64_t[]){last, other}, 2, ERASE_ALL);
		assert_ok(store_flush(store, &error));
		assert_ok(store_gc(store, &again, &error));
		assert_true(again && is_told(store, MARKER));
		if (restarts > 0) {
			store_close(store);
			store = feed_store(&place);
		}
		while (completed_erasures(store) == 0) {
			assert_true(store_is_erasing(store) && store_wants_gc(store));
			assert_ok(store_gc(store, &again, &error));
		}
		assert_false(store_is_erasing(store));
		store_close(store);
		assert_false(tables_have(&place, MARKER) ||
			     table_has(&place, KV_TAG, "email:anna"));
		check_whole(&place);
		feed_place_close(&place);
	}
}

static void a_backup_waits_for_unlisted_garbage_but_not_for_every_erasure(void **state)
{
	const uint64_t erasures = 20;
	struct feed_place place;
	struct error error;
	uint64_t index = 0;
	bool again;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	while (index < EVENTS)
		add_event(store, ++index);
	end_stream(store, ++index, "Customer-1", LIFE_TOMBSTONE, 0);
	add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	const uint64_t other = index;

	for (uint64_t i = 0; i < erasures; i++)
		erase(store, ++index, &other, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	assert_true(is_told(store, MARKER));
	while (!backup_may_start(store, erasures, index))
		assert_ok(store_gc(store, &again, &error));
	assert_false(is_told(store, MARKER));
	assert_true(completed_erasures(store) < erasures);
	gc_all(store);
	assert_int_equal(completed_erasures(store), erasures);
	store_close(store);
	feed_place_close(&place);
}

/* The second erasure is applied, but not yet durable, while the first one is processed. */
static void a_tag_that_is_erased_twice_leaves_the_index(void **state)
{
	const uint64_t position = 1;
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	add_event(store, 1);
	erase(store, 2, &position, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	erase(store, 3, &position, 1, ERASE_ALL);
	gc_all(store);
	assert_int_equal(completed_erasures(store), 1);
	store_close(store);
	assert_false(table_has(&place, KV_TAG, "email:anna"));
	feed_place_close(&place);
}

/* The first event is erased last, so it holds the front of the list until all other positions are dead. */
static void a_tag_leaves_the_index_however_long_its_list_is(void **state)
{
	static uint64_t positions[ERASURE_POSITIONS_MAX];
	const uint64_t erasures = 8, events = 1 + erasures * ERASURE_POSITIONS_MAX, first = 1;
	struct feed_place place;
	struct error error;
	uint64_t index = 0;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	while (index < events)
		add_event(store, ++index);
	for (uint64_t next = events; next > first;) {
		for (uint32_t i = ERASURE_POSITIONS_MAX; i > 0; i--)
			positions[i - 1] = next--;
		erase(store, ++index, positions, ERASURE_POSITIONS_MAX, ERASE_ALL);
	}
	erase(store, ++index, &first, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	assert_int_equal(completed_erasures(store), erasures + 1);
	store_close(store);
	assert_false(table_has(&place, KV_TAG, "email:anna"));
	check_whole(&place);
	feed_place_close(&place);
}

/* Copy the index row of the tag out of the database, or back into it. */
static void copy_row(struct feed_place *place, struct buffer *row, bool back)
{
	const struct span tag = span_of_string("email:anna");
	struct kv *kv = feed_kv(place);
	struct kv_txn *txn;
	struct error error;
	struct span value;

	assert_ok(kv_begin(kv, KV_WRITE, &txn, &error));
	if (back) {
		assert_ok(kv_put(txn, KV_TAG, tag, buffer_span(row), false, &error));
	} else {
		assert_ok(kv_get(txn, KV_TAG, tag, &value, &error));
		buffer_append_span(row, value);
	}
	assert_ok(kv_commit(txn, &error));
	kv_close(kv);
}

static void a_scrub_deletes_a_dead_tag_that_an_earlier_version_left(void **state)
{
	const uint64_t position = 1;
	struct feed_place place;
	struct buffer row = {0};
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = feed_store(&place);

	add_event(store, 1);
	assert_ok(store_flush(store, &error));
	store_close(store);
	copy_row(&place, &row, false);
	store = feed_store(&place);
	erase(store, 2, &position, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	store_close(store);
	copy_row(&place, &row, true);
	store = feed_store(&place);
	store_ask_scrub(store, 1);
	for (bool again = true; again;)
		assert_ok(store_scrub(store, 0, &again, &error));
	store_close(store);
	assert_false(table_has(&place, KV_TAG, "email:anna"));
	check_whole(&place);
	buffer_close(&row);
	feed_place_close(&place);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(an_erasure_is_complete_only_after_unlisted_garbage_is_collected),
		cmocka_unit_test(a_backup_waits_for_unlisted_garbage_but_not_for_every_erasure),
		cmocka_unit_test(a_tag_that_is_erased_twice_leaves_the_index),
		cmocka_unit_test(a_tag_leaves_the_index_however_long_its_list_is),
		cmocka_unit_test(a_scrub_deletes_a_dead_tag_that_an_earlier_version_left),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
