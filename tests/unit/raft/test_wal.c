/*
 * The raft log at work, on a real disk, in every mix of what libraft asks of it: what is read back is what a model in the
 * test says. The same on kernels and file systems that lack what makes it quick.
 */
#include "raft/log/wal_inside.h"
#include "tests/unit/raft/wal_driver.h"

#include "raft/engine/libraft.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>

#define SEGMENT_BYTES (256 * 1024)
#define LARGE_BYTES   (SEGMENT_BYTES + 5000)
#define HUGE_BYTES    (1200 * 1024) /* more than what is written at once */

/* ---- a kernel that has less ---- */

static struct {
	bool no_direct;    /* no way past the page cache */
	bool no_context;   /* for asynchronous writes */
	unsigned refused;  /* of so many asynchronous writes one, before it begins; 0: none */
	unsigned unwaited; /* the same, at its end: it would have had to wait */
} kernel;
static unsigned submits, ends;
/* A directory is opened only to sync or list it. */
static unsigned directory_opens, spares_opened_early;

/* ThreadSanitizer calls these before it can be told of anything. */
#define UNWATCHED __attribute__((no_sanitize("thread")))

UNWATCHED int open(const char *path, int flags, ...)
{
	static int (*next)(const char *path, int flags, ...);
	va_list more;

	if (next == NULL)
		*(void **)&next = dlsym(RTLD_NEXT, "open");
	if (kernel.no_direct && (flags & O_DIRECT) != 0) {
		errno = EINVAL;
		return -1;
	}
	directory_opens += (flags & O_DIRECTORY) != 0;
	spares_opened_early += directory_opens == 0 && strstr(path, "/spare-") != NULL;
	va_start(more, flags);
	mode_t mode = (flags & O_CREAT) != 0 ? va_arg(more, mode_t) : 0;

	va_end(more);
	return next(path, flags, mode);
}

UNWATCHED static bool is_refused(long number)
{
	return (number == SYS_io_setup && kernel.no_context) ||
	       (number == SYS_io_submit && kernel.refused > 0 && ++submits % kernel.refused == 0);
}

UNWATCHED long syscall(long number, ...)
{
	static long (*next)(long number, ...);
	long arguments[6];
	va_list more;

	if (next == NULL)
		*(void **)&next = dlsym(RTLD_NEXT, "syscall");
	va_start(more, number);
	for (size_t i = 0; i < COUNT_OF(arguments); i++)
		arguments[i] = va_arg(more, long);
	va_end(more);
	if (is_refused(number)) {
		errno = EAGAIN;
		return -1;
	}
	long result = next(number, arguments[0], arguments[1], arguments[2], arguments[3],
			   arguments[4], arguments[5]);

	if (number == SYS_io_getevents && kernel.unwaited > 0 && ++ends % kernel.unwaited == 0)
		((struct io_event *)arguments[3])->res = -EAGAIN;
	return result;
}

/* ---- one after the other ---- */

static struct driver driver;

static void a_log_begins_with_the_first_members(void **state)
{
	struct raft_snapshot *snapshot = model_snapshot(1, 1);
	struct raft_buffer first;
	struct wal_loaded loaded;
	struct error error;

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	assert_int_equal(wal_begin(&driver.options, &snapshot->configuration, &error), 0);
	assert_int_equal(raft_configuration_encode(&snapshot->configuration, &first), 0);
	for (int i = 0; i < 3; i++) {
		assert_int_equal(driver_open(&driver, &loaded, &error), 0);
		assert_int_equal(loaded.start, 1);
		assert_int_equal(loaded.count, 1);
		assert_int_equal(loaded.entries[0].term, 1);
		assert_int_equal(loaded.entries[0].type, RAFT_CHANGE);
		assert_int_equal(loaded.entries[0].buf.len, first.len);
		assert_memory_equal(loaded.entries[0].buf.base, first.base, first.len);
		wal_loaded_free(&loaded);
		driver_close(&driver);
	}
	raft_free(first.base);
	wal_snapshot_free(snapshot);
	model_remove_directory(driver.directory);
}

static void each_start_finds_what_was_there_and_goes_on(void **state)
{
	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	for (unsigned i = 0; i < 8; i++) {
		driver_reopen(&driver);
		for (unsigned j = 0; j < i % 3; j++)
			driver_append(&driver, 1 + i, 100);
		driver_close(&driver);
	}
	model_remove_directory(driver.directory);
}

/* What a snapshot has covered is dropped, and used again; the log does not grow. */
static void the_log_takes_no_more_room_than_it_needs(void **state)
{
	struct wal_listing listing;
	struct error error;

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	driver_reopen(&driver);
	for (unsigned i = 0; i < 60; i++) {
		driver_append(&driver, 5, SEGMENT_BYTES / 10);
		driver_put(&driver, driver.model.end - 2, 5);
		driver_wait(&driver);
		/* Seven entries, and what shares a segment with them. */
		assert_true(wal_bytes(driver.wal, UINT64_MAX) <= 2 * SEGMENT_BYTES);
	}
	driver_close(&driver);
	assert_int_equal(wal_list(driver.directory, &listing, &error), 0);
	assert_true(listing.segment_count <= 4);
	assert_true(listing.spare_count <= 4);
	wal_listing_close(&listing);
	driver_reopen(&driver);
	driver_close(&driver);
	model_remove_directory(driver.directory);
}

/* Also where entries that were truncated reached further: what lies behind them has to stay as long. */
static void a_snapshot_drops_as_much_as_was_said(void **state)
{
	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	driver_reopen(&driver);
	driver_append(&driver, 100, 10);
	driver_wait(&driver);
	driver_truncate(&driver, 10);
	for (uint64_t index = 30; index <= 120; index += 30) {
		/* The first batch overfills a segment, which then ends with the oldest entry to keep. */
		driver_append(&driver, (unsigned)(index - 4 - driver.model.next),
			      SEGMENT_BYTES / 10);
		driver_wait(&driver);
		driver_append(&driver, 5, SEGMENT_BYTES / 10);
		driver_wait(&driver);
		uint64_t said = wal_bytes(driver.wal, index - 6);
		uint64_t all = wal_bytes(driver.wal, UINT64_MAX);

		assert_true(said > 0 || index <= 100);
		driver_put(&driver, index, 5);
		driver_wait(&driver);
		assert_int_equal(wal_bytes(driver.wal, UINT64_MAX), all - said);
	}
	driver_close(&driver);
	model_remove_directory(driver.directory);
}

/* Whether some file holds what was appended at this index. */
static bool has_entry(const struct driver *log, uint64_t index)
{
	struct raft_entry entry = model_entry(index, log->model.terms[index], 200);
	static uint8_t bytes[4 * SEGMENT_BYTES];
	DIR *opened = opendir(log->directory);
	struct dirent *found;
	bool has = false;

	assert_non_null(opened);
	while ((found = readdir(opened)) != NULL) {
		char path[WAL_PATH_BYTES];

		snprintf(path, sizeof path, "%s/%s", log->directory, found->d_name);
		FILE *file = found->d_name[0] != '.' ? fopen(path, "r") : NULL;
		size_t size = file != NULL ? fread(bytes, 1, sizeof bytes, file) : 0;

		has = has || memmem(bytes, size, entry.buf.base, entry.buf.len) != NULL;
		if (file != NULL)
			fclose(file);
	}
	closedir(opened);
	raft_free(entry.buf.base);
	return has;
}

/* Neither spare files nor the one that is made ahead may keep it. */
static void what_was_there_before_a_renewal_leaves_the_disk(void **state)
{
	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	driver_reopen(&driver);
	for (uint64_t index = 1; index <= 400; index++) { /* there are spare files in the end */
		driver_append(&driver, 1, index % 2 == 0 ? 200 : SEGMENT_BYTES / 20);
		if (index % 100 == 0)
			driver_put(&driver, index - 2, 20);
		driver_wait(&driver);
	}
	assert_true(has_entry(&driver, 400));
	wal_renew(driver.wal);
	while (wal_old_index(driver.wal) == UINT64_MAX) {
		driver_append(&driver, 1, 10);
		driver_wait(&driver);
	}
	uint64_t old = wal_old_index(driver.wal);

	assert_true(old >= 400 && old < driver.model.next);
	driver_append(&driver, 3, 10);
	driver_wait(&driver);
	driver_put(&driver, driver.model.next - 1, (unsigned)(driver.model.next - 2 - old));
	driver_wait(&driver);
	assert_int_equal(wal_old_index(driver.wal), 0);
	for (uint64_t index = 2; index <= 400; index += 2)
		assert_false(has_entry(&driver, index));
	driver_close(&driver);
	driver_reopen(&driver);
	driver_close(&driver);
	model_remove_directory(driver.directory);
}

static void a_renewal_ends_although_the_next_segment_could_not_be_made_at_first(void **state)
{
	char path[WAL_PATH_BYTES];

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	driver_reopen(&driver);
	wal_segment_path(driver.directory, 2, path);
	assert_int_equal(mkdir(path, 0700), 0); /* the file cannot be created */
	driver_append(&driver, 1, 10);
	driver_wait(&driver);
	while (!wal_files_is_prepared(&driver.wal->files))
		usleep(1000);
	assert_int_equal(rmdir(path), 0);
	wal_renew(driver.wal);
	/* Nothing is appended meanwhile, because a full segment would repeat the preparation too. */
	while (!wal_files_has_next(&driver.wal->files)) {
		assert_true(wal_old_index(driver.wal) == UINT64_MAX);
		usleep(1000);
	}
	while (wal_old_index(driver.wal) == UINT64_MAX) {
		driver_append(&driver, 1, 10);
		driver_wait(&driver);
	}
	assert_true(wal_old_index(driver.wal) > 0);
	driver_close(&driver);
	model_remove_directory(driver.directory);
}

static void remove_spare(const char *directory, uint64_t number)
{
	char path[WAL_PATH_BYTES];

	snprintf(path, sizeof path, "%s/spare-%016llu", directory, (unsigned long long)number);
	assert_int_equal(unlink(path), 0);
}

static void open_with_three_spares(struct wal_files *files)
{
	struct error error;
	int file = -1;

	driver_init(&driver, SEGMENT_BYTES);
	wal_files_open(files, driver.directory, SEGMENT_BYTES);
	for (uint64_t index = 1; index <= 4; index++) {
		wal_files_prepare(files);
		assert_int_equal(wal_files_take(files, &file, &error), index);
		wal_files_note_end(files, index, WAL_BLOCK_BYTES);
		close(file);
	}
	directory_opens = spares_opened_early = 0;
	assert_int_equal(wal_files_drop(files, 3, &error), 0);
}

/* Otherwise a power cut can leave a segment that begins with zeros, and the node does not start. */
static void a_renewal_syncs_the_names_of_spare_files_before_it_overwrites_them(void **state)
{
	static struct wal_files files;
	struct error error;

	(void)state;
	open_with_three_spares(&files);
	assert_int_equal(files.spare_count, 3);
	assert_int_equal(wal_files_renew(&files, &error), 0);
	assert_int_equal(files.spare_count, 0);
	assert_int_equal(spares_opened_early, 0);
	wal_files_close(&files);
	model_remove_directory(driver.directory);
}

/* It takes a while where there are many spare files, and appends go on. */
static void a_renewal_sees_to_the_next_segment(void **state)
{
	static struct wal_files files;
	struct error error;

	(void)state;
	open_with_three_spares(&files);
	assert_false(wal_files_has_next(&files));
	remove_spare(driver.directory, 3); /* somebody else needed the room */
	assert_int_equal(wal_files_renew(&files, &error), 0);
	assert_true(wal_files_has_next(&files));
	wal_files_close(&files);
	model_remove_directory(driver.directory);
}

/* The log has no segment after a start that found only an empty one, and its next segment is made from a spare file. */
static void a_renewal_of_a_log_without_segments_waits_for_the_next_one(void **state)
{
	static struct wal_files files;
	struct error error;
	int file = -1;

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	wal_files_open(&files, driver.directory, SEGMENT_BYTES);
	wal_files_prepare(&files);
	assert_int_equal(wal_files_old_index(&files), 0);
	assert_int_equal(wal_files_renew(&files, &error), 0);
	for (uint64_t index = 1; index <= 2; index++) {
		assert_int_equal(wal_files_old_index(&files), UINT64_MAX);
		wal_files_prepare(&files);
		assert_int_equal(wal_files_take(&files, &file, &error), index);
		wal_files_note_end(&files, index, WAL_BLOCK_BYTES);
		close(file);
	}
	assert_int_equal(wal_files_drop(&files, 1, &error), 0);
	assert_int_equal(wal_files_old_index(&files), 0);
	wal_files_close(&files);
	model_remove_directory(driver.directory);
}

static uint64_t bytes_of_segments(const char *directory)
{
	struct wal_listing listing;
	struct error error;
	uint64_t bytes = 0;

	assert_int_equal(wal_list(directory, &listing, &error), 0);
	for (uint32_t i = 0; i < listing.segment_count; i++) {
		char path[WAL_PATH_BYTES];
		struct stat found;

		wal_segment_path(directory, listing.segments[i], path);
		assert_int_equal(stat(path, &found), 0);
		bytes += (uint64_t)found.st_size;
	}
	wal_listing_close(&listing);
	return bytes;
}

/* A node that is started again and again does not fill its disk. */
static void a_start_takes_no_segment_for_good(void **state)
{
	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	for (unsigned i = 0; i < 50; i++) {
		driver_reopen(&driver);
		driver_append(&driver, 1, 100);
		driver_close(&driver);
	}
	/* The one that was written last, and the next. */
	assert_true(bytes_of_segments(driver.directory) <=
		    2 * SEGMENT_BYTES + 50 * WAL_BLOCK_BYTES);
	driver_reopen(&driver);
	driver_close(&driver);
	model_remove_directory(driver.directory);
}

static unsigned pages_in_memory(void *mapped)
{
	uint8_t pages[SEGMENT_BYTES / 4096];
	unsigned count = 0;

	assert_int_equal(mincore(mapped, SEGMENT_BYTES, pages), 0);
	for (size_t i = 0; i < sizeof pages; i++)
		count += pages[i] & 1;
	return count;
}

/* A write past pages that the kernel has in memory waits until they are gone. */
static void a_start_leaves_nothing_in_memory_that_is_written_past(void **state)
{
	char path[WAL_PATH_BYTES];
	struct statfs system;

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	assert_int_equal(statfs(driver.directory, &system), 0);
	driver_reopen(&driver);
	for (unsigned i = 0; i < 20; i++)
		driver_append(&driver, 1, 20000);
	driver_close(&driver);
	wal_segment_path(driver.directory, 1, path);
	int file = open(path, O_RDONLY);
	/* Before the start: memcheck reads the beginning of what is mapped. */
	void *mapped = mmap(NULL, SEGMENT_BYTES, PROT_READ, MAP_SHARED, file, 0);

	assert_true(mapped != MAP_FAILED);
	driver_reopen(&driver);
	/* There, memory is all that there is. */
	if (system.f_type != TMPFS_MAGIC)
		assert_int_equal(pages_in_memory(mapped), 0);
	driver_close(&driver);
	munmap(mapped, SEGMENT_BYTES);
	close(file);
	model_remove_directory(driver.directory);
}

/* How long the longest turn of the loop takes while a log is closed. */
static uint64_t close_by_turns(void)
{
	uint64_t longest = 0;

	wal_close(driver.wal, driver_on_closed, &driver);
	while (!driver.closed) {
		uint64_t began = uv_hrtime();

		uv_run(&driver.loop, UV_RUN_NOWAIT);
		uint64_t took = uv_hrtime() - began;

		longest = took > longest ? took : longest;
		usleep(100);
	}
	assert_int_equal(uv_loop_close(&driver.loop), 0);
	return longest;
}

/* The node goes on meanwhile: it closes its log to fetch what it lacks from another one. */
static void the_loop_does_not_wait_for_the_end(void **state)
{
	uint64_t best = UINT64_MAX;

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	/* On a busy machine any turn may be long, but not each time. */
	for (unsigned i = 0; i < 10; i++) {
		driver_reopen(&driver);
		driver_append(&driver, 1, 100);
		driver_wait(&driver);
		uint64_t longest = close_by_turns();

		best = longest < best ? longest : best;
	}
	model_remove_directory(driver.directory);
	assert_true(best < 10 * 1000 * 1000);
}

/* ---- in every mix ---- */

static void append_some(struct driver *log, uint64_t random)
{
	static const struct {
		unsigned count;
		size_t bytes;
	} kinds[] = {{1, 0},         {1, 100},         {1, 5000},      {4, 1000}, {100, 50},
		     {3, 100000},    {1, LARGE_BYTES}, {2, 30},        {1000, 3}, {1, HUGE_BYTES},
		     {1, 4096 - 64}, {1, 20000},       {2, HUGE_BYTES}};
	size_t kind = random % 64;

	if (kind >= COUNT_OF(kinds))
		kind %= 5;
	driver_append(log, kinds[kind].count, kinds[kind].bytes);
}

static void save_some(struct driver *log, uint64_t random)
{
	uint64_t covered = log->model.covered, agreed = log->model.next - 1;

	if (log->saving)
		return;
	if (random % 4 == 0)
		driver_put(log, covered + 1 + (random >> 8) % (agreed - covered + 50), 0);
	else if (agreed > covered)
		driver_put(log, covered + 1 + (random >> 8) % (agreed - covered),
			   1 + (unsigned)(random >> 40) % 300);
}

static void truncate_some(struct driver *log, uint64_t random)
{
	uint64_t covered = log->model.covered;

	driver_truncate(log, covered + 1 + random % (log->model.next - covered));
}

static void step(struct driver *log, uint64_t *seed)
{
	uint64_t random = unit_random(seed), more = unit_random(seed);

	if (random % 32 < 16) {
		append_some(log, more);
	} else if (random % 32 < 18) {
		truncate_some(log, more);
	} else if (random % 32 < 20) {
		save_some(log, more);
	} else if (random % 32 == 20) {
		log->follow_ups += 3;
	} else if (random % 32 == 21 && log->saved > 0) {
		driver_get(log);
	} else if (random % 32 == 22) {
		driver_close(log);
		driver_reopen(log);
	} else if (random % 32 == 23) {
		driver_wait(log);
	} else if (random % 32 == 24) {
		wal_renew(log->wal);
	} else {
		uv_run(&log->loop, UV_RUN_NOWAIT);
	}
}

static void what_is_read_back_is_what_was_written(void **state)
{
	static const struct {
		const char *what;
		bool no_direct, no_context;
		unsigned refused, unwaited;
	} kernels[] = {
		{"all that it needs", false, false, 0, 0},
		{"no way past the page cache", true, false, 0, 0},
		{"no asynchronous writes", false, true, 0, 0},
		{"neither", true, true, 0, 0},
		{"asynchronous writes that are refused", false, false, 1, 0},
		{"the same, now and then", false, false, 3, 0},
		{"asynchronous writes that would wait", false, false, 0, 1},
		{"all of it, now and then", false, false, 5, 2},
	};

	(void)state;
	for (uint64_t run = 0; run < 3 * COUNT_OF(kernels); run++) {
		uint64_t seed = run;
		size_t i = run % COUNT_OF(kernels);

		print_message("a kernel with %s, seed %llu\n", kernels[i].what,
			      (unsigned long long)seed);
		kernel.no_direct = kernels[i].no_direct;
		kernel.no_context = kernels[i].no_context;
		kernel.refused = kernels[i].refused;
		kernel.unwaited = kernels[i].unwaited;
		driver_init(&driver, SEGMENT_BYTES);
		driver_reopen(&driver);
		for (unsigned steps = 0; steps < 300; steps++)
			step(&driver, &seed);
		driver_close(&driver);
		driver_reopen(&driver);
		driver_close(&driver);
		model_remove_directory(driver.directory);
	}
	memset(&kernel, 0, sizeof kernel);
}

/* ---- kill -9 ---- */

#define KILLED 42

static void live(struct driver *log, uint64_t seed)
{
	uint64_t until = log->acknowledged + 1 + unit_random(&seed) % 500;

	while (log->acknowledged < until) {
		uint64_t random = unit_random(&seed);

		append_some(log, random);
		if (!log->saving && (random >> 32) % 8 == 0)
			driver_put(log, log->model.end + 3, 0);
		else if (!log->saving && (random >> 32) % 4 == 0)
			driver_put(log, log->model.end - 1, 20);
		if ((random >> 40) % 16 == 0)
			wal_renew(log->wal);
		uv_run(&log->loop, random % 2 == 0 ? UV_RUN_NOWAIT : UV_RUN_ONCE);
	}
	_exit(KILLED);
}

static void what_was_acknowledged_survives_a_kill(void **state)
{
	struct driver *shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE,
				     MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	(void)state;
	assert_true(shared != MAP_FAILED);
	driver_init(shared, SEGMENT_BYTES);
	for (uint64_t seed = 1; seed <= 30; seed++) {
		int status;

		fflush(NULL);
		pid_t process = fork();

		assert_true(process >= 0);
		if (process == 0) {
			driver_settle(shared);
			live(shared, seed);
		}
		assert_int_equal(waitpid(process, &status, 0), process);
		assert_true(WIFEXITED(status));
		assert_int_equal(WEXITSTATUS(status), KILLED);
	}
	driver_settle(shared);
	driver_close(shared);
	model_remove_directory(shared->directory);
	munmap(shared, sizeof *shared);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_log_begins_with_the_first_members),
		cmocka_unit_test(each_start_finds_what_was_there_and_goes_on),
		cmocka_unit_test(the_log_takes_no_more_room_than_it_needs),
		cmocka_unit_test(a_snapshot_drops_as_much_as_was_said),
		cmocka_unit_test(what_was_there_before_a_renewal_leaves_the_disk),
		cmocka_unit_test(
			a_renewal_syncs_the_names_of_spare_files_before_it_overwrites_them),
		cmocka_unit_test(a_renewal_sees_to_the_next_segment),
		cmocka_unit_test(a_renewal_of_a_log_without_segments_waits_for_the_next_one),
		cmocka_unit_test(a_start_takes_no_segment_for_good),
		cmocka_unit_test(the_loop_does_not_wait_for_the_end),
		cmocka_unit_test(a_start_leaves_nothing_in_memory_that_is_written_past),
		cmocka_unit_test(
			a_renewal_ends_although_the_next_segment_could_not_be_made_at_first),
		cmocka_unit_test(what_is_read_back_is_what_was_written),
		cmocka_unit_test(what_was_acknowledged_survives_a_kill),
	};

	libraft_prepare(); /* its heap: what is encoded has no byte that nobody set */
	return cmocka_run_group_tests(tests, NULL, NULL);
}
