/* Walking and removing directories. The sweep in tests/fail makes their system calls fail. */
#include "base/directory.h"
#include "base/file.h"
#include "tests/unit/unit.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

static int count_one(void *arg, const char *path, const struct stat *found, struct error *error)
{
	(void)path, (void)error;
	*(int *)arg += S_ISREG(found->st_mode);
	return 0;
}

static int count_files(enum directory_reach reach)
{
	struct error error;
	int count = 0;

	assert_int_equal(directory_walk("top", reach, count_one, &count, &error), 0);
	return count;
}

static void links_are_followed_only_on_request_and_never_by_a_removal(void **state)
{
	char root[] = "/tmp/annal-test-XXXXXX";
	struct directory listed;
	struct error error;

	(void)state;
	assert_non_null(mkdtemp(root));
	assert_int_equal(chdir(root), 0);
	assert_int_equal(mkdir("top", 0700) | mkdir("top/sub", 0700) | mkdir("other", 0700), 0);
	assert_int_equal(file_replace("top/sub/a", span_of_string("a"), &error), 0);
	assert_int_equal(file_replace("other/b", span_of_string("b"), &error), 0);
	assert_int_equal(symlink("../other", "top/link") | symlink("..", "top/sub/cycle") |
				 symlink("nowhere", "top/dangling") | symlink("loop", "top/loop") |
				 symlink("sub/a/x", "top/through"),
			 0);
	assert_int_equal(count_files(DIRECTORY_ALL), 1);
	assert_int_equal(count_files(DIRECTORY_FOLLOW_LINKS), 2);

	assert_int_equal(directory_remove("top", &error), 0);
	assert_int_equal(directory_list(&listed, "top", &error), -ENOENT);
	assert_int_equal(directory_remove("top", &error), 0);
	assert_int_equal(directory_list(&listed, "other", &error), 0);
	assert_int_equal(listed.count, 1);
	assert_string_equal(listed.names[0], "b");
	directory_close(&listed);
	assert_int_equal(directory_remove(root, &error), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(links_are_followed_only_on_request_and_never_by_a_removal),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
