/* How a process finds its memory limit, in a pretended /proc and /sys. */
#include "base/file.h"
#include "base/memory_limit.h"
#include "tests/unit/unit.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static int remove_one(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
	(void)status, (void)kind, (void)walk;
	return remove(path);
}

/* `files` has pairs of a path and its content, and ends with NULL. */
static uint64_t limit_with(const char *const *files)
{
	char root[] = "/tmp/annal-test-XXXXXX", path[200];
	struct error error;

	assert_non_null(mkdtemp(root));
	for (; files[0] != NULL; files += 2) {
		snprintf(path, sizeof path, "%s/%s", root, files[0]);
		for (char *slash = path + sizeof root; (slash = strchr(slash, '/')) != NULL;
		     *slash++ = '/') {
			*slash = '\0';
			(void)mkdir(path, 0700);
		}
		assert_int_equal(file_replace(path, span_of_string(files[1]), &error), 0);
	}
	uint64_t bytes = memory_limit_find(root);

	assert_int_equal(nftw(root, remove_one, 8, FTW_DEPTH), 0);
	return bytes;
}

#define LIMIT_WITH(...) limit_with((const char *const[]){"proc/self/cgroup", __VA_ARGS__, NULL})

static void the_lowest_limit_of_any_ancestor_counts(void **state)
{
	(void)state;
	assert_int_equal(LIMIT_WITH("0::/a/b\n", "sys/fs/cgroup/a/b/memory.max", "max\n",
				    "sys/fs/cgroup/a/memory.max", "3000\n"),
			 3000);
	assert_int_equal(LIMIT_WITH("0::/a\n", "sys/fs/cgroup/a/memory.max", "3000\n",
				    "sys/fs/cgroup/a/memory.high", "2000\n"),
			 2000);
	assert_int_equal(LIMIT_WITH("5:cpu:/x\n4:memory:/a/b\n0::/\n",
				    "sys/fs/cgroup/memory/a/memory.limit_in_bytes", "4000\n",
				    "sys/fs/cgroup/memory/x/memory.limit_in_bytes", "1000\n"),
			 4000);
}

static void a_container_finds_its_limit_at_the_root(void **state)
{
	(void)state;
	assert_int_equal(LIMIT_WITH("0::/\n", "sys/fs/cgroup/memory.max", "5000\n"), 5000);
	assert_int_equal(LIMIT_WITH("4:memory:/docker/1\n",
				    "sys/fs/cgroup/memory/memory.limit_in_bytes", "6000\n"),
			 6000);
}

static void a_limit_above_the_container_counts(void **state)
{
	(void)state;
	assert_int_equal(LIMIT_WITH("4:memory:/ecs/task/1\n", "sys/fs/cgroup/memory/memory.stat",
				    "rss 10\nhierarchical_memory_limit 7000\n"),
			 7000);
	assert_int_equal(
		LIMIT_WITH("0::/\n", "proc/meminfo", "MemTotal:     8 kB\nMemFree: 1 kB\n"),
		8 * KIB);
}

static void without_a_limit_the_machine_counts(void **state)
{
	uint64_t physical = memory_limit_find("/nowhere");

	(void)state;
	assert_true(physical > 64 * MIB);
	assert_int_equal(LIMIT_WITH("4:memory:/\nnonsense\n",
				    "sys/fs/cgroup/memory/memory.limit_in_bytes",
				    "9223372036854771712\n"),
			 physical);
}

static void budgets_shrink_only_below_full_memory_and_hold_the_largest_message(void **state)
{
	const struct memory_budgets full = memory_budgets_for(MEMORY_FULL_BYTES),
				    least = memory_budgets_for(0);

	(void)state;
#define X(name, ...) assert_int_equal(full.name, memory_budgets.name);
	MEMORY_BUDGETS(X)
#undef X
	assert_false(full.is_small || full.name_bytes > 0);
	assert_int_equal(memory_budgets_for(2 * GIB).output_bytes, LIMIT_NODE_OUTPUT_BYTES);
	for (uint64_t gib = 1; gib <= 6; gib++) {
		const struct memory_budgets some = memory_budgets_for(gib * GIB);

		assert_true(some.tail_bytes == full.tail_bytes && some.name_bytes == 0);
		assert_int_equal(some.log_retained_bytes, full.log_retained_bytes);
	}
	assert_int_equal(memory_budgets_for(MEMORY_TESTED_BYTES).tail_bytes, 8 * MIB);
	assert_true(least.input_bytes - LIMIT_TREE_BYTES > LIMIT_MESSAGE_BYTES);
	assert_true(least.read_bytes / 4 * 3 > LIMIT_READ_BYTES);
	assert_true(least.output_bytes - least.output_reserve_bytes > least.unsent_bytes);
	assert_true(least.log_retained_bytes > least.log_trailing_bytes);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_lowest_limit_of_any_ancestor_counts),
		cmocka_unit_test(a_container_finds_its_limit_at_the_root),
		cmocka_unit_test(a_limit_above_the_container_counts),
		cmocka_unit_test(without_a_limit_the_machine_counts),
		cmocka_unit_test(
			budgets_shrink_only_below_full_memory_and_hold_the_largest_message),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
