/*
 * Ids that wait: in memory against a plain list, and in stores that restart, trim and are damaged.
 */
#include "tests/unit/storage/feed.h"

#include "base/format/feature_level.h"
#include "storage/store/store_inside.h"
#include "storage/tables/id_filter.h"
#include "storage/tables/verify.h"
#include "storage/tables/waiting_rows.h"

#include <pthread.h>

#define STEPS  60u
#define MANY   3000u
#define STREAM "Order-1"

/* ---- in memory ---- */

struct model_id {
	uint8_t id[UUID_BYTES];
	bool waits;
};

/* Random ones, a few of which share their first 8 bytes, some at the ends of all keys, and some close together. */
static void draw_id(uint64_t *seed, uint8_t id[UUID_BYTES])
{
	uint64_t high = unit_random(seed), kind = unit_random(seed) % 8;

	if (kind == 0)
		high = 5;
	else if (kind == 1)
		high = unit_random(seed) % 2 == 0 ? 0 : UINT64_MAX;
	else if (kind == 2)
		high = UINT64_MAX / 3 + high % 1000;
	bytes_set_be64(id, high);
	bytes_set_be64(id + 8, unit_random(seed));
	if (uuid_is_v7(id))
		id[6] = 0x40;
}

static void check_all(const struct waiting_ids *waiting, const struct model_id *model,
		      uint64_t count)
{
	uint64_t waits = 0;

	for (uint64_t i = 1; i <= count; i++) {
		uint64_t found = waiting_ids_find(waiting, model[i].id);

		assert_int_equal(found, model[i].waits ? i : 0);
		waits += model[i].waits;
	}
	assert_int_equal(waiting_ids_count(waiting), waits);
	assert_true(waiting->run_count <= 13); /* the logarithm of all ids, and one */
}

/* The hand passes ids in the order of their keys, from where it was, and those alone. */
static void pass_some(struct waiting_ids *waiting, struct model_id *model, uint64_t wanted)
{
	const struct waiting_hand before = waiting->hand;
	uint64_t count = waiting_ids_count(waiting), last = 0;
	struct buffer passed;

	buffer_init(&passed);
	waiting_ids_pass(waiting, wanted, &passed);
	const struct placed_id *ids = (const struct placed_id *)(const void *)passed.data;
	size_t taken = passed.size / sizeof ids[0];

	assert_true(taken >= (wanted < count ? wanted : count));
	for (size_t i = 0; i < taken; i++) {
		uint64_t way = ids[i].high - before.key;

		assert_true(way >= last && model[ids[i].position].waits);
		assert_true(waiting_hand_has_passed(&waiting->hand, &before, ids[i].high));
		model[ids[i].position].waits = false;
		last = way;
	}
	buffer_close(&passed);
}

static void the_hand_passes_each_id_once(void **state)
{
	static struct model_id model[STEPS * 64 + 1];

	(void)state;
	for (uint64_t seed = 1; seed <= 20; seed++) {
		struct waiting_ids waiting = {.run_count = 0};
		uint64_t random = seed, count = 0;

		for (uint32_t step = 0; step < STEPS; step++) {
			struct waiting_ids before = waiting;
			struct placed_id added[64];
			size_t more = unit_random(&random) % 64;

			pass_some(&waiting, model, unit_random(&random) % 64);
			for (size_t i = 0; i < more; i++) {
				draw_id(&random, model[++count].id);
				model[count].waits = true;
				added[i] = placed_id_of(model[count].id, count);
			}
			placed_ids_sort(added, more);
			waiting_ids_add(&waiting, added, more);
			waiting_ids_free(&before, &waiting);
			check_all(&waiting, model, count);
		}
		waiting_ids_free(&waiting, &(struct waiting_ids){.run_count = 0});
	}
}

/* Each seed gives its IDs another mix of clusters, from all in one point to one at every power of two. */
static void clustered_ids_are_sorted(void **state)
{
	static struct placed_id ids[MANY], unsorted[MANY];

	(void)state;
	for (uint64_t seed = 1; seed <= 64; seed++) {
		uint64_t random = seed, base = seed % 2 == 0 ? 0 : unit_random(&random);
		bool seen[MANY] = {false};

		for (uint32_t i = 0; i < MANY; i++) {
			uint64_t offset =
				unit_random(&random) >> (63 - unit_random(&random) % seed);

			ids[i] = unsorted[i] = (struct placed_id){.high = base + offset / 2 * 2,
								  .low = unit_random(&random) % 4,
								  .position = i};
		}
		placed_ids_sort(ids, MANY);
		for (uint32_t i = 0; i < MANY; i++) {
			const struct placed_id *id = &ids[i], *next = id + 1;

			assert_false(seen[id->position]);
			seen[id->position] = true;
			assert_memory_equal(id, &unsorted[id->position], sizeof *id);
			assert_true(i + 1 == MANY ||
				    (id->high != next->high ? id->high < next->high
				     : id->low != next->low ? id->low < next->low
							    : id->position < next->position));
		}
	}
}

static void of_two_events_with_an_id_the_later_is_found(void **state)
{
	static const struct waiting_ids none;
	const uint8_t id[UUID_BYTES] = {7};
	struct waiting_ids waiting = none, before;
	struct placed_id one = placed_id_of(id, 10), other = placed_id_of(id, 20);
	struct buffer passed;

	(void)state;
	buffer_init(&passed);
	waiting_ids_add(&waiting, &one, 1);
	before = waiting;
	waiting_ids_add(&waiting, &other, 1);
	waiting_ids_free(&before, &waiting);
	assert_int_equal(waiting_ids_find(&waiting, id), 20);
	waiting_ids_place(&waiting, id, 20)->position = 0;
	assert_int_equal(waiting_ids_find(&waiting, id), 10);
	waiting_ids_place(&waiting, id, 10)->position = 0;
	assert_int_equal(waiting_ids_find(&waiting, id), 0);
	before = waiting;
	waiting_ids_pass(&waiting, 1, &passed);
	assert_int_equal(waiting_ids_count(&waiting), 0);
	assert_int_equal(passed.size, 0);
	waiting_ids_free(&before, &waiting);
	buffer_close(&passed);
}

/* ---- in a store ---- */

struct orders {
	struct feed_place place;
	struct store *store;
	uint64_t count, index, seed;
	uint32_t level;
	uint8_t ids[MANY + 1][UUID_BYTES]; /* by position */
	atomic_bool is_done;
};

static void begin(struct orders *orders, bool in_memory)
{
	*orders = (struct orders){.seed = 17, .level = LEVEL_HIGHEST};
	feed_place_init(&orders->place, in_memory);
	orders->place.tail_bytes = 32 * 256; /* 256 ids wait */
	orders->store = feed_store(&orders->place);
}

static void end(struct orders *orders)
{
	store_close(orders->store);
	feed_place_close(&orders->place);
}

static void restart(struct orders *orders)
{
	struct store_status status;

	store_close(orders->store);
	orders->store = feed_store(&orders->place);
	store_get_status(orders->store, &status);
	orders->count = status.head;
	orders->index = status.applied_index;
}

static void flush(struct orders *orders)
{
	struct error error;

	assert_ok(store_flush(orders->store, &error));
}

struct told {
	uint64_t position;
	bool duplicate;
};

static void note(void *arg, uint32_t item, const struct outcome *outcome)
{
	struct told *told = arg;

	assert_int_equal(item, 0);
	assert_int_equal(outcome->code, STATUS_OK);
	*told = (struct told){.position = outcome->position, .duplicate = outcome->duplicate};
}

static uint64_t append(struct orders *orders, const uint8_t id[UUID_BYTES], bool *duplicate)
{
	struct feed_append append = feed_single(STREAM, 1);
	struct told told;
	const struct apply_sink sink = {.decided = note, .arg = &told};
	struct apply_result result;
	struct buffer items;
	struct error error;

	memcpy(append.events[0].id, id, UUID_BYTES);
	buffer_init(&items);
	feed_item(&items, &append);
	struct span body = feed_command(&items, 1, (int64_t)++orders->index * 1000);
	command_header_set_level((uint8_t *)(uintptr_t)body.data, orders->level);
	buffer_close(&items);
	assert_ok(store_apply(orders->store, orders->index, (uint8_t *)(uintptr_t)body.data,
			      body.size, &sink, &result, &error));
	*duplicate = told.duplicate;
	return told.position;
}

static void add(struct orders *orders, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		uint8_t *id = orders->ids[++orders->count];
		bool duplicate;

		bytes_set_be64(id, unit_random(&orders->seed));
		bytes_set_be64(id + 8, unit_random(&orders->seed));
		id[6] = (uint8_t)(0x40 | (id[6] & 0x0f));
		assert_int_equal(append(orders, id, &duplicate), orders->count);
		assert_false(duplicate);
	}
}

/* Each event that is sent again is known, and readable by its id. */
static void check_ids(struct orders *orders)
{
	for (uint64_t i = 1; i <= orders->count; i++) {
		struct buffer record;
		struct error error;
		bool duplicate;

		buffer_init(&record);
		assert_ok(store_read_id(orders->store, orders->ids[i], &record, &error));
		assert_int_equal(record_position(record.data), i);
		buffer_close(&record);
		assert_int_equal(append(orders, orders->ids[i], &duplicate), i);
		assert_true(duplicate);
	}
}

static uint64_t count_rows(struct feed_place *place, uint64_t *in_table, struct buffer *first_key)
{
	struct kv *kv = feed_kv(place);
	struct kv_cursor *cursor;
	struct kv_txn *txn;
	struct kv_pair pair;
	struct error error;
	uint64_t rows = 0;

	*in_table = 0;
	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(kv_cursor_open(txn, KV_META, &cursor, &error));
	for (int rc = kv_cursor_seek(cursor, KV_FIRST, span_of(NULL, 0), &pair, &error); rc == 0;
	     rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, &error)) {
		if (tables_is_waiting_key(pair.key) && rows++ == 0 && first_key != NULL)
			buffer_append_span(first_key, pair.key);
	}
	kv_cursor_close(cursor);
	assert_ok(kv_cursor_open(txn, KV_EVENT_ID, &cursor, &error));
	for (int rc = kv_cursor_seek(cursor, KV_FIRST, span_of(NULL, 0), &pair, &error); rc == 0;
	     rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, &error))
		(*in_table)++;
	kv_cursor_close(cursor);
	kv_abort(txn);
	kv_close(kv);
	return rows;
}

static void verify(struct orders *orders, const char *wanted)
{
	static const struct verify_options options;
	static struct verify_report report;
	struct error error;
	struct kv *kv = feed_kv(&orders->place);

	assert_ok(verify_store(kv, &options, &report, &error));
	kv_close(kv);
	if (wanted == NULL && report.problem_count > 0)
		fail_msg("%s", report.problems[0]);
	if (wanted != NULL &&
	    (report.problem_count == 0 || strstr(report.problems[0], wanted) == NULL))
		fail_msg("%llu problems, the first: %s", (unsigned long long)report.problem_count,
			 report.problems[0]);
}

/* Flushes of all sizes, a restart behind each, and a crash before some. */
static void ids_are_known_after_every_restart(void **state)
{
	static struct orders orders;
	uint64_t in_table, rows;

	(void)state;
	for (int in_memory = 0; in_memory <= 1; in_memory++) {
		begin(&orders, in_memory);
		for (uint32_t flushes = 0; orders.count + 410 < MANY; flushes++) {
			add(&orders, flushes % 4 == 0 ? 400 : 1 + flushes % 60);
			flush(&orders);
			if (flushes % 3 == 0)
				add(&orders, 5); /* they are lost with the restart */
			if (flushes % 7 == 0)
				check_ids(&orders);
			restart(&orders);
		}
		check_ids(&orders);
		flush(&orders);
		store_close(orders.store);
		verify(&orders, NULL);
		rows = count_rows(&orders.place, &in_table, NULL);
		assert_true(rows > 1 && in_table >= orders.count - 400 && in_table < orders.count);
		orders.store = feed_store(&orders.place);
		end(&orders);
	}
}

static void *flush_on(void *arg)
{
	struct orders *orders = arg;
	struct error error;
	int rc = 0;

	while (rc == 0 && !atomic_load(&orders->is_done))
		rc = store_flush(orders->store, &error);
	return rc == 0 ? NULL : orders;
}

/* Another thread takes them from the tail to where they wait, and on into the table. */
static void ids_are_known_while_they_move(void **state)
{
	static struct orders orders;
	pthread_t thread;
	void *failed;

	(void)state;
	begin(&orders, false);
	assert_int_equal(pthread_create(&thread, NULL, flush_on, &orders), 0);
	while (orders.count + 100 < MANY) {
		add(&orders, 100);
		if (orders.count % 500 == 0)
			check_ids(&orders);
	}
	atomic_store(&orders.is_done, true);
	pthread_join(thread, &failed);
	assert_null(failed);
	check_ids(&orders);
	end(&orders);
}

/* A cluster that has older members keeps ids where those look for them. */
static void nothing_waits_below_its_level(void **state)
{
	static struct orders orders;
	uint64_t in_table;

	(void)state;
	begin(&orders, true);
	orders.level = LEVEL_ENDS - 1;
	add(&orders, 100);
	flush(&orders);
	restart(&orders);
	assert_int_equal(count_rows(&orders.place, &in_table, NULL), 0);
	assert_int_equal(in_table, 100);
	orders.level = LEVEL_ENDS;
	add(&orders, 100);
	flush(&orders);
	restart(&orders);
	assert_int_equal(count_rows(&orders.place, &in_table, NULL), 1);
	assert_int_equal(in_table, 100);
	check_ids(&orders);
	end(&orders);
}

/* Appends a run of version 7 IDs whose first bytes count up from `first` in steps of 4, and flushes. */
static void flush_ordered(struct orders *orders, uint32_t first, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		uint8_t *id = orders->ids[++orders->count];
		bool duplicate;

		bytes_set_be64(id, (uint64_t)(first + 4 * i) << 16 | 0x7000);
		bytes_set_be64(id + 8, 0);
		assert_int_equal(append(orders, id, &duplicate), orders->count);
	}
	flush(orders);
}

static void version_7_ids_are_stored_wherever_they_sort(void **state)
{
	static struct orders orders;

	(void)state;
	for (int in_memory = 0; in_memory <= 1; in_memory++) {
		begin(&orders, in_memory);
		orders.level = LEVEL_ENDS - 1;     /* random IDs go straight into the table */
		flush_ordered(&orders, 1000, 300); /* into an empty table */
		flush_ordered(&orders, 2001, 300); /* across the last key */
		flush_ordered(&orders, 2, 300);    /* before it */
		add(&orders, 10);
		flush_ordered(&orders, 4000, 300); /* before random IDs of the same flush */
		flush_ordered(&orders, 6000, 300); /* before those of an earlier flush */
		restart(&orders);
		assert_int_equal(orders.count, 1510);
		check_ids(&orders);
		end(&orders);
	}
}

static int put_ids(struct kv_txn *txn, void *arg, struct error *error)
{
	return flush_ids_put(arg, txn, &(struct tables_state){0}, error);
}

/* A forgotten ID can be used again before its first event is flushed. */
static void an_id_that_repeats_in_a_flush_gets_the_later_position(void **state)
{
	const uint8_t id[UUID_BYTES] = {[6] = 0x70};
	const struct placed_id placed[] = {placed_id_of(id, 1), placed_id_of(id, 2)};
	struct feed_place place;
	struct flush_ids ids;
	struct kv_txn *txn;
	struct error error;
	uint64_t position;

	(void)state;
	feed_place_init(&place, false);
	struct kv *kv = feed_kv(&place);

	flush_ids_init(&ids, 1);
	buffer_append(&ids.ordered, placed, sizeof placed);
	assert_ok(kv_write(kv, put_ids, &ids, &error));
	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(tables_get_id(txn, id, &position, &error));
	assert_int_equal(position, 2);
	kv_abort(txn);
	flush_ids_close(&ids);
	kv_close(kv);
	feed_place_close(&place);
}

static int damage(struct kv_txn *txn, void *arg, struct error *error)
{
	const struct buffer *key = arg;
	struct span value;
	struct buffer copy;
	int rc = kv_get(txn, KV_META, buffer_span(key), &value, error);

	if (rc != 0)
		return rc;
	buffer_init(&copy);
	buffer_append_span(&copy, value);
	copy.data[20] ^= 1;
	rc = kv_put(txn, KV_META, buffer_span(key), buffer_span(&copy), false, error);
	buffer_close(&copy);
	return rc;
}

static int lose(struct kv_txn *txn, void *arg, struct error *error)
{
	return kv_delete(txn, KV_META, buffer_span(arg), error);
}

static void a_row_that_is_damaged_or_lost_is_noticed(void **state)
{
	static int (*const harms[])(struct kv_txn *, void *, struct error *) = {damage, lose};
	static struct orders orders;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(harms); i++) {
		struct store_options options = {.tail_bytes_max = 1 * MIB};
		struct buffer key = {0};
		struct store *store;
		struct error error;
		uint64_t in_table;

		begin(&orders, true);
		add(&orders, 50);
		flush(&orders);
		add(&orders, 50);
		flush(&orders);
		store_close(orders.store);
		assert_int_equal(count_rows(&orders.place, &in_table, &key), 2);
		verify(&orders, NULL);
		struct kv *kv = feed_kv(&orders.place);
		assert_ok(kv_write(kv, harms[i], &key, &error));
		options.kv = kv;
		assert_int_equal(store_open(&store, &options, &error), -EBADMSG);
		assert_non_null(strstr(error.message, "staged event IDs"));
		verify(&orders, "staged event IDs");
		buffer_close(&key);
		feed_place_close(&orders.place);
	}
}

/* ---- the filter ---- */

static void the_filter_lacks_no_stored_id(void **state)
{
	static struct orders orders;
	struct id_filter_making making = {.is_whole = false};
	static const struct waiting_ids nothing;
	uint32_t steps = 0, vain = 0;
	struct error error;

	(void)state;
	begin(&orders, true);
	orders.level = LEVEL_ENDS - 1; /* all into the table */
	add(&orders, MANY);
	flush(&orders);
	store_close(orders.store);
	struct kv *kv = feed_kv(&orders.place);
	for (; !making.is_whole && steps < MANY; steps++)
		assert_ok(id_filter_make(&making, &nothing, kv, 100, &error));
	assert_int_equal(steps, MANY / 100);
	for (uint64_t i = 1; i <= MANY; i++) {
		uint8_t other[UUID_BYTES];

		assert_false(id_filter_lacks(&making.filter, orders.ids[i]));
		bytes_set_be64(other, unit_random(&orders.seed));
		bytes_set_be64(other + 8, i);
		vain += !id_filter_lacks(&making.filter, other);
	}
	assert_true(vain < MANY / 200);
	id_filter_close(&making.filter);
	kv_close(kv);
	feed_place_close(&orders.place);
}

/* More than the first part is made for. A copy of the struct that others have knows what was added before. */
static void the_filter_grows(void **state)
{
	static const struct waiting_ids nothing;
	static struct placed_id ids[600000];
	struct id_filter_making making = {.is_whole = false};
	const size_t count = COUNT_OF(ids), half = count / 2;
	uint64_t seed = 5, vain = 0;
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct kv *kv = feed_kv(&place);
	assert_ok(id_filter_make(&making, &nothing, kv, 1, &error));
	assert_true(making.is_whole);
	for (size_t i = 0; i < count; i++)
		ids[i] = (struct placed_id){.high = unit_random(&seed), .low = i};
	id_filter_add(&making.filter, ids, half);
	const struct id_filter copy = making.filter;
	id_filter_add(&making.filter, ids + half, count - half);
	assert_int_equal(making.filter.count, 2);
	for (size_t i = 0; i < count; i++) {
		uint8_t id[UUID_BYTES];

		bytes_set_be64(id, ids[i].high);
		bytes_set_be64(id + 8, i);
		assert_false(id_filter_lacks(&making.filter, id));
		assert_true(i >= half || !id_filter_lacks(&copy, id));
		bytes_set_be64(id + 8, count + i);
		vain += !id_filter_lacks(&making.filter, id);
	}
	assert_true(vain < count / 200);
	id_filter_close(&making.filter);
	kv_close(kv);
	feed_place_close(&place);
}

static bool has_filter(const struct orders *orders)
{
	return orders->store->known_ids.count > 0;
}

static void flush_some(struct orders *orders, uint32_t flushes, uint32_t events)
{
	for (uint32_t i = 0; i < flushes; i++) {
		add(orders, events);
		flush(orders);
	}
}

/* Each restart finds the merge cursor elsewhere, over several rounds. The filter gains a part on the way. */
static void a_restart_needs_no_lookups_for_new_ids(void **state)
{
	static struct orders orders;

	(void)state;
	begin(&orders, true);
	flush_some(&orders, 20, 30);
	for (uint32_t i = 0; orders.count + 200 < MANY; i++) {
		uint8_t other[UUID_BYTES] = {(uint8_t)i};

		restart(&orders);
		assert_true(store_id_is_beyond_tables(orders.store, other));
		for (uint64_t at = 1; at <= orders.count; at++)
			assert_false(store_id_is_beyond_tables(orders.store, orders.ids[at]));
		if (i == 15)
			id_filter_open_parts(&orders.store->known.filter, 2);
		flush_some(&orders, 1 + i % 2, 1 + i * 7 % 90);
	}
	assert_int_equal(orders.store->known_ids.count, 2);
	store_close(orders.store);
	verify(&orders, NULL);
	feed_place_close(&orders.place);
}

static void the_filter_is_not_stored_below_its_level(void **state)
{
	static struct orders orders;

	(void)state;
	begin(&orders, true);
	orders.level = LEVEL_REVISED - 1;
	flush_some(&orders, 20, 30);
	for (size_t i = 0; i < kv_memory_disk_count(orders.place.disk, KV_META); i++)
		assert_false(span_extends(kv_memory_disk_pair(orders.place.disk, KV_META, i).key,
					  "filter"));
	end(&orders);
}

/* The corrupt copy stays, but the first flush moves the merge cursor without a filter, which invalidates the copy. */
static void a_corrupt_or_outdated_filter_is_rebuilt(void **state)
{
	static struct orders orders;

	(void)state;
	for (size_t row = 0; row <= ID_FILTER_SLICES; row += ID_FILTER_SLICES / 2) {
		begin(&orders, true);
		flush_some(&orders, 20, 30);
		store_close(orders.store);
		kv_memory_disk_flip(orders.place.disk, KV_META, row, 8 * 20);
		verify(&orders, "ID filter");
		orders.store = feed_store(&orders.place);
		assert_false(has_filter(&orders) || store_is_corrupt(orders.store));
		flush_some(&orders, 1, 30);
		restart(&orders);
		assert_false(has_filter(&orders));
		flush_some(&orders, 10, 30);
		restart(&orders);
		assert_true(has_filter(&orders));
		check_ids(&orders);
		end(&orders);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_hand_passes_each_id_once),
		cmocka_unit_test(clustered_ids_are_sorted),
		cmocka_unit_test(of_two_events_with_an_id_the_later_is_found),
		cmocka_unit_test(ids_are_known_after_every_restart),
		cmocka_unit_test(ids_are_known_while_they_move),
		cmocka_unit_test(nothing_waits_below_its_level),
		cmocka_unit_test(version_7_ids_are_stored_wherever_they_sort),
		cmocka_unit_test(an_id_that_repeats_in_a_flush_gets_the_later_position),
		cmocka_unit_test(a_row_that_is_damaged_or_lost_is_noticed),
		cmocka_unit_test(the_filter_lacks_no_stored_id),
		cmocka_unit_test(the_filter_grows),
		cmocka_unit_test(a_restart_needs_no_lookups_for_new_ids),
		cmocka_unit_test(the_filter_is_not_stored_below_its_level),
		cmocka_unit_test(a_corrupt_or_outdated_filter_is_rebuilt),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
