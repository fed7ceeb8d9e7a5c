/* The size of LMDB's pages, for tests that change its file. */
#ifndef TESTS_UNIT_STORAGE_LMDB_PAGE_H
#define TESTS_UNIT_STORAGE_LMDB_PAGE_H

#include <stddef.h>
#include <unistd.h>

/* Returns the page size of a new database: the kernel's, up to 32 KiB. */
static inline size_t lmdb_page_bytes(void)
{
	long bytes = sysconf(_SC_PAGESIZE);

	return bytes < 32768 ? (size_t)bytes : 32768;
}

#endif
