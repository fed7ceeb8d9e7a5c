/*
 * Logs as a crash, a disk or a person may leave them: what is loaded is what was written, or the log is refused. The
 * end alone may be missing without a word: what reached the disk is for the guard to know.
 */
#include "tests/unit/raft/wal_model.h"

#include "base/buffer.h"
#include "raft/engine/libraft.h"
#include "raft/log/wal_format.h"
#include "raft/log/wal_snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#define SEGMENT_BYTES (16 * WAL_BLOCK_BYTES)
#define PATTERNS      32u /* of the blocks of a write that are on disk */

/* One write; its number in the log, from 1, is the term of its entries. */
struct written {
	uint64_t segment, first_index;
	unsigned count;
	size_t bytes;
	bool begins; /* it names no other one */
};

#define LOG_WRITES 9

/* All that may be in one. */
static const struct written usual[LOG_WRITES] = {
	{1, 1, 1, 100, false},   /* alone in a segment that is never written again */
	{2, 2, 10, 700, false},  /* two blocks */
	{2, 12, 1, 9000, false}, /* three */
	{2, 13, 5, 10, false},   /* one */
	{3, 18, 3, 4000, false}, {3, 16, 4, 100, false}, /* replaces what was there from 16 on */
	{5, 20, 10, 100, false}, /* number 4 was made, and not used before the next start */
	{5, 30, 1, 0, false},    {5, 25, 4, 4500, false}, /* five blocks */
};

static char directory[64];

static int set_up(void **state)
{
	(void)state;
	model_make_directory(directory);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	model_remove_directory(directory);
	return 0;
}

/* ---- writing ---- */

static struct span seal(struct wal_batch *batch, const struct written *written, uint64_t segment,
			uint64_t term, uint64_t previous, uint64_t *checksum)
{
	wal_batch_clear(batch, written->first_index);
	for (unsigned i = 0; i < written->count; i++) {
		struct raft_entry entry =
			model_entry(written->first_index + i, term, written->bytes);

		wal_batch_add(batch, &entry);
		raft_free(entry.buf.base);
	}
	return wal_batch_seal(batch, segment, previous, MODEL_KEY, checksum);
}

/* A segment that was another one before, with a whole write in each of its blocks. */
static int make_segment(uint64_t number)
{
	static const struct written stale = {.first_index = 1, .count = 1, .bytes = 10};
	struct wal_batch batch = {0};
	char path[WAL_PATH_BYTES];
	uint64_t checksum;

	wal_segment_path(directory, number, path);
	int file = open(path, O_CREAT | O_EXCL | O_WRONLY, 0600);

	assert_true(file >= 0);
	struct span old = seal(&batch, &stale, number - 1, 99, 0, &checksum);

	for (off_t at = 0; at < (off_t)SEGMENT_BYTES; at += WAL_BLOCK_BYTES)
		assert_int_equal(pwrite(file, old.data, old.size, at), old.size);
	wal_batch_close(&batch);
	return file;
}

/* Where the last write is. */
struct place {
	uint64_t segment;
	off_t at;
	size_t bytes;
};

/* Of the last write, only those blocks that `last_blocks` has a bit for. */
static struct place write_log(const struct written log[], unsigned count, uint32_t last_blocks)
{
	struct wal_batch batch = {0};
	struct place place = {0};
	uint64_t checksum = 0;
	int file = -1;

	for (unsigned i = 0; i < count; i++) {
		if (log[i].segment != place.segment) {
			close(file);
			file = make_segment(log[i].segment);
			place = (struct place){.segment = log[i].segment};
		}
		struct span sealed = seal(&batch, &log[i], log[i].segment, i + 1,
					  log[i].begins ? 0 : checksum, &checksum);

		place.at += (off_t)place.bytes;
		place.bytes = sealed.size;
		for (size_t at = 0; at < sealed.size; at += WAL_BLOCK_BYTES)
			if (i + 1 < count || (last_blocks >> at / WAL_BLOCK_BYTES & 1) != 0)
				assert_int_equal(pwrite(file, sealed.data + at, WAL_BLOCK_BYTES,
							place.at + (off_t)at),
						 WAL_BLOCK_BYTES);
	}
	close(file);
	wal_batch_close(&batch);
	return place;
}

static void write_snapshot(uint64_t index, uint64_t first_segment)
{
	struct raft_snapshot *snapshot = model_snapshot(index, 1);
	struct buffer bytes;
	char path[WAL_PATH_BYTES];

	buffer_init(&bytes);
	wal_snapshot_encode(snapshot, first_segment, &bytes);
	wal_snapshot_free(snapshot);
	wal_snapshot_path(directory, path);
	int file = open(path, O_CREAT | O_TRUNC | O_WRONLY, 0600);

	assert_int_equal(write(file, bytes.data, bytes.size), bytes.size);
	close(file);
	buffer_close(&bytes);
}

static void model_log(struct model *model, const struct written log[], unsigned count)
{
	model_init(model);
	for (unsigned i = 0; i < count; i++) {
		model->next = log[i].first_index;
		model_append(model, log[i].count, i + 1, log[i].bytes);
	}
}

/* ---- reading ---- */

struct outcome {
	int status;
	struct error error;
	struct wal_loaded loaded;
	uint64_t next_segment;
};

static struct outcome load(void)
{
	struct outcome outcome = {.error = {.message = ""}};
	struct wal_files files;

	wal_files_open(&files, directory, SEGMENT_BYTES);
	outcome.status = wal_load_all(&files, MODEL_KEY, &outcome.loaded, &outcome.error);
	outcome.next_segment = files.next_number;
	wal_files_close(&files);
	return outcome;
}

static void expect_log(const struct model *model)
{
	struct outcome outcome = load();

	if (outcome.status != 0)
		fail_msg("%s", outcome.error.message);
	model_check(model, &outcome.loaded);
	wal_loaded_free(&outcome.loaded);
}

static void expect_refusal(const char *words)
{
	struct outcome outcome = load();

	if (outcome.status != -EBADMSG || strstr(outcome.error.message, words) == NULL)
		fail_msg("expected a refusal with \"%s\", got %d \"%s\"", words, outcome.status,
			 outcome.error.message);
	assert_null(outcome.loaded.entries);
	assert_null(outcome.loaded.snapshot);
}

static uint64_t load_discarded(void)
{
	struct outcome outcome = load();
	uint64_t discarded = outcome.loaded.discarded;

	assert_int_equal(outcome.status, 0);
	wal_loaded_free(&outcome.loaded);
	return discarded;
}

static void flip_in(const struct place *place, off_t offset, uint8_t bit)
{
	char path[WAL_PATH_BYTES];
	uint8_t byte;

	wal_segment_path(directory, place->segment, path);
	int file = open(path, O_RDWR);

	assert_int_equal(pread(file, &byte, 1, place->at + offset), 1);
	byte ^= bit;
	assert_int_equal(pwrite(file, &byte, 1, place->at + offset), 1);
	close(file);
}

/* The same directory is loaded again and again, so a load must also leave the write in place. */
static void a_corrupt_last_write_is_reported_with_all_its_entries(void **state)
{
	static const unsigned lengths[] = {2, 4, 6}; /* first in its segment, later, truncating */

	for (size_t i = 0; i < COUNT_OF(lengths); i++) {
		struct place place = write_log(usual, lengths[i], UINT32_MAX);

		assert_int_equal(load_discarded(), 0);
		for (off_t at = 0; at < WAL_HEAD_BYTES + WAL_ENTRY_BYTES + 8; at++) {
			for (uint8_t bit = 2; bit <= 4; bit *= 2) {
				flip_in(&place, at, bit);
				assert_true(load_discarded() >= usual[lengths[i] - 1].count);
				flip_in(&place, at, bit);
			}
		}
		tear_down(state);
		set_up(state);
	}
}

/* ---- whole logs ---- */

static void what_was_written_is_read_after_each_write(void **state)
{
	struct model model;

	(void)state;
	for (unsigned count = 0; count <= LOG_WRITES; count++) {
		write_log(usual, count, UINT32_MAX);
		model_log(&model, usual, count);
		expect_log(&model);
		expect_log(&model); /* looked at, it is what it was */
		model_empty_directory(directory);
	}
}

static void a_segment_may_be_full_to_the_last_byte(void **state)
{
	static const struct written log[] = {
		{1, 1, 1, 100, false},
		{1, 2, 1, SEGMENT_BYTES - WAL_BLOCK_BYTES - WAL_HEAD_BYTES - WAL_ENTRY_BYTES,
		 false},
		{2, 3, 1, 10, false},
	};
	static struct model model;

	(void)state;
	for (unsigned count = 2; count <= COUNT_OF(log); count++) {
		write_log(log, count, UINT32_MAX);
		model_log(&model, log, count);
		expect_log(&model);
		model_empty_directory(directory);
	}
}

static const struct {
	const char *what;
	uint64_t covered, first_segment;
	unsigned count;
	struct written log[4];
	uint64_t start, end; /* that must be found */
} covered[] = {
	{"no log at all", 10, 0, 0, {{0, 0, 0, 0, false}}, 11, 11},
	{"a log that reaches it", 10, 0, 2, {{1, 1, 5, 10, false}, {1, 6, 5, 10, false}}, 1, 11},
	{"a log that ends before it", 10, 0, 1, {{1, 1, 5, 10, false}}, 11, 11},
	{"one that went on behind it",
	 10,
	 0,
	 2,
	 {{1, 1, 5, 10, false}, {2, 11, 5, 10, true}},
	 11,
	 16},
	{"the oldest segments", 60, 0, 2, {{7, 50, 10, 10, false}, {8, 60, 5, 10, false}}, 50, 65},
	{"what was replaced from below the oldest entry",
	 60,
	 0,
	 3,
	 {{8, 50, 10, 10, false}, {8, 45, 10, 10, false}, {9, 55, 10, 10, false}},
	 45,
	 65},
	{"a log that one from the leader replaces",
	 60,
	 3,
	 2,
	 {{1, 1, 70, 10, false}, {2, 71, 10, 10, false}},
	 61,
	 61},
	{"the same, with what came after it",
	 60,
	 3,
	 3,
	 {{1, 1, 70, 10, false}, {2, 71, 10, 10, false}, {3, 61, 5, 10, true}},
	 61,
	 66},
};

static void what_a_snapshot_covers_may_be_gone(void **state)
{
	static struct model model;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(covered); i++) {
		write_log(covered[i].log, covered[i].count, UINT32_MAX);
		write_snapshot(covered[i].covered, covered[i].first_segment);
		model_log(&model, covered[i].log, covered[i].count);
		model.covered = covered[i].covered;
		model.end = covered[i].end;
		struct outcome outcome = load();

		if (outcome.status != 0 || outcome.loaded.start != covered[i].start)
			fail_msg("%s: %s; from %llu on", covered[i].what, outcome.error.message,
				 (unsigned long long)outcome.loaded.start);
		model_check(&model, &outcome.loaded);
		model_check_snapshot(outcome.loaded.snapshot, covered[i].covered, 1);
		/* Lower ones would be void at the next start. */
		assert_true(outcome.next_segment >= covered[i].first_segment);
		wal_loaded_free(&outcome.loaded);
		model_empty_directory(directory);
	}
}

/* ---- a crash ---- */

/* Whatever the order in which its blocks reach the disk. */
static void a_write_that_was_cut_short_is_there_or_not(void **state)
{
	static struct model before, after;

	(void)state;
	model_log(&before, usual, LOG_WRITES - 1);
	model_log(&after, usual, LOG_WRITES);
	for (uint32_t blocks = 0; blocks < PATTERNS; blocks++) {
		write_log(usual, LOG_WRITES, blocks);
		expect_log(blocks == PATTERNS - 1 ? &after : &before);
		model_empty_directory(directory);
	}
}

/* The next start writes behind the last one that was whole. */
static void the_log_goes_on_behind_a_write_that_was_cut_short(void **state)
{
	static const struct written next = {6, 26, 5, 10, false};
	static struct model model;
	struct wal_batch batch = {0};
	uint64_t checksum;

	(void)state;
	write_log(usual, LOG_WRITES, PATTERNS / 2 - 1);
	struct outcome outcome = load();

	assert_int_equal(outcome.status, 0);
	assert_int_equal(outcome.next_segment, next.segment);
	int file = make_segment(next.segment);
	struct span sealed =
		seal(&batch, &next, next.segment, 50, outcome.loaded.previous, &checksum);

	assert_int_equal(pwrite(file, sealed.data, sealed.size, 0), sealed.size);
	close(file);
	wal_loaded_free(&outcome.loaded);
	model_log(&model, usual, LOG_WRITES - 1);
	model.next = next.first_index;
	model_append(&model, next.count, 50, next.bytes);
	expect_log(&model);
	wal_batch_close(&batch);
}

/* ---- damage ---- */

static void flip(uint64_t segment, off_t at)
{
	char path[WAL_PATH_BYTES];
	uint8_t byte;

	wal_segment_path(directory, segment, path);
	int file = open(path, O_RDWR);

	assert_int_equal(pread(file, &byte, 1, at), 1);
	byte ^= 0x40;
	assert_int_equal(pwrite(file, &byte, 1, at), 1);
	close(file);
}

/* What of a write is worth a flip: all of its head, the head of its first entry, its data. */
static const off_t places[] = {0,  7,  8,  15, 16, 23, 24, 31, 32, 35,
			       36, 37, 38, 39, 40, 47, 48, 56, 60, 70};

static void a_flipped_byte_is_found_in_every_write_but_the_last(void **state)
{
	static struct model without_last;

	(void)state;
	model_log(&without_last, usual, LOG_WRITES - 1);
	for (unsigned harmed = 1; harmed <= LOG_WRITES; harmed++)
		for (size_t i = 0; i < COUNT_OF(places); i++) {
			if (usual[harmed - 1].bytes == 0 && places[i] >= 64)
				continue;
			struct place place = write_log(usual, harmed, UINT32_MAX);

			model_empty_directory(directory);
			write_log(usual, LOG_WRITES, UINT32_MAX);
			flip(place.segment, place.at + places[i]);
			if (harmed == LOG_WRITES)
				expect_log(&without_last);
			else
				expect_refusal("the raft log is corrupt");
			model_empty_directory(directory);
		}
}

/* Then only what the snapshot covers may be missing, and nothing may be wrong. */
static void a_flipped_byte_is_harmless_where_a_snapshot_covers_it(void **state)
{
	static struct model model;
	unsigned harmless = 0;

	(void)state;
	for (unsigned harmed = 1; harmed < LOG_WRITES; harmed++) {
		struct place place = write_log(usual, harmed, UINT32_MAX);

		model_empty_directory(directory);
		write_log(usual, LOG_WRITES, UINT32_MAX);
		write_snapshot(20, 0);
		flip(place.segment, place.at + WAL_HEAD_BYTES);
		struct outcome outcome = load();

		if (outcome.status == 0) {
			model_log(&model, usual, LOG_WRITES);
			model.covered = 20;
			model_check(&model, &outcome.loaded);
			wal_loaded_free(&outcome.loaded);
			harmless++;
		} else {
			assert_int_equal(outcome.status, -EBADMSG);
		}
		model_empty_directory(directory);
	}
	/* Those that have no other one behind them in their segment. */
	assert_int_equal(harmless, 3);
}

static void a_missing_segment_is_found_unless_it_is_the_last(void **state)
{
	static const struct {
		uint64_t missing;
		unsigned left; /* writes that are read; 0: it is refused */
	} cases[] = {{1, 0}, {2, 0}, {3, 0}, {5, 6}};
	static struct model model;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char path[WAL_PATH_BYTES];

		write_log(usual, LOG_WRITES, UINT32_MAX);
		wal_segment_path(directory, cases[i].missing, path);
		assert_int_equal(unlink(path), 0);
		model_log(&model, usual, cases[i].left);
		if (cases[i].left > 0)
			expect_log(&model);
		else
			expect_refusal("is missing");
		model_empty_directory(directory);
	}
}

static void a_segment_that_was_cut_is_found_unless_it_is_the_last(void **state)
{
	static struct model model;
	char path[WAL_PATH_BYTES];

	(void)state;
	/* It holds five blocks and a few bytes. */
	for (off_t size = 0; size <= 5 * (off_t)WAL_BLOCK_BYTES + 100; size += 1000) {
		write_log(usual, LOG_WRITES, UINT32_MAX);
		wal_segment_path(directory, 2, path);
		assert_int_equal(truncate(path, size), 0);
		expect_refusal("the raft log is corrupt");
		model_empty_directory(directory);
	}
	/* The first write of the last segment, and half of the second. */
	write_log(usual, LOG_WRITES, UINT32_MAX);
	wal_segment_path(directory, 5, path);
	assert_int_equal(truncate(path, WAL_BLOCK_BYTES + 20), 0);
	model_log(&model, usual, LOG_WRITES - 2);
	expect_log(&model);
}

static void a_damaged_snapshot_is_refused(void **state)
{
	char path[WAL_PATH_BYTES];
	struct stat found;

	(void)state;
	write_snapshot(10, 0);
	wal_snapshot_path(directory, path);
	assert_int_equal(stat(path, &found), 0);
	for (off_t at = 0; at < found.st_size; at++) {
		int file = open(path, O_RDWR);
		uint8_t byte, flipped;

		assert_int_equal(pread(file, &byte, 1, at), 1);
		flipped = byte ^ 0x10;
		assert_int_equal(pwrite(file, &flipped, 1, at), 1);
		expect_refusal("the raft snapshot is corrupt");
		assert_int_equal(pwrite(file, &byte, 1, at), 1);
		close(file);
	}
	for (off_t size = found.st_size - 1; size >= 0; size--) {
		assert_int_equal(truncate(path, size), 0);
		expect_refusal("the raft snapshot is corrupt");
	}
}

/* ---- other files ---- */

static void what_does_not_belong_there_is_named(void **state)
{
	static const struct {
		const char *name, *words; /* NULL: it is passed over */
	} cases[] = {
		{".hidden", NULL},
		{"snapshot.new", NULL},
		{"wal-0000000000000001.new", NULL},
		{"spare-0000000000000007", NULL},
		{"lost+found", NULL},
		{"notes.txt", "notes.txt is not part of a raft log"},
		{".new.txt", NULL},
		{"wal-7", "wal-7 is not part"},
		{"wal-0000000000000000", "is not part"},
		{"wal-00000000000000x7", "is not part"},
		{"wal-00000000000000007", "is not part"},
		{"spare-1", "is not part"},
	};
	static struct model model;

	(void)state;
	model_log(&model, usual, LOG_WRITES);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char path[WAL_PATH_BYTES];

		write_log(usual, LOG_WRITES, UINT32_MAX);
		snprintf(path, sizeof path, "%s/%s", directory, cases[i].name);
		close(open(path, O_CREAT | O_WRONLY, 0600));
		if (cases[i].words == NULL)
			expect_log(&model);
		else
			expect_refusal(cases[i].words);
		model_empty_directory(directory);
	}
}

int main(void)
{
#define LOAD_TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		LOAD_TEST(what_was_written_is_read_after_each_write),
		LOAD_TEST(a_corrupt_last_write_is_reported_with_all_its_entries),
		LOAD_TEST(a_segment_may_be_full_to_the_last_byte),
		LOAD_TEST(what_a_snapshot_covers_may_be_gone),
		LOAD_TEST(a_write_that_was_cut_short_is_there_or_not),
		LOAD_TEST(the_log_goes_on_behind_a_write_that_was_cut_short),
		LOAD_TEST(a_flipped_byte_is_found_in_every_write_but_the_last),
		LOAD_TEST(a_flipped_byte_is_harmless_where_a_snapshot_covers_it),
		LOAD_TEST(a_missing_segment_is_found_unless_it_is_the_last),
		LOAD_TEST(a_segment_that_was_cut_is_found_unless_it_is_the_last),
		LOAD_TEST(a_damaged_snapshot_is_refused),
		LOAD_TEST(what_does_not_belong_there_is_named),
	};

	libraft_prepare(); /* its heap: what is encoded has no byte that nobody set */
	return cmocka_run_group_tests(tests, NULL, NULL);
}
