/* The cluster's time follows the majority of the voters' clocks. */
#include "tests/unit/unit.h"

#include "node/core/cluster_clock.h"

#define SECOND    INT64_C(1000000000)
#define MONTH     (SECOND * 86400 * 30)
#define MONOTONIC (500 * SECOND)
#define BASE      (1700000000 * SECOND)
#define NOW       (BASE + MONOTONIC)

/* Adds a reading of a clock that is off by `error_ns`, taken while this node's was off by `own_error_ns`. */
static void add(struct cluster_clock *clock, int64_t error_ns, int64_t own_error_ns)
{
	clock->readings[clock->count++] = (struct clock_reading){.earliest_ns = BASE + error_ns,
								 .latest_ns = BASE + error_ns,
								 .own_ns = BASE + own_error_ns};
}

static void a_single_voter_uses_its_own_clock(void **state)
{
	const struct cluster_clock clock = {0};
	struct cluster_time time = cluster_clock_at(&clock, NOW + MONTH, MONOTONIC);

	(void)state;
	assert_int_equal(time.ns, NOW + MONTH);
	assert_true(time.is_confirmed);
}

static void one_wrong_clock_of_three_or_more_has_no_effect(void **state)
{
	(void)state;
	for (uint32_t voters = 3; voters <= LIMIT_MEMBERS; voters++)
		for (uint32_t wrong = 0; wrong < voters; wrong++)
			for (int64_t error_ns = -MONTH; error_ns <= MONTH; error_ns += 2 * MONTH) {
				struct cluster_clock clock = {.other_voters = voters - 1};
				int64_t own_ns = wrong == 0 ? error_ns : 0;

				for (uint32_t i = 1; i < voters; i++)
					add(&clock, i == wrong ? error_ns : 0, own_ns);
				struct cluster_time time =
					cluster_clock_at(&clock, NOW + own_ns, MONOTONIC);

				assert_int_equal(time.ns, NOW);
				assert_true(time.is_confirmed);
				assert_int_equal(time.latest_ns, NOW);
			}
}

/* Returns the time on a node that is off by `own_ns`, and knows one other clock of three. */
static struct cluster_time time_of_two(struct cluster_clock *clock, int64_t own_ns,
				       int64_t other_ns)
{
	clock->other_voters = 2;
	clock->count = 0;
	add(clock, other_ns, own_ns);
	return cluster_clock_at(clock, NOW + own_ns, MONOTONIC);
}

static void of_two_clocks_the_one_nearer_to_the_agreed_time_counts(void **state)
{
	struct cluster_clock clock = {.agreed_ns = BASE + SECOND};

	(void)state;
	for (int64_t error_ns = -30 * SECOND; error_ns <= 30 * SECOND; error_ns += 60 * SECOND) {
		assert_int_equal(time_of_two(&clock, error_ns, 0).ns, NOW);
		assert_int_equal(time_of_two(&clock, 0, error_ns).ns, NOW);
		assert_true(time_of_two(&clock, 0, error_ns).is_confirmed);
	}
}

static void a_clock_that_is_far_behind_the_log_does_not_count(void **state)
{
	struct cluster_clock clock = {.log_ns = NOW - 7200 * SECOND};

	(void)state;
	assert_int_equal(time_of_two(&clock, -MONTH, 0).ns, NOW);
	assert_int_equal(time_of_two(&clock, 0, -MONTH).ns, NOW);
	assert_true(time_of_two(&clock, 0, -MONTH).is_confirmed);
	clock.log_ns = NOW + 10 * SECOND;
	assert_int_equal(time_of_two(&clock, 0, MONTH).ns, NOW);
}

static void in_a_dispute_the_earlier_clock_counts(void **state)
{
	struct cluster_clock clock = {.log_ns = NOW - 2 * MONTH};

	(void)state;
	assert_int_equal(time_of_two(&clock, MONTH, 0).ns, NOW);
	assert_int_equal(time_of_two(&clock, 0, MONTH).latest_ns, NOW);
	struct cluster_time time = time_of_two(&clock, 0, -MONTH);

	assert_int_equal(time.ns, NOW - MONTH);
	assert_int_equal(time.dispute_ns, MONTH);
	assert_false(time.is_confirmed);
}

static void only_voters_that_respond_can_outvote_a_later_confirmed_clock(void **state)
{
	struct cluster_clock clock = {.other_voters = 2};

	(void)state;
	add(&clock, 0, -MONTH);
	add(&clock, -MONTH, -MONTH);
	clock.readings[0].is_current = true;
	assert_true(cluster_clock_at(&clock, NOW - MONTH, MONOTONIC).is_confirmed);
	clock.readings[0].is_confirmed = true;
	struct cluster_time time = cluster_clock_at(&clock, NOW - MONTH, MONOTONIC);

	assert_int_equal(time.ns, NOW - MONTH);
	assert_int_equal(time.dispute_ns, MONTH);
	clock.readings[1].is_current = true;
	assert_true(cluster_clock_at(&clock, NOW - MONTH, MONOTONIC).is_confirmed);
}

static void disputed_timestamps_count_from_the_end_of_the_dispute(void **state)
{
	struct clock_disputes disputes = {1, {{.from_ns = 100, .until_ns = 200}}};

	(void)state;
	assert_int_equal(clock_disputes_horizon(&disputes, 99), 99);
	assert_int_equal(clock_disputes_horizon(&disputes, 100), 99);
	assert_int_equal(clock_disputes_horizon(&disputes, 199), 99);
	assert_int_equal(clock_disputes_horizon(&disputes, 200), 200);
	disputes.list[disputes.count++] = (struct clock_dispute){300, CLOCK_DISPUTE_OPEN};
	assert_int_equal(clock_disputes_horizon(&disputes, 250), 250);
	assert_int_equal(clock_disputes_horizon(&disputes, NOW), 299);
	disputes.list[1].from_ns = 150;
	assert_int_equal(clock_disputes_horizon(&disputes, NOW), 99);
}

static void many_disputes_stay_covered_and_leave_a_calm_month_alone(void **state)
{
	struct clock_disputes disputes = {1, {{NOW - MONTH, NOW - MONTH + SECOND}}};
	const int64_t step_ns = 60 * SECOND, end_ns = NOW + 100 * step_ns;

	(void)state;
	for (int64_t from_ns = NOW; from_ns < end_ns; from_ns += step_ns) {
		clock_disputes_open(&disputes, from_ns);
		disputes.list[disputes.count - 1].until_ns = from_ns + SECOND;
	}
	assert_int_equal(clock_disputes_horizon(&disputes, NOW - MONTH), NOW - MONTH - 1);
	assert_int_equal(clock_disputes_horizon(&disputes, NOW - 1), NOW - 1);
	for (int64_t from_ns = NOW; from_ns < end_ns; from_ns += step_ns)
		assert_true(clock_disputes_horizon(&disputes, from_ns + SECOND - 1) < from_ns);
}

static void a_jump_of_the_own_clock_needs_new_readings(void **state)
{
	struct cluster_clock clock = {.other_voters = 2};

	(void)state;
	assert_false(cluster_clock_at(&clock, NOW, MONOTONIC).is_confirmed);
	add(&clock, 0, 0);
	add(&clock, 0, 0);
	struct cluster_time time = cluster_clock_at(&clock, NOW + MONTH, MONOTONIC);

	assert_int_equal(time.ns, NOW);
	assert_false(time.is_confirmed);
	assert_int_equal(time.latest_ns, NOW + MONTH);
	clock.count--;
	add(&clock, MONTH, MONTH);
	time = cluster_clock_at(&clock, NOW + MONTH, MONOTONIC);
	assert_int_equal(time.ns, NOW + MONTH);
	assert_true(time.is_confirmed);
}

static void small_differences_and_slow_round_trips_change_nothing(void **state)
{
	struct cluster_clock clock = {.other_voters = 1};

	(void)state;
	add(&clock, -CLUSTER_CLOCK_TOLERANCE_NS, 0);
	assert_int_equal(cluster_clock_at(&clock, NOW, MONOTONIC).ns, NOW);
	clock.readings[0].earliest_ns = BASE - 60 * SECOND;
	assert_int_equal(cluster_clock_at(&clock, NOW, MONOTONIC).ns, NOW);
}

static void a_slow_round_trip_does_not_put_a_corrected_clock_ahead(void **state)
{
	struct cluster_clock clock = {.other_voters = 2};

	(void)state;
	add(&clock, 0, MONTH);
	add(&clock, 0, MONTH);
	clock.readings[1].latest_ns += SECOND / 2;
	assert_int_equal(cluster_clock_at(&clock, NOW + MONTH, MONOTONIC).ns, NOW);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_single_voter_uses_its_own_clock),
		cmocka_unit_test(one_wrong_clock_of_three_or_more_has_no_effect),
		cmocka_unit_test(of_two_clocks_the_one_nearer_to_the_agreed_time_counts),
		cmocka_unit_test(a_clock_that_is_far_behind_the_log_does_not_count),
		cmocka_unit_test(in_a_dispute_the_earlier_clock_counts),
		cmocka_unit_test(only_voters_that_respond_can_outvote_a_later_confirmed_clock),
		cmocka_unit_test(disputed_timestamps_count_from_the_end_of_the_dispute),
		cmocka_unit_test(many_disputes_stay_covered_and_leave_a_calm_month_alone),
		cmocka_unit_test(a_jump_of_the_own_clock_needs_new_readings),
		cmocka_unit_test(small_differences_and_slow_round_trips_change_nothing),
		cmocka_unit_test(a_slow_round_trip_does_not_put_a_corrected_clock_ahead),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
