#include "base/format/status_code.h"
#include "tests/unit/unit.h"

static void every_answer_has_its_name_and_a_meaning(void **state)
{
	(void)state;
	assert_string_equal(status_name(STATUS_OK), "OK");
	assert_string_equal(status_name(STATUS_WRONG_EXPECTED_VERSION), "WRONG_EXPECTED_VERSION");
	assert_string_equal(status_name(STATUS_INTERNAL), "INTERNAL");
	assert_string_equal(status_name(STATUS_CLAIM_HELD), "CLAIM_HELD");
	assert_int_equal(STATUS_LEASE_LOST, STATUS_COUNT - 1);
	for (enum status_code code = STATUS_OK; code < STATUS_COUNT; code++) {
		assert_non_null(status_name(code));
		assert_true(strlen(status_meaning(code)) > 10);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_answer_has_its_name_and_a_meaning),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
