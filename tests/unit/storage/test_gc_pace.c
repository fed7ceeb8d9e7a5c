/* When the trim passes through what is hidden again, how far, and in which steps. */
#include "base/clock.h"
#include "storage/gc/gc_inside.h"
#include "tests/unit/storage/kept.h"

#include <unistd.h>

#define EVENTS 2000u

static int64_t rest_ms(const struct kept *kept)
{
	return atomic_load(&kept->store->gc_due_ms) - clock_monotonic_ms();
}

/* Else a retention under load would hide events faster than they can be removed, however quickly that goes. */
static void only_looking_in_vain_delays_the_next_pass(void **state)
{
	struct kept kept = {.now = HOUR};
	struct store_status status;

	(void)state;
	feed_place_init(&kept.place, true);
	kept.store = feed_store(&kept.place);
	keep_one(&kept);
	for (uint32_t i = 0; i < EVENTS; i++)
		append(&kept);
	kept.now += 2 * HOUR;
	append(&kept);
	kept.store->gc_pass.begun_ms = clock_monotonic_ms() - 3600000;
	gc_all(&kept);
	store_get_status(kept.store, &status);
	assert_int_equal(status.removed, EVENTS);
	assert_in_range(rest_ms(&kept), 1, GC_PASS_MS);

	append(&kept); /* what this hides stays for an hour */
	kept.store->gc_pass.begun_ms = clock_monotonic_ms() - 600000;
	gc_all(&kept);
	store_get_status(kept.store, &status);
	assert_int_equal(status.removed, EVENTS);
	assert_true(rest_ms(&kept) > 600000);

	append(&kept); /* a backup has held this pass up for a day */
	kept.store->gc_pass.begun_ms = clock_monotonic_ms() - 86400000;
	gc_all(&kept);
	assert_in_range(rest_ms(&kept), GC_PASS_MS, GC_PASS_MS_MAX);
	store_close(kept.store);
	feed_place_close(&kept.place);
}

static bool count(void *arg)
{
	(*(uint32_t *)arg)++;
	return true;
}

/* Appends would notice it if a step took a processor for its whole length. */
static void a_step_can_rest_every_few_records(void **state)
{
	struct kept kept = {.now = HOUR};
	struct store_status status;
	uint32_t rests = 0;

	(void)state;
	feed_place_init(&kept.place, true);
	kept.store = feed_store(&kept.place);
	store_rest_in_gc(kept.store, count, &rests);
	keep_one(&kept);
	for (uint32_t i = 0; i < EVENTS; i++)
		append(&kept);
	kept.now += 2 * HOUR;
	append(&kept);
	gc_all(&kept);
	store_get_status(kept.store, &status);
	assert_int_equal(status.removed, EVENTS);
	assert_true(rests >= 2 * EVENTS / GC_RECORDS_AT_ONCE); /* gathered, then written */
	store_close(kept.store);
	feed_place_close(&kept.place);
}

struct backup {
	struct store *store;
	pthread_t thread;
	uint32_t rests;
};

static void *hold(void *arg)
{
	store_hold_gc(arg);
	store_release_gc(arg);
	return NULL;
}

/* A backup begins while a step rests for the first time. */
static bool begin_backup(void *arg)
{
	struct backup *backup = arg;

	if (backup->rests++ > 0)
		return true;
	assert_int_equal(pthread_create(&backup->thread, NULL, hold, backup->store), 0);
	while (atomic_load(&backup->store->flush_waits) == 0)
		usleep(100);
	return true;
}

static void a_step_that_is_waited_for_does_not_rest(void **state)
{
	struct kept kept = {.now = HOUR};
	struct store_status status;
	struct error error;
	bool again;

	(void)state;
	feed_place_init(&kept.place, true);
	kept.store = feed_store(&kept.place);
	struct backup backup = {.store = kept.store};

	store_rest_in_gc(kept.store, begin_backup, &backup);
	keep_one(&kept);
	for (uint32_t i = 0; i < EVENTS; i++)
		append(&kept);
	kept.now += 2 * HOUR;
	append(&kept);
	assert_ok(store_flush(kept.store, &error));
	assert_ok(store_gc(kept.store, &again, &error));
	store_get_status(kept.store, &status);
	assert_int_equal(status.removed, EVENTS);
	assert_int_equal(backup.rests, 1);
	pthread_join(backup.thread, NULL);
	store_close(kept.store);
	feed_place_close(&kept.place);
}

/* Under load the last hour is nearly all that is hidden, and a pass comes every minute. */
static void a_pass_ends_where_ids_still_count(void **state)
{
	struct kept kept = {.now = HOUR};
	struct store_status status;
	uint32_t rests = 0;

	(void)state;
	feed_place_init(&kept.place, true);
	kept.store = feed_store(&kept.place);
	store_rest_in_gc(kept.store, count, &rests);
	keep_one(&kept);
	for (uint32_t i = 0; i < EVENTS; i++, kept.now++)
		append(&kept);
	gc_all(&kept);
	store_get_status(kept.store, &status);
	assert_int_equal(rests, 1);
	assert_int_equal(status.oldest_hidden, HOUR);
	assert_int_equal(atomic_load(&kept.store->gc_due), HOUR + LIMIT_ID_MEMORY_NS);
	store_close(kept.store);
	feed_place_close(&kept.place);
}

#define MANY_STREAMS 2000u
#define MANY_EVENTS  (MANY_STREAMS * 25)

static_assert(MANY_EVENTS - MANY_STREAMS > GC_CANDIDATES, "more than a step has for few streams");

static bool refuse_rest(void *arg)
{
	(void)arg;
	return false;
}

static void append_many(struct kept *kept)
{
	char name[32];

	for (uint32_t i = 0; i < MANY_EVENTS; i++) {
		snprintf(name, sizeof name, "Sensor-%u", i % MANY_STREAMS);
		append_to(kept, name);
	}
	kept->now += 2 * HOUR;
	append_to(kept, "Other-1");
}

/* Many streams have old events. How many of them one step removes. */
static uint64_t first_step_of_many(bool (*rest)(void *arg), bool tagged)
{
	struct kept kept = {.now = HOUR, .tagged = tagged};
	struct store_status status;
	struct error error;
	bool again;

	feed_place_init(&kept.place, true);
	kept.store = feed_store(&kept.place);
	store_rest_in_gc(kept.store, rest, NULL);
	keep_one(&kept);
	append_many(&kept);
	assert_ok(store_flush(kept.store, &error));
	assert_ok(store_gc(kept.store, &again, &error));
	store_get_status(kept.store, &status);
	store_close(kept.store);
	feed_place_close(&kept.place);
	return status.removed;
}

static void a_step_takes_more_of_many_streams(void **state)
{
	(void)state;
	assert_int_equal(first_step_of_many(NULL, false), MANY_EVENTS - MANY_STREAMS);
}

static void a_step_stays_small_when_a_flush_waits_or_lists_are_many(void **state)
{
	(void)state;
	assert_int_equal(first_step_of_many(refuse_rest, false), GC_CANDIDATES);
	assert_int_equal(first_step_of_many(NULL, true), GC_CANDIDATES);
}

static void a_scrub_that_fails_after_a_week_is_retried_within_a_day(void **state)
{
	const int64_t day_ms = 86400000;
	struct feed_place place;
	struct error error;
	bool again = true;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = feed_store(&place);

	store_ask_scrub(store, 1);
	while (!store_wants_scrub(store))
		assert_ok(store_gc(store, &(bool){false}, &error));
	while (store->contents.kv->renewal == NULL)
		assert_ok(store_scrub(store, 0, &again, &error));
	store->scrub_begun_ms -= 7 * day_ms;
	while (again) /* no disk has this much room */
		assert_ok(store_scrub(store, UINT64_C(1) << 60, &again, &error));
	assert_in_range(store->scrub_due_ms - clock_monotonic_ms(), day_ms / 2, day_ms);
	store_close(store);
	feed_place_close(&place);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_scrub_that_fails_after_a_week_is_retried_within_a_day),
		cmocka_unit_test(only_looking_in_vain_delays_the_next_pass),
		cmocka_unit_test(a_step_can_rest_every_few_records),
		cmocka_unit_test(a_step_that_is_waited_for_does_not_rest),
		cmocka_unit_test(a_pass_ends_where_ids_still_count),
		cmocka_unit_test(a_step_takes_more_of_many_streams),
		cmocka_unit_test(a_step_stays_small_when_a_flush_waits_or_lists_are_many),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
