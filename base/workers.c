#include "base/workers.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/thread.h"
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#define NAME_BYTES 16 /* what the kernel keeps of a thread's name */

struct worker {
	struct workers *workers;
	pthread_t thread;
	/* The address of its work's lane, which may have been freed by now; 0: none. */
	uintptr_t lane;
};

struct workers {
	pthread_mutex_t lock;
	pthread_cond_t changed; /* work came, or stopping began */
	STAILQ_HEAD(, work) queue;
	uint32_t queued;
	bool stopping;
	char name[NAME_BYTES];
	uint32_t threads_count, lane_threads;
	struct worker threads[];
};

/* The caller holds the lock. */
static void workers_check(const struct workers *workers)
{
	ASSERT(STAILQ_EMPTY(&workers->queue) == (workers->queued == 0));
}

/* Moves the lane's next piece of work to the end of the shared queue. The caller holds the lock. */
static void advance_lane(struct workers *workers, struct work_lane *lane)
{
	struct work *next = STAILQ_FIRST(&lane->queue);

	lane->is_in_shared_queue = next != NULL;
	if (next == NULL)
		return;
	STAILQ_REMOVE_HEAD(&lane->queue, entry);
	STAILQ_INSERT_TAIL(&workers->queue, next, entry);
}

/* Returns whether the lane has all the threads that it may have. The caller holds the lock. */
static bool is_at_limit(const struct workers *workers, const struct work_lane *lane)
{
	uint32_t running = 0;

	for (uint32_t i = 0; lane != NULL && i < workers->threads_count; i++)
		running += workers->threads[i].lane == (uintptr_t)lane;
	return running >= workers->lane_threads && !workers->stopping;
}

static struct work *first_startable(const struct workers *workers)
{
	struct work *work = STAILQ_FIRST(&workers->queue);

	while (work != NULL && is_at_limit(workers, work->lane))
		work = STAILQ_NEXT(work, entry);
	return work;
}

/* Waits for the next piece of work. Returns NULL when stopping and nothing is left. */
static struct work *next_work(struct worker *worker)
{
	struct workers *workers = worker->workers;
	struct work *work;

	pthread_mutex_lock(&workers->lock);
	worker->lane = 0;
	while ((work = first_startable(workers)) == NULL && !workers->stopping)
		pthread_cond_wait(&workers->changed, &workers->lock);
	workers_check(workers);
	if (work != NULL) {
		STAILQ_REMOVE(&workers->queue, work, work, entry);
		worker->lane = (uintptr_t)work->lane;
		workers->queued--;
		if (work->lane != NULL)
			advance_lane(workers, work->lane);
	}
	pthread_mutex_unlock(&workers->lock);
	return work;
}

static void *run_worker(void *arg)
{
	struct worker *worker = arg;
	struct work *work;

	pthread_setname_np(pthread_self(), worker->workers->name);
	while ((work = next_work(worker)) != NULL)
		work->run(work);
	return NULL;
}

static struct workers *start(uint32_t threads, const char *thread_name, bool may_fail)
{
	ASSERT(threads > 0 && threads <= 1024);
	struct workers *workers =
		memory_zeroed(1, sizeof *workers + threads * sizeof workers->threads[0]);
	sigset_t all, before;
	uint32_t started = 0;

	pthread_mutex_init(&workers->lock, NULL);
	pthread_cond_init(&workers->changed, NULL);
	STAILQ_INIT(&workers->queue);
	workers->threads_count = threads;
	workers->lane_threads = (threads + 1) / 2;
	snprintf(workers->name, sizeof workers->name, "%s", thread_name);
	/*
	 * The new threads leave signals to the thread that handles them. SIGBUS is the exception: a failed read of a mapped file
	 * raises it on the reading thread, and if it were blocked, the kernel would kill the process without calling the handler.
	 */
	sigfillset(&all);
	sigdelset(&all, SIGBUS);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	for (; started < threads; started++) {
		struct worker *worker = &workers->threads[started];

		worker->workers = workers;
		if (!may_fail)
			thread_start(&worker->thread, run_worker, worker);
		else if (!thread_try_start(&worker->thread, run_worker, worker))
			break;
	}
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (started == threads)
		return workers;
	workers->threads_count = started; /* the threads read it only while there is work */
	workers_free(workers);
	return NULL;
}

struct workers *workers_new(uint32_t threads, const char *thread_name)
{
	return start(threads, thread_name, false);
}

struct workers *workers_try_new(uint32_t threads, const char *thread_name)
{
	return start(threads, thread_name, true);
}

void work_lane_init(struct work_lane *lane)
{
	STAILQ_INIT(&lane->queue);
	lane->is_in_shared_queue = false;
}

static void submit(struct workers *workers, struct work_lane *lane, struct work *work)
{
	ASSERT(work->run != NULL);
	pthread_mutex_lock(&workers->lock);
	workers_check(workers);
	work->lane = lane;
	if (lane == NULL) {
		STAILQ_INSERT_TAIL(&workers->queue, work, entry);
	} else {
		STAILQ_INSERT_TAIL(&lane->queue, work, entry);
		if (!lane->is_in_shared_queue)
			advance_lane(workers, lane);
	}
	workers->queued++;
	if (!is_at_limit(workers, lane))
		pthread_cond_signal(&workers->changed);
	pthread_mutex_unlock(&workers->lock);
}

void workers_submit(struct workers *workers, struct work_lane *lane, struct work *work)
{
	ASSERT(lane != NULL);
	submit(workers, lane, work);
}

void workers_submit_shared(struct workers *workers, struct work *work)
{
	submit(workers, NULL, work);
}

uint32_t workers_queued(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	uint32_t queued = workers->queued;

	pthread_mutex_unlock(&workers->lock);
	return queued;
}

void workers_free(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	workers->stopping = true;
	pthread_cond_broadcast(&workers->changed);
	pthread_mutex_unlock(&workers->lock);
	for (uint32_t i = 0; i < workers->threads_count; i++)
		pthread_join(workers->threads[i].thread, NULL);
	workers_check(workers);
	ASSERT(workers->queued == 0);
	pthread_cond_destroy(&workers->changed);
	pthread_mutex_destroy(&workers->lock);
	memory_free(workers);
}
