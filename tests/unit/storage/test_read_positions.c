/* store_read_positions must agree with store_read_kept, wherever the records are. */
#include "tests/unit/storage/packing_feed.h"

#include <errno.h>

enum { PACKED_LAST = 300, PLAIN_LAST = 600, TAIL_LAST = 700 };

static int start_layers(void **state)
{
	static struct node node;

	start(&node, false, 0);
	write_events(&node, PACKED_LAST);
	pack_all(&node);
	reopen(&node, GIB);
	write_events(&node, PLAIN_LAST - PACKED_LAST);
	for (unsigned i = PLAIN_LAST; i < TAIL_LAST; i++)
		write_event(&node, i % 50, 300, false);
	assert_true(layout_of(&node).packed > 0 && layout_of(&node).plain > 0);
	*state = &node;
	return 0;
}

static int stop_layers(void **state)
{
	stop(*state);
	return 0;
}

/* Returns the result, and compares the records with those of single reads if it is 0. */
static int read_and_compare(const struct node *node, const uint64_t *positions, uint32_t count,
			    bool at_once)
{
	struct buffer together = {0}, singly = {0};
	struct error error;

	buffer_append_string(&together, "before");
	buffer_append_string(&singly, "before");
	int rc = store_read_positions(node->store, positions, count, at_once, &together, &error);

	for (uint32_t i = 0; rc == 0 && i < count; i++)
		assert_ok(store_read_kept(node->store,
					  &(struct record_place){.position = positions[i]}, &singly,
					  &error));
	assert_true(rc != 0 || span_equal(buffer_span(&together), buffer_span(&singly)));
	buffer_close(&together);
	buffer_close(&singly);
	return rc;
}

static void records_come_from_frames_plain_blocks_and_the_tail(void **state)
{
	const uint64_t unordered[] = {TAIL_LAST, 1, PLAIN_LAST + 1, PLAIN_LAST, PACKED_LAST, 1};
	uint64_t all[TAIL_LAST];

	for (uint32_t i = 0; i < TAIL_LAST; i++)
		all[i] = i + 1;
	assert_int_equal(read_and_compare(*state, all, TAIL_LAST, false), 0);
	assert_int_equal(read_and_compare(*state, unordered, 6, false), 0);
	assert_int_equal(read_and_compare(*state, all, 0, false), 0);
}

static void an_erasure_applies_before_the_database_is_rewritten(void **state)
{
	const uint64_t positions[] = {7, PACKED_LAST + 7, PLAIN_LAST + 7};
	struct buffer records = {0};
	struct node *node = *state;
	struct error error;

	for (size_t i = 0; i < 3; i++)
		erase_event(node, positions[i]);
	assert_int_equal(read_and_compare(node, positions, 3, false), 0);
	assert_int_equal(read_and_compare(node, &positions[2], 1, true), 0);
	assert_ok(store_read_positions(node->store, positions, 3, false, &records, &error));
	assert_null(memmem(records.data, records.size, "<event", strlen("<event")));
	buffer_close(&records);
}

static void a_deleted_event_is_read_until_it_is_collected(void **state)
{
	const uint64_t positions[] = {2, 4, 5}; /* 4 is the first event of stream 3 */
	struct node *node = *state;
	struct error error;

	truncate_stream(node, 3);
	assert_int_equal(read_and_compare(node, positions, 3, false), 0);
	node->now += 2 * HOUR_NS;
	write_events(node, 1);
	for (bool again = true; again;)
		assert_ok(store_gc(node->store, &again, &error));
	assert_int_equal(read_and_compare(node, positions, 3, false), -EIDRM);
}

static void an_event_that_garbage_collection_has_emptied_counts_as_removed(void **state)
{
	struct node *node = *state;
	struct buffer record = {0};
	struct error error;

	write_event(node, 3, 300, false);
	const struct record_place last = {.position = store_head(node->store)};

	truncate_stream(node, 3);
	assert_int_equal(read_and_compare(node, &last.position, 1, false), 0);
	node->now += 2 * HOUR_NS;
	write_events(node, 1);
	for (bool again = true; again;)
		assert_ok(store_gc(node->store, &again, &error));
	assert_ok(store_read_kept(node->store, &last, &record, &error));
	assert_null(memmem(record.data, record.size, "<event", strlen("<event")));
	assert_int_equal(read_and_compare(node, &last.position, 1, false), -EIDRM);
	buffer_close(&record);
}

static void a_position_outside_the_log_is_not_found(void **state)
{
	assert_int_equal(read_and_compare(*state, (uint64_t[]){0}, 1, false), -ENOENT);
	assert_int_equal(read_and_compare(*state, (uint64_t[]){1, TAIL_LAST + 1}, 2, false),
			 -ENOENT);
}

static void the_event_loop_waits_neither_for_the_database_nor_for_the_lock(void **state)
{
	const uint64_t positions[] = {PLAIN_LAST, PLAIN_LAST + 1, TAIL_LAST};
	struct node *node = *state;

	assert_int_equal(read_and_compare(node, positions, 3, true), -EAGAIN);
	assert_int_equal(read_and_compare(node, &positions[1], 2, true), 0);
	pthread_rwlock_wrlock(&node->store->contents.tail.lock);
	assert_int_equal(read_and_compare(node, &positions[1], 2, true), -EAGAIN);
	pthread_rwlock_unlock(&node->store->contents.tail.lock);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start_layers, stop_layers)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(records_come_from_frames_plain_blocks_and_the_tail),
		TEST(an_erasure_applies_before_the_database_is_rewritten),
		TEST(a_deleted_event_is_read_until_it_is_collected),
		TEST(an_event_that_garbage_collection_has_emptied_counts_as_removed),
		TEST(a_position_outside_the_log_is_not_found),
		TEST(the_event_loop_waits_neither_for_the_database_nor_for_the_lock),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
