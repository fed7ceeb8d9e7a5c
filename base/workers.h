/*
 * A few threads for work that would hold up the loop, mostly reads of the store. They are not those
 * of libuv, so that slow reads do not delay snapshots or lookups of names.
 *
 * Work starts in the order of submission, except that lanes take turns: each lane has one piece of work in the shared queue, and
 * keeps the rest in its own. A lane gets at most half of the threads, so that its slow work leaves some for the others.
 */
#ifndef BASE_WORKERS_H
#define BASE_WORKERS_H

#include <stdint.h>
#include <sys/queue.h>

struct workers;

struct work {
	/* Runs on a worker thread, which owns the work from then on. */
	void (*run)(struct work *work);
	STAILQ_ENTRY(work) entry; /* private */
	struct work_lane *lane;   /* private */
};

/* Its fields are private. It serves one set of workers, and must live until all its work has started. */
struct work_lane {
	STAILQ_HEAD(, work) queue;
	bool is_in_shared_queue;
};

void work_lane_init(struct work_lane *lane);

struct workers *workers_new(uint32_t threads, const char *thread_name);
/* Returns NULL instead of ending the process if the threads cannot be started. */
struct workers *workers_try_new(uint32_t threads, const char *thread_name);
/* Submits work for a client, in that client's lane. Any thread. */
void workers_submit(struct workers *workers, struct work_lane *lane, struct work *work);
/* Submits work that no single client has caused. It waits for one piece of each lane. Any thread. */
void workers_submit_shared(struct workers *workers, struct work *work);
uint32_t workers_queued(struct workers *workers);
void workers_free(struct workers *workers); /* runs what is queued, then joins */

#endif
