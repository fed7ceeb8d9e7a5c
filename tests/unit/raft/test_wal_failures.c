/*
 * Whatever call fails, the first time, then the second, …: who waits for it is told why, everything from there on fails, and
 * what was acknowledged before is there at the next start.
 */
#include "tests/unit/failing_calls.h"
#include "tests/unit/raft/wal_driver.h"

#include "base/file.h"
#include "raft/engine/libraft.h"

#include <sys/uio.h>

#define SEGMENT_BYTES (32 * 1024)
#define CALLS_MAX     400 /* of one name in one life */

static struct driver driver;

/* Over several segments, with a snapshot of its own and one that replaces the log. */
static void work(unsigned rounds)
{
	for (unsigned i = 0; i < rounds; i++) {
		driver_append(&driver, 2, 5000);
		driver_append(&driver, 1, 100);
		driver_wait(&driver);
	}
	driver_put(&driver, driver.model.end - 2, 3);
	driver_append(&driver, 1, 5000);
	driver_wait(&driver);
	driver_put(&driver, driver.model.end + 2, 0);
	driver_append(&driver, 1, 100);
	driver_append(&driver, 3, SEGMENT_BYTES);
	driver_wait(&driver);
}

/* Even when the call that failed would succeed by now. */
static void check_that_all_fails_from_now_on(void)
{
	driver_append(&driver, 1, 100);
	driver_wait(&driver);
	for (unsigned trailing = 0; trailing < 2; trailing++) {
		driver.put_failed = false;
		driver_put(&driver, driver.model.end, trailing);
		driver_wait(&driver);
		assert_true(driver.put_failed);
	}
}

/* What the life before has left is looked at, and replaced by a little: so each life makes the same calls. */
static void begin(void)
{
	driver_settle(&driver);
	driver_put(&driver, driver.model.end + 2, 0);
	driver_append(&driver, 3, 100);
	driver_close(&driver);
}

/* Whether somebody was told. */
static bool live(int cause, unsigned rounds)
{
	struct wal_loaded loaded;
	struct error error = {.message = ""};

	if (driver_open(&driver, &loaded, &error) != 0) {
		assert_non_null(strstr(error.message, strerror(cause)));
		assert_non_null(strstr(error.message, driver.directory));
		return true;
	}
	wal_loaded_free(&loaded);
	work(rounds);
	bool failed = driver.append_failed || driver.put_failed;

	if (failed && strstr(driver.failure.message, strerror(cause)) == NULL)
		fail_msg("\"%s\" lacks \"%s\"", driver.failure.message, strerror(cause));
	if (failed)
		assert_int_equal(driver.status, cause == ENOSPC ? RAFT_NOSPACE : RAFT_IOERR);
	if (driver.append_failed)
		check_that_all_fails_from_now_on();
	driver_close(&driver);
	return failed;
}

/* Returns whether the file system rejects writes that must not wait. Debian 13's /tmp is a tmpfs, which does. */
static bool lacks_nowait(void)
{
	static _Alignas(4096) char block[4096];
	char path[] = "/tmp/annal-nowait-XXXXXX";
	int file = mkstemp(path);

	assert_true(file >= 0);
	assert_int_equal(unlink(path), 0);
	bool lacks = fcntl(file, F_SETFL, O_DIRECT) != 0 ||
		     (pwritev2(file, &(struct iovec){block, sizeof block}, 1, 0, RWF_NOWAIT) < 0 &&
		      errno == EOPNOTSUPP);

	close(file);
	return lacks;
}

/* Returns whether the log never makes this call, because the system has no asynchronous I/O. QEMU has none. */
static bool needs_missing_aio(const char *name)
{
	if (strcmp(name, "io_getevents") == 0 && lacks_nowait())
		return true;
	return (strcmp(name, "io_submit") == 0 || strcmp(name, "io_getevents") == 0) &&
	       syscall(SYS_io_setup, 0L, NULL) != 0 && errno == ENOSYS;
}

/* NEVER: there is another way, or it is tried again. PERHAPS: a write may wait for it already. */
enum telling { NEVER, PERHAPS, ONCE_AT_LEAST };

static void a_call_that_fails_costs_nothing_that_was_acknowledged(void **state)
{
	static const struct {
		const char *name;
		int cause;
		enum telling telling;
	} cases[] = {
		{"open", EIO, ONCE_AT_LEAST},      {"pwrite", EIO, ONCE_AT_LEAST},
		{"pwrite", ENOSPC, ONCE_AT_LEAST}, {"posix_fallocate", ENOSPC, PERHAPS},
		{"fsync", EIO, ONCE_AT_LEAST},     {"rename", EIO, ONCE_AT_LEAST},
		{"unlink", EIO, ONCE_AT_LEAST},    {"opendir", EMFILE, ONCE_AT_LEAST},
		{"readdir", EIO, ONCE_AT_LEAST},   {"fstat", EIO, ONCE_AT_LEAST},
		{"pread", EIO, ONCE_AT_LEAST},     {"stat", EIO, NEVER},
		{"io_setup", EAGAIN, NEVER},       {"io_submit", EAGAIN, NEVER},
		{"io_getevents", EAGAIN, NEVER},   {"io_getevents", EINTR, NEVER},
		{"pwrite", EINVAL, NEVER}, /* of a disk with larger blocks */
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		if (needs_missing_aio(cases[i].name)) {
			print_message("SKIP: %s, which this system lacks\n", cases[i].name);
			continue;
		}
		/* Segments are unlinked only when more are dropped than can be kept as spares. */
		unsigned rounds = strcmp(cases[i].name, "unlink") == 0 ? 56 : 14;
		unsigned told = 0;
		uint64_t in = 1;

		driver_init(&driver, SEGMENT_BYTES);
		do {
			assert_true(in < CALLS_MAX);
			begin();
			failing_calls_set(cases[i].name, cases[i].cause, in++);
			told += live(cases[i].cause, rounds);
			failing_calls_stop();
		} while (failing_calls.struck != NULL);
		print_message("%s failed %llu times, told %u times\n", cases[i].name,
			      (unsigned long long)in - 2, told);
		assert_true(in > 2);
		assert_true(cases[i].telling != NEVER || told == 0);
		assert_true(cases[i].telling != ONCE_AT_LEAST || told > 0);
		begin();
		model_remove_directory(driver.directory);
	}
}

/* Its name may not be on disk: then all would be gone. */
static void what_a_snapshot_makes_void_stays_until_its_name_is_on_disk(void **state)
{
	struct raft_snapshot *snapshot = model_snapshot(100, 1);
	struct wal_loaded loaded;
	struct error error;
	struct buffer bytes;
	char path[WAL_PATH_BYTES];

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	driver_reopen(&driver);
	driver_append(&driver, 1, 100);
	driver_close(&driver);
	buffer_init(&bytes);
	wal_snapshot_encode(snapshot, 50, &bytes);
	wal_snapshot_path(driver.directory, path);
	assert_int_equal(file_replace(path, buffer_span(&bytes), &error), 0);
	failing_calls_set("fsync", EIO, 1);
	assert_int_equal(driver_open(&driver, &loaded, &error), -EIO);
	failing_calls_stop();
	wal_segment_path(driver.directory, 1, path);
	assert_int_equal(access(path, F_OK), 0);
	buffer_close(&bytes);
	wal_snapshot_free(snapshot);
	model_remove_directory(driver.directory);
}

/* What is read at a start may be in the kernel's memory alone, where a sync that failed has left it. */
static void the_last_write_is_written_again_at_a_start(void **state)
{
	struct wal_loaded loaded;
	struct error error;

	(void)state;
	driver_init(&driver, SEGMENT_BYTES);
	driver_reopen(&driver);
	driver_append(&driver, 1, 100);
	driver_close(&driver);
	failing_calls_set("pwrite", EIO, 1);
	assert_int_equal(driver_open(&driver, &loaded, &error), -EIO);
	failing_calls_stop();
	assert_non_null(strstr(error.message, "wal-0000000000000001"));
	driver_reopen(&driver);
	driver_close(&driver);
	model_remove_directory(driver.directory);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_call_that_fails_costs_nothing_that_was_acknowledged),
		cmocka_unit_test(what_a_snapshot_makes_void_stays_until_its_name_is_on_disk),
		cmocka_unit_test(the_last_write_is_written_again_at_a_start),
	};

	libraft_prepare(); /* its heap: what is encoded has no byte that nobody set */
	return cmocka_run_group_tests(tests, NULL, NULL);
}
