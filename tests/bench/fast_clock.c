/*
 * A library for LD_PRELOAD with which the time of day goes faster, so that a benchmark need not wait the hour for which ids
 * are kept. Timers and rests go by the monotonic clock, which stays as it is.
 *
 *   FAST_CLOCK="FROM FACTOR"   from that second since 1970 on, so many times as fast. All processes agree on the time
 */
#include <dlfcn.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define SECOND INT64_C(1000000000)

static int (*true_clock)(clockid_t, struct timespec *);
static int64_t from_s, factor;

static void __attribute__((constructor)) begin(void)
{
	const char *setting = getenv("FAST_CLOCK");
	void *found = dlsym(RTLD_NEXT, "clock_gettime");

	if (found == NULL || setting == NULL ||
	    sscanf(setting, "%" SCNd64 " %" SCNd64, &from_s, &factor) != 2) {
		fputs("fast_clock: FAST_CLOCK must be a second since 1970 and a factor\n", stderr);
		exit(2);
	}
	memcpy(&true_clock, &found, sizeof true_clock);
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
	if (true_clock == NULL) /* the constructor of another library asks */
		begin();
	int status = true_clock(clock, time);

	if (status != 0 || clock != CLOCK_REALTIME)
		return status;
	int64_t passed_ns = ((time->tv_sec - from_s) * SECOND + time->tv_nsec) * factor;

	time->tv_sec = from_s + passed_ns / SECOND;
	time->tv_nsec = passed_ns % SECOND;
	return 0;
}
