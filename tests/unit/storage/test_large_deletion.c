/* A prepared deletion has the same result as an unprepared one, and its apply does not read the stream's list. */
#include "storage/tables/verify.h"
#include "tests/unit/storage/failing_kv.h"
#include "tests/unit/storage/kept.h"

#define EVENTS     (3 * STORE_LARGE_CHANGE)
#define OTHER_EACH 7u /* appends, of which one goes to another stream */
#define FEW        25u

static struct kept kept;
static struct failing_plan plan;
static uint64_t positions[EVENTS + 64]; /* by version */
static uint64_t version;

static void append_sixteen(const char *stream)
{
	struct feed_append append = feed_single(stream, 1);
	struct buffer item = {0};
	uint64_t head = store_head(kept.store);

	for (append.event_count = 0; append.event_count < 16; append.event_count++) {
		append.events[append.event_count] = feed_single(stream, 1).events[0];
		uuid7_generate(append.events[append.event_count].id);
		if (strcmp(stream, "Large-1") == 0)
			positions[++version] = ++head;
	}
	feed_item(&item, &append);
	apply(&kept, &item);
	buffer_close(&item);
}

static void prepare(uint64_t before, uint64_t keep)
{
	store_prepare_deletion(kept.store, span_of_string("Large-1"), before, keep);
}

static uint32_t count_overlong(const char *category, uint64_t keep)
{
	struct map names = {0};
	struct buffer from = {0};

	buffer_append_span(&from, span_of_string(category));
	while (from.size > 0)
		store_find_overlong(kept.store, span_of_string(category), keep, 1, &from, &names);
	buffer_close(&from);
	uint32_t count = names.count;

	map_close(&names);
	return count;
}

/* Returns the number of database operations of the apply. Checks that exactly the versions below `first` are hidden. */
static uint64_t change(enum life_action action, uint64_t number, uint64_t first)
{
	struct store_status status;

	plan.in = UINT64_MAX;
	change_life(&kept, "Large-1", action, number);
	uint64_t operations = UINT64_MAX - plan.in;

	plan.in = 0;
	for (uint64_t at = 1; at <= version; at++)
		assert_int_equal(store_is_hidden(kept.store, positions[at]), at < first);
	store_get_status(kept.store, &status);
	assert_int_equal(status.event_count,
			 version - (first - 1) + EVENTS / 16 / (OTHER_EACH - 1) * 16);
	return operations;
}

static void apply_reads_little_after_a_preparation(void **state)
{
	static struct verify_report report;
	struct hidden_snapshot snapshot;
	struct error error;

	(void)state;
	kept.now = HOUR;
	feed_place_init(&kept.place, false);
	const struct store_options options = {.kv = failing_kv_new(feed_kv(&kept.place), &plan),
					      .tail_bytes_max = MIB};

	assert_ok(store_open(&kept.store, &options, &error));
	for (uint32_t i = 0; version < EVENTS; i++)
		append_sixteen(i % OTHER_EACH == 0 ? "Large-0" : "Large-1");
	assert_ok(store_flush(kept.store, &error));
	append_sixteen("Large-1"); /* these stay in the tail */

	assert_int_equal(count_overlong("Large", EVENTS - STORE_LARGE_CHANGE), 1);
	assert_int_equal(count_overlong("Large", EVENTS - STORE_LARGE_CHANGE + 1), 0);
	assert_int_equal(count_overlong("Larg", 1), 0);
	assert_int_equal(count_overlong("Large", 1), 1); /* Large-0 is too short */
	assert_true(change(LIFE_DELETE, HOUR, version + 1) > 10 * FEW);
	prepare(UINT64_MAX, 0);
	prepare(UINT64_MAX, 0); /* a retry adds no second preparation */
	assert_in_range(change(LIFE_UNDELETE, 0, 1), 1, FEW);

	/* A small truncation overtakes the prepared one, which then covers more than is needed at both ends. */
	prepare(UINT64_MAX, 1000);
	change(LIFE_TRUNCATE, 77, 77);
	hidden_open_snapshot(&kept.store->contents.hidden, &snapshot, store_head(kept.store));
	assert_in_range(change(LIFE_TRUNCATE, 123457, 123457), 1, FEW);
	assert_int_equal(hidden_between(&snapshot.hidden, 1, positions[EVENTS]), 76);
	hidden_close_snapshot(&kept.store->contents.hidden, &snapshot);

	/* This preparation covers too little. */
	prepare(EVENTS - 3000, 0);
	assert_in_range(change(LIFE_TOMBSTONE, 0, version + 1), 1, FEW);
	assert_null(kept.store->prepared);

	assert_ok(store_flush(kept.store, &error));
	assert_ok(verify_store(kept.store->contents.kv, &(struct verify_options){0}, &report,
			       &error));
	assert_int_equal(report.problem_count, 0);
	store_close(kept.store);
	feed_place_close(&kept.place);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(apply_reads_little_after_a_preparation)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
