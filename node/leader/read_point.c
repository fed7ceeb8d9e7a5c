/* Up to which position a read must see, and waiting until this node has come that far. */
#include "node/leader/read_point.h"
#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/list.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/leader/peer_client.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "node/request/misspelled.h"

#include <uv.h>

/* Between two tries to ask. */
#define RETRY_MS 20
/* Between two looks at whether the leader that was asked still leads. */
#define CHECK_MS 100
/* A leader that has not answered the question for so long is asked over a new connection. */
#define SILENCE_MS 3000

/* One question for a barrier. It lives until it is answered, also when its read points have gone. */
struct question {
	struct peer_call call;
	struct read_points *read_points; /* NULL: abandoned */
};

TAILQ_HEAD(queue, waiter);

struct read_points {
	struct node *node;
	struct waiter **heap; /* waiting for a position, the lowest first */
	size_t count, capacity;
	struct queue arriving; /* these wait for the next question */
	struct queue asking;   /* these wait for the question that is out */
	struct queue early;    /* these wait for this node to join, and then for their position */
	struct question *question;
	bool asked_elsewhere;
	int64_t asked_ms, checked_ms;
	bool retrying;              /* a try is due when the timer fires */
	struct peer_client *leader; /* NULL: none yet */
	char leader_address[ADDRESS_TEXT_BYTES];
	uv_timer_t timer; /* runs while there is a question elsewhere, or a try is due */
};

static void ask(struct read_points *read_points);

/* ---- the argument ---- */

static bool read_consistency(const msgpack_object *value, struct consistency *consistency)
{
	if (mp_equals(value, "linearizable"))
		consistency->kind = CONSISTENCY_LINEARIZABLE;
	else if (mp_whole(mp_get(value, "at_least"), &consistency->position))
		consistency->kind = CONSISTENCY_AT_LEAST;
	else
		return mp_equals(value, "local");
	return true;
}

bool consistency_needs_barrier(struct node *node)
{
	const struct replica_status *status = node_replica_status(node);

	return status->role != REPLICA_LEADER || !status->has_applied_term;
}

/* A node outside the cluster rejects a local read at once, and says why. */
static enum consistency_kind default_kind(const struct request *request)
{
	const struct replica_status *status = node_replica_status(request->node);

	if (request->session == NULL || !session_is_http(request->session) || status->joining ||
	    status->removed)
		return CONSISTENCY_LOCAL;
	return consistency_needs_barrier(request->node) ? CONSISTENCY_LINEARIZABLE
							: CONSISTENCY_LOCAL;
}

bool consistency_from_request(struct request *request, struct consistency *consistency)
{
	struct span raw = {0};

	*consistency = (struct consistency){.kind = CONSISTENCY_LOCAL};
	if (!arguments_find(&request->arguments, "consistency", &raw)) {
		consistency->kind = default_kind(request);
		return true;
	}
	MP_UNPACK(value, raw);

	if (misspelled_in_consistency(request, value))
		return false;
	if (read_consistency(value, consistency))
		return true;
	request_answer_invalid(request, "consistency",
			       "invalid parameter 'consistency': expected \"local\", "
			       "\"linearizable\" or {at_least: position}");
	return false;
}

/* ---- queues, and the heap of positions ---- */

static struct waiter *queue_take(struct queue *queue)
{
	struct waiter *waiter = TAILQ_FIRST(queue);

	if (waiter != NULL)
		TAILQ_REMOVE(queue, waiter, entry);
	return waiter;
}

static void heap_set(struct read_points *read_points, size_t place, struct waiter *waiter)
{
	read_points->heap[place] = waiter;
	waiter->place = place;
}

static void heap_up(struct read_points *read_points, size_t place, struct waiter *waiter)
{
	while (place > 0 && read_points->heap[(place - 1) / 2]->position > waiter->position) {
		heap_set(read_points, place, read_points->heap[(place - 1) / 2]);
		place = (place - 1) / 2;
	}
	heap_set(read_points, place, waiter);
}

static void heap_down(struct read_points *read_points, size_t place, struct waiter *waiter)
{
	for (size_t child; (child = place * 2 + 1) < read_points->count; place = child) {
		if (child + 1 < read_points->count &&
		    read_points->heap[child + 1]->position < read_points->heap[child]->position)
			child++;
		if (read_points->heap[child]->position >= waiter->position)
			break;
		heap_set(read_points, place, read_points->heap[child]);
	}
	heap_set(read_points, place, waiter);
}

static void heap_add(struct read_points *read_points, struct waiter *waiter)
{
	ASSERT(waiter->position > 0);
	if (read_points->count == read_points->capacity) {
		read_points->capacity = read_points->capacity == 0 ? 64 : read_points->capacity * 2;
		read_points->heap = memory_resize(read_points->heap,
						  read_points->capacity * sizeof(struct waiter *));
	}
	read_points->count++;
	read_points->node->awaited_by.reads = true;
	heap_up(read_points, read_points->count - 1, waiter);
}

static void heap_remove(struct read_points *read_points, struct waiter *waiter)
{
	struct waiter *last = read_points->heap[--read_points->count];
	size_t place = waiter->place;

	ASSERT(place <= read_points->count &&
	       (read_points->heap[place] == waiter || last == waiter));
	if (read_points->count == 0)
		read_points->node->awaited_by.reads = false;
	if (last == waiter)
		return;
	heap_down(read_points, place, last);
	heap_up(read_points, last->place, last);
}

/* The heap has the waiters with a position, the lowest first; those that wait for a barrier are in the queues. */
static void read_points_check(const struct read_points *read_points)
{
	ASSERT(read_points->count <= read_points->capacity);
	ASSERT((read_points->count > 0) == read_points->node->awaited_by.reads);
	ASSERT(read_points->count == 0 ||
	       (read_points->heap[0]->place == 0 && read_points->heap[0]->position > 0));
}

/* ---- waiters ---- */

/*
 * Returns the position that the head must reach for a waiter. A store that is catching up may have passed the wanted position
 * and still lack what the log had there. Users and tokens are never removed, so they are never missing.
 */
static uint64_t position_needed(const struct read_points *read_points, const struct waiter *waiter,
				uint64_t wanted)
{
	uint64_t complete_from = store_complete_from(read_points->node->store);

	return wanted < complete_from && !waiter->accounts_only ? complete_from : wanted;
}

/*
 * The leader has told the position that a linearizable read must see. It is reached already, or waited for like any
 * other position.
 */
static void waiter_set_position(struct read_points *read_points, struct waiter *waiter,
				uint64_t position)
{
	position = position_needed(read_points, waiter, position);
	if (store_head(read_points->node->store) >= position) {
		waiter->done(waiter, true);
		return;
	}
	waiter->position = position;
	heap_add(read_points, waiter);
}

static void answer_not_reached(struct read_points *read_points, struct waiter *waiter)
{
	char message[240] = NODE_REMOVED_MESSAGE;
	bool removed = node_replica_status(read_points->node)->removed;

	if (!removed && waiter->awaits_join)
		snprintf(message, sizeof message, NODE_FORMING_MESSAGE);
	else if (!removed)
		snprintf(message, sizeof message,
			 "this node has applied positions up to %llu and did not reach position "
			 "%llu in time",
			 (unsigned long long)store_head(read_points->node->store),
			 (unsigned long long)waiter->position);
	request_answer_not_ready(waiter->request, removed ? 0 : waiter->position, message);
}

static void answer_no_barrier(struct read_points *read_points, struct waiter *waiter)
{
	const struct replica_status *status = node_replica_status(read_points->node);
	bool known = status->leader_id != 0 && !status->removed;
	struct buffer error;

	buffer_init(&error);
	error_answer_begin(
		&error, status->removed ? 2 : 1, known ? STATUS_TIMEOUT : STATUS_NO_LEADER,
		known             ? "the leader did not confirm the read in time"
		: status->removed ? NODE_REMOVED_MESSAGE
				  : "no leader is known, so the read cannot be confirmed");
	if (known) {
		mp_put_string(&error, "outcome", "none");
	} else {
		mp_put_u64(&error, "retry_after_ms",
			   read_points->node->settings.election_timeout_ms);
	}
	if (status->removed) {
		mp_put_string(&error, "reason", NODE_REMOVED_REASON);
	}
	request_answer_error_map(waiter->request, buffer_span(&error));
	buffer_close(&error);
}

void read_points_give_up(struct read_points *read_points, struct waiter *waiter)
{
	bool asked = waiter->request != NULL && !waiter->request->answered;

	if (waiter->awaits_join || waiter->position > 0) {
		if (waiter->awaits_join)
			TAILQ_REMOVE(&read_points->early, waiter, entry);
		else
			heap_remove(read_points, waiter);
		if (asked)
			answer_not_reached(read_points, waiter);
		return;
	}
	struct queue *queue = waiter->asking ? &read_points->asking : &read_points->arriving;

	TAILQ_REMOVE(queue, waiter, entry);
	if (asked)
		answer_no_barrier(read_points, waiter);
}

/* ---- time ---- */

static void timer_fired(uv_timer_t *timer);

static void wake_in(struct read_points *read_points, uint64_t after_ms)
{
	/* libuv counts from its own time, which may be old. */
	uv_update_time(read_points->node->loop);
	uv_timer_start(&read_points->timer, timer_fired, after_ms, 0);
}

/* A leader that has been replaced, or is silent, will not answer: the question fails, and is asked again. */
static void check_question(struct read_points *read_points, int64_t now)
{
	if (read_points->question == NULL || !read_points->asked_elsewhere)
		return;
	const char *leader = node_replica_status(read_points->node)->leader_address;

	/* Time in which this process did not run is not the leader's silence. A new connection would take even longer. */
	if (now - read_points->checked_ms > CHECK_MS)
		read_points->asked_ms += now - read_points->checked_ms - CHECK_MS;
	read_points->checked_ms = now;
	if (strcmp(leader, read_points->leader_address) == 0 &&
	    now - read_points->asked_ms < SILENCE_MS)
		return;
	struct peer_client *old = read_points->leader;

	read_points->leader = NULL;
	read_points->leader_address[0] = '\0';
	peer_client_free(old); /* ends the question, as one that failed */
	ASSERT(read_points->question == NULL);
}

static void retry_if_due(struct read_points *read_points)
{
	if (!read_points->retrying)
		return;
	read_points->retrying = false;
	ask(read_points);
}

/* A node that was removed can ask nobody any more, and will reach no further position. */
static void refuse_if_removed(struct read_points *read_points)
{
	struct waiter *waiter;

	if (!node_replica_status(read_points->node)->removed)
		return;
	while (read_points->count > 0) {
		waiter = read_points->heap[0];
		heap_remove(read_points, waiter);
		if (waiter->request != NULL)
			answer_not_reached(read_points, waiter);
		waiter->done(waiter, false);
	}
	while (read_points->question == NULL &&
	       (waiter = queue_take(&read_points->arriving)) != NULL) {
		if (waiter->request != NULL)
			answer_no_barrier(read_points, waiter);
		waiter->done(waiter, false);
	}
}

static void timer_fired(uv_timer_t *timer)
{
	struct read_points *read_points = CONTAINER_OF(timer, struct read_points, timer);

	check_question(read_points, clock_monotonic_ms());
	refuse_if_removed(read_points);
	retry_if_due(read_points);
	if (read_points->question != NULL && read_points->asked_elsewhere)
		wake_in(read_points, CHECK_MS);
}

/* ---- barriers ---- */

static void question_failed(struct read_points *read_points)
{
	for (struct waiter *at = TAILQ_FIRST(&read_points->asking); at != NULL;
	     at = TAILQ_NEXT(at, entry))
		at->asking = false;
	/* All wait for the next question, those of the failed one first. */
	TAILQ_CONCAT(&read_points->asking, &read_points->arriving, entry);
	TAILQ_CONCAT(&read_points->arriving, &read_points->asking, entry);
	if (TAILQ_EMPTY(&read_points->arriving))
		return;
	read_points->retrying = true;
	wake_in(read_points, RETRY_MS);
}

static void question_answered(struct read_points *read_points, uint64_t position, uint64_t accounts)
{
	struct waiter *waiter;

	while ((waiter = queue_take(&read_points->asking)) != NULL)
		waiter_set_position(read_points, waiter,
				    waiter->accounts_only ? accounts : position);
	ask(read_points);
}

/* Frees the question. NULL: its read points have gone. */
static struct read_points *question_end(struct question *question)
{
	struct read_points *read_points = question->read_points;

	if (read_points != NULL)
		read_points->question = NULL;
	memory_free(question);
	return read_points;
}

static void answered_here(void *arg, uint64_t position)
{
	struct read_points *read_points = question_end(arg);

	if (read_points == NULL)
		return;
	if (position == REPLICA_NOT_LEADER)
		question_failed(read_points);
	else
		question_answered(read_points, position, position);
}

static void answered_elsewhere(struct peer_call *call, enum peer_result result, struct span error,
			       struct span value)
{
	struct read_points *read_points = question_end(CONTAINER_OF(call, struct question, call));
	MP_UNPACK(point, value);
	uint64_t position, accounts;

	if (read_points == NULL)
		return;
	if (result != PEER_ANSWERED || error.size > 0 ||
	    !mp_whole(mp_get(point, "position"), &position) ||
	    !mp_whole(mp_get(point, "accounts"), &accounts)) {
		question_failed(read_points);
		return;
	}
	question_answered(read_points, position, accounts);
}

static void ask_elsewhere(struct read_points *read_points, const struct replica_status *status)
{
	struct question *question = read_points->question;
	struct buffer params;

	if (read_points->leader == NULL ||
	    strcmp(read_points->leader_address, status->leader_address) != 0) {
		if (read_points->leader != NULL)
			peer_client_free(read_points->leader);
		memcpy(read_points->leader_address, status->leader_address,
		       sizeof read_points->leader_address);
		read_points->leader =
			peer_client_new(read_points->node->loop, read_points->node->identity,
					read_points->leader_address);
	}
	buffer_init(&params);
	mp_write_map(&params, 1);
	mp_put_u64(&params, "timeout_ms", SILENCE_MS);
	question->call.done = answered_elsewhere;
	peer_client_call(read_points->leader, &question->call, "$read_barrier",
			 buffer_span(&params));
	buffer_close(&params);
}

/* Asks one question for all reads that have arrived. */
static void ask(struct read_points *read_points)
{
	const struct replica_status *status = node_replica_status(read_points->node);
	bool here = replica_is_leader(read_points->node->replica);

	if (read_points->question != NULL || TAILQ_EMPTY(&read_points->arriving))
		return;
	/* A removed node could still get a barrier, but not the entries before it. */
	if (!here &&
	    (status->removed || status->leader_id == 0 || status->leader_address[0] == '\0' ||
	     status->leader_id == read_points->node->settings.node_id)) {
		question_failed(read_points);
		return;
	}
	ASSERT(TAILQ_EMPTY(&read_points->asking));
	TAILQ_CONCAT(&read_points->asking, &read_points->arriving, entry);
	for (struct waiter *at = TAILQ_FIRST(&read_points->asking); at != NULL;
	     at = TAILQ_NEXT(at, entry))
		at->asking = true;
	read_points->question = memory_zeroed(1, sizeof *read_points->question);
	read_points->question->read_points = read_points;
	read_points->asked_ms = read_points->checked_ms = clock_monotonic_ms();
	read_points->asked_elsewhere = !here;
	if (here) {
		replica_read_barrier(read_points->node->replica, answered_here,
				     read_points->question);
	} else {
		ask_elsewhere(read_points, status);
		wake_in(read_points, CHECK_MS);
	}
}

/* Ends the wait for the join, if this node has joined or has been removed. */
static void release_early(struct read_points *read_points)
{
	const struct replica_status *status = node_replica_status(read_points->node);
	const bool is_removed = status->removed;
	struct waiter *waiter;

	if (status->joining && !is_removed)
		return;
	while ((waiter = queue_take(&read_points->early)) != NULL) {
		waiter->awaits_join = false;
		if (!is_removed) {
			waiter_set_position(read_points, waiter, waiter->position);
			continue;
		}
		if (waiter->request != NULL)
			answer_not_reached(read_points, waiter);
		waiter->done(waiter, false);
	}
}

void read_points_role_changed(struct read_points *read_points)
{
	read_points_check(read_points);
	release_early(read_points);
	check_question(read_points, clock_monotonic_ms());
	refuse_if_removed(read_points);
	retry_if_due(read_points);
}

/* ---- public ---- */

struct read_points *read_points_new(struct node *node)
{
	struct read_points *read_points = memory_zeroed(1, sizeof *read_points);

	uv_timer_init(node->loop, &read_points->timer);
	read_points->node = node;
	TAILQ_INIT(&read_points->arriving);
	TAILQ_INIT(&read_points->asking);
	TAILQ_INIT(&read_points->early);
	return read_points;
}

static void timer_closed(uv_handle_t *handle)
{
	struct read_points *read_points = CONTAINER_OF(handle, struct read_points, timer);

	memory_free(read_points->heap);
	memory_free(read_points);
}

static void refuse(struct waiter *waiter)
{
	if (waiter->request != NULL)
		request_answer_error(waiter->request, STATUS_SHUTTING_DOWN, "the node is stopping");
	waiter->done(waiter, false);
}

void read_points_free(struct read_points *read_points)
{
	struct waiter *waiter;

	if (read_points == NULL)
		return;
	if (read_points->question != NULL)
		read_points->question->read_points = NULL;
	read_points->question = NULL;
	while (read_points->count > 0) {
		waiter = read_points->heap[0];
		heap_remove(read_points, waiter);
		refuse(waiter);
	}
	while ((waiter = queue_take(&read_points->asking)) != NULL ||
	       (waiter = queue_take(&read_points->early)) != NULL ||
	       (waiter = queue_take(&read_points->arriving)) != NULL)
		refuse(waiter);
	if (read_points->leader != NULL)
		peer_client_free(read_points->leader);
	uv_close((uv_handle_t *)&read_points->timer, timer_closed);
}

bool read_points_add(struct read_points *read_points, struct waiter *waiter,
		     struct consistency consistency)
{
	bool barrier = consistency.kind == CONSISTENCY_LINEARIZABLE ||
		       (consistency.kind == CONSISTENCY_ACCOUNTS && consistency.position == 0);

	read_points_check(read_points);
	waiter->accounts_only = consistency.kind == CONSISTENCY_ACCOUNTS;
	consistency.position = position_needed(read_points, waiter, consistency.position);
	waiter->awaits_join = consistency.kind == CONSISTENCY_AT_LEAST &&
			      node_replica_status(read_points->node)->joining;
	if (waiter->awaits_join) {
		waiter->position = consistency.position;
		TAILQ_INSERT_TAIL(&read_points->early, waiter, entry);
		return false;
	}
	if (consistency.kind == CONSISTENCY_LOCAL ||
	    (!barrier && store_head(read_points->node->store) >= consistency.position))
		return true;
	waiter->asking = false;
	waiter->position = barrier ? 0 : consistency.position;
	if (!barrier) {
		heap_add(read_points, waiter);
		return false;
	}
	TAILQ_INSERT_TAIL(&read_points->arriving, waiter, entry);
	if (!read_points->retrying)
		ask(read_points);
	return false;
}

void read_points_advance(struct read_points *read_points, uint64_t head)
{
	read_points_check(read_points);
	while (read_points->count > 0 && read_points->heap[0]->position <= head) {
		struct waiter *waiter = read_points->heap[0];

		heap_remove(read_points, waiter);
		waiter->position = position_needed(read_points, waiter, waiter->position);
		if (waiter->position <= head)
			waiter->done(waiter, true);
		else
			heap_add(read_points, waiter);
	}
}

/* ---- what the same connection wrote ---- */

static void held_done(struct waiter *waiter, bool reached)
{
	struct request *request = waiter->request;

	request->ended = NULL;
	request->handler = NULL;
	memory_free(waiter);
	if (reached)
		request->method->handle(request);
	else
		request_release(request);
}

static void held_ended(struct request *request)
{
	struct waiter *waiter = request->handler;

	read_points_give_up(request->node->read_points, waiter);
	held_done(waiter, false);
}

/* A read that names another consistency waits for that alone. */
static bool is_local(const struct request *request)
{
	struct span raw;

	if (!arguments_find(&request->arguments, "consistency", &raw))
		return true;
	MP_UNPACK(value, raw);

	return mp_equals(value, "local");
}

bool read_points_await_own_writes(struct read_points *read_points, struct request *request)
{
	uint64_t written = session_own_position(request->session);

	ASSERT(request->ended == NULL);
	if (written <= store_head(read_points->node->store) || !is_local(request))
		return false;
	struct waiter *waiter = memory_alloc(sizeof *waiter);

	*waiter = (struct waiter){.request = request, .done = held_done, .position = written};
	request->handler = waiter;
	request->ended = held_ended;
	heap_add(read_points, waiter);
	return true;
}

/* ---- nodes outside the cluster ---- */

bool read_points_refuse_outside(struct request *request)
{
	const struct replica_status *status = node_replica_status(request->node);

	if (!status->joining && !status->removed)
		return false;
	request_answer_not_ready(request, 0,
				 status->removed ? NODE_REMOVED_MESSAGE : NODE_FORMING_MESSAGE);
	return true;
}

/* ---- the leader's side ---- */

static void barrier_ready(void *arg, uint64_t position)
{
	struct request *request = arg;
	struct access *access = request->node->access;
	struct buffer result;

	if (position == REPLICA_NOT_LEADER) {
		request_answer_error(request, STATUS_NOT_LEADER,
				     "this node is no longer the leader");
	} else {
		buffer_init(&result);
		mp_write_map(&result, 2);
		mp_put_u64(&result, "position", position);
		mp_put_u64(&result, "accounts",
			   access != NULL ? access_position(access) : position);
		request_answer_result(request, buffer_span(&result));
		buffer_close(&result);
	}
	request_release(request);
}

void method_read_barrier(struct request *request)
{
	ASSERT(!request->answered);
	if (replica_is_leader(request->node->replica)) {
		replica_read_barrier(request->node->replica, barrier_ready, request);
		return;
	}
	request_answer_error(request, STATUS_NOT_LEADER, "this node is not the leader");
	request_release(request);
}
