/* in_memory.h and read_ahead_is_useful, with a real file and the kernel's page cache. */
#include "storage/tables/in_memory.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/limits.h"
#include "storage/tables/read_ahead.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define FILE_BYTES (1 * MIB)
#define PAGE_BYTES (4 * KIB)

static long major_faults(void)
{
	struct rusage usage;

	assert_int_equal(getrusage(RUSAGE_SELF, &usage), 0);
	return usage.ru_majflt;
}

/* Evicts the file and reads it again, page by page. Returns the number of major page faults. */
static long evict_and_read(int file)
{
	uint8_t *map = mmap(NULL, FILE_BYTES, PROT_READ, MAP_SHARED, file, 0);
	long before = major_faults();

	ASSERT(map != MAP_FAILED);
	assert_int_equal(madvise(map, FILE_BYTES, MADV_RANDOM), 0);
	assert_int_equal(posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED), 0);
	for (size_t at = 0; at < FILE_BYTES; at += PAGE_BYTES)
		assert_int_equal(map[at], 0);
	munmap(map, FILE_BYTES);
	return major_faults() - before;
}

static int file_of_zeros(void)
{
	static const uint8_t zeros[FILE_BYTES];
	char path[] = "/var/tmp/annal-in-memory-XXXXXX"; /* /tmp may have no disk behind it */
	int file = mkstemp(path);

	ASSERT(file >= 0);
	assert_int_equal(unlink(path), 0);
	assert_int_equal(write(file, zeros, FILE_BYTES), FILE_BYTES);
	return file;
}

static void a_look_is_discarded_after_major_page_faults(void **state)
{
	struct in_memory memory = {0};
	struct error error;
	int file = file_of_zeros();

	(void)state;
	assert_int_equal(in_memory_open(&memory, file, "zeros", &error), 0);
	in_memory_look(&memory, FILE_BYTES); /* dirty pages cannot have been evicted */
	assert_true(in_memory_is(&memory));

	assert_int_equal(fsync(file), 0);
	bool was_evicted = evict_and_read(file) >= (long)(FILE_BYTES / PAGE_BYTES / 4);

	for (int64_t start_ms = clock_monotonic_ms(); clock_monotonic_ms() == start_ms;)
		usleep(100);
	bool is_in_memory = in_memory_is(&memory);

	in_memory_close(&memory);
	close(file);
	if (!was_evicted)
		skip();
	assert_false(is_in_memory);
}

static void read_ahead_is_useful_only_after_a_read_from_the_disk(void **state)
{
	int file = file_of_zeros();
	int64_t now_ms = 0;

	(void)state;
	assert_int_equal(fsync(file), 0);
	/* The test program itself may still be read from the disk. */
	while (read_ahead_is_useful(now_ms += 2000))
		assert_true(now_ms < 1000000);
	bool was_evicted = evict_and_read(file) > 0;

	close(file);
	if (!was_evicted)
		skip();
	assert_true(read_ahead_is_useful(now_ms + 1));
	assert_true(read_ahead_is_useful(now_ms + 500));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_look_is_discarded_after_major_page_faults),
		cmocka_unit_test(read_ahead_is_useful_only_after_a_read_from_the_disk),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
