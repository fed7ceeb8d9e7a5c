/*
 * digest: the running hash up to a position, as 16 hexadecimal digits. A position that this node has not applied
 * yet is waited for, and answered NOT_READY {head, wanted} if it does not come in time. Then a worker reads the
 * hash. The response also has the applied Raft index and the head at that index, which other members compare with their own.
 */
#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/leader/read_point.h"
#include "node/request/methods.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

struct digest {
	struct work work;
	struct node_post post;
	struct waiter waiter;    /* waits until the work is submitted */
	struct request *request; /* one reference */
	uint64_t position, hash;
	struct store_status store;
	int status;
	struct error error;
};

static void answer_digest(struct request *request, const struct digest *digest)
{
	struct buffer result;
	char hash[17];

	snprintf(hash, sizeof hash, "%016" PRIx64, digest->hash);
	buffer_init(&result);
	mp_write_map(&result, digest->store.ingesting ? 2 : 4);
	mp_put_u64(&result, "position", digest->position);
	mp_put_string(&result, "hash", hash);
	if (!digest->store.ingesting) {
		mp_put_u64(&result, "applied_index", digest->store.applied_index);
		mp_put_u64(&result, "applied_position", digest->store.applied_position);
	}
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
}

static void on_digest(struct node_post *post)
{
	struct digest *digest = CONTAINER_OF(post, struct digest, post);
	struct request *request = digest->request;

	if (digest->status == 0)
		answer_digest(request, digest);
	else if (digest->status == -ENOENT && digest->position <= store_head(request->node->store))
		request_answer_not_found(request, "digest", digest->error.message);
	else if (digest->status == -ENOENT)
		request_answer_not_ready(request, digest->position,
					 "cannot compute the digest: this node has not reached the "
					 "requested position yet; try again later");
	else
		request_answer_error(request, STATUS_INTERNAL, "%s", digest->error.message);
	memory_free(digest);
	request_release(request);
}

static void run_digest(struct work *work)
{
	struct digest *digest = (struct digest *)work; /* its first member */
	struct node *node = digest->request->node;

	digest->status =
		store_digest(node->store, &digest->position, &digest->hash, &digest->error);
	store_get_status(node->store, &digest->store);
	digest->post.run = on_digest;
	node_post(node, &digest->post);
}

/* From here on the work comes back by itself, whatever becomes of the request. */
static void submit_digest(struct digest *digest)
{
	digest->request->ended = NULL;
	digest->request->handler = NULL;
	workers_submit(digest->request->node->workers,
		       &digest->request->activity->lanes[LANE_READS], &digest->work);
}

static void drop_digest(struct digest *digest)
{
	struct request *request = digest->request;

	request->ended = NULL;
	request->handler = NULL;
	memory_free(digest);
	request_release(request);
}

static void on_position_reached(struct waiter *waiter, bool reached)
{
	struct digest *digest = CONTAINER_OF(waiter, struct digest, waiter);

	if (reached)
		submit_digest(digest);
	else
		drop_digest(digest);
}

/* The request's deadline has passed, or its session has gone, while the digest waits. */
static void on_digest_ended(struct request *request)
{
	struct digest *digest = request->handler;

	ASSERT(digest->request == request);
	read_points_give_up(request->node->read_points, &digest->waiter);
	drop_digest(digest);
}

void method_digest(struct request *request)
{
	struct consistency consistency;
	uint64_t position = 0;

	if (!request_arg_u64(request, "position", 1, UINT64_MAX, &position) ||
	    !consistency_from_request(request, &consistency)) {
		request_release(request);
		return;
	}
	struct span asked;

	/* A digest describes this node, even over HTTP and without a quorum. */
	if (!arguments_find(&request->arguments, "consistency", &asked))
		consistency.kind = CONSISTENCY_LOCAL;
	/* The hash at a given position never changes, so only that position has to be waited for. */
	if (position > 0)
		consistency = (struct consistency){CONSISTENCY_POSITION, position};
	/* An empty node's digest would pass for that of a cluster which has lost everything. A copy has its own to compare. */
	if (consistency.kind == CONSISTENCY_LOCAL && store_head(request->node->store) == 0 &&
	    node_replica_status(request->node)->state == REPLICA_FORMING &&
	    read_points_refuse_outside(request)) {
		request_release(request);
		return;
	}
	struct digest *digest = memory_zeroed(1, sizeof *digest);

	digest->request = request;
	digest->position = position;
	digest->work.run = run_digest;
	digest->waiter.request = request;
	digest->waiter.done = on_position_reached;
	request->handler = digest;
	request->ended = on_digest_ended;
	if (read_points_add(request->node->read_points, &digest->waiter, consistency))
		submit_digest(digest);
}
