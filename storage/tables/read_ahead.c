#include "storage/tables/read_ahead.h"

#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define GAP_PAGES    16u  /* a longer jump starts a new run */
#define WINDOW_PAGES 128u /* the most that is requested beyond what the caller reads */
/* The kernel shortens each request to the device's read-ahead size, which is at least this by default. */
#define REQUEST_BYTES (128 * KIB)
#define QUIET_MS 1000 /* after this long without a disk read, the pages in use count as cached */

struct span read_ahead_plan(struct read_ahead *ahead, struct span bytes)
{
	uintptr_t first = read_ahead_page(bytes.data);
	uintptr_t last = bytes.size > 0 ? read_ahead_page(bytes.data + bytes.size - 1) : first;

	if (first == ahead->last && last == ahead->last)
		return span_of(NULL, 0);
	if (first < ahead->last || first > ahead->last + GAP_PAGES)
		*ahead = (struct read_ahead){.first = first};
	ahead->last = last;
	uintptr_t run = last + 1 - ahead->first;
	/* One large value is no evidence of a scan, so the window counts only what came before it. */
	uintptr_t before = first - ahead->first;
	uintptr_t window = before < WINDOW_PAGES ? before : WINDOW_PAGES;

	if (run < READ_AHEAD_PAGES_MIN || last + window / 2 < ahead->requested)
		return span_of(NULL, 0);
	uintptr_t from = ahead->requested > first ? ahead->requested : first;

	ahead->requested = last + 1 + window;
	return span_of((const void *)(from * READ_AHEAD_PAGE_BYTES),
		       (ahead->requested - from) * READ_AHEAD_PAGE_BYTES);
}

bool read_ahead_is_useful(int64_t now_ms)
{
	static atomic_int_fast64_t counted_ms, reads, last_read_ms;
	struct rusage usage;

	/* Counting takes a system call, so it is done once per millisecond. */
	if (atomic_exchange(&counted_ms, now_ms) != now_ms && getrusage(RUSAGE_SELF, &usage) == 0) {
		int64_t count = usage.ru_majflt + usage.ru_inblock;

		if (atomic_exchange(&reads, count) != count)
			atomic_store(&last_read_ms, now_ms);
	}
	return now_ms - atomic_load(&last_read_ms) < QUIET_MS;
}

void read_ahead_request(struct span wanted)
{
	uintptr_t at = (uintptr_t)wanted.data, end = at + wanted.size;

	for (at -= at % (uintptr_t)sysconf(_SC_PAGESIZE); at < end; at += REQUEST_BYTES)
		(void)madvise((void *)at, end - at < REQUEST_BYTES ? end - at : REQUEST_BYTES,
			      MADV_WILLNEED);
}
