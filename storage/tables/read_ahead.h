/*
 * Read-ahead for scans of the database.
 *
 * The kernel's own read-ahead is off for LMDB's map, because it reads hundreds of KiB around every page that is
 * missing. In a database that is larger than memory, lookups would then saturate the disk and evict the pages that
 * appends need. Instead, each cursor tracks what it reads. Once it has moved forward through a few nearby pages, it
 * asks the kernel for the pages that follow, in a window that grows with the scan.
 */
#ifndef STORAGE_READ_AHEAD_H
#define STORAGE_READ_AHEAD_H

#include "base/limits.h"
#include "base/span.h"

#define READ_AHEAD_PAGE_BYTES (4 * KIB)
#define READ_AHEAD_PAGES_MIN  4u /* fewer pages are read one at a time */

/* All zeros initially. The fields are addresses divided by READ_AHEAD_PAGE_BYTES. */
struct read_ahead {
	uintptr_t first, last; /* of the current run of nearby pages */
	uintptr_t requested;   /* the end of what the kernel was asked to read */
};

static inline uintptr_t read_ahead_page(const void *address)
{
	return (uintptr_t)address / READ_AHEAD_PAGE_BYTES;
}

/* Notes that the caller is about to read `bytes`. Returns the memory to request, which is usually empty. */
struct span read_ahead_plan(struct read_ahead *ahead, struct span bytes);
/*
 * Returns whether the process has recently read from a disk. Otherwise the pages are probably cached, and requesting them
 * would only cost time. A scan's first pages are read without read-ahead, so a scan of uncached pages turns it on.
 */
bool read_ahead_is_useful(int64_t now_ms);
/* Asks the kernel to read mapped memory from the disk. Does not wait for the data. */
void read_ahead_request(struct span wanted);

#endif
