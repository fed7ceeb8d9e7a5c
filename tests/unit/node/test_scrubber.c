/* How long a node leaves its files alone between two scrubs. */
#include "tests/unit/unit.h"

#include "node/lifecycle/scrubber.h"

static void the_rest_follows_from_how_long_the_tables_took(void **state)
{
	(void)state;
	assert_int_equal(scrubber_rest_ms(0), 60000);
	assert_int_equal(scrubber_rest_ms(6000), 60000);
	assert_int_equal(scrubber_rest_ms(6001), 60010);
	assert_int_equal(scrubber_rest_ms(60000), 600000);
}

static void it_is_a_day_at_most(void **state)
{
	const int64_t day_ms = INT64_C(86400000);

	(void)state;
	assert_int_equal(scrubber_rest_ms(day_ms / 10 - 1), day_ms - 10);
	assert_int_equal(scrubber_rest_ms(day_ms / 10 + 1), day_ms);
	assert_int_equal(scrubber_rest_ms(INT64_MAX), day_ms);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_rest_follows_from_how_long_the_tables_took),
		cmocka_unit_test(it_is_a_day_at_most),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
