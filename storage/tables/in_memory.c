#include "storage/tables/in_memory.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/memory.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define FILE_BYTES_MAX (1 * GIB) /* no larger file is looked at … */
#define LOOK_MS        10000     /* … and none more often */
#define LOOKED_MS      30000     /* so long a look counts */
#define AHEAD_BYTES    (256 * MIB)
#define FAULTS_MAX     16 /* since the last look; a few may come from the program's own code */

int in_memory_open(struct in_memory *memory, int file, const char *path, struct error *error)
{
	void *map = mmap(NULL, FILE_BYTES_MAX, PROT_READ, MAP_SHARED, file, 0);

	if (map == MAP_FAILED)
		return error_set_errno(error, errno, "cannot map %s/data.mdb", path);
	memory->map = map;
	return 0;
}

void in_memory_close(struct in_memory *memory)
{
	if (memory->map != NULL)
		munmap(memory->map, FILE_BYTES_MAX);
	memory->map = NULL;
}

/* A small file that is not in memory is read ahead, once: the machine may have no room for it. */
static bool has_pages(struct in_memory *memory, size_t bytes)
{
	size_t page_bytes = (size_t)sysconf(_SC_PAGESIZE), pages = (bytes - 1) / page_bytes + 1;
	unsigned char *present = memory_zeroed(pages, 1);
	size_t count = 0;

	if (mincore(memory->map, bytes, present) == 0)
		while (count < pages && (present[count] & 1) != 0)
			count++;
	if (count < pages && bytes <= AHEAD_BYTES && !atomic_exchange(&memory->read_ahead, true))
		(void)madvise(memory->map, bytes, MADV_WILLNEED);
	memory_free(present);
	return count == pages;
}

/* Returns the number of page faults for which any thread has waited for a disk. */
static int64_t major_faults(void)
{
	struct rusage usage;

	return getrusage(RUSAGE_SELF, &usage) == 0 ? usage.ru_majflt : 0;
}

bool in_memory_look_is_due(const struct in_memory *memory)
{
	return clock_monotonic_ms() - atomic_load(&memory->looked_ms) >= LOOK_MS;
}

void in_memory_look(struct in_memory *memory, size_t bytes)
{
	ASSERT(memory->map != NULL && bytes > 0);
	atomic_store(&memory->looked_ms, clock_monotonic_ms());
	atomic_store(&memory->faults, major_faults());
	atomic_store(&memory->all, bytes <= FILE_BYTES_MAX && has_pages(memory, bytes));
}

bool in_memory_is(struct in_memory *memory)
{
	if (!atomic_load_explicit(&memory->all, memory_order_relaxed))
		return false;
	int64_t now_ms = clock_monotonic_ms();

	/* Counting the faults takes a system call, so it is done once per millisecond. */
	if (now_ms != atomic_load(&memory->counted_ms)) {
		atomic_store(&memory->counted_ms, now_ms);
		if (major_faults() - atomic_load(&memory->faults) > FAULTS_MAX) {
			atomic_store(&memory->all, false);
			return false;
		}
	}
	return now_ms - atomic_load(&memory->looked_ms) < LOOKED_MS;
}
