/* Garbage collection finishes without writes, and its work does not grow with random IDs or with what is long gone. */
#include "storage/flusher.h"
#include "storage/gc/expiry.h"
#include "storage/gc/gc_inside.h"
#include "storage/tables/verify.h"
#include "tests/unit/storage/kept.h"

#define EVENTS 100000u

static void begin(struct kept *kept, uint64_t tail_bytes)
{
	*kept = (struct kept){.now = HOUR};
	feed_place_init(&kept->place, false);
	kept->place.tail_bytes = tail_bytes;
	kept->store = feed_store(&kept->place);
	keep_one(kept);
}

static void verify(struct kept *kept)
{
	static struct verify_report report;
	struct error error;

	assert_ok(verify_store(kept->store->contents.kv, &(struct verify_options){0}, &report,
			       &error));
	if (report.problem_count > 0)
		fail_msg("%s", report.problems[0]);
}

static void end(struct kept *kept)
{
	verify(kept);
	store_close(kept->store);
	feed_place_close(&kept->place);
}

static uint64_t removed(struct kept *kept)
{
	struct store_status status;

	store_get_status(kept->store, &status);
	return status.removed;
}

/* ---- an idle store ---- */

static void flush_failed(void *arg, const struct error *error)
{
	(void)arg;
	fail_msg("%s", error->message);
}

static void the_flush_thread_collects_without_a_write(void **state)
{
	struct kept kept;
	struct error error;

	(void)state;
	begin(&kept, 0);
	for (uint32_t i = 0; i < 10; i++)
		append(&kept);
	kept.now += 2 * HOUR;
	append(&kept);
	assert_ok(store_flush(kept.store, &error));
	struct flusher *flusher = flusher_new(&(struct flusher_options){
		.store = kept.store, .tail_bytes = GIB, .age_ms = 1, .failed = flush_failed});

	while (store_expects_gc(kept.store) || removed(&kept) < 10)
		usleep(1000);
	flusher_free(flusher);
	end(&kept);
}

/* Does what an idle leader does at this time. Returns whether it has written a record. */
static bool idle_until(struct kept *kept, int64_t now)
{
	struct expiry *expiry = expiry_new(kept->store, 0);
	struct buffer items = {0}, places = {0};

	expiry_advance_clock(expiry, kept->now = now, &items, &places);
	bool writes = items.size > 0;

	if (writes) {
		apply(kept, &items);
		gc_all(kept);
	}
	buffer_close(&items);
	buffer_close(&places);
	expiry_free(expiry);
	return writes;
}

static void the_clock_advances_only_while_garbage_waits_for_it(void **state)
{
	struct kept kept;

	(void)state;
	begin(&kept, 0);
	for (uint32_t i = 0; i < 10; i++) {
		append(&kept);
		append_to(&kept, "Cart-1");
	}
	change_life(&kept, "Cart-1", LIFE_DELETE, 24 * HOUR);
	gc_all(&kept);
	assert_false(idle_until(&kept, 2 * HOUR));
	assert_true(idle_until(&kept, 2 * HOUR + 1));
	assert_int_equal(removed(&kept), 9);
	assert_false(idle_until(&kept, 25 * HOUR));
	assert_true(idle_until(&kept, 25 * HOUR + 1));
	assert_int_equal(removed(&kept), 19);
	assert_false(idle_until(&kept, 1000 * HOUR));
	assert_false(store_expects_gc(kept.store));
	end(&kept);
}

static void an_earlier_level_gets_no_clock_record(void **state)
{
	struct kept kept = {.now = HOUR, .level = LEVEL_REVISED - 1};

	(void)state;
	feed_place_init(&kept.place, true);
	kept.store = feed_store(&kept.place);
	keep_one(&kept);
	append(&kept);
	append(&kept);
	gc_all(&kept);
	assert_true(store_awaits_time(kept.store, 3 * HOUR));
	assert_false(idle_until(&kept, 3 * HOUR));
	end(&kept);
}

/* ---- random IDs ---- */

static void make_random_id(uint64_t number, uint8_t id[UUID_BYTES])
{
	bytes_set_be64(id + 8, number);
	bytes_set_be64(id, unit_random(&number));
	id[6] = (uint8_t)(0x40 | (id[6] & 0x0f));
}

static void append_random(struct kept *kept, const char *stream, uint64_t number)
{
	struct feed_append append = feed_single(stream, number);
	struct buffer item = {0};

	make_random_id(number, append.events[0].id);
	feed_item(&item, &append);
	apply(kept, &item);
	buffer_close(&item);
}

static int read_id(struct kept *kept, uint64_t number)
{
	struct buffer record = {0};
	uint8_t id[UUID_BYTES];
	struct error error;

	make_random_id(number, id);
	int rc = store_read_id(kept->store, id, &record, &error);

	buffer_close(&record);
	return rc;
}

/* Of each 100 events, one is permanent and one is deleted but can be undeleted. The ID of event 2 is used again. */
static void fill_with_random_ids(struct kept *kept)
{
	struct error error;

	begin(kept, 128 * KIB);
	for (uint32_t i = 0; i < EVENTS; i++) {
		append_random(kept,
			      i % 100 == 0   ? "Order-1"
			      : i % 100 == 1 ? "Cart-1"
					     : "Sensor-1",
			      i);
		if (i % 20000 == 0 || i == EVENTS - 1000)
			assert_ok(store_flush(kept->store, &error));
	}
	change_life(kept, "Cart-1", LIFE_DELETE, 24 * HOUR);
	kept->now += 2 * HOUR;
	append_to(kept, "Order-2");
	append_random(kept, "Order-1", 2);
	assert_ok(store_flush(kept->store, &error));
}

static void check_ids_and_end(struct kept *kept)
{
	for (uint32_t i = 0; i < EVENTS - 1; i++)
		assert_int_equal(read_id(kept, i), i % 100 == 0 || i == 2 ? 0
						   : i % 100 == 1         ? -EIDRM
									  : -ENOENT);
	end(kept);
}

/* Each step writes up to GC_BYTES_MAX, and one page for each ID would take 190 steps. */
static void random_ids_are_removed_in_few_steps(void **state)
{
	struct kept kept;
	struct error error;
	uint32_t steps = 0;

	(void)state;
	fill_with_random_ids(&kept);
	for (bool again = true; again; steps++)
		assert_ok(store_gc(kept.store, &again, &error));
	assert_int_equal(removed(&kept), EVENTS / 100 * 98 - 1);
	assert_in_range(steps, 1, 12);
	check_ids_and_end(&kept);
}

/* Flushes move staged IDs into the table while it is swept, and a restart loses the marks. */
static void a_sweep_survives_flushes_and_a_restart(void **state)
{
	(void)state;
	for (uint32_t restart = 0; restart <= 4; restart += 4) {
		struct kept kept;
		struct error error;
		uint64_t next = EVENTS;

		fill_with_random_ids(&kept);
		for (uint32_t step = 1; step < 12; step++) {
			bool again;

			assert_ok(store_gc(kept.store, &again, &error));
			for (uint32_t i = 0; i < 1000; i++)
				append_random(&kept, "Order-3", next++);
			assert_ok(store_flush(kept.store, &error));
			if (step != restart)
				continue;
			assert_int_equal(kept.store->gc_pass.ids.phase, GC_IDS_SWEEPING);
			store_close(kept.store);
			kept.store = feed_store(&kept.place);
			verify(&kept);
		}
		gc_all(&kept);
		check_ids_and_end(&kept);
	}
}

/* ---- what is long gone ---- */

static bool count(void *arg)
{
	(*(uint32_t *)arg)++;
	return true;
}

static uint32_t count_looks_of_a_pass(struct kept *kept)
{
	uint32_t rests = 0;

	store_rest_in_gc(kept->store, count, &rests);
	gc_all(kept);
	store_rest_in_gc(kept->store, NULL, NULL);
	return rests * GC_RECORDS_AT_ONCE;
}

static void a_pass_skips_the_holes_between_permanent_events(void **state)
{
	struct kept kept;

	(void)state;
	begin(&kept, 0);
	for (uint32_t i = 0; i < EVENTS / 4; i++) {
		append(&kept);
		append_to(&kept, "Order-1");
	}
	kept.now += 2 * HOUR;
	append(&kept);
	gc_all(&kept);
	assert_int_equal(removed(&kept), EVENTS / 4);
	assert_in_range(count_looks_of_a_pass(&kept), 1, 100);
	store_close(kept.store);
	kept.store = feed_store(&kept.place);
	gc_all(&kept);
	assert_in_range(count_looks_of_a_pass(&kept), 1, 100);
	end(&kept);
}

/* ---- the recent events of streams with a count limit ---- */

static void a_lifecycle_record_visits_few_counted_events(void **state)
{
	const uint32_t streams = 1000, events = COUNTED_EVENTS + 5 * streams;
	struct kept kept;
	char name[32];

	(void)state;
	begin(&kept, 0);
	for (uint32_t i = 0; i < events; i++) {
		snprintf(name, sizeof name, "Sensor-%u", i % streams);
		append_to(&kept, name);
	}
	struct contents *contents = &kept.store->contents;

	for (uint32_t i = 0; i < streams; i += 2) {
		snprintf(name, sizeof name, "Sensor-%u", i);
		assert_in_range(counted_end_stream(&contents->counted, span_of_string(name),
						   &contents->hidden),
				COUNTED_EVENTS / streams, COUNTED_EVENTS / 100);
		if (i % 4 == 0)
			change_life(&kept, name, LIFE_DELETE, HOUR);
	}
	for (uint32_t i = 0; i < events; i++) {
		bool is_listed = i >= events - COUNTED_EVENTS &&
				 (i % 2 == 1 || (i % 4 == 2 && i >= events - streams));

		assert_int_equal(counted_find(&contents->counted, i + 2, i + 2) != 0, is_listed);
	}
	for (uint32_t i = 0; i < events; i++)
		append(&kept);
	assert_int_equal(counted_end_stream(&contents->counted, span_of_string("Sensor-1"),
					    &contents->hidden),
			 COUNTED_EVENTS);
	end(&kept);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_flush_thread_collects_without_a_write),
		cmocka_unit_test(the_clock_advances_only_while_garbage_waits_for_it),
		cmocka_unit_test(an_earlier_level_gets_no_clock_record),
		cmocka_unit_test(random_ids_are_removed_in_few_steps),
		cmocka_unit_test(a_sweep_survives_flushes_and_a_restart),
		cmocka_unit_test(a_pass_skips_the_holes_between_permanent_events),
		cmocka_unit_test(a_lifecycle_record_visits_few_counted_events),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
