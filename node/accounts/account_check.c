#include "node/accounts/account_check.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/access/access.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/request/methods.h"

struct poll_call {
	struct peer_call call;
	struct account_poll *poll;
};

/* The calls of one check. They can outlive it, because a majority is enough. */
struct account_poll {
	struct node *node;
	struct account_check *check; /* NULL once the check has ended */
	uint32_t calls_in_flight;
	uint32_t votes_missing; /* on the leader */
	struct poll_call calls[LIMIT_MEMBERS];
};

void account_check_cancel(struct account_check *check)
{
	if (check->poll != NULL)
		check->poll->check = NULL;
	check->poll = NULL;
}

static void end_check(struct account_poll *poll, bool confirmed, uint64_t position)
{
	struct account_check *check = poll->check;

	if (check == NULL)
		return;
	account_check_cancel(check);
	check->done(check, confirmed, position);
}

/* Fails the check and frees the poll if no further response can arrive. */
static void end_poll_if_idle(struct account_poll *poll)
{
	if (poll->calls_in_flight > 0)
		return;
	end_check(poll, false, 0);
	memory_free(poll);
}

static void add_vote(struct account_poll *poll)
{
	struct access *access = poll->node->access;

	if (poll->check != NULL && --poll->votes_missing == 0)
		end_check(poll, true, access != NULL ? access_position(access) : 0);
}

/* ---- asking ---- */

static void on_follows(struct peer_call *call, enum peer_result result, struct span error,
		       struct span value)
{
	struct account_poll *poll = CONTAINER_OF(call, struct poll_call, call)->poll;

	(void)value;
	if (result == PEER_ANSWERED && error.size == 0)
		add_vote(poll);
	poll->calls_in_flight--;
	end_poll_if_idle(poll);
}

static void on_confirmed(struct peer_call *call, enum peer_result result, struct span error,
			 struct span value)
{
	struct account_poll *poll = CONTAINER_OF(call, struct poll_call, call)->poll;
	MP_UNPACK(fields, value);
	uint64_t position;

	if (result == PEER_ANSWERED && error.size == 0 &&
	    mp_u64(mp_get(fields, "accounts"), &position))
		end_check(poll, true, position);
	poll->calls_in_flight--;
	end_poll_if_idle(poll);
}

/* Returns the call to fill in, or NULL if the member is unreachable. */
static struct peer_call *add_call(struct account_poll *poll, uint64_t id)
{
	const struct member_monitor *monitor = poll->node->member_monitor;

	if (monitor == NULL || !member_monitor_report(monitor, id)->is_current)
		return NULL;
	struct poll_call *added = &poll->calls[poll->calls_in_flight++];

	added->poll = poll;
	return &added->call;
}

static void ask_leader(struct account_poll *poll, uint64_t id)
{
	struct peer_call *call = add_call(poll, id);

	if (call == NULL)
		return;
	call->done = on_confirmed;
	member_monitor_call(poll->node->member_monitor, id, call, "$confirm", MP_EMPTY_MAP);
}

/* The request names the voter, because a wrong client address could lead to a node that has already voted. */
static void ask_voter(struct account_poll *poll, uint64_t id)
{
	struct peer_call *call = add_call(poll, id);
	struct buffer params;

	if (call == NULL)
		return;
	buffer_init(&params);
	mp_write_map(&params, 2);
	mp_put_u64(&params, "id", id);
	mp_put_u64(&params, "term", replica_term(poll->node->replica));
	call->done = on_follows;
	member_monitor_call(poll->node->member_monitor, id, call, "$follows", buffer_span(&params));
	buffer_close(&params);
}

static void ask_voters(struct account_poll *poll, const struct replica_status *status)
{
	uint32_t voters = 0;
	bool is_voter = false;

	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];

		if (member->role != MEMBER_VOTER)
			continue;
		voters++;
		if (member->id == poll->node->settings.node_id)
			is_voter = true;
		else
			ask_voter(poll, member->id);
	}
	poll->votes_missing = voters / 2 + 1;
	if (is_voter)
		add_vote(poll);
}

void account_check_start(struct account_check *check, struct node *node)
{
	const struct replica_status *status = node_replica_status(node);
	struct account_poll *poll = memory_zeroed(1, sizeof *poll);

	ASSERT(check->poll == NULL);
	check->poll = poll;
	poll->check = check;
	poll->node = node;
	if (!replica_is_leader(node->replica))
		ask_leader(poll, status->leader_id);
	else if (replica_is_ready(node->replica))
		ask_voters(poll, status);
	end_poll_if_idle(poll);
}

/* ---- responding ---- */

/* "$follows" {id, term} → {} if this is that node and it is in that term. */
void method_follows(struct request *request)
{
	struct node *node = request->node;
	uint64_t id = 0, term = 0;

	(void)arguments_find_u64(&request->arguments, "id", &id);
	(void)arguments_find_u64(&request->arguments, "term", &term);
	if (id == node->settings.node_id && term != 0 && term == replica_term(node->replica))
		request_answer_result(request, MP_EMPTY_MAP);
	else
		request_answer_error(request, STATUS_NOT_LEADER,
				     "cannot confirm leadership: this node's ID or current term "
				     "does not match the request");
	request_release(request);
}

struct remote_check {
	struct account_check check;
	struct request *request; /* one reference */
};

static void free_remote_check(struct request *request)
{
	struct remote_check *remote = request->handler;

	account_check_cancel(&remote->check);
	memory_free(remote);
	request->handler = NULL;
	request->ended = NULL;
	request_release(request);
}

static void answer_unconfirmed(struct request *request)
{
	request_answer_error(request, STATUS_NOT_LEADER,
			     "this node cannot confirm that it is the leader");
}

static void on_checked(struct account_check *check, bool confirmed, uint64_t position)
{
	struct request *request = CONTAINER_OF(check, struct remote_check, check)->request;
	struct buffer result;

	if (confirmed) {
		buffer_init(&result);
		mp_write_map(&result, 1);
		mp_put_u64(&result, "accounts", position);
		request_answer_result(request, buffer_span(&result));
		buffer_close(&result);
	} else {
		answer_unconfirmed(request);
	}
	free_remote_check(request);
}

/* "$confirm" {} → {accounts: the position of the newest user or token record}. */
void method_confirm(struct request *request)
{
	if (request->node->access == NULL || !replica_is_leader(request->node->replica)) {
		answer_unconfirmed(request);
		request_release(request);
		return;
	}
	struct remote_check *remote = memory_zeroed(1, sizeof *remote);

	remote->check.done = on_checked;
	remote->request = request;
	request->handler = remote;
	request->ended = free_remote_check;
	account_check_start(&remote->check, request->node);
}
