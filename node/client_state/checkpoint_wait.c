#include "node/client_state/checkpoint_wait.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/client_state/checkpoint.h"
#include "node/core/core.h"
#include "node/read/read_job.h"
#include <uv.h>

#define LOOK_MS 5 /* between two looks, while records are being applied */

struct checkpoint_waits {
	struct node *node;
	LIST_HEAD(, checkpoint_wait) list;
	uv_timer_t timer; /* runs when there is something new to look at */
};

struct checkpoint_wait {
	struct checkpoint_waits *waits;
	LIST_ENTRY(checkpoint_wait) entry;
	struct request
		*request; /* one reference; NULL: nobody waits any more, but a worker still looks */
	struct span consumer;
	uint64_t position; /* to come to */
	bool looking;
	struct work work;
	struct node_post post;
	/* By the worker. */
	struct request *held; /* whose arguments it reads */
	int status;
	struct checkpoint_found found;
	struct error error;
};

/* Its reference is the caller's now. The memory stays for a worker that looks. */
static struct request *take(struct checkpoint_wait *wait)
{
	struct request *request = wait->request;

	LIST_REMOVE(wait, entry);
	if (LIST_EMPTY(&wait->waits->list))
		wait->waits->node->awaited_by.checkpoints = false;
	request->ended = NULL;
	request->handler = NULL;
	wait->request = NULL;
	if (!wait->looking)
		memory_free(wait);
	return request;
}

static void on_ended(struct request *request)
{
	request_release(take(request->handler));
}

static void answer(struct checkpoint_wait *wait)
{
	struct buffer result;

	buffer_init(&result);
	mp_write_map(&result, 3);
	mp_put_u64(&result, "position", wait->found.position);
	mp_put_u64(&result, "epoch", wait->found.epoch);
	mp_put_u64(&result, "head", wait->found.head);
	struct request *request = take(wait);

	request_answer_result(request, buffer_span(&result));
	request_release(request);
	buffer_close(&result);
}

static void on_looked(struct node_post *post)
{
	struct checkpoint_wait *wait = CONTAINER_OF(post, struct checkpoint_wait, post);

	request_release(wait->held);
	wait->looking = false;
	if (wait->request == NULL) {
		memory_free(wait);
	} else if (wait->status != 0) {
		log_error("checkpoint", "cannot read a consumer's checkpoint from the store",
			  "reason=\"%s\"", wait->error.message);
		request_answer_error(wait->request, STATUS_INTERNAL, "%s", wait->error.message);
		request_release(take(wait));
	} else if (wait->found.stored && wait->found.position >= wait->position) {
		answer(wait);
	}
}

static void run_look(struct work *work)
{
	struct checkpoint_wait *wait = CONTAINER_OF(work, struct checkpoint_wait, work);
	struct node *node = wait->waits->node;

	wait->status = checkpoint_find(node->store, wait->consumer, &wait->found, &wait->error);
	wait->post.run = on_looked;
	node_post(node, &wait->post);
}

static void look(struct checkpoint_wait *wait)
{
	ASSERT(!wait->looking);
	wait->looking = true;
	wait->held = request_hold(wait->request);
	wait->work.run = run_look;
	workers_submit(wait->waits->node->workers, &wait->work);
}

static void on_timer(uv_timer_t *timer)
{
	struct checkpoint_waits *waits = CONTAINER_OF(timer, struct checkpoint_waits, timer);

	for (struct checkpoint_wait *wait = LIST_FIRST(&waits->list); wait != NULL;
	     wait = LIST_NEXT(wait, entry))
		if (wait->looking) /* perhaps at what was there before */
			checkpoint_waits_applied(waits);
		else
			look(wait);
}

void checkpoint_waits_applied(struct checkpoint_waits *waits)
{
	if (!LIST_EMPTY(&waits->list) && !uv_is_active((uv_handle_t *)&waits->timer))
		uv_timer_start(&waits->timer, on_timer, LOOK_MS, 0);
}

struct checkpoint_waits *checkpoint_waits_new(struct node *node)
{
	struct checkpoint_waits *waits = memory_zeroed(1, sizeof *waits);

	uv_timer_init(node->loop, &waits->timer);
	waits->node = node;
	return waits;
}

void checkpoint_waits_free(struct checkpoint_waits *waits)
{
	while (!LIST_EMPTY(&waits->list)) {
		struct request *request = take(LIST_FIRST(&waits->list));

		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "this node is stopping; retry on another node");
		request_release(request);
	}
	node_free_with_timer(waits, &waits->timer);
}

void method_checkpoint_wait(struct request *request)
{
	struct checkpoint_waits *waits = request->node->checkpoint_waits;
	struct span consumer;
	uint64_t position = 0;

	if (read_points_refuse_outside(request) || !checkpoint_get_consumer(request, &consumer) ||
	    !request_arg_u64(request, "position", 0, UINT64_MAX, &position) ||
	    !request_arg_required(request, "position",
				  "the position that the consumer must reach")) {
		request_release(request);
		return;
	}
	struct checkpoint_wait *wait = memory_zeroed(1, sizeof *wait);

	wait->waits = waits;
	wait->request = request;
	wait->consumer = consumer;
	wait->position = position;
	LIST_INSERT_HEAD(&waits->list, wait, entry);
	waits->node->awaited_by.checkpoints = true;
	request->handler = wait;
	request->ended = on_ended;
	look(wait);
}
