#include "node/request/needs_level.h"

#include "node/core/core.h"
#include "node/request/methods.h"
#include <stdio.h>

/* The level counts once it is applied here: one that is only proposed may be taken back. */
#define WHEN                                                                                       \
	"level %u, but the cluster is at level %u: the level is raised once all nodes run a "      \
	"version that supports it and no node holds it back with max-feature-level"

/*
 * Asks the client to retry if this node's level may be out of date: after a restart or during catch-up, the command that raised
 * the level may not be applied yet. A follower can also apply it before the leader that proposed it. Returns true if it has responded.
 */
static bool defer_while_behind(struct request *request, uint32_t level)
{
	const struct replica_status *status = node_replica_status(request->node);
	bool is_replaying = !status->has_applied_term && status->applied_index < status->last_index;
	const char *reason = status->joining ? NODE_FORMING_REASON : NULL;

	if (status->removed || status->leader_id == 0)
		request_answer_retry(request, STATUS_NO_LEADER,
				     status->removed ? NODE_REMOVED_REASON : reason,
				     "the request was not executed: this node cannot determine the "
				     "cluster's feature level until a leader is elected");
	else if (status->state != REPLICA_RUNNING || status->joining || is_replaying ||
		 status->level >= level)
		request_answer_retry(request, STATUS_OVERLOADED, "catching_up",
				     "the request was not executed: this node cannot determine the "
				     "cluster's feature level until it has caught up");
	else
		return false;
	return true;
}

bool request_method_needs_level(struct request *request, uint32_t level)
{
	uint32_t now = store_level(request->node->store);
	char message[256];

	if (now >= level)
		return true;
	if (defer_while_behind(request, level))
		return false;
	snprintf(message, sizeof message, "'%s' requires " WHEN, request->method->name, level, now);
	request_answer_error_about(request, STATUS_UNKNOWN_METHOD, message, "method",
				   span_of_string(request->method->name));
	return false;
}

bool request_refuse_level(struct request *request, const char *name, uint32_t level)
{
	if (defer_while_behind(request, level))
		return false;
	request_answer_invalid(request, name, "%s requires " WHEN, name, level,
			       store_level(request->node->store));
	return false;
}

bool request_arg_needs_level(struct request *request, const char *name, uint32_t level)
{
	uint32_t now = store_level(request->node->store);

	return now >= level || !arguments_given(&request->arguments, name) ||
	       request_refuse_level(request, name, level);
}
