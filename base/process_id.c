/* The id is kept in a page that the kernel fills with zeros in a forked process. */
#include "base/process_id.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

static _Atomic pid_t *kept; /* NULL: the kernel has no such page */

static void map_page(void)
{
	size_t bytes = (size_t)sysconf(_SC_PAGESIZE);
	void *page = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	if (page == MAP_FAILED)
		return;
	/* An emulator that accepts invalid advice, as QEMU 7.2 does, ignores this advice too. */
	if (madvise(page, bytes, -1) != 0 && madvise(page, bytes, MADV_WIPEONFORK) == 0)
		kept = page;
	else
		munmap(page, bytes);
}

pid_t process_id(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, map_page);
	if (kept == NULL)
		return getpid();
	pid_t id = atomic_load_explicit(kept, memory_order_relaxed);

	if (id == 0) {
		id = getpid();
		atomic_store_explicit(kept, id, memory_order_relaxed);
	}
	return id;
}
