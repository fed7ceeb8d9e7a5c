/* Replaces the C library's clock_gettime() in the driver. */
#include "tests/clients/c/clock_skip.h"

#include <stdatomic.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static atomic_uint_fast64_t skipped_seconds;

void clock_skip_ms(uint64_t duration_ms)
{
	atomic_fetch_add(&skipped_seconds, duration_ms / 1000);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *now)
{
	int rc = (int)syscall(SYS_clock_gettime, clock, now);

	if (rc == 0 && clock == CLOCK_MONOTONIC)
		now->tv_sec += (time_t)atomic_load(&skipped_seconds);
	return rc;
}
