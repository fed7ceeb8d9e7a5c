/* Reads must give the same result on every node, and must be snapshots at the head that they report. */
#include "tests/unit/storage/replicas.h"

#include "base/thread.h"
#include "storage/transfer.h"

#include <stdatomic.h>

/* ---- results after garbage collection ---- */

/* Positions 1 to 3 are truncated, 4 is a superseded checkpoint, and 5 is the first readable event. Returns its time. */
static int64_t open_truncated(struct replicas *replicas)
{
	replicas_open(replicas, LEVEL_HIGHEST);
	replicas_append(replicas, "Sensor-1", "Installed", 3);
	replicas_checkpoint(replicas);
	int64_t created = replicas->now += 24 * HOUR_NS;

	replicas_append(replicas, "Sensor-1", "Measured", 1);
	replicas->now += HOUR_NS;
	replicas_append(replicas, "Sensor-1", "Measured", 1);
	replicas_change_life(replicas, "Sensor-1", LIFE_TRUNCATE, 4);
	replicas_checkpoint(replicas);
	replicas_drift_apart(replicas);
	return created;
}

static void assert_created(struct replicas *replicas, int64_t expected)
{
	for (int i = 0; i < REPLICAS; i++) {
		struct stream_status status;
		struct error error;
		int64_t created;

		assert_ok(store_stream_info(replicas->stores[i], span_of_string("Sensor-1"),
					    &status, &created, &error));
		assert_int_equal(created, expected);
	}
}

static void a_stream_is_as_old_as_its_first_readable_event(void **state)
{
	struct replicas replicas;
	int64_t created = open_truncated(&replicas);

	(void)state;
	assert_created(&replicas, created);
	replicas_change_life(&replicas, "Sensor-1", LIFE_TOMBSTONE, 0);
	assert_created(&replicas, created + HOUR_NS);
	replicas_close(&replicas);
}

static void position_at_skips_records_that_a_node_may_have_removed(void **state)
{
	struct replicas replicas;
	struct error error;
	uint64_t position;

	(void)state;
	open_truncated(&replicas);
	for (int i = 0; i < REPLICAS; i++) {
		assert_ok(store_position_at(replicas.stores[i], 0, &position, &error));
		assert_int_equal(position, 5);
		assert_ok(
			store_position_at(replicas.stores[i], replicas.now + 1, &position, &error));
		assert_int_equal(position, store_head(replicas.stores[i]) + 1);
	}
	replicas_close(&replicas);
}

static void assert_read_by_id(struct replicas *replicas, uint64_t number, int expected)
{
	struct buffer record = {0};
	uint8_t id[UUID_BYTES];
	struct error error;

	replicas_id(number, id);
	for (int i = 0; i < REPLICAS; i++)
		assert_int_equal(store_read_id(replicas->stores[i], id, &record, &error), expected);
	buffer_close(&record);
}

static void a_deleted_event_is_gone_only_while_it_keeps_its_id(void **state)
{
	struct replicas replicas;

	(void)state;
	open_truncated(&replicas);
	assert_read_by_id(&replicas, 1, -ENOENT);
	replicas_change_life(&replicas, "Sensor-1", LIFE_DELETE, 3 * HOUR_NS);
	replicas.now += 2 * HOUR_NS;
	replicas_checkpoint(&replicas);
	replicas_drift_apart(&replicas);
	assert_read_by_id(&replicas, 4, -EIDRM);
	replicas.now += 2 * HOUR_NS;
	replicas_checkpoint(&replicas);
	replicas_drift_apart(&replicas);
	assert_read_by_id(&replicas, 4, -ENOENT);
	assert_read_by_id(&replicas, 5,
			  -ENOENT); /* the stream's last record, which all nodes keep */
	replicas_close(&replicas);
}

/* `expected`: the names of the page, joined. */
static void assert_names(struct replicas *replicas, const struct name_range *range,
			 const char *expected, bool end)
{
	for (int i = 0; i < REPLICAS; i++) {
		struct name_page page = {0};
		struct error error;

		assert_ok(store_list_names(replicas->stores[i], range, &page, &error));
		assert_true(span_equal_string(buffer_span(&page.text), expected));
		assert_int_equal(page.end, end);
		buffer_close(&page.entries);
		buffer_close(&page.text);
	}
}

static void types_without_readable_events_are_not_listed(void **state)
{
	struct replicas replicas;
	char type[16];

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	for (int i = 0; i < 2200; i++) { /* more than two gatherings */
		snprintf(type, sizeof type, "B%d", i);
		replicas_append(&replicas, "Trial-1", type, 1);
	}
	replicas_append(&replicas, "Trial-1", "D", 1);
	replicas_append(&replicas, "Order-1", "A", 1);
	replicas_append(&replicas, "Order-1", "C", 1);
	replicas_change_life(&replicas, "Trial-1", LIFE_TOMBSTONE, 0);
	replicas.now += 2 * HOUR_NS;
	replicas_checkpoint(&replicas);
	replicas_drift_apart(&replicas);
	assert_names(&replicas, &(struct name_range){.kind = NAMES_TYPES, .limit = 1}, "A", false);
	assert_names(&replicas, &(struct name_range){.kind = NAMES_TYPES, .limit = 2}, "AC", true);
	assert_names(&replicas, &(struct name_range){.kind = NAMES_CATEGORIES, .limit = 1}, "Order",
		     true);
	replicas_close(&replicas);
}

static void a_deleted_stream_leaves_the_list_while_nothing_is_written(void **state)
{
	struct name_range range = {.kind = NAMES_STREAMS, .with_deleted = true, .limit = 10};
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	replicas_append(&replicas, "Trial-1", "Tried", 1);
	replicas_change_life(&replicas, "Trial-1", LIFE_DELETE, HOUR_NS);
	replicas_drift_apart(&replicas);
	range.now = replicas.now + HOUR_NS;
	assert_names(&replicas, &range, "Trial-1", true);
	range.now++;
	assert_names(&replicas, &range, "", true);
	replicas_close(&replicas);
}

/* ---- snapshots ---- */

static void finish_count(struct store *store, const struct query *query, struct query_tally *tally)
{
	struct error error;

	while (!tally->end)
		assert_ok(store_count(store, query, tally, &error));
}

static uint64_t removed_by_collection(struct store *store)
{
	struct store_status status;

	replicas_collect(store);
	store_get_status(store, &status);
	return status.removed;
}

static void a_count_ignores_what_happens_between_its_steps(void **state)
{
	struct query_tally tally = {0}, canceled = {0};
	struct replicas replicas;
	struct query query;
	struct error error;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	struct store *store = replicas.stores[COLLECTOR];

	for (uint32_t done = 0; done <= LIMIT_SCAN_RECORDS; done += 1024)
		replicas_append(&replicas, "Other-1", "Filled", 1024);
	replicas_append(&replicas, "Price-1", "Set", 3);
	replicas_append(&replicas, "Price-2", "Set", 10);
	replicas_change_life(&replicas, "Price-2", LIFE_DELETE, 10 * HOUR_NS);
	query_init(&query);
	query_add_item(&query);
	query_set_prefix(&query, span_of_string("Pri"));
	assert_ok(store_count(store, &query, &tally, &error));
	assert_ok(store_count(store, &query, &canceled, &error));
	assert_false(tally.end);
	replicas.now += 2 * HOUR_NS;
	replicas_change_life(&replicas, "Price-1", LIFE_TOMBSTONE, 0);
	replicas_change_life(&replicas, "Price-2", LIFE_UNDELETE, 0);
	assert_int_equal(removed_by_collection(store), 0);
	finish_count(store, &query, &tally);
	assert_int_equal(tally.count, 3);
	store_cancel_count(store, &canceled);
	assert_int_equal(removed_by_collection(store), 3);
	query_close(&query);
	replicas_close(&replicas);
}

static void an_erasure_waits_for_a_read_without_asking_for_more_steps(void **state)
{
	struct query_tally tally = {0};
	struct replicas replicas;
	struct query query;
	struct error error;
	bool again = true;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	struct store *store = replicas.stores[COLLECTOR];

	for (uint32_t done = 0; done <= LIMIT_SCAN_RECORDS; done += 1024)
		replicas_append(&replicas, "Other-1", "Filled", 1024);
	replicas_append(&replicas, "Price-1", "Set", 3);
	query_init(&query);
	query_add_item(&query);
	query_set_prefix(&query, span_of_string("Pri"));
	assert_ok(store_count(store, &query, &tally, &error));
	replicas.now += 2 * HOUR_NS;
	replicas_change_life(&replicas, "Price-1", LIFE_TOMBSTONE, 0);
	replicas_erase(&replicas, 1);
	assert_ok(store_flush(store, &error));
	for (int steps = 0; again && steps < 100; steps++)
		assert_ok(store_gc(store, &again, &error));
	assert_false(again);
	assert_true(store_is_erasing(store));
	store_cancel_count(store, &tally);
	assert_true(store_wants_gc(store));
	replicas_collect(store);
	assert_false(store_is_erasing(store));
	query_close(&query);
	replicas_close(&replicas);
}

struct reader {
	struct store *store;
	atomic_bool stops;
	atomic_uint reads, wrong;
};

static void *read_last_price(void *arg)
{
	const struct read_range range = {.limit = 10, .bytes_max = 1 * MIB};
	struct reader *reader = arg;
	struct query query;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_CATEGORIES, span_of_string("Price"));
	while (!reader->stops) {
		struct query_tally tally = {0};
		struct page page = {0};
		struct error error;

		reader->wrong +=
			store_read_query(reader->store, &query, &range, &page, &error) != 0 ||
			page.count != 1;
		reader->wrong += store_read_all(reader->store, &range, false, &page, &error) != 0 ||
				 page.count != 1;
		reader->wrong += store_count(reader->store, &query, &tally, &error) != 0 ||
				 (tally.end && tally.count != 1);
		store_cancel_count(reader->store, &tally);
		buffer_close(&page.records);
		reader->reads++;
	}
	query_close(&query);
	return NULL;
}

static void reads_always_find_the_event_that_a_max_count_keeps(void **state)
{
	struct reader reader = {0};
	struct replicas replicas;
	pthread_t thread;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	replicas_keep_last(&replicas, "Price-1", 1);
	replicas_append(&replicas, "Price-1", "Set", 1);
	reader.store = replicas.stores[KEEPER];
	thread_start(&thread, read_last_price, &reader);
	for (uint32_t i = 0; i < 5000 || reader.reads < 1000; i++)
		replicas_append(&replicas, "Price-1", "Set", 1);
	reader.stops = true;
	pthread_join(thread, NULL);
	assert_int_equal(reader.wrong, 0);
	replicas_close(&replicas);
}

/* ---- catch-up ---- */

/* Sends up to `limit` records from the collector to the receiver. */
static struct transfer send_page(struct replicas *replicas, uint32_t limit)
{
	struct store *receiver = replicas->stores[RECEIVER];
	const struct read_range range = {
		.from = store_head(receiver) + 1, .limit = limit, .bytes_max = 1 * MIB};
	struct transfer transfer;
	struct page page = {0};
	struct error error;

	assert_ok(
		store_read_transfer(replicas->stores[COLLECTOR], &range, &page, &transfer, &error));
	store_ingest_horizon(receiver, transfer.horizon);
	assert_ok(store_ingest(receiver, buffer_span(&page.records), &error));
	buffer_close(&page.records);
	return transfer;
}

static void a_store_is_incomplete_until_it_reaches_the_horizon(void **state)
{
	struct replicas replicas;
	struct error error;

	(void)state;
	open_truncated(&replicas);
	assert_true(store_is_complete(replicas_renew_receiver(&replicas)));
	send_page(&replicas, 2);
	assert_false(store_is_complete(replicas.stores[RECEIVER]));
	assert_ok(store_flush(replicas.stores[RECEIVER], &error));
	store_close(replicas.stores[RECEIVER]);
	replicas.stores[RECEIVER] = feed_store(&replicas.places[RECEIVER]);
	assert_false(store_is_complete(replicas.stores[RECEIVER]));
	send_page(&replicas, 100);
	assert_true(store_is_complete(replicas.stores[RECEIVER]));
	replicas_close(&replicas);
}

static void a_page_has_a_manifest_that_covers_unflushed_erasures(void **state)
{
	struct buffer record = {0};
	struct replicas replicas;
	struct error error;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	replicas_erase(&replicas, replicas_append(&replicas, "Person-1", "Joined", 1));
	struct store *receiver = replicas_renew_receiver(&replicas);
	struct transfer transfer = send_page(&replicas, 100);

	assert_true(transfer.has_manifest);
	assert_ok(store_ingest_end(receiver, &transfer.manifest, &error));
	assert_ok(store_read_position(receiver, 1, &record, &error));
	assert_null(memmem(record.data, record.size, "payload", strlen("payload")));
	replicas_append(&replicas, "Person-1", "Left", 1);
	buffer_close(&record);
	replicas_close(&replicas);
}

/* The receiver has versions 1 and 2 when it learns that the stream continues at version 7. */
static void a_removed_version_is_not_confused_with_an_older_record(void **state)
{
	struct buffer record = {0};
	struct replicas replicas;
	struct error error;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	replicas_append(&replicas, "Person-1", "Noted", 7);
	replicas_change_life(&replicas, "Person-1", LIFE_TRUNCATE, 7);
	replicas.now += 2 * HOUR_NS;
	replicas_append(&replicas, "Other-1", "Noted", 1);
	struct store *receiver = replicas_renew_receiver(&replicas);

	send_page(&replicas, 2);
	replicas_collect(replicas.stores[COLLECTOR]);
	send_page(&replicas, 100);
	for (int flushes = 0; flushes < 2; flushes++) {
		for (uint64_t version = 3; version <= 7; version++) {
			const struct record_place place = {.stream = span_of_string("Person-1"),
							   .version = version};
			int rc = store_read_kept(receiver, &place, &record, &error);

			assert_int_equal(rc == 0, version == 7);
			assert_true(flushes == 0 || rc == 0 || rc == -EIDRM);
		}
		assert_int_equal(record_version(record.data), 7);
		buffer_close(&record);
		assert_ok(store_flush(receiver, &error));
	}
	replicas_close(&replicas);
}

static void a_store_that_restarts_inside_an_append_is_incomplete(void **state)
{
	struct replicas replicas;
	struct error error;

	(void)state;
	replicas_open(&replicas, LEVEL_HIGHEST);
	replicas_append(&replicas, "Account-1", "Moved", 2);
	replicas_renew_receiver(&replicas);
	for (int page = 0; page < 2; page++) {
		struct transfer transfer = send_page(&replicas, 1);

		assert_ok(store_flush(replicas.stores[RECEIVER], &error));
		store_close(replicas.stores[RECEIVER]);
		replicas.stores[RECEIVER] = feed_store(&replicas.places[RECEIVER]);
		assert_false(store_is_complete(replicas.stores[RECEIVER]));
		if (page == 1)
			assert_ok(store_ingest_end(replicas.stores[RECEIVER], &transfer.manifest,
						   &error));
	}
	assert_true(store_is_complete(replicas.stores[RECEIVER]));
	replicas_close(&replicas);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_stream_is_as_old_as_its_first_readable_event),
		cmocka_unit_test(position_at_skips_records_that_a_node_may_have_removed),
		cmocka_unit_test(a_deleted_event_is_gone_only_while_it_keeps_its_id),
		cmocka_unit_test(types_without_readable_events_are_not_listed),
		cmocka_unit_test(a_deleted_stream_leaves_the_list_while_nothing_is_written),
		cmocka_unit_test(a_count_ignores_what_happens_between_its_steps),
		cmocka_unit_test(an_erasure_waits_for_a_read_without_asking_for_more_steps),
		cmocka_unit_test(reads_always_find_the_event_that_a_max_count_keeps),
		cmocka_unit_test(a_store_is_incomplete_until_it_reaches_the_horizon),
		cmocka_unit_test(a_removed_version_is_not_confused_with_an_older_record),
		cmocka_unit_test(a_store_that_restarts_inside_an_append_is_incomplete),
		cmocka_unit_test(a_page_has_a_manifest_that_covers_unflushed_erasures),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
