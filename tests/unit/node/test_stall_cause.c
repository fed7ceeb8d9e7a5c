/* The stall warning names the cause, and the account whose conditions have delayed applying. */
#include "node/cluster/stall_cause.h"
#include "tests/unit/node/read_client.h"

#define INTERVAL_MS 60000 /* so long that only the test can make a tick late */

static void the_account_with_the_most_recent_conditions_is_named(void **state)
{
	struct node *node = &harness.node;
	struct activity *steady = activity_of_account(&node->activities, span_of_string("steady"));
	struct stall_cause cause = {0};

	(void)state;
	steady->used.condition_ns = 1000;
	stall_cause_tick(&cause, node, INTERVAL_MS);
	assert_string_equal(stall_cause_account(&cause, node), "");
	steady->used.condition_ns += 1;
	activity_of_account(&node->activities, span_of_string("batch"))->used.condition_ns = 100;
	assert_string_equal(stall_cause_account(&cause, node), "batch");
	assert_non_null(strstr(stall_cause_message(&cause, node, true), "conditions"));
	assert_null(stall_cause_message(&cause, node, false));
	stall_cause_close(&cause);
	activities_release_accounts(&node->activities);
}

static void only_repeated_pauses_count_as_a_lack_of_cpu_time(void **state)
{
	struct stall_cause cause = {0};

	(void)state;
	for (int pauses = 1; pauses <= 16; pauses++) {
		cause.ticked_ms = clock_monotonic_ms() - INTERVAL_MS - 1000;
		stall_cause_tick(&cause, &harness.node, INTERVAL_MS);
		if (pauses == 1)
			assert_null(stall_cause_message(&cause, &harness.node, false));
	}
	assert_non_null(strstr(stall_cause_message(&cause, &harness.node, false), "CPU"));
	stall_cause_close(&cause);
}

static void accounts_beyond_the_limit_are_summed(void **state)
{
	struct account_report report;
	char name[32];
	size_t named = 0;

	(void)state;
	for (int i = 0; i < 1200; i++) {
		snprintf(name, sizeof name, "token t%d", i);
		activity_of_account(&harness.node.activities, span_of_string(name))->used.requests =
			1;
	}
	account_report_init(&report, &harness.node, 1000, true);
	for (const struct account_row *row = report.rows; row < report.rows + report.count; row++) {
		named += row->name != NULL;
		if (row->name != NULL && strcmp(row->name, "(other)") == 0)
			assert_int_equal(row->used.requests, 200);
	}
	assert_int_equal(named, 1002); /* with "(anonymous)" and "(other)" */
	account_report_close(&report);
	activities_release_accounts(&harness.node.activities);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			the_account_with_the_most_recent_conditions_is_named, setup, teardown),
		cmocka_unit_test_setup_teardown(only_repeated_pauses_count_as_a_lack_of_cpu_time,
						setup, teardown),
		cmocka_unit_test_setup_teardown(accounts_beyond_the_limit_are_summed, setup,
						teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
