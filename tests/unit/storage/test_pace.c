/* When the next step of a removal may begin, by the times and counts that the pace is told. */
#include "storage/gc/pace.h"

#include "base/clock.h"
#include "tests/unit/unit.h"

#define MS_NS    INT64_C(1000000)
#define BEGUN_MS 1000000
#define BUSY     40000 /* records of one flush */

struct paced {
	struct pace pace;
	int64_t now_ms;
	uint64_t flushed, removed;
};

static void flush(struct paced *paced, uint64_t records)
{
	paced->flushed += records;
	pace_note_flush(&paced->pace, paced->flushed, paced->now_ms);
}

/* The rest after it. */
static int64_t step(struct paced *paced, int64_t ms, struct pace_step what)
{
	pace_begin_step(&paced->pace, paced->now_ms * MS_NS);
	paced->now_ms += ms;
	what.removed = paced->removed += what.removed;
	pace_end_step(&paced->pace, &what, paced->now_ms * MS_NS);
	return pace_rest_ms(&paced->pace, paced->now_ms);
}

static void a_quiet_node_rests_longest_when_nobody_waits(void **state)
{
	const struct pace_step large = {.removed = 30000, .has_left = true};
	struct paced paced = {.now_ms = BEGUN_MS};

	(void)state;
	assert_int_equal(pace_rest_ms(&paced.pace, paced.now_ms), 0);
	flush(&paced, 1000);
	assert_int_equal(step(&paced, 100, large), 1200);
	assert_int_equal(pace_rest_ms(&paced.pace, paced.now_ms + 1000), 200);
	assert_int_equal(pace_rest_ms(&paced.pace, paced.now_ms + 1300), 0);
	assert_int_equal(step(&paced, 1000, large), 2000);
	assert_int_equal(step(&paced, 100, (struct pace_step){.removed = 30000}), 400);
	assert_int_equal(step(&paced, 100, (struct pace_step){.has_left = true}), 400);
	assert_int_equal(step(&paced, 100, (struct pace_step){30000, true, .is_awaited = true}),
			 400);
}

/* `each`: records of one step. How many it removes for a hundred that come, with a flush every half second. */
static uint64_t removed_percent(uint64_t each, int64_t step_ms)
{
	struct paced paced = {.now_ms = BEGUN_MS};

	for (int64_t flushes = 1; flushes <= 1000; flushes++) {
		paced.now_ms = BEGUN_MS + flushes * 500;
		flush(&paced, BUSY);
		while (pace_rest_ms(&paced.pace, paced.now_ms) == 0)
			step(&paced, step_ms,
			     (struct pace_step){.removed = each, .has_left = true});
	}
	return paced.removed * 100 / paced.flushed;
}

static void a_busy_node_removes_more_than_comes_and_not_in_waves(void **state)
{
	(void)state;
	assert_in_range(removed_percent(262144, 300), 145, 155);
	assert_in_range(removed_percent(32768, 50), 145, 155);
	assert_in_range(removed_percent(2000, 10), 145, 155);
}

static void nothing_is_owed_for_a_time_with_nothing_to_remove(void **state)
{
	struct paced paced = {.now_ms = BEGUN_MS};

	(void)state;
	for (int i = 0; i < 1000; i++)
		flush(&paced, BUSY);
	assert_true(step(&paced, 100, (struct pace_step){.removed = 2 * BUSY, .has_left = true}) >
		    0);
}

static void what_went_in_quiet_times_does_not_put_off_removal_for_long(void **state)
{
	struct paced paced = {.now_ms = BEGUN_MS};

	(void)state;
	assert_true(step(&paced, 100, (struct pace_step){.removed = 100 * BUSY, .has_left = true}) >
		    0);
	flush(&paced, 5 * BUSY);
	assert_int_equal(pace_rest_ms(&paced.pace, paced.now_ms), 0);
}

static void a_step_sleeps_only_on_a_quiet_node_where_no_flush_waits(void **state)
{
	(void)state;
	for (int is_busy = 0; is_busy <= 1; is_busy++)
		for (enum pace_haste haste = PACE_CALM; haste <= PACE_URGENT; haste++) {
			int64_t now_ns = clock_monotonic_ns(), begun_ns = now_ns - MS_NS;
			struct paced paced = {.now_ms = now_ns / MS_NS};
			bool sleeps = !is_busy && haste == PACE_CALM;

			flush(&paced, is_busy ? BUSY : 1);
			pace_begin_step(&paced.pace, begun_ns);
			paced.pace.haste = haste;
			pace_breathe(&paced.pace, now_ns);
			assert_int_equal(paced.pace.slept_ns > begun_ns, sleeps);
			assert_int_equal(paced.pace.yield_ns > now_ns,
					 !sleeps && haste != PACE_URGENT);
		}
}

static void a_small_flush_leaves_a_node_busy(void **state)
{
	struct paced paced = {.now_ms = BEGUN_MS};

	(void)state;
	flush(&paced, 100);
	assert_false(pace_is_busy(&paced.pace, paced.now_ms));
	flush(&paced, BUSY);
	flush(&paced, 100);
	assert_true(pace_is_busy(&paced.pace, paced.now_ms + 1000));
	assert_false(pace_is_busy(&paced.pace, paced.now_ms + 10000));
}

static void only_a_busy_node_leaves_half_a_tail_to_the_flush(void **state)
{
	struct paced paced = {.now_ms = BEGUN_MS};

	(void)state;
	assert_false(pace_awaits_flush(&paced.pace, 90, paced.now_ms));
	flush(&paced, BUSY);
	assert_false(pace_awaits_flush(&paced.pace, 40, paced.now_ms));
	assert_true(pace_awaits_flush(&paced.pace, 60, paced.now_ms));
}

static void a_step_hastens_as_the_tail_grows(void **state)
{
	struct paced paced = {.now_ms = BEGUN_MS};
	struct pace *pace = &paced.pace;

	(void)state;
	assert_int_equal(pace_find_haste(pace, 10, false, paced.now_ms), PACE_CALM);
	assert_int_equal(pace_find_haste(pace, 10, true, paced.now_ms), PACE_ENDING);
	flush(&paced, BUSY);
	assert_int_equal(pace_find_haste(pace, 90, true, paced.now_ms), PACE_CALM);
	assert_int_equal(pace_find_haste(pace, 110, true, paced.now_ms), PACE_ENDING);
	assert_int_equal(pace_find_haste(pace, 170, true, paced.now_ms), PACE_URGENT);
	pace->haste = PACE_ENDING;
	assert_int_equal(pace_find_haste(pace, 10, false, paced.now_ms), PACE_ENDING);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_quiet_node_rests_longest_when_nobody_waits),
		cmocka_unit_test(a_busy_node_removes_more_than_comes_and_not_in_waves),
		cmocka_unit_test(nothing_is_owed_for_a_time_with_nothing_to_remove),
		cmocka_unit_test(what_went_in_quiet_times_does_not_put_off_removal_for_long),
		cmocka_unit_test(a_step_sleeps_only_on_a_quiet_node_where_no_flush_waits),
		cmocka_unit_test(a_small_flush_leaves_a_node_busy),
		cmocka_unit_test(only_a_busy_node_leaves_half_a_tail_to_the_flush),
		cmocka_unit_test(a_step_hastens_as_the_tail_grows),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
