#include "node/core/offload.h"

#include "base/assert.h"
#include "node/core/core.h"

static void on_finished(uv_work_t *work, int status);

static void run(uv_work_t *work)
{
	struct offload *job = work->data;

	job->run(job);
}

static void submit(struct offload *job)
{
	job->work.data = job;
	int status = uv_queue_work(job->node->loop, &job->work, run, on_finished);

	ASSERT(status == 0); /* it fails only without a callback */
}

static void on_finished(uv_work_t *work, int status)
{
	struct offload *job = work->data;

	ASSERT(status == 0 && job->node->offloaded == job);
	job->node->offloaded = job->next;
	job->node = NULL;
	if (job->next != NULL)
		submit(job->next);
	job->done(job);
}

/* Returns the pointer to a job in the queue, or to the queue's end if `job` is NULL. */
static struct offload **link_to(struct node *node, const struct offload *job)
{
	struct offload **link = &node->offloaded;

	while (*link != job)
		link = &(*link)->next;
	return link;
}

void offload_start(struct node *node, struct offload *job)
{
	ASSERT(job->node == NULL);
	job->node = node;
	job->next = NULL;
	*link_to(node, NULL) = job;
	if (node->offloaded == job)
		submit(job);
}

void offload_free(struct offload *job)
{
	if (job->node != NULL && job->node->offloaded == job) {
		job->done = job->destroy;
		return;
	}
	if (job->node != NULL)
		*link_to(job->node, job) = job->next;
	job->destroy(job);
}
