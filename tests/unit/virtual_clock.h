/* Replaces the monotonic clock of a test program. Time passes only in virtual_clock_advance() and usleep(). Include it once. */
#ifndef TESTS_UNIT_VIRTUAL_CLOCK_H
#define TESTS_UNIT_VIRTUAL_CLOCK_H

#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int64_t virtual_clock_us = 1000000000;

/* Returns the new time. */
static inline int64_t virtual_clock_advance(int64_t us)
{
	return __atomic_add_fetch(&virtual_clock_us, us, __ATOMIC_RELAXED);
}

int virtual_clock_get(clockid_t clock, struct timespec *time) __asm__("clock_gettime");
int virtual_clock_get(clockid_t clock, struct timespec *time)
{
	if (clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE)
		return (int)syscall(SYS_clock_gettime, clock, time);
	int64_t us = __atomic_load_n(&virtual_clock_us, __ATOMIC_RELAXED);

	*time = (struct timespec){us / 1000000, us % 1000000 * 1000};
	return 0;
}

/* It also sleeps in real time, so that other threads can run. */
int virtual_clock_sleep(useconds_t us) __asm__("usleep");
int virtual_clock_sleep(useconds_t us)
{
	virtual_clock_advance(us);
	return nanosleep(&(struct timespec){us / 1000000, (long)(us % 1000000) * 1000}, NULL);
}

#endif
