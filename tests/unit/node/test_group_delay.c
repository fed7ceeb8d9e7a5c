/* Checks when a group with a delay asks to be woken. */
#include "tests/unit/unit.h"

#include "node/group/group.h"

#define NS_PER_MS INT64_C(1000000)
#define DELAY_MS  INT64_C(3600000)
#define NOW_NS    (100 * DELAY_MS * NS_PER_MS)

static bool read_clock(void *node, int64_t *time_ns)
{
	(void)node;
	*time_ns = NOW_NS;
	return true;
}

static void an_event_that_follows_fire_waits_for_its_whole_delay(void **state)
{
	struct group_definition definition = {.settings.delay_ms = DELAY_MS};
	struct group_table table = {.definition = &definition, .fired = 1};
	static struct node node;
	struct groups groups = {.node = &node, .read_clock = read_clock};
	struct group group = {.groups = &groups, .table = &table, .pending_ns = NOW_NS};

	(void)state;
	group_update_horizon(&group);
	assert_int_equal(group.horizon_ns, NOW_NS - DELAY_MS * NS_PER_MS);
	assert_int_equal(group_delay_wait_ms(&group), DELAY_MS);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(an_event_that_follows_fire_waits_for_its_whole_delay),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
