/*
 * An LD_PRELOAD library that lets a test move the clocks of running nodes forward.
 *
 * SHIFTED_CLOCK names a file of SLOT_COUNT 64-bit offsets in seconds, which the test changes at any time. Slot 0 is added
 * to the wall clock of every process. Slot N is added to the monotonic clock of node N, which is the process that has
 * ".../node-N/annald.conf" on its command line. Moving a monotonic clock makes that node's periodic work due.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define SLOT_COUNT 16
/* A condition variable does not reveal its clock. Deadlines from 2001 on are taken for wall-clock times. */
#define WALL_CLOCK_MIN_S 1000000000

static int (*real_gettime)(clockid_t, struct timespec *);
static int (*real_timedwait)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
static const _Atomic int64_t *offsets_s;
static long node_slot; /* 0: this process is not a node */

static void fail(const char *problem)
{
	(void)fprintf(stderr, "shifted_clock: %s\n", problem);
	_exit(2);
}

static void load(void)
{
	const char *path = getenv("SHIFTED_CLOCK");
	void *gettime = dlsym(RTLD_NEXT, "clock_gettime");
	void *timedwait = dlsym(RTLD_NEXT, "pthread_cond_timedwait");
	int file = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);

	if (gettime == NULL || timedwait == NULL)
		fail("the C library's time functions were not found");
	if (file < 0)
		fail("SHIFTED_CLOCK must name a readable file");
	void *map = mmap(NULL, SLOT_COUNT * sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);

	if (map == MAP_FAILED)
		fail("the file that SHIFTED_CLOCK names cannot be mapped");
	close(file);
	memcpy((void *)&real_gettime, (const void *)&gettime, sizeof real_gettime);
	memcpy((void *)&real_timedwait, (const void *)&timedwait, sizeof real_timedwait);
	offsets_s = map;
}

/* glibc passes the command line to constructors. */
static void __attribute__((constructor)) find_slot(int count, char **arguments)
{
	if (offsets_s == NULL)
		load();
	for (int i = 1; i < count; i++) {
		const char *name = strstr(arguments[i], "/node-");
		char *end = NULL;
		long slot = name == NULL ? 0 : strtol(name + strlen("/node-"), &end, 10);

		if (slot > 0 && slot < SLOT_COUNT && strcmp(end, "/annald.conf") == 0)
			node_slot = slot;
	}
}

static int64_t offset_s(clockid_t clock)
{
	if (offsets_s == NULL) /* called by the constructor of another library */
		load();
	if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)
		return offsets_s[0];
	if (node_slot != 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE))
		return offsets_s[node_slot];
	return 0;
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	int64_t offset = offset_s(clock_id);
	int status = real_gettime(clock_id, tp);

	if (status == 0)
		tp->tv_sec += offset;
	return status;
}

/* The kernel compares the deadline with its own clock, so the offset has to be taken off again. */
int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
			   const struct timespec *abstime)
{
	struct timespec real = *abstime;

	real.tv_sec -= offset_s(real.tv_sec >= WALL_CLOCK_MIN_S ? CLOCK_REALTIME : CLOCK_MONOTONIC);
	return real_timedwait(cond, mutex, &real);
}

/* Some builds of Python wait for their locks in this way. */
int sem_timedwait(sem_t *sem, const struct timespec *abstime)
{
	struct timespec real = *abstime;

	real.tv_sec -= offset_s(CLOCK_REALTIME);
	return sem_clockwait(sem, CLOCK_REALTIME, &real);
}
