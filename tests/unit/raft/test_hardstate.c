/* The hard state on file: what was saved is there again, and damage is told from absence. */
#include "tests/unit/unit.h"

#include "raft/guard/hardstate.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static char path[64];

__typeof__(mmap) real_mmap __asm__("__real_mmap"), large_page_mmap __asm__("__wrap_mmap");

/* Acts like a kernel with pages of 64 KiB. Replacing mmap() itself would crash the thread sanitizer at startup. */
void *large_page_mmap(void *at, size_t size, int protect, int flags, int file, off_t from)
{
	if (from % (64 * 1024) != 0) {
		errno = EINVAL;
		return MAP_FAILED;
	}
	return real_mmap(at, size, protect, flags, file, from);
}

static int set_up(void **state)
{
	(void)state;
	snprintf(path, sizeof path, "/tmp/annal-hardstate-XXXXXX");
	int file = mkstemp(path);

	assert_true(file >= 0);
	close(file);
	return remove(path);
}

static int tear_down(void **state)
{
	(void)state;
	remove(path);
	return 0;
}

static struct hardstate_file *open_file(bool create, struct hardstate *hard)
{
	struct hardstate_file *file;
	struct error error;

	assert_int_equal(hardstate_file_open(&file, path, create, hard, &error), 0);
	return file;
}

static void save(struct hardstate_file *file, uint64_t term, uint64_t vote, uint64_t synced)
{
	const struct hardstate hard = {term, vote, synced, synced + 1, {0}};
	struct hardstate_keeper keeper = hardstate_file_keeper(file);
	struct error error;

	assert_int_equal(keeper.save(keeper.impl, &hard, &error), 0);
}

static void note(struct hardstate_file *file, uint64_t synced)
{
	const struct hardstate hard = {.synced_index = synced};
	struct hardstate_keeper keeper = hardstate_file_keeper(file);

	keeper.note(keeper.impl, &hard);
}

static void flip(off_t offset)
{
	int file = open(path, O_RDWR);
	uint8_t byte;

	assert_int_equal(pread(file, &byte, 1, offset), 1);
	byte ^= 1;
	assert_int_equal(pwrite(file, &byte, 1, offset), 1);
	close(file);
}

static void expect(uint64_t term, uint64_t vote, uint64_t synced)
{
	struct hardstate hard;

	hardstate_file_close(open_file(false, &hard));
	assert_int_equal(hard.term, term);
	assert_int_equal(hard.vote, vote);
	assert_int_equal(hard.synced_index, synced);
}

static void every_field_is_there_again(void **state)
{
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	assert_int_equal(hard.term + hard.vote + hard.synced_index + hard.pulled_index, 0);
	save(file, 3, 2, 10);
	hardstate_file_close(file);
	hardstate_file_close(open_file(false, &hard));
	assert_int_equal(hard.pulled_index, 11);
	expect(3, 2, 10);
}

static void a_discarded_write_is_remembered_despite_a_flipped_bit(void **state)
{
	const struct hardstate saved = {.term = 3, .discarded = {.term = 2, .index = 9}};
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);
	struct hardstate_keeper keeper = hardstate_file_keeper(file);
	struct error error;

	(void)state;
	assert_int_equal(keeper.save(keeper.impl, &saved, &error), 0);
	hardstate_file_close(file);
	for (off_t at = 512; at < 512 + 80; at += 4) {
		flip(at);
		hardstate_file_close(open_file(false, &hard));
		assert_memory_equal(&hard, &saved, sizeof hard);
	}
}

static void missing_file_is_not_made_unasked(void **state)
{
	struct hardstate_file *file;
	struct hardstate hard;
	struct error error;

	(void)state;
	assert_int_equal(hardstate_file_open(&file, path, false, &hard, &error), -ENOENT);
}

static void saves_and_notes_are_there_again(void **state)
{
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	assert_int_equal(hard.term, 0);
	save(file, 3, 2, 10);
	note(file, 11);
	note(file, 12);
	hardstate_file_close(file);
	expect(3, 2, 12);
}

static void save_takes_notes_back(void **state)
{
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	note(file, 50);
	note(file, 51);
	save(file, 4, 0, 20);
	hardstate_file_close(file);
	expect(4, 0, 20);
}

static void damaged_note_costs_only_the_note(void **state)
{
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	save(file, 4, 1, 20);
	note(file, 21);
	note(file, 22);
	hardstate_file_close(file);
	flip(4096 + 64 + 16);
	expect(4, 1, 21);
}

/* Else a vote would be forgotten, and given twice. What a start mends, the next damage may hit beside it. */
static void a_damaged_slot_costs_nothing(void **state)
{
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	save(file, 4, 1, 20);
	save(file, 4, 2, 20);
	hardstate_file_close(file);
	for (int i = 0; i < 6; i++) {
		flip((i % 2 == 0 ? 512 : 0) + 8 * (1 + i));
		expect(4, 2, 20);
	}
}

static void read_all(uint8_t bytes[8192])
{
	int file = open(path, O_RDONLY);

	assert_int_equal(pread(file, bytes, 8192, 0), 8192);
	close(file);
}

/* Wherever a crash cuts the write of a save: what is there is of before or of after, and stays. */
static void a_save_that_is_cut_short_is_done_or_not(void **state)
{
	uint8_t before[8192], after[8192];
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	save(file, 4, 1, 20);
	read_all(before);
	save(file, 5, 0, 10);
	hardstate_file_close(file);
	read_all(after);
	for (size_t cut = 0; cut <= 1024; cut += 8) {
		int fd = open(path, O_WRONLY);

		assert_int_equal(pwrite(fd, before, sizeof before, 0), sizeof before);
		assert_int_equal(pwrite(fd, after, cut, 0), cut);
		close(fd);
		hardstate_file_close(open_file(false, &hard));
		assert_true(hard.term == 4 || hard.term == 5);
		assert_true(hard.term == 5 || cut < 512);
		flip(cut % 1024);
		expect(hard.term, hard.term == 4 ? 1 : 0, hard.term == 4 ? 20 : 10);
	}
}

/* Else a log that lost its end would not be found. */
static void a_damaged_slot_costs_no_note(void **state)
{
	(void)state;
	for (off_t slot = 0; slot < 2; slot++) {
		struct hardstate hard;
		struct hardstate_file *file = open_file(true, &hard);

		save(file, 4, 1, 30);
		note(file, 50);
		hardstate_file_close(file);
		flip(slot * 512 + 16);
		file = open_file(false, &hard);
		assert_int_equal(hard.synced_index, 50);
		save(file, 5, 0, 25);
		hardstate_file_close(file);
		expect(5, 0, 25);
	}
}

/* A process that was killed may have written it and not synced: a power cut would take a term back that was acted on. */
static void what_is_found_is_saved_before_it_counts(void **state)
{
	uint8_t before[8192], after[8192];
	struct hardstate hard;
	struct hardstate_file *file = open_file(true, &hard);

	(void)state;
	save(file, 4, 1, 20);
	hardstate_file_close(file);
	read_all(before);
	expect(4, 1, 20);
	read_all(after);
	for (size_t slot = 0; slot < 1024; slot += 512)
		assert_true(after[slot + 8] > before[slot + 8]); /* its sequence */
}

static void two_damaged_slots_are_told(void **state)
{
	struct hardstate_file *file;
	struct hardstate hard;
	struct error error;

	(void)state;
	file = open_file(true, &hard);
	save(file, 4, 1, 20);
	hardstate_file_close(file);
	flip(20);
	flip(512 + 20);
	assert_int_equal(hardstate_file_open(&file, path, true, &hard, &error), -EBADMSG);
	assert_non_null(strstr(error.message, "neither of its two records is valid"));
}

int main(void)
{
#define FILE_TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		FILE_TEST(missing_file_is_not_made_unasked),
		FILE_TEST(every_field_is_there_again),
		FILE_TEST(a_discarded_write_is_remembered_despite_a_flipped_bit),
		FILE_TEST(saves_and_notes_are_there_again),
		FILE_TEST(save_takes_notes_back),
		FILE_TEST(damaged_note_costs_only_the_note),
		FILE_TEST(a_damaged_slot_costs_nothing),
		FILE_TEST(a_save_that_is_cut_short_is_done_or_not),
		FILE_TEST(a_damaged_slot_costs_no_note),
		FILE_TEST(what_is_found_is_saved_before_it_counts),
		FILE_TEST(two_damaged_slots_are_told),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
