/* The errors for a request that does not reach a leader. */
#include "node/leader/reject.h"

#include "node/core/core.h"
#include "node/leader/forward.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"

bool reject_is_misdirected(const struct request *request)
{
	if (request->forward)
		return false;
	const struct replica *replica = request->node->replica;
	uint64_t epoch = forward_epoch_of(request), term = forward_term_of(request);

	/* A sender that meant the leader of another term may have turned to a later one since. */
	return !replica_is_leader(replica) || (term != 0 && term != replica_term(replica)) ||
	       (epoch != 0 && session_refused_epoch(request->session) == epoch);
}

void reject_rest_of_epoch(struct request *request)
{
	uint64_t epoch = forward_epoch_of(request);

	if (epoch != 0 && request->session != NULL)
		session_set_refused_epoch(request->session, epoch);
}

void reject_no_leader(struct request *request)
{
	const struct replica_status *status = node_replica_status(request->node);
	const char *why = "the cluster has no leader at the moment; the request was not executed";
	const char *reason = NULL;

	if (status->removed) {
		why = NODE_REMOVED_MESSAGE "; the request was not executed";
		reason = NODE_REMOVED_REASON;
	} else if (status->joining) {
		why = NODE_FORMING_MESSAGE "; the request was not executed";
		reason = NODE_FORMING_REASON;
	} else if (status->leader_id != 0 && status->role != REPLICA_LEADER) {
		why = "this node could not forward the request to the leader, so it was not "
		      "executed; if this persists, check whether the leader is overloaded, and "
		      "that the nodes can reach each other's client addresses";
	}
	if (!request_answer_if_unsure(request))
		request_answer_retry(request, STATUS_NO_LEADER, reason, why);
}

void reject_stopping(struct request *request)
{
	if (!request_answer_if_unsure(request))
		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "this node is stopping; the request was not executed");
}

void reject_not_leader(struct request *request)
{
	const struct replica_status *status = node_replica_status(request->node);
	struct buffer error;

	buffer_init(&error);
	error_answer_begin(&error, 2, STATUS_NOT_LEADER, "this node is not the leader");
	mp_write_string(&error, "leader_id");
	if (status->leader_id != 0)
		mp_write_u64(&error, status->leader_id);
	else
		mp_write_nil(&error);
	mp_write_string(&error, "leader");
	if (status->leader_id != 0 && status->leader_address[0] != '\0')
		mp_write_string(&error, status->leader_address);
	else
		mp_write_nil(&error);
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}
