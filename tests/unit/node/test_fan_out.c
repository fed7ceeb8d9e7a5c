/* One iteration of the loop sends a bounded amount to subscribers, and a light subscriber does not wait for the heavy ones. */
#include "node/subscribe/fan_out.h"
#include "tests/unit/node/subscribe_model.h"

#define HEAVY       40
#define EVENT_BYTES MIB

static struct subscriber_client heavy[HEAVY];

static void see_heavy(void)
{
	for (size_t i = 0; i < HEAVY; i++)
		see(&heavy[i]);
}

static void subscribe_heavy(void)
{
	for (size_t i = 0; i < HEAVY; i++) {
		heavy[i].count = 0;
		client_open(&heavy[i].client, &harness);
		follow(&heavy[i], 0, false, 0, 500, UINT64_MAX);
	}
}

/* Runs the loop until every heavy subscriber has the one large event. */
static void deliver_within_budget(void)
{
	do {
		uint64_t before = harness.node.notifier->bytes;

		uv_run(&harness.loop, UV_RUN_ONCE);
		assert_true(harness.node.notifier->bytes - before <=
			    FAN_OUT_PAGE_BYTES + EVENT_BYTES + KIB);
		see_heavy();
	} while (harness_is_busy(&harness));
	for (size_t i = 0; i < HEAVY; i++) {
		assert_complete(&heavy[i].followers[0]);
		assert_int_equal(heavy[i].followers[0].caught_up_times, 1);
		client_close(&heavy[i].client);
	}
}

static void a_live_event_is_spread_over_iterations(void **state)
{
	struct follower *light = follow(&subscribers[0], 1, false, 0, 500, UINT64_MAX);
	struct notifier_status status;

	(void)state;
	subscribe_heavy();
	settle();
	see_heavy();
	append(0, 1, EVENT_BYTES);
	tell();
	append(1, 1, 100);
	tell();
	notifier_get_status(harness.node.notifier, &status);
	assert_true(status.bytes <= FAN_OUT_FEED_BYTES + EVENT_BYTES + KIB);
	assert_int_equal(status.live, HEAVY + 1);
	assert_int_equal(light->events, 1);
	deliver_within_budget();
}

static void pages_of_history_are_spread_over_iterations(void **state)
{
	(void)state;
	append(0, 1, EVENT_BYTES);
	tell();
	subscribe_heavy();
	deliver_within_budget();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_live_event_is_spread_over_iterations, setup,
						teardown),
		cmocka_unit_test_setup_teardown(pages_of_history_are_spread_over_iterations, setup,
						teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
