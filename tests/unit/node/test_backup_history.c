/* What a node remembers of its backups: the newest first, across restarts, and from the file of the first release. */
#include "tests/unit/unit.h"

#include "node/backup/backup_history.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void write_file(const char *folder, const char *text)
{
	char path[256];

	snprintf(path, sizeof path, "%s/last-backup", folder);
	FILE *file = fopen(path, "w");

	assert_non_null(file);
	assert_true(fputs(text, file) >= 0);
	assert_int_equal(fclose(file), 0);
}

static void remove_folder(const char *folder)
{
	char path[256];

	snprintf(path, sizeof path, "%s/last-backup", folder);
	unlink(path);
	assert_int_equal(rmdir(folder), 0);
}

static void the_last_ones_are_known_again(void **state)
{
	char folder[] = "/tmp/annal-unit-XXXXXX";
	struct backup_history history, found;
	struct error error;

	(void)state;
	assert_non_null(mkdtemp(folder));
	assert_int_equal(backup_history_load(&history, folder, &error), 0);
	assert_int_equal(history.count, 0);
	for (uint64_t i = 1; i <= BACKUPS_KNOWN + 5; i++) {
		const struct backup_made made = {.at_ns = (int64_t)i * 1000, .position = i};

		backup_history_add(&history, &made);
		assert_int_equal(backup_history_save(&history, folder, &error), 0);
	}
	assert_int_equal(backup_history_load(&found, folder, &error), 0);
	assert_int_equal(found.count, BACKUPS_KNOWN);
	for (uint32_t i = 0; i < found.count; i++) {
		assert_int_equal(found.made[i].position, BACKUPS_KNOWN + 5 - i);
		assert_int_equal(found.made[i].at_ns, found.made[i].position * 1000);
	}
	remove_folder(folder);
}

static void files_of_others_are_read_as_far_as_they_go(void **state)
{
	static const struct {
		const char *text;
		uint32_t count;
		uint64_t position;
	} cases[] = {
		{"1797854068816478225\n", 1, 0}, /* the first release wrote no position */
		{"1797854068816478225 7\nx\n", 1, 7},
		{"", 0, 0},
		{"none\n", 0, 0},
		{"-5 7\n", 0, 0},
	};
	char folder[] = "/tmp/annal-unit-XXXXXX";
	struct backup_history history;
	struct error error;

	(void)state;
	assert_non_null(mkdtemp(folder));
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		write_file(folder, cases[i].text);
		assert_int_equal(backup_history_load(&history, folder, &error), 0);
		assert_int_equal(history.count, cases[i].count);
		if (history.count > 0)
			assert_int_equal(history.made[0].position, cases[i].position);
	}
	remove_folder(folder);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_last_ones_are_known_again),
		cmocka_unit_test(files_of_others_are_read_as_far_as_they_go),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
