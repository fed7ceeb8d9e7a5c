#include "node/cluster/join_check.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "node/cluster/auto_join.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/request/request.h"

#include <errno.h>
#include <inttypes.h>

#define REJECTION_SHOWN_MS 10000

/* A worker reads the leader's hash, because the record may not be in memory. */
struct comparison {
	struct work work;
	struct node_post post;
	struct request *request; /* one reference */
	void (*passed)(struct request *request);
	struct log_point head, change; /* the new node's */
	bool differs;
	int status;
	struct error error;
};

/* A node that replaces a member adds itself, so no operator sees the response. */
static void note_rejection(struct request *request)
{
	struct rejection *rejection = member_monitor_rejection(request->node->member_monitor);
	struct span address = {0};
	uint64_t id = 0;

	if (!request_arg_u64(request, "id", 1, UINT64_MAX, &id) || !auto_join_is_random_id(id) ||
	    !request_arg_str(request, "client_address", &address))
		return;
	rejection->id = id;
	rejection->time_ms = clock_monotonic_ms();
	text_copy_printable(address, rejection->address, sizeof rejection->address);
}

const struct rejection *join_check_rejection(struct node *node)
{
	if (node->member_monitor == NULL)
		return NULL;
	const struct rejection *rejection = member_monitor_rejection(node->member_monitor);
	const struct replica_status *status = node_replica_status(node);

	if (rejection->id == 0 || clock_monotonic_ms() - rejection->time_ms >= REJECTION_SHOWN_MS)
		return NULL;
	/* A member at that address is a later replacement that has succeeded. */
	for (uint32_t i = 0; i < status->member_count; i++)
		if (strcmp(status->members[i].client_address, rejection->address) == 0)
			return NULL;
	return rejection;
}

static void reject(struct request *request, uint64_t position, const char *problem)
{
	note_rejection(request);
	request_answer_invalid(
		request, "id",
		"cannot add the node: it has another history than this cluster. Its log ends at "
		"position %" PRIu64 ", and %s. It may come from a clone of the cluster; empty its "
		"data directory, or restore a copy of a current member",
		position, problem);
	request_release(request);
}

static void reject_too_old(struct request *request)
{
	note_rejection(request);
	request_answer_invalid(
		request, "id",
		"cannot add the node: the cluster has garbage-collected the last records of its "
		"data, so it cannot verify that both have the same history. Restore a newer copy "
		"or backup, or empty the node's data directory");
	request_release(request);
}

static void on_compared(struct node_post *post)
{
	struct comparison *done = CONTAINER_OF(post, struct comparison, post);
	const struct comparison result = *done;
	struct request *request = result.request;

	memory_free(done);
	if (request->answered) {
		request_release(request);
	} else if (request->node->stopping) {
		request_answer_error(request, STATUS_SHUTTING_DOWN, "the node is stopping");
		request_release(request);
	} else if (result.status == -ENOENT) {
		reject_too_old(request);
	} else if (result.status != 0) {
		request_answer_error(request, STATUS_INTERNAL, "%s", result.error.message);
		request_release(request);
	} else if (result.differs) {
		reject(request, result.head.position, "has other records than the leader's");
	} else {
		result.passed(request);
	}
}

static int compare_at(struct comparison *comparison, struct log_point point)
{
	uint64_t hash = point.hash;
	int rc = point.position == 0 ? 0
				     : store_digest(comparison->request->node->store,
						    &point.position, &hash, &comparison->error);

	comparison->differs = hash != point.hash;
	return rc;
}

static void compare(struct work *work)
{
	struct comparison *comparison = CONTAINER_OF(work, struct comparison, work);

	comparison->status = compare_at(comparison, comparison->head);
	if (comparison->status == -ENOENT)
		comparison->status = compare_at(comparison, comparison->change);
	node_post(comparison->request->node, &comparison->post);
}

static void compare_hashes(struct request *request, struct log_point head,
			   const msgpack_object *pong, void (*passed)(struct request *request))
{
	struct comparison *comparison = memory_alloc(sizeof *comparison);

	*comparison = (struct comparison){.work.run = compare,
					  .post.run = on_compared,
					  .request = request,
					  .passed = passed,
					  .head = head,
					  .change = head};
	(void)mp_u64(mp_get(pong, "change"), &comparison->change.position);
	(void)mp_u64(mp_get(pong, "change_hash"), &comparison->change.hash);
	workers_submit(request->node->workers, &request->activity->lanes[LANE_READS],
		       &comparison->work);
}

/* Reads on the event loop, but only once, and on a node that serves no data yet. */
static struct log_point find_last_change(struct node *node, const struct store_status *store)
{
	struct log_point *change = &node->last_change;
	struct error error;

	if (!node->has_last_change &&
	    (store_last_change(node->store, &change->position, &error) != 0 ||
	     (change->position > 0 &&
	      store_digest(node->store, &change->position, &change->hash, &error) != 0)))
		*change = (struct log_point){store->head, store->hash};
	node->has_last_change = true;
	return *change;
}

void join_check_describe(struct node *node, struct buffer *into)
{
	struct store_status store;

	store_get_status(node->store, &store);
	const struct log_point change = find_last_change(node, &store);

	mp_put_u64(into, "head", store.head);
	mp_put_u64(into, "hash", store.hash);
	mp_put_u64(into, "applied_index", store.applied_index);
	mp_put_u64(into, "change", change.position);
	mp_put_u64(into, "change_hash", change.hash);
}

static bool is_of_this_cluster(const struct node *node, const msgpack_object *pong)
{
	char id[CLUSTER_ID_TEXT_BYTES];
	struct store_identity identity;
	struct error error;

	if (store_get_identity(node->store, &identity, &error) != 0)
		return false;
	cluster_id_format(identity.cluster_id, id);
	return mp_equals(mp_get(pong, "cluster_id"), id);
}

void join_check_history(struct request *request, struct span pong,
			void (*passed)(struct request *request))
{
	const struct replica_status *status = node_replica_status(request->node);
	uint64_t head = 0, index = 0, hash = 0;
	MP_UNPACK(fields, pong);

	/* The handshake rejects a node of another cluster. */
	if (status->role != REPLICA_LEADER || !is_of_this_cluster(request->node, fields) ||
	    !mp_u64(mp_get(fields, "head"), &head)) {
		passed(request);
		return;
	}
	const bool is_described = mp_u64(mp_get(fields, "applied_index"), &index) &&
				  mp_u64(mp_get(fields, "hash"), &hash);
	const bool has_more = head > store_head(request->node->store);

	if (!is_described && has_more)
		index = status->last_index;
	/* The leader has every committed entry, but may not have applied the last ones yet. */
	if (index > status->applied_index && index <= status->last_index) {
		request_answer_retry(
			request, STATUS_OVERLOADED, "membership",
			"the new node is ahead of what the leader has applied; if this "
			"persists, the node has another history than this cluster");
		request_release(request);
	} else if (has_more || index > status->last_index) {
		reject(request, head, "is ahead of the leader's");
	} else if (is_described && head > 0) {
		compare_hashes(request, (struct log_point){head, hash}, fields, passed);
	} else {
		passed(request);
	}
}
