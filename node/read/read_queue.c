/*
 * When each read runs: on the loop at once, or on a worker as soon as its session and the node have room for its
 * result.
 *
 * Accounts (node/core/activity.h) take turns twice: at the node's memory for results, where the sessions of each account also take
 * turns, and at the workers, where each account has a lane for reads.
 */
#include "node/read/read_job.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/core/page_pool.h"

#include <errno.h>
#include <uv.h>

/* What a read may come to that names no bytes: one record. */
#define SINGLE_READ_BYTES RECORD_BYTES_MAX

/*
 * Short reads that share one worker: few enough that other workers, the loop and the clients have something to do
 * meanwhile.
 */
#define GROUP_READS 8u
#define GROUP_BYTES (256 * KIB)
#define GROUP_NS    500000

/* Accounts that hold less than LIGHT_BYTES may use the reserve, so they need not wait for slow reads of others to finish. */
#define RESERVE_BYTES (memory_budgets.read_bytes / 4)
#define LIGHT_BYTES   (16 * MIB)

/*
 * The reads of one account on one connection. An HTTP/2 connection has a session for each request, and a proxy may put several
 * accounts on it. Freed when there are no reads.
 */
struct session_reads {
	struct hash_table_link link; /* by connection and account */
	uint64_t connection, account;
	struct read_job *first, *last; /* these wait in the queue */
	uint32_t running;
	size_t running_bytes; /* the most that their pages may come to */
	struct session
		*drains; /* whose client must read before the first job starts; may be NULL */
	struct session_drain drain;
	struct activity
		*waits_in; /* for the node's memory; one reference; NULL: it does not wait */
	TAILQ_ENTRY(session_reads) in_activity;
};

struct read_queue {
	struct node *node;
	struct hash_table sessions;
	TAILQ_HEAD(, activity) waiting; /* those with sessions that wait for memory */
	uint64_t running_bytes;
	/* active while the loop's next turn has something to do here; closes later than the queue */
	uv_idle_t *turn;
	struct read_job *group_first,
		*group_last;  /* short reads that began in this turn of the loop */
	uint32_t group_count; /* fewer than GROUP_READS */
	size_t at_once_bytes; /* of answers that the loop has given itself in this turn */
	struct read_queue_status status;
};

static void session_reads_run(struct read_queue *queue, struct session_reads *reads);

/* Each read that runs holds some of the node's memory for pages, and all of them together no more than there is. */
static void read_queue_check(const struct read_queue *queue)
{
	ASSERT((queue->status.running == 0) == (queue->running_bytes == 0));
	ASSERT(queue->running_bytes <= memory_budgets.read_bytes);
	ASSERT((queue->group_first == NULL) == (queue->group_count == 0));
	ASSERT(queue->group_count < GROUP_READS);
}

/* ---- on a worker ---- */

static void submit(struct read_job *job)
{
	workers_submit(job->queue->node->workers, &job->request->activity->lanes[LANE_READS],
		       &job->work);
}

/* Runs the job's next step, unless its caller has gone. Returns the time afterward. */
static int64_t run_step(struct read_job *job, int64_t now_ns)
{
	job->status = atomic_load(&job->given_up) ? READ_JOB_AGAIN
						  : job->kind->run(job, job->queue->node->store);
	int64_t ended_ns = clock_monotonic_ns();

	job->busy_ns += ended_ns - now_ns;
	return ended_ns;
}

static void read_job_run(struct work *work)
{
	struct read_job *job = CONTAINER_OF(work, struct read_job, work);
	struct node *node = job->queue->node;

	(void)run_step(job, clock_monotonic_ns());
	if (job->status == READ_JOB_AGAIN && !atomic_load(&job->given_up))
		submit(job);
	else
		node_post(node, &job->post);
}

/* Gives the jobs that a group has left over to any workers that are free. */
static void run_apart(struct read_job *job)
{
	while (job != NULL) {
		struct read_job *next = job->next;

		job->next = NULL;
		submit(job);
		job = next;
	}
}

/*
 * Runs several short jobs on one worker, and posts their answers together: waking another thread costs more than
 * such a read. When the jobs prove not to be short, other workers get the rest.
 */
static void run_group(struct work *work)
{
	struct read_job *first = CONTAINER_OF(work, struct read_job, work), *job = first, *rest;
	struct node *node = first->queue->node;
	int64_t begun_ns = clock_monotonic_ns(), now_ns = begun_ns;
	size_t bytes = 0;

	for (;;) {
		rest = job->next;
		now_ns = run_step(job, now_ns);
		ASSERT(job->status != READ_JOB_AGAIN || atomic_load(&job->given_up));
		bytes += job->result.size;
		if (rest == NULL || bytes > GROUP_BYTES || now_ns - begun_ns > GROUP_NS)
			break;
		job = rest;
	}
	job->next = NULL;
	for (job = rest; job != NULL; job = job->next)
		job->work.run = read_job_run;
	run_apart(rest);
	node_post(node, &first->post);
}

/* ---- answers ---- */

static void answer_failure(struct read_job *job)
{
	if ((job->status == -ENOENT || job->status == -EIDRM) && job->kind->answer_absent != NULL) {
		job->kind->answer_absent(job);
		return;
	}
	log_error("read", "cannot read from the store", "reason=\"%s\"", job->error.message);
	request_answer_error(job->request, STATUS_INTERNAL, "%s", job->error.message);
}

static void read_job_free(struct read_job *job)
{
	job->request->ended = NULL;
	job->request->handler = NULL;
	request_release(job->request);
	store_cancel_count(job->queue->node->store, &job->tally);
	query_close(&job->query);
	page_pool_give(job->queue->node->page_pool, &job->result);
	memory_free(job);
}

/* Returns true, after responding, if the job may have seen a store that catch-up had left incomplete. */
static bool reject_incomplete(struct read_job *job)
{
	uint64_t complete_from = store_complete_from(job->queue->node->store);

	if (job->is_raw || complete_from <= job->head_before)
		return false;
	request_answer_not_ready(job->request, complete_from,
				 "this node is catching up and cannot serve consistent reads yet; "
				 "use another node, or try again later");
	return true;
}

static void read_job_answer(struct read_job *job)
{
	struct read_queue_status *status = &job->queue->status;

	if (job->status ==
	    READ_JOB_AGAIN) /* it was given up half way, and its request has been answered */
		return;
	if (reject_incomplete(job))
		return;
	if (job->status == 0 && job->record_at > 0 &&
	    !access_may_read_record(job->request, job->result.data + job->record_at))
		job->status = -ENOENT;
	/* The stream of a removed event is unknown, unless the request names it. */
	if (job->status == -EIDRM && job->record_at > 0 && job->stream.size == 0 &&
	    !access_may_read_record(job->request, NULL))
		job->status = -ENOENT;
	if (job->status != 0) {
		answer_failure(job);
		return;
	}
	status->reads++;
	status->events += job->events;
	status->bytes += job->result.size - (job->is_page ? SESSION_PAGE_HEADROOM : 0u);
	if (job->is_page)
		request_answer_page(job->request, &job->result);
	else
		request_answer_result(job->request, buffer_span(&job->result));
}

/* ---- what a session has under way ---- */

static struct session_reads *session_reads_of(struct read_queue *queue,
					      const struct request *request)
{
	uint64_t connection = session_requests(request->session)->number;
	uint64_t account = request->activity->number;
	uint64_t hash = hash_table_hash_number(account << 40 ^ connection);

	for (struct hash_table_link *link = hash_table_first(&queue->sessions, hash); link != NULL;
	     link = hash_table_next(link)) {
		struct session_reads *reads = CONTAINER_OF(link, struct session_reads, link);

		if (reads->connection == connection && reads->account == account)
			return reads;
	}
	struct session_reads *reads = memory_zeroed(1, sizeof *reads);

	reads->connection = connection;
	reads->account = account;
	hash_table_put(&queue->sessions, &reads->link, hash);
	return reads;
}

/* Adds the job at the end, but before the jobs that wait for the ceiling on output, which must not delay small reads. */
static void session_reads_add(struct session_reads *reads, struct read_job *job)
{
	job->place = READ_JOB_QUEUED;
	job->reads = reads;
	job->next = NULL;
	job->previous = reads->last;
	while (job->previous != NULL && job->previous->needs_room && !job->needs_room &&
	       !session_has_room(job->request->session)) {
		job->next = job->previous;
		job->previous = job->next->previous;
	}
	*(job->previous != NULL ? &job->previous->next : &reads->first) = job;
	*(job->next != NULL ? &job->next->previous : &reads->last) = job;
}

static void session_reads_await_memory(struct read_queue *queue, struct session_reads *reads)
{
	struct activity *activity = activity_hold(reads->first->request->activity);

	reads->waits_in = activity;
	if (TAILQ_EMPTY(&activity->readers))
		TAILQ_INSERT_TAIL(&queue->waiting, activity, in_readers);
	TAILQ_INSERT_TAIL(&activity->readers, reads, in_activity);
}

static void session_reads_stop_waiting(struct read_queue *queue, struct session_reads *reads)
{
	struct activity *activity = reads->waits_in;

	reads->waits_in = NULL;
	TAILQ_REMOVE(&activity->readers, reads, in_activity);
	if (TAILQ_EMPTY(&activity->readers))
		TAILQ_REMOVE(&queue->waiting, activity, in_readers);
	activity_release(activity);
}

static void session_reads_remove(struct session_reads *reads, struct read_job *job)
{
	ASSERT(job->place == READ_JOB_QUEUED);
	if (job->previous != NULL)
		job->previous->next = job->next;
	else
		reads->first = job->next;
	if (job->next != NULL)
		job->next->previous = job->previous;
	else
		reads->last = job->previous;
	job->next = NULL;
	job->previous = NULL;
	if (reads->first == NULL && reads->waits_in != NULL)
		session_reads_stop_waiting(job->queue, reads);
	if (reads->drains != NULL &&
	    (reads->first == NULL || reads->first->request->session != reads->drains)) {
		reads->drains = NULL;
		session_cancel_drain(&reads->drain);
	}
}

static void session_reads_free_if_idle(struct read_queue *queue, struct session_reads *reads)
{
	if (reads->first != NULL || reads->running > 0)
		return;
	ASSERT(reads->drains == NULL);
	hash_table_remove(&queue->sessions, &reads->link);
	memory_free(reads);
}

static void session_reads_drained(struct session_drain *drain)
{
	struct session_reads *reads = CONTAINER_OF(drain, struct session_reads, drain);

	reads->drains = NULL;
	ASSERT(reads->first != NULL);
	session_reads_run(reads->first->queue, reads);
}

static void session_reads_await_drain(struct session_reads *reads, size_t below)
{
	session_cancel_drain(&reads->drain);
	reads->drains = reads->first->request->session;
	reads->drain.below = below;
	reads->drain.drained = session_reads_drained;
	session_await_drain(reads->drains, &reads->drain);
}

static size_t bytes_of(const struct read_job *job)
{
	return job->range.bytes_max > 0 ? job->range.bytes_max : SINGLE_READ_BYTES;
}

/* A page has at least one event, which can exceed the bytes that its read asks for. */
static size_t reservation_of(const struct read_job *job)
{
	return bytes_of(job) > LIMIT_EVENT_BYTES ? bytes_of(job) : LIMIT_EVENT_BYTES;
}

static bool is_light(const struct read_job *job)
{
	return job->request->activity->read_bytes < LIGHT_BYTES;
}

static bool node_has_room(const struct read_queue *queue, const struct read_job *job)
{
	return queue->running_bytes + reservation_of(job) <=
	       memory_budgets.read_bytes - (is_light(job) ? 0 : RESERVE_BYTES);
}

static bool session_reads_has_room(const struct session_reads *reads)
{
	return reads->running == 0 ||
	       (!session_is_pressed(reads->first->request->session) &&
		reads->running < LIMIT_SESSION_READS &&
		reads->running_bytes + bytes_of(reads->first) <= LIMIT_SESSION_READ_BYTES);
}

static void on_turn(uv_idle_t *turn);

/* A group of several accounts uses no lane, so that none of them waits for the backlog of another. */
static void submit_group(struct read_queue *queue)
{
	struct read_job *first = queue->group_first;

	ASSERT(first != NULL);
	queue->group_first = NULL;
	queue->group_last = NULL;
	queue->group_count = 0;
	struct activity *activity = first->request->activity;
	const struct read_job *other = first->next;

	while (other != NULL && other->request->activity == activity)
		other = other->next;
	if (other != NULL)
		workers_submit_shared(queue->node->workers, &first->work);
	else
		workers_submit(queue->node->workers, &activity->lanes[LANE_READS], &first->work);
}

static void join_group(struct read_queue *queue, struct read_job *job)
{
	job->work.run = run_group;
	if (queue->group_last != NULL)
		queue->group_last->next = job;
	else
		queue->group_first = job;
	queue->group_last = job;
	uv_idle_start(queue->turn, on_turn);
	if (++queue->group_count == GROUP_READS)
		submit_group(queue);
}

static void session_reads_start(struct read_queue *queue, struct session_reads *reads)
{
	struct read_job *job = reads->first;

	session_reads_remove(reads, job);
	if (session_is_pressed(job->request->session) &&
	    job->range.bytes_max > LIMIT_PRESSED_PAGE_BYTES)
		job->range.bytes_max = LIMIT_PRESSED_PAGE_BYTES;
	job->place = READ_JOB_RUNS;
	reads->running++;
	job->request->activity->read_bytes += reservation_of(job);
	reads->running_bytes += bytes_of(job);
	queue->running_bytes += reservation_of(job);
	queue->status.running++;
	queue->status.waiting--;
	if (job->kind->brief && job->range.limit <= LIMIT_READ_EVENTS_DEFAULT)
		join_group(queue, job);
	else
		submit(job);
}

/* The loop has handled all that came, and has not slept since. */
static void on_turn(uv_idle_t *turn)
{
	struct read_queue *queue = turn->data;

	uv_idle_stop(turn);
	queue->at_once_bytes = 0;
	if (queue->group_first != NULL)
		submit_group(queue);
}

/* Starts the session's jobs until one has to wait. While others wait for memory, it may start only one, in its turn. */
static void session_reads_advance(struct read_queue *queue, struct session_reads *reads,
				  bool has_turn)
{
	while (reads->first != NULL && reads->waits_in == NULL && session_reads_has_room(reads)) {
		const struct session *session = reads->first->request->session;

		if (session_unsent(session) >= session_unsent_max(session)) {
			session_reads_await_drain(reads, session_unsent_max(session) / 2 + 1);
			return;
		}
		if (reads->first->needs_room && !session_has_room(session)) {
			session_reads_await_drain(reads, SESSION_DRAIN_ROOM);
			return;
		}
		if (!node_has_room(queue, reads->first) ||
		    (!has_turn && !TAILQ_EMPTY(&queue->waiting))) {
			session_reads_await_memory(queue, reads);
			return;
		}
		session_reads_start(queue, reads);
		has_turn = false;
	}
}

/* Returns the waiting account that gets memory next, or NULL. Only accounts that may not use the reserve can be overtaken. */
static struct activity *next_for_memory(const struct read_queue *queue)
{
	struct activity *activity;

	TAILQ_FOREACH (activity, &queue->waiting, in_readers) {
		const struct read_job *job = TAILQ_FIRST(&activity->readers)->first;

		if (node_has_room(queue, job))
			return activity;
		if (is_light(job))
			break;
	}
	return NULL;
}

/* Starts all jobs that may start after a change in this session. */
static void session_reads_run(struct read_queue *queue, struct session_reads *reads)
{
	struct activity *activity;

	session_reads_advance(queue, reads, false);
	while ((activity = next_for_memory(queue)) != NULL) {
		struct session_reads *next = TAILQ_FIRST(&activity->readers);

		TAILQ_REMOVE(&queue->waiting, activity, in_readers);
		TAILQ_INSERT_TAIL(&queue->waiting, activity, in_readers);
		session_reads_stop_waiting(queue, next);
		session_reads_advance(queue, next, true);
	}
}

/* ---- one read ---- */

/*
 * Discards a page for which the node's ceiling on output leaves no room, and returns true after queuing its job again: first for a
 * small page, and then to wait for room.
 */
static bool requeue_if_too_large(struct read_job *job)
{
	if (job->status != 0 || !job->is_page || job->result.size <= LIMIT_PRESSED_OUT_BYTES ||
	    job->request->answered || session_has_room(job->request->session))
		return false;
	job->needs_room = job->events <= 1 || job->range.bytes_max <= LIMIT_SMALL_OUTPUT_BYTES;
	if (!job->needs_room)
		job->range.bytes_max = LIMIT_SMALL_OUTPUT_BYTES;
	buffer_close(&job->result);
	job->busy_ns = 0;
	job->work.run = read_job_run;
	job->queue->status.waiting++;
	session_reads_add(job->reads, job);
	return true;
}

static void read_job_done(struct read_job *job)
{
	struct read_queue *queue = job->queue;
	struct session_reads *reads = job->reads;

	ASSERT(job->place == READ_JOB_RUNS && reads->running > 0);
	reads->running--;
	job->request->activity->read_bytes -= reservation_of(job);
	job->request->activity->used.read_ns += (uint64_t)job->busy_ns;
	reads->running_bytes -= bytes_of(job);
	queue->running_bytes -= reservation_of(job);
	queue->status.running--;
	if (!requeue_if_too_large(job)) {
		read_job_answer(job);
		read_job_free(job);
	}
	session_reads_run(queue, reads);
	session_reads_free_if_idle(queue, reads);
}

/* The jobs of a group come back together. */
static void on_done(struct node_post *post)
{
	struct read_job *next, *job = CONTAINER_OF(post, struct read_job, post);

	read_queue_check(job->queue);
	for (; job != NULL; job = next) {
		next = job->next;
		read_job_done(job);
	}
}

/*
 * Reading what is in memory takes less time than waking a worker. One turn of the loop does little of it, so that
 * other requests are not held up, and other processors are used.
 */
static bool answer_at_once(struct read_job *job)
{
	struct read_queue *queue = job->queue;
	const struct session *session = job->request->session;

	if (job->kind->run_at_once == NULL || queue->at_once_bytes >= LIMIT_AT_ONCE_TURN_BYTES ||
	    session_is_pressed(session) || session_unsent(session) >= session_unsent_max(session) ||
	    !job->kind->run_at_once(job, queue->node->store))
		return false;
	queue->at_once_bytes += job->result.size;
	uv_idle_start(queue->turn, on_turn);
	queue->status.waiting--;
	read_job_answer(job);
	read_job_free(job);
	return true;
}

static void read_job_enqueue(struct read_job *job)
{
	job->head_before = store_head(job->queue->node->store);
	if (answer_at_once(job))
		return;
	struct session_reads *reads = session_reads_of(job->queue, job->request);

	session_reads_add(reads, job);
	session_reads_run(job->queue, reads);
}

static void read_job_waited(struct waiter *waiter, bool reached)
{
	struct read_job *job = CONTAINER_OF(waiter, struct read_job, waiter);

	if (reached) {
		read_job_enqueue(job);
		return;
	}
	job->queue->status.waiting--;
	read_job_free(job);
}

/* The deadline of a request has passed, or its session has gone. A job that runs comes back by itself soon. */
static void read_job_ended(struct request *request)
{
	struct read_job *job = request->handler;
	struct read_queue *queue = job->queue;
	struct session_reads *reads = job->reads;

	if (job->place == READ_JOB_RUNS) {
		atomic_store(&job->given_up, true);
		return;
	}
	bool was_draining = reads != NULL && reads->drains != NULL;

	if (job->place == READ_JOB_WAITS)
		read_points_give_up(queue->node->read_points, &job->waiter);
	else
		session_reads_remove(reads, job);
	queue->status.waiting--;
	read_job_free(job);
	if (was_draining && reads->drains == NULL)
		session_reads_run(queue, reads);
	if (reads != NULL)
		session_reads_free_if_idle(queue, reads);
}

struct read_job *read_job_new(struct request *request, const struct read_job_kind *kind)
{
	struct read_job *job = memory_zeroed(1, sizeof *job);

	ASSERT(request->session != NULL);
	job->work.run = read_job_run;
	job->post.run = on_done;
	job->waiter.request = request;
	job->waiter.done = read_job_waited;
	job->queue = request->node->read_queue;
	job->request = request;
	job->kind = kind;
	query_init(&job->query);
	buffer_init(&job->result);
	return job;
}

/*
 * A read that names a position waits for it on a node that is in no cluster yet, since the node may join in time.
 * On a node that was removed, read_point.h answers a linearizable read, as where there is no leader.
 */
static bool refuse_outside(struct request *request, const struct consistency *consistency)
{
	bool removed = node_replica_status(request->node)->removed;

	return consistency->kind != (removed ? CONSISTENCY_LINEARIZABLE : CONSISTENCY_AT_LEAST) &&
	       read_points_refuse_outside(request);
}

void read_job_begin(struct read_job *job, bool right)
{
	struct request *request = job->request;
	struct read_queue *queue = job->queue;
	struct consistency consistency;

	read_queue_check(queue);
	if (!right || !consistency_from_request(request, &consistency) ||
	    refuse_outside(request, &consistency)) {
		read_job_free(job);
		return;
	}
	request->handler = job;
	request->ended = read_job_ended;
	queue->status.waiting++;
	if (read_points_add(queue->node->read_points, &job->waiter, consistency))
		read_job_enqueue(job);
}

/* ---- public ---- */

struct read_queue *read_queue_new(struct node *node)
{
	struct read_queue *queue = memory_zeroed(1, sizeof *queue);

	queue->node = node;
	hash_table_init(&queue->sessions);
	TAILQ_INIT(&queue->waiting);
	queue->turn = memory_zeroed(1, sizeof *queue->turn);
	uv_idle_init(node->loop, queue->turn);
	queue->turn->data = queue;
	uv_unref((uv_handle_t *)queue->turn);
	return queue;
}

void read_queue_get_status(const struct read_queue *queue, struct read_queue_status *status)
{
	*status = queue->status;
	status->running_bytes_max = queue->running_bytes;
}

static void session_reads_refuse(struct read_queue *queue, struct session_reads *reads)
{
	while (reads->first != NULL) {
		struct read_job *job = reads->first;

		session_reads_remove(reads, job);
		queue->status.waiting--;
		request_answer_error(job->request, STATUS_SHUTTING_DOWN, "the node is stopping");
		read_job_free(job);
	}
	session_reads_free_if_idle(queue, reads);
}

static void on_turn_closed(uv_handle_t *turn)
{
	memory_free(turn);
}

/* Nobody waits for the jobs of the group any more, and no worker is left. */
static void drop_group(struct read_queue *queue)
{
	struct read_job *next, *job = queue->group_first;

	for (; job != NULL; job = next) {
		next = job->next;
		ASSERT(atomic_load(&job->given_up));
		job->status = READ_JOB_AGAIN;
		read_job_done(job);
	}
}

void read_queue_free(struct read_queue *queue)
{
	if (queue == NULL)
		return;
	uv_close((uv_handle_t *)queue->turn, on_turn_closed);
	drop_group(queue);
	ASSERT(queue->status.running == 0);
	for (size_t i = 0; i < queue->sessions.slots_count; i++)
		while (queue->sessions.slots[i] != NULL)
			session_reads_refuse(queue, CONTAINER_OF(queue->sessions.slots[i],
								 struct session_reads, link));
	hash_table_close(&queue->sessions);
	ASSERT(queue->status.waiting == 0);
	memory_free(queue);
}
