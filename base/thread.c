#include "base/thread.h"

#include "base/assert.h"
#include "base/log.h"
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sysexits.h>
#include <unistd.h>

#define NICE 5 /* of who gives way */

void thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg)
{
	ASSERT(thread != NULL && run != NULL);
	int status = pthread_create(thread, NULL, run, arg);

	if (status == 0)
		return;
	log_last_words();
	dprintf(STDERR_FILENO,
		"annal: cannot start a thread: %s; exiting. No data is lost: restart the process\n",
		strerror(status));
	_exit(EX_SOFTWARE); /* 70, as thread.h promises */
}

bool thread_try_start(pthread_t *thread, void *(*run)(void *arg), void *arg)
{
	return pthread_create(thread, NULL, run, arg) == 0;
}

void thread_give_way(void)
{
	/* Whatever the thread does is right without this, too. */
	(void)setpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid), NICE);
}

void thread_lock_init(pthread_rwlock_t *lock)
{
	pthread_rwlockattr_t attributes;

	pthread_rwlockattr_init(&attributes);
	pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
	pthread_rwlock_init(lock, &attributes);
	pthread_rwlockattr_destroy(&attributes);
}

struct timespec thread_deadline_after(int64_t ms)
{
	struct timespec at;

	clock_gettime(CLOCK_MONOTONIC, &at);
	at.tv_sec += (time_t)(ms / 1000);
	at.tv_nsec += (long)(ms % 1000) * 1000000;
	if (at.tv_nsec >= 1000000000) {
		at.tv_sec++;
		at.tv_nsec -= 1000000000;
	}
	return at;
}
