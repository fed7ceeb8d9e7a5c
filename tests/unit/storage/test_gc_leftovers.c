/* What stays of events that were removed does not grow with their number: in lists, and in the bits of what is hidden. */
#include "storage/gc/gc.h"
#include "storage/read/read.h"
#include "storage/store/store_inside.h"
#include "storage/tables/verify.h"
#include "tests/unit/storage/kept.h"

#define ROUNDS      12u
#define ROUND_SIZE  20000u
#define BUSY        50u /* streams, of which each keeps one event */
#define LASTING_MAX 8000u

/* Busy sensors, and quiet ones whose only event lasts. */
struct mixed {
	struct kept kept;
	uint32_t count;
	bool has_checkpoints;
	uint64_t lasting[LASTING_MAX + BUSY]; /* positions */
};

static void append_tagged(struct kept *kept, const char *stream)
{
	struct feed_append append = feed_single(stream, kept->applied + 1);
	struct buffer item = {0};

	append.events[0].tags[0] = span_of_string("site:north");
	append.events[0].tag_count = 1;
	feed_item(&item, &append);
	apply(kept, &item);
	buffer_close(&item);
}

static void append_lasting(struct mixed *mixed)
{
	char name[32];

	snprintf(name, sizeof name, "Sensor-quiet%u", mixed->count);
	append_tagged(&mixed->kept, name);
	assert_true(mixed->count < LASTING_MAX);
	mixed->lasting[mixed->count++] = mixed->kept.applied; /* a record for each command */
}

/* One in `each` events lasts; 0: none. */
static void run_round(struct mixed *mixed, uint32_t each)
{
	char name[32];

	for (uint32_t i = 0; i < ROUND_SIZE; i++) {
		if (each > 0 && i % each == 0)
			append_lasting(mixed);
		if (mixed->has_checkpoints && i % 10 == 0 && i < ROUND_SIZE - BUSY)
			feed_checkpoint(mixed->kept.store, ++mixed->kept.applied, "report", i);
		if (i == ROUND_SIZE - BUSY) /* all before these are old enough */
			mixed->kept.now += 2 * HOUR;
		snprintf(name, sizeof name, "Sensor-%u", i % BUSY);
		append_tagged(&mixed->kept, name);
	}
	gc_all(&mixed->kept);
}

static uint64_t listed(struct kept *kept, enum tables_list kind, const char *name)
{
	struct tables_key key;
	struct tables_row row;
	struct error error;
	struct kv_txn *txn;

	assert_ok(kv_begin(kept->store->contents.kv, KV_READ, &txn, &error));
	assert_ok(tables_get_row(txn, kind, span_of_string(name), &key, &row, &error));
	kv_abort(txn);
	return row.facts.version - row.facts.first_version + 1;
}

static void check_read(struct kept *kept, const struct query *query, const uint64_t *wanted,
		       uint32_t count, bool backward)
{
	struct read_range range = {.limit = 1, .bytes_max = 1 * MIB, .backward = backward};
	struct page page = {0};
	struct error error;
	uint32_t found = 0;

	while (!page.end) {
		buffer_clear(&page.records);
		assert_ok(store_read_query(kept->store, query, &range, &page, &error));
		range.from = page.next;
		if (page.count == 0)
			continue;
		assert_true(found < count);
		assert_int_equal(record_position(page.records.data),
				 wanted[backward ? count - 1 - found : found]);
		found++;
	}
	assert_int_equal(found, count);
	buffer_close(&page.records);
}

static void check_found(struct mixed *mixed, enum query_part part, const char *name)
{
	struct query_tally tally = {0};
	struct query query;
	struct error error;

	for (uint32_t i = 0; i < BUSY; i++)
		mixed->lasting[mixed->count + i] = mixed->kept.applied - BUSY + 1 + i;
	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, part, span_of_string(name));
	while (!tally.end)
		assert_ok(store_count(mixed->kept.store, &query, &tally, &error));
	assert_int_equal(tally.count, mixed->count + BUSY);
	check_read(&mixed->kept, &query, mixed->lasting, mixed->count + BUSY, false);
	check_read(&mixed->kept, &query, mixed->lasting, mixed->count + BUSY, true);
	query_close(&query);
}

static void begin(struct mixed *mixed, uint32_t level)
{
	*mixed = (struct mixed){.kept = {.now = HOUR, .level = level}};
	feed_place_init(&mixed->kept.place, false);
	mixed->kept.store = feed_store(&mixed->kept.place);
	keep_one(&mixed->kept);
}

static void verify(struct kept *kept)
{
	static const struct verify_options options;
	static struct verify_report report;
	struct error error;

	assert_ok(verify_store(kept->store->contents.kv, &options, &report, &error));
	if (report.problem_count > 0)
		fail_msg("%s", report.problems[0]);
}

static void verify_and_end(struct mixed *mixed)
{
	verify(&mixed->kept);
	store_close(mixed->kept.store);
	feed_place_close(&mixed->kept.place);
}

/* After a start, so that it is all as the tables have it. */
static void check_and_end(struct mixed *mixed)
{
	store_close(mixed->kept.store);
	mixed->kept.store = feed_store(&mixed->kept.place);
	check_found(mixed, QUERY_CATEGORIES, "Sensor");
	check_found(mixed, QUERY_TYPES, "happened");
	check_found(mixed, QUERY_TAGS, "site:north");
	verify_and_end(mixed);
}

static void check_thinned(struct mixed *mixed)
{
	uint64_t most = 2 * mixed->count + ROUND_SIZE;

	assert_in_range(listed(&mixed->kept, TABLES_CATEGORIES, "Sensor"), mixed->count, most);
	assert_in_range(listed(&mixed->kept, TABLES_TYPES, "happened"), mixed->count, most);
	assert_in_range(listed(&mixed->kept, TABLES_TAGS, "site:north"), mixed->count, most);
}

static void one_quiet_stream_does_not_let_the_lists_grow(void **state)
{
	static struct mixed mixed;

	(void)state;
	begin(&mixed, 0);
	append_lasting(&mixed);
	for (uint32_t round = 0; round < ROUNDS; round++) {
		run_round(&mixed, 0);
		check_thinned(&mixed);
	}
	check_and_end(&mixed);
}

static void events_that_stay_among_those_that_go_are_all_found(void **state)
{
	static const uint32_t one_in[ROUNDS] = {7, 0, 1000, 13, 0, 0, 131, 19, 0, 961, 50, 20000};
	static struct mixed mixed;

	(void)state;
	begin(&mixed, 0);
	for (uint32_t round = 0; round < ROUNDS; round++) {
		run_round(&mixed, one_in[round]);
		check_thinned(&mixed);
	}
	check_and_end(&mixed);
}

/* Its row has the time of that one. So many are listed that the open chunk is empty. */
static void a_list_keeps_its_last_position(void **state)
{
	static struct mixed mixed;
	struct buffer item = {0};

	(void)state;
	begin(&mixed, 0);
	append_lasting(&mixed);
	for (uint32_t i = 0; i < 5 * POSTING_COUNT_MAX / 2; i++, mixed.kept.now++)
		append_tagged(&mixed.kept, "Sensor-1");
	struct feed_append other = feed_single("Sensor-1", mixed.kept.applied + 1);

	other.events[0].type = span_of_string("ended");
	feed_item(&item, &other);
	mixed.kept.now += 2 * HOUR;
	apply(&mixed.kept, &item);
	buffer_close(&item);
	gc_all(&mixed.kept);
	assert_in_range(listed(&mixed.kept, TABLES_TYPES, "happened"), 2, POSTING_COUNT_MAX);
	verify_and_end(&mixed);
}

static void append_sixteen(struct kept *kept, const char *stream)
{
	struct feed_append append = feed_single(stream, 1);
	struct buffer item = {0};

	for (append.event_count = 0; append.event_count < 16; append.event_count++) {
		struct feed_event *event = &append.events[append.event_count];

		*event = feed_single(stream, 1).events[0];
		uuid7_generate(event->id);
		event->tags[event->tag_count++] = span_of_string("site:north");
	}
	feed_item(&item, &append);
	apply(kept, &item);
	buffer_close(&item);
}

/* The first restart comes while a list is being copied, and the second while the old list is being deleted. */
static void collect_with_restarts(struct kept *kept, uint32_t *restarts)
{
	struct error error;

	for (bool again = true; again;) {
		const struct gc_copy before = kept->store->gc_pass.copy;

		append_sixteen(kept, "Sensor-1");
		assert_ok(store_flush(kept->store, &error));
		assert_ok(store_gc(kept->store, &again, &error));
		const struct gc_copy *copy = &kept->store->gc_pass.copy;
		uint64_t copied = copy->count - (before.source != 0 ? before.count : 0);

		assert_true(copy->source == 0 ||
			    copied < 3 * GC_CANDIDATES_MAX + POSTING_COUNT_MAX);
		if (kept->store->durable.loose == 0 || *restarts != (copy->source != 0 ? 0 : 1) ||
		    (*restarts == 1 && before.source == 0))
			continue;
		++*restarts;
		store_close(kept->store);
		kept->store = feed_store(&kept->place);
		verify(kept);
		assert_true(store_wants_gc(kept->store));
	}
}

/* More than one step looks at. They have the type and the tag of the events that expire. */
static void lists_keep_up_after_a_million_permanent_events(void **state)
{
	const uint64_t lasting = 1000000, round = 100000;
	struct kept kept = {.now = HOUR};
	uint32_t restarts = 0;

	(void)state;
	feed_place_init(&kept.place, false);
	kept.store = feed_store(&kept.place);
	keep_one(&kept);
	for (uint64_t i = 0; i < lasting; i += 16)
		append_sixteen(&kept, "Other-1");
	/* Lists are thinned at random, so one may be too long for a few rounds. Without thinning it never recovers. */
	for (uint32_t rounds = 0;
	     rounds < 25 ||
	     (rounds < 100 && (listed(&kept, TABLES_TYPES, "happened") > lasting + 12 * round ||
			       listed(&kept, TABLES_TAGS, "site:north") > lasting + 12 * round));
	     rounds++) {
		for (uint64_t i = 0; i < round; i += 16)
			append_sixteen(&kept, "Sensor-1");
		kept.now += 2 * HOUR;
		collect_with_restarts(&kept, &restarts);
	}
	assert_int_equal(restarts, 2);
	assert_int_equal(kept.store->durable.loose, 0);
	verify(&kept);
	assert_in_range(listed(&kept, TABLES_TYPES, "happened"), lasting, lasting + 12 * round);
	assert_in_range(listed(&kept, TABLES_TAGS, "site:north"), lasting, lasting + 12 * round);
	store_close(kept.store);
	feed_place_close(&kept.place);
}

/* ---- bits ---- */

/* Of the rows of what is hidden, how many have bits. */
static uint32_t rows_with_bits(struct kept *kept)
{
	struct tables_key key;
	struct error error;
	struct kv_txn *txn;
	struct span value;
	uint32_t count = 0;

	assert_ok(kv_begin(kept->store->contents.kv, KV_READ, &txn, &error));
	for (uint64_t page = 0; page <= (kept->applied - BUSY) / HIDDEN_PAGE_POSITIONS; page++) {
		tables_hidden_key(page, &key);
		assert_ok(kv_get(txn, KV_META, tables_key_span(&key), &value, &error));
		count += value.size > HIDDEN_PAGE_BYTES;
	}
	kv_abort(txn);
	return count;
}

static uint32_t rows_after_two_rounds(uint32_t first_level, uint32_t level, bool has_checkpoints)
{
	static struct mixed mixed;

	begin(&mixed, first_level);
	mixed.has_checkpoints = has_checkpoints;
	run_round(&mixed, 0);
	mixed.kept.level = level;
	run_round(&mixed, 0);
	feed_checkpoint(mixed.kept.store, mixed.kept.applied + 1, "other",
			1); /* something to flush */
	gc_all(&mixed.kept);
	uint32_t rows = rows_with_bits(&mixed.kept);

	check_and_end(&mixed);
	return rows;
}

static void only_pages_with_something_to_see_keep_their_bits(void **state)
{
	(void)state;
	/* The first and the last. */
	assert_int_equal(rows_after_two_rounds(LEVEL_FULL_PAGES, LEVEL_FULL_PAGES, false), 2);
	assert_int_equal(rows_after_two_rounds(LEVEL_FULL_PAGES, LEVEL_FULL_PAGES, true), 2);
}

static void pages_that_are_full_before_their_level_keep_their_bits(void **state)
{
	const uint32_t before = LEVEL_FULL_PAGES - 1;

	(void)state;
	assert_int_equal(rows_after_two_rounds(before, before, false),
			 2 * ROUND_SIZE / HIDDEN_PAGE_POSITIONS + 1);
	assert_int_equal(rows_after_two_rounds(before, LEVEL_FULL_PAGES, false),
			 ROUND_SIZE / HIDDEN_PAGE_POSITIONS + 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(one_quiet_stream_does_not_let_the_lists_grow),
		cmocka_unit_test(events_that_stay_among_those_that_go_are_all_found),
		cmocka_unit_test(a_list_keeps_its_last_position),
		cmocka_unit_test(lists_keep_up_after_a_million_permanent_events),
		cmocka_unit_test(only_pages_with_something_to_see_keep_their_bits),
		cmocka_unit_test(pages_that_are_full_before_their_level_keep_their_bits),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
