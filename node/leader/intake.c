#include "node/leader/intake.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/leader/forward.h"
#include "node/leader/reject.h"
#include "node/net/session.h"
#include "node/request/methods.h"

#include <uv.h>

#define TICK_MS 2u

/* A write can take longer than the recent ones did, so it is started only with this multiple of their latency left. */
#define LATENCY_MARGIN 1.5

/*
 * A waiter is a request that could not start at once. It has a place if a retry can find it by its fingerprint.
 *
 *   QUEUED ──late──► KEPT ──an append's turn──► SERVED
 *     │              │  ▲
 *     │  another write's turn, if late
 *     │              ▼  │ its retry
 *     │             BLOCKING
 *     └──too late to keep its place, also from KEPT──► SKIPPED
 *
 * Every state can move to ENDED, which frees the waiter.
 */
enum waiter_state {
	WAITER_QUEUED, /* waits for its turn */
	WAITER_KEPT,   /* the same, with a place; its request may have timed out, or be the retry */
	WAITER_BLOCKING, /* has timed out, and holds up its connection until its retry comes */
	WAITER_SKIPPED,  /* has left the queue, and gets TIMEOUT at its deadline */
	WAITER_SERVED, /* has started; only the place remains, so that the retry gets the result at once */
	WAITER_ENDED,
};

#define IN(state) (1u << WAITER_##state)
#define IN_QUEUE  (IN(QUEUED) | IN(KEPT) | IN(BLOCKING))
#define HAS_PLACE (IN(KEPT) | IN(BLOCKING) | IN(SERVED))

static const uint32_t moves[WAITER_ENDED] = {
	[WAITER_QUEUED] = IN(KEPT) | IN(SKIPPED) | IN(ENDED),
	[WAITER_KEPT] = IN(BLOCKING) | IN(SKIPPED) | IN(SERVED) | IN(ENDED),
	[WAITER_BLOCKING] = IN(KEPT) | IN(ENDED),
	[WAITER_SKIPPED] = IN(ENDED),
	[WAITER_SERVED] = IN(ENDED),
};

struct waiter {
	struct write_turn turn; /* first; holds a reference to its request, if it has one */
	enum waiter_state state;
	struct intake *intake;
	void (*here)(struct request *request);
	uint64_t number;     /* in the order of arrival */
	int64_t given_up_ms; /* when the client stops retrying */
	bool may_stay;       /* beyond its deadline; it counts toward LIMIT_WRITES_KEPT */
	bool is_read_ahead;
	struct hash_table_link place; /* by fingerprint() */
	TAILQ_ENTRY(waiter) in_served;
};

/* A call of intake_drain(). */
struct drain {
	uint64_t last, left; /* the number of the last waiter that it awaits, and how many remain */
	int64_t until_ms;
	void (*done)(void *arg);
	void *arg;
	LIST_ENTRY(drain) in_drains;
};

struct intake {
	struct node *node;
	struct write_budget budget;
	struct write_turns turns;
	struct intake_stats stats;
	struct hash_table places;
	TAILQ_HEAD(, waiter) served; /* the SERVED waiters */
	LIST_HEAD(, drain) drains;
	uint32_t staying;   /* waiters with may_stay */
	int64_t charged_ns; /* in this tick */
	uint64_t waiting_bytes, followers_pace, ticked_ms;
	uint64_t term; /* for which the requests wait */
	uv_timer_t timer;
};

/* ---- what a client declares ---- */

static int64_t timeout_ms_of(const struct request *request)
{
	return request->deadline.at_ms - request->begun_ns / 1000000;
}

static bool has_own_timeout(const struct request *request)
{
	return session_serves_node(request->session) ||
	       (request->arguments.strict &&
		arguments_has(&request->arguments, ARGUMENT_TIMEOUT_MS));
}

/* The libraries are strict, and give IDs to every append that they may retry. */
static bool is_retried(const struct request *request)
{
	return request->arguments.strict &&
	       (request->method->handle != method_append || forward_has_ids(&request->arguments));
}

/*
 * The libraries give an attempt half of the call's remaining time, and then retry. No argument says so, and released clients
 * cannot send one, so a strict client with its own timeout counts as a library.
 */
static bool retries_at_half_time(const struct waiter *waiter)
{
	return waiter->may_stay && is_retried(waiter->turn.request);
}

/* A retry differs from the first attempt only in the arguments that all methods have. */
static uint64_t fingerprint(const struct request *request)
{
	uint64_t hash =
		hash_table_hash(span_of_string(request->method->name)) ^ request->activity->number;
	struct span value;

	for (uint32_t i = ARGUMENTS_COMMON; request->method->arguments[i] != NULL; i++) {
		arguments_values(&request->arguments, i, 1, &value);
		hash = hash * 31 + (value.size > 0 ? hash_table_hash(value) : 0);
	}
	return hash;
}

/* ---- waiters ---- */

static void on_ended(struct request *request);

static bool is_in(const struct waiter *waiter, uint32_t states)
{
	return (states & 1u << waiter->state) != 0;
}

static void waiter_check(const struct waiter *waiter)
{
	ASSERT((waiter->turn.request == NULL) == is_in(waiter, IN(SERVED)));
	ASSERT((waiter->turn.share != NULL) == is_in(waiter, IN_QUEUE));
	ASSERT((waiter->turn.not_before_ms != 0) == is_in(waiter, IN(BLOCKING)));
}

static void attach(struct waiter *waiter, struct request *request)
{
	struct intake *intake = waiter->intake;
	struct session_requests *requests = session_requests(request->session);
	bool gives_up = has_own_timeout(request),
	     is_of_node = session_serves_node(request->session);

	ASSERT(request->ended == NULL && request->handler == NULL);
	request->handler = waiter;
	request->ended = request->left = on_ended;
	request->activity->writes_waiting++;
	waiter->turn.request = request;
	waiter->turn.not_before_ms = 0;
	waiter->may_stay = gives_up && intake->staying < LIMIT_WRITES_KEPT;
	/* Clients that count their timeouts from the call must not have their requests grow old in the socket. */
	waiter->is_read_ahead = waiter->may_stay && (is_of_node || requests->wants_read_ahead);
	intake->staying += waiter->may_stay;
	intake->waiting_bytes += request->params.size;
	requests->read_ahead += waiter->is_read_ahead;
	if (requests->queued++ == 0)
		requests->grace_ends_ms =
			is_of_node ? 0 : clock_monotonic_ms() + REQUEST_CLOSED_GRACE_MS;
	if (!gives_up && requests->grace_ends_ms < request->deadline.at_ms)
		requests->grace_ends_ms = request->deadline.at_ms;
}

/* Returns the waiter's reference to its request. */
static struct request *detach(struct waiter *waiter)
{
	struct request *request = waiter->turn.request;

	request->handler = NULL;
	request->ended = request->left = NULL;
	request->activity->writes_waiting--;
	waiter->turn.request = NULL;
	waiter->intake->staying -= waiter->may_stay;
	waiter->intake->waiting_bytes -= request->params.size;
	if (request->session != NULL) {
		session_requests(request->session)->read_ahead -= waiter->is_read_ahead;
		session_requests(request->session)->queued--;
	}
	return request;
}

static void count_departure(const struct waiter *waiter)
{
	struct drain *drain;

	waiter->intake->stats.waiting--;
	LIST_FOREACH (drain, &waiter->intake->drains, in_drains)
		drain->left -= waiter->number <= drain->last;
}

/* Makes every transition. A waiter whose turn has been taken has no share any more. */
static void move(struct waiter *waiter, enum waiter_state to)
{
	struct intake *intake = waiter->intake;
	bool was_queued = is_in(waiter, IN_QUEUE), had_place = is_in(waiter, HAS_PLACE);

	ASSERT(moves[waiter->state] & 1u << to);
	if (waiter->state == WAITER_SERVED)
		TAILQ_REMOVE(&intake->served, waiter, in_served);
	waiter->state = to;
	if (was_queued && !is_in(waiter, IN_QUEUE)) {
		if (waiter->turn.share != NULL)
			write_turns_remove(&waiter->turn);
		count_departure(waiter);
	}
	if (had_place && !is_in(waiter, HAS_PLACE))
		hash_table_remove(&intake->places, &waiter->place);
	else if (!had_place && is_in(waiter, HAS_PLACE))
		hash_table_put(&intake->places, &waiter->place, fingerprint(waiter->turn.request));
	if (to == WAITER_SERVED)
		TAILQ_INSERT_TAIL(&intake->served, waiter, in_served);
	if (to == WAITER_ENDED)
		memory_free(waiter);
	else
		waiter_check(waiter);
}

/* Frees the waiter, and returns its reference to the request. */
static struct request *end_wait(struct waiter *waiter)
{
	struct request *request = detach(waiter);

	move(waiter, WAITER_ENDED);
	return request;
}

static void forget_served(struct intake *intake, int64_t now_ms)
{
	for (struct waiter *waiter = TAILQ_FIRST(&intake->served), *next;
	     waiter != NULL &&
	     (waiter->given_up_ms < now_ms || intake->places.count > 2 * LIMIT_WRITES_KEPT);
	     waiter = next) {
		next = TAILQ_NEXT(waiter, in_served);
		move(waiter, WAITER_ENDED);
	}
}

/* ---- late requests ---- */

/* Under lasting overload, every request reaches the front just before its deadline. Starting those would acknowledge nothing. */
static bool is_late(const struct intake *intake, const struct request *request)
{
	int64_t left_ms = request_left_ms(request);

	return request->answered || (2 * left_ms <= timeout_ms_of(request) &&
				     (double)left_ms < intake->budget.latency_ms * LATENCY_MARGIN +
							       LIMIT_WRITE_WINDOW_MS);
}

/*
 * Gives a late request a place and returns true, or notes that its connection is overloaded. No estimate can tell a brief
 * slowdown from a lasting one, so none is used.
 */
static bool try_keep_place(struct waiter *waiter)
{
	struct request *request = waiter->turn.request;
	int64_t now_ms = clock_monotonic_ms();
	struct intake *intake = waiter->intake;
	struct write_share *share = waiter->turn.share;

	if (!retries_at_half_time(waiter))
		return false;
	if (now_ms < share->sheds_until_ms || now_ms > waiter->given_up_ms ||
	    waiter->state == WAITER_BLOCKING || intake->waiting_bytes > LIMIT_PROPOSE_QUEUE_BYTES) {
		share->sheds_until_ms = now_ms + LIMIT_OVERLOAD_MEMORY_MS;
		return false;
	}
	if (waiter->state == WAITER_QUEUED)
		move(waiter, WAITER_KEPT);
	request->kept_until_ms = waiter->given_up_ms;
	/* Retries on a new connection must not be split between two shares. */
	session_requests(request->session)->grace_ends_ms = 0;
	return true;
}

static bool starts_without_retry(const struct request *request)
{
	return request->method->handle == method_append;
}

/* The deadline has come, or the session has gone. */
static void on_ended(struct request *request)
{
	struct waiter *waiter = request->handler;

	waiter_check(waiter);
	if (is_in(waiter, IN_QUEUE) && !request->answered && try_keep_place(waiter)) {
		request->maybe_proposed |= starts_without_retry(request);
		request_answer_timeout(request);
		return;
	}
	waiter->intake->stats.expired += !request->answered;
	(void)request_answer_if_unsure(request);
	request_release(end_wait(waiter));
}

/* Handles the turn of a late request. Returns true if it is to start; otherwise it is now BLOCKING, SKIPPED or freed. */
static bool handle_late_turn(struct waiter *waiter)
{
	struct request *request = waiter->turn.request;

	if (!try_keep_place(waiter)) {
		waiter->intake->stats.expired += request->answered;
		if (request->answered)
			request_release(end_wait(waiter));
		else /* a response before the deadline would only invite a retry */
			move(waiter, WAITER_SKIPPED);
		return false;
	}
	if (starts_without_retry(request))
		return true;
	int64_t until_ms = request->deadline.at_ms + LIMIT_RETRY_WAIT_MS;

	waiter->turn.not_before_ms =
		until_ms < waiter->given_up_ms ? until_ms : waiter->given_up_ms;
	move(waiter, WAITER_BLOCKING);
	request_answer_timeout(request);
	return false;
}

/* Takes the request and returns true if it is the retry of one that has a place. */
static bool try_take_place(struct intake *intake, struct request *request,
			   void (*here)(struct request *request))
{
	if (intake->places.count == 0 || !is_retried(request))
		return false;
	for (struct hash_table_link *link = hash_table_first(&intake->places, fingerprint(request));
	     link != NULL; link = hash_table_next(link)) {
		struct waiter *waiter = CONTAINER_OF(link, struct waiter, place);

		if (waiter->state == WAITER_SERVED) {
			move(waiter, WAITER_ENDED);
			here(request);
			return true;
		}
		if (waiter->turn.request->answered) {
			request_release(detach(waiter));
			attach(waiter, request);
			if (waiter->state == WAITER_BLOCKING)
				move(waiter, WAITER_KEPT);
			return true;
		}
	}
	return false;
}

/* ---- turns ---- */

static void update_budget(struct intake *intake)
{
	struct apply_load load;

	replica_get_load(intake->node->replica, &load);
	/* The window bounds the leader's own backlog, so only its flush sets a pace. */
	load.pace = pace_slower(store_pace(intake->node->store), intake->followers_pace);
	intake->budget.is_closed =
		memory_budgets.is_small && store_is_exhausted(intake->node->store);
	intake->budget.may_be_cold = !store_is_cached(intake->node->store);
	write_budget_update(&intake->budget, uv_now(intake->node->loop), &load);
	intake->turns.now_ms = (int64_t)intake->budget.now_ms;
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
	struct write_share *share = waiter->turn.share;
	int64_t now_ms = clock_monotonic_ms();

	waiter_check(waiter);
	intake->charged_ns += LIMIT_WRITE_NS_MIN;
	if (is_late(intake, request) && !handle_late_turn(waiter))
		return;
	bool leaves_place = waiter->state == WAITER_KEPT && starts_without_retry(request);

	if (leaves_place) {
		request->maybe_proposed = true;
		request->kept_until_ms = waiter->given_up_ms;
	}
	/* A client that keeps accepting responses has closed only its sending half. */
	if (request->input_ended_ms != 0 &&
	    (!has_own_timeout(request) || request->input_ended_ms < share->served_ms))
		request->input_ended_ms = has_own_timeout(request) ? share->served_ms : now_ms;
	if (request_answer_if_stale(request)) {
		request_release(end_wait(waiter));
		return;
	}
	share->served_ms = now_ms;
	write_turns_take(&waiter->turn);
	detach(waiter);
	move(waiter, leaves_place ? WAITER_SERVED : WAITER_ENDED);
	if (intake->node->access != NULL && access_refuses_again(request))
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

static void serve_up_to(struct intake *intake, uint64_t ns)
{
	struct write_turn *turn;

	write_turns_weigh(&intake->turns);
	intake->charged_ns = 0;
	while (intake->charged_ns < (int64_t)ns &&
	       (turn = write_turns_next(&intake->turns, &intake->budget)) != NULL)
		serve(intake, (struct waiter *)turn);
}

/* ---- planned changes of leader ---- */

static bool is_overloaded(const struct intake *intake)
{
	return clock_monotonic_ms() < intake->turns.overloaded_until_ms;
}

/* A callback can begin another drain, so the search starts again each time. */
static void end_drains(struct intake *intake)
{
	for (struct drain *drain = LIST_FIRST(&intake->drains); drain != NULL;) {
		if (drain->left > 0 && clock_monotonic_ms() < drain->until_ms &&
		    !is_overloaded(intake)) {
			drain = LIST_NEXT(drain, in_drains);
			continue;
		}
		LIST_REMOVE(drain, in_drains);
		drain->done(drain->arg);
		memory_free(drain);
		drain = LIST_FIRST(&intake->drains);
	}
}

void intake_drain(struct intake *intake, int64_t longest_ms, void (*done)(void *arg), void *arg)
{
	check_leadership(intake);
	if (intake->stats.waiting == 0 || longest_ms <= 0 || is_overloaded(intake)) {
		done(arg);
		return;
	}
	struct drain *drain = memory_alloc(sizeof *drain);

	*drain = (struct drain){.last = intake->stats.delayed,
				.left = intake->stats.waiting,
				.until_ms = clock_monotonic_ms() + longest_ms,
				.done = done,
				.arg = arg};
	LIST_INSERT_HEAD(&intake->drains, drain, in_drains);
}

/* ---- ticks ---- */

static void on_tick(uv_timer_t *timer)
{
	struct intake *intake = timer->data;

	check_leadership(intake);
	end_drains(intake);
	forget_served(intake, intake->stats.waiting == 0 ? INT64_MAX : clock_monotonic_ms());
	if (intake->stats.waiting == 0) {
		uv_timer_stop(timer);
		return;
	}
	update_budget(intake);
	uint64_t elapsed_ns = (intake->budget.now_ms - intake->ticked_ms) * 1000000;

	intake->ticked_ms = intake->budget.now_ms;
	/* One tick fills only a part of the window, so that one entry is replicated while another is applied. */
	serve_up_to(intake, write_budget_window_ns(&intake->budget) / 4 + elapsed_ns);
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

static void begin_wait(struct intake *intake, struct request *request,
		       void (*here)(struct request *request))
{
	struct waiter *waiter = memory_zeroed(1, sizeof *waiter);
	int64_t begun_ms = request->begun_ns / 1000000, call_ms = timeout_ms_of(request);

	waiter->intake = intake;
	waiter->here = here;
	attach(waiter, request);
	if (retries_at_half_time(waiter))
		call_ms *= 2;
	waiter->given_up_ms = begun_ms + call_ms;
	waiter->turn.at_risk_ms = begun_ms + call_ms / LIMIT_AT_RISK_PARTS;
	waiter->turn.overdue_ms = begun_ms + call_ms - call_ms / LIMIT_OVERDUE_PARTS;
	write_turns_add(&intake->turns, &waiter->turn);
	intake->stats.waiting++;
	waiter->number = ++intake->stats.delayed;
	intake->term = replica_term(intake->node->replica);
	if (uv_is_active((uv_handle_t *)&intake->timer))
		return;
	intake->ticked_ms = intake->budget.now_ms;
	uv_timer_start(&intake->timer, on_tick, 1, TICK_MS);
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
	if (try_take_place(intake, request, here))
		return;
	if ((request->write_kind != NULL && (request->method->flags & METHOD_RATE_LIMITED) != 0) ||
	    !TAILQ_EMPTY(&write_turns_share(&intake->turns, request)->turns))
		begin_wait(intake, request, here);
	else
		here(request);
}

void intake_charge(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, struct span item)
{
	struct write_charge *charge = &ticket->in_budget;
	struct write_share *share = NULL;

	write_budget_classify(&intake->budget, charge, item, request->params.size,
			      store_head(intake->node->store));
	if (charge->kind != CONDITION_NONE || intake->stats.waiting > 0) {
		share = write_turns_share(&intake->turns, request);
		/* Clients that have not authenticated may be unrelated. */
		charge->costs = share->key.account != 0 ? &share->parent->costs : &share->costs;
	}
	write_budget_charge(&intake->budget, charge);
	intake->charged_ns += charge->ns;
	ticket->in_turns = share != NULL
				   ? write_turns_charge(share, charge, intake->stats.waiting > 0)
				   : (struct turn_charge){0};
}

void intake_settle(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, uint64_t condition_ns)
{
	refresh_budget(intake);
	int64_t ns = write_budget_settle(&intake->budget, &ticket->in_budget, condition_ns);

	if (ticket->in_turns.share == NULL)
		return;
	request->activity->used.conditions += ticket->in_budget.kind != CONDITION_NONE;
	request->activity->used.condition_ns += condition_ns;
	write_turns_settle(&ticket->in_turns, ns, condition_ns);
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
	end_drains(intake);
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
