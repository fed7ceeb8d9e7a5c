/* process_id() on a system that accepts every advice and follows none, as the user mode of QEMU 7.2 does. */
#include "base/process_id.h"
#include "tests/unit/base/child.h"

#include <sys/mman.h>

int madvise(void *addr, size_t len, int advice)
{
	(void)addr;
	(void)len;
	(void)advice;
	return 0;
}

static void exit_unless_the_id_is_right(void)
{
	if (process_id() != getpid())
		_exit(1);
}

static void a_fork_is_noticed_where_advice_is_ignored(void **state)
{
	char text[64];

	(void)state;
	assert_int_equal(process_id(), getpid());
	assert_int_equal(child_run(exit_unless_the_id_is_right, text, sizeof text), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_fork_is_noticed_where_advice_is_ignored),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
