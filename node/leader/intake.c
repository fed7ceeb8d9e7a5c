#include "node/leader/intake.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/leader/forward.h"
#include "node/leader/reject.h"
#include "node/net/session.h"
#include "node/request/methods.h"

#include <uv.h>

#define TICK_MS 2u
/* One tick fills only a part of the window, so that one entry is replicated while another is applied. */
#define TICKS_PER_WINDOW 4u
#define TURN_NS_MIN      2000u /* about what the loop spends on any request */
#define SHARE_KEPT_MS    5000u
#define SHEDS_MS         3000 /* after a line's last late request */
#define SHARES_SEARCHED  64u  /* for a small write */

/* The start of a share, line or place. The numbers are those of an account, a session, and a forwarding node's session. */
struct keyed {
	struct hash_table_link link;
	struct key {
		uint64_t account, session, origin;
	} key;
};

struct waiter {
	struct intake *intake;
	struct request *request; /* one reference */
	void (*here)(struct request *request);
	struct line *line;   /* NULL: it only waits for its deadline */
	struct place *place; /* NULL until an attempt has timed out */
	bool is_read_ahead;
	TAILQ_ENTRY(waiter) in_line;
};

/* Where the retry of an append belongs. Its key has the account, and a hash of the first ID as the session. */
struct place {
	struct keyed keyed;
	struct waiter *
		waiter; /* NULL: the append has had its turn, so the retry only fetches its result */
	int64_t ends_ms; /* when the client gives up */
	TAILQ_ENTRY(place) in_served;
};

/* The waiting requests of one client connection. It exists while there are any. */
struct line {
	struct keyed keyed;
	struct write_share *share;
	TAILQ_HEAD(, waiter) waiters;
	TAILQ_ENTRY(line) in_share;
	int64_t served_ms; /* when a request last had its turn */
	int64_t sheds_until_ms;
};

struct write_share {
	struct keyed keyed;
	struct condition_costs costs;
	uint64_t due_ns; /* in virtual time */
	uint64_t used_ms;
	uint32_t waiting, in_flight;
	TAILQ_HEAD(, line) lines;
	TAILQ_ENTRY(write_share) in_turns, in_all;
};

struct intake {
	struct node *node;
	struct write_budget budget;
	struct intake_stats stats;
	struct hash_table shares, lines, places;
	TAILQ_HEAD(, place) served;
	TAILQ_HEAD(share_list, write_share) turns; /* those that have lines, by due_ns */
	struct share_list all;                     /* the last used comes last */
	uint32_t turn_count, read_ahead;
	uint64_t virtual_ns; /* the time that a share has got if it has always been waiting */
	uint64_t charged_ns; /* in this tick */
	uint64_t waiting_bytes, followers_pace, ticked_ms;
	uint64_t term; /* for which the requests wait */
	uv_timer_t timer;
};

/* ---- shares and lines ---- */

static bool is_key(const struct keyed *keyed, struct key key)
{
	return keyed->key.account == key.account && keyed->key.session == key.session &&
	       keyed->key.origin == key.origin;
}

static uint64_t hash_of(struct key key)
{
	return hash_table_hash_number(key.account << 48 ^ key.origin << 24 ^ key.session);
}

static void *find(const struct hash_table *table, struct key key)
{
	struct hash_table_link *link = hash_table_first(table, hash_of(key));

	while (link != NULL && !is_key((struct keyed *)link, key))
		link = hash_table_next(link);
	return link;
}

static void *add(struct hash_table *table, struct key key, size_t bytes)
{
	struct keyed *keyed = memory_zeroed(1, bytes);

	keyed->key = key;
	hash_table_put(table, &keyed->link, hash_of(key));
	return keyed;
}

static struct key connection_of(const struct request *request)
{
	struct key key = {0};

	if (request->session == NULL)
		return key;
	key.session = session_requests(request->session)->number;
	if (arguments_has(&request->arguments, ARGUMENT_FORWARD_BY) &&
	    session_serves_node(request->session)) {
		key.origin = forward_origin_of(request);
		/* Nodes before release 1.1 name only the account. */
		key.account = key.origin == 0 ? request->activity->number : 0;
	}
	return key;
}

static void forget_shares(struct intake *intake, uint64_t now_ms)
{
	for (struct write_share *share = TAILQ_FIRST(&intake->all), *next;
	     share != NULL && share->used_ms + SHARE_KEPT_MS < now_ms; share = next) {
		next = TAILQ_NEXT(share, in_all);
		if (share->waiting > 0 || share->in_flight > 0)
			continue;
		TAILQ_REMOVE(&intake->all, share, in_all);
		hash_table_remove(&intake->shares, &share->keyed.link);
		memory_free(share);
	}
}

static struct write_share *share_of(struct intake *intake, const struct request *request)
{
	uint64_t account = request->activity->number;
	struct key key = account != 0 ? (struct key){.account = account} : connection_of(request);
	struct write_share *share = TAILQ_LAST(&intake->all, share_list);

	if (share == NULL || !is_key(&share->keyed, key)) {
		share = find(&intake->shares, key);
		if (share != NULL) {
			TAILQ_REMOVE(&intake->all, share, in_all);
		} else {
			forget_shares(intake, intake->budget.now_ms);
			share = add(&intake->shares, key, sizeof *share);
			TAILQ_INIT(&share->lines);
		}
		TAILQ_INSERT_TAIL(&intake->all, share, in_all);
	}
	share->used_ms = intake->budget.now_ms;
	return share;
}

/* Makes the share due `ns` later, and moves it to its place among those that wait. An idle share saves up no time. */
static void reschedule(struct intake *intake, struct write_share *share, uint64_t ns)
{
	if (TAILQ_IS_LINKED(share, in_turns)) {
		TAILQ_UNLINK(&intake->turns, share, in_turns);
		intake->turn_count--;
	} else if (share->due_ns < intake->virtual_ns) {
		share->due_ns = intake->virtual_ns;
	}
	share->due_ns += ns;
	if (share->waiting == 0)
		return;
	struct write_share *before = TAILQ_LAST(&intake->turns, share_list);

	while (before != NULL && before->due_ns > share->due_ns)
		before = TAILQ_PREV(before, share_list, in_turns);
	if (before == NULL)
		TAILQ_INSERT_HEAD(&intake->turns, share, in_turns);
	else
		TAILQ_INSERT_AFTER(&intake->turns, before, share, in_turns);
	intake->turn_count++;
}

static struct waiter *first_of(const struct write_share *share)
{
	return TAILQ_FIRST(&TAILQ_FIRST(&share->lines)->waiters);
}

static void free_place(struct intake *intake, struct place *place)
{
	hash_table_remove(&intake->places, &place->keyed.link);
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

static void leave_line(struct waiter *waiter)
{
	struct intake *intake = waiter->intake;
	struct line *line = waiter->line;
	struct write_share *share = line->share;

	if (waiter->place != NULL)
		free_place(intake, waiter->place);
	waiter->place = NULL;
	waiter->line = NULL;
	waiter->request->activity->writes_waiting--;
	intake->stats.waiting--;
	intake->waiting_bytes -= waiter->request->params.size;
	TAILQ_REMOVE(&line->waiters, waiter, in_line);
	if (TAILQ_EMPTY(&line->waiters)) {
		TAILQ_REMOVE(&share->lines, line, in_share);
		hash_table_remove(&intake->lines, &line->keyed.link);
		memory_free(line);
	}
	if (--share->waiting == 0)
		reschedule(intake, share, 0);
}

/* Frees the waiter, and returns its reference to the request. */
static struct request *end_wait(struct waiter *waiter)
{
	struct request *request = waiter->request;

	if (waiter->line != NULL)
		leave_line(waiter);
	waiter->intake->read_ahead -= waiter->is_read_ahead;
	if (request->session != NULL)
		session_requests(request->session)->read_ahead -= waiter->is_read_ahead;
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

static struct key place_of(const struct request *request)
{
	return (struct key){.account = request->activity->number,
			    .session = hash_table_hash(forward_first_id(&request->arguments))};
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
	const struct request *request = waiter->request;
	int64_t now_ms = clock_monotonic_ms(), timeout_ms = timeout_ms_of(request);
	int64_t ends_ms = waiter->place != NULL ? waiter->place->ends_ms
						: request->deadline.at_ms + timeout_ms;
	struct intake *intake = waiter->intake;
	struct line *line = waiter->line;

	if (!waiter->is_read_ahead || !is_retried(request))
		return false;
	if (now_ms < line->sheds_until_ms || now_ms > ends_ms ||
	    intake->waiting_bytes > LIMIT_PROPOSE_QUEUE_BYTES) {
		line->sheds_until_ms = now_ms + SHEDS_MS;
		return false;
	}
	if (waiter->place == NULL) {
		waiter->place = add(&intake->places, place_of(request), sizeof *waiter->place);
		waiter->place->waiter = waiter;
		waiter->place->ends_ms = ends_ms;
	}
	return true;
}

/* The deadline has come, or the session has gone. */
static void on_ended(struct request *request)
{
	struct waiter *waiter = request->handler;

	if (waiter->line != NULL && !request->answered && keeps_order(waiter)) {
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
	write_budget_update(&intake->budget, uv_now(intake->node->loop), &load);
}

static void refresh_budget(struct intake *intake)
{
	if (intake->budget.now_ms != uv_now(intake->node->loop))
		update_budget(intake);
}

static void serve(struct intake *intake, struct write_share *share)
{
	struct waiter *waiter = first_of(share);
	struct request *request = waiter->request;
	void (*here)(struct request *) = waiter->here;
	struct line *line = waiter->line;
	int64_t now_ms = clock_monotonic_ms();

	if (is_late(intake, request) && !keeps_order(waiter)) {
		intake->stats.expired += request->answered;
		if (request->answered)
			request_release(end_wait(waiter));
		else
			leave_line(waiter); /* an earlier response would only invite a retry */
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
	TAILQ_REMOVE(&share->lines, line, in_share);
	TAILQ_INSERT_TAIL(&share->lines, line, in_share);
	if (intake->virtual_ns < share->due_ns && share == TAILQ_FIRST(&intake->turns))
		intake->virtual_ns = share->due_ns;
	end_wait(waiter);
	reschedule(intake, share, TURN_NS_MIN);
	intake->charged_ns += TURN_NS_MIN;
	if (is_stale || (intake->node->access != NULL && access_refuses_again(request)))
		request_release(request);
	else
		here(request);
}

static struct write_share *next_share(const struct intake *intake)
{
	struct write_share *share = TAILQ_FIRST(&intake->turns);

	for (uint32_t i = 0; share != NULL && i < SHARES_SEARCHED; i++) {
		struct line *line = TAILQ_FIRST(&share->lines);

		if (write_budget_admits(&intake->budget, first_of(share)->request->params.size))
			return share;
		if (!write_budget_admits(&intake->budget, 0))
			break;
		/* Another of its lines may have a small write for the next tick. */
		TAILQ_REMOVE(&share->lines, line, in_share);
		TAILQ_INSERT_TAIL(&share->lines, line, in_share);
		share = TAILQ_NEXT(share, in_turns);
	}
	return NULL;
}

/* Rejects the waiting requests if the leadership for which they wait has ended. */
static void check_leadership(struct intake *intake)
{
	struct node *node = intake->node;

	if (TAILQ_EMPTY(&intake->turns) || (!node->stopping && replica_is_leader(node->replica) &&
					    replica_term(node->replica) == intake->term))
		return;
	while (!TAILQ_EMPTY(&intake->turns)) {
		struct request *request = end_wait(first_of(TAILQ_FIRST(&intake->turns)));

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
	struct write_share *share;

	check_leadership(intake);
	forget_served(intake, TAILQ_EMPTY(&intake->turns) ? INT64_MAX : clock_monotonic_ms());
	if (TAILQ_EMPTY(&intake->turns)) {
		uv_timer_stop(timer);
		return;
	}
	update_budget(intake);
	uint64_t most_ns = write_budget_window_ns(&intake->budget) / TICKS_PER_WINDOW +
			   (intake->budget.now_ms - intake->ticked_ms) * 1000000;

	intake->ticked_ms = intake->budget.now_ms;
	intake->charged_ns = 0;
	while (intake->charged_ns < most_ns && (share = next_share(intake)) != NULL)
		serve(intake, share);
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
 * A timeout starts when the node reads the request. That suits a client that relies on TCP's back-pressure. The libraries and
 * forwarding nodes count from the call, so their requests must not grow old in the socket.
 */
static bool counts_from_call(const struct request *request)
{
	return session_serves_node(request->session) ||
	       (request->arguments.strict &&
		arguments_has(&request->arguments, ARGUMENT_TIMEOUT_MS));
}

static void begin_wait(struct intake *intake, struct line *line, struct request *request,
		       void (*here)(struct request *request))
{
	struct waiter *waiter = memory_zeroed(1, sizeof *waiter);

	if (line == NULL) {
		line = add(&intake->lines, connection_of(request), sizeof *line);
		line->share = share_of(intake, request);
		TAILQ_INIT(&line->waiters);
		TAILQ_INSERT_TAIL(&line->share->lines, line, in_share);
	}
	*waiter = (struct waiter){.intake = intake, .request = request, .here = here, .line = line};
	waiter->is_read_ahead = intake->read_ahead < INTAKE_READ_AHEAD && counts_from_call(request);
	intake->read_ahead += waiter->is_read_ahead;
	session_requests(request->session)->read_ahead += waiter->is_read_ahead;
	TAILQ_INSERT_TAIL(&line->waiters, waiter, in_line);
	if (line->share->waiting++ == 0)
		reschedule(intake, line->share, 0);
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
	struct place *place = intake->places.count > 0 && is_retried(request)
				      ? find(&intake->places, place_of(request))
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
	if (!earlier->request->answered)
		return false;
	begin_wait(intake, earlier->line, request, here);
	place->waiter = request->handler;
	place->waiter->place = place;
	TAILQ_REMOVE(&earlier->line->waiters, place->waiter, in_line);
	TAILQ_INSERT_BEFORE(earlier, place->waiter, in_line);
	earlier->place = NULL;
	request_release(end_wait(earlier));
	return true;
}

void intake_enter(struct intake *intake, struct request *request,
		  void (*here)(struct request *request))
{
	refresh_budget(intake);
	if ((TAILQ_EMPTY(&intake->turns) &&
	     write_budget_admits(&intake->budget, request->params.size)) ||
	    request->answered || may_overtake(request)) {
		here(request);
		return;
	}
	check_leadership(intake);
	if (takes_place(intake, request, here))
		return;
	struct line *line = find(&intake->lines, connection_of(request));

	if (line != NULL ||
	    (request->write_kind != NULL && (request->method->flags & METHOD_RATE_LIMITED) != 0))
		begin_wait(intake, line, request, here);
	else
		here(request);
}

void intake_charge(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, struct span item)
{
	struct write_share *share = share_of(intake, request);

	ticket->share = share;
	ticket->charge = write_budget_charge(&intake->budget, &share->costs, item,
					     store_head(intake->node->store));
	share->in_flight++;
	if (intake->turn_count == 0)
		return;
	uint64_t ns =
		write_budget_bytes_ns(&intake->budget, item.size) + ticket->charge.condition_ns;

	reschedule(intake, share, ns);
	intake->charged_ns += ns;
	/* Otherwise, a stream of new connections would always come before those that wait. */
	if (share->waiting == 0)
		intake->virtual_ns += ns / (intake->turn_count + 1) / 2;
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
	TAILQ_INIT(&intake->turns);
	TAILQ_INIT(&intake->all);
	TAILQ_INIT(&intake->served);
	uv_timer_init(node->loop, &intake->timer);
	intake->timer.data = intake;
	return intake;
}

void intake_free(struct intake *intake)
{
	forget_shares(intake, UINT64_MAX);
	hash_table_close(&intake->shares);
	hash_table_close(&intake->lines);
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
