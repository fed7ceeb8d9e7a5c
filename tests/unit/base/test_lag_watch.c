/* A lag watch reports a counter that stands still or falls behind, and does not flap. */
#include "base/lag_watch.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define LIMIT_S 8

static bool second(struct lag_watch *watch, uint64_t value, uint64_t goal)
{
	return lag_watch_step(watch, value, goal, 1000, LIMIT_S * UINT64_C(1000));
}

static void a_counter_that_stands_still_is_late_until_it_arrives(void **state)
{
	struct lag_watch watch = {0};

	(void)state;
	for (unsigned time = 0; time < 20; time++)
		assert_int_equal(second(&watch, 4, 5), time >= LIMIT_S);
	assert_false(second(&watch, 5, 5));
}

static void a_busy_counter_is_never_late(void **state)
{
	struct lag_watch watch = {0};

	(void)state;
	for (uint64_t time = 0; time < 100; time++)
		assert_false(second(&watch, time, time + LIMIT_S - 1));
}

static void a_counter_that_falls_behind_stays_late_until_it_is_close(void **state)
{
	struct lag_watch watch = {0};
	uint64_t time = 0;

	(void)state;
	for (; !second(&watch, time / 4, time); time++)
		assert_true(time < 30);
	for (; time < 100; time++)
		assert_true(second(&watch, time - (LIMIT_S - 1), time));
	for (; second(&watch, time - 1, time); time++)
		assert_true(time < 100 + LIMIT_S);
}

static void a_goal_that_was_withdrawn_is_not_awaited(void **state)
{
	struct lag_watch watch = {0};

	(void)state;
	assert_false(second(&watch, 0, 1000));
	for (uint64_t time = 0; time < 100; time++)
		assert_false(second(&watch, time, time + 1));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_counter_that_stands_still_is_late_until_it_arrives),
		cmocka_unit_test(a_busy_counter_is_never_late),
		cmocka_unit_test(a_counter_that_falls_behind_stays_late_until_it_is_close),
		cmocka_unit_test(a_goal_that_was_withdrawn_is_not_awaited),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
