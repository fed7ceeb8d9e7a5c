/* The queue of requests for the leader, what was sent to it, and what may have been proposed when it is lost. */
#include "node/leader/route.h"

#include "base/assert.h"
#include "base/list.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/leader/forward.h"
#include "node/leader/intake.h"
#include "node/leader/peer_client.h"
#include "node/leader/reject.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include <uv.h>

#define RETRY_AFTER_MS   100u /* clients are told to wait so long */
#define BACKOFF_MS_FIRST 5u
#define BACKOFF_MS_MAX   200u
#define RETIRED_MS       10000u     /* so long a former leader may take to answer */
#define DOUBT_TIMEOUTS   3u         /* election timeouts that requests wait for a later leader */
#define LIGHT_BYTES      (64 * KIB) /* of a connection's requests in flight */

struct route {
	struct router *router;
	struct request *request; /* one reference */
	void (*here)(struct request *request);
	uint64_t number;            /* in the order in which they came */
	struct forwarding *current; /* whose answer counts; NULL while queued */
	struct forwarding *sent;    /* all sendings that are not answered, the newest first */
	TAILQ_ENTRY(route) entry;   /* in the queue */
};

/* One sending of a request to one leader. */
struct forwarding {
	struct peer_call call;
	struct route *route; /* NULL: another sending has answered the request */
	struct route_target *target;
	uint64_t term;                 /* the term in which that node leads */
	struct forwarding *earlier;    /* of the same route */
	TAILQ_ENTRY(forwarding) entry; /* of the same target, in order of sending */
};

/* A node that leads as far as this one knows, or did so before. */
struct route_target {
	struct router *router;
	struct peer_client *client;
	char address[ADDRESS_TEXT_BYTES];
	uint64_t epoch;
	uint32_t in_flight;
	TAILQ_HEAD(, forwarding) sent;
	bool refusing; /* it has refused a request of this epoch: no more of them are sent */
	LIST_ENTRY(route_target) entry; /* among the retired */
	uv_timer_t timer;               /* runs once it is retired */
};

struct router {
	struct node *node;
	TAILQ_HEAD(, route) queue;
	uint64_t next_number;
	uint64_t next_epoch;
	uint64_t bytes;              /* params of all that are queued or sent */
	uint32_t count, count_max;   /* of those requests */
	uint32_t local_count;        /* of those, the ones with `forward: false` */
	struct router *for_waiting;  /* a second router for METHOD_WAITS; NULL in that one */
	struct intake *intake;       /* the two share it */
	struct route_target *target; /* NULL: none yet */
	LIST_HEAD(, route_target) retired;
	/* runs while a request waits for a later leader, since there may never be one */
	uv_timer_t doubt;
	uv_timer_t backoff;
	uint32_t backoff_ms; /* 0: the last sending was not refused */
	bool pumping, stopping;
	struct buffer scratch;
};

static void pump(struct router *router);
static void on_doubt(uv_timer_t *timer);

/* Retired targets have a list; the one that is in use stands alone. */
static void router_check(const struct router *router)
{
	ASSERT(TAILQ_EMPTY(&router->queue) || router->bytes > 0);
	ASSERT(router->target == NULL || !LIST_IS_LINKED(router->target, entry));
}

void route_answer_no_leader(struct request *request)
{
	reject_rest_of_epoch(request);
	if (!request->answered)
		reject_no_leader(request);
}

/* ---- the queue ---- */

static void unlink_route(struct route *route)
{
	ASSERT(TAILQ_IS_LINKED(route, entry));
	TAILQ_UNLINK(&route->router->queue, route, entry);
}

static void link_last(struct route *route)
{
	ASSERT(!TAILQ_IS_LINKED(route, entry));
	TAILQ_INSERT_TAIL(&route->router->queue, route, entry);
}

/* Puts a route back where it was: it is older than those that wait. */
static void link_by_number(struct route *route)
{
	struct route *later = TAILQ_FIRST(&route->router->queue);

	while (later != NULL && later->number < route->number)
		later = TAILQ_NEXT(later, entry);
	if (later == NULL)
		link_last(route);
	else
		TAILQ_INSERT_BEFORE(later, route, entry);
}

/* Frees the route and returns its reference to the request. Forwarded calls that are still open continue without it. */
static struct request *free_route(struct route *route)
{
	struct request *request = route->request;

	for (struct forwarding *sent = route->sent; sent != NULL; sent = sent->earlier)
		sent->route = NULL;

	ASSERT(!TAILQ_IS_LINKED(route, entry) && route->router->bytes >= request->params.size);
	route->router->bytes -= request->params.size;
	route->router->count--;
	route->router->local_count -= !request->forward;
	request->ended = NULL;
	request->handler = NULL;
	memory_free(route);
	return request;
}

static void end_queued(struct route *route)
{
	unlink_route(route);
	struct request *request = free_route(route);

	route_answer_no_leader(request);
	request_release(request);
}

/* The request has timed out, or its session has closed. If it was forwarded, the route still waits for the response. */
static void on_request_ended(struct request *request)
{
	struct route *route = request->handler;

	if (route->current == NULL)
		end_queued(route);
}

static struct route *new_route(struct router *router, struct request *request,
			       void (*here)(struct request *request))
{
	struct route *route = memory_zeroed(1, sizeof *route);

	ASSERT(request->ended == NULL && request->handler == NULL);
	route->router = router;
	route->request = request;
	route->here = here;
	route->number = ++router->next_number;
	router->bytes += request->params.size;
	router->count++;
	router->local_count += !request->forward;
	request->handler = route;
	request->ended = on_request_ended;
	return route;
}

/* ---- what may have been proposed ---- */

static void answer_unknown(struct route *route)
{
	struct request *request = free_route(route);

	request_answer_unknown(request);
	request_release(request);
}

/* Whether it is a write that is stored once however often it is proposed. */
static bool may_be_sent_again(const struct route *route)
{
	const struct request *request = route->request;

	return !request->answered && !route->router->stopping &&
	       (request->method->flags & METHOD_BY_ID) != 0 && forward_has_ids(&request->arguments);
}

/* The request was sent to the leader of this term, and may be in the log. */
static void wait_for_later_leader(struct route *route, uint64_t term)
{
	struct router *router = route->router;
	uint64_t patience_ms = DOUBT_TIMEOUTS * router->node->settings.election_timeout_ms;

	ASSERT(term > route->request->unsure_term);
	route->current = NULL;
	route->request->unsure_term = term;
	link_by_number(route);
	if (!uv_is_active((uv_handle_t *)&router->doubt))
		uv_timer_start(&router->doubt, on_doubt, patience_ms, 0);
}

/* No later leader has come, and the requests behind those in doubt have waited long enough. */
static void on_doubt(uv_timer_t *timer)
{
	struct router *router = timer->data;
	uint64_t term = node_replica_status(router->node)->term;
	struct route *next;

	for (struct route *route = TAILQ_FIRST(&router->queue); route != NULL; route = next) {
		next = TAILQ_NEXT(route, entry);
		if (route->request->unsure_term == 0 || route->request->unsure_term < term)
			continue;
		unlink_route(route);
		answer_unknown(route);
	}
	pump(router);
}

/* ---- targets ---- */

static void close_target(struct route_target *target)
{
	if (LIST_IS_LINKED(target, entry))
		LIST_UNLINK(target, entry);
	/* Every call to the target ends here, while the target still exists. */
	peer_client_free(target->client);
	ASSERT(target->in_flight == 0);
	node_free_with_timer(target, &target->timer);
}

static void on_retired_long_enough(uv_timer_t *timer)
{
	close_target(timer->data);
}

/*
 * The leader of a later term decides about what was sent to an earlier one, so the earlier one is not waited for.
 * What it had not committed by then is never committed; what it had committed, the later one finds by the ids.
 */
static void doubt_what_was_sent(struct router *router, const struct route_target *target)
{
	uint64_t term = node_replica_status(router->node)->term;

	for (struct forwarding *sent = TAILQ_FIRST(&target->sent); sent != NULL;
	     sent = TAILQ_NEXT(sent, entry))
		if (sent->route != NULL && sent->route->current == sent && sent->term < term &&
		    may_be_sent_again(sent->route))
			wait_for_later_leader(sent->route, sent->term);
}

/* Another node leads now, or the same one in a later term. Requests that were not sent yet come back to the queue. */
static void retire_target(struct router *router)
{
	struct route_target *target = router->target;

	router->target = NULL;
	LIST_INSERT_HEAD(&router->retired, target, entry);
	peer_client_retire(target->client);
	doubt_what_was_sent(router, target);
	/* Used for a target without calls, too: this may run within one of its callbacks. */
	uv_timer_start(&target->timer, on_retired_long_enough,
		       target->in_flight > 0 ? RETIRED_MS : 0, 0);
}

/* A leader that is elected again after a power cut never responds on its old connection, which is idle and so seems alive. */
static bool waits_for_earlier_term(const struct route_target *target, uint64_t term)
{
	return target->refusing && !TAILQ_EMPTY(&target->sent) &&
	       TAILQ_FIRST(&target->sent)->term < term;
}

static struct route_target *target_for(struct router *router, const char *address, uint64_t term)
{
	struct route_target *target = router->target;

	if (target != NULL && strcmp(target->address, address) == 0 &&
	    !waits_for_earlier_term(target, term))
		return target;
	if (target != NULL)
		retire_target(router);
	target = memory_zeroed(1, sizeof *target);
	target->router = router;
	target->epoch = ++router->next_epoch;
	TAILQ_INIT(&target->sent);
	target->client = peer_client_new(router->node->loop, router->node->identity, address);
	snprintf(target->address, sizeof target->address, "%s", address);
	uv_timer_init(router->node->loop, &target->timer);
	target->timer.data = target;
	router->target = target;
	router->backoff_ms = 0;
	uv_timer_stop(&router->backoff);
	return target;
}

/* ---- sending and answers ---- */

static void on_backoff(uv_timer_t *timer)
{
	pump(timer->data);
}

static void back_off(struct router *router)
{
	uint32_t next = router->backoff_ms == 0 ? BACKOFF_MS_FIRST : 2 * router->backoff_ms;

	router->backoff_ms = next < BACKOFF_MS_MAX ? next : BACKOFF_MS_MAX;
	uv_timer_start(&router->backoff, on_backoff, router->backoff_ms, 0);
}

/* Puts the route back into the queue, unless its request has been answered. */
static void put_back(struct route *route)
{
	struct request *request = route->request;

	ASSERT(route->current == NULL);
	if (request->answered || route->router->stopping) {
		free_route(route);
		if (!request->answered)
			reject_no_leader(request);
		request_release(request);
		return;
	}
	request->maybe_proposed = request->unsure_term != 0;
	link_by_number(route);
}

/* What became of a sending is not known. The leader of a later term is asked, if the request may be sent again. */
static void doubted(struct route *route, uint64_t term)
{
	if (may_be_sent_again(route))
		wait_for_later_leader(route, term);
	else
		answer_unknown(route);
}

static void refused(struct route *route, struct route_target *target)
{
	struct router *router = route->router;
	struct request *request = route->request;

	if (target == router->target) {
		target->refusing = true;
		put_back(route);
		return;
	}
	/*
	 * Requests behind this one may have gone to the new leader already, so only one that keeps no order may
	 * follow.
	 */
	if ((request->method->flags & METHOD_UNORDERED) != 0) {
		put_back(route);
		pump(router);
		return;
	}
	free_route(route);
	if (!request->answered)
		reject_no_leader(request);
	request_release(request);
}

/* Notes how far the request has written, so that later reads of its connection wait for that. */
static void note_own_position(const struct request *request, struct span result)
{
	struct arguments fields; /* an index, because every forwarded append comes through here */
	uint64_t position;

	if (request->session != NULL && arguments_index(&fields, result) &&
	    (arguments_find_u64(&fields, "log_position", &position) ||
	     arguments_find_u64(&fields, "position", &position)))
		session_note_own_position(request->session, position);
}

static void answered(struct route *route, struct span error, struct span value)
{
	struct request *request = free_route(route);

	if (error.size > 0) {
		request_answer_error_map(request, error);
	} else {
		note_own_position(request, value);
		request_answer_result(request, value);
	}
	request_release(request);
}

/* When all requests of an epoch are answered the next epoch begins, after a pause. */
static void end_epoch(struct router *router, struct route_target *target)
{
	if (target != router->target || !target->refusing || target->in_flight > 0)
		return;
	target->refusing = false;
	target->epoch = ++router->next_epoch;
	back_off(router);
}

/* An earlier sending may still succeed, so only an error that holds for every sending is an answer. */
static void settle_doubted(struct route *route, struct span error, uint64_t term)
{
	enum forward_verdict verdict = forward_verdict_of(error);

	if (verdict == FORWARD_DECIDED)
		answered(route, error, (struct span){0});
	else if (verdict == FORWARD_UNKNOWN)
		doubted(route, term);
	else
		answer_unknown(route);
}

/* The newest sending has ended without a result. */
static void failed(struct route *route, struct route_target *target, enum peer_result result,
		   struct span error, uint64_t term)
{
	enum forward_verdict verdict =
		result == PEER_ANSWERED ? forward_verdict_of(error) : FORWARD_UNKNOWN;

	if (result == PEER_NEVER_SENT)
		put_back(route);
	else if (verdict == FORWARD_REFUSED)
		refused(route, target);
	else if (result == PEER_UNKNOWN)
		doubted(route, term);
	else if (route->request->unsure_term != 0)
		settle_doubted(route, error, term);
	else if (verdict == FORWARD_UNKNOWN && may_be_sent_again(route))
		wait_for_later_leader(route, term);
	else
		answered(route, error, (struct span){0});
}

/* Takes a sending off its lists. True: its answer counts. */
static bool take_forwarding(struct forwarding *sent)
{
	struct route *route = sent->route;
	struct forwarding **at;
	bool current;

	TAILQ_REMOVE(&sent->target->sent, sent, entry);
	if (route == NULL)
		return false;
	for (at = &route->sent; *at != sent; at = &(*at)->earlier)
		;
	*at = sent->earlier;
	current = route->current == sent;
	if (current)
		route->current = NULL;
	return current;
}

static void on_call_done(struct peer_call *call, enum peer_result result, struct span error,
			 struct span value)
{
	struct forwarding *sent = (struct forwarding *)call; /* its first member */
	struct route_target *target = sent->target;
	struct router *router = target->router;
	struct route *route = sent->route;
	uint64_t term = sent->term;
	bool current = take_forwarding(sent);

	ASSERT(target->in_flight > 0);
	target->in_flight--;
	memory_free(sent);
	/* the connection failed: there is a pause before the next epoch */
	if (result != PEER_ANSWERED && target == router->target)
		target->refusing = true;
	if (route != NULL && result == PEER_ANSWERED && error.size == 0) {
		router->backoff_ms = 0;
		if (TAILQ_IS_LINKED(route, entry)) /* it was queued again, for a later leader */
			unlink_route(route);
		answered(route, error, value);
	} else if (current) {
		failed(route, target, result, error, term);
	}
	end_epoch(router, target);
}

static struct forwarding *forwarding_new(struct route_target *target, struct route *route,
					 uint64_t term)
{
	struct forwarding *sent = memory_zeroed(1, sizeof *sent);

	sent->call.done = on_call_done;
	sent->route = route;
	sent->target = target;
	sent->term = term;
	sent->earlier = route->sent;
	route->sent = route->current = sent;
	TAILQ_INSERT_TAIL(&target->sent, sent, entry);
	target->in_flight++;
	return sent;
}

static void send_on(struct route_target *target, struct route *route, uint64_t term)
{
	struct router *router = route->router;

	ASSERT(route->current == NULL && route->request->unsure_term < term);
	unlink_route(route);
	route->request->maybe_proposed = true;
	forward_write(&router->scratch, route->request, target->epoch, term);
	router->node->counters->forwarded++;
	router->node->counters->forwarded_again += route->request->unsure_term != 0;
	peer_client_call(target->client, &forwarding_new(target, route, term)->call,
			 route->request->method->name, buffer_span(&router->scratch));
}

/* Returns true after ending a queued request that is stale, or that was meant for a leadership that has ended. */
static bool end_if_obsolete(struct route *route)
{
	struct request *request = route->request;

	if (!request_answer_if_stale(request) && !reject_is_misdirected(request))
		return false;
	end_queued(route);
	return true;
}

/* Ends the obsolete requests at the front of the queue. Returns the route that is first afterward, or NULL. */
static struct route *first_fresh(struct router *router)
{
	struct route *route;

	while ((route = TAILQ_FIRST(&router->queue)) != NULL && end_if_obsolete(route))
		;
	return route;
}

/*
 * A new leader knows the current permissions only once it has applied the entries of earlier terms. The same holds for the feature
 * level and the erasures, which determine how a write is encoded.
 */
static bool may_handle_here(const struct request *request)
{
	const struct node *node = request->node;

	return replica_is_leader(node->replica) &&
	       ((node->access == NULL && request->write_kind == NULL) ||
		replica_is_ready(node->replica));
}

/* Handles the queue on this node. Requests that come back meanwhile wait for the next time. */
static void pump_here(struct router *router)
{
	uint64_t until = router->next_number;
	struct route *route;

	while ((route = first_fresh(router)) != NULL && route->number <= until &&
	       may_handle_here(route->request)) {
		void (*here)(struct request *) = route->here;

		unlink_route(route);
		struct request *request = free_route(route);

		if (router->node->access != NULL && access_refuses_again(request))
			request_release(request);
		else
			intake_enter(router->intake, request, here);
	}
}

static void pump_there(struct router *router)
{
	const struct replica_status *status = node_replica_status(router->node);

	if (status->leader_id == 0 || status->leader_address[0] == '\0' ||
	    status->leader_id == router->node->settings.node_id)
		return;
	struct route_target *target = target_for(router, status->leader_address, status->term);
	struct route *route;

	/* A request that may have been proposed in this term holds up those behind it, to keep their order. */
	while ((route = first_fresh(router)) != NULL && !target->refusing &&
	       route->request->unsure_term < status->term)
		send_on(target, route, status->term);
}

static void end_all(struct router *router, void (*answer)(struct request *request))
{
	while (!TAILQ_EMPTY(&router->queue)) {
		struct route *route = TAILQ_FIRST(&router->queue);

		unlink_route(route);
		struct request *request = free_route(route);

		answer(request);
		request_release(request);
	}
}

/* Sends on what waits, if there is a leader. */
static void pump(struct router *router)
{
	if (router->pumping || router->stopping || TAILQ_EMPTY(&router->queue) ||
	    uv_is_active((uv_handle_t *)&router->backoff))
		return;
	router->pumping = true;
	const struct replica_status *status = node_replica_status(router->node);

	/* A node that is no member has no leader to wait for. After a long silence, another node is more promising too. */
	if (status->removed || status->awaits_addition ||
	    (router->node->leaderless && status->leader_id == 0))
		end_all(router, reject_no_leader);
	else if (replica_is_leader(router->node->replica))
		pump_here(router);
	else
		pump_there(router);
	router->pumping = false;
}

/* ---- doors ---- */

static struct router *new_router(struct node *node, uint32_t count_max)
{
	struct router *router = memory_zeroed(1, sizeof *router);

	router->node = node;
	router->count_max = count_max;
	TAILQ_INIT(&router->queue);
	buffer_init(&router->scratch);
	uv_timer_init(node->loop, &router->doubt);
	router->doubt.data = router;
	uv_timer_init(node->loop, &router->backoff);
	router->backoff.data = router;
	return router;
}

struct router *router_new(struct node *node)
{
	struct router *router = new_router(node, UINT32_MAX);

	/* This leaves half of that connection's requests in flight for releases. */
	router->for_waiting = new_router(node, LIMIT_GROUP_LEASES);
	router->intake = router->for_waiting->intake = intake_new(node);
	return router;
}

struct intake *router_intake(const struct router *router)
{
	return router->intake;
}

static void on_doubt_closed(uv_handle_t *handle)
{
	struct router *router = handle->data;

	buffer_close(&router->scratch);
	node_free_with_timer(router, &router->backoff);
}

void router_free(struct router *router)
{
	if (router->for_waiting != NULL) {
		router_free(router->for_waiting);
		intake_free(router->intake);
	}
	router->stopping = true;
	if (router->target != NULL)
		close_target(router->target);
	router->target = NULL;
	while (!LIST_EMPTY(&router->retired))
		close_target(LIST_FIRST(&router->retired));
	end_all(router, reject_stopping);
	ASSERT(router->bytes == 0);
	uv_close((uv_handle_t *)&router->doubt, on_doubt_closed);
}

void router_changed(struct router *router)
{
	const struct replica_status *status = node_replica_status(router->node);

	router_check(router);
	if (router->target != NULL && status->leader_id != 0 && status->leader_address[0] != '\0' &&
	    strcmp(status->leader_address, router->target->address) != 0)
		retire_target(router);
	for (struct route *route = TAILQ_FIRST(&router->queue), *next; route != NULL;
	     route = next) {
		next = TAILQ_NEXT(route, entry);
		if (!route->request->forward)
			(void)end_if_obsolete(route);
	}
	uv_timer_stop(&router->backoff);
	pump(router);
	if (router->for_waiting != NULL)
		router_changed(router->for_waiting);
}

static struct router *router_of(const struct request *request)
{
	struct router *router = request->node->router;

	return (request->method->flags & METHOD_WAITS) != 0 ? router->for_waiting : router;
}

static void on_sent_after(struct peer_call *call, enum peer_result result, struct span error,
			  struct span value)
{
	(void)result, (void)error, (void)value;
	memory_free(call);
}

void route_send_after(const struct request *request, const char *method, struct span params)
{
	const struct router *router = router_of(request);

	if (router->target == NULL || router->stopping)
		return;
	struct peer_call *call = memory_zeroed(1, sizeof *call);

	call->done = on_sent_after;
	peer_client_call(router->target->client, call, method, params);
}

/* A heavy application that fills the queue leaves a reserve for light ones. */
static uint64_t bytes_max_for(const struct request *request)
{
	bool is_light = request->session != NULL &&
			session_requests(request->session)->bytes <= LIGHT_BYTES;

	return LIMIT_PROPOSE_QUEUE_BYTES + (is_light ? LIMIT_FORWARD_RESERVE_BYTES : 0);
}

static void enqueue(struct request *request, void (*here)(struct request *request))
{
	struct router *router = router_of(request);
	size_t forwarded = request->params.size + LIMIT_FORWARD_BYTES;

	if (router->stopping) {
		reject_stopping(request);
		request_release(request);
	} else if (router->bytes + forwarded > bytes_max_for(request) ||
		   router->count >= router->count_max) {
		if (!request_answer_if_unsure(request))
			request_answer_retry(request, STATUS_OVERLOADED, "forward",
					     "too many requests are waiting for the "
					     "leader; try again later");
		request_release(request);
	} else {
		link_last(new_route(router, request, here));
	}
}

/* Status and membership requests overtake the queue, so that they do not wait with the writes for a new leader. */
static bool may_skip_queue(const struct router *router, const struct request *request)
{
	unsigned flags = request->method->flags;
	bool is_next = request->forward ? TAILQ_EMPTY(&router->queue) : router->local_count == 0;

	if (request->write_kind != NULL)
		return is_next && may_handle_here(request);
	return replica_is_leader(request->node->replica) &&
	       (is_next || (flags & METHOD_BEGINS) == 0 ||
		(flags & (METHOD_UNORDERED | METHOD_WAITS)) == METHOD_UNORDERED);
}

void route_to_leader(struct request *request, void (*here)(struct request *request))
{
	struct router *router = router_of(request);

	router_check(router);
	if (reject_is_misdirected(request)) {
		reject_rest_of_epoch(request);
		reject_not_leader(request);
		request_release(request);
	} else if (request->input_ended_ms != 0 && request_answer_if_stale(request)) {
		request_release(request); /* it has waited elsewhere, such as for admission */
	} else if (may_skip_queue(router, request)) {
		intake_enter(router->intake, request, here);
	} else {
		enqueue(request, here);
		pump(router);
	}
}

void route_again(struct request *request, void (*here)(struct request *request))
{
	struct router *router = router_of(request);

	router_check(router);
	if (request->forward) {
		enqueue(request, here);
		if (!router->stopping)
			back_off(router);
		return;
	}
	reject_rest_of_epoch(request);
	reject_not_leader(request);
	request_release(request);
}
