#include "node/accounts/admission.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/access/audit.h"
#include "node/accounts/confirmation.h"
#include "node/core/core.h"
#include "node/leader/route.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "node/subscribe/subscribe.h"

#include <uv.h>

/* The lease outlasts an election, so that local reads continue meanwhile. */
#define LEASE_MS_MIN    3000
#define LEASE_ELECTIONS 4
#define REVIEW_MS       10   /* between two reviews of the parked requests */
#define NO_LEADER_MS    1000 /* how long authentication and status requests wait for an election */

enum obstacle {
	OBSTACLE_NONE,
	OBSTACLE_UNCONFIRMED,
	OBSTACLE_NEW_LEADER,
	OBSTACLE_AUDIT,
	OBSTACLE_UNSAVED
};

struct parked {
	struct request *request;
	struct session *session;
	uint64_t round; /* the first round that started after the request arrived */
	enum obstacle obstacle;
	bool holds_session; /* later messages must not be authorized under the previous identity */
	TAILQ_ENTRY(parked) entry;
};

/* A round learns the position of the newest acknowledged account record, and waits until this node has applied it. */
struct admission {
	struct node *node;
	void (*admitted)(struct request *request);
	TAILQ_HEAD(, parked) queue;
	struct confirmation round;
	bool in_round;
	uint64_t started, confirmed; /* round numbers */
	uint64_t first_leasing;      /* earlier rounds grant no lease */
	int64_t started_ms;
	int64_t lease_ms, lease_until_ms;
	int64_t renew_by_ms; /* the deadline of a renewal for subscriptions; 0: none is needed */
	uint64_t pass;
	uv_timer_t review; /* active while a request is parked or renew_by_ms is set */
};

static void on_review(uv_timer_t *timer);

static void start_reviews(struct admission *admission)
{
	if (!uv_is_active((uv_handle_t *)&admission->review))
		uv_timer_start(&admission->review, on_review, REVIEW_MS, REVIEW_MS);
}

void admission_wake(struct admission *admission)
{
	if (!TAILQ_EMPTY(&admission->queue))
		uv_timer_start(&admission->review, on_review, 0, REVIEW_MS);
}

static int64_t arrival_ms(const struct request *request)
{
	return request->begun_ns / 1000000;
}

/* ---- confirmation ---- */

static void on_round_done(struct confirmation *round, bool reached)
{
	struct admission *admission = CONTAINER_OF(round, struct admission, round);

	admission->in_round = false;
	if (!reached)
		return;
	admission->confirmed = admission->started;
	if (admission->confirmed >= admission->first_leasing)
		admission->lease_until_ms = admission->started_ms + admission->lease_ms;
	admission_wake(admission);
}

static void start_round(struct admission *admission)
{
	if (admission->in_round)
		return;
	admission->in_round = true;
	admission->started++;
	admission->started_ms = clock_monotonic_ms();
	confirmation_start(&admission->round, admission->node);
}

static bool is_confirmed(struct admission *admission, const struct request *request, uint64_t round)
{
	enum access_freshness freshness = access_freshness_of(request);

	if (freshness == ACCESS_ANY_STATE || admission->confirmed >= round)
		return true;
	int64_t left_ms = admission->lease_until_ms - arrival_ms(request);

	if (freshness == ACCESS_BARRIER || left_ms < admission->lease_ms * 2 / 3)
		start_round(admission); /* the only voter finishes it at once */
	return admission->confirmed >= round || (freshness == ACCESS_LEASE && left_ms > 0);
}

static enum obstacle obstacle_of(struct admission *admission, const struct request *request,
				 uint64_t round)
{
	struct node *node = admission->node;
	unsigned flags = request->method->flags;

	if (!is_confirmed(admission, request, round))
		return OBSTACLE_UNCONFIRMED;
	if ((flags & METHOD_BEGINS) != 0 && replica_is_leader(node->replica) &&
	    !replica_is_ready(node->replica))
		return OBSTACLE_NEW_LEADER;
	if (!access_is_audited(request) || session_is_peer(request->session) ||
	    session_is_stranger(request->session))
		return OBSTACLE_NONE;
	if (request->audited_who == NULL && !audit_has_room(node->access))
		return OBSTACLE_AUDIT;
	return audit_is_unsaved(request) ? OBSTACLE_UNSAVED : OBSTACLE_NONE;
}

/* ---- subscriptions ---- */

/* The next review starts the round, because this can run inside a callback of the read points. */
static bool holds_lease(struct admission *admission)
{
	int64_t now_ms = clock_monotonic_ms(), left_ms = admission->lease_until_ms - now_ms;

	if (left_ms < admission->lease_ms * 2 / 3 && admission->renew_by_ms == 0) {
		admission->renew_by_ms = now_ms + admission->lease_ms;
		start_reviews(admission);
	}
	return left_ms > 0;
}

static void renew_for_subscriptions(struct admission *admission, int64_t now_ms)
{
	if (admission->lease_until_ms - now_ms < admission->lease_ms * 2 / 3)
		start_round(admission);
	bool is_valid = admission->lease_until_ms > now_ms;

	if (is_valid || now_ms >= admission->renew_by_ms) {
		admission->renew_by_ms = 0;
		subscriptions_confirm(admission->node->notifier, is_valid);
	}
}

/* ---- giving up ---- */

static bool may_run_unconfirmed(const struct request *request)
{
	void (*handle)(struct request *) = request->method->handle;

	return handle == method_hello || handle == method_cluster_status ||
	       handle == method_stats || handle == method_account_stats || handle == method_digest;
}

static bool has_waited_enough(const struct request *request, int64_t now_ms)
{
	const struct replica_status *status = node_replica_status(request->node);
	int64_t waited_ms = now_ms - arrival_ms(request);

	if (status->removed || request->node->leaderless)
		return true;
	if (status->state == REPLICA_PULLING)
		return status->leader_id == 0 || waited_ms >= NO_LEADER_MS;
	if (!may_run_unconfirmed(request))
		return false;
	/* A quarter of its time: the C client asks for five seconds for `hello`, but tries another node after two. */
	return status->state == REPLICA_FORMING ||
	       now_ms + 3 * waited_ms >= request->deadline.at_ms ||
	       (status->leader_id == 0 && waited_ms >= NO_LEADER_MS);
}

static enum request_standing standing_of(const struct admission *admission)
{
	const struct replica_status *status = node_replica_status(admission->node);
	bool is_behind = confirmation_is_behind(&admission->round) && !admission->node->leaderless;

	return status->state != REPLICA_RUNNING || status->removed || is_behind ? REQUEST_STALE
										: REQUEST_NO_QUORUM;
}

/* ---- the queue ---- */

/* Frees the entry and returns the reference to its request. */
static struct request *unpark(struct admission *admission, struct parked *parked)
{
	struct request *request = parked->request;

	TAILQ_REMOVE(&admission->queue, parked, entry);
	session_requests(parked->session)->parked--;
	if (parked->holds_session && request->session != NULL)
		session_hold(parked->session, false);
	request->ended = NULL;
	request->handler = NULL;
	memory_free(parked);
	return request;
}

static void reject(struct admission *admission, struct request *request, enum obstacle obstacle)
{
	if (request->answered)
		return;
	if (obstacle == OBSTACLE_UNCONFIRMED) {
		request->standing = standing_of(admission);
		access_answer_unconfirmed(request);
	} else if (obstacle == OBSTACLE_AUDIT) {
		request_answer_retry(request, STATUS_OVERLOADED, "audit",
				     "the request was not executed because too many audit entries "
				     "are waiting to be stored; try again later");
	} else if (obstacle == OBSTACLE_NEW_LEADER) {
		route_answer_no_leader(request);
	}
}

/* Runs at the deadline, or when the session has gone. A request that only waited behind others or for the disk is answered TIMEOUT. */
static void on_request_ended(struct request *request)
{
	struct admission *admission = request->node->admission;
	struct parked *parked = request->handler;
	enum obstacle obstacle = parked->obstacle;

	reject(admission, unpark(admission, parked), obstacle);
	request_release(request);
}

static void give_up(struct admission *admission, struct request *request)
{
	if (!may_run_unconfirmed(request)) {
		reject(admission, request, OBSTACLE_UNCONFIRMED);
		request_release(request);
		return;
	}
	/* A session that authenticates unconfirmed must not benefit from a lease that started before it arrived. */
	if (request->method->handle == method_hello) {
		admission->lease_until_ms = 0;
		admission->first_leasing = admission->started + 1;
	}
	request->standing = standing_of(admission);
	admission->admitted(request);
}

/*
 * Authorization creates the provisional entry, so a denied request causes no sync. It is repeated when the request is admitted.
 *
 * A pass has two marks for a session. After `saving`, later requests wait but create their entries, to share the sync. After
 * `blocked` they create none, because they could use up the room that an earlier request needs.
 */
static void on_review(uv_timer_t *timer)
{
	struct admission *admission = CONTAINER_OF(timer, struct admission, review);
	int64_t now_ms = clock_monotonic_ms();
	struct parked *next;

	if (admission->renew_by_ms != 0)
		renew_for_subscriptions(admission, now_ms);
	uint64_t saving = ++admission->pass, blocked = ++admission->pass;

	for (struct parked *parked = TAILQ_FIRST(&admission->queue); parked != NULL;
	     parked = next) {
		struct session_requests *requests = session_requests(parked->session);

		next = TAILQ_NEXT(parked, entry);
		parked->obstacle = obstacle_of(admission, parked->request, parked->round);
		if (requests->blocked_in_pass == blocked)
			continue;
		if (parked->obstacle == OBSTACLE_UNSAVED && parked->request->audited_who == NULL &&
		    access_refuses(parked->request))
			request_release(unpark(admission, parked));
		else if (parked->obstacle == OBSTACLE_UNSAVED)
			requests->blocked_in_pass = saving;
		else if (requests->blocked_in_pass == saving)
			requests->blocked_in_pass =
				parked->obstacle == OBSTACLE_NONE ? saving : blocked;
		else if (parked->obstacle == OBSTACLE_NONE)
			admission->admitted(unpark(admission, parked));
		else if (parked->obstacle == OBSTACLE_UNCONFIRMED &&
			 has_waited_enough(parked->request, now_ms))
			give_up(admission, unpark(admission, parked));
		else
			requests->blocked_in_pass = blocked;
	}
	if (TAILQ_EMPTY(&admission->queue) && admission->renew_by_ms == 0)
		uv_timer_stop(timer);
}

bool admission_parks(struct admission *admission, struct request *request)
{
	struct session_requests *requests = session_requests(request->session);
	uint64_t round = admission->started + 1;
	enum obstacle obstacle = obstacle_of(admission, request, round);

	if (obstacle == OBSTACLE_NONE &&
	    (requests->parked == 0 || request->method->handle == method_ping))
		return false;
	struct parked *parked = memory_zeroed(1, sizeof *parked);

	parked->request = request;
	parked->session = request->session;
	parked->round = round;
	parked->obstacle = obstacle;
	parked->holds_session = request->method->handle == method_hello;
	TAILQ_INSERT_TAIL(&admission->queue, parked, entry);
	requests->parked++;
	if (parked->holds_session)
		session_hold(request->session, true);
	request->handler = parked;
	request->ended = on_request_ended;
	start_reviews(admission);
	if (obstacle == OBSTACLE_UNSAVED)
		admission_wake(admission);
	return true;
}

/* ---- lifecycle ---- */

struct admission *admission_new(struct node *node, void (*admitted)(struct request *request))
{
	struct admission *admission = memory_zeroed(1, sizeof *admission);
	int64_t elections_ms = LEASE_ELECTIONS * (int64_t)node->settings.election_timeout_ms;

	node->holds_lease = holds_lease;
	admission->node = node;
	admission->admitted = admitted;
	admission->round = (struct confirmation){.done = on_round_done, .awaits_accounts = true};
	TAILQ_INIT(&admission->queue);
	admission->lease_ms = elections_ms > LEASE_MS_MIN ? elections_ms : LEASE_MS_MIN;
	uv_timer_init(node->loop, &admission->review);
	return admission;
}

void admission_free(struct admission *admission)
{
	if (admission == NULL)
		return;
	ASSERT(TAILQ_EMPTY(&admission->queue));
	confirmation_cancel(&admission->round);
	node_free_with_timer(admission, &admission->review);
}
