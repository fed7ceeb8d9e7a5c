/* Events that are moved in: streams that begin above version 1, and events with times of their own. */
#include "tests/unit/storage/verified.h"

#include "base/format/feature_level.h"

#define EVENTS   2500u /* more than an open chunk holds */
#define EACH     5u
#define BEGIN    UINT64_C(1000000)
#define COMMANDS (EVENTS / EACH)

static int apply_at(struct store *store, uint64_t index, const struct buffer *items, uint32_t level,
		    const struct apply_sink *sink, struct error *error)
{
	struct span body = feed_command(items, 1, (int64_t)index * 1000);
	uint8_t *bytes = (uint8_t *)(uintptr_t)body.data;
	struct apply_result result;

	command_header_set_level(bytes, level);
	return store_apply(store, index, bytes, body.size, sink, &result, error);
}

/* Events of one stream, expected to be behind that version, with so many times. */
static int move_in(struct store *store, uint64_t index, uint64_t behind, const int64_t *times,
		   uint32_t count, uint32_t level, const struct apply_sink *sink,
		   struct error *error)
{
	struct expectation expectation = {.kind = EXPECTATION_BEHIND,
					  .written = true,
					  .version = behind,
					  .stream = span_of_string("Old-1")};
	struct buffer items;

	buffer_init(&items);
	size_t item = command_item_begin(&items);
	command_item_add_expectation(&items, &expectation);
	if (count > 0)
		command_item_add_created(&items, times, count);
	for (uint32_t i = 0; i < EACH; i++) {
		struct feed_append one = feed_single("Old-1", index * EACH + i);
		const struct record_fields fields = {.id = one.events[0].id,
						     .stream = one.events[0].stream,
						     .type = one.events[0].type};

		command_item_add_record(&items, &fields);
	}
	command_item_end(&items, item);
	int rc = apply_at(store, index, &items, level, sink, error);
	buffer_close(&items);
	return rc;
}

static void fill(struct store *store, uint32_t flush_each)
{
	struct error error;

	for (uint64_t index = 1; index <= COMMANDS; index++) {
		assert_ok(move_in(store, index, BEGIN - 1 + (index - 1) * EACH, NULL, 0,
				  LEVEL_HISTORY, NULL, &error));
		if (index % flush_each == 0)
			assert_ok(store_flush(store, &error));
	}
}

static uint64_t read_first(struct store *store, bool by_query, bool backward, uint64_t from,
			   uint32_t limit, uint32_t *count)
{
	struct read_range range = {
		.from = from, .limit = limit, .bytes_max = 1 * MIB, .backward = backward};
	struct stream_status status;
	struct page page = {0};
	struct query query;
	struct error error;

	buffer_init(&page.records);
	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_STREAMS, span_of_string("Old-1"));
	if (by_query)
		assert_ok(store_read_query(store, &query, &range, &page, &error));
	else
		assert_ok(store_read_stream(store, span_of_string("Old-1"), &range, &page, &status,
					    &error));
	*count = page.count;
	uint64_t version = page.count > 0 ? record_version(page.records.data) : 0;
	buffer_close(&page.records);
	query_close(&query);
	return version;
}

/* By version, and by position through the same list. */
static void check_reads(struct store *store)
{
	struct stream_status status;
	struct error error;
	uint32_t count;

	assert_ok(store_stream_status(store, span_of_string("Old-1"), &status, &error));
	assert_int_equal(status.first_version, BEGIN);
	assert_int_equal(status.version, BEGIN + EVENTS - 1);
	assert_int_equal(status.count, EVENTS);
	assert_int_equal(read_first(store, false, false, 0, 10000, &count), BEGIN);
	assert_int_equal(count, EVENTS);
	assert_int_equal(read_first(store, false, true, 0, 7, &count), BEGIN + EVENTS - 1);
	assert_int_equal(count, 7);
	for (uint64_t position = 1; position <= EVENTS; position += 97) {
		assert_int_equal(read_first(store, false, false, BEGIN - 1 + position, 3, &count),
				 BEGIN - 1 + position);
		assert_int_equal(read_first(store, true, false, position, 3, &count),
				 BEGIN - 1 + position);
		assert_int_equal(read_first(store, true, true, position, 10000, &count),
				 BEGIN - 1 + position);
		assert_int_equal(count, position);
	}
	assert_int_equal(read_first(store, true, false, EVENTS + 1, 3, &count), 0);
}

static void pull_all(struct store *source, struct store *store)
{
	struct read_range range = {.from = 1, .limit = EVENTS, .bytes_max = 1 * MIB};
	struct store_status left, right;
	struct manifest manifest;
	struct page page = {0};
	struct error error;

	buffer_init(&page.records);
	assert_ok(store_read_all(source, &range, true, &page, &error));
	store_get_manifest(source, &manifest);
	assert_ok(store_ingest_begin(store, &error));
	assert_ok(store_ingest(store, buffer_span(&page.records), &error));
	assert_ok(store_ingest_end(store, &manifest, &error));
	buffer_close(&page.records);
	store_get_status(source, &left);
	store_get_status(store, &right);
	assert_int_equal(left.hash, right.hash);
	assert_int_equal(left.stream_count, 1);
	assert_int_equal(right.stream_count, 1);
}

static void a_stream_begins_where_it_is_told(void **state)
{
	static const uint32_t flush_each[] = {1, 100, COMMANDS - 1, COMMANDS, COMMANDS + 1};
	struct feed_place place, other;
	struct error error;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(flush_each); i++) {
		feed_place_init(&place, true);
		feed_place_init(&other, true);
		struct store *store = feed_store(&place), *copy = feed_store(&other);
		fill(store, flush_each[i]);
		check_reads(store);
		assert_ok(store_flush(store, &error));
		pull_all(store, copy);
		check_reads(copy);
		store_close(copy);
		store_close(store);
		check_whole(&place);
		check_whole(&other);
		store = feed_store(&place);
		check_reads(store);
		store_close(store);
		feed_place_close(&place);
		feed_place_close(&other);
	}
}

static void keep_outcome(void *arg, uint32_t item, const struct outcome *outcome)
{
	(void)item;
	*(struct outcome *)arg = *outcome;
}

static void what_does_not_follow_is_refused_and_a_retry_is_not(void **state)
{
	struct outcome outcome;
	const struct apply_sink sink = {.decided = keep_outcome, .arg = &outcome};
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);
	assert_ok(move_in(store, 1, 41, NULL, 0, LEVEL_HISTORY, &sink, &error));
	assert_int_equal(outcome.code, STATUS_OK);
	for (uint64_t behind = 44; behind <= 48; behind++) {
		if (behind == 46)
			continue;
		assert_ok(move_in(store, behind, behind, NULL, 0, LEVEL_HISTORY, &sink, &error));
		assert_int_equal(outcome.code, STATUS_WRONG_EXPECTED_VERSION);
	}
	assert_ok(move_in(store, 50, 46, NULL, 0, LEVEL_HISTORY, &sink, &error));
	assert_int_equal(outcome.code, STATUS_OK);
	store_close(store);
	feed_place_close(&place);
}

static void each_event_has_its_time_unless_it_goes_back(void **state)
{
	const int64_t times[EACH] = {700, 600, 800, 900, 850};
	static const int64_t kept[EACH] = {700, 700, 800, 900, 900};
	struct read_range range = {.limit = EACH, .bytes_max = 1 * MIB};
	struct stream_status status;
	struct feed_place place;
	struct record record;
	struct page page = {0};
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	buffer_init(&page.records);
	struct store *store = feed_store(&place);
	assert_ok(move_in(store, 1, 0, times, EACH, LEVEL_HISTORY, NULL, &error));
	assert_ok(
		store_read_stream(store, span_of_string("Old-1"), &range, &page, &status, &error));
	struct span rest = buffer_span(&page.records);
	for (uint32_t i = 0; i < EACH; i++) {
		char metadata[64] = "";

		assert_int_equal(record_parse(rest, &record), 0);
		if (times[i] != kept[i])
			snprintf(metadata, sizeof metadata, "{\"original_created\":%d}",
				 (int)times[i]);
		assert_int_equal(record.created, kept[i]);
		assert_true(span_equal_string(record.metadata, metadata));
		rest = span_of(rest.data + record.bytes.size, rest.size - record.bytes.size);
	}
	buffer_close(&page.records);
	store_close(store);
	feed_place_close(&place);
}

/* A node of an earlier version would have stopped there. */
static void earlier_levels_know_none_of_it(void **state)
{
	const int64_t times[EACH] = {1, 2, 3, 4, 5};
	struct feed_place place;
	struct error error;

	(void)state;
	for (uint32_t count = 0; count <= EACH; count++) {
		feed_place_init(&place, true);
		struct store *store = feed_store(&place);
		uint32_t level = count == 0 || count == EACH ? LEVEL_HISTORY - 1 : LEVEL_HISTORY;
		int rc = move_in(store, 1, 0, times, count, level, NULL, &error);

		assert_int_equal(rc, count == 1 ? 0 : -EBADMSG);
		store_close(store);
		feed_place_close(&place);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_stream_begins_where_it_is_told),
		cmocka_unit_test(what_does_not_follow_is_refused_and_a_retry_is_not),
		cmocka_unit_test(each_event_has_its_time_unless_it_goes_back),
		cmocka_unit_test(earlier_levels_know_none_of_it),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
