/*
 * Starting a thread never fails, like getting memory (memory.h): if the system has none left, one
 * line goes to stderr and the process ends with exit code 70.
 */
#ifndef BASE_THREAD_H
#define BASE_THREAD_H

#include <pthread.h>
#include <stdint.h>

void thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg);
/* Starts a thread that the process can do without. Returns false if there is none left. */
bool thread_try_start(pthread_t *thread, void *(*run)(void *arg), void *arg);

/*
 * From now on this thread gets about a third of what others get of a busy processor. Not less: who waits for a lock that it
 * holds must not wait long.
 */
void thread_give_way(void);

/* Returns the time on CLOCK_MONOTONIC in `ms` milliseconds, for pthread_cond_timedwait. */
struct timespec thread_deadline_after(int64_t ms);

/* There may always be a reader. So a thread that waits to write comes before new readers. */
void thread_lock_init(pthread_rwlock_t *lock);

#endif
