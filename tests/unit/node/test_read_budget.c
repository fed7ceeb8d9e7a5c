/* The budget for the input that one loop iteration decodes. */
#include "node/net/read_budget.h"
#include "tests/unit/unit.h"

#define WANTED      (256 * KIB)
#define CONNECTIONS 48

/* Reads as much as the budget allows of `available` bytes, and returns the count. */
static size_t read_from(struct read_budget *budget, struct read_share *share, size_t held,
			size_t available)
{
	size_t allowed = read_budget_allow(budget, share, held, WANTED);
	size_t count = allowed < available ? allowed : available;

	if (count > 0)
		read_budget_charge(budget, share, count, allowed);
	return count;
}

static void each_iteration_completes_one_large_message_and_nobody_starves(void **state)
{
	struct read_share shares[CONNECTIONS] = {0};
	struct read_budget budget;

	(void)state;
	read_budget_init(&budget);
	for (size_t iteration = 0; iteration < CONNECTIONS; iteration++) {
		read_budget_renew(&budget);
		for (size_t i = 0; i < CONNECTIONS; i++)
			assert_int_equal(read_from(&budget, &shares[i], READ_BUDGET_BYTES, 1),
					 i == iteration);
	}
}

static void a_short_request_is_read_after_the_budget_is_spent(void **state)
{
	struct read_share large = {0}, small = {0};
	struct read_budget budget;

	(void)state;
	read_budget_init(&budget);
	assert_int_equal(read_from(&budget, &large, READ_BUDGET_BYTES - 2, 1), 1);
	assert_int_equal(read_budget_allow(&budget, &small, 0, WANTED), WANTED);
	assert_int_equal(read_from(&budget, &large, 0, 1), 1);
	assert_int_equal(read_budget_allow(&budget, &small, 0, WANTED), READ_SMALL_BYTES);
	assert_int_equal(read_from(&budget, &small, 0, 100), 100);
	assert_true(TAILQ_EMPTY(&budget.waiting));
}

static void a_connection_with_many_short_requests_gets_a_turn(void **state)
{
	struct read_share large = {0}, gone = {0}, busy = {0};
	struct read_budget budget;

	(void)state;
	read_budget_init(&budget);
	assert_int_equal(read_from(&budget, &large, READ_BUDGET_BYTES, 1), 1);
	assert_int_equal(read_from(&budget, &gone, READ_SMALL_BYTES, 1), 0);
	assert_int_equal(read_from(&budget, &busy, 0, WANTED), READ_SMALL_BYTES);
	read_budget_leave(&budget, &gone);
	read_budget_renew(&budget);
	assert_int_equal(read_from(&budget, &large, READ_BUDGET_BYTES, 1), 1);
	assert_int_equal(read_from(&budget, &busy, 0, WANTED), WANTED);
	assert_int_equal(read_from(&budget, &busy, 0, WANTED), READ_SMALL_BYTES);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_iteration_completes_one_large_message_and_nobody_starves),
		cmocka_unit_test(a_short_request_is_read_after_the_budget_is_spent),
		cmocka_unit_test(a_connection_with_many_short_requests_gets_a_turn),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
