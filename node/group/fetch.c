/*
 * group_fetch:
 *
 *   method_group_fetch ─► the leader ─► WAITING ── dealt ──► the lease is applied ─► the events are read ─► response
 *                                          └─ no event in time, released, or the client's input ended ─► empty response
 *
 * A follower can apply a deletion, and show it to the client, before the leader does. A fetch is therefore early, and is not dealt,
 * until the leader has applied the entries that were committed when the fetch arrived.
 *
 * A node that cannot deliver the response releases the lease, so that the events need not wait for its expiry.
 */
#include "node/group/group.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/access/quota.h"
#include "node/leader/route.h"
#include "node/read/read_job.h"
#include "node/request/methods.h"

#include <errno.h>

#define EVENTS_DEFAULT 100u
#define BYTES_DEFAULT  (1 * MIB)
#define WAIT_MS_MAX    10000u
/* Of a response, besides the event itself. */
#define EVENT_OVERHEAD_BYTES 32u

struct fetch {
	struct group_demand demand;
	struct hash_table_link link; /* in group->fetches, while it waits */
	struct group_commit commit;
	struct deadline deadline;
	struct group *group;
	struct request *request;
	bool is_early, is_overdue;
};

/* What the read needs. It belongs to the request. */
struct dealt {
	uint64_t lease_ms, bytes, log_position;
	uint32_t count;
	struct group_delivery deliveries[];
};

struct fetch_arguments {
	struct span group, lease, member;
	uint64_t limit, bytes_max, wait_ms;
};

static void fetch_here(struct request *request);

static bool get_arguments(struct request *request, struct fetch_arguments *arguments)
{
	*arguments = (struct fetch_arguments){.limit = EVENTS_DEFAULT, .bytes_max = BYTES_DEFAULT};
	return groups_get_name(request, &arguments->group) &&
	       group_get_lease_name(request, &arguments->lease) &&
	       request_arg_name(request, "member", LIMIT_GROUP_LABEL_BYTES, &arguments->member) &&
	       request_arg_u64(request, "limit", 1, LIMIT_GROUP_FETCH_EVENTS, &arguments->limit) &&
	       request_arg_u64(request, "max_bytes", 1, UINT64_MAX, &arguments->bytes_max) &&
	       request_arg_u64(request, "wait_ms", 0, WAIT_MS_MAX, &arguments->wait_ms);
}

static void write_empty(struct buffer *into, uint64_t lease_ms)
{
	mp_write_map(into, 4);
	mp_put_array(into, "events", 0);
	mp_put_array(into, "attempts", 0);
	mp_put_array(into, "keys", 0);
	mp_put_u64(into, "lease_ms", lease_ms);
}

/* ---- delivering ---- */

/* An event that was deleted after it was dealt is still delivered: the fetch takes effect at the deal. */
static int write_events(struct read_job *job, struct store *store, bool at_once)
{
	const struct dealt *dealt = job->request->kept;
	struct buffer *into = &job->result, erased = {0};
	uint64_t positions[LIMIT_GROUP_FETCH_EVENTS];
	const uint64_t head = store_head(store);

	for (uint32_t i = 0; i < dealt->count; i++)
		positions[i] = dealt->deliveries[i].position;
	buffer_clear(into);
	(void)buffer_reserve(into, job->range.bytes_max);
	mp_write_map(into, 5);
	mp_put_array(into, "events", dealt->count);
	const size_t start = into->size;
	int rc = store_read_positions(store, positions, dealt->count, at_once, into, &job->error);

	if (rc != 0)
		return rc;
	const uint32_t erased_count = store_flag_erased(store, into, start, head, &erased);

	mp_put_array(into, "attempts", dealt->count);
	for (uint32_t i = 0; i < dealt->count; i++)
		mp_write_u64(into, dealt->deliveries[i].attempt);
	mp_put_array(into, "keys", dealt->count);
	for (uint32_t i = 0; i < dealt->count; i++)
		mp_write_u64(into, dealt->deliveries[i].key);
	mp_put_u64(into, "lease_ms", dealt->lease_ms);
	mp_put_u64(into, "log_position", dealt->log_position);
	if (erased_count > 0) {
		into->data[0]++; /* the map has one more pair */
		mp_put_array(into, "erased", erased_count);
	}
	buffer_append_span(into, buffer_span(&erased));
	buffer_close(&erased);
	job->events = dealt->count;
	return 0;
}

static int read_events(struct read_job *job, struct store *store)
{
	return write_events(job, store, false);
}

static bool read_events_at_once(struct read_job *job, struct store *store)
{
	return job->range.bytes_max <= LIMIT_AT_ONCE_BYTES && write_events(job, store, true) == 0;
}

/* An event was garbage-collected between the deal and the read. The response releases the lease, and a review drops the event. */
static void answer_removed(struct read_job *job)
{
	request_answer_unknown(job->request);
}

static void on_lease_applied(struct group *group, struct group_commit *commit, bool is_applied)
{
	static const struct read_job_kind kind = {read_events, answer_removed, true,
						  read_events_at_once};
	struct fetch *fetch = CONTAINER_OF(commit, struct fetch, commit);
	struct request *request = fetch->request;
	const struct dealt *dealt = request->kept;

	(void)group;
	memory_free(fetch);
	if (!is_applied || request->answered) {
		request_answer_unknown(request);
		request_release(request);
		return;
	}
	struct read_job *job = read_job_new(request, &kind);

	job->range.bytes_max = dealt->bytes + (uint64_t)dealt->count * EVENT_OVERHEAD_BYTES;
	read_job_begin(job, true);
}

/* ---- waiting ---- */

static struct fetch *find_fetch(const struct group *group, struct span lease_name)
{
	struct hash_table_link *link =
		hash_table_first(&group->fetches, hash_table_hash(lease_name));

	for (; link != NULL; link = hash_table_next(link))
		if (span_equal(CONTAINER_OF(link, struct fetch, link)->demand.lease_name,
			       lease_name))
			return CONTAINER_OF(link, struct fetch, link);
	return NULL;
}

static void stop_waiting(struct fetch *fetch)
{
	struct group *group = fetch->group;

	TAILQ_REMOVE(&group->demands, &fetch->demand, in_queue);
	hash_table_remove(&group->fetches, &fetch->link);
	deadlines_remove(fetch->request->node->deadlines, &fetch->deadline);
	group->overdue_fetches -= fetch->is_overdue;
	group->worker_seen_ms = clock_monotonic_ms();
	fetch->request->ended = NULL;
	fetch->request->handler = NULL;
}

/* `is_drained`: the fetch ends because the group has nothing to deliver, which only the current leader can know. */
static void end_empty(struct fetch *fetch, bool is_drained)
{
	struct request *request = fetch->request;
	struct buffer result = {0};

	stop_waiting(fetch);
	write_empty(&result, fetch->group->table->definition->settings.options.lease_ms);
	if (is_drained)
		groups_respond_if_leading(request_hold(request), &result, false);
	else
		request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
	request_release(request);
	memory_free(fetch);
}

static void on_request_ended(struct request *request)
{
	end_empty(request->handler, false);
}

/* From now on the fetch waits only for the scan, and at most for half of its remaining time. */
static void make_overdue(struct fetch *fetch)
{
	fetch->is_overdue = true;
	fetch->group->overdue_fetches++;
	fetch->deadline.at_ms = clock_monotonic_ms() + request_left_ms(fetch->request) / 2;
	deadlines_add(fetch->request->node->deadlines, &fetch->deadline);
	group_wake(fetch->group);
}

static void on_deadline(struct deadline *deadline)
{
	struct fetch *fetch = CONTAINER_OF(deadline, struct fetch, deadline);

	if (fetch->is_overdue)
		end_empty(fetch, false);
	else
		make_overdue(fetch);
}

static void deliver(struct fetch *fetch)
{
	const struct group_lease *lease = fetch->demand.lease;
	struct group *group = fetch->group;
	struct dealt *dealt =
		memory_alloc(sizeof *dealt + lease->held * sizeof dealt->deliveries[0]);

	stop_waiting(fetch);
	dealt->lease_ms = group->table->definition->settings.options.lease_ms;
	dealt->bytes = fetch->demand.bytes;
	dealt->log_position = group->output_position;
	dealt->count = lease->held;
	group_lease_list(lease, dealt->deliveries);
	group->counters.delivered += lease->held;
	ASSERT(fetch->request->kept == NULL);
	fetch->request->kept = dealt;
	fetch->request->maybe_proposed = true;
	fetch->commit.done = on_lease_applied;
	group_await_commit(group, &fetch->commit);
}

static void on_applied(void *arg, uint64_t position)
{
	struct request *request = arg;

	(void)position;
	if (request->ended == on_request_ended) { /* it still waits */
		struct fetch *fetch = request->handler;

		fetch->is_early = false;
		groups_follow_log(fetch->group->groups, store_head(request->node->store));
		group_wake(fetch->group);
	}
	request_release(request);
}

/* Deals to all but the early fetches, which are the last ones in the queue. */
static void deal_leases(struct group *group, int64_t now_ms)
{
	const struct group_deal deal = group_deal_at(group, now_ms);
	struct group_demands early = TAILQ_HEAD_INITIALIZER(early);
	struct group_demand *last;

	while ((last = TAILQ_LAST(&group->demands, group_demands)) != NULL &&
	       CONTAINER_OF(last, struct fetch, demand)->is_early) {
		TAILQ_REMOVE(&group->demands, last, in_queue);
		TAILQ_INSERT_HEAD(&early, last, in_queue);
	}
	if (last != NULL)
		group_leases_deal(group->table, &group->demands, &deal);
	TAILQ_CONCAT(&group->demands, &early, in_queue);
}

void group_serve_fetches(struct group *group, int64_t now_ms)
{
	struct node *node = group->groups->node;
	struct group_demand *demand, *next;

	if (TAILQ_EMPTY(&group->demands))
		return;
	if (replica_refusal(node->replica, LIMIT_GROUP_RECORD_BYTES, false) == PROPOSE_ACCEPTED)
		deal_leases(group, now_ms);
	while ((demand = TAILQ_FIRST(&group->demands)) != NULL && demand->lease != NULL)
		deliver(CONTAINER_OF(demand, struct fetch, demand));
	if (demand == NULL ||
	    (group_heap_top(&group->table->ready) == NULL && group_make_room(group)) ||
	    !group_is_scanned(group))
		return;
	for (; demand != NULL && group->overdue_fetches > 0; demand = next) {
		struct fetch *fetch = CONTAINER_OF(demand, struct fetch, demand);

		next = TAILQ_NEXT(demand, in_queue);
		if (fetch->is_overdue && !fetch->is_early)
			end_empty(fetch, true);
	}
}

void group_end_fetch(struct group *group, struct span lease_name)
{
	struct fetch *fetch = find_fetch(group, lease_name);

	if (fetch != NULL)
		end_empty(fetch, false);
}

void group_restart_fetches(struct group *group)
{
	ASSERT(group->table == NULL);
	while (!TAILQ_EMPTY(&group->demands)) {
		struct fetch *fetch =
			CONTAINER_OF(TAILQ_FIRST(&group->demands), struct fetch, demand);
		struct request *request = fetch->request;

		stop_waiting(fetch);
		memory_free(fetch);
		fetch_here(request);
	}
}

/* Returns true if it has responded with an error. */
static bool refuse_fetch(struct request *request, const struct group *group, struct span lease_name)
{
	if (find_fetch(group, lease_name) != NULL ||
	    group_lease_find(group->table, lease_name) != NULL)
		request_answer_invalid(request, "lease",
				       "the lease name is already in use; choose a new lease name "
				       "for each fetch request");
	else if (group->fetches.count + group->table->leases_by_name.count >= LIMIT_GROUP_LEASES)
		request_answer_retry(request, STATUS_OVERLOADED, "leases",
				     "the consumer group has reached its limit of active leases "
				     "and waiting fetch requests; try again later");
	else
		return group_refuses_change(request, false);
	return true;
}

static void start_waiting(struct request *request, struct group *group,
			  const struct fetch_arguments *arguments)
{
	const uint64_t overhead = (uint64_t)LIMIT_GROUP_FETCH_EVENTS * EVENT_OVERHEAD_BYTES;
	uint64_t read_max = read_page_bytes_max(request->node);
	uint64_t page_max = read_max > overhead ? read_max - overhead : 0;
	int64_t begun_ms = request->begun_ns / 1000000;
	int64_t wait_ms = (request->deadline.at_ms - begun_ms) / 2;
	struct fetch *fetch = memory_zeroed(1, sizeof *fetch);

	fetch->demand = (struct group_demand){
		.lease_name = arguments->lease,
		.member = arguments->member,
		.limit = (uint32_t)arguments->limit,
		.bytes_max = arguments->bytes_max < page_max ? arguments->bytes_max : page_max};
	fetch->group = group;
	fetch->request = request;
	fetch->deadline.expired = on_deadline;
	fetch->deadline.at_ms =
		begun_ms +
		((int64_t)arguments->wait_ms < wait_ms ? (int64_t)arguments->wait_ms : wait_ms);
	request->handler = fetch;
	request->ended = on_request_ended;
	fetch->is_early = replica_await_applied(request->node->replica, on_applied, request);
	if (fetch->is_early)
		(void)request_hold(request);
	group->table->must_save |= group->table->stop_reason.size > 0;
	buffer_clear(&group->table->stop_reason);
	group_set_client(group, request->activity);
	TAILQ_INSERT_TAIL(&group->demands, &fetch->demand, in_queue);
	hash_table_put(&group->fetches, &fetch->link, hash_table_hash(arguments->lease));
	if (arguments->wait_ms == 0)
		make_overdue(fetch);
	else
		deadlines_add(request->node->deadlines, &fetch->deadline);
	group_wake(group);
}

static void fetch_here(struct request *request)
{
	struct fetch_arguments arguments;

	(void)get_arguments(request, &arguments); /* method_group_fetch has checked them */
	struct group *group = groups_open(request, arguments.group, fetch_here);

	if (group == NULL)
		return;
	if (refuse_fetch(request, group, arguments.lease)) {
		request_release(request);
		return;
	}
	/* An append may have been acknowledged before the loop has seen its records. */
	groups_follow_log(group->groups, store_head(request->node->store));
	start_waiting(request, group, &arguments);
}

/* ---- on the client's node ---- */

/* Releases the lease that the request may have got. If this fails, the lease expires. */
static void release_lease(struct request *request)
{
	struct groups *groups = request->node->groups;
	struct fetch_arguments arguments;
	struct buffer params = {0};

	(void)get_arguments(request, &arguments);
	struct group *group = groups_find(groups, arguments.group);

	if (group != NULL && group->table != NULL) {
		const struct group_ack ack = {.lease_name = arguments.lease, .releases = true};

		(void)group_ack_apply(group->table, &ack, clock_monotonic_ms());
		group_wake(group);
		return;
	}
	mp_write_map(&params, 4);
	mp_put_str(&params, "group", arguments.group);
	mp_put_str(&params, "lease", arguments.lease);
	mp_put_bool(&params, "release", true);
	mp_put_bool(&params, "forward", false);
	route_send_after(request, "group_ack", buffer_span(&params));
	buffer_close(&params);
}

static void on_told(struct request *request, const char *outcome, struct span response)
{
	static const enum status_code delivered_or_never_leased[] = {
		STATUS_OK, STATUS_INVALID_ARGUMENT, STATUS_NOT_FOUND, STATUS_OVERLOADED};

	(void)response;
	request->told = NULL;
	quota_remove_subscription(request->session);
	for (size_t i = 0; i < sizeof delivered_or_never_leased / sizeof(enum status_code); i++)
		if (strcmp(outcome, status_name(delivered_or_never_leased[i])) == 0)
			return;
	if (request->maybe_proposed)
		release_lease(request);
}

/* A killed client looks like one that has closed its sending half. */
static void on_input_ended(struct request *request)
{
	struct buffer result = {0};

	if (request->maybe_proposed)
		release_lease(request);
	write_empty(&result, 0);
	request_end_early(request, buffer_span(&result));
	buffer_close(&result);
}

/* A retry could reach the leader before the release does, and would find its lease name in use. */
static void on_expired(struct request *request)
{
	struct buffer result = {0};

	release_lease(request);
	write_empty(&result, 0);
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
}

void method_group_fetch(struct request *request)
{
	struct fetch_arguments arguments;

	if (!get_arguments(request, &arguments) || quota_rejects_subscription(request)) {
		request_release(request);
		return;
	}
	quota_add_subscription(request->session);
	request->told = on_told;
	request->expired = on_expired;
	if (arguments.wait_ms > 0)
		request->input_ended = on_input_ended;
	route_to_leader(request, fetch_here);
}
