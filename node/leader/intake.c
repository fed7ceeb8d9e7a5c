#include "node/leader/intake.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/leader/forward.h"
#include "node/leader/reject.h"
#include "node/leader/write_turns.h"
#include "node/net/session.h"
#include "node/request/methods.h"

#include <uv.h>

#define TICK_MS 2u
/* One tick fills only a part of the window, so that one entry is replicated while another is applied. */
#define TICKS_PER_WINDOW 4u
#define SHEDS_MS         3000 /* after a line's last late request */

struct waiter {
	/* First. It holds a reference to the request. Without a line, it only waits for its deadline. */
	struct write_turn turn;
	struct intake *intake;
	void (*here)(struct request *request);
	struct place *place; /* NULL until an attempt has timed out */
	bool may_stay;       /* beyond its deadline; it counts toward INTAKE_READ_AHEAD */
	bool is_read_ahead;
};

/* Where the retry of an append belongs. */
struct place {
	struct hash_table_link link; /* first; see place_of() */
	/* NULL: the append has had its turn, so the retry only fetches its result. */
	struct waiter *waiter;
	int64_t ends_ms; /* when the client gives up */
	TAILQ_ENTRY(place) in_served;
};

struct intake {
	struct node *node;
	struct write_budget budget;
	struct write_turns turns;
	struct intake_stats stats;
	struct hash_table places;
	TAILQ_HEAD(, place) served;
	uint32_t staying;    /* waiters with may_stay */
	uint64_t charged_ns; /* in this tick */
	uint64_t waiting_bytes, followers_pace, ticked_ms;
	uint64_t term; /* for which the requests wait */
	uv_timer_t timer;
};

/* ---- leaving ---- */

static void free_place(struct intake *intake, struct place *place)
{
	hash_table_remove(&intake->places, &place->link);
	memory_free(place);
}

static void forget_served(struct intake *intake, int64_t now_ms)
{
	for (struct place *place = TAILQ_FIRST(&intake->served), *next;
	     place != NULL &&
	     (place->ends_ms < now_ms || intake->places.count > 2 * INTAKE_READ_AHEAD);
	     place = next) {
		next = TAILQ_NEXT(place, in_served);
		TAILQ_REMOVE(&intake->served, place, in_served);
		free_place(intake, place);
	}
}

static void leave_line(struct waiter *waiter, bool is_served)
{
	struct intake *intake = waiter->intake;

	if (waiter->place != NULL)
		free_place(intake, waiter->place);
	waiter->place = NULL;
	waiter->turn.request->activity->writes_waiting--;
	intake->stats.waiting--;
	intake->waiting_bytes -= waiter->turn.request->params.size;
	if (is_served)
		write_turns_take(&intake->turns, &waiter->turn);
	else
		write_turns_remove(&intake->turns, &waiter->turn);
}

/* Frees the waiter, and returns its reference to the request. */
static struct request *end_wait(struct waiter *waiter)
{
	struct request *request = waiter->turn.request;

	if (waiter->turn.line != NULL)
		leave_line(waiter, false);
	waiter->intake->staying -= waiter->may_stay;
	if (request->session != NULL) {
		session_requests(request->session)->read_ahead -= waiter->is_read_ahead;
		session_requests(request->session)->queued--;
	}
	request->ended = request->left = NULL;
	request->handler = NULL;
	memory_free(waiter);
	return request;
}

/* ---- late requests ---- */

static int64_t timeout_ms_of(const struct request *request)
{
	return request->deadline.at_ms - request->begun_ns / 1000000;
}

/* Under lasting overload, every request reaches the front just before its deadline. Starting those would acknowledge nothing. */
static bool is_late(const struct intake *intake, const struct request *request)
{
	int64_t left_ms = request_left_ms(request);

	return 2 * left_ms <= timeout_ms_of(request) &&
	       (double)left_ms < intake->budget.latency_ms * 1.5 + WRITE_WINDOW_MS;
}

/* Returns a hash of the account and the first ID. */
static uint64_t place_of(const struct request *request)
{
	return hash_table_hash(forward_first_id(&request->arguments)) ^ request->activity->number;
}

/* The libraries are strict, and retry an append whose events have IDs. */
static bool is_retried(const struct request *request)
{
	return request->method->handle == method_append && request->arguments.strict &&
	       forward_has_ids(&request->arguments);
}

/* Returns whether a late request stays in its line. No estimate can tell a brief slowdown from a lasting one, so none is used. */
static bool keeps_order(struct waiter *waiter)
{
	const struct request *request = waiter->turn.request;
	int64_t now_ms = clock_monotonic_ms(), timeout_ms = timeout_ms_of(request);
	int64_t ends_ms = waiter->place != NULL ? waiter->place->ends_ms
						: request->deadline.at_ms + timeout_ms;
	struct intake *intake = waiter->intake;
	struct turn_line *line = waiter->turn.line;

	if (!waiter->may_stay || !is_retried(request))
		return false;
	if (now_ms < line->sheds_until_ms || now_ms > ends_ms ||
	    intake->waiting_bytes > LIMIT_PROPOSE_QUEUE_BYTES) {
		line->sheds_until_ms = now_ms + SHEDS_MS;
		return false;
	}
	if (waiter->place == NULL) {
		waiter->place = memory_zeroed(1, sizeof *waiter->place);
		hash_table_put(&intake->places, &waiter->place->link, place_of(request));
		waiter->place->waiter = waiter;
		waiter->place->ends_ms = ends_ms;
		/* Retries on a new connection must not be split between two lines. */
		session_requests(request->session)->grace_ends_ms = 0;
	}
	return true;
}

/* The deadline has come, or the session has gone. */
static void on_ended(struct request *request)
{
	struct waiter *waiter = request->handler;

	if (waiter->turn.line != NULL && !request->answered && keeps_order(waiter)) {
		request_answer_unknown(request);
		return;
	}
	waiter->intake->stats.expired += !request->answered;
	(void)request_answer_if_unsure(request);
	request_release(end_wait(waiter));
}

/* ---- turns ---- */

static void update_budget(struct intake *intake)
{
	struct apply_load load;

	replica_get_load(intake->node->replica, &load);
	/* The window bounds the leader's own backlog, so only its flush sets a pace. */
	load.pace = pace_slower(store_pace(intake->node->store), intake->followers_pace);
	intake->budget.may_be_cold = !store_is_cached(intake->node->store);
	write_budget_update(&intake->budget, uv_now(intake->node->loop), &load);
}

static void refresh_budget(struct intake *intake)
{
	if (intake->budget.now_ms != uv_now(intake->node->loop))
		update_budget(intake);
}

static void serve(struct intake *intake, struct waiter *waiter)
{
	struct request *request = waiter->turn.request;
	void (*here)(struct request *) = waiter->here;
	struct turn_line *line = waiter->turn.line;
	int64_t now_ms = clock_monotonic_ms();

	if (is_late(intake, request) && !keeps_order(waiter)) {
		intake->stats.expired += request->answered;
		if (request->answered)
			request_release(end_wait(waiter));
		else /* a response before the deadline would only invite a retry */
			leave_line(waiter, false);
		return;
	}
	if (now_ms >= request->deadline.at_ms && waiter->place != NULL)
		request_answer_unknown(request); /* as on_ended is about to */
	/* A client that keeps accepting responses has closed only its sending half. */
	if (request->input_ended_ms != 0 && request->input_ended_ms < line->served_ms)
		request->input_ended_ms = line->served_ms;
	bool is_stale =
		request->answered ? request->session == NULL : request_answer_if_stale(request);

	if (!is_stale)
		line->served_ms = now_ms;
	if (!is_stale && waiter->place != NULL) {
		TAILQ_INSERT_TAIL(&intake->served, waiter->place, in_served);
		waiter->place->waiter = NULL;
		waiter->place = NULL;
	}
	leave_line(waiter, true);
	end_wait(waiter);
	intake->charged_ns += WRITE_TURN_NS_MIN;
	if (is_stale || (intake->node->access != NULL && access_refuses_again(request)))
		request_release(request);
	else
		here(request);
}

/* Rejects the waiting requests if the leadership for which they wait has ended. */
static void check_leadership(struct intake *intake)
{
	struct node *node = intake->node;

	if (intake->stats.waiting == 0 || (!node->stopping && replica_is_leader(node->replica) &&
					   replica_term(node->replica) == intake->term))
		return;
	for (struct write_turn *turn; (turn = write_turns_next(&intake->turns, NULL)) != NULL;) {
		struct request *request = end_wait((struct waiter *)turn);

		reject_rest_of_epoch(request);
		if (node->stopping)
			reject_stopping(request);
		else
			reject_no_leader(request);
		request_release(request);
	}
}

static void on_tick(uv_timer_t *timer)
{
	struct intake *intake = timer->data;
	struct write_turn *turn;

	check_leadership(intake);
	forget_served(intake, intake->stats.waiting == 0 ? INT64_MAX : clock_monotonic_ms());
	if (intake->stats.waiting == 0) {
		uv_timer_stop(timer);
		return;
	}
	update_budget(intake);
	uint64_t most_ns = write_budget_window_ns(&intake->budget) / TICKS_PER_WINDOW +
			   (intake->budget.now_ms - intake->ticked_ms) * 1000000;

	intake->ticked_ms = intake->budget.now_ms;
	intake->charged_ns = 0;
	while (intake->charged_ns < most_ns &&
	       (turn = write_turns_next(&intake->turns, &intake->budget)) != NULL)
		serve(intake, (struct waiter *)turn);
}

/* ---- entering ---- */

/* A late renewal would end a claim or lease, and an operator must be able to restrain an account. */
static bool may_overtake(const struct request *request)
{
	const struct method *method = request->method;
	const struct arguments *arguments = &request->arguments;

	if (method->handle == method_group_ack)
		return arguments_is_true(arguments, "renew") &&
		       !arguments_is_true(arguments, "release");
	return (method->flags & (METHOD_BEGINS | METHOD_UNORDERED | METHOD_PRIVATE)) !=
		       METHOD_BEGINS ||
	       method->needs == NEEDS_USERS || method->handle == method_claim;
}

/*
 * A timeout starts when the node reads the request. That suits a client that relies on TCP's back-pressure. Forwarding nodes, and
 * clients that say so, count from the call, so their requests must not grow old in the socket.
 */
static bool counts_from_call(struct session *session)
{
	return session_serves_node(session) || session_requests(session)->wants_read_ahead;
}

static bool has_own_timeout(const struct request *request)
{
	return session_serves_node(request->session) ||
	       (request->arguments.strict &&
		arguments_has(&request->arguments, ARGUMENT_TIMEOUT_MS));
}

static void begin_wait(struct intake *intake, struct write_turn *before, struct request *request,
		       void (*here)(struct request *request))
{
	struct waiter *waiter = memory_zeroed(1, sizeof *waiter);
	struct session_requests *requests = session_requests(request->session);

	*waiter = (struct waiter){.turn.request = request, .intake = intake, .here = here};
	waiter->may_stay = intake->staying < INTAKE_READ_AHEAD && has_own_timeout(request);
	waiter->is_read_ahead = waiter->may_stay && counts_from_call(request->session);
	intake->staying += waiter->may_stay;
	requests->read_ahead += waiter->is_read_ahead;
	if (requests->queued++ == 0 && !session_serves_node(request->session))
		requests->grace_ends_ms = clock_monotonic_ms() + REQUEST_CLOSED_GRACE_MS;
	write_turns_add(&intake->turns, &waiter->turn, before, intake->budget.now_ms);
	ASSERT(request->ended == NULL && request->handler == NULL);
	request->handler = waiter;
	request->ended = request->left = on_ended;
	request->activity->writes_waiting++;
	intake->stats.waiting++;
	intake->stats.delayed++;
	intake->waiting_bytes += request->params.size;
	intake->term = replica_term(intake->node->replica);
	if (uv_is_active((uv_handle_t *)&intake->timer))
		return;
	intake->ticked_ms = intake->budget.now_ms;
	uv_timer_start(&intake->timer, on_tick, 1, TICK_MS);
}

/* Takes the request if it is the retry of an append that has kept its place. */
static bool takes_place(struct intake *intake, struct request *request,
			void (*here)(struct request *request))
{
	struct place *place =
		intake->places.count > 0 && is_retried(request)
			? (struct place *)hash_table_first(&intake->places, place_of(request))
			: NULL;

	if (place == NULL)
		return false;
	struct waiter *earlier = place->waiter;

	if (earlier == NULL) {
		TAILQ_REMOVE(&intake->served, place, in_served);
		free_place(intake, place);
		here(request);
		return true;
	}
	if (!earlier->turn.request->answered)
		return false;
	begin_wait(intake, &earlier->turn, request, here);
	place->waiter = request->handler;
	place->waiter->place = place;
	earlier->place = NULL;
	request_release(end_wait(earlier));
	return true;
}

void intake_enter(struct intake *intake, struct request *request,
		  void (*here)(struct request *request))
{
	refresh_budget(intake);
	if ((intake->stats.waiting == 0 && write_turns_may_start(&intake->budget, request)) ||
	    request->answered || may_overtake(request)) {
		here(request);
		return;
	}
	check_leadership(intake);
	if (takes_place(intake, request, here))
		return;
	if ((request->write_kind != NULL && (request->method->flags & METHOD_RATE_LIMITED) != 0) ||
	    write_turns_has_line(&intake->turns, request))
		begin_wait(intake, NULL, request, here);
	else
		here(request);
}

void intake_charge(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, struct span item)
{
	struct write_share *share =
		write_turns_share(&intake->turns, request, intake->budget.now_ms);

	ticket->share = share;
	ticket->charge = write_budget_charge(&intake->budget, &share->costs, item,
					     request->params.size, store_head(intake->node->store));
	share->in_flight++;
	if (intake->stats.waiting == 0)
		return;
	uint64_t ns =
		write_budget_bytes_ns(&intake->budget, item.size) + ticket->charge.condition_ns;

	write_turns_charge(&intake->turns, share, ns);
	intake->charged_ns += ns;
}

void intake_settle(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, uint64_t condition_ns)
{
	refresh_budget(intake);
	write_budget_settle(&intake->budget, &ticket->share->costs, &ticket->charge, condition_ns);
	request->activity->used.conditions += ticket->charge.kind != CONDITION_NONE;
	request->activity->used.condition_ns += condition_ns;
	ticket->share->in_flight--;
}

struct intake *intake_new(struct node *node)
{
	struct intake *intake = memory_zeroed(1, sizeof *intake);

	intake->node = node;
	write_turns_init(&intake->turns);
	TAILQ_INIT(&intake->served);
	uv_timer_init(node->loop, &intake->timer);
	intake->timer.data = intake;
	return intake;
}

void intake_free(struct intake *intake)
{
	write_turns_close(&intake->turns);
	forget_served(intake, INT64_MAX);
	hash_table_close(&intake->places);
	node_free_with_timer(intake, &intake->timer);
}

const struct intake_stats *intake_stats(const struct intake *intake)
{
	return &intake->stats;
}

void intake_set_followers_pace(struct intake *intake, uint64_t pace)
{
	intake->followers_pace = pace;
}
