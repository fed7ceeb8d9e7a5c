/* A replay with lifecycle notifications returns what a scan of the log would, and reads about as much as one without them. */
#include "node/subscribe/count_limit.h"
#include "node/subscribe/life.h"
#include "tests/unit/storage/failing_kv.h"
#include "tests/unit/storage/kept.h"

static struct kept kept;
static struct failing_plan plan;

static void open_store(void)
{
	const struct store_options options = {.kv = failing_kv_new(feed_kv(&kept.place), &plan),
					      .tail_bytes_max = MIB};
	struct error error;

	assert_ok(store_open(&kept.store, &options, &error));
}

static int begin(void **state)
{
	(void)state;
	kept = (struct kept){.now = HOUR};
	feed_place_init(&kept.place, true);
	open_store();
	return 0;
}

static int end(void **state)
{
	(void)state;
	store_close(kept.store);
	feed_place_close(&kept.place);
	return 0;
}

static void flush(void)
{
	struct error error;

	assert_ok(store_flush(kept.store, &error));
}

static void append_typed(const char *stream, const char *type)
{
	static const uint8_t data[1000];
	struct feed_append append = feed_single(stream, kept.applied + 1);
	struct buffer item = {0};

	append.events[0].type = span_of_string(type);
	append.events[0].data = span_of(data, sizeof data);
	feed_item(&item, &append);
	apply(&kept, &item);
	buffer_close(&item);
}

/* The records and the notifications about count limits, each in order. */
struct replay {
	struct buffer records, expiries;
	uint64_t operations; /* of the database */
};

static void replay_close(struct replay *replay)
{
	buffer_close(&replay->records);
	buffer_close(&replay->expiries);
}

static struct replay replay_pages(const struct query *query, struct read_range range)
{
	struct replay replay = {0};
	struct page page = {0};
	struct error error;

	plan.in = UINT64_MAX;
	while (!page.end) {
		struct buffer expiries = {0};

		page.count = 0;
		buffer_clear(&page.records);
		assert_ok(life_read_page(kept.store, query, false, false, &range, &page, &expiries,
					 &error));
		assert_true(page.count <= range.limit && (page.end || page.next > range.from));
		buffer_append_span(&replay.records, buffer_span(&page.records));
		buffer_append_span(&replay.expiries, buffer_span(&expiries));
		buffer_close(&expiries);
		range.from = page.next;
	}
	replay.operations = UINT64_MAX - plan.in;
	plan.in = 0;
	buffer_close(&page.records);
	return replay;
}

static struct replay replay_positions(const struct query *query, uint64_t from)
{
	struct buffer record = {0};
	struct replay replay = {0};
	struct error error;

	for (uint64_t at = from; at <= store_head(kept.store); at++, buffer_clear(&record)) {
		if (store_read_position(kept.store, at, &record, &error) != 0)
			continue;
		struct span stream = count_limit_stream(record.data);
		struct count_limit_expiry expiry = {.stream_size = stream.size};

		if (stream.size > 0 && life_may_mean(query, stream))
			assert_ok(
				count_limit_find(kept.store, record.data, &expiry.before, &error));
		if (expiry.before > 0) {
			buffer_append(&replay.expiries, &expiry, sizeof expiry);
			buffer_append_span(&replay.expiries, stream);
		}
		if (life_wants(query, false, buffer_span(&record)))
			buffer_append_span(&replay.records, buffer_span(&record));
	}
	buffer_close(&record);
	return replay;
}

static uint64_t check_replay(const struct query *query, struct read_range range)
{
	struct replay found = replay_pages(query, range),
		      expected = replay_positions(query, range.from);

	assert_true(span_equal(buffer_span(&found.records), buffer_span(&expected.records)));
	assert_true(span_equal(buffer_span(&found.expiries), buffer_span(&expected.expiries)));
	replay_close(&found);
	replay_close(&expected);
	return found.operations;
}

static void other_streams_deletions_and_policies_cost_little(void **state)
{
	const struct read_range range = {.from = 1, .limit = 500, .bytes_max = 256 * KIB};
	struct query query = {0};

	(void)state;
	query_add_item(&query);
	query_add_name(&query, QUERY_TYPES, span_of_string("rare"));
	for (uint32_t i = 0; i < 20000; i++)
		append_typed("Order-1", i % 1000 == 0 ? "rare" : "usual");
	append_typed("Cart-1", "usual");
	flush();
	uint64_t indexed = check_replay(&query, range);

	change_life(&kept, "Cart-1", LIFE_DELETE, HOUR);
	keep_one(&kept);
	append(&kept);
	append(&kept);
	flush();
	store_close(kept.store);
	open_store();
	assert_in_range(check_replay(&query, range), indexed, 3 * indexed);
	assert_in_range(check_replay(&query, range), indexed, 2 * indexed);
	query_close(&query);
}

static const char *const streams[] = {"Order-1",  "Order-2",  "Cart-1",
				      "Sensor-1", "Sensor-2", "Log"};

static void draw_query(uint64_t *seed, struct query *query)
{
	static const char *const prefixes[] = {"Sen", "Sensor-", "Order-1", "L"};

	query_clear(query);
	for (uint64_t items = 1 + unit_random(seed) % 2; items > 0; items--) {
		uint64_t place = unit_random(seed) % 4;

		query_add_item(query);
		if (place == 0 || unit_random(seed) % 3 > 0)
			query_add_name(query, QUERY_TYPES, span_of_string("rare"));
		if (place == 1)
			query_add_name(query, QUERY_CATEGORIES,
				       span_of_string(unit_random(seed) % 2 ? "Sensor" : "Order"));
		if (place == 2)
			query_add_name(query, QUERY_STREAMS,
				       span_of_string(streams[unit_random(seed) % 6]));
		if (place == 3)
			query_set_prefix(query, span_of_string(prefixes[unit_random(seed) % 4]));
	}
}

static void random_replays_equal_a_scan(void **state)
{
	struct query query = {0};
	uint64_t seed = 47;

	(void)state;
	for (uint32_t step = 0; step < 1500; step++) {
		const char *stream = streams[unit_random(&seed) % 6];
		uint64_t roll = unit_random(&seed) % 100;

		kept.now += HOUR / 100;
		if (step == 300)
			keep_one(&kept);
		if (step == 600)
			keep_count(&kept, RETENTION_STREAM, "Log", 3);
		if (roll < 10)
			change_life(&kept, stream,
				    roll < 5   ? LIFE_TRUNCATE
				    : roll < 7 ? LIFE_DELETE
					       : LIFE_UNDELETE,
				    roll < 5 ? step / 12 + 1 : HOUR);
		else
			append_typed(stream, roll < 30 ? "rare" : "usual");
		if (roll % 25 == 0)
			gc_all(&kept);
		if (roll == 50) {
			store_close(kept.store);
			open_store();
		}
		draw_query(&seed, &query);
		if (step % 3 == 0)
			check_replay(&query,
				     (struct read_range){
					     .from = 1 + unit_random(&seed) % (step + 1),
					     .limit = (uint32_t)(1 + unit_random(&seed) % 90),
					     .bytes_max = 500 + unit_random(&seed) % 90000});
	}
	query_close(&query);
}

static void very_many_count_limits_fall_back_to_a_scan(void **state)
{
	struct query query = {0};
	char name[32];

	(void)state;
	query_add_item(&query);
	query_add_name(&query, QUERY_TYPES, span_of_string("rare"));
	for (uint32_t i = 0; i < LIMIT_QUERY_NAMES + 2; i++) {
		snprintf(name, sizeof name, "Log-%u", i);
		keep_count(&kept, RETENTION_STREAM, name, 1);
		append_typed(name, "rare");
		append_typed(name, "usual");
		if (i >= LIMIT_QUERY_NAMES - 1)
			check_replay(&query, (struct read_range){
						     .from = 1, .limit = 500, .bytes_max = MIB});
	}
	query_close(&query);
}

/* The index forgets a page in which everything is hidden, and an undelete then brings its events back. */
static void an_undeleted_page_repeats_no_event(void **state)
{
	struct query query = {0};

	(void)state;
	query_add_item(&query);
	query_add_name(&query, QUERY_TYPES, span_of_string("rare"));
	for (uint32_t i = 0; i < 2 * HIDDEN_PAGE_POSITIONS; i++) {
		append_typed("Order-1", i % 3 == 0 ? "rare" : "usual");
		if (i % HIDDEN_PAGE_POSITIONS == HIDDEN_PAGE_POSITIONS - 1)
			change_life(&kept, "Order-1", LIFE_TRUNCATE, 2 + i / HIDDEN_PAGE_POSITIONS);
	}
	change_life(&kept, "Order-1", LIFE_DELETE, HOUR);
	flush();
	assert_false(hidden_has_bits(&kept.store->contents.notices.positions, 1));
	check_replay(&query, (struct read_range){.from = 1, .limit = 500, .bytes_max = MIB});
	change_life(&kept, "Order-1", LIFE_UNDELETE, 0);
	check_replay(&query, (struct read_range){.from = 1, .limit = 500, .bytes_max = MIB});
	query_close(&query);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(other_streams_deletions_and_policies_cost_little,
						begin, end),
		cmocka_unit_test_setup_teardown(random_replays_equal_a_scan, begin, end),
		cmocka_unit_test_setup_teardown(very_many_count_limits_fall_back_to_a_scan, begin,
						end),
		cmocka_unit_test_setup_teardown(an_undeleted_page_repeats_no_event, begin, end),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
